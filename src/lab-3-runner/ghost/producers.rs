//! What the committed log says of idempotent producers: no gap and no repeat in (producer id, epoch, sequence), and within
//! an epoch the records in the order in which they were sent.

use faultline_protocol::Offset;
use faultline_protocol::observe::{BatchInfo, Sequences};
use rustc_hash::FxHashMap;

use super::Breach;

#[derive(Default)]
pub(super) struct ProducerGhost {
    /// Of each batch that a leader appended; none for those of other producers, from the first of these on.
    stated: ByBatch<Option<Sequences>>,
    /// Of each batch that an idempotent producer sent: the number of its first record.
    sent: ByBatch<u64>,
    /// In the order of the committed log: the offset of the batch, and what it says.
    committed: Vec<(Offset, Stated)>,
    /// Of each producer what it said last.
    last: FxHashMap<i64, Stated>,
    /// A leader that did not know a producer took a later batch first: the earlier ones are refused for good (a known issue of
    /// KIP-98).
    pub has_late_beginner: bool,
}

/// What is known of batches, by their CRC-32C, which stands for all that they say. They are mostly asked for in the order in
/// which they were told of: no tree and no hash table is as fast.
struct ByBatch<T> {
    told: Vec<(u32, T)>,
    /// The one behind the last that was asked for.
    next: usize,
}

impl<T> Default for ByBatch<T> {
    fn default() -> ByBatch<T> {
        ByBatch { told: Vec::new(), next: 0 }
    }
}

impl<T: Copy> ByBatch<T> {
    fn get(&mut self, crc: u32) -> Option<T> {
        let is_it = |(of, _): &(u32, T)| *of == crc;
        let at = match self.told.get(self.next) {
            Some(next) if is_it(next) => self.next,
            Some(_) | None => self.told.iter().rposition(is_it)?,
        };
        self.next = at + 1;
        Some(self.told[at].1)
    }
}

/// What a batch says, and the number of its first record as far as it is known.
type Stated = (Sequences, Option<u64>);

impl ProducerGhost {
    /// An idempotent producer sends a batch, whose first record is its `number`th.
    pub fn sent(&mut self, crc: u32, number: u64) {
        self.sent.told.push((crc, number));
    }

    /// A leader appended a batch.
    pub fn appended(&mut self, batch: &BatchInfo, sequences: Option<Sequences>) {
        if sequences.is_some() || !self.stated.told.is_empty() {
            self.stated.told.push((batch.crc, sequences));
        }
    }

    /// The batches are committed; returns what does not follow on what was. The first that is heard of a producer may
    /// be any sequence: so it is for a leader.
    pub fn commit(&mut self, batches: &[BatchInfo]) -> Vec<Breach> {
        let mut broken = Vec::new();
        if self.stated.told.is_empty() {
            return broken;
        }
        for batch in batches {
            let Some(stated) = self.stated.get(batch.crc) else {
                // Its leader failed while it appended: nobody heard whose it is, and it survived.
                self.last.clear();
                continue;
            };
            let Some(stated) = stated else { continue };
            let number = self.sent.get(batch.crc);
            self.committed.push((batch.base_offset, (stated, number)));
            let Some((last, earlier)) = self.last.insert(stated.producer_id, (stated, number)) else {
                self.has_late_beginner |= stated.first != 0;
                continue;
            };
            let expected = match stated.producer_epoch == last.producer_epoch {
                true => last.last.checked_add(1).unwrap_or(0),
                false => 0,
            };
            let offset = batch.base_offset;
            if stated.producer_epoch == last.producer_epoch
                && number.zip(earlier).is_some_and(|(number, earlier)| number < earlier)
            {
                broken.push(Breach::SequencesReordered { batch: stated, offset });
            }
            if stated.producer_epoch < last.producer_epoch || stated.first != expected {
                broken.push(Breach::SequenceGap { batch: stated, offset, before: last });
            }
        }
        broken
    }

