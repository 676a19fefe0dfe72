//! The follower's rules for its requests to the leader and for the responses
//! (`AbstractFetcherThread`, `ReplicaFetcherThread`).

use std::io;

use bytes::Bytes;
use faultline_log::{AppendError, Appended, EpochCache, LogStartMove};
use faultline_protocol::defect::Defect;
use faultline_protocol::observe::{LogEvent, LogStartReason, ReplicaEvent, TruncationReason};
use faultline_protocol::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use faultline_world::Time;

use super::Environment;
use super::partition::{Partition, Role};

/// The position of a follower (`PartitionFetchState`).
#[derive(Clone, Debug, PartialEq)]
pub struct FetchState {
    /// The next offset to ask for.
    pub offset: Offset,
    /// The epoch of our last record, [`LeaderEpoch::NONE`] if we have none.
    pub last_fetched_epoch: LeaderEpoch,
    /// The records missing below the leader's high watermark when it last sent some, or `None`
    /// before that.
    pub lag: Option<i64>,
    pub phase: FetchPhase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchPhase {
    Ready,
    /// Fetches skip the partition until this time (`replica.fetch.backoff.ms`).
    DelayedUntil(Time),
    /// The offset is outside the leader's log, so the follower must ask for that log's bounds
    /// first.
    OutOfRange,
    /// Fetches skip the partition until the next leader epoch.
    Failed,
}

/// The epoch and offset of a fetch. Its response is ignored once they have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AskedFetch {
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
}

/// The leader's response for one partition.
#[derive(Clone, Debug)]
pub struct LeaderData {
    pub error: Option<ErrorCode>,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub diverging_epoch: Option<(LeaderEpoch, Offset)>,
    pub records: Bytes,
}

/// The bounds of the leader's log, as ListOffsets reports them to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderOffsets {
    pub log_start: Offset,
    pub log_end: Offset,
}

/// The effect of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// The response belongs to an outdated request.
    Ignored,
    /// The response was applied. A changed high watermark may complete consumers' fetches here
    /// (KIP-392).
    Applied {
        appended: bool,
        high_watermark_changed: bool,
    },
    Truncated,
    /// The caller must delay the next fetch by `replica.fetch.backoff.ms`.
    Retry,
    /// The leader's offsets are needed first.
    OutOfRange,
    /// The follower stops until the next leader epoch.
    Failed,
}

impl Partition {
    /// The position of this follower, or `None` if the replica leads or has no leader.
    pub fn fetch_state(&self) -> Option<&FetchState> {
        match &self.role {
            Role::Leader(_) => None,
            Role::Follower(fetch) => fetch.as_ref(),
        }
    }

    fn set_phase(&mut self, phase: FetchPhase) {
        if let Role::Follower(Some(fetch)) = &mut self.role {
            fetch.phase = phase;
        }
    }

    /// Leaves this partition out of fetches until `until`, unless it is delayed already
    /// (`delayPartitions`).
    pub fn delay_fetching(&mut self, until: Time) {
        let Some(fetch) = self.fetch_state() else { return };
        if matches!(fetch.phase, FetchPhase::Ready | FetchPhase::OutOfRange) {
            self.set_phase(FetchPhase::DelayedUntil(until));
        }
    }

    /// Ends a delay that is over, and returns whether there was one.
    pub fn end_delay(&mut self, now: Time) -> bool {
        let Some(fetch) = self.fetch_state() else { return false };
        let is_over = matches!(fetch.phase, FetchPhase::DelayedUntil(until) if until <= now);
        if is_over {
            self.set_phase(FetchPhase::Ready);
        }
        is_over
    }

    /// The request for the next fetch, if this partition is to be in it.
    pub fn next_fetch(&self) -> Option<AskedFetch> {
        let fetch = self.fetch_state().filter(|f| f.phase == FetchPhase::Ready)?;
        Some(AskedFetch { leader_epoch: self.leader_epoch, offset: fetch.offset })
    }

