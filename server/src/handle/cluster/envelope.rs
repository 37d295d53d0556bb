//! Envelope: serves a client's request that another broker has forwarded (KIP-590), at a KRaft controller.
//! Kafka's brokers with
//! `zookeeper.metadata.migration.enable` forward to the ZooKeeper controller too, until a KRaft controller takes over.

use std::borrow::Cow;
use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use broker::audit;
use broker::request::{ApiRequest, CloseReason, RequestOutcome, SIZE_PREFIX_BYTES};
use broker::shard::Shard;
use bytes::Bytes;
use cluster::inter_broker::forwarding::envelope::deserialize_principal;
use cluster::kraft::voter::KraftVoterHandle;
use logging::rate_limit::LineLimit;
use node::metrics::requests::HandlerNotes;
use node::quota::connection_throttle::{ConnectionThrottle, RequestAttributesForQuotas};
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::envelope::{EnvelopeRequest, EnvelopeResponse};
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{WireDecoder, WireEncoder};
use ring::net::Piece;

use crate::handle::{apis, enabled_apis, error_responses, forward};

pub async fn handle(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let listener = shard.node.listener_names.name(request.listener);
    let config = &shard.config;
    let between_brokers = [
        &config.replication.inter_broker_listener,
        &config.controller.listener,
    ];
    if !shard.node.is_kraft_controller()
        && !between_brokers
            .iter()
            .any(|it| it.eq_ignore_ascii_case(&listener))
    {
        let reason = "Envelope is only accepted on the inter-broker and control plane listeners";
        return Err(CloseReason(reason.to_owned()));
    }
    let envelope = request.body(EnvelopeRequest::decode)?;
    match serve(&shard, &request, &envelope).await {
        Ok(inner) => {
            let response = EnvelopeResponse {
                response_data: Some(Cow::Borrowed(&inner[..])),
                error_code: ErrorCode::None.code(),
            };
            request.respond(&response, EnvelopeResponse::encode)
        }
        Err(error) => {
            static LINES: LineLimit = LineLimit::few();
            if let Some(more) = LINES.due(error.code()) {
                let (peer, error) = (request.peer, error.name());
                tracing::info!(%peer, error, "refused a request that a broker has forwarded{more}");
            }
            error_responses::envelope(&request, error)
        }
    }
}

/// Returns the response to the client with its header.
async fn serve(
    shard: &Rc<Shard>,
    outer: &ApiRequest,
    envelope: &EnvelopeRequest<'_>,
) -> Result<Bytes, ErrorCode> {
    if !shard.node.is_controller() || KraftVoterHandle::is_stale(shard) {
        return Err(ErrorCode::NotController);
    }
    let request = inner_request(shard, outer, envelope)?;
    let (api, version) = (request.api, request.version());
    let own = crate::handle::controller::own_api(api).filter(|_| shard.node.is_kraft_controller());
    let row = own
        .or_else(|| apis::api(api))
        .ok_or(ErrorCode::InvalidRequest)?;
    let forwarder = Some(outer.peer.ip());
    let recorder = (row.audit).and_then(|it| it.begin(shard, &request, forwarder));
    let response = audit::recorded((row.handler)(shard.clone(), request), recorder).await;
    // At this error the other broker closes its client's connection, as this one would.
    let response = response.map_err(|_| ErrorCode::UnsupportedVersion)?;
    let [Piece::Bytes(frame)] = &response.pieces[..] else {
        return Err(ErrorCode::UnknownServerError);
    };
    let frame = frame.slice(SIZE_PREFIX_BYTES..);
    let searched = frame.clone();
    // The other broker only looks at the Envelope's error to find the new controller.
    match ring::compute(move || has_not_controller(api, version, &searched)).await {
        true => Err(ErrorCode::NotController),
        false => Ok(frame),
    }
}

fn inner_request(
    shard: &Shard,
    outer: &ApiRequest,
    envelope: &EnvelopeRequest<'_>,
) -> Result<ApiRequest, ErrorCode> {
    let principal = envelope.request_principal.as_deref();
    let principal = principal.and_then(deserialize_principal);
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let address = address_of(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let frame = Bytes::copy_from_slice(&envelope.request_data);
    let mut decoder = WireDecoder::new(&frame);
    let (key, version) = (decoder.i16(), decoder.i16());
    let api = ApiKey::from_code(key).filter(|api| api.spec().has_version(version));
    let api = api.ok_or(ErrorCode::UnsupportedVersion)?;
    if !enabled_apis::is_forwarded(api) || !enabled_apis::is_enabled(api, &shard.node) {
        return Err(ErrorCode::InvalidRequest);
    }
    let mut decoder = WireDecoder::new(&frame);
    let header = RequestHeader::decode(&mut decoder, api.spec().request_header_version(version));
    let header = header.map_err(|_| ErrorCode::UnsupportedVersion)?;
    let attributes = RequestAttributesForQuotas {
        user: principal.name(),
        client_id: header.client_id.as_deref().unwrap_or_default(),
        api,
        version,
        bytes: frame.len(),
    };
    // The client's quotas count, but its connection is held by the other broker, and this one is not.
    let quotas = ConnectionThrottle::default().begin(&shard.quotas, &attributes);
    Ok(ApiRequest {
        is_forwarded: true,
        share_connection: None,
        body_at: frame.len() - decoder.remaining(),
        api,
        api_version: version,
        correlation_id: header.correlation_id,
        peer: SocketAddr::new(address, 0),
        principal,
        listener: outer.listener,
        quotas,
        metrics: HandlerNotes::default(),
        // The memory was estimated for the whole Envelope. A second permit could wait for the first.
        permit: Cell::new(outer.permit.take()),
        next: Cell::new(None),
        frame: frame.clone(),
    })
}

fn address_of(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

fn has_not_controller(api: ApiKey, version: i16, response: &[u8]) -> bool {
    let mut decoder = WireDecoder::new(response);
    let header = ResponseHeader::decode(&mut decoder, api.spec().response_header_version(version));
    header
        .and_then(|_| forward::encode_again(api, version, decoder.rest(), WireEncoder::new()))
        .is_ok_and(|body| body.error_codes().contains(ErrorCode::NotController))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_4_or_16_bytes() {
        assert_eq!(address_of(&[127, 0, 0, 1]), "127.0.0.1".parse().ok());
        assert_eq!(address_of(&[0; 16]), "::".parse().ok());
        assert_eq!(address_of(&[1; 5]), None);
    }

    #[test]
    fn not_controller_is_found_in_an_element_of_the_response() {
        // DeleteTopics 0: the correlation id, and the topic `t` with its error code.
        let with = |code| [0, 0, 0, 9, 0, 0, 0, 1, 0, 1, b't', 0, code];
        assert!(has_not_controller(ApiKey::DeleteTopics, 0, &with(41)));
        assert!(!has_not_controller(ApiKey::DeleteTopics, 0, &with(3)));
    }
}
