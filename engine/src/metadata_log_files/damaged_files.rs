//! Keeps the damaged files of a broker's copy of the metadata log as `<name>.damaged`, which neither chiplog nor Kafka
//! reads. An earlier file of that name is replaced. Blocking.

use crate::open::leftover_files;
use std::io;
use std::path::{Path, PathBuf};

use protocol::ids::Offset;

use super::quorum_state;
use super::snapshot::{self, MetadataSnapshotId};
use crate::disk;

const COPY_CHUNK_BYTES: usize = 1 << 20;

/// Renames `quorum-state`, and returns its new path.
pub fn set_quorum_state_aside(directory: &Path) -> io::Result<PathBuf> {
    set_aside(&directory.join(quorum_state::FILE))
}

/// Renames a snapshot, and returns its new path.
pub fn set_snapshot_aside(directory: &Path, id: MetadataSnapshotId) -> io::Result<PathBuf> {
    set_aside(&id.path(directory, snapshot::SUFFIX))
}

/// Copies the segment that has the offset `from`, and the later ones.
pub fn copy_segments(directory: &Path, from: Offset) -> io::Result<()> {
    let segments = leftover_files::segments(directory)?;
    let later = segments.partition_point(|(base, _)| *base <= from);
    for (_, path) in segments.iter().skip(later.saturating_sub(1)) {
        let to = damaged_path(path);
        if let Err(error) = copy(path, &to) {
            // A part of it would take the space that the log needs.
            let _ = disk::remove_file(&to);
            return Err(error);
        }
    }
    Ok(())
}

pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (disk::open_to_read(from)?, disk::create(to)?);
    let (mut chunk, mut position) = (vec![0; COPY_CHUNK_BYTES], 0);
    loop {
        let bytes = disk::read_at(&from, &mut chunk, position)?;
        if bytes == 0 {
            return Ok(());
        }
        disk::write_at(&to, &chunk[..bytes], position)?;
        position += bytes as u64;
    }
}

fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let to = damaged_path(path);
    disk::rename(path, &to).map(|()| to)
}

fn damaged_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".damaged");
    name.into()
}
