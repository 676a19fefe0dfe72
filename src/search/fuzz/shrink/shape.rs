//! Passes over everything but the schedule: fewer machines, clients, partitions and records,
//! Kafka's defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_config::{ClientProfile, ProducerConfig};
use faultline_scenario::{
    Cluster, CommitStyle, ErrorHandling, Membership, Mirror, OnSendError, ProduceLoad, Rate, Role,
    Scenario, Target, Variant, Workload, hardware,
};
use faultline_world::writeback::Writeback;

use super::Search;

const LEGAL: &str = "Kafka's default is legal";
const PLAIN_HARDWARE: [fn(&mut Cluster); 11] = [
    |cluster| {
        cluster.controllers = 1;
        cluster.observers = 0;
        cluster.controller_racks.truncate(1);
    },
    |cluster| cluster.is_combined = false,
    |cluster| cluster.disk_bytes = None,
    |cluster| cluster.ephemeral.clear(),
    |cluster| cluster.log_dirs = vec!["data".to_owned()],
    |cluster| cluster.link = hardware::usual_link(),
    |cluster| cluster.disk = hardware::CLOUD,
    |cluster| cluster.writeback = Some(Writeback::LINUX),
    |cluster| cluster.links.clear(),
    |cluster| cluster.clocks.clear(),
    |cluster| cluster.event_cost = Duration::ZERO,
];

pub(super) fn simplify(search: &mut Search<'_>) {
    // A failure that does not need the reference model can also lose the settings of a calm run.
    search.offer_with(|variant| variant.is_calm = false);

    // Large steps come first, because proptest allows only four steps for each of a test's cases.
    for change in [only_first_producer, plain_cluster, plain_topics, plain_producers] {
        search.offer_with(change);
    }

    drop_workloads(search);
    drop_topics(search);
    fewer_partitions(search);
    fewer_brokers(search);
    fewer_records(search);
    plain_workloads(search);
    default_configuration(search);
    plain_mirror(search);
    shorter(search);
}

fn only_first_producer(variant: &mut Variant) {
    let is_producer = |workload: &&Workload| workload.load().is_some() && !workload.is_past();
    let Some(producer) = variant.workloads.iter().find(is_producer).cloned() else { return };
    variant.topics.retain(|topic| producer.has_topic(&topic.name));
    variant.workloads = vec![producer];
}

fn plain_cluster(variant: &mut Variant) {
    for change in PLAIN_HARDWARE {
        change(&mut variant.cluster);
    }
    remove_racks(variant);
    variant.cluster.config = variant.cluster.defaults();
}

fn plain_topics(variant: &mut Variant) {
    for topic in &mut variant.topics {
        topic.partitions = 1;
        topic.replicas.clear();
        topic.config.clear();
    }
}

fn plain_producers(variant: &mut Variant) {
    let release = variant.cluster.release;
    for workload in &mut variant.workloads {
        if let Role::Producer { load, config, .. } = &mut workload.role {
            *load = ProduceLoad::plain(load.records, Some(Rate::per_second(10)));
            *config = release.map_or_else(ProducerConfig::default, ProducerConfig::of_release);
            workload.start = Duration::ZERO;
        }
    }
}

fn remove_racks(variant: &mut Variant) {
    variant.cluster.racks.clear();
    variant.cluster.controller_racks.clear();
    variant.cluster.client_racks.clear();
    variant.cluster.rack_aware = true;
    variant.cluster.rack_latency = hardware::RACK_LATENCY;
    for workload in &mut variant.workloads {
        if let Some(config) = workload.consumer_config_mut() {
            config.client_rack.clear();
        }
    }
}

fn drop_workloads(search: &mut Search<'_>) {
    let mut index = search.variant().workloads.len();
    while index > 0 && search.variant().workloads.len() > 1 {
        index -= 1;
        search.offer_with(|variant| remove_workload(variant, index));
    }
}

/// Simulated clients are numbered in the order of the file, so the later ones get new names. Faults
/// keep hitting the same clients.
fn remove_workload(variant: &mut Variant, index: usize) {
    let removed = variant.workloads.remove(index);
    if removed.program().is_some() {
        return;
    }

    let prefix = removed.name.trim_end_matches(char::is_numeric);
    let later = variant.workloads[index..].iter().map(Workload::name);
    let mut new_names = BTreeMap::new();
    let mut free_name = &removed.name;
    for name in later.filter(|name| name.starts_with(prefix)) {
        new_names.insert(name, free_name);
        free_name = name;
    }

    for fault in &mut variant.faults {
        fault.each_target(&mut |target| {
            if let Target::Client(name) = target
                && let Some(new_name) = new_names.get(name)
            {
                name.clone_from(new_name);
            }
        });
    }
}

