//! Writes a cluster as a scenario: as a whole, or with some partitions and an incident.

use std::fmt::Write;
use std::ops::Range;

use faultline_inventory::{Config, Inventory, Node, NodeId};
use faultline_scenario::escape::comment;
use toml_edit::Value;

use super::incidents::{ClusterIncident, Kind};

/// The second at which an incident begins. By then Linux has written the first records back.
pub const START_S: u64 = 45;

/// The time by which the followers are behind when an incident begins.
pub const LAG_MS: u64 = 200;

/// A rolling restart stops the next broker after this time.
const RESTART_INTERVAL_S: u64 = 60;
/// The time for which each broker is down in a rolling restart.
const RESTART_DOWN_S: u64 = 40;

/// In [`Kind::LastReplica`], the first follower returns this long before the leader.
const FIRST_FOLLOWER_LEAD_S: u64 = 20;
/// The other followers return this long before the leader.
const OTHER_FOLLOWERS_LEAD_S: u64 = 10;

/// A partition has stopped if it acknowledges nothing in this last part of an outage.
const SILENCE_S: u64 = 10;
/// A run continues for this time after its last outage.
const RECOVERY_S: u64 = 25;

/// One partition under test, as a topic of its own.
#[derive(Clone)]
pub struct Probe {
    pub name: String,
    /// The ids of the brokers in the ISR, the leader first.
    pub in_sync: Vec<NodeId>,
    /// The number of replicas outside the ISR.
    pub behind: usize,
    pub config: Config,
    pub producer: Config,
}

/// The brokers in the order of their numbers in a scenario. There, the first brokers are those with
/// a controller.
pub fn in_order(cluster: &Inventory) -> impl Iterator<Item = &Node> {
    let is_combined =
        |broker: &&Node| cluster.controllers.iter().any(|controller| controller.id == broker.id);
    cluster
        .brokers
        .iter()
        .filter(is_combined)
        .chain(cluster.brokers.iter().filter(move |broker| !is_combined(broker)))
}

/// The number that one of the user's brokers has in a scenario, from 1 on.
fn number(cluster: &Inventory, id: NodeId) -> usize {
    1 + in_order(cluster).position(|broker| broker.id == id).expect("every replica is on a broker")
}

fn numbers(cluster: &Inventory, ids: &[NodeId]) -> Vec<usize> {
    ids.iter().map(|id| number(cluster, *id)).collect()
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

fn table(config: &Config) -> String {
    let pairs = Vec::from_iter(
        config.iter().map(|(key, value)| format!("{} = {}", quoted(key), quoted(value))),
    );
    format!("{{ {} }}", pairs.join(", "))
}

/// The name of a rack in a scenario, where it must fit into `rack(…)`.
fn rack(name: &str) -> String {
    name.replace(|letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter), "-")
}

/// What a scenario has beside the cluster's machines and settings.
#[derive(Default)]
struct Content {
    claim: String,
    duration_s: Option<u64>,
    topics: Vec<TopicTable>,
    /// The number of further brokers, which stand for replicas outside the ISR and are down from
    /// the start.
    spare: usize,
    /// Controllers share the processes of brokers. Otherwise they have machines of their own, which
    /// faults hit too.
    is_combined: bool,
    /// Controllers lose their metadata if their storage is ephemeral. An incident counts that loss,
    /// and does not simulate it.
    may_lose_metadata: bool,
}

/// A `[[topic]]` of a scenario.
struct TopicTable {
    name: String,
    /// The numbers of the brokers of each partition.
    replicas: Vec<Vec<usize>>,
    config: Config,
}

/// When a producer starts, and how much it sends.
struct Load {
    start_ms: u64,
    records: u64,
    /// Records per second.
    rate: f64,
}

