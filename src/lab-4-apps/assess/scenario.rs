//! Writes a cluster as a scenario: as a whole, or with some partitions and an incident.

use std::fmt::Write;
use std::ops::Range;

use faultline_inventory::{Config, Inventory, Node};
use toml_edit::Value;

use super::incidents::{Incident, Kind};

/// The second at which an incident begins. By then Linux has written the first records back.
pub const START_S: u64 = 45;

/// The time by which the followers are behind when an incident begins.
pub const LAG_MS: u64 = 200;

/// The seconds between two brokers of a rolling restart, and those for which each is down.
const RESTART_S: [u64; 2] = [60, 40];

/// One partition under test, as a topic of its own.
#[derive(Clone)]
pub struct Probe {
    pub name: String,
    /// The ids of the brokers in the ISR, the leader first.
    pub in_sync: Vec<i32>,
    /// The number of replicas outside the ISR.
    pub behind: usize,
    pub config: Config,
    pub producer: Config,
}

/// The brokers in the order of their numbers in a scenario. There, the first brokers are those with a controller.
pub fn in_order(cluster: &Inventory) -> impl Iterator<Item = &Node> {
    let is_combined = |broker: &&Node| cluster.controllers.iter().any(|controller| controller.id == broker.id);
    cluster.brokers.iter().filter(is_combined).chain(cluster.brokers.iter().filter(move |it| !is_combined(it)))
}

fn number(cluster: &Inventory, id: i32) -> usize {
    1 + in_order(cluster).position(|broker| broker.id == id).expect("every replica is on a broker")
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

fn table(config: &Config) -> String {
    let pairs = Vec::from_iter(config.iter().map(|(key, value)| format!("{} = {}", quoted(key), quoted(value))));
    format!("{{ {} }}", pairs.join(", "))
}

/// The name of a rack in a scenario, where it must fit into `rack(…)`.
fn rack(name: &str) -> String {
    name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter), "-")
}

/// The first line and `[cluster]`. `spare` brokers are added for the replicas that are not in sync.
fn machines(cluster: &Inventory, claim: &str, spare: usize, is_combined: bool, config: &Config) -> String {
    let mut text = format!("# {claim}\n");
    let renamed = (1..).zip(in_order(cluster)).filter(|(number, broker)| *number != broker.id);
    for (number, broker) in renamed {
        text += &format!("# Broker {number} is your broker {}.\n", broker.id);
    }
    let (brokers, controllers) = (cluster.brokers.len() + spare, cluster.controllers.len());
    let _ = writeln!(
        text,
        "[cluster]\nkafka = {}\nbrokers = {brokers}\ncontrollers = {controllers}",
        quoted(&cluster.kafka)
    );
    let racks = |nodes: &mut dyn Iterator<Item = &Node>| {
        Vec::from_iter(nodes.filter_map(|node| node.rack.as_deref().map(rack)))
    };
    if is_combined {
        text += "combined = true\n";
    }
    if !cluster.zones().is_empty() {
        let mut of_brokers = racks(&mut in_order(cluster));
        of_brokers.resize(brokers, "behind".to_owned());
        let _ = writeln!(text, "racks = {of_brokers:?}");
        if !is_combined {
            let _ = writeln!(text, "controller-racks = {:?}", racks(&mut cluster.controllers.iter()));
        }
    }
    text + &format!("config = {}\n", table(config))
}

