//! The stories of records that a group skipped, processed again, or processed out of order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use faultline_config::{Commits, Heartbeats, Partitioner, Stores, Trait};
use faultline_protocol::observe::{GroupEvent, LogEvent, Observation, RebalanceReason, ReplicaEvent};
use faultline_protocol::{Offset, Placement, topic_of};
use faultline_scenario::{Action, AdminAction, CommitStyle, Membership, Workload, format_duration};
use faultline_timeline::order::{Overtaken, Reordered};
use faultline_trace::history::EventType;
use faultline_trace::{Because, Handling, MemberEvent, TraceKind, TransactionCall};
use faultline_world::name::Name;

use super::cases::same_fate;
use super::prose::{count, seconds};
use super::story::{ESSENTIAL, MOMENTS_MAX, Story};
use super::{Explanation, Facts, Kind};

/// The machines on which the story of a group depends.
pub const GROUP_MACHINES: &[&str] = &["broker-", "controller", "consumer-"];

/// The events in which one group worked on one partition.
#[derive(Default)]
struct Work {
    /// By offset and value.
    processed: BTreeMap<(i64, Option<u64>), Vec<usize>>,
    /// Each commit with its offset.
    commits: Vec<(usize, i64)>,
    /// The offsets that members were still processing when the run ended.
    unfinished: Vec<RangeInclusive<i64>>,
    dead_letters: BTreeSet<i64>,
}

/// The events with which a group moved past an offset.
struct Passage<'a> {
    /// The first commit beyond the offset, and the offset that it committed.
    commit: usize,
    to: i64,
    /// The member that had polled the record by then, and the event before that poll.
    handed: Option<(Name, usize)>,
    /// The last move of a position beyond the offset before that commit.
    placed: Option<(usize, &'a TraceKind)>,
}

