//! Laws that the search of any service must obey, so that a green row can be trusted.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use faultline_experiment::repair_table;
use faultline_fuzz::Profile;
use faultline_fuzz::campaign::{self, Campaign, Part, Tally};
use faultline_fuzz::generate::service::{Service, Settings};
use faultline_fuzz::own::UserScenario;
use faultline_fuzz::own::incidents::{Incident, IncidentResult, Row, Table};
use faultline_fuzz::shard::{self, Head, Kept, Shard};
use faultline_run_report::{Language, Metric, Owner, Step, Verdict};
use faultline_scenario::{Fault, Scenario};
use faultline_testkit::sample;
use faultline_trial::{Cell, Workers};
use itertools::Itertools as _;

use crate::explain::laws::{LawResult, check_on, checked, service_of};

/// The number of services in a full sweep. A table takes about a hundred runs.
const SERVICES: u64 = 24;

/// Limits on harm, on waiting and on work.
const LIMITS: [&str; 9] = [
    "lost = 0",
    "duplicated = 0",
    "skipped = 0",
    "failed = 0",
    "write-outage = '< 40s'",
    "processing-delay = '< 100s'",
    "lag = '< 200'",
    "acked = '>= 100'",
    "recovery = '< 150s'",
];

/// Plays the incidents of a scenario until a row is the `last` one that matters.
pub fn table_until(scenario: &Scenario, last: impl Fn(&Row) -> bool + Sync) -> Table {
    let mut table = Table::new(scenario, 0, scenario.seed).expect("it has clients and limits");
    play_until(&mut table, last);
    table
}

