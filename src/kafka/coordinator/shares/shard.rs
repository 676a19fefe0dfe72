//! The share partitions of one partition of `__share_group_state` (`ShareCoordinatorShard`).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use faultline_config::ShareCoordinatorConfig;
use faultline_protocol::share::{PartitionState, StateOperation, StateResult, UNRESOLVED};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset};
use faultline_world::Time;
use uuid::Uuid;

use super::record::{ShareKey, ShareRecord, Snapshot, Update, combine};
use crate::runtime::{self, CoordinatorShard, Producer};
use crate::timers::Timers;
use crate::{Clock, Stored, Ticket, response_error};

type Outcome = runtime::Outcome<Shard>;

impl runtime::Moment for Clock {
    fn now(self) -> Time {
        self.now
    }

    fn wall_ms(self) -> i64 {
        self.wall_ms
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) enum Timer {
    CopyIdleSnapshots,
    Prune,
}

#[derive(Default)]
pub(super) enum Then {
    #[default]
    Nothing,
    Respond(Ticket, StateResult),
    /// The records below this offset can be deleted.
    Prune(Offset),
}

/// What the shard knows about one share partition.
struct SharePartition {
    /// The last snapshot with all later updates.
    state: Snapshot,
    /// The offset of the last snapshot. No earlier record of this key is needed.
    snapshot_at: Option<Offset>,
    /// The number of updates since the last snapshot.
    updates: u32,
    /// The highest leader epoch so far. An initialization does not lower it (`leaderEpochMap`).
    fence: LeaderEpoch,
}

pub(super) struct Shard {
    config: ShareCoordinatorConfig,
    known: BTreeMap<ShareKey, SharePartition>,
    /// The offset of the last snapshot or tombstone of any key.
    last_snapshot: Offset,
    /// The new log start, until the broker has taken it.
    pub prunable: Option<Offset>,
    timers: Timers<Timer>,
    responses: Vec<(Ticket, StateResult)>,
}

impl Shard {
    pub fn new(config: ShareCoordinatorConfig) -> Shard {
        Shard {
            config,
            known: BTreeMap::new(),
            last_snapshot: Offset::ZERO,
            prunable: None,
            timers: Timers::default(),
            responses: Vec::new(),
        }
    }

    fn replay(&mut self, offset: Offset, record: ShareRecord) {
        match record {
            ShareRecord::Snapshot(key, Some(state)) => {
                self.last_snapshot = offset;
                let fence = match self.known.get(&key) {
                    Some(known) => known.fence.max(state.leader_epoch),
                    None => state.leader_epoch,
                };
                let known = SharePartition { state, snapshot_at: Some(offset), updates: 0, fence };
                self.known.insert(key, known);
            }
            ShareRecord::Snapshot(key, None) => {
                self.last_snapshot = offset;
                self.known.remove(&key);
            }
            // A log can begin with updates whose snapshot was deleted. A later snapshot follows.
            ShareRecord::Update(key, update) => {
                let state = first_snapshot(0, UNRESOLVED, 0);
                let known = SharePartition {
                    state,
                    snapshot_at: None,
                    updates: 0,
                    fence: update.leader_epoch,
                };
                let known = self.known.entry(key).or_insert(known);
                known.updates += 1;
                known.fence = known.fence.max(update.leader_epoch);
                apply(&mut known.state, &update);
            }
        }
    }

    /// Decides one partition of a request. `exists` says whether the metadata has that partition.
    pub fn decide(
        &self,
        wall_ms: i64,
        operation: StateOperation,
        key: ShareKey,
        exists: bool,
        asked: &PartitionState,
        ticket: Ticket,
    ) -> Outcome {
        let (record, result) = match self.check(operation, &key, exists, asked) {
            Ok(()) => self.perform(wall_ms, operation, key, asked),
            Err(refusal) => (None, refusal),
        };
        let then = Then::Respond(ticket, result);
        Outcome { records: Vec::from_iter(record), replay: true, then, ..Outcome::default() }
    }

    /// Validates a call, and fences an outdated leader epoch or state epoch.
    fn check(
        &self,
        operation: StateOperation,
        key: &ShareKey,
        exists: bool,
        asked: &PartitionState,
    ) -> Result<(), StateResult> {
        use StateOperation::{Initialize, Read, Write};
        let failed = |error| Err(StateResult::failed(key.partition, error));
        let invalid = |message: String| {
            let result = StateResult::failed(key.partition, ErrorCode::InvalidRequest);
            Err(StateResult { message: Some(message.into()), ..result })
        };

        let has_leader_epoch = matches!(operation, Read | Write);
        let has_state_epoch = matches!(operation, Initialize | Write);
        for (what, is_negative) in [
            ("partition id", key.partition < 0),
            ("leader epoch", has_leader_epoch && asked.leader_epoch.0 < 0),
            ("state epoch", has_state_epoch && asked.state_epoch < 0),
        ] {
            if is_negative {
                return invalid(format!("The {what} cannot be a negative number."));
            }
        }

        match self.known.get(key) {
            None if has_leader_epoch => invalid(format!(
                "{operation:?} operation on uninitialized share partition not allowed."
            )),
            Some(known) if has_leader_epoch && asked.leader_epoch < known.fence => {
                failed(ErrorCode::FencedLeaderEpoch)
            }
            Some(known) if has_state_epoch && asked.state_epoch < known.state.state_epoch => {
                failed(ErrorCode::FencedStateEpoch)
            }
            _ if !exists => failed(ErrorCode::UnknownTopicOrPartition),
            _ => Ok(()),
        }
    }

