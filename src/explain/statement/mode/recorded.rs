//! Some rules list alternatives, such as "its retries or its time". An explanation has only one of
//! them.

use faultline_protocol::observe::EndedBy;
use faultline_protocol::reasons::Awaited;

use crate::{Fact, Mode, Statement};

/// A coordinator rejects the offsets of a transaction with these if their member has left.
const ERRORS_OF_FORMER_MEMBERS: [&str; 4] =
    ["UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "STALE_MEMBER_EPOCH", "FENCED_INSTANCE_ID"];

impl Mode {
    /// The attribute of its message that has the rule for these `statements`. The general rule is
    /// left if they do not show which alternative it was.
    pub(crate) fn rule_for(self, statements: &[Statement]) -> &'static str {
        let mut facts = statements.iter().map(|statement| &statement.fact);
        facts.find_map(|fact| self.alternative(fact)).unwrap_or("rule")
    }

    fn alternative(self, fact: &Fact) -> Option<&'static str> {
        use Mode::*;
        if let Fact::Setting { key, .. } = fact {
            return match (self, key.as_str()) {
                (CommitBeforeProcessing | ProcessedOutOfOrder, "workers") => Some("by-workers"),
                (CommitBeforeProcessing, "enable.auto.commit") => Some("automatic"),
                (CommittedOffsetGone, "min.insync.replicas") => Some("one-in-sync"),
                (CommittedOffsetGone, "offsets.topic.replication.factor") => Some("one-replica"),
                (DiskFull, "log.initial.task.delay.ms") => Some("before-retention"),
                (RetryOvertaken, "client") => Some("each-alone"),
                (ProducerGaveUp, "retries") => Some("by-retries"),
                (ProducerGaveUp, "delivery.timeout.ms" | "max.block.ms") => Some("by-time"),
                _ => None,
            };
        }

        match (self, fact) {
            (CommittedOffsetGone, Fact::CommitRemoved { lower: None, .. }) => Some("expired"),
            (ProcessedOutOfOrder, Fact::ProcessingFailed { .. }) => Some("by-retry-topic"),
            (ConsumerNotRunning, Fact::Waited { awaited: Awaited::Resume, .. }) => Some("paused"),
            (ConsumerNotRunning, Fact::MemberEnded { .. }) => Some("no-member"),
            (TransactionEndedByOthers, Fact::TransactionDecided { by: EndedBy::Timeout, .. }) => {
                Some("by-time")
            }
            (TransactionEndedByOthers, Fact::TransactionDecided { by: EndedBy::Successor, .. }) => {
                Some("by-successor")
            }
            (TransactionEndedByOthers, Fact::IdTaken { .. }) => Some("by-successor"),
            (TransactionEndedByOthers, Fact::SendEnded { error: Some(error), .. })
                if ERRORS_OF_FORMER_MEMBERS.contains(&error.as_str()) =>
            {
                Some("by-group")
            }
            (SessionExpired, Fact::Limit { .. }) => Some("of-wait"),
            (OpenTransaction, Fact::Waited { awaited: Awaited::CommittedOffset, .. }) => {
                Some("of-offsets")
            }
            (SlowLeader, Fact::Traffic { .. }) => Some("by-traffic"),
            _ => None,
        }
    }
}
