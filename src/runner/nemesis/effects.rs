//! Applies the effects of faults to the machines and links of a run.

use std::collections::BTreeMap;

use faultline_scenario::{Link, Machines, Resolve, Strike};
use faultline_world::name::Name;
use faultline_world::sim::{LinkConditions, Load, MessageRule, Survivors};

use super::holds::place_of;
use super::{ClusterView, Injector, Nemesis};
use crate::crashes::Crash;

impl Nemesis {
    /// The acting fault as a crash, if the machine runs a simulated producer or member. Such a
    /// client ends its own application, because a producer has to keep its place in its load.
    pub(super) fn crash_of_client(&self, machine: &str) -> Option<Crash> {
        let index = self.schedule.acting?;
        let fault = &self.schedule.entries.get(index)?.fault;
        if !self.cluster.recorder.state().crashes.has_client(Name::of(machine)) {
            return None;
        }
        Some(Crash { fault: index, restarts: fault.lets_clients_return(), is_orderly: false })
    }

    /// Whether a machine runs one of our own members of a group.
    pub(super) fn is_member(&self, machine: &str) -> bool {
        self.schedule.members.iter().any(|(member, _)| member == machine)
            && self.cluster.recorder.state().crashes.has_client(Name::of(machine))
    }

    /// The same as an orderly stop.
    fn stop_of_client(&self, machine: &str) -> Option<Crash> {
        Some(Crash { is_orderly: true, ..self.crash_of_client(machine)? })
    }

    /// Makes a client take a step, in which it notices that a crash has begun or ended. This also
    /// ends a pause, because the paused application no longer exists.
    pub(super) fn wake(&mut self, client: &str) {
        self.cluster.testbed.resume(client);
        self.release(|place, _| place == (client.into(), None));
        self.cluster.testbed.terminate(client);
    }
}

impl Machines for Nemesis {
    fn kill(&mut self, machine: &str) {
        if let Some(crash) = self.crash_of_client(machine) {
            let now = self.cluster.testbed.now();
            self.cluster.recorder.state().crashes.begin(now, Name::of(machine), crash);
            self.wake(machine);
            return;
        }
        self.stop(machine, None, self.cluster.testbed.now());
    }

    fn cut_power(&mut self, machine: &str, survivors: Survivors) {
        if self.crash_of_client(machine).is_some() {
            return self.kill(machine);
        }
        let has_lost_power = self.empty_ephemeral_disk(machine);
        if !has_lost_power {
            self.stop(machine, Some(survivors), self.cluster.testbed.now());
        }
    }

    fn start(&mut self, machine: &str) {
        if let Some(crash) = self.crash_of_client(machine) {
            self.cluster.recorder.state().crashes.end(Name::of(machine), crash.fault);
            self.wake(machine);
            return;
        }
        self.boot(machine);
    }

    fn restart(&mut self, machine: &str) {
        if let Some(Crash { fault, .. }) = self.crash_of_client(machine) {
            self.cluster.recorder.state().crashes.restart(Name::of(machine), fault);
            self.wake(machine);
            return;
        }
        self.kill(machine);
        self.start(machine);
    }

    fn reconfigure(&mut self, machine: &str, config: &BTreeMap<String, String>) {
        self.cluster.reconfigure(machine, config);
    }

    fn change_address(&mut self, machine: &str) {
        self.cluster.testbed.change_address(machine);
    }

    fn restore_addresses(&mut self, machine: &str) {
        self.cluster.testbed.restore_addresses(machine);
    }

    fn change_id(&mut self, machine: &str, new_id: u32) {
        let successor = format!("broker-{new_id}");
        self.kill(machine);
        self.cluster.recorder.state().absent.insert(machine.to_owned());
        self.cluster.recorder.state().absent.remove(&successor);
        self.boot(&successor);
    }

    fn fail_over(&mut self, offsets: faultline_scenario::FailoverOffsets) {
        self.begin_failover(offsets);
    }

