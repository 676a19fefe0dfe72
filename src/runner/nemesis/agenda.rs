//! Sorts the faults that have not ended by what can change them next. The nemesis steps after every
//! event, so it must not look at a whole schedule each time.

use std::collections::BTreeSet;
use std::time::Duration;

use faultline_world::Time;

/// The indexes of the faults that have not ended. Each is in exactly one of the collections.
#[derive(Default)]
pub(super) struct Agenda {
    /// The faults that cannot start before a time, which counts from the origin.
    planned: BTreeSet<(Duration, usize)>,
    /// The faults that a condition or the clock can change at any step, in ascending order.
    watched: Vec<usize>,
    /// The faults that run until something else ends them.
    lasting: BTreeSet<usize>,
}

impl Agenda {
    pub fn plan(&mut self, index: usize, after: Duration) {
        self.planned.insert((after, index));
    }

    /// Watches a fault that is not planned.
    pub fn watch(&mut self, index: usize) {
        if let Err(position) = self.watched.binary_search(&index) {
            self.watched.insert(position, index);
        }
    }

    /// Watches the planned faults whose time has come.
    pub fn watch_due(&mut self, origin: Time, now: Time) {
        while let Some(&(after, index)) = self.planned.first()
            && origin + after <= now
        {
            self.planned.pop_first();
            self.watch(index);
        }
    }

    /// Stops watching a running fault that has no end of its own.
    pub fn let_last(&mut self, index: usize) {
        self.remove(index);
        self.lasting.insert(index);
    }

    /// Forgets a fault that is not planned.
    pub fn remove(&mut self, index: usize) {
        if let Ok(position) = self.watched.binary_search(&index) {
            self.watched.remove(position);
        }
        self.lasting.remove(&index);
    }

    /// The time of the first planned fault, from the origin.
    pub fn next_planned(&self) -> Option<Duration> {
        self.planned.first().map(|(after, _)| *after)
    }

    pub fn watched(&self) -> &[usize] {
        &self.watched
    }

    /// The faults that are watched or last, in no order. All running faults are among them.
    pub fn live(&self) -> impl Iterator<Item = usize> {
        self.watched.iter().chain(&self.lasting).copied()
    }

    pub fn is_empty(&self) -> bool {
        self.planned.is_empty() && self.watched.is_empty() && self.lasting.is_empty()
    }
}
