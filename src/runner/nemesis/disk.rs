//! Injects disk faults.

use std::ops::Range;

use faultline_log::METADATA_LOG;
use faultline_log::batch::{HEADER_BYTES, Header};
use faultline_protocol::Offset;
use faultline_scenario::Machines as _;
use faultline_scenario::disk::{BatchChoice, BitRot, DiskAction, RotPlace, SegmentChoice};
use faultline_trace::broker_of;
use faultline_trace::outcome::FiredFault;
use faultline_world::Time;
use faultline_world::name::Name;
use faultline_world::sim::{Brake, DiskScope, FaultId, SimDisk, SimFile, Survivors};

use super::{Injector, Nemesis};
use crate::cluster::Cluster;

impl Nemesis {
    /// Applies an action to the disks of `machines`, and returns the affected places for the trace.
    /// A lasting fault fires only with its first effect (see [`Nemesis::note_disk_hits`]).
    pub(super) fn apply_disk_action(
        &mut self,
        index: usize,
        what: &DiskAction,
        on: &DiskScope,
        machines: &[String],
    ) -> Vec<String> {
        match what {
            DiskAction::Fault(fault) => {
                for machine in machines {
                    let begun =
                        self.cluster.testbed.begin_disk_fault(machine, fault.clone(), on.clone());
                    self.blame((Name::of(machine), None), Brake::Disk(begun), Some(index));
                    self.schedule.entries[index].disk_faults.push((machine.clone(), begun));
                }
                machines.to_vec()
            }
            DiskAction::BitRot(rot) => machines
                .iter()
                .flat_map(|machine| rot_bits(&self.cluster, machine, rot, on))
                .collect(),
            DiskAction::DropCache => {
                for machine in machines {
                    self.note_unkept_writes(machine, false);
                    self.cluster.testbed.drop_page_cache(machine);
                }
                machines.to_vec()
            }
            DiskAction::Replace => {
                for machine in machines {
                    self.replace_disks(machine, std::slice::from_ref(on));
                }
                machines.to_vec()
            }
        }
    }

    /// Cuts the power of a machine, gives it empty disks, and tells the checker what is lost.
    pub(super) fn replace_disks(&mut self, machine: &str, disks: &[DiskScope]) {
        if self.crash_of_client(machine).is_some() {
            return self.kill(machine);
        }
        let now = self.cluster.testbed.now();

        // The logs are listed first, because the power loss removes directories that were not
        // synced.
        let logs =
            Vec::from_iter(disks.iter().flat_map(|on| self.cluster.testbed.logs(machine, on)));
        let has_metadata = logs.iter().any(|log| *log.name == *METADATA_LOG);
        self.stop(machine, Some(Survivors::NOTHING), now);
        for partition in logs {
            let mut state = self.cluster.recorder.state();
            let partition = state.topics.hosted(Name::of(machine), partition);
            state.cluster.log_is_gone(machine, &partition);
        }

        self.note_disk_hits();
        let is_broker = broker_of(machine).is_some();
        for log_dir in disks.iter().map(|on| on.log_dir.as_deref()) {
            let ended_faults = self.cluster.testbed.replace_disk(machine, log_dir);
            self.forget_disk_faults(machine, &ended_faults, now);

            // The size of a disk is one of its faults, unless the healing has already ended it.
            if is_broker && !ended_faults.is_empty() {
                self.cluster.limit_disks(machine, log_dir);
            }
        }

        if !is_broker && has_metadata {
            self.cluster.recorder.state().cluster.controller_lost_its_disk(Name::of(machine));
        }
    }

    /// Reports the writes that a broker's disk has not kept, just before it loses its power or its
    /// page cache.
    pub(super) fn note_unkept_writes(&self, machine: &str, at_power_loss: bool) {
        let checker = &mut self.cluster.recorder.state().cluster;
        let Some(broker) = broker_of(machine) else { return };
        if !checker.has_lied(broker) {
            return;
        }

        let sim = &self.cluster.testbed;
        for (path, bytes) in sim.unkept_writes(machine, at_power_loss) {
            let offsets = match bytes {
                Some(bytes) if path.ends_with(".log") => {
                    offsets_in(&sim.disk(machine), &path, bytes)
                }
                _ => None,
            };
            checker.write_is_lost(broker, &path, offsets);
        }
    }

    /// Forgets the faults of a replaced disk, and ends each entry that has no other disk fault
    /// left.
    fn forget_disk_faults(&mut self, machine: &str, over: &[FaultId], now: Time) {
        for index in 0..self.schedule.entries.len() {
            let faults = &mut self.schedule.entries[index].disk_faults;
            let before = faults.len();
            faults.retain(|(owner, fault)| owner != machine || !over.contains(fault));
            if faults.is_empty() && before > 0 {
                self.finish(index, now);
            }
        }
    }

