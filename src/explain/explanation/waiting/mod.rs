//! The mode of a wait at one moment, from what the client waited for and from the state of its
//! partition. The first fact that holds decides. `path` chooses the moments.
//!
//! This module starts from the client. `partitions` and `coordinators` look at the brokers, and
//! `links` at the network.

mod coordinators;
mod links;
mod partitions;
mod traffic;

use std::ops::Range;
use std::time::Duration;

use faultline_account::Period;
use faultline_config::{Acks, ReplicaSelector};
use faultline_protocol::{BrokerId, ErrorCode, topic_of};
use faultline_scenario::{Variant, Workload};
use faultline_statement::{Fact, Mode, Role};
use faultline_trace::{Awaited, OperationError, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::path::Blocker;
use crate::run::{ALL, host};
use crate::settings::Owner;

/// A response to a request that nothing holds up comes within this time.
pub(crate) const ROUND_TRIP: Duration = Duration::from_secs(1);
/// A shorter delay belongs to the routine of a cluster. The runner records no such wait either.
pub(crate) const ROUTINE: Duration = Duration::from_millis(200);
/// In a topic with more partitions, the wait of one is not traced to the others.
const SIBLINGS_MAX: i32 = 32;

/// The replicas that must work for a client to be served.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// The leader alone is enough, as with `acks=1`.
    Leader,
    /// The high watermark must advance, so the ISR must be large enough and keep up.
    Isr,
}

/// The coordinators that a client can wait for.
#[derive(Clone, Copy)]
pub(crate) enum CoordinatorOf {
    /// That of a member's group, which its producer looks for by itself.
    Offsets,
    Group,
    Transactions,
}

/// One wait of a client, as [`TraceKind::Waited`] has it.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    pub client: Name,
    pub partition: Option<Name>,
    pub awaited: Awaited,
    pub broker: Option<BrokerId>,
    pub error: Option<OperationError>,
    pub period: Period,
}

impl Wait {
    /// The part of this wait that belongs to a `delay`.
    ///
    /// A healthy client nearly always has some request in flight, and reports all of that time as
    /// one wait. Any other wait can outlast a record too, which has then failed.
    pub fn during(mut self, delay: Period) -> Self {
        if matches!(self.awaited, Awaited::Fetch | Awaited::Response) {
            self.period.from = self.period.from.max(delay.from);
        }
        self.period.until = self.period.until.min(delay.until);
        self
    }
}

impl IndexedRun<'_> {
    /// The wait of a client at one moment, in a partition or as a whole.
    pub(crate) fn wait(&self, client: Name, partition: Option<Name>, now: Time) -> Option<Wait> {
        let all = self.waits.get(&(client, partition))?;
        all.get(all.partition_point(|it| it.period.until < now))
            .copied()
            .filter(|it| it.period.has(now))
    }

    /// Whether a fault has held up the process of a client at some moment of a period.
    pub(crate) fn was_paused(&self, client: Name, period: Period) -> bool {
        self.holds_during((client, None), period)
            .any(|(_, hold)| period.within(Period { from: hold.from, until: hold.until }).is_some())
    }

    fn siblings(&self, partition: Name) -> Vec<Name> {
        let mut known = self.siblings.borrow_mut();
        known.entry(partition).or_insert_with(|| siblings(self.variant, partition)).clone()
    }

    /// The last request of a client among some events that a fault rejected, with this error or
    /// any.
    pub(crate) fn rejection(
        &self,
        client: Name,
        events: Range<usize>,
        error: Option<OperationError>,
    ) -> Option<usize> {
        let earlier = self.hits[..self.hits.partition_point(|at| *at < events.end)].iter().rev();
        earlier.copied().take_while(|at| *at >= events.start).find(|at| {
            let rejection =
                self.fault_of(*at).and_then(|index| self.variant.faults[index].action.rejection());
            self.machine(*at) == client
                && rejection.is_some_and(|it| error.is_none_or(|error| error == it.error.into()))
        })
    }

    /// The last rejection up to one moment of a wait that can have caused that wait.
    fn rejection_in(&self, wait: Wait, now: Time) -> Option<usize> {
        if matches!(wait.awaited, Awaited::Response | Awaited::Linger) {
            return None;
        }

        let since = self.round_trip_before(wait.period.from);
        self.rejection(wait.client, since..self.after(now), wait.error)
    }

    /// Whether a producer's wait is as long as its `retry.backoff.ms`, which is far above the
    /// default. A broker refuses a request for an id while it still fetches its block of ids.
    fn lasts_one_long_backoff(&self, wait: Wait) -> bool {
        let config = self.workload(wait.client).and_then(Workload::producer_config);
        config.is_some_and(|config| {
            config.retry_backoff > ROUND_TRIP * 3 / 2
                && wait.period.length().abs_diff(config.retry_backoff) < ROUND_TRIP / 2
        })
    }

    /// The first event of the round trip that ends at a time.
    pub(crate) fn round_trip_before(&self, time: Time) -> usize {
        self.during(Period::before(time, ROUND_TRIP)).start
    }

    /// Whether a client waits for a broker that it wrongly takes for the leader.
    fn waits_for_deposed_leader(&self, wait: Wait, partition: Name, now: Time) -> bool {
        let Some(broker) = wait.broker else { return false };
        let leads_at = |time| self.leader(partition, self.after(time)) == Some(broker);

        // With a selector, a consumer can also fetch from a follower on purpose (KIP-392).
        let has_selector = self.variant.cluster.config.replica_selector != ReplicaSelector::Leader;
        let is_meant_for_leader = if wait.awaited == Awaited::Fetch && has_selector {
            leads_at(wait.period.from)
        } else {
            self.states(partition, self.after(now)).iter().any(|it| it.leader == Some(broker))
        };
        is_meant_for_leader && !leads_at(now)
    }

    /// The replicas for which the acknowledgements of a producer wait.
    pub(crate) fn needs_of(&self, producer: Name) -> Needs {
        let config = self.workload(producer).and_then(Workload::producer_config);
        if config.is_none_or(|config| config.acks == Acks::All) {
            Needs::Isr
        } else {
            Needs::Leader
        }
    }

    /// Whether a producer has got an acknowledgement within the last round trip.
    fn is_getting_acks(&self, producer: Name, partition: Name, now: Time) -> bool {
        let lately = self.during(Period::before(now, ROUND_TRIP));
        self.partition_events(partition, lately).any(|(at, what)| {
            self.machine(at) == producer && matches!(what, TraceKind::Acked { .. })
        })
    }
}

