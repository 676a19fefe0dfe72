//! Builds histories from the output of `kafka-verifiable-producer`, `kafka-verifiable-consumer`,
//! `kafka-console-consumer` and `kcat -J`.
//!
//! Each file is the output of one client, so several files make one history. The tools identify
//! records only by payload, which an application may send twice ([`tell_apart`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use faultline_world::name::Name;
use rustc_hash::FxHashMap;
use serde::Deserialize;
use serde_json::Value as Json;

use super::jsonl::{BadLines, HistoryError, read_dated};
use super::{EventType, Function, HistoryConfig, HistoryEvent, MicroOp, Ops, Records, Value};

/// A tool may print a few lines of text before its first record.
const FIRST_LINES_MAX: usize = 20;

/// The topic name to use if no file names one. `kafka-console-consumer` does not print it.
const UNNAMED_TOPIC: &str = "topic";

/// A history from one or several files.
#[derive(Debug, Default)]
pub struct Joined {
    pub config: HistoryConfig,
    pub events: Vec<HistoryEvent>,
    /// Every event has a timestamp. `kcat` and `kafka-console-consumer` do not print one.
    pub has_times: bool,
    /// Every send and poll states its time. A line of a history may omit it, and then has time 0.
    pub is_dated: bool,
}

/// Merges named files into one history. Each file is a history or the output of one of Kafka's
/// tools. `group` is the consumer group of the tools' consumers, which no tool prints.
///
/// # Errors
/// Returns the name of the first file that cannot be read, with the reason.
pub fn join<N>(
    files: impl IntoIterator<Item = (N, io::Result<String>)>,
    group: Option<&str>,
) -> Result<Joined, (N, HistoryError)> {
    let mut config = None;
    let mut parts = Vec::new();
    let mut is_dated = true;
    for (name, text) in files {
        let part = text.map_err(HistoryError::Io).and_then(|text| Part::read(&text));
        let (part, is_part_dated) = part.map_err(|error| (name, error))?;
        is_dated &= is_part_dated;
        if let Part::History(found, _) = &part
            && !found.is_empty()
        {
            config.get_or_insert_with(|| found.clone());
        }
        parts.push(part);
    }

    let config = config.unwrap_or_default();
    if let [Part::History(_, events)] = &mut parts[..] {
        return Ok(Joined { config, events: std::mem::take(events), has_times: true, is_dated });
    }
    let has_times = parts.iter().all(Part::has_times);
    Ok(Joined { config, events: merge(parts, group), has_times, is_dated })
}

/// The content of one file.
enum Part {
    History(HistoryConfig, Vec<HistoryEvent>),
    Printed(Tool, Vec<Line>),
}

impl Part {
    /// Also returns whether every send and poll states its time.
    fn read(text: &str) -> Result<(Part, bool), HistoryError> {
        let mut tool = None;
        for line in text.lines().take(FIRST_LINES_MAX) {
            tool = Tool::of(line.trim());
            if tool.is_some() || line.starts_with('{') {
                break;
            }
        }

        let Some(tool) = tool else {
            let (config, events, is_dated) = read_dated(text)?;
            return Ok((Part::History(config, events), is_dated));
        };

        let part = Part::Printed(tool, lines(tool, text)?);
        let is_dated = part.has_times();
        Ok((part, is_dated))
    }

