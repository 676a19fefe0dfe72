//! The machines of the network and their addresses, and the start and end of their processes.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use super::{
    EndState, Incarnation, Machine, MachineId, Network, Packet, Route, Stop, peer, travels_on,
};
use crate::sim::digest::Kind;
use crate::sim::disk::{Device, MachineDisk};
use crate::sim::holds::Holds;
use crate::sim::inbox::Inbox;
use crate::sim::link::{Link, RETRANSMISSION_TIMEOUT};
use crate::sim::pace::Pace;
use crate::sim::scheduler::Task;
use crate::sim::wall_clock::WallClock;
use crate::writeback::Flusher;
use crate::{ConnId, Event, streams};

impl Network {
    /// Adds a machine without power.
    pub(in crate::sim) fn add_machine(&mut self, name: &str, listens: bool) -> MachineId {
        let id = MachineId(u32::try_from(self.machines.len()).expect("fewer than 2^32 machines"));
        let name: Arc<str> = name.into();
        let previous = self.by_name.insert(name.clone(), id);
        assert_eq!(previous, None, "machine '{name}' was already added");

        let model = self.config.machines.get(&*name).copied().unwrap_or_default();
        let flusher =
            |settings| Flusher::new(settings, &mut streams::fork(self.seed, &["writeback", &name]));
        let device = Device::new(model.disk, model.writeback.map(flusher));
        self.machines.push(Machine {
            disk: MachineDisk::new(id, self.digest.clone(), self.clock.clone(), device),
            model,
            wall_clock: Rc::new(WallClock::new(model.clock_offset_ns, model.clock_drift_ppm)),
            pace: Pace::of(model.load),
            holds: Holds::default(),
            name,
            incarnation: Incarnation(0),
            has_power: false,
            is_running: false,
            is_paused: false,
            listens,
            is_port_closed: false,
            moves: 0,
            inbox: Inbox::new(Task::Process(id)),
            open: BTreeSet::new(),
            outstanding: BTreeSet::new(),
        });
        if self.config.has_addresses && listens {
            self.addresses.insert(address(id, 0), (id, true));
        }

        self.links.push(Vec::new());
        id
    }

    /// The machine's address if it has one, otherwise its name.
    pub(in crate::sim) fn address_of(&self, id: MachineId) -> String {
        let machine = self.machine(id);
        let address = address(id, machine.moves);
        if self.addresses.contains_key(&address) { address } else { machine.name.to_string() }
    }

    /// Gives the machine another address. The last one leads nowhere from now on.
    pub(in crate::sim) fn change_address(&mut self, id: MachineId) {
        let machine = self.machine_mut(id);
        machine.moves += 1;
        let moves = machine.moves;
        self.addresses.insert(address(id, moves - 1), (id, false));
        self.addresses.insert(address(id, moves), (id, true));
    }

    /// Every address that the machine ever had leads to it again.
    pub(in crate::sim) fn restore_addresses(&mut self, id: MachineId) {
        let own = self.addresses.values_mut().filter(|(machine, _)| *machine == id);
        for (_, leads_there) in own {
            *leads_there = true;
        }
    }

    pub(super) fn route(&self, host: &str) -> Route {
        match (self.by_name.get(host), self.addresses.get(host)) {
            (Some(machine), _) | (None, Some((machine, true))) => Route::To(*machine),
            (None, Some((_, false))) => Route::Nowhere,
            (None, None) => Route::Unknown,
        }
    }

    #[cold]
    pub(super) fn add_link(&mut self, from: MachineId, to: MachineId) {
        let names = [&*self.machine(from).name, &*self.machine(to).name];
        let own = self.config.links.get(&(names[0].to_owned(), names[1].to_owned()));
        let link = Link::new(self.seed, names, *own.unwrap_or(&self.config.link));

        let outgoing = &mut self.links[from.index()];
        if outgoing.len() <= to.index() {
            outgoing.resize_with(to.index() + 1, || None);
        }
        outgoing[to.index()] = Some(link.into());
    }

    /// Powers the machine on and makes its next process the running one; it begins when the caller
    /// waits.
    pub(in crate::sim) fn start(&mut self, id: MachineId) {
        let now = self.clock.now();
        let machine = &mut self.machines[id.index()];
        assert!(!machine.is_running, "machine '{}' runs its process already", machine.name);
        machine.incarnation = Incarnation(machine.incarnation.0 + 1);
        machine.has_power = true;
        machine.is_running = true;
        machine.is_paused = false;
        machine.is_port_closed = false;
        machine.inbox = Inbox::new(Task::Process(id));
        if let Some(pace) = &mut machine.pace {
            pace.start_over();
        }
        machine.disk.admit(machine.incarnation);

        self.scheduler.arm(Task::Process(id), now);
        self.digest.record(Kind::ProcessStarted, id, [machine.incarnation.0, now.as_nanos()]);
        for conn in std::mem::take(&mut machine.outstanding) {
            self.transmit_late(conn, Packet::Probe, RETRANSMISSION_TIMEOUT, now);
        }
    }

