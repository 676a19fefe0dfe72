//! Runs a program without faults, to see which topics it uses, when it works, and how much it
//! writes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::{anyhow, bail};
use faultline_checker::RunOutcome;
use faultline_cli::pool::with_clock;
use faultline_protocol::{BrokerId, topic_of};
use faultline_run_report::CheckedRun;
use faultline_runner::results::{Reference, record_counts};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Act, Scenario, is_private_topic};
use faultline_services::QUICK_JVM;
use faultline_timeline::programs::Activity;
use faultline_timeline::records::Sent;
use faultline_trace::CommandEvent;
use faultline_trace::outcome::{Content, End};
use faultline_world::Time;
use faultline_world::name::Name;
use itertools::Itertools as _;

use super::conduct::{self, Life};
use super::evidence::sent_batches;
use super::file::{INPUT, INPUT_START};
use super::incidents::{File, NO_FAULT, ProgramIncident, SHORT_PAUSE};
use super::{TestArgs, machine_name};

/// The topic of a program that names none.
const NO_TOPIC: &str = "faultline-test";
/// The work on the input is over at the first pause of this length.
const WORK_GAP: Duration = Duration::from_millis(1_500);
/// The number of consecutive calls after each of which a crash is tried. They cover two
/// transactions with BEGIN and COMMIT.
const STEPS: usize = 6;
/// This replaces [`STEPS`] if an `fsync` shows which calls take effect.
const DURABLE_STEPS: usize = 3;
/// The number of input records that the aborted transaction copies.
const SAMPLES: usize = 10;
const SHORT_RUN: Duration = Duration::from_secs(15);
/// A program that makes up its own records has this time to end by itself.
const LONG_RUN: Duration = Duration::from_secs(60);

/// What a program does if nothing fails.
#[derive(Default)]
pub(super) struct Baseline {
    /// Whether runs get their input and their check. The first runs do not, because they only show
    /// the program's topics.
    pub is_at_work: bool,
    /// All topics that it uses, except those that its framework keeps for itself.
    pub topics: BTreeSet<String>,
    pub input: Option<String>,
    /// The topics that it writes, the busiest first.
    pub outputs: Vec<Output>,
    /// A batch job ends if it has no input. So it starts at this time, when the input is written.
    pub job_start: Option<Duration>,
    /// It reads an input, and runs until it is stopped.
    pub keeps_running: bool,
    /// It fetches every record of that input.
    pub reads_all_input: bool,
    /// The records were still coming at the end of a long run.
    pub is_endless: bool,
    pub has_group: bool,
    pub is_share_consumer: bool,
    /// The number of records in its input.
    pub input_records: usize,
    /// The number of partitions that have some of those records.
    pub input_partitions: usize,
    pub samples: Vec<Content>,
    /// A partition of its input whose end it never commits, with its committed offset there.
    pub unfinished: Option<(Name, i64)>,
    /// The user's own producer aborts transactions.
    pub has_aborted_input: bool,
    /// How often each command has done what.
    acts: BTreeMap<(String, Act), u64>,
    /// The time of its first fetch, counted from `origin`.
    pub first_fetch: Option<Duration>,
    /// Whether its sends are acknowledged. With acks=0, no response exists that could be lost.
    pub gets_acks: bool,
    pub has_quick_jvm: bool,
    /// The first partition that it writes, or else one that it reads.
    pub partition: String,
    /// The number of records that this partition has got with an early send of the program.
    pub early_send: Option<usize>,
    /// An output partition with a different leader, and the same number for it.
    pub second_leader: Option<(Name, usize)>,
    /// The time of the first record of its main topic.
    pub origin: Duration,
    /// The time in which it works, counted from `origin`.
    pub work: Range<Duration>,
    /// The time of its first send, counted from the start of the run.
    pub first_output: Duration,
    /// The request that makes its commits take effect.
    pub commit: Option<&'static str>,
    /// The length of a run in which it has the time for its work, apart from the time that faults
    /// take.
    pub duration: Duration,
    /// The reason why a missing output would not be noticed.
    pub uncounted: Option<&'static str>,
    /// The times at which it asks to commit new offsets with seed 1, counted from the start of the
    /// run.
    pub commit_requests: Vec<Duration>,
    /// A time at which it has worked on a part of a batch with seed 1, counted in the same way.
    pub in_batch: Option<Duration>,
    /// The times of its calls of `fsync` at work with seed 1. Only a check sees its files, so
    /// without one this is empty.
    pub flushes: Vec<Duration>,
    pub companions: Vec<Companion>,
    pub reference: Reference,
}

