//! The stories of what the checks found in the clients' history: records that are in a log twice or out of order, reads
//! of records that should not exist, and consumers that skipped or went back.

use faultline_judge::check::{AbortedRead, Anomaly, Duplicate, Evidence, InconsistentOffsets, Jump, Phantom};
use faultline_judge::{Ruling, Stored};
use faultline_protocol::observe::{LogEvent, Observation, ReplicaEvent, ResponseEvent};
use faultline_protocol::{ErrorCode, Offset, ResetReason};
use faultline_trace::{OperationError, TraceKind, broker_of};
use faultline_world::name::Name;

use super::loss::Send;
use super::prose::count;
use super::story::{ESSENTIAL, MOMENTS_MAX, Story};
use super::{Explanation, Facts, Kind};

impl<'a> Facts<'a> {
    /// Tells one case of an anomaly other than a loss. A case without a story of a record is told by its evidence.
    pub(super) fn tell_anomaly(&self, anomaly: Anomaly, case: &Evidence, ruling: Ruling) -> Explanation {
        let (kind, partition) = (anomaly.into(), Name::of(case.key().unwrap_or_default()));
        let is_of_sends = matches!(anomaly, Anomaly::NonmonotonicSend | Anomaly::IntNonmonotonicSend);
        let story = match case {
            Evidence::Duplicate(case) => self.tell_duplicate(partition, case, &ruling),
            Evidence::InconsistentOffsets(case) => self.tell_overwritten(partition, case, &ruling),
            Evidence::AbortedRead(case) => self.tell_aborted_read(partition, case, &ruling),
            Evidence::Phantom(case) => Some(self.tell_phantom(partition, case, &ruling)),
            Evidence::Jump(jump) if is_of_sends => self.tell_reordering(kind, partition, jump, &ruling),
            Evidence::Jump(jump) if anomaly != Anomaly::IntSendSkip => self.tell_jump(kind, partition, jump, &ruling),
            _ => None,
        };
        let bare = || {
            let at = operation_of(case).map_or(self.trace.count() - 1, |operation| self.event_of(operation));
            let mut story = Story::new(self, kind, partition, at, format!("The check found this: {case}."));
            story.show_changes(0..at, MOMENTS_MAX / 2);
            story.show_with(at, 1);
            self.tell_allowance(&mut story, &ruling);
            story.ruled(ruling.clone(), &format!("clients never see the anomaly {}", anomaly.name()));
            story
        };
        story.unwrap_or_else(bare).end()
    }

    /// Names the event for which the judge allows some damage as its cause.
    pub(super) fn tell_allowance(&self, story: &mut Story<'_, 'a>, ruling: &Ruling) {
        match ruling.allowance().map(|allowance| allowance.event()) {
            // The judge dates a fact that only the rules read by the event before it, which may be about something
            // else.
            Some(Some(event)) if self.trace.get(event.0).is_some_and(|event| !is_routine(&event.what)) => {
                story.mark(event.0)
            }
            Some(_) => {}
            None => story.cause_unknown(),
        }
    }

    fn tell_duplicate(&self, partition: Name, case: &Duplicate, ruling: &Ruling) -> Option<Story<'_, 'a>> {
        let value = case.value.as_u64()?;
        let mut copies: Vec<Stored> =
            case.offsets.iter().filter_map(|at| self.copy(partition, value, Some(*at))).collect();
        copies.sort_by_key(|copy| copy.event);
        let [first, second] = [copies.first()?, copies.get(1)?];
        let sends = [self.send(partition, value, first.event.0)?, self.send(partition, value, second.event.0)?];
        let name = self.record_name(value);
        let times = if copies.len() == 2 { "twice,".to_owned() } else { format!("{} times, first", copies.len()) };
        let summary =
            format!("Record {name} is in {partition} {times} at offsets {} and {}.", first.offset, second.offset);
        let mut story = Story::new(self, Anomaly::Duplicate.into(), partition, second.event.0, summary);
        story.about(Some(value), Some(second.offset));
        for send in &sends {
            self.show_send(&mut story, send, "it");
        }
        for copy in &copies {
            self.show_append(&mut story, copy, "it");
        }
        story.show_changes(first.event.0..second.event.0, MOMENTS_MAX);
        let [one, other] = sends.each_ref().map(|send| self.machine(send.sent));
        let although = format!("although {} had appended it", self.machine(first.event.0));
        let rule = if sends[0].sent != sends[1].sent && self.tell_resend(&mut story, sends[1].sent, &although) {
            "a producer reports a certain error only for a record that is in no log"
        } else if sends[0].sent != sends[1].sent {
            story.depends_on = &["broker-", "consumer-"];
            self.show_group(&mut story, one, sends[0].sent..sends[1].outcome.unwrap_or(second.event.0));
            let who =
                if one == other { format!("{one} sent it twice") } else { format!("{one} and {other} both sent it") };
            story.cause(sends[1].sent, format!("{who}, and both sends were committed"));
            "of two transactions with the same input, only one is committed (KIP-447)"
        } else {
            match self.retry_before(&sends[0], second) {
                Some((retry, error)) => story.cause(
                    retry,
                    format!(
                        "{one} retried after {error}, although {} had appended an earlier attempt",
                        self.machine(first.event.0)
                    ),
                ),
                None => story.cause_unknown(),
            }
            "a leader recognizes the last five batches of an idempotent producer (KIP-98)"
        };
        story.ruled(ruling.clone(), rule);
        Some(story)
    }

