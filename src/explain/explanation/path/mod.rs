//! The critical path of a wait: the chain of waits of which each has ended the next.
//!
//! Many parties wait at the same time, and only the one that ends last matters. So `walk` begins at
//! the end of the wait, and goes back from each timer or fault to its start. `party` says who is
//! waited for at one moment, and `handover` follows a partition from one member to the next.
//!
//! This module sums the pieces of that walk up to steps, and `rival` finds the wait that would
//! decide next.

mod cuts;
mod handover;
mod party;
mod rival;
mod timers;
mod walk;

use std::cmp::Reverse;

use faultline_account::{Period, Waiter};
use faultline_statement::{Mode, Statement};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;
use itertools::Itertools as _;

pub(crate) use self::cuts::Cuts;
pub(crate) use self::handover::Handover;
pub(crate) use self::party::{Blocker, Party, Subject, Waiting};
pub(crate) use self::walk::Piece;
use self::walk::{Ending, REACTION, Release};
use crate::explanation::ExplanationBuilder;
use crate::waiting::ROUND_TRIP;
use crate::{IndexedRun, Setting};

/// Failed sends whose waits begin and end within this many seconds of each other share a path.
const ALIKE_SECONDS: u64 = 2;

/// Where the time of one wait went.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Path {
    /// They add up to the wait. The routine and what is not explained come last, and all others
    /// are in the order of time.
    pub steps: Vec<Step>,
    /// `None` if most of the wait is not explained.
    pub decider: Option<Decider>,
    pub next_limit: Option<NextLimit>,
    /// It has ended with a failed send or with the run, so no step has decided its length.
    pub is_cut_short: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    pub kind: StepKind,
    pub length_ms: u64,
    pub mode: Option<Mode>,
    pub setting: Option<Setting>,
    /// The client that has reported this wait.
    pub client: Option<Name>,
}

/// What has ended a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepKind {
    /// This verified timer, and so many `times` in all one like it.
    Timer {
        first: Statement,
        times: usize,
    },
    /// The next heartbeat of this member.
    Heartbeat(Name),
    /// The end of the delay with which an empty group awaits further members.
    InitialDelay,
    /// The end of this fault, counted from 1. It may also have outlasted the wait.
    Fault(usize),
    /// The step lasted as long as its mode, such as a backlog.
    Mode,
    /// Retries, round trips and the work on the record, each of them short.
    Routine,
    NotExplained,
}

/// The setting, the fault or else the mode whose steps add up to the most.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decider {
    pub length_ms: u64,
    pub setting: Option<Setting>,
    pub fault: Option<usize>,
}

/// A wait that ran beside the deciding step. It decides when that step gets shorter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NextLimit {
    pub step: Step,
    /// It ended so much earlier.
    pub earlier_ms: u64,
}

impl Path {
    pub fn length_ms(&self) -> u64 {
        self.steps.iter().map(|step| step.length_ms).sum()
    }

    /// Its settings, once for each value. The one whose steps add up to the most is first.
    pub fn settings(&self) -> Vec<&Setting> {
        let mut lengths: IndexMap<[&str; 2], (u64, &Setting)> = IndexMap::new();
        for step in &self.steps {
            let Some(setting) = &step.setting else { continue };
            lengths.entry([&setting.key, &setting.value]).or_insert((0, setting)).0 +=
                step.length_ms;
        }
        let sorted = lengths.into_values().sorted_by_key(|(length_ms, _)| Reverse(*length_ms));
        sorted.map(|(_, setting)| setting).collect()
    }
}

/// Pieces with the same reason count together. All clients' timers of one setting and value do.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Reason {
    /// The key and the value of a timer.
    Timer(Name, i64),
    /// The key of a setting that leaves no event.
    Setting(&'static str),
    Fault(usize),
    Mode(Option<Mode>),
}

/// Pieces with the same key form one step.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct StepKey {
    reason: Reason,
    /// The machine of a timer, and the party that it has waited for.
    parties: [Option<Name>; 2],
}

