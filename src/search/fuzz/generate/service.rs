//! Draws the services that people really run: three zones, Kafka's default timeouts, several
//! topics, mixed client libraries, clients in zones, and perhaps a transactional stage. The faults
//! are an operator's everyday events.
//!
//! The profile `production` runs such services. The tests of `tests/testbed/explain/laws.rs` change
//! a [`Service`] in ways that must not change its verdict, and so need no reader who knows the
//! right one.

use std::time::Duration;

use faultline_scenario::{Scenario, parse};
use faultline_trial::reparsed;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::dice::{Dice, Table};

const ZONES: [&str; 3] = ["a", "b", "c"];

/// The load lasts this long. That is more than a session of a member and a request's timeout.
const LOAD_S: u64 = 60;
/// Every fault with a length has ended by then.
const DURATION: Duration = Duration::from_secs(110);

/// The libraries that have idempotence and transactions.
const FULL_LIBRARIES: [&str; 7] =
    ["java", "java", "librdkafka", "librdkafka", "franz-go", "sarama", "kafka-python"];
const OTHER_LIBRARIES: [&str; 4] = ["aiokafka", "kafkajs", "kafka-go", "kafka-python 2.0"];

/// How careful the owners of a service are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Settings {
    /// The settings that Kafka's documentation advises, and one fault that they tolerate.
    Textbook,
    /// Each setting may also be weak or a library's default, and up to three faults may overlap.
    Any,
}

/// A service and its faults.
#[derive(Clone, Debug)]
pub struct Service {
    /// The tables of the cluster, the topics and the workloads.
    setup: String,
    pub duration: Duration,
    pub faults: Vec<ServiceFault>,
    /// The lines of `[tolerate]` and of `[expect]`.
    pub tolerate: String,
    pub expect: String,
}

/// One `[[fault]]` of a service.
#[derive(Clone, Debug)]
pub struct ServiceFault {
    pub at: Duration,
    pub action: &'static str,
    pub target: String,
    /// The key `for`.
    pub length: Option<Duration>,
    other_keys: String,
}

impl Service {
    /// Its scenario file.
    pub fn text(&self) -> String {
        let duration_ms = self.duration.as_millis();
        let mut text = format!("# A service.\nduration = \"{duration_ms}ms\"\n{}", self.setup);
        for fault in &self.faults {
            text += &fault.text();
        }
        if !self.tolerate.is_empty() {
            text += &format!("[tolerate]\n{}\n", self.tolerate);
        }
        if !self.expect.is_empty() {
            text += &format!("[expect]\n{}\n", self.expect);
        }
        text
    }

    /// Lets its producers send until `duration`, in place of a number of records.
    pub fn remove_records(&mut self) {
        let lines = self.setup.lines().filter(|line| !line.starts_with("records = "));
        self.setup = lines.map(|line| format!("{line}\n")).collect();
    }

    /// Multiplies the numbers under these keys of its topics and workloads.
    pub fn multiply(&mut self, keys: &[&str], factor: u64) {
        let multiplied = |line: &str| {
            let (key, value) = line.split_once(" = ").filter(|(key, _)| keys.contains(key))?;
            Some(format!("{key} = {}", value.parse::<u64>().ok()? * factor))
        };
        let lines = self.setup.lines().map(|line| multiplied(line).unwrap_or(line.to_owned()));
        self.setup = lines.map(|line| line + "\n").collect();
    }

    /// # Panics
    /// If a caller has made it invalid.
    pub fn scenario(&self) -> Scenario {
        let text = self.text();
        parse("production", "", &text)
            .unwrap_or_else(|error| panic!("{}", error.render(false, 100)))
    }
}

impl ServiceFault {
    fn text(&self) -> String {
        let mut table = Table::default();
        table.time("at", self.at.as_millis() as u64);
        table.set("do", self.action).set("target", &self.target);
        if let Some(length) = self.length {
            table.time("for", length.as_millis() as u64);
        }
        table.text("[[fault]]") + &self.other_keys
    }
}

/// A strategy for services.
pub fn services(settings: Settings) -> BoxedStrategy<Service> {
    let draw = move |(), rng| {
        let dice = Dice(TestRunner::new_with_rng(Config::default(), rng));
        Planner { dice, settings, groups: Vec::new() }.service()
    };
    Just(()).prop_perturb(draw).boxed()
}

