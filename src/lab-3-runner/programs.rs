//! Runs a user's program in place of a workload. Its sends, reads and commits are decoded from its frames into the
//! history, so that the judge knows them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use faultline_client::{Aborted, FetchedRecords};
use faultline_config::{Acks, ProducerConfig};
use faultline_log::batch;
use faultline_log::record::Records;
use faultline_protocol::wire::{RequestFrame, decode_response};
use faultline_protocol::{Offset, TopicPartition};
use faultline_world::name::Name;
use faultline_world::sim::{Life, Tap};
use faultline_world::{ConnId, Time};
use kafka_protocol::messages::{
    ApiKey, FetchRequest, FetchResponse, MetadataRequest, MetadataResponse, OffsetCommitRequest, OffsetCommitResponse,
    ProduceRequest, ProduceResponse, TopicName,
};
use serde_json::Value as Json;
use uuid::Uuid;

use super::recorder::{GroupPoll, ProcessId, Recorder, Sent, Written};
use super::workload::value_of;

/// The programs, by the name of the workload that each one replaces. A program receives the brokers' addresses.
pub type Programs = BTreeMap<String, Arc<Program>>;

pub type Program = dyn Fn(Vec<String>) -> Life + Send + Sync;

/// Records the requests and responses of a program in the history.
///
/// A value that is sent again before it was acknowledged is one operation, because the client has retried. A second
/// copy of it is a duplicate. A value that the program sends again later is not. A record counts as read when its
/// response arrives.
pub struct ProgramRecorder {
    name: Name,
    process: ProcessId,
    recorder: Recorder,
    /// The configuration of the replaced workload, if that is a producer.
    config: Option<ProducerConfig>,
    /// The requests in flight and their API versions, by connection and correlation id.
    requests: BTreeMap<(ConnId, i32), (i16, InFlight)>,
    /// The records that were sent and are not acknowledged.
    open: BTreeMap<(TopicPartition, u64), Sent>,
    /// The topic names from Metadata responses. Newer requests name topics only by id.
    topics: BTreeMap<Uuid, TopicName>,
    /// The offset that the program reads next, unless it seeks.
    positions: BTreeMap<TopicPartition, Offset>,
    /// The consumer group that the program commits for.
    group: Option<String>,
}

/// The parts of a request that its response does not repeat.
enum InFlight {
    Produce(Vec<(TopicPartition, Vec<Sent>)>),
    /// `from` has the fetch offset of each partition.
    Fetch {
        from: BTreeMap<TopicPartition, Offset>,
        reads_committed: bool,
    },
    Commit(BTreeMap<TopicPartition, Offset>),
    Metadata,
}

impl ProgramRecorder {
    pub fn new(at: Time, name: Name, recorder: Recorder, config: Option<ProducerConfig>) -> ProgramRecorder {
        let process = recorder.new_process(at, name);
        ProgramRecorder {
            name,
            process,
            recorder,
            config,
            requests: BTreeMap::new(),
            open: BTreeMap::new(),
            topics: BTreeMap::new(),
            positions: BTreeMap::new(),
            group: None,
        }
    }

    /// The partition of a request or response that has a name or an id.
    fn partition(&self, name: &TopicName, id: Uuid, index: i32) -> Option<TopicPartition> {
        let name = if name.is_empty() { self.topics.get(&id)? } else { name };
        Some(TopicPartition::new(name, index))
    }

    /// Decodes a request, unless it is irrelevant to the history.
    fn asked(&mut self, at: Time, request: &RequestFrame) -> Option<InFlight> {
        match ApiKey::try_from(request.api_key).ok()? {
            ApiKey::Produce => {
                let request = request.body::<ProduceRequest>().ok()?;
                self.check(&request);
                Some(InFlight::Produce(self.records_of(at, request)?))
            }
            ApiKey::Fetch => {
                let request = request.body::<FetchRequest>().ok()?;
                let mut from = BTreeMap::new();
                for topic in &request.topics {
                    for asked in &topic.partitions {
                        let partition = self.partition(&topic.topic, topic.topic_id, asked.partition)?;
                        from.insert(partition, Offset(asked.fetch_offset));
                    }
                }
                Some(InFlight::Fetch { from, reads_committed: request.isolation_level == 1 })
            }
            ApiKey::OffsetCommit => {
                let request = request.body::<OffsetCommitRequest>().ok()?;
                let mut offsets = BTreeMap::new();
                for topic in &request.topics {
                    for commit in &topic.partitions {
                        let partition = self.partition(&topic.name, topic.topic_id, commit.partition_index)?;
                        offsets.insert(partition, Offset(commit.committed_offset));
                    }
                }
                self.group = Some(request.group_id.to_string());
                Some(InFlight::Commit(offsets))
            }
            ApiKey::Metadata => Some(InFlight::Metadata),
            _ => None,
        }
    }

