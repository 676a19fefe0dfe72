use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, GroupEvent, LogEvent, Observation, ReplicaEvent, ResponseEvent, Sequences,
    TransactionEvent, TruncationReason,
};
use faultline_protocol::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, ResetReason};
use faultline_scenario::disk::{BatchChoice, BatchField, BitRot, DiskAction, RotPlace};
use faultline_scenario::{Action, Fault, Leeway, Target, When};
use faultline_trace::breach::Breach;
use faultline_trace::{Phase, TraceEvent, TraceKind};
use faultline_world::sim::{DiskFault, DiskScope};

use super::*;
use crate::check::testing::history;

fn orders() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

/// A trace told one fact after another, one millisecond apart, and the schedule.
#[derive(Clone, Default)]
struct Told(Vec<TraceEvent>, Vec<Fault>);

impl Told {
    fn push(mut self, machine: &str, what: TraceKind) -> Told {
        let at = Time::from_millis(self.0.len() as u64);
        self.0.push(TraceEvent { at, machine: machine.into(), what });
        self
    }

    fn observed(self, machine: &str, observation: Observation) -> Told {
        self.push(machine, TraceKind::Observed(observation))
    }

    /// The controller commits a leader and an ISR; the leader takes over.
    fn elects(self, leader: i32, epoch: i32, isr: &[i32]) -> Told {
        self.changes(leader, epoch, isr, false).leads(leader, epoch)
    }

    fn changes(self, leader: i32, epoch: i32, isr: &[i32], unclean: bool) -> Told {
        self.observed(
            "controller",
            faultline_testkit::partition_changed(orders(), leader, (epoch, epoch), isr, unclean),
        )
    }

    fn leads(self, leader: i32, epoch: i32) -> Told {
        let (partition, leader_epoch) = (orders(), LeaderEpoch(epoch));
        let became = Observation::Replica(
            partition,
            ReplicaEvent::BecameLeader { leader_epoch, log_end: Offset(9), isr: Vec::new() },
        );
        self.observed(&format!("broker-{leader}"), became)
    }

    fn appends(self, broker: i32, batches: &[BatchInfo]) -> Told {
        let (partition, leader_epoch, batches) = (orders(), LeaderEpoch(0), batches.to_vec());
        let appended = Observation::Log(
            partition,
            LogEvent::Appended { as_leader: false, leader_epoch, batches: batches.into(), sequences: None },
        );
        self.observed(&format!("broker-{broker}"), appended)
    }

    /// In a transaction, as the leader.
    fn writes(self, broker: i32, producer_id: i64, batch: BatchInfo) -> Told {
        let sequences = Some(Sequences { producer_id, producer_epoch: 0, first: 0, last: 0 });
        let (leader_epoch, batches) = (LeaderEpoch(0), vec![batch].into());
        let appended = LogEvent::Appended { as_leader: true, leader_epoch, batches, sequences };
        self.observed(&format!("broker-{broker}"), Observation::Log(orders(), appended))
    }

    /// The leader writes the marker of a transaction.
    fn ends(self, broker: i32, producer_id: i64, marker: BatchInfo, is_commit: bool) -> Told {
        let ended = LogEvent::TransactionEnded { offset: marker.base_offset, producer_id, is_commit };
        self.appends(broker, &[marker]).observed(&format!("broker-{broker}"), Observation::Log(orders(), ended))
    }

    fn flushes(self, broker: i32, offset: i64) -> Told {
        let flushed = Observation::Log(orders(), LogEvent::Flushed { offset: Offset(offset) });
        self.observed(&format!("broker-{broker}"), flushed)
    }

    fn truncates(self, broker: i32, to: i64) -> Told {
        self.cuts(broker, to, TruncationReason::DivergingEpoch)
    }

    fn cuts(self, broker: i32, to: i64, reason: TruncationReason) -> Told {
        let (from, to) = (Offset(2), Offset(to));
        let truncated = Observation::Log(orders(), LogEvent::Truncated { from, to, reason });
        self.observed(&format!("broker-{broker}"), truncated)
    }

    fn high_watermark(self, broker: i32, offset: i64) -> Told {
        let moved = Observation::Replica(
            orders(),
            ReplicaEvent::HighWatermark { offset: Offset(offset), as_leader: true, follower: None },
        );
        self.observed(&format!("broker-{broker}"), moved)
    }

    fn acknowledges(self, broker: i32, acks: i16, offset: i64) -> Told {
        let (base_offset, last_offset) = (Offset(offset), Offset(offset));
        let answered = Observation::Response(
            orders(),
            ResponseEvent::Acknowledged { required_acks: acks, base_offset, last_offset },
        );
        self.observed(&format!("broker-{broker}"), answered)
    }

    fn stops(self, broker: i32, power_lost: bool) -> Told {
        self.push(&format!("broker-{broker}"), TraceKind::Stopped { power_lost })
    }

    fn loads(self, broker: i32, batches: &[BatchInfo]) -> Told {
        let loaded = Observation::Log(
            orders(),
            LogEvent::Loaded {
                log_start: Offset::ZERO,
                log_end: Offset(batches.len() as i64),
                high_watermark: Offset::ZERO,
                batches: batches.to_vec(),
                dropped_bytes: 0,
                clean: false,
            },
        );
        self.observed(&format!("broker-{broker}"), loaded)
    }

    fn judge(&self) -> Judge<'static> {
        self.judge_where_unclean(true)
    }

    fn judge_where_unclean(&self, enabled: bool) -> Judge<'static> {
        let rebalance_timeout = std::time::Duration::from_secs(1);
        let rules = |topic: &str| {
            (topic.to_owned(), TopicRules { retention_ms: 10, retention_bytes: 100, min_insync_replicas: 2 })
        };
        Judge {
            replay: Replay::of(&self.0, &self.1, &|_| enabled),
            topics: ["orders", coordinators::OFFSETS_TOPIC].map(rules).into(),
            clocks: Clocks::default(),
            has_transactions: false,
            has_offsets: true,
            without_transaction_log: None,
            static_members: ["static-1".to_owned()].into(),
            members: [("billing".to_owned(), Members { names: vec!["consumer-1".to_owned()], rebalance_timeout })]
                .into(),
            clients: Clients::default(),
            transactions: Transactions::default(),
            history: &[],
            keys: Keys::default(),
            acks: Acks::default(),
            unread: BTreeSet::new(),
            stuck: BTreeSet::new(),
            owned_twice: BTreeSet::new(),
        }
    }

    /// A fault of the broker's disk starts.
    fn spoils(mut self, broker: i32, what: DiskAction) -> Told {
        self.1.push(Fault {
            when: When::At(std::time::Duration::ZERO),
            after: std::time::Duration::ZERO,
            action: Action::Disk { what: what.clone(), on: DiskScope::default() },
            target: Some(Target::Broker(broker.unsigned_abs())),
            duration: None,
            leeway: Leeway::default(),
            text: (String::new(), String::new()),
            line: 0,
        });
        let target = match what {
            DiskAction::BitRot(_) => format!("broker-{broker}:data/orders-0/0.log byte 7"),
            DiskAction::Fault(_) | DiskAction::DropCache | DiskAction::Replace => format!("broker-{broker}"),
        };
        let (index, targets) = (self.1.len() - 1, vec![target]);
        self.push("lab", TraceKind::FaultStarted { index, targets })
    }

    fn expires(self, broker: i32, to: i64, reason: LogStartReason) -> Told {
        let (partition, from, to) = (orders(), Offset::ZERO, Offset(to));
        self.observed(
            &format!("broker-{broker}"),
            Observation::Log(partition, LogEvent::StartMoved { from, to, reason, log_bytes: 100 }),
        )
    }

    /// Why the record at `offset` may be gone.
    fn lost(&self, offset: i64) -> Option<Cause> {
        self.judge().excuse_lost("orders-0", &promise(None, offset), true)
    }

    /// A producer sends the value in a batch of its own.
    fn sends(self, value: u64, batch: BatchInfo) -> Told {
        self.sends_all(&[value], batch)
    }

    fn sends_all(self, values: &[u64], batch: BatchInfo) -> Told {
        let (partition, crc, values, broker) = ("orders-0".to_owned(), batch.crc, values.to_vec(), BrokerId(1));
        self.push(
            "producer-1",
            TraceKind::BatchSent {
                partition: partition.into(),
                crc,
                values: values.into(),
                attempt: 1,
                broker,
                restated: false,
            },
        )
    }

    fn resets(self, from: i64, to: i64, reason: ResetReason) -> Told {
        self.push("consumer-1", TraceKind::PositionReset { partition: "orders-0".to_owned().into(), from, to, reason })
    }

    /// Why the last event may break this invariant.
    fn breaks(&self, name: &'static str) -> Option<Cause> {
        self.breaks_so(name, "consumer-1", None)
    }

    /// The same for a member of the group that begins to read there.
    fn breaks_so(&self, name: &'static str, member: &str, offset: Option<i64>) -> Option<Cause> {
        let at = self.0.last().expect("something was told").at;
        let (group, member) = ("billing".to_owned(), member.to_owned());
        let breach = Breach::Rewound { group, member, offset: Offset(offset.unwrap_or(i64::MAX)), committed: 0 };
        let violation = Violation { name, at, partition: "orders-0".to_owned(), breach };
        self.judge().excuse_violation(&violation)
    }
}

