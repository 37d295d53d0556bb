//! Leaves a voter with an empty metadata log, which it fetches again. Blocking.

use crate::directory::preview::metadata_log;
use crate::disk::error::if_valid;
use std::io;
use std::path::{Path, PathBuf};

use super::voter_checkpoint::KraftVoterCheckpoint;
use crate::directory::{CHECKPOINTS, METADATA_TOPIC, checkpoint};
use crate::disk;
use crate::disk::atomic_file::sync_directory;

/// Creates the directory of a log that is gone.
pub fn replace_missing(log_dir: &Path) -> io::Result<()> {
    let directory = metadata_log(log_dir);
    remove_checkpoints(log_dir)?;
    disk::make_directory(&directory)?;
    KraftVoterCheckpoint::Lost.write(&directory)?;
    sync_directory(log_dir)
}

/// Moves the log's files into a subdirectory, and returns that. After a crash the node does not start until this is repeated.
pub fn move_aside(log_dir: &Path, now_ms: i64) -> io::Result<PathBuf> {
    let directory = metadata_log(log_dir);
    KraftVoterCheckpoint::Superseded.write(&directory)?;
    let kept = directory.join(format!("discarded-{now_ms}"));
    disk::make_directory(&kept)?;
    for entry in disk::list(&directory)? {
        if entry.path() != KraftVoterCheckpoint::path(&directory)
            && !disk::is_directory(&entry.path())?
        {
            disk::rename(&entry.path(), &kept.join(entry.file_name()))?;
        }
    }
    sync_directory(&kept)?;
    sync_directory(&directory)?;
    remove_checkpoints(log_dir)?;
    KraftVoterCheckpoint::Lost.write(&directory)?;
    Ok(kept)
}

/// By them the empty log would look damaged, or begin where the old one did.
fn remove_checkpoints(log_dir: &Path) -> io::Result<()> {
    for file in CHECKPOINTS.map(|name| log_dir.join(name)) {
        if let Some(mut offsets) = if_valid(checkpoint::read_offsets(&file))? {
            offsets.retain(|partition, _| &*partition.topic != METADATA_TOPIC);
            checkpoint::write_offsets(&file, &Vec::from_iter(offsets))?;
        }
    }
    Ok(())
}
