use std::collections::BTreeMap;

use faultline_judge::RunOutcome;
use faultline_runner::run::run_one;

use super::*;

fn outcome() -> RunOutcome {
    let text = "# A claim.\n[[topic]]\nname = \"orders\"\nreplication-factor = 3\n\n\
                [[workload]]\nkind = \"produce\"\ntopic = \"orders\"\nrecords = 5\nrate = 10\nacks = \"all\"\n\n\
                [[fault]]\nat = \"200ms\"\ndo = \"crash\"\ntarget = \"broker(1)\"\nfor = \"1s\"\n";
    let scenario =
        faultline_scenario::parse("a", "a", text).unwrap_or_else(|error| panic!("{}", error.render(false, 100)));
    run_one(&scenario, 0, 1)
}

#[test]
fn every_record_has_a_row() {
    let table = records(&outcome());
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split(',').collect()).collect();
    assert_eq!(rows.len(), 6);
    assert!(rows.iter().all(|row| row.len() == rows[0].len()), "{table}");
    assert!(rows[1..].iter().all(|row| (row[4], row[7]) == ("acknowledged", "true")), "{table}");
}

#[test]
fn perfetto_gets_spans_that_do_not_overlap() {
    let json = perfetto(&outcome(), &["crash broker(1)".to_owned()]);
    let file: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let mut lanes: BTreeMap<(u64, u64), Vec<(f64, f64)>> = BTreeMap::new();
    for event in file["traceEvents"].as_array().expect("a list").iter().filter(|event| event["ph"] == "X") {
        let number = |key: &str| event[key].as_u64().expect("a number");
        let (from, lasts) = (event["ts"].as_f64().expect("a time"), event["dur"].as_f64().expect("a duration"));
        lanes.entry((number("pid"), number("tid"))).or_default().push((from, from + lasts));
    }
    assert!(lanes.len() > 3, "roles, the fault and the outage");
    for spans in lanes.values_mut() {
        spans.sort_by(|a, b| a.0.total_cmp(&b.0));
        assert!(spans.is_sorted_by(|a, b| a.1 <= b.0 + 0.001), "{spans:?}");
    }
}
