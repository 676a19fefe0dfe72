//! Draws scenarios from a seed, with proptest's strategies. Changing the order of draws changes
//! every seed's scenario.
//!
//! This is swarm testing (Groce et al., ISSTA 2012): each scenario enables a random subset of fault
//! kinds and settings, so that frequent combinations do not drown rare ones. The schedule has a
//! regime, from many short faults to few long ones, and some faults wait for a state instead of a
//! time. The cluster has a pace, with timeouts from Kafka's defaults down to a fiftieth of them, so
//! a run has one election or thirty. Half of the scenarios aim most faults at one broker, so that
//! repeated faults on one replica are not left to luck.

mod absence;
mod addresses;
mod aim;
mod applications;
mod calm;
mod clients;
mod cluster;
mod commands;
mod controllers;
mod corners;
mod disks;
mod episodes;
mod faults;
mod groups;
mod libraries;
mod limits;
mod mirror;
mod moments;
mod operations;
mod playable;
mod quiet;
mod quorum;
mod reassignments;
mod rejections;
mod shares;
mod tolerated;
mod topics;
mod transactions;
mod workloads;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::OnceLock;
use std::time::Duration;

use absence::Absence;
use addresses::Addresses;
pub use commands::command_faults;
use controllers::Controllers;
use episodes::Episode;
use faultline_config::ReplicaSelector;
use faultline_protocol::topic_of;
use faultline_scenario::{
    Cluster, Fault, Messages, Scenario, Target, Topic, Variant, When, Workload,
};
use faultline_world::sim::Direction;
use faults::{Kind, Regime};
use kafka_protocol::messages::ApiKey;
use mirror::Mirroring;
pub use playable::{ends_soon, playable};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
pub use tolerated::{end_of_load, longest_limit};
use topics::Recreation;
use transactions::Transactions;
use xxhash_rust::xxh3::xxh3_64;

use super::{Profile, reparsed, single};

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
/// Seeds of 2^48 and above are variations of another seed's scenario ([`variation`]).
pub fn scenario(profile: Profile, seed: u64) -> Scenario {
    if is_calm(profile, seed) {
        return Scenario { seed, ..draw(&calm::scenarios(), Profile::Calm, seed) };
    }

    let drawn = draw(&drafts(profile), profile, seed % VARIATION);
    let drawn = if seed < VARIATION { drawn } else { draw(&drawn.varied(), profile, seed) };
    // No scenario has this seed, so the stream is another one.
    let additions = draw(&additions(profile), profile, !(seed % VARIATION));
    Scenario { seed, ..drawn.scenario(additions) }
}

/// Whether the scenario of a seed is a calm run.
pub fn is_calm(profile: Profile, seed: u64) -> bool {
    profile == Profile::Calm || (profile == Profile::All && seed < VARIATION && seed % 10 >= 7)
}

/// The parts of a scenario that have their own random stream. A new part goes last, so that the
/// others keep their values.
#[derive(Clone, Debug)]
struct Additions {
    operations: operations::Operations,
    clients: clients::Clients,
    corners: corners::Corners,
    snapshots: quorum::Snapshots,
    voter_changes: Option<quorum::VoterChanges>,
    limit: Option<limits::Limit>,
    quiet: Option<quiet::Quiet>,
    reassignments: Option<reassignments::Reassignments>,
    /// The number of records that the logs hold at time zero.
    past: Option<u64>,
    libraries: Option<libraries::Libraries>,
    rejections: Vec<rejections::Rejected>,
    applications: applications::Applications,
    moments: moments::Moments,
    /// The producers send only one in so many of their records.
    thinning: u64,
    shares: Option<shares::Shares>,
}

fn additions(profile: Profile) -> BoxedStrategy<Additions> {
    let drawn = (
        operations::operations(),
        clients::clients(),
        corners::corners(),
        quorum::snapshots(),
        quorum::voter_changes(),
        limits::limits(),
        quiet::quiet(),
        reassignments::reassignments(),
        prop::option::weighted(0.15, 1..200_u64),
        (libraries::libraries(), rejections::rejections(), applications::applications()),
        (moments::moments(), workloads::thinning(profile), shares::shares(profile)),
    );

    let additions = |(
        operations,
        clients,
        corners,
        snapshots,
        voter_changes,
        limit,
        quiet,
        reassignments,
        past,
        (libraries, rejections, applications),
        (moments, thinning, shares),
    )| {
        Additions {
            operations,
            clients,
            corners,
            snapshots,
            voter_changes,
            limit,
            quiet,
            reassignments,
            past,
            libraries,
            rejections,
            applications,
            moments,
            thinning,
            shares,
        }
    };
    drawn.prop_map(additions).boxed()
}

