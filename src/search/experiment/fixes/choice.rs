//! Makes a fix of an attempt that has run on all seeds, and orders the rows of all attempts.

use std::cmp::Reverse;

use faultline_explanation::Harm;
use faultline_scenario::{CommitStyle, Side, Variant};
use faultline_timeline::Metric;
use faultline_verdict::{
    CalmPrice, Causes, CheckedRun, Confirmation, Effect, Fix, FixKind, FullSizeRun, TriedChange,
};
use itertools::Itertools as _;

use super::guards::{self, Guards};
use super::{Attempt, FailingRun, Reason, SEEDS, Search, confirmation, price, racks};
use faultline_trial::goal::{self, Progress};
use faultline_trial::lab::{Case, Spent};

/// At most this many changes run on all seeds although they miss the goal.
const FINALISTS_MAX: usize = 3;

impl Search<'_, '_> {
    /// The number of seeds on which an attempt has reached the goal.
    fn passed(&self, attempt: &Attempt) -> usize {
        attempt.runs().filter(|run| goal::is_met(self.goal, run)).count()
    }

    /// The attempt that is nearest to the goal has the lowest rank.
    pub(super) fn rank(&self, index: usize) -> impl Ord + use<> {
        let attempt = &self.attempts[index];
        let unmet = attempt.runs().map(|run| goal::unmet(self.goal, run).count()).max();
        let amounts = attempt.runs().map(|run| goal::amount(self.goal, run).unwrap_or(u64::MAX));
        (attempt.weakens_guarantee, Reverse(self.passed(attempt)), unmet, amounts.max(), index)
    }

    /// Makes a fix of the first attempt that lowers the metric by a quarter on every seed.
    pub(super) fn choose_closest(&mut self) -> Result<(), Spent> {
        // A client that restarts dies for as long as the run waits for it, so fewer deaths may only
        // mean a shorter run.
        if self.failing.lead.harm == Harm::FatalError {
            return Ok(());
        }

        let mut finalists = Vec::from_iter(0..self.attempts.len());
        finalists.retain(|index| {
            let attempt = &self.attempts[*index];
            !attempt.trials.is_empty() && self.has_fallen(attempt) && self.is_worth_it(attempt)
        });
        finalists.sort_by_key(|index| self.rank(*index));

        for index in finalists.into_iter().take(FINALISTS_MAX) {
            let index = self.drop_idle_parts(index)?;
            self.run_seeds(index, self.all_seeds(), Search::has_fallen)?;
            if self.has_fallen(&self.attempts[index]) {
                self.check(index)?;
            }
            if self.best.is_some() {
                break;
            }
        }
        Ok(())
    }

    fn has_fallen(&self, attempt: &Attempt) -> bool {
        !attempt.is_rejected
            && self.survey.paired_with(&attempt.trials).all(|(before, after)| {
                goal::has_fallen(self.goal, self.survey.baseline(before), &after.report)
            })
    }

    /// A further part must end the harm of its witness, or halve it. Parts that help only together
    /// count as one.
    fn is_worth_it(&self, attempt: &Attempt) -> bool {
        match attempt.reason {
            Reason::Suggested | Reason::Expected | Reason::Unrelated => true,
            Reason::Smaller => self.passed(attempt) >= SEEDS,
            Reason::Extends(_) if attempt.progress == Progress::Ended => true,
            Reason::Extends(earlier) if !self.has_fallen(&self.attempts[earlier]) => true,
            Reason::Extends(_) => {
                let (case, before) = self.witness(attempt.reason);
                let amount = |run| goal::amount(self.goal_in(case), run);
                let amounts = amount(before).zip(attempt.run(case).and_then(amount));
                amounts.is_some_and(|(before, after)| before > 0 && after * 2 <= before)
            }
        }
    }

