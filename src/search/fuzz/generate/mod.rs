//! Draws scenarios from a seed, with proptest's strategies. Changing the order of draws changes
//! every seed's scenario.
//!
//! This is swarm testing (Groce et al., ISSTA 2012): each scenario enables a random subset of fault
//! kinds and settings, so that frequent combinations do not drown rare ones. The schedule has a
//! regime, from many short faults to few long ones, and some faults wait for a state instead of a
//! time. The cluster has a pace, with timeouts from Kafka's defaults down to a fiftieth of them, so
//! a run has one election or thirty. Half of the scenarios aim most faults at one broker, so that
//! repeated faults on one replica are not left to luck.
//!
//! [`features`](crate::features) chooses the optional parts of a scenario, and `draft` joins them.

mod absence;
mod addresses;
mod aim;
mod applications;
mod calm;
mod choice;
mod clients;
mod cluster;
mod commands;
mod controllers;
mod corners;
mod dice;
mod disks;
mod draft;
mod episodes;
mod faults;
mod groups;
mod libraries;
mod limits;
mod mirror;
mod moments;
mod operations;
mod quiet;
mod quorum;
mod reassignments;
mod rejections;
pub mod service;
mod shares;
mod tolerated;
mod topics;
mod transactions;
mod variation;
mod workloads;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::OnceLock;
use std::time::Duration;

pub use calm::Series;
pub use commands::command_faults;
use episodes::Episode;
use faultline_protocol::topic_of;
use faultline_scenario::{Fault, Messages, Scenario, Target, Topic, Variant, When, Workload};
use faultline_trial::{reparsed, single};
use faultline_world::sim::Direction;
use faults::{Kind, Regime};
use kafka_protocol::messages::ApiKey;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
pub(crate) use variation::retiming;
pub use variation::variation;
use xxhash_rust::xxh3::xxh3_64;

use super::Profile;
use crate::features::{Feature, Features, by_chance, planned};
use crate::{VARIATION, is_calm};

/// The time scale of a scenario: its timeouts, and the length and spacing of its faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pace {
    /// Sessions of half a second.
    Swift,
    /// Sessions of some seconds.
    Brisk,
}

impl Pace {
    /// The time until all faults are healed. It lets sessions expire, and an ISR shrink and grow,
    /// several times.
    fn seconds(self) -> u64 {
        match self {
            Pace::Swift => 12,
            Pace::Brisk => 30,
        }
    }

    /// Scales a time in the schedule, which is given for a brisk cluster.
    fn time(self, brisk_ms: u64) -> Duration {
        Duration::from_millis(match self {
            Pace::Swift => (brisk_ms / 3).max(1),
            Pace::Brisk => brisk_ms,
        })
    }
}

/// The choices that all parts of a scenario share.
#[derive(Clone, Debug)]
struct Shape {
    profile: Profile,
    /// The shape of a user's scenario has none.
    features: Features,
    pace: Pace,
    brokers: u32,
    topics: Vec<Topic>,
    /// `cleanup.policy` is `compact`: records need keys.
    compacts: bool,
    /// Log directories of each broker.
    log_dirs: u32,
    /// The rack of each broker, or none.
    racks: Vec<String>,
    /// Consumer groups.
    groups: Vec<String>,
    /// The broker that most faults target.
    focus: Option<u32>,
    /// The enabled kinds of fault.
    kinds: Vec<Kind>,
    regime: Regime,
    episode: Option<Episode>,
}

impl Shape {
    fn partitions(&self) -> Vec<String> {
        let of = |topic: &Topic| {
            (0..topic.partitions).map(|p| format!("{}-{p}", topic.name)).collect::<Vec<_>>()
        };
        self.topics.iter().flat_map(of).collect()
    }

    /// The replication factor of a partition's topic.
    fn replicas(&self, partition: &str) -> i16 {
        self.topic(partition).map_or(1, |topic| topic.replication_factor)
    }

    fn topic(&self, partition: &str) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.name == topic_of(partition))
    }
}