impl IndexedRun<'_> {
    fn reason_of(&self, piece: &Piece) -> Reason {
        match piece.release {
            Release::Timer(at) => Reason::Timer(self.timer(at).setting, self.timer(at).value),
            Release::Setting(_, key) => Reason::Setting(key),
            Release::Fault(index) => Reason::Fault(index),
            Release::None => Reason::Mode(piece.mode),
        }
    }

    /// The piece that tells a wait: the longest of those whose reason adds up to the most. If that
    /// is a mode, the client that has waited longer for it comes first.
    pub(crate) fn leading<'p>(&self, pieces: &'p [Piece]) -> &'p Piece {
        let mut by_reason: IndexMap<Reason, Vec<&Piece>> = IndexMap::new();
        for piece in pieces {
            by_reason.entry(self.reason_of(piece)).or_default().push(piece);
        }
        let most = by_reason.into_values().min_by_key(|same| Reverse(length_ms(same)));
        telling(&most.expect("a wait has a piece"))
    }

    /// Sums up the `pieces` of one wait, which are in the order of time.
    pub(crate) fn path_of(&self, pieces: &[Piece]) -> Path {
        let whole_ms: u64 = pieces.iter().map(|piece| piece.length_ms).sum();
        let routine_below_ms = (REACTION.as_millis() as u64).min(whole_ms / 10);

        let mut routine_ms = 0;
        let mut unexplained_ms = 0;
        let mut by_key: IndexMap<StepKey, Vec<&Piece>> = IndexMap::new();
        let is_unknown = |piece: &Piece| self.reason_of(piece) == Reason::Mode(None);
        for stretch in pieces.chunk_by(|one, next| is_unknown(one) && is_unknown(next)) {
            let stretch_ms: u64 = stretch.iter().map(|piece| piece.length_ms).sum();
            if !is_unknown(&stretch[0]) {
                by_key.entry(self.step_key(&stretch[0])).or_default().push(&stretch[0]);
            } else if u128::from(stretch_ms) <= REACTION.as_millis() {
                routine_ms += stretch_ms;
            } else {
                unexplained_ms += stretch_ms;
            }
        }

        // Many short gaps are no routine either.
        if routine_ms > (2 * REACTION.as_millis() as u64).max(whole_ms / 10) {
            unexplained_ms += std::mem::take(&mut routine_ms);
        }

        let mut steps = Vec::new();
        for same in by_key.into_values() {
            if length_ms(&same) < routine_below_ms {
                routine_ms += length_ms(&same);
            } else {
                steps.push(self.step_of(&same));
            }
        }
        let rest = [(StepKind::Routine, routine_ms), (StepKind::NotExplained, unexplained_ms)];
        for (kind, length_ms) in rest.into_iter().filter(|(_, length_ms)| *length_ms > 0) {
            steps.push(Step { kind, length_ms, mode: None, setting: None, client: None });
        }

        let leading = self.leading(pieces);
        let decider = self.decider(leading, pieces);
        let next_limit = match leading.release {
            Release::Timer(_) => self.next_limit(leading, pieces),
            Release::Setting(..) | Release::Fault(_) | Release::None => None,
        };
        Path { steps, decider, next_limit, is_cut_short: false }
    }

    fn decider(&self, leading: &Piece, pieces: &[Piece]) -> Option<Decider> {
        let reason = self.reason_of(leading);
        if reason == Reason::Mode(None) {
            return None;
        }

        let same = pieces.iter().filter(|piece| self.reason_of(piece) == reason);
        let Step { kind, setting, .. } = self.step_of(&[leading]);
        let fault = if let StepKind::Fault(number) = kind { Some(number) } else { None };
        Some(Decider { length_ms: same.map(|piece| piece.length_ms).sum(), setting, fault })
    }

    fn step_key(&self, piece: &Piece) -> StepKey {
        let parties = match piece.release {
            Release::Timer(at) => [Some(self.machine(at)), self.timer(at).about],
            Release::Setting(..) => [piece.client, None],
            Release::Fault(_) | Release::None => [None, None],
        };
        StepKey { reason: self.reason_of(piece), parties }
    }

    /// The step of pieces that have the same key.
    fn step_of(&self, same: &[&Piece]) -> Step {
        let piece = telling(same);
        let (kind, setting) = match (piece.release, piece.party) {
            (Release::Timer(at), _) => self.timer_step(at, same.len()),
            (Release::Fault(index), _) => (StepKind::Fault(index + 1), None),
            (Release::Setting(owner, key), party) => {
                let kind = match party {
                    Party::Joiner { member, .. } if key.ends_with("heartbeat.interval.ms") => {
                        StepKind::Heartbeat(member)
                    }
                    Party::Delay { .. } => StepKind::InitialDelay,
                    _ => StepKind::Mode,
                };
                (kind, self.value_of(owner, key))
            }
            (Release::None, _) => (StepKind::Mode, None),
        };
        Step { kind, length_ms: length_ms(same), mode: piece.mode, setting, client: piece.client }
    }
}

