//! Renders Markdown as HTML, with an anchor for each heading.

use std::mem;

use pulldown_cmark::html::push_html;
use pulldown_cmark::{CowStr, Event, HeadingLevel, Options, Parser, Tag, TagEnd};

pub struct Html {
    /// The text of the first heading.
    pub title: String,
    /// The chapters: id and text of each heading below the title.
    pub chapters: Vec<(String, String)>,
    pub body: String,
}

/// `link` turns the target of a link into its address on the site. If it returns `None`, the link becomes plain text.
pub fn html(markdown: &str, link: impl Fn(&str) -> Option<String>) -> Html {
    let mut events: Vec<Event<'_>> = Vec::new();
    let (mut title, mut chapters) = (String::new(), Vec::new());
    let (mut heading_at, mut heading) = (None, String::new());
    let (mut is_linked, mut is_head) = (false, false);
    for mut event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        match &mut event {
            Event::Start(Tag::Heading { .. }) => heading_at = Some(events.len()),
            Event::Text(text) | Event::Code(text) if heading_at.is_some() => heading.push_str(text),
            Event::End(TagEnd::Heading(level)) => {
                let text = mem::take(&mut heading);
                let anchor = anchor(&text);
                if let Some(Event::Start(Tag::Heading { id, .. })) = heading_at.take().map(|at| &mut events[at]) {
                    *id = Some(CowStr::from(anchor.clone()));
                }
                match level {
                    HeadingLevel::H1 if title.is_empty() => title = text,
                    HeadingLevel::H2 => chapters.push((anchor, text)),
                    _ => {}
                }
            }
            Event::Start(Tag::Link { dest_url, .. }) => match link(dest_url) {
                Some(address) => (*dest_url, is_linked) = (address.into(), true),
                None => continue,
            },
            Event::End(TagEnd::Link) if !mem::take(&mut is_linked) => continue,
            // The name of a setting in the head of a table can be wrapped at its dots.
            Event::Start(Tag::TableHead) => is_head = true,
            Event::End(TagEnd::TableHead) => is_head = false,
            Event::Text(text) if is_head => {
                let parts = text.split_inclusive('.').map(|part| Event::Text(part.to_owned().into()));
                events.extend(parts.flat_map(|part| [part, Event::InlineHtml("<wbr>".into())]));
                continue;
            }
            // A wide table scrolls, and the page does not.
            Event::Start(Tag::Table(_)) => events.push(Event::Html("<div class=\"wide\">".into())),
            Event::End(TagEnd::Table) => {
                events.extend([event, Event::Html("</div>".into())]);
                continue;
            }
            _ => {}
        }
        events.push(event);
    }
    let mut body = String::new();
    push_html(&mut body, events.into_iter());
    Html { title, chapters, body }
}

/// Makes the anchor of a heading as GitHub does: `Top level` becomes `top-level`.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
    kept.flat_map(char::to_lowercase).map(|c| if c == ' ' { '-' } else { c }).collect()
}
