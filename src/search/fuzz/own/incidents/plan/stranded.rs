//! The incident of a client that outlives the failure of its rack. A power loss ends the waits of
//! the clients there, but an isolated or frozen one waits for the whole fault.

use faultline_scenario::{Expectation, FaultKind, Target, Workload};
use faultline_trial::limits::is_upper_limit;
use faultline_verdict::Metric;

use super::Planner;
use super::schedule::{Schedule, failures};

impl Planner<'_> {
    /// That wait is the same in each rack, so each sort of client gets one run.
    pub(super) fn strandings(&self, kind: FaultKind) -> Vec<Schedule> {
        let length = self.lengths.servers;

        let mut sorts = Vec::new();
        let mut schedules = Vec::new();
        for side in self.sides(self.unit(0)) {
            for client in self.busy_in(&side.targets) {
                let limits = self.limits_on_own_waits(client, &side.targets);
                if limits.is_empty() {
                    continue;
                }
                let group = client.membership().map(|membership| &membership.group);
                let sort = (limits, client.topics(), group, client.entries(None));
                if sorts.contains(&sort) {
                    continue;
                }
                sorts.push(sort);

                let focus = self.focus_of(client);
                let faults = failures(kind, &side.targets, self.at_work(client, &focus), length, 1);
                let plain = Schedule::new(faults, focus.at + length);
                schedules.push(self.at_danger_of(client, plain, &focus));
            }
        }
        schedules
    }

    /// The limits on what a client itself sends or commits, if it fails together with `targets`.
    fn limits_on_own_waits(&self, client: &Workload, targets: &[Target]) -> Vec<&Expectation> {
        let hit = self.machines_in(targets);
        let has_peer_outside = self.variant.peers_of(client).any(|peer| !hit.contains(&peer.name));

        let is_own = |limit: &&Expectation| {
            let is_writer = client.writer().is_some_and(|(topic, _)| {
                limit.topic.as_ref().is_none_or(|limited| limited == topic)
            });
            let is_member = client.membership().is_some_and(|own| {
                limit.group.as_ref().is_none_or(|limited| *limited == own.group)
            });
            match limit.metric.parse() {
                Ok(Metric::WriteOutage | Metric::TotalWriteOutage) => {
                    is_writer && !has_peer_outside
                }
                Ok(Metric::Latency | Metric::Failed | Metric::Unknown) => is_writer,
                Ok(Metric::CommitOutage | Metric::FailedCommits | Metric::Rebalancing) => is_member,
                _ => false,
            }
        };
        self.variant.expect.iter().filter(|limit| is_upper_limit(limit)).filter(is_own).collect()
    }
}
