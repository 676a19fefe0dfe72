//! Says which topics of a user's cluster lose records or stop in which incident, and tries the
//! fixes.
//!
//! This crate must not know the formats of the files that describe a cluster. Begin reading at
//! `classes.rs`.
//!
//! `incidents` lists what can happen to an [`Inventory`]. `classes` simulates one partition of each
//! class, in scenarios that `scenario` writes. `fixes` proposes changes, `advice` simulates them in
//! the same way, and `script` writes them. `doubts` says what all this does not cover.
//! [`Assessment`] holds the result, a [`Rule`] checks it, and a [`Baseline`] compares it.
//! `headline` and `sections` word it for `render` and `page`.
//!
//! [`Restarts`] answers whether a node may restart now, without a simulation.
//!
//! For example, take a topic with one replica, on broker 2. [`Assessment::of`] simulates a
//! partition like it in the incident in which broker 2 loses its disk. Acknowledged records are
//! lost, so the [`Verdict`] is `Loses`. The proposed fix adds replicas, and the report recommends
//! it only if a second simulation has better verdicts.

mod advice;
mod baseline;
mod classes;
mod doubts;
mod fixes;
mod groups;
mod headline;
mod incidents;
mod page;
mod policy;
mod render;
mod restart;
mod scenario;
mod script;
mod sections;
mod words;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use advice::Advice;
pub use advice::{Action, Fix};
pub use baseline::{Baseline, Comparison};
pub use classes::{AssessError, Verdict};
use classes::{Bench, Cell, Outcome, Settings};
pub use doubts::Gap;
use doubts::Question;
use faultline_inventory::{Config, Inventory, Move, NodeId, Storage};
use faultline_runner::run::{RunOptions, run_one};
use faultline_scenario::escape::file_name;
pub use groups::GroupRisk;
pub use headline::Standing;
pub use incidents::{ClusterIncident, Kind};
use indexmap::IndexMap;
pub use policy::{Check, Rule};
pub use restart::{Exposure, Restart, Restarts};
use scenario::Play;
pub use sections::View;
use serde::Serialize;
pub use words::Text;
use words::{joined, say, short_list};

use faultline_runner::table::Pool;

/// The seeds among which one is sought for a scenario to watch.
const WATCH_SEEDS: u64 = 20;

/// The result for a cluster. Its JSON is a contract, which docs/reference/assess.md describes.
#[derive(Clone, Debug, Serialize)]
pub struct Assessment {
    pub schema: u32,
    #[serde(rename = "verdict")]
    pub standing: Standing,
    /// The findings, and what they do not cover.
    pub sentence: Text,
    /// Everything to do, in a safe order.
    pub actions: Vec<Action>,
    pub cluster: Shape,
    /// The settings of the producers that no pattern selects. They always have `acks`.
    pub producer: Config,
    /// One sentence for each value that no input gave.
    pub assumed: Vec<Text>,
    /// One sentence for each part of the inputs that the simulation replaces.
    pub overrides: Vec<Text>,
    /// What the inputs lack, as far as it can change a verdict.
    pub gaps: Vec<Gap>,
    pub notes: Vec<Text>,
    /// The nodes that may restart. This describes the cluster as it is now, even if there is a
    /// plan.
    #[serde(flatten)]
    pub restarts: Restarts,
    /// `None` if no input shows the groups.
    pub groups: Option<Vec<GroupRisk>>,
    pub incidents: Vec<ClusterIncident>,
    pub not_applicable: Vec<Unfit>,
    pub topics: Vec<TopicResult>,
    pub internal_topics: Vec<TopicResult>,
    /// The topics with the same settings and the same answers, the worst first.
    pub classes: Vec<Class>,
    /// The topics that the user's reassignment plan makes less safe, if there is a plan. All else
    /// is then said of the cluster after the plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worse_after_plan: Option<Vec<String>>,
    /// The partitions whose planned move cannot end, because a node that it needs is down.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stuck_after_plan: Vec<String>,
    pub policy: Vec<Check>,
    #[serde(rename = "baseline", skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
    /// The number of classes of partitions that were simulated.
    pub simulated: usize,
    /// The name and the text of each file that goes with the result.
    #[serde(skip)]
    pub files: Vec<(String, String)>,
    #[serde(skip)]
    inventory: Inventory,
}

