//! The judge: whether something that went wrong in a run is a bug, or what Kafka may do with these settings.
//!
//! Detecting is not judging. [`crate::check`] finds anomalies in the history of the clients, and the observer of the
//! laboratory finds broken invariants. Each of these cases gets one [`Ruling`] here, made from the life of that record,
//! partition or group. `run`, `explain`, `fuzz` and `shrink` all ask this judge.
//!
//! Kafka may lose
//! - a record that only had acks=1 and that no high watermark ever covered, once leadership has moved;
//! - what the leader of an unclean election (`unclean.leader.election.enable`) lacked when it took over;
//! - what the last replica that could lead had not flushed when it lost power: it was in the ISR then, or eligible (KIP-966),
//!   and was elected alone;
//! - what a leader acknowledged that had not heard of such a loss yet, if the loss had taken just that;
//! - what retention deleted in its time, and what compaction removed because a later record has the same key.
//!
//! Nothing else: no loss by a process crash, by an orderly stop, by a network, by a replica that had left the ISR, of
//! a record that was flushed. A disk that lies excuses only what its own machine lost. [`Cause`] lists them all.

mod anomalies;
mod cause;
pub mod check;
mod clients;
mod clocks;
mod disks;
mod downgrades;
mod findings;
mod keys;
mod outside;
mod proposals;
mod registrations;
mod replay;
mod resets;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anomalies::Acks;
pub use cause::Cause;
use clients::{Clients, Writer};
use clocks::Clocks;
use downgrades::{Downgrade, Members};
use faultline_config::GroupProtocol;
use faultline_protocol::observe::LogStartReason;
use faultline_protocol::{Offset, TopicPartition, coordinators, topic_of};
use faultline_scenario::{Topic, Variant, Workload};
use faultline_trace::breach::Breach;
use faultline_trace::history::HistoryEvent;
use faultline_trace::outcome::{RunOutcome, Violation};
use faultline_world::Time;
pub use findings::{Failure, Finding, Signature, examine, findings};
pub use keys::Keys;
pub use outside::{findings_from_outside, is_seen_from_outside};
use replay::{Ack, ClientProcess, Expiry, Loss, Partition, Replay};
use serde::Serialize;
use transactions::Transactions;

/// What the judge says of one case.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ruling {
    /// Kafka may do this with these settings.
    Expected(Cause),
    /// A rule of the protocol was broken. Names the decision that broke it, or nothing where the rule says it all.
    Bug(String),
    /// What became of it is not known, because its partition could not be read to the end.
    Unknown,
}

impl Ruling {
    fn of(cause: Option<Cause>, site: impl FnOnce() -> String) -> Ruling {
        cause.map_or_else(|| Ruling::Bug(site()), Ruling::Expected)
    }

    /// Whether a consumer's position moved because its application or its group wanted that.
    pub fn is_wanted_move(&self) -> bool {
        matches!(self, Ruling::Expected(Cause::Sought | Cause::Rebalanced))
    }

    pub fn is_bug(&self) -> bool {
        matches!(self, Ruling::Bug(_))
    }
}

/// A record that a client was told is there.
#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    /// Its number within the partition; `None` if it is not one of the laboratory's.
    pub value: Option<u64>,
    pub offset: Offset,
    pub sent_at: Time,
    /// When the client heard of it.
    pub acked_at: Time,
}

fn has_offsets(variant: &Variant) -> bool {
    let config = &variant.cluster.config;
    let replicas = i32::from(config.groups.offsets_topic_replication_factor);
    (config.min_insync_replicas..=i32::try_from(variant.cluster.brokers).unwrap_or(i32::MAX)).contains(&replicas)
}

fn without_transaction_log(variant: &Variant) -> Option<Cause> {
    let replicas = variant.cluster.config.transactions.topic_replication_factor;
    let lacks_brokers = i64::from(variant.cluster.brokers) < i64::from(replicas);
    (lacks_brokers && variant.has_transactions()).then_some(Cause::NoTransactionTopic)
}

/// The name of a static member of the classic protocol.
fn static_member(workload: &Workload) -> Option<String> {
    match workload {
        Workload::Consume { name, config, membership: Some(_), .. }
            if config.group_instance_id.is_some() && config.group_protocol == GroupProtocol::Classic =>
        {
            Some(name.clone())
        }
        Workload::Consume { .. } | Workload::Produce { .. } => None,
    }
}

fn may_elect_uncleanly(topic: &Topic, variant: &Variant) -> bool {
    topic.loosest_config(variant).unclean_leader_election_enable
}

/// Brokers, and clients from them, hear of a new partition a while after the controller has made it; and so long after its
/// own leader has, if news of it were held up.
const HEARD_WITHIN: Duration = Duration::from_secs(2);

/// After every event of a run.
const END: Time = Time::from_nanos(u64::MAX);

/// Who leads in which epoch, who counts, and what is handed out must be right whatever is lost; so must recovery once all
/// is healed.
const NEVER_EXCUSED: [&str; 19] = [
    "broker-epoch-went-back",
    "committed-under-min-isr",
    "compacted-uncommitted",
    "fenced-in-isr",
    "fenced-leader",
    "fetch-not-woken",
    "gave-up-early",
    "isr-shrunk-early",
    "key-moved",
    "laggard-in-isr",
    "leader-epoch-went-back",
    "metadata-lost",
    "metadata-minority",
    "not-fenced",
    "not-resigned",
    "one-leader-per-epoch",
    "partition-epoch-went-back",
    "referred-outside-isr",
    "unclean-in-elr",
];

