//! What the sentences of a chapter can say about one run, and the claims that they rely on.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use faultline_protocol::{BrokerId, Offset};
use faultline_run_report::player::{Change, Naming, Removal, Scene};
use faultline_scenario::{Comparison, parse_comparison};
use faultline_timeline::scene::{Departure, Message};
use itertools::Itertools as _;
use serde::Serialize;
use toml_edit::{TableLike, Value};

/// A number of a run, and what it must be.
#[derive(Clone, Debug)]
pub struct Claim {
    pub name: String,
    expected: Expected,
}

#[derive(Clone, Debug)]
enum Expected {
    Number(Comparison, u64),
    Text(String),
}

impl Claim {
    /// Reads a table such as `{ lost = "> 0", isr = "1, 2" }`. It may be missing.
    pub fn all_in(table: &dyn TableLike, key: &str) -> Result<Vec<Claim>, String> {
        let Some(item) = table.get(key) else { return Ok(Vec::new()) };
        let claims = item.as_table_like().ok_or(format!("`{key}` must be a table"))?;

        let mut all = Vec::new();
        for (name, item) in claims.iter() {
            let text = plain(item.as_value().ok_or(format!("`{name}` needs a value"))?);
            let expected = if text.starts_with(['<', '>', '=', '!']) {
                let (comparison, number) = parse_comparison(&text)?;
                Expected::Number(comparison, number)
            } else {
                Expected::Text(text)
            };
            all.push(Claim { name: name.to_owned(), expected });
        }
        Ok(all)
    }

    pub fn holds(&self, actual: &str) -> bool {
        match &self.expected {
            Expected::Number(comparison, expected) => {
                // A fraction is compared by its whole part.
                actual.parse().is_ok_and(|it: f64| comparison.holds(it as u64, *expected))
            }
            Expected::Text(expected) => actual == expected,
        }
    }
}

/// Prints what is expected.
impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.expected {
            Expected::Number(comparison, number) => write!(f, "{comparison} {number}"),
            Expected::Text(text) => f.write_str(text),
        }
    }
}

/// A value without its quotes.
pub fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string().trim().to_owned(), str::to_owned)
}

/// What became of the records of one run. A record is named by its value.
#[derive(Default)]
pub struct Fates {
    /// When each record was sent, in microseconds.
    sent: BTreeMap<u64, u64>,
    /// They were acknowledged, or sent with acks=0.
    promised: BTreeSet<u64>,
    /// How often each record is in a log at the end.
    stored: BTreeMap<u64, u64>,
    /// How often members of a group have processed each record.
    processed: BTreeMap<u64, u64>,
    has_group: bool,
    /// They were sent before the fault, and not acknowledged by then.
    waiting: BTreeSet<u64>,
    /// They were sent after the fault had begun.
    late: BTreeSet<u64>,
    /// How long each acknowledgement has taken, in microseconds.
    waits: Vec<u64>,
    /// The records that each broker lost with its memory, when the fault began.
    pub wiped: BTreeMap<BrokerId, BTreeSet<u64>>,
    /// A broker that kept running had them when the fault began.
    elsewhere: BTreeSet<u64>,
    /// Their producer sent them more than once.
    resent: BTreeSet<u64>,
    /// The first leader after the fault.
    next_leader: Option<BrokerId>,
}

type Logs = BTreeMap<BrokerId, BTreeMap<Offset, u64>>;

