//! The part of a run that the player shows: one partition, some of its records, and every visible
//! change.
//!
//! Only changes are kept, so a scene is small however long its run was. The page applies them from
//! the beginning up to any moment.

mod builder;
mod cast;
mod fates;
mod groups;
mod metadata;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use faultline_protocol::observe::{LogEvent, Observation, TransactionEvent};
use faultline_protocol::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use faultline_trace::history::History;
use faultline_trace::{OperationError, Trace, TraceKind, TransactionCall};
use faultline_world::Time;
use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use serde::Serialize;
use smallvec::SmallVec;

use self::builder::SceneBuilder;
pub use self::cast::{Cast, Departure, Message};
pub use self::groups::{GroupView, MarkedHarm, Track};
use crate::Timeline;
use crate::groups::GroupRecord;
use crate::logs::Removal;

/// Offsets that fit into a row beside each other on a laptop.
const OFFSETS: i64 = 20;
/// A partition with at most this many records is shown whole.
const OFFSETS_MAX: i64 = 24;
/// The number of offsets that are shown before the one in focus.
const BEFORE: i64 = 5;
/// The most records that are shown although no log ever had them.
const NEVER_APPENDED_MAX: usize = 24;

/// The part of a run to show.
#[derive(Clone, Debug)]
pub struct Focus {
    pub partition: TopicPartition,
    /// The record that the explanation is about.
    pub offset: Option<Offset>,
    /// Otherwise the end of the leader's log at this time decides which records are shown.
    pub at: Time,
}

/// One partition of one run, between two offsets.
#[derive(Clone, Debug, Serialize)]
pub struct Scene {
    pub topic: String,
    pub partition: String,
    /// The first offset that is shown, and the one after the last.
    pub from: Offset,
    pub to: Offset,
    /// The highest log end offset of the whole run.
    pub log_end: Offset,
    /// Every broker that ever was a replica.
    pub brokers: Vec<BrokerId>,
    /// If the scene is a whole topic: the partition of each broker. See [`Scene::of_topic`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<String>,
    /// The key of each record that has one. See [`Scene::add_keys`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub keys: BTreeMap<u64, String>,
    /// Those of these records that delete their key.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub tombstones: BTreeSet<u64>,
    /// The details of its log that a lesson shows, such as `segments`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    /// The consumers that read some of these records.
    pub readers: Vec<Reader>,
    /// The groups that read the topic. See [`Scene::add_groups`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupView>,
    /// See [`Scene::add_decisions`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub decisions: Vec<metadata::Decision>,
    /// The changes in order, each with its time in microseconds since the workloads began.
    pub changes: Vec<(u64, Change)>,
    /// The end of the run, in microseconds.
    pub end: u64,
    #[serde(skip)]
    pub cast: Cast,
}

#[derive(Clone, Debug, Serialize)]
pub struct Reader {
    pub name: String,
    pub group: Option<String>,
    /// The broker whose partition it reads, if the scene is a whole topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker: Option<BrokerId>,
}

/// A text that stands below the records from one offset up to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Span {
    pub from: Offset,
    pub to: Offset,
    pub text: String,
}

/// The content of a log's files, by the name of its row in the picture.
pub type Spans = BTreeMap<&'static str, Vec<Span>>;

