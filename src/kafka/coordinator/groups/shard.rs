//! The groups and offsets of one partition of `__consumer_offsets` (`GroupCoordinatorShard`), and
//! the replay of the partition's records.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use faultline_config::GroupCoordinatorConfig;
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::observe::{GroupEvent, RebalanceReason};
use faultline_protocol::{Offset, duration_of};
use faultline_world::Time;
use kafka_protocol::protocol::StrBytes;

use super::classic::{ClassicGroup, ClassicGroupState};
use super::consumer::ConsumerGroup;
use super::membership::StaticReplacement;
use super::offset_store::Offsets;
use super::record::{ConsumerRecord, GroupRecord};
use super::share::ShareGroup;
use super::timers::{TimerKey, Timers};
use super::topics::Topics;
use super::{GroupObservation, Response, Ticket};
use crate::runtime;

/// The inputs of one step: the monotonic clock for deadlines, the wall clock for records, and the
/// cluster's topics.
#[derive(Clone, Copy)]
pub(super) struct Moment<'a> {
    pub now: Time,
    pub wall_ms: i64,
    pub topics: &'a Topics,
    pub configs: &'a super::GroupConfigs,
}

/// A group, by its `GroupType`.
pub(super) enum Group {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Share(ShareGroup),
}

impl Group {
    pub fn classic(&self) -> Option<&ClassicGroup> {
        match self {
            Group::Classic(group) => Some(group),
            Group::Consumer(_) | Group::Share(_) => None,
        }
    }

    pub fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        match self {
            Group::Classic(group) => Some(group),
            Group::Consumer(_) | Group::Share(_) => None,
        }
    }

    fn consumer_mut(&mut self) -> Option<&mut ConsumerGroup> {
        match self {
            Group::Classic(_) | Group::Share(_) => None,
            Group::Consumer(group) => Some(group),
        }
    }

    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Group::Classic(_) => "classic",
            Group::Consumer(_) => "consumer",
            Group::Share(_) => "share",
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self {
            Group::Classic(group) => group.state.name(),
            Group::Consumer(group) => group.state().name(),
            Group::Share(group) => group.state_name(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Group::Classic(group) => group.state == ClassicGroupState::Empty,
            Group::Consumer(group) => group.members.is_empty(),
            Group::Share(group) => group.is_empty(),
        }
    }

    /// Returns whether members are joining, or wait for their assignments. A consumer group
    /// (KIP-848) always knows its members' subscriptions.
    pub(super) fn is_rebalancing(&self) -> bool {
        use ClassicGroupState::{CompletingRebalance, PreparingRebalance};
        matches!(
            self,
            Group::Classic(ClassicGroup { state: PreparingRebalance | CompletingRebalance, .. })
        )
    }

    pub(super) fn visible_from(&self) -> Offset {
        match self {
            Group::Classic(group) => group.visible_from,
            Group::Consumer(group) => group.visible_from,
            Group::Share(group) => group.visible_from,
        }
    }

    pub fn generation(&self) -> i32 {
        match self {
            Group::Classic(group) => group.generation,
            Group::Consumer(group) => group.epoch,
            Group::Share(group) => group.epoch(),
        }
    }

    pub fn is_subscribed_to(&self, topic: &StrBytes) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Share(group) => group.is_subscribed_to(topic),
        }
    }

    /// Returns the records that remove the group, but not its offsets.
    pub(super) fn tombstones(&self, id: &StrBytes) -> Vec<GroupRecord> {
        match self {
            Group::Classic(_) => {
                vec![GroupRecord::GroupMetadata { group: id.clone(), value: None }]
            }
            Group::Consumer(group) => group.tombstones(),
            Group::Share(_) => ShareGroup::tombstones(id),
        }
    }
}

/// Each member's assignment, as the leader serialized it.
pub(super) type Assignments = BTreeMap<StrBytes, Bytes>;

/// The result of one step. With `replay` its records change the state. A classic group has already
/// changed.
pub(super) type Outcome = runtime::Outcome<Shard>;

/// The classic group that replaces a consumer group.
pub(super) struct Downgrade {
    pub group: Box<ClassicGroup>,
    /// A member has left, so the others must rebalance.
    pub rebalances: bool,
}

