//! Transactions in one log: the last stable offset, the index of aborted ones, verification,
//! compaction.

use faultline_protocol::defect::{Defect, Defects};
use faultline_protocol::{ErrorCode, LeaderEpoch, Offset};
use faultline_world::Disk;

use super::testing::*;
use super::*;

const EPOCH: LeaderEpoch = LeaderEpoch(1);

/// Appends one record of a verified transaction and returns its offset.
fn write(log: &mut Log, producer_id: i64, epoch: i16, sequence: i32) -> Result<i64, ErrorCode> {
    let guard = log
        .producers_mut()
        .verify((producer_id, epoch), sequence, false, 0)
        .map_err(ProducerError::error_code)?;
    write_with(log, (producer_id, epoch, sequence), guard)
}

fn write_with(
    log: &mut Log,
    (producer_id, epoch, sequence): (i64, i16, i32),
    guard: Option<VerificationGuard>,
) -> Result<i64, ErrorCode> {
    let batch = transactional(&keyed_batch(&[("k", Some("v"))], 0), producer_id, epoch, sequence);
    let appender = Appender { guard, ..Appender::CLIENT };
    match log.append_from(&batch, EPOCH, 0, appender) {
        Ok(appended) => Ok(appended.base_offset.0),
        Err(AppendError::Producer(error)) => Err(error.error_code()),
        Err(error) => panic!("{error}"),
    }
}

fn end(
    log: &mut Log,
    (producer_id, epoch): (i64, i16),
    is_commit: bool,
    version: i16,
) -> Result<i64, ErrorCode> {
    let batch = EndMarker { is_commit, coordinator_epoch: 7 }.batch(producer_id, epoch, 0);
    let appender = Appender { transaction_version: version, ..Appender::COORDINATOR };
    match log.append_from(&batch, EPOCH, 0, appender) {
        Ok(appended) => Ok(appended.base_offset.0),
        Err(AppendError::Producer(error)) => Err(error.error_code()),
        Err(error) => panic!("{error}"),
    }
}

fn commit_all(log: &mut Log) {
    log.set_high_watermark(log.log_end());
}

/// The producer and first offset of each aborted transaction that a consumer is sent.
fn aborted(log: &Log, from: i64, to: i64) -> Vec<(i64, i64)> {
    let aborted = log.aborted_transactions(Offset(from), Offset(to)).into_iter();
    aborted.map(|transaction| (transaction.producer_id, transaction.first_offset.0)).collect()
}

/// 0: a, 1: b, 2: a is aborted, 3: c, 4: b is committed, 5: c is aborted, in segments of two or
/// three batches.
fn interleaved(disk: &Disk) -> Log {
    let (_, mut log) = create(disk, &small_segments());
    write(&mut log, 1, 0, 0).unwrap();
    write(&mut log, 2, 0, 0).unwrap();
    end(&mut log, (1, 0), false, 0).unwrap();
    write(&mut log, 3, 0, 0).unwrap();
    end(&mut log, (2, 0), true, 0).unwrap();
    end(&mut log, (3, 0), false, 0).unwrap();
    log
}

#[test]
fn readers_stop_before_the_first_open_transaction() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        append(&mut log, 1, 1);
        write(&mut log, 1, 0, 0).unwrap();
        append(&mut log, 1, 1);
        commit_all(&mut log);
        assert_eq!(log.last_stable_offset(), Offset(1));
        end(&mut log, (1, 0), true, 0).unwrap();
        assert_eq!(log.last_stable_offset(), Offset(1), "until the marker is committed");
        commit_all(&mut log);
        assert_eq!(log.last_stable_offset(), Offset(4));
    });
}

#[test]
fn aborted_transactions_are_told_to_those_who_read_their_records() {
    Machine::run(|machine| async move {
        let mut log = interleaved(&machine.disk());
        commit_all(&mut log);
        assert_eq!(log.last_stable_offset(), Offset(6));
        assert_eq!(aborted(&log, 0, 6), [(1, 0), (3, 3)]);
        assert_eq!(aborted(&log, 0, 3), [(1, 0)]);
        assert_eq!(aborted(&log, 3, 6), [(3, 3)]);
    });
}

