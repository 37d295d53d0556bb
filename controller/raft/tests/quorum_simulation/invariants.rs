//! What must hold at each action, in each message and after each step. Messages are read from their bytes, and
//! must have nothing at which a Kafka node ends.

use std::collections::BTreeMap;

use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};
use protocol::messages::{
    begin_quorum_epoch as begin, end_quorum_epoch as end, fetch, fetch_snapshot,
    update_raft_voter as update, vote,
};
use protocol::wire::WireDecoder;
use raft::{
    RaftObserverReport, RaftQuorumState, RaftReplicaAction, RaftReplicaKey, RaftReplicaReport,
};

use super::cluster::{SimulatedQuorumKind, SimulatedRaftCluster};
use super::coverage::RaftQuorumCoverage;
use super::disk::SimulatedLogImage;
use super::network::SimulatedRaftCall;

/// What any node has ever done.
#[derive(Default)]
pub struct RaftQuorumHistory {
    pub leaders: BTreeMap<LeaderEpoch, BrokerId>,
    /// The end of the latest batch in which a leader has changed the voters.
    pub last_voter_change: Option<(LeaderEpoch, Offset)>,
    /// The hash of the log at the end of each batch.
    written: BTreeMap<(Offset, LeaderEpoch), u64>,
    committed: BTreeMap<Offset, u64>,
    /// The last commit of each epoch's leader, with the voters at that time.
    commits: BTreeMap<LeaderEpoch, (SimulatedLogImage, Vec<RaftReplicaKey>)>,
}

impl RaftQuorumHistory {
    pub fn is_committed(&self, image: &SimulatedLogImage) -> bool {
        self.committed.get(&image.end.offset) == Some(&image.hash)
    }

    pub fn check_committed(&self, image: &SimulatedLogImage) {
        assert!(
            self.is_committed(image),
            "no leader has committed the records up to {}",
            image.end
        );
    }

    fn committed_up_to(&self, epoch: LeaderEpoch) -> Option<&SimulatedLogImage> {
        self.commits
            .range(..=epoch)
            .next_back()
            .map(|(_, it)| &it.0)
    }
}

/// The error, the epoch and the leader of a response's partition, and whether it has that leader's address.
macro_rules! election_head {
    ($response:expr) => {{
        let partition = &$response.topics[0].partitions[0];
        let has_address = $response
            .node_endpoints
            .iter()
            .any(|it| it.node_id == partition.leader_id);
        (
            partition.error_code,
            partition.leader_epoch,
            partition.leader_id,
            has_address,
        )
    }};
}

type RaftResponseFacts = (i16, i32, i32, bool);

impl SimulatedRaftCluster {
    /// Comes before the action is carried out.
    pub fn check_action(&mut self, node: usize, action: &RaftReplicaAction) {
        match action {
            RaftReplicaAction::StoreQuorumState(state) => self.check_state(node, state),
            RaftReplicaAction::Truncate(end) => {
                assert!(
                    *end >= self.process(node).applied,
                    "applied records are truncated"
                );
                self.seen.insert(RaftQuorumCoverage::Truncation);
                let disk = &self.nodes[node].disk;
                if disk
                    .image_at(*end)
                    .is_some_and(|it| it.voter_keys() != disk.end().voter_keys())
                {
                    self.seen.insert(RaftQuorumCoverage::VotersTruncated);
                }
            }
            RaftReplicaAction::Commit(end) => self.check_commit(node, *end),
            RaftReplicaAction::DiscardSnapshot => {
                _ = self.seen.insert(RaftQuorumCoverage::SnapshotDiscarded)
            }
            RaftReplicaAction::InstallSnapshot(id) => {
                assert!(id.offset > self.process(node).applied);
                self.seen.insert(RaftQuorumCoverage::SnapshotInstalled);
            }
            RaftReplicaAction::CompleteVoterChange { token, result } => {
                let end = self.process(node).voter_changes.remove(token);
                let end = end.expect("one result for each change");
                if result.is_ok() {
                    assert!(
                        self.process(node).applied >= end,
                        "a result before the commit"
                    );
                    self.seen.insert(RaftQuorumCoverage::VotersChanged);
                }
            }
            RaftReplicaAction::Report(RaftReplicaReport::Resigned(_, reason))
                if reason.contains("removed") =>
            {
                self.seen.insert(RaftQuorumCoverage::LeaderRemoved);
            }
            RaftReplicaAction::Report(RaftReplicaReport::AwaitingLongerLog { .. }) => {
                self.seen.insert(RaftQuorumCoverage::ShorterLogRefused);
            }
            RaftReplicaAction::Report(
                report @ (RaftReplicaReport::RefusedLeader(..)
                | RaftReplicaReport::Fetch(
                    RaftObserverReport::Refused { .. }
                    | RaftObserverReport::InvalidResponse { .. }
                    | RaftObserverReport::InvalidBatch { .. },
                )),
            ) => panic!("node {node}: {report}"),
            _ => {}
        }
    }

