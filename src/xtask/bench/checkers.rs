//! Measures how fast we check a history of a million operations.

use faultline_checker::check::{self, Options, analyze_with};
use faultline_trace::history::{
    self, EventType, Function, HistoryConfig, HistoryEvent, MicroOp, Records, Value,
};
use faultline_world::name::Name;

use super::{Ledger, Row};
use crate::stopwatch;

const OPERATIONS: u64 = 1_000_000;
const PRODUCERS: u64 = 8;
const KEYS: u64 = 16;
/// The operations of one round. In each round every consumer polls once, and one send is
/// acknowledged after it was read.
const ROUND: u64 = 40;
const CONSUMERS: u64 = 4;

const PLAIN: &str = "checkers";
const WRITE_WRITE: &str = "checkers with write-write edges";
const MEASUREMENTS: &str = "measurements of a history";
const READ: &str = "history read from JSON Lines";

pub fn measure(ledger: &mut Ledger) {
    ledger.measure(&[PLAIN, WRITE_WRITE, MEASUREMENTS, READ], rows);
}

fn rows() -> Vec<Row> {
    let history = healthy_history(OPERATIONS);
    let operations = history.iter().filter(|event| event.kind != EventType::Invoke).count();
    let detail = format!(
        "{operations} operations on {KEYS} keys by {PRODUCERS} producers, {CONSUMERS} consumers"
    );

    let row = |name: &'static str, work: &mut dyn FnMut()| {
        let clock = stopwatch();
        work();
        let value = operations as f64 / clock.elapsed().as_secs_f64();
        Row { name, value, unit: "operations / s", detail: detail.clone() }
    };

    let mut lines = Vec::new();
    history::write(&mut lines, &HistoryConfig::default(), &history)
        .expect("memory takes everything");
    let lines = String::from_utf8(lines).expect("JSON is UTF-8");

    vec![
        row(PLAIN, &mut || {
            assert!(analyze_with(&history, Options::default()).is_empty(), "it is healthy")
        }),
        row(WRITE_WRITE, &mut || {
            assert!(
                analyze_with(&history, Options { ww_deps: true }).is_empty(),
                "single sends do not interleave"
            );
        }),
        row(MEASUREMENTS, &mut || {
            assert!(check::measure(&history).realtime_lag_ms.is_some(), "polls lag")
        }),
        row(READ, &mut || {
            let (_, events) = history::read(&lines).expect("our own history");
            assert_eq!(events.len(), history.len());
        }),
    ]
}

/// Builds a history without anomalies. Producers send one value after another, and consumers see
/// each value at once, sometimes before its acknowledgement. Every consumer reads its own keys.
pub fn healthy_history(operations: u64) -> Vec<HistoryEvent> {
    let mut history = Vec::new();
    let mut add = |process: u64, kind, f, ops: Vec<MicroOp>| {
        let index = history.len() as u64;
        let event = HistoryEvent::new(process as i64, kind, f, Some(Value::Ops(ops.into())));
        history.push(HistoryEvent { index, time: index * 10_000, ..event });
    };

    let mut ends = [0i64; KEYS as usize];
    let mut read = [0i64; KEYS as usize];
    let keys: Vec<Name> = (0..KEYS).map(|key| format!("orders-{key}").into()).collect();
    let mut operation = 0;
    while operation < operations {
        let mut late = None;
        for _ in 0..ROUND - CONSUMERS {
            let key = (operation * 7 % KEYS) as usize;
            let producer = operation % PRODUCERS;
            let send = |offset| MicroOp::send(keys[key], value_at(key, ends[key]), offset);
            add(producer, EventType::Invoke, Function::Send, vec![send(None)]);
            let acknowledged = vec![send(Some(ends[key]))];
            ends[key] += 1;
            match late {
                None => late = Some((producer, acknowledged)),
                Some(_) => add(producer, EventType::Ok, Function::Send, acknowledged),
            }
            operation += 1;
        }

        for consumer in 0..CONSUMERS {
            let mut records = Records::new();
            for key in (0..KEYS as usize).filter(|key| *key as u64 % CONSUMERS == consumer) {
                let new =
                    (read[key]..ends[key]).map(|offset| (Some(offset), value_at(key, offset)));
                records.insert(keys[key], new.collect());
                read[key] = ends[key];
            }
            let process = PRODUCERS + consumer;
            add(process, EventType::Invoke, Function::Poll, Vec::new());
            add(process, EventType::Ok, Function::Poll, vec![MicroOp::Poll { records }]);
            operation += 1;
        }

        let (producer, acknowledged) = late.expect("the first send of the round");
        add(producer, EventType::Ok, Function::Send, acknowledged);
    }
    history
}

fn value_at(key: usize, offset: i64) -> serde_json::Value {
    serde_json::Value::from(offset * KEYS as i64 + key as i64)
}
