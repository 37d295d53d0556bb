//! Wraps a client's request in an Envelope, with the principal and the address by which the controller
//! authorizes it, and unwraps the response.

use std::borrow::Cow;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use broker::outbound::connection::{OutboundError, ResponseFrame, error_of};
use broker::shard::Shard;
use bytes::Bytes;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::envelope::{EnvelopeRequest, EnvelopeResponse};
use protocol::messages::header::ResponseHeader;
use protocol::records::principal::DefaultPrincipalData;
use protocol::wire::{EncodeError, WireDecoder, WireEncoder};
use security::principal::KafkaPrincipal;

use super::{ForwardedRequestEffect, ForwardingError, RepeatableControllerRequest};
use crate::inter_broker::controller_client::ControllerRequestError;

/// The size of a forwarded request: that of the largest batch which a controller writes. A shard copies the request
/// for each attempt.
pub(super) const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;
const PRINCIPAL_VERSION: i16 = 0;
/// The type of all principals that authenticate.
const PRINCIPAL_TYPE: &str = "User";

/// A client's request for the controller.
pub struct EnvelopedClientRequest {
    pub api: ApiKey,
    pub version: i16,
    /// The header and the body, without the size.
    pub frame: Bytes,
    pub principal: KafkaPrincipal,
    pub address: IpAddr,
}

impl EnvelopedClientRequest {
    /// Returns the body of the controller's response.
    pub async fn send(
        self,
        shard: &Rc<Shard>,
        status: &Arc<KraftBrokerStatus>,
        effect: ForwardedRequestEffect,
    ) -> Result<Bytes, ForwardingError> {
        if self.frame.len() > REQUEST_BYTES_MAX {
            return Err(ForwardingError::TooLarge(self.frame.len()));
        }
        super::send(shard, status, self, effect).await
    }

    fn body_of(&self, envelope: EnvelopeResponse<'_>) -> Result<Bytes, ControllerRequestError> {
        let error = error_of(envelope.error_code);
        if error != ErrorCode::None {
            return Err(ControllerRequestError::Rejected(error));
        }
        let response = envelope.response_data.unwrap_or_default();
        let mut decoder = WireDecoder::new(&response);
        let header_version = self.api.spec().response_header_version(self.version);
        ResponseHeader::decode(&mut decoder, header_version)
            .map_err(OutboundError::InvalidResponse)?;
        Ok(Bytes::copy_from_slice(decoder.rest()))
    }
}

impl RepeatableControllerRequest for EnvelopedClientRequest {
    type Response = Bytes;

    const API: (ApiKey, i16) = (ApiKey::Envelope, EnvelopeRequest::VERSION_MAX);

    fn encode(&self, encoder: &mut WireEncoder, version: i16) -> Result<(), EncodeError> {
        // ACLs name an IPv4 client by its own address, also if it has reached an IPv6 socket.
        let address = match self.address.to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let envelope = EnvelopeRequest {
            request_data: Cow::Borrowed(&self.frame),
            request_principal: Some(serialize_principal(&self.principal)?.into()),
            client_host_address: address.into(),
        };
        envelope.encode(encoder, version)
    }

    fn decode(&self, response: &ResponseFrame) -> Result<Bytes, ControllerRequestError> {
        self.body_of(response.decode(EnvelopeResponse::decode)?)
    }
}

/// A principal as Kafka's `DefaultKafkaPrincipalBuilder` writes it.
fn serialize_principal(principal: &KafkaPrincipal) -> Result<Vec<u8>, EncodeError> {
    let data = DefaultPrincipalData {
        r#type: PRINCIPAL_TYPE.into(),
        name: principal.name().into(),
        token_authenticated: principal.is_token_authenticated(),
    };
    let mut encoder = WireEncoder::new();
    encoder.i16(PRINCIPAL_VERSION);
    data.encode(&mut encoder, PRINCIPAL_VERSION)?;
    Ok(encoder.finish().bytes)
}

/// The principal in an Envelope; `None` if another principal builder has written it.
pub fn deserialize_principal(bytes: &[u8]) -> Option<KafkaPrincipal> {
    let mut decoder = WireDecoder::new(bytes);
    let version = decoder.i16();
    let data = DefaultPrincipalData::decode(&mut decoder, version).ok()?;
    (data.r#type == PRINCIPAL_TYPE).then(|| match data.token_authenticated {
        true => KafkaPrincipal::token_owner(&data.name),
        false => KafkaPrincipal::user(&data.name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(version: i16, address: &str) -> EnvelopedClientRequest {
        EnvelopedClientRequest {
            api: ApiKey::CreateTopics,
            version,
            frame: Bytes::from_static(b"frame"),
            principal: KafkaPrincipal::token_owner("ann"),
            address: address.parse().unwrap(),
        }
    }

    fn encoded(address: &str) -> Vec<u8> {
        let mut encoder = WireEncoder::new();
        request(7, address).encode(&mut encoder, 0).unwrap();
        encoder.finish().bytes
    }

    #[test]
    fn an_envelope_has_the_frame_the_principal_and_the_address() {
        let expected = b"\x06frame\x0e\0\0\x05User\x04ann\x01\0\x05\x7f\0\0\x01\0";
        assert_eq!(encoded("127.0.0.1"), expected);
        assert_eq!(encoded("::ffff:127.0.0.1"), expected);
        assert_eq!(encoded("::1").len(), expected.len() + 12);
    }

    #[test]
    fn a_principal_is_read_as_it_was_written() {
        for principal in [
            KafkaPrincipal::anonymous(),
            KafkaPrincipal::token_owner("ann"),
        ] {
            let bytes = serialize_principal(&principal).unwrap();
            assert_eq!(deserialize_principal(&bytes), Some(principal));
        }
        for other in [
            &b""[..],
            b"\0\x01\x05User\x02a\0\0",
            b"\0\0\x05Team\x02a\0\0",
        ] {
            assert_eq!(deserialize_principal(other), None);
        }
    }

    #[test]
    fn the_header_of_the_inner_response_is_removed() {
        let body = |version, data: Option<&'static [u8]>, error: ErrorCode| {
            request(version, "::1").body_of(EnvelopeResponse {
                response_data: data.map(Cow::Borrowed),
                error_code: error.code(),
            })
        };
        let (fixed, flexible) = (&b"\0\0\0\x09body"[..], &b"\0\0\0\x09\0body"[..]);
        assert_eq!(body(4, Some(fixed), ErrorCode::None).unwrap(), "body");
        assert_eq!(body(5, Some(flexible), ErrorCode::None).unwrap(), "body");
        assert!(matches!(
            body(5, None, ErrorCode::None),
            Err(ControllerRequestError::Connection(_))
        ));
        assert!(matches!(
            body(5, None, ErrorCode::NotController),
            Err(ControllerRequestError::Rejected(ErrorCode::NotController))
        ));
    }
}