    /// The last retry before an append, and the error that led to it.
    pub(super) fn retry_before(&self, send: &Send, copy: &Stored) -> Option<(usize, OperationError)> {
        let retry = |pair: &[usize]| match &self.trace[pair[0]].what {
            TraceKind::BatchRetried { error, .. } if pair[1] < copy.event.0 => Some((pair[1], *error)),
            _ => None,
        };
        send.attempts.windows(2).rev().find_map(retry)
    }

    fn tell_reordering(&self, kind: Kind, partition: Name, jump: &Jump, ruling: &Ruling) -> Option<Story<'_, 'a>> {
        let values = [jump.values[0].as_u64()?, jump.values[1].as_u64()?];
        let copies =
            [self.copy(partition, values[0], jump.offsets[0])?, self.copy(partition, values[1], jump.offsets[1])?];
        let [older, newer] = values.map(|value| self.record_name(value));
        let summary = format!(
            "{} sent {older} before {newer}, and they got offsets {} and {} of {partition}.",
            self.client(jump.process),
            copies[0].offset,
            copies[1].offset
        );
        if copies[0].event < copies[1].event {
            let mut story = self.tell_record(kind, (partition, values[0], jump.offsets[0]), Some(ruling.clone()))?;
            story.told.summary.insert_str(0, &format!("{summary} "));
            return Some(story);
        }
        let mut story = Story::new(self, kind, partition, copies[0].event.0, summary);
        story.about(Some(values[0]), Some(copies[0].offset));
        self.tell_overtaking(&mut story, partition, values, &copies);
        story.ruled(ruling.clone(), "a leader appends the batches of an idempotent producer in their order (KIP-98)");
        Some(story)
    }

    /// Tells why the older of two records was appended after the newer one.
    pub(super) fn tell_overtaking(
        &self,
        story: &mut Story<'_, 'a>,
        partition: Name,
        values: [u64; 2],
        copies: &[Stored; 2],
    ) {
        let sends = [0, 1].map(|nth| self.send(partition, values[nth], copies[nth].event.0));
        for (send, copy) in sends.iter().zip(copies).filter_map(|(send, copy)| Some((send.as_ref()?, copy))) {
            self.show_send(story, send, &self.record_name(send.value));
            self.show_append(story, copy, &self.record_name(send.value));
        }
        if sends[0]
            .as_ref()
            .is_some_and(|send| self.tell_resend(story, send.sent, "and a newer record was ahead of it"))
        {
            return;
        }
        match sends[0].as_ref().and_then(|send| self.retry_before(send, &copies[0])) {
            Some((retry, error)) => {
                let producer = self.machine(retry);
                story.cause(
                    retry,
                    format!("{producer} retried the older record after {error}, and the newer one was appended first"),
                );
            }
            None => story.cause_unknown(),
        }
    }

    fn tell_overwritten(&self, partition: Name, case: &InconsistentOffsets, ruling: &Ruling) -> Option<Story<'_, 'a>> {
        let offset = Some(case.offset);
        let values = case.values.iter().filter_map(|value| value.as_u64());
        let mut copies: Vec<_> =
            values.filter_map(|value| Some((value, self.copy(partition, value, offset)?))).collect();
        copies.sort_by_key(|(_, copy)| copy.batch.leader_epoch);
        let [(first, _), (second, copy), ..] = copies[..] else { return None };
        let mut story =
            self.tell_record(Anomaly::InconsistentOffsets.into(), (partition, first, offset), Some(ruling.clone()))?;
        let (first, second) = (self.record_name(first), self.record_name(second));
        self.show_append(&mut story, &copy, &second);
        story
            .told
            .summary
            .insert_str(0, &format!("Offset {} of {partition} had {first}, and then {second}. ", case.offset));
        Some(story)
    }

