//! "What happened": the few events that a reader should see, chosen by one rule that knows no
//! failure mode.
//!
//! 1. The witness of an explanation has a period, and a [`Scope`] of clients, brokers and groups.
//! 2. The candidates are the explanation's own events, all faults until its end, the replicas of
//!    its partition, the changes in its scope, and the long waits of its clients.
//! 3. A timeout or a limit joins the event that it has caused. Equal lines are folded.
//! 4. At most [`LINES_MAX`] lines stay, by their [`Rank`].
//!
//! A metric without a witness gets the faults and the changes of the whole run. Each line is a
//! [`Statement`] that the verifier has accepted.

mod scope;
mod waits;

use faultline_account::Period;
use faultline_protocol::observe::{ControllerEvent, GroupEvent, Limit, Observation};
use faultline_protocol::{BrokerId, Placement};
use faultline_scenario::Workload;
use faultline_statement::{Fact, Mode, Replica, Role, SendOutcome, Statement};
use faultline_timeline::logs::is_internal;
use faultline_trace::{Awaited, DecisionReason, Phase, SUPERVISOR, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::IndexMap;
use itertools::Itertools as _;
use rustc_hash::FxHashSet;

use self::scope::{Scope, is_change};
use crate::run::{ALL, host};
use crate::settings::Owner;
use crate::waiting::Needs;
use crate::{Explanation, Harm, IndexedRun};

/// So many lines fit on a screen, together with the verdict and the fix.
pub const LINES_MAX: usize = 12;

/// The events around one witness, or those of a whole run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WhatHappened {
    /// In the order of time.
    pub lines: Vec<Line>,
    /// The number of further lines for which there was no room.
    pub left_out: usize,
    /// The lines that the verifier has rejected. Each is a bug in Faultline, and is never printed.
    pub rejected: Vec<Statement>,
}

/// One event, or several equal ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Line {
    /// Milliseconds since the workloads began. A wait has the time of its start.
    pub at_ms: u64,
    pub statement: Statement,
    /// The number of equal events among those that were chosen for the timeline, so the run may
    /// have more. The statement is about the first.
    pub times: usize,
    /// The time of the last of them.
    pub last_ms: u64,
    /// The setting that took effect. For a wait it is the one that bounds it, unless the line of
    /// its timer has that.
    pub setting: Option<Setting>,
    /// It ends the wait of the witness, or does its harm.
    pub is_outcome: bool,
}

/// A setting with its value, both as its owner spells them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// Its name in Apache Kafka, or in a scenario.
    pub key: String,
    pub name: String,
    pub value: String,
    /// The timeout or the limit that it is, with its value in the unit of Apache Kafka.
    pub limit: Option<(Limit, i64)>,
}

impl Setting {
    /// Whether it says how long a send may wait in all.
    pub fn is_time_limit(&self) -> bool {
        matches!(self.limit, Some((Limit::DeliveryTimeout | Limit::MaxBlock, _)))
    }

    /// `text` is `name=value`.
    pub(crate) fn of(key: &str, text: &str, limit: Option<(Limit, i64)>) -> Option<Setting> {
        let (name, value) = text.split_once('=')?;
        Some(Setting { key: key.to_owned(), name: name.to_owned(), value: value.to_owned(), limit })
    }

    /// `name=value`
    pub fn text(&self) -> String {
        format!("{}={}", self.name, self.value)
    }
}

/// The lines with the lowest rank stay.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// An event that the explanation cites as a cause, or the start or the end of its witness.
    Cited,
    /// A fault that lasts into the period, a wait, or a setting that took effect.
    Decisive,
    /// A step of the witness, a state of its partition, or a fault that had ended.
    Close,
    Other,
}

struct Candidate {
    /// Its time and its event. A wait comes after the events of its first moment.
    order: (Time, usize),
    rank: Rank,
    line: Line,
}

/// The candidates for one timeline.
struct Builder<'r, 'a> {
    run: &'r IndexedRun<'a>,
    candidates: Vec<Candidate>,
    /// The events of these candidates.
    told: FxHashSet<usize>,
}

