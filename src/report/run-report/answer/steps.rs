//! A change as those who apply it need it: its steps by their owners, and the tables that compare
//! the scenario before and after it.

use std::fmt::Write as _;

use faultline_scenario::escape::{markdown, markdown_block, printable};
use itertools::Itertools as _;
use serde::Serialize;
use serde_json::json;
use unicode_width::UnicodeWidthStr as _;

use super::verdict::{found, limit_of};
use crate::{CheckedRun, ExpectationReport, Language, Look, Owner, Step, wrap};

/// The steps of a change, in one language. Those of one owner follow each other.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Steps(Vec<StepRow>);

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
struct StepRow {
    owner: String,
    change: String,
    before: Option<String>,
    /// The limits that need it, or else the words for a precaution.
    limits: String,
    /// The same as a phrase.
    #[serde(skip)]
    purpose: String,
    #[serde(skip)]
    line: Option<String>,
    #[serde(skip)]
    is_of_operator: bool,
}

/// The part of a page that one can paste into a change request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Comparison {
    title: String,
    tables: Vec<Table>,
    note: Option<String>,
    /// It is `None` if no step has a line.
    instructions: Option<Instructions>,
    markdown_label: String,
    markdown: String,
}

/// The commands and the lines that make a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
struct Instructions {
    title: String,
    /// Each owner, with its lines.
    blocks: Vec<(String, String)>,
    note: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
struct Table {
    header: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Steps {
    pub fn of(steps: &[Step], language: Language) -> Steps {
        let row = |step: &Step| {
            let (limits, purpose) = if step.limits.is_empty() {
                (language.plain("step-precaution"), language.plain("step-precaution"))
            } else {
                let limits = step.limits.join(&language.plain("comma"));
                (limits.clone(), language.say("step-limits", json!({ "limits": limits })))
            };
            StepRow {
                owner: language.say("step-owner", json!(step.owner)),
                change: step.change.get(language).to_owned(),
                before: step.before.clone(),
                line: step.line.clone(),
                is_of_operator: step.owner == Owner::Operator,
                limits,
                purpose,
            }
        };
        Steps(steps.iter().map(row).collect())
    }

    /// The number of different changes. Several owners may have the same one.
    pub fn changes(&self) -> usize {
        self.0.iter().map(|row| &row.change).sorted().dedup().count()
    }

    /// The step with its owner, if there is exactly one.
    pub fn only(&self, language: Language) -> Option<String> {
        let [StepRow { owner, change, is_of_operator, .. }] = &self.0[..] else { return None };
        if *is_of_operator {
            return Some(change.clone());
        }
        Some(language.say("step-with-owner", json!({ "change": change, "owner": owner })))
    }

    /// Writes each owner on a line of its own, and its steps below it.
    pub fn write(&self, text: &mut String, look: Look) {
        let language = look.language;
        let remark = |row: &StepRow| {
            let before =
                row.before.iter().map(|it| language.say("step-before", json!({ "value": it })));
            before.chain([row.purpose.clone()]).join(&language.plain("comma"))
        };

        // The remarks have a column, in which a change in words would leave them no room.
        let widths = self.0.iter().map(|row| row.change.width());
        let column = widths.filter(|width| *width <= look.width / 2).max().unwrap_or(0);

        for (owner, rows) in &self.0.iter().chunk_by(|row| &row.owner) {
            wrap(text, owner, "  ", look);
            for row in rows {
                match column.checked_sub(row.change.width()) {
                    Some(gap) => {
                        let lead = format!("    {}{}   ", printable(&row.change), " ".repeat(gap));
                        wrap(text, &remark(row), &lead, look);
                    }
                    None => {
                        let line = [row.change.clone(), remark(row)].join(&language.plain("comma"));
                        wrap(text, &line, "    ", look);
                    }
                }
            }
        }
    }
}

impl Comparison {
    /// `runs` are those without and with the change, on the same seed. `remarks` say what the
    /// change costs, and what still fails. A page has them elsewhere, but the Markdown is pasted
    /// alone.
    pub(crate) fn of(
        steps: &Steps,
        runs: Option<[&CheckedRun; 2]>,
        remarks: &[String],
        language: Language,
    ) -> Comparison {
        let word = |name: &str| language.label("comparison", name);
        let cells = |row: &StepRow| {
            let before = row.before.clone().unwrap_or_else(|| "–".to_owned());
            vec![row.owner.clone(), row.change.clone(), before, row.limits.clone()]
        };
        let mut tables = vec![Table {
            header: ["owner", "change", "was", "limits"].map(word).into(),
            rows: steps.0.iter().map(cells).collect(),
        }];

        let mut note = None;
        if let Some([before, after]) = runs
            && before.conclusion.expectations.iter().any(ExpectationReport::has_failed)
        {
            let header = ["metric", "before", "after"].map(word).into();
            tables.push(Table { header, rows: expectation_rows(before, after, language) });
            note =
                Some(language.say("comparison-seed", json!({ "seed": before.seed.to_string() })));
        }

        let paragraphs = note.iter().chain(remarks).map(|paragraph| markdown(paragraph) + "\n");
        let instructions = Instructions::of(steps, language);
        let parts = tables.iter().map(Table::markdown).chain(paragraphs);
        let markdown = parts.chain(instructions.iter().map(Instructions::markdown)).join("\n");
        Comparison {
            title: word("title"),
            tables,
            note,
            instructions,
            markdown_label: word("markdown"),
            markdown,
        }
    }
}

impl Instructions {
    fn of(steps: &Steps, language: Language) -> Option<Instructions> {
        let mut blocks = Vec::new();
        for (owner, rows) in &steps.0.iter().chunk_by(|row| &row.owner) {
            let lines = rows.filter_map(|row| row.line.as_ref()).join("\n");
            if !lines.is_empty() {
                blocks.push((owner.clone(), lines));
            }
        }
        if blocks.is_empty() {
            return None;
        }

        let mut note = None;
        if steps.0.iter().any(|row| row.line.is_none()) {
            note = Some(language.label("comparison", "without-lines"));
        }
        Some(Instructions { title: language.label("comparison", "lines"), blocks, note })
    }

