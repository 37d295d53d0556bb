//! Converts API errors to the error code and message of a response.

use std::borrow::Cow;

use controller::ApiError;
use protocol::error::ErrorCode;

pub fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

pub fn code_of<T>(result: &Result<T, ApiError>) -> i16 {
    let code = result.as_ref().err().map(|rejection| rejection.code);
    code.unwrap_or(ErrorCode::None).code()
}

pub fn message_of<T>(result: Result<T, ApiError>) -> Option<Cow<'static, str>> {
    result.err()?.message.map(Cow::Owned)
}
