//! Serves the files of `assets/`, which `build.rs` lists.

use std::borrow::Cow;

use http::{Method, StatusCode, header};

use crate::error::{WebConsoleApiErrorKind, WebConsoleApiResult};
use crate::response::set_header;
use crate::{WebConsoleHttpRequest, WebConsoleHttpResponse};

struct EmbeddedWebConsoleAsset {
    /// Below `assets/`.
    path: &'static str,
    content_type: &'static str,
    etag: &'static str,
    bytes: &'static [u8],
}

static FILES: &[EmbeddedWebConsoleAsset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

pub fn respond(request: &WebConsoleHttpRequest) -> WebConsoleApiResult<WebConsoleHttpResponse> {
    let path = match request.uri().path() {
        "/" => Some("index.html"),
        path => path.strip_prefix("/assets/"),
    };
    let Some(file) = FILES.iter().find(|file| Some(file.path) == path) else {
        let text = "There is no such page. This port serves /, /metrics, /livez, /readyz, /tiering, /in-sync and \
                    /safe-to-stop.";
        return Err(WebConsoleApiErrorKind::NotFound.because(text));
    };
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return Err(WebConsoleApiErrorKind::WrongMethod("GET, HEAD").because("Use GET."));
    }
    let known = request.headers().get(header::IF_NONE_MATCH);
    let known = known.and_then(|tags| tags.to_str().ok());
    let mut response = WebConsoleHttpResponse::new(Cow::Borrowed(file.bytes));
    if known.is_some_and(|tags| tags.split(',').any(|tag| tag.trim() == file.etag)) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        *response.body_mut() = Cow::Borrowed(&[]);
    }
    set_header(&mut response, header::CONTENT_TYPE, file.content_type);
    set_header(&mut response, header::ETAG, file.etag);
    // After an upgrade, a browser must not mix files of two versions.
    set_header(&mut response, header::CACHE_CONTROL, "no-cache");
    Ok(response)
}
