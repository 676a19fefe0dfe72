//! Applies the changes of a replica's log: appends, loads, truncations, deletions and compactions.

use faultline_protocol::observe::{LogEvent, LogStartReason, Sequences, TruncationReason};
use faultline_scenario::{Action, AdminAction};
use faultline_trace::machine_of;

use crate::rules::prelude::*;
use crate::rules::producers::producer_forgotten;
use crate::rules::replication::*;
use crate::rules::storage::*;
use crate::state::partition::{Compacted, Compaction, Deleted, Expiry, Recovery, is_same_place};

impl ClusterState {
    pub(crate) fn observe_log(&mut self, broker: BrokerId, id: TopicPartition, event: &LogEvent) {
        let index = self.index_of(id);
        // This adds the replica if it is new.
        self.partitions[index].replica_mut(broker);
        if self.disks.has_struck {
            self.change_on_bad_disk(index, broker, event);
        }
        self.before_log_change(index, broker, event);

        let partition = &mut self.partitions[index];
        let deleted_to = partition.expired_to;
        let replica = partition.replica_mut(broker);
        let start_before = replica.log.log_start();
        replica.log.apply(event, deleted_to);

        match *event {
            LogEvent::Appended { as_leader: true, ref batches, sequences, .. } => {
                replica.leadership.appended_at = Some(self.now.at);
                self.leader_appended(index, broker, batches, sequences);
            }
            LogEvent::Loaded { log_end, high_watermark, .. } => {
                self.log_loaded(index, broker, start_before, log_end, high_watermark);
            }
            LogEvent::Truncated { to, .. } => {
                replica.high_watermark = replica.high_watermark.min(to);
                replica.compared = replica.compared.min(to);
                replica.unflushed_from = replica.unflushed_from.min(to);
                replica.known_from = to;
                replica.recovery_point = replica.recovery_point.min(to);
                replica.truncations += 1;
                if let Some(wrong) = &mut replica.wrong_epochs {
                    wrong.offsets.end = wrong.offsets.end.min(to);
                }

                let endless = endless_truncation::check(replica);
                self.exemptions.truncate(Order, Subject::Replica(id, broker), to);
                self.note_producers_reloaded(index, broker);
                self.report(id, endless);
            }
            LogEvent::StartMoved { to, reason, log_bytes, .. } => {
                self.log_start_moved(index, broker, to, reason, log_bytes)
            }
            LogEvent::Flushed { offset } => {
                replica.unflushed_from = replica.unflushed_from.max(offset);
                replica.recovery_point = replica.recovery_point.max(offset);
            }
            LogEvent::ProducersExpired { ref producer_ids } => {
                for producer in producer_ids {
                    let subject = Subject::ProducerState(id, broker, *producer);
                    self.exemptions.note(self.now, NoDuplicates, subject, Cause::ProducerForgotten);
                }
                self.report(
                    id,
                    producer_forgotten::check(self, &self.partitions[index], broker, producer_ids),
                );
            }
            LogEvent::TransactionEnded { offset, producer_id, is_commit } => {
                partition.markers.insert(offset, producer_id);
                self.marker_written(id, producer_id, offset, is_commit)
            }
            LogEvent::Appended { as_leader: false, .. }
            | LogEvent::Compacted { .. }
            | LogEvent::OfTopic { .. } => {}
        }
    }

    #[inline]
    fn leader_appended(
        &mut self,
        index: usize,
        broker: BrokerId,
        batches: &[BatchInfo],
        sequences: Option<Sequences>,
    ) {
        let partition = &mut self.partitions[index];
        let id = partition.id;
        for batch in batches {
            let overtaken = partition.producers.appended(batch, sequences, self.now.event);
            if let Some(client) = overtaken {
                let subject = Subject::Client(client);
                self.exemptions.note(self.now, NoDuplicates, subject, Cause::NewProducerEpoch);
            }
        }

        let lag_time_max = self.settings.brokers.replica_lag_time_max;
        let laggard = laggard_in_isr::check(partition, broker, self.now.at, lag_time_max);
        self.report(id, laggard);
        self.appended_in_transaction(id, batches, sequences);
    }

    /// A broker has loaded a log from its files. The log began at `start_before` until then.
    fn log_loaded(
        &mut self,
        index: usize,
        broker: BrokerId,
        start_before: Offset,
        log_end: Offset,
        high_watermark: Offset,
    ) {
        let id = self.partitions[index].id;
        let replica = self.partitions[index].replica_mut(broker);
        replica.high_watermark = high_watermark;
        replica.compared = Offset::ZERO;
        replica.unflushed_from = log_end;
        replica.known_from = log_end;
        replica.leads = None;
        replica.truncations = 0;
        replica.is_closed = false;
        replica.recovery_point = replica.recovery_point.min(log_end);
        replica.is_loaded = true;
        replica.wrong_epochs = None;

        let own = Subject::Replica(id, broker);
        let log_start = replica.log.log_start();
        self.exemptions.truncate(Order, own, log_end);
        // The broker has found only records that it had deleted, so it lacks their leader epochs.
        if log_start < log_end && log_end <= start_before {
            let span =
                self.exemptions.note(self.now, Order, own, Cause::DeletedRecordsWithoutEpochs);
            span.over(log_start..log_end).lasting();
        }

        self.note_found_log(broker, id);
        Mark::StrayLogLoaded.hit_if(!self.partitions[index].is_made());
        self.note_producers_reloaded(index, broker);
    }

