//! Which kind of journal a log's next write should go to. Pure.
//!
//! A journal writes each batch a second time. That pays for small writes, which then share a system call or a sync, and for
//! large ones whose segment is then written without the page cache (`direct`).

use super::{Durability, Kind};
use crate::direct::WRITE_BYTES_MIN;

/// A slower log would give its segment too little in one pass.
pub(super) const BUSY_BYTES_PER_S_MIN: u64 = 2 << 20;
const SMALL_BYTES_MAX: usize = 8 << 10;
/// A sync costs much more than a write.
const SMALL_SYNCED_BYTES_MAX: usize = 32 << 10;

/// What is known about a write. The mean decides, because a change of the way has to write the pending bytes first.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) durability: Durability,
    /// Of the log's last writes.
    pub(super) mean_bytes: usize,
    pub(super) is_busy: bool,
    /// The journal that the log has used so far.
    pub(super) attached: Option<Kind>,
}

impl Write {
    /// Whether it would gain by bypassing the page cache.
    pub(super) fn is_large(self) -> bool {
        // Writes of about that size must not change the journal all the time.
        let bytes_min = match self.attached {
            Some(Kind::Large) => SMALL_BYTES_MAX / 4,
            Some(Kind::Small | Kind::Synced) | None => SMALL_BYTES_MAX,
        };
        self.is_busy && self.mean_bytes > bytes_min
    }

    /// Whether it uses a journal only because its log is busy. A journal takes a limited number of such logs.
    pub(super) fn needs_place(self, kind: Kind) -> bool {
        match kind {
            Kind::Small => false,
            Kind::Synced => self.mean_bytes > SMALL_SYNCED_BYTES_MAX,
            Kind::Large => true,
        }
    }

    /// Its journal if its segment is written through the page cache.
    pub(super) fn cached(self) -> Option<Kind> {
        let (kind, mean_bytes_max) = match self.durability {
            Durability::Written => (Kind::Small, SMALL_BYTES_MAX),
            Durability::Synced if self.is_busy => (Kind::Synced, WRITE_BYTES_MIN),
            Durability::Synced => (Kind::Synced, SMALL_SYNCED_BYTES_MAX),
        };
        (self.mean_bytes <= mean_bytes_max).then_some(kind)
    }

    /// Its journal if its segment is written directly.
    pub(super) fn direct(self) -> Option<Kind> {
        match self.durability {
            Durability::Written => Some(Kind::Large),
            Durability::Synced => self.cached(),
        }
    }
}