/// What a companion does while the program works.
pub(super) struct Companion {
    pub name: String,
    /// The time in which it responds to calls, counted from [`Baseline::origin`].
    pub calls: Option<Range<Duration>>,
    /// The times of some consecutive responses amid the work with seed 1, counted from the start of
    /// the run.
    pub steps: Vec<Duration>,
    /// Like `steps`, for the responses that follow no `fsync`, such as those to a query.
    pub reads: Vec<Duration>,
    /// The times of some calls that it receives with seed 1, counted from the start of the run.
    pub requests: Vec<Duration>,
    /// Some responses wait for an `fsync`.
    pub flushes: bool,
    /// It writes to files. Otherwise its crash would lose everything, whatever the program does.
    pub stores: bool,
}

#[derive(Default)]
pub(super) struct Output {
    pub topic: String,
    /// The distinct times of its records with seed 1, counted from the start of the run.
    pub sends: Vec<Duration>,
    /// The program's own batches in the middle of its work with seed 1, one for each leader.
    pub later_sends: Vec<SentBatch>,
    /// The distinct and the redundant records that each run must leave there.
    pub expected: Option<(u64, u64)>,
}

/// A batch of records in a Produce request of the program.
#[derive(Clone, Copy)]
pub(super) struct SentBatch {
    /// The time since the start of the run.
    pub at: Duration,
    pub partition: Name,
    pub leader: BrokerId,
}

/// One run of the program.
struct BaselineRun {
    scenario: Scenario,
    outcome: RunOutcome,
    report: CheckedRun,
    name: String,
}

fn calm() -> ProgramIncident {
    File::named(NO_FAULT).incident(&BTreeMap::new()).expect("it has no placeholders")
}

impl Baseline {
    pub fn acts(&self, machine: &str, act: Act) -> u64 {
        self.acts.get(&(machine.to_owned(), act)).copied().unwrap_or(0)
    }

    fn short_pause(&self, args: &TestArgs) -> ProgramIncident {
        File::named(SHORT_PAUSE).incident(&self.aims(args)[0]).expect("it applies to any program")
    }

    fn note_input(&mut self, args: &TestArgs, trial: &BaselineRun) {
        let BaselineRun { outcome, scenario, name, .. } = trial;
        let records = outcome.contents.get(self.main_topic()).map_or(&[][..], Vec::as_slice);
        self.input_records = records.len();
        self.input_partitions =
            records.iter().map(|record| record.partition).sorted().dedup().count();
        self.samples =
            records.iter().step_by(records.len().div_ceil(SAMPLES).max(1)).cloned().collect();
        let aborts =
            outcome.timeline.program(&[INPUT]).all(|event| *event == CommandEvent::Aborted).count();
        self.has_aborted_input = aborts > 0;
        self.is_share_consumer = outcome.timeline.program(&[name]).is_share_consumer();
        self.is_endless = self.is_endless(args, trial);

        if self.input.is_some() && !self.is_endless {
            let input = outcome.timeline.final_records(&outcome.history, self.main_topic());
            self.unfinished = outcome.timeline.program(&[name]).unfinished(&input);
            self.reads_all_input = conduct::unread(outcome, &[name], &input) == 0;
        }
        let has_ended = conduct::lives(outcome, &[name]).iter().any(Life::has_given_up);
        self.keeps_running = self.input.is_some() && self.job_start.is_none() && !has_ended;

        let commands =
            scenario.variants[0].workloads.iter().filter(|workload| workload.command().is_some());
        let counted = commands.map(|workload| &workload.name).cartesian_product(Act::WORDS);
        self.acts = counted
            .map(|(machine, (_, act))| {
                ((machine.clone(), *act), outcome.timeline.acts(machine, *act))
            })
            .collect();
    }

