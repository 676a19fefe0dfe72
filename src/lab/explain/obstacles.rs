//! The periods in which a machine was down, or a fault held up a machine or a link.

use std::time::Duration;

use faultline_judge::RunOutcome;
use faultline_protocol::observe::{BrokerEvent, ControllerEvent, Observation};
use faultline_scenario::{Action, DiskAction, MIRROR, NetworkAction, ProcessAction, Variant};
use faultline_trace::{MirrorEvent, Trace, TraceEvent, TraceKind, broker_of};
use faultline_world::Time;
use faultline_world::name::Name;
use faultline_world::sim::DiskFault;

use crate::run::{Period, Run};

/// A client backs off for up to this long after a failed request, by default.
const BACKOFF: Duration = Duration::from_secs(1);

/// A wait is put down to at most so many delays in a row. That allows for a few attempts of a few
/// round trips each.
const DELAYS_MAX: u32 = 40;
/// The same for outages. Each makes an attempt fail, so there can be more of them.
const OUTAGES_MAX: u32 = 200;

/// Something that holds up messages.
pub(crate) struct Obstacle {
    /// The stop, the start of the fault, or its hit.
    pub event: usize,
    pub period: Period,
    pub effect: Effect,
    machine: Name,
    /// The other end, if only one link is affected.
    peer: Option<Name>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    /// The process is down, or its connection was closed.
    Breaks,
    /// Nothing gets through.
    Blocks,
    /// Each packet, event or call got through, after at most this time.
    Slows(Duration),
}

/// A part of a wait in which something was held up.
#[derive(Clone, Copy)]
pub(crate) struct Share {
    pub part: Period,
    /// The longest single delay, or `None` if nothing got through.
    pub step: Option<Duration>,
}

impl Share {
    /// Many tiny delays do not add up to a wait, because the client gets each response in time.
    pub fn counts_in(self, wait: Period) -> bool {
        self.step.map_or(self.part.length() * OUTAGES_MAX, |step| step * DELAYS_MAX)
            >= wait.length()
    }
}

impl From<Period> for Share {
    fn from(part: Period) -> Share {
        Share { part, step: None }
    }
}

impl Obstacle {
    /// The part of a period for which it held something up.
    pub fn share(&self, period: Period) -> Option<Share> {
        let part = self.period.within(period)?;
        Some(Share {
            part,
            step: if let Effect::Slows(longest) = self.effect {
                Some(longest.min(part.length()))
            } else {
                None
            },
        })
    }

    pub fn is_on(&self, machine: Name) -> bool {
        self.machine == machine && self.peer.is_none()
    }
}

impl Run<'_> {
    /// The obstacles on two machines and between them, during a period.
    pub(crate) fn between(
        &self,
        ends: [Name; 2],
        period: Period,
    ) -> impl DoubleEndedIterator<Item = &Obstacle> {
        self.obstacles.iter().filter(move |it| {
            ends.contains(&it.machine)
                && it.peer.is_none_or(|peer| ends.contains(&peer))
                && it.period.within(period).is_some()
        })
    }
}

/// Lists the obstacles of a run in the order of their events.
pub(crate) fn of(variant: &Variant, outcome: &RunOutcome, trace: &Trace) -> Vec<Obstacle> {
    let rare: Vec<_> = trace.numbered().filter(|(_, event)| !event.what.is_routine()).collect();
    let action = |index: usize| variant.faults.get(index).map(|fault| &fault.action);
    let mut all = Vec::new();
    for (nth, &(event, &TraceEvent { at, machine, ref what, .. })) in rare.iter().enumerate() {
        let next = |ends: &dyn Fn(&TraceEvent) -> bool| {
            rare[nth + 1..]
                .iter()
                .find(|(_, it)| ends(it))
                .map_or(outcome.ended_at, |(_, it)| it.at)
        };
        let mut add = |machine, peer, effect, until: Time| {
            all.push(Obstacle { event, period: Period { from: at, until }, effect, machine, peer })
        };
        match what {
            TraceKind::Stopped { .. }
            | TraceKind::Observed(Observation::Broker(
                BrokerEvent::LogDirFailed { .. } | BrokerEvent::CleanShutdown,
            )) => {
                let started = next(&|it| it.machine == machine && it.what == TraceKind::Started);
                // A broker serves nobody until it is unfenced.
                let unfenced = |id| {
                    next(&|it| {
                        it.at >= started
                            && match it.what {
                                TraceKind::Observed(Observation::Controller(
                                    ControllerEvent::Fenced { broker, fenced: false, .. },
                                )) => broker == id,
                                _ => false,
                            }
                    })
                };
                let is_back = |it: &TraceEvent| {
                    matches!(
                        it.what,
                        TraceKind::Mirror(MirrorEvent::Placed { .. } | MirrorEvent::Copied { .. })
                    )
                };
                // A mirror first waits for the session of its predecessor to end.
                let until = if *machine == *MIRROR {
                    next(&is_back)
                } else {
                    broker_of(&machine).map_or(started, unfenced)
                };
                add(machine, None, Effect::Breaks, until);
            }
            &TraceKind::FaultHit { index, from, to, .. } => match action(index) {
                Some(Action::Network(NetworkAction::DelayMessage { by, .. })) => {
                    add(from, Some(to), Effect::Blocks, at + *by)
                }
                Some(Action::Network(NetworkAction::DropMessage { .. })) => {
                    add(from, Some(to), Effect::Breaks, at + BACKOFF)
                }
                _ => {}
            },
            &TraceKind::FaultStarted { index, .. } => {
                let ended = next(
                    &|it| matches!(it.what, TraceKind::FaultEnded { index: of, .. } if of == index),
                );
                for &((machine, peer), hold) in
                    outcome.holds.iter().filter(|(_, hold)| hold.fault == Some(index))
                {
                    // Only a packet stays late when its fault has ended.
                    let until = if peer.is_some() { hold.until } else { hold.until.min(ended) };
                    let period = Period { from: hold.from, until };
                    let effect = action(index)
                        .map_or(Effect::Blocks, |action| effect_of(action, period, hold.longest));
                    all.push(Obstacle { event, period, effect, machine, peer });
                }
            }
            _ => {}
        }
    }
    all
}

/// The effect of a hold in which no single delay was above `longest`.
fn effect_of(action: &Action, hold: Period, longest: Duration) -> Effect {
    match action {
        Action::Process(ProcessAction::Pause)
        | Action::Network(NetworkAction::Isolate | NetworkAction::Partition { .. })
        | Action::Disk { what: DiskAction::Fault(DiskFault::Stall), .. } => Effect::Blocks,
        // A queue that never empties also holds up what its senders keep back, so all of that time
        // is one delay.
        Action::Process(ProcessAction::SlowDrain { .. })
        | Action::Network(NetworkAction::Throttle { .. })
        | Action::Disk { what: DiskAction::Fault(DiskFault::Throttle { .. }), .. } => {
            Effect::Slows(hold.length())
        }
        _ => Effect::Slows(longest),
    }
}
