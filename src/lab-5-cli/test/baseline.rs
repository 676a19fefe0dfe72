//! Runs a program without faults, to see which topics it uses, when it works, and how much it writes.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::bail;
use faultline_judge::RunOutcome;
use faultline_protocol::topic_of;
use faultline_report::RunReport;
use faultline_runner::run::run_one;
use faultline_scenario::name_of_command;
use faultline_timeline::programs::Activity;
use faultline_timeline::records::Sent;
use faultline_trace::outcome::End;
use faultline_world::Time;

use super::TestArgs;
use super::incidents::{INPUT_START, Incident, NO_FAULT, SHORT_PAUSE, main_topic};

const SHORT_RUN: Duration = Duration::from_secs(15);
/// A program that makes up its own records has this time to end by itself.
const LONG_RUN: Duration = Duration::from_secs(60);

const WALL_CLOCK: &str = "\
The same test works on the wall clock, on any system and with services outside:
  faultline serve --brokers 3 --config default.replication.factor=3
  faultline node crash broker-1        while your program runs against localhost:9092
  faultline check history.jsonl        to record it, see `faultline help test-your-client.md`";

/// What a program does if nothing fails.
#[derive(Default)]
pub(super) struct Baseline {
    pub input: Option<String>,
    /// The topics that it writes, the busiest first.
    pub outputs: Vec<Output>,
    /// It ends if it has no input, so it starts after the input has been written.
    pub is_job: bool,
    /// The time in which it works, counted from the first record of its main topic.
    pub work: Range<Duration>,
    /// The time of its first send, counted from the start of the run.
    pub first_output: Duration,
    /// The request that makes its commits take effect.
    pub commit: Option<&'static str>,
    /// The length of a run in which it has the time for its work, apart from the time that faults take.
    pub duration: Duration,
    /// The reason why a missing output would not be noticed.
    pub uncounted: Option<&'static str>,
}

pub(super) struct Output {
    pub topic: String,
    /// The distinct and the redundant records that each run must leave there.
    pub expected: Option<(u64, u64)>,
}

/// One run of the program.
struct Trial {
    outcome: RunOutcome,
    report: RunReport,
    name: String,
}

impl Baseline {
    pub fn of(args: &TestArgs) -> anyhow::Result<Baseline> {
        let mut baseline = Baseline::default();
        let alone = Trial::run(args, &baseline, &NO_FAULT, SHORT_RUN)?;
        baseline.outputs = alone.outputs();
        let is_input = |topic: &str| !topic.starts_with("__") && baseline.outputs.iter().all(|of| of.topic != topic);
        let asked = alone.activity(&alone.name).topics.iter().find(|topic| is_input(topic)).map(ToString::to_string);
        baseline.input = args.topic.clone().or(asked);
        if baseline.input.is_none() && baseline.outputs.is_empty() {
            bail!(
                "the program asked for no topic within 15 simulated seconds. Name the one that it reads with --topic{}",
                alone.last_lines()
            );
        }
        baseline.is_job = alone.end_of(&alone.name).is_some_and(|at| at < INPUT_START + Duration::from_secs(1));
        let length = if baseline.input.is_none() || args.input.is_some() { LONG_RUN } else { SHORT_RUN };
        let mut trial = Trial::run(args, &baseline, &NO_FAULT, length)?;
        // A program that transforms records writes only when it has input, and only declared topics are counted.
        baseline.outputs = trial.outputs();
        if baseline.outputs.iter().any(|of| !trial.report.topics.contains_key(&of.topic)) {
            trial = Trial::run(args, &baseline, &NO_FAULT, length)?;
        }
        baseline.check(args, &trial)?;
        baseline.note_times(args, &trial);
        baseline.count_outputs(args, &trial, length)?;
        Ok(baseline)
    }

    /// Rejects a test that could not fail, or could only fail.
    fn check(&self, args: &TestArgs, trial: &Trial) -> anyhow::Result<()> {
        let (name, lines) = (&trial.name, trial.last_lines());
        let input = match args.input {
            Some(_) => "",
            None => {
                "\nIts input was 1000 numbers. If it needs other records, name a program that writes them with --input."
            }
        };
        if self.input.is_some() && trial.first_record(main_topic(self)).is_none() {
            bail!("the command of --input wrote nothing to {}", main_topic(self));
        }
        if let Some(topic) = self.input.as_ref().filter(|_| !trial.activity(name).has_fetched) {
            let help =
                "If it reads another topic, say --topic. With auto.offset.reset=latest it must run before its input.";
            bail!("without any fault, {name} fetched no record of {topic}{lines}\n{help}");
        }
        if let Some(problem) = trial.report.applications.iter().find_map(|of| of.problem()) {
            let help =
                "{value} stands for the whole value of a record. If the line has only a part of it, print {offset}.";
            bail!("without any fault, {problem}{lines}\n{help}{input}");
        }
        if self.outputs.is_empty() && args.processed.is_none() {
            bail!(
                "{name} writes nothing, so say what it prints for a record: --processed 'billed \
                 {{value}}'{lines}{input}"
            );
        }
        if self.input.is_none() && args.processed.is_some() {
            bail!("{name} reads no topic, so it needs no --processed. If it does, name that topic with --topic");
        }
        if self.outputs.is_empty() && args.outputs.is_some_and(|records| records > 0) {
            bail!("{name} writes nothing without faults, although --outputs expects records{lines}");
        }
        Ok(())
    }

