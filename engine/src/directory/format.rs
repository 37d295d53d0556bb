//! Writes the files of a log directory for a node of a KRaft cluster that has not started yet.
//!
//! Blocking. The directory is not locked, since a lock file says that a node has used it. Invariant:
//! `meta.properties` is written last, so a directory with that file has the others too.

use crate::directory::meta_properties::{JournalMark, MetaProperties};
use crate::disk;
use crate::disk::atomic_file;
use crate::metadata_log_files::snapshot::{self, MetadataSnapshotId};
use std::io;
use std::path::Path;

/// The name of the file with the first records of a new cluster.
pub const BOOTSTRAP_CHECKPOINT: &str = "bootstrap.checkpoint";

/// The contents of a formatted log directory.
pub struct FormattedLogDirectoryFiles<'a> {
    /// Its owner and its id.
    pub identity: MetaProperties,
    /// The batches of [`BOOTSTRAP_CHECKPOINT`].
    pub bootstrap_checkpoint: &'a [u8],
    /// The batches of the snapshot at offset 0, with the first voters of a dynamic quorum (KIP-853).
    pub voters_snapshot: Option<&'a [u8]>,
}

impl FormattedLogDirectoryFiles<'_> {
    /// Creates the directory if it does not exist, and writes the files. Fails if it has a `meta.properties`.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        if MetaProperties::read(path)?.is_some() {
            let text = "it is formatted already, perhaps under another path";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
        }
        disk::make_directories(path)?;
        atomic_file::replace(&path.join(BOOTSTRAP_CHECKPOINT), self.bootstrap_checkpoint)?;
        if let Some(batches) = self.voters_snapshot {
            let log = super::preview::metadata_log(path);
            disk::make_directories(&log)?;
            snapshot::write(&log, MetadataSnapshotId::FIRST, batches)?;
            atomic_file::sync_directory(path)?;
        }
        let has_journals = crate::journal::replay::has_journals(path)?;
        self.identity.write(path)?;
        MetaProperties::set_mark(path, has_journals.then_some(JournalMark::Here))
    }
}
