//! The panels that show periods as bars with captions: waits, ends of members and harmed records.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use faultline_timeline::writes::OUTAGE_BEYOND;
use faultline_verdict::Affiliation;
use faultline_verdict::series::{HarmedRecords, Wait};
use faultline_world::name::Name;
use indexmap::IndexSet;
use itertools::Itertools as _;
use plotters::style::Color as _;
use serde_json::json;

use super::{Dashboard, joined};
use crate::answer::{self, limit_of, time_beside};
use crate::chart::sheet::{BOLD, Font, SMALL};
use crate::chart::{BAD, INK, LOSS, MUTED, number};
use crate::clients::affiliation_text;
use crate::parts::limit_on;
use crate::{Metric, View};

// These sizes are in pixels.
const BAR: i32 = 14;
const CAPTION: i32 = 18;
const CAPTION_GAP: i32 = 12;

/// The most topics or groups that get a panel of one kind. One line says how many have none.
const PANELS_MAX: usize = 12;

/// The opacity of the bars that are not the subject of their panel.
const LIGHT: f64 = 0.35;

/// A text below a bar.
struct Caption {
    span: Range<i32>,
    text: String,
    font: Font,
}

impl<'a> Dashboard<'a> {
    /// Begins a panel, and returns the place of its bars.
    fn bar_panel(&mut self, name: &str, detail: &str) -> Range<i32> {
        let top = self.panel(name, detail, BAR + CAPTION).start;
        top..top + BAR
    }

    /// Writes captions below the `bars`. One is left out if an earlier one has taken its place.
    fn captions(&self, bars: &Range<i32>, captions: impl IntoIterator<Item = Caption>) {
        let mut taken = Vec::<Range<i32>>::new();
        for Caption { span, text, font } in captions {
            let text = font.cut(&text, self.across.end - self.text_edge());
            let width = font.width(&text);
            let is_free = |left: &i32| {
                let room = left - CAPTION_GAP..left + width + CAPTION_GAP;
                taken.iter().all(|other| other.end <= room.start || room.end <= other.start)
            };

            // It begins or ends with its bar.
            let places = [span.start, span.end - width].map(|left| self.text_start(left, width));
            if let Some(left) = places.into_iter().find(is_free) {
                self.sheet.text((left, bars.end + CAPTION / 2 + 2), &text, font);
                taken.push(left..left + width);
            }
        }
    }

    fn left_out(&mut self, name: &str, all: usize) {
        if all > PANELS_MAX {
            let place = self.panel(name, "", CAPTION);
            let text = self.language.say("incident-more", json!({ "amount": all - PANELS_MAX }));
            self.sheet.text((self.across.start, place.start + CAPTION / 2), &text, SMALL);
        }
    }

    /// The write outages of each topic and the processing delays of each group. Other waits get
    /// panels if they are `asked` for, or have broken a limit.
    pub(super) fn waits(&mut self, asked: Option<Metric>) {
        let failed = self.run.conclusion.expectations.iter().filter(|it| it.has_failed());
        let in_question =
            Vec::from_iter(asked.into_iter().chain(failed.filter_map(|it| it.metric)));
        let usual = [Metric::WriteOutage, Metric::ProcessingDelay];

        for metric in IndexSet::<Metric>::from_iter(in_question.iter().copied().chain(usual)) {
            let mut waits = self.waits_of(metric);
            if !in_question.contains(&metric) {
                waits.retain(|(_, ms)| Duration::from_millis(*ms) > OUTAGE_BEYOND);
            }

            if waits.len() > PANELS_MAX {
                waits.sort_by_cached_key(|(wait, ms)| Reverse((self.is_too_long(wait), *ms)));
            }
            for (wait, ms) in waits.iter().take(PANELS_MAX) {
                self.wait(wait, *ms);
            }
            if !waits.is_empty() {
                self.left_out(&self.say(metric.name()), waits.len());
            }
        }
    }

    /// The waits of each topic or group with their milliseconds, or else that of the whole cluster.
    fn waits_of(&self, metric: Metric) -> Vec<(&'a Wait, u64)> {
        let own = self.series.waits.iter().filter(|wait| wait.metric == metric);
        let measured =
            own.filter_map(|wait| Some((wait, self.run.metrics.get_in(wait.view, metric)?)));

        let (whole, parts): (Vec<_>, Vec<_>) =
            measured.partition(|(wait, _)| wait.view == View::SOURCE);
        if parts.is_empty() { whole } else { parts }
    }

    fn is_too_long(&self, wait: &Wait) -> bool {
        limit_on(self.run, wait.view, wait.metric).is_some_and(|limit| limit.is_broken)
    }

