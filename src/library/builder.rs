//! Makes scenarios without a file. Each part writes the keys of its table in a scenario file.

use std::fmt::{self, Display};
use std::time::Duration;

use faultline_scenario::format_duration;

use crate::{Cluster, Error, Fault, Scenario, Tolerate};

/// The keys of one table, and those of its `config`. The last value of a key counts.
#[derive(Clone, Default)]
pub(crate) struct Keys(Vec<(String, String)>);

impl Keys {
    pub(crate) fn with(mut self, key: &str, value: impl Display) -> Keys {
        self.0.retain(|(known, _)| known != key);
        self.0.push((key.to_owned(), value.to_string()));
        self
    }

    pub(crate) fn text(self, key: &str, value: &str) -> Keys {
        self.with(key, format_args!("{value:?}"))
    }

    fn time(self, key: &str, value: Duration) -> Keys {
        self.text(key, &format_duration(value))
    }

    pub(crate) fn config(self, key: &str, value: impl Display) -> Keys {
        self.text(&format!("config.{key:?}"), &value.to_string())
    }

    fn lines(&self) -> Vec<String> {
        self.0.iter().map(|(key, value)| format!("{key} = {value}")).collect()
    }
}

/// One line, because proptest prints the parts of a failing input.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines().join(", "))
    }
}

/// A topic. It has one partition with three replicas, unless you say otherwise.
#[derive(Clone, Debug)]
#[must_use]
pub struct Topic(Keys);

impl Topic {
    /// A topic with this name.
    pub fn new(name: &str) -> Topic {
        Topic(Keys::default().text("name", name)).replicas(3)
    }

    /// Sets the number of partitions.
    pub fn partitions(self, count: u32) -> Topic {
        Topic(self.0.with("partitions", count))
    }

    /// Sets the replication factor.
    pub fn replicas(self, count: u32) -> Topic {
        Topic(self.0.with("replication-factor", count))
    }

    /// Sets a property under Kafka's name, such as `min.insync.replicas`.
    pub fn config(self, key: &str, value: impl Display) -> Topic {
        Topic(self.0.config(key, value))
    }
}

/// The replicas that must have a record before its producer gets the acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acks {
    /// `acks=0`
    None,
    /// `acks=1`
    Leader,
    /// `acks=all`
    All,
}

/// A producer. Without [`Producer::acks`], the scenario has the variants `acks=0`, `acks=1` and
/// `acks=all`.
#[derive(Clone, Debug)]
#[must_use]
pub struct Producer(Keys);

impl Producer {
    /// A producer that sends 100 records to a topic, 10 per simulated second.
    pub fn new(topic: &str) -> Producer {
        let keys = Keys::default().text("kind", "produce").text("topic", topic);
        Producer(keys).records(100).per_second(10)
    }

    /// Sets the number of its records.
    pub fn records(self, count: u64) -> Producer {
        Producer(self.0.with("records", count))
    }

    /// Sets the number of records in a simulated second.
    pub fn per_second(self, count: u32) -> Producer {
        Producer(self.0.with("rate", count))
    }

    /// Gives its records so many different keys.
    pub fn keys(self, count: u32) -> Producer {
        Producer(self.0.with("keys", count))
    }

    /// Sets `acks`.
    pub fn acks(self, acks: Acks) -> Producer {
        let value = match acks {
            Acks::None => "0",
            Acks::Leader => "1",
            Acks::All => "all",
        };
        Producer(self.0.text("acks", value))
    }

    /// Sets a property under Kafka's name, such as `delivery.timeout.ms`.
    pub fn config(self, key: &str, value: impl Display) -> Producer {
        Producer(self.0.config(key, value))
    }
}

/// The moment at which a member of a group commits the records of a poll.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Commit {
    /// `enable.auto.commit=true`
    Auto,
    /// Before it processes them.
    Before,
    /// After it has processed them.
    After,
}

/// A consumer in a group. It starts with `auto.offset.reset=earliest`.
#[derive(Clone, Debug)]
#[must_use]
pub struct Consumer(Keys);

impl Consumer {
    /// One member of the group `app` that reads a topic.
    pub fn new(topic: &str) -> Consumer {
        let keys = Keys::default().text("kind", "consume").text("topic", topic);
        Consumer(keys).group("app").config("auto.offset.reset", "earliest")
    }