/// The machines of a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct Shape {
    pub kafka: String,
    pub brokers: usize,
    pub controllers: usize,
    /// The ids of the brokers in each zone.
    pub zones: BTreeMap<String, Vec<NodeId>>,
    pub partitions: usize,
    /// How many more controllers may fail. It is negative without a majority.
    pub spare_votes: isize,
    /// The storage of each node, by its id.
    pub storage: BTreeMap<String, Storage>,
    /// The places outside the nodes that hold their data.
    pub volumes: BTreeSet<String>,
    /// The namespace of Kubernetes that has the nodes and their volumes, if an input names it.
    pub namespace: Option<String>,
    /// The modelled settings that are not checked, of the brokers, the producers and each topic.
    pub other_settings: BTreeMap<String, faultline_inventory::Config>,
    /// What the brokers' settings give a new topic and each internal one, by its name. It is
    /// `None` for a topic that cannot be created.
    pub defaults: BTreeMap<String, Option<Config>>,
}

/// A kind of incident that cannot happen to this cluster. It never counts as survived.
#[derive(Clone, Debug, Serialize)]
pub struct Unfit {
    pub kind: Kind,
    pub reason: Text,
}

#[derive(Clone, Debug, Serialize)]
pub struct TopicResult {
    pub name: String,
    pub replication_factor: usize,
    pub min_insync_replicas: i32,
    pub partitions: usize,
    pub acks: &'static str,
    /// The values of the settings that protect its records, under Kafka's names.
    pub protection: Config,
    /// The keys of `protection` that it inherits from brokers whose settings no input has.
    pub assumed_keys: BTreeSet<String>,
    /// An input shows where its replicas are.
    pub is_placed: bool,
    /// What each incident does to it, apart from the loss of the metadata.
    #[serde(skip)]
    own: BTreeMap<String, Outcome>,
    /// The file that a pattern of `--producer` has selected.
    pub producer_file: Option<String>,
    /// The verdict for each incident, by its name.
    pub incidents: IndexMap<String, Verdict>,
    /// The incidents in which it stops, including those in which it also loses records.
    pub stops: Vec<String>,
    /// Some partition takes no writes even without an incident.
    pub is_stopped: bool,
    /// No input has this topic.
    pub is_assumed: bool,
    /// Its index in the inventory.
    #[serde(skip)]
    nth: usize,
}

/// Topics with the same settings and the same worst verdict for each kind of incident.
#[derive(Clone, Debug, Serialize)]
pub struct Class {
    pub topics: Vec<String>,
    /// `3 replicas, min.insync.replicas=2`
    pub settings: Text,
    pub replication_factor: usize,
    pub min_insync_replicas: i32,
    pub verdicts: BTreeMap<Kind, Verdict>,
    /// For each kind that loses records, the time over which they were sent. `null` means all
    /// records.
    pub lost_ms: BTreeMap<Kind, Option<u64>>,
    /// The scenario of the mildest incident that harms it, as a file of [`Assessment::files`].
    pub watch: Option<String>,
    pub fix: Option<Fix>,
    /// The mildest kind of incident in which a run lost records, with [`Outcome::lost_ms`].
    #[serde(skip)]
    simulated_loss: Option<(Kind, u64)>,
    /// The mildest kind of incident that destroys all copies of some partition.
    #[serde(skip)]
    wiped_by: Option<Kind>,
    /// The kinds of incident in which some topic stops.
    #[serde(skip)]
    stops: BTreeSet<Kind>,
    /// The zones that do each harm to some topic.
    #[serde(skip)]
    zones: BTreeMap<(Kind, Verdict), Vec<String>>,
    /// As many names as fit into a row.
    #[serde(skip)]
    names: Text,
    #[serde(skip)]
    remarks: Vec<Text>,
    /// The index of its first topic in the inventory.
    #[serde(skip)]
    nth: usize,
}

fn acks(cluster: &Inventory) -> &'static str {
    ["0", "1"]
        .into_iter()
        .find(|acks| cluster.producer.get("acks").is_some_and(|own| own == acks))
        .unwrap_or("all")
}