    /// Takes an attempt that has run on all seeds. It becomes the fix, if the guards accept it
    /// and no better one is known.
    pub(super) fn check(&mut self, index: usize) -> Result<(), Spent> {
        let modes = self.candidates(&Causes::NotKnown).modes();
        let FailingRun { report, lead, .. } = *self.failing;
        let attempt = &self.attempts[index];

        let own_latency = report.own_latency();
        let costs = match own_latency {
            Some(latency) => {
                price::costs_on_own_links(self.lab, lead.harm, self.goal, &attempt.plan, latency)?
            }
            None => price::costs(lead.harm, self.goal, self.survey, &attempt.trials),
        };
        let calm = price::without_faults(self.lab, &attempt.plan, own_latency)?;
        let is_trade = attempt.weakens_guarantee
            || calm.is_trade()
            || costs.iter().any(|cost| !price::is_fair(cost, lead.harm));
        let is_refused =
            costs.iter().any(|cost| !cost.harm.is_time() && self.expected.limits(cost.harm));

        let guards = Guards { goal: self.goal, harm: lead.harm, survey: self.survey, attempt };
        let is_accepted = !(is_trade && (is_refused || attempt.is_unrelated))
            && !attempt.runs().any(|run| goal::breaks_file(report, run))
            && guards.accept(self.lab, &modes, &costs, &calm)?;
        if !is_accepted || self.only_postpones(index)? {
            self.attempts[index].is_rejected = true;
            return Ok(());
        }

        let Some(kind) = self.confirmed_kind(index, is_trade)? else { return Ok(()) };
        // Fewer repeated or reordered records are not worth a lost one.
        let begins_to_lose = costs.iter().any(|cost| cost.harm == Harm::Lost && cost.before == 0);
        if kind == FixKind::Closest && begins_to_lose && !lead.harm.is_time() {
            self.attempts[index].is_rejected = true;
            return Ok(());
        }
        if self.best.as_ref().is_some_and(|(_, best)| best.kind < kind) {
            return Ok(());
        }

        let needs_short_faults = kind != FixKind::Closest && self.needs_short_faults(index)?;
        let is_better = |(_, best): &(usize, Fix)| {
            (kind, needs_short_faults) < (best.kind, best.needs_short_faults)
        };
        if self.best.as_ref().is_none_or(is_better) {
            let fix = self.fix(&self.attempts[index], kind, costs, calm);
            self.best = Some((index, Fix { needs_short_faults, ..fix }));
        }
        Ok(())
    }

    /// Whether an attempt passes only because the run ends in time.
    pub(super) fn only_postpones(&mut self, index: usize) -> Result<bool, Spent> {
        let attempt = &self.attempts[index];
        Ok(attempt.has_passed_so_far()
            && guards::fails_with_longer_run(self.lab, self.goal, &attempt.plan)?)
    }

    pub(super) fn needs_short_faults(&mut self, index: usize) -> Result<bool, Spent> {
        let attempt = &self.attempts[index];
        if attempt.parts.procedure().is_some_and(|procedure| procedure.is_timed()) {
            return Ok(false);
        }
        guards::fails_with_longer_faults(self.lab, self.goal, &attempt.plan)
    }

    fn fix(&self, attempt: &Attempt, kind: FixKind, costs: Vec<Effect>, calm: CalmPrice) -> Fix {
        let FailingRun { file, report, lead, .. } = *self.failing;
        let changed = &attempt.edited.scenario.variants[0];
        let mut caveats = attempt.parts.change(file.variant()).caveats([file.variant(), changed]);
        if stays_at_least_once(changed, report, lead.harm) {
            caveats.push("at-least-once");
        }

        let original = &self.lab.original.report;
        let others =
            racks::in_other_racks(&attempt.parts, &attempt.plan, self.lab.variant(), original);
        if kind != FixKind::Closest && !others.is_empty() {
            caveats.push("any-rack");
        }

        // A small copy has limits of its own, which the reader has never seen.
        let runs = if self.failing.subject.needs_confirmation() {
            Vec::from_iter(attempt.run(Case::Confirmation))
        } else {
            attempt.runs().collect()
        };
        let same_seed = runs.iter().find(|run| run.seed == report.seed);
        let unmet = runs.iter().flat_map(|run| goal::unmet(self.goal, run));

        Fix {
            kind,
            tried: self.row(attempt),
            set: attempt.edited.set.clone(),
            variant: attempt.edited.variant.clone(),
            steps: attempt.parts.steps(&file.own),
            unmet: unmet.max_by_key(|it| (it.has_failed(), it.excess())).cloned(),
            costs,
            calm,
            needs_short_faults: false,
            caveats,
            confirmation: if kind == FixKind::Closest { None } else { self.confirmation(attempt) },
            scenario: attempt.edited.text.clone(),
            run: same_seed.map(|run| Box::new(CheckedRun::clone(run))),
        }
    }