/// Sent before everything, and heard of after everything.
fn promise(value: Option<u64>, offset: i64) -> Acknowledged {
    Acknowledged {
        value,
        offset: Offset(offset),
        sent_at: Time::ZERO,
        acked_at: Time::from_millis(u64::from(u32::MAX)),
    }
}

fn batch(offset: i64) -> BatchInfo {
    let crc = 10 + offset as u32;
    BatchInfo { base_offset: Offset(offset), last_offset: Offset(offset), leader_epoch: LeaderEpoch(0), crc }
}

/// Broker 1 leads; both records are on all three replicas and committed, the second acknowledged.
fn healthy(acks: i16) -> Told {
    let both = [batch(0), batch(1)];
    let told = Told::default().elects(1, 0, &[1, 2, 3]);
    told.appends(1, &both).appends(2, &both).appends(3, &both).high_watermark(1, 2).acknowledges(1, acks, 1)
}

#[test]
fn what_only_the_leader_had_may_go_with_its_leadership() {
    let told = Told::default().elects(1, 0, &[1, 2, 3]).appends(1, &[batch(0)]).acknowledges(1, 1, 0);
    assert_eq!(told.lost(0), None, "nobody else leads");
    let told = told.elects(2, 1, &[2, 3]).truncates(1, 0);
    assert_eq!(told.lost(0), Some(Cause::LeadershipMoved));
}

#[test]
fn a_deposed_leader_may_acknowledge_before_it_knows() {
    let told = Told::default().elects(1, 0, &[1, 2, 3]).elects(2, 1, &[2, 3]);
    let told = told.appends(1, &[batch(0)]).acknowledges(1, 1, 0);
    assert_eq!(told.lost(0), Some(Cause::LeadershipMoved));
}

#[test]
fn another_record_that_was_acknowledged_at_the_same_offset_is_not_the_one() {
    let (old, new) = (batch(0), BatchInfo { crc: 99, leader_epoch: LeaderEpoch(1), ..batch(0) });
    let told = Told::default().sends(1, old).sends(2, new).elects(1, 0, &[1, 2, 3]).appends(1, &[old]);
    let told = told.acknowledges(1, 1, 0).elects(2, 1, &[2, 3]).appends(2, &[new]).acknowledges(2, 1, 0);
    let lost = |value| told.judge().excuse_lost("orders-0", &promise(Some(value), 0), true);
    assert_eq!(lost(1), Some(Cause::LeadershipMoved), "its leader was deposed before both acknowledgements arrived");
    assert_eq!(lost(2), None, "its leader still leads");
}

#[test]
fn acks_all_may_not_go_with_leadership() {
    let told = Told::default().elects(1, 0, &[1, 2, 3]).appends(1, &[batch(0)]).acknowledges(1, -1, 0);
    assert_eq!(told.elects(2, 1, &[2, 3]).lost(0), None);
}

#[test]
fn a_follower_that_is_cut_below_where_its_log_begins_never_gets_what_lies_below() {
    // Broker 2 has nothing, from where the leader's log began before that lost all that it had.
    let begins_at = |log_start: i64| {
        let told = Told::default().elects(1, 0, &[1, 2, 3]).expires(2, log_start, LogStartReason::Leader);
        let both = [batch(0), batch(1)];
        let told = told.appends(1, &both).appends(3, &both).high_watermark(1, 2);
        let told = told.acknowledges(1, -1, 0).acknowledges(1, -1, 1);
        told.cuts(2, 1, TruncationReason::OutOfRange).appends(2, &[batch(1)])
    };
    let elected = begins_at(5).elects(2, 1, &[2, 3]);
    assert_eq!(elected.breaks("leader-completeness"), Some(Cause::BegunAnew));
    assert_eq!(elected.lost(0), Some(Cause::BegunAnew));
    assert_eq!(elected.lost(1), None, "it has that");
    assert_eq!(begins_at(0).elects(2, 1, &[2, 3]).breaks("leader-completeness"), None, "nothing was to begin behind");
    // It had to fetch the records above its new log start.
    let cut = begins_at(5).cuts(2, 1, TruncationReason::DivergingEpoch);
    assert_eq!(cut.elects(2, 1, &[2, 3]).breaks("leader-completeness"), None);
}

#[test]
fn what_was_committed_stays_whatever_acks_promised() {
    let told = healthy(1).truncates(2, 1).elects(2, 1, &[2, 3]);
    assert_eq!(told.breaks("leader-completeness"), None);
    assert_eq!(told.lost(1), None);
}

#[test]
fn the_last_in_sync_replica_may_lose_what_it_had_not_flushed() {
    let last = healthy(-1).changes(1, 0, &[1], false).stops(1, true).loads(1, &[batch(0)]).elects(1, 1, &[1]);
    assert_eq!(last.breaks("leader-completeness"), Some(Cause::LastReplicaLostPower));
    assert_eq!(last.lost(1), Some(Cause::LastReplicaLostPower));
    assert_eq!(last.lost(0), None, "it still has the first record");
    // All had expired, and its end with it.
    let expired = healthy(-1).changes(1, 0, &[1], false).expires(1, 2, LogStartReason::RetentionTime);
    let replaced = |told: Told| {
        let begun = Observation::Replica(
            orders(),
            ReplicaEvent::BecameFollower {
                leader_epoch: LeaderEpoch(1),
                leader: BrokerId::NONE,
                log_end: Offset::ZERO,
            },
        );
        let told = told.observed("broker-1", begun).changes(1, 2, &[1], false);
        let (partition, leader_epoch) = (orders(), LeaderEpoch(2));
        let leads = Observation::Replica(
            partition,
            ReplicaEvent::BecameLeader { leader_epoch, log_end: Offset::ZERO, isr: Vec::new() },
        );
        told.observed("broker-1", leads).breaks("leader-completeness")
    };
    assert_eq!(replaced(expired.stops(1, true)), Some(Cause::LastReplicaLostPower));
    // It is fenced again before it hears that it leads.
    let late = healthy(-1).changes(1, 0, &[1], false).stops(1, true).loads(1, &[batch(0)]);
    let late = late.changes(1, 1, &[1], false).changes(-1, 2, &[1], false).leads(1, 1);
    assert_eq!(late.lost(1), Some(Cause::LastReplicaLostPower));
}

#[test]
fn a_leader_that_heard_of_its_deposition_with_its_next_election_counts_what_its_followers_have_cut() {
    // Broker 3 followed broker 2 in between, and cut what only it and broker 1 had.
    let elected_again = |told: Told| {
        let told =
            told.appends(1, &[batch(2)]).appends(3, &[batch(2)]).changes(2, 1, &[1, 2, 3], false).truncates(3, 2);
        told.changes(1, 2, &[1, 3], false)
    };
    let deaf = elected_again(healthy(-1)).leads(1, 2).high_watermark(1, 3);
    assert_eq!(deaf.breaks("candidate-completeness"), Some(Cause::MissedDeposition));
    let lost = deaf.stops(1, false).changes(3, 3, &[3], false).leads(3, 3);
    assert_eq!(lost.breaks("leader-completeness"), Some(Cause::MissedDeposition));
    // Had it heard of broker 2, it would have forgotten.
    let follows = Observation::Replica(
        orders(),
        ReplicaEvent::BecameFollower { leader_epoch: LeaderEpoch(1), leader: BrokerId(2), log_end: Offset(3) },
    );
    let heard = elected_again(healthy(-1)).observed("broker-1", follows).leads(1, 2).high_watermark(1, 3);
    assert_eq!(heard.breaks("candidate-completeness"), None);
}

