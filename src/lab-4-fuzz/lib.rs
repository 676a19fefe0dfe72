//! The fuzzer: makes whole scenarios, runs them, judges each with every checker, and makes what fails small.
//!
//! [`generate`] draws a scenario from a seed, [`faultline_judge`] says whether its run shows a bug, [`campaign`] does it over
//! many seeds, [`hunt`] is about known defects, [`shrink`] keeps of a failing
//! scenario what the failure needs, [`found`] writes it down as a scenario file that is an executable claim, [`report`] lists
//! all failures, and [`coverage`] steers the next campaign.
//!
//! A generated scenario is rendered and read back before it runs: it is a valid file by construction, and nothing is
//! drawn at random while it runs but what its seed says.

pub mod campaign;
pub mod coverage;
pub mod found;
pub mod generate;
pub mod hunt;
pub mod report;
pub mod shard;
pub mod shrink;
pub mod table;

use faultline_scenario::Scenario;
use serde::{Deserialize, Serialize};

/// What a campaign looks at.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    /// Leadership, ISR, high watermark and truncation: network faults, pauses and crashes of three brokers or so.
    Replication,
    /// What disks keep: power losses, crashes, orderly stops and isolated brokers with small segments and rare flushes.
    Storage,
    /// Consumer groups: members that come and go, coordinators that fail, `__consumer_offsets` on one to three brokers.
    Groups,
    /// Transactional producers, and groups that read, transform and write in transactions.
    Transactions,
    /// Replication and storage, with everything that a scenario can say.
    All,
}

impl Profile {
    pub const ALL: [Profile; 5] =
        [Profile::Replication, Profile::Storage, Profile::Groups, Profile::Transactions, Profile::All];

    pub fn named(name: &str) -> Option<Profile> {
        Profile::ALL.into_iter().find(|profile| profile.name() == name)
    }

    /// As on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Profile::Replication => "replication",
            Profile::Storage => "storage",
            Profile::Groups => "groups",
            Profile::Transactions => "transactions",
            Profile::All => "all",
        }
    }
}

/// The scenario as it is once written to a file and read again: checked, its configurations typed. `None` if it is not
/// a valid scenario.
pub fn reparsed(draft: &Scenario) -> Option<Scenario> {
    faultline_scenario::parse(&draft.name, &draft.file, &faultline_scenario::render(draft, &[])).ok()
}

/// One variant as a scenario without a matrix: its configurations hold what the axes set.
pub fn single(scenario: &Scenario, index: usize) -> Option<Scenario> {
    let mut variant = scenario.variants[index].clone();
    variant.point.clear();
    reparsed(&Scenario { matrix: Vec::new(), variants: vec![variant], ..scenario.clone() })
}
