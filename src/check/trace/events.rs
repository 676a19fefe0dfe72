//! The events that a run has kept, and the digests of all its events.

use std::hash::{Hash, Hasher};
use std::ops::{Index, Range};

use crate::TraceEvent;

/// The number of events that one of the [`Trace::digests`] covers.
pub const DIGESTED_EVENTS: usize = 1_000;

/// The events of a run, or some of them. Each has its number among all events, from 0.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Trace {
    events: Vec<TraceEvent>,
    /// `None` while no event has been dropped.
    selection: Option<Selection>,
}

#[derive(Clone, Default, PartialEq, Debug)]
struct Selection {
    /// The number of each kept event.
    numbers: Vec<usize>,
    digests: Digests,
}

impl Trace {
    /// The number of events that have happened, kept or not.
    #[inline]
    pub fn count(&self) -> usize {
        self.selection.as_ref().map_or(self.events.len(), |selection| selection.digests.events)
    }

    /// All events, unless some were dropped.
    pub fn whole(&self) -> Option<&[TraceEvent]> {
        if self.selection.is_none() { Some(&self.events) } else { None }
    }

    /// The kept events. A position in this slice is not the number of an event, unless the trace is
    /// whole.
    #[inline]
    pub fn kept(&self) -> &[TraceEvent] {
        &self.events
    }

    /// The kept events, without their numbers.
    pub fn into_kept(self) -> Vec<TraceEvent> {
        self.events
    }

    pub fn iter(&self) -> std::slice::Iter<'_, TraceEvent> {
        self.events.iter()
    }

    /// The kept events whose numbers are in a range, each with its number.
    pub fn range(
        &self,
        numbers: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (usize, &TraceEvent)> + Clone {
        (self.position(numbers.start)..self.position(numbers.end))
            .map(|at| (self.number(at), &self.events[at]))
    }

    /// The kept events, each with its number.
    pub fn numbered(&self) -> impl DoubleEndedIterator<Item = (usize, &TraceEvent)> + Clone {
        self.range(0..usize::MAX)
    }

    /// The event with this number, if it was kept.
    pub fn get(&self, number: usize) -> Option<&TraceEvent> {
        let position = self.position(number);
        self.events.get(position).filter(|_| self.number(position) == number)
    }

    /// The number of the first kept event that is not `is_before`, as [`slice::partition_point`]
    /// finds it.
    pub fn partition_point(&self, is_before: impl FnMut(&TraceEvent) -> bool) -> usize {
        let position = self.events.partition_point(is_before);
        if position < self.events.len() { self.number(position) } else { self.count() }
    }

    /// Adds the next event, and keeps it.
    #[inline]
    pub fn push(&mut self, event: TraceEvent) {
        if let Some(Selection { numbers, digests }) = &mut self.selection {
            numbers.push(digests.events);
            digests.add(&event);
        }
        self.events.push(event);
    }

    /// Adds the next event only to the count and the digests.
    pub fn skip(&mut self, event: &TraceEvent) {
        self.select().digests.add(event);
    }

    /// Drops the kept events that are not `is_kept`, which gets their numbers too.
    pub fn retain(&mut self, is_kept: impl Fn(usize, &TraceEvent) -> bool) {
        let mut old = std::mem::take(&mut self.select().numbers).into_iter();
        let mut numbers = Vec::new();
        self.events.retain(|event| {
            let number = old.next().expect("each kept event has a number");
            let stays = is_kept(number, event);
            if stays {
                numbers.push(number);
            }
            stays
        });
        self.select().numbers = numbers;
    }

    /// Another selection of the same run. `events` are in the order of their numbers.
    pub fn with_events(&self, selected: impl Iterator<Item = (usize, TraceEvent)>) -> Trace {
        // A vector that doubles would need its memory twice. Unused room needs none.
        let (least, most) = selected.size_hint();
        let room = most.unwrap_or(least).min(self.count());
        let mut numbers = Vec::with_capacity(room);
        let mut events = Vec::with_capacity(room);

        for (number, event) in selected {
            numbers.push(number);
            events.push(event);
        }
        Trace { events, selection: Some(Selection { numbers, digests: self.all_digests() }) }
    }

    /// A digest of each thousand events, kept or not, as eight hexadecimal digits.
    pub fn digests(&self) -> Vec<String> {
        let mut digests = self.all_digests();
        digests.end_block();
        digests.blocks.iter().map(|digest| format!("{digest:08x}")).collect()
    }

    /// Most runs are never asked for their digests, so a whole trace computes them only on demand.
    fn all_digests(&self) -> Digests {
        match &self.selection {
            Some(selection) => selection.digests.clone(),
            None => Digests::of(&self.events),
        }
    }

    /// Returns the selection. A whole trace first becomes a selection of all its events.
    fn select(&mut self) -> &mut Selection {
        let events = &self.events;
        self.selection.get_or_insert_with(|| Selection {
            numbers: (0..events.len()).collect(),
            digests: Digests::of(events),
        })
    }

    /// The position of the first kept event with at least this number.
    #[inline]
    fn position(&self, number: usize) -> usize {
        match &self.selection {
            None => number.min(self.events.len()),
            Some(selection) => selection.numbers.partition_point(|kept| *kept < number),
        }
    }

    #[inline]
    fn number(&self, position: usize) -> usize {
        self.selection.as_ref().map_or(position, |selection| selection.numbers[position])
    }
}

/// The last kept event up to this number. Polls and rulings are dated by the event before them,
/// which may belong to another partition and may have been dropped.
impl Index<usize> for Trace {
    type Output = TraceEvent;

    fn index(&self, number: usize) -> &TraceEvent {
        assert!(number < self.count(), "event {number} has not happened");
        &self.events[self.position(number + 1) - 1]
    }
}

impl From<Vec<TraceEvent>> for Trace {
    fn from(events: Vec<TraceEvent>) -> Trace {
        Trace { events, selection: None }
    }
}

impl<'a> IntoIterator for &'a Trace {
    type Item = &'a TraceEvent;
    type IntoIter = std::slice::Iter<'a, TraceEvent>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// Computes the digests one event at a time, so that the events need not be kept.
#[derive(Clone, Default, PartialEq, Debug)]
struct Digests {
    events: usize,
    blocks: Vec<u32>,
    /// The events since the last block.
    pending: Bytes,
}

impl Digests {
    fn of(events: &[TraceEvent]) -> Digests {
        let mut digests = Digests::default();
        for event in events {
            digests.add(event);
        }
        digests
    }

    fn add(&mut self, event: &TraceEvent) {
        event.hash(&mut self.pending);
        self.events += 1;
        if self.events.is_multiple_of(DIGESTED_EVENTS) {
            self.end_block();
        }
    }

    /// Hashes the pending events as `Hash` does for a slice: first their count, and then each
    /// event.
    fn end_block(&mut self) {
        let events = (self.events - self.blocks.len() * DIGESTED_EVENTS) as u64;
        if events > 0 {
            self.pending.0.splice(..0, events.to_ne_bytes());
            self.blocks.push(self.pending.finish() as u32);
            self.pending.0.clear();
        }
    }
}

/// A hasher whose input bytes are the same on 32-bit and 64-bit machines.
#[derive(Clone, Default, PartialEq, Debug)]
struct Bytes(Vec<u8>);

impl Hasher for Bytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_isize(&mut self, number: isize) {
        self.write_i64(number as i64);
    }

    fn finish(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.0)
    }
}
