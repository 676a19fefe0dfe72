//! Tries one change on the seeds of a survey, and measures what it saves and what it costs.

use std::collections::BTreeSet;
use std::sync::Arc;

use faultline_account::Client;
use faultline_explain::Harm;
use faultline_scenario::{Action, ProcessAction, Role, Variant, Workload};
use faultline_statement::Mode;
use faultline_timeline::writes::OUTAGE_BEYOND;
use faultline_verdict::{Comparison, Effect, Figure, Remedy, RemedyKind};

use super::plan_of;
use crate::edit::Change;
use crate::guarantees::Guarantee;
use crate::lab::{Difference, Lab, Plan, Spent, Trial};
use crate::survey::{Gauge, Survey, is_loss};

pub enum Tested {
    Helps(Box<Remedy>),
    InVain,
    /// It has saved a quarter or more, but not half. That is neither a remedy nor in vain.
    TooWeak,
    /// A client that did not get the change still waits. So the trial does not show whether the
    /// same change would help on that client.
    MissesWaitingClient,
    /// It helps only because the load ends, or because readers get their records later.
    Postpones,
    /// It removes the harm only because of the exact record that the file lets fail.
    Dodges,
    /// The changed scenario is invalid or the same, or its faults do not all take effect.
    NotPossible,
}

/// The runs of one seed without and with a change.
struct Pair {
    before: Arc<Trial>,
    after: Arc<Trial>,
}

/// Runs a change on the seeds of a survey, until it fails to halve the damage on one. It notes the
/// modes to which the harm has `moved`.
pub fn measure(
    lab: &mut Lab<'_>,
    text: &str,
    survey: &Survey,
    change: &Change,
    moved: &mut BTreeSet<Mode>,
) -> Result<Tested, Spent> {
    let Some((edited, plan)) = plan_of(lab.scenario, text, change) else {
        return Ok(Tested::NotPossible);
    };

    let gauge = survey.gauge;
    let mut pairs = Vec::new();
    for (nth, before) in survey.samples().enumerate() {
        // Most changes fail on the first seed, and the others seldom fail later.
        if nth > 0 {
            lab.prepare_seeds(&plan, survey.samples().skip(nth).map(|it| it.seed()));
        }

        let after = lab.trial(&plan, before.seed())?;
        if !is_comparable(change, before, &after) {
            return Ok(Tested::NotPossible);
        }

        moved.extend(gauge.moved(before, &after).into_iter().filter_map(|(mode, _)| mode));
        if let Some(failure) = shortfall(survey, before, &after) {
            if misses_waiting_client(change, lab.variant(), gauge, &after) {
                return Ok(Tested::MissesWaitingClient);
            }
            return Ok(failure);
        }
        if nth == 0 && only_postpones(lab, gauge, &plan)? {
            return Ok(Tested::Postpones);
        }
        if nth == 0 && gauge.amount(&after) == 0 && only_dodges(lab, gauge, &plan)? {
            return Ok(Tested::Dodges);
        }
        pairs.push(Pair { before: before.clone(), after });
    }

    if needs_processing(gauge.harm) && has_risen(&pairs, Harm::Unprocessed) {
        return Ok(Tested::InVain);
    }

    let variant = lab.variant();
    let wholes = pairs.iter().map(|pair| Comparison {
        before: gauge.whole_after(&pair.before, &pair.before),
        after: gauge.whole_after(&pair.before, &pair.after),
    });
    let effect = Effect::new(variant, gauge.harm, &Vec::from_iter(wholes));

    // Harm that an answer no longer names has no modes, so a mode can vanish while its harm stays.
    // So the total must fall by at least a quarter of this mode's amount.
    let share = mean(&pairs, |it| gauge.amount(&it.before));
    if effect.before.saturating_sub(effect.after) * 4 < share {
        return Ok(Tested::InVain);
    }

    let costs = costs(variant, gauge.harm, &pairs);
    if moves_wait_to_producers(&effect, &costs) {
        return Ok(Tested::Postpones);
    }

    let is_fix = Guarantee::weakened(variant, &plan.scenario.variants[0]).is_empty()
        && costs.iter().all(|cost| is_fair_price(cost.damage, gauge.harm));
    Ok(Tested::Helps(Box::new(Remedy {
        kind: if is_fix { RemedyKind::Fix } else { RemedyKind::Trade },
        change: change.name(variant),
        topics: change.topics(variant),
        mode: gauge.mode,
        effect,
        rest: mean(&pairs, |it| gauge.amount_after(&it.before, &it.after)),
        seeds: pairs.len(),
        costs,
        p99_rise_ms: p99_rise(lab, plan)?,
        caveats: change.caveats(variant),
        scenario: edited,
    })))
}

