//! A share group gets each record until a member accepts or rejects it, or until the record has
//! used up its deliveries (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_protocol::coordinators::partition_for;
use faultline_scenario::Workload;
use faultline_scenario::calm::Change;
use faultline_trace::{Handling, MemberEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use super::logs::View;
use super::topics::first_partition;
use super::{CalmRun, Kept, Now, PROMPTLY, Sight, is_quiet};

/// A failure may use up so many deliveries of a record, without any member seeing them.
const UNSEEN_DELIVERIES: u32 = 2;

pub struct ShareGroup<'a> {
    run: CalmRun<'a>,
    name: Name,
    reads_committed: bool,
    delivery_limit: u32,
    lock: Duration,
    initialize_retry_interval: Duration,
    /// The running members, each with its partitions.
    members: BTreeMap<Name, Vec<Name>>,
    /// The partitions that any member has had. Their state is initialized.
    initialized: BTreeSet<Name>,
    /// The partitions whose initialization may have been interrupted, each with the time by which
    /// the coordinator has retried it.
    interrupted: BTreeMap<Name, Time>,
    /// A failure or an administrator has given the group another coordinator in the current step.
    has_new_coordinator: bool,
    /// The deliveries of each record, by its partition and its offset.
    records: BTreeMap<(Name, i64), Vec<Delivery>>,
    /// The last time at which it was still catching up.
    busy_at: Time,
}

struct Delivery {
    member: Name,
    at: Time,
    count: u32,
    decision: Option<Decision>,
    /// The time at which the member got the confirmation of its decision.
    confirmed: Option<Time>,
    /// The member can still get the result of its decision.
    is_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// The member has accepted or rejected the record.
    Finish,
    Release,
}

impl Delivery {
    /// The time at which the member learned that the record is finished.
    fn finished(&self) -> Option<Time> {
        if self.decision == Some(Decision::Finish) { self.confirmed } else { None }
    }
}

