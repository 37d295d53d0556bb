//! Whether a log directory can be used. Shared by all its logs on all cores.
//!
//! Invariant: a failed directory stays failed until the process ends, so that
//! nothing in it is acknowledged after the first failure.

use crate::journal::DirectoryJournals;
use crate::set_aside::Inventory;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

/// The state of one log directory.
#[derive(Debug, Default)]
pub struct LogDirectoryHealth {
    failure: OnceLock<Arc<str>>,
    /// The journals that its logs share.
    pub journals: DirectoryJournals,
    /// The records that its logs have set aside.
    pub set_aside: Inventory,
    /// The bytes of closed segments that were read to check them.
    pub verified_bytes: AtomicU64,
    /// The bytes that its segments have got without the page cache.
    pub direct_bytes: AtomicU64,
    /// The segments in which that has found damage. They do not make the directory fail.
    pub damaged_segments: AtomicU64,
}

impl LogDirectoryHealth {
    /// Marks the directory as failed; the first reason is kept. Returns whether this was the first.
    pub fn fail(&self, reason: &str) -> bool {
        self.failure.set(reason.into()).is_ok()
    }

    /// Why the directory failed; `None` if it did not.
    #[inline]
    pub fn failure(&self) -> Option<&Arc<str>> {
        self.failure.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reason_is_kept() {
        let health = LogDirectoryHealth::default();
        assert_eq!(health.failure(), None);
        assert!(health.fail("first"));
        assert!(!health.fail("second"));
        assert_eq!(health.failure().map(|reason| &**reason), Some("first"));
    }
}
