//! A log that becomes the copy of another one in the same broker, for a replica that moves to another log directory
//! (`ReplicaAlterLogDirsThread`).

use std::io;

use bytes::Bytes;
use faultline_protocol::observe::LogStartReason;
use faultline_protocol::{LeaderEpoch, Offset};

use super::batch::Header;
use super::partition_log::{AppendError, Log};

impl Log {
    /// From where this copy lacks records of `source`. That is the beginning of `source` if it was truncated below our end, or
    /// begins behind it.
    pub fn copied_to(&self, source: &Log) -> Offset {
        let latest = self.latest_epoch();
        let has_ours = |(epoch, end): (LeaderEpoch, Offset)| epoch == latest && end >= self.log_end;
        let is_alike =
            latest == LeaderEpoch::NONE || source.epochs.end_offset_for(latest, source.log_end).is_some_and(has_ours);
        let is_within = (source.log_start..=source.log_end).contains(&self.log_end);
        if is_alike && is_within { self.log_end } else { source.log_start }
    }

    /// Appends records of `source`, read at [`Log::copied_to`]; returns how many bytes were new.
    pub fn copy(&mut self, source: &Log, records: &Bytes, wall_clock_ms: i64) -> Result<u64, AppendError> {
        let from = self.copied_to(source);
        // A log may begin within a batch.
        let begins = Header::parse(records).map_or(from, |header| header.base_offset.min(from));
        if begins != self.log_end {
            self.truncate_fully_and_start_at(begins)?;
        }
        let before = self.size_bytes();
        self.append_as_follower(records, wall_clock_ms)?;
        let copied = self.size_bytes() - before;
        self.set_high_watermark(source.high_watermark);
        self.increment_log_start(source.log_start, LogStartReason::Leader)?;
        Ok(copied)
    }

    /// Whether this copy has every record of `source`.
    pub fn is_copy_of(&self, source: &Log) -> bool {
        source.reading_offset(self.copied_to(source)) == source.log_end
    }

    /// Knows the producers that the log before it knew: what is on the disk tells less of them.
    pub fn inherit_producers(&mut self, before: Log) {
        self.producers.inherit(before.producers);
    }

    /// Takes over what no record tells: where the log ends if its last records were compacted, and epochs without records.
    pub fn finish_copy(&mut self, source: &Log) -> io::Result<()> {
        if self.log_end < source.log_end {
            self.roll(source.log_end)?;
            self.log_end = source.log_end;
        }
        self.set_high_watermark(source.high_watermark);
        self.epochs = source.epochs.clone();
        self.write_epochs()
    }
}
