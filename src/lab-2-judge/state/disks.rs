//! The files that a bad disk may have changed: their kind, their replica and their offsets.
//!
//! Rot changes a file at once. A disk that lies endangers only what is written or synced while it lies, and that shows
//! only when the page cache is lost. A disk that is slow or full, or that reports its errors, excuses nothing.

use std::ops::Range;

use faultline_protocol::observe::LogEvent;
use faultline_protocol::{BrokerId, Offset, TopicPartition};
use faultline_scenario::disk::DiskAction;
use faultline_world::sim::{DiskFault, DiskScope};

use super::ClusterState;
use crate::ledger::{ALL_OFFSETS, UNBOUNDED};
use crate::{Allowance, Cause, Subject};

/// The kinds of a broker's files. Each can do another kind of damage.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FileKind {
    Log,
    Index,
    LeaderEpochs,
    CleanShutdownMarker,
    RecoveryPoints,
    LogStarts,
    /// Any other file can only keep its broker from starting.
    Other,
}

impl FileKind {
    pub(crate) const ALL: &[FileKind] = {
        use FileKind::*;
        &[Log, Index, LeaderEpochs, CleanShutdownMarker, RecoveryPoints, LogStarts, Other]
    };
}

/// The ends of the names of the files in a partition's directory, and of those beside these directories.
const OF_PARTITIONS: [(&str, FileKind); 5] = [
    (".log", FileKind::Log),
    (".index", FileKind::Index),
    (".txnindex", FileKind::Index),
    ("leader-epoch-checkpoint", FileKind::LeaderEpochs),
    ("partition.metadata", FileKind::Other),
];
const OF_BROKERS: [(&str, FileKind); 4] = [
    (".kafka_cleanshutdown", FileKind::CleanShutdownMarker),
    ("recovery-point-offset-checkpoint", FileKind::RecoveryPoints),
    ("log-start-offset-checkpoint", FileKind::LogStarts),
    ("replication-offset-checkpoint", FileKind::Other),
];

#[derive(Default)]
pub(crate) struct Disks {
    /// Some disk has had a fault.
    pub has_struck: bool,
    lies: Vec<Lie>,
    /// The files that were written under a lie, and the offsets that this concerns.
    endangered: Vec<(Subject, Allowance, Range<Offset>)>,
}

/// A fault in force under which a disk does not keep what it confirms.
struct Lie {
    fault: usize,
    broker: BrokerId,
    scope: DiskScope,
    allowance: Allowance,
    /// A misdirected write can land anywhere in its file.
    hits_anything: bool,
}

impl Lie {
    /// Whether the lie includes files whose names end so. A scope that names one segment counts for all of them.
    fn includes(&self, directory: &str, ending: &str) -> bool {
        let segment = if ending.starts_with('.') && !directory.is_empty() { "00000000000000000000" } else { "" };
        let sample = format!("{}/{directory}{segment}{ending}", self.scope.log_dir.as_deref().unwrap_or("data"));
        let names_one = |files: &str| files.ends_with(ending) && files.contains(directory);
        self.scope.matches(&sample) || self.scope.files.as_ref().is_some_and(|files| names_one(files.as_str()))
    }
}

impl Disks {
    #[inline]
    pub fn has_lies(&self) -> bool {
        !self.lies.is_empty()
    }

    /// Ends the lies of a fault, or all lies.
    pub fn end(&mut self, fault: Option<usize>) {
        self.lies.retain(|lie| fault.is_some_and(|fault| lie.fault != fault));
    }

    /// Notes that a broker writes files of a partition, or else its own. `offsets` are those that it writes to the log.
    fn write(
        &mut self,
        broker: BrokerId,
        partition: Option<TopicPartition>,
        files: &[(&str, FileKind)],
        offsets: Range<Offset>,
    ) {
        let directory = partition.map(|id| format!("{}/", id.plain())).unwrap_or_default();
        for lie in self.lies.iter().filter(|lie| lie.broker == broker) {
            let written = files.iter().filter(|(_, kind)| *kind != FileKind::Log || !offsets.is_empty());
            for (_, kind) in written.filter(|(ending, _)| lie.includes(&directory, ending)) {
                let file = Subject::File(broker, partition, *kind);
                let start = if lie.hits_anything { Offset::ZERO } else { offsets.start };
                let hit = if *kind == FileKind::Log { start..offsets.end } else { ALL_OFFSETS };
                match self.endangered.iter_mut().find(|(known, fault, _)| (*known, *fault) == (file, lie.allowance)) {
                    Some((.., known)) => *known = known.start.min(hit.start)..known.end.max(hit.end),
                    None => self.endangered.push((file, lie.allowance, hit)),
                }
            }
        }
    }
}

