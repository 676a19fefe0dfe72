//! Plays a scenario on Apache Kafka and on the model, and compares the two by [`agreement`].

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_run_report::files::{self, Keep, Kept};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::{CheckedRun, Divergence, ModelRange, OnModel, Text};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{SavedScenario, Scenario};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::agreement::{self, Agreement, KafkaTrial, Metric, REAL_RUNS, Seen, Tolerance};
use crate::decisions::Decisions;
use crate::nodes::{Placement, Played, Software, imitate, placement, play};

/// The number of seeds of the model with which a real run is compared. They have its replicas.
pub const SEEDS: usize = 20;

/// Each seed of the model idles this much longer before its workloads. Together they cover ten
/// seconds, which is the period at which Kafka looks for transactions that have timed out.
const IDLE_STEP: Duration = Duration::from_millis(530);

/// The real side of a comparison.
#[derive(Clone, Copy)]
pub struct Bench<'a> {
    pub software: &'a Software,
    /// Receives a line of progress.
    pub say: &'a (dyn Fn(&str) + Sync),
}

/// The result for one variant.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    #[serde(flatten)]
    pub agreement: Agreement,
    pub metrics: Vec<Metric>,
    /// The first divergence of each real run that has one.
    pub divergences: Vec<Divergence>,
    /// The topics with new partitions that Kafka placed at random, so that they were not compared.
    pub unplaced: Vec<String>,
    /// The numbers of seeds on the model and on Kafka.
    pub seeds: usize,
    pub real_runs: usize,
    /// The directory with the reports and logs of the real runs, if there were any.
    pub files: Option<PathBuf>,
    #[serde(skip)]
    ranges: Vec<ModelRange>,
}

impl Comparison {
    pub fn impossible(reason: String) -> Comparison {
        let agreement = Agreement::Incomparable { reason };
        Comparison {
            agreement,
            metrics: Vec::new(),
            divergences: Vec::new(),
            unplaced: Vec::new(),
            seeds: 0,
            real_runs: 0,
            files: None,
            ranges: Vec::new(),
        }
    }

    /// What the report of a real run says of the model. `twin` is the model's run of its seed.
    fn on_model(&self, twin: &CheckedRun) -> Option<OnModel> {
        let (result, differences) = match &self.agreement {
            Agreement::Agrees => ("agrees", &[][..]),
            Agreement::SameOutcome => ("same-outcome", &[][..]),
            Agreement::Differs { differences } => ("differs", &differences[..]),
            Agreement::Incomparable { .. } => return None,
        };
        let fields = json!({
            "result": result,
            "seeds": self.seeds,
            "text": format!("`{}`", differences.join("`, `")),
            "is_certain": self.metrics.iter().any(Metric::differs),
            "amount": REAL_RUNS,
        });

        Some(OnModel {
            agreement: Text::say("agreement", fields),
            ranges: self.ranges.clone(),
            twin: if differences.is_empty() { Some(Box::new(twin.clone())) } else { None },
        })
    }

    /// The metrics that `is_shown` accepts, as a table. `name` is that of the real software.
    pub fn details(&self, name: &str, is_shown: impl Fn(&Metric) -> bool) -> String {
        let head = [String::new(), format!("model, {} seeds", self.seeds), name.to_owned()];
        let row = |metric: &Metric| {
            let [range, real] = metric.cells();
            [
                metric.name.clone(),
                range,
                if metric.is_in_doubt() { real + "  differs" } else { real },
            ]
        };
        let rows: Vec<[String; 3]> =
            self.metrics.iter().filter(|metric| is_shown(metric)).map(row).collect();
        if rows.is_empty() {
            return String::new();
        }

        let all = || [&head].into_iter().chain(&rows);
        let [first, second] =
            [0, 1].map(|column| all().map(|row| row[column].len()).max().unwrap_or(0));
        let mut text = String::new();
        for [name, range, real] in all() {
            let _ = writeln!(text, "  {name:first$}  {range:second$}  {real}");
        }
        text
    }
}

/// The number of comparisons with each result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Summary {
    pub agree: usize,
    pub same_outcome: usize,
    pub differ: usize,
    pub incomparable: usize,
}

