//! Follows the causes of an event: by the link that it has recorded, or by the reason in its own
//! fields.

use std::time::Duration;

use faultline_config::{Heartbeats, OffsetReset};
use faultline_protocol::observe::{EndedBy, LogStartReason, RebalanceReason};
use faultline_protocol::{BrokerId, ErrorCode, ResetReason, TopicPartition, topic_of};
use faultline_scenario::{Action, AdminAction, ClockAction, DiskAction, ProcessAction, Workload};
use faultline_statement::{Fact, Law, Role};
use faultline_trace::{Awaited, DecisionReason, MemberEvent, OperationError, TraceKind};
use faultline_world::name::Name;
use faultline_world::sim::DiskFault;

use crate::obstacles::Effect;
use crate::run::{Period, host};
use crate::settings::{Owner, backdating};
use crate::story::Story;

impl Story<'_, '_> {
    /// Adds an event as a cause, and then its own causes.
    pub fn follow(&mut self, at: usize) {
        let run = self.run;
        if !self.followed.insert(at) || run.trace.get(at).is_none() {
            return;
        }
        let (machine, fact) = (run.machine(at), run.fact(at));
        self.show(Role::Cause, at);
        if let Some(index) = run.fault_of(at) {
            self.told.root.push(index + 1);
            self.told.is_known = true;
            // A stop says all about its fault, unless the broker returns as another one.
            let does_more = matches!(
                run.variant.faults[index].action,
                Action::Process(ProcessAction::ChangeId { .. } | ProcessAction::ChangeAddress)
            );
            if does_more || !matches!(fact, Some(Fact::Stopped { .. } | Fact::MessageHit { .. })) {
                self.follow_all(
                    run.faults(at)
                        .map(|(start, ..)| start)
                        .find(|start| run.fault_of(*start) == Some(index)),
                );
            }
            return;
        }
        match (fact, run.cause_of(at)) {
            (
                Some(
                    Fact::Elected { partition, .. }
                    | Fact::Leaderless { partition, .. }
                    | Fact::Isr { partition, .. },
                ),
                Some(decision),
            ) => self.decision(partition, at, decision),
            (_, Some(cause)) if !matches!(run.trace[cause].what, TraceKind::Process { .. }) => {
                self.follow(cause)
            }
            (Some(fact), _) => self.reason(at, machine, fact),
            (None, _) => {}
        }
    }

    /// Returns whether there was an event.
    pub fn follow_all(&mut self, events: impl IntoIterator<Item = usize>) -> bool {
        let mut has_any = false;
        for at in events {
            self.follow(at);
            has_any = true;
        }
        has_any
    }

    fn reason(&mut self, at: usize, machine: Name, fact: Fact) {
        use DiskFault::{Full, ReadFail, SyncFail, WriteFail};
        let run = self.run;
        match fact {
            Fact::LogDirFailed { halts } => {
                let fails = |action: &Action| {
                    matches!(
                        action,
                        Action::Disk {
                            what: DiskAction::Fault(Full { .. } | ReadFail | SyncFail | WriteFail),
                            ..
                        }
                    )
                };
                self.struck(machine, at, at, fails);
                if halts {
                    self.note(Law::StaysDown);
                }
            }
            Fact::LogStartMoved { partition, reason, .. } => self.deletion(at, partition, reason),
            Fact::TopicDeleted { partition } => {
                _ = self
                    .requested(at, partition, |it| matches!(it, AdminAction::DeleteTopic { .. }))
            }
            Fact::OffsetExpired { .. } => {
                self.set_by(Owner::Cluster, "offsets.retention.minutes", at)
            }
            Fact::PositionReset { partition, from, reason, .. } => {
                self.reset(at, partition, from, reason)
            }
            Fact::Rebalanced { client, reason, .. } => {
                self.rebalance(at, Name::of(&client), reason)
            }
            Fact::PollOverdue => self.overdue(at, machine),
            Fact::ReadFailed { .. } => {
                _ = self.rejected(
                    machine,
                    Period::before(run.trace[at].at, crate::waiting::ROUND_TRIP),
                    None,
                )
            }
            Fact::TransactionDecided { by: EndedBy::Successor | EndedBy::Timeout, .. }
            | Fact::Resumed { .. }
            | Fact::Program { .. } => self.told.is_known = true,
            Fact::MemberEnded { .. } => {
                self.told.is_known |= run
                    .workload(machine)
                    .and_then(Workload::membership)
                    .is_some_and(|it| it.ending.is_some())
            }
            _ => {}
        }
    }

