//! The one list of what a run has harmed, and the metrics that follow from it.
//!
//! Begin reading at `harm.rs`.
//!
//! [`Account::of`] asks the timeline what happened, and the checker whether Kafka allows it. Each
//! entry of the result is a [`Harmed`]: a kind of [`Harm`], a [`Scope`], the records or the waits,
//! and the ruling. [`Metrics::of`] counts these entries, and `faultline-explanation` divides the
//! same entries among failure modes. So a metric and its explanation cannot disagree.
//!
//! For example, a leader loses power while it alone has 47 acknowledged records:
//!
//! 1. The final read does not return them, so `list::records` asks the checker about each.
//! 2. They share a partition and a ruling, and so become one entry of the kind [`Harm::Lost`].
//! 3. The metric `lost` is the sum of such entries, for the cluster and for each topic.
//!
//! This crate knows neither why something happened, nor whether the scenario expected it.

mod cut_short;
mod entry;
mod harm;
mod list;
mod metrics;
pub mod series;
mod witness;

use std::cell::OnceCell;
use std::collections::BTreeSet;

use faultline_checker::check::{self, Anomalies, Anomaly};
use faultline_checker::{CheckResult, Checker, Ruling, RunOutcome};
use faultline_scenario::{Side, TARGET_METRICS, Variant};
use faultline_timeline::groups::Consumers;
use faultline_timeline::mirror::Failover;
use faultline_timeline::{End, Metric};

pub use entry::{
    Absence, Client, Extent, Harmed, HarmedRecord, Period, Place, Scope, Symptom, View, Waiter,
};
pub use harm::{Bound, Harm};
pub use list::ProgramWork;
pub use metrics::{Counts, GroupCounts, LostRecord, Metrics, Topic, Total, produce_latency};
pub use witness::Witness;

use crate::list::List;

/// The code that the servers of a run have executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Servers {
    /// Faultline's own Kafka, which reports every decision.
    Model,
    /// Apache Kafka. The memory of its leaders and coordinators is not seen.
    Kafka,
}

/// All harm of one run.
pub struct Account<'a> {
    pub variant: &'a Variant,
    pub outcome: &'a RunOutcome,
    pub servers: Servers,
    pub entries: Vec<Harmed>,
    /// The kinds that the run could have shown. The metric of any other is not zero, but missing.
    measured: BTreeSet<(View, Harm)>,
    /// What the checks have found in the clients' history.
    pub anomalies: Anomalies,
    /// The checker's ruling on each anomaly and violation.
    pub check_results: Vec<CheckResult>,
    /// The work of the users' programs that say what they process.
    pub programs: Vec<ProgramWork>,
    consumers: Consumers,
    failover: Option<Failover>,
    /// The checker's index of all records, if a ruling has needed it. It is costly to build again.
    pub checker: Option<Checker<'a>>,
}

impl<'a> Account<'a> {
    /// Lists the harm in a run of `variant`.
    pub fn of(variant: &'a Variant, outcome: &'a RunOutcome, servers: Servers) -> Account<'a> {
        let anomalies = anomalies_of(outcome);
        let rulings = Rulings::new(variant, outcome, servers);
        let check_results = rulings.check_results(&anomalies);
        let failover = outcome.timeline.failover();

        let mut list = List::new(variant, outcome);
        list.add_check_results(&check_results);
        list.add_writes();
        list.add_clients();
        let overtaken = list.add_records(&anomalies, &rulings);
        let consumers = list.add_groups(&overtaken, failover.as_ref());
        list.add_hung_readers(&consumers);
        let programs = list.add_programs();
        if let Some(failover) = &failover {
            list.add_mirror(failover);
        }

        Account {
            variant,
            outcome,
            servers,
            entries: list.entries,
            measured: list.measured,
            anomalies,
            check_results,
            programs,
            consumers,
            failover,
            checker: rulings.checker.into_inner(),
        }
    }

    /// The amount of all entries of one client and one kind.
    pub fn amount_of(&self, client: Client, kind: Harm) -> u64 {
        let own = self.entries.iter().filter(|entry| entry.scope.client == Some(client));
        own.filter(|entry| entry.kind == kind).map(Harmed::amount).sum()
    }

    /// The entries that make up the [`Total`] of a kind. Records add up. Waits of different clients
    /// happen side by side, so only the longest entry counts.
    pub fn counted(&self, kind: Harm) -> Vec<&Harmed> {
        let view = match kind.metric() {
            Some(metric) => view_of_clients(metric, self.failover.as_ref()),
            None => View::Cluster(Side::Source),
        };
        self.counted_in(view, kind)
    }

    /// Whether the metrics of a view count what happens in a scope.
    pub fn is_in(&self, view: View, scope: Scope) -> bool {
        scope.views(self.variant).contains(&view)
    }

    /// The entries that make up the total of a kind in a chosen cluster, topic or group.
    pub fn counted_in(&self, view: View, kind: Harm) -> Vec<&Harmed> {
        let entries = self.entries.iter().filter(|entry| {
            kind.includes(entry.kind) && entry.is_harmful && self.is_in(view, entry.scope)
        });
        if kind.is_time() {
            entries.max_by_key(|entry| entry.amount()).into_iter().collect()
        } else {
            entries.collect()
        }
    }
}

