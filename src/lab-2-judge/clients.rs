//! What clients did that may repeat, reorder or skip records: producers that sent a batch again, consumers whose
//! partitions moved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_config::{Acks, Isolation, OffsetReset};
use faultline_protocol::TopicPartition;
use faultline_protocol::observe::{GroupEvent, Observation};
use faultline_scenario::{CommitStyle, SeekTo, Variant, Workload};
use faultline_trace::history::HistoryEvent;
use faultline_trace::{TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::Cause;

/// A client that waits longer between its connections may not get through before the run ends.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// What one producer did with one value.
struct Sending {
    producer: Name,
    at: Time,
    /// The batches that carried it, by their CRCs, and how often each was sent at most.
    batches: SmallVec<[u32; 1]>,
    attempts: u32,
    /// It was sent again under a new producer epoch.
    is_restated: bool,
    /// The producer never learnt what became of it.
    is_unknown: bool,
    /// A member of a group wrote it again, after the group's offsets had expired.
    is_begun_again: bool,
}

#[derive(Clone, Copy)]
struct Producer {
    acks: Acks,
    is_idempotent: bool,
    has_several_in_flight: bool,
}

#[derive(Clone, Default)]
struct Consumer {
    group: Option<String>,
    /// It may begin behind records that it has not read: `auto.offset.reset=latest`, or a seek to the end.
    may_begin_at_end: bool,
    seeks: bool,
    reads_uncommitted: bool,
    /// It writes in transactions, and this is when it commits its offsets.
    writes: Option<CommitStyle>,
}

/// A client that writes in transactions.
pub(super) struct Writer {
    pub name: Name,
    pub transactional_id: String,
    /// The topic that it writes to.
    pub topic: String,
    /// Of a member that writes what it makes of its records.
    pub group: Option<String>,
}

impl Writer {
    fn of(workload: &Workload) -> Option<Writer> {
        let (topic, group) = match workload {
            Workload::Produce { topic, .. } => (topic.clone(), None),
            Workload::Consume { membership, .. } => {
                let membership = membership.as_ref()?;
                (membership.output.clone()?, Some(membership.group.clone()))
            }
        };
        Some(Writer { name: Name::of(workload.name()), transactional_id: workload.transactional_id()?, topic, group })
    }
}

/// Looked up, never iterated where the order matters.
#[derive(Default)]
pub(super) struct Clients {
    pub writers: Vec<Writer>,
    /// Clients whose own settings keep them from getting a response.
    misconfigured: BTreeSet<Name>,
    sendings: FxHashMap<(Name, u64), Sending>,
    producers: BTreeMap<Name, Producer>,
    consumers: BTreeMap<Name, Consumer>,
    /// When offsets of a group expired last.
    expired: BTreeMap<String, Time>,
    /// Producers that gave a batch up: an idempotent one then begins a new epoch.
    gave_up: BTreeSet<Name>,
    /// The machine behind each process of the history.
    processes: BTreeMap<i64, Name>,
    /// By process: at which operation of the history partitions were assigned or revoked, and which.
    rebalances: BTreeMap<i64, Vec<(u64, Name)>>,
}

impl Clients {
    pub fn of(variant: &Variant, trace: &[TraceEvent], history: &[HistoryEvent]) -> Clients {
        let writers = variant.workloads.iter().filter_map(Writer::of).collect();
        let mut clients = Clients { writers, ..Clients::default() };
        let latencies =
            variant.cluster.links.iter().filter_map(|link| link.latency).chain([variant.cluster.link.latency]);
        let round_trip = latencies.map(|latency| latency.least() * 2).max().unwrap_or_default();
        let is_in_vain = |timeout: Duration, backoff: Duration| timeout <= round_trip || backoff > BACKOFF_MAX;
        for workload in &variant.workloads {
            match workload {
                Workload::Produce { name, config, .. } => {
                    if is_in_vain(config.request_timeout, config.reconnect_backoff) {
                        clients.misconfigured.insert(Name::of(name));
                    }
                    let producer = Producer {
                        acks: config.acks,
                        is_idempotent: config.enable_idempotence,
                        has_several_in_flight: config.max_in_flight_requests_per_connection > 1,
                    };
                    clients.producers.insert(Name::of(name), producer);
                }
                Workload::Consume { name, config, membership, .. } => {
                    let held = if config.fetch_min_bytes > 1 { config.fetch_max_wait } else { Duration::ZERO };
                    if is_in_vain(config.request_timeout.saturating_sub(held), config.reconnect_backoff) {
                        clients.misconfigured.insert(Name::of(name));
                    }
                    let seek = membership.as_ref().and_then(|membership| membership.seek);
                    let consumer = Consumer {
                        group: config.group_id.clone(),
                        may_begin_at_end: config.auto_offset_reset == OffsetReset::Latest
                            || seek.is_some_and(|seek| seek.to == SeekTo::End),
                        seeks: seek.is_some(),
                        writes: membership.as_ref().filter(|of| of.output.is_some()).map(|of| of.commit),
                        reads_uncommitted: config.isolation_level == Isolation::ReadUncommitted,
                    };
                    clients.consumers.insert(Name::of(name), consumer);
                }
            }
        }
        trace.iter().for_each(|event| clients.note(event));
        for event in history {
            let keys = event.rebalance_log.iter().flatten().flat_map(|rebalance| &rebalance.keys);
            let moved = keys.map(|key| (event.index, *key));
            clients.rebalances.entry(event.process).or_default().extend(moved);
        }
        clients
    }

    fn note(&mut self, event: &TraceEvent) {
        match &event.what {
            TraceKind::Sent { partition, value } => {
                let (producer, at) = (event.machine, event.at);
                let group = self.consumers.get(&producer).and_then(|consumer| consumer.group.as_ref());
                let expired = group.and_then(|group| self.expired.get(group));
                let before = self.sendings.get(&(*partition, *value));
                let is_begun_again = before.is_some_and(|before| {
                    before.is_begun_again || expired.is_some_and(|expired| before.at <= *expired)
                });
                let sending = Sending {
                    producer,
                    at,
                    batches: SmallVec::new(),
                    attempts: 0,
                    is_restated: false,
                    is_unknown: false,
                    is_begun_again,
                };
                self.sendings.insert((*partition, *value), sending);
            }
            TraceKind::BatchSent { partition, crc, values, attempt, restated, .. } => {
                for value in values {
                    let Some(sending) = self.sendings.get_mut(&(*partition, *value)) else { continue };
                    if !sending.batches.contains(crc) {
                        sending.batches.push(*crc);
                    }
                    sending.attempts = sending.attempts.max(*attempt);
                    sending.is_restated |= restated;
                }
            }
            TraceKind::Failed { .. } => drop(self.gave_up.insert(event.machine)),
            TraceKind::Unknown { partition, value, .. } => {
                self.gave_up.insert(event.machine);
                if let Some(sending) = self.sendings.get_mut(&(*partition, *value)) {
                    sending.is_unknown = true;
                }
            }
            TraceKind::Observed(Observation::Group(group, GroupEvent::OffsetExpired { .. })) => {
                self.expired.insert(group.clone(), event.at);
            }
            TraceKind::Process { process } => drop(self.processes.insert(*process, event.machine)),
            _ => {}
        }
    }

    fn sending(&self, partition: &str, value: u64) -> Option<(&Sending, Producer)> {
        let sending = self.sendings.get(&(Name::of(partition), value))?;
        Some((sending, *self.producers.get(&sending.producer)?))
    }

    /// Why a value may be in the log twice, as far as its producer is concerned. `has_gap`: its leader may have missed
    /// sequences, because records were lost.
    pub fn excuse_duplicate(&self, partition: &str, value: u64, has_gap: bool) -> Option<Cause> {
        let sending = self.sendings.get(&(Name::of(partition), value));
        if sending.is_some_and(|sending| sending.is_begun_again) {
            return Some(Cause::OffsetsExpired);
        }
        let commits = sending.and_then(|sending| self.consumers.get(&sending.producer)?.writes);
        if commits.is_some_and(|style| style != CommitStyle::Transaction) {
            return Some(Cause::OffsetsOutsideTransaction);
        }
        let (sending, producer) = self.sending(partition, value)?;
        let was_sent_again = sending.attempts > 1 || sending.batches.len() > 1;
        match producer.is_idempotent {
            false => was_sent_again.then_some(Cause::RetryAppendedTwice),
            true => self.had_to_restate(sending, has_gap).then_some(Cause::NewProducerEpoch),
        }
    }

    /// Why a client may wait in vain in a healthy cluster.
    pub fn excuse_waiting(&self, client: Name) -> Option<Cause> {
        self.misconfigured.contains(&client).then_some(Cause::ClientTimeouts)
    }

    /// Whether `writer` may have sent this value. Any member of a group may write what another one wrote before.
    pub fn may_have_sent(&self, writer: &Writer, partition: &str, value: Option<u64>) -> bool {
        let sending = value.and_then(|value| self.sendings.get(&(Name::of(partition), value)));
        let last = sending.and_then(|sending| self.writers.iter().find(|last| last.name == sending.producer));
        last.is_some_and(|last| last.name == writer.name || (last.group.is_some() && last.group == writer.group))
    }

    /// A member of a group wrote this value in one transaction with the offset of its input.
    pub fn is_exactly_once(&self, partition: &str, value: u64) -> bool {
        let writer = self.sendings.get(&(Name::of(partition), value)).map(|sending| sending.producer);
        let consumer = writer.and_then(|writer| self.consumers.get(&writer));
        consumer.is_some_and(|consumer| consumer.writes == Some(CommitStyle::Transaction))
    }

    /// It was sent again under a new epoch, for a reason.
    fn had_to_restate(&self, sending: &Sending, has_gap: bool) -> bool {
        sending.is_restated && (has_gap || self.gave_up.contains(&sending.producer))
    }

    /// Why `earlier` may stand behind `later`, which was sent after it.
    pub fn excuse_order(&self, partition: &str, earlier: u64, later: u64, has_gap: bool) -> Option<Cause> {
        let (first, producer) = self.sending(partition, earlier)?;
        let (second, _) = self.sending(partition, later)?;
        if producer.acks == Acks::Zero {
            return Some(Cause::NothingPromised);
        }
        if producer.is_idempotent {
            let had_to_restate = self.had_to_restate(first, has_gap) || self.had_to_restate(second, has_gap);
            return had_to_restate.then_some(Cause::NewProducerEpoch);
        }
        let was_sent_again = |sending: &Sending| sending.attempts > 1 || sending.batches.len() > 1;
        let was_overtaken = producer.has_several_in_flight && (was_sent_again(first) || was_sent_again(second));
        (was_overtaken || first.is_unknown).then_some(Cause::RetryOvertaken)
    }

    fn consumer(&self, process: i64) -> Option<&Consumer> {
        self.consumers.get(self.processes.get(&process)?)
    }

    /// Why the position of a consumer in a partition may have moved between two operations of the history.
    pub fn excuse_move(&self, process: i64, partition: &str, (from, to): (u64, u64)) -> Option<Cause> {
        let consumer = self.consumer(process)?;
        let moved = self.rebalances.get(&process).into_iter().flatten();
        // Members own partitions by name, whichever topic has that name.
        let plain = |name: &str| TopicPartition::parse(name).map(TopicPartition::plain);
        let is_between = |(at, key): &(u64, Name)| from < *at && *at <= to && plain(key) == plain(partition);
        if consumer.group.is_some() && moved.clone().any(is_between) {
            return Some(Cause::Rebalanced);
        }
        consumer.seeks.then_some(Cause::Sought)
    }

    /// Why the consumer behind a process may have read records of a transaction that was aborted.
    pub fn excuse_aborted_read(&self, process: i64) -> Option<Cause> {
        self.consumer(process)?.reads_uncommitted.then_some(Cause::ReadUncommitted)
    }

    /// A member whose transaction was aborted reads its inputs again.
    pub fn may_go_back(&self, process: i64) -> bool {
        self.consumer(process).is_some_and(|consumer| consumer.writes.is_some())
    }

    /// Whether a member of a group may begin behind records that the group has not read.
    pub fn may_begin_at_end(&self, group: &str) -> bool {
        let members = self.consumers.values().filter(|consumer| consumer.group.as_deref() == Some(group));
        members.into_iter().any(|consumer| consumer.may_begin_at_end)
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::Offset;

    use super::*;

    #[test]
    fn what_a_group_writes_twice_is_excused_once_its_offsets_have_expired_in_between() {
        let expires = |group: &str| {
            let (partition, offset) = (TopicPartition::new("orders", 0), Offset(9));
            let expired = GroupEvent::OffsetExpired { partition, offset, is_rebalancing: false };
            ("broker-1", TraceKind::Observed(Observation::Group(group.to_owned(), expired)))
        };
        let writes = || ("consumer-1", TraceKind::Sent { partition: Name::of("invoices-0"), value: 7 });
        let excuse = |events: Vec<(&str, TraceKind)>| {
            let consumer = Consumer {
                group: Some("billing".to_owned()),
                writes: Some(CommitStyle::Transaction),
                ..Consumer::default()
            };
            let mut clients = Clients::default();
            clients.consumers.insert(Name::of("consumer-1"), consumer);
            for (ms, (machine, what)) in (0..).zip(events) {
                clients.note(&TraceEvent { at: Time::from_millis(ms), machine: machine.into(), what });
            }
            clients.excuse_duplicate("invoices-0", 7, false)
        };
        assert_eq!(excuse(vec![writes(), expires("billing"), writes()]), Some(Cause::OffsetsExpired));
        assert_eq!(excuse(vec![writes(), expires("billing"), writes(), writes()]), Some(Cause::OffsetsExpired));
        assert_eq!(excuse(vec![writes(), expires("shipping"), writes()]), None, "another group");
        assert_eq!(excuse(vec![expires("billing"), writes(), writes()]), None, "it had expired before");
        assert_eq!(excuse(vec![writes(), writes(), expires("billing")]), None, "it expired later");
    }
}
