//! Titles are true for any data, and no text leaves the picture or covers another.

use std::time::Duration;

use faultline_runner::run::{RunOptions, run_one};
use plotters::style::text_anchor::HPos;

use super::picture::{Shape, Text};
use super::*;
use crate::{CheckedRun, Metric, Sample};

impl Text {
    /// The left and the right end.
    fn span(&self) -> (i32, i32) {
        let width = letters::width(&self.text, self.size, self.is_bold);
        let left = match self.anchor {
            HPos::Left => self.at.0,
            HPos::Center => self.at.0 - width / 2,
            HPos::Right => self.at.0 - width,
        };
        (left, left + width)
    }
}

fn run(label: &str, lost: u64, pause_ms: u64) -> Sample {
    Sample {
        label: label.to_owned(),
        is_finished: true,
        sent: 5_000,
        lost,
        pause_us: Some(pause_ms * 1_000),
        ..Sample::default()
    }
}

fn acks_0(missing: u64) -> Sample {
    Sample { missing, pause_us: None, ..run("acks=0", 0, 0) }
}

/// Returns the title of a picture whose texts can all be read.
fn legible(picture: &Picture) -> &str {
    let texts = picture
        .shapes
        .iter()
        .filter_map(|(shape, _)| if let Shape::Text(text) = shape { Some(text) } else { None });
    let texts: Vec<_> = texts.collect();
    for (place, text) in texts.iter().enumerate() {
        let (left, right) = text.span();
        assert!(
            left >= 0 && right <= picture.width && text.at.1 + text.size / 2 < picture.height,
            "`{}` is outside",
            text.text
        );
        for other in &texts[..place] {
            let is_beside = other.span().1 <= left || right <= other.span().0;
            let is_apart = (text.at.1 - other.at.1).abs() >= (text.size + other.size) / 2;
            assert!(is_beside || is_apart, "`{}` covers `{}`", text.text, other.text);
        }
    }
    &picture.title
}

#[test]
fn the_title_states_the_result() {
    let matrix = |lost: [u64; 4]| {
        let labels = ["acks=1, min=1", "acks=1, min=2", "acks=all, min=1", "acks=all, min=2"];
        labels.into_iter().zip(lost).map(|(label, lost)| run(label, lost, 0)).collect()
    };
    let cases: [Vec<Sample>; 13] = [
        vec![acks_0(349), run("acks=1", 33, 3_000), run("acks=all", 0, 7_400)],
        vec![acks_0(1), run("acks=1", 0, 3_000), run("acks=all", 0, 3_000)],
        vec![acks_0(9), run("acks=1", 1_200, 0)],
        vec![acks_0(0)],
        vec![run("acks=1", 1, 0)],
        vec![run("acks=1", 0, 0), run("acks=1", 3, 2_000), run("acks=1", 0, 0)],
        matrix([1, 1, 1, 0]),
        matrix([1, 0, 1, 0]),
        matrix([1, 0, 0, 1]),
        vec![Sample { skipped: 59, duplicated: 1, ..run("acks=all", 0, 0) }],
        vec![Sample { unreadable: 7, ..run("acks=all", 0, 0) }],
        vec![run("acks=1", 0, 0), Sample { is_finished: false, ..run("acks=all", 0, 0) }],
        vec![Sample { sent: 0, ..acks_0(0) }],
    ];
    let titles = cases.map(|runs| {
        legible(&of_runs("a", &"很长的假设".repeat(30), &runs, Language::Chinese));
        legible(&of_runs("a", "b", &runs, Language::English)).to_owned()
    });
    insta::assert_snapshot!(titles.join("\n"));
}

#[test]
fn long_labels_and_large_metrics_stay_legible() {
    let label = |number: u64| {
        format!("{}number={number}", "unclean.leader.election.enable=false, ".repeat(6))
    };
    let big = |number: u64| Sample {
        failed: 123_456_789,
        ..run(&label(number % 50), 10_u64.pow(number as u32 % 10), 900_000)
    };
    let durability =
        of_runs(&"name".repeat(80), "b", &(0..150).map(big).collect::<Vec<_>>(), Language::English);
    assert!(legible(&durability).starts_with("Every variant lost records, up to 1,000,000,000."));
    assert!(durability.svg().contains("the first 40 of 50 rows"));
}

