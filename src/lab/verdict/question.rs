//! Finds what a scenario asks about. The answer begins with that, and only a bug comes before it.
//!
//! The question is the first expectation that fails. Otherwise it is the harm that the file
//! expects, or else the figure in which its variants differ.

use std::time::Duration;

use faultline_account::{Account, Bound, Extent, Harm, View, Waiter};
use faultline_judge::Class;
use faultline_protocol::topic_of;
use faultline_scenario::{Comparison, Variant};
use faultline_timeline::Figure;
use faultline_timeline::groups::{Consumers, Wait};

use crate::conclusion::Facts;
use crate::harms::rank;
use crate::{Check, Conclusion, ExpectationReport, JudgedRun};

/// The one thing that an answer is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Question {
    /// The name of a figure or of a check.
    pub metric: &'static str,
    /// The harm that the metric shows, or `None` if this run has none of it.
    pub harm: Option<Harm>,
    /// An expectation about it has failed.
    pub has_failed: bool,
}

impl Question {
    pub(crate) fn of(facts: &Facts<'_>, conclusion: &Conclusion) -> Option<Question> {
        let expectations = &conclusion.expectations;
        if let Some(failed) = expectations.iter().find(|claim| claim.has_failed()) {
            let harm = listed_harm(failed, facts).or_else(|| beyond(failed, facts));
            return Some(Question { metric: failed.metric, harm, has_failed: true });
        }

        let met = expectations.iter().filter(|claim| claim.check == Check::Met);

        // A file that demands a known defect is about that, and not about its consequences.
        if let Some(broken) = &conclusion.broken_rule
            && broken.ruling.severity() == Some(Class::KnownDefect)
            && let Some(own) =
                met.clone().find(|claim| claim.is_positive && claim.damage == Some(broken.rule))
        {
            let harm = Harm::Rule(broken.rule, Some(Class::KnownDefect));
            return Some(Question { metric: own.metric, harm: Some(harm), has_failed: false });
        }

        let expected =
            met.clone().filter_map(|claim| Some((claim, expected_harm(claim, facts, conclusion)?)));
        if let Some((worst, harm)) = expected.min_by_key(|(_, harm)| rank(*harm)) {
            return Some(Question { metric: worst.metric, harm: Some(harm), has_failed: false });
        }

        let mut figures = met.filter(|claim| claim.figure.is_some_and(is_cost));
        let differing = figures.find(|claim| differs_by_variant(claim, facts))?;

        // Every reader has a longest wait, even in a healthy run. So a read delay within its limit
        // does not lead the answer.
        let harm = listed_harm(differing, facts).filter(|harm| *harm != Harm::ReadDelay);
        Some(Question { metric: differing.metric, harm, has_failed: false })
    }
}

/// Gives the runs of a scenario without any question the first harm in which its variants differ.
/// They do if one has more than twice as much of it as another on the same seed.
pub fn ask_for_difference<'a>(runs: impl IntoIterator<Item = &'a mut JudgedRun>) {
    let runs = Vec::from_iter(runs);
    let Some(seed) = runs.first().map(|run| run.seed) else { return };
    if runs.iter().any(|run| run.question.is_some() || !run.conclusion.is_complete) {
        return;
    }

    let variants: Vec<_> = runs.iter().filter(|run| run.seed == seed).collect();
    let differs = |figure: &Figure| {
        let values = variants.iter().filter_map(|run| run.figures.figure(*figure));
        values.clone().max() > values.min().map(|least| least * 2)
    };
    let named = variants.iter().flat_map(|run| &run.harms);
    let mut kinds: Vec<Harm> = named.map(|harm| harm.kind).collect();
    kinds.sort_by_key(|kind| rank(*kind));
    let mut figures: Vec<Figure> = kinds.into_iter().filter_map(Harm::figure).collect();
    if figures.is_empty() {
        figures.push(Figure::Latency);
    }
    let Some(figure) = figures.into_iter().find(differs) else { return };

    for run in runs {
        let mut kinds = run.harms.iter().map(|harm| harm.kind);
        let harm = kinds.find(|kind| kind.figure() == Some(figure));
        run.question = Some(Question { metric: figure.name(), harm, has_failed: false });
        run.sort_modes();
    }
}

