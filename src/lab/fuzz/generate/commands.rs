//! Faults that end or pause the commands of a user's scenario.

use std::time::Duration;

use faultline_scenario::{Action, Fault, Leeway, ProcessAction, Scenario, Target, When};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// Draws up to three faults. A scenario without commands draws nothing.
pub(super) fn faults(own: &Scenario) -> BoxedStrategy<Vec<Fault>> {
    let names: Vec<String> = own.variants[0].commands.keys().cloned().collect();
    let Some(duration) = own.duration.filter(|_| !names.is_empty()) else {
        return Just(Vec::new()).boxed();
    };
    let actions = vec![
        ProcessAction::Crash,
        ProcessAction::Crash,
        ProcessAction::ControlledShutdown,
        ProcessAction::Pause,
    ];
    let drawn =
        (select(names), select(actions), 0..duration.as_millis().max(1) as u64, 100..5_000_u64);
    let fault = drawn.prop_map(|(name, action, at_ms, for_ms)| Fault {
        when: When::At(Duration::from_millis(at_ms)),
        after: Duration::ZERO,
        action: Action::Process(action),
        target: Some(Target::Client(name)),
        duration: Some(Duration::from_millis(for_ms)),
        leeway: Leeway::default(),
        text: Default::default(),
        line: 0,
    });
    vec(fault, 0..=3).boxed()
}
