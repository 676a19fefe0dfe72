//! The incidents of members and producers.

use std::time::Duration;

use faultline_config::{Acks, Commits, Stores};
use faultline_scenario::{
    Action, CommitStyle, Danger, Expectation, Fault, FaultKind, NetworkAction, ProcessAction, Role,
    Roll, Target, When, Workload,
};
use faultline_trial::limits::is_upper_limit;
use faultline_verdict::Metric;
use faultline_world::sim::Direction;
use itertools::Itertools as _;

use super::schedule::{Preparation, Schedule, client, failure, lost_produce, restart};
use super::{MOMENT, Planner};
use crate::lengths::{LENGTH_MAX, Lengths};
use crate::own::incidents::focus::Focus;

/// The time for which a deployment takes each member away.
const DEPLOYED_IN: Duration = Duration::from_secs(20);

/// The load lasts for the turns of so many members. Further turns only repeat them.
const TURNS_MAX: u32 = 3;

impl<'a> Planner<'a> {
    /// The state in which the failure of a client does most harm, if its own work brings that
    /// about. A user's program shows none.
    pub(super) fn danger_of(&self, client: &Workload) -> Option<Danger> {
        match &client.role {
            _ if client.program().is_some() => None,
            _ if client.transactional_id().is_some() => Some(Danger::OpenTransaction),
            Role::GroupMember { config, membership, .. } => match membership.commit {
                CommitStyle::Before => Some(Danger::EarlyCommit),
                _ if config.enable_auto_commit && config.commits() == Commits::BeforeReturn => {
                    Some(Danger::EarlyCommit)
                }
                CommitStyle::Automatic | CommitStyle::Checkpoint => Some(Danger::UncommittedWork),
                CommitStyle::After | CommitStyle::Transaction => None,
            },
            _ => None,
        }
    }

    /// Lets a schedule wait for the danger of a client, if it has one.
    pub(super) fn at_danger_of(
        &self,
        of: &Workload,
        schedule: Schedule,
        focus: &Focus,
    ) -> Schedule {
        let Some(danger) = self.danger_of(of) else { return schedule };
        let mut aimed = schedule.awaiting(client(of), danger, focus);

        // An idle client has no danger.
        if self.own_focus(of).is_none() {
            aimed.aim = None;
        }
        aimed
    }

    /// The runs in which a schedule takes a client away: one for each of its dangers.
    pub(super) fn at_each_danger_of(
        &self,
        client: &Workload,
        schedule: Schedule,
        focus: &Focus,
    ) -> Vec<Schedule> {
        let mut schedules = vec![self.at_danger_of(client, schedule.clone(), focus)];
        if self.is_unsent_output_dangerous(client) && !self.shows_retry(client, &schedule.faults[0])
        {
            schedules.push(schedule.awaiting_unsent_output(client, focus));
        }
        schedules
    }

    /// Whether a limited delay includes the failover of a stage only if its output has not left it.
    /// An open transaction does not hold up a group that also reads aborted records.
    fn is_unsent_output_dangerous(&self, stage: &Workload) -> bool {
        let Some(output) = stage.output() else { return false };
        if self.has_slow_links || stage.program().is_some() || self.own_focus(stage).is_none() {
            return false;
        }

        let is_limited = |group: &str| {
            self.variant.expect.iter().any(|it| {
                is_upper_limit(it) && is_about(it, Metric::ProcessingDelay, group, &output.topic)
            })
        };
        let mut readers = self.variant.workloads.iter().filter(|it| it.has_topic(&output.topic));
        readers.any(|reader| {
            !reader.reads_committed() && reader.membership().is_some_and(|it| is_limited(&it.group))
        })
    }

    /// Whether the retry of a lost request would add more than a tenth to a fault that the process
    /// of a `stage` survives. The run would then judge that request, which is not tolerated.
    fn shows_retry(&self, stage: &Workload, fault: &Fault) -> bool {
        let is_survived = matches!(
            fault.action,
            Action::Process(ProcessAction::Pause) | Action::Network(NetworkAction::Isolate)
        );

        // The long and the short plan must have the same runs, so the short one decides.
        let Lengths { servers, consumers, .. } = Lengths::without_standstill(self.variant);
        let length = if fault.held_clients(self.variant).is_empty() { servers } else { consumers };
        is_survived && stage.output().is_some_and(|it| it.config.retry_backoff * 10 > length)
    }

