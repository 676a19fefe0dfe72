//! The facts that are about one event. Most are checked by writing down what the event says, and
//! comparing that.

use faultline_checker::Mark;
use faultline_protocol::observe::{
    BatchInfo, BrokerEvent, ControllerEvent, GroupEvent, LogEvent, Observation, QuorumEvent,
    ShareStep, TransactionEvent,
};
use faultline_protocol::{BrokerId, ErrorName};
use faultline_scenario::ProcessAction;
use faultline_scenario::{Action, Affected, NetworkAction};
use faultline_statement::{Fact, MessageEffect, Replica, SendOutcome, Stop, TransactionAct};
use faultline_trace::{
    CommandEvent, MemberEvent, OperationError, Phase, TraceEvent, TraceKind, TransactionCall,
    broker_of,
};
use faultline_world::name::Name;
use itertools::Itertools as _;

use super::copies::covering;
use super::{Verifier, named_fault, same_items};
use crate::faults::fields_of_start;

/// The role in which a broker appends a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Appender {
    Leader,
    Follower,
}

impl Verifier<'_> {
    /// Whether the fact is true of `event`, which has the number `at`.
    pub(super) fn shows(&self, at: usize, event: &TraceEvent, fact: &Fact) -> bool {
        let is_here = |partition: &Name| event.what.partition() == Some(*partition);

        match (fact, &event.what) {
            (Fact::Held { partition, offset, epoch, holders }, _) => self
                .copies(*partition, *offset, *epoch)
                .is_some_and(|copies| copies.are_held(at, holders)),
            (Fact::CopyLost { partition, offset, epoch, how, holders }, _) => {
                self.copies(*partition, *offset, *epoch).is_some_and(|copies| {
                    copies.is_lost(at, event.machine, *how) && copies.are_held(at, holders)
                })
            }
            (&Fact::Lagging { partition, offset, follower, until_ms }, _) => {
                self.appended_by(event, partition, offset, Appender::Leader).is_some_and(|batch| {
                    self.is_in_sync(at, partition, follower)
                        && broker_of(&event.machine) != Some(follower)
                        && until_ms == self.copied_ms(at, follower, partition, offset, batch)
                })
            }
            (Fact::NotCommitted { group, partition, offset }, _) => {
                self.is_uncommitted(at, *group, *partition, *offset)
            }
            (
                Fact::Attempted { partition, record, broker, attempt },
                TraceKind::BatchSent { crc, broker: to, attempt: nth, .. },
            ) => {
                is_here(partition)
                    && (broker, attempt) == (to, nth)
                    && self.batch_has(at, event, *crc, *record)
            }
            (
                Fact::Retried { partition, record, error },
                TraceKind::BatchRetried { crc, error: got, .. },
            ) => {
                is_here(partition)
                    && *error == got.to_string()
                    && self.batch_has(at, event, *crc, *record)
            }
            (Fact::Idle { broker, idle_ms }, TraceKind::BatchSent { broker: to, .. }) => {
                broker == to && self.idle_ms(at, event, *to) == Some(*idle_ms)
            }
            (
                Fact::Appended { partition, record, offset, epoch },
                TraceKind::Observed(Observation::Log(
                    _,
                    LogEvent::Appended { as_leader: true, batches, .. },
                )),
            ) => {
                is_here(partition)
                    && covering(batches, *offset, *epoch).is_some_and(|batch| {
                        self.is_in_append(at, event.machine, batch, (*partition, *record), *offset)
                    })
            }
            (
                Fact::Replicated { partition, offset, epoch },
                TraceKind::Observed(Observation::Log(
                    _,
                    LogEvent::Appended { as_leader: false, batches, .. },
                )),
            ) => is_here(partition) && covering(batches, *offset, *epoch).is_some(),
            (
                Fact::TransactionOpen { partition, offset, until_ms },
                TraceKind::Observed(Observation::Log(
                    _,
                    LogEvent::Appended {
                        as_leader: true, batches, sequences: Some(sequences), ..
                    },
                )),
            ) => {
                is_here(partition)
                    && batches
                        .iter()
                        .any(|batch| (batch.base_offset.0..=batch.last_offset.0).contains(offset))
                    && self.is_transactional(sequences.producer_id)
                    && self.next_marker_ms(at, *partition, sequences.producer_id) == *until_ms
            }
            (_, TraceKind::FaultStarted { index, targets }) => {
                self.is_fault_start(at, *index, targets, fact)
            }
            (_, TraceKind::Observed(Observation::Controller(change))) => {
                self.is_change(at, change, fact)
            }
            (_, TraceKind::Member(step)) => is_true_of_member(fact, step),
            (_, TraceKind::Command(step)) => is_true_of_program(fact, step),
            (_, TraceKind::Mirror(step)) => super::mirror::says(*step, fact),
            _ => self.said_by(at, event).as_ref() == Some(fact),
        }
    }

    /// The time since the producer of an event last sent a batch to a broker.
    fn idle_ms(&self, at: usize, event: &TraceEvent, to: BrokerId) -> Option<u64> {
        let previous = self.before(at).rfind(|earlier| {
            earlier.machine == event.machine
                && matches!(earlier.what, TraceKind::BatchSent { broker, .. } if broker == to)
        })?;
        Some(self.ms(event.at) - self.ms(previous.at))
    }

    /// Whether a fact describes the fault with this index, which starts at the event `at`.
    fn is_fault_start(&self, at: usize, index: usize, targets: &[String], fact: &Fact) -> bool {
        let Fact::Fault { fault, action, machines, until_ms } = fact else { return false };

        let pinned = self.outcome.pinned.get(&index);
        let has_turns = pinned.is_some_and(|pinned| pinned.action.roll().is_some());
        let mut later = self.rare_events().skip_while(|(number, _)| *number <= at);
        let end = later.find(|(_, event)| match &event.what {
            TraceKind::FaultEnded { index: ended, targets: of_end } => {
                *ended == index && (!has_turns || of_end == targets)
            }
            _ => false,
        });
        let start_ms = self.ms(self.trace[at].at);
        let mut end_ms = end.map(|(_, end)| self.ms(end.at)).filter(|end_ms| *end_ms != start_ms);

        let hits_client = self.variant.workloads.iter().any(|it| targets.contains(it.name()));
        let stops = [ProcessAction::Crash, ProcessAction::ControlledShutdown].map(Into::into);
        if let Some(stop) = pinned.filter(|it| stops.contains(&it.action))
            && stop.duration.is_none()
            && hits_client
        {
            end_ms = None;
        }

        let is_hit = |machine: &serde_json::Value| {
            let mut hit = targets.iter().filter_map(|target| target.split(':').next());
            targets.is_empty() || hit.any(|name| machine == name)
        };
        let mut named =
            ["from", "to"].into_iter().filter_map(|side| action[side].as_array()).flatten();

        let written = self.variant.faults.get(index);
        *fault == index + 1
            && pinned.is_some_and(|pinned| fields_of_start(pinned, written, machines) == *action)
            && named.all(is_hit)
            && same_items(machines, targets.iter().sorted().dedup())
            && end_ms == *until_ms
    }

    /// The name under which a client reports an error.
    fn error_name(&self, client: &str, error: OperationError) -> String {
        if error == OperationError::TIMEOUT
            && let Some(name) = self.workload(client).and_then(|it| it.client()?.timeout_error())
        {
            return name.to_owned();
        }
        error.to_string()
    }

    /// The only fact of an event that has just one.
    fn said_by(&self, at: usize, event: &TraceEvent) -> Option<Fact> {
        let ended = |partition, record, outcome, error: Option<OperationError>| {
            let error = error.map(|error| self.error_name(&event.machine, error));
            Fact::SendEnded { partition, record, outcome, error }
        };

        Some(match event.what {
            TraceKind::Sent { partition, value } => {
                Fact::Sent { partition, record: value, is_resend: false }
            }
            TraceKind::Send(faultline_trace::SendEvent::Resumed { from, reached }) => {
                Fact::Resumed { from, reached }
            }
            TraceKind::Resent { partition, value } => {
                Fact::Sent { partition, record: value, is_resend: true }
            }
            TraceKind::Acked { partition, value, .. } => {
                ended(partition, value, SendOutcome::Acked, None)
            }
            TraceKind::Failed { partition, value, error } => {
                ended(partition, value, SendOutcome::Failed, Some(error))
            }
            TraceKind::Unknown { partition, value, error: OperationError::NotAwaited } => {
                ended(partition, value, SendOutcome::NotAwaited, None)
            }
            TraceKind::Unknown { partition, value, error } => {
                ended(partition, value, SendOutcome::Unknown, Some(error))
            }
            TraceKind::FaultHit { index, from, to, .. } => {
                let (effect, name) = effect_of(&self.variant.faults.get(index)?.action)?;
                Fact::MessageHit { fault: index + 1, effect, name, from, to }
            }
            TraceKind::Stopped { power_lost } => {
                let how = if !power_lost {
                    Stop::Killed
                } else if self.replaces_disk(event) {
                    Stop::DiskReplaced
                } else if self.is_ephemeral(event.machine) {
                    Stop::EphemeralDisk
                } else {
                    Stop::PowerLoss
                };
                Fact::Stopped { how, fault: named_fault(event) }
            }
            TraceKind::Started => {
                let is_healed = self
                    .before(at)
                    .any(|earlier| matches!(earlier.what, TraceKind::Phase(Phase::Healed)));
                Fact::Started { is_healing: is_healed }
            }
            TraceKind::Decided { reason, broker } => Fact::Decided { reason, broker },
            TraceKind::Processed { partition, offset, .. } => Fact::Processed { partition, offset },
            TraceKind::Committed { partition, offset } => Fact::Committed { partition, offset },
            TraceKind::PositionReset { partition, from, to, reason } => {
                Fact::PositionReset { partition, from, to, reason }
            }
            TraceKind::OffsetReset { group, partition, offset } => {
                Fact::OffsetReset { group, partition, offset }
            }
            TraceKind::ReadFailed { ref error, .. } => Fact::ReadFailed { error: error.clone() },
            TraceKind::Transaction { id, call } => {
                let call = match call {
                    TransactionCall::Begin => TransactionAct::Begin,
                    TransactionCall::Commit => TransactionAct::Commit,
                    TransactionCall::Abort => TransactionAct::Abort,
                    TransactionCall::SendOffsets | TransactionCall::CommitSent => return None,
                };
                Fact::TransactionCall { id, call }
            }
            TraceKind::Observed(ref observation) => self.said_by_broker(event, observation)?,
            _ => return None,
        })
    }

    fn said_by_broker(&self, event: &TraceEvent, observation: &Observation) -> Option<Fact> {
        Some(match *observation {
            Observation::Broker(BrokerEvent::CleanShutdown) => {
                Fact::Stopped { how: Stop::Clean, fault: named_fault(event) }
            }
            Observation::Broker(BrokerEvent::LogDirFailed { is_full, ref largest, .. }) => {
                let (topic, partitions, kilobytes) = match largest {
                    Some(it) => {
                        (Some(it.topic.clone()), Some(it.partitions), Some(it.bytes / 1_000))
                    }
                    None => (None, None, None),
                };
                let halts = self.variant.cluster.log_dirs.len() <= 1;
                let kept = largest.as_ref().map(|it| it.kept);
                Fact::LogDirFailed { is_full, halts, topic, partitions, kilobytes, kept }
            }
            Observation::Broker(BrokerEvent::Recovering { needs_ms }) => {
                Fact::Recovering { needs_ms }
            }
            Observation::Broker(BrokerEvent::TopicRejected {
                ref topic,
                replicas,
                brokers,
                ..
            }) => Fact::TopicRejected { topic: topic.clone(), replicas, brokers },
            Observation::Quorum(QuorumEvent::Elected { .. }) => Fact::ControllerElected,
            Observation::Limit(ref applied) => Fact::Limit {
                limit: applied.limit,
                setting: applied.limit.setting().to_owned(),
                value: applied.value,
                partition: event.what.partition(),
                about: applied.about,
            },
            Observation::Log(partition, LogEvent::StartMoved { to, reason, .. }) => {
                Fact::LogStartMoved { partition: partition.name, offset: to.0, reason }
            }
            Observation::Share(partition, ref event)
                if let ShareStep::Loaded { start, by, .. } = event.step =>
            {
                Fact::Placed { partition: partition.name, offset: start.0, by, is_shared: true }
            }
            Observation::Group(
                ref group,
                GroupEvent::OffsetLowered { partition, offset, before },
            ) => Fact::CommitRemoved {
                group: Name::of(group),
                partition: partition.name,
                offset: before.0,
                lower: Some(offset.0),
            },
            Observation::Group(ref group, GroupEvent::OffsetExpired { partition, offset, .. }) => {
                Fact::CommitRemoved {
                    group: Name::of(group),
                    partition: partition.name,
                    offset: offset.0,
                    lower: None,
                }
            }
            Observation::Group(ref group, GroupEvent::Rebalance { ref client, reason }) => {
                Fact::Rebalanced {
                    group: Name::of(group),
                    client: client.clone(),
                    reason,
                    is_removal: false,
                }
            }
            Observation::Group(ref group, GroupEvent::Removed { ref client, reason }) => {
                Fact::Rebalanced {
                    group: Name::of(group),
                    client: client.clone(),
                    reason,
                    is_removal: true,
                }
            }
            Observation::Transaction(ref id, TransactionEvent::Decided { is_commit, by }) => {
                Fact::TransactionDecided { id: Name::of(id), is_commit, by }
            }
            _ => return None,
        })
    }

    /// Whether a fact describes the controller's change of a partition at the event `at`.
    fn is_change(&self, at: usize, change: &ControllerEvent, fact: &Fact) -> bool {
        if let ControllerEvent::PartitionDeleted { partition, .. } = change {
            return *fact == Fact::TopicDeleted { partition: partition.name };
        }

        let ControllerEvent::PartitionChanged {
            partition: of,
            leader,
            leader_epoch,
            isr,
            replicas,
            unclean,
            ..
        } = change
        else {
            return false;
        };

        let leader_in =
            |earlier: &TraceEvent| match earlier.what {
                TraceKind::Observed(Observation::Controller(
                    ControllerEvent::PartitionChanged { partition, leader, .. },
                )) if partition == *of => Some(leader),
                _ => None,
            };

        match fact {
            Fact::Isr { partition, isr: in_sync, replicas: all } => {
                *partition == of.name && same_items(in_sync, isr) && same_items(all, replicas)
            }
            Fact::Layout { partition, leader: named, copies, isr: in_sync } => {
                let racks = &self.variant.cluster.racks;
                let has_its_rack = |copy: &Replica| {
                    copy.rack.as_ref() == racks.get((copy.broker.0 as usize).wrapping_sub(1))
                };
                *partition == of.name
                    && named.unwrap_or(BrokerId::NONE) == *leader
                    && copies.iter().map(|copy| &copy.broker).eq(replicas)
                    && copies.iter().all(has_its_rack)
                    && same_items(in_sync.as_ref().unwrap_or(replicas), isr)
            }
            Fact::Leaderless { partition, replicas: all } => {
                *partition == of.name && *leader == BrokerId::NONE && same_items(all, replicas)
            }
            _ => {
                let election = Fact::Elected {
                    partition: of.name,
                    leader: *leader,
                    epoch: leader_epoch.0,
                    is_unclean: *unclean,
                };
                *fact == election
                    && *leader != BrokerId::NONE
                    && self.before(at).rev().find_map(leader_in) != Some(*leader)
            }
        }
    }

    fn is_uncommitted(&self, at: usize, group: Name, partition: Name, offset: i64) -> bool {
        let Some(members) = self.members(group) else { return false };
        let is_beyond = |event: &TraceEvent| match event.what {
            TraceKind::Committed { partition: of, offset: next }
            | TraceKind::Command(CommandEvent::Committed { partition: of, offset: next }) => {
                of == partition && next > offset && members.contains(&event.machine)
            }
            _ => false,
        };

        // The fact would be true of any offset beyond the log, and would say nothing.
        let has_offset = self
            .appends(partition)
            .any(|(_, _, batch)| (0..=batch.last_offset.0 + 1).contains(&offset));
        has_offset && !self.before(at).any(is_beyond)
    }

    /// The time at which a follower copies the batch that a leader has appended at the event `at`.
    fn copied_ms(
        &self,
        at: usize,
        follower: BrokerId,
        partition: Name,
        offset: i64,
        batch: BatchInfo,
    ) -> Option<u64> {
        for event in self.after(at).filter(|it| broker_of(&it.machine) == Some(follower)) {
            let Some(copy) = self.appended_by(event, partition, offset, Appender::Follower) else {
                continue;
            };

            // Leaders of two epochs may append different batches at one offset.
            if copy.leader_epoch == batch.leader_epoch {
                Mark::FollowerCopiesCompactedBatch.hit_if(copy.crc != batch.crc);
                return Some(self.ms(event.at));
            }
            Mark::FollowerCopiesOtherEpoch.hit();
        }
        None
    }

    /// The batch at `offset` that the event appends, as the leader or as a follower.
    fn appended_by(
        &self,
        event: &TraceEvent,
        partition: Name,
        offset: i64,
        appender: Appender,
    ) -> Option<BatchInfo> {
        let TraceKind::Observed(Observation::Log(
            of,
            LogEvent::Appended { as_leader, batches, .. },
        )) = &event.what
        else {
            return None;
        };
        if of.name != partition || *as_leader != (appender == Appender::Leader) {
            return None;
        }
        batches.iter().find(|it| (it.base_offset.0..=it.last_offset.0).contains(&offset)).copied()
    }

    fn is_in_sync(&self, at: usize, of: Name, broker: BrokerId) -> bool {
        let state =
            self.before(at).rev().find_map(|event| match &event.what {
                TraceKind::Observed(Observation::Controller(
                    ControllerEvent::PartitionChanged { partition, isr, .. },
                )) if partition.name == of => Some(isr),
                _ => None,
            });
        state.is_some_and(|isr| isr.contains(&broker))
    }

    fn is_transactional(&self, producer: i64) -> bool {
        self.trace.iter().any(|event| match event.what {
            TraceKind::Observed(Observation::Transaction(
                _,
                TransactionEvent::Initialized { producer_id, .. }
                | TransactionEvent::Added { producer_id, .. },
            )) => producer_id == producer,
            _ => false,
        })
    }

    fn next_marker_ms(&self, at: usize, partition: Name, producer: i64) -> Option<u64> {
        self.after(at).find_map(|event| match event.what {
            TraceKind::Observed(Observation::Log(
                of,
                LogEvent::TransactionEnded { producer_id, .. },
            )) if of.name == partition && producer_id == producer => Some(self.ms(event.at)),
            _ => None,
        })
    }
}

