//! The whole incident on one time axis, as an operator's dashboard would show it.
//!
//! The panels draw the [`Series`] of a run, and have the names of Kafka's metrics. They use only
//! the colours of `palette.css`, so that a page can replace them in dark mode.

mod bars;
mod curves;
mod servers;

use std::ops::Range;
use std::time::Duration;

use faultline_verdict::series::{Partitions, Series};
use itertools::Itertools as _;
use plotters::style::{Color, RGBColor};
use serde_json::json;

use super::sheet::{AXIS, Axis, BOLD, Font, LEFT, PLAIN, Plot, SMALL, Sheet, round_time};
use super::{ACCENT, AMBER, BAD, INK, LINE, Layout, MUTED, PAPER, Picture, name_of};
use crate::clients::Introductions;
use crate::{CheckedRun, ExpectationReport, Language, Metric};

// These sizes are in pixels.
const BAR: i32 = 22;
const MARKER_RADIUS: i32 = 10;
/// The room between a panel and the rules around it.
const PADDING: i32 = 6;

const FAULTS_MAX: usize = 5;

/// A numbered line of "What happened".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Marker {
    pub at: Duration,
    pub is_harm: bool,
}

/// The chart of one run.
pub struct IncidentChart<'a> {
    pub run: &'a CheckedRun,
    pub series: &'a Series,
    /// The metric that the page is about. It gets a panel even if it would have none otherwise.
    pub asked: Option<Metric>,
    /// In the order of time, and numbered from 1.
    pub markers: &'a [Marker],
}

/// An [`IncidentChart`] that is being drawn from the top down.
struct Dashboard<'a> {
    run: &'a CheckedRun,
    series: &'a Series,
    language: Language,
    layout: Layout,
    sheet: Sheet,
    /// The left edge of the names.
    margin: i32,
    /// The left and the right edge of all plots.
    across: Range<i32>,
    time: Axis,
    end: Duration,
}

impl IncidentChart<'_> {
    pub fn draw(&self, layout: Layout, language: Language) -> Picture {
        let IncidentChart { run, series, asked, markers } = *self;
        let last = markers.iter().map(|marker| marker.at).fold(series.end, Duration::max);
        let end = last.mul_f64(1.03);

        let title = language.say("incident-chart", json!({ "run": name_of(run, language) }));
        let (sheet, margin, across, ticks) = match layout {
            Layout::Wide => (Sheet::blank(1184, &title), 0, 290..1160, 12),
            Layout::Phone => (Sheet::blank(358, &title), 0, 72..338, 5),
            Layout::File => {
                let sheet = Sheet::new(&title, &describe_cluster(run, series, language));
                (sheet, LEFT, 300..970, 10)
            }
        };
        let time = Axis::linear(0.0, micros(end), ticks, round_time).until(micros(end));
        let mut board =
            Dashboard { run, series, language, layout, sheet, margin, across, time, end };

        if !markers.is_empty() {
            board.sheet.y += 2 * MARKER_RADIUS + 12;
        }
        let top = board.sheet.y;

        board.faults();
        match asked {
            Some(Metric::Latency) => board.latency(),
            Some(Metric::CommittedLag) => board.committed_lag(),
            Some(_) | None => {}
        }
        board.member_ends();
        for records in &series.harmed {
            board.harmed(records);
        }
        board.waits(asked);
        board.servers();
        board.records();
        board.partitions();
        board.lags();
        board.disk();

        let height = top..board.sheet.y;
        board.sheet.behind(|| board.shade_faults(height.clone()));
        board.markers(markers, height);
        board.time_axis();
        board.sheet.finish()
    }
}

/// `6 brokers in 3 zones, 12 partitions, 6,000 records`
pub(crate) fn describe_cluster(run: &CheckedRun, series: &Series, language: Language) -> String {
    let fields = json!({
        "brokers": run.settings.brokers,
        "zones": series.servers.iter().filter_map(|lane| lane.zone.as_ref()).dedup().count(),
        "partitions": series.partitions.as_ref().map(Partitions::most),
        "amount": run.metrics.counts.sent,
        "has_mirror": run.metrics.has_mirror,
    });
    language.say("incident-cluster", fields)
}

