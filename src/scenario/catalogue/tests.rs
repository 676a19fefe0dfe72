//! Makes the tables of the pages in docs/reference from the catalogues. Each table stands between
//! `<!-- generated: NAME -->` and `<!-- end -->`, and `FAULTLINE_BLESS=1` rewrites it.

use faultline_config::Scope;
use faultline_protocol::defect::Defect;

use crate::catalogue::{
    Absent, CLOCK, CLUSTER, Clients, FAULT, Form, Key, LINK, TOP, TOPIC, USUAL_METRICS, WORKLOAD,
};
use crate::faults::{ActionSyntax, FAMILIES};
use crate::vocabulary::*;
use crate::{METRICS, MetricInfo, MetricKind, disk};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference");

#[test]
fn the_tables_of_the_reference_are_those_of_the_catalogue() {
    check_page("scenario-reference.md", tables());
    check_page("properties.md", property_tables());

    let defects =
        Defect::ALL.iter().map(|defect| [code([defect.name()]), defect.sentence().to_owned()]);
    let defects = markdown(["Defect", "What it does"], defects);
    check_page("known-defects.md", vec![("defects".to_owned(), defects)]);

    let checks = |kind| {
        let own = METRICS.iter().filter(|metric| metric.kind == kind);
        markdown(["Name", "Counts"], own.map(|it| [code([it.name]), it.description.to_owned()]))
    };
    let anomalies = ("anomalies".to_owned(), checks(MetricKind::Anomaly));
    check_page(
        "checks.md",
        vec![anomalies, ("violations".to_owned(), checks(MetricKind::Violation))],
    );
}

fn check_page(name: &str, tables: Vec<(String, String)>) {
    let path = &format!("{FOLDER}/{name}");
    let old = std::fs::read_to_string(path).expect("the reference is shipped");
    assert_eq!(old.matches("<!-- generated: ").count(), tables.len(), "a marker has no table");

    let mut new = old.clone();
    for (name, table) in tables {
        let marker = format!("<!-- generated: {name} -->\n");
        let start = new.find(&marker).unwrap_or_else(|| panic!("the reference lacks {marker}"))
            + marker.len();
        let length = new[start..].find("<!-- end -->").expect("a generated table has an end");
        new.replace_range(start..start + length, &format!("\n{table}\n"));
    }
    if new != old {
        let command = "FAULTLINE_BLESS=1 cargo test -p faultline-scenario reference";
        assert!(std::env::var_os("FAULTLINE_BLESS").is_some(), "the reference is stale: {command}");
        std::fs::write(path, new).expect("the reference is writable");
    }
}

/// Returns each table of the scenario reference with the name in its marker.
fn tables() -> Vec<(String, String)> {
    let is_common =
        |key: &&Key| START_KEYS.contains(&key.name) || ["target", "for"].contains(&key.name);
    let of_mirror = faultline_config::mirror::PROPERTIES.iter();
    let tables = [
        ("top", keys(TOP.keys)),
        ("cluster", keys(CLUSTER.keys)),
        ("tolerate", keys(super::TOLERATE.keys)),
        ("link", keys(LINK.keys)),
        ("mirror", keys(super::MIRROR.keys)),
        (
            "mirror properties",
            markdown(
                ["Key", "Default"],
                of_mirror.map(|(key, value)| [code([*key]), code([*value])]),
            ),
        ),
        ("clock", keys(CLOCK.keys)),
        ("topic", keys(TOPIC.keys)),
        (
            "workload",
            markdown(
                ["Key", "`kind`", "Default", "Meaning"],
                WORKLOAD.keys.iter().map(workload_row),
            ),
        ),
        ("fault", keys(FAULT.keys.iter().filter(is_common))),
        ("keys of actions", keys(FAULT.keys.iter().filter(|key| !is_common(key)))),
        ("usual metrics", usual_metrics()),
        ("metrics", metrics()),
    ];
    let families = FAMILIES.map(|(family, entries)| (format!("{family} faults"), actions(entries)));
    tables.into_iter().map(|(name, table)| (name.to_owned(), table)).chain(families).collect()
}

fn keys<'a>(keys: impl IntoIterator<Item = &'a Key>) -> String {
    let row = |key: &Key| [code([key.name]), default_of(key), key.description.to_owned()];
    markdown(["Key", "Default", "Meaning"], keys.into_iter().map(row))
}

fn default_of(key: &Key) -> String {
    match key.default {
        Absent::Required => "required".to_owned(),
        Absent::Is(value) => crate::render::scalar(value),
        Absent::Means(text) => text.to_owned(),
    }
}

fn workload_row(key: &Key) -> [String; 4] {
    let kind = match key.clients {
        Clients::All => "both",
        Clients::Producers => "produce",
        Clients::Consumers => "consume",
        Clients::Members => "member",
        Clients::Commands => "application",
    };
    [code([key.name]), kind.to_owned(), default_of(key), key.description.to_owned()]
}

fn usual_metrics() -> String {
    let rows = USUAL_METRICS.iter().map(|usual| {
        assert!(METRICS.iter().any(|metric| metric.name == usual.name), "{}", usual.name);
        [code([usual.name]), usual.question.to_owned()]
    });
    markdown(["Metric", "Question"], rows)
}

fn metrics() -> String {
    let chosen = METRICS.iter().filter(|metric| !metric.is_check());
    markdown(["Metric", "Kind", "For", "Meaning"], chosen.map(metric_row))
}

