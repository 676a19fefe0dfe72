//! Goes back from the end of a wait to its start.
//!
//! The walk looks at the moment just before its cursor. If a timer or the end of a fault has
//! released the wait there, the piece reaches back to the start of that timer or fault, and all
//! that happened beside it does not count. Otherwise the piece reaches to the last cut.

use std::time::Duration;

use faultline_account::Period;
use faultline_protocol::observe::ClientPart;
use faultline_scenario::{Affected, Fault};
use faultline_statement::Mode;
use faultline_trace::{SUPERVISOR, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;

use super::fill_backlogs;
use super::party::{Blocker, Connections, Party, Subject, Waiting};
use crate::IndexedRun;
use crate::explanation::ExplanationBuilder;
use crate::run::host;
use crate::settings::Owner;
use crate::waiting::{ROUND_TRIP, ROUTINE};

/// A client notices within this time that it can continue. With Kafka's defaults, its longest
/// backoff is 1.2 s.
pub(super) const REACTION: Duration = Duration::from_millis(1_500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Released,
    /// The send has failed, or the run has ended, while the obstacle was still there.
    Unfinished,
}

/// A part of a wait with one mode and one end.
#[derive(Clone, Copy)]
pub(crate) struct Piece {
    pub subject: Subject,
    pub period: Period,
    /// These add up to the whole milliseconds of the subject's period.
    pub length_ms: u64,
    /// Its mode was decided for this party at this moment.
    pub party: Party,
    pub now: Time,
    pub mode: Option<Mode>,
    pub decisive: Option<usize>,
    /// It only adds its time to a step, whose evidence another piece has.
    pub is_filler: bool,
    pub(super) release: Release,
    pub(super) client: Option<Name>,
    pub(super) blocker: Blocker,
}

/// What has ended a piece.
#[derive(Clone, Copy)]
pub(super) enum Release {
    /// The timer of this event.
    Timer(usize),
    /// A setting that bounds it, and leaves no event.
    Setting(Owner, &'static str),
    /// The end of the fault with this index.
    Fault(usize),
    /// Nothing in particular, so it lasts as long as its mode.
    None,
}

/// The result of a look at one moment.
#[derive(Clone, Copy)]
pub(super) struct Seen {
    pub mode: Option<Mode>,
    decisive: Option<usize>,
    blocker: Blocker,
}

pub(super) struct Walk<'r, 'a> {
    pub run: &'r IndexedRun<'a>,
    pub subject: Subject,
    /// The subject that takes its place before a time, see [`IndexedRun::wait_for_stage`].
    earlier: Option<(Time, Subject)>,
    ending: Ending,
    /// Everything after it has its pieces.
    pub cursor: Time,
    pub party: Party,
    /// The latest first.
    pub pieces: Vec<Piece>,
}

/// Whether the servers would answer, and only the client's own timers keep it waiting.
fn is_up_to_client(mode: Option<Mode>) -> bool {
    use Mode::*;
    matches!(
        mode,
        None | Some(ClientMissesLeader | CoordinatorFoundLate | IdleConnectionDropped | Rebalance)
    )
}

/// Whether a fault hits a number of messages, and so has no length that could decide a wait.
fn ends_by_count(fault: &Fault) -> bool {
    match fault.action.subject() {
        Affected::Messages(messages) => messages.count.is_some(),
        _ => fault.action.rejection().is_some_and(|rejection| rejection.count.is_some()),
    }
}

/// The mode of the party that has to move first.
fn innermost(mode: Option<Mode>, blocker: Blocker) -> Option<Mode> {
    let is_of_writer = mode == Some(Mode::OpenTransaction) && blocker.writer.is_none();
    if is_of_writer { blocker.mode_of_writer } else { mode }
}

impl Seen {
    fn cause(self) -> Option<Mode> {
        innermost(self.mode, self.blocker)
    }
}

impl IndexedRun<'_> {
    /// The pieces of a wait, in the order of time.
    pub(super) fn walk(&self, subject: Subject, ending: Ending) -> Vec<Piece> {
        let mut walk = Walk {
            run: self,
            subject,
            earlier: self.wait_for_stage(subject),
            ending,
            cursor: subject.period.until,
            party: Party::Waiter,
            pieces: Vec::new(),
        };
        while walk.cursor > subject.period.from || walk.pieces.is_empty() {
            walk.turn();
            walk.turn_to_stage();
            walk.take_piece();
        }

        let mut pieces = walk.pieces;
        pieces.reverse();
        fill_backlogs(&mut pieces);
        pieces
    }
}

impl Walk<'_, '_> {
    /// Follows the input of a stage, once the walk is back at the last send of its output.
    fn turn_to_stage(&mut self) {
        if let Some((sent_at, input)) = self.earlier
            && self.cursor <= sent_at
            && self.party == Party::Waiter
        {
            self.subject = input;
            self.earlier = None;
            self.turn();
        }
    }

    fn take_piece(&mut self) {
        let interval = self.interval_before(self.cursor);
        let now = interval.middle();
        let seen = self.look(now);

        let link = self
            .end_of_server_timer(seen)
            .or_else(|| self.end_of_fault(seen, now))
            .or_else(|| self.end_of_client_timer(seen));
        let (since, release) = match (link, seen.blocker.setting) {
            (Some(link), _) => link,
            (None, Some((owner, key))) => (interval.from, Release::Setting(owner, key)),
            (None, None) => (interval.from, Release::None),
        };

        let from = since.clamp(self.subject.period.from, interval.from);
        if let Release::Fault(_) = release {
            // A partition goes through several modes while it waits for the end of one fault.
            self.push(interval, now, seen, release);
            while self.cursor > from {
                let earlier = self.interval_before(self.cursor);
                let earlier = Period { from: earlier.from.max(from), ..earlier };
                let now = earlier.middle();
                self.push(earlier, now, self.look(now), release).is_filler = true;
            }
        } else {
            self.push(Period { from, until: self.cursor }, now, seen, release);
        }
        self.party = self.party_before(self.pieces[self.pieces.len() - 1]);
    }

    /// Adds the piece that ends at the cursor, and moves the cursor to its start.
    fn push(&mut self, period: Period, now: Time, seen: Seen, release: Release) -> &mut Piece {
        let ms = |time: Time| time.since(self.subject.period.from).as_millis() as u64;
        let piece = Piece {
            subject: self.subject,
            period,
            length_ms: ms(period.until) - ms(period.from),
            party: self.party,
            now,
            mode: seen.mode,
            decisive: seen.decisive,
            is_filler: false,
            release,
            client: seen.blocker.wait.map(|wait| wait.client).or(self.followed_member()),
            blocker: seen.blocker,
        };
        self.cursor = period.from;
        self.pieces.push_mut(piece)
    }

    /// Within its first round trip, a wait still looks like the routine of a cluster.
    fn interval_before(&self, until: Time) -> Period {
        let start = self.subject.period.from;
        let first_round_trip = if start + ROUND_TRIP < until { start + ROUND_TRIP } else { start };
        let resent_at = self.earlier.map(|(at, _)| at).filter(|at| *at < until);
        let cut = self.run.cut_before(self.subject.partition, until).max(resent_at);
        Period { from: cut.map_or(first_round_trip, |cut| cut.max(first_round_trip)), until }
    }

    pub fn look(&self, now: Time) -> Seen {
        let mut scratch = ExplanationBuilder::scratch(self.run, self.subject.partition);
        let mode = scratch.decide_party(self.subject, self.party, now);
        Seen { mode, decisive: scratch.draft.decisive, blocker: scratch.blocker }
    }

    /// Whether the cursor is still at the end of a wait that nothing has released.
    fn is_at_open_end(&self) -> bool {
        self.ending == Ending::Unfinished && self.pieces.is_empty()
    }

    fn end_of_server_timer(&self, seen: Seen) -> Option<(Time, Release)> {
        let timer = seen.blocker.timer?;
        let period = self.run.period_of_timer(timer);

        // A wait can also end while the timer runs, because the client fails its sends.
        let has_released = period.until <= self.cursor + REACTION || self.is_at_open_end();
        if has_released { Some((period.from, Release::Timer(timer))) } else { None }
    }

    /// A fault has released the wait if it ends at the cursor, and the evidence before names it.
    fn end_of_fault(&self, seen: Seen, now: Time) -> Option<(Time, Release)> {
        let run = self.run;
        seen.cause()?;

        let moment = run.during(Period { from: self.cursor, until: self.cursor });
        let mut events = run.machine_events(SUPERVISOR.into(), moment.clone());
        let may_have_ended = events.any(|(_, what)| matches!(what, TraceKind::FaultEnded { .. }));
        let may_have_outlasted = self.is_at_open_end() && !is_up_to_client(seen.cause());
        if !may_have_ended && !may_have_outlasted {
            return None;
        }

        let mut scratch = ExplanationBuilder::scratch(run, self.subject.partition);
        scratch.decide_party(self.subject, self.party, now);
        let named = scratch.into_faults();
        let present = run.after(now);
        let starts = named.iter().flat_map(|number| run.starts_of(number - 1, present));
        let releasing = starts.filter_map(|start| {
            let index = run.fault_of(start)?;
            let end =
                run.fault_end(start).filter(|_| !ends_by_count(&run.variant.faults[index]))?;
            let is_its_end = moment.contains(&end) || (may_have_outlasted && end >= moment.end);
            if is_its_end { Some((start, index)) } else { None }
        });
        let (start, index) = releasing.max()?;

        let began = run.trace[start].at;
        let since = self.last_choice_of_broker(seen, Period { from: began, until: now });
        Some((since.unwrap_or(began), Release::Fault(index)))
    }

    /// A client that had other brokers to ask has waited for a fault only since its last timeout,
    /// or since it got its partition. A timeout after which it has turned to the same broker again
    /// has released nothing.
    fn last_choice_of_broker(&self, seen: Seen, mut period: Period) -> Option<Time> {
        if !is_up_to_client(seen.cause()) {
            return None;
        }
        let gained_at = self.gain_of_waiting_member(seen, period.until);

        if let Some(wait) = seen.blocker.wait.filter(|wait| wait.broker.is_some()) {
            period.until = wait.period.from.clamp(period.from, period.until);
        }
        let timer = self.last_client_timer(seen, period);
        timer.map(|at| self.run.trace[at].at).max(gained_at.filter(|at| *at > period.from))
    }

    /// The time at which a member has got the partition that it waits in.
    fn gain_of_waiting_member(&self, seen: Seen, now: Time) -> Option<Time> {
        let wait = seen.blocker.wait?;
        self.run.last_gain(self.run.group_of(wait.client)?, wait.partition?, wait.client, now)
    }

    fn end_of_client_timer(&self, seen: Seen) -> Option<(Time, Release)> {
        let at_cursor = Period { from: self.cursor, until: self.cursor };
        let timer = self.last_client_timer(seen, at_cursor).or_else(|| self.passed_timer(seen))?;

        // A timeout releases nothing if the next attempt meets the same obstacle.
        let later = self.pieces.iter().rev();
        let mut soon = later.take_while(|piece| piece.period.from < self.cursor + REACTION);
        let stays = self.pieces.is_empty()
            || soon.any(|piece| innermost(piece.mode, piece.blocker) == seen.cause());
        if stays && !is_up_to_client(seen.cause()) {
            return None;
        }

        let since = self.run.period_of_timer(timer).from;
        Some((self.end_of_obstacle(since).unwrap_or(since), Release::Timer(timer)))
    }

    /// The timer that ends a wait just after the cursor. The next party may have begun its own wait
    /// a moment before, and so has taken the cursor past that end.
    fn passed_timer(&self, seen: Seen) -> Option<usize> {
        let end = seen.blocker.wait?.period.until;
        let is_near = self.cursor < end && end <= self.cursor + REACTION;
        if !is_near || seen.cause().is_none() || !is_up_to_client(seen.cause()) {
            return None;
        }

        let timer = self.last_client_timer(seen, Period { from: end, until: end })?;
        if self.run.period_of_timer(timer).from < self.cursor { Some(timer) } else { None }
    }

    /// The last timer within a period on a connection that the wait depends on.
    fn last_client_timer(&self, seen: Seen, period: Period) -> Option<usize> {
        let run = self.run;
        let of_wait = seen.blocker.wait.and_then(|wait| run.connections_of(wait));

        // A member does not know that it waits while its heartbeat or its commit is on the way.
        let member = match (self.party, self.subject.waiting) {
            (Party::Joiner { member, .. } | Party::Seeker(member), _)
            | (_, Waiting::Commit(member)) => Some(member),
            _ => None,
        };
        let of_member =
            member.map(|client| Connections { client, part: ClientPart::Membership, broker: None });

        let (timer, _) = run.timers(run.during(period)).rfind(|(at, event)| {
            of_wait.iter().chain(&of_member).any(|Connections { client, part, broker }| {
                run.machine(*at) == *client
                    && event.part == Some(*part)
                    && broker.is_none_or(|broker| event.about == Some(host(broker)))
            })
        })?;
        Some(timer)
    }

    /// An attempt that began at `since` may be a retry against an obstacle that was there before,
    /// or its client may be cut off. Until that has ended, no shorter timer would have helped.
    fn end_of_obstacle(&self, since: Time) -> Option<Time> {
        let is_blocked = |now: Time| !is_up_to_client(self.look(now).cause());
        let is_retry = since > self.subject.period.from + ROUND_TRIP
            && is_blocked(since.before(ROUND_TRIP))
            && is_blocked(since + ROUTINE);
        let halfway = Period { from: since.max(self.subject.period.from), until: self.cursor };
        if !is_retry && self.look(halfway.middle()).cause() != Some(Mode::ClientCutOff) {
            return None;
        }

        let mut until = self.interval_before(self.cursor).from;
        while until > since {
            let interval = self.interval_before(until);
            if is_blocked(interval.middle()) {
                return Some(until);
            }
            until = interval.from;
        }
        None
    }
}