    /// The client itself fails, when it has a danger or else when a record has reached it.
    fn failures_of(&self, kind: FaultKind, workload: &Workload, length: Duration) -> Vec<Schedule> {
        let focus = self.focus_of(workload);
        let fault = failure(kind, client(workload), self.at_work(workload, &focus), length);
        self.at_each_danger_of(workload, Schedule::new(vec![fault], focus.at + length), &focus)
    }

    /// The moment for a client that [has no danger](Self::danger_of) to wait for: a user's program,
    /// a plain producer, or a member that commits after its work. The first append of a transaction
    /// takes three trips, and a record needs two to its reader.
    pub(super) fn at_work(&self, workload: &Workload, focus: &Focus) -> (When, Duration) {
        let trips = if workload.transactional_id().is_some() { 3 } else { 2 };
        let work = workload.membership().map_or(Duration::ZERO, |it| it.processing / 2);
        focus.start_after(self.variant.linger() + self.trip * trips + work)
    }

    pub(super) fn deployments(&self) -> Vec<Schedule> {
        let away = self.variant.tolerance.as_ref().and_then(|tolerance| tolerance.clients_away);
        let down = away.map_or(DEPLOYED_IN, |away| away.min(DEPLOYED_IN));

        let mut schedules = Vec::new();
        for member in self.busy_members() {
            let focus = self.focus_of(member);
            let group = group_of(member);
            let turns = (self.members_of(group).count() as u32).min(TURNS_MAX);

            let roll = ProcessAction::RollingRestart(Roll { down, interval: None });
            let target = Target::Group(group.clone());
            let roll = Fault::generated(focus.start(), roll, Some(target), None);
            schedules.push(Schedule::new(vec![roll], focus.at + (down + MOMENT) * turns));
        }
        schedules
    }

    pub(super) fn lost_responses(&self) -> Vec<Schedule> {
        let mut schedules = Vec::new();
        for (producer, focus) in self.distinct_producers() {
            if producer.producer_config().is_some_and(|config| config.acks == Acks::Zero) {
                continue;
            }

            let fault = lost_produce(Direction::Response, producer, focus.start());
            schedules.push(Schedule::new(vec![fault], focus.at));
        }
        schedules
    }

    /// Names the kind for the title, if only members may crash.
    pub(super) fn kind_of_client_crash(&self) -> Option<FaultKind> {
        let has_member = !self.busy_members().is_empty();
        let is_of_members = has_member && !self.tolerates(FaultKind::ClientCrash);
        if is_of_members { Some(FaultKind::MemberCrash) } else { None }
    }

    pub(super) fn client_crashes(&self) -> Vec<Schedule> {
        let mut schedules = Vec::new();
        for member in self.busy_members() {
            schedules.extend(self.failures_of(FaultKind::Crash, member, self.lengths.consumers));
            schedules.push(self.restart_at_work(member));

            // Races need slow links, and there the waits that aim a crash do not count.
            if self.has_slow_links {
                schedules.extend(self.restart_within_batch(member));
                schedules.extend(self.restart_after_output(member));
                schedules.extend(self.restart_after_early_commit(member));
            } else {
                schedules.extend(self.absences(member));
            }
        }

        for (producer, _) in self.distinct_producers() {
            schedules.extend(self.failures_of(FaultKind::Crash, producer, self.lengths.producers));
        }
        schedules
    }

    /// A member is away from before its first commit. If any client may crash, so is its whole
    /// group, which is also away for a long time.
    fn absences(&self, member: &Workload) -> Vec<Schedule> {
        let focus = self.focus_of(member);
        let consumers = self.lengths.consumers;
        let before_commit = |target| {
            let at_once = (When::At(member.start + self.timeouts.short / 10), Duration::ZERO);
            let length = (focus.at.saturating_sub(member.start) + MOMENT).min(consumers);
            let crash = failure(FaultKind::Crash, target, at_once, length);
            Schedule::new(vec![crash], focus.at + self.session_of(member))
        };

        let mut schedules = vec![before_commit(client(member))];
        if self.members_of(group_of(member)).count() > 1 {
            let group = Target::Group(group_of(member).clone());
            let crash = failure(FaultKind::Crash, group.clone(), focus.start(), consumers);
            schedules.push(Schedule::new(vec![crash], focus.at + consumers));
            schedules.push(before_commit(group));
        }
        schedules
    }

