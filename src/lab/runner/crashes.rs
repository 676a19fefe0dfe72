//! The faults that end the application of a simulated client: `crash`, and for members also
//! `restart` and `controlled-shutdown`.
//!
//! The process of such a client also keeps its part of the history, so the nemesis does not kill
//! it. It notes the crash here and wakes the process, which then ends its application.

use std::collections::{BTreeMap, BTreeSet};

use faultline_world::name::Name;

#[derive(Clone, Copy)]
pub(crate) struct Crash {
    /// The index of the fault.
    pub fault: usize,
    /// The fault has a duration, after which the application starts again.
    pub restarts: bool,
    /// The member finishes its batch and closes its consumer.
    pub is_orderly: bool,
}

/// A request on which a member has not acted yet. It can outlast its fault.
#[derive(Clone, Copy)]
pub(crate) enum Signal {
    Stop(Crash),
    Restart { fault: usize },
}

#[derive(Default)]
pub(crate) struct Crashes {
    /// The clients that look up their crashes here.
    clients: BTreeSet<Name>,
    in_force: BTreeMap<Name, Vec<Crash>>,
    pub signals: BTreeMap<Name, Signal>,
}

impl Crashes {
    pub fn add_client(&mut self, client: Name) {
        self.clients.insert(client);
    }

    pub fn has_client(&self, machine: Name) -> bool {
        self.clients.contains(&machine)
    }

    pub fn begin(&mut self, client: Name, crash: Crash) {
        self.in_force.entry(client).or_default().push(crash);
        if crash.is_orderly {
            self.signals.insert(client, Signal::Stop(crash));
        }
    }

    /// A restart also starts a member that earlier faults keep down.
    pub fn restart(&mut self, member: Name, fault: usize) {
        self.in_force.remove(&member);
        self.signals.insert(member, Signal::Restart { fault });
    }

    pub fn end(&mut self, client: Name, fault: usize) {
        self.in_force.entry(client).or_default().retain(|crash| crash.fault != fault);
    }

    /// Ends all crashes, and returns the clients that have had one.
    pub fn end_all(&mut self) -> Vec<Name> {
        std::mem::take(&mut self.in_force).into_keys().collect()
    }

    /// The oldest crash that kills this client now.
    pub fn of(&self, client: Name) -> Option<Crash> {
        self.in_force.get(&client)?.iter().copied().find(|crash| !crash.is_orderly)
    }

    /// The oldest crash or orderly stop that keeps this client down now.
    pub fn keeping_down(&self, client: Name) -> Option<Crash> {
        self.in_force.get(&client)?.first().copied()
    }
}
