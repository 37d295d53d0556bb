//! Writes the broker's own snapshots of the metadata log, deletes what they replace, and records how far the
//! log is committed. That runs beside the observer, one task at a time, so that no image waits for it.
//!
//! The copy does not depend on any of it: a failure is logged, and the step is repeated when it is due again.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use engine::metadata_log_files::committed_offset;
use engine::metadata_log_files::snapshot::MetadataSnapshotId;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::ids::Offset;
use ring::DiskCallKind;

use super::SharedKraftMetadataLogCopy;
use super::errors::KraftMetadataLogCopyError;
use super::log_copy::KraftMetadataProgress;
use crate::metadata::kraft::snapshots::MetadataSnapshotGenerator;

/// Used on the thread `kraft`.
pub struct KraftMetadataLogMaintenance {
    snapshots: MetadataSnapshotGenerator,
    directory: PathBuf,
    copy: SharedKraftMetadataLogCopy,
    status: Arc<KraftBrokerStatus>,
    /// The committed offset that this process has last written.
    recorded: Cell<Offset>,
    is_running: Cell<bool>,
    on_snapshot: Box<dyn Fn(MetadataSnapshotId, Option<Offset>)>,
}

impl KraftMetadataLogMaintenance {
    pub fn new(
        snapshots: MetadataSnapshotGenerator,
        directory: PathBuf,
        copy: SharedKraftMetadataLogCopy,
        status: Arc<KraftBrokerStatus>,
    ) -> Self {
        Self {
            snapshots,
            directory,
            copy,
            status,
            recorded: Cell::new(Offset::ZERO),
            is_running: Cell::new(false),
            on_snapshot: Box::new(|_, _| ()),
        }
    }

    /// `call` gets each snapshot that was written, and the offset below which the log is deleted next.
    pub fn on_snapshot(
        mut self,
        call: impl Fn(MetadataSnapshotId, Option<Offset>) + 'static,
    ) -> Self {
        self.on_snapshot = Box::new(call);
        self
    }

    /// Starts what is due after a commit. While a task runs, that is left to the next commit.
    pub fn on_progress(self: &Rc<Self>, progress: KraftMetadataProgress) {
        self.snapshots
            .committed(progress.applied_bytes, progress.last_timestamp);
        let is_due = self.snapshots.is_due() || progress.changed_at != self.recorded.get();
        if !is_due || self.is_running.replace(true) {
            return;
        }
        let this = self.clone();
        ring::spawn(async move {
            if this.snapshots.is_due() {
                this.write_snapshot(&progress).await;
            }
            this.record_committed(progress.changed_at).await;
            this.is_running.set(false);
        });
    }

    async fn write_snapshot(&self, progress: &KraftMetadataProgress) {
        let (Some(committed), Some(id)) = (&progress.committed, progress.snapshot_id) else {
            return;
        };
        let taken = self
            .snapshots
            .take(&committed.image, &progress.kraft, id, progress.log_bytes);
        let Some(written) = taken.await else {
            return;
        };
        (self.on_snapshot)(id, written.log_start);
        let now = Instant::now();
        self.status.observer_statistics.update(|it| {
            (it.snapshot_written_bytes, it.snapshot_written_at) = (written.bytes, now);
        });
        let Some(start) = written.log_start else {
            return;
        };
        let deleted = self
            .copy
            .with_copy(DiskCallKind::Change, move |it| it.delete_before(start));
        if let Err(error) = deleted.await
            && !matches!(error, KraftMetadataLogCopyError::Closed)
        {
            tracing::warn!(
                %error,
                "could not remove old segments of the metadata log; retrying after the next snapshot"
            );
        }
    }

    async fn record_committed(&self, offset: Offset) {
        if self.recorded.replace(offset) == offset {
            return;
        }
        let directory = self.directory.clone();
        // Without the copy's lock, since replacing a file can wait for the disk.
        let write = move || committed_offset::write(&directory, offset);
        if let Err(error) = self.copy.disk.offload(DiskCallKind::Change, write).await {
            tracing::warn!(%error, "could not record how far the metadata log is committed");
        }
    }
}
