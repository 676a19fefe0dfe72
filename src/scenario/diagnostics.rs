//! The diagnostics of a scenario file, each with its place, and the error that shows them all.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use miette::{GraphicalReportHandler, GraphicalTheme, LabeledSpan, NamedSource, SourceCode};
use serde::Serialize;

use crate::escape::printable;
use crate::secret::masked;

/// One error in a scenario file, with its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{message}")]
pub struct Diagnostic {
    /// The line, from 1. It is 0 if the file could not be read.
    pub line: usize,
    /// The column in characters, from 1. It is 0 if the file could not be read.
    pub column: usize,
    pub message: String,
    /// Advice on how to fix the error.
    pub help: Option<String>,
    /// The text at the underlined place.
    #[serde(skip)]
    label: Option<String>,
    /// The place, in bytes of the file.
    #[serde(skip)]
    span: Option<Range<usize>>,
    /// A member has a key that belongs to the other group protocol.
    #[serde(skip)]
    pub(super) is_of_other_protocol: bool,
}

impl Diagnostic {
    fn new(span: Option<Range<usize>>, message: String) -> Diagnostic {
        Diagnostic {
            line: 0,
            column: 0,
            message,
            help: None,
            label: None,
            span,
            is_of_other_protocol: false,
        }
    }

    pub(super) fn label(&mut self, label: impl Into<String>) -> &mut Diagnostic {
        self.label = Some(label.into());
        self
    }

    pub(super) fn help(&mut self, help: impl Into<String>) -> &mut Diagnostic {
        self.help = Some(help.into());
        self
    }

    pub(super) fn help_if_any(&mut self, help: Option<String>) -> &mut Diagnostic {
        self.help = help;
        self
    }

    /// Suggests the candidate most like `word`, or lists them all.
    pub(super) fn suggest<'a>(
        &mut self,
        word: &str,
        candidates: impl IntoIterator<Item = &'a str>,
    ) -> &mut Diagnostic {
        let candidates: Vec<&str> = candidates.into_iter().collect();
        if candidates.is_empty() {
            return self;
        }
        self.help(suggestion(word, &candidates))
    }
}

/// A scenario file was rejected. The error has all its diagnostics, in the order of the file.
#[derive(Debug, thiserror::Error)]
#[error("{file}: {}", count(.diagnostics.len()))]
pub struct ScenarioError {
    /// The path as given.
    pub file: String,
    pub diagnostics: Vec<Diagnostic>,
    source_code: NamedSource<String>,
}

fn count(diagnostics: usize) -> String {
    match diagnostics {
        1 => "1 mistake".to_owned(),
        n => format!("{n} mistakes"),
    }
}

impl ScenarioError {
    pub(crate) fn has_key_of_other_protocol(&self) -> bool {
        self.diagnostics.iter().any(|diagnostic| diagnostic.is_of_other_protocol)
    }

    /// Returns the error for a file that could not be read.
    pub(super) fn unreadable(file: &str, error: &std::io::Error) -> ScenarioError {
        let diagnostic =
            Diagnostic::new(None, format!("{} cannot be read: {error}", printable(file)));
        ScenarioError {
            file: file.to_owned(),
            diagnostics: vec![diagnostic],
            source_code: NamedSource::new(file, String::new()),
        }
    }

    /// Formats one snippet per diagnostic for a terminal. Without `color`, the output has ASCII
    /// lines and depends only on the file and `width`.
    pub fn render(&self, color: bool, width: usize) -> String {
        let theme = if color { GraphicalTheme::unicode() } else { GraphicalTheme::none() };
        let handler = GraphicalReportHandler::new_themed(theme)
            .with_width(width)
            .with_links(false)
            .with_context_lines(1)
            .without_syntax_highlighting()
            .with_break_words(false);
        let render = |diagnostic: &Diagnostic| {
            let unquoted = self.without_snippet(diagnostic);
            let diagnostic = unquoted.as_ref().unwrap_or(diagnostic);

            let mut out = String::new();
            let located = Located { diagnostic, source_code: &self.source_code };
            handler.render_report(&mut out, &located).expect("writing to a string does not fail");
            out
        };
        self.diagnostics.iter().map(render).join("\n")
    }

    /// Moves the place of a diagnostic into its message, if its snippet would have a very long
    /// line. That would flood a terminal, and `miette` panics beyond column 65,535.
    fn without_snippet(&self, diagnostic: &Diagnostic) -> Option<Diagnostic> {
        const LINE_BYTES_MAX: usize = 2_000;
        let Diagnostic { line, column, message, span, .. } = diagnostic;

        let text = self.source_code.inner();
        let (last_line, _) = line_and_column(text, span.as_ref()?.end);
        let mut quoted = text.lines().take(last_line + 1).skip(line.saturating_sub(2));
        if quoted.all(|line| line.len() <= LINE_BYTES_MAX) {
            return None;
        }

        let message = format!("{}:{line}:{column}: {message}", printable(&self.file));
        Some(Diagnostic { message, span: None, ..diagnostic.clone() })
    }
}

/// A diagnostic together with the text of its file.
#[derive(Debug, thiserror::Error)]
#[error("{diagnostic}")]
struct Located<'a> {
    diagnostic: &'a Diagnostic,
    source_code: &'a NamedSource<String>,
}

