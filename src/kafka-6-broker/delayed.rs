//! Requests that wait for something to happen on a partition, or for their time to run out
//! (`DelayedOperationPurgatory`, `DelayedProduce`, `DelayedFetch`, `DelayedDeleteRecords`).

use faultline_protocol::observe::{Observation, ResponseEvent};
use faultline_world::{Endpoint, Time};

use super::delete_records::DelayedDeleteRecords;
use super::fetch::DelayedFetch;
use super::produce::DelayedProduce;
use super::transactions::DelayedMarkers;
use super::{Broker, Hosted, Key, Touched};

pub(super) enum Delayed {
    Produce(Box<DelayedProduce>),
    Fetch(Box<DelayedFetch>),
    DeleteRecords(Box<DelayedDeleteRecords>),
    Markers(Box<DelayedMarkers>),
}

impl Delayed {
    fn deadline(&self) -> Time {
        match self {
            Delayed::Produce(produce) => produce.deadline,
            Delayed::Fetch(fetch) => fetch.deadline,
            Delayed::DeleteRecords(delete) => delete.deadline,
            Delayed::Markers(markers) => markers.deadline,
        }
    }
}

/// A connection has one request processed at a time, so there are hardly more operations than connections: to look through
/// them costs less than a map and a tree.
#[derive(Default)]
pub(super) struct Purgatory {
    next_id: u64,
    /// By id.
    operations: Vec<Waiting>,
    /// The earliest of their deadlines.
    deadline: Option<Time>,
    /// Operations that waited for a partition which is no longer here.
    orphans: Vec<u64>,
}

struct Waiting {
    id: u64,
    deadline: Time,
    operation: Delayed,
}

impl Purgatory {
    pub fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// The id of an operation to come.
    pub fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    /// Adds an operation under the last [`Purgatory::next_id`]; the partitions that it waits for know it.
    pub fn add(&mut self, id: u64, operation: Delayed) {
        assert!(self.operations.last().is_none_or(|last| last.id < id));
        let deadline = operation.deadline();
        self.deadline = Time::earliest([self.deadline, Some(deadline)]);
        self.operations.push(Waiting { id, deadline, operation });
    }

    fn position(&self, id: u64) -> Option<usize> {
        self.operations.binary_search_by_key(&id, |waiting| waiting.id).ok()
    }

    fn get_mut(&mut self, id: u64) -> Option<&mut Delayed> {
        self.position(id).map(|at| &mut self.operations[at].operation)
    }

    pub fn orphan(&mut self, ids: impl Iterator<Item = u64>) {
        self.orphans.extend(ids);
    }

    pub fn pop_orphan(&mut self) -> Option<u64> {
        self.orphans.pop()
    }

    fn remove(&mut self, id: u64) -> Option<Delayed> {
        let Waiting { deadline, operation, .. } = self.operations.remove(self.position(id)?);
        if self.deadline == Some(deadline) {
            self.deadline = self.operations.iter().map(|waiting| waiting.deadline).min();
        }
        Some(operation)
    }

    fn pop_expired(&mut self, now: Time) -> Option<(u64, Delayed)> {
        let deadline = self.deadline.filter(|deadline| *deadline <= now)?;
        let id = self.operations.iter().find(|waiting| waiting.deadline == deadline)?.id;
        Some((id, self.remove(id)?))
    }
}

/// Adds the newest operation to those that wait for a partition; it may name the partition many times.
pub(super) fn note_waiting(waiting: &mut Vec<u64>, id: u64) {
    if waiting.last() != Some(&id) {
        waiting.push(id);
    }
}

impl Broker {
    /// Something changed on partition `key`: answers the requests that were waiting for it.
    pub(super) fn complete_waiting(&mut self, now: Time, key: Key, touched: Touched, net: &mut Endpoint) {
        match touched {
            Touched::LogEnd => self.complete_list(now, key, touched, |hosted| &mut hosted.waiting_fetch, net),
            Touched::LowWatermark => self.complete_list(now, key, touched, |hosted| &mut hosted.waiting_delete, net),
            Touched::HighWatermark | Touched::All => {
                self.complete_list(now, key, touched, |hosted| &mut hosted.waiting_fetch, net);
                self.complete_list(now, key, touched, |hosted| &mut hosted.waiting_produce, net);
                self.complete_list(now, key, touched, |hosted| &mut hosted.waiting_delete, net);
                if self.groups.is_of_topic(key) {
                    self.on_offsets_partition_touched(now, key);
                } else if self.background.transactions.is_of_topic(key) {
                    self.on_transaction_partition_touched(now, key, net);
                }
            }
        }
    }

