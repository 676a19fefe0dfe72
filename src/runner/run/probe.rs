//! The last phase: the [`Probe`] tries the healed cluster.

use std::time::Duration;

use faultline_checker::Mark;
use faultline_checker::violation::ViolationKind;
use faultline_trace::outcome::FINAL_READER;
use faultline_world::sim::Simulation;

use super::supervisor::Supervisor;
use crate::probe::{Plan, Probe, Task};

impl Supervisor {
    /// Lets a new client with default settings try all that is promised, in a benign world. The run
    /// is over by then, so this changes no metric and no event.
    pub async fn probe(&self) {
        let partitions = self.partitions();
        let plan = Plan::of(&self.variant, &self.recorder.state().cluster, &partitions);
        let Some(plan) = plan else { return };
        let ended_at = self.testbed.now();
        let subject = plan.partitions[0];

        self.recorder.state().probe = Some(Task::Write);
        self.make_benign().await;

        self.cluster.add_client("probe", Duration::ZERO, |world, bootstrap, recorder| {
            Probe::new(world, plan, bootstrap, recorder)
        });
        let bound = Probe::bound(&self.variant.cluster.config);
        loop {
            let current = self.recorder.state().probe;
            let Some(task) = current.and_then(Task::words) else { return };

            let has_advanced = self.wait_at_most(bound, |state| state.probe != current).await;
            if !has_advanced {
                let violation = ViolationKind::ProbeFailed { task, seconds: bound.as_secs() };
                let mut state = self.recorder.state();
                state.cluster.violate(ended_at, subject, violation);
                state.trace_violations();
                return;
            }
        }
    }

    /// Ends all other clients, and makes links and clocks sane.
    async fn make_benign(&self) {
        let sim: &Simulation = &self.testbed;
        let ended_at = sim.now();

        let clients = self.variant.workloads.iter().map(|workload| workload.name().as_str());
        for name in clients.chain([FINAL_READER]).filter(|name| sim.is_running(name)) {
            sim.kill(name);
        }
        sim.make_benign();

        // The world is benign only when the last delayed message has arrived.
        self.testbed.sleep_until(sim.last_arrival().unwrap_or(ended_at)).await;
        Mark::HeldMessageAwaited.hit_if(sim.now().since(ended_at) > Duration::from_secs(10));
    }
}