    /// Returns the record that a valid call writes, if any, and its result.
    fn perform(
        &self,
        wall_ms: i64,
        operation: StateOperation,
        key: ShareKey,
        asked: &PartitionState,
    ) -> (Option<ShareRecord>, StateResult) {
        let known = self.known.get(&key);
        let done = StateResult::of(key.partition);
        let mut stored = done.clone();
        if let Some(SharePartition { state, .. }) = known {
            stored.state_epoch = state.state_epoch;
            stored.leader_epoch = state.leader_epoch;
            stored.start = state.start;
            stored.finished = state.finished;
        }

        match (operation, known) {
            (StateOperation::Initialize, _) => {
                let snapshot = Snapshot {
                    snapshot_epoch: known.map_or(0, |known| known.state.snapshot_epoch + 1),
                    ..first_snapshot(asked.state_epoch, asked.start, wall_ms)
                };
                (Some(ShareRecord::Snapshot(key, Some(snapshot))), done)
            }
            // Only a read raises the leader epoch, which fences the writes of earlier leaders.
            (StateOperation::Read, Some(known)) => {
                let state = &known.state;
                let raised = Update {
                    snapshot_epoch: state.snapshot_epoch,
                    leader_epoch: asked.leader_epoch,
                    start: state.start,
                    batches: Vec::new(),
                    finished: state.finished,
                };
                let is_new = asked.leader_epoch != known.fence;
                let record =
                    if is_new { Some(self.record_of(wall_ms, key, known, raised)) } else { None };
                (record, StateResult { batches: state.batches.clone(), ..stored })
            }
            (StateOperation::Write, Some(known)) => {
                (Some(self.record_of(wall_ms, key, known, update_of(&known.state, asked))), done)
            }
            (StateOperation::Delete, Some(_)) => (Some(ShareRecord::Snapshot(key, None)), done),
            (StateOperation::Summarize, _) => (None, stored),
            (_, None) => (None, done),
        }
    }

    /// An update, or a snapshot with it if there have been enough updates.
    fn record_of(
        &self,
        wall_ms: i64,
        key: ShareKey,
        known: &SharePartition,
        update: Update,
    ) -> ShareRecord {
        if known.updates < self.config.updates_per_snapshot {
            return ShareRecord::Update(key, update);
        }

        let mut snapshot = Snapshot {
            snapshot_epoch: known.state.snapshot_epoch + 1,
            created_ms: wall_ms,
            written_ms: wall_ms,
            ..known.state.clone()
        };
        apply(&mut snapshot, &update);
        ShareRecord::Snapshot(key, Some(snapshot))
    }

    /// Removes the state of deleted topics (`maybeCleanupShareState`).
    pub fn forget_topics(&self, deleted: &[Uuid]) -> Outcome {
        let keys = self.known.keys().filter(|key| deleted.contains(&key.topic));
        let records = keys.map(|key| ShareRecord::Snapshot(key.clone(), None)).collect();
        Outcome { records, replay: true, ..Outcome::default() }
    }

    /// Copies old snapshots to the log end, so that they do not hold back the log start
    /// (`snapshotColdPartitions`).
    fn copy_idle_snapshots(&self, wall_ms: i64) -> Vec<ShareRecord> {
        let are_all_copies =
            self.known.values().all(|known| known.state.created_ms != known.state.written_ms);
        if are_all_copies {
            return Vec::new();
        }

        let idle_ms = self.config.cold_snapshot_interval.as_millis() as i64;
        let mut records = Vec::new();
        for (key, SharePartition { state, .. }) in &self.known {
            if wall_ms - state.written_ms >= idle_ms {
                let snapshot_epoch = state.snapshot_epoch + 1;
                let copy = Snapshot { snapshot_epoch, written_ms: wall_ms, ..state.clone() };
                records.push(ShareRecord::Snapshot(key.clone(), Some(copy)));
            }
        }
        records
    }

