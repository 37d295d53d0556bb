//! The wall clock.

use std::time::SystemTime;

/// Returns the current time in milliseconds since 1970.
pub fn now_millis() -> i64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    now.map_or(0, |since| since.as_millis() as i64)
}
