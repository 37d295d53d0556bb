//! The reserve of each file system: the blocks of a file without a name, which other programs cannot take either.
//!
//! A disk is full when little else is free, or a call has lacked space. It then takes no records. Half of the reserve is
//! released for groups and transactions, and the rest in steps, to blocking calls that fail without it. Among those are the
//! writes without which no space can be freed.

use super::Priority;
use crate::directory::space::DiskSpace;
use crate::disk;
use crate::disk::error::errno;
use ring::MountedFileSystem;
use ring::file::File;
use rustix::io::Errno;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

const STEP_BYTES: u64 = 128 << 10;

static RESERVES: Mutex<Vec<Arc<Reserve>>> = Mutex::new(Vec::new());
/// Lets appends go without the lock while no disk is full.
static IS_ANY_FULL: AtomicBool = AtomicBool::new(false);

struct Reserve {
    disk: MountedFileSystem,
    is_full: AtomicBool,
    /// The free space with the reserved blocks, in eighths of the whole reserve.
    free_eighths: AtomicU64,
    /// Locked during blocking calls.
    blocks: Mutex<Blocks>,
}

#[derive(Default)]
pub(crate) struct Blocks {
    file: Option<File>,
    bytes: u64,
    whole_bytes: u64,
}

/// Adapts the reserve of a log directory's `disk` to its free space, and returns whether it is full. To be called
/// periodically. Blocking.
pub fn check(disk: MountedFileSystem, directory: &Path) -> io::Result<bool> {
    let reserve = find_or_add(disk);
    let mut blocks = reserve.blocks.lock().expect("lock poisoned");
    let space = DiskSpace::of(directory)?;
    let whole = (space.total_bytes / 64)
        .clamp(4 << 20, 64 << 20)
        .min(space.total_bytes / 8);
    blocks.whole_bytes = whole;
    let free = space.usable_bytes.saturating_add(blocks.bytes);
    let needed = if reserve.is_full.load(Ordering::Relaxed) {
        2 * whole
    } else {
        whole + whole / 2
    };
    let kept = if free < needed {
        (free / 2).max(blocks.bytes).min(whole / 2)
    } else {
        whole
    };
    blocks.create_in(directory);
    // Not every file system can reserve blocks, and a quota does not show in the free space.
    let is_full = blocks.resize(kept).is_err_and(|it| is_lacking(&it)) || free < needed;
    reserve.set_free(free, whole);
    reserve.set_full(is_full);
    Ok(is_full)
}

pub(crate) fn is_full(disk: MountedFileSystem) -> bool {
    IS_ANY_FULL.load(Ordering::Relaxed)
        && find(disk).is_some_and(|it| it.is_full.load(Ordering::Relaxed))
}

/// Fails if a write of this priority may take no more space.
pub(crate) fn require(disk: MountedFileSystem, priority: Priority) -> io::Result<()> {
    let has_less_than =
        |eighths| find(disk).is_some_and(|it| it.free_eighths.load(Ordering::Relaxed) < eighths);
    let is_refused = is_full(disk)
        && match priority {
            Priority::Records => true,
            Priority::Coordinator => has_less_than(5),
            Priority::TransactionEnd => has_less_than(3),
            Priority::RemoteMetadata | Priority::Metadata => false,
        };
    match is_refused {
        true => Err(Errno::NOSPC.into()),
        false => Ok(()),
    }
}

pub(crate) fn is_lacking(error: &io::Error) -> bool {
    matches!(errno(error), Some(Errno::NOSPC | Errno::DQUOT))
}

/// A write of batches has failed.
pub(crate) fn on_error(disk: MountedFileSystem, error: &io::Error) {
    if let Some(reserve) = find(disk).filter(|_| is_lacking(error)) {
        reserve.set_full(true);
    }
}

/// Returns whether blocks were freed for a call on `path`. The last quarter is only for metadata.
pub(super) fn release_some(path: &Path, priority: Priority) -> bool {
    let Some(reserve) = find(MountedFileSystem::holding(path)) else {
        return false;
    };
    reserve.set_full(true);
    let mut blocks = reserve.blocks.lock().expect("lock poisoned");
    reserve.set_free(blocks.bytes, blocks.whole_bytes);
    let kept_min = if priority == Priority::Metadata {
        0
    } else {
        blocks.whole_bytes / 4
    };
    let kept = blocks.bytes.saturating_sub(STEP_BYTES);
    blocks.bytes > kept_min && blocks.resize(kept).is_ok()
}

fn find(disk: MountedFileSystem) -> Option<Arc<Reserve>> {
    let all = RESERVES.lock().expect("lock poisoned");
    all.iter().find(|it| it.disk == disk).cloned()
}

fn find_or_add(disk: MountedFileSystem) -> Arc<Reserve> {
    let mut all = RESERVES.lock().expect("lock poisoned");
    if let Some(known) = all.iter().find(|it| it.disk == disk) {
        return known.clone();
    }
    let reserve = Reserve {
        disk,
        is_full: AtomicBool::new(false),
        free_eighths: AtomicU64::new(u64::MAX),
        blocks: Mutex::default(),
    };
    all.push_mut(Arc::new(reserve)).clone()
}

impl Reserve {
    fn set_free(&self, bytes: u64, whole_bytes: u64) {
        let eighths = bytes / (whole_bytes / 8).max(1);
        self.free_eighths.store(eighths, Ordering::Relaxed);
    }

    fn set_full(&self, is_full: bool) {
        let all = RESERVES.lock().expect("lock poisoned");
        self.is_full.store(is_full, Ordering::Relaxed);
        IS_ANY_FULL.store(
            all.iter().any(|it| it.is_full.load(Ordering::Relaxed)),
            Ordering::Relaxed,
        );
    }
}

impl Blocks {
    pub(crate) fn create_in(&mut self, directory: &Path) {
        if self.file.is_none() {
            self.file = disk::create_unnamed(directory).ok().map(File::from_std);
        }
    }

    pub(crate) fn resize(&mut self, bytes: u64) -> io::Result<()> {
        let Some(file) = self.file.as_ref().filter(|_| bytes != self.bytes) else {
            return Ok(());
        };
        let reserved = match bytes > self.bytes {
            true => disk::reserve(file, self.bytes..bytes),
            false => Ok(()),
        };
        // A reservation that fails may have taken some blocks.
        let kept = if reserved.is_ok() { bytes } else { self.bytes };
        disk::set_length(file, kept)?;
        self.bytes = kept;
        reserved
    }
}