#[test]
fn open_and_aborted_transactions_outlive_a_crash_and_a_power_loss() {
    Machine::run(|machine| async move {
        let mut log = interleaved(&machine.disk());
        write(&mut log, 4, 0, 0).unwrap();
        let disk = machine.kill().await;
        let (_, mut log, _) = reopen(&disk, &small_segments());
        commit_all(&mut log);
        assert_eq!(
            (aborted(&log, 0, 6), log.last_stable_offset()),
            (vec![(1, 0), (3, 3)], Offset(6))
        );
        log.flush().unwrap();
        let disk = machine.lose_power().await;
        let (_, mut log, _) = reopen(&disk, &small_segments());
        commit_all(&mut log);
        assert_eq!(
            (aborted(&log, 0, 6), log.last_stable_offset()),
            (vec![(1, 0), (3, 3)], Offset(6))
        );
        end(&mut log, (4, 0), false, 0).unwrap();
        commit_all(&mut log);
        assert_eq!(
            (aborted(&log, 0, 8), log.last_stable_offset()),
            (vec![(1, 0), (3, 3), (4, 6)], Offset(8))
        );
    });
}

#[test]
fn truncation_takes_markers_back() {
    Machine::run(|machine| async move {
        let mut log = interleaved(&machine.disk());
        commit_all(&mut log);
        log.truncate_to(Offset(5)).unwrap();
        assert_eq!(
            (aborted(&log, 0, 5), log.last_stable_offset()),
            (vec![(1, 0)], Offset(3)),
            "3 is open again"
        );
        log.truncate_to(Offset(2)).unwrap();
        assert_eq!((aborted(&log, 0, 2), log.last_stable_offset()), (vec![], Offset(0)));
    });
}

#[test]
fn a_follower_has_the_same_transactions_as_its_leader() {
    Machine::run(|machine| async move {
        let leader = interleaved(&machine.disk());
        let (mut directory, _) = open_directory(&machine.disk(), &small_segments());
        let other = faultline_protocol::TopicPartition::new("copy", 0);
        let mut follower = directory.create_log(&other, TOPIC_ID, small_segments()).unwrap();
        while follower.log_end() < leader.log_end() {
            let records = leader
                .read(follower.log_end(), leader.log_end(), 1 << 20, true)
                .unwrap()
                .into_bytes();
            follower.append_as_follower(&records, 0).unwrap();
        }
        commit_all(&mut follower);
        assert_eq!(
            (aborted(&follower, 0, 6), follower.last_stable_offset()),
            (vec![(1, 0), (3, 3)], Offset(6))
        );
    });
}

#[test]
fn a_batch_that_comes_after_the_marker_opens_no_transaction() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        assert_eq!(
            write_with(&mut log, (1, 0, 0), None),
            Err(ErrorCode::InvalidTxnState),
            "nobody was asked"
        );
        let guard = log.producers_mut().verify((1, 0), 0, false, 0).unwrap();
        end(&mut log, (1, 0), false, 0).unwrap();
        assert_eq!(
            write_with(&mut log, (1, 0, 0), guard),
            Err(ErrorCode::InvalidTxnState),
            "the response is outdated"
        );
        assert_eq!(write(&mut log, 1, 0, 0), Ok(1));
        assert_eq!(
            write_with(&mut log, (1, 0, 1), None),
            Ok(2),
            "of an open transaction nobody is asked"
        );
        let plain = batch_of(1, 1, 0);
        let mut outside = plain.to_vec();
        batch::set_producer_state(&mut outside, 1, 0, 2);
        let refused = log.append_from_client(&outside.into(), EPOCH, 0).unwrap_err();
        assert!(matches!(
            refused,
            AppendError::Producer(ProducerError::NotInTransaction { producer_id: 1 })
        ));
    });
}

#[test]
fn a_marker_keeps_the_verification_of_the_next_transaction() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        write(&mut log, 1, 0, 0).unwrap();
        let guard = log.producers_mut().verify((1, 1), 0, true, 0).unwrap();
        end(&mut log, (1, 1), true, 2).unwrap();
        assert_eq!(write_with(&mut log, (1, 1, 0), guard), Ok(2));
    });
}

