//! The fuzzer: it generates whole scenarios, runs and checks them, and shrinks those that fail. The
//! command line and the library's proptest strategies call it.
//!
//! This crate must not know terminals, charts or pages. Begin reading at `campaign/mod.rs`.
//!
//! A [`campaign`] runs many seeds, which [`shard`] splits between machines. It fuzzes a user's
//! [`own`] scenario, or Kafka's [`rules`]. Both use the modules beside them: [`generate`] draws
//! scenarios and faults, with the [`features`] to combine, the [`lengths`] that outlast the
//! timeouts, and a [`load`] that outlasts those. [`coverage`] counts what the runs reached, and
//! [`shrink`] reduces a failure. [`strategy`] offers all of this to proptest.
//!
//! For example, `faultline fuzz` handles seed 7 like this:
//!
//! 1. The [`Campaign`](campaign::Campaign) draws a scenario from the seed and its [`Profile`].
//! 2. It runs that scenario, and the checker finds a broken rule.
//! 3. The [`Tally`](campaign::Tally) counts the seed under the signature of that failure.
//! 4. After the campaign, the shrinker removes faults and settings for as long as the signature
//!    stays the same. The result is a [`Shrunk`](shrink::Shrunk) scenario.
//!
//! A generated scenario is rendered and parsed again before it runs. So it is always a valid file,
//! and that file and its seed determine the run.

pub mod campaign;
pub mod coverage;
pub mod features;
pub mod generate;
pub mod lengths;
pub mod load;
pub mod own;
pub mod rules;
pub mod shard;
pub mod shrink;
pub mod strategy;

use serde::{Deserialize, Serialize};

/// The lowest seed that means a variation.
const VARIATION: u64 = 1 << 48;

/// The area of Kafka on which a campaign concentrates.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Debug,
    Serialize,
    Deserialize,
    strum::IntoStaticStr,
    strum::EnumString
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Profile {
    /// Leadership, ISR, high watermark and truncation: network faults, pauses and crashes of three
    /// brokers or so.
    Replication,
    /// Durability: power losses, crashes, clean shutdowns and isolated brokers, with small segments
    /// and rare flushes.
    Storage,
    /// Consumer groups: members that come and go, coordinators that fail, `__consumer_offsets` on
    /// one to three brokers.
    Groups,
    /// Transactional producers, and groups that read, transform and write in transactions.
    Transactions,
    /// Replication and storage, combined with every other feature of one cluster.
    All,
    /// Two clusters and MirrorMaker: faults of all three and of their links, with and without a
    /// failover.
    Mirror,
    /// Share groups: members that fail and release records, and faults of their leaders and of the
    /// share coordinator.
    Share,
    /// One step at a time under safe settings, compared with a reference model. `All` includes it.
    Calm,
    /// Whole services in three zones with Kafka's default timeouts, under an operator's everyday
    /// events.
    Production,
}

impl Profile {
    pub const ALL: [Profile; 9] = [
        Profile::Replication,
        Profile::Storage,
        Profile::Groups,
        Profile::Transactions,
        Profile::All,
        Profile::Mirror,
        Profile::Share,
        Profile::Calm,
        Profile::Production,
    ];

    /// Looks a profile up by its [name](Profile::name).
    pub fn named(name: &str) -> Option<Profile> {
        name.parse().ok()
    }

    /// The profile's name on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// Whether a seed is reserved for a calm run. The other seeds have all pairs of features.
pub fn is_calm(profile: Profile, seed: u64) -> bool {
    profile == Profile::Calm || (profile == Profile::All && seed < VARIATION && seed % 10 >= 7)
}
