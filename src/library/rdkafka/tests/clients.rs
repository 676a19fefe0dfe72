//! The simulated producer and consumer, in programs that a scenario breaks.

#![cfg(madsim)]
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_macros,
    reason = "madsim makes them repeatable"
)]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use faultline_rdkafka::consumer::{CommitMode, Consumer, StreamConsumer};
use faultline_rdkafka::error::{KafkaError, RDKafkaErrorCode};
use faultline_rdkafka::message::{Header, Headers, OwnedHeaders};
use faultline_rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use faultline_rdkafka::util::Timeout;
use faultline_rdkafka::{ClientConfig, Message};
use faultline_sim::{Acks, Builder, Fault, Run, Target, Test, Topic};
use tokio::time::{Instant, sleep};

/// The notes of a program, which outlive its crashes.
type Notes<T> = Arc<Mutex<Vec<T>>>;

fn scenario() -> Builder {
    Builder::new()
        .duration(Duration::from_secs(30))
        .topic(Topic::new("orders").partitions(2))
        .application("app", "orders")
}

fn with_orders(scenario: Builder) -> Builder {
    scenario.producer(faultline_sim::Producer::new("orders").records(100).acks(Acks::All).keys(10))
}

/// Runs the program on each of these machines, and returns its notes.
fn run_on<T: Send + 'static, F: Future<Output = ()> + 'static>(
    machines: &[&'static str],
    scenario: Builder,
    program: impl Fn(&'static str, Notes<T>) -> F + Clone + Send + Sync + 'static,
) -> (Run, Vec<T>) {
    let notes = Notes::default();
    let mut test = Test::new(scenario.build().unwrap());
    for &machine in machines {
        let notes = notes.clone();
        let program = program.clone();
        test = test.program(machine, move |_| program(machine, notes.clone()));
    }
    (test.run_once(), std::mem::take(&mut notes.lock().unwrap()))
}

fn run<T: Send + 'static, F: Future<Output = ()> + 'static>(
    scenario: Builder,
    program: fn(Notes<T>) -> F,
) -> Vec<T> {
    let (run, notes) = run_on(&["app"], scenario, move |_, notes| program(notes));
    assert_eq!(run.check(), Ok(()));
    notes
}

fn config(settings: &str) -> ClientConfig {
    settings.split_whitespace().map(|setting| setting.split_once('=').unwrap()).collect()
}

fn member(settings: &str) -> StreamConsumer {
    let settings =
        format!("group.id=g auto.offset.reset=earliest session.timeout.ms=6000 {settings}");
    let consumer: StreamConsumer = config(&settings).create().unwrap();
    consumer.subscribe(&["orders"]).unwrap();
    consumer
}

#[test]
fn a_record_arrives_as_it_was_sent() {
    let notes = run(scenario(), |notes| async move {
        let producer: FutureProducer = config("").create().unwrap();
        let stamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 - 1234;
        let headers = OwnedHeaders::new().insert(Header { key: "trace", value: Some("7") });
        let record = FutureRecord::to("orders")
            .partition(1)
            .key("k")
            .payload(b"v")
            .timestamp(stamp)
            .headers(headers);
        // `spawn` needs clients that are `Send`.
        let sent = tokio::spawn(async move { producer.send(record, Timeout::Never).await })
            .await
            .unwrap()
            .unwrap();
        let consumer = member("");
        let read = consumer.recv().await.unwrap();
        assert_eq!(
            (sent.partition, sent.offset, sent.timestamp),
            (read.partition(), read.offset(), read.timestamp())
        );
        assert_eq!(
            (read.topic(), read.partition(), read.timestamp().to_millis()),
            ("orders", 1, Some(stamp))
        );
        assert_eq!((read.key(), read.payload_view()), (Some(&b"k"[..]), Some(Ok("v"))));
        assert!(
            read.headers().unwrap().iter().eq([Header { key: "trace", value: Some(&b"7"[..]) }])
        );
        notes.lock().unwrap().push(());
    });
    assert_eq!(notes.len(), 1);
}

#[test]
fn only_an_idempotent_producer_survives_a_lost_response() {
    let duplicates = |settings: &'static str| {
        let fault = "[[fault]]\nat = '1s'\ndo = 'drop-message'\nrequest = 'Produce'\n\
             direction = 'response'\ncount = 1";
        let (run, _) =
            run_on(&["app"], scenario().toml(fault), move |_, _: Notes<()>| async move {
                let producer: FutureProducer = config(settings).create().unwrap();
                for number in 0..20 {
                    let order = number.to_string();
                    producer
                        .send(FutureRecord::to("orders").key("k").payload(&order), Timeout::Never)
                        .await
                        .unwrap();
                    sleep(Duration::from_millis(100)).await;
                }
            });
        run.metric_named("duplicated").unwrap()
    };
    assert_eq!(["", "enable.idempotence=true"].map(duplicates), [1, 0]);
}

#[test]
fn a_flush_blocks_and_a_send_times_out() {
    let notes = run(
        scenario().fault(
            Fault::isolate(Target::Client("app"))
                .at(Duration::from_secs(0))
                .lasting(Duration::from_secs(20)),
        ),
        |notes| async move {
            sleep(Duration::from_secs(1)).await;
            let start = Instant::now();
            let producer = config("message.timeout.ms=5000").create::<FutureProducer>().unwrap();
            let delivery =
                producer.send_result(FutureRecord::<(), _>::to("orders").payload("1")).unwrap();
            let flushed = producer.flush(Duration::from_secs(2));
            notes.lock().unwrap().push((flushed.unwrap_err(), start.elapsed().as_secs()));
            let (error, _) = delivery.await.unwrap().unwrap_err();
            notes.lock().unwrap().push((error, start.elapsed().as_secs()));
        },
    );
    let flush = KafkaError::Flush(RDKafkaErrorCode::OperationTimedOut);
    assert_eq!(
        notes,
        [(flush, 2), (KafkaError::MessageProduction(RDKafkaErrorCode::MessageTimedOut), 5)]
    );
}

#[test]
fn a_synchronous_commit_waits_for_its_result() {
    let notes = run(with_orders(scenario()), |notes| async move {
        let consumer = member("enable.auto.commit=false max.poll.interval.ms=7000");
        let order = consumer.recv().await.unwrap();
        let start = Instant::now();
        notes.lock().unwrap().push(consumer.commit_consumer_state(CommitMode::Sync));
        assert!(start.elapsed() > Duration::from_micros(100));
        notes.lock().unwrap().push(consumer.commit_consumer_state(CommitMode::Sync));
        sleep(Duration::from_secs(10)).await;
        notes.lock().unwrap().push(consumer.commit_message(&order, CommitMode::Sync));
    });
    let error = |code| Err(KafkaError::ConsumerCommit(code));
    assert_eq!(
        notes,
        [Ok(()), error(RDKafkaErrorCode::NoOffset), error(RDKafkaErrorCode::UnknownMemberId)]
    );
}

/// The delay makes the crash hit the program while it blocks.
#[test]
fn two_members_process_everything_although_one_crashes_in_a_commit() {
    let delay = "[[fault]]\nat = '0s'\ndo = 'delay-message'\nrequest = 'OffsetCommit'\n\
         direction = 'request'\nby = '300ms'";
    let scenario = || with_orders(scenario().application("twin", "orders")).toml(delay);
    let scenario = || {
        scenario()
            .fault(
                Fault::crash(Target::Client("app"))
                    .at(Duration::from_millis(8500))
                    .lasting(Duration::from_secs(1)),
            )
            .fault(
                Fault::crash(Target::Client("twin"))
                    .at(Duration::from_millis(8500))
                    .lasting(Duration::from_secs(2)),
            )
    };
    let program = |machine, notes: Notes<_>| async move {
        let consumer = member("enable.auto.commit=false");
        loop {
            let order = consumer.recv().await.unwrap();
            let start = Instant::now();
            let result = consumer.commit_message(&order, CommitMode::Sync);
            let was_killed = result.is_ok() && start.elapsed() < Duration::from_millis(300);
            notes.lock().unwrap().push((machine, order.partition(), order.offset(), was_killed));
        }
    };
    let [(first, notes), (second, again)] =
        [(); 2].map(|()| run_on(&["app", "twin"], scenario(), program));
    assert_eq!((first.check(), first.digest(), &notes), (Ok(()), second.digest(), &again));
    let records: std::collections::BTreeSet<_> =
        notes.iter().map(|note| (note.1, note.2)).collect();
    assert_eq!(records.len(), 100);
    assert!(notes.chunk_by(|a, b| a.0 == b.0).count() > 10, "the members take turns");
    assert!(notes.iter().any(|note| note.3), "a crash has hit a commit");
}

#[test]
fn only_a_program_that_handles_the_signal_commits_at_its_end() {
    let processed = |has_handler: bool| {
        let scenario = with_orders(scenario()).fault(
            Fault::controlled_shutdown(Target::Client("app"))
                .at(Duration::from_secs(6))
                .lasting(Duration::from_secs(1)),
        );
        let (_, notes) = run_on(&["app"], scenario, move |_, notes| async move {
            let consumer = member("auto.commit.interval.ms=60000");
            let mut signal = std::pin::pin!(tokio::signal::ctrl_c());
            loop {
                tokio::select! {
                    _ = &mut signal, if has_handler => return,
                    order = consumer.recv() => notes.lock().unwrap().push(order.unwrap().offset()),
                }
            }
        });
        notes.len()
    };
    assert_eq!(processed(true), 100);
    assert!(processed(false) > 100);
}

#[test]
fn the_tasks_of_a_paused_program_wait() {
    let notes = run(
        scenario().fault(
            Fault::pause(Target::Client("app"))
                .at(Duration::from_millis(1500))
                .lasting(Duration::from_secs(4)),
        ),
        |notes| async move {
            let start = Instant::now();
            for _ in 0..3 {
                sleep(Duration::from_secs(1)).await;
                notes.lock().unwrap().push(start.elapsed().as_secs());
            }
        },
    );
    assert_eq!(notes, [1, 5, 6]);
}

#[test]
fn a_setting_that_is_not_simulated_is_an_error() {
    let error = |settings| config(settings).create::<FutureProducer>().err().unwrap().to_string();
    assert!(error("acks=2").contains("`acks` cannot be `2`"));
    assert!(error("enable.gapless.guarantee=true").contains("enable.gapless.guarantee"));
    assert!(error("transactional.id=t").contains("transactions"));
    let valid = "bootstrap.servers=x sasl.username=u group.id=g session.timeout.ms=6000 \
         queue.buffering.max.ms=0";
    assert!(error(valid).contains("only a program of"), "{}", error(valid));
}

#[test]
fn a_program_returns_when_its_crash_ends_at_the_latest_with_the_run() {
    let starts = |crash: Fault| {
        let scenario = with_orders(scenario()).fault(crash.at(Duration::from_secs(5)));
        let (_, starts) = run_on(&["app"], scenario, |_, notes| async move {
            notes.lock().unwrap().push(());
            let consumer = member("");
            while consumer.recv().await.is_ok() {}
        });
        starts.len()
    };

    let crash = || Fault::crash(Target::Client("app"));
    assert_eq!(starts(crash()), 1);
    for seconds in [24, 25, 26] {
        assert_eq!(starts(crash().lasting(Duration::from_secs(seconds))), 2, "{seconds} s");
    }
}
