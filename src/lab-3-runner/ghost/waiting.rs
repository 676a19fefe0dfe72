//! Waiting that Kafka's rules end: for an election, for a dead broker to be fenced, for a follower that fell behind to leave
//! the ISR, for a truncation to end. Each is checked at the first event after its time is over. A follower that keeps up must
//! not be removed before its time.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_protocol::observe::{Observation, ReplicaEvent};
use faultline_protocol::{BrokerId, Offset, TopicPartition};
use faultline_trace::{Phase, TraceEvent, TraceKind, is_controller};
use faultline_world::Time;
use faultline_world::name::Name;

use super::{Breach, Ghost, Machine, PartitionGhost};

/// What anything may take beside the time that is configured: heartbeats, round trips, checks at an interval.
const SLACK: Duration = Duration::from_secs(10);

/// Each truncation removes at least one of the follower's leader epochs (KIP-279), and few runs have so many.
const TRUNCATIONS_MAX: u32 = 200;

#[derive(Default)]
pub struct Waiting {
    /// `broker.session.timeout.ms` and `replica.lag.time.max.ms`.
    pub session_timeout: Duration,
    pub lag_time_max: Duration,
    /// When the controller last fenced or unfenced a broker. It changes the partitions concerned at the same moment.
    unchecked_since: Option<Time>,
    /// Brokers that registered at that moment, and had not shut down in an orderly way.
    pub(super) returned_uncleanly: Vec<BrokerId>,
    /// When the controller last unfenced each broker.
    unfenced_at: BTreeMap<BrokerId, Time>,
    /// Since when brokers have been without a process, or the controller undisturbed, whichever is later.
    dead_since: BTreeMap<BrokerId, Time>,
    /// Faults in force that may keep the controller from deciding.
    controller_faults: u32,
}

/// Since when a follower has lacked a record that its leader has.
#[derive(Clone, Copy)]
pub(super) struct Lag {
    pub(super) follower: BrokerId,
    missing_from: i64,
    since: Time,
}

impl Waiting {
    pub(super) fn fenced(&mut self, at: Time, broker: BrokerId, fenced: bool) {
        self.unchecked_since = Some(at);
        self.dead_since.remove(&broker);
        if !fenced {
            self.unfenced_at.insert(broker, at);
        }
    }

    /// A fault that may concern the controller began or ended.
    pub fn controller_fault(&mut self, at: Time, begins: bool) {
        self.controller_faults =
            if begins { self.controller_faults + 1 } else { self.controller_faults.saturating_sub(1) };
        self.dead_since.values_mut().for_each(|since| *since = at);
    }

    #[inline]
    pub(super) fn is_due(&self, at: Time) -> bool {
        let is_over = |since: &Time| at.since(*since) > self.session_timeout * 2 + SLACK;
        self.unchecked_since.is_some_and(|since| since < at)
            || (!self.dead_since.is_empty() && self.controller_faults == 0 && self.dead_since.values().any(is_over))
    }
}

impl Ghost {
    /// The machine's process ended.
    pub(super) fn note_death(&mut self, at: Time, broker: BrokerId) {
        if self.active.get(&broker) == Some(&true) {
            self.waiting.dead_since.insert(broker, at);
        }
    }

    #[cold]
    pub(super) fn check_waiting(&mut self, at: Time) {
        let limit = self.waiting.session_timeout * 2 + SLACK;
        let is_overdue = |since: &Time| at.since(*since) > limit;
        let overdue = self.waiting.dead_since.extract_if(.., |_, since| is_overdue(since));
        for (broker, since) in overdue.collect::<Vec<_>>() {
            self.violate(at, Machine(broker), Breach::NotFenced { broker, seconds: at.since(since).as_secs() });
        }
        if self.waiting.unchecked_since.take_if(|since| *since < at).is_some() {
            self.check_elections(at);
        }
    }

