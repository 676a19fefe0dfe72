//! The report as Markdown, for a pull request or a wiki.

use std::fmt::Write;

use super::columns::columns;
use super::model::RunReport;

/// A heading and a table for each scenario, and the first account of each run that has one, folded.
pub fn markdown(runs: &[RunReport]) -> String {
    let mut text = String::new();
    for scenario in runs.chunk_by(|a, b| (&a.scenario, &a.file) == (&b.scenario, &b.file)) {
        let columns = columns(scenario.iter());
        let _ = writeln!(text, "### {}\n\n{}\n", scenario[0].scenario, scenario[0].title);
        let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
        let _ = writeln!(text, "| variant | {} | outcome |", names.join(" | "));
        let _ = writeln!(text, "|---|{}---|", "---:|".repeat(columns.len()));
        for run in scenario {
            let cells: Vec<String> = columns.iter().map(|column| column.cell(run)).collect();
            let _ = writeln!(text, "| {} | {} | {} |", run.label, cells.join(" | "), run.headline());
        }
        text.push('\n');
        for (run, account) in scenario.iter().filter_map(|run| Some((run, run.accounts.first()?))) {
            let _ = writeln!(text, "<details><summary>{}: {}</summary>\n", run.label, account.title);
            for line in &account.lines {
                let _ = writeln!(text, "1. {line}");
            }
            text += "\n</details>\n\n";
        }
        if let Some(command) = scenario[0].command() {
            let _ = writeln!(text, "Reproduce: `{command}`\n");
        }
    }
    text.truncate(text.trim_end().len());
    text.push('\n');
    text
}
