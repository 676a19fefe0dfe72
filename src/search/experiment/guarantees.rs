//! Tells a trade from a fix. A trade weakens a guarantee, even if no record of these runs suffers.
//!
//! The settings are compared after they have taken effect. So it does not matter which row has
//! made a change, or whether the file sets a key for a topic or for the brokers.

use faultline_config::{EffectiveTopicConfig, Stores};
use faultline_explanation::Harm;
use faultline_scenario::{CommitStyle, Variant};
use faultline_verdict::CheckedRun;
use itertools::Itertools as _;

/// What an application can rely on, and a candidate may give up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Guarantee {
    /// An acknowledged record survives.
    Durability,
    /// A record stays until a slow consumer has read it.
    Retention,
    /// A member finishes each record before it begins the next.
    Order,
    /// A commit never passes the record of a slower worker.
    CommitOrder,
    /// The producers write at their rate.
    Load,
    /// A producer stops an earlier one with the same transactional id.
    Fencing,
}

impl Guarantee {
    /// The guarantees that are weaker `after` a change.
    pub(crate) fn weakened(before: &Variant, after: &Variant) -> Vec<Guarantee> {
        let mut weakened = Vec::new();
        for (old, new) in before.topics.iter().zip(&after.topics) {
            let old = old.effective_config(&before.cluster.config);
            let new = new.effective_config(&after.cluster.config);
            if is_less_durable(&old, &new) {
                weakened.push(Guarantee::Durability);
            }
            if deletes_sooner(&old, &new) {
                weakened.push(Guarantee::Retention);
            }
        }

        if transaction_copies(after) < transaction_copies(before) {
            weakened.push(Guarantee::Durability);
        }

        if groups_with_pools(after).any(|new| groups_with_pools(before).all(|old| old != new)) {
            weakened.push(Guarantee::Order);
        }

        if groups_with_racing_commits(after)
            .any(|it| !groups_with_racing_commits(before).contains(&it))
        {
            weakened.push(Guarantee::CommitOrder);
        }

        if transactional_ids(after) > transactional_ids(before) {
            weakened.push(Guarantee::Fencing);
        }

        // No candidate raises a rate.
        let mut producers = before.producers().zip(after.producers());
        if producers.any(|((_, old, _), (_, new, _))| old.rate != new.rate) {
            weakened.push(Guarantee::Load);
        }
        weakened
    }

    pub(crate) fn protects_from(self, harm: Harm) -> bool {
        self.prevented().iter().any(|it| it.counted_as() == harm.counted_as())
    }

    fn prevented(self) -> &'static [Harm] {
        match self {
            Guarantee::Durability => &[Harm::Lost],
            Guarantee::Retention => &[Harm::Deleted, Harm::Skipped],
            Guarantee::Order => &[Harm::Reordered, Harm::Skipped],
            Guarantee::CommitOrder => &[Harm::Skipped],
            Guarantee::Load => &[],
            Guarantee::Fencing => &[Harm::Duplicated],
        }
    }
}

/// The harm that the expectations of a file limit, as `lost = 0` does.
pub struct Expected(Vec<Harm>);

impl Expected {
    pub fn of(run: &CheckedRun) -> Expected {
        let mut limited = Vec::new();
        for expectation in run.conclusion.expectations.iter().filter(|it| !it.is_positive) {
            if let Some(harm) = expectation.harm {
                limited.push(harm);
            }
            if let Some(rule) = expectation.check_name {
                limited.push(Harm::Rule(rule, None));
            }
        }
        Expected(limited)
    }

    pub fn limits(&self, harm: Harm) -> bool {
        self.0.iter().any(|it| it.counted_as() == harm.counted_as())
    }

    pub(crate) fn relies_on(&self, guarantee: Guarantee) -> bool {
        self.0.iter().any(|harm| guarantee.protects_from(*harm))
    }
}

/// A minimum above the number of brokers guarantees nothing more, because no write can meet it.
fn transaction_copies(variant: &Variant) -> i64 {
    let cluster = &variant.cluster;
    i64::from(cluster.config.transactions.topic_min_isr).min(cluster.brokers.into())
}

fn transactional_ids(variant: &Variant) -> usize {
    variant.producers().map(|(.., config)| &config.transactional_id).sorted().dedup().count()
}

fn is_less_durable(old: &EffectiveTopicConfig, new: &EffectiveTopicConfig) -> bool {
    new.min_insync_replicas < old.min_insync_replicas
        || (new.unclean_leader_election_enable && !old.unclean_leader_election_enable)
        || new.log.flush_messages > old.log.flush_messages
        || new.log.flush_ms > old.log.flush_ms
}

fn deletes_sooner(old: &EffectiveTopicConfig, new: &EffectiveTopicConfig) -> bool {
    // A negative limit is no limit.
    let limit = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    limit(new.log.retention_ms) < limit(old.log.retention_ms)
        || limit(new.log.retention_bytes) < limit(old.log.retention_bytes)
        || new.log.compaction.delete_retention < old.log.compaction.delete_retention
}

fn groups_with_pools(variant: &Variant) -> impl Iterator<Item = &String> {
    let members = variant.workloads.iter().filter_map(|workload| workload.membership());
    members.filter(|member| member.workers > 1).map(|member| &member.group)
}

/// Each of their workers commits or stores its own record. Real threads then overtake each other,
/// also if the file gives them all the same `processing`, with which no run would show that.
fn groups_with_racing_commits(variant: &Variant) -> impl Iterator<Item = &String> {
    variant.workloads.iter().filter(|it| it.works_in_parallel()).filter_map(|workload| {
        let (config, member) = (workload.consumer_config()?, workload.membership()?);
        let stores_each = config.enable_auto_commit && config.stores() == Stores::Processed;
        (member.commit == CommitStyle::After || stores_each).then_some(&member.group)
    })
}
