//! The history of a run in compact form, and the view through which any history is read.

use std::borrow::Cow;
use std::collections::BTreeMap;

use faultline_world::name::Name;
use itertools::Either;

use super::{
    EventType, Function, HistoryEvent, MicroOp, Ops, Rebalance, RecordValue, Records, Value,
};
use crate::OperationError;

/// The history of a run. Nearly all of its lines are single sends or polls, which take a quarter of
/// a [`HistoryEvent`] here.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct History(Vec<Entry>);

#[derive(Clone, PartialEq, Debug)]
enum Entry {
    Send(PlainSend),
    Poll(PlainPoll),
    Whole(Box<HistoryEvent>),
}

const _: () = assert!(size_of::<Entry>() <= 48, "a run keeps two entries for each record");

/// The invocation or the completion of one send without an error. Its index is its position.
#[derive(Clone, PartialEq, Debug)]
struct PlainSend {
    time: u64,
    partition: Name,
    value: u64,
    /// It is -1 if it is not known, as in Kafka's `RecordMetadata`.
    offset: i64,
    /// The outer box keeps the field at one word.
    record_key: Option<Box<RecordKey>>,
    after_event: u32,
    process: u16,
    kind: EventType,
    tombstone: bool,
}

#[derive(Clone, PartialEq, Debug)]
struct RecordKey(Box<str>);

impl PlainSend {
    /// Returns `None` if this form cannot hold all of the event.
    #[inline]
    fn of(event: &HistoryEvent) -> Option<PlainSend> {
        let HistoryEvent {
            f: Function::Send,
            error: None,
            seek_to_beginning: None,
            rebalance_log: None,
            group: None,
            committed: None,
            ..
        } = event
        else {
            return None;
        };

        let [
            MicroOp::Send {
                key,
                value,
                offset: offset @ (None | Some(0..)),
                record_key,
                tombstone,
            },
        ] = event.ops()
        else {
            return None;
        };

        Some(PlainSend {
            time: event.time,
            partition: *key,
            value: value.as_u64()?,
            offset: offset.unwrap_or(-1),
            record_key: record_key.clone().map(|key| Box::new(RecordKey(key))),
            after_event: event.after_event.try_into().ok()?,
            process: event.process.try_into().ok()?,
            kind: event.kind,
            tombstone: *tombstone,
        })
    }

    #[inline]
    fn record(&self) -> SentRecord<'_> {
        SentRecord {
            key: self.partition,
            value: self.value.into(),
            offset: if self.offset >= 0 { Some(self.offset) } else { None },
            record_key: self.record_key.as_ref().map(|key| &*key.0),
            tombstone: self.tombstone,
        }
    }

    fn op(&self) -> MicroOp {
        let SentRecord { key, value, offset, record_key, tombstone } = self.record();
        let record_key = record_key.map(Box::from);
        MicroOp::Send { key, value: value.to_json(), offset, record_key, tombstone }
    }
}

/// The invocation or the completion of a poll without an error or a rebalance.
#[derive(Clone, PartialEq, Debug)]
struct PlainPoll {
    time: u64,
    /// The partition, the offset and the value of each. An invocation has none.
    records: Box<[(Name, i64, u64)]>,
    #[allow(clippy::box_collection, reason = "the box keeps the field at one word")]
    committed: Option<Box<BTreeMap<Name, i64>>>,
    after_event: u32,
    process: u16,
    kind: EventType,
}

