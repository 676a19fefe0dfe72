//! When applications wanted to write and could not.
//!
//! An outage runs from a producer's first wish to send to a partition to its next acknowledgement
//! there. Other producers may write meanwhile. Measuring from the wish avoids coordinated omission,
//! as wrk2 does: a `send()` that blocks or fails at once is time without writes too.
//!
//! - If a producer stops waiting without an acknowledgement, another that waits continues its
//!   outage, up to the next acknowledgement. Producers that are only slow in turn have no long
//!   outage together.
//! - A send without a partition counts for all partitions of its topic. If it fails so, it counts
//!   until the next acknowledgement in that topic.
//! - A failed send also counts until its producer's next acknowledgement in the topic, because the
//!   producer may only be writing elsewhere. If the partition gets its next send within
//!   [`FAILS_AGAIN_WITHIN`], and that send fails or has an outage too, it was down in between. That
//!   does not hold if another partition that had failed has acknowledged a record meanwhile.
//! - If no acknowledgement ever follows a failure, the outage ends with the last send that counts
//!   for the partition.
//! - A transaction stays open as long as its application likes. Its records wait from the call that
//!   ends it, or that adds its offsets.
//! - A member's failed output stops counting when the member loses the partitions of its input.
//! - The crash of a member ends its wait. Its absence (see `absences`) is cut out of a wait if it
//!   is more than half of it. A shorter one has only happened during an outage.
//! - A producer with acks=0 waits for nothing.

use std::ops::Range;
use std::time::Duration;

use faultline_config::Acks;
use faultline_protocol::{TopicPartition, topic_of};
use faultline_scenario::Variant;
use faultline_trace::{SendEvent, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;
use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::{Moment, Timeline};

/// A longer wait for an acknowledgement counts as an outage. The limit is well above a round trip
/// and one retry backoff, and well below the shortest failover. If the producer lingers, it is at
/// least twice its `linger.ms`.
pub const OUTAGE_BEYOND: Duration = Duration::from_secs(1);

/// After a longer time without a send, a failure says nothing about the time before it.
pub const FAILS_AGAIN_WITHIN: Duration = Duration::from_secs(10);

/// A time in which an application wanted to write to a partition, and got no acknowledgement
/// there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outage {
    /// If the topic was recreated, this is the partition that existed at the end of the outage.
    pub partition: Name,
    pub producer: Name,
    pub from: Moment,
    pub until: Moment,
    /// An acknowledgement has ended it.
    pub is_acknowledged: bool,
}

impl Outage {
    pub fn length(&self) -> Duration {
        self.until.since(self.from)
    }

    /// Its parts before and after the absence that is more than half of it, or else all of it.
    fn without(self, absences: &[Range<Moment>]) -> Vec<Outage> {
        let fills_most = |absence: &&Range<Moment>| {
            absence.end.min(self.until).since(absence.start.max(self.from)) * 2 > self.length()
        };
        let Some(absence) = absences.iter().find(fills_most) else { return vec![self] };

        let before = Outage { until: absence.start, is_acknowledged: false, ..self };
        vec![before, Outage { from: absence.end, ..self }]
    }
}

/// An outage of a partition, as the outages of the producers that have continued it.
#[derive(Clone, Debug)]
pub struct Chain(pub Vec<Outage>);

impl Chain {
    pub fn from(&self) -> Moment {
        self.0[0].from
    }

    pub fn until(&self) -> Moment {
        self.last().until
    }

    pub fn length(&self) -> Duration {
        self.until().since(self.from())
    }

    fn last(&self) -> &Outage {
        self.0.last().expect("a chain begins with an outage")
    }
}

/// Joins the outages of one partition, which are in the order of their starts.
fn chains(outages: Vec<Outage>) -> Vec<Chain> {
    let mut chains = Vec::<Chain>::new();
    for outage in outages {
        match chains.last_mut() {
            Some(chain) if outage.until <= chain.until() => {}
            Some(chain) if outage.from < chain.until() && !chain.last().is_acknowledged => {
                chain.0.push(outage);
            }
            _ => chains.push(Chain(vec![outage])),
        }
    }
    chains
}

