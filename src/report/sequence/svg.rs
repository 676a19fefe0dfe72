//! Lays a diagram out, and writes it as SVG without scripts or style sheets.
//!
//! Rows follow each other in the order of time, and are as high as their texts. So the distance
//! between two rows says nothing, and a long gap gets a row that names its length.

use std::fmt::Write as _;
use std::time::Duration;

use faultline_scenario::escape::xml;
use faultline_statement::words::Language;
use itertools::Itertools as _;
use serde_json::json;

use crate::layout::{Layout, widest, width_of, wrapped};
use crate::{Arrow, Lane, Note, Screen, Sequence, Tone, is_routine, time_text};

/// A longer time between two rows is marked.
const GAP: Duration = Duration::from_secs(1);
/// The height of a line of text. All lengths are pixels.
const LINE: f64 = 16.0;
/// A text may be this wide even between narrow lanes.
const TEXT_ROOM_MIN: f64 = 230.0;

const INK: &str = "#1c2026";
const MUTED: &str = "#5d6673";
const RULE: &str = "#b4bbc5";
/// It marks trouble that the answer does not blame.
const AMBER: &str = "#9a5b00";
/// It marks only the harm and its causes.
const RED: &str = "#c22a3a";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Weight {
    Normal,
    Bold,
}

impl Weight {
    /// The factor by which it widens a text. It is that of DejaVu Sans, a wide fallback font.
    fn stretch(self) -> f64 {
        match self {
            Weight::Normal => 1.0,
            Weight::Bold => 1.13,
        }
    }
}

/// A row with the index of its note or arrow. The rows of one instant have the order of these
/// variants, because a message arrives, its receiver acts, and then sends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Row {
    Arrival(usize),
    Note(usize),
    /// The end of a message that was on its way to a machine that has stopped.
    Cut(usize),
    Departure(usize),
    Harm(usize),
}

/// The lines in the box above a lane.
struct Head {
    name: Vec<String>,
    role: Vec<String>,
}

struct Canvas<'a> {
    sequence: &'a Sequence,
    harm: &'a str,
    language: Language,
    layout: Layout,
    /// The upper edge of the next row.
    y: f64,
    /// The SVG of the lines, which are drawn first.
    lines: String,
    /// The SVG of the boxes and texts, which cover the lines.
    front: String,
}

impl Sequence {
    /// `harm` is the sentence at the moment of harm. The picture has its own white background.
    pub fn svg(&self, harm: &str, language: Language, screen: Screen) -> String {
        let end = self.rows().last().map(|(at, _)| *at).unwrap_or_default();
        let layout = Layout::new(screen, self.lanes.len(), width_of(&time_text(end)) + 4.0);
        let width = layout.width;
        let mut canvas = Canvas {
            sequence: self,
            harm,
            language,
            layout,
            y: 10.0,
            lines: String::new(),
            front: String::new(),
        };

        if let Some(settings) = self.settings(language) {
            let lines = wrapped(&settings, width - 20.0, width - 20.0);
            canvas.y += canvas.text(width / 2.0, canvas.y, &lines, MUTED, Weight::Normal) + 6.0;
        }
        let tops = canvas.draw_heads();
        let rows = canvas.draw_rows();

        let lanes = canvas.lanes(&tops, &rows);
        let height = canvas.y + 8.0;
        let Canvas { lines, front, .. } = canvas;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
             width=\"{width}\" height=\"{height}\" role=\"img\" aria-label=\"{}\" \
             font-family=\"Helvetica,Arial,sans-serif\" font-size=\"13\" text-anchor=\"middle\">\n\
             <rect width=\"{width}\" height=\"{height}\" fill=\"#fff\"/>\n\
             {lanes}{lines}{front}</svg>\n",
            xml(&language.say("diagram-of", json!({ "harm": harm })))
        )
    }

    fn rows(&self) -> Vec<(Duration, Row)> {
        let mut rows = Vec::new();
        for (nth, note) in self.notes.iter().enumerate() {
            let row = if note.tone == Tone::Harm { Row::Harm(nth) } else { Row::Note(nth) };
            rows.push((note.at, row));
        }

        for (nth, arrow) in self.arrows.iter().enumerate() {
            rows.push((arrow.sent, Row::Departure(nth)));
            if arrow.is_late()
                && let Some(at) = arrow.arrived
            {
                rows.push((at, Row::Arrival(nth)));
            } else if let Some(at) = arrow.cut {
                rows.push((at, Row::Cut(nth)));
            }
        }

        rows.sort();
        rows
    }
}

