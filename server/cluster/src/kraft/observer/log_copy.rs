//! A node's copy of the metadata log on disk, and the image of its committed records. Blocking.
//!
//! A broker's appends are not synced, as in Kafka: no commit depends on an observer, and what a power loss removes is
//! fetched again. Invariant: the image is the replay of the newest snapshot and of the log up to `applied`.
//!
//! A broker records how far the log is committed, and refuses a leader that lacks those records. A quorum that was
//! formatted again or restored would otherwise truncate the copy.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use controller::image::METADATA_VERSION;
use controller::{MetadataImage, MetadataRecord, record_codec};
use engine::QuorumStateFileContents;
use engine::append::{AppendOrigin, AppendRequest};
use engine::log::Log;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use engine::metadata_log_files::{committed_offset, snapshot};
use node::clock;
use protocol::batch::{BatchIter, BatchView};
use protocol::ids::{BrokerId, Offset, TimestampMs};
use raft::{
    RaftLogSummary, RaftOffsetAndEpoch, RaftQuorumState, RaftReplicaKey, RaftResponseContent,
    RaftResponseSource,
};

use super::errors::KraftMetadataLogCopyError;
use super::last_served::{LastServedBrokerRegistration, ServedBrokerRegistration};
use super::repair_copy;
use crate::metadata::committed_image_feed::CommittedMetadataImage;
use crate::metadata::kraft::replay::{
    KraftVersionAndVoters, ReplayedMetadata, flow, replay_newest_snapshot, restart_at_snapshot,
};

type CopyResult<T> = Result<T, KraftMetadataLogCopyError>;

/// The value of `Fenced` in a `BrokerRegistrationChangeRecord` that unfences the broker.
const UNFENCE: i8 = -1;

/// The bytes of the log or of a snapshot in one response, unless a single batch is larger.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub struct KraftMetadataLogCopy {
    log: Log,
    replayed: ReplayedMetadata,
    /// The end of the last batch that was applied.
    applied: RaftOffsetAndEpoch,
    /// The image without an open metadata transaction, which is replaced only when it changes.
    image: Arc<MetadataImage>,
    /// The end of the last batch outside of a metadata transaction.
    image_end: Offset,
    /// The end of the last batch that had more than no-op records.
    changed_at: Offset,
    last_served: LastServedBrokerRegistration,
}

/// The state after committed records were applied.
pub struct KraftMetadataProgress {
    /// `None` while the log has no metadata.version (KAFKA-15389).
    pub committed: Option<CommittedMetadataImage>,
    /// The id of a snapshot of that image; `None` inside a metadata transaction.
    pub snapshot_id: Option<MetadataSnapshotId>,
    pub kraft: KraftVersionAndVoters,
    /// The end of the last batch that had more than no-op records.
    pub changed_at: Offset,
    /// The size of the batches that were applied since the last report.
    pub applied_bytes: u64,
    pub last_timestamp: TimestampMs,
    pub log_bytes: u64,
}

/// A complete snapshot of the leader whose records apply. It is not stored yet.
pub struct FetchedMetadataSnapshot {
    end: RaftOffsetAndEpoch,
    content: Vec<u8>,
    replayed: ReplayedMetadata,
}

impl FetchedMetadataSnapshot {
    /// Returns the snapshot, and the summary of a log that begins with it.
    pub fn read(
        cluster_id: &str,
        end: RaftOffsetAndEpoch,
        content: Vec<u8>,
    ) -> CopyResult<(Self, RaftLogSummary)> {
        let replayed = ReplayedMetadata::of_snapshot_content(cluster_id, &content, id_at(end))?;
        let mut summary = RaftLogSummary::after_snapshot(end);
        for batch in BatchIter::new(&content).flatten() {
            summary.read_snapshot_batch(&batch)?;
        }
        let snapshot = Self {
            end,
            content,
            replayed,
        };
        Ok((snapshot, summary))
    }

    pub fn image(&self) -> &MetadataImage {
        self.replayed.loader.image()
    }
}

