//! The incidents find what dearer searches find: whole trials, random moments, and `explore`.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use faultline_explore::{Options, Outcome, Space};
use faultline_fuzz::generate::service::{Service, Settings};
use faultline_fuzz::own::incidents::{Incident, Table};
use faultline_run_report::{CheckedRun, Metric, View};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse, with_overrides};
use faultline_testkit::sample;
use faultline_trial::Workers;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt as _, SeedableRng as _};

use crate::explain::laws::{LawResult, check_on, seeds_of_quick_stages, service_of};
use crate::search::explore::pool;
use crate::search::search_laws::{play_until, table_until};

/// A service without faults whose load has no end, and whose racks may lose power in turn.
pub fn in_danger(mut service: Service) -> Service {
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

/// Reads the file of a service, perhaps with other settings.
type Read = fn(&Service) -> Scenario;

/// The failure of a rack, which begins at a random moment from 5 s on.
struct Outage {
    action: &'static str,
    latest_ms: u64,
    length_s: u64,
}

/// The waits of one `group`, or of all, in 20 outages. The longest comes first.
fn waits_by_chance(
    (service, read): (&Service, Read),
    (group, metric): (Option<&str>, Metric),
    Outage { action, latest_ms, length_s }: Outage,
    seed: u64,
) -> Vec<u64> {
    let view = group.map_or(View::SOURCE, |name| View::Group(name.into()));
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut waits = Vec::new();
    for rack in ["a", "b", "c"].into_iter().cycle().take(20) {
        let mut struck = service.clone();
        struck.duration = Duration::from_secs(length_s + 45);
        struck.tolerate += &format!(
            "\n[[fault]]\nat = '{}ms'\ndo = '{action}'\ntarget = 'rack({rack})'\n\
             for = '{length_s}s'",
            random.random_range(5_000..latest_ms)
        );

        let scenario = read(&struck);
        let outcome = run_one(&scenario, 0, scenario.seed, RunOptions::default());
        waits.extend(CheckedRun::with_metrics(&scenario, 0, &outcome).metrics.get_in(view, metric));
    }
    waits.sort_unstable_by_key(|wait| Reverse(*wait));
    waits
}

/// Whether the table of a service passes with the limit that a wait breaks by just a tenth.
fn passes_below(
    (service, read): (&Service, Read),
    (group, metric): (Option<&str>, Metric),
    wait_ms: u64,
) -> bool {
    let key = group.map_or("*".to_owned(), |name| format!("group={name}"));
    let mut service = service.clone();
    service.expect = format!("'{key}' = {{ {} = '< {}ms' }}", metric.name(), wait_ms * 10 / 11);

    // The first red row ends the table, so the likely one comes first.
    let scenario = read(&service);
    let mut table = Table::new(&scenario, 0, scenario.seed).unwrap();
    table.incidents.sort_by_key(|it| *it != Incident::Outage);
    play_until(&mut table, |row| row.breaks_expectation());

    let has_passed = !table.rows.iter().any(|row| row.breaks_expectation());
    if has_passed {
        println!("this service passes:\n{}", service.text());
    }
    has_passed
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
        let outage = Outage { action: "power-loss", latest_ms: 30_000, length_s: 45 };
        let waits = waits_by_chance((&service, Service::scenario), (None, metric), outage, seed);
        Some(passes_below((&service, Service::scenario), (None, metric), *waits.first()?))
    });
}

/// A producer in a rack waits for the whole of nearly any outage, which hides all other waits.
pub fn without_racks_of_producers(mut scenario: Scenario) -> Scenario {
    let variant = &mut scenario.variants[0];
    for producer in variant.workloads.iter().filter(|client| client.load().is_some()) {
        variant.cluster.client_racks.remove(&producer.name);
    }
    scenario
}

