//! Reports the state of log directories by path.

use std::io;
use std::path::{Path, PathBuf};

use engine::DiskSpace;
use protocol::ids::Uuid;

use super::LogDirectories;

/// The state of a directory in `log.dirs`.
pub struct LogDirDescription {
    /// The absolute path.
    pub path: PathBuf,
    /// The id and the space for records; `None` if the directory is unusable.
    pub usable: Option<(Uuid, DiskSpace)>,
}

/// The state of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDirStatus {
    /// It is not a log directory of this node.
    Unknown,
    /// It is an unusable log directory.
    Failed,
    /// It is the log directory with this id.
    Usable(Uuid),
}

impl LogDirectories {
    /// Returns the state of an absolute path, as in DescribeLogDirs; `configured` has all
    /// directories of the node. No disk access.
    pub fn path_state(&self, configured: &[PathBuf], path: &Path) -> LogDirStatus {
        let is_it = |one: &Path| std::path::absolute(one).is_ok_and(|one| one == path);
        let mut for_partitions = self.all[..self.for_partitions].iter();
        match for_partitions.position(|directory| is_it(directory.path())) {
            Some(n) if self.is_usable(n) => LogDirStatus::Usable(self.ids[n]),
            Some(_) => LogDirStatus::Failed,
            None if configured.iter().any(|one| is_it(one)) => LogDirStatus::Failed,
            None => LogDirStatus::Unknown,
        }
    }

    /// The index of the directory with this configured path, unless it is offline. No disk access.
    pub fn usable_at(&self, path: &Path) -> Option<usize> {
        let at = self.all.iter().position(|it| it.path() == path);
        at.filter(|n| self.is_usable(*n))
    }

    /// The space on the file system of the directory with this index.
    pub fn disk_space_at(&self, n: usize) -> io::Result<DiskSpace> {
        self.all[n].disk_space()
    }

    /// The number of the file system of a usable directory.
    pub fn device_of(&self, directory: Uuid) -> Option<u64> {
        self.all[self.index_of(directory)?].device().ok()
    }

    /// Returns the state of the configured directories.
    pub fn states(&self, paths: &[PathBuf]) -> Vec<LogDirDescription> {
        let state = |path: &PathBuf| {
            let usable = self
                .usable_at(path)
                .and_then(|n| match self.all[n].space_for_records() {
                    Ok(space) => Some((self.ids[n], space)),
                    Err(error) => {
                        tracing::warn!(
                            directory = %path.display(),
                            %error,
                            "could not read the disk space of a log directory"
                        );
                        None
                    }
                });
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            LogDirDescription { path, usable }
        };
        paths.iter().map(state).collect()
    }
}
