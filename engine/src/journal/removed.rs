//! The list of the journals that a log directory had, and that were removed with complete segments. Blocking.
//!
//! A copy of the directory that is made over an earlier copy keeps that one's journals and markers. They look damaged,
//! or belong to segments that have changed since. Only this list shows that they are not needed.

use super::format::JournalId;
use crate::disk::atomic_file;
use std::io;
use std::path::Path;

pub(super) const FILE: &str = "chiplog.removed-journals";
const LISTED_MAX: usize = 1024;

/// Oldest first.
pub(super) fn read(directory: &Path) -> io::Result<Vec<JournalId>> {
    let bytes = atomic_file::read_bytes(&directory.join(FILE))?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().filter_map(JournalId::parse).collect())
}

/// Not synced: without the list, a replay at worst reports a loss that is none.
pub(super) fn add(directory: &Path, ids: &[JournalId]) -> io::Result<()> {
    let mut all = read(directory)?;
    all.extend(ids);
    let newest = &all[all.len().saturating_sub(LISTED_MAX)..];
    let text = String::from_iter(newest.iter().map(|id| format!("{id}\n")));
    atomic_file::replace_derived(&directory.join(FILE), text.as_bytes())
}
