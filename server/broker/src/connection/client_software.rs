//! Finds the software that a client names in ApiVersions (KIP-511), by which its connection is counted. Clients send
//! that request before their login too, when no handler runs.

use protocol::api::ApiKey;
use protocol::messages::api_versions::ApiVersionsRequest;

use crate::connection::ClientConnection;
use crate::request::{peek_api, peek_body};

/// No client needs more to name itself. Larger requests are left to their handler, which limits their cost.
const FRAME_BYTES_MAX: usize = 4096;

impl ClientConnection {
    /// Takes each frame of the connection.
    #[inline]
    pub(super) fn note_client_software(&self, frame: &[u8]) {
        if peek_api(frame) == Some(ApiKey::ApiVersions)
            && frame.len() <= FRAME_BYTES_MAX
            && let Some(request) = peek_body(ApiKey::ApiVersions, frame, ApiVersionsRequest::decode)
            && names_valid_software(&request)
            && let Some(counted) = self.counted.borrow_mut().as_mut()
        {
            counted.set_software(
                &request.client_software_name,
                &request.client_software_version,
            );
        }
    }
}

/// Whether the request has a valid name and version of the client's software.
pub fn names_valid_software(body: &ApiVersionsRequest<'_>) -> bool {
    is_software_text(&body.client_software_name) && is_software_text(&body.client_software_version)
}

/// Whether the text has only letters, digits, dashes and dots, and begins and ends with a letter or
/// digit (KIP-511).
fn is_software_text(text: &str) -> bool {
    let alphanumeric = |byte: &u8| byte.is_ascii_alphanumeric();
    let bytes = text.as_bytes();
    bytes.first().is_some_and(alphanumeric)
        && bytes.last().is_some_and(alphanumeric)
        && bytes
            .iter()
            .all(|byte| alphanumeric(byte) || matches!(byte, b'-' | b'.'))
}
