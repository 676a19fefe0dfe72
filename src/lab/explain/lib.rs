//! The stories of a run: how a record was lost, repeated, skipped or delayed, and how a rule was
//! broken.
//!
//! A story is the life of one record or one wait, and the chain of its causes back to a fault, a
//! setting or an act of the application. Where the chain breaks, the story says so. It consists of
//! [`Statement`]s, which have no prose, and [`verify`] checks each of them against the events.
//!
//! `cases` chooses the stories. `records`, `groups`, `waiting`, `programs` and `mirror` each begin
//! one family of them. `chain` follows the causes from any event, and `obstacles` knows which fault
//! held up which machine or link.

mod cases;
mod chain;
mod checks;
mod events;
mod groups;
mod harm;
mod mirror;
mod obstacles;
mod programs;
mod records;
mod run;
mod settings;
mod story;
mod transactions;
pub mod verify;
mod waiting;

pub use cases::{Unknown, Wanted, explain, first_of_each, subject_of_stories};
use faultline_judge::{Cause, Class, Ruling};
use faultline_statement::{Role, Statement};
pub use harm::Harm;
pub use programs::{ProgramHarm, explain_program};
pub use run::Run;
use serde::Serialize;

/// The records that share a story.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct SameFate {
    /// This includes the record that the story follows.
    pub records: u64,
    /// The first and the last offset of each range of them, where offsets are known.
    pub offsets: Vec<(i64, i64)>,
}

/// The story of one record, one wait, one transaction or one broken rule.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Explanation {
    /// The name of its harm, or else `kept` or `transaction`.
    pub kind: &'static str,
    /// `None` for a record to which nothing happened, and for a transaction.
    #[serde(skip)]
    pub harm: Option<Harm>,
    /// The harm happened between two clusters.
    #[serde(skip)]
    pub is_across: bool,
    /// Other names under which the checks found the same damage.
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
    /// The faults at which the chain of causes ends, counted from 1 and in order.
    pub root: Vec<usize>,
    /// Whether the chain ends at a fault, a setting or an act of the application.
    pub is_known: bool,
    /// The line of the saved trace with the last event of the chain, which did the harm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decisive: Option<usize>,
    /// The judge's ruling, if the judge rules on this kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ruling: Option<Ruling>,
    pub same_fate: SameFate,
    /// The faults that could have reached a machine of the story, by their indexes. Experiments try
    /// only these.
    #[serde(skip)]
    pub linked: Vec<usize>,
}

impl Explanation {
    /// Whether it is about exactly this kind of harm.
    pub fn is(&self, harm: Harm) -> bool {
        self.harm == Some(harm)
    }

    /// See [`Harm::counted_as`].
    pub fn counted_as(&self) -> Option<Harm> {
        self.harm.map(Harm::counted_as)
    }

    /// Whether it is about an acknowledged record that its own cluster did not return at the end.
    pub fn is_loss(&self) -> bool {
        !self.is_across && self.harm.is_some_and(Harm::is_loss)
    }

    /// Whether it tells a harm that a report counts. The record that waited longest tells a stall.
    pub fn tells(&self, harm: Harm) -> bool {
        match harm {
            Harm::Stall => self.is(Harm::Late) || self.is(Harm::Unprocessed),
            Harm::Deleted => self.is_loss() || self.is(Harm::Deleted),
            Harm::UnreadableRecords => self.counted_as() == Some(Harm::Lost),
            Harm::Rule(rule, _) => self.is(Harm::Rule(rule, None)),
            _ => self.counted_as() == Some(harm),
        }
    }

    pub fn is_bug(&self) -> bool {
        self.ruling.as_ref().is_some_and(Ruling::is_bug)
    }

    /// See [`Ruling::severity`].
    pub fn severity(&self) -> Option<Class> {
        self.ruling.as_ref()?.severity()
    }

    /// The cause for which the judge allows it, if there is one.
    pub fn cause(&self) -> Option<Cause> {
        self.ruling.as_ref()?.cause()
    }

    pub fn with_role(&self, role: Role) -> impl DoubleEndedIterator<Item = &Statement> + Clone {
        self.statements.iter().filter(move |statement| statement.role == role)
    }
}