/// The shortest time after which some link forgets an idle connection.
pub(crate) fn idle_limit(variant: &Variant) -> Option<Duration> {
    let limits = variant.cluster.links.iter().filter_map(|link| link.forgets_idle);
    limits.chain(variant.cluster.link.forgets_idle).min()
}

/// The partitions of a topic and those that faults add, unless they are too many to keep the events
/// of all.
pub(crate) fn siblings(variant: &Variant, partition: Name) -> Vec<Name> {
    let topic = variant.topics.iter().find(|it| it.name == topic_of(&partition));
    let Some(topic) = topic.filter(|it| it.partitions <= SIBLINGS_MAX) else { return Vec::new() };

    let mut partitions = Vec::new();
    for index in 0.. {
        let name = Name::from(format!("{}-{index}", topic.name));
        if index >= topic.partitions && variant.fault_that_adds(&name).is_none() {
            break;
        }
        partitions.push(name);
    }
    partitions
}

impl ExplanationBuilder<'_, '_> {
    /// Decides why a producer got no acknowledgement at one moment of a `period`.
    pub fn decide_producer_wait(
        &mut self,
        producer: Name,
        period: Period,
        now: Time,
    ) -> Option<Mode> {
        if let Some(mode) = self.decide_recorded_wait(producer, period, now) {
            return Some(mode);
        }

        // A user's program does not say what it waits for, and sends that fail at once wait for
        // nothing.
        let run = self.run;
        let first = run.during(period).start;
        let last_failure =
            run.partition_events(self.partition, first..run.after(now)).rfind(|(at, what)| {
                run.machine(*at) == producer
                    && matches!(what, TraceKind::Failed { .. } | TraceKind::Unknown { .. })
            });

        match last_failure {
            Some((at, _)) if run.trace[at].at < period.until => self
                .decide_error(at, first)
                .or_else(|| self.decide_obstacle(producer, period, run.trace[at].at))
                .or_else(|| self.decide_failed_wait(producer, period, run.trace[at].at)),
            _ => self.decide_obstacle(producer, period, now),
        }
    }

    /// An outage lasts from a failed send until the next acknowledgement. That time has the mode of
    /// the failure, but the timers of its wait have ended.
    fn decide_failed_wait(&mut self, producer: Name, period: Period, at: Time) -> Option<Mode> {
        let mode = self.decide_recorded_wait(producer, period, at.before(ROUTINE));
        self.blocker = Blocker::default();
        mode
    }

