//! The write path for each file system, with the measurements behind each choice.
//!
//! docs/log_directories.md has the command that compares the two paths in a node.

use crate::descriptor::SharedFd;
use crate::page_cache::page_bytes;
use rustix::fs::{FsWord, fstatfs, fstatvfs};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};

/// How a buffered write is issued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RingOrInlineWriteMode {
    /// An operation of the ring. Never blocks the thread: a worker of the kernel makes the write.
    Ring,
    /// `pwritev(2)` on the thread, without a kernel worker. The thread waits if the disk stalls. While the page cache is throttled, the
    /// thread uses the ring instead (see `write`).
    Inline,
}

/// The position, the length and the memory of a direct write are multiples of this.
pub const DIRECT_BLOCK_BYTES: usize = 4096;

const EXT4_MAGIC: FsWord = 0xEF53;
const XFS_MAGIC: FsWord = 0x5846_5342;
const TMPFS_MAGIC: FsWord = 0x0102_1994;
const OVERLAY_MAGIC: FsWord = 0x794c_7630;

static PREFERS_INLINE: AtomicBool = AtomicBool::new(false);

/// Lets files that this process opens from now on be written inline where that is cheaper, although
/// it may block.
pub fn prefer_inline_writes() {
    PREFERS_INLINE.store(true, Ordering::Relaxed);
}

/// How a file of one file system is accessed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileSystemIoStrategy {
    pub(crate) write_path: RingOrInlineWriteMode,
    /// Whether reads of cached pages wait for the lock that a write holds.
    pub(crate) reads_lock: bool,
    /// Whether appends into reserved blocks were measured (docs/benchmarks.md, "File systems"), and a truncation frees
    /// those that were not used. Direct appends were measured on the same ones.
    pub(crate) gains_by_reserving: bool,
    pub(crate) gains_by_direct_writes: bool,
}

/// The access to the file system that contains `descriptor`.
pub(crate) fn of(descriptor: &SharedFd) -> FileSystemIoStrategy {
    let (magic, block_bytes) = fstatfs(descriptor).map_or((0, 0), |it| (it.f_type, it.f_bsize));
    let (is_inline, gains_by_reserving) = match magic {
        // Inline writes are cheaper, but may block. RWF_NOWAIT is no remedy: ext4 rejects it, and XFS waits all the same
        // while it is frozen.
        //
        // ext4. 128 KiB appends at 50 MB/s over 6 files, inline against ring: 0.71 and 0.73 s/GB, p99.9 0.18
        // and 0.64 ms; 16 KiB: 1.8 and 2.6 s/GB.
        // XFS. The same: 0.51 and 0.76 s/GB, p99.9 0.11 and 0.35 ms; 16 KiB: 1.6 and 2.4 s/GB.
        EXT4_MAGIC | XFS_MAGIC => (PREFERS_INLINE.load(Ordering::Relaxed), true),
        // In memory, so writes do not block, and reserved blocks would only take memory.
        TMPFS_MAGIC => (true, false),
        // Not measured, so use the path that never blocks, and reserve nothing: btrfs keeps a whole reserved extent for as long as
        // a part of it has data, and overlays, FUSE and NFS hide which file system has the blocks.
        _ => (false, false),
    };
    // Otherwise a direct write would share a page or a block with a cached one.
    let are_pages_blocks =
        page_bytes() as usize == DIRECT_BLOCK_BYTES && block_bytes as usize == DIRECT_BLOCK_BYTES;
    FileSystemIoStrategy {
        write_path: match is_inline {
            true => RingOrInlineWriteMode::Inline,
            false => RingOrInlineWriteMode::Ring,
        },
        reads_lock: magic == XFS_MAGIC,
        gains_by_reserving,
        gains_by_direct_writes: gains_by_reserving && are_pages_blocks,
    }
}

/// The id of the overlay that contains the file, which differs from all numbers of devices.
pub(crate) fn overlay_id(file: &impl AsFd) -> Option<u64> {
    fstatfs(file).ok().filter(|it| it.f_type == OVERLAY_MAGIC)?;
    Some(fstatvfs(file).ok()?.f_fsid | 1 << 63)
}
