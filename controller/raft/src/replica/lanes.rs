//! Sends requests, and tracks those in flight and the pauses between them.

use std::time::{Duration, Instant};

use protocol::ids::BrokerId;

use super::requests::RaftRequestBody;
use super::{RaftReplica, RaftReplicaAction, RaftRequest};
use crate::voter_set::RaftEndpoint;

/// At most one request is in flight for each of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RaftRequestLane {
    Fetch,
    UpdateVoter,
    Voter(BrokerId),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum RaftLaneState {
    InFlight(u64, protocol::api::ApiKey),
    PausedUntil(Instant),
}

impl RaftReplica {
    /// Whether a request may be sent on the lane now. Otherwise the end of its pause becomes a deadline.
    pub(super) fn is_free(&mut self, lane: RaftRequestLane) -> bool {
        match self.lanes.get(&lane) {
            Some(RaftLaneState::InFlight(..)) => false,
            Some(&RaftLaneState::PausedUntil(end)) if end > self.now => {
                self.wake_by(end);
                false
            }
            _ => true,
        }
    }

    pub(super) fn wake_by(&mut self, time: Instant) {
        self.wake_at = Some(self.wake_at.map_or(time, |it| it.min(time)));
    }

    pub(super) fn pause(&mut self, lane: RaftRequestLane, duration: Duration) {
        self.lanes
            .insert(lane, RaftLaneState::PausedUntil(self.now + duration));
    }

    pub(super) fn lane_of(&self, request: u64) -> Option<(RaftRequestLane, protocol::api::ApiKey)> {
        self.lanes.iter().find_map(|(lane, state)| match state {
            RaftLaneState::InFlight(id, api) if *id == request => Some((*lane, *api)),
            _ => None,
        })
    }

    pub(super) fn send(
        &mut self,
        lane: RaftRequestLane,
        destination: RaftEndpoint,
        body: RaftRequestBody,
    ) {
        let destination = match (lane, &body) {
            (
                RaftRequestLane::Voter(id),
                RaftRequestBody::Vote(_) | RaftRequestBody::BeginEpoch { .. },
            ) => self.next_address(id, destination),
            _ => destination,
        };
        self.next_request += 1;
        let request = RaftRequest {
            cluster_id: Some(self.settings.node.cluster_id.clone()),
            sender: self.key(),
            epoch: self.state.epoch,
            body,
            high_watermark: None,
        };
        let id = self.next_request;
        self.lanes
            .insert(lane, RaftLaneState::InFlight(id, request.api()));
        self.act(RaftReplicaAction::Send {
            id,
            destination,
            request,
        });
    }
}