    pub(in crate::sim) fn set_port_open(&mut self, id: MachineId, is_open: bool) {
        self.machine_mut(id).is_port_closed = !is_open;
    }

    /// Whether the machine's process is polled when it is woken.
    pub(in crate::sim) fn is_runnable(&self, id: MachineId) -> bool {
        let machine = self.machine(id);
        machine.is_running && !machine.is_paused
    }

    /// No-op if no process runs.
    pub(in crate::sim) fn pause(&mut self, id: MachineId) {
        let machine = self.machine_mut(id);
        machine.is_paused = machine.is_running;
    }

    /// Wakes the process, which then finds the events that arrived during the pause.
    pub(in crate::sim) fn resume(&mut self, id: MachineId) {
        self.machine_mut(id).is_paused = false;
        self.scheduler.arm(Task::Process(id), self.clock.now());
    }

    /// Stops the running process. No-op if none runs.
    pub(in crate::sim) fn stop(&mut self, id: MachineId, why: Stop) {
        let now = self.clock.now();
        let machine = &mut self.machines[id.index()];
        if !machine.is_running {
            return;
        }

        machine.is_running = false;
        machine.disk.fence();
        self.digest.record(
            Kind::ProcessStopped,
            id,
            [machine.incarnation.0, now.as_nanos(), why as u64],
        );

        let in_flight = machine.inbox.extract(|due| due.at > now);
        machine.inbox = Inbox::new(Task::Process(id));
        let open = std::mem::take(&mut machine.open);
        match why {
            Stop::Process => {
                for conn in open {
                    self.close_end(conn, now);
                }
            }
            Stop::PowerLoss => {
                machine
                    .outstanding
                    .extend(in_flight.iter().filter_map(|due| travels_on(&due.what)));
                for conn in open {
                    self.vanish(conn);
                }
            }
        }
    }

    /// Kills the running process. No-op if none runs.
    pub(in crate::sim) fn kill(&mut self, id: MachineId) {
        self.drop_unsent_frames(id);
        self.stop(id, Stop::Process);
    }

    /// Takes back the frames that a process has decided on, and that have not left it yet.
    fn drop_unsent_frames(&mut self, id: MachineId) {
        let now = self.clock.now();
        let machine = self.machine(id);
        let is_leaving = |conn: &ConnId| self.end(*conn).leaves_at > now;
        for conn in Vec::from_iter(machine.open.iter().copied().filter(is_leaving)) {
            let to = peer(conn);
            let mut unsent = self.end(conn).leaving_frames;
            // Selects the connection's frames, the latest first, until all unsent ones are found.
            let mut claim_unsent = |event: &Event| {
                let is_unsent = unsent > 0 && matches!(event, Event::Frame(end, _) if *end == to);
                if is_unsent {
                    unsent -= 1;
                }
                is_unsent
            };

            let receiver = self.end(to).machine;
            let held = &mut self.link_mut(id, receiver).held;
            for index in (0..held.len()).rev() {
                if matches!(&held[index].packet, Packet::Event(event) if claim_unsent(event)) {
                    held.remove(index);
                }
            }
            self.machine_mut(receiver)
                .inbox
                .remove_from_back(|due| due.at > now && claim_unsent(&due.what));
        }
    }

    /// Cuts the machine's power: its process stops, its kernel forgets all connections.
    pub(in crate::sim) fn lose_power(&mut self, id: MachineId) {
        self.drop_unsent_frames(id);
        self.stop(id, Stop::PowerLoss);
        self.machines[id.index()].has_power = false;
        self.digest.record(Kind::PowerLost, id, [self.clock.now().as_nanos()]);

        for link in self.links[id.index()].iter_mut().flatten() {
            link.held.clear();
        }
        // The held packets may have included a FIN, so every closed end must answer the next probe
        // again.
        for end in self.ends.iter_mut().filter(|end| end.machine == id) {
            if let EndState::Gone { peer_notified } = &mut end.state {
                *peer_notified = false;
            }
        }
    }

    /// Gives the process an event that comes from its own machine. No-op if none runs.
    pub(in crate::sim) fn signal(&mut self, id: MachineId, event: Event) {
        let machine = &mut self.machines[id.index()];
        if machine.is_running {
            machine.inbox.push(self.clock.now(), event, &mut self.scheduler);
        }
    }
}

/// The address of a machine after `moves` changes. `10.0.*.*` is reserved for third-party programs.
fn address(id: MachineId, moves: u32) -> String {
    let [.., high, low] = (id.0 + 1).to_be_bytes();
    format!("10.{}.{high}.{low}", moves % 255 + 1)
}
