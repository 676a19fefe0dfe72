//! `FutureProducer` on Faultline's producer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::rc::Rc;

use faultline_client::{DeliveryReport, Outcome, ProducerRecord, RecordId};
use faultline_world::sim::Host;
use faultline_world::{Endpoint, Event, Process, Time};
use futures_channel::oneshot;
use send_wrapper::SendWrapper;

use super::config::{ClientConfig, FromClientConfig, host};
use super::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use super::message::{Message, OwnedHeaders, OwnedMessage, Timestamp, ToBytes, copy};
use super::util::Timeout;

pub mod future_producer {
    pub use super::{Delivery, DeliveryFuture, FutureProducer, FutureRecord, OwnedDeliveryResult};
}

/// The offset of a record that was sent with acks=0 (`RD_KAFKA_OFFSET_INVALID`).
const OFFSET_INVALID: i64 = -1001;

#[derive(Debug)]
pub struct FutureRecord<'a, K: ToBytes + ?Sized, P: ToBytes + ?Sized> {
    pub topic: &'a str,
    pub partition: Option<i32>,
    pub payload: Option<&'a P>,
    pub key: Option<&'a K>,
    pub timestamp: Option<i64>,
    pub headers: Option<OwnedHeaders>,
}

impl<'a, K: ToBytes + ?Sized, P: ToBytes + ?Sized> FutureRecord<'a, K, P> {
    pub fn to(topic: &'a str) -> Self {
        FutureRecord {
            topic,
            partition: None,
            payload: None,
            key: None,
            timestamp: None,
            headers: None,
        }
    }

    pub fn partition(self, partition: i32) -> Self {
        FutureRecord { partition: Some(partition), ..self }
    }

    pub fn payload(self, payload: &'a P) -> Self {
        FutureRecord { payload: Some(payload), ..self }
    }

    pub fn key(self, key: &'a K) -> Self {
        FutureRecord { key: Some(key), ..self }
    }

    pub fn timestamp(self, timestamp: i64) -> Self {
        FutureRecord { timestamp: Some(timestamp), ..self }
    }

    pub fn headers(self, headers: OwnedHeaders) -> Self {
        FutureRecord { headers: Some(headers), ..self }
    }
}

#[derive(PartialEq, Eq, Debug)]
pub struct Delivery {
    pub partition: i32,
    pub offset: i64,
    pub timestamp: Timestamp,
}

pub type OwnedDeliveryResult = Result<Delivery, (KafkaError, OwnedMessage)>;

pub type DeliveryFuture = oneshot::Receiver<OwnedDeliveryResult>;

pub trait Producer {
    fn flush<T: Into<Timeout>>(&self, timeout: T) -> KafkaResult<()>;
    fn in_flight_count(&self) -> i32;
}

/// As in rdkafka, dropping the last clone discards the records that are not acknowledged yet.
#[derive(Clone)]
pub struct FutureProducer(SendWrapper<(Rc<Host>, Rc<RefCell<Driver>>)>);

impl FromClientConfig for FutureProducer {
    fn from_config(config: &ClientConfig) -> KafkaResult<FutureProducer> {
        let config = config.producer()?;
        let host = host()?;
        let producer = faultline_client::Producer::new(&host.world, config, host.servers.clone());
        let driver = Rc::new(RefCell::new(Driver { producer, waiting: BTreeMap::new() }));
        host.embed(&driver);
        Ok(FutureProducer(SendWrapper::new((host, driver))))
    }
}

impl FutureProducer {
    /// The queue is never full here, so its timeout has no effect.
    #[expect(clippy::result_large_err, reason = "it has the signature of rdkafka")]
    pub async fn send<K, P, T>(
        &self,
        record: FutureRecord<'_, K, P>,
        _queue_timeout: T,
    ) -> OwnedDeliveryResult
    where
        K: ToBytes + ?Sized,
        P: ToBytes + ?Sized,
        T: Into<Timeout>,
    {
        match self.enqueue(record).await {
            Ok(result) => result,
            // The program was killed while it blocked, and this task ends here.
            Err(oneshot::Canceled) => std::future::pending().await,
        }
    }

