//! Stores the routine events of a large run in a few bytes each.
//!
//! Such events differ mostly in their offsets and values. An event without these numbers is a
//! pattern, and each pattern is stored once.

use faultline_protocol::observe::{BatchInfo, LogEvent, Observation, ReplicaEvent, ResponseEvent};
use faultline_protocol::{LeaderEpoch, Offset};
use faultline_trace::{Because, MemberEvent, TraceEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use indexmap::{IndexMap, IndexSet};
use itertools::Itertools as _;
use rustc_hash::FxBuildHasher;
use smallvec::SmallVec;

use crate::retention::{EventFilter, Routine};

#[derive(Default)]
pub(crate) struct PackedEvents {
    patterns: IndexSet<Pattern, FxBuildHasher>,
    /// By partition and by kind.
    streams: IndexMap<(Name, Routine), Stream, FxBuildHasher>,
}

#[derive(PartialEq, Hash)]
struct Pattern(TraceEvent);

impl Eq for Pattern {}

/// The events of one partition. Each is its distance from the previous one in events and in time,
/// its pattern, and the differences between its numbers.
#[derive(Default)]
struct Stream {
    bytes: Vec<u8>,
    events: usize,
    last_number: usize,
    last_nanos: i64,
}

impl PackedEvents {
    pub fn push(&mut self, partition: Name, number: usize, event: &TraceEvent) {
        let mut pattern = TraceEvent { at: Time::ZERO, ..event.clone() };
        let mut numbers = SmallVec::<i64, 16>::new();
        swap_numbers(&mut pattern, &mut |number| {
            numbers.push(number);
            0
        });
        let (pattern, _) = self.patterns.insert_full(Pattern(pattern));

        let stream = self.streams.entry((partition, Routine::of(&event.what))).or_default();
        let nanos = event.at.as_nanos() as i64;
        write((number - stream.last_number) as i64, &mut stream.bytes);
        write(nanos.wrapping_sub(stream.last_nanos), &mut stream.bytes);
        write(pattern as i64, &mut stream.bytes);
        stream.events += 1;
        stream.last_number = number;
        stream.last_nanos = nanos;

        let mut previous = 0;
        for number in numbers {
            write(number.wrapping_sub(previous), &mut stream.bytes);
            previous = number;
        }
    }

    /// The events of a subject, in the order of their numbers.
    pub fn events(&self, subject: &EventFilter) -> impl Iterator<Item = (usize, TraceEvent)> {
        let wanted = self.streams.iter().filter(|((name, kind), _)| subject.has(*name, *kind));
        let streams = wanted.map(|(_, stream)| self.unpack(stream));
        streams.kmerge_by(|(number, _), (other, _)| number < other)
    }

    pub fn bytes(&self) -> usize {
        let of_streams: usize = self.streams.values().map(|stream| stream.bytes.len()).sum();
        of_streams + self.patterns.len() * size_of::<Pattern>()
    }

    fn unpack(&self, stream: &Stream) -> impl Iterator<Item = (usize, TraceEvent)> {
        let mut bytes = &stream.bytes[..];
        let mut number = 0;
        let mut nanos = 0_i64;
        (0..stream.events).map(move |_| {
            number += read(&mut bytes) as usize;
            nanos = nanos.wrapping_add(read(&mut bytes));
            let mut event = self.patterns[read(&mut bytes) as usize].0.clone();
            event.at = Time::from_nanos(nanos as u64);

            let mut previous = 0_i64;
            swap_numbers(&mut event, &mut |_| {
                previous = previous.wrapping_add(read(&mut bytes));
                previous
            });
            (number, event)
        })
    }
}

/// Replaces each number of an event with what `swap` returns for it, which serves both to pack and
/// to unpack. A field that is not named here stays in the pattern, so it is never lost.
fn swap_numbers(event: &mut TraceEvent, swap: &mut impl FnMut(i64) -> i64) {
    if let Some(Because::Event(cause)) = &mut event.because {
        *cause = swap((*cause).into()) as u32;
    }

    match &mut event.what {
        TraceKind::Observed(observation) => swap_observed(observation, swap),
        TraceKind::Committed { offset, .. } => *offset = swap(*offset),
        TraceKind::Sent { value, .. } | TraceKind::Unknown { value, .. } => {
            *value = swap(*value as i64) as u64;
        }
        TraceKind::Acked { value, offset, .. } => {
            *value = swap(*value as i64) as u64;
            *offset = offset.map(swap);
        }
        TraceKind::Processed { offset, value, .. }
        | TraceKind::Member(MemberEvent::Received { offset, value, .. }) => {
            *offset = swap(*offset);
            *value = value.map(|value| swap(value as i64) as u64);
        }
        TraceKind::BatchSent { crc, values, .. } => {
            let length = swap(values.len() as i64) as usize;
            swap_list(values, length, 0, |value| *value = swap(*value as i64) as u64);
            *crc = swap((*crc).into()) as u32;
        }
        _ => {}
    }
}

fn swap_observed(observation: &mut Observation, swap: &mut impl FnMut(i64) -> i64) {
    const BLANK: BatchInfo = BatchInfo {
        base_offset: Offset::ZERO,
        last_offset: Offset::ZERO,
        leader_epoch: LeaderEpoch(0),
        crc: 0,
    };

    match observation {
        Observation::Log(_, LogEvent::Appended { batches, sequences, .. }) => {
            if let Some(sequences) = sequences {
                sequences.producer_epoch = swap(sequences.producer_epoch.into()) as i16;
                sequences.first = swap(sequences.first.into()) as i32;
                sequences.last = swap(sequences.last.into()) as i32;
            }

            let length = swap(batches.len() as i64) as usize;
            swap_list(batches, length, BLANK, |batch| {
                batch.leader_epoch.0 = swap(batch.leader_epoch.0.into()) as i32;
                batch.base_offset.0 = swap(batch.base_offset.0);
                batch.last_offset.0 = swap(batch.last_offset.0);
                batch.crc = swap(batch.crc.into()) as u32;
            });
        }
        Observation::Log(_, LogEvent::Flushed { offset })
        | Observation::Replica(_, ReplicaEvent::HighWatermark { offset, .. }) => {
            offset.0 = swap(offset.0);
        }
        Observation::Response(
            _,
            ResponseEvent::Acknowledged { base_offset: from, last_offset: to, .. }
            | ResponseEvent::Served { from, to },
        ) => {
            from.0 = swap(from.0);
            to.0 = swap(to.0);
        }
        _ => {}
    }
}

/// Swaps each item of a list, and gives the list a new length. Packing sees the items and leaves
/// the list empty. Unpacking starts with that empty list, and fills `length` blank items.
fn swap_list<T: Clone, const N: usize>(
    list: &mut SmallVec<T, N>,
    length: usize,
    blank: T,
    mut swap_item: impl FnMut(&mut T),
) {
    list.resize(length.max(list.len()), blank);
    for item in &mut *list {
        swap_item(item);
    }
    list.truncate(length);
    list.shrink_to_fit();
}

/// Appends a zigzag varint.
fn write(number: i64, bytes: &mut Vec<u8>) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

/// Takes a zigzag varint from the front.
fn read(bytes: &mut &[u8]) -> i64 {
    let mut zigzag = 0;
    let mut shift = 0;
    loop {
        let byte = bytes[0];
        *bytes = &bytes[1..];
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
        }
        shift += 7;
    }
}
