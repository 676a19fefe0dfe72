//! Reads the keys of a `[[workload]]` with `kind = "consume"` or `kind = "share"`.

use std::time::Duration;

use faultline_config::ClientProfile;

use super::{Draft, Kind, report_unknown_topic};
use crate::Output;
use crate::catalogue::{self, Clients};
use crate::diagnostics::Diagnostics;
use crate::model::{CommitStyle, Ending, Leeway, Membership, Pause, Seek, SeekTo};
use crate::table::{Section, Text};
use crate::vocabulary::{COMMIT_STYLES, ENDINGS, SEEKS};
use crate::{application, share};

/// Reads the behaviour of a consumer that begins at `start`.
pub(super) fn consume(
    section: &Section<'_>,
    start: Duration,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) -> Option<Kind> {
    let Some(group) = section.text("group", diagnostics) else {
        return without_group(section, diagnostics);
    };

    let commit =
        section.word("commit", COMMIT_STYLES, diagnostics)?.unwrap_or(CommitStyle::Automatic);
    let (fastest, slowest) = section
        .durations("processing", diagnostics)
        .map_or((Duration::ZERO, Duration::ZERO), |time| time.value);
    let ending = ending(section, start, diagnostics)?;
    let is_static = section.boolean("static", diagnostics).is_some_and(|is_static| is_static.value);
    let errors = application::error_handling(section, diagnostics)?;
    let sharing = share::read(section, (commit, errors.on_error), diagnostics);

    let membership = Membership {
        prefers_warm_start: !section.has("start"),
        commit,
        processing: fastest,
        processing_spread: slowest - fastest,
        workers: section.whole("workers", diagnostics).map_or(1, |workers| workers.value as usize),
        ending,
        pause: pause(section, diagnostics)?,
        seek: seek(section, diagnostics)?,
        errors,
        queue: application::queue(section, commit, diagnostics),
        checkpoint_interval: application::checkpoint_interval(section, diagnostics),
        window: section.whole("window", diagnostics).map(|records| records.value as usize),
        output: output(section, commit, draft, diagnostics)?,
        ..Membership::of(group.value)
    };
    Some(Kind::Consume { membership: Some(membership), sharing, is_static })
}

/// Reads a consumer that has no valid `group`, and so cannot have the keys of a member.
fn without_group(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Kind> {
    let of_member =
        |key: &Text| catalogue::find(&key.value).is_some_and(|row| row.clients == Clients::Members);
    if let Some(key) = section.entries().into_iter().map(|entry| entry.key).find(of_member) {
        diagnostics
            .add(&key.span, format!("`{}` needs `group`: the consumer is in none", key.value))
            .help("for example `group = \"billing\"`");
    }

    // The caller has already reported a `group` that is not a string.
    if section.has("group") {
        return None;
    }
    Some(Kind::Consume { membership: None, sharing: None, is_static: false })
}

/// Reads the topic that a member writes to.
fn output(
    section: &Section<'_>,
    commit: CommitStyle,
    draft: &Draft,
    diagnostics: &mut Diagnostics,
) -> Option<Option<Box<Output>>> {
    let Some(topic) = section.text("output", diagnostics) else {
        if commit == CommitStyle::Transaction {
            section.require("output", "\"invoices\"", diagnostics);
            return None;
        }
        return Some(None);
    };

    if !matches!(commit, CommitStyle::Transaction | CommitStyle::After) {
        diagnostics
            .add(
                &section.span_of("output"),
                "a member that writes to a topic commits once that is done",
            )
            .help("set `commit = \"transaction\"` or `commit = \"after\"`");
    }
    report_unknown_topic(&topic, draft, diagnostics);

    // Each variant gives the producer its library and its settings.
    Some(Some(Box::new(Output::new(topic.value, ClientProfile::java(), None))))
}

/// Reads `end`, `end-at` and `back-after`. Returns `Some(None)` if the member does not end.
fn ending(
    section: &Section<'_>,
    start: Duration,
    diagnostics: &mut Diagnostics,
) -> Option<Option<Ending>> {
    let kind = section.word("end", ENDINGS, diagnostics)?;
    let at = section.durations("end-at", diagnostics);
    let back_after = section.durations("back-after", diagnostics).map(|after| after.value);

    let Some(kind) = kind else {
        if let Some(key) = ["end-at", "back-after"].into_iter().find(|key| section.has(key)) {
            diagnostics
                .add(&section.span_of(key), format!("`{key}` needs `end`: the member does not end"))
                .help("for example `end = \"stop\"`");
        }
        return Some(None);
    };
    let Some(at) = at else {
        section.require("end-at", "\"10s\"", diagnostics);
        return None;
    };

    if at.value.0 <= start {
        diagnostics.add(&at.span, format!("this member would end before it starts ({start:?})"));
    }
    let leeway = leeway(at.value, back_after.unwrap_or_default());
    Some(Some(Ending {
        kind,
        at: at.value.0,
        back_after: back_after.map(|(least, _)| least),
        leeway,
    }))
}

/// Returns the widths of two ranges of time.
fn leeway(start: (Duration, Duration), duration: (Duration, Duration)) -> Leeway {
    Leeway { start: start.1 - start.0, duration: duration.1 - duration.0 }
}

/// Returns whether the table has both keys, or `None` if it has only one. Each key comes with a
/// valid value.
fn require_together(
    section: &Section<'_>,
    keys: [(&str, &str); 2],
    diagnostics: &mut Diagnostics,
) -> Option<bool> {
    if !keys.iter().any(|(key, _)| section.has(key)) {
        return Some(false);
    }

    for (key, example) in keys {
        let is_present = section.require(key, example, diagnostics);
        if !is_present {
            return None;
        }
    }
    Some(true)
}

/// Reads `pause-at` and `pause-for`. Returns `Some(None)` if the member does not pause.
fn pause(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Option<Pause>> {
    let keys = [("pause-at", "\"10s\""), ("pause-for", "\"5s\"")];
    let pauses = require_together(section, keys, diagnostics)?;
    if !pauses {
        return Some(None);
    }

    let at = section.durations("pause-at", diagnostics);
    let lasts = section.positive_durations("pause-for", diagnostics);
    let at = at?.value;
    let lasts = lasts?.value;
    Some(Some(Pause { at: at.0, lasts: lasts.0, leeway: leeway(at, lasts) }))
}

/// Reads `seek-at` and `seek-to`. Returns `Some(None)` if the member does not seek.
fn seek(section: &Section<'_>, diagnostics: &mut Diagnostics) -> Option<Option<Seek>> {
    let keys = [("seek-at", "\"10s\""), ("seek-to", "\"beginning\"")];
    let seeks = require_together(section, keys, diagnostics)?;
    if !seeks {
        return Some(None);
    }

    let at = section.durations("seek-at", diagnostics);
    let text = section.text("seek-to", diagnostics)?;
    let to = if text.value.starts_with(|first: char| first.is_ascii_digit()) {
        SeekTo::Time(section.duration("seek-to", diagnostics)?.value)
    } else {
        section.word("seek-to", SEEKS, diagnostics).flatten()?
    };

    let (least, most) = at?.value;
    Some(Some(Seek { at: least, to, leeway: most - least }))
}