/// The one way from an inventory to a scenario. The caller appends workloads, and the faults of an
/// incident.
fn scenario(cluster: &Inventory, content: Content) -> String {
    let Content { claim, duration_s, topics, spare, is_combined, may_lose_metadata } = content;
    let mut text = comment(&claim);
    for (number, broker) in
        (1..).zip(in_order(cluster)).filter(|(number, broker)| broker.id != *number)
    {
        text += &format!("# Broker {number} is your broker {}.\n", broker.id.short());
    }
    for number in (cluster.brokers.len() + 1..).take(spare) {
        text += &format!(
            "# Broker {number} is none of yours. It stands for a replica that is outside the ISR.\n"
        );
    }
    if let Some(seconds) = duration_s {
        text += &format!("duration = \"{seconds}s\"\n");
    }

    let brokers = cluster.brokers.len() + spare;
    let controllers = cluster.controllers.len();
    let _ = writeln!(
        text,
        "[cluster]\nkafka = {}\nbrokers = {brokers}\ncontrollers = {controllers}",
        quoted(&cluster.kafka)
    );
    let racks = |nodes: &mut dyn Iterator<Item = &Node>| {
        Vec::from_iter(nodes.filter_map(|node| node.zone().map(rack)))
    };
    if is_combined {
        text += "combined = true\n";
    }
    if !cluster.zones().is_empty() {
        let mut of_brokers = racks(&mut in_order(cluster));
        of_brokers.resize(brokers, "behind".to_owned());
        let _ = writeln!(text, "racks = {of_brokers:?}");
        if !is_combined {
            let _ =
                writeln!(text, "controller-racks = {:?}", racks(&mut cluster.controllers.iter()));
        }
    }
    text += &storage(cluster, may_lose_metadata);
    let _ = writeln!(text, "config = {}", table(&cluster.config));

    for TopicTable { name, replicas, config } in topics {
        let _ = write!(
            text,
            "\n[[topic]]\nname = {}\nreplicas = {replicas:?}\nconfig = {}\n",
            quoted(&name),
            table(&config)
        );
    }

    text.extend(
        (cluster.brokers.len() + 1..=brokers).map(|broker| absence_fault(0, "broker", broker)),
    );
    if !is_combined {
        // If the quorum is lost, the controllers crash later, so that they can still shrink the
        // ISRs.
        let at_s = if cluster.has_quorum() { 0 } else { START_S / 2 };
        let away = (1..).zip(cluster.controllers.iter()).filter(|(_, voter)| !voter.is_up());
        text.extend(away.map(|(nth, _)| absence_fault(at_s, "controller", nth)));
    }
    text
}

/// The line `storage`, if some nodes lose their disks whenever they stop.
fn storage(cluster: &Inventory, with_controllers: bool) -> String {
    let ephemeral = |role: &str, nodes: Vec<&Node>| {
        let numbered = (1..).zip(nodes).filter(|(_, node)| node.is_ephemeral());
        Vec::from_iter(numbered.map(|(number, _)| format!("{role}({number})")))
    };
    let mut servers = ephemeral("broker", in_order(cluster).collect());
    if with_controllers {
        servers.extend(ephemeral("controller", cluster.controllers.iter().collect()));
    }

    if servers.is_empty() {
        String::new()
    } else if servers.len() == cluster.brokers.len() + cluster.controllers.len() {
        "storage = \"ephemeral\"\n".to_owned()
    } else {
        format!("storage = {{ ephemeral = {servers:?} }}\n")
    }
}

/// A crash without a restart, for a node that is already away in the user's cluster.
fn absence_fault(at_s: u64, role: &str, number: usize) -> String {
    format!(
        "\n[[fault]] # It is down or not in sync.\nat = \"{at_s}s\"\ndo = \"crash\"\n\
         target = \"{role}({number})\"\n"
    )
}

/// The length of an outage in seconds. It is longer than a producer waits.
pub fn outage_s(cluster: &Inventory) -> u64 {
    const DEFAULT_DELIVERY_TIMEOUT_MS: u64 = 120_000;
    const PATIENCE_MS_MAX: u64 = 600_000;
    const MARGIN_S: u64 = 10;

    let producers = cluster.teams.iter().map(|team| &team.producers).chain([cluster]);
    let patience_ms =
        producers.filter_map(|team| team.producer.get("delivery.timeout.ms")?.parse::<u64>().ok());
    let longest_ms = patience_ms.fold(DEFAULT_DELIVERY_TIMEOUT_MS, u64::max);
    longest_ms.min(PATIENCE_MS_MAX) / 1_000 + MARGIN_S
}

/// The whole cluster as it is now, with its moves ended. Its first topics get a producer.
pub fn whole(cluster: &Inventory) -> String {
    const LOADED_MAX: usize = 3;

    let topics = cluster.topics.iter().filter(|topic| !topic.is_internal());
    let placed = topics.clone().map(|topic| {
        // A scenario has one replication factor for a topic.
        let factor = topic.replication_factor();
        let partitions = topic
            .partitions
            .iter()
            .take(1_000)
            .map(|partition| numbers(cluster, &partition.settled()[..factor]));
        TopicTable {
            name: topic.name.clone(),
            replicas: partitions.collect(),
            config: topic.config.value.clone(),
        }
    });

    let mut text = scenario(
        cluster,
        Content {
            claim: "Our cluster loses no records on an ordinary day.".to_owned(),
            topics: placed.collect(),
            is_combined: cluster.controllers.iter().all(|voter| cluster.broker(voter.id).is_some()),
            may_lose_metadata: true,
            ..Content::default()
        },
    );

    let down = (1..).zip(in_order(cluster)).filter(|(_, broker)| cluster.is_down(broker.id));
    text.extend(down.map(|(number, _)| absence_fault(0, "broker", number)));

    for topic in topics.take(LOADED_MAX) {
        let config = super::producer(cluster.producers_of(&topic.name));
        text += &producer(&topic.name, &config, Load { start_ms: 0, records: 2_000, rate: 100.0 });
        text += "keys = 100\n";
    }
    text + "\n[expect]\n\"*\" = { lost = 0 }\n"
}

