//! Joining, syncing, heartbeats and leaving under the classic protocol, and the deadlines of a
//! rebalance (`GroupMetadataManager`, its classic half; names are Kafka's).
//!
//! A rebalance asks the members to rejoin (PreparingRebalance) until all have or the rebalance
//! timeout ends. Dynamic members that did not rejoin are removed. The rest get the new generation
//! (CompletingRebalance), and the leader sends the assignment with SyncGroup. Once its record is
//! committed, each member gets its partitions (Stable).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use faultline_config::GroupCoordinatorConfig;
use faultline_protocol::defect::Defect;
use faultline_protocol::mark::KafkaMark;
use faultline_protocol::observe::Limit;
use faultline_protocol::observe::LimitEvent;
use faultline_protocol::observe::{GroupEvent, RebalanceReason};
use faultline_protocol::{ErrorCode, duration_of};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::audit::{Phase, assert_waits_end};
use super::classic::{ClassicGroup, ClassicGroupState, InitialDelay, Member, protocols_of};
use super::request::{join_error, leave_result, sync_error};
use super::shard::{Assignments, Group, Moment, Outcome, Shard, Then};
use super::timers::{TimerKey, Timers};
use super::{GroupObservation, RequestContext, Response, Ticket};

/// The longest wait of a new member in its first JoinGroup
/// (`CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// From this version of JoinGroup on a dynamic member receives its id first (KIP-394).
pub(super) const JOIN_REQUIRES_MEMBER_ID: i16 = 4;
/// From this version on a static leader that comes back is asked not to assign (KIP-814).
const JOIN_KNOWS_SKIP_ASSIGNMENT: i16 = 9;

impl Shard {
    /// Handles JoinGroup (`classicGroupJoin`). The response usually waits until all members have
    /// joined. A classic group replaces an empty consumer group with the same id.
    pub fn join_group(
        &mut self,
        moment: Moment<'_>,
        context: &RequestContext,
        request: &JoinGroupRequest,
        new_member_id: impl FnOnce(&StrBytes) -> StrBytes,
        ticket: Ticket,
    ) -> Outcome {
        let group_id = &request.group_id.0;
        let is_unknown = request.member_id.is_empty();

        let mut tombstones = Vec::new();
        match self.groups.get(group_id) {
            Some(Group::Consumer(group)) if !group.members.is_empty() => {
                return self.join_consumer_group(moment, context, request, new_member_id, ticket);
            }
            Some(Group::Consumer(group)) => {
                tombstones = group.tombstones();
                self.groups.remove(group_id);
                self.observations
                    .push(GroupObservation::Event(group_id.clone(), GroupEvent::Deleted));
            }
            Some(Group::Share(_)) => {
                let response = join_error(&request.member_id, ErrorCode::InconsistentGroupProtocol);
                return self.respond_now(ticket, response);
            }
            Some(Group::Classic(_)) | None => {}
        }

        let is_new_group = !self.groups.contains_key(group_id);
        if is_new_group && !is_unknown {
            return self
                .respond_now(ticket, join_error(&request.member_id, ErrorCode::UnknownMemberId));
        }
        if is_new_group {
            let group = ClassicGroup::new(group_id.clone(), moment.wall_ms);
            self.groups.insert(group_id.clone(), Group::Classic(group));
        }

        let mut update = self.begin_update(moment, group_id).expect("made just now");
        let outcome = if !update.accepts(&request.member_id) {
            update.group.remove(&request.member_id);
            update.refuse_join(ticket, &StrBytes::default(), ErrorCode::GroupMaxSizeReached)
        } else if !update.group.supports_protocols(&request.protocol_type, &protocols_of(request)) {
            update.refuse_join(ticket, &request.member_id, ErrorCode::InconsistentGroupProtocol)
        } else if is_unknown {
            let prefix = request.group_instance_id.as_ref().unwrap_or(&context.client_id);
            let member = new_member_id(prefix);
            update.join_new_member(context, request, member, ticket)
        } else {
            update.join_existing_member(context, request, ticket)
        };

        if is_new_group && outcome.is_empty() {
            tombstones.push(update.group.empty_record());
            let then = Then::GroupCreated {
                ticket,
                group: group_id.clone(),
                member: request.member_id.clone(),
            };
            return Outcome { records: tombstones, then, ..Outcome::default() };
        }
        outcome
    }

