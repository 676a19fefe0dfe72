//! Compares an assessment with an earlier one, for a pull request.

use std::collections::BTreeMap;

use faultline_inventory::{
    Config, INTERNAL, Inventory, Known, NodeId, Origin, Partition, Storage, Team,
};
use faultline_protocol::defect::Release;
use faultline_report::Language;
use faultline_scenario::settings::is_among;
use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::classes::{self, MIN_ISR, Settings, UNCLEAN};
use super::doubts::Missing;
use super::words::{Text, say, some};
use super::{Assessment, Kind, Verdict, is_avoidable};

/// The part of a `report.json` that is compared.
#[derive(Deserialize)]
pub struct Baseline {
    incidents: Vec<Incident>,
    topics: Vec<Topic>,
    internal_topics: Vec<Topic>,
    restart: Vec<Restart>,
    cluster: Shape,
    gaps: Vec<Gap>,
}

#[derive(Deserialize)]
struct Shape {
    kafka: String,
    spare_votes: isize,
    storage: BTreeMap<String, Storage>,
    unjudged: BTreeMap<String, Config>,
    defaults: BTreeMap<String, Config>,
}

#[derive(Deserialize)]
struct Gap {
    kind: Missing,
    topics: Vec<String>,
    sign: Option<String>,
    text: String,
}

#[derive(Deserialize)]
struct Incident {
    name: String,
    kind: Kind,
    keeps_quorum: bool,
}

#[derive(Deserialize)]
struct Topic {
    name: String,
    is_assumed: bool,
    is_stopped: bool,
    incidents: BTreeMap<String, Verdict>,
    protection: Config,
}

#[derive(Deserialize)]
struct Restart {
    node: NodeId,
    safe: Option<bool>,
}

/// One sentence for each difference.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Comparison {
    pub less_safe: Vec<Text>,
    pub safer: Vec<Text>,
    /// What only one side assumes or lacks. The comparison does not pass then.
    pub missing: Vec<Text>,
}

