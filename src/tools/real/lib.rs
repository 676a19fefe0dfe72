//! Compares simulated runs with runs on real processes: `faultline run --on kafka` and `faultline
//! fuzz --on kafka`.
//!
//! [`processes`] runs a scenario on Apache Kafka, or on our own servers. [`agreement`] decides
//! whether the figures of such runs agree with the simulated ones, and [`comparison`] makes as many
//! runs as that decision needs. [`campaign`] does so for generated scenarios.

pub mod agreement;
pub mod campaign;
pub mod comparison;
pub mod processes;
