//! Tracks which member of a consumer group owned each partition, and which records the group processed and committed.
//! The history cannot do this, because it does not distinguish a polled record from a processed one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::TraceEvent;
use faultline_trace::breach::Breach;
use faultline_trace::history::{EventType, Function, HistoryEvent, MicroOp};
use faultline_trace::outcome::GroupFigures;
use faultline_world::Time;
use kafka_protocol::messages::TopicName;

use super::ghost::waiting::{Disturbers, disturbed_within};
use super::ghost::{Ghost, Reign};

#[derive(Default)]
struct Owners {
    members: BTreeMap<String, i32>,
    /// The last owner, if that is a static member with cooperative rebalancing.
    last: Option<String>,
    /// The time since which the partition has had no owner.
    unowned_since: Option<Time>,
    unowned: Duration,
    /// The time since which the partition has had no owner although members were running.
    awaited_since: Option<Time>,
    /// The time at which the partition was added. A group leader may not know of it until `metadata.max.age.ms` later.
    added_at: Option<Time>,
}

/// The generation of a member that was in a group that was deleted.
const EARLIER: i32 = -1;

/// Two members that own a partition under the same generation id.
struct Suspicion {
    members: [String; 2],
    generation: i32,
    partition: TopicPartition,
}

impl Owners {
    /// Records an owner in a generation. Any other owner in that generation becomes a suspicion.
    fn own(&mut self, partition: &TopicPartition, member: &str, generation: i32, suspicions: &mut Vec<Suspicion>) {
        self.members.insert(member.to_owned(), generation);
        let is_same = |of: i32| of == generation && of != EARLIER;
        let others = self.members.iter().filter(|(other, of)| *other != member && is_same(**of));
        suspicions.extend(others.map(|(other, _)| Suspicion {
            members: [member.to_owned(), other.to_owned()],
            generation,
            partition: *partition,
        }));
    }
}

/// The generation that a member has joined.
struct Joined {
    /// The id of the membership.
    id: String,
    generation: i32,
    /// The coordinator and its leader epoch at the time of the join.
    reign: Option<Reign>,
}

/// The guarantees that follow from the settings of a group's applications.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DeliveryGuarantee {
    /// The records of a poll are processed within `max.poll.interval.ms`, so the group becomes stable.
    pub keeps_up: bool,
    /// The group reads from the beginning, and commits no record before processing it.
    pub is_at_least_once: bool,
    /// Its members reach the end of every partition, wherever they begin.
    pub reaches_end: bool,
    /// The longest normal rebalance: the session of a member that may have died, plus the time for the others to join.
    pub rebalance_max: Duration,
    /// The longest wait for a member that does not rejoin (`max.poll.interval.ms`).
    pub longest_join: Duration,
    /// The greatest age of the metadata behind an assignment: `metadata.max.age.ms`, or zero if the coordinator
    /// assigns.
    pub metadata_age: Duration,
}

/// The committed offset of a partition, and the lowest offset at which its next owner may begin.
///
/// The last acknowledged commit counts, unless an earlier one of the same generation was retried or got no response. A
/// copy of that one may still arrive. The coordinator rejects it once another generation has begun.
#[derive(Default)]
struct Progress {
    generation: i32,
    /// No owner may begin below this offset.
    floor: i64,
    acknowledged: Option<i64>,
    /// The lowest offset among the commits that may arrive late.
    late: Option<i64>,
    /// The members that subscribed to the topic at the last acknowledged commit.
    witnesses: MemberIds,
    committed_at: Time,
}

/// Membership ids are never reused, so a member that still has its id was in the group without a break.
type MemberIds = Arc<BTreeSet<String>>;

impl Progress {
    fn bound(&self) -> i64 {
        let Some(acknowledged) = self.acknowledged else { return self.floor };
        self.floor.max(self.late.map_or(acknowledged, |late| late.min(acknowledged)))
    }

    /// Notes that an owner begins at `offset`. Returns the previous bound if the offset is below it.
    fn begin(&mut self, generation: i32, offset: i64) -> Option<i64> {
        // This member does not know yet that it has lost the partition, and its commits are rejected.
        if generation < self.generation {
            return None;
        }
        let bound = self.bound();
        if generation > self.generation || offset < bound {
            let Progress { witnesses, committed_at, .. } = std::mem::take(self);
            *self = Progress { generation, floor: bound.min(offset), witnesses, committed_at, ..Progress::default() };
        }
        (offset < bound).then_some(bound)
    }
}

#[derive(Default)]
struct Group {
    /// The running members, with their subscriptions.
    present: BTreeMap<String, Vec<TopicPartition>>,
    /// The generation that each member has joined.
    joined: BTreeMap<String, Joined>,
    ids_by_topic: BTreeMap<TopicName, MemberIds>,
    /// The guarantees that all members give.
    guarantee: Option<DeliveryGuarantee>,
    /// The static members that rebalance cooperatively.
    keep_places: BTreeSet<String>,
    came_back: BTreeMap<String, i32>,
    progress: BTreeMap<TopicPartition, Progress>,
    /// The highest commit that a coordinator removed as expired.
    expired: BTreeMap<TopicPartition, i64>,
    /// The first offset that no poll has returned yet.
    polled: BTreeMap<TopicPartition, i64>,
    owners: BTreeMap<TopicPartition, Owners>,
    suspicions: Vec<Suspicion>,
    /// By member, the generation whose assignment it has.
    stored: BTreeMap<String, i32>,
    /// Every partition has had an owner.
    has_begun: bool,
    /// The periods in which a partition had no owner for longer than a normal rebalance.
    long_unowned: Vec<(TopicPartition, Time, Time)>,
    /// The number of times that the group was deleted.
    deletions: u32,
    deleted_at: Option<Time>,
    generations: BTreeSet<(u32, i32)>,
    /// The number of times that each record was processed. The key includes the value, because an unclean election can
    /// reuse an offset.
    processed: BTreeMap<TopicPartition, BTreeMap<(i64, Option<u64>), u32>>,
    committed: BTreeMap<TopicPartition, i64>,
    /// The last polled records that each member still works on. The list is empty for a member that is down and will
    /// restart.
    at_work: BTreeMap<String, Vec<Batch>>,
    windows: u64,
    broken_windows: u64,
}