/// The settings of a topic that protect its records, also where no incident shows a difference.
pub(super) fn protection(cluster: &Inventory, topic: &faultline_inventory::Topic) -> Config {
    let (own, log) = (Settings::of(cluster, topic), classes::log_config(cluster, topic));
    let limit = |value: i64| if log.cleanup_policy.deletes() { value.max(-1) } else { -1 };
    let replicas = topic.replication_factor();
    let mut values = vec![
        ("replication.factor", replicas.to_string()),
        (MIN_ISR, (own.min_insync_replicas as usize).min(replicas).to_string()),
        ("acks", own.acks.to_owned()),
        (UNCLEAN, own.is_unclean.to_string()),
        ("retention.ms", limit(log.retention_ms).to_string()),
        ("retention.bytes", limit(log.retention_bytes).to_string()),
        ("compaction", log.cleanup_policy.compacts().to_string()),
    ];
    if topic.name == INTERNAL[0].0 {
        let minutes = cluster.broker_config().groups.offsets_retention_minutes;
        values.push(("offsets.retention.minutes", minutes.to_string()));
    }
    values.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// The settings that [`protection`], [`defaults`] or the verdicts cover.
pub(super) const JUDGED: &str = "acks min.insync.replicas unclean.leader.election.enable \
    default.replication.factor offsets.topic.replication.factor transaction.state.log.min.isr \
    transaction.state.log.replication.factor retention.ms retention.bytes log.retention.ms \
    log.retention.bytes offsets.retention.minutes cleanup.policy log.cleanup.policy";

/// The settings that only tune throughput.
const TUNING: &str = "*num.partitions *compression.* linger.ms batch.size buffer.memory client.id \
    num.*.threads num.replica.fetchers *segment.bytes *index.bytes *index.interval.bytes \
    *index.size.max.bytes preallocate log.retention.check.interval.ms";

const PRODUCER: &str = "producer of";

/// All other given settings, by their owner. Nothing says which of two values is the safer one.
pub(super) fn unjudged(cluster: &Inventory) -> BTreeMap<String, Config> {
    // A key of a profile that is not assessed follows its place, as in `profile dev: linger.ms`.
    let is_tuning = |key: &str| is_among(TUNING, key.rsplit(": ").next().unwrap_or(key));
    let own = |config: &Config, unread: Option<&Config>| {
        let all = config.iter().chain(unread.into_iter().flatten());
        let all = all.filter(|(key, _)| !is_among(JUDGED, key) && !is_tuning(key));
        Config::from_iter(all.map(|(key, value)| (key.clone(), value.clone())))
    };
    let teams = cluster.teams.iter().map(|Team { pattern, producers, .. }| {
        let unread = Some(&producers.unread_of_producer);
        (format!("{PRODUCER} {pattern}"), own(&producers.producer, unread))
    });
    let topics = cluster.topics.iter().map(|topic| {
        let mut parts = own(&topic.config, Some(&topic.unread));
        parts.extend(assumed_settings(cluster, topic));
        (format!("topic {}", topic.name), parts)
    });
    let common = [
        (format!("{PRODUCER} *"), own(&cluster.producer, Some(&cluster.unread_of_producer))),
        ("broker".to_owned(), own(&cluster.config, None)),
    ];
    itertools::chain!(teams, topics, common, cluster.unread.clone()).collect()
}

/// The values of [`protection`] that a topic inherits from brokers whose settings no input has.
fn assumed_settings(cluster: &Inventory, topic: &faultline_inventory::Topic) -> Config {
    let is_assumed = |key: &str| match key {
        "replication.factor" | "acks" => false,
        "compaction" => cluster.origin_of(topic, "cleanup.policy") == Origin::Assumed,
        _ => cluster.origin_of(topic, key) == Origin::Assumed,
    };
    let assumed = protection(cluster, topic).into_iter().filter(|(key, _)| is_assumed(key));
    assumed.map(|(key, value)| (format!("assumed {key}"), value)).collect()
}

/// What protects a topic that is created later, by its name. A listing does not show this.
pub(super) fn defaults(cluster: &Inventory) -> BTreeMap<String, Config> {
    let settings = cluster.broker_config().entries();
    let of_topic = |(name, prefix): (&str, &str)| {
        let factor: i32 = settings[&*format!("{prefix}.replication.factor")].parse().ok()?;
        let minimum = settings.get(&*format!("{prefix}.min.isr")).cloned();
        let config = Config::from_iter(minimum.map(|it| (MIN_ISR.to_owned(), it)));
        let partition = Partition::on((0..factor).map(NodeId::from).collect());
        let topic = faultline_inventory::Topic {
            name: name.to_owned(),
            config: Known::read(config),
            partitions: Known::read(vec![partition]),
            ..Default::default()
        };
        let mut values = protection(cluster, &topic);
        // The producers are the same for the listed topics. Coordinators compact their own topics.
        values.retain(|key, _| {
            key != "acks" && !(topic.is_internal() && is_among("retention.* compaction", key))
        });
        // Kafka does not create a topic with more replicas than there are brokers.
        if cluster.brokers.is_read() && factor as usize > cluster.brokers.len() {
            values.insert("replication.factor".to_owned(), "0".to_owned());
        }
        Some((name.to_owned(), values))
    };
    let all = [("new-topic", "default")].into_iter().chain(INTERNAL);
    all.filter_map(of_topic).collect()
}

/// Orders the values of a key of [`protection`], the safest last.
fn safety(key: &str, value: &str, replicas: i64) -> i64 {
    match (key, value.parse::<i64>()) {
        // A minimum that leaves no replica to spare stops a topic, so the verdicts decide there.
        (MIN_ISR, Ok(minimum)) => minimum.min((replicas - 1).max(2)),
        (_, Ok(number @ 0..)) => number,
        (_, Err(_)) if value.trim().eq_ignore_ascii_case("true") => 0,
        // These are -1, `all` and `false`.
        _ => i64::MAX,
    }
}

/// Each value of [`protection`] that differs, and whether that is for the worse.
fn changed_protection(old: Option<&Config>, new: &Config) -> Vec<(bool, Text)> {
    let replicas = new["replication.factor"].parse().expect("it is a count");
    let safety = |key: &str, value: &str| safety(key, value, replicas);
    let change = |(key, after): (&String, &String)| {
        let before = old?.get(key).filter(|it| safety(key, it) != safety(key, after))?;
        let text = say!("changed-verdict", kind = key, before, after);
        Some((safety(key, after) < safety(key, before), text))
    };
    new.iter().filter_map(change).collect()
}

impl Baseline {
    /// The worst verdict in each kind of incident, and the number of single failures that have it.
    fn verdicts(&self, topic: &Topic) -> BTreeMap<Kind, (Verdict, usize)> {
        let mut worst = BTreeMap::new();
        for (kind, verdict) in
            self.incidents.iter().filter_map(|it| Some((it.kind, *topic.incidents.get(&it.name)?)))
        {
            let known = worst.entry(kind).or_insert((verdict, 0));
            *known = (*known).max((verdict, 0));
            known.1 += usize::from(known.0 == verdict);
        }
        worst
    }

    fn all_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().chain(&self.internal_topics)
    }

    fn keeps_quorum(&self, kind: Kind) -> Option<bool> {
        self.incidents.iter().filter(|it| it.kind == kind).map(|it| it.keeps_quorum).min()
    }

    /// Finds what became safer or less safe. A stop in a double failure is the price of the usual
    /// advice, and does not count. A new topic is compared with one that follows that advice.
    pub fn compare(&self, assessment: &Assessment) -> Comparison {
        let now: Baseline = serde_json::to_value(assessment)
            .and_then(serde_json::from_value)
            .expect("it is a report");
        let mut comparison = Comparison::default();
        let mut note = |is_worse: bool, text: Text| {
            if is_worse { &mut comparison.less_safe } else { &mut comparison.safer }.push(text);
        };
        let earlier = BTreeMap::from_iter(self.all_topics().map(|topic| (&topic.name, topic)));
        let of_topics = now.all_topics().map(|topic| {
            let name = if topic.is_assumed {
                say!("assumed-name", name = topic.name)
            } else {
                Text::verbatim(&topic.name)
            };
            (name, self.differences(earlier.get(&topic.name).copied(), &now, topic))
        });
        // An assumed topic on both sides already stands for its defaults.
        let is_assumed = |name: &str| {
            [self, &now].iter().all(|side| side.topic(name).is_some_and(|it| it.is_assumed))
        };
        let defaults = now.cluster.defaults.iter().filter(|(name, _)| !is_assumed(name));
        let of_defaults = defaults.map(|(name, after)| {
            (say!("assumed-name", name), changed_protection(self.cluster.defaults.get(name), after))
        });
        let mut topics: IndexMap<(bool, Text), Vec<Text>> = IndexMap::new();
        for (name, differences) in of_topics.chain(of_defaults) {
            for is_worse in [true, false] {
                let own = Vec::from_iter(
                    differences.iter().filter(|it| it.0 == is_worse).map(|it| it.1.clone()),
                );
                if !own.is_empty() {
                    topics.entry((is_worse, Text::joined(&own))).or_default().push(name.clone());
                }
            }
        }
        for ((is_worse, changes), names) in topics {
            note(is_worse, say!("changed-topics", names = some(names, 20), changes));
        }
        for kind in Kind::ALL.into_iter().filter(|kind| kind.is_single()) {
            match (self.keeps_quorum(kind), now.keeps_quorum(kind)) {
                (Some(_), None) if kind != Kind::Split => {
                    note(true, say!("changed-unchecked", kind = kind.heading()))
                }
                (Some(old), Some(keeps)) if old != keeps => {
                    note(old, say!("changed-quorum", keeps, when = kind.clause()))
                }
                _ => {}
            }
        }
        for safe in [false, true] {
            let has_turned = |new: &&Restart| {
                new.safe == Some(safe)
                    && self
                        .restart
                        .iter()
                        .any(|old| old.node == new.node && old.safe == Some(!safe))
            };
            if let Some(names) = some(now.restart.iter().filter(has_turned).map(|it| it.node), 20) {
                note(!safe, say!("changed-restart", names, safe));
            }
        }
        let votes = [self, &now].map(|it| it.cluster.spare_votes);
        if votes[0] != votes[1] {
            let [before, after] = votes.map(|spare| spare as i64);
            note(after < before, say!("changed-votes", before, after));
        }
        for ((is_worse, storage), nodes) in self.changed_storage(&now) {
            note(is_worse, say!("changed-storage", storage, names = some(nodes, 20)));
        }
        let is_gone = |old: &&Topic| !old.is_assumed && now.topic(&old.name).is_none();
        let gone = some(self.all_topics().filter(is_gone).map(|topic| &topic.name), 20);
        let own = assessment.gaps.iter().zip(&now.gaps).filter(|(_, gap)| !self.shares(gap));
        // A baseline that assumed acks=all was no less safe than anything that follows it.
        let former = self.gaps.iter().filter(|it| it.kind != Missing::Acks && !now.shares(it));
        comparison.missing = itertools::chain!(
            own.map(|(gap, _)| gap.text.clone()),
            former.map(|gap| say!("changed-gap", why = gap.text)),
            gone.map(|names| say!("changed-gone", names)),
            some(self.changed_unjudged(&now), 20).map(|names| say!("changed-unjudged", names)),
            some(now.unknown_files(), 20).map(|names| say!("changed-unknown", names))
        )
        .collect();
        comparison
    }

    /// Each as `broker: key (1 → 2)`. A setting that is not given is `-`.
    fn changed_unjudged(&self, now: &Baseline) -> Vec<String> {
        // A node may leave with replicas that no input shows.
        let gone = self.cluster.storage.keys().filter(|id| !now.cluster.storage.contains_key(*id));
        let mut changed = Vec::from_iter(gone.map(|id| format!("node ({id} → -)")));
        let [before, after] = [self, now].map(|it| &it.cluster.kafka);
        if after.parse::<Release>().ok() < before.parse().ok() {
            changed.push(format!("Kafka ({before} → {after})"));
        }
        let owners = self.cluster.unjudged.keys().chain(now.cluster.unjudged.keys());
        for owner in std::collections::BTreeSet::from_iter(owners) {
            let [Some(before), Some(after)] = [self, now].map(|it| it.unjudged_of(owner)) else {
                continue;
            };
            for key in std::collections::BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let [old, new] = [before, after].map(|it| it.get(key).map_or("-", String::as_str));
                changed.extend((old != new).then(|| format!("{owner}: {key} ({old} → {new})")));
            }
        }
        changed
    }

    /// Each as `node 1: /scripts`. Such files may have changed, even if both sides lack them.
    fn unknown_files(&self) -> impl Iterator<Item = String> {
        self.cluster.unjudged.iter().flat_map(|(owner, parts)| {
            let unknown = parts.iter().filter(|(_, it)| *it == faultline_inventory::UNKNOWN);
            unknown.map(move |(path, _)| format!("{owner}: {path}"))
        })
    }

    /// Topics without a producer of their own have the common one.
    fn unjudged_of(&self, owner: &str) -> Option<&Config> {
        let common = || self.cluster.unjudged.get(&format!("{PRODUCER} *"));
        self.cluster
            .unjudged
            .get(owner)
            .or_else(|| common().filter(|_| owner.starts_with(PRODUCER)))
    }

    fn topic(&self, name: &str) -> Option<&Topic> {
        self.all_topics().find(|topic| topic.name == name)
    }

    /// Whether this side lacks the same as the other one, for all topics that both have.
    fn shares(&self, other: &Gap) -> bool {
        let common = || other.topics.iter().filter(|name| self.topic(name).is_some());
        let mut own =
            self.gaps.iter().filter(|it| (it.kind, &it.sign) == (other.kind, &other.sign));
        own.any(|own| common().all(|name| own.topics.contains(name)))
    }

    /// The nodes with each new kind of storage, and whether that is for the worse. A new node is
    /// compared with the worst of the old ones.
    fn changed_storage<'a>(&self, now: &'a Baseline) -> BTreeMap<(bool, Storage), Vec<&'a String>> {
        let worst = self.cluster.storage.values().max();
        let mut changed = BTreeMap::<_, Vec<_>>::new();
        for (node, after) in &now.cluster.storage {
            let before = self.cluster.storage.get(node);
            let is_worse = Some(after) > before.or(worst);
            if is_worse || before > Some(after) {
                changed.entry((is_worse, *after)).or_default().push(node);
            }
        }
        changed
    }

    /// Each difference of one topic, and whether it is for the worse.
    fn differences(&self, old: Option<&Topic>, now: &Baseline, new: &Topic) -> Vec<(bool, Text)> {
        let mut all = Vec::new();
        if old.is_some_and(|old| old.is_stopped) != new.is_stopped {
            all.push((new.is_stopped, say!("changed-writes", is_stopped = new.is_stopped)));
        }
        all.extend(changed_protection(old.map(|it| &it.protection), &new.protection));
        let earlier = old.map(|old| self.verdicts(old));
        for (kind, (after, ways)) in now.verdicts(new) {
            let Some(earlier) = &earlier else {
                let text =
                    || (true, say!("changed-new", kind = kind.heading(), after = after.text()));
                all.extend(is_avoidable((&kind, &after)).then(text));
                continue;
            };
            // A topic that takes no writes loses none, which is no gain.
            let is_compared = |(before, _): &&(Verdict, usize)| {
                let counts = kind.is_single() || after.max(*before) == Verdict::Loses;
                counts
                    && !(new.is_stopped && after < *before)
                    && !(old.is_some_and(|it| it.is_stopped) && after > *before)
            };
            let Some(&(before, ways_before)) = earlier.get(&kind).filter(is_compared) else {
                continue;
            };
            if before != after {
                all.push((
                    after > before,
                    say!(
                        "changed-verdict",
                        kind = kind.heading(),
                        before = before.text(),
                        after = after.text()
                    ),
                ));
            } else if after != Verdict::Safe && ways != ways_before {
                all.push((
                    ways > ways_before,
                    say!(
                        "changed-ways",
                        kind = kind.heading(),
                        after = after.text(),
                        ways,
                        ways_before
                    ),
                ));
            }
        }
        all
    }
}

impl Comparison {
    pub fn markdown(&self, language: Language) -> String {
        let sections = [
            (say!("less-safe"), &self.less_safe),
            (say!("cannot-tell"), &self.missing),
            (say!("safer"), &self.safer),
        ];
        let sections = sections.into_iter().filter(|(_, lines)| !lines.is_empty());
        let text: String = sections
            .map(|(heading, lines)| super::render::bullets(&heading, lines, language))
            .collect();
        if text.is_empty() {
            format!("{}\n", say!("unchanged").get(language))
        } else {
            text.trim_start().to_owned()
        }
    }
}