    /// Comes after one batch was added to the log, which ended with `before`.
    pub fn check_appended(&mut self, node: usize, before: &SimulatedLogImage) {
        let disk = &self.nodes[node].disk;
        let (image, state) = (disk.end(), &disk.state);
        assert!(
            image.end.epoch <= state.epoch,
            "a record of an epoch that is not stored"
        );
        let hash = self
            .history
            .written
            .entry((image.end.offset, image.end.epoch));
        assert_eq!(
            *hash.or_insert(image.hash),
            image.hash,
            "logs differ before {}",
            image.end
        );
        if state.leader == Some(self.nodes[node].key.id)
            && let Some((old, new)) = before.voter_keys().zip(image.voter_keys())
            && old != new
        {
            let end = Some((image.end.epoch, image.end.offset));
            self.history.last_voter_change = self.history.last_voter_change.max(end);
            let shared = old.iter().filter(|it| new.contains(it)).count();
            assert_eq!(
                old.len() + new.len() - 2 * shared,
                1,
                "more than one voter changes"
            );
            let commit = self.history.commits.get(&state.epoch);
            let commit = commit.expect("voters change only after a commit of the epoch");
            assert_eq!(
                commit.0.voter_keys(),
                Some(old),
                "the last change is not committed"
            );
        }
    }

    pub fn check_request(&self, call: &SimulatedRaftCall) {
        let (sender, mut body) = (&self.nodes[call.from], WireDecoder::new(&call.bytes));
        let (disk, id) = (&sender.disk, sender.key.id);
        match call.api {
            ApiKey::Vote => {
                let request = vote::VoteRequest::decode(&mut body, call.version).unwrap();
                let (vote, end) = (&request.topics[0].partitions[0], disk.end().end);
                assert_eq!(vote.replica_epoch, disk.state.epoch.0);
                assert_eq!(
                    (vote.last_offset, vote.last_offset_epoch),
                    (end.offset.0, end.epoch.0)
                );
                // That of any other node only ends a leader's epoch: no vote is counted for it.
                let is_candidate = self.replica(call.from).state_name() == "candidate";
                assert!(
                    vote.pre_vote || !is_candidate || disk.state.voted == Some(sender.key),
                    "its own vote is not stored"
                );
            }
            ApiKey::BeginQuorumEpoch | ApiKey::EndQuorumEpoch => {
                assert_eq!(disk.state.leader, Some(id))
            }
            ApiKey::Fetch if call.from < self.broker() => {
                assert_eq!(
                    disk.unsynced, 0,
                    "a fetch reports records that are not synced"
                );
            }
            _ => {}
        }
    }

