//! Warns of a scenario whose times are so late that its run would seem to hang.

use faultline_scenario::Scenario;

use super::inform;

/// An idle hour of three brokers takes about a second, so these days take more than ten minutes.
const DAYS_MAX: u64 = 30;

pub fn warn(scenario: &Scenario) {
    let days = scenario.planned_days();
    if days > DAYS_MAX {
        inform(&format!(
            "warning: {} simulates {days} days, and even an idle hour can take a second to \
             compute. Check its times, or set a shorter `duration`.",
            scenario.name
        ));
    }
}
