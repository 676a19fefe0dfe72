//! Says the result of a run and of a scenario in a few words: what happened to the data, and
//! whether that was expected. The two never mix.

use faultline_checker::check::Anomaly;
use faultline_checker::{Cause, CheckName, CheckResult, Class, Ruling};
use faultline_timeline::Metric;
use faultline_verdict::kind_of_defect;
use itertools::Itertools as _;
use serde_json::json;

use crate::columns::topic_rows;
use crate::harm_line::stopped;
use crate::mirror::{amounts_across, harm_across};
use crate::{
    Bug, CheckedRun, Column, ExpectationReport, Expectations, Harm, Language, Total, Verdict, View,
    count, list,
};

/// The cause of harm, unless the settings or the operator allow it.
fn blame(run: &CheckedRun, ruling: Option<&Ruling>) -> Option<String> {
    match ruling? {
        Ruling::Bug(_) => Some(run.checks.bug.to_string()),
        defect @ Ruling::KnownDefect(_) => Some(format!("a {} of Kafka", kind_of_defect(defect))),
        Ruling::Unknown => Some("cause not known".to_owned()),
        Ruling::Expected(_) => None,
    }
}

/// Says what happened to the data, after the reason why the run failed if it did: `expectation
/// failed: 25 records lost`.
pub fn headline(run: &CheckedRun) -> String {
    match (failure_of(run), run.conclusion.verdict) {
        (Some(failure), Verdict::Unfinished | Verdict::Panicked) => failure,
        (Some(_), _) if run.conclusion.is_only_unchecked => {
            format!(
                "{}, but {} could not be checked",
                result(run),
                list(&run.conclusion.unchecked())
            )
        }
        (Some(_), _) if fails_for_later_defect(run) => result(run),
        (Some(failure), _) => format!("{failure}: {}", result_of_failure(run)),
        (None, _) => result(run),
    }
}

/// Whether the run fails only for a known defect that does not lead its answer. The result then
/// ends with that defect.
fn fails_for_later_defect(run: &CheckedRun) -> bool {
    let conclusion = &run.conclusion;
    let Some(defect) = conclusion.unexpected_defect() else { return false };

    defect.ruling.severity() == Some(Class::KnownDefect)
        && conclusion
            .broken_rule
            .as_ref()
            .is_some_and(|broken| broken.ruling.is_like(&defect.ruling))
        && conclusion.result_of_expectations() != Expectations::Failed
        && run.harms.first().is_some_and(|first| !matches!(first.kind, Harm::Rule(..)))
}

/// The result, which begins with the first failed expectation. It also has one further failed
/// expectation that it would not show otherwise.
fn result_of_failure(run: &CheckedRun) -> String {
    let mut text = result(run);
    let mut failed =
        run.conclusion.expectations.iter().filter(|expected| expected.has_failed()).peekable();

    let begins_with_check = match run.harms.first().map(|first| first.kind) {
        Some(Harm::Rule(_, Some(Class::Bug))) => true,
        Some(Harm::Rule(_, Some(_))) => {
            run.question.is_some_and(|question| question.harm.is_some())
        }
        _ => false,
    };
    let says_absence = |expected: &ExpectationReport| expected.actual == 0 && run.harms.is_empty();
    let first = failed.next_if(|expected| !begins_with_check && !says_absence(expected));
    if let Some(first) = first
        && !is_in_result(run, first)
    {
        text = format!("{} is {}, {text}", first.subject(), first.found());
    }

    match failed.find(|expected| !is_in_result(run, expected)) {
        Some(other) if other.actual == 0 => {
            format!("{text}, although {} {} was expected", other.subject(), other.expected)
        }
        Some(other) => format!("{text}, and {} is {}", other.subject(), other.found()),
        None => text,
    }
}

/// Whether the result shows the value of a metric. It has the harmed records and clients, and the
/// first of all other harms.
fn is_in_result(run: &CheckedRun, expectation: &ExpectationReport) -> bool {
    let first = run.harms.first();
    if let Some(Total { kind: Harm::Beyond(bound), .. }) = first
        && expectation.metric == Some(bound.metric)
    {
        return true;
    }

    let is_first =
        !expectation.is_of_part() && first.is_some_and(|harm| harm.amount == expectation.actual);
    match expectation.harm {
        _ if expectation.actual == 0 => false,
        _ if expectation.missing > 0 => true,
        Some(Harm::Rule(..)) => false,
        Some(Harm::Reordered | Harm::Aborted | Harm::Deleted) => is_first,
        Some(harm) if harm.is_time() => is_first,
        Some(harm) => expectation.metric != Some(Metric::Rpo) && run.metrics.total(harm).amount > 0,
        None => matches!(expectation.metric, Some(Metric::Redundant | Metric::WrongResults)),
    }
}

