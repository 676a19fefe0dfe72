//! Plays a scenario on real processes and under many simulated seeds, as often as [`agreement`]
//! needs for a result.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use faultline_judge::{Ruling, RunOutcome};
use faultline_report::{RunReport, Verdict, files};
use faultline_runner::run::run_one;
use faultline_scenario::{Action, ProcessAction, Scenario, Target};
use serde::{Deserialize, Serialize};

use crate::agreement::{self, Agreement, Figure, REAL_RUNS, Seen};
use crate::processes::{Conditions, Software, imitate, is_repeatable, play};

/// The number of simulated seeds whose range the real runs are compared with.
pub const SEEDS: usize = 20;

/// The simulated clusters have run for different times when their workloads begin. Together these
/// cover ten seconds, which is the period at which Kafka looks for transactions that have timed
/// out.
const UPTIME_MIN: Duration = Duration::from_secs(3);
const UPTIME_STEP: Duration = Duration::from_millis(530);

/// The number of starved runs after which the machine counts as too busy.
const STARVED_MAX: usize = 3;

/// The variable with the path of a lock file. Real runs that share it take turns, so they do not
/// starve each other.
const LOCK: &str = "FAULTLINE_REAL_LOCK";

/// The real side of a comparison.
#[derive(Clone, Copy)]
pub struct Bench<'a> {
    pub software: &'a Software,
    /// Keeps the logs and the history of every real run, and not only of those that differ or show
    /// a finding.
    pub keeps_all: bool,
    /// Simulates all [`SEEDS`], and not only as many as the result needs. The result is the same.
    pub wants_all_seeds: bool,
    /// Receives a line of progress.
    pub say: &'a (dyn Fn(&str) + Sync),
}

/// The result for one variant.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    #[serde(flatten)]
    pub agreement: Agreement,
    pub figures: Vec<Figure>,
    pub seeds: usize,
    /// All real runs that were made, and those of them that do not count because the machine was
    /// too busy.
    pub real_runs: usize,
    pub starved_runs: usize,
    pub warning: Option<String>,
    /// The directory with the logs and histories of the real runs, if they were kept.
    pub files: Option<PathBuf>,
}

impl Comparison {
    pub fn impossible(reason: String) -> Comparison {
        let agreement = Agreement::Incomparable { reason };
        Comparison {
            agreement,
            figures: Vec::new(),
            seeds: 0,
            real_runs: 0,
            starved_runs: 0,
            warning: None,
            files: None,
        }
    }

    /// The figures that `is_shown` accepts, with the warning and the kept files. `name` is that of
    /// the real software.
    pub fn details(&self, name: &str, is_shown: impl Fn(&Figure) -> bool) -> String {
        let head = [String::new(), format!("{} seeds", self.seeds), name.to_owned()];
        let row = |figure: &Figure| {
            let [range, real] = figure.cells();
            [figure.name.clone(), range, if figure.differs() { real + "  differs" } else { real }]
        };
        let rows: Vec<[String; 3]> =
            self.figures.iter().filter(|figure| is_shown(figure)).map(row).collect();
        let all = || [&head].into_iter().filter(|_| !rows.is_empty()).chain(&rows);
        let [first, second] =
            [0, 1].map(|column| all().map(|row| row[column].len()).max().unwrap_or(0));
        let mut text = String::new();
        for [name, range, real] in all() {
            let _ = writeln!(text, "  {name:first$}  {range:second$}  {real}");
        }
        text.extend(self.warning.iter().map(|warning| format!("  {warning}\n")));
        text.extend(
            self.files.iter().map(|files| format!("  logs and history: {}\n", files.display())),
        );
        text
    }
}

