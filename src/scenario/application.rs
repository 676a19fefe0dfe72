//! What an application does when a send or the processing of a record fails, and how a file says
//! that.

use std::time::Duration;

use super::diagnostics::Diagnostics;
use super::model::{CommitStyle, Membership};
use super::table::Section;
use super::vocabulary::{ERROR_REACTIONS, SEND_ERROR_REACTIONS};

/// The delay before an application restarts after an exception.
pub const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The reaction of a member's application to a record that it cannot process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorHandling {
    pub on_error: OnError,
    /// The most attempts for one record, including the first. `None` means no limit.
    pub attempts: Option<u32>,
    /// The wait between two attempts.
    pub backoff: Duration,
    /// The topic for records that have no attempt left.
    pub dead_letters: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnError {
    /// The application dies of the exception, and is restarted.
    Crash,
    /// The application retries in place, so later records wait.
    Retry,
    Skip,
    /// The record waits in a retry topic, and the application continues with the next one.
    RetryTopic,
    DeadLetter,
    /// A share consumer gives the record back to its group.
    Release,
    /// A share consumer tells its group to give the record up.
    Reject,
}

/// The reaction of a producer's application to a send that ends with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnSendError {
    Log,
    /// The application calls `send()` again after a timeout or another retriable error.
    Resend,
    /// The application never looks at the result, so it treats every record as written.
    Ignore,
}

/// The restart of a producer that stores its position, as a source connector or an outbox relay
/// does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resumption {
    /// The time between the end of the program and its next start.
    pub back_after: Duration,
    /// The time between two stores of the position (`offset.flush.interval.ms` in Kafka Connect).
    pub checkpoint_interval: Duration,
}

impl Default for ErrorHandling {
    fn default() -> ErrorHandling {
        ErrorHandling {
            on_error: OnError::Crash,
            attempts: None,
            backoff: Duration::from_secs(1),
            dead_letters: None,
        }
    }
}

/// Reads the keys of a member that concern errors.
pub(super) fn error_handling(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Option<ErrorHandling> {
    let usual = ErrorHandling::default();
    let errors = ErrorHandling {
        on_error: section.word("on-error", ERROR_REACTIONS, diagnostics)?.unwrap_or(usual.on_error),
        attempts: section.whole("attempts", diagnostics).map(|attempts| attempts.value as u32),
        backoff: section
            .positive_duration("backoff", diagnostics)
            .map_or(usual.backoff, |wait| wait.value),
        dead_letters: section.text("dead-letters", diagnostics).map(|topic| topic.value),
    };

    if errors.on_error == OnError::DeadLetter {
        section.require("dead-letters", "\"orders-dead\"", diagnostics);
    }
    if errors.on_error == OnError::RetryTopic && section.has("output") {
        diagnostics
            .add(&section.span_of("on-error"), "a member with `output` has no retry topic")
            .help("write \"retry\"");
    }
    Some(errors)
}

/// Reads the capacity of a member's queue.
pub(super) fn queue(
    section: &Section<'_>,
    commit: CommitStyle,
    diagnostics: &mut Diagnostics,
) -> Option<usize> {
    let records = section.whole("queue", diagnostics)?.value as usize;

    let mut conflicting = ["output", "pause-at"].into_iter().find(|key| section.has(key));
    if conflicting.is_none() && commit == CommitStyle::Checkpoint {
        conflicting = Some("commit = \"checkpoint\"");
    }
    if let Some(other) = conflicting {
        diagnostics.add(
            &section.span_of("queue"),
            format!("a member with a `queue` cannot have `{other}`"),
        );
    }
    Some(records)
}

/// Reads the time between two commits of a member with `commit = "checkpoint"`.
pub(super) fn checkpoint_interval(
    section: &Section<'_>,
    diagnostics: &mut Diagnostics,
) -> Duration {
    let interval = section.positive_duration("checkpoint-interval", diagnostics);
    if let Some(interval) = &interval
        && !section.is("commit", "checkpoint")
    {
        diagnostics.add(&interval.span, "`checkpoint-interval` needs `commit = \"checkpoint\"`");
    }
    interval.map_or(Membership::CHECKPOINT_INTERVAL, |interval| interval.value)
}

/// Reads `on-error` of a producer.
pub(super) fn on_send_error(
    section: &Section<'_>,
    is_transactional: bool,
    diagnostics: &mut Diagnostics,
) -> Option<OnSendError> {
    if is_transactional && section.has("on-error") {
        let message = "a producer with transactions has no `on-error`, because an error aborts its \
             transaction";
        diagnostics.add(&section.span_of("on-error"), message);
    }
    Some(section.word("on-error", SEND_ERROR_REACTIONS, diagnostics)?.unwrap_or(OnSendError::Log))
}

/// Reads `back-after` and `checkpoint-interval` of a producer. Returns `None` if the producer does
/// not restart.
pub(super) fn resumption(
    section: &Section<'_>,
    is_transactional: bool,
    diagnostics: &mut Diagnostics,
) -> Option<Resumption> {
    let dependencies = [
        ("back-after", "exit-after", "the producer does not end"),
        (
            "checkpoint-interval",
            "back-after",
            "only a producer that restarts reads its stored position",
        ),
    ];
    for (key, needed, why) in dependencies {
        if section.has(key) && !section.has(needed) {
            diagnostics
                .add(&section.span_of(key), format!("`{key}` needs `{needed}`: {why}"))
                .help(format!("for example `{needed} = \"10s\"`"));
        }
    }

    let interval = section.positive_duration("checkpoint-interval", diagnostics);
    let back_after = section.duration("back-after", diagnostics)?;
    if is_transactional {
        diagnostics
            .add(
                &back_after.span,
                "a producer with transactions cannot restart from a stored position",
            )
            .help(
                "to restart it, add a [[workload]] with the same `transactional.id` and a later \
                 `start`",
            );
    } else if section.is("on-error", "ignore") {
        diagnostics
            .add(
                &section.span_of("on-error"),
                "a producer that stores its position needs the results of its sends",
            )
            .help("write \"log\" or \"resend\"");
    }

    let checkpoint_interval =
        interval.map_or(Membership::CHECKPOINT_INTERVAL, |interval| interval.value);
    Some(Resumption { back_after: back_after.value, checkpoint_interval })
}
