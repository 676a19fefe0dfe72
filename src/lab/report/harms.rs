//! Ranks the harm of a run. The headline, the accounts and the experiments all follow this one
//! list.

use faultline_judge::check::Anomaly;
use faultline_judge::{Damage, Finding};
use faultline_scenario::Variant;
use faultline_timeline::Figure;
use serde::Serialize;

use crate::{Harm, MirrorHarm, RunReport};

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

impl RunReport {
    /// The place of some harm in [`RunReport::harms`]. Harm that is not listed comes last.
    pub(crate) fn rank(&self, matches: impl Fn(Harm) -> bool) -> usize {
        self.harms.iter().position(|harm| matches(harm.kind)).unwrap_or(usize::MAX)
    }

    /// The harm that refutes the claim comes first, then a broken rule, then harm to records, and
    /// then waits.
    pub(crate) fn rank_harms(&self, variant: &Variant) -> Vec<Harmed> {
        use Harm::*;
        let rule = self.leading_rule().map(|finding| Rule(finding.rule, finding.ruling.severity()));
        let [paused, stalled, late] = [Paused, Stalled, Late].map(|harm| harm.amount(self));
        // A stall that is hardly longer than the time without writes is a part of the same outage.
        let mut waits =
            if stalled > paused * 3 / 2 { vec![Stalled, Paused] } else { vec![Paused, Stalled] };
        // A record that waited through a pause or a stall is late for that reason.
        if late > paused.max(stalled) * 3 / 2 {
            waits.insert(if stalled == 0 { 0 } else { waits.len() }, Late);
        }

        let mut kinds: Vec<Harm> = self.refuted_by().into_iter().chain(rule).collect();
        kinds.extend(MirrorHarm::ALL.map(Across));
        kinds.extend([Gone, Skipped, Unprocessed]);
        if stalled > LONG_STALL_MS {
            kinds.extend([waits[0], Stalled]);
        }
        // An application knows of its failed sends, so they lead only if they are many more.
        kinds.extend(
            (1..=Failed.amount(self) / 10).contains(&Repeated.amount(self)).then_some(Failed),
        );
        kinds.extend([Repeated, DeadLettered]);
        kinds.extend(rule.is_none().then_some(Rule(Damage::Anomaly(Anomaly::AbortedRead), None)));
        kinds.push(Failed);
        // An abort is how a user's program recovers. Its output shows whether that has worked.
        let aborts_on_purpose = !self.applications.is_empty()
            || variant.producers().any(|(_, load, _)| load.aborts.is_some());
        kinds.extend((!aborts_on_purpose).then_some(Aborted));
        kinds.push(Reordered);
        kinds.extend(self.is_deletion_harmful(variant).then_some(Deleted));
        kinds.extend(waits);

        let mut harms: Vec<Harmed> = Vec::new();
        for kind in kinds.into_iter().filter(|kind| kind.counts_in(self)) {
            let amount = kind.amount(self);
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
