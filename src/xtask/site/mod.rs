//! The sources of `cargo xtask site`: a start page, the documents, the playground and the lessons.
//!
//! mdBook turns the Markdown into pages with navigation and search, and copies the other files as
//! they are. Every address is relative, so that the site works below any path.

mod command;
mod documents;

use std::io::{self, Write as _};

use faultline_runner::table::IN_TURN;
use faultline_scenario::Shipped;
use faultline_teach::course::{self, Course};
use faultline_teach::homework;
use faultline_teach::playground::{self, PLAYGROUND, PlayRequest};
use flate2::Compression;
use flate2::write::GzEncoder;
use minijinja::{Environment, context};

pub use self::command::{BUILD_MODULE, MODULE, SiteArgs, site};

/// The sources of the site.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    pub shipped: Shipped,
    /// The simulator as a WebAssembly module. Without it, there is no playground.
    pub module: Option<&'a [u8]>,
}

/// The path and the content of a file.
pub type File = (String, Vec<u8>);

/// The name does not end in .gz, because some servers would then make the browser unpack the file,
/// and others would not.
const PACKED_MODULE: &str = "simulator.bin";

impl Site<'_> {
    /// # Errors
    /// If a document cannot be read, or a lesson cannot be played.
    pub fn files(&self) -> anyhow::Result<Vec<File>> {
        let mut files = self.documents()?;
        if let Some(module) = self.module {
            files.push(self.playground("playground", PLAYGROUND)?);
            for task in homework::SHIPPED {
                files.push(self.playground(task.name, task.text)?);
            }
            files.push((PACKED_MODULE.to_owned(), packed(module)?));
        }

        let navigation = self.navigation("../", "lessons")?;
        let site = course::Site { navigation: &navigation, has_playground: self.module.is_some() };
        for (name, text) in Course::of(self.shipped)?.pages(IN_TURN, Some(&site))? {
            files.push((format!("lessons/{name}"), text.into_bytes()));
        }
        Ok(files)
    }

    /// Renders the start page as Markdown. `contents` is the list of all documents.
    fn start(&self, contents: &str) -> anyhow::Result<File> {
        let values = context! { contents, has_playground => self.module.is_some() };
        let page = Environment::new().render_str(include_str!("start.md"), values)?;
        Ok(("index.md".to_owned(), page.into_bytes()))
    }

    fn playground(&self, name: &str, text: &str) -> anyhow::Result<File> {
        let request = PlayRequest { text: text.to_owned(), edit: None, at: None };
        let site = playground::Site {
            module: PACKED_MODULE,
            navigation: self.navigation("", "playground")?,
        };
        let first = playground::respond(name, "", &request);
        let page = playground::page(name, text, first, Some(&site))?;
        Ok((format!("{name}.html"), page.into_bytes()))
    }

    /// Renders the links to all parts of the site. `root` leads from the page to the top, and
    /// `here` is the page's part.
    fn navigation(&self, root: &str, here: &str) -> anyhow::Result<String> {
        render(
            include_str!("navigation.html"),
            context! { root, here, has_playground => self.module.is_some() },
        )
    }
}

fn render(template: &str, values: minijinja::Value) -> anyhow::Result<String> {
    let mut environment = Environment::new();
    environment.add_template("page.html", template)?;
    Ok(environment.get_template("page.html")?.render(values)?)
}

fn packed(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish()
}
