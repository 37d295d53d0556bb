//! Converts API errors to the error code and message of a response.

use std::borrow::Cow;

use controller::ApiError;
use protocol::error::ErrorCode;

/// The error code of a result.
pub fn code_of<T>(result: &Result<T, ApiError>) -> i16 {
    let code = result.as_ref().err().map(|rejection| rejection.code);
    code.unwrap_or(ErrorCode::None).code()
}

/// The error message for the response.
pub fn message_of<T>(result: Result<T, ApiError>) -> Option<Cow<'static, str>> {
    result.err()?.message.map(Cow::Owned)
}