    /// Observes the program in runs without faults. Also returns the report on such a run with seed
    /// 1.
    pub fn of(args: &TestArgs) -> anyhow::Result<(Baseline, CheckedRun)> {
        let mut baseline = Baseline::without_input(args)?;
        let calm = calm();
        baseline.is_at_work = true;
        let mut length =
            if baseline.input.is_none() || args.input.is_some() { LONG_RUN } else { SHORT_RUN };
        let mut trial = BaselineRun::run(args, &baseline, &calm, length)?;

        if let Some(start) = baseline.later_job_start(&trial) {
            baseline.job_start = Some(start);
            length += start;
            trial = BaselineRun::run(args, &baseline, &calm, length)?;
        }

        // A program that transforms records writes only when it has input, and only declared topics
        // are counted.
        if baseline.note_topics(&trial) {
            trial = BaselineRun::run(args, &baseline, &calm, length)?;
            baseline.note_topics(&trial);
        }

        baseline.check(args, &trial)?;
        baseline.reference = Reference::of(&trial.scenario, &trial.outcome)
            .map_err(|why| anyhow!("{why}\n{}", trial.hints(args)))?;
        baseline.note_input(args, &trial);
        baseline.note_times(args, &trial);
        baseline.count_outputs(args, &trial, length)?;
        baseline.reference.check(&trial.scenario.variants[0], &mut trial.outcome);
        Ok((baseline, CheckedRun::of(&trial.scenario, 0, &trial.outcome)))
    }

    fn without_input(args: &TestArgs) -> anyhow::Result<Baseline> {
        let mut baseline = Baseline { input: args.topic.clone(), ..Baseline::default() };
        let calm = calm();
        baseline.topics.extend(args.topic.iter().chain(&args.create_topic).cloned());
        let alone = BaselineRun::run(args, &baseline, &calm, SHORT_RUN)?;
        let has_new_topics = baseline.note_topics(&alone);
        let Activity { inputs, topics, .. } = alone.activity(&alone.name);
        let is_input = |topic: &&str| {
            !is_private_topic(topic) && baseline.outputs.iter().all(|output| output.topic != *topic)
        };
        let asked =
            inputs.into_iter().chain(topics.iter().map(|topic| topic.as_str())).find(is_input);
        baseline.input = args.topic.clone().or(asked.map(str::to_owned));
        if baseline.input.is_none() && baseline.outputs.is_empty() {
            bail!(
                "the program asked for no topic within 15 simulated seconds. Name the one that it \
                 reads with --topic{}",
                alone.last_lines()
            );
        }
        if baseline.input.is_none() {
            return Ok(baseline);
        }

        // Only a topic that exists shows a batch job. Without its topic, Kafka Streams ends too,
        // and a job may wait.
        let idle = if has_new_topics {
            BaselineRun::run(args, &baseline, &calm, SHORT_RUN)?
        } else {
            alone
        };
        if idle.end_of(&idle.name).is_some_and(|at| at < INPUT_START + Duration::from_secs(1)) {
            baseline.job_start = Some(INPUT_START);
        }
        Ok(baseline)
    }

    /// A later start for a batch job, if the command of `--input` has not ended in time for it.
    fn later_job_start(&self, trial: &BaselineRun) -> Option<Duration> {
        let start = trial.end_of(INPUT)? + Duration::from_secs(2);
        if start > self.job_start? { Some(start) } else { None }
    }

    /// Notes the topics that the program uses. Returns whether the trial has used a topic that was
    /// not declared.
    fn note_topics(&mut self, trial: &BaselineRun) -> bool {
        let known = self.topics.len();
        let mut written = trial.outcome.timeline.topics_written_by(&[&trial.name]);
        written.retain(|topic| !is_private_topic(topic));
        self.outputs = written
            .iter()
            .map(|topic| Output { topic: (*topic).to_owned(), ..Output::default() })
            .collect();

        let asked = trial.activity(&trial.name).topics.into_iter().map(|topic| topic.as_str());
        self.topics.extend(
            asked
                .filter(|topic| !is_private_topic(topic) && *topic != NO_TOPIC)
                .chain(written)
                .map(str::to_owned),
        );
        self.topics.len() > known
    }

    /// The topic whose first record begins the program's work.
    pub fn main_topic(&self) -> &str {
        self.input
            .as_ref()
            .or(self.outputs.first().map(|output| &output.topic))
            .map_or(NO_TOPIC, String::as_str)
    }

