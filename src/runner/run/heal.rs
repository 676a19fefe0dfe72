//! The third phase: all faults end, and the cluster must recover.

use std::time::Duration;

use faultline_checker::Mark;
use faultline_checker::state::Partition;
use faultline_checker::violation::ViolationKind;
use faultline_config::Acks;
use faultline_protocol::TopicPartition;
use faultline_protocol::coordinators::TRANSACTION_TOPIC;
use faultline_timeline::logs::is_internal;
use faultline_world::Time;

use super::mirror::Remote;
use super::progress::{Missing, Waited};
use super::supervisor::{OVERTIME_MAX, PHASE_MAX, Supervisor, holds_for_all};
use crate::nemesis::Nemesis;
use crate::recorder::RunState;

/// Followers are stuck if their lag does not shrink for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

impl Supervisor {
    /// Ends the workloads and every fault.
    pub async fn heal(
        &self,
        nemesis: &mut Nemesis,
        remote: Option<&mut Remote<'_>>,
        deadline: Time,
    ) -> Result<(), String> {
        // The last fault can begin now, and a client must act on its crash before that ends.
        let now = self.testbed.now();
        while self.recorder.state().crashes.began_at == Some(self.testbed.now()) {
            self.changed_or(now + Duration::from_micros(1)).await;
        }

        self.end_workloads();
        nemesis.heal_everything();
        if let Some(remote) = remote {
            remote.heal(deadline).await?;
        }

        loop {
            let has_restarted_all = nemesis.finish_restarts();
            if has_restarted_all || self.testbed.now() >= deadline {
                break;
            }
            self.changed_or(self.testbed.now() + Duration::from_secs(1)).await;
        }

        let is_answered = |state: &RunState| nemesis.is_answered(state);
        self.wait("administrators to be answered", deadline, is_answered).await?;
        nemesis.note_refusals();
        Ok(())
    }

    pub fn end_workloads(&self) {
        let mut state = self.recorder.state();
        state.stop_sending = true;
        state.cluster.groups.end(self.testbed.now());
    }

    /// Waits until the cluster has recovered. A failure to recover is a liveness violation, and the
    /// run still continues with the final read.
    pub async fn recover(&self, deadline: Time) -> Result<(), String> {
        let what = "the workloads to end after everything was healed";
        let ended = self.wait(what, deadline, |state| state.busy.is_empty()).await;
        self.await_unacknowledged().await?;

        let partitions = self.partitions();
        let are_in_sync = self.await_replicas(&partitions).await;
        if !are_in_sync {
            // A producer may still wait for such a partition, which is a finding already.
            self.note_broken_partitions(&partitions);
        } else if ended.is_err() && self.variant.has_transactions() {
            self.note_blocked_producers();
        } else {
            ended?;
        }

        self.await_controllers().await;

        // A reader would believe the leader of a deleted topic, so that broker gets time to fetch
        // the metadata.
        if partitions.iter().any(|id| self.recorder.state().cluster.has_unheard_namesake(*id)) {
            Mark::LeaderOfDeletedTopicAwaited.hit();
            self.sleep(Duration::from_secs(15)).await;
        }

        self.await_readers().await;
        Ok(())
    }

    /// A producer with acks=0 ends while its last records are on their way. They are not lost, so
    /// the final read must wait for them.
    async fn await_unacknowledged(&self) -> Result<(), String> {
        let mut topics = Vec::new();
        for (topic, _, config) in self.variant.producers() {
            if config.acks == Acks::Zero {
                topics.push(topic);
            }
        }
        if topics.is_empty() || self.await_still_logs(PHASE_MAX, |_| true).await {
            return Ok(());
        }

        // A member can write to another topic forever, if it retries a transaction that must fail.
        let is_own = |id: &TopicPartition| topics.iter().any(|topic| id.plain().is_of(topic));
        let have_arrived = self.await_still_logs(OVERTIME_MAX, is_own).await;
        if have_arrived { Ok(()) } else { Err("the records with acks=0 to arrive".to_owned()) }
    }

