//! The guarantee of progress. It is checked once, after all faults have ended.
//!
//! A client within its limits needs its partitions and its coordinators, a partition needs its
//! brokers, and all need a controller. If the guarantee is suspended for one of these, it is also
//! suspended for everything that depends on it.

use crate::rules::prelude::*;

/// After an exemption has ended, a request and then a connection may still time out.
pub(crate) const RECOVERY: Duration = Duration::from_secs(60);

/// The causes that waiting does not remove. One that is missing here only makes a run longer.
const LASTING_CAUSES: &[Cause] = &[
    Cause::EligibleButMoved,
    Cause::ElrEnabledWhileDown,
    Cause::IdChanged,
    Cause::LateRegistrationFenced,
    Cause::MetadataLost,
    Cause::MinIsrAboveReplicas,
    Cause::MinIsrChangeWhileDown,
    Cause::NoOffsetsTopic,
    Cause::NoShareStateTopic,
    Cause::NoTransactionTopic,
    Cause::RemovedLeaderNeeded,
    Cause::SessionTooShort,
    Cause::Unregistered,
    Cause::UntrustedDisk,
];

impl ClusterState {
    /// Whether every partition came back in sync and could be read, and all brokers are guaranteed
    /// to serve.
    pub fn has_recovered(&self) -> bool {
        self.stuck.is_empty()
            && self.brokers.ids().all(|id| self.halt(Subject::Broker(id)).is_none())
    }

    /// Whether progress that stands still for this cause needs an operator. Other causes may pass
    /// with a timer, a rebalance or a lucky attempt.
    pub(crate) fn needs_operator(&self, cause: Cause) -> bool {
        // The controller looks for unclean elections only every few minutes.
        let awaits_election = |partition: &Partition| {
            partition.leader == BrokerId::NONE && self.settings.may_elect_uncleanly(partition.id)
        };
        LASTING_CAUSES.contains(&cause) && !self.partitions.values().any(awaits_election)
    }

    /// An exemption of progress that is in force, or from which its subject may still be
    /// recovering.
    pub(crate) fn halt(&self, subject: Subject) -> Option<Exemption> {
        let all = self.search_exemptions(Progress, subject).since(EventId::FIRST);
        all.find_by(|halt| halt.ended.is_none_or(|ended| self.now.at < ended.at + RECOVERY))
    }

    /// Why a broker may not serve its replica. A corrupt file of another partition counts only if
    /// it keeps the broker down.
    pub(crate) fn why_absent(&self, partition: &Partition, broker: BrokerId) -> Option<Exemption> {
        self.corruption(partition.id, broker, &[FileKind::Log], ALL_OFFSETS)
            .or_else(|| self.halt(Subject::Broker(broker)))
            .or_else(|| self.corruption_that_keeps_down(broker))
            .or_else(|| self.why_fenced_without_faults())
    }

    /// A session that ends before the next heartbeat gets every broker fenced again and again.
    fn why_fenced_without_faults(&self) -> Option<Exemption> {
        if !faultline_scenario::is_session_too_short(&self.settings.brokers) {
            return None;
        }
        Some(Setting::SessionTooShort.into())
    }

    pub(crate) fn corruption_that_keeps_down(&self, broker: BrokerId) -> Option<Exemption> {
        let known = self.brokers.get(broker);
        if known.is_unfenced && !known.has_failed_dir {
            return None;
        }

        let is_unloaded =
            |other: &Partition| other.replica(broker).is_none_or(|replica| !replica.is_loaded);
        // A broker loads all its logs before it hears of any deletion (`LogManager.loadLogs`).
        let undropped = self.deleted.values().filter(|other| !other.dropped_by.contains(&broker));
        let stored = self.partitions.values().chain(undropped);
        let mut suspects = stored.filter(|other| known.has_failed_dir || is_unloaded(other));
        suspects.find_map(|other| self.corruption(other.id, broker, FileKind::ALL, ALL_OFFSETS))
    }

