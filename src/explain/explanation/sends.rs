//! The modes of sends that failed, and of records that were sent or appended again.

use std::ops::Range;

use faultline_account::Period;
use faultline_checker::Stored;
use faultline_protocol::observe::{LogEvent, Observation, ResponseEvent};
use faultline_protocol::{BrokerId, ErrorCode};
use faultline_scenario::{OnSendError, Workload};
use faultline_statement::{Fact, Mode, Role};
use faultline_trace::{ClientError, OperationError, SendEvent, TraceKind};
use faultline_world::name::Name;
use itertools::Itertools as _;

use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::path::Waiting;
use crate::run::ALL;
use crate::settings::Owner;
use crate::waiting::ROUND_TRIP;

/// The events of one call of `send()`.
pub(crate) struct Send {
    pub sent: usize,
    pub attempts: Vec<Attempt>,
    /// The event with which the application learned the outcome.
    pub outcome: Option<usize>,
}

/// The value of a record and an event of its send, for all sends to one partition. It is sorted.
pub(crate) type SendSteps = Vec<(u64, usize)>;

#[derive(Clone, Copy)]
pub(crate) struct Attempt {
    pub at: usize,
    pub number: u32,
    pub broker: BrokerId,
    pub crc: u32,
    /// The error after which the producer retried.
    pub failed: Option<(usize, OperationError)>,
}

/// Whether a send ends with an error of its own, and not because its transaction was aborted.
pub(crate) fn is_send_error(what: &TraceKind) -> bool {
    match what {
        TraceKind::Failed { error, .. } | TraceKind::Unknown { error, .. } => {
            *error != OperationError::Aborted
        }
        _ => false,
    }
}

