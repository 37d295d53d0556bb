//! Keeps disk space and descriptors for metadata, so that running out of either ends no node.
//!
//! Records and connections are refused while a reserve is left. If that is used up too, calls whose failure would end the
//! node wait instead. Only single system calls are repeated, and never a sync.

pub mod descriptors;
pub mod space;

use crate::disk::error::{DiskError, lacks_descriptor};
use protocol::topic_name::{
    CLUSTER_METADATA, CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE,
};
use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const RETRIES_PER_LOG_LINE: u64 = 100;

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_ESSENTIAL: Cell<bool> = const { Cell::new(false) };
}

/// What a write gets of the reserves. Earlier ones are refused first, so that they leave space to those that free some.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    #[default]
    Records,
    /// Consumers need their groups to go on reading.
    Coordinator,
    /// An open transaction holds back uploads and compaction. Followers of the transaction log get this for all its records.
    TransactionEnd,
    /// A segment leaves the disk only when its upload is recorded.
    RemoteMetadata,
    Metadata,
}

impl Priority {
    pub(crate) fn of(topic: &str) -> Self {
        match topic {
            CLUSTER_METADATA => Self::Metadata,
            REMOTE_LOG_METADATA => Self::RemoteMetadata,
            TRANSACTION_STATE => Self::TransactionEnd,
            CONSUMER_OFFSETS | SHARE_GROUP_STATE => Self::Coordinator,
            _ => Self::Records,
        }
    }
}

/// Runs blocking work whose failure would end the node or take a directory offline. Its calls get all of the reserves,
/// and then wait for space or descriptors.
pub fn essential<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_ESSENTIAL.replace(true);
    let result = work();
    IS_ESSENTIAL.set(before);
    result
}

/// The node stops: closing its logs may use all of the reserves, and no call waits any more.
pub fn begin_stop() {
    IS_STOPPING.store(true, Ordering::Relaxed);
}

/// Repeats a blocking call while it lacks a resource that it can get.
pub(super) fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut pauses = 0;
    loop {
        let error = match call() {
            Err(error) if space::is_lacking(&error) || lacks_descriptor(&error) => error,
            result => return result,
        };
        let (is_essential, is_stopping) = (IS_ESSENTIAL.get(), IS_STOPPING.load(Ordering::Relaxed));
        let priority = if is_essential || is_stopping {
            Priority::Metadata
        } else {
            Priority::Records
        };
        let full = DiskError::in_error(&error).filter(|_| space::is_lacking(&error));
        if full.is_some_and(|it| space::release_some(&it.path, priority)) {
            continue;
        }
        if !is_essential || is_stopping {
            return Err(error);
        }
        if pauses % RETRIES_PER_LOG_LINE == 0 {
            tracing::error!(%error, "the reserve is used up; waiting for free disk space or descriptors");
        }
        pauses += 1;
        std::thread::park_timeout(RETRY_PAUSE);
    }
}
