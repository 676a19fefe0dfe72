//! The end of a run heals all faults. This file says which times that can have shortened.

use std::time::Duration;

use faultline_timeline::Metric;
use faultline_timeline::reads::visit_read_delays;
use faultline_timeline::writes::OUTAGE_BEYOND;

use crate::list::scope_of_reading;
use crate::{Account, Client, Extent, Harm, Period, Scope, View};

impl Account<'_> {
    /// Whether a metric might be higher if a fault had lasted longer than it did. `lasted` are its
    /// start and its healing, both since time zero.
    pub fn may_be_cut_short(&self, view: View, metric: Metric, lasted: [Duration; 2]) -> bool {
        let [began, healed] = lasted.map(|time| self.outcome.started_at + time);
        match metric {
            // These begin only when a timeout has noticed the fault, or when its victim returns.
            Metric::UnderReplicated | Metric::Rebalancing | Metric::TotalUnowned => true,
            // The target lacks the same records whenever the source returns.
            Metric::Rpo => false,
            _ if !metric.is_time() => false,
            // A wait shows only when it has lasted longer than a healthy one.
            _ if healed.since(began) <= OUTAGE_BEYOND => true,
            _ => self.all_waits(metric).into_iter().any(|(scope, wait)| {
                // A member that resumes can end its wait at that very moment.
                let is_in_progress = (wait.from..=wait.until).contains(&healed);
                is_in_progress && wait.length() >= OUTAGE_BEYOND && self.is_in(view, scope)
            }),
        }
    }

    /// The waits that a metric measures. Those of up to [`OUTAGE_BEYOND`] may be missing.
    ///
    /// `recovery` has none, because it is not even measured if a backlog outlasts the producers.
    fn all_waits(&self, metric: Metric) -> Vec<(Scope, Period)> {
        let mut waits = Vec::new();
        match metric {
            // A send waits for as long as its partition takes no write.
            Metric::WriteOutage | Metric::TotalWriteOutage | Metric::Latency => {
                waits = self.listed_waits(Harm::WriteOutage);
            }
            Metric::Rto => waits = self.listed_waits(Harm::Rto),
            Metric::Stall | Metric::ProcessingDelay => {
                for reading in &self.consumers.partitions {
                    let is_stall = metric == Metric::Stall;
                    let long =
                        if is_stall { &reading.stall.all_long } else { &reading.long_delays };
                    for wait in long {
                        let period = Period { from: wait.start, until: wait.end };
                        waits.push((scope_of_reading(reading), period));
                    }
                }
            }
            Metric::CommitOutage => {
                for outage in self.outcome.timeline.all_commit_outages() {
                    let scope = Scope::CLUSTER.for_client(Client::Machine(outage.member));
                    let from = outage.first.at;
                    waits.push((scope, Period { from, until: from + outage.length }));
                }
            }
            Metric::ReadDelay => visit_read_delays(&self.outcome.history, |delay| {
                let client = self.outcome.timeline.client(delay.process).map(Client::Machine);
                let scope = Scope { client, ..Scope::of_partition(delay.partition) };
                waits.push((scope, Period { from: delay.from, until: delay.until }));
            }),
            _ => {}
        }
        waits
    }

    /// The waits of the entries of one kind, each from its first part to its last.
    fn listed_waits(&self, kind: Harm) -> Vec<(Scope, Period)> {
        let mut waits = Vec::new();
        for entry in self.entries.iter().filter(|entry| entry.kind == kind) {
            if let Extent::Waits(parts) = &entry.extent
                && let Some(((first, _), (last, _))) = parts.first().zip(parts.last())
            {
                waits.push((entry.scope, Period { from: first.from, until: last.until }));
            }
        }
        waits
    }
}
