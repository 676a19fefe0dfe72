//! Observes a real cluster through its disks. The controllers' metadata log has the leaders, the
//! ISR and the fenced brokers, in the order of the decisions. The brokers' logs have the end
//! offsets.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use faultline_controller::Before;
use faultline_judge::ClusterState;
use faultline_log::batch::{HEADER_BYTES, Header};
use faultline_protocol::observe::ControllerEvent;
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_server::metadata::{
    ForeignRecord, ImageChanges, MetadataImage, MetadataRecord, decode_foreign_records,
};
use serde::Deserialize;

/// Reads the metadata log of every controller.
pub struct Watch {
    controllers: Vec<Controller>,
    image: MetadataImage,
    /// The next record that will be committed.
    next: Offset,
    tails: BTreeMap<PathBuf, Tail>,
}

struct Controller {
    id: BrokerId,
    machine: String,
    log: PathBuf,
    /// The number of bytes that were read from each file.
    read: BTreeMap<PathBuf, u64>,
    records: BTreeMap<Offset, (LeaderEpoch, Option<MetadataRecord>)>,
}

/// `quorum-state` (`QuorumStateData`)
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumState {
    leader_id: i32,
    leader_epoch: i32,
}

impl Watch {
    /// `logs` has the node id, the machine and the metadata log directory of each controller.
    pub fn new(logs: Vec<(BrokerId, String, PathBuf)>) -> Watch {
        let controller = |(id, machine, log)| Controller {
            id,
            machine,
            log,
            read: BTreeMap::new(),
            records: BTreeMap::new(),
        };
        Watch {
            controllers: logs.into_iter().map(controller).collect(),
            image: MetadataImage::default(),
            next: Offset::ZERO,
            tails: BTreeMap::new(),
        }
    }

    /// Returns the changes that were committed since the last call. A record is committed once a
    /// majority has it.
    pub fn changes(&mut self) -> Vec<ControllerEvent> {
        for controller in &mut self.controllers {
            // A file that is being replaced is there the next time.
            let _ = controller.read_new();
        }
        let mut events = Vec::new();
        while let Some((epoch, record)) = self.committed(self.next) {
            if let Some(record) = record.filter(is_replayed) {
                let before = Before::of(&self.image, &record);
                let mut changes = ImageChanges::default();
                self.image.apply(self.next, epoch, &record, &mut changes);
                before.state_change(&self.image, &record, &changes, |event| events.push(event));
            }
            self.next = self.next + 1;
        }
        events
    }

    fn committed(&self, offset: Offset) -> Option<(LeaderEpoch, Option<MetadataRecord>)> {
        let held =
            || self.controllers.iter().filter_map(|controller| controller.records.get(&offset));
        let is_committed = |epoch: &LeaderEpoch| {
            held().filter(|(other, _)| other == epoch).count() > self.controllers.len() / 2
        };
        held().find(|(epoch, _)| is_committed(epoch)).cloned()
    }

    /// The machine of the active controller, as the controllers know it.
    pub fn active_controller(&self) -> Option<&str> {
        let state = |controller: &Controller| {
            let text = fs::read_to_string(controller.log.join("quorum-state")).ok()?;
            serde_json::from_str::<QuorumState>(&text).ok()
        };
        let latest =
            self.controllers.iter().filter_map(state).max_by_key(|state| state.leader_epoch)?;
        let active =
            self.controllers.iter().find(|controller| controller.id.0 == latest.leader_id)?;
        Some(&active.machine)
    }

    /// Reports the leader's log end offset, and the lowest one in the ISR. `data_of` returns the
    /// log directories of a broker.
    pub fn note_ends<D: Iterator<Item = PathBuf>>(
        &mut self,
        partition: &TopicPartition,
        state: &mut ClusterState,
        data_of: impl Fn(BrokerId) -> D,
    ) {
        let Some(known) = state.partitions.get(partition) else { return };
        let (leader, isr) = (known.leader, known.isr.clone());
        let name = partition.plain().to_string();
        let mut end_of = |broker| {
            let logs = data_of(broker).map(|directory| directory.join(&name));
            logs.filter_map(|log| {
                self.tails.entry(log.clone()).or_insert_with(Tail::new).end(&log).ok()
            })
            .max()
        };
        let Some(log_end) = end_of(leader) else { return };
        let in_sync: Option<Vec<Offset>> = isr.into_iter().map(end_of).collect();
        if let Some(committed) = in_sync.and_then(|ends| ends.into_iter().min()) {
            state.note_ends(partition, log_end, committed);
        }
    }
}

/// Whether the metadata image needs the record for brokers and partitions. Other records may refer
/// to features that are not modelled.
fn is_replayed(record: &MetadataRecord) -> bool {
    match record {
        MetadataRecord::RegisterBroker { .. }
        | MetadataRecord::UnregisterBroker { .. }
        | MetadataRecord::BrokerRegistrationChange { .. }
        | MetadataRecord::Topic { .. }
        | MetadataRecord::RemoveTopic { .. }
        | MetadataRecord::Partition { .. }
        | MetadataRecord::PartitionChange { .. }
        | MetadataRecord::ClearElr { .. } => true,
        MetadataRecord::Config { .. }
        | MetadataRecord::ProducerIds { .. }
        | MetadataRecord::NoOp
        | MetadataRecord::FeatureLevel { .. }
        | MetadataRecord::ClientQuota { .. }
        | MetadataRecord::Control(_) => false,
    }
}

