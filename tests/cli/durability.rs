//! `reports/durability` is not stale, and its table can be trusted.
//!
//! The whole report takes many minutes. So these tests repeat a sample of the runs in its
//! `report.json`, and check that all other files follow from that one.

use std::fs;
use std::path::{Path, PathBuf};

use faultline_durability::{Cluster, Depth, Durability, Inversion, Plan, Results, Timing};
use faultline_report::Verdict;
use faultline_runner::run::run_one;
use faultline_runner::table::IN_TURN;

const STALE: &str = "is stale: run `cargo xtask test durability`";

fn path(name: &str) -> PathBuf {
    Path::new(env!("FAULTLINE_ROOT")).join("reports/durability").join(name)
}

fn saved() -> (Plan, Results) {
    let results: Results =
        serde_json::from_str(&fs::read_to_string(path("report.json")).expect(STALE)).expect(STALE);
    assert_eq!(
        (&*results.command, results.cells.len()),
        ("faultline durability --deep", Plan::CELLS),
        "it {STALE}"
    );
    (Plan::of(&Cluster::default()).expect("the default cluster fits"), results)
}

#[test]
fn the_files_follow_from_the_results() {
    let ((plan, results), fresh) = (saved(), tempfile::tempdir().expect("a temporary directory"));
    Durability { plan: &plan, results: &results }.write(fresh.path()).expect("it can be written");
    let losses = results
        .searches
        .iter()
        .flat_map(|search| &search.losses)
        .flat_map(|it| [it.file.clone(), it.page()]);
    for name in ["README.md", "report.html", "durability.svg", "durability.zh.svg"]
        .map(str::to_owned)
        .into_iter()
        .chain(losses)
    {
        let text = fs::read(fresh.path().join(&name)).expect("it was written");
        let text = crate::committed::form_of(&format!("durability/{name}"), text);
        // A new template or version needs no new search.
        if std::env::var_os("FAULTLINE_BLESS").is_some() {
            fs::write(path(&name), &text).expect("the report can be written");
        }
        assert!(
            fs::read(path(&name)).is_ok_and(|saved| saved == text),
            "{name} is stale: set FAULTLINE_BLESS=1"
        );
    }
}

#[test]
fn the_picture_has_at_most_80_words() {
    let svg = fs::read_to_string(path("durability.svg")).expect(STALE);
    let words =
        svg.lines().filter(|line| !line.starts_with('<')).flat_map(str::split_whitespace).count();
    assert!((40..=80).contains(&words), "{words}");
}

#[test]
#[ignore = "a sweep, which `cargo xtask test sweeps` runs"]
fn the_first_run_of_every_cell_and_a_short_search_give_the_saved_results() {
    let (plan, results) = saved();
    for (cell, saved) in
        plan.table(Depth { seeds: 1, ..Depth::QUICK }, IN_TURN).iter().zip(&results.cells)
    {
        assert_eq!(cell.runs, saved.runs[..1], "{} {STALE}", cell.name());
    }
    assert_eq!(plan.search(1, Depth::DEEP, IN_TURN), results.searches[1], "the search {STALE}");
}

#[test]
fn each_setting_has_a_loss_that_kafka_allows_and_a_complete_search_below_it() {
    let searches = saved().1.searches;
    assert!(
        searches.is_sorted_by_key(|search| search.fewest_faults),
        "a stricter setting survives less"
    );
    for search in &searches {
        assert_eq!(
            search.fewest_faults,
            search.survived().map(|survived| survived + 1),
            "{}",
            search.sentence
        );
        assert!(
            search.broken_rules.iter().all(|it| !it.defects.is_empty()),
            "only Kafka's own defects may break a rule"
        );
        let (report, _) = search.losses[0].run().expect("it is a scenario");
        assert_eq!(
            (report.verdict, report.counts.lost_or_unreadable > 0),
            (Verdict::AsExpected, true),
            "{:?}",
            report.problems
        );
    }
}

#[test]
fn a_mirror_saves_most_acknowledged_records_of_a_lost_cluster_but_not_all() {
    let cells = saved().1.cells;
    let runs =
        |name: &str| &cells.iter().find(|cell| cell.name() == name).expect("the table has it").runs;
    let (alone, mirrored) = (runs("cluster-lost-flush"), runs("mirror-failover-flush"));
    assert_eq!((alone.len(), mirrored.len()), (20, 20));
    assert!(alone.iter().zip(mirrored).all(|(alone, mirrored)| mirrored.lost < alone.lost / 10));
    assert!(mirrored.iter().filter(|run| run.lost > 0).count() > 10);
}

#[test]
fn no_stricter_setting_and_no_milder_incident_looks_worse_without_a_known_cause() {
    let all = Inversion::all(&saved().1.cells);
    let unexplained = all.iter().filter(|it| it.cause().is_none()).map(Inversion::sentence);
    assert_eq!(Vec::from_iter(unexplained), [""; 0]);
}

#[test]
#[ignore = "a sweep, which `cargo xtask test sweeps` runs"]
fn all_settings_meet_the_same_faults_at_the_same_moments() {
    let (plan, results) = saved();
    let starts = |cell: usize| {
        let scenario = plan.scenario(cell, Timing::Calm);
        let faults = run_one(&scenario, 0, 7).faults;
        let is_short = faults
            .iter()
            .all(|fault| fault.ended_at.is_some_and(|end| end.since(fault.at).as_secs() <= 30));
        assert!(is_short, "the report says that faults last up to 30 s");
        faults.into_iter().map(|fault| (fault.resolved, fault.at.as_millis())).collect::<Vec<_>>()
    };
    for (index, cell) in results.cells.iter().enumerate() {
        let first = results
            .cells
            .iter()
            .position(|other| other.incident == cell.incident)
            .expect("it is there");
        assert_eq!(starts(index), starts(first), "{}", cell.name());
    }
}