impl Additions {
    /// Returns the duration of the scenario.
    fn apply(self, variant: &mut Variant, pace: Pace) -> Duration {
        workloads::thin(variant, self.thinning);

        // A run with two clusters costs twice as much, so it leaves the inner life of a cluster to
        // the other profiles.
        let is_alone = variant.mirror.is_none();
        if is_alone {
            self.moments.apply(variant, pace);
            self.operations.apply(variant, pace);
            self.clients.apply(variant, pace);
            self.corners.apply(variant, pace);
            self.snapshots.apply(variant);
            if let Some(changes) = self.voter_changes {
                changes.apply(variant, pace);
            }
            if let Some(reassignments) = self.reassignments {
                reassignments.apply(variant, pace);
            }
            if let Some(limit) = self.limit {
                limit.apply(variant, pace);
            }
            for rejected in self.rejections {
                rejected.apply(variant, pace);
            }
        }

        self.applications.apply(variant, pace);
        let mut duration = Duration::from_secs(pace.seconds());
        if is_alone && let Some(quiet) = self.quiet {
            duration = quiet.apply(variant, pace);
        }
        if let Some(records) = self.past
            && let Some(producer) = workloads::past(&variant.workloads, records)
        {
            variant.workloads.push(producer);
        }
        if let Some(libraries) = self.libraries {
            libraries.apply(variant);
        }
        if let Some(shares) = self.shares {
            duration = duration.max(shares.apply(variant, pace));
        }
        duration
    }
}

/// The seed of variation `number` of the scenario of `seed`. A variation has the same brokers,
/// topics and clients, and nearly the same faults. A third of them have another configuration. So
/// they tend to reach the same rare decisions in slightly different ways.
pub fn variation(seed: u64, number: u16) -> u64 {
    seed % VARIATION + u64::from(number) * VARIATION
}

const VARIATION: u64 = 1 << 48;