impl IndexedRun<'_> {
    /// The faults and the changes of state of the whole run, until its final read.
    pub fn what_happened(&self) -> WhatHappened {
        let mut phases = self.machine_events(SUPERVISOR.into(), ALL);
        let final_read = phases.find(|(_, what)| **what == TraceKind::Phase(Phase::FinalRead));
        let end = final_read.map_or(usize::MAX, |(at, _)| at);

        let mut builder = Builder::new(self);
        for (at, ..) in self.faults(end) {
            builder.add_event(at, Rank::Cited);
        }

        // One decision of the controller can make hundreds of changes, so of those only the new
        // leaders of the file's own partitions have lines.
        for &at in self.changes().iter().take_while(|at| **at < end) {
            match self.trace[at].what {
                TraceKind::Observed(Observation::Controller(_)) if !self.moves_own_leader(at) => {}
                TraceKind::Decided { reason: DecisionReason::IsrRequest, .. } => {}
                TraceKind::Observed(Observation::Limit(_)) => builder.add_event(at, Rank::Decisive),
                _ => builder.add_event(at, Rank::Other),
            }
        }
        builder.finish()
    }

    fn moves_own_leader(&self, at: usize) -> bool {
        let TraceKind::Observed(Observation::Controller(ControllerEvent::PartitionChanged {
            partition,
            leader,
            ..
        })) = &self.trace[at].what
        else {
            return false;
        };

        let before = self.state(partition.name, at);
        !is_internal(&partition.name)
            && before.is_some_and(|before| before.leader.unwrap_or(BrokerId::NONE) != *leader)
    }

    /// The timeline of an explanation's witness.
    pub(crate) fn what_happened_to(&self, explanation: &Explanation) -> WhatHappened {
        let Some(scope) = Scope::of(self, explanation) else { return self.what_happened() };

        let mut builder = Builder::new(self);
        builder.add_faults(&scope);
        builder.add_explanation(explanation, &scope);
        builder.add_replicas(&scope);
        builder.add_changes(&scope);
        for (from, fact) in waits::long_waits(self, explanation, &scope) {
            if matches!(fact, Fact::Waited { awaited: Awaited::Rebalance, .. }) {
                builder.add_start_of_rebalance(&scope, from);
            }
            let statement = Statement { fact, role: Role::Step, anchor: None };
            builder.add((from, usize::MAX), Rank::Decisive, statement);
        }
        builder.finish()
    }

    /// The [changes](is_change) since the workloads began.
    fn changes(&self) -> &[usize] {
        self.changes.get_or_init(|| {
            let events = self.trace.range(self.after(self.outcome.started_at)..usize::MAX);
            events.filter(|(_, event)| is_change(event)).map(|(at, _)| at).collect()
        })
    }

    /// The setting that took effect at an event. No fault changes the settings of a client, so
    /// those that have no event of their own are the ones of the scenario.
    pub(crate) fn setting_at(
        &self,
        statement: &Statement,
        explanation: Option<&Explanation>,
    ) -> Option<Setting> {
        if let Fact::Waited { client, awaited, .. } = statement.fact {
            return waits::bound(self, client, awaited);
        }

        let machine = statement.anchor?.machine;
        let is_loss = explanation.and_then(Explanation::counted_as) == Some(Harm::Lost);
        let mode = explanation.and_then(|explanation| explanation.mode);

        let key = match statement.fact {
            Fact::Limit { limit, ref setting, value, about, .. } => {
                let text = match self.owner_of(limit, machine, about) {
                    Some(owner) => owner.library_with(setting)?.spell(setting, &value.to_string()),
                    None => format!("{setting}={value}"),
                };
                return Setting::of(setting, &text, Some((limit, value)));
            }
            Fact::SendEnded { outcome: SendOutcome::Acked | SendOutcome::NotAwaited, .. }
                if is_loss && self.needs_of(machine) == Needs::Leader =>
            {
                "acks"
            }
            Fact::PositionReset { .. }
            | Fact::Placed {
                by: Placement::Earliest | Placement::Latest, is_shared: false, ..
            } => "auto.offset.reset",
            Fact::Committed { .. } if mode == Some(Mode::CommitBeforeProcessing) => {
                self.maker_of_commits(machine)?
            }
            _ => return None,
        };
        self.value_of(Owner::Client(machine), key)
    }

    /// The client whose setting a limit is. A server applies some for its clients.
    fn owner_of(&self, limit: Limit, machine: Name, about: Option<Name>) -> Option<&Workload> {
        use Limit::{FetchBytes, FetchWait, MemberSession, RebalanceTimeout};
        let is_for_client =
            matches!(limit, FetchBytes | FetchWait | MemberSession | RebalanceTimeout);
        let owner = self.workload(if is_for_client { about? } else { machine })?;
        owner.client().map(|_| owner)
    }
}

impl<'r, 'a> Builder<'r, 'a> {
    fn new(run: &'r IndexedRun<'a>) -> Builder<'r, 'a> {
        Builder { run, candidates: Vec::new(), told: FxHashSet::default() }
    }