/// The settings of the simulated producers. They write without transactions.
fn producer(cluster: &Inventory) -> Config {
    let mut config = cluster.producer.value.clone();
    config.remove("transactional.id");
    config.insert("acks".to_owned(), acks(cluster).to_owned());
    if let Some(client) = &cluster.client {
        config.insert("client".to_owned(), client.value.clone());
    }
    config
}

/// A cluster, and the cell of each of its topics in each incident.
struct Survey {
    cluster: Inventory,
    incidents: Vec<ClusterIncident>,
    cells: Vec<Vec<Cell>>,
}

impl Survey {
    fn of(cluster: Inventory, bench: &mut Bench<'_>) -> Result<Survey, AssessError> {
        let (incidents, _) = incidents::all(&cluster);
        Ok(Survey { cells: bench.cells(&cluster, &incidents)?, cluster, incidents })
    }

    /// The worst outcome of a topic for each kind of incident.
    fn by_kind(&self, topic: usize) -> BTreeMap<Kind, Outcome> {
        let mut worst = BTreeMap::<Kind, Outcome>::new();
        for (incident, cell) in self.incidents.iter().zip(&self.cells[topic]) {
            worst
                .entry(incident.kind)
                .and_modify(|all| *all = all.and(cell.outcome))
                .or_insert(cell.outcome);
        }
        worst
    }

    fn verdicts(&self, topic: usize) -> BTreeMap<Kind, Verdict> {
        self.by_kind(topic).into_iter().map(|(kind, outcome)| (kind, outcome.verdict())).collect()
    }

    fn is_stopped(&self, topic: usize) -> bool {
        self.by_kind(topic)[&Kind::Restart].never_began
    }

    fn result(&self, nth: usize) -> TopicResult {
        let topic = &self.cluster.topics[nth];
        let cells = || self.incidents.iter().zip(&self.cells[nth]);
        TopicResult {
            name: topic.name.clone(),
            replication_factor: topic.replication_factor(),
            min_insync_replicas: Settings::of(&self.cluster, topic).min_insync_replicas,
            partitions: topic.partitions.len(),
            acks: Settings::of(&self.cluster, topic).acks,
            protection: baseline::protection(&self.cluster, topic),
            assumed_keys: baseline::assumed_keys(&self.cluster, topic),
            is_placed: !topic.partitions.is_assumed(),
            own: cells().map(|(incident, cell)| (incident.name.clone(), cell.own)).collect(),
            producer_file: self
                .cluster
                .team_of(&topic.name)
                .map(|nth| self.cluster.teams[nth].file.clone()),
            incidents: cells()
                .map(|(incident, cell)| (incident.name.clone(), cell.outcome.verdict()))
                .collect(),
            stops: cells()
                .filter(|(_, cell)| cell.outcome.stops)
                .map(|(incident, _)| incident.name.clone())
                .collect(),
            is_stopped: self.is_stopped(nth),
            is_assumed: topic.is_assumed(),
            nth,
        }
    }
}

/// Whether the usual advice is meant to prevent this verdict. It lets a topic stop when several
/// things fail, and lose records when all machines lose power.
fn is_avoidable((kind, verdict): (&Kind, &Verdict)) -> bool {
    *verdict > if kind.is_single() { Verdict::Safe } else { Verdict::Stops }
        && *kind != Kind::AllPower
}

/// A key that orders topics by their avoidable losses, and then by their avoidable stops. Harm in a
/// milder incident weighs more.
fn badness(verdicts: &BTreeMap<Kind, Verdict>) -> [[bool; Kind::ALL.len()]; 2] {
    let has = |wanted| {
        Kind::ALL.map(|kind| {
            verdicts
                .get(&kind)
                .is_some_and(|verdict| *verdict >= wanted && is_avoidable((&kind, verdict)))
        })
    };
    [has(Verdict::Loses), has(Verdict::Stops)]
}