    pub fn send_result<'a, K: ToBytes + ?Sized, P: ToBytes + ?Sized>(
        &self,
        record: FutureRecord<'a, K, P>,
    ) -> Result<DeliveryFuture, (KafkaError, FutureRecord<'a, K, P>)> {
        Ok(self.enqueue(record))
    }

    fn enqueue<K: ToBytes + ?Sized, P: ToBytes + ?Sized>(
        &self,
        record: FutureRecord<'_, K, P>,
    ) -> DeliveryFuture {
        let (host, driver) = &*self.0;
        let (sender, delivery) = oneshot::channel();
        host.act(|now, net| {
            let message = OwnedMessage {
                topic: record.topic.to_owned(),
                partition: record.partition.unwrap_or(-1),
                offset: OFFSET_INVALID,
                timestamp_ms: record.timestamp.unwrap_or_else(|| host.world.wall_clock_ms()),
                key: record.key.map(copy),
                payload: record.payload.map(copy),
                headers: record.headers.unwrap_or_default(),
                consumer: PhantomData,
            };
            let record = ProducerRecord {
                topic: super::topic_name(record.topic),
                partition: record.partition.filter(|partition| *partition >= 0),
                key: message.key.clone(),
                value: message.payload.clone(),
                headers: message.headers.0.clone(),
                timestamp_ms: Some(message.timestamp_ms),
            };

            let driver = &mut *driver.borrow_mut();
            let id = driver.producer.send(now, record, net);
            driver.waiting.insert(id, (message, sender));
            driver.report();
        });
        delivery
    }
}

impl Producer for FutureProducer {
    fn flush<T: Into<Timeout>>(&self, timeout: T) -> KafkaResult<()> {
        let (host, driver) = &*self.0;
        host.act(|now, net| driver.borrow_mut().producer.flush(now, net));

        let start = host.world.now();
        let timeout = timeout.into();
        let is_late =
            || matches!(timeout, Timeout::After(limit) if host.world.now().since(start) >= limit);
        host.block_until(|| self.in_flight_count() == 0 || is_late());

        if self.in_flight_count() > 0 && is_late() {
            return Err(KafkaError::Flush(RDKafkaErrorCode::OperationTimedOut));
        }
        Ok(())
    }

    fn in_flight_count(&self) -> i32 {
        self.0.1.borrow().waiting.len() as i32
    }
}

struct Driver {
    producer: faultline_client::Producer,
    waiting: BTreeMap<RecordId, (OwnedMessage, oneshot::Sender<OwnedDeliveryResult>)>,
}

impl Driver {
    fn report(&mut self) {
        drop(self.producer.take_assigned());
        drop(self.producer.take_attempts());
        drop(self.producer.take_limits());

        for DeliveryReport { id, partition, outcome } in self.producer.take_reports() {
            let (mut message, sender) = self.waiting.remove(&id).expect("a record has one report");
            message.partition = partition.map_or(message.partition, |it| it.partition);
            // The program need not wait for the result.
            let _ = sender.send(match outcome {
                Outcome::Ok { offset } => {
                    let offset = offset.map_or(OFFSET_INVALID, |offset| offset.0);
                    Ok(Delivery {
                        partition: message.partition,
                        offset,
                        timestamp: message.timestamp(),
                    })
                }
                Outcome::Failed { error } | Outcome::Unknown { error } => {
                    Err((KafkaError::of_send(error), message))
                }
            });
        }
    }
}

impl Process for Driver {
    fn start(&mut self, _: &mut Endpoint) {}

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        self.producer.on_event(&mut event, net);
        self.report();
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.producer.on_timer(net);
        self.report();
    }

    fn deadline(&self) -> Option<Time> {
        self.producer.deadline()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.producer.abort();
        self.report();
    }
}
