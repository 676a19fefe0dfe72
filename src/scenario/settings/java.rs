//! Splits a properties file into keys and values, as `java.util.Properties.load` does.
//!
//! The crate `java-properties` 2.0 does not fit. It rejects `C:\users` in a comment and a pair of
//! `\u` escapes, and drops a last line that ends in a backslash. It also does not tell `key=` from
//! a line that is no setting at all.

use std::collections::BTreeSet;

use super::spellings::is_librdkafkas;
use super::{Property, Refusal};

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];
const SEPARATORS: [char; 2] = ['=', ':'];

/// Returns the entries of a file. The last value of a key wins. A value has no blanks at its ends,
/// because Kafka removes those (`ConfigDef.parseType`).
///
/// # Errors
/// Java accepts any text without a malformed `\u`. This also refuses a line that has no key, and
/// the nesting of YAML.
pub fn parse(text: &str) -> Result<Vec<Property>, Refusal> {
    let mut entries = Vec::new();
    for (line, whole) in logical_lines(text) {
        entries.push(entry(line, &whole)?);
    }

    // Java reads no file of librdkafka, so a backslash in its paths and passwords is no escape.
    let has_escapes = !entries.iter().any(|entry| is_librdkafkas(&entry.key));
    for entry in &mut entries {
        if has_escapes {
            entry.value = unescaped(entry.line, &entry.value)?;
        }
        entry.value = entry.value.trim().to_owned();
    }

    let mut keys = BTreeSet::new();
    entries.reverse();
    entries.retain(|entry| keys.insert(entry.key.clone()));
    entries.reverse();
    Ok(entries)
}

/// Gives a text with the line ends of any system those of Unix.
pub fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns the text of each entry with the number of its first line, and leaves out comments.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    let mut unfinished = None;
    for (number, line) in (1..).zip(with_line_feeds(text).lines()) {
        let line = line.trim_start_matches(BLANKS);
        if unfinished.is_none() && line.starts_with(['#', '!']) {
            continue;
        }

        let (first, mut whole) = unfinished.take().unwrap_or((number, String::new()));
        // Two backslashes stand for one, so only an odd number of them continues the line.
        let backslashes = line.len() - line.trim_end_matches('\\').len();
        let is_continued = backslashes % 2 == 1;
        whole += &line[..line.len() - usize::from(is_continued)];

        if whole.trim().is_empty() {
            continue;
        }
        if is_continued {
            unfinished = Some((first, whole));
        } else {
            lines.push((first, whole));
        }
    }
    lines.extend(unfinished);
    lines
}

/// Splits a logical line. The value keeps its escapes.
fn entry(line: usize, whole: &str) -> Result<Property, Refusal> {
    let refusal = || Refusal::new(line, "expected `key=value`, as in a properties file");

    // A key with an escaped separator ends in a backslash here, and so is refused.
    let whole = whole.trim_end_matches(BLANKS);
    let end = whole.find(|c| SEPARATORS.contains(&c) || BLANKS.contains(&c));
    let (key, rest) = whole.split_at(end.ok_or_else(refusal)?);
    if key.ends_with('\\') {
        return Err(refusal());
    }

    let key = unescaped(line, key)?;
    let is_key = key.starts_with(|first: char| first.is_ascii_alphabetic())
        && key.chars().all(|c| {
            c.is_ascii_alphanumeric() || "._-[]".contains(c) || (c == '>' && key.contains("->"))
        });

    // A blank only counts as a separator after something that looks like a key of Kafka.
    let value = rest.trim_start_matches(BLANKS).strip_prefix(SEPARATORS);
    let looks_like_kafka =
        key.contains('.') || ["acks", "retries", "clusters", "topics", "groups"].contains(&&*key);
    let has_value = value.is_some() || (!rest.is_empty() && looks_like_kafka);
    if !is_key || !has_value || rest == ":" {
        return Err(refusal());
    }
    Ok(Property { line, key, value: value.unwrap_or(rest).to_owned() })
}

/// Replaces `\t`, `\n`, `\r`, `\f` and `\uXXXX`, and drops the backslash before anything else.
fn unescaped(line: usize, text: &str) -> Result<String, Refusal> {
    // Two `\u` may be the halves of one character.
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(next) = chars.next() {
        let plain = match next {
            '\\' => match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some('u') => {
                    units.push(code_unit(line, &mut chars)?);
                    continue;
                }
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Ok(String::from_utf16_lossy(&units))
}

/// Reads the four digits after a `\u`.
fn code_unit(line: usize, chars: &mut std::str::Chars<'_>) -> Result<u16, Refusal> {
    let mut unit = 0;
    for _ in 0..4 {
        let Some(digit) = chars.next().and_then(|digit| digit.to_digit(16)) else {
            let message = "`\\u` needs four hexadecimal digits, so Java rejects this file. In a \
                           path, write `\\\\` or `/` for each backslash";
            return Err(Refusal::new(line, message));
        };
        unit = unit * 16 + digit as u16;
    }
    Ok(unit)
}