    /// Handles SyncGroup, with which the leader sends the assignment and each member asks for its
    /// part (`classicGroupSync`).
    pub fn sync_group(
        &mut self,
        moment: Moment<'_>,
        request: &SyncGroupRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        let group_id = &request.group_id.0;
        if let Some(Group::Consumer(_)) = self.groups.get(group_id) {
            return self.sync_consumer_group(moment, request, ticket);
        }

        let found = self
            .begin_update(moment, group_id)
            .filter(|update| update.group.state != ClassicGroupState::Empty);
        let Some(mut update) = found else {
            return Err(ErrorCode::UnknownMemberId);
        };
        update.validate_sync(request)?;

        Ok(match update.group.state {
            ClassicGroupState::Empty => unreachable!("filtered out above"),
            ClassicGroupState::PreparingRebalance => return Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance => update.sync_while_completing(request, ticket),
            ClassicGroupState::Stable => {
                update.remove_pending_sync(&request.member_id);
                let response = update.sync_response(&update.group.members[&request.member_id]);
                update.respond(ticket, response);
                Outcome::default()
            }
        })
    }

    /// Handles Heartbeat. It renews the session, and tells the member if it must rejoin
    /// (`classicGroupHeartbeat`).
    pub fn heartbeat(
        &mut self,
        moment: Moment<'_>,
        request: &HeartbeatRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        if let Some(Group::Consumer(_)) = self.groups.get(&request.group_id.0) {
            return self.heartbeat_consumer_group(moment, request, ticket);
        }

        let id = &request.group_id.0;
        let group =
            self.groups.get(id).and_then(Group::classic).ok_or(ErrorCode::UnknownMemberId)?;
        group.validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id != group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        // A heartbeat renews only the session, so it is no update of the group. The member must
        // still send SyncGroup in time (KAFKA-12890).
        renew_session(&mut self.timers, moment, group, &request.member_id);
        let error_code = match group.state {
            ClassicGroupState::Empty => ErrorCode::UnknownMemberId.code(),
            ClassicGroupState::PreparingRebalance => ErrorCode::RebalanceInProgress.code(),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                let is_pending = group.pending_sync.contains(&request.member_id);
                if is_pending && self.config.defects.has(Defect::HeartbeatCompletesSyncTimer) {
                    let mut update = self.begin_update(moment, id).expect("it was just found");
                    update.remove_pending_sync(&request.member_id);
                }
                0
            }
        };