/// Records of one partition that a poll returned.
pub type Batch = (TopicPartition, RangeInclusive<i64>);

/// All groups of a run. Ownership goes by the name of a partition, even if its topic is recreated. Processed records
/// and commits belong to one incarnation of the topic.
#[derive(Default)]
pub struct Groups {
    groups: BTreeMap<String, Group>,
    /// The partitions of topics that were deleted and not recreated. They need no owner.
    deleted: BTreeSet<TopicPartition>,
    has_ended: bool,
    /// A group without members keeps its offsets this long (`offsets.retention.minutes`), unless wall clocks are wrong.
    pub offsets_retention: Duration,
}

impl Groups {
    /// Notes that a member subscribes to these partitions. `keeps_place` means that it is static and rebalances
    /// cooperatively.
    pub fn add_member(
        &mut self,
        (group, member): (&str, &str),
        partitions: &[TopicPartition],
        guarantee: DeliveryGuarantee,
        keeps_place: bool,
    ) {
        let group = self.groups.entry(group.to_owned()).or_default();
        if group.present.is_empty() {
            group.owners.values_mut().for_each(|owners| owners.awaited_since = None);
        }
        if keeps_place {
            group.keep_places.insert(member.to_owned());
        }
        for partition in partitions {
            group.owners.entry(*partition).or_default();
        }
        group.present.insert(member.to_owned(), partitions.to_vec());
        let others = group.guarantee.unwrap_or(guarantee);
        group.guarantee = Some(DeliveryGuarantee {
            keeps_up: others.keeps_up && guarantee.keeps_up,
            is_at_least_once: others.is_at_least_once && guarantee.is_at_least_once,
            reaches_end: others.reaches_end && guarantee.reaches_end,
            rebalance_max: others.rebalance_max.max(guarantee.rebalance_max),
            longest_join: others.longest_join.max(guarantee.longest_join),
            metadata_age: others.metadata_age.max(guarantee.metadata_age),
        });
    }

    /// A topic got another partition, or was created again. Its readers have to read that partition too.
    pub fn created(&mut self, at: Time, partition: &TopicPartition) {
        self.deleted.remove(partition);
        for group in self.groups.values_mut() {
            let of_topic = |known: &TopicPartition| known.topic == partition.topic;
            for reads in group.present.values_mut().filter(|reads| reads.iter().any(of_topic)) {
                if !reads.contains(partition) {
                    reads.push(*partition);
                }
            }
            if group.owners.keys().any(of_topic) {
                let owners = group.owners.entry(*partition).or_default();
                if owners.members.is_empty() {
                    owners.unowned_since = (group.has_begun && !self.has_ended).then_some(at);
                }
                owners.added_at = Some(at);
            }
        }
    }

    /// Notes that the partition's topic was deleted, so the partition needs no owner.
    pub fn partition_deleted(&mut self, at: Time, partition: &TopicPartition) {
        self.deleted.insert(*partition);
        for owners in self.groups.values_mut().filter_map(|group| group.owners.get_mut(partition)) {
            owners.awaited_since = None;
            if let Some(since) = owners.unowned_since.take() {
                owners.unowned += at.since(since);
            }
        }
    }

    /// Notes that a member has stopped running.
    pub fn remove_member(&mut self, at: Time, (group, member): (&str, &str)) {
        self.released(at, (group, member), None);
        if let Some(group) = self.groups.get_mut(group) {
            group.present.remove(member);
            group.stored.remove(member);
            group.forget_suspicions(member);
            if group.joined.remove(member).is_some() {
                group.came_back.insert(member.to_owned(), EARLIER);
            }
            group.list_ids();
        }
    }

    /// Notes the first record that a member polled after it was assigned the partition. An offset below the group's
    /// commit violates `offset-rewind`.
    pub fn began(
        &mut self,
        at: Time,
        (group_id, member): (&str, &str),
        generation: i32,
        partition: &TopicPartition,
        offset: Offset,
        ghost: &mut Ghost,
    ) {
        let may_expire = |committed_at| ghost.moves_clocks || at.since(committed_at) >= self.offsets_retention;
        let Some(group) = self.groups.get_mut(group_id) else { return };
        if group.is_of_earlier_group(member) {
            return;
        }
        let progress = group.progress.entry(*partition).or_default();
        let Some(committed) = progress.begin(generation, offset.0) else { return };
        // A group without members may lose its offsets after a while (KIP-211), and its coordinator says so.
        let witnesses = std::mem::take(&mut progress.witnesses);
        let was_never_empty = group.has_member_of(&witnesses, generation, partition);
        let has_expired = group.expired.get(partition).is_some_and(|expired| *expired >= committed);
        let progress = group.progress.entry(*partition).or_default();
        if was_never_empty || !has_expired || !may_expire(progress.committed_at) {
            let (group, member) = (group_id.to_owned(), member.to_owned());
            ghost.violate_in_group(at, partition, Breach::Rewound { group, member, offset, committed });
        }
    }

    /// Notes that a coordinator removed a commit as expired.
    pub fn expired(&mut self, group: &str, partition: &TopicPartition, offset: Offset) {
        let Some(group) = self.groups.get_mut(group) else { return };
        let expired = group.expired.entry(*partition).or_insert(offset.0);
        *expired = offset.0.max(*expired);
    }

