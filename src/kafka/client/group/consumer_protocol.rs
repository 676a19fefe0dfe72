//! Membership under `group.protocol=consumer` (KIP-848). Heartbeats carry the whole protocol, and
//! the coordinator computes the assignment. The member reconciles an assignment by first revoking
//! the partitions that are not in it.
//!
//! Kafka's background thread hands the callbacks to the application thread, and since 4.1 also the
//! commit before them. Here that work happens in poll.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_config::ConsumerConfig;
use faultline_log::uuid_text;
use faultline_protocol::rpc::Reply;
use faultline_protocol::{ErrorCode, TopicPartition, duration_of, millis_of};
use faultline_world::{Rng, Time};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::Assignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use rand::RngExt;
use uuid::Uuid;

use super::commits::{CommitId, CommitRequestManager, ListenerCall};
use super::context::{Context, GroupRequest, GroupStep};
use super::membership::{AssignmentChange, Member, Membership, MembershipRequest};
use super::{Closing, RebalanceEvent};

/// Since version 1 the member generates its own id (KIP-1082).
const HEARTBEAT_VERSION: i16 = 1;
const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const LEAVE_STATIC_EPOCH: i32 = -2;

/// `MemberState`
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Unsubscribed,
    Joining,
    /// The member has an assignment to apply.
    Reconciling,
    /// The member has applied an assignment, and the next heartbeat reports that.
    Acknowledging,
    Stable,
    /// The coordinator has removed the member. It reports its partitions as lost, and then joins
    /// again.
    Fenced,
    /// The member has left because the application did not poll. The next poll treats it as fenced.
    Stale,
    /// The member reports its partitions as lost, and never joins again.
    Fatal,
    Left,
}

/// Kafka's `LocalAssignment`. It is numbered so that the same partitions, assigned again, are
/// acknowledged again.
#[derive(Clone, PartialEq, Eq, Debug)]
struct LocalAssignment {
    number: u64,
    partitions: BTreeMap<Uuid, BTreeSet<i32>>,
}

enum ReconcileStage {
    /// The reconciliation waits for a poll.
    Begun,
    Committing(CommitId),
    /// The application has been notified, and releases the revoked partitions with the next poll.
    Revoking(ListenerCall),
}

struct Reconciliation {
    to: LocalAssignment,
    /// The same partitions, with topic names.
    assigned: Vec<TopicPartition>,
    stage: ReconcileStage,
}

/// The state of Kafka's `ConsumerHeartbeatRequestManager`.
#[derive(Default)]
struct Heartbeat {
    /// The interval that the coordinator has set.
    interval: Duration,
    due_at: Time,
    sent_at: Time,
    is_in_flight: bool,
    attempts: u32,
    sent: SentFields,
}

/// The fields of the last heartbeat. The coordinator remembers them, so the next heartbeat omits
/// the unchanged ones.
#[derive(Default)]
struct SentFields {
    topics: Option<Vec<TopicName>>,
    owned: Option<LocalAssignment>,
}

pub(super) struct ConsumerMembershipManager {
    member: Member,
    state: State,
    /// The coordinator's latest assignment.
    target: Option<LocalAssignment>,
    /// The last assignment that the member has applied.
    current: Option<LocalAssignment>,
    reconciliation: Option<Reconciliation>,
    /// The application has been notified that its partitions are lost, and has not polled since.
    is_releasing_lost: bool,
    topic_names: BTreeMap<Uuid, TopicName>,
    heartbeat: Heartbeat,
}

impl Membership for ConsumerMembershipManager {
    fn member(&self) -> &Member {
        &self.member
    }

    fn awaits_assignment(&self) -> Option<bool> {
        Some(matches!(self.state, State::Joining | State::Reconciling))
    }

    fn may_return_records(&self, _: &ConsumerConfig) -> bool {
        self.reconciliation.is_none() && !self.is_releasing_lost
    }

