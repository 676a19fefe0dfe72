//! Makes scenarios without a file. Each part writes the keys of its table in a scenario file.

use std::fmt::Display;
use std::time::Duration;

use faultline_fuzz::load::end_of_load;
use toml_edit::DocumentMut;

use crate::keys::Keys;
use crate::{Cluster, Error, Expect, Fault, Scenario, Tolerate};

/// Without a duration, a producer without `records` sends for this long. That is more than the
/// session of a member, and than the timeout of a request.
const DURATION: Duration = Duration::from_secs(60);

/// It also sends for this long after the last fault or end of a member.
const AFTER_FAULTS: Duration = Duration::from_secs(20);

/// A topic. It has one partition with three replicas, unless you say otherwise.
#[derive(Clone, Debug)]
#[must_use]
pub struct Topic(Keys);

impl Topic {
    /// A topic with this name.
    pub fn new(name: &str) -> Topic {
        Topic(Keys::default().text("name", name)).replication_factor(3)
    }

    /// Sets the number of partitions.
    pub fn partitions(self, count: u32) -> Topic {
        Topic(self.0.with("partitions", count))
    }

    /// Sets the replication factor.
    pub fn replication_factor(self, count: u32) -> Topic {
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
    Zero,
    /// `acks=1`
    One,
    /// `acks=all`
    All,
}

/// A producer. Without [`Producer::acks`], the scenario has the variants `acks=0`, `acks=1` and
/// `acks=all`.
#[derive(Clone, Debug)]
#[must_use]
pub struct Producer(Keys);

impl Producer {
    /// A producer that sends 10 records a second to a topic, for the whole run.
    pub fn new(topic: &str) -> Producer {
        let keys = Keys::default().text("kind", "produce").text("topic", topic);
        Producer(keys).rate(10)
    }

    /// Lets it stop after so many records.
    pub fn records(self, count: u64) -> Producer {
        Producer(self.0.with("records", count))
    }

    /// Sets the number of records in a simulated second.
    pub fn rate(self, records: impl Into<f64>) -> Producer {
        Producer(self.0.with("rate", records.into()))
    }

    /// Gives its records so many different keys.
    pub fn keys(self, count: u32) -> Producer {
        Producer(self.0.with("keys", count))
    }

