//! A request with its frame and header, and the encoding of its response.

pub mod frame;
pub mod response_queue;

use std::borrow::Cow;
use std::cell::Cell;
use std::net::SocketAddr;

use bytes::{Buf, Bytes};
use node::TopicIdPartition;
use node::metrics::requests::{HandlerNotes, count_error_codes};
use node::quota::request_quotas::QuotasOfRequest;
use node::state::share_sessions::ConnectionId;
use node::traffic::count_partition;
use protocol::api::ApiKey;
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{DecodeError, EncodeError, EncodedFrame, Records, WireDecoder, WireEncoder};
use ring::buffer::MemoryCharge;
use ring::event::OneshotSender;
use ring::net::Piece;
use security::principal::KafkaPrincipal;
use status::traffic::Traffic;

use crate::partition::record_slice::RecordSlice;
use crate::shard::Shard;
use crate::shard::memory_admission::{LARGE_REQUEST_BYTES, MemoryPermit, guarded};

/// The size at the beginning of a frame.
pub const SIZE_PREFIX_BYTES: usize = 4;
/// Error messages are included while a response is shorter than this number of bytes plus a multiple of the
/// frame's size.
const TEXTS_BASE_BYTES: usize = 1024 * 1024;
const TEXTS_PER_FRAME_BYTE: usize = 4;
/// The usual size of responses without records.
const RESPONSE_BYTES_USUAL: usize = 512;
/// A partition in a response to Produce or Fetch is smaller, without its records.
const PARTITION_BYTES_USUAL: usize = 48;
/// The memory of smaller responses is not counted.
const CHARGED_BYTES_MIN: usize = 16 * 1024;
/// The memory budget of a request that is decoded completely, including its response: a multiple of the
/// frame's size, and a fixed part.
const BUDGET_PER_FRAME_BYTE: usize = 7;
const BUDGET_BASE_BYTES: usize = 24 * 1024 * 1024;
/// The cost of an array element: copies of it, the element of the response, and its encoding.
/// `tests/end_to_end/hostile_counts.rs` sends requests just below the limit. An OffsetCommit of 100,000
/// partitions costs 34 MB, and its frame allows at least 35 MB. Kafka is limited only by its heap.
const TIMES_AN_ELEMENT: usize = 4;
const BYTES_BEYOND_AN_ELEMENT: usize = 144;

/// The memory budget of a request that is decoded completely.
pub fn budget_bytes(frame_bytes: usize) -> usize {
    BUDGET_PER_FRAME_BYTE * frame_bytes + BUDGET_BASE_BYTES
}

/// The API that a frame names. `None` if it is unknown, or the frame is too short.
#[inline]
pub(crate) fn peek_api(frame: &[u8]) -> Option<ApiKey> {
    ApiKey::from_code(i16::from_be_bytes(*frame.first_chunk()?))
}

/// Decodes the body in a frame of `api` before it is served. `None` if it is invalid, or of an unknown version.
pub(crate) fn peek_body<'a, T>(
    api: ApiKey,
    frame: &'a [u8],
    decode: impl FnOnce(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
) -> Option<T> {
    let after_key = frame.strip_prefix(&api.code().to_be_bytes())?;
    let version = i16::from_be_bytes(*after_key.first_chunk()?);
    let mut decoder = WireDecoder::new(frame);
    RequestHeader::decode(&mut decoder, api.spec().request_header_version(version)).ok()?;
    (api.spec().has_version(version)).then(|| decode(&mut decoder, version).ok())?
}

/// What a handler returns.
pub type RequestOutcome = Result<EncodedResponse, CloseReason>;

/// A response that can be sent.
pub struct EncodedResponse {
    /// Its data and file slices, including the size prefix. There are none if the request has no response (a produce
    /// request with acks=0).
    pub pieces: Vec<Piece>,
    pub metrics: HandlerNotes,
}

impl EncodedResponse {
    /// A response about which no handler has noted anything.
    pub fn new(pieces: Vec<Piece>) -> EncodedResponse {
        let metrics = HandlerNotes::default();
        EncodedResponse { pieces, metrics }
    }
}

/// The records of a response that is being written.
#[derive(Default)]
pub struct Slices(pub(crate) Vec<Option<RecordSlice>>);

