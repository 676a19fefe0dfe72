//! The fuzzer: it generates whole scenarios, runs and checks them, and shrinks those that fail. The
//! command line and the library's proptest strategies call it.
//!
//! This crate must not know terminals, charts or pages. Begin reading at `campaign.rs`.
//!
//! [`generate`] draws a scenario from a seed, and [`faultline_checker`] decides whether its run
//! shows a bug. [`campaign`] repeats that over many seeds, which [`shard`] splits between machines,
//! and [`hunt`] searches for known defects. [`shrink`] reduces a failing scenario, which
//! `faultline-search-report` writes as a file. [`coverage`] counts what the runs reached.
//! [`features`] chooses what a scenario combines, and [`decisions`] where its variations begin.
//! [`cross_check`] checks the metrics of every run. [`regression`] keeps old failures fixed. A
//! user's scenario first meets the [`incidents`]. Their [`lengths`] follow from its settings, and
//! [`conditions`] fits its [`load`] and its links to them. [`tested`] sums up what a user's
//! scenario was put through, and [`known`] names its defects.
//!
//! For example, `faultline fuzz` handles seed 7 like this:
//!
//! 1. The [`Campaign`](campaign::Campaign) draws a [`Scenario`] from the seed and its [`Profile`].
//! 2. A [`FuzzedRun`](hunt::FuzzedRun) runs that scenario, and the checker finds a broken rule.
//! 3. The [`Tally`](campaign::Tally) counts the seed under the signature of that failure.
//! 4. After the campaign, the shrinker removes faults and settings for as long as the signature
//!    stays the same. The result is a [`Shrunk`](shrink::Shrunk) scenario.
//!
//! A generated scenario is rendered and parsed again before it runs. So it is always a valid file,
//! and that file and its seed determine the run.

pub mod campaign;
pub mod conditions;
pub mod coverage;
pub mod cross_check;
pub mod decisions;
pub mod features;
pub mod generate;
pub mod hunt;
pub mod incidents;
pub mod known;
pub mod lengths;
pub mod load;
pub mod modes;
pub mod regression;
pub mod shard;
pub mod shrink;
pub mod tested;

use faultline_scenario::Scenario;
use serde::{Deserialize, Serialize};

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

/// Renders a scenario and parses it again, which validates it and types its configurations. `None`
/// if it is invalid.
pub fn reparsed(draft: &Scenario) -> Option<Scenario> {
    let text = faultline_scenario::render(draft, &[]);
    let parsed = faultline_scenario::parse(&draft.name, &draft.file, &text).ok()?;
    let parsed = parsed.with_secrets(&draft.secrets());

    // The rendered text always has `records`.
    Some(Scenario { gives_records: draft.gives_records, ..parsed })
}

/// Extracts one variant as a scenario without a matrix. Its configurations keep the values that the
/// axes set.
pub fn single(scenario: &Scenario, index: usize) -> Option<Scenario> {
    let mut variant = scenario.variants[index].clone();
    variant.point.clear();
    reparsed(&Scenario { matrix: Vec::new(), variants: vec![variant], ..scenario.clone() })
}
