//! Finds the handler of a request. Its header is decoded, and API key and version are checked,
//! before anything else is read.
//!
//! As in Kafka, an unknown or disabled API, an unsupported version (except of ApiVersions) and an
//! invalid header close the connection.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use logging::text::Quoted;
use node::metrics::requests::{
    HandlerMetricLabelAndRemoteTime, QueuedRequestTimes, RunningRequestTimes,
};
use node::quota::connection_throttle::RequestAttributesForQuotas;
use protocol::api::ApiKey;
use protocol::messages::header::RequestHeader;
use protocol::wire::WireDecoder;
use ring::event::{OneshotSender, first_of};

use crate::connection::response_queue::ResponseSlot;
use crate::connection::{ClientConnection, console_address};
use crate::handlers::{
    self, ApiDispatchTableEntry, Handlers, RequestMemoryEstimationMethod, RequestOrdering,
};
use crate::request::{self, ApiRequest, ConnectionCloseReason, RequestOutcome};
use crate::shard::Shard;
use crate::shard::memory_admission::LargeRequestMemoryPermit;

/// The memory of smaller frames is not estimated.
const WEIGHED_BYTES_MIN: usize = 16 * 1024;
/// The memory needed to serve one element of an array, except for long strings.
const BYTES_PER_ELEMENT: usize = 128;
/// The memory for each byte of a frame that is decoded completely, in the worst case of empty
/// strings.
const BYTES_PER_BYTE_DECODED: usize = 240;

/// Estimates the memory that a request needs in addition to its frame, from its number of elements.
/// Returns 0 if that is little or the frame is invalid.
pub fn weight_bytes(handlers: &dyn Handlers, frame: &Bytes) -> usize {
    if frame.len() < WEIGHED_BYTES_MIN {
        return 0;
    }
    let Some((key, version, api)) = api_of(handlers, frame) else {
        return 0;
    };
    let mut decoder = WireDecoder::new(frame);
    let header_version = key.spec().request_header_version(version);
    if RequestHeader::decode(&mut decoder, header_version).is_err() {
        return 0;
    }
    match api.weight {
        RequestMemoryEstimationMethod::Elements(walk) if walk(&mut decoder, version) => {
            decoder.elements_seen().saturating_mul(BYTES_PER_ELEMENT)
        }
        // An invalid request is rejected by its handler and takes no memory.
        RequestMemoryEstimationMethod::Elements(_) => 0,
        RequestMemoryEstimationMethod::Bytes => {
            (frame.len() * BYTES_PER_BYTE_DECODED).min(request::budget_bytes(frame.len()))
        }
    }
}

/// Returns the order in which the request of a frame is served relative to others.
pub fn order_of(handlers: &dyn Handlers, frame: &Bytes) -> RequestOrdering {
    match api_of(handlers, frame) {
        Some((ApiKey::Produce, version, _)) if is_transactional_produce(frame, version) => {
            RequestOrdering::AppendsAndHoldsNext
        }
        Some((_, _, api)) => api.order,
        None => RequestOrdering::Free,
    }
}

fn is_transactional_produce(frame: &Bytes, version: i16) -> bool {
    let mut decoder = WireDecoder::new(frame);
    let header_version = ApiKey::Produce.spec().request_header_version(version);
    if RequestHeader::decode(&mut decoder, header_version).is_err() {
        return false;
    }
    let body = &frame[frame.len() - decoder.remaining()..];
    // The body begins with the transactional id, which is null for other producers.
    match version {
        ..3 => false,
        3..9 => body.first().is_some_and(|length| *length != 0xff),
        9.. => body.first().is_some_and(|length| *length != 0),
    }
}

/// What a request holds while it is served.
#[derive(Default)]
pub struct RequestAdmissionGuards {
    /// The permit of a large request.
    pub permit: Option<LargeRequestMemoryPermit>,
    /// Sent or dropped when the next request of the connection may start, if that waits for this
    /// one.
    pub next: Option<OneshotSender<()>>,
}

