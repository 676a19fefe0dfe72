//! Stands in for a producer in the JVM.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::vec::Drain;

use bytes::Bytes;
use faultline_client::{
    Attempt, ClientError, ConsumerGroupMetadata, DeliveryReport, Outcome, ProducerRecord, RecordId,
    TransactionState, may_have_appended,
};
use faultline_config::{Acks, ProducerConfig};
use faultline_protocol::{Offset, TopicPartition};
use faultline_runner::clients::{ExternalProducer, Offsets};
use faultline_world::name::Name;
use faultline_world::{Endpoint, Time};
use serde_json::{Value as Json, json};

use super::bridge::{Bridge, Logged, Partition, Remote, Reply, Thrown, offsets_json};

pub struct Producer {
    remote: Remote,
    acks: Acks,
    next_id: u64,
    assigned: Vec<(RecordId, TopicPartition)>,
    reports: Vec<DeliveryReport>,
    attempts: Vec<Attempt>,
    /// A retried attempt may have appended the partition's records before this one.
    in_doubt: BTreeMap<TopicPartition, u64>,
    transaction: Option<TransactionState>,
    may_have_committed: bool,
    is_aborting: bool,
    fatal: Option<(ClientError, (i64, i16))>,
}

impl Producer {
    pub fn new(bridge: &Rc<Bridge>, machine: Name, config: &ProducerConfig) -> Producer {
        Producer {
            remote: Remote::open(
                bridge,
                machine,
                "producer",
                [config.entries(), ProducerConfig::default().entries()],
            ),
            acks: config.acks,
            next_id: 0,
            assigned: Vec::new(),
            reports: Vec::new(),
            attempts: Vec::new(),
            in_doubt: BTreeMap::new(),
            transaction: if config.transactional_id.is_empty() {
                None
            } else {
                Some(TransactionState::Initializing)
            },
            may_have_committed: false,
            is_aborting: false,
            fatal: None,
        }
    }

    /// Reports the outcome of a record. Java's producer does not say whether an expired batch was
    /// ever sent, so the outcome of that is unknown.
    fn end(
        &mut self,
        id: u64,
        partition: Option<TopicPartition>,
        offset: i64,
        error: Option<ClientError>,
    ) {
        let is_rejected = |error, partition| {
            matches!(error, ClientError::Broker(code) if !may_have_appended(code, self.acks))
                && self.in_doubt.get(&partition).is_none_or(|next| id >= *next)
        };
        let outcome = match error {
            None if offset < 0 => Outcome::Ok { offset: None },
            None => Outcome::Ok { offset: Some(Offset(offset)) },
            Some(error) if partition.is_none_or(|partition| is_rejected(error, partition)) => {
                Outcome::Failed { error }
            }
            Some(error) => Outcome::Unknown { error },
        };

        if let (Some(error), Some(state @ TransactionState::Open)) = (error, &mut self.transaction)
        {
            *state = TransactionState::AbortableError(error);
        }
        self.reports.push(DeliveryReport { id: RecordId(id), partition, outcome });
    }
}

impl ExternalProducer for Producer {
    fn on_timer(&mut self, _: &mut Endpoint) {
        match self.remote.next() {
            Some(Reply::Placed(id, Partition(partition))) => {
                self.assigned.push((RecordId(id), partition))
            }
            Some(Reply::Ended(records)) => {
                for (id, partition, offset, thrown) in records {
                    self.end(
                        id,
                        partition.map(|Partition(partition)| partition),
                        offset,
                        thrown.as_ref().map(Thrown::producer_error),
                    );
                }
            }
            Some(Reply::Returned(Some(thrown))) => {
                self.transaction = Some(TransactionState::AbortableError(thrown.producer_error()));
            }
            Some(Reply::Returned(None)) => {
                let stays_open = self.transaction == Some(TransactionState::SendingOffsets);
                self.transaction =
                    Some(if stays_open { TransactionState::Open } else { TransactionState::Ready });
                if self.is_aborting {
                    self.is_aborting = false;
                    self.may_have_committed = false;
                }
            }
            Some(Reply::SentEndTxn) => self.may_have_committed |= !self.is_aborting,
            Some(Reply::Fatal(thrown, id, epoch)) => {
                self.fatal.get_or_insert((thrown.producer_error(), (id, epoch)));
            }
            Some(Reply::Logged(Logged::Retry(partition, code))) => {
                if may_have_appended(code, self.acks) {
                    self.in_doubt.insert(partition, self.next_id);
                }
                // The log says neither which batch it is, nor which attempt.
                self.attempts.push(Attempt::Failed {
                    partition,
                    crc: 0,
                    number: 0,
                    error: ClientError::Broker(code),
                });
            }
            _ => {}
        }
    }

