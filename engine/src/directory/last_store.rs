//! The file `chiplog.store`: where the owner of a log directory last copied a segment to. Kafka ignores it.
//!
//! Blocking.

use std::io;

use crate::directory::LogDirectory;
use crate::disk::atomic_file;

const FILE: &str = "chiplog.store";

impl LogDirectory {
    /// Whether the file can be read and names this location.
    pub fn has_store(&self, location: &str) -> bool {
        let text = atomic_file::read(&self.path().join(FILE));
        matches!(text, Ok(Some(text)) if text.trim_end() == location)
    }

    /// Replaces the file, durably.
    pub fn write_store(&self, location: &str) -> io::Result<()> {
        atomic_file::replace(&self.path().join(FILE), format!("{location}\n").as_bytes())
    }
}