/// Identifies this version of the generator. If it changes, seeds generate different scenarios.
pub fn fingerprint(profile: Profile) -> &'static str {
    static DRAWN: [OnceLock<String>; Profile::ALL.len()] = [const { OnceLock::new() }; _];
    DRAWN[profile as usize].get_or_init(|| {
        let seeds = (1..=16).flat_map(|seed| [seed, variation(seed, 1)]);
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
    let storms = (drafts(profile), additions(profile))
        .prop_map(|(draft, additions)| draft.scenario(additions))
        .boxed();
    match profile {
        Profile::Calm => calm::scenarios(),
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
            // A transactional producer waits as long as a fault lasts, so without a duration
            // nothing would end the run.
            if own.duration.is_none() && own.variants[0].has_transactions() {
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

/// The parts of a scenario, as they are drawn.
#[derive(Clone, Debug)]
struct Draft {
    shape: Shape,
    cluster: Cluster,
    workloads: Vec<Workload>,
    faults: Vec<faults::Draft>,
    absence: Option<Absence>,
    transactions: Option<Transactions>,
    controllers: Option<Controllers>,
    recreation: Option<Recreation>,
    addresses: Option<Addresses>,
    mirroring: Option<Mirroring>,
}

fn drafts(profile: Profile) -> BoxedStrategy<Draft> {
    let setup = |shape: Shape| {
        (Just(shape.clone()), cluster::cluster(&shape), workloads::workloads(&shape))
    };
    let parts = shape(profile).prop_flat_map(setup).boxed().prop_flat_map(
        move |(shape, cluster, workloads)| {
            let faults = faults::drafts(&shape, &clients(&workloads));
            let absence = absence::absence(&shape);
            let transactions = transactions::transactions(&shape);
            let recreation = match profile {
                Profile::Groups
                | Profile::All
                | Profile::Calm
                | Profile::Mirror
                | Profile::Share => topics::recreation(shape.pace, shape.brokers),
                Profile::Replication | Profile::Storage | Profile::Transactions => {
                    Just(None).boxed()
                }
            };
            let addresses = match profile {
                Profile::Groups | Profile::Transactions | Profile::All | Profile::Calm => {
                    addresses::addresses(shape.pace, shape.brokers)
                }
                // These profiles concentrate on what happens between brokers, or between clusters.
                Profile::Replication | Profile::Share | Profile::Storage | Profile::Mirror => {
                    Just(None).boxed()
                }
            };
            let (controllers, mirroring) = match profile {
                Profile::Mirror => (
                    Just(None).boxed(),
                    mirror::mirroring(&shape, &workloads).prop_map(Some).boxed(),
                ),
                _ => (controllers::controllers(shape.pace), Just(None).boxed()),
            };

            let late = (controllers, recreation, addresses, mirroring);
            (Just(shape), Just(cluster), Just(workloads), faults, absence, transactions, late)
        },
    );

    let draft = |(shape, cluster, workloads, faults, absence, transactions, late)| {
        let (controllers, recreation, addresses, mirroring) = late;
        Draft {
            shape,
            cluster,
            workloads,
            faults,
            absence,
            transactions,
            controllers,
            recreation,
            addresses,
            mirroring,
        }
    };
    parts.prop_map(draft).boxed()
}

impl Draft {
    /// Varies the faults, and sometimes redraws the cluster's settings.
    fn varied(self) -> BoxedStrategy<Draft> {
        let faults = faults::varied(self.faults.clone(), &self.shape, &clients(&self.workloads));
        let cluster =
            prop_oneof![2 => Just(self.cluster.clone()), 1 => cluster::cluster(&self.shape)];
        let absence = self.absence.as_ref().map_or_else(|| Just(None).boxed(), Absence::varied);
        (faults, cluster, absence)
            .prop_map(move |(faults, cluster, absence)| Draft {
                faults,
                cluster,
                absence,
                ..self.clone()
            })
            .boxed()
    }

    fn scenario(self, additions: Additions) -> Scenario {
        let Draft {
            mut shape,
            mut cluster,
            mut workloads,
            faults,
            absence,
            transactions,
            controllers,
            recreation,
            addresses,
            mirroring,
        } = self;

        if let Some(absence) = &absence {
            absence.configure(&mut cluster);
        }
        groups::allow_for_latency(&mut cluster, &mut workloads);
        read_from_closest_replica(&mut cluster, &mut workloads);

        // Each of these features changes the setup, and brings faults of its own.
        let mut feature_faults = Vec::new();
        if let Some(absence) = absence {
            let end = Duration::from_secs(shape.pace.seconds());
            feature_faults.extend(absence.apply(&mut cluster, &mut workloads, end));
        }
        if let Some(transactions) = transactions {
            feature_faults.extend(transactions.apply(
                &mut cluster,
                &mut shape.topics,
                &mut workloads,
            ));
        }
        if let Some(controllers) = controllers {
            feature_faults.extend(controllers.join(&mut cluster, shape.pace));
        }
        let mut is_recreation_alone = false;
        if let Some(recreation) = recreation {
            is_recreation_alone = recreation.is_alone && mirroring.is_none();
            feature_faults.extend(recreation.apply(&mut cluster, &shape.topics, &workloads));
        }
        if let Some(addresses) = addresses {
            feature_faults.push(addresses.change(&cluster, &mut workloads));
        }

        let mut faults = faults::schedule(faults, &shape);
        faults.extend(feature_faults);

        let mut variant = Variant {
            tolerance: None,
            is_calm: false,
            point: Vec::new(),
            mirror: None,
            cluster,
            topics: shape.topics,
            workloads,
            faults,
            expect: Vec::new(),
        };
        if let Some(mirroring) = mirroring {
            mirroring.apply(&mut variant);
        }
        let duration = additions.apply(&mut variant, shape.pace);

        let changes_topics = |fault: &Fault| fault.action.changes_topics();
        if is_recreation_alone && variant.faults.iter().any(changes_topics) {
            variant.faults.retain(changes_topics);
        }

        let drawn = Scenario {
            name: "generated".to_owned(),
            file: String::new(),
            title: format!("Generated by the fuzzer, profile {}.", shape.profile.name()),
            duration: Some(duration),
            seed: 1,
            matrix: Vec::new(),
            variants: vec![variant],
            notes: Vec::new(),
        };
        let text = faultline_scenario::render(&drawn, &[]);
        faultline_scenario::parse(&drawn.name, &drawn.file, &text).unwrap_or_else(|error| {
            panic!("a drawn scenario is valid: {}\n{text}", error.render(false, 120))
        })
    }
}

/// If brokers have racks, spreads the consumers over them, so that each reads from its rack's
/// replica (KIP-392).
fn read_from_closest_replica(cluster: &mut Cluster, workloads: &mut [Workload]) {
    if !cluster.rack_aware || cluster.racks.is_empty() {
        return;
    }
    cluster.config.replica_selector = ReplicaSelector::RackAware;
    for (number, workload) in workloads.iter_mut().enumerate() {
        if let Some(config) = workload.consumer_config_mut() {
            config.client_rack.clone_from(&cluster.racks[number % cluster.racks.len()]);
        }
    }
}

/// The start of a fault at a fixed time.
fn at_time(time: Duration) -> (When, Duration) {
    (When::At(time), Duration::ZERO)
}

/// The name and key by which a message fault selects a request.
fn request_of(key: ApiKey) -> (String, i16) {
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
#[allow(clippy::ptr_arg, reason = "the type of what is drawn follows from it")]
fn without_rot(kinds: Vec<Kind>, groups: &Vec<String>) -> Vec<Kind> {
    kinds.into_iter().filter(|kind| groups.is_empty() || *kind != Kind::BitRot).collect()
}

fn shape(profile: Profile) -> BoxedStrategy<Shape> {
    let brokers = match profile {
        Profile::Replication | Profile::Share | Profile::Groups => {
            prop_oneof![8 => Just(3), 2 => Just(2), 1 => Just(4), 1 => Just(5)].boxed()
        }
        Profile::Mirror => select(&[1, 2, 2, 3][..]).boxed(),
        Profile::Storage => prop_oneof![6 => Just(3), 2 => Just(1), 2 => Just(2)].boxed(),
        Profile::Transactions | Profile::All | Profile::Calm => {
            prop_oneof![10 => Just(3), 1 => Just(1), 2 => Just(2), 1 => Just(4), 2 => Just(5_u32)]
                .boxed()
        }
    };
    let pace = match profile {
        Profile::Mirror => Just(Pace::Swift).boxed(),
        _ => prop_oneof![3 => Just(Pace::Swift), 2 => Just(Pace::Brisk)].boxed(),
    };
    let compacts = match profile {
        Profile::Replication | Profile::Share | Profile::Groups | Profile::Mirror => {
            Just(false).boxed()
        }
        Profile::Storage | Profile::Transactions | Profile::All | Profile::Calm => {
            prop::bool::weighted(0.08).boxed()
        }
    };
    let log_dirs = match profile {
        Profile::Replication | Profile::Share | Profile::Groups | Profile::Mirror => {
            Just(1).boxed()
        }
        Profile::Storage | Profile::Transactions | Profile::All | Profile::Calm => {
            prop_oneof![8 => Just(1), 1 => Just(2), 1 => Just(3_u32)].boxed()
        }
    };

    let sized = (brokers, pace, compacts, log_dirs).prop_flat_map(
        move |(brokers, pace, compacts, log_dirs)| {
            let topics = cluster::topics(profile, brokers);
            let focus = prop_oneof![1 => Just(None), 1 => (1..=brokers).prop_map(Some)];
            let groups = groups::names(profile);
            let faults = (
                faults::kinds(profile, compacts),
                faults::regime(),
                episodes::episodes(profile, compacts),
            );
            let drawn = (topics, faults, focus, cluster::racks(brokers), groups);
            (Just((brokers, pace, compacts, log_dirs)), drawn)
        },
    );

    let shape = move |(
        (brokers, pace, compacts, log_dirs),
        (topics, (kinds, regime, episode), focus, racks, groups),
    )| Shape {
        kinds: without_rot(kinds, &groups),
        profile,
        pace,
        brokers,
        topics,
        compacts,
        log_dirs,
        racks,
        groups,
        focus,
        regime,
        episode,
    };
    sized.prop_map(shape).boxed()
}
