//! Writes a dead letter for each record that a group has rejected or delivered too often
//! (`ShareGroupDLQStateManager`, KIP-1191). If that fails, the record is archived all the same, and
//! no client hears of it.

use bytes::{Bytes, BytesMut};
use faultline_config::Isolation;
use faultline_coordinator::ShareKey;
use faultline_log::batch::Header;
use faultline_log::record::Records;
use faultline_protocol::observe::{DeliveryEnd, ShareStep};
use faultline_protocol::produce::{PartitionData, ProduceRequest, TopicData};
use faultline_protocol::rpc::Reply;
use faultline_protocol::share::StateBatch;
use faultline_protocol::{ErrorCode, Few, Offset, millis_of};
use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions};

use super::persister::backoff;
use super::{LeaderCall, LoadId, REQUEST_TIMEOUT, Shares};
use crate::Key;
use crate::apis::PRODUCE_HAS_IDS;
use crate::context::{Context, Host};
use crate::groups::Groups;

/// The topic's key that allows it to get dead letters.
const IS_FOR_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// The dead letters of a range of records.
pub(super) struct DeadLetters {
    partition: LoadId,
    batch: StateBatch,
    /// The first offset whose letter is not written yet.
    next: Offset,
    /// The number of letters in the request that is in flight.
    in_flight: i64,
    retries: u32,
}

impl Shares {
    pub(super) fn write_dead_letters(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        partition: LoadId,
        batches: Vec<StateBatch>,
    ) {
        for batch in batches {
            self.cached.get_mut(&partition).expect("it has just changed").awaited += 1;
            let letters =
                DeadLetters { partition, batch, next: batch.first, in_flight: 0, retries: 0 };
            self.send_dead_letters(host, groups, letters);
        }
    }

    /// Sends as many of the remaining letters as fit into one batch.
    pub(super) fn send_dead_letters(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        mut letters: DeadLetters,
    ) {
        let key = self.cached[&letters.partition].key.clone();
        let config = &groups.config_of(&key.group).share;
        let target =
            config.dead_letter_topic.as_ref().and_then(|name| target(host.cx, name, key.partition));
        let Some((target, bytes_max)) = target else {
            tracing::error!(
                group = key.group.as_str(),
                topic = ?config.dead_letter_topic,
                "records are archived without dead letters: their topic is missing or not allowed"
            );
            return self.archive(host.cx, &letters, DeliveryEnd::NoDeadLetters);
        };
        let Some(peer) = self.leader_of(host.cx, target) else {
            return self.retry_dead_letters(host.cx, letters);
        };

        let partition = self.cached[&letters.partition].partition.as_ref().expect("it was loaded");
        let cause = |offset| {
            if partition.was_rejected(offset, config) {
                "Offset rejected by client."
            } else {
                "Offset delivery count exceeded the threshold."
            }
        };
        // The topic may have been deleted meanwhile, so its name comes from the share partition.
        let topic = self.cached[&letters.partition].name.topic.as_str();
        let mut all = letters_of(host.cx, topic, &key, &letters, cause);
        if config.copies_dead_letters {
            copy_originals(host, Key::from(&key), letters.next, &mut all);
        }

        // A letter that is too large by itself is sent alone, and fails.
        let mut records = encode(&all);
        while records.len() > bytes_max && all.len() > 1 {
            all.truncate(all.len() / 2);
            records = encode(&all);
        }

        letters.in_flight = all.len() as i64;
        let first = letters.next;
        let last = first + (letters.in_flight - 1);
        let step = ShareStep::LettersSent { first, last, timestamp_ms: all[0].timestamp };
        self.cached[&letters.partition].observe(host.cx, letters.partition, step);

        let request = produce_request(target, records);
        let tag = LeaderCall::DeadLetters(letters);
        self.leaders.send(
            host.cx.now,
            peer,
            PRODUCE_HAS_IDS,
            &request,
            REQUEST_TIMEOUT,
            tag,
            host.net,
        );
    }

    pub(super) fn on_dead_letters_sent(
        &mut self,
        host: &mut Host<'_>,
        groups: &Groups,
        letters: DeadLetters,
        reply: Option<Reply>,
    ) {
        let response = reply.and_then(|reply| reply.decode_produce().ok());
        let result =
            response.and_then(|response| Some(response.topics.first()?.partitions.first()?.error));
        let next = letters.next + letters.in_flight;

        match result.unwrap_or(Some(ErrorCode::NetworkException)) {
            None if next > letters.batch.last => {
                self.archive(host.cx, &letters, DeliveryEnd::DeadLetters)
            }
            None => {
                self.send_dead_letters(host, groups, DeadLetters { next, retries: 0, ..letters })
            }
            Some(error) if error.is_retriable() => self.retry_dead_letters(host.cx, letters),
            Some(error) => {
                tracing::error!(%error, "records are archived without dead letters");
                self.archive(host.cx, &letters, DeliveryEnd::NoDeadLetters);
            }
        }
    }