    fn add(&mut self, order: (Time, usize), rank: Rank, statement: Statement) -> &mut Candidate {
        let setting = self.run.setting_at(&statement, None);
        let at_ms = self.run.ms(order.0);
        let line = Line { at_ms, statement, times: 1, last_ms: at_ms, setting, is_outcome: false };
        self.told.insert(order.1);
        self.candidates.push_mut(Candidate { order, rank, line })
    }

    /// Adds what an event says by itself, unless it already has a line.
    fn add_event(&mut self, at: usize, rank: Rank) {
        if !self.told.contains(&at)
            && let Some(fact) = self.run.fact(at)
        {
            let statement = Statement { fact, role: Role::Step, anchor: Some(self.run.anchor(at)) };
            self.add((self.run.trace[at].at, at), rank, statement);
        }
    }

    fn add_faults(&mut self, scope: &Scope) {
        let run = self.run;
        for (at, action, _) in run.faults(run.after(scope.period.until)) {
            // The end of a fault without a duration is its start, but its effect may stay.
            let end = run.fault_end(at).map(|end| run.trace[end].at);
            let is_over = end.is_some_and(|end| run.trace[at].at < end && end < scope.period.from);
            let rank = match (is_over, action.roll()) {
                (false, _) => Rank::Decisive,
                (true, None) => Rank::Close,
                (true, Some(_)) => Rank::Other,
            };
            self.add_event(at, rank);
        }
    }

    fn add_explanation(&mut self, explanation: &Explanation, scope: &Scope) {
        let run = self.run;
        let mut own = Vec::new();
        for statement in &explanation.statements {
            let Some(at) = statement.anchor.map(|anchor| anchor.event - 1) else { continue };
            if let Some(fault) = self.line_of_fault(at, &statement.fact) {
                fault.rank = Rank::Cited;
            } else if statement.role <= Role::Cause || !is_routine(&statement.fact) {
                own.push((at, statement.clone()));
            }
        }
        own.extend(self.end_of_wait(explanation, scope));
        own.sort_by_key(|(at, statement)| (*at, is_result(&statement.fact)));

        let outcome = outcome_among(run, explanation, &own);
        for (nth, (at, statement)) in own.into_iter().enumerate() {
            let is_outcome = Some(nth) == outcome;
            let is_cited = statement.role <= Role::Cause || is_outcome || nth == 0;
            let setting = run.setting_at(&statement, Some(explanation));

            let rank = if is_cited || setting.is_some() { Rank::Cited } else { Rank::Close };
            let line = &mut self.add((run.trace[at].at, at), rank, statement).line;
            line.is_outcome = is_outcome;
            line.setting = setting;
        }
    }

    /// The line of the fault that a fact only repeats: its start, or a stop at that moment.
    fn line_of_fault(&mut self, at: usize, fact: &Fact) -> Option<&mut Candidate> {
        let time = self.run.trace[at].at;
        let (&Fact::Fault { fault: number, .. } | &Fact::Stopped { fault: Some(number), .. }) =
            fact
        else {
            return None;
        };

        self.candidates.iter_mut().find(|it| {
            matches!(it.line.statement.fact, Fact::Fault { fault, .. } if fault == number)
                && it.order.0 == time
        })
    }

    /// The progress with which a client has ended the explanation's wait.
    fn end_of_wait(&self, explanation: &Explanation, scope: &Scope) -> Option<(usize, Statement)> {
        let run = self.run;
        let until = explanation.period?.until;
        let is_told =
            |it: &Statement| it.anchor.is_some_and(|it| run.trace[it.event - 1].at == until);
        if explanation.statements.iter().any(is_told) {
            return None;
        }

        let last_moment = run.trace.range(run.during(Period { from: until, until }));
        let mut own = last_moment.filter(|(_, event)| scope.clients.contains(&event.machine));
        let (at, _) = own.find(|(_, event)| {
            matches!(event.what, TraceKind::Processed { .. } | TraceKind::Committed { .. })
        })?;
        Some((
            at,
            Statement { fact: run.fact(at)?, role: Role::Step, anchor: Some(run.anchor(at)) },
        ))
    }