/// Starts the request in a frame. Its outcome gets the next place in the connection's queue of responses.
pub fn begin(
    shard: &Rc<Shard>,
    connection: &Rc<ClientConnection>,
    frame: Bytes,
    times: QueuedRequestTimes,
    admitted: RequestAdmissionGuards,
) {
    let slot = connection.responses.reserve();
    let (request, api) = match parse(shard, frame, admitted, connection) {
        Ok(parsed) => parsed,
        Err(reason) => return slot.fill(Err(ConnectionCloseReason(reason))),
    };
    let may_wait_long = matches!(
        request.api,
        ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup
    );
    let quotas = request.quotas.clone();
    let times = times.start(request.api, request.api_version);
    let has_no_response = |it: &RequestOutcome| it.as_ref().is_ok_and(|it| it.pieces.is_empty());
    let handler = match console_address::has_ticket(shard, &request) {
        false => api.start(shard.clone(), request),
        true => Box::pin(console_address::handle(
            shard.clone(),
            connection.clone(),
            request,
        )),
    };
    let handler = quotas.measure(&shard.quotas, handler, has_no_response);
    if may_wait_long {
        let (shard, connection) = (shard.clone(), connection.clone());
        ring::spawn(async move {
            first_of(run(handler, times, slot), connection.ended.wait()).await;
            // The handler may have opened one after the connection had ended.
            if connection.counted.borrow().is_none() {
                connection.close_share_sessions(&shard);
            }
        });
    } else {
        ring::spawn(run(handler, times, slot));
    }
}

async fn run(
    mut handler: Pin<Box<dyn Future<Output = RequestOutcome>>>,
    mut times: RunningRequestTimes,
    slot: ResponseSlot,
) {
    let outcome = poll_fn(|context| {
        let step = handler.as_mut().poll(context);
        if step.is_pending() {
            times.on_wait();
        }
        step
    });
    let outcome = outcome.await;
    slot.complete(outcome, times);
}

/// Returns the API and version of a frame, and the table row of the API. `None` if the request is invalid.
fn api_of(handlers: &dyn Handlers, frame: &Bytes) -> Option<(ApiKey, i16, ApiDispatchTableEntry)> {
    let (key, version) = key_and_version(frame).ok()?;
    let is_known = key.spec().has_version(version) || key == ApiKey::ApiVersions;
    Some((key, version, handlers.api(key).filter(|_| is_known)?))
}

fn key_and_version(frame: &Bytes) -> Result<(ApiKey, i16), String> {
    let &[key_high, key_low, version_high, version_low] = frame
        .first_chunk()
        .ok_or_else(|| format!("a request of {} bytes has no header", frame.len()))?;
    let code = i16::from_be_bytes([key_high, key_low]);
    let key = ApiKey::from_code(code).ok_or_else(|| format!("unknown API key {code}"))?;
    Ok((key, i16::from_be_bytes([version_high, version_low])))
}

fn parse(
    shard: &Shard,
    frame: Bytes,
    admitted: RequestAdmissionGuards,
    connection: &ClientConnection,
) -> Result<(ApiRequest, ApiDispatchTableEntry), String> {
    let (key, version) = key_and_version(&frame)?;
    let handlers = handlers::of(shard);
    let api = handlers.enabled_api(&shard.node, key, version)?;
    let mut decoder = WireDecoder::new(&frame);
    let header = RequestHeader::decode(&mut decoder, key.spec().request_header_version(version))
        .map_err(|error| format!("the header of {key:?} cannot be decoded: {error}"))?;
    let body_at = frame.len() - decoder.remaining();
    tracing::debug!(
        api = ?key,
        version,
        correlation_id = header.correlation_id,
        client_id = %Quoted(header.client_id.as_deref().unwrap_or_default()),
        peer = %connection.peer,
        bytes = frame.len(),
        "received a request"
    );
    if let Some(counted) = connection.counted.borrow().as_ref() {
        counted.on_request(key, version);
    }
    let principal = connection.principal();
    if shard.node.is_kraft_controller() {
        handlers.check_acls_are_loaded(shard, key, &principal)?;
    }
    let begun = RequestAttributesForQuotas {
        user: principal.name(),
        client_id: header.client_id.as_deref().unwrap_or_default(),
        api: key,
        version,
        bytes: frame.len(),
    };
    let quotas = connection.throttle.begin(&shard.quotas, &begun);
    let correlation_id = header.correlation_id;
    if key == ApiKey::ShareFetch && connection.share_id.get().is_none() {
        connection
            .share_id
            .set(Some(shard.node.share_sessions.new_connection()));
    }
    let request = ApiRequest {
        share_connection: connection.share_id.get(),
        is_forwarded: false,
        quotas,
        metrics: HandlerMetricLabelAndRemoteTime::default(),
        body_at,
        api: key,
        api_version: version,
        correlation_id,
        peer: connection.client.get(),
        principal,
        listener: connection.listener,
        frame,
        permit: Cell::new(admitted.permit),
        next: Cell::new(admitted.next),
    };
    Ok((request, api))
}
