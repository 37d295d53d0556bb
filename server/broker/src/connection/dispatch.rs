//! Finds the handler of a request. Its header is decoded, and API key and version are checked,
//! before anything else is read.
//!
//! As in Kafka, an unknown or disabled API, an unsupported version (except of ApiVersions) and an
//! invalid header close the connection.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;

use bytes::Bytes;
use logging::text::Quoted;
use node::metrics::requests::{HandlerNotes, QueuedRequestTimes};
use node::quota::connection_throttle::RequestAttributesForQuotas;
use node::quota::request_quotas::is_between_brokers;
use node::traffic::ClientCounters;
use protocol::api::ApiKey;
use protocol::messages::header::RequestHeader;
use protocol::wire::WireDecoder;
use ring::event::{OneshotSender, first_of};

use crate::connection::{ClientConnection, console_address};
use crate::fetch::{FORMAT_2_SINCE, Fetches};
use crate::handlers::{self, ApiRow, Handlers, Pass, RequestOrdering, Weight};
use crate::produce::Produces;
use crate::request::response_queue::PendingResponse;
use crate::request::{self, ApiRequest};
use crate::shard::Shard;
use crate::shard::memory_admission::{LARGE_REQUEST_BYTES, MemoryPermit};

/// The memory of smaller frames is not estimated.
const WEIGHED_BYTES_MIN: usize = 16 * 1024;
/// The same for Produce, whose elements are kept until its response. An element has at least 3 bytes, so a smaller frame
/// cannot be a large request.
const WEIGHED_PRODUCE_BYTES_MIN: usize = 3 * LARGE_REQUEST_BYTES / BYTES_PER_ELEMENT;
/// The memory needed to serve one element of an array, except for long strings.
const BYTES_PER_ELEMENT: usize = 128;
/// The memory for each byte of a frame that is decoded completely, in the worst case of empty
/// strings.
const BYTES_PER_BYTE_DECODED: usize = 240;

/// Starts the requests of one connection.
pub struct Dispatcher {
    shard: Rc<Shard>,
    handlers: &'static dyn Handlers,
    produces: Rc<Produces>,
    fetches: Rc<Fetches>,
}

/// A frame with a valid header.
pub struct Head<'a> {
    frame: &'a Bytes,
    header: RequestHeader<'a>,
    body_at: usize,
    pub key: ApiKey,
    pub api: ApiRow,
}

/// What a request holds while it is served.
#[derive(Default)]
pub struct Admission {
    /// The permit of a large request.
    pub permit: Option<MemoryPermit>,
    /// Sent or dropped when the next request of the connection may start, if that waits for this
    /// one.
    pub next: Option<OneshotSender<()>>,
}

impl Dispatcher {
    pub fn new(shard: &Rc<Shard>) -> Dispatcher {
        Dispatcher {
            shard: shard.clone(),
            handlers: handlers::of(shard),
            produces: Produces::of(shard).clone(),
            fetches: Fetches::of(shard).clone(),
        }
    }