        let response =
            Response::Heartbeat(HeartbeatResponse::default().with_error_code(error_code));
        Ok(Outcome::respond(ticket, response))
    }

    /// Handles LeaveGroup (`classicGroupLeave`). The request lists its members in `members`,
    /// whatever its version is.
    pub fn leave_group(
        &mut self,
        moment: Moment<'_>,
        request: &LeaveGroupRequest,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        if let Some(Group::Consumer(_)) = self.groups.get(&request.group_id.0) {
            return Ok(self.leave_consumer_group_as_classic(moment, request, ticket));
        }

        let mut update =
            self.begin_update(moment, &request.group_id.0).ok_or(ErrorCode::UnknownMemberId)?;
        let mut members = Vec::with_capacity(request.members.len());
        let mut first_to_leave = None;
        for member in &request.members {
            match update.leave(member) {
                Ok(client) => {
                    members.push(leave_result(member, None));
                    first_to_leave.get_or_insert(client);
                }
                Err(error) => members.push(leave_result(member, Some(error))),
            }
        }

        let outcome = match first_to_leave {
            Some(client) if update.group.state != ClassicGroupState::Empty => {
                update.maybe_prepare_rebalance_or_complete_join(client, RebalanceReason::Left)
            }
            _ => Outcome::default(),
        };
        let response = Response::Leave(LeaveGroupResponse::default().with_members(members));
        Ok(Outcome { then: Then::Response(ticket, response), ..outcome })
    }

    /// The record that SyncGroup waited for is committed, or has failed.
    pub fn on_assignment_stored(
        &mut self,
        moment: Moment<'_>,
        group: &StrBytes,
        generation: i32,
        ticket: Ticket,
        result: Result<(), ErrorCode>,
    ) -> Outcome {
        let Some(mut update) = self.begin_update(moment, group) else { return Outcome::default() };
        let Some(assignments) = update.group.pending_assignments.remove(&ticket) else {
            return Outcome::default();
        };

        // Another member may have joined meanwhile.
        if update.group.state != ClassicGroupState::CompletingRebalance
            || update.group.generation != generation
        {
            return Outcome::default();
        }

        match result {
            Ok(()) => {
                for member in update.group.members.values_mut() {
                    member.assignment = assignments.get(&member.id).cloned().unwrap_or_default();
                    member.withdrawn.clear();
                }
                update.propagate_assignment(None);
                update.group.transition_to(ClassicGroupState::Stable, moment.wall_ms);
                Outcome::default()
            }
            Err(error) => {
                update.reset_and_propagate_assignment(error);
                update.maybe_prepare_rebalance_or_complete_join(
                    StrBytes::default(),
                    RebalanceReason::NotStored,
                )
            }
        }
    }

    /// The record of a static member's new id is committed, or has failed.
    pub fn on_static_member_stored(
        &mut self,
        moment: Moment<'_>,
        replaced: StaticReplacement,
        result: Result<(), ErrorCode>,
    ) {
        let StaticReplacement { group, instance, former, member, ticket, api_version, leader } =
            replaced;
        let Some(mut update) = self.begin_update(moment, &group) else { return };
        if update.group.static_members.get(&instance) != Some(&member) {
            return;
        }

        if let Err(error) = result {
            // The new id was not stored, so the former member gets its place back.
            update.group.replace_static_member(&instance, &member, &former.id);
            update
                .observations
                .push(GroupObservation::Replaced { group: update.group.id.clone(), instance });
            if update.group.state == ClassicGroupState::CompletingRebalance {
                let generation = update.group.generation;
                update.observations.push(GroupObservation::AssignedIdTakenBack {
                    group: group.clone(),
                    generation,
                });
            }

            let id = former.id.clone();
            update.group.members[&id] = *former;
            // A rebalance that has begun meanwhile waits for a SyncGroup from the new id. So the
            // audit must not expect it to wait for the restored id.
            update.before.awaits_syncs = false;
            update.reschedule_heartbeat(&id);
            let response = update
                .group
                .join_response_with(StrBytes::default(), leader)
                .with_error_code(error.code());
            return update.respond(ticket, Response::Join(response));
        }

        let response = if api_version >= JOIN_KNOWS_SKIP_ASSIGNMENT {
            update
                .group
                .join_response(&member)
                .with_skip_assignment(update.group.is_leader(&member))
        } else {
            // An old client would act as the leader and assign, so it receives the former leader's
            // id.
            update.group.join_response_with(member.clone(), leader)
        };
        update.complete_join(&member, response);
    }

    /// Rejects the waiting JoinGroup and SyncGroup requests, so that the members find the new
    /// coordinator (`onUnloaded`).
    pub fn refuse_waiting_members(&mut self) {
        let classic = self.groups.values_mut().filter_map(Group::classic_mut);
        for member in classic.flat_map(|group| group.members.values_mut()) {
            member.refuse_waiting(ErrorCode::NotCoordinator, &mut self.responses);
        }
    }

    /// Starts the sessions of a classic group's members, after loading or a downgrade (`onLoaded`,
    /// `convertToClassicGroup`). `rebalances` gets the number of members, and says whether a
    /// rebalance begins.
    pub fn start_sessions(
        &mut self,
        moment: Moment<'_>,
        group: &StrBytes,
        rebalances: impl Fn(usize) -> bool,
    ) -> Outcome {
        let Some(mut update) = self.begin_update(moment, group) else { return Outcome::default() };
        let members: Vec<StrBytes> = update.group.members.keys().cloned().collect();
        for member in &members {
            update.reschedule_heartbeat(member);
        }

        if rebalances(members.len()) {
            update.prepare_rebalance(StrBytes::default(), RebalanceReason::Reloaded)
        } else {
            Outcome::default()
        }
    }

    /// Runs one update of a classic group. Any other group is ignored.
    pub fn update_classic(
        &mut self,
        moment: Moment<'_>,
        group: &StrBytes,
        act: impl FnOnce(&mut GroupUpdate<'_>) -> Outcome,
    ) -> Outcome {
        match self.begin_update(moment, group) {
            Some(mut update) => act(&mut update),
            None => Outcome::default(),
        }
    }

    fn begin_update<'a>(
        &'a mut self,
        moment: Moment<'a>,
        group: &StrBytes,
    ) -> Option<GroupUpdate<'a>> {
        let group = self.groups.get_mut(group)?.classic_mut()?;
        let before = Phase::of(group, &self.timers);
        Some(GroupUpdate {
            before,
            moment,
            group,
            timers: &mut self.timers,
            responses: &mut self.responses,
            config: &self.config,
            observations: &mut self.observations,
        })
    }
}

fn renew_session(timers: &mut Timers, moment: Moment<'_>, group: &ClassicGroup, member: &StrBytes) {
    if let Some(known) = group.members.get(member) {
        let key = TimerKey::Heartbeat { group: group.id.clone(), member: member.clone() };
        timers.set(key, moment.now + duration_of(known.session_timeout_ms));
    }
}

