use faultline_log::batch::Header;
use faultline_log::compression::Compression;
use faultline_log::record::Records;
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::RecordBatchDecoder;
use rand::SeedableRng;

use faultline_config::ProducerConfig;

use super::*;
use crate::delivery::RecordHeader;
use crate::metadata::tests::{known, learn, topic_name};
use crate::transaction_manager::ProducerIdAndEpoch;

const LINGER: Duration = Duration::from_millis(10);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);

fn accumulator(batch_size: usize, memory: usize) -> RecordAccumulator {
    compressing(Compression::None, batch_size, memory)
}

fn compressing(compression: Compression, batch_size: usize, memory: usize) -> RecordAccumulator {
    let backoff = ExponentialBackoff::new(Duration::from_millis(100), Duration::from_millis(100));
    RecordAccumulator::new(
        BatchAttributes { compression, is_transactional: false },
        batch_size,
        LINGER,
        backoff,
        Buffer::new(&ProducerConfig { buffer_memory: memory, ..ProducerConfig::default() }),
        Rng::seed_from_u64(1),
        Defects::NONE,
    )
}

fn at(millis: u64) -> Time {
    Time::from_millis(millis)
}

fn append(
    accumulator: &mut RecordAccumulator,
    metadata: &Metadata,
    now: Time,
    bytes: usize,
) -> Result<Appended, OutOfMemory> {
    let topic = accumulator.topic_index(&topic_name());
    let known = metadata.topic(&topic_name()).expect("known");
    // Every other record has headers.
    let headers = match bytes % 2 {
        0 => Vec::new(),
        _ => vec![RecordHeader { key: StrBytes::from_static_str("h"), value: None }],
    };
    let bytes = if headers.is_empty() { bytes } else { bytes.saturating_sub(3) };
    let value = Some(Bytes::from(vec![b'x'; bytes]));
    let record = ProducerRecord {
        topic: topic_name(),
        partition: None,
        key: None,
        value,
        headers,
        timestamp_ms: None,
    };
    accumulator.append(now, topic, Placement::Partition(0), RecordId(0), 1_000, &record, known)
}

fn ready(
    accumulator: &mut RecordAccumulator,
    metadata: &Metadata,
    now: Time,
    send_all: bool,
) -> (Vec<Candidate>, ReadyCheck) {
    let mut candidates = Vec::new();
    let check = accumulator.ready(now, metadata, send_all, &mut candidates);
    (candidates, check)
}

fn candidate(is_sendable: bool) -> Candidate {
    Candidate { leader: BrokerId(1), topic: 0, partition: 0, is_sendable }
}

#[test]
fn a_batch_is_sendable_when_it_lingered_or_is_full_or_everything_is_to_go() {
    let wait = |until| ReadyCheck { next_check_at: Some(at(until)), has_unknown_leader: false };
    let go = ReadyCheck::default();
    let cases = [
        ("lingering", &[10][..], 5, false, false, wait(10)),
        ("lingered out", &[10], 10, false, true, go),
        ("flushed", &[10], 0, true, true, go),
        ("full to the byte", &[11, 63], 0, false, true, go),
        ("a second batch behind it", &[60, 60], 0, false, true, go),
    ];
    for (case, records, now, send_all, is_sendable, check) in cases {
        let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(150, 10_000));
        for &bytes in records {
            append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
        }
        let got = ready(&mut accumulator, &metadata, at(now), send_all);
        assert_eq!(got, (vec![candidate(is_sendable)], check), "{case}");
    }
}

#[test]
fn a_partition_without_leader_is_no_candidate_and_says_so() {
    let (metadata, mut accumulator) = (known(&[(-1, 0)]), accumulator(150, 10_000));
    append(&mut accumulator, &metadata, at(0), 10).expect("memory");
    let check = ReadyCheck { next_check_at: None, has_unknown_leader: true };
    assert_eq!(ready(&mut accumulator, &metadata, at(99), false), (vec![], check));
}

#[test]
fn a_muted_partition_waits_for_its_batch_in_flight() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
    for _ in 0..2 {
        append(&mut accumulator, &metadata, at(0), 100).expect("memory");
    }
    accumulator.drain(candidate(true), true, None);
    assert_eq!(ready(&mut accumulator, &metadata, at(99), false).0, []);
    accumulator.unmute(0, 0);
    assert_eq!(ready(&mut accumulator, &metadata, at(99), false).0, [candidate(true)]);
}

#[test]
fn a_retry_backs_off_unless_the_leader_has_changed_since() {
    let (mut metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
    append(&mut accumulator, &metadata, at(0), 10).expect("memory");
    ready(&mut accumulator, &metadata, at(0), false);
    let (batch, _) = accumulator.drain(candidate(true), false, None);
    accumulator.reenqueue(at(50), batch);
    let backs_off = ReadyCheck { next_check_at: Some(at(150)), has_unknown_leader: false };
    assert_eq!(ready(&mut accumulator, &metadata, at(149), true), (vec![], backs_off));
    learn(&mut metadata, at(149), 1, &[(1, 1)]);
    assert_eq!(ready(&mut accumulator, &metadata, at(149), true).0, [candidate(true)]);
}

#[test]
fn a_record_larger_than_batch_size_gets_a_batch_of_its_own() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(100, 10_000));
    for bytes in [10, 500, 10] {
        append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
    }
    let sizes: Vec<usize> = accumulator.take_all().iter().map(|b| b.ids.len()).collect();
    assert_eq!(sizes, [1, 1, 1]);
}

