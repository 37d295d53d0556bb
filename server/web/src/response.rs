//! Responses of plain text, and their compression.

use std::fmt::Display;
use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

/// The form in which a client gets a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpContentEncoding {
    Identity,
    Gzip,
}

/// A compressed body, which any number of responses can share.
#[derive(Clone)]
pub struct HttpGzipBody {
    bytes: Bytes,
    plain_bytes: usize,
}

/// The extension of a response whose body is decompressed while it is sent, with the length that it then has.
#[derive(Clone, Copy)]
pub struct HttpDecompressedBodyLength(pub usize);

impl HttpContentEncoding {
    pub fn accepted_by(headers: &HeaderMap) -> HttpContentEncoding {
        match accepts_gzip(headers) {
            true => HttpContentEncoding::Gzip,
            false => HttpContentEncoding::Identity,
        }
    }
}

impl HttpGzipBody {
    /// Compresses all that `write` passes to its argument, at the fastest level, since the time counts for the
    /// scrape. Takes processor time.
    pub fn of_chunks(write: impl FnOnce(&mut dyn FnMut(&[u8]))) -> HttpGzipBody {
        const INFALLIBLE: &str = "a vector takes everything";
        let (mut encoder, mut plain_bytes) = (GzEncoder::new(Vec::new(), Compression::fast()), 0);
        write(&mut |chunk| {
            plain_bytes += chunk.len();
            encoder.write_all(chunk).expect(INFALLIBLE);
        });
        // The limit on responses that are being sent counts their length, so there is no spare capacity.
        let bytes = encoder
            .finish()
            .expect(INFALLIBLE)
            .into_boxed_slice()
            .into();
        HttpGzipBody { bytes, plain_bytes }
    }

    /// Replaces the body of `response`.
    pub fn put_into(self, response: &mut Response<Bytes>, encoding: HttpContentEncoding) {
        *response.body_mut() = self.bytes;
        match encoding {
            HttpContentEncoding::Gzip => {
                let gzip = HeaderValue::from_static("gzip");
                response.headers_mut().insert(CONTENT_ENCODING, gzip);
            }
            HttpContentEncoding::Identity => {
                let length = HttpDecompressedBodyLength(self.plain_bytes);
                response.extensions_mut().insert(length);
            }
        }
    }
}

/// A response with this body, which no cache keeps and no browser takes for another type.
pub fn with_type(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

/// A response with `text` and a line feed.
pub fn text(status: StatusCode, text: impl Display) -> Response<Bytes> {
    let body = format!("{text}\n");
    with_type(status, "text/plain; charset=utf-8", body.into())
}

/// Whether `Accept-Encoding` names gzip with a weight above 0 (RFC 9110, 12.5.3).
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).into_iter();
    let values = values.filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let weight = weight.split_once('=').map(|it| it.1.trim().parse::<f32>());
        name.trim().eq_ignore_ascii_case("gzip") && matches!(weight, Some(Ok(q)) if q > 0.0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_needs_a_weight_above_zero() {
        for (value, expected) in [
            ("gzip", true),
            ("br, GZIP ; q=0.5, zstd", true),
            ("gzip;q=0", false),
            ("gzip;q=0.000, identity", false),
            ("gzip;q=", false),
            ("gzip;", false),
            ("x-gzipped, deflate", false),
            ("", false),
        ] {
            let header = (ACCEPT_ENCODING, HeaderValue::from_static(value));
            let headers = HeaderMap::from_iter([header]);
            assert_eq!(accepts_gzip(&headers), expected, "{value}");
        }
    }
}