    /// Committed records are lost from `from` on.
    pub fn go_on_from(&mut self, from: Offset) {
        let keep = self.committed.partition_point(|(offset, _)| *offset < from);
        if keep < self.committed.len() {
            self.committed.truncate(keep);
            self.last = self.committed.iter().map(|(_, stated)| (stated.0.producer_id, *stated)).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use faultline_protocol::LeaderEpoch;

    use super::*;

    /// (epoch, first sequence, records) of one producer's batches, in the order of the log.
    fn broken(batches: &[(i16, i32, i32)]) -> Vec<Breach> {
        let mut ghost = ProducerGhost::default();
        let mut offset = Offset::ZERO;
        let mut infos = Vec::new();
        for (crc, &(producer_epoch, first, records)) in (0..).zip(batches) {
            let last_offset = offset + i64::from(records - 1);
            let info = BatchInfo { base_offset: offset, last_offset, leader_epoch: LeaderEpoch(0), crc };
            let last = first.wrapping_add(records - 1);
            ghost.appended(&info, Some(Sequences { producer_id: 7, producer_epoch, first, last }));
            infos.push(info);
            offset = last_offset + 1;
        }
        ghost.commit(&infos)
    }

    #[test]
    fn sequences_follow_on_one_another_and_begin_anew_with_an_epoch() {
        assert!(broken(&[(0, 0, 3), (0, 3, 1), (1, 0, 2), (1, 2, 1)]).is_empty());
        assert!(broken(&[(0, 9, 3), (0, 12, 1)]).is_empty(), "the first may be any");
        assert!(broken(&[(0, i32::MAX, 1), (0, 0, 1)]).is_empty());
    }

    #[test]
    fn a_repeat_a_gap_and_an_old_epoch_are_found() {
        for batches in [
            &[(0, 0, 3), (0, 0, 3)][..],
            &[(0, 0, 3), (0, 4, 1)],
            &[(0, 0, 1), (0, 1, 1), (0, 0, 1)],
            &[(1, 0, 1), (0, 1, 1)],
            &[(0, 0, 1), (1, 1, 1)],
        ] {
            assert_eq!(broken(batches).len(), 1, "{batches:?}");
        }
    }

    #[test]
    fn records_of_an_epoch_stand_in_the_order_of_their_sends() {
        // (epoch, number of the record) of batches of one record each.
        let broken = |batches: &[(i16, u64)]| {
            let mut ghost = ProducerGhost::default();
            let mut sequences = BTreeMap::new();
            let mut infos = Vec::new();
            for (offset, &(producer_epoch, number)) in (0..).zip(batches) {
                let next = sequences.entry(producer_epoch).or_insert(0);
                let stated = Sequences { producer_id: 7, producer_epoch, first: *next, last: *next };
                *next += 1;
                let base_offset = Offset(i64::from(offset));
                let info =
                    BatchInfo { base_offset, last_offset: base_offset, leader_epoch: LeaderEpoch(0), crc: offset };
                ghost.sent(offset, number);
                ghost.appended(&info, Some(stated));
                infos.push(info);
            }
            ghost.commit(&infos).len()
        };
        assert_eq!(broken(&[(0, 1), (0, 2), (0, 5)]), 0);
        assert_eq!(broken(&[(0, 1), (0, 5), (0, 2)]), 1);
        assert_eq!(broken(&[(0, 1), (0, 5), (1, 2), (1, 5)]), 0, "a new epoch may say again what is in the log");
    }

    #[test]
    fn a_batch_that_nobody_heard_of_may_be_any_producers() {
        let info = |offset: i64| BatchInfo {
            base_offset: Offset(offset),
            last_offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            crc: offset as u32,
        };
        let stated = |first| Some(Sequences { producer_id: 7, producer_epoch: 0, first, last: first });
        let gap = |middle: Option<Option<Sequences>>| {
            let mut ghost = ProducerGhost::default();
            ghost.appended(&info(0), stated(0));
            if let Some(sequences) = middle {
                ghost.appended(&info(1), sequences);
            }
            ghost.appended(&info(2), stated(2));
            ghost.commit(&[info(0), info(1), info(2)]).len()
        };
        assert_eq!(gap(None), 0);
        assert_eq!(gap(Some(None)), 1, "a producer's without sequences fills no gap");
        assert_eq!(gap(Some(stated(1))), 0);
    }

    #[test]
    fn what_is_lost_may_be_said_again() {
        let stated = |first| Sequences { producer_id: 7, producer_epoch: 0, first, last: first };
        let info = |offset, crc| BatchInfo {
            base_offset: Offset(offset),
            last_offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            crc,
        };
        let mut ghost = ProducerGhost::default();
        for at in 0..3 {
            ghost.appended(&info(i64::from(at), at as u32), Some(stated(at)));
        }
        assert!(ghost.commit(&[info(0, 0), info(1, 1), info(2, 2)]).is_empty());
        ghost.go_on_from(Offset(1));
        assert!(ghost.commit(&[info(1, 1)]).is_empty());
        assert_eq!(ghost.commit(&[info(2, 1)]).len(), 1);
    }
}
