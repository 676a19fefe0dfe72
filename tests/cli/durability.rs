//! `reports/durability` is not stale, and its table can be trusted.
//!
//! The whole report takes minutes. So these tests repeat a sample of the runs in its `report.json`, and check that all
//! other files follow from that one.

use std::fs;
use std::path::{Path, PathBuf};

use faultline_apps::durability::Cluster;
use faultline_apps::durability::{Durability, Inversion, Plan, Results, Search, Timing};
use faultline_report::{RunReport, Verdict};
use faultline_runner::run::run_one;

const STALE: &str = "is stale: run `faultline durability` at the top of the repository";

fn path(name: &str) -> PathBuf {
    Path::new(env!("FAULTLINE_ROOT")).join("reports/durability").join(name)
}

fn saved() -> (Plan, Results) {
    let results: Results = serde_json::from_str(&fs::read_to_string(path("report.json")).expect(STALE)).expect(STALE);
    assert_eq!((results.command.as_str(), results.cells.len()), ("faultline durability", Plan::CELLS), "it {STALE}");
    (Plan::of(&Cluster::default()).expect("the default cluster fits"), results)
}

#[test]
fn the_files_follow_from_the_results() {
    let (plan, results) = saved();
    let files = Durability { plan: &plan, results: &results }.files().expect("the templates are valid");
    for (name, text) in &files {
        // A new template or version needs no new runs.
        if std::env::var_os("FAULTLINE_BLESS").is_some() {
            fs::write(path(name), text).expect("the report can be written");
        }
        assert!(fs::read_to_string(path(name)).is_ok_and(|saved| saved == *text), "{name} {STALE}");
    }
    let losses = files.iter().filter(|(name, _)| name.starts_with("losses/"));
    assert_eq!(fs::read_dir(path("losses")).expect(STALE).count(), losses.clone().count(), "losses/ {STALE}");
    assert_eq!(losses.filter(|(name, _)| name.ends_with(".svg")).count(), 3, "three losses are explained");
}

#[test]
#[cfg_attr(debug_assertions, ignore = "a sweep, which `cargo xtask test sweeps` runs")]
fn the_first_runs_and_schedules_of_every_cell_give_the_saved_results() {
    const SCHEDULES: u32 = 5;
    let (plan, results) = saved();
    for (index, cell) in results.cells.iter().enumerate() {
        assert_eq!(plan.runs(index, Timing::Assumed, 1), cell.runs[..1], "{} {STALE}", cell.name());
        for (timing, gone) in [(Timing::Calm, &cell.calm), (Timing::Busy, &cell.busy)] {
            let is_same = gone.first().is_none_or(|gone| plan.runs(index, timing, 1)[0].lost == *gone);
            assert!(is_same, "{} {STALE}", cell.name());
        }
        let Some(saved) = &cell.search else { continue };
        let expected =
            if saved.smallest.is_some() { saved.clone() } else { Search { schedules: SCHEDULES, smallest: None } };
        assert_eq!(plan.search(index, expected.schedules), Some(expected), "{} {STALE}", cell.name());
    }
}

#[test]
fn no_stricter_setting_and_no_milder_incident_looks_worse_by_more_than_chance() {
    let inversions: Vec<String> = Inversion::all(&saved().1.cells).iter().map(Inversion::sentence).collect();
    assert_eq!(inversions, [""; 0]);
}

#[test]
fn the_search_finds_every_loss_that_the_runs_show_and_kafka_allows_each() {
    for cell in saved().1.cells.iter().filter(|cell| cell.can_lose()) {
        let file = path(&format!("losses/{}.toml", cell.name()));
        let scenario = faultline_scenario::load(&file).unwrap_or_else(|error| panic!("{}", error.render(false, 100)));
        let report = RunReport::of(&scenario, 0, &run_one(&scenario, 0, scenario.seed));
        assert_eq!(report.expectations.len(), 1, "the search has missed {}", cell.name());
        assert_eq!(report.verdict, Verdict::AsExpected, "{}: {:?}", cell.name(), report.problems);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "a sweep, which `cargo xtask test sweeps` runs")]
fn all_settings_meet_the_same_faults_at_the_same_moments() {
    let (plan, results) = saved();
    let starts = |cell: usize| {
        let scenario = plan.scenario(cell, Timing::Calm);
        let faults = run_one(&scenario, 0, 7).faults;
        let is_short = faults.iter().all(|fault| fault.ended_at.is_some_and(|end| end.since(fault.at).as_secs() <= 30));
        assert!(is_short, "the picture says that faults last up to 30 s");
        faults.into_iter().map(|fault| (fault.resolved, fault.at.as_millis())).collect::<Vec<_>>()
    };
    for (index, cell) in results.cells.iter().enumerate() {
        let first = results.cells.iter().position(|other| other.incident == cell.incident).expect("it is there");
        assert_eq!(starts(index), starts(first), "{}", cell.name());
    }
}
