//! Strategies that draw whole scenarios for proptest, and shrink them with the fuzzer's shrinker.

use faultline_fuzz::strategy::{Drawn, Scenarios, Schedules};
use faultline_trial::single;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::{FaultKind, Scenario, saved};

/// The subject of random schedules, as in `faultline fuzz --profile`. The cases of [`schedules`]
/// that play an incident are the same with each profile.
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
    /// The kinds of fault that it is about.
    fn kinds(self) -> Vec<FaultKind> {
        use FaultKind::*;
        match self {
            Profile::Replication => {
                vec![Crash, Stop, Pause, Isolate, PartialCut, LateMetadata, LostResponse]
            }
            Profile::Storage => vec![Crash, PowerLoss, Stop, LostDisk, DiskError, LyingDisk],
            Profile::Groups | Profile::Share => vec![MemberCrash],
            Profile::Transactions => {
                vec![Crash, PowerLoss, Pause, Isolate, LostResponse, MemberCrash, ClientCrash]
            }
            Profile::Calm | Profile::All => FaultKind::all().collect(),
        }
    }

    /// A property would pass without ever having met what its profile promises.
    fn assert_is_tolerated(self, scenario: &Scenario) {
        let excluded = scenario.excluded_kinds();
        let kinds = self.kinds();
        let names = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(", ");
        assert!(
            kinds.iter().any(|kind| !excluded.contains(kind)),
            "[tolerate] excludes all faults that Profile::{self:?} is about ({names}): add one of \
             them to its `kinds`, or choose another profile"
        );
    }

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

/// Draws faults for your scenario, as `faultline fuzz` does. Its cluster, topics, clients and seed
/// stay, and its own faults are replaced. If it has several variants, one of them is drawn too. If
/// it has `[tolerate]`, every run stays within that, also while a failure shrinks.
///
/// About seven cases in ten are runs of the named [incidents](crate::incidents()). The duration and
/// the load are fitted to the faults, and some cases have slow links. A
/// [metric](crate::Run::metric) that this leaves without a meaning is `None` in that case, and an
/// expectation about it is left out. So state a limit on waiting as an [`Expect`](crate::Expect),
/// and not as an assertion.
///
/// A failing schedule shrinks until the test passes without any single one of its faults. These
/// also become milder, with rounder times, and your own load and links return if they show the
/// failure too. The result is [saved](saved()) as a file. `docs/guides/library.md` has an example.
///
/// # Panics
/// If `[tolerate]` excludes all faults that the profile is about. When a value is drawn, if the
/// scenario has no topic.
pub fn schedules(scenario: &Scenario, profile: Profile) -> BoxedStrategy<Scenario> {
    profile.assert_is_tolerated(scenario);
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
    let setups = (setups, any::<Index>().no_shrink()).prop_map(move |(setup, variant)| {
        profile.assert_is_tolerated(&setup);
        let variant = variant.index(setup.inner.variants.len());
        single(&setup.inner, variant).expect("a variant of a valid scenario is valid")
    });
    saved(Schedules::new(setups.boxed(), profile.of_fuzzer()).prop_map(drawn))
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

fn drawn(Drawn { scenario, changes, .. }: Drawn) -> Scenario {
    Scenario::of_search(scenario, changes)
}
