//! The incidents find what dearer searches find: whole trials, random moments, and `explore`.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_explore::{Options, Outcome, Space};
use faultline_fuzz::generate::service::{Service, Settings};
use faultline_fuzz::own::incidents::{Incident, Table};
use faultline_run_report::{CheckedRun, Metric, View};
use faultline_scenario::parse;
use faultline_testkit::sample;
use faultline_trial::Workers;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

use crate::explain::laws::{LawResult, check_on, checked, seeds_of_quick_stages, service_of};
use crate::search::explore::pool;
use crate::search::search_laws::table_until;

/// A service without faults whose load has no end, and whose racks may lose power in turn.
fn in_danger(mut service: Service) -> Service {
    service.remove_records();
    service.faults.clear();
    service.tolerate = "racks = 1\nkinds = ['power-loss']".to_owned();
    service
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_shortened_trial_has_the_verdict_of_the_whole_one() {
    check_on(sample(1, 1..=12), &[Settings::Any], |service| {
        let mut service = in_danger(service);
        service.expect =
            "'*' = { failed = 0, write-outage = '< 2m', processing-delay = '< 3m' }".to_owned();

        let scenario = service.scenario();
        let [short, whole] = [true, false].map(|shortens_faults| {
            let mut table = Table::new(&scenario, 0, scenario.seed).unwrap();
            table.shortens_faults = shortens_faults;
            table.play_all(&Workers::new(1));
            table
        });
        if short.searched().eq(whole.searched()) {
            return LawResult::NotApplicable;
        }

        let [short, whole] = [short, whole].map(|table| {
            let cells = table.rows.iter().flat_map(|row| &row.expectations);
            Vec::from_iter(cells.map(|cell| cell.has_failed()))
        });
        if short == whole {
            return LawResult::Holds;
        }
        LawResult::Broken(service, format!("the red cells are {short:?}, and not {whole:?}"))
    });
}

/// The runs of a service in which one of its racks loses power, at 20 random moments from 5 s on.
fn struck_by_chance(service: &Service, latest_ms: u64, seed: u64) -> Vec<CheckedRun> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut runs = Vec::new();
    for rack in ["a", "b", "c"].into_iter().cycle().take(20) {
        let mut struck = service.clone();
        struck.duration = Duration::from_secs(90);
        struck.tolerate += &format!(
            "\n[[fault]]\nat = '{}ms'\ndo = 'power-loss'\ntarget = 'rack({rack})'\nfor = '45s'",
            random.random_range(5_000..latest_ms)
        );
        runs.push(checked(&struck));
    }
    runs
}

/// Gives a service the hardest limit for one `group`, or for all: the one that the worst of some
/// `runs` breaks by just a tenth. Returns `None` if they have no such wait.
fn passes_hardest_limit(
    mut service: Service,
    runs: &[CheckedRun],
    group: Option<&str>,
    metric: Metric,
) -> Option<bool> {
    let (view, key) = match group {
        Some(name) => (View::Group(name.into()), format!("group={name}")),
        None => (View::SOURCE, "*".to_owned()),
    };
    let longest = runs.iter().filter_map(|run| run.metrics.get_in(view, metric)).max()?;
    service.expect = format!("'{key}' = {{ {} = '< {}ms' }}", metric.name(), longest * 10 / 11);

    let table = table_until(&service.scenario(), |row| row.breaks_expectation());
    let has_passed = !table.rows.iter().any(|row| row.breaks_expectation());
    if has_passed {
        println!("this service passes:\n{}", service.text());
    }
    Some(has_passed)
}

