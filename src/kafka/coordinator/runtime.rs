//! The code that all coordinators share (`CoordinatorRuntime`). It replays the partitions that this
//! broker leads, appends the records of a shard, and responds once the high watermark has passed
//! them. Only the [`CoordinatorShard`] knows what the records mean.
//!
//! Kafka batches appends for `group.coordinator.append.linger.ms`, but we append every decision at
//! once. So an append fails before it has changed the state, and nothing has to be rolled back.

use std::collections::VecDeque;
use std::hash::Hash;
use std::time::Duration;

use bytes::Bytes;
use faultline_log::batch::Header;
use faultline_log::{Appender, EndMarker, VerificationGuard};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset};
use faultline_world::{IoWait, Time};
use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;

use super::timers::Timers;
use super::{CoordinatorLog, ProducerIdAndEpoch, Stored, Ticket, decode_records, encode_records};

/// The most records in one batch, for operations whose records need not stay together.
const SPLIT_RECORDS: usize = 1_000;
/// The delay before a timer fires again if its records could not be stored
/// (`CoordinatorTimer.schedule`).
pub(super) const TIMER_RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// The clocks that one step reads.
pub(super) trait Moment: Copy {
    /// Returns the monotonic time, which deadlines use.
    fn now(self) -> Time;
    /// Returns the wall-clock time, which records use.
    fn wall_ms(self) -> i64;
}

/// A producer in whose transaction a coordinator writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
    /// Proves to the log that the transaction is open (KIP-890).
    pub guard: Option<VerificationGuard>,
}

/// One partition of a coordinator's topic: the state that its records yield, and the decisions on
/// that state.
pub(super) trait CoordinatorShard: Sized {
    type Moment<'a>: Moment;
    type Record;
    type Response;
    type Timer: Ord + Hash + Clone;
    /// The action to take when the records of an [`Outcome`] are committed or have failed. The
    /// default does nothing.
    type Then: Default;
    /// An in-memory change that is applied with the append, but not stored in its records.
    type StateChange;

    /// Returns the key and the value of a record.
    fn encode(record: &Self::Record) -> (Bytes, Option<Bytes>);

    /// Replays one entry of the partition. A record that is unknown or malformed is skipped
    /// (`CoordinatorLoaderImpl`).
    fn load(&mut self, stored: Stored, wall_ms: i64);

