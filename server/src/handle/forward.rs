//! Serves a request whose decision belongs to the KRaft controller: sends it there, and passes the response on.
//!
//! The controller authorizes the client and counts its `controller_mutation_rate`. This broker holds the connection
//! for the throttle time of either.
//!
//! After a change the broker waits for the controller's high watermark. Looking for the change itself would fail
//! whenever another client has changed the same again.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::handlers::{ErrorResponseFn, RequestOrdering};
use broker::outbound::connection::OutboundError;
use broker::request::{ApiRequest, CloseReason, RequestOutcome};
use broker::shard::Shard;
use bytes::Bytes;
use cluster::inter_broker::forwarding::envelope::EnvelopedClientRequest;
use cluster::inter_broker::forwarding::{ForwardedRequestEffect, ForwardingError};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::state::kraft_status::KraftBrokerStatus;
use protocol::api::{AnyResponse, ApiKey};
use protocol::wire::{DecodeError, WireDecoder, WireEncoder};

use crate::handle::apis;

/// Larger responses are decoded and encoded on a computing thread.
const RESPONSE_BYTES_ON_SHARD_MAX: usize = 64 * 1024;

/// Forwards the request unchanged. `error_response` responds if the controller does not.
pub async fn whole(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    request: &ApiRequest,
    error_response: ErrorResponseFn,
) -> RequestOutcome {
    match controller_response(shard, status, request).await {
        Ok(encoder) => {
            on_controller_throttle(request, encoder.written_throttle_time_ms());
            request.finish_response(encoder)
        }
        Err(error @ (ForwardingError::UnsupportedVersion | ForwardingError::TooLarge(_))) => {
            let (api, version) = (request.api, request.version());
            let reason = format!("{api:?} version {version} cannot be forwarded: {error}");
            Err(CloseReason(reason))
        }
        Err(error) => {
            log_failure(request, &error);
            error_response(request, error.code())
        }
    }
}

/// Sends `frame`, which has the request's API and version, as its client. Returns the body of the response.
pub async fn send_frame(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    request: &ApiRequest,
    frame: Bytes,
) -> Result<Bytes, ForwardingError> {
    let envelope = EnvelopedClientRequest {
        api: request.api,
        version: request.version(),
        frame,
        principal: request.principal.clone(),
        address: request.peer.ip(),
    };
    let effect = match apis::api(request.api).map(|row| row.order) {
        Some(RequestOrdering::Reads) => ForwardedRequestEffect::Reads,
        _ => ForwardedRequestEffect::Changes,
    };
    envelope.send(shard, status, effect).await
}

/// Takes the `throttle_time_ms` of the controller's response.
pub fn on_controller_throttle(request: &ApiRequest, time_ms: i32) {
    let delay = Duration::from_millis(u64::try_from(time_ms).unwrap_or(0));
    request
        .quotas
        .throttle_for_controller(delay, ring::timer::now());
}

pub fn log_failure(request: &ApiRequest, error: &ForwardingError) {
    static LINES: LineLimit = LineLimit::few();
    if let Some(more) = LINES.due((request.api.code(), error.code().code())) {
        tracing::warn!(
            api = ?request.api,
            principal = %Quoted(request.principal.as_str()),
            %error,
            "could not forward a request to the controller{more}"
        );
    }
}

/// The error of a request that cannot be encoded, or of a response that cannot be decoded.
pub fn codec_failure(error: impl Into<OutboundError>) -> ForwardingError {
    let error: OutboundError = error.into();
    ForwardingError::Failed(error.into())
}

async fn controller_response(
    shard: &Rc<Shard>,
    status: &Arc<KraftBrokerStatus>,
    request: &ApiRequest,
) -> Result<WireEncoder, ForwardingError> {
    let body = send_frame(shard, status, request, request.frame.clone()).await?;
    let bytes = body.len();
    request.wait_for_room(shard, bytes).await;
    let (api, version, encoder) = (request.api, request.version(), request.begin_response());
    let encode = move || encode_again(api, version, &body, encoder);
    let encoded = match bytes <= RESPONSE_BYTES_ON_SHARD_MAX {
        true => encode(),
        false => ring::compute(encode).await,
    };
    encoded.map_err(codec_failure)
}

/// Appends the body of a response through the codec, which notes its error codes and its throttle time.
pub fn encode_again(
    api: ApiKey,
    version: i16,
    body: &[u8],
    mut encoder: WireEncoder,
) -> Result<WireEncoder, DecodeError> {
    let response = AnyResponse::decode(api, &mut WireDecoder::from_peer(body), version)?;
    // The encoder keeps the first error.
    let _ = response.encode(&mut encoder, version);
    Ok(encoder)
}

#[cfg(test)]
mod tests {
    use protocol::error::ErrorCode;
    use protocol::messages::delete_topics::{DeletableTopicResult, DeleteTopicsResponse};

    use super::*;

    #[test]
    fn a_response_keeps_its_bytes_errors_and_throttle_time() {
        let error = ErrorCode::ThrottlingQuotaExceeded;
        let response = DeleteTopicsResponse {
            throttle_time_ms: 700,
            responses: vec![DeletableTopicResult {
                error_code: error.code(),
                ..Default::default()
            }],
        };
        for version in 0..=DeleteTopicsResponse::VERSION_MAX {
            let mut original = WireEncoder::new();
            response.encode(&mut original, version).unwrap();
            let body = original.finish().bytes;
            let again =
                |body| encode_again(ApiKey::DeleteTopics, version, body, WireEncoder::new());
            let encoder = again(&body).unwrap();
            assert!(encoder.error_codes().contains(error));
            let throttle_time_ms = if version == 0 { 0 } else { 700 };
            assert_eq!(encoder.written_throttle_time_ms(), throttle_time_ms);
            assert_eq!(encoder.finish().bytes, body);
            assert!(again(&body[..3]).is_err());
        }
    }
}
