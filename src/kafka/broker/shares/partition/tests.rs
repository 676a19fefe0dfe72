use std::collections::BTreeSet;
use std::time::Duration;

use AcknowledgeType::{Accept, Reject, Release, Renew};
use rand::{RngExt, SeedableRng};

use super::*;

const WHOLE_BATCHES: Demand = Demand { max_records: 500, batch_size: 500, is_record_limit: false };

/// A partition whose log has ten batches of eight records.
struct Case {
    partition: SharePartition,
    config: ShareGroupConfig,
    has_dead_letters: bool,
    log: Vec<LogBatch>,
    now: Time,
}

impl Case {
    fn loading(start: i64, stored: &[StateBatch]) -> Case {
        let batch =
            |n: i64| LogBatch { first: Offset(8 * n), last: Offset(8 * n + 7), is_aborted: false };
        Case {
            partition: SharePartition::load(Offset(start), stored, Defects::NONE)
                .expect("the state is sound"),
            config: ShareGroupConfig::default(),
            has_dead_letters: false,
            log: (0..10).map(batch).collect(),
            now: Time::ZERO,
        }
    }

    fn new() -> Case {
        Case::loading(0, &[])
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut SharePartition, (Time, Rules<'_>)) -> T) -> T {
        let rules = Rules {
            config: &self.config,
            has_dead_letters: self.has_dead_letters,
            defects: Defects::NONE,
        };
        act(&mut self.partition, (self.now, rules))
    }

    /// The first offset, the last offset and the delivery count of each acquired range.
    fn demand(&mut self, member: &'static str, demand: Demand) -> Vec<(i64, i64, i16)> {
        let log = self.log.clone();
        let acquired = self.with(|partition, step| {
            let Some(from) = partition.fetch_offset(step.1) else { return Vec::new() };
            let read = &log[log.partition_point(|batch| batch.last < from)..];
            partition.acquire(step, &member.into(), demand, (from, read))
        });
        acquired.iter().map(|it| (it.first.0, it.last.0, it.delivery_count)).collect()
    }

    fn fetch(&mut self, member: &'static str, max_records: i64) -> Vec<(i64, i64, i16)> {
        self.demand(member, Demand { max_records, ..WHOLE_BATCHES })
    }

    fn begin(
        &mut self,
        member: &'static str,
        (first, last): (i64, i64),
        kind: AcknowledgeType,
    ) -> Result<Option<Write>, ErrorCode> {
        let (first, last, types) = (Offset(first), Offset(last), vec![kind as i8]);
        let batches = [AcknowledgementBatch { first, last, types }];
        self.with(|it, step| it.acknowledge(step, &member.into(), &batches)).map_err(|it| it.0)
    }

    fn end(&mut self, write: Option<Write>, is_stored: bool) -> Vec<StateBatch> {
        write
            .map_or(Vec::new(), |write| self.with(|it, step| it.on_written(step, write, is_stored)))
    }

    fn acknowledge(
        &mut self,
        member: &'static str,
        range: (i64, i64),
        kind: AcknowledgeType,
    ) -> Vec<StateBatch> {
        let write = self.begin(member, range, kind).expect("it holds them");
        self.end(write, true)
    }

    fn wait(&mut self, seconds: u64) -> Option<Write> {
        self.now += Duration::from_secs(seconds);
        self.with(SharePartition::expire_locks)
    }
}

fn stored(first: i64, last: i64, state: RecordState, delivery_count: i16) -> StateBatch {
    StateBatch { first: Offset(first), last: Offset(last), state, delivery_count }
}

#[test]
fn a_member_gets_whole_batches_unless_it_sets_a_record_limit() {
    let mut case = Case::new();
    assert_eq!(case.fetch("a", 10), [(0, 15, 1)]);
    let limited = Demand { max_records: 3, is_record_limit: true, ..WHOLE_BATCHES };
    assert_eq!(case.demand("b", limited), [(16, 18, 1)]);
    assert_eq!(case.demand("c", limited), [(19, 21, 1)]);
    let split = Demand { max_records: 20, batch_size: 10, ..WHOLE_BATCHES };
    assert_eq!(case.demand("a", split), [(22, 23, 1), (24, 39, 1), (40, 47, 1)]);
}

#[test]
fn the_start_offset_passes_records_only_when_their_end_is_stored() {
    let mut case = Case::new();
    case.fetch("a", 16);
    case.acknowledge("a", (4, 15), Accept);
    assert_eq!((case.partition.start(), case.partition.finished()), (Offset(0), 12));
    let write = case.begin("a", (0, 3), Reject).unwrap();
    assert_eq!(case.partition.start(), Offset(0));
    case.end(write, true);
    assert_eq!((case.partition.start(), case.partition.finished()), (Offset(16), 0));
}

#[test]
fn only_the_holder_acknowledges_and_one_wrong_offset_fails_all() {
    let mut case = Case::new();
    case.fetch("a", 8);
    case.fetch("b", 8);
    assert_eq!(case.begin("a", (0, 8), Accept), Err(ErrorCode::InvalidRecordState));
    assert_eq!(case.begin("b", (8, 16), Accept), Err(ErrorCode::InvalidRequest));
    assert_eq!(case.partition.finished(), 0);
}

#[test]
fn a_failed_write_leaves_the_lock_unless_that_has_ended_meanwhile() {
    for (seconds, next) in [(29, (8, 15, 1)), (30, (0, 7, 2))] {
        let mut case = Case::new();
        case.fetch("a", 8);
        let write = case.begin("a", (0, 7), Accept).unwrap();
        assert_eq!(case.wait(seconds), None);
        case.end(write, false);
        assert_eq!(case.fetch("b", 8), [next]);
    }
}

#[test]
fn a_lock_ends_without_waiting_for_its_write_and_a_renewal_puts_that_off() {
    let mut case = Case::new();
    case.fetch("a", 8);
    case.wait(20);
    case.acknowledge("a", (0, 3), Renew);
    assert_eq!(case.wait(10).unwrap().batches, [stored(4, 7, Available, 1)]);
    assert_eq!(case.fetch("b", 4), [(4, 7, 2)]);
    assert_eq!(case.begin("a", (4, 7), Accept), Err(ErrorCode::InvalidRecordState));
}

#[test]
fn a_batch_that_keeps_failing_is_halved_and_then_given_up_record_by_record() {
    let mut case = Case::new();
    case.log.truncate(1);
    let mut deliveries = Vec::new();
    while let [(first, last, count), ..] = case.fetch("a", 500)[..] {
        deliveries.push((first, last, count));
        case.acknowledge("a", (first, last), Release);
    }
    let whole = [(0, 7, 1), (0, 7, 2), (0, 7, 3)];
    assert_eq!(deliveries[..6], [&whole[..], &[(0, 3, 4), (0, 0, 5), (1, 1, 5)]].concat());
    assert_eq!(deliveries.iter().filter(|(.., count)| *count == 5).count(), 8);
    assert_eq!(case.partition.start(), Offset(8));
}

#[test]
fn one_slow_record_stops_the_partition_when_the_window_is_full() {
    let mut case = Case::new();
    case.config.max_record_locks = 16;
    assert_eq!(case.fetch("a", 500), [(0, 15, 1)]);
    case.acknowledge("a", (1, 15), Accept);
    assert_eq!(case.fetch("b", 500), []);
    case.acknowledge("a", (0, 0), Release);
    assert_eq!(case.fetch("b", 500), [(0, 0, 2)]);
}

#[test]
fn a_new_leader_delivers_the_records_between_the_stored_ranges() {
    let mut case = Case::loading(2, &[stored(4, 5, Acknowledged, 1), stored(10, 11, Available, 2)]);
    assert_eq!(case.fetch("a", 12), [(2, 3, 1), (6, 9, 1), (10, 11, 3), (12, 15, 1)]);
    assert!(
        SharePartition::load(Offset(5), &[stored(4, 5, Available, 1)], Defects::NONE).is_none()
    );
}

#[test]
fn a_rejected_record_holds_the_start_offset_until_its_dead_letter_was_tried() {
    let mut case = Case { has_dead_letters: true, ..Case::new() };
    case.fetch("a", 8);
    let dead = case.acknowledge("a", (0, 7), Reject);
    assert_eq!((&dead[..], case.partition.start()), (&[stored(0, 7, Archiving, 1)][..], Offset(0)));
    assert_eq!(Case::loading(0, &dead).partition.archiving(), dead);
    let write = case.partition.archive(dead[0]);
    case.end(Some(write), false);
    assert_eq!(case.partition.start(), Offset(8));
}

#[test]
fn aborted_compacted_and_deleted_records_are_passed_over() {
    let mut case = Case::new();
    case.log[1].is_aborted = true;
    assert_eq!(case.fetch("a", 24), [(0, 7, 1), (16, 23, 1)]);
    case.acknowledge("a", (0, 7), Release);
    case.log.remove(0);
    assert_eq!(case.fetch("a", 8), [(24, 31, 1)]);
    case.partition.on_log_start(Offset(28));
    case.acknowledge("a", (16, 31), Release);
    assert_eq!(case.fetch("b", 4), [(28, 31, 2)]);
}

#[test]
fn a_release_that_the_log_start_overtakes_does_not_hold_the_window() {
    let mut case = Case::new();
    case.fetch("a", 8);
    let write = case.begin("a", (0, 7), Release).unwrap();
    case.partition.on_log_start(Offset(16));
    case.end(write, true);
    assert_eq!(case.fetch("a", 8), [(16, 23, 1)]);
    case.acknowledge("a", (16, 23), Accept);
    assert_eq!(case.partition.start(), Offset(24));
}

#[test]
fn a_wide_gap_is_loaded_but_not_a_wide_range() {
    let far = 1 << 40;
    let case = Case::loading(0, &[stored(far, far, Acknowledged, 1)]);
    assert_eq!((case.partition.start(), case.partition.end()), (Offset(0), Offset(far + 1)));
    assert!(
        SharePartition::load(Offset(0), &[stored(0, far, Available, 1)], Defects::NONE).is_none()
    );
}

/// Members fetch and acknowledge at random, while locks end and writes fail.
#[test]
fn no_record_has_two_holders_or_returns_after_its_acceptance_and_all_finish() {
    for seed in 0..300 {
        let (mut case, mut rng) = (Case::new(), faultline_world::Rng::seed_from_u64(seed));
        case.config.max_record_locks = rng.random_range(10..100);
        let mut held: BTreeMap<i64, (&str, Time)> = BTreeMap::new();
        let (mut accepted, mut counts) = (BTreeSet::new(), BTreeMap::new());
        for step in 0.. {
            assert!(step < 20_000, "seed {seed} does not finish");
            if case.partition.start() == Offset(80) {
                break;
            }
            let member = ["a", "b", "c"][rng.random_range(0..3)];
            let demand = Demand {
                max_records: rng.random_range(1..20),
                batch_size: rng.random_range(1..20),
                is_record_limit: rng.random(),
            };
            for (first, last, count) in case.demand(member, demand) {
                for offset in first..=last {
                    let until = case.now + case.config.lock_duration;
                    assert_eq!(held.insert(offset, (member, until)), None, "seed {seed}");
                    assert!(!accepted.contains(&offset) && count <= 5, "seed {seed}");
                    assert_eq!(counts.insert(offset, count).unwrap_or(0), count - 1, "seed {seed}");
                }
            }
            for (offset, (holder, _)) in held.clone() {
                if holder == member && rng.random_bool(0.5) {
                    let kind = [Accept, Release][rng.random_range(0..2)];
                    let (write, is_stored) =
                        (case.begin(member, (offset, offset), kind), rng.random_bool(0.8));
                    case.end(write.expect("it holds the record"), is_stored);
                    held.retain(|of, _| *of != offset || !is_stored);
                    if is_stored && kind == Accept {
                        accepted.insert(offset);
                    }
                }
            }
            let write = case.wait(rng.random_range(0..8));
            case.end(write, rng.random());
            held.retain(|_, (_, until)| *until > case.now);
        }
        assert!((0..80).all(|it| accepted.contains(&it) || counts[&it] == 5), "seed {seed}");
    }
}
