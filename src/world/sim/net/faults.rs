//! Begins and ends the faults of links, the load on processes and the errors of wall clocks.

use std::collections::BTreeMap;

use super::{Machine, MachineId, Network, Packet, peer, travels_on};
use crate::sim::link::{Held, RETRANSMISSION_TIMEOUT};
use crate::sim::model::{LinkConditions, LinkModel, Load};
use crate::sim::pace::Pace;
use crate::sim::scheduler::Task;
use crate::{ConnId, Time};

impl Network {
    pub(in crate::sim) fn is_blocked(&self, from: MachineId, to: MachineId) -> bool {
        self.link(from, to).is_some_and(|link| link.is_blocked)
    }

    /// Blocks a link, which holds both the packets in flight and those sent from now on.
    pub(in crate::sim) fn block(&mut self, from: MachineId, to: MachineId) {
        let now = self.clock.now();
        if self.is_blocked(from, to) {
            return;
        }
        self.link_mut(from, to).is_blocked = true;

        let ends = &self.ends;
        let is_on_link = |conn: ConnId| {
            ends[conn.0 as usize].machine == to && ends[peer(conn).0 as usize].machine == from
        };
        let events = self.machines[to.index()]
            .inbox
            .extract(|due| due.at > now && travels_on(&due.what).is_some_and(is_on_link));
        let probes = self.probes.extract(|due| due.at > now && is_on_link(due.what));

        let held = &mut self.link_mut(from, to).held;
        held.extend(events.into_iter().filter_map(|due| {
            let to = travels_on(&due.what)?;
            Some(Held { at: due.at, to, packet: Packet::Event(due.what) })
        }));
        held.extend(probes.into_iter().map(|due| Held {
            at: due.at,
            to: due.what,
            packet: Packet::Probe,
        }));
    }

    /// Unblocks a link. Overdue packets are retransmitted. The others keep their arrival time, but
    /// never overtake.
    pub(in crate::sim) fn unblock(&mut self, from: MachineId, to: MachineId) {
        let now = self.clock.now();
        let link = self.link_mut(from, to);
        link.is_blocked = false;
        let mut floors: BTreeMap<ConnId, Time> = BTreeMap::new();
        for Held { at, to: conn, packet } in std::mem::take(&mut link.held) {
            let link = self.link_mut(from, to);
            let again = if at > now {
                at
            } else {
                link.arrival(now, conn, &packet, RETRANSMISSION_TIMEOUT)
            };

            let floor = floors.entry(conn).or_insert(Time::ZERO);
            let at = again.max(*floor);
            *floor = at;
            let end = self.end_mut(conn);
            end.last_arrival = end.last_arrival.max(at);
            self.enqueue(conn, packet, at);
        }
    }

    pub(in crate::sim) fn set_conditions(
        &mut self,
        from: MachineId,
        to: MachineId,
        conditions: LinkConditions,
    ) {
        let seed = self.seed;
        let [sender, receiver] = [from, to].map(|id| self.machine(id).name.clone());
        self.link_mut(from, to).set_conditions(seed, [&sender, &receiver], conditions);
    }

    pub(in crate::sim) fn make_benign(&mut self) {
        self.config.link = LinkModel::default();
        self.config.links.clear();
        for link in self.links.iter_mut().flatten().flatten() {
            link.set_model(self.config.link);
        }
        for machine in &self.machines {
            machine.wall_clock.reset(0, 0);
        }
        self.heal();
    }

    pub(in crate::sim) fn last_arrival(&self) -> Option<Time> {
        self.ends.iter().map(|end| end.last_arrival).max()
    }

    pub(in crate::sim) fn heal(&mut self) {
        for from in self.machine_ids() {
            for to in self.machine_ids() {
                if self.link(from, to).is_some() {
                    self.set_conditions(from, to, LinkConditions::default());
                    self.unblock(from, to);
                }
            }
        }
        if let Some(tap) = &mut self.tap {
            tap.remove_all();
        }
    }

    pub(in crate::sim) fn set_load(&mut self, id: MachineId, load: Load) {
        let machine = &mut self.machines[id.index()];
        let load = machine.model.load.and(load);
        match &mut machine.pace {
            Some(pace) if load != Load::default() => pace.load = load,
            Some(_) | None => machine.pace = Pace::of(load),
        }
        // The process must recompute when it wakes.
        self.scheduler.arm(Task::Process(id), self.clock.now());
    }

    /// Undoes all faults of the machine's wall clock.
    pub(in crate::sim) fn reset_clock(&mut self, id: MachineId) {
        let Machine { wall_clock, model, .. } = self.machine(id);
        wall_clock.reset(model.clock_offset_ns, model.clock_drift_ppm);
    }
}
