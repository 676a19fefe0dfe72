//! `--input FILE`. The hidden command `faultline feed` sends the lines of that file from inside the
//! simulation.

use std::collections::VecDeque;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use faultline_cli::Exit;
use faultline_cli::tools::test::FeedArgs;
use faultline_client::{Outcome, Producer, ProducerRecord, TransactionState};
use faultline_config::ProducerConfig;
use faultline_scenario::FileKind;
use faultline_world::real::{RealEndpoint, RealWorld};
use faultline_world::{Endpoint, Event, Process, Time, World};
use serde_json::Value;

use super::TestArgs;
use super::baseline::Baseline;
use super::file::ABORTED;
use crate::cluster::name_of;

/// The records are spread over this time, as those of the default input are.
const LENGTH: Duration = Duration::from_secs(5);

/// The words of the command that sends the file of `--input`. `None` if `--input` is itself a
/// command.
pub(super) fn command(args: &TestArgs, topic: &str) -> anyhow::Result<Option<Vec<String>>> {
    let Some(file) = args.input.as_ref().filter(|input| is_file_of_records(input)) else {
        ensure!(args.key.is_none(), "--key needs a file of records as --input");
        return Ok(None);
    };
    records(&FeedArgs {
        file: file.into(),
        topic: topic.to_owned(),
        partitions: args.partitions,
        key: args.key.clone(),
        abort: false,
    })?;
    let program = std::env::current_exe()?.display().to_string();
    let words =
        [program, "feed".to_owned(), file.clone(), topic.to_owned(), args.partitions.to_string()];
    Ok(Some(words.into_iter().chain(args.key.clone()).collect()))
}

/// The words of the command that sends copies of some records of the input, and aborts them.
pub(super) fn aborting(args: &TestArgs, baseline: &Baseline) -> anyhow::Result<Vec<String>> {
    let mut copies = Vec::new();
    for (number, sample) in (baseline.input_records + 1..).zip(&baseline.samples) {
        let value = match args.input {
            Some(_) => sample.value.as_deref().map(<[u8]>::to_vec),
            // Only its number identifies a default record, so a copy needs a new one.
            None => Some(number.to_string().into_bytes()),
        };
        copies.push((sample.partition, sample.key.as_deref(), value));
    }

    let file = std::path::absolute(args.out.join(format!("{ABORTED}.json")))?;
    fs::write(&file, serde_json::to_string(&copies)?)?;

    let [program, file] = [std::env::current_exe()?, file].map(|path| path.display().to_string());
    let words =
        [&program, "feed", "--abort", &file, baseline.main_topic(), &args.partitions.to_string()];
    Ok(words.map(str::to_owned).into())
}

/// Reads the file that [`aborting`] has written.
fn copies(args: &FeedArgs) -> anyhow::Result<VecDeque<ProducerRecord>> {
    type Copy = (i32, Option<Vec<u8>>, Option<Vec<u8>>);
    let copies: Vec<Copy> = serde_json::from_slice(&fs::read(&args.file)?)?;
    let record = |(partition, key, value): Copy| ProducerRecord {
        topic: name_of(&args.topic),
        partition: Some(partition),
        key: key.map(Into::into),
        value: value.map(Into::into),
        headers: Vec::new(),
        timestamp_ms: None,
    };
    Ok(copies.into_iter().map(record).collect())
}

pub(super) fn is_file_of_records(input: &str) -> bool {
    let mut start = Vec::new();
    match fs::File::open(input).and_then(|file| file.take(4).read_to_end(&mut start)) {
        Ok(_) => !start.starts_with(b"#!") && !start.starts_with(b"\x7fELF"),
        Err(_) => {
            !input.contains(' ')
                && Path::new(input)
                    .extension()
                    .is_some_and(|extension| extension.to_string_lossy().contains("json"))
        }
    }
}