fn effect_of(action: &Action) -> Option<(MessageEffect, String)> {
    if let Some(rejection) = action.rejection() {
        return Some((MessageEffect::Rejected, ErrorName(rejection.error).to_string()));
    }

    let Affected::Messages(messages) = action.subject() else { return None };
    let is_delay = matches!(action, Action::Network(NetworkAction::DelayMessage { .. }));
    let effect = if is_delay { MessageEffect::Delayed } else { MessageEffect::Dropped };
    Some((effect, messages.request.0.clone()))
}

fn is_true_of_member(fact: &Fact, step: &MemberEvent) -> bool {
    match (fact, step) {
        (
            Fact::Placed { partition, offset, by, is_shared },
            MemberEvent::Placed { partition: of, offset: at, by: placement },
        ) => !is_shared && (partition, offset, by) == (of, at, placement),
        (Fact::PollOverdue, MemberEvent::PollOverdue) => true,
        (
            Fact::CommitFailed { error },
            MemberEvent::CommitFailed { error: got } | MemberEvent::NotAcknowledged { error: got },
        ) => *error == got.to_string(),
        (
            Fact::ProcessingFailed { partition, offset, attempt, then },
            MemberEvent::ProcessingFailed { partition: of, offset: at, attempt: nth, then: next },
        ) => (partition, offset, attempt, then) == (of, at, nth, next),
        (Fact::MemberEnded { closed }, MemberEvent::Ended { closed: was_closed, .. }) => {
            closed == was_closed
        }
        _ => false,
    }
}

/// An act has the name of its event, so this compares the names and needs no table of acts.
fn is_true_of_program(fact: &Fact, step: &CommandEvent) -> bool {
    let (act, partition, number) = match (fact, step) {
        (Fact::Program { act, partition, number }, _) => (act, *partition, *number),
        (
            Fact::Committed { partition, offset },
            CommandEvent::Committed { partition: of, offset: at },
        ) => return (partition, offset) == (of, at),
        _ => return false,
    };

    let described = format!("{step:?}");
    let has_name = described.split(' ').next() == Some(&format!("{act:?}"));
    let has_details = match *step {
        CommandEvent::Began { partition: of, offset }
        | CommandEvent::AskedToCommit { partition: of, offset }
        | CommandEvent::Fetched { partition: of, first: offset, .. }
        | CommandEvent::AskedToAccept { partition: of, first: offset, .. } => {
            partition == Some(of) && number == Some(offset)
        }
        CommandEvent::Exited { code } => partition.is_none() && number == Some(code.into()),
        CommandEvent::Stamped { age_ms, .. } => {
            partition.is_none() && number == age_ms.try_into().ok()
        }
        _ => partition.is_none() && number.is_none(),
    };
    has_name && has_details
}
