//! Tries the preventions of a failure mode. If the harm only moves to another mode, the
//! preventions of that one are added.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use faultline_report::{Causes, Effect, Experiment, Factor, Figure, Harm, Mode, Remedy};
use faultline_scenario::{CommitStyle, Scenario};

use super::candidates::{self, Rank};
use super::edit::Change;
use super::{Lab, Spent, Survey, Trial};

/// The most remedies for one kind of damage.
const REMEDIES_MAX: usize = 3;

/// Only so many of the first candidates are tried in pairs.
const PAIRED_MAX: usize = 6;

/// A chain of preventions has at most this many links.
const CHAIN_MAX: usize = 3;

const AT_LEAST_ONCE: &str = "at-least-once";

/// Returns the remedies for the damage of `survey`, the best first. Notes in `experiment` what did
/// not help.
pub fn find(lab: &mut Lab<'_>, survey: &Survey, experiment: &mut Experiment) -> Vec<Remedy> {
    let is_defect = |factor: &Factor| matches!(factor, Factor::Defect(_));
    let has_defect =
        matches!(&experiment.causes, Causes::Sets(sets) if sets.iter().flatten().any(is_defect));
    let modes = survey.gauge.mode.into_iter().chain(survey.gauge.with);
    let all = candidates::named(lab, survey, &candidates::preventions(modes));
    let of = |rank: Rank| {
        Vec::from_iter(all.iter().filter(|(own, _)| *own == rank).map(|(_, change)| change.clone()))
    };
    let (usual, last) = (of(Rank::Usual), of(Rank::LastResort));
    let (packages, usual): (Vec<Change>, Vec<Change>) =
        usual.into_iter().partition(Change::is_combined);
    let paired = &usual[..usual.len().min(PAIRED_MAX)];
    let pairs = paired
        .iter()
        .enumerate()
        .flat_map(|(nth, one)| paired[nth + 1..].iter().filter_map(|other| one.and(other)));
    let last_pairs =
        last.iter().flat_map(|last| paired.iter().filter_map(|one| one.and(last))).collect();
    let fixes = candidates::fixes().into_iter().filter(|_| has_defect).collect();
    let mut stages = VecDeque::from([
        fixes,
        usual.clone(),
        pairs.chain(packages).collect(),
        last.clone(),
        last_pairs,
    ]);
    let advised = Vec::from_iter(survey.gauge.mode.and_then(Mode::advised));
    let advised = candidates::named(lab, survey, &advised);
    let own = candidates::named(lab, survey, &candidates::preventions(survey.gauge.mode));
    let is_of_second_mode = |change: &Change| {
        let has = |list: &[(Rank, Change)]| list.iter().any(|(_, it)| it == change);
        has(&all) && !has(&own)
    };
    let (mut found, mut tried) = (Vec::<Remedy>::new(), Vec::new());
    while !found.iter().any(|it| is_enough(it, survey))
        && let Some(stage) = stages.pop_front()
    {
        let mut chains = Vec::new();
        for change in stage
            .into_iter()
            .filter(|it| !tried.contains(&it.edits) || it.procedure.is_some())
            .collect::<Vec<_>>()
        {
            let mut moved = BTreeSet::new();
            match test(lab, survey, &change, &mut moved) {
                // A combination is worth naming only if it does better than its parts.
                Ok(Tested::Helps(remedy))
                    if change.is_combined() && !is_enough(&remedy, survey) && !found.is_empty() => {
                }
                Ok(Tested::Helps(remedy)) => found.push(*remedy),
                Ok(Tested::InVain) if change.is_combined() => experiment.others_in_vain += 1,
                // Nobody expects a remedy for the second mode, such as a timeout, to be enough.
                Ok(Tested::InVain) if is_of_second_mode(&change) => {
                    experiment.in_vain_for_second_mode.push(change.name(lab.variant()));
                }
                Ok(Tested::InVain) => {
                    experiment.in_vain.push(change.name(lab.variant()));
                    experiment.refutes_advice |= advised.iter().any(|(_, it)| *it == change);
                }
                Ok(Tested::TooWeak | Tested::NotPossible) => {}
                Err(Spent) => experiment.is_cut_short = true,
            }
            let next = candidates::named(lab, survey, &candidates::preventions(moved));
            chains.extend(
                next.iter()
                    .filter_map(|(_, next)| change.and(next))
                    .filter(|it| it.parts <= CHAIN_MAX),
            );
            let wanted = if change.is_combined() { 1 } else { REMEDIES_MAX };
            tried.push(change.edits);
            if found.iter().filter(|remedy| is_enough(remedy, survey)).count() >= wanted {
                break;
            }
        }
        if !chains.is_empty() {
            stages.push_front(chains);
        }
    }
    experiment.false_remedy = false_remedy(lab, survey).unwrap_or_default();
    if found.iter().any(|it| is_enough(it, survey)) {
        found.retain(is_fair);
    }
    let advised = Vec::from_iter(advised.iter().map(|(_, change)| change.name(lab.variant())));
    found.sort_by_key(|remedy| {
        let has_price = !remedy.costs.is_empty() || !remedy.caveats.is_empty();
        (!is_enough(remedy, survey), !advised.contains(&remedy.change), has_price)
    });
    found.truncate(REMEDIES_MAX);
    // No setting closes the window between the processing of a record and its commit. Only a
    // transaction does.
    let mut members = lab.variant().consumers().filter_map(|(.., member)| member);
    if matches!(survey.gauge.harm, Harm::Duplicated | Harm::Reprocessed)
        && !survey.damaged[0].report.is_across(survey.gauge.harm)
        && survey.damaged[0].report.shown(Figure::Reprocessed) > 0
        && members.any(|member| member.output.is_none() && member.commit != CommitStyle::Before)
    {
        for remedy in &mut found {
            remedy.caveats.push(AT_LEAST_ONCE);
        }
    }
    found
}

