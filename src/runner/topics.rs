//! Distinguishes topics that had the same name. A scenario may delete a topic and create it again,
//! and the two share no records: `orders#2-0` is a different partition from `orders-0`. Brokers and
//! clients know a partition by its name and the id of its topic (KIP-516).

use std::collections::BTreeMap;
use std::ops::Range;

use faultline_protocol::detail::Detail;
use faultline_protocol::observe::{
    ControllerEvent, GroupEvent, LogEvent, Observation, ResponseEvent, ShareStep,
};
use faultline_protocol::{Offset, TopicPartition};
use faultline_world::name::Name;
use kafka_protocol::messages::TopicName;
use uuid::Uuid;

#[derive(Default)]
pub struct Topics {
    /// The ids of the deleted topics of each name, in their order.
    deleted: BTreeMap<TopicName, Vec<Uuid>>,
    /// The id of the topic that a broker has last created a log for, by name.
    ids: BTreeMap<TopicName, Uuid>,
    /// The incarnation of the topic that each broker's replica belongs to, unless that is the
    /// first.
    hosted: BTreeMap<(Name, TopicPartition), TopicPartition>,
    /// The records that brokers have sent to consumers since a topic was deleted.
    served: Vec<(TopicPartition, Range<Offset>)>,
    /// The sources of the dead letters that leaders have sent, by their timestamp.
    letters: BTreeMap<i64, Vec<(TopicPartition, Range<Offset>)>>,
}

impl Topics {
    /// Whether several topics may have had one name.
    pub(crate) fn has_successors(&self) -> bool {
        !self.deleted.is_empty()
    }

    /// `None` until a broker has a log of the topic.
    pub fn id_of(&self, topic: &TopicName) -> Option<Uuid> {
        self.ids.get(topic).copied()
    }

    /// The partition of the topic with this id. A nil id means the topic that exists now, or will
    /// exist next.
    pub fn with_id(&self, partition: TopicPartition, id: Uuid) -> TopicPartition {
        let Some(deleted) = self.deleted.get(&partition.topic) else { return partition };
        let nth = deleted.iter().position(|deleted| *deleted == id).unwrap_or(deleted.len());
        partition.of_nth(nth as u32 + 1)
    }

    /// The partition that a consumer's record comes from. A consumer without the id has fetched by
    /// name, perhaps from a broker that has not heard of the deletion yet.
    pub fn of_record(&self, partition: TopicPartition, id: Uuid, offset: Offset) -> TopicPartition {
        if id.is_nil() {
            for (source, offsets) in self.served.iter().rev() {
                if source.plain() == partition && offsets.contains(&offset) {
                    return *source;
                }
            }
        }
        self.with_id(partition, id)
    }

    /// The partition that a dead letter is about. The letter names its topic without an id.
    /// Kafka's own leaders do not report their letters, so there it counts for the latest topic.
    pub(crate) fn of_letter(
        &self,
        named: TopicPartition,
        offset: Offset,
        at_ms: i64,
    ) -> TopicPartition {
        for (source, offsets) in self.letters.get(&at_ms).into_iter().flatten() {
            if source.plain() == named && offsets.contains(&offset) {
                return *source;
            }
        }
        self.latest(named)
    }

    /// The partition of the topic that exists now, or will exist next.
    pub fn latest(&self, partition: TopicPartition) -> TopicPartition {
        self.with_id(partition, Uuid::nil())
    }

    /// Rewrites the partition of an observation to the incarnation of the topic that its process
    /// means.
    pub fn name(&mut self, machine: Name, observation: &mut Observation) {
        if let Observation::Log(partition, LogEvent::OfTopic { topic_id }) = observation {
            self.ids.insert(partition.topic.clone(), *topic_id);
        }

        if let Observation::Controller(ControllerEvent::PartitionDeleted { partition, topic_id }) =
            observation
        {
            *partition = self.with_id(*partition, *topic_id);
            let deleted = self.deleted.entry(partition.topic.clone()).or_default();
            if !deleted.contains(topic_id) {
                deleted.push(*topic_id);
            }
        } else if self.has_successors() {
            self.name_successor(machine, observation);
        }

        if let Observation::Share(partition, event) = observation
            && let ShareStep::LettersSent { first, last, timestamp_ms } = event.step
        {
            self.letters.entry(timestamp_ms).or_default().push((*partition, first..last + 1));
        }
    }