impl<'a> Facts<'a> {
    pub(super) fn membership(&self, client: Name) -> Option<&'a Membership> {
        self.workload(client)?.membership()
    }

    /// Tells the first record of each partition that a group skipped, and the first that it processed again.
    pub(super) fn groups(&self) -> Vec<Explanation> {
        let groups = self.settings.groups();
        let mut all: BTreeMap<(&str, Name), Work> = BTreeMap::new();
        for (at, event) in self.trace.numbered().take(if groups.is_empty() { 0 } else { usize::MAX }) {
            let (TraceKind::Processed { partition, .. }
            | TraceKind::Committed { partition, .. }
            | TraceKind::OffsetReset { partition, .. }
            | TraceKind::Member(MemberEvent::ProcessingFailed { partition, .. })
            | TraceKind::Unfinished { partition, .. }) = event.what
            else {
                continue;
            };
            let group = match event.what {
                TraceKind::OffsetReset { group, .. } => group.as_str(),
                _ if let Some(group) = groups.get(&*event.machine) => group,
                _ => continue,
            };
            let work = all.entry((group, partition)).or_default();
            match event.what {
                TraceKind::Processed { offset, value, .. } => {
                    work.processed.entry((offset, value)).or_default().push(at)
                }
                TraceKind::Committed { offset, .. } | TraceKind::OffsetReset { offset, .. } => {
                    work.commits.push((at, offset))
                }
                TraceKind::Unfinished { from, to, .. } => work.unfinished.push(from..=to),
                TraceKind::Member(MemberEvent::ProcessingFailed { offset, then: Handling::DeadLetter, .. }) => {
                    work.dead_letters.insert(offset);
                }
                _ => {}
            }
        }
        let skips = all.iter().flat_map(|((group, partition), work)| self.tell_skips(group, *partition, work));
        let repeats = all.iter().filter_map(|((group, partition), work)| self.tell_repetition(group, *partition, work));
        let dead = all.keys().filter_map(|(group, partition)| self.tell_dead_letter(group, *partition));
        skips.chain(dead).chain(self.tell_order(true)).chain(repeats).collect()
    }

    /// The groups that read the partition's topic, and did not process the record at this offset. The trace does not
    /// show what a user's command has processed.
    pub(super) fn groups_without(&self, partition: Name, offset: i64) -> BTreeSet<&'a str> {
        let readers = self.variant.workloads.iter().filter(|it| it.topic() == topic_of(&partition));
        let mut groups = BTreeSet::from_iter(readers.filter_map(|it| Some(it.membership()?.group.as_str())));
        let is_it = |what: &TraceKind| matches!(what, TraceKind::Processed { offset: of, .. } if *of == offset);
        let processors =
            self.own(partition, 0..usize::MAX).filter(|(_, what)| is_it(what)).map(|(at, _)| self.machine(at));
        for client in processors.chain(self.variant.commands.keys().map(|name| Name::of(name))) {
            groups.retain(|group| !self.is_member(client, group));
        }
        groups
    }

    /// Adds the steps of the members of a client's group within a range, and the decisions of its coordinator.
    pub(super) fn show_group(&self, story: &mut Story<'_, 'a>, member: Name, events: Range<usize>) {
        let group = self.membership(member).map(|membership| &membership.group);
        let shown = self.of_groups(events).rev().filter_map(|(at, what)| match what {
            TraceKind::Observed(Observation::Group(of, _)) if Some(of) == group => Some((at, 1)),
            _ if self.membership(self.machine(at)).map(|membership| &membership.group) != group || group.is_none() => {
                None
            }
            TraceKind::Member(MemberEvent::Owns { .. } | MemberEvent::Coordinator { .. }) => None,
            TraceKind::Member(_) | TraceKind::Stopped { .. } => Some((at, 1)),
            _ => Some((at, 2)),
        });
        for (at, rank) in shown.take(MOMENTS_MAX / 2) {
            story.show_with(at, rank);
        }
    }

    /// The last event before `until` with which a member of the group set its position from `covers` on.
    fn placement(
        &self,
        group: &str,
        partition: Name,
        events: Range<usize>,
        covers: impl Fn(i64) -> bool,
    ) -> Option<(usize, &'a TraceKind)> {
        self.own(partition, events).rfind(|(at, what)| {
            let (TraceKind::PositionReset { to: offset, .. } | TraceKind::Member(MemberEvent::Placed { offset, .. })) =
                what
            else {
                return false;
            };
            covers(*offset) && self.membership(self.machine(*at)).is_some_and(|it| it.group == group)
        })
    }

    fn passage(&self, (group, partition): (&str, Name), work: &Work, offset: i64) -> Option<Passage<'a>> {
        let (commit, to) = *work.commits.iter().find(|(_, to)| *to > offset)?;
        let placed = self.placement(group, partition, 0..commit, |position| position > offset);
        Some(Passage { commit, to, handed: self.handed(group, partition, offset, commit), placed })
    }

    /// Tells one record for each way in which the group skipped records, the most frequent way first.
    fn tell_skips(&self, group: &str, partition: Name, work: &Work) -> Vec<Explanation> {
        /// Each range of offsets costs a search through the history.
        const RANGES_MAX: usize = 100;
        let Some(&(_, end)) = work.commits.last() else { return Vec::new() };
        let superseded = faultline_judge::Superseded::of(&self.outcome.state, &self.outcome.history);
        let has_processed = |offset, from, to| work.processed.range((offset, from)..=(offset, to)).next().is_some();
        let is_skipped = |offset: i64, value: u64| {
            // After an unclean election, the group may have processed another record at this offset.
            let is_processed = has_processed(offset, Some(value), Some(value))
                || (has_processed(offset, None, Some(u64::MAX)) && self.last_read(partition, offset) != Some(value));
            offset < end
                && !is_processed
                && !superseded.is_replaced(partition, offset)
                && !work.dead_letters.contains(&offset)
                && !work.unfinished.iter().any(|offsets| offsets.contains(&offset))
        };
        let skipped: BTreeMap<i64, (usize, u64)> = self
            .own(partition, 0..usize::MAX)
            .filter_map(|(at, what)| match *what {
                TraceKind::Acked { offset: Some(offset), value, .. } if is_skipped(offset, value) => {
                    Some((offset, (at, value)))
                }
                _ => None,
            })
            .collect();
        let way = |offset: i64| {
            let Passage { handed, placed, .. } = self.passage((group, partition), work, offset)?;
            let is_reset = placed.map(|(_, what)| matches!(what, TraceKind::PositionReset { .. }));
            Some((handed.is_some(), is_reset.filter(|_| handed.is_none())))
        };
        let (offsets, mut ways) = (Vec::from_iter(skipped.keys().copied()), BTreeMap::<_, Vec<i64>>::new());
        for range in offsets.chunk_by(|one, next| one + 1 == *next).take(RANGES_MAX) {
            ways.entry(way(range[0])).or_default().extend(range);
        }
        let mut ways = Vec::from_iter(ways.into_values());
        ways.sort_by_key(|offsets| std::cmp::Reverse(offsets.len()));
        ways.iter()
            .filter_map(|offsets| self.tell_skip((group, partition), work, offsets, skipped[&offsets[0]]))
            .collect()
    }

    /// Tells the first of these offsets. Its record has the event of its acknowledgement, and a value.
    fn tell_skip(
        &self,
        (group, partition): (&str, Name),
        work: &Work,
        offsets: &[i64],
        (acked, value): (usize, u64),
    ) -> Option<Explanation> {
        let offset = offsets[0];
        let Passage { commit, to, handed, placed } = self.passage((group, partition), work, offset)?;
        let summary =
            format!("Group {group} moved past offset {offset} of {partition}, and nobody processed the record.");
        let mut story = Story::new(self, Kind::Skipped, partition, commit, summary);
        story.about(Some(value), Some(Offset(offset)));
        (story.depends_on, story.told.same_fate) =
            (GROUP_MACHINES, same_fate(offsets.iter().map(|offset| Some(*offset))));
        story.add(acked, 1, format!("got the acknowledgement of offset {offset}"));
        if self.is_reset(commit) {
            story.cause(commit, format!("an operator reset the group to offset {to}"));
            return Some(story.end());
        }
        story.add(commit, ESSENTIAL, format!("committed {to}"));
        let replaced =
            work.processed.range((offset, None)..=(offset, Some(u64::MAX))).next().map(|(_, times)| times[0]);
        if let Some(at) = replaced {
            self.tell_replaced(&mut story, partition, (at, acked));
            return Some(story.end());
        }
        match (handed, placed) {
            (Some((member, at)), _) => self.tell_handed(&mut story, (group, partition), (member, at), (commit, offset)),
            (None, Some((at, TraceKind::PositionReset { from, .. }))) if *from <= offset => {
                self.tell_reset(&mut story, partition, at);
                self.tell_pace(&mut story, partition, work, at);
            }
            (
                None,
                Some((
                    at,
                    TraceKind::Member(MemberEvent::Placed {
                        by: by @ (Placement::Latest | Placement::Earliest | Placement::Sought),
                        ..
                    }),
                )),
            ) => {
                self.tell_placement(&mut story, (group, partition), work, (at, *by), offset);
            }
            (None, _) if self.judge().lost(&partition, Some(offset), &value.into()).allowance().is_some() => {
                let gone =
                    self.tell_record(Kind::Skipped, (partition, value, Some(offset)), None).and_then(|it| it.marked());
                match gone.filter(|at| *at < commit) {
                    Some(at) if let Some(key) = self.deleted_key(partition, value) => {
                        story.cause(
                            at,
                            format!("the tombstone of the key {key} left the log before the group had read it"),
                        );
                        story.says(at, "A consumer that has an earlier value of that key keeps it.");
                    }
                    Some(at) => story.cause(at, "the record left the log before the group had read it"),
                    None => story.cause_unknown(),
                }
            }
            (None, _) => story.cause_unknown(),
        }
        Some(story.end())
    }

    /// Whether a commit is an operator's.
    fn is_reset(&self, commit: usize) -> bool {
        matches!(self.trace[commit].what, TraceKind::OffsetReset { .. })
    }

    /// The key that a record deletes, if it is a tombstone.
    pub(super) fn deleted_key(&self, partition: Name, value: u64) -> Option<&'a str> {
        let mut sends = self.outcome.history.sends().map(|(_, sent)| sent);
        sends.find(|sent| sent.tombstone && (sent.key, sent.value) == (partition, value.into()))?.record_key
    }

    /// The value that the last poll of an offset returned there.
    fn last_read(&self, partition: Name, offset: i64) -> Option<u64> {
        let mut polled = self.outcome.history.iter().rev().flat_map(|operation| operation.polled());
        polled.find(|(of, at, _)| (*of, *at) == (partition, Some(offset)))?.2.as_u64()
    }

    /// Tells that a member processed another record at the same offset, before the log was truncated.
    fn tell_replaced(&self, story: &mut Story<'_, 'a>, partition: Name, (processed, acked): (usize, usize)) {
        let member = self.machine(processed);
        story.add(processed, ESSENTIAL, "processed another record at this offset");
        let leads = |what: &TraceKind| {
            matches!(what, TraceKind::Observed(Observation::Replica(_, ReplicaEvent::BecameLeader { .. })))
        };
        let elected = self.own(partition, 0..acked).rfind(|(_, what)| leads(what));
        let client = self.workload(member).map(Workload::client).filter(|client| !client.is(Trait::DetectsTruncation));
        match elected.zip(client) {
            Some(((at, _), client)) => {
                story.cause(
                    at,
                    format!("{} began to lead with a shorter log, and used the offset again", self.machine(at)),
                );
                story.says(
                    processed,
                    format!(
                        "The client {} does not detect that (KIP-320), so {member} kept its position.",
                        client.name
                    ),
                );
            }
            None => story.cause_unknown(),
        }
    }

    /// The member whose poll returned the record at `offset`, and the event before that poll.
    fn handed(&self, group: &str, partition: Name, offset: i64, until: usize) -> Option<(Name, usize)> {
        let is_it = |(key, at, _)| (key, at) == (partition, Some(offset));
        let earlier = self.outcome.history.iter().rev().skip_while(|it| it.after_event > until);
        let polls = earlier.filter(|it| it.kind == EventType::Ok && it.polled().any(is_it));
        let mut members = polls.map(|poll| (self.client(poll.process), poll.after_event));
        members.find(|(member, _)| self.membership(*member).is_some_and(|it| it.group == group))
    }

    /// Tells why a record that the application had received was not processed.
    fn tell_handed(
        &self,
        story: &mut Story<'_, 'a>,
        (group, partition): (&str, Name),
        (member, polled): (Name, usize),
        (commit, offset): (usize, i64),
    ) {
        story.add_by(member, polled, ESSENTIAL, "received the record from poll()".to_owned());
        let failures = self.failures(group, partition, polled..usize::MAX);
        if let Some(skip) = failures.iter().find(|it| it.offset == offset && it.then == Handling::Skip) {
            return self.tell_failures(story, &failures, *skip);
        }
        let ended = self.of_groups(polled..usize::MAX).find(|(at, what)| {
            self.machine(*at) == member
                && matches!(what, TraceKind::Stopped { .. } | TraceKind::Member(MemberEvent::Ended { .. }))
        });
        story.cause(
            commit,
            format!("{} committed a later offset while the record was not processed", self.machine(commit)),
        );
        if let Some(Workload::Consume { config, .. }) = self.workload(self.machine(commit))
            && config.enable_auto_commit
            && matches!(config.stores(), Stores::Position | Stores::HandedOver)
        {
            let mut later = self.of_groups(commit + 1..usize::MAX).filter(|(at, _)| self.machine(*at) == member);
            let next = later.find(|(_, what)| !matches!(what, TraceKind::Committed { .. }));
            let closes = matches!(next, Some((_, TraceKind::Member(MemberEvent::Ended { closed: true, .. }))));
            let (library, what) = (config.client.name, config.stores().means());
            if closes || config.commits() != Commits::InPoll {
                let when = if closes { "when it is closed" } else { config.commits().means() };
                story
                    .says(commit, format!("The client {library} commits {what} {when}, without waiting for the work."));
            }
        }
        let Some((at, _)) = ended else { return };
        let has_queue = self.membership(member).is_some_and(|it| it.queue.is_some());
        let place = if has_queue { ", with the record in its queue" } else { "" };
        let time = self.time(at);
        story.says(
            at,
            format!("{member} ended at {time}{place}. Kafka does not deliver a record below the commit again."),
        );
    }

    /// Compares the speeds of the producers and of the group until event `until`.
    fn tell_pace(&self, story: &mut Story<'_, 'a>, partition: Name, work: &Work, until: usize) {
        let processed: Vec<usize> = work.processed.values().flatten().copied().filter(|at| *at < until).collect();
        let Some((first, last)) = processed.iter().min().zip(processed.iter().max()) else { return };
        let written =
            self.own(partition, *first..*last).filter(|(_, what)| matches!(what, TraceKind::Acked { .. })).count();
        if written * 10 > processed.len() * 11 {
            let (time, processed) = (seconds(self.between(*first, *last)), count(processed.len() as u64, "record"));
            story.says(
                *last,
                format!(
                    "The group was slower than the producers. In {time} it processed {processed}, \
                and they wrote {written}."
                ),
            );
        }
    }

    /// Tells why a member began at another offset than the one that the group had reached.
    fn tell_placement(
        &self,
        story: &mut Story<'_, 'a>,
        (group, partition): (&str, Name),
        work: &Work,
        (placed, by): (usize, Placement),
        offset: i64,
    ) {
        let member = self.machine(placed);
        if by == Placement::Sought {
            return story.cause(placed, format!("the application of {member} called seek()"));
        }
        let (policy, place) = if by == Placement::Latest { ("latest", "end") } else { ("earliest", "beginning") };
        let began = format!(
            "{member} found no committed offset, and began at the {place} of the log by auto.offset.reset={policy}"
        );
        let committed = work.commits.iter().rfind(|(at, _)| *at < placed);
        let expired = self.own(partition, committed.map_or(0, |(at, _)| *at)..placed).rfind(|(_, what)| {
            matches!(what, TraceKind::Observed(Observation::Group(of, GroupEvent::OffsetExpired { .. })) if of == group)
        });
        let deleted = self.own(partition, 0..placed).find_map(|(at, what)| match what {
            TraceKind::Observed(Observation::Log(_, LogEvent::StartMoved { to, reason, .. })) if offset < to.0 => {
                Some((at, reason))
            }
            _ => None,
        });
        match (committed, expired) {
            _ if let Some((at, why)) = deleted.filter(|_| by == Placement::Earliest) => {
                let broker = self.machine(at);
                story.cause(at, format!("{broker} deleted offset {offset} ({why}) before the group had read it"));
                story.says(placed, format!("{began}."));
            }
            (_, Some((at, _))) => {
                let minutes = self.settings.offsets_retention_minutes;
                story.cause(
                    at,
                    format!("the coordinator deleted the group's commit after offsets.retention.minutes={minutes}"),
                );
                story.says(placed, format!("{began}."));
            }
            (Some((at, to)), None) => {
                story.cause(placed, began);
                story.says(*at, format!("The group had committed {to}, so that commit was lost."));
            }
            (None, None) => story.cause(placed, began),
        }
    }

    fn tell_repetition(&self, group: &str, partition: Name, work: &Work) -> Option<Explanation> {
        let twice = || work.processed.iter().filter(|(_, times)| times.len() > 1);
        let (&(offset, value), times) = twice().min_by_key(|(_, times)| times[1])?;
        let (first, second) = (times[0], times[1]);
        let summary = format!("Group {group} processed the record at offset {offset} of {partition} more than once.");
        let mut story = Story::new(self, Kind::Reprocessed, partition, second, summary);
        story.about(value, Some(Offset(offset)));
        (story.depends_on, story.told.same_fate) =
            (GROUP_MACHINES, same_fate(twice().map(|((offset, _), _)| Some(*offset))));
        story.add(first, ESSENTIAL, "processed it");
        story.add(second, ESSENTIAL, "processed it again");
        let (before, after) = (self.machine(first), self.machine(second));
        // Each delivery has come from a move of a position, and the later move has made it a repetition.
        let placement = |at: usize| {
            if let Some(Because::Event(placed)) = self.trace[at].because { Some(placed as usize) } else { None }
        };
        let placed = placement(first)
            .zip(placement(second))
            .filter(|(one, other)| one != other)
            .map(|(one, other)| one.max(other));
        let placed = placed.map(|at| (at, &self.trace[at].what));
        self.show_group(&mut story, before, placed.map_or(first, |(at, _)| at.min(first))..second);
        match placed {
            Some((at, TraceKind::Member(MemberEvent::Placed { by: Placement::Committed, offset: position, .. })))
                if let Some(&(reset, to)) = work.commits.iter().rfind(|(commit, _)| *commit < at)
                    && to == *position
                    && self.is_reset(reset) =>
            {
                story.show(at);
                story.cause(reset, format!("an operator reset the group to offset {to}"));
            }
            Some((at, TraceKind::Member(MemberEvent::Placed { offset: position, .. })))
                if before != after && self.machine(at) == before =>
            {
                story
                    .cause(at, format!("{after} still had the record in work, so {before} began at offset {position}"));
                // Only the time since its own delivery can explain why the member no longer owned the partition.
                for (ended, what) in self.of_groups(placement(second).unwrap_or(at)..at) {
                    if is_expiry_of(what, after) {
                        story.says(ended, format!("The session of {after} had ended."));
                    } else if self.machine(ended) == after && *what == TraceKind::Member(MemberEvent::PollOverdue) {
                        story.says(
                            ended,
                            format!(
                                "{after} had left the group, because it did not call poll() within \
                            max.poll.interval.ms."
                            ),
                        );
                    }
                }
            }
            Some((at, TraceKind::Member(MemberEvent::Placed { by, offset: position, .. }))) => match by {
                _ if *by == Placement::Committed
                    || (*by == Placement::Earliest && work.commits.iter().all(|(commit, _)| *commit > at)) =>
                {
                    self.tell_uncommitted(&mut story, work, (first, offset), (at, *position));
                }
                _ => self.tell_placement(&mut story, (group, partition), work, (at, *by), offset),
            },
            Some((at, _)) => self.tell_reset(&mut story, partition, at),
            None => story.cause_unknown(),
        }
        Some(story.end())
    }

    /// Tells why a member began at a committed offset that was not beyond a processed record.
    fn tell_uncommitted(
        &self,
        story: &mut Story<'_, 'a>,
        work: &Work,
        (first, offset): (usize, i64),
        (placed, position): (usize, i64),
    ) {
        let (before, after) = (self.machine(first), self.machine(placed));
        if let Some((at, to)) = work.commits.iter().find(|(at, to)| *to > offset && (first..placed).contains(at)) {
            story.cause(placed, format!("{after} got the old committed offset {position}"));
            return story.says(
                *at,
                format!("{} had committed {to}, so that commit was lost or overwritten.", self.machine(*at)),
            );
        }
        story.cause(placed, format!("{before} had not committed the record, so {after} began at offset {position}"));
        self.tell_rejections(story, first..placed, |client, _| client == before);
        if let Some(job) = self.membership(before).filter(|it| it.commit == CommitStyle::Checkpoint)
            && let Some((at, _)) = work.commits.iter().rfind(|(at, _)| *at < placed && self.machine(*at) == before)
        {
            let (time, interval) = (self.time(*at), format_duration(job.checkpoint_interval));
            story.says(*at, format!("The last checkpoint of {before} was at {time}. It makes one every {interval}."));
        }
        let step = |is_it: fn(&TraceKind) -> bool| {
            let since = self
                .of_groups(0..first)
                .rfind(|(at, what)| self.machine(*at) == before && matches!(what, TraceKind::Joined { .. }));
            self.of_groups(since.map_or(0, |(at, _)| at)..placed)
                .find(|(at, what)| self.machine(*at) == before && is_it(what))
        };
        if let Some((at, _)) = step(|what| *what == TraceKind::Member(MemberEvent::PollOverdue)) {
            story.says(
                at,
                format!("{before} had left the group, because it did not call poll() within max.poll.interval.ms."),
            );
        } else if let Some((at, _)) =
            step(|what| matches!(what, TraceKind::Stopped { .. } | TraceKind::Member(MemberEvent::Ended { .. })))
        {
            story.says(at, format!("{before} ended at {}.", self.time(at)));
        }
        if let Some(client) = self.workload(before).map(Workload::client)
            && client.heartbeats == Heartbeats::BetweenRecords
            && let Some((at, _)) = self.of_groups(0..placed).rfind(|(_, what)| is_expiry_of(what, before))
        {
            story.says(
                at,
                format!(
                    "The session of {before} had ended. The client {} sends no heartbeat during a record.",
                    client.name
                ),
            );
        }
        if let Some((at, TraceKind::Member(MemberEvent::CommitFailed { error }))) =
            step(|what| matches!(what, TraceKind::Member(MemberEvent::CommitFailed { .. })))
        {
            story.says(at, format!("A commit of {before} ended with {error}."));
        }
        if self.membership(before).is_some_and(|membership| membership.output.is_some()) {
            // The first output belongs to the transaction that was open then, which ends before the next one begins.
            let own = self.trace.range(first..usize::MAX).map(|(at, _)| at).filter(|at| self.machine(*at) == before);
            let is_call = |at: &usize, wanted| matches!(self.trace[*at].what, TraceKind::Transaction { call, .. } if call == wanted);
            let open = Vec::from_iter(own.take_while(|at| !is_call(at, TransactionCall::Begin)));
            match work.commits.iter().find(|(at, to)| *to > offset && open.binary_search(at).is_ok()) {
                Some((at, _)) => story.says(
                    *at,
                    format!(
                        "{before} committed its transaction later, so read_committed \
                    consumers can receive both outputs."
                    ),
                ),
                None if !self
                    .trace
                    .range(first..usize::MAX)
                    .map(|(at, _)| at)
                    .take_while(|at| *at < placed || before != after)
                    .any(|at| self.machine(at) == before && matches!(self.trace[at].what, TraceKind::Sent { .. })) =>
                {
                    story.says(
                        placed,
                        "The first transaction was not begun, so the record has only one output and \
                        does not count as repeated.",
                    )
                }
                None if open.iter().any(|at| is_call(at, TransactionCall::CommitSent)) => {}
                None => story.says(
                    placed,
                    "The first transaction was not committed, so read_committed consumers \
                    receive only the second output.",
                ),
            }
        }
    }

    /// Tells the first record that a group processed after a later one of its producer, with the same key or without.
    pub(super) fn tell_order(&self, of_key: bool) -> Option<Explanation> {
        self.outcome.groups?;
        let Reordered { out_of_order, overtaken } = Reordered::of(&self.outcome.timeline, &self.outcome.history);
        let all = if of_key { out_of_order } else { overtaken };
        let Overtaken { group, key, at, newer_at, .. } = all.first()?;
        let place = |at: usize| match self.trace[at].what {
            TraceKind::Processed { partition, offset, value } => Some((partition, offset, value?)),
            _ => None,
        };
        let ((partition, offset, value), (other, newer_offset, newer)) = (place(*at)?, place(*newer_at)?);
        let (kind, of) =
            if of_key { (Kind::OutOfOrder, "the same key") } else { (Kind::Overtaken, "the same producer") };
        let summary =
            format!("Group {group} processed {} after a newer one of {of}.", count(all.len() as u64, "record"));
        let mut story = Story::new(self, kind, partition, *at, summary);
        story.about(Some(value), Some(Offset(offset)));
        story.add(*newer_at, ESSENTIAL, format!("processed the newer record, offset {newer_offset} of {other}"));
        story.add(*at, ESSENTIAL, format!("processed the older record, offset {offset} of {partition}"));
        let workers = self.membership(self.machine(*at)).map_or(1, |membership| membership.workers);
        let copies = self.copy(partition, value, Some(offset)).zip(self.copy(other, newer, Some(newer_offset)));
        let failures = self.failures(group, partition, 0..*at);
        let moved = failures.iter().rfind(|it| it.offset == offset && it.then == Handling::RetryTopic);
        match copies {
            _ if partition != other => {
                self.tell_two_partitions(&mut story, of_key.then_some(key), [(partition, value), (other, newer)])
            }
            // The story of the sends that were reordered says it all.
            Some(_) if newer_offset < offset && !of_key => return None,
            Some((older, newer_copy)) if newer_offset < offset => {
                self.tell_overtaking(&mut story, partition, [value, newer], &[older, newer_copy])
            }
            _ if let Some(moved) = moved => self.tell_failures(&mut story, &failures, *moved),
            _ if self.machine(*at) != self.machine(*newer_at) => {
                self.show_group(&mut story, self.machine(*at), 0..*at);
                story.cause(
                    *newer_at,
                    format!("the log has them in order, but two members worked on {partition} at the same time"),
                );
            }
            _ if workers > 1 => story.cause(
                *newer_at,
                format!(
                    "the log has them in order, but {} has workers = {workers}, and the newer record was done first",
                    self.machine(*at)
                ),
            ),
            _ => match self.placement(group, partition, *newer_at..*at, |position| position <= offset) {
                Some((placed, _)) => story.cause(placed, "the member went back to a record that it had not processed"),
                None => story.cause_unknown(),
            },
        }
        Some(story.end())
    }

    fn tell_two_partitions(&self, story: &mut Story<'_, 'a>, key: Option<&String>, records: [(Name, u64); 2]) {
        let [Some(older), Some(newer)] = records.map(|(partition, value)| self.send(partition, value, usize::MAX))
        else {
            return story.cause_unknown();
        };
        story.add(older.sent, ESSENTIAL, format!("sent the older record to {}", older.partition));
        story.add(newer.sent, ESSENTIAL, format!("sent the newer record to {}", newer.partition));
        let grew = self.common(0..newer.sent).rfind(|(_, what)| {
            matches!(what, TraceKind::FaultStarted { index, .. } if matches!(self.variant.faults[*index].action, Action::Admin(AdminAction::CreatePartitions { .. })))
        });
        let producer = |sent: usize| match self.workload(self.machine(sent)) {
            Some(Workload::Produce { load, config, .. }) => {
                (load.keys.is_some(), config.partitioner, config.client.name)
            }
            _ => (true, Partitioner::Default, "java"),
        };
        let ((_, one, library), (has_keys, other, other_library)) = (producer(older.sent), producer(newer.sent));
        let (first, second) = (self.machine(older.sent), self.machine(newer.sent));
        let partitioner = match (one, other) {
            (Partitioner::RoundRobin, _) => {
                Some(format!("{first} ({library}) ignores keys and takes the partitions in turn"))
            }
            (_, Partitioner::RoundRobin) => {
                Some(format!("{second} ({other_library}) ignores keys and takes the partitions in turn"))
            }
            _ if one == other => None,
            _ => Some(format!(
                "{first} ({library}) hashes keys with {}, and {second} ({other_library}) with {}",
                one.name(),
                other.name()
            )),
        };
        let order = "Kafka keeps the order only within a partition";
        match (key, grew, partitioner) {
            (Some(key), _, Some(why)) => {
                story.cause(newer.sent, format!("{why}, so the key {key} went to two partitions. {order}"))
            }
            (Some(key), Some((at, _)), None) => story.cause(
                at,
                format!("the topic got more partitions, so the key {key} moved to {}. {order}", newer.partition),
            ),
            (Some(_), None, None) => story.cause_unknown(),
            (None, ..) => {
                let why = if has_keys { "have different keys" } else { "have no key" };
                story.cause(newer.sent, format!("the records {why}, and went to different partitions. {order}"));
            }
        }
    }
}

/// Whether a coordinator has removed the member because its heartbeats stopped.
pub(super) fn is_expiry_of(what: &TraceKind, member: Name) -> bool {
    let TraceKind::Observed(Observation::Group(_, event)) = what else { return false };
    let (GroupEvent::Rebalance { client, reason, .. } | GroupEvent::Removed { client, reason }) = event else {
        return false;
    };
    *reason == RebalanceReason::SessionExpired && **client == *member
}
