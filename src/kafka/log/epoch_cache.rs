//! The leader epoch cache (Kafka's `LeaderEpochFileCache`), kept in `leader-epoch-checkpoint`:
//! which leader epoch began at which offset. The cache itself is a value; the log that owns it
//! keeps the file.

use std::io;
use std::ops::Range;

use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::observe::BatchInfo;
use faultline_protocol::{LeaderEpoch, Offset};
use faultline_world::Disk;

use super::checkpoint;

/// Start offset of each leader epoch in the log. Both epochs and offsets strictly increase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochCache {
    entries: Vec<(LeaderEpoch, Offset)>,
}

impl EpochCache {
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|&(epoch, _)| epoch)
    }

    /// `endOffsetFor`: the largest epoch <= `epoch` that the log knows, and where it ends (the
    /// start of the next one, or `log_end` for the latest). `None`: undefined (no such epoch).
    ///
    /// An epoch below all known ones is answered with itself and the start of the first known one:
    /// its data is gone, and a follower continues from the leader's start. One above all known ones
    /// is undefined.
    #[inline]
    pub fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        if epoch == LeaderEpoch::NONE {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some((epoch, log_end));
        }

        let higher = self.entries.partition_point(|&(known, _)| known <= epoch);
        let (_, end) = *self.entries.get(higher)?;
        assert!(end <= log_end, "no epoch begins beyond the log end");
        match higher.checked_sub(1) {
            Some(floor) => Some((self.entries[floor].0, end)),
            None => Some((epoch, end)),
        }
    }

    /// The epoch of the record at `offset` (`epochForOffset`), `None` below the first entry.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// The offsets from the first to the last of `batches` for which the cache has no epoch or
    /// another one. The cache need not know the batches below `log_start`.
    pub fn wrong_offsets(&self, batches: &[BatchInfo], log_start: Offset) -> Option<Range<Offset>> {
        let is_wrong = |batch: &&BatchInfo| {
            batch.last_offset >= log_start
                && self.epoch_at(batch.last_offset) != Some(batch.leader_epoch)
        };

        let first = batches.iter().find(is_wrong)?;
        let last = batches.iter().rfind(is_wrong)?;
        Some(first.base_offset..last.last_offset + 1)
    }

    /// Every (epoch, start offset), oldest first.
    pub fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    /// Records that `epoch` begins at `start` (`assign`), and returns whether anything changed. The
    /// latest epoch can only move to an earlier start. Entries that would break monotonicity are
    /// removed.
    pub(super) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        assert!(epoch.0 >= 0 && start.0 >= 0, "epoch {epoch} at {start} cannot be assigned");
        if self.entries.last().is_some_and(|&(latest, began)| latest == epoch && began <= start) {
            return false;
        }

        while self.entries.last().is_some_and(|&(latest, began)| latest >= epoch || began >= start)
        {
            self.entries.pop();
        }
        self.entries.push((epoch, start));
        true
    }

    /// Removes the entries that start at or beyond `end`. Returns whether anything changed.
    pub(super) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let kept = self.entries.partition_point(|&(_, start)| start < end);
        let changed = end.0 >= 0 && kept < self.entries.len();
        if changed {
            self.entries.truncate(kept);
        }
        changed
    }

    /// Removes the entries below `start`, so that the epoch that holds `start` begins there.
    /// Returns whether anything changed.
    pub(super) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let begun = self.entries.partition_point(|&(_, began)| began <= start);
        if begun == 0 || (begun == 1 && self.entries[0].1 == start) {
            return false;
        }
        self.entries.drain(..begun - 1);
        self.entries[0].1 = start;
        true
    }

    /// Removes everything. Returns whether anything changed.
    pub(super) fn clear(&mut self) -> bool {
        let changed = !self.entries.is_empty();
        self.entries.clear();
        changed
    }

    /// Reads the checkpoint in `dir`. As in Kafka, a missing or empty file is an empty cache. A
    /// malformed one is `InvalidData` and makes the log unusable, because wrong epochs would cause
    /// wrong truncations.
    pub(super) fn read(disk: &Disk, dir: &str) -> io::Result<EpochCache> {
        let mut cache = EpochCache::default();
        for line in checkpoint::read(disk, &path(dir))? {
            let Some((epoch, start)) = parse_line(&line) else {
                return Err(checkpoint::malformed(&path(dir), &line));
            };
            cache.assign(epoch, start);
        }
        Ok(cache)
    }

    /// Writes the checkpoint into the log's directory `dir`; durable when this returns.
    pub(super) fn write(&self, disk: &Disk, dir: &str, defects: Defects) -> io::Result<()> {
        let lines = self.entries.iter().map(|(epoch, start)| format!("{epoch} {start}"));
        // KAFKA-15046 removed this fsync, so a power loss could leave an empty checkpoint
        // (KAFKA-16541).
        let is_durable = !defects.has(Defect::EpochCheckpointNoFsync);
        checkpoint::write(disk, &path(dir), lines, is_durable)
    }
}

fn parse_line(line: &str) -> Option<(LeaderEpoch, Offset)> {
    let (epoch, start) = line.split_once(' ')?;
    let epoch = LeaderEpoch(epoch.parse().ok()?);
    let start = Offset(start.parse().ok()?);
    if epoch.0 >= 0 && start.0 >= 0 { Some((epoch, start)) } else { None }
}