#[test]
fn a_power_loss_that_came_before_the_others_left_the_isr_is_the_last_replicas_too() {
    let told = healthy(-1).stops(1, true).changes(0, 1, &[1], false).loads(1, &[batch(0)]).elects(1, 2, &[1]);
    assert_eq!(told.lost(1), Some(Cause::LastReplicaLostPower));
}

#[test]
fn a_flushed_record_is_kept_through_a_power_loss() {
    let told = healthy(-1).flushes(1, 2).changes(1, 0, &[1], false).stops(1, true).loads(1, &[batch(0)]);
    let told = told.elects(1, 1, &[1]);
    assert_eq!((told.breaks("leader-completeness"), told.lost(1)), (None, None));
    assert!(told.judge().site_of_lost("orders-0", &promise(None, 1)).contains("although flushed"));
}

#[test]
fn a_log_whose_beginning_comes_back_with_the_power_has_lost_its_end_only() {
    let more = |told: Told| told.appends(1, &[batch(2)]).appends(2, &[batch(2)]).appends(3, &[batch(2)]);
    let flushed = |offset| {
        let told = more(healthy(-1)).high_watermark(1, 3).acknowledges(1, -1, 2).flushes(1, offset);
        let told = told.expires(1, 1, LogStartReason::Leader).changes(1, 0, &[1], false).stops(1, true);
        told.loads(1, &[batch(0), batch(1)]).elects(1, 1, &[1])
    };
    assert_eq!(flushed(2).lost(2), Some(Cause::LastReplicaLostPower));
    assert_eq!(flushed(3).lost(2), None, "it had been flushed");
}

#[test]
fn a_killed_process_keeps_what_it_had() {
    let told = healthy(-1).changes(1, 0, &[1], false).stops(1, false).loads(1, &[batch(0)]).elects(1, 1, &[1]);
    assert_eq!(told.lost(1), None);
}

#[test]
fn a_replica_that_lost_records_and_came_back_into_the_isr_may_not_lead_without_them() {
    let told = healthy(-1)
        .registers(1, 1, false)
        .stops(1, true)
        .changes(2, 1, &[2, 3], false)
        .loads(1, &[batch(0)])
        .registers(1, 7, true);
    let rejoined = told.changes(2, 1, &[1, 2, 3], false).elects(1, 2, &[1]);
    assert_eq!(rejoined.lost(1), None);
}

#[test]
fn a_replica_that_lost_records_may_not_lead_while_another_is_in_sync() {
    let told = healthy(-1).stops(1, true).loads(1, &[batch(0)]).elects(1, 1, &[1, 2]);
    assert_eq!(told.lost(1), None);
}

#[test]
fn an_unclean_election_excuses_losses_but_no_second_leader() {
    let unclean = || healthy(-1).truncates(3, 1).changes(3, 1, &[3], true).leads(3, 1);
    let told = unclean();
    assert_eq!(told.breaks("leader-completeness"), Some(Cause::UncleanElection));
    assert_eq!(told.lost(1), Some(Cause::UncleanElection));
    let forbidden = told.judge_where_unclean(false);
    assert_eq!(forbidden.excuse_lost("orders-0", &promise(None, 1), true), None);
    for never in ["one-leader-per-epoch", "leader-epoch-went-back", "liveness", "log-matching"] {
        assert_eq!(told.breaks(never), None, "{never}");
    }
    // The deposed leader, alone in the ISR, goes on until it hears of it.
    let ends = told.high_watermark(1, 9);
    assert_eq!(ends.breaks("latest-offset-went-back"), Some(Cause::UncleanElection));
    assert_eq!(ends.breaks("log-matching"), Some(Cause::NotHeardOfLoss), "no other log has what it commits");
    // Behind its successor too.
    let behind = unclean().appends(3, &[batch(1), batch(2)]).high_watermark(3, 3).high_watermark(1, 2);
    assert_eq!(behind.breaks("log-matching"), Some(Cause::NotHeardOfLoss));
    assert_eq!(behind.high_watermark(3, 3).breaks("log-matching"), None, "its successor has heard of it");
    assert_eq!(healthy(-1).breaks("latest-offset-went-back"), None);
}

#[test]
fn an_unclean_election_excuses_no_record_that_its_leader_had_or_that_came_later() {
    // Broker 3 has everything when it is elected. Later broker 2 is elected from the ISR, and lacks a committed record.
    let taken_over = healthy(-1).changes(3, 1, &[3], true).leads(3, 1).changes(3, 1, &[3, 2], false);
    let committed = taken_over.appends(3, &[batch(2)]).high_watermark(3, 3);
    assert_eq!(committed.breaks("candidate-completeness"), None);
    let lost = committed.acknowledges(3, -1, 2).truncates(2, 1).elects(2, 2, &[2]);
    assert_eq!(lost.breaks("leader-completeness"), None);
    assert_eq!([lost.lost(1), lost.lost(2)], [None, None]);
    assert_eq!(lost.judge().partition("orders-0").and_then(Partition::gap), None);
}

#[test]
fn a_cut_excuses_nothing_before_it_or_below_it() {
    let cut = healthy(-1).truncates(3, 1).changes(3, 1, &[3], true).leads(3, 1);
    let skipped = |offset| cut.breaks_so("skipped-record", "consumer-1", Some(offset));
    assert_eq!([skipped(0), skipped(1)], [None, Some(Cause::UncleanElection)]);
    let (judge, before) = (cut.judge(), healthy(-1).0.last().expect("something was told").at);
    assert_eq!(judge.partition("orders-0").and_then(|partition| partition.gap_before(before, None)), None);
}

#[test]
fn a_deletion_does_not_excuse_a_record_that_was_lost_before() {
    let deletes = |told: Told| told.expires(3, 2, LogStartReason::DeleteRecords).lost(1);
    assert_eq!(deletes(healthy(-1).elects(3, 1, &[3])), Some(Cause::Expired));
    assert_eq!(deletes(healthy(-1).truncates(3, 1).elects(3, 1, &[3])), None);
    let only_on_leader = Told::default().elects(1, 0, &[1, 3]).appends(1, &[batch(0), batch(1)]).acknowledges(1, 1, 1);
    assert_eq!(deletes(only_on_leader.elects(3, 1, &[3])), Some(Cause::LeadershipMoved));
}

#[test]
fn a_coordinator_that_lost_records_excuses_only_its_own_transactions() {
    let is_lost_with = |id: &str| {
        let mut judge = healthy(-1).truncates(3, 1).changes(3, 1, &[3], true).leads(3, 1).judge();
        let with_loss = judge.replay.partitions.remove(&orders()).expect("it was told of");
        let own = coordinators::partition_for(id, 2);
        let logs = [(own, with_loss), (1 - own, Partition::default())];
        judge
            .replay
            .partitions
            .extend(logs.map(|(n, log)| (TopicPartition::new(coordinators::TRANSACTION_TOPIC, n), log)));
        let transactional_id = "job-1".to_owned();
        let (name, topic) = ("producer-1".into(), "orders".to_owned());
        judge.clients.writers.push(Writer { name, transactional_id: transactional_id.clone(), topic, group: None });
        judge.excuse_violation(&Violation::new(END, "orders-0", Breach::MarkerNotAwaited { transactional_id }))
    };
    assert_eq!([is_lost_with("job-1"), is_lost_with("job-2")], [Some(Cause::UncleanElection), None]);
}

#[test]
fn the_high_watermark_may_pass_an_in_sync_replica_only_if_that_lost_power() {
    let more = |told: Told| told.appends(1, &[batch(2)]).appends(2, &[batch(2)]).high_watermark(1, 3);
    let lost_power = more(healthy(-1).stops(3, true).loads(3, &[batch(0)]));
    assert_eq!(lost_power.breaks("candidate-completeness"), Some(Cause::InSyncReplicaLostPower));
    assert_eq!(more(healthy(-1)).breaks("candidate-completeness"), None);
    let killed = more(healthy(-1).stops(3, false).loads(3, &[batch(0)]));
    assert_eq!(killed.breaks("candidate-completeness"), None);
}

