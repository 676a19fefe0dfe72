//! Measures and ranks the harm of a run. The headline, the accounts and the experiments all follow
//! this one list.

use faultline_explain::Explanation;
use faultline_judge::check::Anomaly;
use faultline_judge::{Cause, Damage, Finding};
use faultline_scenario::Variant;
use faultline_timeline::Figure;
use faultline_timeline::groups::LATE;
use serde::Serialize;

use crate::{Harm, RunReport, TopicReport};

/// A group that stands still for longer is worse than repeats. A member that crashes holds its
/// group up for about its session timeout of 45 s, and then its repeats are the news.
const LONG_STALL_MS: u64 = 60_000;

/// One kind of harm that a run has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Harmed {
    pub kind: Harm,
    /// Milliseconds if the kind [is a time](Harm::is_time), and otherwise records or cases.
    pub amount: u64,
}

/// The kinds that count after a failover. No client sees what else happens on the source.
const AFTER_FAILOVER: [Harm; 7] = {
    use Harm::*;
    [Lost, Skipped, Unprocessed, Reprocessed, MirrorAborted, MirrorDuplicated, Failed]
};

impl TopicReport {
    /// Whether the topic has some harm. `None` if that is not counted by topic.
    pub fn has(&self, harm: Harm) -> Option<bool> {
        use Harm::*;
        let is_counted = matches!(
            harm,
            Lost | UnreadableRecords
                | Deleted
                | Skipped
                | DeadLettered
                | Duplicated
                | Reprocessed
                | Failed
                | WriteOutage
        );
        is_counted.then(|| harm.figure().and_then(|figure| self.figure(figure)) > Some(0))
    }
}

impl RunReport {
    /// The amount of some harm: its figure, if that is high enough to matter.
    pub fn amount(&self, harm: Harm) -> u64 {
        let found = |is_meant: &dyn Fn(&Finding) -> bool| -> u64 {
            self.findings.iter().filter(|it| is_meant(it)).map(|it| it.count).sum()
        };
        match harm {
            Harm::Rule(rule, severity) => {
                found(&|it| it.rule == rule && it.ruling.severity() >= severity)
            }
            // A leader that loses records gives their offsets to later ones. That is no reordering.
            Harm::Reordered => self.shown(Figure::OutOfOrder).max(found(&|it| {
                use Cause::{NewProducerEpoch, RetryOvertaken};
                it.rule == Anomaly::NonmonotonicSend.into()
                    && matches!(it.ruling.cause(), Some(RetryOvertaken | NewProducerEpoch))
            })),
            Harm::Stall => self.consumers.stalled().map_or(0, |stall| stall.unread_ms),
            // The time before the group's start does not count, because no remedy changes it.
            Harm::Late => {
                self.consumers.latest().map_or(0, |(_, wait)| wait.lasted.as_millis() as u64)
            }
            Harm::CommitOutage => Some(self.shown(Figure::CommitOutage))
                .filter(|ms| u128::from(*ms) > LATE.as_millis())
                .unwrap_or(0),
            _ => harm.figure().map_or(0, |figure| self.shown(figure)),
        }
    }

    /// The kinds of harm that count in this run, the worst first. Without the result across both
    /// clusters of a mirror, the source was not read either.
    pub fn counted_harms(&self) -> Vec<Harm> {
        match &self.failover {
            None if self.has_mirror => Vec::new(),
            None => Harm::ALL.to_vec(),
            Some(_) if self.has_failed_over() => AFTER_FAILOVER.to_vec(),
            Some(_) => [&Harm::OF_MIRROR[..], &Harm::ALL].concat(),
        }
    }

    /// Whether some harm of this run happened between two clusters.
    pub fn is_across(&self, harm: Harm) -> bool {
        match harm {
            Harm::Rule(..) => false,
            Harm::Reprocessed => self.failover.as_ref().is_some_and(|it| it.repeated > Some(0)),
            _ => self.has_failed_over() || Harm::OF_MIRROR.contains(&harm),
        }
    }

    /// Whether a story tells some harm of this run.
    pub fn is_told_by(&self, harm: Harm, story: &Explanation) -> bool {
        story.tells(harm) && story.is_across == self.is_across(harm)
    }

