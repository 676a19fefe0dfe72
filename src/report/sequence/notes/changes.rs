//! Finds the changes of roles, ISRs, log ends and owners that a diagram shows beside its
//! explanation.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_explanation::{fact_of, faults};
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{
    ControllerEvent, DeliveryEnd, LogEvent, Observation, ReplicaEvent, ShareStep,
};
use faultline_protocol::reasons::DecisionReason;
use faultline_statement::{Anchor, Fact, Role, Statement};
use faultline_trace::{MemberEvent, TraceEvent, TraceKind, broker_of};
use faultline_world::name::Name;
use kafka_protocol::messages::ApiKey::{Fetch, Produce, ShareFetch};
use serde_json::json;

use super::{EVENTS_MIN, Scope};
use crate::{Arrow, LATE, Note, Text};

/// The most changes that are drawn. Those nearest to the harm are kept.
const CHANGES_MAX: usize = 9;
/// The machines on one side of a fault get their changes drawn, unless there are more than this.
const SIDE_MACHINES_MAX: usize = 3;

/// A change is a fact if explanations have one for it, and otherwise a text of diagrams.
enum Change {
    Fact(Fact),
    Text(Text),
}

impl Scope<'_> {
    /// The changes on the machines of the explanation and of its faults, except those that the
    /// explanation already tells.
    pub(super) fn find_changes(&self) -> Vec<(Note, Option<Statement>)> {
        let mut involved = self.machines();
        let hit =
            self.faults.iter().flat_map(|fault| faults::sides(&self.capture.faults[&fault.index]));
        involved.extend(
            hit.filter(|side| side.len() <= SIDE_MACHINES_MAX).flatten().map(|it| Name::of(&it)),
        );
        let has_brokers = involved.iter().any(|it| broker_of(it).is_some());
        let told =
            BTreeSet::from_iter(self.statements.iter().filter_map(|it| Some(it.anchor?.event)));

        let mut all = Vec::new();
        let mut before = Before::default();
        for (number, event) in self.events() {
            let Some(change) = before.apply(self, event) else { continue };
            let is_near = involved.contains(&event.machine)
                || match event.what {
                    TraceKind::Observed(Observation::Controller(_)) => has_brokers,
                    TraceKind::Observed(Observation::Share(..))
                    | TraceKind::Member(MemberEvent::Placed { .. }) => !self.explanation.is_loss(),
                    _ => false,
                };
            let is_wanted = self.is_in_period(event) && (is_near || self.is_thin());
            if !is_wanted || told.contains(&(number + 1)) {
                continue;
            }

            let at = self.time(event);
            let (text, statement) = match change {
                Change::Text(text) => (text, None),
                Change::Fact(fact) => {
                    let ns = at.as_nanos() as u64;
                    let machine = event.machine;
                    let anchor = Some(Anchor { event: number + 1, ns, machine });
                    let statement = Statement { fact, role: Role::Note, anchor };
                    (Text::Statement(Box::new(statement.clone())), Some(statement))
                }
            };
            let machines = vec![event.machine];
            all.push((Note::step(at, machines, number, text), statement));
        }

        self.keep_nearest(&mut all);
        all
    }

    /// For each response about records, the last change of its sender's role since the diagram's
    /// `begin`. The head of a lane has only the first role, so without these a follower would seem
    /// to act as a leader.
    pub(super) fn roles_behind(&self, arrows: &[Arrow], begin: Duration) -> Vec<Note> {
        use ReplicaEvent::{BecameFollower, BecameLeader};

        let mut roles = Vec::new();
        let mut before = Before::default();
        for (number, event) in self.events() {
            let change = before.apply(self, event);
            if let Some(Change::Text(text)) = change
                && let TraceKind::Observed(Observation::Replica(_, step)) = &event.what
                && matches!(step, BecameLeader { .. } | BecameFollower { .. })
                && self.time(event) > begin
            {
                roles.push(Note::step(self.time(event), vec![event.machine], number, text));
            }
        }

        let responses = arrows
            .iter()
            .filter(|arrow| !arrow.is_request && matches!(arrow.api, Produce | Fetch | ShareFetch));
        let role_of = |arrow: &Arrow| {
            roles.iter().rfind(|role| role.machines == [arrow.from] && role.at <= arrow.sent)
        };
        responses.filter_map(role_of).cloned().collect()
    }

    fn is_in_period(&self, event: &TraceEvent) -> bool {
        // A broker takes its role a moment after the controller's decision.
        let is_role = matches!(event.what, TraceKind::Observed(Observation::Replica(..)));
        let end = if is_role { self.end + LATE } else { self.end };
        let at = self.time(event);
        !at.is_zero() && (self.begin..=end).contains(&at)
    }

    /// Keeps the changes that are nearest to the harm.
    fn keep_nearest(&self, changes: &mut Vec<(Note, Option<Statement>)>) {
        changes.sort_by_key(|(note, _)| note.at.abs_diff(self.harm));

        // Of equal ends of transactions and of equal failed commits, one is enough.
        let mut seen = Vec::new();
        changes.retain(|(note, _)| {
            let Some(fact @ (Fact::TransactionDecided { .. } | Fact::CommitFailed { .. })) =
                note.fact()
            else {
                return true;
            };
            let own = (note.machines.clone(), fact.clone());
            let is_new = !seen.contains(&own);
            seen.push(own);
            is_new
        });

        changes.truncate(if self.is_thin() { CHANGES_MAX + EVENTS_MIN } else { CHANGES_MAX });
    }

    /// Whether the explanation is about the part of Kafka in which an event happens: its clients'
    /// coordinators, or else its logs.
    fn is_about(&self, event: &TraceEvent) -> bool {
        let has_records = self.statements.iter().any(|it| {
            matches!(it.fact, Fact::Appended { .. } | Fact::Attempted { .. } | Fact::NoAcks { .. })
        });
        has_records == matches!(event.what, TraceKind::Decided { .. })
    }
}