impl Timeline {
    /// The write outages of each partition that has any, in the order of time. They may overlap,
    /// but none lies within another. A recreated partition continues its list.
    pub fn write_outages(&self) -> Vec<Vec<Chain>> {
        self.outages_of_producers().into_iter().map(chains).collect()
    }

    /// The value of [`Metric::WriteOutage`](crate::Metric::WriteOutage) for the whole run.
    pub fn longest_write_outage(&self) -> Duration {
        self.write_outages().iter().flatten().map(Chain::length).max().unwrap_or_default()
    }

    /// The outages of all producers for each partition, in the order of their starts.
    pub(crate) fn outages_of_producers(&self) -> Vec<Vec<Outage>> {
        let mut all = vec![Vec::new(); self.writes.created.len()];
        for partition in &self.writes.partitions {
            let current = self.writes.current_outage(partition, self.now);
            let absences = self.absences.of(self.writes.topics[partition.topic].producer, self.now);
            let whole = partition.outages.iter().copied().chain(current);
            let parts = whole.flat_map(|outage| outage.without(&absences));
            all[partition.created].extend(parts.filter(|part| part.length() > partition.limit));
        }

        all.retain(|outages| !outages.is_empty());
        for outages in &mut all {
            outages.sort_by_key(|outage| outage.from);
        }
        all
    }
}

#[derive(Default)]
pub(crate) struct Writes {
    /// The present name of each partition, by its first one. An application cannot tell a recreated
    /// partition from the first.
    created: IndexMap<Name, Name, FxBuildHasher>,
    /// Each producer has topics and partitions of its own in these lists.
    topics: Vec<Topic>,
    partitions: Vec<Partition>,
    /// The index into `partitions` for each producer and each name of a partition.
    indexes: FxHashMap<[Address; 2], usize>,
    producers: FxHashMap<Address, Producer>,
}

/// Stands for an interned name, and hashes faster than its text. It differs between processes, so
/// nothing may iterate over a map with such keys.
type Address = usize;

fn address(name: Name) -> Address {
    name.as_ptr().addr()
}

/// The name that a partition had before its topic was recreated.
fn plain(name: Name) -> Name {
    TopicPartition::parse(&name).expect("events name partitions").plain().name
}

/// The unmet wishes to write to a topic or a partition.
#[derive(Default)]
struct Demand {
    waiting: usize,
    /// A send has failed since the last acknowledgement.
    has_failed: bool,
}

impl Demand {
    fn exists(&self) -> bool {
        self.waiting > 0 || self.has_failed
    }
}

struct Topic {
    name: Name,
    producer: Name,
    /// Some of its partitions are in doubt.
    has_doubts: bool,
    /// The demand of sends without a partition.
    demand: Demand,
    partitions: Vec<usize>,

    /// While that demand exists, this reaches from its start to its last change.
    wait: Option<Range<Moment>>,
}

struct Partition {
    name: Name,
    /// Its indexes in [`Writes::created`] and [`Writes::topics`].
    created: usize,
    topic: usize,
    /// A wait up to this length is no outage.
    limit: Duration,
    demand: Demand,
    /// The wait that is in progress, up to its latest event.
    current: Option<Outage>,
    outages: Vec<Outage>,
    acknowledged_at: Option<Time>,
    /// A send has failed here since its own last acknowledgement.
    is_in_doubt: bool,
    /// The wait that another partition's acknowledgement has ended. The next send may continue it.
    suspended: Option<Range<Moment>>,
}

/// An index into the topics or the partitions.
#[derive(Clone, Copy)]
enum Target {
    Topic(usize),
    Partition(usize),
}

#[derive(Default)]
struct Producer {
    never_waits: bool,
    linger: Duration,
    is_transactional: bool,
    /// The topic for which it has a record that it cannot send yet.
    blocked_on: Option<Target>,
    /// The sends without an outcome, by value.
    sends: FxHashMap<u64, OpenSend>,
}