    /// The time after which a group has given up the former process of a member.
    fn session_of(&self, member: &Workload) -> Duration {
        let own = member.consumer_config().map(|config| config.session_timeout);
        let of_brokers = self.variant.cluster.config.groups.consumer_session_timeout;
        own.unwrap_or_default().max(of_brokers).min(self.lengths.servers)
    }

    /// The waits after a restart count also for the only member of a group.
    fn restart_at_work(&self, member: &Workload) -> Schedule {
        let focus = self.focus_of(member);
        self.at_danger_of(member, self.restart(member, &focus), &focus)
    }

    fn restart(&self, member: &Workload, focus: &Focus) -> Schedule {
        let restart = restart(member, self.at_work(member, focus));
        Schedule::new(vec![restart], focus.until + self.session_of(member))
    }

    /// A member that commits after each poll has uncommitted work only within a batch, which a
    /// pause collects.
    fn restart_within_batch(&self, member: &Workload) -> Option<Schedule> {
        let Role::GroupMember { config, membership, .. } = &member.role else { return None };
        let takes_time = !(membership.processing + membership.processing_spread).is_zero();
        if membership.commit != CommitStyle::After || !takes_time || member.program().is_some() {
            return None;
        }

        // A member that outlasts its session loses the batch.
        let focus = self.focus_of(member);
        let session = config.session_timeout.saturating_sub(config.heartbeat_interval);
        let longest = (session.min(config.max_poll_interval) / 2).min(self.lengths.consumers);
        let length = (focus.until - focus.at).min(longest);
        let pause = failure(FaultKind::Pause, client(member), focus.start(), length);

        let until = focus.until + MOMENT + 2 * membership.processing;
        let resumed = Focus { at: focus.at + length, until, ..focus };
        let restart = self.restart(member, &resumed);
        let aimed = restart.awaiting(client(member), Danger::UncommittedWork, &resumed);
        Some(Schedule { preparation: Some(Preparation::WholeBatch), ..aimed.with(pause) })
    }

    /// A stage has written its output, and has yet to commit its input.
    fn restart_after_output(&self, member: &Workload) -> Option<Schedule> {
        let focus = self.focus_in(&member.output()?.topic, member)?;
        if member.membership()?.commit == CommitStyle::Transaction || member.program().is_some() {
            return None;
        }

        let restart = self.restart(member, &focus);
        Some(restart.awaiting(client(member), Danger::UncommittedWork, &focus))
    }

    /// A busy member is nearly always at work, so its next commit passes a record that is not done.
    /// Under a thin load, each record has to take longer for that.
    fn restart_after_early_commit(&self, member: &Workload) -> Option<Schedule> {
        let Role::GroupMember { config, membership, topics } = &member.role else { return None };
        let is_limited = |limit| topics.iter().any(|it| limits_skips(limit, &membership.group, it));
        if !can_commit_early(member) || !self.variant.expect.iter().any(is_limited) {
            return None;
        }

        let mut focus = self.focus_of(member);
        let workers = self.members_of(&membership.group).count() * membership.workers;
        let work = focus.between_records * workers as u32 * 3 / 2;

        let two_commits = 2 * config.auto_commit_interval;
        if config.enable_auto_commit && two_commits < LENGTH_MAX {
            focus.until += two_commits;
        }
        focus.until += 2 * MOMENT;

        let restart = Schedule { ends_at: focus.until, ..self.restart(member, &focus) };
        let aimed = restart.awaiting(client(member), Danger::EarlyCommit, &focus);
        Some(Schedule { slow_work: Some((member.name.clone(), work)), ..aimed })
    }

    pub(super) fn client_freezes(&self) -> Vec<Schedule> {
        let mut schedules = Vec::new();
        for member in self.busy_members() {
            schedules.extend(self.failures_of(FaultKind::Pause, member, self.lengths.consumers));
        }
        for (producer, _) in self.distinct_producers() {
            if producer.transactional_id().is_some() {
                schedules.extend(self.failures_of(
                    FaultKind::Pause,
                    producer,
                    self.lengths.producers,
                ));
            }
        }
        schedules
    }

