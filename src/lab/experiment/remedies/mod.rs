//! Searches for a change with which a scenario reaches its goal on every seed.
//!
//! 1. The changes that the run suggests are tried alone. Most fail on the first seed.
//! 2. A change that has helped, or that has only moved the harm, is extended by those that its own
//!    run suggests.
//! 3. Last resorts follow, and then changes that nothing in the run suggests.
//! 4. If none reaches the goal, the closest runs on all seeds.
//!
//! `guards` rejects a change that only seems to help, and `price` measures what it costs.

mod confirmation;
mod guards;
mod price;

use std::cmp::Reverse;
use std::sync::Arc;

use faultline_explain::Harm;
use faultline_scenario::{CommitStyle, Side, Variant};
use faultline_statement::Mode;
use faultline_statement::words::Language;
use faultline_timeline::Metric;
use faultline_verdict::{
    Causes, Factor, FullSizeRun, Goal, JudgedRun, Occurrence, Remedy, RemedyKind, TriedChange,
};
use itertools::Itertools as _;

use crate::candidates::{self, Candidate, Candidates, Rank};
use crate::copy::ChosenCopy;
use crate::edit::{Change, Edited, File, Place, without_repeats};
use crate::goal;
use crate::guarantees::{Expected, Guarantee};
use crate::lab::{Budget, Difference, Lab, Plan, Spent, Trial, cost};
use crate::survey::Survey;

/// A fix has reached the goal on at least this many seeds.
const SEEDS: usize = 10;

/// A change combines at most this many candidates.
const PARTS_MAX: usize = 3;

/// Each stage extends at most this many changes.
const EXTENDED_MAX: usize = 4;

/// At most this many changes run at full size, or on all seeds although they miss the goal.
const FINALISTS_MAX: usize = 3;

/// The changes that a search may try.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Changes {
    None,
    OfClients,
    All,
}

/// The run for which a remedy is wanted.
pub(crate) struct Subject<'a> {
    pub file: &'a File<'a>,
    pub report: &'a JudgedRun,
    pub lead: &'a Occurrence,
    pub goal: Goal,
    /// The copy on which the trials run, if the scenario is large.
    pub copy: Option<&'a ChosenCopy>,
    pub changes: Changes,
}

pub(crate) struct Found {
    /// The best is first.
    pub trials: Vec<TriedChange>,
    pub remedy: Option<Remedy>,
    /// It is an error if the search has not reached its end.
    pub progress: Result<(), Spent>,
}

pub(crate) fn find(
    lab: &mut Lab<'_>,
    subject: &Subject<'_>,
    survey: &Survey,
    causes: &Causes,
) -> Found {
    let full_size_runs = (lab.budget().events / cost(subject.report).max(1)) as usize;
    let mut search = Search {
        seeds: seeds(lab, survey),
        goal: subject.copy.map_or(subject.goal, |copy| copy.goal),
        expected: Expected::of(subject.report),
        full_size_runs: full_size_runs.min(FINALISTS_MAX),
        lab,
        subject,
        survey,
        attempts: Vec::new(),
        best: None,
    };

    search.lab.reserve(search.lab.budget().part(1, 6));
    let mut progress = search.try_all_stages(causes);
    search.lab.reserve(Budget::NONE);
    if search.best.is_none() {
        progress = progress.and(search.choose_closest());
    }

    if search.has_fix() {
        progress = Ok(());
    }
    let trials = search.rows();
    Found { trials, remedy: search.best.map(|(_, remedy)| remedy), progress }
}

/// The seeds on which a fix has to reach the goal. Those that have failed come first.
fn seeds(lab: &Lab<'_>, survey: &Survey) -> Vec<u64> {
    let sampled = survey.samples().map(|trial| trial.seed());
    let failed = lab.sweep.failed_seeds.iter().copied().take(SEEDS);
    let first_ten = (0..SEEDS as u64).map(|step| lab.sweep.first_seed.wrapping_add(step));
    without_repeats(sampled.chain(failed).chain(first_ten))
}