/// The expectation that the panel of a metric is about: one that has failed, or else the first.
fn expectation(run: &CheckedRun, metric: Metric) -> Option<&ExpectationReport> {
    let own = run.conclusion.expectations.iter().filter(|it| it.metric == Some(metric));
    own.min_by_key(|it| !it.has_failed())
}

fn micros(time: Duration) -> f64 {
    time.as_micros() as f64
}

impl Dashboard<'_> {
    fn say(&self, name: &str) -> String {
        self.language.label("incident-panel", name)
    }

    /// Begins a panel with a rule and its name, and returns the place of its plot.
    fn panel(&mut self, name: &str, detail: &str, height: i32) -> Range<i32> {
        let Dashboard { sheet, margin, across, .. } = self;
        sheet.fill(*margin..across.end, sheet.y..sheet.y + 1, LINE);

        let mut top = sheet.y + PADDING;
        let mut least = 0;
        if self.layout == Layout::Phone {
            sheet.text((*margin, top + 8), name, BOLD);
            let left = *margin + BOLD.width(name) + 8;
            if left + SMALL.width(detail) <= across.end {
                sheet.text((left, top + 8), detail, SMALL);
            } else {
                top += 16;
                sheet.text((*margin, top + 8), &SMALL.cut(detail, across.end), SMALL);
            }
            top += 22;
        } else {
            let room = across.start - *margin - 64;
            sheet.text((*margin, top + 10), &BOLD.cut(name, room), BOLD);
            sheet.text((*margin, top + 26), &SMALL.cut(detail, room), SMALL);
            least = if detail.is_empty() { 0 } else { 34 };
        }

        sheet.y = top + height.max(least) + PADDING;
        top..top + height
    }

    /// A plot along the time axis, from zero up to `most`.
    fn plot(&self, height: Range<i32>, most: f64) -> Plot {
        let up = Axis::bare(0.0, most);
        self.sheet.plot(self.across.clone(), height, self.time.without_numbers(), up)
    }

    /// The pixels of a period. The shortest one is still visible.
    fn span(&self, period: Range<Duration>) -> Range<i32> {
        let [from, to] = [period.start, period.end].map(|at| self.x(at));
        from..to.max(from + 2)
    }

    fn x(&self, at: Duration) -> i32 {
        self.time.pixel(micros(at), self.across.clone())
    }

    /// `41.2 s to 71.3 s`, or one time for a moment.
    fn times(&self, period: &Range<Duration>) -> String {
        // A tenth of a second could not tell the ends of a shorter period apart.
        let length = period.end - period.start;
        let is_short = !length.is_zero() && length < Duration::from_secs(1);
        let [start, end] = [period.start, period.end].map(|at| {
            let ms = at.as_millis() as u64;
            self.language.exact_duration(if is_short { ms } else { (ms + 50) / 100 * 100 })
        });

        if start == end {
            return start;
        }
        self.language.say("fault-period", json!({ "start": start, "end": end }))
    }

    /// The left edge of the texts in a plot. On a phone, no name stands beside the plot.
    fn text_edge(&self) -> i32 {
        if self.layout == Layout::Phone { self.margin } else { self.across.start }
    }

    /// The place nearest to `left` from which a text of this width fits.
    fn text_start(&self, left: i32, width: i32) -> i32 {
        left.min(self.across.end - width).max(self.text_edge())
    }

    /// Writes a text on the side of a span that has more room.
    fn beside(&self, span: &Range<i32>, y: i32, text: &str, font: Font) {
        let right = self.across.end - span.end - 6;
        let left = span.start - self.margin.max(self.across.start - 60) - 6;
        if font.width(text) <= right || left <= right {
            self.sheet.text((span.end + 6, y), &font.cut(text, right), font);
        } else {
            self.sheet.text((span.start - 6, y), &font.cut(text, left), font.right());
        }
    }

    /// The periods and the indexes of the faults that have begun. One without an end is a moment.
    fn fired(&self) -> Vec<(Range<Duration>, usize)> {
        let mut fired = Vec::new();
        for (index, fault) in self.run.faults.iter().enumerate() {
            let Some(from) = fault.at_ms else { continue };
            let [from, to] = [from, fault.ended_ms.unwrap_or(from)].map(Duration::from_millis);
            fired.push((from..to, index));
        }
        fired.sort_by_key(|(period, _)| period.start);
        fired
    }

    fn faults(&mut self) {
        let fired = self.fired();
        if fired.is_empty() {
            return;
        }

        let rows = fired.len().min(FAULTS_MAX) as i32;
        let detail = match fired.len().checked_sub(FAULTS_MAX) {
            Some(1..) => {
                let fields = json!({ "shown": FAULTS_MAX, "all": fired.len() });
                self.language.say("incident-first-faults", fields)
            }
            _ => String::new(),
        };
        let place = self.panel(&self.say("faults"), &detail, rows * (BAR + 2) - 2);

        let mut clients = Introductions::new(self.run, self.language);
        for ((period, index), row) in fired.into_iter().zip(0..rows) {
            let words = self.run.faults[index].in_words(self.language);
            let text = self.times(&period) + &self.language.plain("colon") + &clients.apply(&words);
            let top = place.start + row * (BAR + 2);
            let span = self.span(period);
            self.sheet.fill(span.clone(), top..top + BAR, AMBER.mix(0.5));

            // A text begins with its bar if there is room, and may reach beyond it.
            let text = PLAIN.cut(&text, self.across.end - self.text_edge());
            let left = self.text_start(span.start + 6, PLAIN.width(&text));
            self.sheet.text((left, top + BAR / 2), &text, PLAIN);
        }
    }

    /// Red if the run has failed an expectation about the metric.
    fn color_of(&self, metric: Option<Metric>, otherwise: RGBColor) -> RGBColor {
        let expected = metric.and_then(|metric| expectation(self.run, metric));
        if expected.is_some_and(ExpectationReport::has_failed) { BAD } else { otherwise }
    }

    fn shade_faults(&self, height: Range<i32>) {
        let periods = self.fired().into_iter().map(|(period, _)| period);
        let lasting = periods.filter(|period| !period.is_empty());
        for span in joined(lasting.map(|period| self.span(period))) {
            self.sheet.fill(span, height.clone(), AMBER.mix(0.09));
        }
    }

    /// Markers of nearly the same time stand side by side, and each has a line to its time.
    fn markers(&self, markers: &[Marker], height: Range<i32>) {
        let room = self.across.end - self.margin - MARKER_RADIUS;
        let step = (2 * MARKER_RADIUS + 2).min(room / markers.len().max(1) as i32);
        let mut places = Vec::from_iter(markers.iter().map(|marker| self.x(marker.at)));
        for nth in 1..places.len() {
            places[nth] = places[nth].max(places[nth - 1] + step);
        }
        let mut limit = self.across.end;
        for place in places.iter_mut().rev() {
            *place = limit.min(*place);
            limit = *place - step;
        }

        self.sheet.behind(|| {
            for x in markers.iter().map(|marker| self.x(marker.at)).dedup() {
                self.sheet.fill(x..x + 1, height.clone(), INK.mix(0.2));
            }
        });
        let y = height.start - MARKER_RADIUS - 10;
        for ((marker, place), number) in markers.iter().zip(places).zip(1..) {
            let color = if marker.is_harm { BAD } else { INK };
            self.sheet.line([(place, y + MARKER_RADIUS), (self.x(marker.at), height.start)], MUTED);
            self.sheet.disc((place, y), MARKER_RADIUS as u32, color);
            let font = SMALL.bold().colored(PAPER).centered();
            self.sheet.text((place, y), &format!("{number}"), font);
        }
    }

    fn time_axis(&mut self) {
        let y = self.sheet.y;
        self.sheet.fill(self.margin..self.across.start, y..y + 1, LINE);
        self.sheet.plot(self.across.clone(), y - 1..y, self.time.clone(), Axis::bare(0.0, 1.0));
        self.sheet.y += AXIS - 8;
    }
}

/// Joins the spans that touch. They come in the order of their starts.
fn joined(spans: impl Iterator<Item = Range<i32>>) -> impl Iterator<Item = Range<i32>> {
    spans.coalesce(|one, next| {
        if next.start <= one.end { Ok(one.start..one.end.max(next.end)) } else { Err((one, next)) }
    })
}
