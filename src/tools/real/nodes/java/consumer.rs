//! Stands in for a consumer in the JVM.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::rc::Rc;
use std::vec::Drain;

use bytes::Bytes;
use faultline_client::{
    CommitError, CommitId, CommitResult, ConsumerError, ConsumerGroupMetadata, ConsumerRecord,
    GroupError, GroupNotice, PositionReset, RebalanceEvent,
};
use faultline_config::ConsumerConfig;
use faultline_protocol::detail::PositionStep;
use faultline_protocol::{LeaderEpoch, Offset, ResetReason, TopicPartition};
use faultline_runner::clients::{ExternalConsumer, Offsets};
use faultline_world::name::Name;
use faultline_world::{Endpoint, Time};
use kafka_protocol::messages::TopicName;
use serde_json::{Value as Json, json};

use super::bridge::{
    Bridge, Logged, Partition, Positions, Record, Remote, Reply, Thrown, names, offsets_json,
};

/// The state of the poll in the JVM, which lasts until it has news or another call waits.
#[derive(Default)]
enum Polling {
    #[default]
    No,
    Waiting,
    /// The application will not see the result, and the JVM takes the records back.
    Abandoned,
    Returned(Vec<Record>, Positions),
}

pub struct Consumer {
    remote: Remote,
    group: Option<ConsumerGroupMetadata>,
    assignment: BTreeSet<TopicPartition>,
    paused: BTreeSet<TopicPartition>,
    positions: BTreeMap<TopicPartition, Offset>,
    /// The positions that the consumer has abandoned and not yet replaced.
    invalid: BTreeMap<TopicPartition, (Offset, ResetReason)>,
    polling: Polling,
    last_commit: u64,
    /// The start of each pending commit of the application, by its id.
    committing: BTreeMap<u64, Time>,
    is_closed: bool,
    news: News,
}

/// The events that the application has not taken yet.
#[derive(Default)]
struct News {
    rebalances: Vec<RebalanceEvent>,
    commits: Vec<CommitResult>,
    notices: Vec<GroupNotice>,
    group_errors: Vec<GroupError>,
    errors: Vec<ConsumerError>,
    resets: Vec<PositionReset>,
    /// It stays empty, because Java's consumer does not show how it validates a position.
    steps: Vec<(TopicPartition, PositionStep)>,
}

fn offsets_of(positions: Positions) -> impl Iterator<Item = (TopicPartition, Offset)> {
    positions.into_iter().map(|(Partition(partition), offset)| (partition, Offset(offset)))
}

impl Consumer {
    pub fn new(bridge: &Rc<Bridge>, machine: Name, config: &ConsumerConfig) -> Consumer {
        let mut entries = config.entries();
        if let Some(id) = &config.group_id {
            entries.insert("group.id", id.clone());
        }
        if let Some(id) = &config.group_instance_id {
            entries.insert("group.instance.id", id.clone());
        }

        let group = config.group_id.clone().map(|group_id| ConsumerGroupMetadata {
            group_id,
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: config.group_instance_id.clone(),
        });
        let remote = Remote::open(
            bridge,
            machine,
            "consumer",
            [entries, ConsumerConfig::default().entries()],
        );

        Consumer {
            remote,
            group,
            assignment: BTreeSet::new(),
            paused: BTreeSet::new(),
            positions: BTreeMap::new(),
            invalid: BTreeMap::new(),
            polling: Polling::No,
            last_commit: 0,
            committing: BTreeMap::new(),
            is_closed: false,
            news: News::default(),
        }
    }

    /// Forgets all about partitions whose owner changes, and returns them.
    fn forget(&mut self, partitions: Vec<Partition>) -> Vec<TopicPartition> {
        let partitions: Vec<_> =
            partitions.into_iter().map(|Partition(partition)| partition).collect();
        for partition in &partitions {
            self.assignment.remove(partition);
            self.paused.remove(partition);
            self.positions.remove(partition);
            self.invalid.remove(partition);
        }
        partitions
    }

    fn note_commit(&mut self, offsets: Positions, result: Result<(), CommitError>) {
        let id = CommitId(self.last_commit);
        let offsets = offsets_of(offsets).collect();
        self.news.commits.push(CommitResult {
            began_at: self.committing_since(),
            id,
            offsets,
            is_automatic: false,
            is_retried: false,
            result,
        });
    }

    fn note_thrown(&mut self, thrown: &Thrown, positions: Positions) {
        if positions.is_empty() {
            return self.news.group_errors.push(GroupError(thrown.code()));
        }

        self.news.errors.extend(offsets_of(positions).map(|(partition, position)| {
            match thrown.0.as_str() {
                "OffsetOutOfRangeException" => {
                    ConsumerError::OffsetOutOfRange { partition, position }
                }
                "LogTruncationException" => {
                    ConsumerError::LogTruncation { partition, position, divergent: None }
                }
                "NoOffsetForPartitionException" => {
                    ConsumerError::NoOffsetForPartition { partition }
                }
                _ => ConsumerError::Broker { partition, error: thrown.code() },
            }
        }));
    }

