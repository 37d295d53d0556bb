//! Decides when a snapshot of the metadata log is due, writes it, and deletes old ones (KIP-630).
//!
//! The log does not depend on snapshots: if one cannot be written, the error is logged and the next
//! one is written when it is due. Invariant: the newest snapshot is never deleted.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Instant;

use config::metadata_log::MetadataLogSettings;
use controller::MetadataImage;
use engine::metadata_log_files::snapshot;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use node::clock;
use protocol::ids::{Offset, TimestampMs};
use protocol::records::raft::SnapshotHeaderRecord;
use protocol::wire::WireDecoder;
use ring::{DiskCallKind, MountedFileSystem};

use crate::metadata::kraft::batches;
use crate::metadata::kraft::replay::KraftVersionAndVoters;

/// The state of the snapshots beside the metadata log.
pub struct MetadataSnapshotGenerator {
    /// The file system of the metadata log.
    pub disk: MountedFileSystem,
    directory: PathBuf,
    settings: MetadataLogSettings,
    bytes_since: Cell<u64>,
    taken_at: Cell<Instant>,
    last_timestamp: Cell<TimestampMs>,
}

/// A snapshot that was written.
pub struct WrittenMetadataSnapshot {
    pub bytes: u64,
    /// The offset before which the log may be deleted, if it changed.
    pub log_start: Option<Offset>,
}

impl MetadataSnapshotGenerator {
    /// For the log in a directory. Blocking.
    pub fn new(directory: &Path, settings: MetadataLogSettings) -> Self {
        Self {
            disk: MountedFileSystem::holding(directory),
            directory: directory.to_owned(),
            settings,
            bytes_since: Cell::new(0),
            taken_at: Cell::new(Instant::now()),
            last_timestamp: Cell::new(TimestampMs(0)),
        }
    }

    /// Records that `bytes` were appended to the log at a time.
    pub fn committed(&self, bytes: u64, at: TimestampMs) {
        self.bytes_since.set(self.bytes_since.get() + bytes);
        self.last_timestamp.set(at);
    }

    pub fn is_due(&self) -> bool {
        let bytes = self.bytes_since.get();
        let waited = self.taken_at.get().elapsed();
        let late = self.settings.snapshot_interval_max;
        bytes >= self.settings.bytes_between_snapshots_max
            || (bytes > 0 && late.is_some_and(|late| waited >= late))
    }

    /// Writes a snapshot of the image at an offset of the log, and deletes old ones. Returns `None` if that
    /// failed.
    pub async fn take(
        &self,
        image: &MetadataImage,
        kraft: &KraftVersionAndVoters,
        id: MetadataSnapshotId,
        log_bytes: u64,
    ) -> Option<WrittenMetadataSnapshot> {
        self.bytes_since.set(0);
        self.taken_at.set(Instant::now());
        let (directory, kraft, image) = (self.directory.clone(), kraft.clone(), image.clone());
        let (timestamp, settings) = (self.last_timestamp.get(), self.settings.clone());
        let taken = self.disk.offload(DiskCallKind::Change, move || {
            let content = batches::snapshot(&image.records(), id.epoch, timestamp, &kraft);
            snapshot::write(&directory, id, &content)?;
            remove_old(&directory, &settings, log_bytes).map(|oldest| WrittenMetadataSnapshot {
                bytes: content.len() as u64,
                log_start: oldest.map(|oldest| oldest.offset),
            })
        });
        match taken.await {
            Ok(written) => {
                tracing::info!(offset = id.offset.0, "wrote a snapshot of the metadata log");
                Some(written)
            }
            Err(error) => {
                tracing::error!(
                    %error,
                    "could not write a snapshot of the metadata log; retrying when the next one is due"
                );
                None
            }
        }
    }
}

/// Deletes the oldest snapshots while log and snapshots together are too large, or they are too
/// old. Returns the oldest remaining one if any was deleted.
fn remove_old(
    directory: &Path,
    settings: &MetadataLogSettings,
    log_bytes: u64,
) -> std::io::Result<Option<MetadataSnapshotId>> {
    let all = snapshot::list(directory)?;
    let mut bytes = log_bytes;
    for id in &all {
        bytes += snapshot::size_bytes(directory, *id)?;
    }
    let mut left = all.as_slice();
    while let [oldest, _, ..] = left {
        let too_large = settings.retention_bytes.is_some_and(|max| bytes > max);
        let age_ms = clock::now_ms().0 - last_timestamp(directory, *oldest)?.0;
        let age_ms_max = settings.retention.map(|max| max.as_millis());
        let too_old = age_ms_max.is_some_and(|max| age_ms > i64::try_from(max).unwrap_or(i64::MAX));
        if !too_large && !too_old {
            break;
        }
        bytes -= snapshot::size_bytes(directory, *oldest)?;
        snapshot::remove(directory, *oldest)?;
        tracing::info!(
            offset = oldest.offset.0,
            "removed an old snapshot of the metadata log"
        );
        left = &left[1..];
    }
    Ok(left.first().copied().filter(|_| left.len() < all.len()))
}

/// The timestamp of the last record in a snapshot, from its header.
fn last_timestamp(directory: &Path, id: MetadataSnapshotId) -> std::io::Result<TimestampMs> {
    let mut found = TimestampMs(0);
    snapshot::read(directory, id, &mut |batch| {
        let first = batch.records().ok().and_then(|mut records| records.next());
        if let Some(Ok(record)) = first {
            let value = record.value.unwrap_or_default();
            if let Ok(header) = SnapshotHeaderRecord::decode(&mut WireDecoder::new(value), 0) {
                found = TimestampMs(header.last_contained_log_timestamp);
            }
        }
        std::ops::ControlFlow::Break(())
    })?;
    Ok(found)
}