    /// Follows the faults of a kind that were in force on a machine between two events. Returns
    /// whether there are any.
    pub fn struck(
        &mut self,
        machine: Name,
        from: usize,
        until: usize,
        is_of_kind: impl Fn(&Action) -> bool,
    ) -> bool {
        let run = self.run;
        let is_hit = |target: &String| target.split(':').next() == Some(&machine);
        let has_fired = |start: &usize| {
            run.outcome.faults.iter().any(|it| Some(it.index) == run.fault_of(*start))
        };
        let starts = run
            .faults(until)
            .filter(|(_, action, targets)| is_of_kind(action) && targets.iter().any(is_hit))
            .map(|(at, ..)| at);
        self.follow_all(
            starts
                .filter(has_fired)
                .filter(|start| run.fault_end(*start).is_none_or(|end| from <= end)),
        )
    }

    /// Follows the faults that had put a machine's clock off by at least so much between two
    /// events.
    pub fn skewed(&mut self, machine: Name, from: usize, until: usize, least: Duration) {
        let run = self.run;
        for (start, action, _) in
            run.faults(until).filter(|(.., targets)| targets.iter().any(|it| **it == *machine))
        {
            let end = run.fault_end(start).map_or(until, |end| end.min(until));
            let skew = match *action {
                Action::Clock(ClockAction::Drift { drift_ppm }) => {
                    run.period(start, end).length().mul_f64(drift_ppm.abs() as f64 / 1e6)
                }
                _ if end < from => continue,
                Action::Clock(ClockAction::Step { by_ns } | ClockAction::Strobe { by_ns, .. }) => {
                    Duration::from_nanos(by_ns.unsigned_abs())
                }
                Action::Clock(ClockAction::Freeze) => run.period(start, end).length(),
                _ => continue,
            };
            self.follow_all((skew >= least).then_some(start));
        }
    }

    /// Follows the operator's request of a kind that is in force for a partition. Returns whether
    /// there is one.
    pub fn requested(
        &mut self,
        before: usize,
        partition: Name,
        is_of_kind: impl Fn(&AdminAction) -> bool,
    ) -> bool {
        let concerns = |request: &AdminAction| match request {
            AdminAction::DeleteTopic { topic } | AdminAction::CreatePartitions { topic, .. } => {
                topic == topic_of(&partition)
            }
            _ => request
                .partitions_of()
                .zip(TopicPartition::parse(&partition))
                .is_none_or(|(of, id)| id.is_of(of)),
        };
        let requests = self.run.faults(before).filter(
            |(_, action, _)| matches!(action, Action::Admin(it) if is_of_kind(it) && concerns(it)),
        );
        self.follow_all(requests.map(|(at, ..)| at).max())
    }

    /// Follows the first request of a client that a fault rejected in a period. Returns whether
    /// there is one.
    pub fn rejected(
        &mut self,
        client: Name,
        period: Period,
        error: Option<OperationError>,
    ) -> bool {
        let run = self.run;
        let rejection = |at: usize| run.variant.faults[run.fault_of(at)?].action.rejection();
        let mut events = run.life(client, run.during(period)).map(|(at, _)| at);
        self.follow_all(events.find(|at| {
            rejection(*at).is_some_and(|it| error.is_none_or(|error| error == it.error.into()))
        }))
    }

