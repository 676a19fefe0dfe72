//! Typed access to TOML tables. It reports unknown keys, wrong types and missing keys with their
//! places.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use toml_edit::{Item, TableLike, Value};

use super::catalogue::{self, Form};
use super::diagnostics::Diagnostics;
use super::expression::{self, ParseError};
use super::vocabulary::names;
use super::{limits, quantity};

/// The keys at the top of a file that are no tables.
const TOP_VALUES: [&str; 3] = ["duration", "seed", "calm"];

type Parse<T> = fn(&str) -> Result<T, ParseError>;

/// A value and its place in the file.
#[derive(Clone, Debug)]
pub(super) struct Spanned<T> {
    pub value: T,
    pub span: Range<usize>,
}

/// A string and its place. The start of its content is known only if the file spells it without
/// escapes.
#[derive(Clone, Debug)]
pub(super) struct Text {
    pub value: String,
    pub span: Range<usize>,
    content_at: Option<usize>,
}

impl Text {
    /// Returns a string from another file, whose name is at `span`.
    pub(super) fn elsewhere(value: String, span: Range<usize>) -> Text {
        Text { value, span, content_at: None }
    }

    /// The last occurrence of `word` in the string, with its own place if that is known.
    pub(super) fn part(&self, word: &str) -> Text {
        let start = self.content_at.zip(self.value.rfind(word)).map(|(start, at)| start + at);
        Text::elsewhere(
            word.to_owned(),
            start.map_or_else(|| self.span.clone(), |start| start..start + word.len()),
        )
    }

    /// Parses the string, and reports a parse error at its place, or at the whole string if that is
    /// unknown or empty.
    pub(super) fn read<T>(
        &self,
        parse: Parse<T>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<T>> {
        let error = match parse(&self.value) {
            Ok(value) => return Some(Spanned { value, span: self.span.clone() }),
            Err(error) => error,
        };
        let span = match self.content_at {
            Some(start) if !error.at.is_empty() => start + error.at.start..start + error.at.end,
            Some(_) | None => self.span.clone(),
        };
        diagnostics.add(&span, error.message).help_if_any(error.help);
        None
    }
}

/// One key of a free table (configuration, matrix, expectations): name and item.
#[derive(Clone, Debug)]
pub(super) struct TableItem<'a> {
    pub key: Text,
    pub item: &'a Item,
}

/// A table of the file. Messages call it `what`, such as `[[topic]]`.
pub(super) struct Section<'a> {
    table: &'a dyn TableLike,
    what: String,
    /// The header, or the braces of an inline table.
    pub span: Range<usize>,
    file: &'a str,
}

