//! The files of the durability report, and its summary for the terminal.

use std::path::Path;
use std::{fs, io};

use faultline_report::chart::{Ladder, Picture, Rung, counted, duration, number};
use faultline_report::page::{self, Neighbours, Origin};
use faultline_report::{Language, Look, Share, median, wrap};
use itertools::Itertools as _;
use minijinja::value::Serde;
use minijinja::{Environment, Value, context};
use serde_json::json;

use super::incidents::MIRROR_LATENCY;
use super::order::CHANCE;
use super::{Cell, INCIDENTS, Inversion, Plan, REPLICAS, Results, SETTINGS, label};
use faultline_explore::{Explored, Kind};

const METHOD: &str = "A cell counts the runs that lost records. Each seed puts the fault at a \
    random moment, the same one for every setting. Faults last up to 30 s. Random moments miss \
    rare losses, so 0 does not mean safe.";
const TERMS: &str = "A record is lost if it was acknowledged and no longer exists. With acks=0, \
    every record that was sent and is missing counts. The search uses one partition and one \
    producer.";
const OTHER_PARTITIONS: &str = "Leader and followers are those of the first producer's partition \
    0. The same brokers can lead other partitions, and their losses count too.";
const DEFECTS_LEAD: &str = "Known defects of Kafka 4.4 lose acknowledged records even with \
    acks=all and min.insync.replicas=2, although no power and no disk fails. They need timings or \
    actions beyond this search:";
/// The page of each in `docs/findings`, and the circumstances that it needs.
const DEFECTS: [(&str, &str); 4] = [
    (
        "forgotten-isr-proposal",
        "Two followers rejoin the ISR while the leader's metadata is late, then a cut and a crash",
    ),
    (
        "missed-replacement",
        "Leadership moves away and back while the leader's metadata is late, with cuts and a crash",
    ),
    (
        "eligible-but-moved",
        "An operator moves a partition away and back while a broker is down, then the leader stops",
    ),
    (
        "raised-min-isr-unheard",
        "An operator raises min.insync.replicas to 2 as the followers leave the ISR, then a crash",
    ),
];
/// The most cells in the wrong order that a report names.
const INVERSIONS_MAX: usize = 3;
/// With fewer runs, the median of a cell says too little to compare it with another.
const COMPARED_RUNS_MIN: usize = 10;

/// The results, with the cluster that they were measured on.
pub struct Durability<'a> {
    pub plan: &'a Plan,
    pub results: &'a Results,
}

impl Cell {
    pub fn name(&self) -> String {
        format!("{}-{}", self.incident, self.setting)
    }

    /// The runs that lost records.
    pub(super) fn share(&self) -> Share {
        Share::of(
            self.runs.iter().filter(|run| run.lost > 0).count() as u64,
            self.runs.len() as u64,
        )
    }

    /// How often it lost records and, if it did, how many.
    fn lines(&self) -> Vec<String> {
        let (share, most) =
            (self.share(), self.runs.iter().map(|run| run.lost).max().filter(|most| *most > 0));
        let hits = |lost: &Vec<u64>| lost.iter().filter(|lost| **lost > 0).count() as u64;
        let others = [&self.calm, &self.busy].into_iter().filter(|lost| !lost.is_empty()).map(hits);
        let range =
            others.chain([share.hits]).minmax().into_option().filter(|(least, most)| least < most);
        let range = range.map(|(least, most)| format!(" ({least} to {most})")).unwrap_or_default();
        [share.text() + &range]
            .into_iter()
            .chain(most.map(|most| format!("up to {}", counted(most, "record"))))
            .collect()
    }
}