    /// Waits until some logs of the users' topics stand still, and returns whether they do in time.
    pub async fn await_still_logs(
        &self,
        timeout: Duration,
        is_awaited: impl Fn(&TopicPartition) -> bool,
    ) -> bool {
        let log_ends = || -> Vec<_> {
            let state = self.recorder.state();
            let partitions = state.cluster.partitions.values();
            let awaited = partitions.filter(|it| !is_internal(&it.id.name) && is_awaited(&it.id));
            awaited.map(Partition::leader_log_end).collect()
        };

        let deadline = self.testbed.now() + timeout;
        let mut before = Vec::new();
        while before != log_ends() {
            if self.testbed.now() >= deadline {
                return false;
            }
            before = log_ends();
            self.wait_at_most(Duration::from_secs(1), |_| false).await;
        }
        true
    }

    /// Returns whether every replica gets in sync. The timeout is extended while the lag shrinks,
    /// because small fetches or a throttle can exceed any fixed timeout. So can a log recovery.
    pub async fn await_replicas(&self, partitions: &[TopicPartition]) -> bool {
        let are_whole = holds_for_all(partitions, Partition::is_whole);
        let missing = |state: &RunState| Missing {
            violations: broken(state, partitions),
            gauge: lag_of(state, partitions),
        };

        let mut timeout = PHASE_MAX - STALL_TIMEOUT;
        let mut lag_before = i64::MAX;
        loop {
            match self.await_progress(timeout, &are_whole, missing).await {
                Waited::Done => return true,
                Waited::Hopeless => return false,
                Waited::TimedOut => {}
            }

            let lag = lag_of(&self.recorder.state(), partitions);
            if lag >= lag_before && !self.awaits_log_recovery() {
                return false;
            }

            Mark::SlowFollowerAwaited.hit_if(timeout == STALL_TIMEOUT);
            timeout = STALL_TIMEOUT;
            lag_before = lag;
        }
    }

    /// Whether a broker still recovers its logs, or has had too little time to catch up since.
    fn awaits_log_recovery(&self) -> bool {
        let recovered_at = self.recorder.state().recovered_at;
        recovered_at.is_some_and(|at| self.testbed.now() < at + STALL_TIMEOUT)
    }

    fn note_broken_partitions(&self, partitions: &[TopicPartition]) {
        let mut state = self.recorder.state();
        for (partition, violation) in broken(&state, partitions) {
            state.cluster.violate(self.testbed.now(), partition, violation);
        }
        state.trace_violations();
    }

    fn note_blocked_producers(&self) {
        let now = self.testbed.now();
        let log = TopicPartition::new(TRANSACTION_TOPIC, 0);

        let mut state = self.recorder.state();
        for producer in state.busy.clone() {
            // A missing marker comes first, because it says why the producer waits.
            state.cluster.check_markers(now);
            state.cluster.violate(now, log, ViolationKind::ProducerBlocked { producer });
        }
    }

    /// Every controller must follow the leader of the quorum.
    async fn await_controllers(&self) {
        let is_whole = self.wait_at_most(PHASE_MAX, |state| state.cluster.quorum.is_whole()).await;
        if !is_whole {
            let mut state = self.recorder.state();
            state.cluster.note_stuck_controllers(self.testbed.now());
            state.trace_violations();
        }
    }
}

fn lag_of(state: &RunState, partitions: &[TopicPartition]) -> i64 {
    let known = &state.cluster.partitions;
    partitions.iter().filter_map(|id| known.get(id)).map(Partition::lag).sum()
}

/// A violation for each of `partitions` that is not whole.
fn broken(state: &RunState, partitions: &[TopicPartition]) -> Vec<(TopicPartition, ViolationKind)> {
    let known = partitions.iter().filter_map(|id| state.cluster.partitions.get(id));
    let broken = known.filter(|partition| !partition.is_whole());
    broken.map(|partition| (partition.id, partition.why_not_whole())).collect()
}