    /// The controller holds to its own decisions. A fenced broker leads nothing and is in no ISR, except as its last member;
    /// and once a replica that may lead is unfenced, nobody waits for a leader. A broker that may have lost records is not
    /// eligible to lead (KIP-966).
    fn check_elections(&mut self, at: Time) {
        let returned_uncleanly = std::mem::take(&mut self.waiting.returned_uncleanly);
        let is_active = |broker: &BrokerId| self.active.get(broker).copied().unwrap_or(false);
        let came_back =
            |broker: &BrokerId, since: Time| self.waiting.unfenced_at.get(broker).is_some_and(|at| since < *at);
        // The replica may be in a directory that has failed (KIP-858).
        let has_all_dirs = |broker: &BrokerId| !self.with_failed_dirs.contains(&Machine(*broker).to_string());
        let wrong = self.partitions.iter().filter(|(_, ghost)| ghost.is_made()).filter_map(|(partition, ghost)| {
            let PartitionGhost { leader, isr, elr, last_known_leader, leaderless_since, .. } = ghost;
            let breach = if let Some(broker) = elr.iter().find(|of| returned_uncleanly.contains(of)) {
                Breach::UncleanInElr { broker: *broker }
            } else if let Some(since) = *leaderless_since {
                let mut candidates = isr.iter().chain(elr).chain(last_known_leader.iter().filter(|_| elr.is_empty()));
                let could_lead = candidates.find(|of| is_active(of) && came_back(of, since) && has_all_dirs(of))?;
                Breach::NoElection { broker: *could_lead }
            } else if !is_active(leader) {
                Breach::FencedLeader { broker: *leader }
            } else {
                Breach::FencedInIsr { broker: *isr.iter().find(|member| !is_active(member))?, isr: isr.clone() }
            };
            Some((*partition, breach))
        });
        for (partition, breach) in wrong.collect::<Vec<_>>() {
            self.violate(at, partition, breach);
        }
    }

    /// A leader asks the controller to remove followers from the ISR.
    pub(super) fn noticed_laggards(&mut self, machine: Machine, partition: &TopicPartition) {
        let ghost = self.partition_mut(partition);
        if ghost.is_led_by(machine) {
            ghost.lags.clear();
        }
    }

    /// A leader asks to shrink its ISR. Every member was caught up when it fetched all that the leader had, so none may leave
    /// for `replica.lag.time.max.ms` after that append (`ReplicaState.isCaughtUp`).
    pub(super) fn check_shrink(&mut self, at: Time, machine: Machine, partition: &TopicPartition) {
        let ago = self.replica(partition, machine).replicated_at.map(|replicated_at| at.since(replicated_at));
        if let Some(ago) = ago.filter(|ago| *ago < self.waiting.lag_time_max) {
            self.violate(at, partition, Breach::ShrunkEarly { broker: machine.0, ms: ago.as_millis() as u64 });
        }
    }

    /// A follower has truncated its log.
    pub(super) fn check_truncations(&mut self, at: Time, machine: Machine, partition: &TopicPartition) {
        let replica = self.replica(partition, machine);
        replica.truncations += 1;
        if replica.truncations == TRUNCATIONS_MAX {
            self.violate(at, partition, Breach::EndlessTruncation { broker: machine.0, times: TRUNCATIONS_MAX });
        }
    }

