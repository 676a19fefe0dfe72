//! Says the result of a run and of a scenario in a few words: what happened to the data, and
//! whether that was expected. The two never mix.

use faultline_judge::check::Anomaly;
use faultline_judge::{Cause, Damage, Finding, Ruling};
use faultline_timeline::Figure;
use itertools::Itertools as _;

use super::model::{RunReport, Verdict};
use crate::harms::TOMBSTONE_MISSED;
use crate::{Bug, Column, Expectations, Harm, Harmed, count, list};

impl RunReport {
    pub fn bug(&self) -> Bug {
        self.settings.bug(|defect| self.defects_reached.contains(&defect.name()))
    }

    /// The cause of harm, unless the settings or the operator allow it.
    fn blame(&self, ruling: Option<&Ruling>) -> Option<String> {
        match ruling? {
            Ruling::Bug(_) => Some(self.bug().to_string()),
            Ruling::KnownDefect(_) => Some("a known defect of Kafka".to_owned()),
            Ruling::Unknown => Some("cause not known".to_owned()),
            Ruling::Expected(_) => None,
        }
    }

    /// Says what happened to the data, after the reason why the run failed if it did: `expectation
    /// failed: 25 records lost`.
    pub fn headline(&self) -> String {
        match (self.failure(), self.verdict) {
            (Some(failure), Verdict::Unfinished | Verdict::Panicked) => failure,
            (Some(_), _) if self.is_only_unchecked => {
                format!("{}, but {} could not be checked", self.result(), list(&self.unchecked()))
            }
            (Some(failure), _) => {
                let first = self.harms.first();
                let other = self.expectations.iter().filter(|of| of.has_failed()).find_map(|of| {
                    // The result already has the records that were harmed, and the first wait.
                    let is_said = match self.harm_counted_by(of) {
                        Some(harm) if harm.is_time() => {
                            of.topic.is_none() && first.is_some_and(|it| it.amount == of.actual)
                        }
                        Some(Harm::Rule(..) | Harm::Reordered | Harm::Aborted | Harm::Deleted) => {
                            false
                        }
                        Some(harm) => of.figure != Some(Figure::Rpo) && self.amount(harm) > 0,
                        None => matches!(of.figure, Some(Figure::Redundant | Figure::WrongResults)),
                    };
                    match of.actual {
                        0 => Some(format!(
                            ", although {} {} was expected",
                            of.subject(),
                            of.expected
                        )),
                        _ if is_said || of.missing > 0 => None,
                        _ => Some(format!(", and {} is {}", of.subject(), of.found())),
                    }
                });
                format!("{failure}: {}{}", self.result(), other.unwrap_or_default())
            }
            (None, _) => self.result(),
        }
    }

    /// The reason why the run failed, in a word or two.
    pub(crate) fn failure(&self) -> Option<String> {
        let failure = match self.verdict {
            Verdict::AsExpected => return None,
            Verdict::Unfinished => "did not finish",
            Verdict::Panicked => "panicked",
            Verdict::Unexpected if self.result_of_expectations() == Expectations::Failed => {
                "expectation failed"
            }
            Verdict::Unexpected if self.is_only_unchecked => "not checked",
            Verdict::Unexpected if self.applications.iter().any(|of| of.problem().is_some()) => {
                "nothing processed"
            }
            Verdict::Unexpected => {
                match self.unexpected_defect().map(|found| &found.ruling).or(self.loss.as_ref()) {
                    Some(Ruling::Bug(_)) if self.bug() == Bug::Certain => "bug",
                    Some(Ruling::Bug(_)) => "invariant violated",
                    Some(Ruling::KnownDefect(_)) => "known defect",
                    Some(Ruling::Expected(_) | Ruling::Unknown) | None => "a fault did not happen",
                }
            }
        };
        Some(failure.to_owned())
    }

    /// Whether the results of its programs are as without faults, and no loss matters more than
    /// that.
    pub(crate) fn has_right_result(&self) -> bool {
        self.figure(Figure::WrongResults) == Some(0)
            && self.verdict == Verdict::AsExpected
            && self.counts.lost_or_unreadable + self.shown(Figure::Skipped) == 0
    }

    /// Whether nothing happened to the data that a user would mind.
    pub fn is_harmless(&self) -> bool {
        self.verdict == Verdict::AsExpected
            && self.harm().is_none()
            && self.shown(Figure::WrongResults) == 0
            && self.broken_rule().is_none()
            && self.amount(TOMBSTONE_MISSED) == 0
            && self.consumers.stalled().is_none()
    }