    /// The record is in the log, and its producer has yet to learn that.
    pub(super) fn cuts_of_producers(&self) -> Vec<Schedule> {
        let length = self.lengths.producers;

        let mut schedules = Vec::new();
        for (producer, focus) in self.distinct_producers() {
            let on_leader = focus.start_after(self.variant.linger() + self.trip);
            let cut = failure(FaultKind::Isolate, client(producer), on_leader, length);
            let mut schedule = Schedule::new(vec![cut], focus.at + length);
            if focus.replication_factor > 1 {
                schedule = schedule.awaiting(focus.leader(), Danger::WaitingWrite, &focus);
            }
            schedules.push(schedule);
        }
        schedules
    }

    fn members_of(&self, group: &str) -> impl Iterator<Item = &'a Workload> {
        let clients = self.variant.workloads.iter();
        clients.filter(move |client| client.membership().is_some_and(|it| it.group == group))
    }

    /// One member of each group. If possible, it may be away, and it has work.
    fn busy_members(&self) -> Vec<&'a Workload> {
        let memberships = self.variant.workloads.iter().filter_map(Workload::membership);
        let groups = memberships.map(|membership| &membership.group).sorted().dedup();

        let is_busy = |member: &Workload| {
            let mut foci = self.foci.iter().filter(|focus| member.has_topic(&focus.topic));
            foci.any(|focus| focus.of_client(&member.name).is_some())
        };
        let best = |group: &String| {
            self.members_of(group).min_by_key(|member| (!self.lets_away(member), !is_busy(member)))
        };
        groups.filter_map(best).collect()
    }

    /// One of the producers that have the same topic and the same settings, each with its focus.
    fn distinct_producers(&self) -> Vec<(&'a Workload, Focus)> {
        let workloads = self.variant.workloads.iter();
        let producers = workloads.filter(|client| client.load().is_some() && !client.is_past());
        self.one_of_each_sort(producers.sorted_by_key(|it| !self.lets_away(it)), |producer| {
            self.focus_in(&producer.topics()[0], producer)?;
            Some((producer.topics(), producer.entries(None), producer.load()?.on_error))
        })
    }

    /// The first client of each sort, with its focus. One without a sort is left out.
    pub(super) fn one_of_each_sort<Sort: PartialEq>(
        &self,
        clients: impl Iterator<Item = &'a Workload>,
        sort_of: impl Fn(&'a Workload) -> Option<Sort>,
    ) -> Vec<(&'a Workload, Focus)> {
        let mut sorts = Vec::new();
        let mut distinct = Vec::new();
        for client in clients {
            if let Some(sort) = sort_of(client).filter(|sort| !sorts.contains(sort)) {
                sorts.push(sort);
                distinct.push((client, self.focus_of(client)));
            }
        }
        distinct
    }
}

fn group_of(member: &Workload) -> &String {
    &member.membership().expect("it is a member").group
}

/// Whether a commit can pass a record on which a member still works, although it does not commit
/// before its work.
fn can_commit_early(member: &Workload) -> bool {
    let Some((config, membership)) = member.consumer_config().zip(member.membership()) else {
        return false;
    };
    if (membership.processing + membership.processing_spread).is_zero() {
        return false;
    }

    let is_pool = member.works_in_parallel();
    let has_queue = membership.queue.is_some();
    let has_timer = config.enable_auto_commit && !config.auto_commit_interval.is_zero();
    let commits_during_work = has_timer && (config.commits() == Commits::Background || has_queue);
    match config.stores() {
        _ if membership.commit == CommitStyle::After && is_pool => true,
        Stores::Processed => commits_during_work && is_pool,
        Stores::EarlierPolls => commits_during_work && has_queue,
        _ => commits_during_work,
    }
}

/// Whether an expectation counts the records of a topic that a group skips.
pub fn limits_skips(expectation: &Expectation, group: &str, topic: &str) -> bool {
    is_about(expectation, Metric::Skipped, group, topic)
}

/// Whether an expectation has this metric, and includes what a group does in a topic.
fn is_about(expectation: &Expectation, metric: Metric, group: &str, topic: &str) -> bool {
    expectation.metric == metric.name()
        && expectation.group.as_ref().is_none_or(|it| it == group)
        && expectation.topic.as_ref().is_none_or(|it| it == topic)
}
