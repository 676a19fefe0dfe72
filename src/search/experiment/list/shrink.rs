//! Drops each part of a list, and each topic and group of a part, that no failed run needs.

use faultline_fuzz::own::incidents::alike_topics;
use faultline_trial::Case;
use faultline_trial::goal::BrokenLimit;
use faultline_verdict::View;

use super::worst::are_worst;
use super::{List, Witness, broken, changed, play};
use crate::parts::{Parts, SUBJECTS_MAX};

impl List<'_> {
    /// A part is tried only on the runs that are likely to need it. So the smaller list must also
    /// repair the `saved` failures and those that have added a part. If one of them fails, all
    /// parts are tried again, and on that run too.
    pub(super) fn shrink(&mut self, saved: &[&Case]) {
        let is_decisive = |witness: &Witness| {
            witness.goal.is_some() || witness.trial.cases().iter().any(|it| saved.contains(&it))
        };
        let mut decisive = Vec::from_iter(0..self.witnesses.len());
        decisive.retain(|index| is_decisive(&self.witnesses[*index]));

        let whole = self.parts.clone();
        let worst = &are_worst(&Vec::from_iter(self.witnesses.iter().map(|it| &it.trial)));
        loop {
            self.drop_needless_parts(worst);
            let variant = self.file.variant();
            if self.parts.change(variant) == whole.change(variant) {
                break;
            }

            let fails =
                |index: &usize| !self.witnesses[*index].newly_broken(&self.parts).is_empty();
            let has_failed = self.workers.map(&decisive, fails);
            let Some(place) = has_failed.iter().position(|has_failed| *has_failed) else { break };

            // It says nothing about a limit that it breaks with the whole list too.
            let witness = &mut self.witnesses[decisive.remove(place)];
            let broken_anyway = witness.newly_broken(&whole);
            witness.remaining.extend(broken_anyway.into_iter().map(|limit| limit.name));
            witness.judges_all_parts = true;
            self.parts = whole.clone();
        }
        self.earlier_witnesses = self.witnesses.len();
    }

    /// The witnesses of a later round have the earlier list, so they can only judge its new parts.
    /// They also show that the earlier runs have missed some need, so those parts stay wide.
    /// A topic or a group that no run needs then has no limit as its reason.
    fn drop_needless_parts(&mut self, worst: &[bool]) {
        // A part may be there only because a later one requires it, as idempotence does `acks=all`.
        for nth in (0..self.parts.len()).rev() {
            if self.parts[nth].case < self.earlier_witnesses {
                continue;
            }

            let fewer = self.parts.without(nth);
            let Some((witness, limits)) = self.first_to_fail(&fewer, nth, None, worst) else {
                self.parts = fewer;
                continue;
            };
            if self.earlier_witnesses == 0 {
                self.parts[nth].case = witness;
                self.parts[nth].limits = limits;
            }
            self.drop_needless_subjects(nth, worst);
        }
    }

    fn drop_needless_subjects(&mut self, nth: usize, worst: &[bool]) {
        let variant = self.file.variant();
        let subjects = self.parts[nth].subjects(variant);

        // One topic stands for those that are like it, so they need the part together.
        let sets = alike_topics(variant);
        let set_of = |subject: &View| match subject {
            View::Topic(name) => sets.iter().position(|it| it.iter().any(|it| *it.name == **name)),
            _ => None,
        };
        let is_alike = |one: &View, other: &View| {
            one == other || (set_of(one).is_some() && set_of(one) == set_of(other))
        };

        let is_first = |own: &&View| subjects.iter().find(|it| is_alike(it, own)) == Some(own);
        for subject in subjects.iter().filter(is_first).take(SUBJECTS_MAX) {
            let alike = || subjects.iter().filter(|other| is_alike(subject, other));
            let without = |parts: Parts<usize>, it: &View| parts.without_subject(nth, *it, variant);
            let Some(fewer) = alike().try_fold(self.parts.clone(), without) else { continue };
            let limits = match self.first_to_fail(&fewer, nth, Some(*subject), worst) {
                Some((_, limits)) => limits,
                None if self.earlier_witnesses > 0 => Vec::new(),
                None => {
                    self.parts = fewer;
                    continue;
                }
            };
            self.parts[nth].of_subjects.extend(alike().map(|it| (*it, limits.clone())));
        }
    }

    /// A witness that breaks some limit only with `fewer` parts, and those limits. It plays the
    /// witness of the `nth` part, the `worst` others that have broken its limits, if need be for
    /// one `subject`, and those that judge all parts.
    fn first_to_fail(
        &self,
        fewer: &Parts<usize>,
        nth: usize,
        subject: Option<View>,
        worst: &[bool],
    ) -> Option<(usize, Vec<BrokenLimit>)> {
        // No further check follows for a subject of a later round. So each limit counts, also one
        // that is broken elsewhere, as the producer of a stage can break it in its input.
        let part = &self.parts[nth];
        let is_last_check = self.earlier_witnesses > 0 && subject.is_some();

        let is_alike = |&index: &usize| {
            let witness = &self.witnesses[index];
            let is_likely =
                worst[index] && (is_last_check || witness.has_broken(&part.limits, subject));
            index != part.case && (is_likely || witness.judges_all_parts)
        };
        let mut likely = vec![part.case];
        likely.extend((0..self.witnesses.len()).filter(is_alike));

        // The first one mostly decides, so it needs no company.
        let (first, others) = likely.split_at(1);
        let mut batches = [first].into_iter().chain(others.chunks(self.workers.jobs()));
        let witnesses = &self.witnesses;
        batches.find_map(|batch| {
            let new = self.workers.map(batch, |index| witnesses[*index].newly_broken(fewer));
            batch.iter().copied().zip(new).find(|(_, limits)| !limits.is_empty())
        })
    }
}

impl Witness {
    /// Whether it has broken a limit on the same metric as one of these, in a topic or a group.
    fn has_broken(&self, limits: &[BrokenLimit], subject: Option<View>) -> bool {
        let report = self.trial.report();
        let mut failed = report.conclusion.expectations.iter().filter(|it| it.has_failed());
        failed.any(|failed| {
            let value =
                subject.zip(failed.metric).and_then(|(it, of)| report.metrics.get_in(it, of));
            let is_same = |limit: &BrokenLimit| limit.name.split(' ').next() == Some(failed.name);
            limits.iter().any(is_same)
                && value.is_none_or(|value| !failed.compare.holds(value, failed.value))
        })
    }

    fn newly_broken(&self, parts: &Parts<usize>) -> Vec<BrokenLimit> {
        let (trial, _) = play(&self.trial, &changed(self.trial.subject(), parts));
        let new = broken(&trial).into_iter().filter(|name| !self.remaining.contains(name));
        new.map(|name| BrokenLimit { name, is_on_records: false }).collect()
    }
}
