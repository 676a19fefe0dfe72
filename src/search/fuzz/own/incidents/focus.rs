//! The partition and the moment at which an incident strikes.
//!
//! A fault at a fixed time may meet an idle partition, because keys and sticky partitioners spread
//! records unevenly. So a run without faults shows when and where the records go. Its seed draws
//! the time from which an incident takes the next one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_protocol::{machine_of, topic_of};
use faultline_scenario::{Comparison, Condition, Counter, Scenario, Target, Topic, Variant, When};
use faultline_timeline::records::Record;
use faultline_world::Time;
use xxhash_rust::xxh3::xxh3_64;

use crate::load::end_of_load;

/// The start of a fault: its trigger, and the delay after that.
pub(super) type Start = (When, Duration);

/// An incident begins between these times after the first record of its topic, unless a client
/// starts later. By the latter, a producer has usually written to each of its partitions.
const EARLIEST: Duration = Duration::from_secs(6);
pub(super) const LATEST: Duration = Duration::from_secs(30);

/// The seed adds up to this to the start. It is the default interval of automatic commits.
const LEEWAY_MS: u64 = 5_000;

/// At least so many records should follow the one at which an incident begins.
const RECORDS_LEFT: usize = 10;

/// A fault waits for its danger during so many further records of its partition, within these
/// bounds.
const RECORDS_AWAITED: usize = 6;
const PATIENCE: RangeInclusive<Duration> = Duration::from_secs(3)..=Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) struct Focus {
    pub topic: String,
    pub partition: String,
    pub replication_factor: usize,
    pub min_isr: usize,
    /// The machines of the replicas, if a run has shown them.
    pub replicas: Option<Vec<String>>,
    /// Without a run, the number of the record in its partition.
    pub record: Option<u64>,
    /// The offset of the record, if a run has shown it.
    pub offset: Option<i64>,
    /// The time at which the record is expected.
    pub at: Duration,
    /// A fault waits for its danger until this time.
    pub until: Duration,
    /// The mean time between two records of the topic.
    pub between_records: Duration,
    /// The first record from then on that each client sends or processes, if a run has shown it.
    pub of_clients: BTreeMap<String, Chosen>,
}

/// A record with the time at which it is sent.
#[derive(Clone, Debug)]
pub(super) struct Chosen {
    partition: String,
    offset: Option<i64>,
    at: Duration,
    until: Duration,
}

impl Focus {
    /// One for each topic in use. `calm` is a run of the variant without faults.
    pub fn observed(variant: &Variant, calm: &RunOutcome) -> Vec<Focus> {
        let mut all = Vec::new();
        for topic in distinct_topics(variant) {
            let joined = joined_at(variant, topic);
            let mut focus = Focus::at_fixed_time(variant, topic, 0, joined);
            focus.choose_records(calm, joined);

            let states = calm.timeline.leaderships().iter();
            let mut states = states.filter(|it| it.partition.name.as_str() == focus.partition);
            focus.replicas = states
                .next_back()
                .map(|state| state.replicas.iter().copied().map(machine_of).collect());
            all.push(focus);
        }
        all
    }

    /// The same for a scenario that only its test can run. It assumes that records are spread
    /// evenly, and takes the partitions in turn.
    pub fn assumed(own: &Scenario, turn: usize) -> Vec<Focus> {
        let variant = &own.variants[0];
        let at = EARLIEST.min(end_of_load(own) / 4);

        let mut all = Vec::new();
        for topic in distinct_topics(variant) {
            let partition = turn % topic.partitions as usize;
            let mut focus = Focus::at_fixed_time(variant, topic, partition, at);
            if has_producer(variant, topic) {
                let loads = variant.producers().filter(|(name, ..)| **name == topic.name);
                let rates = loads.filter_map(|(_, load, _)| load.rate);
                let rate: f64 = rates.map(|rate| rate.records_per_second()).sum();
                focus.record = Some(1 + (rate * at.as_secs_f64()) as u64 / topic.partitions as u64);
                focus.between_records = Duration::from_secs_f64(1.0 / rate.max(1.0));
                let awaited =
                    focus.between_records * (RECORDS_AWAITED as i32 * topic.partitions) as u32;
                focus.until = at + awaited.clamp(*PATIENCE.start(), *PATIENCE.end());
            }
            all.push(focus);
        }
        all
    }

    fn at_fixed_time(variant: &Variant, topic: &Topic, partition: usize, at: Duration) -> Focus {
        Focus {
            topic: topic.name.clone(),
            partition: format!("{}-{partition}", topic.name),
            replication_factor: topic.replication_factor as usize,
            min_isr: topic.effective_config(&variant.cluster.config).min_insync_replicas as usize,
            replicas: None,
            record: None,
            offset: None,
            at,
            until: at + *PATIENCE.start(),
            between_records: Duration::from_secs(1),
            of_clients: BTreeMap::new(),
        }
    }

