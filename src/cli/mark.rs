//! `faultline mark` marks the answers to a homework. The names and contents of these files are not
//! trusted.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use faultline_run_report::SCHEMA;
use faultline_run_report::Text;
use faultline_scenario::escape::csv_row;
use faultline_teach::homework::{self, Grade, Homework, Mark};
use serde::Serialize;

use super::{Exit, inform, pool, print, to_json};

/// An honest answer has a few kilobytes.
const ANSWER_BYTES_MAX: u64 = 256 * 1024;
/// A spreadsheet limits the length of a cell, and a reason can quote a student's key.
const CELL_CHARS_MAX: usize = 1000;

/// Mark students' answers to a homework, and print CSV.
///
/// The teacher's file fixes the faults and the expectations, and lists the values that students may
/// choose. An answer is a changed copy of it. Each answer gets a row: pass, fail, or rejected if it
/// changes anything else or cannot be read. `faultline help teaching.md` shows how to set a
/// homework.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline mark week-1.toml answers > marks.csv   every file below a folder
  faultline mark 1a-keep-orders mine.toml          one answer to shipped homework

Exit codes:
  0  every answer passed
  1  an answer failed or was rejected
  2  wrong usage, no answers, or a mistake in the teacher's file")]
pub struct MarkArgs {
    /// The teacher's file, or the name of a homework that `faultline learn` lists.
    #[arg(value_name = "HOMEWORK")]
    homework: String,
    /// The answers: files, or folders of them.
    #[arg(value_name = "FILE|DIR", required = true)]
    answers: Vec<PathBuf>,
    /// What to print on stdout.
    #[arg(long, value_enum, default_value_t = Format::Csv)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Format {
    Csv,
    Json,
}

#[derive(Serialize)]
struct Row {
    file: String,
    #[serde(flatten)]
    mark: Mark,
}

pub fn mark(args: &MarkArgs) -> anyhow::Result<Exit> {
    let homework = load(&args.homework)?;
    let mut files = Vec::new();
    for path in &args.answers {
        let kind = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        let found = if kind.is_dir() { files_below(path) } else { vec![path.clone()] };
        ensure!(!found.is_empty(), "{} has no answers", path.display());
        files.extend(found);
    }
    files.sort();
    files.dedup();

    let rows = faultline_runner::table::map(&pool::of(None), files.len(), |at| Row {
        file: files[at].display().to_string(),
        mark: read(&files[at]).map_or_else(
            |error| Mark::rejected(Text::verbatim(error)),
            |text| homework.mark(&text),
        ),
    });
    print(&match args.format {
        Format::Csv => csv(&homework, &rows),
        Format::Json => to_json(&serde_json::json!({ "schema": SCHEMA, "answers": rows }))?,
    })?;

    let passed = rows.iter().filter(|row| row.mark.result == Grade::Pass).count();
    inform(&format!("{passed} of {} passed", rows.len()));
    Ok(if passed == rows.len() { Exit::AsExpected } else { Exit::Unexpected })
}

/// A shipped name comes first, so that a student's file of that name cannot become the teacher's.
fn load(name: &str) -> anyhow::Result<Homework> {
    let text = match homework::shipped(name) {
        Some(shipped) => shipped.text.to_owned(),
        None => faultline_scenario::read_text(name.as_ref())
            .with_context(|| format!("cannot read the teacher's file {name}"))?,
    };
    let homework =
        Homework::parse(name, &text)?.with_context(|| format!("{name} has no [homework] table"))?;
    ensure!(
        homework.mark(&text).result != Grade::Pass,
        "{name} passes unchanged, so there is nothing to solve"
    );
    Ok(homework)
}

/// Follows no link. A folder that cannot be read is listed itself, so that it gets a row.
fn files_below(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>) else {
        return vec![folder.to_owned()];
    };
    let files = |entry: &fs::DirEntry| {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files_below(&entry.path())
        } else {
            vec![entry.path()]
        }
    };
    entries.iter().flat_map(files).collect()
}

/// A link could point at somebody else's answer, and reading a pipe would never end.
fn read(path: &Path) -> anyhow::Result<String> {
    let file = fs::symlink_metadata(path)?;
    ensure!(file.is_file(), "it is not a regular file");
    ensure!(file.len() <= ANSWER_BYTES_MAX, "it has more than {ANSWER_BYTES_MAX} bytes");
    Ok(faultline_scenario::read_text(path)?)
}

fn csv(homework: &Homework, rows: &[Row]) -> String {
    let names: Vec<&str> = homework.choices.iter().map(|choice| choice.name.as_str()).collect();
    let line = |file: &str, result: &str, values: &[&str], reason: &str| {
        let cells = [&[file, result], values, &[reason]].concat();
        let shortened = |cell: &str| String::from_iter(cell.chars().take(CELL_CHARS_MAX));
        csv_row(cells.into_iter().map(shortened)) + "\n"
    };

    let mut text = line("file", "result", &names, "reason");
    for Row { file, mark } in rows {
        let values: Vec<&str> =
            names.iter().map(|name| mark.chosen.get(*name).map_or("", String::as_str)).collect();
        let reason = mark.reason.as_deref().unwrap_or_default();
        text += &line(file, &mark.result.to_string(), &values, reason);
    }
    text
}