impl IndexedRun<'_> {
    /// The send of a value that is the latest at an event.
    pub(crate) fn send(&self, partition: Name, value: u64, until: usize) -> Option<Send> {
        let sent = self.check().sent(&partition, value, until)?.0;
        let mut send = Send { sent, attempts: Vec::new(), outcome: None };

        let mut steps = self.steps_of_record(partition, value);
        steps.retain(|at| *at >= sent && self.machine(*at) == self.machine(sent));
        for at in steps {
            match self.trace[at].what {
                TraceKind::BatchSent { crc, attempt, broker, .. } => {
                    send.attempts.push(Attempt { at, number: attempt, broker, crc, failed: None })
                }
                TraceKind::BatchRetried { crc, error, .. }
                    if let Some(last) = send.attempts.last_mut()
                        && last.crc == crc =>
                {
                    last.failed = Some((at, error))
                }
                TraceKind::Acked { .. } | TraceKind::Failed { .. } | TraceKind::Unknown { .. } => {
                    return Some(Send { outcome: Some(at), ..send });
                }
                _ => {}
            }
        }
        Some(send)
    }

    /// The events at which producers sent, retried or finished a record, in their order. One outage
    /// can harm thousands of records, so each must not search the events of all others.
    fn steps_of_record(&self, partition: Name, value: u64) -> Vec<usize> {
        let mut indexes = self.send_steps.borrow_mut();
        let all = indexes.entry(partition).or_insert_with(|| self.collect_steps(partition));

        let rest = &all[all.partition_point(|(other, _)| *other < value)..];
        rest.iter().take_while(|(other, _)| *other == value).map(|(_, at)| *at).collect()
    }

    fn collect_steps(&self, partition: Name) -> SendSteps {
        let mut steps = Vec::new();
        let mut batches = rustc_hash::FxHashMap::default();
        for (at, what) in self.partition_events(partition, ALL) {
            let values: &[u64] = match what {
                TraceKind::BatchSent { crc, values, .. } => {
                    batches.insert((self.machine(at), *crc), values.as_slice());
                    values
                }
                TraceKind::BatchRetried { crc, .. } => {
                    batches.get(&(self.machine(at), *crc)).copied().unwrap_or_default()
                }
                TraceKind::Acked { value, .. }
                | TraceKind::Failed { value, .. }
                | TraceKind::Unknown { value, .. }
                | TraceKind::Resent { value, .. } => std::slice::from_ref(value),
                _ => &[],
            };
            steps.extend(values.iter().map(|value| (*value, at)));
        }

        steps.sort_unstable();
        steps.dedup();
        steps
    }

    /// Whether each batch that a leader has appended can be traced to its send. A leader that
    /// recompresses or stamps a batch stores a different CRC, which hides the batch's records.
    pub(crate) fn knows_all_batches(&self, partition: Name) -> bool {
        let mut sent = rustc_hash::FxHashSet::default();
        for (_, what) in self.partition_events(partition, ALL) {
            match what {
                TraceKind::BatchSent { crc, .. } => {
                    sent.insert(*crc);
                }
                TraceKind::Observed(Observation::Log(
                    _,
                    LogEvent::Appended { as_leader: true, batches, .. },
                )) if batches.iter().any(|batch| !sent.contains(&batch.crc)) => return false,
                _ => {}
            }
        }
        true
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides why a send ended with the error of this event. A send that only ran out of time or
    /// of retries has the mode of its wait.
    pub fn decide_failure(&mut self, ended: usize) -> Option<Mode> {
        let run = self.run;
        let producer = run.machine(ended);
        let (TraceKind::Failed { partition, value, error }
        | TraceKind::Unknown { partition, value, error }) = run.trace[ended].what
        else {
            return None;
        };

        let sent = run.check().sent(&partition, value, ended)?.0;
        self.show(Role::Step, ended);
        self.note_transaction_of(sent);
        if let Some(mode) = self.decide_error(ended, sent) {
            return Some(mode);
        }

        let mut period = run.period(sent, ended);
        // A send that ends without a partition has its `Sent` only at its end.
        let is_unplaced = period.length().is_zero();
        if is_unplaced {
            period.from = run.outcome.timeline.record(partition, value)?.sent?.wanted_at;
        }

        let is_timeout = matches!(
            error,
            OperationError::Client(ClientError::Timeout | ClientError::BufferExhausted)
        );
        if is_timeout {
            let key = match run.workload(producer).and_then(Workload::producer_config) {
                Some(config) if is_unplaced => config.placement_timeout().0,
                _ => "delivery.timeout.ms",
            };
            self.mention(Owner::Client(producer), key);
            self.decide_timeout(producer, sent..ended, period)
        } else if error.code()?.is_retriable() {
            self.decide_last_retry(producer, period)
        } else {
            None
        }
    }

    /// Decides what a send waited for during a `period`, until a timeout ended it. `events`
    /// reach from the send to its end.
    fn decide_timeout(
        &mut self,
        producer: Name,
        events: Range<usize>,
        period: Period,
    ) -> Option<Mode> {
        // More time would not save an overtaken batch, whatever it has waited for the longest.
        if let Some(overtaking) = self.run.overtaking(producer, self.partition, events.clone())
            && events.start < overtaking.later_sent
        {
            return Some(self.decide_overtaken(overtaking));
        }

        let mode = self.decide_by_path(Waiting::Send { producer }, period);
        self.draft.with = Some(Mode::ProducerGaveUp);
        mode
    }

    /// Decides why a send got a retriable error when it had no retries left. Such an error ends the
    /// send at once, so only the last moment of its `period` shows the reason.
    fn decide_last_retry(&mut self, producer: Name, period: Period) -> Option<Mode> {
        self.mention(Owner::Client(producer), "retries");
        let mode = self.decide_send_wait(producer, period, period.until);
        self.draft.with = Some(Mode::ProducerGaveUp);
        mode.or(Some(Mode::ProducerGaveUp))
    }

    /// Decides the mode of an error that says by itself why a send ended.
    pub fn decide_error(&mut self, ended: usize, sent: usize) -> Option<Mode> {
        let run = self.run;
        let producer = run.machine(ended);
        let (TraceKind::Failed { partition, value, error }
        | TraceKind::Unknown { partition, value, error }) = run.trace[ended].what
        else {
            return None;
        };

        // After a fatal error, all later sends fail with it.
        let since = if error.code().is_some_and(|code| code.is_retriable()) { sent } else { 0 };
        if let Some(hit) = run.rejection(producer, since..ended, Some(error)) {
            self.follow(hit);
            return Some(Mode::RequestRejected);
        }
        if error == OperationError::Aborted {
            // The application aborts a transaction when one of its sends has failed.
            let mut events = run.trace.range(sent..ended);
            let (failed, _) = events
                .rfind(|(_, event)| event.machine == producer && is_send_error(&event.what))?;
            return self.decide_failure(failed);
        }

        let mode = self.decide_by_error_code(error, producer, ended)?;
        self.follow_all(run.crash_of(producer, ended));
        self.show(Role::Cause, ended);
        if mode != Mode::TransactionEndedByOthers {
            return Some(mode);
        }

        // The last error of a wait can belong to a send from before that wait.
        let sent = run.check().sent(&partition, value, ended)?.0;
        if error.code() == Some(ErrorCode::InvalidTxnState)
            && let Some(loss) = run.loss_of_transaction(sent, ended)
        {
            return self.decide_forgotten_transaction(loss);
        }
        self.note_taker_of_id(producer, ended);
        Some(self.decide_transaction_end(sent))
    }

    /// The mode that follows from an error alone. For a record that is too large, it adds the
    /// limit.
    fn decide_by_error_code(
        &mut self,
        error: OperationError,
        producer: Name,
        at: usize,
    ) -> Option<Mode> {
        use ErrorCode::*;
        let config = self.run.workload(producer).and_then(Workload::producer_config);
        let (owner, key) = match (error, error.code(), config) {
            (OperationError::Exited, ..) => return Some(Mode::ExitWithoutFlush),
            (OperationError::Abandoned, ..) => return Some(Mode::ExitWithinTransaction),
            (OperationError::Client(ClientError::RecordTooLarge), _, Some(config))
                if config.buffer_memory < config.max_request_size =>
            {
                (Owner::Client(producer), "buffer.memory")
            }
            (OperationError::Client(ClientError::RecordTooLarge), ..) => {
                (Owner::Client(producer), "max.request.size")
            }
            (_, Some(MessageTooLarge), _) => (Owner::Topic(self.partition), "max.message.bytes"),
            (_, Some(RecordListTooLarge), _) => (Owner::Topic(self.partition), "segment.bytes"),
            (_, Some(InvalidTimestamp | InvalidRecord), _) => return Some(Mode::InvalidRecord),
            (_, Some(OutOfOrderSequenceNumber | UnknownProducerId), _) => {
                return Some(self.decide_sequence_error(producer, at..at + 1));
            }
            (_, Some(InvalidProducerIdMapping), _) => return Some(Mode::TransactionalIdUnknown),
            (
                _,
                Some(
                    ProducerFenced | InvalidProducerEpoch | InvalidTxnState | TransactionAbortable
                    | UnknownMemberId | IllegalGeneration | StaleMemberEpoch | FencedInstanceId,
                ),
                _,
            ) => return Some(Mode::TransactionEndedByOthers),
            _ => return None,
        };

        self.note_setting(owner, key, at);
        Some(Mode::RecordTooLarge)
    }

    /// Decides why a record is missing after its send `ended` with an error. If the application
    /// ignores errors, that is the mode, and the reason for the error is the second one.
    pub fn decide_ignored_error(&mut self, ended: usize) -> Option<Mode> {
        let producer = self.run.machine(ended);
        let mode = self.decide_failure(ended);
        let ignores = self
            .run
            .workload(producer)
            .and_then(Workload::load)
            .is_some_and(|load| load.on_error == OnSendError::Ignore);
        if !ignores || mode == Some(Mode::ExitWithoutFlush) {
            return mode;
        }

        self.mention(Owner::Client(producer), "on-error");
        self.show(Role::Cause, ended);
        self.draft.with = mode;
        Some(Mode::SendErrorIgnored)
    }

    /// Decides the loss of a record that was sent with acks=0, and that no leader is known to have
    /// appended. If a leader rejected a batch just then, its error gives the second mode.
    pub fn decide_never_appended(&mut self, value: u64, producer: Name) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let left = run.outcome.timeline.record(partition, value)?.written?;
        let flight = run.during(Period { from: left.at, until: left.at + ROUND_TRIP });
        let refusal = run.partition_events(partition, flight).find_map(|(at, what)| match what {
            TraceKind::Observed(Observation::Response(
                _,
                ResponseEvent::Refused { error_code },
            )) => Some((at, ErrorCode::try_from_code(*error_code)?)),
            _ => None,
        });
        self.draft.with =
            refusal.and_then(|(at, code)| self.decide_by_error_code(code.into(), producer, at));

        self.note_no_append(value);
        let leader = run.leader(partition, left.event);
        self.note_steps(run.stop(leader, left.event));
        self.note_client_setting(producer, "acks");
        Some(Mode::FireAndForget)
    }

    /// Decides why a record was sent again before this copy was appended: by its application, or
    /// by its producer. A producer's own retry has the mode `retry_mode`.
    pub fn decide_sent_again(
        &mut self,
        value: u64,
        copy: &Stored,
        retry_mode: Mode,
    ) -> Option<Mode> {
        let run = self.run;
        let partition = self.partition;
        let send = run.send(partition, value, copy.event.0)?;
        let producer = run.machine(send.sent);
        let earlier = run.send(partition, value, send.sent - 1).filter(|it| it.sent < send.sent);

        let since = earlier.as_ref().map_or(0, |it| it.sent)..send.sent;
        let is_resend = |at: &usize| {
            since.contains(at) && matches!(run.trace[*at].what, TraceKind::Resent { .. })
        };
        if let Some(at) = run.steps_of_record(partition, value).into_iter().rfind(is_resend) {
            self.follow_all(earlier.and_then(|send| send.outcome));
            self.follow(at);
            return Some(Mode::ApplicationSentAgain);
        }

        if earlier.is_some() {
            let resumed = run.first_event(producer, since, |what| {
                matches!(what, TraceKind::Send(SendEvent::Resumed { .. }))
            });
            if let Some(at) = resumed {
                self.follow(at);
                return Some(Mode::ApplicationSentAgain);
            }
            if let Some(group) = run.group_of(producer) {
                return self.decide_input_repeated(group, value);
            }
        }

        let retry = send.attempts.iter().tuple_windows().find(|(_, next)| next.at < copy.event.0);
        // A late first attempt can also land behind its own retry, or behind later batches.
        let attempt = retry.map_or(send.attempts.first(), |(failed, _)| Some(failed))?;
        match attempt.failed {
            Some((at, error)) => self.say_at(
                Role::Cause,
                at,
                Fact::Retried { partition, record: value, error: error.to_string() },
            ),
            None if retry_mode == Mode::RetryOvertaken => self.follow_all(send.outcome),
            None => return None,
        }

        let config = run.workload(producer).and_then(Workload::producer_config);
        if config.is_some_and(|config| config.reuses_sequences()) {
            return Some(Mode::SequenceReused);
        }

        if retry_mode == Mode::RetryOvertaken && config.is_some_and(|it| it.sends_each_alone()) {
            self.note_client_setting(producer, "client");
        }

        let is_idempotent = config.is_some_and(|config| config.enable_idempotence);
        // The retry does not show why idempotence has failed. The checker's ruling may.
        if is_idempotent { None } else { Some(retry_mode) }
    }
}