#[track_caller]
fn assert_nearly_all_are_red(seeds: &[u64], passes: impl Fn(&u64) -> Option<bool> + Sync) {
    let results = Workers::new(faultline_runner::pool::cores()).map(seeds, passes);
    let applied = results.iter().flatten().count();
    let missed = results.iter().flatten().filter(|has_passed| **has_passed).count();
    println!("the table is red for {} of {applied} services", applied - missed);
    assert!(applied * 2 >= results.len() && missed * 20 <= applied);
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_limit_that_a_rack_breaks_at_a_random_moment_makes_the_table_red() {
    assert_nearly_all_are_red(&sample(1, 1..=20), |&seed| {
        let service = in_danger(service_of(Settings::Any, seed));
        let metric = [Metric::WriteOutage, Metric::ProcessingDelay][seed as usize % 2];
        let runs = struck_by_chance(&service, 30_000, seed);
        passes_hardest_limit(service, &runs, None, metric)
    });
}

/// A busy stage is often in a state that the small copy never shows by chance.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_limit_on_only_the_reader_of_a_busy_stage_makes_the_table_red_too() {
    assert_nearly_all_are_red(&sample(1, seeds_of_quick_stages().take(10)), |&seed| {
        let mut busy = service_of(Settings::Any, seed);
        busy.multiply(&["rate"], 30);
        let endless = in_danger(busy.clone());

        // Records are dear, so the load of the random moments ends after 8 s.
        busy.multiply(&["records"], 4);
        busy.faults.clear();
        busy.tolerate = endless.tolerate.clone();
        let runs = struck_by_chance(&busy, 7_000, seed);
        passes_hardest_limit(endless, &runs, Some("billing"), Metric::ProcessingDelay)
    });
}

/// Each has the keys of its producer, those of a group, and the kinds that it tolerates.
const TINY: [(&str, &str, &str); 12] = [
    ("acks = 1", "", "'crash', 'slow'"),
    ("acks = 0", "", "'crash'"),
    ("acks = 'all'", "commit = 'before', processing = '50ms'", "'client-crash'"),
    ("acks = 1", "", "'stop', 'slow'"),
    ("acks = 1", "", "'power-loss', 'slow'"),
    ("acks = 1", "", "'lost-disk', 'slow'"),
    ("acks = 1", "", "'pause', 'slow'"),
    ("acks = 1", "", "'isolate', 'slow'"),
    ("acks = 1", "", "'partial-cut', 'slow'"),
    ("acks = 0", "", "'isolate'"),
    ("acks = 'all', on-error = 'ignore'", "", "'isolate', 'partial-cut'"),
    ("acks = 'all'", "config = { 'auto.offset.reset' = 'latest' }", "'client-crash'"),
];

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_incidents_find_each_kind_of_loss_that_explore_finds_with_one_failure() {
    let mut missed = Vec::new();
    let mut found = BTreeSet::new();
    for (producer, member, kinds) in sample(3, TINY) {
        let mut text = format!(
            "# No record is missed.
            cluster = {{ brokers = 3, config = {{ 'min.insync.replicas' = 2 }} }}
            topic = [{{ name = 't', replication-factor = 3 }}]
            tolerate = {{ machines = 1, kinds = [{kinds}] }}
            workload = [{{ kind = 'produce', topic = 't', records = 3, rate = 5, {producer} }}"
        );
        let mut outcome = Outcome::Lost;
        if !member.is_empty() {
            text += &format!(", {{ kind = 'consume', topic = 't', group = 'g', {member} }}");
            outcome = Outcome::Skipped;
        }
        text += &format!("]\nexpect.'*' = {{ {} = 0 }}", outcome.name());

        let scenario = parse("tiny", "", &text).unwrap();
        let tally = Space::of(&scenario, 0, Options::up_to(1)).search_for(&outcome, &pool);
        if !tally.outcomes().any(|it| *it == outcome) {
            continue;
        }

        let table = table_until(&scenario, |row| row.breaks_expectation());
        let last = table.rows.last().unwrap();
        if !last.breaks_expectation() || last.title.name == Incident::NoFault {
            missed.push((producer, member, kinds));
        }
        found.insert(outcome);
    }
    assert_eq!(missed, []);
    assert_eq!(found, [Outcome::Lost, Outcome::Skipped].into());
}