    /// Starts to fetch from the local log end in a new leader epoch (`initialFetchOffset`,
    /// `partitionFetchState`). `is_same_leader` says that the leader also led in the last epoch
    /// known here.
    pub(super) fn restart_fetching(
        &mut self,
        now: Time,
        env: &Environment,
        is_same_leader: bool,
    ) -> io::Result<()> {
        let has_leader = self.leader != BrokerId::NONE;
        let mut last_fetched_epoch = self.last_fetched_epoch();

        // KAFKA-7164: the leader is the same, but another one may have led in between.
        if is_same_leader && self.defects().has(Defect::SkipTruncationIfSameLeader) {
            last_fetched_epoch = LeaderEpoch::NONE;
        } else if has_leader
            && (self.log.epochs().latest().is_none()
                // Before KIP-101, a follower truncated regardless of the leader's log.
                || self.defects().has(Defect::TruncateToHw))
        {
            // Without an epoch, only the records below the high watermark are sure to match the
            // leader's.
            self.truncate(now, env, self.log.high_watermark(), TruncationReason::HighWatermark)?;
        }

        let offset = self.log.log_end();
        let fetch = FetchState { offset, last_fetched_epoch, lag: None, phase: FetchPhase::Ready };
        self.role = Role::Follower(if has_leader { Some(fetch) } else { None });
        Ok(())
    }

    /// The epoch of the last record, from which the leader finds where the logs diverge.
    fn last_fetched_epoch(&self) -> LeaderEpoch {
        // Before KIP-101 followers sent no epochs. Since KIP-595 the leader checks the epoch in
        // every fetch.
        if self.defects().has(Defect::TruncateToHw)
            || self.defects().has(Defect::NoLastFetchedEpoch)
        {
            return LeaderEpoch::NONE;
        }
        self.log.latest_epoch()
    }

    /// Stops fetching, for a controlled shutdown.
    pub fn stop_fetching(&mut self) {
        if let Role::Follower(fetch) = &mut self.role {
            *fetch = None;
        }
    }

    /// Whether the response to `asked` still applies.
    fn still_asks(&self, asked: AskedFetch) -> bool {
        // A response is outdated if the leader epoch or the log changed while it was in flight.
        // With the defect, the fetch continues although its leader epoch is over.
        let is_same_session = self.leader_epoch == asked.leader_epoch
            || self.defects().has(Defect::KeepOldFetchSession);
        let Some(fetch) = self.fetch_state() else { return false };
        (is_same_session && fetch.offset == asked.offset)
            || self.defects().has(Defect::AcceptStaleFetchResponse)
    }

    /// Applies the leader's response to `asked` (`processFetchRequest`). `wall_clock_ms` is the
    /// time of the append.
    pub fn on_fetch_response(
        &mut self,
        now: Time,
        env: &Environment,
        asked: AskedFetch,
        data: &LeaderData,
        wall_clock_ms: i64,
    ) -> io::Result<FetchOutcome> {
        if !self.still_asks(asked) || self.next_fetch().is_none() {
            return Ok(FetchOutcome::Ignored);
        }

        let committed = self.log.high_watermark().max(data.high_watermark);
        let outcome = match data.error {
            None => match data.diverging_epoch {
                // The rest of this response is ignored, because its high watermark may lie in the
                // truncated range.
                Some((epoch, end)) => self.truncate_on_divergence(now, env, epoch, end),
                None => self.append_fetched(now, env, data, wall_clock_ms),
            },
            Some(ErrorCode::OffsetOutOfRange) => {
                self.set_phase(FetchPhase::OutOfRange);
                Ok(FetchOutcome::OutOfRange)
            }
            Some(ErrorCode::FencedLeaderEpoch) => Ok(self.fail()),
            Some(_) => Ok(FetchOutcome::Retry),
        };

        assert!(
            self.log.high_watermark() <= committed.max(self.log.log_start()),
            "only a leader commits records"
        );
        outcome
    }

    /// Stops fetching until the metadata brings a new leader epoch (`markPartitionFailed`,
    /// `onPartitionFenced`).
    fn fail(&mut self) -> FetchOutcome {
        self.set_phase(FetchPhase::Failed);
        FetchOutcome::Failed
    }

