//! The reassignment of one partition: replicas are added, and others leave once that is safe.
//!
//! ```text
//! [1, 2] to [2, 3]   replicas [2, 3, 1]   leader 1, ISR [1, 2]      a leader epoch begins
//! 3 has caught up                         leader 1, ISR [1, 2, 3]
//! hand-over                               leader 2, ISR [1, 2, 3]
//! 1 leaves           replicas [2, 3]      leader 2, ISR [2, 3]      1 deletes its log
//! ```
//!
//! The states are those that Kafka writes. Each step follows from the znodes, so that any controller
//! can continue.

use protocol::ids::BrokerId;

use super::next_leader_and_isr::LeaderAndIsrChange;
use super::{ControllerPartitionState, LeaderAndIsrDecisionContext};
use crate::partition_rules::leader_election::{ElectionCandidates, ElectionStrategy, choose};
use crate::partition_rules::reassignment::{AwaitedReplicas, is_complete};
use crate::zk_control::valid_transitions::ReplicaPhase;
use crate::zookeeper::{PartitionState, ReplicaAssignment};

/// What the write of a state means for a reassignment.
#[derive(Debug)]
pub(super) enum CompletedReassignmentStep {
    /// A replica that stays leads; some that leave are still in the ISR.
    HandedOver,
    /// Only these replicas remain.
    Reduced(ReplicaAssignment),
}

impl ControllerPartitionState {
    /// The topic's znode has this assignment now, which contains all present replicas.
    pub fn reassign(&mut self, assignment: ReplicaAssignment) {
        let before = std::mem::replace(&mut self.assignment, assignment);
        for broker in self.assignment.replicas.clone() {
            if !before.replicas.contains(&broker) {
                self.phases.insert(broker, ReplicaPhase::NonExistent);
                self.move_replica(broker, ReplicaPhase::New);
            }
        }
        self.is_handed_over = false;
        self.is_published = false;
        self.begin_epoch();
        if self.stored.is_none() && self.write.is_none() {
            // No replica has any records.
            self.assignment = self.assignment.without(&self.assignment.abandoned());
        }
    }

    pub(super) fn on_progress(&mut self, progress: CompletedReassignmentStep) {
        self.is_handed_over = matches!(progress, CompletedReassignmentStep::HandedOver);
        if let CompletedReassignmentStep::Reduced(assignment) = progress {
            self.assignment = assignment;
        }
    }

    /// The next step towards the end of a reassignment, if one is possible.
    pub(super) fn reduce(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
    ) -> Option<LeaderAndIsrChange> {
        let remaining = self.remaining(context, now)?;
        let leaves = |id: &BrokerId| !remaining.replicas.contains(id);
        let (mut leader, mut isr) = (now.leader, now.isr.clone());
        if leader.as_ref().is_some_and(leaves) {
            let among = ElectionCandidates {
                replicas: &remaining.replicas,
                removing: &remaining.removing,
                isr: &isr,
                online: &self.recipients(context, None),
                shutting_down: &[],
            };
            let any = || choose(ElectionStrategy::Offline { unclean: false }, among);
            leader = Some(
                choose(ElectionStrategy::Reassigned, among)
                    .or_else(any)?
                    .leader,
            );
        } else if self.is_handed_over
            && let Some(position) = isr.iter().position(leaves)
        {
            isr.remove(position);
        }
        let mut change = self.change_to(context, now, leader, isr);
        let state = &mut change.state;
        change.progress = Some(match state.isr.iter().any(leaves) {
            true => CompletedReassignmentStep::HandedOver,
            false => {
                state.eligible = self.eligible(context, now, &state.isr, &remaining.replicas);
                CompletedReassignmentStep::Reduced(remaining)
            }
        });
        Some(change)
    }

    /// The assignment without the replicas that can leave now; `None` if it stays as it is.
    fn remaining(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
    ) -> Option<ReplicaAssignment> {
        if !self.assignment.is_reassigning() || context.awaits_assignment {
            return None;
        }
        let is_in_sync = |id: &&BrokerId| now.leader.is_some() && now.isr.contains(id);
        let in_sync = |replicas: &[BrokerId]| replicas.iter().filter(is_in_sync).count();
        let target = self.assignment.target();
        if now.leader.is_some() && is_complete(&target, &now.isr, AwaitedReplicas::All) {
            return Some(ReplicaAssignment {
                replicas: target,
                ..ReplicaAssignment::default()
            });
        }
        let mut abandoned = self.assignment.abandoned();
        let others = self.assignment.without(&abandoned).replicas;
        if in_sync(&others) < context.min_insync(&others) {
            abandoned.retain(|id| !now.is_candidate(*id));
        }
        let remaining = self.assignment.without(&abandoned);
        let keeps_isr = now.isr.iter().any(|id| remaining.replicas.contains(id));
        (keeps_isr && !abandoned.is_empty()).then_some(remaining)
    }
}