    /// Handles the part of a change that needs the log as it was before.
    #[inline]
    fn before_log_change(&mut self, index: usize, broker: BrokerId, event: &LogEvent) {
        let (&Partition { id, .. }, replica) = self.view(index, broker);
        match *event {
            LogEvent::Appended { ref batches, .. } => {
                let mut log_end = replica.log.log_end();
                self.report(id, leader_epoch_went_back::check_append(replica, batches));
                for batch in batches {
                    if log_end < batch.base_offset {
                        self.note_missed_markers(index, broker, log_end..batch.base_offset);
                    }
                    log_end = batch.last_offset + 1;
                }
            }
            LogEvent::Loaded { clean: true, log_start, .. } => {
                let violation = false_clean_start::check(self, replica);
                self.report(
                    id,
                    violation.or_else(|| log_start_went_back::check(replica, log_start)),
                );
            }
            LogEvent::Loaded { clean: false, .. } => {
                let recovery =
                    Recovery { event: self.now.event, checked_from: replica.recovery_point };
                self.partitions[index].replica_mut(broker).last_recovery = Some(recovery);
            }
            // The replica continues at `to`, and never fetches the records below
            // (`UnifiedLog.truncateFullyAndStartAt`).
            LogEvent::Truncated { to, .. } if to < replica.log.log_start() => {
                let subject = Subject::Replica(id, broker);
                let cause = Cause::FollowerLogStartsTooLate;
                self.exemptions
                    .note(self.now, Durability, subject, cause)
                    .over(Offset::ZERO..to)
                    .lasting();
            }
            LogEvent::Truncated { from, to, reason: TruncationReason::HighWatermark } => {
                self.note_truncation_without_epochs(id, broker, to..from);
            }
            LogEvent::StartMoved { to, .. } => {
                let gone = replica.range(replica.log.log_start(), to);
                let epochs = gone.chunk_by(|one, next| one.leader_epoch == next.leader_epoch);
                let deleted = Vec::from_iter(epochs.map(|batches| Deleted {
                    offsets: batches[0].base_offset..batches[batches.len() - 1].last_offset + 1,
                    leader_epoch: batches[0].leader_epoch,
                    event: self.now.event,
                }));
                self.partitions[index].replica_mut(broker).deleted.extend(deleted);
            }
            LogEvent::Compacted { from, to, ref batches, delete_retention_ms, ref tombstones } => {
                let too_far = compacted_uncommitted::check(replica, to);
                let too_early =
                    tombstone_too_early::check(self, &self.partitions[index], broker, tombstones);
                let invented = self.note_compaction(index, broker, from, to, batches);

                let retention =
                    Duration::from_millis(delete_retention_ms.unsigned_abs().min(u32::MAX.into()));
                let behind = self.clocks.behind(&machine_of(broker), self.now.at..=self.now.at);
                let tombstones_stay_until =
                    Time::ZERO + (self.now.at + retention).since(Time::ZERO + behind);
                let compaction = Compaction { offsets: from..to, tombstones_stay_until };
                self.partitions[index].compactions.push(compaction);

                for violation in [too_far, invented, too_early] {
                    self.report(id, violation);
                }
            }
            _ => {}
        }
    }

    /// A follower truncates to its high watermark, which comes from an old checkpoint. If it has
    /// loaded only records that it had deleted, it thereby forgets how far its log had come.
    fn note_truncation_without_epochs(
        &mut self,
        id: TopicPartition,
        broker: BrokerId,
        offsets: Range<Offset>,
    ) {
        let own = Subject::Replica(id, broker);
        let cause = Cause::DeletedRecordsWithoutEpochs;
        self.exemptions.end(self.now, Durability, own, cause);

        let search = self.search_exemptions(Order, own).by(cause);
        if let Some(load) = search.covering(offsets.end + -1).find() {
            self.exemptions.follow(self.now, Durability, own, load).over(offsets).lasting();
        }
    }

