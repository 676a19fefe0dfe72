//! Test helpers that several crates share: record batches and a simulated machine ([`log`]), and
//! golden scripts ([`script`]). This crate is only ever a dev-dependency.

pub mod log;
pub mod script;

use faultline_protocol::observe::{ControllerEvent, Observation};
use faultline_protocol::{BrokerId, LeaderEpoch, PartitionEpoch, TopicPartition};

/// Builds a change of a partition with the replicas 1, 2 and 3. `epochs` are the leader epoch and
/// the partition epoch.
pub fn partition_changed(
    partition: TopicPartition,
    leader: i32,
    epochs: (i32, i32),
    isr: &[i32],
    unclean: bool,
) -> Observation {
    Observation::Controller(ControllerEvent::PartitionChanged {
        partition,
        leader: BrokerId(leader),
        leader_epoch: LeaderEpoch(epochs.0),
        partition_epoch: PartitionEpoch(epochs.1),
        isr: isr.iter().copied().map(BrokerId).collect(),
        replicas: [1, 2, 3].map(BrokerId).to_vec(),
        elr: Vec::new(),
        last_known_leader: None,
        unclean,
    })
}

/// The size of a sweep over seeds or scenarios. `cargo test` and `.ci/run` take the `sample`, and a
/// long suite takes `all`.
pub fn sweep<T>(sample: T, all: T) -> T {
    if is_long() { all } else { sample }
}

/// Whether a long suite runs the test. Those suites set `FAULTLINE_LONG`.
pub fn is_long() -> bool {
    std::env::var_os("FAULTLINE_LONG").is_some()
}