pub fn play_until(table: &mut Table, last: impl Fn(&Row) -> bool + Sync) {
    table.play(&Workers::new(1), &|_, row| {
        if last(row) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    table.confirm();
}

/// Whether the incidents alone give the exit code 1.
fn fails(service: &Service) -> bool {
    let table = table_until(&service.scenario(), |row| row.cases.iter().any(|it| it.is_confirmed));
    !table.failures().is_empty() || table.gap().is_some()
}

/// A number that differs between services, for the choices that a law makes.
pub fn dice(service: &Service) -> usize {
    service.faults[0].at.as_millis() as usize
}

/// Gives a service its `[tolerate]` and its `limits`. Every other one gets a load without an end.
fn asking(mut service: Service, limits: &[&str]) -> Service {
    if dice(&service).is_multiple_of(2) {
        service.remove_records();
    }
    service.tolerate = "racks = 1".to_owned();
    service.expect = format!("'*' = {{ {} }}", limits.join(", "));
    service
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn one_more_limit_never_turns_a_failure_into_a_pass() {
    check_on(sample(2, 1..=SERVICES), &[Settings::Any], |service| {
        let first = dice(&service) / 2 % 7;
        let second = (first + 1 + dice(&service) / 14 % (LIMITS.len() - 1)) % LIMITS.len();
        let with = |limits: &[&str]| {
            let mut asked = asking(service.clone(), limits);
            asked.faults.clear();
            asked
        };

        // Many services meet their first limit. None meets this one.
        let mut limits = [LIMITS[first], "stall = '< 2s'"].into_iter();
        let Some(broken) = limits.find(|limit| fails(&with(&[limit]))) else {
            return LawResult::NotApplicable;
        };

        let both = with(&[broken, LIMITS[second]]);
        if fails(&both) {
            return LawResult::Holds;
        }
        LawResult::Broken(both, format!("it fails without `{}`", LIMITS[second]))
    });
}

#[test]
fn one_more_limit_changes_the_faults_of_a_seed_only_by_making_them_longer() {
    check_on(sample(2, 1..=200), &[Settings::Any], |service| {
        let faults = |limits: &[&str], seed| {
            let own = UserScenario::new("", &asking(service.clone(), limits).text());
            let campaign = Campaign { own: Some(own), ..Campaign::plain(Profile::All, 4) };
            campaign.scenario(seed).variants.remove(0).faults
        };
        let is_no_milder = |(old, new): (&Fault, &Fault)| {
            (&old.when, &old.action, &old.target) == (&new.when, &new.action, &new.target)
                && old.duration <= new.duration
        };

        for seed in 1..=4 {
            let [few, all] = [&LIMITS[..1], &LIMITS].map(|limits| faults(limits, seed));
            if few.len() != all.len() || !few.iter().zip(&all).all(is_no_milder) {
                return LawResult::Broken(service, format!("seed {seed} has other faults"));
            }
        }
        LawResult::Holds
    });
}

/// Every other service is large, so that its failed waits are unconfirmed.
#[test]
fn the_file_of_a_shard_keeps_all_that_its_runs_have_shown() {
    let kinds = Mutex::new(BTreeSet::new());
    check_on(sample(4, 1..=SERVICES), &[Settings::Any], |mut service| {
        if dice(&service).is_multiple_of(2) {
            service.multiply(&["rate", "records"], 200);
        }
        let service = asking(service, &["lost = 0", "write-outage = '< 2s'"]);
        let own = UserScenario::new("", &service.text());
        let campaign = Campaign { own: Some(own), ..Campaign::plain(Profile::All, 3) };

        let blocks = Mutex::new(Vec::new());
        let keep = |block| blocks.lock().unwrap().push(block);
        campaign::run(&campaign, &Part::whole(1), &AtomicBool::new(false), |_| (), keep);
        let blocks = blocks.into_inner().unwrap();

        let tally = Tally::sum(&blocks);
        let mut kinds = kinds.lock().unwrap();
        kinds.extend(tally.found.iter().map(|_| "found"));
        kinds.extend(tally.unconfirmed.iter().map(|_| "unconfirmed"));

        let head = shard::line(&Head::of(campaign, Shard::WHOLE, String::new()));
        let text = head + &blocks.iter().map(shard::line).join("");
        let kept = Kept::<Campaign>::parse(&text).unwrap().unwrap();
        if kept.is_complete() && Tally::sum(&kept.blocks) == tally {
            return LawResult::Holds;
        }
        LawResult::Broken(service, format!("this shard is read as another: {text}"))
    });
    assert_eq!(kinds.into_inner().unwrap(), ["found", "unconfirmed"].into());
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn if_the_run_of_a_file_fails_so_does_its_search() {
    check_on(sample(4, 1..=4 * SERVICES), &[Settings::Any], |service| {
        let service = asking(service, &LIMITS[..7]);
        if checked(&service).conclusion.verdict == Verdict::AsExpected {
            LawResult::NotApplicable
        } else if fails(&service) {
            LawResult::Holds
        } else {
            LawResult::Broken(service, "only `run` fails".to_owned())
        }
    });
}

/// The file gives `records`, so its waits are checked on that very load.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_row_without_faults_agrees_with_the_run_of_the_same_load() {
    check_on(sample(4, 1..=4 * SERVICES), &[Settings::Any], |mut service| {
        let is_strict = dice(&service).is_multiple_of(2);
        service.faults.clear();
        service.tolerate = "racks = 1".to_owned();

        let Some(delay) = checked(&service).metrics.get(Metric::ProcessingDelay) else {
            return LawResult::NotApplicable;
        };
        let limit = if is_strict { delay } else { 2 * delay + 1_000 };
        service.expect = format!("'*' = {{ lost = 0, processing-delay = '< {limit}ms' }}");

        let has_run_failed = checked(&service).conclusion.verdict != Verdict::AsExpected;
        let table = table_until(&service.scenario(), |row| row.title.name == Incident::NoFault);
        if table.rows[0].has_failed() == has_run_failed {
            return LawResult::Holds;
        }
        LawResult::Broken(service, format!("the row is {:?}", table.rows[0].expectations))
    });
}

/// A partial cut keeps clients waiting for as long as it lasts, under any settings. So does the
/// failure of a producer's own rack.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_textbook_service_meets_the_danger_of_each_incident_and_passes() {
    // FIXME: Textbook settings should also replace these defaults. sarama fails a send after three
    // retries (11, 15). It and librdkafka can wait for a silent broker several times (2, 18, 23).
    let failing = [
        (2, "processing-delay"),
        (11, "failed"),
        (15, "failed"),
        (18, "processing-delay"),
        (23, "write-outage"),
    ]
    .map(|(seed, limit)| (service_of(Settings::Textbook, seed).text(), limit));

    check_on(sample(2, 1..=SERVICES), &[Settings::Textbook], |service| {
        let known_failure = failing.iter().find(|(text, _)| *text == service.text());
        let limits_waits = (dice(&service) / 2).is_multiple_of(2);
        let mut limits = LIMITS[..3].to_vec();
        if limits_waits {
            limits.extend(["failed = 0", "write-outage = '< 2m'", "processing-delay = '< 3m'"]);
        }

        let mut service = asking(service, &limits);
        service.faults.clear();
        if limits_waits {
            service.tolerate += "\nkinds = ['-partial-cut']";
        }

        let mut scenario = service.scenario();
        if limits_waits {
            let variant = &mut scenario.variants[0];
            for producer in variant.workloads.iter().filter(|client| client.load().is_some()) {
                variant.cluster.client_racks.remove(&producer.name);
            }
        }

        let table = table_until(&scenario, |_| false);
        if let Some(row) = table.rows.iter().find(|row| row.result == IncidentResult::NotReached) {
            return LawResult::Broken(
                service,
                row.title.say(Language::English) + " is not reached",
            );
        }

        let mut failures = table.failures();
        failures.retain(|(_, case)| case.known_defects.is_empty());
        if let Some((_, limit)) = known_failure {
            let mut cells = failures.iter().flat_map(|(_, case)| &case.failed);
            if !cells.any(|cell| cell.metric == *limit) {
                return LawResult::Broken(service, format!("it no longer breaks {limit}"));
            }

            let is_of_waiting = |cell: &Cell| {
                cell.limited_metric().is_some_and(|it| it.is_time() || it == Metric::Failed)
            };
            failures.retain(|(_, it)| it.failed.is_empty() || !it.failed.iter().all(is_of_waiting));
        }
        if let Some((row, case)) = failures.first() {
            let how = format!("{}: {}", row.title.say(Language::English), case.failure);
            return LawResult::Broken(service, how);
        }
        match table.gap() {
            Some(gap) => LawResult::Broken(service, gap.to_owned()),
            None => LawResult::Holds,
        }
    });
}

/// A delay between combined nodes also slows their quorum, which only `partial-cut` would allow.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn an_incident_with_lagging_followers_has_the_same_result_on_combined_nodes() {
    check_on(sample(2, 1..=SERVICES), &[Settings::Any], |service| {
        let mut service = asking(service, &LIMITS[..1]);
        service.faults.clear();
        service.tolerate += "\nkinds = ['-partial-cut']";

        let [apart, combined] = [false, true].map(|is_combined| {
            let mut scenario = service.scenario();
            let cluster = &mut scenario.variants[0].cluster;
            cluster.is_combined = is_combined;
            cluster.controller_racks = if is_combined { vec![] } else { cluster.racks[..3].into() };

            let mut table = Table::new(&scenario, 0, scenario.seed).unwrap();
            table.incidents =
                vec![Incident::RollingRestart, Incident::SlowBroker, Incident::LeaderCrash];
            play_until(&mut table, |_| false);
            Vec::from_iter(table.rows.iter().map(|row| row.result))
        });
        if apart == combined {
            return LawResult::Holds;
        }
        LawResult::Broken(service, format!("the rows are {combined:?}, and not {apart:?}"))
    });
}

/// Nothing that other producers or the groups do can lose or repeat a record of `orders`.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_limit_on_one_topic_gets_no_setting_for_another() {
    check_on(sample(4, 1..=SERVICES), &[Settings::Any], |mut service| {
        service.faults.clear();
        service.tolerate = "racks = 1\nkinds = ['power-loss', 'lost-response']".to_owned();
        service.expect = "'topic=orders' = { lost = 0, duplicated = 0 }".to_owned();

        let (scenario, text) = (service.scenario(), service.text());
        let table = table_until(&scenario, |_| false);
        let repaired =
            repair_table((&scenario, &text), 0, (&table, &[]), &Workers::new(1), &|_| ());
        let Some(repaired) = repaired else { return LawResult::NotApplicable };

        let is_needless = |step: &&Step| match &step.owner {
            Owner::Topic { name: topic } | Owner::Producers { topic, .. } => topic != "orders",
            Owner::Group { .. } | Owner::ProducerOfGroup { .. } => true,
            _ => false,
        };
        match repaired.list.steps.iter().find(is_needless) {
            Some(step) => LawResult::Broken(service, format!("its list has {step:?}")),
            None => LawResult::Holds,
        }
    });
}

