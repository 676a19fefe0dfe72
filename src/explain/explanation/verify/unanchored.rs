//! The facts about a period, about the whole run, or about a ruling.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeSet;

use faultline_checker::{Cause, CheckName, Class, Mark, check};
use faultline_protocol::observe::{Observation, ResponseEvent};
use faultline_protocol::topic_of;
use faultline_scenario::{Action, AdminAction, Workload, topology};
use faultline_statement::{Fact, Verdict};
use faultline_trace::history::{EventType, Operation};
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{Awaited, MemberEvent, Phase, TraceEvent, TraceKind, broker_of};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashSet;

use super::Verifier;

impl Verifier<'_> {
    pub(super) fn holds_in_run(&self, fact: &Fact) -> bool {
        match *fact {
            Fact::NeverAppended { partition, record } => {
                self.is_never_appended((partition, record))
            }
            Fact::ReadBack { partition, record, is_read } => match self.on_target(&partition) {
                Some(copy) => self.target_has(copy, record) == Some(is_read),
                None => self.source_has(partition, record) == Some(is_read),
            },
            Fact::NoAcks { producer, partition, from_ms, until_ms } => {
                self.is_period(partition, from_ms, until_ms)
                    && self.has_no_acks(producer, partition, from_ms, until_ms)
            }
            Fact::Waited { .. } => self.has_waited(fact),
            Fact::Pace { partition, group, from_ms, until_ms, sent, done } => {
                self.is_period(partition, from_ms, until_ms)
                    && self.sent_and_done(partition, group, from_ms, until_ms) == Some((sent, done))
            }
            Fact::Polled { client, partition, offset, at_ms } => {
                self.has_polled(client, partition, offset, at_ms)
            }
            Fact::NeverProcessed { group, partition, record } => {
                self.is_never_processed(group, partition, record)
            }
            Fact::Setting { owner, ref key, ref text, is_unset } => {
                self.has_setting(owner, key, text)
                    && is_unset == (text.strip_prefix(key) == Some("=null"))
            }
            Fact::Saturated { from, to, bandwidth, longest_ms } => {
                topology::link(self.variant, &from, &to).bandwidth == Some(bandwidth)
                    && self.longest_queue_ms(from, to) == Some(longest_ms.into())
            }
            Fact::Traffic { .. } => self.has_read_old_records(fact),
            Fact::UnevenAssignment { client, owned, other, other_owned, at_ms } => {
                self.owns(client, owned, at_ms) && self.owns(other, other_owned, at_ms)
            }
            Fact::HotKey { partition, ref key, sends, total } => {
                let of_topic = self.count_sends(|to, _| topic_of(&to) == topic_of(&partition));
                let of_key = self.count_sends(|to, own| to == partition && own == key.as_deref());
                of_topic == total && of_key == sends
            }
            Fact::Ruled { verdict, ref allowed_by, ref help, ref release } => {
                let is_of_release = release.as_ref().is_none_or(|release| {
                    verdict == Verdict::Bug
                        && self.variant.cluster.release.is_some_and(|it| it.to_string() == *release)
                });
                is_of_release && is_ruling(verdict, allowed_by.as_deref(), help.as_deref())
            }
            Fact::CheckFailed { ref check, ref detail, ref demand } => {
                self.has_failed(check, detail, demand.as_deref())
            }
            Fact::HeldUp { fault, from, to, from_ms, until_ms, longest_ms } => {
                self.outcome.holds.iter().any(|(place, hold)| {
                    *place == (from, to)
                        && hold.fault.map(|index| index + 1) == Some(fault)
                        && self.ms(hold.from) == from_ms
                        && self.ms(hold.until) == until_ms
                        && hold.longest.as_millis() as u64 == longest_ms
                })
            }
            Fact::Unknown => true,
            // Experiments are about other runs.
            Fact::Recurs { .. } | Fact::Needed { .. } => true,
            _ => false,
        }
    }

    /// Checks a [`Fact::Traffic`]. Its period must begin and end with such a read.
    fn has_read_old_records(&self, fact: &Fact) -> bool {
        use Fact::Traffic;
        let Traffic { from, to, topic, is_copy, is_reassigned, kilobytes, from_ms, until_ms } =
            *fact
        else {
            return false;
        };

        let mut times_ms = Vec::new();
        let mut sum = 0;
        let mut has_moved = false;
        for event in self.trace.iter().take_while(|event| self.ms(event.at) <= until_ms) {
            match event.what {
                TraceKind::Observed(Observation::Response(
                    partition,
                    ResponseEvent::OldRecords { replica, bytes, is_from_disk },
                )) if event.machine == from
                    && partition.topic.as_str() == topic.as_str()
                    && replica.is_some() == is_copy
                    && to.map_or(is_from_disk, |to| {
                        broker_of(&to).is_some_and(|it| Some(it) == replica)
                    })
                    && self.ms(event.at) >= from_ms =>
                {
                    times_ms.push(self.ms(event.at));
                    sum += bytes;
                }
                TraceKind::FaultStarted { index, .. } => {
                    let action = self.variant.faults.get(index).map(|fault| &fault.action);
                    if let Some(Action::Admin(AdminAction::Reassign { of, .. })) = action {
                        has_moved |= [of.as_str(), topic_of(of)].contains(&topic.as_str());
                    }
                }
                _ => {}
            }
        }

        (times_ms.first(), times_ms.last()) == (Some(&from_ms), Some(&until_ms))
            && sum / 1_000 == kilobytes
            && is_reassigned == (is_copy && has_moved)
    }

    /// Whether the final read returned a record. `None` without such a record or a final read.
    fn source_has(&self, partition: Name, record: u64) -> Option<bool> {
        let is_final_read = |it: &TraceEvent| matches!(it.what, TraceKind::Phase(Phase::FinalRead));
        if self.sent((partition, record)).is_none() || !self.trace.iter().any(is_final_read) {
            return None;
        }

        let mut read = self.polls(FINAL_READER).flat_map(Operation::polled);
        Some(read.any(|(of, _, value)| of == partition && value.as_u64() == Some(record)))
    }

    /// Whether a machine is a producer, and got no acknowledgement strictly between two times.
    fn has_no_acks(&self, producer: Name, partition: Name, from_ms: u64, until_ms: u64) -> bool {
        let events = || self.trace.iter().filter(|event| event.machine == producer);
        let has_sent =
            events().any(|it| matches!(it.what, TraceKind::Sent { .. } | TraceKind::Send(_)));
        let mut acks_ms = events().filter(|it| is_ack(it, partition)).map(|ack| self.ms(ack.at));
        has_sent && !acks_ms.any(|ms| from_ms < ms && ms < until_ms)
    }

    /// Checks a [`Fact::Waited`]. Its period must begin and end within waits that the client has
    /// reported, and its total must be their share of that period.
    fn has_waited(&self, fact: &Fact) -> bool {
        let Fact::Waited {
            client,
            partition,
            awaited,
            broker,
            ref error,
            from_ms,
            until_ms,
            total_ms,
        } = *fact
        else {
            return false;
        };

        let mut waits = Vec::new();
        for (_, event) in self.rare_events().filter(|(_, event)| event.machine == client) {
            if let TraceKind::Waited {
                partition: of,
                since,
                awaited: reason,
                broker: asked,
                error: got,
            } = event.what
                && (of, reason, asked) == (partition, awaited, broker)
                && got.map(|got| got.to_string()) == *error
            {
                waits.push((self.ms(since), self.ms(event.at)));
            }
        }

        let mut told = waits.iter().filter(|(from, until)| from_ms < *until && *from < until_ms);
        if awaited == Awaited::Linger && !told.all(|wait| self.may_linger(client, *wait)) {
            return false;
        }

        let is_waiting = |ms: u64| waits.iter().any(|(from, until)| (*from..=*until).contains(&ms));
        let overlaps = waits
            .iter()
            .map(|(from, until)| until_ms.min(*until).saturating_sub(from_ms.max(*from)));
        from_ms <= until_ms
            && is_waiting(from_ms)
            && is_waiting(until_ms)
            && overlaps.sum::<u64>() == total_ms
    }

    /// Counts the records that were sent in a period, and those that a group processed. Without a
    /// group, it counts acknowledgements instead. Returns `None` for an unknown group.
    fn sent_and_done(
        &self,
        partition: Name,
        group: Option<Name>,
        from_ms: u64,
        until_ms: u64,
    ) -> Option<(u64, u64)> {
        let members = match group {
            Some(group) => Some(self.members(group)?),
            None => None,
        };
        let is_done = |event: &TraceEvent| match &members {
            Some(members) => processed(event, members, partition).is_some(),
            None => is_ack(event, partition),
        };
        let is_within = |event: &TraceEvent| (from_ms..=until_ms).contains(&self.ms(event.at));

        let mut sent = 0;
        let mut done = 0;
        for event in self.trace {
            sent += u64::from(is_send(event, partition) && is_within(event));
            done += u64::from(is_done(event) && is_within(event));
        }
        Some((sent, done))
    }

    fn has_polled(&self, client: Name, partition: Name, offset: i64, at_ms: u64) -> bool {
        let polls =
            self.polls(&client).filter(|poll| self.ms(Time::from_nanos(poll.time)) == at_ms);
        let mut records = polls.flat_map(Operation::polled);
        if records.any(|(of, polled, _)| of == partition && polled == Some(offset)) {
            return true;
        }

        // The history has no polls of share consumers.
        self.trace.iter().any(|event| match event.what {
            TraceKind::Member(MemberEvent::Received {
                partition: of, offset: received, ..
            }) => {
                event.machine == client
                    && self.ms(event.at) == at_ms
                    && of == partition
                    && received == offset
            }
            _ => false,
        })
    }

    fn is_never_processed(&self, group: Name, partition: Name, record: u64) -> bool {
        let Some(members) = self.members(group) else { return false };
        if self.sent((partition, record)).is_none() || self.is_processed_on_target(&members, record)
        {
            return false;
        }

        let offsets: Vec<i64> = self.seen_at((partition, record)).collect();
        let mut done = self.trace.iter().filter_map(|event| processed(event, &members, partition));
        !done.any(|(offset, value)| match value {
            Some(value) => value == record,
            None => offsets.contains(&offset),
        })
    }

    /// The longest time for which data has queued on a link without a fault.
    fn longest_queue_ms(&self, from: Name, to: Name) -> Option<u128> {
        let holds = self.outcome.holds.iter();
        let queues =
            holds.filter(|(place, hold)| *place == (from, Some(to)) && hold.fault.is_none());
        queues.map(|(_, queue)| queue.longest.as_millis()).max()
    }

    /// Counts the sends whose partition and record key are wanted.
    fn count_sends(&self, is_wanted: impl Fn(Name, Option<&str>) -> bool) -> usize {
        let calls = self.outcome.history.iter().filter(|it| it.kind == EventType::Invoke);
        calls.flat_map(Operation::sends).filter(|send| is_wanted(send.key, send.record_key)).count()
    }

    /// Whether a member owned so many partitions at some moment of this millisecond.
    fn owns(&self, member: Name, count: usize, at_ms: u64) -> bool {
        let mut is_so = false;
        for (_, event) in self.rare_events().filter(|(_, event)| event.machine == member) {
            let has_count = match &event.what {
                TraceKind::Member(MemberEvent::Owns { partitions }) => partitions.len() == count,
                TraceKind::Member(MemberEvent::Ended { .. }) => false,
                _ => continue,
            };
            match self.ms(event.at).cmp(&at_ms) {
                Ordering::Less => is_so = has_count,
                Ordering::Equal => is_so |= has_count,
                Ordering::Greater => break,
            }
        }
        is_so && at_ms <= self.ms(self.outcome.ended_at)
    }

    /// Whether a wait that a client reports as lingering is plausible. The client must have sent a
    /// batch after each `linger.ms`, although a slow machine may take twice as long.
    fn may_linger(&self, client: Name, (from_ms, until_ms): (u64, u64)) -> bool {
        let Some(config) = self.workload(&client).and_then(Workload::producer_config) else {
            return false;
        };

        let own = self
            .trace
            .iter()
            .filter(|it| it.machine == client && (from_ms..until_ms).contains(&self.ms(it.at)));
        let sent = own.clone().filter(|it| matches!(it.what, TraceKind::BatchSent { .. })).count();
        // A batch can also fail before it is sent, and all its records then end at once.
        let failed =
            own.filter(|it| matches!(it.what, TraceKind::Failed { .. } | TraceKind::Resent { .. }));
        let failure_times: BTreeSet<Time> = failed.map(|event| event.at).collect();
        let batches = (sent + failure_times.len()) as u64 + 1;

        let are_enough =
            |batches: u64| until_ms - from_ms <= 2 * batches * config.linger.as_millis() as u64;
        Mark::BatchesFailUnsent.hit_if(are_enough(batches) && !are_enough(sent as u64 + 1));
        are_enough(batches)
    }

    fn is_period(&self, partition: Name, from_ms: u64, until_ms: u64) -> bool {
        from_ms <= until_ms
            && until_ms <= self.ms(self.outcome.ended_at)
            && self.has_partition(partition)
    }

    /// The operations of a machine that can have returned records.
    fn polls(&self, client: &str) -> impl Iterator<Item = Operation<'_>> {
        let process_of = |(_, event): (usize, &TraceEvent)| match event.what {
            TraceKind::Process { process } if *event.machine == *client => Some(process),
            _ => None,
        };
        let processes: FxHashSet<i64> = self.rare_events().filter_map(process_of).collect();
        self.outcome
            .history
            .iter()
            .filter(move |it| it.kind != EventType::Invoke && processes.contains(&it.process))
    }

    fn has_failed(&self, check: &str, detail: &str, demand: Option<&str>) -> bool {
        match CheckName::named(check) {
            Some(CheckName::Violation(rule)) => {
                demand == Some(rule.sentence())
                    && self
                        .outcome
                        .violations
                        .iter()
                        .any(|it| it.rule == rule && it.kind.to_string() == detail)
            }
            Some(CheckName::Anomaly(anomaly)) => {
                let cases = self
                    .anomalies
                    .get_or_init(|| Cow::Owned(check::analyze(&self.outcome.history)))
                    .evidence(anomaly);
                demand.is_none() && cases.iter().any(|case| case.to_string() == detail)
            }
            None => false,
        }
    }
}