    /// What happened to the data, and the rule that the run is about if it has one. The first harm
    /// leads.
    pub fn result(&self) -> String {
        let (data, first) =
            (self.harm().unwrap_or_else(|| self.without_harm()), self.harms.first());
        let data = match first.and_then(|first| self.lead(*first)) {
            Some(lead) => format!("{lead}, {data}"),
            None => data,
        };
        let data = match self.figure(Figure::WrongResults) {
            _ if self.has_right_result() => "the result is right".to_owned(),
            Some(1..) => self
                .harm()
                .into_iter()
                .fold("the result is wrong".to_owned(), |all, harm| format!("{all}, {harm}")),
            _ => data,
        };
        let Some(Finding { rule, ruling, .. }) = self.broken_rule() else { return data };
        let check = format!(
            "the check {rule} failed ({})",
            self.blame(Some(ruling)).as_deref().unwrap_or("no bug")
        );
        match first {
            Some(Harmed { kind: Harm::Rule(first, _), .. }) if first == rule => {
                format!("{check}, {data}")
            }
            _ => format!("{data}, and {check}"),
        }
    }

    /// Words the first harm, unless the sentence about the data begins with it.
    fn lead(&self, Harmed { kind, amount }: Harmed) -> Option<String> {
        let seconds = amount / 1_000;
        match kind {
            Harm::Rule(Damage::Anomaly(Anomaly::AbortedRead), None)
                if self.harm().is_some() && self.broken_rule().is_none() =>
            {
                Some(format!("{} read", count(amount, "aborted record")))
            }
            TOMBSTONE_MISSED => Some(format!("{} missed", count(amount, "tombstone"))),
            Harm::WriteOutage => Some(format!("write outage of {seconds} s")),
            Harm::CommitOutage => Some(format!("commits failed for {seconds} s")),
            Harm::Stall => {
                Some(format!("group {} stalled for {seconds} s", self.consumers.stalled()?.group))
            }
            Harm::Late if self.consumers.latest()?.1.is_of_producer() => {
                Some(format!("records up to {seconds} s late from slow writes"))
            }
            Harm::Late => {
                Some(format!("group {} up to {seconds} s behind", self.consumers.latest()?.0.group))
            }
            _ => None,
        }
    }

    /// What happened to the data if no record was harmed.
    fn without_harm(&self) -> String {
        if self.findings.iter().any(|it| it.ruling.cause() == Some(Cause::MetadataLost)) {
            return "all topics lost with the metadata".to_owned();
        }
        if self.aborted_reads() > 0 && self.broken_rule().is_none() {
            return format!("{} read", count(self.aborted_reads(), "aborted record"));
        }
        if self.counts.deleted > 0 {
            let (deleted, readings) =
                (count(self.counts.deleted, "record"), &self.consumers.partitions);
            let Some(first) = readings.iter().find(|of| of.missed > 0) else {
                return format!("{deleted} deleted, nothing else lost");
            };
            let missed: u64 =
                readings.iter().filter(|of| of.group == first.group).map(|of| of.missed).sum();
            return format!("{deleted} deleted, and group {} missed {missed}", first.group);
        }
        let readings = self.consumers.partitions.iter().filter(|_| self.counts.compacted > 0);
        if let Some(first) = readings.clone().find(|of| of.missed > 0) {
            let missed = readings.filter(|of| of.group == first.group).map(|of| of.missed).sum();
            return format!(
                "{} compacted before group {} read them",
                count(missed, "record"),
                first.group
            );
        }
        let lacks_records = self
            .expectations
            .iter()
            .any(|of| of.has_failed() && matches!(of.figure, Some(Figure::Sent | Figure::Read)));
        if lacks_records { "no sent record lost" } else { "nothing lost" }.to_owned()
    }

    /// Names the checks that a run without harm has passed, and no others.
    pub fn all_clear(&self) -> String {
        if self.has_mirror {
            return self.result();
        }
        let mut text = match (self.counts.sent, self.counts.acked) {
            (0, _) => return "nothing was sent".to_owned(),
            (_, 0) => "no record is missing, duplicated or wrongly read, but none was acknowledged"
                .to_owned(),
            _ => "nothing was lost, duplicated, wrongly read or written out of order".to_owned(),
        };
        let is_done = self.counts.unprocessed
            + self.shown(Figure::Skipped)
            + self.shown(Figure::Exhausted)
            + self.lost.len() as u64
            + self.counts.compacted
            == 0;
        if is_done
            && self.shown(Figure::DeadLettered) == 0
            && self.consumers.partitions.iter().any(|of| of.acked > 0)
        {
            text += ". Every group processed all acknowledged records of its topics";
        }
        if let overtaken @ 1.. = self.shown(Figure::Overtaken) {
            let records = count(overtaken, "record");
            text += &format!(". Groups processed {records} after a later one of the same producer");
        }
        text
    }

