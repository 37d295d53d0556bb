//! The wall clock, in the unit of record timestamps.

use std::cell::Cell;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use protocol::ids::TimestampMs;

/// The current time in milliseconds since 1970.
pub fn now_ms() -> TimestampMs {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    TimestampMs(since.unwrap_or_default().as_millis() as i64)
}

/// The same, but read only once in a turn of the runtime.
pub fn turn_ms() -> TimestampMs {
    thread_local! {
        static LAST: Cell<Option<(Instant, TimestampMs)>> = const { Cell::new(None) };
    }
    let turn = ring::timer::now();
    let known = LAST.get().filter(|(at, _)| *at == turn);
    let reading = known.unwrap_or_else(|| (turn, now_ms()));
    LAST.set(Some(reading));
    reading.1
}