/// A visible change. A record is named by its value, which is its number within the partition. The
/// fields are serialised by position to keep pages small, and `FIELDS` in `js/data.js` names them.
///
/// Every offset is the real one. A high watermark, or a similar position, is recorded whenever it
/// moves among the offsets of the scene, enters them or leaves them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    /// This client sent the record. The four outcomes below also name their client, because another
    /// member of a group may have sent the same record meanwhile.
    Sent(u64, Name),
    Acked(u64, Name),
    /// The producer has acks=0, so it expects no response.
    NoAck(u64, Name),
    /// The send failed with this error.
    Failed(u64, Name, OperationError),
    /// The send ended with this error, and its outcome is unknown.
    Unknown(u64, Name, OperationError),
    /// The broker's log has these values from this offset on, written in this epoch. An unknown
    /// value is -1.
    Has(BrokerId, Offset, LeaderEpoch, Vec<i64>),
    /// The broker's log no longer has the records from the first offset up to the second.
    Gone(BrokerId, Offset, Offset, Removal, Beyond),
    /// No broker has the record any more.
    Lost(u64, Removal),
    /// A lost record was written again.
    Back(u64),
    /// The record has left a producer with acks=0, and no leader ever appends it.
    Unwritten(u64),
    /// The broker's view of the high watermark.
    Hw(BrokerId, Offset),
    /// The records below this offset are on the broker's disk.
    Disk(BrokerId, Offset),
    /// The controller's view: the leader (-1 for none), the leader epoch, the ISR and the ELR.
    Roles(BrokerId, LeaderEpoch, Vec<BrokerId>, Vec<BrokerId>),
    /// The reason for which the leader of the next [`Change::Roles`] could be elected.
    Chosen(Eligibility),
    /// The broker believes that it leads in this epoch.
    Leads(BrokerId, LeaderEpoch),
    Follows(BrokerId, BrokerId),
    Up(BrokerId),
    /// The broker stopped. The flag is set if it lost power.
    Down(BrokerId, bool),
    /// Fault number `.0` of the schedule began to hit these brokers.
    Fault(usize, Vec<BrokerId>),
    Healed(usize),
    /// Reader number `.0` read, or processed, these values from this offset on.
    Read(usize, Offset, Vec<i64>),
    /// The reader has moved past the record at this offset, which its group never processes.
    Skipped(usize, Offset, i64),
    /// The reader's group continues here.
    Commit(usize, Offset),
    /// These records were written in a transaction that is open.
    Open(Vec<u64>),
    /// The marker at this offset, written in this epoch, committed (`true`) or aborted the
    /// transaction of these records.
    Ended(Offset, LeaderEpoch, bool, Vec<u64>),
    /// The leader's last stable offset: `isolation.level=read_committed` reads up to there.
    Stable(Offset),
    /// The files of the only replica have this content.
    Files(Spans),
    /// A machine that is no broker stopped. The flag is set if it lost power.
    Halted(String, bool),
    Restarted(String),
    /// This one of several controllers became the active one.
    Elected(String),
    /// This controller still runs, but is no longer active.
    Deposed(String),
    /// The mirror's target has the record. Its offset on the source is known if the mirror saw the
    /// acknowledgement.
    Mirrored(u64, Option<Offset>),
    /// The clients move to the mirror's target. The empty field gives it the form of the other
    /// changes in JSON.
    FailedOver(()),
    /// After the failover, the target lacks the record.
    Missing(u64),
    /// The target acknowledged the record to a producer that had moved there.
    Redirected(u64),
    /// This consumer processed the record on the target.
    ReadThere(String, u64),
    /// This member of a group now has these partitions of the topic.
    Owns(Name, Vec<Name>),
}

/// Why a broker could become the leader (`PartitionChangeBuilder.electAnyLeader`). `words.*.json`
/// of the player has a text under each name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Eligibility {
    WasInSync,
    WasEligible,
    WasLast,
    /// The election was unclean.
    WasBehind,
}

/// The sides on which a removal continues beyond the offsets of the scene.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Beyond {
    Neither,
    Earlier,
    Later,
    Both,
}

impl Change {
    /// The index of the reader whose change it is.
    fn reader_mut(&mut self) -> Option<&mut usize> {
        match self {
            Change::Read(reader, ..) | Change::Skipped(reader, ..) | Change::Commit(reader, _) => {
                Some(reader)
            }
            _ => None,
        }
    }

    /// Takes over a change of the next offsets in the same log, and returns whether it was one.
    fn absorb(&mut self, next: &Change) -> bool {
        match (self, next) {
            (Change::Has(broker, from, epoch, values), Change::Has(of, at, written_in, more))
                if (*broker, *from + values.len() as i64, *epoch) == (*of, *at, *written_in) =>
            {
                values.extend(more)
            }
            (Change::Gone(broker, _, to, how, _), Change::Gone(of, from, until, why, _))
                if (*broker, *to, *how) == (*of, *from, *why) =>
            {
                *to = *until
            }
            _ => return false,
        }
        true
    }
}

