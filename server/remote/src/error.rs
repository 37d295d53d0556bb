//! Why an operation on the store has failed.

use std::fmt::Display;

const MESSAGE_CHARS_MAX: usize = 1500;

/// The result of an operation on the store.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// One printable line that names the store, the object and the cause. It has no credentials.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// What the caller can conclude.
    pub kind: ErrorKind,
    message: String,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store works, and has no such object.
    Missing,
    /// The object's content cannot be used.
    Damaged,
    /// The store cannot be reached, or refuses. Nothing is known about the object.
    Unavailable,
    /// Too many reads are waiting, or one has waited too long for memory or for the quota.
    Busy,
    /// A local file is damaged, or cannot be read or written.
    Local,
}

impl ErrorKind {
    pub(crate) fn because(self, cause: impl Display) -> Error {
        let printable = |char: char| if char.is_control() { ' ' } else { char };
        let cause = cause.to_string();
        Error {
            kind: self,
            message: cause
                .chars()
                .take(MESSAGE_CHARS_MAX)
                .map(printable)
                .collect(),
        }
    }
}
