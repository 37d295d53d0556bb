//! Checks a snapshot that was fetched from the leader, and continues the local log after it.

use node::state::kraft_status::KraftBrokerStatus;
use raft::{RaftEndpoint, RaftLogSummary, RaftOffsetAndEpoch, RaftQuorumState};
use ring::DiskCallKind;

use super::errors::{KraftMetadataLogCopyError, KraftObserverError};
use super::log_copy::{FetchedMetadataSnapshot, KraftMetadataProgress};
use super::{QUORUM_PROBLEMS, SharedKraftMetadataLogCopy, snapshot_history};
use crate::metadata::kraft::replay::MetadataReplayError;

impl SharedKraftMetadataLogCopy {
    /// `state` is stored first, if the snapshot is accepted. Returns `None` for a damaged one, which is fetched again.
    pub(in crate::kraft) async fn install(
        &self,
        status: &KraftBrokerStatus,
        endpoint: &RaftEndpoint,
        (id, content): (RaftOffsetAndEpoch, Vec<u8>),
        state: Option<RaftQuorumState>,
    ) -> Result<Option<(KraftMetadataProgress, RaftLogSummary)>, KraftObserverError> {
        let cluster_id = status.cluster_id.clone();
        let read = ring::compute(move || FetchedMetadataSnapshot::read(&cluster_id, id, content));
        let (snapshot, summary) = match read.await {
            Ok(read) => read,
            Err(KraftMetadataLogCopyError::Replay(
                error @ (MetadataReplayError::Batch { .. } | MetadataReplayError::Incomplete(_)),
            )) => {
                if let Some(more) = QUORUM_PROBLEMS.due((endpoint, "damaged snapshot")) {
                    tracing::error!(
                        %endpoint,
                        %error,
                        "the controller's snapshot of the metadata log is damaged; fetching it again{more}"
                    );
                }
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        };
        let own = self.with_copy(DiskCallKind::Write, |it| {
            Ok((it.image(), it.directory().to_owned()))
        });
        let ((before, directory), me) = (own.await?, (status.broker_id, status.epoch()));
        if let Err(conflict) = snapshot_history::check(&before, snapshot.image(), me) {
            // A registered broker ends too: it would fetch this snapshot again and again.
            let (endpoint, conflict) = (endpoint.clone(), conflict.to_string());
            return Err(KraftObserverError::OtherHistory {
                endpoint,
                conflict,
                directory,
            });
        }
        // After a snapshot of this node that is being written.
        let installed = self.with_copy(DiskCallKind::Change, |it| {
            state
                .map(|state| it.store_quorum_state(state))
                .transpose()?;
            it.install(snapshot)
        });
        let progress = installed.await?;
        tracing::info!(%endpoint, offset = id.offset.0, "loaded the controller's snapshot of the metadata log");
        status
            .observer_statistics
            .update(|it| it.snapshots_loaded += 1);
        Ok(Some((progress, summary)))
    }
}
