//! The limits on what a producer holds. Java reserves a whole `batch.size` for each batch
//! (`BufferPool.allocate`), while most other libraries count their records
//! (`rd_kafka_curr_msgs_add`).

use faultline_config::{Buffers, ProducerConfig};

use super::OutOfMemory;
use crate::ProducerRecord;

/// The part of a buffer that a record or a batch holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Room {
    pub bytes: usize,
    pub records: usize,
}

pub(crate) struct Buffer {
    pub kind: Buffers,
    size: Room,
    used: Room,
}

impl Buffer {
    pub fn new(config: &ProducerConfig) -> Buffer {
        let records = if config.buffer_records == 0 { usize::MAX } else { config.buffer_records };
        let size = Room { bytes: config.buffer_memory, records };
        Buffer { kind: config.client.buffers, size, used: Room::default() }
    }

    /// The room that a record takes by itself.
    pub fn room_of_record(&self, record: &ProducerRecord) -> Room {
        let length = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len());
        let bytes = match self.kind {
            Buffers::Batches | Buffers::OneBatch => 0,
            Buffers::Values => length(&record.value),
            Buffers::Records => {
                let headers = record.headers.iter().map(|it| it.key.len() + length(&it.value));
                length(&record.key) + length(&record.value) + headers.sum::<usize>()
            }
        };
        Room { bytes, records: 1 }
    }

    /// The further room that a new batch of at most `bytes` takes.
    pub fn room_of_batch(&self, bytes: usize) -> Room {
        Room { bytes: if self.kind == Buffers::Batches { bytes } else { 0 }, records: 0 }
    }

    pub fn has(&self, room: Room) -> Result<(), OutOfMemory> {
        let needed = self.used + room;
        if needed.bytes > self.size.bytes || needed.records > self.size.records {
            return Err(OutOfMemory);
        }
        Ok(())
    }

    /// Gives room to a batch, which has `held` some already.
    pub fn take(&mut self, room: Room, held: &mut Room) {
        self.used = self.used + room;
        *held = *held + room;
    }

    pub fn release(&mut self, room: Room) {
        const ONCE: &str = "a batch gives its room back once";
        self.used.bytes = self.used.bytes.checked_sub(room.bytes).expect(ONCE);
        self.used.records = self.used.records.checked_sub(room.records).expect(ONCE);
    }
}

impl std::ops::Add for Room {
    type Output = Room;

    fn add(self, other: Room) -> Room {
        Room { bytes: self.bytes + other.bytes, records: self.records + other.records }
    }
}
