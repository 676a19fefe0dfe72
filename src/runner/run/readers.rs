//! The end of healing: groups, consumers and programs read the remaining records.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_checker::Mark;
use faultline_checker::violation::ViolationKind;
use faultline_config::{ConsumerConfig, OffsetReset};
use faultline_protocol::{Offset, TopicPartition};
use faultline_scenario::{Role, Workload};
use faultline_trace::outcome::GROUP_PATIENCE;
use faultline_world::name::Name;

use super::progress::{Missing, Waited};
use super::supervisor::{OVERTIME_MAX, PHASE_MAX, Supervisor};
use crate::lifecycle::LOOK_INTERVAL;
use crate::member::Rest;
use crate::recorder::RunState;

/// An async program does not say when it has read everything, so it gets this time.
const PROGRAM_SETTLING: Duration = Duration::from_secs(60);
/// After a fetch has timed out, a member gets this time to find the leader and check its position.
const TRUNCATION_MARGIN: Duration = Duration::from_secs(15);
const REST_LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How far the groups have come when a wait for them ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupProgress {
    /// Some group has not become stable.
    Unsettled,
    /// All groups are stable, but some have not read to the end.
    Lagging,
    CaughtUp,
}

impl Supervisor {
    pub async fn await_readers(&self) {
        self.settle_groups().await;
        let were_idle = are_members_idle(&self.recorder.state());

        self.settle_share_groups().await;
        self.await_consumers().await;

        // A member may have got records meanwhile, and the final read must see its output.
        if were_idle && !are_members_idle(&self.recorder.state()) {
            Mark::LateWorkAwaited.hit();
            self.wait_at_most(PHASE_MAX, are_members_idle).await;
        }

        self.end_programs().await;
    }

    /// Waits until every group is stable and has read to the end. A group that fails to do so
    /// causes a violation.
    async fn settle_groups(&self) {
        let mut progress = self.await_groups().await;

        // A group seems done while a member is on its way, but that one may read everything again.
        if progress == GroupProgress::CaughtUp && self.expects_arrival() {
            self.await_arrivals().await;
            progress = self.await_groups().await;
        }

        if progress == GroupProgress::CaughtUp {
            self.await_done_groups().await;
        }
        let unfinished = self.unfinished_groups(&self.recorder.state());
        for group in unfinished {
            self.recorder.state().timeline.note_unfinished_group(group);
        }

        // Groups that never settle are not also blamed for their lag.
        let is_settled = progress != GroupProgress::Unsettled;
        let is_lagging = progress == GroupProgress::Lagging;
        let state = &mut *self.recorder.state();
        state.cluster.check_groups(self.testbed.now(), is_settled, !is_lagging);
        state.cluster.check_skips(&state.history);
        state.cluster.check_resignations(&self.variant);
        state.trace_violations();
    }

    /// Waits for the groups to become stable, to read to the end, and to finish their work.
    async fn await_groups(&self) -> GroupProgress {
        self.let_groups_notice_truncations().await;

        // A member waits for a whole rebalance timeout if its JoinGroup went to a machine without
        // power.
        let rebalance_timeout = self.member_configs().map(|config| config.max_poll_interval).max();
        let timeout = PHASE_MAX + rebalance_timeout.unwrap_or_default();
        let waited = self.await_progress(timeout, are_groups_settled, missing_owners).await;
        let progress = match waited {
            Waited::Done => self.await_groups_at_end().await,
            Waited::Hopeless | Waited::TimedOut => GroupProgress::Unsettled,
        };

        // A restarted member polls its uncommitted records again. If this wait times out, missing
        // output shows in the final read, and unfinished records do not count as skipped.
        if progress == GroupProgress::CaughtUp {
            self.wait_at_most(timeout, have_groups_finished).await;
        } else {
            self.wait_at_most(timeout, are_members_idle).await;
        }
        progress
    }

    /// The configurations of the consumers that are in a group.
    fn member_configs(&self) -> impl Iterator<Item = &ConsumerConfig> {
        let members = self.variant.consumers().filter(|(.., membership)| membership.is_some());
        members.map(|(_, config, _)| config)
    }

    /// Waits until the members that are on their way into a group can read. The session of a
    /// crashed predecessor may have to end first.
    async fn await_arrivals(&self) {
        let session = self.variant.consumers().map(|(_, config, _)| config.session_timeout).max();
        let deadline = self.testbed.now() + PHASE_MAX + session.unwrap_or_default();

        while self.expects_arrival() && self.testbed.now() < deadline {
            self.sleep(LOOK_INTERVAL).await;
        }
    }

