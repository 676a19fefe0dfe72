//! The explanations of a run: how a record was lost, repeated, skipped or delayed, and how a rule
//! was broken.
//!
//! This crate must not know how to run a scenario, or how an answer is printed. Begin reading at
//! `diagnose.rs`.
//!
//! Each harmed record, and each part of a wait, gets one failure [`Mode`] from recorded facts. An
//! explanation shows these facts for one case, with the life of its record. It consists of
//! [`Statement`]s, which have no prose, and [`verify`] checks each of them against the events.
//!
//! The parts of a wait are the steps of its critical [`Path`].
//!
//! Each explanation also has a timeline, [`WhatHappened`], which is chosen without regard to its
//! mode.
//!
//! Nothing here infers which fault a harm needs. That is for `faultline-experiment`.
//!
//! A [`IndexedRun`] holds the indexes of one run. [`diagnose()`] divides one entry of its account
//! into a [`Diagnosis`] for each mode, and each of those can be told as an [`Explanation`].
//! [`explain`] does all of that for a whole run.
//!
//! For example, a leader acknowledges 20 records with `acks=1`, and then loses power:
//!
//! 1. The account lists the 20 records as lost.
//! 2. [`diagnose()`] finds for each that the next leader had no copy, and that it was never
//!    committed. Its mode is [`Mode::AcknowledgedBeforeReplication`].
//! 3. The same event ended all 20, so they form one [`Diagnosis`].
//! 4. [`Diagnosis::tell`] looks up the send, the append, the power loss and the election for the
//!    first record, and has these statements verified.
//!
//! `records`, `sends`, `groups`, `shares`, `waiting`, `programs` and `mirror` each decide one
//! family of modes. Throughout the crate, a `usize` such as `at` or `before` is the number of an
//! event.

mod checks;
mod clients;
mod diagnose;
mod disturbances;
mod events;
mod explanation;
pub mod faults;
mod groups;
mod mirror;
mod path;
mod programs;
mod questions;
mod records;
mod results;
mod run;
mod sends;
mod sequences;
mod settings;
mod shares;
mod subject;
#[cfg(test)]
mod tests;
mod timeline;
mod transactions;
pub mod verify;
mod waiting;

use std::collections::BTreeSet;

pub use checks::{is_suspected, mode_of, verdict_of};
pub use diagnose::{Diagnosis, diagnose, diagnose_all};
pub use events::fact_of;
pub use faultline_account::Harm;
use faultline_account::{Client, Period};
use faultline_checker::{Cause, Class, Ruling};
use faultline_scenario::Side;
use faultline_statement::{Mode, Role, Statement};
pub use path::{Decider, NextLimit, Path, Step, StepKind};
pub use programs::{ProgramHarm, explain_program};
pub use questions::{Unknown, Wanted, explain, first_of_each};
pub use results::explain_result;
pub use run::IndexedRun;
use serde::Serialize;
pub use subject::events_of_explanations;
pub use timeline::{LINES_MAX, Line, Setting, WhatHappened};

/// The records that share an explanation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct SameFate {
    /// This includes the record that the explanation follows.
    pub records: u64,
    /// The first and the last offset of each range of them, where offsets are known.
    pub offsets: Vec<(i64, i64)>,
}

impl SameFate {
    /// Counts records, and joins those of their offsets that are known to ranges.
    fn of(offsets: &[Option<i64>]) -> SameFate {
        let known: BTreeSet<i64> = offsets.iter().flatten().copied().collect();

        let mut ranges: Vec<(i64, i64)> = Vec::new();
        for offset in known {
            match ranges.last_mut() {
                Some((_, last)) if *last + 1 == offset => *last = offset,
                _ => ranges.push((offset, offset)),
            }
        }
        SameFate { records: offsets.len() as u64, offsets: ranges }
    }
}

/// All records of one partition that have the same harm, whatever their explanations are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SameHarm {
    pub records: u64,
    /// The value of the earliest one. Foreign bytes have none.
    pub first: Option<u64>,
}

/// The part of a wait that has one failure mode, or that has none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct WaitShare {
    pub part_ms: u64,
    pub whole_ms: u64,
}

/// The explanation of one record, one wait, one transaction or one broken rule.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Explanation {
    /// The name of its harm, or else `kept` or `transaction`.
    pub kind: &'static str,
    /// `None` for a record to which nothing happened, and for a transaction.
    #[serde(skip)]
    pub harm: Option<Harm>,
    /// The cluster of its entry in the account.
    #[serde(skip)]
    pub cluster: Side,
    /// Other names under which the checks found the same harm.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Harm>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition: String,
    /// Transactional id and producer epoch, `job-1@3`, if it is about a transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<u64>,
    /// In the order of their roles, and then of time. The verifier has accepted each of them.
    pub statements: Vec<Statement>,
    /// The statements that the verifier has rejected. Each is a bug in Faultline, and is never
    /// printed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rejected: Vec<Statement>,
    /// `None` if no failure mode fits.
    pub mode: Option<Mode>,
    /// A second mode that took part, such as the timeout that turned a wait into failed sends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub with: Option<Mode>,
    /// The faults that its events name, counted from 1 and in order. The harm may also occur
    /// without them.
    pub root: Vec<usize>,
    /// The line of the saved trace with the event that did the harm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decisive: Option<usize>,
    /// The checker's ruling, if the checker rules on this kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ruling: Option<Ruling>,
    pub same_fate: SameFate,
    /// It is set if `same_fate` has only some of the records with this harm.
    #[serde(skip)]
    pub same_harm: Option<SameHarm>,
    /// The share of its mode in a wait that has several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<WaitShare>,
    /// The client that was harmed, unless the harm is the same for all.
    #[serde(skip)]
    pub client: Option<Client>,
    /// The whole wait, if it is about one.
    #[serde(skip)]
    pub period: Option<Period>,
    /// Where the time of that wait went. Only the explanation of the deciding step has it.
    #[serde(skip)]
    pub path: Option<Path>,
    #[serde(skip)]
    pub timeline: WhatHappened,
}

impl Explanation {
    /// Whether it is about exactly this kind of harm.
    pub fn is(&self, harm: Harm) -> bool {
        self.harm == Some(harm)
    }

    /// Notes another name under which a check has found the same harm.
    fn add_name(&mut self, name: Harm) {
        if !self.is(name) && !self.also.contains(&name) {
            self.also.push(name);
        }
    }

    /// See [`Harm::counted_as`].
    pub fn counted_as(&self) -> Option<Harm> {
        self.harm.map(Harm::counted_as)
    }

    /// Whether it is about an acknowledged record that its own cluster did not return at the end.
    pub fn is_loss(&self) -> bool {
        self.cluster == Side::Source && self.harm.is_some_and(Harm::is_loss)
    }

    /// Whether the checker has ruled that nothing allows the harm.
    pub fn is_bug(&self) -> bool {
        self.ruling.as_ref().is_some_and(Ruling::is_bug)
    }

    /// See [`Ruling::severity`].
    pub fn severity(&self) -> Option<Class> {
        self.ruling.as_ref()?.severity()
    }

    /// The cause for which the checker allows it, if there is one.
    pub fn cause(&self) -> Option<Cause> {
        self.ruling.as_ref()?.cause()
    }

    /// The statements that have one role, in the order of time.
    pub fn with_role(&self, role: Role) -> impl DoubleEndedIterator<Item = &Statement> + Clone {
        self.statements.iter().filter(move |statement| statement.role == role)
    }
}
