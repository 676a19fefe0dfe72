//! A log for the tests of coordinators.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use faultline_log::Appender;
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset};
use faultline_world::IoWait;

use super::{CoordinatorLog, LogBounds, Stored, decode_records, encode_records};

/// A log with one record per offset.
#[derive(Default)]
pub struct TestLog {
    pub batches: Vec<(Offset, Bytes)>,
    pub end: i64,
    pub high_watermark: i64,
    pub refuses: Option<ErrorCode>,
    pub wait: Option<IoWait>,
}

impl CoordinatorLog for TestLog {
    fn append(&mut self, _: i32, batch: &Bytes, _: Appender) -> Result<Offset, ErrorCode> {
        if let Some(error) = self.refuses {
            return Err(error);
        }
        let base = Offset(self.end);
        let mut bytes = BytesMut::from(&batch[..]);
        faultline_log::batch::stamp(&mut bytes, base, LeaderEpoch(0));
        self.end += i64::from(faultline_log::batch::Header::parse(batch).unwrap().records_count);
        self.batches.push((base, bytes.freeze()));
        Ok(base)
    }

    fn bounds(&self, _: i32) -> Result<LogBounds, ErrorCode> {
        Ok(LogBounds {
            log_start: Offset::ZERO,
            high_watermark: Offset(self.high_watermark),
            log_end: Offset(self.end),
        })
    }

    fn read(&mut self, _: i32, from: Offset, _: usize) -> Result<Bytes, ErrorCode> {
        let at = self.batches.partition_point(|(base, _)| *base <= from);
        Ok(self.batches[at - 1].1.clone())
    }

    fn take_wait(&mut self) -> Option<IoWait> {
        self.wait
    }
}

impl TestLog {
    /// Returns the log after compaction, with only the last record of each key.
    pub fn compacted(&self) -> TestLog {
        let mut last = BTreeMap::new();
        for stored in self.batches.iter().flat_map(|(_, batch)| decode_records(batch).unwrap()) {
            let Stored::Record { offset, key, value, .. } = stored else { continue };
            last.insert(key.clone(), (offset, key, value));
        }
        let mut last: Vec<_> = last.into_values().collect();
        last.sort_by_key(|(offset, ..)| *offset);
        let mut compacted = TestLog::default();
        for (_, key, value) in last {
            let batch = encode_records([(key, value)].into_iter(), None, 0);
            compacted.append(0, &batch, Appender::COORDINATOR).unwrap();
        }
        compacted.high_watermark = compacted.end;
        compacted
    }
}