    fn poll(
        &mut self,
        step: &mut GroupStep<'_>,
        cx: &mut Context,
        commits: &mut CommitRequestManager,
    ) -> Option<AssignmentChange> {
        match self.state {
            State::Fenced | State::Stale | State::Fatal => return self.release_lost(step, cx),
            State::Reconciling => return self.reconcile(step, cx, commits),
            State::Unsubscribed if !cx.application.topics().is_empty() => {
                self.state = State::Joining
            }
            State::Unsubscribed
            | State::Joining
            | State::Acknowledging
            | State::Stable
            | State::Left => {}
        }
        None
    }

    fn drive(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) -> Option<Closing> {
        self.maybe_heartbeat(step, cx);
        if self.state == State::Reconciling && !cx.config.enable_auto_commit {
            self.maybe_begin_reconciliation(step, cx);
        }
        None
    }

    /// Sends a heartbeat with the leave epoch. A static member uses the epoch that announces its
    /// return.
    fn leave(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) -> Closing {
        let mut stage = Closing::Closed;
        if self.member.is_in_generation()
            && let Some(coordinator) = cx.coordinator.peer()
        {
            let epoch =
                if self.member.instance_id.is_some() { LEAVE_STATIC_EPOCH } else { LEAVE_EPOCH };
            cx.network.send(
                step,
                coordinator,
                HEARTBEAT_VERSION,
                &self.minimal_heartbeat(epoch),
                GroupRequest::Leave,
            );
            stage = Closing::LeaveSent;
        }
        self.end_membership(State::Left);
        stage
    }

    fn on_response(
        &mut self,
        now: Time,
        cx: &mut Context,
        _: MembershipRequest,
        reply: Option<Reply>,
    ) {
        self.heartbeat.is_in_flight = false;
        let Some(response) =
            reply.and_then(|reply| reply.decode::<ConsumerGroupHeartbeatRequest>().ok())
        else {
            self.note_unknown_outcome(cx);
            return self.heartbeat.back_off(now, cx);
        };

        match ErrorCode::try_from_code(response.error_code) {
            None => self.on_heartbeat_success(now, cx, &response),
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.note_unknown_outcome(cx);
                cx.coordinator.mark_unknown();
                self.heartbeat.back_off(now, cx);
                // The heartbeat goes out as soon as the new coordinator is known.
                self.heartbeat.due_at = now;
                self.heartbeat.attempts = 0;
                return;
            }
            Some(ErrorCode::CoordinatorLoadInProgress) => return self.heartbeat.back_off(now, cx),
            Some(ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId) => {
                self.end_membership(State::Fenced)
            }
            Some(fatal) => {
                self.end_membership(State::Fatal);
                self.fail(cx, fatal);
            }
        }
        cx.network.wake_by(now);
    }

    fn on_commit_error(&mut self, now: Time, cx: &mut Context, error: ErrorCode) {
        if error == ErrorCode::IllegalGeneration {
            self.member.end_generation();
            cx.network.wake_by(now);
        }
    }
}

impl ConsumerMembershipManager {
    /// Draws a member id, which the consumer keeps for its whole life (`Uuid.randomUuid`).
    pub fn new(member: Member, rng: &mut Rng) -> Self {
        Self {
            member: Member {
                id: StrBytes::from_string(uuid_text::encode(Uuid::from_u128(rng.random()))),
                ..member
            },
            state: State::Unsubscribed,
            target: None,
            current: None,
            reconciliation: None,
            is_releasing_lost: false,
            topic_names: BTreeMap::new(),
            heartbeat: Heartbeat::default(),
        }
    }

    /// The opposite of `shouldSkipHeartbeat`.
    fn is_active(&self) -> bool {
        match self.state {
            State::Unsubscribed | State::Fenced | State::Stale | State::Fatal | State::Left => {
                false
            }
            State::Joining | State::Reconciling | State::Acknowledging | State::Stable => true,
        }
    }

