//! The stories of failed sends, and of what the judge's checks have found.

use std::cmp::Reverse;

use faultline_judge::check::{Anomaly, Evidence, Jump};
use faultline_judge::{Cause, Rule, Ruling, Subject, Violation};
use faultline_statement::{Fact, Role};
use faultline_trace::{OperationError, TraceKind};
use faultline_world::name::Name;
use indexmap::IndexMap;

use crate::story::Story;
use crate::{Explanation, Harm, Run};

/// The story of a broken rule shows at most this many earlier changes of its partition, and as many
/// faults.
const CHANGES_MAX: usize = 4;

impl Run<'_> {
    /// Tells the first send to each partition that ended with each error, the most frequent error
    /// first.
    pub(crate) fn errors(&self) -> impl Iterator<Item = Explanation> {
        let mut all: IndexMap<(Name, OperationError, bool), (usize, u64, u64)> = IndexMap::new();
        for (at, event) in self.trace.numbered() {
            if let TraceKind::Failed { partition, error, value }
            | TraceKind::Unknown { partition, error, value } = event.what
                && !matches!(error, OperationError::NotAwaited | OperationError::Aborted)
            {
                all.entry((partition, error, matches!(event.what, TraceKind::Failed { .. })))
                    .or_insert((at, value, 0))
                    .2 += 1;
            }
        }
        all.sort_by_key(|_, (.., sends)| Reverse(*sends));
        all.into_iter().filter_map(|((partition, _, is_certain), (ended, value, sends))| {
            let mut story = Story::new(
                self,
                if is_certain { Harm::Failed } else { Harm::Unconfirmed },
                partition,
            )
            .about(Some(value), None);
            story.life(
                &self.send(partition, value, ended)?,
                self.judge().copies_of(&partition, value).first(),
            );
            story.failure(ended);
            story.told.same_fate.records = sends;
            Some(story.end())
        })
    }

    /// Tells one case of an anomaly other than a loss.
    pub(crate) fn tell_anomaly(
        &self,
        anomaly: Anomaly,
        case: &Evidence,
        ruling: Ruling,
    ) -> Explanation {
        let mut story =
            Story::new(self, Harm::from(anomaly), Name::of(case.key().unwrap_or_default()))
                .about(None, crate::cases::offset_of(case));
        story.say(
            Role::Subject,
            Fact::CheckFailed {
                check: anomaly.name().to_owned(),
                detail: case.to_string(),
                demand: None,
            },
        );
        story.evidence(anomaly, case);
        story.allowed(ruling);
        story.end()
    }

    /// Tells the first violation of each rule in each place. `is_wanted` chooses the rules.
    pub(crate) fn violations(&self, is_wanted: impl Fn(Rule) -> bool) -> Vec<Explanation> {
        let mut all: IndexMap<_, Explanation> = IndexMap::new();
        for violation in
            self.outcome.violations.iter().filter(|violation| is_wanted(violation.rule))
        {
            let place = violation.subject.partition().map_or(violation.subject, Subject::from);
            let known = all.entry((violation.rule, place, violation.ruling.severity()));
            known.or_insert_with(|| self.tell_violation(violation)).same_fate.records += 1;
        }
        all.into_values().collect()
    }

    fn tell_violation(
        &self,
        Violation { rule, event, subject, breach, ruling, .. }: &Violation,
    ) -> Explanation {
        let (at, mut story) =
            (event.0, Story::new(self, Harm::from(*rule), subject.to_string().into()));
        let (check, demand) = (rule.name().to_owned(), Some(rule.sentence().to_owned()));
        story.say(Role::Subject, Fact::CheckFailed { check, detail: breach.to_string(), demand });
        if let Some(partition) = subject.partition() {
            story.partition = partition.name;
            story.steps(
                self.states(partition.name, at + 1)
                    .iter()
                    .skip(1)
                    .rev()
                    .take(CHANGES_MAX)
                    .map(|it| it.from.event),
            );
        }
        story.steps(self.faults(at).rev().take(CHANGES_MAX).map(|(at, ..)| at));
        if matches!(rule, Rule::StuckConsumer | Rule::Unreadable | Rule::StuckTransaction) {
            story.open_transaction(self.period(at, at));
        }
        story.allowed(ruling.clone());
        story.end()
    }
}

