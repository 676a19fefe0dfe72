//! Strategies that draw whole scenarios for proptest, and shrink them with the fuzzer's shrinker.

use faultline_fuzz::shrink::{Scenarios, Schedules};
use faultline_fuzz::single;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::{Scenario, saved};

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
/// About three cases in ten are one of the named incidents of `faultline fuzz`. Your load is never
/// extended, and some incidents outlast a timeout, so send for two minutes with Kafka's defaults.
///
/// A failing schedule shrinks until the test passes without any single one of its faults. These
/// also become milder, with rounder times. The result is [saved](saved()) as a file.
/// `docs/guides/library.md` has an example.
///
/// # Panics
/// When a value is drawn, if the scenario has no topic.
pub fn schedules(scenario: &Scenario, profile: Profile) -> BoxedStrategy<Scenario> {
    schedules_for(Just(scenario.clone()), profile)
}

/// Like [`schedules`], for each scenario that `setups` draws.
///
/// The faults shrink first. Then `setups` shrinks the rest under these faults, so the result is
/// still one of its values. With `prop_flat_map`, each smaller setup would get new faults instead.
pub fn schedules_for(
    setups: impl Strategy<Value = Scenario> + 'static,
    profile: Profile,
) -> BoxedStrategy<Scenario> {
    let setups = (setups, any::<Index>().no_shrink()).prop_map(|(setup, variant)| {
        let variant = variant.index(setup.inner.variants.len());
        single(&setup.inner, variant).expect("a variant of a valid scenario is valid")
    });
    saved(Schedules { setups: setups.boxed(), profile: profile.of_fuzzer() }.prop_map(drawn))
}

/// Draws whole scenarios, as `faultline fuzz` does: cluster, settings, clients and faults. Each has
/// one variant and expects nothing, so only a bug fails it.
///
/// All of these parts shrink, down to one broker and one producer with Kafka's defaults. The result
/// is [saved](saved()) as a file. Shrinking may remove all consumers, so a metric that is `None`
/// should not fail your property.
pub fn scenarios(profile: Profile) -> BoxedStrategy<Scenario> {
    saved(Scenarios(profile.of_fuzzer()).prop_map(drawn))
}

fn drawn(mut inner: faultline_scenario::Scenario) -> Scenario {
    // The user's file has other faults, so reports must not name it in a command.
    inner.file.clear();
    Scenario { inner, is_drawn: true }
}
