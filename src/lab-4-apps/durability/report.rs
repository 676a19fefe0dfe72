//! The files of the durability report, and its summary for the terminal.

use std::fmt::Write as _;

use faultline_protocol::TopicPartition;
use faultline_report::chart::{Course, Finding, Grid, GridRow, Picture, Tile, counted, duration, number};
use faultline_report::page::{self, Neighbours, Origin};
use faultline_report::{Look, RunReport, Share, wrap};
use faultline_runner::run::run_one;
use faultline_scenario::{parse, render};
use minijinja::value::Serde;
use minijinja::{Environment, Value, context};
use serde::Serialize;

use super::figures::Figures;
use super::order::CHANCE;
use super::{CLASSES, Cell, Inversion, Plan, Results, SETTINGS, Timing, class, label, search};

const METHOD: &str = "Faults last up to 30 s, and pauses are medians. A run puts the fault at a random moment, the \
    same one for every setting. A schedule of the search aims it at a dangerous moment. \"No loss found\" is no proof.";
const OTHER_PARTITIONS: &str = "Leader and followers are those of the first producer's partition 0. The same brokers \
    can lead other partitions, and their losses count too.";
/// The most cells in the wrong order that a report names.
const INVERSIONS_MAX: usize = 3;

/// The results, with the cluster that they were measured on.
pub struct Durability<'a> {
    pub plan: &'a Plan,
    pub results: &'a Results,
}

/// One row of the tables in the pages.
#[derive(Serialize)]
struct Row {
    heading: &'static str,
    drawn: &'static str,
    cells: Vec<Entry>,
}

#[derive(Serialize)]
struct Entry {
    can_lose: bool,
    /// The scenario that shows the loss.
    file: Option<String>,
    schedules: u32,
    /// The share of runs with a loss, its interval, the amounts, and the shares under other timings.
    how_often: Vec<String>,
}

/// A loss that the pages explain.
#[derive(Serialize)]
struct Loss {
    name: String,
    claim: String,
    lines: Vec<String>,
    title: String,
    html: String,
    #[serde(skip)]
    svg: String,
}

fn share(gone: impl ExactSizeIterator<Item = u64>) -> Share {
    let runs = gone.len() as u64;
    Share::of(gone.filter(|gone| *gone > 0).count() as u64, runs)
}

impl Cell {
    /// The stem of its files.
    pub fn name(&self) -> String {
        format!("{}-{}", self.incident, self.setting)
    }

    fn schedules(&self) -> u32 {
        self.search.as_ref().map_or(0, |search| search.schedules)
    }

    pub(super) fn figures(&self) -> Figures {
        Figures::of(&self.runs)
    }

    /// The shares under the other timings that were tried.
    fn other_shares(&self) -> impl Iterator<Item = (&'static str, Share)> {
        let tried = [("calm", &self.calm), ("busy", &self.busy)].into_iter().filter(|(_, gone)| !gone.is_empty());
        tried.map(|(name, gone)| (name, share(gone.iter().copied())))
    }

    fn tile(&self) -> Tile {
        let tile = self.figures().tile();
        let moved = self.other_shares().map(|(_, share)| share).filter(|share| share.hits != tile.share.hits);
        Tile {
            finding: if self.can_lose() { Finding::CanLose } else { Finding::NoLoss(self.schedules()) },
            other_timings: moved.map(|share| share.hits as f64 / share.runs as f64).collect(),
            ..tile
        }
    }

    fn entry(&self) -> Entry {
        let Figures { share, most_lost, .. } = self.figures();
        let mut how_often = vec![format!("{} runs ({})", share.text(), share.interval_text())];
        how_often.extend((most_lost > 0).then(|| format!("up to {}", counted(most_lost, "record"))));
        how_often.extend(self.other_shares().map(|(name, share)| format!("{name}: {}", share.text())));
        let file = self.can_lose().then(|| format!("losses/{}.toml", self.name()));
        Entry { can_lose: self.can_lose(), file, schedules: self.schedules(), how_often }
    }
}

