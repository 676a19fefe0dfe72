//! The different errors that clients have met.

use faultline_trace::{MemberEvent, OperationError, TraceKind};
use faultline_world::name::Name;

use crate::Timeline;

/// An error, and what it has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientFailure {
    /// A send to this partition has ended without an acknowledgement.
    Send(Name, OperationError),
    /// An attempt has failed, and the producer has retried.
    Attempt(OperationError),
    Commit(OperationError),
    /// A consumer has stopped with this message.
    Read(String),
}

impl Timeline {
    /// Each different failure once, in the order in which they first occurred.
    pub fn failures(&self) -> &[ClientFailure] {
        &self.errors.0
    }
}

#[derive(Default)]
pub(crate) struct Errors(Vec<ClientFailure>);

impl Errors {
    pub fn apply(&mut self, what: &TraceKind) {
        let failure = match *what {
            TraceKind::Unknown { error: OperationError::NotAwaited, .. } => return,
            TraceKind::Failed { partition, error, .. }
            | TraceKind::Unknown { partition, error, .. } => ClientFailure::Send(partition, error),
            TraceKind::BatchRetried { error, .. } => ClientFailure::Attempt(error),
            TraceKind::Member(MemberEvent::CommitFailed { error }) => ClientFailure::Commit(error),
            TraceKind::ReadFailed { ref error, .. } => ClientFailure::Read(error.clone()),
            _ => return,
        };
        if !self.0.contains(&failure) {
            self.0.push(failure);
        }
    }
}
