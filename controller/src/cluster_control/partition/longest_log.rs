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

use std::cmp::Reverse;

use protocol::ids::{BrokerId, LeaderEpoch, Offset};

use super::{Partition, Surroundings};
use crate::cluster_control::leader_choice::Elected;
use crate::zookeeper::PartitionState;

/// What is known about the end of a candidate's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogEnd {
    Asked,
    At(Offset),
    /// The broker answered with an error.
    Unknown,
}

impl Surroundings<'_> {
    /// The size of the ISR below which a leader with these replicas commits nothing.
    pub(super) fn min_insync(&self, replicas: &[BrokerId]) -> usize {
        self.min_insync_replicas.min(replicas.len()).max(1)
    }

    /// The eligible replicas once `isr` has replaced the ISR of `now`.
    pub(super) fn eligible(
        &self,
        now: &PartitionState,
        isr: &[BrokerId],
        replicas: &[BrokerId],
    ) -> Vec<BrokerId> {
        if isr.len() >= self.min_insync(replicas) {
            return Vec::new();
        }
        let is_eligible = |id: &BrokerId| now.is_candidate(*id) && !isr.contains(id);
        replicas.iter().copied().filter(is_eligible).collect()
    }
}

impl Partition {
    /// The brokers that have to be asked for the ends of their logs.
    pub fn ask_log_ends(&mut self, here: &Surroundings<'_>) -> Vec<BrokerId> {
        let mut brokers = self.awaited_log_ends(here);
        brokers.retain(|id| !self.log_ends.contains_key(id));
        let asked = brokers.iter().map(|id| (*id, LogEnd::Asked));
        self.log_ends.extend(asked);
        brokers
    }

    /// A broker answered where its log ended in this leader epoch.
    pub fn on_log_end(&mut self, broker: BrokerId, epoch: LeaderEpoch, end: Option<Offset>) {
        if epoch == self.leader_epoch()
            && let Some(known) = self.log_ends.get_mut(&broker)
        {
            *known = end.map_or(LogEnd::Unknown, LogEnd::At);
        }
    }

    /// The brokers for whose answers the election waits.
    pub(super) fn awaited_log_ends(&self, here: &Surroundings<'_>) -> Vec<BrokerId> {
        let state = self.stored.as_ref().map(|stored| &stored.state);
        let Some(now) = state.filter(|now| now.leader.is_none() && !self.is_deleted) else {
            return Vec::new();
        };
        let mut brokers = self.compared(here, now);
        brokers.retain(|id| matches!(self.log_ends.get(id), None | Some(LogEnd::Asked)));
        brokers
    }

    /// Whether an in-sync replica may have lost records.
    pub(super) fn started_uncleanly(&self, broker: BrokerId, now: &PartitionState) -> bool {
        self.pending.unclean.contains(&broker) || now.unclean.contains(&broker)
    }

    /// The candidates whose logs are compared; empty while too few are online. Eligible replicas do
    /// not replace an ISR that is only absent: it may have records that were written with acks=1.
    pub(super) fn compared(&self, here: &Surroundings<'_>, now: &PartitionState) -> Vec<BrokerId> {
        let mut candidates = self.assignment.replicas.clone();
        candidates.retain(|id| now.is_candidate(*id));
        let needed = here.min_insync(&candidates);
        candidates.retain(|id| here.is_online(*id));
        let is_isr_back = now.isr.iter().any(|id| self.started_uncleanly(*id, now));
        match (is_isr_back && candidates.len() >= needed) || self.accepts_loss(here) {
            true => candidates,
            false => Vec::new(),
        }
    }

    /// Elects the longest log of those `compared`; `None` until all have answered. Of equal ones it
    /// is the preferred replica.
    pub(super) fn longest_log(
        &self,
        here: &Surroundings<'_>,
        now: &PartitionState,
        compared: &[BrokerId],
    ) -> Option<Elected> {
        let rank = |id: &BrokerId| match self.log_ends.get(id)? {
            LogEnd::Asked => None,
            LogEnd::At(end) => Some(end.0),
            LogEnd::Unknown if now.isr.contains(id) => Some(-1),
            LogEnd::Unknown if here.membership.is_unclean_start(*id) => Some(-2),
            LogEnd::Unknown => Some(i64::MAX),
        };
        let leader = match compared {
            [only] => *only,
            _ if compared.iter().any(|id| rank(id).is_none()) => return None,
            _ => *compared.iter().min_by_key(|id| Reverse(rank(id)))?,
        };
        let are_too_few = compared.len() < here.min_insync(&self.assignment.replicas);
        Some(Elected {
            leader,
            isr: vec![leader],
            is_unclean: are_too_few && self.accepts_loss(here) && !now.isr.contains(&leader),
            recipients: self.recipients(here, Some(leader)),
        })
    }
}
