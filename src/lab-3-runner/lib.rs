//! The laboratory: a cluster in a simulated world or of real processes, a nemesis, workloads, an omniscient observer.
//!
//! [`run::run_one`] is the entrance: (scenario, variant, seed) in, [`RunOutcome`](faultline_trace::outcome::RunOutcome) out.

mod admin;
mod cluster;
mod environment;
pub mod ghost;
pub mod groups;
mod member;
pub mod nemesis;
#[cfg(feature = "programs")]
pub mod programs;
#[cfg(not(target_family = "wasm"))]
pub mod real;
mod recorder;
pub mod run;
mod testbed;
mod topics;
mod transactions;
mod workload;