#[test]
fn a_replica_that_has_not_heard_of_a_loss_may_still_hold_the_old_records() {
    let loss = healthy(-1).changes(1, 0, &[1], false).stops(1, true).loads(1, &[]).elects(1, 1, &[1]);
    let new = BatchInfo { crc: 99, ..batch(0) };
    let told = loss.appends(1, &[new]).high_watermark(1, 1);
    assert_eq!(told.breaks("log-matching"), None, "broker 1 itself leads in the new epoch");
    let (partition, offset) = (orders(), Offset(2));
    let stale = told.observed(
        "broker-2",
        Observation::Replica(partition, ReplicaEvent::HighWatermark { offset, as_leader: false, follower: None }),
    );
    assert_eq!(stale.breaks("log-matching"), None, "its epoch is not known");
    let (partition, leader_epoch, leader) = (orders(), LeaderEpoch(0), BrokerId(1));
    let follows =
        Observation::Replica(partition, ReplicaEvent::BecameFollower { leader_epoch, leader, log_end: offset });
    let moved =
        Observation::Replica(orders(), ReplicaEvent::HighWatermark { offset, as_leader: false, follower: None });
    let stale = stale.observed("broker-2", follows).observed("broker-2", moved);
    assert_eq!(stale.breaks("log-matching"), Some(Cause::NotHeardOfLoss));
}

const LIE: DiskAction = DiskAction::Fault(DiskFault::SyncLie);
const ROT: DiskAction = DiskAction::BitRot(BitRot {
    segment: None,
    place: RotPlace::Field(BatchChoice::Last, BatchField::Records),
    bit: 0,
});

/// The second record is flushed everywhere, broker 1 is alone in the ISR and loses power, and leads without it.
fn flushed_and_lost(told: Told) -> Told {
    let told = told.flushes(1, 2).changes(1, 0, &[1], false).stops(1, true).loads(1, &[batch(0)]);
    told.elects(1, 1, &[1])
}

#[test]
fn a_disk_that_lies_excuses_what_was_flushed_to_it_and_to_no_other() {
    assert_eq!(flushed_and_lost(healthy(-1).spoils(1, LIE)).lost(1), Some(Cause::LastReplicaLostPower));
    assert_eq!(flushed_and_lost(healthy(-1).spoils(2, LIE)).lost(1), None);
    let full = DiskAction::Fault(DiskFault::Full { free_bytes: 0 });
    assert_eq!(flushed_and_lost(healthy(-1).spoils(1, full)).lost(1), None, "a disk that says no has not lied");
}

/// As [`flushed_and_lost`], except that it loses the first file of its log.
fn first_file_lost(told: Told) -> Told {
    let told = told.flushes(1, 2).changes(1, 0, &[1], false).stops(1, true);
    let loaded = Observation::Log(
        orders(),
        LogEvent::Loaded {
            log_start: Offset(1),
            log_end: Offset(2),
            high_watermark: Offset::ZERO,
            batches: vec![batch(1)],
            dropped_bytes: 0,
            clean: false,
        },
    );
    told.observed("broker-1", loaded).elects(1, 1, &[1])
}

#[test]
fn a_log_that_begins_later_than_anybody_made_it_has_lost_its_first_file() {
    let breaks = |told: Told| first_file_lost(told).breaks("leader-completeness");
    assert_eq!(breaks(healthy(-1).spoils(1, LIE)), Some(Cause::LastReplicaLostPower));
    assert_eq!(breaks(healthy(-1)), None, "it was flushed");
    assert_eq!(breaks(healthy(-1).spoils(2, LIE)), None, "another's disk");
}

#[test]
fn a_disk_that_lies_excuses_nothing_while_another_replica_is_in_sync() {
    let told = healthy(-1).spoils(1, LIE).flushes(1, 2).stops(1, true).loads(1, &[batch(0)]).elects(1, 1, &[1, 2]);
    assert_eq!((told.breaks("leader-completeness"), told.lost(1)), (None, None));
}

#[test]
fn rot_is_found_at_a_restart_and_a_lie_only_after_a_power_loss() {
    let restarted =
        |told: Told| told.changes(1, 0, &[1], false).stops(1, false).loads(1, &[batch(0)]).elects(1, 1, &[1]);
    assert_eq!(restarted(healthy(-1).spoils(1, ROT)).lost(1), Some(Cause::LastReplicaLostPower));
    assert_eq!(restarted(healthy(-1).spoils(1, LIE)).lost(1), None);
}

#[test]
fn a_leader_that_cannot_read_its_log_after_an_orderly_stop_need_not_be_the_last() {
    let restarted = |told: Told| told.stops(1, false).loads(1, &[batch(0)]).elects(1, 1, &[1, 2, 3]);
    assert_eq!(restarted(healthy(-1).spoils(1, ROT)).lost(1), Some(Cause::UntrustedDisk));
    assert_eq!(restarted(healthy(-1).spoils(2, ROT)).lost(1), None, "another machine's disk");
}

#[test]
fn only_a_rotten_disk_may_keep_a_partition_waiting() {
    let led_by_2 = |told: Told| told.changes(2, 1, &[2, 3], false).leads(2, 1);
    assert_eq!(led_by_2(healthy(-1).spoils(2, ROT)).breaks("liveness"), Some(Cause::UntrustedDisk));
    let follower = led_by_2(healthy(-1).spoils(1, ROT));
    assert_eq!(follower.breaks("liveness"), Some(Cause::UntrustedDisk), "it may not even start");
    assert_eq!(follower.breaks("unreadable"), None);
    assert_eq!(led_by_2(healthy(-1).spoils(3, ROT)).breaks("liveness"), None, "broker 1 has no reason to stay away");
}

#[test]
fn nobody_may_lead_once_min_insync_replicas_changed_while_the_isr_was_empty() {
    let clears = |told: Told| {
        let cleared = ControllerEvent::ElrCleared { partition: orders() };
        told.observed("controller", Observation::Controller(cleared))
    };
    let leaderless = |isr: &[i32]| healthy(-1).changes(-1, 1, isr, false);
    for rule in ["liveness", "unreadable", "send-stuck", "stuck-consumer"] {
        assert_eq!(clears(leaderless(&[])).breaks(rule), Some(Cause::ElrCleared), "{rule}");
        assert_eq!(leaderless(&[]).breaks(rule), None, "{rule}: min.insync.replicas is what it was");
    }
    assert_eq!(clears(leaderless(&[2])).breaks("liveness"), None, "a member of the ISR may lead");
    let led = || clears(healthy(-1));
    assert_eq!(led().changes(-1, 1, &[], false).breaks("liveness"), None, "who led last was known again");
    let back = clears(leaderless(&[])).elects(1, 2, &[1]).changes(-1, 3, &[], false);
    assert_eq!(back.breaks("liveness"), None, "it had a leader since");
}

#[test]
fn a_reader_may_be_stuck_on_what_a_rotten_leader_of_the_final_read_served() {
    let rotten = || healthy(-1).spoils(2, ROT).changes(2, 1, &[1, 2, 3], false).leads(2, 1);
    let read = |told: Told| told.push("lab", TraceKind::Phase(Phase::FinalRead));
    let moved = |told: Told| told.elects(1, 2, &[1, 2, 3]);
    assert_eq!(moved(read(rotten())).breaks("unreadable"), Some(Cause::UntrustedDisk));
    assert_eq!(read(moved(rotten())).breaks("unreadable"), None, "it was read from a healthy disk");
    assert_eq!(moved(read(rotten())).breaks("liveness"), None);
}

impl Told {
    /// The controller registers the broker again, or unfences it.
    fn registers(self, broker: i32, epoch: i64, fenced: bool) -> Told {
        let (broker, broker_epoch) = (BrokerId(broker), BrokerEpoch(epoch));
        self.observed("controller", Observation::Controller(ControllerEvent::Fenced { broker, broker_epoch, fenced }))
    }

    fn hears_of_registration(self, broker: i32, epoch: i64) -> Told {
        self.observed(
            &format!("broker-{broker}"),
            Observation::Broker(BrokerEvent::Registered { broker_epoch: BrokerEpoch(epoch) }),
        )
    }
}

