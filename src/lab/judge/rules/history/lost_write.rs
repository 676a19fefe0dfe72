//! An acknowledged record must stay readable (`lost-write`, `unseen`, `lost-latest`).
//!
//! A record is lost at the takeover since which the leaders have lacked it. Only a loss of its
//! offset at that takeover allows this, or a deletion before it. Whatever happens to the offset
//! later concerns another record.

use faultline_config::Acks;
use faultline_timeline::Timeline;
use faultline_timeline::records::{Fate, Record};
use faultline_trace::machine_of;
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::Rule;
use crate::ledger::Suspension;
use crate::records::{Append, Log, Marker};
use crate::rules::prelude::*;
use crate::state::partition::{Takeover, holds};

impl Ruling {
    /// The fate of a missing record with this ruling, unless it is lost.
    pub fn excuse(&self) -> Option<Fate> {
        match self.cause() {
            Some(Cause::Compacted) => Some(Fate::Compacted),
            Some(Cause::Expired | Cause::TopicDeleted) => Some(Fate::Deleted),
            _ => (*self == Ruling::Unknown).then_some(Fate::Unreadable),
        }
    }
}

impl Judge<'_> {
    /// Rules on a record that its application treats as written, and that the final read did not
    /// return. `None` for one without an acknowledgement that nothing but a loss can explain.
    pub fn missing(&self, timeline: &Timeline, record: &Record) -> Option<Ruling> {
        let Record { partition, value, .. } = *record;
        let offset = match record.acked() {
            Some(_) => record.offset,
            // A producer with acks=0 never learns the offset. It matters only if the log has
            // removed records on purpose, or may still have this one.
            None if timeline.has_cleaned_up(partition) || timeline.is_unreadable(partition) => {
                Some(self.copies_of(&partition, value?).last()?.offset.0)
            }
            None => return None,
        };
        Some(self.lost(&partition, offset, &value.into()))
    }

    /// Rules on an acknowledged record that nobody finds any more, or that somebody read at
    /// `offset` before.
    pub fn lost(&self, key: &str, offset: Option<i64>, value: &Json) -> Ruling {
        let Some(((log, value), offset)) = self.find(key, value).zip(offset.map(Offset)) else {
            return Ruling::Bug("no offset".to_owned());
        };
        let (copy, leader) = (
            log.copies(value, offset).first().copied(),
            log.partition.and_then(|of| of.replica(of.leader)),
        );
        let is_held =
            copy.zip(leader).is_some_and(|(copy, leader)| holds(&leader.log.batches, &copy.batch));
        let is_committed = copy
            .zip(log.partition)
            .is_some_and(|(copy, partition)| partition.is_committed(&copy.batch));
        // The loss of the metadata cannot take a record that a leader had lacked before.
        let was_gone = |loss: &Allowance| {
            let is_earlier = |takeover: &Takeover| Some(takeover.event) < loss.event();
            let place = copy.zip(log.partition);
            place.is_some_and(|(copy, of)| of.left_behind(&copy.batch, is_earlier).is_some())
        };
        let allowance = invisible(self, log, value, offset, EventId::END).or(self
            .state
            .quorum
            .loss
            .filter(|loss| !was_gone(loss)));
        let ruling = Ruling::of(allowance, || site(log, copy, leader));
        // The reason why its partition is stuck is a finding of its own. It hides no loss that was
        // a fact before.
        let is_stuck = self.is_broken(log, Rule::Unreadable)
            || (is_held && !is_committed && self.is_broken(log, Rule::Liveness));
        let is_gone = copy.zip(log.partition).is_some_and(|(copy, partition)| match is_committed {
            true => offset < partition.led_from,
            false => partition.left_behind(&copy.batch, |_| true).is_some(),
        });
        if is_stuck && !(is_gone && ruling.is_bug()) { Ruling::Unknown } else { ruling }
    }

    /// How far a producer has set the timestamp of a record back. `None` for an unknown producer.
    pub fn age_when_sent(&self, producer: Name, value: u64) -> Option<Duration> {
        let client = self.state.settings.clients.get(&producer)?;
        Some(*client.ages.get(&value).unwrap_or(&client.backdated))
    }

    /// Whether the cluster has lost the only copy of its metadata.
    pub fn has_lost_metadata(&self) -> bool {
        self.state.quorum.loss.is_some()
    }

    /// Whether a marker has aborted the committed record at this offset.
    pub fn is_aborted(&self, key: &str, offset: Offset) -> bool {
        self.log(key).is_some_and(|log| abort_at(self, log, offset, EventId::END).is_some())
    }

    fn is_broken(&self, log: &Log, rule: Rule) -> bool {
        self.state.stuck.contains(&(rule, log.id))
    }
}