    #[cold]
    fn name_successor(&mut self, machine: Name, observation: &mut Observation) {
        match observation {
            Observation::Log(partition, event) => {
                if let LogEvent::OfTopic { topic_id } = event {
                    let hosted = self.with_id(*partition, *topic_id);
                    self.hosted.insert((machine, *partition), hosted);
                }
                *partition = self.hosted(machine, *partition);
            }
            Observation::Share(partition, event) => {
                *partition = self.with_id(*partition, event.topic_id)
            }
            Observation::Response(partition, ResponseEvent::Served { from, to }) => {
                *partition = self.hosted(machine, *partition);
                self.served.push((*partition, *from..*to));
            }
            Observation::Replica(partition, _)
            | Observation::Response(partition, _)
            | Observation::Detail(Detail::ProposedUnregistered(partition, _))
            | Observation::Detail(Detail::WrongEpochs(partition, _)) => {
                *partition = self.hosted(machine, *partition);
            }
            Observation::Controller(
                ControllerEvent::PartitionChanged { partition, .. }
                | ControllerEvent::ElrCleared { partition },
            )
            | Observation::Group(
                _,
                GroupEvent::OffsetExpired { partition, .. }
                | GroupEvent::OffsetLowered { partition, .. }
                | GroupEvent::Unclaimed { partition },
            ) => *partition = self.latest(*partition),
            Observation::Detail(Detail::Decided(decision)) => {
                for change in &mut decision.partitions {
                    change.partition = self.latest(change.partition);
                }
            }
            Observation::Limit(event) => {
                event.partition = event.partition.map(|partition| self.hosted(machine, partition));
            }
            // Scenarios delete no topic that transactions write to.
            Observation::Transaction(..)
            | Observation::Controller(
                ControllerEvent::PartitionDeleted { .. }
                | ControllerEvent::Fenced { .. }
                | ControllerEvent::Unregistered { .. },
            )
            | Observation::Group(..)
            | Observation::Quorum(_)
            | Observation::Detail(_)
            | Observation::Broker(_) => {}
        }
    }

    /// The partition of the topic whose replica a broker has under this name.
    pub fn hosted(&self, machine: Name, partition: TopicPartition) -> TopicPartition {
        self.hosted.get(&(machine, partition)).copied().unwrap_or(partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orders(index: i32) -> TopicPartition {
        TopicPartition::new("orders", index)
    }

    fn named(topics: &mut Topics, machine: &str, mut observation: Observation) -> TopicPartition {
        topics.name(machine.into(), &mut observation);
        observation.partition().expect("it is about a partition")
    }

    #[test]
    fn each_broker_means_the_topic_of_its_own_log() {
        let (first, second) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let mut topics = Topics::default();
        let hosts = |topic_id| Observation::Log(orders(0), LogEvent::OfTopic { topic_id });
        let flushed = || Observation::Log(orders(0), LogEvent::Flushed { offset: Offset(1) });
        for broker in ["broker-1", "broker-2"] {
            assert_eq!(named(&mut topics, broker, hosts(first)), orders(0));
        }
        for index in 0..2 {
            let deleted =
                ControllerEvent::PartitionDeleted { partition: orders(index), topic_id: first };
            assert_eq!(
                named(&mut topics, "controller", Observation::Controller(deleted)),
                orders(index)
            );
        }
        assert_eq!(named(&mut topics, "broker-1", hosts(second)), orders(0).of_nth(2));
        assert_eq!(named(&mut topics, "broker-1", flushed()), orders(0).of_nth(2));
        assert_eq!(named(&mut topics, "broker-2", flushed()), orders(0), "it has not heard of it");
        let served = ResponseEvent::Served { from: Offset(5), to: Offset(6) };
        named(&mut topics, "broker-2", Observation::Response(orders(0), served));
        assert_eq!(
            topics.of_record(orders(0), Uuid::nil(), Offset(5)),
            orders(0),
            "it was fetched by name"
        );
        assert_eq!(topics.of_record(orders(0), second, Offset(5)), orders(0).of_nth(2));
        assert_eq!(topics.with_id(orders(1), first), orders(1));
        assert_eq!(topics.with_id(orders(1), second), orders(1).of_nth(2));
        assert_eq!(topics.latest(TopicPartition::new("bills", 0)), TopicPartition::new("bills", 0));
    }
}