    /// Sets `acks`.
    pub fn acks(self, acks: Acks) -> Producer {
        let value = match acks {
            Acks::Zero => "0",
            Acks::One => "1",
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
    Automatic,
    /// Before it processes them.
    Before,
    /// After it has processed them.
    After,
}

/// The way in which a member ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// It finishes the records of its last poll, and closes.
    Stop,
    /// It stops in the middle of those records, and closes.
    Fail,
    /// It disappears without closing.
    Crash,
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
    pub fn clients(self, count: u32) -> Consumer {
        Consumer(self.0.with("clients", count))
    }

    /// Sets the time that it works on each record.
    pub fn processing(self, time: Duration) -> Consumer {
        Consumer(self.0.time("processing", time))
    }

    /// Sets when it commits.
    pub fn commit(self, when: Commit) -> Consumer {
        let value = match when {
            Commit::Automatic => "automatic",
            Commit::Before => "before",
            Commit::After => "after",
        };
        Consumer(self.0.text("commit", value))
    }

    /// Ends these members for good, at the time of [`Consumer::end_at`]. Another [`Consumer`] can
    /// take over.
    pub fn end(self, how: End) -> Consumer {
        let value = match how {
            End::Stop => "stop",
            End::Fail => "fail",
            End::Crash => "crash",
        };
        Consumer(self.0.text("end", value))
    }

    /// Sets the time of their [end](Consumer::end).
    pub fn end_at(self, time: Duration) -> Consumer {
        Consumer(self.0.time("end-at", time))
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
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Builder {
    /// The keys at the top of the file.
    top: Keys,
    parts: Vec<Part>,
    expectations: Vec<Expect>,
    has_drawn_faults: bool,
}

#[derive(Clone, Debug)]
enum Part {
    /// A header such as `[[topic]]`, and its keys.
    Table(&'static str, Keys),
    Toml(String),
}

impl Builder {
    /// Begins a scenario without topics and clients.
    pub fn new() -> Builder {
        Builder::default()
    }

    /// Sets the simulated time after which producers stop and all faults end. Without it, a
    /// producer without `records` sends for a minute, and beyond all else that is to happen.
    /// [`schedules`](crate::schedules) extends either to fit its faults.
    pub fn duration(self, duration: Duration) -> Builder {
        Builder { top: self.top.time("duration", duration), ..self }
    }

    /// Adds an expectation, which [`Run::check`](crate::Run::check) checks. A saved failure has it
    /// too, so `faultline run` explains that very failure, and looks for its fix.
    pub fn expect(mut self, expectation: Expect) -> Builder {
        self.expectations.push(expectation);
        self
    }

    /// Sets the servers. Call it at most once.
    pub fn cluster(self, cluster: Cluster) -> Builder {
        self.table("[cluster]", cluster.keys)
    }

    /// Limits the faults to those that must be survived. Call it at most once.
    pub fn tolerate(self, tolerate: Tolerate) -> Builder {
        self.table("[tolerate]", tolerate.0)
    }

    /// Adds a topic.
    pub fn topic(self, topic: Topic) -> Builder {
        self.table("[[topic]]", topic.0)
    }

    /// Adds a producer.
    pub fn producer(self, producer: Producer) -> Builder {
        self.table("[[workload]]", producer.0)
    }

    /// Adds the members of a consumer group.
    pub fn consumer(self, consumer: Consumer) -> Builder {
        self.table("[[workload]]", consumer.0)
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
        self.table("[[workload]]", keys.text("topic", topic))
    }

    /// Adds a fault.
    pub fn fault(mut self, fault: Fault) -> Builder {
        self.has_drawn_faults |= fault.is_drawn;
        self.table("[[fault]]", fault.keys)
    }

    /// Adds several faults.
    pub fn faults(self, faults: impl IntoIterator<Item = Fault>) -> Builder {
        faults.into_iter().fold(self, Builder::fault)
    }

    /// Appends any lines of a scenario file. Keys without a table header belong to the item that
    /// was added last, and replace those that it has.
    pub fn toml(mut self, lines: &str) -> Builder {
        let (keys, tables) = split_at_first_header(lines);
        let last = match self.parts.last_mut() {
            Some(Part::Table(_, keys)) => Some(keys),
            Some(Part::Toml(_)) => None,
            None => Some(&mut self.top),
        };

        // Lines that are no TOML stay as they are, so that `build` can point at the mistake.
        let mut rest = lines;
        if let (Some(last), Ok(parsed)) = (last, keys.parse::<DocumentMut>()) {
            *last = std::mem::take(last).with_all(&parsed);
            rest = tables;
        }
        if !rest.is_empty() {
            self.parts.push(Part::Toml(rest.to_owned()));
        }
        self
    }

    /// Checks the scenario.
    ///
    /// # Errors
    /// As [`Scenario::parse`], or if a metric has two expectations.
    pub fn build(self) -> Result<Scenario, Error> {
        let mut top = self.top.clone();
        if !top.has("duration") && self.parts.iter().any(Part::sends_without_end) {
            top = top.time("duration", DURATION.max(self.last_event().unwrap_or_default()));
        }

        // Text that is no TOML stays as it is, so that the error can point at the mistake.
        let mut text = text_of(&top, &self.parts);
        if let Ok(mut file) = text.parse::<DocumentMut>() {
            for expectation in &self.expectations {
                expectation.add_to(&mut file)?;
            }
            text = file.to_string();
        }
        Ok(Scenario::parse(&text)?.with_drawn_faults(self.has_drawn_faults))
    }

    /// The time until which an endless producer has to send, so that nothing else is cut off. It
    /// reads the scenario with one record for each such producer. `None` if that has a mistake.
    fn last_event(&self) -> Option<Duration> {
        let bounded = self.parts.iter().map(|part| match part {
            Part::Table(header, keys) if part.sends_without_end() => {
                Part::Table(header, keys.clone().with("records", 1))
            }
            _ => part.clone(),
        });
        let scenario = Scenario::parse(&text_of(&self.top, &Vec::from_iter(bounded))).ok()?;

        let mut events = Vec::new();
        for fault in scenario.faults() {
            let start = fault.start().map(|range| *range.end()).unwrap_or_default();
            events.push(start + fault.length().unwrap_or_default());
        }
        for client in &scenario.inner.variants[0].workloads {
            let ending = client.membership().and_then(|member| member.ending);
            events.push(client.start);
            events.extend(ending.map(|end| end.at + end.back_after.unwrap_or_default()));
        }

        let last = events.into_iter().max()? + AFTER_FAULTS;
        Some(last.max(end_of_load(&scenario.inner)))
    }

    fn table(mut self, header: &'static str, keys: Keys) -> Builder {
        self.parts.push(Part::Table(header, keys));
        self
    }
}

impl Part {
    fn sends_without_end(&self) -> bool {
        matches!(self, Part::Table(_, keys) if keys.has("rate") && !keys.has("records"))
    }
}

fn text_of(top: &Keys, parts: &[Part]) -> String {
    let mut lines = vec!["# A Rust program built this scenario.".to_owned()];
    lines.extend(top.lines());
    for part in parts {
        match part {
            Part::Table(header, keys) => {
                lines.push((*header).to_owned());
                lines.extend(keys.lines());
            }
            Part::Toml(text) => lines.push(text.clone()),
        }
    }
    lines.join("\n") + "\n"
}

/// Splits before the first line that begins a table. A line within a list can look like one, but
/// the text before it is then no complete TOML.
fn split_at_first_header(lines: &str) -> (&str, &str) {
    let mut start = 0;
    for line in lines.split_inclusive('\n') {
        if line.trim_start().starts_with('[') && lines[..start].parse::<DocumentMut>().is_ok() {
            break;
        }
        start += line.len();
    }
    lines.split_at(start)
}
