//! One node: its identity, its disk, and the process that a crash ends.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use protocol::api::ApiKey;
use protocol::ids::{BrokerId, Offset, Uuid};
use raft::{
    RaftEndpoint, RaftListener, RaftObserver, RaftObserverSettings, RaftReplica, RaftReplicaKey,
    RaftReplicaSettings, RaftVoter, RaftVoterEntry,
};

use super::disk::SimulatedQuorumDisk;
use super::network::SimulatedRaftCall;

pub const REQUEST_TIMEOUT_MS: u64 = 2000;
const LISTENER: &str = "CONTROLLER";

/// Decides the versions of the messages that a node sends and accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulatedRelease {
    Chiplog,
    /// No pre-vote.
    Kafka39,
    /// No directory ids and no addresses either, so only for static quorums.
    Kafka33,
}

impl SimulatedRelease {
    pub fn version_max(self, api: ApiKey) -> i16 {
        match (self, api) {
            (Self::Kafka33, ApiKey::Fetch) => 13,
            (Self::Kafka33, _) => 0,
            (Self::Kafka39, ApiKey::Vote) => 1,
            _ => api.spec().version_max,
        }
    }
}

#[derive(Default)]
pub struct SimulatedRaftProcess {
    /// Distinguishes it from all other processes.
    pub run: u64,
    /// A controller has this, and a broker has `observer`.
    pub replica: Option<RaftReplica>,
    pub observer: Option<RaftObserver>,
    /// When it must be polled, or sends its next fetch as a broker.
    pub wake_at_ms: Option<u64>,
    pub applied: Offset,
    /// Its requests without a result: the id that it gave each, by the number of the call.
    pub calls: BTreeMap<u64, u64>,
    /// The requests that it has not responded to, by token.
    pub serving: BTreeMap<u64, SimulatedRaftCall>,
    /// The changes of the voters without a result: the end of the log after each, by token.
    pub voter_changes: BTreeMap<u64, Offset>,
}

pub struct SimulatedRaftNode {
    pub key: RaftReplicaKey,
    pub contact_interval: Option<Duration>,
    pub release: SimulatedRelease,
    /// The host that it advertises from its next start on. Any host reaches it: the port is its index.
    pub host: &'static str,
    pub disk: SimulatedQuorumDisk,
    /// The disk that `disk` has replaced.
    pub former_disk: Option<SimulatedQuorumDisk>,
    /// The disk that it had under the same identity, until it no longer doubts `disk`.
    pub lost_disk: Option<SimulatedQuorumDisk>,
    /// It does not start before this time.
    pub absent_until_ms: u64,
    pub process: Option<SimulatedRaftProcess>,
}

impl SimulatedRaftNode {
    pub fn new(index: usize) -> Self {
        Self {
            key: RaftReplicaKey {
                id: BrokerId(index as i32),
                directory: Uuid([index as u8 + 1; 16]),
            },
            contact_interval: None,
            release: SimulatedRelease::Chiplog,
            host: "first",
            disk: SimulatedQuorumDisk::default(),
            former_disk: None,
            lost_disk: None,
            absent_until_ms: 0,
            process: None,
        }
    }

    /// Ends the process, and formats a new directory without voters.
    pub fn replace_disk(&mut self) {
        self.process = None;
        self.former_disk = Some(std::mem::take(&mut self.disk));
        self.key.directory.0[0] += 100;
    }

    pub fn replica(&self) -> Option<&RaftReplica> {
        self.process.as_ref()?.replica.as_ref()
    }

    pub fn entry(&self) -> RaftVoterEntry {
        RaftVoterEntry {
            key: self.key,
            listeners: vec![RaftListener::new(LISTENER, self.host, self.key.id.0 as u16)],
            kraft_versions: (0, 1),
        }
    }

    /// Starts with Kafka's default settings. Nodes below `controllers` have that role, and the first `static_voters`
    /// of them are in `controller.quorum.voters`.
    pub fn start(&mut self, controllers: usize, static_voters: usize, now: Instant, seed: u64) {
        let voter = |index| RaftVoter {
            id: BrokerId(index as i32),
            endpoint: RaftEndpoint {
                host: "first".to_owned(),
                port: index as u16,
            },
        };
        let bootstrap_servers = (0..controllers).filter(|_| static_voters == 0);
        let node = RaftObserverSettings {
            cluster_id: "simulated".to_owned(),
            node_id: self.key.id,
            directory_id: self.key.directory,
            listener_name: LISTENER.to_owned(),
            static_voters: (0..static_voters).map(voter).collect(),
            bootstrap_servers: bootstrap_servers.map(|it| voter(it).endpoint).collect(),
            request_timeout: Duration::from_millis(REQUEST_TIMEOUT_MS),
            retry_backoff: Duration::from_millis(20),
        };
        self.disk.drop_replaced_log();
        self.disk.download.clear();
        self.disk.unsynced = 0;
        let (state, log) = (self.disk.state.clone(), self.disk.summary());
        let mut process = SimulatedRaftProcess {
            applied: self.disk.snapshot.end.offset,
            wake_at_ms: Some(0),
            ..SimulatedRaftProcess::default()
        };
        if (self.key.id.0 as usize) < controllers {
            let settings = RaftReplicaSettings {
                node,
                listeners: self.entry().listeners,
                election_timeout: Duration::from_secs(1),
                election_backoff_max: Duration::from_secs(1),
                fetch_timeout: Duration::from_secs(2),
                contact_interval: self.contact_interval,
                seed,
            };
            process.replica = RaftReplica::new(settings, state, log, now);
            if self.release == SimulatedRelease::Chiplog
                && let Some(cause) = self.disk.doubt_at_start()
            {
                process.replica.as_mut().unwrap().doubt_log(cause);
            }
        } else {
            process.observer = RaftObserver::new(node, state, log);
        }
        self.process = Some(process);
    }
}
