//! Errors of the benchmarks, and which of them Kafka's clients retry.

use std::io;

use client::ToolClientError;
use protocol::error::ErrorCode;
use protocol::wire::{DecodeError, EncodeError};
use security::connector::ClientSideAuthenticationError;

use crate::clock::Nanos;

/// The result of a step of a benchmark.
pub type Result<T, E = BenchError> = std::result::Result<T, E>;

/// The reason why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A call to the operating system failed.
    #[error("{doing}: {source}")]
    Io {
        /// The operation that failed, as the error message names it.
        doing: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The broker returned an error.
    #[error("{doing}: the broker answered {}", name_of(*code))]
    Rejected {
        /// The operation that failed, as the error message names it.
        doing: String,
        /// Kafka's error code.
        code: i16,
    },
    /// The response cannot be decoded.
    #[error("{doing}: {source}")]
    Decode {
        /// The operation that failed, as the error message names it.
        doing: String,
        /// The decoding error.
        source: DecodeError,
    },
    /// A request cannot be encoded in the selected version.
    #[error("{doing}: {source}")]
    Encode {
        /// The operation that failed, as the error message names it.
        doing: String,
        /// The encoding error.
        source: EncodeError,
    },
    /// The broker's response is incorrect.
    #[error("incorrect response: {0}")]
    Broken(String),
    /// The options are inconsistent, or the broker does not support them.
    #[error("{0}")]
    Unusable(String),
    /// No response was received in time.
    #[error("{doing}: no answer within {seconds:.1} s")]
    TimedOut {
        /// The operation that failed, as the error message names it.
        doing: String,
        /// How long the client waited, in seconds.
        seconds: f64,
    },
}

impl BenchError {
    /// The error of an operation that did not complete within `timeout`.
    pub fn timed_out(doing: impl Into<String>, timeout: Nanos) -> Self {
        let (doing, seconds) = (doing.into(), timeout.seconds());
        Self::TimedOut { doing, seconds }
    }

    /// The error of a call to the operating system.
    pub fn io(doing: String, source: io::Error) -> Self {
        Self::Io { doing, source }
    }

    /// Kafka's error code, if the broker returned a known one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } => ErrorCode::from_code(*code),
            _ => None,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Io { source, .. } => ClientSideAuthenticationError::of(source).is_none(),
            Self::TimedOut { .. } => true,
            _ => (self.code()).is_some_and(|code| ToolClientError::of(code).is_retriable()),
        }
    }

    /// Returns an error if the code is not 0.
    pub fn rejected(doing: impl FnOnce() -> String, code: i16) -> Result<()> {
        match code {
            0 => Ok(()),
            code => Err(Self::Rejected {
                doing: doing(),
                code,
            }),
        }
    }
}

/// Adds the operation to an error of the operating system.
pub trait IoErrorContextExt<T> {
    /// `doing` begins the message, such as "creating /tmp/data".
    fn context(self, doing: impl Into<String>) -> Result<T>;
}

impl<T, E: Into<io::Error>> IoErrorContextExt<T> for Result<T, E> {
    fn context(self, doing: impl Into<String>) -> Result<T> {
        let doing = doing.into();
        self.map_err(|source| BenchError::io(doing, source.into()))
    }
}

fn name_of(code: i16) -> String {
    match ErrorCode::from_code(code) {
        Some(known) => format!("{} ({code}: {})", known.name(), known.message()),
        None => format!("the unknown error code {code}"),
    }
}