    /// A leader appended records: a follower that has lacked one for longer than `replica.lag.time.max.ms` and half of it
    /// again, the interval of the check, must be on its way out of the ISR (`Partition.maybeShrinkIsr`).
    pub(super) fn check_laggards(&mut self, at: Time, machine: Machine, partition: &TopicPartition) {
        let limit = self.waiting.lag_time_max * 3 / 2 + SLACK;
        let ghost = self.partition_mut(partition);
        if !ghost.is_led_by(machine) {
            return;
        }
        let leader = &ghost.logs[machine];
        let (log_end, has_asked) = (leader.log_end, leader.asks_for_isr);
        // A leader that did nothing for a while could not check either.
        let was_idle = ghost.led_until.replace(at).is_none_or(|last| at.since(last) > SLACK / 5);
        let mut laggard = None;
        for follower in ghost.isr.iter().copied().filter(|member| *member != machine.0) {
            let reached = ghost.logs.get(Machine(follower)).map_or(0, |log| log.log_end);
            let lag = Lag { follower, missing_from: log_end, since: at };
            match ghost.lags.iter_mut().find(|lag| lag.follower == follower) {
                None => ghost.lags.push(lag),
                Some(known) if was_idle || has_asked || reached >= known.missing_from => *known = lag,
                Some(known) if at.since(known.since) > limit => {
                    laggard = Some((*known, reached));
                    *known = lag;
                }
                Some(_) => {}
            }
        }
        let isr = &ghost.isr;
        ghost.lags.retain(|lag| isr.contains(&lag.follower));
        if let Some((Lag { follower, since, .. }, reached)) = laggard {
            let (seconds, log_end) = (at.since(since).as_secs(), Offset(reached));
            self.violate(at, partition, Breach::Laggard { follower, seconds, log_end });
        }
    }
}

/// A consumer stayed at one position for a long time, and then continued.
pub struct Standstill {
    pub consumer: Name,
    pub partition: TopicPartition,
    pub position: Offset,
    pub from: Time,
    pub to: Time,
}

impl Standstill {
    /// A shorter one is not checked.
    pub const SHORTEST: Duration = Duration::from_secs(30);

    /// Reports a consumer that waited too long for a committed record. The limit is [`Self::SHORTEST`] plus `waits`, the
    /// consumer's own timeouts. Time during and just after a fault does not count.
    pub fn check(&self, trace: &[TraceEvent], waits: Duration) -> Option<Breach> {
        let Standstill { consumer, partition, position, from, to } = *self;
        let mut committed_at = None;
        for event in trace.iter().take_while(|event| event.at <= to) {
            if let TraceKind::Observed(Observation::Replica(of, event_of_replica)) = &event.what
                && let ReplicaEvent::HighWatermark { offset, as_leader: true, .. } = event_of_replica
                && *of == partition
            {
                committed_at = (position < *offset).then(|| committed_at.unwrap_or(event.at));
            }
        }
        let calm = calm_within(trace, (from.max(committed_at?), to), Disturbers::ServersAnd(consumer));
        (calm > Standstill::SHORTEST + waits).then_some(Breach::ConsumerStalled {
            consumer,
            position,
            seconds: calm.as_secs(),
        })
    }
}

/// How long no fault was in force between two moments. After a fault, a request and then a connection may still time out.
pub fn calm_within(trace: &[TraceEvent], (from, to): (Time, Time), by: Disturbers) -> Duration {
    const AFTERMATH: Duration = Duration::from_secs(60);
    to.since(from).saturating_sub(disturbed_within(trace, (from, to), by, AFTERMATH))
}

/// Faults that may make somebody wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Disturbers {
    /// Those of brokers, the controller, and everything between them.
    Servers,
    /// Also those of this client.
    ServersAnd(Name),
    All,
}

/// How long faults were in force between two moments, each with an `aftermath`: connections and sessions that time out.
pub fn disturbed_within(
    trace: &[TraceEvent],
    (from, to): (Time, Time),
    by: Disturbers,
    aftermath: Duration,
) -> Duration {
    let is_meant = |targets: &[String]| {
        let is_server = |target: &String| target.starts_with("broker-") || is_controller(target);
        let is_own = |target: &String| matches!(by, Disturbers::ServersAnd(client) if *client == **target);
        by == Disturbers::All || targets.is_empty() || targets.iter().any(|target| is_server(target) || is_own(target))
    };
    let (mut in_force, mut since, mut disturbed, mut until) = (0_u32, None::<Time>, Duration::ZERO, from);
    let mut add = |begin: Time, end: Time| {
        let (begin, end) = (begin.max(until), end.min(to));
        if begin < end {
            disturbed += end.since(begin);
            until = end;
        }
    };
    for event in trace {
        match &event.what {
            TraceKind::FaultStarted { targets, .. } if is_meant(targets) => {
                in_force += 1;
                since.get_or_insert(event.at);
            }
            TraceKind::FaultEnded { targets, .. } if is_meant(targets) => {
                in_force = in_force.saturating_sub(1);
                if let Some(begun) = since.take_if(|_| in_force == 0) {
                    add(begun, event.at + aftermath);
                }
            }
            // What has no end of its own ends here.
            TraceKind::Phase(Phase::Healed) => {
                if let Some(begun) = since.take() {
                    add(begun, event.at + aftermath);
                }
                in_force = 0;
            }
            _ => {}
        }
    }
    if let Some(begun) = since {
        add(begun, to);
    }
    disturbed
}