#[test]
fn franz_go_does_not_wait_for_a_dead_leader_to_return() {
    let text = include_str!("../../fixtures/cases/franz-go-waits.toml");
    assert!(crate::search::fixes::passes(
        &faultline_scenario::parse("waits", "", text).unwrap(),
        1
    ));
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_fault_gets_the_time_to_break_a_limit_only_while_records_stand_still() {
    let table_of = |(replicas, rate): (u32, f64)| {
        let text = format!(
            "# Writes resume within five minutes.
            duration = '10s'
            cluster.config.'min.insync.replicas' = 2
            topic = [{{ name = 't', replication-factor = {replicas} }}]
            workload = [{{ kind = 'produce', topic = 't', rate = {rate}, acks = 'all' }}]
            tolerate = {{ machines = 1, kinds = ['crash'] }}
            expect.'*' = {{ write-outage = '< 5m' }}"
        );
        table_until(&faultline_scenario::parse("outage", "", &text).unwrap(), |_| false)
    };

    let [recovers, stands_still, is_sparse] = [(3, 2.0), (2, 2.0), (2, 0.01)].map(table_of);
    assert!(!is_sparse.failures().is_empty(), "no record is due during a short fault");
    assert!(recovers.failures().is_empty() && recovers.gap().is_none());
    assert!(recovers.longest_faults().servers.as_secs() < 100);
    assert!(!stands_still.failures().is_empty());
    assert!(stands_still.longest_faults().servers.as_secs() > 300);
}
