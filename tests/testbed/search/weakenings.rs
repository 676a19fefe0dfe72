//! The incidents alone find one weak setting in a generated service, and fail for that weakness.
//! That failure then gets a fix.
//!
//! Each weakening is applied to the first four textbook services that it fits. It counts as found
//! if an incident breaks its limit, and the same run passes without the weakening.

use std::convert::Infallible;
use std::fmt::Write as _;

use faultline_config::{Scope, canonical_name};
use faultline_fuzz::generate::service::{Service, Settings};
use faultline_fuzz::own::incidents::{Incident, IncidentResult, Row};
use faultline_run_report::{CheckedRun, FixKind, Language};
use faultline_runner::pool::{cores, in_order};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::CommitStyle::After;
use faultline_scenario::{Role, Scenario, render, with_overrides};
use faultline_testkit::spread_sample;
use faultline_trial::Case;
use faultline_trial::reparsed;
use itertools::Itertools as _;

use crate::explain::laws::service_of;
use crate::library::strategies::first_case;
use crate::search::fixes::passes;
use crate::search::search_laws::table_until;

const SERVICES: usize = 4;

/// The percentage that was last measured. The goal is 97.
const FOUND_PERCENT: usize = 95;

/// The percentage of failures that must get a fix.
const FIXED_PERCENT: usize = 90;

/// One setting that breaks one limit.
struct Weakening {
    /// The argument of `--set`.
    set: &'static str,
    limit: &'static str,
    /// Further settings, which the service has also without the weakening.
    context: &'static str,
    /// Lines of `[tolerate]`.
    tolerate: &'static str,
    needs: Needs,
}

/// What a service must have, so that the weakening is one.
#[derive(Clone, Copy)]
enum Needs {
    Nothing,
    Stage,
    NoStage,
    NoTransactions,
    ClassicGroups,
    OwnControllers,
}

const ZONE: &str = "racks = 1";
/// A partial cut breaks every limit on waiting.
const WHOLE_ZONE: &str = "racks = 1\nkinds = ['-partial-cut']";
const ALL_MEMBERS: &str = "racks = 1\nkinds = ['+client-crash']";

const LOST: &str = "lost = 0";
const DUPLICATED: &str = "duplicated = 0";
const SKIPPED: &str = "skipped = 0";
const OUTAGE: &str = "write-outage = '< 2m'";
const DELAY: &str = "processing-delay = '< 3m'";

const fn weak(set: &'static str, limit: &'static str, tolerate: &'static str) -> Weakening {
    Weakening { set, limit, context: "", tolerate, needs: Needs::Nothing }
}

impl Weakening {
    const fn with(self, context: &'static str) -> Weakening {
        Weakening { context, ..self }
    }

    const fn needs(self, needs: Needs) -> Weakening {
        Weakening { needs, ..self }
    }
}