impl Canvas<'_> {
    /// Draws centred lines from `top` down, and returns their height.
    fn text(&mut self, x: f64, top: f64, lines: &[String], color: &str, weight: Weight) -> f64 {
        let weight = if weight == Weight::Bold { " font-weight=\"700\"" } else { "" };
        for (nth, line) in lines.iter().enumerate() {
            let y = top + 12.0 + LINE * nth as f64;
            let line = xml(line);
            let _ = writeln!(
                self.front,
                "<text x=\"{x}\" y=\"{y}\" fill=\"{color}\"{weight}>{line}</text>"
            );
        }
        LINE * lines.len() as f64
    }

    fn rectangle(&mut self, centre: f64, [width, height]: [f64; 2], [fill, edge]: [&str; 2]) {
        let x = centre - width / 2.0;
        let y = self.y;
        let _ = writeln!(
            self.front,
            "<rect x=\"{x}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" rx=\"5\" \
             fill=\"{fill}\" stroke=\"{edge}\"/>"
        );
    }

    /// Draws the heads, and returns the lower edge of each.
    fn draw_heads(&mut self) -> Vec<f64> {
        let heads = self.sequence.lanes.iter().map(|lane| self.head_of(lane)).collect_vec();
        let rows = self.layout.head_rows().min(heads.len());

        let mut edges = vec![0.0; heads.len()];
        for row in 0..rows {
            let in_row = heads.iter().enumerate().skip(row).step_by(rows);
            let lines = in_row.clone().map(|(_, head)| head.name.len() + head.role.len()).max();
            let height = 10.0 + LINE * lines.unwrap_or(0) as f64;

            for (column, head) in in_row {
                let x = self.layout.x(column);
                self.rectangle(x, [self.layout.head_width, height], ["#e8eef8", "#2f6fc4"]);
                let name_height = self.text(x, self.y + 5.0, &head.name, INK, Weight::Bold);
                self.text(x, self.y + 5.0 + name_height, &head.role, INK, Weight::Normal);
                edges[column] = self.y + height;
            }
            self.y += height + 4.0;
        }
        self.y += 8.0;
        edges
    }

    fn head_of(&self, lane: &Lane) -> Head {
        let width = self.layout.head_width;
        let role = lane.role.as_ref().map(|role| role.worded(self.harm, self.language));
        Head {
            name: wrapped(&self.language.machine_title(&lane.machine), width, width),
            role: wrapped(&role.unwrap_or_default(), width - 8.0, width + 8.0),
        }
    }

    /// Draws all rows, and returns the time and the vertical position of each.
    fn draw_rows(&mut self) -> Vec<(Duration, f64)> {
        let Sequence { arrows, notes, .. } = self.sequence;
        let mut rows = Vec::<(Duration, f64)>::new();
        let mut departures = vec![0.0; arrows.len()];

        for (at, row) in self.sequence.rows() {
            let before = rows.last().map(|(before, _)| *before);
            if let Some(gap) = before.map(|before| at - before).filter(|gap| *gap > GAP) {
                self.draw_gap(gap);
            }

            let y = match row {
                Row::Note(nth) | Row::Harm(nth) => self.draw_note(&notes[nth]),
                Row::Departure(nth) => {
                    let arrow = &arrows[nth];
                    let y = self.draw_label(arrow);
                    departures[nth] = y;

                    // A message that ends in a later row gets its line there.
                    if !arrow.is_late() && arrow.cut.is_none() {
                        let end = if arrow.arrived.is_some() { y } else { y + 6.0 };
                        self.draw_line(arrow, y, end);
                    }
                    y
                }
                Row::Arrival(nth) | Row::Cut(nth) => {
                    let y = (self.y + 8.0).max(departures[nth] + 26.0);
                    self.draw_line(&arrows[nth], departures[nth], y);
                    self.y = y + 12.0;
                    y
                }
            };

            if before.is_none_or(|before| before.as_millis() != at.as_millis()) {
                let x = self.layout.times / 2.0 + 2.0;
                self.text(x, y - 8.0, &[time_text(at)], MUTED, Weight::Normal);
            }
            rows.push((at, y));
        }
        rows
    }

    fn draw_gap(&mut self, gap: Duration) {
        let y = self.y + 9.0;
        let end = self.layout.width - 10.0;
        let _ = writeln!(
            self.lines,
            "<path d=\"M{} {y}H{end}\" stroke=\"{RULE}\" stroke-dasharray=\"1 5\"/>",
            self.layout.times + 6.0
        );
        self.text(
            self.layout.times / 2.0 + 2.0,
            self.y,
            &[format!("+{:.1} s", gap.as_secs_f64())],
            INK,
            Weight::Bold,
        );
        self.y += 22.0;
    }

    /// Draws a note, and returns the vertical position of its middle.
    fn draw_note(&mut self, note: &Note) -> f64 {
        let (first, last) = self.sequence.span(note);
        let (colors, ink) = match note.tone {
            Tone::Step if note.is_decisive => (["#f5f6f8", INK], INK),
            Tone::Step => (["#f5f6f8", RULE], INK),
            Tone::Fault => (["#fff1d2", AMBER], INK),
            Tone::Cause => (["#fde8ea", RED], RED),
            Tone::Harm => ([RED, RED], "#fff"),
        };
        let weight = if note.mark().is_empty() { Weight::Normal } else { Weight::Bold };
        let text = note.mark().to_owned() + &note.text.worded(self.harm, self.language);

        let span = self.layout.x(last) - self.layout.x(first);
        let most = self.layout.room();
        // A long text gets a wider box instead of many lines.
        let room = (span + self.layout.lane_width).max(width_of(&text) / 2.4).max(TEXT_ROOM_MIN);
        let lines = wrapped(&text, room, (most - 16.0) / weight.stretch());
        let needed = (widest(&lines) * weight.stretch()).round() + 16.0;
        let width = if note.tone == Tone::Harm { most } else { needed.max(span + 40.0).min(most) };
        let middle = (self.layout.x(first) + self.layout.x(last)) / 2.0;
        let x = self.layout.centre_near(middle, width);
        let height = LINE * lines.len() as f64 + 8.0;

        self.rectangle(x, [width, height], colors);
        if first == last && width > self.layout.lane_width * 1.5 && note.tone != Tone::Harm {
            self.draw_pin(middle);
        }
        self.text(x, self.y + 4.0, &lines, ink, weight);
        self.y += height + 7.0;
        self.y - 7.0 - height / 2.0
    }

    /// Marks the lane of a note that also reaches other lanes.
    fn draw_pin(&mut self, x: f64) {
        let y = self.y;
        let _ = writeln!(self.front, "<circle cx=\"{x}\" cy=\"{y}\" r=\"3.5\" fill=\"{INK}\"/>");
    }

    fn ends(&self, arrow: &Arrow) -> [f64; 2] {
        [arrow.from, arrow.to]
            .map(|it| self.layout.x(self.sequence.column(it).expect("it has a lane")))
    }

    /// Draws the label beside the sender, and returns the height at which the arrow starts.
    fn draw_label(&mut self, arrow: &Arrow) -> f64 {
        let [from, to] = self.ends(arrow);
        let room = (to - from).abs().min(self.layout.lane_width * 1.9).max(TEXT_ROOM_MIN);
        let title = wrapped(&arrow.title(self.language), room, self.layout.room());
        let remark = wrapped(&arrow.remark(self.language), room, self.layout.room());

        let width = (widest(&title) * Weight::Bold.stretch()).round().max(widest(&remark));
        let distance =
            (width / 2.0 + 8.0).max(self.layout.lane_width / 2.0).min((to - from).abs() / 2.0);
        let x = self.layout.centre_near(from + distance.copysign(to - from), width);
        let height = LINE * (title.len() + remark.len()) as f64;

        self.rectangle(x, [(width * 0.95).round(), height], ["#ffffffd9", "none"]);
        self.y += self.text(x, self.y, &title, color(arrow), Weight::Bold);
        self.y += self.text(x, self.y, &remark, color(arrow), Weight::Normal);
        self.y += 16.0;
        self.y - 12.0
    }

    fn draw_line(&mut self, arrow: &Arrow, top: f64, bottom: f64) {
        let [from, to] = self.ends(arrow);
        let color = color(arrow);
        let sign = (to - from).signum();
        let x = if arrow.arrived.is_some() {
            to - sign * 2.0
        } else {
            to - sign * self.layout.lane_width * 0.25
        };

        let dashes = if arrow.is_request { "" } else { " stroke-dasharray=\"6 3\"" };
        let _ = writeln!(
            self.lines,
            "<path d=\"M{from} {top}L{x} {bottom}\" stroke=\"{color}\" \
             stroke-width=\"1.6\"{dashes}/>"
        );

        // The line ends in an arrowhead, or in a cross if the message was lost.
        let _ = match arrow.arrived {
            Some(_) => writeln!(
                self.front,
                "<path d=\"M0 0l-10-4.5v9z\" fill=\"{color}\" \
                 transform=\"translate({x} {bottom})rotate({:.0})\"/>",
                (bottom - top).atan2(x - from).to_degrees()
            ),
            None => writeln!(
                self.front,
                "<path d=\"M{} {}l12 12m0-12l-12 12\" stroke=\"{color}\" stroke-width=\"2.4\"/>",
                x - 6.0,
                bottom - 6.0
            ),
        };
    }

    /// The vertical position of a time. If no row has that time, it is midway between two rows.
    fn y_of(&self, at: Duration, top: f64, rows: &[(Duration, f64)]) -> f64 {
        let Some(nth) = rows.iter().position(|(time, _)| *time >= at) else { return self.y };
        let (time, y) = rows[nth];
        if time == at {
            return y;
        }
        match rows[..nth].last() {
            Some((_, above)) => (above + y) / 2.0,
            None => top,
        }
    }

    /// The line of each machine, which is a grey bar while its process does not run.
    fn lanes(&self, tops: &[f64], rows: &[(Duration, f64)]) -> String {
        let mut text = String::new();
        for (column, lane) in self.sequence.lanes.iter().enumerate() {
            let x = self.layout.x(column);
            let top = tops[column];
            let _ = writeln!(
                text,
                "<path d=\"M{x} {top}V{}\" stroke=\"{RULE}\" stroke-width=\"2\"/>",
                self.y
            );
            for &(stopped, started) in &lane.downtimes {
                let from = self.y_of(stopped, top, rows);
                let to = self.y_of(started, top, rows);
                if from < to {
                    let _ = writeln!(
                        text,
                        "<path d=\"M{x} {from}V{to}\" stroke=\"{MUTED}\" stroke-width=\"9\" \
                         opacity=\".55\"/>"
                    );
                }
            }
        }
        text
    }
}

/// A message only shows what a fault has done, so it is never red.
fn color(arrow: &Arrow) -> &'static str {
    let is_rejected = arrow.error.is_some_and(|error| !is_routine(error));
    if is_rejected || arrow.arrived.is_none() || arrow.is_late() { AMBER } else { INK }
}
