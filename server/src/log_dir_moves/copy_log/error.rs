//! The errors of a move between log directories.

use controller::ApiError;
use engine::append::AppendError;
use engine::{FutureLogCopyError, FutureLogSwapError};
use protocol::error::ErrorCode;
use protocol::ids::Offset;

/// Why a step of a move failed. The move is retried.
#[derive(Debug, thiserror::Error)]
pub(super) enum LogDirMoveError {
    #[error("the log cannot be read: {}", .0.name())]
    Source(ErrorCode),
    #[error(transparent)]
    Copy(#[from] FutureLogCopyError),
    #[error("the log has no records from offset {0} on")]
    Gap(Offset),
    #[error(transparent)]
    Exchange(#[from] FutureLogSwapError),
    #[error("its directory cannot be recorded in the metadata: {}", .0.code.name())]
    Metadata(ApiError),
}

impl From<std::io::Error> for LogDirMoveError {
    fn from(error: std::io::Error) -> LogDirMoveError {
        LogDirMoveError::Copy(error.into())
    }
}

impl From<AppendError> for LogDirMoveError {
    fn from(error: AppendError) -> LogDirMoveError {
        LogDirMoveError::Copy(error.into())
    }
}
