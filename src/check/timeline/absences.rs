//! When a fault has frozen or isolated a member of a stage, while another one of its group ran.
//!
//! To its group, such a member is like a crashed one. Its input waits until it returns or is
//! replaced, which the metrics of the group measure. Its own send would wait for the whole fault,
//! and says nothing about the partition that it was for.

use std::ops::Range;

use faultline_scenario::{Action, NetworkAction, ProcessAction, Variant, Workload};
use faultline_trace::{MemberEvent, SUPERVISOR, TraceEvent, TraceKind};
use faultline_world::name::Name;

use crate::Moment;

const PAUSE: Action = Action::Process(ProcessAction::Pause);
const RESUME: Action = Action::Process(ProcessAction::Resume);
const ISOLATE: Action = Action::Network(NetworkAction::Isolate);

#[derive(Default)]
pub(crate) struct Absences {
    /// The action of each fault, by its index.
    actions: Vec<Action>,
    members: Vec<Member>,
}

#[derive(Default)]
struct Member {
    name: String,
    group: String,
    has_process: bool,
    /// The faults that freeze or isolate it now.
    holds: Vec<usize>,
    absent_since: Option<Moment>,
    absences: Vec<Range<Moment>>,
}

impl Absences {
    pub fn new(variant: &Variant) -> Absences {
        let member = |client: &Workload| {
            let group = client.membership()?.group.clone();
            Some(Member { name: client.name.clone(), group, ..Member::default() })
        };
        let stages = variant.workloads.iter().filter(|client| client.output().is_some());
        Absences {
            actions: variant.faults.iter().map(|fault| fault.action.clone()).collect(),
            members: stages.filter_map(member).collect(),
        }
    }

    pub fn apply(&mut self, now: Moment, event: &TraceEvent) {
        use TraceKind::{FaultEnded, FaultStarted, Process};
        let is_change = match event.what {
            FaultStarted { .. } | FaultEnded { .. } => *event.machine == *SUPERVISOR,
            Process { .. } | TraceKind::Member(MemberEvent::Ended { .. }) => true,
            _ => false,
        };
        if !is_change {
            return;
        }

        for member in &mut self.members {
            member.apply(event, &self.actions);
        }

        let at_work = self.members.iter().filter(|it| it.has_process && it.holds.is_empty());
        let working_groups = Vec::from_iter(at_work.map(|member| member.group.clone()));
        for member in &mut self.members {
            if !member.holds.is_empty() && working_groups.contains(&member.group) {
                member.absent_since.get_or_insert(now);
            } else if let Some(since) = member.absent_since.take() {
                member.absences.push(since..now);
            }
        }
    }

    /// The absences of a producer up to `now`.
    pub fn of(&self, producer: Name, now: Moment) -> Vec<Range<Moment>> {
        let Some(member) = self.members.iter().find(|it| *it.name == *producer) else {
            return Vec::new();
        };
        member.absences.iter().cloned().chain(member.absent_since.map(|from| from..now)).collect()
    }
}

impl Member {
    fn apply(&mut self, event: &TraceEvent, actions: &[Action]) {
        let is_own = *event.machine == *self.name;
        let outlasts_waking = |fault: &usize| actions[*fault] != PAUSE;

        match &event.what {
            TraceKind::FaultStarted { index, targets } if targets.contains(&self.name) => {
                if actions[*index] == RESUME {
                    self.holds.retain(outlasts_waking);
                } else if [PAUSE, ISOLATE].contains(&actions[*index]) {
                    self.holds.push(*index);
                }
            }
            TraceKind::FaultEnded { index, .. } => self.holds.retain(|fault| fault != index),
            TraceKind::Process { .. } if is_own => {
                self.has_process = true;
                self.holds.retain(outlasts_waking);
            }
            TraceKind::Member(MemberEvent::Ended { .. }) if is_own => self.has_process = false,
            _ => {}
        }
    }
}
