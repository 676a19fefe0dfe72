//! Finds loads that only the simulated mirror can copy in time, because simulated connections have
//! no TCP window.

use super::Mirror;
use crate::{Variant, Workload};

/// What one connection carries in a round trip. Linux advertises about this window for a socket
/// with the consumer's default `receive.buffer.bytes` of 64 KiB, which also turns off the tuning of
/// that window.
const WINDOW_BYTES: f64 = 90_000.0;
/// A smaller lag than this, in seconds, is not reported.
const TOLERATED_LAG: f64 = 1.0;

/// The records of one producer after its first. All times are in seconds.
struct Transfer {
    from: f64,
    until: f64,
    /// The time for which they occupy the connection to one leader.
    busy: f64,
}

impl Transfer {
    fn of(workload: &Workload, variant: &Variant, mirror: &Mirror) -> Option<Transfer> {
        let Workload::Produce { load, start, .. } = workload else { return None };
        let topic = variant.topics.iter().find(|topic| topic.name == workload.topic())?;
        let leaders = u64::from(variant.cluster.brokers.min(topic.partitions.unsigned_abs()));
        let connections = load.keys.map_or(leaders, |keys| keys.min(leaders));
        let records = load.records.saturating_sub(1);
        let round_trips =
            records as f64 * load.value_bytes as f64 / connections as f64 / WINDOW_BYTES;
        let from = start.as_secs_f64();
        let until = load.rate.map_or(from, |rate| from + rate.due(records).as_secs_f64());
        Some(Transfer { from, until, busy: round_trips * 2.0 * mirror.latency.as_secs_f64() })
    }

    /// The part of `busy` for the records that are sent in this interval.
    fn busy_between(&self, from: f64, until: f64) -> f64 {
        let (overlap, length) =
            (self.until.min(until) - self.from.max(from), self.until - self.from);
        if overlap < 0.0 {
            0.0
        } else if overlap < length {
            self.busy * overlap / length
        } else {
            self.busy
        }
    }
}

/// Whether a real mirror can fall behind these producers. The estimate assumes that all topics
/// share a leader, and that values are not compressed.
pub fn exceeds_window(variant: &Variant, mirror: &Mirror) -> bool {
    let present = variant.workloads.iter().filter(|workload| !workload.is_past());
    let transfers =
        Vec::from_iter(present.filter_map(|workload| Transfer::of(workload, variant, mirror)));
    let lag = |from, until| {
        transfers.iter().map(|it| it.busy_between(from, until)).sum::<f64>() - (until - from)
    };
    // The lag is greatest over an interval from the start of one producer to the end of one.
    let mut intervals =
        transfers.iter().flat_map(|first| transfers.iter().map(|last| (first.from, last.until)));
    intervals.any(|(from, until)| from <= until && lag(from, until) > TOLERATED_LAG)
}
