//! Keeps a user's text from becoming syntax. Each medium has one function here.
//!
//! Names come from files that may be a stranger's, and Kafka allows any character in the name of a
//! group. JSON, the values of TOML, JUnit and the HTML templates need nothing from here, because
//! their libraries write them.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::LazyLock;

use itertools::Itertools as _;

/// Spells out control characters, so that a text stays on its line and cannot command a terminal.
/// The spelling is that of TOML and JSON, in which the user has written them.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }

    let mut shown = String::new();
    for letter in text.chars() {
        match letter {
            '\n' => shown += r"\n",
            '\r' => shown += r"\r",
            '\t' => shown += r"\t",
            _ if is_control(letter) => _ = write!(shown, r"\u{:04x}", u32::from(letter)),
            _ => shown.push(letter),
        }
    }
    Cow::Owned(shown)
}

/// As [`printable`], for a path.
pub fn printable_path(path: &Path) -> String {
    printable(&path.to_string_lossy()).into_owned()
}

/// Besides ASCII's and Latin-1's, these characters end a line, hide, reverse the text after them,
/// or may not occur in XML.
fn is_control(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{200b}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}'
        )
}

/// The same for a text that has its layout already. Its lines and tabs stay.
pub fn printable_lines(text: &str) -> String {
    let mut shown = String::new();
    for piece in text.split_inclusive(['\n', '\t']) {
        let content = piece.strip_suffix("\r\n").unwrap_or(piece.trim_end_matches(['\n', '\t']));
        shown += &printable(content);
        shown += &piece[content.len()..];
    }
    shown
}

/// Makes a text one line of comment in TOML, with its newline.
pub fn comment(text: &str) -> String {
    format!("# {}", printable(text)).trim_end().to_owned() + "\n"
}

/// Makes a text one word of a shell. Users paste the commands that we print.
pub fn shell_word(text: &str) -> String {
    // The library would also quote `acks=1`, which most of our commands have.
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_./=,:+@%".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }

    // Only these quotes of POSIX can spell out a control character.
    if text.contains(is_control) {
        return format!("$'{}'", text.as_bytes().escape_ascii());
    }
    shlex::try_quote(text).expect("NUL is a control character").into_owned()
}

/// Makes a text the content of an XML element, or of an attribute in double quotes.
pub fn xml(text: &str) -> String {
    html_escape::encode_double_quoted_attribute(&printable(text)).into_owned()
}

/// Makes a text plain words of Markdown, in a paragraph, a heading or the cell of a table. Only a
/// span in backticks keeps its meaning, because our sentences mark code in that way.
pub fn markdown(text: &str) -> String {
    let text = printable(text);
    let parts = Vec::from_iter(text.split('`'));

    let mut escaped = String::new();
    for (nth, part) in parts.iter().enumerate() {
        if nth == 0 {
            escaped += &markdown_words(part);
            continue;
        }

        // A span is safe if it is closed, no other touches it, and no table can split it.
        let opening = nth - (1 - nth % 2);
        let is_code = opening + 1 < parts.len()
            && !parts[opening].is_empty()
            && !parts[opening].contains('|')
            && (opening == 1 || !parts[opening - 1].is_empty());
        escaped += if is_code { "`" } else { r"\`" };
        if is_code && nth == opening {
            escaped += part;
        } else {
            escaped += &markdown_words(part);
        }
    }

    // These begin a block at the start of a line.
    if escaped.starts_with(['#', '-', '+', '=']) {
        escaped.insert(0, '\\');
    }
    escaped
}