    fn send(&mut self, _: Time, record: ProducerRecord, _: &mut Endpoint) -> RecordId {
        let ProducerRecord { topic, partition, key, value, headers, timestamp_ms } = record;
        let text = |bytes: &Option<Bytes>| {
            bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        let headers = Json::from_iter(
            headers.iter().map(|header| json!([header.key.as_str(), text(&header.value)])),
        );
        let id = self.next_id;
        self.next_id += 1;
        self.remote.call(
            "send",
            json!([id, topic.as_str(), partition, timestamp_ms, text(&key), text(&value), headers]),
        );
        RecordId(id)
    }

    fn init_transactions(&mut self, _: Time, _: &mut Endpoint) {
        self.remote.call("init", Json::Null);
    }

    fn begin_transaction(&mut self) {
        self.transaction = Some(TransactionState::Open);
        self.may_have_committed = false;
        self.remote.call("begin", Json::Null);
    }

    fn send_offsets_to_transaction(
        &mut self,
        _: Time,
        of: ConsumerGroupMetadata,
        next: Offsets,
        _: &mut Endpoint,
    ) {
        self.transaction = Some(TransactionState::SendingOffsets);
        let arguments = json!([
            offsets_json(&next),
            of.group_id,
            of.generation_id,
            of.member_id,
            of.group_instance_id
        ]);
        self.remote.call("offsets", arguments);
    }

    fn end_transaction(&mut self, _: Time, is_commit: bool, _: &mut Endpoint) {
        self.transaction = Some(TransactionState::Ending);
        self.is_aborting = !is_commit;
        self.remote.call(if is_commit { "commit" } else { "abort" }, Json::Null);
    }

    fn transaction(&self) -> Option<TransactionState> {
        self.transaction.map(|state| self.fatal_error().map_or(state, TransactionState::FatalError))
    }

    fn may_have_committed(&self) -> bool {
        self.may_have_committed
    }

    fn fatal_error(&self) -> Option<ClientError> {
        self.fatal.map(|(error, _)| error)
    }

    /// The JVM reports them only with a fatal error.
    fn id_and_epoch(&self) -> (i64, i16) {
        self.fatal.map_or((-1, -1), |(_, id_and_epoch)| id_and_epoch)
    }

    fn take_assigned(&mut self) -> Drain<'_, (RecordId, TopicPartition)> {
        self.assigned.drain(..)
    }

    fn take_reports(&mut self) -> Drain<'_, DeliveryReport> {
        self.reports.drain(..)
    }

    fn take_attempts(&mut self) -> Drain<'_, Attempt> {
        self.attempts.drain(..)
    }

    fn take_attempts_before_new_epoch(&mut self) -> Drain<'_, Attempt> {
        self.take_attempts()
    }

    fn kill(&mut self) {
        let Remote { bridge, id } = &self.remote;
        if self.transaction.is_some() {
            bridge.silenced.borrow_mut().insert(id.clone());
        }

        let has_sent_end = bridge.replies.borrow().contains(&(id.clone(), Reply::SentEndTxn));
        self.may_have_committed |= has_sent_end && !self.is_aborting;
        self.remote.kill();
    }
}

#[cfg(test)]
mod tests {
    use faultline_protocol::ErrorCode;
    use kafka_protocol::messages::ApiKey;

    use super::super::bridge::tests::bridge;
    use super::*;

    #[test]
    fn a_rejected_record_has_failed_unless_an_earlier_attempt_may_be_in_the_log() {
        let outcome = |retried: &str| {
            let (bridge, _, mut net) = bridge();
            let mut producer = Producer::new(&bridge, Name::of("p"), &ProducerConfig::default());
            producer.next_id = 1;
            bridge.overhear(&format!(
                "[Producer clientId=p.0] Got error produce response with correlation id 5 on \
                 topic-partition orders-0, retrying (0 attempts left). Error: {retried}"
            ));
            bridge.receive(r#"["p.0", {"ended": [[0, "orders-0", -1, ["", 19]]]}]"#).unwrap();
            for _ in 0..2 {
                producer.on_timer(&mut net);
            }
            producer.reports[0].outcome
        };
        let error = ClientError::Broker(ErrorCode::NotEnoughReplicas);
        assert_eq!(outcome("NOT_ENOUGH_REPLICAS"), Outcome::Failed { error });
        assert_eq!(
            outcome("NETWORK_EXCEPTION. Error Message: Disconnected from node 1"),
            Outcome::Unknown { error }
        );
    }

    #[test]
    fn a_producer_that_crashes_may_have_committed_only_if_it_has_sent_the_request() {
        let may_have_committed = |is_commit, request: ApiKey, steps| {
            let (bridge, _, mut net) = bridge();
            let config =
                ProducerConfig { transactional_id: "job".to_owned(), ..ProducerConfig::default() };
            let mut producer = Producer::new(&bridge, Name::of("p"), &config);
            producer.begin_transaction();
            producer.end_transaction(Time::ZERO, is_commit, &mut net);
            bridge.note_request("p.0", &(request as i16).to_be_bytes());
            for _ in 0..steps {
                producer.on_timer(&mut net);
            }
            producer.kill();
            assert!(bridge.is_silenced("p.0"), "it cannot commit later");
            producer.may_have_committed()
        };
        for steps in [0, 1] {
            assert!(may_have_committed(true, ApiKey::EndTxn, steps));
            assert!(!may_have_committed(true, ApiKey::Produce, steps));
            assert!(!may_have_committed(false, ApiKey::EndTxn, steps));
        }
    }
}
