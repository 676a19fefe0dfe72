//! Tells the records of users' programs apart. A history needs a unique value for each record, and
//! programs may send equal ones. So each record gets a number when it is first seen in a request.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use faultline_protocol::{Offset, TopicPartition};
use faultline_trace::history::{History, MicroOp, Operation, Value};
use faultline_trace::{CommandEvent, OperationError, TraceEvent, TraceKind};
use faultline_world::ConnId;
use faultline_world::name::Name;
use serde_json::Value as Json;

use super::workload::number_of;

/// A producer id, its epoch and a sequence number.
pub type Sequence = (i64, i16, i32);

#[derive(Default)]
pub struct Written {
    /// The number of the last record. The values of the scenario's own producers lie below the
    /// first one.
    pub last: u64,
    /// The topics that programs have written to. The scenario need not name them.
    pub topics: BTreeSet<String>,
    /// Whether a program has written in a transaction.
    pub has_transactions: bool,
    /// The records of transactions whose end their program has not seen.
    pub in_doubt: BTreeSet<u64>,
    /// The records whose last attempt got an error.
    pub never_retried: BTreeSet<u64>,
    /// The number of the first record with each topic, key and content.
    pub firsts: BTreeMap<(Name, Option<Bytes>, u64), u64>,
    /// The records by partition and content, in the order of their numbers.
    records: BTreeMap<(Name, u64), Vec<Record>>,
    /// The number of the record at an offset, by partition, offset and content.
    places: BTreeMap<(Name, Offset, u64), u64>,
    /// The places that were read before their numbers were known.
    undecided: BTreeSet<(Name, Offset, u64)>,
}

/// One appearance of a record in a request.
#[derive(Clone, Copy)]
pub struct Attempt {
    pub sender: Name,
    pub connection: ConnId,
    /// `None` without idempotence.
    pub sequence: Option<Sequence>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    InFlight,
    /// The response had an error.
    Rejected,
    /// It was acknowledged, it was sent with acks=0, or its program has ended.
    Over,
}

struct Record {
    number: u64,
    last: Attempt,
    stage: Stage,
    attempts: u32,
    /// The number of offsets at which it is known to be.
    places: u32,
}

impl Record {
    /// Without sequence numbers, a retry is an equal record after an error, or on another
    /// connection.
    fn is_retried_by(&self, next: Attempt) -> bool {
        if let Some((last, next)) =
            self.last.sequence.zip(next.sequence).filter(|(a, b)| (a.0, a.1) == (b.0, b.1))
        {
            return last == next;
        }
        let has_moved = self.stage == Stage::InFlight && self.last.connection != next.connection;
        self.last.sender == next.sender && (has_moved || self.stage == Stage::Rejected)
    }
}

impl Written {
    /// Returns the number of a record in a request, and how often it has been sent now.
    pub fn sent(
        &mut self,
        partition: TopicPartition,
        content: u64,
        attempt: Attempt,
    ) -> (u64, u32) {
        let equal = self.records.entry((partition.name, content)).or_default();
        if let Some(record) = equal.iter_mut().find(|record| record.is_retried_by(attempt)) {
            (record.last, record.stage, record.attempts) =
                (attempt, Stage::InFlight, record.attempts + 1);
            return (record.number, record.attempts);
        }
        self.last += 1;
        equal.push(Record {
            number: self.last,
            last: attempt,
            stage: Stage::InFlight,
            attempts: 1,
            places: 0,
        });
        self.topics.insert(partition.topic.0.to_string());
        (self.last, 1)
    }

    /// Notes the end of an attempt, with the offset if it was acknowledged.
    pub fn answered(
        &mut self,
        partition: Name,
        content: u64,
        number: u64,
        stage: Stage,
        offset: Option<Offset>,
    ) {
        let equal = self.records.get_mut(&(partition, content)).expect("it was sent");
        let record = equal.iter_mut().rfind(|record| record.number == number).expect("it was sent");
        record.stage = stage;
        if let Some(offset) = offset {
            record.places +=
                u32::from(self.places.insert((partition, offset, content), number) != Some(number));
        }
    }

    /// The value in the history for a payload that a consumer has read. It may be left to
    /// [`Written::complete`].
    #[inline]
    pub fn in_history(&mut self, partition: Name, offset: Offset, payload: &Json) -> Json {
        if self.records.is_empty() || !self.records.contains_key(&(partition, number_of(payload))) {
            return payload.clone();
        }
        let content = number_of(payload);
        let number = self.read(partition, offset, content);
        self.undecided.extend(number.is_none().then_some((partition, offset, content)));
        Json::from(number.unwrap_or(content))
    }

    /// Fills in the numbers that were unknown when their records were read. All programs must have
    /// ended.
    pub fn complete(&mut self, history: &mut History, trace: &mut [TraceEvent]) {
        for index in 0..history.len() {
            let Some(Value::Ops(ops)) = &mut history.edit(index).value else { continue };
            let [MicroOp::Poll { records }] = &mut ops[..] else { continue };
            for (partition, records) in records {
                for (offset, value) in records {
                    let (offset, content) = (Offset(offset.unwrap_or(-1)), number_of(value));
                    if self.undecided.contains(&(*partition, offset, content)) {
                        *value = Json::from(self.read(*partition, offset, content));
                    }
                }
            }
        }
        self.resolve_transactions(history, trace);
        self.date_failures(trace);
        // The scenario's own members know only the payloads of what they process, and no text.
        // Only their events name a cause.
        for event in trace.iter_mut().filter(|event| event.because.is_some()) {
            let TraceKind::Processed { partition, offset, value } = &mut event.what else {
                continue;
            };
            let (from, to) = value.map_or((0, u64::MAX), |content| (content, content));
            let mut known = self
                .places
                .range((*partition, Offset(*offset), from)..=(*partition, Offset(*offset), to));
            *value = known.next().map(|(_, number)| *number).or(*value);
        }
    }