    /// Notes that the coordinator deleted an empty group, so generation ids start again. A member that has not noticed
    /// this shares no generation with a new member.
    pub fn deleted(&mut self, at: Time, group: &str) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.deletions += 1;
        group.deleted_at = Some(at);
        group.suspicions.clear();
        group.stored.clear();
        let owned = group.owners.values_mut().flat_map(|owners| owners.members.values_mut());
        let joined = group.joined.values_mut().map(|joined| &mut joined.generation);
        let begun = group.progress.values_mut().map(|progress| &mut progress.generation);
        for generation in owned.chain(joined).chain(begun) {
            *generation = EARLIER;
        }
    }

    /// Notes that a member has joined a generation, and keeps its partitions in it. `id` stays the same while the
    /// member is in the group without a break. If the group was deleted after `asked_at`, the member may have joined
    /// the old group.
    pub fn joined(
        &mut self,
        (group_id, member): (&str, &str),
        generation: i32,
        id: &str,
        reign: Option<Reign>,
        asked_at: Time,
    ) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let may_be_gone = group.deleted_at.is_some_and(|deleted_at| asked_at <= deleted_at);
        let generation = if may_be_gone { EARLIER } else { generation };
        if let Some(came_back) = group.came_back.get_mut(member).filter(|came_back| **came_back == EARLIER) {
            *came_back = generation;
        }
        let known = group.joined.insert(member.to_owned(), Joined { id: id.to_owned(), generation, reign });
        if known.is_none_or(|known| known.id != id) {
            group.list_ids();
        }
        let Group { owners, suspicions, .. } = group;
        for (partition, owners) in owners.iter_mut().filter(|(_, owners)| owners.members.contains_key(member)) {
            owners.own(partition, member, generation, suspicions);
        }
    }

    /// Notes that the coordinator has stored the assignment of a member's generation, which is -1 if it is in none.
    /// Until then, another coordinator may form a different generation with the same id. So two owners violate
    /// `owned-twice` only if both joined under one coordinator, or once both have an assignment.
    pub fn stored(&mut self, at: Time, (group_id, member): (&str, &str), generation: i32, ghost: &mut Ghost) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let before = group.stored.insert(member.to_owned(), generation);
        // The member has left its generation.
        if generation < 0 && before.is_some_and(|before| before >= 0) {
            group.forget_suspicions(member);
        }
        group.judge_suspicions(at, group_id, ghost);
    }

    /// Notes that every record below `next` was polled or need not be. Returns whether the position has advanced.
    pub fn polled(&mut self, group: &str, partition: &TopicPartition, next: Offset) -> bool {
        let Some(group) = self.groups.get_mut(group) else { return false };
        let polled = group.polled.entry(*partition).or_default();
        let is_further = *polled < next.0;
        *polled = next.0.max(*polled);
        is_further
    }

    /// Notes that a member works on these polled records. An empty list means that it is down and will restart.
    pub fn began_work(&mut self, (group, member): (&str, &str), batches: Vec<Batch>) {
        if let Some(group) = self.groups.get_mut(group) {
            group.at_work.insert(member.to_owned(), batches);
        }
    }

    /// Notes that a member has finished or dropped its polled records.
    pub fn finished_work(&mut self, (group, member): (&str, &str)) {
        if let Some(group) = self.groups.get_mut(group) {
            group.at_work.remove(member);
        }
    }

    /// Whether no member is working, and none is about to restart.
    pub fn are_idle(&self) -> bool {
        self.groups.values().all(|group| group.at_work.is_empty())
    }

    /// The records that members still work on.
    pub fn unfinished(&self) -> Vec<(String, Batch)> {
        let of_members = self.groups.values().flat_map(|group| &group.at_work);
        of_members.flat_map(|(member, all)| all.iter().map(|batch| (member.clone(), batch.clone()))).collect()
    }

    /// Notes that a member ended before it finished the records from this offset on. The next owner polls them again,
    /// unless they were committed.
    pub fn dropped_work(&mut self, group: &str, partition: &TopicPartition, from: Offset) {
        let polled = self.groups.get_mut(group).and_then(|group| group.polled.get_mut(partition));
        polled.into_iter().for_each(|polled| *polled = from.0.min(*polled));
    }

    /// Notes that the application moved its position back, so later records may be read again.
    pub fn sought_back(&mut self, group: &str, partition: &TopicPartition, to: Offset) {
        let Some(group) = self.groups.get_mut(group) else { return };
        let progress = group.progress.entry(*partition).or_default();
        progress.floor = progress.floor.min(to.0);
        progress.late = Some(progress.late.map_or(to.0, |late| late.min(to.0)));
    }

    /// Notes that a commit failed or was retried, so a copy of it may arrive late.
    pub fn maybe_committed(&mut self, group: &str, partition: &TopicPartition, offset: Offset) {
        let Some(group) = self.groups.get_mut(group) else { return };
        let progress = group.progress.entry(*partition).or_default();
        progress.late = Some(progress.late.map_or(offset.0, |late| late.min(offset.0)));
    }

    /// Notes that a full group rejected a member (`group.max.size`), which will keep retrying. Such a group need not
    /// become stable: if it rejects the last awaited member, it waits until the rebalance timeout
    /// (`GroupMetadataManager.classicGroupJoinToClassicGroup`).
    pub fn rejected_member(&mut self, group: &str) {
        if let Some(guarantee) = self.groups.get_mut(group).and_then(|group| group.guarantee.as_mut()) {
            guarantee.keeps_up = false;
        }
    }

    /// Whether the workloads are over.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Finds the subscribed partitions that do not have exactly one owner.
    pub fn unsettled(&self) -> Vec<(TopicPartition, Breach)> {
        let mut unsettled = Vec::new();
        for (id, group) in self.stable_groups() {
            for partition in group.subscribed() {
                let owners = group.owners.get(partition).map(|owners| &owners.members);
                let is_owned_once = owners.is_some_and(|owners| owners.len() == 1);
                if !is_owned_once && !self.deleted.contains(partition) && !group.is_forgotten(partition) {
                    let owners = owners.into_iter().flat_map(BTreeMap::keys).cloned().collect();
                    let members = group.present.keys().cloned().collect();
                    unsettled.push((*partition, Breach::Unsettled { group: id.clone(), members, owners }));
                }
            }
        }
        unsettled
    }

    /// Whether the members of a group reach the end of every partition.
    pub fn reaches_end(&self, group: &str) -> bool {
        self.groups.get(group).and_then(|group| group.guarantee).is_some_and(|guarantee| guarantee.reaches_end)
    }

    /// Finds the partitions that groups have not read to the end, each with the number of offsets that are left.
    pub fn behind(&self, ghost: &Ghost) -> Vec<(TopicPartition, u64, Breach)> {
        let mut behind = Vec::new();
        for (id, group) in self.stable_groups() {
            for partition in group.subscribed() {
                let Some(existing) = ghost.existing(partition) else { continue };
                let polled = group.polled.get(&existing).copied().unwrap_or(0);
                let end = ghost.readable_end(&existing).0;
                let is_read = polled >= end || ghost.has_nothing_from(&existing, Offset(polled));
                if !is_read && !group.is_forgotten(partition) {
                    let breach = Breach::GroupBehind { group: id.clone(), position: Offset(polled), end: Offset(end) };
                    behind.push((existing, polled.abs_diff(end), breach));
                }
            }
        }
        behind
    }

    /// The sum of all committed offsets. It grows while members work on records that they polled earlier.
    pub fn committed_sum(&self) -> i64 {
        self.groups.values().flat_map(|group| group.committed.values()).sum()
    }

    fn stable_groups(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().filter(|(_, group)| group.guarantee.is_some_and(|guarantee| guarantee.keeps_up))
    }

    /// Reports partitions that had no owner for longer than a normal rebalance while members were running. If a
    /// member's messages were disturbed, the others may also wait for `max.poll.interval.ms`.
    pub fn judge_waiting(&self, at: Time, trace: &[TraceEvent], ghost: &mut Ghost) {
        for (id, group) in &self.groups {
            let Some(DeliveryGuarantee { rebalance_max, longest_join, keeps_up: true, .. }) = group.guarantee else {
                continue;
            };
            let aftermath = longest_join + Duration::from_secs(30);
            for (partition, from, to) in &group.long_unowned {
                let calm = |by| to.since(*from).saturating_sub(disturbed_within(trace, (*from, *to), by, aftermath));
                let (without_any, without_servers) = (calm(Disturbers::All), calm(Disturbers::Servers));
                if without_any > rebalance_max || without_servers > rebalance_max + longest_join {
                    let seconds = to.since(*from).as_secs();
                    ghost.violate_in_group(at, partition, Breach::UnownedTooLong { group: id.clone(), seconds });
                }
            }
        }
    }

    /// Reports `skipped-record` for each partition where an at-least-once group committed past acknowledged records
    /// that no member processed.
    pub fn judge(&self, at: Time, history: &[HistoryEvent], ghost: &mut Ghost) {
        if self.groups.is_empty() {
            return;
        }
        let acknowledged = acknowledged(history);
        for (id, group) in &self.groups {
            if !group.guarantee.is_some_and(|guarantee| guarantee.is_at_least_once) {
                continue;
            }
            for (partition, passed) in group.passed(&acknowledged) {
                let removed = ghost.removed_below(partition);
                let passed: Vec<i64> = passed.into_iter().filter(|offset| *offset >= removed.0).collect();
                if let Some(first) = passed.first() {
                    let (committed, records, offset) = (group.committed[partition], passed.len(), Offset(*first));
                    let breach = Breach::Skipped { group: id.clone(), committed, records, offset };
                    ghost.violate_in_group(at, partition, breach);
                }
            }
        }
    }

    /// A member was assigned partitions. Two owners in one generation are a violation of `owned-twice`.
    pub fn owned(
        &mut self,
        at: Time,
        (group_id, member): (&str, &str),
        generation: i32,
        partitions: &[TopicPartition],
        ghost: &mut Ghost,
    ) {
        let has_ended = self.has_ended;
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let (rebalance_max, metadata_age) = group
            .guarantee
            .map_or((Duration::MAX, Duration::ZERO), |guarantee| (guarantee.rebalance_max, guarantee.metadata_age));
        let generation = if group.is_of_earlier_group(member) {
            EARLIER
        } else {
            group.generations.insert((group.deletions, generation));
            generation
        };
        for partition in partitions {
            let owners = group.owners.entry(*partition).or_default();
            owners.own(partition, member, generation, &mut group.suspicions);
            owners.last = group.keep_places.contains(member).then(|| member.to_owned());
            if let Some(since) = owners.unowned_since.take()
                && !has_ended
            {
                owners.unowned += at.since(since);
            }
            let is_known_since = owners.added_at.map_or(Time::ZERO, |added| added + metadata_age);
            let awaited = owners.awaited_since.take().map(|since| since.max(is_known_since));
            if let Some(since) = awaited.filter(|since| at.since(*since) > rebalance_max) {
                group.long_unowned.push((*partition, since, at));
            }
        }
        group.stored.insert(member.to_owned(), generation);
        group.judge_suspicions(at, group_id, ghost);
        let has_all = group.owners.values().all(|owners| !owners.members.is_empty());
        group.has_begun |= has_all;
    }

    /// Notes that a member revoked or lost these partitions. `None` means all of them.
    pub fn released(&mut self, at: Time, (group, member): (&str, &str), partitions: Option<&[TopicPartition]>) {
        let (has_ended, deleted) = (self.has_ended, &self.deleted);
        let Some(group) = self.groups.get_mut(group) else { return };
        for (partition, owners) in &mut group.owners {
            let is_meant = partitions.is_none_or(|partitions| partitions.contains(partition));
            let was_owner = is_meant && owners.members.remove(member).is_some();
            let is_missed = group.has_begun && !has_ended && !deleted.contains(partition);
            if was_owner && owners.members.is_empty() && is_missed {
                owners.unowned_since = Some(at);
                owners.awaited_since = Some(at);
            }
        }
    }

    pub fn processed(&mut self, group: &str, partition: &TopicPartition, offset: Offset, value: Option<u64>) {
        let Some(group) = self.groups.get_mut(group) else { return };
        *group.processed.entry(*partition).or_default().entry((offset.0, value)).or_default() += 1;
    }

    /// Notes that a member printed the average and maximum of these records. The flag says whether a value was the one
    /// sent.
    pub fn printed(&mut self, group: &str, records: &[(TopicPartition, Offset, bool)]) {
        let Some(group) = self.groups.get_mut(group) else { return };
        let follows = |pair: &[(TopicPartition, Offset, bool)]| pair[0].0 == pair[1].0 && pair[0].1 + 1 == pair[1].1;
        let is_whole = records.windows(2).all(follows) && records.iter().all(|(.., is_right)| *is_right);
        group.windows += 1;
        group.broken_windows += u64::from(!is_whole);
    }

    pub fn committed(&mut self, at: Time, group: &str, partition: &TopicPartition, offset: Offset) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.committed.insert(*partition, offset.0);
        let progress = group.progress.entry(*partition).or_default();
        progress.acknowledged = Some(offset.0);
        // A member that has polled no record yet commits its starting position. That does not renew a higher commit.
        if offset.0 >= progress.floor {
            progress.witnesses = group.ids_by_topic.get(&partition.topic).cloned().unwrap_or_default();
            progress.committed_at = at;
        }
    }

    /// The workloads are over, so a partition without an owner is not counted any further.
    pub fn end(&mut self, at: Time) {
        self.has_ended = true;
        for owners in self.groups.values_mut().flat_map(|group| group.owners.values_mut()) {
            if let Some(since) = owners.unowned_since.take() {
                owners.unowned += at.since(since);
            }
        }
    }

    /// The figures of all groups, or `None` if the run has no group.
    pub fn figures(&self, history: &[HistoryEvent]) -> Option<GroupFigures> {
        if self.groups.is_empty() {
            return None;
        }
        let acknowledged = acknowledged(history);
        let mut all = GroupFigures::default();
        for group in self.groups.values() {
            all.add(group.figures(&acknowledged));
        }
        Some(all)
    }
}

