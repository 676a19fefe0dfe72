//! Chooses the changes that are tried against a failure mode, and ranks those that help. If the
//! harm only moves to another mode, the preventions of that one are added.

mod measure;
mod obstacle;
pub mod wider;

use std::collections::{BTreeSet, VecDeque};

use faultline_explain::Harm;
use faultline_scenario::{CommitStyle, Scenario, Side};
use faultline_statement::Mode;
use faultline_timeline::Figure;
use faultline_verdict::{Causes, Effect, Experiment, Factor, Remedy, RemedyKind, Text, Untried};
use itertools::{Itertools as _, iproduct};
use measure::{Tested, measure};

use crate::candidates::{self, Candidate, Candidates, Rank};
use crate::edit::{Change, Edit, Place};
use crate::guarantees::{Expected, Guarantee};
use crate::lab::{Lab, Plan, Spent};
use crate::survey::Survey;

/// The most remedies for one kind of damage.
const REMEDIES_MAX: usize = 3;

/// Only so many of the first candidates are tried in pairs.
const PAIRED_MAX: usize = 6;

/// A chain of preventions has at most this many links.
const CHAIN_MAX: usize = 3;

/// A false remedy has to fail on this many seeds.
const FALSE_REMEDY_SEEDS: usize = 3;

const AT_LEAST_ONCE: &str = "at-least-once";

/// Whether a search is about the mode that leads the answer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Question,
    OtherHarm,
}

/// Returns the remedies for the damage of `survey`, the best first. Notes in `experiment` what did
/// not help. `text` is the file of the lab's scenario.
pub fn find(
    lab: &mut Lab<'_>,
    text: &str,
    survey: &Survey,
    expected: &Expected,
    priority: Priority,
    experiment: &mut Experiment,
) -> Vec<Remedy> {
    let candidates = Candidates::new(lab.variant(), survey);
    let mut search = Search {
        lab,
        text,
        survey,
        expected,
        priority,
        candidates,
        experiment,
        tried: Vec::new(),
        found: Vec::new(),
    };

    let mut stages = search.stages();
    while search.sufficient_remedies() == 0 {
        let Some(stage) = stages.pop_front() else { break };
        let chains = search.try_stage(stage);
        if !chains.is_empty() {
            stages.push_front(chains);
        }
    }

    if let Ok(false_remedy) = search.false_remedy() {
        search.experiment.false_remedy = false_remedy;
    }
    search.best()
}

/// The changed file and its plan, or `None` if the changed scenario is invalid or the same.
pub fn plan_of(scenario: &Scenario, text: &str, change: &Change) -> Option<(String, Plan)> {
    let (edited, changed) = change.apply(text, scenario)?;
    let plan = Plan::edited(scenario, &edited, changed);
    Some((edited, plan))
}

/// The guarantees that a change weakens, or `None` if it has no plan.
fn weakened_by(scenario: &Scenario, text: &str, change: &Change) -> Option<Vec<Guarantee>> {
    let (_, changed) = change.apply(text, scenario)?;
    Some(Guarantee::weakened(&scenario.variants[0], &changed.variants[0]))
}

/// Each change is first tried on the seed of the run under test.
fn prepare(lab: &mut Lab<'_>, text: &str, changes: &[Change]) {
    let scenario = lab.scenario;
    let seed = lab.original.seed();
    let plans = changes.iter().filter_map(|change| plan_of(scenario, text, change));
    lab.prepare(plans.map(|(_, plan)| (plan, seed)));
}

fn note_untried(lab: &Lab<'_>, experiment: &mut Experiment, change: &Change) {
    let nothing = Untried { limit: lab.limit(), has_causes: false, changes: Vec::new() };
    let untried = experiment.untried.get_or_insert(nothing);
    untried.limit = lab.limit();
    untried.changes.push(change.name(lab.variant()));
}

struct Search<'s, 'a> {
    lab: &'s mut Lab<'a>,
    text: &'s str,
    survey: &'s Survey,
    expected: &'s Expected,
    priority: Priority,
    candidates: Candidates<'s>,
    experiment: &'s mut Experiment,
    tried: Vec<Vec<Edit>>,
    found: Vec<(Change, Remedy)>,
}