impl Summary {
    pub fn of<'a>(comparisons: impl IntoIterator<Item = &'a Comparison>) -> Summary {
        let mut summary = Summary::default();
        for comparison in comparisons {
            *match comparison.agreement {
                Agreement::Agrees => &mut summary.agree,
                Agreement::SameOutcome => &mut summary.same_outcome,
                Agreement::Differs { .. } => &mut summary.differ,
                Agreement::Incomparable { .. } => &mut summary.incomparable,
            } += 1;
        }
        summary
    }

    pub fn text(self) -> String {
        format!(
            "{} agree, {} have only the same outcome, {} differ, {} cannot be compared",
            self.agree, self.same_outcome, self.differ, self.incomparable
        )
    }
}

impl Bench<'_> {
    /// Plays the seeds of a variant that Kafka can play, and compares them with the model. `twins`
    /// are the model's runs of these seeds, which are consecutive. Each real run has a folder in
    /// `folder`, from which earlier ones are deleted. It also returns their reports.
    pub fn compare(
        &self,
        (scenario, variant): (&Scenario, usize),
        twins: &[CheckedRun],
        folder: &OutputFolder,
    ) -> io::Result<(Comparison, Vec<CheckedRun>)> {
        folder.clear()?;

        let first = run_one(scenario, variant, twins[0].seed, RunOptions::default());
        let mut runs = Vec::new();
        let play = |ordinary: &RunOutcome| {
            let (report, played) = self.play((scenario, variant), folder, ordinary.seed)?;
            let measured = match (played.failure(), played.outcome.timeline.began_at()) {
                (None, Some(_)) => Ok(Measured::of(scenario, variant, &played.outcome)),
                _ => Err(report.conclusion.problems.join(". ")),
            };
            runs.push((report, played));
            Ok(measured)
        };
        let sides = Sides { scenario, variant, first: &first, seeds: twins.len() };
        let mut comparison = sides.decide(play)?;

        let mut reports = Vec::new();
        for ((mut report, played), twin) in runs.into_iter().zip(twins) {
            let divergence = comparison.divergences.iter().find(|first| first.seed == report.seed);
            report.recording.divergence = divergence.cloned();
            report.recording.model = comparison.on_model(twin);
            report.overrides.clone_from(&twin.overrides);
            save(&mut report, &played, folder)?;
            reports.push(report);
        }

        comparison.files = Some(folder.path().to_owned());
        Ok((comparison, reports))
    }

    /// Makes one real run. It leaves its report, its history, its trace and Kafka's logs.
    pub(crate) fn play(
        &self,
        (scenario, variant): (&Scenario, usize),
        folder: &OutputFolder,
        seed: u64,
    ) -> io::Result<(CheckedRun, Played)> {
        files::check(&folder_of_run(folder, seed), KEEP)?;

        (self.say)(&format!("seed {seed} on {}", self.software.name()));
        let played = play(
            self.software,
            (scenario, variant),
            &run_one(scenario, variant, seed, RunOptions::default()),
            seed,
        );

        let outcome = &played.outcome;
        let mut report = CheckedRun::on_kafka(scenario, variant, outcome, self.software.name());
        report.saved = Some(SavedScenario::rendered(scenario).into());
        report.recording.jvm = Some(self.software.kafka.jvm.clone());
        save(&mut report, &played, folder)?;
        Ok((report, played))
    }
}

/// A real run takes long, so all that it leaves is saved.
const KEEP: Keep = Keep { trace: true, history: true };

fn folder_of_run(folder: &OutputFolder, seed: u64) -> OutputFolder {
    folder.subfolder(format!("seed-{seed}"))
}

/// Writes the files of a real run into its own folder below `folder`.
fn save(report: &mut CheckedRun, played: &Played, folder: &OutputFolder) -> io::Result<()> {
    let folder = folder_of_run(folder, report.seed);
    let kept = Kept::of(report, &played.outcome, KEEP)?;
    let reports = std::slice::from_mut(report);
    files::write(&folder, reports, vec![(0, kept)], files::UNLISTED)?;
    played.write_logs(&folder)
}

/// All that is compared of one run.
struct Measured {
    report: CheckedRun,
    seen: Seen,
    decisions: Decisions,
}

impl Measured {
    /// A run of the model is measured as one on Kafka is.
    fn of(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Measured {
        let report = CheckedRun::on_kafka(scenario, variant, outcome, String::new());
        let decisions = Decisions::of(&scenario.variants[variant], outcome);
        Measured { seen: Seen::of(&report, outcome), report, decisions }
    }
}

/// The [`SEEDS`] runs of the model that have one placement of replicas.
struct Simulated {
    seen: Vec<Seen>,
    decisions: Vec<Decisions>,
}

/// A variant that is being compared.
struct Sides<'a> {
    scenario: &'a Scenario,
    variant: usize,
    /// The model's ordinary run of the first seed.
    first: &'a RunOutcome,
    /// The number of seeds that Kafka plays, which is at least one.
    seeds: usize,
}