impl PlainPoll {
    /// Returns `None` if this form cannot hold all of the event.
    fn of(event: &HistoryEvent) -> Option<PlainPoll> {
        let HistoryEvent {
            f: Function::Poll,
            error: None,
            seek_to_beginning: None,
            rebalance_log: None,
            group: None,
            ..
        } = event
        else {
            return None;
        };

        let count = match (event.kind, event.ops()) {
            (EventType::Invoke, _) if event.value.is_none() => 0,
            (EventType::Ok, [MicroOp::Poll { records }])
                if !records.values().any(Vec::is_empty) =>
            {
                records.values().map(Vec::len).sum()
            }
            _ => return None,
        };
        let mut records = Vec::with_capacity(count);
        for (partition, offset, value) in event.polled() {
            records.push((partition, offset?, value.as_u64()?));
        }

        Some(PlainPoll {
            time: event.time,
            records: records.into(),
            committed: event.committed.clone(),
            after_event: event.after_event.try_into().ok()?,
            process: event.process.try_into().ok()?,
            kind: event.kind,
        })
    }

    fn op(&self) -> Option<MicroOp> {
        if self.kind == EventType::Invoke {
            return None;
        }

        let mut records = Records::new();
        for &(partition, offset, value) in &self.records {
            records.entry(partition).or_default().push((Some(offset), value.into()));
        }
        Some(MicroOp::Poll { records })
    }
}

impl History {
    /// Saves it as JSON Lines, see [`write`](super::write()).
    pub fn write(
        &self,
        out: &mut impl std::io::Write,
        config: &super::HistoryConfig,
    ) -> std::io::Result<()> {
        super::write(out, config, self.iter().map(Operation::to_event))
    }

    /// Reserves address space, which costs no memory until it is used. If that fails, the history
    /// grows on demand.
    pub fn reserve(&mut self, entries: usize) {
        _ = self.0.try_reserve(entries);
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an event, whose position becomes its index.
    #[inline]
    pub fn push(&mut self, event: HistoryEvent) {
        // A client may still edit its last poll, which therefore becomes compact only now.
        if let Some(last) = self.0.last_mut()
            && let Entry::Whole(event) = last
            && let Some(poll) = PlainPoll::of(event)
        {
            *last = Entry::Poll(poll);
        }

        let entry = match PlainSend::of(&event) {
            Some(send) => Entry::Send(send),
            None => Entry::Whole(Box::new(HistoryEvent { index: self.0.len() as u64, ..event })),
        };
        self.0.push(entry);
    }

    pub fn get(&self, index: usize) -> Option<Operation<'_>> {
        if index < self.len() { Some(self.operation(index)) } else { None }
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Operation<'_>> + Clone {
        self.range(0..self.len())
    }

    /// The operations whose indexes are in a range.
    pub fn range(
        &self,
        indexes: std::ops::Range<usize>,
    ) -> impl DoubleEndedIterator<Item = Operation<'_>> + Clone {
        (indexes.start..indexes.end.min(self.len())).map(|index| self.operation(index))
    }

    /// Each record that an invocation or a completion sends.
    pub fn sends(&self) -> impl Iterator<Item = (Operation<'_>, SentRecord<'_>)> {
        self.iter().flat_map(|operation| operation.sends().map(move |record| (operation, record)))
    }

    /// An event to change. It is no longer compact afterwards.
    ///
    /// # Panics
    /// If there is no event with this index.
    pub fn edit(&mut self, index: usize) -> &mut HistoryEvent {
        if let Cow::Owned(event) = self.operation(index).to_event() {
            self.0[index] = Entry::Whole(Box::new(event));
        }
        let Entry::Whole(event) = &mut self.0[index] else { unreachable!("it was just replaced") };
        event
    }

    /// As [`History::edit`], for the event that was added last.
    pub fn edit_last(&mut self) -> &mut HistoryEvent {
        self.edit(self.len() - 1)
    }

    /// All events in their full form.
    pub fn to_events(&self) -> Vec<HistoryEvent> {
        self.iter().map(|operation| operation.to_event().into_owned()).collect()
    }
}

impl FromIterator<HistoryEvent> for History {
    fn from_iter<I: IntoIterator<Item = HistoryEvent>>(events: I) -> History {
        let mut history = History::default();
        for event in events {
            history.push(event);
        }
        history
    }
}

/// A history in either form: that of a run, or the lines of a file.
pub trait Operations {
    fn count(&self) -> usize;