impl ClusterState {
    /// `place` says where rot has hit, for example `data/orders-0/00000000000000000000.log byte 75`.
    pub(super) fn disturb_disk(
        &mut self,
        fault: usize,
        broker: BrokerId,
        action: &DiskAction,
        scope: &DiskScope,
        place: &str,
    ) {
        use DiskFault::{SyncFail, SyncLie, WriteLost, WriteMisdirected};
        self.disks.has_struck = true;
        match action {
            DiskAction::BitRot(_) => self.rot(broker, place.split(' ').next().unwrap_or(place)),
            // After a failed fsync the pages count as clean, and the next one does not write them.
            DiskAction::Fault(kind @ (SyncFail | SyncLie | WriteLost | WriteMisdirected)) => {
                let allowance = self.ledger.note(self.now, Subject::Broker(broker), Cause::UntrustedDisk).allowance();
                let (scope, hits_anything) = (scope.clone(), *kind == WriteMisdirected);
                self.disks.lies.push(Lie { fault, broker, scope, allowance, hits_anything });
                self.disks.write(broker, None, &OF_BROKERS[1..], ALL_OFFSETS);
                for (id, replica) in self.partitions.values().filter_map(|of| Some((of.id, of.replica(broker)?))) {
                    self.disks.write(broker, Some(id), &OF_PARTITIONS, replica.log.flushed()..replica.log.log_end());
                }
            }
            DiskAction::DropCache => self.drop_page_cache(broker),
            // The runner reports each log that goes with a replaced disk.
            DiskAction::Fault(_) | DiskAction::Replace => {}
        }
    }

    fn rot(&mut self, broker: BrokerId, path: &str) {
        let mut parts = path.rsplit('/');
        let (name, directory) = (parts.next().unwrap_or(path), parts.next().unwrap_or_default());
        // A replica that moves between log directories is copied to `orders-0.<id>-future`.
        let directory =
            directory.strip_suffix("-future").and_then(|of| of.rsplit_once('.')).map_or(directory, |of| of.0);
        let partition = TopicPartition::parse(directory).and_then(|id| self.existing(&id));
        let known = OF_PARTITIONS.iter().chain(&OF_BROKERS).find(|(ending, _)| name.ends_with(ending));
        let base_offset = name.strip_suffix(".log").and_then(|base| base.parse().ok());
        let offsets = base_offset.zip(partition).map_or(ALL_OFFSETS, |(base, of)| Offset(base)..of.log_end(broker) + 1);
        let file = Subject::File(broker, partition.map(|of| of.id), known.map_or(FileKind::Other, |(_, kind)| *kind));
        self.ledger.note(self.now, file, Cause::UntrustedDisk).over(offsets).lasting();
    }

    /// Notes the offsets that a change of a log writes while some disk lies. `None` is the creation of the log.
    #[cold]
    pub(super) fn write_under_lie(&mut self, at: usize, broker: BrokerId, change: Option<&LogEvent>) {
        let id = self.partitions[at].id;
        let log = &self.partitions[at].replica_mut(broker).log;
        let offsets = match change {
            Some(LogEvent::Appended { batches, .. }) => {
                log.log_end()..batches.last().map_or(Offset::ZERO, |last| last.last_offset + 1)
            }
            Some(&(LogEvent::Truncated { from: to, to: from, .. } | LogEvent::Compacted { from, to, .. })) => {
                from..to.max(from + 1)
            }
            // An empty log gets a new segment, whose name is its only trace.
            Some(&LogEvent::StartMoved { to, .. }) if to >= log.log_end() => to + -1..to + 1,
            None => Offset::ZERO..UNBOUNDED,
            Some(&LogEvent::Loaded { clean, log_end, .. }) => {
                self.disks.write(broker, None, &OF_BROKERS[..usize::from(clean)], ALL_OFFSETS);
                log.flushed()..log.log_end().max(log_end)
            }
            Some(_) => return,
        };
        self.disks.write(broker, Some(id), &OF_PARTITIONS, offsets);
    }

    /// Without the page cache, it shows what a disk has not kept.
    pub(super) fn drop_page_cache(&mut self, broker: BrokerId) {
        for (file, lie, offsets) in &self.disks.endangered {
            if matches!(file, Subject::File(of, ..) if *of == broker) {
                self.ledger.follow(self.now, *file, *lie).over(offsets.clone()).lasting();
            }
        }
    }

    /// The fault after which a replica's files of these kinds may differ from what was written.
    pub(crate) fn corruption(
        &self,
        id: TopicPartition,
        broker: BrokerId,
        kinds: &[FileKind],
        offsets: Range<Offset>,
    ) -> Option<Allowance> {
        let mut files = kinds.iter().flat_map(|kind| [Some(id), None].map(|of| Subject::File(broker, of, *kind)));
        files.find_map(|file| self.precedent(file, &[Cause::UntrustedDisk]).overlapping(offsets.clone()).find())
    }

    /// The lowest offset that a lie may have taken out of the middle of a replica's log. Rot cannot do that unnoticed,
    /// because a CRC covers each batch.
    pub(super) fn first_hole(&self, id: TopicPartition, broker: BrokerId) -> Option<(Allowance, Offset)> {
        let file = Subject::File(broker, Some(id), FileKind::Log);
        let shown = |lie: &Allowance| {
            self.precedent(file, &[Cause::UntrustedDisk]).find_by(|of| of.allowance() == *lie).is_some()
        };
        let holes = self.disks.endangered.iter().filter(|(known, lie, _)| *known == file && shown(lie));
        holes.map(|(_, lie, offsets)| (*lie, offsets.start)).min_by_key(|(_, start)| *start)
    }
}
