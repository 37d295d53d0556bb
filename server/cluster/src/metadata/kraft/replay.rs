//! Replays the metadata log: its newest snapshot and the batches after it.

use std::ops::ControlFlow;
use std::path::Path;

use controller::image::{MetadataRecordReplayError, TransactionalMetadataImageReplayer};
use controller::{MetadataImage, MetadataRecord, record_codec};
use engine::log::Log;
use engine::metadata_log_files::snapshot;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use node::clock;
use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchError, BatchIter, BatchView};
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use protocol::records::raft::KRaftVersionRecord;
use protocol::wire::WireDecoder;

use crate::metadata::kraft::bootstrap;

/// Why the metadata log cannot be replayed. The node cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum MetadataReplayError {
    #[error("it cannot be read: {0}")]
    Read(#[from] std::io::Error),
    #[error("it begins at offset {0}, and no snapshot covers the records before")]
    NoSnapshot(Offset),
    #[error("its snapshot at offset {0} is incomplete: it has no footer")]
    Incomplete(Offset),
    #[error("the batch at offset {offset} is damaged: {source}")]
    Batch { offset: Offset, source: BatchError },
    /// The type or version of a record is unknown.
    #[error("the record at offset {offset} cannot be decoded: {reason}")]
    Record {
        offset: Offset,
        reason: String,
        /// The finalized features before the record, which may be the cause.
        features: Vec<(String, i16)>,
    },
    /// A record contradicts those before it.
    #[error("the record at offset {offset} does not apply: {source}")]
    Apply {
        offset: Offset,
        source: MetadataRecordReplayError,
    },
}

/// The quorum's kraft.version, and its voters if the log contains them (KIP-853).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KraftVersionAndVoters {
    pub level: i16,
    /// The body of the newest `VotersRecord`.
    pub voters: Option<Vec<u8>>,
}

/// The result of a replay.
pub struct ReplayedMetadata {
    pub loader: TransactionalMetadataImageReplayer,
    pub kraft: KraftVersionAndVoters,
    /// The epoch of the last record.
    pub last_epoch: LeaderEpoch,
    /// The time of the last batch.
    pub last_timestamp: TimestampMs,
    /// The size of the log after the newest snapshot.
    pub bytes_since_snapshot: u64,
    /// The number of records so far that may have changed the image.
    pub changes: u64,
}

/// Replays a recovered log to its end.
pub fn replay(cluster_id: &str, log: &mut Log) -> Result<ReplayedMetadata, MetadataReplayError> {
    let (mut replayed, snapshot) = replay_newest_snapshot(cluster_id, log)?;
    let from = snapshot.map_or(Offset::ZERO, |id| id.offset);
    let mut failed = Ok(());
    log.replay(from, &mut |batch| {
        replayed.bytes_since_snapshot += batch.bytes.len() as u64;
        flow(&mut failed, replayed.apply_batch(batch, from))
    })?;
    failed.map(|()| replayed)
}

/// Replays the snapshot at which the replay of a recovered log begins, if there is one. A log that ends
/// before the snapshot is restarted at its end. Of the snapshot at offset 0 only the voters count: see `bootstrap`.
pub fn replay_newest_snapshot(
    cluster_id: &str,
    log: &mut Log,
) -> Result<(ReplayedMetadata, Option<MetadataSnapshotId>), MetadataReplayError> {
    let snapshots = snapshot::list(log.directory())?;
    let start = log.log_start_offset();
    let newest = match snapshots.last() {
        Some(newest) if newest.offset >= start => Some(*newest),
        _ if start > Offset::ZERO => return Err(MetadataReplayError::NoSnapshot(start)),
        _ => None,
    };
    let last_in_log = log.latest_epoch().unwrap_or(LeaderEpoch(0));
    let mut replayed = ReplayedMetadata::empty(cluster_id);
    if let Some(id) = newest {
        replayed = ReplayedMetadata::of_snapshot(cluster_id, log.directory(), id)?;
        if id == MetadataSnapshotId::FIRST && !bootstrap::are_missing_in(log) {
            replayed.loader = ReplayedMetadata::empty(cluster_id).loader;
            replayed.loader.set_kraft_version(replayed.kraft.level);
        }
        if log.log_end_offset() < id.offset {
            tracing::warn!(
                log_end = log.log_end_offset().0,
                snapshot_end = id.offset.0,
                "the metadata log ends before its snapshot: continuing it at the end of the snapshot"
            );
            restart_at_snapshot(log, id)?;
        }
    }
    replayed.last_epoch = replayed.last_epoch.max(last_in_log);
    Ok((replayed, newest))
}