impl Group {
    /// Whether the group that a member joined was deleted since. The member may not know that yet.
    fn is_of_earlier_group(&self, member: &str) -> bool {
        self.joined.get(member).is_some_and(|joined| joined.generation == EARLIER)
    }

    /// Whether one of `witnesses` is in this generation, and still subscribed.
    fn has_member_of(&self, witnesses: &MemberIds, generation: i32, partition: &TopicPartition) -> bool {
        let subscribes = |member| self.present.get(member).is_some_and(|all| all.contains(&partition.plain()));
        let mut members = self.joined.iter().filter(|(_, joined)| joined.generation == generation);
        members.any(|(member, joined)| witnesses.contains(&joined.id) && subscribes(member))
    }

    fn list_ids(&mut self) {
        let mut by_topic: BTreeMap<TopicName, BTreeSet<String>> = BTreeMap::new();
        for (member, Joined { id, .. }) in &self.joined {
            for partition in self.present.get(member).into_iter().flatten() {
                by_topic.entry(partition.topic.clone()).or_default().insert(id.clone());
            }
        }
        self.ids_by_topic = by_topic.into_iter().map(|(topic, ids)| (topic, Arc::new(ids))).collect();
    }

    fn forget_suspicions(&mut self, member: &str) {
        self.suspicions.retain(|suspicion| suspicion.members.iter().all(|of| of != member));
    }