impl Search<'_, '_> {
    /// The changes to try. A later stage is tried only if no earlier one has a sufficient remedy.
    fn stages(&self) -> VecDeque<Vec<Change>> {
        let gauge = self.survey.gauge;
        let modes = gauge.mode.into_iter().chain(gauge.with);
        let readers_wait = matches!(gauge.harm, Harm::Late | Harm::Stall | Harm::ReadDelay);

        let mut singles = Vec::new();
        let mut fallbacks = Vec::new();
        let mut packages = Vec::new();
        let mut last_resorts = Vec::new();
        for Candidate { rank, change } in self.candidates.against(modes) {
            // Producers and consumers share some modes, whose usual preventions are for producers.
            let is_for_readers = change.edits.iter().all(|it| it.place == Place::Consumer);
            match rank {
                Rank::Fallback if is_for_readers && readers_wait => singles.insert(0, change),
                Rank::Usual if change.is_combined() => packages.push(change),
                Rank::Usual => singles.push(change),
                Rank::Fallback => fallbacks.push(change),
                Rank::LastResort => last_resorts.push(change),
            }
        }

        let paired = &singles[..singles.len().min(PAIRED_MAX)];
        let pairs = paired.iter().array_combinations().filter_map(|[one, other]| one.and(other));
        let combined = pairs.chain(packages).collect();
        let last_pairs =
            iproduct!(&last_resorts, paired).filter_map(|(last, one)| one.and(last)).collect();

        let mut stages = VecDeque::from([singles, fallbacks, combined, last_resorts, last_pairs]);
        if self.needs_defect() {
            stages.push_front(candidates::without_defects());
        }
        stages
    }

    fn needs_defect(&self) -> bool {
        let Causes::Sets(sets) = &self.experiment.causes else { return false };
        sets.iter().flatten().any(|it| matches!(it, Factor::Defect(_)))
    }

    /// Tries changes until enough of them help. Returns the longer chains for those that have
    /// moved the harm to another mode.
    fn try_stage(&mut self, mut stage: Vec<Change>) -> Vec<Change> {
        stage.retain(|it| it.procedure.is_some() || !self.tried.contains(&it.edits));
        let stage = self.select(stage);

        let mut chains = Vec::new();
        for (nth, change) in stage.iter().enumerate() {
            prepare(self.lab, self.text, &stage[nth..]);

            let mut moved = BTreeSet::new();
            match measure(self.lab, self.text, self.survey, change, &mut moved) {
                Ok(Tested::Helps(remedy)) => self.note_remedy(change, *remedy),
                Ok(Tested::InVain) => {
                    self.note_in_vain(change);
                    self.note_next_obstacle(change);
                }
                Ok(Tested::TooWeak | Tested::MissesWaitingClient) => {
                    self.note_next_obstacle(change)
                }
                Ok(Tested::Postpones | Tested::Dodges | Tested::NotPossible) => {}
                Err(Spent) => note_untried(self.lab, self.experiment, change),
            }

            for next in self.candidates.against(moved) {
                if let Some(chain) = change.and(&next.change)
                    && chain.parts <= CHAIN_MAX
                {
                    chains.push(chain);
                }
            }

            let wanted = if change.is_combined() { 1 } else { REMEDIES_MAX };
            self.tried.push(change.edits.clone());
            if self.sufficient_remedies() >= wanted {
                break;
            }
        }
        chains
    }

    /// A trade is not tried if the file expects its guarantee. Once a trade has been found, no
    /// combination is tried that would be another.
    fn select(&mut self, changes: Vec<Change>) -> Vec<Change> {
        let has_trade = self.found.iter().any(|(_, it)| it.kind == RemedyKind::Trade);

        let mut wanted = Vec::new();
        for change in changes {
            let Some(weakened) = weakened_by(self.lab.scenario, self.text, &change) else {
                continue;
            };
            if weakened.iter().any(|it| self.expected.relies_on(*it)) {
                self.experiment.has_omitted_trades = true;
            } else if weakened.is_empty() || !change.is_combined() || !has_trade {
                wanted.push(change);
            }
        }
        wanted
    }

    /// Notes the mode that has taken over in the run under test, if a change has removed the first.
    fn note_next_obstacle(&mut self, change: &Change) {
        if self.experiment.next_obstacle.is_some() {
            return;
        }

        let (_, plan) = plan_of(self.lab.scenario, self.text, change).expect("it has run");
        let name = change.name(self.lab.variant());
        let Some(mut next) = obstacle::find(self.lab, self.survey, &plan, name) else { return };
        if self.priority == Priority::Question {
            let causes = &self.experiment.causes;
            next.also_needs =
                obstacle::further_faults(self.lab, self.survey, &plan, next.mode, causes);
        }
        self.experiment.next_obstacle = Some(next);
    }

