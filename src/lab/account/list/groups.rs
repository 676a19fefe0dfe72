//! Harm to consumer groups and share groups: records that they missed or repeated, and their waits.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use faultline_judge::Superseded;
use faultline_timeline::Metric;
use faultline_timeline::groups::{Consumers, GroupRecord, Reading, Stall, tolerated_wait};
use faultline_timeline::mirror::Failover;
use faultline_timeline::order::Overtaken;
use faultline_world::name::Name;

use super::List;
use crate::{Client, Extent, Harm, Harmed, Period, Place, Scope, Symptom, View, Waiter};

/// The kinds that every topic with a reader can have.
pub(super) const READER_HARMS: [Harm; 4] =
    [Harm::Skipped, Harm::Reprocessed, Harm::Unprocessed, Harm::DeadLettered];

impl List<'_> {
    /// Lists the harm to all groups, and returns their progress in each partition.
    pub fn add_groups(
        &mut self,
        overtaken: &[Overtaken],
        failover: Option<&Failover>,
    ) -> Consumers {
        if self.outcome.groups.is_none() {
            return Consumers::default();
        }

        let timeline = &self.outcome.timeline;
        self.measure(View::SOURCE, &[Harm::Skipped, Harm::Reprocessed, Harm::DeadLettered]);
        for topic in timeline.topics_of_groups() {
            self.measure(View::Topic(topic), &READER_HARMS);
        }
        self.add_passed();
        self.add_reprocessed(failover);

        let consumers = timeline.consumers(overtaken);
        for reading in &consumers.partitions {
            self.add_backlog(reading);
        }
        for stall in &consumers.stalls {
            self.add_stall(stall);
        }
        self.add_late_record(&consumers);
        self.add_commit_outage();
        consumers
    }

    /// Lists the records that groups have moved past without processing them.
    fn add_passed(&mut self) {
        let outcome = self.outcome;
        let timeline = &outcome.timeline;

        let superseded = LazyCell::new(|| Superseded::of(&outcome.state, &outcome.history));
        for record in
            timeline.skipped(|partition, offset| superseded.is_replaced(partition, offset))
        {
            self.add_of_group(Harm::Skipped, record, Symptom::Passed);
        }

        for (record, at) in timeline.dead_lettered() {
            self.add_of_group(Harm::DeadLettered, record, Symptom::DeadLettered { at });
        }

        for topic in timeline.topics_of_share_groups() {
            self.measure(View::SOURCE, &[Harm::Exhausted]);
            self.measure(View::Topic(topic), &[Harm::Exhausted]);
        }
        for record in timeline.exhausted() {
            self.add_of_group(Harm::Exhausted, record, Symptom::GivenUp);
        }
    }

    /// Lists the records that a group has processed more than once.
    ///
    /// A failover does not undo a repetition. But a record counts only once, so one that the group
    /// repeats on the target too is left to the target's entry.
    fn add_reprocessed(&mut self, failover: Option<&Failover>) {
        let has_failed_over = failover.is_some_and(|failover| failover.at_ms.is_some());
        let mut repeated_on_target = BTreeSet::new();
        for case in failover.iter().flat_map(|failover| &failover.cases) {
            if case.harm == Metric::Reprocessed {
                repeated_on_target.insert((case.group, Some(case.value)));
            }
        }

        for (record, at) in self.outcome.timeline.reprocessed() {
            let is_on_target = repeated_on_target.contains(&(Some(record.group), record.value));
            let scope =
                Scope { outlasts_failover: has_failed_over && !is_on_target, ..scope_of(record) };
            let entry = Harmed::new(Harm::Reprocessed, scope);
            let symptom = Symptom::ProcessedTwice { at };
            self.add_record(entry, record.value, Some(record.offset), symptom);
        }
    }

    fn add_of_group(&mut self, kind: Harm, record: GroupRecord, symptom: Symptom) {
        let entry = Harmed::new(kind, scope_of(record));
        self.add_record(entry, record.value, Some(record.offset), symptom);
    }

    fn add_backlog(&mut self, reading: &Reading) {
        let scope = scope_of_reading(reading);
        for view in scope.views() {
            self.measure(view, &READER_HARMS);
            self.measure(view, &[Harm::Overtaken]);
        }

        let Some(first) = reading.first_unprocessed else { return };
        let extent =
            Extent::Backlog { first, has_passed: reading.has_passed, records: reading.unprocessed };
        self.entries.push(Harmed { extent, ..Harmed::new(Harm::Unprocessed, scope) });
    }

    /// Lists the longest stall of a group, and its longest in each of its topics.
    fn add_stall(&mut self, stall: &Stall) {
        self.measure(View::SOURCE, &[Harm::Stall]);
        for (topic, _) in &stall.by_topic {
            self.measure(View::Topic(*topic), &[Harm::Stall]);
        }

        let Some((whole, partition)) = &stall.period else { return };
        let group = Client::Group(Name::of(&stall.group));
        let waiter = Waiter::Group { partition: *partition, is_long: stall.is_long };
        let topic_stalls =
            stall.by_topic.iter().map(|(topic, moments)| (Place::Topic(*topic), moments));
        for (place, moments) in topic_stalls.chain([(Place::Cluster, whole)]) {
            let period = Period { from: moments.start.at, until: moments.end.at };
            self.entries.push(Harmed {
                extent: Extent::Waits(vec![(period, waiter)]),
                is_harmful: place == Place::Cluster && stall.is_harmful,
                ..Harmed::new(Harm::Stall, Scope { place, ..Scope::CLUSTER.for_client(group) })
            });
        }
    }

    /// Lists the record that waited longest, if it is late.
    fn add_late_record(&mut self, consumers: &Consumers) {
        let Some((reading, wait)) = consumers.latest() else {
            // Nobody knows how late an unprocessed record would have been.
            let has_processed =
                consumers.partitions.iter().any(|reading| reading.longest.is_some());
            if has_processed && consumers.first_unprocessed().is_none() {
                self.measure(View::SOURCE, &[Harm::Late]);
            }
            return;
        };

        self.measure(View::SOURCE, &[Harm::Late]);
        let period = Period { from: wait.since, until: wait.since + wait.lasted };
        let extent = Extent::Waits(vec![(period, Waiter::Record(wait))]);
        self.entries.push(Harmed { extent, ..Harmed::new(Harm::Late, scope_of_reading(reading)) });
    }

    /// Lists the longest time in which a member could not commit.
    fn add_commit_outage(&mut self) {
        if self.outcome.state.has_unseen_commits {
            return;
        }

        let timeline = &self.outcome.timeline;
        if timeline.has_tried_to_commit() {
            self.measure(View::SOURCE, &[Harm::CommitOutage]);
        }

        let Some(outage) = timeline.commit_outage() else { return };
        let period = Period { from: outage.first.at, until: outage.first.at + outage.length };
        let scope = Scope::CLUSTER.for_client(Client::Machine(outage.member));
        let tolerated = tolerated_wait(self.variant, Metric::CommitOutage);
        self.entries.push(Harmed {
            extent: Extent::Waits(vec![(period, Waiter::Commit(outage))]),
            is_harmful: outage.length.as_millis() > tolerated.as_millis(),
            ..Harmed::new(Harm::CommitOutage, scope)
        });
    }
}

fn scope_of(record: GroupRecord) -> Scope {
    Scope::of_partition(record.partition).for_client(Client::Group(record.group))
}

pub(crate) fn scope_of_reading(reading: &Reading) -> Scope {
    let group = Client::Group(Name::of(&reading.group));
    Scope::of_partition(Name::of(&reading.partition)).for_client(group)
}