    fn schedule(&mut self, now: Time, timer: Timer) {
        let interval = match timer {
            Timer::CopyIdleSnapshots => self.config.cold_snapshot_interval,
            Timer::Prune => self.config.prune_interval,
        };
        self.timers.set(timer, now + interval);
    }
}

fn first_snapshot(state_epoch: i32, start: Offset, wall_ms: i64) -> Snapshot {
    Snapshot {
        snapshot_epoch: 0,
        state_epoch,
        leader_epoch: LeaderEpoch(0),
        start,
        created_ms: wall_ms,
        written_ms: wall_ms,
        batches: Vec::new(),
        finished: if start == UNRESOLVED { -1 } else { 0 },
    }
}

/// The change that a write makes. Writes can overtake each other, so none lowers the start offset
/// (`generateShareStateRecord`).
fn update_of(known: &Snapshot, write: &PartitionState) -> Update {
    let start = write.start.max(known.start);
    let finished = match write.start.cmp(&known.start) {
        Ordering::Greater => write.finished,
        Ordering::Equal => write.finished.max(known.finished),
        Ordering::Less => known.finished,
    };
    Update {
        snapshot_epoch: known.snapshot_epoch,
        leader_epoch: known.leader_epoch,
        start,
        batches: combine(write.batches.iter(), start),
        finished,
    }
}

fn apply(state: &mut Snapshot, update: &Update) {
    if update.start != UNRESOLVED {
        state.start = update.start;
    }
    state.leader_epoch = state.leader_epoch.max(update.leader_epoch);
    state.finished = update.finished;
    state.batches = combine(state.batches.iter().chain(&update.batches), state.start);
}

impl CoordinatorShard for Shard {
    type Moment<'a> = Clock;
    type Record = ShareRecord;
    type Response = StateResult;
    type Timer = Timer;
    type Then = Then;
    type StateChange = ();

    fn encode(record: &ShareRecord) -> (Bytes, Option<Bytes>) {
        record.encode()
    }

    fn load(&mut self, stored: Stored, _: i64) {
        let Stored::Record { offset, key, value, .. } = stored else { return };
        match ShareRecord::decode(&key, value) {
            Ok(Some(record)) => self.replay(offset, record),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(%error, %offset, "a record of __share_group_state is not understood")
            }
        }
    }

    fn on_loaded(&mut self, Clock { now, .. }: Clock) -> Vec<Outcome> {
        self.schedule(now, Timer::CopyIdleSnapshots);
        self.schedule(now, Timer::Prune);
        Vec::new()
    }

    fn on_unloaded(&mut self) {}

    fn on_written(
        &mut self,
        offset: Offset,
        record: &ShareRecord,
        _: Option<Producer>,
        _: bool,
        _: i64,
    ) {
        self.replay(offset, record.clone());
    }

    /// No transaction writes to this topic.
    fn on_transaction_ended(&mut self, _: Clock, _: Offset, _: i64, _: bool) {}

    fn on_committed(&mut self, _: Offset) {}

    fn complete(&mut self, _: Clock, then: Then, result: Result<(), ErrorCode>) -> Outcome {
        match (then, result) {
            (Then::Respond(ticket, response), Ok(())) => self.responses.push((ticket, response)),
            (Then::Respond(ticket, StateResult { partition, .. }), Err(error)) => {
                self.responses.push((ticket, StateResult::failed(partition, response_error(error))))
            }
            (Then::Prune(offset), Ok(())) => self.prunable = Some(offset),
            (Then::Prune(_), Err(_)) | (Then::Nothing, _) => {}
        }
        Outcome::default()
    }

    fn abandon(&mut self, clock: Clock, then: Then) {
        let _ = self.complete(clock, then, Err(ErrorCode::NotCoordinator));
    }

    fn commit_timeout(&self, then: &Then) -> Option<Duration> {
        if matches!(then, Then::Nothing) { None } else { Some(self.config.write_timeout) }
    }

    fn on_timer(&mut self, Clock { now, wall_ms }: Clock, timer: &Timer) -> Outcome {
        self.schedule(now, timer.clone());
        match timer {
            Timer::CopyIdleSnapshots => {
                let records = self.copy_idle_snapshots(wall_ms);
                Outcome { records, replay: true, ..Outcome::default() }
            }
            // The deletion waits until the snapshots that replace its records are committed.
            Timer::Prune => {
                let needed = self.known.values().filter_map(|known| known.snapshot_at).min();
                match needed.unwrap_or(self.last_snapshot) {
                    Offset::ZERO => Outcome::default(),
                    offset => Outcome { then: Then::Prune(offset), ..Outcome::default() },
                }
            }
        }
    }

    fn timers(&mut self) -> &mut Timers<Timer> {
        &mut self.timers
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.deadline()
    }

    fn responses(&mut self) -> &mut Vec<(Ticket, StateResult)> {
        &mut self.responses
    }
}
