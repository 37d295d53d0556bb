//! Queues one partition's writes that have ended, but are acknowledged only after a flush (`flush.messages`).
//!
//! Pure. Writes continue during a flush, and are covered by the next one. Invariant: writes are acknowledged
//! in order, so that with `flush.messages` the high watermark never exceeds the recovery point.

use std::collections::VecDeque;

use engine::CompletedAppend;
use protocol::ids::Offset;

/// A write that was returned to the log.
pub struct UnflushedWrite {
    /// The result of each append.
    pub done: Vec<CompletedAppend>,
    /// The number of bytes that the log grew by.
    pub bytes: u64,
    /// The end of the log after this write.
    pub log_end: Offset,
    /// Whether it is acknowledged only when the log is flushed up to `log_end`.
    pub must_flush: bool,
}

/// The writes that wait for a flush, oldest first.
#[derive(Default)]
pub struct UnflushedWrites {
    writes: VecDeque<UnflushedWrite>,
}

impl UnflushedWrites {
    /// Queues a write, or returns it if it need not wait for a flush.
    pub fn admit(&mut self, write: UnflushedWrite) -> Option<UnflushedWrite> {
        if self.writes.is_empty() && !write.must_flush {
            return Some(write);
        }
        self.writes.push_back(write);
        None
    }

    /// Removes the next write that can be acknowledged after a flush up to `recovery_point`.
    pub fn release(&mut self, recovery_point: Offset) -> Option<UnflushedWrite> {
        (self.writes).pop_front_if(|it| !it.must_flush || it.log_end <= recovery_point)
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The number of appends that wait.
    pub fn appends(&self) -> usize {
        self.writes.iter().map(|it| it.done.len()).sum()
    }

    /// Removes the next write, flushed or not.
    pub fn take_first(&mut self) -> Option<UnflushedWrite> {
        self.writes.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(log_end: i64, must_flush: bool) -> UnflushedWrite {
        UnflushedWrite {
            done: Vec::new(),
            bytes: 1,
            log_end: Offset(log_end),
            must_flush,
        }
    }

    fn ends(unflushed: &mut UnflushedWrites, recovery_point: i64) -> Vec<i64> {
        std::iter::from_fn(|| unflushed.release(Offset(recovery_point)))
            .map(|write| write.log_end.0)
            .collect()
    }

    #[test]
    fn a_flush_releases_the_writes_that_it_covers_in_order() {
        let mut unflushed = UnflushedWrites::default();
        assert!(unflushed.admit(write(3, false)).is_some());
        for (log_end, must_flush) in [(5, true), (6, false), (9, true), (9, false)] {
            assert!(unflushed.admit(write(log_end, must_flush)).is_none());
        }
        assert!(ends(&mut unflushed, 4).is_empty());
        assert_eq!(ends(&mut unflushed, 5), [5, 6]);
        assert!(ends(&mut unflushed, 8).is_empty());
        assert_eq!(ends(&mut unflushed, 9), [9, 9]);
        assert!(unflushed.is_empty());
        assert!(unflushed.admit(write(12, true)).is_none());
        assert_eq!(
            unflushed.take_first().map(|write| write.log_end),
            Some(Offset(12))
        );
    }
}