/// The first change that people wrongly expect to help, if the mode remains with it on every seed.
fn false_remedy(lab: &mut Lab<'_>, survey: &Survey) -> Result<Option<String>, Spent> {
    let names = survey.gauge.mode.map_or(&[][..], Mode::false_remedies);
    for (_, change) in candidates::named(lab, survey, names) {
        let Some((text, scenario)) = change.apply(lab.text, &lab.scenario) else { continue };
        let mut remains = true;
        for before in survey.damaged.iter().take(3) {
            let after = lab.trial(&text, before.report.seed, &scenario)?;
            remains &= after.is_like(before)
                && survey.gauge.amount(&after) * 2 > survey.gauge.amount(before);
        }
        return Ok(remains.then(|| change.name(lab.variant())));
    }
    Ok(None)
}

/// Whether a remedy ends the search. It must save all records or halve a wait, at a fair price.
fn is_enough(remedy: &Remedy, survey: &Survey) -> bool {
    let (Effect { damage, before, .. }, after) = (remedy.effect, remedy.rest);
    // Offsets reach the target late and rounded, so a failover nearly always repeats some records.
    let is_nearly_all = damage == Harm::Reprocessed
        && survey.damaged[0].report.is_across(damage)
        && after * 5 <= before;
    (after == 0 || damage.is_time() || is_nearly_all) && is_fair(remedy)
}

/// Whether a remedy harms no other records. A send that fails or is repeated is a fair price for
/// one that would be missed.
fn is_fair(remedy: &Remedy) -> bool {
    let is_smaller = |cost: Harm| misses_records(remedy.effect.damage) && !misses_records(cost);
    remedy.costs.iter().all(|cost| cost.damage.is_time() || is_smaller(cost.damage))
}

fn misses_records(harm: Harm) -> bool {
    use Harm::*;
    matches!(harm, Lost | UnreadableRecords | Skipped | Unprocessed | MirrorMissing)
}

enum Tested {
    Helps(Box<Remedy>),
    InVain,
    /// It has saved a quarter or more, but not half. That is neither a remedy nor in vain.
    TooWeak,
    /// The changed scenario is invalid or the same, or its faults do not all take effect.
    NotPossible,
}