/// The lines of a workload that name its library and its settings.
fn settings(config: &Config) -> String {
    let mut config = config.clone();
    let client = config
        .remove("client")
        .map(|client| format!("client = {}\n", quoted(&client)))
        .unwrap_or_default();
    format!("{client}config = {}\n", table(&config))
}

fn producer(topic: &str, config: &Config, Load { start_ms, records, rate }: Load) -> String {
    let topic = quoted(topic);
    let config = settings(config);
    format!(
        "\n[[workload]]\nkind = \"produce\"\ntopic = {topic}\nstart = \"{start_ms}ms\"\n\
         records = {records}\n\
         rate = {rate}\n{config}"
    )
}

/// The schedule of an incident: which machines fail, when, and for how long.
pub struct Play<'a> {
    cluster: &'a Inventory,
    incident: &'a ClusterIncident,
    /// The brokers that take the roles of the leader and the followers, if the incident hits by
    /// role.
    roles: Vec<NodeId>,
    outage_s: u64,
}

impl<'a> Play<'a> {
    /// The brokers of the first probe take the roles, so it must have the largest ISR.
    pub fn new(
        cluster: &'a Inventory,
        incident: &'a ClusterIncident,
        probes: &[Probe],
    ) -> Play<'a> {
        let roles = probes.iter().take(1).flat_map(|probe| probe.in_sync.clone()).collect();
        Play { cluster, incident, roles, outage_s: outage_s(cluster) }
    }

    /// The last seconds of each outage. A partition that acknowledges nothing in one of them has
    /// stopped.
    pub fn ends(&self) -> Vec<Range<u64>> {
        let ends = match self.incident.kind {
            Kind::Restart => Vec::from_iter(
                (0..self.roles.len() as u64)
                    .map(|nth| START_S + nth * RESTART_INTERVAL_S + RESTART_DOWN_S),
            ),
            Kind::LastReplica => vec![START_S + self.outage_s - FIRST_FOLLOWER_LEAD_S],
            _ => vec![START_S + self.outage_s],
        };
        ends.into_iter().map(|end| end - SILENCE_S..end).collect()
    }

    fn length_s(&self) -> u64 {
        self.ends().last().map_or(0, |last| last.end) + RECOVERY_S
    }

    /// The scenario with a steady producer for each probe, and one that sends a burst just when the
    /// incident begins.
    pub fn with_probes(&self, probes: &[Probe]) -> String {
        let brokers = self.cluster.brokers.len();
        let spare = probes.iter().map(|probe| probe.behind).max().unwrap_or(0);
        let topics = probes.iter().map(|probe| {
            let in_sync = if self.incident.kind.is_by_role() {
                &self.roles[..probe.in_sync.len()]
            } else {
                &probe.in_sync
            };
            let replicas = numbers(self.cluster, in_sync)
                .into_iter()
                .chain((brokers + 1..).take(probe.behind));
            TopicTable {
                name: probe.name.clone(),
                replicas: vec![replicas.collect()],
                config: probe.config.clone(),
            }
        });

        let subject = if let [only] = probes { &only.name } else { "each class of partitions" };
        let content = Content {
            claim: format!("What happens to {subject} in the incident {}.", self.incident.name),
            duration_s: Some(self.length_s()),
            topics: topics.collect(),
            spare,
            is_combined: false,
            may_lose_metadata: false,
        };
        let mut text = scenario(self.cluster, content);

        for probe in probes {
            let steady = Load { start_ms: 0, records: 2 * (self.length_s() - 5), rate: 2.0 };
            let burst = Load { start_ms: START_S * 1_000 - 700, records: 50, rate: 50.0 };
            text += &producer(&probe.name, &probe.producer, steady);
            text += &producer(&probe.name, &probe.producer, burst);

            // Java's producer opens no new connection while it waits for one to a dead machine, and
            // with two dead machines that can go on for minutes. A producer that starts late shows
            // whether the partition itself takes writes.
            if self.incident.kind != Kind::Restart {
                let late = Load {
                    start_ms: (START_S + 30) * 1_000,
                    records: (self.outage_s - 30) / 2,
                    rate: 0.5,
                };
                text += &producer(&probe.name, &probe.producer, late);
            }
        }

        if brokers > 1 {
            let at = START_S - 1;
            let by = LAG_MS / 2;
            text += &format!(
                "\n[[fault]] # The followers are {LAG_MS} ms behind.\nat = \"{at}s\"\n\
                 do = \"delay\"\n\
                 from = \"brokers\"\nto = \"brokers\"\nby = \"{by}ms\"\nfor = \"1100ms\"\n"
            );
        }
        text + &self.faults()
    }

    /// The `[[fault]]` tables of the incident.
    fn faults(&self) -> String {
        let lasts = self.outage_s;
        let zone = self.incident.zone.as_deref().map(|zone| format!("rack({})", rack(zone)));
        let brokers =
            self.cluster.brokers.iter().filter(|broker| self.incident.nodes.contains(&broker.id));
        let each = |action: &str| {
            brokers.clone().map(|broker| self.hit(broker.id, START_S, action, lasts)).collect()
        };

        match (self.incident.kind, zone) {
            (Kind::Split, Some(zone)) => {
                let other = self
                    .cluster
                    .zones()
                    .into_iter()
                    .find(|other| Some(*other) != self.incident.zone.as_deref());
                let groups = [[zone], [format!("rack({})", rack(other.unwrap_or_default()))]];
                format!(
                    "\n[[fault]]\nat = \"{START_S}s\"\ndo = \"partition\"\ngroups = {groups:?}\n\
                     for = \"{}s\"\n",
                    self.outage_s
                )
            }
            (Kind::Zone, Some(zone)) => fault(START_S, "power-loss", &zone, lasts),
            (_, Some(zone)) => fault(START_S, "isolate", &zone, lasts),
            (Kind::Disk, None) => each("disk-replace"),
            (Kind::Restart, None) => {
                let turns = self.roles.iter().zip((START_S..).step_by(RESTART_INTERVAL_S as usize));
                turns
                    .map(|(id, at)| self.hit(*id, at, "controlled-shutdown", RESTART_DOWN_S))
                    .collect()
            }
            (Kind::TwoBrokers, None) => self
                .roles
                .iter()
                .take(2)
                .map(|broker| self.hit(*broker, START_S, "power-loss", lasts))
                .collect(),
            (Kind::LastReplica, None) => self.last_replica_faults(),
            (Kind::AllPower, None) => ["brokers", "controllers"]
                .map(|all| fault(START_S, "power-loss", all, lasts))
                .concat(),
            (_, None) => each("power-loss"),
        }
    }

    /// Stops the followers one after another, and then cuts the leader's power. The follower with
    /// the fewest records returns first, and the leader last.
    fn last_replica_faults(&self) -> String {
        let mut text = String::new();
        let stop_times = (10..START_S).step_by(3);
        for (role, at) in (1..self.roles.len()).zip(stop_times) {
            let lead_s = if role == 1 { FIRST_FOLLOWER_LEAD_S } else { OTHER_FOLLOWERS_LEAD_S };
            let back_at = START_S + self.outage_s - lead_s;
            text += &self.hit(self.roles[role], at, "controlled-shutdown", back_at - at);
        }

        text + &self.hit(self.roles[0], START_S, "power-loss", self.outage_s)
    }

    /// A fault of a broker, and of the controller in its process.
    fn hit(&self, id: NodeId, at: u64, action: &str, lasts: u64) -> String {
        let broker = number(self.cluster, id);
        let controller =
            self.cluster.controllers.iter().position(|voter| voter.id == id && voter.is_up());
        let target = if action == "disk-replace" {
            format!("disk(broker({broker}))")
        } else {
            format!("broker({broker})")
        };
        let mut text = fault(at, action, &target, lasts);

        // A node that shuts down stops its broker first. The loss of the last metadata log is
        // counted, and not simulated.
        let (after, action_too) = if action == "controlled-shutdown" {
            (2, if self.cluster.controllers.len() > 1 { action } else { "crash" })
        } else {
            (0, "power-loss")
        };
        if let Some(nth) = controller {
            text +=
                &fault(at + after, action_too, &format!("controller({})", nth + 1), lasts - after);
        }
        text
    }
}

fn fault(at_s: u64, action: &str, target: &str, lasts_s: u64) -> String {
    faultline_scenario::fault_table(
        &format!("at = \"{at_s}s\""),
        action,
        target,
        &format!("{lasts_s}s"),
    )
}
