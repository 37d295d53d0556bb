//! Replicas that are deleted: all of a deleted topic, and those that a reassignment has removed.

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::next_leader_and_isr::LeaderAndIsrChange;
use super::{ControllerPartitionState, LeaderAndIsrDecisionContext};
use crate::zk_control::valid_transitions::{ReplicaPhase, ReplicaTransitionEffect};

impl ControllerPartitionState {
    /// The topic is deleted. The partition loses its leader, and nothing else is decided from now on.
    pub fn delete(&mut self) {
        self.is_deleted = true;
        self.uninformed.clear();
    }

    /// Whether the topic is being deleted.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// The state in which a deleted partition waits for the deletion of its replicas; `None` if it has no leader.
    /// Kafka's controller arrives there by removing one replica after another from the ISR, each in an epoch of
    /// its own.
    pub(super) fn last_state(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
    ) -> Option<LeaderAndIsrChange> {
        let now = &self.stored.as_ref()?.state;
        now.leader?;
        let mut change = self.change_to(context, now, None, vec![*now.isr.iter().max()?]);
        let epochs = now.isr.iter();
        change.state.leader_epoch = epochs.fold(now.leader_epoch, |epoch, _| epoch.next());
        change.state.eligible.clear();
        change.recipients.clear();
        Some(change)
    }

    /// Begins to delete the replicas that have to go, and returns their brokers. Those that are not
    /// online are left for later.
    pub fn delete_replicas(&mut self, is_online: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
        let is_left = |(broker, phase): (&BrokerId, &ReplicaPhase)| {
            use ReplicaPhase::{DeletionStarted, DeletionSuccessful};
            let is_left = self.is_being_removed(*broker)
                && !matches!(phase, DeletionStarted | DeletionSuccessful);
            is_left.then_some(*broker)
        };
        let mut brokers: Vec<_> = self.phases.iter().filter_map(is_left).collect();
        brokers.retain(|broker| {
            let next = match is_online(*broker) {
                true => ReplicaPhase::DeletionStarted,
                false => ReplicaPhase::DeletionIneligible,
            };
            self.move_replica(*broker, ReplicaPhase::Offline);
            self.move_replica(*broker, next) == Some(ReplicaTransitionEffect::Delete)
        });
        brokers
    }

    /// A broker reported whether it deleted its replica. Returns whether the deletion had been requested.
    pub fn on_deleted(&mut self, broker: BrokerId, code: ErrorCode) -> bool {
        let next = match code {
            ErrorCode::None => ReplicaPhase::DeletionSuccessful,
            _ => ReplicaPhase::DeletionIneligible,
        };
        let is_requested = self.phases.get(&broker) == Some(&ReplicaPhase::DeletionStarted);
        if is_requested {
            self.move_replica(broker, next);
            if !self.assignment.replicas.contains(&broker)
                && self.move_replica(broker, ReplicaPhase::NonExistent)
                    == Some(ReplicaTransitionEffect::Forget)
            {
                self.phases.remove(&broker);
            }
        }
        is_requested
    }

    /// Whether all replicas are deleted. Those that a reassignment removed do not count: their
    /// brokers may be gone for ever.
    pub fn has_no_replicas(&self) -> bool {
        self.assignment
            .replicas
            .iter()
            .all(|id| match self.phases[id] {
                ReplicaPhase::DeletionSuccessful => true,
                ReplicaPhase::DeletionIneligible => !self.awaited_by_deletion().any(|it| it == *id),
                _ => false,
            })
    }

    /// The replicas for which a deletion waits while they are not available. A reassignment to or from a
    /// broker that is lost must not keep the topic's name in use.
    pub fn awaited_by_deletion(&self) -> impl Iterator<Item = BrokerId> {
        self.assignment.replicas.iter().copied().filter(|id| {
            let is_moved =
                self.assignment.adding.contains(id) || self.assignment.removing.contains(id);
            !is_moved
                || self
                    .stored
                    .as_ref()
                    .is_some_and(|it| it.state.isr.contains(id))
        })
    }

    /// Whether a replica has to be deleted.
    pub(super) fn is_being_removed(&self, broker: BrokerId) -> bool {
        self.is_deleted || !self.assignment.replicas.contains(&broker)
    }
}
