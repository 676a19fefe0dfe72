//! What Apache Kafka did in the cells. `tests/suites/kafka/durability` plays their files there.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use faultline_durability::Cell;
use faultline_run_report::median;
use faultline_scenario::FileKind;
use serde::{Deserialize, Serialize};

/// "No loss" needs this many runs on Kafka, and so does the claim that a loss does not show there.
const RUNS_MIN: usize = 3;
/// The report gives no amount that differs from Kafka's by more than this factor.
const FACTOR_MAX: u64 = 3;

/// The runs on Apache Kafka, by the name of their cell.
#[derive(Debug, Default, Deserialize)]
pub struct OnKafka(BTreeMap<String, Played>);

/// The runs of one cell.
#[derive(Debug, Deserialize)]
pub(crate) struct Played {
    /// The text of the file that was played. The runs say nothing about any other.
    scenario: String,
    /// The records that were lost, by seed.
    lost: BTreeMap<u64, u64>,
}

/// Whether Kafka agrees that a cell loses records, or that it does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Confirmation {
    Confirmed,
    Differs,
    /// It has run too rarely to tell, or not at all.
    NotRun,
}

impl OnKafka {
    /// Reads `on-kafka.json` from the directory of a report. Without that file, nothing has run.
    ///
    /// # Errors
    /// The file cannot be read, or has another form.
    pub fn read(directory: &Path) -> io::Result<OnKafka> {
        match FileKind::Report.read(&directory.join("on-kafka.json")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(OnKafka::default()),
            text => Ok(serde_json::from_str(&text?)?),
        }
    }

    /// The `scenario` of the cell is dear to write, and most cells have not been played.
    pub(crate) fn of(&self, cell: &Cell, scenario: impl Fn() -> String) -> Option<&Played> {
        self.0.get(&cell.name()).filter(|played| played.scenario == scenario())
    }
}

impl Played {
    pub fn confirmation(&self, cell: &Cell) -> Confirmation {
        let has_lost = self.losing_seed().is_some();
        if !has_lost && self.lost.len() < RUNS_MIN {
            Confirmation::NotRun
        } else if has_lost == cell.loses() {
            Confirmation::Confirmed
        } else {
            Confirmation::Differs
        }
    }

    /// The first seed that has lost the median.
    pub(crate) fn losing_seed(&self) -> Option<u64> {
        let median = self.lost()?;
        self.lost.iter().find(|(_, lost)| **lost == median).map(|(seed, _)| *seed)
    }

    /// The median of its losses, in records.
    pub fn lost(&self) -> Option<u64> {
        median(self.lost.values().copied().filter(|lost| *lost > 0))
    }

    /// Whether both have lost records, and their medians are too far apart.
    pub(crate) fn differs_in_amount(&self, cell: &Cell) -> bool {
        let own = median(cell.losing().map(|run| run.lost));
        own.zip(self.lost()).is_some_and(|(own, real)| own.max(real) > FACTOR_MAX * own.min(real))
    }
}

#[cfg(test)]
mod tests {
    use super::Confirmation::{Confirmed, Differs, NotRun};
    use super::*;
    use faultline_durability::RunMetrics;

    fn cell(lost: u64) -> Cell {
        Cell { runs: vec![RunMetrics { lost, ..RunMetrics::default() }], ..Cell::default() }
    }

    fn played(lost: &[u64]) -> Played {
        Played { scenario: "a".to_owned(), lost: (1..).zip(lost.iter().copied()).collect() }
    }

    #[test]
    fn one_loss_decides_but_its_absence_needs_three_runs() {
        for (model, real, expected) in [
            (5, &[0, 4][..], Confirmed),
            (5, &[0, 0], NotRun),
            (5, &[0, 0, 0], Differs),
            (0, &[0, 0], NotRun),
            (0, &[0, 0, 0], Confirmed),
            (0, &[0, 0, 1], Differs),
        ] {
            assert_eq!(played(real).confirmation(&cell(model)), expected, "{model} {real:?}");
        }
    }

    #[test]
    fn amounts_may_differ_by_a_factor_of_three() {
        let differ = [3, 4, 36, 37].map(|real| played(&[0, real]).differs_in_amount(&cell(12)));
        assert_eq!(differ, [true, false, false, true]);
    }

    #[test]
    fn the_runs_of_another_scenario_confirm_nothing() {
        let on_kafka = OnKafka([(cell(1).name(), played(&[1]))].into());
        let is_played = |scenario: &str| on_kafka.of(&cell(1), || scenario.to_owned()).is_some();
        assert!(is_played("a") && !is_played("b"));
    }
}