    pub fn check_response(&self, call: &SimulatedRaftCall, bytes: &[u8]) {
        let (body, version) = (&mut WireDecoder::new(bytes), call.version);
        let (error, epoch, leader, has_address) = match call.api {
            ApiKey::Vote => self.check_vote_response(call, body),
            ApiKey::Fetch => self.check_fetch_response(call, body),
            ApiKey::FetchSnapshot => check_snapshot_response(call, body),
            ApiKey::BeginQuorumEpoch => {
                let response = begin::BeginQuorumEpochResponse::decode(body, version).unwrap();
                election_head!(response)
            }
            ApiKey::EndQuorumEpoch => {
                let response = end::EndQuorumEpochResponse::decode(body, version).unwrap();
                election_head!(response)
            }
            _ => {
                let response = update::UpdateRaftVoterResponse::decode(body, version).unwrap();
                let leader = &response.current_leader;
                (
                    response.error_code,
                    leader.leader_epoch,
                    leader.leader_id,
                    !leader.host.is_empty(),
                )
            }
        };
        assert_ne!(error, ErrorCode::InvalidRequest.code());
        assert_eq!(
            epoch, self.nodes[call.to].disk.state.epoch.0,
            "its epoch is not stored"
        );
        if leader >= 0 {
            assert_eq!(
                self.history.leaders.get(&LeaderEpoch(epoch)),
                Some(&BrokerId(leader))
            );
            assert_ne!(
                leader, call.from as i32,
                "the receiver is named as the leader"
            );
            assert!(
                has_address || self.kind == SimulatedQuorumKind::Static,
                "a leader without an address"
            );
        }
    }

    pub fn check_step(&self, node: usize) {
        if let Some((image, voters)) = self.history.commits.values().next_back() {
            self.check_majority(image, voters);
        }
        let Some(replica) = self.nodes[node].replica() else {
            return;
        };
        let (disk, process) = (
            &self.nodes[node].disk,
            self.nodes[node].process.as_ref().unwrap(),
        );
        assert_eq!(
            (replica.log_end(), replica.epoch()),
            (disk.end().end, disk.state.epoch)
        );
        assert!(
            replica.committed() >= process.applied,
            "the high watermark has fallen"
        );
        if let Some(voters) = disk.end().voter_keys() {
            let in_use: Vec<_> = replica.voters().iter().map(|it| it.key).collect();
            assert_eq!(in_use, voters, "its voters are not those of its log");
        }
        if !self.leads(node) {
            assert!(
                process.serving.is_empty() && process.voter_changes.is_empty(),
                "a response is missing"
            );
        } else if let Some(image) = self.history.committed_up_to(replica.epoch()) {
            assert!(
                disk.holds(image),
                "the leader lacks the committed records up to {}",
                image.end
            );
        }
    }

    fn check_state(&mut self, node: usize, state: &RaftQuorumState) {
        let before = &self.nodes[node].disk.state;
        assert!(state.epoch >= before.epoch, "the epoch has fallen");
        if state.epoch == before.epoch && before.voted.is_some() {
            // A request in version 0 has no directory.
            assert_eq!(
                state.voted.map(|it| it.id),
                before.voted.map(|it| it.id),
                "a second vote"
            );
        }
        if let Some(leader) = state.leader {
            let first = *self.history.leaders.entry(state.epoch).or_insert(leader);
            assert_eq!(first, leader, "two leaders in epoch {}", state.epoch);
        }
    }

    fn check_commit(&mut self, node: usize, end: Offset) {
        let applied = self.process(node).applied;
        assert!(end >= applied, "the high watermark has fallen");
        if end == applied {
            return;
        }
        let disk = &self.nodes[node].disk;
        let image = disk.image_at(end).expect("a commit ends with a batch");
        if disk.state.leader != Some(self.nodes[node].key.id) {
            return self.history.check_committed(image);
        }
        assert_eq!(
            image.end.epoch, disk.state.epoch,
            "a commit by the copies of an earlier epoch"
        );
        let first_voters = || {
            self.nodes[..self.first_voters]
                .iter()
                .map(|it| it.key)
                .collect()
        };
        let voters = disk.end().voter_keys().unwrap_or_else(first_voters);
        self.check_majority(image, &voters);
        for entry in disk
            .log
            .iter()
            .filter(|it| (applied..end).contains(&it.base_offset))
        {
            let hash = self.history.committed.entry(entry.image.end.offset);
            assert_eq!(
                *hash.or_insert(entry.image.hash),
                entry.image.hash,
                "two images at one offset"
            );
        }
        self.history
            .commits
            .insert(image.end.epoch, (image.clone(), voters));
    }

