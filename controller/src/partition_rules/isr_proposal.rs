//! The check of a state that a leader proposes with AlterPartition (KIP-497, KIP-903).

use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch};

use crate::image::LeaderRecoveryState;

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

/// The state that a proposal is to replace.
#[derive(Clone, Copy, Debug)]
pub struct CurrentLeaderAndIsr<'a> {
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: &'a [BrokerId],
    pub recovery: LeaderRecoveryState,
}

/// The checks in which Kafka's two controllers differ. Leaders act on the error, so both orders are kept.
#[derive(Clone, Copy, Debug)]
pub enum IsrProposalChecks<'a> {
    /// A repeated proposal succeeds.
    ZooKeeper,
    /// The sender is checked before the partition epoch, and the ISR must consist of distinct `replicas`.
    Kraft { replicas: &'a [BrokerId] },
}

/// The result of checking a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrProposalVerdict {
    /// The partition has this state already: the request was sent again.
    Unchanged,
    /// The proposal is rejected.
    Rejected(ErrorCode),
    /// This ISR can be stored, with the proposed recovery state.
    Accepted(Vec<BrokerId>),
}

impl LeaderIsrProposal {
    /// Compares the proposal of the broker `from` with the current state. `online_epoch` returns the broker epoch of a
    /// replica that may be in the ISR.
    pub(crate) fn check(
        &self,
        from: BrokerId,
        now: CurrentLeaderAndIsr<'_>,
        checks: IsrProposalChecks<'_>,
        online_epoch: impl Fn(BrokerId) -> Option<BrokerEpoch>,
    ) -> IsrProposalVerdict {
        use IsrProposalVerdict::{Accepted, Rejected, Unchanged};
        if self.partition_epoch > now.partition_epoch || self.leader_epoch > now.leader_epoch {
            // The sender knows a later controller.
            return Rejected(ErrorCode::NotController);
        }
        if self.leader_epoch < now.leader_epoch {
            return Rejected(ErrorCode::FencedLeaderEpoch);
        }
        let isr: Vec<BrokerId> = self.isr.iter().map(|(id, _)| *id).collect();
        let is_leader = now.leader == Some(from);
        let has_valid_members = match checks {
            IsrProposalChecks::ZooKeeper
                if is_leader && now.isr == isr && now.recovery == self.recovery =>
            {
                return Unchanged;
            }
            IsrProposalChecks::ZooKeeper => true,
            IsrProposalChecks::Kraft { .. } if !is_leader => {
                return Rejected(ErrorCode::InvalidRequest);
            }
            IsrProposalChecks::Kraft { replicas } => {
                replicas.iter().filter(|id| isr.contains(id)).count() == isr.len()
            }
        };
        if self.partition_epoch < now.partition_epoch {
            return Rejected(ErrorCode::InvalidUpdateVersion);
        }
        let is_valid_recovery = self.recovery == LeaderRecoveryState::Recovered
            || (isr.len() == 1 && now.recovery == LeaderRecoveryState::Recovering);
        if !is_leader || !isr.contains(&from) || !has_valid_members || !is_valid_recovery {
            return Rejected(ErrorCode::InvalidRequest);
        }
        let may_be_in_sync = |(id, epoch): &(BrokerId, BrokerEpoch)| {
            online_epoch(*id).is_some_and(|current| [current, BrokerEpoch::NONE].contains(epoch))
        };
        match self.isr.iter().all(may_be_in_sync) {
            true => Accepted(isr),
            false => Rejected(ErrorCode::IneligibleReplica),
        }
    }
}
