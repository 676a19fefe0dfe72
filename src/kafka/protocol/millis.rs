//! Times as requests and responses hold them: `_ms` fields of type int32.

use std::time::Duration;

/// Converts a field to a duration. A negative value becomes zero.
pub fn duration_of(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

/// Converts a duration to a field, which holds at most 24 days.
pub fn millis_of(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