    /// Decides one moment of a single send's wait, which the errors of other sends do not explain.
    pub fn decide_send_wait(&mut self, producer: Name, period: Period, now: Time) -> Option<Mode> {
        self.decide_recorded_wait(producer, period, now)
            .or_else(|| self.decide_obstacle(producer, period, now))
    }

    /// Decides why a consumer did not get an acknowledged record, at one moment of a `period`.
    pub fn decide_reader_wait(&mut self, reader: Name, period: Period, now: Time) -> Option<Mode> {
        let run = self.run;
        if let Some(group) = run.group_of(reader) {
            return self.decide_group_wait(group, period, now);
        }
        if run.is_held_up(reader, now) {
            self.note_hold(reader, now);
            return Some(Mode::ClientPaused);
        }

        let wait = run.wait(reader, Some(self.partition), now);
        self.blocker.wait = wait;
        if let Some(wait) = wait
            && let Some(mode) = self.decide_client_wait(wait, Needs::Isr, now)
        {
            self.note_wait(wait.during(period));
            return Some(mode);
        }
        if run.workload(reader)?.reads_committed()
            && let Some(mode) = self.decide_open_transaction(now)
        {
            return Some(mode);
        }
        self.decide_unavailable(self.partition, now, Needs::Isr)
            .or_else(|| self.decide_rejection(wait?, now))
    }

    /// Decides the wait of a producer by what it has done, and by what it says that it waits for.
    fn decide_recorded_wait(&mut self, producer: Name, period: Period, now: Time) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        if let Some(crash) = run.crash_of(producer, run.after(now)) {
            return self.decide(crash, Mode::ProducerCrashed);
        }
        if run.is_held_up(producer, now) {
            self.note_hold(producer, now);
            return Some(Mode::ClientPaused);
        }

        if period.from + ROUND_TRIP < now && run.is_getting_acks(producer, partition, now) {
            if run.needs_of(producer) == Needs::Isr && self.note_slow_replication(now) {
                self.draft.with = Some(Mode::ProducerBacklog);
                return Some(Mode::WaitingForFollower);
            }

            self.note_pace(None, Period { from: run.outcome.started_at, until: period.from });
            let leader = run.leader(partition, run.after(now));
            let link_trouble = self.decide_link(producer, leader, period, now);
            if link_trouble.is_none()
                && let Some(leader) = leader
            {
                self.note_saturation([producer, host(leader)], period);
            }
            return Some(Mode::ProducerBacklog);
        }

