//! A client's connection: receives requests and sends the responses in the same order.
//!
//! Reading pauses while too many requests are in flight, while the shard's buffers exceed their memory limit,
//! while a large request waits or is served, while another shard's mailbox is full, or while the client has
//! exceeded a quota.
//!
//! Invariant: requests are started in the order in which they arrive.

pub(crate) mod dispatch;
pub(crate) mod registry;
pub(crate) mod response_queue;
mod shard_affinity;
mod throttle;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use ring::event::{LocalNotify, oneshot};
use ring::net::{OutgoingChunk, TcpStream};
use security::principal::KafkaPrincipal;

use crate::connection::dispatch::RequestAdmissionGuards;
use crate::connection::response_queue::ResponseQueue;
use crate::connection::shard_affinity::PreferredShardHint;
use crate::handle::RequestOrdering;
use crate::logging::repeated;
use crate::quota::connection_throttle::ConnectionThrottle;
use crate::request::ConnectionCloseReason;
use crate::request::frame::FrameReader;
use crate::shard::memory_admission::LARGE_REQUEST_BYTES;
use crate::shard::{Shard, ShardId};

/// The maximum number of requests of a connection that have no response yet.
const REQUESTS_IN_FLIGHT_MAX: usize = 64;

/// A connection on the shard that serves it.
pub struct ClientConnection {
    /// The number of its listener.
    pub listener: usize,
    pub peer: SocketAddr,
    principal: RefCell<KafkaPrincipal>,
    stream: TcpStream,
    responses: Rc<ResponseQueue>,
    /// The number of requests up to the last one with [`RequestOrdering::Changes`].
    changes: Cell<u64>,
    /// The number of requests up to the last one with [`RequestOrdering::Appends`].
    appends: Cell<u64>,
    last_active: Cell<Instant>,
    partial: Cell<bool>,
    sending: Cell<bool>,
    reason: RefCell<Option<String>>,
    /// Received by the shard that served the connection before.
    first_request: Cell<Option<Bytes>>,
    /// The shard that continues to serve the connection.
    moves_to: Cell<Option<ShardId>>,
    throttle: ConnectionThrottle,
    /// Notified when the node closes the connection, which ends a wait for a quota.
    closed: LocalNotify,
    /// Notified when the connection has ended, so that its waiting fetches end.
    pub ended: LocalNotify,
}

/// A connection on its way to another shard. No request is being served.
pub struct MovedConnection {
    /// The shard that continues to serve it.
    pub to: ShardId,
    listener: usize,
    peer: SocketAddr,
    stream: TcpStream,
    request: Bytes,
}

impl MovedConnection {
    /// The connection on its new shard, which first serves the request that has arrived.
    pub fn arrive(self) -> Rc<ClientConnection> {
        let connection = ClientConnection::new(self.listener, self.peer, self.stream);
        connection.first_request.set(Some(self.request));
        connection
    }
}

impl ClientConnection {
    pub fn new(listener: usize, peer: SocketAddr, stream: TcpStream) -> Rc<ClientConnection> {
        Rc::new(ClientConnection {
            listener,
            peer,
            principal: RefCell::new(KafkaPrincipal::anonymous()),
            stream,
            responses: Rc::default(),
            changes: Cell::new(0),
            appends: Cell::new(0),
            last_active: Cell::new(ring::timer::now()),
            partial: Cell::new(false),
            sending: Cell::new(false),
            reason: RefCell::new(None),
            first_request: Cell::new(None),
            moves_to: Cell::new(None),
            throttle: ConnectionThrottle::default(),
            closed: LocalNotify::new(),
            ended: LocalNotify::new(),
        })
    }

    /// Serves the connection until it is closed or continues on another shard. That one gets what is
    /// returned.
    pub async fn run(self: Rc<Self>, shard: Rc<Shard>) -> Option<MovedConnection> {
        let writer = self.write_responses(&shard);
        let reader = self.read_requests(&shard);
        ring::event::first_of(reader, writer).await;
        if let Some(to) = self.moves_to.get() {
            return Some(MovedConnection {
                to,
                listener: self.listener,
                peer: self.peer,
                stream: self.stream.clone(),
                request: self.first_request.take()?,
            });
        }
        self.stream.shutdown();
        self.ended.notify();
        if let Some(reason) = self.reason.take()
            && let Some(more) = repeated::due(format!("{} {reason}", self.peer.ip()))
        {
            tracing::info!(peer = %self.peer, reason, "connection closed{more}");
        }
        None
    }

    /// Closes the connection and drops its requests in progress.
    pub fn close(&self, reason: &str) {
        self.reason
            .borrow_mut()
            .get_or_insert_with(|| reason.to_owned());
        self.closed.notify();
        self.stream.shutdown();
    }

    /// The client's identity.
    pub fn principal(&self) -> KafkaPrincipal {
        self.principal.borrow().clone()
    }

    /// When bytes were last received or sent.
    pub fn last_active(&self) -> Instant {
        self.last_active.get()
    }

    /// Whether a request is incomplete and no more of it has arrived.
    pub fn waits_for_rest(&self) -> bool {
        self.partial.get() && self.stream.unreceived_bytes().is_ok_and(|bytes| bytes == 0)
    }

