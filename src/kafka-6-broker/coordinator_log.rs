//! A coordinator's hands on the broker's logs (`CoordinatorPartitionWriter`).

use std::io;

use bytes::Bytes;
use faultline_coordinator::{CoordinatorLog, LogBounds};
use faultline_log::{Appender, ReadError};
use faultline_protocol::observe::{Observation, ResponseEvent};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use faultline_world::{Disk, IoWait, Time};
use uuid::Uuid;

use super::{Broker, Key, Partitions, Touched};
use crate::replica::{Environment, ReplicaError};

impl Broker {
    /// Whether this broker leads a partition of a coordinator's topic, and the leader epoch. `None`: it does not exist.
    pub(super) fn leadership(&self, key: Key) -> Option<(bool, LeaderEpoch)> {
        let state = self.env.image.topics.get(&key.0)?.partitions.get(&key.1)?;
        let has_taken_over = || self.partitions.get(&key).is_some_and(|hosted| hosted.partition.is_leader());
        Some((state.leader == self.env.id && has_taken_over(), state.leader_epoch))
    }

    /// How many partitions a topic has, if it exists.
    pub(super) fn partition_count(&self, topic: Option<Uuid>) -> Option<i32> {
        let topic = self.env.image.topics.get(&topic?)?;
        i32::try_from(topic.partitions.len()).ok()
    }
}

pub(super) struct Logs<'a> {
    pub now: Time,
    pub wall_ms: i64,
    /// The coordinator's topic: its name, and its id once it exists.
    pub topic: (&'static str, Option<Uuid>),
    /// 1: too few in-sync replicas delay what is written, but never refuse it. -1: they refuse it.
    pub required_acks: i16,
    pub partitions: &'a mut Partitions,
    pub env: &'a Environment,
    pub touched: &'a mut Vec<(Key, Touched)>,
    pub disk: &'a Disk,
    /// An error of the disk, to be dealt with afterwards.
    pub failed: Option<(Key, io::Error)>,
}

impl Logs<'_> {
    fn key(&self, partition: i32) -> Result<Key, ErrorCode> {
        Ok((self.topic.1.ok_or(ErrorCode::UnknownTopicOrPartition)?, partition))
    }

    fn note(&mut self, key: Key, error: ReplicaError) -> ErrorCode {
        match error {
            ReplicaError::Refused(error) => error,
            ReplicaError::Io(error) => {
                self.failed.get_or_insert((key, error));
                ErrorCode::KafkaStorageError
            }
        }
    }
}

impl CoordinatorLog for Logs<'_> {
    fn append(&mut self, partition: i32, batch: &Bytes, appender: Appender) -> Result<Offset, ErrorCode> {
        let key = self.key(partition)?;
        let hosted = self.partitions.get_mut(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let appender = (appender, self.required_acks);
        match hosted.partition.append_as_leader(self.now, self.env, batch, appender, self.wall_ms) {
            Ok(append) => {
                let touched = if append.high_watermark_advanced { Touched::All } else { Touched::LogEnd };
                self.touched.push((key, touched));
                Ok(append.appended.base_offset)
            }
            Err(error) => {
                let error = self.note(key, error);
                let partition = TopicPartition::new(self.topic.0, partition);
                self.env.observe(
                    self.now,
                    Observation::Response(partition, ResponseEvent::Refused { error_code: error.code() }),
                );
                Err(error)
            }
        }
    }

    fn bounds(&self, partition: i32) -> Result<LogBounds, ErrorCode> {
        let hosted = self.partitions.get(&self.key(partition)?).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let log = hosted.partition.log();
        Ok(LogBounds { log_start: log.log_start(), high_watermark: log.high_watermark(), log_end: log.log_end() })
    }

    fn read(&mut self, partition: i32, from: Offset, bytes_max: usize) -> Result<Bytes, ErrorCode> {
        let key = self.key(partition)?;
        let hosted = self.partitions.get(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let log = hosted.partition.log();
        match log.read(from, log.log_end(), bytes_max, true) {
            Ok(records) => Ok(records.to_vec().into()),
            Err(ReadError::OutOfRange { .. }) => Err(ErrorCode::OffsetOutOfRange),
            Err(ReadError::Io(error)) => Err(self.note(key, ReplicaError::Io(error))),
        }
    }

    fn take_wait(&mut self) -> Option<IoWait> {
        self.disk.take_wait()
    }
}
