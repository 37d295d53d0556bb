//! Eligible replicas, and the election after unclean starts (KIP-966).
//!
//! A record is committed only while at least `min.insync.replicas` replicas are in sync. A replica
//! whose removal leaves fewer therefore has every committed record until the ISR has grown again: it
//! is eligible. The in-sync and the eligible replicas are the candidates.
//!
//! A crash only cuts the end off a log. If fewer than `min.insync.replicas` candidates lost records,
//! the longest log of any `min.insync.replicas` of them has every committed record:
//!
//! ```text
//! min.insync.replicas 2; 100 records are committed
//! 3 and 2 are cut off       leader 1, ISR [1], eligible [2]
//! 1 starts uncleanly        no leader, ISR [1], eligible [2], unclean [1]
//! 2 is back; ends 60, 100   leader 2, ISR [2], eligible [1]
//! ```
//!
//! A replica that reports an incomplete log is not trusted to have the committed records, and is not eligible.
//! If no other candidate is left, any replica may be the one that has them, so all logs are compared:
//!
//! ```text
//! min.insync.replicas 1; 3, 2 and 1 stop    no leader, ISR [1]
//! 1 starts with an older copy               no leader, ISR [1], unclean [1], incomplete [1]
//! 2 and 3 are back; ends 10, 100, 100       leader 2, ISR [2]
//! ```

use std::cmp::Reverse;

use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::{ControllerPartitionState, LeaderAndIsrDecisionContext, UnhandledReplicaFailures};
use crate::zk_control::event::ReplicaLogEnd;
use crate::zk_control::leader_election::ElectedLeaderAndIsr;
use crate::zookeeper::{PartitionState, ReplicaLogDataLossStatus};

/// What is known about the end of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplicaLogEndRequestState {
    Requested,
    At(ReplicaLogEnd),
    /// The broker returned an error.
    Unknown,
}

impl LeaderAndIsrDecisionContext<'_> {
    /// The size of the ISR below which a leader with these replicas commits nothing.
    pub(super) fn min_insync(&self, replicas: &[BrokerId]) -> usize {
        self.min_insync_replicas.min(replicas.len()).max(1)
    }
}

impl UnhandledReplicaFailures {
    /// A broker has started with its log in this condition.
    pub(super) fn on_start(&mut self, broker: BrokerId, log: ReplicaLogDataLossStatus) {
        if log >= ReplicaLogDataLossStatus::Unclean {
            self.unclean.insert(broker);
        }
        if log == ReplicaLogDataLossStatus::Incomplete {
            self.incomplete.insert(broker);
        }
    }
}

impl ControllerPartitionState {
    /// The brokers that have to be queried for the ends of their logs.
    pub fn query_log_ends(&mut self, context: &LeaderAndIsrDecisionContext<'_>) -> Vec<BrokerId> {
        let mut brokers = self.awaited_log_ends(context);
        brokers.retain(|id| !self.log_ends.contains_key(id));
        let requested = brokers
            .iter()
            .map(|id| (*id, ReplicaLogEndRequestState::Requested));
        self.log_ends.extend(requested);
        brokers
    }

    /// A broker reported where its log ended in this leader epoch.
    pub fn on_log_end(&mut self, broker: BrokerId, epoch: LeaderEpoch, end: Option<ReplicaLogEnd>) {
        if epoch == self.leader_epoch()
            && let Some(known) = self.log_ends.get_mut(&broker)
        {
            *known = end.map_or(
                ReplicaLogEndRequestState::Unknown,
                ReplicaLogEndRequestState::At,
            );
        }
    }

    /// The eligible replicas once `isr` has replaced the ISR of `now`.
    pub(super) fn eligible(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
        isr: &[BrokerId],
        replicas: &[BrokerId],
    ) -> Vec<BrokerId> {
        if isr.len() >= context.min_insync(replicas) {
            return Vec::new();
        }
        let is_eligible = |id: &BrokerId| self.is_trusted(*id, now) && !isr.contains(id);
        replicas.iter().copied().filter(is_eligible).collect()
    }

    /// The brokers for whose responses the election waits.
    pub(super) fn awaited_log_ends(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
    ) -> Vec<BrokerId> {
        let state = self.stored.as_ref().map(|stored| &stored.state);
        let Some(now) = state.filter(|now| now.leader.is_none() && !self.is_deleted) else {
            return Vec::new();
        };
        let mut brokers = self.compared(context, now);
        brokers.retain(|id| {
            matches!(
                self.log_ends.get(id),
                None | Some(ReplicaLogEndRequestState::Requested)
            )
        });
        brokers
    }

    /// Whether an in-sync replica may have lost records.
    pub(super) fn started_uncleanly(&self, broker: BrokerId, now: &PartitionState) -> bool {
        self.pending.unclean.contains(&broker) || now.unclean.contains(&broker)
    }

    /// Whether a candidate has reported an incomplete log.
    pub(super) fn is_incomplete(&self, broker: BrokerId, now: &PartitionState) -> bool {
        self.pending.incomplete.contains(&broker) || now.incomplete.contains(&broker)
    }

    fn is_trusted(&self, broker: BrokerId, now: &PartitionState) -> bool {
        now.is_candidate(broker) && !self.is_incomplete(broker, now)
    }