/// The harm that an expectation demands, if it demands one.
fn expected_harm(
    met: &ExpectationReport,
    facts: &Facts<'_>,
    conclusion: &Conclusion,
) -> Option<Harm> {
    if !met.is_positive || met.figure.is_some_and(|figure| !is_cost(figure)) {
        return None;
    }

    let harm = listed_harm(met, facts).or_else(|| beyond(met, facts))?;
    // Most checks only show a step on the way to the harm that clients feel.
    if let Harm::Rule(rule, _) = harm
        && !Harm::ORDER.concat().contains(&harm)
    {
        let broken = conclusion.broken_rule.as_ref().filter(|found| found.rule == rule)?;
        if facts.figures.counts.unprocessed > 0 {
            return None;
        }
        return Some(Harm::Rule(rule, broken.ruling.severity()));
    }
    Some(harm)
}

/// The entries of the account that explain the value of a metric, if the run has any.
fn listed_harm(expectation: &ExpectationReport, facts: &Facts<'_>) -> Option<Harm> {
    use Harm::*;

    let figures = &facts.figures;
    let ExpectationReport { view, actual, .. } = *expectation;
    let is_short =
        expectation.has_failed() && actual <= expectation.value && expectation.is_positive;
    let is_excess = expectation.has_failed() && !is_short;
    let counts = figures.counts;

    let kinds: &[Harm] = match expectation.figure {
        Some(Figure::Sent) if is_short => &[Hung, FatalError],
        Some(Figure::Acked) if is_short => &[Hung, Failed, Aborted],
        Some(Figure::Read) if is_short => &[Lost, UnreadableRecords, Failed],
        Some(Figure::Processed) if is_short => {
            &[Skipped, Unprocessed, Exhausted, DeadLettered, Lost, Failed]
        }
        _ if actual == 0 => &[],
        Some(Figure::Overtaken) => &[Overtaken],
        Some(Figure::SentAndMissing) => &[Lost, Failed],
        Some(Figure::Unowned) if waits_for_owner(facts.account, Stall) => &[Stall],
        Some(Figure::Unowned) if waits_for_owner(facts.account, Late) => &[Late],
        Some(Figure::Latency) if is_slow_in_outages(facts.account, view, actual) => &[WriteOutage],
        // With acks=0 every outcome is unknown, and neither harm explains that.
        Some(Figure::Unknown) if is_excess && counts.written_unacknowledged * 2 >= actual => {
            &[WrittenUnacknowledged]
        }
        Some(Figure::Unknown) if is_excess && counts.unconfirmed * 2 >= actual => &[Failed],
        Some(Figure::FailedCommits) if failures_in_outage(facts.account) * 2 < actual => &[],
        Some(Figure::FinalLag) if is_excess => &[Unprocessed],
        Some(Figure::CommittedLag) if is_excess => &[CommitOutage, Late, Unprocessed],
        Some(Figure::Lag | Figure::ProcessingDelay) if is_excess => &[Late, Unprocessed],
        _ => expectation.harm.as_slice(),
    };
    let mut present = kinds.iter().copied().filter(|kind| figures.total(*kind).amount > 0);
    present.find(|kind| !is_other_backlog(*kind, expectation, &figures.consumers))
}

/// Whether the late or unprocessed records that an answer would explain are not those of the lag or
/// delay in question. In every partition that is asked about, they make up less than half of it.
fn is_other_backlog(harm: Harm, expectation: &ExpectationReport, consumers: &Consumers) -> bool {
    let Some(figure) = expectation.figure else { return false };
    if !matches!(figure, Figure::Lag | Figure::CommittedLag | Figure::ProcessingDelay) {
        return false;
    }
    let reading = match harm {
        Harm::Late => consumers.latest().map(|(reading, _)| reading),
        Harm::Unprocessed => consumers.partitions.iter().max_by_key(|it| it.unprocessed),
        _ => None,
    };
    let Some(reading) = reading else { return false };

    // Whatever delays a group in one partition can delay it in others at the same time.
    let is_asked = |topic: &str| expectation.topic.as_ref().is_none_or(|asked| asked == topic);
    let of_group = consumers.partitions.iter().filter(|it| it.group == reading.group);
    let asked = of_group.filter(|it| is_asked(topic_of(&it.partition)));
    let explained = asked.map(|other| match (harm, figure) {
        (Harm::Late, _) if !is_mostly_during(other.longest, reading.longest) => 0,
        (Harm::Late, Figure::ProcessingDelay) => length_ms(other.longest),
        (Harm::Late, _) => other.lag_in_longest,
        (_, Figure::ProcessingDelay) => length_ms(other.first_unprocessed),
        _ => other.unprocessed,
    });
    explained.max().unwrap_or(0) * 2 < expectation.actual
}

/// Whether at least half of `wait` passed during `longest`.
fn is_mostly_during(wait: Option<Wait>, longest: Option<Wait>) -> bool {
    let Some(wait) = wait else { return false };
    let Some(longest) = longest else { return false };

    let middle = wait.since + wait.lasted / 2;
    (longest.since..=longest.since + longest.lasted).contains(&middle)
}