struct OpenSend {
    wanted_at: Time,
    stage: Stage,
    /// The start of that stage.
    entered_at: Time,
}

#[derive(Clone, Copy)]
enum Stage {
    /// The application is about to call `send()`.
    Due,
    Waits(Target),
    InOpenTransaction(Target),
    /// The send has failed without a partition, and only its entry in the history is still to come.
    Over,
}

/// The event that is being applied, and its producer.
#[derive(Clone, Copy)]
struct Cause {
    now: Moment,
    machine: Name,
}

/// The way in which a send leaves a [`Stage`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Exit {
    Normal,
    Failure,
}

impl Writes {
    pub fn new(variant: &Variant) -> Writes {
        let mut writes = Writes::default();
        for workload in &variant.workloads {
            if let Some(config) = workload.writer_config() {
                let producer = writes.producer(Name::of(&workload.name));
                producer.never_waits = config.acks == Acks::Zero;
                producer.linger = config.linger;
            }
        }
        writes
    }

    /// The time since which an application has wanted to send a value that has no outcome yet.
    pub fn wanted_at(&self, producer: Name, value: u64) -> Option<Time> {
        Some(self.producers.get(&address(producer))?.sends.get(&value)?.wanted_at)
    }

    /// The start of the oldest outage that still lasts for all producers of a partition. A send
    /// waits in it, or has just failed.
    pub(crate) fn outage_since(&self, now: Moment) -> Option<Time> {
        self.partitions
            .iter()
            .filter_map(|partition| self.shared_outage_since(partition, now))
            .min()
    }

    /// The start of the part of one producer's outage in which no other producer has got an
    /// acknowledgement from the partition either.
    fn shared_outage_since(&self, partition: &Partition, now: Moment) -> Option<Time> {
        let outage = self.current_outage(partition, now)?;
        let peers = self.partitions.iter().filter(|peer| peer.created == partition.created);
        let from = peers.filter_map(|peer| peer.acknowledged_at).fold(outage.from.at, Ord::max);

        let still_lasts = now.since(outage.until) <= OUTAGE_BEYOND;
        if still_lasts && now.at.since(from) > partition.limit { Some(from) } else { None }
    }

    /// The wait that is in progress, if it is long enough to be an outage.
    fn current_outage(&self, partition: &Partition, now: Moment) -> Option<Outage> {
        let mut outage = partition.current?;
        if partition.demand.waiting + self.topics[partition.topic].demand.waiting > 0 {
            outage.until = now;
        }
        if outage.length() > partition.limit { Some(outage) } else { None }
    }

    pub fn apply(&mut self, now: Moment, machine: Name, what: &TraceKind) {
        let cause = Cause { now, machine };

        match *what {
            TraceKind::Send(event) => self.apply_before_partition(cause, event),
            TraceKind::Sent { partition, value } => {
                let target = Target::Partition(self.partition(machine, partition));
                let producer = self.producer(machine);
                let stage = match producer.sends.get(&value) {
                    Some(OpenSend { stage: Stage::Over, .. }) => Stage::Over,
                    _ if producer.is_transactional => Stage::InOpenTransaction(target),
                    _ => Stage::Waits(target),
                };
                self.enter(cause, value, stage, Exit::Normal);
            }
            TraceKind::Transaction { call: TransactionCall::Begin, .. } => {
                self.producer(machine).is_transactional = true
            }
            TraceKind::Transaction {
                call:
                    TransactionCall::SendOffsets | TransactionCall::Commit | TransactionCall::Abort,
                ..
            } => {
                let sends = self.producer(machine).sends.iter();
                let stages: Vec<_> = sends.map(|(value, send)| (*value, send.stage)).collect();
                for (value, stage) in stages {
                    if let Stage::InOpenTransaction(target) = stage {
                        self.enter(cause, value, Stage::Waits(target), Exit::Normal);
                    }
                }
            }
            TraceKind::Acked { partition, value, .. } => {
                let partition = self.partition(machine, partition);
                self.note_slow_acknowledgement(cause, value);
                self.end(cause, value, Exit::Normal);
                self.acknowledge(cause, partition);
            }
            TraceKind::Failed { value, ref error, .. }
            | TraceKind::Unknown { value, ref error, .. } => {
                let exit = if error.is_by_application() { Exit::Normal } else { Exit::Failure };
                self.end(cause, value, exit);
            }
            _ => {}
        }
    }