impl KraftMetadataLogCopy {
    /// Reads a recovered log, and applies the records that are known to be committed. Also returns what `raft`
    /// begins with. What is damaged is removed.
    pub fn open(
        cluster_id: &str,
        broker: BrokerId,
        log: Log,
    ) -> CopyResult<(Self, RaftQuorumState, RaftLogSummary)> {
        let stored = repair_copy::read_quorum_state(log.directory())?;
        repair_copy::check_snapshot_headers(log.directory())?;
        let mut copy = Self::new(cluster_id, broker, log);
        let summary = match copy.read_files(cluster_id) {
            Err(error) if repair_copy::is_damage(&error) => {
                repair_copy::keep_intact_part(cluster_id, &mut copy.log)?;
                copy.read_files(cluster_id)?
            }
            read => read?,
        };
        Ok((copy, quorum_state(stored), summary))
    }

    /// The same for a node with the controller role, whose log is synced afterwards. Damage is an error: the node
    /// would forget its vote, or records whose commit has counted on it.
    pub fn open_as_voter(
        cluster_id: &str,
        node: BrokerId,
        log: Log,
    ) -> CopyResult<(Self, RaftQuorumState, RaftLogSummary)> {
        let stored = QuorumStateFileContents::read(log.directory())?;
        let mut copy = Self::new(cluster_id, node, log);
        let summary = copy.read_files(cluster_id)?;
        if committed_offset::read(copy.directory())? > Some(summary.end().offset) {
            return Err(KraftMetadataLogCopyError::MissingBatch(
                summary.end().offset,
            ));
        }
        copy.sync()?;
        Ok((copy, quorum_state(stored), summary))
    }

    fn new(cluster_id: &str, broker: BrokerId, log: Log) -> Self {
        Self {
            log,
            replayed: ReplayedMetadata::empty(cluster_id),
            applied: RaftOffsetAndEpoch::default(),
            image: Arc::new(MetadataImage::new(cluster_id)),
            image_end: Offset::ZERO,
            changed_at: Offset::ZERO,
            last_served: LastServedBrokerRegistration::new(broker),
        }
    }

    /// Replaces the image with that of the newest snapshot and the committed records after it.
    fn read_files(&mut self, cluster_id: &str) -> CopyResult<RaftLogSummary> {
        let log = &mut self.log;
        let (replayed, snapshot) = replay_newest_snapshot(cluster_id, log)?;
        let mut summary = RaftLogSummary::default();
        if let Some(id) = snapshot {
            restart_if_replaced(log, id)?;
            summary = summary_of_snapshot(log, id)?;
        }
        let applied = summary.end();
        let mut committed = committed_offset::read(log.directory())?.unwrap_or(Offset::ZERO);
        let mut failed = Ok(());
        log.replay(last_before(applied.offset), &mut |batch| {
            if batch.header.base_offset > committed {
                committed = committed.max(known_to_be_committed(batch));
            }
            flow(&mut failed, summary.append(batch))
        })?;
        failed?;
        summary.commit_to(committed);
        self.image = Arc::new(replayed.loader.image().clone());
        self.last_served.update(&self.image, None);
        (self.replayed, self.applied) = (replayed, applied);
        (self.image_end, self.changed_at) = (applied.offset, applied.offset);
        self.apply_up_to(committed)?;
        Ok(summary)
    }

    pub fn store_quorum_state(&mut self, state: RaftQuorumState) -> CopyResult<()> {
        let contents = QuorumStateFileContents {
            version: state.version,
            leader: state.leader,
            leader_epoch: state.epoch,
            voted: state.voted.map(|it| (it.id, it.directory)),
            voters: state.voters,
        };
        Ok(contents.write(self.log.directory())?)
    }

    /// Removes uncommitted records, durably.
    pub fn truncate_to(&mut self, end: Offset) -> CopyResult<()> {
        let applied = self.applied.offset;
        assert!(
            end >= applied,
            "truncating to {end}, but {applied} is applied"
        );
        let removals = self.log.truncate_to(end, clock::now_ms())?;
        removals.into_iter().for_each(|it| it.run_blocking());
        Ok(())
    }

    /// Appends whole batches of the leader unchanged.
    pub fn append(&mut self, batches: Bytes) -> CopyResult<()> {
        if batches.len() <= self.log.config().segment_bytes_max as usize {
            return self.append_to_one_segment(batches);
        }
        for batch in BatchIter::new(&batches).flatten() {
            self.append_to_one_segment(batches.slice_ref(batch.bytes))?;
        }
        Ok(())
    }

    pub fn sync(&mut self) -> CopyResult<()> {
        Ok(self.log.flush_blocking()?)
    }