    /// Why a follower may copy nothing: its broker is absent, or its fetcher has given the
    /// partition up.
    fn why_not_following(&self, partition: &Partition, broker: BrokerId) -> Option<Exemption> {
        self.why_absent(partition, broker)
            .or_else(|| self.halt(Subject::Replica(partition.id, broker)))
    }

    /// Why a partition may have no leader that serves. Kafka has no reason to replace a leader with
    /// corrupt files.
    fn why_not_led(&self, partition: &Partition) -> Option<Exemption> {
        let mut needed = partition
            .candidates()
            .filter(|broker| [BrokerId::NONE, *broker].contains(&partition.leader));
        self.why_no_controller()
            .or_else(|| needed.find_map(|broker| self.why_absent(partition, broker)))
            .or_else(|| self.halt(Subject::Partition(partition.id)))
    }

    /// Why replicas may stay out of the ISR. Either the leader cannot serve them, or each of them
    /// has a reason.
    pub(crate) fn why_not_in_sync(&self, partition: &Partition) -> Option<Exemption> {
        if let Some(reason) = self.why_not_led(partition) {
            return Some(reason);
        }

        let reasons: Option<Vec<Exemption>> =
            out_of_sync(partition).map(|broker| self.why_behind(partition, broker)).collect();
        reasons?.first().copied()
    }

    /// Why one follower may not catch up with a leader that serves.
    fn why_behind(&self, partition: &Partition, follower: BrokerId) -> Option<Exemption> {
        if let Some(reason) = self.why_not_following(partition, follower) {
            return Some(reason);
        }

        // An index misleads only the fetches and truncations at the offsets that it had when it
        // was damaged.
        let end = partition.log_end(follower);
        [follower, partition.leader].into_iter().find_map(|broker| {
            self.corruption(partition.id, broker, &[FileKind::LeaderEpochs], ALL_OFFSETS)
                .or_else(|| self.corruption(partition.id, broker, &[FileKind::Index], end..end + 1))
        })
    }

    /// Why a partition may commit nothing. Its high watermark also stands still below
    /// `min.insync.replicas` (KIP-966).
    fn why_not_committing(&self, partition: &Partition) -> Option<Exemption> {
        let absent = Vec::from_iter(
            out_of_sync(partition).filter_map(|broker| self.why_not_following(partition, broker)),
        );
        let replicas = partition.replicas.len();
        let required = self.settings.highest_min_isr(partition.id);
        if replicas - absent.len() < required.min(replicas) {
            return absent.first().copied();
        }
        self.why_not_led(partition)
    }

    /// Why a partition may acknowledge no write with acks=all.
    pub fn why_not_writable(&self, partition: &Partition) -> Option<Exemption> {
        let is_beyond_reach = !self.settings.brokers.caps_min_isr
            && partition.replicas.len() < self.settings.highest_min_isr(partition.id);
        if is_beyond_reach {
            return Some(Setting::MinIsrAboveReplicas.into());
        }
        self.why_not_committing(partition)
    }

    /// Why the coordinator of a group or of a transactional id may not work.
    pub fn why_no_coordinator(&self, topic: &str, id: &str) -> Option<Exemption> {
        let config = &self.settings.brokers;
        let (replicas, setting) = match topic {
            OFFSETS_TOPIC => {
                (config.groups.offsets_topic_replication_factor, Setting::NoOffsetsTopic)
            }
            SHARE_STATE_TOPIC => {
                (config.shares.topic_replication_factor, Setting::NoShareStateTopic)
            }
            _ => (config.transactions.topic_replication_factor, Setting::NoTransactionTopic),
        };

        match self.coordinator_log(topic, id) {
            Some(log) => self.why_not_writable(log),
            None if i64::from(replicas) > self.settings.broker_count => {
                let halted = || self.brokers.ids().find_map(|id| self.halt(Subject::Broker(id)));
                self.topic_rejection(topic, setting).or(self.why_no_controller()).or_else(halted)
            }
            // Too few brokers may be left to create the topic.
            None => {
                let halts = Vec::from_iter(
                    self.brokers.ids().filter_map(|id| self.halt(Subject::Broker(id))),
                );
                let are_too_few =
                    i64::from(replicas) + halts.len() as i64 > self.settings.broker_count;
                if are_too_few { halts.first().copied() } else { self.why_no_controller() }
            }
        }
    }

