//! The figures of one run, and of all runs of one incident under one setting.

use faultline_config::Acks;
use faultline_judge::RunOutcome;
use faultline_report::chart::{Finding, Tile};
use faultline_report::{Pauses, Share, median};
use faultline_scenario::Scenario;
use faultline_trace::outcome::End;
use serde::{Deserialize, Serialize};

/// The figures of one run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Run {
    pub seed: u64,
    /// Acknowledged records that are gone although nobody deleted them. With acks=0, the records that are missing.
    pub lost: u64,
    /// Records that the producers reported as failed.
    pub failed: u64,
    /// Whether Kafka should have kept the lost records with these settings.
    pub is_bug: bool,
    /// The longest time in which no record could be written.
    pub pause_ms: u64,
    /// The median time from the application's send to the acknowledgement.
    pub p50_us: u64,
    pub p99_us: u64,
}

impl Run {
    /// Returns `None` if the run did not reach its end.
    pub fn of(scenario: &Scenario, outcome: &RunOutcome) -> Option<Run> {
        if outcome.end != End::Complete {
            return None;
        }
        let (counts, loss) = faultline_report::counts(outcome);
        let latency = faultline_report::produce_latency(outcome);
        let waits =
            scenario.variants[0].producers().any(|(_, load, config)| config.acks != Acks::Zero && !load.is_past);
        let micros = |ms: Option<f64>| ms.map_or(0, |ms| (ms * 1_000.0).round() as u64);
        Some(Run {
            seed: outcome.seed,
            lost: counts.gone,
            failed: counts.failed,
            is_bug: loss.is_some_and(|ruling| ruling.is_bug()),
            pause_ms: if waits { Pauses::of(&outcome.timeline).longest_ms } else { 0 },
            p50_us: micros(latency.as_ref().map(|latency| latency.p50)),
            p99_us: micros(latency.as_ref().map(|latency| latency.p99)),
        })
    }
}

/// The runs of one incident under one setting, summed up.
pub struct Figures {
    /// The runs that lost records.
    pub share: Share,
    pub most_lost: u64,
    /// The medians over the runs.
    pause_ms: u64,
    latency_us: [u64; 2],
}

impl Figures {
    pub fn of(runs: &[Run]) -> Figures {
        let of_run = |figure: fn(&Run) -> u64| median(runs.iter().map(figure)).unwrap_or(0);
        Figures {
            share: Share::of(runs.iter().filter(|run| run.lost > 0).count() as u64, runs.len() as u64),
            most_lost: runs.iter().map(|run| run.lost).max().unwrap_or(0),
            pause_ms: of_run(|run| run.pause_ms),
            latency_us: [of_run(|run| run.p50_us), of_run(|run| run.p99_us)],
        }
    }

    /// The median and the 99th percentile in microseconds, if the producers wait for acknowledgements.
    pub fn latency(&self) -> Option<[u64; 2]> {
        (self.latency_us[1] > 0).then_some(self.latency_us)
    }

    pub fn tile(&self) -> Tile {
        Tile {
            share: self.share,
            most_gone: self.most_lost,
            finding: Finding::NotSearched,
            other_timings: Vec::new(),
            pause_us: self.latency().map(|_| self.pause_ms * 1_000),
        }
    }
}