impl Durability<'_> {
    /// The cells of each incident. The ordinary day is left out.
    fn rows(&self) -> impl Iterator<Item = (&'static super::Incident, &[Cell])> {
        INCIDENTS.iter().zip(self.results.cells.chunks(SETTINGS.len())).skip(1)
    }

    fn rungs(&self) -> Vec<Rung> {
        let rung = |(setting, search): (usize, &Explored)| Rung {
            setting: SETTINGS[setting].heading.to_owned(),
            survived: search.survived().unwrap_or(0),
            loses: search.fewest_faults,
            latency_us: median(
                self.results.cells[setting].runs.iter().filter_map(|run| run.p50_us),
            ),
            link: search.losses.first().map(|loss| loss.page()),
        };
        self.results.searches.iter().enumerate().map(rung).collect()
    }

    /// Says how deep the search was.
    fn depth(&self) -> String {
        let searches = &self.results.searches;
        let schedules =
            counted(searches.iter().map(|search| search.schedules as u64).sum(), "schedule");
        let has_gap = |it: &&Explored| {
            it.fewest_faults != Some(it.survived().map_or(0, |survived| survived + 1))
        };
        match searches.iter().filter(has_gap).map(Explored::survived).min() {
            None => format!("{schedules} tried. Those with fewer failures lost nothing."),
            Some(None) => format!("{schedules} tried, and the search is not complete."),
            Some(Some(depth)) => {
                format!(
                    "{schedules} tried. Beyond {}, only samples.",
                    counted(depth as u64, "failure")
                )
            }
        }
    }

    fn cluster(&self) -> String {
        let variant = &self.plan.base.variants[0];
        let rates = Vec::from_iter(
            variant.producers().filter_map(|(_, load, _)| Some(load.rate?.records_per_second())),
        );
        let linger = variant.producers().next().map(|(.., config)| config.linger.as_millis());
        // These two settings change cells of the table, and older clusters often differ from the
        // defaults in them.
        let config = &variant.cluster.config;
        let is_unclean = variant.topics[0].effective_config(config).unclean_leader_election_enable;
        let [elr, unclean] = [config.eligible_leader_replicas_version > 0, is_unclean]
            .map(|is_on| if is_on { "on" } else { "off" });
        format!(
            "Simulated Kafka {}: {} brokers, 3 replicas, eligible leader replicas {elr}, unclean \
             elections {unclean}, {} records/s from {} with linger.ms={}. Assumed: {}.",
            self.plan.kafka,
            variant.cluster.brokers,
            number(rates.iter().sum::<f64>().round() as u64),
            counted(rates.len() as u64, "producer"),
            linger.unwrap_or(0),
            self.plan.base.assumed(),
        )
    }

    /// The notes that every form of the report needs: cells in the wrong order, bugs, and runs that
    /// did not finish.
    fn remarks(&self) -> Vec<String> {
        let cells = &self.results.cells;
        let inversions = Inversion::all(cells);
        let mut sentences: Vec<String> = inversions.iter().map(Inversion::sentence).collect();
        if cells[0].runs.len() < COMPARED_RUNS_MIN {
            sentences =
                vec!["So few runs differ by chance. `--seeds` and `--deep` make more.".to_owned()];
        } else if inversions.iter().all(|it| it.cause().is_some()) {
            sentences.push(CHANCE.to_owned());
        } else if sentences.len() > INVERSIONS_MAX {
            let more = sentences.split_off(INVERSIONS_MAX).len();
            sentences.push(format!("{more} more pairs of cells are in the wrong order."));
        }
        let bugs = cells.iter().filter(|cell| cell.runs.iter().any(|run| run.is_bug));
        let bugs =
            bugs.map(|cell| format!("A bug of this release lost records in {}.", cell.name()));
        let unfinished: u64 = cells.iter().map(|cell| cell.unfinished).sum();
        let unfinished = (unfinished > 0)
            .then(|| format!("{} did not finish, and do not count.", counted(unfinished, "run")));
        let partitions: i64 =
            self.plan.base.variants[0].topics.iter().map(|topic| i64::from(topic.partitions)).sum();
        sentences.extend((partitions > 1).then(|| OTHER_PARTITIONS.to_owned()));
        let broken = self.results.searches.iter().flat_map(|search| &search.broken_rules);
        let broken = broken
            .sorted_by_key(|it| (&it.outcomes, it.failures))
            .dedup_by(|a, b| a.outcomes == b.outcomes);
        sentences.extend(
            broken.map(|it| format!("Also found by the search, in {}: {}.", it.file, it.heading())),
        );
        [self.lost_cluster()].into_iter().chain(sentences).chain(bugs).chain(unfinished).collect()
    }

    /// Explains the last two rows.
    fn lost_cluster(&self) -> String {
        let mut strictest = self.results.cells.iter().rev().step_by(SETTINGS.len()).map(|cell| {
            median(cell.runs.iter().map(|run| run.lost))
                .map_or("an unknown number of".to_owned(), number)
        });
        let [mirrored, alone] = [strictest.next(), strictest.next()].map(Option::unwrap_or_default);
        let mirror = match self.plan.why_no_mirror() {
            Some(why) => format!("A mirror was not tried ({why})."),
            None => format!(
                "The mirror is a MirrorMaker 2 with its defaults, {MIRROR_LATENCY} away. It copies \
                 records after their acknowledgement, and its row counts those that the second \
                 cluster lacks after the failover. With the strictest setting, the median run \
                 loses {alone} records without it and {mirrored} records with it. `faultline run \
                 mirror-failover` shows what consumers repeat."
            ),
        };
        format!(
            "A lost cluster loses the disks of all brokers, which hold only a few seconds of load \
             here. {mirror}"
        )
    }

    fn picture(&self, language: Language) -> Picture {
        let schedules =
            number(self.results.searches.iter().map(|search| search.schedules as u64).sum());
        let fields = json!({ "kafka": self.plan.kafka, "schedules": schedules });
        let notes = ["durability-cluster", "durability-caveat"]
            .map(|note| language.say(note, fields.clone()))
            .into();
        Ladder { language, failures: REPLICAS as usize, rungs: self.rungs(), notes }.draw()
    }

    /// Writes the report, and a scenario and a page for each loss.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        for witness in self.results.searches.iter().flat_map(Explored::witnesses) {
            witness.write(directory)?;
        }
        let [markdown, html] = self.pages().map_err(io::Error::other)?;
        fs::write(directory.join("README.md"), markdown + "\n")?;
        fs::write(directory.join("report.html"), html + "\n")?;
        fs::write(directory.join("report.json"), self.json())?;
        // A PNG would need a Chinese font.
        self.picture(Language::Chinese).save(directory, "durability.zh", false)?;
        self.picture(Language::English).save(directory, "durability", true)
    }

    fn pages(&self) -> Result<[String; 2], minijinja::Error> {
        let Results { cells, searches, command, .. } = self.results;
        let step = |(setting, search): (usize, &Explored)| {
            let loss = search.losses.first();
            context! {
                setting => label(setting).join(", "),
                sentence => search.sentence.as_str(),
                faults => loss.iter().flat_map(|loss| &loss.faults).map(|(_, line)| line.clone())
                    .collect_vec(),
                file => search.witness.clone(),
                page => loss.map(|loss| loss.page()),
            }
        };
        let rows = self
            .rows()
            .map(|(incident, cells)| (incident.title, cells.iter().map(Cell::lines).collect_vec()));
        let mut method = METHOD.to_owned();
        if cells.iter().any(|cell| !cell.calm.is_empty() || !cell.busy.is_empty()) {
            let [calm, busy] = self.plan.other_timings();
            method += &format!(
                " Brackets give the count under other timings. Calm: {calm}. Busy: {busy}."
            );
        }
        let title = SETTINGS
            .iter()
            .zip(searches)
            .map(|(of, it)| format!("{}: {}.", of.heading, smallest(it)))
            .join(" ");
        let context = context! {
            title,
            picture => self.picture(Language::English).html(),
            defects_lead => DEFECTS_LEAD,
            defects => Value::from(Serde(DEFECTS)),
            method,
            rows => Value::from(Serde(rows.collect_vec())),
            remarks => self.remarks(),
            steps => searches.iter().enumerate().map(step).collect_vec(),
            cluster => self.cluster(),
            terms => format!("{TERMS} It leaves out {}.", searches[0].left_out.join(", and ")),
            command => command.as_str(),
        };
        let origin = Origin {
            input: "the cluster under \"Assumptions\"".to_owned(),
            seeds: cells
                .first()
                .map(|cell| page::seeds(1, cell.runs.len() as u64 + cell.unfinished)),
            command: Some(command.clone()),
            neighbours: Some(Neighbours::beside("durability.svg")),
        };
        let markdown = Environment::new().render_str(include_str!("report.md"), &context)?;
        Ok([markdown, page::render(include_str!("report.html"), &origin, context)?])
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
        let mut text =
            look.bold(&format!("{:<25}{:>7}  smallest loss found", "setting", "latency")) + "\n";
        for (rung, search) in self.rungs().iter().zip(&self.results.searches) {
            let latency = rung.latency_us.map_or("none".to_owned(), duration);
            wrap(
                &mut text,
                &smallest(search),
                &format!("{:<25}{latency:>7}  ", rung.setting),
                look,
            );
        }
        wrap(&mut text, &self.depth(), "", look);
        let row = |name: &str, cells: Vec<String>| {
            cells.iter().fold(format!("{name:<16}"), |row, cell| format!("{row}{cell:>12}")) + "\n"
        };
        let head = ["acks=0", "acks=1", "acks=all", "+ min ISR 2", "+ flush"].map(str::to_owned);
        text += &format!("\n{}", look.bold(&row("runs with a loss", head.into())));
        for (incident, cells) in self.rows() {
            text += &row(incident.name, cells.iter().map(|cell| cell.share().text()).collect());
        }
        for remark in
            self.remarks().into_iter().filter(|remark| remark != CHANCE).chain([self.cluster()])
        {
            text.push('\n');
            wrap(&mut text, &remark, "", look);
        }
        text
    }
}

/// Names the failures of the smallest loss.
fn smallest(search: &Explored) -> String {
    let Some(loss) = search.losses.first() else { return "no loss found".to_owned() };
    let is_slow = loss.faults.iter().any(|(kind, _)| *kind == Kind::Slow);
    let failures = if loss.failures == 0 { "no failure".to_owned() } else { loss.summary() };
    failures + if is_slow { ", with slow messages" } else { "" }
}