    /// Adds the leader and the replicas that the partition had when the period began.
    fn add_replicas(&mut self, scope: &Scope) {
        let run = self.run;
        let Some(partition) = scope.partition else { return };
        let Some(state) = run.state(partition, run.during(scope.period).start) else { return };
        if state.replicas.len() < 2 {
            return;
        }

        let racks = faultline_scenario::topology::racks(run.variant);
        let replica = |&broker: &BrokerId| {
            let rack = racks.iter().find(|(machine, _)| **machine == *host(broker));
            Replica { broker, rack: rack.map(|(_, rack)| (*rack).to_owned()) }
        };
        let is_complete = state.isr.len() == state.replicas.len();
        let fact = Fact::Layout {
            partition,
            leader: state.leader,
            copies: state.replicas.iter().map(replica).collect(),
            isr: if is_complete { None } else { Some(state.isr.clone()) },
        };

        let at = state.from.event;
        let is_same =
            |it: &Candidate| it.order.1 == at && matches!(it.line.statement.fact, Fact::Isr { .. });
        let rank = self.candidates.extract_if(.., |it| is_same(it)).map(|it| it.rank).min();
        let statement = Statement { fact, role: Role::Step, anchor: Some(run.anchor(at)) };
        self.add((state.from.at, at), rank.unwrap_or(Rank::Decisive), statement);
    }

    /// Adds the changes of the period, and the last earlier one of each limit whose effect stays.
    fn add_changes(&mut self, scope: &Scope) {
        let run = self.run;
        let period = run.during(scope.period);
        let changes = run.changes().iter().copied().take_while(|at| *at < period.end);

        let mut earlier = IndexMap::new();
        for at in changes.filter(|at| scope.has(run, *at)) {
            match &run.trace[at].what {
                TraceKind::Observed(Observation::Limit(event)) if at < period.start => {
                    if has_lasting_effect(event.limit) {
                        earlier.insert(event.limit, at);
                    }
                }
                _ if at < period.start => {}
                TraceKind::Observed(Observation::Limit(event)) => {
                    earlier.shift_remove(&event.limit);
                    self.add_event(at, Rank::Decisive);
                }
                what if what.partition() == scope.partition => self.add_event(at, Rank::Close),
                _ => self.add_event(at, Rank::Other),
            }
        }

        for at in earlier.into_values() {
            self.add_event(at, Rank::Other);
        }
    }

    /// Members learn of a rebalance with their next heartbeat, so it begins before their `wait`.
    fn add_start_of_rebalance(&mut self, scope: &Scope, wait: Time) {
        let run = self.run;
        let before = run.after(wait);
        let is_start = |at: &usize| {
            let what = &run.trace[*at].what;
            matches!(what, TraceKind::Observed(Observation::Group(_, GroupEvent::Rebalance { .. })))
                && scope.has(run, *at)
        };

        let earlier = run.changes().iter().copied().take_while(|at| *at < before);
        if let Some(start) = earlier.filter(is_start).last() {
            self.add_event(start, Rank::Close);
        }
    }

    fn finish(self) -> WhatHappened {
        let Builder { run, mut candidates, .. } = self;
        candidates.sort_by_key(|candidate| candidate.order);
        let mut candidates = fold(join_limits(candidates));

        // Within a rank, each kind of line gets its first place before any gets a second.
        let mut counts: IndexMap<_, usize> = IndexMap::new();
        let mut priorities = Vec::new();
        for (index, Candidate { rank, line, .. }) in candidates.iter().enumerate() {
            let name = match &line.statement.fact {
                Fact::Fault { fault, .. } => run.variant.faults[fault - 1].action.name(),
                other => other.into(),
            };
            let kind = (name, line.setting.as_ref().map(|it| &it.name));
            let count = counts.entry((*rank as u8, kind)).or_default();
            priorities.push((!line.is_outcome, *rank, *count, index));
            *count += 1;
        }
        priorities.sort();

        let kept =
            priorities.iter().take(LINES_MAX).map(|(.., index)| *index).sorted().collect_vec();
        let left_out = candidates.len() - kept.len();
        let mut happened = WhatHappened { left_out, ..WhatHappened::default() };
        for (index, Candidate { line, .. }) in candidates.drain(..).enumerate() {
            if !kept.contains(&index) {
                continue;
            }
            if run.verifier.holds(&line.statement) {
                happened.lines.push(line);
            } else {
                happened.rejected.push(line.statement);
            }
        }
        name_each_bound_once(&mut happened.lines);
        happened
    }
}

/// Takes the setting from a wait if an event or an earlier wait has it too.
fn name_each_bound_once(lines: &mut [Line]) {
    let (waits, events): (Vec<_>, Vec<_>) =
        lines.iter_mut().partition(|line| matches!(line.statement.fact, Fact::Waited { .. }));
    let mut named = Vec::from_iter(events.into_iter().filter_map(|line| line.setting.clone()));

    for wait in waits {
        wait.setting.take_if(|setting| named.contains(setting));
        named.extend(wait.setting.clone());
    }
}