    fn append_fetched(
        &mut self,
        now: Time,
        env: &Environment,
        data: &LeaderData,
        wall_clock_ms: i64,
    ) -> io::Result<FetchOutcome> {
        let appended = match self.append_as_follower(now, env, &data.records, wall_clock_ms) {
            Ok(appended) => appended,
            Err(AppendError::Io(error)) => return Err(error),
            // A bad batch may be a temporary state of the leader's log, so the follower retries.
            Err(AppendError::Batch(_)) => return Ok(FetchOutcome::Retry),
            Err(AppendError::BeyondSegment { .. }) => {
                self.observe(now, env, ReplicaEvent::BeyondSegment);
                return Ok(self.fail());
            }
            Err(AppendError::OutOfOrder { .. }) => {
                self.observe(now, env, ReplicaEvent::BeforeLogEnd);
                return Ok(self.fail());
            }
            // Only a leader rejects a batch because of its producer.
            Err(AppendError::TooLarge { .. } | AppendError::Producer(_)) => return Ok(self.fail()),
        };

        let last_fetched_epoch = self.last_fetched_epoch();
        if let Role::Follower(Some(fetch)) = &mut self.role
            && (appended || fetch.lag.is_none())
        {
            fetch.offset = self.log.log_end();
            fetch.last_fetched_epoch = last_fetched_epoch;
            fetch.lag = Some((data.high_watermark.0 - fetch.offset.0).max(0));
        }

        let before = self.log.high_watermark();
        // The follower adopts the leader's high watermark, up to its own log end. A new leader's is
        // often lower.
        let high_watermark_changed = self.log.set_high_watermark(data.high_watermark) != before;
        if high_watermark_changed {
            self.observe_high_watermark(now, env, None);
        }

        self.follow_log_start(now, env, data.log_start)?;
        Ok(FetchOutcome::Applied { appended, high_watermark_changed })
    }

    /// Returns whether any batch was appended.
    fn append_as_follower(
        &mut self,
        now: Time,
        env: &Environment,
        records: &Bytes,
        wall_clock_ms: i64,
    ) -> Result<bool, AppendError> {
        if records.is_empty() {
            return Ok(false);
        }

        let result = match self.log.append_as_follower(records, wall_clock_ms) {
            // The leader's log start lies within the batch, so an empty log may begin earlier.
            Err(AppendError::OutOfOrder { got, log_end })
                if got < log_end && self.log.log_start() == log_end =>
            {
                self.truncate_fully_and_start_at(now, env, got)?;
                self.log.append_as_follower(records, wall_clock_ms)
            }
            result => result,
        };
        let Appended { batches, flushed_to, .. } = result?;
        if batches.is_empty() {
            return Ok(false);
        }

        let leader_epoch = self.leader_epoch;
        self.observe_log(
            now,
            env,
            LogEvent::Appended { as_leader: false, leader_epoch, batches, sequences: None },
        );
        self.observe_flushed(now, env, flushed_to);
        Ok(true)
    }

    /// Truncates the records that the leader does not have (`truncateOnFetchResponse`). This can
    /// take several rounds, because the next fetch may reveal another divergence.
    fn truncate_on_divergence(
        &mut self,
        now: Time,
        env: &Environment,
        leader_epoch: LeaderEpoch,
        leader_end: Offset,
    ) -> io::Result<FetchOutcome> {
        let log_end = self.log.log_end();
        let high_watermark = self.log.high_watermark();
        let to = if self.defects().has(Defect::OfleV0) {
            // KIP-101's response has only an offset, so it cannot show that the records below it
            // have another epoch.
            leader_end.min(log_end)
        } else {
            truncation_offset(self.log.epochs(), log_end, high_watermark, leader_epoch, leader_end)
        };
        assert!(to <= log_end);

        tracing::info!(
            target: "faultline_log",
            "must truncate {}, because epoch {leader_epoch} ends at {leader_end} on its leader, \
             broker-{}",
            self.topic_partition(),
            self.leader
        );

        self.truncate(now, env, to, TruncationReason::DivergingEpoch)?;
        self.resume_at_log_end();
        Ok(FetchOutcome::Truncated)
    }

