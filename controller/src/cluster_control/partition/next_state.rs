//! Decides a partition's next leader and ISR: after a broker's failure or shutdown, for a requested election, or
//! in a reassignment.

use protocol::ids::{BrokerId, LeaderEpoch};

use super::reassignment::Progress;
use super::{Demand, Partition, Surroundings};
use crate::cluster_control::leader_choice::{Candidates, Elected, Election, choose};
use crate::cluster_control::phases::{PartitionPhase, PartitionStep};
use crate::image::RecoveryState;
use crate::zookeeper::PartitionState;

/// A new state with the replicas that are sent it.
pub(super) struct Change {
    pub state: PartitionState,
    pub recipients: Vec<BrokerId>,
    pub progress: Option<Progress>,
}

impl Partition {
    /// The next change; `None` if the state is as it should be.
    pub(super) fn change(&self, here: &Surroundings<'_>) -> Option<Change> {
        match self.phase(here).enter(PartitionPhase::Online)? {
            PartitionStep::Nothing => None,
            PartitionStep::Create => self.first_state(here),
            PartitionStep::Elect => {
                let now = &self.stored.as_ref()?.state;
                self.next_state(here, now)
                    .or_else(|| self.reduce(here, now))
                    .or_else(|| self.renew(here, now))
            }
        }
    }

    fn phase(&self, here: &Surroundings<'_>) -> PartitionPhase {
        let is_available =
            |id| !self.pending.crashed.contains(&id) && here.membership.is_online(id, here.name);
        match (&self.stored, self.leader()) {
            (None, _) => PartitionPhase::New,
            (Some(_), Some(leader)) if is_available(leader) => PartitionPhase::Online,
            (Some(_), _) => PartitionPhase::Offline,
        }
    }

    fn first_state(&self, here: &Surroundings<'_>) -> Option<Change> {
        let replicas = self.assignment.replicas.iter().copied();
        let isr: Vec<_> = replicas
            .filter(|id| here.membership.is_online(*id, here.name))
            .collect();
        let mut state = PartitionState {
            leader: Some(*isr.first()?),
            leader_epoch: LeaderEpoch(0),
            isr: isr.clone(),
            recovery: RecoveryState::Recovered,
            controller_epoch: here.controller_epoch,
            eligible: Vec::new(),
            unclean: Vec::new(),
            incomplete: Vec::new(),
        };
        // The replicas may have logs from a ZooKeeper that was lost. The longest one has to lead.
        let adoptable = isr
            .iter()
            .map(|id| here.membership.adoptable_epoch(*id, &here.name.topic));
        if let Some(latest) = adoptable.max().flatten() {
            state.leader = None;
            state.leader_epoch = latest.next();
            state.isr.clone_from(&self.assignment.replicas);
            state.unclean.clone_from(&self.assignment.replicas);
        }
        Some(Change {
            state,
            recipients: isr,
            progress: None,
        })
    }

    fn next_state(&self, here: &Surroundings<'_>, now: &PartitionState) -> Option<Change> {
        let intact = now
            .isr
            .iter()
            .filter(|id| !self.pending.crashed.contains(id));
        let mut isr: Vec<BrokerId> = intact.copied().collect();
        let leader = now.leader.filter(|leader| isr.contains(leader));
        if isr.is_empty() {
            isr.clone_from(&now.isr);
        }
        let replicas = || self.assignment.replicas.iter().chain(&now.isr).copied();
        let online: Vec<_> = replicas()
            .filter(|id| here.membership.is_online(*id, here.name))
            .collect();
        let shutting_down: Vec<_> = replicas()
            .filter(|id| here.membership.is_leaving(*id, here.name))
            .collect();
        let among = Candidates {
            assignment: &self.assignment,
            isr: &isr,
            online: &online,
            shutting_down: &shutting_down,
        };
        let elected = self.elect(here, leader, now, among);
        match elected {
            Some(elected) => {
                let mut change = self.change_to(here, now, Some(elected.leader), elected.isr);
                change.recipients = elected.recipients;
                if elected.is_unclean {
                    change.state.eligible.clear();
                    if here.has_recovery_state {
                        change.state.recovery = RecoveryState::Recovering;
                    }
                }
                Some(change)
            }
            // The leader stays as it is.
            None if leader
                .is_some_and(|id| online.contains(&id) || shutting_down.contains(&id)) =>
            {
                None
            }
            None => now.leader.map(|_| self.change_to(here, now, None, isr)),
        }
    }

