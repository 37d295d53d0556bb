//! Finds the journals and the markers that a replay needs. Blocking.

use super::contents::Contents;
use crate::directory::METADATA_TOPIC;
use crate::disk::atomic_file;
use crate::disk::error::if_valid;
use crate::journal::format::{JournalId, Marker};
use crate::verify::layout::{list, name_of, partitions_in};
use crate::{PartitionDirectoryKind, TopicPartition, disk};
use protocol::ids::Uuid;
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
    /// The journal had at least this position.
    reached: u64,
    pub(super) topic_id: Option<Uuid>,
}

impl JournalFile {
    pub(super) fn directory(&self) -> &Path {
        self.path.parent().expect("it was listed in a directory")
    }

    /// `marked` are its markers, which were read before. Only they can show that its last records are missing.
    pub(super) fn contents(&self, marked: &[&Marked]) -> io::Result<Contents> {
        let mut contents = Contents::read(&self.path, self.id)?;
        contents.is_damaged |= marked.iter().any(|it| contents.end < it.reached);
        Ok(contents)
    }

    pub(super) fn keep(&self) -> io::Result<()> {
        let kept = self.path.with_file_name(format!("{}{KEPT}", self.id));
        disk::rename(&self.path, &kept)
    }
}

impl Marked {
    pub(super) fn is_of(&self, journal: &JournalFile) -> bool {
        self.marker.journal == journal.id
    }

    pub(super) fn lacks_journal(&self, journals: &[JournalFile]) -> bool {
        !journals.iter().any(|it| self.is_of(it))
    }
}

/// Whether a log directory has journals that were not replayed.
pub(crate) fn has_journals(directory: &Path) -> io::Result<bool> {
    Ok(journals_in(directory)?.iter().any(|it| !it.is_kept))
}

/// Whether it has this journal, perhaps from an earlier replay.
pub(crate) fn has_journal(directory: &Path, id: JournalId) -> io::Result<bool> {
    Ok(journals_in(directory)?.iter().any(|it| it.id == id))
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
    let is_own = |id: JournalId| journals.iter().any(|own| own.id == id);
    let (mut marked, mut elsewhere) = (Vec::new(), Vec::new());
    for other in all.iter().filter(|it| *it != directory) {
        // What a directory that cannot be read may have is reported as gone.
        let found = journals_in(other).unwrap_or_default();
        let is_copy = found.iter().any(|it| is_own(it.id));
        if !is_copy {
            elsewhere.extend(found);
            let markers = marked_in(other).into_iter().flatten();
            marked.extend(markers.filter(|it| is_own(it.marker.journal)));
        }
    }
    // After the journals, because the replay of another directory removes its markers first.
    let here = marked_in(directory)?.into_iter();
    marked.extend(here.filter(|it| it.lacks_journal(&elsewhere)));
    Ok(marked)
}

/// The partitions that can have markers.
pub(super) fn logs_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut logs = partitions_in(directory)?;
    logs.retain(|it| {
        TopicPartition::from_directory_name(name_of(it)).is_some_and(|(partition, kind)| {
            kind == PartitionDirectoryKind::Current && &*partition.topic != METADATA_TOPIC
        })
    });
    Ok(logs)
}

fn marked_in(directory: &Path) -> io::Result<Vec<Marked>> {
    let mut marked = Vec::new();
    for directory in logs_in(directory)? {
        for marker in markers_in(&directory)? {
            let text = if_valid(atomic_file::read(&directory.join(marker.to_string())))?;
            let text = text.flatten().unwrap_or_default();
            marked.push(Marked {
                directory: directory.clone(),
                marker,
                reached: Marker::position_in(&text).unwrap_or(0),
                topic_id: Marker::topic_id_in(&text),
            });
        }
    }
    Ok(marked)
}
