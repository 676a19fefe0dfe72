//! Records for how long each fault has held up the packets of a link, the events of a process or
//! the calls to a disk.
//!
//! The supervisor says which fault is behind a [`Brake`]. Without that, only the queues of
//! saturated links are recorded.

use std::collections::BTreeMap;
use std::time::Duration;

use super::net::connecting_end;
use super::{FaultId, Simulation};
use crate::name::Name;
use crate::{ConnId, Time};

/// A healthy network or disk takes about this long, so a shorter hold is not recorded.
const HOLD_MIN: Duration = Duration::from_millis(2);

/// A link is saturated if its own bandwidth keeps a packet waiting this long. A burst drains
/// sooner.
const SATURATION_MIN: Duration = Duration::from_millis(200);

/// A way in which a fault causes a delay.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Brake {
    Delay,
    Bandwidth,
    /// The bandwidth that a link has without any fault.
    Capacity,
    Loss,
    Cpu,
    Drain,
    Disk(FaultId),
}

/// A machine, or the link from it to a peer.
pub type Place = (Name, Option<Name>);

/// A period in which a fault was delaying something at every moment. The delay of a process or a
/// disk ends with the fault, even if `until` is later.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Hold {
    /// `None` if a link was saturated without a fault.
    pub fault: Option<usize>,
    pub from: Time,
    pub until: Time,
    /// The longest time for which one packet, event or call was held. Each was held for at least
    /// half as long.
    pub longest: Duration,
}

/// The holds of one place.
#[derive(Default)]
pub(super) struct Holds {
    /// The fault behind each brake, and the time from which delays are attributed to it.
    blamed: BTreeMap<Brake, (usize, Time)>,
    /// The index in `all` of the last hold for each connection, fault and order of magnitude.
    last: BTreeMap<(Option<ConnId>, Option<usize>, u32), usize>,
    all: Vec<Hold>,
}

impl Holds {
    pub(super) fn blame(&mut self, brake: Brake, fault: Option<usize>, since: Time) {
        match fault {
            Some(fault) if self.blamed.get(&brake).is_some_and(|(old, _)| *old == fault) => {}
            Some(fault) => {
                self.blamed.insert(brake, (fault, since));
            }
            None => {
                self.blamed.remove(&brake);
            }
        }
    }

    /// Records a delay. It extends the last similar hold if the two overlap.
    pub(super) fn add(&mut self, brake: Brake, conn: Option<ConnId>, from: Time, until: Time) {
        let (fault, from, least) = match self.blamed.get(&brake) {
            Some(&(fault, since)) => (Some(fault), from.max(since), HOLD_MIN),
            None if brake == Brake::Capacity => (None, from, SATURATION_MIN),
            None => return,
        };
        if until < from + least {
            return;
        }

        let longest = until - from;
        let key = (conn.map(connecting_end), fault, longest.as_millis().ilog2());
        if let Some(&index) = self.last.get(&key)
            && from <= self.all[index].until
        {
            let last = &mut self.all[index];
            last.until = last.until.max(until);
            last.longest = last.longest.max(longest);
        } else {
            self.last.insert(key, self.all.len());
            self.all.push(Hold { fault, from, until, longest });
        }
    }

    /// Ends the holds of a closed connection, because nobody waits for its packets any more.
    pub(super) fn release(&mut self, conn: ConnId, now: Time) {
        let closed = Some(connecting_end(conn));
        for (_, index) in self.last.extract_if(.., |(conn, ..), _| *conn == closed) {
            let hold = &mut self.all[index];
            hold.until = now.clamp(hold.from, hold.until);
        }
    }
}

impl Simulation {
    /// Names the fault that is behind a brake from now on.
    pub fn blame(&self, (machine, peer): Place, brake: Brake, fault: Option<usize>) {
        let machine = self.find(&machine);
        let peer = peer.map(|peer| self.find(&peer));
        let now = self.now();
        let mut network = self.core.network();
        match (peer, brake) {
            (Some(peer), _) => network.link_mut(machine, peer).blame(brake, fault, now),
            (None, Brake::Disk(_)) => {
                network.machine(machine).disk.holds().blame(brake, fault, now)
            }
            (None, _) => network.machine_mut(machine).holds.blame(brake, fault, now),
        }
    }

    /// The holds of all places so far.
    pub fn holds(&self) -> Vec<(Place, Hold)> {
        let network = self.core.network();
        let mut all = Vec::new();
        let names = Vec::from_iter(
            network.machine_ids().map(|id| (id, Name::of(&network.machine(id).name))),
        );

        let mut add =
            |place, holds: &Holds| all.extend(holds.all.iter().map(|hold| (place, *hold)));
        for &(id, name) in &names {
            add((name, None), &network.machine(id).holds);
            add((name, None), &network.machine(id).disk.holds());
            for &(to, peer) in &names {
                if let Some(link) = network.link(id, to) {
                    add((name, Some(peer)), &link.holds);
                }
            }
        }
        all
    }
}