    fn complete_list(
        &mut self,
        now: Time,
        key: Key,
        touched: Touched,
        list: fn(&mut Hosted) -> &mut Vec<u64>,
        net: &mut Endpoint,
    ) {
        let Some(hosted) = self.partitions.get_mut(&key) else { return };
        if list(hosted).is_empty() {
            return;
        }
        let mut waiting = std::mem::take(list(hosted));
        waiting.retain(|&id| {
            let Some(is_complete) = self.is_complete(now, id, touched) else { return false };
            if is_complete && let Some(operation) = self.purgatory.remove(id) {
                self.finish(now, id, operation, Some(key), net);
            }
            !is_complete
        });
        if let Some(hosted) = self.partitions.get_mut(&key) {
            match list(hosted) {
                // Its memory serves the next.
                list if list.is_empty() => *list = waiting,
                list => list.append(&mut waiting),
            }
        }
    }

    /// Whether an operation can be answered after this change; `None` if it was already.
    fn is_complete(&mut self, now: Time, id: u64, touched: Touched) -> Option<bool> {
        let sends_too_much = self.sends_too_much(now);
        Some(match self.purgatory.get_mut(id)? {
            Delayed::Fetch(fetch) if touched == Touched::HighWatermark && fetch.is_from_follower() => false,
            Delayed::Fetch(fetch) => fetch.is_complete(&self.partitions, sends_too_much),
            Delayed::Produce(produce) => produce.is_complete(now, &self.partitions, &self.offline, &self.env),
            Delayed::DeleteRecords(delete) => delete.is_complete(&self.partitions, &self.env),
            Delayed::Markers(markers) => markers.is_complete(&self.partitions, &self.offline),
        })
    }

    /// The partition that operation `id` waited for is gone: look at what is left of it.
    pub(super) fn complete_orphan(&mut self, now: Time, id: u64, net: &mut Endpoint) {
        if self.is_complete(now, id, Touched::All) == Some(true)
            && let Some(operation) = self.purgatory.remove(id)
        {
            self.finish(now, id, operation, None, net);
        }
    }

    /// Answers the requests whose time has run out, with what there is.
    pub(super) fn expire_waiting(&mut self, now: Time, net: &mut Endpoint) {
        while let Some((id, operation)) = self.purgatory.pop_expired(now) {
            // Only a throttle makes a follower wait for records that are there, or an append within this very event.
            if let Delayed::Fetch(fetch) = &operation
                && self.replication_rates.sent.is_unused()
                && self.touched.is_empty()
                && let Some(partition) = fetch.overdue(&self.partitions)
            {
                self.env.observe(now, Observation::Response(partition, ResponseEvent::NotWoken));
            }
            self.finish(now, id, operation, None, net);
        }
    }

    /// Answers an operation. The partitions that it waited for forget it, except `but`, which does so itself.
    fn finish(&mut self, now: Time, id: u64, operation: Delayed, but: Option<Key>, net: &mut Endpoint) {
        match operation {
            Delayed::Produce(produce) => {
                self.unwatch(produce.keys(), but, |hosted| hosted.waiting_produce.retain(|&other| other != id));
                self.finish_produce(now, produce, net);
            }
            Delayed::Fetch(fetch) => {
                self.unwatch(fetch.keys(), but, |hosted| hosted.waiting_fetch.retain(|&other| other != id));
                self.finish_fetch(now, fetch, net);
            }
            Delayed::DeleteRecords(delete) => {
                self.unwatch(delete.keys(), but, |hosted| hosted.waiting_delete.retain(|&other| other != id));
                self.finish_delete_records(&delete, net);
            }
            Delayed::Markers(markers) => {
                self.unwatch(markers.keys(), but, |hosted| hosted.waiting_produce.retain(|&other| other != id));
                self.finish_markers(*markers, net);
            }
        }
    }

    fn unwatch(&mut self, keys: impl Iterator<Item = Key>, but: Option<Key>, forget: impl Fn(&mut Hosted)) {
        for key in keys.filter(|key| Some(*key) != but) {
            if let Some(hosted) = self.partitions.get_mut(&key) {
                forget(hosted);
            }
        }
    }
}
