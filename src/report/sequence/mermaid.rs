//! Writes a diagram in the syntax of Mermaid, which tickets and wikis draw.

use faultline_scenario::escape::printable;
use faultline_statement::words::Language;
use itertools::Itertools as _;

use crate::layout::wrapped;
use crate::{Arrow, Note, Sequence, time_text};

/// The pixels for about 32 letters.
const NOTE_WIDTH: f64 = 230.0;

impl Sequence {
    /// `harm` is the sentence at the moment of harm. Mermaid cannot slant an arrow, so the label of
    /// a late message gives its delay.
    pub fn mermaid(&self, harm: &str, language: Language) -> String {
        let mut text = String::from("sequenceDiagram\n");
        if let Some(settings) = self.settings(language) {
            text += &format!("    title {}\n", escaped(&settings));
        }

        for (column, lane) in self.lanes.iter().enumerate() {
            let mut name = language.machine_title(&lane.machine);
            if let Some(role) = &lane.role {
                name += &format!("<br/>{}", escaped(&role.worded(harm, language)));
            }
            text += &format!("    participant n{column} as {name}\n");
        }

        let notes = self.notes.iter().map(|note| (note.at, self.note_row(note, harm, language)));
        let arrows = self.arrows.iter().map(|arrow| (arrow.sent, self.arrow_row(arrow, language)));
        for (_, row) in notes.merge_by(arrows, |(noted, _), (sent, _)| noted <= sent) {
            text += &format!("    {row}\n");
        }
        text
    }

    fn note_row(&self, note: &Note, harm: &str, language: Language) -> String {
        let (first, last) = self.span(note);
        let over = [first, last].iter().dedup().map(|it| format!("n{it}")).join(",");
        let mark = note.mark();

        let text = wrapped(&note.text.worded(harm, language), NOTE_WIDTH, f64::MAX).into_iter();
        let text = text.map(|line| escaped(&line)).join("<br/>");
        format!("Note over {over}: {mark}{}<br/>{text}", time_text(note.at))
    }

    fn arrow_row(&self, arrow: &Arrow, language: Language) -> String {
        let [from, to] = [arrow.from, arrow.to].map(|it| self.column(it).expect("it has a lane"));
        let line = if arrow.is_request { "-" } else { "--" };
        let head = if arrow.arrived.is_some() { ">>" } else { "x" };

        let parts = [arrow.title(language), escaped(&arrow.remark(language))];
        let label = parts.iter().filter(|it| !it.is_empty()).join("<br/>");
        format!("n{from}{line}{head}n{to}: {label}")
    }
}

/// Escapes the characters that would end a line of Mermaid, or begin a tag.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for sign in printable(text).chars() {
        if "#;<>".contains(sign) {
            escaped += &format!("#{};", sign as u32);
        } else {
            escaped.push(sign);
        }
    }
    escaped
}
