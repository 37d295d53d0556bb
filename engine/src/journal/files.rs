//! Creates and removes the journals of a log directory, and marks its `meta.properties` meanwhile, so that no broker
//! without a journal starts on it.
//!
//! Blocking. Shared by all shards. Invariant: the mark is set after the first journal's file exists, and cleared before
//! the last one is removed. So a mark without a file shows that somebody has deleted it.

use super::format::{HEADER_BYTES, Header, JournalId, RELEASED};
use super::{Durability, Limits, removed};
use crate::append::zeroes::ZEROES;
use crate::directory::meta_properties::MetaProperties;
use crate::directory::space::DiskSpace;
use crate::directory::{LogDirectory, RECOVERY_POINTS};
use crate::disk;
use crate::disk::atomic_file;
use ring::MountedFileSystem;
use ring::file::{File, RingOrInlineWriteMode};
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard, OnceLock};

/// The file that a log directory gets if this release is the first to use it.
const ON_BY_DEFAULT: &str = "chiplog.journaling";
/// A disk keeps a journal while it has room for this many more, and gets one with twice as much.
const FREE_JOURNALS_MIN: u64 = 4;
/// Larger writes get larger folios in the page cache, which make each later write slower.
const FILL_BYTES: usize = 32 << 10;
/// The syncs of logs would wait for hundreds of milliseconds behind one of the whole file.
const FILL_SYNC_BYTES: u64 = 1 << 20;

/// `chiplog.journal`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// Only in log directories that neither Kafka nor an earlier release had used.
    Auto,
    /// In all log directories.
    On,
    /// In none.
    Off,
}

/// The journals that all shards have in one log directory.
#[derive(Debug, Default)]
pub struct DirectoryJournals {
    /// The log directory, if it may have journals.
    directory: OnceLock<(PathBuf, MountedFileSystem)>,
    /// Locked while the mark is changed.
    existing: Mutex<BTreeSet<JournalId>>,
    /// The files that mark opened logs as incomplete.
    losses: Mutex<Vec<PathBuf>>,
    /// The size of their files.
    pub size_bytes: AtomicU64,
    /// The part of that which a replay would read.
    pub used_bytes: AtomicU64,
    /// The part whose batches may not be in their segments yet.
    pub pending_bytes: AtomicU64,
    /// The writes of logs that they have taken.
    pub entries: AtomicU64,
    /// The writes that went to their segments for lack of room or memory.
    pub overflows: AtomicU64,
}

/// A journal's file with its first record.
#[derive(Debug)]
pub(crate) struct Created {
    pub(crate) id: JournalId,
    pub(crate) file: File,
    /// The position of the next record.
    pub(crate) position: u64,
}

impl LogDirectory {
    /// Decides whether its logs may use journals. To be called before they are loaded.
    pub fn configure_journals(&self, setting: Setting) -> io::Result<()> {
        let flag = self.path().join(ON_BY_DEFAULT);
        if !disk::exists(&self.path().join(RECOVERY_POINTS))? && self.partitions()?.is_empty() {
            atomic_file::replace(
                &flag,
                b"This directory has journals unless chiplog.journal=off is set.\n",
            )?;
        }
        match setting {
            Setting::Off => {}
            Setting::Auto if !disk::exists(&flag)? => tracing::info!(
                directory = %self.path().display(),
                "the journal is off, since Kafka or an earlier release has used this directory. With chiplog.journal=on, \
                 small batches of many partitions share one write, and with flush.messages=1 one sync"
            ),
            Setting::Auto | Setting::On => {
                (self.health().journals.directory)
                    .get_or_init(|| (self.path().to_owned(), self.disk()));
            }
        }
        Ok(())
    }
}

impl DirectoryJournals {
    /// Whether a log was opened that has [lost a journal](crate::log::Log::has_lost_journal).
    pub fn have_losses(&self) -> bool {
        !self.losses().is_empty()
    }

    /// Later starts no longer find that. To be called once the controller is sure to learn of it.
    pub fn forget_losses(&self) -> io::Result<()> {
        let files = std::mem::take(&mut *self.losses());
        files.iter().try_for_each(|it| atomic_file::remove(it))
    }