/// Reads one record from each line of the file. Records without a key go to the partitions in turn,
/// so that each seed has the same input.
fn records(args: &FeedArgs) -> anyhow::Result<VecDeque<ProducerRecord>> {
    let file = args.file.display();
    let text = FileKind::Records.read(&args.file).with_context(|| format!("cannot read {file}"))?;

    let mut records = VecDeque::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let value: Value = serde_json::from_str(line).map_err(|error| {
            anyhow!(
                "{file}:{number}:{}: each line of --input must be one JSON value",
                error.column()
            )
        })?;

        let mut key = None;
        if let Some(name) = &args.key {
            let field = value.get(name).with_context(|| {
                format!("{file}:{number}: there is no field `{name}` for --key")
            })?;
            key = Some(field.as_str().map_or_else(|| field.to_string(), str::to_owned));
        }

        let in_turn = || (records.len() % usize::from(args.partitions)) as i32;
        records.push_back(ProducerRecord {
            topic: name_of(&args.topic),
            partition: if key.is_none() { Some(in_turn()) } else { None },
            key: key.map(Into::into),
            value: Some(line.to_owned().into()),
            headers: Vec::new(),
            timestamp_ms: None,
        });
    }

    ensure!(!records.is_empty(), "{file} has no records");
    Ok(records)
}

pub fn feed(args: &FeedArgs) -> anyhow::Result<Exit> {
    let brokers = std::env::var("BOOTSTRAP_SERVERS")?
        .split(',')
        .map(str::parse)
        .collect::<Result<_, String>>()
        .map_err(anyhow::Error::msg)?;
    let world = World::Real(RealWorld::new(std::env::temp_dir())?);
    let (records, length, transactional_id) = if args.abort {
        (copies(args)?, Duration::ZERO, ABORTED.to_owned())
    } else {
        (records(args)?, LENGTH, String::new())
    };

    let config = ProducerConfig { transactional_id, ..ProducerConfig::default() };
    let mut feeder = Feeder {
        producer: Producer::new(&world, config, brokers),
        aborts: args.abort,
        interval: length / records.len() as u32,
        records,
        due: world.now(),
        world,
    };

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        faultline_world::run(&mut feeder, &mut Endpoint::Real(RealEndpoint::new())).await
    });
    ensure!(
        feeder.producer.take_reports().all(|report| matches!(report.outcome, Outcome::Ok { .. })),
        "a record was not written"
    );
    Ok(Exit::AsExpected)
}

struct Feeder {
    world: World,
    producer: Producer,
    /// It writes all records in one transaction, and aborts that.
    aborts: bool,
    records: VecDeque<ProducerRecord>,
    interval: Duration,
    /// The time of the next record.
    due: Time,
}

impl Feeder {
    fn may_send(&self) -> bool {
        !self.aborts || self.producer.transaction() == Some(TransactionState::Open)
    }

    fn advance_transaction(&mut self, net: &mut Endpoint) {
        match self.producer.transaction() {
            Some(TransactionState::Ready) if !self.records.is_empty() => {
                self.producer.begin_transaction()
            }
            Some(TransactionState::Open)
                if self.records.is_empty() && self.producer.pending() == 0 =>
            {
                self.producer.end_transaction(self.world.now(), false, net)
            }
            _ => {}
        }
    }
}

impl Process for Feeder {
    fn start(&mut self, net: &mut Endpoint) {
        if self.aborts {
            self.producer.init_transactions(self.world.now(), net);
        }
    }

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.producer.on_event(&mut event, net);
        self.advance_transaction(net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        while self.due <= now
            && self.may_send()
            && let Some(record) = self.records.pop_front()
        {
            self.producer.send(now, record, net);
            self.due += self.interval;
        }
        self.producer.on_timer(net);
        self.advance_transaction(net);
    }

    fn deadline(&self) -> Option<Time> {
        let next = if !self.records.is_empty() && self.may_send() { Some(self.due) } else { None };
        Time::earliest([self.producer.deadline(), next])
    }

    fn is_finished(&self) -> bool {
        let has_ended =
            !self.aborts || self.producer.transaction() == Some(TransactionState::Ready);
        self.records.is_empty() && self.producer.pending() == 0 && has_ended
    }
}