    fn expects_arrival(&self) -> bool {
        self.recorder.state().roster.arrivals.values().any(|arrival| !arrival.has_failed)
    }

    pub fn note_unjoined_members(&self) {
        let state = &mut *self.recorder.state();
        for (&member, arrival) in &state.roster.arrivals {
            if !arrival.has_joined {
                state.timeline.note_unjoined(member);
            }
        }
    }

    /// Waits until every group is done, even one that promises no progress. It waits as long as the
    /// groups process new records, and at most [`OVERTIME_MAX`].
    async fn await_done_groups(&self) {
        let bound = self.testbed.now() + OVERTIME_MAX;
        let are_done = |state: &RunState| {
            // This is asked whenever a member comes to rest, and the first one at work decides it.
            self.rests(state).all(|(_, rest)| rest.is_some())
                && self.unfinished_groups(state).is_empty()
        };
        let processed = || self.recorder.state().cluster.groups.processed_sum();
        let longest_session = self.member_configs().map(|config| config.session_timeout).max();
        let patience = self.patience() + longest_session.unwrap_or_default();

        let mut most_processed = processed();
        let mut advanced_at = self.testbed.now();
        while self.testbed.now() < bound.min(advanced_at + patience) {
            // A rest ends by the clock, which wakes nobody.
            let is_done = self.wait_at_most(REST_LOOK_INTERVAL, are_done).await;
            if is_done || self.testbed.failure().is_some() {
                return;
            }
            if processed() > most_processed {
                most_processed = processed();
                advanced_at = self.testbed.now();
            }
        }
    }

    /// The consumer groups whose counts could still change. A group is done when its members are in
    /// it, own all its partitions, have read them to the end, and have committed all that they can.
    fn unfinished_groups(&self, state: &RunState) -> BTreeSet<Name> {
        let mut unfinished = BTreeSet::new();
        let mut unread = BTreeSet::new();
        let mut read = BTreeSet::new();

        for (workload, rest) in self.rests(state) {
            let Role::GroupMember { topics, membership, .. } = &workload.role else { continue };
            let group = Name::of(&membership.group);
            let Some(rest) = rest else {
                unfinished.insert(group);
                continue;
            };
            for partition in topics.iter().flat_map(|topic| state.cluster.partitions_of(topic)) {
                unread.insert((group, partition.plain()));
            }
            for &(partition, position) in &rest.positions {
                if is_at_end(state, state.topics.latest(partition), position) {
                    read.insert((group, partition));
                }
            }
        }

        unfinished.extend(unread.difference(&read).map(|(group, _)| *group));
        unfinished
    }