/// What earlier events have said, so that only changes are shown.
#[derive(Default)]
struct Before<'a> {
    /// The leader and the ISR, as the controller has decided them.
    state: Option<(BrokerId, &'a [BrokerId])>,
    /// The machines that lead the partition or own it, in their own view.
    holders: BTreeSet<Name>,
    /// The replicas for which the last leader has waited.
    awaited: &'a [BrokerId],
}

impl<'a> Before<'a> {
    /// Applies the next event, and returns the change that it makes.
    fn apply(&mut self, scope: &Scope<'_>, event: &'a TraceEvent) -> Option<Change> {
        use Observation::{Controller, Group, Log, Replica, Share};
        let partition = scope.partition;
        if event.what.partition().is_some_and(|it| it != partition) && !partition.is_empty() {
            return None;
        }

        match &event.what {
            TraceKind::Observed(Controller(ControllerEvent::PartitionChanged {
                partition: of,
                leader,
                leader_epoch,
                isr,
                replicas,
                unclean,
                ..
            })) if of.name == partition => {
                let leader = *leader;
                let replicas = replicas.clone();
                let (old_leader, old_isr) = self.state.replace((leader, isr))?;
                if leader == old_leader && isr == old_isr {
                    return None;
                }

                Some(Change::Fact(if leader == old_leader {
                    Fact::Isr { partition, isr: isr.clone(), replicas }
                } else if leader == BrokerId::NONE {
                    Fact::Leaderless { partition, replicas }
                } else {
                    Fact::Elected { partition, leader, epoch: leader_epoch.0, is_unclean: *unclean }
                }))
            }
            TraceKind::Observed(Replica(of, step)) if of.name == partition => {
                self.apply_of_replica(event.machine, step)
            }
            TraceKind::Observed(Log(of, step)) if of.name == partition => match step {
                LogEvent::Loaded { log_end, .. } => say("note-loads", json!({ "end": log_end })),
                LogEvent::Truncated { from, to, .. } if from != to => {
                    say("note-truncates", json!({ "before": from, "end": to }))
                }
                _ => None,
            },
            TraceKind::Observed(Share(_, share))
                if let ShareStep::Changed { by: DeliveryEnd::LockExpired, batches, .. } =
                    &share.step =>
            {
                let first = scope.explanation.same_fate.offsets.first().map(|it| it.0);
                let offset = scope.explanation.offset.or(first).unwrap_or(batches.first()?.first.0);
                let own = batches.iter().find(|it| (it.first.0..=it.last.0).contains(&offset))?;
                say("note-lock-expires", json!({ "offset": offset, "n": own.delivery_count }))
            }
            TraceKind::Member(MemberEvent::Owns { partitions }) if !partition.is_empty() => {
                let owns = partitions.contains(&partition);
                let has_changed = if owns {
                    self.holders.insert(event.machine)
                } else {
                    self.holders.remove(&event.machine)
                };
                if !has_changed {
                    return None;
                }
                say("note-owns", json!({ "partition": partition, "owns": owns }))
            }
            TraceKind::Member(MemberEvent::Owns { partitions }) => {
                say("note-owns-all", json!({ "partitions": partitions }))
            }
            TraceKind::Stopped { .. } => {
                self.holders.remove(&event.machine);
                None
            }
            TraceKind::Started => Some(Change::Fact(Fact::Started { is_healing: false })),
            TraceKind::Observed(Share(..)) | TraceKind::PositionReset { .. } => {
                fact_of(event).map(Change::Fact)
            }
            TraceKind::Member(
                MemberEvent::CommitFailed { .. }
                | MemberEvent::PollOverdue
                | MemberEvent::Placed { .. },
            ) if !scope.explanation.is_loss() && !partition.is_empty() => {
                fact_of(event).map(Change::Fact)
            }
            // The note on the new ISR says more.
            TraceKind::Decided { reason: DecisionReason::IsrRequest, .. } => None,
            TraceKind::Observed(Group(..) | Observation::Transaction(..))
            | TraceKind::Decided { .. }
            | TraceKind::Member(_)
                if scope.is_thin() && scope.is_about(event) =>
            {
                fact_of(event).map(Change::Fact)
            }
            _ => None,
        }
    }

    fn apply_of_replica(&mut self, machine: Name, event: &'a ReplicaEvent) -> Option<Change> {
        match event {
            ReplicaEvent::BecameLeader { leader_epoch, log_end, isr } => {
                self.awaited = isr;
                let is_new_leader = self.holders.insert(machine);
                if is_new_leader {
                    return say("note-leads", json!({ "epoch": leader_epoch, "end": log_end }));
                }
            }
            ReplicaEvent::BecameFollower { log_end, .. } => {
                let was_leader = self.holders.remove(&machine);
                if was_leader {
                    return say("note-follows", json!({ "end": log_end }));
                }
            }
            ReplicaEvent::IsrView { maximal_isr, .. } => {
                let has_shrunk = self.awaited.iter().any(|broker| !maximal_isr.contains(broker));
                self.awaited = maximal_isr;
                if has_shrunk {
                    return say("note-awaits", json!({ "isr": maximal_isr }));
                }
            }
            _ => {}
        }
        None
    }
}

fn say(message: &'static str, fields: serde_json::Value) -> Option<Change> {
    Some(Change::Text(Text::Message(message, fields)))
}
