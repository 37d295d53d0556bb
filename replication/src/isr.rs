//! The in-sync replicas (ISR): those that the controller has committed, and the one change to them that the
//! leader has proposed (AlterPartition, KIP-497).
//!
//! Invariant: a replica that the controller may regard as in sync is never left out. A proposed replica
//! therefore counts from the proposal on, and a removed one until the controller has agreed.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

/// A proposal to the controller. It is repeated unchanged until there is a response: the controller
/// recognizes it by the order of its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch of the leader that proposes it.
    pub leader_epoch: LeaderEpoch,
    /// The state of the partition that it changes.
    pub partition_epoch: PartitionEpoch,
    /// The new in-sync replicas, each with the broker epoch in which it caught up, so that a replica that
    /// lost its disk since then is rejected (KIP-903). The leader's own is [`BrokerEpoch::NONE`].
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
    /// Whether `/isr_change_notification` has to name the partition before the change is sent again. A Kafka
    /// controller that missed ZooKeeper's response to its own write rejects the change as outdated, and would
    /// publish nothing; this makes it read the partition's state.
    pub needs_notification: bool,
}

/// The controller's response to an accepted proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedIsr {
    /// The epoch of the partition's leader.
    pub leader_epoch: LeaderEpoch,
    /// The state of the partition that has these replicas in sync.
    pub partition_epoch: PartitionEpoch,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum IsrProposalState {
    None,
    /// The controller has not responded yet.
    Sent(IsrProposal),
    /// The controller knows another state of the partition than this change is based on, or another leader.
    /// Whether that includes the change is known when it arrives.
    Outdated(IsrProposal),
    /// ZooKeeper has another state than the controller knows: it may already include this change.
    Conflicting {
        change: IsrProposal,
        /// No newer state arrived before the last check.
        is_late: bool,
    },
}

/// The committed in-sync replicas of a partition, and the proposed change to them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct IsrState {
    committed: Vec<BrokerId>,
    partition_epoch: PartitionEpoch,
    proposal: IsrProposalState,
}

impl IsrState {
    pub(crate) fn new(committed: &[BrokerId], partition_epoch: PartitionEpoch) -> IsrState {
        IsrState {
            committed: committed.to_vec(),
            partition_epoch,
            proposal: IsrProposalState::None,
        }
    }

    /// The controller published a state of the partition. It ends a proposal that is based on an older one.
    /// Returns whether the state is as new as the known one.
    pub(crate) fn on_published(
        &mut self,
        isr: &[BrokerId],
        partition_epoch: PartitionEpoch,
    ) -> bool {
        if partition_epoch < self.partition_epoch {
            return false;
        }
        if partition_epoch > self.partition_epoch {
            self.proposal = IsrProposalState::None;
        }
        self.partition_epoch = partition_epoch;
        self.committed = isr.to_vec();
        true
    }

    /// Repeats a conflicting change if no newer state has arrived since the check before.
    pub(crate) fn on_check(&mut self) {
        if let IsrProposalState::Conflicting { change, is_late } = &mut self.proposal {
            if *is_late {
                change.needs_notification = true;
                self.proposal = IsrProposalState::Sent(change.clone());
            } else {
                *is_late = true;
            }
        }
    }

    /// Proposes `isr`. There must be no other proposal.
    pub(crate) fn propose(&mut self, leader_epoch: LeaderEpoch, isr: Vec<(BrokerId, BrokerEpoch)>) {
        assert!(self.may_propose(), "{isr:?} proposed during {self:?}");
        if cfg!(feature = "bug-early-shrink") {
            self.committed
                .retain(|it| isr.iter().any(|(id, _)| id == it));
        }
        self.proposal = IsrProposalState::Sent(IsrProposal {
            leader_epoch,
            partition_epoch: self.partition_epoch,
            isr,
            needs_notification: false,
        });
    }

    /// The controller responded to `change`.
    pub(crate) fn on_response(
        &mut self,
        change: &IsrProposal,
        response: Result<CommittedIsr, ErrorCode>,
    ) {
        if self.in_flight() != Some(change) {
            return; // A newer state of the partition came first.
        }
        assert_eq!(
            change.partition_epoch, self.partition_epoch,
            "a proposal in flight is based on the known state of the partition"
        );
        match response {
            Ok(committed) => {
                // The partition epoch is the same if the controller had these replicas already.
                if committed.leader_epoch == change.leader_epoch
                    && self.on_published(&committed.isr, committed.partition_epoch)
                {
                    self.proposal = IsrProposalState::None;
                }
            }
            // It was not applied, unless it is a repeated one and the controller has not read the state yet.
            Err(ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica)
                if !change.needs_notification =>
            {
                self.proposal = IsrProposalState::None;
            }
            Err(
                ErrorCode::InvalidUpdateVersion
                | ErrorCode::OperationNotAttempted
                | ErrorCode::IneligibleReplica,
            ) => {
                self.proposal = IsrProposalState::Conflicting {
                    change: change.clone(),
                    is_late: false,
                }
            }
            Err(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::InvalidRequest
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::NewLeaderElected,
            ) => self.proposal = IsrProposalState::Outdated(change.clone()),
            // Nothing was decided: the same change is sent again.
            Err(_) => {}
        }
    }

