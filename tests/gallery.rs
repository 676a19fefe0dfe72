//! `reports/gallery`: which settings keep records in which failure, and three runs. `FAULTLINE_BLESS=1 cargo test --test
//! gallery` makes it again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

const ROOT: &str = env!("FAULTLINE_ROOT");

/// The failures, from the most common one to the rarest: a scenario of `scenarios/guarantees`, and the head of its column.
const FAILURES: [(&str, &str); 4] = [
    ("one-machine", "One machine loses power"),
    ("last-in-sync", "The last in-sync replica loses power"),
    ("two-machines", "Two machines lose power, the third has an old copy"),
    ("all-machines", "All machines lose power"),
];
/// The axes of their matrix.
const SETTINGS: [&str; 5] = [
    "acks",
    "min.insync.replicas",
    "flush.messages",
    "unclean.leader.election.enable",
    "eligible.leader.replicas.version",
];
/// Kafka's default of `flush.messages`.
const NEVER: &str = "9223372036854775807";
/// What is worth a name: Kafka's defaults, and what its documentation recommends.
const NAMED: [(&str, [&str; 5]); 2] =
    [("Kafka's defaults", ["all", "1", NEVER, "false", "1"]), ("recommended", ["all", "2", NEVER, "false", "1"])];

/// A scenario, and the variant that the picture shows.
const RUNS: [(&str, &str); 3] = [
    ("leader-power-loss", "acks=1"),
    ("min-isr-1", "acks=all,min.insync.replicas=1"),
    ("unclean-election", "acks=all,unclean.leader.election.enable=true"),
];

/// Settings that have the same result: the values of each that it holds for, and whether records are lost in each failure.
#[derive(Clone, PartialEq, Debug)]
struct Row {
    settings: [BTreeSet<String>; 5],
    loses: Vec<bool>,
}

fn faultline(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_faultline")).current_dir(ROOT).args(args).output().expect("it runs");
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("output is text")
}

/// The file's text; with `FAULTLINE_BLESS=1` written first.
fn kept(name: &str, text: &str) -> String {
    let path = Path::new(ROOT).join("reports/gallery").join(name);
    if std::env::var_os("FAULTLINE_BLESS").is_some() {
        fs::create_dir_all(path.parent().expect("it is in a directory")).expect("reports is writable");
        fs::write(&path, text).expect("reports is writable");
    }
    fs::read_to_string(&path).unwrap_or_default()
}

fn rows(out: &Path) -> Vec<Row> {
    let mut all: BTreeMap<[String; 5], Vec<bool>> = BTreeMap::new();
    for (scenario, _) in FAILURES {
        let (file, out) = (format!("scenarios/guarantees/{scenario}.toml"), out.join(scenario));
        let json = faultline(&["run", &file, "--format", "json", "--out", &out.to_string_lossy()]);
        let report: serde_json::Value = serde_json::from_str(&json).expect("JSON on stdout");
        for run in report["runs"].as_array().expect("runs") {
            let setting = |name: &str| run["variant"][name].as_str().expect("an axis of the matrix").to_owned();
            all.entry(SETTINGS.map(setting)).or_default().push(run["counts"]["lost"] != 0);
        }
    }
    let single = |(settings, loses): ([String; 5], Vec<bool>)| Row { settings: settings.map(|of| [of].into()), loses };
    let mut rows: Vec<Row> = all.into_iter().map(single).collect();
    // Joins rows that differ in one setting only.
    for axis in (0..SETTINGS.len()).rev() {
        let mut joined: Vec<Row> = Vec::new();
        for row in rows {
            let is_same = |other: &&mut Row| {
                other.loses == row.loses && (0..5).all(|i| i == axis || other.settings[i] == row.settings[i])
            };
            match joined.iter_mut().find(is_same) {
                Some(other) => other.settings[axis].extend(row.settings[axis].clone()),
                None => joined.push(row),
            }
        }
        rows = joined;
    }
    // acks=all first, and the safest settings before others.
    rows.sort_by_key(|row| (row.settings[0].contains("1"), row.loses.iter().filter(|loses| **loses).count()));
    rows
}

/// What a row says about a setting; nothing if the setting does not matter.
fn cell(setting: usize, values: &BTreeSet<String>) -> &str {
    match values.iter().collect::<Vec<_>>()[..] {
        [one] if *one == NEVER => "never",
        [one] if SETTINGS[setting].starts_with("eligible") => {
            if one == "1" {
                "on"
            } else {
                "off"
            }
        }
        [one] => one,
        _ => "",
    }
}

fn name(row: &Row) -> &'static str {
    let is_in = |settings: &[&str; 5]| row.settings.iter().zip(settings).all(|(values, value)| values.contains(*value));
    NAMED.iter().find(|(_, settings)| is_in(settings)).map_or("", |(name, _)| name)
}

fn head(setting: &str) -> &str {
    if setting.starts_with("eligible") { "eligible leader replicas" } else { setting }
}

