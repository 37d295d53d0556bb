//! The partitions of which a KRaft broker was the last in-sync replica at its start, with the followers that it has
//! not compared its log with yet (`start/compare_replicas`). Those followers must not truncate their logs.
//!
//! Shared by all shards. A fetch takes the lock only if its log diverges.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use logging::rate_limit::LineLimit;
use protocol::ids::{BrokerId, Offset};
use replication::EpochEnd;

use crate::state::partition_key::TopicIdPartition;

/// The comparison of one partition with one follower.
#[derive(Clone, Copy)]
pub struct PendingReplicaComparison {
    pub key: TopicIdPartition,
    /// The end of this broker's log at its start, with the epoch of the last record.
    pub at_start: EpochEnd,
    /// When the follower was first kept from truncating its log.
    pub held_since: Option<Instant>,
}

#[derive(Default)]
pub struct ReplicaComparisons(Mutex<ReplicaComparisonsState>);

#[derive(Default)]
struct ReplicaComparisonsState {
    pending: HashMap<BrokerId, HashMap<TopicIdPartition, PendingReplicaComparison>>,
    /// The replicas that lack committed records, with the end of their logs at the start.
    incomplete: HashMap<TopicIdPartition, EpochEnd>,
}

impl ReplicaComparisons {
    pub fn add(&self, follower: BrokerId, comparison: PendingReplicaComparison) {
        let mut state = self.lock();
        let of_follower = state.pending.entry(follower).or_default();
        of_follower.insert(comparison.key, comparison);
    }

    /// Lets the follower truncate its log, unless this broker's is incomplete.
    pub fn finish(&self, follower: BrokerId, key: &TopicIdPartition) {
        if let Some(of_follower) = self.lock().pending.get_mut(&follower) {
            of_follower.remove(key);
        }
    }

    /// Whether a follower whose log diverges has to keep it for now. Records the first time.
    pub fn hold_truncation(&self, follower: BrokerId, key: &TopicIdPartition) -> bool {
        static HELD: LineLimit = LineLimit::few();
        let mut state = self.lock();
        let of_follower = state.pending.get_mut(&follower);
        match of_follower.and_then(|it| it.get_mut(key)) {
            Some(pending) => {
                pending.held_since.get_or_insert_with(ring::timer::now);
                drop(state);
                if let Some(suppressed) = HELD.due(follower.0) {
                    tracing::info!(
                        "broker {follower} waits to truncate logs until they are compared with the last in-sync \
                         replicas{suppressed}"
                    );
                }
                true
            }
            None => state.incomplete.contains_key(key),
        }
    }

    pub fn mark_incomplete(&self, comparison: &PendingReplicaComparison) {
        let incomplete = &mut self.lock().incomplete;
        incomplete.insert(comparison.key, comparison.at_start);
    }

    /// The controller has elected a leader, or no other replica is left.
    pub fn unmark_incomplete(&self, key: &TopicIdPartition) {
        self.lock().incomplete.remove(key);
    }

    /// The end of a log at the start, if it lacks committed records.
    pub fn incomplete_end(&self, key: &TopicIdPartition) -> Option<Offset> {
        Some(self.lock().incomplete.get(key)?.end)
    }

    pub fn incomplete(&self) -> HashMap<TopicIdPartition, EpochEnd> {
        self.lock().incomplete.clone()
    }

    pub fn followers(&self) -> BTreeSet<BrokerId> {
        self.lock().pending.keys().copied().collect()
    }

    pub fn pending_with(&self, follower: BrokerId) -> Vec<PendingReplicaComparison> {
        let state = self.lock();
        let of_follower = state.pending.get(&follower).into_iter();
        of_follower.flat_map(HashMap::values).copied().collect()
    }

    fn lock(&self) -> MutexGuard<'_, ReplicaComparisonsState> {
        self.0.lock().expect("lock poisoned")
    }
}
