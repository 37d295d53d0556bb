//! Why a log or a log directory cannot be opened.

use std::io;
use std::path::{Path, PathBuf};

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum LogOpenError {
    /// A file could not be read or written.
    #[error("{}", crate::disk::error::naming(path, source))]
    Io {
        /// Path of the file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The partition already has a log.
    #[error("{}: already exists", path.display())]
    Exists {
        /// The existing directory of the partition.
        path: PathBuf,
    },
}

impl LogOpenError {
    /// Adds a path to an I/O error.
    pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}
