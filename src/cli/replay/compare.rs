//! Compares a repeated run with the saved one, and finds where their events begin to differ.

use std::fmt;

use faultline_checker::RunOutcome;
use faultline_scenario::FileKind;
use faultline_trace::outcome::End;
use faultline_trace::{Line, Trace, TraceEvent};
use serde::Serialize;

use super::saved::SavedRun;
use super::stored::StoredResult;
use crate::Exit;

/// A run differs from its report, or cannot be repeated. Or it has no report, and did not reach its
/// end.
#[derive(Serialize)]
pub struct Problem {
    run: String,
    text: String,
    /// `None` for a run that no report has.
    #[serde(skip_serializing_if = "Option::is_none")]
    stored: Option<StoredResult>,
    /// The scenario of the run.
    #[serde(skip)]
    pub file: String,
    #[serde(skip)]
    pub exit: Exit,
}

impl Problem {
    fn new(saved: &SavedRun, text: String, exit: Exit) -> Problem {
        let stored = saved.digest.as_ref().map(|_| StoredResult::of(saved));
        Problem { run: saved.name(), text, stored, file: saved.source().to_owned(), exit }
    }

    pub fn refused(saved: &SavedRun) -> Problem {
        let text = "the run cannot be repeated, because this build refuses its scenario";
        Problem::new(saved, text.to_owned(), Exit::Unexpected)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.run, self.text)?;
        self.stored.as_ref().map_or(Ok(()), |stored| stored.fmt(f))
    }
}

pub fn problem(saved: &SavedRun, outcome: &RunOutcome) -> Option<Problem> {
    let early_end = match &outcome.end {
        End::Complete => None,
        End::Panicked(why) => Some(format!("it panicked: {why}")),
        End::Unfinished(why) => Some(format!("it did not finish: {why}")),
    };
    let Some(before) = &saved.digest else {
        return early_end.map(|text| Problem::new(saved, text, Exit::Broken));
    };

    let digest = format!("{:016x}", outcome.digest);
    if digest == *before {
        return None;
    }

    let mut text = format!("the run differs. Its digest is {digest}, and the report says {before}");
    let mut exit = Exit::Unexpected;
    if let Some(why) = early_end {
        text += &format!("; {why}");
        if saved.verdict.map(Exit::of_verdict) != Some(Exit::Broken) {
            exit = Exit::Broken;
        }
    }

    text += &match saved.trace.as_ref().map(|path| FileKind::History.read(path)) {
        Some(Ok(lines)) => first_difference(&lines, outcome.all_events().kept()),
        Some(Err(error)) => format!("; its saved trace cannot be read: {error}"),
        None => first_thousand(&saved.event_digests, &outcome.all_events()),
    };
    Some(Problem::new(saved, text, exit))
}

/// Names the first thousand events in which a saved run and a new one differ.
fn first_thousand(saved: &[String], trace: &Trace) -> String {
    if saved.is_empty() {
        return "; nothing was saved of its events".to_owned();
    }

    let digests = trace.digests();
    let Some(block) =
        (0..saved.len().max(digests.len())).find(|block| saved.get(*block) != digests.get(*block))
    else {
        return "; its trace is the same, so what differs is not in the trace".to_owned();
    };

    let from = block * faultline_trace::DIGESTED_EVENTS;
    let to = (from + faultline_trace::DIGESTED_EVENTS).min(trace.count());
    let from = from.min(trace.count());
    let Some(first) = trace.get(from) else {
        return format!("\n  it ends at event {to}, before the saved run did");
    };

    let named = format!(
        "\n  the first difference is among events {} to {to}, which begin with\n    {}",
        from + 1,
        Line(first)
    );
    named + "\n  (a report made with --keep trace names the event)"
}

/// Names the first event in which a saved trace and a new one differ.
fn first_difference(saved: &str, trace: &[TraceEvent]) -> String {
    let mut saved_lines = saved.lines();
    for (number, event) in (1..).zip(trace) {
        let line = faultline_trace::saved_line(event);
        let then = saved_lines.next();
        if then != Some(line.as_str()) {
            let then = then.map_or_else(|| "the end".to_owned(), readable);
            return format!(
                "\n  first difference at event {number}:\n  saved: {then}\n  now:   {}",
                readable(&line)
            );
        }
    }

    match saved_lines.next() {
        Some(line) => {
            let number = trace.len() + 1;
            let then = readable(line);
            format!("\n  first difference at event {number}:\n  saved: {then}\n  now:   the end")
        }
        None => "; its trace is the same, so what differs is not in the trace".to_owned(),
    }
}

/// Formats a saved event for people. A line that this build cannot parse is returned unchanged.
fn readable(line: &str) -> String {
    serde_json::from_str(line)
        .map_or_else(|_| line.to_owned(), |event: TraceEvent| Line(&event).to_string())
}

#[cfg(test)]
mod tests {
    use faultline_trace::TraceKind;
    use faultline_world::Time;

    use super::*;

    fn event(ms: u64, what: TraceKind) -> TraceEvent {
        TraceEvent { at: Time::from_millis(ms), machine: "broker-1".into(), what, because: None }
    }

    fn saved(trace: &[TraceEvent]) -> String {
        let mut out = Vec::new();
        faultline_trace::Trace::from(trace.to_vec())
            .write(&mut out)
            .expect("memory takes everything");
        String::from_utf8(out).expect("JSON is UTF-8")
    }

    #[test]
    fn the_first_differing_event_is_named() {
        let before =
            [event(1, TraceKind::Started), event(2, TraceKind::Stopped { power_lost: true })];
        let after =
            [event(1, TraceKind::Started), event(3, TraceKind::Stopped { power_lost: true })];
        let text = first_difference(&saved(&before), &after);
        assert!(
            text.contains("event 2:") && text.contains("now:   0.003000s broker-1 lost power"),
            "{text}"
        );
        let longer = first_difference(&saved(&before[..1]), &before);
        assert!(longer.contains("event 2:") && longer.contains("saved: the end"), "{longer}");
        let shorter = first_difference(&saved(&before), &before[..1]);
        assert!(shorter.contains("event 2:") && shorter.contains("now:   the end"), "{shorter}");
        assert!(first_difference(&saved(&before), &before).contains("is the same"));
    }
}
