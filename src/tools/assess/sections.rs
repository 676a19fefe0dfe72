//! The parts of a report. The terminal, Markdown and the page all show the same [`Section`]s.

use faultline_inventory::{Inventory, Node, NodeId, Origin, Partition, Team, Topic};
use faultline_run_report::Language;
use faultline_run_report::chart::duration;
use faultline_scenario::escape::shell_word;
use itertools::Itertools as _;

use super::classes::{MIN_ISR, Outcome, Settings};
use super::words::{Text, joined, say, short_list};
use super::{Assessment, Class, Kind, Verdict, doubts, is_avoidable};

/// The most classes and groups that the terminal describes without `--verbose`.
const SHOWN_MAX: usize = 6;

/// The number of actions that a report begins with.
pub(super) const FIRST_ACTIONS: usize = 3;

/// A heading with its paragraphs.
pub(super) struct Section {
    pub heading: Text,
    pub lines: Vec<Text>,
}

fn section(heading: Text, lines: impl IntoIterator<Item = Text>) -> Section {
    Section { heading, lines: lines.into_iter().collect() }
}

/// How the result is shown.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The folder of the files, as the user would type it.
    pub directory: String,
    pub is_verbose: bool,
    pub language: Language,
}

impl View {
    /// Keeps the first items, unless the view is verbose. Also returns a line that counts the rest.
    fn shorten<T>(&self, mut items: Vec<T>) -> (Vec<T>, Option<Text>) {
        if self.is_verbose || items.len() <= SHOWN_MAX {
            return (items, None);
        }

        let more = items.len() - SHOWN_MAX;
        items.truncate(SHOWN_MAX);
        (items, Some(say!("more", more)))
    }
}

/// Counts the listed partitions that are degraded already.
pub fn degraded(cluster: &Inventory) -> Option<Text> {
    let listed = || {
        cluster
            .topics
            .iter()
            .filter(|topic| topic.partitions.is_read())
            .flat_map(|topic| topic.partitions.iter())
    };
    let short = listed()
        .filter(|partition| partition.leader.is_some() && partition.missing().count() > 0)
        .count();
    let offline = listed().filter(|partition| partition.leader.is_none()).count();
    let moving = listed().filter(|partition| partition.moving.is_some()).count();

    if short + offline + moving == 0 {
        return None;
    }
    Some(say!("degraded", short, offline, moving))
}

/// What sets a topic apart from others with as many replicas and the same minimum.
pub fn remarks(cluster: &Inventory, topic: &Topic) -> Vec<Text> {
    let own = Settings::of(cluster, topic);
    let zones = cluster.zones().len().max(1);
    let is_crowded = |all: &[NodeId]| {
        all.iter().any(|id| cluster.in_zone_of(*id, all) > all.len().div_ceil(zones))
    };
    let any = |is_so: &dyn Fn(&Partition) -> bool| topic.partitions.iter().any(is_so);

    let remarks = [
        ("unclean", own.is_unclean),
        ("crowded", any(&|partition| is_crowded(partition.settled()))),
        ("degraded", any(&|partition| partition.missing().count() > 0)),
        ("moving", any(&|partition| partition.moving.is_some())),
        ("hidden", !topic.is_assumed() && cluster.origin_of(topic, MIN_ISR) != Origin::Read),
    ];

    let team = cluster
        .team_of(&topic.name)
        .map(|nth| format!("acks={} ({})", own.acks, cluster.teams[nth].file));
    let remarks =
        remarks.into_iter().filter(|(_, is_so)| *is_so).map(|(remark, _)| say!("remark", remark));
    remarks.chain(team.map(Text::verbatim)).collect()
}

/// What the stop of an internal topic means.
pub(super) fn while_stopped(topic: &Topic) -> Text {
    say!("while-stopped", is_offsets = topic.name == faultline_inventory::OFFSETS_TOPIC)
}

impl Class {
    /// `12 topics (a, b and 10 more)`, or the name of an only one.
    pub(super) fn label(&self) -> Text {
        say!("label", number = self.topics.len(), names = self.names)
    }

    pub(super) fn needs_work(&self) -> bool {
        self.verdicts.iter().any(is_avoidable)
    }