impl Durability<'_> {
    /// The cells of each incident. The ordinary day is left out.
    fn rows(&self) -> impl Iterator<Item = (&'static search::Class, &[Cell])> {
        CLASSES.iter().zip(self.results.cells.chunks(SETTINGS.len()).skip(1))
    }

    fn title(&self) -> String {
        let [zero, one, all, min_isr, flush] =
            [0, 1, 2, 3, 4].map(|setting| match self.rows().filter(|(_, cells)| cells[setting].can_lose()).count() {
                0 => "none".to_owned(),
                count => count.to_string(),
            });
        format!(
            "Records were lost in {zero} of {} incidents with acks=0, in {one} with acks=1, and in {all} with \
             acks=all. Adding min.insync.replicas=2 leaves {min_isr}, and adding flush.messages=1 leaves {flush}.",
            CLASSES.len()
        )
    }

    fn cluster(&self) -> String {
        let variant = &self.plan.base.variants[0];
        let rates =
            Vec::from_iter(variant.producers().filter_map(|(_, load, _)| Some(load.rate?.records_per_second())));
        let linger = variant.producers().next().map(|(.., config)| config.linger.as_millis());
        // These two settings change cells of the table, and older clusters often differ from the defaults in them.
        let config = &variant.cluster.config;
        let is_unclean = variant.topics[0].effective_config(config).unclean_leader_election_enable;
        let [elr, unclean] =
            [config.eligible_leader_replicas_version > 0, is_unclean].map(|is_on| if is_on { "on" } else { "off" });
        format!(
            "Simulated Kafka {}: {} brokers, 3 replicas, eligible leader replicas {elr}, unclean elections {unclean}, \
             {} records/s from {} with linger.ms={}. Assumed: {}.",
            self.plan.kafka,
            variant.cluster.brokers,
            number(rates.iter().sum::<f64>().round() as u64),
            counted(rates.len() as u64, "producer"),
            linger.unwrap_or(0),
            self.plan.base.assumed(),
        )
    }

    /// The notes that every form of the report needs: cells in the wrong order, bugs, and runs that did not finish.
    fn remarks(&self) -> Vec<String> {
        let cells = &self.results.cells;
        let mut sentences: Vec<String> = Inversion::all(cells).iter().map(Inversion::sentence).collect();
        if sentences.is_empty() {
            sentences.push(CHANCE.to_owned());
        } else if sentences.len() > INVERSIONS_MAX {
            let more = sentences.split_off(INVERSIONS_MAX).len();
            sentences.push(format!("{more} more pairs of cells are in the wrong order."));
        }
        let bugs = cells.iter().filter(|cell| cell.runs.iter().any(|run| run.is_bug));
        let bugs = bugs.map(|cell| format!("A bug of this release lost records in {}.", cell.name()));
        let unfinished: u64 = cells.iter().map(|cell| cell.unfinished).sum();
        let unfinished =
            (unfinished > 0).then(|| format!("{} did not finish, and do not count.", counted(unfinished, "run")));
        let partitions: i64 = self.plan.base.variants[0].topics.iter().map(|topic| i64::from(topic.partitions)).sum();
        sentences.extend((partitions > 1).then(|| OTHER_PARTITIONS.to_owned()));
        sentences.into_iter().chain(bugs).chain(unfinished).collect()
    }

    pub fn picture(&self) -> Picture {
        let cells = &self.results.cells;
        let mut notes = vec![METHOD.to_owned()];
        let is_rare = |cell: &Cell| cell.can_lose() && cell.runs.iter().all(|run| run.lost == 0);
        let rare = self.rows().filter(|(_, cells)| cells.iter().any(is_rare));
        notes.extend(rare.map(|(class, _)| format!("The search for \"{}\": {}", class.heading, class.drawn)));
        if cells.iter().any(|cell| cell.other_shares().next().is_some()) {
            let [calm, busy] = self.plan.other_timings();
            notes.push(format!("Other timings are calm ({calm}) and busy ({busy})."));
        }
        let heading = |setting: usize| match SETTINGS[setting].0 {
            "acks-all" => [label(setting), vec!["(defaults since 3.0)".to_owned()]].concat(),
            _ => label(setting),
        };
        let row = |(class, cells): (&search::Class, &[Cell])| GridRow {
            incident: class.heading.to_owned(),
            tiles: cells.iter().map(Cell::tile).collect(),
        };
        let grid = Grid {
            title: self.title(),
            subtitle: self.cluster().replace(" Assumed", "\nAssumed"),
            settings: (0..SETTINGS.len()).map(heading).collect(),
            latencies: cells[..SETTINGS.len()].iter().map(|cell| cell.figures().latency()).collect(),
            rows: self.rows().map(row).collect(),
            notes: [notes, self.remarks()].concat(),
        };
        grid.draw()
    }

    /// The file of a scenario in which a cell loses records. If the search has missed the loss, it is a whole run.
    fn scenario(&self, index: usize) -> Option<String> {
        let cell = &self.results.cells[index];
        cell.search.as_ref()?.smallest.clone().or_else(|| {
            let first = |gone: &[u64]| gone.iter().position(|gone| *gone > 0).map(|place| place as u64 + 1);
            let assumed = cell.runs.iter().find(|run| run.lost > 0).map(|run| (Timing::Assumed, run.seed));
            let (timing, seed) = assumed.or(first(&cell.busy).map(|seed| (Timing::Busy, seed)))?;
            Some(render(&faultline_scenario::Scenario { seed, ..self.plan.scenario(index, timing) }, &[]))
        })
    }

    /// Explains one loss of each setting between acks=1 and the strictest. It prefers a loss that the next setting
    /// avoids.
    fn losses(&self) -> Vec<Loss> {
        let cells = &self.results.cells;
        let chosen = |setting: usize| {
            let losing = (setting..cells.len()).step_by(SETTINGS.len()).filter(|cell| cells[*cell].can_lose());
            let is_rare = |cell: &usize| cells[*cell].runs.iter().all(|run| run.lost == 0);
            losing.filter(|cell| class(*cell).is_some()).min_by_key(|cell| (cells[cell + 1].can_lose(), is_rare(cell)))
        };
        let explained = |cell: usize| {
            let scenario =
                parse(&cells[cell].name(), "", &self.scenario(cell)?).expect("it was rendered from a scenario");
            let outcome = run_one(&scenario, 0, scenario.seed);
            let report = RunReport::of(&scenario, 0, &outcome);
            let account = report.accounts.first()?;
            let picture = Course::of(&report, &outcome, TopicPartition::parse(&account.partition)?).draw();
            let (html, svg, lines) = (picture.html(), picture.svg(), account.lines.clone());
            Some(Loss { name: scenario.name, claim: scenario.title, lines, title: picture.title, html, svg })
        };
        (1..SETTINGS.len() - 1).filter_map(chosen).filter_map(explained).collect()
    }

    /// The path and the text of each file, except the PNG.
    ///
    /// # Errors
    /// Only if a built-in template is broken.
    pub fn files(&self) -> Result<Vec<(String, String)>, minijinja::Error> {
        let (picture, losses) = (self.picture(), self.losses());
        let row = |(class, cells): (&search::Class, &[Cell])| Row {
            heading: class.heading,
            drawn: class.drawn,
            cells: cells.iter().map(Cell::entry).collect(),
        };
        let context = context! {
            title => self.title(),
            cluster => self.cluster(),
            settings => (0..SETTINGS.len()).map(|setting| label(setting).join(", ")).collect::<Vec<_>>(),
            rows => Value::from(Serde(self.rows().map(row).collect::<Vec<_>>())),
            timings => Vec::from(self.plan.other_timings()),
            remarks => self.remarks(),
            losses => Value::from(Serde(&losses)),
            command => self.results.command.as_str(),
            picture => picture.html(),
        };
        let origin = Origin {
            input: "the cluster under \"Assumptions\"".to_owned(),
            seeds: self
                .results
                .cells
                .iter()
                .map(|cell| cell.runs.len() as u64 + cell.unfinished)
                .max()
                .map(|most| page::seeds(1, most)),
            command: Some(self.results.command.clone()),
            neighbours: Some(Neighbours::beside("durability.svg")),
        };
        let mut files = vec![
            ("durability.svg".to_owned(), picture.svg()),
            ("report.json".to_owned(), self.json()),
            ("README.md".to_owned(), Environment::new().render_str(include_str!("report.md"), &context)? + "\n"),
            ("report.html".to_owned(), page::render(include_str!("report.html"), &origin, context)? + "\n"),
        ];
        files.extend(losses.into_iter().map(|loss| (format!("losses/{}.svg", loss.name), loss.svg)));
        let scenario =
            |(index, cell): (usize, &Cell)| Some((format!("losses/{}.toml", cell.name()), self.scenario(index)?));
        files.extend(self.results.cells.iter().enumerate().filter_map(scenario));
        Ok(files)
    }

    /// The results, with a line for each cell.
    pub fn json(&self) -> String {
        serde_json::to_string(self.results)
            .expect("figures are whole numbers")
            .replace("{\"incident\"", "\n{\"incident\"")
            + "\n"
    }

    /// The summary for the terminal.
    pub fn text(&self, look: Look) -> String {
        let mut text = String::new();
        wrap(&mut text, &self.title(), "", look);
        wrap(&mut text, &self.cluster(), "", look);
        let row = |name: &str, cells: Vec<String>| {
            cells.iter().fold(format!("{name:<16}"), |row, cell| format!("{row}{cell:>12}")) + "\n"
        };
        let head = ["acks=0", "acks=1", "acks=all", "+ min ISR 2", "+ flush"].map(str::to_owned);
        let _ = write!(text, "\n{}", look.bold(&row("runs with a loss", head.into())));
        for (class, cells) in self.rows() {
            let verdict = |cell: &Cell| match cell.figures().share {
                share if share.hits > 0 => share.text(),
                _ if cell.can_lose() => "can lose".to_owned(),
                _ => "none found".to_owned(),
            };
            text += &row(class.incident.name, cells.iter().map(verdict).collect());
        }
        let latency = |cell: &Cell| cell.figures().latency().map_or_else(|| "no wait".to_owned(), |of| duration(of[0]));
        text += &row("median latency", self.results.cells[..SETTINGS.len()].iter().map(latency).collect());
        for remark in self.remarks().into_iter().filter(|remark| remark != CHANCE) {
            text.push('\n');
            wrap(&mut text, &remark, "", look);
        }
        text
    }
}