impl Bench<'_> {
    /// Compares a variant that the software can play. The files of the real runs go below
    /// `directory`, which is emptied first. It also returns the report on each real run that
    /// counts.
    pub fn compare(
        &self,
        (scenario, variant): (&Scenario, usize),
        seed: u64,
        directory: &Path,
    ) -> io::Result<(Comparison, Vec<RunReport>)> {
        let _ = fs::remove_dir_all(directory);
        let first = run_one(scenario, variant, seed);
        let mut reports = Vec::new();
        let mut comparison = self.decide((scenario, variant), &first, |number| {
            let (report, outcome, conditions) =
                self.play((scenario, variant), &first, directory, number)?;
            let has_begun = outcome.timeline.began_at().is_some();
            let seen = if has_begun {
                Ok(Seen::of(&report, &outcome))
            } else {
                Err(report.problems.join(". "))
            };
            reports.extend(conditions.starvation().is_none().then_some(report));
            Ok((seen, conditions))
        })?;
        let shows_finding = |report: &RunReport| {
            let is_open = |ruling: &Ruling| !matches!(ruling, Ruling::Expected(_));
            report.verdict != Verdict::AsExpected
                || report.findings.iter().any(|finding| is_open(&finding.ruling))
        };
        if self.keeps_all
            || comparison.agreement != Agreement::Agrees
            || reports.iter().any(shows_finding)
        {
            comparison.files = Some(directory.to_owned());
        } else {
            fs::remove_dir_all(directory)?;
        }
        Ok((comparison, reports))
    }

    /// Makes real runs and simulated ones until there is a result. `play` fails with a reason if no
    /// cluster came up.
    fn decide(
        &self,
        (scenario, variant): (&Scenario, usize),
        first: &RunOutcome,
        mut play: impl FnMut(usize) -> io::Result<(Result<Seen, String>, Conditions)>,
    ) -> io::Result<Comparison> {
        let (mut simulated, mut real) = (Vec::new(), Vec::new());
        let figures = |simulated: &[Seen], real: &[Seen]| {
            let mut figures = agreement::figures(scenario, variant, simulated, real);
            // The Java producer does not tell its application which errors it has retried.
            figures.retain(|figure| self.software.java_client().is_none() || !figure.is_retry());
            figures
        };
        let mut result = Comparison::impossible(String::new());
        result.agreement = loop {
            result.real_runs += 1;
            let (played, conditions) = play(result.real_runs)?;
            match (played, conditions.starvation()) {
                (Err(problem), _) => {
                    break Agreement::Incomparable { reason: format!("the run {problem}") };
                }
                (Ok(_), Some(reason)) => {
                    (self.say)(&reason);
                    result.starved_runs += 1;
                    if result.starved_runs == STARVED_MAX {
                        break Agreement::Incomparable { reason };
                    }
                    continue;
                }
                (Ok(played), None) => real.push(played),
            }
            let slowed = with_slow_starts(scenario, variant, conditions.longest_start);
            loop {
                result.figures = figures(&simulated, &real);
                let wants_more = self.wants_all_seeds
                    || simulated.is_empty()
                    || result.figures.iter().any(Figure::is_in_doubt);
                if simulated.len() == SEEDS || !wants_more {
                    break;
                }
                let number = simulated.len() as u32;
                let (seed, uptime) =
                    (first.seed.wrapping_add(number.into()), UPTIME_MIN + UPTIME_STEP * number);
                let of = if number == 0 { scenario } else { &slowed };
                simulated.push(seen(of, variant, &imitate((of, variant), first, seed, uptime)));
            }
            if let Some(agreement) = Agreement::of(&result.figures) {
                break agreement;
            }
            let open = result
                .figures
                .iter()
                .filter(|figure| figure.is_in_doubt())
                .map(|figure| figure.name.as_str());
            (self.say)(&format!(
                "far in {} of {REAL_RUNS} runs: {}",
                real.len(),
                Vec::from_iter(open).join(", ")
            ));
        };
        let warning = match is_repeatable() {
            true => Some(
                "Time was simulated and computing took none of it, so latencies are not compared."
                    .to_owned(),
            ),
            false => agreement::latency_warning(&simulated, &real),
        };
        Ok(Comparison { seeds: simulated.len(), warning, ..result })
    }

    /// Makes real run `number`. It leaves the logs of the servers, the history and the trace, but
    /// no data.
    fn play(
        &self,
        (scenario, variant): (&Scenario, usize),
        simulated: &RunOutcome,
        directory: &Path,
        number: usize,
    ) -> io::Result<(RunReport, RunOutcome, Conditions)> {
        let turn = std::env::var_os(LOCK)
            .map(|path| fs::File::options().create(true).append(true).open(path))
            .transpose()?;
        turn.iter().try_for_each(fs::File::lock)?;
        (self.say)(&format!("run {number} on {}", self.software.name()));
        // Processes get absolute paths.
        let directory = std::path::absolute(directory.join(format!("run-{number}")))?;
        let (outcome, conditions) = play(self.software, (scenario, variant), simulated, &directory);
        drop(turn);
        let report =
            RunReport::on_real_processes(scenario, variant, &outcome, self.software.name());
        if is_repeatable() {
            (self.say)(&format!(
                "all messages of run {number} and their times have the digest {}",
                report.digest
            ));
        }
        fs::create_dir_all(&directory)?;
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            }
        }
        fs::write(directory.join("history.jsonl"), files::history(&report, &outcome))?;
        let mut trace = Vec::new();
        outcome.all_events().write(&mut trace)?;
        fs::write(directory.join("trace.jsonl"), trace)?;
        Ok((report, outcome, conditions))
    }
}

