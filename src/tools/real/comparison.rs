//! Plays a scenario on Apache Kafka and on the model, with as many seeds as [`agreement`] needs for
//! a result.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use faultline_judge::{Ruling, RunOutcome};
use faultline_report::files::{self, Keep, Kept};
use faultline_report::page::Packing;
use faultline_report::{JudgedRun, Verdict};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::Scenario;
use serde::{Deserialize, Serialize};

use crate::agreement::{self, Agreement, Figure, REAL_RUNS, Seen, Tolerance};
use crate::nodes::{Played, Software, imitate, play};

/// The number of seeds of the model whose range the real runs are compared with.
pub const SEEDS: usize = 20;

/// Each seed of the model idles this much longer before its workloads. Together they cover ten
/// seconds, which is the period at which Kafka looks for transactions that have timed out.
const IDLE_STEP: Duration = Duration::from_millis(530);

/// The real side of a comparison.
#[derive(Clone, Copy)]
pub struct Bench<'a> {
    pub software: &'a Software,
    /// A user has written the scenario. So its files are always kept, all [`SEEDS`] are shown, and
    /// what its own seed loses, skips or breaks must show on Kafka too.
    pub is_given: bool,
    /// Receives a line of progress.
    pub say: &'a (dyn Fn(&str) + Sync),
}

/// The result for one variant.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    #[serde(flatten)]
    pub agreement: Agreement,
    pub figures: Vec<Figure>,
    /// The numbers of seeds on the model and on Kafka.
    pub seeds: usize,
    pub real_runs: usize,
    /// The directory with the reports and logs of the real runs, if they were kept.
    pub files: Option<PathBuf>,
}

impl Comparison {
    pub fn impossible(reason: String) -> Comparison {
        let agreement = Agreement::Incomparable { reason };
        Comparison { agreement, figures: Vec::new(), seeds: 0, real_runs: 0, files: None }
    }

    /// The figures that `is_shown` accepts, as a table. `name` is that of the real software.
    pub fn details(&self, name: &str, is_shown: impl Fn(&Figure) -> bool) -> String {
        let head = [String::new(), format!("model, {} seeds", self.seeds), name.to_owned()];
        let row = |figure: &Figure| {
            let [range, real] = figure.cells();
            [figure.name.clone(), range, if figure.differs() { real + "  differs" } else { real }]
        };
        let rows: Vec<[String; 3]> =
            self.figures.iter().filter(|figure| is_shown(figure)).map(row).collect();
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
    pub differ: usize,
    pub incomparable: usize,
}

impl Summary {
    pub fn of<'a>(comparisons: impl IntoIterator<Item = &'a Comparison>) -> Summary {
        let mut summary = Summary::default();
        for comparison in comparisons {
            *match comparison.agreement {
                Agreement::Agrees => &mut summary.agree,
                Agreement::Differs { .. } => &mut summary.differ,
                Agreement::Incomparable { .. } => &mut summary.incomparable,
            } += 1;
        }
        summary
    }

    pub fn text(self) -> String {
        format!(
            "{} agree, {} differ, {} cannot be compared",
            self.agree, self.differ, self.incomparable
        )
    }
}