/// One change, and its trials so far.
struct Attempt {
    /// The candidates that it combines.
    parts: Vec<Change>,
    change: Change,
    /// The attempt that it extends.
    parent: Option<usize>,
    /// Nothing in the run says why it should help, so it must prove more.
    is_unrelated: bool,
    /// People wrongly expect it to help.
    is_expected: bool,
    weakens_guarantee: bool,
    edited: Edited,
    plan: Plan,
    /// One for each of the first seeds.
    trials: Vec<Arc<Trial>>,
    passed: usize,
    /// Its run with the load of the file, if the others had that of a small copy.
    full_size: Option<JudgedRun>,
    /// Its metrics would mislead, so it has no row.
    is_rejected: bool,
    is_extended: bool,
}

struct Search<'s, 'a> {
    lab: &'s mut Lab<'a>,
    subject: &'s Subject<'s>,
    survey: &'s Survey,
    /// The goal in the scenario of the lab.
    goal: Goal,
    seeds: Vec<u64>,
    expected: Expected,
    /// The runs that are left for changes which have helped on a small copy.
    full_size_runs: usize,
    attempts: Vec<Attempt>,
    /// The best remedy so far, with the index of its attempt.
    best: Option<(usize, Remedy)>,
}

impl<'s> Search<'s, '_> {
    fn try_all_stages(&mut self, causes: &Causes) -> Result<(), Spent> {
        let candidates = self.candidates();
        let (last_resorts, suggested): (Vec<_>, Vec<_>) =
            candidates.suggested().into_iter().partition(|it| it.rank == Rank::LastResort);

        let mut first = Vec::new();
        if needs_defect(causes) {
            first = candidates::without_defects();
        }
        first.extend(changes_of(suggested));
        for stage in [first, changes_of(last_resorts)] {
            if !self.is_settled() {
                self.try_each(stage, None, false)?;
                self.extend_attempts()?;
            }
        }

        // People expect these to help, so their rows are worth a run.
        let false_remedies = self.subject.lead.mode.map_or(&[][..], Mode::false_remedies);
        let first = changes_of(candidates.each(false_remedies)).into_iter().next();
        if let Some(attempt) = first.and_then(|change| self.new_attempt(vec![change], None, true)) {
            self.run(Attempt { is_expected: true, ..attempt })?;
        }

        // A defect needs a rare order of events, which many changes would dodge.
        if !self.is_settled() && !is_defect(self.subject.lead) {
            self.try_each(candidates.unrelated(), None, true)?;
        }
        Ok(())
    }

    /// The candidates of the run under test.
    fn candidates(&self) -> Candidates<'s> {
        let Subject { file, report, lead, goal, .. } = *self.subject;
        let others = self.survey.damaged.iter().map(|trial| &trial.report).collect();
        let limit = goal::time_limit(goal);
        Candidates { variant: file.variant(), run: report, lead, limit, others }
    }

    fn has_fix(&self) -> bool {
        self.best.as_ref().is_some_and(|(_, remedy)| remedy.kind == RemedyKind::Fix)
    }

    /// Whether a search needs no further stage. Hardly any change ends all waiting, so a wait that
    /// the file does not forbid is settled once a plain change has halved it.
    fn is_settled(&self) -> bool {
        let halves = |attempt: &Attempt| {
            let before = self.survey.amount(&self.lab.original);
            let after = goal::amount(self.goal, &attempt.trials[0].report);
            !attempt.weakens_guarantee
                && !attempt.is_rejected
                && after.is_some_and(|after| after * 2 <= before)
        };
        let is_any_wait = !self.goal.must_pass && self.goal.harm.is_time();
        self.has_fix() || (is_any_wait && self.attempts.iter().any(halves))
    }

    /// Tries each change after those of a `parent`, until one is a fix for longer faults too.
    fn try_each(
        &mut self,
        mut changes: Vec<Change>,
        parent: Option<usize>,
        is_unrelated: bool,
    ) -> Result<(), Spent> {
        // A setting of a client is preferred, because another way to commit needs a new program.
        if self.subject.changes == Changes::OfClients {
            changes.sort_by_key(|change| change.edits.iter().any(|edit| !edit.is_property()));
        }

        let earlier = parent.map_or(Vec::new(), |index| self.attempts[index].parts.clone());
        let chains = changes.into_iter().map(|change| [&earlier[..], &[change]].concat());
        let mut waiting = Vec::new();
        for parts in chains {
            waiting.extend(self.new_attempt(parts, parent, is_unrelated));
        }

        while !waiting.is_empty() {
            let seed = self.seeds[0];
            self.lab.prepare(waiting.iter().map(|attempt| (attempt.plan.clone(), seed)));
            self.run(waiting.remove(0))?;

            let is_lasting = |(_, best): &(usize, Remedy)| !best.needs_short_faults;
            if self.has_fix() && (is_unrelated || self.best.as_ref().is_some_and(is_lasting)) {
                break;
            }
        }
        Ok(())
    }

    /// Returns `None` if the parts change nothing, contradict each other, or may not be tried.
    fn new_attempt(
        &self,
        parts: Vec<Change>,
        parent: Option<usize>,
        is_unrelated: bool,
    ) -> Option<Attempt> {
        let Subject { file, goal, copy, changes, .. } = *self.subject;
        let change = parts[1..].iter().try_fold(parts[0].clone(), |all, next| all.and(next))?;
        if changes == Changes::OfClients && !is_of_clients(&change) {
            return None;
        }

        let edited = file.edited(&change, goal.must_pass)?;
        let weakened = Guarantee::weakened(file.variant(), &edited.scenario.variants[0]);
        if weakened.iter().any(|it| is_unrelated || self.expected.relies_on(*it)) {
            return None;
        }

        let scenario = match copy {
            Some(copy) => copy.reduction.apply(&edited.scenario),
            None => edited.scenario.clone(),
        };
        Some(Attempt {
            parts,
            change,
            parent,
            is_unrelated,
            is_expected: false,
            weakens_guarantee: !weakened.is_empty(),
            plan: Plan { difference: Difference::Edited(edited.text.clone(), self.goal), scenario },
            edited,
            trials: Vec::new(),
            passed: 0,
            full_size: None,
            is_rejected: false,
            is_extended: false,
        })
    }

    /// Runs an attempt until it misses the goal on a seed. If it never does, it may be the remedy.
    fn run(&mut self, mut attempt: Attempt) -> Result<(), Spent> {
        let is_known = self.attempts.iter().any(|it| it.edited.text == attempt.edited.text);
        if is_known || (attempt.weakens_guarantee && self.best.is_some()) {
            return Ok(());
        }

        attempt.trials.push(self.lab.trial(&attempt.plan, self.seeds[0])?);
        self.attempts.push(attempt);
        let index = self.attempts.len() - 1;
        self.review(index);

        while self.has_passed_so_far(index) && self.attempts[index].trials.len() < self.seeds.len()
        {
            self.run_next_seed(index)?;
        }
        if !self.has_passed_so_far(index) {
            return Ok(());
        }

        // A later part can make an earlier one needless.
        let Attempt { parts, is_unrelated, .. } = &self.attempts[index];
        let (parts, is_unrelated) = (parts.clone(), *is_unrelated);
        for needless in 0..parts.len() - 1 {
            let mut fewer = parts.clone();
            fewer.remove(needless);
            if let Some(shorter) = self.new_attempt(fewer, None, is_unrelated) {
                self.run(shorter)?;
            }
        }
        if parts.len() > 1 && self.has_fix() {
            return Ok(());
        }
        self.judge(index)
    }

    fn run_next_seed(&mut self, index: usize) -> Result<(), Spent> {
        let attempt = &mut self.attempts[index];
        let seeds = &self.seeds[attempt.trials.len()..];
        self.lab.prepare_seeds(&attempt.plan, seeds.iter().copied());
        attempt.trials.push(self.lab.trial(&attempt.plan, seeds[0])?);
        self.review(index);
        Ok(())
    }

    /// Counts the latest trial of an attempt.
    fn review(&mut self, index: usize) {
        let attempt = &mut self.attempts[index];
        let after = attempt.trials.last().expect("it has run");
        if goal::is_met(self.goal, &after.report) {
            attempt.passed += 1;
        }
        if let Some(before) = self.survey.samples().find(|it| it.seed() == after.seed()) {
            attempt.is_rejected |= !guards::is_comparable(&attempt.change, before, after);
        }
    }

    fn has_passed_so_far(&self, index: usize) -> bool {
        let attempt = &self.attempts[index];
        !attempt.is_rejected && attempt.passed == attempt.trials.len()
    }

    /// Extends the most promising attempts by the changes that their own failing runs suggest.
    fn extend_attempts(&mut self) -> Result<(), Spent> {
        for _ in 0..EXTENDED_MAX {
            let promising = (0..self.attempts.len()).filter(|index| self.is_promising(*index));
            let Some(index) = promising.min_by_key(|index| self.rank(*index)) else { break };
            if self.is_settled() {
                break;
            }

            self.attempts[index].is_extended = true;
            let attempt = &self.attempts[index];
            let run = &attempt.trials.last().expect("it has run").report;
            let Some(lead) = self.lead_of(run) else { continue };

            let limit = goal::of(run).and_then(goal::time_limit);
            let variant = &attempt.edited.scenario.variants[0];
            let suggested =
                Candidates { variant, run, lead, limit, others: Vec::new() }.suggested();
            self.try_each(changes_of(suggested), Some(index), false)?;
        }
        Ok(())
    }

    /// The part of a changed run that keeps it from the goal.
    fn lead_of<'r>(&self, run: &'r JudgedRun) -> Option<&'r Occurrence> {
        if self.goal.must_pass {
            return run.first_occurrence();
        }
        run.modes.iter().find(|it| it.harm.name() == self.subject.lead.harm.name())
    }

    /// The run of an attempt's parent, or the unchanged one, on the first seed.
    fn before(&self, attempt: &Attempt) -> &JudgedRun {
        match attempt.parent {
            Some(parent) => &self.attempts[parent].trials[0].report,
            None => self.subject.copy.map_or(self.subject.report, |copy| &copy.report),
        }
    }

    /// Whether an attempt is nearer to the goal than its parent, or fails in another way.
    fn is_promising(&self, index: usize) -> bool {
        let attempt = &self.attempts[index];
        let is_open = !attempt.is_extended && !attempt.is_rejected && !attempt.is_unrelated;
        if !is_open || attempt.parts.len() == PARTS_MAX || self.has_passed_so_far(index) {
            return false;
        }

        let before = self.before(attempt);
        let after = &attempt.trials[0].report;
        let failure = |run| self.lead_of(run).map(|lead| (lead.harm.name(), &lead.name));
        self.has_gained(attempt, 3) || (attempt.passed == 0 && failure(before) != failure(after))
    }

    /// Whether an attempt passes more seeds than its parent, misses fewer expectations, or leaves
    /// at most so many `quarters` of the harm.
    fn has_gained(&self, attempt: &Attempt, quarters: u64) -> bool {
        let passed_before = attempt.parent.map_or(0, |parent| self.attempts[parent].passed);
        let runs = [self.before(attempt), &attempt.trials[0].report];
        let [unmet_before, unmet_after] = runs.map(|run| goal::unmet(self.goal, run).count());
        let [Some(before), Some(after)] = runs.map(|run| goal::amount(self.goal, run)) else {
            return false;
        };

        attempt.passed > passed_before
            || unmet_after < unmet_before
            || (before > 0 && after * 4 <= before * quarters)
    }

    /// The attempt that is nearest to the goal has the lowest rank.
    fn rank(&self, index: usize) -> impl Ord + use<> {
        let attempt = &self.attempts[index];
        let runs = || attempt.trials.iter().map(|trial| &trial.report);
        let unmet = runs().map(|run| goal::unmet(self.goal, run).count()).max();
        let amount = runs().map(|run| goal::amount(self.goal, run).unwrap_or(u64::MAX)).max();
        (attempt.weakens_guarantee, Reverse(attempt.passed), unmet, amount, index)
    }

    /// Makes a remedy of the first attempt that lowers the metric by a quarter on every seed.
    fn choose_closest(&mut self) -> Result<(), Spent> {
        // A client that restarts dies for as long as the run waits for it, so fewer deaths may only
        // mean a shorter run.
        if self.subject.lead.harm == Harm::FatalError {
            return Ok(());
        }

        // A further part must be worth it.
        let mut finalists = Vec::from_iter(0..self.attempts.len());
        finalists.retain(|index| {
            let attempt = &self.attempts[*index];
            self.has_fallen(attempt) && (attempt.parent.is_none() || self.has_gained(attempt, 2))
        });
        finalists.sort_by_key(|index| self.rank(*index));

        for index in finalists.into_iter().take(FINALISTS_MAX) {
            while self.has_fallen(&self.attempts[index])
                && self.attempts[index].trials.len() < self.seeds.len()
            {
                self.run_next_seed(index)?;
            }
            if self.has_fallen(&self.attempts[index]) {
                self.judge(index)?;
            }
            if self.best.is_some() {
                break;
            }
        }
        Ok(())
    }

    fn has_fallen(&self, attempt: &Attempt) -> bool {
        let mut pairs = self.survey.samples().zip(&attempt.trials);
        !attempt.is_rejected
            && pairs.all(|(before, after)| {
                guards::has_fallen(self.goal, self.survey.baseline(before), &after.report)
            })
    }

    /// Takes an attempt that has run on all seeds. It becomes the remedy, if the guards accept it
    /// and no better one is known.
    fn judge(&mut self, index: usize) -> Result<(), Spent> {
        let modes = self.candidates().modes();
        let Subject { file, lead, .. } = *self.subject;
        let attempt = &self.attempts[index];

        let costs = price::costs(lead.harm, self.goal, self.survey, &attempt.trials);
        let is_trade = attempt.weakens_guarantee
            || costs.iter().any(|cost| !price::is_fair(cost.damage, lead.harm));
        let is_refused =
            costs.iter().any(|cost| !cost.damage.is_time() && self.expected.limits(cost.damage));
        let is_accepted = !(is_trade && (is_refused || attempt.is_unrelated))
            && !attempt.trials.iter().any(|it| goal::breaks_file(self.subject.report, &it.report))
            && guards::Guards { goal: self.goal, harm: lead.harm, survey: self.survey, attempt }
                .accept(self.lab, &modes, &costs)?;
        if !is_accepted {
            self.attempts[index].is_rejected = true;
            return Ok(());
        }

        let Some(kind) = self.kind_at_full_size(index, is_trade)? else { return Ok(()) };
        if self.best.as_ref().is_some_and(|(_, best)| best.kind < kind) {
            return Ok(());
        }

        let attempt = &self.attempts[index];
        let is_timed = attempt.change.procedure.as_ref().is_some_and(|it| it.is_timed());
        let needs_short_faults = kind != RemedyKind::Closest
            && !is_timed
            && guards::fails_with_longer_faults(self.lab, self.goal, &attempt.plan)?;
        let is_better = |(_, best): &(usize, Remedy)| {
            (kind, needs_short_faults) < (best.kind, best.needs_short_faults)
        };
        if !self.best.as_ref().is_none_or(is_better) {
            return Ok(());
        }

        let mut caveats = attempt.change.caveats(file.variant());
        if stays_at_least_once(file.variant(), self.subject.report, lead.harm) {
            caveats.push("at-least-once");
        }

        let mut faults = attempt.trials.iter().flat_map(|trial| &trial.report.faults);
        let mut confirmation = None;
        if kind != RemedyKind::Closest && faults.all(|fault| fault.held_back.is_none()) {
            let change = attempt.edited.name.get(Language::English);
            let seed = self.subject.report.seed;
            confirmation = confirmation::of(&attempt.plan.scenario, self.goal, change, seed);
        }

        // A small copy has limits of its own, which the reader has never seen.
        let runs = match self.subject.copy {
            Some(_) => Vec::from_iter(&attempt.full_size),
            None => attempt.trials.iter().map(|trial| &trial.report).collect(),
        };
        let same_seed = runs.iter().find(|run| run.seed == self.subject.report.seed);
        let run = same_seed.map(|run| Box::new(JudgedRun::clone(run)));
        let unmet = runs.into_iter().flat_map(|run| goal::unmet(self.goal, run));
        let remedy = Remedy {
            kind,
            tried: self.row(attempt),
            set: attempt.edited.set.clone(),
            variant: attempt.edited.variant.clone(),
            unmet: unmet.max_by_key(|it| (it.has_failed(), it.excess())).cloned(),
            costs,
            latency_rise_ms: price::latency_rise_ms(self.lab, self.survey, &attempt.plan)?,
            needs_short_faults,
            caveats,
            confirmation,
            scenario: attempt.edited.text.clone(),
            run,
        };
        self.best = Some((index, remedy));
        Ok(())
    }

    /// The kind of remedy that an attempt is. If it has run on a small copy, it runs once at full
    /// size. Returns `None` if it does not help there.
    fn kind_at_full_size(
        &mut self,
        index: usize,
        is_trade: bool,
    ) -> Result<Option<RemedyKind>, Spent> {
        let Subject { report, goal, copy, .. } = *self.subject;
        let mut has_passed = self.has_passed_so_far(index);
        let attempt = &mut self.attempts[index];

        if copy.is_some() && attempt.full_size.is_none() && self.full_size_runs > 0 {
            self.full_size_runs -= 1;
            let difference = Difference::FullSize(Box::new(attempt.plan.difference.clone()));
            let plan = Plan { difference, scenario: attempt.edited.scenario.clone() };
            attempt.full_size = Some(self.lab.unpaid_trial(plan)?.report);
        }

        if let Some(run) = &attempt.full_size {
            if !guards::has_fallen(goal, report.metrics.total(goal.harm).amount, run) {
                return Ok(None);
            }
            has_passed &= goal::is_met(goal, run);
        }

        Ok(Some(match (has_passed, is_trade) {
            (true, false) => RemedyKind::Fix,
            (true, true) => RemedyKind::Trade,
            (false, _) => RemedyKind::Closest,
        }))
    }

    fn row(&self, attempt: &Attempt) -> TriedChange {
        let goal = self.subject.goal;
        let full_size = attempt.full_size.as_ref().map(|run| FullSizeRun {
            value: goal::value(goal, run),
            has_passed: goal::is_met(goal, run),
        });
        TriedChange {
            change: attempt.edited.name.clone(),
            worst: goal::worst(self.goal, attempt.trials.iter().map(|trial| &trial.report)),
            seeds: attempt.trials.len(),
            passed: attempt.passed,
            full_size,
            is_of_interest: !attempt.is_unrelated
                || attempt.is_expected
                || self.has_gained(attempt, 3),
        }
    }

    fn rows(&self) -> Vec<TriedChange> {
        let best = self.best.as_ref().map(|(index, _)| *index);
        let shown = (0..self.attempts.len()).filter(|index| !self.attempts[*index].is_rejected);

        // Changes without an effect differ only by chance, so they keep the order of their trials.
        let sorted = shown.sorted_by_key(|index| {
            let has_effect = self.has_gained(&self.attempts[*index], 3);
            (Some(*index) != best, !has_effect, has_effect.then(|| self.rank(*index)))
        });
        sorted.map(|index| self.row(&self.attempts[index])).collect()
    }
}

