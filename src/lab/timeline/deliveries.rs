//! The records that applications have processed. The members of groups, users' programs, and the
//! members on a mirror's target all add the same kind of delivery.

use std::collections::BTreeMap;

use faultline_world::name::Name;

use crate::{Moment, Timeline};

/// An application has finished its work on a record.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub at: Moment,
    /// On the target of a mirror, both names begin with that of the cluster.
    pub machine: Name,
    pub partition: Name,
    pub offset: i64,
    /// `None` for foreign bytes, and for a program's record that has no number yet.
    pub value: Option<u64>,
}

impl Timeline {
    /// All deliveries, in the order of time.
    pub fn deliveries(&self) -> &[Delivery] {
        &self.deliveries
    }
}

/// What one group or program has done with some records, each of which is named by a `K`.
pub struct Work<K> {
    pub processed: usize,
    /// Each record has the events at which it was processed.
    pub reprocessed: Vec<(K, Vec<usize>)>,
    /// The records that it never processed, and to which it will not come back.
    pub skipped: Vec<K>,
    /// The records that it never reached.
    pub unprocessed: Vec<K>,
}

impl<K> Work<K> {
    /// `times` has each record with the events of its deliveries, which may be none. `is_passed`
    /// says whether the reader is beyond a record, so it need not have one position per partition.
    pub(crate) fn of(times: BTreeMap<K, Vec<usize>>, is_passed: impl Fn(&K) -> bool) -> Work<K> {
        let (mut done, missed): (Vec<_>, Vec<_>) =
            times.into_iter().partition(|(_, times)| !times.is_empty());
        let (skipped, unprocessed) = missed.into_iter().map(|(key, _)| key).partition(is_passed);
        let processed = done.len();
        done.retain(|(_, times)| times.len() > 1);
        Work { processed, reprocessed: done, skipped, unprocessed }
    }
}
