//! Counts the node's rare events for its metrics: changes of leaders and in-sync replicas, and what its
//! controller and its cleaner do. Events of the data path are counted by each shard, in `metrics`.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use controller::image::MetadataDelta;
use controller::zk_control::ControllerPartitionCounts;
use metrics::{RareEventCounter, RareEventDurationRecorder};
use protocol::ids::TimestampMs;

/// What happened to the node's replicas.
#[derive(Debug, Default)]
pub struct NodeReplicaEventCounters {
    /// Proposals of this node's leaders that the controller has accepted.
    pub isr_shrinks: RareEventCounter,
    pub isr_expands: RareEventCounter,
    /// The times that this node became the leader of a partition.
    pub leaderships_taken: RareEventCounter,
    /// Of a standalone node. Those of a cluster are in [`ZkControllerStatistics`].
    pub standalone_unclean_elections: RareEventCounter,
    /// 0 before the first success.
    cleaner_succeeded_at_ms: AtomicI64,
}

impl NodeReplicaEventCounters {
    /// The cleaner has compacted a log, or has found that none is due.
    pub fn on_cleaner_success(&self, now: TimestampMs) {
        self.cleaner_succeeded_at_ms.store(now.0, Ordering::Relaxed);
    }

    pub fn cleaner_succeeded_at(&self) -> Option<TimestampMs> {
        let at_ms = self.cleaner_succeeded_at_ms.load(Ordering::Relaxed);
        (at_ms != 0).then_some(TimestampMs(at_ms))
    }

    /// Counts the leaders that a change of a standalone node's metadata has taken from outside the ISR.
    pub fn count_standalone_elections(&self, delta: &MetadataDelta<'_>) {
        let changed = delta.topics.iter().filter_map(|it| it.before.zip(it.after));
        for (before, after) in changed.filter(|(before, after)| before.id == after.id) {
            let partitions = after.partitions.differences(&before.partitions);
            let states = partitions.iter().filter_map(|it| it.before.zip(it.after));
            let unclean = states
                .filter(|(before, after)| after.leader.is_some_and(|id| !before.is_candidate(id)));
            self.standalone_unclean_elections.add(unclean.count());
        }
    }
}

/// What this broker has done as the controller of its cluster.
#[derive(Debug, Default)]
pub struct ZkControllerStatistics {
    pub unclean_elections: RareEventCounter,
    /// From a change of the registered brokers until all that follows from it is stored.
    pub broker_changes: RareEventDurationRecorder,
    counts: Mutex<ControllerPartitionCounts>,
}

impl ZkControllerStatistics {
    pub fn set_counts(&self, counts: ControllerPartitionCounts) {
        *self.counts.lock().expect("lock poisoned") = counts;
    }

    /// All are 0 unless this broker is the controller.
    pub fn counts(&self) -> ControllerPartitionCounts {
        *self.counts.lock().expect("lock poisoned")
    }
}