    fn note_unknown_outcome(&self, cx: &mut Context) {
        if self.state == State::Joining {
            cx.application.notices.push(super::GroupNotice::JoinInDoubt);
        }
    }

    fn should_heartbeat_now(&self) -> bool {
        matches!(self.state, State::Joining | State::Acknowledging)
    }

    /// Reports the owned partitions as lost. The next poll releases them, and the member joins
    /// again if it may.
    fn release_lost(&mut self, step: &GroupStep<'_>, cx: &mut Context) -> Option<AssignmentChange> {
        self.is_releasing_lost = !self.is_releasing_lost && !step.partitions.is_empty();
        if self.is_releasing_lost {
            cx.application.notify(RebalanceEvent::Lost(step.owned()));
            cx.network.wake_by(step.now);
            return None;
        }

        self.target = None;
        self.current = None;
        self.topic_names.clear();
        self.state = if self.state == State::Fatal { State::Left } else { State::Joining };
        self.heartbeat.due_at = step.now;
        Some(AssignmentChange::Clear)
    }

    /// Advances the reconciliation: commit, revoke, assign, acknowledge (`maybeReconcile`). The
    /// commit is retried only until the rebalance timeout, because a later one could overwrite the
    /// commits of the next owner (`maybeAutoCommitSyncBeforeRevocation`).
    fn reconcile(
        &mut self,
        step: &mut GroupStep<'_>,
        cx: &mut Context,
        commits: &mut CommitRequestManager,
    ) -> Option<AssignmentChange> {
        self.maybe_begin_reconciliation(step, cx);
        let Reconciliation { to, assigned, stage } = self.reconciliation.take()?;

        let next = match stage {
            ReconcileStage::Begun => {
                let until = step.now + cx.config.max_poll_interval;
                match commits.auto_commit_before_revocation(step, cx, self, until) {
                    Some(id) => Some(ReconcileStage::Committing(id)),
                    None => begin_revoking(step, cx, &assigned),
                }
            }
            ReconcileStage::Committing(id) if commits.is_pending(id) => Some(stage),
            ReconcileStage::Committing(_) => begin_revoking(step, cx, &assigned),
            ReconcileStage::Revoking(mut listener) => {
                listener.on_poll(commits);
                let has_returned = listener.has_returned(commits);
                if has_returned { None } else { Some(ReconcileStage::Revoking(listener)) }
            }
        };
        if let Some(stage) = next {
            self.reconciliation = Some(Reconciliation { to, assigned, stage });
            return None;
        }

        self.current = Some(to);
        self.state = State::Acknowledging;
        Some(AssignmentChange::Replace(assigned))
    }

    /// Starts to reconcile the present target. A later target waits until that has ended. With
    /// auto-commit, only a poll starts it, because only then has the application processed its
    /// records (KAFKA-18641).
    fn maybe_begin_reconciliation(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) {
        let (None, Some(target)) = (&self.reconciliation, &self.target) else { return };
        for name in cx.application.topics() {
            let id = step.metadata.topic_id(name);
            if !id.is_nil() {
                self.topic_names.insert(id, name.clone());
            }
        }

        // Topics whose names are unknown wait for metadata.
        let mut to = target.clone();
        to.partitions.retain(|topic, _| self.topic_names.contains_key(topic));
        if to.partitions.len() < target.partitions.len() {
            step.metadata.request_update();
        }

        if self.current.as_ref() == Some(&to) {
            return;
        }
        if self.current.as_ref().is_some_and(|current| current.partitions == to.partitions) {
            self.current = Some(to);
            self.state = State::Acknowledging;
            return cx.network.wake_by(step.now);
        }

        let mut assigned = Vec::new();
        for (topic, partitions) in &to.partitions {
            assigned.extend(
                partitions
                    .iter()
                    .map(|index| TopicPartition::new(&self.topic_names[topic], *index)),
            );
        }
        assigned.sort();
        self.reconciliation = Some(Reconciliation { to, assigned, stage: ReconcileStage::Begun });
    }

