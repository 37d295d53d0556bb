//! Limits the number of open sealed segments of all logs in this process, because the limit on open
//! files applies to the process.
//!
//! An open segment uses one file and two maps. If too many are open, the least recently used one is
//! closed (approximately: a segment that was used since the last check is skipped once). Reads in
//! progress keep their files open.
//!
//! A segment that was just closed for writing must keep its file open until it is synced: the
//! kernel reports an error of a background write only to descriptors that were open at that time. A
//! part of the limit is reserved for such segments. If that part is used up, a segment is synced
//! before it is closed (`roll`), which slows its writers down to the speed of the disk.
//!
//! Invariant: a lock of a segment is never taken while this module's lock is held.

use crate::disk::error::lacks_descriptor;
use crate::disk::reserves::descriptors::{self, Use};
use crate::segment::sealed::SealedSegment;
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

/// Default limit, below the usual limit of 1,024 open files. Tests that count file system calls
/// must not depend on other tests, so they use a higher one.
const DEFAULT_MAX: usize = if cfg!(test) { 4096 } else { 256 };

/// Maximum number of unflushed sealed segments: it limits the syncs at shutdown and the checks
/// after a crash.
const UNFLUSHED_MAX: usize = 1024;

/// A prepared segment (`append/next_segment`) has four files, so all of them add a quarter to the limit.
const OPEN_PER_PREPARED: usize = 16;

static OPEN: OpenSegmentCache = OpenSegmentCache::new(DEFAULT_MAX);

/// The open segments, in the order in which they are checked.
#[derive(Debug)]
pub(crate) struct OpenSegmentCache {
    max: AtomicUsize,
    order: Mutex<VecDeque<Weak<SealedSegment>>>,
    unflushed_max: AtomicUsize,
    unflushed: AtomicUsize,
    prepared: AtomicUsize,
}

/// Permission to keep the files of one unflushed or prepared segment open; released on drop.
#[derive(Debug)]
pub(crate) struct OpenSegmentPermit(&'static AtomicUsize);

impl OpenSegmentPermit {
    /// Adds one to `count`, unless that has reached `max`.
    fn take(count: &'static AtomicUsize, max: usize) -> Option<Self> {
        let add = |taken| (taken < max).then_some(taken + 1);
        let added = count.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        added.is_ok().then(|| Self(count))
    }
}

impl Drop for OpenSegmentPermit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sets the maximum number of open sealed segments in this process.
pub fn set_open_segments_max(max: usize) {
    let unflushed = unflushed_of(max);
    OPEN.unflushed_max.store(unflushed, Ordering::Relaxed);
    OPEN.max.store((max - unflushed).max(1), Ordering::Relaxed);
}

/// The part of `max` reserved for unflushed segments.
const fn unflushed_of(max: usize) -> usize {
    let part = max / 4;
    if part < UNFLUSHED_MAX {
        part
    } else {
        UNFLUSHED_MAX
    }
}

/// This many stay open however few descriptors are left.
const OPEN_MIN: usize = 8;

/// The open segments of this process.
pub(crate) fn of_process() -> &'static OpenSegmentCache {
    &OPEN
}

impl OpenSegmentCache {
    const fn new(max: usize) -> Self {
        let unflushed = unflushed_of(max);
        Self {
            max: AtomicUsize::new(max - unflushed),
            order: Mutex::new(VecDeque::new()),
            unflushed_max: AtomicUsize::new(unflushed),
            unflushed: AtomicUsize::new(0),
            prepared: AtomicUsize::new(0),
        }
    }

    /// Reserves a slot for a segment that is about to be sealed; `None` if all are in use.
    pub(crate) fn reserve_unflushed(&'static self) -> Option<OpenSegmentPermit> {
        #[cfg(test)]
        if crate::disk::fault::is_unflushed_full() {
            return None;
        }
        let max = self.unflushed_max.load(Ordering::Relaxed);
        OpenSegmentPermit::take(&self.unflushed, max)
    }

    /// The same for a segment that is about to be prepared.
    pub(crate) fn reserve_prepared(&'static self) -> Option<OpenSegmentPermit> {
        let open_max =
            self.max.load(Ordering::Relaxed) + self.unflushed_max.load(Ordering::Relaxed);
        OpenSegmentPermit::take(&self.prepared, open_max / OPEN_PER_PREPARED)
    }

