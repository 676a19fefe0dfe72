//! Laws that the verdict on any service must obey. None needs a reader who knows the right answer.
//!
//! A law has no list of exceptions. Where it would be too strong, its test states the condition.
//! A failure prints the scenario file that breaks the law.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_fuzz::generate::service::{Service, Settings, services};
use faultline_protocol::observe::{Limit, Observation};
use faultline_run_report::{CheckedRun, Language, Metric, Verdict, View};
use faultline_runner::pool::{cores, in_order};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, Target, Workload, topology, with_overrides};
use faultline_testkit::sample;
use faultline_trace::{TraceEvent, TraceKind};
use itertools::Itertools as _;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// The number of services in a full sweep.
const SERVICES: u64 = 2_000;

/// What a law says about one service.
pub enum LawResult {
    /// The service does not meet the law's condition.
    NotApplicable,
    Holds,
    /// This service breaks it, in this way.
    Broken(Service, String),
}

pub fn service_of(settings: Settings, seed: u64) -> Service {
    let mut runner =
        TestRunner::new(Config { rng_seed: RngSeed::Fixed(seed), ..Config::default() });
    services(settings).new_tree(&mut runner).expect("nothing is filtered").current()
}

/// The services whose stage is spread over the racks, and whose groups can keep up with a high
/// rate. The reader of the output also sees aborted records, so it waits for no transaction.
pub fn seeds_of_quick_stages() -> impl Iterator<Item = u64> {
    (1..).filter(|seed| {
        let variant = service_of(Settings::Any, *seed).scenario().variants.remove(0);
        let is_stage_in_rack = |client: &Workload| {
            client.output().is_some() && variant.cluster.client_racks.contains_key(&client.name)
        };
        let mut members = variant.workloads.iter().filter_map(Workload::membership);

        members.all(|member| member.processing <= Duration::from_millis(1))
            && variant.workloads.iter().any(is_stage_in_rack)
            && variant.workloads.iter().any(|it| it.has_topic("ledger") && !it.reads_committed())
    })
}

/// Checks a law on a sample of the services, of which at least a tenth must meet its condition.
fn check(settings: &[Settings], quick: usize, law: impl Fn(Service) -> LawResult + Sync) {
    check_on(sample(quick, 1..=SERVICES), settings, law);
}

pub fn check_on(seeds: Vec<u64>, settings: &[Settings], law: impl Fn(Service) -> LawResult + Sync) {
    let examine =
        |seed: u64| (seed, law(service_of(settings[seed as usize % settings.len()], seed)));

    let mut applied = 0;
    let mut broken = Vec::new();
    let collect = |(seed, finding)| {
        applied += usize::from(!matches!(finding, LawResult::NotApplicable));
        if let LawResult::Broken(service, how) = finding {
            broken.push((format!("service {seed}: {how}"), service));
        }
        Ok::<(), Infallible>(())
    };
    let Ok(()) = in_order(seeds.clone(), cores(), examine, |_| false, collect);

    println!("it holds for {} of {applied} services", applied - broken.len());
    assert!(applied * 10 >= seeds.len(), "only {applied} of {} services apply", seeds.len());
    if let Some((_, first)) = broken.first() {
        let all = broken.iter().map(|(how, _)| how).join("\n");
        panic!("{all}\n\nThe first of them is:\n{}", first.text());
    }
}

const BOTH: &[Settings] = &[Settings::Textbook, Settings::Any];

fn outcome_of(scenario: &Scenario) -> RunOutcome {
    run_one(scenario, 0, scenario.seed, RunOptions::default())
}

pub fn checked(service: &Service) -> CheckedRun {
    let scenario = service.scenario();
    CheckedRun::with_metrics(&scenario, 0, &outcome_of(&scenario))
}

/// Kafka's own defects break no law.
fn has_known_defect(run: &CheckedRun) -> bool {
    run.checks.worst_defect().is_some_and(|finding| !finding.ruling.is_bug())
}

