//! Replays the log of each broker, to find who held one record.

use faultline_checker::Mark;
use faultline_protocol::BrokerId;
use faultline_protocol::observe::{
    BatchInfo, ControllerEvent, LogEvent, Observation, ReplicaEvent,
};
use faultline_statement::Loss;
use faultline_trace::{TraceEvent, TraceKind, broker_of};
use faultline_world::name::Name;
use indexmap::IndexMap;

use super::Verifier;

/// The batch that has the record with this offset and epoch.
pub(super) fn covering(batches: &[BatchInfo], offset: i64, epoch: i32) -> Option<&BatchInfo> {
    batches.iter().find(|it| {
        it.leader_epoch.0 == epoch && (it.base_offset.0..=it.last_offset.0).contains(&offset)
    })
}

/// The copies of one record during the whole run.
pub(super) struct Copies {
    offset: i64,
    /// The batch as its leader appended it.
    batch: BatchInfo,
    logs: IndexMap<Name, Log>,
    replicas: Vec<BrokerId>,
}

/// The history of the record in the log of one broker.
#[derive(Default)]
struct Log {
    changes: Vec<Change>,
    is_flushed: bool,
    /// The power loss that has destroyed the copy, if the broker returns without it.
    power_loss: Option<(usize, Loss)>,
    /// The event that took the replica away while it was not yet known what a power loss had left
    /// of the copy.
    removed_in_doubt: Option<usize>,
}

struct Change {
    at: usize,
    /// The CRC of the batch that covers the record from then on. `None` if the log lacks the
    /// record.
    crc: Option<u32>,
    loss: Option<Loss>,
}

impl Log {
    fn crc(&self) -> Option<u32> {
        self.changes.last()?.crc
    }

    fn set(&mut self, at: usize, crc: Option<u32>, loss: Option<Loss>) {
        if crc == self.crc() {
            return;
        }
        if crc.is_none() || self.crc().is_none() {
            self.is_flushed = false;
        }
        self.changes.push(Change { at, crc, loss });
    }

    /// Notes what the broker has when it loads its log or takes a role.
    fn reveal(&mut self, at: usize, crc: Option<u32>) {
        self.removed_in_doubt = None;
        match (crc, self.power_loss.take()) {
            (None, Some((then, how))) => self.set(then, None, Some(how)),
            (None, None) => self.set(at, None, Some(Loss::Missing)),
            (Some(_), _) => self.set(at, crc, None),
        }
    }

    fn lose_power(&mut self, at: usize, replaces_disk: bool) {
        let how = match (replaces_disk, self.is_flushed) {
            (true, _) => Loss::DiskReplaced,
            (false, true) => Loss::Flushed,
            (false, false) => Loss::Unflushed,
        };

        // A flushed copy is expected to survive, so a later replacement of its disk is the better
        // reason.
        if self.power_loss.is_none_or(|(_, earlier)| earlier == Loss::Flushed && replaces_disk) {
            self.power_loss = Some((at, how));
        }
    }

    /// Settles a power loss after which the broker reports nothing more about this log.
    fn close(&mut self) {
        let Some((then, how)) = self.power_loss.take() else { return };
        if how != Loss::Flushed {
            Mark::DiskReplacedUnreported.hit_if(how == Loss::DiskReplaced && self.crc().is_some());
            self.set(then, None, Some(how));
        }
    }
}

impl Verifier<'_> {
    /// Returns `None` if no record got this offset in this epoch.
    pub(super) fn copies(&self, partition: Name, offset: i64, epoch: i32) -> Option<Copies> {
        // A leader that fails during an append does not report it, so the batch first shows in a
        // loaded log.
        let batch = *self.trace.numbered().find_map(|(_, event)| match &event.what {
            _ if event.what.partition() != Some(partition) => None,
            TraceKind::Observed(Observation::Log(_, LogEvent::Appended { batches, .. })) => {
                covering(batches, offset, epoch)
            }
            TraceKind::Observed(Observation::Log(_, LogEvent::Loaded { batches, .. })) => {
                covering(batches, offset, epoch)
            }
            _ => None,
        })?;

        let mut copies = Copies { offset, batch, logs: IndexMap::default(), replicas: Vec::new() };
        for (at, event) in self.trace.numbered() {
            if let TraceKind::Stopped { power_lost: true } = event.what {
                let log = copies.logs.entry(event.machine).or_default();
                log.lose_power(at, self.replaces_disk(event) || self.is_ephemeral(event.machine));
            } else if event.what.partition() == Some(partition) {
                copies.apply(at, event);
            }
        }

        for log in copies.logs.values_mut() {
            log.close();
        }
        Some(copies)
    }
}

