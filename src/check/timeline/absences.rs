//! When a fault has frozen or isolated a member of a stage whose group can go on without it.
//!
//! The group replaces such a member as it does a crashed one. Its input waits meanwhile, which the
//! metrics of the group measure. Its own send says nothing about the partition that it was for.

use std::time::Duration;

use faultline_scenario::{Action, NetworkAction, ProcessAction, Variant, Workload};
use faultline_trace::{SUPERVISOR, TraceEvent, TraceKind};
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

use crate::Moment;

const PAUSE: Action = Action::Process(ProcessAction::Pause);
const RESUME: Action = Action::Process(ProcessAction::Resume);
const ISOLATE: Action = Action::Network(NetworkAction::Isolate);

#[derive(Default)]
pub(crate) struct Absences {
    /// The action of each fault, by its index.
    actions: Vec<Action>,
    members: FxHashMap<Name, Member>,
}

struct Member {
    peers: Vec<String>,
    /// In the order of their starts.
    absences: Vec<Absence>,
}

struct Absence {
    fault: usize,
    is_frozen: bool,
    from: Moment,
    until: Option<Moment>,
}

impl Absences {
    pub fn new(variant: &Variant) -> Absences {
        let member = |own: &Workload| {
            let peers = variant.peers_of(own).map(|peer| peer.name.clone()).collect();
            (Name::of(&own.name), Member { peers, absences: Vec::new() })
        };
        let stages = variant.workloads.iter().filter(|client| client.output().is_some());
        Absences {
            actions: variant.faults.iter().map(|fault| fault.action.clone()).collect(),
            members: stages.map(member).collect(),
        }
    }

    pub fn apply(&mut self, now: Moment, event: &TraceEvent) {
        match &event.what {
            TraceKind::FaultStarted { index, targets } if *event.machine == *SUPERVISOR => {
                self.start_fault(now, *index, targets)
            }
            TraceKind::FaultEnded { index, .. } => {
                for member in self.members.values_mut() {
                    member.end(now, |absence| absence.fault == *index);
                }
            }
            TraceKind::Process { .. } if let Some(new) = self.members.get_mut(&event.machine) => {
                new.end(now, |absence| absence.is_frozen)
            }
            _ => {}
        }
    }

    fn start_fault(&mut self, now: Moment, fault: usize, targets: &[String]) {
        for target in targets {
            let Some(member) = self.members.get_mut(&Name::of(target)) else { continue };
            let is_replaced = member.peers.iter().any(|peer| !targets.contains(peer));

            let action = &self.actions[fault];
            if *action == RESUME {
                member.end(now, |absence| absence.is_frozen);
            } else if is_replaced && [PAUSE, ISOLATE].contains(action) {
                let is_frozen = *action == PAUSE;
                member.absences.push(Absence { fault, is_frozen, from: now, until: None });
            }
        }
    }

    /// The moment from which a producer's wait counts, or `None` if it is still absent. A wait
    /// that has lasted beyond a `limit` when its member is hit is an outage already, and continues.
    pub fn counted_from(&self, producer: Name, from: Moment, limit: Duration) -> Option<Moment> {
        let mut absences = self.members.get(&producer).into_iter().flat_map(|it| &it.absences);
        absences.try_fold(from, |from, absence| {
            let is_outage = absence.from.since(from) > limit;
            if is_outage { Some(from) } else { Some(from.max(absence.until?)) }
        })
    }
}

impl Member {
    fn end(&mut self, now: Moment, is_over: impl Fn(&Absence) -> bool) {
        for absence in self.absences.iter_mut().filter(|absence| is_over(absence)) {
            absence.until.get_or_insert(now);
        }
    }
}
