//! What a client says that it waits for.

use faultline_protocol::reasons::Awaited;
use faultline_protocol::{BrokerId, ErrorCode};

/// One wait of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Wait {
    /// The index of the partition, or `None` if the whole client waits.
    pub partition: Option<i32>,
    pub awaited: Awaited,
    pub broker: Option<BrokerId>,
    /// The error after which it backs off.
    pub error: Option<ErrorCode>,
}

impl Wait {
    /// A wait of the whole client.
    pub fn of(awaited: Awaited) -> Wait {
        Wait { partition: None, awaited, broker: None, error: None }
    }

    pub(crate) fn in_partition(partition: i32, awaited: Awaited, broker: Option<BrokerId>) -> Wait {
        Wait { partition: Some(partition), awaited, broker, error: None }
    }
}
