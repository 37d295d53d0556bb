//! What a controller's requests about one partition (LeaderAndIsr, StopReplica) mean for its replica on this
//! broker: they may be repeated, late, or for another topic of the same name.
//!
//! Must not know: files, sockets, other partitions. These are the rules of clusters with ZooKeeper.

use protocol::error::ErrorCode;
use protocol::ids::{LeaderEpoch, Uuid};

/// The epoch in StopReplica if the topic is being deleted, which does not begin a new one.
pub const TOPIC_DELETED: LeaderEpoch = LeaderEpoch(-2);

/// This broker's replica of a partition, as far as control requests depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaTopicIdAndLogStatus {
    /// The id by which the broker knows the topic, if it has one.
    pub topic_id: Option<Uuid>,
    /// The partition's log.
    pub log: ReplicaLogOnlineStatus,
}

/// The state of a replica's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaLogOnlineStatus {
    /// No log exists yet.
    Missing,
    /// The log cannot be used.
    Offline,
    /// The log is in use, in a role of this epoch.
    Online(LeaderEpoch),
}

/// The state that LeaderAndIsr assigns to a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleAssignment {
    /// The topic's id, if the controller uses ids.
    pub topic_id: Option<Uuid>,
    /// The epoch of the leader.
    pub epoch: LeaderEpoch,
    /// Whether this broker has a replica.
    pub is_replica: bool,
    /// Whether this broker leads.
    pub is_leader: bool,
}

/// What LeaderAndIsr changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleDecision {
    /// The replica takes the assigned role. Its log is created if it is missing.
    Role,
    /// The replica keeps its role.
    None,
}

impl ReplicaTopicIdAndLogStatus {
    /// What an assignment changes, or the error with which it is rejected.
    pub fn on_assignment(&self, assignment: &RoleAssignment) -> Result<RoleDecision, ErrorCode> {
        let epoch = match self.log {
            ReplicaLogOnlineStatus::Offline => return Err(ErrorCode::KafkaStorageError),
            ReplicaLogOnlineStatus::Missing => LeaderEpoch::NONE,
            ReplicaLogOnlineStatus::Online(epoch) => epoch,
        };
        let ids = (self.topic_id, assignment.topic_id);
        if let (Some(own), Some(assigned)) = ids
            && own != assigned
        {
            return Err(ErrorCode::InconsistentTopicId);
        }
        if assignment.epoch > epoch {
            return match assignment.is_replica {
                true => Ok(RoleDecision::Role),
                false => Err(ErrorCode::UnknownTopicOrPartition),
            };
        }
        match ids {
            // The controller was downgraded to a version without topic ids.
            (Some(_), None) if assignment.epoch == epoch && !assignment.is_leader => {
                Ok(RoleDecision::None)
            }
            _ => Err(ErrorCode::StaleControllerEpoch),
        }
    }

    /// The same for an assignment by a KRaft controller, during a migration. It changes replicas and in-sync
    /// replicas within a leader epoch.
    pub fn on_kraft_assignment(
        &self,
        assignment: &RoleAssignment,
    ) -> Result<RoleDecision, ErrorCode> {
        let is_same_epoch = self.log == ReplicaLogOnlineStatus::Online(assignment.epoch);
        match self.on_assignment(assignment) {
            Err(ErrorCode::StaleControllerEpoch) if is_same_epoch => match assignment.is_replica {
                true => Ok(RoleDecision::Role),
                false => Err(ErrorCode::UnknownTopicOrPartition),
            },
            decision => decision,
        }
    }