impl Fates {
    /// Replays a scene in which the fault begins at `moment`, in microseconds.
    pub fn of(scene: &Scene, moment: u64) -> Fates {
        let mut fates = Fates::default();
        let mut logs = Logs::new();
        let begin = scene.changes.partition_point(|(at, _)| *at < moment);
        let (before, after) = scene.changes.split_at(begin);

        for (at, change) in before {
            fates.apply(*at, change, scene, &mut logs);
        }
        let early = BTreeSet::from_iter(fates.sent.keys().copied());
        fates.waiting = &early - &fates.promised;
        fates.note_fault(after.iter().take_while(|(at, _)| *at == moment), &logs);

        for (at, change) in after {
            fates.apply(*at, change, scene, &mut logs);
            if let Change::Leads(broker, _) = change {
                fates.next_leader.get_or_insert(*broker);
            }
        }

        fates.late = &BTreeSet::from_iter(fates.sent.keys().copied()) - &early;

        for log in logs.values() {
            for (value, copies) in counts(log.values()) {
                let most = fates.stored.entry(value).or_default();
                *most = copies.max(*most);
            }
        }

        let requests = scene.cast.departures.iter().flat_map(|it| match &it.message {
            Message::Produce(values) => values.as_slice(),
            Message::Acknowledgement(_) | Message::Fetched(_) => &[],
        });
        fates.resent = repeated(&counts(requests));
        fates.has_group = scene.readers.iter().any(|reader| reader.group.is_some());
        fates
    }

    fn apply(&mut self, at: u64, change: &Change, scene: &Scene, logs: &mut Logs) {
        let known = |value: &i64| u64::try_from(*value).ok();
        match change {
            Change::Sent(value, _) => {
                self.sent.insert(*value, at);
            }
            Change::Acked(value, _) => {
                self.promised.insert(*value);
                self.waits.extend(self.sent.get(value).map(|sent| at - sent));
            }
            Change::NoAck(value, _) => {
                self.promised.insert(*value);
            }
            Change::Has(broker, first, _, values) => {
                for (offset, value) in (first.0..).zip(values) {
                    if let Some(value) = known(value) {
                        logs.entry(*broker).or_default().insert(Offset(offset), value);
                    }
                }
            }
            Change::Gone(broker, from, to, ..) => {
                let log = logs.entry(*broker).or_default();
                log.retain(|offset, _| !(from..to).contains(&offset));
            }
            Change::Read(reader, _, values) if scene.readers[*reader].group.is_some() => {
                for value in values.iter().filter_map(known) {
                    *self.processed.entry(value).or_default() += 1;
                }
            }
            _ => {}
        }
    }

    /// `changes` are those of the fault's instant, and `logs` are from just before it.
    fn note_fault<'a>(&mut self, changes: impl Iterator<Item = &'a (u64, Change)>, logs: &Logs) {
        let mut running = logs.clone();
        for (_, change) in changes {
            match change {
                Change::Gone(broker, from, to, Removal::PowerLoss, _) => {
                    let values = logs[broker].range(from..to).map(|(_, value)| value);
                    self.wiped.entry(*broker).or_default().extend(values);
                }
                Change::Down(broker, _) => {
                    running.remove(broker);
                }
                _ => {}
            }
        }
        self.elsewhere = running.into_values().flat_map(BTreeMap::into_values).collect();
    }

    /// How often each record is there in the end: processed if a group reads them, or else in the
    /// log. The count is `None` for a record that is missing, and that nobody relied on.
    pub fn later(&self) -> Vec<(u64, Option<u64>)> {
        let counts = if self.has_group { &self.processed } else { &self.stored };
        let later = |value: &u64| {
            let missing = if self.promised.contains(value) { Some(0) } else { None };
            (*value, counts.get(value).copied().or(missing))
        };
        self.sent.keys().map(later).collect()
    }

    /// The sets of records that sentences can name and count.
    pub fn records(&self, name: &str) -> Option<BTreeSet<u64>> {
        let stored = BTreeSet::from_iter(self.stored.keys().copied());
        let processed = BTreeSet::from_iter(self.processed.keys().copied());
        let wiped = BTreeSet::from_iter(self.wiped.values().flatten().copied());

        Some(match name {
            "lost" => &self.promised - &stored,
            "duplicated" => repeated(&self.stored),
            "skipped" if self.has_group => &stored - &processed,
            "skipped" => BTreeSet::new(),
            "reprocessed" => repeated(&self.processed),
            "waiting" => self.waiting.clone(),
            "resent" => self.resent.clone(),
            "wiped" => wiped,
            "lost-late" => &self.records("lost")? & &self.late,
            "lost-not-wiped" => &self.records("lost")? - &wiped,
            "lost-elsewhere" => &self.records("lost")? & &self.elsewhere,
            _ => return None,
        })
    }

    /// `lost` is the number of lost records, and `lost-records` has their names.
    pub fn number(&self, name: &str) -> Option<String> {
        if name == "next-leader" {
            return Some(self.next_leader.map_or("none".to_owned(), |it| it.to_string()));
        }
        if name == "median-wait" {
            let waits = Vec::from_iter(self.waits.iter().sorted());
            return Some(format!("{:.1}", **waits.get(waits.len() / 2)? as f64 / 1000.0));
        }
        match name.strip_suffix("-records") {
            Some(set) => Some(names(&self.records(set)?)),
            None => Some(self.records(name)?.len().to_string()),
        }
    }
}

