//! `faultline play`: a cluster to break with the mouse, on a page that this process serves to its
//! own machine.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use faultline_run_report::http::{self, HTML, HttpRequest, HttpResponse, JSON, TEXT};
use faultline_run_report::page::opening_in;
use faultline_scenario::{Shipped, Source};
use faultline_teach::homework::{self, Homework};
use faultline_teach::playground::{self, Edit, Outcome, PLAYGROUND, PlayRequest, PlayResponse};

use super::{Choice, Exit, HumanOrJson, asked_language, inform, open_page, print};

/// Break a cluster in your browser, and watch its records.
///
/// Opens a page in the browser. Select a moment, then a broker or a connection, and crash it, cut
/// it off or slow it down. Every click adds a line to a scenario, which the page shows, and the run
/// is computed again from its beginning. So you can undo a click, change the past, try another
/// setting under the same faults, and save the scenario for `faultline run`. The page also has
/// five challenges. Only this machine can reach it. Ctrl-C ends it.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  faultline play                                   three brokers, a producer and a consumer
  faultline play leader-power-loss                 a shipped scenario
  faultline play 1a-keep-orders                    homework, which the page checks
  faultline play mine.toml                         one of your own; the page does not change the
                                                   file
  faultline play 'http://127.0.0.1:4711/#…'        the run in a link that somebody sent you")]
pub struct PlayArgs {
    /// The scenario to begin with: a file, the name of a shipped one, or the address of a
    /// playground.
    #[arg(value_name = "SCENARIO|LINK")]
    scenario: Option<PathBuf>,
    #[command(flatten)]
    choice: Choice,
    /// With json, the address of the page is printed on stdout, and no browser is opened.
    #[arg(long, value_enum, default_value_t = HumanOrJson::Human)]
    format: HumanOrJson,
    /// Port of the page on 127.0.0.1 [default: a free one]
    #[arg(long, value_name = "PORT", default_value_t = 0, hide_default_value = true)]
    port: u16,
}

pub fn play(args: &PlayArgs, shipped: Shipped) -> anyhow::Result<Exit> {
    // The sender's port means nothing here. The page reads the language after `?`, and the
    // scenario after `#`.
    let link =
        args.scenario.as_ref().and_then(|path| path.to_str()).filter(|text| text.contains("://"));
    let fragment = match link {
        Some(link) => {
            let start = link.find('#').context("this link holds no scenario")?;
            &link[link[..start].find('?').unwrap_or(start)..]
        }
        None => "",
    };
    let (name, file, source) = match &args.scenario {
        Some(path) if link.is_none() => read(path, shipped)?,
        _ => ("playground".to_owned(), String::new(), PLAYGROUND.to_owned()),
    };

    let scenario = faultline_scenario::parse(&name, &file, &source)?;
    let is_homework = Homework::parse(&file, &source)?.is_some();
    let is_chosen = !args.choice.options().is_empty();
    anyhow::ensure!(!is_chosen || link.is_none(), "a link has its own settings, variant and seed");
    // An answer must keep every key of the teacher's file, even one that has no effect.
    let (text, scenario) = if is_homework && args.choice.set.is_empty() {
        (source.clone(), scenario)
    } else {
        super::choice::change(source.clone(), scenario, &args.choice.set)?
    };
    let fragment = if args.choice.variant.is_empty() {
        fragment.to_owned()
    } else {
        let variant = args.choice.only_variant(&scenario)?;
        format!("#{}/2s", scenario.variants[variant].label())
    };

    let (listener, address) = http::listen(args.port)?;
    let address = address + &fragment;
    let edit =
        args.choice.seed.map(|seed| Edit::Set { key: "seed".to_owned(), value: seed.into() });
    let first = playground::respond(&name, &file, &PlayRequest { text, edit, at: None });
    if let Outcome::Mistakes { text, .. } = &first.result {
        anyhow::bail!("{text}");
    }

    let site = Site { name, file, source, first };
    inform(&format!("playground: {address}\nstop with Ctrl-C"));
    if args.format == HumanOrJson::Json {
        print(&format!("{}\n", serde_json::json!({ "address": address })))?;
    } else if io::stdout().is_terminal() {
        open_page(Path::new(&address));
    }
    http::serve(&listener, |request| site.respond(request));
    Ok(Exit::AsExpected)
}