/// The value of a metric in the unit of the tables, if it was measured.
pub(crate) fn value_of(run: &CheckedRun, view: View, metric: Metric) -> Option<String> {
    let value = run.metrics.get_in(view, metric)?;
    Some(if metric.is_time() { faultline_timeline::seconds(value) } else { value.to_string() })
}

/// `latency is 0.031s`
fn metric_text(run: &CheckedRun, view: View, metric: Metric) -> Option<String> {
    let value = value_of(run, view, metric)?;
    Some(match view {
        View::Topic(topic) => format!("{} in topic {topic} is {value}", metric.name()),
        View::Group(group) => format!("{} in group {group} is {value}", metric.name()),
        View::Cluster(_) => format!("{} is {value}", metric.name()),
    })
}

/// The metric in which the variants differ, if no kind of harm would show it.
fn compared_metric(run: &CheckedRun) -> Option<String> {
    let question = run.question.filter(|asked| asked.harm.is_none() && !asked.has_failed)?;
    let metric: Metric = question.metric.parse().ok()?;
    if Harm::of(metric).is_some() || !run.applications.is_empty() {
        return None;
    }
    metric_text(run, View::SOURCE, metric)
}

/// The reason why the run failed, in a word or two.
pub(crate) fn failure_of(run: &CheckedRun) -> Option<String> {
    let failure = match run.conclusion.verdict {
        Verdict::AsExpected => return None,
        Verdict::Unfinished => "did not finish",
        Verdict::Panicked => "panicked",
        Verdict::Unexpected if run.conclusion.result_of_expectations() == Expectations::Failed => {
            "expectation failed"
        }
        Verdict::Unexpected if run.conclusion.is_only_unchecked => "not checked",
        Verdict::Unexpected
            if run.applications.iter().any(|program| program.problem().is_some()) =>
        {
            "nothing processed"
        }
        Verdict::Unexpected => {
            let defect = run.conclusion.unexpected_defect().map(|found| &found.ruling);
            match defect.or(run.metrics.loss.as_ref()) {
                Some(Ruling::Bug(_)) if run.checks.bug == Bug::Certain => "bug",
                Some(Ruling::Bug(_)) => "invariant violated",
                Some(ruling @ Ruling::KnownDefect(_)) => kind_of_defect(ruling),
                Some(Ruling::Expected(_) | Ruling::Unknown) | None => "a fault did not happen",
            }
        }
    };
    Some(failure.to_owned())
}

/// Whether the results of its programs are as without faults, and no loss matters more than
/// that.
pub(crate) fn has_right_result(run: &CheckedRun) -> bool {
    run.metrics.get(Metric::WrongResults) == Some(0)
        && run.conclusion.verdict == Verdict::AsExpected
        && run.metrics.counts.lost_or_unreadable + run.metrics.shown(Metric::Skipped) == 0
}

/// Whether nothing happened to the data that a user would mind.
pub fn is_harmless(run: &CheckedRun) -> bool {
    run.conclusion.verdict == Verdict::AsExpected
        && harm_of(run).is_none()
        && run.metrics.shown(Metric::WrongResults) == 0
        && run.metrics.stopped_clients.is_empty()
        && run.conclusion.broken_rule.is_none()
        && run.metrics.total(Harm::TOMBSTONE_MISSED).amount == 0
        && run.metrics.consumers.stalled().is_none()
}

/// Whether a lag stays although the groups have nothing left to process.
pub(crate) fn has_lag_of_markers(run: &CheckedRun) -> bool {
    run.settings.has_transactions
        && run.metrics.final_lag.is_some_and(|lag| lag > 0)
        && run.metrics.stopped_clients.is_empty()
        && run.conclusion.is_complete
        && run.conclusion.broken_rule.is_none()
        && harm_of(run).is_none()
}

