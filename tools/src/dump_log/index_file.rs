//! Reads the entries of an index file. An incomplete entry at the end is ignored.

use std::path::Path;

use super::fatal_error::{DumpLogFatalError, DumpResult};

/// An index in memory.
pub struct DumpedIndexFile<const ENTRY_BYTES: usize> {
    bytes: Vec<u8>,
    /// The base offset, to which the offsets in entries are relative.
    pub base_offset: i64,
}

impl<const ENTRY_BYTES: usize> DumpedIndexFile<ENTRY_BYTES> {
    pub fn open(path: &Path) -> DumpResult<Self> {
        let base_offset = super::base_offset(path)?;
        let bytes = std::fs::read(path).map_err(|error| DumpLogFatalError::file(path, &error))?;
        Ok(Self { bytes, base_offset })
    }

    /// Returns the number of complete entries, including unused ones at the end.
    pub fn entries(&self) -> usize {
        self.bytes.len() / ENTRY_BYTES
    }

    /// Returns the size of the file in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether the file has only complete entries.
    pub fn has_complete_entries(&self) -> bool {
        self.bytes.len().is_multiple_of(ENTRY_BYTES)
    }

    pub fn entry(&self, at: usize) -> &[u8; ENTRY_BYTES] {
        let (entries, _) = self.bytes.as_chunks();
        &entries[at]
    }
}