    fn maybe_heartbeat(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) {
        if !self.is_active() {
            return;
        }
        let Some(coordinator) = cx.coordinator.peer() else { return };

        if cx.check_poll_overdue(step.now) {
            cx.note_poll_overdue();
            self.leave(step, cx);
            self.state = State::Stale;
            return;
        }
        if self.heartbeat.is_in_flight {
            return;
        }
        let is_urgent = self.should_heartbeat_now() && self.heartbeat.attempts == 0;
        if !is_urgent && !cx.network.check_due(step.now, self.heartbeat.due_at) {
            return;
        }

        let request = self.heartbeat_request(cx);
        self.heartbeat.is_in_flight = true;
        self.heartbeat.sent_at = step.now;
        self.heartbeat.due_at = step.now + self.heartbeat.interval;
        if self.state == State::Acknowledging {
            self.state =
                if self.current == self.target { State::Stable } else { State::Reconciling };
        }
        let call = self.member.call(MembershipRequest::Heartbeat);
        cx.network.send(step, coordinator, HEARTBEAT_VERSION, &request, call);
    }

    fn minimal_heartbeat(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.member.group_id.clone())
            .with_member_id(self.member.id.clone())
            .with_member_epoch(epoch)
            .with_instance_id(self.member.instance_id.clone())
            .with_rebalance_timeout_ms(-1)
    }

    /// Builds a heartbeat with the fields that have changed. It has all fields when joining and
    /// after a failure.
    fn heartbeat_request(&mut self, cx: &Context) -> ConsumerGroupHeartbeatRequest {
        let mut request = self.minimal_heartbeat(self.member.generation.max(JOIN_EPOCH));
        let sent = &mut self.heartbeat.sent;
        let topics = cx.application.topics();
        let is_joining = self.state == State::Joining;

        if is_joining || sent.topics.is_none() {
            request.rebalance_timeout_ms = millis_of(cx.config.max_poll_interval);
            let assignor = cx.config.group_remote_assignor.assignor();
            request.server_assignor =
                assignor.map(|assignor| StrBytes::from_static_str(assignor.name()));
        }
        if is_joining || sent.topics.as_deref() != Some(topics) {
            request.subscribed_topic_names = Some(topics.to_vec());
        }
        if is_joining || sent.owned != self.current {
            let current = self.current.iter().flat_map(|current| &current.partitions);
            let owned = current.map(|(topic, partitions)| {
                TopicPartitions::default()
                    .with_topic_id(*topic)
                    .with_partitions(partitions.iter().copied().collect())
            });
            request.topic_partitions = Some(owned.collect());
        }

        *sent = SentFields { topics: Some(topics.to_vec()), owned: self.current.clone() };
        request
    }

    fn on_heartbeat_success(
        &mut self,
        now: Time,
        cx: &mut Context,
        response: &ConsumerGroupHeartbeatResponse,
    ) {
        self.member.generation = response.member_epoch;
        self.member.generation_requested_at = self.heartbeat.sent_at;
        self.member.update_metadata();
        self.heartbeat.attempts = 0;

        let interval = duration_of(response.heartbeat_interval_ms);
        if self.heartbeat.interval != interval {
            self.heartbeat.interval = interval;
            self.heartbeat.due_at = now + interval;
        }
        // Java's consumer also backs off after a success (`RequestState.onSuccessfulAttempt`).
        if cx.config.client.is_java() {
            self.heartbeat.due_at = self.heartbeat.due_at.max(now + cx.network.backoff(0));
        }

        if let Some(assignment) = &response.assignment {
            self.on_assignment(assignment);
        }
    }

    /// `processAssignmentReceived`
    fn on_assignment(&mut self, assignment: &Assignment) {
        let topics = assignment.topic_partitions.iter();
        let partitions = topics
            .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
            .collect();
        if self.target.as_ref().is_none_or(|target| target.partitions != partitions) {
            let number = self.target.as_ref().map_or(0, |target| target.number + 1);
            self.target = Some(LocalAssignment { number, partitions });
        }

        if self.is_active() && self.current != self.target {
            self.state = State::Reconciling;
        } else if let State::Joining | State::Reconciling = self.state {
            self.state = State::Stable;
        }
    }

    fn end_membership(&mut self, state: State) {
        self.member.end_generation();
        self.state = state;
        self.reconciliation = None;
        self.heartbeat = Heartbeat { interval: self.heartbeat.interval, ..Heartbeat::default() };
    }
}

