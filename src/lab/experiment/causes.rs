//! Finds the smallest sets of faults and defects that still do some damage.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use faultline_fuzz::shrink::without;
use faultline_protocol::defect::Asked;
use faultline_report::{Causes, Effect, Factor};
use faultline_scenario::{Scenario, When};

use super::{Lab, Spent, Survey, Trial};

/// The most sets that are named.
const SETS_MAX: usize = 3;

/// A cause is enough if it does more than this fraction of the damage.
const REST_MIN: u64 = 10;

type Factors = BTreeSet<Factor>;

/// Finds the causes of the damage of a run, which has `asked` for some defects.
/// The trace links the faults at the indexes `linked` to that damage.
/// Also returns the further faults without which it would be at most half as large.
pub fn find(
    lab: &mut Lab<'_>,
    survey: &Survey,
    linked: &BTreeSet<usize>,
    asked: &Asked,
) -> Result<(Causes, Vec<Factor>), Spent> {
    let all = factors(lab, survey, asked);
    let is_linked = |factor: &Factor| {
        !matches!(
            factor,
            Factor::Fault(number) if !linked.contains(&(number - 1))
        )
    };
    let suspects: Factors = all.iter().copied().filter(is_linked).collect();
    let mut search = Search { lab, survey, all: &all, rest_min: REST_MIN };
    if search.does_damage(&Factors::new())? {
        return Ok((Causes::Sets(vec![Vec::new()]), search.worsening(&suspects, &Factors::new())?));
    }
    if !search.does_damage(&suspects)? {
        return Ok((Causes::NotKnown, Vec::new()));
    }
    let mut sets = vec![search.smallest(suspects.clone(), &Factors::new())?];
    // Another set that is enough lacks a member of each set that is known.
    let mut spared = Factors::new();
    while let Some(member) =
        sets.iter().flatten().copied().find(|it| sets.len() < SETS_MAX && !spared.contains(it))
    {
        spared.insert(member);
        let mut rest = suspects.clone();
        rest.remove(&member);
        for known in &sets {
            if let Some(other) = known.last().filter(|_| known.is_subset(&rest)) {
                rest.remove(other);
            }
        }
        if search.does_damage(&rest)? {
            // A part of a known set may do the damage now and then by a race, which any further
            // fault would seem to cause.
            let other = search.smallest(rest, &Factors::new())?;
            if sets.iter().all(|known| known.is_disjoint(&other))
                || search.does_damage_on(&other, 0.9)?
            {
                sets.push(other);
            }
        }
    }
    sets.sort();
    let worsening = search.worsening(&suspects, &sets.iter().flatten().copied().collect())?;
    Ok((Causes::Sets(sets.into_iter().map(Vec::from_iter).collect()), worsening))
}

/// The mean damage of each set alone, beside that of all factors together.
pub fn alone(
    lab: &mut Lab<'_>,
    survey: &Survey,
    sets: &[Vec<Factor>],
    asked: &Asked,
) -> Result<Vec<Effect>, Spent> {
    let (all, gauge) = (factors(lab, survey, asked), survey.gauge);
    let mut search = Search { lab, survey, all: &all, rest_min: REST_MIN };
    let mean = |trials: &[Rc<Trial>]| {
        trials.iter().map(|trial| gauge.amount(trial)).sum::<u64>().div_ceil(trials.len() as u64)
    };
    let of_set = |set: &Vec<Factor>| {
        let set = set.iter().copied().collect();
        let trials = survey
            .damaged
            .iter()
            .map(|before| search.trial(&set, before))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Effect { damage: gauge.harm, before: mean(&survey.damaged), after: mean(&trials) })
    };
    sets.iter().map(of_set).collect()
}

fn factors(lab: &Lab<'_>, survey: &Survey, asked: &Asked) -> Factors {
    // A defect that no decision has reached changes nothing.
    let defects = lab.variant().cluster.defects.iter().filter(|defect| asked.contains(*defect));
    let faults = survey.damaged[0].pinned.keys().map(|index| Factor::Fault(index + 1));
    defects.map(|defect| Factor::Defect(defect.name())).chain(faults).collect()
}

struct Search<'s, 'a> {
    lab: &'s mut Lab<'a>,
    survey: &'s Survey,
    all: &'s Factors,
    /// Damage counts as still there while it is above this fraction of what it was.
    rest_min: u64,
}