impl Bench<'_> {
    /// Compares a variant that Kafka can play, from `seed` on. Each real run has a folder in
    /// `directory`, which is emptied first. It also returns their reports, the most telling first.
    pub fn compare(
        &self,
        (scenario, variant): (&Scenario, usize),
        seed: u64,
        directory: &Path,
    ) -> io::Result<(Comparison, Vec<JudgedRun>)> {
        let _ = fs::remove_dir_all(directory);

        let first = run_one(scenario, variant, seed, RunOptions::default());
        let mut reports = Vec::new();
        let play = |seed| {
            let (report, played) = self.play((scenario, variant), directory, seed)?;
            let seen = match (played.failure(), played.outcome.timeline.began_at()) {
                (None, Some(_)) => Ok(Seen::of(&report, &played.outcome)),
                _ => Err(report.conclusion.problems.join(". ")),
            };
            reports.push(report);
            Ok(seen)
        };
        let sides = Sides {
            scenario,
            variant,
            first: &first,
            is_given: self.is_given,
            sees_retries: !self.software.has_java_client,
        };
        let mut comparison = sides.decide(play, self.say)?;

        // A witness is reported with the first seed that shows it on Kafka.
        let own = seen(scenario, variant, &first);
        let shows_witness = |run: &usize| {
            let mut wanted = comparison.figures.iter().filter(|figure| own.is_witness_of(figure));
            wanted.all(|figure| figure.real.get(*run).is_some_and(|value| *value > 0))
        };
        if let Some(run) = (0..reports.len()).find(shows_witness) {
            reports.swap(0, run);
        }

        let shows_finding = |report: &JudgedRun| {
            let is_open = |ruling: &Ruling| !matches!(ruling, Ruling::Expected(_));
            report.conclusion.verdict != Verdict::AsExpected
                || report.checks.findings.iter().any(|finding| is_open(&finding.ruling))
        };
        if self.is_given
            || comparison.agreement != Agreement::Agrees
            || reports.iter().any(shows_finding)
        {
            comparison.files = Some(directory.to_owned());
        } else {
            fs::remove_dir_all(directory)?;
        }
        Ok((comparison, reports))
    }

    /// Makes one real run. It leaves its report, its history, its trace and Kafka's logs.
    pub(crate) fn play(
        &self,
        (scenario, variant): (&Scenario, usize),
        directory: &Path,
        seed: u64,
    ) -> io::Result<(JudgedRun, Played)> {
        (self.say)(&format!("seed {seed} on {}", self.software.name()));
        let played = play(
            self.software,
            (scenario, variant),
            &run_one(scenario, variant, seed, RunOptions::default()),
            seed,
        );

        let outcome = &played.outcome;
        let directory = directory.join(format!("seed-{seed}"));
        let mut reports = [JudgedRun::on_kafka(scenario, variant, outcome, self.software.name())];
        reports[0].recording.jvm = Some(self.software.kafka.jvm.clone());
        let kept = Kept::of(&reports[0], outcome, Keep { trace: true, history: true })?;
        files::write(
            &directory,
            &mut reports,
            vec![(0, kept)],
            files::UNLISTED,
            Packing::Standalone,
        )?;
        played.write_logs(&directory)?;
        let [report] = reports;
        Ok((report, played))
    }
}

/// A variant that is being compared.
struct Sides<'a> {
    scenario: &'a Scenario,
    variant: usize,
    /// The model's ordinary run of the first seed.
    first: &'a RunOutcome,
    /// See [`Bench::is_given`].
    is_given: bool,
    /// The Java producer does not tell its application which errors it has retried.
    sees_retries: bool,
}

