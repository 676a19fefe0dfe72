//! Tests of the producer state and its snapshots.

use faultline_protocol::observe::LogStartReason;
use faultline_protocol::{BrokerEpoch, LeaderEpoch};
use faultline_world::{Disk, Time};

use super::snapshots::{SNAPSHOT, decode, encode};
use super::*;
use crate::testing::*;
use crate::{AppendError, Log, LogConfig};

fn append(log: &mut Log, producer_id: i64, epoch: i16, sequence: i32, count: usize) {
    let plain = batch_of(count, 100, 1_000);
    let header = Header {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..Header::parse(&plain).unwrap()
    };
    let batch = batch::encode(&header, &plain[batch::HEADER_BYTES..]);
    log.append_from_client(&batch, LeaderEpoch(1), 0).unwrap();
}

fn sequences(log: &Log, producer_id: i64) -> Vec<(i32, i32, i64)> {
    let batches = log.producers().get(producer_id).map(|entry| &entry.batches);
    let of =
        |batch: &ProducerBatch| (batch.first_sequence(), batch.last_sequence, batch.last_offset.0);
    batches.into_iter().flatten().map(of).collect()
}

fn snapshots(disk: &Disk) -> Vec<String> {
    disk.read_dir("data/orders-0")
        .unwrap()
        .into_iter()
        .filter(|name| name.ends_with(SNAPSHOT))
        .collect()
}

#[test]
fn the_last_five_batches_of_each_producer_are_known() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        for at in 0..7 {
            append(&mut log, 42, 3, 2 * at, 2);
        }
        append(&mut log, 43, 0, i32::MAX, 2);
        assert_eq!(
            sequences(&log, 42),
            [(4, 5, 5), (6, 7, 7), (8, 9, 9), (10, 11, 11), (12, 13, 13)]
        );
        assert_eq!(sequences(&log, 43), [(i32::MAX, 0, 15)], "sequences wrap");
        let entry = log.producers().get(42).unwrap();
        let retry = |producer_epoch, base_sequence, last_offset_delta| {
            let plain = Header::parse(&batch_of(2, 1, 0)).unwrap();
            entry.duplicate_of(&Header {
                producer_epoch,
                base_sequence,
                last_offset_delta,
                ..plain
            })
        };
        assert_eq!(retry(3, 6, 1).map(|batch| batch.last_offset), Some(Offset(7)));
        assert_eq!((retry(3, 2, 1), retry(4, 6, 1), retry(3, 6, 0)), (None, None, None));
        append(&mut log, 42, 4, 0, 1);
        assert_eq!(sequences(&log, 42), [(0, 0, 16)], "a new epoch begins again");
    });
}

fn try_append(
    log: &mut Log,
    producer_id: i64,
    epoch: i16,
    sequence: i32,
    count: usize,
) -> Result<i64, AppendError> {
    let plain = batch_of(count, 100, 1_000);
    let header = Header {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..Header::parse(&plain).unwrap()
    };
    let batch = batch::encode(&header, &plain[batch::HEADER_BYTES..]);
    log.append_from_client(&batch, LeaderEpoch(1), 0).map(|appended| appended.base_offset.0)
}

fn refusal(result: Result<i64, AppendError>) -> ErrorCode {
    match result.unwrap_err() {
        AppendError::Producer(error) => error.error_code(),
        other => panic!("{other}"),
    }
}

#[test]
fn a_retry_of_one_of_the_last_five_batches_gets_its_old_offset_and_appends_nothing() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        for at in 0..7 {
            append(&mut log, 42, 0, 2 * at, 2);
        }
        let end = log.log_end();
        for at in 2..7 {
            assert_eq!(try_append(&mut log, 42, 0, 2 * at, 2).unwrap(), i64::from(2 * at));
        }
        assert_eq!(log.log_end(), end);
        let older = try_append(&mut log, 42, 0, 2, 2);
        assert_eq!(
            refusal(older),
            ErrorCode::OutOfOrderSequenceNumber,
            "the sixth last is not known any more"
        );
    });
}

#[test]
fn a_leader_takes_only_the_next_sequence_of_an_epoch_that_is_not_over() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        append(&mut log, 42, 3, 0, 5);
        for (epoch, sequence, code) in [
            (3, 6, ErrorCode::OutOfOrderSequenceNumber),
            (3, 4, ErrorCode::OutOfOrderSequenceNumber),
            (2, 5, ErrorCode::InvalidProducerEpoch),
            (2, 0, ErrorCode::InvalidProducerEpoch),
            (4, 5, ErrorCode::OutOfOrderSequenceNumber),
        ] {
            assert_eq!(
                refusal(try_append(&mut log, 42, epoch, sequence, 1)),
                code,
                "{epoch}/{sequence}"
            );
        }
        assert_eq!(try_append(&mut log, 42, 3, 5, 1).unwrap(), 5);
        assert_eq!(try_append(&mut log, 42, 4, 0, 1).unwrap(), 6, "a new epoch begins at 0");
        assert_eq!(refusal(try_append(&mut log, 42, 3, 6, 1)), ErrorCode::InvalidProducerEpoch);
        assert_eq!(
            try_append(&mut log, 43, 0, 77, 1).unwrap(),
            7,
            "of who is not known any sequence is taken"
        );
        append(&mut log, 44, 0, i32::MAX, 1);
        assert_eq!(try_append(&mut log, 44, 0, 0, 1).unwrap(), 9, "sequences wrap");
    });
}

