//! Why a partition has no leader, and for which brokers it waits.

use protocol::ids::BrokerId;

use super::{ControllerPartitionState, LeaderAndIsrDecisionContext};
use crate::zk_control::live_brokers::ReplicaOfflineReason;

/// Why a partition has no leader. Each variant has the replicas that it waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LeaderlessReason {
    /// The partition is new, and needs any replica.
    AnyReplica(Vec<(BrokerId, ReplicaOfflineReason)>),
    /// It needs any in-sync replica.
    InSyncReplica(Vec<(BrokerId, ReplicaOfflineReason)>),
    /// In-sync replicas may have lost records, and too few candidates are online to compare their logs.
    Candidates {
        /// The in-sync replicas that may have lost records.
        unclean: Vec<BrokerId>,
        /// The number of absent candidates that are needed.
        needed: usize,
        /// The absent candidates.
        absent: Vec<(BrokerId, ReplicaOfflineReason)>,
    },
    /// The logs of all candidates are incomplete, so those of all replicas have to be compared.
    AllReplicas {
        /// The candidates, each of which may have lost records.
        incomplete: Vec<BrokerId>,
        /// The absent replicas.
        absent: Vec<(BrokerId, ReplicaOfflineReason)>,
    },
    /// These brokers have not yet reported where their logs end.
    LogEnds(Vec<BrokerId>),
}

impl ControllerPartitionState {
    /// Why the partition has no leader; `None` if it has or needs none. Nothing must remain to be written.
    pub fn wait(&self, context: &LeaderAndIsrDecisionContext<'_>) -> Option<LeaderlessReason> {
        if self.is_deleted || self.leader().is_some() {
            return None;
        }
        let absent = |replicas: &[BrokerId]| -> Vec<_> {
            let absence =
                |id: &BrokerId| Some((*id, context.live_brokers.absence(*id, context.name)?));
            replicas.iter().filter_map(absence).collect()
        };
        let replicas = &self.assignment.replicas;
        let Some(now) = self.stored.as_ref().map(|stored| &stored.state) else {
            return Some(LeaderlessReason::AnyReplica(absent(replicas)));
        };
        let requested = self.awaited_log_ends(context);
        let candidates = self.candidates(context, now);
        let trusted = candidates.trusted();
        Some(if !requested.is_empty() {
            LeaderlessReason::LogEnds(requested)
        } else if self.accepts_loss(context) {
            LeaderlessReason::AnyReplica(absent(replicas))
        } else if now.unclean.is_empty() {
            LeaderlessReason::InSyncReplica(absent(&now.isr))
        } else if trusted.is_empty() {
            LeaderlessReason::AllReplicas {
                incomplete: now.incomplete.clone(),
                absent: absent(replicas),
            }
        } else {
            LeaderlessReason::Candidates {
                unclean: now.unclean.clone(),
                needed: candidates.needed(),
                absent: absent(&trusted),
            }
        })
    }
}