fn drop_topics(search: &mut Search<'_>) {
    let mut index = search.variant().topics.len();
    while index > 0 && search.variant().topics.len() > 1 {
        index -= 1;
        let name = search.variant().topics[index].name.clone();
        let candidate = search.with(|variant| {
            variant.topics.remove(index);
            variant.workloads.retain(|workload| workload.topics() != [name.as_str()]);
            for workload in &mut variant.workloads {
                if let Role::GroupMember { topics, .. } = &mut workload.role {
                    topics.retain(|topic| *topic != name);
                }
            }
        });
        if !candidate.variants[0].workloads.is_empty() {
            search.offer(&candidate);
        }
    }
}

fn fewer_partitions(search: &mut Search<'_>) {
    for index in 0..search.variant().topics.len() {
        for partitions in [1, 2] {
            if partitions < search.variant().topics[index].partitions {
                search.offer_with(|variant| variant.topics[index].partitions = partitions);
            }
        }
    }
}

/// Tries fewer brokers, with the replication factors capped to match, and then fewer replicas.
fn fewer_brokers(search: &mut Search<'_>) {
    for brokers in 1..search.variant().cluster.brokers {
        let candidate = search.with(|variant| {
            variant.cluster.brokers = brokers;
            let replicas = i16::try_from(brokers).unwrap_or(i16::MAX);
            for topic in &mut variant.topics {
                topic.replication_factor = topic.replication_factor.min(replicas);
            }
        });
        if search.offer(&candidate) {
            break;
        }
    }

    for index in 0..search.variant().topics.len() {
        for replicas in 1..search.variant().topics[index].replication_factor {
            if search.offer_with(|variant| variant.topics[index].replication_factor = replicas) {
                break;
            }
        }
    }
}

fn fewer_records(search: &mut Search<'_>) {
    for index in 0..search.variant().workloads.len() {
        for fewer in [10, 20, 50, 100, 200, 300] {
            if search.offer_with(|variant| {
                change_load(variant, index, |load| load.records = fewer.min(load.records))
            }) {
                break;
            }
        }
    }
}

/// Tries workloads that start at once, have no keys, use the default size, send at a round rate and
/// handle no errors. Members also lose their scheduled ends, pauses and seeks.
fn plain_workloads(search: &mut Search<'_>) {
    let plain_loads: [fn(&mut ProduceLoad); 6] = [
        |load| {
            let plain = ProduceLoad::plain(load.records, load.rate);
            *load = ProduceLoad { is_past: load.is_past, ..plain };
        },
        |load| load.on_error = OnSendError::Log,
        |load| {
            load.keys = None;
            load.tombstones = None;
        },
        |load| load.value_bytes = ProduceLoad::plain(0, None).value_bytes,
        |load| load.rate = Some(Rate::per_second(10)),
        |load| {
            load.rate = load
                .rate
                .map(|rate| Rate::per_second((rate.records_per_second() as u64 / 10 * 10).max(10)))
        },
    ];
    let plain_members: [fn(&mut Membership); 7] = [
        |member| member.ending = None,
        |member| member.pause = None,
        |member| member.seek = None,
        |member| {
            member.processing = Duration::ZERO;
            member.processing_spread = Duration::ZERO;
            member.workers = 1;
        },
        |member| member.queue = None,
        |member| member.errors = ErrorHandling::default(),
        |member| {
            member.checkpoint_interval = Membership::CHECKPOINT_INTERVAL;
            if member.commit == CommitStyle::Checkpoint {
                member.commit = CommitStyle::After;
            }
        },
    ];

    for index in 0..search.variant().workloads.len() {
        search.offer_with(|variant| {
            if let Role::ShareMember { sharing, .. } = &mut variant.workloads[index].role {
                sharing.renews = false;
            }
        });
        for change in plain_members {
            search.offer_with(|variant| {
                if let Some(member) = variant.workloads[index].membership_mut() {
                    change(member);
                }
            });
        }
        search.offer_with(|variant| variant.workloads[index].start = Duration::ZERO);
        for change in plain_loads {
            search.offer_with(|variant| change_load(variant, index, change));
        }
    }
}

/// Changes the load of a workload, if it is a producer.
fn change_load(variant: &mut Variant, index: usize, change: impl FnOnce(&mut ProduceLoad)) {
    if let Role::Producer { load, .. } = &mut variant.workloads[index].role {
        change(load);
    }
}

/// Resets settings to the defaults of the release: first all at once, then key by key.
fn default_configuration(search: &mut Search<'_>) {
    default_cluster(search);
    for index in 0..search.variant().workloads.len() {
        default_workload(search, index);
    }
    default_topics(search);
}