    /// Follows the decision behind a change of a partition.
    fn decision(&mut self, partition: Name, change: usize, at: usize) {
        let (run, config) = (self.run, &self.run.variant.cluster.config);
        let (now, &TraceKind::Decided { reason, broker }) = (run.trace[at].at, &run.trace[at].what)
        else {
            return;
        };
        let has_successor =
            run.state(partition, change + 1).is_some_and(|state| state.leader.is_some());
        self.show(
            if reason == DecisionReason::SessionExpired && has_successor {
                Role::Cause
            } else {
                Role::Step
            },
            at,
        );
        match (reason, broker.map(host)) {
            (DecisionReason::SessionExpired, Some(broker)) => {
                self.silenced(
                    [broker, run.machine(at)],
                    Period::before(now, config.broker_session_timeout),
                );
                self.mention(Owner::Cluster, "broker.session.timeout.ms");
            }
            (DecisionReason::Registered | DecisionReason::LogDirFailed, Some(broker)) => {
                let down = run
                    .between([broker; 2], run.period(at, at))
                    .find(|it| it.effect == Effect::Breaks);
                self.follow_all(down.map(|it| it.event));
            }
            (DecisionReason::ShuttingDown, Some(broker)) => {
                let asks = |action: &Action, targets: &[String]| {
                    *action == Action::Process(ProcessAction::ControlledShutdown)
                        && targets.iter().any(|it| **it == *broker)
                };
                self.follow_all(
                    run.faults(at)
                        .filter(|(_, action, targets)| asks(action, targets))
                        .map(|(at, ..)| at)
                        .max(),
                );
            }
            (DecisionReason::IsrRequest, Some(leader)) => {
                let Some((before, after)) =
                    run.state(partition, change).zip(run.state(partition, change + 1))
                else {
                    return;
                };
                if before.replicas != after.replicas {
                    self.requested(at, partition, is_reassignment);
                }
                for follower in before
                    .isr
                    .iter()
                    .filter(|it| !after.isr.contains(it) && after.replicas.contains(it))
                {
                    self.held_up(
                        [leader, host(*follower)],
                        Period::before(now, config.replica_lag_time_max),
                    );
                    self.mention(Owner::Cluster, "replica.lag.time.max.ms");
                }
            }
            (DecisionReason::Reassignment, _) => _ = self.requested(at, partition, is_reassignment),
            (DecisionReason::Unregistered, _) => {
                _ = self.requested(at, partition, |it| {
                    matches!(
                        it,
                        AdminAction::UnregisterBroker(id) if Some(BrokerId(*id as i32)) == broker
                    )
                })
            }
            (DecisionReason::PreferredElection, _) => {
                if !self
                    .requested(at, partition, |it| matches!(it, AdminAction::ElectPreferred { .. }))
                {
                    self.by_rule(Law::PreferredLeader);
                }
            }
            // The other decisions elect a leader because there was none.
            _ => _ = self.follow_all(run.since(partition, change, |state| state.leader.is_none())),
        }
    }

    /// Follows the changes that took replicas out of the ISR, for those that are outside it before
    /// an event.
    pub fn out_of_sync(
        &mut self,
        partition: Name,
        before: usize,
        counts: impl Fn(BrokerId) -> bool,
    ) {
        let run = self.run;
        let replicas = run
            .state(partition, before)
            .into_iter()
            .flat_map(|state| &state.replicas)
            .filter(|it| counts(**it));
        self.follow_all(replicas.filter_map(|replica| {
            run.since(partition, before, |state| !state.isr.contains(replica))
        }));
    }

    fn deletion(&mut self, at: usize, partition: Name, reason: LogStartReason) {
        let run = self.run;
        match reason {
            LogStartReason::DeleteRecords => {
                _ = self
                    .requested(at, partition, |it| matches!(it, AdminAction::DeleteRecords { .. }))
            }
            LogStartReason::RetentionSize => {
                self.set_by(Owner::Topic(partition), "retention.bytes", at)
            }
            LogStartReason::RetentionTime => {
                self.set_by(Owner::Topic(partition), "retention.ms", at);
                self.note(Law::RetentionByTimestamp);
                let Some(topic) = run.topic(partition) else { return };
                let retention = Duration::from_millis(
                    topic
                        .effective_config(&run.variant.cluster.config)
                        .log
                        .retention_ms
                        .unsigned_abs(),
                );
                let producers = run.variant.workloads.iter().filter(|it| {
                    matches!(it, Workload::Produce { .. }) && it.topic() == topic.name
                });
                for producer in producers
                    .clone()
                    .filter(|it| backdating(it).is_some_and(|age| age >= retention / 2))
                {
                    self.set_by(Owner::Client(Name::of(producer.name())), "timestamp-offset", at);
                }
                for machine in producers.map(|it| Name::of(it.name())).chain([run.machine(at)]) {
                    self.skewed(machine, 0, at, retention / 2);
                }
            }
            LogStartReason::Leader => {}
        }
    }