/// What a topic's settings allow.
struct TopicRules {
    retention_ms: i64,
    retention_bytes: i64,
    min_insync_replicas: usize,
}

/// Knows one run, and rules on each case.
pub struct Judge<'a> {
    replay: Replay,
    topics: BTreeMap<String, TopicRules>,
    clocks: Clocks,
    has_transactions: bool,
    /// `__consumer_offsets` can be created, and written to.
    has_offsets: bool,
    /// Why transactions cannot work with these settings.
    without_transaction_log: Option<Cause>,
    /// Static members of the classic protocol.
    static_members: BTreeSet<String>,
    /// The members of each group.
    members: BTreeMap<String, Members>,
    clients: Clients,
    transactions: Transactions,
    history: &'a [HistoryEvent],
    keys: Keys<'a>,
    acks: Acks,
    /// Partitions that the final read did not get through.
    unread: BTreeSet<String>,
    /// Partitions whose replicas did not all come back into the ISR.
    stuck: BTreeSet<String>,
    /// Partitions that two members of a group owned at once.
    owned_twice: BTreeSet<String>,
}

impl<'a> Judge<'a> {
    pub fn of(variant: &Variant, outcome: &'a RunOutcome) -> Judge<'a> {
        let unclean: BTreeSet<&str> = variant
            .topics
            .iter()
            .filter(|topic| may_elect_uncleanly(topic, variant))
            .map(|t| t.name.as_str())
            .collect();
        let of_offsets = variant.cluster.config.unclean_leader_election_enable;
        let may_elect_uncleanly = |partition: &TopicPartition| match partition.topic.0.as_str() {
            coordinators::OFFSETS_TOPIC => of_offsets,
            topic => unclean.contains(topic),
        };
        let broken = |name: &str| {
            let violations = outcome.violations.iter().filter(|violation| violation.name == name);
            violations.map(|violation| violation.partition.clone()).collect()
        };
        let rules = |topic: &Topic| {
            let config = topic.loosest_config(variant);
            let rules = TopicRules {
                retention_ms: config.log.retention_ms,
                retention_bytes: config.log.retention_bytes,
                min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
            };
            (topic.name.clone(), rules)
        };
        let mut topics: BTreeMap<String, TopicRules> = variant.topics.iter().map(rules).collect();
        let config = &variant.cluster.config;
        for (topic, min_isr) in [
            (coordinators::OFFSETS_TOPIC, config.min_insync_replicas),
            (coordinators::TRANSACTION_TOPIC, config.transactions.topic_min_isr),
        ] {
            let min_insync_replicas = usize::try_from(min_isr).unwrap_or(1);
            topics.insert(topic.to_owned(), TopicRules { retention_ms: -1, retention_bytes: -1, min_insync_replicas });
        }
        Judge {
            replay: Replay::of(&outcome.trace, &variant.faults, &may_elect_uncleanly),
            topics,
            clocks: Clocks::of(variant, &outcome.trace),
            has_transactions: variant.has_transactions(),
            has_offsets: has_offsets(variant),
            without_transaction_log: without_transaction_log(variant),
            static_members: variant.workloads.iter().filter_map(static_member).collect(),
            members: Members::of(variant),
            clients: Clients::of(variant, &outcome.trace, &outcome.history),
            transactions: Transactions::of(variant, &outcome.trace),
            history: &outcome.history,
            keys: Keys::of(&outcome.history),
            acks: Acks::of(&outcome.history),
            unread: broken("unreadable"),
            stuck: broken("liveness"),
            owned_twice: broken("owned-twice"),
        }
    }

    /// Why a machine cannot serve what it has, if that is legitimate.
    fn excuse_absent(&self, machine: &str) -> Option<Cause> {
        if self.replay.disks.is_spoiled(machine) {
            return Some(Cause::UntrustedDisk);
        }
        if self.replay.registrations.is_removed(machine) {
            return Some(Cause::Unregistered);
        }
        self.replay.registrations.is_locked_out(machine).then_some(Cause::LockedOut)
    }

    /// Why a partition has no leader that serves, if that is legitimate: a leader whose disk is spoiled cannot hand out
    /// what it has, and Kafka has no reason to elect another.
    fn excuse_stuck(&self, partition: &Partition) -> Option<Cause> {
        match &partition.leader {
            Some(leader) => self.excuse_absent(leader),
            // Without a leader those that may lead are waited for.
            None => {
                let mut candidates = partition.isr.iter().chain(&partition.eligible).peekable();
                let forgotten = partition.last_leader_unknown.filter(|_| candidates.peek().is_none());
                let excuse = candidates.find_map(|candidate| self.excuse_absent(candidate));
                let excuse = excuse.or(forgotten);
                let has_moved = |machine: &String| !partition.assigned.contains(machine);
                // The last one is the last leader.
                let eligible = partition.eligible.split_last().map_or(&[][..], |(_, eligible)| eligible);
                let has_no_other = !eligible.is_empty() && eligible.iter().all(has_moved);
                excuse.or((partition.isr.is_empty() && has_no_other).then_some(Cause::EligibleButMoved))
            }
        }
    }

    /// Why a partition could not be read to its end, if that is legitimate. With fewer replicas in sync than
    /// `min.insync.replicas` the high watermark stands still until the others are back (KIP-966). The leader while it was
    /// read may have served the reader a batch that it cannot get past: a consumer stays where it has met one until it is
    /// moved by a seek (`CompletedFetch.fetchRecords`), even under a new leader.
    fn excuse_unreadable(&self, key: &str, partition: &Partition) -> Option<Cause> {
        if let Some(excuse) = self.excuse_standstill(topic_of(key), partition) {
            return Some(excuse);
        }
        let mut leaders = partition.final_leaders.iter().flatten();
        let led_in_vain = leaders.any(|leader| self.replay.disks.is_spoiled(leader));
        let excuse = self.excuse_stuck(partition).or(led_in_vain.then_some(Cause::UntrustedDisk));
        let excuse = excuse.or_else(|| self.transactions.excuse_hanging(key));
        let excuse = excuse.or(partition.awaits_clock.then_some(Cause::BeganInFuture));
        let excuse = excuse
            .or_else(|| self.excuse_unwritable(coordinators::TRANSACTION_TOPIC).filter(|_| self.has_transactions));
        // A transaction stays open if its marker or its decision is lost.
        let writes_there = |writer: &Writer| writer.topic == topic_of(key);
        let lost_marker = || partition.gap().filter(|_| self.clients.writers.iter().any(writes_there));
        excuse.or_else(|| self.excuse_forgetful_transactions(END, writes_there)).or_else(lost_marker)
    }

    /// Why fewer replicas than `min.insync.replicas` are in sync, so that nothing is committed, if that is legitimate.
    fn excuse_standstill(&self, topic: &str, partition: &Partition) -> Option<Cause> {
        let required = self.topics.get(topic).map_or(1, |rules| rules.min_insync_replicas);
        let missing = partition.assigned.iter().filter(|machine| !partition.isr.contains(machine));
        let absent: Vec<Cause> = missing.filter_map(|machine| self.excuse_absent(machine)).collect();
        let is_short = partition.assigned.len() - absent.len() < required.min(partition.assigned.len());
        absent.first().copied().filter(|_| is_short)
    }

    /// Why replicas of a partition did not come back into the ISR, if that is legitimate: their leader's disk is spoiled,
    /// or their own, so that they may not even start.
    fn excuse_missing(&self, partition: &Partition) -> Option<Cause> {
        let missing = partition.assigned.iter().filter(|machine| !partition.isr.contains(machine));
        let gave_up = |machine: &String| {
            let reason = *partition.gave_up.get(machine)?;
            let is_possible = match reason {
                Cause::GrownByCleaning => !partition.compacted.is_empty(),
                _ => partition.expired_to > Offset::ZERO,
            };
            is_possible.then_some(reason)
        };
        let excuse = |machine: &String| self.excuse_absent(machine).or_else(|| gave_up(machine));
        let excuses: Option<Vec<Cause>> = missing.map(excuse).collect();
        self.excuse_stuck(partition).or(excuses.and_then(|excuses| excuses.first().copied()))
    }

    /// Why a group may not come to rest: nobody can read what its coordinator is to load, or commit what it decides.
    fn excuse_stuck_coordinator(&self) -> Option<Cause> {
        if !self.has_offsets {
            return Some(Cause::NoOffsetsTopic);
        }
        // A member that writes in transactions also needs their coordinator, and every partition that gets a marker.
        let mut needed =
            self.topics.keys().filter(|topic| self.has_transactions || *topic == coordinators::OFFSETS_TOPIC);
        self.without_transaction_log.or_else(|| needed.find_map(|topic| self.excuse_unwritable(topic)))
    }

    /// Why some partition of a topic commits nothing any more.
    fn excuse_unwritable(&self, topic: &str) -> Option<Cause> {
        // Too few brokers may be left to create it.
        if self.partitions_of(topic).next().is_none() && self.replay.registrations.is_any_removed() {
            return Some(Cause::Unregistered);
        }
        self.partitions_of(topic)
            .find_map(|partition| self.excuse_stuck(partition).or_else(|| self.excuse_standstill(topic, partition)))
    }

    /// Why nobody may own a partition that its topic got later: a static member that knew the topic without it, and led
    /// perhaps, has come back, and into its group only since.
    fn excuse_unnoticed(&self, key: &str) -> Option<Cause> {
        let partition = self.partition(key)?;
        // What was there before anybody joined was known to all.
        let is_new = |created: &Time| self.replay.workloads_began.is_none_or(|began| began <= *created);
        let created = partition.created_at.filter(is_new)?;
        let heard = partition.led_at.first().map_or(created, |led| created.max(*led)) + HEARD_WITHIN;
        let mut of_static = self.static_members.iter().filter_map(|member| self.replay.processes.get(member));
        let has_returned = |processes: &Vec<ClientProcess>| {
            let Some((first, later)) = processes.split_first() else { return false };
            let is_since = |at: Option<Time>| at.is_some_and(|at| created < at);
            let has_rejoined = is_since(first.rejoined_at) || later.iter().any(|process| is_since(process.rejoined_at));
            let has_restarted = later.iter().any(|process| process.joined.is_none_or(|(at, _)| created < at));
            first.started_at < heard && (has_rejoined || has_restarted)
        };
        of_static.any(has_returned).then_some(Cause::ReturningLeader)
    }

    /// Why nobody may own what a member had that is gone.
    fn excuse_forgotten_rebalance(&self, violation: &Violation) -> Option<Cause> {
        let is_forgotten = |downgrade: &Downgrade| {
            let is_of_group = violation.breach.group().is_some_and(|case| case.group == downgrade.group);
            let members = self.members.get(&downgrade.group).filter(|_| is_of_group);
            members.is_some_and(|members| downgrade.is_forgotten(&self.replay, members))
        };
        self.replay.downgrades.iter().any(is_forgotten).then_some(Cause::RebalanceForgotten)
    }

    /// Why a group may wait for a new assignment: the coordinator's clock is behind the last one.
    fn excuse_clock_behind(&self, violation: &Violation) -> Option<Cause> {
        let group = &violation.breach.group()?.group;
        self.replay.awaiting_clock.contains(group).then_some(Cause::CoordinatorClockBehind)
    }

    /// Why members may get no position: an open transaction has offsets of their group (KIP-447), and its timeout waits for a
    /// clock.
    fn excuse_pending_offsets(&self, violation: &Violation) -> Option<Cause> {
        let own = self.coordinator_log(coordinators::OFFSETS_TOPIC, &violation.breach.group()?.group)?;
        own.awaits_clock.then_some(Cause::BeganInFuture)
    }

    /// Why a group may go back to older offsets: its partition of `__consumer_offsets` lost records, or its coordinator loaded
    /// them from a spoiled disk.
    fn excuse_forgetful_coordinator(&self, violation: &Violation) -> Option<Cause> {
        let own = self.coordinator_log(coordinators::OFFSETS_TOPIC, &violation.breach.group()?.group)?;
        let was_spoiled = own.led_spoiled_at.is_some_and(|since| since <= violation.at);
        own.gap_before(violation.at, None).or(was_spoiled.then_some(Cause::UntrustedDisk))
    }

    /// Why the transaction of a record may have ended wrongly by the time `at`: the record's partition lost the marker, or a
    /// coordinator of its producer lost the decision.
    fn excuse_torn_transaction(&self, key: &str, value: Option<u64>, at: Time) -> Option<Cause> {
        let is_its = |writer: &Writer| self.clients.may_have_sent(writer, key, value);
        let own = self.partition(key).filter(|_| self.clients.writers.iter().any(is_its));
        self.excuse_forgetful_transactions(at, is_its).or_else(|| own?.gap_before(at, None))
    }

    /// Why the transactions of some clients may end wrongly, or never: one of their own coordinators had lost records by then.
    fn excuse_forgetful_transactions(&self, at: Time, is_meant: impl Fn(&Writer) -> bool) -> Option<Cause> {
        let mut logs = self.clients.writers.iter().filter(|writer| is_meant(writer)).flat_map(|writer| {
            let offsets =
                writer.group.as_ref().and_then(|group| self.coordinator_log(coordinators::OFFSETS_TOPIC, group));
            self.coordinator_log(coordinators::TRANSACTION_TOPIC, &writer.transactional_id).into_iter().chain(offsets)
        });
        logs.find_map(|log| log.gap_before(at, None))
    }

    /// The same for the clients that a violation is about.
    fn excuse_forgetful_writers(&self, Violation { at, breach, .. }: &Violation) -> Option<Cause> {
        let group = breach.group().map(|case| case.group);
        self.excuse_forgetful_transactions(*at, |writer| match breach {
            Breach::TimedOutEarly { transactional_id }
            | Breach::MarkerNotAwaited { transactional_id }
            | Breach::MarkerLate { transactional_id, .. } => writer.transactional_id == *transactional_id,
            Breach::ProducerBlocked { producer } => writer.name == *producer,
            _ => group.is_some() && writer.group == group,
        })
    }

    /// The partition of an internal topic that a group or a transactional id belongs to.
    fn coordinator_log(&self, topic: &str, id: &str) -> Option<&Partition> {
        let partitions = i32::try_from(self.partitions_of(topic).count()).ok().filter(|count| *count > 0)?;
        self.replay.partitions.get(&TopicPartition::new(topic, coordinators::partition_for(id, partitions)))
    }

    fn partitions_of<'b>(&'b self, topic: &'b str) -> impl Iterator<Item = &'b Partition> {
        let of_topic = move |key: &TopicPartition| key.topic.0.as_str() == topic;
        self.replay.partitions.iter().filter(move |(key, _)| of_topic(key)).map(|(_, partition)| partition)
    }

    /// Whether a partition was added to a recreated topic with a lower leader epoch than its namesake had. Clients forget an epoch
    /// only in the response that brings the new topic id, so they treat this one as stale (`Metadata.updateLatestMetadata`).
    fn is_behind_predecessor(&self, key: &str) -> bool {
        let (Some(name), Some(own)) = (TopicPartition::parse(key), self.partition(key)) else { return false };
        let known = |of: TopicPartition| self.replay.partitions.get(&of);
        let first = known(TopicPartition::new(&name.topic, 0).of_nth(name.nth));
        first.is_some_and(|first| first.created_at < own.created_at)
            && known(name.plain()).is_some_and(|before| own.leader_epoch < before.leader_epoch)
    }

    /// Whether a marker has aborted the record at this offset.
    pub fn is_aborted(&self, key: &str, offset: Offset) -> bool {
        self.partition(key).is_some_and(|partition| partition.is_aborted(offset))
    }

    /// Rules on a broken invariant.
    pub fn violation(&self, violation: &Violation) -> Ruling {
        Ruling::of(self.excuse_violation(violation), || self.site_of_violation(violation))
    }

    /// Why Kafka may break an invariant, if it may.
    fn excuse_violation(&self, violation: &Violation) -> Option<Cause> {
        if matches!(violation.name, "stuck-group" | "unowned-too-long") {
            return self
                .excuse_stuck_coordinator()
                .or_else(|| self.excuse_unnoticed(&violation.partition))
                .or_else(|| self.excuse_forgotten_rebalance(violation))
                .or_else(|| self.excuse_clock_behind(violation))
                .or_else(|| self.excuse_forgetful_writers(violation));
        }
        if let Breach::ProducerBlocked { producer: client }
        | Breach::ConsumerBehind { consumer: client, .. }
        | Breach::ConsumerStalled { consumer: client, .. } = violation.breach
            && let Some(cause) = self.clients.excuse_waiting(client)
        {
            return Some(cause);
        }
        if let Breach::ProducerBlocked { producer } = violation.breach {
            let topics =
                self.clients.writers.iter().filter(|writer| writer.name == producer).map(|of| of.topic.as_str());
            let excuse =
                topics.chain([coordinators::TRANSACTION_TOPIC]).find_map(|topic| self.excuse_unwritable(topic));
            return self.without_transaction_log.or(excuse).or_else(|| self.excuse_forgetful_writers(violation));
        }
        if let Breach::MarkerLate { transactional_id, .. } = &violation.breach {
            let own = self.partition(&violation.partition);
            let mut needed =
                self.coordinator_log(coordinators::TRANSACTION_TOPIC, transactional_id).into_iter().chain(own);
            let excuse = needed.find_map(|partition| self.excuse_missing(partition).or_else(|| partition.gap()));
            return excuse.or_else(|| self.excuse_forgetful_writers(violation));
        }
        if matches!(violation.name, "marker-not-awaited" | "timed-out-early") {
            let own = self.partition(&violation.partition).and_then(|own| own.gap_before(violation.at, None));
            return own.or_else(|| self.excuse_forgetful_writers(violation));
        }
        // A recreated topic may have fewer partitions, or may not be there yet.
        let is_of_successor = TopicPartition::parse(&violation.partition).is_some_and(|of| of.nth > 1);
        let is_there = |partition: &&Partition| !is_of_successor || partition.created_at.is_some();
        let Some(partition) = self.partition(&violation.partition).filter(is_there) else {
            return (is_of_successor && violation.name == "send-stuck").then_some(Cause::TopicDeleted);
        };
        let is_over = partition.deleted_at.is_some_and(|deleted_at| deleted_at <= violation.at);
        if (partition.is_recreated || is_over)
            && matches!(violation.name, "skipped-record" | "owned-twice" | "offset-rewind" | "stuck-consumer")
        {
            return Some(Cause::TopicRecreated);
        }
        match violation.name {
            "send-stuck" if partition.deleted_at.is_some() => return Some(Cause::TopicDeleted),
            "send-stuck" if self.is_behind_predecessor(&violation.partition) => return Some(Cause::TopicRecreated),
            "liveness" => return self.excuse_missing(partition),
            "unreadable" => return self.excuse_unreadable(&violation.partition, partition),
            "stuck-consumer" => {
                return self
                    .excuse_unreadable(&violation.partition, partition)
                    // It stays at a corrupt batch, also after the leader has changed.
                    .or(partition.is_served_spoiled.then_some(Cause::UntrustedDisk))
                    .or_else(|| self.excuse_stuck_coordinator())
                    .or_else(|| self.excuse_forgetful_writers(violation))
                    .or_else(|| self.excuse_pending_offsets(violation))
                    // The owner may die after the group has settled, and then its partitions need a new assignment.
                    .or_else(|| self.excuse_clock_behind(violation))
                    .or_else(|| violation.breach.group().and(self.transactions.excuse_endless_aborts(violation.at)));
            }
            // A leader that has lost what it knew of a producer cannot be right about its sequences.
            "producer-sequence" | "sequence-order" | "sequence-refused" if partition.may_have_forgotten_producers() => {
                return Some(Cause::ProducerForgotten);
            }
            "sequence-order" => return None,
            "sequence-stuck" => return self.transactions.excuse_sequence(violation.at),
            // The marker that ended its last transaction may have gone with the end of the log.
            "producer-forgotten" => return partition.gap_before(violation.at, None),
            "sequence-refused" => {
                return self.may_miss_sequences(&violation.partition).then_some(Cause::NewProducerEpoch);
            }
            // A broker cannot lead with a disk that it has lost.
            "no-election" => {
                let mut assigned = partition.assigned.iter().chain(partition.replicas.keys());
                let has_lost_disk = assigned.any(|machine| !self.replay.disks.keeps_flushed(machine));
                return self.excuse_stuck(partition).or(has_lost_disk.then_some(Cause::UntrustedDisk));
            }
            "send-stuck" => {
                let mut assigned = partition.assigned.iter();
                let was_locked_out = assigned.any(|machine| self.replay.registrations.was_locked_out(machine));
                let excuse = self.excuse_unreadable(&violation.partition, partition);
                return excuse.or(was_locked_out.then_some(Cause::LockedOut));
            }
            "false-clean-start" => {
                let machine = &violation.breach.machine()?;
                return self.replay.disks.may_keep_marker(machine).then_some(Cause::UntrustedDisk);
            }
            // A log that its disk has spoiled may have other epochs than its checkpoint says.
            "endless-truncation" => {
                let machine = violation.breach.machine();
                let mut involved = machine.iter().chain(&partition.assigned);
                return involved
                    .any(|machine| !self.replay.disks.keeps_flushed(machine))
                    .then_some(Cause::UntrustedDisk);
            }
            "corrupt-copy" | "log-start-went-back" | "unflushed" => {
                let machine = &violation.breach.machine()?;
                let was_read = violation
                    .breach
                    .offset()
                    .is_some_and(|offset| partition.was_recovered(machine, offset, &self.replay.disks));
                let is_sound = self.replay.disks.keeps_flushed(machine) || was_read;
                return (!is_sound).then_some(Cause::UntrustedDisk);
            }
            "skipped-record" => {
                // Its producer believes that it is committed, and a late request has aborted it.
                let misjudged = || {
                    let offset = violation.breach.offset().filter(|offset| partition.is_aborted(*offset))?;
                    let acknowledged = self.acks.at(&violation.partition, offset)?;
                    let excuse = self.transactions.excuse_outcome(&violation.partition, acknowledged.value?);
                    excuse.or_else(|| self.excuse_not_appended(&violation.partition, acknowledged)).or_else(|| {
                        self.excuse_torn_transaction(&violation.partition, acknowledged.value, violation.at)
                    })
                };
                let gap = partition.gap_before(violation.at, violation.breach.offset());
                return gap.or_else(|| partition.resets.excuse_skip(violation.at)).or_else(misjudged);
            }
            "owned-twice" | "offset-rewind" => {
                let is_unclaimed = partition.unclaimed_at.is_some_and(|since| since <= violation.at);
                let begins = |member: &str, at| {
                    let case = violation.breach.group();
                    violation.breach.offset() == Some(at)
                        && case.is_some_and(|case| case.members.iter().any(|of| of == member))
                };
                return partition
                    .gap_before(violation.at, None)
                    .or_else(|| self.excuse_forgetful_coordinator(violation))
                    .or(is_unclaimed.then_some(Cause::NotLetGo))
                    .or_else(|| partition.resets.excuse_rewind(violation.at, begins));
            }
            _ => {}
        }
        if NEVER_EXCUSED.contains(&violation.name) {
            return None;
        }
        if violation.name == "served-uncommitted" {
            return partition.spoiled_views.contains(&violation.at).then_some(Cause::UntrustedDisk);
        }
        // Whatever was lost, who follows the leader that lost it has its log.
        if violation.name != "log-matching" && partition.unclean_views.contains(&violation.at) {
            return Some(Cause::UncleanElection);
        }
        let is_late = partition.proposals.is_late(violation.at);
        match violation.name {
            "quorum-superset" => is_late.then_some(Cause::GrantedLate),
            "candidate-completeness" | "strong-isr" | "acknowledged-incomplete" if is_late => Some(Cause::GrantedLate),
            "leader-completeness" => match partition.losses.iter().find(|loss| loss.at == violation.at) {
                Some(loss) => loss.cause,
                // It has all that is left, and what never was committed.
                None if partition.kept_under_compaction.contains(&violation.at) => Some(Cause::EpochHidden),
                // It has more than was committed by a leader that could not read all of its own log.
                None => partition.was_led_unread(violation.at).then_some(Cause::UntrustedDisk),
            },
            // A leader that cannot read its log moves its high watermark over it; the others hold what it lost, and its
            // snapshots know the sequences.
            "candidate-completeness" | "strong-isr" | "log-matching" | "producer-sequence"
                if partition.was_led_unread(violation.at) =>
            {
                Some(Cause::UntrustedDisk)
            }
            "candidate-completeness" | "strong-isr" | "acknowledged-incomplete"
                if partition.impaired_members.contains(&violation.at) =>
            {
                Some(Cause::InSyncReplicaLostPower)
            }
            "candidate-completeness" | "strong-isr" if partition.deaf_commits.iter().any(|c| c.at == violation.at) => {
                Some(Cause::MissedDeposition)
            }
            "candidate-completeness" | "strong-isr" | "acknowledged-incomplete"
                if partition.stale_promises.contains(&violation.at) =>
            {
                Some(Cause::NotHeardOfLoss)
            }
            "candidate-completeness" | "strong-isr" => {
                partition.spoiled_members.contains(&violation.at).then_some(Cause::UntrustedDisk)
            }
            "log-matching" if partition.spoiled_views.contains(&violation.at) => Some(Cause::UntrustedDisk),
            "log-matching" if partition.kept_under_compaction.contains(&violation.at) => Some(Cause::EpochHidden),
            "log-matching" => partition.stale_views.contains(&violation.at).then_some(Cause::NotHeardOfLoss),
            _ => None,
        }
    }

    /// Why an acknowledged record may be gone, if it may. `is_superseded`: a later record has its key, or it is a tombstone.
    fn excuse_lost(&self, key: &str, acknowledged: &Acknowledged, is_superseded: bool) -> Option<Cause> {
        let Acknowledged { offset, sent_at, .. } = *acknowledged;
        let partition = self.partition(key)?;
        if partition.went_with_topic(acknowledged) {
            return Some(Cause::TopicDeleted);
        }
        let expired_at = self.expired_at(key, partition, offset, sent_at);
        // Its successor may have been lost since.
        let is_compacted = partition.is_compacted(offset) && (is_superseded || partition.gap().is_some());
        let removed = expired_at.map(|_| Cause::Expired).or(is_compacted.then_some(Cause::Compacted));
        let Some(ack) = partition.ack(acknowledged) else {
            return removed.or_else(|| self.excuse_not_appended(key, acknowledged));
        };
        // Retention and compaction remove only what is committed, so they removed another record at this offset.
        if partition.was_left_behind(ack) {
            return Some(Cause::UncleanElection);
        }
        if ack.required_acks == 1 && !partition.was_committed(ack) {
            // A deposed leader that has not heard of it acknowledges too.
            let moved = partition.leader_epoch > ack.leader_epoch;
            return moved.then_some(Cause::LeadershipMoved).or(removed);
        }
        // A leader of an earlier epoch had not heard of the loss.
        let is_its = |loss: &Loss| loss.at >= ack.at || ack.leader_epoch < loss.epoch;
        let was_lost_first = |loss: &Loss| is_its(loss) && loss.covers(offset) && Some(loss.at) < expired_at;
        removed.filter(|_| !partition.losses.iter().any(was_lost_first)).or_else(|| partition.loss_of(offset, is_its))
    }

    /// Why a leader may have treated a new batch as a duplicate: its producer used the sequences of an aborted batch again, or
    /// its coordinator gave it an old epoch again.
    fn excuse_not_appended(&self, key: &str, acknowledged: &Acknowledged) -> Option<Cause> {
        let partition = self.partition(key).filter(|partition| partition.ack(acknowledged).is_none())?;
        let reused = self.transactions.excuse_sequence(acknowledged.sent_at);
        let is_its = |writer: &Writer| self.clients.may_have_sent(writer, key, acknowledged.value);
        reused
            .filter(|_| partition.is_aborted(acknowledged.offset))
            .or_else(|| self.excuse_forgetful_transactions(acknowledged.acked_at, is_its))
    }

    /// Whether an acknowledged record is there, but not committed to the end, so that nobody reads it.
    fn is_uncommitted(&self, key: &str, acknowledged: &Acknowledged) -> bool {
        let Some(partition) = self.partition(key) else { return false };
        partition.ack(acknowledged).is_some_and(|ack| partition.is_uncommitted(ack))
    }

    /// When a replica first deleted this offset, and was allowed to. Retention by time deletes no record that is younger than
    /// `retention.ms`. Retention by size leaves `retention.bytes` (`UnifiedLog.deleteRetentionSizeBreachedSegments`).
    fn expired_at(&self, key: &str, partition: &Partition, offset: Offset, sent_at: Time) -> Option<Time> {
        let rules = self.topics.get(topic_of(key))?;
        let is_old = |expiry: &Expiry| {
            let age = expiry.at.as_nanos().saturating_sub(sent_at.as_nanos());
            // Timestamps are whole milliseconds.
            let age_ms = age.saturating_add(self.clocks.extra_age(&expiry.machine, expiry.at)).div_ceil(1_000_000);
            u64::try_from(rules.retention_ms).is_ok_and(|retention_ms| age_ms >= retention_ms)
        };
        let deleted = partition.expiries.iter().filter(|expiry| offset < expiry.to);
        let first = deleted.into_iter().find(|expiry| match expiry.reason {
            LogStartReason::RetentionTime => is_old(expiry),
            // Old segments may have gone with it.
            LogStartReason::RetentionSize => {
                let is_large = u64::try_from(rules.retention_bytes).is_ok_and(|bytes| bytes <= expiry.log_bytes);
                is_large || is_old(expiry)
            }
            LogStartReason::DeleteRecords | LogStartReason::Leader => true,
        });
        first.map(|expiry| expiry.at)
    }

    /// Why a record that someone read at `offset` may be another one now, if it may.
    fn excuse_overwritten(&self, key: &str, offset: Offset) -> Option<Cause> {
        self.partition(key)?.loss_of(offset, |_| true)
    }

    /// Why a value was seen at several offsets, if it may: all copies but one were lost legitimately, and it was sent
    /// again.
    fn excuse_duplicate(&self, key: &str, value: Option<u64>, offsets: &[Offset]) -> Option<Cause> {
        let lost =
            |offset: &Offset| self.excuse_overwritten(key, *offset).filter(|_| !self.is_held(key, *offset, value));
        let excuses: Vec<Cause> = offsets.iter().filter_map(lost).collect();
        excuses.first().copied().filter(|_| excuses.len() + 1 >= offsets.len())
    }

    /// Whether the leader's log may hold a value at an offset in the end.
    fn is_held(&self, key: &str, offset: Offset, value: Option<u64>) -> bool {
        let Some(partition) = self.partition(key) else { return false };
        let batch = partition.at_leader(offset);
        batch.is_some_and(|batch| value.is_none_or(|value| partition.may_have(&batch, offset, value)))
    }

    /// Why a consumer may have read what is at one offset, and then what is at another.
    fn excuse_move(&self, key: &str, before: Offset, after: Offset) -> Option<Cause> {
        self.partition(key)?.resets.excuse_move(before, after)
    }

    /// What happened to the record at the replica that should have it: the decision that sealed its fate.
    fn site_of_lost(&self, key: &str, acknowledged: &Acknowledged) -> String {
        let Some(partition) = self.partition(key) else { return "unknown-partition".to_owned() };
        let Some(ack) = partition.ack(acknowledged) else { return "never-acknowledged".to_owned() };
        let committed = if partition.was_committed(ack) { "committed" } else { "not-committed" };
        format!("{committed}, {}", partition.fate(ack))
    }

    /// The decision behind a violation: the kind of event that broke it, and for a leader that lacks records why.
    fn site_of_violation(&self, violation: &Violation) -> String {
        let is_there = |partition: &&Partition| partition.created_at.is_some();
        let Some(partition) = self.partition(&violation.partition).filter(is_there) else { return String::new() };
        match partition.losses.iter().find(|loss| loss.at == violation.at) {
            Some(loss) if violation.name == "leader-completeness" => format!("leader's record {}", loss.gone.text()),
            Some(_) | None => String::new(),
        }
    }

    fn partition(&self, name: &str) -> Option<&Partition> {
        self.replay.partitions.get(&TopicPartition::parse(name)?)
    }
}

impl Partition {
    /// Why the log may have been cut below what consumers have read, if it may.
    fn gap(&self) -> Option<Cause> {
        self.gap_before(END, None)
    }

