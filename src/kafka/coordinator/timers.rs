//! Deadlines by key (`CoordinatorTimer`): setting one again moves it.

use std::collections::BTreeSet;
use std::hash::Hash;

use faultline_world::Time;
use rustc_hash::FxHashMap;

pub(super) struct Timers<K> {
    /// The deadline of each key.
    at: FxHashMap<K, Time>,
    /// The same deadlines, with the earliest first.
    order: BTreeSet<(Time, K)>,
}

impl<K> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers { at: FxHashMap::default(), order: BTreeSet::new() }
    }
}

impl<K: Ord + Hash + Clone> Timers<K> {
    pub fn set(&mut self, key: K, at: Time) {
        self.cancel(&key);
        self.order.insert((at, key.clone()));
        self.at.insert(key, at);
    }

    pub fn set_if_absent(&mut self, key: K, at: Time) {
        if !self.at.contains_key(&key) {
            self.set(key, at);
        }
    }

    pub fn cancel(&mut self, key: &K) {
        if let Some(at) = self.at.remove(key) {
            let was_ordered = self.order.remove(&(at, key.clone()));
            assert!(was_ordered);
        }
    }

    pub fn is_set(&self, key: &K) -> bool {
        self.at.contains_key(key)
    }

    pub fn due_at(&self, key: &K) -> Option<Time> {
        self.at.get(key).copied()
    }

    pub fn deadline(&self) -> Option<Time> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Removes and returns the next key that is due.
    pub fn pop_due(&mut self, now: Time) -> Option<K> {
        if self.deadline()? > now {
            return None;
        }
        let (at, key) = self.order.pop_first()?;
        let set_to = self.at.remove(&key);
        assert!(set_to == Some(at), "a deadline that was moved does not fire at its old time");
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_is_set_again_fires_once_at_the_later_time() {
        let mut timers = Timers::default();
        timers.set("join", Time::from_millis(10));
        timers.set("join", Time::from_millis(20));
        timers.set("expiration", Time::from_millis(15));
        assert_eq!(timers.pop_due(Time::from_millis(14)), None);
        assert_eq!(timers.pop_due(Time::from_millis(30)), Some("expiration"));
        assert_eq!(timers.pop_due(Time::from_millis(30)), Some("join"));
        assert_eq!(timers.pop_due(Time::from_millis(30)), None);
    }
}