/// Generates the scenario of `seed` in `profile`. The scenario runs with the same seed.
///
/// Seeds of 2^48 and above are [variations](variation()). Run them with the scenario's seed.
pub fn scenario(profile: Profile, seed: u64) -> Scenario {
    if is_calm(profile, seed) {
        return Scenario { seed, ..draw(&calm::scenarios(), Profile::Calm, seed) };
    }

    if profile == Profile::Production {
        return Scenario { seed, ..draw(&service::scenarios(), profile, seed) };
    }

    let (shape, original) = original(profile, seed % VARIATION);
    if seed < VARIATION {
        return original;
    }
    draw(&variation::varied(original, &shape, seed), profile, seed)
}

/// Whether the run of a seed can have variations.
pub fn can_vary(profile: Profile, seed: u64) -> bool {
    seed < VARIATION && !is_calm(profile, seed) && profile != Profile::Production
}

/// Draws a scenario with the planned features of its seed. A detail can defeat a feature, as when
/// no drawn library has transactions, so the details are then drawn again. That makes details
/// which remove other faults rarer than their weights say.
fn original(profile: Profile, seed: u64) -> (Shape, Scenario) {
    // Nearly all plans succeed within a few attempts, but three features may exclude each other.
    const ATTEMPTS_MAX: u64 = 30;

    let features = planned(profile, seed);
    let drafts = shape_with(profile, features).prop_flat_map(draft::drafts).boxed();
    let mut attempt = 1;
    loop {
        // No variation has such a seed, so each attempt has its own random stream.
        let draft = draw(&drafts, profile, !(seed + attempt * VARIATION));
        let shape = draft.shape.clone();
        let scenario = draft.scenario();
        if Features::of(&scenario.variants[0]).includes(features) || attempt == ATTEMPTS_MAX {
            return (shape, Scenario { seed, ..draft::validated(scenario) });
        }
        attempt += 1;
    }
}

/// Identifies this version of the generator. If it changes, seeds generate different scenarios.
pub fn fingerprint(profile: Profile) -> &'static str {
    static DRAWN: [OnceLock<String>; Profile::ALL.len()] = [const { OnceLock::new() }; _];
    DRAWN[profile as usize].get_or_init(|| {
        let seeds = (1..=16).flat_map(|seed| [seed, seed + VARIATION]);
        let drawn: String =
            seeds.map(|seed| faultline_scenario::render(&scenario(profile, seed), &[])).collect();
        format!("{:016x}", xxh3_64(drawn.as_bytes()))
    })
}

fn draw<T: Debug>(from: &BoxedStrategy<T>, profile: Profile, seed: u64) -> T {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&seed.to_le_bytes());
    key[8..16].copy_from_slice(&xxh3_64(profile.name().as_bytes()).to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &key);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    from.new_tree(&mut runner).expect("no strategy filters").current()
}

/// No run has shown how often a user's command does something, so faults aim at so many acts.
const USUAL_ACTS: u64 = 50;

/// A strategy for all scenarios of a profile.
pub fn scenarios(profile: Profile) -> BoxedStrategy<Scenario> {
    let storms = shape(profile)
        .prop_flat_map(draft::drafts)
        .prop_map(|draft| draft::validated(draft.scenario()))
        .boxed();
    match profile {
        Profile::Calm => calm::scenarios(),
        Profile::Production => service::scenarios(),
        Profile::All => prop_oneof![7 => storms, 3 => calm::scenarios()].boxed(),
        _ => storms,
    }
}