    /// Checks whether StopReplica with this epoch is applied, or returns the error with which it is rejected.
    pub fn on_stop(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        match self.log {
            ReplicaLogOnlineStatus::Offline => Err(ErrorCode::KafkaStorageError),
            ReplicaLogOnlineStatus::Online(_) if cfg!(feature = "bug-late-stop") => Ok(()),
            ReplicaLogOnlineStatus::Online(own)
                if epoch < own && epoch != TOPIC_DELETED && epoch != LeaderEpoch::NONE =>
            {
                Err(ErrorCode::FencedLeaderEpoch)
            }
            ReplicaLogOnlineStatus::Online(_) | ReplicaLogOnlineStatus::Missing => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Option<Uuid> = Some(Uuid([1; 16]));
    const OTHER: Option<Uuid> = Some(Uuid([2; 16]));
    const ONLINE: ReplicaLogOnlineStatus = ReplicaLogOnlineStatus::Online(LeaderEpoch(5));

    #[test]
    fn each_assignment_has_its_result() {
        use ReplicaLogOnlineStatus::{Missing, Offline};
        let role = Ok(RoleDecision::Role);
        let unchanged = Ok(RoleDecision::None);
        let stale = Err(ErrorCode::StaleControllerEpoch);
        let elsewhere = Err(ErrorCode::UnknownTopicOrPartition);
        let broken = Err(ErrorCode::KafkaStorageError);
        let inconsistent = Err(ErrorCode::InconsistentTopicId);
        // The log, the own and the assigned topic id, and the responses in an older, the same and a newer
        // epoch.
        let cases = [
            (Offline, OWN, OTHER, [broken; 3]),
            (Missing, OWN, OTHER, [inconsistent; 3]),
            (Missing, OWN, OWN, [role; 3]),
            (Missing, None, None, [role; 3]),
            (ONLINE, OWN, OTHER, [inconsistent; 3]),
            (ONLINE, OWN, OWN, [stale, stale, role]),
            (ONLINE, None, None, [stale, stale, role]),
            (ONLINE, OWN, None, [stale, unchanged, role]),
        ];
        for (log, topic_id, assigned, responses) in cases {
            let replica = ReplicaTopicIdAndLogStatus { topic_id, log };
            for (epoch, expected) in [4, 5, 6].into_iter().zip(responses) {
                for is_replica in [true, false] {
                    let assignment = RoleAssignment {
                        topic_id: assigned,
                        epoch: LeaderEpoch(epoch),
                        is_replica,
                        is_leader: false,
                    };
                    let expected = match expected == role && !is_replica {
                        true => elsewhere,
                        false => expected,
                    };
                    let response = replica.on_assignment(&assignment);
                    assert_eq!(response, expected, "{replica:?} {assignment:?}");
                }
            }
        }
    }

    #[test]
    fn a_leader_refuses_its_own_epoch_without_topic_ids() {
        let replica = ReplicaTopicIdAndLogStatus {
            topic_id: OWN,
            log: ONLINE,
        };
        let assignment = RoleAssignment {
            topic_id: None,
            epoch: LeaderEpoch(5),
            is_replica: true,
            is_leader: true,
        };
        let response = replica.on_assignment(&assignment);
        assert_eq!(response, Err(ErrorCode::StaleControllerEpoch));
    }

    #[test]
    fn replicas_stop_in_their_own_or_a_later_epoch() {
        let fenced = Err(ErrorCode::FencedLeaderEpoch);
        let cases = [
            (4, fenced),
            (5, Ok(())),
            (6, Ok(())),
            (LeaderEpoch::NONE.0, Ok(())),
            (TOPIC_DELETED.0, Ok(())),
        ];
        for (epoch, online) in cases {
            let broken = Err(ErrorCode::KafkaStorageError);
            for (log, expected) in [
                (ONLINE, online),
                (ReplicaLogOnlineStatus::Missing, Ok(())),
                (ReplicaLogOnlineStatus::Offline, broken),
            ] {
                let replica = ReplicaTopicIdAndLogStatus { topic_id: OWN, log };
                assert_eq!(
                    replica.on_stop(LeaderEpoch(epoch)),
                    expected,
                    "{log:?} {epoch}"
                );
            }
        }
    }
}
