//! Names the setting behind a timeout of a connection, because a library may derive that timeout
//! from another setting.

use std::time::Duration;

use faultline_config::{ClientProfile, Connects};
use faultline_protocol::observe::{Limit, LimitEvent};

/// Returns `event` with the setting that a user of `library` can change, and with its value.
pub(crate) fn with_own_setting(
    event: LimitEvent,
    library: &ClientProfile,
    request_timeout: Duration,
) -> LimitEvent {
    if event.limit == Limit::ConnectionTimeout && library.connects != Connects::AsRequest {
        return event;
    }
    LimitEvent { about: event.about, ..Limit::RequestTimeout.after(request_timeout) }
}