    /// Rejects a test that could not fail, or could only fail.
    fn check(&self, args: &TestArgs, trial: &BaselineRun) -> anyhow::Result<()> {
        let name = &trial.name;
        let lines = trial.last_lines();
        let input = input_hint(args);

        if self.input.is_some() && trial.first_record(self.main_topic()).is_none() {
            bail!(
                "the command of --input wrote nothing to {}{}",
                self.main_topic(),
                trial.refusal()
            );
        }
        if let Some(topic) = &self.input
            && trial.activity(name).fetches.is_empty()
        {
            let help = "If it reads another topic, say --topic. With auto.offset.reset=latest it \
                 must run before its input.";
            bail!("without any fault, {name} fetched no record of {topic}{lines}\n{help}");
        }

        if let Some(problem) =
            trial.report.applications.iter().find_map(|application| application.problem())
        {
            let help = "{value} must be a record's whole value: its text, or parsed JSON with all \
                        fields in their order. For any other line, print the record's place, and \
                        say {partition} and {offset}.";
            bail!("without any fault, {problem}{lines}\n{help}{input}");
        }

        if self.outputs.is_empty() && args.processed.is_none() && args.check.is_none() {
            bail!(
                "{name} writes to no topic, so name a command that prints its result: --check \
                 'sort billed.txt'. Or say what it prints for a record: --processed 'billed \
                 {{value}}'. If it needs a topic to exist, say --create-topic NAME{lines}{input}"
            );
        }
        if args.check.is_some() && self.is_endless(args, trial) {
            bail!(
                "the records were still coming after 60 s, so --check has no final result to \
                 compare"
            );
        }

        if self.input.is_none() && args.processed.is_some() {
            bail!(
                "{name} reads no topic, so it needs no --processed. If it does, name that topic \
                 with --topic"
            );
        }
        if self.outputs.is_empty() && args.outputs.is_some_and(|records| records > 0) {
            bail!(
                "{name} writes nothing without faults, although --outputs expects records{lines}"
            );
        }
        Ok(())
    }

    /// Notes when the program fetches, works, commits and sends, so that faults can be aimed there.
    fn note_times(&mut self, args: &TestArgs, trial: &BaselineRun) {
        let origin = trial.first_record(self.main_topic()).unwrap_or_default();
        let own = trial.activity(&trial.name);
        let since_origin = |times: Vec<Time>| -> Vec<Duration> {
            times.into_iter().map(|at| trial.since_start(at)).filter(|at| *at >= origin).collect()
        };
        let sends = trial.own_sends().map(|(_, sent)| sent.placed.at).collect();
        let [sends, processed, commits, fetches, effects] =
            [sends, own.processed, own.commits, own.fetches, own.effects].map(since_origin);

        let work = [&processed, &fetches, &sends]
            .into_iter()
            .find(|times| !times.is_empty())
            .unwrap_or(&sends);
        let start = *work.first().unwrap_or(&origin);
        let mut end = *work.last().unwrap_or(&origin);
        if processed.is_empty() {
            // A program may fetch everything at once, and then work for a long time.
            for &at in effects.iter().merge(&sends) {
                if at < end + WORK_GAP {
                    end = end.max(at);
                }
            }
        }
        self.origin = origin;
        self.work = start - origin..end - origin;

        self.has_group = own.has_group && self.input.is_some() && self.job_start.is_none();
        self.has_quick_jvm = trial.has_quick_jvm();
        self.note_sends(trial);

        self.first_fetch =
            if self.input.is_some() { fetches.first().map(|at| *at - origin) } else { None };
        self.commit_requests = since_origin(own.commit_requests);
        let steps =
            if processed.is_empty() { [&effects[..], &sends] } else { [&processed[..], &[]] };
        let steps = steps.into_iter().kmerge().dedup().copied();
        let steps =
            Vec::from_iter(steps.filter(|at| fetches.first().is_some_and(|first| first <= at)));
        self.in_batch =
            if commits.is_empty() { None } else { in_batch(&steps, &self.commit_requests) };

        self.flushes = since_origin(own.flushes);
        self.flushes
            .retain(|at| args.check.is_some() && *at >= *fetches.first().unwrap_or(&origin));
        self.companions =
            args.with.iter().map(|(name, _)| trial.companion(name, origin, &self.work)).collect();

        self.first_output = sends.first().copied().unwrap_or_default();
        self.commit = commits
            .first()
            .map(|_| if own.commits_in_transactions { "EndTxn" } else { "OffsetCommit" });

        // A late crash comes 6 s after the work has begun. A fault also waits for the first send to
        // each topic.
        let first_sends =
            Vec::from_iter(self.outputs.iter().filter_map(|output| output.sends.first().copied()));
        let begun = [work, &sends, &commits]
            .into_iter()
            .filter_map(|times| times.first())
            .chain(&first_sends)
            .max()
            .unwrap_or(&origin);
        self.duration = *begun + Duration::from_secs(8);
        self.extend_duration_for_source(args, trial);
    }