    /// An error is the reason for closing the connection.
    pub fn read_head<'a>(&self, frame: &'a Bytes) -> Result<Head<'a>, String> {
        let &[key_high, key_low, version_high, version_low] = frame
            .first_chunk()
            .ok_or_else(|| format!("a request of {} bytes has no header", frame.len()))?;
        let code = i16::from_be_bytes([key_high, key_low]);
        let key = ApiKey::from_code(code).ok_or_else(|| format!("unknown API key {code}"))?;
        let version = i16::from_be_bytes([version_high, version_low]);
        let api = self.handlers.enabled_api(&self.shard.node, key, version)?;
        let mut decoder = WireDecoder::new(frame);
        let header =
            RequestHeader::decode(&mut decoder, key.spec().request_header_version(version))
                .map_err(|error| format!("the header of {key:?} cannot be decoded: {error}"))?;
        Ok(Head {
            frame,
            header,
            body_at: frame.len() - decoder.remaining(),
            key,
            api,
        })
    }

    /// Starts a request. Its outcome gets the next place in the connection's queue of responses.
    pub fn begin(
        &self,
        connection: &Rc<ClientConnection>,
        head: Head<'_>,
        times: QueuedRequestTimes,
        admitted: Admission,
    ) {
        // One for which it has waited may have closed the connection.
        if connection.responses.is_closing() {
            return;
        }
        let (shard, slot) = (&self.shard, connection.responses.reserve());
        // A large request is served in steps, and a transaction may have to be verified.
        let is_usual = admitted.permit.is_none() && admitted.next.is_none();
        let request = match self.request(connection, &head, admitted) {
            Ok(request) => request,
            Err(reason) => return slot.close(reason),
        };
        let times = times.start(request.api, request.api_version);
        let client = (!is_between_brokers(request.api)).then(|| {
            let client_id = head.header.client_id.as_deref().unwrap_or_default();
            let last = &mut connection.traffic.borrow_mut();
            ClientCounters::of(last, request.principal.name(), client_id)
        });
        let response = PendingResponse {
            slot,
            times,
            client,
        };
        let quotas = request.quotas.clone();
        quotas.measure(&shard.quotas, || match head.api.pass {
            Some(Pass::Produce) if is_usual => self.produces.begin(shard, request, response),
            Some(Pass::Fetch) if is_usual && request.version() >= FORMAT_2_SINCE => {
                self.fetches.begin(shard, request, response)
            }
            _ => self.spawn(connection, &head.api, request, response),
        });
    }

    /// Ends the waiting fetches of a connection that has ended.
    pub fn abandon_fetches(&self, connection: &ClientConnection) {
        if !connection.is_idle() {
            self.fetches.abandon(&connection.responses);
        }
    }

    fn spawn(
        &self,
        connection: &Rc<ClientConnection>,
        api: &ApiRow,
        request: ApiRequest,
        mut response: PendingResponse,
    ) {
        let may_wait_long = matches!(
            request.api,
            ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup
        );
        let (shard, connection) = (self.shard.clone(), connection.clone());
        let (quotas, shard_quotas) = (request.quotas.clone(), shard.quotas.clone());
        let mut handler = match console_address::has_ticket(&shard, &request) {
            false => api.start(shard.clone(), request),
            true => Box::pin(console_address::handle(
                shard.clone(),
                connection.clone(),
                request,
            )),
        };
        let run = async move {
            let outcome = poll_fn(|context| {
                let step = quotas.measure(&shard_quotas, || handler.as_mut().poll(context));
                if step.is_pending() {
                    response.times.on_wait();
                }
                step
            });
            let outcome = outcome.await;
            response.complete(outcome);
        };
        if !may_wait_long {
            return ring::spawn(run);
        }
        ring::spawn(async move {
            first_of(run, connection.ended.wait()).await;
            // The handler may have opened one after the connection had ended.
            if connection.counted.borrow().is_none() {
                connection.close_share_sessions(&shard);
            }
        });
    }

    /// Counts the request, also for the quotas of its client.
    fn request(
        &self,
        connection: &ClientConnection,
        head: &Head<'_>,
        admitted: Admission,
    ) -> Result<ApiRequest, String> {
        let (shard, key, header) = (&self.shard, head.key, &head.header);
        let (version, client_id) = (header.request_api_version, header.client_id.as_deref());
        tracing::debug!(
            api = ?key,
            version,
            correlation_id = header.correlation_id,
            client_id = %Quoted(client_id.unwrap_or_default()),
            peer = %connection.peer,
            bytes = head.frame.len(),
            "received a request"
        );
        if let Some(counted) = connection.counted.borrow().as_ref() {
            counted.on_request(key, version);
        }
        let principal = connection.principal();
        if shard.node.is_kraft_controller() {
            self.handlers
                .check_acls_are_loaded(shard, key, &principal)?;
        }
        let begun = RequestAttributesForQuotas {
            user: principal.name(),
            client_id: client_id.unwrap_or_default(),
            api: key,
            version,
            bytes: head.frame.len(),
        };
        let quotas = connection.throttle.begin(&shard.quotas, &begun);
        if key == ApiKey::ShareFetch && connection.share_id.get().is_none() {
            let id = shard.node.share_sessions.new_connection();
            connection.share_id.set(Some(id));
        }
        Ok(ApiRequest {
            share_connection: connection.share_id.get(),
            is_forwarded: false,
            quotas,
            metrics: HandlerNotes::default(),
            body_at: head.body_at,
            api: key,
            api_version: version,
            correlation_id: header.correlation_id,
            peer: connection.client.get(),
            principal,
            listener: connection.listener,
            frame: head.frame.clone(),
            permit: Cell::new(admitted.permit),
            next: Cell::new(admitted.next),
        })
    }
}

impl Head<'_> {
    /// Estimates the memory that the request needs in addition to its frame, from its number of elements.
    /// Returns 0 if that is little.
    pub fn weight_bytes(&self) -> usize {
        let bytes = self.frame.len();
        let bytes_min = match self.key {
            ApiKey::Produce => WEIGHED_PRODUCE_BYTES_MIN,
            _ => WEIGHED_BYTES_MIN,
        };
        if bytes < bytes_min {
            return 0;
        }
        let mut decoder = WireDecoder::new(&self.frame[self.body_at..]);
        match self.api.weight {
            // The handler of an invalid request may decode the elements before the error.
            Weight::Elements(walk) => {
                walk(&mut decoder, self.header.request_api_version);
                decoder.elements_seen().saturating_mul(BYTES_PER_ELEMENT)
            }
            Weight::Bytes => (bytes * BYTES_PER_BYTE_DECODED).min(request::budget_bytes(bytes)),
        }
    }

    pub fn order(&self) -> RequestOrdering {
        // The body of Produce begins with the transactional id, which is null for other producers.
        let null = match (self.key, self.header.request_api_version) {
            (ApiKey::Produce, 3..9) => 0xff,
            (ApiKey::Produce, 9..) => 0,
            _ => return self.api.order,
        };
        match self.frame.get(self.body_at) {
            Some(length) if *length != null => RequestOrdering::AppendsAndHoldsNext,
            _ => self.api.order,
        }
    }
}