impl Sides<'_> {
    /// Makes runs on both sides until there is a result. `play` makes the real run of a seed, and
    /// fails with a reason if no cluster came up.
    fn decide(
        &self,
        mut play: impl FnMut(u64) -> io::Result<Result<Seen, String>>,
        say: &dyn Fn(&str),
    ) -> io::Result<Comparison> {
        let Sides { scenario, variant, first, is_given, sees_retries } = *self;
        // The ordinary run is what the user has seen, so it belongs to the model's range.
        let own = if is_given { Some(seen(scenario, variant, first)) } else { None };
        let figures = |simulated: &[Seen], real: &[Seen]| {
            let mut figures =
                agreement::figures(scenario, variant, simulated, real, Tolerance::OF_SEEDS);
            figures.retain(|figure| sees_retries || !figure.is_retry());
            for figure in &mut figures {
                if own.as_ref().is_some_and(|own| own.is_witness_of(figure)) {
                    figure.require();
                }
            }
            figures
        };

        let mut simulated = Vec::from_iter(own.clone());
        let mut real = Vec::new();
        let mut result = Comparison::impossible(String::new());
        result.agreement = loop {
            match play(first.seed.wrapping_add(real.len() as u64))? {
                Ok(seen) => real.push(seen),
                Err(problem) => {
                    break Agreement::Incomparable { reason: format!("the run {problem}") };
                }
            }

            loop {
                result.figures = figures(&simulated, &real);
                let wants_more = is_given
                    || simulated.is_empty()
                    || result.figures.iter().any(Figure::is_in_doubt);
                if simulated.len() == SEEDS || !wants_more {
                    break;
                }

                let number = simulated.len() as u32;
                let seed = first.seed.wrapping_add(number.into());
                simulated.push(seen(
                    scenario,
                    variant,
                    &imitate((scenario, variant), first, seed, IDLE_STEP * number),
                ));
            }

            if let Some(agreement) = Agreement::of(&result.figures) {
                break agreement;
            }
            let open = result
                .figures
                .iter()
                .filter(|figure| figure.is_in_doubt())
                .map(|figure| figure.name.as_str());
            say(&format!(
                "far from the model on {} of {REAL_RUNS} seeds: {}",
                real.len(),
                Vec::from_iter(open).join(", ")
            ));
        };
        Ok(Comparison { seeds: simulated.len(), real_runs: real.len().max(1), ..result })
    }
}

/// Measures a run of the model as one on Kafka is measured.
pub(crate) fn seen(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Seen {
    Seen::of(&JudgedRun::on_kafka(scenario, variant, outcome, String::new()), outcome)
}

#[cfg(test)]
mod tests {
    use faultline_timeline::Figure::Lost;

    use super::*;

    fn scenario(text: &str) -> Scenario {
        let topic = "# A claim.\n[[topic]]\nname = 'orders'\nreplication-factor = 3\n\
            [[workload]]\nkind = 'produce'\ntopic = 'orders'\n";
        faultline_scenario::parse("mine", "", &format!("{topic}{text}")).expect("it is valid")
    }

    /// Runs of the scenario `real` stand in for those on Kafka.
    fn decided(model: &Scenario, seed: u64, real: &Scenario, is_given: bool) -> Comparison {
        let play = |seed| Ok(Ok(seen(real, 0, &run_one(real, 0, seed, RunOptions::default()))));
        let sides = Sides {
            scenario: model,
            variant: 0,
            first: &run_one(model, 0, seed, RunOptions::default()),
            is_given,
            sees_retries: true,
        };
        sides.decide(play, &|_| ()).expect("nothing is written")
    }

    #[test]
    fn a_difference_is_shown_beside_the_range_of_all_seeds() {
        let [five, four] =
            [5, 4].map(|records| scenario(&format!("acks = 'all'\nrecords = {records}")));
        assert_eq!(decided(&five, 1, &five, false).agreement, Agreement::Agrees);
        let details = decided(&five, 1, &four, false).details("Kafka", Figure::differs);
        assert_eq!(
            details,
            "         model, 20 seeds  Kafka\n  acked  5                4  differs\n"
        );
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
            assert_eq!(decided(&near, 1, &near, true).agreement, Agreement::Agrees);
            assert!(decided(&near, 1, &far, true).agreement.differs(), "{expected}");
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
        let agreement = decided(&with(30_000), 1, &with(2_000), true).agreement;
        assert_eq!(agreement, Agreement::Differs { differences });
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
            JudgedRun::figures(&lucky, 0, &run_one(&lucky, 0, *seed, RunOptions::default()))
                .figures
                .shown(Lost)
                > 0
        };
        let seed = (1..100).find(loses).expect("a crash sometimes loses a record");
        let is_lost = |figure: &Figure| figure.name == Lost.name() && figure.differs();
        assert!(decided(&lucky, seed, &safe, true).figures.iter().any(is_lost));
        assert!(!decided(&lucky, seed, &safe, false).figures.iter().any(is_lost));
    }
}
