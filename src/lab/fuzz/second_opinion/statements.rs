//! Tells all stories of a run, and reports a statement that their verifier rejects.

use std::panic::{AssertUnwindSafe, catch_unwind};

use faultline_explain::{Wanted, explain};
use faultline_judge::{Failure, RunOutcome};
use faultline_report::RunReport;
use faultline_scenario::Scenario;
use faultline_trace::outcome::End;

use super::failure;

/// Returns the first false statement about a run of the scenario's only variant. A panic is a
/// failure too.
pub fn check_statements(scenario: &Scenario, outcome: &RunOutcome) -> Option<Failure> {
    if outcome.end != End::Complete {
        return None;
    }
    let first_rejected = || {
        let stories =
            explain(&scenario.variants[0], outcome, &Wanted::All).expect("no record is asked for");
        // A report chooses its own records.
        let accounts =
            RunReport::of(scenario, 0, outcome).accounts.into_iter().map(|account| account.told);
        stories.into_iter().chain(accounts).find_map(|story| {
            let statement = story.rejected.first()?;
            let (kind, value) = (<&str>::from(&statement.fact), serde_json::json!(statement));
            Some(failure(
                &format!("statement {kind}"),
                format!("the story `{}` wrongly has {value}", story.kind),
            ))
        })
    };
    catch_unwind(AssertUnwindSafe(first_rejected)).unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or(panic.downcast_ref::<&str>().copied());
        Some(failure("a story panics", message.unwrap_or("no message").to_owned()))
    })
}