/// The whole cluster without faults. Its first topics get a producer.
pub fn whole(cluster: &Inventory) -> String {
    const LOADED_MAX: usize = 3;
    let is_combined = cluster.controllers.iter().all(|controller| cluster.brokers.contains(controller));
    let mut text =
        machines(cluster, "Our cluster loses no records on an ordinary day.", 0, is_combined, &cluster.config);
    let topics = cluster.topics.iter().filter(|topic| !super::is_internal(&topic.name) && !topic.partitions.is_empty());
    for topic in topics.clone() {
        // A scenario has one replication factor for a topic, and a move in progress can have more replicas.
        let factor = super::replication_factor(topic);
        let numbers = |replicas: &[i32]| Vec::from_iter(replicas[..factor].iter().map(|id| number(cluster, *id)));
        let replicas =
            Vec::from_iter(topic.partitions.iter().take(1_000).map(|partition| numbers(&partition.replicas)));
        let (name, config) = (quoted(&topic.name), table(&topic.config));
        let _ = write!(text, "\n[[topic]]\nname = {name}\nreplicas = {replicas:?}\nconfig = {config}\n");
    }
    for topic in topics.take(LOADED_MAX) {
        text += &(producer(&topic.name, &super::producer(cluster.producers_of(&topic.name)), 0, 2_000, 100.0)
            + "keys = 100\n");
    }
    text + "\n[expect]\n\"*\" = { gone = 0 }\n"
}

/// The lines of a workload that name its library and its settings.
fn settings(config: &Config) -> String {
    let mut config = config.clone();
    let client = config.remove("client").map(|client| format!("client = {}\n", quoted(&client))).unwrap_or_default();
    format!("{client}config = {}\n", table(&config))
}

fn producer(topic: &str, config: &Config, start_ms: u64, records: u64, rate: f64) -> String {
    let (topic, config) = (quoted(topic), settings(config));
    format!(
        "\n[[workload]]\nkind = \"produce\"\ntopic = {topic}\nstart = \"{start_ms}ms\"\nrecords = {records}\n\
         rate = {rate}\n{config}"
    )
}

/// An incident in time.
pub struct Play<'a> {
    cluster: &'a Inventory,
    incident: &'a Incident,
    /// The numbers of the brokers that take the roles of the leader and the followers, if the incident hits by role.
    roles: Vec<usize>,
    /// The most in-sync replicas of a partition.
    replicas: usize,
    /// The length of the outage in seconds. It is longer than a producer waits.
    outage_s: u64,
}