/// The decision that sealed the fate of a record, for the signature of a bug.
fn site(log: &Log, copy: Option<&Append>, leader: Option<&Replica>) -> String {
    let Some((Append { batch, .. }, partition)) = copy.zip(log.partition) else {
        return "never-acknowledged".to_owned();
    };
    let committed = if partition.was_ever_committed(batch) { "committed" } else { "not-committed" };
    let fate = match leader {
        Some(leader) if holds(&leader.log.batches, batch) => "still there",
        Some(leader) => leader.log.gone(batch.base_offset).text(),
        None => "no leader",
    };
    format!("{committed}, {fate}")
}

/// Why consumers may not get a value at an offset any more by `date`.
pub fn invisible(
    judge: &Judge,
    log: &Log,
    value: u64,
    offset: Offset,
    date: EventId,
) -> Option<Allowance> {
    let deletion = |date| judge.state.deletion(log.id, date);
    let (Some(copy), Some(partition)) = (log.copies(value, offset).first().copied(), log.partition)
    else {
        // After a failed batch, the next one takes its sequences, and may be acknowledged as its
        // duplicate (`TransactionManager.handleFailedBatch`). That transaction can only abort.
        let is_promised = log.records.get(&value).is_none_or(|record| record.guaranteed.is_some());
        let aborted = || abort_at(judge, log, offset, date).filter(|_| !is_promised);
        return deletion(date)
            .or_else(|| never_appended(judge, log, value, offset))
            .or_else(|| aborted().inspect(|_| Mark::TakenForDuplicate.hit()));
    };
    let takeover = partition.left_behind(&copy.batch, |takeover| takeover.event <= date);
    let takeover = takeover.filter(|_| date < EventId::END || !partition.is_committed(&copy.batch));
    let until = takeover.map_or(date, |takeover| takeover.event.max(copy.event));
    // The first leader whose log began behind the record had to have a reason. Later deletions come
    // too late.
    // Before a leader brought the batch back, its offset may have held another record.
    let brings_back = |it: &&Takeover| it.event <= until && holds(&it.uncommitted, &copy.batch);
    let since = (partition.takeovers.iter().rfind(brings_back))
        .filter(|_| !partition.was_ever_committed(&copy.batch))
        .map_or(copy.event, |takeover| takeover.event);
    let starts = partition.leader_starts.iter();
    let mut behind =
        starts.filter(|start| offset < start.offset && (since..=until).contains(&start.event));
    let is_gone = takeover.is_some() || behind.clone().next().is_some();
    let until = behind.find(|start| !start.is_deposed).map_or(until, |start| start.event);
    let removed = expiry(judge, log, value, offset, copy, until)
        .filter(|_| is_gone)
        .or_else(|| compaction(judge, log, value, offset, copy, until));
    let was_deleted = || {
        let search = judge.state.removal(log.id, Cause::Expired, until);
        search.since(copy.event).covering(offset).find().is_some()
    };
    match takeover {
        // A loss cannot excuse a deletion that an earlier leader had already made a fact.
        Some(takeover) if until < takeover.event && was_deleted() => removed,
        Some(takeover) => removed.or_else(|| loss(judge, log, value, offset, copy, takeover)),
        None => aborted(judge, log, value, copy, date).or(removed).or_else(|| deletion(until)),
    }
}