fn metric_row(metric: &MetricInfo) -> [String; 4] {
    let kind = if metric.kind == MetricKind::Millis { "time" } else { "count" };
    let parts = match (metric.is_of_topics(), metric.is_of_groups()) {
        (true, true) => "topic, group",
        (true, false) => "topic",
        (false, true) => "group",
        (false, false) => "the run",
    };
    [code([metric.name]), kind.to_owned(), parts.to_owned(), metric.description.to_owned()]
}

fn actions(entries: &[ActionSyntax]) -> String {
    let row = |entry: &ActionSyntax| {
        [
            code([entry.name]),
            code([entry.needed, entry.optional].concat()),
            entry.description.to_owned(),
        ]
    };
    markdown(["`do`", "With", "What happens"], entries.iter().map(row))
}

/// Returns each table of Kafka's properties with the name in its marker.
fn property_tables() -> Vec<(String, String)> {
    const HEAD: [&str; 3] = ["Key", "Default", "Meaning"];
    let of_consumers = property_rows(Scope::Consumer);
    let mut shared = property_rows(Scope::Producer);
    shared.retain(|row| of_consumers.contains(row));

    let mut tables = Vec::new();
    for scope in Scope::ALL {
        let mut rows = property_rows(scope);
        match scope {
            Scope::Broker => {}
            // The broker's table has such a key beside its own name for it.
            Scope::Topic => rows.retain(|row| !row[2].starts_with("see ")),
            Scope::Producer | Scope::Consumer => rows.retain(|row| !shared.contains(row)),
        }
        tables.push((format!("{scope} properties"), markdown(HEAD, rows.into_iter())));
    }
    tables.push(("client properties".to_owned(), markdown(HEAD, shared.into_iter())));
    tables
}

fn property_rows(scope: Scope) -> Vec<[String; 3]> {
    let rows = faultline_config::modelled(scope).into_iter().map(|key| {
        [
            code(key.names()),
            key.default.to_owned(),
            faultline_config::description(scope, key.name).to_owned(),
        ]
    });
    rows.collect()
}

fn code<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    words.into_iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

fn markdown<const COLUMNS: usize>(
    head: [&str; COLUMNS],
    rows: impl Iterator<Item = [String; COLUMNS]>,
) -> String {
    let rows: String = rows.map(|row| format!("| {} |\n", row.join(" | "))).collect();
    format!("| {} |\n|{}\n{rows}", head.join(" | "), "---|".repeat(COLUMNS))
}

#[test]
fn a_description_names_the_words_that_its_key_takes() {
    // The actions and the clients have tables of their own.
    for key in
        WORKLOAD.keys.iter().chain(FAULT.keys).filter(|key| !["do", "client"].contains(&key.name))
    {
        let mut words = match key.form {
            Form::Words(words) => words(),
            _ if key.name == "pages" => names(disk::SURVIVALS),
            _ => continue,
        };
        let quote = if key.name == "kind" { '`' } else { '"' };
        let mut named: Vec<&str> = key.description.split(quote).skip(1).step_by(2).collect();
        if WORKLOAD.names().contains(&key.name) {
            // These descriptions also quote other things.
            named.retain(|word| words.contains(word));
        }
        named.sort_unstable();
        named.dedup();
        words.sort_unstable();
        assert_eq!(named, words, "{}", key.name);
    }
}

fn scenario_reference() -> String {
    std::fs::read_to_string(format!("{FOLDER}/scenario-reference.md")).expect("it is shipped")
}

/// The rows of the tables below the heading that begins with `section`, down to the next heading of
/// its depth, as cells.
fn rows_of_the_reference(section: &str) -> Vec<Vec<String>> {
    let reference = scenario_reference();
    let depth = |line: &str| line.bytes().take_while(|byte| *byte == b'#').count();
    let is_meant =
        |line: &&str| depth(line) > 0 && line.trim_start_matches(['#', ' ']).starts_with(section);
    let mut lines = reference.lines().skip_while(|line| !is_meant(line));
    let own =
        depth(lines.next().unwrap_or_else(|| panic!("the reference has no section {section}")));
    let lines: Vec<&str> = lines.take_while(|line| !(1..=own).contains(&depth(line))).collect();
    let is_head = |at: usize| lines.get(at + 1).is_some_and(|below| below.starts_with("|---"));
    let rows = (0..lines.len())
        .filter(|at| lines[*at].starts_with("| ") && !is_head(*at))
        .map(|at| lines[at]);
    rows.map(|row| {
        row.trim_matches(['|', ' ']).split('|').map(|cell| cell.trim().to_owned()).collect()
    })
    .collect()
}

#[test]
fn the_reference_has_a_row_for_every_target_and_condition_and_names_every_unit() {
    for (section, words) in [
        ("Targets", TARGETS),
        ("Targets", DISK_TARGETS),
        ("Conditions", CONDITIONS),
        ("`[cluster]`", DISTRIBUTIONS),
    ] {
        let rows = rows_of_the_reference(section);
        let forms = |word: &str| [format!("`{word}`"), format!("`{word}("), format!("\"{word}(")];
        let has_row = |word: &&&str| {
            rows.iter().any(|row| forms(word).iter().any(|form| row[0].starts_with(form)))
        };
        let missing: Vec<&&str> = words.iter().filter(|word| !has_row(word)).collect();
        assert!(missing.is_empty(), "{section}: {missing:?}");
    }
    let reference = scenario_reference();
    let units = UNITS.iter().copied().chain(BANDWIDTH_UNITS.iter().map(|(unit, _)| *unit));
    let missing: Vec<&str> =
        units.filter(|unit| !reference.contains(&format!("`{unit}`"))).collect();
    assert_eq!(missing, Vec::<&str>::new());
}