    /// The records of a Produce request, by partition.
    fn records_of(&self, at: Time, request: ProduceRequest) -> Option<Vec<(TopicPartition, Vec<Sent>)>> {
        let mut partitions = Vec::new();
        for topic in request.topic_data {
            for data in topic.partition_data {
                let mut sent = Vec::new();
                for batch in batch::split(&data.records.unwrap_or_default(), true).ok()? {
                    let mut records = Records::open(&batch.header(), &batch.bytes).ok()?;
                    while let Some(record) = records.next() {
                        let record = record.ok()?;
                        let part = |place: Option<Range<usize>>| place.map(|place| records.bytes().slice(place));
                        sent.push(Sent {
                            at,
                            value: value_of(part(record.value.clone()).as_ref()),
                            record_key: part(record.key).map(|key| String::from_utf8_lossy(&key).into_owned()),
                            tombstone: record.value.is_none(),
                        });
                    }
                }
                partitions.push((self.partition(&topic.name, topic.topic_id, data.index)?, sent));
            }
        }
        Some(partitions)
    }

    /// Panics if the program uses other acks than its workload, because the judge relies on the scenario.
    fn check(&self, request: &ProduceRequest) {
        let Some(config) = &self.config else { return };
        let asked = match request.acks {
            0 => Acks::Zero,
            1 => Acks::One,
            _ => Acks::All,
        };
        assert!(
            asked == config.acks,
            "{} sends with acks={}, and the scenario says acks={}: set acks in its [[workload]]",
            self.name,
            request.acks,
            config.entries().get("acks").cloned().unwrap_or_default()
        );
    }

    fn begin_sends(&mut self, at: Time, partitions: &[(TopicPartition, Vec<Sent>)]) {
        let mut state = self.recorder.state();
        for (partition, records) in partitions {
            for sent in records {
                // The client retries.
                if self.open.contains_key(&(*partition, sent.value)) {
                    continue;
                }
                match state.of_programs.entry((partition.name, sent.value)) {
                    Entry::Occupied(mut known) => known.get_mut().is_repeated = true,
                    Entry::Vacant(new) => {
                        new.insert(Written::default());
                        self.open.insert((*partition, sent.value), sent.clone());
                        state.send_invoked(at, self.process, partition, sent);
                    }
                }
            }
        }
    }

    fn end_sends(&mut self, at: Time, sent: &[(TopicPartition, Vec<Sent>)], response: &ProduceResponse) {
        let mut state = self.recorder.state();
        for topic in &response.responses {
            for result in topic.partition_responses.iter().filter(|result| result.error_code == 0) {
                let Some(partition) = self.partition(&topic.name, topic.topic_id, result.index) else { continue };
                let records = sent.iter().filter(|(of, _)| *of == partition).flat_map(|(_, records)| records);
                for (record, offset) in records.zip(result.base_offset..) {
                    let written = state.of_programs.entry((partition.name, record.value)).or_default();
                    written.offset.get_or_insert(Offset(offset));
                    if self.open.remove(&(partition, record.value)).is_some() {
                        let offset = Some(Offset(offset));
                        state.send_acked(at, self.process, &partition, record, offset, true);
                    }
                }
            }
        }
    }

