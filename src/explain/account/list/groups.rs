//! Harm to consumer groups and share groups: records that they missed or repeated, and their waits.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use faultline_checker::Superseded;
use faultline_timeline::Metric;
use faultline_timeline::groups::{Consumers, GroupRecord, Reading, Stall, tolerated_wait};
use faultline_timeline::mirror::Failover;
use faultline_timeline::order::Overtaken;
use faultline_world::name::Name;

use super::List;
use crate::{Client, Extent, Harm, Harmed, Period, Scope, Symptom, View, Waiter};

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
        if self.outcome.groups.is_empty() {
            return Consumers::default();
        }

        let timeline = &self.outcome.timeline;
        self.measure(View::SOURCE, &[Harm::Skipped, Harm::Reprocessed, Harm::DeadLettered]);
        for topic in timeline.topics_of_groups() {
            self.measure(View::Topic(topic), &READER_HARMS);
        }
        self.add_passed();
        self.add_reprocessed(failover);

        let consumers = timeline.consumers(overtaken, self.outcome.first_fault_at());
        for reading in &consumers.partitions {
            self.add_backlog(reading);
        }
        self.add_stalls(&consumers);
        self.add_late_record(&consumers);
        self.add_commit_outages();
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
        for group in outcome.groups.iter().filter(|it| it.is_shared) {
            self.measure(View::Group(group.group), &[Harm::Exhausted]);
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
        self.measure_in(scope, &READER_HARMS);
        self.measure_in(scope, &[Harm::Reordered]);

        let Some(first) = reading.first_unprocessed else { return };
        let extent =
            Extent::Backlog { first, has_passed: reading.has_passed, records: reading.unprocessed };
        self.entries.push(Harmed { extent, ..Harmed::new(Harm::Unprocessed, scope) });
    }

    /// Lists the longest stall of each group in each partition.
    fn add_stalls(&mut self, consumers: &Consumers) {
        // Kafka's own client does not say where it begins, so records may have waited unseen.
        let has_begun_late = consumers.partitions.iter().any(|reading| reading.has_begun_late);
        if has_begun_late && self.outcome.state.has_unseen_attempts {
            return;
        }

        if !consumers.groups.is_empty() {
            self.measure(View::SOURCE, &[Harm::Stall]);
        }
        for reading in &consumers.partitions {
            let scope = scope_of_reading(reading);
            self.measure_in(scope, &[Harm::Stall]);

            let Stall { period, is_harmful, .. } = &reading.stall;
            if !period.is_empty() {
                let period = Period { from: period.start.at, until: period.end.at };
                let waiter = Waiter::Group { partition: Name::of(&reading.partition) };
                self.entries.push(Harmed {
                    extent: Extent::Waits(vec![(period, waiter)]),
                    is_harmful: *is_harmful,
                    ..Harmed::new(Harm::Stall, scope)
                });
            }
        }
    }

    /// Lists the record with the longest processing delay, if its group has fallen behind.
    fn add_late_record(&mut self, consumers: &Consumers) {
        let Some((reading, wait)) = consumers.latest() else { return };
        let period = Period { from: wait.since, until: wait.since + wait.lasted };
        let extent = Extent::Waits(vec![(period, Waiter::Record(wait))]);
        let scope = scope_of_reading(reading);
        self.entries.push(Harmed { extent, ..Harmed::new(Harm::ProcessingDelay, scope) });
    }

    /// Lists the longest time in which each member could not commit.
    fn add_commit_outages(&mut self) {
        if self.outcome.state.has_unseen_commits {
            return;
        }

        let timeline = &self.outcome.timeline;
        let scope_of = |member| Scope::CLUSTER.for_client(Client::Machine(member));
        for member in timeline.committing_members() {
            self.measure_in(scope_of(member), &[Harm::CommitOutage]);
        }

        let tolerated = tolerated_wait(self.variant, Metric::CommitOutage);
        for outage in timeline.commit_outages() {
            let period = Period { from: outage.first.at, until: outage.first.at + outage.length };
            self.entries.push(Harmed {
                extent: Extent::Waits(vec![(period, Waiter::Commit(outage))]),
                is_harmful: outage.length.as_millis() > tolerated.as_millis(),
                ..Harmed::new(Harm::CommitOutage, scope_of(outage.member))
            });
        }
    }
}

fn scope_of(record: GroupRecord) -> Scope {
    Scope::of_group_in(record.group, record.partition)
}

pub(crate) fn scope_of_reading(reading: &Reading) -> Scope {
    Scope::of_group_in(Name::of(&reading.group), Name::of(&reading.partition))
}
