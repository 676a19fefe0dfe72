//! `--input FILE`. The hidden command `faultline feed` sends the lines of that file from inside the
//! simulation.

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use faultline_cli::Exit;
use faultline_cli::tools::test::FeedArgs;
use faultline_client::{Outcome, Producer, ProducerRecord};
use faultline_config::ProducerConfig;
use faultline_world::real::{RealEndpoint, RealWorld};
use faultline_world::{Endpoint, Event, Process, Time, World};
use serde_json::Value;

use super::TestArgs;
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
    })?;
    let program = std::env::current_exe()?.display().to_string();
    let words =
        [program, "feed".to_owned(), file.clone(), topic.to_owned(), args.partitions.to_string()];
    Ok(Some(words.into_iter().chain(args.key.clone()).collect()))
}

fn is_file_of_records(input: &str) -> bool {
    match fs::read(input) {
        Ok(bytes) => !bytes.starts_with(b"#!") && !bytes.starts_with(b"\x7fELF"),
        Err(_) => {
            !input.contains(' ')
                && Path::new(input)
                    .extension()
                    .is_some_and(|it| it.to_string_lossy().contains("json"))
        }
    }
}

/// Records without a key go to the partitions in turn, so that each seed has the same input.
fn records(args: &FeedArgs) -> anyhow::Result<VecDeque<ProducerRecord>> {
    let file = args.file.display();
    let text = fs::read_to_string(&args.file).with_context(|| format!("cannot read {file}"))?;
    let mut records = VecDeque::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let value: Value = serde_json::from_str(line).map_err(|error| {
            anyhow!(
                "{file}:{number}:{}: each line of --input must be one JSON value",
                error.column()
            )
        })?;
        let field = |name| {
            value
                .get(name)
                .with_context(|| format!("{file}:{number}: there is no field `{name}` for --key"))
        };
        let key = args
            .key
            .as_ref()
            .map(field)
            .transpose()?
            .map(|key| key.as_str().map_or_else(|| key.to_string(), str::to_owned));
        records.push_back(ProducerRecord {
            topic: name_of(&args.topic),
            partition: key.is_none().then(|| (records.len() % usize::from(args.partitions)) as i32),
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
    let (records, world) = (records(args)?, World::Real(RealWorld::new(std::env::temp_dir())?));
    let producer = Producer::new(&world, ProducerConfig::default(), brokers);
    let mut feeder = Feeder {
        producer,
        interval: LENGTH / records.len() as u32,
        records,
        due: world.now(),
        world,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        faultline_world::run(&mut feeder, &mut Endpoint::Real(RealEndpoint::new())).await
    });
    ensure!(
        feeder.producer.take_reports().all(|it| matches!(it.outcome, Outcome::Ok { .. })),
        "a record was not written"
    );
    Ok(Exit::AsExpected)
}

struct Feeder {
    world: World,
    producer: Producer,
    records: VecDeque<ProducerRecord>,
    interval: Duration,
    /// The time of the next record.
    due: Time,
}

impl Process for Feeder {
    fn start(&mut self, _: &mut Endpoint) {}

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.producer.on_event(&mut event, net);
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        let now = self.world.now();
        while self.due <= now
            && let Some(record) = self.records.pop_front()
        {
            self.producer.send(now, record, net);
            self.due += self.interval;
        }
        self.producer.on_timer(net);
    }

    fn deadline(&self) -> Option<Time> {
        Time::earliest([self.producer.deadline(), self.records.front().map(|_| self.due)])
    }

    fn is_finished(&self) -> bool {
        self.records.is_empty() && self.producer.pending() == 0
    }
}
