//! Makes the groups of one partition a shard of the coordinator runtime, and dispatches their
//! requests.

use std::time::Duration;

use bytes::Bytes;
use faultline_log::batch::NO_PRODUCER_ID;
use faultline_protocol::defect::Defect;
use faultline_protocol::observe::GroupEvent;
use faultline_protocol::{ErrorCode, Offset};
use faultline_world::Time;
use kafka_protocol::protocol::StrBytes;

use super::record::{ConsumerRecord, GroupRecord};
use super::request::join_error;
use super::shard::{Downgrade, Moment, Outcome, Shard, Then};
use super::timers::{TimerKey, Timers};
use super::{GroupObservation, GroupRequest, RequestContext, Response, Ticket};
use crate::runtime::{CoordinatorShard, PendingWrite, Producer, TIMER_RETRY_BACKOFF};
use crate::{Stored, response_error};

/// The time that a transaction's end waits in Kafka's scheduler under
/// [`Defect::MarkersAckBeforeApply`].
const BUSY_SCHEDULER: Duration = Duration::from_millis(500);

impl crate::runtime::Moment for Moment<'_> {
    fn now(self) -> Time {
        self.now
    }

    fn wall_ms(self) -> i64 {
        self.wall_ms
    }
}

impl CoordinatorShard for Shard {
    type Moment<'a> = Moment<'a>;
    type Record = GroupRecord;
    type Response = Response;
    type Timer = TimerKey;
    type Then = Then;
    type StateChange = Downgrade;

    fn encode(record: &GroupRecord) -> (Bytes, Option<Bytes>) {
        (record.key(), record.value())
    }

    fn load(&mut self, stored: Stored, wall_ms: i64) {
        match stored {
            Stored::Record { offset, producer_id, key, value } => {
                match GroupRecord::decode(key, value) {
                    Ok(Some(record)) => self.replay(offset, producer_id, record, wall_ms),
                    Ok(None) => {}
                    Err(error) => {
                        tracing::warn!(%error, %offset, "a record of __consumer_offsets is not \
                            understood")
                    }
                }
            }
            Stored::End { offset, producer_id, is_commit } => {
                self.offsets.end_transaction(offset, producer_id, is_commit)
            }
        }
    }

    fn on_loaded(&mut self, moment: Moment<'_>) -> Vec<Outcome> {
        self.start_timers(moment)
    }

    fn on_unloaded(&mut self) {
        self.refuse_waiting_members();
    }

    fn on_written(
        &mut self,
        offset: Offset,
        record: &GroupRecord,
        producer: Option<Producer>,
        replay: bool,
        wall_ms: i64,
    ) {
        let producer_id = producer.map_or(NO_PRODUCER_ID, |producer| producer.id);
        if producer.is_some()
            && let GroupRecord::OffsetCommit { group, .. } = record
        {
            let group = group.clone();
            self.observations.push(GroupObservation::OffsetPending { group, producer_id });
        }

        if replay {
            self.replay(offset, producer_id, record.clone(), wall_ms);
        } else {
            self.note_written(offset, record);
        }
    }

    fn on_transaction_ended(
        &mut self,
        moment: Moment<'_>,
        offset: Offset,
        producer_id: i64,
        is_commit: bool,
    ) {
        if self.config.defects.has(Defect::MarkersAckBeforeApply) {
            let late = TimerKey::TransactionEnded { offset, producer_id, is_commit };
            return self.timers.set(late, moment.now + BUSY_SCHEDULER);
        }
        self.offsets.end_transaction(offset, producer_id, is_commit);
    }

    fn on_committed(&mut self, offset: Offset) {
        self.offsets.set_committed(offset);
    }

