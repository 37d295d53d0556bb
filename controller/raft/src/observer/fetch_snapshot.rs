//! Downloads the leader's snapshot, when the leader has deleted the records that the local log needs (KIP-630).
//!
//! Snapshots with one id differ in their bytes between nodes, so a download continues after a failure only under
//! the same leader.

use std::time::Duration;

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch};
use protocol::messages::fetch_snapshot::{FetchSnapshotResponse, ResponsePartitionSnapshot};
use protocol::wire::Records;

use super::find_leader::{RaftResponseLeadership, error_of};
use super::requests::METADATA_TOPIC_NAME;
use super::{
    RaftLogConflict, RaftObserver, RaftObserverAction, RaftObserverReport, RaftReplicationStep,
};
use crate::log_summary::{RaftLogSummary, RaftOffsetAndEpoch};
use crate::quorum_state::{RaftLeader, RaftQuorumState};
use crate::voter_set::RaftEndpoint;

/// Limits the memory that a controller can take with one snapshot.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(super) struct RaftSnapshotDownload {
    pub snapshot: RaftOffsetAndEpoch,
    pub position: u64,
    /// Known from the first chunk on.
    size: Option<u64>,
    leader_epoch: LeaderEpoch,
}

impl RaftObserver {
    /// Processes the response to a FetchSnapshot from `next_request`.
    pub fn on_fetch_snapshot_response<'a>(
        &mut self,
        response: &'a FetchSnapshotResponse<'_>,
    ) -> Vec<RaftObserverAction<'a>> {
        let mut out = Vec::new();
        if self.fail_if_refused(response.error_code, &mut out) {
            return out;
        }
        let (Some(partition), Some(download)) = (metadata_partition(response), self.download)
        else {
            self.fail_as_invalid("it lacks the requested snapshot", &mut out);
            return out;
        };
        let leadership = leadership(response, partition);
        if let ErrorCode::SnapshotNotFound | ErrorCode::PositionOutOfRange = leadership.error {
            // The leader has deleted it. The next Fetch returns the id of a newer one.
            self.discard_download(&mut out);
            self.step = RaftReplicationStep::FetchRecords;
            self.back_off();
        } else if let Some(leader) = self.check_leadership(leadership, &mut out) {
            self.on_chunk(leader, download, partition, &mut out);
        }
        out
    }

    /// Completes [`RaftObserverAction::InstallSnapshot`], with the summary of that snapshot and the state that was
    /// stored. The snapshot's records are committed; no `Commit` says so.
    pub fn on_snapshot_installed(&mut self, log: RaftLogSummary, stored: RaftQuorumState) {
        self.log = log;
        self.stored = stored;
        self.failures = 0;
        self.delay = Duration::ZERO;
    }

    pub(super) fn on_snapshot_id(
        &mut self,
        leader: RaftLeader,
        snapshot: RaftOffsetAndEpoch,
        out: &mut Vec<RaftObserverAction<'_>>,
    ) {
        let committed = self.log.committed();
        if snapshot.offset <= committed.offset || snapshot.epoch < committed.epoch {
            let conflict = RaftLogConflict::OlderSnapshot {
                snapshot,
                committed,
            };
            return self.refuse(leader, conflict, out);
        }
        if snapshot.epoch > leader.epoch {
            return self.fail_as_invalid("its snapshot is of a later epoch than its own", out);
        }
        let begun = self.download.map(|it| (it.snapshot, it.leader_epoch));
        if begun != Some((snapshot, leader.epoch)) {
            self.discard_download(out);
            self.download = Some(RaftSnapshotDownload {
                snapshot,
                position: 0,
                size: None,
                leader_epoch: leader.epoch,
            });
        }
        self.step = RaftReplicationStep::FetchSnapshot;
    }

    pub(super) fn discard_download(&mut self, out: &mut Vec<RaftObserverAction<'_>>) {
        if let Some(download) = self.download.take()
            && download.position > 0
        {
            out.push(RaftObserverAction::DiscardSnapshot(download.snapshot));
        }
    }

    fn on_chunk<'a>(
        &mut self,
        leader: RaftLeader,
        download: RaftSnapshotDownload,
        partition: &'a ResponsePartitionSnapshot<'_>,
        out: &mut Vec<RaftObserverAction<'a>>,
    ) {
        let (snapshot, position) = (download.snapshot, download.position);
        let bytes = partition
            .unaligned_records
            .as_ref()
            .and_then(Records::bytes);
        let bytes = bytes.unwrap_or_default();
        let size = u64::try_from(partition.size).unwrap_or(0);
        let end = position + bytes.len() as u64;
        let id = &partition.snapshot_id;
        let is_next_chunk = (id.end_offset, id.epoch) == (snapshot.offset.0, snapshot.epoch.0)
            && u64::try_from(partition.position) == Ok(position)
            && download.size.is_none_or(|known| known == size)
            && position < end
            && end <= size;
        if !is_next_chunk {
            self.discard_download(out);
            return self.fail_as_invalid("it is not the requested part of the snapshot", out);
        }
        if size > SNAPSHOT_BYTES_MAX {
            let report = RaftObserverReport::SnapshotTooLarge {
                endpoint: leader.endpoint,
                bytes: size,
                bytes_max: SNAPSHOT_BYTES_MAX,
            };
            return self.fail(report, out);
        }
        out.push(RaftObserverAction::WriteSnapshotChunk {
            snapshot,
            position,
            bytes,
        });
        self.download = (end < size).then_some(RaftSnapshotDownload {
            position: end,
            size: Some(size),
            ..download
        });
        if end == size {
            let state = self.quorum_state_under(&leader);
            out.push(RaftObserverAction::InstallSnapshot(snapshot, state));
            self.step = RaftReplicationStep::FetchRecords;
            // For a damaged snapshot; `on_snapshot_installed` cancels it.
            self.back_off();
        }
    }
}

fn metadata_partition<'a, 'b>(
    response: &'a FetchSnapshotResponse<'b>,
) -> Option<&'a ResponsePartitionSnapshot<'b>> {
    let mut topics = response.topics.iter();
    let topic = topics.find(|topic| topic.name == METADATA_TOPIC_NAME)?;
    topic.partitions.iter().find(|it| it.index == 0)
}

fn leadership(
    response: &FetchSnapshotResponse<'_>,
    partition: &ResponsePartitionSnapshot<'_>,
) -> RaftResponseLeadership {
    let leader = &partition.current_leader;
    let mut nodes = response.node_endpoints.iter();
    let node = nodes.find(|node| node.node_id == leader.leader_id && !node.host.is_empty());
    RaftResponseLeadership {
        error: error_of(partition.error_code),
        epoch: LeaderEpoch(leader.leader_epoch),
        leader_id: BrokerId(leader.leader_id),
        leader_endpoint: node.map(|node| RaftEndpoint {
            host: node.host.to_string(),
            port: node.port,
        }),
    }
}
