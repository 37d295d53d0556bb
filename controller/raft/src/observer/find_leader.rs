//! Finds the leader from the epochs and errors of responses, and backs off while there is none.

use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch};

use super::{
    RaftElectionState, RaftLogConflict, RaftObserver, RaftObserverAction, RaftObserverReport,
    RaftReplicationStep,
};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::RaftEndpoint;

/// The back-off doubles up to this, unless the configured one is longer. A new leader is found this much later.
const RETRY_BACKOFF_MAX: Duration = Duration::from_millis(200);

/// What a response says about the election.
pub(super) struct RaftResponseLeadership {
    pub error: ErrorCode,
    pub epoch: LeaderEpoch,
    /// Negative if the controller knows no leader.
    pub leader_id: BrokerId,
    pub leader_endpoint: Option<RaftEndpoint>,
}

pub(crate) fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

impl RaftObserver {
    /// Reports that the request got no response that could be decoded. Must also be called, instead of
    /// connecting again, when the connection was lost between two requests.
    pub fn on_request_failed(&mut self) {
        self.state = RaftElectionState::Unattached;
        self.step = RaftReplicationStep::CompareLastBatch;
        self.bootstrap_turn = self.bootstrap_turn.wrapping_add(1);
        self.back_off();
    }

    pub(super) fn back_off(&mut self) {
        let first = self.settings.retry_backoff.max(Duration::from_millis(1));
        let doubled = first.saturating_mul(2_u32.saturating_pow(self.failures));
        self.delay = doubled.min(RETRY_BACKOFF_MAX.max(first));
        self.failures = self.failures.saturating_add(1);
    }

    /// Returns the sender if it has served the request as the leader. Otherwise the response is fully processed.
    pub(super) fn check_leadership(
        &mut self,
        response: RaftResponseLeadership,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) -> Option<RaftLeader> {
        let (error, epoch, endpoint) = (response.error, response.epoch, self.destination());
        let is_redirect = [
            ErrorCode::FencedLeaderEpoch,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::BrokerNotAvailable,
        ]
        .contains(&error);
        if error == ErrorCode::UnknownLeaderEpoch {
            self.on_earlier_epoch(epoch, out);
        } else if is_redirect && epoch >= self.epoch {
            self.on_redirect(response, out);
        } else if error != ErrorCode::None {
            self.fail(RaftObserverReport::Refused { endpoint, error }, out);
        } else if epoch != self.epoch || response.leader_id.0 < 0 {
            self.fail_as_invalid("it does not name the leader of the request's epoch", out);
        } else {
            let id = response.leader_id;
            let leader = RaftLeader {
                id,
                epoch,
                endpoint,
            };
            match self.stored.leader {
                Some(former) if self.stored.epoch == epoch && former != id => {
                    self.refuse(leader, RaftLogConflict::OtherLeaderInEpoch(former), out);
                }
                _ => {
                    self.state = RaftElectionState::Follower(leader.endpoint.clone());
                    self.delay = Duration::ZERO;
                    return Some(leader);
                }
            }
        }
        None
    }

    /// Accepts a leader whose response does not conflict with the local log, before the response takes effect.
    pub(super) fn accept(&mut self, leader: &RaftLeader, out: &mut Vec<RaftObserverAction<'_>>) {
        let state = self.quorum_state_under(leader);
        let stored = &self.stored;
        let is_same_leader = stored.leader.is_none_or(|id| id == leader.id);
        assert!(
            leader.epoch > stored.epoch || leader.epoch == stored.epoch && is_same_leader,
            "expected a later epoch or the leader of {stored:?}, found {leader:?}"
        );
        if state != self.stored {
            self.stored = state.clone();
            out.push(RaftObserverAction::StoreQuorumState(state));
        }
        if self.leader.as_ref() != Some(leader) {
            self.leader = Some(leader.clone());
            let report = RaftObserverReport::Following(leader.clone());
            out.push(RaftObserverAction::Report(report));
        }
    }

    pub(super) fn quorum_state_under(&self, leader: &RaftLeader) -> RaftQuorumState {
        let is_dynamic = self.log.voter_set().kraft_version > 0;
        let static_voters = self.settings.static_voters.iter().map(|voter| voter.id);
        RaftQuorumState {
            version: u8::from(is_dynamic),
            epoch: leader.epoch,
            leader: Some(leader.id),
            voted: None,
            voters: static_voters.filter(|_| !is_dynamic).collect(),
        }
    }

