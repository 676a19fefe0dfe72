//! The durability report: which value of `acks` to choose, what it still risks, and what it costs.
//!
//! [`Durability`] turns the [`Results`] of [`faultline_durability`] into advice, a picture, JSON
//! and pages, and says what Apache Kafka did in the cells ([`OnKafka`]). It must not know the
//! command line.

mod advice;
mod load;
mod losses;
mod on_kafka;
mod order;
mod own;
mod pages;
pub mod parts;
mod reasons;

use std::io;

use faultline_durability::{
    Cell, INCIDENTS, LAG_MS, LOAD_S, MIN_ISR_2, Plan, Results, RunMetrics, SETTINGS, WITHOUT_ELR,
    measured, mode_of, stretch,
};
use faultline_explore::Witness;
use faultline_run_report::chart::{Grid, GridCell, GridRow, Layout, Picture, Shade, number};
use faultline_run_report::folder::OutputFolder;
use faultline_run_report::{Harm, Language, Look, assumed, median, wrap};
use faultline_scenario::FaultKind;
use faultline_search_report::explored::write_witness;
use itertools::Itertools as _;
use on_kafka::Played;
pub use on_kafka::{Confirmation, OnKafka};
pub use order::Inversion;
use serde_json::{Value as Json, json};
use unicode_width::UnicodeWidthStr as _;

/// The most cells in the wrong order that a report names.
const INVERSIONS_MAX: usize = 3;
/// With fewer runs, the median of a cell says too little to compare it with another.
const COMPARED_RUNS_MIN: u64 = 10;

/// The results, with the cluster that they were measured on.
pub struct Durability<'a> {
    pub plan: &'a Plan,
    pub results: &'a Results,
    pub on_kafka: &'a OnKafka,
}

/// The report's words in one language. Their names begin with `durability-`.
#[derive(Clone, Copy)]
pub(crate) struct Words {
    pub language: Language,
}

impl Words {
    pub fn say(self, message: &str, fields: Json) -> String {
        self.language.say(&format!("durability-{message}"), fields)
    }

    pub fn plain(self, message: &str) -> String {
        self.say(message, Json::Null)
    }

    pub fn listed(self, list: &str, name: &str) -> String {
        self.language.listed(&format!("durability-{list}"), name).expect("each name has its words")
    }

    /// Completes "when …".
    pub fn when(self, cell: &Cell) -> String {
        self.listed("when", &cell.incident)
    }

    /// All settings of a row.
    pub fn settings(self, row: usize) -> String {
        self.listed("settings", SETTINGS[row].name)
    }

    /// A time with one or two digits.
    pub fn seconds(ms: u64) -> String {
        let seconds = ms as f64 / 1e3;
        match ms {
            ..95 => format!("{:.2} s", seconds.max(0.01)),
            95..950 => format!("{seconds:.1} s"),
            _ => format!("{seconds:.0} s"),
        }
    }

    /// `2 crashes`, `a dead disk`
    pub fn failures(self, witness: &Witness) -> Vec<String> {
        let kinds = witness.faults.iter().map(|(kind, _)| *kind);
        let sorted = kinds.sorted_by_key(|kind| (*kind == FaultKind::Slow, *kind));
        let name = |(count, kind): (usize, FaultKind)| {
            self.say("failure", json!({ "count": count, "failure": kind.name() }))
        };
        sorted.dedup_with_count().map(name).collect()
    }
}

