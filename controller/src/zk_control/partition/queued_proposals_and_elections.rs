//! Requests that wait for a partition's write in flight.

use std::collections::VecDeque;

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::{ControllerPartitionState, ElectionType, InFlightPartitionZnodeWrite};
use crate::partition_rules::LeaderIsrProposal;
use crate::zk_control::pending_responses::{
    AlterPartitionResultPosition, ElectionResult, PartitionResultPosition,
};

/// What was requested since the write in flight began.
#[derive(Debug, Default)]
pub(in crate::zk_control) struct QueuedPartitionRequests {
    pub proposals: VecDeque<QueuedIsrProposal>,
    /// Elections that are to follow, each with the place of its result.
    pub elections: Vec<(ElectionType, Option<PartitionResultPosition>)>,
}

/// The positions of the results of requests that were aborted.
#[derive(Debug)]
pub(in crate::zk_control) struct AbortedPartitionRequests {
    pub proposals: Vec<AlterPartitionResultPosition>,
    pub elections: Vec<PartitionResultPosition>,
}

/// A proposal with its origin.
#[derive(Debug)]
pub(in crate::zk_control) struct QueuedIsrProposal {
    pub result_position: AlterPartitionResultPosition,
    pub from: BrokerId,
    pub proposal: LeaderIsrProposal,
}

impl ControllerPartitionState {
    /// A leader proposes a state.
    pub fn on_proposal(&mut self, proposed: QueuedIsrProposal) {
        self.waiting.proposals.push_back(proposed);
    }

    /// An election is requested. Its result has this position, if a client waits for it.
    pub fn on_election_request(
        &mut self,
        election_type: ElectionType,
        place: Option<PartitionResultPosition>,
    ) {
        self.waiting.elections.push((election_type, place));
    }

    /// Whether an election is requested.
    pub(super) fn has_election_request(&self, election_type: ElectionType) -> bool {
        let mut elections = self.waiting.elections.iter();
        elections.any(|(requested, _)| *requested == election_type)
    }

    /// The partition is as well as it can be: ends all elections.
    pub(super) fn end_elections(
        &mut self,
        is_online: impl Fn(BrokerId) -> bool,
    ) -> Vec<(PartitionResultPosition, ElectionResult)> {
        let preferred = self.assignment.replicas.first().copied();
        let leader = self.leader().filter(|leader| is_online(*leader));
        let elections = self.waiting.elections.drain(..);
        let results = elections.filter_map(|(election_type, place)| {
            let result = match election_type {
                ElectionType::Preferred => leader
                    .filter(|leader| preferred == Some(*leader))
                    .ok_or(ErrorCode::PreferredLeaderNotAvailable),
                ElectionType::Unclean => leader.ok_or(ErrorCode::EligibleLeadersNotAvailable),
            };
            Some((place?, result))
        });
        results.collect()
    }

    /// Ends all requests, because the topic is deleted. Returns the places of their results.
    pub fn end_requests(&mut self) -> AbortedPartitionRequests {
        let waiting = std::mem::take(&mut self.waiting);
        let written = self
            .write
            .iter()
            .filter_map(InFlightPartitionZnodeWrite::result_position);
        let proposals = waiting.proposals.iter().map(|it| it.result_position);
        AbortedPartitionRequests {
            proposals: written.chain(proposals).collect(),
            elections: waiting.elections.iter().filter_map(|it| it.1).collect(),
        }
    }
}
