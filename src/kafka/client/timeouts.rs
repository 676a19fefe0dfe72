//! Names the setting behind a timeout of a connection, because a library may derive that timeout
//! from another setting.

use std::time::Duration;

use faultline_config::{ClientProfile, Connects};
use faultline_protocol::observe::{Limit, LimitEvent};

/// Returns `event` with the setting that a user of `library` can change, and with its value. A
/// timeout that is fixed in the library's code has none.
pub(crate) fn with_own_setting(
    event: LimitEvent,
    library: &ClientProfile,
    request_timeout: Duration,
) -> Option<LimitEvent> {
    let of_request =
        LimitEvent { about: event.about, ..Limit::RequestTimeout.after(request_timeout) };
    if event.limit == Limit::ConnectionTimeout {
        return Some(if library.connects == Connects::AsRequest { of_request } else { event });
    }

    // Each deadline that follows from the request timeout is at least as long.
    if event.value >= of_request.value { Some(of_request) } else { None }
}