    /// Why a consumer may not get through a partition. With `read_committed` it also waits at an
    /// open transaction.
    pub fn why_not_readable(&self, partition: &Partition) -> Option<Exemption> {
        let writes_here =
            |client: &Client| client.output.as_deref() == Some(partition.id.topic.0.as_str());
        let mut writers =
            self.settings.writers().map(|(_, writer)| writer).filter(|writer| writes_here(writer));
        self.why_not_committing(partition)
            .or_else(|| self.why_at_corrupt_batch(partition))
            .or_else(|| self.why_open(partition))
            .or_else(|| writers.find_map(|writer| self.why_never_ended(writer, Some(partition))))
    }

    /// A consumer stays at a corrupt batch, even under a new leader
    /// (`CompletedFetch.fetchRecords`).
    fn why_at_corrupt_batch(&self, partition: &Partition) -> Option<Exemption> {
        let since = self.final_read.unwrap_or(EventId::FIRST);
        let records = Subject::Records(partition.id.plain());
        let served = self.search_exemptions(Progress, records).since(since).find();
        let leader_corruption = partition.leaders_since(since).find_map(|leader| {
            self.corruption(partition.id, leader, &[FileKind::Log, FileKind::Index], ALL_OFFSETS)
        });
        Mark::ConsumerStaysAtCorruptBatch.hit_if(served.is_some() && leader_corruption.is_none());
        served.or(leader_corruption)
    }

    /// Why some transaction may still be open in a partition.
    fn why_open(&self, partition: &Partition) -> Option<Exemption> {
        self.producer_ids()
            .find_map(|producer| self.halt(Subject::Transactions(partition.id, producer)))
    }

    /// Why the transactions of a client may never end.
    fn why_never_ended(&self, writer: &Client, partition: Option<&Partition>) -> Option<Exemption> {
        let id = writer.transactional_id.as_deref()?;
        let offsets_log =
            writer.group.and_then(|group| self.coordinator_log(OFFSETS_TOPIC, &group));
        let mut written =
            writer.output.iter().flat_map(|topic| self.of_topic(topic)).chain(offsets_log);
        self.why_no_coordinator(TRANSACTION_TOPIC, id)
            .or_else(|| written.find_map(|partition| self.why_not_writable(partition)))
            .or_else(|| {
                self.lost_transactions(id, offsets_log).or(self.lost_transactions(id, partition))
            })
    }

    /// Why a workload's own client need not finish.
    pub(crate) fn why_client_waits(&self, name: Name) -> Option<Exemption> {
        let client = &self.settings.clients[&name];
        self.why_never_ended(client, None)
            .or(self.halt(Subject::Client(name)))
            .or_else(|| self.limit_in_effect(name))
    }

    /// Why a group need not assign a partition, or get a position in it.
    pub(crate) fn why_group_waits(
        &self,
        group: Name,
        partition: TopicPartition,
    ) -> Option<Exemption> {
        self.why_no_coordinator(OFFSETS_TOPIC, &group)
            .or_else(|| self.halt(Subject::Assignment(partition.plain(), group)))
            .or_else(|| self.halt(Subject::Group(group)))
            // Members get no position while an open transaction has offsets of their group
            // (KIP-447).
            .or_else(|| {
                self.why_open(self.coordinator_log(OFFSETS_TOPIC, &group)?)
                    .inspect(|_| Mark::GroupAwaitsPendingOffsets.hit())
            })
            .or_else(|| {
                // A rejected member is outside the group, so any other reason is better.
                let members = self.settings.members(group);
                let reasons = members.filter_map(|(member, _)| self.why_client_waits(member));
                reasons.min_by_key(|reason| reason.cause() == Cause::MemberRejected)
            })
    }
}

fn out_of_sync(partition: &Partition) -> impl Iterator<Item = BrokerId> {
    partition.replicas.iter().copied().filter(|replica| !partition.isr.contains(replica))
}