    /// Notes the partitions and the sends at which faults of brokers are aimed.
    fn note_sends(&mut self, trial: &BaselineRun) {
        self.partition = trial
            .own_sends()
            .map(|(partition, _)| partition)
            .find(|partition| topic_of(partition) == self.outputs[0].topic)
            .map_or_else(|| format!("{}-0", self.main_topic()), |partition| partition.to_string());
        self.early_send = trial.early_send(&self.partition);
        if self.has_group {
            self.second_leader = trial.second_leader(&self.partition);
        }

        let mut acked = trial.outcome.timeline.records().filter(|record| record.acked().is_some());
        self.gets_acks =
            acked.any(|record| record.sent.is_some_and(|sent| *sent.producer == *trial.name));

        for output in &mut self.outputs {
            output.sends = trial.times_of_records(&output.topic).sorted().dedup().collect();
            output.later_sends =
                later_sends(&sent_batches(&trial.outcome, &trial.name, &output.topic));
        }
    }

    /// Gives the command that makes up the records the time to end. After a fault, it may have to
    /// begin again, or to wait for a request's timeout.
    fn extend_duration_for_source(&mut self, args: &TestArgs, trial: &BaselineRun) {
        let Some(source) = self.source(args, trial) else { return };
        let Some(end) = trial.end_of(source) else { return };

        let is_over_at_once = self.input.is_some() && end < self.origin + Duration::from_secs(2);
        let needed = if is_over_at_once { end } else { 2 * end + Duration::from_secs(45) };
        self.duration = self.duration.max(needed);
    }

    /// The command that makes up the records, unless they are the default input.
    fn source<'a>(&self, args: &TestArgs, trial: &'a BaselineRun) -> Option<&'a str> {
        if self.input.is_none() { Some(&trial.name) } else { args.input.as_ref().map(|_| INPUT) }
    }

    fn is_endless(&self, args: &TestArgs, trial: &BaselineRun) -> bool {
        self.source(args, trial).is_some_and(|source| trial.end_of(source).is_none())
    }

    /// Decides how many records each output must have in every run. That is the number without
    /// faults, unless a short pause changes it.
    fn count_outputs(
        &mut self,
        args: &TestArgs,
        trial: &BaselineRun,
        length: Duration,
    ) -> anyhow::Result<()> {
        if let Some(records @ 1..) = args.outputs {
            self.outputs[0].expected = Some((records, 0));
        }
        if self.outputs.iter().all(|output| output.expected.is_some()) {
            return Ok(());
        }

        if args.outputs == Some(0) {
            self.uncounted = Some("--outputs is 0");
        } else if self.is_endless {
            self.uncounted = Some("the records were still coming after 60 s");
        } else {
            let counts =
                |trial: &BaselineRun| record_counts(&trial.scenario.variants[0], &trial.outcome);
            let calm = counts(trial);
            let paused = match self.reference.after_pause.take() {
                Some(known) => known,
                None => counts(&BaselineRun::run(args, self, &self.short_pause(args), length)?),
            };
            for Output { topic, expected, .. } in &mut self.outputs {
                let steady =
                    calm.get(topic).copied().filter(|counts| paused.get(topic) == Some(counts));
                *expected = expected.or(steady);
            }

            let is_unsteady = self.outputs.iter().any(|output| output.expected.is_none());
            self.uncounted = if is_unsteady {
                Some("a short pause changes the number of its records")
            } else {
                None
            };
        }
        Ok(())
    }
}