impl Sides<'_> {
    /// Makes the runs on both sides. `play` makes the real run for an ordinary
    /// run of the model, and fails with a reason if no cluster came up.
    fn decide(
        &self,
        mut play: impl FnMut(&RunOutcome) -> io::Result<Result<Measured, String>>,
    ) -> io::Result<Comparison> {
        let mut trials: Vec<KafkaTrial> = Vec::new();
        let mut simulated: BTreeMap<Placement, Simulated> = BTreeMap::new();

        let mut result = Comparison::impossible(String::new());
        result.agreement = loop {
            let seed = self.first.seed.wrapping_add(trials.len() as u64);
            let ordinary = run_one(self.scenario, self.variant, seed, RunOptions::default());
            let real = match play(&ordinary)? {
                Ok(real) => real,
                Err(problem) => {
                    break Agreement::Incomparable { reason: format!("the run {problem}") };
                }
            };

            let model = simulated
                .entry(placement(&ordinary))
                .or_insert_with(|| self.simulate(&ordinary, &mut result.ranges));
            result.divergences.extend(real.decisions.divergence(&model.decisions));
            result.unplaced.extend(real.decisions.unplaced(&model.decisions));

            trials.push(KafkaTrial { real: real.seen, simulated: model.seen.clone() });
            result.metrics = self.metrics(&trials);
            if trials.len() == self.seeds {
                break Agreement::so_far(&result.metrics);
            }
        };

        let has_same_decisions = result.divergences.is_empty() && result.unplaced.is_empty();
        if result.agreement == Agreement::Agrees && !has_same_decisions {
            result.agreement = Agreement::SameOutcome;
        }

        result.unplaced.sort();
        result.unplaced.dedup();
        Ok(Comparison { seeds: simulated.len() * SEEDS, real_runs: trials.len().max(1), ..result })
    }

    /// Runs the model with the replicas of the `ordinary` run. That run comes first, because it is
    /// the one that the user sees without `--on`. Each run widens the `ranges`.
    fn simulate(&self, ordinary: &RunOutcome, ranges: &mut Vec<ModelRange>) -> Simulated {
        let own = Measured::of(self.scenario, self.variant, ordinary);
        ModelRange::widen(ranges, &own.report);
        let mut model = Simulated { seen: vec![own.seen], decisions: vec![own.decisions] };

        for number in 1..SEEDS as u32 {
            let seed = ordinary.seed.wrapping_add(number.into());
            let outcome =
                imitate((self.scenario, self.variant), ordinary, seed, IDLE_STEP * number);
            let measured = Measured::of(self.scenario, self.variant, &outcome);
            ModelRange::widen(ranges, &measured.report);
            model.seen.push(measured.seen);
            model.decisions.push(measured.decisions);
        }
        model
    }

    fn metrics(&self, trials: &[KafkaTrial]) -> Vec<Metric> {
        let mut metrics =
            agreement::metrics_of_trials(self.scenario, self.variant, trials, Tolerance::OF_SEEDS);

        // Kafka must also show each loss, skip and broken rule of the user's own seed.
        let own = &trials[0].simulated[0];
        for metric in &mut metrics {
            metric.is_required = own.is_witness_of(metric);
        }
        metrics
    }
}

#[cfg(test)]
mod tests {
    use faultline_run_report::{Decided, Language};
    use faultline_timeline::Metric::Lost;

    use super::*;

    fn scenario(text: &str) -> Scenario {
        let topic = "# A claim.\n[[topic]]\nname = 'orders'\nreplication-factor = 3\n\
            [[workload]]\nkind = 'produce'\ntopic = 'orders'\n";
        faultline_scenario::parse("mine", "", &format!("{topic}{text}")).expect("it is valid")
    }

    /// Runs of the scenario `real` stand in for those on Kafka.
    fn decided(model: &Scenario, seed: u64, real: &Scenario) -> Comparison {
        let first = compared(model, seed, real, 1);
        let may_be_chance = first.agreement.differs() && !first.metrics.iter().any(Metric::differs);
        if may_be_chance { compared(model, seed, real, REAL_RUNS) } else { first }
    }

