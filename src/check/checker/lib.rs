//! The checker: what went wrong in a run, and whether that is a bug.
//!
//! This crate must not know what a scenario expects, or how a result is printed. Begin reading at
//! `rules/replication/leader_completeness.rs`, which is a typical rule.
//!
//! - [`ClusterState`] applies each event of a run once, while the run goes on. It asks the
//!   [rules](Rule) at the event that could break them, so the ruling on a [`Violation`] cannot
//!   depend on anything later.
//! - [`check`] finds anomalies in the history of the clients. [`Checker`] dates each of them, and
//!   rules as of that date.
//! - Both ask whether a [`Guarantee`] was in force. An [`Exemption`] names the [`Setting`] that
//!   does not grant it, or the [`ExemptingEvent`] that has suspended it for this [`Subject`]. All
//!   other harm is a bug.
//!
//! # An example
//!
//! A producer with acks=all writes a record, and an unclean election loses it.
//!
//! 1. The leader raises its high watermark. [`ClusterState::apply`] adds the record to its model of
//!    the committed log.
//! 2. The controller elects a replica from outside the ISR. The topic allows that, so the state
//!    notes an *exemption* from [`Guarantee::Durability`].
//! 3. That replica begins to lead, and lacks the record. [`Rule::LeaderCompleteness`] reports a
//!    [`Violation`], and finds the exemption. So it gets the [`Ruling::Expected`], with
//!    [`Cause::UncleanElection`].
//! 4. After the run, [`check::analyze`] finds that no consumer got the record. [`Checker`] dates
//!    that loss to step 3, and gives it the same ruling.
//! 5. [`check_results()`] lists both for the [`RunOutcome`]. Without the exemption, both would be
//!    bugs, and [`examine`] would return a [`Failure`].
//!
//! Each rule has one file in `rules/`. `run`, `replay`, `fuzz` and `shrink` all ask this checker.

mod cause;
pub mod check;
mod check_name;
mod check_results;
mod exemptions;
mod guarantee;
mod mark;
mod outcome;
mod progress;
mod real;
mod records;
pub mod reference;
mod rules;
pub mod sanity;
pub mod state;
mod superseded;
pub mod violation;

pub use cause::{Cause, Class, ExemptingEvent, Setting};
pub use check_name::CheckName;
pub use check_results::{
    CheckResult, Failure, FailureKind, Ruling, Signature, check_results, check_results_by, examine,
    examine_all,
};
pub use exemptions::{EventId, Exemption, Subject};
pub use faultline_trace::outcome::Admission;
pub use guarantee::{Guarantee, Guaranteed};
pub use mark::Mark;
pub use outcome::{ConnectionAttempt, RunOutcome, Violation};
pub use real::{check_results_on_kafka, is_seen_on_kafka, sees_all_losses};
pub use records::{Checker, Stored};
pub use rules::Rule;
pub use state::ClusterState;
pub use superseded::Superseded;

#[cfg(test)]
mod tests;