/// CommonMark takes any punctuation after a backslash as text.
fn markdown_words(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            '&' => escaped += "&amp;",
            '\\' | '*' | '_' | '[' | '|' | '~' => escaped.extend(['\\', letter]),
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Makes lines a block of Markdown. Its fence is longer than any that they contain.
pub fn markdown_block(lines: &str) -> String {
    let longest = lines.split(|letter| letter != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(3.max(longest + 1));

    let mut block = format!("{fence}text\n");
    for line in lines.lines() {
        let _ = writeln!(block, "{}", printable(line));
    }
    block + &fence
}

/// Makes texts the cells of one row of CSV (RFC 4180), without the end of its line. No cell can
/// become a formula.
pub fn csv_row(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    cells.into_iter().map(|text| csv_cell(text.as_ref())).join(",")
}

fn csv_cell(text: &str) -> String {
    // Some spreadsheets also split lines at semicolons, whatever the quotes say.
    let mut cell = text.replace(|letter| is_control(letter) || letter == ';', "\u{fffd}");
    if cell.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) {
        cell.insert(0, '\'');
    }

    static WRITER: LazyLock<csv_core::Writer> = LazyLock::new(csv_core::Writer::new);
    if !WRITER.should_quote(cell.as_bytes()) {
        return cell;
    }
    let mut doubled = vec![0; 2 * cell.len()];
    let (_, _, length) = csv_core::quote(cell.as_bytes(), &mut doubled, b'"', b'"', true);
    format!("\"{}\"", String::from_utf8_lossy(&doubled[..length]))
}

/// Makes a text the name of one file or folder, so that it cannot choose another place.
pub fn file_name(text: &str) -> String {
    if text.chars().all(|letter| letter == '.') {
        return "_".repeat(text.len().max(1));
    }
    text.replace(|letter| is_control(letter) || matches!(letter, '/' | '\\'), "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    const AWKWARD: &str = "a b;$(c) 'd' \"e\" \\ <f>]]> é\u{1b}[2J\n\u{9b}\u{202e}!";

    #[test]
    fn a_printable_text_is_one_line_and_spelled_as_in_json() {
        let text = "rm 'é'\r\n\u{1b}[2K\u{9b}\u{202e}true";
        assert_eq!(printable(text), r"rm 'é'\r\n\u001b[2K\u009b\u202etrue");
        let read: String = serde_json::from_str(&format!("\"{}\"", printable(text))).unwrap();
        assert_eq!(read, text);
        assert_eq!(printable_lines("a\r\n\tb\r\u{1b}\n"), "a\r\n\tb\\r\\u001b\n");
    }

    #[test]
    fn a_shell_reads_a_word_as_it_was() {
        for text in [AWKWARD, "", "acks=1,a=b", "it's *", "a\\b $HOME `c`", "~", "#a"] {
            let line = format!("printf '<%s>' {}", shell_word(text));
            let shell = std::process::Command::new("bash").args(["-c", &line]).output().unwrap();
            assert_eq!(String::from_utf8(shell.stdout).unwrap(), format!("<{text}>"));
            assert_eq!(printable(&line), line);
        }
        assert_eq!(shell_word("acks=1,a=b"), "acks=1,a=b");
    }

    #[test]
    fn xml_has_no_markup_and_no_control_character() {
        assert_eq!(xml("<a b=\"c\">&]]>\u{1b}"), r"&lt;a b=&quot;c&quot;&gt;&amp;]]&gt;\u001b");
    }

    #[test]
    fn markdown_keeps_only_code_that_is_closed() {
        for (text, expected) in [
            ("Set `a_b<1` *now*", r"Set `a_b<1` \*now\*"),
            ("`a` and `b`", "`a` and `b`"),
            ("<b>[a](b)|\n", r"&lt;b&gt;\[a](b)\|\\n"),
            ("`<b>", r"\`&lt;b&gt;"),
            ("``<b>`c`", r"\`\`&lt;b&gt;`c`"),
            ("`a``<b>`", r"`a`\`&lt;b&gt;\`"),
            ("`a|<b>`", r"\`a\|&lt;b&gt;\`"),
            (r"\`<b>`", r"\\`<b>`"),
            ("# a", r"\# a"),
        ] {
            assert_eq!(markdown(text), expected);
        }
    }

    #[test]
    fn a_block_cannot_be_closed_from_within() {
        assert_eq!(markdown_block("a\n"), "```text\na\n```");
        assert_eq!(markdown_block("```\n<b>\u{1b}\n"), "````text\n```\n<b>\\u001b\n````");
    }

    #[test]
    fn a_cell_stays_one_cell_of_text() {
        let row = csv_row(["a,\"b\"", "=1;\n2", "", "c"]);
        assert_eq!(row, "\"a,\"\"b\"\"\",'=1\u{fffd}\u{fffd}2,,c");
    }

    #[test]
    fn a_file_name_is_one_step_down() {
        let names = ["..", ".", "", "../a", "/a\n", "a b.c"].map(file_name);
        assert_eq!(names, ["__", "_", "_", ".._a", "_a_", "a b.c"]);
    }
}