fn path(dir: &str) -> String {
    format!("{dir}/leader-epoch-checkpoint")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::default();
        for &(epoch, start) in entries {
            cache.assign(LeaderEpoch(epoch), Offset(start));
        }
        cache
    }

    fn entries(cache: &EpochCache) -> Vec<(i32, i64)> {
        cache.entries().iter().map(|(epoch, start)| (epoch.0, start.0)).collect()
    }

    fn end(cache: &EpochCache, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        cache
            .end_offset_for(LeaderEpoch(epoch), Offset(log_end))
            .map(|(epoch, end)| (epoch.0, end.0))
    }

    fn after(
        entries_before: &[(i32, i64)],
        change: impl Fn(&mut EpochCache) -> bool,
    ) -> (Vec<(i32, i64)>, bool) {
        let mut cache = cache(entries_before);
        let changed = change(&mut cache);
        (entries(&cache), changed)
    }

    #[test]
    fn a_cache_is_wrong_where_the_batches_of_the_log_have_other_epochs() {
        let batches = [(0, 0), (1, 2), (1, 4), (3, 6)].map(|(epoch, base)| BatchInfo {
            base_offset: Offset(base),
            last_offset: Offset(base + 1),
            leader_epoch: LeaderEpoch(epoch),
            crc: 0,
        });
        let wrong = |entries: &[(i32, i64)], log_start: i64| {
            cache(entries).wrong_offsets(&batches, Offset(log_start))
        };

        assert_eq!(wrong(&[(0, 0), (1, 2), (3, 6)], 0), None);
        assert_eq!(wrong(&[(1, 3), (3, 6)], 3), None);
        assert_eq!(wrong(&[(0, 0), (3, 6)], 0), Some(Offset(2)..Offset(6)));
        assert_eq!(wrong(&[], 0), Some(Offset(0)..Offset(8)));
    }

    #[test]
    fn an_epoch_once_assigned_keeps_its_start() {
        assert_eq!(entries(&cache(&[(2, 6), (2, 10)])), [(2, 6)]);
        assert_eq!(
            after(&[(2, 6)], |cache| cache.assign(LeaderEpoch(2), Offset(6))),
            (vec![(2, 6)], false)
        );
    }

    #[test]
    fn the_last_assignment_removes_what_conflicts_with_it() {
        // Kafka's LeaderEpochFileCacheTest: same offset, earlier offset, earlier start of the same
        // epoch, older epoch.
        assert_eq!(entries(&cache(&[(2, 9), (3, 9)])), [(3, 9)]);
        assert_eq!(entries(&cache(&[(2, 6), (3, 5)])), [(3, 5)]);
        assert_eq!(entries(&cache(&[(5, 11), (6, 12), (7, 13), (7, 12)])), [(5, 11), (7, 12)]);
        assert_eq!(entries(&cache(&[(1, 5), (2, 6), (1, 7)])), [(1, 7)]);
    }

    #[test]
    fn an_epoch_ends_where_the_next_begins() {
        let cache = cache(&[(0, 10), (2, 13), (4, 17)]);
        assert_eq!(end(&cache, 0, 20), Some((0, 13)));
        assert_eq!(end(&cache, 1, 20), Some((0, 13)));
        assert_eq!(end(&cache, 2, 20), Some((2, 17)));
        assert_eq!(end(&cache, 3, 20), Some((2, 17)));
    }

    #[test]
    fn the_latest_epoch_ends_at_the_log_end() {
        assert_eq!(end(&cache(&[(2, 11)]), 2, 14), Some((2, 14)));
    }

    #[test]
    fn an_epoch_below_all_known_ones_ends_where_the_log_begins() {
        assert_eq!(end(&cache(&[(5, 11), (6, 12), (7, 13)]), 4, 20), Some((4, 11)));
    }

    #[test]
    fn unknown_epochs_are_undefined() {
        assert_eq!(end(&cache(&[]), 0, 0), None);
        assert_eq!(end(&cache(&[]), -1, 73), None);
        assert_eq!(end(&cache(&[(2, 11), (3, 12)]), -1, 20), None);
        assert_eq!(end(&cache(&[(2, 100)]), 3, 100), None);
    }

    #[test]
    fn truncation_from_the_end_takes_epochs_that_start_there() {
        let full = [(2, 6), (3, 8), (4, 11)];
        let truncated = |to: i64| after(&full, |cache| cache.truncate_from_end(Offset(to)));
        assert_eq!(truncated(8), (vec![(2, 6)], true));
        assert_eq!(truncated(9), (vec![(2, 6), (3, 8)], true));
        assert_eq!(truncated(12), (full.to_vec(), false));
        assert_eq!(truncated(0), (vec![], true));
        assert_eq!(truncated(-1), (full.to_vec(), false));
    }

    #[test]
    fn truncation_from_the_start_moves_the_epoch_that_holds_it() {
        let full = [(2, 6), (3, 8), (4, 11)];
        let truncated = |to: i64| after(&full, |cache| cache.truncate_from_start(Offset(to)));
        assert_eq!(truncated(8), (vec![(3, 8), (4, 11)], true));
        assert_eq!(truncated(9), (vec![(3, 9), (4, 11)], true));
        assert_eq!(truncated(7), (vec![(2, 7), (3, 8), (4, 11)], true));
        assert_eq!(truncated(15), (vec![(4, 15)], true));
        assert_eq!(truncated(1), (full.to_vec(), false));
        assert_eq!(truncated(6), (full.to_vec(), false));
        assert_eq!(truncated(-1), (full.to_vec(), false));
        assert_eq!(after(&[], |cache| cache.truncate_from_start(Offset(7))), (vec![], false));
    }

    #[test]
    fn finds_the_epoch_of_an_offset() {
        let cache = cache(&[(0, 10), (1, 20), (5, 30)]);
        let at = |offset: i64| cache.epoch_at(Offset(offset)).map(|epoch| epoch.0);
        assert_eq!(
            [at(5), at(10), at(20), at(25), at(30), at(50)],
            [None, Some(0), Some(1), Some(1), Some(5), Some(5)]
        );
    }
}