    /// Reads what a response to another node needs. What was deleted meanwhile is empty.
    pub fn read(&self, source: RaftResponseSource) -> CopyResult<RaftResponseContent> {
        let mut content = RaftResponseContent::default();
        match source {
            RaftResponseSource::Log { from, .. } if from < self.log.log_start_offset() => {}
            RaftResponseSource::Log { from, to } => self.log.replay_tail(from, &mut |batch| {
                let fits = content.bytes.is_empty()
                    || content.bytes.len() + batch.bytes.len() <= RESPONSE_BYTES_MAX;
                if !fits || batch.header.base_offset >= to {
                    return ControlFlow::Break(());
                }
                content.bytes.extend_from_slice(batch.bytes);
                ControlFlow::Continue(())
            })?,
            RaftResponseSource::Snapshot { id, position } => {
                match snapshot::read_part(self.directory(), id_at(id), position, RESPONSE_BYTES_MAX)
                {
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    read => {
                        (content.bytes, content.snapshot_size) =
                            read.map(|(bytes, size)| (bytes, Some(size)))?
                    }
                }
            }
        }
        Ok(content)
    }

    pub fn directory(&self) -> &std::path::Path {
        self.log.directory()
    }

    /// Applies the records below `end`, which is the end of a batch.
    pub fn commit(&mut self, end: Offset) -> CopyResult<KraftMetadataProgress> {
        self.apply_up_to(end)?;
        match self.applied.offset >= end {
            true => Ok(self.progress()),
            false => Err(KraftMetadataLogCopyError::MissingBatch(self.applied.offset)),
        }
    }

    /// Stores the leader's snapshot, and continues with an empty log after it.
    pub fn install(
        &mut self,
        fetched: FetchedMetadataSnapshot,
    ) -> CopyResult<KraftMetadataProgress> {
        let (id, directory) = (id_at(fetched.end), self.log.directory().to_owned());
        snapshot::write(&directory, id, &fetched.content)?;
        restart_at_snapshot(&mut self.log, id)?;
        for older in snapshot::list(&directory)? {
            if older != id {
                snapshot::remove(&directory, older)?;
            }
        }
        self.image = Arc::new(fetched.image().clone());
        self.last_served.update(&self.image, None);
        self.replayed = fetched.replayed;
        self.applied = fetched.end;
        (self.image_end, self.changed_at) = (id.offset, id.offset);
        Ok(self.progress())
    }

    /// Deletes the segments that end before `start`, which is the end of a snapshot.
    pub fn delete_before(&mut self, start: Offset) -> CopyResult<()> {
        self.log.advance_log_start(start.min(self.applied.offset));
        if let Some(check) = self.log.check_retention(self.applied.offset)
            && let Some(expired) = check.run_blocking(clock::now_ms())?
            && let Some(segments) = self.log.drop_expired(expired)
        {
            segments.run_blocking()?.run_blocking();
        }
        Ok(())
    }

    /// Records how far the log is committed, and returns it.
    pub fn into_log(self) -> Log {
        if let Err(error) = committed_offset::write(self.log.directory(), self.changed_at) {
            tracing::warn!(%error, "could not record how far the metadata log is committed");
        }
        self.log
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.clone()
    }

    pub fn last_served_registration(&self) -> Option<ServedBrokerRegistration> {
        self.last_served.found.clone()
    }

    fn append_to_one_segment(&mut self, batches: Bytes) -> CopyResult<()> {
        let append = AppendRequest {
            token: 0,
            batches,
            leader_epoch: self.applied.epoch, // The batches keep their own.
            origin: AppendOrigin::Leader,
        };
        self.log.append_now(append, clock::now_ms())?;
        if self.log.flush_due().is_some() {
            self.log.flush_blocking()?;
        }
        Ok(())
    }