impl Copies {
    /// Whether exactly these brokers held the record after the event `at`. The trace does not say
    /// which records compaction has kept of a batch, so a broker with such a batch may be listed or
    /// not.
    pub(super) fn are_held(&self, at: usize, holders: &[BrokerId]) -> bool {
        let held = self.logs.iter().filter_map(|(machine, log)| {
            let broker = broker_of(machine)?;
            let latest = log.changes.iter().rfind(|change| change.at <= at)?;
            Some((broker, latest.crc?))
        });
        let held = held.filter(|(broker, crc)| *crc == self.batch.crc || holders.contains(broker));
        super::same_items(held.map(|(broker, _)| broker), holders.iter().copied())
    }

    pub(super) fn is_lost(&self, at: usize, machine: Name, how: Loss) -> bool {
        self.logs.get(&machine).is_some_and(|log| {
            log.changes.iter().any(|change| change.at == at && change.loss == Some(how))
        })
    }

    fn apply(&mut self, at: usize, event: &TraceEvent) {
        let TraceKind::Observed(observation) = &event.what else { return };
        let offset = self.offset;
        let log = self.logs.entry(event.machine).or_default();
        let crc_in =
            |batches| covering(batches, offset, self.batch.leader_epoch.0).map(|batch| batch.crc);
        let is_replica =
            broker_of(&event.machine).is_some_and(|broker| self.replicas.contains(&broker));

        match observation {
            Observation::Log(_, change) => match change {
                LogEvent::Appended { batches, .. } if is_replica => {
                    log.set(at, crc_in(batches).or(log.crc()), None)
                }
                LogEvent::Loaded { batches, log_start, .. } => {
                    let crc = crc_in(batches);
                    if crc.is_some()
                        && let Some(removed) = log.removed_in_doubt
                    {
                        // The copy has survived the power loss, so it lasted as long as the
                        // replica.
                        Mark::RemovedCopySurvivesPowerLoss.hit();
                        log.changes.pop();
                        log.set(removed, None, None);
                    }

                    if crc.is_some() && offset < log_start.0 {
                        Mark::LoadedBelowLogStart.hit();
                    }

                    // A broker also loads the stray logs that were moved away while it was down,
                    // before it drops them.
                    let is_kept = is_replica && log_start.0 <= offset;
                    log.reveal(at, if is_kept { crc } else { None });
                }
                LogEvent::Flushed { offset: end } => log.is_flushed |= offset < end.0,
                LogEvent::Truncated { to, .. } if *to <= self.batch.last_offset => {
                    log.set(at, None, Some(Loss::Truncated))
                }
                LogEvent::StartMoved { to, .. } if offset < to.0 => {
                    log.set(at, None, Some(Loss::Deleted))
                }
                LogEvent::Compacted { from, to, batches, tombstones, .. }
                    if (from.0..to.0).contains(&offset) =>
                {
                    let is_kept =
                        log.crc().is_some() && tombstones.iter().all(|removed| removed.0 != offset);
                    let crc = if is_kept { crc_in(batches) } else { None };
                    log.set(at, crc, Some(Loss::Compacted));
                }
                _ => {}
            },
            // A broker with an empty disk loads no log.
            Observation::Replica(
                _,
                ReplicaEvent::BecameLeader { log_end, .. }
                | ReplicaEvent::BecameFollower { log_end, .. },
            ) => log.reveal(at, if offset < log_end.0 { log.crc() } else { None }),
            Observation::Controller(ControllerEvent::PartitionChanged { replicas, .. }) => {
                self.keep(at, replicas)
            }
            Observation::Controller(ControllerEvent::PartitionDeleted { .. }) => self.keep(at, &[]),
            _ => {}
        }
    }

    /// A broker that is no replica any more deletes its log without an event.
    fn keep(&mut self, at: usize, replicas: &[BrokerId]) {
        self.replicas = replicas.to_vec();
        for (machine, log) in &mut self.logs {
            if broker_of(machine).is_some_and(|broker| !replicas.contains(&broker)) {
                if log.power_loss.is_some() && log.crc().is_some() {
                    log.removed_in_doubt = Some(at);
                }
                log.close();
                log.set(at, None, None);
            }
        }
    }
}
