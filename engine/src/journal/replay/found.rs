//! Finds the journals and the markers that a replay needs. Blocking.

use crate::journal::format::{JournalId, Marker};
use crate::verify::layout::{list, name_of, partitions_in};
use crate::{PartitionDirectoryKind, TopicPartition, disk};
use std::io;
use std::path::{Path, PathBuf};

/// The suffix of a journal with batches that a replay could not copy.
const KEPT: &str = ".unreplayed";

#[derive(PartialEq, Eq)]
pub(super) struct JournalFile {
    pub(super) id: JournalId,
    pub(super) path: PathBuf,
    /// An earlier replay has left it. It is read only for a partition that has returned.
    pub(super) is_kept: bool,
}

/// A marker in its partition's directory.
pub(super) struct Marked {
    pub(super) directory: PathBuf,
    pub(super) marker: Marker,
}

impl JournalFile {
    pub(super) fn keep(&self) -> io::Result<()> {
        let kept = self.path.with_file_name(format!("{}{KEPT}", self.id));
        disk::rename(&self.path, &kept)
    }
}

impl Marked {
    pub(super) fn is_of(&self, journal: &JournalFile) -> bool {
        self.marker.journal == journal.id
    }
}

/// Whether a log directory has journals that were not replayed.
pub(crate) fn has_journals(directory: &Path) -> io::Result<bool> {
    Ok(journals_in(directory)?.iter().any(|it| !it.is_kept))
}

pub(super) fn journals_in(directory: &Path) -> io::Result<Vec<JournalFile>> {
    let journal = |path: PathBuf| {
        let kept = name_of(&path).strip_suffix(KEPT);
        let (id, is_kept) = (
            JournalId::parse(kept.unwrap_or(name_of(&path)))?,
            kept.is_some(),
        );
        Some(JournalFile { id, path, is_kept })
    };
    Ok(list(directory)?.into_iter().filter_map(journal).collect())
}

pub(crate) fn markers_in(partition: &Path) -> io::Result<Vec<Marker>> {
    let files = disk::list(partition)?.into_iter();
    Ok(files
        .filter_map(|it| Marker::parse(it.file_name().to_str()?))
        .collect())
}

/// The markers of a directory's `journals` in `all` directories, and its own markers whose journals are in none.
pub(super) fn marked_for(
    directory: &Path,
    journals: &[JournalFile],
    all: &[PathBuf],
) -> io::Result<Vec<Marked>> {
    let mut marked = marked_in(directory)?;
    let is_own = |it: &Marked| journals.iter().any(|own| it.is_of(own));
    for other in all.iter().filter(|it| *it != directory) {
        // What a directory that cannot be read may have is reported as gone.
        let elsewhere = journals_in(other).unwrap_or_default();
        let is_copy = elsewhere
            .iter()
            .any(|it| journals.iter().any(|own| own.id == it.id));
        if !is_copy {
            marked.retain(|it| !elsewhere.iter().any(|journal| it.is_of(journal)));
            marked.extend(marked_in(other).into_iter().flatten().filter(is_own));
        }
    }
    Ok(marked)
}

fn marked_in(directory: &Path) -> io::Result<Vec<Marked>> {
    let mut marked = Vec::new();
    for directory in partitions_in(directory)? {
        if let Some((_, PartitionDirectoryKind::Current)) =
            TopicPartition::from_directory_name(name_of(&directory))
        {
            for marker in markers_in(&directory)? {
                let directory = directory.clone();
                marked.push(Marked { directory, marker });
            }
        }
    }
    Ok(marked)
}
