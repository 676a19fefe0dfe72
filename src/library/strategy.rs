//! Strategies for proptest.

use faultline_fuzz::generate;
use faultline_fuzz::shrink::FewestFaults;
use proptest::strategy::{BoxedStrategy, Strategy};

use crate::Scenario;

/// The kinds of fault that a strategy draws, as in `faultline fuzz --profile`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Profile {
    /// Network faults, pauses and crashes, which change leaders and the ISR.
    Replication,
    /// Power losses, crashes and restarts, which decide what disks keep.
    Storage,
    /// Members of consumer groups that come and go, and coordinators that fail.
    Groups,
    /// Faults around transactional producers and their coordinators.
    Transactions,
    /// Members of share groups that fail, and faults of their leaders and coordinators.
    Share,
    /// One step at a time under safe settings, compared with a reference model. Only [`scenarios`]
    /// can draw that, so for [`schedules`] it means `All`.
    Calm,
    /// All of them.
    All,
}

impl Profile {
    fn of_fuzzer(self) -> faultline_fuzz::Profile {
        match self {
            Profile::Replication => faultline_fuzz::Profile::Replication,
            Profile::Storage => faultline_fuzz::Profile::Storage,
            Profile::Groups => faultline_fuzz::Profile::Groups,
            Profile::Transactions => faultline_fuzz::Profile::Transactions,
            Profile::Share => faultline_fuzz::Profile::Share,
            Profile::Calm => faultline_fuzz::Profile::Calm,
            Profile::All => faultline_fuzz::Profile::All,
        }
    }
}

/// Draws faults for your scenario. Its cluster, topics, clients, seed and `[expect]` stay, and its
/// own faults are replaced. If it has several variants, one of them is drawn too.
/// If it has `[tolerate]`, every run stays within that, also while a failure shrinks.
///
/// A failing schedule shrinks until the test passes without any single one of its faults.
/// `docs/library.md` has an example.
///
/// # Panics
/// When a value is drawn, if the scenario has no topic.
pub fn schedules(scenario: &Scenario, profile: Profile) -> BoxedStrategy<Scenario> {
    shrinking(generate::schedules(&scenario.inner, profile.of_fuzzer()))
}

/// Draws whole scenarios, as `faultline fuzz` does: cluster, settings, clients and faults. Each has
/// one variant, and expects nothing, so only a bug fails it. They shrink as those of
/// [`schedules`] do.
pub fn scenarios(profile: Profile) -> BoxedStrategy<Scenario> {
    shrinking(generate::scenarios(profile.of_fuzzer()))
}

fn shrinking(drawn: BoxedStrategy<faultline_scenario::Scenario>) -> BoxedStrategy<Scenario> {
    FewestFaults(drawn).prop_map(|inner| Scenario { inner, is_drawn: true }).boxed()
}
