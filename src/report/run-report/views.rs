//! The tabs of a report's page. Each variant has one, with its own reasons, chart and diagram. The
//! run with the best change has another, which has only a chart.

use std::time::Duration;

use faultline_scenario::split_label;
use faultline_sequence::MissingFrames;
use itertools::Itertools as _;
use serde_json::json;

use crate::answer::Story;
use crate::chart::{self, IncidentChart, Layout, Marker, Picture};
use crate::diagram::Diagram;
use crate::headline::variant_name;
use crate::html::View;
use crate::parts::Parts;
use crate::phrases::{diagram_command, spaced};
use crate::player::in_all_languages;
use crate::{Answer, CheckedRun, Language, Metric};

/// Builds the tabs of one page.
pub(crate) struct Views<'a> {
    all: &'a [CheckedRun],
    /// The run that the answer is about.
    leading: &'a CheckedRun,
    answers: [Answer; Language::ALL.len()],
}

impl<'a> Views<'a> {
    pub fn new(all: &'a [CheckedRun], leading: &'a CheckedRun) -> Views<'a> {
        Views { all, leading, answers: Language::ALL.map(|language| Answer::of(all, language)) }
    }

    pub fn of_variant(
        &self,
        run: &CheckedRun,
        diagram: &Result<Option<Diagram<'_>>, MissingFrames>,
    ) -> View {
        let name = |variant: Option<String>, language: Language| {
            variant.unwrap_or_else(|| language.plain("view-unchanged"))
        };
        let mut view = View {
            label: Some(run.label.clone()),
            is_leading: std::ptr::eq(run, self.leading),
            stories: in_all_languages(|language| self.story(run, language)),
            ..self.with_chart(run, &self.markers(run), run, name)
        };

        match diagram {
            Ok(Some(diagram)) => view.diagram = in_all_languages(|language| diagram.html(language)),
            Ok(None) => {}
            Err(MissingFrames { .. }) => {
                view.lacks_frames = true;
                view.diagram_command = diagram_command(run);
            }
        }
        view
    }

    /// Returns `None` if no change has helped.
    pub fn of_change(&self) -> Option<View> {
        let fix = self.leading.fix.as_ref()?;
        let run = fix.run.as_deref().filter(|run| run.series.is_some())?;

        let name = |variant: Option<String>, language: Language| {
            language.say("view-changed", json!({ "variant": variant, "kind": fix.kind }))
        };
        Some(self.with_chart(run, &[], self.leading, name))
    }

    /// The settings in which the variants differ, if there are several. Tabs then have only their
    /// values, because they would not fit side by side otherwise.
    pub fn axes(&self) -> Option<String> {
        let name = variant_name(self.leading, self.all);
        let settings = settings_of(&name);
        if settings.len() > 1 { Some(settings.iter().map(|(key, _)| key).join(", ")) } else { None }
    }

    /// The chart of the leading run, as a file has it.
    pub fn chart_for_file(&self) -> Option<Picture> {
        let markers = self.markers(self.leading);
        Some(self.chart(self.leading, &markers)?.draw(Layout::File, Language::English))
    }

    /// Returns `None` for the only variant.
    fn name_of(&self, run: &CheckedRun) -> Option<String> {
        let has_others = self.all.iter().any(|other| other.label != run.label);
        if has_others { Some(spaced(&variant_name(run, self.all))) } else { None }
    }

    fn short_name_of(&self, run: &CheckedRun) -> Option<String> {
        let name = self.name_of(run)?;
        if self.axes().is_none() {
            return Some(name);
        }
        Some(settings_of(&name).iter().map(|(_, value)| value).join(", "))
    }

    fn story(&self, run: &CheckedRun, language: Language) -> Story {
        self.answers[language as usize].story_of(run, self.leading, self.all, language)
    }

    fn markers(&self, run: &CheckedRun) -> Vec<Marker> {
        let marker = |(ms, is_harm)| Marker { at: Duration::from_millis(ms), is_harm };
        self.story(run, Language::English).moments().map(marker).collect()
    }

    /// All charts are about the metric of the leading run, so that they can be compared.
    fn chart<'c>(&self, run: &'c CheckedRun, markers: &'c [Marker]) -> Option<IncidentChart<'c>> {
        let asked = match self.leading.question {
            Some(question) => question.metric.parse::<Metric>().ok(),
            None => self.leading.harms.first().and_then(|harm| harm.kind.metric()),
        };
        Some(IncidentChart { run, series: run.series.as_ref()?, asked, markers })
    }

    /// `name` words the tab, given the name of its `variant`.
    fn with_chart(
        &self,
        run: &CheckedRun,
        markers: &[Marker],
        variant: &CheckedRun,
        name: impl Fn(Option<String>, Language) -> String,
    ) -> View {
        let mut view = View {
            name: in_all_languages(|language| name(self.name_of(variant), language)),
            short_name: in_all_languages(|language| name(self.short_name_of(variant), language)),
            parts: in_all_languages(|language| Parts::of(run, language)),
            ..View::default()
        };

        if let Some(incident) = self.chart(run, markers) {
            view.cluster = in_all_languages(|language| {
                chart::describe_cluster(run, incident.series, language)
            });
            view.charts = in_all_languages(|language| {
                chart::for_both_screens(|layout| incident.draw(layout, language))
            });
        }
        view
    }
}

/// The keys and the values in the name of a variant.
fn settings_of(name: &str) -> Vec<(&str, &str)> {
    split_label(name).into_iter().filter_map(|setting| setting.trim().split_once('=')).collect()
}