/// What happened to the data, and the rule that the run is about if it has one. The first harm
/// leads.
pub fn result(run: &CheckedRun) -> String {
    let first = run.harms.first();
    let mut parts = Vec::from_iter(compared_metric(run));
    if let Some(text) = first.and_then(|first| lead(run, *first)) {
        parts.push(text);
    }
    match harm_of(run) {
        Some(harm) => parts.push(harm),
        None if run.conclusion.is_complete => parts.push(without_harm(run)),
        None => parts.push("losses not checked".to_owned()),
    }
    for &harm in run.harms.iter().skip(1) {
        if matches!(harm.kind, Harm::FatalError | Harm::Hung)
            && let Some(text) = lead(run, harm)
        {
            parts.push(text);
        }
    }

    let data = parts.join(", ");
    let data = match run.metrics.get(Metric::WrongResults) {
        _ if has_right_result(run) => "the result is right".to_owned(),
        Some(1..) => match harm_of(run) {
            Some(harm) => format!("the result is wrong, {harm}"),
            None => "the result is wrong".to_owned(),
        },
        _ => data,
    };

    let Some(CheckResult { rule, ruling, .. }) = run.conclusion.broken_rule.as_ref() else {
        return data;
    };
    let check = format!(
        "the check {rule} failed ({})",
        blame(run, Some(ruling)).as_deref().unwrap_or("no bug")
    );
    match first {
        Some(Total { kind: Harm::Rule(first, _), .. }) if first == rule => {
            format!("{check}, {data}")
        }
        _ => format!("{data}, and {check}"),
    }
}

/// Words the first harm, unless the sentence about the data begins with it.
fn lead(run: &CheckedRun, Total { kind, amount, .. }: Total) -> Option<String> {
    let time = Language::English.duration(amount);
    let is_asked = run.question.is_some_and(|question| question.harm == Some(kind));

    match kind {
        Harm::Beyond(bound) => metric_text(run, bound.view, bound.metric),
        Harm::FatalError => {
            Some(format!("{} of {}", count(amount, "fatal error"), stopped(run, kind)))
        }
        Harm::Hung => Some(format!("client {} hung", stopped(run, kind))),
        Harm::ReadDelay => metric_text(run, View::SOURCE, Metric::ReadDelay),
        Harm::Aborted | Harm::Overtaken if is_asked => Some(kind.text(amount)),
        Harm::Deleted if is_asked && harm_of(run).is_some() => Some(kind.text(amount)),
        Harm::Rule(CheckName::Anomaly(Anomaly::AbortedRead), None)
            if harm_of(run).is_some() && run.conclusion.broken_rule.is_none() =>
        {
            Some(format!("{} read", count(amount, "aborted record")))
        }
        Harm::TOMBSTONE_MISSED => Some(format!("{} missed", count(amount, "tombstone"))),
        Harm::WriteOutage => Some(format!("write outage of {time}")),
        Harm::CommitOutage => Some(format!("commits failed for {time}")),
        Harm::Stall => {
            Some(format!("group {} stalled for {time}", run.metrics.consumers.stalled()?.group))
        }
        Harm::ProcessingDelay => {
            let (reading, wait) = run.metrics.consumers.latest()?;
            if wait.is_of_producer() {
                Some(format!("records up to {time} late from slow writes"))
            } else {
                Some(format!("group {} up to {time} behind", reading.group))
            }
        }
        // The sentence about the data has these, or the reason why the run failed.
        Harm::Rule(..) | Harm::Deleted | Harm::Compacted | Harm::Overtaken | Harm::Rto => None,
        _ if Harm::OF_MIRROR.contains(&kind) => None,
        Harm::Lost
        | Harm::UnreadableRecords
        | Harm::Skipped
        | Harm::Exhausted
        | Harm::Unprocessed
        | Harm::DeadLettered
        | Harm::Duplicated
        | Harm::Reprocessed
        | Harm::Failed
        | Harm::Aborted
        | Harm::Reordered => None,
        _ => Some(kind.text(amount)),
    }
}

