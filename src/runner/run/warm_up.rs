//! The end of booting: members without a `start` form their groups, and all followers fetch, so
//! that a scenario begins as a running system. Nothing makes the members commit, so they do that as
//! their clients would.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use faultline_config::GroupProtocol;
use faultline_scenario::Workload;
use faultline_world::name::Name;

use super::supervisor::Supervisor;
use crate::lifecycle::LOOK_INTERVAL;

/// Some groups never form. The run begins anyway after this time.
const WARM_UP_MAX: Duration = Duration::from_secs(60);

impl Supervisor {
    /// Whether a workload begins before time zero. A test's program starts when it would alone.
    pub fn starts_warm(&self, workload: &Workload) -> bool {
        self.variant.starts_warm(workload) && !self.programs.contains_key(workload.name())
    }

    /// Starts the warm members, and returns at time zero.
    pub async fn warm_up(&self) -> Result<(), String> {
        let mut groups: BTreeMap<&str, Vec<&Workload>> = BTreeMap::new();
        for workload in &self.variant.workloads {
            if let Some(membership) = workload.membership()
                && self.starts_warm(workload)
            {
                self.start_workload(workload, 0);
                groups.entry(&membership.group).or_default().push(workload);
            }
        }

        let deadline = self.testbed.now() + WARM_UP_MAX;
        let is_warm = || self.do_followers_fetch() && groups.values().all(|it| self.has_formed(it));
        while self.testbed.now() < deadline && !is_warm() {
            self.sleep(LOOK_INTERVAL).await;
            self.check_commands()?;
        }
        if groups.is_empty() {
            return Ok(());
        }

        // Every member must learn of time zero before it comes, because it may have to act then.
        let time_zero = self.testbed.now() + 2 * LOOK_INTERVAL;
        self.recorder.state().roster.time_zero = Some(time_zero);
        self.testbed.sleep_until(time_zero).await;
        Ok(())
    }

    /// A follower can hear of a new partition before its leader does. Its first fetch is then
    /// rejected, and no write with acks=all succeeds until its backoff is over.
    fn do_followers_fetch(&self) -> bool {
        self.recorder.state().delayed_followers.is_empty()
    }

    /// Whether the members of one group are ready, and own all partitions of their topics.
    fn has_formed(&self, members: &[&Workload]) -> bool {
        let state = self.recorder.state();
        let mut owned = BTreeSet::new();
        let mut topics = BTreeSet::new();

        for member in members {
            let Some(ready) = state.roster.ready.get(&Name::of(member.name())) else {
                return false;
            };
            if self.testbed.now() < ready.since + self.time_to_converge(member, members.len()) {
                return false;
            }
            owned.extend(ready.assignment.iter().copied());
            topics.extend(member.topics());
        }

        let mut partitions =
            topics.into_iter().flat_map(|topic| state.cluster.partitions_of(topic));
        partitions.all(|partition| owned.contains(&partition.plain()))
    }

    /// The time after which an unchanged assignment is final.
    ///
    /// Only in the classic protocol does a member know that its group still rebalances. Otherwise
    /// one heartbeat makes the coordinator assign, and the next one brings the result. Meanwhile,
    /// the first fetches of a share group set its start offsets, which no member sees.
    fn time_to_converge(&self, member: &Workload, members: usize) -> Duration {
        let brokers = &self.variant.cluster.config;
        if let Some(sharing) = member.sharing() {
            return 2 * sharing.config(brokers).heartbeat_interval;
        }

        let protocol = member.consumer_config().map(|config| config.group_protocol);
        if protocol == Some(GroupProtocol::Consumer) && members > 1 {
            return 2 * brokers.groups.consumer_heartbeat_interval;
        }
        Duration::ZERO
    }
}
