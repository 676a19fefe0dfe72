//! The stories of what an application did after an error: dead letters, retry topics and resends.

use std::ops::Range;

use faultline_judge::Stored;
use faultline_protocol::Offset;
use faultline_scenario::{OnSendError, Workload};
use faultline_trace::{Handling, MemberEvent, OperationError, TraceKind};
use faultline_world::name::Name;

use super::cases::same_fate;
use super::loss::{Send, ended_value};
use super::prose::count;
use super::story::{MOMENTS_MAX, Story};
use super::{Explanation, Facts, Kind};

/// One attempt of a member that failed.
#[derive(Clone, Copy)]
pub struct Failure {
    pub at: usize,
    pub offset: i64,
    pub attempt: u32,
    pub then: Handling,
}

impl<'a> Facts<'a> {
    /// The failed attempts of a group in a partition within a range.
    pub(super) fn failures(&self, group: &str, partition: Name, events: Range<usize>) -> Vec<Failure> {
        let failure = |(at, what): (usize, &TraceKind)| match *what {
            TraceKind::Member(MemberEvent::ProcessingFailed { offset, attempt, then, .. }) => {
                self.is_member(self.machine(at), group).then_some(Failure { at, offset, attempt, then })
            }
            _ => None,
        };
        self.own(partition, events).filter_map(failure).collect()
    }

    /// Tells the first record of a partition that a group moved to its dead letter topic.
    pub(super) fn tell_dead_letter(&self, group: &str, partition: Name) -> Option<Explanation> {
        let failures = self.failures(group, partition, 0..usize::MAX);
        let mut dead = Vec::from_iter(failures.iter().filter(|it| it.then == Handling::DeadLetter));
        let first = **dead.first()?;
        dead.sort_by_key(|it| it.offset);
        dead.dedup_by_key(|it| it.offset);
        let topic = self.membership(self.machine(first.at))?.errors.dead_letters.as_ref()?;
        let records = count(dead.len() as u64, "record");
        let summary = format!("Group {group} moved {records} of {partition} to the dead letter topic {topic}.");
        let mut story = Story::new(self, Kind::DeadLettered, partition, first.at, summary);
        story.about(None, Some(Offset(first.offset)));
        story.told.same_fate = same_fate(dead.iter().map(|it| Some(it.offset)));
        self.tell_failures(&mut story, &failures, first);
        Some(story.end())
    }

    /// Names a failure as the cause, and shows the earlier attempts for its record.
    pub(super) fn tell_failures(&self, story: &mut Story<'_, 'a>, all: &[Failure], last: Failure) {
        let earlier = all.iter().filter(|it| it.offset == last.offset && it.at < last.at);
        for it in earlier.take(MOMENTS_MAX / 4) {
            story.show_with(it.at, 1);
        }
        let member = self.machine(last.at);
        let attempts = if last.attempt > 1 { format!(" in {} attempts", last.attempt) } else { String::new() };
        let then = match last.then {
            Handling::RetryTopic => "moved it to the retry topic. It continued with later records meanwhile",
            Handling::DeadLetter => "moved it to the dead letter topic",
            Handling::Skip => "skipped it. Kafka does not deliver a record below the commit again",
            Handling::Crash | Handling::Retry => "did not continue with later records",
        };
        story.cause(last.at, format!("{member} could not process the record{attempts}, and {then}"));
    }

    /// Tells what the application did after a send had ended with an error, unless it only noted that.
    pub(super) fn tell_reaction(&self, story: &mut Story<'_, 'a>, send: &Send) {
        let (producer, Some(at)) = (self.machine(send.sent), send.outcome) else { return };
        if self.is_resent(at) {
            story.says(at + 1, format!("The application of {producer} then called send() again."));
        } else if let Some(Workload::Produce { load, .. }) = self.workload(producer)
            && let TraceKind::Failed { error, .. } | TraceKind::Unknown { error, .. } = &self.trace[at].what
            && (load.on_error == OnSendError::Ignore && *error != OperationError::NotAwaited)
        {
            story.says(
                at,
                format!("The application of {producer} ignores the result of send(), so it missed this error."),
            );
        }
    }

    fn is_resent(&self, ended: usize) -> bool {
        let (value, next) = (ended_value(&self.trace[ended].what), self.trace.get(ended + 1).map(|next| &next.what));
        matches!(next, Some(TraceKind::Resent { value: resent, .. }) if Some(*resent) == value)
    }

    /// Whether a leader appended the record of the send that ended at event `ended`. The copy of a resend does not
    /// count.
    pub(super) fn is_appended(&self, partition: Name, ended: usize) -> bool {
        let Some(value) = ended_value(&self.trace[ended].what) else { return false };
        let copies = self.judge().copies_of(&partition, value);
        let Some(send) = self.is_resent(ended).then(|| self.send(partition, value, ended)).flatten() else {
            return !copies.is_empty();
        };
        let sends = |at: &usize, of| matches!(self.trace[*at].what, TraceKind::BatchSent { crc, .. } if crc == of);
        let is_own = |it: &Stored| send.attempts.iter().any(|at| sends(at, it.batch.crc));
        copies.iter().any(|it| (send.sent..ended).contains(&it.event.0) || is_own(it))
    }

    /// Names the resend behind the send at event `sent` as the cause. Returns false if that send is no resend.
    pub(super) fn tell_resend(&self, story: &mut Story<'_, 'a>, sent: usize, although: &str) -> bool {
        let TraceKind::Sent { partition, value } = self.trace[sent].what else { return false };
        let resend = TraceKind::Resent { partition, value };
        let Some((at, _)) = self.own(partition, 0..sent).rfind(|(_, what)| **what == resend) else { return false };
        let error = match &self.trace[at - 1].what {
            TraceKind::Failed { error, .. } | TraceKind::Unknown { error, .. } if self.is_resent(at - 1) => {
                error.to_string()
            }
            _ => "an error".to_owned(),
        };
        let (producer, name) = (self.machine(at), self.record_name(value));
        story.cause(at, format!("the application of {producer} sent {name} again after {error}, {although}"));
        true
    }
}
