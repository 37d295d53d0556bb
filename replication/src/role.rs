//! The role of a broker for one of its partitions, and which role may come after which.
//!
//! Must not know: files, sockets, time. Invariant: the leader epoch never decreases.

use std::ops::Range;

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};

use crate::follower::Follower;
use crate::leader::Leader;

/// A broker's role for one partition, with the state of that role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaRole {
    /// The broker serves clients and followers.
    Leading(Leader),
    /// The broker replicates the leader's log.
    Following(Follower),
    /// The broker no longer hosts the partition.
    Retired {
        /// The last leader epoch.
        epoch: LeaderEpoch,
        /// The last high watermark.
        high_watermark: Offset,
    },
}

impl ReplicaRole {
    /// Whether `next` may come after this role. A role is taken once for each leader epoch, so that a
    /// late or repeated message changes nothing.
    pub fn may_become(&self, next: &ReplicaRole) -> bool {
        let is_newer = next.epoch() > self.epoch();
        match (self, next) {
            (ReplicaRole::Leading(_), ReplicaRole::Leading(_)) => is_newer,
            // A leader may step down before there is another one.
            (ReplicaRole::Leading(_), ReplicaRole::Following(next)) => {
                is_newer || next.leader().is_none() && next.epoch() == self.epoch()
            }
            (ReplicaRole::Following(_), ReplicaRole::Leading(_)) => is_newer,
            (ReplicaRole::Following(_), ReplicaRole::Following(_)) => is_newer,
            (ReplicaRole::Leading(_) | ReplicaRole::Following(_), ReplicaRole::Retired { .. }) => {
                true
            }
            (ReplicaRole::Retired { .. }, _) => false,
        }
    }

    /// Takes the next role.
    ///
    /// # Panics
    /// If it may not come after this one.
    pub fn become_next(&mut self, next: ReplicaRole) {
        assert!(self.may_become(&next), "{next:?} after {self:?}");
        *self = next;
    }

    /// Ends the leadership in its own epoch: the broker has no leader to follow until the next one. `log_end`
    /// is the end of its log.
    pub fn step_down(&mut self, log_end: Offset) {
        let (epoch, high_watermark) = (self.epoch(), self.high_watermark());
        let next = Follower::new(epoch, None, high_watermark, log_end);
        self.become_next(ReplicaRole::Following(next));
    }

    /// Records were removed, and the log has those of `log` now. Keeps the high watermark within them: a
    /// follower's may have decreased since old segments were chosen for deletion.
    pub fn on_records_removed(&mut self, log: Range<Offset>) {
        match self {
            ReplicaRole::Leading(leader) => leader.on_log_start(log.start),
            ReplicaRole::Following(follower) => _ = follower.on_truncated(log),
            ReplicaRole::Retired { .. } => {}
        }
    }

    /// Ends the role, since the broker no longer hosts the partition.
    pub fn retire(&mut self) {
        self.become_next(ReplicaRole::Retired {
            epoch: self.epoch(),
            high_watermark: self.high_watermark(),
        });
    }

    /// The leader's state, if the broker leads.
    pub fn leader(&self) -> Option<&Leader> {
        match self {
            ReplicaRole::Leading(leader) => Some(leader),
            ReplicaRole::Following(_) | ReplicaRole::Retired { .. } => None,
        }
    }

    /// The leader's state, if the broker leads, to change it.
    pub fn leader_mut(&mut self) -> Option<&mut Leader> {
        match self {
            ReplicaRole::Leading(leader) => Some(leader),
            ReplicaRole::Following(_) | ReplicaRole::Retired { .. } => None,
        }
    }

    /// Rejects a request that names another leader epoch: an older one is fenced, and a newer one must be
    /// retried (KIP-320). A negative epoch is not checked.
    pub fn check_epoch(&self, known: LeaderEpoch) -> Result<(), ErrorCode> {
        let epoch = self.epoch();
        if known < LeaderEpoch(0) || known == epoch || cfg!(feature = "bug-any-epoch") {
            return Ok(());
        }
        Err(match known < epoch {
            true => ErrorCode::FencedLeaderEpoch,
            false => ErrorCode::UnknownLeaderEpoch,
        })
    }