/// Revokes the partitions that are not in `assigned`. Returns the next stage, or `None` if there is
/// nothing to revoke.
fn begin_revoking(
    step: &GroupStep<'_>,
    cx: &mut Context,
    assigned: &[TopicPartition],
) -> Option<ReconcileStage> {
    let is_revoking = cx.revoke(step, assigned);
    if is_revoking { Some(ReconcileStage::Revoking(ListenerCall::default())) } else { None }
}

impl Heartbeat {
    fn back_off(&mut self, now: Time, cx: &mut Context) {
        self.due_at = now + cx.network.backoff(self.attempts);
        self.attempts += 1;
        self.sent = SentFields::default();
        cx.network.wake_by(self.due_at);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::consumer_group_heartbeat_response::TopicPartitions as Assigned;
    use rand::SeedableRng;

    use super::*;

    fn assignment(partitions: &[i32]) -> Assignment {
        let of_topic = Assigned::default()
            .with_topic_id(Uuid::from_u128(1))
            .with_partitions(partitions.to_vec());
        let topics = if partitions.is_empty() { Vec::new() } else { vec![of_topic] };
        Assignment::default().with_topic_partitions(topics)
    }

    fn member(state: State) -> ConsumerMembershipManager {
        ConsumerMembershipManager {
            state,
            ..ConsumerMembershipManager::new(Member::new("g", None), &mut Rng::seed_from_u64(1))
        }
    }

    fn reconcile(member: &mut ConsumerMembershipManager) {
        member.current.clone_from(&member.target);
        member.state = State::Acknowledging;
    }

    #[test]
    fn an_assignment_is_reconciled_once() {
        let mut member = member(State::Joining);
        member.on_assignment(&assignment(&[0, 1]));
        assert_eq!(member.state, State::Reconciling);
        reconcile(&mut member);
        member.on_assignment(&assignment(&[0, 1]));
        assert_eq!(member.state, State::Acknowledging);
        member.state = State::Stable;
        member.on_assignment(&assignment(&[0, 1]));
        assert_eq!(member.state, State::Stable);
        member.on_assignment(&assignment(&[0]));
        assert_eq!(member.state, State::Reconciling);
    }

    #[test]
    fn a_new_member_acknowledges_an_empty_assignment() {
        let mut member = member(State::Joining);
        member.on_assignment(&assignment(&[]));
        assert_eq!(member.state, State::Reconciling);
        reconcile(&mut member);
        assert!(member.should_heartbeat_now());
    }

    #[test]
    fn a_partition_that_returns_before_its_revocation_is_acknowledged_again() {
        let mut member = member(State::Joining);
        member.on_assignment(&assignment(&[0]));
        reconcile(&mut member);
        member.state = State::Stable;
        member.on_assignment(&assignment(&[]));
        member.on_assignment(&assignment(&[0]));
        assert_eq!(member.state, State::Reconciling);
        let (current, target) =
            (member.current.expect("reconciled"), member.target.expect("assigned"));
        assert_eq!(current.partitions, target.partitions);
        assert_ne!(current, target);
    }

    #[test]
    fn a_member_outside_of_the_group_ignores_an_assignment() {
        for state in [State::Fenced, State::Stale, State::Fatal, State::Left, State::Unsubscribed] {
            let mut member = member(state);
            member.on_assignment(&assignment(&[0]));
            assert_eq!(member.state, state);
            assert!(!member.is_active());
        }
    }
}