    fn compared(model: &Scenario, seed: u64, real: &Scenario, seeds: usize) -> Comparison {
        let play = |ordinary: &RunOutcome| {
            // Kafka draws other delays than any seed with which it is compared.
            let outcome = imitate((real, 0), ordinary, ordinary.seed + 1_000, Duration::ZERO);
            Ok(Ok(Measured::of(real, 0, &outcome)))
        };
        let sides = Sides {
            scenario: model,
            variant: 0,
            first: &run_one(model, 0, seed, RunOptions::default()),
            seeds,
        };
        sides.decide(play).expect("nothing is written")
    }

    #[test]
    fn a_difference_is_shown_beside_the_range_of_all_seeds() {
        let [five, four] =
            [5, 4].map(|records| scenario(&format!("acks = 'all'\nrecords = {records}")));
        assert_eq!(decided(&five, 1, &five).agreement, Agreement::Agrees);
        let details = decided(&five, 1, &four).details("Kafka", Metric::differs);
        assert_eq!(
            details,
            "         model, 20 seeds  Kafka\n  acked  5                4  differs\n"
        );
    }

    /// The same run without its explanations stands in for the one on Kafka.
    #[test]
    fn the_answer_has_the_range_of_the_model_and_its_explanation_only_if_they_agree() {
        let with = |records: u32| {
            scenario(&format!(
                "acks = '1'\nrecords = {records}\nrate = 50\n[expect]\n'*' = {{ lost = 0 }}\n\
                 [[fault]]\nat = '500ms'\ndo = 'power-loss'\ntarget = 'brokers'\nfor = '1s'"
            ))
        };
        let model = with(10);
        let outcome = run_one(&model, 0, 1, RunOptions::default());
        let twin = CheckedRun::of(&model, 0, &outcome);

        for (records, agrees) in [(10, true), (3, false)] {
            let mut real = CheckedRun::with_metrics(&model, 0, &outcome);
            real.recording.model = decided(&model, 1, &with(records)).on_model(&twin);

            let look = faultline_run_report::Look::plain(200);
            let text = faultline_run_report::Answer::of(&[real], Language::English).text(look);
            assert!(text.contains("expected 0; the model has 10"), "{text}");
            assert_eq!(text.contains("Why, on the model"), agrees, "{text}");
            assert_eq!(text.contains("The model differs in"), !agrees, "{text}");
        }
    }

    #[test]
    fn a_claim_that_holds_on_only_one_side_is_no_agreement() {
        let with = |latency: &str, expected: &str| {
            let claim = format!("[expect]\n'*' = {{ latency = '{expected}' }}");
            scenario(&format!("acks = '1'\nrecords = 5\n[cluster]\nlatency = '{latency}'\n{claim}"))
        };
        for expected in ["< 150ms", "> 150ms"] {
            let near = with("1ms", expected);
            let far = with("100ms", expected);
            assert_eq!(decided(&near, 1, &near).agreement, Agreement::Agrees);
            assert!(decided(&near, 1, &far).agreement.differs(), "{expected}");
        }
    }

    #[test]
    fn a_follower_that_leaves_the_isr_on_only_one_side_is_no_agreement() {
        let with = |lag_ms: u32| {
            scenario(&format!(
                "acks = '1'\nrecords = 100\nrate = 10\n[[fault]]\nat = '1s'\ndo = 'partition'\n\
                 groups = [['leader(orders-0)'], ['follower(orders-0)']]\nfor = '8s'\n\
                 [cluster.config]\n'replica.lag.time.max.ms' = {lag_ms}"
            ))
        };
        let differences = vec!["under-replicated".to_owned()];
        let agreement = decided(&with(30_000), 1, &with(2_000)).agreement;
        assert_eq!(agreement, Agreement::Differs { differences });
    }

    #[test]
    fn a_short_change_of_the_isr_on_either_side_is_only_the_same_outcome() {
        let with = |lag_ms: u32| {
            scenario(&format!(
                "acks = '1'\nrecords = 60\nrate = 20\n[[fault]]\nat = '1s'\ndo = 'pause'\n\
                 target = 'follower(orders-0)'\nfor = '1s'\n\
                 [cluster.config]\n'replica.lag.time.max.ms' = {lag_ms}"
            ))
        };
        let steady = with(30_000);
        let shrinking = with(500);

        for seed in 1..=3 {
            assert_eq!(decided(&shrinking, seed, &shrinking).agreement, Agreement::Agrees);

            let on_kafka = decided(&steady, seed, &shrinking);
            let on_model = decided(&shrinking, seed, &steady);
            assert_eq!(on_kafka.divergences[0].model.at_ms, None);
            assert_eq!(on_model.divergences[0].kafka.at_ms, None);

            for comparison in [on_kafka, on_model] {
                assert_eq!(comparison.agreement, Agreement::SameOutcome);
                assert_eq!(comparison.real_runs, 1);

                let first = &comparison.divergences[0];
                assert!((1_400..2_000).contains(&first.at_ms), "{first:?}");
                for text in Language::ALL.map(|language| first.text(language)) {
                    assert!(text.contains("ISR [1, 2, 3]") && !text.contains('{'), "{text}");
                }
            }
        }
    }