    fn tell_aborted_read(&self, partition: Name, case: &AbortedRead, ruling: &Ruling) -> Option<Story<'_, 'a>> {
        let value = case.value.as_u64()?;
        let copy = self.copy(partition, value, case.offset)?;
        let send = self.send(partition, value, copy.event.0)?;
        let (producer, read) = (self.machine(send.sent), self.event_of(case.reader));
        let (ended, TraceKind::Failed { error, .. }) = send.outcome.map(|at| (at, &self.trace[at].what))? else {
            return None;
        };
        let reader = self.client(self.outcome.history.get(case.reader as usize)?.process);
        let summary =
            format!("{reader} read {}, although {producer} had an error for it ({error}).", self.record_name(value));
        let mut story = Story::new(self, Anomaly::AbortedRead.into(), partition, ended, summary);
        story.about(Some(value), Some(copy.offset));
        self.show_send(&mut story, &send, "it");
        self.show_append(&mut story, &copy, "it");
        story.add_by(reader, read, ESSENTIAL, "read it".to_owned());
        let rule = match self.workload(producer).and_then(|workload| workload.transactional_id()) {
            Some(id) => {
                self.tell_end_of_transaction(&mut story, &id, send.sent);
                "consumers with read_committed receive only records whose producer committed them (KIP-98)"
            }
            None => {
                story.cause(
                    ended,
                    format!(
                        "{producer} reported a certain error, although {} had appended the record",
                        self.machine(copy.event.0)
                    ),
                );
                "a producer reports a certain error only for a record that is in no log"
            }
        };
        story.ruled(ruling.clone(), rule);
        Some(story)
    }

    fn tell_phantom(&self, partition: Name, case: &Phantom, ruling: &Ruling) -> Story<'_, 'a> {
        let process = self.outcome.history.get(case.reader as usize).map_or(-1, |operation| operation.process);
        let (reader, at) = (self.client(process), self.event_of(case.reader));
        let summary = format!("{reader} read {} from {partition}, and nobody sent it.", case.value);
        let mut story = Story::new(self, Anomaly::Phantom.into(), partition, at, summary);
        (story.told.value, story.told.offset) = (Some(case.value.clone()), case.offset);
        story.add_by(reader, at, ESSENTIAL, "read it".to_owned());
        story.cause_unknown();
        story.ruled(ruling.clone(), "consumers check the CRC-32C of every batch (check.crcs)");
        story
    }

    /// Tells why a consumer went from one record to another that does not follow it.
    fn tell_jump(&self, kind: Kind, partition: Name, jump: &Jump, ruling: &Ruling) -> Option<Story<'_, 'a>> {
        let reader = self.client(jump.process);
        let [from, to] = [jump.operations.first()?, jump.operations.last()?].map(|operation| self.event_of(*operation));
        let [first, second] = [0, 1].map(|nth| match jump.offsets[nth] {
            Some(offset) => format!("read {} at offset {offset}", jump.values[nth]),
            None => format!("read {}", jump.values[nth]),
        });
        let what = match jump.distance {
            2.. => format!("skipped {}", count(jump.distance.unsigned_abs() - 1, "record")),
            _ => "went back".to_owned(),
        };
        let summary = format!("{reader} {first} of {partition}, and then {second}. It {what}.");
        let reset = self
            .own(partition, from..to + 1)
            .rfind(|(at, what)| self.machine(*at) == reader && matches!(what, TraceKind::PositionReset { .. }));
        let lost = self.tell_record(kind, (partition, jump.values[0].as_u64()?, jump.offsets[0]), Some(ruling.clone()));
        let lost = lost.filter(|story| reset.is_none() && story.told.holders.is_some() && !ruling.is_wanted_move());
        let mut story = match lost.filter(|story| story.marked().is_some_and(|at| at <= to)) {
            Some(mut story) => {
                story.told.summary.insert_str(0, &format!("{summary} "));
                story
            }
            None => {
                let mut story = Story::new(self, kind, partition, to, summary);
                story.about(jump.values[1].as_u64(), jump.offsets[1].map(Offset));
                match reset {
                    Some((at, _)) => self.tell_reset(&mut story, partition, at),
                    None => self.tell_allowance(&mut story, ruling),
                }
                story.ruled(ruling.clone(), "a consumer loses its position only if the leader's log does not have it");
                story
            }
        };
        story.add_by(reader, from, ESSENTIAL, first);
        story.add_by(reader, to, ESSENTIAL, second);
        Some(story)
    }

