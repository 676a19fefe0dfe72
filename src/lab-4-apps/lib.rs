//! Applications on top of runs and reports: [`assess`] rates the settings of a cluster, [`lesson`] teaches with runs, and
//! [`playground`] lets people break a cluster with the mouse. None of them reads command-line arguments.

pub mod assess;
pub mod lesson;
pub mod playground;
#[cfg(target_family = "wasm")]
mod web;
