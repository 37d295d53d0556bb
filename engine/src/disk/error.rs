//! Adds the failed operation and the path to I/O errors.
//!
//! The information is wrapped in an `io::Error` of the same kind, so that callers that check kinds
//! or error numbers ([`errno`]) need not know it. Invariant: the text names the path, so that
//! callers need not add it.

use rustix::io::Errno;
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};

/// A failed file system call.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct DiskError {
    /// The operation, as a verb.
    pub operation: &'static str,
    /// The file or directory.
    pub path: PathBuf,
    /// The system's error.
    pub source: io::Error,
}

impl DiskError {
    /// Adds the operation and a path to an error.
    pub(crate) fn at<E: Into<io::Error>>(
        operation: &'static str,
        path: &Path,
    ) -> impl FnOnce(E) -> io::Error {
        move |source| Self::wrap(operation, path.to_owned(), source.into())
    }

    /// Adds the operation and an open file's path to an error.
    pub(crate) fn of<E: Into<io::Error>>(
        operation: &'static str,
        file: impl AsFd,
    ) -> impl FnOnce(E) -> io::Error {
        move |source| Self::wrap(operation, path_of(file), source.into())
    }

    fn wrap(operation: &'static str, path: PathBuf, source: io::Error) -> io::Error {
        let kind = source.kind();
        let error = Self {
            operation,
            path,
            source,
        };
        io::Error::new(kind, error)
    }

    /// The operation and path of an error, if it came from this module.
    #[must_use]
    pub fn in_error(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// The system's error number, also of a wrapped error.
pub(crate) fn errno(error: &io::Error) -> Option<Errno> {
    let of_system = DiskError::in_error(error).map_or(error, |error| &error.source);
    Errno::from_io_error(of_system)
}

/// Whether the process or the system had no descriptor left.
pub(crate) fn lacks_descriptor(error: &io::Error) -> bool {
    matches!(errno(error), Some(Errno::MFILE | Errno::NFILE))
}

/// An error's text with the path, which is added only if missing.
pub(crate) fn naming<'a>(path: &'a Path, error: &'a io::Error) -> impl std::fmt::Display + 'a {
    let named = DiskError::in_error(error).is_some()
        || error.to_string().contains(&*path.to_string_lossy());
    let path = (!named).then(|| format!("{}: ", path.display()));
    format!("{}{error}", path.unwrap_or_default())
}

/// The path of an open file. Needs no descriptor, since none may be left.
pub(crate) fn path_of(file: impl AsFd) -> PathBuf {
    let link = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
    std::fs::read_link(link).unwrap_or_else(|_| "an open file".into())
}

/// The error for a file whose content is not as expected.
pub(crate) fn invalid_file(path: &Path, what: impl std::fmt::Display) -> io::Error {
    let text = format!("{}: {what}", path.display());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// `None` if the file or directory does not exist.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    unless(io::ErrorKind::NotFound, result)
}

/// `None` if the content of the file is damaged. A failed read stays an error.
pub(crate) fn if_valid<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    unless(io::ErrorKind::InvalidData, result)
}

fn unless<T>(kind: io::ErrorKind, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == kind => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_operation_and_path_and_keep_their_kind() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        let full = || io::Error::from(Errno::NOSPC);
        let file = std::fs::File::create(&path).unwrap();
        for error in [
            DiskError::at("write", &path)(full()),
            DiskError::of("write", &file)(full()),
        ] {
            let text = format!("cannot write {}: No space left on device", path.display());
            assert!(error.to_string().starts_with(&text), "{error}");
            assert_eq!(error.kind(), io::ErrorKind::StorageFull);
            assert_eq!(errno(&error), Some(Errno::NOSPC));
            assert_eq!(DiskError::in_error(&error).unwrap().path, path);
            let named = naming(directory.path(), &error).to_string();
            assert_eq!(named, error.to_string());
        }
        assert_eq!(errno(&full()), Some(Errno::NOSPC));
        let named = naming(&path, &full()).to_string();
        assert!(named.starts_with(&format!("{}: No space", path.display())));
    }
}