    /// Registers an opened segment, and closes others if there are too many.
    pub(crate) fn opened(&self, segment: &Arc<SealedSegment>) {
        self.lock().push_back(Arc::downgrade(segment));
        let (max, open) = (self.max.load(Ordering::Relaxed), self.lock().len());
        // Partitions and connections may have taken the rest.
        self.close_beyond(match descriptors::allow(Use::Segment) {
            true => max,
            false => (open / 2).max(OPEN_MIN).min(max),
        });
    }

    /// Calls `open`. If the process has no free descriptor, closes half of the segments and calls
    /// it again.
    pub(crate) fn with_free_descriptor<T>(
        &self,
        mut open: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        match open() {
            Err(error) if lacks_descriptor(&error) => {
                let half = self.lock().len() / 2;
                self.close_beyond(half);
                open()
            }
            opened => opened,
        }
    }

    fn close_beyond(&self, max: usize) {
        // Each segment is skipped at most once, so this ends.
        let mut looks = 2 * self.lock().len();
        while let Some(oldest) = self.next_beyond(max) {
            looks = looks.saturating_sub(1);
            let Some(segment) = oldest.upgrade() else {
                continue;
            };
            if segment.take_used() && looks > 0 {
                self.lock().push_back(oldest);
            } else {
                segment.close_files();
            }
        }
    }

    fn next_beyond(&self, max: usize) -> Option<Weak<SealedSegment>> {
        let mut order = self.lock();
        if order.len() <= max {
            return None;
        }
        order.pop_front()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, VecDeque<Weak<SealedSegment>>> {
        self.order.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::file_name;
    use crate::segment::file_name::SegmentFileKind;
    use crate::segment::sealed::SegmentFileSizes;
    use protocol::ids::{Offset, Position};

    fn segment(directory: &std::path::Path, base: i64) -> Arc<SealedSegment> {
        let path = file_name::path(directory, Offset(base), SegmentFileKind::Log);
        std::fs::write(path, [0]).unwrap();
        let lengths = SegmentFileSizes {
            log: Position(1),
            offset_index: 0,
            time_index: 0,
            txn_index: 0,
        };
        Arc::new(SealedSegment::new(
            directory.into(),
            Offset(base),
            lengths,
            4096,
        ))
    }

    #[test]
    fn a_quarter_of_the_limit_is_for_unflushed_segments() {
        static PLACES: OpenSegmentCache = OpenSegmentCache::new(8);
        let first = PLACES.reserve_unflushed().unwrap();
        let _second = PLACES.reserve_unflushed().unwrap();
        assert!(PLACES.reserve_unflushed().is_none());
        drop(first);
        let _third = PLACES.reserve_unflushed().unwrap();
        assert!(PLACES.reserve_unflushed().is_none());
        assert_eq!(PLACES.max.load(Ordering::Relaxed), 6);
        assert_eq!(unflushed_of(1 << 20), UNFLUSHED_MAX);
    }

    #[test]
    fn the_least_recently_used_segment_is_closed() {
        let directory = tempfile::tempdir().unwrap();
        let open = OpenSegmentCache::new(3); // Too few for a quarter.
        let segments: Vec<_> = (0..4).map(|at| segment(directory.path(), at)).collect();
        for segment in &segments[..3] {
            segment.file_blocking_in(&open).unwrap();
            segment.take_used();
        }
        assert!(segments[0].open_file().is_some(), "used again");
        segments[3].file_blocking_in(&open).unwrap();
        let is_open = || segments.iter().map(|s| s.is_open()).collect::<Vec<_>>();
        assert_eq!(is_open(), [true, false, true, true]);
        drop(segments[1].file_blocking_in(&open).unwrap());
        assert_eq!(is_open().iter().filter(|open| **open).count(), 3);
        let too_many_files = || Err::<(), _>(rustix::io::Errno::MFILE.into());
        open.with_free_descriptor(too_many_files).unwrap_err();
        assert_eq!(is_open().iter().filter(|open| **open).count(), 1);
    }
}