    /// Applies an event of a send that has no partition yet.
    fn apply_before_partition(&mut self, cause: Cause, event: SendEvent) {
        let machine = cause.machine;
        match event {
            SendEvent::AwaitsPartition { topic, value } => {
                let target = Target::Topic(self.topic(machine, topic));
                self.enter(cause, value, Stage::Waits(target), Exit::Normal);
            }
            SendEvent::GotNoPartition { value, is_resent } => {
                let next = if is_resent { Stage::Due } else { Stage::Over };
                self.enter(cause, value, next, Exit::Failure);
            }
            SendEvent::Blocked { topic } => {
                let target = Target::Topic(self.topic(machine, topic));
                self.producer(machine).blocked_on = Some(target);
                self.change(cause, target, |demand| demand.waiting += 1);
            }
            SendEvent::Unblocked => {
                if let Some(target) = self.producer(machine).blocked_on.take() {
                    self.change(cause, target, |demand| demand.waiting -= 1);
                }
            }
            SendEvent::Withdrawn => self.forget_failures(cause),
            SendEvent::Resumed { .. } => {}
            SendEvent::Overdue { value, due } => {
                self.producer(machine)
                    .sends
                    .insert(value, OpenSend { wanted_at: due, stage: Stage::Due, entered_at: due });
            }
        }
    }

    /// Ends the demand that the failed sends of a producer have left behind.
    fn forget_failures(&mut self, cause: Cause) {
        for index in 0..self.partitions.len() {
            let partition = &mut self.partitions[index];
            if self.topics[partition.topic].producer != cause.machine {
                continue;
            }

            partition.suspended = None;
            if partition.demand.has_failed {
                self.change(cause, Target::Partition(index), |demand| demand.has_failed = false);
            }
        }
    }

    /// Moves a send to its next stage. The new wait begins before the old one ends, so that they
    /// form one outage.
    fn enter(&mut self, cause: Cause, value: u64, next: Stage, exit: Exit) {
        let now = cause.now.at;
        let new = OpenSend { wanted_at: now, stage: Stage::Due, entered_at: now };
        let send = self.producer(cause.machine).sends.entry(value).or_insert(new);
        let entered = OpenSend { wanted_at: send.wanted_at, stage: next, entered_at: now };
        let previous = std::mem::replace(send, entered);

        if let Stage::Waits(target) = next {
            self.change(cause, target, |demand| demand.waiting += 1);
        }
        self.leave(cause, &previous, exit);
    }

    fn end(&mut self, cause: Cause, value: u64, exit: Exit) {
        if let Some(send) = self.producer(cause.machine).sends.remove(&value) {
            self.leave(cause, &send, exit);
        }
    }

    /// Withdraws the demand that a send had in a stage. A failure leaves a demand behind.
    fn leave(&mut self, cause: Cause, send: &OpenSend, exit: Exit) {
        let stage = send.stage;
        let has_failed = exit == Exit::Failure;
        match stage {
            Stage::Waits(target) => self.change(cause, target, |demand| {
                demand.waiting -= 1;
                demand.has_failed |= has_failed;
            }),
            Stage::InOpenTransaction(target) if has_failed => {
                self.change(cause, target, |demand| demand.has_failed = true)
            }
            Stage::InOpenTransaction(_) | Stage::Due | Stage::Over => return,
        }

        if let Stage::Waits(Target::Partition(index))
        | Stage::InOpenTransaction(Target::Partition(index)) = stage
            && has_failed
            && !self.producer(cause.machine).never_waits
        {
            // A send in an open transaction has not waited yet.
            let waited_from =
                if let Stage::Waits(_) = stage { send.entered_at } else { cause.now.at };
            let partition = &mut self.partitions[index];
            partition.is_in_doubt = true;
            partition.resume(waited_from);
            self.topics[partition.topic].has_doubts = true;
        }
    }