    /// Makes a call that uses or changes the positions. They must not be past records that the
    /// application has not seen.
    fn call_between_polls(&mut self, name: &str, arguments: Json) {
        if matches!(self.polling, Polling::Waiting | Polling::Returned(..)) {
            self.remote.call("take-back", Json::Null);
            self.polling = if self.has_fetched() { Polling::No } else { Polling::Abandoned };
        }
        self.remote.call(name, arguments);
    }
}

impl ExternalConsumer for Consumer {
    fn on_timer(&mut self, _: &mut Endpoint) {
        let Some(reply) = self.remote.next() else { return };
        match reply {
            Reply::Polled(records, positions) => {
                let is_awaited = matches!(self.polling, Polling::Waiting);
                self.polling =
                    if is_awaited { Polling::Returned(records, positions) } else { Polling::No };
            }
            Reply::Threw(thrown, positions) => self.note_thrown(&thrown, positions),
            Reply::Member(generation, id) => {
                if let Some(group) = &mut self.group {
                    group.generation_id = generation;
                    group.member_id = id.clone();
                }
            }
            Reply::Assigned(partitions) => {
                let partitions = self.forget(partitions);
                let generation = self.generation();
                self.assignment.extend(&partitions);
                self.news.rebalances.push(RebalanceEvent::Assigned { partitions, generation });
            }
            Reply::Revoked(partitions) => {
                let partitions = self.forget(partitions);
                self.news.rebalances.push(RebalanceEvent::Revoked(partitions));
            }
            Reply::Lost(partitions) => {
                let partitions = self.forget(partitions);
                if let Some(group) = &mut self.group {
                    group.generation_id = -1;
                }
                self.news.rebalances.push(RebalanceEvent::Lost(partitions));
            }
            Reply::Committed(offsets) => self.note_commit(offsets, Ok(())),
            Reply::CommitEnded(id, offsets, thrown) => {
                if let Some(thrown) = thrown {
                    self.note_commit(offsets, Err(thrown.commit_error()));
                }
                self.committing.remove(&id);
            }
            Reply::Closed(()) => self.is_closed = true,
            Reply::Logged(Logged::Invalid(partition, from, reason)) => {
                self.invalid.insert(partition, (from, reason));
            }
            Reply::Logged(Logged::Reset(partition, to)) => {
                if let Some((from, reason)) = self.invalid.remove(&partition) {
                    self.news.resets.push(PositionReset { partition, from, to, reason });
                }
            }
            Reply::Logged(Logged::PollOverdue) => self.news.notices.push(GroupNotice::PollOverdue),
            Reply::Logged(Logged::Retry(..))
            | Reply::Placed(..)
            | Reply::Ended(_)
            | Reply::Returned(_)
            | Reply::SentEndTxn
            | Reply::Fatal(..) => unreachable!("a consumer gets no reply of a producer"),
        }
    }

    fn poll(&mut self, _: Time, _: &mut Endpoint) -> Vec<ConsumerRecord> {
        let record = |(Partition(partition), offset, epoch, text): Record| ConsumerRecord {
            partition,
            topic_id: uuid::Uuid::nil(),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(epoch),
            timestamp_ms: -1,
            key: None,
            value: text.map(Bytes::from),
            headers: Vec::new(),
        };

        match take(&mut self.polling) {
            Polling::No => {
                self.remote.call("poll", Json::Null);
                self.polling = Polling::Waiting;
            }
            Polling::Returned(records, positions) => {
                self.positions = offsets_of(positions).collect();
                return records.into_iter().map(record).collect();
            }
            busy @ (Polling::Waiting | Polling::Abandoned) => self.polling = busy,
        }
        Vec::new()
    }

    /// Whether the next poll has something to do.
    fn has_fetched(&self) -> bool {
        matches!(self.polling, Polling::No | Polling::Returned(..))
    }

    fn assign(&mut self, partitions: Vec<TopicPartition>, _: &mut Endpoint) {
        self.assignment = partitions.into_iter().map(TopicPartition::plain).collect();
        self.remote.call("assign", names(&self.assignment));
    }

    fn subscribe(&mut self, topics: Vec<TopicName>) {
        self.remote.call("subscribe", topics.iter().map(|topic| topic.as_str()).collect());
    }

    fn seek(&mut self, partition: &TopicPartition, offset: Offset) -> bool {
        self.call_between_polls(
            "seek",
            offsets_json(&vec![(*partition, offset, LeaderEpoch::NONE)]),
        );
        self.positions.get_mut(partition).map(|position| *position = offset).is_some()
    }

    fn seek_to_beginning(&mut self, partitions: &[TopicPartition]) {
        self.positions.retain(|partition, _| !partitions.contains(partition));
        self.call_between_polls("seek-to-beginning", names(partitions));
    }

    fn seek_to_end(&mut self, partitions: &[TopicPartition]) {
        self.positions.retain(|partition, _| !partitions.contains(partition));
        self.call_between_polls("seek-to-end", names(partitions));
    }