#[test]
fn a_late_registration_locks_out_a_broker_that_is_fenced_and_no_other() {
    let without = |told: Told| told.changes(2, 1, &[2, 3], false).leads(2, 1).breaks("liveness");
    let started = || healthy(-1).registers(1, 1, true).hears_of_registration(1, 1).registers(1, 1, false);
    let restarted = || started().registers(1, 1, true).push("broker-1", TraceKind::Started);
    let registered = || restarted().registers(1, 7, true).hears_of_registration(1, 7);
    assert_eq!(without(registered()), None, "it has no reason to stay away");
    assert_eq!(without(registered().registers(1, 8, true)), Some(Cause::LockedOut));
    // Two of the three are required.
    let unreadable = |told: Told| told.changes(2, 1, &[2], false).leads(2, 1).breaks("unreadable");
    let locked_out = || registered().registers(1, 8, true);
    assert_eq!(unreadable(locked_out()), None, "broker 3 has no reason to stay away");
    let started = locked_out().registers(3, 2, true).hears_of_registration(3, 2).push("broker-3", TraceKind::Started);
    let both = started.registers(3, 9, true).hears_of_registration(3, 9).registers(3, 10, true);
    assert_eq!(unreadable(both), Some(Cause::LockedOut));
    assert_eq!(without(registered().registers(1, 7, false).registers(1, 8, true)), None, "its session was alive");
    // A coordinator that can commit nothing.
    let stuck = |told: Told, replicas: &[i32]| {
        let changed = Observation::Controller(ControllerEvent::PartitionChanged {
            partition: TopicPartition::new(coordinators::OFFSETS_TOPIC, 0),
            leader: BrokerId(2),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            isr: vec![BrokerId(2)],
            replicas: replicas.iter().map(|id| BrokerId(*id)).collect(),
            elr: Vec::new(),
            last_known_leader: None,
            unclean: false,
        });
        told.observed("controller", changed).breaks("stuck-group")
    };
    assert_eq!(stuck(locked_out(), &[1, 2]), Some(Cause::LockedOut));
    assert_eq!(stuck(locked_out(), &[1, 2, 3]), None, "broker 3 has no reason to stay away");
    let again = registered().registers(1, 8, true).push("broker-1", TraceKind::Started);
    assert_eq!(without(again.registers(1, 9, true).hears_of_registration(1, 9)), None, "it has restarted");
}

#[test]
fn a_returning_static_leader_may_overlook_a_partition_that_is_new() {
    let starts = |told: Told, member: &str, process| told.push(member, TraceKind::Process { process });
    let created = |told: Told| told.changes(1, 0, &[1], false);
    let began = || created(starts(Told::default(), "static-1", 0));
    assert_eq!(starts(began(), "static-1", 1).breaks("stuck-group"), Some(Cause::ReturningLeader));
    assert_eq!(began().breaks("stuck-group"), None, "it has not come back");
    assert_eq!(starts(began(), "consumer-1", 1).breaks("stuck-group"), None, "a dynamic member joins again");
    // It was back before, but not in its group.
    let back = |joins_first: bool| {
        let joins = |told: Told| told.push("static-1", TraceKind::Joined { generation: 2 });
        let told = starts(starts(Told::default(), "static-1", 0), "static-1", 1);
        if joins_first { created(joins(told)) } else { joins(created(told)) }
    };
    assert_eq!(back(false).breaks("stuck-group"), Some(Cause::ReturningLeader));
    assert_eq!(back(true).breaks("stuck-group"), None, "it has looked at the topic already");
    // Its coordinator forgot it, and it came back under another id.
    let joins = |told: Told, generation| told.push("static-1", TraceKind::Joined { generation });
    let joined = || created(joins(starts(Told::default(), "static-1", 0), 2));
    assert_eq!(joins(joined(), 2).breaks("stuck-group"), Some(Cause::ReturningLeader));
    assert_eq!(joins(joined(), 3).breaks("stuck-group"), None, "that is a rebalance");
    // It may have heard of the topic as it was right before, but not long after.
    let begins = |after: u64, led_after: u64| {
        let mut told = created(Told::default()).leads(1, 0);
        let created = told.0.first().expect("created").at;
        told.0.last_mut().expect("led").at = created + std::time::Duration::from_secs(led_after);
        let at = created + std::time::Duration::from_secs(after);
        for process in [0, 1] {
            told.0.push(TraceEvent { at, machine: "static-1".into(), what: TraceKind::Process { process } });
        }
        told.breaks("stuck-group")
    };
    assert_eq!(begins(1, 0), Some(Cause::ReturningLeader));
    assert_eq!(begins(3, 0), None, "it has never known the topic without the partition");
    assert_eq!(begins(3, 2), Some(Cause::ReturningLeader), "nobody could tell it: the leader had not heard either");
}

#[test]
fn a_proposal_that_was_taken_for_refused_may_be_granted_late() {
    let views = |told: Told, isr: &[i32], maximal_isr: &[i32], pending| {
        let ids = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect();
        let view = Observation::Replica(
            orders(),
            ReplicaEvent::IsrView { isr: ids(isr), maximal_isr: ids(maximal_isr), pending, refused: !pending },
        );
        told.observed("broker-1", view)
    };
    let proposed = || views(healthy(-1).changes(1, 0, &[1, 2], false), &[1, 2], &[1, 2, 3], true);
    let withdrawn = || views(proposed(), &[1, 2], &[1, 2], false);
    let granted = |told: Told| told.changes(1, 0, &[1, 2, 3], false);
    assert_eq!(granted(withdrawn()).breaks("quorum-superset"), Some(Cause::GrantedLate));
    assert_eq!(granted(withdrawn()).breaks("strong-isr"), Some(Cause::GrantedLate));
    assert_eq!(granted(proposed()).breaks("quorum-superset"), None, "the leader counts it");
    assert_eq!(granted(healthy(-1)).breaks("quorum-superset"), None, "nobody proposed it");
    assert_eq!(withdrawn().changes(1, 0, &[1, 3], false).breaks("quorum-superset"), None, "another one");
    let heard = views(granted(withdrawn()), &[1, 2, 3], &[1, 2, 3], false);
    assert_eq!(heard.high_watermark(1, 1).breaks("quorum-superset"), None, "it has heard of it");
}

#[test]
fn compaction_may_hide_where_an_epoch_began() {
    let compacts = |told: Told| {
        let (from, to, tombstones) = (Offset::ZERO, Offset(1), Vec::new());
        let batches = Vec::new();
        told.observed(
            "broker-1",
            Observation::Log(orders(), LogEvent::Compacted { from, to, batches, delete_retention_ms: 0, tombstones }),
        )
    };
    // Broker 3 has a first record of epoch 7 that was never committed.
    let other = BatchInfo { leader_epoch: LeaderEpoch(7), ..batch(0) };
    let follows = |told: Told, with: BatchInfo| {
        let moved = Observation::Replica(
            orders(),
            ReplicaEvent::HighWatermark { offset: Offset(1), as_leader: false, follower: None },
        );
        told.loads(3, &[with]).observed("broker-3", moved).breaks("log-matching")
    };
    assert_eq!(follows(compacts(healthy(-1)), other), Some(Cause::EpochHidden));
    assert_eq!(follows(healthy(-1), other), None, "nothing was compacted");
    assert_eq!(follows(compacts(healthy(-1)), BatchInfo { crc: 99, ..batch(0) }), None, "it was committed");
    // And then it leads.
    let leads =
        |told: Told, with: &[BatchInfo]| told.loads(3, with).elects(3, 1, &[2, 3]).breaks("leader-completeness");
    assert_eq!(leads(compacts(healthy(-1)), &[other, batch(1)]), Some(Cause::EpochHidden));
    assert_eq!(leads(healthy(-1), &[other, batch(1)]), None, "nothing was compacted");
    assert_eq!(leads(compacts(healthy(-1)), &[other]), None, "it lacks the second record, which is in no way hidden");
}

#[test]
fn consumers_may_miss_what_a_disk_that_forgets_has_lost_and_not_what_has_rotted() {
    let serves = |told: Told, broker: i32| {
        let served = Observation::Response(orders(), ResponseEvent::Served { from: Offset(0), to: Offset(1) });
        told.observed(&format!("broker-{broker}"), served).judge().partition("orders-0").and_then(Partition::gap)
    };
    let lies = || healthy(-1).spoils(3, DiskAction::Fault(DiskFault::SyncLie));
    let forgot = || lies().spoils(3, DiskAction::DropCache);
    assert_eq!(serves(forgot(), 3), Some(Cause::UntrustedDisk));
    assert_eq!(serves(forgot(), 2), None, "another's disk is whole");
    assert_eq!(serves(lies(), 3), None, "the page cache has it still");
    assert_eq!(serves(healthy(-1).spoils(3, ROT), 3), None, "a consumer checks the CRC");
}

