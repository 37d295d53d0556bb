//! Lets a node with the controller role use an observer for its fetches. That node decides the epoch and the leader.

use std::time::Duration;

use super::{RaftElectionState, RaftObserver, RaftReplicationStep};
use crate::log_summary::RaftLogSummary;
use crate::quorum_state::RaftLeader;
use crate::voter_set::RaftEndpoint;

impl RaftObserver {
    /// Commits wait for a voter's fetches, so it never pauses between them.
    pub(crate) fn without_commit_polls(self) -> Self {
        Self {
            polls_for_commits: false,
            ..self
        }
    }

    /// The next request goes to this leader, whose epoch is stored.
    pub(crate) fn follow(&mut self, leader: &RaftLeader) {
        if self.epoch != leader.epoch {
            self.step = RaftReplicationStep::CompareLastBatch;
            // A new leader commits nothing without fetches, so failures at the former one must not delay them.
            (self.failures, self.delay) = (0, Duration::ZERO);
        }
        self.epoch = leader.epoch;
        (self.stored.epoch, self.stored.leader) = (leader.epoch, Some(leader.id));
        self.state = RaftElectionState::Follower(leader.endpoint.clone());
    }

    /// The controller to ask for the leader next; `None` if only the `own` address is known.
    pub(crate) fn next_controller(&mut self, own: Option<&RaftEndpoint>) -> Option<RaftEndpoint> {
        self.state = RaftElectionState::Unattached;
        for _ in self.known_controllers() {
            let destination = self.destination();
            if Some(&destination) != own {
                return Some(destination);
            }
            self.bootstrap_turn = self.bootstrap_turn.wrapping_add(1);
        }
        None
    }

    pub(crate) fn delay(&self) -> Duration {
        self.delay
    }

    pub(crate) fn log(&self) -> &RaftLogSummary {
        &self.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut RaftLogSummary {
        &mut self.log
    }
}