/// The action to take when the records of an [`Outcome`] are committed or have failed.
#[derive(Default, Debug)]
pub(super) enum Then {
    #[default]
    Nothing,
    Response(Ticket, Response),
    AssignmentStored {
        group: StrBytes,
        generation: i32,
        ticket: Ticket,
    },
    StaticMemberStored(StaticReplacement),
    /// The first record of a group, whose first member waits under `ticket`.
    GroupCreated {
        ticket: Ticket,
        group: StrBytes,
        member: StrBytes,
    },
    /// A timer caused the records. It is set again if they fail.
    Expired(TimerKey),
}

impl Outcome {
    pub fn respond(ticket: Ticket, response: Response) -> Outcome {
        Outcome { then: Then::Response(ticket, response), ..Outcome::default() }
    }

    pub fn write(records: Vec<GroupRecord>, ticket: Ticket, response: Response) -> Outcome {
        Outcome {
            records,
            replay: true,
            then: Then::Response(ticket, response),
            ..Outcome::default()
        }
    }

    /// Returns whether there is nothing to append and nothing to wait for.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty() && matches!(self.then, Then::Nothing)
    }
}

pub(super) struct Shard {
    pub config: GroupCoordinatorConfig,
    pub groups: BTreeMap<StrBytes, Group>,
    pub offsets: Offsets,
    pub timers: Timers,
    /// The responses that are ready to send.
    pub responses: Vec<(Ticket, Response)>,
    pub observations: Vec<GroupObservation>,
    /// The earliest time at which each session may end, by group and member. No decision reads it.
    /// It only detects a timer that fires too early.
    pub alive_until: BTreeMap<(StrBytes, StrBytes), Time>,
}

impl Shard {
    pub fn new(config: GroupCoordinatorConfig) -> Shard {
        Shard {
            config,
            groups: BTreeMap::new(),
            offsets: Offsets::new(),
            timers: Timers::default(),
            responses: Vec::new(),
            observations: Vec::new(),
            alive_until: BTreeMap::new(),
        }
    }

    /// Responds without waiting for any record to be committed.
    pub fn respond_now(&mut self, ticket: Ticket, response: Response) -> Outcome {
        self.responses.push((ticket, response));
        Outcome::default()
    }

    /// Applies the record at `offset`. `producer_id` identifies its transaction, and is -1 if it
    /// has none.
    pub fn replay(
        &mut self,
        offset: Offset,
        producer_id: i64,
        record: GroupRecord,
        wall_clock_ms: i64,
    ) {
        match record {
            GroupRecord::OffsetCommit { group, topic, partition, value } => {
                // A consumer that only stores offsets has a group without members: a simple group.
                if value.is_some() && !self.groups.contains_key(&group) {
                    let simple = ClassicGroup::new(group.clone(), wall_clock_ms);
                    let simple = ClassicGroup { visible_from: offset + 1, ..simple };
                    self.groups.insert(group.clone(), Group::Classic(simple));
                }
                self.offsets.put(offset, producer_id, (&group, &topic, partition), value);
            }
            GroupRecord::GroupMetadata { group, value: None } => {
                if let Some(Group::Classic(_)) = self.groups.get(&group) {
                    self.groups.remove(&group);
                }
            }
            GroupRecord::GroupMetadata { group, value: Some(value) } => {
                let loaded = ClassicGroup::from_record(group.clone(), value, offset + 1);
                self.groups.insert(group, Group::Classic(loaded));
            }
            GroupRecord::Consumer { group, record } => self.replay_consumer(offset, group, record),
            GroupRecord::Share { group, record } => {
                self.replay_share(offset, group, record, wall_clock_ms)
            }
        }
    }

