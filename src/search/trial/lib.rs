//! Plays the scenarios of a search. A search writes each at full size, and this crate decides how
//! it runs: on a small copy, on slow links, again at full size, from a cache, or on other threads.
//!
//! This crate must not know which scenarios are worth a run. Begin reading at `trial.rs`.
//!
//! A [`Trial`] checks one scenario by its expectations. It has passed, has failed, or is
//! unconfirmed, because only a small `copy` has broken a limit on waiting. [`confirm`] settles
//! that. [`Changes`] says which limits still mean something after a search has altered the load or
//! the links. The [`lab`] plays the many seeds of an experiment within a budget, towards a
//! [`goal`]. Both run on [`Workers`].

mod cell;
mod changes;
mod confirmation;
mod copy;
pub mod failure;
pub mod goal;
pub mod known;
pub mod lab;
pub mod limits;
mod trial;
mod workers;

use faultline_scenario::Scenario;

pub use self::cell::Cell;
pub use self::changes::{Changes, NotApplicable};
pub use self::confirmation::confirm;
pub use self::copy::{Effort, with_slow_links};
pub use self::trial::{Case, Status, Trial, Trials};
pub use self::workers::Workers;

/// Renders a scenario and parses it again, which validates it and types its configurations. `None`
/// if it is invalid.
pub fn reparsed(draft: &Scenario) -> Option<Scenario> {
    let text = faultline_scenario::render(draft, &[]);
    let parsed = faultline_scenario::parse(&draft.name, &draft.file, &text).ok()?;
    let parsed = parsed.with_secrets(&draft.secrets());

    // The rendered text always has `records`.
    Some(Scenario { gives_records: draft.gives_records, ..parsed })
}

/// Extracts one variant as a scenario without a matrix. Its configurations keep the values that the
/// axes set.
pub fn single(scenario: &Scenario, index: usize) -> Option<Scenario> {
    let mut variant = scenario.variants[index].clone();
    variant.point.clear();
    reparsed(&Scenario { matrix: Vec::new(), variants: vec![variant], ..scenario.clone() })
}

/// The scenario with only one of its variants, which keeps its point in the matrix.
pub fn with_only(scenario: &Scenario, variant: usize) -> Scenario {
    Scenario { variants: vec![scenario.variants[variant].clone()], ..scenario.clone() }
}