/// A static member that returned under a new id while the group is stable. Its JoinGroup gets a
/// response when the record of the new id is committed.
#[derive(Clone, Debug)]
pub(super) struct StaticReplacement {
    group: StrBytes,
    instance: StrBytes,
    /// The member as it was.
    former: Box<Member>,
    /// The new id.
    member: StrBytes,
    ticket: Ticket,
    api_version: i16,
    /// The previous leader.
    leader: Option<StrBytes>,
}

/// One update of one group, with the parts of the shard that it may change.
pub(super) struct GroupUpdate<'a> {
    before: Phase,
    moment: Moment<'a>,
    group: &'a mut ClassicGroup,
    timers: &'a mut Timers,
    responses: &'a mut Vec<(Ticket, Response)>,
    config: &'a GroupCoordinatorConfig,
    observations: &'a mut Vec<GroupObservation>,
}

/// Checks the invariants of a group after every update.
impl Drop for GroupUpdate<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }

        let phase = Phase::of(self.group, self.timers);
        let timeout = Duration::from_millis(self.group.rebalance_timeout_ms())
            .max(self.config.initial_rebalance_delay);
        phase.assert_follows(&self.before, self.moment.now + timeout);
        assert_waits_end(self.group, self.timers);
        if self.before.awaits_syncs && !phase.awaits_syncs {
            self.observations
                .push(GroupObservation::Event(self.group.id.clone(), GroupEvent::UnawaitedSync));
        }

        // A member that is rejected for the group's size is removed without waking those that
        // waited for it (`acceptJoiningMember`).
        let may_be_full = self.config.max_size < GroupCoordinatorConfig::default().max_size;
        let is_over = self.group.may_complete_join();
        assert!(!is_over || may_be_full, "a rebalance ends as soon as all members have joined");

        for member in self.group.members.values() {
            let is_waiting = member.awaiting_join.is_some() || member.awaiting_sync.is_some();
            // The session of a static member may end while its new id is being stored. It restarts
            // only with the member's next request (`expireClassicGroupMemberHeartbeat`).
            if is_waiting || member.instance_id.is_some() {
                continue;
            }
            assert!(
                self.timers.is_set(&self.heartbeat_key(&member.id)),
                "every member's session is watched"
            );
        }
    }
}