/// The run that a scene shows.
pub struct Source<'a> {
    /// The events of the partition, and those that are not routine.
    pub trace: &'a Trace,
    pub timeline: &'a Timeline,
    pub history: &'a History,
    /// The start of the workloads, and the end of the run.
    pub period: Range<Time>,
}

impl Scene {
    /// `readers` are all consumers of the run, and `skipped` has all records that groups skipped.
    pub fn of(
        run: &Source<'_>,
        readers: Vec<Reader>,
        skipped: Vec<GroupRecord>,
        focus: &Focus,
    ) -> Scene {
        let (from, to, log_end) = offsets(run.trace, focus);
        let mut builder = SceneBuilder::new(run, &focus.partition, from, to);
        builder.wanted = wanted(run.trace, &focus.partition, &builder.values, from, to);
        builder.readers = readers;
        builder.cast.skipped = skipped;

        let mut of_copies = builder.changes_of_copies().into_iter().peekable();
        for (number, event) in run.trace.numbered() {
            builder.step(event);
            while let Some((at, change)) = of_copies.next_if(|(at, _)| at.event <= number) {
                builder.record_copies(at.at, change);
            }
            builder.settle(event);
        }

        builder.record_polls(run.history);
        builder.record_skipped();
        builder.record_unwritten();
        builder.record_cast();
        builder.record_quorum();
        builder.record_mirror(to >= log_end);
        builder.finish(log_end)
    }

    /// Joins the scenes of a topic's partitions, and leaves out replication. Returns `None` unless
    /// each partition has one replica on a broker of its own, because a broker has one row.
    pub fn of_topic(scenes: &[Scene], history: &History) -> Option<Scene> {
        let mut topic = Scene {
            brokers: Vec::new(),
            readers: Vec::new(),
            changes: Vec::new(),
            ..scenes.first()?.clone()
        };
        topic.cast.departures.clear();

        for scene in scenes {
            let [broker] = scene.brokers[..] else { return None };
            if topic.brokers.contains(&broker) {
                return None;
            }

            for (at, mut change) in scene.changes.iter().cloned() {
                if matches!(
                    change,
                    Change::Roles(..) | Change::Chosen(_) | Change::Hw(..) | Change::Disk(..)
                ) {
                    continue;
                }
                if let Some(reader) = change.reader_mut() {
                    *reader += topic.readers.len();
                }
                topic.changes.push((at, change));
            }

            topic.to = topic.to.max(scene.to);
            topic.log_end = topic.log_end.max(scene.log_end);
            topic.cast.join(&scene.cast);
            topic.brokers.push(broker);
            topic.partitions.push(scene.partition.clone());
            topic.readers.extend(
                scene.readers.iter().map(|of| Reader { broker: Some(broker), ..of.clone() }),
            );
        }

        topic.add_keys(history);
        topic.changes.sort_by_key(|(at, _)| *at);
        Some(topic)
    }

    /// Adds the keys of all records of the run, which must therefore be as small as a lesson.
    pub fn add_keys(&mut self, history: &History) {
        for (_, sent) in history.sends() {
            let Some(value) = sent.value.as_u64() else { continue };
            let Some(key) = sent.record_key else { continue };

            self.keys.insert(value, key.to_owned());
            if sent.tombstone {
                self.tombstones.insert(value);
            }
        }
    }
}

