//! Text files in which a node notes something for its next start. Kafka ignores them.
//!
//! `chiplog.store` has where the owner of the directory last copied a segment to. The first line of the others is their own birth
//! time, which no copy of the file keeps. Blocking.

use std::io;

use crate::directory::LogDirectory;
use crate::directory::run_checkpoint::{birth_time_ns, is_copy};
use crate::disk::atomic_file;

const STORE: &str = "chiplog.store";
const BIRTH_TIME: &str = "birth.time.ns=";

/// A file as a start finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// What was written.
    pub text: String,
    /// Whether it is a copy of the file that was written, as in a backup.
    pub is_copy: bool,
}

impl LogDirectory {
    /// Whether `chiplog.store` can be read and names this location.
    pub fn has_store(&self, location: &str) -> bool {
        let text = atomic_file::read(&self.path().join(STORE));
        matches!(text, Ok(Some(text)) if text.trim_end() == location)
    }

    /// Replaces that file, durably.
    pub fn write_store(&self, location: &str) -> io::Result<()> {
        atomic_file::replace(&self.path().join(STORE), format!("{location}\n").as_bytes())
    }

    /// Reads the file with this name; `None` if it does not exist.
    pub fn read_note(&self, name: &str) -> io::Result<Option<Note>> {
        let path = self.path().join(name);
        let Some(content) = atomic_file::read(&path)? else {
            return Ok(None);
        };
        let (first, text) = content.split_once('\n').unwrap_or_default();
        let written = first.strip_prefix(BIRTH_TIME);
        Ok(Some(Note {
            text: text.to_owned(),
            is_copy: is_copy(&path, written.and_then(|it| it.parse().ok()))?,
        }))
    }

    /// Replaces the file with this name, durably.
    pub fn write_note(&self, name: &str, text: &str) -> io::Result<()> {
        atomic_file::replace_with(&self.path().join(name), |new_file| {
            let birth = birth_time_ns(new_file)?.map(|it| it.to_string());
            Ok(format!("{BIRTH_TIME}{}\n{text}", birth.unwrap_or_default()))
        })
    }
}