impl Slices {
    /// Returns what stands for the records in the response.
    pub fn add(&mut self, slice: Option<RecordSlice>) -> Records<'static> {
        let Some(len) = slice.as_ref().map(RecordSlice::len) else {
            return Records::Bytes(Cow::Borrowed(&[]));
        };
        self.0.push(slice);
        let token = self.0.len() as u64 - 1;
        Records::External { token, len }
    }
}

/// Why a request closes its connection, after earlier responses are sent. It is logged.
pub struct CloseReason(pub String);

/// A request with a valid header and a supported version.
pub struct ApiRequest {
    /// The frame, without the size prefix.
    pub frame: Bytes,
    /// The index of the body in the frame.
    pub body_at: usize,
    pub api: ApiKey,
    pub api_version: i16,
    pub correlation_id: i32,
    pub peer: SocketAddr,
    /// The principal that the connection had when the request began.
    pub principal: KafkaPrincipal,
    /// The number of the listener, which determines the advertised addresses in responses.
    pub listener: usize,
    /// The connection, once it has sent a ShareFetch.
    pub share_connection: Option<ConnectionId>,
    /// Whether a broker has forwarded it in an Envelope.
    pub is_forwarded: bool,
    /// Counts the request, and sets the throttle time of its response.
    pub quotas: QuotasOfRequest,
    /// Returned with the response.
    pub metrics: HandlerNotes,
    /// The permit of a large request, held until its response is sent.
    pub permit: Cell<Option<MemoryPermit>>,
    /// Dropped when the next request of the connection may start, if that waits for this one.
    pub next: Cell<Option<OneshotSender<()>>>,
}

impl ApiRequest {
    pub fn version(&self) -> i16 {
        self.api_version
    }

    /// Lets the next request start, because its appends can no longer overtake those of this one.
    pub fn let_next_begin(&self) {
        drop(self.next.take());
    }

    /// Frees the memory of a large frame, for a request that waits and needs only its header from now on.
    pub fn release_body(&mut self) {
        if self.frame.len() >= CHARGED_BYTES_MIN {
            self.frame = Bytes::copy_from_slice(&self.frame[..self.body_at]);
        }
    }

    /// The `client.id` in the header.
    pub fn client_id(&self) -> String {
        let mut decoder = WireDecoder::new(&self.frame);
        let version = self.api.spec().request_header_version(self.api_version);
        let header = RequestHeader::decode(&mut decoder, version);
        let client_id = header.ok().and_then(|header| header.client_id);
        client_id.map_or_else(String::new, Cow::into_owned)
    }

    /// The client's address in Java's format.
    pub fn client_host(&self) -> String {
        format!("/{}", self.peer.ip().to_canonical())
    }

    /// Decodes the body. A body that is invalid or exceeds its memory budget closes the connection.
    pub fn body<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, CloseReason> {
        let budget = budget_bytes(self.frame.len());
        let mut decoder = WireDecoder::with_weights(
            &self.frame[self.body_at..],
            budget,
            TIMES_AN_ELEMENT,
            BYTES_BEYOND_AN_ELEMENT,
        );
        decode(&mut decoder, self.api_version).map_err(|error| self.undecodable(&error))
    }

    fn undecodable(&self, error: &DecodeError) -> CloseReason {
        let (api, version) = (self.api, self.api_version);
        CloseReason(format!(
            "{api:?} version {version} cannot be decoded: {error}"
        ))
    }

    /// Decodes the body of a request from a broker of the cluster, which may name very many partitions:
    /// on another thread, and with a larger memory budget.
    pub async fn body_from_peer<T: Send + 'static>(
        &self,
        decode: impl FnOnce(&mut WireDecoder<'_>, i16) -> Result<T, DecodeError> + Send + 'static,
    ) -> Result<T, CloseReason> {
        let (body, version) = (self.frame.slice(self.body_at..), self.api_version);
        let decoded = ring::compute(move || decode(&mut WireDecoder::from_peer(&body), version));
        decoded.await.map_err(|error| self.undecodable(&error))
    }