    pub(super) fn refuse(
        &mut self,
        leader: RaftLeader,
        conflict: RaftLogConflict,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        self.epoch = self.stored.epoch;
        self.leader = None;
        self.on_request_failed();
        out.push(RaftObserverAction::RefuseLeader(leader, conflict));
    }

    pub(super) fn fail(
        &mut self,
        report: RaftObserverReport,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        self.on_request_failed();
        out.push(RaftObserverAction::Report(report));
    }

    pub(super) fn fail_as_invalid(
        &mut self,
        reason: &'static str,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        let endpoint = self.destination();
        self.fail(
            RaftObserverReport::InvalidResponse { endpoint, reason },
            out,
        );
    }

    /// Returns whether a response has an error at its top level; it is then fully processed.
    pub(super) fn fail_if_refused(
        &mut self,
        code: i16,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) -> bool {
        let error = error_of(code);
        if error != ErrorCode::None {
            let endpoint = self.destination();
            self.fail(RaftObserverReport::Refused { endpoint, error }, out);
        }
        error != ErrorCode::None
    }

    pub(crate) fn destination(&self) -> RaftEndpoint {
        match &self.state {
            RaftElectionState::Follower(endpoint) => endpoint.clone(),
            RaftElectionState::Unattached => {
                let mut controllers = self.known_controllers();
                controllers.swap_remove(self.bootstrap_turn % controllers.len())
            }
        }
    }

    pub(super) fn address_of(&self, id: BrokerId) -> Option<RaftEndpoint> {
        let voter = self.voters().into_iter().find(|voter| voter.id == id);
        voter.map(|voter| voter.endpoint)
    }

    /// Never empty. It has the voters of the log too, since the configured ones may all have been replaced.
    pub(super) fn known_controllers(&self) -> Vec<RaftEndpoint> {
        let mut controllers = self.settings.bootstrap_servers.clone();
        if controllers.is_empty() {
            let configured = self.settings.static_voters.iter();
            controllers.extend(configured.map(|voter| voter.endpoint.clone()));
        }
        for voter in self.voters() {
            if !controllers.contains(&voter.endpoint) {
                controllers.push(voter.endpoint);
            }
        }
        controllers
    }

    fn on_earlier_epoch(&mut self, epoch: LeaderEpoch, out: &mut Vec<RaftObserverAction<'_>>) {
        let local_epoch = self.stored.epoch;
        if (local_epoch..self.epoch).contains(&epoch) {
            // The request's epoch was only heard of, perhaps from a candidate that cannot win. This controller may
            // lead, so it is asked again in its own epoch, before the candidate's next turn.
            self.epoch = epoch;
            self.step = RaftReplicationStep::CompareLastBatch;
            return self.back_off();
        }
        if epoch < local_epoch {
            // A node's epoch never falls, so the process at this address is not the one that has led.
            let endpoint = self.destination();
            self.leader.take_if(|leader| leader.endpoint == endpoint);
            out.push(RaftObserverAction::Report(
                RaftObserverReport::ControllerIsBehind {
                    endpoint,
                    epoch,
                    local_epoch,
                },
            ));
        }
        // An epoch that was only heard of may be that of a quorum which no longer exists.
        self.epoch = local_epoch;
        self.on_request_failed();
    }

    fn on_redirect(
        &mut self,
        response: RaftResponseLeadership,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        let (epoch, leader_id) = (response.epoch, response.leader_id);
        let is_later = epoch > self.epoch;
        if is_later {
            self.epoch = epoch;
            self.leader = None;
        }
        if leader_id.0 < 0 {
            let endpoint = self.destination();
            return self.fail(RaftObserverReport::NoLeader { endpoint, epoch }, out);
        }
        match response
            .leader_endpoint
            .or_else(|| self.address_of(leader_id))
        {
            None => self.fail(RaftObserverReport::UnknownLeaderAddress(leader_id), out),
            // Also if it is the leader whose request has just failed (KAFKA-19354).
            Some(endpoint) if is_later || self.state == RaftElectionState::Unattached => {
                self.state = RaftElectionState::Follower(endpoint);
                self.step = RaftReplicationStep::CompareLastBatch;
                self.delay = Duration::ZERO;
            }
            // The leader has resigned, or its address is that of another controller.
            Some(_) => self.on_request_failed(),
        }
    }
}
