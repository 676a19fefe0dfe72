//! Follows the members of consumer groups through their events.
//!
//! The trace has their processed records, their commits and their ends. What only the rules need
//! is a [`MemberDetail`], which stays out of the trace as the details of brokers do.

use std::ops::Range;
use std::time::Duration;

use faultline_config::{Commits, ConsumerConfig, GroupProtocol, Heartbeats, OffsetReset, Stores};
use faultline_protocol::{BrokerId, Offset, TopicPartition};
use faultline_scenario::{CommitStyle, EndingKind, Membership, SeekTo};
use faultline_trace::{MemberEvent, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use super::ClusterState;
use super::groups::{DeliveryGuarantee, Holdup, Pace};

/// A run does not wait for a member that pauses for longer than this.
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// An event of a member that only the checker sees. It is not kept in the trace.
#[derive(Debug)]
pub enum MemberDetail<'a> {
    /// Its process has started, and subscribes to these partitions.
    Subscribed { partitions: &'a [TopicPartition], settings: MemberSettings<'a> },
    /// It has joined a generation. `id` stays the same while it is in the group without a break.
    Joined { generation: i32, id: &'a str, coordinator: Option<BrokerId>, asked_at: Time },
    /// It has the assignment of this generation, which is -1 if it is in none.
    Synced { generation: i32 },
    /// It has begun or ceased to wait for a rebalance.
    Rebalancing { is_waiting: bool },
    /// A full group of the classic protocol has rejected it.
    RejectedAsFull,
    /// It has got these partitions.
    Assigned { partitions: &'a [TopicPartition], generation: i32 },
    /// It has revoked or lost these partitions.
    Released { partitions: &'a [TopicPartition] },
    /// A poll has returned these records, and it works on them. If they are the first since the
    /// assignment, `first_in` is its generation.
    Polled { partition: TopicPartition, offsets: Range<Offset>, first_in: Option<i32> },
    /// Its consumer has this position, which it may have reached without a record.
    Reached { partition: TopicPartition, position: Offset },
    /// It reads from here after its start or return, even if its group had come further.
    Arrived { partition: TopicPartition, position: Offset },
    /// It has moved its position back to an offset, or else forward.
    Sought { partition: TopicPartition, back_to: Option<Offset> },
    /// The commit of its next event is the position at which it began, because it polled nothing.
    CommitsStart { partition: TopicPartition, offset: Offset, generation: i32 },
    /// A commit has failed or was retried.
    CommitInDoubt { partition: TopicPartition, offset: Offset },
    /// The transaction with the output of this record is committed, or may be.
    Wrote { partition: TopicPartition, offset: Offset, value: u64 },
    /// It keeps failing at this record, or its work has outlasted the transaction.
    Stalls { partition: TopicPartition, offset: Offset },
    /// It has printed a window of records. Each flag says whether the value was the one sent.
    Printed { records: &'a [(TopicPartition, Offset, bool)] },
    /// It ends before it has finished this polled record.
    Dropped { partition: TopicPartition, offset: Offset },
    /// It has no polled records left.
    Idle,
    /// It has finished its work, and begins to close its consumer.
    Stops,
    /// It ends, and will start again.
    AwaitsRestart,
}

/// The settings of a member, with the times that were drawn for this run.
#[derive(Debug)]
pub struct MemberSettings<'a> {
    pub membership: &'a Membership,
    pub config: &'a ConsumerConfig,
    /// The time after which an idle connection is dropped or closed.
    pub idle_limit: Option<Duration>,
}

impl ClusterState {
    /// Applies a detail of a member, which has the id of the event before it. Returns whether it
    /// may end a wait for the groups.
    pub fn apply_member(&mut self, at: Time, member: Name, detail: MemberDetail<'_>) -> bool {
        let group = self.settings.clients[&member].group.expect("a member has a group");
        let who = (group.as_str(), member.as_str());
        self.follow_handover_detail(member, &detail);

        match detail {
            MemberDetail::Subscribed { partitions, settings } => {
                self.groups.add_member(
                    who,
                    partitions,
                    settings.guarantee(),
                    settings.keeps_place(),
                );
                self.groups.set_pace(who, settings.pace());
            }
            MemberDetail::Joined { generation, id, coordinator, asked_at } => {
                let epoch = coordinator.and_then(|broker| self.coordinator_epoch(&group, broker));
                self.groups.joined(who, generation, id, epoch, asked_at);
            }
            MemberDetail::Synced { generation } => self.assignment_stored(at, who, generation),
            MemberDetail::Rebalancing { is_waiting } => {
                self.groups.set_rebalancing(at, who, is_waiting)
            }
            MemberDetail::RejectedAsFull => self.groups.rejected_as_full(&group),
            MemberDetail::Assigned { partitions, generation } => {
                self.owned(at, who, generation, partitions);
                return true;
            }
            MemberDetail::Released { partitions } => {
                self.released(at, who, partitions);
                return true;
            }
            MemberDetail::Polled { partition, offsets, first_in } => {
                self.polled(who, partition, offsets.clone());
                if let Some(generation) = first_in {
                    self.began(at, who, generation, &partition, offsets.start);
                }
                self.groups.began_work(who, (partition, offsets.start.0..=offsets.end.0 - 1));
                self.groups.note_holdup(who, Holdup::Work);
                return self.groups.has_ended();
            }
            MemberDetail::Reached { partition, position } => {
                return self.groups.note_polled(&group, &partition, position);
            }
            MemberDetail::Arrived { partition, position } => {
                self.groups.rewind_polls(&group, &partition, position)
            }
            MemberDetail::Sought { partition, back_to } => self.sought(who, &partition, back_to),
            MemberDetail::CommitsStart { partition, offset, generation } => {
                self.began(at, who, generation, &partition, offset)
            }
            MemberDetail::CommitInDoubt { partition, offset } => {
                self.groups.note_commit_in_doubt((&group, &member), &partition, offset)
            }
            MemberDetail::Wrote { partition, offset, value } => {
                self.groups.note_processed(&group, &partition, offset, Some(value))
            }
            MemberDetail::Stalls { partition, offset } => {
                self.groups.note_stall(&group, partition, offset)
            }
            MemberDetail::Printed { records } => self.groups.note_window(&group, records),
            MemberDetail::Dropped { partition, offset } => {
                self.groups.rewind_polls(&group, &partition, offset)
            }
            MemberDetail::Idle => {
                self.groups.finished_work(who);
                return self.groups.has_ended();
            }
            MemberDetail::Stops => {}
            MemberDetail::AwaitsRestart => self.groups.expect_restart(who),
        }
        false
    }

    /// Applies a processed record, a commit, a wait or an end, if the machine is a member.
    #[inline]
    pub(super) fn follow_member(&mut self, event: &TraceEvent) {
        let member = event.machine;

        match event.what {
            TraceKind::Processed { partition, offset, value } => {
                let Some(group) = self.group_of(member) else { return };
                // A record with an output counts only when its transaction is committed.
                if value.is_some()
                    && self.settings.client_is(member, |client| client.output.is_some())
                {
                    return;
                }
                let partition = self.partition_named(partition).expect("it has polled a partition");
                self.groups.note_processed(&group, &partition, Offset(offset), value);
            }
            TraceKind::Committed { partition, offset } => {
                let Some(group) = self.group_of(member) else { return };
                let partition = self.partition_named(partition).expect("it commits a partition");
                self.committed(event.at, &group, &partition, Offset(offset));
            }
            TraceKind::Member(MemberEvent::Ended { .. }) => {
                let Some(group) = self.group_of(member) else { return };
                self.member_ended(event.at, (&group, &member));
            }
            TraceKind::Member(MemberEvent::PollOverdue) => {
                self.held_up(member, Holdup::PollOverdue)
            }
            TraceKind::Member(MemberEvent::Paused { ref partitions }) if !partitions.is_empty() => {
                self.held_up(member, Holdup::Pause)
            }
            TraceKind::Waited { partition: None, since, .. } => {
                self.held_up(member, Holdup::Wait(event.at.since(since)))
            }
            _ => {}
        }
    }

    fn held_up(&mut self, member: Name, holdup: Holdup) {
        if let Some(group) = self.group_of(member) {
            self.groups.note_holdup((&group, &member), holdup);
        }
    }

    fn group_of(&self, member: Name) -> Option<Name> {
        self.settings.clients.get(&member)?.group
    }
}

impl MemberSettings<'_> {
    fn guarantee(&self) -> DeliveryGuarantee {
        let Membership { seek, output, .. } = self.membership;
        let commits_too_much = self.may_commit_unprocessed();

        let passes_over = seek.is_some_and(|seek| seek.to != SeekTo::Beginning);
        let reads_all = self.config.auto_offset_reset == OffsetReset::Earliest && !passes_over;

        DeliveryGuarantee {
            // A short limit can strike between two heartbeats, which no event shows.
            keeps_up: self.idle_limit().is_none_or(|limit| limit > self.config.session_timeout),
            is_at_least_once: reads_all && !commits_too_much,
            // A member that writes continues to the end, because the final read waits for its
            // records.
            reaches_end: match output {
                Some(_) => self.config.auto_offset_reset != OffsetReset::None,
                None => reads_all && !commits_too_much,
            },
            rebalance_max: self.config.session_timeout
                + self.config.heartbeat_interval * 2
                + self.poll_time_max()
                + Duration::from_secs(10),
            metadata_age: match self.config.group_protocol {
                GroupProtocol::Classic => self.config.new_partition_delay(),
                GroupProtocol::Consumer => Duration::ZERO,
            },
        }
    }

    fn pace(&self) -> Pace {
        let mut allowed = self.config.max_poll_interval;
        if self.config.client.heartbeats == Heartbeats::BetweenRecords {
            let session = self.config.session_timeout;
            allowed = allowed.min(session.saturating_sub(self.config.heartbeat_interval));
        }

        let records = allowed.as_nanos().div_ceil(self.record_time_max().as_nanos().max(1));
        Pace {
            overload: if self.poll_time_max() >= allowed { Some(records as u64) } else { None },
            has_long_pause: self.membership.pause.is_some_and(|pause| pause.lasts > PAUSE_MAX),
            idle_limit: self.idle_limit(),
        }
    }

    /// The limit for idle connections, if a rebalance may take longer. Every JoinGroup response can
    /// then get lost.
    fn idle_limit(&self) -> Option<Duration> {
        self.idle_limit.filter(|limit| *limit < self.config.max_poll_interval)
    }

    fn record_time_max(&self) -> Duration {
        self.membership.processing + self.membership.processing_spread
    }

    fn poll_time_max(&self) -> Duration {
        let records = u32::try_from(self.config.max_poll_records).unwrap_or(u32::MAX);
        self.record_time_max().saturating_mul(records)
    }

    /// Whether a commit can pass a record that is not processed yet.
    fn may_commit_unprocessed(&self) -> bool {
        let Membership { commit, ending, workers, queue, .. } = self.membership;
        match commit {
            CommitStyle::Before => true,
            // Workers commit past the last finished record, even if earlier ones are still in
            // progress.
            CommitStyle::After if *workers > 1 => true,
            // The offsets are committed together with the output.
            CommitStyle::Transaction => false,
            CommitStyle::Automatic | CommitStyle::After | CommitStyle::Checkpoint => {
                let fails = ending.is_some_and(|ending| ending.kind == EndingKind::Fail);
                // The position and the earlier polls are ahead of the records in a queue.
                let passes_work = match self.config.stores() {
                    Stores::Position | Stores::HandedOver => {
                        fails || queue.is_some() || self.config.commits() != Commits::InPoll
                    }
                    Stores::EarlierPolls => queue.is_some(),
                    Stores::Processed => *workers > 1,
                };
                self.config.enable_auto_commit && passes_work
            }
        }
    }

    /// Whether it is static, and rebalances cooperatively.
    fn keeps_place(&self) -> bool {
        self.config.group_protocol == GroupProtocol::Classic
            && self.config.group_instance_id.is_some()
            && self.config.partition_assignment_strategy.is_cooperative()
    }
}