    /// # Panics
    /// If `position` is not below the count.
    fn operation(&self, position: usize) -> Operation<'_>;
}

impl Operations for History {
    fn count(&self) -> usize {
        self.len()
    }

    #[inline]
    fn operation(&self, position: usize) -> Operation<'_> {
        match &self.0[position] {
            Entry::Whole(event) => Operation::of(event),
            Entry::Send(send) => Operation {
                index: position as u64,
                process: send.process.into(),
                kind: send.kind,
                f: Function::Send,
                time: send.time,
                after_event: send.after_event as usize,
                body: Body::Send(send),
            },
            Entry::Poll(poll) => Operation {
                index: position as u64,
                process: poll.process.into(),
                kind: poll.kind,
                f: Function::Poll,
                time: poll.time,
                after_event: poll.after_event as usize,
                body: Body::Poll(poll),
            },
        }
    }
}

impl Operations for Vec<HistoryEvent> {
    fn count(&self) -> usize {
        self.len()
    }

    fn operation(&self, position: usize) -> Operation<'_> {
        Operation::of(&self[position])
    }
}

/// A view of one line of a history. [`HistoryEvent`] describes its fields and what its methods
/// return.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    pub index: u64,
    pub process: i64,
    pub kind: EventType,
    pub f: Function,
    pub time: u64,
    pub after_event: usize,
    body: Body<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Body<'a> {
    Send(&'a PlainSend),
    Poll(&'a PlainPoll),
    Whole(&'a HistoryEvent),
}

/// A view of a [`MicroOp::Send`].
#[derive(Clone, Copy, Debug)]
pub struct SentRecord<'a> {
    /// The partition.
    pub key: Name,
    pub value: RecordValue<'a>,
    pub offset: Option<i64>,
    pub record_key: Option<&'a str>,
    pub tombstone: bool,
}

impl<'a> Operation<'a> {
    #[inline]
    pub fn of(event: &'a HistoryEvent) -> Operation<'a> {
        let &HistoryEvent { index, process, kind, f, time, after_event, .. } = event;
        Operation { index, process, kind, f, time, after_event, body: Body::Whole(event) }
    }

    /// The records that it sends.
    #[inline]
    pub fn sends(self) -> impl Iterator<Item = SentRecord<'a>> {
        let (mut plain, mut ops) = match self.body {
            Body::Send(send) => (Some(send), [].iter()),
            Body::Poll(_) => (None, [].iter()),
            Body::Whole(event) => (None, event.ops().iter()),
        };

        let sent = |op: &'a MicroOp| {
            let &MicroOp::Send { key, ref value, offset, ref record_key, tombstone } = op else {
                return None;
            };
            Some(SentRecord {
                key,
                value: value.into(),
                offset,
                record_key: record_key.as_deref(),
                tombstone,
            })
        };

        std::iter::from_fn(move || {
            plain.take().map(PlainSend::record).or_else(|| ops.find_map(sent))
        })
    }

    /// The partition, the offset and the value of each record that its polls have returned.
    #[inline]
    pub fn polled(self) -> impl Iterator<Item = (Name, Option<i64>, RecordValue<'a>)> {
        if let Body::Poll(poll) = self.body {
            let records = poll.records.iter();
            return Either::Left(records.map(|&(key, at, value)| (key, Some(at), value.into())));
        }

        let records = self.whole().into_iter().flat_map(HistoryEvent::polled);
        Either::Right(records.map(|(key, offset, value)| (key, offset, value.into())))
    }

    /// Whether it says what it sent, polled or assigned.
    pub fn has_value(self) -> bool {
        match self.body {
            Body::Send(_) => true,
            Body::Poll(poll) => poll.kind != EventType::Invoke,
            Body::Whole(event) => event.value.is_some(),
        }
    }

    pub fn keys(self) -> &'a [Name] {
        self.whole().map_or(&[], HistoryEvent::keys)
    }

    #[inline]
    pub fn error(self) -> Option<OperationError> {
        self.whole()?.error
    }

    pub fn group(self) -> Option<&'static str> {
        self.whole()?.group.map(Name::as_str)
    }

    pub fn committed(self) -> Option<&'a BTreeMap<Name, i64>> {
        match self.body {
            Body::Send(_) => None,
            Body::Poll(poll) => poll.committed.as_deref(),
            Body::Whole(event) => event.committed.as_deref(),
        }
    }

    pub fn rebalances(self) -> &'a [Rebalance] {
        self.whole().and_then(|event| event.rebalance_log.as_deref()).unwrap_or(&[])
    }

    pub fn seeks_to_beginning(self) -> bool {
        self.whole().is_some_and(|event| event.seek_to_beginning == Some(true))
    }

    /// The line in its full form.
    pub(crate) fn to_event(self) -> Cow<'a, HistoryEvent> {
        let Operation { index, process, kind, f, time, after_event, body } = self;
        let (op, committed) = match body {
            Body::Whole(event) => return Cow::Borrowed(event),
            Body::Send(send) => (Some(send.op()), None),
            Body::Poll(poll) => (poll.op(), poll.committed.clone()),
        };

        let value = op.map(|op| Value::Ops(Ops::from([op])));
        Cow::Owned(HistoryEvent {
            index,
            time,
            after_event,
            committed,
            ..HistoryEvent::new(process, kind, f, value)
        })
    }

    #[inline]
    fn whole(self) -> Option<&'a HistoryEvent> {
        if let Body::Whole(event) = self.body { Some(event) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use itertools::iproduct;
    use serde_json::Value as Json;

    use super::*;

    #[test]
    fn every_event_comes_back_as_it_was_added() {
        let values = [Json::from(7), Json::from(-7), Json::from("text")];
        let cases = iproduct!(
            [-1, 3, 70_000],
            values,
            [None, Some(-1), Some(0)],
            [None, Some("key")],
            [None, Some(OperationError::TIMEOUT)]
        );
        let events = (0..).zip(cases).map(|(index, (process, value, offset, key, error))| {
            let op = MicroOp::Send {
                key: "t-0".into(),
                value,
                offset,
                record_key: key.map(Box::from),
                tombstone: key.is_some(),
            };
            let event = HistoryEvent::new(
                process,
                EventType::Info,
                Function::Send,
                Some(Value::Ops([op].into())),
            );
            HistoryEvent { index, time: index * 9, after_event: 5, error, ..event }
        });
        let events: Vec<HistoryEvent> = events.collect();
        let history: History = events.iter().cloned().collect();
        assert_eq!(history.to_events(), events);
        assert_eq!(history.0.iter().filter(|entry| matches!(entry, Entry::Send(_))).count(), 4);
    }

    #[test]
    fn every_poll_comes_back_as_it_was_added() {
        let text = r#"
            {"process":1,"type":"invoke","f":"poll"}
            {"process":1,"type":"ok","f":"poll","value":[{"op":"poll","records":{}}]}
            {"process":1,"type":"ok","f":"poll","committed":{"b":3},
             "value":[{"op":"poll","records":{"b":[[3,7],[4,8]],"a":[[0,9]]}}]}
            {"process":1,"type":"ok","f":"poll","value":[{"op":"poll","records":{"a":[]}}]}
            {"process":1,"type":"ok","f":"poll","value":[{"op":"poll","records":{"a":[[1,"x"]]}}]}
            {"process":1,"type":"info","f":"poll"}"#;
        let lines = serde_json::Deserializer::from_str(text).into_iter();
        let events = (0..).zip(lines).map(|(index, line)| HistoryEvent { index, ..line.unwrap() });
        let events: Vec<HistoryEvent> = events.collect();

        let history: History = events.iter().cloned().collect();
        assert_eq!(history.to_events(), events);
        assert_eq!(history.0.iter().filter(|entry| matches!(entry, Entry::Poll(_))).count(), 3);
    }
}
