//! A node that copies the quorum's log and never votes. It has one request in flight at a time.
//!
//! | State | Fetches from | Leaves |
//! |---|---|---|
//! | unattached | the bootstrap servers and the known voters, in turn | when one serves the fetch or names the leader |
//! | follower | the leader | when a request fails, or the response names a later epoch |
//!
//! `find_leader` changes these states; `fetch` and `fetch_snapshot` process what a leader has sent.
//!
//! Raft takes records with equal offsets and epochs for equal. That fails when a quorum is formatted again or
//! restored from a backup, since it then uses its epochs a second time. So after every failed request, change of
//! leader and truncation the observer fetches its own last batch again, and compares it.
//!
//! Invariant: a leader's epoch is in `quorum-state` before that leader changes the log or the high watermark. It is
//! not stored earlier: the epoch of a leader that is refused must not lock the right quorum out.

mod actions;
mod fetch;
mod fetch_snapshot;
mod find_leader;
mod for_replica;
mod requests;

use std::time::Duration;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, Uuid};

pub use self::actions::{RaftLogConflict, RaftObserverAction, RaftObserverReport};
use self::fetch_snapshot::RaftSnapshotDownload;
pub(crate) use self::find_leader::error_of;
pub(crate) use self::requests::METADATA_TOPIC_NAME;
pub use self::requests::{RaftObserverRequest, RaftObserverRequestBody};
use crate::log_summary::{RaftBatchIdentity, RaftLogSummary, RaftOffsetAndEpoch};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::{RaftEndpoint, RaftVoter};

/// How long a leader may hold a fetch, as in Kafka.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);

/// The settings of an observer.
#[derive(Clone, Debug)]
pub struct RaftObserverSettings {
    /// The cluster id in `meta.properties`.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: BrokerId,
    /// The id of the directory with the metadata log; zero if it has none.
    pub directory_id: Uuid,
    /// The first of `controller.listener.names`.
    pub listener_name: String,
    /// `controller.quorum.voters`. A `VotersRecord` in the log overrides it.
    pub static_voters: Vec<RaftVoter>,
    /// `controller.quorum.bootstrap.servers`; if it is empty, the addresses of `static_voters` are used.
    pub bootstrap_servers: Vec<RaftEndpoint>,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// `controller.quorum.retry.backoff.ms`.
    pub retry_backoff: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum RaftElectionState {
    Unattached,
    /// With the address of the node that is said to lead.
    Follower(RaftEndpoint),
}

/// What the observer needs from the leader next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RaftReplicationStep {
    CompareLastBatch,
    FetchRecords,
    FetchSnapshot,
}

/// The state machine of a KRaft observer.
#[derive(Debug)]
pub struct RaftObserver {
    settings: RaftObserverSettings,
    log: RaftLogSummary,
    stored: RaftQuorumState,
    /// The epoch in requests; at least the stored one.
    epoch: LeaderEpoch,
    state: RaftElectionState,
    step: RaftReplicationStep,
    leader: Option<RaftLeader>,
    leader_high_watermark: Option<Offset>,
    download: Option<RaftSnapshotDownload>,
    /// Selects the controller that an unattached observer asks.
    bootstrap_turn: usize,
    /// The delay before the next request.
    delay: Duration,
    /// The number of failures since a leader has last served a request.
    failures: u32,
    /// The number of responses since the log or the high watermark has last changed.
    idle_fetches: u32,
    polls_for_commits: bool,
}

impl RaftObserver {
    /// Creates an observer from what is on disk; `None` if the settings name no controller.
    pub fn new(
        settings: RaftObserverSettings,
        mut stored: RaftQuorumState,
        log: RaftLogSummary,
    ) -> Option<RaftObserver> {
        if settings.bootstrap_servers.is_empty() && settings.static_voters.is_empty() {
            return None;
        }
        if stored.epoch < log.end().epoch {
            (stored.epoch, stored.leader) = (log.end().epoch, None);
        }
        let mut observer = RaftObserver {
            // Brokers that start together begin with different controllers.
            bootstrap_turn: usize::try_from(settings.node_id.0).unwrap_or(0),
            settings,
            log,
            epoch: stored.epoch,
            stored,
            state: RaftElectionState::Unattached,
            step: RaftReplicationStep::CompareLastBatch,
            leader: None,
            leader_high_watermark: None,
            download: None,
            delay: Duration::ZERO,
            failures: 0,
            idle_fetches: 0,
            polls_for_commits: true,
        };
        if let Some(endpoint) = observer
            .stored
            .leader
            .and_then(|id| observer.address_of(id))
        {
            observer.state = RaftElectionState::Follower(endpoint);
        }
        Some(observer)
    }

    /// The request to send. It stays the same until its result is reported.
    pub fn next_request(&self) -> RaftObserverRequest {
        RaftObserverRequest {
            delay: self.delay,
            destination: self.destination(),
            timeout: self.settings.request_timeout,
            body: self.next_body(),
            cluster_id: self.settings.cluster_id.clone(),
            node_id: self.settings.node_id,
            directory_id: self.settings.directory_id,
            epoch: self.epoch,
        }
    }

    /// The leader that has last served a request, until a later epoch is known or its log is refused.
    pub fn leader(&self) -> Option<&RaftLeader> {
        self.leader.as_ref()
    }

    /// The address of [`Self::leader`] for other connections. It may have responded at a bootstrap server's, which
    /// can stand for all controllers; its own is then taken from the voters.
    pub fn leader_address(&self) -> Option<RaftEndpoint> {
        let leader = self.leader.as_ref()?;
        let is_bootstrap_server = self.settings.bootstrap_servers.contains(&leader.endpoint);
        let own = self.address_of(leader.id).filter(|_| is_bootstrap_server);
        Some(own.unwrap_or_else(|| leader.endpoint.clone()))
    }

    /// Whether there is a leader, and no request has failed since it last served the log or a whole snapshot.
    pub fn is_served_by_leader(&self) -> bool {
        self.leader.is_some() && self.failures == 0
    }

    /// The latest epoch of the quorum, as far as it is known.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The end of the local log.
    pub fn log_end(&self) -> RaftOffsetAndEpoch {
        self.log.end()
    }

    /// The highest high watermark that a leader has reported since the start. The local log may end before it.
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        self.leader_high_watermark
    }

    /// The voters of the newest `VotersRecord`, committed or not, that have the listener; without such a
    /// record, those of the settings.
    pub fn voters(&self) -> Vec<RaftVoter> {
        let in_log = self.log.voter_set().voters_on(&self.settings.listener_name);
        in_log.unwrap_or_else(|| self.settings.static_voters.clone())
    }

    pub(crate) fn next_body(&self) -> RaftObserverRequestBody {
        if let (RaftReplicationStep::FetchSnapshot, Some(download)) = (self.step, &self.download) {
            return RaftObserverRequestBody::FetchSnapshot {
                snapshot: download.snapshot,
                position: download.position,
            };
        }
        let mut from = self.log.end();
        if let Some(batch) = self.batch_to_compare() {
            from.offset = batch.base_offset;
        }
        let wait_max = match self.commit_poll_delay() {
            Some(_) => Duration::ZERO,
            None => FETCH_WAIT_MAX.min(self.settings.request_timeout / 2),
        };
        RaftObserverRequestBody::Fetch { from, wait_max }
    }

    /// The local batch with which the next fetch begins, if it does not begin at the log's end.
    fn batch_to_compare(&self) -> Option<RaftBatchIdentity> {
        let is_due = self.step == RaftReplicationStep::CompareLastBatch;
        self.log.last_batch().filter(|_| is_due)
    }
}
