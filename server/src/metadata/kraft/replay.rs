//! Replays the metadata log at startup: its newest snapshot and the batches after it.

use std::ops::ControlFlow;

use controller::image::{MetadataRecordReplayError, TransactionalMetadataImageReplayer};
use controller::{MetadataImage, record_codec};
use engine::log::Log;
use engine::metadata_log_files::snapshot;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use protocol::batch::control::ControlRecordType;
use protocol::batch::{BatchError, BatchView};
use protocol::ids::{LeaderEpoch, Offset, TimestampMs};
use protocol::records::raft::KRaftVersionRecord;
use protocol::wire::WireDecoder;

use crate::clock;

/// Why the metadata log cannot be replayed. The node does not start.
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
    Record { offset: Offset, reason: String },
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
}

/// Replays a recovered log. If the log ends before its newest snapshot, it is restarted at the end
/// of the snapshot.
pub fn replay(cluster_id: &str, log: &mut Log) -> Result<ReplayedMetadata, MetadataReplayError> {
    let mut replayed = ReplayedMetadata {
        loader: TransactionalMetadataImageReplayer::new(MetadataImage::new(cluster_id)),
        kraft: KraftVersionAndVoters::default(),
        last_epoch: log.latest_epoch().unwrap_or(LeaderEpoch(0)),
        last_timestamp: TimestampMs(0),
        bytes_since_snapshot: 0,
    };
    let snapshots = snapshot::list(log.directory())?;
    let start = log.log_start_offset();
    let from = match snapshots.last() {
        Some(newest) if newest.offset >= start => replayed.read_snapshot(log, *newest)?,
        _ if start > Offset::ZERO => return Err(MetadataReplayError::NoSnapshot(start)),
        _ => start,
    };
    let mut failed = Ok(());
    log.replay(from, &mut |batch| {
        replayed.bytes_since_snapshot += batch.bytes.len() as u64;
        flow(&mut failed, replayed.batch(batch, from))
    })?;
    failed.map(|()| replayed)
}

impl ReplayedMetadata {
    fn read_snapshot(
        &mut self,
        log: &mut Log,
        id: MetadataSnapshotId,
    ) -> Result<Offset, MetadataReplayError> {
        let (mut failed, mut complete) = (Ok(()), false);
        snapshot::read(log.directory(), id, &mut |batch| {
            complete = is_footer(batch);
            flow(&mut failed, self.batch(batch, Offset::ZERO))
        })?;
        failed?;
        if !complete {
            return Err(MetadataReplayError::Incomplete(id.offset));
        }
        self.last_epoch = self.last_epoch.max(id.epoch);
        if log.log_end_offset() < id.offset {
            tracing::warn!(
                log_end = log.log_end_offset().0,
                snapshot_end = id.offset.0,
                "the metadata log ends before its snapshot: continuing it at the end of the snapshot"
            );
            let removals = log.truncate_fully_and_start_at(id.offset, clock::now_ms())?;
            removals.into_iter().for_each(|it| it.run_blocking());
        }
        Ok(id.offset)
    }

    /// Applies the records of a batch, beginning with the offset `from`.
    fn batch(&mut self, batch: &BatchView<'_>, from: Offset) -> Result<(), MetadataReplayError> {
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
                let reason = error.to_string();
                MetadataReplayError::Record { offset, reason }
            })?;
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

fn flow(
    failed: &mut Result<(), MetadataReplayError>,
    step: Result<(), MetadataReplayError>,
) -> ControlFlow<()> {
    *failed = step;
    match failed {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    }
}