/// The segments of a log, in their order.
fn segments(log: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(log)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths: Vec<PathBuf> = paths.collect::<io::Result<_>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    paths.sort();
    Ok(paths)
}

impl Controller {
    fn read_new(&mut self) -> io::Result<()> {
        for path in segments(&self.log)? {
            let file = fs::File::open(&path)?;
            let length = file.metadata()?.len();
            let mut from = self.read.get(&path).copied().unwrap_or(0);
            if length < from {
                // It was truncated, so its earlier part is read again.
                (self.read, self.records) = (BTreeMap::new(), BTreeMap::new());
                from = 0;
            }
            if length == from {
                continue;
            }
            let mut bytes = vec![0; usize::try_from(length - from).map_err(io::Error::other)?];
            file.read_exact_at(&mut bytes, from)?;
            // The end of a batch that is being written is read with the next call.
            let Ok((records, read)) = decode_foreign_records(&Bytes::from(bytes)) else { continue };
            let entry = |(offset, epoch, record): ForeignRecord| (offset, (epoch, record));
            self.records.extend(records.into_iter().map(entry));
            self.read.insert(path, from + read as u64);
        }
        Ok(())
    }
}

/// The position up to which a partition's log was scanned.
struct Tail {
    segment: PathBuf,
    position: u64,
    end: Offset,
}

impl Tail {
    fn new() -> Tail {
        Tail { segment: PathBuf::new(), position: 0, end: Offset::ZERO }
    }

    /// Returns the log end offset.
    fn end(&mut self, log: &Path) -> io::Result<Offset> {
        let last = segments(log)?.pop().ok_or(io::ErrorKind::NotFound)?;
        let file = fs::File::open(&last)?;
        if last != self.segment
            || file.metadata()?.len() < self.position
            || !self.read_new(&file)?
        {
            // The segment is new, or was truncated and may have grown again since.
            let base = last.file_stem().and_then(|name| name.to_str()?.parse().ok());
            *self = Tail { segment: last, position: 0, end: Offset(base.unwrap_or(0)) };
            self.read_new(&file)?;
        }
        Ok(self.end)
    }

    /// Returns false if the next bytes are not a batch that continues the log. Compaction leaves
    /// gaps.
    fn read_new(&mut self, file: &fs::File) -> io::Result<bool> {
        let length = file.metadata()?.len();
        let mut header = [0; HEADER_BYTES];
        while self.position + HEADER_BYTES as u64 <= length {
            file.read_exact_at(&mut header, self.position)?;
            let header =
                Header::parse(&header).ok().filter(|header| header.base_offset >= self.end);
            let Some(header) = header else { return Ok(false) };
            if self.position + header.size_bytes as u64 > length {
                break;
            }
            self.position += header.size_bytes as u64;
            self.end = header.last_offset() + 1;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::PartitionEpoch;

    use super::*;

    /// Written by a controller of Apache Kafka 4.4.0: one broker, and a topic with two partitions.
    /// Then the broker died.
    const LOG: &[u8] = include_bytes!("testdata/kafka-4.4-metadata.log");

    fn watch(directory: &Path, logs: &[&[u8]]) -> Watch {
        let logs = logs.iter().enumerate().map(|(number, bytes)| {
            let log = directory.join(number.to_string());
            fs::create_dir_all(&log).unwrap();
            fs::write(log.join("00000000000000000000.log"), bytes).unwrap();
            (BrokerId(3001 + number as i32), format!("controller-{number}"), log)
        });
        Watch::new(logs.collect())
    }

    #[test]
    fn kafkas_own_metadata_log_says_who_leads() {
        let directory = tempfile::tempdir().unwrap();
        let events = watch(directory.path(), &[LOG]).changes();
        let fenced = events.iter().filter_map(|event| match event {
            ControllerEvent::Fenced { broker: BrokerId(1), fenced, .. } => Some(*fenced),
            _ => None,
        });
        assert_eq!(fenced.collect::<Vec<_>>(), [false, true]);
        let leaders = events.iter().filter_map(|event| match event {
            ControllerEvent::PartitionChanged {
                partition,
                leader,
                partition_epoch,
                isr,
                unclean: false,
                ..
            } => Some((partition.to_string(), leader.0, *partition_epoch, isr.len())),
            _ => None,
        });
        // A fenced broker leaves the ISR, and remains eligible to lead.
        let led = |name: &str, (leader, epoch, in_sync)| {
            (name.to_owned(), leader, PartitionEpoch(epoch), in_sync)
        };
        let (before, after) = ((1, 0, 1), (-1, 1, 0));
        let expected = [
            led("orders-0", before),
            led("orders-1", before),
            led("orders-0", after),
            led("orders-1", after),
        ];
        assert_eq!(leaders.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn what_one_of_three_controllers_has_is_not_committed() {
        let directory = tempfile::tempdir().unwrap();
        let half = &LOG[..LOG.len() / 2];
        let committed = watch(&directory.path().join("a"), &[half]).changes();
        let mut three = watch(&directory.path().join("b"), &[LOG, half, half]);
        assert_eq!(three.changes(), committed);
        fs::write(directory.path().join("b/2/00000000000000000000.log"), LOG).unwrap();
        assert!(!three.changes().is_empty());
    }
}
