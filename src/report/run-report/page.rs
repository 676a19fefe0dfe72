//! The frame of every HTML page: the common styles, the header with the way home, and the footer
//! that says what the page was made from. A page has no date, so the same input gives the same
//! bytes.
//!
//! A template extends `page.html`, and fills its blocks `title`, `kind`, `nav`, `style` and `body`.
//! A report includes `cards.css` in its style.

pub use faultline_scenario::escape::shell_word as quote;
use minijinja::value::{Serde, Value};
use minijinja::{Environment, HtmlEscape, context};
use serde::Serialize;
use serde_json::json;

use crate::player::texts_of;
use crate::{Language, Text, modules, script};

/// The project's sign, without the namespace that a file needs.
pub const ICON: &str = include_str!("templates/icon.svg");

/// What a page was made from, and where it lies.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Origin {
    /// The scenario or the other input files.
    pub input: Text,
    /// For example `1 to 100`.
    pub seeds: Option<Text>,
    /// The command that makes the page again.
    pub command: Option<String>,
    pub neighbours: Option<Neighbours>,
}

/// The files that were written together with a page. Their paths are relative to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct Neighbours {
    /// The page that lists this one.
    pub home: Option<&'static str>,
    /// A picture among them, which is the only kind of file that a page on a disk can test for. If
    /// the picture is missing, the page was sent on alone, and it removes its links to other files.
    pub picture: &'static str,
}

impl Neighbours {
    /// Those of a page that no other page lists.
    pub const fn beside(picture: &'static str) -> Neighbours {
        Neighbours { home: None, picture }
    }
}

const STYLE: &str =
    concat!(include_str!("templates/palette.css"), include_str!("templates/page.css"));

/// Renders data as an element that a script can read.
pub fn embedded(id: &str, data: &impl Serialize) -> String {
    let json = serde_json::to_string(data).expect("the data have string keys and finite numbers");
    // In a script element, `</script>` ends the data, and `<!--` can hide that end.
    format!("{}{}</script>\n", data_tag(id), json.replace('<', "\\u003c"))
}

/// The tag with which [`embedded`] data begin.
pub(crate) fn data_tag(id: &str) -> String {
    format!("<script type=\"application/json\" id=\"{id}\">")
}

/// Lets a page in both languages open in this one, unless its address names another. With `None`,
/// it opens in the language that its reader has chosen last.
pub fn opening_in(language: Option<Language>, page: &str) -> String {
    let Some(language) = language else { return page.to_owned() };
    let tag = format!("<html lang=\"{}\" data-asked>", language.code());
    page.replacen("<html lang=\"en\">", &tag, 1)
}

/// Describes `count` seeds from `first` on.
pub fn seeds(first: u64, count: u64) -> Text {
    if count <= 1 {
        return Text::verbatim(first);
    }
    let last = first.wrapping_add(count - 1);
    Text::say("seed-range", json!({ "first": first.to_string(), "last": last.to_string() }))
}

/// Escapes a text, and marks its settings and whatever stands in backticks as code.
fn prose(text: &str) -> Value {
    let is_in_setting = |letter: char| letter.is_ascii_alphanumeric() || "._=-".contains(letter);

    let mut html = String::new();
    for (nth, part) in text.split('`').enumerate() {
        if nth % 2 == 1 {
            html += &format!("<code>{}</code>", HtmlEscape(part));
            continue;
        }

        for piece in part.split_inclusive(|letter| !is_in_setting(letter)) {
            let word = piece.trim_end_matches(|it: char| !it.is_ascii_alphanumeric());
            if word.starts_with(|it: char| it.is_ascii_lowercase()) && word.contains(['.', '=']) {
                html += &format!("<code>{word}</code>{}", HtmlEscape(&piece[word.len()..]));
            } else {
                html += &HtmlEscape(piece).to_string();
            }
        }
    }
    Value::from_safe_string(html)
}

/// Renders a template in the frame. If `values` has `site.navigation`, this HTML replaces the
/// header.
///
/// # Errors
/// Only if a built-in template is broken.
pub fn render(template: &str, origin: &Origin, values: Value) -> Result<String, minijinja::Error> {
    let mut environment = Environment::new();
    environment.add_filter("spaced", crate::phrases::spaced);
    environment.add_filter("prose", prose);
    environment.add_template("cards.css", include_str!("templates/cards.css"))?;
    environment.add_template("report.css", include_str!("templates/report.css"))?;
    environment.add_template("page.html", include_str!("templates/page.html"))?;
    environment.add_template("parts.html", include_str!("templates/parts.html"))?;
    let frame = context! {
        style => STYLE,
        script => script::link(modules!("script": language)),
        icon => ICON.trim_end(),
        version => env!("CARGO_PKG_VERSION"),
        origin => Value::from(Serde(origin)),
        input => Value::from(Serde(texts_of(&origin.input))),
        seeds => Value::from(Serde(origin.seeds.as_ref().map(texts_of))),
    };
    environment.add_global("frame", frame);
    environment.render_named_str("content.html", template, values)
}
