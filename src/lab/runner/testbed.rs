//! A testbed is what a run happens on: a simulated world, or real processes on this machine
//! (`faultline-real`). The supervisor, the nemesis and the clients are the same on both.

use std::rc::Rc;
use std::time::Duration;

use faultline_client::NewTopic;
use faultline_protocol::BrokerId;
use faultline_scenario::Topic;
use faultline_trace::Phase;
use faultline_world::sim::{
    DiskFault, DiskScope, FaultId, Hit, LinkConditions, MessageRule, ProcessFuture, RuleId,
    Simulation, Survivors,
};
use faultline_world::{Endpoint, Rng, Time, World};

use super::clients::ExternalClients;

/// Creates the process of a machine at each start.
pub type Boot = Box<dyn Fn(World, Endpoint) -> ProcessFuture>;

/// The machines of a run, by their names, and the network between them.
pub trait Testbed {
    fn now(&self) -> Time;
    /// A random stream for the supervisor.
    fn rng(&self, stream: &str) -> Rng;
    fn sleep_until(&self, at: Time) -> ProcessFuture;
    /// Makes sure that the supervisor is polled again by `deadline`.
    fn wake_by(&self, deadline: Time);

    /// Adds a machine and boots its process. One that `listens` accepts connections.
    fn add_machine(&self, name: &str, listens: bool, boot: Boot);
    /// A paused process counts as running.
    fn is_running(&self, name: &str) -> bool;
    fn start(&self, name: &str);
    /// Ends the process at once. Its writes stay in the page cache.
    fn kill(&self, name: &str);
    /// Cuts the power. Unsynced writes are lost, except the survivors.
    fn power_off_leaving(&self, name: &str, survivors: Survivors);
    fn terminate(&self, name: &str);
    fn pause(&self, name: &str);
    fn resume(&self, name: &str);

    /// Cuts the directed link.
    fn block(&self, from: &str, to: &str);
    fn unblock(&self, from: &str, to: &str);
    /// Sets the conditions that faults add to the directed link, in place of earlier ones.
    fn set_conditions(&self, from: &str, to: &str, conditions: LinkConditions);
    /// Removes every block, condition and rule.
    fn heal(&self);
    fn add_rule(&self, rule: MessageRule) -> RuleId;
    fn remove_rule(&self, id: RuleId);
    /// Returns the messages that rules have hit since the last call.
    fn take_hits(&self) -> Vec<Hit>;
    /// Registers a function that is called at every hit.
    fn on_hit(&self, notify: Rc<dyn Fn()>);

    fn begin_disk_fault(&self, machine: &str, fault: DiskFault, scope: DiskScope) -> FaultId;
    fn end_disk_fault(&self, machine: &str, fault: FaultId);
    fn disk_fault_has_struck(&self, machine: &str, fault: FaultId) -> bool;
    fn heal_disks(&self);
    /// Makes all files of a server durable, as if they were old.
    fn age_disk(&self, machine: &str);

    /// The simulated world, if there is one. Only a simulation has bit rot, broken clocks and a
    /// digest.
    fn simulation(&self) -> Option<&Simulation> {
        None
    }

    /// The client library that the workloads use in place of ours.
    fn external_clients(&self) -> Option<Rc<dyn ExternalClients>> {
        None
    }

    /// The replicas that each partition of a new topic must get. If the list is empty, the
    /// controller decides.
    fn assignments(&self, _topic: &Topic) -> Vec<Vec<BrokerId>> {
        Vec::new()
    }

    /// The topic in the form that the servers accept.
    fn accepted(&self, topic: NewTopic) -> NewTopic {
        topic
    }

    /// Brings the state of the cluster up to date. It sees real processes only at intervals, and a
    /// simulation at every event.
    fn poll(&self) {}

    /// Whether the brokers have had the time to load the first topics.
    fn has_loaded_topics(&self) -> bool {
        true
    }

    /// The total time for which faults have waited for servers to start. A simulated server starts
    /// at once.
    fn time_to_start(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether the machine's process has been started and has yet to begin its work.
    fn is_starting(&self, _name: &str) -> bool {
        false
    }

    /// The reason why the run cannot continue, if there is one.
    fn failure(&self) -> Option<String> {
        None
    }

    /// Reports the start of a phase to the user.
    fn enter(&self, _phase: Phase) {}
}

/// Implements methods of [`Testbed`] by calling the inherent methods of [`Simulation`] with the
/// same names.
macro_rules! delegate {
    ($(fn $name:ident(&self $(, $argument:ident: $kind:ty)*) $(-> $result:ty)?;)*) => {$(
        fn $name(&self $(, $argument: $kind)*) $(-> $result)? {
            Simulation::$name(self $(, $argument)*)
        }
    )*};
}

impl Testbed for Simulation {
    delegate! {
        fn now(&self) -> Time;
        fn rng(&self, stream: &str) -> Rng;
        fn wake_by(&self, deadline: Time);
        fn add_machine(&self, name: &str, listens: bool, boot: Boot);
        fn is_running(&self, name: &str) -> bool;
        fn start(&self, name: &str);
        fn kill(&self, name: &str);
        fn power_off_leaving(&self, name: &str, survivors: Survivors);
        fn terminate(&self, name: &str);
        fn pause(&self, name: &str);
        fn resume(&self, name: &str);
        fn block(&self, from: &str, to: &str);
        fn unblock(&self, from: &str, to: &str);
        fn set_conditions(&self, from: &str, to: &str, conditions: LinkConditions);
        fn begin_disk_fault(&self, machine: &str, fault: DiskFault, scope: DiskScope) -> FaultId;
        fn end_disk_fault(&self, machine: &str, fault: FaultId);
        fn disk_fault_has_struck(&self, machine: &str, fault: FaultId) -> bool;
        fn heal_disks(&self);
        fn age_disk(&self, machine: &str);
        fn heal(&self);
        fn add_rule(&self, rule: MessageRule) -> RuleId;
        fn remove_rule(&self, id: RuleId);
        fn take_hits(&self) -> Vec<Hit>;
    }

    fn sleep_until(&self, at: Time) -> ProcessFuture {
        let sim = self.clone();
        Box::pin(async move { Simulation::sleep_until(&sim, at).await })
    }

    fn on_hit(&self, notify: Rc<dyn Fn()>) {
        Simulation::on_hit(self, move || notify());
    }

    fn simulation(&self) -> Option<&Simulation> {
        Some(self)
    }
}