/// The name, the file and the text of a scenario or of homework. A shipped one has no file.
fn read(path: &Path, shipped: Shipped) -> anyhow::Result<(String, String, String)> {
    let source = match path.to_str().and_then(homework::shipped) {
        Some(homework) => Source::Shipped(homework),
        None => shipped.find(path)?,
    };

    match source {
        Source::Shipped(scenario) => {
            Ok((scenario.name.to_owned(), String::new(), scenario.text.to_owned()))
        }
        Source::File(path) => {
            let text = faultline_scenario::read_text(&path)
                .with_context(|| format!("cannot read {}", path.display()))?;
            let stem = path.file_stem().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
            Ok((stem, path.display().to_string(), text))
        }
    }
}

/// The content of the page.
struct Site {
    name: String,
    /// The scenario's file. Paths in the scenario are relative to it.
    file: String,
    /// The text of that file, without the changes of options.
    source: String,
    first: PlayResponse,
}

impl Site {
    fn respond(&self, request: &HttpRequest) -> HttpResponse {
        match request.route() {
            ("GET", "/") => {
                match playground::page(&self.name, &self.source, self.first.clone(), None) {
                    Ok(page) => ("200 OK", HTML, opening_in(asked_language(), &page)),
                    Err(error) => ("500 Internal Server Error", TEXT, error.to_string()),
                }
            }
            ("POST", "/run") => {
                match playground::respond_in_json(&self.name, &self.file, &request.body) {
                    Ok(json) => ("200 OK", JSON, json),
                    Err(error) => ("400 Bad Request", TEXT, error.to_string()),
                }
            }
            _ => ("404 Not Found", TEXT, "there is only one page".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site() -> Site {
        let first = playground::respond(
            "playground",
            "",
            &PlayRequest { text: PLAYGROUND.to_owned(), edit: None, at: None },
        );
        Site {
            name: "playground".to_owned(),
            file: String::new(),
            source: PLAYGROUND.to_owned(),
            first,
        }
    }

    fn status(site: &Site, request: &str) -> &'static str {
        http::respond(request.as_bytes(), 80, |request| site.respond(request))
            .expect("it is complete")
            .0
    }

    #[test]
    fn only_the_page_itself_gets_a_response() {
        let site = site();
        let json = "Content-Type: application/json\r\nContent-Length: 11\r\n\r\n{\"text\":\"\"}";
        assert_eq!(status(&site, "GET / HTTP/1.1\r\nHost: 127.0.0.1:80\r\n\r\n"), "200 OK");
        assert_eq!(
            status(&site, &format!("POST /run HTTP/1.1\r\nhost: localhost:80\r\n{json}")),
            "200 OK"
        );
        assert_eq!(
            status(&site, "GET / HTTP/1.1\r\nHost: example.com:80\r\n\r\n"),
            "403 Forbidden"
        );
        assert_eq!(
            status(&site, &format!("POST /run HTTP/1.1\r\nHost: example.com\r\n{json}")),
            "403 Forbidden"
        );
        // A form on another site can send this request.
        let form = "POST /run HTTP/1.1\r\nHost: 127.0.0.1:80\r\nContent-Type: text/plain\r\n\r\n";
        assert_eq!(status(&site, form), "415 Unsupported Media Type");
        assert_eq!(
            status(&site, "GET /etc/passwd HTTP/1.1\r\nHost: 127.0.0.1:80\r\n\r\n"),
            "404 Not Found"
        );
        assert_eq!(
            status(&site, "POST /run HTTP/1.1\r\nContent-Length: 9999999\r\n\r\n"),
            "413 Content Too Large"
        );
        assert_eq!(status(&site, "GET / HTTP/1.1\r\n"), "400 Bad Request");
        assert_eq!(status(&site, "GET /?lang=zh HTTP/1.1\nHOST:  localhost:80 \n\n"), "200 OK");
        assert_eq!(status(&site, "GET / HTTP/1.1\r\n\r\n"), "403 Forbidden");
        for header in ["Content-Length: -1".to_owned(), format!("X: {}", "x".repeat(64 << 10))] {
            let request = format!("GET / HTTP/1.1\r\nHost: localhost:80\r\n{header}\r\n\r\n");
            assert_eq!(status(&site, &request), "400 Bad Request");
        }
    }
}