fn problems_of(run: &CheckedRun) -> String {
    run.conclusion.problems.iter().map(|problem| problem.get(Language::English)).join("; ")
}

#[test]
fn with_textbook_settings_a_tolerated_fault_loses_duplicates_and_skips_nothing() {
    check(&[Settings::Textbook], 24, |mut service| {
        service.expect = "'*' = { lost = 0, duplicated = 0, skipped = 0, unprocessed = 0, \
                          write-outage = '< 10m', processing-delay = '< 15m' }"
            .to_owned();
        // A rolling restart that `duration` cuts short fails its run.
        if service.faults[0].action == "rolling-restart" {
            service.duration *= 3;
        }

        let run = checked(&service);
        if has_known_defect(&run) {
            LawResult::NotApplicable
        } else if run.conclusion.verdict == Verdict::AsExpected {
            LawResult::Holds
        } else {
            LawResult::Broken(service, problems_of(&run))
        }
    });
}

#[test]
fn with_any_settings_the_result_is_never_a_bug() {
    check(&[Settings::Any], 24, has_no_bug);
}

fn has_no_bug(service: Service) -> LawResult {
    let run = checked(&service);
    let has_bug = run.checks.check_results.iter().any(|finding| finding.ruling.is_bug())
        || run.metrics.loss.as_ref().is_some_and(|ruling| ruling.is_bug());
    if has_bug || run.conclusion.verdict > Verdict::Unexpected {
        return LawResult::Broken(service, problems_of(&run));
    }
    LawResult::Holds
}

#[test]
fn without_expectations_no_short_wait_takes_the_place_of_a_loss_or_of_a_long_wait() {
    use Metric::{Failed, Lost, ProcessingDelay, Skipped, Stall, WriteOutage};

    check(BOTH, 8, |service| {
        let scenario = service.scenario();
        let run = CheckedRun::with_modes(&scenario, 0, &outcome_of(&scenario));
        let first = run.first_occurrence().and_then(|first| first.harm.metric());
        let Some(first) = first.filter(|metric| metric.is_time()) else {
            return LawResult::NotApplicable;
        };

        let value = |metric| run.metrics.shown(metric);
        let worse = [Lost, Skipped, Failed].into_iter().filter(|harm| value(*harm) > 0);
        let waits = [WriteOutage, Stall, ProcessingDelay].into_iter();
        match worse.chain(waits.filter(|wait| value(*wait) > 2 * value(first))).next() {
            Some(hidden) => LawResult::Broken(service, format!("{first:?} hides {hidden:?}")),
            None => LawResult::Holds,
        }
    });
}

#[test]
fn ten_times_the_partitions_or_the_rate_give_no_bug() {
    for keys in [&["partitions"][..], &["rate", "records"]] {
        check_on(sample(2, 1..=40), BOTH, |mut service| {
            service.multiply(keys, 10);
            has_no_bug(service)
        });
    }
}

#[test]
fn an_outage_that_lasts_ten_times_as_long_gives_no_bug() {
    check_on(sample(2, 1..=40), BOTH, |mut service| {
        for fault in &mut service.faults {
            fault.length = fault.length.map(|length| length * 10);
            service.duration = service.duration.max(fault.at + fault.length.unwrap_or_default());
        }
        service.remove_records();
        has_no_bug(service)
    });
}

/// The fault needs a length, because a client's own crash without one is final.
#[test]
fn a_fault_of_a_rack_harms_as_the_same_fault_on_each_of_its_machines() {
    check(BOTH, 40, |service| {
        let variant = service.scenario().variants.remove(0);
        let mut twin = service.clone();
        twin.faults.clear();
        for (fault, parsed) in service.faults.iter().zip(&variant.faults) {
            match &parsed.target {
                Some(rack @ Target::Rack(_))
                    if fault.length.is_some() && fault.action != "isolate" =>
                {
                    for machine in topology::names(rack, &variant) {
                        let mut own = fault.clone();
                        own.target = machine;
                        twin.faults.push(own);
                    }
                }
                _ => twin.faults.push(fault.clone()),
            }
        }
        if twin.text() == service.text() {
            return LawResult::NotApplicable;
        }

        let [of_rack, of_machines] = [&service, &twin].map(|it| checked(it).metrics.values);
        let differs = |key: &&_| of_rack.get(*key) != of_machines.get(*key);
        let Some(key) = of_rack.keys().chain(of_machines.keys()).find(differs) else {
            return LawResult::Holds;
        };
        let how = format!("{key:?} is {:?}, and {:?}", of_rack.get(key), of_machines.get(key));
        LawResult::Broken(service, how)
    });
}

