//! Sums up the clusters of a campaign, and groups their alarms by cause.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::path::Path;

use faultline_run_report::{SCHEMA, count};
use faultline_scenario::escape::shell_word;
use serde::Serialize;

use super::{Alarm, Alone, Plan as _, Played, RealCampaign};

/// The result of a campaign, as its JSON has it.
#[derive(Serialize)]
pub struct RealReport<'a> {
    schema: u32,
    command: String,
    on: &'a str,
    #[serde(skip)]
    options: &'a str,
    pub summary: Totals,
    /// The new ones come first.
    causes: Vec<Cause<'a>>,
    scenarios: &'a [Played],
}

/// The sums over some clusters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Totals {
    pub clusters: u64,
    /// The clusters that Faultline could not play to their end.
    pub not_played: u64,
    pub episodes: u64,
    pub episodes_with_failure: u64,
    /// It includes the JVMs, the model's runs and the replays.
    pub processor_ms: u64,
    pub episodes_per_processor_hour: Option<u64>,
    pub new_alarms: u64,
    pub known_alarms: u64,
}

#[derive(Serialize)]
struct Cause<'a> {
    cause: &'a str,
    known: Option<&'a str>,
    cases: Vec<Case<'a>>,
}

#[derive(Serialize)]
struct Case<'a> {
    seed: u64,
    /// The name of the smallest scenario file that shows it.
    file: String,
    #[serde(skip)]
    alarm: &'a Alarm,
}

impl Totals {
    pub fn of<'a>(clusters: impl IntoIterator<Item = &'a Played>) -> Totals {
        let mut totals = Totals::default();
        for played in clusters {
            totals.clusters += 1;
            totals.not_played += u64::from(played.problem.is_some());
            totals.episodes += played.episodes;
            totals.episodes_with_failure += played.episodes_with_failure;
            totals.processor_ms += played.processor_ms;
            for alarm in &played.alarms {
                totals.new_alarms += u64::from(alarm.known.is_none());
                totals.known_alarms += u64::from(alarm.known.is_some());
            }
        }

        totals.episodes_per_processor_hour =
            (totals.episodes * 3_600_000).checked_div(totals.processor_ms);
        totals
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let episodes = count(self.episodes, "episode");
        let new = count(self.new_alarms, "new alarm");
        write!(f, "{episodes}, {new}, {} known", self.known_alarms)?;
        if self.not_played > 0 {
            write!(f, ", {} not played", count(self.not_played, "cluster"))?;
        }
        Ok(())
    }
}

impl<'a> RealReport<'a> {
    pub fn of(campaign: &'a RealCampaign, scenarios: &'a [Played]) -> RealReport<'a> {
        let mut by_cause: BTreeMap<_, Vec<Case<'_>>> = BTreeMap::new();
        for Played { seed, alarms, .. } in scenarios {
            for alarm in alarms {
                let case = Case { seed: *seed, file: file_of_alarm(*seed, alarm), alarm };
                by_cause.entry((alarm.known.as_deref(), &alarm.cause)).or_default().push(case);
            }
        }

        let causes =
            by_cause.into_iter().map(|((known, cause), cases)| Cause { cause, known, cases });
        RealReport {
            schema: SCHEMA,
            command: campaign.command(),
            on: &campaign.on,
            options: &campaign.options,
            summary: Totals::of(scenarios),
            causes: causes.collect(),
            scenarios,
        }
    }

    /// The text of each scenario file that is to be saved, by its name.
    pub fn files(&self) -> BTreeMap<String, &'a str> {
        let mut files = BTreeMap::new();
        for Played { seed, scenario, alarms, .. } in self.scenarios {
            if let Some(scenario) = scenario {
                files.insert(file_of_series(*seed), scenario.as_str());
            }
            for alarm in alarms {
                if let Alone::Repeats { scenario } = &alarm.alone {
                    files.insert(file_of_alarm(*seed, alarm), scenario);
                }
            }
        }
        files
    }

    /// The report for a terminal. The [files](RealReport::files) are in `directory`.
    pub fn text(&self, directory: &Path) -> String {
        let totals = self.summary;
        let mut text = format!("{} of {}: {totals}\n", count(totals.clusters, "cluster"), self.on);
        let failures = count(totals.episodes_with_failure, "episode");
        let _ = writeln!(text, "A server, the network or a client failed in {failures}.");
        if let Some(rate) = totals.episodes_per_processor_hour {
            let seconds = count(totals.processor_ms / 1_000, "processor second");
            let _ = writeln!(text, "It took {seconds}: {rate} episodes per processor hour.");
        }

        let command = |file: &str| {
            let path = shell_word(&directory.join(file).to_string_lossy());
            format!("faultline run {path} {}", self.options)
        };
        for Cause { cause, known, cases } in &self.causes {
            let kind = known.map_or("New".to_owned(), |name| format!("Known as {name}"));
            let _ = writeln!(text, "\n{kind}: {cause}, {}", count(cases.len() as u64, "alarm"));
            for case in cases {
                let _ = writeln!(text, "  {case}\n    {}", command(&case.file));
            }
        }

        for Played { seed, problem, .. } in self.scenarios {
            if let Some(problem) = problem {
                let command = command(&file_of_series(*seed));
                let _ = writeln!(text, "\nSeed {seed} could not be played: {problem}\n  {command}");
            }
        }
        text
    }
}

impl fmt::Display for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}", self.seed)?;
        if let Some(episode) = self.alarm.episode {
            write!(f, ", episode {episode}")?;
        }

        let alone = match self.alarm.alone {
            Alone::NotReplayed => "",
            Alone::DoesNotRepeat => " (did not repeat alone)",
            Alone::Repeats { .. } => " (repeats alone)",
        };
        write!(f, "{alone}: {}", self.alarm.detail)
    }
}

fn file_of_series(seed: u64) -> String {
    format!("seed-{seed}.toml")
}

fn file_of_alarm(seed: u64, alarm: &Alarm) -> String {
    match (&alarm.alone, alarm.episode) {
        (Alone::Repeats { .. }, Some(episode)) => format!("seed-{seed}-episode-{episode}.toml"),
        _ => file_of_series(seed),
    }
}