/// The account gives a producer only the part of its outage that outlasts those of the others. If
/// that is more than a reaction, the others have only waited beside it, so it gets all of its own.
pub(crate) fn with_whole_outages(waits: &[(Period, Waiter)]) -> Vec<(Period, Waiter)> {
    let mut whole: Vec<(Period, Waiter)> = Vec::new();
    for &(mut period, waiter) in waits {
        let start = match waiter {
            Waiter::Producer(own) if period.length() > REACTION => own.from.at,
            _ => period.from,
        };
        while start < period.from
            && let Some((earlier, other)) = whole.pop_if(|(it, _)| it.until == period.from)
        {
            period.from = start.max(earlier.from);
            if earlier.from < period.from {
                whole.push((Period { until: period.from, ..earlier }, other));
            }
        }
        whole.push((period, waiter));
    }
    whole
}

fn length_ms(pieces: &[&Piece]) -> u64 {
    pieces.iter().map(|piece| piece.length_ms).sum()
}

/// The piece whose evidence stands for some pieces: the longest one of the client that has most of
/// their time.
pub(crate) fn telling<'p>(pieces: &[&'p Piece]) -> &'p Piece {
    let mut of_clients: IndexMap<Option<Name>, u64> = IndexMap::new();
    for piece in pieces {
        *of_clients.entry(piece.client).or_default() += piece.length_ms;
    }

    let rank = |piece: &&&Piece| {
        Reverse((!piece.is_filler, of_clients[&piece.client], piece.period.length()))
    };
    pieces.iter().min_by_key(rank).expect("there is a piece")
}

/// Gives the short gaps within a backlog its mode. The member fetches or commits there.
fn fill_backlogs(pieces: &mut [Piece]) {
    let is_backlog = |mode: &Mode| {
        matches!(mode, Mode::ConsumerBacklog | Mode::ProducerBacklog | Mode::ShareBacklog)
    };
    let is_plain = |piece: &Piece| matches!(piece.release, Release::None);

    for stretch in pieces.chunk_by_mut(|one, next| is_plain(one) && is_plain(next)) {
        let Some(backlog) = stretch.iter().filter_map(|it| it.mode).find(is_backlog) else {
            continue;
        };
        for gap in stretch.chunk_by_mut(|one, next| one.mode == next.mode) {
            let length = gap[gap.len() - 1].period.until.since(gap[0].period.from);
            if gap[0].mode.is_none() && length < ROUND_TRIP {
                for piece in gap {
                    piece.mode = Some(backlog);
                    piece.is_filler = true;
                }
            }
        }
    }
}

impl ExplanationBuilder<'_, '_> {
    /// Decides a wait that has not succeeded by the end of its `period`, by its path up to there.
    pub fn decide_by_path(&mut self, waiting: Waiting, period: Period) -> Option<Mode> {
        let run = self.run;
        let subject = Subject { waiting, partition: self.partition, period };
        let (told, party, now) = run.telling_moment(subject);
        let mode = self.decide_party(told, party, now);

        self.when_told(move |explanation| {
            let pieces = run.walk(subject, Ending::Unfinished);
            if run.leading(&pieces).mode == mode {
                let path = run.path_of(&pieces);
                explanation.draft.path =
                    Some(Path { is_cut_short: true, next_limit: None, ..path });
            }
        });
        mode
    }

    /// As [`ExplanationBuilder::decide_by_path`], for a wait that is not the explanation's subject.
    pub fn decide_second_mode(&mut self, waiting: Waiting, period: Period) -> Option<Mode> {
        let subject = Subject { waiting, partition: self.partition, period };
        let (told, party, now) = self.run.telling_moment(subject);
        self.decide_party(told, party, now)
    }
}

impl IndexedRun<'_> {
    /// The pieces of a wait that has ended, in the order of time.
    pub(crate) fn pieces_of(&self, subject: Subject) -> Vec<Piece> {
        self.walk(subject, Ending::Released)
    }

    /// The subject, the party and the moment of an unfinished wait's leading piece. An outage fails
    /// thousands of sends, which do not need a walk each.
    fn telling_moment(&self, subject: Subject) -> (Subject, Party, Time) {
        let of_own_walk = || {
            let pieces = self.walk(subject, Ending::Unfinished);
            let leading = self.leading(&pieces);
            (leading.subject, leading.party, leading.now)
        };
        let Waiting::Send { producer } = subject.waiting else { return of_own_walk() };

        let Period { from, until } = subject.period;
        let times = [from, until].map(|time| time.since(Time::ZERO).as_secs() / ALIKE_SECONDS);
        let key = (producer, subject.partition, times);
        let known = self.moments_of_sends.borrow().get(&key).copied();
        if let Some(now) = known.filter(|now| subject.period.has(*now)) {
            return (subject, Party::Waiter, now);
        }

        let (_, party, now) = of_own_walk();
        self.moments_of_sends.borrow_mut().insert(key, now);
        (subject, party, now)
    }
}
