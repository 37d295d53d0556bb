//! Decides when the replicas that a reassignment removes may leave.

use protocol::ids::BrokerId;

use super::candidates::min_insync;

/// The replicas that must be in sync at the end of a reassignment.
#[derive(Clone, Copy, Debug)]
pub enum AwaitedReplicas<'a> {
    /// All that remain, as with ZooKeeper.
    All,
    /// Those that are added, as in KRaft, so that one that is not moved cannot block it (KAFKA-19975). All are
    /// awaited if the number of replicas falls (KAFKA-15665).
    Added {
        adding: &'a [BrokerId],
        removing: &'a [BrokerId],
        eligible: &'a [BrokerId],
        /// Unlike in Kafka 3.9, no candidate deletes its log while fewer than these remain in sync.
        min_insync_replicas: usize,
    },
}

/// Whether a partition with this ISR can be left with the replicas `target`.
pub fn is_complete(target: &[BrokerId], isr: &[BrokerId], awaited: AwaitedReplicas<'_>) -> bool {
    let in_sync = target.iter().filter(|id| isr.contains(id)).count();
    let has_awaited = match awaited {
        AwaitedReplicas::Added {
            adding,
            removing,
            eligible,
            min_insync_replicas,
        } if removing.len() <= adding.len() => {
            let removes_candidate = removing
                .iter()
                .any(|id| isr.contains(id) || eligible.contains(id));
            // After a cancellation the added replicas are the ones to remove.
            (adding.iter().filter(|id| !removing.contains(id)))
                .all(|id| target.contains(id) && isr.contains(id))
                && (!removes_candidate || in_sync >= min_insync(min_insync_replicas, target))
        }
        AwaitedReplicas::All | AwaitedReplicas::Added { .. } => in_sync == target.len(),
    };
    in_sync > 0 && has_awaited
}