impl Durability<'_> {
    pub(crate) fn row(&self, setting: usize) -> &[Cell] {
        &self.results.cells[setting * INCIDENTS.len()..][..INCIDENTS.len()]
    }

    /// The text of the scenario that shows a cell's result.
    fn scenario(&self, cell: &Cell) -> String {
        let setting = SETTINGS.iter().position(|setting| setting.name == cell.setting);
        let incident = INCIDENTS.iter().position(|incident| incident.name == cell.incident);
        let (setting, incident) = setting.zip(incident).expect("the plan has made the cell");
        self.plan.scenario(setting, incident).1
    }

    pub(crate) fn played(&self, cell: &Cell) -> Option<&Played> {
        self.on_kafka.of(cell, || self.scenario(cell))
    }

    pub fn confirmation(&self, cell: &Cell) -> Confirmation {
        self.played(cell).map_or(Confirmation::NotRun, |played| played.confirmation(cell))
    }

    /// Whether any cell has run on Kafka. Otherwise no single cell needs a mark.
    pub(crate) fn has_run_on_kafka(&self) -> bool {
        self.results.cells.iter().any(|cell| self.played(cell).is_some())
    }

    fn loses_all(&self, cell: &Cell) -> bool {
        cell.loses() && cell.losing().all(|run| run.loses_all)
    }

    /// The milliseconds of writing that a cell loses. `None` if Kafka has lost a very different
    /// amount.
    fn lost_ms(&self, cell: &Cell) -> Option<u64> {
        let is_disputed = self.played(cell).is_some_and(|played| played.differs_in_amount(cell));
        if is_disputed || !cell.is_known() {
            return None;
        }
        Some(median_loss(cell).map_or(0, |run| run.lost_ms))
    }

    /// The median of the records that a cell loses. `None` if a number would mislead: all are lost,
    /// or Kafka's is very different.
    pub(crate) fn lost_records(&self, cell: &Cell) -> Option<u64> {
        if self.loses_all(cell) || self.lost_ms(cell).is_none() {
            return None;
        }
        median_loss(cell).map(|run| run.lost)
    }

    /// The loss of a cell in one word or metric.
    pub(crate) fn amount(&self, cell: &Cell, words: Words) -> String {
        match self.lost_records(cell) {
            _ if !cell.is_known() => words.plain("unknown"),
            _ if !cell.loses() => words.plain("none"),
            _ if self.loses_all(cell) => words.plain("all"),
            // A cell of the picture has room for five digits.
            Some(records @ 100_000..) => format!("{}k", records / 1_000),
            Some(records) => number(records),
            None => words.plain("some"),
        }
    }

    /// The amount, and the marks that [`Durability::legend`] explains.
    fn marked_amount(&self, cell: &Cell, words: Words) -> String {
        let mut text = self.amount(cell, words);
        if cell.has_defect() {
            text.push('*');
        }
        if self.has_run_on_kafka() && self.confirmation(cell) != Confirmation::Confirmed {
            text.push('?');
        }
        text
    }

    pub(crate) fn legend(&self, words: Words) -> Vec<String> {
        let cells = &self.results.cells;
        let kafka = &self.plan.kafka;
        let is_confirmed = |cell: &&Cell| self.confirmation(cell) == Confirmation::Confirmed;
        let confirmed = cells.iter().filter(is_confirmed).count();

        let mut notes = Vec::new();
        if cells.iter().any(Cell::has_defect) {
            notes.push("legend-defect");
        }
        if !cells.iter().all(Cell::is_known) {
            notes.push("legend-unknown");
        }
        if !self.has_run_on_kafka() {
            notes.push("legend-simulated");
        } else if confirmed == cells.len() {
            notes.push("legend-confirmed");
        } else {
            notes.push("legend-partly");
        }

        let fields = json!({ "kafka": kafka, "confirmed": confirmed, "cells": cells.len() });
        notes.into_iter().map(|note| words.say(note, fields.clone())).collect()
    }

    pub(crate) fn grid_cell(&self, cell: &Cell, words: Words) -> GridCell {
        let stops = |ms| words.say("stops", json!({ "time": Words::seconds(ms) }));
        GridCell {
            shade: match median_loss(cell).map(|run| run.lost_ms) {
                None if cell.has_defect() || !cell.is_known() => Shade::Doubtful,
                None => Shade::Safe,
                Some(..1_000) if !self.loses_all(cell) => Shade::Slight,
                Some(_) => Shade::Grave,
            },
            text: self.marked_amount(cell, words),
            detail: outage_ms(cell).map(stops),
        }
    }

    fn picture(&self, words: Words) -> Picture {
        if !self.own_tables().is_empty() {
            return self.own_picture(words);
        }

        let row = |setting: usize| GridRow {
            name: words.listed("row", SETTINGS[setting].name),
            cells: self.row(setting).iter().map(|cell| self.grid_cell(cell, words)).collect(),
        };

        let has_racks = !self.plan.base.variants[0].cluster.racks.is_empty();
        Grid {
            title: words.plain("title"),
            subtitle: ["subtitle-lost", "subtitle-stops", "subtitle-alone"]
                .map(|name| words.say(name, json!({ "rate": self.rate(), "has_racks": has_racks })))
                .join("\n"),
            columns: INCIDENTS
                .iter()
                .map(|incident| words.listed("column", incident.name))
                .collect(),
            rows: (0..self.plan.settings()).map(row).collect(),
            notes: self.legend(words),
        }
        .draw()
    }

    /// The notes that every form of the report needs: cells in the wrong order, bugs, and runs that
    /// did not finish.
    pub(crate) fn remarks(&self, words: Words) -> Vec<String> {
        let cells = &self.results.cells;
        let mut remarks = Vec::new();
        if self.results.seeds >= COMPARED_RUNS_MIN {
            for Inversion { safer, other } in Inversion::all(cells).into_iter().take(INVERSIONS_MAX)
            {
                let fields = json!({ "safer": cells[safer].name(), "other": cells[other].name() });
                remarks.push(words.say("inversion", fields));
            }
        }

        for cell in cells {
            if cell.losing().any(|run| run.is_bug) {
                remarks.push(words.say("bug", json!({ "cell": cell.name() })));
            }
        }

        let unfinished: u64 = cells.iter().map(|cell| cell.unfinished).sum();
        if unfinished > 0 {
            remarks.push(words.say("unfinished", json!({ "count": unfinished })));
        }
        remarks
    }

    pub(crate) fn assumptions(&self, words: Words) -> String {
        let variant = &self.plan.base.variants[0];
        // The text names ELR and unclean elections, because they change cells and vary by cluster.
        let config = &variant.cluster.config;
        let (_, topic) = measured(variant).expect("the plan has such a topic");
        let partitions: i32 = variant.topics.iter().map(|topic| topic.partitions).sum();
        let fields = json!({
            "kafka": self.plan.kafka,
            "brokers": variant.cluster.brokers,
            "has_elr": config.eligible_leader_replicas_version > 0,
            "is_unclean": topic.effective_config(config).unclean_leader_election_enable,
            "rate": self.rate(),
            "load": LOAD_S * stretch(variant),
            "lasts": 20 * stretch(variant),
            "away": 35 * stretch(variant),
            "has_racks": !variant.cluster.racks.is_empty(),
            "lag": LAG_MS,
            "seeds": self.results.seeds,
            "assumed": assumed(&self.plan.base).get(words.language),
        });

        let mut sentences = vec![words.say("assumptions", fields)];
        if self.plan.settings() > WITHOUT_ELR {
            sentences.push(words.plain("last-row"));
        }
        if partitions > 1 {
            sentences.push(words.plain("other-partitions"));
        }
        words.language.paragraph(sentences)
    }

    /// Writes the report in both languages, the scenario of each cell, and a scenario and a page
    /// for each of the smallest losses. `strips` has a further chart in each of [`Language::ALL`],
    /// which shows the moments at which a power loss loses records.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&self, folder: &OutputFolder, strips: Option<&[Picture; 2]>) -> io::Result<()> {
        self.write_choices(folder)?;

        let mut modes = self.write_own_failures(folder)?;
        for cell in &self.results.cells {
            let text = self.scenario(cell);
            let scenario = faultline_scenario::parse("cell", "", &text).expect("it has run before");
            if let Some(run) = median_loss(cell) {
                let mode = mode_of(&scenario, run.seed, Some(Harm::Lost));
                modes.extend(mode.map(|mode| (cell.name(), mode)));
            }
            folder.write(format!("cells/{}.toml", cell.name()), text)?;
            if let Some(loss) = &cell.defect {
                folder.write(defect_file(cell), &loss.scenario)?;
            }
        }

        let mut smallest = Vec::new();
        for search in &self.results.searches {
            let Some(witness) = search.losses.first() else {
                smallest.push(None);
                continue;
            };
            write_witness(witness, folder)?;
            let (report, _) = witness.run()?;
            smallest.push(Some(report));
        }

        let languages = [(Language::English, ""), (Language::Chinese, ".zh")];
        for (index, (language, suffix)) in languages.into_iter().enumerate() {
            let words = Words { language };
            let own = self.own_strips(words);
            let own = own.iter().map(|(name, chart)| (format!("{name}{suffix}"), chart));
            let of_lessons = strips.map(|both| (format!("strips{suffix}"), &both[index]));
            let strips = own.chain(of_lessons).collect_vec();
            for (file, chart) in &strips {
                chart.save(folder, file)?;
            }

            let picture = format!("durability{suffix}");
            self.picture(words).save(folder, &picture)?;
            self.load_chart(words).draw(Layout::File).save(folder, &format!("load{suffix}"))?;
            let [markdown, html] = self
                .pages(words, &picture, &modes, &smallest, &strips)
                .map_err(io::Error::other)?;
            folder.write(format!("README{suffix}.md"), markdown + "\n")?;
            folder.write(format!("report{suffix}.html"), html + "\n")?;
        }
        folder.write("report.json", self.json(Language::English))?;
        Ok(())
    }

    /// The results with what follows from them, and a line for each cell.
    /// `docs/reference/durability.md` describes the fields.
    pub fn json(&self, language: Language) -> String {
        let mut all = json!(self.results);
        if !self.plan.base.notes.is_empty() {
            all["notes"] = json!(self.plan.base.notes);
        }
        for (index, choice) in self.results.choices.iter().enumerate() {
            let advice = self.advice(choice, Words { language });
            let fields = &mut all["choices"][index];
            fields["survives"] = json!(advice.survives);
            fields["setting"] =
                json!(self.recommended(choice).map(|setting| SETTINGS[setting].name));
            fields["settings"] = json!(advice.settings);
            if !advice.reasons.is_empty() {
                fields["reasons"] = json!(advice.reasons);
            }
            fields["price"] = json!(advice.price);
            fields["remains"] = json!(advice.remains);
            fields["file"] = json!(advice.file);
        }

        for (index, cell) in self.results.cells.iter().enumerate() {
            let fields = &mut all["cells"][index];
            let if_known = |claim: bool| if cell.is_known() { json!(claim) } else { Json::Null };
            fields["loses"] = if_known(cell.loses());
            fields["amount"] = json!(self.lost_ms(cell).map(|ms| ms as f64 / 1e3));
            fields["stops_writes"] = if_known(outage_ms(cell).is_some());
            fields["loses_through_defect"] = json!(cell.has_defect());
            fields["on_kafka"] = json!(self.confirmation(cell));
        }

        let cells = all["cells"].take();
        let lines = cells.as_array().into_iter().flatten().join(",\n");
        all.to_string().replace("\"cells\":null", &format!("\"cells\":[\n{lines}]")) + "\n"
    }

    /// The advice and the picture's table, for the terminal.
    pub fn text(&self, look: Look) -> String {
        let words = Words { language: look.language };
        let mut text = self.advice_as_text(look);
        if !self.own_tables().is_empty() {
            return text + "\n" + &self.own_text(look);
        }

        let line = |name: &str, cells: Vec<String>| {
            let pad = |text: &str, width: usize| " ".repeat(width.saturating_sub(text.width()));
            let cells = cells.iter().map(|cell| pad(cell, 9) + cell).join("");
            format!("{name}{}{cells}", pad(name, 17))
        };
        let columns =
            INCIDENTS.iter().map(|incident| words.listed("short-column", incident.name)).collect();
        text += &format!("\n{}\n", look.bold(&line(&words.plain("lost-heading"), columns)));
        for (index, setting) in SETTINGS[..self.plan.settings()].iter().enumerate() {
            let cells =
                self.row(index).iter().map(|cell| self.marked_amount(cell, words)).collect();
            text += &(line(&words.listed("short-row", setting.name), cells) + "\n");
        }

        // The picture has the outages of the other settings.
        let outages = self.row(MIN_ISR_2).iter().map(|cell| {
            let none = if cell.is_known() { "no" } else { "unknown" };
            outage_ms(cell).map_or_else(|| words.plain(none), Words::seconds)
        });
        text += &(line(&words.plain("stops-heading"), outages.collect()) + "\n");

        wrap(
            &mut text,
            &look.language.paragraph(
                [words.say("columns", json!({ "rate": self.rate() }))]
                    .into_iter()
                    .chain(self.legend(words)),
            ),
            "",
            look,
        );
        for remark in self.remarks(words) {
            wrap(&mut text, &remark, "", look);
        }
        text
    }
}