impl<'a> ShareGroup<'a> {
    pub fn new(run: CalmRun<'a>, name: Name, member: &Workload) -> ShareGroup<'a> {
        let sharing = member.sharing().expect("it is a share consumer");
        let config = sharing.config(&run.variant.cluster.config);
        ShareGroup {
            run,
            name,
            reads_committed: run.reads_committed(&member.name),
            delivery_limit: config.delivery_count_limit.unsigned_abs().into(),
            lock: config.lock_duration,
            initialize_retry_interval: config.initialize_retry_interval,
            members: BTreeMap::new(),
            initialized: BTreeSet::new(),
            interrupted: BTreeMap::new(),
            has_new_coordinator: false,
            records: BTreeMap::new(),
            busy_at: Time::ZERO,
        }
    }

    fn view<'b>(&self, now: Now<'b>, partition: Name) -> View<'b> {
        View { now, partition, reads_committed: self.reads_committed }
    }

    fn topic_of(&self, member: Name) -> &'a str {
        &self.run.client(&member).expect("it is a member").topics()[0]
    }

    pub fn apply(&mut self, now: Now<'_>, member: Name, sight: &Sight) -> Kept {
        let event = match *sight {
            Sight::Acknowledged { partition, offset, is_confirmed } => {
                return self.conclude(now, member, partition, offset, is_confirmed);
            }
            Sight::Event(ref event) => event,
            _ => return Ok(()),
        };

        let subject = first_partition(self.topic_of(member));
        match *event {
            TraceKind::Process { .. } => {
                self.members.insert(member, Vec::new());
            }
            TraceKind::Member(MemberEvent::Owns { ref partitions }) => {
                self.members.insert(member, partitions.clone());
                for partition in partitions {
                    self.initialized.insert(*partition);
                    let is_late = self.interrupted.remove(partition).is_some();
                    if is_late {
                        self.busy_at = now.at;
                    }
                }
            }
            TraceKind::Member(MemberEvent::Ended { .. }) => {
                self.members.remove(&member);
                for delivery in self.records.values_mut().flatten() {
                    delivery.is_open &= delivery.member != member;
                }
            }
            TraceKind::Member(MemberEvent::Received { partition, offset, value, delivery }) => {
                self.view(now, partition).check_record(member, offset, value)?;
                self.receive(now, member, partition, offset, delivery)?;
            }
            TraceKind::Processed { partition, offset, .. } => {
                self.decide(member, partition, offset, Decision::Finish);
            }
            TraceKind::Member(MemberEvent::ProcessingFailed {
                partition, offset, then, ..
            }) => {
                let is_released = then == Handling::Release;
                let decision = if is_released { Decision::Release } else { Decision::Finish };
                self.decide(member, partition, offset, decision);
            }
            TraceKind::Member(MemberEvent::NotAcknowledged { error }) => {
                let may_fail = may_lose_locks(now, member);
                ensure!(may_fail, CallsSucceed, subject, "{member} could not acknowledge: {error}");
            }
            TraceKind::ReadFailed { ref error, .. } => {
                broken!(CallsSucceed, subject, "a poll of {member} failed: {error}");
            }
            _ => {}
        }
        Ok(())
    }

    fn receive(
        &mut self,
        now: Now<'_>,
        member: Name,
        partition: Name,
        offset: i64,
        count: u32,
    ) -> Kept {
        if self.view(now, partition).is_backlog(offset) {
            self.busy_at = now.at;
        }
        let got = || format!("{member} got offset {offset} in delivery {count}");
        ensure!(count <= self.delivery_limit, Locks, partition, "{}, beyond the limit", got());

        let deliveries = self.records.entry((partition, offset)).or_default();
        for earlier in deliveries.iter() {
            // The member may have fetched the record before the earlier one, and lost its lock.
            let may_be_stale = may_lose_locks(now, member)
                && count <= earlier.count
                && now.origin + now.step.begins <= earlier.at;
            ensure!(
                earlier.finished().is_none() || may_be_stale,
                AcknowledgementsStay,
                partition,
                "{}, after {} had finished it",
                got(),
                earlier.member
            );
        }

        if let Some(last) = deliveries.last() {
            let then = Now { step: self.run.step(last.at), ..now };
            let is_lost = may_lose_locks(then, last.member)
                || may_lose_locks(now, last.member)
                || may_lose_locks(now, member)
                || (!last.is_open && last.confirmed.is_none());
            let is_released = last.decision == Some(Decision::Release) && last.count < count;
            let holder = last.member;
            ensure!(is_released || is_lost, Locks, partition, "{}, after {holder} had it", got());
        }

        let at = now.at;
        deliveries.push(Delivery {
            member,
            at,
            count,
            decision: None,
            confirmed: None,
            is_open: true,
        });
        Ok(())
    }

    fn decide(&mut self, member: Name, partition: Name, offset: i64, decision: Decision) {
        let mut deliveries = self.records.entry((partition, offset)).or_default().iter_mut();
        let undecided =
            deliveries.find(|own| own.member == member && own.is_open && own.decision.is_none());
        if let Some(delivery) = undecided {
            delivery.decision = Some(decision);
        }
    }

    /// A member has got the result of its oldest acknowledgement of a record.
    fn conclude(
        &mut self,
        now: Now<'_>,
        member: Name,
        partition: Name,
        offset: i64,
        is_confirmed: bool,
    ) -> Kept {
        let deliveries = self.records.entry((partition, offset)).or_default();
        let Some(delivery) = deliveries.iter_mut().find(|own| own.member == member && own.is_open)
        else {
            return Ok(());
        };
        delivery.is_open = false;
        if !is_confirmed {
            return Ok(());
        }
        delivery.confirmed = Some(now.at);
        let count = delivery.count;

        // A new leader repeats a delivery only if its predecessor has not stored the result. But
        // a leader confirms any acknowledgement that comes late, once the record is finished.
        let is_in_time = |own: &&Delivery| {
            let step = self.run.step(own.at);
            let was_held_up =
                step.fails(&own.member) || step.changes.contains(&Change::ServerSilence);
            !was_held_up && own.finished().is_some_and(|at| at < own.at + self.lock / 2)
        };
        ensure!(
            deliveries.iter().filter(|own| own.count == count).filter(is_in_time).count() <= 1,
            AcknowledgementsStay,
            partition,
            "{member} finished offset {offset}, and so did another delivery"
        );
        Ok(())
    }

    /// The first record below `end` that the group must still get.
    fn first_unfinished(&self, log: View<'_>, end: i64) -> Option<i64> {
        let may_be_last = |delivery: &Delivery| {
            let changes = &self.run.step(delivery.at).changes;
            let unseen = if changes.iter().all(is_quiet) { 0 } else { UNSEEN_DELIVERIES };
            delivery.decision == Some(Decision::Finish)
                || delivery.count + unseen >= self.delivery_limit
        };
        log.owed(0..end).map(|(offset, _)| offset).find(|offset| {
            !self.records.get(&(log.partition, *offset)).into_iter().flatten().any(may_be_last)
        })
    }

    /// Takes the election of a leader for the partition `index` of `__consumer_offsets`.
    pub fn note_election(&mut self, now: Now<'_>, index: i32) {
        let partitions = self.run.variant.cluster.config.groups.offsets_topic_num_partitions;
        let is_own = index == partition_for(&self.name, partitions);

        // The first election comes with the creation of that topic, and interrupts nothing.
        if is_own && (now.step.has_outage() || now.step.moves_leaders()) {
            self.has_new_coordinator = true;
        }
    }

    /// A group gets a new partition only when its coordinator has initialized the state. A new
    /// coordinator continues that only after its retry interval. This wait begins again whenever
    /// the group's topics are loaded or stored (`GroupMetadataManager.subscribedTopicsChangeMap`
    /// and `replay`).
    pub fn end_step(&mut self, now: Now<'_>) {
        let has_loaded_topics = std::mem::take(&mut self.has_new_coordinator);
        let may_store_topics =
            now.step.request().is_some() && !now.step.changes.iter().all(is_quiet);
        let retried_by = now.at + self.initialize_retry_interval;

        if has_loaded_topics || may_store_topics {
            let step_began = now.origin + now.step.begins;
            for due in self.interrupted.values_mut().filter(|due| step_began < **due) {
                *due = retried_by;
            }
        }
        if !has_loaded_topics {
            return;
        }

        for &member in self.members.keys() {
            for partition in now.topics.partitions(self.topic_of(member)) {
                if !self.initialized.contains(&partition) {
                    self.interrupted.entry(partition).or_insert(retried_by);
                }
            }
        }
    }

    pub fn check_settled(&self, now: Now<'_>) -> Kept {
        let group = self.name;
        for (&member, owned) in &self.members {
            for partition in now.topics.partitions(self.topic_of(member)) {
                if self.interrupted.get(&partition).is_some_and(|due| now.at < *due) {
                    continue;
                }

                let is_assigned = self.members.values().any(|own| own.contains(&partition));
                ensure!(is_assigned, Assignment, partition, "no member of {group} has it");
                ensure!(!owned.is_empty(), Assignment, partition, "{member} has no partition");

                let log = self.view(now, partition);
                if let Some(offset) = self.first_unfinished(log, log.due_end()) {
                    let is_busy = now.at < self.busy_at + PROMPTLY;
                    ensure!(
                        is_busy,
                        Settles,
                        partition,
                        "{group} has not finished offset {offset}"
                    );
                }
            }
        }
        Ok(())
    }

    pub fn check_offsets(&self, now: Now<'_>, starts: &BTreeMap<Name, i64>) -> Kept {
        let group = self.name;
        for (&partition, &start) in starts {
            if let Some(offset) = self.first_unfinished(self.view(now, partition), start) {
                broken!(OffsetsStay, partition, "{group} starts at {start}, and left out {offset}");
            }
        }
        Ok(())
    }
}

/// A new leader knows no locks, and a lock ends with its member's connection.
fn may_lose_locks(now: Now<'_>, member: Name) -> bool {
    now.upsets(&member) || now.step.moves_leaders()
}