    /// Takes the first record after all clients have `joined`, and each producer has written to
    /// each of its partitions. It leaves out the records of the past.
    fn choose_records(&mut self, calm: &RunOutcome, joined: Duration) {
        let mut sends: Vec<(_, _, Record)> = Vec::new();
        for record in calm.timeline.records() {
            if let Some(sent) = record.sent
                && sent.placed.at >= calm.started_at
                && topic_of(record.partition.as_str()) == self.topic
            {
                sends.push((sent.placed.at, sent.producer, record));
            }
        }
        sends.sort_by_key(|(at, ..)| *at);

        let mut first_sends = BTreeMap::new();
        for (at, producer, record) in &sends {
            first_sends.entry((*producer, record.partition)).or_insert(*at);
        }
        let (Some(&first), Some(&last)) = (first_sends.values().min(), first_sends.values().max())
        else {
            return;
        };
        let from = (last + Duration::from_secs(1)).clamp(first + EARLIEST, first + LATEST);
        let leeway = Duration::from_millis(xxh3_64(&calm.seed.to_le_bytes()) % LEEWAY_MS);
        let from = from.max(calm.started_at + joined) + leeway;

        // A load that ends early still has most of its records ahead.
        let later = sends.iter().position(|(at, ..)| *at >= from);
        let index = later.filter(|it| it + RECORDS_LEFT < sends.len()).unwrap_or(sends.len() / 3);
        self.between_records = sends[sends.len() - 1].0.since(first) / sends.len() as u32;

        let time = |at: Time| Duration::from_millis(at.since(calm.started_at).as_millis() as u64);
        let choose = |place: usize| {
            let (at, _, record) = &sends[place];
            let same = sends[place..].iter().filter(|(.., it)| it.partition == record.partition);
            let awaited = same.take(RECORDS_AWAITED + 1).last().expect("it has the record");
            let patience = time(awaited.0) - time(*at) + Duration::from_secs(1);
            let until = time(*at) + patience.clamp(*PATIENCE.start(), *PATIENCE.end());
            let partition = record.partition.to_string();
            Chosen { partition, offset: record.offset, at: time(*at), until }
        };

        *self = self.moved_to(&choose(index));
        for (place, (_, producer, record)) in sends.iter().enumerate().skip(index) {
            let readers = calm.timeline.deliveries_of(record).map(|delivery| delivery.machine);
            for client in readers.chain([*producer]) {
                self.of_clients.entry(client.to_string()).or_insert_with(|| choose(place));
            }
        }
    }

    fn moved_to(&self, chosen: &Chosen) -> Focus {
        let Chosen { partition, offset, at, until } = chosen.clone();
        Focus { partition, offset, at, until, ..self.clone() }
    }

    /// The focus on a record that this client sends or processes, if one is known.
    pub fn of_client(&self, client: &str) -> Option<Focus> {
        self.of_clients.get(client).map(|chosen| self.moved_to(chosen))
    }

    pub fn start(&self) -> Start {
        self.start_after(Duration::ZERO)
    }

    /// The start at some time after the record is sent.
    pub fn start_after(&self, delay: Duration) -> Start {
        let Some(value) = self.record else { return (When::At(self.at + delay), Duration::ZERO) };
        let of = self.partition.clone();
        let is_sent = Condition::Count { what: Counter::Sent, of, compare: Comparison::Ge, value };
        (When::Condition(is_sent), delay)
    }

    /// The instant at which all replicas have the record, and its response has yet to leave.
    pub fn commit(&self) -> Option<Condition> {
        let (of, value) = (self.partition.clone(), self.offset? as u64);
        let what = Counter::Committed;
        Some(Condition::Count { what, of, compare: Comparison::Gt, value })
    }

    /// The leader, and then each follower.
    pub fn roles(&self) -> Vec<Target> {
        let followers = 1..self.replication_factor;
        let followers = followers.map(|nth| Target::Follower(self.partition.clone(), Some(nth)));
        [self.leader()].into_iter().chain(followers).collect()
    }

    pub fn leader(&self) -> Target {
        Target::Leader(self.partition.clone())
    }

    pub fn followers(&self) -> Target {
        Target::Follower(self.partition.clone(), None)
    }
}

/// By this time, the last client of a topic has started, and has its partitions.
fn joined_at(variant: &Variant, topic: &Topic) -> Duration {
    let clients = variant.workloads.iter().filter(|workload| workload.uses(&topic.name));
    let last_start = clients.map(|workload| workload.start).max().unwrap_or_default();
    last_start + variant.cluster.config.groups.initial_rebalance_delay + EARLIEST
}

fn has_producer(variant: &Variant, topic: &Topic) -> bool {
    variant.producers().any(|(name, load, _)| *name == topic.name && !load.is_past)
}

fn distinct_topics(variant: &Variant) -> Vec<&Topic> {
    alike_topics(variant).into_iter().map(|alike| alike[0]).collect()
}

/// The topics in use, in sets that are set up and used alike. The incidents aim only at the first
/// of each set.
pub fn alike_topics(variant: &Variant) -> Vec<Vec<&Topic>> {
    let setup = |topic: &Topic| {
        let users = variant.workloads.iter().filter(|workload| workload.uses(&topic.name));
        let clients = Vec::from_iter(users.map(|workload| workload.entries(None)));
        let mut limits = variant.expect.iter().filter_map(|expected| expected.topic.clone());
        let own_limit = limits.find(|name| *name == topic.name);
        (Topic { name: String::new(), ..topic.clone() }, clients, own_limit)
    };

    let mut setups = Vec::new();
    let mut sets: Vec<Vec<&Topic>> = Vec::new();
    for topic in &variant.topics {
        if !variant.workloads.iter().any(|workload| workload.uses(&topic.name)) {
            continue;
        }
        match setups.iter().position(|known| *known == setup(topic)) {
            Some(set) => sets[set].push(topic),
            None => {
                setups.push(setup(topic));
                sets.push(vec![topic]);
            }
        }
    }
    sets
}