/// Whether the wait that is left `after` a change is that of a client which did not get it. This
/// need not be the client that waited longest before.
fn misses_waiting_client(change: &Change, variant: &Variant, gauge: Gauge, after: &Trial) -> bool {
    // The wait may have moved to another mode.
    let mut parts = after.report.modes.iter().filter(|part| part.harm == gauge.harm);
    let largest = parts.clone().max_by_key(|part| part.amount);
    let tested = parts.find(|part| part.mode == gauge.mode);

    let mut waiters = largest.into_iter().chain(tested).filter_map(|part| part.waiter);
    waiters.any(|waiter| {
        let mut workloads = variant.workloads.iter();
        workloads.any(|workload| belongs_to(workload, waiter) && change.misses(workload))
    })
}

fn belongs_to(workload: &Workload, client: Client) -> bool {
    match client {
        Client::Machine(name) | Client::Program(name) => workload.name == *name,
        Client::Group(group) => workload.membership().is_some_and(|it| it.group == *group),
    }
}

/// Whether readers wait less only because the records reach the log later. That is assumed if the
/// write outage rises by more than half of what they save.
fn moves_wait_to_producers(effect: &Effect, costs: &[Effect]) -> bool {
    if !matches!(effect.damage, Harm::Stall | Harm::ReadDelay) {
        return false;
    }

    let saved = effect.before.saturating_sub(effect.after);
    let outage = costs.iter().find(|cost| cost.damage == Harm::WriteOutage);
    outage.is_some_and(|outage| outage.after.saturating_sub(outage.before) * 2 > saved)
}

/// Whether a change saves sends by letting them wait in a queue that grows as long as the load
/// lasts. Such a wait is much shorter with half of the load, which is cheaper to run than a longer
/// load.
fn only_postpones(lab: &mut Lab<'_>, gauge: Gauge, changed: &Plan) -> Result<bool, Spent> {
    if ![gauge.mode, gauge.with].contains(&Some(Mode::ProducerGaveUp)) {
        return Ok(false);
    }

    let rise_ms = p99_rise(lab, changed.clone())?;
    if u128::from(rise_ms) < OUTAGE_BEYOND.as_millis() {
        return Ok(false);
    }

    let seed = lab.original.seed();
    let mut plan = changed.clone().calm();
    let whole = lab.trial(&plan, seed)?;

    // A producer without a rate has a fixed amount of work, which patience does get done.
    for workload in &mut plan.variant_mut().workloads {
        if let Role::Producer { load, .. } = &mut workload.role
            && load.rate.is_some()
        {
            load.records = load.records.min(whole.report.figures.shown(Figure::Sent)).div_ceil(2);
        }
    }
    plan.difference = Difference::HalfLoad(Box::new(plan.difference));
    let half = lab.trial(&plan, seed)?;

    match (half.report.figures.produce_latency_ms, whole.report.figures.produce_latency_ms) {
        (Some(half), Some(whole)) => Ok(half.p99 * 1.5 < whole.p99),
        _ => Ok(false),
    }
}