/// Empties the log, and continues it at the end of a snapshot. Blocking.
pub fn restart_at_snapshot(log: &mut Log, id: MetadataSnapshotId) -> std::io::Result<()> {
    let removals = log.truncate_fully_and_start_at(id.offset, clock::now_ms())?;
    removals.into_iter().for_each(|it| it.run_blocking());
    Ok(())
}

impl ReplayedMetadata {
    /// The state before the first record.
    pub fn empty(cluster_id: &str) -> Self {
        Self {
            loader: TransactionalMetadataImageReplayer::new(MetadataImage::new(cluster_id)),
            kraft: KraftVersionAndVoters::default(),
            last_epoch: LeaderEpoch(0),
            last_timestamp: TimestampMs(0),
            bytes_since_snapshot: 0,
            changes: 0,
        }
    }

    /// The state at the end of a snapshot in the log's directory. Blocking.
    fn of_snapshot(
        cluster_id: &str,
        directory: &Path,
        id: MetadataSnapshotId,
    ) -> Result<Self, MetadataReplayError> {
        let mut replayed = Self::empty(cluster_id);
        let (mut failed, mut complete) = (Ok(()), false);
        snapshot::read(directory, id, &mut |batch| {
            complete = is_footer(batch);
            flow(&mut failed, replayed.apply_batch(batch, Offset::ZERO))
        })?;
        failed?;
        replayed.end_snapshot(id, complete)
    }

    /// The same for the content of a snapshot that is not stored yet.
    pub fn of_snapshot_content(
        cluster_id: &str,
        content: &[u8],
        id: MetadataSnapshotId,
    ) -> Result<Self, MetadataReplayError> {
        let (mut replayed, mut complete) = (Self::empty(cluster_id), false);
        let offset = id.offset;
        let damaged = |source| MetadataReplayError::Batch { offset, source };
        for batch in BatchIter::new(content) {
            let batch = batch.map_err(damaged)?;
            batch.validate_relaxed().map_err(damaged)?;
            complete = is_footer(&batch);
            replayed.apply_batch(&batch, Offset::ZERO)?;
        }
        replayed.end_snapshot(id, complete)
    }

    fn end_snapshot(
        mut self,
        id: MetadataSnapshotId,
        has_footer: bool,
    ) -> Result<Self, MetadataReplayError> {
        self.last_epoch = id.epoch;
        match has_footer {
            true => Ok(self),
            false => Err(MetadataReplayError::Incomplete(id.offset)),
        }
    }

    /// Applies the records of a batch, beginning with the offset `from`.
    pub fn apply_batch(
        &mut self,
        batch: &BatchView<'_>,
        from: Offset,
    ) -> Result<(), MetadataReplayError> {
        let offset = batch.header.base_offset;
        let damaged = |source| MetadataReplayError::Batch { offset, source };
        self.last_timestamp = self.last_timestamp.max(batch.header.max_timestamp);
        for record in batch.records().map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let value = record.value.unwrap_or_default();
            if record.offset < from {
                continue;
            }
            if batch.header.attributes.is_control() {
                let kind = ControlRecordType::from_key(record.key.unwrap_or_default());
                self.control(kind, value);
                continue;
            }
            let offset = record.offset;
            let record = record_codec::decode(value).map_err(|error| {
                let features = self.loader.image().features();
                MetadataReplayError::Record {
                    offset,
                    reason: error.to_string(),
                    features: features.map(|(name, at)| (name.to_owned(), at)).collect(),
                }
            })?;
            self.changes += u64::from(!matches!(record, MetadataRecord::NoOp(_)));
            let applied = self.loader.apply(&record);
            applied.map_err(|source| MetadataReplayError::Apply { offset, source })?;
        }
        Ok(())
    }

    fn control(&mut self, kind: Option<ControlRecordType>, value: &[u8]) {
        match kind {
            Some(ControlRecordType::KraftVersion) => {
                if let Ok(version) = KRaftVersionRecord::decode(&mut WireDecoder::new(value), 0) {
                    self.kraft.level = version.kraft_version;
                    self.loader.set_kraft_version(version.kraft_version);
                    self.changes += 1;
                }
            }
            Some(ControlRecordType::KraftVoters) => self.kraft.voters = Some(value.to_vec()),
            _ => {} // Other control records do not change the metadata.
        }
    }
}

/// Whether a batch ends a snapshot.
fn is_footer(batch: &BatchView<'_>) -> bool {
    let last = batch.records().ok().and_then(Iterator::last);
    let key = last.and_then(|record| record.ok()?.key);
    batch.header.attributes.is_control()
        && key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::SnapshotFooter)
}

/// Continues a walk over batches until a step fails.
pub fn flow<E>(failed: &mut Result<(), E>, step: Result<(), E>) -> ControlFlow<()> {
    *failed = step;
    match failed {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    }
}