/// Chooses a step of work that has more records behind it: the first of the three closest steps
/// in the longest run without a commit. A program may finish one more record before it stops.
fn in_batch(steps: &[Duration], commits: &[Duration]) -> Option<Duration> {
    let commits_before = |step: &Duration| commits.partition_point(|commit| commit < step);
    let batches = steps.chunk_by(|one, next| commits_before(one) == commits_before(next));
    let longest = batches.max_by_key(|batch| batch.len())?;
    Some(longest.windows(3).min_by_key(|window| window[2] - window[0]).unwrap_or(longest)[0])
}

/// Chooses the first batch that each leader gets after the longest pause in the middle of the work.
///
/// The program most likely waits for these together, and only one of them can have its last record.
fn later_sends(batches: &[SentBatch]) -> Vec<SentBatch> {
    let times = batches.iter().map(|batch| batch.at).dedup().collect_vec();
    let middle = &times[times.len() / 4..(times.len() * 3).div_ceil(4)];
    let Some(pause) = middle.windows(2).max_by_key(|pair| pair[1] - pair[0]) else {
        return Vec::new();
    };

    // A sticky partitioner may send a leader nothing after the pause. Its last send then stays.
    let mut by_leader = BTreeMap::new();
    for batch in batches {
        let chosen = by_leader.entry(batch.leader).or_insert(*batch);
        if chosen.at < pause[1] && chosen.at < batch.at {
            *chosen = *batch;
        }
    }

    by_leader.into_values().sorted_by_key(|batch| batch.partition.as_str()).collect()
}

impl BaselineRun {
    fn run(
        args: &TestArgs,
        baseline: &Baseline,
        incident: &ProgramIncident,
        length: Duration,
    ) -> anyhow::Result<BaselineRun> {
        let scenario = incident.scenario(args, baseline, length)?;
        let outcome = with_clock("without faults", length, |progress| {
            run_one(&scenario, 0, 1, RunOptions { progress, ..RunOptions::without_results() })
        });

        let trial = BaselineRun {
            report: CheckedRun::of(&scenario, 0, &outcome),
            scenario,
            outcome,
            name: machine_name(args),
        };
        if let End::Unfinished(why) | End::Panicked(why) = &trial.outcome.end {
            bail!("{why}{}", trial.refusal());
        }
        Ok(trial)
    }

    fn companion(&self, name: &str, origin: Duration, work: &Range<Duration>) -> Companion {
        let Activity { mut responses, effects, .. } = self.activity(name);
        // The check's own calls come after the program has been told to end.
        let end = self
            .events(&self.name)
            .find(|(_, what)| **what == CommandEvent::Terminated)
            .map(|(at, _)| at);
        let counts = |at: &Time| self.since_start(*at) >= origin && end.is_none_or(|end| *at < end);
        responses.retain(|(at, _)| counts(at));
        let flushes = responses.iter().any(|(_, is_after_fsync)| *is_after_fsync);
        let times = |is_after_fsync: bool| {
            let own =
                responses.iter().filter(move |(_, was_flushed)| *was_flushed == is_after_fsync);
            own.map(|(at, _)| self.since_start(*at) - origin)
        };

        // The first calls may only open a connection, and those outside the work may only poll.
        let early = work.start..work.end.min(work.start + Duration::from_secs(2));
        let amid_work = |is_after_fsync: bool| {
            let all = Vec::from_iter(times(is_after_fsync).filter(|at| *at >= early.start).dedup());
            let count = if is_after_fsync { DURABLE_STEPS } else { STEPS };
            let middle = all.partition_point(|at| early.contains(at)) / 2;
            let first = middle.min(all.len().saturating_sub(count));
            all[first..].iter().take(count).map(|at| origin + *at).collect()
        };
        let steps = amid_work(flushes);
        let reads = amid_work(false);
        let calls = times(flushes).minmax().into_option().map(|(first, last)| first..last);

        // The program's last effect before a response is most likely the call, and no write to a
        // file.
        let own = self.activity(&self.name).effects;
        let requests = responses
            .iter()
            .filter_map(|(at, _)| own[..own.partition_point(|effect| effect < at)].last());
        let requests =
            requests.map(|at| self.since_start(*at)).filter(|at| *at >= origin).dedup().collect();

        Companion {
            name: name.to_owned(),
            calls,
            steps,
            reads,
            requests,
            flushes,
            stores: effects.iter().any(counts),
        }
    }