/// The cluster as it is after the user's reassignment plan, if there is one, and the partitions
/// whose move cannot end.
fn after_plan(cluster: &Inventory) -> Option<(Inventory, Vec<String>)> {
    let mut after = cluster.clone();
    let mut stuck = Vec::new();
    for topic in after.topics.iter_mut() {
        for (number, partition) in topic.partitions.iter_mut().enumerate() {
            let Some(target) = partition.planned.take() else { continue };
            let adding = Vec::from_iter(
                target.iter().copied().filter(|id| !partition.replicas.contains(id)),
            );
            let can_copy = partition.leader.is_some() && cluster.has_quorum();
            let missing = Vec::from_iter(partition.missing());
            let joins = |id: &NodeId| can_copy && !cluster.is_down(*id) && !missing.contains(id);
            let isr = Vec::from_iter(target.iter().copied().filter(joins));

            // A move ends when its new replicas are in sync (`PartitionReassignmentReplicas`).
            if !isr.is_empty() && adding.iter().all(joins) {
                fixes::reassign(partition, isr);
                partition.replicas = target;
            } else {
                partition.isr.extend(adding.iter().copied().filter(joins));
                partition.replicas.extend(&adding);
                partition.moving = Some(Move { target, adding });
                stuck.push(format!("{}-{number}", topic.name));
            }
        }
    }

    if after == *cluster { None } else { Some((after, stuck)) }
}

impl Assessment {
    /// Assesses a complete inventory. Each class is simulated under `seeds` seeds, and its worst
    /// outcome counts.
    ///
    /// # Errors
    /// The settings contradict each other, or a run does not finish.
    pub fn of(
        inventory: &Inventory,
        seeds: u64,
        pool: Pool<'_>,
    ) -> Result<Assessment, AssessError> {
        if inventory.brokers.len() > classes::BROKERS_MAX {
            return Err(AssessError::TooLarge(inventory.brokers.len()));
        }

        let mut bench = Bench::new(pool, seeds);
        let mut now = Survey::of(inventory.clone(), &mut bench)?;

        let (planned, stuck_after_plan) = after_plan(inventory).unzip();
        let mut worse_after_plan = None;
        if let Some(planned) = planned {
            let before = std::mem::replace(&mut now, Survey::of(planned, &mut bench)?);
            let is_worse = |nth: &usize| {
                now.verdicts(*nth).into_iter().any(|(kind, verdict)| {
                    verdict > before.verdicts(*nth)[&kind]
                        && (is_avoidable((&kind, &verdict)) || !before.is_stopped(*nth))
                })
            };
            worse_after_plan = Some(
                (0..now.cells.len())
                    .filter(is_worse)
                    .map(|nth| now.cluster.topics[nth].name.clone())
                    .collect(),
            );
        }

        let advice = Advice::of(&now, worse_after_plan.is_some(), &mut bench)?;
        let mut files = vec![("cluster.toml".to_owned(), scenario::whole(&now.cluster))];
        files.extend(advice.files());
        let classes = classes(&now, &advice, &mut files);
        let (internal_topics, topics): (Vec<_>, Vec<_>) = (0..now.cells.len())
            .map(|nth| now.result(nth))
            .partition(|result| inventory.topics[result.nth].is_internal());

        let mut notes = Vec::from_iter(sections::degraded(inventory));
        if topics.iter().any(|topic| topic.is_stopped) {
            notes.push(say!("note-stopped"));
        }
        notes.extend(inventory.notes.iter().map(Text::verbatim));
        let (_, unfit) = incidents::all(&now.cluster);

        let mut assessment = Assessment {
            schema: faultline_run_report::SCHEMA,
            standing: Standing::NotKnown,
            sentence: Text::default(),
            actions: advice.actions(),
            cluster: Shape::of(&now.cluster),
            producer: producer(&now.cluster),
            assumed: doubts::assumptions(inventory),
            overrides: doubts::overrides(inventory),
            notes,
            restarts: Restarts::of(inventory),
            groups: GroupRisk::all(inventory),
            stuck_after_plan: stuck_after_plan.into_iter().flatten().collect(),
            comparison: None,
            not_applicable: unfit
                .into_iter()
                .map(|(kind, reason)| Unfit { kind, reason })
                .collect(),
            gaps: doubts::gaps(&now.cluster, &Question::whole(&now.incidents)),
            incidents: now.incidents,
            topics,
            internal_topics,
            classes,
            worse_after_plan,
            policy: Vec::new(),
            simulated: bench.classes(),
            files,
            inventory: now.cluster,
        };

        assessment.standing = assessment.check();
        assessment.sentence =
            Text::paragraph([assessment.findings(), assessment.reservations()].concat());
        Ok(assessment)
    }

