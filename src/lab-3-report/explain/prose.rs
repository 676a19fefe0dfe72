//! Wording: lists of machines, times, and an explanation as text.

use std::fmt::Write;
use std::time::Duration;

use faultline_judge::Damage;
use faultline_protocol::BrokerId;

use super::{Explanation, Kind, Moment, SameFate};
use crate::{Look, wrap};

/// `12.345s`
pub fn seconds(time: Duration) -> String {
    faultline_trace::seconds(time.as_millis() as u64)
}

/// `[1, 2, 3]`
pub fn brokers(ids: &[BrokerId]) -> String {
    format!("{ids:?}")
}

/// `broker-1, broker-2 and broker-3`
pub fn machines(ids: &[BrokerId]) -> String {
    let names: Vec<String> = ids.iter().map(|id| format!("broker-{id}")).collect();
    list(&names)
}

/// `a, b and c`
pub fn list(names: &[String]) -> String {
    match names {
        [] => "nobody".to_owned(),
        [one] => one.clone(),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}

pub fn count(n: u64, noun: &str) -> String {
    if n == 1 { format!("1 {noun}") } else { format!("{n} {noun}s") }
}

impl SameFate {
    /// `offsets 512 to 549 and 560, 39 records`; `None` for one record.
    pub fn text(&self) -> Option<String> {
        const RUNS_MAX: usize = 4;
        if self.records < 2 {
            return None;
        }
        let mut runs: Vec<String> = self.offsets.iter().take(RUNS_MAX).map(|run| run_text(*run)).collect();
        if self.offsets.len() > RUNS_MAX {
            runs.push(count((self.offsets.len() - RUNS_MAX) as u64, "more range"));
        }
        let records = count(self.records, "record");
        Some(if runs.is_empty() { records } else { format!("{}, {records}", list(&runs)) })
    }
}

fn run_text((first, last): (i64, i64)) -> String {
    if first == last { first.to_string() } else { format!("{first} to {last}") }
}

impl Explanation {
    /// `lost orders-0@151 (value 151)`
    pub fn title(&self) -> String {
        // A loss has one name for people, whichever check has found it.
        let name =
            |kind: &Kind| if matches!(kind, Kind::Found(_)) && kind.is_loss() { Kind::Lost } else { *kind }.name();
        let kinds: Vec<&str> = std::iter::once(&self.kind).chain(&self.also).map(name).collect();
        let of = self.transaction.as_ref().unwrap_or(&self.partition);
        let mut title = format!("{} {of}", kinds.join(", "));
        if let Some(offset) = self.offset {
            let _ = write!(title, "@{offset}");
        }
        if let Some(value) = &self.value {
            let _ = write!(title, " (value {value})");
        }
        title
    }

    /// `The same happened to offsets 151 to 183 of orders-0, 33 records.`
    pub fn same_fate_text(&self) -> Option<String> {
        // The summary of an error has the number already.
        let text = self.same_fate.text().filter(|_| !matches!(self.kind, Kind::Failed | Kind::Unconfirmed));
        // One record that two clients saw is no further record.
        let text = text
            .filter(|_| self.kind.is_loss() || !matches!(self.same_fate.offsets[..], [(first, last)] if first == last));
        text.map(|text| match self.same_fate.offsets.is_empty() {
            // A broken invariant is counted by its events, and so is a wrong commit.
            true if matches!(
                self.kind,
                Kind::Found(Damage::Violation(_) | Damage::Anomaly(faultline_judge::check::Anomaly::CommittedTooFar))
            ) =>
            {
                format!("This was seen {} times in {}.", self.same_fate.records, self.partition)
            }
            true if self.partition.is_empty() => format!("This was seen {} times.", self.same_fate.records),
            true => format!("The same happened to {text} of {}.", self.partition),
            false => format!("The same happened to offsets {text} of {}.", self.partition),
        })
    }

    /// The events of the time line that matter most, in their order. The decisive one is always among them.
    pub(super) fn most_important(&self, most: usize) -> Vec<&Moment> {
        let mut moments = Vec::from_iter(&self.timeline);
        moments.sort_by_key(|moment| (moment.rank, moment.event));
        moments.truncate(most.max(1));
        moments.sort_by_key(|moment| moment.event);
        moments
    }

    /// The reasons, in paragraphs of a few lines.
    pub fn paragraphs(&self) -> Vec<String> {
        const LETTERS_MAX: usize = 320;
        let mut paragraphs: Vec<String> = Vec::new();
        for reason in &self.reasons {
            match paragraphs.last_mut().filter(|last| last.len() + reason.text.len() < LETTERS_MAX) {
                Some(last) => last.extend([" ", &reason.text]),
                None => paragraphs.push(reason.text.clone()),
            }
        }
        paragraphs
    }

    /// The lines of at most `most` events.
    pub fn events(&self, most: usize) -> Vec<String> {
        self.most_important(most).into_iter().map(moment_text).collect()
    }
}

fn moment_text(moment: &Moment) -> String {
    // What a fault does, the test does: it has no machine.
    let machine = if moment.machine.is_empty() { String::new() } else { format!("{} ", moment.machine) };
    format!("{} {machine}{}", seconds(Duration::from_nanos(moment.ns)), moment.text)
}

/// Explanations for the terminal, wrapped at `width`.
pub fn human(explanations: &[Explanation], color: bool, width: usize) -> String {
    let mut text = String::new();
    for (at, explanation) in explanations.iter().enumerate() {
        if at > 0 {
            text.push('\n');
        }
        write_one(&mut text, explanation, Look { color, width });
    }
    text
}

fn write_one(text: &mut String, explanation: &Explanation, look: Look) {
    let _ = writeln!(text, "{}", look.bold(&explanation.title()));
    for line in explanation.defects.iter().chain([&explanation.summary]) {
        wrap(text, line, "  ", look);
    }
    text.push('\n');
    let times: Vec<String> =
        explanation.timeline.iter().map(|moment| seconds(Duration::from_nanos(moment.ns))).collect();
    let time_width = times.iter().map(String::len).max().unwrap_or(0);
    let name_width = explanation.timeline.iter().map(|moment| moment.machine.chars().count()).max().unwrap_or(0);
    for (moment, time) in explanation.timeline.iter().zip(&times) {
        let mark = if moment.decisive { "▶" } else { " " };
        let lead = format!("  {mark} {time:>time_width$}  {:<name_width$}  ", moment.machine);
        let before = text.len();
        wrap(text, &moment.text, &lead, look);
        if moment.decisive && look.color {
            let line = text.split_off(before);
            let painted: Vec<String> = line.lines().map(|line| look.paint("1;33", line)).collect();
            text.push_str(&painted.join("\n"));
            text.push('\n');
        }
    }
    if !explanation.timeline.is_empty() {
        text.push('\n');
    }
    for reason in &explanation.reasons {
        wrap(text, &reason.text, "  ", look);
    }
    if let Some(line) = explanation.same_fate_text() {
        wrap(text, &line, "  ", look);
    }
}
