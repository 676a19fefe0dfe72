//! Harm to producers: sends without an acknowledgement, and the times in which none came.

use std::collections::BTreeSet;

use faultline_config::Acks;
use faultline_protocol::topic_of;
use faultline_scenario::Workload;
use faultline_timeline::End;
use faultline_timeline::records::Outcome;
use faultline_timeline::writes::Outage;
use faultline_world::Time;
use rustc_hash::FxHashSet;

use super::List;
use crate::{Extent, Harm, Harmed, Period, Scope, Symptom, View, Waiter};

impl List<'_> {
    /// Lists the unsuccessful sends and the write outages.
    pub fn add_writes(&mut self) {
        self.add_sends();
        self.add_write_outages();
    }

    /// Lists the sends that failed, were aborted, or have no certain outcome.
    pub fn add_sends(&mut self) {
        self.measure_everywhere(&[Harm::Failed, Harm::Aborted]);

        let mut partitions = FxHashSet::default();
        let mut has_acks = false;
        for record in self.outcome.timeline.records() {
            let Some(outcome) = record.outcome else { continue };
            partitions.insert(record.partition);
            has_acks |= outcome == Outcome::Acked;

            let (kind, symptom) = match outcome {
                Outcome::Acked | Outcome::Assumed => continue,
                Outcome::Failed => (Harm::Failed, Symptom::NotWritten),
                Outcome::Aborted => (Harm::Aborted, Symptom::NotWritten),
                Outcome::Open | Outcome::InDoubt if record.is_read_back => {
                    (Harm::WrittenUnacknowledged, Symptom::Unconfirmed)
                }
                // Only the final read shows that the record is not in the log.
                Outcome::Open | Outcome::InDoubt if self.outcome.end != End::Complete => continue,
                Outcome::Open | Outcome::InDoubt => (Harm::Failed, Symptom::Unconfirmed),
            };
            let entry = Harmed::new(kind, Scope::of_partition(record.partition));
            self.add_record(entry, record.value, None, symptom);
        }

        // Only a send can be lost, and only the final read shows that it is.
        if self.outcome.end == End::Complete {
            for partition in partitions {
                for view in Scope::of_partition(partition).views() {
                    self.measure(view, &[Harm::Lost]);
                }
            }
        }

        // Only acknowledgements show the order of sends.
        if has_acks {
            self.measure(View::SOURCE, &[Harm::Reordered]);
        }
    }

    /// Lists the write outages of each partition.
    fn add_write_outages(&mut self) {
        let topics = self.topics_with_acks();
        if topics.is_empty() {
            return;
        }
        self.measure(View::SOURCE, &[Harm::WriteOutage]);
        for topic in topics {
            self.measure(topic, &[Harm::WriteOutage]);
        }

        for outages in self.outcome.timeline.outages_of_producers() {
            let scope = Scope::of_partition(outages[0].partition);
            let extent = Extent::Waits(without_overlap(&outages));
            self.entries.push(Harmed { extent, ..Harmed::new(Harm::WriteOutage, scope) });
        }
    }

    /// The topics for whose acknowledgements a producer waits. A user's program shows that by
    /// getting one.
    fn topics_with_acks(&self) -> BTreeSet<View> {
        let mut topics = BTreeSet::new();
        for (topic, config) in self.variant.workloads.iter().filter_map(Workload::writer) {
            if config.acks != Acks::Zero {
                topics.insert(View::topic(topic));
            }
        }

        if self.variant.has_command_workloads() {
            for latency in self.outcome.timeline.latencies() {
                topics.insert(View::topic(topic_of(&latency.partition)));
            }
        }
        topics
    }
}

/// Gives each moment to the first producer that waits. `outages` are in the order of their starts.
pub(crate) fn without_overlap(outages: &[Outage]) -> Vec<(Period, Waiter)> {
    let mut waits = Vec::new();
    let mut reached = Time::ZERO;
    for outage in outages {
        let period = Period { from: outage.from.at.max(reached), until: outage.until.at };
        if period.from < period.until {
            waits.push((period, Waiter::Producer(*outage)));
            reached = period.until;
        }
    }
    waits
}