    /// Applies a downgrade to the classic protocol, and reports deleted groups.
    fn around_append(
        &mut self,
        moment: Moment<'_>,
        step: PendingWrite<'_, Shard>,
        append: impl FnOnce(&mut Shard, &[GroupRecord]) -> Result<Offset, ErrorCode>,
    ) -> Result<Offset, ErrorCode> {
        let PendingWrite { records, state_change, then } = step;
        // The append changes the groups, so first note what the observations need.
        let removed = self.removed_by(records);
        let unreleased = match &state_change {
            Some(downgrade) => self.unreleased_in(&downgrade.group),
            None => Vec::new(),
        };

        let appended = append(self, records);
        if let Ok(end) = appended
            && let Some(downgrade) = state_change
        {
            if downgrade.rebalances {
                let group = downgrade.group.id.clone();
                let generation = downgrade.group.generation;
                self.observations
                    .push(GroupObservation::Event(group, GroupEvent::Downgraded { generation }));
            }
            self.replace_group(moment, downgrade, end);
            self.observations.extend(unreleased);
        }

        for (id, generation) in removed {
            // A group that only changes its protocol keeps its generation.
            if self.groups.get(&id).is_none_or(|group| group.generation() < generation) {
                self.observations.push(GroupObservation::Event(id, GroupEvent::Deleted));
            }
        }

        if appended.is_err()
            && let Then::GroupCreated { group, .. } = then
        {
            self.groups.remove(group);
            self.timers.cancel(&TimerKey::Join { group: group.clone() });
        }
        appended
    }

    fn complete(
        &mut self,
        moment: Moment<'_>,
        then: Then,
        result: Result<(), ErrorCode>,
    ) -> Outcome {
        let result = result.map_err(response_error);
        match then {
            Then::Nothing => {}
            Then::Response(ticket, response) => {
                let response = match result {
                    Ok(()) => response,
                    Err(error) => response.failed(error),
                };
                self.responses.push((ticket, response));
            }
            Then::AssignmentStored { group, generation, ticket } => {
                return self.on_assignment_stored(moment, &group, generation, ticket, result);
            }
            Then::StaticMemberStored(replaced) => {
                self.on_static_member_stored(moment, replaced, result)
            }
            Then::Expired(key) => {
                if result.is_err_and(|error| error != ErrorCode::NotCoordinator) {
                    // As in Kafka, the retry replaces the session of a member that has sent a
                    // heartbeat meanwhile.
                    if let TimerKey::Session { group, member } = &key {
                        self.forget_heartbeats(group, member);
                    }
                    self.timers.set(key, moment.now + TIMER_RETRY_BACKOFF);
                }
            }
            Then::GroupCreated { ticket, member, .. } => {
                if let Err(error) = result {
                    self.responses.push((ticket, join_error(&member, error)));
                }
            }
        }
        Outcome::default()
    }

    fn abandon(&mut self, moment: Moment<'_>, then: Then) {
        match then {
            // The members that wait get their responses when the shard is unloaded.
            Then::Nothing | Then::AssignmentStored { .. } | Then::Expired(_) => {}
            Then::Response(..) | Then::StaticMemberStored(_) | Then::GroupCreated { .. } => {
                let _ = self.complete(moment, then, Err(ErrorCode::NotCoordinator));
            }
        }
    }

    fn commit_timeout(&self, then: &Then) -> Option<Duration> {
        if matches!(then, Then::Nothing) { None } else { Some(self.config.offsets_commit_timeout) }
    }

    fn on_timer(&mut self, moment: Moment<'_>, key: &TimerKey) -> Outcome {
        self.on_deadline(moment, key)
    }

    fn timers(&mut self) -> &mut Timers {
        &mut self.timers
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.deadline()
    }

    fn responses(&mut self) -> &mut Vec<(Ticket, Response)> {
        &mut self.responses
    }
}

impl Shard {
    /// The groups that are to be removed, with their generations.
    fn removed_by(&self, records: &[GroupRecord]) -> Vec<(StrBytes, i32)> {
        let removed = records.iter().filter_map(|record| match record {
            GroupRecord::GroupMetadata { group, value: None }
            | GroupRecord::Consumer { group, record: ConsumerRecord::Group(None) } => Some(group),
            _ => None,
        });
        removed.filter_map(|id| Some((id.clone(), self.groups.get(id)?.generation()))).collect()
    }