    fn note_times(&mut self, args: &TestArgs, trial: &Trial) {
        let origin = trial.first_record(main_topic(self)).unwrap_or_default();
        let Activity { processed, commits, commits_in_transactions, .. } = trial.activity(&trial.name);
        let sends = trial.own_sends().map(|(_, sent)| sent.placed.at).collect();
        let [sends, processed, commits] = [sends, processed, commits].map(|times| -> Vec<Duration> {
            times.into_iter().map(|at| trial.since_start(at)).filter(|at| *at >= origin).collect()
        });
        let work = if processed.is_empty() { &sends } else { &processed };
        self.work = *work.first().unwrap_or(&origin) - origin..*work.last().unwrap_or(&origin) - origin;
        self.first_output = sends.first().copied().unwrap_or_default();
        self.commit = commits.first().map(|_| if commits_in_transactions { "EndTxn" } else { "OffsetCommit" });
        // A late crash comes 6 s after the work has begun.
        let begun = [work, &sends, &commits].into_iter().filter_map(|times| times.first()).max().unwrap_or(&origin);
        self.duration = *begun + Duration::from_secs(8);
        // A source of records may have to begin again, or to wait for a request's timeout.
        if let Some(end) = self.source(args, trial).and_then(|source| trial.end_of(source)) {
            let is_over_at_once = self.input.is_some() && end < origin + Duration::from_secs(2);
            self.duration = self.duration.max(if is_over_at_once { end } else { 2 * end + Duration::from_secs(45) });
        }
    }

    /// The command that makes up the records, unless they are the default input.
    fn source<'a>(&self, args: &TestArgs, trial: &'a Trial) -> Option<&'a str> {
        if self.input.is_none() { Some(&trial.name) } else { args.input.as_ref().map(|_| "input") }
    }

    /// The output of the run without faults becomes the claim, if a short pause does not change it.
    fn count_outputs(&mut self, args: &TestArgs, trial: &Trial, length: Duration) -> anyhow::Result<()> {
        let is_endless = self.source(args, trial).is_some_and(|source| trial.end_of(source).is_none());
        if self.outputs.is_empty() {
            return Ok(());
        } else if args.outputs == Some(0) {
            self.uncounted = Some("--outputs is 0");
        } else if let Some(records) = args.outputs {
            self.outputs[0].expected = Some((records, 0));
        } else if is_endless {
            self.uncounted = Some("the records were still coming after 60 s");
        } else {
            let paused = Trial::run(args, self, &SHORT_PAUSE, length)?;
            for output in &mut self.outputs {
                output.expected = trial.records(&output.topic).filter(|of| paused.records(&output.topic) == Some(*of));
            }
            let is_unsteady = self.outputs.iter().any(|of| of.expected.is_none());
            self.uncounted = is_unsteady.then_some("a short pause changes the number of its records");
        }
        Ok(())
    }
}

impl Trial {
    fn run(args: &TestArgs, baseline: &Baseline, incident: &Incident, length: Duration) -> anyhow::Result<Trial> {
        let scenario = incident.scenario(args, baseline, length)?;
        let outcome = run_one(&scenario, 0, 1);
        fs::remove_file(&scenario.file)?;
        if let End::Unfinished(why) | End::Panicked(why) = &outcome.end {
            bail!("{why}\n\n{WALL_CLOCK}");
        }
        if let Some((machine, address)) = outcome.timeline.refused_connection() {
            bail!(
                "{machine} found nothing at {address}, which is outside the simulation. Start that service from the \
                 command, as a child.\n\n{WALL_CLOCK}"
            )
        }
        Ok(Trial { report: RunReport::of(&scenario, 0, &outcome), outcome, name: name_of_command(&args.command) })
    }

    fn activity(&self, machine: &str) -> Activity {
        self.outcome.timeline.program(&[machine]).activity()
    }

    fn since_start(&self, at: Time) -> Duration {
        at.since(self.outcome.started_at)
    }

    /// The topic and the first send of each record.
    fn sends(&self) -> impl Iterator<Item = (&str, Sent)> {
        self.outcome.timeline.records().filter_map(|record| Some((topic_of(record.partition.as_str()), record.sent?)))
    }

    fn own_sends(&self) -> impl Iterator<Item = (&str, Sent)> {
        self.sends().filter(|(_, sent)| *sent.producer == *self.name)
    }

    /// The time at which a command first ended without an error.
    fn end_of(&self, machine: &str) -> Option<Duration> {
        self.activity(machine).ended_at.map(|at| self.since_start(at))
    }

    fn first_record(&self, topic: &str) -> Option<Duration> {
        self.sends().find(|(of, _)| *of == topic).map(|(_, sent)| self.since_start(sent.placed.at))
    }

    fn outputs(&self) -> Vec<Output> {
        let mut sends: BTreeMap<&str, u64> = BTreeMap::new();
        for (topic, _) in self.own_sends() {
            *sends.entry(topic).or_default() += 1;
        }
        let mut topics = Vec::from_iter(sends);
        topics.sort_by_key(|(_, sends)| std::cmp::Reverse(*sends));
        topics.into_iter().map(|(topic, _)| Output { topic: topic.to_owned(), expected: None }).collect()
    }

    /// The distinct and the redundant records of a topic at the end.
    fn records(&self, topic: &str) -> Option<(u64, u64)> {
        self.report.topics.get(topic).and_then(|of| of.distinct.zip(of.redundant))
    }

    /// The end of the program's output, to follow a sentence.
    fn last_lines(&self) -> String {
        let lines = &self.report.applications[0].output;
        let head = if lines.is_empty() { ". It printed nothing." } else { ". Its last lines:" };
        lines.iter().fold(head.to_owned(), |text, line| format!("{text}\n  {line}"))
    }
}