#[test]
fn memory_is_refused_beyond_the_bound_and_comes_back() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(200, 400));
    for _ in 0..2 {
        append(&mut accumulator, &metadata, at(0), 100).expect("two batches fit");
    }
    assert_eq!(append(&mut accumulator, &metadata, at(0), 100), Err(OutOfMemory));
    let (batch, _) = accumulator.drain(candidate(true), false, None);
    accumulator.deallocate(&batch);
    assert!(append(&mut accumulator, &metadata, at(0), 100).is_ok());
}

#[test]
fn librdkafka_counts_records_and_values_and_reserves_no_batch() {
    let librdkafka = faultline_config::ClientProfile::named("librdkafka").expect("known");
    let fitting = |buffer_records, buffer_memory| {
        let config = ProducerConfig { buffer_records, buffer_memory, ..librdkafka.producer() };
        let metadata = known(&[(1, 0)]);
        let mut accumulator = accumulator(1_000_000, 0);
        accumulator.buffer = Buffer::new(&config);
        (0..).take_while(|_| append(&mut accumulator, &metadata, at(0), 100).is_ok()).count()
    };
    assert_eq!(fitting(7, 10_000), 7);
    assert_eq!(fitting(0, 1_024), 10);
}

#[test]
fn expiry_takes_the_oldest_batches_and_tells_when_the_next_is_due() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
    for millis in [0, 100, 200] {
        append(&mut accumulator, &metadata, at(millis), 100).expect("memory");
    }
    let mut expired = Vec::new();
    let next = accumulator.expired(at(1_100), DELIVERY_TIMEOUT, &mut expired);
    assert_eq!(expired.iter().map(|b| b.created).collect::<Vec<_>>(), [at(0), at(100)]);
    assert_eq!(next, Some(at(1_200)));
}

#[test]
fn the_size_of_a_batch_is_known_before_it_is_encoded_and_a_retry_sends_the_same_bytes() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1 << 20, 1 << 21));
    for bytes in (0..300).chain([8_191, 8_192, 70_000]) {
        append(&mut accumulator, &metadata, at(0), bytes).expect("memory");
    }
    let (batch, encoded) = accumulator.drain(candidate(true), false, None);
    assert_eq!(batch.bytes(), encoded.len());
    let decoded = RecordBatchDecoder::decode(&mut encoded.clone()).expect("a valid batch");
    assert_eq!(decoded.records.len(), 303);
    accumulator.reenqueue(at(0), batch);
    assert_eq!(accumulator.drain(candidate(true), false, None).1, encoded);
}

#[test]
fn batches_with_sequences_are_tried_again_in_their_order_however_they_come_back() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1, 10_000));
    for _ in 0..5 {
        append(&mut accumulator, &metadata, at(0), 100).expect("memory");
    }
    let producer = ProducerIdAndEpoch { producer_id: 42, epoch: 3 };
    let state = |base_sequence| Some(ProducerState { producer, base_sequence });
    let mut sent: Vec<_> =
        (0..4).map(|at| accumulator.drain(candidate(true), false, state(at)).0).collect();
    for back in [2, 0, 1, 0] {
        accumulator.reenqueue(at(0), sent.remove(back));
    }
    let queued: Vec<_> = accumulator.queued_mut(0, 0).map(|batch| batch.producer).collect();
    assert_eq!(queued, [state(0), state(1), state(2), state(3), None]);
}

#[test]
fn a_batch_carries_its_producer_state_and_can_be_reassigned() {
    let (metadata, mut accumulator) = (known(&[(1, 0)]), accumulator(1 << 20, 1 << 21));
    for _ in 0..3 {
        append(&mut accumulator, &metadata, at(0), 100).expect("memory");
    }
    let says = |bytes: &Bytes| {
        let header = faultline_log::batch::checked(bytes, true).expect("whole and valid");
        (header.producer_id, header.producer_epoch, header.base_sequence, header.records_count)
    };
    let state = |epoch, base_sequence| ProducerState {
        producer: ProducerIdAndEpoch { producer_id: 42, epoch },
        base_sequence,
    };
    let (mut batch, encoded) = accumulator.drain(candidate(true), false, Some(state(0, i32::MAX)));
    assert_eq!(says(&encoded), (42, 0, i32::MAX, 3));
    batch.reassign(state(1, 0));
    accumulator.reenqueue(at(0), batch);
    assert_eq!(says(&accumulator.drain(candidate(true), false, None).1), (42, 1, 0, 3));
}

#[test]
fn a_batch_takes_more_records_once_the_topic_has_been_seen_to_compress() {
    for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
    {
        let (metadata, mut accumulator) =
            (known(&[(1, 0)]), compressing(compression, 2_000, 1 << 20));
        let mut sizes = Vec::new();
        for _ in 0..200 {
            while accumulator.topics.is_empty()
                || accumulator.topics[0].partitions.iter().all(|q| q.batches.len() < 2)
            {
                append(&mut accumulator, &metadata, at(0), 100).expect("memory");
            }
            let (batch, encoded) = accumulator.drain(candidate(true), false, None);
            let header = Header::parse(&encoded).expect("a valid batch");
            let mut records =
                Records::open(&header, &encoded).expect("records that can be unpacked");
            let count = std::iter::from_fn(|| records.next()).filter(Result::is_ok).count();
            let used = faultline_log::compression::of_attributes(header.attributes);
            assert_eq!((used, count), (Ok(compression), batch.ids.len()));
            assert_eq!(batch.bytes(), encoded.len());
            sizes.push(batch.ids.len());
            accumulator.deallocate(&batch);
        }
        assert!(sizes[199] > 3 * sizes[0], "{compression:?}: {} and then {}", sizes[0], sizes[199]);
    }
}