    /// The words that complete "when …". They name the zones that harm some topic of the class.
    pub(super) fn clause(&self, kind: Kind, harm: Verdict) -> Text {
        match self.zones.get(&(kind, harm)).map(Vec::as_slice) {
            Some([first, others @ ..]) => {
                let zones =
                    others.iter().fold(Text::verbatim(first), |one, other| say!("or", one, other));
                say!("clause-zones", kind, zones)
            }
            _ => kind.clause(),
        }
    }

    /// Names the mildest incident in which a run lost records, and the mildest that destroys all
    /// records.
    fn losses(&self) -> Option<Text> {
        let mut sentences = Vec::new();
        if let Some((kind, ms)) = self.simulated_loss {
            let span = if ms == Outcome::EVERYTHING { None } else { Some(duration(ms * 1_000)) };
            sentences.push(say!("least-loss", when = self.clause(kind, Verdict::Loses), span));
        }
        if let Some(kind) = self.wiped_by
            && self.simulated_loss != Some((kind, Outcome::EVERYTHING))
        {
            sentences.push(say!("loses-all", when = kind.clause()));
        }

        if sentences.is_empty() {
            return None;
        }
        Some(Text::paragraph(sentences))
    }

    pub(super) fn section(&self, all: &Assessment, view: &View) -> Section {
        let topic = &all.inventory.topics[self.nth];
        let mut lines = Vec::new();
        if view.is_verbose
            && self.topics.len() > 1
            && let Some(names) = short_list(&self.topics, usize::MAX)
            && names != self.names
        {
            lines.push(names);
        }
        if topic.is_internal() {
            lines.push(while_stopped(topic));
        }

        if let Some(losses) = self.losses() {
            lines.push(losses);
        }
        let stops = self.stops.iter().filter(|kind| kind.is_single());
        let stops = short_list(
            stops.map(|kind| say!("when", when = self.clause(*kind, Verdict::Stops))),
            9,
        );
        if let Some(whens) = stops {
            lines.push(say!("stops", whens));
        }

        if let Some(fix) = &self.fix {
            lines.push(fix.text(&self.verdicts));
        } else if self.needs_work() {
            lines.push(say!("no-fix", zones = all.cluster.zones.len()));
        }
        if let Some(file) = &self.watch {
            let file = shell_word(&format!("{}/{file}", view.directory));
            lines.push(say!("watch", file));
        }

        section(say!("pair", one = self.label(), other = self.settings), lines)
    }
}

impl Assessment {
    pub(super) fn verdict(&self) -> Text {
        say!("standing", standing = self.standing)
    }

    /// The cluster as it was understood. Each value has its origin.
    pub(super) fn understood(&self) -> Section {
        let shape = &self.cluster;
        let cluster = &self.inventory;
        let mark = |what: Text, origin: Origin| say!("marked", what, origin);
        let acks = |producers: &Inventory| {
            mark(
                Text::verbatim(format!("acks={}", super::acks(producers))),
                producers.producer.origin,
            )
        };

        let zones = shape
            .zones
            .iter()
            .map(|(zone, ids)| format!("{zone} [{}]", ids.iter().join(", ")))
            .join(", ");
        let of_zones =
            cluster.brokers.iter().filter_map(|broker| Some(broker.rack.as_ref()?.origin)).max();
        let is_combined =
            cluster.controllers.iter().any(|voter| cluster.broker(voter.id).is_some());
        let of_topics = if self.topics.iter().any(|topic| topic.is_assumed) {
            Origin::Assumed
        } else {
            cluster.topics.origin
        };

        let parts = [
            mark(Text::verbatim(format!("Kafka {}", shape.kafka)), cluster.kafka.origin),
            mark(say!("brokers", number = shape.brokers), cluster.brokers.origin),
            of_zones.map_or_else(|| say!("no-zones"), |origin| mark(say!("zones", zones), origin)),
            mark(
                say!(
                    "controllers",
                    number = shape.controllers,
                    is_combined,
                    has_zookeeper = cluster.has_zookeeper
                ),
                cluster.controllers.origin,
            ),
            mark(
                say!(
                    "topics-with",
                    topics = say!("topics", number = self.topics.len()),
                    number = shape.partitions
                ),
                of_topics,
            ),
            acks(cluster),
        ];

        let teams = cluster.teams.iter().map(|Team { pattern, file, topics, producers }| {
            say!(
                "team",
                file,
                pattern,
                topics = say!("topics", number = topics.len()),
                acks = acks(producers)
            )
        });
        let sources =
            short_list(&cluster.sources, usize::MAX).map(|sources| say!("sources", sources));
        section(
            say!("h-cluster"),
            itertools::chain!([say!("sentence", words = joined(&parts))], sources, teams),
        )
    }