    /// The same for what a client saw at one time. A cut does not concern the offsets below it.
    fn gap_before(&self, at: Time, offset: Option<Offset>) -> Option<Cause> {
        let losses = self.losses.iter().filter_map(|loss| Some((loss.at, loss.from, loss.cause?)));
        let mut cuts = losses.chain(self.late_cuts.iter().map(|(at, from)| (*at, *from, Cause::UncleanElection)));
        let cut = cuts.find(|(since, from, _)| *since <= at && offset.is_none_or(|offset| *from <= offset));
        let lost = cut.map(|(.., cause)| cause);
        lost.or(self.is_served_with_holes.then_some(Cause::UntrustedDisk))
    }

    /// Why a committed record at `offset` was lost, by a loss that may be meant.
    fn loss_of(&self, offset: Offset, may_be_meant: impl Fn(&Loss) -> bool) -> Option<Cause> {
        let losses = self.losses.iter().filter(|loss| loss.covers(offset));
        losses.filter(|loss| may_be_meant(loss)).filter_map(|loss| loss.cause).next()
    }

    /// A machine had led by then that cannot read what its disk has spoiled.
    fn was_led_unread(&self, by: Time) -> bool {
        self.losses.iter().any(|loss| loss.at <= by && loss.is_unread && loss.cause.is_some())
    }

