//! What `faultline test` prints.

use faultline_cli::{RunFormat, inform, print, stdout_look};
use faultline_report::{Figure, Report, RunReport, Verdict, count, junit, wrap, write_failure};
use faultline_services::QUICK_JVM;
use itertools::Itertools as _;
use serde_json::json;

use super::baseline::{Baseline, Companion};
use super::incidents::LONG_OUTAGE;
use super::{TestArgs, machine_name};

pub(super) struct Summary<'a> {
    pub args: &'a TestArgs,
    pub baseline: &'a Baseline,
    /// The run without faults.
    pub calm: &'a RunReport,
    pub runs: &'a [RunReport],
    /// The index of the failed run that the report explains.
    pub explained: Option<usize>,
}

pub(super) fn of_baseline(args: &TestArgs, baseline: &Baseline) -> String {
    let outputs = baseline.outputs.iter().map(|output| match output.expected {
        Some((distinct, _)) if args.outputs.is_none() => {
            format!("{} to {}", count(distinct, "distinct record"), output.topic)
        }
        _ => format!("to {}", output.topic),
    });
    let writes = outputs
        .reduce(|all, next| format!("{all}, and {next}"))
        .unwrap_or_else(|| "to no topic".to_owned());
    let mut text = format!(
        "The program reads {}, and writes {writes}.",
        baseline.input.as_deref().unwrap_or("nothing")
    );
    if baseline.has_quick_jvm {
        text += &format!(
            "\nFor a quick start, its JVM gets {QUICK_JVM}. --env JAVA_TOOL_OPTIONS=… replaces \
             that."
        );
    }
    text
}

impl Summary<'_> {
    pub fn print(&self) -> anyhow::Result<()> {
        let seconds = processor_seconds();
        match self.args.format {
            RunFormat::Human => print(&self.human())?,
            RunFormat::Junit => print(&junit(self.runs)?)?,
            RunFormat::Json => {
                let mut report = json!(Report::in_language(self.runs, stdout_look().language));
                report["test"] = json!({
                    "program": machine_name(self.args),
                    "not_looked_at": self.blind_spots(),
                    "not_tried": self.not_tried(),
                    "notes": self.notes(),
                    "processor_seconds": seconds,
                });
                print(&format!("{report:#}\n"))?;
            }
        }
        if let Some(seconds) = seconds {
            inform(&format!("This took {seconds:.0} processor seconds."));
        }
        Ok(())
    }

    fn human(&self) -> String {
        let (look, name, runs, mut text) =
            (stdout_look(), machine_name(self.args), self.runs, String::new());
        for result in self.calm.results().filter(|it| it.is_right.is_some()) {
            text += &match &result.topic {
                Some(topic) => format!("Without faults, the keys of {topic} ended with:\n"),
                None => "Without faults, the check printed:\n".to_owned(),
            };
            text += &(result.without_faults.shown("  ").join("\n") + "\n\n");
        }
        text += &table(runs);
        let failed = runs.iter().filter(|run| run.verdict != Verdict::AsExpected);
        let verdict = match self.explained {
            None if runs.len() == 1 => format!("{name} passed its run."),
            None => format!("{name} passed all {} runs.", runs.len()),
            Some(first) => {
                write_failure(&mut text, &runs[first], look);
                for run in failed
                    .clone()
                    .dedup_by(|a, b| a.file == b.file)
                    .filter(|run| run.file != runs[first].file)
                {
                    text +=
                        &format!("Also failed: faultline run {} --seed {}\n", run.file, run.seed);
                }
                format!("{name} failed {} of {} runs.", failed.count(), runs.len())
            }
        };
        wrap(
            &mut text,
            &format!("{verdict} The scenarios are in {}.", self.args.out.display()),
            "",
            look,
        );
        if let spots @ [_, ..] = &self.blind_spots()[..] {
            wrap(&mut text, &format!("Not looked at: {}.", spots.join("; ")), "", look);
        }
        if self.explained.is_none() {
            wrap(&mut text, &format!("Not tried: {}.", self.not_tried().join("; ")), "", look);
        }
        for note in self.notes() {
            wrap(&mut text, &note, "- ", look);
        }
        text
    }

    /// What a program could get wrong in these runs, and still pass.
    fn blind_spots(&self) -> Vec<&'static str> {
        let Summary { args, baseline, .. } = self;
        let is_counted = baseline.outputs.iter().any(|of| of.expected.is_some());
        let sees_skips = args.processed.is_some()
            || is_counted
            || self.calm.figure(Figure::WrongResults).is_some();
        let spots = [
            (args.check.is_none(), "its database, its files and its other effects (--check)"),
            (baseline.input.is_some() && !sees_skips, "skipped records (--processed)"),
            (
                !args.exactly_once && args.check.is_none(),
                "work that is done twice (--exactly-once)",
            ),
            (
                args.exactly_once && !baseline.outputs.is_empty() && !is_counted,
                "repetitions in its output",
            ),
            (!args.incident.is_empty(), "the other incidents"),
        ];
        spots.into_iter().filter_map(|(is_blind, what)| is_blind.then_some(what)).collect()
    }

    /// The faults that no incident has.
    fn not_tried(&self) -> Vec<String> {
        let (calls, sends) =
            (!self.baseline.companions.is_empty(), !self.baseline.outputs.is_empty());
        let long = format!(
            "calls or sends that fail for more than {LONG_OUTAGE} s, or through many restarts"
        );
        let faults = [
            (true, "more than 50 s without the brokers"),
            (calls || sends, &long),
            (calls, "error responses of a companion, such as HTTP 500"),
            (self.args.check.is_some(), "writes to files that fail or hang"),
            (true, "a crash during the recovery from another"),
        ];
        faults
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, what)| what.to_owned())
            .collect()
    }

    fn notes(&self) -> Vec<String> {
        let Summary { args, baseline, .. } = self;
        let unjudged =
            self.runs.iter().flat_map(RunReport::results).filter(|it| it.is_right.is_none());
        let mut notes = Vec::from_iter(unjudged.map(|it| it.sentence()).sorted().dedup());
        if let Some(why) = baseline.uncounted {
            notes
                .push(format!("Its output was not counted, because {why}. --outputs N counts it."));
        } else if !baseline.outputs.is_empty() && args.outputs.is_none() {
            notes.push(
                "If its output already misses records without faults, say --outputs N.".to_owned(),
            );
        }
        if args.processed.is_some() && args.check.is_none() {
            notes.push(
                "A line of --processed counts as finished work, whatever your database has kept."
                    .to_owned(),
            );
        }
        for Companion { name, calls, stores, .. } in &baseline.companions {
            if calls.is_none() {
                notes.push(format!(
                    "{name} got no call while the program worked, so no incident hit it."
                ));
            } else if !stores {
                notes.push(format!(
                    "{name} wrote no file, so a crash would lose all its data. That was not tried."
                ));
            }
        }
        notes
    }
}

