//! Consumers that received OFFSET_OUT_OF_RANGE at a valid position, and then applied `auto.offset.reset`.

use faultline_protocol::{Offset, ResetReason};
use faultline_world::Time;

use super::Cause;

/// A consumer moved its position for a reason that excuses it.
pub(super) struct Reset {
    at: Time,
    consumer: String,
    from: Offset,
    to: Offset,
    cause: Cause,
}

/// Those of one partition.
#[derive(Default)]
pub(super) struct Resets(Vec<Reset>);

impl Resets {
    /// `led_from`: the highest log start that a leader had.
    pub fn note(
        &mut self,
        at: Time,
        consumer: &str,
        (from, to): (Offset, Offset),
        reason: ResetReason,
        led_from: Offset,
    ) {
        let cause = match reason {
            ResetReason::OutOfRange if from < led_from && to <= from => Cause::BeginsEarlier,
            ResetReason::OutOfRange if from < led_from && led_from < to => Cause::BeganAtEnd,
            ResetReason::OutOfRangeAtFollower => Cause::LateResponse,
            ResetReason::StaleLeader => Cause::EpochForgotten,
            ResetReason::OutOfRange | ResetReason::Truncation => return,
        };
        self.0.push(Reset { at, consumer: consumer.to_owned(), from, to, cause });
    }

    /// Why someone who had read `before` then read `after`.
    pub fn excuse_move(&self, before: Offset, after: Offset) -> Option<Cause> {
        let explains = |reset: &&Reset| before < reset.from && reset.to <= after;
        self.0.iter().find(explains).map(|reset| reset.cause)
    }

    /// Why a member of a group may have passed records that nobody processed, by then.
    pub fn excuse_skip(&self, by: Time) -> Option<Cause> {
        self.0.iter().find(|reset| reset.at <= by && reset.from < reset.to).map(|reset| reset.cause)
    }

    /// Why a member of a group began where it did, if `is_said(member, offset)` is how that is reported.
    pub fn excuse_rewind(&self, by: Time, is_said: impl Fn(&str, Offset) -> bool) -> Option<Cause> {
        let explains = |reset: &&Reset| reset.at <= by && reset.to < reset.from && is_said(&reset.consumer, reset.to);
        self.0.iter().find(explains).map(|reset| reset.cause)
    }
}