/// Fails if [`Durability::write`] could not write a file whose name is known before the runs.
pub fn check_folder(plan: &Plan, folder: &OutputFolder) -> io::Result<()> {
    folder.check(["report.json"])?;
    for suffix in ["", ".zh"] {
        let names = ["README.md", "report.html", "durability.svg", "load.svg", "strips.svg"];
        folder.check(names.map(|name| name.replace('.', &format!("{suffix}."))))?;
    }

    for setting in &SETTINGS[..plan.settings()] {
        let file = |incident| format!("cells/{incident}-{}.toml", setting.name);
        folder.check(INCIDENTS.iter().map(|incident| file(incident.name)))?;
    }
    Ok(())
}

/// The first run that has lost the median of a cell's losses.
pub(crate) fn median_loss(cell: &Cell) -> Option<&RunMetrics> {
    let lost = median(cell.losing().map(|run| run.lost))?;
    cell.runs.iter().find(|run| run.lost == lost)
}

/// The median of a cell's write outages. `None` if most runs had none.
pub(crate) fn outage_ms(cell: &Cell) -> Option<u64> {
    median(cell.runs.iter().map(|run| run.outage_ms)).filter(|ms| *ms > 0)
}

/// The path of the scenario in which a known defect beats a cell.
pub(crate) fn defect_file(cell: &Cell) -> String {
    format!("losses/{}-defect.toml", cell.name())
}
