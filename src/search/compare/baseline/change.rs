//! Tells a change from chance.
//!
//! Any edit of a file shifts the timing of its runs. So a size has changed only if three seeds
//! agree, and a limit is newly broken only if the old file keeps it on all its seeds.

use faultline_fuzz::own::incidents::Incident;
use faultline_scenario::Expectation;
use faultline_verdict::{Metric, Text, Verdict};
use indexmap::IndexSet;
use itertools::Itertools as _;
use serde::Serialize;

use super::sample::{Reading, Sample, Witness};
use super::situation::Situation;
use crate::{Measure, Standing};

/// So many seeds must agree on the direction of a change.
pub(super) const SEEDS: u64 = 3;

/// A wait has changed if it differs by a tenth, and by so much.
const WAIT_MS_MIN: u64 = 1_000;

/// The latency without faults is a few whole milliseconds, so one of them can be rounding.
const LATENCY_MS_MIN: u64 = 2;

/// The worst comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Only the new file breaks the limit, or only it leaves the limit unchecked.
    Breaks,
    /// Both break it, and the new one by clearly more.
    BrokenWorse,
    Worse,
    /// It is worse without faults, or in a deployment.
    Price,
    Better,
    /// Both break the limit, and the new one by clearly less.
    BrokenLess,
    FailsAlike,
}

impl Kind {
    pub fn fails(self) -> bool {
        self <= Kind::BrokenWorse
    }
}

/// One measure in one situation.
#[derive(Clone, Debug, Serialize)]
pub struct Change {
    pub kind: Kind,
    pub incident: Incident,
    /// A clause such as "a rack loses power".
    pub when: Text,
    #[serde(flatten)]
    pub measure: Measure,
    pub before: Side,
    pub after: Side,
    pub seeds: u64,
    /// The limit that one of the files has not kept.
    #[serde(skip)]
    pub limit: Option<Expectation>,
    /// The problem of a run that has failed for [another reason](super::OTHER_FAILURE).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<Text>,
    /// The worst run of the new file.
    #[serde(skip)]
    pub witness: Option<Witness>,
}

impl Change {
    fn is_like(&self, other: &Change) -> bool {
        let course = |it: &Change| (it.kind, it.before.standing, it.after.standing);
        self.measure.metric == other.measure.metric && course(self) == course(other)
    }
}

/// The results of one file.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Side {
    /// The worst value if only one file keeps the limit, and otherwise the median of three seeds.
    pub value: Option<u64>,
    pub standing: Standing,
    /// The seeds on which it has not kept the limit.
    pub failed_seeds: usize,
}

/// The samples of the old and the new file, for each seed.
#[derive(Default)]
pub(super) struct Samples(Vec<[Sample; 2]>);

/// A limit that only one of the files has broken so far.
#[derive(PartialEq, Eq)]
pub(super) struct Doubt {
    measure: Measure,
    is_of_new_file: bool,
}

/// The readings of one measure in one file, for each seed.
struct Series<'a> {
    measure: &'a Measure,
    readings: Vec<Option<&'a Reading>>,
}

impl Samples {
    pub fn seeds(&self) -> u64 {
        self.0.len() as u64
    }

    pub fn extend(&mut self, further: Vec<[Sample; 2]>) {
        self.0.extend(further);
    }

    /// The verdict of a run of the new file that has panicked or has not finished.
    pub fn breakdown(&self) -> Verdict {
        self.0.iter().filter_map(|[_, new]| new.breakdown).max().unwrap_or(Verdict::AsExpected)
    }

    /// Whether the first seed gives a reason to play the others.
    pub fn may_differ(&self) -> bool {
        self.series()
            .iter()
            .any(|[old, new]| old.standing() != new.standing() || shift(old, new).is_some())
    }

    /// Each doubt comes with the pair of its worst run.
    pub fn doubts(&self) -> Vec<(Doubt, usize)> {
        let mut open = Vec::new();
        let is_paired = self.0.iter().any(|[old, _]| !old.readings.is_empty());
        for [old, new] in self.series() {
            let is_only_new = !is_paired || (old.measure.part().is_some() && old.worst().is_none());
            let is_of_new_file = new.standing() > old.standing();
            let worse = if is_of_new_file { &new } else { &old };
            if old.standing() != new.standing()
                && !is_only_new
                && let Some(worst) = worse.worst()
            {
                let doubt = Doubt { measure: old.measure.clone(), is_of_new_file };
                open.push((doubt, worst.witness.pair));
            }
        }
        open
    }

    /// A change of the whole run is left out if some topic or group has the same one.
    pub fn changes(&self, situation: &Situation) -> Vec<Change> {
        let all =
            self.series().into_iter().filter_map(|both| change(both, situation)).collect_vec();
        let is_repeated = |whole: &Change| {
            let mut parts = all.iter().filter(|other| other.measure.part().is_some());
            whole.measure.part().is_none() && parts.any(|part| part.is_like(whole))
        };
        all.iter().filter(|change| !is_repeated(change)).cloned().collect()
    }

    fn series(&self) -> Vec<[Series<'_>; 2]> {
        let measures = self.0.iter().flatten().flat_map(|sample| sample.readings.keys());
        let measures = IndexSet::<_>::from_iter(measures).into_iter();
        let measures = measures.sorted_by_key(|it| (it.group.clone(), it.topic.clone()));
        let both = measures.map(|measure| {
            [0, 1].map(|side| {
                let readings = self.0.iter().map(|samples| samples[side].readings.get(measure));
                Series { measure, readings: readings.collect() }
            })
        });
        both.collect()
    }
}

