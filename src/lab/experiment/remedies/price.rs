//! Measures what a change costs. One seed can be a lucky one, so each price is the median of
//! several.

use std::sync::Arc;

use faultline_explain::Harm;
use faultline_verdict::{Effect, Goal, Metric};

use crate::lab::{Difference, Lab, Plan, Spent, Trial};
use crate::survey::{SEEDS_MIN, Survey};

/// The harms that a change has raised, other than the `remedied` one. `trials` are its runs, which
/// begin with the seeds of the `survey`.
pub(super) fn costs(
    remedied: Harm,
    goal: Goal,
    survey: &Survey,
    trials: &[Arc<Trial>],
) -> Vec<Effect> {
    // A new stall already shows as late or unprocessed records.
    let mut ignored = vec![remedied, remedied.counted_as(), Harm::Stall];
    ignored.extend(goal.harm.metric().and_then(Harm::of));

    // Records that were not processed at all had no delay to compare with.
    let amount = |trial: &Trial, harm| trial.report.metrics.total(harm).amount;
    let had = |harm| survey.samples().any(|before| amount(before, harm) > 0);
    if had(Harm::Skipped) || had(Harm::Unprocessed) {
        ignored.push(Harm::ProcessingDelay);
    }

    let mut harms = survey.damaged[0].report.metrics.compared_harms();
    harms.extend([Harm::FatalError, Harm::ReadDelay]);
    harms.retain(|harm| !ignored.contains(harm));

    let mut costs = Vec::new();
    for damage in harms {
        // A new loss counts on a single seed.
        if is_loss(damage) && !had(damage) {
            let most = trials.iter().map(|after| amount(after, damage)).max();
            if let Some(after @ 1..) = most {
                costs.push(Effect { damage, before: 0, after });
            }
            continue;
        }

        // Other damage must rise by more than a quarter on most seeds.
        let mut rises = Vec::new();
        for (before, after) in survey.samples().zip(trials) {
            let (before, after) = (amount(before, damage), amount(after, damage));
            if after * 4 > before * 5 {
                rises.push(Effect { damage, before, after });
            }
        }
        if rises.len() * 2 > survey.samples().count() {
            rises.sort_by_key(|rise| rise.after - rise.before);
            costs.push(rises[rises.len() / 2]);
        }
    }
    costs
}

fn is_loss(harm: Harm) -> bool {
    matches!(harm, Harm::Lost | Harm::UnreadableRecords)
}

/// A longer wait is a fair price. So is a send that fails or is repeated, if it would otherwise be
/// missed.
pub(super) fn is_fair(cost: Harm, remedied: Harm) -> bool {
    cost.is_time() || (misses_records(remedied) && !misses_records(cost))
}

fn misses_records(harm: Harm) -> bool {
    use Harm::*;
    matches!(harm, Lost | UnreadableRecords | Skipped | Unprocessed | MirrorMissing)
}

/// The rise of the producers' median latency on an ordinary day, in milliseconds. A higher
/// percentile of a short run would measure how long the producers need to start.
pub(super) fn latency_rise_ms(
    lab: &mut Lab<'_>,
    survey: &Survey,
    changed: &Plan,
) -> Result<u64, Spent> {
    let unchanged = lab.plan(Difference::None).calm();
    let changed = changed.clone().calm();
    let seeds = Vec::from_iter(survey.damaged.iter().take(SEEDS_MIN).map(|it| it.seed()));

    let mut rises = Vec::new();
    for (nth, &seed) in seeds.iter().enumerate() {
        lab.prepare_seeds(&unchanged, seeds[nth..].iter().copied());
        lab.prepare_seeds(&changed, seeds[nth..].iter().copied());
        rises.push(rise_ms(&*lab.trial(&unchanged, seed)?, &*lab.trial(&changed, seed)?));

        // The remaining seeds cannot change a median that is already decided.
        if rises.iter().filter(|rise| **rise == 0).count() * 2 > seeds.len() {
            return Ok(0);
        }
    }

    rises.sort_unstable();
    Ok(rises[rises.len() / 2])
}

/// A twentieth more counts as noise.
fn rise_ms(unchanged: &Trial, changed: &Trial) -> u64 {
    let before = match unchanged.report.metrics.produce_latency_ms {
        Some(latency) => latency.p50,
        // A producer with acks=0 waits for nothing.
        None if unchanged.report.metrics.get(Metric::WriteOutage).is_none() => 0.0,
        // A producer whose sends all fail has no latency to compare with.
        None => return 0,
    };
    match changed.report.metrics.produce_latency_ms {
        Some(after) if after.p50 > before * 1.05 => (after.p50 - before).ceil() as u64,
        _ => 0,
    }
}