/// What happened to the data if no record was harmed.
fn without_harm(run: &CheckedRun) -> String {
    if run
        .checks
        .check_results
        .iter()
        .any(|check_result| check_result.ruling.cause() == Some(Cause::MetadataLost))
    {
        return "all topics lost with the metadata".to_owned();
    }

    let aborted_reads = run.metric(Anomaly::AbortedRead.name());
    if aborted_reads > 0 && run.conclusion.broken_rule.is_none() {
        return format!("{} read", count(aborted_reads, "aborted record"));
    }

    if run.metrics.counts.deleted > 0 {
        let deleted = count(run.metrics.counts.deleted, "record");
        return match first_miss(run) {
            Some((group, missed)) => {
                format!("{deleted} deleted, and group {group} missed {missed}")
            }
            None => format!("{deleted} deleted, nothing else lost"),
        };
    }
    if run.metrics.counts.compacted > 0
        && let Some((group, missed)) = first_miss(run)
    {
        return format!("{} compacted before group {group} read them", count(missed, "record"));
    }

    let lacks_records = run.conclusion.expectations.iter().any(|expected| {
        expected.has_failed() && matches!(expected.metric, Some(Metric::Sent | Metric::Read))
    });
    if lacks_records { "no sent record lost" } else { "nothing lost" }.to_owned()
}

/// The first group that missed records, and how many it missed in all its partitions.
fn first_miss(run: &CheckedRun) -> Option<(&str, u64)> {
    let readings = &run.metrics.consumers.partitions;
    let group = &readings.iter().find(|reading| reading.missed > 0)?.group;
    let own = readings.iter().filter(|reading| reading.group == *group);
    Some((group, own.map(|reading| reading.missed).sum()))
}

/// Names the checks that a run without harm has passed, and no others.
pub fn all_clear(run: &CheckedRun) -> String {
    if run.metrics.has_mirror {
        return result(run);
    }

    let mut text = match (run.metrics.counts.sent, run.metrics.counts.acked) {
        (0, _) => return "nothing was sent".to_owned(),
        (_, 0) => {
            "no record is missing, duplicated or wrongly read, but none was acknowledged".to_owned()
        }
        _ => "nothing was lost, duplicated, wrongly read or written out of order".to_owned(),
    };

    let is_done = run.metrics.counts.unprocessed
        + run.metrics.shown(Metric::Skipped)
        + run.metrics.shown(Metric::Exhausted)
        + run.metrics.lost.len() as u64
        + run.metrics.counts.compacted
        == 0;
    if is_done
        && run.metrics.shown(Metric::DeadLettered) == 0
        && run.metrics.consumers.partitions.iter().any(|reading| reading.acked > 0)
    {
        text += ". Every group processed all acknowledged records of its topics";
    }
    if let overtaken @ 1.. = run.metrics.total(Harm::Overtaken).amount {
        let records = count(overtaken, "record");
        text += &format!(". Groups processed {records} after a later one of the same producer");
    }
    text
}

/// The result, if it says more than the run's metrics do.
pub(crate) fn remark(run: &CheckedRun) -> Option<String> {
    let is_in_table = run.conclusion.result_of_expectations() == Expectations::Failed
        || run.conclusion.is_only_unchecked;
    if failure_of(run).is_some() && !is_in_table {
        return Some(headline(run));
    }

    let is_blamed = run
        .checks
        .harmed_records(&run.metrics)
        .iter()
        .any(|(.., ruling)| blame(run, *ruling).is_some());
    let is_behind = run.metrics.consumers.is_cut_short()
        || run.harms.first().is_some_and(|first| first.kind == Harm::ProcessingDelay);
    let says_more = is_blamed
        || is_behind
        || run.conclusion.broken_rule.is_some()
        || harm_of(run).is_some_and(|harm| harm == READ_AGAIN);
    if says_more { Some(result(run)) } else { None }
}

/// Whether the remark already has the metric of this column.
pub(crate) fn remarks_on(run: &CheckedRun, column: &Column) -> bool {
    let has_result = matches!(run.conclusion.verdict, Verdict::AsExpected | Verdict::Unexpected)
        && remark(run).is_some();
    match column.name.replace(' ', "-").parse() {
        Err(_) if column.name == Harm::Unconfirmed.name() => has_result,
        Ok(
            Metric::Unprocessed
            | Metric::DeadLettered
            | Metric::Exhausted
            | Metric::Reprocessed
            | Metric::UnreadableRecords,
        ) => has_result,
        Ok(Metric::Reordered) => has_result && named_reordered(run) > 0,
        _ => false,
    }
}

/// Retries reorder a few records in most failovers, so these are named only if nothing worse
/// happened, or if a group has processed some out of order.
fn named_reordered(run: &CheckedRun) -> u64 {
    let is_reordered_in = |view| run.metrics.shown_in(view, Metric::Reordered) > 0;
    match run.harms.first() {
        Some(Total { kind: Harm::Reordered, amount, .. }) => *amount,
        _ if run.metrics.groups.iter().any(|it| is_reordered_in(View::Group(*it))) => {
            run.metrics.shown(Metric::Reordered)
        }
        _ => 0,
    }
}

