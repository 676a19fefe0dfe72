//! The members of each group: what they subscribe to, and which generation they have joined.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CoordinatorEpoch, DELETED_GENERATION, DeliveryGuarantee, Group, Groups};
use crate::rules::prelude::*;

/// The generation that a member has joined.
pub(super) struct Joined {
    /// The id of the membership.
    pub id: String,
    pub generation: i32,
    /// The coordinator and its leader epoch at the time of the join.
    pub coordinator: Option<CoordinatorEpoch>,
    /// The leader epoch of the coordinator that gave out the id, until an assignment is stored with
    /// it.
    pub unstored_from: Option<LeaderEpoch>,
    /// The member's process had another id before.
    pub is_new_id: bool,
}

/// What one member reads.
pub(super) struct Subscription {
    pub topics: BTreeSet<Name>,
    pub partitions: BTreeSet<TopicPartition>,
}

impl Subscription {
    fn to(partitions: &[TopicPartition]) -> Subscription {
        let by_topic = partitions.chunk_by(|one, next| one.topic == next.topic);
        Subscription {
            topics: by_topic.map(|of_topic| Name::of(&of_topic[0].topic)).collect(),
            partitions: partitions.iter().copied().collect(),
        }
    }
}

impl Groups {
    /// Notes that a member subscribes to these partitions. `keeps_place` means that it is static
    /// and rebalances cooperatively.
    pub(crate) fn add_member(
        &mut self,
        (group, member): (&str, &str),
        partitions: &[TopicPartition],
        guarantee: DeliveryGuarantee,
        keeps_place: bool,
    ) {
        let group = self.groups.entry(group.to_owned()).or_default();
        if group.present.is_empty() {
            for owners in group.owners.values_mut() {
                owners.awaited_since = None;
            }
        }

        if keeps_place {
            group.keep_places.insert(member.to_owned());
        }
        for partition in partitions {
            group.owners.entry(*partition).or_default();
        }
        group.present.insert(member.to_owned(), Subscription::to(partitions));

        let others = group.guarantee.unwrap_or(guarantee);
        group.guarantee = Some(DeliveryGuarantee {
            keeps_up: others.keeps_up && guarantee.keeps_up,
            is_at_least_once: others.is_at_least_once && guarantee.is_at_least_once,
            reaches_end: others.reaches_end && guarantee.reaches_end,
            rebalance_max: others.rebalance_max.max(guarantee.rebalance_max),
            metadata_age: others.metadata_age.max(guarantee.metadata_age),
        });
    }

    /// Notes that a member has stopped running.
    pub(crate) fn remove_member(&mut self, now: Moment, (group, member): (&str, &str)) {
        self.release(now, (group, member), None);
        if let Some(group) = self.groups.get_mut(group) {
            group.stops.push(now.at);
            group.uncommitted_since.clear();
            group.present.remove(member);
            group.stored.remove(member);
            group.forget_suspicions(member);

            if let Some(joined) = group.joined.remove(member) {
                group.away.insert(member.to_owned());
                group.forget_id(&joined.id);
            }
        }
    }

    /// The times after `from` at which a member of a group has stopped, in order.
    pub(crate) fn stops_since(&self, group: &str, from: Time) -> impl Iterator<Item = Time> {
        let stops = self.groups.get(group).into_iter().flat_map(|group| &group.stops);
        stops.copied().filter(move |at| *at > from)
    }

    /// Notes that the coordinator deleted an empty group, so generation ids start again. A member
    /// that has not noticed this shares no generation with a new member.
    pub(crate) fn note_deletion(&mut self, at: Time, group: &str) {
        let Some(group) = self.groups.get_mut(group) else { return };
        group.deletions += 1;
        group.deleted_at = Some(at);
        group.suspicions.clear();
        group.stored.clear();

        let owned = group.owners.values_mut().flat_map(|owners| owners.members.values_mut());
        let joined = group.joined.values_mut().map(|joined| &mut joined.generation);
        let begun = group.commit_bounds.values_mut().map(|bound| &mut bound.generation);
        for generation in owned.chain(joined).chain(begun) {
            *generation = DELETED_GENERATION;
        }
    }