/// Returns the range of offsets to show, and the highest log end offset.
fn offsets(trace: &Trace, focus: &Focus) -> (Offset, Offset, Offset) {
    let mut end = 0;
    let mut end_then = 0;
    for event in trace {
        if let TraceKind::Observed(Observation::Log(
            partition,
            LogEvent::Appended { batches, as_leader, .. },
        )) = &event.what
            && *partition == focus.partition
            && let Some(last) = batches.last()
        {
            end = end.max(last.last_offset.0 + 1);
            if *as_leader && event.at <= focus.at {
                end_then = last.last_offset.0 + 1;
            }
        }
    }

    if end <= OFFSETS_MAX {
        return (Offset::ZERO, Offset(end.max(1)), Offset(end));
    }
    let from = match focus.offset {
        Some(offset) => offset.0 - BEFORE,
        None => end_then - OFFSETS / 2,
    };
    let from = from.clamp(0, end - OFFSETS);
    (Offset(from), Offset(from + OFFSETS), Offset(end))
}

/// The values of every batch of a partition, by its CRC.
type Values = FxHashMap<u32, SmallVec<u64, 2>>;

fn values(trace: &Trace, wanted: &TopicPartition) -> Values {
    let mut by_crc = Values::default();
    // Transactional producers do not trace their batches. A log has their records in the order of
    // the sends.
    let mut ids: FxHashMap<i64, &str> = FxHashMap::default();
    let mut unwritten: BTreeMap<&str, (Name, VecDeque<u64>)> = BTreeMap::new();

    for event in trace {
        match &event.what {
            TraceKind::BatchSent { partition, crc, values, .. }
                if *partition == wanted.name && !values.is_empty() =>
            {
                by_crc.insert(*crc, values.clone());
            }
            TraceKind::Transaction { id, call: TransactionCall::Begin } => {
                unwritten.insert(id.as_str(), (event.machine, VecDeque::new()));
            }
            TraceKind::Sent { partition, value } if *partition == wanted.name => {
                let own = unwritten.values_mut().find(|(machine, _)| *machine == event.machine);
                if let Some((_, values)) = own {
                    values.push_back(*value);
                }
            }
            TraceKind::Observed(Observation::Transaction(
                id,
                TransactionEvent::Initialized { producer_id, .. }
                | TransactionEvent::Added { producer_id, .. },
            )) => {
                ids.insert(*producer_id, id);
            }
            TraceKind::Observed(Observation::Log(
                partition,
                LogEvent::Appended { as_leader: true, batches, sequences: Some(sequences), .. },
            )) if partition == wanted => {
                let id = ids.get(&sequences.producer_id);
                let Some((_, values)) = id.and_then(|id| unwritten.get_mut(id)) else { continue };
                for batch in batches {
                    let count = (batch.last_offset.0 - batch.base_offset.0 + 1) as usize;
                    by_crc.insert(batch.crc, values.drain(..count.min(values.len())).collect());
                }
            }
            _ => {}
        }
    }
    by_crc
}

/// Selects the records to follow: those that some log had between the offsets, and those that were
/// sent right after them and never arrived.
fn wanted(
    trace: &Trace,
    wanted: &TopicPartition,
    values: &Values,
    from: Offset,
    to: Offset,
) -> BTreeSet<u64> {
    let mut appended = Vec::new();
    let mut shown = BTreeSet::new();
    for event in trace {
        if let TraceKind::Observed(Observation::Log(
            partition,
            LogEvent::Appended { batches, as_leader: true, .. },
        )) = &event.what
            && partition == wanted
        {
            for batch in batches {
                for (value, offset) in
                    values.get(&batch.crc).into_iter().flatten().zip(batch.base_offset.0..)
                {
                    appended.push(*value);
                    if (from.0..to.0).contains(&offset) {
                        shown.insert(*value);
                    }
                }
            }
        }
    }

    let sent = trace.iter().filter_map(|event| match &event.what {
        TraceKind::Sent { partition, value } if *partition == wanted.name => Some(*value),
        _ => None,
    });
    appended.sort_unstable();
    let is_next = |value: &u64| {
        let at = appended.partition_point(|other| other < value);
        let before = at.checked_sub(1).map(|before| appended[before]);
        appended.get(at) != Some(value)
            && before.map_or(from == Offset::ZERO, |before| shown.contains(&before))
    };
    let never_appended: Vec<u64> = sent.filter(is_next).take(NEVER_APPENDED_MAX).collect();
    shown.extend(never_appended);
    shown
}