/// Counts only the sends and the missing records of a simulated run, which is faster than a whole
/// account. Also returns the worst ruling on a lost record.
pub fn count_records(variant: &Variant, outcome: &RunOutcome) -> (Counts, Option<Ruling>) {
    let mut list = List::new(variant, outcome);
    list.add_sends();
    list.add_missing(&Anomalies::default(), &Rulings::new(variant, outcome, Servers::Model));

    let (counts, _) = Counts::of(&outcome.timeline, &list.entries);
    (counts, metrics::worst_loss(&list.entries))
}

/// The cluster that a metric is about, unless somebody names one. After a failover, the clients see
/// only the target.
fn view_of_clients(metric: Metric, failover: Option<&Failover>) -> View {
    let has_failed_over = failover.is_some_and(|failover| failover.at_ms.is_some());
    if metric.is_of_mirror() || (has_failed_over && TARGET_METRICS.contains(&metric.name())) {
        View::Cluster(Side::Target)
    } else {
        View::Cluster(Side::Source)
    }
}

/// Finds the anomalies in a run's history. Only the final read tells a lost record from an unread
/// one, so an incomplete run has no losses.
fn anomalies_of(outcome: &RunOutcome) -> Anomalies {
    let mut anomalies = check::analyze(&outcome.history);
    if outcome.end != End::Complete {
        anomalies.remove(Anomaly::Unseen);
        anomalies.remove(Anomaly::LostWrite);
        anomalies.remove(Anomaly::LostLatest);
    }
    anomalies
}

/// Asks the checker, and allows for what it cannot see on Apache Kafka.
struct Rulings<'a> {
    variant: &'a Variant,
    outcome: &'a RunOutcome,
    servers: Servers,
    checker: OnceCell<Checker<'a>>,
}

impl<'a> Rulings<'a> {
    fn new(variant: &'a Variant, outcome: &'a RunOutcome, servers: Servers) -> Rulings<'a> {
        Rulings { variant, outcome, servers, checker: OnceCell::new() }
    }

    fn check(&self) -> &Checker<'a> {
        self.checker.get_or_init(|| Checker::of(self.outcome))
    }

    fn check_results(&self, anomalies: &Anomalies) -> Vec<CheckResult> {
        match self.servers {
            Servers::Model => faultline_checker::check_results_by(
                self.outcome,
                anomalies,
                |violation| violation.ruling.clone(),
                |anomaly, evidence| self.check().anomaly(anomaly, evidence),
            ),
            Servers::Kafka => {
                faultline_checker::check_results_on_kafka(self.variant, self.outcome, anomalies)
            }
        }
    }

    /// See [`Checker::missing`].
    fn on_missing(&self, record: &faultline_timeline::records::Record) -> Option<Ruling> {
        self.check().missing(&self.outcome.timeline, record)
    }

    /// On Apache Kafka, nobody sees which writes a faulty disk has dropped. The record is lost all
    /// the same, but that need not be a bug.
    fn as_far_as_seen(&self, ruling: Ruling) -> Ruling {
        let may_miss_an_exemption =
            self.servers == Servers::Kafka && !faultline_checker::sees_all_losses(self.variant);
        if ruling.is_bug() && may_miss_an_exemption {
            return Ruling::Unknown;
        }
        ruling
    }

    /// Rules on one case of an anomaly. On Apache Kafka a bug becomes [`Ruling::Unknown`], because
    /// only [`Self::check results`] considers the causes that the checker cannot see.
    fn on_anomaly(&self, anomaly: Anomaly, evidence: &check::Evidence) -> Ruling {
        let ruling = self.check().anomaly(anomaly, evidence);
        if ruling.is_bug() && self.servers == Servers::Kafka {
            return Ruling::Unknown;
        }
        ruling
    }
}