    /// Moves each failed send to its last error. Only the end of its program shows that no retry
    /// follows that error.
    fn date_failures(&self, trace: &mut [TraceEvent]) {
        let mut errors = BTreeMap::new();
        for at in 0..trace.len() {
            match trace[at].what {
                TraceKind::Command(CommandEvent::Rejected { number })
                    if self.never_retried.contains(&number) =>
                {
                    errors.insert(number, at);
                }
                TraceKind::Failed { value, .. } | TraceKind::Unknown { value, .. } => {
                    let Some(error) = errors.remove(&value) else { continue };
                    let end = TraceKind::Command(CommandEvent::NeverRetried { number: value });
                    trace[error].what = std::mem::replace(&mut trace[at].what, end);
                }
                _ => {}
            }
        }
    }

    /// A transaction in doubt was aborted if nobody has read its records, not even the final
    /// reader.
    fn resolve_transactions(&mut self, history: &mut History, trace: &mut [TraceEvent]) {
        for value in
            history.iter().flat_map(Operation::polled).filter_map(|(.., value)| value.as_u64())
        {
            self.in_doubt.remove(&value);
        }
        let is_aborted = |it: &Operation<'_>| {
            it.error().is_some()
                && it.sends().any(|send| {
                    send.value.as_u64().is_some_and(|value| self.in_doubt.contains(&value))
                })
        };
        for index in Vec::from_iter(
            history.iter().enumerate().filter(|(_, it)| is_aborted(it)).map(|(index, _)| index),
        ) {
            history.edit(index).error = Some(OperationError::Aborted);
        }
        for event in trace {
            if let TraceKind::Unknown { value, error, .. } = &mut event.what
                && self.in_doubt.contains(value)
            {
                *error = OperationError::Aborted;
            }
        }
    }

    /// Returns the number of a record that a consumer has read. It is unknown while an
    /// acknowledgement may still say which of several equal records is at that offset. Content that
    /// no program has sent is its own number.
    pub fn read(&mut self, partition: Name, offset: Offset, content: u64) -> Option<u64> {
        let Some(equal) = self.records.get_mut(&(partition, content)) else { return Some(content) };
        if let Some(number) = self.places.get(&(partition, offset, content)) {
            return Some(*number);
        }
        if equal.len() > 1 && equal.iter().any(|record| record.stage != Stage::Over) {
            return None;
        }
        let record = equal
            .iter_mut()
            .min_by_key(|record| (record.places >= record.attempts, record.places))?;
        record.places += 1;
        self.places.insert((partition, offset, content), record.number);
        Some(record.number)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;

    use super::*;

    const CONTENT: u64 = 77;

    fn orders() -> TopicPartition {
        TopicPartition::new(&TopicName("orders".into()), 0)
    }

    fn send(written: &mut Written, connection: u64, sequence: Option<i32>) -> (u64, u32) {
        let (sender, sequence) = (Name::of("billing"), sequence.map(|sequence| (5, 0, sequence)));
        written.sent(
            orders(),
            CONTENT,
            Attempt { sender, connection: ConnId(connection), sequence },
        )
    }

    #[test]
    fn equal_values_on_one_connection_are_two_records_and_on_another_one_retries() {
        let written = &mut Written::default();
        assert_eq!(
            [1, 1, 2, 2, 2].map(|on| send(written, on, None)),
            [(1, 1), (2, 1), (1, 2), (2, 2), (3, 1)]
        );
    }

    #[test]
    fn the_sequence_of_an_idempotent_producer_decides_what_is_a_retry() {
        let written = &mut Written::default();
        assert_eq!(send(written, 1, Some(0)), (1, 1));
        assert_eq!(send(written, 2, Some(1)), (2, 1));
        written.answered(orders().name, CONTENT, 1, Stage::Over, Some(Offset(0)));
        assert_eq!(
            send(written, 3, Some(0)),
            (1, 2),
            "the client has not read its acknowledgement"
        );
    }

    #[test]
    fn a_copy_that_nobody_acknowledged_belongs_to_the_record_that_was_retried() {
        let (written, name) = (&mut Written::default(), orders().name);
        send(written, 1, None);
        written.answered(name, CONTENT, 1, Stage::Over, Some(Offset(0)));
        assert_eq!([1, 2].map(|on| send(written, on, None)), [(2, 1), (2, 2)]);
        assert_eq!(written.read(name, Offset(1), CONTENT), None);
        written.answered(name, CONTENT, 2, Stage::Over, Some(Offset(2)));
        assert_eq!(
            [0, 1, 2].map(|offset| written.read(name, Offset(offset), CONTENT)),
            [1, 2, 2].map(Some)
        );
    }
}
