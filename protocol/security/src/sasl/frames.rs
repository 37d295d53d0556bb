//! Encodes the frames of a login, each with its size.

use protocol::api::ApiKey;
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{EncodeError, WireEncoder};

const SIZE_BYTES: usize = 4;

/// What a request and its response have in common.
#[derive(Clone, Copy, Debug)]
pub(super) struct ApiKeyVersionAndCorrelationId {
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
}

impl ApiKeyVersionAndCorrelationId {
    pub fn request<T>(
        self,
        client_id: &str,
        body: &T,
        encode: fn(&T, &mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Vec<u8> {
        let header = RequestHeader {
            request_api_key: self.api.code(),
            request_api_version: self.version,
            correlation_id: self.correlation_id,
            client_id: Some(as_string_field(client_id).into()),
        };
        let header_version = self.api.spec().request_header_version(self.version);
        frame(|encoder| {
            header.encode(encoder, header_version)?;
            encode(body, encoder, self.version)
        })
    }

    pub fn response<T>(
        self,
        body: &T,
        encode: fn(&T, &mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Vec<u8> {
        let header = ResponseHeader {
            correlation_id: self.correlation_id,
        };
        let header_version = self.api.spec().response_header_version(self.version);
        frame(|encoder| {
            header.encode(encoder, header_version)?;
            encode(body, encoder, self.version)
        })
    }
}

/// A message of a mechanism without a header, as it follows SaslHandshake of version 0.
pub(super) fn bare(message: &[u8]) -> Vec<u8> {
    frame(|encoder| {
        encoder.raw(message);
        Ok(())
    })
}

/// Shortens a text to the size of a string in a message.
pub(super) fn as_string_field(text: &str) -> &str {
    &text[..text.floor_char_boundary(i16::MAX as usize)]
}

fn frame(write: impl FnOnce(&mut WireEncoder) -> Result<(), EncodeError>) -> Vec<u8> {
    let mut encoder = WireEncoder::new();
    encoder.i32(0);
    write(&mut encoder).expect("the version is supported, and texts are shortened");
    encoder.patch_i32(0, (encoder.len() - SIZE_BYTES) as i32);
    encoder.finish().bytes
}
