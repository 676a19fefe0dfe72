//! A server with ephemeral `storage` starts with an empty disk each time.
//!
//! A power loss empties the disk at once. After any other stop, the next start does so, because a
//! process can also end by itself. Either way, the trace has a power loss at that moment.

use std::collections::BTreeMap;

use faultline_scenario::{Variant, topology};
use faultline_world::sim::DiskScope;

use super::Nemesis;
use crate::cluster::CONTROLLER_LOG_DIR;

pub(super) struct EphemeralDisks {
    /// For each such server, whether it has run since its disk was last emptied.
    has_data: BTreeMap<String, bool>,
    /// Emptying each directory leaves the faults of a whole disk in place, unlike a new disk.
    log_dirs: Vec<DiskScope>,
}

impl EphemeralDisks {
    pub fn of(variant: &Variant) -> EphemeralDisks {
        let later = Vec::from_iter(variant.later_brokers().map(|id| format!("broker-{id}")));
        let servers = topology::ephemeral(variant).into_iter();
        let has_data = servers.map(|server| (server.clone(), !later.contains(&server))).collect();

        let mut names = variant.cluster.log_dirs.clone();
        if names != [CONTROLLER_LOG_DIR] {
            names.push(CONTROLLER_LOG_DIR.to_owned());
        }
        let log_dirs = names.into_iter().map(|name| DiskScope { log_dir: Some(name), files: None });
        EphemeralDisks { has_data, log_dirs: log_dirs.collect() }
    }

    pub fn note_start(&mut self, machine: &str) {
        if let Some(has_data) = self.has_data.get_mut(machine) {
            *has_data = true;
        }
    }
}

impl Nemesis {
    /// Cuts the power of a server and empties its disk, if that is ephemeral and has data. Returns
    /// whether it did.
    pub(super) fn empty_ephemeral_disk(&mut self, machine: &str) -> bool {
        let has_data = self.ephemeral.has_data.get_mut(machine).is_some_and(std::mem::take);
        if has_data {
            self.replace_disks(machine, &self.ephemeral.log_dirs.clone());
        }
        has_data
    }
}
