//! Serves Fetch and FetchSnapshot as the leader. A fetch that continues the log shows what its sender has synced.

use std::time::Instant;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Offset;

use super::leading::RaftReplicaProgress;
use super::responses::RaftResponseBody;
use super::{RaftReplica, RaftRequest, RaftRole};
use crate::log_summary::RaftOffsetAndEpoch;
use crate::observer::RaftObserverRequestBody;
use crate::voter_set::RaftReplicaKey;

/// Further observers are served, but not described.
const REPLICAS_MAX: usize = 4096;
/// Further fetches get their response at once.
const WAITING_FETCHES_MAX: usize = 4096;

/// A valid fetch that waits for records, or for a higher high watermark.
#[derive(Debug)]
pub(super) struct RaftWaitingFetch {
    token: u64,
    replica: RaftReplicaKey,
    offset: Offset,
    /// The one in its request, else the last one that was sent to it, or the present one if it is not tracked.
    known_high_watermark: Option<Offset>,
    deadline: Instant,
}

impl RaftWaitingFetch {
    pub fn fail(self, node: &mut RaftReplica, error: ErrorCode) {
        node.respond(self.token, ApiKey::Fetch, self.replica.id, Err(error));
    }
}

impl RaftReplica {
    pub(super) fn on_fetch_request(
        &mut self,
        token: u64,
        request: &RaftRequest,
        body: RaftObserverRequestBody,
    ) {
        let replica = request.sender;
        let outcome = match (self.check_fetch(request, body), body) {
            (Err(error), _) => Err(error),
            (Ok(()), RaftObserverRequestBody::FetchSnapshot { snapshot, position }) => {
                self.record_fetch(replica, None);
                match snapshot.offset > Offset::ZERO {
                    true => Ok(RaftResponseBody::SnapshotChunk { snapshot, position }),
                    false => Err(ErrorCode::SnapshotNotFound),
                }
            }
            (Ok(()), RaftObserverRequestBody::Fetch { from, wait_max }) => {
                self.check_fetch_offset(replica, from.offset);
                match self.instead_of_records(from) {
                    Some(body) => Ok(body),
                    None => {
                        let limit = match self.is_voter(replica) {
                            true => self.contact_interval(),
                            false => self.settings.fetch_timeout / 2,
                        };
                        let deadline = self.now + wait_max.min(limit);
                        return self.on_valid_fetch(token, request, from.offset, deadline);
                    }
                }
            }
        };
        self.respond(token, request.api(), replica.id, outcome);
    }

    /// Responds to the fetches that have something to get or have waited long enough.
    pub(super) fn serve_waiting_fetches(&mut self) {
        let (now, to) = (self.now, self.log_end().offset);
        let RaftRole::Leader(leader) = &mut self.role else {
            return;
        };
        let high_watermark = leader.high_watermark;
        let is_due = |it: &mut RaftWaitingFetch| {
            it.offset < to || it.known_high_watermark < high_watermark || it.deadline <= now
        };
        let due: Vec<_> = leader.waiting.extract_if(.., is_due).collect();
        for fetch in &due {
            if let Some(progress) = leader.replicas.get_mut(&fetch.replica) {
                progress.sent_high_watermark = high_watermark;
            }
        }
        if let Some(next) = leader.waiting.iter().map(|it| it.deadline).min() {
            self.wake_by(next);
        }
        for RaftWaitingFetch {
            token,
            replica,
            offset: from,
            ..
        } in due
        {
            let body = RaftResponseBody::Records {
                from,
                to,
                high_watermark,
            };
            self.respond(token, ApiKey::Fetch, replica.id, Ok(body));
        }
    }

    fn check_fetch(
        &self,
        request: &RaftRequest,
        body: RaftObserverRequestBody,
    ) -> Result<(), ErrorCode> {
        if let RaftObserverRequestBody::Fetch { from, .. } = body
            && (from.offset < Offset::ZERO || from.epoch.0 < 0 || from.epoch > request.epoch)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_leads(request.epoch)
    }

    pub(super) fn check_leads(&self, epoch: protocol::ids::LeaderEpoch) -> Result<(), ErrorCode> {
        match epoch.cmp(&self.state.epoch) {
            std::cmp::Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            std::cmp::Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            std::cmp::Ordering::Equal if self.leader_state().is_none() => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            std::cmp::Ordering::Equal => Ok(()),
        }
    }

    /// The divergence or the snapshot for a log that this one does not continue.
    fn instead_of_records(&self, from: RaftOffsetAndEpoch) -> Option<RaftResponseBody> {
        let snapshot = self.snapshot.map(RaftResponseBody::SnapshotId);
        if from.offset == Offset::ZERO {
            return snapshot;
        }
        match self.log().end_of_epoch(from.epoch) {
            None => snapshot,
            // Before the snapshot: Kafka ends if it gets one of an earlier epoch than its log's.
            Some(end)
                if (end.epoch != from.epoch && !cfg!(feature = "bug-no-divergence"))
                    || end.offset < from.offset =>
            {
                Some(RaftResponseBody::Diverging(end))
            }
            Some(_) if from.offset < self.log().start().offset => snapshot,
            Some(_) => None,
        }
    }

    fn on_valid_fetch(
        &mut self,
        token: u64,
        request: &RaftRequest,
        offset: Offset,
        deadline: Instant,
    ) {
        let replica = request.sender;
        self.record_fetch(replica, Some(offset));
        self.note_acknowledged(replica, offset);
        let now = self.now;
        if let RaftRole::Leader(leader) = &mut self.role {
            let progress = leader.replicas.get(&replica);
            let sent = progress.map_or(leader.high_watermark, |it| it.sent_high_watermark);
            let has_room = leader.waiting.len() < WAITING_FETCHES_MAX;
            leader.waiting.push(RaftWaitingFetch {
                token,
                replica,
                offset,
                known_high_watermark: request.high_watermark.or(sent),
                deadline: if has_room { deadline } else { now },
            });
        }
        self.advance_high_watermark();
        self.serve_waiting_fetches();
    }

    fn record_fetch(&mut self, replica: RaftReplicaKey, log_end: Option<Offset>) {
        let (now, own_end) = (self.now, self.log_end().offset);
        let (is_other, is_voter) = (
            replica.id.0 >= 0 && replica != self.key(),
            self.is_voter(replica),
        );
        let RaftRole::Leader(leader) = &mut self.role else {
            return;
        };
        let before = leader.replicas.get(&replica).copied();
        if !is_other || (before.is_none() && !is_voter && leader.replicas.len() >= REPLICAS_MAX) {
            return;
        }
        let caught_up_at = match before {
            _ if log_end >= Some(own_end) => Some(now),
            Some(before) if log_end >= Some(before.leader_end_then) => Some(before.fetched_at),
            _ => before.and_then(|it| it.caught_up_at),
        };
        let progress = RaftReplicaProgress {
            log_end,
            fetched_at: now,
            leader_end_then: own_end,
            caught_up_at,
            sent_high_watermark: before.and_then(|it| it.sent_high_watermark),
        };
        leader.replicas.insert(replica, progress);
    }
}