fn table(rows: &[Row]) -> String {
    let heads = SETTINGS.iter().map(|setting| head(setting)).chain(FAILURES.iter().map(|(_, head)| *head));
    let mut text = format!("| {} | |\n|{}\n", heads.collect::<Vec<_>>().join(" | "), "---|".repeat(10));
    for row in rows {
        let settings = row.settings.iter().enumerate().map(|(setting, values)| cell(setting, values));
        let results = row.loses.iter().map(|loses| if *loses { "**lost**" } else { "kept" });
        let _ = writeln!(text, "| {} | {} |", settings.chain(results).collect::<Vec<_>>().join(" | "), name(row));
    }
    text
}

/// The same table for a wall.
fn poster(rows: &[Row]) -> String {
    const STYLE: &str = "\
text{font:14px system-ui,sans-serif;fill:var(--ink)}.h{font-size:12px;fill:var(--muted)}.b{font-weight:650}.k{fill:var(--good)}.l{fill:var(--bad)}
svg{--ink:#1c2026;--muted:#5d6673;--paper:#fff;--line:#d9dde3;--good:#1a7f4b;--bad:#c22a3a}
@media(prefers-color-scheme:dark){svg{--ink:#e7e9ec;--muted:#9aa3af;--paper:#14171c;--line:#333a43;--good:#4cc38a;--bad:#ff6b78}}";
    const TOP: usize = 100;
    const ROW: usize = 28;
    const COLUMNS: [usize; 10] = [14, 70, 150, 230, 320, 420, 535, 655, 790, 890];
    /// Letters of a column's head in one line.
    const LINE: usize = 15;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 1010 {}\" role=\"img\"><title>Which settings keep acknowledged records</title>\n\
         <style>{STYLE}</style>\n<rect width=\"100%\" height=\"100%\" fill=\"var(--paper)\"/>\n",
        TOP + ROW * rows.len() + 12
    );
    let settings = SETTINGS.iter().map(|setting| head(setting).replace('.', " ."));
    let heads = settings.chain(FAILURES.iter().map(|(_, head)| (*head).to_owned()));
    for (head, x) in heads.zip(COLUMNS) {
        let mut lines: Vec<String> = Vec::new();
        for word in head.split(' ') {
            match lines.last_mut().filter(|line| !word.starts_with('.') && line.len() + word.len() < LINE) {
                Some(line) => *line = format!("{line} {word}"),
                None => lines.push(word.to_owned()),
            }
        }
        for (line, text) in lines.iter().enumerate() {
            let y = TOP - 12 - 16 * (lines.len() - 1 - line);
            let _ = writeln!(svg, "<text class=\"h\" x=\"{x}\" y=\"{y}\">{text}</text>");
        }
    }
    for (index, row) in rows.iter().enumerate() {
        let top = TOP + ROW * index;
        let y = top + 19;
        let _ = writeln!(svg, "<path d=\"M8 {top}H1002\" stroke=\"var(--line)\"/>");
        for (setting, values) in row.settings.iter().enumerate() {
            let _ = writeln!(svg, "<text x=\"{}\" y=\"{y}\">{}</text>", COLUMNS[setting], cell(setting, values));
        }
        for (failure, loses) in row.loses.iter().enumerate() {
            let (class, text) = if *loses { ("b l", "✗ lost") } else { ("b k", "✓ kept") };
            let _ = writeln!(svg, "<text class=\"{class}\" x=\"{}\" y=\"{y}\">{text}</text>", COLUMNS[failure + 5]);
        }
        let _ = writeln!(svg, "<text class=\"h\" x=\"{}\" y=\"{y}\">{}</text>", COLUMNS[9], name(row));
    }
    svg + "</svg>\n"
}

#[test]
fn the_gallery_shows_what_the_program_does() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("gallery");
    let _ = fs::remove_dir_all(&directory);
    let rows = rows(&directory);
    let mut page = format!(
        "# Gallery\n\n\
         ## Which settings keep acknowledged records?\n\n\
         An empty cell means that the setting makes no difference. `faultline run guarantees` repeats the runs, and \
         [the same table as a picture](guarantees.svg) is for your wall.\n\n{}\n\
         By default Kafka *never* flushes records itself. The operating system decides when they go to the disk, and in \
         these runs it had not done so when the power went. [Kafka's terms](../../docs/concepts.md) explains the other \
         settings.\n\n\
         ## Three runs\n\n",
        table(&rows)
    );
    let mut stale = Vec::new();
    let mut check = |name: &str, text: &str| {
        if kept(name, text) != text {
            stale.push(name.to_owned());
        }
    };
    check("guarantees.svg", &poster(&rows));
    for (scenario, variant) in RUNS {
        let out = directory.join(scenario);
        let out = out.to_string_lossy();
        faultline(&["run", scenario, "--out", &out]);
        let picture = format!("{scenario}.svg");
        check(&picture, &faultline(&["export", &out, "--as", "svg", "--variant", variant]));
        let (head, rest) = faultline(&["export", &out, "--as", "markdown"])
            .split_once("\n\n")
            .map_or_else(|| panic!("{scenario} has a heading"), |(head, rest)| (head.to_owned(), rest.to_owned()));
        let _ = writeln!(page, "{head}\n\n![{scenario}, {variant}]({picture})\n\n{rest}");
    }
    page += "`FAULTLINE_BLESS=1 cargo test --test gallery` makes this page.\n";
    check("README.md", &page);
    assert!(stale.is_empty(), "{stale:?} are stale: FAULTLINE_BLESS=1 cargo test --test gallery");
}