static WEAKENINGS: [Weakening; 25] = [
    weak("acks=1", LOST, ZONE).with("enable.idempotence=false").needs(Needs::NoTransactions),
    weak("min.insync.replicas=1", LOST, ZONE),
    weak("unclean.leader.election.enable=true", LOST, "racks = 3\nkinds = ['crash']"),
    weak("producer.on-error=ignore", LOST, ZONE).needs(Needs::NoTransactions),
    weak("enable.idempotence=false", DUPLICATED, ZONE).needs(Needs::NoTransactions),
    weak("producer.on-error=resend", DUPLICATED, ZONE).needs(Needs::NoTransactions),
    weak("commit=after", DUPLICATED, ZONE).needs(Needs::Stage),
    weak("max.in.flight.requests.per.connection=5", "reordered = 0", ZONE)
        .with("enable.idempotence=false and max.in.flight.requests.per.connection=1")
        .needs(Needs::NoTransactions),
    weak("isolation.level=read_uncommitted", "aborted-read = 0", ZONE).needs(Needs::Stage),
    weak("commit=before", SKIPPED, ZONE).needs(Needs::NoStage),
    weak("auto.offset.reset=latest", SKIPPED, ZONE),
    weak("retention.ms=60000", SKIPPED, ALL_MEMBERS).with("segment.ms=20000"),
    weak("delivery.timeout.ms=5000", "failed = 0", WHOLE_ZONE).with("request.timeout.ms=4000"),
    weak("replication-factor=2", OUTAGE, WHOLE_ZONE),
    weak("min.insync.replicas=3", OUTAGE, WHOLE_ZONE),
    weak("controller-racks=[\"a\", \"a\", \"b\"]", OUTAGE, WHOLE_ZONE).needs(Needs::OwnControllers),
    weak("broker.session.timeout.ms=150000", OUTAGE, WHOLE_ZONE),
    weak("producer.request.timeout.ms=200000", OUTAGE, WHOLE_ZONE)
        .with("delivery.timeout.ms=400000"),
    weak("transaction.state.log.replication.factor=1", OUTAGE, WHOLE_ZONE)
        .with("transaction.state.log.min.isr=1")
        .needs(Needs::Stage),
    weak("offsets.topic.replication.factor=1", DELAY, WHOLE_ZONE),
    weak("session.timeout.ms=300000", DELAY, WHOLE_ZONE).needs(Needs::ClassicGroups),
    weak("consumer.rack=a", DELAY, WHOLE_ZONE),
    weak("processing=5s", DELAY, WHOLE_ZONE),
    weak("max.poll.interval.ms=1500", DELAY, WHOLE_ZONE)
        .with("processing=100ms and commit=after")
        .needs(Needs::NoStage),
    weak("transaction.timeout.ms=600000", "stall = '< 3m'", WHOLE_ZONE).needs(Needs::Stage),
];

impl Needs {
    fn are_met_by(self, service: &Service) -> bool {
        let variant = service.scenario().variants.remove(0);
        let has_stage = variant.workloads.iter().any(|client| client.output().is_some());
        match self {
            Needs::Nothing => true,
            Needs::Stage => has_stage,
            Needs::NoStage => !has_stage,
            Needs::NoTransactions => !variant.has_transactions(),
            Needs::ClassicGroups => !service.text().contains("group.protocol"),
            Needs::OwnControllers => !variant.cluster.is_combined,
        }
    }
}

impl Weakening {
    /// The services that it fits, each as its text without and with the weakening.
    fn pairs(&self) -> impl Iterator<Item = [String; 2]> {
        (1..=200).filter_map(|seed| {
            let mut service = service_of(Settings::Textbook, seed);
            service.faults.clear();
            service.remove_records();
            service.tolerate = self.tolerate.to_owned();
            service.expect = format!("'*' = {{ {} }}", self.limit);
            if !self.needs.are_met_by(&service) {
                return None;
            }

            let safe = changed(&service.text(), self.context)?;
            Some([safe.clone(), changed(&safe, self.set)?])
        })
    }
}

fn read(text: &str) -> Scenario {
    faultline_scenario::parse("service", "", text).unwrap()
}

/// `None` if some client's library lacks the setting.
fn changed(text: &str, set: &str) -> Option<String> {
    if set.is_empty() {
        return Some(text.to_owned());
    }
    with_overrides(&read(text), text, &[set.to_owned()]).ok().map(|(text, _)| text)
}

/// Whether the faults, the load and the links of a failed run break no limit of the safe service.
fn is_survived(safe: &str, scenario: &Scenario) -> bool {
    let failed = &scenario.variants[0];
    let mut twin = Scenario { duration: scenario.duration, ..read(safe) };
    let variant = &mut twin.variants[0];
    variant.faults.clone_from(&failed.faults);
    variant.expect.clone_from(&failed.expect);
    variant.cluster.link = failed.cluster.link;
    for (client, other) in variant.workloads.iter_mut().zip(&failed.workloads) {
        if let (Role::Producer { load, .. }, Some(other)) = (&mut client.role, other.load()) {
            load.records = other.records;
            load.rate = other.rate;
        }
    }

    let twin = reparsed(&twin).unwrap();
    let run =
        CheckedRun::with_metrics(&twin, 0, &run_one(&twin, 0, twin.seed, RunOptions::default()));
    run.conclusion.is_complete && !run.conclusion.expectations.iter().any(|it| it.has_failed())
}

