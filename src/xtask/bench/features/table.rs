//! Prints the results of the features, for a terminal or for docs/internals.md.

use std::{env, fs};

use anyhow::{Result, bail};
use faultline_runner::pool::cores;
use faultline_scenario::escape::shell_word;

use super::FeatureRow;
use super::case::Outcome;
use crate::bench::usage::Usage;

const HEADINGS: [&str; 7] =
    ["Feature", "N", "Processor seconds", "Growth", "Peak MB", "Growth", "Wall seconds"];

/// The table for a terminal.
pub fn table(rows: &[FeatureRow]) -> String {
    let mut lines = vec![HEADINGS.map(str::to_owned).to_vec()];
    for row in rows {
        lines.push(cells(row));
        if !row.against.is_empty() {
            lines.push(line("  the second program", String::new(), &row.against));
            lines.extend(ratios(row));
        }
    }

    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max();
    let widths = Vec::from_iter((0..HEADINGS.len()).filter_map(width));
    let mut text = String::new();
    for line in &lines {
        let padded = line.iter().zip(&widths).map(|(cell, &width)| format!("{cell:width$}"));
        text += Vec::from_iter(padded).join("  ").trim_end();
        text += "\n";
    }
    text
}

/// The table for docs/internals.md, with the commands and the machine. It has no second program.
///
/// # Errors
/// If a feature has no figures.
pub fn document(rows: &[FeatureRow], commit: &str, seed: u32) -> Result<String> {
    let arguments = Vec::from_iter(env::args().skip(1).map(|word| shell_word(&word))).join(" ");
    let mut text = format!(
        "\n\nMeasured by `xtask {arguments}` at commit {commit} with the seed {seed}, on {}.\n\n",
        machine()
    );

    text += &format!("| {} | Command |\n", HEADINGS.join(" | "));
    text += &format!("{}|\n", "|---".repeat(HEADINGS.len() + 1));
    for row in rows {
        if let Err(why) = usages(&row.outcomes) {
            bail!("the table would lack `{}`: {why}", row.feature.name);
        }
        let command = row.feature.command.replace('|', "\\|");
        text += &format!("| {} | `{command}` |\n", cells(row).join(" | "));
    }
    Ok(text + "\n")
}

fn cells(FeatureRow { feature, outcomes, .. }: &FeatureRow) -> Vec<String> {
    let sizes = Vec::from_iter(feature.sizes.iter().map(u64::to_string)).join(" → ");
    line(feature.name, format!("{sizes} {}", feature.dimension), outcomes)
}

fn line(name: &str, sizes: String, outcomes: &[Outcome]) -> Vec<String> {
    let mut cells = vec![name.to_owned(), sizes];
    match usages(outcomes) {
        Ok(usages) => {
            let seconds = Vec::from_iter(usages.iter().map(|usage| usage.processor_seconds));
            let megabytes = Vec::from_iter(usages.iter().map(|usage| usage.megabytes));
            let wall = Vec::from_iter(usages.iter().map(|usage| usage.wall_seconds));
            cells.extend([figures(&seconds, 2), growth(&seconds)]);
            cells.extend([figures(&megabytes, 0), growth(&megabytes)]);
            cells.push(figures(&wall, 2) + &last_note(outcomes));
        }
        Err(why) => cells.push(why),
    }
    cells.resize(HEADINGS.len(), String::new());
    cells
}

/// Divides the figures of the first program by those of the second. `None` if one has none.
fn ratios(row: &FeatureRow) -> Option<Vec<String>> {
    let own = usages(&row.outcomes).ok()?;
    let other = usages(&row.against).ok()?;
    let ratio = |metric: fn(&Usage) -> f64| {
        let ratios = own.iter().zip(&other).map(|(own, other)| metric(own) / metric(other));
        figures(&Vec::from_iter(ratios), 2)
    };

    Some(vec![
        "  first / second".to_owned(),
        String::new(),
        ratio(|usage| usage.processor_seconds),
        String::new(),
        ratio(|usage| usage.megabytes),
        String::new(),
        ratio(|usage| usage.wall_seconds),
    ])
}

/// The figures of all sizes, or what a cell says in their place.
fn usages(outcomes: &[Outcome]) -> Result<Vec<Usage>, String> {
    let usage = |outcome: &Outcome| match outcome {
        Outcome::Measured { usage, .. } => Ok(*usage),
        Outcome::Missing(tool) => Err(format!("needs {tool}")),
        Outcome::Failed(_) => Err("FAILED".to_owned()),
    };
    outcomes.iter().map(usage).collect()
}

fn last_note(outcomes: &[Outcome]) -> String {
    match outcomes.last() {
        Some(Outcome::Measured { note: Some(note), .. }) => format!(" ({})", note.trim()),
        _ => String::new(),
    }
}

fn figures(values: &[f64], decimals: usize) -> String {
    Vec::from_iter(values.iter().map(|value| format!("{value:.decimals$}"))).join(" → ")
}

fn growth(values: &[f64]) -> String {
    match values {
        [small, large] => format!("×{:.1}", large / small),
        _ => String::new(),
    }
}

fn machine() -> String {
    // Only Linux names the processor there.
    let processors = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processors.lines().find_map(|line| line.strip_prefix("model name\t: "));
    format!("{} cores ({}, {})", cores(), model.unwrap_or(env::consts::ARCH), env::consts::OS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::features::wanted;

    fn measured(processor_seconds: f64, megabytes: f64) -> Outcome {
        let usage = Usage { processor_seconds, wall_seconds: 1.0, megabytes };
        Outcome::Measured { usage, note: None }
    }

    fn row(outcomes: Vec<Outcome>, against: Vec<Outcome>) -> FeatureRow {
        FeatureRow { feature: wanted(|name| name == "feature: assess")[0], outcomes, against }
    }

    #[test]
    fn growth_is_large_by_small_and_a_ratio_is_first_by_second() {
        let row = row(
            vec![measured(1.0, 50.0), measured(12.0, 100.0)],
            vec![measured(2.0, 50.0), measured(48.0, 50.0)],
        );
        assert_eq!(cells(&row)[2..6], ["1.00 → 12.00", "×12.0", "50 → 100", "×2.0"]);
        assert_eq!(ratios(&row).unwrap()[2..5], ["0.50 → 0.25", "", "1.00 → 2.00"]);
    }

    #[test]
    fn a_row_without_figures_says_why_and_stays_out_of_the_document() {
        let rows = [row(vec![measured(1.0, 50.0), Outcome::Missing("python")], Vec::new())];
        assert!(table(&rows).ends_with("topics  needs python\n"));
        assert!(document(&rows, "abc", 1).is_err());
    }
}
