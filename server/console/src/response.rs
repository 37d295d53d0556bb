//! The bodies and the headers of responses.

use std::borrow::Cow;

use http::header::{self, HeaderName, HeaderValue};
use serde::Serialize;
use serde_json::{Value, json};

use crate::WebConsoleHttpResponse;
use crate::error::{WebConsoleApiError, WebConsoleApiErrorKind};

/// Only the embedded files can be code, and no text can become markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'";

const SECURITY_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub fn of_json(body: &impl Serialize) -> WebConsoleHttpResponse {
    let body = serde_json::to_vec(body).expect("bodies are objects whose keys are texts");
    let mut response = WebConsoleHttpResponse::new(Cow::Owned(body));
    set_header(&mut response, header::CONTENT_TYPE, "application/json");
    set_header(&mut response, header::CACHE_CONTROL, "no-store");
    response
}

pub fn of_error(error: &WebConsoleApiError) -> WebConsoleHttpResponse {
    let (status, code) = error.kind.status_and_code();
    let mut response = of_json(&json!({ "error": { "code": code, "message": error.message } }));
    *response.status_mut() = status;
    if let WebConsoleApiErrorKind::WrongMethod(allowed) = error.kind {
        set_header(&mut response, header::ALLOW, allowed);
    }
    response
}

pub fn with_security_headers(mut response: WebConsoleHttpResponse) -> WebConsoleHttpResponse {
    for (name, value) in SECURITY_HEADERS {
        set_header(&mut response, HeaderName::from_static(name), value);
    }
    response
}

pub fn set_header(response: &mut WebConsoleHttpResponse, name: HeaderName, value: &'static str) {
    let value = HeaderValue::from_static(value);
    response.headers_mut().insert(name, value);
}

/// A 64-bit number as text, or null. JavaScript's numbers are exact only up to 2^53.
pub fn long_as_text(number: impl Into<Option<i64>>) -> Value {
    number.into().map(|number| number.to_string()).into()
}