    fn retry_dead_letters(&mut self, cx: &Context, letters: DeadLetters) {
        match backoff(letters.retries, &mut self.jitter) {
            Some(wait) => self
                .retries
                .push((cx.now + wait, DeadLetters { retries: letters.retries + 1, ..letters })),
            None => {
                tracing::error!("records are archived without dead letters, after all retries");
                self.archive(cx, &letters, DeliveryEnd::NoDeadLetters);
            }
        }
    }

    fn archive(&mut self, cx: &Context, letters: &DeadLetters, by: DeliveryEnd) {
        let cached = self.cached.get_mut(&letters.partition).expect("its letters were awaited");
        cached.awaited -= 1;
        let write = cached.partition.as_mut().expect("it was loaded").archive(letters.batch);
        self.store(cx, letters.partition, write, by, None, None);
    }
}

fn produce_request(Key { topic_id: id, index }: Key, records: Bytes) -> ProduceRequest {
    let partitions = Few::from([PartitionData { index, records: Some(records) }]);
    let topics = Few::from([TopicData { topic: TopicName::default(), id, partitions }]);
    let timeout_ms = millis_of(REQUEST_TIMEOUT);
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topics }
}

/// The partition for the letters of a source partition, with the size limit of its batches
/// (`validateDlqTopic`).
fn target(cx: &Context, name: &str, source: i32) -> Option<(Key, usize)> {
    let topic = cx.env.image.topic(name)?;
    let config = &cx.options.config;
    let has_valid_name = !name.starts_with("__") && name.starts_with(&config.dead_letter_prefix);
    let is_enabled = topic
        .config
        .get(IS_FOR_DEAD_LETTERS)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if !has_valid_name || !is_enabled {
        return None;
    }

    let partition = source.checked_rem(topic.partitions.len() as i32)?;
    let own_max = topic.config.get("max.message.bytes").and_then(|bytes| bytes.trim().parse().ok());
    let bytes_max = own_max.unwrap_or(config.log.max_message_bytes as usize);
    Some((Key::new(topic.id, partition), bytes_max))
}

/// A letter without key and value for each offset that has none yet.
fn letters_of(
    cx: &Context,
    topic: &str,
    key: &ShareKey,
    letters: &DeadLetters,
    cause: impl Fn(Offset) -> &'static str,
) -> Vec<Record> {
    let mut records = Vec::new();
    for (index, offset) in (0..).zip(letters.next.0..=letters.batch.last.0) {
        let headers = [
            ("__dlq.errors.topic", topic.to_owned()),
            ("__dlq.errors.partition", key.partition.to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", key.group.to_string()),
            ("__dlq.errors.delivery.count", letters.batch.delivery_count.to_string()),
            ("__dlq.errors.message", cause(Offset(offset)).to_owned()),
        ];
        records.push(Record {
            headers: headers.map(|(name, value)| (StrBytes::from(name), Some(value.into()))).into(),
            ..faultline_protocol::plain_record(index, cx.world.wall_clock_ms())
        });
    }
    records
}

/// Gives each letter the key and the value of its record, if the log still has that.
fn copy_originals(host: &mut Host<'_>, key: Key, first: Offset, letters: &mut [Record]) {
    let wanted = first..first + letters.len() as i64;
    let read =
        host.replicas.read_shared(host.cx, key, wanted, Isolation::ReadUncommitted, usize::MAX);

    for (_, bytes) in read.unwrap_or_default() {
        let Ok(header) = Header::parse(&bytes) else { return };
        let Ok(mut records) = Records::open(&header, &bytes) else { return };
        while let Some(Ok(record)) = records.next() {
            let Ok(index) = usize::try_from(header.offset_of(&record).0 - first.0) else {
                continue;
            };
            let Some(letter) = letters.get_mut(index) else { continue };
            letter.key = record.key.map(|range| records.bytes().slice(range));
            letter.value = record.value.map(|range| records.bytes().slice(range));
        }
    }
}

fn encode(letters: &[Record]) -> Bytes {
    let mut out = BytesMut::new();
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    RecordBatchEncoder::encode(&mut out, letters, &options).expect("plain records encode");
    out.freeze()
}