impl GroupUpdate<'_> {
    fn respond(&mut self, ticket: Ticket, response: Response) {
        self.responses.push((ticket, response));
    }

    fn refuse_join(&mut self, ticket: Ticket, member: &StrBytes, error: ErrorCode) -> Outcome {
        self.respond(ticket, join_error(member, error));
        Outcome::default()
    }

    /// Returns whether the group has room (`acceptJoiningMember`). While a rebalance is being
    /// prepared, only members that have rejoined count, so the last ones to rejoin are rejected.
    fn accepts(&self, member: &StrBytes) -> bool {
        let group = &self.group;
        match group.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                group.members.get(member).is_some_and(|member| member.awaiting_join.is_some())
                    || group.awaiting_join_count() < self.config.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                group.members.contains_key(member) || group.members.len() < self.config.max_size
            }
        }
    }

    fn join_new_member(
        &mut self,
        context: &RequestContext,
        request: &JoinGroupRequest,
        id: StrBytes,
        ticket: Ticket,
    ) -> Outcome {
        if let Some(instance) = &request.group_instance_id {
            return match self.group.static_members.get(instance).cloned() {
                Some(existing) => {
                    self.update_static_member(context, request, &existing, &id, ticket)
                }
                None => self.add_member(context, request, id, ticket),
            };
        }
        if context.api_version < JOIN_REQUIRES_MEMBER_ID {
            return self.add_member(context, request, id, ticket);
        }

        // KIP-394: a client that times out and tries again must not leave a member behind each
        // time.
        self.group.pending_join.insert(id.clone());
        self.schedule_heartbeat(&id, duration_of(request.session_timeout_ms));
        self.refuse_join(ticket, &id, ErrorCode::MemberIdRequired)
    }

    fn join_existing_member(
        &mut self,
        context: &RequestContext,
        request: &JoinGroupRequest,
        ticket: Ticket,
    ) -> Outcome {
        let id = &request.member_id;
        if self.group.pending_join.contains(id) {
            if request.group_instance_id.is_some() {
                // Kafka throws IllegalStateException: static members are never pending.
                return self.refuse_join(ticket, id, ErrorCode::UnknownServerError);
            }
            return self.add_member(context, request, id.clone(), ticket);
        }
        if let Err(error) = self.group.validate_member(id, request.group_instance_id.as_ref()) {
            return self.refuse_join(ticket, id, error);
        }

        let is_unchanged = self.group.members[id].protocols == protocols_of(request);
        let is_leader = self.group.is_leader(id);
        let is_repetition = match self.group.state {
            ClassicGroupState::PreparingRebalance => false,
            // The response may have been lost.
            ClassicGroupState::CompletingRebalance => is_unchanged,
            // The leader rejoins to have partitions assigned again.
            ClassicGroupState::Stable => is_unchanged && !is_leader,
            ClassicGroupState::Empty => {
                return self.refuse_join(ticket, id, ErrorCode::UnknownMemberId);
            }
        };

        if !is_repetition {
            let why = if is_unchanged {
                RebalanceReason::Rejoined
            } else {
                RebalanceReason::Resubscribed
            };
            self.group.members.get_mut(id).expect("validated above").update(request, ticket);
            return self.maybe_prepare_rebalance_or_complete_join(context.client_id.clone(), why);
        }

        self.respond(ticket, Response::Join(self.group.join_response(id)));
        Outcome::default()
    }

    /// Adds a member, which starts a rebalance or may complete one
    /// (`addMemberThenRebalanceOrCompleteJoin`).
    fn add_member(
        &mut self,
        context: &RequestContext,
        request: &JoinGroupRequest,
        id: StrBytes,
        ticket: Ticket,
    ) -> Outcome {
        assert!(!self.group.members.contains_key(&id), "a member joins for the first time once");
        let mut member = Member::new(id.clone(), context, request);
        member.awaiting_join = Some(ticket);
        if self.group.state == ClassicGroupState::PreparingRebalance
            && self.group.previous_state == Some(ClassicGroupState::Empty)
        {
            self.group.is_new_member_added = true;
        }
        self.group.add(member);

        // A new member cannot send heartbeats, and its client may be gone without us knowing.
        self.schedule_heartbeat(&id, NEW_MEMBER_JOIN_TIMEOUT);
        self.maybe_prepare_rebalance_or_complete_join(
            context.client_id.clone(),
            RebalanceReason::Joined,
        )
    }

    /// A static member comes back without its id (`updateStaticMemberThenRebalanceOrCompleteJoin`).
    fn update_static_member(
        &mut self,
        context: &RequestContext,
        request: &JoinGroupRequest,
        old: &StrBytes,
        new: &StrBytes,
        ticket: Ticket,
    ) -> Outcome {
        let instance =
            request.group_instance_id.as_ref().expect("the caller found it by its instance");
        let leader = self.group.leader.clone();
        let mut former = self.group.replace_static_member(instance, old, new);
        self.observations.push(GroupObservation::Replaced {
            group: self.group.id.clone(),
            instance: instance.clone(),
        });

        // A request that waits under the old id is fenced.
        former.refuse_waiting(ErrorCode::FencedInstanceId, self.responses);
        self.reschedule_heartbeat(new);
        self.group.members.get_mut(new).expect("replaced just now").update(request, ticket);
        self.group.last_awaited = Some(context.client_id.clone());

        match self.group.state {
            ClassicGroupState::Stable
                if self.group.protocol_name.as_ref() != Some(&self.group.select_protocol()) =>
            {
                self.maybe_prepare_rebalance_or_complete_join(
                    context.client_id.clone(),
                    RebalanceReason::Returned,
                )
            }
            // The member keeps its assignment, so there is no rebalance.
            ClassicGroupState::Stable => {
                let replaced = StaticReplacement {
                    group: self.group.id.clone(),
                    instance: instance.clone(),
                    former: Box::new(former),
                    member: new.clone(),
                    ticket,
                    api_version: context.api_version,
                    leader,
                };
                let record = self.group.record(|member| member.assignment.clone());
                Outcome {
                    records: vec![record],
                    then: Then::StaticMemberStored(replaced),
                    ..Outcome::default()
                }
            }
            ClassicGroupState::CompletingRebalance
                if self.config.defects.has(Defect::StaticRejoinNoRebalance) =>
            {
                self.group.pending_sync.remove(old);
                self.group.pending_sync.insert(new.clone());
                self.complete_join(new, self.group.join_response(new));
                Outcome::default()
            }
            // The leader may still assign to the member's old id (KAFKA-9801).
            ClassicGroupState::CompletingRebalance => {
                self.prepare_rebalance(context.client_id.clone(), RebalanceReason::Returned)
            }
            ClassicGroupState::PreparingRebalance => self.maybe_complete_join_phase(),
            ClassicGroupState::Empty => unreachable!("an empty group has no static members"),
        }
    }

    /// Returns the `client.id` of the member that has left.
    fn leave(&mut self, member: &MemberIdentity) -> Result<StrBytes, ErrorCode> {
        let id = if member.member_id.is_empty() {
            // An administrator removes a static member by its instance id (KIP-345).
            let instance = member.group_instance_id.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
            self.group.static_members.get(instance).cloned().ok_or(ErrorCode::UnknownMemberId)?
        } else if self.group.pending_join.contains(&member.member_id) {
            member.member_id.clone()
        } else {
            self.group.validate_member(&member.member_id, member.group_instance_id.as_ref())?;
            member.member_id.clone()
        };

        self.cancel_heartbeat(&id);
        self.fail_join(&id);
        Ok(self.remove(&id, RebalanceReason::Left))
    }

    /// Removes a member, and returns its `client.id`. A member that has not joined yet is known
    /// only by its member id.
    fn remove(&mut self, member: &StrBytes, reason: RebalanceReason) -> StrBytes {
        let client =
            self.group.members.get(member).map_or(member, |member| &member.client_id).clone();
        self.group.remove(member);
        self.group.last_awaited = Some(client.clone());
        if self.group.state == ClassicGroupState::PreparingRebalance {
            let event = GroupEvent::Removed { client: client.to_string(), reason };
            self.observations.push(GroupObservation::Event(self.group.id.clone(), event));
        }
        client
    }

    /// Reports the timeout for which a member is about to be removed.
    fn observe_timeout(&mut self, timeout: LimitEvent, member: &StrBytes) {
        if let Some(known) = self.group.members.get(member) {
            let timeout = timeout.until(self.moment.now).about(&known.client_id);
            self.observations.push(GroupObservation::Limit(timeout));
        }
    }

    fn maybe_prepare_rebalance_or_complete_join(
        &mut self,
        client: StrBytes,
        reason: RebalanceReason,
    ) -> Outcome {
        self.group.last_awaited = Some(client.clone());
        if self.group.can_rebalance() {
            self.prepare_rebalance(client, reason)
        } else {
            self.maybe_complete_join_phase()
        }
    }

    /// Starts a rebalance. `client` is the `client.id` of the member that caused it.
    fn prepare_rebalance(&mut self, client: StrBytes, reason: RebalanceReason) -> Outcome {
        self.observations.push(GroupObservation::rebalance(&self.group.id, &client, reason));
        self.group.last_awaited = Some(client);
        if self.group.state == ClassicGroupState::CompletingRebalance {
            self.reset_and_propagate_assignment(ErrorCode::RebalanceInProgress);
        }
        self.group.pending_sync.clear();
        self.timers.cancel(&self.sync_key());

        let is_initial = self.group.state == ClassicGroupState::Empty;
        self.group.transition_to(ClassicGroupState::PreparingRebalance, self.moment.wall_ms);
        if !is_initial {
            return if self.group.has_all_members_joined() {
                self.complete_join_phase()
            } else {
                self.await_joins()
            };
        }

        // The first member of an empty group waits for others (`group.initial.rebalance.delay.ms`).
        let delay = self.config.initial_rebalance_delay;
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        let remaining_ms = self.group.rebalance_timeout_ms().saturating_sub(delay_ms);
        self.group.initial_delay = Some(InitialDelay { delay_ms, remaining_ms });
        self.timers.set(self.join_key(), self.moment.now + delay);
        Outcome::default()
    }

    /// The initial rebalance is extended while members keep joining
    /// (`tryCompleteInitialRebalanceElseSchedule`).
    pub fn on_join_timer(&mut self) -> Outcome {
        // An upgrade does not cancel this timer, so it can reach a later classic group with the
        // same id. Kafka's `ClassicGroup.transitionTo` then throws an exception.
        if self.group.state != ClassicGroupState::PreparingRebalance {
            KafkaMark::JoinTimerWithoutRebalance.hit();
            return Outcome::default();
        }

        let Some(InitialDelay { delay_ms, remaining_ms }) = self.group.initial_delay.take() else {
            return self.complete_join_phase();
        };
        if !self.group.is_new_member_added || remaining_ms == 0 {
            self.group.last_awaited = None;
            return self.complete_join_phase();
        }

        self.group.is_new_member_added = false;
        let initial_ms =
            u64::try_from(self.config.initial_rebalance_delay.as_millis()).unwrap_or(u64::MAX);
        let next_ms = initial_ms.min(remaining_ms);
        let remaining_ms = remaining_ms.saturating_sub(delay_ms);
        self.group.initial_delay = Some(InitialDelay { delay_ms: next_ms, remaining_ms });
        self.timers.set(self.join_key(), self.moment.now + Duration::from_millis(next_ms));
        Outcome::default()
    }

    /// Gives the members the rebalance timeout to rejoin.
    fn await_joins(&mut self) -> Outcome {
        let timeout = Duration::from_millis(self.group.rebalance_timeout_ms());
        self.timers.set(self.join_key(), self.moment.now + timeout);
        Outcome::default()
    }

    fn maybe_complete_join_phase(&mut self) -> Outcome {
        if self.group.may_complete_join() { self.complete_join_phase() } else { Outcome::default() }
    }

    /// Removes the dynamic members that have not rejoined, and sends the next generation to the
    /// others (`completeClassicGroupJoin`).
    fn complete_join_phase(&mut self) -> Outcome {
        self.timers.cancel(&self.join_key());
        self.group.initial_delay = None;

        let is_absent =
            |member: &&Member| member.awaiting_join.is_none() && member.instance_id.is_none();
        let absent: Vec<StrBytes> =
            self.group.members.values().filter(is_absent).map(|m| m.id.clone()).collect();
        let timeout = Limit::RebalanceTimeout.with(self.group.rebalance_timeout_ms());
        for member in &absent {
            self.observe_timeout(timeout, member);
            self.remove(member, RebalanceReason::JoinOverdue);
            self.cancel_heartbeat(member);
        }

        let has_joined_leader = self.group.maybe_elect_new_joined_leader();
        if !has_joined_leader && !self.group.members.is_empty() {
            // Only static members are left, and none has rejoined. The group waits until their
            // sessions end.
            return self.await_joins();
        }

        self.group.init_next_generation(self.moment.wall_ms);
        let group = &self.group;
        tracing::info!(
            "began generation {} of group {}, members: {}",
            group.generation,
            group.id,
            group.members.len()
        );
        if self.group.state == ClassicGroupState::Empty {
            let record = self.group.record(|_| Bytes::new());
            return Outcome { records: vec![record], ..Outcome::default() };
        }

        let last = self.group.last_awaited.take().map(|client| client.to_string());
        let ended = GroupEvent::JoinEnded { last };
        self.observations.push(GroupObservation::Event(self.group.id.clone(), ended));

        let members: Vec<StrBytes> = self.group.members.keys().cloned().collect();
        for id in members {
            self.complete_join(&id, self.group.join_response(&id));
            self.reschedule_heartbeat(&id);
            self.group.members.get_mut(&id).expect("nobody left meanwhile").is_new = false;
            self.group.pending_sync.insert(id);
        }
        let timeout = Duration::from_millis(self.group.rebalance_timeout_ms());
        self.timers.set(self.sync_key(), self.moment.now + timeout);
        Outcome::default()
    }

    fn sync_while_completing(&mut self, request: &SyncGroupRequest, ticket: Ticket) -> Outcome {
        let id = &request.member_id;
        self.group.members.get_mut(id).expect("validated").awaiting_sync = Some(ticket);
        self.remove_pending_sync(id);
        if !self.group.is_leader(id) {
            return Outcome::default();
        }

        let sent: BTreeMap<&StrBytes, &Bytes> =
            request.assignments.iter().map(|a| (&a.member_id, &a.assignment)).collect();
        // A member that the leader left out gets an empty assignment.
        let share = |id: &StrBytes| sent.get(id).map(|&share| share.clone()).unwrap_or_default();
        let assignments: Assignments =
            self.group.members.keys().map(|id| (id.clone(), share(id))).collect();
        let record = self.group.record(|member| share(&member.id));
        self.group.pending_assignments.insert(ticket, assignments);

        let group = self.group.id.clone();
        let generation = self.group.generation;
        Outcome {
            records: vec![record],
            then: Then::AssignmentStored { group, generation, ticket },
            ..Outcome::default()
        }
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.group.validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id != self.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        let differs = |asked: &Option<StrBytes>, ours: &Option<StrBytes>| {
            asked.is_some() && ours.is_some() && asked != ours
        };
        if differs(&request.protocol_type, &self.group.protocol_type)
            || differs(&request.protocol_name, &self.group.protocol_name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn sync_response(&self, member: &Member) -> Response {
        Response::Sync(
            SyncGroupResponse::default()
                .with_protocol_type(self.group.protocol_type.clone())
                .with_protocol_name(self.group.protocol_name.clone())
                .with_assignment(member.assignment.clone()),
        )
    }

    fn reset_and_propagate_assignment(&mut self, error: ErrorCode) {
        for member in self.group.members.values_mut() {
            if !member.assignment.is_empty() {
                let withdrawn = std::mem::take(&mut member.assignment);
                member.withdrawn.push(withdrawn);
            }
        }
        self.propagate_assignment(Some(error));
    }

    /// Responds to every waiting SyncGroup. Each member's session starts again, because it did not
    /// run while the member waited.
    fn propagate_assignment(&mut self, error: Option<ErrorCode>) {
        let members: Vec<StrBytes> = self.group.members.keys().cloned().collect();
        for id in members {
            let Some(ticket) =
                self.group.members.get_mut(&id).and_then(|member| member.awaiting_sync.take())
            else {
                continue;
            };
            let response = match error {
                Some(error) => sync_error(error),
                None => self.sync_response(&self.group.members[&id]),
            };
            self.respond(ticket, response);
            self.reschedule_heartbeat(&id);
        }
    }

    /// Removes a member whose session has ended, unless it is waiting for a rebalance.
    pub fn expire_heartbeat(&mut self, member: &StrBytes) -> Outcome {
        if self.group.pending_join.contains(member) {
            self.group.remove(member);
        } else {
            let Some(known) = self.group.members.get(member) else { return Outcome::default() };
            if known.has_satisfied_heartbeat() {
                return Outcome::default();
            }

            // A new member has a fixed time for its first join, which is no setting.
            if !known.is_new {
                self.observe_timeout(Limit::MemberSession.with(known.session_timeout_ms), member);
            }
            self.fail_join(member);
            let client = self.remove(member, RebalanceReason::SessionExpired);
            if matches!(
                self.group.state,
                ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance
            ) {
                return self.maybe_prepare_rebalance_or_complete_join(
                    client,
                    RebalanceReason::SessionExpired,
                );
            }
        }

        if self.group.state == ClassicGroupState::PreparingRebalance
            && self.group.has_all_members_joined()
        {
            return self.complete_join_phase();
        }
        Outcome::default()
    }

    /// Removes the members that joined but did not sync, because they block all others.
    pub fn expire_pending_sync(&mut self) -> Outcome {
        let is_awaited = matches!(
            self.group.state,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if !is_awaited || self.group.pending_sync.is_empty() {
            return Outcome::default();
        }

        let mut client = StrBytes::default();
        let timeout = Limit::RebalanceTimeout.with(self.group.rebalance_timeout_ms());
        for member in std::mem::take(&mut self.group.pending_sync) {
            self.observe_timeout(timeout, &member);
            client = self.remove(&member, RebalanceReason::JoinOverdue);
            self.cancel_heartbeat(&member);
        }
        self.prepare_rebalance(client, RebalanceReason::JoinOverdue)
    }

    fn remove_pending_sync(&mut self, member: &StrBytes) {
        self.group.pending_sync.remove(member);
        if self.group.pending_sync.is_empty() {
            self.timers.cancel(&self.sync_key());
        }
    }

    fn complete_join(&mut self, member: &StrBytes, response: JoinGroupResponse) {
        let ticket =
            self.group.members.get_mut(member).and_then(|member| member.awaiting_join.take());
        if let Some(ticket) = ticket {
            self.respond(ticket, Response::Join(response));
        }
    }

    /// Fails the waiting JoinGroup of a removed member, which may then retry as a new member.
    fn fail_join(&mut self, member: &StrBytes) {
        self.complete_join(
            member,
            JoinGroupResponse::default().with_error_code(ErrorCode::UnknownMemberId.code()),
        );
    }

    fn reschedule_heartbeat(&mut self, member: &StrBytes) {
        renew_session(self.timers, self.moment, self.group, member);
    }

    fn schedule_heartbeat(&mut self, member: &StrBytes, timeout: Duration) {
        self.timers.set(self.heartbeat_key(member), self.moment.now + timeout);
    }

    fn cancel_heartbeat(&mut self, member: &StrBytes) {
        self.timers.cancel(&self.heartbeat_key(member));
    }

    fn heartbeat_key(&self, member: &StrBytes) -> TimerKey {
        TimerKey::Heartbeat { group: self.group.id.clone(), member: member.clone() }
    }

    fn join_key(&self) -> TimerKey {
        TimerKey::Join { group: self.group.id.clone() }
    }

    fn sync_key(&self) -> TimerKey {
        TimerKey::Sync { group: self.group.id.clone() }
    }
}
