//! What further seeds have shown, after a run that has passed.

use faultline_account::{Harm, Servers, Total};
use faultline_checker::Class;
use faultline_statement::Mode;
use faultline_world::sim::Latency;
use serde::Serialize;
use serde_json::json;

use crate::conclusion::Facts;
use crate::harms::rank;
use crate::{Check, CheckedRun, Conclusion, ExpectationReport, Obstacle, Text, Verdict};

/// The result of one variant on consecutive seeds.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct FurtherSeeds {
    /// The seeds that count, including that of the run itself.
    pub seeds: u64,
    /// The worst comes first. Waits are left out.
    pub harms: Vec<HarmOnSeeds>,
    /// The seeds whose run has panicked, or did not end in time.
    pub unfinished: Vec<u64>,
    /// The seeds that fail the file, which include those.
    pub failed: Vec<u64>,
    /// The limit to which some seed has come closest, or that it has exceeded most.
    pub closest: Option<ClosestSeed>,
}

/// The harm to records of one variant on slow links, which have more requests in flight.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct SlowLinks {
    /// The value of the key `latency`, such as `20ms..60ms`.
    pub latency: String,
    /// That of the file.
    #[serde(skip)]
    pub own_latency: Latency,
    /// The arguments of `--set` that give these runs.
    pub set: Vec<String>,
    /// The runs were made on a copy with fewer records.
    pub is_on_copy: bool,
    pub seeds: u64,
    /// The worst comes first.
    pub harms: Vec<HarmOnSeeds>,
    /// The seeds that fail the file.
    pub failed: Vec<u64>,
}

/// The highest value that any seed has for a limit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ClosestSeed {
    pub seed: u64,
    #[serde(flatten)]
    pub expectation: ExpectationReport,
}

/// A kind of harm that some seeds have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct HarmOnSeeds {
    pub harm: Harm,
    pub seeds: u64,
    /// The first of them. The next two fields describe its run.
    pub seed: u64,
    pub amount: u64,
    pub mode: Option<Mode>,
}

impl FurtherSeeds {
    /// Counts one seed. A run whose faults did not come, or came after all work, is no sign of
    /// safety. So it counts only if it fails for another reason.
    pub fn add(&mut self, run: &CheckedRun) {
        if has_failed(&run.conclusion) {
            self.failed.push(run.seed);
        } else if run.conclusion.verdict != Verdict::AsExpected {
            return;
        }
        if run.conclusion.verdict >= Verdict::Unfinished {
            self.unfinished.push(run.seed);
        }
        self.seeds += 1;
        self.add_expectations(run);

        let mut harms = run.harms.clone();
        harms.retain(|it| !it.kind.is_time());

        // An answer does not name these unasked, but their seed is not one without harm.
        let in_doubt = run.metrics.total(Harm::WrittenUnacknowledged);
        if harms.is_empty() && in_doubt.amount > 0 {
            harms.push(in_doubt);
        }

        for total in harms {
            if let Some(known) = self.harms.iter_mut().find(|it| it.harm == total.kind) {
                known.seeds += 1;
                continue;
            }

            let largest = run.modes.iter().find(|it| it.harm == total.kind);
            self.harms.push(HarmOnSeeds {
                harm: total.kind,
                seeds: 1,
                seed: run.seed,
                amount: total.amount,
                mode: largest.and_then(|it| it.mode),
            });
        }
        self.harms.sort_by_key(HarmOnSeeds::rank);
    }

    fn add_expectations(&mut self, run: &CheckedRun) {
        let expectations = &run.conclusion.expectations;

        // A failed expectation comes before the share of its limit that a value has reached.
        let closeness = |it: &ExpectationReport| {
            (it.has_failed(), it.actual.saturating_mul(1_000) / it.value.max(1))
        };
        let limits = expectations.iter().filter(|it| it.has_failed() || !it.is_positive);
        for expectation in limits.filter(|it| it.is_checked() && closeness(it) > (false, 0)) {
            let known = self.closest.as_ref().map(|closest| closeness(&closest.expectation));
            if Some(closeness(expectation)) > known {
                let expectation = expectation.clone();
                self.closest = Some(ClosestSeed { seed: run.seed, expectation });
            }
        }
    }
}

/// A limit that could not be checked does not pass.
fn has_failed(conclusion: &Conclusion) -> bool {
    let mut expectations = conclusion.expectations.iter();
    match conclusion.verdict {
        Verdict::AsExpected => false,
        Verdict::Unexpected if conclusion.is_only_unchecked => {
            let too_late = Check::Unchecked(Obstacle::FaultsTooLate);
            expectations.any(|it| !it.is_checked() && it.check != too_late)
        }
        Verdict::Unexpected if conclusion.is_as_written => true,
        Verdict::Unexpected => {
            expectations.any(|it| it.has_failed() && !it.is_positive)
                || conclusion.unexpected_defect().is_some()
        }
        Verdict::Unfinished | Verdict::Panicked => true,
    }
}

impl CheckedRun {
    /// Notes the further seeds of its variant. If it is one that has failed, it says how many have.
    pub fn add_seeds(&mut self, own_links: FurtherSeeds, slow_links: Option<SlowLinks>) {
        let mut fields = json!({ "failed": own_links.failed.len(), "tried": own_links.seeds });
        if let Some((slow, file)) = slow_links.as_ref().zip(self.saved_as.as_ref()) {
            fields["slow_failed"] = json!(slow.failed.len());
            fields["slow_tried"] = json!(slow.seeds);
            fields["latency"] = json!(slow.latency);
            fields["is_on_copy"] = json!(slow.is_on_copy);
            fields["file"] = json!(file);
            self.conclusion.problems.push(Text::say("problem-slow-links", fields));
        } else if self.conclusion.verdict != Verdict::AsExpected {
            self.conclusion.problems.push(Text::say("problem-seeds", fields));
        }

        self.further_seeds = Some(own_links);
        self.slow_links = slow_links;
    }

    /// The seeds that fail on the links of this failed run. Its own is among them.
    pub fn failed_seeds(&self) -> Vec<u64> {
        match (&self.saved_as, &self.slow_links, &self.further_seeds) {
            (Some(_), Some(slow), _) => slow.failed.clone(),
            (_, _, Some(further)) => further.failed.clone(),
            (_, _, None) => vec![self.seed],
        }
    }

    /// The latency of the user's file, if this run had slow links instead.
    pub fn own_latency(&self) -> Option<Latency> {
        self.saved_as.as_ref().and(self.slow_links.as_ref()).map(|slow| slow.own_latency)
    }
}

impl HarmOnSeeds {
    /// The worst harm has the lowest rank.
    pub fn rank(&self) -> usize {
        if let Harm::Rule(_, Some(Class::Bug)) = self.harm {
            return 0;
        }
        rank(self.harm).saturating_add(1)
    }
}

/// See [`CheckedRun::has_survived_faults`].
pub(crate) fn has_survived_faults(
    facts: &Facts<'_>,
    conclusion: &Conclusion,
    harms: &[Total],
) -> bool {
    let is_plain_simulation = facts.account.servers == Servers::Model
        && facts.account.variant.mirror.is_none()
        && facts.applications.is_empty();

    is_plain_simulation
        && !facts.faults.is_empty()
        && conclusion.is_complete
        && facts.metrics.counts.deleted == 0
        && facts.metrics.counts.written_unacknowledged == 0
        && !facts.checks.has_rewound()
        && harms.iter().all(|harm| harm.kind.is_time())
}
