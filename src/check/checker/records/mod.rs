//! An index of the journal by record: who sent each value, where leaders appended it, and where
//! clients saw it.
//!
//! The rules on anomalies need it, so it is built only for a run that has some. It holds no state
//! of the cluster. That, and the exemptions of everything except single records, come from the
//! [`ClusterState`] of the run.

mod index;
mod log;

use std::collections::BTreeMap;

use faultline_trace::history::History;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

pub(crate) use self::log::Log;
use crate::RunOutcome;
use crate::exemptions::Exemptions;
use crate::rules::prelude::*;

/// Rules on the anomalies of one run, each as of the event that made it a fact.
pub struct Checker<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) history: &'a History,
    /// The exemptions that concern one record or one client only: retries, aborts and rebalances.
    pub(crate) exemptions: Exemptions,
    /// The client behind each process of the history.
    pub(crate) clients: BTreeMap<i64, Name>,
    logs: FxHashMap<Name, Log<'a>>,
}

/// A leader has appended a record at an offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stored {
    pub offset: Offset,
    pub batch: BatchInfo,
    pub event: EventId,
    pub broker: BrokerId,
    pub producer_id: Option<i64>,
}

impl Stored {
    fn of(offset: Offset, append: &Append) -> Stored {
        let Append { batch, event, broker, producer_id, .. } = *append;
        Stored { offset, batch, event, broker, producer_id }
    }
}

/// All that is known about the record with one value.
#[derive(Default)]
pub(crate) struct Record<'a> {
    /// Members of a group may write a value again, so there can be several.
    pub sends: SmallVec<Send, 1>,
    pub attempts: SmallVec<Attempt, 1>,
    /// The offset that its producer was told last, and when.
    pub acknowledged: Option<(Offset, EventId)>,
    /// The offset at which its application believes it to be, after a send or a transaction that
    /// succeeded.
    pub guaranteed: Option<Offset>,
    /// The highest offset at which any client has seen it.
    pub last_seen: Option<Offset>,
    pub key: Option<&'a str>,
    pub is_tombstone: bool,
}

/// An application has handed a record to its producer.
#[derive(Clone, Copy)]
pub(crate) struct Send {
    pub client: Name,
    pub event: EventId,
    pub at: Time,
    /// The send of the client's last record that had been acknowledged by then, or else its start.
    pub settled: EventId,
}

/// A producer has sent a record to a broker, as record number `index` of a batch.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Attempt {
    pub crc: u32,
    pub index: u32,
    pub broker: BrokerId,
}

/// A leader has appended a batch.
pub(crate) struct Append {
    pub batch: BatchInfo,
    pub event: EventId,
    pub at: Time,
    pub broker: BrokerId,
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    is_marker: bool,
}

/// A leader has appended the marker that ends a transaction.
pub(crate) struct Marker {
    pub batch: BatchInfo,
    pub event: EventId,
    pub is_commit: bool,
}

impl<'a> Checker<'a> {
    /// Indexes the records of a run. That takes time, so keep the result.
    pub fn of(outcome: &'a RunOutcome) -> Checker<'a> {
        Checker::new(&outcome.state, &outcome.history)
    }

    /// The event with which an application handed a value to its producer, the last one up to event
    /// `until`.
    pub fn sent(&self, partition: &str, value: u64, until: usize) -> Option<EventId> {
        let sends = &self.log(partition)?.records.get(&value)?.sends;
        sends.iter().rfind(|send| send.event.0 <= until).or(sends.first()).map(|send| send.event)
    }

    /// The append that put a value at an offset.
    pub fn copy_at(&self, partition: &str, value: u64, offset: Offset) -> Option<Stored> {
        self.log(partition)?.copies(value, offset).first().map(|append| Stored::of(offset, append))
    }

    /// All appends of a value, in their order.
    pub fn copies_of(&self, partition: &str, value: u64) -> &[Stored] {
        let Some(log) = self.log(partition) else { return &[] };
        let by_value = log.by_value.get_or_init(|| log.copies_by_value());
        by_value.get(&value).map_or(&[], SmallVec::as_slice)
    }

    /// All logs, in no order.
    pub(crate) fn logs(&self) -> impl Iterator<Item = &Log<'a>> {
        self.logs.values()
    }

    pub(crate) fn log(&self, partition: &str) -> Option<&Log<'a>> {
        self.logs.get(partition)
    }

    /// The record with this value in each topic that has had the partition's name, from the first
    /// to this one. A producer moves its unfinished records on to a recreated topic.
    fn namesakes(&self, id: TopicPartition, value: u64) -> impl Iterator<Item = &Record<'a>> {
        (1..=id.nth).filter_map(move |nth| self.logs.get(&id.of_nth(nth).name)?.records.get(&value))
    }

    /// The send that gave a record its timestamp.
    pub(crate) fn first_send(&self, log: &Log, value: u64) -> Option<&Send> {
        self.namesakes(log.id, value)
            .filter_map(|record| record.sends.first())
            .min_by_key(|send| send.at)
    }

    /// The last event before an operation of the history completed.
    pub(crate) fn date_of(&self, operation: u64) -> EventId {
        self.history
            .get(operation as usize)
            .map_or(EventId::FIRST, |operation| EventId(operation.after_event))
    }
}
