//! The subjects of explanations.

use faultline_judge::check::Anomaly;
use faultline_judge::{Damage, Rule};
use faultline_timeline::mirror::MirrorHarm;

/// The thing that an explanation is about. It prints and is serialized as its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Kind {
    Found(Damage),
    /// A consumer read an acknowledged record, but the final read did not return it.
    Lost,
    Compacted,
    SentAndMissing,
    /// Nothing happened to the record.
    #[default]
    Kept,
    /// The records are in no log, or only in transactions that were not committed.
    Failed,
    /// The producer does not know whether the records were written.
    Unconfirmed,
    Skipped,
    Unprocessed,
    DeadLettered,
    Late,
    OutOfOrder,
    /// A group processed records after later ones that have no key or another key.
    Overtaken,
    Reprocessed,
    Unavailable,
    Transaction,
    /// The record was harmed between two clusters.
    Across(MirrorHarm),
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Found(damage) => damage.name(),
            Kind::Across(harm) => harm.figure().name(),
            Kind::Lost => "lost",
            Kind::Compacted => "compacted",
            Kind::SentAndMissing => "sent-and-missing",
            Kind::Kept => "kept",
            Kind::Failed => "failed",
            Kind::Unconfirmed => "unconfirmed",
            Kind::Skipped => "skipped",
            Kind::Unprocessed => "unprocessed",
            Kind::DeadLettered => "dead-lettered",
            Kind::Late => "late",
            Kind::Overtaken => "overtaken",
            Kind::OutOfOrder => "out-of-order",
            Kind::Reprocessed => "reprocessed",
            Kind::Unavailable => "unavailable",
            Kind::Transaction => "transaction",
        }
    }

    /// Whether it is about an acknowledged record that is gone.
    pub fn is_loss(self) -> bool {
        matches!(self, Kind::Lost | Kind::Compacted)
            || matches!(self, Kind::Found(damage) if damage.is_loss())
    }
}

impl From<Anomaly> for Kind {
    fn from(anomaly: Anomaly) -> Kind {
        Kind::Found(anomaly.into())
    }
}

impl From<Rule> for Kind {
    fn from(rule: Rule) -> Kind {
        Kind::Found(rule.into())
    }
}

faultline_protocol::shown_as_name!(Kind);