    #[test]
    fn a_member_that_is_removed_on_only_one_side_is_a_divergence() {
        let with = |protocol: &str, pause: &str| {
            let member = format!(
                "[[workload]]\nkind = 'consume'\ntopic = 'idle'\ngroup = 'billing'\n\
                 config = {{ 'group.protocol' = '{protocol}' }}\n"
            );
            scenario(&format!(
                "acks = 'all'\nrecords = 80\nrate = 1\n{}\
                 [[topic]]\nname = 'idle'\npartitions = 6\nreplication-factor = 1\n\
                 [[fault]]\nat = '1s'\ndo = 'pause'\ntarget = 'client(consumer-2)'\n\
                 for = '{pause}'",
                member.repeat(3)
            ))
        };

        for protocol in ["classic", "consumer"] {
            let removing = with(protocol, "60s");
            assert_eq!(decided(&removing, 1, &removing).divergences, []);

            let comparison = decided(&with(protocol, "1s"), 1, &removing);
            let members = vec!["consumer-1".to_owned(), "consumer-3".to_owned()];
            assert_eq!(comparison.divergences[0].kafka.state, Decided::Group { members });
        }
    }

    #[test]
    fn new_partitions_that_were_not_compared_are_no_agreement() {
        let with = |brokers: u32| {
            scenario(&format!(
                "acks = 'all'\nrecords = 20\nrate = 10\n[cluster]\nbrokers = {brokers}\n\
                 [[fault]]\nat = '1s'\ndo = 'create-partitions'\ntarget = 'orders'\ncount = 4"
            ))
        };
        assert_eq!(decided(&with(3), 1, &with(3)).agreement, Agreement::Agrees);

        // A fourth broker stands in for Kafka's random choice of replicas.
        let comparison = decided(&with(3), 1, &with(4));
        assert_eq!(comparison.unplaced, ["orders"]);
        assert_eq!(comparison.divergences, []);
        assert_eq!(comparison.agreement, Agreement::SameOutcome);
    }

    #[test]
    fn every_seed_of_the_model_has_the_replicas_of_the_real_run() {
        let with = |replicas: &str| {
            scenario(&format!(
                "acks = 'all'\nrecords = 1\n[cluster]\nbrokers = 5\n\
                 [[topic]]\nname = 'idle'\n{replicas}"
            ))
        };
        let ordinary = run_one(&with("replicas = [[5, 3]]"), 0, 1, RunOptions::default());
        let scenario = with("replication-factor = 2");

        for seed in 2..10 {
            let imitated = imitate((&scenario, 0), &ordinary, seed, Duration::ZERO);
            assert_eq!(placement(&imitated), placement(&ordinary));
        }
    }

    #[test]
    fn a_loss_that_only_the_model_has_is_no_agreement_although_other_seeds_lose_nothing() {
        let with = |acks| {
            scenario(&format!(
                "acks = '{acks}'\nrecords = 100\nrate = 50\n\
                 [[fault]]\nat = '1s..1500ms'\ndo = 'crash'\ntarget = 'leader(orders-0)'\n\
                 for = '1s'\n[cluster]\nlatency = '2ms..20ms'"
            ))
        };
        let lucky = with("1");
        let safe = with("all");
        let loses = |seed: &u64| {
            CheckedRun::with_metrics(&lucky, 0, &run_one(&lucky, 0, *seed, RunOptions::default()))
                .metrics
                .shown(Lost)
                > 0
        };
        let seed = (1..100).find(loses).expect("a crash sometimes loses a record");
        let is_lost = |metric: &Metric| metric.name == Lost.name() && metric.differs();
        let given = decided(&lucky, seed, &safe);
        assert!(given.metrics.iter().any(is_lost));
        let range = given.ranges.iter().find(|range| range.metric == Lost.name()).unwrap();
        assert!(range.least == 0 && range.most > 0, "{range:?}");
    }
}