impl Series<'_> {
    fn worst(&self) -> Option<&Reading> {
        self.readings.iter().flatten().copied().rev().max_by_key(|it| it.gravity(self.measure))
    }

    fn standing(&self) -> Standing {
        self.worst().map_or(Standing::Kept, |worst| worst.standing)
    }

    fn failures(&self) -> usize {
        self.readings.iter().flatten().filter(|it| it.standing != Standing::Kept).count()
    }

    /// The values of the seeds that have played all pairs. `None` if one of them has none.
    fn values(&self) -> Option<Vec<u64>> {
        let first = self.readings.iter().take(SEEDS as usize);
        first.map(|reading| reading.and_then(|reading| reading.value)).collect()
    }

    fn median(&self) -> Option<u64> {
        let values = self.values()?;
        values.iter().copied().sorted().nth(values.len() / 2)
    }
}

fn kind_of(old: &Series<'_>, new: &Series<'_>, situation: &Situation) -> Option<Kind> {
    let is_kept = new.standing() == Standing::Kept;
    if new.standing() != old.standing() {
        // A rule that the new file keeps has no reading, and neither has a part that it has lost.
        let is_gone = new.worst().is_none() && old.measure.part().is_some();
        return match (is_kept, is_gone) {
            (false, _) => Some(Kind::Breaks),
            (true, false) => Some(Kind::Better),
            (true, true) => None,
        };
    }

    match (new.standing(), shift(old, new)) {
        (Standing::Kept, Some(Kind::Worse)) if situation.shows_price() => Some(Kind::Price),
        (Standing::Kept, shift) => shift,
        (Standing::Broken, Some(Kind::Worse)) => Some(Kind::BrokenWorse),
        (Standing::Broken, Some(_)) => Some(Kind::BrokenLess),
        (Standing::Broken, None) | (Standing::Unchecked, _) => Some(Kind::FailsAlike),
    }
}

fn change([old, new]: [Series<'_>; 2], situation: &Situation) -> Option<Change> {
    let kind = kind_of(&old, &new, situation)?;
    let shows_worst = old.standing() != new.standing() || kind == Kind::FailsAlike;
    let [before, after] = [&old, &new].map(|series| Side {
        value: if shows_worst { series.worst().and_then(|it| it.value) } else { series.median() },
        standing: series.standing(),
        failed_seeds: series.failures(),
    });
    Some(Change {
        kind,
        incident: situation.incident,
        when: situation.clause.clone(),
        measure: new.measure.clone(),
        before,
        after,
        seeds: new.readings.len() as u64,
        limit: [&new, &old].into_iter().find_map(|series| series.worst()?.limit.clone()),
        reason: [&new, &old].into_iter().find_map(|series| series.worst()?.reason.clone()),
        witness: new.worst().map(|worst| worst.witness.clone()),
    })
}

/// [`Kind::Worse`] or [`Kind::Better`], if the size of a measure has clearly changed.
fn shift(old: &Series<'_>, new: &Series<'_>) -> Option<Kind> {
    let measure = new.measure;
    let grows = has_grown(measure, &old.values()?, &new.values()?);
    let falls = has_grown(measure, &new.values()?, &old.values()?);
    if !grows && !falls {
        return None;
    }
    Some(if grows == (measure.badness(1) > 0) { Kind::Worse } else { Kind::Better })
}

/// Both lists have a value for each seed.
fn has_grown(measure: &Measure, before: &[u64], after: &[u64]) -> bool {
    let [low, high] = [before, after].map(|it| it.iter().copied().sorted().collect_vec());
    let [from, to] = [&low, &high].map(|sorted| sorted[sorted.len() / 2]);
    if !before.iter().zip(after).all(|(before, after)| before < after) {
        return false;
    }

    // A count depends on the very moment of a fault, so it scatters far more than a wait.
    let growth = to - from;
    if !measure.is_time() {
        return low.last() < high.first() && growth * 3 >= to;
    }

    let is_latency = measure.metric == Metric::Latency.name();
    growth * 10 >= to && growth >= if is_latency { LATENCY_MS_MIN } else { WAIT_MS_MIN }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_grows_only_if_all_seeds_agree_and_it_grows_by_enough() {
        for (metric, before, after, is_growth) in [
            ("stall", [10_000, 20_000, 30_000], [12_000, 23_000, 31_000], true),
            ("stall", [10_000, 20_000, 30_000], [50_000, 50_000, 29_000], false),
            ("stall", [50_000, 50_000, 50_000], [54_000, 54_000, 54_000], false),
            ("stall", [100, 100, 100], [900, 900, 900], false),
            ("latency", [2, 2, 2], [3, 3, 3], false),
            ("latency", [2, 2, 2], [50, 50, 50], true),
            ("lost", [0, 0, 0], [1, 1, 2], true),
            ("lost", [1, 5, 30], [9, 20, 40], false),
        ] {
            let measure = Measure { metric: metric.to_owned(), ..Measure::default() };
            assert_eq!(has_grown(&measure, &before, &after), is_growth, "{metric} {after:?}");
        }
    }
}