impl<'a> Play<'a> {
    pub fn new(cluster: &'a Inventory, incident: &'a Incident, probes: &[Probe]) -> Play<'a> {
        let producers = cluster.teams.iter().map(|team| &team.producers).chain([cluster]);
        let patience_ms =
            producers.filter_map(|it| it.producer.get("delivery.timeout.ms")?.parse().ok()).max().unwrap_or(0_u64);
        let replicas = probes.iter().map(|probe| probe.in_sync.len()).max().unwrap_or(0).max(1);
        let roles = Vec::from_iter(1..=cluster.brokers.len());
        Play { cluster, incident, roles, replicas, outage_s: (patience_ms / 1_000).clamp(120, 600) + 10 }
    }

    /// Gives the first roles to the brokers with these ids.
    pub fn on_brokers(mut self, ids: &[i32]) -> Play<'a> {
        self.roles
            .sort_by_key(|role| ids.iter().position(|id| number(self.cluster, *id) == *role).unwrap_or(usize::MAX));
        self
    }

    /// The last seconds of each outage. A partition that acknowledges nothing in one of them has stopped.
    pub fn ends(&self) -> Vec<Range<u64>> {
        let ends = match self.incident.kind {
            Kind::Restart => {
                Vec::from_iter((0..self.replicas as u64).map(|nth| START_S + nth * RESTART_S[0] + RESTART_S[1]))
            }
            Kind::LastReplica => vec![START_S + self.outage_s - 20],
            _ => vec![START_S + self.outage_s],
        };
        ends.into_iter().map(|end| end - 10..end).collect()
    }

    fn length_s(&self) -> u64 {
        self.ends().last().map_or(0, |last| last.end) + 25
    }

    /// The first lines of a scenario. Controllers have machines of their own, and the faults hit them with their
    /// brokers.
    fn begin(&self, subject: &str, spare: usize) -> String {
        let mut config = self.cluster.config.clone();
        // Few partitions of offsets keep a run short. The internal topics are assessed on their own.
        config.insert("offsets.topic.num.partitions".to_owned(), "3".to_owned());
        let claim = format!("What happens to {subject} in the incident {}.", self.incident.name);
        machines(self.cluster, &claim, spare, false, &config).replacen(
            "[cluster]",
            &format!("duration = \"{}s\"\n[cluster]", self.length_s()),
            1,
        )
    }

    /// The scenario with a steady producer for each probe, and one that sends a burst just when the incident begins.
    pub fn with_probes(&self, probes: &[Probe]) -> String {
        let (brokers, spare) = (self.cluster.brokers.len(), probes.iter().map(|probe| probe.behind).max().unwrap_or(0));
        let mut text = self.begin(if let [only] = probes { &only.name } else { "each class of partitions" }, spare);
        for probe in probes {
            let by_role = |(nth, id): (usize, &i32)| {
                if self.incident.kind.is_by_role() { self.roles[nth] } else { number(self.cluster, *id) }
            };
            let replicas =
                Vec::from_iter(probe.in_sync.iter().enumerate().map(by_role).chain((brokers + 1..).take(probe.behind)));
            let _ = write!(
                text,
                "\n[[topic]]\nname = {}\nreplicas = [{replicas:?}]\nconfig = {}\n",
                quoted(&probe.name),
                table(&probe.config)
            );
            text += &producer(&probe.name, &probe.producer, 0, 2 * (self.length_s() - 5), 2.0);
            text += &producer(&probe.name, &probe.producer, START_S * 1_000 - 700, 50, 50.0);
            // Java's producer opens no new connection while it waits for one to a dead machine, and with two dead
            // machines that can go on for minutes. A producer that starts late shows whether the partition itself takes
            // writes.
            if self.incident.kind != Kind::Restart {
                text += &producer(&probe.name, &probe.producer, (START_S + 30) * 1_000, (self.outage_s - 30) / 2, 0.5);
            }
        }
        for broker in brokers + 1..=brokers + spare {
            text += &format!(
                "\n[[fault]] # The replicas on this broker are not in sync.\nat = \"0s\"\ndo = \"crash\"\n\
                 target = \"broker({broker})\"\n"
            );
        }
        if brokers > 1 {
            let (at, by) = (START_S - 1, LAG_MS / 2);
            text += &format!(
                "\n[[fault]] # The followers are {LAG_MS} ms behind.\nat = \"{at}s\"\ndo = \"delay\"\n\
                 from = \"brokers\"\nto = \"brokers\"\nby = \"{by}ms\"\nfor = \"1100ms\"\n"
            );
        }
        text + &self.faults()
    }

    /// The scenario of a group with a member in each zone. An incident of one broker hits the group's coordinator.
    pub fn with_group(&self) -> String {
        let (zones, factor) = (self.cluster.zones(), self.cluster.brokers.len().min(3));
        let mut text = self.begin("a consumer group", 0);
        let config = table(&super::classes::unbounded());
        text += &format!(
            "\n[[topic]]\nname = \"events\"\npartitions = 6\nreplication-factor = {factor}\nconfig = {config}\n"
        );
        // The producer starts when the group is complete, because a new group begins at the end of the log.
        text += &producer(
            "events",
            &Config::from([("acks".into(), "all".into())]),
            20_000,
            20 * (self.length_s() - 35),
            20.0,
        );
        let places = Vec::from_iter(zones.iter().map(|zone| format!("rack = {:?}\n", rack(zone))));
        for place in if places.is_empty() { vec![String::new(); 2] } else { places } {
            let config = settings(&super::with_client(self.cluster.consumer.clone(), self.cluster));
            let is_manual = self.cluster.consumer.get("enable.auto.commit").is_some_and(|value| value == "false");
            let commit = if is_manual { "after" } else { "automatic" };
            text += &format!(
                "\n[[workload]]\nkind = \"consume\"\ntopic = \"events\"\ngroup = \"app\"\ncommit = \"{commit}\"\n\
                 processing = \"5ms\"\n{place}{config}"
            );
        }
        match self.incident.kind {
            Kind::Broker => text + &fault(START_S, "power-loss", "coordinator(app)", self.outage_s),
            _ => text + &self.faults(),
        }
    }

    fn faults(&self) -> String {
        let (lasts, zone) = (self.outage_s, self.incident.zone.as_deref().map(|zone| format!("rack({})", rack(zone))));
        let brokers = self.cluster.brokers.iter().filter(|broker| self.incident.nodes.contains(&broker.id));
        let each = |action: &str| {
            brokers.clone().map(|it| self.hit(number(self.cluster, it.id), START_S, action, lasts)).collect()
        };
        match (self.incident.kind, zone) {
            (Kind::Split, Some(zone)) => {
                let other =
                    self.cluster.zones().into_iter().find(|other| Some(*other) != self.incident.zone.as_deref());
                let groups = [[zone], [format!("rack({})", rack(other.unwrap_or_default()))]];
                format!(
                    "\n[[fault]]\nat = \"{START_S}s\"\ndo = \"partition\"\ngroups = {groups:?}\nfor = \"{}s\"\n",
                    self.outage_s
                )
            }
            (kind, Some(zone)) => {
                fault(START_S, if kind == Kind::Zone { "power-loss" } else { "isolate" }, &zone, lasts)
            }
            (Kind::Disk, None) => each("disk-replace"),
            (Kind::Restart, None) => (0..self.replicas).map(|role| self.restart(role)).collect(),
            (Kind::TwoBrokers, None) => {
                self.roles[..2].iter().map(|broker| self.hit(*broker, START_S, "power-loss", lasts)).collect()
            }
            (Kind::LastReplica, None) => {
                // The followers leave one after another. The one with the fewest records returns first, and the leader
                // last.
                let back = |role: usize| START_S + self.outage_s - if role == 1 { 20 } else { 10 };
                let away =
                    |(role, at): (usize, u64)| self.hit(self.roles[role], at, "controlled-shutdown", back(role) - at);
                (1..self.replicas).zip((10..START_S).step_by(3)).map(away).collect::<String>()
                    + &self.hit(self.roles[0], START_S, "power-loss", lasts)
            }
            (Kind::AllPower, None) => {
                ["brokers", "controllers"].map(|all| fault(START_S, "power-loss", all, lasts)).concat()
            }
            (_, None) => each("power-loss"),
        }
    }

    fn restart(&self, role: usize) -> String {
        let (broker, at, down) = (self.roles[role], START_S + role as u64 * RESTART_S[0], RESTART_S[1]);
        let emptied = self
            .cluster
            .is_ephemeral
            .then(|| fault(at + 10, "disk-replace", &format!("disk(broker({broker}))"), down - 10));
        self.hit(broker, at, "controlled-shutdown", down) + &emptied.unwrap_or_default()
    }

    /// A fault of a broker, and of the controller in its process.
    fn hit(&self, broker: usize, at: u64, action: &str, lasts: u64) -> String {
        let id = in_order(self.cluster).nth(broker - 1).map(|broker| broker.id);
        let controller = self.cluster.controllers.iter().position(|controller| Some(controller.id) == id);
        let target =
            if action == "disk-replace" { format!("disk(broker({broker}))") } else { format!("broker({broker})") };
        // A node that shuts down stops its broker first. The metadata log is taken to survive a dead disk of data.
        let (after, action_too) = if action == "controlled-shutdown" {
            (2, if self.cluster.controllers.len() > 1 { action } else { "crash" })
        } else {
            (0, "power-loss")
        };
        let too = |nth: usize| fault(at + after, action_too, &format!("controller({})", nth + 1), lasts - after);
        fault(at, action, &target, lasts) + &controller.map(too).unwrap_or_default()
    }
}

fn fault(at_s: u64, action: &str, target: &str, lasts_s: u64) -> String {
    crate::fault_table(&format!("at = \"{at_s}s\""), action, target, &format!("{lasts_s}s"))
}