    fn events(&self, machine: &str) -> impl Iterator<Item = (Time, &CommandEvent)> + use<'_> {
        self.outcome.timeline.program(&[machine]).events()
    }

    /// Whether the program is a JVM that has taken our options for a quick start. A JVM prints the
    /// options that it finds in its environment.
    fn has_quick_jvm(&self) -> bool {
        self.events(&self.name).any(
            |(_, what)| matches!(what, CommandEvent::Printed { line } if line.contains(QUICK_JVM)),
        )
    }

    /// A line on the first address at which the program or its input found nothing, if there is
    /// one.
    fn refusal(&self) -> String {
        let refused = [&self.name, INPUT].into_iter().find_map(|machine| {
            self.events(machine).find_map(|(_, what)| match what {
                CommandEvent::Refused { address } => {
                    Some(format!("\n{machine} found nothing at {address}."))
                }
                _ => None,
            })
        });
        refused
            .map(|line| line + " Start what it needs there with --with 'NAME=COMMAND'.")
            .unwrap_or_default()
    }

    /// Lines that help if the program has not done its work.
    fn hints(&self, args: &TestArgs) -> String {
        format!("{} has run{}{}", self.name, self.last_lines(), input_hint(args))
    }

    fn activity(&self, machine: &str) -> Activity {
        self.outcome.timeline.program(&[machine]).activity()
    }

    fn since_start(&self, at: Time) -> Duration {
        at.since(self.outcome.started_at)
    }

    /// The partition and the first send of each record.
    fn sends(&self) -> impl Iterator<Item = (Name, Sent)> {
        self.outcome.timeline.records().filter_map(|record| Some((record.partition, record.sent?)))
    }

    fn own_sends(&self) -> impl Iterator<Item = (Name, Sent)> {
        self.sends().filter(|(partition, sent)| {
            *sent.producer == *self.name && !is_private_topic(topic_of(partition))
        })
    }

    /// Counts the records of a partition, up to the last one in the program's first second of
    /// sends to it.
    fn early_send(&self, partition: &str) -> Option<usize> {
        let times_in = |(name, sent): (Name, Sent)| {
            if *name == *partition { Some(sent.placed.at) } else { None }
        };
        let own_times = self.own_sends().filter_map(times_in).collect_vec();

        let limit = *own_times.iter().min()? + Duration::from_secs(1);
        let last = own_times.into_iter().filter(|at| *at < limit).max()?;
        Some(self.sends().filter_map(times_in).filter(|at| *at <= last).count())
    }

    /// Finds a partition of the same topic that the program writes at a different leader, with its
    /// [`early_send`](Self::early_send).
    fn second_leader(&self, partition: &str) -> Option<(Name, usize)> {
        let batches = sent_batches(&self.outcome, &self.name, topic_of(partition));
        let first = batches.iter().find(|batch| *batch.partition == *partition)?;
        let second = batches.iter().find(|batch| batch.leader != first.leader)?;
        Some((second.partition, self.early_send(&second.partition)?))
    }

    /// The time at which a command first ended without an error.
    fn end_of(&self, machine: &str) -> Option<Duration> {
        self.activity(machine).ended_at.map(|at| self.since_start(at))
    }

    fn times_of_records(&self, topic: &str) -> impl Iterator<Item = Duration> {
        let own = self.sends().filter(move |(partition, _)| topic_of(partition) == topic);
        own.map(|(_, sent)| self.since_start(sent.placed.at))
    }

    fn first_record(&self, topic: &str) -> Option<Duration> {
        self.times_of_records(topic).next()
    }

    /// The end of the program's output, to follow a sentence.
    fn last_lines(&self) -> String {
        let lines = &self.report.applications[0].output;
        let head = if lines.is_empty() { ". It printed nothing." } else { ". Its last lines:" };
        let command = self.scenario.needs().run_command(&self.scenario.file);
        lines.iter().fold(head.to_owned(), |text, line| format!("{text}\n  {line}"))
            + &self.refusal()
            + &format!("\nTo see all: {command} --log client=info")
    }
}

fn input_hint(args: &TestArgs) -> &'static str {
    match args.input {
        Some(_) => "",
        None => {
            "\nIts input was 1000 numbers. If it needs other records, name a file or a program \
             with --input."
        }
    }
}