    /// Whether a rule of the policy is broken, the plan cannot end, or something becomes less safe.
    pub fn fails(&self) -> bool {
        self.policy.iter().any(|check| !check.broken_by.is_empty())
            || !self.stuck_after_plan.is_empty()
            || self.comparison.as_ref().is_some_and(|comparison| !comparison.less_safe.is_empty())
            || self.worse_after_plan.as_ref().is_some_and(|worse| !worse.is_empty())
    }

    /// Whether a rule, the plan or the comparison lacks the evidence to pass.
    pub fn cannot_tell(&self) -> bool {
        use doubts::Missing::{RestOfFile, Settings, Value, WholeFile, Zones};
        let is_open = self
            .gaps
            .iter()
            .any(|gap| matches!(gap.kind, Zones | Settings | WholeFile | RestOfFile | Value));
        self.policy.iter().any(|check| !check.missing.is_empty())
            || self.worse_after_plan.is_some() && is_open
            || self.comparison.as_ref().is_some_and(|comparison| !comparison.missing.is_empty())
    }
}

impl Shape {
    fn of(cluster: &Inventory) -> Shape {
        let mut zones = BTreeMap::<String, Vec<NodeId>>::new();
        for broker in cluster.brokers.iter() {
            if let Some(rack) = &broker.rack {
                zones.entry(rack.value.clone()).or_default().push(broker.id);
            }
        }

        let own = cluster.topics.iter().filter(|topic| !topic.is_internal());
        let brokers = cluster.brokers.len();
        let controllers = cluster.controllers.len();
        let partitions = own.map(|topic| topic.partitions.len()).sum();
        Shape {
            kafka: cluster.kafka.value.clone(),
            brokers,
            controllers,
            zones,
            partitions,
            spare_votes: cluster.current_spare_votes(),
            storage: cluster.machines().map(|node| (node.id.to_string(), node.storage)).collect(),
            volumes: cluster.volumes.clone(),
            namespace: cluster.namespace.clone(),
            other_settings: baseline::other_settings(cluster),
            defaults: baseline::defaults(cluster),
        }
    }
}

/// Groups the topics. The worst come first, and those that no input has come last.
fn classes(now: &Survey, advice: &Advice<'_>, files: &mut Vec<(String, String)>) -> Vec<Class> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (nth, topic) in now.cluster.topics.iter().enumerate() {
        let shape =
            (topic.replication_factor(), Settings::of(&now.cluster, topic).min_insync_replicas);
        // Each internal topic is a class of its own.
        let own = if topic.is_internal() { Some(nth) } else { None };
        let remarks = sections::remarks(&now.cluster, topic);
        groups
            .entry((own, shape, remarks, now.verdicts(nth), advice.key(nth)))
            .or_default()
            .push(nth);
    }

    let mut classes =
        Vec::from_iter(groups.into_values().map(|topics| Class::of(now, advice, &topics, files)));
    classes.sort_by_key(|class| {
        let topic = &now.cluster.topics[class.nth];
        (
            topic.is_assumed() && topic.is_internal(),
            Reverse((badness(&class.verdicts), class.topics.len())),
            class.nth,
        )
    });
    classes
}