    /// The place of some harm in [`RunReport::harms`]. Harm that is not listed comes last.
    pub(crate) fn rank(&self, matches: impl Fn(Harm) -> bool) -> usize {
        self.harms.iter().position(|harm| matches(harm.kind)).unwrap_or(usize::MAX)
    }

    /// The harm that fails an expectation comes first, then a failed check, then harm to records,
    /// and then waits.
    pub(crate) fn rank_harms(&self, variant: &Variant) -> Vec<Harmed> {
        use Harm::*;
        let rule = self.leading_rule().map(|finding| Rule(finding.rule, finding.ruling.severity()));
        let [paused, stalled, late] = [WriteOutage, Stall, Late].map(|harm| self.amount(harm));
        // A stall that is hardly longer than the write outage is a part of the same outage.
        let mut waits = if stalled > paused * 3 / 2 {
            vec![Stall, WriteOutage]
        } else {
            vec![WriteOutage, Stall]
        };
        // A record that waited through a pause or a stall is late for that reason.
        if late > paused.max(stalled) * 3 / 2 {
            waits.insert(if stalled == 0 { 0 } else { waits.len() }, Late);
        }

        let mut kinds: Vec<Harm> = self.unexpected_harm().into_iter().chain(rule).collect();
        let counted = self.counted_harms();
        kinds
            .extend(counted.iter().filter(|harm| self.has_failed_over() || self.is_across(**harm)));
        kinds.extend([Lost, UnreadableRecords, Skipped, Unprocessed]);
        if stalled > LONG_STALL_MS {
            kinds.extend([waits[0], Stall]);
        }
        // An application knows of its failed sends, so they lead only if they are many more.
        kinds.extend((1..=self.amount(Failed) / 10).contains(&self.repeated()).then_some(Failed));
        kinds.extend((self.amount(Reprocessed) > self.amount(Duplicated)).then_some(Reprocessed));
        kinds.extend([Duplicated, Reprocessed, DeadLettered]);
        kinds.extend(rule.is_none().then_some(Rule(Damage::Anomaly(Anomaly::AbortedRead), None)));
        kinds.push(Failed);
        // An abort is how a user's program recovers. Its output shows whether that has worked.
        let aborts_on_purpose = !self.applications.is_empty()
            || variant.producers().any(|(_, load, _)| load.aborts.is_some());
        kinds.extend((!aborts_on_purpose).then_some(Aborted));
        kinds.push(Reordered);
        kinds.extend(self.is_deletion_harmful(variant).then_some(Deleted));
        kinds.extend(waits);

        let is_on_source = counted.contains(&WriteOutage);
        let counts = |kind: &Harm| match kind {
            Rule(_, Some(_)) => true,
            Rto => self.has_mirror,
            _ => is_on_source || counted.contains(kind),
        };
        let mut harms: Vec<Harmed> = Vec::new();
        for kind in kinds.into_iter().chain([CommitOutage]).filter(counts) {
            // Failed commits are the cause of most other harm that they come with.
            if kind == CommitOutage && !harms.is_empty() {
                continue;
            }
            let amount = self.amount(kind);
            match harms.iter_mut().find(|harm| harm.kind.name() == kind.name()) {
                Some(listed) => *listed = Harmed { kind, amount },
                None if amount > 0 => harms.push(Harmed { kind, amount }),
                None => {}
            }
        }
        harms
    }

    /// The broken rule that explains the other harm: the bug that lost most records, or another bug
    /// or known defect. A rule that the settings break counts only if no unprocessed records show
    /// what it means.
    fn leading_rule(&self) -> Option<&Finding> {
        let mut bugs = self.findings.iter().filter(|finding| finding.ruling.is_bug());
        let loss = bugs.clone().filter(|bug| bug.rule.is_loss()).max_by_key(|bug| bug.count);
        let broken = self
            .broken_rule()
            .filter(|rule| rule.ruling.severity().is_some() || self.counts.unprocessed == 0);
        loss.or(broken.filter(|rule| rule.ruling.is_bug())).or(bugs.next()).or(broken)
    }

    /// Deleting records is the job of retention, unless they were old on arrival or a group has
    /// missed them unnoticed.
    fn is_deletion_harmful(&self, variant: &Variant) -> bool {
        let is_missed = self.consumers.partitions.iter().any(|of| of.missed > 0)
            && self.shown(Figure::Skipped) == 0;
        is_missed || variant.producers().any(|(_, load, _)| load.timestamp_offset_ms < 0)
    }
}
