//! Counts the fetch sessions of all shards, so that their limits are the node's. Only a fetch that creates, resizes or
//! ends a session writes here.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The sessions of consumers, and those of followers.
pub type FetchSessionCounts = [Arc<SessionCount>; 2];

#[derive(Default)]
pub struct SessionCount {
    pub sessions: AtomicUsize,
    pub partitions: AtomicUsize,
}