    fn has_times(&self) -> bool {
        matches!(self, Part::History(..) | Part::Printed(Tool::Verifiable, _))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Tool {
    /// The producer or the consumer: JSON with a `name` in each line.
    Verifiable,
    Kcat,
    ConsoleConsumer,
}

impl Tool {
    /// Detects the tool that printed this line.
    fn of(line: &str) -> Option<Tool> {
        if console_record(line).is_some() {
            return Some(Tool::ConsoleConsumer);
        }

        let Ok(Json::Object(line)) = serde_json::from_str(line) else { return None };
        let has = |keys: &[&str]| keys.iter().all(|key| line.contains_key(*key));
        if has(&["timestamp", "name"]) {
            return Some(Tool::Verifiable);
        }
        if has(&["topic", "partition", "offset", "payload"]) { Some(Tool::Kcat) } else { None }
    }
}

/// A relevant line of a tool's output.
struct Line {
    /// Nanoseconds; 0 if it is unknown.
    time: u64,
    what: What,
}

enum What {
    /// The program starts. Its output may be appended to that of an earlier run.
    Started,
    /// Without an offset it is unknown whether the record was written.
    Sent {
        topic: String,
        partition: Option<i32>,
        offset: Option<i64>,
        payload: Json,
        error: Option<String>,
    },
    Polled(Vec<Seen>),
    Committed(BTreeMap<Name, i64>),
}

/// A record that a consumer got.
struct Seen {
    topic: Option<String>,
    partition: i32,
    offset: i64,
    payload: Json,
}

/// A line of the verifiable producer or consumer (`VerifiableProducer`, `VerifiableConsumer`).
/// Lines with other names are about rebalances and the end.
#[derive(Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
enum Verifiable {
    StartupComplete {},
    ProducerSendSuccess {
        topic: String,
        partition: i32,
        offset: i64,
        value: Json,
    },
    ProducerSendError {
        topic: String,
        value: Json,
        message: Option<String>,
    },
    RecordData {
        topic: String,
        partition: i32,
        offset: i64,
        value: Json,
    },
    RecordsConsumed {
        partitions: Vec<Consumed>,
    },
    OffsetsCommitted {
        offsets: Vec<Committed>,
        success: bool,
    },
    #[serde(other)]
    Other,
}

#[derive(Deserialize)]
struct Consumed {
    count: usize,
}

#[derive(Deserialize)]
struct Committed {
    topic: String,
    partition: i32,
    offset: i64,
}

#[derive(Deserialize)]
struct Kcat {
    topic: String,
    partition: i32,
    offset: i64,
    payload: Json,
}

/// Reads what a tool has printed.
fn lines(tool: Tool, printed: &str) -> Result<Vec<Line>, HistoryError> {
    let mut found = Vec::new();
    let mut polled = Poll::default();
    let mut bad = BadLines::default();

    for (number, text) in (1..).zip(printed.split_inclusive('\n')) {
        // The tool may have been killed while it wrote its last line.
        if !text.ends_with('\n') {
            break;
        }

        let text = text.trim_end_matches(['\r', '\n']);
        match tool {
            Tool::ConsoleConsumer => match console_record(text) {
                Some(seen) => found.push(Line { time: 0, what: What::Polled(vec![seen]) }),
                None if text.is_empty() => {}
                None => bad.add(number, "no record with its partition and offset".to_owned()),
            },
            // The tools print messages for people between the records.
            _ if !text.starts_with('{') => {}
            Tool::Kcat => match serde_json::from_str::<Kcat>(text) {
                Ok(Kcat { topic, partition, offset, payload }) => {
                    let seen =
                        Seen { topic: Some(topic), partition, offset, payload: scalar(payload) };
                    found.push(Line { time: 0, what: What::Polled(vec![seen]) });
                }
                Err(error) => bad.add(number, error.to_string()),
            },
            Tool::Verifiable => {
                if let Err(reason) = verifiable(text, &mut polled, &mut found) {
                    bad.add(number, reason);
                }
            }
        }
    }

    if !polled.records.is_empty() {
        found.push(Line { time: polled.time, what: What::Polled(polled.records) });
    }
    if bad.count == 0 { Ok(found) } else { Err(HistoryError::Lines(bad)) }
}

/// A poll of the verifiable consumer, whose last line has not come yet.
#[derive(Default)]
struct Poll {
    time: u64,
    records: Vec<Seen>,
}

/// Adds a line of a verifiable tool.
fn verifiable(text: &str, polled: &mut Poll, found: &mut Vec<Line>) -> Result<(), String> {
    #[derive(Deserialize)]
    struct Stamped {
        timestamp: u64,
    }

    let error = |error: serde_json::Error| error.to_string();
    let time = serde_json::from_str::<Stamped>(text).map_err(error)?.timestamp * 1_000_000;

    let what = match serde_json::from_str(text).map_err(error)? {
        Verifiable::StartupComplete {} => What::Started,
        Verifiable::ProducerSendSuccess { topic, partition, offset, value } => {
            // With acks=0 the producer learns neither the offset nor whether the record was
            // written.
            let (offset, error) =
                if offset < 0 { (None, Some("acks=0".to_owned())) } else { (Some(offset), None) };
            What::Sent { topic, partition: Some(partition), offset, payload: scalar(value), error }
        }
        Verifiable::ProducerSendError { topic, value, message } => {
            let error = Some(message.unwrap_or_default());
            What::Sent { topic, partition: None, offset: None, payload: scalar(value), error }
        }
        Verifiable::RecordData { topic, partition, offset, value } => {
            polled.time = time;
            polled.records.push(Seen {
                topic: Some(topic),
                partition,
                offset,
                payload: scalar(value),
            });
            return Ok(());
        }
        Verifiable::RecordsConsumed { partitions } => {
            let records = std::mem::take(&mut polled.records);
            if partitions.iter().map(|partition| partition.count).sum::<usize>() != records.len() {
                return Err(
                    "the records are missing: run kafka-verifiable-consumer with --verbose"
                        .to_owned(),
                );
            }
            What::Polled(records)
        }
        Verifiable::OffsetsCommitted { offsets, success: true } => {
            let key =
                |commit: &Committed| Name::from(format!("{}-{}", commit.topic, commit.partition));
            What::Committed(offsets.iter().map(|commit| (key(commit), commit.offset)).collect())
        }
        Verifiable::OffsetsCommitted { success: false, .. } | Verifiable::Other => return Ok(()),
    };

    found.push(Line { time, what });
    Ok(())
}

/// Parses a record that `kafka-console-consumer` printed with `print.partition` and `print.offset`
/// (`DefaultMessageFormatter`). The payload is everything after the offset, including the key if it
/// was printed.
fn console_record(line: &str) -> Option<Seen> {
    let is_time = |column: &str| column == "NO_TIMESTAMP" || column.contains("Time:");
    let line = match line.split_once('\t') {
        Some((first, rest)) if is_time(first) => rest,
        _ => line,
    };

    let (partition, rest) = line.strip_prefix("Partition:")?.split_once('\t')?;
    let (offset, payload) = rest.strip_prefix("Offset:")?.split_once('\t')?;
    let partition = partition.parse().ok()?;
    let offset = offset.parse().ok()?;
    Some(Seen { topic: None, partition, offset, payload: payload.into() })
}

/// Converts a list or object to text, because a history holds only scalars.
fn scalar(payload: Json) -> Json {
    if payload.is_array() || payload.is_object() { payload.to_string().into() } else { payload }
}

/// Joins the parts in the order of their times. Within a part, and so within a process, the order
/// stays.
fn merge(parts: Vec<Part>, group: Option<&str>) -> Vec<HistoryEvent> {
    let known = Known::of(&parts);
    let taken = |part: &Part| match part {
        Part::History(_, events) => events.iter().map(|event| event.process).max(),
        Part::Printed(..) => None,
    };
    let mut process = parts.iter().filter_map(taken).max().map_or(0, |last| last + 1);

    let mut events: Vec<(u64, HistoryEvent)> = Vec::new();
    for part in parts {
        let is_timed = part.has_times();
        let of_part = match part {
            Part::History(_, events) => events,
            Part::Printed(tool, lines) => printed(tool, lines, &known, group, &mut process),
        };

        // Events without timestamps come last.
        let mut latest = if is_timed { 0 } else { u64::MAX };
        for event in of_part {
            latest = latest.max(event.time);
            events.push((latest, event));
        }
    }

    events.sort_by_key(|(time, _)| *time);
    let numbered = events.into_iter().zip(0..);
    numbered.map(|((_, event), index)| HistoryEvent { index, ..event }).collect()
}

/// Facts that some tools omit, collected from the other files.
#[derive(Default)]
struct Known {
    /// The topics that any file names.
    topics: BTreeSet<String>,
    /// By topic and payload: the partition in which a consumer found it.
    partitions_by_payload: BTreeMap<(String, String), i32>,
}

impl Known {
    fn of(parts: &[Part]) -> Known {
        let mut known = Known::default();
        for part in parts {
            match part {
                Part::History(_, events) => {
                    let keys = events.iter().flat_map(HistoryEvent::ops).flat_map(MicroOp::keys);
                    for key in keys {
                        if let Some((topic, _)) = key.as_str().rsplit_once('-') {
                            known.topics.insert(topic.to_owned());
                        }
                    }
                }
                Part::Printed(_, lines) => {
                    for line in lines {
                        known.add(&line.what);
                    }
                }
            }
        }
        known
    }

    fn add(&mut self, what: &What) {
        match what {
            What::Sent { topic, .. } => {
                self.topics.insert(topic.clone());
            }
            What::Polled(records) => {
                for Seen { topic, partition, payload, .. } in records {
                    if let Some(topic) = topic {
                        self.topics.insert(topic.clone());
                    }
                    let topic = topic.clone().unwrap_or_default();
                    self.partitions_by_payload.insert((topic, payload.to_string()), *partition);
                }
            }
            What::Started | What::Committed(_) => {}
        }
    }

    /// The partition of a consumer's record. If its tool prints no topic, and the other files name
    /// only one, it is in that topic.
    fn key_of(&self, seen: &Seen) -> Name {
        let only_topic = if self.topics.len() == 1 { self.topics.first() } else { None };
        let topic = seen.topic.as_ref().or(only_topic);
        format!("{}-{}", topic.map_or(UNNAMED_TOPIC, String::as_str), seen.partition).into()
    }

    /// The partition of a record whose producer did not learn it. A consumer may have found the
    /// record.
    fn partition_of(&self, topic: &str, payload: &Json) -> Name {
        let in_topic =
            |topic: &str| self.partitions_by_payload.get(&(topic.to_owned(), payload.to_string()));
        match in_topic(topic).or_else(|| in_topic("")) {
            Some(partition) => format!("{topic}-{partition}").into(),
            None => format!("{topic}-?").into(),
        }
    }
}

/// Converts one file to events. `process` is the next free process number.
fn printed(
    tool: Tool,
    lines: Vec<Line>,
    known: &Known,
    group: Option<&str>,
    process: &mut i64,
) -> Vec<HistoryEvent> {
    let mut events: Vec<HistoryEvent> = Vec::new();
    // All but kcat are members of a group.
    let subscribes = group.is_some() || tool != Tool::Kcat;
    let mut read: BTreeSet<Name> = BTreeSet::new();
    // The index of the first event of the current process.
    let mut first = 0;
    let mut lines = lines.into_iter().peekable();

    while let Some(Line { time, what }) = lines.next() {
        let event =
            |kind, f, value| HistoryEvent { time, ..HistoryEvent::new(*process, kind, f, value) };
        match what {
            What::Started => {}
            What::Sent { topic, partition, offset, payload, error } => {
                let key = match partition {
                    Some(partition) => format!("{topic}-{partition}").into(),
                    None => known.partition_of(&topic, &payload),
                };
                let kind = if offset.is_some() { EventType::Ok } else { EventType::Info };
                let sent = Value::Ops(Ops::from([MicroOp::send(key, payload, offset)]));
                events.push(HistoryEvent {
                    error: error.as_deref().map(crate::OperationError::parse),
                    ..event(kind, Function::Send, Some(sent))
                });
            }
            What::Polled(seen) => {
                let mut records = Records::new();
                for seen in seen {
                    let key = known.key_of(&seen);
                    read.insert(key);
                    records.entry(key).or_default().push((Some(seen.offset), seen.payload));
                }
                let polled = Value::Ops(Ops::from([MicroOp::Poll { records }]));
                events.push(event(EventType::Ok, Function::Poll, Some(polled)));
            }
            What::Committed(offsets) => {
                let committed = event(EventType::Ok, Function::Poll, Some(Value::Ops(Ops::new())));
                events.push(HistoryEvent { committed: Some(Box::new(offsets)), ..committed });
            }
        }

        // Each start of the tool is a process. It gets a subscription to all that it has read,
        // before its first event.
        let ends_process = lines.peek().is_none_or(|next| matches!(next.what, What::Started));
        if ends_process && first < events.len() {
            let keys: Vec<Name> = std::mem::take(&mut read).into_iter().collect();
            if subscribes && !keys.is_empty() {
                let time = events[first].time;
                let joined = HistoryEvent::new(
                    *process,
                    EventType::Ok,
                    Function::Subscribe,
                    Some(Value::Keys(keys)),
                );
                events.insert(first, HistoryEvent { time, group: group.map(Name::of), ..joined });
            }
            first = events.len();
            *process += 1;
        }
    }
    events
}

/// Distinguishes records with equal payloads. If one payload was acknowledged twice in a partition,
/// the offsets become part of the values. Other records with that payload are dropped, because each
/// could be a third send or a retry's copy.
pub fn tell_apart(events: &mut Vec<HistoryEvent>) {
    let acknowledged = acknowledged_twice(events);
    if acknowledged.is_empty() {
        return;
    }

    // The closure returns whether the record is kept.
    let rename = |key: Name, value: &mut Json, offset: Option<i64>| {
        let Some(offsets) = acknowledged.get(&(key, value.to_string())) else { return true };
        let Some(offset) = offset.filter(|offset| offsets.contains(offset)) else { return false };
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        *value = format!("{text} (offset {offset})").into();
        true
    };

    events.retain_mut(|event| {
        let Some(Value::Ops(ops)) = &mut event.value else { return true };
        if ops.is_empty() {
            return true;
        }
        ops.retain_mut(|op| match op {
            MicroOp::Send { key, value, offset, .. } => rename(*key, value, *offset),
            MicroOp::Poll { records } => {
                for (key, records) in records {
                    records.retain_mut(|(offset, value)| rename(*key, value, *offset));
                }
                true
            }
        });
        !ops.is_empty()
    });
}

/// The offsets of the payloads that were acknowledged at more than one, by partition and payload.
fn acknowledged_twice(events: &[HistoryEvent]) -> BTreeMap<(Name, String), BTreeSet<i64>> {
    let mut first_offsets: FxHashMap<(Name, &Json), i64> = FxHashMap::default();
    let mut repeated: BTreeMap<(Name, String), BTreeSet<i64>> = BTreeMap::new();

    let completed = events.iter().filter(|event| event.kind == EventType::Ok);
    for op in completed.flat_map(HistoryEvent::ops) {
        if let MicroOp::Send { key, value, offset: Some(offset), .. } = op {
            let first = *first_offsets.entry((*key, value)).or_insert(*offset);
            if first != *offset {
                repeated.entry((*key, value.to_string())).or_default().extend([first, *offset]);
            }
        }
    }
    repeated
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: &str = r#"{"timestamp":1000,"name":"startup_complete"}
{"timestamp":1001,"name":"producer_send_success","key":null,"value":"0","topic":"orders","partition":0,"offset":0}
{"timestamp":1004,"name":"producer_send_success","key":null,"value":"1","topic":"orders","partition":0,"offset":1}
{"timestamp":1005,"name":"producer_send_error","key":null,"value":"2","topic":"orders","exception":"class org.apache.kafka.common.errors.TimeoutException","message":"Expiring 1 record(s)"}
{"timestamp":1006,"name":"shutdown_complete"}
{"timestamp":1006,"name":"tool_data","sent":3,"acked":2,"target_throughput":-1,"avg_throughput":333.3}
"#;
    const CONSUMER: &str = r#"{"timestamp":1000,"name":"startup_complete"}
{"timestamp":1001,"name":"partitions_assigned","partitions":[{"topic":"orders","partition":0}]}
{"timestamp":1003,"name":"record_data","key":null,"value":"0","topic":"orders","partition":0,"offset":0}
{"timestamp":1003,"name":"records_consumed","count":1,"partitions":[{"topic":"orders","partition":0,"count":1,"minOffset":0,"maxOffset":0}]}
{"timestamp":1004,"name":"offsets_committed","offsets":[{"topic":"orders","partition":0,"offset":1}],"success":true}
{"timestamp":1007,"name":"record_data","key":null,"value":"2","topic":"orders","partition":0,"offset":2}
{"timestamp":1007,"name":"reco"#;

    fn joined(files: &[&'static str]) -> Result<Joined, String> {
        let files = files.iter().enumerate().map(|(at, text)| (at, Ok((*text).to_owned())));
        join(files, Some("billing")).map_err(|(file, error)| format!("{file}: {error}"))
    }

    /// `process kind f: what`, one event per line.
    fn told(joined: &Joined) -> Vec<String> {
        let text = |event: &HistoryEvent| {
            let what = match &event.value {
                Some(value) => serde_json::to_string(value).expect("JSON"),
                None => String::new(),
            };
            let committed = event
                .committed
                .as_deref()
                .into_iter()
                .flatten()
                .map(|(key, offset)| format!(" {key}:{offset}"));
            format!("{} {:?} {what}{}", event.process, event.kind, committed.collect::<String>())
        };
        joined.events.iter().map(text).collect()
    }

    #[test]
    fn the_verifiable_tools_are_joined_in_the_order_of_time() {
        let joined = joined(&[PRODUCER, CONSUMER]).expect("both are understood");
        let expected = [
            r#"0 Ok [{"op":"send","key":"orders-0","value":"0","offset":0}]"#,
            r#"1 Ok ["orders-0"]"#,
            r#"1 Ok [{"op":"poll","records":{"orders-0":[[0,"0"]]}}]"#,
            r#"0 Ok [{"op":"send","key":"orders-0","value":"1","offset":1}]"#,
            r"1 Ok [] orders-0:1",
            // The consumer's output reveals its partition.
            r#"0 Info [{"op":"send","key":"orders-0","value":"2"}]"#,
            r#"1 Ok [{"op":"poll","records":{"orders-0":[[2,"2"]]}}]"#,
        ];
        assert_eq!(told(&joined), expected);
        assert!(joined.has_times);
    }

    #[test]
    fn a_consumer_that_prints_no_records_is_a_mistake() {
        let silent: &str = r#"{"timestamp":1,"name":"startup_complete"}
{"timestamp":2,"name":"records_consumed","count":1,"partitions":[{"topic":"x","partition":0,"count":1,"minOffset":0,"maxOffset":0}]}
"#;
        let error = joined(&[PRODUCER, silent]).expect_err("nobody knows which records");
        assert_eq!(
            error,
            "1: line 2: the records are missing: run kafka-verifiable-consumer with --verbose"
        );
    }

    #[test]
    fn kcat_and_the_console_consumer_print_records() {
        let kcat = r#"{"topic":"orders","partition":1,"offset":7,"tstype":"create","ts":1,"broker":1,"key":null,"payload":"a"}
"#;
        let console = "CreateTime:1\tPartition:1\tOffset:7\ta\nPartition:1\tOffset:8\tb\tc\n";
        let joined = joined(&[kcat, console]).expect("both are understood");
        let expected = [
            r#"0 Ok ["orders-1"]"#,
            r#"0 Ok [{"op":"poll","records":{"orders-1":[[7,"a"]]}}]"#,
            r#"1 Ok ["orders-1"]"#,
            r#"1 Ok [{"op":"poll","records":{"orders-1":[[7,"a"]]}}]"#,
            r#"1 Ok [{"op":"poll","records":{"orders-1":[[8,"b\tc"]]}}]"#,
        ];
        assert_eq!(told(&joined), expected);
        assert!(!joined.has_times);
    }

    #[test]
    fn runs_whose_output_is_in_one_file_are_processes_of_their_own() {
        let twice: &'static str = Box::leak(PRODUCER.repeat(2).into_boxed_str());
        let processes = joined(&[twice])
            .expect("it is understood")
            .events
            .iter()
            .map(|event| event.process)
            .max();
        assert_eq!(processes, Some(1));
    }

    #[test]
    fn equal_payloads_are_told_apart_by_their_offsets() {
        let sent =
            |offset| Some(Value::Ops(Ops::from([MicroOp::send("x-0", "paid".into(), offset)])));
        let records = Records::from_iter([(
            "x-0".into(),
            vec![(Some(0), "paid".into()), (Some(4), "paid".into())],
        )]);
        let polled = Some(Value::Ops(Ops::from([MicroOp::Poll { records }])));
        let event = |kind, f, value| HistoryEvent::new(0, kind, f, value);
        let mut events = vec![
            event(EventType::Ok, Function::Send, sent(Some(0))),
            event(EventType::Ok, Function::Send, sent(Some(3))),
            event(EventType::Info, Function::Send, sent(None)),
            event(EventType::Ok, Function::Poll, polled),
        ];
        tell_apart(&mut events);
        let told = told(&Joined { events, ..Joined::default() });
        let expected = [
            r#"0 Ok [{"op":"send","key":"x-0","value":"paid (offset 0)","offset":0}]"#,
            r#"0 Ok [{"op":"send","key":"x-0","value":"paid (offset 3)","offset":3}]"#,
            r#"0 Ok [{"op":"poll","records":{"x-0":[[0,"paid (offset 0)"]]}}]"#,
        ];
        assert_eq!(told, expected);
    }
}