    /// The kinds of incident that apply, in order.
    pub(super) fn kinds(&self) -> Vec<Kind> {
        self.incidents.iter().map(|incident| incident.kind).dedup().collect()
    }

    pub(super) fn first_actions(&self) -> Section {
        let lines = (1..=FIRST_ACTIONS).zip(&self.actions).map(|(nth, action)| {
            Text::paragraph([
                Text::verbatim(format!("{nth}.")),
                action.change.clone(),
                action.detail(),
            ])
        });
        section(say!("h-first"), lines)
    }

    /// The heading and the rows of the table of restarts. Neighbours with the same answer share a
    /// row.
    pub(super) fn restart_rows(&self) -> Vec<(Option<bool>, [Text; 4])> {
        let heading =
            [say!("column-node"), say!("column-state"), say!("column-restart"), say!("column-why")];
        let same = self
            .restarts
            .nodes
            .iter()
            .chunk_by(|restart| (restart.state, restart.safe, restart.remark()));
        let rows = same.into_iter().map(|((state, safe, remark), nodes)| {
            (
                safe,
                [
                    Text::verbatim(nodes.map(|restart| restart.node).join(",")),
                    say!("state", state),
                    say!("safe", safe),
                    remark,
                ],
            )
        });
        [(None, heading)].into_iter().chain(rows).collect()
    }

    /// The classes that need work.
    pub(super) fn class_sections(&self, view: &View) -> Vec<Section> {
        let (shown, more) = view.shorten(
            self.classes.iter().filter(|class| view.is_verbose || class.needs_work()).collect(),
        );
        shown
            .iter()
            .map(|class| class.section(self, view))
            .chain([section(say!("h-further"), more)])
            .collect()
    }

    pub(super) fn group_section(&self, view: &View) -> Section {
        let Some(groups) = &self.groups else {
            return section(say!("h-groups"), [say!("groups-unknown")]);
        };
        if groups.is_empty() {
            return section(say!("h-groups"), [say!("groups-none")]);
        }

        let (lines, more) =
            view.shorten(groups.iter().map(|group| group.text(&self.inventory)).collect());
        let unknown = short_list(
            groups.iter().filter(|group| !group.start_unknown.is_empty()).map(|group| &group.name),
            3,
        );
        let unknown = unknown.map(|names| say!("groups-start-unknown", names));
        section(say!("h-groups"), itertools::chain!(lines, more, unknown))
    }

    fn quorum(&self) -> Vec<Text> {
        let cluster = &self.inventory;
        let voters = doubts::voters(&self.inventory);
        if !cluster.controllers.is_read() {
            return vec![doubts::unchecked_quorum(cluster)];
        }

        let without = self
            .incidents
            .iter()
            .filter(|incident| incident.kind.is_single() && !incident.keeps_quorum)
            .map(|incident| &incident.name);
        let lost = short_list(without, 6).map(|names| say!("quorum-lost-in", voters, names));

        let mut lines = Vec::from_iter(self.weak_quorum().into_iter().chain(lost));
        if lines.is_empty() {
            let is_sure = !cluster.controllers.iter().any(Node::is_unseen);
            lines.push(say!(
                "quorum-kept",
                voters,
                is_sure,
                has_zones = doubts::zones(cluster).is_none()
            ));
        }
        lines
    }

    /// The sections at the end of a report. Some may be empty.
    pub(super) fn details(&self, view: &View) -> Vec<Section> {
        let directory = &view.directory;
        let mut files = Vec::new();
        if self.files.iter().any(|(name, _)| name == "fixes.sh") {
            files.push(say!("file-script", directory));
        }
        files.push(say!("file-scenario", directory));

        let unfit = self
            .not_applicable
            .iter()
            .map(|unfit| say!("because", kind = unfit.kind.heading(), reason = unfit.reason));
        vec![
            section(say!("h-controllers"), self.quorum()),
            section(say!("h-unfit"), unfit),
            section(say!("h-overrides"), self.overrides.clone()),
            section(say!("h-notes"), self.notes.clone()),
            section(say!("h-assumptions"), self.assumed.clone()),
            section(say!("h-files"), files),
        ]
    }

    pub(super) fn policy_section(&self) -> Section {
        section(say!("h-policy"), self.policy.iter().map(super::Check::text))
    }
}