/// A message between the producer of a record and its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Passage {
    Request,
    Ack,
    /// The leader sent it, and it never arrived.
    LostAck,
}

/// The messages about each record whose acknowledgement was lost, in the order of time.
pub fn lost_acks(scene: &Scene) -> Vec<(u64, Vec<Passage>)> {
    let mut passages: BTreeMap<u64, Vec<(u64, Passage)>> = BTreeMap::new();
    for (at, change) in &scene.changes {
        if let Change::Acked(value, _) = change {
            passages.entry(*value).or_default().push((*at, Passage::Ack));
        }
    }

    for Departure { at, broker, message } in &scene.cast.departures {
        let (passage, own) = match message {
            Message::Produce(own) => (Passage::Request, own.clone()),
            Message::Acknowledgement(offsets) => {
                let offsets = (offsets.start.0..offsets.end.0).map(Offset);
                let own = offsets.filter_map(|offset| record_at(scene, *broker, offset, *at));
                (Passage::LostAck, own.collect())
            }
            Message::Fetched(_) => continue,
        };
        for value in own {
            passages.entry(value).or_default().push((*at, passage));
        }
    }

    let mut lost = Vec::new();
    for (value, timed) in passages {
        let mut all = Vec::new();
        for (_, passage) in timed.into_iter().sorted_by_key(|&(at, it)| (at, it == Passage::Ack)) {
            // The response that has just left is the one that arrives.
            if passage == Passage::Ack {
                all.pop_if(|last| *last == Passage::LostAck);
            }
            all.push(passage);
        }
        if all.contains(&Passage::LostAck) {
            lost.push((value, all));
        }
    }
    lost
}

/// The last record that a broker has got for an offset until some time.
fn record_at(scene: &Scene, broker: BrokerId, offset: Offset, until: u64) -> Option<u64> {
    let earlier = scene.changes.iter().rev().filter(|(at, _)| *at <= until);
    let mut values = earlier.filter_map(|(_, change)| match change {
        Change::Has(holder, first, _, values) if *holder == broker => {
            values.get(usize::try_from(offset - *first).ok()?)
        }
        _ => None,
    });
    u64::try_from(*values.next()?).ok()
}

/// How often each value occurs.
fn counts<'a>(values: impl Iterator<Item = &'a u64>) -> BTreeMap<u64, u64> {
    let mut counts = BTreeMap::new();
    for value in values {
        *counts.entry(*value).or_default() += 1;
    }
    counts
}

fn repeated(counts: &BTreeMap<u64, u64>) -> BTreeSet<u64> {
    counts.iter().filter(|(_, count)| **count > 1).map(|(value, _)| *value).collect()
}

/// Names records by their letters: `A, C–F`.
fn names(values: &BTreeSet<u64>) -> String {
    let values = Vec::from_iter(values.iter().copied());
    let letters = |value: u64| Naming::Letters.name(value as i64);
    let name = |run: &[u64]| match run {
        [first, _, .., last] => format!("{}–{}", letters(*first), letters(*last)),
        _ => run.iter().map(|value| letters(*value)).join(", "),
    };
    values.chunk_by(|value, next| value + 1 == *next).map(name).join(", ")
}
