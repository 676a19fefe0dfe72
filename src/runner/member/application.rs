//! The patterns that people build around a consumer: error handling, a queue between poll and work,
//! and checkpoints.
//!
//! A retry topic and a dead letter topic are lists outside the simulated cluster. They survive
//! every crash, and a write to them never fails.

use std::time::Duration;

use faultline_checker::state::members::MemberDetail;
use faultline_config::Trait;
use faultline_protocol::TopicPartition;
use faultline_scenario::{Action, CommitStyle, OnError, ProcessAction};
use faultline_trace::{Because, Handling, MemberEvent};
use faultline_world::name::Name;
use faultline_world::{Endpoint, Time};

use super::{Activity, MemberProcess, Work};
use crate::recorder::RunState;

/// After so long in the backoffs of one record, a group may not reach the end of the log before its
/// run is over.
const LONG_BACKOFF: Duration = Duration::from_secs(120);

/// A fault makes the processing of a record fail.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessingFailure {
    /// The record still fails after all faults are healed.
    pub is_forever: bool,
    /// The index of the fault.
    pub fault: usize,
}

/// Handles errors.
impl MemberProcess {
    /// Makes one attempt to process a record. Returns the record if the application must retry it
    /// or crash.
    pub(super) fn attempt(&mut self, now: Time, mut work: Work) -> Option<(Work, Handling)> {
        let failure = self.recorder.state().processing_failure(self.spec.name, work.value.as_u64());
        let Some(ProcessingFailure { is_forever, fault }) = failure else {
            self.process(now, work);
            return None;
        };

        work.failures += 1;
        work.done_at = now + self.spec.membership.errors.backoff;
        let then = self.handling(work.failures);
        let failed = MemberEvent::ProcessingFailed {
            partition: work.partition.name,
            offset: work.offset.0,
            attempt: work.failures,
            then,
        };
        self.thrown =
            if then == Handling::Crash { Some(self.recorder.state().next_event()) } else { None };
        self.life.trace_because(now, failed, Some(Because::Fault(fault as u32)));

        match then {
            Handling::Skip | Handling::DeadLetter | Handling::Release | Handling::Reject => None,
            Handling::RetryTopic => {
                let mut state = self.recorder.state();
                let waiting =
                    state.retry_topics.entry(self.spec.membership.group.clone()).or_default();
                let index = waiting.partition_point(|other| other.done_at <= work.done_at);
                waiting.insert(index, work);
                None
            }
            Handling::Crash | Handling::Retry => {
                // A backoff in place keeps the member from its polls, and from the rest of the
                // partition.
                let backoffs = self.spec.membership.errors.backoff.saturating_mul(work.failures);
                let is_long = backoffs >= self.spec.config.max_poll_interval.min(LONG_BACKOFF);
                if is_forever || (then == Handling::Retry && is_long) {
                    let Work { partition, offset, .. } = work;
                    self.report(now, MemberDetail::Stalls { partition, offset });
                }
                Some((work, then))
            }
        }
    }

    /// The application's next step after so many failed attempts. As Spring's `DefaultErrorHandler`
    /// does, it skips a record that has no attempt left, unless it has a dead letter topic.
    fn handling(&self, failures: u32) -> Handling {
        let errors = &self.spec.membership.errors;
        let may_retry = errors.attempts.is_none_or(|attempts| failures < attempts);
        match errors.on_error {
            OnError::Crash => Handling::Crash,
            OnError::Release | OnError::Reject => unreachable!("only share consumers do that"),
            OnError::Retry if may_retry => Handling::Retry,
            OnError::RetryTopic if may_retry => Handling::RetryTopic,
            OnError::Retry | OnError::RetryTopic | OnError::DeadLetter
                if errors.dead_letters.is_some() =>
            {
                Handling::DeadLetter
            }
            OnError::Retry | OnError::RetryTopic | OnError::DeadLetter | OnError::Skip => {
                Handling::Skip
            }
        }
    }

    /// Puts a failed record back, and retries it after the backoff or crashes. Returns whether the
    /// application runs.
    pub(super) fn keep_failed(&mut self, now: Time, mut work: Work, then: Handling) -> bool {
        if then == Handling::Crash {
            self.batch.push_front(work);
            self.throw(now);
            return false;
        }

        work.done_at += self.life.draw_processing();
        if self.spec.membership.workers > 1 {
            let index = self.batch.partition_point(|other| other.done_at <= work.done_at);
            self.batch.insert(index, work);
            self.process_first(now);
        } else {
            self.life.activity = Activity::Processing(work.done_at);
            self.batch.push_front(work);
        }
        true
    }

