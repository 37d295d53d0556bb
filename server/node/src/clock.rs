//! The wall clock, in the unit of record timestamps.

use std::time::{SystemTime, UNIX_EPOCH};

use protocol::ids::TimestampMs;

/// The current time in milliseconds since 1970.
pub fn now_ms() -> TimestampMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    TimestampMs(since.unwrap_or_default().as_millis() as i64)
}