    /// Moves an out-of-range offset into the leader's log (`fetchOffsetAndTruncate`). `asked` is
    /// the fetch that failed.
    pub fn on_leader_offsets(
        &mut self,
        now: Time,
        env: &Environment,
        asked: AskedFetch,
        leader: LeaderOffsets,
    ) -> io::Result<FetchOutcome> {
        if !self.still_asks(asked)
            || self.fetch_state().is_none_or(|f| f.phase != FetchPhase::OutOfRange)
        {
            return Ok(FetchOutcome::Ignored);
        }

        if leader.log_end < self.log.log_end() {
            // After an unclean election, the follower has more records than the new leader.
            self.truncate(now, env, leader.log_end, TruncationReason::OutOfRange)?;
        } else if leader.log_start > self.log.log_end() {
            // The leader has deleted the records that would follow this log.
            self.truncate_fully_and_start_at(now, env, leader.log_start)?;
        }

        self.resume_at_log_end();
        Ok(FetchOutcome::Truncated)
    }

    /// Empties the log and restarts it at an offset, with its high watermark
    /// (`UnifiedLog.truncateFullyAndStartAt`).
    fn truncate_fully_and_start_at(
        &mut self,
        now: Time,
        env: &Environment,
        to: Offset,
    ) -> io::Result<()> {
        assert!(!self.is_leader(), "a leader never truncates");
        let from = self.log.log_start();
        self.log.truncate_fully_and_start_at(to)?;

        let moved = LogStartMove {
            from,
            to,
            reason: LogStartReason::Leader,
            log_bytes: self.log.size_bytes(),
        };
        self.observe_log_start(now, env, moved);
        self.observe_high_watermark(now, env, None);
        Ok(())
    }

    /// Handles a failed request for the leader's offsets.
    pub fn on_leader_offsets_refused(
        &mut self,
        asked: AskedFetch,
        error: ErrorCode,
    ) -> FetchOutcome {
        if !self.still_asks(asked) {
            return FetchOutcome::Ignored;
        }
        if error == ErrorCode::FencedLeaderEpoch { self.fail() } else { FetchOutcome::Retry }
    }

    fn resume_at_log_end(&mut self) {
        let fetch = FetchState {
            offset: self.log.log_end(),
            last_fetched_epoch: self.last_fetched_epoch(),
            lag: self.fetch_state().and_then(|fetch| fetch.lag),
            phase: FetchPhase::Ready,
        };
        self.role = Role::Follower(Some(fetch));
    }

    fn truncate(
        &mut self,
        now: Time,
        env: &Environment,
        to: Offset,
        reason: TruncationReason,
    ) -> io::Result<()> {
        assert!(!self.is_leader(), "a leader never truncates");
        let from = self.log.log_end();
        let high_watermark = self.log.high_watermark();

        // This runs even if no record is removed, because an empty epoch at the log end must be
        // forgotten.
        self.log.truncate_to(to)?;

        if self.log.log_end() != from {
            self.observe_log(
                now,
                env,
                LogEvent::Truncated { from, to: self.log.log_end(), reason },
            );
        }
        if self.log.high_watermark() != high_watermark {
            self.observe_high_watermark(now, env, None);
        }
        Ok(())
    }
}

/// The offset at which to truncate a diverged log. `leader_epoch` is the leader's largest epoch up
/// to the follower's last one, and ends at `leader_end` (`getOffsetTruncationState`, KIP-101,
/// KIP-279).
pub fn truncation_offset(
    epochs: &EpochCache,
    log_end: Offset,
    high_watermark: Offset,
    leader_epoch: LeaderEpoch,
    leader_end: Offset,
) -> Offset {
    // The leader knows no epoch this old, so only committed records are sure to be shared.
    if leader_end < Offset::ZERO {
        return high_watermark;
    }
    if leader_epoch == LeaderEpoch::NONE {
        return leader_end.min(log_end);
    }

    match epochs.end_offset_for(leader_epoch, log_end) {
        // The follower lacks the leader's epoch, so nothing after its largest earlier epoch is
        // shared (KIP-279).
        Some((epoch, end)) if epoch != leader_epoch => end.min(log_end),
        Some((_, end)) => end.min(leader_end).min(log_end),
        None => leader_end.min(log_end),
    }
}