/// A service whose racks may lose power, and may also freeze or be isolated. The row `outage` plays
/// only the first. Returns that other fault too.
fn with_living_racks(mut service: Service, seed: u64) -> (Service, Outage) {
    let action = ["pause", "isolate"][seed as usize % 2];
    service = in_danger(service);
    service.tolerate = format!("racks = 1\nkinds = ['power-loss', '{action}']\nclients = []");
    (service, Outage { action, latest_ms: 30_000, length_s: 100 })
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_wait_that_a_frozen_or_isolated_rack_causes_makes_the_table_red_too() {
    let read: Read = |service| without_racks_of_producers(service.scenario());
    for metric in [Metric::WriteOutage, Metric::ProcessingDelay] {
        assert_nearly_all_are_red(&sample(1, seeds_of_quick_stages().take(10)), |&seed| {
            let (service, outage) = with_living_racks(service_of(Settings::Any, seed), seed);
            let waits = waits_by_chance((&service, read), (None, metric), outage, seed);
            Some(passes_below((&service, read), (None, metric), *waits.first()?))
        });
    }
}

/// Nobody can take over from these members, so their sends wait for the whole fault.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn the_write_outage_of_a_stage_in_one_living_rack_makes_the_table_red() {
    let read: Read = |service| {
        let mut scenario = without_racks_of_producers(service.scenario());
        let variant = &mut scenario.variants[0];
        for member in variant.workloads.iter().filter(|client| client.output().is_some()) {
            variant.cluster.client_racks.insert(member.name.clone(), "a".to_owned());
        }
        scenario
    };
    assert_nearly_all_are_red(&sample(1, seeds_of_quick_stages().take(10)), |&seed| {
        let (service, _) = with_living_racks(service_of(Settings::Any, seed), seed);
        Some(passes_below((&service, read), (None, Metric::WriteOutage), 100_000))
    });
}

#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_commit_outage_in_an_isolated_rack_makes_the_table_red() {
    let read: Read = |service| without_racks_of_producers(service.scenario());
    let limit = (None, Metric::CommitOutage);
    assert_nearly_all_are_red(&sample(1, (1..20).step_by(2)), |&seed| {
        let (service, outage) = with_living_racks(service_of(Settings::Any, seed), seed);
        let waits = waits_by_chance((&service, read), limit, outage, seed);
        Some(passes_below((&service, read), limit, *waits.first()?))
    });
}

/// A service whose sessions and transactions are short, as a list of settings makes them. Its
/// producers have no rack, so its waits depend on which brokers its clients happen to ask.
fn with_short_sessions(service: &Service) -> Scenario {
    let mut file = (service.text(), service.scenario());
    for setting in [
        "session.timeout.ms=12000",
        "transaction.timeout.ms=12000",
        "group.consumer.min.session.timeout.ms=10000 and group.consumer.session.timeout.ms=12000",
    ] {
        // A setting that none of its clients has is refused.
        file = with_overrides(&file.1, &file.0, &[setting.to_owned()]).unwrap_or(file);
    }
    without_racks_of_producers(file.1)
}

/// No sample shows all luck, so this limit is one that three of the twenty moments break.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_limit_that_bad_luck_breaks_again_and_again_makes_the_table_red() {
    // FIXME: Its table should be red too. Some polls of its backlog outlast their transactions.
    const MISSED: [u64; 1] = [8];

    let passes = |&seed: &u64| {
        let service = in_danger(service_of(Settings::Textbook, seed));
        let limit = (Some("billing"), Metric::ProcessingDelay);
        let outage = Outage { action: "power-loss", latest_ms: 30_000, length_s: 100 };
        let waits = waits_by_chance((&service, with_short_sessions), limit, outage, seed);
        passes_below((&service, with_short_sessions), limit, waits[2])
    };

    let seeds = sample(1, 1..=40);
    let results = Workers::new(faultline_runner::pool::cores()).map(&seeds, passes);
    let missed = seeds.iter().zip(results).filter(|(_, has_passed)| *has_passed);
    let known = seeds.iter().filter(|seed| MISSED.contains(seed));
    assert_eq!(Vec::from_iter(missed.map(|(seed, _)| seed)), Vec::from_iter(known));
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
        let limit = (Some("billing"), Metric::ProcessingDelay);
        let outage = Outage { action: "power-loss", latest_ms: 7_000, length_s: 45 };
        let waits = waits_by_chance((&busy, Service::scenario), limit, outage, seed);
        Some(passes_below((&endless, Service::scenario), limit, *waits.first()?))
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
