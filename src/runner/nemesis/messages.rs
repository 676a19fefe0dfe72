//! Records the faults that delay, drop or reject messages, and lets the network tell messages
//! apart.

use faultline_protocol::{ErrorCode, ErrorName};
use faultline_scenario::{Action, Messages, Variant};
use faultline_server::injected;
use faultline_trace::TraceKind;
use faultline_trace::outcome::FiredFault;
use faultline_world::sim::{Direction, FrameReader, Hit, MessageEffect};
use kafka_protocol::messages::ApiKey;

use super::{Injector, Nemesis};

/// The key of the frames that open a connection between two commands. The keys of their data lie
/// between it and zero.
pub const TCP_OPEN: i16 = Messages::TCP_AFTER_FSYNC - 1;

/// Kafka's request header begins with API key, API version and correlation id. A response begins
/// with the correlation id.
pub const FRAME_READER: FrameReader = FrameReader {
    stream: |frame| {
        frame
            .first_chunk()
            .map(|key| i16::from_be_bytes(*key))
            .filter(|key| (TCP_OPEN..0).contains(key))
    },
    request: |frame| {
        let (key, rest) = frame.split_first_chunk()?;
        let correlation = rest.get(2..)?.first_chunk()?;
        Some((i16::from_be_bytes(*key), i32::from_be_bytes(*correlation)))
    },
    response: |frame| frame.first_chunk().map(|correlation| i32::from_be_bytes(*correlation)),
    is_partial: injected::is_partial,
    stand_in: injected::stand_in,
    rejection: injected::rejection,
    topics: Some(injected::TOPIC_READER),
};

/// Whether a variant needs the network to tell messages apart.
pub(crate) fn needs_frame_reader(variant: &Variant) -> bool {
    variant.faults.iter().any(|fault| message_fault(&fault.action).is_some())
}

/// The effect of an action on a message, if it is a message fault.
pub(super) fn message_fault(action: &Action) -> Option<MessageEffect> {
    if let Action::Network(action) = action { action.on_messages() } else { None }
}

impl Nemesis {
    /// Records which messages were hit. A message fault fires with its first hit, and not at its
    /// start.
    pub(super) fn note_hits(&mut self) {
        if !self.has_message_faults {
            return;
        }

        for hit in self.cluster.testbed.take_hits() {
            let Some(index) = self.rules.get(&hit.rule).copied() else { continue };
            self.note_hit(index, &hit);
            if hit.is_last {
                self.rules.remove(&hit.rule);
                self.finish(index, hit.at);
            }
        }
    }

    fn note_hit(&mut self, index: usize, hit: &Hit) {
        let Some(effect) = message_fault(&self.schedule.entries[index].fault.action) else {
            return;
        };

        let direction = match hit.direction {
            Direction::Request => "request",
            Direction::Response => "response",
        };
        let kind =
            ApiKey::try_from(hit.kind).map_or_else(|()| "TCP".to_owned(), |key| format!("{key:?}"));
        let what = format!("the {kind} {direction} from {} to {}", hit.from, hit.to);

        let mut machine = "lab";
        let detail = match effect {
            MessageEffect::Delay(by) => format!("held {what} back for {by:?}"),
            MessageEffect::Drop => format!("dropped {what}, and their connection"),
            MessageEffect::Reject(code) => {
                // The rejection is an event of its client, because it exempts only what that client
                // does.
                machine = &hit.from;
                let error = ErrorName(ErrorCode::try_from_code(code).expect("it is an error"));
                format!("{error} for its {kind} request to {}", hit.to)
            }
        };

        let resolved = match &self.schedule.entries[index].resolved {
            named if named.is_empty() => vec![hit.from.to_string(), hit.to.to_string()],
            named => named.clone(),
        };
        let at = self.scenario_time(hit.at);

        let mut state = self.cluster.recorder.state();
        state.push(
            hit.at,
            machine,
            TraceKind::FaultHit { index, detail, from: (*hit.from).into(), to: (*hit.to).into() },
        );
        if !state.faults.iter().rev().any(|fired| fired.index == index) {
            state.faults.push(FiredFault { index, at, ended_at: None, resolved, refused: None });
        }
    }

    /// Records the last hits, and forgets all rules.
    pub(super) fn forget_rules(&mut self) {
        self.note_hits();
        self.rules.clear();
    }
}