    pub fn respond<T>(
        &self,
        body: &T,
        encode: impl FnOnce(&T, &mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> RequestOutcome {
        let mut encoder = self.begin_response();
        // The encoder keeps the first error.
        let _ = encode(body, &mut encoder, self.api_version);
        self.finish_response(encoder)
    }

    /// Begins a response with its header, for bodies that are encoded element by element.
    pub fn begin_response(&self) -> WireEncoder {
        self.begin_response_of(0)
    }

    /// The same with room for this number of partitions.
    pub fn begin_response_of(&self, partitions: usize) -> WireEncoder {
        let mut encoder =
            WireEncoder::with_capacity(RESPONSE_BYTES_USUAL + partitions * PARTITION_BYTES_USUAL);
        encoder.i32(0); // The size, filled in at the end.
        let header = ResponseHeader {
            correlation_id: self.correlation_id,
        };
        let header_version = self.api.spec().response_header_version(self.api_version);
        // The encoder keeps the first error.
        let _ = header.encode(&mut encoder, header_version);
        encoder
    }

    /// Counts the records that the response has of a partition, for that and for the client.
    pub fn count_sent(&self, key: TopicIdPartition, bytes: usize, records: f64) {
        let traffic = Traffic {
            bytes_out: bytes as f64,
            records_out: records,
            requests: 1.0,
            ..Traffic::default()
        };
        self.metrics.add_traffic(traffic);
        count_partition(key, traffic);
    }

    /// Completes a response that [`ApiRequest::begin_response`] began.
    pub fn finish_response(&self, encoder: WireEncoder) -> RequestOutcome {
        self.finish_response_with(encoder, Slices::default())
    }

    /// Completes a response whose records are not copied.
    pub fn finish_response_with(&self, mut encoder: WireEncoder, slices: Slices) -> RequestOutcome {
        self.quotas.complete(&mut encoder);
        let length = i32::try_from(encoder.wire_len()).map_err(|_| EncodeError::TooLong);
        let length = encoder.status().and(length).map_err(|error| {
            let (api, version) = (self.api, self.api_version);
            tracing::error!(?api, version, %error, "could not encode a reply");
            CloseReason(format!("{api:?} version {version} reply: {error}"))
        })?;
        encoder.patch_i32(0, length - SIZE_PREFIX_BYTES as i32);
        count_error_codes(self.api, encoder.error_codes());
        let has_error = encoder.error_codes().iter().any(|it| !it.0.is_none());
        self.metrics.add_traffic(Traffic {
            errors: has_error.into(),
            ..Traffic::default()
        });
        self.metrics.on_throttled(self.quotas.throttle_time());
        Ok(EncodedResponse {
            pieces: pieces(encoder.finish(), slices, self.permit.take()),
            metrics: self.metrics.clone(),
        })
    }

    /// Whether the response is short enough to include error messages, which may be much longer than the
    /// invalid elements.
    pub fn has_room_for_texts(&self, encoder: &WireEncoder) -> bool {
        encoder.len() < TEXTS_BASE_BYTES + TEXTS_PER_FRAME_BYTE * self.frame.len()
    }

    /// Waits until memory is available for a response of `bytes`, which is much larger than the request.
    pub async fn wait_for_room(&self, shard: &Shard, bytes: usize) {
        let mut permit = self.permit.take();
        if permit.is_none() && bytes >= LARGE_REQUEST_BYTES {
            permit = Some(shard.admit(self.api, bytes).await);
        }
        self.permit.set(permit);
    }
}

/// Converts an encoded response, which counts as used memory until it is sent. Small ones are not counted.
pub(crate) fn held(bytes: Vec<u8>, permit: Option<MemoryPermit>) -> Bytes {
    let capacity = bytes.capacity();
    match permit {
        Some(mut permit) => {
            permit.charge.resize(capacity);
            guarded(bytes, permit)
        }
        None if capacity >= CHARGED_BYTES_MIN => guarded(bytes, MemoryCharge::new(capacity)),
        None => Bytes::from(bytes),
    }
}

fn pieces(encoded: EncodedFrame, mut slices: Slices, permit: Option<MemoryPermit>) -> Vec<Piece> {
    let (mut bytes, splices) = (held(encoded.bytes, permit), encoded.splices);
    let mut pieces = Vec::with_capacity(2 * splices.len() + 1);
    let mut at = 0;
    for splice in splices {
        if splice.at > at {
            pieces.push(Piece::Bytes(bytes.slice(at..splice.at)));
            at = splice.at;
        }
        let slice = slices.0[splice.token as usize].take();
        slice.expect("each slice is sent once").send(&mut pieces);
    }
    if at < bytes.len() {
        bytes.advance(at);
        pieces.push(Piece::Bytes(bytes));
    }
    pieces
}