    pub(crate) fn losses(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.losses.lock().expect("lock poisoned")
    }

    pub(crate) fn are_on(&self) -> bool {
        self.directory.get().is_some()
    }

    /// `None` if they are off.
    pub(super) fn disk(&self) -> Option<MountedFileSystem> {
        Some(self.directory.get()?.1)
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory.get().expect("journals are on").0
    }

    pub(crate) fn path(&self, id: JournalId) -> PathBuf {
        self.directory().join(id.to_string())
    }

    pub(crate) fn create(&self, durability: Durability, limits: Limits) -> io::Result<Created> {
        self.require_free(2 * FREE_JOURNALS_MIN * limits.file_bytes())?;
        let id = JournalId(crate::random::u64());
        let created = self.fill(id, durability, limits).and_then(|created| {
            atomic_file::sync_directory(self.directory())?;
            let mut existing = self.existing.lock().expect("lock poisoned");
            MetaProperties::mark_journal(self.directory())?;
            existing.insert(id);
            Ok(created)
        });
        // If that fails too, the next start removes it.
        created.inspect_err(|_| drop(self.remove(id)))
    }

    /// Its markers must be gone.
    pub(crate) fn remove(&self, id: JournalId) -> io::Result<()> {
        let mut existing = self.existing.lock().expect("lock poisoned");
        if existing.remove(&id) {
            removed::add(self.directory(), &[id]);
        }
        if existing.is_empty() {
            MetaProperties::unmark_journal(self.directory())?;
        }
        atomic_file::remove(&self.path(id))?;
        atomic_file::sync_directory(self.directory())
    }

    /// Fails if the journal's file was deleted or cut, or if the disk may soon lack the space for its pending bytes. Returns
    /// the number of its inode.
    pub(crate) fn check(&self, id: JournalId, limits: Limits) -> io::Result<u64> {
        let found = disk::metadata(&self.path(id))?;
        if found.len() < limits.file_bytes() {
            return Err(io::Error::other("its file was truncated"));
        }
        self.require_free(FREE_JOURNALS_MIN * limits.file_bytes())?;
        Ok(found.ino())
    }

    /// Writes the whole file once, so that later writes change none of its metadata.
    fn fill(&self, id: JournalId, durability: Durability, limits: Limits) -> io::Result<Created> {
        let (path, bytes) = (self.path(id), limits.file_bytes());
        let file = disk::create(&path)?;
        for at in (0..bytes).step_by(FILL_BYTES) {
            disk::write_copy_at(&file, &ZEROES[..FILL_BYTES.min((bytes - at) as usize)], at)?;
            if at % FILL_SYNC_BYTES == 0 {
                disk::sync_data(&file)?;
            }
        }
        let header = Header {
            durability,
            file_bytes: bytes as u32,
            position: 0,
            checkpoint: 0,
        };
        disk::write_at(&file, &header.encode(id, &[]), 0)?;
        disk::sync_all(&file)?;
        let file = match durability {
            Durability::Written => File::from_std(file),
            Durability::Synced => {
                let file = disk::open_for_synced_writes(&path)?;
                File::from_std(file).with_write_path(RingOrInlineWriteMode::Ring)
            }
        };
        let position = header.next(HEADER_BYTES);
        Ok(Created { id, file, position })
    }

    fn require_free(&self, bytes: u64) -> io::Result<()> {
        match DiskSpace::of(self.directory())?.usable_bytes >= bytes {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "the disk has less than {} MiB free",
                bytes >> 20
            ))),
        }
    }
}

/// Notes at the end of a journal that the markers with these numbers may go, so that a replay reports only other missing
/// ones. Returns the file, which is not synced.
pub(super) fn release(
    journal: &Path,
    file_bytes: u64,
    numbers: impl IntoIterator<Item = u32>,
) -> io::Result<std::fs::File> {
    let file = disk::open(OpenOptions::new().write(true), journal)?;
    // A journal that somebody has cut must not get its length back.
    if disk::length(&file)? >= file_bytes {
        for number in numbers {
            disk::write_at(&file, &[RELEASED], file_bytes + u64::from(number))?;
        }
    }
    Ok(file)
}