/// `33 records lost in 2 topics, 5 skipped`
fn harm_of(run: &CheckedRun) -> Option<String> {
    if run.metrics.has_failed_over() {
        return harm_across(run);
    }
    match (harm_across(run), harm_on_source(run)) {
        (Some(across), Some(own)) => Some(format!("{across}; {own}")),
        (across, own) => across.or(own),
    }
}

/// Names the topics that lost records, if the run has several: ` in topic orders`.
fn places_of_loss(run: &CheckedRun) -> String {
    let mut topics = topic_rows(run);
    topics.retain(|topic| run.metrics.topics[*topic].counts.lost_or_unreadable > 0);
    match topics[..] {
        [] => String::new(),
        [name] => format!(" in topic {name}"),
        ref several => format!(" in {} topics", several.len()),
    }
}

/// Lists the harmed records of the first cluster, the most important kind first.
fn harm_on_source(run: &CheckedRun) -> Option<String> {
    let harmed = run.checks.harmed_records(&run.metrics);
    let ruling_on =
        |kind: Harm| harmed.iter().find(|(harm, _)| *harm == kind).and_then(|(_, ruling)| *ruling);
    let blamed = |kind: Harm| match blame(run, ruling_on(kind)) {
        Some(blame) => format!(" ({blame})"),
        None => String::new(),
    };
    let places = places_of_loss(run);

    let unprocessed = if run.metrics.consumers.is_cut_short() {
        "not yet processed when the run ended"
    } else {
        "never processed"
    };
    let mut harm = [
        (Harm::Lost, run.metrics.counts.lost, format!("lost{places}{}", blamed(Harm::Lost))),
        (Harm::UnreadableRecords, run.metrics.counts.unreadable, format!("unreadable{places}")),
        // A record that is lost is missing too.
        (
            Harm::Lost,
            run.conclusion.missing_outputs().saturating_sub(run.metrics.counts.lost_or_unreadable),
            "missing in the output".to_owned(),
        ),
        (
            Harm::Skipped,
            run.metrics.shown(Metric::Skipped),
            format!("skipped{}", blamed(Harm::Skipped)),
        ),
        (Harm::Exhausted, run.metrics.shown(Metric::Exhausted), "out of deliveries".to_owned()),
        (Harm::Unprocessed, run.metrics.counts.unprocessed, unprocessed.to_owned()),
        (Harm::DeadLettered, run.metrics.shown(Metric::DeadLettered), "dead-lettered".to_owned()),
        (
            Harm::Duplicated,
            run.metrics.shown_in(View::SOURCE, Metric::Duplicated),
            format!("duplicated{}", blamed(Harm::Duplicated)),
        ),
        (Harm::Reprocessed, run.metrics.shown(Metric::Reprocessed), "reprocessed".to_owned()),
        (
            Harm::Duplicated,
            run.conclusion.repeated_outputs(),
            "duplicated in the output".to_owned(),
        ),
        // An application knows of a send that failed, so that is the smaller harm.
        (Harm::Failed, run.metrics.counts.failed, "failed".to_owned()),
        (Harm::Failed, run.metrics.counts.unconfirmed, "unconfirmed".to_owned()),
        (Harm::Reordered, named_reordered(run), "out of order".to_owned()),
    ];

    // `run.harms` lacks the harm to a program's output, so with such harm this order stays.
    if run.harm_to_result().is_none() {
        harm.sort_by_key(|(kind, ..)| {
            // The harm of a bug has no entry of its own in `run.harms`, and must not come last.
            let ruling = ruling_on(*kind);
            let place =
                run.harms.iter().take_while(|total| total.kind.counted_as() != *kind).count();
            (!ruling.is_some_and(Ruling::is_bug), place)
        });
    }

    let mut harm = harm
        .into_iter()
        .map(|(_, records, what)| (records, what))
        .filter(|(records, _)| *records > 0);
    match harm.next() {
        Some((records, what)) => {
            let rest: String = harm.map(|(records, what)| format!(", {records} {what}")).collect();
            Some(format!("{} {what}{rest}", count(records, "record")))
        }
        None if run.metrics.counts.sent == 0 => Some("nothing sent".to_owned()),
        None if run.checks.has_rewound() => Some(READ_AGAIN.to_owned()),
        None => None,
    }
}

