//! The shipped lessons as one folder of pages. Its first page has the chapters, and links to the
//! other lessons, which share one player.

use faultline_run_report::Text;
use faultline_run_report::page::{ICON, Neighbours, Origin};
use faultline_run_report::player::{SHARED_FILE, Texts, shared_script};
use faultline_runner::table::Pool;
use faultline_scenario::{Shipped, ShippedScenario};
use serde_json::json;

use crate::chapter::page::{self, Link, Page};
use crate::chapter::{Chapter, Played};
use crate::lesson::{Lesson, LessonError, Place};

pub const INDEX: &str = "index.html";
const PICTURE: &str = "faultline.svg";
/// A lesson leads back to the list of lessons, which follows the chapters.
pub(crate) const NEIGHBOURS: Neighbours =
    Neighbours { home: Some("index.html#more"), picture: PICTURE };

/// The shipped lessons. They are numbered from 1, and the chapters come first.
pub struct Course {
    pub chapters: Vec<Chapter>,
    pub lessons: Vec<Lesson>,
    /// The files of both, in their order.
    pub files: Vec<&'static ShippedScenario>,
}

/// What a list says about a chapter or a lesson.
pub struct Entry<'a> {
    pub title: &'a Texts,
    /// The title of the subject that begins here.
    pub subject: Option<Texts>,
    pub homework: Option<&'static ShippedScenario>,
}

/// What a web site adds to the pages.
pub struct Site<'a> {
    /// Links to its other pages, as HTML.
    pub navigation: &'a str,
    /// Whether the folder above has the playground, and a page for each homework.
    pub has_playground: bool,
}

impl Course {
    /// # Errors
    /// If a lesson cannot be read.
    pub fn of(shipped: Shipped) -> Result<Course, LessonError> {
        let files = Vec::from_iter(shipped.scenarios.iter().filter(|it| it.folder == "lessons"));
        let (chapters, lessons) =
            files.split_at(files.partition_point(|it| Chapter::is_in(it.text)));

        Ok(Course {
            chapters: chapters
                .iter()
                .map(|it| Chapter::parse(it.name, it.text))
                .collect::<Result<_, _>>()?,
            lessons: lessons
                .iter()
                .map(|it| Lesson::parse(it.name, it.text))
                .collect::<Result<_, _>>()?,
            files,
        })
    }

    /// An entry for each of [`Course::files`].
    pub fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::new();
        for Chapter { title, homework, .. } in &self.chapters {
            let subject = if entries.is_empty() { Some(page::course_title()) } else { None };
            entries.push(Entry { title, subject, homework: *homework });
        }
        for Lesson { title, subject, homework, .. } in &self.lessons {
            entries.push(Entry { title, subject: subject.clone(), homework: *homework });
        }
        entries
    }

    /// Returns the name and the text of each file of the folder.
    ///
    /// # Errors
    /// If a lesson cannot be played.
    pub fn pages(
        &self,
        pool: Pool<'_>,
        site: Option<&Site<'_>>,
    ) -> Result<Vec<(String, String)>, LessonError> {
        let played = self.chapters.iter().map(|it| it.play(pool)).collect::<Result<Vec<_>, _>>()?;
        let mut files = vec![(INDEX.to_owned(), self.index(&played, site))];

        // A chapter has an address like any lesson, which leads to its place on the first page.
        for (number, chapter) in (1..).zip(&played) {
            files.push((format!("{}.html", chapter.name), page::redirect(INDEX, number)));
        }
        for (index, lesson) in (self.chapters.len()..).zip(&self.lessons) {
            let place = self.place(index, lesson, site);
            let page =
                lesson.page(&lesson.play()?, Some((index + 1, self.files.len())), Some(&place));
            files.push((format!("{}.html", lesson.scenario.name), page));
        }

        let icon = ICON.replace("<svg", "<svg xmlns=\"http://www.w3.org/2000/svg\"");
        files.push((PICTURE.to_owned(), icon));
        files.push((SHARED_FILE.to_owned(), shared_script()));
        Ok(files)
    }

    fn index(&self, played: &[Played], site: Option<&Site<'_>>) -> String {
        let link = |(number, lesson): (usize, &Lesson)| Link {
            number,
            name: lesson.scenario.name.clone(),
            title: lesson.title.clone(),
            subject: lesson.subject.clone(),
        };
        let page = Page {
            title: page::course_title(),
            chapters: self.chapters.iter().zip(played).collect(),
            lessons: (self.chapters.len() + 1..).zip(&self.lessons).map(link).collect(),
            site,
        };

        page.render(&Origin {
            input: Text::say("origin-lessons", json!({ "amount": self.files.len() })),
            seeds: None,
            command: Some("faultline learn --out lessons".to_owned()),
            neighbours: Some(Neighbours::beside(PICTURE)),
        })
    }

    /// The links of the lesson with this index among all files.
    fn place(&self, index: usize, lesson: &Lesson, site: Option<&Site<'_>>) -> Place {
        let entries = self.entries();
        let link = |index: usize| {
            Some((format!("{}.html", self.files.get(index)?.name), entries[index].title.clone()))
        };
        let mut place = Place {
            previous: index.checked_sub(1).and_then(link),
            next: link(index + 1),
            ..Place::default()
        };

        let Some(site) = site else { return place };
        site.navigation.clone_into(&mut place.navigation);
        if site.has_playground {
            let address = crate::playground::address(self.files[index].text);
            place.playground = Some(format!("../playground.html{address}"));
            place.homework = lesson.homework.map(|task| format!("../{}.html", task.name));
        }
        place
    }
}