/// The scenarios of the profile `production`.
pub(super) fn scenarios() -> BoxedStrategy<Scenario> {
    let settings = prop_oneof![1 => Just(Settings::Textbook), 2 => Just(Settings::Any)];
    let scenario =
        |service: Service| reparsed(&service.scenario()).expect("a scenario can be written again");
    settings.prop_flat_map(services).prop_map(scenario).boxed()
}

/// Draws the parts of one service.
struct Planner {
    dice: Dice,
    settings: Settings,
    groups: Vec<&'static str>,
}

impl Planner {
    fn service(mut self) -> Service {
        let mut topics = vec!["orders"];
        let mut workloads = self.producers("orders");
        if self.dice.chance(40) {
            topics.push("audit");
            workloads += &self.producers("audit");
        }

        let mut last = "orders";
        if self.dice.chance(50) {
            last = "ledger";
            topics.push(last);
            workloads += &self.group("booking", "orders", Some(last));
        }
        workloads += &self.group("billing", last, None);
        if self.dice.chance(30) {
            workloads += &self.group("fraud", "orders", None);
        }

        let mut setup = self.cluster().text("[cluster]");
        for name in topics {
            let mut topic = Table::default();
            topic.set("name", name).set("partitions", self.dice.pick(&[3, 6]));
            setup += &topic.set("replication-factor", 3).text("[[topic]]");
        }

        let faults = if self.settings == Settings::Any { self.dice.draw(1..=3) } else { 1 };
        Service {
            setup: setup + &workloads,
            duration: DURATION,
            faults: (0..faults).map(|_| self.fault()).collect(),
            tolerate: String::new(),
            expect: String::new(),
        }
    }

    /// Whether the owners have neglected one setting.
    fn is_careless(&mut self, percent: u32) -> bool {
        self.settings == Settings::Any && self.dice.chance(percent)
    }

    fn cluster(&mut self) -> Table {
        let mut cluster = Table::default();
        cluster.set("brokers", self.dice.pick(&[6, 3])).set("controllers", 3).set("racks", ZONES);
        if self.dice.chance(15) {
            cluster.set("combined", true);
        } else {
            cluster.set("controller-racks", ZONES);
        }

        // Fifty partitions in each internal topic would cost more than all the rest of a run.
        cluster.config("offsets.topic.num.partitions", 3);
        cluster.config("transaction.state.log.num.partitions", 3);
        cluster.config("min.insync.replicas", if self.is_careless(25) { 1 } else { 2 });
        cluster
    }

    /// Begins the table of some clients of one library, which may be spread over the zones.
    fn clients(&mut self, kind: &str, topic: &str, library: &str, count: u32) -> Table {
        let mut table = Table::default();
        table.set("kind", kind).set("topic", topic).set("client", library);
        if count > 1 {
            table.set("clients", count);
        }
        if self.dice.chance(60) {
            let mut zones = ZONES;
            zones.rotate_left(self.dice.draw(0..ZONES.len()));
            table.set("rack", zones);
        }

        if ["java", "librdkafka"].contains(&library) && self.is_careless(30) {
            table.config("request.timeout.ms", self.dice.pick(&[2_000, 5_000]));
        }
        table
    }

    fn producers(&mut self, topic: &str) -> String {
        let keeps_defaults = self.is_careless(50);
        let is_transactional = !keeps_defaults && self.dice.chance(15);
        let library = if keeps_defaults && self.dice.chance(30) {
            self.dice.pick(&OTHER_LIBRARIES)
        } else {
            self.dice.pick(&FULL_LIBRARIES)
        };

        let count = if is_transactional { 1 } else { self.dice.draw(1..=3_u32) };
        let rate = self.dice.draw(2..=8_u64);
        let mut producers = self.clients("produce", topic, library, count);
        producers.set("rate", rate).set("records", rate * LOAD_S);
        if self.dice.chance(60) {
            producers.set("keys", 50);
        }

        if keeps_defaults {
            producers.set("acks", self.dice.pick(&["all", "all", "1"]));
            if library != "franz-go" && self.dice.chance(10) {
                producers.set("on-error", "resend");
            }
        } else if is_transactional {
            producers.set("acks", "all").config("transactional.id", format!("writer-of-{topic}"));
            self.shorten_requests(&mut producers, library, "socket.timeout.ms");
        } else {
            producers.set("acks", "all").config("enable.idempotence", true);
        }
        producers.text("[[workload]]")
    }

