//! Harm to producers: sends without an acknowledgement, and the times in which none came.

use std::collections::BTreeSet;
use std::ops::Range;

use faultline_config::Acks;
use faultline_protocol::topic_of;
use faultline_scenario::Workload;
use faultline_timeline::End;
use faultline_timeline::records::Outcome;
use faultline_timeline::writes::Chain;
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
        let mut with_acks = FxHashSet::default();
        for record in self.outcome.timeline.records() {
            let Some(outcome) = record.outcome else { continue };
            partitions.insert(record.partition);
            if outcome == Outcome::Acked {
                with_acks.insert(record.partition);
            }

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
                self.measure_in(Scope::of_partition(partition), &[Harm::Lost]);
            }
        }

        // Only acknowledgements show the order of sends.
        for partition in with_acks {
            self.measure_in(Scope::of_partition(partition), &[Harm::Reordered]);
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

        for outages in self.outcome.timeline.write_outages() {
            let scope = Scope::of_partition(outages[0].0[0].partition);
            for (index, chain) in outages.iter().enumerate() {
                let parts = parts_within(chain, own_time(&outages, index));
                if !parts.is_empty() {
                    let extent = Extent::Waits(parts);
                    self.entries.push(Harmed { extent, ..Harmed::new(Harm::WriteOutage, scope) });
                }
            }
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

/// The part of an outage that is not covered by a longer one of its partition, which may be empty.
/// So the longest stays whole, and their sum counts no moment twice.
fn own_time(outages: &[Chain], index: usize) -> Range<Time> {
    let own = &outages[index];
    let earlier = outages[..index].iter().rev().take_while(|it| it.until() > own.from());
    let later = outages[index + 1..].iter().take_while(|it| it.from() < own.until());

    let ends = earlier.filter(|it| it.length() >= own.length()).map(|it| it.until().at);
    let starts = later.filter(|it| it.length() > own.length()).map(|it| it.from().at);
    ends.fold(own.from().at, Ord::max)..starts.fold(own.until().at, Ord::min)
}

/// Gives each moment of an outage within some `time` to the first producer that waits.
fn parts_within(chain: &Chain, time: Range<Time>) -> Vec<(Period, Waiter)> {
    let mut parts = Vec::new();
    let mut from = time.start;
    for outage in &chain.0 {
        let until = outage.until.at.min(time.end);
        if from < until {
            parts.push((Period { from, until }, Waiter::Producer(*outage)));
            from = until;
        }
    }
    parts
}