#[cfg(test)]
mod tests {
    use faultline_protocol::observe::{
        BatchInfo, BrokerEvent, ControllerEvent, LogEvent, Observation, ReplicaEvent, ResponseEvent, TruncationReason,
    };
    use faultline_protocol::{BrokerEpoch, LeaderEpoch};
    use faultline_trace::machine_of;

    use super::*;

    fn orders() -> TopicPartition {
        TopicPartition::new("orders", 0)
    }

    /// A ghost that receives one fact each second.
    struct Told(Ghost, Time, i32);

    impl Told {
        /// Three active brokers. Broker 1 leads.
        fn new() -> Told {
            let mut ghost = Ghost::default();
            ghost.waiting.session_timeout = Duration::from_secs(9);
            ghost.waiting.lag_time_max = Duration::from_secs(30);
            let told = (1..=3).fold(Told(ghost, Time::ZERO, 0), |told, broker| told.fences(broker, false));
            told.changes(1, &[1, 2, 3])
        }

        fn observes(mut self, machine: &str, fact: Observation) -> Told {
            self.1 += Duration::from_secs(1);
            self.0.observe(self.1, machine.into(), &fact);
            self
        }

        fn fences(self, broker: i32, fenced: bool) -> Told {
            let (broker, broker_epoch) = (BrokerId(broker), BrokerEpoch(1));
            self.observes(
                "controller",
                Observation::Controller(ControllerEvent::Fenced { broker, broker_epoch, fenced }),
            )
        }

        /// Each change has epochs of its own.
        fn changes(mut self, leader: i32, isr: &[i32]) -> Told {
            self.2 += 1;
            let epochs = (self.2, self.2);
            self.observes("controller", faultline_testkit::partition_changed(orders(), leader, epochs, isr, false))
        }

        fn appends(self, broker: i32, offset: i64) -> Told {
            let at = Offset(offset);
            let batch =
                BatchInfo { base_offset: at, last_offset: at, leader_epoch: LeaderEpoch(1), crc: offset as u32 };
            let (as_leader, leader_epoch, sequences) = (broker == 1, LeaderEpoch(1), None);
            let appended = LogEvent::Appended { as_leader, leader_epoch, batches: [batch].to_vec().into(), sequences };
            self.observes(&machine_of(BrokerId(broker)), Observation::Log(orders(), appended))
        }

        /// Time goes by.
        fn waits(mut self, seconds: u64) -> Told {
            self.1 += Duration::from_secs(seconds);
            self.observes(
                "broker-1",
                Observation::Response(orders(), ResponseEvent::LatestOffset { offset: Offset(0) }),
            )
        }

