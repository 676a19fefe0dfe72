//! Rulings on a run on real processes, of which only the clients and the decisions of the
//! controller are seen.
//!
//! The judge's rules apply as far as that goes. If they find no allowance, an event inside the
//! brokers may still be one. The ruling is then "not known". Damage that nothing could allow with
//! these settings and faults is a bug.

use faultline_protocol::topic_of;
use faultline_scenario::{MetricKind, Variant, metric};
use faultline_trace::history::{EventType, History, Operation, SentRecord};
use faultline_world::name::Name;
use indexmap::IndexMap;
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;

use super::{
    ClusterState, Damage, Finding, Judge, Rule, Ruling, RunOutcome, Setting, Violation, findings_by,
};
use crate::check::{self, Anomalies, Context, Evidence};

/// Whether the value of a metric can be known without looking into brokers.
pub fn is_seen_from_outside(name: &str) -> bool {
    match metric(name).map(|metric| metric.kind) {
        Some(MetricKind::Violation) => Rule::named(name).is_some_and(Rule::is_seen_by_clients),
        Some(MetricKind::Count | MetricKind::Millis) => {
            !["deleted", "read-from-followers", "committed-lag", "final-lag", "rebalancing"]
                .contains(&name)
        }
        Some(MetricKind::Anomaly) | None => true,
    }
}

/// Rules on the damage that clients can see.
pub fn findings_from_outside(
    variant: &Variant,
    outcome: &RunOutcome,
    anomalies: &Anomalies,
) -> Vec<Finding> {
    let (judge, possible) =
        (Judge::of(outcome), check::allowed(&Context::of_run(variant, outcome)));
    let seen = |ruling: Ruling, may_be_allowed: bool| match ruling {
        Ruling::Bug(_) if may_be_allowed => Ruling::Unknown,
        // The decision behind a bug is not seen either.
        Ruling::Bug(_) => Ruling::Bug(String::new()),
        Ruling::Expected(_) | Ruling::KnownDefect(_) | Ruling::Unknown => ruling,
    };
    let on_violation = |violation: &Violation| {
        let concerns_brokers = violation.rule != Rule::KeyMoved;
        seen(violation.ruling.clone(), concerns_brokers && !variant.faults.is_empty())
    };
    let superseded = Superseded::of(&outcome.state, &outcome.history);
    let mut findings = findings_by(outcome, anomalies, on_violation, |anomaly, case| {
        let missing = match case {
            Evidence::LostWrite(lost) => superseded.ruling(&lost.key, &lost.value),
            Evidence::Unseen(unseen) => superseded.ruling(&unseen.key, &unseen.value),
            _ => None,
        };
        if let Some(ruling) = missing {
            return ruling;
        }
        // Nobody sees whether a leader had heard of a higher `min.insync.replicas`.
        let is_of_loss = anomaly.is_loss() || anomaly == check::Anomaly::InconsistentOffsets;
        let may_be_unheard =
            is_of_loss && variant.faults.len() > 1 && outcome.state.settings.has_changed_min_isr();
        seen(
            judge.anomaly(anomaly, case),
            may_be_unheard || possible.iter().any(|row| row.anomaly == anomaly),
        )
    });
    findings.retain(
        |finding| !matches!(finding.rule, Damage::Violation(rule) if !rule.is_seen_by_clients()),
    );
    findings
}

/// The records that compaction may remove: tombstones, and records whose key has a later record
/// that somebody has read.
#[derive(Default)]
pub struct Superseded {
    values: FxHashSet<(Name, u64)>,
    /// The offsets of those whose key has a later record, and that the final read lacks.
    replaced: FxHashSet<(Name, i64)>,
}

impl Superseded {
    pub fn of(state: &ClusterState, history: &History) -> Superseded {
        let compacted = Vec::from_iter(state.settings.compacted_topics());
        if compacted.is_empty() {
            return Superseded::default();
        }
        let compacts = |partition: &str| compacted.contains(&topic_of(partition));
        // Each record has its key, whether it is a tombstone, and its offset if a client has
        // learned it.
        let mut records: IndexMap<(Name, u64), (&str, bool, Option<i64>)> = IndexMap::new();
        let mut latest: FxHashMap<(Name, &str), i64> = FxHashMap::default();
        let mut note = |partition, key, offset: i64| {
            latest.entry((partition, key)).and_modify(|at| *at = offset.max(*at)).or_insert(offset);
        };
        for operation in history.iter() {
            for SentRecord { key, value, offset, record_key, tombstone } in operation.sends() {
                let Some(record_key) = record_key.filter(|_| compacts(&key)) else { continue };
                records.extend(
                    value.as_u64().map(|value| ((key, value), (record_key, tombstone, offset))),
                );
                // A tombstone may be gone before anybody reads it.
                if tombstone && matches!(operation.kind, EventType::Ok | EventType::Info) {
                    note(key, record_key, offset.unwrap_or(i64::MAX));
                }
            }
            for (key, offset, value) in operation.polled() {
                let record = value.as_u64().and_then(|value| records.get(&(key, value)));
                if let Some((record, offset)) = record.zip(offset) {
                    note(key, record.0, offset);
                }
            }
        }
        records.retain(|(partition, _), (key, is_tombstone, offset)| {
            *is_tombstone
                || latest.get(&(*partition, *key)).is_some_and(|latest| *offset < Some(*latest))
        });
        let is_final = |event: &Operation<'_>| {
            state.final_read.is_some_and(|read| read.0 <= event.after_event)
        };
        let kept: FxHashSet<_> = history
            .iter()
            .filter(is_final)
            .flat_map(Operation::polled)
            .map(|(key, offset, _)| (key, offset))
            .collect();
        let replaced = records.iter().filter_map(|((partition, _), (key, _, offset))| {
            let is_replaced = *offset < latest.get(&(*partition, *key)).copied()
                && !kept.contains(&(*partition, *offset));
            is_replaced.then_some((*partition, (*offset)?))
        });
        Superseded { replaced: replaced.collect(), values: records.into_keys().collect() }
    }

    /// Whether the record is gone, and a later one has its key. A consumer of a compacted topic
    /// does not miss it.
    pub fn is_replaced(&self, partition: Name, offset: i64) -> bool {
        self.replaced.contains(&(partition, offset))
    }

    /// The ruling on a missing record, if compaction explains it.
    pub fn ruling(&self, partition: &str, value: &Value) -> Option<Ruling> {
        self.values
            .contains(&(Name::of(partition), value.as_u64()?))
            .then(|| Setting::Compacted.into())
    }
}