    /// A suspicion becomes a violation when both members have an assignment of its generation, or joined under one
    /// coordinator. It is dropped when a member is in another generation.
    fn judge_suspicions(&mut self, at: Time, group_id: &str, ghost: &mut Ghost) {
        let Group { suspicions, stored, joined, .. } = self;
        suspicions.retain(|Suspicion { members, generation, partition }| {
            let [member, other] = members;
            let reign = |member| joined.get(member).and_then(|joined| joined.reign);
            let is_one_reign = reign(member).is_some() && reign(member) == reign(other);
            if is_one_reign || members.iter().all(|member| stored.get(member) == Some(generation)) {
                let (group, members) = (group_id.to_owned(), members.clone());
                ghost.violate_in_group(at, partition, Breach::OwnedTwice { group, members, generation: *generation });
                return false;
            }
            members.iter().all(|member| joined.get(member).is_none_or(|joined| joined.generation == *generation))
        });
    }

    /// Whether Kafka has forgotten to assign a partition. In a cooperative rebalance its owner had to revoke it and
    /// then rejoin (KIP-429), but ended in between. As a static member (KIP-345) it came back to its stored assignment,
    /// so the second rebalance never happens.
    fn is_forgotten(&self, partition: &TopicPartition) -> bool {
        let Some(owners) = self.owners.get(partition).filter(|owners| owners.members.is_empty()) else { return false };
        let latest = self.joined.values().map(|joined| joined.generation).max();
        owners.last.as_ref().is_some_and(|last| self.came_back.get(last).copied() == latest)
    }

    /// The partitions that the running members subscribe to.
    fn subscribed(&self) -> BTreeSet<&TopicPartition> {
        self.present.values().flatten().collect()
    }

