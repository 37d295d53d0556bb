//! Copies the files that were set aside into the copy of a log in another log directory.
//!
//! The exchange of the two logs does that while writers wait, so a move runs it once before.

use super::{DIRECTORY, keep, list};
use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::disk::error::if_found;
use crate::log::Log;
use crate::verify::layout::name_of;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The directories of a log and of its copy.
#[derive(Debug)]
#[must_use = "the files must be copied"]
pub struct PlannedMove {
    log: Arc<Path>,
    copy: Arc<Path>,
}

impl Log {
    /// Plans to give `copy` the records that this log has set aside.
    pub fn move_set_aside(&self, copy: &Log) -> PlannedMove {
        PlannedMove {
            log: self.directory.clone(),
            copy: copy.directory.clone(),
        }
    }
}

impl PlannedMove {
    /// Copies the files that the copy lacks, durably.
    pub fn run_blocking(&self) -> io::Result<()> {
        let (files, directory) = (list(&self.log.join(DIRECTORY))?, self.copy.join(DIRECTORY));
        if files.is_empty() {
            return Ok(());
        }
        disk::make_directories(&directory)?;
        for file in files {
            let to = directory.join(name_of(&file.path));
            if !disk::exists(&to)?
                && let Some(from) = if_found(disk::open_to_read(&file.path))?
            {
                keep::copy(&from, 0..file.bytes, &to)?;
            }
        }
        sync_directory(&directory)?;
        sync_directory(&self.copy)
    }
}
