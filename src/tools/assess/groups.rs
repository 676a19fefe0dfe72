//! Consumer groups: the user's own, by their committed offsets, and a simulated one in an incident.

use std::cmp::Reverse;

use faultline_inventory::{Group, INTERNAL, Inventory, Position};
use faultline_report::chart::duration;
use faultline_report::{Figure, RunReport};
use serde::Serialize;

use super::classes::{self, AssessError, Bench};
use super::scenario::Play;
use super::words::{Text, period, say, some};
use super::{Kind, Survey, doubts};

/// A position is near the start if it is in the oldest tenth of its log.
const NEAR: i64 = 10;

/// Whether a group of the user's is about to lose records. Its lists have the names of partitions.
#[derive(Clone, Debug, Serialize)]
pub struct GroupRisk {
    pub name: String,
    /// In records. It is `None` if the end of a log is not known.
    pub lag: Option<i64>,
    /// The number of offsets that were deleted before the group read them.
    pub missed: i64,
    pub below_start: Vec<String>,
    pub near_start: Vec<String>,
    pub beyond_end: Vec<String>,
    /// It has lag there, and no input shows where the log starts.
    pub start_unknown: Vec<String>,
    /// It has no members, so its offsets expire within `offsets.retention.minutes` (KIP-211).
    pub expires_within_ms: Option<u64>,
}

impl GroupRisk {
    /// All groups that have offsets, the most endangered first. `None` if no input shows the
    /// groups.
    pub(super) fn all(cluster: &Inventory) -> Option<Vec<GroupRisk>> {
        let groups = cluster.groups.as_ref()?.iter().filter(|group| !group.positions.is_empty());
        let mut all = Vec::from_iter(groups.map(|group| GroupRisk::of(cluster, group)));
        all.sort_by_key(|it| Reverse((it.missed, it.is_urgent(), it.expires_within_ms, it.lag)));
        Some(all)
    }

    fn of(cluster: &Inventory, group: &Group) -> GroupRisk {
        let with = |is_so: &dyn Fn(&Position) -> bool| {
            Vec::from_iter(
                group
                    .positions
                    .iter()
                    .filter(|it| is_so(it))
                    .map(|it| format!("{}-{}", it.topic, it.partition)),
            )
        };
        let deletes = |it: &Position| {
            cluster.topics.iter().find(|topic| topic.name == it.topic).is_none_or(|topic| {
                let log = classes::log_config(cluster, topic);
                log.cleanup_policy.deletes() && (log.retention_ms >= 0 || log.retention_bytes >= 0)
            })
        };
        let is_near = |it: &Position| {
            it.log_start.zip(it.log_end).is_some_and(|(start, end)| {
                (0..end - start).contains(&((it.committed - start) * NEAR))
            })
        };
        let retention_ms =
            u64::from(cluster.broker_config().groups.offsets_retention_minutes) * 60_000;
        GroupRisk {
            name: group.name.clone(),
            lag: group.positions.iter().map(|it| Some((it.log_end? - it.committed).max(0))).sum(),
            missed: group
                .positions
                .iter()
                .filter_map(|it| Some((it.log_start? - it.committed).max(0)))
                .sum(),
            below_start: with(&|it| it.log_start > Some(it.committed)),
            near_start: with(&|it| is_near(it) && deletes(it)),
            beyond_end: with(&|it| it.log_end.is_some_and(|end| end < it.committed)),
            start_unknown: with(&|it| {
                it.log_start.is_none() && it.log_end.is_none_or(|end| it.committed < end)
            }),
            expires_within_ms: (group.has_members == Some(false)).then_some(retention_ms),
        }
    }

    pub(super) fn is_urgent(&self) -> bool {
        !(self.below_start.is_empty() && self.near_start.is_empty() && self.beyond_end.is_empty())
    }

    pub(super) fn text(&self, cluster: &Inventory) -> Text {
        let sentences = [
            Some(say!("group-lag", name = self.name, lag = self.lag)),
            some(&self.below_start, 3)
                .map(|names| say!("group-below", names, missed = self.missed)),
            some(&self.near_start, 3).map(|names| say!("group-near", names)),
            some(&self.beyond_end, 3).map(|names| say!("group-beyond", names)),
            self.expires_within_ms.map(|ms| {
                say!("group-expires", within = period(ms), origin = cluster.config.origin)
            }),
        ];
        Text::paragraph(sentences.into_iter().flatten())
    }
}