    /// By partition, the acknowledged records below the committed offset that nobody has processed or still works on.
    fn passed<'a>(
        &'a self,
        acknowledged: &'a BTreeMap<&str, BTreeSet<i64>>,
    ) -> impl Iterator<Item = (&'a TopicPartition, Vec<i64>)> {
        self.committed.iter().filter_map(|(partition, committed)| {
            let acknowledged = acknowledged.get(partition.to_string().as_str())?;
            let processed = self.processed.get(partition);
            let is_processed = |offset: &i64| {
                processed.is_some_and(|all| all.range((*offset, None)..=(*offset, Some(u64::MAX))).next().is_some())
            };
            let at_work = || self.at_work.values().flatten().filter(|(of, _)| of == partition);
            let is_at_work = |offset: &i64| at_work().any(|(_, offsets)| offsets.contains(offset));
            let passed = acknowledged.range(..committed).copied();
            Some((partition, passed.filter(|offset| !is_processed(offset) && !is_at_work(offset)).collect()))
        })
    }

    fn figures(&self, acknowledged: &BTreeMap<&str, BTreeSet<i64>>) -> GroupFigures {
        let times = self.processed.values().flat_map(|offsets| offsets.values());
        let mut figures = GroupFigures {
            processed: times.clone().count() as u64,
            reprocessed: times.filter(|times| **times > 1).count() as u64,
            rebalances: self.generations.len() as u64,
            windows: self.windows,
            broken_windows: self.broken_windows,
            ..GroupFigures::default()
        };
        figures.skipped = self.passed(acknowledged).map(|(_, passed)| passed.len() as u64).sum();
        let unowned: Duration = self.owners.values().map(|owners| owners.unowned).sum();
        figures.unowned_ms = u64::try_from(unowned.as_millis()).unwrap_or(u64::MAX);
        figures
    }
}

/// Offsets of acknowledged records, by partition.
fn acknowledged(history: &[HistoryEvent]) -> BTreeMap<&str, BTreeSet<i64>> {
    let mut acknowledged: BTreeMap<&str, BTreeSet<i64>> = BTreeMap::new();
    let sends =
        history.iter().filter(|event| event.kind == EventType::Ok && matches!(event.f, Function::Send | Function::Txn));
    for op in sends.flat_map(|event| event.ops()) {
        if let MicroOp::Send { key, offset: Some(offset), .. } = op {
            acknowledged.entry(key).or_default().insert(*offset);
        }
    }
    acknowledged
}

#[cfg(test)]
mod tests {
    use faultline_protocol::{BrokerId, LeaderEpoch};

    use super::*;

    fn partition(index: i32) -> TopicPartition {
        TopicPartition::new("orders", index)
    }

    fn with_member() -> (Groups, Ghost) {
        let mut groups = Groups { offsets_retention: Duration::from_secs(60), ..Groups::default() };
        let guarantee = DeliveryGuarantee {
            keeps_up: true,
            is_at_least_once: true,
            reaches_end: true,
            rebalance_max: Duration::from_secs(60),
            longest_join: Duration::ZERO,
            metadata_age: Duration::from_secs(300),
        };
        groups.add_member(("g", "a"), &[partition(0), partition(1)], guarantee, false);
        (groups, Ghost::default())
    }

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    #[test]
    fn time_without_an_owner_counts_from_the_first_full_assignment_to_the_end() {
        let (mut groups, mut ghost) = with_member();
        groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
        groups.released(at(10), ("g", "a"), None);
        groups.owned(at(100), ("g", "a"), 2, &[partition(0), partition(1)], &mut ghost);
        groups.released(at(200), ("g", "a"), Some(&[partition(1)]));
        groups.owned(at(250), ("g", "b"), 3, &[partition(1)], &mut ghost);
        groups.released(at(300), ("g", "a"), None);
        groups.end(at(307));
        groups.released(at(400), ("g", "b"), None);
        let figures = groups.figures(&[]).expect("there is a group");
        assert_eq!((figures.unowned_ms, figures.rebalances), (57, 3));
        assert!(ghost.violations.is_empty());
    }

    #[test]
    fn nobody_misses_the_owner_of_a_partition_whose_topic_is_deleted() {
        let (mut groups, mut ghost) = with_member();
        groups.owned(at(0), ("g", "a"), 1, &[partition(0), partition(1)], &mut ghost);
        groups.partition_deleted(at(10), &partition(1));
        groups.released(at(20), ("g", "a"), Some(&[partition(1)]));
        assert_eq!(groups.unsettled(), []);
        groups.created(at(100), &partition(1));
        assert_eq!(groups.unsettled().len(), 1);
        groups.owned(at(107), ("g", "a"), 2, &[partition(1)], &mut ghost);
        assert_eq!(groups.unsettled(), []);
        assert_eq!(groups.figures(&[]).expect("there is a group").unowned_ms, 7);
    }

    #[test]
    fn two_owners_in_one_generation_are_a_violation_and_in_two_are_none() {
        let (mut groups, mut ghost) = with_member();
        groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
        groups.owned(at(1), ("g", "b"), 2, &[partition(0)], &mut ghost);
        assert!(ghost.violations.is_empty());
        groups.joined(("g", "a"), 2, "a-1", None, at(1_000));
        assert!(ghost.violations.is_empty(), "another coordinator may have announced another generation 2");
        groups.stored(at(1), ("g", "a"), 2, &mut ghost);
        groups.owned(at(2), ("g", "b"), 2, &[partition(0)], &mut ghost);
        assert_eq!(ghost.violations.iter().map(|v| v.name).collect::<Vec<_>>(), ["owned-twice", "owned-twice"]);
    }

    #[test]
    fn members_that_join_under_one_coordinator_are_in_one_generation_before_its_assignment_is_stored() {
        let reign = |broker| Some((BrokerId(broker), LeaderEpoch(3)));
        for (other, violations) in [(1, 1), (2, 0)] {
            let (mut groups, mut ghost) = with_member();
            groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
            groups.owned(at(0), ("g", "b"), 0, &[partition(0)], &mut ghost);
            groups.stored(at(1), ("g", "b"), -1, &mut ghost);
            groups.joined(("g", "a"), 2, "a-1", reign(1), at(1_000));
            groups.joined(("g", "b"), 2, "b-1", reign(other), at(1_000));
            groups.stored(at(2), ("g", "b"), -1, &mut ghost);
            assert_eq!(ghost.violations.len(), violations);
        }
    }