    /// The same leader and ISR in another epoch, if that is needed.
    fn renew(&self, here: &Surroundings<'_>, now: &PartitionState) -> Option<Change> {
        let change = self.change_to(here, now, now.leader, now.isr.clone());
        let is_needed = (self.pending.needs_epoch && now.leader.is_some())
            || change.state.eligible != now.eligible
            || change.state.unclean != now.unclean
            || change.state.incomplete != now.incomplete;
        is_needed.then_some(change)
    }

    /// The next leader epoch, with this leader and ISR.
    pub(super) fn change_to(
        &self,
        here: &Surroundings<'_>,
        now: &PartitionState,
        leader: Option<BrokerId>,
        isr: Vec<BrokerId>,
    ) -> Change {
        let is_unclean = |id: &BrokerId| leader.is_none() && self.started_uncleanly(*id, now);
        let is_incomplete = |id: &BrokerId| leader.is_none() && self.is_incomplete(*id, now);
        let state = PartitionState {
            leader,
            leader_epoch: now.leader_epoch.next(),
            eligible: self.eligible(here, now, &isr, &self.assignment.replicas),
            unclean: isr.iter().copied().filter(is_unclean).collect(),
            incomplete: isr.iter().copied().filter(is_incomplete).collect(),
            isr,
            recovery: now.recovery,
            controller_epoch: here.controller_epoch,
        };
        Change {
            state,
            recipients: self.recipients(here, leader),
            progress: None,
        }
    }

    /// The replicas that are online, and the leader, which may be shutting down.
    pub(super) fn recipients(
        &self,
        here: &Surroundings<'_>,
        leader: Option<BrokerId>,
    ) -> Vec<BrokerId> {
        let replicas = self.assignment.replicas.iter().copied();
        replicas
            .filter(|id| here.is_online(*id) || leader == Some(*id))
            .collect()
    }

    /// Whether having a leader matters more than having all committed records.
    pub(super) fn accepts_loss(&self, here: &Surroundings<'_>) -> bool {
        here.allows_unclean || self.has_demand(Demand::Unclean)
    }

    /// Chooses the leader and the ISR; `None` if they stay, or if no replica can lead. `leader` is the
    /// present one if its process has not ended.
    fn elect(
        &self,
        here: &Surroundings<'_>,
        leader: Option<BrokerId>,
        now: &PartitionState,
        among: Candidates<'_>,
    ) -> Option<Elected> {
        match leader {
            Some(leader) if among.online.contains(&leader) => self
                .shrink(leader, now, among)
                .or_else(|| self.demanded(leader, among)),
            Some(leader) if among.shutting_down.contains(&leader) => {
                let elected = choose(Election::ControlledShutdown, among);
                elected.or_else(|| self.shrink(leader, now, among))
            }
            _ => self.replace_leader(here, now, among),
        }
    }

    /// Elects the replica that is most certain to have all committed records.
    fn replace_leader(
        &self,
        here: &Surroundings<'_>,
        now: &PartitionState,
        among: Candidates<'_>,
    ) -> Option<Elected> {
        let unclean = self.accepts_loss(here);
        let of_clean = |isr: &[BrokerId]| {
            let mut isr = isr.to_vec();
            isr.retain(|id| !self.started_uncleanly(*id, now));
            choose(
                Election::Offline { unclean: false },
                Candidates { isr: &isr, ..among },
            )
        };
        let elected = of_clean(among.isr);
        // A replica that restarted is the next best: without a leader no log has grown, and an unclean
        // election might lose more.
        let admits_restarted = now.leader.is_none() || unclean || among.isr == now.isr;
        if elected.is_some() || !admits_restarted {
            return elected;
        }
        of_clean(&now.isr).or_else(|| match &self.compared(here, now)[..] {
            [] => choose(
                Election::Offline { unclean },
                Candidates { isr: &[], ..among },
            ),
            compared => self.longest_log(here, now, compared),
        })
    }

    /// Removes replicas that are not available from the ISR; `None` if all are.
    fn shrink(
        &self,
        leader: BrokerId,
        now: &PartitionState,
        among: Candidates<'_>,
    ) -> Option<Elected> {
        let stays = |id: &BrokerId| *id == leader || among.online.contains(id);
        let isr: Vec<_> = among.isr.iter().copied().filter(stays).collect();
        let replicas = self.assignment.replicas.iter().copied();
        (isr != now.isr).then(|| Elected {
            leader,
            isr,
            is_unclean: false,
            recipients: replicas.filter(stays).collect(),
        })
    }

    /// Elects the preferred replica, if that is requested and it does not lead already.
    fn demanded(&self, leader: BrokerId, among: Candidates<'_>) -> Option<Elected> {
        let is_preferred = self.assignment.replicas.first() == Some(&leader);
        let is_demanded = self.has_demand(Demand::Preferred) && !is_preferred;
        is_demanded.then(|| choose(Election::Preferred, among))?
    }
}
