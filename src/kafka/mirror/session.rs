//! The worker's membership in Connect's group, as far as it delays a restart.
//!
//! The group rebalances only when the session of the crashed worker has expired. If it is empty by
//! then, it waits for further members. These two times are modelled, and the requests to the
//! coordinator are not.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use faultline_world::Time;

/// The defaults of `DistributedConfig`.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// What the coordinator knows of the worker. All processes of a mirror share it.
#[derive(Clone)]
pub struct Session {
    initial_rebalance_delay: Duration,
    expires_at: Rc<Cell<Option<Time>>>,
}

impl Session {
    /// Takes the target's `group.initial.rebalance.delay.ms`.
    pub fn new(initial_rebalance_delay: Duration) -> Session {
        Session { initial_rebalance_delay, expires_at: Rc::default() }
    }

    /// Returns the time at which a new process gets its tasks. The first one stands for a worker
    /// that has them already.
    pub(crate) fn join(&self, now: Time) -> Time {
        let joined_at = match self.expires_at.get() {
            None => now,
            Some(expiry) if now < expiry => expiry,
            Some(_) => now + self.initial_rebalance_delay,
        };
        self.renew(joined_at);
        joined_at
    }

    pub(crate) fn renew(&self, now: Time) {
        self.expires_at.set(Some(now + SESSION_TIMEOUT));
    }
}