/// Gives an event the setting of the limit that its machine has applied just before, in place of a
/// line for each. `candidates` are in their order.
fn join_limits(candidates: Vec<Candidate>) -> Vec<Candidate> {
    let mut joined: Vec<Candidate> = Vec::new();
    for mut candidate in candidates {
        let machine = candidate.line.statement.anchor.map(|anchor| anchor.machine);
        let is_its_limit = |earlier: &Candidate| {
            let Statement { fact, anchor, .. } = &earlier.line.statement;
            let &Fact::Limit { limit, .. } = fact else { return false };
            follows(limit, &candidate.line.statement.fact)
                && anchor.map(|anchor| anchor.machine) == machine
        };
        let mut same_moment = joined.iter().rev().take_while(|it| it.order.0 == candidate.order.0);
        let from_end = same_moment.position(is_its_limit);

        if let Some(from_end) = from_end {
            let limit = joined.remove(joined.len() - 1 - from_end);
            candidate.rank = candidate.rank.min(limit.rank);
            candidate.line.setting = limit.line.setting;
        }
        joined.push(candidate);
    }
    joined
}

/// Whether a fact says what a limit has done.
fn follows(limit: Limit, fact: &Fact) -> bool {
    use Limit::*;
    match fact {
        Fact::Decided { reason: DecisionReason::SessionExpired, .. } => limit == BrokerSession,
        Fact::Rebalanced { .. } => {
            matches!(limit, MemberSession | ConsumerSession | RebalanceTimeout)
        }
        Fact::PollOverdue => limit == PollInterval,
        Fact::CommitRemoved { lower: None, .. } => limit == OffsetsRetention,
        Fact::LogStartMoved { .. } | Fact::CopyLost { .. } => {
            matches!(limit, RetentionTime | RetentionSize)
        }
        Fact::SendEnded { error: Some(_), .. } => {
            matches!(limit, DeliveryTimeout | Retries | MaxBlock | RequestSize)
        }
        _ => false,
    }
}

/// Counts each line that a machine repeats with the first of them.
fn fold(candidates: Vec<Candidate>) -> Vec<Candidate> {
    let mut folded: IndexMap<String, Candidate> = IndexMap::new();
    for candidate in candidates {
        let Line { statement: Statement { fact, anchor, .. }, setting, is_outcome, .. } =
            &candidate.line;
        let own_event = if *is_outcome { Some(candidate.order.1) } else { None };
        let key = format!("{:?}", (fact, anchor.map(|anchor| anchor.machine), setting, own_event));

        match folded.get_mut(&key) {
            Some(first) if first.order == candidate.order => {
                first.rank = first.rank.min(candidate.rank)
            }
            Some(first) => {
                first.rank = first.rank.min(candidate.rank);
                first.line.times += 1;
                first.line.last_ms = candidate.line.at_ms;
            }
            None => _ = folded.insert(key, candidate),
        }
    }
    folded.into_values().collect()
}

/// Whether it is a step that every record takes.
fn is_routine(fact: &Fact) -> bool {
    matches!(fact, Fact::Attempted { .. } | Fact::Replicated { .. } | Fact::Held { .. })
}

/// Whether it states what became of a copy. That comes after the stop or the election that has the
/// same event.
fn is_result(fact: &Fact) -> bool {
    matches!(fact, Fact::CopyLost { .. } | Fact::Held { .. })
}

/// Whether a limit removes something that a later witness may miss.
fn has_lasting_effect(limit: Limit) -> bool {
    use Limit::*;
    matches!(
        limit,
        RetentionTime
            | RetentionSize
            | TombstoneRetention
            | ProducerExpiration
            | OffsetsRetention
            | TransactionalIdExpiration
    )
}

/// The index of the event that ends the wait of an explanation, that fails its send, or that harms
/// its record. An explanation can also cite later events, such as a recovery.
fn outcome_among(
    run: &IndexedRun<'_>,
    explanation: &Explanation,
    own: &[(usize, Statement)],
) -> Option<usize> {
    if explanation.harm.is_some_and(|harm| harm.counted_as() == Harm::Failed) {
        return own.iter().rposition(|(_, it)| matches!(it.fact, Fact::SendEnded { .. }));
    }
    if let Some(period) = explanation.period {
        return own.iter().rposition(|(at, _)| run.trace[*at].at == period.until);
    }

    // A deposed leader can append a record long after the election that has doomed it.
    let written = own.iter().position(|(_, it)| matches!(it.fact, Fact::Appended { .. }));
    let last_cause = own.iter().rposition(|(_, it)| it.role <= Role::Cause);
    last_cause.filter(|cause| Some(*cause) >= written).or(own.len().checked_sub(1))
}
