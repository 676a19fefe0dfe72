//! Why a group kept a record waiting, or could not commit.

use std::collections::BTreeMap;
use std::ops::Range;

use faultline_account::Period;
use faultline_protocol::observe::RebalanceReason::SessionExpired;
use faultline_protocol::topic_of;
use faultline_statement::{Fact, Mode, Role};
use faultline_timeline::groups::Wait as RecordWait;
use faultline_trace::history::EventType;
use faultline_trace::{Awaited, Handling, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;
use rustc_hash::FxHashMap;

use super::is_end;
use super::work::{Failure, removal, settled_share};
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::run::ALL;
use crate::settings::Owner;
use crate::waiting::{CoordinatorOf, Needs, ROUND_TRIP, Wait, siblings};

/// Whether the wait of a whole member keeps it from the partition in which it has another wait.
fn blocks(of_member: &Wait, in_partition: &Wait) -> bool {
    use Awaited::*;
    let is_busy = matches!(of_member.awaited, Processing | Commit | Transaction | Offsets | Output);
    let needs_member = matches!(in_partition.awaited, Poll | CommittedOffset);
    of_member.client == in_partition.client && (is_busy || needs_member)
}

/// If several members wait, the one with the lowest rank explains the wait of the group.
fn rank(wait: &Wait) -> u8 {
    match wait.awaited {
        Awaited::Coordinator => 0,
        Awaited::Rebalance => 1,
        Awaited::Restart => 2,
        _ => 3,
    }
}

fn is_start(what: &TraceKind) -> bool {
    matches!(what, TraceKind::Process { .. })
}

fn is_read_failure(what: &TraceKind) -> bool {
    matches!(what, TraceKind::ReadFailed { .. })
}

impl IndexedRun<'_> {
    /// The event until which a record has waited for its producer.
    pub(crate) fn end_of_send(&self, wait: RecordWait) -> usize {
        wait.acked.map_or(wait.from, |acked| acked.clamp(wait.from, wait.until.max(wait.from)))
    }

    /// The last send of a record before it was written. A stage sends an output again if the first
    /// member has failed, or has aborted its transaction.
    pub(crate) fn last_send(&self, partition: Name, wait: RecordWait) -> usize {
        if self.group_of(self.machine(wait.sent)).is_none() {
            return wait.sent;
        }

        let send = TraceKind::Sent { partition, value: wait.value };
        let mut events = self.partition_events(partition, wait.sent..self.end_of_send(wait));
        events.rfind(|(_, what)| **what == send).map_or(wait.sent, |(at, _)| at)
    }

    /// The group's last failure before an event, if its record is neither done nor going to be
    /// skipped.
    fn unfinished_failure(&self, group: Name, partition: Name, before: usize) -> Option<Failure> {
        let work = self.work(group, partition);
        let last = *work.failures[..work.failures.partition_point(|it| it.at < before)].last()?;
        if work.first_processing(last.offset).is_some_and(|(_, done)| done < before) {
            return None;
        }

        let skip =
            work.failure(last.offset, |then| matches!(then, Handling::Skip | Handling::DeadLetter));
        if skip.is_some() { None } else { Some(last) }
    }

    /// The same, if no later record of the partition can pass that one.
    pub(crate) fn blocking_failure(
        &self,
        group: Name,
        partition: Name,
        before: usize,
    ) -> Option<Failure> {
        let failure = self.unfinished_failure(group, partition, before);
        failure.filter(|failure| matches!(failure.then, Handling::Crash | Handling::Retry))
    }

    /// A long backlog asks this at each of its pieces.
    pub(super) fn first_eviction(&self, member: Name, events: Range<usize>) -> Option<usize> {
        let mut known = self.evictions.borrow_mut();
        let all = known.entry(member).or_insert_with(|| {
            let own = self.machine_events(member, ALL).map(|(at, _)| at);
            own.filter(|at| self.eviction_mode(*at, member).is_some()).collect()
        });
        all.iter().copied().find(|at| events.contains(at))
    }

    /// The wait that keeps some `readers` from a partition, and their wait in that partition.
    fn wait_among(&self, readers: &[Name], partition: Name, now: Time) -> [Option<Wait>; 2] {
        let in_partition = readers.iter().find_map(|it| self.wait(*it, Some(partition), now));
        // The wait of a whole member comes first if it keeps the member from this partition.
        let of_member = readers
            .iter()
            .filter_map(|member| self.wait(*member, None, now))
            .filter(|wait| in_partition.is_none_or(|in_partition| blocks(wait, &in_partition)))
            .min_by_key(rank);
        [of_member.or(in_partition), in_partition]
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides one moment of the wait of a record. Until its acknowledgement, it waits for its
    /// producer.
    pub fn decide_record_wait(&mut self, group: Name, wait: RecordWait, now: Time) -> Option<Mode> {
        let run = self.run;
        let written = run.end_of_send(wait);
        if now < run.trace[written].at {
            let sent = run.last_send(self.partition, wait);
            let period = run.period(sent.max(wait.from), written);
            return self.decide_producer_wait(run.machine(sent), period, now);
        }

        let period = run.period(written, wait.until.max(written));
        let holder = run.former_owner(group, self.partition, wait, now);
        holder
            .and_then(|member| self.decide_member(member, period, now))
            .or_else(|| self.decide_group_wait(group, period, now))
    }

    /// Decides why a group did not process the next record of the explanation's partition, at one
    /// moment of a `period`.
    pub fn decide_group_wait(&mut self, group: Name, period: Period, now: Time) -> Option<Mode> {
        if self.run.is_share_group(group) {
            return self.decide_share_wait(group, period, now);
        }
        if let Some(mode) = self.decide_wait_of_members(group, period, now) {
            return Some(mode);
        }

        // A record in a retry topic holds up no other, so it decides only if the members are free.
        let failure = self.run.unfinished_failure(group, self.partition, self.run.after(now))?;
        if failure.then != Handling::RetryTopic {
            return None;
        }
        self.note_failure(group, failure);
        Some(Mode::WaitingInRetryTopic)
    }

    /// Decides the wait of a share group by those waits of its members that apply to it.
    pub fn decide_wait_of_share_members(
        &mut self,
        group: Name,
        period: Period,
        now: Time,
    ) -> Option<Mode> {
        use Mode::*;
        match ExplanationBuilder::scratch(self.run, self.partition)
            .decide_wait_of_members(group, period, now)
        {
            None => self.decide_share_backlog(group, now),
            // These are about owners and commits, which a share group does not have.
            Some(Rebalance | DeadMember | SessionExpired | NewPartitionUnseen) => None,
            Some(ConsumerBacklog) => {
                // One member is busy. That explains nothing if another could take the record.
                let is_free = |member: &Name| {
                    self.run.wait(*member, Some(self.partition), now).is_some()
                        && self.run.wait(*member, None, now).is_none()
                };
                if self.run.members(group).iter().any(is_free) {
                    return self
                        .decide_share_backlog(group, now)
                        .or_else(|| self.decide_unavailable(self.partition, now, Needs::Leader));
                }

                // The trial above has dropped its evidence, so this decides again to note it.
                self.decide_wait_of_members(group, period, now);
                self.decide_share_backlog(group, now).or(Some(ShareBacklog))
            }
            Some(_) => self.decide_wait_of_members(group, period, now),
        }
    }

    /// Adds a failure, and the first failure on the same record.
    fn note_failure(&mut self, group: Name, last: Failure) {
        let work = self.run.work(group, self.partition);
        let first = work.failure(last.offset, |_| true).unwrap_or(last.at);
        self.follow_all([last.at, first]);
        self.set_decisive(first);
    }

    /// Decides the wait of a group by what its members wait for.
    fn decide_wait_of_members(&mut self, group: Name, period: Period, now: Time) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let at = run.after(now);
        if !run.is_share_group(group)
            && let Some(failure) = run.blocking_failure(group, partition, at)
        {
            self.note_failure(group, failure);
            return Some(Mode::RecordBlocksPartition);
        }

        // While the partition has an owner, the waits of other members do not matter.
        let members =
            run.owner(group, partition, now).map_or_else(|| run.members(group), |it| vec![it]);
        let mut readers = members.clone();
        readers.retain(|it| run.workload(*it).is_some_and(|it| it.has_topic(topic_of(&partition))));
        let [wait, in_partition] = run.wait_among(&readers, partition, now);

        if in_partition.is_none()
            && wait.is_none_or(|it| it.awaited != Awaited::Coordinator)
            && let Some(mode) = members.iter().find_map(|it| self.decide_silent_member(*it, now))
        {
            if let Some(wait) = wait.filter(|it| it.awaited == Awaited::Rebalance) {
                self.note_wait(wait);
            }
            return Some(mode);
        }

        match wait {
            Some(wait) => self.decide_wait_of_member(wait, in_partition.is_some(), period, now),
            None => self.decide_unowned(readers, now),
        }
    }

    /// Decides what holds one member up, as a whole or in the explanation's partition.
    pub fn decide_member(&mut self, member: Name, period: Period, now: Time) -> Option<Mode> {
        if self.run.is_held_up(member, now) {
            self.note_hold(member, now);
            return Some(Mode::ClientPaused);
        }

        let [wait, in_partition] = self.run.wait_among(&[member], self.partition, now);
        self.decide_wait_of_member(wait?, in_partition.is_some(), period, now)
    }

    /// Decides one `wait` of a member. It `has_partition` if it also reports a wait there.
    pub fn decide_wait_of_member(
        &mut self,
        wait: Wait,
        has_partition: bool,
        period: Period,
        now: Time,
    ) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let member = wait.client;
        let group = run.group_of(member)?;
        if run.is_held_up(member, now) {
            self.note_hold(member, now);
            return Some(Mode::ClientPaused);
        }

        self.note_wait(wait.during(period));
        match wait.awaited {
            Awaited::Resume => Some(Mode::ConsumerNotRunning),
            Awaited::Restart | Awaited::Seek => self.decide_unowned(vec![member], now),
            Awaited::Rebalance => self.decide_rebalance(&run.members(group), wait, now),
            Awaited::Processing | Awaited::Poll
                if !has_partition && run.variant.fault_that_adds(&partition).is_some() =>
            {
                self.decide_unowned(vec![member], now)
            }
            Awaited::Processing | Awaited::Poll => {
                self.decide_busy_member(group, wait, period, now)
            }
            Awaited::Output => self.decide_waiting_output(wait.client, now),
            Awaited::Commit | Awaited::Transaction | Awaited::Offsets => {
                self.decide_committing_member(wait, period, now)
            }
            _ => self
                .decide_client_wait(wait, Needs::Isr, now)
                .or_else(|| self.decide_fetch(wait, now))
                .or_else(|| self.decide_rejection(wait, now)),
        }
    }

    /// Decides why a member waits for its group to rebalance.
    pub fn decide_member_wait(&mut self, member: Name, now: Time) -> Option<Mode> {
        let members = self.run.members(self.run.group_of(member)?);
        let wait = self.run.wait(member, None, now)?;
        self.note_wait(wait);

        let of_silent_member = members.iter().find_map(|it| self.decide_silent_member(*it, now));
        of_silent_member.or_else(|| self.decide_rebalance(&members, wait, now))
    }

    fn decide_rebalance(&mut self, members: &[Name], wait: Wait, now: Time) -> Option<Mode> {
        // A rebalance that continues long after its coordinator has moved has its own reason.
        let whole = wait.period;
        let lately = Period::before(now, ROUND_TRIP).within(whole)?;
        let wait = Wait { awaited: Awaited::Coordinator, period: lately, ..wait };
        if let Some(mode) = self.decide_client_wait(wait, Needs::Isr, now) {
            if mode == Mode::CoordinatorFoundLate {
                self.note_timeout_of_join(wait.client, whole);
            }
            return Some(mode);
        }
        if let Some(mode) = self.decide_rejection(wait, now) {
            return Some(mode);
        }

        let mut waits = members.iter().filter_map(|member| self.run.wait(*member, None, now));
        if let Some(busy) = waits.find(|wait| wait.awaited == Awaited::Processing) {
            let own = self.blocker.wait;
            self.note_wait(busy);
            self.blocker.wait = own;
        }
        Some(Mode::Rebalance)
    }

    /// A JoinGroup to a silent coordinator waits for longer than the rebalance timeout, and that
    /// leaves no event. This names the setting if the `whole` wait of a member has lasted so long.
    fn note_timeout_of_join(&mut self, member: Name, whole: Period) {
        let Some(config) = self.run.workload(member).and_then(|it| it.consumer_config()) else {
            return;
        };

        let deadline = config.join_deadline();
        if deadline > config.max_poll_interval.max(config.request_timeout)
            && whole.length() >= deadline
        {
            self.note_duration(Owner::Client(member), "max.poll.interval.ms");
        }
    }

    /// Decides the wait of a record whose member is processing other records.
    fn decide_busy_member(
        &mut self,
        group: Name,
        wait: Wait,
        period: Period,
        now: Time,
    ) -> Option<Mode> {
        let run = self.run;
        let member = wait.client;

        // A member that has lost its partitions cannot commit, so its work is for nothing. That
        // ends when it gets the partition again.
        if !run.is_share_group(group) {
            let gain = run.last_gain(group, self.partition, member, now);
            let from = gain.map_or(period.from, |gain| gain.max(period.from));
            let until = wait.period.until.min(period.until).max(now);
            if let Some(at) = run.first_eviction(member, run.during(Period { from, until })) {
                return self.decide_eviction(at, member);
            }
        }
        if let Some(mode) = self.decide_outlasted(member, wait.period) {
            return Some(mode);
        }

        self.note_pace(Some(group), Period { from: run.outcome.started_at, until: period.from });
        self.when_told(move |explanation| explanation.tell_hot_key(member));
        self.when_told(move |explanation| explanation.tell_uneven_assignment(group, member, now));
        self.when_told(move |explanation| {
            explanation.tell_rejected_member(group, member, run.after(now))
        });
        Some(Mode::ConsumerBacklog)
    }

    /// Decides why the output of a member is not written. It waits in other partitions than the
    /// one of this explanation.
    fn decide_waiting_output(&mut self, member: Name, now: Time) -> Option<Mode> {
        let run = self.run;
        let output = run.workload(member)?.output()?;
        let first = Name::from(format!("{}-0", output.topic));
        let mut all = [first].into_iter().chain(siblings(run.variant, first));
        let wait = all.find_map(|partition| run.wait(member, Some(partition), now))?;

        let mode = match wait.awaited {
            Awaited::Offsets => {
                self.decide_coordinator(member, CoordinatorOf::Offsets, wait.period, now)
            }
            Awaited::Transaction => {
                self.decide_coordinator(member, CoordinatorOf::Transactions, wait.period, now)
            }
            _ => self.decide_unavailable(wait.partition?, now, Needs::Isr),
        };
        mode.or_else(|| self.decide_silent_broker(wait, now))
    }

    /// Decides the wait of a record whose member is committing offsets or a transaction.
    fn decide_committing_member(&mut self, wait: Wait, period: Period, now: Time) -> Option<Mode> {
        if let Some(mode) = self.decide_client_wait(wait, Needs::Isr, now) {
            return Some(mode);
        }
        if let Some(mode) = self.decide_rejection(wait, now) {
            return Some(mode);
        }

        // A member that commits after every few records spends most of its time on that. Each
        // commit is then short, and earlier records are processed meanwhile.
        if wait.period.length() >= ROUND_TRIP {
            return None;
        }
        let run = self.run;
        let events = run.during(Period { until: now, ..period });
        let is_busy = run.partition_events(self.partition, events).rev().any(|(at, what)| {
            matches!(what, TraceKind::Processed { .. }) && run.machine(at) == wait.client
        });
        if is_busy { Some(Mode::ConsumerBacklog) } else { None }
    }

    /// Decides if the coordinator is waiting for the session of this member to expire.
    pub fn decide_silent_member(&mut self, member: Name, now: Time) -> Option<Mode> {
        let run = self.run;
        let at = run.after(now);
        let (owner, key, session) = run.session(member)?;
        let expiry = run.first_event(member, at..run.after(now + session), |what| {
            removal(what, member) == Some(SessionExpired)
        })?;

        let death = run.death(member, at, expiry);
        if let Some(thrown) = death.and_then(|ended| run.cause_of(ended))
            && matches!(run.trace[thrown].what, TraceKind::ReadFailed { lacks_position: true, .. })
        {
            // The end of its session would not help, because its successor fails in the same way.
            self.follow(thrown);
            return Some(Mode::NoResetPolicy);
        }

        let mode = match death {
            Some(ended) => self.decide(ended, Mode::DeadMember)?,
            None if run.is_held_up(member, now) => {
                self.note_hold(member, now);
                Mode::SessionExpired
            }
            // It is still alive now, and its session expires only because it dies later.
            None if run.death(member, expiry, expiry).is_some() => return None,
            None => Mode::SessionExpired,
        };
        self.blocker.timer = run.timer_behind(expiry, &member);
        self.follow_all(self.blocker.timer);
        self.note_setting(owner, key, at);
        self.decide(expiry, mode)
    }

    /// Decides why none of these members reads the partition.
    fn decide_unowned(&mut self, members: Vec<Name>, now: Time) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let at = run.after(now);

        // An error has stopped a member, and no member has started since.
        let last_start = members.iter().filter_map(|it| run.last_event(*it, 0..at, is_start)).max();
        let member_failure =
            members.iter().filter_map(|it| run.last_event(*it, 0..at, is_read_failure)).max();
        let partition_failure = run
            .among(run.read_failures.get(&partition), 0..at)
            .rfind(|(at, _)| members.contains(&run.machine(*at)))
            .map(|(at, _)| at);
        if let Some(failed) = member_failure.max(partition_failure)
            && Some(failed) > last_start
        {
            self.follow(failed);
            let hit = run.rejection(run.machine(failed), last_start?..failed, None);
            self.follow_all(hit);
            return Some(match run.trace[failed].what {
                TraceKind::ReadFailed { lacks_position: true, .. } => Mode::NoResetPolicy,
                TraceKind::ReadFailed { is_corrupt: true, .. } if hit.is_none() => {
                    Mode::CorruptRecord
                }
                TraceKind::ReadFailed { partition: None, .. } if hit.is_none() => {
                    Mode::MemberRejected
                }
                // Any other error is the one that a broker has returned.
                _ => Mode::RequestRejected,
            });
        }

        // No member is running.
        let starts_or_ends = members
            .iter()
            .filter_map(|it| run.last_event(*it, 0..at, |what| is_start(what) || is_end(what)))
            .collect_vec();
        if starts_or_ends.iter().all(|at| is_end(&run.trace[*at].what)) {
            self.follow_all(starts_or_ends.into_iter().max());
            return Some(Mode::ConsumerNotRunning);
        }

        // A fault has added the partition, and no member has noticed it yet.
        let work = run.work(run.group_of(members[0])?, partition);
        if work.placements.first().is_some_and(|placed| placed.at < at) {
            return None;
        }
        self.draft.root.push(run.variant.fault_that_adds(&partition)? + 1);
        let has_watcher = run.workload(members[0])?.library_with("watch.partitions").is_some();
        let key = if has_watcher { "watch.partitions" } else { "metadata.max.age.ms" };
        self.note_duration(Owner::Client(members[0]), key);
        Some(Mode::NewPartitionUnseen)
    }

    /// Decides why a working leader returns no records.
    fn decide_fetch(&mut self, wait: Wait, now: Time) -> Option<Mode> {
        let workload = self.run.workload(wait.client)?;
        let config = workload.consumer_config()?;
        if workload.reads_committed()
            && let Some(mode) = self.decide_open_transaction(now)
        {
            return Some(mode);
        }
        if wait.awaited != Awaited::Fetch || config.fetch_min_bytes <= 1 {
            return None;
        }

        self.note_client_setting(wait.client, "fetch.min.bytes");
        self.note_duration(Owner::Client(wait.client), "fetch.max.wait.ms");
        Some(Mode::ClientTimer)
    }

    /// Names a member that the group has rejected, and that so takes no work from the `busy` one.
    fn tell_rejected_member(&mut self, group: Name, busy: Name, before: usize) {
        let run = self.run;
        for member in run.members(group).into_iter().filter(|member| *member != busy) {
            let rejection = run
                .machine_events(member, 0..before)
                .rfind(|(_, what)| matches!(what, TraceKind::ReadFailed { partition: None, .. }));
            if let Some((at, _)) = rejection {
                self.follow(at);
                return;
            }
        }
    }

    /// Names a member that could have taken one of the partitions of the `busy` one. The range
    /// assignor divides each topic by itself, so the first members get the remainders of all.
    fn tell_uneven_assignment(&mut self, group: Name, busy: Name, now: Time) {
        let run = self.run;
        if run.workload(busy).is_none_or(|it| it.topics().len() == 1) {
            return;
        }
        let Some(owned) = settled_share(run, busy, now) else { return };

        let mut shares = Vec::new();
        for member in run.members(group) {
            if run.workload(member).is_some_and(|it| it.has_topic(topic_of(&self.partition)))
                && let Some(share) = settled_share(run, member, now)
            {
                shares.push((share, member));
            }
        }

        if let Some((other_owned, other)) = shares.into_iter().min_by_key(|(share, _)| *share)
            && other_owned + 1 < owned
        {
            let at_ms = run.ms(now);
            let fact = Fact::UnevenAssignment { client: busy, owned, other, other_owned, at_ms };
            self.say(Role::Cause, fact);
        }
    }

    /// Names a key, or the lack of one, that gives a partition far more than its share of the
    /// sends. That matters only if other members could share the work.
    fn tell_hot_key(&mut self, member: Name) {
        let run = self.run;
        let partition = self.partition;
        let Some(partitions) = run.topic(partition).map(|it| it.partitions as usize) else {
            return;
        };
        let is_shared =
            partitions > 1 && run.group_of(member).is_some_and(|it| run.members(it).len() > 1);
        if !is_shared {
            return;
        }

        let mut counts = FxHashMap::<Name, usize>::default();
        let mut keys = BTreeMap::<Option<&str>, usize>::new();
        for call in run.outcome.history.iter().filter(|it| it.kind == EventType::Invoke) {
            for send in call.sends() {
                *counts.entry(send.key).or_default() += 1;
                if send.key == partition {
                    *keys.entry(send.record_key).or_default() += 1;
                }
            }
        }
        counts.retain(|other, _| topic_of(other) == topic_of(&partition));
        let total: usize = counts.values().sum();

        // A key is hot with twice the share of a partition, or with two thirds of all sends.
        if let Some((key, sends)) =
            keys.into_iter().find(|(_, sends)| *sends > 1 && sends * partitions.max(3) >= total * 2)
        {
            self.say(
                Role::Cause,
                Fact::HotKey { partition, key: key.map(str::to_owned), sends, total },
            );
        }
    }
}