#[test]
fn a_follower_may_give_up_where_the_leaders_log_begins_within_a_batch() {
    let gives_up = |told: Told| {
        let told = told.observed("broker-3", Observation::Replica(orders(), ReplicaEvent::BeforeLogEnd));
        told.changes(1, 0, &[1, 2], false).breaks("liveness")
    };
    let deleted = healthy(-1).expires(1, 1, LogStartReason::DeleteRecords);
    assert_eq!(gives_up(deleted), Some(Cause::BeginsWithinBatch));
    assert_eq!(gives_up(healthy(-1)), None, "nothing was deleted");
}

#[test]
fn a_follower_may_give_up_what_cleaning_has_made_too_large() {
    let too_large = |told: Told| {
        let told = told.observed("broker-3", Observation::Replica(orders(), ReplicaEvent::BeyondSegment));
        told.changes(1, 0, &[1, 2], false).breaks("liveness")
    };
    let (from, to) = (Offset::ZERO, Offset(1));
    let (batches, tombstones) = (Vec::new(), Vec::new());
    let compacted =
        Observation::Log(orders(), LogEvent::Compacted { from, to, batches, delete_retention_ms: 0, tombstones });
    let cleaned = healthy(-1).observed("broker-1", compacted);
    assert_eq!(too_large(cleaned), Some(Cause::GrownByCleaning));
    assert_eq!(too_large(healthy(-1)), None, "nothing was cleaned");
}

#[test]
fn what_nobody_claims_may_be_owned_twice_from_then_on() {
    let unclaimed = |partition| Observation::Group("billing".to_owned(), GroupEvent::Unclaimed { partition });
    let of_orders = Told::default().observed("broker-1", unclaimed(orders()));
    assert_eq!(of_orders.breaks("owned-twice"), Some(Cause::NotLetGo));
    let other = Told::default().observed("broker-1", unclaimed(TopicPartition::new("orders", 7)));
    assert_eq!(other.breaks("owned-twice"), None, "it is another partition");
}

#[test]
fn a_group_that_was_downgraded_may_forget_to_rebalance_when_its_coordinator_moves() {
    let offsets = || TopicPartition::new(coordinators::OFFSETS_TOPIC, 0);
    let elected = |told: Told, broker: i32, epoch: i32| {
        let (partition, leader_epoch) = (offsets(), LeaderEpoch(epoch));
        let isr = vec![BrokerId(broker)];
        let leads =
            Observation::Replica(partition, ReplicaEvent::BecameLeader { leader_epoch, log_end: Offset::ZERO, isr });
        told.observed(&format!("broker-{broker}"), leads)
    };
    let joins = |told: Told, generation| told.push("consumer-1", TraceKind::Joined { generation });
    let began = || joins(elected(Told::default(), 1, 0).push("consumer-1", TraceKind::Process { process: 0 }), 3);
    let downgrades = |told: Told| {
        told.observed("broker-1", Observation::Group("billing".to_owned(), GroupEvent::Downgraded { generation: 3 }))
    };
    assert_eq!(elected(downgrades(began()), 2, 1).breaks("stuck-group"), Some(Cause::RebalanceForgotten));
    assert_eq!(downgrades(began()).breaks("stuck-group"), None, "its coordinator knows that it is to rebalance");
    assert_eq!(downgrades(elected(began(), 2, 1)).breaks("stuck-group"), None, "it moved before");
    assert_eq!(elected(began(), 2, 1).breaks("stuck-group"), None, "it is no other group");
    assert_eq!(joins(elected(downgrades(began()), 2, 1), 4).breaks("stuck-group"), None, "it has rebalanced");
    let mut late = elected(downgrades(began()), 2, 1);
    late.0.last_mut().expect("elected").at = Time::from_millis(5_000);
    assert_eq!(late.breaks("stuck-group"), None, "it has had time enough to rebalance");
}

#[test]
fn a_coordinator_with_a_spoiled_disk_may_not_find_what_was_committed() {
    let leads = |told: Told, broker: i32| {
        let (partition, leader_epoch) = (TopicPartition::new(coordinators::OFFSETS_TOPIC, 0), LeaderEpoch(1));
        let leads = Observation::Replica(
            partition,
            ReplicaEvent::BecameLeader { leader_epoch, log_end: Offset::ZERO, isr: Vec::new() },
        );
        told.observed(&format!("broker-{broker}"), leads)
    };
    assert_eq!(leads(healthy(-1).spoils(3, ROT), 3).breaks("offset-rewind"), Some(Cause::UntrustedDisk));
    assert_eq!(leads(healthy(-1).spoils(3, ROT), 2).breaks("offset-rewind"), None, "another's disk is whole");
    assert_eq!(leads(healthy(-1), 3).spoils(3, ROT).breaks("offset-rewind"), None, "it had read it before");
}

#[test]
fn a_consumer_may_go_back_if_the_next_leaders_log_begins_earlier() {
    let told = |deleted_to, from, to| {
        healthy(-1).expires(1, deleted_to, LogStartReason::RetentionTime).resets(from, to, ResetReason::OutOfRange)
    };
    let moved = |told: &Told, before, after| told.judge().excuse_move("orders-0", Offset(before), Offset(after));
    let early = told(7, 5, 2);
    assert_eq!(moved(&early, 4, 2), Some(Cause::BeginsEarlier));
    assert_eq!(moved(&early, 5, 2), None, "it was not there yet");
    assert_eq!(moved(&early, 4, 1), None, "it did not go there");
    assert_eq!(moved(&told(5, 5, 2), 4, 2), None, "what was at its position had not been deleted");
    assert_eq!(moved(&told(7, 5, 7), 4, 7), None, "it went to where the log begins");
    let begins = |at: i64| early.breaks_so("offset-rewind", "consumer-1", Some(at));
    assert_eq!((begins(2), begins(1)), (Some(Cause::BeginsEarlier), None));
}

#[test]
fn a_consumer_may_begin_anew_for_what_a_follower_said_that_it_has_left() {
    let told = |to, reason| healthy(-1).resets(5, to, reason);
    let rewinds = |told: Told| told.breaks_so("offset-rewind", "consumer-1", Some(0));
    assert_eq!(rewinds(told(0, ResetReason::OutOfRangeAtFollower)), Some(Cause::LateResponse));
    assert_eq!(rewinds(told(0, ResetReason::OutOfRange)), None, "it was the leader's answer");
    assert_eq!(rewinds(told(9, ResetReason::OutOfRangeAtFollower)), None, "it did not go back");
    assert_eq!(
        told(0, ResetReason::OutOfRangeAtFollower).breaks_so("offset-rewind", "consumer-2", Some(0)),
        None,
        "it was another one"
    );
    let skips = |to| told(to, ResetReason::OutOfRangeAtFollower).breaks("skipped-record");
    assert_eq!((skips(9), skips(0)), (Some(Cause::LateResponse), None));
}

#[test]
fn what_a_deposed_leader_commits_goes_with_what_its_successor_loses_later() {
    // Broker 2 confirms the third record, is elected, and loses all with its power. Then only broker 1 hears of the former.
    let third = |told: Told| told.appends(1, &[batch(2)]).appends(2, &[batch(2)]);
    let commits = |power_lost| {
        let told = third(healthy(-1)).elects(2, 1, &[2]).stops(2, power_lost).loads(2, &[]);
        let told = told.high_watermark(1, 3).acknowledges(1, -1, 2);
        told.changes(-1, 2, &[2], false).elects(2, 3, &[2])
    };
    assert_eq!(commits(true).lost(2), Some(Cause::LastReplicaLostPower));
    assert_eq!(commits(false).lost(2), None, "it has lost without a power loss");
    assert_eq!(third(healthy(-1)).elects(2, 1, &[2]).truncates(2, 2).high_watermark(1, 3).lost(2), None);
}

#[test]
fn what_a_deposed_leader_has_deleted_is_not_committed_where_its_successor_ends() {
    let told = healthy(-1).expires(1, 2, LogStartReason::RetentionTime).truncates(2, 1).changes(2, 1, &[2], false);
    let (partition, leader_epoch, log_end) = (orders(), LeaderEpoch(1), Offset(1));
    let leads = Observation::Replica(partition, ReplicaEvent::BecameLeader { leader_epoch, log_end, isr: Vec::new() });
    let told = told.observed("broker-2", leads).appends(1, &[batch(2)]).high_watermark(1, 3);
    let told = told.appends(2, &[BatchInfo { leader_epoch: LeaderEpoch(1), crc: 99, ..batch(1) }]);
    let moves = |told: Told| told.acknowledges(2, 1, 1).elects(3, 2, &[3]).lost(1);
    assert_eq!(moves(told.clone().high_watermark(2, 2)), None, "it was committed");
    assert_eq!(moves(told), Some(Cause::LeadershipMoved));
}

