//! The step of a write that adds the entries in memory to the files of the indexes.
//!
//! Indexes grow by whole pages: when memory is short, a write to a part of a page would first read the device.

use crate::disk;
use crate::index::active::PendingIndexEntries;
use crate::index::entry::relative_to_search;
use crate::log::Log;
use crate::segment::file_name;
use crate::segment::file_name::SegmentFileKind::{OffsetIndex, TimeIndex};
use protocol::ids::Offset;
use std::fs::OpenOptions;
use std::io;
use std::path::Path;

/// Index entries that are written to the active segment's files.
#[derive(Debug)]
pub(crate) struct IndexWrites {
    pub(crate) base_offset: Offset,
    pub(crate) offsets: PendingIndexEntries,
    pub(crate) times: PendingIndexEntries,
}

impl IndexWrites {
    pub(super) fn due(log: &Log) -> Option<Box<Self>> {
        let active = &log.segments.active;
        if !active.offset_index.has_pending_page() {
            return None;
        }
        // An index must not point beyond its file, which may lack the batches that a journal has.
        let end = relative_to_search(log.end_of_file().1, active.base_offset);
        let offsets = (active.offset_index).pending_pages(|it| it.relative_offset < end);
        if offsets.bytes.is_empty() {
            return None;
        }
        let times = (active.time_index).pending_pages(|it| it.relative_offset < end);
        Some(Box::new(Self {
            base_offset: active.base_offset,
            offsets,
            times,
        }))
    }

    pub(super) fn store_blocking(self: Box<Self>, directory: &Path) -> io::Result<Box<Self>> {
        for (kind, pending) in [(OffsetIndex, &self.offsets), (TimeIndex, &self.times)] {
            if !pending.bytes.is_empty() {
                let path = file_name::path(directory, self.base_offset, kind);
                let file = disk::open(OpenOptions::new().write(true), &path)?;
                disk::write_at(&file, &pending.bytes, pending.position)?;
            }
        }
        Ok(self)
    }
}