    /// The result, if it says more than the run's figures do.
    pub(crate) fn remark(&self) -> Option<String> {
        let is_blamed =
            self.harmed_records().iter().any(|(.., ruling)| self.blame(*ruling).is_some());
        let is_behind = self.consumers.is_cut_short() || self.rank(|harm| harm == Harm::Late) == 0;
        let says_more = is_blamed
            || is_behind
            || self.broken_rule().is_some()
            || self.harm().is_some_and(|harm| harm == READ_AGAIN);
        let is_in_table =
            self.result_of_expectations() == Expectations::Failed || self.is_only_unchecked;
        match self.failure().filter(|_| !is_in_table) {
            Some(_) => Some(self.headline()),
            None => says_more.then(|| self.result()),
        }
    }

    /// Whether the remark already has the figure of this column.
    pub(crate) fn remarks_on(&self, column: &Column) -> bool {
        let has_result = matches!(self.verdict, Verdict::AsExpected | Verdict::Unexpected)
            && self.remark().is_some();
        match column.name.replace(' ', "-").parse() {
            Ok(
                Figure::Unconfirmed
                | Figure::Unprocessed
                | Figure::DeadLettered
                | Figure::Exhausted
                | Figure::Reprocessed
                | Figure::UnreadableRecords,
            ) => has_result,
            // The lag of records that were never processed says nothing new.
            Ok(Figure::FinalLag) => self.counts.unprocessed > 0,
            Ok(Figure::OutOfOrder) => has_result && self.named_reordered() == self.out_of_order,
            _ => false,
        }
    }

    /// Retries reorder a few records in most failovers, so these are named only if nothing worse
    /// happened.
    fn named_reordered(&self) -> u64 {
        match self.harms.first() {
            Some(Harmed { kind: Harm::Reordered, amount }) => *amount,
            _ => self.out_of_order,
        }
    }

    /// `33 records lost in 2 topics, 5 skipped`
    fn harm(&self) -> Option<String> {
        if self.has_failed_over() {
            return self.harm_across();
        }
        self.harm_across()
            .into_iter()
            .chain(self.harm_on_source())
            .reduce(|across, own| format!("{across}; {own}"))
    }

    fn harm_on_source(&self) -> Option<String> {
        let harmed = self.harmed_records();
        let blamed = |what: Harm| match self
            .blame(harmed.iter().find(|of| of.1 == what).and_then(|of| of.2))
        {
            Some(blame) => format!(" ({blame})"),
            None => String::new(),
        };
        let places = match self
            .topic_rows()
            .iter()
            .filter(|(_, topic)| topic.counts.lost_or_unreadable > 0)
            .collect::<Vec<_>>()[..]
        {
            [] => String::new(),
            [(name, _)] => format!(" in topic {name}"),
            ref several => format!(" in {} topics", several.len()),
        };
        let unprocessed = match self.consumers.is_cut_short() {
            true => "not yet processed when the run ended",
            false => "never processed",
        };
        let mut harm = [
            (Harm::Lost, self.counts.lost, format!("lost{places}{}", blamed(Harm::Lost))),
            (Harm::Lost, self.counts.unreadable, format!("unreadable{places}")),
            // A record that is lost is missing too.
            (
                Harm::Lost,
                self.missing().saturating_sub(self.counts.lost_or_unreadable),
                "missing in the output".to_owned(),
            ),
            (
                Harm::Skipped,
                self.shown(Figure::Skipped),
                format!("skipped{}", blamed(Harm::Skipped)),
            ),
            (Harm::Exhausted, self.shown(Figure::Exhausted), "out of deliveries".to_owned()),
            (Harm::Unprocessed, self.counts.unprocessed, unprocessed.to_owned()),
            (Harm::DeadLettered, self.shown(Figure::DeadLettered), "dead-lettered".to_owned()),
            (
                Harm::Duplicated,
                self.duplicated(),
                format!("duplicated{}", blamed(Harm::Duplicated)),
            ),
            (Harm::Reprocessed, self.shown(Figure::Reprocessed), "reprocessed".to_owned()),
            (Harm::Duplicated, self.repeated_outputs(), "duplicated in the output".to_owned()),
            // An application knows of a send that failed, so that is the smaller harm.
            (Harm::Failed, self.counts.failed, "failed".to_owned()),
            (Harm::Failed, self.counts.unconfirmed, "unconfirmed".to_owned()),
            (Harm::Reordered, self.named_reordered(), "out of order".to_owned()),
        ];
        harm.sort_by_key(|(kind, ..)| Some(*kind) != self.unexpected_harm());
        let mut harm = harm
            .into_iter()
            .map(|(_, records, what)| (records, what))
            .filter(|(records, _)| *records > 0);
        match harm.next() {
            Some((records, what)) => {
                let rest: String =
                    harm.map(|(records, what)| format!(", {records} {what}")).collect();
                Some(format!("{} {what}{rest}", count(records, "record")))
            }
            None if self.counts.sent == 0 => Some("nothing sent".to_owned()),
            None => self.has_rewound().then(|| READ_AGAIN.to_owned()),
        }
    }