/// Why two places that clients have seen were never in one log. Each is a value with its offset.
pub fn in_different_logs(
    judge: &Judge,
    log: &Log,
    one: (u64, Offset),
    other: (u64, Offset),
) -> Option<Allowance> {
    let (ones, others) = (log.copies(one.0, one.1), log.copies(other.0, other.1));
    let both_acknowledged = match (acknowledgement(log, one), acknowledgement(log, other)) {
        (Some(first), Some(second)) => Some(first.max(second)),
        _ => None,
    };

    let lacked_by = |(value, offset), copy: &Append, other: &Append| {
        let partition = log.partition?;
        // A batch that was never committed lay only in the logs of leaders that were replaced.
        let epoch = if partition.was_ever_committed(&copy.batch) {
            other.batch.leader_epoch
        } else {
            partition.leader_epoch
        };

        // A deposed leader that is elected again commits what it has appended in its old epoch.
        // That explains nothing if both places had been acknowledged before this election.
        let is_in_time = |it: &Takeover| {
            let is_too_late = both_acknowledged.is_some_and(|event| event < it.event);
            it.epoch <= epoch || (holds(&it.uncommitted, &other.batch) && !is_too_late)
        };
        let takeover = partition.left_behind(&copy.batch, is_in_time)?;
        Mark::OldEpochCommittedLater.hit_if(takeover.epoch > epoch);
        let until = takeover.event.max(copy.event);
        loss(judge, log, value, offset, copy, takeover)
            .or_else(|| expiry(judge, log, value, offset, copy, until))
            .or_else(|| compaction(judge, log, value, offset, copy, until))
    };
    let mut pairs =
        ones.iter().flat_map(|first| others.iter().map(move |second| (*first, *second)));
    let deletion = || judge.state.deletion(log.id, ones.first()?.event.max(others.first()?.event));
    pairs
        .find_map(|(first, second)| {
            lacked_by(one, first, second).or_else(|| lacked_by(other, second, first))
        })
        .or_else(deletion)
}

/// When the producer of a value learned that it is at this offset, if it did.
fn acknowledgement(log: &Log, (value, offset): (u64, Offset)) -> Option<EventId> {
    let (acknowledged_offset, event) = log.records.get(&value)?.acknowledged?;
    if acknowledged_offset == offset { Some(event) } else { None }
}

/// Why a new leader may lack a copy. Without acks=all, a record that was never committed may go
/// when another broker leads.
fn loss(
    judge: &Judge,
    log: &Log,
    value: u64,
    offset: Offset,
    copy: &Append,
    takeover: &Takeover,
) -> Option<Allowance> {
    let (partition, record) = (log.partition?, log.records.get(&value)?);
    let search = || {
        judge
            .state
            .ledger
            .search(takeover.event, Durability, Subject::Records(log.id))
            .covering(offset)
    };
    if holds(&takeover.dropped, &copy.batch) {
        return search().find();
    }
    let deposed = partition.superseded_at(copy.batch.leader_epoch)?;
    let waits_for_all = record
        .sends
        .iter()
        .any(|send| judge.state.settings.is(send.client, |of| of.acks == Some(Acks::All)));
    let is_promised = waits_for_all && record.acknowledged.is_some_and(|(at, _)| at == offset);
    let mut earlier =
        partition.takeovers.iter().take_while(|earlier| earlier.event < takeover.event);
    let was_committed = earlier.any(|earlier| holds(&earlier.dropped, &copy.batch));
    let moved = || {
        let replaced = Subject::Replica(log.id, copy.broker);
        let search = judge
            .state
            .ledger
            .search(takeover.event, Durability, replaced)
            .by(Cause::LeadershipMoved)
            .since(deposed);
        search.find().filter(|_| !is_promised && !was_committed)
    };
    // A leader from outside the ISR has confirmed no offset to its predecessor.
    search()
        .by(Cause::UncleanElection)
        .overlapping(ALL_OFFSETS)
        .since(deposed)
        .find()
        .or_else(moved)
        .or_else(|| search().since(deposed).find())
}