    /// On Kafka no fault waits for `[tolerate]`, and only the small copy runs in reasonable time.
    fn confirmation(&self, attempt: &Attempt) -> Option<Confirmation> {
        let mut faults = attempt.runs().flat_map(|run| &run.faults);
        if faults.any(|fault| fault.held_back.is_some()) || self.first_case() == Case::Confirmation
        {
            return None;
        }

        let sides = [self.lab.scenario, &attempt.plan.scenario];
        confirmation::of(sides, self.goal, attempt.edited.name.as_str(), self.failing.report.seed)
    }

    /// The kind of fix that an attempt is. Returns `None` if it does not help in its confirmation.
    fn confirmed_kind(&mut self, index: usize, is_trade: bool) -> Result<Option<FixKind>, Spent> {
        let FailingRun { report, goal, subject, .. } = *self.failing;
        if subject.needs_confirmation() && self.lab.can_confirm() {
            self.run(index, Case::Confirmation)?;
        }

        let attempt = &self.attempts[index];
        let helps = match attempt.run(Case::Confirmation) {
            Some(run) => goal::has_fallen(goal, report.metrics.total(goal.harm).amount, run),
            // Other changes have used up the confirmations, and the seeds alone prove too little.
            None => !subject.needs_confirmation(),
        };
        if !helps {
            return Ok(None);
        }

        Ok(Some(match (attempt.has_passed_so_far(), is_trade) {
            (true, false) => FixKind::Fix,
            (true, true) => FixKind::Trade,
            (false, _) => FixKind::Closest,
        }))
    }

    fn row(&self, attempt: &Attempt) -> TriedChange {
        let goal = self.failing.goal;
        let full_size = attempt.run(Case::Confirmation).map(|run| FullSizeRun {
            value: goal::value(goal, run),
            has_passed: goal::is_met(goal, run),
        });
        TriedChange {
            change: attempt.edited.name.clone(),
            worst: goal::worst(self.goal, attempt.runs()),
            seeds: attempt.trials.len(),
            passed: self.passed(attempt),
            full_size,
            broken: self.other_broken_limit(attempt),
            is_of_interest: attempt.reason != Reason::Unrelated
                || attempt.progress != Progress::None,
        }
    }

    /// The limit that rejects an attempt whose own metric looks right.
    fn other_broken_limit(&self, attempt: &Attempt) -> Option<String> {
        let case = attempt.failure?;
        let (goal, run) = (self.goal_in(case), attempt.run(case)?);
        if goal::amount(goal, run) != Some(0) {
            return None;
        }
        goal::unmet(goal, run).find(|it| it.has_failed()).map(|it| it.subject())
    }

    /// The fix, and the changes that were tried alone.
    pub(super) fn rows(&self) -> Vec<TriedChange> {
        let best = self.best.as_ref().map(|(index, _)| *index);
        let is_shown = |index: &usize| {
            let attempt = &self.attempts[*index];
            let is_alone = !matches!(attempt.reason, Reason::Extends(_) | Reason::Smaller);

            // The larger form of the fix would look like a second one.
            let is_superseded = best.is_some()
                && attempt.has_passed_so_far()
                && best.is_some_and(|best| attempt.parts.includes(&self.attempts[best].parts));
            let has_result = !attempt.is_rejected && !attempt.trials.is_empty();
            Some(*index) == best || (is_alone && has_result && !is_superseded)
        };

        // Changes without an effect differ only by chance, so they keep the order of their trials.
        let sorted = (0..self.attempts.len()).filter(is_shown).sorted_by_key(|index| {
            let has_effect = self.attempts[*index].progress != Progress::None;
            (Some(*index) != best, !has_effect, has_effect.then(|| self.rank(*index)))
        });
        sorted.map(|index| self.row(&self.attempts[index])).collect()
    }
}

/// No setting closes the window between the processing of a record and its commit. Only a
/// transaction does.
fn stays_at_least_once(variant: &Variant, run: &CheckedRun, harm: Harm) -> bool {
    let mut members = variant.consumers().filter_map(|(.., member)| member);
    matches!(harm, Harm::Duplicated | Harm::Reprocessed)
        && run.metrics.total(harm).cluster == Side::Source
        && run.metrics.shown(Metric::Reprocessed) > 0
        && members.any(|member| member.output.is_none() && member.commit != CommitStyle::Before)
}