    /// Decides a request. The caller executes the outcome, or responds with the error.
    pub(super) fn decide(
        &mut self,
        moment: Moment<'_>,
        committed: Offset,
        context: &RequestContext,
        request: &GroupRequest,
        new_member_id: impl FnOnce(&StrBytes) -> StrBytes,
        ticket: Ticket,
    ) -> Result<Outcome, ErrorCode> {
        match request {
            GroupRequest::Join(request) => {
                // The member may ask for a shorter session.
                self.forget_heartbeats(&request.group_id.0, &request.member_id);
                Ok(self.join_group(moment, context, request, new_member_id, ticket))
            }
            GroupRequest::Sync(request) => self.sync_group(moment, request, ticket),
            GroupRequest::Heartbeat(request) => {
                let outcome = self.heartbeat(moment, request, ticket)?;
                self.note_heartbeat(moment, &request.group_id.0, &request.member_id);
                Ok(outcome)
            }
            GroupRequest::ConsumerHeartbeat(request) => {
                let new_member_id = || new_member_id(&Default::default());
                let accepted =
                    self.consumer_group_heartbeat(moment, context, request, new_member_id, ticket);
                if accepted.is_ok() && request.member_epoch > 0 {
                    self.note_heartbeat(moment, &request.group_id.0, &request.member_id);
                } else if accepted.is_ok() {
                    self.forget_heartbeats(&request.group_id.0, &request.member_id);
                }
                Ok(accepted.unwrap_or_else(|refusal| {
                    self.respond_now(ticket, refusal.into_consumer_heartbeat())
                }))
            }
            GroupRequest::Leave(request) => self.leave_group(moment, request, ticket),
            GroupRequest::Commit(request) => {
                self.commit_offsets(moment, context.api_version, request, ticket)
            }
            GroupRequest::TransactionalCommit(request, guard) => self.commit_transactional_offsets(
                moment,
                context.api_version,
                request,
                *guard,
                ticket,
            ),
            GroupRequest::OffsetDelete(request) => self.delete_offsets(request, ticket),
            GroupRequest::Delete(groups) => Ok(self
                .delete_group_states(moment, groups, ticket)
                .unwrap_or_else(|| self.delete_groups(groups, ticket))),
            GroupRequest::ShareHeartbeat(request) => {
                Ok(self.share_group_heartbeat(moment, context, request, ticket).unwrap_or_else(
                    |refusal| self.respond_now(ticket, refusal.into_share_heartbeat()),
                ))
            }
            GroupRequest::AlterShareOffsets(request) => Ok(self
                .alter_share_offsets(moment, request, ticket)
                .unwrap_or_else(|refusal| self.respond_now(ticket, refusal.into_alter_offsets()))),
            GroupRequest::DeleteShareOffsets(request) => Ok(self
                .delete_share_offsets(moment, request, ticket)
                .unwrap_or_else(|refusal| self.respond_now(ticket, refusal.into_delete_offsets()))),
            GroupRequest::StateJobDone(then, results) => {
                Ok(self.on_state_job_done(then, results, ticket))
            }
            GroupRequest::ShareDescribe(groups) => {
                let described =
                    groups.iter().map(|id| self.describe_share_group(moment, &id.0, committed));
                Ok(self.respond_now(ticket, Response::ShareDescribe(described.collect())))
            }
            GroupRequest::ConsumerDescribe(groups) => {
                let described =
                    groups.iter().map(|id| self.describe_consumer_group(moment, &id.0, committed));
                Ok(self.respond_now(ticket, Response::ConsumerDescribe(described.collect())))
            }
            // A request for stable offsets reads everything written, and gets its response once
            // that is committed.
            GroupRequest::Fetch { group, require_stable } => {
                self.validate_offset_fetch(group)?;
                if *require_stable {
                    let offsets = self.fetch_offsets(group, None);
                    Ok(Outcome::respond(ticket, Response::Fetch(offsets)))
                } else {
                    let offsets = self.fetch_offsets(group, Some(committed));
                    Ok(self.respond_now(ticket, Response::Fetch(offsets)))
                }
            }
            GroupRequest::Describe(groups) => {
                let described = groups.iter().map(|id| self.describe_group(&id.0, committed));
                Ok(self.respond_now(ticket, Response::Describe(described.collect())))
            }
        }
    }
}