impl Search<'_, '_> {
    /// The suspects that, beyond its causes, the damage needs to be more than half as large as it
    /// was.
    fn worsening(&mut self, suspects: &Factors, causes: &Factors) -> Result<Vec<Factor>, Spent> {
        self.rest_min = 2;
        if suspects == causes || self.does_damage(causes)? || !self.does_damage(suspects)? {
            return Ok(Vec::new());
        }
        Ok(Vec::from_iter(&self.smallest(suspects.clone(), causes)? - causes))
    }

    /// Leaves out every member that the damage does not need, except those that are `fixed`. Halves
    /// go first, so that many members cost few runs.
    fn smallest(&mut self, mut set: Factors, fixed: &Factors) -> Result<Factors, Spent> {
        let mut size = set.len().div_ceil(2).max(1);
        loop {
            for chunk in Vec::from_iter((&set - fixed).into_iter().rev()).chunks(size) {
                let rest = &set - &Factors::from_iter(chunk.iter().copied());
                if self.does_damage(&rest)? {
                    set = rest;
                }
            }
            if size == 1 {
                return Ok(set);
            }
            size = size.div_ceil(2);
        }
    }

    /// Whether the damage occurs with only these factors. It does not if it is absent on all seeds
    /// on which it recurs. If it remains on only a few, its share has fallen further than chance
    /// explains, and it does not either.
    fn does_damage(&mut self, kept: &Factors) -> Result<bool, Spent> {
        self.does_damage_on(kept, 1.0 / 3.0)
    }

    /// Whether the damage stays on this share of the seeds on which chance would leave it.
    fn does_damage_on(&mut self, kept: &Factors, share: f64) -> Result<bool, Spent> {
        let (gauge, seeds) = (self.survey.gauge, self.survey.damaged.len());
        let needed = ((seeds as f64 * (1.0 - self.survey.chance) * share) as usize).max(1);
        if kept == self.all {
            return Ok(true);
        }
        let mut stays = 0;
        for before in &self.survey.damaged {
            let after = self.trial(kept, before)?;
            stays += usize::from(gauge.amount(&after) * self.rest_min > gauge.amount(before));
            if stays >= needed {
                break;
            }
        }
        Ok(stays >= needed)
    }

    /// Repeats a run with only some factors. The faults hit the same machines as before. A fault
    /// whose condition no longer comes true begins at the same time as before.
    fn trial(&mut self, kept: &Factors, before: &Trial) -> Result<Rc<Trial>, Spent> {
        let (mut scenario, seed): (Scenario, u64) = (self.lab.scenario.clone(), before.report.seed);
        let variant = &mut scenario.variants[0];
        let is_left_out = |factor: Factor| self.all.contains(&factor) && !kept.contains(&factor);
        let defects = variant
            .cluster
            .defects
            .iter()
            .filter(|defect| !is_left_out(Factor::Defect(defect.name())));
        variant.cluster.defects = defects.collect();
        for (index, fault) in &before.pinned {
            variant.faults[*index] = fault.clone();
        }
        let is_kept = |index: &usize| {
            kept.contains(&Factor::Fault(index + 1)) && before.pinned.contains_key(index)
        };
        let (stay, gone): (Vec<usize>, Vec<usize>) = (0..variant.faults.len()).partition(is_kept);
        variant.faults = without(&variant.faults, &gone, &before.fired);
        let trial = self.lab.trial(&format!("{kept:?}"), seed, &scenario)?;
        let mut is_late = false;
        for (place, fault) in scenario.variants[0].faults.iter_mut().enumerate() {
            let fired = stay
                .get(place)
                .and_then(|index| before.fired.iter().find(|fired| fired.index == *index));
            if let Some(fired) = fired.filter(|_| {
                !trial.pinned.contains_key(&place) && !matches!(fault.when, When::At(_))
            }) {
                (fault.when, fault.after, is_late) =
                    (When::At(Duration::from_nanos(fired.at.as_nanos())), Duration::ZERO, true);
            }
        }
        if is_late {
            self.lab.trial(&format!("{kept:?} at fixed times"), seed, &scenario)
        } else {
            Ok(trial)
        }
    }
}
