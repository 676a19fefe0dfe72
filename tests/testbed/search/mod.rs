//! Fuzzing, all small schedules, and experiments.

mod experiments;
mod explore;
mod features;
pub mod fixes;
mod fuzz;
mod gate;
mod incident_laws;
mod list_laws;
mod operators;
pub mod search_laws;
mod weakenings;