    /// The leader epoch in which the role was taken.
    pub fn epoch(&self) -> LeaderEpoch {
        match self {
            ReplicaRole::Leading(leader) => leader.epoch(),
            ReplicaRole::Following(follower) => follower.epoch(),
            ReplicaRole::Retired { epoch, .. } => *epoch,
        }
    }

    /// Records below this offset are committed, as far as the broker knows.
    pub fn high_watermark(&self) -> Offset {
        match self {
            ReplicaRole::Leading(leader) => leader.high_watermark(),
            ReplicaRole::Following(follower) => follower.high_watermark(),
            ReplicaRole::Retired { high_watermark, .. } => *high_watermark,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use protocol::ids::{BrokerId, PartitionEpoch};

    use super::*;
    use crate::leader::{AssignedReplicasAndIsr, MakeLeaderParams};

    fn roles(epoch: i32) -> [ReplicaRole; 3] {
        let (epoch, me, end) = (LeaderEpoch(epoch), BrokerId(0), Offset(5));
        let election = MakeLeaderParams {
            epoch,
            me,
            replicas: AssignedReplicasAndIsr {
                assigned: &[me],
                isr: &[me],
                partition_epoch: PartitionEpoch(0),
            },
            high_watermark: end,
            log_end: end,
            durable_acks: None,
            min_insync_replicas: 1,
            now: Instant::now(),
        };
        [
            ReplicaRole::Leading(Leader::new(&election)),
            ReplicaRole::Following(Follower::new(epoch, Some(BrokerId(1)), end, end)),
            ReplicaRole::Retired {
                epoch,
                high_watermark: end,
            },
        ]
    }

    #[test]
    fn only_legal_moves_are_taken() {
        // Rows: from leading, following, retired. Columns: to leading, following, retired.
        let newer = [[true, true, true], [true, true, true], [false; 3]];
        let same = [[false, false, true], [false, false, true], [false; 3]];
        for (epoch, legal) in [(4, newer), (3, same), (2, same)] {
            for (from, legal) in roles(3).iter().zip(legal) {
                for (to, legal) in roles(epoch).iter().zip(legal) {
                    assert_eq!(from.may_become(to), legal, "{from:?} to {to:?}");
                }
            }
        }
    }

    #[test]
    fn only_a_leader_steps_down_in_its_epoch() {
        let [mut leading, following, retired] = roles(3);
        leading.step_down(Offset(7));
        assert_eq!(
            (leading.epoch(), leading.high_watermark()),
            (LeaderEpoch(3), Offset(5))
        );
        assert!(leading.leader().is_none());
        for role in [&leading, &following, &retired] {
            assert!(!role.may_become(&leading), "{role:?}");
        }
    }

    #[test]
    fn the_high_watermark_is_not_below_the_log_start() {
        let mut role =
            ReplicaRole::Following(Follower::new(LeaderEpoch(3), None, Offset(2), Offset(9)));
        role.on_records_removed(Offset(1)..Offset(9));
        assert_eq!(role.high_watermark(), Offset(2));
        role.on_records_removed(Offset(4)..Offset(9));
        assert_eq!(role.high_watermark(), Offset(4));
    }

    #[test]
    fn a_retired_partition_keeps_its_last_offsets() {
        let [mut role, _, retired] = roles(3);
        role.retire();
        assert_eq!(role, retired);
    }

    #[test]
    fn requests_of_another_epoch_are_refused() {
        let [leading, ..] = roles(3);
        let known = [-1, 2, 3, 4].map(|epoch| leading.check_epoch(LeaderEpoch(epoch)));
        let fenced = Err(ErrorCode::FencedLeaderEpoch);
        let unknown = Err(ErrorCode::UnknownLeaderEpoch);
        assert_eq!(known, [Ok(()), fenced, Ok(()), unknown]);
    }
}