    /// Starts the timers once the partition is loaded.
    fn on_loaded(&mut self, moment: Self::Moment<'_>) -> Vec<Outcome<Self>>;

    /// Another broker leads now. [`CoordinatorShard::abandon`] was already called for every waiting
    /// action.
    fn on_unloaded(&mut self);

    /// A record was appended at `offset`. If `replay` is true, the record must be applied to the
    /// state.
    fn on_written(
        &mut self,
        offset: Offset,
        record: &Self::Record,
        producer: Option<Producer>,
        replay: bool,
        wall_ms: i64,
    );

    /// A marker was written at `offset`, which ends a producer's transaction.
    fn on_transaction_ended(
        &mut self,
        moment: Self::Moment<'_>,
        offset: Offset,
        producer_id: i64,
        is_commit: bool,
    );

    /// Everything below `offset` is committed.
    fn on_committed(&mut self, offset: Offset);

    /// Calls `append`, which returns the log end. A shard overrides this to act before and after an
    /// append.
    fn around_append(
        &mut self,
        _moment: Self::Moment<'_>,
        step: PendingWrite<'_, Self>,
        append: impl FnOnce(&mut Self, &[Self::Record]) -> Result<Offset, ErrorCode>,
    ) -> Result<Offset, ErrorCode> {
        append(self, step.records)
    }

    /// The records of a step are committed, or have failed.
    fn complete(
        &mut self,
        moment: Self::Moment<'_>,
        then: Self::Then,
        result: Result<(), ErrorCode>,
    ) -> Outcome<Self>;

    /// Replaces [`CoordinatorShard::complete`] if the shard is unloaded before the result is known.
    fn abandon(&mut self, moment: Self::Moment<'_>, then: Self::Then);

    /// Returns how long `then` waits for its records to be committed, or `None` if nothing waits.
    fn commit_timeout(&self, then: &Self::Then) -> Option<Duration>;

    fn on_timer(&mut self, moment: Self::Moment<'_>, key: &Self::Timer) -> Outcome<Self>;

    fn timers(&mut self) -> &mut Timers<Self::Timer>;
    fn deadline(&self) -> Option<Time>;
    /// Returns the responses that are ready to send.
    fn responses(&mut self) -> &mut Vec<(Ticket, Self::Response)>;
}

/// The result of one step (`CoordinatorResult`).
#[must_use]
pub(super) struct Outcome<S: CoordinatorShard> {
    /// The records to append.
    pub records: Vec<S::Record>,
    /// The records are applied to the state. If false, the state has already changed, or changes on
    /// commit.
    pub replay: bool,
    pub state_change: Option<S::StateChange>,
    /// The producer whose transaction the records belong to.
    pub producer: Option<Producer>,
    /// The action to take once these records and all earlier ones are committed.
    pub then: S::Then,
}

impl<S: CoordinatorShard> Default for Outcome<S> {
    fn default() -> Outcome<S> {
        Outcome {
            records: Vec::new(),
            replay: false,
            state_change: None,
            producer: None,
            then: S::Then::default(),
        }
    }
}

/// An [`Outcome`] whose records are about to be appended.
pub(super) struct PendingWrite<'a, S: CoordinatorShard> {
    pub records: &'a [S::Record],
    pub state_change: Option<S::StateChange>,
    pub then: &'a S::Then,
}

/// The partitions of a coordinator's topic that this broker leads.
pub(super) struct Runtime<S: CoordinatorShard> {
    /// In the order of their indexes. Each request visits all, which is slow in a tree.
    partitions: IndexMap<i32, Context<S>, FxBuildHasher>,
    /// The responses that needed no partition, or whose partition is gone.
    responses: Vec<(Ticket, S::Response)>,
    /// The earliest deadline of all partitions.
    next_deadline: Option<Time>,
    is_loading: bool,
}

impl<S: CoordinatorShard> Default for Runtime<S> {
    fn default() -> Runtime<S> {
        Runtime {
            partitions: IndexMap::default(),
            responses: Vec::new(),
            next_deadline: None,
            is_loading: false,
        }
    }
}

impl<S: CoordinatorShard> Runtime<S> {
    /// Loads `partition` into `shard` in reads of `load_bytes`, because this broker leads it in
    /// `leader_epoch`.
    pub fn on_election(
        &mut self,
        moment: S::Moment<'_>,
        partition: i32,
        leader_epoch: LeaderEpoch,
        shard: S,
        load_bytes: usize,
        log: &mut dyn CoordinatorLog,
    ) {
        let known = self.partitions.get(&partition);
        if known.is_some_and(|context| context.leader_epoch >= leader_epoch) {
            return;
        }

        self.on_resignation(moment, partition);
        match Context::load(moment, partition, leader_epoch, shard, load_bytes, log) {
            Ok(mut context) => {
                if context.loading.is_none() {
                    context.on_loaded(moment, log);
                }
                let (_, former) = self.partitions.insert_sorted(partition, context);
                assert!(former.is_none(), "it resigned above");
            }
            Err(error) => {
                tracing::error!(partition, %error, "a coordinator's partition cannot be loaded")
            }
        }
    }

    /// Unloads `partition`, because this broker no longer leads it.
    pub fn on_resignation(&mut self, moment: S::Moment<'_>, partition: i32) {
        if let Some(mut context) = self.partitions.shift_remove(&partition) {
            context.unload(moment);
            self.responses.append(context.shard.responses());
        }
    }

    /// Returns the disk reads that loading partitions still wait for.
    pub fn loading(&self) -> impl Iterator<Item = IoWait> {
        self.partitions.values().filter_map(|context| context.loading)
    }

    /// Activates the partitions whose disk reads are done.
    pub fn finish_loading(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        is_over: impl Fn(IoWait) -> bool,
    ) {
        for context in
            self.partitions.values_mut().filter(|context| context.loading.is_some_and(&is_over))
        {
            context.on_loaded(moment, log);
        }
    }

    /// Returns the partition if it is loaded. Fails with NOT_COORDINATOR or
    /// COORDINATOR_LOAD_IN_PROGRESS.
    pub fn active(&mut self, partition: i32) -> Result<&mut Context<S>, ErrorCode> {
        match self.partitions.get_mut(&partition) {
            None => Err(ErrorCode::NotCoordinator),
            Some(context) if context.loading.is_some() => Err(ErrorCode::CoordinatorLoadInProgress),
            Some(context) => Ok(context),
        }
    }

    /// Every partition, loaded or not.
    pub fn all(&self) -> impl Iterator<Item = (i32, &Context<S>)> {
        self.partitions.iter().map(|(partition, context)| (*partition, context))
    }

    pub fn all_mut(&mut self) -> impl Iterator<Item = &mut Context<S>> {
        self.partitions.values_mut()
    }

    /// A response that needs no partition.
    pub fn respond(&mut self, ticket: Ticket, response: S::Response) {
        self.responses.push((ticket, response));
    }

    pub fn on_high_watermark(
        &mut self,
        moment: S::Moment<'_>,
        partition: i32,
        offset: Offset,
        log: &mut dyn CoordinatorLog,
    ) {
        if let Some(context) = self.partitions.get_mut(&partition) {
            context.on_high_watermark(moment, log, offset);
        }
    }

    /// Whether the shard of a partition waits for the high watermark to reach `end`.
    pub fn awaits(&self, partition: i32, end: Offset) -> bool {
        let Some(context) = self.partitions.get(&partition) else { return false };
        context.committed < end && end <= context.last_written
    }

    /// Whether a partition is being loaded, as of the last [`Runtime::take_responses`].
    pub fn is_loading(&self) -> bool {
        self.is_loading
    }

    /// Returns the earliest deadline of the loaded partitions, as of the last
    /// [`Runtime::take_responses`].
    pub fn deadline(&self) -> Option<Time> {
        self.next_deadline
    }

    pub fn on_timer(&mut self, moment: S::Moment<'_>, log: &mut dyn CoordinatorLog) {
        for context in self.partitions.values_mut() {
            if context.loading.is_none() && context.deadline().is_some_and(|at| at <= moment.now())
            {
                context.on_timer(moment, log);
            }
        }
    }

    /// Returns the responses since the last call. Call it after the other methods. If a ticket
    /// appears more than once, its first response counts.
    pub fn take_responses(&mut self) -> Vec<(Ticket, S::Response)> {
        let mut responses = std::mem::take(&mut self.responses);
        self.next_deadline = None;
        self.is_loading = self.partitions.values().any(|context| context.loading.is_some());
        for context in self.partitions.values_mut() {
            responses.append(context.shard.responses());
            if context.loading.is_none() {
                self.next_deadline = Time::earliest([self.next_deadline, context.deadline()]);
            }
        }
        responses
    }
}

/// One partition (`CoordinatorContext`).
pub(super) struct Context<S: CoordinatorShard> {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub shard: S,
    /// The disk read that loading still waits for.
    pub loading: Option<IoWait>,
    /// The log end after the coordinator's last append.
    last_written: Offset,
    /// The high watermark.
    pub committed: Offset,
    /// The waiting actions, in the order of their offsets.
    deferred: VecDeque<Deferred<S>>,
}

/// An action that waits for the high watermark to reach an offset.
struct Deferred<S: CoordinatorShard> {
    offset: Offset,
    deadline: Time,
    then: S::Then,
}

impl<S: CoordinatorShard> Context<S> {
    /// Replays the partition (`CoordinatorLoaderImpl`).
    fn load(
        moment: S::Moment<'_>,
        partition: i32,
        leader_epoch: LeaderEpoch,
        shard: S,
        load_bytes: usize,
        log: &mut dyn CoordinatorLog,
    ) -> Result<Context<S>, ErrorCode> {
        let bounds = log.bounds(partition)?;
        let mut context = Context {
            partition,
            leader_epoch,
            shard,
            loading: None,
            last_written: bounds.log_end,
            committed: bounds.high_watermark,
            deferred: VecDeque::new(),
        };
        context.shard.on_committed(bounds.high_watermark);

        // Loading waits only for its own reads, so this discards the wait for earlier disk work.
        log.take_wait();
        let mut next = bounds.log_start;
        while next < bounds.log_end {
            let bytes = log.read(partition, next, load_bytes)?;
            if bytes.is_empty() {
                break;
            }
            // Bytes that do not begin with a batch are corrupt
            // (`ByteBufferLogInputStream.nextBatchSize`).
            let end = end_of(&bytes).ok_or(ErrorCode::CorruptMessage)?;
            let entries = decode_records(&bytes).map_err(|_| ErrorCode::CorruptMessage)?;
            for stored in entries.into_iter().filter(|stored| stored.offset() >= next) {
                context.shard.load(stored, moment.wall_ms());
            }
            next = end;
        }

        context.loading = log.take_wait();
        Ok(context)
    }

    fn on_loaded(&mut self, moment: S::Moment<'_>, log: &mut dyn CoordinatorLog) {
        self.loading = None;
        for outcome in self.shard.on_loaded(moment) {
            self.execute(moment, log, outcome);
        }
    }

    fn deadline(&self) -> Option<Time> {
        let deferred = self.deferred.iter().map(|deferred| deferred.deadline).min();
        Time::earliest([deferred, self.shard.deadline()])
    }

    /// Appends the records of `outcome` and runs or defers its action, which may yield another
    /// outcome.
    pub fn execute(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        outcome: Outcome<S>,
    ) {
        let mut next = Some(outcome);
        while let Some(mut outcome) = next.take() {
            let appended = self.append(moment, log, &mut outcome);
            let then = outcome.then;

            match (appended, self.shard.commit_timeout(&then)) {
                (Ok(_), None) => {}
                (Ok(end), Some(_)) if end <= self.committed => {
                    next = Some(self.shard.complete(moment, then, Ok(())))
                }
                (Ok(offset), Some(timeout)) => {
                    assert!(self.deferred.back().is_none_or(|last| last.offset <= offset));
                    self.deferred.push_back(Deferred {
                        offset,
                        deadline: moment.now() + timeout,
                        then,
                    });
                }
                (Err(error), _) => next = Some(self.shard.complete(moment, then, Err(error))),
            }
        }
    }

    /// Appends the records of `outcome`, and takes its state change to apply it. Returns the log
    /// end.
    fn append(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        outcome: &mut Outcome<S>,
    ) -> Result<Offset, ErrorCode> {
        let producer = outcome.producer;
        let appender = Appender {
            guard: producer.and_then(|producer| producer.guard),
            ..Appender::COORDINATOR
        };
        let batch_records_max = if producer.is_some() { usize::MAX } else { SPLIT_RECORDS };
        let write = PendingWrite {
            records: &outcome.records,
            state_change: outcome.state_change.take(),
            then: &outcome.then,
        };

        self.shard.around_append(moment, write, |shard, records| {
            for records in records.chunks(batch_records_max) {
                let batch =
                    encode_records(records.iter().map(S::encode), producer, moment.wall_ms());
                let base = log.append(self.partition, &batch, appender)?;
                assert!(base >= self.last_written);

                let mut offset = base;
                for record in records {
                    shard.on_written(offset, record, producer, outcome.replay, moment.wall_ms());
                    offset = offset + 1;
                }
                self.last_written = offset;
            }
            Ok(self.last_written)
        })
    }

    /// Writes the marker that ends a producer's transaction here
    /// (`CoordinatorContext.completeTransaction`); returns the log end.
    pub fn end_transaction(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        ProducerIdAndEpoch { id: producer_id, epoch }: ProducerIdAndEpoch,
        (marker, transaction_version): (EndMarker, i16),
    ) -> Result<Offset, ErrorCode> {
        let appender = Appender { transaction_version, ..Appender::COORDINATOR };
        let offset = log.append(
            self.partition,
            &marker.batch(producer_id, epoch, moment.wall_ms()),
            appender,
        )?;
        self.last_written = offset + 1;
        self.shard.on_transaction_ended(moment, offset, producer_id, marker.is_commit);
        Ok(self.last_written)
    }

    fn on_high_watermark(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        offset: Offset,
    ) {
        if offset <= self.committed {
            return;
        }

        assert!(offset <= self.last_written, "nobody else writes to the partition");
        self.committed = offset;
        self.shard.on_committed(offset);
        while self.deferred.front().is_some_and(|deferred| deferred.offset <= self.committed) {
            self.settle(moment, log, 0, Ok(()));
        }
    }

    /// Completes the deferred action at position `index`.
    fn settle(
        &mut self,
        moment: S::Moment<'_>,
        log: &mut dyn CoordinatorLog,
        index: usize,
        result: Result<(), ErrorCode>,
    ) {
        let Deferred { offset, then, .. } = self.deferred.remove(index).expect("there is one");
        assert!(result.is_err() || offset <= self.committed, "what is confirmed is committed");
        let follows = self.shard.complete(moment, then, result);
        self.execute(moment, log, follows);
    }

    /// Handles the passed deadlines of deferred actions, and then those of the shard.
    fn on_timer(&mut self, moment: S::Moment<'_>, log: &mut dyn CoordinatorLog) {
        while let Some(index) =
            self.deferred.iter().position(|deferred| deferred.deadline <= moment.now())
        {
            self.settle(moment, log, index, Err(ErrorCode::RequestTimedOut));
        }
        while let Some(key) = self.shard.timers().pop_due(moment.now()) {
            let outcome = self.shard.on_timer(moment, &key);
            self.execute(moment, log, outcome);
        }
    }

    /// Another broker leads now (`CoordinatorContext.unload`).
    fn unload(&mut self, moment: S::Moment<'_>) {
        for Deferred { then, .. } in std::mem::take(&mut self.deferred) {
            self.shard.abandon(moment, then);
        }
        self.shard.on_unloaded();
    }
}

/// The offset after the last batch.
fn end_of(bytes: &[u8]) -> Option<Offset> {
    let mut position = 0;
    let mut end = None;
    while let Ok(header) = Header::parse(bytes.get(position..)?) {
        end = Some(header.last_offset() + 1);
        position += header.size_bytes;
    }
    end
}