    fn pause(&mut self, partitions: &[TopicPartition]) {
        if partitions.iter().filter(|partition| self.paused.insert(**partition)).count() > 0 {
            self.remote.call("pause", names(partitions));
        }
    }

    fn resume(&mut self, partitions: &[TopicPartition]) {
        if partitions.iter().filter(|partition| self.paused.remove(partition)).count() > 0 {
            self.remote.call("resume", names(partitions));
        }
    }

    fn commit(
        &mut self,
        now: Time,
        offsets: Option<Offsets>,
        is_sync: bool,
        _: &mut Endpoint,
    ) -> Option<CommitId> {
        self.last_commit += 1;
        self.committing.insert(self.last_commit, now);
        let arguments = json!([self.last_commit, is_sync, offsets.as_ref().map(offsets_json)]);
        match offsets {
            Some(_) => self.remote.call("commit", arguments),
            None => self.call_between_polls("commit", arguments),
        }
        Some(CommitId(self.last_commit))
    }

    fn close(&mut self, _: Time, _: &mut Endpoint) {
        self.call_between_polls("close", Json::Null);
    }

    fn kill(&mut self) {
        if !self.is_closed {
            self.remote.bridge.silenced.borrow_mut().insert(self.remote.id.clone());
        }
        self.remote.kill();
    }

    fn is_committing(&self, id: CommitId) -> bool {
        self.committing.contains_key(&id.0)
    }

    fn committing_since(&self) -> Option<Time> {
        self.committing.values().min().copied()
    }

    fn is_closed(&self) -> bool {
        self.is_closed
    }

    fn assignment(&self) -> Vec<TopicPartition> {
        self.assignment.iter().copied().collect()
    }

    fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.positions.get(&partition.plain()).copied()
    }

    fn group_metadata(&self) -> Option<&ConsumerGroupMetadata> {
        self.group.as_ref()
    }

    fn member_id(&self) -> &str {
        self.group.as_ref().map_or("", |group| &group.member_id)
    }

    fn generation(&self) -> i32 {
        self.group.as_ref().map_or(-1, |group| group.generation_id)
    }

    /// Java's consumer shows a generation only when it has its assignment.
    fn joined_generation(&self) -> i32 {
        self.generation()
    }

    fn take_rebalances(&mut self) -> Vec<RebalanceEvent> {
        take(&mut self.news.rebalances)
    }

    fn take_commits(&mut self) -> Vec<CommitResult> {
        take(&mut self.news.commits)
    }

    fn take_notices(&mut self) -> Vec<GroupNotice> {
        take(&mut self.news.notices)
    }

    fn take_group_errors(&mut self) -> Vec<GroupError> {
        take(&mut self.news.group_errors)
    }

    fn take_errors(&mut self) -> Drain<'_, ConsumerError> {
        self.news.errors.drain(..)
    }

    fn take_resets(&mut self) -> Drain<'_, PositionReset> {
        self.news.resets.drain(..)
    }

    fn take_steps(&mut self) -> Drain<'_, (TopicPartition, PositionStep)> {
        self.news.steps.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::super::bridge::tests::bridge;
    use super::*;

    #[test]
    fn a_commit_does_not_pass_records_that_the_application_has_not_seen() {
        let (bridge, calls, mut net) = bridge();
        let mut consumer = Consumer::new(&bridge, Name::of("c"), &ConsumerConfig::default());
        let polled = r#"["c.0", {"polled": [[["orders-0", 4, 0, "4"]], {"orders-0": 5}]}]"#;
        consumer.poll(Time::ZERO, &mut net);
        consumer.commit(Time::ZERO, None, false, &mut net);
        bridge.receive(polled).unwrap();
        consumer.on_timer(&mut net);
        assert!(consumer.poll(Time::ZERO, &mut net).is_empty());
        assert_eq!(*calls.borrow(), ["consumer", "poll", "take-back", "commit", "poll"]);
        bridge.receive(polled).unwrap();
        consumer.on_timer(&mut net);
        assert_eq!(consumer.poll(Time::ZERO, &mut net).len(), 1);
    }

    #[test]
    fn a_consumer_that_crashes_is_silenced_and_holds_up_no_other_client() {
        let (bridge, _, mut net) = bridge();
        let [mut first, mut second] =
            ["a", "b"].map(|name| Consumer::new(&bridge, Name::of(name), &Default::default()));
        bridge.receive(r#"["a.0", {"revoked": ["orders-0"]}]"#).unwrap();
        bridge.receive(r#"["b.1", {"assigned": ["orders-0"]}]"#).unwrap();
        second.on_timer(&mut net);
        assert!(second.assignment().is_empty(), "the revocation comes first");
        first.kill();
        second.on_timer(&mut net);
        assert_eq!(second.assignment(), [TopicPartition::new("orders", 0)]);
        assert!(bridge.is_silenced("a.0") && !bridge.is_silenced("b.1"));
    }
}