fn length_ms(wait: Option<Wait>) -> u64 {
    wait.map_or(0, |wait| wait.lasted.as_millis() as u64)
}

/// Whether the partition had no owner during at least half of the wait that an answer would
/// explain. A member that is slow or paused still owns its partitions.
fn waits_for_owner(account: &Account<'_>, kind: Harm) -> bool {
    const MOMENTS: u32 = 10;

    let counted = account.counted(kind);
    let Some(entry) = counted.first() else { return false };
    let Some(group) = entry.scope.group() else { return false };
    let Extent::Waits(waits) = &entry.extent else { return false };
    let (period, waiter) = waits[0];
    let partition = match waiter {
        Waiter::Group { partition, .. } => partition,
        _ => entry.scope.partition().expect("a late record has its partition"),
    };

    let timeline = &account.outcome.timeline;
    let owned = period.moments(MOMENTS).filter(|at| timeline.has_owner(group, partition, *at));
    owned.count() * 2 <= MOMENTS as usize
}

/// Whether the sends that took at least `p99_ms` spent most of that time in the write outages that
/// an answer would explain.
fn is_slow_in_outages(account: &Account<'_>, view: View, p99_ms: u64) -> bool {
    let counted = account.counted(Harm::WriteOutage);
    let Some(entry) = counted.first() else { return false };
    let Extent::Waits(outages) = &entry.extent else { return false };
    let topic_with_outages = entry.scope.partition().map(|it| topic_of(it.as_str()));

    // The figure is rounded up.
    let least = Duration::from_millis(p99_ms - 1);
    let mut waited = Duration::ZERO;
    let mut explained = Duration::ZERO;
    for send in account.outcome.timeline.latencies().filter(|send| send.took > least) {
        let topic = topic_of(send.partition.as_str());
        if view != View::SOURCE && view != View::topic(topic) {
            continue;
        }

        waited += send.took;
        if Some(topic) == topic_with_outages {
            let part_since = |time| send.acked_at.since(time).min(send.took);
            for (outage, _) in outages {
                explained += part_since(outage.from) - part_since(outage.until);
            }
        }
    }
    explained * 2 > waited
}

/// The number of commits that failed in the commit outage that an answer would explain.
fn failures_in_outage(account: &Account<'_>) -> u64 {
    account.outcome.timeline.commit_outage().map_or(0, |outage| outage.failed_commits)
}

/// Makes a harm of a figure that no entry explains, so that experiments can measure it.
fn beyond(expectation: &ExpectationReport, facts: &Facts<'_>) -> Option<Harm> {
    let ExpectationReport { view, actual, compare, value, .. } = *expectation;
    let figure = expectation.figure?;
    // Programs have experiments of their own, and those on a mirror follow its records.
    if !facts.applications.is_empty() || view == View::TARGET || facts.figures.has_failed_over() {
        return None;
    }

    let bound = |limit, is_upper| Some(Harm::Beyond(Bound { view, figure, limit, is_upper }));
    if !expectation.has_failed() {
        // A change that only just passes the expected value is no fix.
        return match compare {
            Comparison::Gt => bound(value.min(actual / 2), true),
            Comparison::Ge => bound((value - 1).min(actual / 2), true),
            _ => None,
        };
    }

    match compare {
        Comparison::Lt => bound(value.checked_sub(1)?, true),
        _ if actual > value => bound(value, true),
        // Nobody needs a fix for too little harm.
        _ if is_cost(figure) => None,
        Comparison::Gt => bound(value + 1, false),
        _ if actual < value => bound(value, false),
        _ => None,
    }
}

/// Whether less of a figure is better. The others count work that was done.
fn is_cost(figure: Figure) -> bool {
    use Figure::*;
    !matches!(
        figure,
        Sent | Acked
            | Unknown
            | Read
            | Compacted
            | Distinct
            | ReadFromFollowers
            | Processed
            | Windows
            | Throughput
    )
}

/// Whether another variant expects a value of this metric that this run does not have.
fn differs_by_variant(own: &ExpectationReport, facts: &Facts<'_>) -> bool {
    let contradicts = |variant: &Variant| {
        variant.expect.iter().any(|other| {
            other.metric == own.metric
                && other.topic == own.topic
                && other.cluster.map(|side| side.name()) == own.cluster
                && !other.compare.holds(own.actual, other.value)
        })
    };
    facts.scenario.variants.iter().any(contradicts)
}