/// The title of the first incident that fails for the weakness.
fn incident_that_finds([safe, weak]: &[String; 2]) -> Option<String> {
    let is_proof = |case: &Case| !case.failed.is_empty() && is_survived(safe, &case.scenario);
    let table = table_until(&read(weak), |row| row.cases.iter().any(is_proof));
    let row = table.rows.iter().find(|row| row.cases.iter().any(is_proof))?;
    Some(row.title.say(Language::English))
}

#[test]
fn each_weakening_fits_four_services() {
    for weakening in &WEAKENINGS {
        assert_eq!(weakening.pairs().take(SERVICES).count(), SERVICES, "{}", weakening.set);
    }
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn the_incidents_still_find_the_generated_weak_setups() {
    let wanted = std::env::var("FAULTLINE_WEAKENING").unwrap_or_default();
    let weakenings = WEAKENINGS.iter().filter(|it| it.set.contains(&wanted)).collect_vec();
    let pairs = weakenings.iter().flat_map(|it| it.pairs().take(SERVICES)).collect_vec();

    let mut found = Vec::new();
    let collect = |(pair, incident): (&[String; 2], Option<String>)| {
        let set = weakenings[found.len() / SERVICES].set;
        println!("{set}: {}", incident.as_deref().unwrap_or("not found"));
        if incident.is_none() {
            println!("{}", pair[1]);
        }
        found.push(incident);
        Ok::<(), Infallible>(())
    };
    let examine = |pair| (pair, incident_that_finds(pair));
    let Ok(()) = in_order(Vec::from_iter(&pairs), cores(), examine, |_| false, collect);

    let mut rows = String::new();
    for (weakening, found) in weakenings.iter().zip(found.chunks(SERVICES)) {
        let Weakening { set, limit, .. } = weakening;
        let now = found.iter().flatten().count();
        let when = found.iter().flatten().sorted().dedup().join("; ");
        writeln!(rows, "| `{set}` | `{limit}` | {now} | {when} |").unwrap();
    }
    let total = found.iter().flatten().count();
    writeln!(rows, "| all | | {total} | |").unwrap();

    println!("{rows}");
    if std::env::var_os("FAULTLINE_BLESS").is_some() && wanted.is_empty() {
        write_into_report(&rows);
    }
    assert!(total * 100 >= FOUND_PERCENT * found.len(), "{total} of {}", found.len());
}

/// Neither the interval of the commits, nor the time of the work, nor the tolerated kinds may hide
/// their loss.
#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn a_commit_ahead_of_the_work_never_passes_the_crash_of_its_member() {
    const WITHOUT_PAUSES: &str = "racks = 1\nkinds = ['-pause']";
    const APPLICATIONS: [(&str, &str); 6] = [
        (
            "commit=automatic",
            "consumer.client=librdkafka and processing=0ms..20ms and commit=after",
        ),
        (
            "commit=automatic",
            "consumer.client=librdkafka and processing=2ms and commit=after and \
             auto.commit.interval.ms=60000",
        ),
        (
            "commit=automatic",
            "consumer.client=java and processing=20ms and commit=after and queue=100",
        ),
        (
            "workers=4",
            "consumer.client=sarama and processing=20ms..200ms and commit=automatic and queue=100",
        ),
        ("workers=4", "consumer.client=java and processing=20ms..200ms and commit=after"),
        ("workers=4", "consumer.client=java and processing=20ms and commit=after"),
    ];

    let mut pairs = Vec::new();
    for ((set, context), tolerate) in
        APPLICATIONS.into_iter().cartesian_product([ZONE, WITHOUT_PAUSES])
    {
        let weakening = weak(set, SKIPPED, tolerate).with(context).needs(Needs::NoStage);
        pairs.extend(weakening.pairs().take(2));
    }
    assert_eq!(pairs.len(), 24);

    // No worker overtakes another if the work takes one fixed time, or if the load is too thin.
    // No run shows a skip then, and the table must say so instead of passing.
    let is_found = |[safe, weak]: [String; 2]| {
        let table = table_until(&read(&weak), |row| row.title.name == Incident::ClientCrash);
        let mut cases = table.rows.iter().flat_map(|row| &row.cases);
        if cases.any(|case| !case.failed.is_empty() && is_survived(&safe, &case.scenario)) {
            return true;
        }
        assert!(table.gap().is_some_and(|gap| gap.starts_with("`skipped` is unchecked")), "{weak}");
        assert!(weak.contains("workers = 4"), "{weak}");
        false
    };
    let found = in_parallel(pairs, is_found).into_iter().filter(|is_found| *is_found).count();
    println!("{found} of 24 are found");
    assert!(found >= 16, "that many were last measured");
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn a_pool_that_no_limit_is_about_does_not_keep_a_service_from_its_pass() {
    const POOL: &str = "
        [[topic]]
        name = 'clicks'
        replication-factor = 3
        [[workload]]
        kind = 'produce'
        topic = 'clicks'
        rate = 5
        [[workload]]
        kind = 'consume'
        topic = 'clicks'
        group = 'pool'
        workers = 4
        commit = 'after'
        processing = '20ms'";

    let weakening = weak("", SKIPPED, ZONE).needs(Needs::NoStage);
    let mut texts = Vec::new();
    for ([safe, _], scope) in weakening.pairs().zip(["'topic=orders' =", "'group=billing' ="]) {
        texts.push(safe.replace("'*' =", scope) + POOL);
    }

    in_parallel(texts, |text| {
        let is_crash = |row: &Row| row.title.name == Incident::ClientCrash;
        let table = table_until(&read(&text), is_crash);
        let crash = table.rows.iter().find(|row| is_crash(row)).unwrap();
        assert_eq!((crash.result, table.gap()), (IncidentResult::Passed, None), "{text}");
    });
}

/// A run cannot refute such a commit if the work takes one fixed time, so the fix is judged by its
/// settings.
#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn the_answer_to_a_skip_never_lets_workers_commit_past_each_other() {
    let pools = ["commit=before and processing=200ms", "commit=automatic and queue=100"];
    let mut texts = Vec::new();
    for set in pools {
        let context = "consumer.client=java and processing=200ms and commit=after and workers=4";
        let weakening = weak(set, SKIPPED, ZONE).with(context).needs(Needs::NoStage);
        texts.extend(weakening.pairs().take(2).map(|[_, weak]| weak));
    }
    assert_eq!(texts.len(), 4);

    let has_answer = |failure: &Scenario| {
        let report = crate::search::fixes::investigated(&render(failure, &[]), 0);
        let Some(fix) = report.fix else { return false };
        for client in &read(&fix.scenario).variants[0].workloads {
            let commits_each = client.membership().is_some_and(|it| it.commit == After);
            assert!(!(commits_each && client.works_in_parallel()), "{}", fix.scenario);
        }
        true
    };
    let without_limit = in_parallel(texts, |text| {
        let mut failure = first_failure(&read(&text)).expect("it skips records");
        assert!(has_answer(&failure), "{text}");
        failure.variants[0].expect.clear();
        has_answer(&failure)
    });
    assert!(without_limit.contains(&true));
}