    /// Records the disk faults that have had their first effect. They count as fired from their
    /// start.
    pub(super) fn note_disk_hits(&mut self) {
        self.idle_disk_faults.retain(|&index, &mut at| {
            let entry = &self.schedule.entries[index];
            let testbed = &self.cluster.testbed;
            let has_struck = entry
                .disk_faults
                .iter()
                .any(|(machine, fault)| testbed.disk_fault_has_struck(machine, *fault));
            if has_struck {
                let fired = FiredFault {
                    index,
                    at,
                    ended_at: None,
                    resolved: entry.resolved.clone(),
                    refused: None,
                };
                self.cluster.recorder.state().faults.push(fired);
            }

            // A fault that is on no disk any more will never have an effect.
            !has_struck && !entry.disk_faults.is_empty()
        });
    }
}

/// Flips one bit in each chosen file, and returns the places, such as `broker-1:data/orders-0/….log
/// byte 75`.
fn rot_bits(cluster: &Cluster, machine: &str, rot: &BitRot, on: &DiskScope) -> Vec<String> {
    let disk = cluster.testbed.disk(machine);
    let mut places = Vec::new();
    for dir in directories(&disk, "") {
        let names = disk.read_dir(&dir).unwrap_or_default();
        let paths = names.iter().map(|name| join(&dir, name));
        let files: Vec<String> =
            paths.filter(|path| on.matches(path) && disk.open(path).is_ok()).collect();

        let chosen = match rot.segment {
            None => files.as_slice(),
            Some(SegmentChoice::Active) => &files[files.len().saturating_sub(1)..],
            // The oldest segment is sealed only if there is a newer one.
            Some(SegmentChoice::Sealed) if files.len() > 1 => &files[..1],
            Some(SegmentChoice::Sealed) => &[],
        };

        for file in chosen {
            let Some(position) = position(&disk, file, rot.place) else { continue };
            let flipped = cluster.testbed.rot(machine, file, position, 1 << rot.bit);
            if flipped.is_ok() {
                places.push(format!("{machine}:{file} byte {position}"));
            }
        }
    }
    places
}

/// Every directory from `path` down, in order.
fn directories(disk: &SimDisk, path: &str) -> Vec<String> {
    let Ok(names) = disk.read_dir(path) else { return Vec::new() };
    let mut found = vec![path.to_owned()];
    for name in names {
        found.extend(directories(disk, &join(path, &name)));
    }
    found
}

fn join(dir: &str, name: &str) -> String {
    if dir.is_empty() { name.to_owned() } else { format!("{dir}/{name}") }
}

/// The position in the file, or `None` if the file is too short or holds no batch.
fn position(disk: &SimDisk, file: &str, place: RotPlace) -> Option<u64> {
    let file = disk.open(file).ok()?;
    match place {
        RotPlace::Byte(byte) if byte < 0 => file.len().checked_sub(byte.unsigned_abs()),
        RotPlace::Byte(byte) if byte.unsigned_abs() < file.len() => Some(byte.unsigned_abs()),
        RotPlace::Byte(_) => None,
        RotPlace::Field(choice, field) => {
            let batches = batches(&file);
            let (start, header) = match choice {
                BatchChoice::First => batches.first(),
                BatchChoice::Middle => batches.get(batches.len() / 2),
                BatchChoice::Last => batches.last(),
            }?;
            Some(start + field.last_byte(header.size_bytes as u64))
        }
    }
}

/// The position and the header of each batch of a segment, as far as they can be read.
fn batches(file: &SimFile) -> Vec<(u64, Header)> {
    let mut batches = Vec::new();
    let mut position = 0;
    while let Ok(bytes) = file.read_at(position, HEADER_BYTES)
        && let Ok(header) = Header::parse(&bytes)
    {
        batches.push((position, header));
        position += header.size_bytes as u64;
    }
    batches
}

/// The offsets of the batches that have a part in these bytes of a segment.
fn offsets_in(disk: &SimDisk, path: &str, bytes: Range<u64>) -> Option<Range<Offset>> {
    let mut hit = batches(&disk.open(path).ok()?);
    hit.retain(|(at, header)| *at < bytes.end && bytes.start < at + header.size_bytes as u64);

    let (_, first) = hit.first()?;
    let (_, last) = hit.last()?;
    Some(first.base_offset..last.last_offset() + 1)
}
