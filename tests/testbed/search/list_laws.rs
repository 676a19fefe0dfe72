//! A list of settings does what it says: its table is right, and so is the reason of each line.

use std::sync::Arc;

use faultline_experiment::{Repaired, repair_table};
use faultline_fuzz::generate::service::Settings;
use faultline_fuzz::own::incidents::{Incident, Table};
use faultline_run_report::{CheckedRun, Metric, Owner, Step, View};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::{Scenario, parse, render, with_overrides};
use faultline_testkit::sample;
use faultline_trial::Workers;
use itertools::Itertools as _;

use crate::explain::laws::{LawResult, check_on, service_of};
use crate::search::incident_laws::{in_danger, without_racks_of_producers};
use crate::search::search_laws::{dice, table_until};

fn list_of(scenario: &Scenario, text: &str) -> Option<Repaired> {
    let table = table_until(scenario, |_| false);
    repair_table((scenario, text), 0, (&table, &[]), &Workers::new(1), &|_| ())
}

/// Whether a table has a red cell for one of these limits, at the moments of any round.
fn breaks_one_of(limits: &[String], scenario: &Scenario) -> bool {
    (0..=3).any(|round| {
        let table =
            table_until(&Scenario { seed: scenario.seed + round, ..scenario.clone() }, |_| false);
        let mut cells = table.rows.iter().flat_map(|row| &row.expectations);
        cells.any(|cell| cell.has_failed() && limits.contains(&cell.metric))
    })
}

/// Each group has a limit of its own or none, so a line can name the wrong one. The groups may also
/// have different protocols.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn groups_get_a_list_and_without_the_lines_of_one_the_limit_that_they_name_is_broken() {
    // The sessions of sarama are short enough already.
    let seeds = (1..).filter(|seed| {
        let text = service_of(Settings::Textbook, *seed).text();
        text.matches("group = ").count() > 1 && !text.contains("sarama")
    });
    check_on(sample(1, seeds.take(12)), &[Settings::Textbook], |service| {
        let first = dice(&service);
        let mut service = in_danger(service);
        service.tolerate = "machines = 1\nkinds = ['member-crash']".to_owned();

        let variant = service.scenario().variants.remove(0);
        let groups = variant.workloads.iter().filter_map(|it| Some(&it.membership()?.group));
        let metrics = ["stall", "processing-delay", ""].into_iter().cycle().skip(first % 2);
        let limited = groups.dedup().zip(metrics).filter(|(_, metric)| !metric.is_empty());
        service.expect =
            limited.map(|(group, it)| format!("'group={group}' = {{ {it} = '< 40s' }}")).join("\n");

        let repaired = list_of(&service.scenario(), &service.text());
        let Some(Repaired { list, .. }) = repaired.filter(|it| it.table.failures().is_empty())
        else {
            return LawResult::Broken(service, "no list repairs it".to_owned());
        };
        let fixed = parse("fixed", "", &list.scenario).unwrap();

        // A heartbeat is shortened together with its session.
        let is_alike =
            |one: &Step, next: &Step| (&one.owner, &one.limits) == (&next.owner, &next.limits);
        let mut result = LawResult::NotApplicable;
        for lines in list.steps.chunk_by(is_alike).filter(|lines| !lines[0].limits.is_empty()) {
            let Owner::Group { name, .. } = &lines[0].owner else { continue };
            let undone = |line: &Step| {
                let (key, _) = line.change.as_str().split_once('=')?;
                Some(format!("group({name}).{key}={}", line.before.as_ref()?))
            };
            let set = lines.iter().filter_map(undone).join(" and ");
            if set.is_empty() {
                continue;
            }
            let (_, without) =
                with_overrides(&fixed, &list.scenario, std::slice::from_ref(&set)).unwrap();

            if !breaks_one_of(&lines[0].limits, &without) {
                let how = format!("`{set}` does not break {:?}", lines[0].limits);
                return LawResult::Broken(service, how);
            }
            result = LawResult::Holds;
        }
        result
    });
}