/// The library cannot play each incident in each of its moments, so it may need a few draws.
#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn within_256_cases_the_library_finds_what_the_incidents_find() {
    let weakenings = spread_sample(4, WEAKENINGS.iter());

    let examine = |weakening: &'static Weakening| {
        let pair = weakening.pairs().next().unwrap();
        let [safe, weak] = &pair;
        let is_proof = |case: &faultline_sim::Scenario| {
            case.run().check().is_err_and(|why| why.starts_with("expected"))
                && is_survived(safe, &read(&case.to_string()))
        };
        let found = first_case(&faultline_sim::Scenario::parse(weak).unwrap(), 1, is_proof);
        (weakening.set, found.is_some() || incident_that_finds(&pair).is_none())
    };
    let mut missed = Vec::new();
    let collect = |(set, is_as_good): (_, bool)| {
        println!("{set}: {}", if is_as_good { "holds" } else { "only the incidents find it" });
        if !is_as_good {
            missed.push(set);
        }
        Ok::<(), Infallible>(())
    };
    let Ok(()) = in_order(weakenings, cores(), examine, |_| false, collect);
    assert_eq!(missed, [""; 0]);
}

/// The first service that all of these weakenings fit, with their limits and some `further` ones.
fn weakened_by(all: &[&Weakening], further: &[&str]) -> String {
    let limits = all.iter().map(|it| it.limit).chain(further.iter().copied());
    let limits = limits.sorted().dedup().join(", ");
    let tolerate = all.last().unwrap().tolerate;

    let weakened = |seed| {
        let mut service = service_of(Settings::Textbook, seed);
        service.faults.clear();
        service.remove_records();
        service.tolerate = tolerate.to_owned();
        service.expect = format!("'*' = {{ {limits} }}");
        if !all.iter().all(|it| it.needs.are_met_by(&service)) {
            return None;
        }
        all.iter().try_fold(without_racks_of_producers(&service.text()), |text, it| {
            changed(&changed(&text, it.context)?, it.set)
        })
    };
    (1..=200).find_map(weakened).unwrap()
}