    /// Each deployed member, with its rest once it has committed all that it can.
    fn rests<'a>(
        &'a self,
        state: &'a RunState,
    ) -> impl Iterator<Item = (&'a Workload, Option<&'a Rest>)> {
        let is_member = |it: &&Workload| matches!(it.role, Role::GroupMember { .. });
        let members = self.variant.workloads.iter().filter(is_member);
        members.filter(|it| state.roster.deployed.contains(it.name.as_str())).map(|member| {
            let rest = state.roster.rests.get(member.name.as_str());
            (member, rest.filter(|rest| rest.committed_at <= self.testbed.now()))
        })
    }

    /// Lets the groups notice that their offsets name other records now. Until then, a position at
    /// or beyond the end of a log proves nothing. A member may first have to time out its fetch
    /// from a broker that lost power.
    async fn let_groups_notice_truncations(&self) {
        let Some(timeout) = self.member_configs().map(ConsumerConfig::fetch_deadline).max() else {
            return;
        };

        if self.recorder.state().cluster.has_reused_offsets() {
            let never_done = |_: &RunState| false;
            self.wait_at_most(PHASE_MAX.min(timeout + TRUNCATION_MARGIN), never_done).await;
        }
    }

    /// Waits for stable groups to read to the end. It waits as long as they advance, because a
    /// group that commits each record over a slow link can exceed any fixed timeout.
    async fn await_groups_at_end(&self) -> GroupProgress {
        let mut most_committed = self.recorder.state().cluster.groups.committed_sum();
        loop {
            let unread_before = unread_by_groups(&self.recorder.state());
            let is_at_end = |state: &RunState| unread_by_groups(state) == 0;
            match self.await_progress(self.patience(), is_at_end, missing_records).await {
                Waited::Done => return GroupProgress::CaughtUp,
                Waited::Hopeless => return GroupProgress::Lagging,
                Waited::TimedOut => {}
            }

            let has_read_more = unread_by_groups(&self.recorder.state()) < unread_before;
            let committed = self.recorder.state().cluster.groups.committed_sum();
            if !has_read_more && committed <= most_committed {
                return GroupProgress::Lagging;
            }

            Mark::RereadingMemberAwaited.hit_if(!has_read_more);
            most_committed = most_committed.max(committed);
        }
    }

    /// A group stands still if it does not advance for this long. A member may have just begun a
    /// long record.
    pub fn patience(&self) -> Duration {
        let members = self.variant.consumers().filter_map(|(.., membership)| membership);
        let longest = members.map(|member| member.processing + member.processing_spread).max();
        GROUP_PATIENCE.max(longest.unwrap_or_default() * 2)
    }

    /// Waits until the consumers without a group have read to the end. One that stops short of it
    /// causes a violation.
    async fn await_consumers(&self) {
        let mut consumers = Vec::new();
        for (name, config, membership) in self.variant.consumers() {
            if membership.is_none() && config.auto_offset_reset != OffsetReset::None {
                consumers.push(Name::of(name));
            }
        }
        if consumers.is_empty() {
            return;
        }

        let is_at_end = |state: &RunState| behind(state, &consumers).is_empty();
        let missing = |state: &RunState| Missing {
            violations: behind(state, &consumers),
            gauge: sum_of_positions(state),
        };

        // A consumer with small fetches may be slow, so the timeout is extended while it advances.
        loop {
            let before = sum_of_positions(&self.recorder.state());
            match self.await_progress(PHASE_MAX, is_at_end, missing).await {
                Waited::Done => return,
                Waited::Hopeless => break,
                Waited::TimedOut => {}
            }
            if sum_of_positions(&self.recorder.state()) <= before {
                break;
            }
            Mark::SlowConsumerAwaited.hit();
        }

        let mut state = self.recorder.state();
        for (partition, violation) in behind(&state, &consumers) {
            state.cluster.violate(self.testbed.now(), partition, violation);
        }
        state.trace_violations();
    }

    /// Gives programs time to read the remaining records, and then ends them before the final read.
    async fn end_programs(&self) {
        if self.programs.is_empty() {
            return;
        }

        self.sleep(PROGRAM_SETTLING).await;
        for workload in &self.variant.workloads {
            if self.programs.contains_key(workload.name()) {
                self.testbed.kill(workload.name());
            }
        }
    }
}

fn are_members_idle(state: &RunState) -> bool {
    state.cluster.groups.are_idle()
}

fn are_groups_settled(state: &RunState) -> bool {
    state.cluster.groups.are_settled()
}

fn have_groups_finished(state: &RunState) -> bool {
    let groups = &state.cluster.groups;
    groups.are_idle() && groups.are_settled() && groups.behind(&state.cluster).is_empty()
}

/// Groups that do not settle get no further time to read, so their records are missing too.
fn missing_owners(state: &RunState) -> Missing {
    let mut missing = missing_records(state);
    for (partition, _, violation) in state.cluster.groups.without_one_owner() {
        missing.violations.push((state.topics.latest(partition), violation));
    }
    missing
}

fn missing_records(state: &RunState) -> Missing {
    let groups = &state.cluster.groups;
    let behind = groups.behind(&state.cluster).into_iter();
    Missing {
        violations: behind.map(|(partition, _, violation)| (partition, violation)).collect(),
        gauge: groups.committed_sum(),
    }
}

fn unread_by_groups(state: &RunState) -> u64 {
    let behind = state.cluster.groups.behind(&state.cluster);
    behind.iter().map(|(_, unread, ..)| unread).sum()
}

fn sum_of_positions(state: &RunState) -> i64 {
    state.positions.values().map(|position| position.0).sum()
}

fn is_at_end(state: &RunState, partition: TopicPartition, position: Offset) -> bool {
    position >= state.cluster.readable_end(&partition)
        || state.cluster.has_nothing_from(&partition, position)
}

/// A violation for each partition that one of `consumers` has not read to its end.
fn behind(state: &RunState, consumers: &[Name]) -> Vec<(TopicPartition, ViolationKind)> {
    let mut violations = Vec::new();
    for (&(consumer, partition), &position) in &state.positions {
        let is_current = state.topics.latest(partition.plain()) == partition;
        if !is_current || !consumers.contains(&consumer) {
            continue;
        }

        if !is_at_end(state, partition, position) {
            violations.push((partition, ViolationKind::ConsumerBehind { consumer, position }));
        }
    }
    violations
}
