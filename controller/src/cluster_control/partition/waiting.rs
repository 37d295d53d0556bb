//! Requests that wait for a partition's write in flight.

use std::collections::VecDeque;

use protocol::error::ErrorCode;
use protocol::ids::BrokerId;

use super::{Demand, Partition, Write};
use crate::cluster_control::answers::{ElectionResult, Place, Ticket};
use crate::cluster_control::proposal::Proposal;

/// What was requested since the write in flight began.
#[derive(Debug, Default)]
pub(in crate::cluster_control) struct Waiting {
    pub proposals: VecDeque<Proposed>,
    /// Elections that are to follow, each with the place of its result.
    pub elections: Vec<(Demand, Option<Place>)>,
}

/// The positions of the results of requests that were aborted.
#[derive(Debug)]
pub(in crate::cluster_control) struct Ended {
    pub proposals: Vec<Ticket>,
    pub elections: Vec<Place>,
}

/// A proposal with its origin.
#[derive(Debug)]
pub(in crate::cluster_control) struct Proposed {
    pub ticket: Ticket,
    pub from: BrokerId,
    pub proposal: Proposal,
}

impl Partition {
    /// A leader proposes a state.
    pub fn on_proposal(&mut self, proposed: Proposed) {
        self.waiting.proposals.push_back(proposed);
    }

    /// An election is requested. Its result has this position, if a client waits for it.
    pub fn on_demand(&mut self, demand: Demand, place: Option<Place>) {
        self.waiting.elections.push((demand, place));
    }

    /// Whether an election is requested.
    pub(super) fn has_demand(&self, demand: Demand) -> bool {
        let mut elections = self.waiting.elections.iter();
        elections.any(|(requested, _)| *requested == demand)
    }

    /// The partition is as well as it can be: ends all elections.
    pub(super) fn end_elections(
        &mut self,
        is_online: impl Fn(BrokerId) -> bool,
    ) -> Vec<(Place, ElectionResult)> {
        let preferred = self.assignment.replicas.first().copied();
        let leader = self.leader().filter(|leader| is_online(*leader));
        let elections = self.waiting.elections.drain(..);
        let results = elections.filter_map(|(demand, place)| {
            let result = match demand {
                Demand::Preferred => leader
                    .filter(|leader| preferred == Some(*leader))
                    .ok_or(ErrorCode::PreferredLeaderNotAvailable),
                Demand::Unclean => leader.ok_or(ErrorCode::EligibleLeadersNotAvailable),
            };
            Some((place?, result))
        });
        results.collect()
    }

    /// Ends all requests, because the topic is deleted. Returns the places of their results.
    pub fn end_requests(&mut self) -> Ended {
        let Waiting {
            proposals,
            elections,
        } = std::mem::take(&mut self.waiting);
        let written = self.write.as_ref().and_then(Write::ticket);
        let proposals = proposals.into_iter().map(|proposed| proposed.ticket);
        Ended {
            proposals: written.into_iter().chain(proposals).collect(),
            elections: elections.into_iter().filter_map(|it| it.1).collect(),
        }
    }
}