    /// The proposal that has no response yet.
    pub(crate) fn in_flight(&self) -> Option<&IsrProposal> {
        match &self.proposal {
            IsrProposalState::Sent(change) => Some(change),
            IsrProposalState::None
            | IsrProposalState::Outdated(_)
            | IsrProposalState::Conflicting { .. } => None,
        }
    }

    pub(crate) fn may_propose(&self) -> bool {
        self.proposal == IsrProposalState::None
    }

    /// The replicas that the controller has committed, in its order.
    pub(crate) fn committed(&self) -> &[BrokerId] {
        &self.committed
    }

    /// Whether the controller may regard `broker` as in sync, now or once it accepts the proposal.
    pub(crate) fn may_contain(&self, broker: BrokerId) -> bool {
        let is_proposed = self.proposed().any(|proposed| proposed == broker);
        self.committed.contains(&broker) || is_proposed && !cfg!(feature = "bug-ignore-proposed")
    }

    /// The number of replicas that the controller may regard as in sync.
    pub(crate) fn len_max(&self) -> usize {
        let added = self.proposed().filter(|b| !self.committed.contains(b));
        self.committed.len() + added.count()
    }

    fn proposed(&self) -> impl Iterator<Item = BrokerId> {
        let isr = match &self.proposal {
            IsrProposalState::Sent(change)
            | IsrProposalState::Outdated(change)
            | IsrProposalState::Conflicting { change, .. } => change.isr.as_slice(),
            IsrProposalState::None => &[],
        };
        isr.iter().map(|(broker, _)| *broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);
    const ISR: [BrokerId; 2] = [BrokerId(0), BrokerId(1)];
    const JOINING: BrokerId = BrokerId(2);

    /// Brokers 0 and 1 are in sync, and broker 2 is proposed.
    fn joining() -> (IsrState, IsrProposal) {
        let mut isr = IsrState::new(&ISR, PartitionEpoch(5));
        let members = [ISR[0], ISR[1], JOINING].map(|broker| (broker, BrokerEpoch(7)));
        isr.propose(EPOCH, members.to_vec());
        let change = isr.in_flight().expect("a proposal").clone();
        (isr, change)
    }

    fn committed(leader_epoch: i32, partition_epoch: i32) -> Result<CommittedIsr, ErrorCode> {
        Ok(CommittedIsr {
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch: PartitionEpoch(partition_epoch),
            isr: vec![ISR[0], ISR[1], JOINING],
        })
    }

    #[test]
    fn the_response_decides_what_becomes_of_the_proposal() {
        // The response, then: whether it is repeated, whether it counts, whether there may be another.
        let cases = [
            (committed(3, 6), [false, true, true]),
            (committed(3, 5), [false, true, true]),
            (committed(4, 6), [true, true, false]),
            (committed(3, 4), [true, true, false]),
            (Err(ErrorCode::IneligibleReplica), [false, false, true]),
            (Err(ErrorCode::OperationNotAttempted), [false, false, true]),
            (Err(ErrorCode::InvalidUpdateVersion), [false, true, false]),
            (Err(ErrorCode::FencedLeaderEpoch), [false, true, false]),
            (Err(ErrorCode::NotController), [true, true, false]),
        ];
        for (response, expected) in cases {
            let (mut isr, change) = joining();
            isr.on_response(&change, response.clone());
            let found = [
                isr.in_flight().is_some(),
                isr.may_contain(JOINING),
                isr.may_propose(),
            ];
            assert_eq!(found, expected, "{response:?}");
        }
    }

    #[test]
    fn a_newer_state_ends_the_proposal_and_its_late_response_changes_nothing() {
        let (mut isr, change) = joining();
        assert!(!isr.on_published(&ISR[..1], PartitionEpoch(4)));
        assert!(isr.on_published(&ISR, PartitionEpoch(5)));
        assert_eq!(isr.len_max(), 3);
        assert!(isr.on_published(&ISR[..1], PartitionEpoch(7)));
        isr.on_response(&change, committed(3, 6));
        assert_eq!((isr.committed(), isr.len_max()), (&ISR[..1], 1));
    }
    #[test]
    fn a_conflicting_change_is_repeated_until_there_is_a_newer_state() {
        let (mut isr, change) = joining();
        isr.on_check();
        assert_eq!(isr.in_flight(), Some(&change));
        let repeated = IsrProposal {
            needs_notification: true,
            ..change.clone()
        };
        let mut sent = change;
        for error in [
            ErrorCode::InvalidUpdateVersion,
            ErrorCode::IneligibleReplica,
        ] {
            isr.on_response(&sent, Err(error));
            isr.on_check();
            assert_eq!(isr.in_flight(), None);
            isr.on_check();
            assert_eq!(isr.in_flight(), Some(&repeated));
            assert!(isr.may_contain(JOINING));
            sent = repeated.clone();
        }
        isr.on_response(&repeated, committed(3, 6));
        assert_eq!(isr.committed().len(), 3);
    }

    #[test]
    fn a_leader_that_is_fenced_waits_for_its_new_role() {
        let (mut isr, change) = joining();
        isr.on_response(&change, Err(ErrorCode::FencedLeaderEpoch));
        isr.on_check();
        isr.on_check();
        assert_eq!(isr.in_flight(), None);
    }
}