fn default_cluster(search: &mut Search<'_>) {
    for change in PLAIN_HARDWARE {
        search.offer_with(|variant| change(&mut variant.cluster));
    }
    search.offer_with(remove_racks);

    for index in (0..search.variant().cluster.links.len()).rev() {
        search.offer_with(|variant| drop(variant.cluster.links.remove(index)));
    }

    let defaults = search.variant().cluster.defaults().entries();
    let now = search.variant().cluster.config.entries();
    reset(search, &defaults, &now, |variant, key, value| {
        variant.cluster.config.set(key, value).expect(LEGAL)
    });
}

fn default_workload(search: &mut Search<'_>, index: usize) {
    search.offer_with(|variant| {
        let workload = &mut variant.workloads[index];
        if let Role::Producer { config, .. } = &mut workload.role {
            config.client = ClientProfile::java();
        }
        if let Some(config) = workload.consumer_config_mut() {
            config.client = ClientProfile::java();
            config.enable_auto_offset_store = true;
        }
        if let Some(output) = workload.membership_mut().and_then(|member| member.output.as_mut()) {
            output.config.client = ClientProfile::java();
        }
    });

    // The members of a share group must agree on its keys, so all lose a key at once.
    let share = search.variant().workloads[index].sharing().cloned();
    for key in share.iter().flat_map(|share| share.settings.keys()) {
        search.offer_with(|variant| {
            for workload in &mut variant.workloads {
                if let Role::ShareMember { sharing, .. } = &mut workload.role {
                    sharing.settings.remove(key);
                }
            }
        });
    }

    let [mut now, defaults] =
        search.variant().workloads[index].entries(search.variant().cluster.release);
    now.retain(|key, _| faultline_scenario::ShareKey::named(key).is_none());
    reset(search, &defaults, &now, |variant, key, value| {
        let workload = &mut variant.workloads[index];
        if let Some(output) = workload.membership_mut().and_then(|member| member.output.as_mut()) {
            let was_of_output = output.set(key, value);
            if was_of_output {
                return;
            }
        }

        match &mut workload.role {
            Role::Producer { config, .. } => config.set(key, value).expect(LEGAL),
            Role::Consumer { config, .. }
            | Role::GroupMember { config, .. }
            | Role::ShareMember { config, .. } => config.set(key, value).expect(LEGAL),
            Role::Program { .. } | Role::Command { .. } | Role::Companion { .. } => {}
        }
    });
}

fn default_topics(search: &mut Search<'_>) {
    for index in 0..search.variant().topics.len() {
        let keys: Vec<String> = search.variant().topics[index].config.keys().cloned().collect();
        for key in keys {
            search.offer_with(|variant| drop(variant.topics[index].config.remove(&key)));
        }
    }
}

/// Tries no mirror at all, and then the defaults of the mirror and of its target.
fn plain_mirror(search: &mut Search<'_>) {
    fn mirror_of(variant: &mut Variant) -> &mut Mirror {
        variant.mirror.as_mut().expect("the failure needs it")
    }

    let Some(mirror) = search.variant().mirror.clone() else { return };
    let is_removed = search.offer_with(|variant| {
        variant.mirror = None;
        variant.cluster.name = None;
    });
    if is_removed {
        return;
    }

    for key in mirror.settings.keys() {
        search.offer_with(|variant| drop(mirror_of(variant).settings.remove(key)));
    }
    for change in PLAIN_HARDWARE {
        search.offer_with(|variant| change(&mut mirror_of(variant).target));
    }
    reset(
        search,
        &mirror.target.defaults().entries(),
        &mirror.target.config.entries(),
        |variant, key, value| {
            mirror_of(variant).target.config.set(key, value).expect(LEGAL);
        },
    );
}

type Entries = BTreeMap<&'static str, String>;

fn reset(
    search: &mut Search<'_>,
    defaults: &Entries,
    now: &Entries,
    set: impl Fn(&mut Variant, &str, &str),
) {
    let differing: Vec<&'static str> = now
        .iter()
        .filter(|(key, value)| defaults.get(*key) != Some(*value))
        .map(|(key, _)| *key)
        .collect();

    let reset_all = |variant: &mut Variant| {
        for key in &differing {
            set(variant, key, &defaults[key]);
        }
    };
    if differing.len() > 1 && search.offer_with(reset_all) {
        return;
    }
    for key in differing {
        search.offer_with(|variant| set(variant, key, &defaults[key]));
    }
}

/// Tries no fixed duration, then shorter ones.
fn shorter(search: &mut Search<'_>) {
    let Some(duration) = search.best.duration else { return };
    let lengths = [None, Some(5), Some(10), Some(15), Some(20)]
        .map(|seconds| seconds.map(Duration::from_secs));
    for length in lengths.into_iter().filter(|length| length.is_none_or(|length| length < duration))
    {
        let candidate = Scenario { duration: length, ..search.best.clone() };
        if search.offer(&candidate) {
            return;
        }
    }
}