/// A strategy for the user's scenario under generated faults, which replace its own. The cluster,
/// topics, clients and expectations stay. If there are several variants, one of them is drawn.
/// With `[tolerate]`, all faults are of its kinds, and the runner keeps them within its budget.
///
/// # Panics
/// If the scenario has no topic.
pub fn schedules(own: &Scenario, profile: Profile) -> BoxedStrategy<Scenario> {
    let variants: Vec<Scenario> =
        (0..own.variants.len()).filter_map(|variant| single(own, variant)).collect();
    let drawn = select(variants).prop_flat_map(move |own| {
        let shape = shape_of(&own.variants[0], own.duration, profile);
        (Just(own), shape)
    });
    let drawn = drawn.prop_flat_map(|(own, shape)| {
        let mut drafts = faults::drafts(&shape, &clients(&own.variants[0].workloads));
        if let Some(id) = own.variants[0].transactional_ids().pop_first() {
            let more = transactions::faults(shape.pace, id).prop_map(faults::Draft::Episode);
            drafts =
                (drafts, more).prop_map(|(drafts, more)| [drafts, vec![more]].concat()).boxed();
        }
        let others = concatenated(
            commands::faults(&own.variants[0], &|_, _| USUAL_ACTS, 0),
            mirror::schedule(&own.variants[0], &shape),
        );
        (Just(own), Just(shape), drafts, others)
    });
    let with_usual_faults =
        |(own, shape, drafts, others): (Scenario, Shape, Vec<faults::Draft>, Vec<_>)| {
            let mut faults = faults::schedule(drafts, &shape);
            // A transactional producer waits as long as a fault lasts, and so does a fault that
            // exceeds the budget. Without a duration, nothing would end the run.
            let may_wait =
                own.variants[0].has_transactions() || own.variants[0].tolerance.is_some();
            if own.duration.is_none() && may_wait {
                let endless = faults
                    .iter_mut()
                    .filter(|fault| fault.duration.is_none() && fault.action.lasts());
                for fault in endless {
                    fault.duration = Some(Duration::from_secs(shape.pace.seconds()));
                }
            }
            faults.extend(others);
            (own, shape, faults)
        };

    let drawn = drawn.prop_map(with_usual_faults);
    let drawn = if own.variants[0].tolerance.is_some() {
        let within = |(own, shape, usual): (Scenario, Shape, Vec<Fault>)| {
            let tolerance = own.variants[0].tolerance.as_ref().expect("variants share it");
            let faults = tolerated::schedules(&own, tolerance, &shape, &usual);
            (Just(own), faults)
        };
        drawn.prop_flat_map(within).boxed()
    } else {
        drawn.prop_map(|(own, _, usual)| (own, usual)).boxed()
    };

    let under_faults = |(mut own, faults): (Scenario, Vec<Fault>)| {
        own.variants[0].faults = faults;
        reparsed(&own)
    };
    drawn.prop_filter_map("some faults need what this cluster does not have", under_faults).boxed()
}

/// The user's scenario under the faults that `seed` generates ([`schedules`]).
pub fn schedule(own: &Scenario, profile: Profile, seed: u64) -> Scenario {
    Scenario { seed, ..draw(&schedules(own, profile), profile, seed) }
}

/// Derives a shape from a given cluster. `duration` is that of the scenario.
fn shape_of(
    variant: &Variant,
    duration: Option<Duration>,
    profile: Profile,
) -> BoxedStrategy<Shape> {
    let Variant { cluster, topics, workloads, .. } = variant.clone();
    assert!(!topics.is_empty(), "the scenario has no topic that faults could be aimed at");

    let config = &cluster.config;
    let compacts =
        topics.iter().any(|topic| topic.effective_config(config).log.cleanup_policy.compacts());
    let is_short = duration.is_some_and(|duration| duration.as_secs() < Pace::Brisk.seconds());
    let is_swift = is_short || config.broker_session_timeout < Duration::from_secs(1);
    let pace = if is_swift { Pace::Swift } else { Pace::Brisk };
    let members =
        workloads.iter().filter_map(|workload| workload.consumer_config()?.group_id.clone());
    let groups = Vec::from_iter(BTreeSet::from_iter(members));

    let focus = prop_oneof![1 => Just(None), 1 => (1..=cluster.brokers).prop_map(Some)];
    let drawn = (
        faults::kinds(profile, compacts),
        faults::regime(),
        episodes::episodes(profile, compacts),
        focus,
    );
    drawn
        .prop_map(move |(kinds, regime, episode, focus)| Shape {
            profile,
            features: Features::NONE,
            pace,
            brokers: cluster.brokers,
            topics: topics.clone(),
            compacts,
            log_dirs: cluster.log_dirs.len() as u32,
            racks: cluster.racks.clone(),
            kinds: without_rot(kinds, &groups),
            groups: groups.clone(),
            focus,
            regime,
            episode,
        })
        .boxed()
}

/// The start of a fault at a fixed time.
fn at_time(time: Duration) -> (When, Duration) {
    (When::At(time), Duration::ZERO)
}

/// The name and key by which a message fault selects a request.
pub(crate) fn request_of(key: ApiKey) -> (String, i16) {
    (format!("{key:?}"), key as i16)
}

