//! The interface that the two group protocols share.

use faultline_config::ConsumerConfig;
use faultline_protocol::rpc::Reply;
use faultline_protocol::{ErrorCode, TopicPartition};
use faultline_world::Time;
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;

use super::Closing;
use super::commits::CommitRequestManager;
use super::context::{Context, GroupRequest, GroupStep};
use crate::transactions::ConsumerGroupMetadata;

/// A group protocol. It owns the [`Member`], which the other parts can only read.
pub(crate) trait Membership: Send {
    fn member(&self) -> &Member;

    /// Returns the last generation whose assignment has arrived, or the member epoch.
    fn synced_generation(&self) -> i32 {
        self.member().generation
    }

    /// Counts successful JoinGroups. Generation ids can repeat after a coordinator failover; this
    /// counter cannot.
    fn joins(&self) -> u64 {
        0
    }

    /// Returns whether the member is between two generations, when it cannot commit.
    fn is_rebalancing(&self) -> bool {
        false
    }

    /// Returns true from the first request of a rebalance, and false once the member has applied
    /// its assignment. `None` means that the last answer still holds, such as between retries.
    fn awaits_assignment(&self) -> Option<bool>;

    /// Returns false while the application must release partitions before it gets more records.
    fn may_return_records(&self, config: &ConsumerConfig) -> bool;

    /// Does the application thread's part of a rebalance.
    fn poll(
        &mut self,
        step: &mut GroupStep<'_>,
        cx: &mut Context,
        commits: &mut CommitRequestManager,
    ) -> Option<AssignmentChange>;

    /// Does the background thread's part. Returns the result of [`Membership::leave`] if it called
    /// that.
    fn drive(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) -> Option<Closing>;

    /// Leaves the group. Returns the stage that a close has reached with that.
    fn leave(&mut self, step: &mut GroupStep<'_>, cx: &mut Context) -> Closing;

    /// Handles the response to a request of the current incarnation. `None` means that the request
    /// failed.
    fn on_response(
        &mut self,
        now: Time,
        cx: &mut Context,
        request: MembershipRequest,
        reply: Option<Reply>,
    );

    /// Handles an error about the membership that a commit of the current incarnation received.
    fn on_commit_error(&mut self, now: Time, cx: &mut Context, error: ErrorCode);

    fn on_subscribe(&mut self) {}

    fn on_coordinator_found(&mut self, _now: Time, _cx: &mut Context) {}

    fn fail(&mut self, cx: &mut Context, error: ErrorCode) {
        cx.application.fail(error);
    }
}

#[derive(Clone, Copy)]
pub(crate) enum MembershipRequest {
    Join,
    Sync,
    Heartbeat,
}

pub(crate) enum AssignmentChange {
    /// The member releases all partitions before it joins again.
    Clear,
    Replace(Vec<TopicPartition>),
}

/// The consumer's identity in its group.
pub(crate) struct Member {
    pub group_id: GroupId,
    pub instance_id: Option<StrBytes>,
    /// The member id, or empty while there is none.
    pub id: StrBytes,
    /// The generation or member epoch, or -1 outside of the group.
    pub generation: i32,
    /// The send time of the request whose response carried `generation`.
    pub generation_requested_at: Time,
    /// This number grows with every JoinGroup and every reset, so that older responses can be
    /// ignored.
    pub incarnation: u64,
    /// `ConsumerCoordinator.groupMetadata`. It outlives the membership, so that a late
    /// transactional commit is fenced.
    pub metadata: ConsumerGroupMetadata,
}

impl Member {
    pub fn new(group_id: &str, group_instance_id: Option<String>) -> Member {
        Member {
            group_id: GroupId(StrBytes::from_string(group_id.to_owned())),
            instance_id: group_instance_id.clone().map(StrBytes::from_string),
            id: StrBytes::default(),
            generation: -1,
            generation_requested_at: Time::ZERO,
            incarnation: 0,
            metadata: ConsumerGroupMetadata {
                group_id: group_id.to_owned(),
                generation_id: -1,
                member_id: String::new(),
                group_instance_id,
            },
        }
    }

    pub fn is_in_generation(&self) -> bool {
        self.generation >= 0
    }

    pub fn call(&self, request: MembershipRequest) -> GroupRequest {
        GroupRequest::Membership(request, self.incarnation)
    }

    pub fn update_metadata(&mut self) {
        self.metadata.generation_id = self.generation;
        self.metadata.member_id = self.id.to_string();
    }

    pub fn end_generation(&mut self) {
        self.incarnation += 1;
        self.generation = -1;
    }
}
