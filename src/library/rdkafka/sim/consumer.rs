//! `StreamConsumer` on Faultline's consumer.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use faultline_client::{CommitId, CommitResult, ConsumerRecord};
use faultline_config::ConsumerConfig;
use faultline_protocol::{LeaderEpoch, Offset, TopicPartition};
use faultline_world::sim::Host;
use faultline_world::{Endpoint, Event, Process, Time};
use futures_util::{Stream, StreamExt};
use send_wrapper::SendWrapper;

use super::config::{ClientConfig, FromClientConfig, host};
use super::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use super::message::{BorrowedMessage, OwnedHeaders, OwnedMessage};
use super::{TopicPartitionList, topic_name};

pub mod stream_consumer {
    pub use super::{MessageStream, StreamConsumer};
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitMode {
    Sync,
    Async,
}

pub trait Consumer {
    fn subscribe(&self, topics: &[&str]) -> KafkaResult<()>;
    fn commit(&self, offsets: &TopicPartitionList, mode: CommitMode) -> KafkaResult<()>;
    fn commit_consumer_state(&self, mode: CommitMode) -> KafkaResult<()>;
    fn store_offset(&self, topic: &str, partition: i32, offset: i64) -> KafkaResult<()>;

    fn commit_message(&self, message: &BorrowedMessage<'_>, mode: CommitMode) -> KafkaResult<()> {
        let partition = TopicPartition::new(&topic_name(&message.topic), message.partition);
        self.commit(&TopicPartitionList(vec![(partition, message.offset + 1)]), mode)
    }

    fn store_offset_from_message(&self, message: &BorrowedMessage<'_>) -> KafkaResult<()> {
        self.store_offset(&message.topic, message.partition, message.offset)
    }
}

/// As in rdkafka, dropping it blocks until it has committed and left its group.
pub struct StreamConsumer(SendWrapper<(Rc<Host>, Rc<RefCell<Driver>>)>);

impl FromClientConfig for StreamConsumer {
    fn from_config(config: &ClientConfig) -> KafkaResult<StreamConsumer> {
        let config = config.consumer()?;
        let host = host()?;
        let driver = Rc::new(RefCell::new(Driver {
            consumer: faultline_client::Consumer::new(
                &host.world,
                config.clone(),
                host.servers.clone(),
            ),
            config,
            stored: BTreeMap::new(),
            awaited: None,
            has_blocked: false,
            errors: VecDeque::new(),
            readers: Vec::new(),
        }));
        host.embed(&driver);
        Ok(StreamConsumer(SendWrapper::new((host, driver))))
    }
}

impl StreamConsumer {
    fn driver(&self) -> &RefCell<Driver> {
        let (_, driver) = &*self.0;
        driver
    }

    pub fn stream(&self) -> MessageStream<'_> {
        MessageStream(self)
    }

    pub async fn recv(&self) -> KafkaResult<BorrowedMessage<'_>> {
        self.stream().next().await.expect("the stream never ends")
    }
}

impl Consumer for StreamConsumer {
    fn subscribe(&self, topics: &[&str]) -> KafkaResult<()> {
        let driver = &mut *self.driver().borrow_mut();
        if driver.config.group_id.is_none() || topics.iter().any(|topic| topic.starts_with('^')) {
            return Err(KafkaError::Subscription(
                "it needs a group.id, and patterns are not simulated".to_owned(),
            ));
        }

        driver.consumer.subscribe(topics.iter().copied().map(topic_name).collect());
        for waker in driver.readers.drain(..) {
            waker.wake();
        }
        Ok(())
    }

    fn commit(&self, offsets: &TopicPartitionList, mode: CommitMode) -> KafkaResult<()> {
        let (host, driver) = &*self.0;
        if driver.borrow().config.group_id.is_none() {
            return Err(KafkaError::ConsumerCommit(RDKafkaErrorCode::UnknownGroup));
        }

        let offsets = offsets
            .0
            .iter()
            .map(|(partition, offset)| (*partition, Offset(*offset), LeaderEpoch::NONE));
        let is_sync = mode == CommitMode::Sync;
        let begun = host.act(|now, net| {
            driver.borrow_mut().consumer.commit(now, Some(offsets.collect()), is_sync, net)
        });
        if !is_sync {
            return Ok(());
        }

        let Some(id) = begun else { return Ok(()) };
        let id = id.ok_or(KafkaError::ConsumerCommit(RDKafkaErrorCode::NoOffset))?;
        driver.borrow_mut().awaited = Some((id, None));
        driver.borrow_mut().has_blocked = true;
        driver.borrow_mut().collect();
        host.block_until(|| matches!(driver.borrow().awaited, Some((_, Some(_)))));

        // There is no result if the program was killed. An error would then make it panic, instead
        // of ending at its next wait.
        driver.borrow_mut().awaited.take().and_then(|(_, result)| result).unwrap_or(Ok(()))
    }