    /// The candidates that have not reported an incomplete log.
    pub(super) fn trusted(&self, now: &PartitionState) -> Vec<BrokerId> {
        let replicas = self.assignment.replicas.iter().copied();
        replicas.filter(|id| self.is_trusted(*id, now)).collect()
    }

    /// How many more trusted candidates have to be online for an election. Each incomplete log is one of the
    /// losses that `min.insync.replicas` allows for, so one candidate less is needed, but at least one.
    pub(super) fn candidates_needed(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
    ) -> usize {
        let mut candidates = self.assignment.replicas.clone();
        candidates.retain(|id| now.is_candidate(*id));
        let trusted = self.trusted(now);
        let incomplete = candidates.len() - trusted.len();
        let needed = context.min_insync(&candidates).saturating_sub(incomplete);
        let online = trusted.iter().filter(|id| context.is_online(**id));
        needed.max(1).saturating_sub(online.count())
    }

    /// The replicas whose logs are compared; empty while too few are online. Eligible replicas do
    /// not replace an ISR that is only absent: it may have records that were written with acks=1.
    pub(super) fn compared(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
    ) -> Vec<BrokerId> {
        let mut online = self.assignment.replicas.clone();
        online.retain(|id| context.is_online(*id));
        let is_due = if online.iter().any(|id| self.is_trusted(*id, now)) {
            online.retain(|id| now.is_candidate(*id));
            let is_isr_back = now.isr.iter().any(|id| self.started_uncleanly(*id, now));
            is_isr_back && self.candidates_needed(context, now) == 0
        } else if now.isr.iter().any(|id| self.is_incomplete(*id, now)) {
            online.len() == self.assignment.replicas.len()
        } else {
            return Vec::new();
        };
        match is_due || self.accepts_loss(context) {
            true => online,
            false => Vec::new(),
        }
    }

    /// Elects the longest log of those `compared`; `None` until all have responded.
    pub(super) fn longest_log(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
        compared: &[BrokerId],
    ) -> Option<ElectedLeaderAndIsr> {
        let leader = match compared {
            [only] => *only,
            _ => {
                let end = |id: &BrokerId| Some((*id, self.log_end(context, now, *id)?));
                let ends: Option<Vec<_>> = compared.iter().map(end).collect();
                let is_trusted = |(id, _): &(BrokerId, ReplicaLogEnd)| self.is_trusted(*id, now);
                let (trusted, others): (Vec<_>, Vec<_>) = ends?.into_iter().partition(is_trusted);
                choose_log(&trusted, &others)?
            }
        };
        let are_too_few = compared.len() < context.min_insync(&self.assignment.replicas);
        let accepts_loss = are_too_few && self.accepts_loss(context) && !now.isr.contains(&leader);
        Some(ElectedLeaderAndIsr {
            leader,
            isr: vec![leader],
            is_unclean: accepts_loss || !now.is_candidate(leader),
            recipients: self.recipients(context, Some(leader)),
        })
    }

    /// The end by which a log is ranked; `None` until its broker has responded.
    fn log_end(
        &self,
        context: &LeaderAndIsrDecisionContext<'_>,
        now: &PartitionState,
        id: BrokerId,
    ) -> Option<ReplicaLogEnd> {
        let is_intact =
            context.live_brokers.condition(id, context.name) == ReplicaLogDataLossStatus::Intact;
        let offset = match self.log_ends.get(&id)? {
            ReplicaLogEndRequestState::Requested => return None,
            ReplicaLogEndRequestState::At(end) => return Some(*end),
            ReplicaLogEndRequestState::Unknown if now.isr.contains(&id) => -1,
            ReplicaLogEndRequestState::Unknown if now.is_candidate(id) && is_intact => i64::MAX,
            ReplicaLogEndRequestState::Unknown => -2,
        };
        Some(ReplicaLogEnd {
            offset: Offset(offset),
            epoch: None,
        })
    }
}

/// The longest `trusted` log, unless one of the `others` has all its records and more. Those may end with
/// records that were never committed, so a later epoch proves nothing while a trusted log exists.
fn choose_log(
    trusted: &[(BrokerId, ReplicaLogEnd)],
    others: &[(BrokerId, ReplicaLogEnd)],
) -> Option<BrokerId> {
    let Some((best, end)) = longest(trusted) else {
        return longest(others).map(|(id, _)| id);
    };
    let mut longer = others.to_vec();
    longer.retain(|(_, other)| {
        let continues =
            end.offset <= Offset::ZERO || (end.epoch.is_some() && other.epoch == end.epoch);
        continues && other.offset > end.offset
    });
    Some(longest(&longer).map_or(best, |(id, _)| id))
}

/// The log with the highest end among those whose last record has the latest epoch, or an unknown one. Of equal
/// logs it is the first, the preferred replica.
fn longest(logs: &[(BrokerId, ReplicaLogEnd)]) -> Option<(BrokerId, ReplicaLogEnd)> {
    let latest = logs.iter().filter_map(|(_, end)| end.epoch).max();
    let logs = logs.iter().copied();
    logs.filter(|(_, end)| end.epoch.is_none() || end.epoch == latest)
        .min_by_key(|(_, end)| Reverse(end.offset))
}