    /// A disk that was replaced counts if it held the records, and so does a lost one while its voter is in doubt.
    fn check_majority(&self, image: &SimulatedLogImage, voters: &[RaftReplicaKey]) {
        let holds = |voter: &&RaftReplicaKey| {
            let node = &self.nodes[voter.id.0 as usize];
            let disk = if node.key == **voter {
                Some(&node.disk)
            } else {
                node.former_disk.as_ref()
            };
            (disk.into_iter().chain(&node.lost_disk)).any(|it| it.holds(image))
        };
        let copies = voters.iter().filter(holds).count();
        assert!(
            copies > voters.len() / 2,
            "{} is committed, and only on {copies} disks",
            image.end
        );
    }

    fn check_vote_response(
        &self,
        call: &SimulatedRaftCall,
        body: &mut WireDecoder<'_>,
    ) -> RaftResponseFacts {
        let request =
            vote::VoteRequest::decode(&mut WireDecoder::new(&call.bytes), call.version).unwrap();
        let response = vote::VoteResponse::decode(body, call.version).unwrap();
        let (vote, voter) = (&request.topics[0].partitions[0], &self.nodes[call.to]);
        if response.topics[0].partitions[0].vote_granted {
            let addressee = vote.voter_directory_id;
            assert!(
                addressee.is_zero() || addressee == voter.key.directory,
                "a vote for a former disk"
            );
            let stored = (
                voter.disk.state.epoch.0,
                voter.disk.state.voted.map(|it| it.id.0),
            );
            assert!(
                vote.pre_vote || stored == (vote.replica_epoch, Some(vote.replica_id)),
                "the vote is not stored"
            );
        }
        election_head!(response)
    }

    fn check_fetch_response(
        &self,
        call: &SimulatedRaftCall,
        body: &mut WireDecoder<'_>,
    ) -> RaftResponseFacts {
        let response = fetch::FetchResponse::decode(body, call.version).unwrap();
        let partition = &response.responses[0].partitions[0];
        let (leader, diverging, snapshot) = (
            &partition.current_leader,
            &partition.diverging_epoch,
            &partition.snapshot_id,
        );
        if partition.high_watermark >= 0 {
            let committed = self
                .history
                .committed_up_to(LeaderEpoch(leader.leader_epoch));
            assert_eq!(
                Some(partition.high_watermark),
                committed.map(|it| it.end.offset.0)
            );
            assert!(
                partition.high_watermark >= call.applied.0,
                "below the receiver's high watermark"
            );
        }
        assert!(
            diverging.epoch < 0 || diverging.end_offset >= call.applied.0,
            "a divergence in committed records"
        );
        if snapshot.epoch >= 0 {
            let request =
                fetch::FetchRequest::decode(&mut WireDecoder::new(&call.bytes), call.version)
                    .unwrap();
            let asked = &request.topics[0].partitions[0];
            let is_ahead = (snapshot.epoch, snapshot.end_offset)
                > (asked.last_fetched_epoch, asked.fetch_offset);
            assert!(is_ahead, "a snapshot that is not ahead of the log");
        }
        let has_address = response
            .node_endpoints
            .iter()
            .any(|it| it.node_id == leader.leader_id);
        (
            partition.error_code,
            leader.leader_epoch,
            leader.leader_id,
            has_address,
        )
    }
}

fn check_snapshot_response(
    call: &SimulatedRaftCall,
    body: &mut WireDecoder<'_>,
) -> RaftResponseFacts {
    let request = fetch_snapshot::FetchSnapshotRequest::decode(
        &mut WireDecoder::new(&call.bytes),
        call.version,
    )
    .unwrap();
    let response = fetch_snapshot::FetchSnapshotResponse::decode(body, call.version).unwrap();
    let (asked, sent) = (
        &request.topics[0].partitions[0],
        &response.topics[0].partitions[0],
    );
    if sent.error_code == 0 {
        assert_eq!(
            (
                sent.snapshot_id.end_offset,
                sent.snapshot_id.epoch,
                sent.position
            ),
            (
                asked.snapshot_id.end_offset,
                asked.snapshot_id.epoch,
                asked.position
            )
        );
    }
    let leader = &sent.current_leader;
    let has_address = response
        .node_endpoints
        .iter()
        .any(|it| it.node_id == leader.leader_id);
    (
        sent.error_code,
        leader.leader_epoch,
        leader.leader_id,
        has_address,
    )
}