    fn commit_consumer_state(&self, mode: CommitMode) -> KafkaResult<()> {
        let stored = self.driver().borrow().stored.clone();
        self.commit(&TopicPartitionList(stored.into_iter().collect()), mode)
    }

    fn store_offset(&self, topic: &str, partition: i32, offset: i64) -> KafkaResult<()> {
        let driver = &mut *self.driver().borrow_mut();
        let partition = TopicPartition::new(&topic_name(topic), partition);
        if !driver.consumer.assignment().contains(&partition) {
            return Err(KafkaError::StoreOffset(RDKafkaErrorCode::State));
        }

        driver.consumer.store(&partition, Offset(offset + 1), LeaderEpoch::NONE);
        driver.stored.insert(partition, offset + 1);
        Ok(())
    }
}

impl Drop for StreamConsumer {
    fn drop(&mut self) {
        let (host, driver) = &*self.0;
        if !std::thread::panicking() {
            host.act(|now, net| driver.borrow_mut().consumer.close(now, net));
            host.block_until(|| driver.borrow().consumer.is_closed());
        }
    }
}

pub struct MessageStream<'a>(&'a StreamConsumer);

impl<'a> Stream for MessageStream<'a> {
    type Item = KafkaResult<BorrowedMessage<'a>>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let (host, driver) = &*self.0.0;
        let driver = &mut *driver.borrow_mut();
        if driver.has_blocked {
            driver.has_blocked = false;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }

        let next = host.act(|now, net| driver.poll(now, net)).flatten();
        if next.is_none() && !driver.readers.iter().any(|reader| reader.will_wake(context.waker()))
        {
            driver.readers.push(context.waker().clone());
        }
        next.map_or(Poll::Pending, |next| Poll::Ready(Some(next)))
    }
}

struct Driver {
    consumer: faultline_client::Consumer,
    config: ConsumerConfig,
    /// The stored offsets that are not committed yet.
    stored: BTreeMap<TopicPartition, i64>,
    /// The commit for which the program blocks, and its result.
    awaited: Option<(CommitId, Option<KafkaResult<()>>)>,
    /// The program has blocked since its last record. It then yields, so that a backlog does not
    /// starve other programs.
    has_blocked: bool,
    errors: VecDeque<KafkaError>,
    /// The tasks that wait for a record.
    readers: Vec<Waker>,
}

impl Driver {
    fn poll(&mut self, now: Time, net: &mut Endpoint) -> Option<KafkaResult<OwnedMessage>> {
        loop {
            if let Some(error) = self.errors.pop_front() {
                return Some(Err(error));
            }

            let record = self.consumer.poll(now, net).pop();
            let has_rebalanced = !self.consumer.take_rebalances().is_empty();
            self.collect();
            let assigned = self.consumer.assignment();
            self.stored.retain(|partition, _| assigned.contains(partition));

            if let Some(record) = record {
                return Some(Ok(self.hand_over(record)));
            }
            // Only the next poll continues a rebalance.
            if !has_rebalanced && !self.consumer.has_fetched() && self.errors.is_empty() {
                return None;
            }
        }
    }

    fn hand_over(&mut self, record: ConsumerRecord) -> OwnedMessage {
        let ConsumerRecord { partition, offset, timestamp_ms, key, value, headers, .. } = record;
        if self.config.enable_auto_offset_store {
            self.stored.insert(partition, offset.0 + 1);
        }
        OwnedMessage {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            offset: offset.0,
            timestamp_ms,
            key,
            payload: value,
            headers: OwnedHeaders(headers),
            consumer: PhantomData,
        }
    }

    /// Takes the consumer's results. Those that only Faultline's own workloads need are
    /// dropped.
    fn collect(&mut self) {
        for CommitResult { id, offsets, result, .. } in self.consumer.take_commits() {
            self.stored.retain(|partition, next| {
                result.is_err() || !offsets.contains(&(*partition, Offset(*next)))
            });
            if let Some((_, slot)) = self.awaited.as_mut().filter(|(awaited, _)| *awaited == id) {
                *slot = Some(result.map_err(KafkaError::of_commit));
            }
        }

        self.errors.extend(self.consumer.take_errors().map(KafkaError::of_fetch));
        let fatal = KafkaError::MessageConsumptionFatal(RDKafkaErrorCode::Fatal);
        self.errors.extend(self.consumer.take_group_errors().iter().map(|_| fatal.clone()));

        drop(self.consumer.take_notices());
        drop(self.consumer.take_resets());
        drop(self.consumer.take_steps());
    }
}

impl Process for Driver {
    fn start(&mut self, _: &mut Endpoint) {}

    fn on_event(&mut self, mut event: Event, net: &mut Endpoint) {
        if self.consumer.on_event(&mut event, net) {
            self.collect();
            for waker in self.readers.drain(..) {
                waker.wake();
            }
        }
    }

    fn on_timer(&mut self, net: &mut Endpoint) {
        self.consumer.on_timer(net);
        self.collect();
        for waker in self.readers.drain(..) {
            waker.wake();
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.consumer.deadline()
    }
}