/// Whether the harm returns if a neighbouring record fails instead. No seed moves a record that a
/// fault names, so polls of ten would always end just before record 50. Both neighbours are tried,
/// because one may not exist, or may come after the fault has ended.
fn only_dodges(lab: &mut Lab<'_>, gauge: Gauge, changed: &Plan) -> Result<bool, Spent> {
    for step in [1, -1] {
        let Some(plan) = with_moved_record(changed, step) else { continue };
        let moved = lab.trial(&plan, lab.original.seed())?;
        if gauge.amount(&moved) > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds `step` to each record that a fault lets fail. Returns `None` if that changes nothing.
fn with_moved_record(plan: &Plan, step: i64) -> Option<Plan> {
    let mut plan = plan.clone();
    let mut has_moved = false;
    for fault in &mut plan.variant_mut().faults {
        if let Action::Process(ProcessAction::ProcessingFails { record: Some(record) }) =
            &mut fault.action
            && let Some(neighbour) = record.checked_add_signed(step)
        {
            *record = neighbour;
            has_moved = true;
        }
    }

    plan.difference = Difference::MovedRecord(Box::new(plan.difference), step);
    if has_moved { Some(plan) } else { None }
}

/// A longer wait is a fair price. So is a send that fails or is repeated, if it would otherwise be
/// missed.
fn is_fair_price(cost: Harm, remedied: Harm) -> bool {
    cost.is_time() || (misses_records(remedied) && !misses_records(cost))
}

fn misses_records(harm: Harm) -> bool {
    use Harm::*;
    matches!(harm, Lost | UnreadableRecords | Skipped | Unprocessed | MirrorMissing)
}

fn is_comparable(change: &Change, before: &Trial, after: &Trial) -> bool {
    // A fault that was postponed beyond all work would seem harmless.
    let is_too_late = change.procedure.is_some()
        && after.report.conclusion.warning.is_some()
        && before.report.conclusion.warning.is_none();
    after.is_like(before) && !is_too_late
}

/// How a change has failed on one seed, or `None` if it has halved the damage.
pub fn shortfall(survey: &Survey, before: &Trial, after: &Trial) -> Option<Tested> {
    let gauge = survey.gauge;
    let left = gauge.amount_after(before, after);
    let baseline = survey.baseline(before);

    // The deaths of a client that restarts depend on how long the run waits for it. So a change
    // that leaves some may only have shortened the run.
    let still_dies = gauge.harm == Harm::FatalError && left > 0;
    if left * 2 <= baseline && !still_dies {
        return None;
    }
    if left * 4 > baseline * 3 {
        return Some(Tested::InVain);
    }

    // The modes of a wait share its time. A main one may shrink less than the whole wait does.
    let whole = before.report.figures.total(gauge.harm).amount;
    let is_main_wait = gauge.harm.is_time() && baseline * 3 >= whole;
    if is_main_wait && gauge.whole_after(before, after) * 2 <= whole {
        return None;
    }
    Some(Tested::TooWeak)
}

/// A record that is never processed has no wait to measure, and is neither repeated nor out of
/// order.
fn needs_processing(harm: Harm) -> bool {
    use Harm::{Duplicated, Late, Reordered, Reprocessed, Stall};
    matches!(harm, Late | Stall | Duplicated | Reprocessed | Reordered)
}

/// The harms that a change has raised, other than the `remedied` one.
fn costs(variant: &Variant, remedied: Harm, pairs: &[Pair]) -> Vec<Effect> {
    // A new stall already shows as late or unprocessed records.
    let mut ignored = vec![remedied, remedied.counted_as(), Harm::Stall];

    // Records that were not processed at all had no delay to compare with.
    let had = |harm| pairs.iter().any(|it| it.before.report.figures.total(harm).amount > 0);
    if had(Harm::Skipped) || had(Harm::Unprocessed) {
        ignored.push(Harm::Late);
    }

    let mut costs = Vec::new();
    let compared = pairs[0].before.report.figures.compared_harms();
    for harm in compared.into_iter().chain([Harm::FatalError, Harm::ReadDelay]) {
        if !ignored.contains(&harm) && has_risen(pairs, harm) {
            let totals = pairs.iter().map(|pair| Comparison {
                before: pair.before.report.figures.total(harm).amount,
                after: pair.after.report.figures.total(harm).amount,
            });
            costs.push(Effect::new(variant, harm, &showing_rise(totals.collect())));
        }
    }
    costs
}

/// The seeds by which a cost is stated. One large fall can hide a rise on most seeds in their
/// mean. In that case, only the seeds with a rise are kept.
fn showing_rise(mut seeds: Vec<Comparison>) -> Vec<Comparison> {
    let before: u64 = seeds.iter().map(|seed| seed.before).sum();
    let after: u64 = seeds.iter().map(|seed| seed.after).sum();
    if after <= before {
        seeds.retain(|seed| seed.after > seed.before);
    }
    seeds
}

/// Whether some damage rose by more than a quarter on most seeds. Lost records count on a
/// single seed.
fn has_risen(pairs: &[Pair], harm: Harm) -> bool {
    let before = |pair: &Pair| pair.before.report.figures.total(harm).amount;
    let after = |pair: &Pair| pair.after.report.figures.total(harm).amount;
    if is_loss(harm) && pairs.iter().all(|it| before(it) == 0) {
        return pairs.iter().any(|it| after(it) > 0);
    }

    let risen = pairs.iter().filter(|it| after(it) * 4 > before(it) * 5).count();
    risen * 2 > pairs.len()
}

fn mean(pairs: &[Pair], amount: impl Fn(&Pair) -> u64) -> u64 {
    pairs.iter().map(amount).sum::<u64>().div_ceil(pairs.len() as u64)
}

/// The rise of the producers' p99 latency on an ordinary day, in milliseconds. A twentieth more
/// counts as noise.
fn p99_rise(lab: &mut Lab<'_>, changed: Plan) -> Result<u64, Spent> {
    let seed = lab.original.seed();
    let unchanged = lab.plan(Difference::None).calm();
    let changed = changed.calm();
    lab.prepare([(unchanged.clone(), seed), (changed.clone(), seed)]);

    let unchanged = lab.trial(&unchanged, seed)?;
    let changed = lab.trial(&changed, seed)?;

    let before = match unchanged.report.figures.produce_latency_ms {
        Some(latency) => latency.p99,
        // A producer with acks=0 waits for nothing.
        None if unchanged.report.figures.figure(Figure::WriteOutage).is_none() => 0.0,
        // A producer whose sends all fail has no latency to compare with.
        None => return Ok(0),
    };
    match changed.report.figures.produce_latency_ms {
        Some(after) if after.p99 > before * 1.05 => Ok((after.p99 - before).ceil() as u64),
        _ => Ok(0),
    }
}