#[test]
fn a_follower_takes_what_its_leader_sends_unchecked() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        append(&mut log, 42, 3, 0, 1);
        let plain = batch_of(1, 100, 1_000);
        let header = Header {
            base_offset: Offset(1),
            producer_id: 42,
            producer_epoch: 3,
            base_sequence: 9,
            ..Header::parse(&plain).unwrap()
        };
        log.append_as_follower(&batch::encode(&header, &plain[batch::HEADER_BYTES..]), 0).unwrap();
        assert_eq!(sequences(&log, 42), [(0, 0, 0), (9, 9, 1)]);
    });
}

#[test]
fn a_producer_whose_last_batch_is_old_is_forgotten_and_may_repeat_itself() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        append(&mut log, 42, 0, 0, 1);
        log.remove_expired_producers(1_000 + 59_999, 60_000);
        assert_eq!(try_append(&mut log, 42, 0, 0, 1).unwrap(), 0);
        log.remove_expired_producers(1_000 + 60_000, 60_000);
        assert!(log.producers().is_empty());
        assert_eq!(
            try_append(&mut log, 42, 0, 0, 1).unwrap(),
            1,
            "a duplicate that nobody can tell"
        );
    });
}

#[test]
fn state_outlives_its_records_unless_the_defect_takes_it_with_them() {
    for (defects, response) in [
        (Defects::NONE, Ok(1)),
        (
            Defects::NONE.with(Defect::ProducerStateDropsWithRecords),
            Err(ErrorCode::UnknownProducerId),
        ),
    ] {
        Machine::run(|machine| async move {
            let (_, mut log) =
                create(&machine.disk(), &LogConfig { defects, ..LogConfig::default() });
            append(&mut log, 42, 0, 0, 1);
            append(&mut log, 42, 0, 1, 1);
            let last = log.log_end();
            log.set_high_watermark(last);
            log.increment_log_start(last, LogStartReason::DeleteRecords).unwrap();
            assert_eq!(try_append(&mut log, 42, 0, 1, 1).map_err(|e| refusal(Err(e))), response);
        });
    }
}

#[test]
fn producers_outlive_a_crash_and_a_truncation_takes_them_back() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &small_segments());
        for at in 0..7 {
            append(&mut log, 42, 0, at, 1);
        }
        let before = sequences(&log, 42);
        assert_eq!(snapshots(&machine.disk()).len(), 3, "one for each roll");
        let disk = machine.kill().await;
        let (_, mut log, _) = reopen(&disk, &small_segments());
        assert_eq!(sequences(&log, 42), before[before.len() - 2..], "the snapshot holds one batch");
        log.truncate_to(Offset(3)).unwrap();
        assert_eq!(sequences(&log, 42), [(1, 1, 1), (2, 2, 2)]);
        assert_eq!(snapshots(&disk), ["00000000000000000002.snapshot"]);
        log.truncate_fully_and_start_at(Offset(0)).unwrap();
        assert!(sequences(&log, 42).is_empty() && snapshots(&disk).is_empty());
    });
}

#[test]
fn a_producer_outlives_its_batches_through_the_snapshot_of_an_orderly_stop() {
    Machine::run(|machine| async move {
        let config = LogConfig { retention_bytes: 0, ..small_segments() };
        let (mut directory, mut log) = create(&machine.disk(), &config);
        append(&mut log, 42, 0, 0, 1);
        log.set_high_watermark(Offset(1));
        let moves = log.delete_old_segments(Time::ZERO, 0).unwrap();
        assert_eq!(moves[0].reason, LogStartReason::RetentionSize);
        assert!(log.batches().is_empty());
        directory.close([(&orders(), &mut log)].into_iter(), BrokerEpoch(1)).unwrap();
        let (_, log, _) = reopen(&machine.lose_power().await, &config);
        assert_eq!(sequences(&log, 42), [(0, 0, 0)]);
    });
}

#[test]
fn a_rotten_snapshot_is_dropped_and_the_batches_are_asked() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &small_segments());
        for at in 0..3 {
            append(&mut log, 42, 0, at, 1);
        }
        let before = sequences(&log, 42);
        let disk = machine.kill().await;
        flip_bit(&disk, "data/orders-0/00000000000000000002.snapshot", 20);
        let (_, log, _) = reopen(&disk, &small_segments());
        assert_eq!(sequences(&log, 42), before);
        assert!(snapshots(&disk).is_empty());
    });
}

#[test]
fn a_snapshot_has_kafkas_layout() {
    let batch =
        ProducerBatch { last_sequence: 7, last_offset: Offset(99), offset_delta: 2, timestamp: 5 };
    let transaction = Some(Offset(97));
    let entry = ProducerEntry {
        epoch: 3,
        last_timestamp: 5,
        batches: [batch].into(),
        coordinator_epoch: 2,
        transaction,
    };
    let entries = Entries::from_iter([(42, entry)]);
    let bytes = encode(&entries);
    assert_eq!(bytes[..2], [0, 1]);
    assert_eq!(bytes[6..10], [0, 0, 0, 1]);
    assert_eq!(bytes.len(), 10 + 8 + 2 + 4 + 8 + 4 + 8 + 4 + 8);
    assert_eq!(decode(&bytes), Some(entries));
    assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
}

#[test]
fn without_producer_ids_nothing_is_written() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &small_segments());
        for _ in 0..5 {
            super::super::testing::append(&mut log, 1, 1);
        }
        assert!(snapshots(&machine.disk()).is_empty());
    });
}