#[test]
fn a_log_that_is_lost_but_for_its_end_may_lead() {
    let lies = DiskAction::Fault(DiskFault::WriteLost);
    let leads = |log_end: i64| {
        let told = healthy(-1).flushes(1, 2).spoils(1, lies.clone()).changes(2, 1, &[2], false).stops(1, true);
        let loaded = Observation::Log(
            orders(),
            LogEvent::Loaded {
                log_start: Offset::ZERO,
                log_end: Offset(log_end),
                high_watermark: Offset::ZERO,
                batches: Vec::new(),
                dropped_bytes: 0,
                clean: false,
            },
        );
        told.observed("broker-1", loaded).changes(2, 1, &[1, 2], false).elects(1, 2, &[1, 2])
    };
    assert_eq!(leads(2).breaks("leader-completeness"), Some(Cause::UntrustedDisk));
    assert_eq!(leads(0).breaks("leader-completeness"), None, "it had to be seen that it lacks something");
}

#[test]
fn a_replica_that_lost_power_may_join_the_isr_for_what_it_had() {
    let left = || healthy(-1).changes(1, 1, &[1, 2], false).leads(1, 1);
    let joins = |told: Told| told.changes(1, 1, &[1, 2, 3], false).breaks("candidate-completeness");
    assert_eq!(joins(left().stops(3, true).spoils(3, DiskAction::Replace)), Some(Cause::InSyncReplicaLostPower));
    assert_eq!(joins(left().truncates(3, 1)), None, "it lost nothing with power");
    assert_eq!(joins(left().stops(3, true)), Some(Cause::InSyncReplicaLostPower), "while it is without power, too");
    assert_eq!(joins(left().flushes(3, 2).stops(3, true)), None, "it has what it had");
    let back = || left().registers(3, 1, false).stops(3, true).loads(3, &[batch(0)]);
    assert_eq!(joins(back()), Some(Cause::InSyncReplicaLostPower), "the controller has not heard of it");
    assert_eq!(joins(back().registers(3, 7, true)), None, "its broker has registered again");
}

#[test]
fn a_leader_that_has_not_heard_of_a_loss_may_commit_what_was_lost() {
    // Broker 2 has confirmed the third record, loses it with its power, and leads, alone in the ISR.
    let follows = |told: Told| {
        let (partition, leader_epoch, leader, log_end) = (orders(), LeaderEpoch(0), BrokerId(1), Offset(3));
        told.observed(
            "broker-1",
            Observation::Replica(partition, ReplicaEvent::BecameFollower { leader_epoch, leader, log_end }),
        )
    };
    let last = |kept: &[BatchInfo], power_lost| {
        let told = follows(healthy(-1)).appends(1, &[batch(2)]).appends(2, &[batch(2)]).flushes(2, kept.len() as i64);
        told.changes(2, 1, &[2], false).stops(2, power_lost).loads(2, kept).elects(2, 2, &[2])
    };
    let late = |told: Told| told.high_watermark(1, 3);
    let (all, some) = ([batch(0), batch(1), batch(2)], [batch(0), batch(1)]);
    for kept in [&some[..], &some[..1], &[]] {
        let told = late(last(kept, true));
        assert_eq!(told.breaks("candidate-completeness"), Some(Cause::InSyncReplicaLostPower));
        let joined = late(last(kept, true).changes(2, 2, &[2, 3], false));
        assert_eq!(joined.breaks("candidate-completeness"), Some(Cause::NotHeardOfLoss), "broker 3 has lost nothing");
        let acked = told.acknowledges(1, -1, 2);
        assert_eq!(acked.lost(2), Some(Cause::LastReplicaLostPower));
        let more = late(last(kept, true)).appends(1, &[batch(3)]).high_watermark(1, 4).acknowledges(1, -1, 3);
        assert_eq!(more.lost(3), None, "nobody had confirmed it");
    }
    assert_eq!(late(last(&some, false)).acknowledges(1, -1, 2).lost(2), None, "a killed process loses nothing");
    assert_eq!(late(last(&all, true)).acknowledges(1, -1, 2).lost(2), None, "it came back with everything");
}

#[test]
fn what_is_not_committed_in_the_end_is_there_or_it_is_not() {
    let told = Told::default().elects(1, 0, &[1, 2, 3]).appends(1, &[batch(0)]).acknowledges(1, 1, 0);
    let is_uncommitted = |told: &Told| told.judge().is_uncommitted("orders-0", &promise(None, 0));
    assert!(is_uncommitted(&told));
    let committed = told.high_watermark(1, 1);
    assert!(!is_uncommitted(&committed));
    let gone = Told::default().elects(1, 0, &[1, 2, 3]).appends(1, &[batch(0)]).acknowledges(1, 1, 0).truncates(1, 0);
    assert!(!is_uncommitted(&gone));
}

#[test]
fn a_copy_that_was_lost_legitimately_makes_no_duplicate() {
    // Value 7 stands at offset 1, is lost with the last replica's power, and is sent again.
    let sent = |told: Told| told.sends(7, batch(1)).changes(1, 0, &[1], false);
    let copy = BatchInfo { crc: batch(1).crc, ..batch(2) };
    let lost = sent(healthy(-1)).stops(1, true).loads(1, &[batch(0)]).elects(1, 1, &[1]);
    let again = lost.appends(1, &[BatchInfo { crc: 99, ..batch(1) }, copy]).sends(8, BatchInfo { crc: 99, ..batch(1) });
    let duplicate = |told: &Told| told.judge().excuse_duplicate("orders-0", Some(7), &[Offset(1), Offset(2)]);
    assert_eq!(duplicate(&again), Some(Cause::LastReplicaLostPower));
    assert_eq!(duplicate(&sent(healthy(-1)).appends(1, &[copy])), None, "both are there");
    let twice = sent(healthy(-1)).stops(1, true).loads(1, &[batch(0)]).elects(1, 1, &[1]);
    assert_eq!(duplicate(&twice.appends(1, &[batch(1), copy])), None, "both are there, one for the second time");
    // The copy is in a batch that reaches over the offset where the value stood: that has another one there now.
    let of_two = |base_offset, last_offset| {
        let (base_offset, last_offset) = (Offset(base_offset), Offset(last_offset));
        BatchInfo { base_offset, last_offset, leader_epoch: LeaderEpoch(0), crc: 77 }
    };
    let begins = Told::default().elects(1, 0, &[1, 2, 3]).sends_all(&[7, 8], of_two(1, 2));
    let all = [batch(0), of_two(1, 2)];
    let stood = begins.appends(1, &all).appends(2, &all).appends(3, &all).high_watermark(1, 3);
    let lost = stood.changes(1, 1, &[1], false).stops(1, true).loads(1, &[]).elects(1, 2, &[1]);
    let sent_again = |batches: &[BatchInfo], offsets: [i64; 2]| {
        lost.clone().appends(1, batches).judge().excuse_duplicate("orders-0", Some(7), &offsets.map(Offset))
    };
    assert_eq!(sent_again(&[of_two(0, 1)], [0, 1]), Some(Cause::LastReplicaLostPower));
    assert_eq!(sent_again(&[of_two(0, 1), of_two(2, 3)], [0, 2]), None, "both are there");
}

#[test]
fn a_replica_with_a_hole_that_its_disk_made_may_join_the_isr() {
    // The first record is gone, the end of the log is where it was.
    let restarted = |told: Told| told.changes(1, 1, &[1, 2], false).leads(1, 1).stops(3, false).loads(3, &[batch(1)]);
    let joins = |told: Told| restarted(told).changes(1, 1, &[1, 2, 3], false).breaks("strong-isr");
    assert_eq!(joins(healthy(-1).spoils(3, ROT)), Some(Cause::UntrustedDisk));
    assert_eq!(joins(healthy(-1).spoils(2, ROT)), None, "another machine's disk");
    let cut =
        healthy(-1).spoils(3, ROT).changes(1, 1, &[1, 2], false).leads(1, 1).truncates(3, 0).appends(3, &[batch(1)]);
    assert_eq!(cut.changes(1, 1, &[1, 2, 3], false).breaks("strong-isr"), None, "it was cut, not spoiled");
}