/// Runs a change on the seeds of a survey, until it fails to halve the damage on one. It notes the
/// modes to which the harm has `moved`.
fn test(
    lab: &mut Lab<'_>,
    survey: &Survey,
    change: &Change,
    moved: &mut BTreeSet<Mode>,
) -> Result<Tested, Spent> {
    let Some((text, scenario)) = change.apply(lab.text, &lab.scenario) else {
        return Ok(Tested::NotPossible);
    };
    let (gauge, mut pairs) = (survey.gauge, Vec::new());
    for before in survey.samples() {
        let after = lab.trial(&text, before.report.seed, &scenario)?;
        // A fault that was postponed beyond all work would seem harmless.
        let is_too_late = change.procedure.is_some()
            && after.report.warning.is_some()
            && before.report.warning.is_none();
        if !after.is_like(before) || is_too_late {
            return Ok(Tested::NotPossible);
        }
        moved.extend(gauge.moved(before, &after).into_iter().filter_map(|(mode, _)| mode));
        let (left, baseline) = (gauge.amount_after(before, &after), survey.baseline(before));
        // The modes of a wait share its time. A main one may shrink less than the whole wait does.
        let whole = before.report.amount(gauge.harm);
        let is_shorter = gauge.harm.is_time()
            && baseline * 3 >= whole
            && left * 4 <= baseline * 3
            && gauge.whole_after(before, &after) * 2 <= whole;
        if left * 2 > baseline && !is_shorter {
            return Ok(if left * 4 > baseline * 3 { Tested::InVain } else { Tested::TooWeak });
        }
        pairs.push([before.clone(), after]);
    }
    // A record that is never processed has no wait to measure, and is neither repeated nor out of
    // order.
    use Harm::{Duplicated, Late, Reordered, Reprocessed, Stall};
    if matches!(gauge.harm, Late | Stall | Duplicated | Reprocessed | Reordered)
        && has_risen(&pairs, Harm::Unprocessed)
    {
        return Ok(Tested::InVain);
    }
    let effect = |damage: Harm, amount: &dyn Fn(&Trial, &Trial) -> u64| {
        let mean = |side: usize| {
            pairs
                .iter()
                .map(|pair| amount(&pair[0], &pair[side]))
                .sum::<u64>()
                .div_ceil(pairs.len() as u64)
        };
        Effect::new(&lab.scenario.variants[0], damage, mean(0), mean(1))
    };
    // Records that were not processed at all had no delay to compare with.
    let was_missed = pairs.iter().any(|[before, _]| {
        before.report.amount(Harm::Skipped) + before.report.amount(Harm::Unprocessed) > 0
    });
    // A new stall already shows as late or unprocessed records.
    let is_cost = |harm: &Harm| {
        *harm != gauge.harm.counted_as()
            && *harm != gauge.harm
            && *harm != Harm::Stall
            && !(*harm == Harm::Late && was_missed)
    };
    let others = survey.damaged[0].report.counted_harms().into_iter().filter(is_cost);
    let costs = others
        .filter(|harm| has_risen(&pairs, *harm))
        .map(|harm| effect(harm, &|_, it| it.report.amount(harm)));
    let remedy = Remedy {
        change: change.name(lab.variant()),
        topics: change.topics(lab.variant()),
        mode: gauge.mode,
        effect: effect(gauge.harm, &|before, trial| gauge.whole_after(before, trial)),
        rest: effect(gauge.harm, &|before, trial| gauge.amount_after(before, trial)).after,
        seeds: pairs.len(),
        costs: costs.collect(),
        p99_rise_ms: p99_rise(lab, &text, scenario)?,
        caveats: change.caveats(lab.variant()),
        scenario: text,
    };
    Ok(Tested::Helps(Box::new(remedy)))
}

/// Whether some damage rose by more than a quarter on most seeds. Lost records count on a
/// single seed.
fn has_risen(pairs: &[[Rc<Trial>; 2]], harm: Harm) -> bool {
    let amounts =
        || pairs.iter().map(|pair| pair.each_ref().map(|trial| trial.report.amount(harm)));
    let is_new = matches!(harm, Harm::Lost | Harm::UnreadableRecords)
        && amounts().all(|[before, _]| before == 0)
        && amounts().any(|[_, after]| after > 0);
    is_new || amounts().filter(|[before, after]| after * 4 > before * 5).count() * 2 > pairs.len()
}

/// The rise of the producers' p99 latency on an ordinary day, in milliseconds. A twentieth more
/// counts as noise.
fn p99_rise(lab: &mut Lab<'_>, name: &str, changed: Scenario) -> Result<u64, Spent> {
    let mut p99 = Vec::new();
    for (name, mut scenario) in [("", lab.scenario.clone()), (name, changed)] {
        let has_faults = !std::mem::take(&mut scenario.variants[0].faults).is_empty();
        let trial = lab.trial(
            &format!("{name}{}", if has_faults { " without faults" } else { "" }),
            lab.seed,
            &scenario,
        )?;
        p99.push(trial.report.produce_latency_ms.map(|latency| latency.p99));
    }
    // A producer with acks=0 waits for nothing. One whose sends all fail has no latency to compare
    // with.
    let waits_for_none = lab.trials.values().any(|trial| !trial.report.unavailable_measured);
    Ok(match (p99[0].or(waits_for_none.then_some(0.0)), p99[1]) {
        (Some(before), Some(after)) if after > before * 1.05 => (after - before).ceil() as u64,
        _ => 0,
    })
}