    /// By default, librdkafka waits for a silent broker as long as its transaction may last, so
    /// that transaction fails. `tests/suites/clients/profiles/transactions` shows it on the real
    /// library.
    fn shorten_requests(&self, writers: &mut Table, library: &str, key: &str) {
        if library == "librdkafka" && self.settings == Settings::Textbook {
            writers.config(key, 30_000);
        }
    }

    /// A group that reads `topic`. With an `output`, it is a transactional stage.
    fn group(&mut self, name: &'static str, topic: &str, output: Option<&str>) -> String {
        self.groups.push(name);
        let library = if output.is_none() && self.is_careless(20) {
            self.dice.pick(&OTHER_LIBRARIES)
        } else {
            self.dice.pick(&FULL_LIBRARIES)
        };

        let count = self.dice.draw(2..=3_u32);
        let mut members = self.clients("consume", topic, library, count);
        members.set("group", name).time("processing", self.dice.pick(&[1, 20, 100]));
        if !self.is_careless(25) {
            members.config("auto.offset.reset", "earliest");
        }
        if FULL_LIBRARIES.contains(&library) && !self.is_careless(25) {
            members.config("isolation.level", "read_committed");
        }

        if let Some(output) = output {
            let commit = if self.is_careless(20) { "after" } else { "transaction" };
            members.set("output", output).set("commit", commit);
            self.shorten_requests(&mut members, library, "producer.socket.timeout.ms");
        } else if self.is_careless(20) {
            members.set("commit", "before");
        } else {
            // Of all automatic commits, only Java's never pass a record that is still in progress.
            let may_be_automatic = library == "java" || self.is_careless(50);
            if !may_be_automatic || self.dice.chance(50) {
                members.set("commit", "after");
            }
        }

        if ["java", "librdkafka"].contains(&library) {
            self.choose_protocol(&mut members);
        }
        members.text("[[workload]]")
    }

    fn choose_protocol(&mut self, members: &mut Table) {
        if self.dice.chance(25) {
            members.set("static", true);
        }

        let assignor = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor";
        match self.dice.draw(0..3) {
            0 => members.config("group.protocol", "consumer"),
            1 => members.config("partition.assignment.strategy", assignor),
            _ => members,
        };
    }

    fn fault(&mut self) -> ServiceFault {
        const STOPS: [&str; 4] = ["crash", "power-loss", "pause", "controlled-shutdown"];

        let dice = &mut self.dice;
        let group = dice.pick(&self.groups);
        let zone = format!("rack({})", dice.pick(&ZONES));
        let disk = format!("disk({})", dice.draw(1..=3));
        let servers = ["leader(orders-0)", &format!("coordinator({group})"), "controller"];
        let rolled = ["brokers", "brokers", "controllers", &format!("group({group})")];
        let clients = ["client(consumer-1)", "client(consumer-2)", "client(producer-1)"];

        let (action, target) = match dice.draw(0..12) {
            0..=3 => (dice.pick(&STOPS), zone),
            4 => ("isolate", zone),
            5 | 6 => ("rolling-restart", dice.pick(&rolled).to_owned()),
            7 | 8 => (dice.pick(&STOPS), dice.pick(&servers).to_owned()),
            9 => (dice.pick(&["disk-replace", "write-slow"]), disk),
            _ => {
                let actions = ["crash", "restart", "controlled-shutdown", "pause", "isolate"];
                (dice.pick(&actions), dice.pick(&clients).to_owned())
            }
        };

        let mut other = Table::default();
        let mut length = Some(Duration::from_millis(dice.draw(1_000..75_000_u64)));
        match action {
            "restart" => length = None,
            "rolling-restart" => {
                length = None;
                other.time("down", dice.draw(500..4_000_u64));
                if self.is_careless(30) {
                    other.time("interval", self.dice.draw(1_000..8_000_u64));
                }
            }
            "write-slow" => {
                other.time("by", dice.draw(20..2_000_u64));
            }
            _ if target.starts_with("rack") && dice.chance(20) => length = None,
            _ => {}
        }

        let at = Duration::from_millis(self.dice.draw(2_000..30_000_u64));
        ServiceFault { at, action, target, length, other_keys: other.lines }
    }
}