/// A list that is made for dead brokers may shorten only the timeouts of connections.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_list_whose_table_passes_also_holds_if_a_rack_freezes_at_other_moments() {
    const LIMIT_MS: u64 = 27_000;

    // Service 11 waits for a frozen broker several times in turn, but only on some seeds.
    check_on(sample(1, [11, 12].into_iter().chain(1..=10)), &[Settings::Textbook], |service| {
        let first_ms = 5_000 + dice(&service) % 2_000;
        let mut service = in_danger(service);
        service.tolerate = "racks = 1\nkinds = ['power-loss', 'pause']\nclients = []".to_owned();
        service.expect = format!("'topic=orders' = {{ write-outage = '< {LIMIT_MS}ms' }}");

        let scenario = without_racks_of_producers(service.scenario());
        let repaired = list_of(&scenario, &render(&scenario, &[]));
        let Some(Repaired { list, .. }) = repaired.filter(|it| it.table.failures().is_empty())
        else {
            return LawResult::NotApplicable;
        };

        let wait_at = |(nth, rack): (usize, &str)| {
            let at_ms = first_ms + 1_900 * nth;
            let fault =
                format!("at = '{at_ms}ms'\ndo = 'pause'\ntarget = 'rack({rack})'\nfor = '70s'");
            let frozen =
                parse("frozen", "", &format!("{}\n[[fault]]\n{fault}", list.scenario)).unwrap();
            let outcome = run_one(&frozen, 0, frozen.seed + nth as u64, RunOptions::default());
            let metrics = CheckedRun::with_metrics(&frozen, 0, &outcome).metrics;
            metrics.get_in(View::topic("orders"), Metric::WriteOutage).unwrap()
        };
        let racks = ["a", "b", "c"].into_iter().cycle().take(12);
        let waits = racks.enumerate().map(wait_at).sorted().rev().collect_vec();

        // No sample shows all luck, so one moment may break the limit.
        if waits[1] <= LIMIT_MS * 11 / 10 {
            return LawResult::Holds;
        }
        LawResult::Broken(service, format!("with `{:?}` it waits for {waits:?} ms", list.set))
    });
}

/// The first table has only one row, so the table with its list finds the crashes.
#[test]
#[ignore = "slow; `cargo xtask test system` runs it"]
fn a_setting_of_a_later_round_names_a_limit_only_for_the_group_that_needs_it() {
    let member = "kind = 'consume', topic = 't', clients = 2";
    let text = format!(
        "# Two groups continue soon.
        duration = '20s'
        topic = [{{ name = 't', partitions = 2, replication-factor = 3 }}]
        workload = [{{ kind = 'produce', topic = 't', rate = 2, keys = 9, acks = 'all', \
                client = 'librdkafka' }},
            {{ {member}, group = 'one' }}, {{ {member}, group = 'two' }},
            {{ {member}, group = 'unlimited' }}]
        tolerate = {{ machines = 1, kinds = ['lost-response', 'member-crash'] }}
        expect.'*' = {{ duplicated = 0 }}
        expect.'group=one' = {{ stall = '< 30s' }}
        expect.'group=two' = {{ processing-delay = '< 30s' }}"
    );
    let scenario = parse("case", "", &text).unwrap();
    let workers = Arc::new(Workers::new(1));
    let mut table = Table::new(&scenario, 0, 1).unwrap();
    table.incidents = vec![Incident::LostResponse];
    table.play_all(&workers);

    let list = repair_table((&scenario, &text), 0, (&table, &[]), &workers, &|_| ()).unwrap().list;
    let sessions = list.steps.iter().filter(|it| it.change.as_str().starts_with("session."));
    assert_eq!(
        Vec::from_iter(sessions.map(|step| step.limits.join(", "))),
        ["stall in group one", "processing-delay in group two", ""],
        "{:?}",
        list.steps
    );
}