/// The deletion of a record that was old enough, or that somebody asked for.
fn expiry(
    judge: &Judge,
    log: &Log,
    value: u64,
    offset: Offset,
    copy: &Append,
    until: EventId,
) -> Option<Allowance> {
    let (state, partition, send) = (judge.state, log.partition?, judge.first_send(log, value)?);
    // The timestamp comes from the producer's clock, or with LogAppendTime from the leader's.
    let of_producer = state.clocks.behind(&send.client, send.at..=copy.at)
        + judge.age_when_sent(send.client, value)?;
    let is_stamped = state.settings.topic(log.id).is_some_and(|topic| topic.has_log_append_time);
    let of_leader = state.clocks.behind(&machine_of(copy.broker), copy.at..=copy.at);
    let behind = if is_stamped { of_leader.max(of_producer) } else { of_producer };
    let search = judge.state.removal(log.id, Cause::Expired, until).since(copy.event);
    // A replica whose log had diverged has deleted another record at this offset.
    let took_another = |broker, by: EventId| {
        let mut deleted = partition.replica(broker).into_iter().flat_map(|it| &it.deleted);
        let own = deleted.rfind(|it| it.event <= by && it.offsets.contains(&offset));
        own.is_some_and(|it| it.leader_epoch != copy.batch.leader_epoch)
    };
    search.covering(offset).find_by(|expiry: &Suspension| {
        let began = expiry.began;
        partition.expiries.get(&began.event).is_some_and(|&(broker, age)| {
            began.at.since(send.at) + behind >= age && !took_another(broker, began.event)
        })
    })
}

/// The compaction of a tombstone, or of a record after a committed successor with its key had been
/// appended.
fn compaction(
    judge: &Judge,
    log: &Log,
    value: u64,
    offset: Offset,
    copy: &Append,
    until: EventId,
) -> Option<Allowance> {
    let record = log.records.get(&value).filter(|_| {
        log.partition.is_some_and(|of| of.compacted.contains_key(&copy.batch.base_offset))
    })?;
    let superseded = || {
        let of_key =
            log.successors.get_or_init(|| successors(judge, log)).get(&Name::of(record.key?))?;
        of_key.get(of_key.partition_point(|(at, _)| *at <= offset)).map(|(_, appended)| *appended)
    };
    let since = if record.is_tombstone { copy.event } else { superseded()?.max(copy.event) };
    let search = judge.state.removal(log.id, Cause::Compacted, until).since(since);
    search.covering(offset).find_by(|compaction| since <= compaction.began.event)
}

/// For each key, the offsets of its records that were committed and not aborted. Each offset comes
/// with the earliest append at or beyond it.
fn successors(judge: &Judge, log: &Log) -> FxHashMap<Name, Vec<(Offset, EventId)>> {
    // A transaction is aborted after all if its commit marker is lost, and the cleaner may have
    // relied on that marker.
    let was_marked = |append: &Append| {
        let later = log
            .markers
            .get(&append.producer_id?)?
            .iter()
            .filter(|marker| append.event < marker.event);
        let first = later.min_by_key(|marker| marker.event)?;
        let was_committed = first.is_commit && log.partition?.was_ever_committed(&first.batch);
        Mark::CommitMarkerLost.hit_if(was_committed);
        Some(was_committed)
    };
    let counts = |append: &&Append| {
        log.partition.is_some_and(|of| of.was_ever_committed(&append.batch))
            && (abort(judge, log, append, EventId::END).is_none()
                || was_marked(append) == Some(true))
    };
    let mut by_key: FxHashMap<Name, Vec<(Offset, EventId)>> = FxHashMap::default();
    for (value, offset, append) in
        log.all_copies().into_iter().filter(|(.., append)| counts(append))
    {
        if let Some(key) = log.records[&value].key {
            by_key.entry(Name::of(key)).or_default().push((offset, append.event));
        }
    }
    #[allow(clippy::iter_over_hash_type, reason = "each key is sorted by itself")]
    for copies in by_key.values_mut() {
        copies.sort_unstable();
        for at in (1..copies.len()).rev() {
            copies[at - 1].1 = copies[at - 1].1.min(copies[at].1);
        }
    }
    by_key
}