/// Orders runs by how much attention they need.
pub(crate) fn attention(run: &CheckedRun) -> impl Ord + use<> {
    let is_refuted = run.conclusion.result_of_expectations() == Expectations::Failed;
    let harm = [
        run.metrics.counts.lost_or_unreadable,
        run.metrics.shown(Metric::Skipped),
        run.metrics.counts.unprocessed,
        run.metrics.repetitions_in(View::SOURCE),
    ];
    (
        run.conclusion.verdict,
        is_refuted,
        amounts_across(run),
        harm,
        !is_harmless(run),
        run.metrics.consumers.latest().map(|(_, wait)| wait.lasted),
    )
}

const READ_AGAIN: &str = "records read again";

/// The run that needs attention most. Among equals it is the first.
pub(crate) fn worst<'a>(runs: impl DoubleEndedIterator<Item = &'a CheckedRun>) -> &'a CheckedRun {
    runs.rev().max_by_key(|run| attention(run)).expect("a scenario has runs")
}

/// The result of all runs of one scenario: `33 records lost with acks=1; nothing lost with
/// acks=all`. It names only the worst variant if a run failed, or if there are many.
pub fn title(runs: &[CheckedRun]) -> String {
    const VARIANTS_MAX: usize = 3;

    let variants: Vec<Said<'_>> =
        runs.chunk_by(|a, b| a.label == b.label).map(|own| Said::of(own, runs)).collect();
    let first =
        variants.iter().rev().max_by_key(|said| attention(said.run)).expect("a scenario has runs");
    let with = |same: &[Said<'_>]| {
        let names: Vec<&str> = same.iter().map(|said| said.name.as_str()).collect();
        format!("{} with {}", same[0].text, names.join(" or "))
    };

    let mut text = if variants.iter().all(|said| said.text == first.text) {
        first.text.clone()
    } else if first.run.conclusion.verdict != Verdict::AsExpected {
        format!("{} with {}", first.text, first.name)
    } else if variants.len() <= VARIANTS_MAX {
        variants.chunk_by(|a, b| a.text == b.text).map(with).join("; ")
    } else {
        let harmless: Vec<_> = variants.iter().filter(|said| is_harmless(said.run)).collect();
        let others = match harmless[..] {
            [] => String::new(),
            [only] => format!("; nothing lost with {}", only.name),
            ref several => {
                format!("; nothing lost in {} of {} variants", several.len(), variants.len())
            }
        };
        format!("at worst {} with {}{others}", headline(first.run), first.name)
    };

    text[..1].make_ascii_uppercase();
    text
}

/// One variant in a title.
struct Said<'a> {
    /// Its worst run.
    run: &'a CheckedRun,
    text: String,
    /// The settings in which it differs from other variants.
    name: String,
}

impl<'a> Said<'a> {
    fn of(own: &'a [CheckedRun], all: &[CheckedRun]) -> Said<'a> {
        let run = worst(own.iter());
        let mut text = headline(run);
        if run.conclusion.verdict == Verdict::AsExpected
            && own.iter().any(|other| headline(other) != text)
        {
            let begins_with_number = text.starts_with(|c: char| c.is_ascii_digit());
            text.insert_str(0, if begins_with_number { "up to " } else { "at worst " });
        }
        Said { run, text, name: variant_name(run, all) }
    }
}

/// The settings in which the variant of a run differs from the others.
pub(crate) fn variant_name(run: &CheckedRun, all: &[CheckedRun]) -> String {
    let differs = |(axis, value): &(&String, &String)| {
        all.iter().any(|other| other.variant.get(*axis) != Some(value))
    };
    let name: Vec<String> =
        run.variant.iter().filter(differs).map(|(axis, value)| format!("{axis}={value}")).collect();
    // The two sides of a comparison differ only in their labels.
    if name.is_empty() { run.label.clone() } else { name.join(", ") }
}

/// `acks=1, seed 7`, or `seed 7` for the only variant.
pub fn run_name(label: &str, seed: u64) -> String {
    run_name_in(label, seed, Language::English)
}

pub(crate) fn run_name_in(label: &str, seed: u64, language: Language) -> String {
    let variant = if label == "-" { None } else { Some(label) };
    language.say("run-name", json!({ "variant": variant, "seed": seed.to_string() }))
}
