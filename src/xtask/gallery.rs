//! `cargo xtask gallery`: draws `reports/gallery`, which shows the settings that keep records, and three runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use faultline_judge::RunOutcome;
use faultline_report::player::picture;
use faultline_report::{RunReport, Verdict, markdown, tab};
use faultline_runner::run::run_one;
use faultline_scenario::Shipped;

/// Draw reports/gallery again.
#[derive(Args, Debug)]
pub struct GalleryArgs {
    /// Write nothing, and fail if a file is stale.
    #[arg(long)]
    check: bool,
}

/// The failures, from the most common to the rarest. Each is a scenario of `scenarios/guarantees` and a column heading.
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
/// The settings that get a label: Kafka's defaults, and those that its documentation recommends.
const NAMED: [(&str, [&str; 5]); 2] =
    [("Kafka's defaults", ["all", "1", NEVER, "false", "1"]), ("recommended", ["all", "2", NEVER, "false", "1"])];

/// A scenario, and the variant that the picture shows.
const RUNS: [(&str, &str); 3] = [
    ("leader-power-loss", "acks=1"),
    ("min-isr-1", "acks=all,min.insync.replicas=1"),
    ("unclean-election", "acks=all,unclean.leader.election.enable=true"),
];

/// A group of settings with the same result. It holds the values of each setting, and whether each failure loses
/// records.
#[derive(Clone, PartialEq, Debug)]
struct Row {
    settings: [BTreeSet<String>; 5],
    loses: Vec<bool>,
}

/// Returns false if `--check` finds a stale file.
pub fn gallery(args: &GalleryArgs) -> anyhow::Result<bool> {
    let mut is_current = true;
    for (name, text) in files(crate::shipped()?)? {
        let path = crate::root().join("reports/gallery").join(&name);
        if !args.check {
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        } else if fs::read_to_string(&path).ok() != Some(text) {
            eprintln!("reports/gallery/{name} is stale: run `cargo xtask gallery`");
            is_current = false;
        }
    }
    Ok(is_current)
}

/// Returns the name and the text of each file.
fn files(shipped: Shipped) -> anyhow::Result<Vec<(String, String)>> {
    let rows = rows(shipped)?;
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
    let mut files = vec![("guarantees.svg".to_owned(), poster(&rows))];
    for (scenario, variant) in RUNS {
        let runs = run(shipped, scenario)?;
        let (report, outcome) = runs.iter().find(|(report, _)| report.label == variant).context(variant)?;
        let tab = tab(report, outcome, None).context("the run has no topic")?;
        let decisive = tab.stops.get(tab.opens).map_or(tab.scene.end, |stop| stop.at);
        files.push((format!("{scenario}.svg"), picture(&tab.scene, &format!("{scenario} {variant}"), decisive)));
        let summary = markdown(&runs.into_iter().map(|(report, _)| report).collect::<Vec<_>>());
        let (head, rest) = summary.split_once("\n\n").context("the summary has no heading")?;
        let _ = writeln!(page, "{head}\n\n![{scenario}, {variant}]({scenario}.svg)\n\n{rest}");
    }
    files.push(("README.md".to_owned(), page + "`cargo xtask gallery` makes this page.\n"));
    Ok(files)
}

/// Runs every variant of a shipped scenario with the scenario's seed. Its claim must hold.
fn run(shipped: Shipped, name: &str) -> anyhow::Result<Vec<(RunReport, RunOutcome)>> {
    let scenario = shipped.find(Path::new(name))?.load().map_err(|error| anyhow!(error.render(false, 100)))?;
    let run = |variant| {
        let outcome = run_one(&scenario, variant, scenario.seed);
        let report = RunReport::of(&scenario, variant, &outcome);
        ensure!(report.verdict == Verdict::AsExpected, "the claim of {name} does not hold");
        Ok((report, outcome))
    };
    (0..scenario.variants.len()).map(run).collect()
}

fn rows(shipped: Shipped) -> anyhow::Result<Vec<Row>> {
    let mut all: BTreeMap<[String; 5], Vec<bool>> = BTreeMap::new();
    for (scenario, _) in FAILURES {
        for (report, _) in run(shipped, scenario)? {
            all.entry(SETTINGS.map(|axis| report.variant[axis].clone())).or_default().push(report.counts.lost != 0);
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
    // Rows with acks=all come first, and safer settings come before others.
    rows.sort_by_key(|row| (row.settings[0].contains("1"), row.loses.iter().filter(|loses| **loses).count()));
    Ok(rows)
}

/// Returns the text of a setting in a row. It is empty if the setting does not matter.
fn cell(setting: usize, values: &BTreeSet<String>) -> &str {
    match values.iter().collect::<Vec<_>>()[..] {
        [one] if *one == NEVER => "never",
        [one] if SETTINGS[setting].starts_with("eligible") && one == "1" => "on",
        [_] if SETTINGS[setting].starts_with("eligible") => "off",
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

/// Draws the table as an SVG poster.
fn poster(rows: &[Row]) -> String {
    const STYLE: &str = "\
text{font:14px system-ui,sans-serif;fill:var(--ink)}.h{font-size:12px;fill:var(--muted)}.b{font-weight:650}.k{fill:var(--good)}.l{fill:var(--bad)}
svg{--ink:#1c2026;--muted:#5d6673;--paper:#fff;--line:#d9dde3;--good:#1a7f4b;--bad:#c22a3a}
@media(prefers-color-scheme:dark){svg{--ink:#e7e9ec;--muted:#9aa3af;--paper:#14171c;--line:#333a43;--good:#4cc38a;--bad:#ff6b78}}";
    const TOP: usize = 100;
    const ROW: usize = 28;
    const COLUMNS: [usize; 10] = [14, 70, 150, 230, 320, 420, 535, 655, 790, 890];
    /// The most characters in one line of a column heading.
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
