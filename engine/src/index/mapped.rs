//! The file of a finished index, or the finished part of the active one, mapped into memory on
//! first use.
//!
//! Mapping opens the file and reads its pages, which may block: only for start-up and
//! `ring::offload`. Look-ups on a shard check that the pages are still in memory. If a page cannot be
//! read or the file was truncated, the look-up returns an error and the file is mapped again.
//!
//! Invariant: an index file is never truncated or overwritten within a mapped range; changed
//! content is written to a new file and renamed.

use crate::disk;
use crate::disk::error::DiskError;
use crate::index::entry::{IndexEntry, boundary_before, is_valid};
use protocol::ids::Position;
use ring::MappedFile;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// The first `bytes` of an index file.
#[derive(Debug)]
pub(crate) struct MappedIndex {
    /// Changes only when the index is rebuilt.
    bytes: AtomicUsize,
    content: Mutex<Option<Arc<MappedOrRebuiltIndexBytes>>>,
}

/// The mapped entries; valid as long as this value exists.
#[derive(Clone, Debug)]
pub(crate) struct MappedIndexEntries(Option<Arc<MappedOrRebuiltIndexBytes>>);

#[derive(Debug)]
enum MappedOrRebuiltIndexBytes {
    Mapped(MappedFile),
    /// Rebuilt from the segment because the file was damaged.
    Rebuilt(Vec<u8>),
}

impl MappedIndex {
    /// A map of a file's first `bytes`, which is not opened yet.
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            bytes: AtomicUsize::new(bytes),
            content: Mutex::new(None),
        }
    }

    /// Length of the mapped part.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The entries, if they are mapped and readable.
    pub(crate) fn entries(&self) -> Option<MappedIndexEntries> {
        if self.bytes() == 0 {
            return Some(MappedIndexEntries(None));
        }
        let content = self.content.lock().expect("lock poisoned");
        let content = content.clone().filter(|content| !content.is_broken())?;
        Some(MappedIndexEntries(Some(content)))
    }

    /// Like [`MappedIndex::entries`], if reading them does not wait for the disk.
    pub(crate) fn loaded_entries(&self) -> Option<MappedIndexEntries> {
        self.entries().filter(|entries| match entries.0.as_deref() {
            Some(MappedOrRebuiltIndexBytes::Mapped(map)) => map.is_loaded(),
            Some(MappedOrRebuiltIndexBytes::Rebuilt(_)) | None => true,
        })
    }

    /// Loads evicted pages of the map. Blocking. If that fails, the file must be mapped again.
    pub(crate) fn load(&self) {
        if let Some(MappedIndexEntries(Some(content))) = self.entries()
            && let MappedOrRebuiltIndexBytes::Mapped(map) = &*content
        {
            let _ = map.load();
        }
    }

    /// The last batch start at or before `position` in an offset index, if it is in memory.
    pub(crate) fn boundary_before(&self, position: Position) -> Option<Position> {
        let known = self
            .loaded_entries()?
            .read(|entries| boundary_before(entries, position));
        known.ok().flatten()
    }

    /// Drops the map. Existing [`MappedIndexEntries`] stay valid.
    pub(crate) fn unmap(&self) {
        self.replace(None);
    }

    /// Maps the file and checks it. `None` if it is not a valid index of that length.
    pub(crate) fn map<E: IndexEntry>(&self, path: &Path) -> io::Result<Option<MappedIndexEntries>> {
        if let Some(entries) = self.entries() {
            return Ok(Some(entries));
        }
        self.map_file::<E>(&disk::open_to_read(path)?)
    }

    /// Like [`MappedIndex::map`], for an open file.
    pub(crate) fn map_file<E: IndexEntry>(
        &self,
        file: &File,
    ) -> io::Result<Option<MappedIndexEntries>> {
        let bytes = self.bytes();
        if disk::length(file)? < bytes as u64 {
            return Ok(None);
        }
        let map = disk::map(file, bytes)?;
        let is_valid = map
            .read(is_valid::<E>)
            .map_err(DiskError::of("read", file))?;
        Ok(is_valid.then(|| self.set(MappedOrRebuiltIndexBytes::Mapped(map))))
    }

    /// Sets entries rebuilt from the segment, which replace a damaged file.
    pub(crate) fn set_rebuilt(&self, entries: Vec<u8>) -> MappedIndexEntries {
        self.bytes.store(entries.len(), Ordering::Relaxed);
        self.set(MappedOrRebuiltIndexBytes::Rebuilt(entries))
    }

    fn set(&self, content: MappedOrRebuiltIndexBytes) -> MappedIndexEntries {
        let content = Arc::new(content);
        self.replace(Some(content.clone()));
        MappedIndexEntries(Some(content))
    }

    /// Unmapping may block, so the old content is dropped after the lock is released.
    fn replace(&self, new: Option<Arc<MappedOrRebuiltIndexBytes>>) {
        let old = std::mem::replace(&mut *self.content.lock().expect("lock poisoned"), new);
        drop(old);
    }
}

impl MappedIndexEntries {
    /// Returns the result of `inspect`; an error if a page of the file could not be read.
    pub(crate) fn read<T>(&self, inspect: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
        match self.0.as_deref() {
            None => Ok(inspect(&[])),
            Some(MappedOrRebuiltIndexBytes::Mapped(map)) => map.read(inspect),
            Some(MappedOrRebuiltIndexBytes::Rebuilt(entries)) => Ok(inspect(entries)),
        }
    }
}

impl MappedOrRebuiltIndexBytes {
    fn is_broken(&self) -> bool {
        matches!(self, Self::Mapped(map) if map.is_broken())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::index::entry::{OffsetIndexEntry, floor_position};

    fn bytes_of(entries: &MappedIndexEntries) -> Vec<u8> {
        entries.read(<[u8]>::to_vec).unwrap()
    }

    #[test]
    fn a_file_is_mapped_on_first_use() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("i");
        let mut content = Vec::new();
        OffsetIndexEntry {
            relative_offset: 9,
            position: Position(70),
        }
        .encode(&mut content);
        std::fs::write(&path, &content).unwrap();
        let index = MappedIndex::new(8);
        assert!(index.entries().is_none());
        let entries = index.map::<OffsetIndexEntry>(&path).unwrap().unwrap();
        let found = entries.read(|entries| floor_position(entries, 9));
        assert_eq!(found.unwrap(), Position(70));
        std::fs::remove_file(&path).unwrap();
        assert_eq!(bytes_of(&index.entries().unwrap()), content);
        index.unmap();
        assert_eq!(bytes_of(&entries), content, "existing entries stay valid");
        assert!(index.entries().is_none());
        std::fs::write(&path, &content).unwrap();
        assert!(index.map::<OffsetIndexEntry>(&path).unwrap().is_some());
    }

    #[test]
    fn short_and_damaged_files_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("i");
        assert!(bytes_of(&MappedIndex::new(0).entries().unwrap()).is_empty());
        assert!(MappedIndex::new(8).map::<OffsetIndexEntry>(&path).is_err());
        std::fs::write(&path, [0; 8]).unwrap();
        assert!(
            MappedIndex::new(16)
                .map::<OffsetIndexEntry>(&path)
                .unwrap()
                .is_none()
        );
        std::fs::write(&path, [0; 16]).unwrap();
        assert!(
            MappedIndex::new(16)
                .map::<OffsetIndexEntry>(&path)
                .unwrap()
                .is_none()
        );
    }
}