        let needs = run.needs_of(producer);
        let Some(wait) = run.wait(producer, Some(partition), now).or(run.wait(producer, None, now))
        else {
            return self.decide_rest_of_transaction(producer, needs, now);
        };
        let mode = self
            .decide_client_wait(wait, needs, now)
            .or_else(|| self.decide_indirect_wait(wait, needs, now))
            .or_else(|| self.decide_rejection(wait, now));
        self.note_wait(wait.during(period));
        mode
    }

    /// A record of a transaction is acknowledged only with the commit. So it also waits while its
    /// producer waits in another partition.
    fn decide_rest_of_transaction(
        &mut self,
        producer: Name,
        needs: Needs,
        now: Time,
    ) -> Option<Mode> {
        let run = self.run;
        run.workload(producer)?.transactional_id()?;

        let mut others = run.siblings(self.partition).into_iter();
        let wait = others.find_map(|other| run.wait(producer, Some(other), now))?;
        self.blocker.wait = Some(wait);
        self.decide_indirect_wait(wait, needs, now)
    }

    /// Decides the wait of a producer by its partition, and by its link to the leader.
    fn decide_obstacle(&mut self, producer: Name, period: Period, now: Time) -> Option<Mode> {
        let run = self.run;
        let leader = run.leader(self.partition, run.after(now));
        self.decide_unavailable(self.partition, now, run.needs_of(producer))
            .or_else(|| self.decide_link(producer, leader, period, now))
    }

    /// Decides the wait of a producer whose own partition works.
    fn decide_indirect_wait(&mut self, wait: Wait, needs: Needs, now: Time) -> Option<Mode> {
        let run = self.run;
        let is_transactional = run.workload(wait.client)?.transactional_id().is_some();
        if is_transactional
            && let Some(mode) =
                self.decide_coordinator(wait.client, CoordinatorOf::Transactions, wait.period, now)
        {
            return Some(mode);
        }

        // A broker handles one request of a connection at a time, and a transaction needs all of
        // its partitions.
        for other in run.siblings(self.partition) {
            let leader = run.leader(other, run.after(now));
            let is_shared = wait.awaited == Awaited::Response && leader == wait.broker;
            if (is_shared || is_transactional)
                && let Some(mode) = self.decide_unavailable(other, now, needs)
            {
                return Some(mode);
            }
        }

        match wait.error.and_then(OperationError::code) {
            Some(ErrorCode::OutOfOrderSequenceNumber) => {
                let since = run.round_trip_before(wait.period.from);
                Some(self.decide_sequence_error(wait.client, since..run.after(now)))
            }
            Some(ErrorCode::ConcurrentTransactions) => Some(Mode::TransactionStillCompleting),
            _ if wait.awaited == Awaited::ProducerId && run.lacks_controller(now) => {
                self.note_controllers(now);
                Some(Mode::NoController)
            }
            _ if wait.awaited == Awaited::ProducerId && run.lasts_one_long_backoff(wait) => {
                self.note_duration(Owner::Client(wait.client), "retry.backoff.ms");
                Some(Mode::ClientTimer)
            }
            _ => None,
        }
    }

    /// Whether a transaction that no coordinator knows has written to the partition. It never ends,
    /// and a member cannot fetch its committed offset while a transaction has one pending
    /// (KIP-447).
    fn has_hanging_transaction(&self, wait: Period, now: Time) -> bool {
        self.run.outcome.violations.iter().any(|violation| {
            let written = violation.ruling.exemption().and_then(|exemption| exemption.event());
            violation.subject.partition().is_some_and(|own| own.name == self.partition)
                && violation.ruling.cause() == Some(faultline_checker::Cause::NotVerified)
                && written.is_some_and(|event| event.0 < self.run.after(now))
                && violation.at <= wait.until
        })
    }

    /// Decides a wait by a rejection of any age. One that is older than a round trip may have
    /// ended, so callers first look for other reasons.
    pub fn decide_rejection(&mut self, wait: Wait, now: Time) -> Option<Mode> {
        let hit = self.run.rejection_in(wait, now)?;
        self.follow(hit);
        Some(Mode::RequestRejected)
    }

    /// Decides the waits that producers and consumers have in common.
    pub fn decide_client_wait(&mut self, wait: Wait, needs: Needs, now: Time) -> Option<Mode> {
        use Awaited::*;
        let run = self.run;
        let Wait { client, period, .. } = wait;

        // A backoff belongs to the rejection with which it began, however long it lasts.
        if let Some(hit) = run.rejection_in(wait, now)
            && (wait.awaited == Backoff || hit >= run.round_trip_before(now))
        {
            return self.decide_rejection(wait, now);
        }

        let timer = match wait.awaited {
            Transaction
                if let Some(mode) =
                    self.decide_coordinator(client, CoordinatorOf::Transactions, period, now) =>
            {
                return Some(mode);
            }
            Offsets => return self.decide_coordinator(client, CoordinatorOf::Offsets, period, now),
            Coordinator | Commit => {
                return self.decide_coordinator(client, CoordinatorOf::Group, period, now);
            }
            CommittedOffset => {
                let mode = self.decide_coordinator(client, CoordinatorOf::Group, period, now);
                if mode.is_none() && self.has_hanging_transaction(period, now) {
                    return Some(Mode::HangingTransaction);
                }
                return mode.or_else(|| self.decide_pending_offsets(wait, now));
            }
            Linger => Some("linger.ms"),
            // With Kafka's defaults, no backoff is this long.
            Backoff if period.length() > ROUND_TRIP * 3 / 2 => Some("retry.backoff.ms"),
            _ => None,
        };
        if let Some(key) = timer {
            self.note_duration(Owner::Client(client), key);
            return Some(Mode::ClientTimer);
        }

        // A backoff belongs to the error with which it began.
        let now = if wait.awaited == Backoff { period.from } else { now };
        self.decide_wait_for_leader(wait, needs, now)
    }

    /// Decides a wait by the state of the partition, and by the client's way to its leader.
    fn decide_wait_for_leader(&mut self, wait: Wait, needs: Needs, now: Time) -> Option<Mode> {
        use Awaited::*;
        let run = self.run;
        let partition = self.partition;
        let Wait { client, period, .. } = wait;

        let Some(state) = run.state(partition, run.after(now)) else {
            return Some(Mode::TopicMissing);
        };
        let asks_leader =
            wait.broker.is_none_or(|broker| state.leader.is_none_or(|leader| leader == broker));
        if asks_leader && let Some(mode) = self.decide_unavailable(partition, now, needs) {
            return Some(mode);
        }

        let began = run.since(partition, run.after(now), |it| it.leader == state.leader)?;
        if run.waits_for_deposed_leader(wait, partition, now) {
            self.note_missing_response(wait, now);
            return self.decide_missed_leader(wait, began, now);
        }
        if let Some(mode) = self.decide_link(client, wait.broker.or(state.leader), period, now) {
            return Some(mode);
        }

        // The connection to a broker that has lost power stays open, although nobody is behind it.
        let stop = run.stop(wait.broker, run.after(now)).filter(|at| {
            run.trace[*at].at + ROUND_TRIP >= period.from || wait.broker != state.leader
        });
        if let Some(stop) = stop {
            return self.decide(stop, Mode::ClientMissesLeader);
        }

        match wait.awaited {
            // The client connects to a follower on purpose, so the leader does not matter.
            Connection if !asks_leader => None,
            Leader | Connection | Metadata => {
                // A rejection from before the election does not explain a search for this leader.
                if run.rejection_in(wait, now).is_some_and(|hit| hit > began) {
                    return self.decide_rejection(wait, now);
                }
                self.decide_missed_leader(wait, began, now)
            }
            Response => self.decide_idle_connection(client, wait.broker?, period).or_else(|| {
                // A request waits behind all that its leader has yet to receive and to replicate.
                let leader = host(wait.broker?);
                let links =
                    state.isr.iter().map(|it| [leader, host(*it)]).chain([[client, leader]]);
                let full = links.rev().find(|ends| run.is_saturated(*ends, period))?;
                self.note_saturation(full, period);
                Some(Mode::SaturatedLink)
            }),
            _ => None,
        }
    }

    /// Decides the wait of a client that has not found the leader since its `election`. If it
    /// cannot reach that leader, finding it would not help.
    fn decide_missed_leader(&mut self, wait: Wait, election: usize, now: Time) -> Option<Mode> {
        let run = self.run;
        if let Some(leader) = run.leader(self.partition, run.after(now))
            && let Some(cut) = run.cut_that_prolongs(wait, leader, now)
        {
            self.note_steps([election]);
            return self.decide(cut, Mode::ClientCutOff);
        }
        self.decide(election, Mode::ClientMissesLeader)
    }

    /// Adds what a client reports about its wait. The report is left out if the client's process
    /// was paused meanwhile, because the client could not know that.
    pub fn note_wait(&mut self, wait: Wait) {
        self.blocker.wait = Some(wait);
        self.when_told(move |explanation| explanation.tell_wait(wait));
    }

    fn tell_wait(&mut self, Wait { client, partition, awaited, broker, error, period }: Wait) {
        let run = self.run;
        let from_ms = run.ms(period.from);
        let until_ms = run.ms(period.until);
        if from_ms >= until_ms {
            return;
        }

        if run.was_paused(client, period) {
            return;
        }

        let error = error.map(|error| error.to_string());
        let total_ms = until_ms - from_ms;
        let fact =
            Fact::Waited { client, partition, awaited, broker, error, from_ms, until_ms, total_ms };
        self.say(Role::Cause, fact);
    }

    /// Says how many records came in a period, and how many were acknowledged or processed.
    pub fn note_pace(&mut self, group: Option<Name>, period: Period) {
        self.when_told(move |explanation| explanation.tell_pace(group, period));
    }

    fn tell_pace(&mut self, group: Option<Name>, period: Period) {
        let run = self.run;
        let partition = self.partition;
        let from_ms = run.ms(period.from);
        let until_ms = run.ms(period.until);
        let members = group.map(|it| run.members(it));

        let events = run.partition_events(partition, ALL);
        let is_within = |(at, _): &(usize, &TraceKind)| {
            (from_ms..=until_ms).contains(&run.ms(run.trace[*at].at))
        };
        let is_done = |(at, what): &(usize, &TraceKind)| match &members {
            Some(members) => {
                matches!(what, TraceKind::Processed { .. }) && members.contains(&run.machine(*at))
            }
            None => matches!(what, TraceKind::Acked { .. }),
        };
        let done = events.clone().filter(is_done).filter(is_within).count() as u64;
        let sends = events.filter(|(_, what)| matches!(what, TraceKind::Sent { .. }));
        let sent = sends.filter(is_within).count() as u64;

        if done > 0 && sent > done {
            self.say(Role::Cause, Fact::Pace { partition, group, from_ms, until_ms, sent, done });
        }
    }
}
