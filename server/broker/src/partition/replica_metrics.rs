//! Copies the numbers of one replica for the node's metrics.

use controller::image::PartitionImage;
use protocol::ids::{BrokerId, Offset};

use super::Partition;

/// A replica whose log directory is online.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaMetricsSnapshot {
    /// `None` for the moment in which the log is exchanged for its copy in another directory.
    pub log: Option<ReplicaLogMetrics>,
    pub high_watermark: Offset,
    /// `None` unless this node leads the partition.
    pub leader: Option<LeaderIsrMetrics>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaLogMetrics {
    /// Of the segments, without indexes.
    pub size_bytes: u64,
    pub start: Offset,
    pub end: Offset,
    pub is_uncleanable: bool,
}

/// The replicas of a partition, as its leader knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderIsrMetrics {
    /// The size of the ISR that the controller has committed.
    pub in_sync: usize,
    /// The number of replicas, also of those that a reassignment is adding.
    pub replicas: usize,
    pub min_insync_replicas: usize,
    pub reassignment: Reassignment,
}

/// What a partition remembers of the reassignment in its last assigned state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reassignment {
    adding: usize,
    pub is_in_progress: bool,
    /// Whether this replica is being added, and is not in the ISR yet.
    pub(super) is_added: bool,
    pub(super) move_rate: u64,
}

impl Reassignment {
    pub(super) fn of(me: BrokerId, metadata: &PartitionImage) -> Reassignment {
        Reassignment {
            adding: metadata.adding.len(),
            is_in_progress: !metadata.adding.is_empty() || !metadata.removing.is_empty(),
            is_added: metadata.adding.contains(&me) && !metadata.isr.contains(&me),
            move_rate: metadata.move_rate,
        }
    }
}

impl LeaderIsrMetrics {
    /// As in Kafka, replicas that are being added do not count: a reassignment raises no alert.
    pub fn replication_factor(&self) -> usize {
        self.replicas.saturating_sub(self.reassignment.adding)
    }

    pub fn is_under_replicated(&self) -> bool {
        self.in_sync < self.replication_factor()
    }

    pub fn is_under_min_isr(&self) -> bool {
        self.in_sync < self.effective_min_isr()
    }

    pub fn is_at_min_isr(&self) -> bool {
        self.in_sync == self.effective_min_isr()
    }

    fn effective_min_isr(&self) -> usize {
        self.min_insync_replicas.min(self.replicas)
    }
}

impl Partition {
    /// `None` if the log directory is offline.
    pub fn metrics_snapshot(&self) -> Option<ReplicaMetricsSnapshot> {
        let state = self.state.borrow();
        let log = state.log.get();
        if log.is_some_and(|log| log.is_offline()) {
            return None;
        }
        Some(ReplicaMetricsSnapshot {
            log: log.map(|log| ReplicaLogMetrics {
                size_bytes: log.size_bytes(),
                start: log.log_start_offset(),
                end: log.log_end_offset(),
                is_uncleanable: log.is_uncleanable(),
            }),
            high_watermark: state.role.high_watermark(),
            leader: state.role.leader().map(|leader| LeaderIsrMetrics {
                in_sync: leader.isr().len(),
                replicas: leader.replica_count(),
                min_insync_replicas: leader.min_insync_replicas(),
                reassignment: state.reassignment,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_those_of_kafka() {
        // In sync, replicas, those being added, the minimum; under-replicated, under and at the minimum.
        for (in_sync, replicas, adding, min_insync_replicas, expected) in [
            (3, 3, 0, 2, [false, false, false]),
            (2, 3, 0, 2, [true, false, true]),
            (1, 3, 0, 2, [true, true, false]),
            (1, 1, 0, 2, [false, false, true]),
            (3, 5, 2, 2, [false, false, false]),
            (2, 4, 1, 2, [true, false, true]),
            (1, 2, 1, 2, [false, true, false]),
        ] {
            let is_in_progress = adding > 0;
            let leader = LeaderIsrMetrics {
                in_sync,
                replicas,
                min_insync_replicas,
                reassignment: Reassignment {
                    is_added: false,
                    move_rate: 0,
                    adding,
                    is_in_progress,
                },
            };
            let flags = [
                leader.is_under_replicated(),
                leader.is_under_min_isr(),
                leader.is_at_min_isr(),
            ];
            assert_eq!(flags, expected, "{leader:?}");
        }
    }
}