    #[test]
    fn a_member_that_joins_a_generation_of_the_same_number_under_the_next_coordinator_is_in_another_one() {
        let reign = |broker| Some((BrokerId(broker), LeaderEpoch(3)));
        for (joins_again, violations) in [(false, 1), (true, 0)] {
            let (mut groups, mut ghost) = with_member();
            groups.owned(at(0), ("g", "b"), 2, &[partition(0)], &mut ghost);
            // The coordinator is deposed before it stores what the generation is assigned.
            groups.joined(("g", "a"), 3, "a-1", reign(1), at(1_000));
            groups.joined(("g", "b"), 3, "b-1", reign(1), at(1_000));
            if joins_again {
                groups.joined(("g", "a"), 3, "a-1", reign(2), at(2_000));
            }
            groups.owned(at(3_000), ("g", "a"), 3, &[partition(0)], &mut ghost);
            assert_eq!(ghost.violations.len(), violations);
        }
    }

    #[test]
    fn generations_of_a_group_that_was_deleted_are_others() {
        let (mut groups, mut ghost) = with_member();
        groups.joined(("g", "a"), 1, "a-1", None, at(1_000));
        groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
        groups.deleted(at(500), "g");
        groups.joined(("g", "b"), 1, "b-1", None, at(1_000));
        groups.owned(at(1), ("g", "b"), 1, &[partition(0)], &mut ghost);
        groups.began(at(1), ("g", "b"), 1, &partition(0), Offset(0), &mut ghost);
        groups.committed(at(1), "g", &partition(0), Offset(10));
        // This member does not know of the deletion yet.
        groups.owned(at(2), ("g", "a"), 1, &[partition(0)], &mut ghost);
        groups.began(at(2), ("g", "a"), 1, &partition(0), Offset(0), &mut ghost);
        assert!(ghost.violations.is_empty(), "{:?}", ghost.violations);
        groups.released(at(3), ("g", "a"), None);
        groups.joined(("g", "a"), 1, "a-2", None, at(1_000));
        groups.owned(at(3), ("g", "a"), 1, &[partition(0)], &mut ghost);
        assert_eq!(ghost.violations.iter().map(|v| v.name).collect::<Vec<_>>(), ["owned-twice"]);
        assert_eq!(groups.figures(&[]).expect("there is a group").rebalances, 2);
    }

    #[test]
    fn a_group_is_stable_when_each_partition_has_one_owner() {
        let (mut groups, mut ghost) = with_member();
        groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
        assert_eq!(groups.unsettled().iter().map(|(p, ..)| *p).collect::<Vec<_>>(), [partition(1)]);
        groups.owned(at(1), ("g", "a"), 2, &[partition(1)], &mut ghost);
        assert_eq!(groups.unsettled(), []);
        groups.owned(at(2), ("g", "b"), 3, &[partition(1)], &mut ghost);
        assert_eq!(groups.unsettled().len(), 1, "two owners, whatever their generations");
        groups.remove_member(at(3), ("g", "b"));
        assert_eq!(groups.unsettled(), []);
        groups.remove_member(at(4), ("g", "a"));
        assert_eq!(groups.unsettled(), [], "nobody is there to own anything");
    }

    #[test]
    fn a_group_that_rejects_members_need_not_become_stable() {
        let (mut groups, _) = with_member();
        assert_eq!(groups.unsettled().len(), 2);
        groups.rejected_member("g");
        assert_eq!(groups.unsettled(), []);
    }

    #[test]
    fn a_new_partition_is_awaited_only_once_every_leader_must_know_of_it() {
        let late = |owned_again_at: u64| {
            let (mut groups, mut ghost) = with_member();
            groups.owned(at(0), ("g", "a"), 1, &[partition(0), partition(1)], &mut ghost);
            groups.created(at(1_000), &partition(2));
            groups.owned(at(2_000), ("g", "a"), 2, &[partition(2)], &mut ghost);
            groups.released(at(3_000), ("g", "a"), Some(&[partition(2)]));
            groups.owned(at(owned_again_at), ("g", "a"), 3, &[partition(2)], &mut ghost);
            groups.groups["g"].long_unowned.clone()
        };
        assert_eq!(late(360_000), []);
        assert_eq!(late(362_000), [(partition(2), at(301_000), at(362_000))]);
    }

    #[test]
    fn what_a_static_member_had_yet_to_hand_over_when_it_ended_may_stay_without_an_owner() {
        for (keeps_place, later, unsettled) in [(true, None, 0), (false, None, 1), (true, Some(3), 1)] {
            let mut groups = Groups::default();
            let guarantee = DeliveryGuarantee {
                keeps_up: true,
                is_at_least_once: true,
                reaches_end: true,
                rebalance_max: Duration::from_secs(60),
                longest_join: Duration::ZERO,
                metadata_age: Duration::ZERO,
            };
            let mut ghost = Ghost::default();
            groups.add_member(("g", "a"), &[partition(0)], guarantee, keeps_place);
            groups.joined(("g", "a"), 1, "a-1", None, at(1_000));
            groups.owned(at(0), ("g", "a"), 1, &[partition(0)], &mut ghost);
            groups.joined(("g", "b"), 2, "b-1", None, at(1_000));
            groups.remove_member(at(2), ("g", "a"));
            groups.add_member(("g", "a"), &[partition(0)], guarantee, keeps_place);
            groups.joined(("g", "a"), 2, "a-2", None, at(1_000));
            if let Some(later) = later {
                groups.joined(("g", "a"), later, "a-2", None, at(1_000));
            }
            assert_eq!(groups.unsettled().len(), unsettled, "{keeps_place}, {later:?}");
        }
    }