impl Class {
    fn of(
        now: &Survey,
        advice: &Advice<'_>,
        topics: &[usize],
        files: &mut Vec<(String, String)>,
    ) -> Class {
        /// The most characters for the names of a class in a row.
        const NAMES_WIDTH: usize = 36;

        let nth = topics[0];
        let cluster = &now.cluster;
        let mut lost_ms = BTreeMap::new();
        let mut stops = BTreeSet::new();
        let mut zones = BTreeMap::<_, Vec<_>>::new();
        let mut simulated_losses = BTreeMap::new();
        let mut wiped_by = None;

        for (column, ClusterIncident { kind, zone, .. }) in now.incidents.iter().enumerate() {
            let cells = || topics.iter().map(|nth| now.cells[*nth][column]);
            let harms = [
                (Verdict::Loses, cells().any(|cell| cell.own.lost_ms > 0)),
                (Verdict::Stops, cells().any(|cell| cell.own.stops)),
            ];
            for (harm, _) in harms.into_iter().filter(|(_, occurs)| *occurs) {
                if harm == Verdict::Stops {
                    stops.insert(*kind);
                }
                let harmful_zones = zones.entry((*kind, harm)).or_default();
                if *kind != Kind::Split
                    && let Some(zone) = zone
                {
                    harmful_zones.push(zone.clone());
                }
            }

            let most = lost_ms.entry(*kind).or_insert(0);
            *most = cells().map(|cell| cell.outcome.lost_ms).fold(*most, u64::max);

            let most = simulated_losses.entry(*kind).or_insert(0);
            *most = cells().map(|cell| cell.simulated_lost_ms).fold(*most, u64::max);
            if wiped_by.is_none() && cells().any(|cell| cell.own.lost_ms == Outcome::EVERYTHING) {
                wiped_by = Some(*kind);
            }
        }
        lost_ms.retain(|_, ms| *ms > 0);

        let names = |most| {
            short_list(topics.iter().map(|nth| doubts::name(&cluster.topics[*nth])), most)
                .expect("it has topics")
        };
        let TopicResult { replication_factor, min_insync_replicas, .. } = now.result(nth);
        let remarks = sections::remarks(cluster, &cluster.topics[nth]);

        Class {
            topics: topics.iter().map(|nth| cluster.topics[*nth].name.clone()).collect(),
            settings: joined(
                &[
                    &[say!("settings", number = replication_factor, min_insync_replicas)],
                    &remarks[..],
                ]
                .concat(),
            ),
            replication_factor,
            min_insync_replicas,
            verdicts: now.verdicts(nth),
            lost_ms: lost_ms
                .into_iter()
                .map(|(kind, ms)| (kind, if ms == Outcome::EVERYTHING { None } else { Some(ms) }))
                .collect(),
            watch: watch(now, nth).map(|file| files.push_mut(file).0.clone()),
            fix: advice.fix(topics),
            simulated_loss: simulated_losses.into_iter().find(|(_, ms)| *ms > 0),
            wiped_by,
            stops,
            zones,
            names: [3, 2]
                .map(names)
                .into_iter()
                .find(|text| text.len() <= NAMES_WIDTH)
                .unwrap_or_else(|| names(1)),
            remarks,
            nth,
        }
    }
}

/// Returns the file name and the text of a scenario in which the user can watch a topic lose
/// records, or else stop. It prefers an avoidable harm, and a single failure.
fn watch(now: &Survey, nth: usize) -> Option<(String, String)> {
    let rank = |(incident, cell): &(&ClusterIncident, &Cell)| {
        let verdict = cell.outcome.verdict();
        (
            !is_avoidable((&incident.kind, &verdict)),
            !incident.kind.is_single(),
            Reverse(verdict),
            incident.kind,
        )
    };
    let (incident, cell) = now
        .incidents
        .iter()
        .zip(&now.cells[nth])
        // A scenario of an assessment keeps the metadata, and a stopped topic has no records there.
        .filter(|(incident, cell)| cell.harmed > 0 && !incident.destroys_metadata)
        .filter(|(_, cell)| !(cell.outcome.never_began && cell.outcome.lost_ms > 0))
        .min_by_key(rank)?;
    // No scenario begins with a partition that is offline.
    now.cluster.topics[nth].partitions[cell.worst].leader?;

    let probes = [classes::probe(&now.cluster, &now.cluster.topics[nth], cell.worst)];
    let stem = format!("{}-{}", probes[0].name, incident.name.replace(['/', ' '], "-"));
    let name = format!("runs/{}.toml", file_name(&stem));
    let play = Play::new(&now.cluster, incident, &probes);
    let text = play.with_probes(&probes);

    // This scenario has only one partition, so its runs differ from those of the assessment. It
    // needs a seed that shows the same verdict.
    let scenario = faultline_scenario::parse("assess", "", &text).ok()?;
    let shows = |seed: &u64| {
        Outcome::all(&run_one(&scenario, 0, *seed, RunOptions::default()), &play)
            .values()
            .any(|outcome| outcome.verdict() == cell.outcome.verdict())
    };
    let seed = (1..=WATCH_SEEDS).find(shows)?;
    Some((name, text.replacen("duration =", &format!("seed = {seed}\nduration ="), 1)))
}

#[cfg(test)]
mod gate_tests;
#[cfg(test)]
mod tests;