    fn note_remedy(&mut self, change: &Change, remedy: Remedy) {
        let is_refused =
            |cost: &Effect| !cost.damage.is_time() && self.expected.limits(cost.damage);
        if remedy.kind == RemedyKind::Trade && remedy.costs.iter().any(is_refused) {
            return;
        }

        if self.priority == Priority::Question && self.is_sufficient(&remedy) {
            self.lab.wind_down();
        }

        // A combination is worth naming only if it does better than its parts.
        let is_first_of_kind = self.found.iter().all(|(_, it)| it.kind != remedy.kind);
        if !change.is_combined() || self.is_sufficient(&remedy) || is_first_of_kind {
            self.found.push((change.clone(), remedy));
        }
    }

    fn note_in_vain(&mut self, change: &Change) {
        if change.is_combined() {
            self.experiment.others_in_vain += 1;
            return;
        }

        // Nobody expects a remedy for the second mode, such as a timeout, to be enough.
        let gauge = self.survey.gauge;
        let name = change.name(self.lab.variant());
        if self.is_against(gauge.with, change) && !self.is_against(gauge.mode, change) {
            self.experiment.in_vain_for_second_mode.push(name);
            return;
        }

        self.experiment.in_vain.push(name);
        if self.is_advised(change) {
            self.experiment.refutes_advice = true;
        }
    }

    fn is_against(&self, mode: Option<Mode>, change: &Change) -> bool {
        self.candidates.against(mode).iter().any(|it| it.change == *change)
    }

    /// Whether the general advice against the mode recommends a change.
    fn is_advised(&self, change: &Change) -> bool {
        let advised = self.survey.gauge.mode.and_then(Mode::advised);
        self.candidates.each(advised.as_slice()).iter().any(|it| it.change == *change)
    }

    /// The first change that people wrongly expect to help, if the mode remains with it on every
    /// seed.
    fn false_remedy(&mut self) -> Result<Option<Text>, Spent> {
        let gauge = self.survey.gauge;
        let Some(mode) = gauge.mode else { return Ok(None) };

        for Candidate { change, .. } in self.candidates.each(mode.false_remedies()) {
            let Some((_, plan)) = plan_of(self.lab.scenario, self.text, &change) else { continue };

            let mut remains = true;
            let runs = self.survey.damaged.iter().take(FALSE_REMEDY_SEEDS);
            for (nth, before) in runs.clone().enumerate() {
                self.lab.prepare_seeds(&plan, runs.clone().skip(nth).map(|it| it.seed()));
                let after = self.lab.trial(&plan, before.seed())?;
                remains &= after.is_like(before) && gauge.amount(&after) * 2 > gauge.amount(before);
            }
            return Ok(if remains { Some(change.name(self.lab.variant())) } else { None });
        }
        Ok(None)
    }

    fn best(&self) -> Vec<Remedy> {
        let mut ranked = self.found.iter().collect_vec();
        if self.sufficient_remedies() > 0 {
            ranked.retain(|(_, remedy)| remedy.kind == RemedyKind::Fix);
        }
        ranked.sort_by_key(|(change, remedy)| {
            let has_price = !remedy.costs.is_empty() || !remedy.caveats.is_empty();
            (remedy.kind, !self.is_sufficient(remedy), !self.is_advised(change), has_price)
        });

        let mut best = ranked.iter().take(REMEDIES_MAX).map(|(_, it)| it.clone()).collect_vec();
        if self.stays_at_least_once() {
            for remedy in &mut best {
                remedy.caveats.push(AT_LEAST_ONCE);
            }
        }
        best
    }

    /// No setting closes the window between the processing of a record and its commit. Only a
    /// transaction does.
    fn stays_at_least_once(&self) -> bool {
        let Candidates { variant, run, harm, .. } = self.candidates;
        let mut members = variant.consumers().filter_map(|(.., member)| member);
        matches!(harm, Harm::Duplicated | Harm::Reprocessed)
            && run.figures.total(harm).cluster == Side::Source
            && run.figures.shown(Figure::Reprocessed) > 0
            && members.any(|member| member.output.is_none() && member.commit != CommitStyle::Before)
    }

    fn sufficient_remedies(&self) -> usize {
        self.found.iter().filter(|(_, remedy)| self.is_sufficient(remedy)).count()
    }

    /// Whether a remedy ends the search. It must be a fix that saves all records or halves a wait.
    fn is_sufficient(&self, remedy: &Remedy) -> bool {
        let Effect { damage, before, .. } = remedy.effect;

        // Offsets reach the target late and rounded, so a failover nearly always repeats some
        // records.
        let is_nearly_all = damage == Harm::Reprocessed
            && self.lab.original.report.figures.total(damage).cluster == Side::Target
            && remedy.rest * 5 <= before;
        (remedy.rest == 0 || damage.is_time() || is_nearly_all) && remedy.kind == RemedyKind::Fix
    }
}
