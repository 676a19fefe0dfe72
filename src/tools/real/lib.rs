//! Compares runs of the model with runs on Apache Kafka's own code: `faultline run --on kafka` and
//! `faultline fuzz --on kafka`.
//!
//! [`nodes`] runs a scenario on Kafka. [`agreement`] decides whether the figures of such runs agree
//! with those of the model, and [`comparison`] makes as many runs as that decision needs.
//! [`campaign`] does so for generated scenarios.

pub mod agreement;
pub mod campaign;
pub mod comparison;
pub mod nodes;