impl<'a> Section<'a> {
    pub(super) fn new(
        table: &'a dyn TableLike,
        what: &str,
        span: Range<usize>,
        file: &'a str,
    ) -> Section<'a> {
        Section { table, what: what.to_owned(), span, file }
    }

    /// Reports every key that is not one of `known`.
    pub(super) fn allow(&self, known: &[&'static str], diagnostics: &mut Diagnostics) {
        for (name, item) in self.table.iter() {
            if known.contains(&name) {
                continue;
            }

            let span = self.key_span(name, item);
            if name == "duration" && known.contains(&"for") {
                let help = "write `for` to say how long it lasts. The `duration` of the whole run \
                            belongs at the top of the file";
                diagnostics.add(&span, format!("unknown key `{name}` in {}", self.what)).help(help);
                continue;
            }
            if self.report_top_key(name, diagnostics) {
                continue;
            }

            let whole_name = dotted_name(name, item);
            if known.contains(&"config") && !faultline_config::scopes_of(&whole_name).is_empty() {
                diagnostics
                    .add(
                        &span,
                        format!(
                            "`{whole_name}` is a property of Kafka, and no key of {}",
                            self.what
                        ),
                    )
                    .help(format!("write `config = {{ \"{whole_name}\" = … }}`"));
            } else {
                diagnostics
                    .add(&span, format!("unknown key `{name}` in {}", self.what))
                    .suggest(name, known.iter().copied());
                if let Some(meant) = faultline_config::nearest(name, known.iter().copied()) {
                    diagnostics.misspelt.push((self.span.clone(), meant));
                }
            }
        }
    }

    /// Reports `name` if it is a plain key of the file's top, and returns whether it did. Such a
    /// key lands in the last table if it is added at the end of a file.
    pub(super) fn report_top_key(&self, name: &str, diagnostics: &mut Diagnostics) -> bool {
        let is_misplaced = TOP_VALUES.contains(&name) && !self.is_table(name);
        if is_misplaced {
            diagnostics
                .add(&self.span_of(name), format!("`{name}` is no key of {}", self.what))
                .help(
                    "move it to the top of the file, because a key belongs to the table above it",
                );
        }
        is_misplaced
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.table.contains_key(name)
    }

    /// Returns the place of the key `name`, or that of the header if the key is absent.
    pub(super) fn span_of(&self, name: &str) -> Range<usize> {
        self.table.get(name).map_or_else(|| self.span.clone(), |item| self.key_span(name, item))
    }

    fn key_span(&self, name: &str, item: &Item) -> Range<usize> {
        let own = self.table.key(name).and_then(toml_edit::Key::span).or_else(|| item.span());
        first_line(own.unwrap_or_else(|| self.span.clone()), self.file)
    }

    /// Returns whether the table has `name`, and reports the key as missing if not. `example` is a
    /// valid value.
    pub(super) fn require(&self, name: &str, example: &str, diagnostics: &mut Diagnostics) -> bool {
        if !self.has(name) {
            self.missing(name, &format!("{name} = {example}"), diagnostics);
        }
        self.has(name)
    }

    /// Reports that `name` is absent, with an example of what to write. A misspelt key is one
    /// mistake, which has been reported already.
    pub(super) fn missing(&self, name: &str, example: &str, diagnostics: &mut Diagnostics) {
        if diagnostics.misspelt.iter().any(|(table, key)| *table == self.span && *key == name) {
            return;
        }

        diagnostics
            .add(&self.span, format!("`{name}` is missing in {}", self.what))
            .help(format!("write `{example}`"));
    }

    /// Reads a value with `convert`, which returns `None` if the value is not of the `expected`
    /// type.
    pub(super) fn typed<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<T>> {
        self.typed_with_help(name, expected, convert, |_| None, diagnostics)
    }

    /// Like [`Section::typed`]. `help` gives advice on a value of another type.
    fn typed_with_help<T>(
        &self,
        name: &str,
        expected: &str,
        convert: impl Fn(&'a Value) -> Option<T>,
        help: impl Fn(&Value) -> Option<String>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<T>> {
        let item = self.table.get(name)?;
        let span = self.key_span(name, item);
        let Some(value) = item.as_value() else {
            diagnostics.add(&span, format!("`{name}` must be {expected}, not a table"));
            return None;
        };

        let span = value.span().unwrap_or(span);
        let converted = convert(value);
        if converted.is_none() {
            let message = format!("`{name}` must be {expected}, not {}", type_of(value));
            diagnostics.add(&span, message).help_if_any(help(value));
        }
        Some(Spanned { value: converted?, span })
    }

    pub(super) fn text(&self, name: &str, diagnostics: &mut Diagnostics) -> Option<Text> {
        let help = |value: &Value| match value {
            Value::Array(_) if name == "target" => Some(
                "repeat this table for each target, or name a set such as \"brokers\"".to_owned(),
            ),
            Value::Array(_) | Value::InlineTable(_) => None,
            _ => Some(format!("write {name} = \"{}\"", value.to_string().trim())),
        };
        let text = self.typed_with_help(name, "a string", Value::as_str, help, diagnostics)?;
        Some(text_at(text.value, text.span, self.file))
    }

    /// Reads a string with `parse`.
    pub(super) fn parsed<T>(
        &self,
        name: &str,
        parse: Parse<T>,
        diagnostics: &mut Diagnostics,
    ) -> Option<T> {
        Some(self.text(name, diagnostics)?.read(parse, diagnostics)?.value)
    }

    /// Reads an integer within the bounds that the catalogue gives its key.
    pub(super) fn whole(&self, name: &str, diagnostics: &mut Diagnostics) -> Option<Spanned<i64>> {
        match catalogue::find(name).map(|key| key.form) {
            Some(Form::Integer(min, max)) => self.integer(name, min..=max, diagnostics),
            _ => unreachable!("the catalogue has no bounds for `{name}`"),
        }
    }

    /// Reads an integer within `bounds`.
    pub(super) fn integer(
        &self,
        name: &str,
        bounds: RangeInclusive<i64>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<i64>> {
        let help = |value: &Value| {
            Some(format!("write {name} = {}", value.as_str()?.trim().parse::<i64>().ok()?))
        };
        let number =
            self.typed_with_help(name, "an integer", Value::as_integer, help, diagnostics)?;

        if !bounds.contains(&number.value) {
            let message = match *bounds.end() {
                i64::MAX => format!("`{name}` must be at least {}", bounds.start()),
                end => format!("`{name}` must be from {} to {end}", bounds.start()),
            };
            diagnostics.add(&number.span, message);
            return None;
        }
        Some(number)
    }

    /// Reads one of the words of a table. Returns `Some(None)` if the key is absent.
    pub(super) fn word<T: Copy>(
        &self,
        name: &str,
        words: &[(&'static str, T)],
        diagnostics: &mut Diagnostics,
    ) -> Option<Option<T>> {
        if !self.has(name) {
            return Some(None);
        }
        let text = self.text(name, diagnostics)?;
        let Some((_, value)) = words.iter().find(|(word, _)| *word == text.value) else {
            let help = format!("one of {}", names(words).join(", "));
            diagnostics.add(&text.span, format!("`{name}` cannot be `{}`", text.value)).help(help);
            return None;
        };
        Some(Some(*value))
    }

    pub(super) fn boolean(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<bool>> {
        self.typed(name, "true or false", Value::as_bool, diagnostics)
    }

    pub(super) fn duration(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<Duration>> {
        self.time(name, "2s", limits::duration, diagnostics)
    }

    /// Reads a string with a unit of time.
    fn time<T>(
        &self,
        name: &str,
        example: &str,
        parse: Parse<T>,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<T>> {
        let help = |_: &Value| {
            Some(format!("write a string with a unit, for example {name} = \"{example}\""))
        };
        let text = self.typed_with_help(name, "a duration", Value::as_str, help, diagnostics)?;
        text_at(text.value, text.span, self.file).read(parse, diagnostics)
    }

    /// Reads a range such as `"2s..6s"`, or one duration for both ends.
    pub(super) fn durations(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<(Duration, Duration)>> {
        self.time(name, "2s", quantity::durations, diagnostics)
    }

    /// Like [`Section::durations`], but rejects zero.
    pub(super) fn positive_durations(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<(Duration, Duration)>> {
        let durations = self.durations(name, diagnostics)?;
        if durations.value.0.is_zero() {
            diagnostics.add(&durations.span, format!("`{name}` must be longer than nothing"));
            return None;
        }
        Some(durations)
    }

    /// Reads a signed duration as milliseconds.
    pub(super) fn shift_ms(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<i64>> {
        self.time(name, "-720h", expression::shift_ms, diagnostics)
    }

    /// Reads a duration that is not zero.
    pub(super) fn positive_duration(
        &self,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Spanned<Duration>> {
        let duration = self.duration(name, diagnostics)?;
        if duration.value.is_zero() {
            diagnostics.add(&duration.span, format!("`{name}` must be longer than nothing"));
            return None;
        }
        Some(duration)
    }

    /// Reads a required string. `example` is a valid value for the help.
    pub(super) fn needed_text(
        &self,
        name: &str,
        example: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Text> {
        self.require(name, &format!("\"{example}\""), diagnostics);
        self.text(name, diagnostics)
    }

    /// Reads a required duration that is not zero. `example` is a valid value for the help.
    pub(super) fn needed_duration(
        &self,
        name: &str,
        example: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Duration> {
        self.require(name, &format!("\"{example}\""), diagnostics);
        self.positive_duration(name, diagnostics).map(|duration| duration.value)
    }

    /// Reads an optional key with `read`. Returns `Some(None)` if the key is absent, and `None` if
    /// its value is wrong.
    pub(super) fn optional<T>(
        &self,
        read: impl Fn(&Section<'a>, &str, &mut Diagnostics) -> Option<T>,
        name: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Option<T>> {
        if self.has(name) { read(self, name, diagnostics).map(Some) } else { Some(None) }
    }

    pub(super) fn is_table(&self, name: &str) -> bool {
        self.table.get(name).is_some_and(toml_edit::Item::is_table_like)
    }

    /// Whether the key has this text as its value.
    pub(super) fn is(&self, name: &str, text: &str) -> bool {
        self.table.get(name).and_then(toml_edit::Item::as_str) == Some(text)
    }

    pub(super) fn is_array(&self, name: &str) -> bool {
        self.table.get(name).is_some_and(toml_edit::Item::is_array)
    }

    /// Reads the elements of an array.
    pub(super) fn array(
        &self,
        name: &str,
        expected: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Vec<&'a Value>> {
        Some(self.typed(name, expected, Value::as_array, diagnostics)?.value.iter().collect())
    }

    /// Reads a table or an inline table.
    pub(super) fn table(
        &self,
        name: &str,
        what: &str,
        diagnostics: &mut Diagnostics,
    ) -> Option<Section<'a>> {
        let item = self.table.get(name)?;
        let span = self.key_span(name, item);
        let Some(table) = item.as_table_like() else {
            let diagnostic = diagnostics.add(&span, format!("`{name}` must be a table"));
            if item.is_array_of_tables() {
                diagnostic.help(format!("write [{name}], once"));
            }
            return None;
        };

        let span = item.span().map_or(span, |own| first_line(own, self.file));
        Some(Section::new(table, what, span, self.file))
    }

    /// Reads an array of tables: `[[topic]]`, or `topic = [{ … }]`.
    pub(super) fn tables(&self, name: &str, diagnostics: &mut Diagnostics) -> Vec<Section<'a>> {
        let what = format!("[[{name}]]");
        let Some(item) = self.table.get(name) else { return Vec::new() };
        let key_span = self.key_span(name, item);
        let section = |table: &'a dyn TableLike, span: Option<Range<usize>>| {
            Section::new(
                table,
                &what,
                first_line(span.unwrap_or_else(|| key_span.clone()), self.file),
                self.file,
            )
        };

        if let Some(tables) = item.as_array_of_tables() {
            return tables.iter().map(|table| section(table, table.span())).collect();
        }
        let inline = item
            .as_array()
            .map(|array| array.iter().map(Value::as_inline_table).collect::<Option<Vec<_>>>());
        if let Some(Some(tables)) = inline {
            return tables.into_iter().map(|table| section(table, table.span())).collect();
        }

        diagnostics
            .add(&key_span, format!("`{name}` must be a list of tables"))
            .help(format!("write [[{name}]] with two brackets, once for each"));
        Vec::new()
    }

    /// Every key of a free table with its item, dotted keys joined: `min.insync.replicas = 2` is
    /// the same as `"min.insync.replicas" = 2`.
    pub(super) fn entries(&self) -> Vec<TableItem<'a>> {
        let mut entries = Vec::new();
        self.collect("", None, self.table, &mut entries);
        entries
    }

    /// Adds the keys of `table` to `entries`. Within a dotted key, `prefix` has the earlier parts,
    /// and `from` is the byte at which they begin.
    fn collect(
        &self,
        prefix: &str,
        from: Option<usize>,
        table: &'a dyn TableLike,
        entries: &mut Vec<TableItem<'a>>,
    ) {
        for (name, item) in table.iter() {
            let span =
                table.key(name).and_then(toml_edit::Key::span).unwrap_or_else(|| self.span.clone());
            let start = from.unwrap_or(span.start);
            let path = if prefix.is_empty() { name.to_owned() } else { format!("{prefix}.{name}") };
            match item.as_table_like().filter(|inner| inner.is_dotted()) {
                Some(inner) => self.collect(&path, Some(start), inner, entries),
                None => {
                    let span = start.min(span.start)..span.end;
                    let quoted = self
                        .file
                        .get(span.start..span.end)
                        .is_some_and(|raw| raw.len() == path.len() + 2);
                    let content_at = Some(if quoted { span.start + 1 } else { span.start });
                    entries.push(TableItem { key: Text { value: path, span, content_at }, item });
                }
            }
        }
    }

    pub(super) fn file(&self) -> &'a str {
        self.file
    }
}

impl<'a> TableItem<'a> {
    /// Returns the place of the value.
    pub(super) fn value_span(&self) -> Range<usize> {
        self.item.span().unwrap_or_else(|| self.key.span.clone())
    }
}

pub(super) fn text_at(text: &str, span: Range<usize>, file: &str) -> Text {
    // If the file has exactly the content between plain quotes, offsets in the value map to offsets
    // in the file.
    let is_verbatim = file.get(span.start + 1..span.end.saturating_sub(1)) == Some(text);
    let content_at = if is_verbatim { Some(span.start + 1) } else { None };
    Text { value: text.to_owned(), span, content_at }
}

/// A configuration value as Kafka's properties files would have it.
pub(super) fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.value().clone()),
        Value::Integer(number) => Some(number.value().to_string()),
        Value::Boolean(value) => Some(value.value().to_string()),
        Value::Float(number) => Some(number.value().to_string()),
        Value::Datetime(_) | Value::Array(_) | Value::InlineTable(_) => None,
    }
}

/// The first whole name that begins with a key. TOML reads `max.poll.records` as nested tables.
fn dotted_name(name: &str, item: &Item) -> String {
    let nested = item.as_table_like().filter(|table| table.is_dotted());
    match nested.and_then(|table| table.iter().next()) {
        Some((inner, item)) => format!("{name}.{}", dotted_name(inner, item)),
        None => name.to_owned(),
    }
}

pub(super) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::String(_) => "a string",
        Value::Integer(_) => "an integer",
        Value::Float(_) => "a float",
        Value::Boolean(_) => "a boolean",
        Value::Datetime(_) => "a date",
        Value::Array(_) => "an array",
        Value::InlineTable(_) => "a table",
    }
}

fn first_line(span: Range<usize>, file: &str) -> Range<usize> {
    let text = file.get(span.clone()).unwrap_or("");
    let length = text.find('\n').unwrap_or(text.len());
    span.start..span.start + text[..length].trim_end().len()
}
