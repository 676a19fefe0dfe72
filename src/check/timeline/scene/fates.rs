//! The harms that leave no event in a log: records that a group skips, and records that never
//! arrive. A page must not guess them from the gaps in its few offsets.

use std::collections::BTreeSet;

use faultline_protocol::Offset;
use faultline_trace::{MemberEvent, OperationError, TraceKind};

use super::Change;
use super::builder::SceneBuilder;

impl SceneBuilder<'_> {
    /// Records each skipped record at the member that first continues behind it.
    pub(super) fn record_skipped(&mut self) {
        let own = self.partition.name;
        let offsets = self.from.0..self.to.0;
        let shown = self
            .cast
            .skipped
            .iter()
            .filter(|it| it.partition == own && offsets.contains(&it.offset));
        let mut skipped = Vec::from_iter(shown.copied());
        skipped.sort_by_key(|record| record.offset);

        for event in self.run.trace {
            if skipped.is_empty() {
                return;
            }
            let (TraceKind::Processed { partition, offset, .. }
            | TraceKind::Member(MemberEvent::Placed { partition, offset, .. })
            | TraceKind::PositionReset { partition, to: offset, .. }) = event.what
            else {
                continue;
            };
            let Some(reader) = self.reader(&event.machine).filter(|_| partition == own) else {
                continue;
            };

            let group = self.readers[reader].group.clone();
            let passed = skipped.extract_if(.., |record| {
                record.offset < offset && group.as_deref() == Some(record.group.as_str())
            });
            for record in passed {
                let value = record.value.map_or(-1, |value| value as i64);
                self.record(event.at, Change::Skipped(reader, Offset(record.offset), value));
            }
        }
    }

    /// Records the sends with acks=0 that reach no log.
    pub(super) fn record_unwritten(&mut self) {
        let written = BTreeSet::from_iter(self.places().into_values());
        for event in self.run.trace {
            let TraceKind::Unknown { partition, value, error: OperationError::NotAwaited } =
                event.what
            else {
                continue;
            };
            if !self.is_followed(&partition, value) || written.contains(&value) {
                continue;
            }

            // A leader that rewrites a batch changes the CRC by which the scene knows its records.
            let record = self.run.timeline.record(partition, value);
            if record.is_some_and(|record| !record.is_polled) {
                self.record(event.at, Change::Unwritten(value));
            }
        }
    }
}
