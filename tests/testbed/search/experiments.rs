//! Checks the experiments with runs that they did not see: a printed fix helps on other seeds,
//! and a fault that has nothing to do with the harm is not named as its cause.

use std::path::Path;
use std::sync::Mutex;

use faultline_experiment::{Budget, investigate};
use faultline_fuzz::{Profile, campaign};
use faultline_protocol::defect::Defects;
use faultline_run_report::{Causes, CheckedRun, Factor, FixKind, Harm, Verdict, tried};
use faultline_runner::pool::{cores, for_each, lock};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, find_files, parse, render};
use faultline_testkit::{sample, spread_sample};
use faultline_trace::TraceKind;

/// The file and the text of each shipped scenario.
fn shipped() -> Vec<(String, String)> {
    let files = find_files(&[Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios")])
        .expect("there are scenarios");
    let read = |file: &Path| {
        (file.display().to_string(), std::fs::read_to_string(file).expect("it is shipped"))
    };
    files.iter().map(|file| read(file)).collect()
}

/// A test takes at least every nth shipped scenario. The experiments on all take about an hour.
const STEP: usize = 25;

fn read(file: &str, text: &str) -> Scenario {
    parse("test", file, text).unwrap_or_else(|error| panic!("{}", error.render(false, 120)))
}

fn investigated(scenario: &Scenario, variant: usize, text: &str) -> CheckedRun {
    let mut report = CheckedRun::of(
        scenario,
        variant,
        &run_one(scenario, variant, scenario.seed, RunOptions::default()),
    );
    investigate(scenario, variant, text, &mut report, Budget::RUN);
    report
}

fn in_parallel<T: Send>(work: Vec<T>, check: impl Fn(T) + Sync) {
    let waiting = Mutex::new(work.into_iter());
    for_each(cores(), || lock(&waiting).next(), check);
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn fixes_do_not_depend_on_the_quotes_around_a_property() {
    let quoted = regex::Regex::new(r#""([a-z]+(?:\.[a-z]+)+)" ="#).unwrap();
    let work = shipped()
        .into_iter()
        .filter(|(file, text)| file.contains("/groups/") && quoted.is_match(text));
    in_parallel(spread_sample(12, work), |(file, text)| {
        let [with, without] = [&*text, &quoted.replace_all(&text, "$1 =")]
            .map(|text| tried(&investigated(&read(&file, text), 0, text), Default::default()));
        assert_eq!(with, without, "{file}");
    });
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn a_printed_fix_helps_on_seeds_that_the_search_did_not_use() {
    let drawn = sample(4, 1..=100).into_iter().map(|seed| {
        let scenario = Scenario { seed, ..campaign::scenario(Profile::All, Defects::NONE, seed) };
        (format!("seed {seed}"), render(&scenario, &[]))
    });
    let work = spread_sample(STEP, shipped()).into_iter().chain(drawn).collect();
    let cases = Mutex::new(0_usize);
    let misses = Mutex::new(Vec::new());
    in_parallel(work, |(file, text)| {
        let scenario = read(&file, &text);
        for variant in 0..scenario.variants.len() {
            let report = investigated(&scenario, variant, &text);
            let (Some(experiment), Some(fix)) = (&report.experiment, &report.fix) else {
                continue;
            };

            let goal = experiment.goal;
            let changed = read(&file, &fix.scenario);
            for seed in [scenario.seed + 1_001, scenario.seed + 1_002] {
                let [before, after] = [(&scenario, variant), (&changed, 0)].map(|(file, index)| {
                    let outcome = run_one(file, index, seed, RunOptions::default());
                    CheckedRun::with_metrics(file, index, &outcome)
                });
                let [was, is] = [&before, &after].map(|run| run.metrics.total(goal.harm).amount);
                if was == 0 {
                    continue;
                }

                let holds = match fix.kind {
                    FixKind::Closest => is < was,
                    _ if goal.must_pass => after.conclusion.verdict == Verdict::AsExpected,
                    _ => is == 0,
                };
                *lock(&cases) += 1;
                if !holds {
                    let change = &fix.tried.change;
                    lock(&misses).push(format!("{file} {}, seed {seed}: {change}", before.label));
                }
            }
        }
    });

    let (cases, misses) = (*lock(&cases), lock(&misses));
    println!("{} of {cases} cases held. The others: {misses:#?}", cases - misses.len());
    assert!(cases >= 20 && misses.len() * 10 <= cases, "{cases} cases, missed: {misses:#?}");
}

/// Some timeouts also decide how long a run waits for a slow group. That must not pass for a
/// fix.
#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn a_fix_for_a_backlog_gets_more_done_in_the_same_time() {
    let cases = itertools::iproduct!([12, 24], [300_000, 3_600_000], [1, 12]).collect();
    let checked = Mutex::new(0);
    in_parallel(cases, |(records, interval, partitions)| {
        let text = format!(
            "# A slow group.\nduration = '400s'\ncluster.config = {{ \
             'offsets.topic.num.partitions' = 1 }}\n\
             [[topic]]\nname = 't'\nreplication-factor = 1\npartitions = {partitions}\n\
             [[workload]]\nkind = 'produce'\ntopic = 't'\nrecords = {records}\nrate = 1\n\
             acks = 'all'\nkeys = 12\n\
             [[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'g'\nprocessing = '200s'\n\
             start = '0s'\n\
             [workload.config]\n'auto.offset.reset' = 'earliest'\n'max.poll.records' = 1\n\
             'max.poll.interval.ms' = {interval}\n"
        );
        let scenario = read("", &text);
        let before = run_one(&scenario, 0, 1, RunOptions::default());
        let report = investigated(&scenario, 0, &text);
        if report.experiment.is_some_and(|it| it.harm == Harm::Unprocessed)
            && let Some(fix) = report.fix
        {
            let [without, with] =
                [&before, &run_one(&read("", &fix.scenario), 0, 1, RunOptions::default())].map(
                    |run| {
                        let early = run.trace.iter().filter(|event| event.at <= before.ended_at);
                        early
                            .filter(|event| matches!(event.what, TraceKind::Processed { .. }))
                            .count()
                    },
                );
            assert!(without < with, "{}\n{text}", fix.tried.change);
            *lock(&checked) += 1;
        }
    });
    assert!(*lock(&checked) > 0, "no case has a fix");
}

/// A consumer whose fetches all time out has no late records, and is no bug either.
#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn no_fix_shortens_a_wait_by_ending_all_work() {
    in_parallel(
        itertools::iproduct!([20, 25], [100_000, 1_000_000]).collect(),
        |(bandwidth, bytes)| {
            let text = format!(
                "# A thin link.\ncluster.config = {{ 'offsets.topic.num.partitions' = 1 }}\n\
             [[link]]\nfrom = 'brokers'\nto = 'client(consumer-1)'\nbandwidth = '{bandwidth}kB/s'\n\
             [[topic]]\nname = 't'\nreplication-factor = 1\n\
             [[workload]]\nkind = 'produce'\ntopic = 't'\nrecords = 120\nacks = 'all'\n\
             value-bytes = 10000\n\
             [[workload]]\nkind = 'consume'\ntopic = 't'\ngroup = 'g'\n\
             start = '0s'\n\
             config = {{ 'auto.offset.reset' = 'earliest', 'max.partition.fetch.bytes' = {bytes} \
             }}"
            );
            let report = investigated(&read("", &text), 0, &text);
            assert!(
                !report.harms.is_empty()
                    && report.checks.check_results.iter().all(|it| !it.ruling.is_bug()),
                "{text}"
            );
            if let Some(fix) = &report.fix {
                let outcome = run_one(&read("", &fix.scenario), 0, 1, RunOptions::default());
                assert!(!outcome.timeline.processed().is_empty(), "{}", fix.tried.change);
            }
        },
    );
}

/// Faults that shift the timing of a run and do no harm. Each hits the machines of the explanation
/// while it lasts.
const IRRELEVANT: &str = r#"
[[fault]]
at = "1100ms"
do = "pause"
target = "broker(1)"
for = "100ms"

[[fault]]
at = "200ms"
do = "delay"
from = "brokers"
to = "controllers"
by = "1ms"
"#;

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn a_fault_that_only_shifts_the_timing_is_not_named_as_a_cause() {
    let central = [
        "one-replica-crash",
        "leader-power-loss",
        "min-isr-1",
        "unclean-election",
        "isolated-leader",
        // Here the pause makes a race possible, which does the harm on a few seeds.
        "offsets-of-next-transaction",
    ];
    let mut work = Vec::new();
    let sampled = spread_sample(STEP, shipped());
    for (file, text) in shipped() {
        let is_central = central.iter().any(|name| file.ends_with(&format!("/{name}.toml")));
        let has_faults = text.contains("[[fault]]") && !text.contains("[lesson]");
        if is_central || (has_faults && sampled.iter().any(|(other, _)| *other == file)) {
            work.push((file, text));
        }
    }

    let (known, named) = (Mutex::new(0), Mutex::new(Vec::new()));
    in_parallel(work, |(file, text)| {
        let text = format!("{text}{IRRELEVANT}");
        let scenario = read(&file, &text);
        let own = scenario.variants[0].faults.len() - IRRELEVANT.matches("[[fault]]").count();
        for report in
            (0..scenario.variants.len()).map(|variant| investigated(&scenario, variant, &text))
        {
            if let Some(experiment) = &report.experiment
                && let Causes::Sets(sets) = &experiment.causes
            {
                *lock(&known) += 1;
                if sets
                    .iter()
                    .flatten()
                    .any(|factor| matches!(factor, Factor::Fault(number) if *number > own))
                {
                    lock(&named).push(format!("{file} {}: {experiment:?}", report.label));
                }
            }
        }
    });
    println!("The causes were found in {} experiments.", lock(&known));
    assert!(*lock(&known) > 0 && lock(&named).is_empty(), "{:#?}", lock(&named));
}

#[test]
#[ignore = "long; `cargo xtask test experiments` runs it"]
fn situations_from_public_reports_get_their_cause_and_their_fix() {
    let cases = vec![
        (
            "one-replica-crash",
            Harm::WriteOutage,
            "without a leader (replicas [1])",
            "replication-factor=3",
        ),
        ("pool-reorders-keys", Harm::Reordered, "workers=8", "workers=1"),
        ("lag-beyond-retention", Harm::Skipped, "(retention.ms)", "retention.ms=300000"),
        (
            "one-broker-no-group",
            Harm::Unprocessed,
            "offsets.topic.replication.factor",
            "offsets.topic.replication.factor=1",
        ),
        ("hot-partition", Harm::ProcessingDelay, "sends had the key \"big-", "keys=1000"),
        ("no-key-no-order", Harm::Overtaken, "without a common key", "keys=1"),
        ("slow-log-recovery", Harm::Failed, "began log recovery", "replication-factor=3"),
    ];
    in_parallel(cases, |(name, harm, cause, fix)| {
        let (file, text) = shipped()
            .into_iter()
            .find(|(file, _)| file.ends_with(&format!("/{name}.toml")))
            .expect("it is shipped");
        let report = investigated(&read(&file, &text), 0, &text);
        let account = report.explanations.iter().find(|account| account.is(harm));
        let told = account
            .map(|account| faultline_run_report::explanation_lines(account).join("\n"))
            .unwrap_or_default();
        assert!(told.contains(cause), "{name}: {told}");

        let change = report.fix.as_ref().map_or("", |it| it.tried.change.as_str());
        assert!(change.contains(fix), "{name}: {:#?}", tried(&report, Default::default()));
        let is_harmful = change.contains("unclean") || change.contains("auto.offset.reset");
        assert!(!is_harmful, "{name}: {change}");
    });
}