    /// Lets a send that has had an outage of its own continue the suspended wait of its partition.
    fn note_slow_acknowledgement(&mut self, cause: Cause, value: u64) {
        let send = self.producer(cause.machine).sends.get(&value);
        let Some(&OpenSend { stage: Stage::Waits(Target::Partition(index)), entered_at, .. }) =
            send
        else {
            return;
        };

        let partition = &mut self.partitions[index];
        if cause.now.at.since(entered_at) > partition.limit {
            partition.resume(entered_at);
        }
    }

    /// Ends the outage of a partition. If other sends still wait, the next one begins.
    fn acknowledge(&mut self, cause: Cause, partition: usize) {
        let topic = self.partitions[partition].topic;
        if self.topics[topic].demand.has_failed {
            self.change(cause, Target::Topic(topic), |demand| demand.has_failed = false);
        }

        self.partitions[partition].acknowledge(cause);
        self.change(cause, Target::Partition(partition), |demand| demand.has_failed = false);
        if self.topics[topic].has_doubts {
            self.end_failures_beside(cause, partition);
        }
    }

    /// Ends the waits of failed sends in the other partitions of a topic. For example:
    ///
    /// 1. A send to partition 0 fails, so that partition is in doubt, and its wait continues.
    /// 2. Partition 1 acknowledges a record. The producer may only be writing there now, so this
    ///    suspends the wait of partition 0.
    /// 3. Partition 0 soon gets another send, which fails too. [`Partition::resume`] joins both
    ///    waits.
    ///
    /// If partition 1 was in doubt too, the trouble may be over, and no wait stays suspended.
    fn end_failures_beside(&mut self, cause: Cause, acknowledged: usize) {
        let topic = self.partitions[acknowledged].topic;
        let has_recovered = std::mem::take(&mut self.partitions[acknowledged].is_in_doubt);

        self.topics[topic].has_doubts = false;
        for index in self.topics[topic].partitions.clone() {
            let partition = &mut self.partitions[index];
            self.topics[topic].has_doubts |= partition.is_in_doubt;
            if partition.demand.has_failed {
                partition.suspended = partition.current.map(|outage| outage.from..cause.now);
                self.change(cause, Target::Partition(index), |demand| demand.has_failed = false);
            }
            if has_recovered {
                self.partitions[index].suspended = None;
            }
        }
    }

    /// Changes a demand, and begins or ends the outages that depend on it.
    fn change(&mut self, cause: Cause, target: Target, change: impl FnOnce(&mut Demand)) {
        if self.producer(cause.machine).never_waits {
            return;
        }

        let affected = match &target {
            Target::Topic(topic) => {
                let Topic { demand, wait, .. } = &mut self.topics[*topic];
                change(demand);
                let from = wait.as_ref().map_or(cause.now, |wait| wait.start);
                *wait = if demand.exists() { Some(from..cause.now) } else { None };
                &self.topics[*topic].partitions[..]
            }
            Target::Partition(partition) => {
                change(&mut self.partitions[*partition].demand);
                std::slice::from_ref(partition)
            }
        };

        for index in affected {
            let partition = &mut self.partitions[*index];
            if partition.demand.exists() || self.topics[partition.topic].demand.exists() {
                partition.current = Some(partition.wait_until(cause));
            } else {
                partition.end_wait(cause);
            }
        }
    }

    fn producer(&mut self, machine: Name) -> &mut Producer {
        self.producers.entry(address(machine)).or_default()
    }