/// Selects the requests of one kind that `from` sends, or that anyone sends.
fn requests(key: ApiKey, from: Option<Target>, count: Option<u32>) -> Messages {
    Messages { request: request_of(key), direction: Direction::Request, from, to: None, count }
}

/// Draws two lists, one after the other, and joins them.
fn concatenated<T: Debug + 'static>(
    first: impl Strategy<Value = Vec<T>> + 'static,
    second: impl Strategy<Value = Vec<T>> + 'static,
) -> BoxedStrategy<Vec<T>> {
    (first, second).prop_map(|(first, second)| first.into_iter().chain(second).collect()).boxed()
}

fn clients(workloads: &[Workload]) -> Vec<String> {
    workloads.iter().map(Workload::name).cloned().collect()
}

/// Removes bit rot if there are groups, because the cleaner of `__consumer_offsets` would give it a
/// valid CRC.
fn without_rot(kinds: Vec<Kind>, groups: &[String]) -> Vec<Kind> {
    kinds.into_iter().filter(|kind| groups.is_empty() || *kind != Kind::BitRot).collect()
}

fn shape(profile: Profile) -> BoxedStrategy<Shape> {
    let seeds = (0..VARIATION).no_shrink();
    seeds.prop_flat_map(move |seed| shape_with(profile, by_chance(profile, seed))).boxed()
}

prop_compose! {
    fn shape_with(profile: Profile, features: Features)(brokers in brokers(profile, features))(
        brokers in Just(brokers),
        pace in pace(profile, features),
        topics in cluster::topics(profile, brokers),
        log_dirs in features.details(Feature::LogDirs, 2..=3_u32),
        racks in features.details(Feature::Racks, cluster::racks(brokers)),
        groups in groups::names(profile, features),
        focus in prop::option::of(1..=brokers),
        kinds in faults::kinds_with(profile, features),
        regime in faults::regime(),
        episode in episodes::episodes(profile, features.has(Feature::Compaction)),
    ) -> Shape {
        Shape {
            profile,
            features,
            pace,
            brokers,
            topics,
            compacts: features.has(Feature::Compaction),
            log_dirs: log_dirs.unwrap_or(1),
            racks: racks.unwrap_or_default(),
            groups,
            focus,
            kinds,
            regime,
            episode,
        }
    }
}

fn brokers(profile: Profile, features: Features) -> impl Strategy<Value = u32> {
    let brokers = match profile {
        Profile::Replication | Profile::Share | Profile::Groups => {
            prop_oneof![8 => Just(3), 2 => Just(2), 1 => Just(4), 1 => Just(5)].boxed()
        }
        Profile::Mirror => select(&[1, 2, 2, 3][..]).boxed(),
        Profile::Storage => prop_oneof![6 => Just(3), 2 => Just(1), 2 => Just(2)].boxed(),
        Profile::Transactions | Profile::All | Profile::Calm | Profile::Production => {
            prop_oneof![10 => Just(3), 1 => Just(1), 2 => Just(2), 1 => Just(4), 2 => Just(5_u32)]
                .boxed()
        }
    };

    let least = if features.has(Feature::Racks) || features.has(Feature::CombinedRoles) {
        3
    } else if features.has(Feature::FarBroker) || features.has(Feature::ExpiredOnFollower) {
        2
    } else {
        1
    };
    brokers.prop_map(move |brokers| brokers.max(least))
}

fn pace(profile: Profile, features: Features) -> BoxedStrategy<Pace> {
    if features.has(Feature::LongFault) {
        // The short timeouts of a swift cluster make idle time expensive.
        Just(Pace::Brisk).boxed()
    } else if profile == Profile::Mirror {
        Just(Pace::Swift).boxed()
    } else {
        prop_oneof![2 => Just(Pace::Swift), 1 => Just(Pace::Brisk)].boxed()
    }
}

/// The latency of a cluster's slowest link.
fn slowest_link(cluster: &faultline_scenario::Cluster) -> Duration {
    let latencies =
        cluster.links.iter().filter_map(|link| link.latency).chain([cluster.link.latency]);
    latencies.map(|latency| latency.slow()).max().unwrap_or_default()
}