    #[test]
    fn a_member_that_begins_below_what_was_committed_rewinds() {
        let cases: [(&str, Option<i64>, i32, i64, usize); 6] = [
            ("at the commit", None, 2, 20, 0),
            ("before the commit", None, 2, 19, 1),
            ("a copy of an earlier commit may have come late", Some(10), 2, 10, 0),
            ("but nothing earlier than that", Some(10), 2, 9, 1),
            ("in the same generation", None, 1, 5, 1),
            ("in an earlier one, by who has not heard of the later", None, 0, 0, 0),
        ];
        for (case, late, generation, begins, violations) in cases {
            let (mut groups, mut ghost) = with_member();
            groups.began(at(0), ("g", "a"), 1, &partition(0), Offset(0), &mut ghost);
            if let Some(late) = late {
                groups.maybe_committed("g", &partition(0), Offset(late));
            }
            groups.committed(at(0), "g", &partition(0), Offset(20));
            groups.began(at(1), ("g", "b"), generation, &partition(0), Offset(begins), &mut ghost);
            assert_eq!(ghost.violations.len(), violations, "{case}");
        }
    }

    #[test]
    fn the_offsets_of_a_group_without_members_may_expire_those_of_another_may_not() {
        for (case, id_then, id_now, after, expired, violations) in [
            ("empty for long", "a-1", "a-2", 60_001, Some(20), 0),
            ("empty for a short time", "a-1", "a-2", 59_000, Some(20), 1),
            ("never empty", "a-1", "a-1", 60_001, Some(20), 1),
            ("nobody says that it expired", "a-1", "a-2", 60_001, None, 1),
            ("an earlier commit expired", "a-1", "a-2", 60_001, Some(19), 1),
        ] {
            let (mut groups, mut ghost) = with_member();
            groups.joined(("g", "a"), 1, id_then, None, at(1_000));
            groups.began(at(0), ("g", "a"), 1, &partition(0), Offset(0), &mut ghost);
            groups.committed(at(0), "g", &partition(0), Offset(20));
            groups.joined(("g", "a"), 2, id_now, None, at(1_000));
            if let Some(expired) = expired {
                groups.expired("g", &partition(0), Offset(expired));
            }
            groups.began(at(after), ("g", "a"), 2, &partition(0), Offset(0), &mut ghost);
            assert_eq!(ghost.violations.len(), violations, "{case}");
        }
    }

    #[test]
    fn a_member_that_commits_where_it_will_begin_does_not_renew_what_has_expired() {
        for (expired, violations) in [(Some(20), 0), (None, 1)] {
            let (mut groups, mut ghost) = with_member();
            groups.joined(("g", "a"), 1, "a-1", None, at(1_000));
            groups.began(at(0), ("g", "a"), 1, &partition(0), Offset(0), &mut ghost);
            groups.committed(at(0), "g", &partition(0), Offset(20));
            groups.joined(("g", "a"), 2, "a-2", None, at(1_000));
            groups.began(at(1), ("g", "a"), 2, &partition(0), Offset(20), &mut ghost);
            if let Some(expired) = expired {
                groups.expired("g", &partition(0), Offset(expired));
            }
            groups.joined(("g", "a"), 3, "a-3", None, at(61_000));
            groups.committed(at(62_000), "g", &partition(0), Offset(0));
            groups.joined(("g", "a"), 4, "a-4", None, at(70_000));
            groups.began(at(70_000), ("g", "a"), 4, &partition(0), Offset(0), &mut ghost);
            assert_eq!(ghost.violations.len(), violations, "{expired:?}");
        }
    }

    #[test]
    fn a_commit_of_an_earlier_generation_comes_too_late_for_the_next() {
        let (mut groups, mut ghost) = with_member();
        groups.maybe_committed("g", &partition(0), Offset(10));
        groups.committed(at(0), "g", &partition(0), Offset(20));
        groups.began(at(1), ("g", "b"), 2, &partition(0), Offset(20), &mut ghost);
        groups.committed(at(0), "g", &partition(0), Offset(30));
        groups.began(at(2), ("g", "a"), 3, &partition(0), Offset(30), &mut ghost);
        assert!(ghost.violations.is_empty());
        groups.began(at(3), ("g", "b"), 4, &partition(0), Offset(29), &mut ghost);
        assert_eq!(ghost.violations.len(), 1);
    }

    #[test]
    fn what_was_committed_and_never_processed_is_skipped() {
        let (mut groups, _) = with_member();
        let sent = |offset: i64| -> HistoryEvent {
            serde_json::from_str(&format!(
                r#"{{"process":1,"type":"ok","f":"send","value":[{{"op":"send","key":"orders-0","value":{offset},"offset":{offset}}}]}}"#
            ))
            .expect("an event")
        };
        let history: Vec<HistoryEvent> = (0..5).map(sent).collect();
        for offset in [0, 1, 1, 3] {
            groups.processed("g", &partition(0), Offset(offset), None);
        }
        groups.committed(at(0), "g", &partition(0), Offset(4));
        let counts = |groups: &Groups| {
            let figures = groups.figures(&history).expect("there is a group");
            (figures.processed, figures.reprocessed, figures.skipped)
        };
        groups.began_work(("g", "a"), vec![(partition(0), 2..=3)]);
        assert_eq!(counts(&groups), (3, 1, 0), "its member still works on it");
        groups.began_work(("g", "a"), vec![(partition(1), 2..=3)]);
        assert_eq!(counts(&groups), (3, 1, 1), "it works on another partition");
        groups.finished_work(("g", "a"));
        assert_eq!(counts(&groups), (3, 1, 1));
        let mut ghost = Ghost::default();
        groups.judge(at(9), &history, &mut ghost);
        assert_eq!(ghost.violations.iter().map(|v| v.name).collect::<Vec<_>>(), ["skipped-record"]);
    }
}