#[test]
fn a_leader_with_more_than_one_that_could_not_read_its_log_lacks_nothing() {
    let unread = |told: Told| {
        let told = told.changes(1, 1, &[1], false).stops(1, false).loads(1, &[batch(1)]).elects(1, 2, &[1]);
        told.high_watermark(1, 2).changes(1, 2, &[1, 2], false)
    };
    let next = |told: Told| unread(told).elects(2, 3, &[2]).breaks("leader-completeness");
    assert_eq!(next(healthy(-1).spoils(1, ROT)), Some(Cause::UntrustedDisk));
    assert_eq!(next(healthy(-1)), None, "broker 1's disk is sound");
    let follows = |told: Told| unread(told).appends(1, &[batch(2)]).breaks("producer-sequence");
    assert_eq!(follows(healthy(-1).spoils(1, ROT)), Some(Cause::UntrustedDisk), "its snapshots know what it lost");
    assert_eq!(follows(healthy(-1)), None);
    let cut = unread(healthy(-1).spoils(1, ROT)).truncates(2, 1).elects(2, 3, &[2]);
    assert_eq!(cut.breaks("leader-completeness"), None, "it lacks what broker 1 committed again");
}

#[test]
fn what_a_lie_took_from_below_the_recovery_point_is_not_missed_at_a_start() {
    let back = |told: Told, left: &[BatchInfo]| {
        let told = told.flushes(1, 2).changes(2, 1, &[2, 3], false).stops(1, true).loads(1, left);
        told.changes(2, 1, &[2, 3, 1], false).elects(1, 2, &[2, 3, 1])
    };
    let breaks = |told: Told| told.breaks("leader-completeness");
    assert_eq!(breaks(back(healthy(-1).spoils(1, LIE), &[batch(1)])), Some(Cause::UntrustedDisk));
    assert_eq!(breaks(back(healthy(-1), &[batch(1)])), None, "its disk is sound");
    assert_eq!(breaks(back(healthy(-1).spoils(1, LIE), &[batch(0)])), None, "where a log ends everybody knows");
}

#[test]
fn a_leader_misses_nothing_that_was_deleted() {
    let reason = LogStartReason::DeleteRecords;
    let last = |told: Told| told.changes(1, 0, &[1], false).stops(1, true).loads(1, &[]).elects(1, 1, &[1]);
    let deleted = |to| last(healthy(-1).expires(1, to, reason));
    assert_eq!(deleted(1).breaks("leader-completeness"), Some(Cause::LastReplicaLostPower));
    assert_eq!(deleted(1).lost(0), Some(Cause::Expired));
    assert_eq!(deleted(1).lost(1), Some(Cause::LastReplicaLostPower));
}

#[test]
fn retention_excuses_what_is_old_enough() {
    let after = |told: Told, ms: usize| (0..ms).fold(told, |told, _| told.push("lab", TraceKind::Started));
    let by_time = LogStartReason::RetentionTime;
    assert_eq!(after(healthy(-1), 10).expires(1, 2, by_time).lost(1), Some(Cause::Expired));
    assert_eq!(healthy(-1).expires(1, 2, by_time).lost(1), None, "sent less than retention.ms ago");
    assert_eq!(healthy(-1).expires(1, 1, LogStartReason::RetentionSize).lost(1), None, "another record");
    assert_eq!(healthy(-1).expires(1, 2, LogStartReason::RetentionSize).lost(1), Some(Cause::Expired));
}

#[test]
fn a_member_of_the_isr_whose_disk_was_replaced_lacks_everything() {
    let told = healthy(-1).stops(3, true).spoils(3, DiskAction::Replace);
    let more = told.appends(1, &[batch(2)]).appends(2, &[batch(2)]).high_watermark(1, 3);
    assert_eq!(more.breaks("candidate-completeness"), Some(Cause::InSyncReplicaLostPower));
}

#[test]
fn only_a_transaction_of_unknown_outcome_may_be_aborted_unheard() {
    let ruling = |outcome: &str, is_commit| {
        let told = Told::default().elects(1, 0, &[1]).writes(1, 7, batch(0)).writes(1, 8, batch(1));
        let judge = told.ends(1, 7, batch(2), is_commit).judge();
        let history = history(&format!("0 {outcome} txn send orders-0:a@0\n 1 {outcome} txn send orders-0:b@1"));
        let judge = Judge { acks: anomalies::Acks::of(&history), ..judge };
        [("a", 0), ("b", 1)].map(|(value, offset)| judge.lost("orders-0", Some(offset), &value.into()).is_bug())
    };
    assert_eq!(ruling("info", false), [false, true], "the marker ends one of two transactions");
    assert_eq!(ruling("info", true), [true, true]);
    assert_eq!(ruling("ok", false), [true, true], "the producer heard that it was committed");
}

#[test]
fn a_clock_set_back_excuses_what_waits_for_its_transaction() {
    let partitions = vec![orders()];
    let waits = Observation::Transaction("job-1".to_owned(), TransactionEvent::AwaitsClock { partitions });
    assert_eq!(healthy(-1).breaks("unreadable"), None);
    assert_eq!(healthy(-1).observed("broker-2", waits).breaks("unreadable"), Some(Cause::BeganInFuture));
}

#[test]
fn a_consumer_may_pass_over_what_lay_before_the_start_of_the_log() {
    let cause = |told: Told| {
        let acks = anomalies::Acks::of(&history("0 ok txn send orders-0:a@0 orders-0:b@1"));
        let judge = Judge { acks, ..told.judge() };
        judge.excuse_removed("orders-0", Some(3), &["a".into(), "b".into()])
    };
    let deleted = |to| healthy(-1).expires(1, to, LogStartReason::RetentionSize);
    assert_eq!(cause(deleted(2)), Some(Cause::Expired), "the log begins with the marker at offset 2");
    assert_eq!(cause(deleted(1)), None, "the second is still there");
}

#[test]
fn a_deleted_topic_excuses_what_it_held_and_nothing_that_was_lost_before() {
    let deletes = |told: Told| {
        let deleted = ControllerEvent::PartitionDeleted { partition: orders(), topic_id: uuid::Uuid::nil() };
        told.observed("controller", Observation::Controller(deleted))
    };
    assert_eq!(deletes(healthy(-1)).lost(1), Some(Cause::TopicDeleted));
    assert_eq!(
        deletes(healthy(-1)).spoils(1, DiskAction::Replace).lost(1),
        Some(Cause::TopicDeleted),
        "its disk went later"
    );
    let is_away = healthy(-1).truncates(2, 1).changes(-1, 1, &[], false);
    assert_eq!(deletes(is_away).lost(1), Some(Cause::TopicDeleted), "nobody has begun to lead without it");
    let lost_before = healthy(-1).truncates(2, 1).elects(2, 3, &[2]);
    assert_eq!(lost_before.lost(1), None);
    assert_eq!(deletes(lost_before).lost(1), None);
}

#[test]
fn a_leader_may_forget_a_producer_whose_last_marker_was_lost() {
    let lost = healthy(-1).changes(1, 0, &[1], false).stops(1, true).loads(1, &[]).elects(1, 1, &[1]);
    assert_eq!(lost.breaks("producer-forgotten"), Some(Cause::LastReplicaLostPower));
    assert_eq!(healthy(-1).breaks("producer-forgotten"), None);
}

#[test]
fn a_replica_that_moved_away_and_may_still_lead_leaves_a_partition_without_a_leader() {
    let leaderless = |eligible: &[i32]| {
        let mut changed = faultline_testkit::partition_changed(orders(), -1, (3, 3), &[], false);
        let Observation::Controller(ControllerEvent::PartitionChanged { replicas, elr, last_known_leader, .. }) =
            &mut changed
        else {
            unreachable!("it was made so");
        };
        *replicas = [2, 3].map(BrokerId).to_vec();
        *elr = eligible.iter().copied().map(BrokerId).collect();
        *last_known_leader = Some(BrokerId(3));
        healthy(-1).observed("controller", changed).breaks("liveness")
    };
    assert_eq!(leaderless(&[1]), Some(Cause::EligibleButMoved));
    assert_eq!(leaderless(&[1, 2]), None, "broker 2 should lead");
    assert_eq!(leaderless(&[]), None, "the last leader should");
}