fn is_send(event: &TraceEvent, partition: Name) -> bool {
    matches!(event.what, TraceKind::Sent { partition: of, .. } if of == partition)
}

fn is_ack(event: &TraceEvent, partition: Name) -> bool {
    matches!(event.what, TraceKind::Acked { partition: of, .. } if of == partition)
}

/// The offset and the value, if one of the members processes a record of the partition in this
/// event.
fn processed(event: &TraceEvent, members: &[Name], partition: Name) -> Option<(i64, Option<u64>)> {
    match event.what {
        TraceKind::Processed { partition: of, offset, value }
            if of == partition && members.contains(&event.machine) =>
        {
            Some((offset, value))
        }
        _ => None,
    }
}

/// Whether the parts of a ruling fit together. The statement does not name the harm, so the checker
/// is not asked.
fn is_ruling(verdict: Verdict, allowed_by: Option<&str>, help: Option<&str>) -> bool {
    let Some(name) = allowed_by else {
        return matches!(verdict, Verdict::Bug | Verdict::Unknown) && help.is_none();
    };

    let Ok(cause) = serde_json::from_value::<Cause>(name.into()) else { return false };
    let class = match cause.class() {
        Class::Settings => Verdict::Settings,
        Class::Operator => Verdict::Operator,
        Class::KnownDefect if crate::is_suspected(cause) => Verdict::SuspectedDefect,
        Class::KnownDefect => Verdict::KnownDefect,
        Class::Bug => Verdict::Bug,
    };
    class == verdict && cause.help().as_deref() == help
}