        fn violations(&self) -> Vec<&'static str> {
            self.0.violations.iter().map(|violation| violation.name).collect()
        }
    }

    #[test]
    fn a_fenced_broker_leads_nothing_and_is_in_no_isr_but_as_its_last_member() {
        assert!(Told::new().fences(3, true).changes(1, &[1, 2]).waits(1).violations().contains(&"fenced-in-isr"));
        assert!(Told::new().changes(1, &[1, 2]).fences(3, true).waits(1).violations().is_empty());
        assert!(Told::new().changes(2, &[2, 3]).fences(2, true).waits(1).violations().contains(&"fenced-leader"));
        assert!(Told::new().changes(-1, &[1]).fences(1, true).waits(1).violations().is_empty(), "it is waited for");
    }

    #[test]
    fn nobody_waits_for_a_leader_once_a_member_of_the_isr_is_back() {
        let back = Told::new().changes(-1, &[3]).fences(3, true).fences(3, false);
        assert_eq!(back.waits(1).violations(), ["no-election"]);
        assert!(Told::new().changes(-1, &[3]).fences(3, true).fences(2, false).waits(1).violations().is_empty());
    }

    #[test]
    fn nobody_waits_for_a_leader_once_an_eligible_replica_is_back() {
        let waits_for = |elr: &[i32], last_known_leader: i32| {
            let mut told = Told::new().changes(-1, &[]).fences(3, true);
            let ghost = told.0.partition_mut(&orders());
            ghost.elr = elr.iter().copied().map(BrokerId).collect();
            ghost.last_known_leader = Some(BrokerId(last_known_leader));
            told
        };
        let back = |told: Told| told.fences(3, false).waits(1).violations();
        assert_eq!(back(waits_for(&[2, 3], 1)), ["no-election"]);
        assert_eq!(back(waits_for(&[], 3)), ["no-election"]);
        assert!(back(waits_for(&[2], 3)).is_empty(), "broker 2 is waited for");
        let cleared = Observation::Controller(ControllerEvent::ElrCleared { partition: orders() });
        assert!(back(waits_for(&[3], 3).observes("controller", cleared)).is_empty(), "nobody may lead any more");
    }

    #[test]
    fn only_an_orderly_stop_keeps_a_restarted_broker_eligible() {
        let registers = |mut told: Told| {
            told.0.partition_mut(&orders()).elr = vec![BrokerId(3)];
            let (broker, broker_epoch) = (BrokerId(3), BrokerEpoch(2));
            let registered = ControllerEvent::Fenced { broker, broker_epoch, fenced: true };
            told.observes("controller", Observation::Controller(registered)).waits(1).violations()
        };
        let away = || Told::new().changes(1, &[1]).fences(3, true);
        assert_eq!(registers(away()), ["unclean-in-elr"]);
        assert!(registers(away().observes("broker-3", Observation::Broker(BrokerEvent::CleanShutdown))).is_empty());
    }

    #[test]
    fn a_dead_broker_is_fenced_once_its_session_is_over_unless_the_controller_is_disturbed() {
        let died = || {
            let mut told = Told::new();
            told.0.stopped(told.1, "broker-3");
            told
        };
        assert!(died().waits(15).violations().is_empty());
        assert_eq!(died().waits(40).violations(), ["not-fenced"]);
        let mut disturbed = died();
        disturbed.0.waiting.controller_fault(disturbed.1, true);
        assert!(disturbed.waits(40).violations().is_empty());
    }

    #[test]
    fn a_follower_that_keeps_up_stays_in_the_isr() {
        let replica = |told: Told, event| told.observes("broker-1", Observation::Replica(orders(), event));
        let view = |pending| {
            let isr = vec![BrokerId(1), BrokerId(2)];
            ReplicaEvent::IsrView { maximal_isr: isr.clone(), isr, pending, refused: false }
        };
        let shrinks_after = |seconds| {
            let led = ReplicaEvent::BecameLeader { leader_epoch: LeaderEpoch(2), log_end: Offset(0), isr: Vec::new() };
            let fetched =
                replica(replica(Told::new().changes(1, &[1, 2]), led), view(false)).appends(1, 0).appends(2, 0);
            let committed = ReplicaEvent::HighWatermark { offset: Offset(1), as_leader: true, follower: None };
            let mut behind = replica(fetched, committed).appends(1, 1);
            behind.1 += Duration::from_secs(seconds);
            replica(behind, view(true)).violations()
        };
        assert_eq!(shrinks_after(20), ["isr-shrunk-early"]);
        assert!(shrinks_after(30).is_empty());
    }

    #[test]
    fn a_follower_truncates_only_a_few_times_for_one_leader() {
        let reason = TruncationReason::DivergingEpoch;
        let truncated = Observation::Log(orders(), LogEvent::Truncated { from: Offset(1), to: Offset(0), reason });
        let truncates = |told: Told| (0..150).fold(told, |told, _| told.observes("broker-2", truncated.clone()));
        assert_eq!(truncates(truncates(Told::new())).violations(), ["endless-truncation"]);
        let next =
            ReplicaEvent::BecameFollower { leader_epoch: LeaderEpoch(2), leader: BrokerId(3), log_end: Offset(0) };
        let follows_another = truncates(Told::new()).observes("broker-2", Observation::Replica(orders(), next));
        assert!(truncates(follows_another).violations().is_empty());
    }

    #[test]
    fn a_consumer_waits_only_for_records_that_are_not_committed_or_for_a_fault() {
        let at = |seconds: u64| Time::from_millis(seconds * 1_000);
        let event = |seconds, what| TraceEvent { at: at(seconds), machine: "broker-1".into(), what };
        let commits = |seconds, offset| {
            let moved = ReplicaEvent::HighWatermark { offset: Offset(offset), as_leader: true, follower: None };
            event(seconds, TraceKind::Observed(Observation::Replica(orders(), moved)))
        };
        let consumer = Name::of("consumer-1");
        let stood = Standstill { consumer, partition: orders(), position: Offset(5), from: at(10), to: at(300) };
        let stalled = |seconds| Some(Breach::ConsumerStalled { consumer, position: Offset(5), seconds });
        let check = |trace: &[TraceEvent]| stood.check(trace, Duration::ZERO);
        assert_eq!(check(&[commits(20, 6), commits(299, 7)]), stalled(280));
        assert_eq!(check(&[commits(20, 5), commits(299, 7)]), None, "there was nothing to read");
        let crash = |machine: &str, until| {
            let (index, targets) = (0, vec![machine.to_owned()]);
            let started = event(20, TraceKind::FaultStarted { index, targets: targets.clone() });
            [commits(20, 6), started, event(until, TraceKind::FaultEnded { index, targets })]
        };
        assert_eq!([check(&crash("broker-1", 30)), check(&crash("broker-1", 230))], [stalled(210), None]);
        assert_eq!([check(&crash("producer-1", 230)), check(&crash("consumer-1", 230))], [stalled(280), None]);
    }

    #[test]
    fn a_follower_that_stays_behind_leaves_the_isr() {
        let led = || {
            let led = ReplicaEvent::BecameLeader { leader_epoch: LeaderEpoch(2), log_end: Offset(0), isr: Vec::new() };
            Told::new().changes(1, &[1, 2]).observes("broker-1", Observation::Replica(orders(), led))
        };
        let after = |seconds: i64, follows: bool| {
            (0..seconds / 2).fold(led(), |told, offset| {
                let told = told.appends(1, offset);
                if follows { told.appends(2, offset) } else { told.waits(0) }
            })
        };
        assert_eq!(after(70, false).violations(), ["laggard-in-isr"]);
        assert!(after(40, false).violations().is_empty());
        assert!(after(70, true).violations().is_empty());
        // Each request of the leader meets an older one that is still under way, and is not sent.
        let views = |told: &mut Told, maximal: &[i32], pending| {
            let [isr, maximal_isr] = [&[1, 2], maximal].map(|ids| ids.iter().copied().map(BrokerId).collect());
            let view = ReplicaEvent::IsrView { isr, maximal_isr, pending, refused: false };
            told.0.observe(told.1, "broker-1".into(), &Observation::Replica(orders(), view));
        };
        let asks_for = |maximal: &[i32]| {
            (0..70).fold(led(), |told, offset| {
                let mut told = told.appends(1, offset);
                if offset % 10 == 5 {
                    views(&mut told, maximal, true);
                    views(&mut told, &[1, 2], false);
                }
                told
            })
        };
        assert!(asks_for(&[1, 2]).violations().is_empty());
        assert_eq!(asks_for(&[1, 2, 3]).violations(), ["laggard-in-isr"], "it asks for another replica to join");
    }
}
