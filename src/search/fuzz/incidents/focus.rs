//! The partition and the moment at which an incident strikes.
//!
//! A fault at a fixed time may meet an idle partition, because keys and sticky partitioners spread
//! records unevenly. So an incident waits until a producer hands over one particular record.

use std::collections::BTreeMap;
use std::time::Duration;

use faultline_checker::RunOutcome;
use faultline_protocol::{machine_of, topic_of};
use faultline_scenario::{
    Comparison, Condition, Counter, Scenario, Target, Topic, Variant, When, Workload,
};
use faultline_timeline::records::Record;

use crate::load::end_of_load;

/// The start of a fault: its trigger, and the delay after that.
pub(super) type Start = (When, Duration);

/// An incident begins between these times after the first record of its topic, unless a client
/// starts later. By the latter, a producer has usually written to each of its partitions.
const EARLIEST: Duration = Duration::from_secs(6);
pub(super) const LATEST: Duration = Duration::from_secs(30);

/// At least so many records should follow the one at which an incident begins.
const RECORDS_LEFT: usize = 10;

#[derive(Clone, Debug)]
pub(super) struct Focus {
    pub topic: String,
    pub partition: String,
    pub replication_factor: usize,
    pub min_isr: usize,
    /// The machines of the replicas, if a run has shown them.
    pub replicas: Option<Vec<String>>,
    /// The number of the record in its partition. `None` if no producer writes there.
    record: Option<u64>,
    /// Its offset, if a run has shown that.
    offset: Option<i64>,
    /// The time at which that record is expected.
    pub at: Duration,
    /// The first record from then on that each client sends or processes, if a run has shown it.
    of_clients: BTreeMap<String, Chosen>,
    /// For each member with partitions, a time at which its automatic commit is due.
    pub first_commits: BTreeMap<String, Duration>,
}

/// A record with its number in its partition, and the time at which it is sent.
#[derive(Clone, Debug)]
struct Chosen {
    partition: String,
    number: u64,
    offset: Option<i64>,
    at: Duration,
}

impl Focus {
    /// One for each topic in use. `calm` is a run of the variant without faults.
    pub fn observed(variant: &Variant, calm: &RunOutcome) -> Vec<Focus> {
        let mut all = Vec::new();
        for topic in distinct_topics(variant) {
            let joined = joined_at(variant, topic);
            let mut focus = Focus::at_fixed_time(variant, topic, 0, joined);
            focus.choose_records(calm, joined);
            focus.first_commits = first_commits(variant, calm, focus.at.max(joined));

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
            for client in &variant.workloads {
                let Some(config) = client.consumer_config() else { continue };
                let due = client.start + config.auto_commit_interval;
                focus.first_commits.insert(client.name.clone(), due);
            }
            if has_producer(variant, topic) {
                let loads = variant.producers().filter(|(name, ..)| **name == topic.name);
                let rates = loads.filter_map(|(_, load, _)| load.rate);
                let rate: f64 = rates.map(|rate| rate.records_per_second()).sum();
                focus.record = Some(1 + (rate * at.as_secs_f64()) as u64 / topic.partitions as u64);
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
            of_clients: BTreeMap::new(),
            first_commits: BTreeMap::new(),
        }
    }

    /// Takes the first record after all clients have `joined`, and each producer has written to
    /// each of its partitions. Like a condition, it does not count the records of the past.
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
        let from = from.max(calm.started_at + joined);

        // A load that ends early still has most of its records ahead.
        let later = sends.iter().position(|(at, ..)| *at >= from);
        let index = later.filter(|it| it + RECORDS_LEFT < sends.len()).unwrap_or(sends.len() / 3);

        let mut counts = BTreeMap::new();
        for (place, (at, producer, record)) in sends.iter().enumerate() {
            let count = counts.entry(record.partition).or_insert(0);
            *count += 1;
            if place < index {
                continue;
            }

            let partition = record.partition.to_string();
            let at = at.since(calm.started_at);
            let chosen = Chosen { partition, number: *count, offset: record.offset, at };
            if place == index {
                *self = self.moved_to(&chosen);
            }
            let readers = calm.timeline.deliveries_of(record).map(|delivery| delivery.machine);
            for client in readers.chain([*producer]) {
                self.of_clients.entry(client.to_string()).or_insert_with(|| chosen.clone());
            }
        }
    }

    fn moved_to(&self, chosen: &Chosen) -> Focus {
        let Chosen { partition, number, offset, at } = chosen.clone();
        Focus { partition, record: Some(number), offset, at, ..self.clone() }
    }

    /// The focus on a record that this client sends or processes, if one is known.
    pub fn of_client(&self, client: &str) -> Option<Focus> {
        self.of_clients.get(client).map(|chosen| self.moved_to(chosen))
    }

    pub fn start(&self) -> Start {
        self.start_after(0, Duration::ZERO)
    }

    /// The start after so many further records of the partition, and then a delay.
    pub fn start_after(&self, records: u64, delay: Duration) -> Start {
        match self.record {
            Some(record) => (self.when(Counter::Sent, record + records), delay),
            None => (When::At(self.at + delay), Duration::ZERO),
        }
    }

    /// The start at which the record is committed, and its producer has yet to learn that.
    pub fn start_at_commit(&self) -> Start {
        let high_watermark = self.offset.map(|offset| offset as u64 + 1).or(self.record);
        match high_watermark {
            Some(records) => (self.when(Counter::Committed, records), Duration::ZERO),
            None => self.start(),
        }
    }

    fn when(&self, what: Counter, value: u64) -> When {
        let of = self.partition.clone();
        When::Condition(Condition::Count { what, of, compare: Comparison::Ge, value })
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

/// The interval of a member's automatic commits begins with its last assignment `before` a time.
fn first_commits(
    variant: &Variant,
    calm: &RunOutcome,
    before: Duration,
) -> BTreeMap<String, Duration> {
    let first_commit = |member: &Workload| {
        let assigned_at = calm.timeline.assigned_at(&member.name, calm.started_at + before)?;
        let interval = member.consumer_config()?.auto_commit_interval;

        // A member with a warm start has its assignment before time zero.
        let lead =
            calm.started_at.since(assigned_at).as_nanos().checked_rem(interval.as_nanos())?;
        let due = assigned_at.since(calm.started_at) + interval - Duration::from_nanos(lead as u64);
        Some((member.name.clone(), due))
    };
    variant.workloads.iter().filter_map(first_commit).collect()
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

/// The topics in use. Of those that are set up and used alike, one stands for all.
fn distinct_topics(variant: &Variant) -> Vec<&Topic> {
    let setup = |topic: &Topic| {
        let users = variant.workloads.iter().filter(|workload| workload.uses(&topic.name));
        let clients = Vec::from_iter(users.map(|workload| workload.entries(None)));
        let mut limits = variant.expect.iter().filter_map(|expected| expected.topic.clone());
        let own_limit = limits.find(|name| *name == topic.name);
        (Topic { name: String::new(), ..topic.clone() }, clients, own_limit)
    };

    let mut setups = Vec::new();
    let mut topics = Vec::new();
    for topic in &variant.topics {
        let is_used = variant.workloads.iter().any(|workload| workload.uses(&topic.name));
        if is_used && !setups.contains(&setup(topic)) {
            setups.push(setup(topic));
            topics.push(topic);
        }
    }
    topics
}
