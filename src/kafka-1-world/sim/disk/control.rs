//! The supervisor's interface for injecting disk faults.

use std::io;

use super::super::Simulation;
use super::{DiskFault, DiskScope};

/// Identifies an active disk fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FaultId(pub u64);

impl Simulation {
    /// Begins a fault of a machine's disk; it outlives processes and power.
    pub fn begin_disk_fault(&self, machine: &str, fault: DiskFault, scope: DiskScope) -> FaultId {
        let network = self.core.network();
        FaultId(network.machine(network.find(machine)).disk.begin_fault(fault, scope))
    }

    /// Ends a fault. No-op if it has ended.
    pub fn end_disk_fault(&self, machine: &str, fault: FaultId) {
        self.end_disk_faults(machine, Some(fault.0));
    }

    /// Whether a fault that has not ended had an effect on some operation since it began.
    pub fn disk_fault_has_struck(&self, machine: &str, fault: FaultId) -> bool {
        let network = self.core.network();
        network.machine(network.find(machine)).disk.has_struck(fault.0)
    }

    /// Ends every fault of every disk.
    pub fn heal_disks(&self) {
        let machines: Vec<String> = {
            let network = self.core.network();
            network.machine_ids().map(|id| network.machine(id).name.to_string()).collect()
        };
        machines.iter().for_each(|machine| self.end_disk_faults(machine, None));
    }

    fn end_disk_faults(&self, machine: &str, only: Option<u64>) {
        let mut network = self.core.network();
        let id = network.find(machine);
        let disk = network.machine(id).disk.clone();
        let (was_stalled, was_slow) = (disk.is_stalled(), disk.is_slow());
        disk.end_faults(only);
        if was_stalled && !disk.is_stalled() || was_slow && !disk.is_slow() {
            network.announce_io_ready(id);
        }
    }

    /// Lets the running process make `calls` more changes (writes, syncs, creations, renames, removals) and fails all
    /// later ones. This leaves the disk as a crash between two calls would. The caller must then kill the process or
    /// cut its power. The next process has no limit.
    pub fn crash_after_disk_calls(&self, machine: &str, calls: u64) {
        let network = self.core.network();
        network.machine(network.find(machine)).disk.fence_after(calls);
    }

    /// Evicts clean pages, as memory pressure does. This exposes failed fsyncs and lost or misdirected writes without a
    /// reboot. It does not expose a lying fsync, whose data stays in the device's cache until a power loss.
    pub fn drop_page_cache(&self, machine: &str) {
        let network = self.core.network();
        network.machine(network.find(machine)).disk.drop_clean_pages();
    }

    /// Replaces the machine's disk, or one log directory, with an empty one, and returns the faults that this ends.
    /// Stop the process first, because its open files would still point to the old disk.
    pub fn replace_disk(&self, machine: &str, log_dir: Option<&str>) -> Vec<FaultId> {
        let network = self.core.network();
        let over = network.machine(network.find(machine)).disk.replace(log_dir);
        over.into_iter().map(FaultId).collect()
    }

    /// Bit rot: flips the bits of `mask` in one byte of a file, on the medium and in the page cache. `NotFound` if
    /// there is no such file, `InvalidInput` beyond its end.
    pub fn rot(&self, machine: &str, file: &str, position: u64, mask: u8) -> io::Result<()> {
        let network = self.core.network();
        network.machine(network.find(machine)).disk.rot(file, position, mask)
    }
}
