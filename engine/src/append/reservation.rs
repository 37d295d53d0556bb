//! Limits the sum of the reserved blocks that no record has used yet, for each file system.
//!
//! All shards and log directories on a file system share one counter. A log changes it once in some megabytes.

use ring::MountedFileSystem;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

/// The limit is a twentieth of a file system, or this much of a large one.
const SUM_BYTES_MAX: u64 = 8 << 30;
/// A smaller part of what a log wants is not worth an early roll.
const PART_BYTES_MIN: u64 = 16 << 20;

static SUMS: Mutex<Vec<(MountedFileSystem, Arc<AtomicU64>)>> = Mutex::new(Vec::new());

/// The blocks that a log asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedBlocks {
    pub(crate) bytes: u64,
    /// With fewer, the segment is still active when they are used up.
    pub(crate) sufficient_bytes: u64,
}

/// One segment's share of the limit, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    sum: Arc<AtomicU64>,
    bytes: u64,
    unused_bytes: AtomicU64,
}

/// The reserved blocks on `disk` that no record has used yet.
pub(crate) fn unused_bytes(disk: MountedFileSystem) -> u64 {
    let sums = SUMS.lock().expect("lock poisoned");
    let known = sums.iter().find(|it| it.0 == disk);
    known.map_or(0, |it| it.1.load(Relaxed))
}

impl Reservation {
    /// `None` if too little is left on `disk`, whose size is `total_bytes`.
    pub(crate) fn take(
        disk: MountedFileSystem,
        total_bytes: u64,
        wanted: WantedBlocks,
    ) -> Option<Self> {
        let mut sums = SUMS.lock().expect("lock poisoned");
        let known = sums.iter().find(|it| it.0 == disk).map(|it| it.1.clone());
        let sum = known.unwrap_or_else(|| {
            let sum = Arc::<AtomicU64>::default();
            sums.push((disk, sum.clone()));
            sum
        });
        Self::take_from(sum, (total_bytes / 20).min(SUM_BYTES_MAX), wanted)
    }

    /// The bytes that were granted.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the rest of the share, which records have used or a cut has freed.
    pub(crate) fn keep(&self, unused_bytes: u64) {
        let before = self.unused_bytes.fetch_min(unused_bytes, Relaxed);
        self.sum
            .fetch_sub(before.saturating_sub(unused_bytes), Relaxed);
    }

    /// The caller excludes other calls for the same `sum`.
    fn take_from(sum: Arc<AtomicU64>, limit: u64, wanted: WantedBlocks) -> Option<Self> {
        let left = limit.saturating_sub(sum.load(Relaxed));
        // The first logs must leave something for the others.
        let share = (left / 8).max(wanted.sufficient_bytes).min(left);
        let bytes = wanted.bytes.min(share);
        if bytes < wanted.bytes.min(PART_BYTES_MIN) && bytes < wanted.sufficient_bytes {
            return None;
        }
        sum.fetch_add(bytes, Relaxed);
        Some(Self {
            sum,
            bytes,
            unused_bytes: bytes.into(),
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.keep(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_logs_shares_one_limit() {
        let sum = Arc::<AtomicU64>::default();
        let wanted = WantedBlocks {
            bytes: 1 << 30,
            sufficient_bytes: 1 << 28,
        };
        let take = || Reservation::take_from(sum.clone(), SUM_BYTES_MAX, wanted);
        let taken: Vec<_> = (0..1000).filter_map(|_| take()).collect();
        let granted: u64 = taken.iter().map(Reservation::bytes).sum();
        assert!(granted <= SUM_BYTES_MAX && granted == sum.load(Relaxed));
        assert!(taken.len() > 16 && taken[0].bytes() == wanted.bytes);
        assert!(take().is_none());
        taken[0].keep(1 << 29);
        assert_eq!(take().map(|it| it.bytes()), Some(wanted.sufficient_bytes));
        drop(taken);
        assert_eq!(sum.load(Relaxed), 0);
    }
}