#[test]
fn set_reaches_every_client_that_takes_the_key() {
    const KEY: &str = "request.timeout.ms";
    const VALUE_MS: i64 = 7_000;

    check(BOTH, 24, |service| {
        let set = [format!("{KEY}={VALUE_MS}")];
        let Ok((_, scenario)) = with_overrides(&service.scenario(), &service.text(), &set) else {
            return LawResult::NotApplicable;
        };
        let takes_key = |machine: &str| {
            let mut clients = scenario.variants[0].workloads.iter();
            clients.any(|client| client.name == machine && client.library_with(KEY).is_some())
        };

        // A client records the value of each timeout that fires.
        let mut finding = LawResult::NotApplicable;
        for event in outcome_of(&scenario).all_events().iter() {
            if let TraceKind::Observed(Observation::Limit(applied)) = &event.what
                && applied.limit == Limit::RequestTimeout
                && *applied.setting == *KEY
                && takes_key(&event.machine)
            {
                if applied.value != VALUE_MS {
                    return LawResult::Broken(service, format!("{} {applied}", event.machine));
                }
                finding = LawResult::Holds;
            }
        }
        finding
    });
}

/// The producers must also be done before the first `duration`, which stops those that are late.
#[test]
fn a_later_duration_changes_no_count_that_was_checked() {
    use Metric::{Duplicated, Lost, Processed, Reprocessed, Skipped, Unprocessed};
    const COUNTS: [Metric; 6] = [Lost, Duplicated, Skipped, Reprocessed, Unprocessed, Processed];

    check(BOTH, 12, |mut service| {
        // An upper limit is checked only if the count is final.
        let limits =
            COUNTS.iter().map(|count| format!("{} = '< 1000000'", count.name())).join(", ");
        service.expect = format!("'*' = {{ {limits} }}");

        let scenario = service.scenario();
        let outcome = outcome_of(&scenario);
        let short = CheckedRun::with_metrics(&scenario, 0, &outcome);

        let end_ms = service.duration.as_millis() as u64;
        let have_faults_ended =
            short.faults.iter().all(|fault| fault.ended_ms.or(fault.at_ms) < Some(end_ms));
        let is_late_send = |event: &TraceEvent| {
            use TraceKind::{Acked, Failed, Sent, Unknown};
            matches!(event.what, Sent { .. } | Acked { .. } | Failed { .. } | Unknown { .. })
                && event.machine.starts_with("producer-")
                && event.at >= outcome.started_at + service.duration
        };
        if !have_faults_ended || outcome.all_events().iter().any(is_late_send) {
            return LawResult::NotApplicable;
        }

        let mut later = service.clone();
        later.duration += Duration::from_secs(400);
        let long = checked(&later);
        for (early, late) in short.conclusion.expectations.iter().zip(&long.conclusion.expectations)
        {
            if early.is_checked() && early.actual != late.actual {
                let how = format!("{} is {}, and later {}", early.name, early.actual, late.actual);
                return LawResult::Broken(service, how);
            }
        }
        LawResult::Holds
    });
}

