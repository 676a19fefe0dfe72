//! The order of the phases of a run, and the ways to wait that all phases share.

use std::cell::Cell;
use std::future::{Future as _, poll_fn};
use std::task::Poll;
use std::time::Duration;

use faultline_checker::state::Partition;
use faultline_protocol::TopicPartition;
use faultline_scenario::Variant;
use faultline_trace::Phase;
use faultline_trace::outcome::End;
use faultline_world::Time;
use faultline_world::sim::FrameWindow;

use super::Programs;
use super::mirror::Remote;
use crate::cluster::Cluster;
use crate::commands;
use crate::recorder::{Recorder, RunState};
use crate::testbed::Testbed;

/// The simulated time that each of booting, creating topics, healing and the final read may take.
/// The waits for replicas and readers last longer while those make progress.
pub(super) const PHASE_MAX: Duration = Duration::from_secs(300);
/// The simulated time by which workloads may exceed their schedule. A producer fails after its
/// `delivery.timeout.ms`, so only a hang reaches this limit.
pub(super) const OVERTIME_MAX: Duration = Duration::from_secs(3600);

/// The metrics of a run that only the supervisor knows.
#[derive(Default)]
pub(super) struct RunMetrics {
    pub digest: u64,
    pub started_at: Time,
    pub ended_at: Time,
    pub messages: u64,
}

/// Takes one run through its phases. If a phase does not end, the error says what it waited for.
pub(super) struct Supervisor {
    pub testbed: Testbed,
    pub cluster: Cluster,
    pub recorder: Recorder,
    pub variant: Variant,
    pub programs: Programs,
}

impl Supervisor {
    /// The servers of `cluster` have been started.
    pub fn new(cluster: Cluster, variant: Variant, programs: Programs) -> Supervisor {
        let testbed = cluster.testbed.clone();
        let recorder = cluster.recorder.clone();
        Supervisor { testbed, cluster, recorder, variant, programs }
    }

    pub async fn supervise(
        mut self,
        duration: Option<Duration>,
        frames: Option<FrameWindow>,
    ) -> (End, RunMetrics) {
        for workload in &mut self.variant.workloads {
            let mut rng = self.testbed.rng(&format!("times-{}", workload.name()));
            workload.draw_times(&mut rng);
        }
        if let Some(window) = frames {
            self.testbed.capture(window);
        }

        let mut metrics = RunMetrics::default();
        let end = match self.phases(duration, &mut metrics).await {
            Ok(()) => End::Complete,
            Err(waiting_for) => {
                self.recorder.state().timeline.give_up_at(self.testbed.now());
                End::Unfinished(waiting_for)
            }
        };

        metrics.ended_at = self.testbed.now();
        metrics.messages = self.testbed.frames();
        metrics.digest = self.testbed.digest();
        self.recorder.state().holds.ended.extend(self.testbed.holds());
        self.recorder.state().frames = self.testbed.take_captured();

        // The probe looks for bugs of our servers.
        if end == End::Complete && self.testbed.real.is_none() {
            self.probe().await;
        }
        (end, metrics)
    }

    /// All phases before the probe.
    pub async fn phases(
        &self,
        duration: Option<Duration>,
        metrics: &mut RunMetrics,
    ) -> Result<(), String> {
        let calm_steps = self.begin_calm_run(duration);
        self.boot(&self.variant.topics).await?;
        self.configure_share_groups().await?;
        self.write_past().await?;
        let mut remote = Remote::start(self).await?;
        self.warm_up().await?;

        metrics.started_at = self.testbed.now();
        self.enter(Phase::Workload);
        self.start_workloads()?;
        if let Some(steps) = &calm_steps {
            self.start_inspector(steps);
        }
        let mut commands = None;
        if self.variant.has_command_workloads() {
            commands = Some(commands::launcher()?.start(&self.cluster, &self.variant)?);
        }
        let mut nemesis = self.nemesis(remote.as_ref());
        self.workload(&mut nemesis, remote.as_mut(), duration).await?;

        self.enter(Phase::Healed);
        let deadline = self.testbed.now() + PHASE_MAX;
        self.heal(&mut nemesis, remote.as_mut(), deadline).await?;
        self.recover(deadline).await?;
        if let Some(remote) = &remote {
            remote.finish().await?;
        }
        if let Some(finish) = commands {
            finish.await;
        }
        self.check_commands()?;
        self.note_unjoined_members();

        self.enter(Phase::FinalRead);
        self.final_read().await?;
        self.check_copies().await;
        self.note_unfinished();

        self.enter(Phase::Done);
        if let Some(steps) = &calm_steps {
            self.check_promises(steps, metrics.started_at);
        }
        Ok(())
    }

    pub fn enter(&self, phase: Phase) {
        self.recorder.phase(self.testbed.now(), phase);
    }

    /// Fails if a user's command or one of Kafka's servers cannot continue.
    pub fn check_commands(&self) -> Result<(), String> {
        let of_command = self.recorder.state().failure.clone();
        match of_command.or(self.testbed.failure()) {
            Some(failure) => Err(failure),
            None => Ok(()),
        }
    }

    /// Waits until `done` holds, and checks it whenever the recorder signals a change.
    pub async fn wait(
        &self,
        what: &str,
        deadline: Time,
        done: impl Fn(&RunState) -> bool,
    ) -> Result<(), String> {
        loop {
            if done(&self.recorder.state()) {
                return Ok(());
            }
            if self.testbed.now() >= deadline {
                return Err(what.to_owned());
            }
            if let Some(failure) = self.testbed.failure() {
                return Err(failure);
            }
            self.changed_or(deadline).await;
        }
    }

    /// Waits at most `timeout` until `done` holds, and returns whether it does. It is for waits
    /// after which the run continues either way.
    pub async fn wait_at_most(&self, timeout: Duration, done: impl Fn(&RunState) -> bool) -> bool {
        self.wait("a condition", self.testbed.now() + timeout, done).await.is_ok()
    }

    pub async fn sleep(&self, duration: Duration) {
        self.testbed.sleep_until(self.testbed.now() + duration).await;
    }

    pub async fn changed_or(&self, deadline: Time) {
        let mut changed = std::pin::pin!(self.recorder.changed());
        poll_fn(|context| {
            let now = self.testbed.now();
            if now >= deadline || changed.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            self.testbed.wake_by(deadline);
            Poll::Pending
        })
        .await;
    }

    /// The current partitions of the scenario's topics, and of the other topics that programs have
    /// written to.
    pub fn partitions(&self) -> Vec<TopicPartition> {
        let state = self.recorder.state();
        let mut topics: Vec<&String> =
            self.variant.topics.iter().map(|topic| &topic.name).collect();
        for topic in &state.written.topics {
            if !topics.contains(&topic) {
                topics.push(topic);
            }
        }

        topics.into_iter().flat_map(|topic| state.cluster.partitions_of(topic)).collect()
    }
}

/// The condition that all `partitions` exist and pass a test. A wait asks after every change, so
/// each search begins at the partition that failed last.
pub(super) fn holds_for_all(
    partitions: &[TopicPartition],
    test: fn(&Partition) -> bool,
) -> impl Fn(&RunState) -> bool {
    let last_failed = Cell::new(0);

    move |state| {
        let start = last_failed.get();
        for index in (start..partitions.len()).chain(0..start) {
            if !state.cluster.partitions.get(&partitions[index]).is_some_and(test) {
                last_failed.set(index);
                return false;
            }
        }
        true
    }
}
