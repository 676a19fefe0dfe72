//! Measures appends, recovery and reads on the simulated disk. For comparison, it also copies and
//! checks the same bytes in plain memory.

use std::cell::OnceCell;
use std::hint::black_box;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use faultline_log::batch::{self, HEADER_BYTES, Header};
use faultline_log::{Log, LogConfig, LogDirectory};
use faultline_protocol::defect::Defects;
use faultline_protocol::{LeaderEpoch, Offset, TopicPartition};
use faultline_world::Disk;
use faultline_world::sim::{SimConfig, Simulation};

use super::Row;
use crate::stopwatch;

const BATCH_BYTES: usize = 1024;
/// The number of batches in each measurement.
pub const BATCHES: usize = 100_000;
const READ_BYTES: usize = 1 << 20;
const ROUNDS: usize = 5;

/// The rows' names, in their order.
pub const NAMES: [&str; 6] = [
    "bare append: memcpy + CRC-32C",
    "simulated disk: append",
    "log: append as leader",
    "bare scan: CRC-32C",
    "log: recovery",
    "log: read",
];

/// Measures all rows with this many batches.
pub fn rows(batches: usize) -> Vec<Row> {
    let batch = batch_of_bytes(BATCH_BYTES);
    let mut memory = vec![0; BATCH_BYTES * batches];
    let bare_append = best(|| bare_append(&batch, &mut memory));
    let bare_scan = best(|| bare_scan(&memory));
    drop(memory);
    let OnDisk { file, append, read, recovery } = with_disk(|disk| on_disk(&disk, &batch, batches));

    let total = (BATCH_BYTES * batches) as f64;
    let row = |name, took: Duration, detail| Row {
        name,
        value: total / took.as_secs_f64() / 1e9,
        unit: "GB / s",
        detail,
    };
    let share = |bare: Duration, took: Duration| {
        format!(
            "1 KiB batches; {:.0} % of the bare loop",
            100.0 * bare.as_secs_f64() / took.as_secs_f64()
        )
    };
    let read_share = 100.0 * bare_scan.as_secs_f64() / read.as_secs_f64();
    let read_detail =
        format!("1 MiB each, with a CRC-32C over it; {read_share:.0} % of the bare scan");

    let rows = [
        (bare_append, "1 KiB each, preallocated; the best of 5, as below".to_owned()),
        (file, "1 KiB each, the same bytes".to_owned()),
        (append, share(bare_append, append)),
        (bare_scan, "headers and CRCs in one piece of memory".to_owned()),
        (recovery, share(bare_scan, recovery)),
        (read, read_detail),
    ];
    NAMES.into_iter().zip(rows).map(|(name, (took, detail))| row(name, took, detail)).collect()
}

/// The times on the simulated disk. Each is measured with memory that was used before, as in the
/// bare loops.
struct OnDisk {
    file: Duration,
    append: Duration,
    read: Duration,
    recovery: Duration,
}

fn on_disk(disk: &Disk, batch: &Bytes, batches: usize) -> OnDisk {
    let mut log = create_log(disk);
    append_to_log(&mut log, batch, batches);

    let mut file = Duration::MAX;
    let mut append = Duration::MAX;
    for _ in 0..ROUNDS {
        log.truncate_fully_and_start_at(Offset::ZERO).expect("the disk has no faults");
        file = file.min(measured(|| append_to_file(disk, batch, batches)));
        disk.remove_file("plain").and_then(|()| disk.sync_dir("")).expect("the disk has no faults");
        append = append.min(measured(|| append_to_log(&mut log, batch, batches)));
    }

    let read = best(|| read_log(&log));
    drop(log);
    let recovery = best(|| recover(disk, batches));
    OnDisk { file, append, read, recovery }
}

fn measured(work: impl FnOnce()) -> Duration {
    let clock = stopwatch();
    work();
    clock.elapsed()
}

/// Returns the shortest of several rounds, because other load on the machine can only slow a round
/// down.
fn best(mut work: impl FnMut()) -> Duration {
    (0..ROUNDS).map(|_| measured(&mut work)).min().expect("there are rounds")
}

/// Builds a producer's batch of one record, with exactly this size.
fn batch_of_bytes(bytes: usize) -> Bytes {
    batch::encode(&Header::OF_ONE_RECORD, &vec![7; bytes - HEADER_BYTES])
}

fn bare_append(batch: &Bytes, memory: &mut [u8]) {
    for place in memory.as_chunks_mut::<BATCH_BYTES>().0 {
        place.copy_from_slice(batch);
        black_box(batch::checked(place, true).expect("the batch is whole"));
    }
}

fn bare_scan(memory: &[u8]) {
    for place in memory.as_chunks::<BATCH_BYTES>().0 {
        black_box(batch::checked(place, true).expect("the batch is whole"));
    }
}

/// Runs `work` on the disk of a simulated machine. The simulation has ended by then, so `work` sees
/// the real clock.
fn with_disk<T: Send>(work: impl FnOnce(Disk) -> T + Send) -> T {
    let on_its_own_thread = || {
        let disk = Simulation::block_on(1, SimConfig::default(), |simulation| async move {
            let disk = Rc::new(OnceCell::new());
            let of_process = disk.clone();
            simulation.add_machine("bench", false, move |world, _net| {
                drop(of_process.set(world.disk()));
                Box::pin(std::future::pending())
            });
            disk.get().expect("the process has started").clone()
        });
        work(disk)
    };
    std::thread::scope(|scope| {
        scope.spawn(on_its_own_thread).join().expect("the disk has no faults")
    })
}

fn append_to_file(disk: &Disk, batch: &Bytes, batches: usize) {
    let mut file = disk.create("plain").expect("the disk has no faults");
    for _ in 0..batches {
        file.append(batch).expect("the disk has no faults");
    }
}

fn open(disk: &Disk) -> (LogDirectory, Option<Log>) {
    let opened = LogDirectory::open(
        disk.clone(),
        "data",
        |_| LogConfig::default(),
        uuid::Uuid::nil,
        Defects::NONE,
    );
    let (directory, logs) = opened.expect("the disk has no faults");
    (directory, logs.into_iter().next().map(|loaded| loaded.log))
}

fn create_log(disk: &Disk) -> Log {
    let partition = TopicPartition::new("bench", 0);
    let (mut directory, _) = open(disk);
    directory
        .create_log(&partition, uuid::Uuid::nil(), LogConfig::default())
        .expect("the disk has no faults")
}

fn append_to_log(log: &mut Log, batch: &Bytes, batches: usize) {
    for _ in 0..batches {
        black_box(log.append_from_client(batch, LeaderEpoch(1), 0).expect("the batch is whole"));
    }
}

/// Reads the whole log. Reads are slices of the page cache, so this touches the bytes, as a reader
/// of records would.
fn read_log(log: &Log) {
    let mut at = log.log_start();
    while at < log.log_end() {
        let read = log.read(at, log.log_end(), READ_BYTES, true).expect("the disk has no faults");
        at = at + (read.len() / BATCH_BYTES) as i64;
        for piece in read.pieces() {
            _ = black_box(batch::crc32c(piece));
        }
    }
}

fn recover(disk: &Disk, batches: usize) {
    let (_, log) = open(disk);
    assert_eq!(log.expect("the log is there").log_end(), Offset(batches as i64));
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_row_of_the_log_is_measured() {
        let rows = super::rows(500);
        assert_eq!(rows.len(), 6);
        assert!(rows.iter().all(|row| row.value > 0.0 && row.unit == "GB / s"), "{rows:?}");
    }
}
