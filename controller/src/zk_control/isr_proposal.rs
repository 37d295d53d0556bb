//! The check of a state that a leader proposes with AlterPartition (KIP-497).

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

use super::event::{VersionedPartitionState, ZkTopicPartition};
use super::live_brokers::LiveBrokers;
use crate::image::LeaderRecoveryState;
use crate::zookeeper::{ControllerEpoch, PartitionState};

/// The state that a leader proposes for its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderIsrProposal {
    /// The epoch of the leader.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows.
    pub partition_epoch: PartitionEpoch,
    /// The in-sync replicas with the epochs of their brokers; -1 if the leader does not know them.
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
    /// Whether the leader is recovering.
    pub recovery: LeaderRecoveryState,
}

/// The result of checking a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum IsrProposalVerdict {
    /// The partition has this state already: the request was sent again.
    Unchanged,
    /// The proposal is rejected.
    Rejected(ErrorCode),
    /// The new state can be written.
    Accepted(PartitionState),
}

impl LeaderIsrProposal {
    /// Compares the proposal of the broker `from` with the current state. The order of the checks is
    /// a part of the protocol.
    pub(super) fn check(
        &self,
        from: BrokerId,
        partition: &ZkTopicPartition,
        now: &VersionedPartitionState,
        controller_epoch: ControllerEpoch,
        live_brokers: &LiveBrokers,
    ) -> IsrProposalVerdict {
        let state = &now.state;
        if self.partition_epoch > now.epoch || self.leader_epoch > state.leader_epoch {
            // The sender knows a later controller.
            return IsrProposalVerdict::Rejected(ErrorCode::NotController);
        }
        if self.leader_epoch < state.leader_epoch {
            return IsrProposalVerdict::Rejected(ErrorCode::FencedLeaderEpoch);
        }
        let isr: Vec<BrokerId> = self.isr.iter().map(|(id, _)| *id).collect();
        let is_leader = state.leader == Some(from);
        if is_leader && state.isr == isr && state.recovery == self.recovery {
            return IsrProposalVerdict::Unchanged;
        }
        if self.partition_epoch < now.epoch {
            return IsrProposalVerdict::Rejected(ErrorCode::InvalidUpdateVersion);
        }
        let is_recovering = self.recovery == LeaderRecoveryState::Recovering;
        let recovers_again = is_recovering && state.recovery == LeaderRecoveryState::Recovered;
        let recovers_with_followers = is_recovering && isr.len() > 1;
        if !is_leader || !isr.contains(&from) || recovers_again || recovers_with_followers {
            return IsrProposalVerdict::Rejected(ErrorCode::InvalidRequest);
        }
        let is_eligible = |(id, epoch): &(BrokerId, BrokerEpoch)| {
            let is_same_process =
                *epoch == BrokerEpoch::NONE || live_brokers.epoch(*id) == Some(*epoch);
            is_same_process && live_brokers.is_online(*id, partition)
        };
        if !self.isr.iter().all(is_eligible) {
            return IsrProposalVerdict::Rejected(ErrorCode::IneligibleReplica);
        }
        IsrProposalVerdict::Accepted(PartitionState {
            isr,
            recovery: self.recovery,
            controller_epoch,
            ..state.clone()
        })
    }
}