    /// Whether responses are being sent.
    pub fn is_sending(&self) -> bool {
        self.sending.get()
    }

    /// Whether no request is in flight.
    pub fn is_idle(&self) -> bool {
        self.responses.is_empty()
    }

    async fn read_requests(self: &Rc<Self>, shard: &Rc<Shard>) {
        let mut reader = FrameReader::new(shard.config.socket_request_max_bytes);
        let mut frames = Vec::new();
        let mut priority = None;
        let moved = self.first_request.take();
        let mut may_move = moved.is_none();
        if let Some(request) = moved {
            self.begin(shard, request).await;
        }
        loop {
            self.responses.wait_below(REQUESTS_IN_FLIGHT_MAX).await;
            if !self.wait_while_held(shard, &mut priority).await {
                return;
            }
            let partial = reader.partial_bytes() > 0;
            let holds = || partial || !self.responses.is_empty();
            shard.wait_for_room(partial, holds, &mut priority).await;
            let (buffer, limit) = reader.take_buffer();
            let (received, buffer) = self.stream.recv_at_most(buffer, limit).await;
            match received {
                Ok(0) => return,
                Ok(_) => self.last_active.set(ring::timer::now()),
                Err(error) => {
                    tracing::debug!(peer = %self.peer, %error, "could not receive from a client");
                    return;
                }
            }
            if let Err(error) = reader.put_buffer(buffer, &mut frames) {
                self.close(&error.to_string());
                return;
            }
            self.partial.set(reader.partial_bytes() > 0);
            if may_move
                && reader.partial_bytes() == 0
                && self.is_idle()
                && let [request] = &frames[..]
            {
                match shard_affinity::shard_affinity_of(request, shard.count()) {
                    PreferredShardHint::Unknown => {}
                    PreferredShardHint::Owner(owner) if owner != shard.id => {
                        self.first_request.set(frames.pop());
                        self.moves_to.set(Some(owner));
                        return;
                    }
                    PreferredShardHint::Any | PreferredShardHint::Owner(_) => may_move = false,
                }
            }
            for frame in frames.drain(..) {
                self.responses.wait_below(REQUESTS_IN_FLIGHT_MAX).await;
                if !self.wait_for_quotas(shard, &mut priority).await {
                    return;
                }
                self.begin(shard, frame).await;
            }
        }
    }

    /// Starts a request. A large one waits for its permit and is served alone, since it is served
    /// in several steps. Others wait for earlier requests as their [`RequestOrdering`] requires.
    async fn begin(self: &Rc<Self>, shard: &Rc<Shard>, frame: Bytes) {
        let weight = dispatch::weight_bytes(&frame);
        if weight < LARGE_REQUEST_BYTES {
            let mut admitted = RequestAdmissionGuards::default();
            let mut next_may_begin = None;
            let order = dispatch::order_of(&frame);
            match order {
                RequestOrdering::Free
                | RequestOrdering::Appends
                | RequestOrdering::AppendsAndHoldsNext
                | RequestOrdering::Changes => {}
                RequestOrdering::Reads => {
                    self.responses.wait_for_responses(self.changes.get()).await
                }
                RequestOrdering::ReadsLogs | RequestOrdering::ChangesLogs => {
                    let last = self.changes.get().max(self.appends.get());
                    self.responses.wait_for_responses(last).await;
                }
            }
            let number = self.responses.begun() + 1;
            match order {
                RequestOrdering::Free | RequestOrdering::Reads | RequestOrdering::ReadsLogs => {}
                RequestOrdering::Appends => self.appends.set(number),
                RequestOrdering::AppendsAndHoldsNext => {
                    self.appends.set(number);
                    let (next, receiver) = oneshot();
                    (admitted.next, next_may_begin) = (Some(next), Some(receiver));
                }
                RequestOrdering::Changes | RequestOrdering::ChangesLogs => self.changes.set(number),
            }
            dispatch::begin(shard, self, frame, admitted, self.responses.reserve());
            if let Some(next_may_begin) = next_may_begin {
                next_may_begin.await;
            }
            return;
        }
        self.responses.wait_below(1).await;
        let permit = shard.admission.admit(weight).await;
        // Estimating the size took one pass over the frame, and decoding takes another.
        ring::yield_now().await;
        let admitted = RequestAdmissionGuards {
            permit: Some(permit),
            next: None,
        };
        dispatch::begin(shard, self, frame, admitted, self.responses.reserve());
        self.responses.wait_below(1).await;
    }

    async fn write_responses(&self, shard: &Shard) {
        loop {
            let mut pieces: Vec<OutgoingChunk> = Vec::new();
            let mut close = None;
            for outcome in self.responses.ready().await {
                match outcome {
                    Ok(response) => pieces.extend(response),
                    Err(ConnectionCloseReason(reason)) => {
                        close = Some(reason);
                        break;
                    }
                }
            }
            self.sending.set(true);
            if !pieces.is_empty()
                && let Err(error) = self.stream.send_pieces(pieces).await
            {
                tracing::debug!(peer = %self.peer, %error, "could not send to a client");
                return;
            }
            self.sending.set(false);
            self.last_active.set(ring::timer::now());
            if let Some(reason) = close {
                self.close(&reason);
                return;
            }
            if shard.is_stopping() && self.is_idle() {
                return;
            }
        }
    }
}
