//! Turns the attempts, resets and errors that clients report into events of the trace.

use faultline_checker::reference::Sight;
use faultline_client::{Attempt, ClientError, ConsumerError, PositionReset, RecordId};
use faultline_protocol::detail::{Detail, PositionStep};
use faultline_protocol::{ErrorCode, Placement};
use faultline_trace::{Because, MemberEvent, MirrorEvent, TraceKind};
use faultline_world::Time;
use faultline_world::name::Name;
use smallvec::SmallVec;

use crate::clients::{Consumer, Producer};
use crate::recorder::{Recorder, RunState};

/// Passes the fatal error of a producer with this transactional id to the rules. Returns whether
/// there is one.
pub(crate) fn note_fatal_error(
    now: Time,
    client: Name,
    id: Name,
    producer: &Producer,
    state: &mut RunState,
) -> bool {
    let Some(error) = producer.fatal_error() else { return false };
    state.timeline.note_fatal_error(client, &error.to_string());
    if let ClientError::Broker(code) = error {
        state.note(now, client, Detail::producer_failed(id, producer.id_and_epoch(), code));
    }
    true
}

/// Converts an attempt into a trace event, with values in place of record ids. A record that failed
/// while its batch was in flight is left out.
pub(crate) fn trace_of(attempt: Attempt, value_of: impl Fn(RecordId) -> Option<u64>) -> TraceKind {
    match attempt {
        Attempt::Sent {
            partition,
            crc,
            ids,
            number,
            broker,
            restated,
            topic_id: _,
            maybe_appended: _,
        } => {
            let values: SmallVec<u64, 2> = ids.iter().copied().filter_map(value_of).collect();
            TraceKind::BatchSent {
                partition: partition.name,
                crc,
                values,
                attempt: number,
                broker,
                restated,
            }
        }
        Attempt::Failed { partition, crc, number, error } => {
            let partition = partition.name;
            let error = error.into();
            TraceKind::BatchRetried { partition, crc, attempt: number, error }
        }
    }
}

/// The exceptions of `poll` that end the application of a group's member.
#[derive(Default)]
pub(crate) struct Thrown {
    /// An error of a broker. The member records it itself.
    pub error: Option<ErrorCode>,
    /// The first event at which a partition had no valid position, and might not be reset.
    pub without_position: Option<Because>,
}

/// Records the consumer's position resets and errors in the trace.
pub(crate) fn trace_resets_and_errors(
    now: Time,
    name: Name,
    consumer: &mut Consumer,
    recorder: &Recorder,
) -> Thrown {
    recorder.state().push_limits(now, name, consumer.take_limits());

    let is_member = consumer.group_metadata().is_some();
    for (partition, step) in consumer.take_steps() {
        let mut state = recorder.state();
        let partition = state.topics.latest(partition);
        state.note(now, name, Detail::Position(partition, step));
        if is_member && matches!(step, PositionStep::Validated { .. }) {
            state.see(now, name, || Sight::Validated { partition: partition.name });
        }

        let PositionStep::Placed { offset, by, .. } = step else { continue };
        recorder.relay(now, name, || {
            if is_member {
                MirrorEvent::Resumed { copy: partition.name, to: offset.0, by }
            } else {
                MirrorEvent::Begins { copy: partition.name, to: offset.0 }
            }
        });
        if is_member && by != Placement::Reset {
            let placed = MemberEvent::Placed { partition: partition.name, offset: offset.0, by };
            state.push_placement(now, name, partition, TraceKind::Member(placed));
        }
    }

    for PositionReset { partition, from, to, reason } in consumer.take_resets() {
        let mut state = recorder.state();
        let partition = state.topics.latest(partition);
        let what =
            TraceKind::PositionReset { partition: partition.name, from: from.0, to: to.0, reason };
        state.push_placement(now, name, partition, what);
    }

    let mut thrown = Thrown::default();
    for error in consumer.take_errors() {
        // An application survives damaged records, whether the broker or the consumer has noticed
        // the harm.
        if let ConsumerError::Broker { error, .. } = error
            && error != ErrorCode::CorruptMessage
        {
            thrown.error = Some(error);
            if is_member {
                continue;
            }
        }

        let mut state = recorder.state();
        let event = state.next_event();
        trace_read_error(now, name, &error, &mut state);
        if is_member && lacks_position(&error) {
            thrown.without_position.get_or_insert(event);
            state.timeline.note_fatal_error(name, &name_in_kafka(&error));
        } else {
            state.timeline.note_error(name, &name_in_kafka(&error));
        }
    }
    thrown
}

fn trace_read_error(now: Time, name: Name, error: &ConsumerError, state: &mut RunState) {
    use ConsumerError::*;

    let lacks_position = lacks_position(error);
    let is_corrupt =
        matches!(error, CorruptRecords { .. } | Broker { error: ErrorCode::CorruptMessage, .. });

    let partition = Some(state.topics.latest(error.partition()).name);
    let what =
        TraceKind::ReadFailed { partition, error: error.to_string(), lacks_position, is_corrupt };
    state.push(now, name, what);
}

fn lacks_position(error: &ConsumerError) -> bool {
    use ConsumerError::*;
    matches!(error, OffsetOutOfRange { .. } | NoOffsetForPartition { .. } | LogTruncation { .. })
}

/// The error code, or the exception that the Java client has for an error of its own.
fn name_in_kafka(error: &ConsumerError) -> String {
    match error {
        ConsumerError::OffsetOutOfRange { .. } => "OffsetOutOfRangeException".to_owned(),
        ConsumerError::NoOffsetForPartition { .. } => "NoOffsetForPartitionException".to_owned(),
        ConsumerError::LogTruncation { .. } => "LogTruncationException".to_owned(),
        ConsumerError::CorruptRecords { .. } => "KafkaException".to_owned(),
        ConsumerError::Broker { error, .. } => faultline_protocol::ErrorName(*error).to_string(),
    }
}