    /// Returns the index of a producer's topic.
    fn topic(&mut self, producer: Name, name: Name) -> usize {
        let known = self.topics.iter().position(|it| (it.producer, it.name) == (producer, name));
        if let Some(index) = known {
            return index;
        }

        let index = self.topics.len();
        self.topics.push(Topic {
            name,
            producer,
            demand: Demand::default(),
            partitions: Vec::new(),
            wait: None,
            has_doubts: false,
        });
        for created in 0..self.created.len() {
            self.add_partition(index, created);
        }
        index
    }

    /// Returns the index of a producer's partition.
    fn partition(&mut self, producer: Name, name: Name) -> usize {
        let key = [producer, name].map(address);
        if let Some(index) = self.indexes.get(&key) {
            return *index;
        }

        let topic = self.topic(producer, Name::of(topic_of(&name)));
        let first = plain(name);
        let created =
            self.created.get_index_of(&first).unwrap_or_else(|| self.create_partition(name));
        let mut own = self.topics[topic].partitions.iter().copied();
        let index = own.find(|it| self.partitions[*it].created == created).expect("it was added");
        *self.indexes.entry(key).or_insert(index)
    }

    /// Notes that a partition exists under this name, and returns its index in `created`.
    pub(crate) fn create_partition(&mut self, name: Name) -> usize {
        let (created, former) = self.created.insert_full(plain(name), name);
        if former.is_none() {
            for topic in 0..self.topics.len() {
                self.add_partition(topic, created);
            }
        } else if former != Some(name) {
            for partition in self.partitions.iter_mut().filter(|it| it.created == created) {
                partition.name = name;
            }
        }
        created
    }

    /// Adds a partition to a producer's topic, if it belongs there.
    fn add_partition(&mut self, topic: usize, created: usize) {
        let name = self.created[created];
        let Topic { name: topic_name, producer, ref wait, .. } = self.topics[topic];
        if *topic_name != *topic_of(&name) {
            return;
        }

        // A send that waits already may go to the new partition, and then has waited all this
        // time for it.
        let current = wait.as_ref().map(|wait| Outage {
            partition: name,
            producer,
            from: wait.start,
            until: wait.end,
            is_acknowledged: false,
        });
        let limit = OUTAGE_BEYOND.max(self.producer(producer).linger * 2);

        self.topics[topic].partitions.push(self.partitions.len());
        self.partitions.push(Partition {
            name,
            created,
            topic,
            limit,
            demand: Demand::default(),
            current,
            outages: Vec::new(),
            acknowledged_at: None,
            is_in_doubt: false,
            suspended: None,
        });
    }
}

impl Partition {
    /// The current wait, extended to an event. If there is none, it begins at that event.
    fn wait_until(&self, Cause { now, machine }: Cause) -> Outage {
        let from = self.current.map_or(now, |outage| outage.from);
        Outage { partition: self.name, producer: machine, from, until: now, is_acknowledged: false }
    }

    /// Continues the suspended wait, if the send at `sent_at` came soon after it.
    fn resume(&mut self, sent_at: Time) {
        let Some(Range { start: from, end }) = self.suspended.take() else { return };
        if sent_at <= end.at + FAILS_AGAIN_WITHIN
            && let Some(current) = &mut self.current
        {
            self.outages.retain(|outage| outage.from < from);
            current.from = from;
        }
    }

    /// Marks the outage that an acknowledgement ends. The end of its send may have closed it first.
    fn acknowledge(&mut self, cause: Cause) {
        self.acknowledged_at = Some(cause.now.at);
        self.end_wait(cause);
        if let Some(last) = self.outages.last_mut()
            && last.until == cause.now
        {
            last.is_acknowledged = true;
        }
    }

    /// Ends the current wait, and keeps it if it is long enough to be an outage.
    fn end_wait(&mut self, cause: Cause) {
        let outage = self.wait_until(cause);
        self.current = None;
        if outage.length() > self.limit {
            self.outages.push(outage);
        }
    }
}