    fn wait(&mut self, wait: &Wait, ms: u64) {
        let Wait { metric, view, subject, periods, all } = wait;
        let (Some(first), Some(last)) = (periods.first(), periods.last()) else { return };
        let longest = first.start..last.end;

        let bars = self.bar_panel(&self.say(metric.name()), &self.place_of(*view, *subject));
        let color = if self.is_too_long(wait) { BAD } else { LOSS };
        for span in joined(all.iter().map(|period| self.span(period.clone()))) {
            self.sheet.fill(span, bars.clone(), color.mix(LIGHT));
        }
        self.sheet.fill(self.span(longest.clone()), bars.clone(), color);

        let limit = limit_on(self.run, *view, *metric).map(|limit| limit.expectation);
        let value = match limit {
            Some(limit) => time_beside(ms, limit.value, self.language),
            None => self.language.duration(ms),
        };
        let fields = json!({
            "value": value,
            "times": self.times(&longest),
            "limit": limit.map(|limit| limit_of(limit, self.language)),
        });
        let text = self.language.say("incident-value", fields);
        let main = Caption { span: self.span(longest.clone()), text, font: BOLD.colored(color) };

        let others = all.iter().filter(|it| it.end < longest.start || longest.end < it.start);
        let others = others.sorted_by_key(|period| Reverse(period.end - period.start));
        let others = others.map(|period| Caption {
            span: self.span(period.clone()),
            text: self.times(period),
            font: SMALL,
        });
        self.captions(&bars, [main].into_iter().chain(others));
    }

    /// `topic orders`, or the subject of a wait that belongs to no topic or group.
    fn place_of(&self, view: View, subject: Option<Name>) -> String {
        let affiliation = match view {
            View::Topic(topic) => Affiliation::Topic(topic.to_string()),
            View::Group(group) => Affiliation::Group(group.to_string()),
            View::Cluster(_) => return subject.map(|it| it.to_string()).unwrap_or_default(),
        };
        affiliation_text(&affiliation, self.language)
    }

    /// One panel for each group of which a member has ended. A light bar lasts until its restart.
    pub(super) fn member_ends(&mut self) {
        let series = self.series;
        let groups = IndexSet::<Name>::from_iter(series.member_ends.iter().map(|end| end.group));
        let name = self.say("member-ends");

        for &group in groups.iter().take(PANELS_MAX) {
            let bars = self.bar_panel(&name, &self.place_of(View::Group(group), None));
            let ends = series.member_ends.iter().filter(|end| end.group == group);

            let absences =
                ends.clone().map(|end| self.span(end.at..end.back_at.unwrap_or(self.end)));
            for span in joined(absences) {
                self.sheet.fill(span, bars.clone(), MUTED.mix(LIGHT));
            }

            let mut captions = Vec::new();
            for end in ends.sorted_by_key(|end| end.has_closed) {
                let span = self.span(end.at..end.at);
                self.sheet.fill(span.clone(), bars.clone(), INK);

                let fields = json!({
                    "member": end.member,
                    "has_closed": end.has_closed,
                    "time": self.times(&(end.at..end.at)),
                    "back": end.back_at.map(|at| self.times(&(at..at))),
                });
                let text = self.language.say("incident-member-end", fields);
                captions.push(Caption { span, text, font: SMALL.colored(INK) });
            }
            self.captions(&bars, captions);
        }
        self.left_out(&name, groups.len());
    }

    /// Marks the times at which records were lost, skipped or repeated.
    pub(super) fn harmed(&mut self, HarmedRecords { harm, counts, period }: &HarmedRecords) {
        let bars = self.bar_panel(&self.say(answer::name_of(*harm)), "");
        let color = self.color_of(harm.metric(), LOSS);

        let spans = counts.iter().map(|(at, _)| self.span(*at..*at + self.end / 300));
        for span in joined(spans) {
            self.sheet.fill(span, bars.clone(), color);
        }

        let marked: u64 = counts.iter().map(|(_, count)| count).sum();
        let all = self.run.metrics.total(*harm).amount;
        let text = match period {
            Some(period) => {
                let of_all = if all > marked { Some(number(all)) } else { None };
                let fields =
                    json!({ "amount": marked, "all": of_all, "times": self.times(period) });
                self.language.say("incident-records", fields)
            }
            None => self.language.say("incident-records-without-time", json!({ "amount": all })),
        };
        let span = self.span(period.clone().unwrap_or(Duration::ZERO..self.end));
        self.captions(&bars, [Caption { span, text, font: BOLD.colored(color) }]);
    }
}
