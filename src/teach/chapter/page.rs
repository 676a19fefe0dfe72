//! The page of chapters. It needs no other file, and draws the cluster with the player's picture.

use faultline_run_report::page::{self, Origin};
use faultline_run_report::player::{PICTURE_MODULES, Tab, Texts, picture_html};
use faultline_run_report::{Text, modules, script};
use faultline_scenario::escape::shell_word;
use minijinja::value::Serde;
use minijinja::{Value, context};
use serde::Serialize;

use super::{Chapter, Played};
use crate::course::Site;
use crate::lesson::homework_task;

/// Chapters, and the links to the lessons that follow them.
pub(crate) struct Page<'a> {
    pub title: Texts,
    pub chapters: Vec<(&'a Chapter, &'a Played)>,
    pub lessons: Vec<Link>,
    pub site: Option<&'a Site<'a>>,
}

#[derive(Serialize)]
pub(crate) struct Link {
    pub number: usize,
    pub name: String,
    pub title: Texts,
    /// The title of the subject that begins with this lesson.
    pub subject: Option<Texts>,
}

pub(crate) fn course_title() -> Texts {
    Texts::from([("en", "Pull the plug".to_owned()), ("zh", "拔下插头".to_owned())])
}

/// A page that opens chapter `number` of another one, in the language of its own address.
pub(crate) fn redirect(to: &str, number: usize) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <link rel=\"icon\" href=\"data:,\">\n<title>Chapter {number} · Faultline</title>\n\
         <script>location.replace('{to}' + location.search + '#{number}' \
         + location.hash.slice(1));</script>\n\
         <a href=\"{to}\">The chapters</a>\n</html>\n"
    )
}

impl Chapter {
    /// Renders a page that has only this chapter. A shipped one has a `number`.
    pub fn page(&self, played: &Played, number: Option<usize>) -> String {
        let name = &self.scenario.name;
        let argument = number.map_or_else(|| format!("{name}.toml"), |number| number.to_string());
        let page = Page {
            title: self.title.clone(),
            chapters: vec![(self, played)],
            lessons: Vec::new(),
            site: None,
        };

        page.render(&Origin {
            input: Text::verbatim(name),
            seeds: Some(page::seeds(self.scenario.seed, 1)),
            command: Some(format!("faultline learn {}", shell_word(&argument))),
            neighbours: None,
        })
    }
}

impl Page<'_> {
    pub fn render(&self, origin: &Origin) -> String {
        let played = Vec::from_iter(self.chapters.iter().map(|(_, played)| *played));
        let strips = played.iter().flat_map(|chapter| &chapter.strips);
        let tabs: Vec<Tab> = strips.flat_map(|strip| strip.tabs.clone()).collect();
        let json = serde_json::to_string(&played).expect("the data have string keys");

        let homework = self.chapters.iter().map(|(chapter, _)| chapter.homework.map(homework_task));
        let modules: &[(&str, &str)] =
            modules!("js": chapters reader narration scene strips list course);
        let progress: &[(&str, &str)] = modules!("../lesson/js": progress);

        let values = context! {
            is_bilingual => true,
            title => &self.title,
            style => include_str!("chapter.css"),
            picture => picture_html(&tabs),
            // Nothing in the data may end the element that holds them.
            chapters => json.replace("</", "<\\/"),
            phrases => include_str!("words.json"),
            homework => Vec::from_iter(homework),
            lessons => Value::from(Serde(&self.lessons)),
            site => self.site.map(|site| {
                context! { navigation => site.navigation, has_playground => site.has_playground }
            }),
            script => script::link(&[PICTURE_MODULES, progress, modules].concat()),
        };
        let template = concat!(include_str!("../install.html"), include_str!("chapter.html"));
        page::render(template, origin, values).expect("the template has what it needs")
    }
}