    fn read(
        &mut self,
        at: Time,
        from: &BTreeMap<TopicPartition, Offset>,
        reads_committed: bool,
        response: FetchResponse,
    ) {
        let mut records = Vec::new();
        let mut has_moved = false;
        for topic in response.responses {
            for data in topic.partitions {
                let Some(partition) = self.partition(&topic.topic, topic.topic_id, data.partition_index) else {
                    continue;
                };
                // In a fetch session a request names only what has changed.
                let known = self.positions.get(&partition).copied();
                let Some(from) = from.get(&partition).copied().or(known) else { continue };
                let aborted = data.aborted_transactions.into_iter().flatten();
                let aborted = aborted.map(|of| (of.producer_id.0, Offset(of.first_offset))).collect();
                let aborted = reads_committed.then(|| Aborted::new(aborted));
                let mut found = FetchedRecords::new(data.records.unwrap_or_default(), from, aborted);
                let before = records.len();
                // The program's own client decides what to do about a corrupted batch.
                while let Ok(Some(record)) = found.next(false) {
                    records.push((partition, record.offset, Json::from(value_of(record.value.as_ref()))));
                }
                if records.len() > before {
                    has_moved |= known != Some(from);
                    self.positions.insert(partition, found.next_offset);
                }
            }
        }
        if records.is_empty() {
            return;
        }
        let mut state = self.recorder.state();
        if has_moved {
            // The program has moved its position, so a gap or a repetition is no anomaly.
            let partitions: Vec<TopicPartition> = self.positions.keys().copied().collect();
            state.assigned(at, self.process, &[], false);
            state.assigned(at, self.process, &partitions, false);
        }
        state.polled(at, self.process, &records);
    }

    fn commit(&mut self, at: Time, mut offsets: BTreeMap<TopicPartition, Offset>, response: &OffsetCommitResponse) {
        for topic in &response.topics {
            for refused in topic.partitions.iter().filter(|partition| partition.error_code != 0) {
                if let Some(partition) = self.partition(&topic.name, topic.topic_id, refused.partition_index) {
                    offsets.remove(&partition);
                }
            }
        }
        let mut state = self.recorder.state();
        state.polled_as_member(
            at,
            self.process,
            GroupPoll { records: &[], rebalanced: Vec::new(), committed: offsets },
        );
        state.history.last_mut().expect("the poll just recorded").group = self.group.as_deref().map(Name::of);
    }
}

impl Tap for ProgramRecorder {
    fn sent(&mut self, at: Time, connection: ConnId, frame: &Bytes) {
        let Ok(request) = RequestFrame::decode(frame.clone()) else { return };
        let Some(asked) = self.asked(at, &request) else { return };
        if let InFlight::Produce(partitions) = &asked {
            self.begin_sends(at, partitions);
        }
        self.requests.insert((connection, request.correlation_id), (request.api_version, asked));
    }

    fn received(&mut self, at: Time, connection: ConnId, frame: &Bytes) {
        let Some(correlation_id) = frame.first_chunk().copied().map(i32::from_be_bytes) else { return };
        let Some((version, asked)) = self.requests.remove(&(connection, correlation_id)) else { return };
        match asked {
            InFlight::Produce(sent) => {
                let Ok(response) = decode_response::<ProduceRequest>(frame, version) else { return };
                self.end_sends(at, &sent, &response);
            }
            InFlight::Fetch { from, reads_committed } => {
                let Ok(response) = decode_response::<FetchRequest>(frame, version) else { return };
                self.read(at, &from, reads_committed, response);
            }
            InFlight::Commit(offsets) => {
                let Ok(response) = decode_response::<OffsetCommitRequest>(frame, version) else { return };
                self.commit(at, offsets, &response);
            }
            InFlight::Metadata => {
                let Ok(MetadataResponse { topics, .. }) = decode_response::<MetadataRequest>(frame, version) else {
                    return;
                };
                self.topics.extend(topics.into_iter().filter_map(|topic| Some((topic.topic_id, topic.name?))));
                return;
            }
        }
        self.recorder.notify();
    }

    fn ended(&mut self, at: Time, is_orderly: bool) {
        let mut state = self.recorder.state();
        for ((partition, _), sent) in std::mem::take(&mut self.open) {
            state.send_unacked(at, self.process, &partition, &sent, "never acknowledged", false);
        }
        if is_orderly {
            state.busy.retain(|name| *name != self.name);
        }
        drop(state);
        self.recorder.notify();
    }
}