    /// Retries the due records of the group's retry topic. That topic has its own consumer in every
    /// running member.
    pub(super) fn retry_due_records(&mut self, now: Time) {
        while self.next_retry().is_some_and(|at| at <= now) {
            let group = &self.spec.membership.group;
            let work = self
                .recorder
                .state()
                .retry_topics
                .get_mut(group)
                .and_then(|waiting| waiting.pop_front());

            let kept = self.attempt(now, work.expect("a record is due"));
            assert!(
                kept.is_none(),
                "an application with a retry topic neither crashes nor retries in place"
            );
            self.recorder.notify();
        }
    }

    pub(super) fn next_retry(&self) -> Option<Time> {
        let is_running = !matches!(self.life.activity, Activity::Down | Activity::Closing);
        if !is_running || self.spec.membership.errors.on_error != OnError::RetryTopic {
            return None;
        }
        Some(self.recorder.state().retry_topics.get(&self.spec.membership.group)?.front()?.done_at)
    }
}

/// Keeps a queue, or makes checkpoints.
impl MemberProcess {
    /// Polls while the workers are busy. Returns whether there is more to do at once. A full queue
    /// pauses the partitions, so the member stays in its group however slow the workers are.
    pub(super) fn fill_queue(&mut self, now: Time, net: &mut Endpoint) -> bool {
        let Some(capacity) = self.spec.membership.queue else {
            // An application with transactions blocks rebalances while it works, as franz-go's
            // `GroupTransactSession` does.
            if self.writer.is_none() {
                self.consumer.rejoin_in_background(now, net);
                self.record_consumer_events(now);
            }
            return false;
        };

        let assigned = self.consumer.assignment();
        if self.batch.len() >= capacity || self.life.is_stopping(now) {
            self.consumer.pause(&assigned)
        } else {
            self.consumer.resume(&assigned)
        }
        self.poll(now, net)
    }

    /// Marks the queued records of partitions that the member has lost. The workers still process
    /// them.
    pub(super) fn disown(&mut self, partitions: &[TopicPartition]) {
        let rebalances_while_working = self.spec.membership.queue.is_some()
            || self.spec.config.client.is(Trait::RejoinsInBackground);
        if !rebalances_while_working {
            return;
        }

        for work in &mut self.batch {
            if partitions.contains(&work.partition.plain()) {
                work.is_owned = false;
            }
        }
    }

    /// The time of the next checkpoint. A job makes one between two polls, as Connect's
    /// `WorkerSinkTask` does.
    pub(super) fn next_checkpoint(&self) -> Option<Time> {
        let membership = &self.spec.membership;
        if membership.commit != CommitStyle::Checkpoint || self.life.activity != Activity::Polling {
            return None;
        }
        Some(self.checkpoint_at + membership.checkpoint_interval)
    }

    /// Commits the positions if a checkpoint is due, or if the job is about to stop.
    pub(super) fn checkpoint_if_due(&mut self, now: Time, net: &mut Endpoint) {
        if self.next_checkpoint().is_some_and(|at| at <= now || self.life.is_stopping(now)) {
            self.checkpoint_at = now;
            self.consumer.commit(now, None, false, net);
        }
    }
}

impl RunState {
    /// The fault that makes a member fail on a record now. Among several, one that lasts forever
    /// wins, and then the last in the schedule.
    pub fn processing_failure(&self, name: Name, value: Option<u64>) -> Option<ProcessingFailure> {
        let mut worst = None;
        for &position in &self.processing_faults {
            let fired = &self.faults[position];
            let Some(fault) = self.pinned.get(&fired.index) else { continue };
            let Action::Process(ProcessAction::ProcessingFails { record }) = fault.action else {
                continue;
            };

            let is_forever = record.is_some() && fault.duration.is_none();
            let is_active = is_forever || fired.ended_at.is_none();
            let hits_member = fired.resolved.iter().any(|member| **member == *name);
            let hits_record = record.is_none() || record == value;
            if is_active && hits_member && hits_record {
                worst = worst.max(Some(ProcessingFailure { is_forever, fault: fired.index }));
            }
        }
        worst
    }
}