#[test]
fn a_marker_needs_a_newer_epoch_unless_it_is_repeated() {
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &LogConfig::default());
        write(&mut log, 1, 3, 0).unwrap();
        assert_eq!(end(&mut log, (1, 2), true, 0), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(
            end(&mut log, (1, 3), true, 2),
            Err(ErrorCode::InvalidProducerEpoch),
            "a marker of an earlier one"
        );
        assert_eq!(end(&mut log, (1, 4), true, 2), Ok(1));
        assert_eq!(
            end(&mut log, (1, 4), true, 2),
            Ok(2),
            "a coordinator that did not hear the response"
        );
        assert_eq!(write(&mut log, 1, 3, 1), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(write(&mut log, 1, 4, 0), Ok(3), "a new epoch begins at 0");
        let late = EndMarker { is_commit: true, coordinator_epoch: 6 }.batch(1, 5, 0);
        let refused = log.append_from(&late, EPOCH, 0, Appender::COORDINATOR).unwrap_err();
        assert!(matches!(
            refused,
            AppendError::Producer(ProducerError::CoordinatorFenced { current: 7, got: 6, .. })
        ));
    });
}

#[test]
fn compaction_removes_what_was_aborted_and_later_its_marker() {
    let config = LogConfig {
        cleanup_policy: CleanupPolicy::Compact,
        compaction: CompactionConfig {
            min_cleanable_dirty_ratio: Ratio::from_millionths(0),
            delete_retention: std::time::Duration::from_millis(1_000),
            ..CompactionConfig::default()
        },
        ..small_segments()
    };
    Machine::run(|machine| async move {
        let (_, mut log) = create(&machine.disk(), &config);
        let put = |log: &mut Log, key: &str| {
            log.append_from_client(&keyed_batch(&[(key, Some("committed"))], 0), EPOCH, 0).unwrap();
        };
        put(&mut log, "k");
        write(&mut log, 1, 0, 0).unwrap();
        end(&mut log, (1, 0), false, 0).unwrap();
        write(&mut log, 1, 0, 1).unwrap();
        end(&mut log, (1, 0), true, 0).unwrap();
        for key in ["a", "b", "c", "d"] {
            put(&mut log, key);
        }
        write(&mut log, 2, 0, 0).unwrap();
        for key in ["e", "f", "g", "h", "i"] {
            put(&mut log, key);
        }
        commit_all(&mut log);
        let offsets = |log: &Log| -> Vec<i64> {
            log.batches().iter().map(|batch| batch.base_offset.0).collect()
        };
        let mut checkpoint = None;
        let mut clean = |log: &mut Log, wall_clock_ms| {
            let dirt = log.dirt(checkpoint, wall_clock_ms);
            assert!(dirt.first_uncleanable <= Offset(9), "an open transaction stays as it is");
            checkpoint = Some(log.clean(&dirt, wall_clock_ms, OFFSET_MAP_KEYS).unwrap().end);
        };
        clean(&mut log, 0);
        assert_eq!(
            &offsets(&log)[..3],
            [2, 3, 4],
            "the committed record replaced the first, the aborted one went"
        );
        assert_eq!(
            aborted(&log, 0, 9),
            [(1, 1)],
            "its marker had something to say when the cleaning began"
        );
        for at in ["e", "f", "g"] {
            put(&mut log, at);
        }
        commit_all(&mut log);
        checkpoint_free(&mut log, 10);
        assert_eq!(&offsets(&log)[..3], [2, 3, 4], "its time begins");
        checkpoint_free(&mut log, 1_010);
        assert_eq!(&offsets(&log)[..2], [3, 4]);
        assert_eq!(aborted(&log, 0, 9), []);
    });
}

/// Cleans the log from its start.
fn checkpoint_free(log: &mut Log, wall_clock_ms: i64) {
    let dirt = log.dirt(None, wall_clock_ms);
    log.clean(&dirt, wall_clock_ms, OFFSET_MAP_KEYS).unwrap();
}

#[test]
fn a_producer_is_remembered_from_its_last_marker_on_unless_the_defect_ignores_markers() {
    for (defects, is_remembered) in
        [(Defects::NONE, true), (Defects::NONE.with(Defect::ExpiryIgnoresMarkers), false)]
    {
        Machine::run(|machine| async move {
            let (_, mut log) =
                create(&machine.disk(), &LogConfig { defects, ..LogConfig::default() });
            write(&mut log, 1, 0, 0).unwrap();
            let marker = EndMarker { is_commit: true, coordinator_epoch: 7 }.batch(1, 0, 50_000);
            log.append_from(&marker, EPOCH, 0, Appender::COORDINATOR).unwrap();
            log.remove_expired_producers(60_000, 60_000);
            assert_eq!(log.producers().get(1).is_some(), is_remembered);
        });
    }
}
