//! Collects the statements of one story, and has them verified.

use std::collections::BTreeSet;

use faultline_judge::{Cause, Class, Ruling};
use faultline_protocol::defect::Defects;
use faultline_scenario::{Action, ProcessAction};
use faultline_statement::{Anchor, Fact, Law, Role, Statement, Verdict};
use faultline_trace::saved_name;
use faultline_world::name::Name;

use crate::{Explanation, Harm, Run};

/// The name of the story of a record to which nothing happened.
const KEPT: &str = "kept";

pub(crate) struct Story<'r, 'a> {
    pub run: &'r Run<'a>,
    pub partition: Name,
    pub told: Explanation,
    /// The events whose causes have been followed.
    pub followed: BTreeSet<usize>,
    /// Nothing explains why a broker did not respond. A timeout of the client is then not the first
    /// cause.
    pub has_gap: bool,
}

impl<'r, 'a> Story<'r, 'a> {
    pub fn new(run: &'r Run<'a>, harm: impl Into<Option<Harm>>, partition: Name) -> Story<'r, 'a> {
        let harm = harm.into();
        let kind = harm.map_or(KEPT, Harm::name);
        let told =
            Explanation { kind, harm, partition: partition.to_string(), ..Explanation::default() };
        Story { run, partition, told, followed: BTreeSet::new(), has_gap: false }
    }

    /// Names the record that the story follows.
    pub fn about(mut self, value: Option<u64>, offset: Option<i64>) -> Self {
        (self.told.value, self.told.offset) = (value, offset);
        self
    }

    /// Adds a fact without an anchor.
    pub fn say(&mut self, role: Role, fact: Fact) {
        self.add(Statement { fact, role, anchor: None });
    }

    /// Adds a fact about an event.
    pub fn say_at(&mut self, role: Role, at: usize, fact: Fact) {
        let event = &self.run.trace[at];
        let ns = event.at.since(self.run.outcome.started_at).as_nanos() as u64;
        self.add(Statement {
            fact,
            role,
            anchor: Some(Anchor { event: at + 1, ns, machine: event.machine }),
        });
    }

    /// Adds what an event says by itself.
    pub fn show(&mut self, role: Role, at: usize) {
        if let Some(fact) = self.run.fact(at) {
            self.say_at(role, at, fact);
        }
    }

    pub fn steps(&mut self, events: impl IntoIterator<Item = usize>) {
        for at in events {
            self.show(Role::Step, at);
        }
    }

    pub fn note(&mut self, law: Law) {
        self.say(Role::Note, Fact::Rule { law });
    }

    /// Ends the chain at a rule that the application's own act has met.
    pub fn by_rule(&mut self, law: Law) {
        self.told.is_known = true;
        self.say(Role::Cause, Fact::Rule { law });
    }

    fn add(&mut self, new: Statement) {
        match self
            .told
            .statements
            .iter_mut()
            .find(|old| old.anchor == new.anchor && old.fact == new.fact)
        {
            Some(old) => old.role = old.role.min(new.role),
            None => self.told.statements.push(new),
        }
    }

    pub fn ruled(&mut self, ruling: Ruling) {
        let verdict = match ruling.class() {
            Some(Class::Settings) => Verdict::Settings,
            Some(Class::Operator) => Verdict::Operator,
            Some(Class::KnownDefect) => Verdict::KnownDefect,
            Some(Class::Bug) => Verdict::Bug,
            None => Verdict::Unknown,
        };
        let is_reached = |release: &_| {
            Defects::of(*release).iter().any(|defect| self.run.outcome.asked.contains(defect))
        };
        let release = self
            .run
            .variant
            .cluster
            .release
            .filter(|it| ruling.is_bug() && is_reached(it))
            .map(|it| it.to_string());
        let (allowed_by, help) =
            (ruling.cause().map(saved_name), ruling.cause().and_then(Cause::help));
        // Where no chain is known, the judge may still have recorded what allows the harm.
        let role = if allowed_by.is_some() && !(self.told.is_known && self.has_cause()) {
            Role::Cause
        } else {
            Role::Note
        };
        self.say(role, Fact::Ruled { verdict, allowed_by, help, release });
        self.told.ruling = Some(ruling);
    }

    fn has_cause(&self) -> bool {
        self.told.with_role(Role::Cause).next().is_some()
    }

    pub fn end(mut self) -> Explanation {
        self.told.is_known &= self.has_cause() && !(self.has_gap && self.told.root.is_empty());
        let needs_cause = self.told.harm.is_some() || self.told.transaction.is_some();
        if !self.told.is_known && needs_cause {
            self.say(Role::Cause, Fact::Unknown { is_partial: self.has_cause() });
        }
        let Story { run, mut told, .. } = self;
        told.statements
            .sort_by_key(|it| (it.role, it.anchor.map_or(usize::MAX, |anchor| anchor.event)));
        told.rejected = told.statements.extract_if(.., |it| !run.verifier.holds(it)).collect();
        told.decisive = told
            .decisive
            .or(told.with_role(Role::Cause).filter_map(|it| Some(it.anchor?.event)).max());
        told.root.sort_unstable();
        told.root.dedup();
        told.linked = linked(run, &told);
        told
    }
}

/// The faults that began before the story ended. A cluster recovers fully from a pause or a slow
/// link, so those count only if they lasted into the story.
fn linked(run: &Run<'_>, told: &Explanation) -> Vec<usize> {
    let events = told
        .statements
        .iter()
        .filter_map(|it| Some(it.anchor?.event - 1))
        .filter(|_| told.is_known);
    let (first, last) =
        (events.clone().min().unwrap_or(0), events.max().map_or(usize::MAX, |last| last + 1));
    let passes = |action: &Action| {
        matches!(
            action,
            Action::Network(_)
                | Action::Process(ProcessAction::Pause | ProcessAction::PauseLoop { .. })
        )
    };
    let lasting = run.faults(last).filter(|(at, action, _)| {
        !passes(action) || run.fault_end(*at).is_none_or(|end| first <= end)
    });
    lasting
        .filter_map(|(at, ..)| run.fault_of(at))
        .chain(told.root.iter().map(|number| number - 1))
        .collect()
}