#[test]
fn the_chart_of_many_scenarios_compares_only_those_with_the_same_values_of_acks() {
    let (both, alone) = ([run("acks=1", 5, 0), run("acks=all", 0, 0)], [run("acks=all", 9, 0)]);
    let picture = of_scenarios(&[&both, &alone, &both, &alone, &alone, &[]]);
    assert_eq!(
        legible(&picture),
        "Of 2 scenarios, records are lost in 2 with acks=1 and 0 with acks=all."
    );
    assert!(legible(&of_scenarios(&[&[]])).starts_with("No scenario"));
}

#[test]
fn the_texts_of_a_full_grid_stay_apart() {
    let cell = |_| GridCell {
        shade: Shade::Grave,
        text: "none*?".to_owned(),
        detail: Some("stops 36 s".to_owned()),
    };
    let row = |_| GridRow {
        name: "min.insync.replicas=2 without ELR".to_owned(),
        cells: (0..7).map(cell).collect(),
    };
    let (title, subtitle) = ("A title".to_owned(), "A subtitle".to_owned());
    let (columns, rows) = (vec!["network partition".to_owned(); 7], (0..2).map(row).collect());
    legible(&Grid { title, subtitle, columns, rows, notes: vec!["a note ".repeat(20)] }.draw());
}

#[test]
fn a_chart_rounds_a_time_as_the_answer_does() {
    for ms in [1_049, 1_050, 4_850, 4_949, 68_950, 99_949, 100_500] {
        assert_eq!(duration(ms * 1_000), Language::English.duration(ms));
    }
}

#[test]
fn the_title_of_an_example_names_its_scenario() {
    let picture = of_example("a < b", "c", &[run("acks=1", 5, 0), run("acks=all", 0, 0)]);
    assert!(picture.svg().contains("<title>In a &lt; b: Only acks=all"), "{}", picture.title);
}

#[test]
fn an_incident_can_be_read_in_each_layout_and_language() {
    let text = r#"# The followers are behind when the leader loses power.
topic = [{ name = "orders", replication-factor = 3 }]
workload = [
    { kind = "produce", topic = "orders", records = 200, rate = 20, acks = 1 },
    { kind = "consume", topic = "orders", group = "billing" },
]
fault = [
    { at = "1s", do = "delay", from = "brokers", to = "leader(orders-0)", by = "2s", for = "2s" },
    { at = "2s", do = "power-loss", target = "leader(orders-0)", for = "15s" },
]
expect."*" = { write-outage = "< 1s" }
"#;
    for (brokers, lane) in [(3, "Broker 3"), (15, "5 servers")] {
        let text = format!("{text}cluster = {{ brokers = {brokers}, racks = ['a', 'b', 'c'] }}");
        let scenario = faultline_scenario::parse("a", "", &text).unwrap();
        let run = &CheckedRun::of(&scenario, 0, &run_one(&scenario, 0, 1, RunOptions::default()));

        let markers = &[Marker { at: Duration::from_secs(2), is_harm: false }; 12];
        let series = run.series.as_ref().unwrap();
        let incident = IncidentChart { run, series, asked: Some(Metric::WriteOutage), markers };
        for layout in [Layout::Wide, Layout::Phone, Layout::File] {
            for language in Language::ALL {
                legible(&incident.draw(layout, language));
            }
        }

        let svg = incident.draw(Layout::Wide, Language::English).svg();
        let lost = format!("{} records", run.metrics.shown(Metric::Lost));
        for part in [lane, "zone c", "expected &lt; 1 s", "UnderReplicatedPartitions", &lost] {
            assert!(svg.contains(part), "{part}: {svg}");
        }
    }
}