    fn reset(&mut self, at: usize, partition: Name, position: i64, reason: ResetReason) {
        let (run, reader) = (self.run, self.run.machine(at));
        let just_before = Period::before(run.trace[at].at, crate::waiting::ROUND_TRIP);
        if reason != ResetReason::Truncation {
            // A jump to the end also passes the records that are still there.
            let jumps = match run.workload(reader) {
                Some(Workload::Consume { config, .. }) => {
                    config.auto_offset_reset == OffsetReset::Latest
                }
                Some(Workload::Produce { .. }) | None => false,
            };
            self.setting(
                if jumps { Role::Cause } else { Role::Note },
                Owner::Client(reader),
                "auto.offset.reset",
            );
            if self.rejected(reader, just_before, Some(ErrorCode::OffsetOutOfRange.into()))
                || self.deleted_unread(reader, position, at)
            {
                return;
            }
        }
        // The log has lost the last record that the consumer read.
        let read = run
            .outcome
            .timeline
            .records()
            .filter(|it| it.partition == partition && it.offset == Some(position - 1));
        let first = read
            .filter_map(|it| run.copy(partition, it.value?, it.offset))
            .find(|copy| copy.event.0 < at);
        if let Some(copy) =
            first.filter(|copy| run.fate(partition, copy).event().is_some_and(|lost| lost < at))
        {
            self.fate(&copy);
        }
    }

    fn rebalance(&mut self, at: usize, member: Name, reason: RebalanceReason) {
        let run = self.run;
        let Some(Workload::Consume { config, .. }) = run.workload(member) else { return };
        let session =
            config.session_timeout.max(run.variant.cluster.config.groups.consumer_session_timeout);
        let silence = Period::before(run.trace[at].at, session);
        let leaves = |what: &TraceKind| {
            matches!(what, TraceKind::Member(MemberEvent::Ended { .. } | MemberEvent::PollOverdue))
        };
        let departure = run
            .life(
                member,
                run.during(Period::before(silence.until, session + crate::waiting::ROUND_TRIP)),
            )
            .filter(|(_, what)| leaves(what))
            .map(|(at, _)| at)
            .max();
        match reason {
            RebalanceReason::SessionExpired => {
                self.mention(Owner::Client(member), "session.timeout.ms");
                if config.group_instance_id.is_some() && departure.is_some() {
                    self.note(Law::StaticStays);
                }
                let silence = Period::before(silence.until, config.session_timeout);
                // A new coordinator begins the session when it takes over. The member may still
                // await the old one.
                let takeover = Period::before(silence.until, config.session_timeout * 2);
                let is_told = self.follow_all(departure)
                    || self.held_up([member, run.machine(at)], silence)
                    || self.rejected(member, silence, None)
                    || self.coordinator(member, false, takeover);
                if !is_told
                    && config.client.heartbeats == Heartbeats::BetweenRecords
                    && self.busy(member, silence, |it| it == Awaited::Processing)
                {
                    self.by_rule(Law::HeartbeatsBetweenRecords);
                }
            }
            RebalanceReason::JoinOverdue | RebalanceReason::RevocationOverdue
                if departure.is_none() =>
            {
                self.overdue(at, member)
            }
            RebalanceReason::Joined
                if !run
                    .life(member, 0..at)
                    .any(|(_, what)| matches!(what, TraceKind::Joined { .. })) =>
            {
                self.told.is_known = true
            }
            _ => _ = self.follow_all(departure),
        }
    }

    /// Tells what kept a member from its poll.
    fn overdue(&mut self, at: usize, member: Name) {
        let Some(Workload::Consume { config, .. }) = self.run.workload(member) else { return };
        let period = Period::before(self.run.trace[at].at, config.max_poll_interval);
        if self.held_up([member; 2], period)
            || self.busy(member, period, crate::waiting::is_of_application)
        {
            self.set_by(Owner::Client(member), "max.poll.interval.ms", at);
        }
    }
}

fn is_reassignment(request: &AdminAction) -> bool {
    matches!(request, AdminAction::Reassign { .. } | AdminAction::CancelReassignment { .. })
}
