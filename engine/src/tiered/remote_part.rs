//! Keeps the remote part of a log whose topic has lost `remote.storage.enable`, as when older metadata was put back.
//!
//! Tiering ends only with a request to delete the remote records. Without one, a start at the first local segment would
//! be inferred: followers would adopt it, and the objects below it would be deleted once the setting is repeated.
//! So the log stays tiered, and neither copies nor expires anything, since the topic's limits are out of date too.
//!
//! A request that is in the settings when the log is opened does not count: it may be older than the remote records.
//!
//! An empty file in the log's directory tells such a log from one whose old segments have expired.

use crate::config::{LogConfig, Tiering};
use crate::directory::partition_files::TIERED;
use crate::disk;
use crate::disk::atomic_file::{self, sync_directory};
use crate::log::Log;
use std::io;
use std::path::Path;
use std::sync::Arc;

impl Log {
    /// Whether the log has records in the store, although its topic is not tiered.
    pub fn has_lost_tiering(&self) -> bool {
        self.untiered_config.is_some()
    }

    /// Takes the topic's settings, or those of [`keeping`] if they would give up a remote part without a request.
    pub(crate) fn apply_topic_config(&mut self, config: Arc<LogConfig>, has_remote_part: bool) {
        let before = self.untiered_config.as_ref().unwrap_or(&self.config);
        let is_requested = config.deletes_remote_records && !before.deletes_remote_records;
        let kept = keeping(&config).filter(|_| has_remote_part && !is_requested);
        self.untiered_config = kept.is_some().then(|| config.clone());
        self.config = kept.unwrap_or(config);
        self.was_tiered |= self.config.tiering.is_some();
    }

    /// Returns to the topic's settings once the log start has passed the remote part.
    pub(crate) fn release_remote_part(&mut self) {
        if self.has_lost_tiering()
            && !self.has_remote_part()
            && let Some(config) = self.untiered_config.take()
        {
            self.set_config(config);
        }
    }
}

/// The settings that keep a remote part; `None` if `config` is tiered.
pub(crate) fn keeping(config: &LogConfig) -> Option<Arc<LogConfig>> {
    if config.tiering.is_some() {
        return None;
    }
    let mut kept = LogConfig {
        tiering: Some(Tiering {
            is_copy_disabled: true,
            ..Tiering::default()
        }),
        retention_ms_max: None,
        retention_bytes_max: None,
        ..config.clone()
    };
    kept.cleanup.compact = false;
    Some(Arc::new(kept))
}

/// Records durably that the log in this directory has, or is about to have, records that are only in the store.
pub(crate) fn mark(directory: &Path) -> io::Result<()> {
    if !is_marked(directory)? {
        disk::create(&directory.join(TIERED))?;
        sync_directory(directory)?;
    }
    Ok(())
}

pub(crate) fn is_marked(directory: &Path) -> io::Result<bool> {
    disk::exists(&directory.join(TIERED))
}

/// Called after the end of tiering, before local segments expire.
pub(crate) fn unmark(directory: &Path) -> io::Result<()> {
    if is_marked(directory)? {
        atomic_file::remove(&directory.join(TIERED))?;
        sync_directory(directory)?;
    }
    Ok(())
}
