//! The charts of a campaign: how its runs ended, and how its coverage grew.

use faultline_run_report::Language;
use faultline_run_report::chart::{
    self, BLUE, Bar, Bars, ORANGE, Panel, Picture, VERMILION, counted, number,
};

use super::Report;

impl Report {
    /// The charts, each with the name of its file. Only a merged campaign has one of its coverage.
    pub fn charts(&self) -> Vec<(&'static str, Picture)> {
        let mut charts = vec![("campaign", self.outcomes().draw())];
        if let Some(coverage) = &self.coverage {
            let points: Vec<(u64, u64)> = [(0, 0)]
                .iter()
                .chain(&coverage.curve)
                .map(|&(runs, reached)| (runs, reached as u64))
                .collect();

            let runs = counted(self.seeds_run, "run");
            let all = counted(coverage.points as u64, "point");
            let title = format!("After {runs}, coverage is {all}.");
            let curve = chart::curve(&title, &self.campaign(), ["Runs", "Points reached"], &points);
            charts.push(("coverage", curve));
        }
        charts
    }

    fn campaign(&self) -> String {
        let with = if self.defects.is_empty() {
            String::new()
        } else {
            format!(" with {}", self.defects.join(", "))
        };
        format!("Profile {}{with}, seeds from {} on.", self.profile, self.first_seed)
    }

    fn outcomes(&self) -> Bars {
        let passed = (
            "No failure".to_owned(),
            self.seeds_run.saturating_sub(self.failing_runs as u64),
            BLUE,
        );
        let failures = self.ways.iter().map(|(name, runs)| (name.clone(), *runs, VERMILION));
        let known = self
            .known_defects
            .iter()
            .map(|defect| (format!("Known: {}", defect.reason), defect.known.runs, ORANGE));

        let bar = |(label, runs, color)| {
            (label, Bar { values: vec![runs], color, text: counted(runs, "run") })
        };
        let (labels, bars) = failures.chain([passed]).chain(known).map(bar).unzip();

        let runs = counted(self.seeds_run, "run");
        let failing = number(self.failing_runs as u64);
        Bars {
            title: match self.ways.len() {
                0 if let Some(gap) = &self.gap => format!("Not passed after {runs}: {gap}."),
                0 if self.failures.is_empty() => format!("No failure in {runs}."),
                0 => format!("No failure in {runs} with random faults, but incidents fail."),
                ways => format!("{failing} of {runs} failed, in {}.", counted(ways as u64, "way")),
            },
            subtitle: self.campaign(),
            labels,
            panels: vec![Panel { heading: "Runs".to_owned(), is_time: false, bars }],
            legend: vec![
                (VERMILION, "a failure".to_owned()),
                (BLUE, "no failure".to_owned()),
                (ORANGE, "harm by a known or suspected defect".to_owned()),
            ],
            sample: "campaign",
            language: Language::English,
        }
    }
}
