//! Decides which log directories have journals, and creates, checks and removes their files. Blocking.

use super::format::{HEADER_BYTES, Header, JournalId, RELEASED};
use super::life::Life;
use super::marks::Marks;
use super::queue::Journal;
use super::writer::Writer;
use super::{Durability, Kind, Limits};
use crate::append::zeroes::ZEROES;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::space::DiskSpace;
use crate::directory::{LogDirectory, RECOVERY_POINTS};
use crate::disk;
use crate::disk::atomic_file;
use ring::MountedFileSystem;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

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

/// The journals of one log directory.
#[derive(Debug, Default)]
pub struct DirectoryJournals {
    /// Set if it may have journals.
    place: OnceLock<Place>,
    /// For each [`Kind`].
    pub(super) lives: [Life; 3],
    /// The files that mark opened logs as incomplete.
    losses: Mutex<Vec<PathBuf>>,
    /// The writes of logs that they have taken.
    pub entries: AtomicU64,
    /// The records in which they have written those.
    pub writes: AtomicU64,
    /// The writes that went to their segments for lack of room or memory.
    pub overflows: AtomicU64,
}

#[derive(Debug)]
struct Place {
    directory: PathBuf,
    disk: MountedFileSystem,
    marks: Arc<Marks>,
}

/// Decides which log directories may have journals. They are those that were opened of the node's `count`. To be called before
/// their logs are loaded.
pub fn configure(directories: &[&LogDirectory], count: usize, setting: Setting) {
    let opened = Vec::from_iter(directories.iter().map(|it| (it.path(), &it.health)));
    let marks = Arc::new(Marks::new(&opened, count));
    for it in directories {
        match is_on(it, setting) {
            Ok(true) => drop(it.health().journals.place.set(Place {
                directory: it.path().to_owned(),
                disk: it.disk(),
                marks: marks.clone(),
            })),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(%error, "a log directory gets no journal until the next start")
            }
        }
    }
}

fn is_on(directory: &LogDirectory, setting: Setting) -> io::Result<bool> {
    let (path, flag) = (directory.path(), directory.path().join(ON_BY_DEFAULT));
    if !disk::exists(&path.join(RECOVERY_POINTS))? && directory.partitions()?.is_empty() {
        atomic_file::replace(
            &flag,
            b"This directory has journals unless chiplog.journal=off is set.\n",
        )?;
    }
    if setting == Setting::Auto && !disk::exists(&flag)? {
        tracing::info!(
            directory = %path.display(),
            "the journal is off, since Kafka or an earlier release has used this directory. With chiplog.journal=on, \
             small batches of many partitions share one write or one sync, and large ones bypass the page cache"
        );
        return Ok(false);
    }
    Ok(setting != Setting::Off)
}

impl Writer {
    /// Creates a journal with its first record.
    pub(crate) fn create(
        health: &Arc<LogDirectoryHealth>,
        kind: Kind,
        limits: Limits,
    ) -> io::Result<Self> {
        let (own, id) = (&health.journals, JournalId(crate::random::u64()));
        own.require_free(2 * FREE_JOURNALS_MIN * limits.file_bytes())?;
        let created = fill(&own.path(id), id, kind, limits).and_then(|(file, end)| {
            atomic_file::sync_directory(own.directory())?;
            own.place().marks.add(own.directory(), id)?;
            let journal = Journal::new((id, end), kind, limits, health.clone());
            Self::new(journal, file)
        });
        // If that fails too, the next start removes it.
        created.inspect_err(|_| drop(own.remove(id)))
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

    /// The size of their files, the part of that which a replay would read, and the part whose batches may not be in their
    /// segments yet.
    pub fn size_used_and_pending_bytes(&self) -> [u64; 3] {
        let of_all = |n: usize| {
            self.lives
                .iter()
                .map(move |it| it.bytes[n].load(Ordering::Relaxed))
        };
        [0, 1, 2].map(|n| of_all(n).sum())
    }

    /// `None` if they are off.
    pub(crate) fn disk(&self) -> Option<MountedFileSystem> {
        Some(self.place.get()?.disk)
    }

    /// `None` if they are off.
    pub(super) fn marks(&self) -> Option<&Marks> {
        Some(&self.place.get()?.marks)
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.place().directory
    }

    pub(crate) fn path(&self, id: JournalId) -> PathBuf {
        self.directory().join(id.to_string())
    }

    /// Its markers must be gone.
    pub(super) fn remove(&self, id: JournalId) -> io::Result<()> {
        self.place().marks.remove(self.directory(), id)?;
        atomic_file::remove(&self.path(id))?;
        atomic_file::sync_directory(self.directory())
    }

    /// Fails if the journal's file was deleted or cut, or if the disk may soon lack the space for its pending bytes. Returns
    /// the number of its inode.
    pub(crate) fn check(&self, journal: &Journal) -> io::Result<u64> {
        let (found, bytes) = (
            disk::metadata(&self.path(journal.id))?,
            journal.limits.file_bytes(),
        );
        if found.len() < bytes {
            return Err(io::Error::other("its file was truncated"));
        }
        self.require_free(FREE_JOURNALS_MIN * bytes)?;
        Ok(found.ino())
    }

    fn place(&self) -> &Place {
        self.place.get().expect("journals are on")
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

/// Writes the whole file once, so that later writes change none of its metadata. Returns it with the position of its next record.
fn fill(
    path: &Path,
    id: JournalId,
    kind: Kind,
    limits: Limits,
) -> io::Result<(std::fs::File, u64)> {
    let (file, bytes, durability) = (disk::create(path)?, limits.file_bytes(), kind.durability());
    if kind == Kind::Large {
        // Its disk is busy, and would take many seconds. Only writeback changes the metadata of reserved blocks.
        disk::reserve(&file, 0..bytes)?;
        disk::set_length(&file, bytes)?;
    } else {
        write_zeroes(&file, bytes)?;
    }
    let header = Header {
        durability,
        file_bytes: bytes as u32,
        position: 0,
        checkpoint: 0,
    };
    disk::write_at(&file, &header.encode(id, std::iter::empty()), 0)?;
    disk::sync_all(&file)?;
    let file = match durability {
        Durability::Written => file,
        Durability::Synced => disk::open_for_synced_writes(path)?,
    };
    Ok((file, header.next(HEADER_BYTES)))
}

fn write_zeroes(file: &std::fs::File, bytes: u64) -> io::Result<()> {
    for at in (0..bytes).step_by(FILL_BYTES) {
        disk::write_copy_at(file, &ZEROES[..FILL_BYTES.min((bytes - at) as usize)], at)?;
        if at % FILL_SYNC_BYTES == 0 {
            disk::sync_data(file)?;
        }
    }
    Ok(())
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
