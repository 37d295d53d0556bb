//! Converts the engine's errors into responses. Adds the message and the record errors to the error
//! code, which the engine defines.

use std::io;

use engine::append::AppendError;
use protocol::error::ErrorCode;

use crate::partition::{AppendErrorDetails, AppendOutcome};

/// The outcome of an append that was rejected or failed.
pub fn of_append(error: &AppendError) -> AppendOutcome {
    let message = match error {
        AppendError::InvalidRecord(_)
        | AppendError::InvalidRecords { .. }
        | AppendError::InvalidTimestamps { .. } => Some(error.to_string()),
        _ => None,
    };
    let details = AppendErrorDetails {
        message,
        record_errors: error.record_errors().to_vec(),
    };
    let has_details = details != AppendErrorDetails::default();
    AppendOutcome {
        details: has_details.then(|| Box::new(details)),
        ..AppendOutcome::rejected(error.code())
    }
}

/// The error code of a read that failed. Logs the error, which names the file.
pub fn of_io(error: &io::Error) -> ErrorCode {
    tracing::error!(%error, "could not read a log segment");
    ErrorCode::KafkaStorageError
}
