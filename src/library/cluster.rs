//! The servers of a scenario, and the faults that they must survive.

use std::fmt::{self, Display};
use std::time::Duration;

use crate::keys::Keys;
use crate::{FaultKind, Target};

/// The brokers and controllers. There is one controller, unless you say otherwise.
#[derive(Clone)]
#[must_use]
pub struct Cluster {
    brokers: u32,
    pub(crate) keys: Keys,
}

impl Cluster {
    /// So many brokers, with Kafka's defaults.
    pub fn new(brokers: u32) -> Cluster {
        Cluster { brokers, keys: Keys::default().with("brokers", brokers) }
    }

    /// The number of its brokers.
    pub fn broker_count(&self) -> u32 {
        self.brokers
    }

    /// Sets the number of controllers.
    pub fn controllers(self, count: u32) -> Cluster {
        Cluster { keys: self.keys.with("controllers", count), ..self }
    }

    /// Puts the brokers into these racks, in turn.
    pub fn racks(self, names: &[&str]) -> Cluster {
        let racks: Vec<_> = names.iter().cycle().take(self.brokers as usize).collect();
        Cluster { keys: self.keys.with("racks", format_args!("{racks:?}")), ..self }
    }

    /// Has one controller in each of these racks.
    pub fn controller_racks(self, names: &[&str]) -> Cluster {
        let cluster = self.controllers(names.len() as u32);
        Cluster {
            keys: cluster.keys.with("controller-racks", format_args!("{names:?}")),
            ..cluster
        }
    }

    /// Sets a property of the brokers under Kafka's name, such as `broker.session.timeout.ms`.
    pub fn config(self, key: &str, value: impl Display) -> Cluster {
        Cluster { keys: self.keys.config(key, value), ..self }
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cluster({:?})", self.keys)
    }
}

/// The table `[tolerate]`, which limits the servers that are unhealthy at the same time. A fault
/// that would exceed the limit waits until enough of them have recovered.
///
/// By default, one member of each group may also crash and return. Other clients do not crash.
/// [`Scenario::excluded_kinds`](crate::Scenario::excluded_kinds) lists all that is left out.
#[derive(Clone, Debug)]
#[must_use]
pub struct Tolerate(pub(crate) Keys);

impl Tolerate {
    /// So many servers at a time.
    pub fn machines(count: u32) -> Tolerate {
        Tolerate(Keys::default().with("machines", count))
    }

    /// So many of the [racks](Cluster::racks) at a time.
    pub fn racks(count: u32) -> Tolerate {
        Tolerate(Keys::default().with("racks", count))
    }

    /// Limits the kinds of fault that [`schedules`](crate::schedules) draws.
    pub fn kinds(self, kinds: &[FaultKind]) -> Tolerate {
        let names: Vec<&str> = kinds.iter().map(|kind| kind.name()).collect();
        Tolerate(self.0.with("kinds", format_args!("{names:?}")))
    }

    /// Lets a search crash, freeze or cut off only these clients and groups.
    pub fn clients(self, clients: &[Target<'_>]) -> Tolerate {
        let names: Vec<String> = clients.iter().map(|client| client.text()).collect();
        Tolerate(self.0.with("clients", format_args!("{names:?}")))
    }

    /// Sets the longest time for which such a client is away.
    pub fn clients_away(self, time: Duration) -> Tolerate {
        Tolerate(self.0.time("clients-away", time))
    }
}