impl miette::Diagnostic for Located<'_> {
    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        self.diagnostic.help.as_ref().map(|help| Box::new(help) as Box<dyn fmt::Display>)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let span = self.diagnostic.span.clone()?;
        let labelled = LabeledSpan::new(self.diagnostic.label.clone(), span.start, span.len());
        Some(Box::new(std::iter::once(labelled)))
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(self.source_code)
    }
}

/// Collects diagnostics while a file is read.
#[derive(Debug, Default)]
pub(super) struct Diagnostics {
    found: Vec<Diagnostic>,
    /// The directory of the file. Paths in the file are relative to it. It is `None` if the reader
    /// must not look at any path.
    pub directory: Option<PathBuf>,
    /// The keys that were suggested for unknown ones, each with the place of its table.
    pub misspelt: Vec<(Range<usize>, &'static str)>,
    /// Faultline wrote the text, so its user may not have chosen its settings.
    pub is_of_stored_run: bool,
    /// Remarks for the user that are not errors.
    pub notes: Vec<String>,
    /// The refusals of client libraries that are no error, because the text is of a stored run.
    pub refusals: Vec<String>,
}

impl Diagnostics {
    /// Adds a note, unless it is there already.
    pub fn note_once(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.notes.contains(&text) {
            self.notes.push(text);
        }
    }

    pub(super) fn of_file(file: &Path) -> Diagnostics {
        let directory = file.parent().map_or_else(PathBuf::new, Path::to_owned);
        Diagnostics { directory: Some(directory), ..Diagnostics::default() }
    }

    /// Reports an error at these bytes of the file. The caller may add a help to the result.
    pub(super) fn add(
        &mut self,
        span: &Range<usize>,
        message: impl Into<String>,
    ) -> &mut Diagnostic {
        self.found.push(Diagnostic::new(Some(span.clone()), message.into()));
        self.found.last_mut().expect("just pushed")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.found.len()
    }

    /// Sorts the diagnostics by place and removes duplicates, because several variants can report
    /// the same one. The error quotes the text without its secrets.
    pub(super) fn into_error(mut self, file: &str, text: &str) -> ScenarioError {
        let start = |found: &Diagnostic| found.span.as_ref().map_or(0, |span| span.start);
        self.found.sort_by_key(start);

        let lines = Lines::of(text);
        let mut diagnostics: Vec<Diagnostic> = Vec::new();
        for mut new in self.found {
            (new.line, new.column) = lines.line_and_column(start(&new));
            let is_duplicate = diagnostics.iter().any(|old| {
                (old.line, old.column, &old.message) == (new.line, new.column, &new.message)
            });
            if !is_duplicate {
                diagnostics.push(new);
            }
        }

        let source_code = NamedSource::new(printable(file), masked(text));
        ScenarioError { file: file.to_owned(), diagnostics, source_code }
    }
}

/// Suggests the candidate most like `word`, or lists all candidates.
pub(super) fn suggestion(word: &str, candidates: &[&str]) -> String {
    let with_racks = word.replace("zone", "rack");
    if candidates.contains(&with_racks.as_str()) {
        return format!("Kafka calls a zone a rack: write `{with_racks}`");
    }

    did_you_mean(word, candidates.iter().copied())
        .unwrap_or_else(|| format!("known here: {}", candidates.join(", ")))
}

/// Suggests the candidate most like `word`, if one is similar enough.
pub(super) fn did_you_mean<'a>(
    word: &str,
    candidates: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    faultline_config::nearest(word, candidates).map(|near| format!("did you mean `{near}`?"))
}

/// Returns the line and the column (in characters) of a byte offset, both from 1.
pub(super) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    Lines::of(text).line_and_column(offset)
}

/// The starts of the lines of a text, to look up many places in it.
pub(super) struct Lines<'a> {
    text: &'a str,
    starts: Vec<usize>,
}

impl<'a> Lines<'a> {
    pub(super) fn of(text: &'a str) -> Lines<'a> {
        let mut starts = vec![0];
        starts.extend(text.match_indices('\n').map(|(newline, _)| newline + 1));
        Lines { text, starts }
    }

    /// Returns the line of a byte offset, from 1.
    pub(super) fn line(&self, offset: usize) -> usize {
        self.starts.partition_point(|start| *start <= offset)
    }

    fn line_and_column(&self, offset: usize) -> (usize, usize) {
        let line = self.line(offset);
        let end = self.text.floor_char_boundary(offset.min(self.text.len()));
        (line, self.text[self.starts[line - 1]..end].chars().count() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_count_from_one_and_in_characters() {
        assert_eq!(line_and_column("", 0), (1, 1));
        assert_eq!(line_and_column("ab\ncd", 4), (2, 2));
        assert_eq!(line_and_column("é = 1", 3), (1, 3));
        assert_eq!(line_and_column("é", 1), (1, 1));
        assert_eq!(line_and_column("a\n", 99), (2, 1));
    }

    #[test]
    fn diagnostics_come_in_the_order_of_the_file_and_once() {
        let mut diagnostics = Diagnostics::default();
        diagnostics.add(&(3..4), "second");
        diagnostics.add(&(0..1), "first").help("do this");
        diagnostics.add(&(3..4), "second");
        let error = diagnostics.into_error("x.toml", "a\nb c");
        let said: Vec<_> =
            error.diagnostics.iter().map(|m| (m.line, m.column, m.message.as_str())).collect();
        assert_eq!(said, [(1, 1, "first"), (2, 2, "second")]);
        assert_eq!(error.to_string(), "x.toml: 2 mistakes");
    }
}
