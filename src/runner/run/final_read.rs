//! The fourth phase: a new consumer reads every partition, and the logs on the disks are checked.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use faultline_checker::Mark;
use faultline_checker::violation::ViolationKind;
use faultline_log::batch::{self, HEADER_BYTES, Header};
use faultline_protocol::{BrokerId, Offset, TopicPartition};
use faultline_scenario::{Action, Fault, ProcessAction};
use faultline_trace::outcome::FINAL_READER;
use faultline_trace::{TraceKind, machine_of};
use faultline_world::sim::SimDisk;

use super::progress::{Missing, Waited};
use super::supervisor::{PHASE_MAX, Supervisor};
use crate::cluster::START;
use crate::recorder::RunState;
use crate::workload::ConsumeProcess;

impl Supervisor {
    /// Reads every partition from its beginning. The read continues while it makes progress, and a
    /// partition that cannot be read to its end is a violation.
    pub async fn final_read(&self) -> Result<(), String> {
        let partitions: Vec<TopicPartition> =
            self.partitions().into_iter().map(TopicPartition::plain).collect();
        let has_transactions =
            self.variant.has_transactions() || self.recorder.state().written.has_transactions;

        self.recorder.state().unread = Some(partitions.iter().cloned().collect());
        self.cluster.add_client(FINAL_READER, Duration::ZERO, move |world, bootstrap, recorder| {
            ConsumeProcess::final_reader(world, partitions, has_transactions, bootstrap, recorder)
        });

        let is_read = |state: &RunState| state.unread.as_ref().is_some_and(BTreeSet::is_empty);
        // Each poll that returns records is in the history.
        let missing = |state: &RunState| Missing {
            violations: unread(state, PHASE_MAX),
            gauge: state.history.len() as i64,
        };

        let began = self.testbed.now();
        loop {
            let before = progress(&self.recorder.state());
            let waited = self.await_progress(PHASE_MAX, is_read, missing).await;
            if waited == Waited::Done {
                return Ok(());
            }

            self.check_commands()?;
            if waited == Waited::Hopeless || progress(&self.recorder.state()) <= before {
                self.note_unreadable(self.testbed.now().since(began));
                return Ok(());
            }
        }
    }

    fn note_unreadable(&self, waited: Duration) {
        let mut state = self.recorder.state();
        for (partition, violation) in unread(&state, waited) {
            state.timeline.note_unreadable(partition.name);
            state.cluster.violate(self.testbed.now(), partition, violation);
        }
        state.trace_violations();
    }

    /// Checks that no log holds a batch with a wrong CRC, unless its disk has corrupted it.
    /// Recovery truncates torn writes, and followers validate what they copy.
    pub async fn check_copies(&self) {
        if !self.variant.faults.iter().any(may_tear) {
            return;
        }

        // Nothing has waited for a broker without a replica of the scenario's topics, so it may
        // not have recovered its logs yet.
        let last_start = self.recorder.state().last_start;
        if let Some(started_at) = last_start
            && started_at + START >= self.testbed.now()
        {
            Mark::RecoveryAwaited.hit();
            self.testbed.sleep_until(started_at + START + Duration::from_millis(1)).await;
        }

        for broker in 1..=self.cluster.brokers {
            self.check_copies_of(BrokerId(broker as i32));
        }
        self.recorder.state().trace_violations();
    }

    fn check_copies_of(&self, broker: BrokerId) {
        let machine = machine_of(broker);

        // A broker that never starts again does not recover its logs.
        let is_absent = self.recorder.state().absent.contains(&machine);
        if is_absent || self.recorder.state().cluster.with_failed_dirs().contains(&machine) {
            return;
        }

        let disk = self.testbed.disk(&self.recorder.host(&machine));
        for (partition, offset) in corrupt_batches(&disk) {
            // Nothing has waited for the recovery of a deleted topic.
            if self.recorder.state().cluster.partitions_of(&partition.topic).is_empty() {
                Mark::TornLogOfDeletedTopic.hit();
                continue;
            }

            let violation = ViolationKind::CorruptCopy { broker, offset };
            self.recorder.state().cluster.violate(self.testbed.now(), partition, violation);
        }
    }

    /// Reports missing transaction markers as violations. Also traces the records that members
    /// still work on, so that they do not count as skipped.
    pub fn note_unfinished(&self) {
        let now = self.testbed.now();
        let state = &mut *self.recorder.state();
        state.cluster.check_markers(now);
        state.trace_violations();

        for (member, (partition, offsets)) in state.cluster.groups.unfinished() {
            let (from, to) = offsets.into_inner();
            state.push(now, member, TraceKind::Unfinished { partition: partition.name, from, to });
        }
    }
}

/// Grows when the final reader finishes a partition or advances in one. It cannot grow forever,
/// because only the positions before a known end count.
fn progress(state: &RunState) -> (Reverse<usize>, i64) {
    let unread = state.unread.as_ref().map_or(0, BTreeSet::len);
    (Reverse(unread), state.final_positions)
}

/// A violation for each partition whose end the final reader has not reached.
fn unread(state: &RunState, waited: Duration) -> Vec<(TopicPartition, ViolationKind)> {
    let violation = ViolationKind::Unreadable { seconds: waited.as_secs() };
    let partitions = state.unread.iter().flatten();
    partitions.map(|partition| (state.topics.latest(*partition), violation.clone())).collect()
}

fn may_tear(fault: &Fault) -> bool {
    matches!(fault.action, Action::Process(ProcessAction::PowerLoss { .. }) | Action::Disk { .. })
}

/// The first batch of each segment whose CRC is wrong.
fn corrupt_batches(disk: &SimDisk) -> Vec<(TopicPartition, Offset)> {
    let names = |dir: &str| disk.read_dir(dir).unwrap_or_default();

    let mut corrupt = Vec::new();
    for log_dir in names("") {
        for name in names(&log_dir) {
            let Some(partition) = TopicPartition::parse(&name) else { continue };
            let dir = format!("{log_dir}/{name}");
            for segment in names(&dir).iter().filter(|file| file.ends_with(".log")) {
                if let Some(offset) = first_corrupt(disk, &format!("{dir}/{segment}")) {
                    corrupt.push((partition, offset));
                }
            }
        }
    }
    corrupt
}

fn first_corrupt(disk: &SimDisk, path: &str) -> Option<Offset> {
    let file = disk.open(path).ok()?;
    let mut at = 0;
    while let Ok(header) = Header::parse(&file.read_at(at, HEADER_BYTES).ok()?) {
        if batch::checked(&file.read_at(at, header.size_bytes).ok()?, true).is_err() {
            return Some(header.base_offset);
        }
        at += header.size_bytes as u64;
    }
    None
}