    /// Applies the batches that end at or before `end`.
    fn apply_up_to(&mut self, end: Offset) -> CopyResult<()> {
        let (from, changed_before) = (self.applied.offset, self.changed_at);
        if end <= from {
            return Ok(());
        }
        let mut failed = Ok(());
        self.log.replay_tail(from, &mut |batch| {
            let (header, changes) = (&batch.header, self.replayed.changes);
            if header.base_offset != self.applied.offset || header.next_offset() > end {
                return ControlFlow::Break(());
            }
            flow(&mut failed, self.replayed.apply_batch(batch, from))?;
            self.replayed.bytes_since_snapshot += batch.bytes.len() as u64;
            self.applied = RaftOffsetAndEpoch {
                offset: header.next_offset(),
                epoch: header.leader_epoch,
            };
            let (image, offset) = (self.replayed.loader.image(), header.base_offset);
            if self.replayed.changes != changes {
                self.changed_at = self.applied.offset;
                self.last_served.update(image, Some(offset));
            }
            (self.last_served).on_batch(image, offset, header.leader_epoch, header.max_timestamp);
            if !self.replayed.loader.in_transaction() {
                self.image_end = self.applied.offset;
            }
            ControlFlow::Continue(())
        })?;
        failed?;
        if self.changed_at != changed_before {
            self.image = Arc::new(self.replayed.loader.image().clone());
        }
        Ok(())
    }

    fn progress(&mut self) -> KraftMetadataProgress {
        let is_usable =
            self.image_end > Offset::ZERO && self.image.feature(METADATA_VERSION).is_some();
        KraftMetadataProgress {
            committed: is_usable.then(|| CommittedMetadataImage {
                image: self.image.clone(),
                offset: last_before(self.image_end),
            }),
            snapshot_id: (self.image_end == self.applied.offset).then_some(id_at(self.applied)),
            kraft: self.replayed.kraft.clone(),
            changed_at: self.changed_at,
            applied_bytes: std::mem::take(&mut self.replayed.bytes_since_snapshot),
            last_timestamp: self.replayed.last_timestamp,
            log_bytes: self.log.size_bytes(),
        }
    }
}

fn quorum_state(stored: Option<QuorumStateFileContents>) -> RaftQuorumState {
    stored.map_or_else(RaftQuorumState::default, |it| RaftQuorumState {
        version: it.version,
        epoch: it.leader_epoch,
        leader: it.leader,
        voted: it
            .voted
            .map(|(id, directory)| RaftReplicaKey { id, directory }),
        voters: it.voters,
    })
}

/// Completes the installation of a snapshot after a crash: the log still has other records than the snapshot.
fn restart_if_replaced(log: &mut Log, id: MetadataSnapshotId) -> CopyResult<()> {
    let mut is_replaced = false;
    log.replay(last_before(id.offset), &mut |batch| {
        let header = &batch.header;
        is_replaced = header.base_offset < id.offset && header.leader_epoch != id.epoch;
        ControlFlow::Break(())
    })?;
    if is_replaced {
        restart_at_snapshot(log, id)?;
    }
    Ok(())
}

fn summary_of_snapshot(log: &Log, id: MetadataSnapshotId) -> CopyResult<RaftLogSummary> {
    let mut summary = RaftLogSummary::after_snapshot(RaftOffsetAndEpoch {
        offset: id.offset,
        epoch: id.epoch,
    });
    let mut failed = Ok(());
    // The voters come before the first metadata record.
    snapshot::read(log.directory(), id, &mut |batch| {
        if !batch.header.attributes.is_control() {
            return ControlFlow::Break(());
        }
        flow(&mut failed, summary.read_snapshot_batch(batch))
    })?;
    failed?;
    Ok(summary)
}

/// An offset below which this batch shows the log to be committed, for a copy that Kafka has written. A broker
/// is unfenced only after it has applied its registration, and its epoch is the offset of that batch.
fn known_to_be_committed(batch: &BatchView<'_>) -> Offset {
    let records = batch.records().ok();
    let records = records.filter(|_| !batch.header.attributes.is_control());
    let epochs = records.into_iter().flatten().filter_map(|record| {
        match record_codec::decode(record.ok()?.value?).ok()? {
            MetadataRecord::BrokerRegistrationChange(it) if it.fenced == UNFENCE => {
                Some(it.broker_epoch)
            }
            _ => None,
        }
    });
    Offset(epochs.max().unwrap_or(0)).min(batch.header.base_offset)
}

fn id_at(end: RaftOffsetAndEpoch) -> MetadataSnapshotId {
    MetadataSnapshotId {
        epoch: end.epoch,
        offset: end.offset,
    }
}

/// The offset of the record before `end`; 0 if there is none.
fn last_before(end: Offset) -> Offset {
    Offset(end.0.max(1) - 1)
}