    fn markdown(&self) -> String {
        let mut paragraphs = vec![format!("**{}**", self.title)];
        for (owner, lines) in &self.blocks {
            paragraphs.extend([markdown(owner), markdown_block(lines)]);
        }
        paragraphs.extend(self.note.as_deref().map(markdown));
        paragraphs.join("\n\n") + "\n"
    }
}

fn expectation_rows(
    before: &CheckedRun,
    after: &CheckedRun,
    language: Language,
) -> Vec<Vec<String>> {
    let cell = |it: &ExpectationReport| {
        let mark = match (it.is_checked(), it.has_failed()) {
            (false, _) => "?",
            (true, true) => "✗",
            (true, false) => "✓",
        };
        format!("{mark} {}", found(it, language))
    };

    // The changed file has the same expectations first.
    let mut rows = Vec::new();
    for (old, new) in before.conclusion.expectations.iter().zip(&after.conclusion.expectations) {
        let name = format!("{}{}", old.name, old.place(language));
        let limit = limit_of(old, language);
        rows.push(vec![format!("{name}{}{limit}", language.plain("colon")), cell(old), cell(new)]);
    }
    rows
}

impl Table {
    fn markdown(&self) -> String {
        let mut text =
            format!("| {} |\n{}|\n", self.header.join(" | "), "|---".repeat(self.header.len()));
        for row in &self.rows {
            let _ = writeln!(text, "| {} |", row.iter().map(|cell| markdown(cell)).join(" | "));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Text;

    #[test]
    fn a_step_without_a_limit_is_a_precaution_in_the_terminal_the_page_and_the_markdown() {
        let step = |change: &str, limits: &[&str]| Step {
            owner: Owner::Brokers,
            change: Text::new(|_| change.to_owned()),
            before: None,
            line: None,
            limits: limits.iter().map(ToString::to_string).collect(),
        };
        let steps = Steps::of(&[step("a=1", &["lost"]), step("b=2", &[])], Language::English);

        let mut text = String::new();
        steps.write(&mut text, Look::plain(80));
        assert!(text.ends_with("a=1   for lost\n    b=2   as a precaution\n"), "{text}");

        let Comparison { tables, markdown, .. } =
            Comparison::of(&steps, None, &[], Language::English);
        let reasons = Vec::from_iter(tables[0].rows.iter().map(|row| &row[3]));
        assert_eq!(reasons, ["lost", "as a precaution"]);
        assert!(markdown.contains("| b=2 | – | as a precaution |"), "{markdown}");
    }
}