    /// Notes that a member has joined a generation, and keeps its partitions in it. `id` stays the
    /// same while the member is in the group without a break. If the group was deleted after
    /// `asked_at`, the member may have joined the old group.
    pub(crate) fn joined(
        &mut self,
        (group_id, member): (&str, &str),
        generation: i32,
        id: &str,
        coordinator: Option<CoordinatorEpoch>,
        asked_at: Time,
    ) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let may_be_gone = group.deleted_at.is_some_and(|deleted_at| asked_at <= deleted_at);
        let generation = if may_be_gone { DELETED_GENERATION } else { generation };

        // A static member whose poll was overdue does not leave, and returns with a new id.
        let is_replaced = group.joined.get(member).is_some_and(|known| known.id != id);
        let was_away = group.away.remove(member);
        if was_away || is_replaced {
            let left =
                group.owners.values_mut().filter(|owners| owners.last.as_deref() == Some(member));
            for owners in left {
                Mark::StaticMemberReturnsWithNewId.hit_if(is_replaced && owners.members.is_empty());
                owners.returned_in = Some(generation);
            }
        }

        // A static member that misses a rebalance stays in the group, but others may get its
        // partitions, as if it had been removed. It gives them up with its next assignment.
        let has_missed_one = group.keep_places.contains(member)
            && group.joined.get(member).is_some_and(|known| known.generation < generation - 1);
        group.record_join(member, id, generation, coordinator);

        for (partition, owners) in &mut group.owners {
            if !owners.members.contains_key(member) {
                continue;
            }
            if has_missed_one {
                Mark::MissedCooperativeRebalance.hit_if(owners.members.len() > 1);
            } else {
                owners.own(partition, member, generation, &mut group.suspicions);
            }
        }
    }

    /// Notes that the coordinator has stored the assignment of a member's generation, which is -1
    /// if it is in none. Until then, another coordinator may form a different generation with the
    /// same id. So two owners violate `owned-twice` only if both joined under one coordinator, or
    /// once both have an assignment.
    pub(crate) fn note_stored(&mut self, (group_id, member): (&str, &str), generation: i32) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let before = group.stored.insert(member.to_owned(), generation);
        if generation >= 0
            && let Some(joined) = group.joined.get_mut(member)
            && joined.generation == generation
        {
            joined.unstored_from = None;
        }

        // The member has left its generation.
        if generation < 0 && before.is_some_and(|before| before >= 0) {
            group.forget_suspicions(member);
        }
    }

    /// The leader epoch in which a member got an id that replaces an earlier one, if that id may
    /// not be stored yet.
    pub(crate) fn unstored_id(
        &self,
        group: &str,
        member: &str,
        has_predecessor: bool,
    ) -> Option<LeaderEpoch> {
        let joined = self.groups.get(group)?.joined.get(member)?;
        if joined.is_new_id || has_predecessor { joined.unstored_from } else { None }
    }

    /// The event at which the first of these clients started.
    pub(crate) fn started(&self, clients: &[Name]) -> EventId {
        clients
            .iter()
            .filter_map(|client| self.first_started.get(client))
            .map(|start| start.event)
            .min()
            .unwrap_or_default()
    }
}

impl Group {
    fn record_join(
        &mut self,
        member: &str,
        id: &str,
        generation: i32,
        coordinator: Option<CoordinatorEpoch>,
    ) {
        if let Some(known) = self.joined.get_mut(member)
            && known.id == id
        {
            known.generation = generation;
            known.coordinator = coordinator;
            return;
        }

        let joined = Joined {
            id: id.to_owned(),
            generation,
            coordinator,
            unstored_from: Some(coordinator.map_or(LeaderEpoch::NONE, |(_, epoch)| epoch)),
            is_new_id: self.joined.contains_key(member),
        };
        if let Some(former) = self.joined.insert(member.to_owned(), joined) {
            self.forget_id(&former.id);
        }
        for topic in self.present.get(member).into_iter().flat_map(|it| &it.topics) {
            Arc::make_mut(self.ids_by_topic.entry(*topic).or_default()).insert(id.to_owned());
        }
    }

    fn forget_id(&mut self, id: &str) {
        for ids in self.ids_by_topic.values_mut().filter(|ids| ids.contains(id)) {
            Arc::make_mut(ids).remove(id);
        }
    }

    fn forget_suspicions(&mut self, member: &str) {
        self.suspicions
            .retain(|suspicion| suspicion.members.iter().all(|suspect| suspect != member));
    }
}