    /// The last acknowledgement that the client can mean. Two leaders may have acknowledged different records at one
    /// offset before it heard of either.
    fn ack(&self, acknowledged: &Acknowledged) -> Option<&Ack> {
        let Acknowledged { value, offset, acked_at, .. } = *acknowledged;
        let covers = |ack: &&Ack| ack.at <= acked_at && ack.base_offset <= offset && offset <= ack.last_offset;
        let is_of_record =
            |ack: &&Ack| ack.batch.zip(value).is_none_or(|(batch, value)| self.may_have(&batch, offset, value));
        self.acks.iter().rev().filter(covers).find(is_of_record)
    }

    /// Whether a record was there when its topic was deleted, or was acknowledged by a broker that had not heard of it.
    fn went_with_topic(&self, acknowledged: &Acknowledged) -> bool {
        let Some(deleted_at) = self.deleted_at else { return false };
        let Some(ack) = self.ack(acknowledged) else { return deleted_at <= acknowledged.acked_at };
        // The topic may have been deleted before the leadership could move.
        if ack.required_acks == 1 && !self.was_committed(ack) {
            return true;
        }
        // What is left of the log is decided when a leader takes over.
        let Some(leader) = &self.leader else { return true };
        ack.batch.is_some_and(|batch| {
            self.is_committed(&batch) || self.replicas.get(leader).is_some_and(|replica| replica.has(&batch))
        })
    }

    /// Whether an unclean election came before the record was committed. A [`Loss`] covers only committed records.
    fn was_left_behind(&self, ack: &Ack) -> bool {
        !self.was_committed(ack) && self.is_succeeded_uncleanly(ack.leader_epoch)
    }

    fn was_committed(&self, ack: &Ack) -> bool {
        self.losses_before_commit(ack).is_some()
    }

    fn losses_before_commit(&self, ack: &Ack) -> Option<usize> {
        self.ever_committed.get(&replay::identity(&ack.batch?)).copied()
    }

    /// Where the batch of an acknowledgement went at the replica that leads in the end.
    fn fate(&self, ack: &Ack) -> &'static str {
        let Some(replica) = self.leader.as_ref().and_then(|leader| self.replicas.get(leader)) else {
            return "no leader";
        };
        match &ack.batch {
            Some(batch) if replica.batches.contains(batch) => "still there",
            Some(batch) => replica.gone(batch.base_offset).text(),
            None => "never appended",
        }
    }
}

#[cfg(test)]
mod tests;
