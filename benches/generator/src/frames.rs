//! Encodes requests and decodes responses as frames: length, header, body.

use protocol::api::ApiKey;
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{DecodeError, EncodeError, EncodedFrame, WireDecoder, WireEncoder};

use crate::{BenchError, Result};

/// The `client.id` of all requests.
pub const CLIENT_ID: &str = "chiplog-bench";

/// The `decode` function of a message, which takes its version.
pub type DecodeFn<'a, T> = fn(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>;

/// An API in the version that a request and its response use.
#[derive(Clone, Copy)]
pub struct VersionedApi {
    /// The key in the header of a request.
    pub key: ApiKey,
    /// The version of both the request and the response.
    pub version: i16,
}

impl VersionedApi {
    /// Does not check that the API has this version.
    pub fn new(key: ApiKey, version: i16) -> Self {
        Self { key, version }
    }

    /// Encodes a request as a frame: its length, its header, and the output of `body`.
    pub fn write_request(
        self,
        correlation: i32,
        body: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>,
    ) -> Result<EncodedFrame> {
        let Self { key, version } = self;
        let header = RequestHeader {
            request_api_key: key.code(),
            request_api_version: version,
            correlation_id: correlation,
            client_id: Some(CLIENT_ID.into()),
        };
        let frame = with_length(256, |out| {
            header.encode(out, key.spec().request_header_version(version))?;
            body(out)
        });
        frame.map_err(|source| BenchError::Encode {
            doing: format!("writing {key:?} v{version}"),
            source,
        })
    }

    /// Decodes a response, which must have the correlation id `correlation`.
    pub fn read_response<'a, T>(
        self,
        frame: &'a [u8],
        correlation: i32,
        body: impl FnOnce(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T> {
        let Self { key, version } = self;
        let wrap = |source| self.decode_error(source);
        let mut decoder = WireDecoder::new(frame);
        let header_version = key.spec().response_header_version(version);
        let header = ResponseHeader::decode(&mut decoder, header_version).map_err(wrap)?;
        if header.correlation_id != correlation {
            return Err(BenchError::Broken(format!(
                "a {key:?} answer has correlation id {}, and {correlation} was next",
                header.correlation_id
            )));
        }
        body(&mut decoder, version).map_err(wrap)
    }

    /// Adds the API and its version to the error.
    pub fn decode_error(self, source: DecodeError) -> BenchError {
        let doing = format!("reading {:?} v{}", self.key, self.version);
        BenchError::Decode { doing, source }
    }
}

/// The output of `content` after its length, in a buffer that begins with `capacity` bytes.
pub fn with_length(
    capacity: usize,
    content: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>,
) -> Result<EncodedFrame, EncodeError> {
    let mut encoder = WireEncoder::with_capacity(capacity);
    encoder.i32(0);
    content(&mut encoder)?;
    let length = encoder.wire_len() - 4;
    encoder.patch_i32(0, length as i32);
    Ok(encoder.finish())
}