fn changes_of(candidates: Vec<Candidate>) -> Vec<Change> {
    candidates.into_iter().map(|candidate| candidate.change).collect()
}

fn needs_defect(causes: &Causes) -> bool {
    let Causes::Sets(sets) = causes else { return false };
    sets.iter().flatten().any(|it| matches!(it, Factor::Defect(_)))
}

/// Whether it is a bug or a known defect.
fn is_defect(lead: &Occurrence) -> bool {
    matches!(lead.harm, Harm::Rule(_, Some(_))) || lead.mode.and_then(Mode::defect).is_some()
}

/// Whether it changes only the clients that a scenario has, and keeps their libraries.
fn is_of_clients(change: &Change) -> bool {
    change.procedure.is_none()
        && change.alterations.is_empty()
        && change.edits.iter().all(|edit| {
            matches!(edit.place, Place::Producer | Place::Consumer)
                && !["clients", "client"].contains(&edit.key.as_str())
        })
}

/// No setting closes the window between the processing of a record and its commit. Only a
/// transaction does.
fn stays_at_least_once(variant: &Variant, run: &JudgedRun, harm: Harm) -> bool {
    let mut members = variant.consumers().filter_map(|(.., member)| member);
    matches!(harm, Harm::Duplicated | Harm::Reprocessed)
        && run.metrics.total(harm).cluster == Side::Source
        && run.metrics.shown(Metric::Reprocessed) > 0
        && members.any(|member| member.output.is_none() && member.commit != CommitStyle::Before)
}