    /// Sets the name of its group.
    pub fn group(self, name: &str) -> Consumer {
        Consumer(self.0.text("group", name))
    }

    /// Sets the number of such members.
    pub fn members(self, count: u32) -> Consumer {
        Consumer(self.0.with("clients", count))
    }

    /// Sets the time that it works on each record.
    pub fn processing(self, time: Duration) -> Consumer {
        Consumer(self.0.time("processing", time))
    }

    /// Sets when it commits.
    pub fn commit(self, when: Commit) -> Consumer {
        let value = match when {
            Commit::Auto => "automatic",
            Commit::Before => "before",
            Commit::After => "after",
        };
        Consumer(self.0.text("commit", value))
    }

    /// Kills these members at a time, and for good. Another [`Consumer`] can take over.
    pub fn crashes_at(self, time: Duration) -> Consumer {
        Consumer(self.0.text("end", "crash").time("end-at", time))
    }

    /// Sets a property under Kafka's name, such as `session.timeout.ms`.
    pub fn config(self, key: &str, value: impl Display) -> Consumer {
        Consumer(self.0.config(key, value))
    }
}

/// The clients of a scenario, as [`loads`](crate::loads) draws them.
#[derive(Clone, Debug)]
pub struct Load {
    /// The producers, in the order of their names.
    pub producers: Vec<Producer>,
    /// The members of consumer groups.
    pub consumers: Vec<Consumer>,
}

/// Makes a scenario without a file. Without [`Builder::cluster`], it has three brokers and Kafka's
/// defaults. Clients are named in their order: `producer-1`, `consumer-1` and so on.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    text: String,
    has_drawn_faults: bool,
}

impl Builder {
    /// Begins a scenario in which clients run and faults happen for this much simulated time.
    pub fn new(duration: Duration) -> Builder {
        let duration = format_duration(duration);
        let text = format!("# A Rust program built this scenario.\nduration = {duration:?}\n");
        Builder { text, has_drawn_faults: false }
    }

    /// Sets the servers. Call it at most once.
    pub fn cluster(self, cluster: Cluster) -> Builder {
        self.table("[cluster]", &cluster.keys)
    }

    /// Limits the faults to those that must be survived. Call it at most once.
    pub fn tolerate(self, tolerate: Tolerate) -> Builder {
        self.table("[tolerate]", &tolerate.0)
    }

    /// Adds a topic.
    pub fn topic(self, topic: Topic) -> Builder {
        self.table("[[topic]]", &topic.0)
    }

    /// Adds a producer.
    pub fn producer(self, producer: Producer) -> Builder {
        self.table("[[workload]]", &producer.0)
    }

    /// Adds the members of a consumer group.
    pub fn consumer(self, consumer: Consumer) -> Builder {
        self.table("[[workload]]", &consumer.0)
    }

    /// Adds all clients of a load.
    pub fn load(self, load: Load) -> Builder {
        let with_producers = load.producers.into_iter().fold(self, Builder::producer);
        load.consumers.into_iter().fold(with_producers, Builder::consumer)
    }

    /// Adds the machine of a program that works on this topic.
    /// [`Test::program`](crate::Test::program) supplies its code.
    #[cfg(madsim)]
    pub fn application(self, program: &str, topic: &str) -> Builder {
        let keys = Keys::default().text("kind", "application").text("program", program);
        self.table("[[workload]]", &keys.text("topic", topic))
    }

    /// Adds a fault.
    pub fn fault(mut self, fault: Fault) -> Builder {
        self.has_drawn_faults |= fault.is_drawn;
        self.table("[[fault]]", &fault.keys)
    }

    /// Adds several faults.
    pub fn faults(self, faults: impl IntoIterator<Item = Fault>) -> Builder {
        faults.into_iter().fold(self, Builder::fault)
    }

    /// Appends any lines of a scenario file. Keys without a table header belong to the item that
    /// was added last.
    pub fn toml(self, lines: &str) -> Builder {
        Builder { text: self.text + lines + "\n", ..self }
    }

    /// Checks the scenario.
    ///
    /// # Errors
    /// As [`Scenario::parse`].
    pub fn build(self) -> Result<Scenario, Error> {
        Ok(Scenario { is_drawn: self.has_drawn_faults, ..Scenario::parse(&self.text)? })
    }

    fn table(self, header: &str, keys: &Keys) -> Builder {
        self.toml(header).toml(&keys.lines().join("\n"))
    }
}