    fn replay_consumer(&mut self, offset: Offset, id: StrBytes, record: ConsumerRecord) {
        if let ConsumerRecord::Group(None) = record {
            if let Some(Group::Consumer(_)) = self.groups.get(&id) {
                self.groups.remove(&id);
            }
            return;
        }

        let exists = matches!(self.groups.get(&id), Some(Group::Consumer(_)));
        if !exists && record.is_tombstone() {
            return;
        }
        if !exists {
            // Offset commits before it have made a simple group, which has no record of its own.
            let mut group = ConsumerGroup::new(id.clone());
            group.visible_from = offset + 1;
            self.groups.insert(id.clone(), Group::Consumer(group));
        }

        let group =
            self.groups.get_mut(&id).and_then(Group::consumer_mut).expect("there, or made above");
        group.replay(record);
    }

    /// Replaces a consumer group with a classic one, whose records end at `end`.
    pub fn replace_group(&mut self, moment: Moment<'_>, state_change: Downgrade, end: Offset) {
        let Downgrade { mut group, rebalances } = state_change;
        group.visible_from = end;
        let id = group.id.clone();
        self.groups.insert(id.clone(), Group::Classic(*group));
        let follows = self.start_sessions(moment, &id, |_| rebalances);
        assert!(follows.is_empty(), "nobody has rejoined yet");
    }

    /// Returns the partitions that `classic` assigns to one member while another member still has
    /// them.
    pub fn unreleased_in(&self, classic: &ClassicGroup) -> Vec<GroupObservation> {
        let Some(Group::Consumer(group)) = self.groups.get(&classic.id) else { return Vec::new() };
        let unreleased =
            group.unreleased(|member| classic.members.contains_key(member)).into_iter();
        let unclaimed = |(topic, partition)| GroupObservation::Unclaimed {
            group: classic.id.clone(),
            topic,
            partition,
        };
        unreleased.map(unclaimed).collect()
    }

    /// Makes the groups that subscribe to these changed topics refresh them on the next heartbeat
    /// (`onNewMetadataImage`).
    pub fn on_topics_changed(&mut self, topics: &[StrBytes]) {
        for group in self.groups.values_mut().filter_map(Group::consumer_mut) {
            if topics.iter().any(|topic| group.is_subscribed_to(topic)) {
                group.request_metadata_refresh();
            }
        }
    }

    /// A record of a group that is in memory already was appended at `offset`.
    pub fn note_written(&mut self, offset: Offset, record: &GroupRecord) {
        if let GroupRecord::GroupMetadata { group, value: Some(_) } = record
            && let Some(group) = self.groups.get_mut(group).and_then(Group::classic_mut)
        {
            group.visible_from = group.visible_from.min(offset + 1);
        }
    }

    /// Starts the timers of the loaded groups (`onLoaded`).
    pub fn start_timers(&mut self, moment: Moment<'_>) -> Vec<Outcome> {
        self.schedule_expiration(moment);
        let groups: Vec<StrBytes> = self.groups.keys().cloned().collect();
        for group in &groups {
            self.on_consumer_group_loaded(moment, group);
            if let Group::Consumer(loaded) = &self.groups[group] {
                for member in loaded.members.values() {
                    self.assert_watched(group, member);
                }
            }
            if let Group::Share(loaded) = &self.groups[group] {
                for member in Vec::from_iter(loaded.member_ids().cloned()) {
                    self.start_share_session(moment, group, &member);
                }
            }
        }

        let max_size = self.config.max_size;
        groups
            .iter()
            .map(|group| self.start_sessions(moment, group, |members| members > max_size))
            .collect()
    }

    fn schedule_expiration(&mut self, moment: Moment<'_>) {
        self.timers
            .set(TimerKey::Expiration, moment.now + self.config.offsets_retention_check_interval);
    }

    /// A heartbeat of this member was accepted.
    pub fn note_heartbeat(&mut self, moment: Moment<'_>, group: &StrBytes, member: &StrBytes) {
        if let Some(session) = self.session_timeout(moment, group, member) {
            self.alive_until.insert((group.clone(), member.clone()), moment.now + session);
        }
    }

    /// Returns `None` for an unknown member.
    fn session_timeout(
        &self,
        moment: Moment<'_>,
        group: &StrBytes,
        member: &StrBytes,
    ) -> Option<Duration> {
        match self.groups.get(group)? {
            Group::Classic(known) => {
                Some(duration_of(known.members.get(member)?.session_timeout_ms))
            }
            Group::Consumer(known) => Some(match &known.members.get(member)?.metadata.classic {
                Some(classic) => duration_of(classic.session_timeout_ms),
                None => moment.configs.get(group).unwrap_or(&self.config).consumer_session_timeout,
            }),
            Group::Share(_) => None,
        }
    }