    fn shut_down(&mut self, machine: &str) {
        if let Some(stop) = self.stop_of_client(machine) {
            let now = self.cluster.testbed.now();
            self.cluster.recorder.state().crashes.begin(now, Name::of(machine), stop);
            self.cluster.testbed.terminate(machine);
            return;
        }
        if self.is_in_broker(machine) {
            return;
        }
        // A consumer without a group has nothing to finish.
        if self.plain_consumers.contains(machine) {
            return self.kill(machine);
        }

        if let Some(fault) = self.cause() {
            self.cluster.recorder.state().causes.shutdowns.insert(machine.into(), fault);
        }
        self.cluster.testbed.terminate(machine);
        self.shutting_down.push(machine.to_owned());
    }

    fn start_after_shutdown(&mut self, machine: &str) {
        if let Some(stop) = self.stop_of_client(machine) {
            self.cluster.recorder.state().crashes.end(Name::of(machine), stop.fault);
            self.cluster.testbed.terminate(machine);
            return;
        }
        if self.is_in_broker(machine) {
            return;
        }

        let is_stopping = self.shutting_down.iter().any(|other| other == machine);
        self.shutting_down.retain(|other| other != machine);

        // If it runs and is not stopping, another fault has already started it again.
        if is_stopping || !self.cluster.testbed.is_running(machine) {
            self.restarts.push((machine.to_owned(), self.schedule.acting));
        }
        self.boot_after_shutdown();
    }

    fn pause(&mut self, machine: &str) {
        if self.cluster.testbed.is_running(machine) {
            self.hold((machine.into(), None));
        }
        self.cluster.testbed.pause(machine);
    }

    fn resume(&mut self, machine: &str) {
        self.cluster.recorder.state().resumed_at.insert(machine.into(), self.cluster.testbed.now());
        self.cluster.testbed.resume(machine);
        self.release(|place, _| place == (machine.into(), None));
    }

    fn set_load(&mut self, fault: usize, machine: &str, load: Option<Load>) {
        let of_machine = self.loads.entry(machine.to_owned()).or_default();
        match load {
            Some(load) => of_machine.insert(fault, load),
            None => of_machine.remove(&fault),
        };
        let total = of_machine.values().fold(Load::default(), |sum, one| sum.and(*one));
        self.cluster.testbed.set_load(machine, total);
        self.blame_load(machine);
    }

    fn step_clock(&mut self, machine: &str, by_ns: i64) {
        self.cluster.testbed.step_clock(machine, by_ns);
    }

    fn add_clock_drift(&mut self, machine: &str, ppm: i64) {
        self.cluster.testbed.add_clock_drift(machine, ppm);
    }

    fn freeze_clock(&mut self, machine: &str) {
        self.cluster.testbed.freeze_clock(machine);
    }

    fn thaw_clock(&mut self, machine: &str) {
        self.cluster.testbed.thaw_clock(machine);
    }

    fn cut(&mut self, link: &Link) {
        self.hold(place_of(link));
        let was_open = self.links.cut(link);
        if was_open {
            self.cluster.testbed.block(&link.0, &link.1);
        }
    }

    fn reconnect(&mut self, link: &Link) {
        self.release(|place, fault| place == place_of(link) && Some(fault) == self.schedule.acting);
        let has_opened = self.links.reconnect(link);
        if has_opened {
            self.cluster.testbed.unblock(&link.0, &link.1);
        }
    }

    fn set_conditions(&mut self, strike: &Strike<'_>, conditions: Option<LinkConditions>) {
        for link in strike.links {
            let total = self.links.impair(link, strike.fault, conditions);
            self.cluster.testbed.set_conditions(&link.0, &link.1, total);
            self.blame_conditions(link);
        }
    }

    fn aim_at(&mut self, fault: usize, rule: &dyn Fn(Resolve<'_>) -> MessageRule) {
        let rule = rule(&|target| self.resolve(target));
        let id = self.cluster.testbed.add_rule(rule);
        self.rules.insert(id, fault);
    }

    fn stop_aiming(&mut self, fault: usize) {
        for (id, _) in self.rules.extract_if(.., |_, owner| *owner == fault) {
            self.cluster.testbed.remove_rule(id);
        }
    }

    fn heal_network(&mut self) {
        let now = self.cluster.testbed.now();
        self.forget_rules();
        self.heal_links();
        self.finish_network_faults(now);
    }
}
