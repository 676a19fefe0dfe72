//! One row for each record: when it was wanted, sent and acknowledged, and what became of it.

use std::time::Duration;

use faultline_protocol::observe::{ControllerEvent, LogEvent, Observation};
use faultline_trace::TraceKind;
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp, RecordMap};
use faultline_trace::outcome::{ABORTED, IGNORED, NOT_AWAITED};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::{Moment, Timeline};

/// What the application knows of a record that it has sent. If it sent the record several times, the outcome that comes
/// later in this list counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    /// The send has not ended, or nobody knows how its transaction ended.
    Open,
    /// The application aborted the transaction.
    Aborted,
    /// The record was certainly not written.
    Failed,
    /// The send ended with an error, and the record may have been written.
    InDoubt,
    /// The application treats the record as written, because it sent it with acks=0 or ignored its error.
    Assumed,
    Acked,
}

/// One record in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub partition: Name,
    /// `None` for foreign bytes that a consumer has read.
    pub value: Option<u64>,
    /// `None` if no application has sent the record to this partition.
    pub outcome: Option<Outcome>,
    pub sent: Option<Sent>,
    /// The first acknowledgement. With acks=0, the moment at which the record left the producer.
    pub written: Option<Moment>,
    /// The offset of the first acknowledgement, or else the one at which a consumer first read the record.
    pub offset: Option<i64>,
    last_polled_at: Option<Time>,
}

/// The first send of a record.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// The time from which the application wanted to send the record.
    pub wanted_at: Time,
    /// The moment at which the record got its partition.
    pub placed: Moment,
}

impl Record {
    /// The first acknowledgement.
    pub fn acked(&self) -> Option<Moment> {
        self.written.filter(|_| self.outcome == Some(Outcome::Acked))
    }

    fn acknowledge(&mut self, now: Moment, offset: Option<i64>) {
        if self.acked().is_none() {
            (self.outcome, self.written, self.offset) = (Some(Outcome::Acked), Some(now), offset.or(self.offset));
        }
    }
}

/// The time from the wish to send a record until its first acknowledgement.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    pub partition: Name,
    pub acked_at: Time,
    pub took: Duration,
}

impl Timeline {
    /// All records that a client has sent or read.
    pub fn records(&self) -> &[Record] {
        &self.records.rows
    }

    /// The record with this value in a partition.
    pub fn record(&self, partition: Name, value: u64) -> Option<&Record> {
        self.records.rows.find(partition, &value.into())
    }

    /// Whether a poll returned the record during the final read. In a run without one, every poll counts.
    pub fn is_read_back(&self, record: &Record) -> bool {
        record.last_polled_at.is_some() && record.last_polled_at >= self.final_read_at()
    }

    /// The latency of each acknowledged record. Records of the past do not count.
    pub fn latencies(&self) -> impl Iterator<Item = Latency> {
        self.records().iter().filter_map(|record| {
            let (sent, acked_at) = (record.sent?, record.acked()?.at);
            let latency = Latency { partition: record.partition, acked_at, took: acked_at.since(sent.wanted_at) };
            (Some(sent.placed) > self.began).then_some(latency)
        })
    }

    /// Notes that a send was moved to a recreated topic before it could reach this partition.
    pub fn withdraw(&mut self, partition: Name, value: u64) {
        self.records.row(partition, &value.into()).outcome.take_if(|outcome| *outcome == Outcome::Open);
    }
}

#[derive(Default)]
pub(crate) struct Records {
    rows: RecordMap<Record>,
    /// For each partition, the offset below which a replica has deleted its records.
    deleted: FxHashMap<Name, Rising>,
}

/// An offset that only rises, and when it reached each value.
#[derive(Default)]
pub(crate) struct Rising(Vec<(i64, Moment)>);

impl Rising {
    pub fn reach(&mut self, offset: i64, now: Moment) {
        if self.0.last().is_none_or(|(last, _)| *last < offset) {
            self.0.push((offset, now));
        }
    }

    /// The moment at which it first was above `offset`.
    pub fn passed(&self, offset: i64) -> Option<Moment> {
        self.0.get(self.0.partition_point(|(reached, _)| *reached <= offset)).map(|(_, moment)| *moment)
    }

    pub fn began_above(&self, offset: i64) -> bool {
        self.0.first().is_some_and(|(first, _)| *first > offset)
    }
}

impl Records {
    /// The moment at which retention, a client or the deletion of its topic first removed an offset.
    pub fn deleted(&self, partition: Name, offset: i64) -> Option<Moment> {
        self.deleted.get(&partition)?.passed(offset)
    }

    pub fn observe(&mut self, now: Moment, observation: &Observation) {
        let (partition, below) = match observation {
            Observation::Log(partition, LogEvent::StartMoved { to, .. }) => (partition, to.0),
            Observation::Controller(ControllerEvent::PartitionDeleted { partition, .. }) => (partition, i64::MAX),
            _ => return,
        };
        self.deleted.entry(partition.name).or_default().reach(below, now);
    }

    /// `wanted_at` gives the time of the wish to send a value, if that came before this event.
    pub fn apply(&mut self, now: Moment, what: &TraceKind, wanted_at: impl FnOnce(u64) -> Option<Time>) {
        match *what {
            TraceKind::Sent { partition, value } => {
                let sent = Sent { wanted_at: wanted_at(value).unwrap_or(now.at), placed: now };
                self.row(partition, &value.into()).sent.get_or_insert(sent);
            }
            TraceKind::Acked { partition, value, offset } => {
                self.row(partition, &value.into()).acknowledge(now, offset)
            }
            TraceKind::Unknown { partition, value, ref error } if error == NOT_AWAITED => {
                self.row(partition, &value.into()).written.get_or_insert(now);
            }
            _ => {}
        }
    }

    pub fn apply_operation(&mut self, operation: &HistoryEvent) {
        let now = Moment { event: operation.after_event, at: Time::from_nanos(operation.time) };
        for op in operation.ops() {
            match op {
                MicroOp::Send { key, value, offset, .. } => match (self.row(*key, value), outcome_of(operation)) {
                    (row, Outcome::Acked) => row.acknowledge(now, *offset),
                    (row, outcome) => row.outcome = row.outcome.max(Some(outcome)),
                },
                MicroOp::Poll { records } if operation.kind == EventType::Ok => {
                    for (partition, records) in records {
                        for (offset, value) in records {
                            let row = self.row(*partition, value);
                            (row.offset, row.last_polled_at) = (row.offset.or(*offset), Some(now.at));
                        }
                    }
                }
                MicroOp::Poll { .. } => {}
            }
        }
    }

    fn row(&mut self, partition: Name, value: &Json) -> &mut Record {
        self.rows.entry(partition, value, || Record {
            partition,
            value: value.as_u64(),
            outcome: None,
            sent: None,
            written: None,
            offset: None,
            last_polled_at: None,
        })
    }
}

fn outcome_of(operation: &HistoryEvent) -> Outcome {
    match (operation.kind, operation.error.as_deref()) {
        (EventType::Ok, _) => Outcome::Acked,
        (_, Some(ABORTED)) => Outcome::Aborted,
        (EventType::Fail, _) => Outcome::Failed,
        (EventType::Info, None | Some(IGNORED)) => Outcome::Assumed,
        (EventType::Info, Some(_)) if operation.f == Function::Send => Outcome::InDoubt,
        (EventType::Info | EventType::Invoke, _) => Outcome::Open,
    }
}
