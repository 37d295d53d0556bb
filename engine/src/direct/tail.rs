//! The last writes of a log that bypasses the page cache, until its readers have got them. Pure.
//!
//! Invariant: the writes are consecutive, and end with the log. They may begin before its active segment, so their
//! positions only give their distances.

use super::Bypass;
use crate::journal::attachment::Batches;
use crate::read::LogReadRange;
use crate::read::pending::slice_of;
use crate::read::tail::TailSlice;
use bytes::Bytes;
use protocol::ids::{Offset, Position};
use std::collections::VecDeque;
use std::ops::Range;

/// Each takes at least a page. Their bytes are limited by the lag that `readers` allows.
const WRITES_MAX: usize = 4096;
const POSITION_MAX: Position = Position(1 << 30);

#[derive(Debug, Default)]
pub(super) struct Tail {
    writes: VecDeque<Batches>,
    end: Position,
    end_offset: Offset,
    /// The page cache has the writes from here on.
    cached_from: Offset,
}

impl Tail {
    pub(super) fn push(&mut self, offsets: Range<Offset>, bytes: Bytes, bypass: Bypass) {
        if offsets.start != self.end_offset || self.writes.len() == WRITES_MAX {
            self.clear();
        }
        if self.end > POSITION_MAX {
            let start = self.writes.front().map_or(self.end, |it| it.position);
            (self.writes.iter_mut()).for_each(|it| it.position = Position(it.position - start));
            self.end = Position(self.end - start);
        }
        let (position, offset) = (self.end, offsets.start);
        (self.end, self.end_offset) = (position + bytes.len() as u32, offsets.end);
        if bypass != Bypass::Off {
            self.cached_from = offsets.end;
        }
        self.writes.push_back(Batches {
            position,
            offset,
            bytes,
        });
    }

    /// Drops the writes that have only records before `offset`.
    pub(super) fn drop_before(&mut self, offset: Offset) {
        let needed_from = match offset < self.end_offset {
            true => self.index_of(offset).unwrap_or(0),
            false => self.writes.len(),
        };
        self.writes.drain(..needed_from);
    }

    pub(super) fn clear(&mut self) {
        self.writes.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether the page cache may lack some of its writes.
    pub(super) fn has_uncached(&self) -> bool {
        (self.writes.front()).is_some_and(|it| it.offset < self.cached_from)
    }

    pub(super) fn read(&self, from: &LogReadRange, log_end: Offset) -> Option<TailSlice> {
        let since = |offset| Some(self.writes.range(self.index_of(offset)?..));
        slice_of(since, from, self.end, log_end)
    }

    fn index_of(&self, offset: Offset) -> Option<usize> {
        (self.writes.partition_point(|it| it.offset <= offset)).checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_has_what_readers_lack_however_long_it_is_used() {
        let (mut tail, bytes) = (Tail::default(), Bytes::from(vec![0; 4 << 20]));
        for start in (0..20_000).step_by(10).map(Offset) {
            tail.push(start..start + 10, bytes.clone(), Bypass::Behind);
            tail.drop_before(start - 5);
            let first = &tail.writes[0];
            assert_eq!(first.offset, (start - 10).max(Offset::ZERO));
            assert_eq!(
                tail.end - first.position,
                tail.writes.len() as u32 * (4 << 20)
            );
        }
        tail.push(Offset(20_000)..Offset(20_010), bytes, Bypass::Off);
        assert!(tail.has_uncached());
        tail.drop_before(Offset(20_000));
        assert!(!tail.has_uncached() && !tail.is_empty());
        tail.drop_before(Offset(20_010));
        assert!(tail.is_empty());
    }
}
