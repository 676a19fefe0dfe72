//! Finds the records that a group processed in a different order from the one in which they were
//! sent.

use std::collections::hash_map::Entry;

use faultline_protocol::topic_of;
use faultline_trace::history::{EventType, Function, History, SentRecord};
use faultline_world::name::Name;
use rustc_hash::FxHashMap;

use crate::Timeline;
use crate::deliveries::Delivery;

/// The place of a send among all sends: the time of its wish in nanoseconds, and then its number in
/// the history.
type Turn = (u64, u64);

/// A record that a group processed after a later one of the same producer.
pub struct Overtaken {
    pub group: Name,
    pub partition: Name,
    /// The event at which it was processed, as an index into the trace.
    pub at: usize,
    /// The event at which the later record was processed.
    pub newer_at: usize,
}

/// The records that were first processed after a later one, in the order of processing. A record is
/// later if the same producer sent it later, or if it has the same key and was sent after the other
/// one was acknowledged.
#[derive(Default)]
pub struct Reordered {
    /// The later record has the same key.
    pub out_of_order: Vec<Overtaken>,
    /// The later records have other keys or none. Kafka promises no order if they are in other
    /// partitions.
    pub overtaken: Vec<Overtaken>,
}

/// The send of one record.
#[derive(Clone, Copy)]
struct Send<'a> {
    key: Option<&'a str>,
    /// The first process of its client. In a transaction, the process that sent it.
    producer: i64,
    turn: Turn,
    /// The turn of the first send after its acknowledgement.
    after_ack: Turn,
}

/// The event at which a group processed the record that was sent in this turn.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Processing {
    turn: Turn,
    at: usize,
}

impl Reordered {
    /// `history` has the keys of the records.
    pub fn of(timeline: &Timeline, history: &History) -> Reordered {
        let sends = sends(timeline, history);
        let turns = sends.values().map(|send| send.turn.1 as usize + 1).max().unwrap_or(0);

        // These have the processed record that was sent last. In the first, the key `None` stands
        // for all records of a producer.
        let mut by_producer = FxHashMap::default();
        let mut by_topic = FxHashMap::default();
        let mut processed: FxHashMap<Name, Vec<bool>> = FxHashMap::default();

        let mut reordered = Reordered::default();
        for &Delivery { at, group, ref partition, value, .. } in timeline.deliveries() {
            let (Some(group), Some(value)) = (group, value) else { continue };
            let Some(&send) = sends.get(&(*partition, value)) else { continue };
            let own = Processing { turn: send.turn, at: at.event };

            let mut newer_of_key = None;
            if let Some(key) = send.key {
                let of_producer =
                    keep_newest(by_producer.entry((group, send.key, send.producer)), own);
                let of_topic = keep_newest(by_topic.entry((group, topic_of(partition), key)), own);
                if of_producer.turn > send.turn {
                    newer_of_key = Some(of_producer);
                } else if of_topic.turn >= send.after_ack {
                    newer_of_key = Some(of_topic);
                }
            }
            let newest = keep_newest(by_producer.entry((group, None, send.producer)), own);

            let (_, number) = send.turn;
            let of_group = processed.entry(group).or_insert_with(|| vec![false; turns]);
            let was_processed = std::mem::replace(&mut of_group[number as usize], true);
            if was_processed {
                continue;
            }

            let (list, newer) = match newer_of_key {
                Some(newer) => (&mut reordered.out_of_order, newer),
                None if newest.turn > send.turn => (&mut reordered.overtaken, newest),
                None => continue,
            };
            list.push(Overtaken { group, partition: *partition, at: own.at, newer_at: newer.at });
        }
        reordered
    }
}

/// Stores a processing unless the entry has one of a later send, and returns the one that stays.
fn keep_newest<K>(entry: Entry<'_, K, Processing>, processing: Processing) -> Processing {
    let newest = entry.or_insert(processing);
    *newest = processing.max(*newest);
    *newest
}

/// The send of each record, by its partition and value.
fn sends<'a>(timeline: &Timeline, history: &'a History) -> FxHashMap<(Name, u64), Send<'a>> {
    // A producer continues as a new process after an unknown outcome, so its first one names it.
    let mut first_processes = FxHashMap::default();
    let mut producers = FxHashMap::default();
    for (&process, &client) in &timeline.clients {
        let first = *first_processes.entry(client).or_insert(process);
        producers.insert(process, first);
    }

    let mut sends: FxHashMap<_, Send<'_>> = FxHashMap::default();
    let mut next = 0;
    for (event, SentRecord { key: partition, value, record_key, .. }) in history.sends() {
        let Some(value) = value.as_u64() else { continue };
        if event.kind == EventType::Ok
            && let Some(send) = sends.get_mut(&(partition, value))
        {
            send.after_ack = send.after_ack.min((event.time, next));
        }
        if event.kind != EventType::Invoke {
            continue;
        }

        let mut send = Send {
            key: record_key,
            producer: event.process,
            turn: (event.time, next),
            after_ack: (u64::MAX, 0),
        };
        if event.f == Function::Send
            && let Some(&producer) = producers.get(&event.process)
        {
            // A resend keeps the turn of the first send.
            if sends.contains_key(&(partition, value)) {
                continue;
            }
            send.producer = producer;

            // The history has a send only when it gets a partition, which can be after newer ones.
            if let Some(sent) = timeline.record(partition, value).and_then(|record| record.sent) {
                send.turn = (sent.wanted_at.as_nanos(), next);
            }
        }
        sends.insert((partition, value), send);
        next += 1;
    }
    sends
}