/// Measures a simulated run as a real one is measured.
pub(crate) fn seen(scenario: &Scenario, variant: usize, outcome: &RunOutcome) -> Seen {
    Seen::of(&RunReport::on_real_processes(scenario, variant, outcome, String::new()), outcome)
}

/// A simulated server starts at once. So each seed keeps a stopped server down for up to the
/// measured `start` longer.
fn with_slow_starts(scenario: &Scenario, variant: usize, start: Duration) -> Scenario {
    use ProcessAction::{ControlledShutdown, Crash, PowerLoss};
    let mut slowed = scenario.clone();
    for fault in &mut slowed.variants[variant].faults {
        let stops =
            matches!(fault.action, Action::Process(Crash | PowerLoss(_) | ControlledShutdown));
        if stops
            && fault.duration.is_some()
            && !matches!(fault.target, Some(Target::Client(_) | Target::Group(_)))
        {
            fault.leeway.duration += start;
        }
    }
    slowed
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: &str = "# A claim.\n[cluster]\nbrokers = 1\n[[topic]]\nname = 'orders'\n\
                        replication-factor = 1\n\
                        [[workload]]\nkind = 'produce'\ntopic = 'orders'\nacks = 'all'\nrecords = ";

    /// Simulated runs stand in for the real ones. Each has its number of records, and the wait of
    /// its slowest thread.
    fn decided(runs: &[(u64, u64)]) -> Comparison {
        let with = |records| {
            faultline_scenario::parse("calm", "", &format!("{CALM}{records}")).expect("it is valid")
        };
        let software = Software::Faultline(PathBuf::new());
        let bench =
            Bench { software: &software, keeps_all: false, wants_all_seeds: false, say: &|_| () };
        let play = |number: usize| {
            let (records, wait_ms) = runs[number - 1];
            let conditions = Conditions {
                longest_wait: Duration::from_millis(wait_ms),
                ..Conditions::default()
            };
            Ok((Ok(seen(&with(records), 0, &run_one(&with(records), 0, 7))), conditions))
        };
        bench.decide((&with(5), 0), &run_one(&with(5), 0, 1), play).expect("nothing is written")
    }

    #[test]
    fn a_starved_run_neither_agrees_nor_differs() {
        let result = |runs| decided(runs).agreement.to_string();
        assert_eq!(result(&[(4, 1_500), (5, 1_400)]), "agrees");
        assert_eq!(result(&[(5, 1_500), (4, 1_400)]), "differs in `acked`");
        let reason = "cannot be compared, because the machine was too busy: within 2 s, a thread \
             stood still for 1.9 s";
        assert_eq!(result(&[(5, 1_500), (5, 1_700), (5, 1_900)]), reason);
    }

    #[test]
    fn a_difference_is_shown_beside_the_range_of_all_seeds() {
        let details = decided(&[(4, 0)]).details("Kafka", Figure::differs);
        assert_eq!(details, "         20 seeds  Kafka\n  acked  5         4  differs\n");
    }
}