#[test]
fn the_wait_of_a_run_is_the_worst_of_its_topics_or_groups_and_its_count_is_their_sum() {
    check(BOTH, 12, |service| {
        let metrics = checked(&service).metrics;
        let topics = Vec::from_iter(metrics.topics.keys().map(|name| View::topic(name)));
        let groups = Vec::from_iter(metrics.groups.iter().map(|name| View::Group(*name)));

        // A percentile and a rate are computed again.
        for metric in Metric::all().filter(|it| ![Metric::Latency, Metric::Throughput].contains(it))
        {
            let info = metric.info();
            let parts = match (info.is_of_topics(), info.is_of_groups()) {
                // Producers have these too, so the groups have only a part of them.
                _ if matches!(metric, Metric::Reordered | Metric::FatalError | Metric::Hung) => {
                    vec![&topics]
                }
                (true, true) => vec![&topics, &groups],
                (true, false) => vec![&topics],
                (false, true) => vec![&groups],
                (false, false) => Vec::new(),
            };

            for views in parts {
                let values = Vec::from_iter(views.iter().map(|view| metrics.get_in(*view, metric)));
                let measured = values.iter().flatten().copied();
                let whole = if metric == Metric::Recovery && values.contains(&None) {
                    None
                } else if (metric.is_time() && metric != Metric::TotalUnowned)
                    || matches!(metric, Metric::Lag | Metric::CommittedLag)
                {
                    measured.max()
                } else if matches!(metric, Metric::FatalError | Metric::Hung) {
                    // A stage counts for both of its topics.
                    let most = measured.max();
                    if most > Some(0) { most.max(metrics.get(metric)) } else { most }
                } else {
                    measured.reduce(|one, other| one + other)
                };
                if whole != metrics.get(metric) {
                    let how = format!("{metric:?} is {:?}, of {values:?}", metrics.get(metric));
                    return LawResult::Broken(service, how);
                }
            }
        }
        LawResult::Holds
    });
}

#[test]
fn if_every_send_is_acknowledged_no_write_outage_outlasts_the_slowest_one() {
    const SLOW: &str = "[[fault]]\nat = '1s'\ndo = 'delay'\nfrom = 'brokers'\nto = 'brokers'\n\
                        by = '100ms'\nfor = '30s'\n";

    check(BOTH, 12, |mut service| {
        service.faults.clear();
        service.tolerate.clear();
        let scenario = faultline_scenario::parse("slow", "", &(service.text() + SLOW)).unwrap();
        let metrics = CheckedRun::with_metrics(&scenario, 0, &outcome_of(&scenario)).metrics;

        let outage_ms = metrics.shown(Metric::WriteOutage);
        let is_all_acked = metrics.shown(Metric::Acked) == metrics.shown(Metric::Sent);
        match metrics.produce_latency_ms.filter(|_| is_all_acked && outage_ms > 0) {
            Some(latency) if outage_ms as f64 > latency.max => {
                LawResult::Broken(service, format!("{outage_ms} ms with\n{SLOW}"))
            }
            Some(_) => LawResult::Holds,
            None => LawResult::NotApplicable,
        }
    });
}

#[test]
fn a_limit_just_below_a_measured_value_fails() {
    check(BOTH, 12, |mut service| {
        let outcome = outcome_of(&service.scenario());
        let values = CheckedRun::with_metrics(&service.scenario(), 0, &outcome).metrics.values;

        let mut limits: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (&(view, metric), &value) in values.iter().filter(|(_, value)| **value > 0) {
            let key = match view {
                View::Cluster(_) => "*".to_owned(),
                View::Topic(topic) => format!("topic={topic}"),
                View::Group(group) => format!("group={group}"),
            };
            let below = metric.info().format_value(value - 1);
            limits.entry(key).or_default().push(format!("{} = '<= {below}'", metric.name()));
        }
        service.expect = limits
            .iter()
            .map(|(key, all)| format!("'{key}' = {{ {} }}", all.join(", ")))
            .join("\n");

        // Expectations change nothing in a run, so the same outcome serves.
        let run = CheckedRun::with_metrics(&service.scenario(), 0, &outcome);
        match run.conclusion.expectations.iter().find(|it| !it.has_failed()) {
            Some(it) => LawResult::Broken(service, format!("{} is {:?}", it.subject(), it.check)),
            None => LawResult::Holds,
        }
    });
}