impl Story<'_, '_> {
    /// Adds the ruling. Without another chain, it follows the change of the partition that the
    /// ruling names.
    fn allowed(&mut self, ruling: Ruling) {
        let event = ruling.allowance().filter(|_| !self.told.is_known).map(|it| it.event());
        let needs_event = ruling.cause() == Some(Cause::RetryOvertaken);
        let is_change = |at: &usize| {
            self.run.state(self.partition, at + 1).is_some_and(|it| it.from.event == *at)
        };
        self.follow_all(event.flatten().map(|it| it.0).filter(is_change));
        self.ruled(ruling);
        // An allowance without an event is a setting that promises nothing. A batch still needs a
        // reason to be late.
        self.told.is_known |= event == Some(None) && !needs_event;
    }

    fn evidence(&mut self, anomaly: Anomaly, case: &Evidence) -> Option<()> {
        match case {
            Evidence::Duplicate(case) => {
                let value = *self.told.value.insert(case.value.as_u64()?);
                let second = case
                    .offsets
                    .iter()
                    .take(2)
                    .filter_map(|at| self.stored(value, Some(*at)))
                    .max_by_key(|copy| copy.event)?;
                self.told.offset = Some(second.offset.0);
                self.sent_again(value, &second);
            }
            Evidence::InconsistentOffsets(case) => {
                let copies = case
                    .values
                    .iter()
                    .take(2)
                    .filter_map(|value| self.stored(value.as_u64()?, Some(case.offset)));
                let first = copies.min_by_key(|copy| copy.batch.leader_epoch)?;
                self.fate(&first);
            }
            Evidence::AbortedRead(case) => {
                let value = *self.told.value.insert(case.value.as_u64()?);
                let copy = self.stored(value, case.offset)?;
                self.transaction_of(self.run.send(self.partition, value, copy.event.0)?.sent);
            }
            Evidence::Jump(Jump { values, offsets, .. })
                if matches!(anomaly, Anomaly::NonmonotonicSend | Anomaly::IntNonmonotonicSend) =>
            {
                (self.told.value, self.told.offset) = (values[0].as_u64(), offsets[0]);
                let [older, newer] =
                    [0, 1].map(|nth| self.stored(values[nth].as_u64()?, offsets[nth]));
                if older?.event < newer?.event {
                    _ = self.fate(&older?)
                } else {
                    self.sent_again(values[0].as_u64()?, &older?)
                }
            }
            Evidence::Jump(jump) if anomaly != Anomaly::IntSendSkip => self.jump(jump)?,
            _ => {}
        }
        Some(())
    }

    /// Tells why a consumer went from one record to another that does not follow it.
    fn jump(&mut self, jump: &Jump) -> Option<()> {
        let (run, reader) = (self.run, self.run.outcome.timeline.client(jump.process)?);
        let after =
            |operation: &u64| Some(run.outcome.history.get(*operation as usize)?.after_event);
        let (from, until) = (after(jump.operations.first()?)?, after(jump.operations.last()?)?);
        self.told.value = jump.values[1].as_u64();
        let mut own =
            run.own(self.partition, from..until + 1).filter(|(at, _)| run.machine(*at) == reader);
        if !self.follow_all(
            own.find(|(_, what)| matches!(what, TraceKind::PositionReset { .. })).map(|(at, _)| at),
        ) {
            let read = run.copy(self.partition, jump.values[0].as_u64()?, jump.offsets[0])?;
            run.fate(self.partition, &read).event().filter(|lost| *lost <= until)?;
            self.fate(&read);
        }
        Some(())
    }
}
