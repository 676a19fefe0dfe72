//! An assessment for a terminal, and as Markdown.

use faultline_run_report::{Language, Look, wrap};
use faultline_scenario::escape::markdown;
use itertools::Itertools as _;
use unicode_width::UnicodeWidthStr as _;

use super::sections::{Section, View};
use super::words::{Text, joined, say};
use super::{Assessment, Class, Standing, Verdict};

fn padded(text: &str, width: usize) -> String {
    format!("{text}{}", " ".repeat(width.saturating_sub(text.width())))
}

fn escaped(text: &Text, language: Language) -> String {
    markdown(text.get(language))
}

/// A section in Markdown, or nothing if it has no lines.
pub(super) fn bullets(heading: &Text, lines: &[Text], language: Language) -> String {
    let lines = lines.iter().map(|line| format!("- {}\n", escaped(line, language))).join("");
    if lines.is_empty() {
        lines
    } else {
        format!("\n### {}\n\n{lines}", escaped(heading, language))
    }
}

/// A table in Markdown, whose first row is its heading.
fn table(rows: impl Iterator<Item = Vec<Text>>, language: Language) -> String {
    let line = |(nth, row): (usize, Vec<Text>)| {
        let rule =
            if nth == 0 { format!("|{}\n", "---|".repeat(row.len())) } else { String::new() };
        format!("| {} |\n{rule}", row.iter().map(|cell| escaped(cell, language)).join(" | "))
    };
    rows.enumerate().map(line).collect()
}

fn write(text: &mut String, Section { heading, lines }: &Section, look: Look) {
    if !lines.is_empty() {
        *text += &format!("\n{}\n", look.bold(heading.get(look.language)));
        for line in lines {
            // A command stays in one line, so that it can be copied.
            let line = line.get(look.language);
            let has_command = line.contains("faultline run ");
            wrap(
                text,
                line,
                "  ",
                if has_command { Look { width: usize::MAX, ..look } } else { look },
            );
        }
    }
}

impl Assessment {
    /// The line on what was not looked at, as a paragraph of its own.
    fn boundary(&self, language: Language) -> String {
        format!("\n{}\n", self.restarts.not_looked_at.get(language))
    }

    /// The sections below the tables.
    fn sections(&self, view: &View) -> impl Iterator<Item = Section> {
        itertools::chain!(
            self.class_sections(view),
            [self.group_section(view)],
            self.details(view),
            [self.policy_section()]
        )
    }

    /// The verdicts of the classes. The headings are the names that rules use, broken at their
    /// hyphens.
    fn grid(&self, look: Look) -> String {
        let mut rows = vec![format!("{:>14}  ", "min"), "topics  RF ISR  ".to_owned()];
        for class in &self.classes {
            rows.push(format!(
                "{:>6} {:>3} {:>3}  ",
                class.topics.len(),
                class.replication_factor,
                class.min_insync_replicas
            ));
        }

        for kind in self.kinds() {
            let (first, second) = kind.name().split_once('-').unwrap_or(("", kind.name()));
            let width = first.len().max(second.len()).max(5) + 1;
            let cells = self.classes.iter().map(|class| {
                let verdict = class.verdicts[&kind];
                look.paint(
                    ["", "33", "1;31"][verdict as usize],
                    &padded(verdict.text().get(look.language), width),
                )
            });
            let headings = [first, second].map(|word| padded(word, width));
            for (row, cell) in rows.iter_mut().zip(headings.into_iter().chain(cells)) {
                *row += &cell;
            }
        }

        for (row, class) in rows[2..].iter_mut().zip(&self.classes) {
            *row += joined(&[std::slice::from_ref(&class.names), &class.remarks].concat())
                .get(look.language);
        }
        rows.iter().map(|row| format!("{}\n", row.trim_end())).join("")
    }

    /// The report for a terminal.
    pub fn text(&self, look: Look, view: &View) -> String {
        let mut text = String::new();
        let mut verdict = String::new();
        let language = look.language;
        write(&mut text, &self.understood(), look);

        wrap(&mut verdict, self.verdict().get(language), "", look);
        let color = match self.standing {
            Standing::Failing | Standing::AtRisk => "1;31",
            Standing::NeedsWork | Standing::NotKnown | Standing::PartlyChecked => "1;33",
            Standing::Safe => "1;32",
        };
        text += &format!("\n{}\n", look.paint(color, verdict.trim_end()));
        wrap(&mut text, self.sentence.get(language), "", look);
        text += &self.boundary(language);

        write(&mut text, &self.first_actions(), look);
        text += &format!("\n{}", self.grid(look));
        wrap(&mut text, say!("legend").get(language), "", look);

        if !self.restarts.nodes.is_empty() {
            text += &format!("\n{}\n", look.bold(say!("h-restart").get(language)));
            let rows = self.restart_rows();
            let width = |column: usize| {
                rows.iter().map(|(_, row)| row[column].get(language).width()).max().unwrap_or(0)
            };
            for (_, row) in &rows {
                let lead = (0..3)
                    .map(|column| padded(row[column].get(language), width(column).min(12)))
                    .join("  ");
                wrap(&mut text, row[3].get(language), &format!("  {lead}  "), look);
            }
            for line in self.restarts.advice() {
                wrap(&mut text, line.get(language), "  ", look);
            }
        }

        for section in self.sections(view) {
            write(&mut text, &section, look);
        }
        text.trim_start().to_owned()
    }

    /// What became safer or less safe since the baseline, if there is one, and the policy. It is
    /// Markdown.
    pub fn changes(&self, view: &View) -> Option<String> {
        let policy = self.policy_section();
        Some(
            self.comparison.as_ref()?.markdown(view.language)
                + &bullets(&policy.heading, &policy.lines, view.language)
                + &self.boundary(view.language),
        )
    }

    /// The report for a pull request.
    pub fn markdown(&self, view: &View) -> String {
        let language = view.language;
        let kinds = self.kinds();
        let section = |section: Section| bullets(&section.heading, &section.lines, language);
        let heading = [say!("column-topics")]
            .into_iter()
            .chain(kinds.iter().map(|kind| Text::verbatim(kind.name())))
            .collect();
        let row = |class: &Class| {
            let label = say!("pair", one = class.label(), other = class.settings);
            [label].into_iter().chain(class.verdicts.values().copied().map(Verdict::text)).collect()
        };

        let mut text = format!(
            "## {}\n\n{}\n",
            escaped(&self.verdict(), language),
            escaped(&self.sentence, language)
        );
        text += &self.boundary(language);
        text += &(section(self.first_actions()) + &section(self.understood()));
        let grid = table([heading].into_iter().chain(self.classes.iter().map(row)), language);
        text += &format!("\n{grid}\n{}\n", say!("legend").get(language));

        if !self.restarts.nodes.is_empty() {
            let rows =
                table(self.restart_rows().into_iter().map(|(_, row)| row.to_vec()), language);
            let advice = escaped(&Text::paragraph(self.restarts.advice()), language);
            text += &format!("\n### {}\n\n{rows}\n{advice}\n", say!("h-restart").get(language));
        }
        text + &self.sections(view).map(section).join("")
    }
}
