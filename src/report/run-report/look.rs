//! Colours text for a terminal, and wraps English and Chinese prose.

use std::fmt::Write;

use faultline_scenario::escape::{printable, printable_lines};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use crate::Language;

/// The style of printed text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Look {
    /// Uses ANSI colours, which only a terminal understands.
    pub color: bool,
    /// The column at which prose is wrapped.
    pub width: usize,
    /// The language of answers, explanations and experiments.
    pub language: Language,
}

impl Look {
    /// English without colours.
    pub const fn plain(width: usize) -> Look {
        Look { color: false, width, language: Language::English }
    }

    /// Applies an ANSI style, such as `1;31` for bold red, if colours are on.
    pub fn paint(self, code: &str, text: &str) -> String {
        let text = printable_lines(text);
        if self.color && !code.is_empty() { format!("\x1b[{code}m{text}\x1b[0m") } else { text }
    }

    /// Spells out each control character in a finished text, except its layout and its colours.
    pub fn guard(self, text: &str) -> String {
        if !self.color {
            return printable_lines(text);
        }

        let mut pieces = text.split("\x1b[");
        let mut guarded = printable_lines(pieces.next().unwrap_or_default());
        for piece in pieces {
            let rest = piece.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
            guarded += if rest.starts_with('m') { "\x1b[" } else { r"\u001b[" };
            guarded += &printable_lines(piece);
        }
        guarded
    }

    pub fn bold(self, text: &str) -> String {
        self.paint("1", text)
    }

    /// Appends wrapped prose in one style.
    pub(crate) fn write(self, text: &mut String, code: &str, prose: &str) {
        let mut wrapped = String::new();
        wrap(&mut wrapped, prose, "", self);
        let _ = writeln!(text, "{}", self.paint(code, wrapped.trim_end()));
    }
}

/// Appends `prose` after `lead`, wrapped to the width of `look`. Continuation lines are indented as
/// far as `lead`.
pub fn wrap(text: &mut String, prose: &str, lead: &str, look: Look) {
    wrap_at(text, prose, lead, look.width.max(40));
}

/// The same for a column of any `width`.
pub(crate) fn wrap_at(text: &mut String, prose: &str, lead: &str, width: usize) {
    let indent = " ".repeat(lead.width());
    let mut line = lead.to_owned();
    let mut is_empty = true;
    let mut words = prose.split_whitespace().map(printable).peekable();

    while let Some(word) = words.next() {
        // A number stays with its unit.
        let unit =
            words.next_if(|next| matches!(next.trim_end_matches([',', '.', ')']), "s" | "ms"));
        let mut word = unit.map_or_else(|| word.to_string(), |unit| format!("{word} {unit}"));

        // A command stays in one line, so that it can be copied.
        while word.starts_with("`faultline")
            && word.matches('`').count() == 1
            && let Some(next) = words.next()
        {
            word = format!("{word} {next}");
        }

        // A setting that is longer than a line breaks before its value. A path stays whole, so that
        // it can be copied.
        let is_long = indent.len() + word.width() > width
            && !word.contains(['/', ' '])
            && word.matches('=').count() == 1;
        let letters = Vec::from_iter(word.chars());
        let pieces = letters
            .chunk_by(|one, next| !(breaks_between(*one, *next) || (is_long && *one == '=')));

        for (nth, piece) in pieces.map(String::from_iter).enumerate() {
            let blank = if nth == 0 && !is_empty { " " } else { "" };
            if !is_empty && line.width() + blank.len() + piece.width() > width {
                let _ = writeln!(text, "{line}");
                line.clone_from(&indent);
            } else {
                line.push_str(blank);
            }
            line.push_str(&piece);
            is_empty = false;
        }
    }
    let _ = writeln!(text, "{}", line.trim_end());
}

/// Chinese has no blanks, so a line may end at any of its characters. Punctuation stays with its
/// text.
fn breaks_between(one: char, next: char) -> bool {
    [one, next].iter().any(|letter| letter.width() == Some(2))
        && one != '（'
        && !"，。、；：）".contains(next)
}