/// The most that a simulated group suffered in an incident. A figure is `None` if it was not
/// measured.
#[derive(Clone, Debug, Serialize)]
pub struct GroupResult {
    /// `coordinator` stands for the power loss of the broker that coordinates the group.
    pub incident: String,
    pub skipped: Option<u64>,
    pub repeated: Option<u64>,
    /// The time in which partitions had no owner, added up over six partitions.
    pub unowned_ms: Option<u64>,
    /// The longest time from a send to its processing.
    pub delay_ms: Option<u64>,
    /// The group can neither commit nor rebalance until the incident ends.
    pub stops: bool,
    pub loses_commits: bool,
}

impl GroupResult {
    /// Simulates a group in the power loss of its coordinator, and in that of the worst zone. Its
    /// offsets are on the partition of `__consumer_offsets` that suffers most.
    pub(super) fn all(now: &Survey, bench: &Bench<'_>) -> Result<Vec<GroupResult>, AssessError> {
        let cluster = &now.cluster;
        let offsets = cluster.topics.iter().position(|topic| topic.name == INTERNAL[0].0);
        let Some(nth) =
            offsets.filter(|nth| !now.is_stopped(*nth) && cluster.spare_votes(|_| false) >= 0)
        else {
            return Ok(Vec::new());
        };
        let worst = |kind: Kind| {
            let cells =
                now.incidents.iter().zip(&now.cells[nth]).rev().filter(|(it, _)| it.kind == kind);
            let probed = cells.map(|(it, cell)| {
                (it, cell.outcome, classes::probe(cluster, &cluster.topics[nth], cell.worst))
            });
            probed.max_by_key(|(it, outcome, probe)| {
                (outcome.verdict(), it.nodes.contains(&probe.in_sync[0]))
            })
        };
        let chosen = Vec::from_iter([Kind::Broker, Kind::Zone].into_iter().filter_map(worst));
        let texts = chosen
            .iter()
            .map(|(incident, _, probe)| Play::new(cluster, incident, &[]).with_group(probe));
        let scenarios = texts
            .map(|text| faultline_scenario::parse("assess", "", &text))
            .collect::<Result<Vec<_>, _>>()?;
        let results = bench.run(&scenarios, |nth, run| {
            let report = RunReport::figures(&scenarios[nth], 0, run);
            let figures =
                [Figure::Skipped, Figure::Reprocessed, Figure::Unowned, Figure::ProcessingDelay];
            figures.map(|figure| {
                report.figure(figure).filter(|_| report.figure(Figure::Processed) > Some(0))
            })
        });
        let mut all = Vec::new();
        for ((incident, outcome, probe), runs) in chosen.iter().zip(results) {
            let runs = runs.ok_or_else(|| AssessError::Unfinished(incident.name.clone()))?;
            let [skipped, repeated, unowned_ms, delay_ms] =
                [0, 1, 2, 3].map(|nth| runs.iter().filter_map(|run| run[nth]).max());
            let is_coordinator =
                incident.kind == Kind::Broker && incident.nodes.contains(&probe.in_sync[0]);
            all.push(GroupResult {
                incident: if is_coordinator { "coordinator" } else { &incident.name }.to_owned(),
                skipped: skipped.filter(|_| doubts::short_retention(cluster, &|_| true).is_none()),
                repeated,
                unowned_ms,
                // A skipped record has waited in vain, so the wait of the others would say too
                // little.
                delay_ms: delay_ms.filter(|_| skipped == Some(0)),
                stops: outcome.stops,
                loses_commits: outcome.lost_ms > 0,
            });
        }
        Ok(all)
    }

    pub(super) fn text(&self) -> Text {
        let figure =
            |shown: Option<String>| shown.map_or_else(|| say!("not-measured"), Text::verbatim);
        let [skipped, repeated] =
            [self.skipped, self.repeated].map(|it| figure(it.map(|number| number.to_string())));
        let delay = figure(self.delay_ms.map(|ms| duration(ms * 1_000)));
        let sentences = [
            Some(say!("group-run", incident = self.incident, skipped, repeated, delay)),
            self.stops.then(|| say!("group-run-stops")),
            self.loses_commits.then(|| say!("group-run-loses")),
        ];
        Text::paragraph(sentences.into_iter().flatten())
    }
}