/// The time of this process and of all its children, killed ones included. `proc_pid_stat(5)` has
/// the fields.
fn processor_seconds() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    let ticks = stat
        .rsplit_once(") ")?
        .1
        .split(' ')
        .skip(11)
        .take(4)
        .map(|ticks| ticks.parse::<f64>().ok());
    Some(ticks.sum::<Option<f64>>()? / 100.0)
}

/// One row for each incident, with the worst figure of its runs.
fn table(runs: &[RunReport]) -> String {
    type Cell = fn(&RunReport) -> Option<u64>;
    /// The sum over the output topics that the claim names.
    fn claimed(run: &RunReport, metric: &str) -> Option<u64> {
        run.expectations
            .iter()
            .filter(|of| of.metric == metric)
            .map(|of| of.actual)
            .reduce(|sum, next| sum + next)
    }
    const FIGURES: [(&str, Cell); 7] = [
        ("wrong results", |run| run.figure(Figure::WrongResults)),
        ("lost", |run| claimed(run, "lost")),
        ("missing", |run| claimed(run, "distinct").map(|_| run.missing())),
        ("duplicated", |run| {
            claimed(run, "duplicated").map(|retried| retried.max(run.repeated_outputs()))
        }),
        ("skipped", |run| run.measured("skipped")),
        ("unprocessed", |run| run.measured("unprocessed")),
        ("reprocessed", |run| run.measured("reprocessed")),
    ];
    let figures = Vec::from_iter(
        FIGURES.iter().filter(|(_, figure)| runs.iter().any(|run| figure(run).is_some())),
    );
    let titles: String = figures.iter().map(|(title, _)| format!("  {title}")).collect();
    let width = runs.iter().map(|run| run.scenario.len()).max().unwrap_or(0);
    let mut text = format!("{:<width$}{titles}  failed\n", "incident");
    for runs in runs.chunk_by(|one, next| one.scenario == next.scenario) {
        text += &format!("{:<width$}", runs[0].scenario);
        for (title, figure) in &figures {
            let worst = runs.iter().filter_map(figure).max();
            text += &format!(
                "  {:>1$}",
                worst.map_or_else(|| "-".to_owned(), |worst| worst.to_string()),
                title.len()
            );
        }
        let failed = runs.iter().filter(|run| run.verdict != Verdict::AsExpected).count();
        text += &format!("  {failed} of {}\n", runs.len());
    }
    text + "\n"
}