    /// Forgets the member's earlier heartbeats, and returns the time until which they kept its
    /// session alive.
    pub fn forget_heartbeats(&mut self, group: &StrBytes, member: &StrBytes) -> Option<Time> {
        self.alive_until.remove(&(group.clone(), member.clone()))
    }

    /// Reports a session timer that fires although an accepted heartbeat has renewed the session.
    fn audit_session_timer(&mut self, moment: Moment<'_>, key: &TimerKey) {
        let (TimerKey::Heartbeat { group, member } | TimerKey::Session { group, member }) = key
        else {
            return;
        };

        // A group that has changed its protocol ignores the timers of the other one.
        let is_classic_group = matches!(self.groups.get(group), Some(Group::Classic(_)));
        let is_classic_timer = matches!(key, TimerKey::Heartbeat { .. });
        if is_classic_group != is_classic_timer {
            return;
        }

        let is_member = self.session_timeout(moment, group, member).is_some();
        if !is_member {
            let alive_until = self.alive_until.get(&(group.clone(), member.clone()));
            KafkaMark::TimerOfReplacedMember
                .hit_if(alive_until.is_some_and(|until| moment.now < *until));
            return;
        }

        let alive_until = self.forget_heartbeats(group, member);
        if alive_until.is_some_and(|until| moment.now < until) {
            self.observations
                .push(GroupObservation::Event(group.clone(), GroupEvent::ExpiredEarly));
        }
    }

    /// Handles a timer that is due.
    pub fn on_deadline(&mut self, moment: Moment<'_>, key: &TimerKey) -> Outcome {
        self.audit_session_timer(moment, key);

        match key {
            TimerKey::Expiration => {
                self.schedule_expiration(moment);
                self.offsets.prune();
                self.alive_until.retain(|_, until| moment.now < *until);
                let records = self.expired_records(moment.wall_ms);
                self.observe_expired(&records);
                Outcome { records, replay: true, ..Outcome::default() }
            }
            TimerKey::Rebalance { group, member } if !self.is_revoking(group, member) => {
                Outcome { then: Then::Expired(key.clone()), ..Outcome::default() }
            }
            TimerKey::Session { group, member }
            | TimerKey::Rebalance { group, member }
            | TimerKey::ClassicJoin { group, member }
            | TimerKey::ClassicSync { group, member } => {
                let why = match key {
                    TimerKey::Session { .. } => RebalanceReason::SessionExpired,
                    TimerKey::Rebalance { .. } => RebalanceReason::RevocationOverdue,
                    _ => RebalanceReason::JoinOverdue,
                };
                Outcome {
                    then: Then::Expired(key.clone()),
                    ..self.fence_member(moment, group, member, why)
                }
            }
            TimerKey::ShareSession { group, member } => Outcome {
                records: self.remove_share_member(moment, group, member),
                replay: true,
                then: Then::Expired(key.clone()),
                ..Outcome::default()
            },
            TimerKey::TransactionEnded { offset, producer_id, is_commit } => {
                self.offsets.end_transaction(*offset, *producer_id, *is_commit);
                Outcome::default()
            }
            TimerKey::Regexes { group } => self.resolve_regexes(moment, group),
            TimerKey::Heartbeat { group, member } => {
                self.update_classic(moment, group, |step| step.expire_heartbeat(member))
            }
            TimerKey::Join { group } => {
                self.update_classic(moment, group, |step| step.on_join_timer())
            }
            TimerKey::Sync { group } => {
                self.update_classic(moment, group, |step| step.expire_pending_sync())
            }
        }
    }
}

pub(super) fn offset_tombstone(group: &StrBytes, topic: &StrBytes, partition: i32) -> GroupRecord {
    GroupRecord::OffsetCommit { group: group.clone(), topic: topic.clone(), partition, value: None }
}