    /// Tells why a consumer replaced its position at event `reset`.
    pub(super) fn tell_reset(&self, story: &mut Story<'_, 'a>, partition: Name, reset: usize) {
        let (reader, TraceKind::PositionReset { from, to, reason, .. }) =
            (self.machine(reset), &self.trace[reset].what)
        else {
            return;
        };
        let earlier = || {
            self.own(partition, 0..reset).filter_map(|(at, what)| match what {
                TraceKind::Observed(observation) => Some((at, observation)),
                _ => None,
            })
        };
        let referral = earlier().rev().find_map(|(at, observation)| match observation {
            Observation::Response(_, ResponseEvent::ReferredTo { replica, .. }) => Some((at, *replica)),
            _ => None,
        });
        let leader = self.course(partition).before(reset).map(|decided| decided.leader);
        let deleted_by = |broker| {
            earlier().find_map(|(at, observation)| match observation {
                Observation::Log(_, LogEvent::StartMoved { to, reason, .. })
                    if *from < to.0 && broker_of(&self.machine(at)) == broker =>
                {
                    Some((at, *reason))
                }
                _ => None,
            })
        };
        let policy = self.settings.consumers.get(&*reader).map_or("latest", |it| it.auto_offset_reset.as_str());
        let moved = match reason {
            ResetReason::Truncation => format!("{reader} detected the truncation, and moved to offset {to}."),
            _ => format!("{reader} got OFFSET_OUT_OF_RANGE, and moved to offset {to} by auto.offset.reset={policy}."),
        };
        let at_follower = referral.and_then(|(at, replica)| Some((at, deleted_by(Some(replica))?)));
        let is_shorter = |(_, observation): &(usize, &Observation)| matches!(observation, Observation::Log(_, LogEvent::Truncated { to: end, .. } | LogEvent::Loaded { log_end: end, .. }) if end.0 < *from);
        let is_reset = |(at, what): &(usize, &TraceKind)| {
            self.machine(*at) == reader && matches!(what, TraceKind::PositionReset { .. })
        };
        let since = self.own(partition, 0..reset).rfind(is_reset).map_or(0, |(at, _)| at);
        let is_injected = |client, error| {
            (client, error, *reason) == (reader, ErrorCode::OffsetOutOfRange.into(), ResetReason::OutOfRange)
        };
        match (deleted_by(leader), at_follower) {
            _ if let Some(at) = self.tell_rejections(story, since..reset, is_injected) => story.mark(at),
            _ if *reason == ResetReason::StaleLeader => {
                story.cause(reset, format!("a deposed leader lacked position {from}"))
            }
            (Some((at, why)), _) if *reason == ResetReason::OutOfRange => {
                story.cause(
                    at,
                    format!("{} deleted offset {from} ({why}) before {reader} had read it", self.machine(at)),
                );
            }
            (_, Some((referred, (at, why)))) if *reason != ResetReason::Truncation => {
                story.show(referred);
                story.cause(
                    at,
                    format!(
                        "{reader} read from the follower {}, which had deleted offset {from} ({why})",
                        self.machine(at)
                    ),
                );
            }
            _ => match earlier().rfind(is_shorter) {
                Some((at, _)) => {
                    story.cause(at, format!("the log of {} no longer reached position {from}", self.machine(at)));
                    story.show_changes(0..reset, MOMENTS_MAX / 3);
                }
                None => story.mark(reset),
            },
        }
        story.says(reset, moved);
        let start = earlier().rev().find_map(|(at, observation)| match observation {
            Observation::Log(_, LogEvent::StartMoved { to, .. }) if broker_of(&self.machine(at)) == leader => {
                Some(to.0)
            }
            _ => None,
        });
        if let Some(start) = start.filter(|start| from < start && start < to) {
            story.says(reset, format!("The log still had offsets {start} to {}, which the reset passed.", to - 1));
        }
    }
}

fn is_routine(what: &TraceKind) -> bool {
    use Observation::{Log, Replica, Response};
    let is_progress = |it: &Observation| {
        matches!(it, Replica(_, ReplicaEvent::HighWatermark { .. }) | Log(_, LogEvent::Flushed { .. }) | Response(..))
    };
    matches!(what, TraceKind::Observed(observation) if is_progress(observation))
}

/// The operation of the history that completed a case.
fn operation_of(case: &Evidence) -> Option<u64> {
    match case {
        Evidence::LostWrite(case) => Some(case.writer),
        Evidence::Unseen(case) => Some(case.writer),
        Evidence::LostLatest(case) => Some(case.writer),
        Evidence::Duplicate(case) => case.writer,
        Evidence::InconsistentOffsets(case) => case.writers.iter().chain(&case.readers).flatten().max().copied(),
        Evidence::AbortedRead(case) => Some(case.reader),
        Evidence::Phantom(case) => Some(case.reader),
        Evidence::PrecommittedRead(case) => Some(case.operation),
        Evidence::CommittedTooFar(case) => Some(case.operation),
        Evidence::TombstoneMissed(case) => Some(case.operation),
        Evidence::Jump(case) => case.operations.last().copied(),
        Evidence::Cycle(case) => case.operations.iter().max().copied(),
    }
}
