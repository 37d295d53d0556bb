//! Drives the nodes without the controller role, which have a `RaftObserver` and do not sync their logs.

use protocol::api::ApiKey;
use protocol::messages::fetch::FetchResponse;
use protocol::messages::fetch_snapshot::FetchSnapshotResponse;
use protocol::wire::WireDecoder;
use raft::{RaftObserver, RaftObserverAction, RaftReplicaAction, RaftReplicaReport};

use super::cluster::SimulatedRaftCluster;
use super::network::SimulatedRaftCall;

impl SimulatedRaftCluster {
    /// The first node without the controller role.
    pub fn broker(&self) -> usize {
        self.controllers
    }

    pub fn observer(&mut self, node: usize) -> &mut RaftObserver {
        self.process(node).observer.as_mut().unwrap()
    }

    pub fn send_broker_request(&mut self, node: usize) {
        let request = self.observer(node).next_request();
        self.process(node).wake_at_ms = None;
        let versions = (request.api(), request.versions());
        self.send((node, 0), &request.destination, versions, |out, version| {
            request.encode(out, version).unwrap();
        });
    }

    pub fn on_broker_response(&mut self, call: &SimulatedRaftCall, body: &mut WireDecoder<'_>) {
        let node = call.from;
        if call.api == ApiKey::Fetch {
            let response = FetchResponse::decode(body, call.version).unwrap();
            let actions = self.observer(node).on_fetch_response(&response);
            self.carry_out_as_broker(node, actions);
        } else {
            let response = FetchSnapshotResponse::decode(body, call.version).unwrap();
            let actions = self.observer(node).on_fetch_snapshot_response(&response);
            self.carry_out_as_broker(node, actions);
        }
    }

    pub fn on_broker_failure(&mut self, node: usize) {
        self.observer(node).on_request_failed();
        self.carry_out_as_broker(node, Vec::new());
    }

    fn carry_out_as_broker(&mut self, node: usize, actions: Vec<RaftObserverAction<'_>>) {
        let mut all = Vec::new();
        for action in actions {
            let action = match action {
                RaftObserverAction::StoreQuorumState(state) => {
                    RaftReplicaAction::StoreQuorumState(state)
                }
                RaftObserverAction::Truncate(end) => RaftReplicaAction::Truncate(end),
                RaftObserverAction::Append(batches) => RaftReplicaAction::Append(batches.to_vec()),
                RaftObserverAction::Commit(end) => RaftReplicaAction::Commit(end),
                RaftObserverAction::WriteSnapshotChunk {
                    position, bytes, ..
                } => {
                    let bytes = bytes.to_vec();
                    RaftReplicaAction::WriteSnapshotChunk { position, bytes }
                }
                RaftObserverAction::DiscardSnapshot(_) => RaftReplicaAction::DiscardSnapshot,
                RaftObserverAction::InstallSnapshot(id, state) => {
                    all.push(RaftReplicaAction::StoreQuorumState(state));
                    RaftReplicaAction::InstallSnapshot(id)
                }
                RaftObserverAction::RefuseLeader(leader, conflict) => {
                    RaftReplicaAction::Report(RaftReplicaReport::RefusedLeader(leader, conflict))
                }
                RaftObserverAction::Report(report) => {
                    RaftReplicaAction::Report(RaftReplicaReport::Fetch(report))
                }
            };
            all.push(action);
        }
        if self.carry_out(node, all).is_continue() {
            let delay = self.observer(node).next_request().delay;
            self.process(node).wake_at_ms = Some(self.now_ms + delay.as_millis() as u64);
        }
    }
}
