//! Measures each feature as users call it, on a small input and on one that is ten times as large.
//!
//! `catalogue.rs` has the features, each as a shell command. `inputs.rs` writes the files that they
//! read, `case.rs` runs and checks one command, and `table.rs` prints the results.

mod case;
mod catalogue;
mod inputs;
pub mod library;
mod table;

use std::path::{Path, PathBuf};

use serde::Serialize;

use self::case::{Case, Outcome};
use self::catalogue::{FEATURES, Feature};
pub use self::table::{document, table};

/// The programs to measure, and the seed of their inputs.
pub struct Setup {
    pub program: PathBuf,
    pub against: Option<PathBuf>,
    pub seed: u64,
}

/// The results of one feature, with one outcome for each of its sizes.
#[derive(Serialize)]
pub struct FeatureRow {
    #[serde(flatten)]
    feature: &'static Feature,
    outcomes: Vec<Outcome>,
    /// Those of the second program. It is empty if there is none for this feature.
    against: Vec<Outcome>,
}

/// The features for whose names `is_wanted` holds.
pub fn wanted(is_wanted: impl Fn(&str) -> bool) -> Vec<&'static Feature> {
    FEATURES.iter().filter(|feature| is_wanted(&format!("feature: {}", feature.name))).collect()
}

/// Measures one feature. The two programs take turns, so that both meet the same load.
pub fn measure(feature: &'static Feature, setup: &Setup) -> FeatureRow {
    let mut row = FeatureRow { feature, outcomes: Vec::new(), against: Vec::new() };
    for &size in feature.sizes {
        let measure_with = |program: &Path, label: &str| {
            let outcome = Case { feature, size, seed: setup.seed, program }.measure();
            eprintln!("{}, N={size}{label}: {outcome}", feature.name);
            outcome
        };

        row.outcomes.push(measure_with(&setup.program, ""));
        if let Some(against) = &setup.against
            && !feature.is_library()
        {
            row.against.push(measure_with(against, ", second program"));
        }
    }
    row
}

/// The names of the features whose command has not done its work.
pub fn failed(rows: &[FeatureRow]) -> Vec<&'static str> {
    let has_failed = |row: &&FeatureRow| {
        let mut outcomes = row.outcomes.iter().chain(&row.against);
        outcomes.any(|outcome| matches!(outcome, Outcome::Failed(_)))
    };
    rows.iter().filter(has_failed).map(|row| row.feature.name).collect()
}
