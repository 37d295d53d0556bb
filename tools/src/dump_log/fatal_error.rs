//! Errors for which Kafka's tool ends with an exception. They are printed like the first line of
//! the exception, without the stack trace.

use std::fmt;
use std::io;
use std::path::Path;

pub type DumpResult<T = ()> = Result<T, DumpLogFatalError>;

/// An error that ends the tool.
#[derive(Debug, PartialEq, Eq)]
pub struct DumpLogFatalError {
    class: &'static str,
    message: Option<String>,
    /// Whether the reader of the output has closed it, as `head` does.
    pub is_broken_pipe: bool,
}

impl DumpLogFatalError {
    /// Creates an error with the class and message of an exception.
    pub fn new(class: &'static str, message: impl ToString) -> Self {
        Self {
            message: Some(message.to_string()),
            ..Self::bare(class)
        }
    }

    /// Creates an error without a message.
    pub fn bare(class: &'static str) -> Self {
        Self {
            class,
            message: None,
            is_broken_pipe: false,
        }
    }

    /// Creates the error for a file that cannot be opened or read.
    pub fn file(path: &Path, error: &io::Error) -> Self {
        let path = path.display();
        let class = match error.kind() {
            io::ErrorKind::NotFound => "java.nio.file.NoSuchFileException",
            io::ErrorKind::PermissionDenied => "java.nio.file.AccessDeniedException",
            _ => return Self::new("java.io.IOException", format!("{path}: {error}")),
        };
        Self::new(class, path)
    }

    /// Creates the error for records that do not match their batch.
    pub fn invalid_record(message: impl ToString) -> Self {
        Self::new("org.apache.kafka.common.InvalidRecordException", message)
    }

    /// Creates the error for a malformed batch.
    pub fn corrupt_record(message: impl ToString) -> Self {
        let class = "org.apache.kafka.common.errors.CorruptRecordException";
        Self::new(class, message)
    }

    pub fn corrupt_index(message: String) -> Self {
        let class = "org.apache.kafka.storage.internals.log.CorruptIndexException";
        Self::new(class, message)
    }

    pub fn illegal_argument(message: String) -> Self {
        Self::new("java.lang.IllegalArgumentException", message)
    }

    pub fn runtime(message: impl ToString) -> Self {
        Self::new("java.lang.RuntimeException", message)
    }

    pub fn buffer_underflow() -> Self {
        Self::bare("java.nio.BufferUnderflowException")
    }

    /// Returns the class and the message.
    pub fn cause(&self) -> String {
        match &self.message {
            Some(message) => format!("{}: {message}", self.class),
            None => self.class.to_owned(),
        }
    }
}

impl fmt::Display for DumpLogFatalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Exception in thread \"main\" {}", self.cause())
    }
}

impl From<io::Error> for DumpLogFatalError {
    /// Creates the error for a failed write to standard output.
    fn from(error: io::Error) -> Self {
        Self {
            is_broken_pipe: error.kind() == io::ErrorKind::BrokenPipe,
            ..Self::new("java.io.IOException", error)
        }
    }
}