/// The failure of a producer's own rack breaks a limit on waiting under any settings.
fn without_racks_of_producers(text: &str) -> String {
    let mut is_producer = false;
    let mut kept = String::new();
    for line in text.lines() {
        if line.starts_with("kind = ") {
            is_producer = line == "kind = \"produce\"";
        }
        if !(is_producer && line.starts_with("rack = ")) {
            writeln!(kept, "{line}").unwrap();
        }
    }
    kept
}

fn weakening(set: &str) -> &'static Weakening {
    WEAKENINGS.iter().find(|it| it.set == set).unwrap()
}

/// The scenario of the first incident that breaks a limit.
fn first_failure(scenario: &Scenario) -> Option<Scenario> {
    let breaks_limit = |case: &Case| case.is_confirmed && !case.failed.is_empty();
    let table = table_until(scenario, |row| row.cases.iter().any(breaks_limit));
    let mut cases = table.rows.iter().flat_map(|row| &row.cases);
    cases.find(|case| breaks_limit(case)).map(|case| case.scenario.clone())
}

fn in_parallel<T: Send, R: Send>(work: Vec<T>, examine: impl Fn(T) -> R + Sync) -> Vec<R> {
    let mut results = Vec::new();
    let collect = |result| {
        results.push(result);
        Ok::<(), Infallible>(())
    };
    let Ok(()) = in_order(work, cores(), examine, |_| false, collect);
    results
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn one_more_limit_never_hides_a_weakness() {
    let further = ["failed = 0", "acked = '>= 100'", "lag = '< 100000'", "recovery = '< 20m'"];
    let weakenings =
        ["acks=1", "enable.idempotence=false", "commit=before", "producer.on-error=resend"];

    in_parallel(
        weakenings.map(weakening).into_iter().zip(further).collect(),
        |(weakening, limit)| {
            let scenario = read(&weakened_by(&[weakening], &[limit]));
            let metric = weakening.limit.split(' ').next().unwrap();
            let is_broken = |row: &Row| {
                row.expectations.iter().any(|it| it.metric == metric && it.has_failed())
            };
            assert!(
                table_until(&scenario, is_broken).rows.iter().any(is_broken),
                "{}",
                weakening.set
            );
        },
    );
}

/// The arguments of `--set` without each of their settings in turn. Several libraries may each
/// spell one setting, and the interval of heartbeats goes with its session.
fn without_each(set: &[String]) -> Vec<Vec<String>> {
    let setting_of = |argument: &String| {
        let (key, _) = argument.split_once('=').unwrap();
        let (prefix, key) = match key.split_once('.') {
            Some((prefix @ ("producer" | "consumer"), key)) => (prefix, key),
            _ => ("", key),
        };

        let names = [Scope::Producer, Scope::Consumer].map(|scope| canonical_name(scope, key));
        let java = names.into_iter().find(|name| *name != key).unwrap_or(key);
        format!("{prefix} {}", java.replace("heartbeat.interval", "session.timeout"))
    };

    let settings = set.iter().map(setting_of).sorted().dedup();
    settings.map(|one| set.iter().filter(|it| setting_of(it) != one).cloned().collect()).collect()
}

/// Whether the first failure of a weak service gets a fix.
///
/// # Panics
/// If the fix fails on one of its seeds, or passes on all of them without one of its settings.
fn gets_smallest_fix(weakenings: &[&Weakening]) -> Option<bool> {
    let name = weakenings.iter().map(|it| it.set).join(" and ");
    let text = render(&first_failure(&read(&weakened_by(weakenings, &[])))?, &[]);
    let report = crate::search::fixes::investigated(&text, 0);

    let fix = report.fix.as_ref();
    println!("{name}: {:?}", fix.map(|it| (it.kind, it.tried.change.as_str())));
    let Some(fix) = fix.filter(|it| it.kind == FixKind::Fix) else {
        println!("{text}");
        return Some(false);
    };

    let fixed = read(&fix.scenario);
    assert!((1..=10).all(|seed| passes(&fixed, seed)), "{name}:\n{}", fix.scenario);

    let seeds = 1..=report.experiment.as_ref().unwrap().seeds.max(10) as u64;
    for fewer in fix.set.iter().flat_map(|set| without_each(set)) {
        let Ok((_, scenario)) = with_overrides(&read(&text), &text, &fewer) else { continue };
        assert!(seeds.clone().any(|seed| !passes(&scenario, seed)), "{name}: {fewer:?} is enough");
    }
    Some(true)
}

#[test]
#[ignore = "long; `cargo xtask test weak-setups` runs it"]
fn a_weak_setup_gets_a_fix_that_passes_and_needs_each_of_its_settings() {
    const PAIRS: [[&str; 2]; 4] = [
        ["enable.idempotence=false", "producer.request.timeout.ms=200000"],
        ["acks=1", "broker.session.timeout.ms=150000"],
        ["commit=before", "session.timeout.ms=300000"],
        ["enable.idempotence=false", "offsets.topic.replication.factor=1"],
    ];
    let wanted = std::env::var("FAULTLINE_WEAKENING").unwrap_or_default();
    let mut work = Vec::from_iter(WEAKENINGS.iter().map(|it| vec![it]));
    work.extend(PAIRS.map(|pair| pair.map(weakening).into()));
    work.retain(|all| all.iter().any(|it| it.set.contains(&wanted)));

    // A weakening that no incident finds has no failure to fix.
    let results =
        in_parallel(work, |all| gets_smallest_fix(&all)).into_iter().flatten().collect_vec();
    let fixed = results.iter().filter(|has_fix| **has_fix).count();
    println!("{fixed} of {} failures get a fix", results.len());
    assert!(fixed * 100 >= FIXED_PERCENT * results.len());
}

/// Replaces the rows of the report's last table.
fn write_into_report(rows: &str) {
    const RULE: &str = "|---|---|---|---|\n";
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("reports/weak-setups.md");
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, _) = text.rsplit_once(RULE).unwrap();
    std::fs::write(path, format!("{before}{RULE}{rows}")).unwrap();
}
