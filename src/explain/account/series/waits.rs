//! The waits of a run: those of the whole cluster, and those of each topic and group.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use faultline_timeline::Metric;
use faultline_world::name::Name;
use indexmap::IndexSet;

use crate::list::scope_of_reading;
use crate::witness::{WAITS, period_of};
use crate::{Account, Client, Extent, Harm, Harmed, Period, View};

/// The waits that one metric measures in one view.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wait {
    pub metric: Metric,
    pub view: View,
    /// The partition of the longest wait, or else its client or its group.
    pub subject: Option<Name>,
    /// The parts of the longest wait. Their lengths add up to the metric.
    pub periods: Vec<Range<Duration>>,
    /// The times in which any wait was in progress, in their order. Of stalls, read delays and
    /// commit outages, only the longest of each partition or member is known.
    pub all: Vec<Range<Duration>>,
}

impl Account<'_> {
    /// Each wait of the cluster, and then of its topics or groups in the order of the scenario.
    pub(super) fn waits(&self) -> Vec<Wait> {
        let mut waits = Vec::new();
        for metric in WAITS {
            let mut periods = self.periods_by_view(metric);
            for view in self.views_of(metric) {
                if let Some(periods) = periods.remove(&view) {
                    waits.extend(self.wait(view, metric, periods));
                }
            }
        }
        waits
    }

    /// Topics have the waits for a partition, and groups those of members. An expectation can also
    /// ask for the other kind of view.
    fn views_of(&self, metric: Metric) -> IndexSet<View> {
        let variant = self.variant;
        let mut views = IndexSet::from([View::SOURCE]);
        if matches!(metric, Metric::WriteOutage | Metric::ReadDelay) {
            views.extend(variant.topics.iter().map(|topic| View::topic(&topic.name)));
        } else {
            let members = variant.workloads.iter().filter_map(|workload| workload.membership());
            views.extend(members.map(|member| View::group(&member.group)));
        }

        for expectation in variant.expect.iter().filter(|it| it.metric == metric.name()) {
            views.extend(expectation.topic.as_deref().map(View::topic));
            views.extend(expectation.group.as_deref().map(View::group));
        }
        views
    }

    /// The periods of each view that can have this kind of wait.
    fn periods_by_view(&self, metric: Metric) -> BTreeMap<View, Vec<Period>> {
        let mut periods = BTreeMap::<View, Vec<Period>>::new();
        if metric == Metric::ProcessingDelay {
            for reading in &self.consumers.partitions {
                let delays = reading.long_delays.iter();
                let delays = delays.map(|delay| Period { from: delay.start, until: delay.end });
                for view in scope_of_reading(reading).views(self.variant) {
                    periods.entry(view).or_default().extend(delays.clone());
                }
            }
            return periods;
        }

        for entry in self.entries.iter().filter(|entry| Some(entry.kind) == Harm::of(metric)) {
            for view in entry.scope.views(self.variant) {
                periods.entry(view).or_default().extend(periods_of(entry));
            }
        }
        periods
    }

    fn wait(&self, view: View, metric: Metric, others: Vec<Period>) -> Option<Wait> {
        let entry = self.wait_of(view, metric)?;

        let periods = match entry.extent {
            Extent::Waits(_) => periods_of(&entry),
            // The delay of a record that was never processed begins before it waits for its group.
            Extent::Backlog { first, .. } => {
                let delay = self.readings_in(view).map(|it| it.processing_delay_ms).max()?;
                vec![Period::before(period_of(first).until, Duration::from_millis(delay))]
            }
            Extent::Records(_) | Extent::Cases(_) => return None,
        };
        let client = entry.scope.client.map(|client| match client {
            Client::Group(name) | Client::Machine(name) | Client::Program(name) => name,
        });

        let range = |it: &Period| self.since_start(it.from)..self.since_start(it.until);
        Some(Wait {
            metric,
            view,
            subject: entry.scope.partition().or(client),
            all: united(periods.iter().chain(&others).map(range).collect()),
            periods: periods.iter().map(range).collect(),
        })
    }
}

fn periods_of(entry: &Harmed) -> Vec<Period> {
    let Extent::Waits(waits) = &entry.extent else { return Vec::new() };
    waits.iter().map(|(period, _)| *period).collect()
}

/// Sorts periods, and joins those that touch.
fn united(mut periods: Vec<Range<Duration>>) -> Vec<Range<Duration>> {
    periods.sort_by_key(|period| period.start);
    periods.dedup_by(|next, joined| {
        let touches = next.start <= joined.end;
        if touches {
            joined.end = joined.end.max(next.end);
        }
        touches
    });
    periods
}