    /// Notes which batches compaction has changed. It must add nothing and move nothing.
    fn note_compaction(
        &mut self,
        index: usize,
        broker: BrokerId,
        from: Offset,
        to: Offset,
        left: &[BatchInfo],
    ) -> Option<ViolationKind> {
        let (_, replica) = self.view(index, broker);
        // The cleaner rewrites whole segments, also their batches below the start of the log.
        let log_start = replica.log.log_start();
        let is_in_log = |batch: &&BatchInfo| batch.last_offset >= log_start;
        let in_range = replica.range(from, to).iter().filter(|old| old.base_offset >= from);
        let before: Vec<BatchInfo> = in_range.filter(is_in_log).copied().collect();

        let partition = &mut self.partitions[index];
        let mut left = left.iter().filter(is_in_log).peekable();
        // The range is empty until a batch has changed.
        let mut changed = UNBOUNDED..Offset::ZERO;
        for old in &before {
            match left.next_if(|new| is_same_place(new, old)) {
                None => {
                    partition.compacted.insert(old.base_offset, Compacted::Removed);
                }
                Some(new) if new != old => {
                    partition.compacted.entry(old.base_offset).or_insert(Compacted::Rewritten);
                }
                Some(_) => continue,
            }
            changed = changed.start.min(old.base_offset)..old.last_offset + 1;
        }

        if !changed.is_empty() {
            self.exemptions
                .note(self.now, Durability, Subject::Removed(partition.id), Cause::Compacted)
                .over(changed);
        }
        left.next()
            .map(|invented| ViolationKind::InventedBatch { broker, offset: invented.base_offset })
    }

    fn log_start_moved(
        &mut self,
        index: usize,
        broker: BrokerId,
        to: Offset,
        reason: LogStartReason,
        log_bytes: u64,
    ) {
        let age = self.deletable_age(self.partitions[index].id, broker, to, reason, log_bytes);
        let partition = &mut self.partitions[index];
        let replica = partition.replica_mut(broker);
        replica.unflushed_from = replica.unflushed_from.max(to);
        partition.note_log_start(self.now.event, broker);
        if partition.leader == broker {
            partition.led_from = partition.led_from.max(to);
        }

        if reason != LogStartReason::Leader {
            partition.expired_to = partition.expired_to.max(to);
            if let Some(age) = age {
                partition.expiries.insert(self.now.event, Expiry { broker, age_min: age });
            }
            self.exemptions
                .note(self.now, Durability, Subject::Removed(partition.id), Cause::Expired)
                .over(Offset::ZERO..to);
        } else if log_bytes == 0 {
            // A follower that starts again with an empty log knows no producer
            // (`truncateFullyAndStartAt`).
            self.note_producers_reloaded(index, broker);
        }
    }

    /// The age that a record must have to be deleted now, or `None` if none may be. Retention by
    /// size leaves `retention.bytes` (`UnifiedLog.deleteRetentionSizeBreachedSegments`).
    /// DeleteRecords needs a request.
    fn deletable_age(
        &self,
        id: TopicPartition,
        broker: BrokerId,
        to: Offset,
        reason: LogStartReason,
        log_bytes: u64,
    ) -> Option<Duration> {
        if reason == LogStartReason::DeleteRecords
            && self.settings.purged.get(&id.plain().name) >= Some(&to.0)
        {
            return Some(Duration::ZERO);
        }

        let now = self.now.at;
        let topic = self.settings.topic(id)?;
        match reason {
            LogStartReason::RetentionSize
                if u64::try_from(topic.retention_bytes).is_ok_and(|bytes| bytes <= log_bytes) =>
            {
                Some(Duration::ZERO)
            }
            LogStartReason::RetentionSize | LogStartReason::RetentionTime => {
                // Timestamps are whole milliseconds.
                let ahead = self.clocks.ahead(broker, now) + Duration::from_millis(1);
                let retention = Duration::from_millis(topic.retention_ms.try_into().ok()?);
                Some(retention.saturating_sub(ahead))
            }
            LogStartReason::DeleteRecords if self.has_fault_deleted(id, to) => Some(Duration::ZERO),
            LogStartReason::DeleteRecords | LogStartReason::Leader => None,
        }
    }

    /// Whether a fault has asked to delete the records of a partition below `to`.
    fn has_fault_deleted(&self, id: TopicPartition, to: Offset) -> bool {
        self.settings.started.iter().any(|action| {
            let Action::Admin(AdminAction::DeleteRecords { of, before }) = action else {
                return false;
            };
            id.plain().is_of(of) && before.is_none_or(|before| to.0.unsigned_abs() <= before)
        })
    }

    /// A load may trust a damaged checkpoint. Records that are written again after a recovery are
    /// guaranteed again.
    #[cold]
    fn change_on_bad_disk(&mut self, index: usize, broker: BrokerId, event: &LogEvent) {
        let (&Partition { id, .. }, &Replica { last_recovery, misled, .. }) =
            self.view(index, broker);
        match (event, last_recovery) {
            (LogEvent::Loaded { .. }, _) => {
                let trusted = [FileKind::CleanShutdownMarker, FileKind::RecoveryPoints];
                self.partitions[index].replica_mut(broker).misled =
                    misled.or(self.corruption(id, broker, &trusted, ALL_OFFSETS));
            }
            (LogEvent::Appended { batches, .. }, Some(recovery)) => {
                for batch in batches {
                    let file = Subject::File(broker, Some(id), FileKind::Log);
                    let offsets = batch.base_offset..batch.last_offset + 1;
                    self.exemptions.rewritten(file, recovery.event, offsets);
                }
            }
            _ => {}
        }
    }
}