/// Why the transaction of a record may have been aborted. Its application was not told that it was
/// committed, or something allows that it was told wrongly.
pub fn aborted(
    judge: &Judge,
    log: &Log,
    value: u64,
    copy: &Append,
    date: EventId,
) -> Option<Allowance> {
    let marker = abort(judge, log, copy, date)?;
    let record = log.records.get(&value)?;
    let is_promised = record
        .guaranteed
        .is_some_and(|offset| (copy.batch.base_offset..=copy.batch.last_offset).contains(&offset));
    if is_promised { judge.suspension(Atomicity, log, value, date) } else { Some(marker) }
}

/// The marker that has aborted the committed record at an offset by `date`.
fn abort_at(judge: &Judge, log: &Log, offset: Offset, date: EventId) -> Option<Allowance> {
    let partition = log.partition?;
    let mut committed =
        log.appends_at(offset).into_iter().filter(|append| partition.is_committed(&append.batch));
    committed.find_map(|append| abort(judge, log, append, date))
}

/// The committed marker that has aborted a batch by `date`. A marker that was lost later counts
/// too.
fn abort(judge: &Judge, log: &Log, append: &Append, date: EventId) -> Option<Allowance> {
    let (partition, producer) = (log.partition?, append.producer_id?);
    let markers = log.markers.get(&producer)?;
    let later = &markers
        [markers.partition_point(|marker| marker.batch.base_offset <= append.batch.last_offset)..];
    // After a loss, the markers of later transactions may get offsets in between.
    let is_in_log = |Marker { batch, event, .. }: &Marker| {
        let is_not_lost_yet = || {
            let loss = partition.takeovers.iter().find(|takeover| holds(&takeover.dropped, batch));
            loss.is_some_and(|loss| date < loss.event)
        };
        *event <= date && (partition.is_committed(batch) || is_not_lost_yet())
    };
    let lasting = later.iter().position(is_in_log).map_or(later.len(), |at| at + 1);
    let mut aborts = later[..lasting]
        .iter()
        .filter(|marker| !marker.is_commit && partition.was_ever_committed(&marker.batch));
    let search = || {
        judge
            .ledger
            .search(date, Atomicity, Subject::Transactions(log.id, producer))
            .since(append.event)
    };
    aborts.find_map(|marker| search().covering(marker.batch.base_offset).find())
}

/// Why a leader may have acknowledged a new batch as the duplicate of another. Its producer used
/// the sequences of an aborted batch again, or its coordinator had lost records and gave it an old
/// epoch again.
pub fn never_appended(judge: &Judge, log: &Log, value: u64, offset: Offset) -> Option<Allowance> {
    let (state, record) =
        (judge.state, log.records.get(&value).filter(|_| log.copies(value, offset).is_empty())?);
    let (_, date) = record.acknowledged?;
    record.sends.iter().find_map(|send| {
        let reused = state
            .ledger
            .search(date, Order, Subject::Client(send.client))
            .by(Cause::SequenceNotReset)
            .find();
        let id = state.settings.clients.get(&send.client)?.transactional_id.as_deref()?;
        let coordinator = Subject::Offsets(state.coordinator_log(TRANSACTION_TOPIC, id)?.id);
        let lost = || state.ledger.search(date, Order, coordinator).since(EventId::FIRST).find();
        reused.filter(|_| judge.is_aborted(&log.id.name, offset)).or_else(lost)
    })
}