    /// Orders runs by how much attention they need.
    pub(crate) fn attention(&self) -> impl Ord + use<> {
        let is_refuted = self.result_of_expectations() == Expectations::Failed;
        let harm = [
            self.counts.lost_or_unreadable,
            self.shown(Figure::Skipped),
            self.counts.unprocessed,
            self.repeated(),
        ];
        (
            self.verdict,
            is_refuted,
            self.amounts_across(),
            harm,
            !self.is_harmless(),
            self.consumers.latest().map(|(_, wait)| wait.lasted),
        )
    }
}

const READ_AGAIN: &str = "records read again";

/// The run that needs attention most. Among equals it is the first.
pub(crate) fn worst<'a>(runs: impl DoubleEndedIterator<Item = &'a RunReport>) -> &'a RunReport {
    runs.rev().max_by_key(|run| run.attention()).expect("a scenario has runs")
}

/// The result of all runs of one scenario: `33 records lost with acks=1; nothing lost with
/// acks=all`. It names only the worst variant if a run failed, or if there are many.
pub fn title(runs: &[RunReport]) -> String {
    const VARIANTS_MAX: usize = 3;
    let variants: Vec<Said<'_>> =
        runs.chunk_by(|a, b| a.label == b.label).map(|own| Said::of(own, runs)).collect();
    let first =
        variants.iter().rev().max_by_key(|of| of.run.attention()).expect("a scenario has runs");
    let with = |same: &[Said<'_>]| {
        let names: Vec<&str> = same.iter().map(|of| of.name.as_str()).collect();
        format!("{} with {}", same[0].text, names.join(" or "))
    };
    let mut text = if variants.iter().all(|of| of.text == first.text) {
        first.text.clone()
    } else if first.run.verdict != Verdict::AsExpected {
        format!("{} with {}", first.text, first.name)
    } else if variants.len() <= VARIANTS_MAX {
        variants.chunk_by(|a, b| a.text == b.text).map(with).join("; ")
    } else {
        let others = match variants.iter().filter(|of| of.run.is_harmless()).collect::<Vec<_>>()[..]
        {
            [] => String::new(),
            [only] => format!("; nothing lost with {}", only.name),
            ref several => {
                format!("; nothing lost in {} of {} variants", several.len(), variants.len())
            }
        };
        format!("at worst {} with {}{others}", first.run.headline(), first.name)
    };
    text[..1].make_ascii_uppercase();
    text
}

/// One variant in a title.
struct Said<'a> {
    /// Its worst run.
    run: &'a RunReport,
    text: String,
    /// The settings in which it differs from other variants.
    name: String,
}

impl<'a> Said<'a> {
    fn of(own: &'a [RunReport], all: &[RunReport]) -> Said<'a> {
        let run = worst(own.iter());
        let mut text = run.headline();
        if run.verdict == Verdict::AsExpected && own.iter().any(|other| other.headline() != text) {
            text.insert_str(
                0,
                if text.starts_with(|c: char| c.is_ascii_digit()) { "up to " } else { "at worst " },
            );
        }
        Said { run, text, name: variant_name(run, all) }
    }
}

/// The settings in which the variant of a run differs from the others.
pub(crate) fn variant_name(run: &RunReport, all: &[RunReport]) -> String {
    let differs = |(axis, value): &(&String, &String)| {
        all.iter().any(|of| of.variant.get(*axis) != Some(value))
    };
    let name: Vec<String> =
        run.variant.iter().filter(differs).map(|(axis, value)| format!("{axis}={value}")).collect();
    // The two sides of a comparison differ only in their labels.
    if name.is_empty() { run.label.clone() } else { name.join(", ") }
}

/// `acks=1, seed 7`, or `seed 7` for the only variant.
pub fn run_name(label: &str, seed: u64) -> String {
    if label == "-" { format!("seed {seed}") } else { format!("{label}, seed {seed}") }
}
