//! A client's connection: receives requests and sends the responses in the same order.
//!
//! Reading pauses while too many requests are in flight, while the node lacks `memory`,
//! while a large request waits or is served, while another shard's mailbox is full, or while the client has
//! exceeded a quota.
//!
//! A connection begins with the TLS handshake (`secure`) and the SASL login (`authentication`) that its listener
//! requires, within the limits of `pending_logins`.
//!
//! Invariants: requests are started in the order in which they arrive, none before the login, and none once the
//! node stops (`drain`) or an earlier request has failed in a way that closes the connection.

pub mod authentication;
pub mod client_software;
mod console_address;
pub(crate) mod dispatch;
mod drain;
mod memory;
mod pending_logins;
pub mod registry;
mod secure;
mod shard_affinity;
mod stalls;
mod throttle;

use std::cell::{Cell, OnceCell, RefCell};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use logging::rate_limit::LineLimit;
use logging::repeated;
use node::metrics::connections::{ClientSoftware, ConnectionCount};
use node::metrics::requests::QueuedRequestTimes;
use node::metrics::scalars::{ShardCounterKind, ShardGaugeGuard, ShardGaugeKind};
use node::quota::connection_throttle::ConnectionThrottle;
use node::state::share_sessions::ConnectionId;
use ring::event::{First, LocalNotify, first_of, oneshot};
use ring::net::{Piece, TcpStream};
use security::principal::KafkaPrincipal;

use crate::audit::Login;
use crate::connection::authentication::{SaslAuthenticator, Verdict};
use crate::connection::dispatch::{Admission, Dispatcher};
use crate::connection::memory::Grant;
use crate::connection::secure::SaslState;
use crate::connection::shard_affinity::ShardAffinity;
use crate::handlers::{self, Pass, RequestOrdering};
use crate::request::CloseReason;
use crate::request::frame::FrameReader;
use crate::request::response_queue::ResponseQueue;
use crate::shard::memory_admission::{Kind, LARGE_REQUEST_BYTES, PermitWatch};
use crate::shard::{Shard, ShardId};
use crate::transport::{Transport, TransportError};

/// The maximum number of requests of a connection that have no response yet.
const REQUESTS_IN_FLIGHT_MAX: usize = 64;

/// A connection on the shard that serves it.
pub struct ClientConnection {
    /// The number of its listener.
    pub listener: usize,
    pub peer: SocketAddr,
    /// The address that its requests have: `peer`, or that of a console's browser.
    client: Cell<SocketAddr>,
    principal: RefCell<KafkaPrincipal>,
    transport: Transport,
    responses: Rc<ResponseQueue>,
    /// The number of requests up to the last one with [`RequestOrdering::Changes`].
    changes: Cell<u64>,
    /// The number of requests up to the last one with [`RequestOrdering::Appends`].
    appends: Cell<u64>,
    /// The number of requests up to the last Fetch. The next one may continue its session.
    fetches: Cell<u64>,
    last_active: Cell<Instant>,
    partial: Cell<bool>,
    sending: Cell<bool>,
    /// Those that its requests have got to exceed the limit of memory.
    permits: RefCell<Vec<PermitWatch>>,
    /// When the stopping node has ended its direction.
    finished_sending: OnceCell<Instant>,
    reason: RefCell<Option<String>>,
    /// What the task that reads gets from the shard that served the connection before.
    reader_state: Cell<Option<ReaderState>>,
    throttle: ConnectionThrottle,
    /// Those of its last request.
    traffic: RefCell<Option<Rc<node::traffic::ClientCounters>>>,
    /// Set by its first ShareFetch.
    share_id: Cell<Option<ConnectionId>>,
    /// `None` once the connection has ended here. Its requests may hold it for longer.
    counted: RefCell<Option<ConnectionCount>>,
    /// Notified when the node closes the connection, which ends whatever it waits for.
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
    client: SocketAddr,
    principal: KafkaPrincipal,
    share_id: Option<ConnectionId>,
    software: ClientSoftware,
    transport: Transport,
    reader_state: ReaderState,
}

struct ReaderState {
    /// They have arrived, and are served first.
    requests: Vec<Bytes>,
    reader: FrameReader,
    authentication: Option<Box<SaslAuthenticator>>,
    affinity: ShardAffinity,
}

impl MovedConnection {
    /// The connection on its new shard, which first serves the requests that have arrived.
    pub fn arrive(self) -> Rc<ClientConnection> {
        let counted = ConnectionCount::arrived(self.listener, &self.software);
        let connection = ClientConnection::over(self.transport, self.listener, self.peer, counted);
        connection.client.set(self.client);
        connection.share_id.set(self.share_id);
        connection.principal.replace(self.principal);
        connection.reader_state.set(Some(self.reader_state));
        connection
    }
}

impl ClientConnection {
    pub fn new(listener: usize, peer: SocketAddr, stream: TcpStream) -> Rc<ClientConnection> {
        let counted = ConnectionCount::accepted(listener);
        ClientConnection::over(Transport::new(stream), listener, peer, counted)
    }

    fn over(
        transport: Transport,
        listener: usize,
        peer: SocketAddr,
        counted: ConnectionCount,
    ) -> Rc<ClientConnection> {
        Rc::new(ClientConnection {
            listener,
            peer,
            client: Cell::new(peer),
            principal: RefCell::new(KafkaPrincipal::anonymous()),
            transport,
            responses: Rc::default(),
            changes: Cell::new(0),
            appends: Cell::new(0),
            fetches: Cell::new(0),
            last_active: Cell::new(ring::timer::now()),
            partial: Cell::new(false),
            sending: Cell::new(false),
            permits: RefCell::default(),
            finished_sending: OnceCell::new(),
            reason: RefCell::new(None),
            reader_state: Cell::new(None),
            share_id: Cell::new(None),
            throttle: ConnectionThrottle::default(),
            traffic: RefCell::default(),
            counted: RefCell::new(Some(counted)),
            closed: LocalNotify::new(),
            ended: LocalNotify::new(),
        })
    }

    /// Serves the connection until it has ended or continues on another shard. That one gets what is
    /// returned; otherwise the caller closes the transport.
    pub async fn run(self: Rc<Self>, shard: Rc<Shard>) -> Option<MovedConnection> {
        let dispatcher = Dispatcher::new(&shard);
        let ended = {
            let reader = pin!(self.read_requests(&shard, &dispatcher));
            let writer = pin!(self.write_responses());
            // One that was closed on its arrival does not serve the request that moved with it.
            first_of(self.closed.wait(), first_of(reader, writer)).await
        };
        dispatcher.abandon_fetches(&self);
        let counted = self.counted.take();
        if let First::B(First::A(Some((to, reader_state)))) = ended {
            return Some(MovedConnection {
                to,
                listener: self.listener,
                peer: self.peer,
                client: self.client.get(),
                principal: self.principal(),
                share_id: self.share_id.get(),
                software: counted?.leave(),
                transport: self.transport.hand_over(),
                reader_state,
            });
        }
        self.ended.notify();
        self.close_share_sessions(&shard);
        if let Some(reason) = self.reason.take()
            && let Some(more) = close_line_due(self.peer.ip(), &reason)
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
        self.transport.shutdown();
    }

    pub fn principal(&self) -> KafkaPrincipal {
        self.principal.borrow().clone()
    }

    /// When a receive or a send last began or ended.
    pub fn last_active(&self) -> Instant {
        self.last_active.get()
    }

    /// Whether responses are being sent.
    pub fn is_sending(&self) -> bool {
        self.sending.get()
    }

    /// The number of requests that have begun on this shard.
    pub fn requests(&self) -> u64 {
        self.responses.begun()
    }

    /// Whether no request is in flight.
    pub fn is_idle(&self) -> bool {
        self.responses.is_empty()
    }

    fn close_share_sessions(&self, shard: &Rc<Shard>) {
        if let Some(id) = self.share_id.get() {
            handlers::of(shard).close_share_sessions(shard, id);
        }
    }

    /// Whether another shard could continue: nothing is in progress, and no quota holds the connection.
    fn may_move(&self, shard: &Shard) -> bool {
        let is_held = self.throttle.planned_end().is_some() || shard.is_stopping();
        self.is_idle() && !self.is_sending() && !is_held
    }

    /// Returns the next shard, or `None` if the connection has ended.
    async fn read_requests(
        self: &Rc<Self>,
        shard: &Rc<Shard>,
        dispatcher: &Dispatcher,
    ) -> Option<(ShardId, ReaderState)> {
        let mut frames = Vec::new();
        let mut grant = Grant::default();
        let mut affinity = ShardAffinity::default();
        let mut reader = FrameReader::new(shard.config.socket_request_max_bytes);
        let mut sasl = match self.reader_state.take() {
            Some(moved) => {
                (frames, reader, affinity) = (moved.requests, moved.reader, moved.affinity);
                self.partial.set(self.transport.has_partial_frame(&reader));
                SaslState {
                    authentication: moved.authentication,
                    ..SaslState::default()
                }
            }
            None => self.secure(shard).await?,
        };
        let mut later_frames = ShardGaugeGuard::empty(ShardGaugeKind::QueuedRequests);
        loop {
            let received_at = ring::timer::now();
            if let Some(first) = frames.first().filter(|_| sasl.is_complete())
                && self.may_move(shard)
                && let Some(to) = affinity.next_shard(shard, first)
            {
                sasl.record_login(shard, first);
                let state = ReaderState {
                    requests: frames,
                    reader,
                    authentication: sasl.authentication,
                    affinity,
                };
                ShardCounterKind::ConnectionsMovedAway.add(1);
                return Some((to, state));
            }
            for (later, frame) in (0..frames.len()).rev().zip(frames.drain(..)) {
                let times = QueuedRequestTimes::new(received_at);
                later_frames.set(later);
                self.note_client_software(&frame);
                affinity.on_request(&frame);
                self.responses.wait_below(REQUESTS_IN_FLIGHT_MAX).await;
                self.wait_for_quotas(shard, &mut grant.exceeding).await;
                let frame = grant.end(frame);
                let is_ending = shard.is_stopping() || self.responses.is_closing();
                if !is_ending && self.authenticate(shard, &mut sasl, &frame).await {
                    self.begin(shard, dispatcher, &frame, times).await;
                }
            }
            self.responses.wait_below(REQUESTS_IN_FLIGHT_MAX).await;
            self.wait_while_held(shard, &mut grant.exceeding).await;
            // A login has its own limit on memory, and must not take the permit that others wait for.
            if sasl.pending.is_none() {
                self.wait_for_room(shard, &mut reader, &mut grant).await;
            }
            self.receive(&mut reader, &mut frames, &sasl).await?;
        }
    }

    /// Receives once. Returns `None` if the connection has ended.
    async fn receive(
        &self,
        reader: &mut FrameReader,
        frames: &mut Vec<Bytes>,
        sasl: &SaslState<'_>,
    ) -> Option<()> {
        if let Some(authentication) = &sasl.authentication {
            reader.login_size_max = authentication.frame_bytes_max();
        }
        self.last_active.set(ring::timer::now());
        let received = self.transport.receive(reader, frames).await;
        let received = received.map_err(|error| self.on_transport_error(&error));
        let bytes = received.ok().filter(|bytes| *bytes > 0)?;
        self.last_active.set(ring::timer::now());
        self.partial.set(self.transport.has_partial_frame(reader));
        if let Some(pending) = &sasl.pending {
            pending.on_received(bytes);
        }
        Some(())
    }

    /// Clients may end their connections at any time, so errors of the socket are not reported.
    fn on_transport_error(&self, error: &TransportError) {
        match error {
            TransportError::Io(error) => {
                tracing::debug!(peer = %self.peer, %error, "lost a client's connection");
            }
            TransportError::Frame(_) | TransportError::Tls(_) => self.close(&error.to_string()),
        }
    }

    /// Passes a frame to SASL, if the listener has it. Returns whether it is a request to serve.
    async fn authenticate(&self, shard: &Shard, sasl: &mut SaslState<'_>, frame: &[u8]) -> bool {
        sasl.record_login(shard, frame);
        let Some(authentication) = &mut sasl.authentication else {
            return true;
        };
        let verdict = authentication.on_frame(shard, self, frame);
        match verdict.await {
            Verdict::Serve => return true,
            Verdict::Handled => {}
            Verdict::Authenticated(principal) => {
                let mechanism = authentication.mechanism();
                sasl.unrecorded = Login::new(&principal, mechanism, self.peer, self.listener);
                self.principal.replace(principal);
                sasl.pending = None;
            }
        }
        false
    }

    /// Starts a request. A large one waits for its permit and is served alone, since it is served
    /// in several steps. Others wait for earlier requests as their [`RequestOrdering`] requires.
    async fn begin(
        self: &Rc<Self>,
        shard: &Shard,
        dispatcher: &Dispatcher,
        frame: &Bytes,
        times: QueuedRequestTimes,
    ) {
        use RequestOrdering::*;
        let head = match dispatcher.read_head(frame) {
            Ok(head) => head,
            Err(reason) => return self.responses.reserve().close(reason),
        };
        let weight = head.weight_bytes();
        if weight < LARGE_REQUEST_BYTES {
            let mut admitted = Admission::default();
            let mut next_may_begin = None;
            let (order, number) = (head.order(), self.responses.begun() + 1);
            let mut after = match order {
                Free | Appends | AppendsAndHoldsNext | Changes => 0,
                Reads => self.changes.get(),
                ReadsLogs | ChangesLogs => self.changes.get().max(self.appends.get()),
            };
            if head.api.pass == Some(Pass::Fetch) {
                after = after.max(self.fetches.replace(number));
            }
            self.responses.wait_for_responses(after).await;
            match order {
                Free | Reads | ReadsLogs => {}
                Appends => self.appends.set(number),
                AppendsAndHoldsNext => {
                    self.appends.set(number);
                    let (next, receiver) = oneshot();
                    (admitted.next, next_may_begin) = (Some(next), Some(receiver));
                }
                Changes | ChangesLogs => self.changes.set(number),
            }
            dispatcher.begin(self, head, times, admitted);
            if let Some(next_may_begin) = next_may_begin {
                next_may_begin.await;
            }
            return;
        }
        self.responses.wait_below(1).await;
        let permit = shard.admit(head.key, weight).await;
        self.watch_permit(permit.exceeding.as_ref(), Kind::of(head.key));
        // Estimating the size took one pass over the frame, and decoding takes another.
        ring::yield_now().await;
        let admitted = Admission {
            permit: Some(permit),
            next: None,
        };
        dispatcher.begin(self, head, times, admitted);
        self.responses.wait_below(1).await;
    }

    async fn write_responses(&self) {
        let mut responses = Vec::new();
        loop {
            let mut pieces: Vec<Piece> = Vec::new();
            let mut close = None;
            self.responses.ready(&mut responses).await;
            for queued in &mut responses {
                if let Some(times) = &mut queued.times {
                    times.begin_sending();
                }
                match &mut queued.outcome {
                    Ok(response) if pieces.is_empty() => {
                        pieces = std::mem::take(&mut response.pieces)
                    }
                    Ok(response) => pieces.append(&mut response.pieces),
                    Err(CloseReason(reason)) => {
                        close = Some(std::mem::take(reason));
                        break;
                    }
                }
            }
            self.sending.set(true);
            self.last_active.set(ring::timer::now());
            if !pieces.is_empty() {
                if let Err(error) = self.transport.send_pieces(pieces).await {
                    self.on_transport_error(&error);
                    return;
                }
                // The send time of these requests ends at the latest reading.
                ring::timer::read_clock();
            }
            responses.clear();
            self.sending.set(false);
            self.last_active.set(ring::timer::now());
            if let Some(reason) = close {
                self.close(&reason);
                return;
            }
        }
    }
}

/// Returns `None` if the line about a closed connection is to be suppressed, otherwise a text to append to it.
/// Reasons may have text from the peer, so different ones are limited too.
fn close_line_due(peer: IpAddr, reason: &str) -> Option<String> {
    static LINES: LineLimit = LineLimit::new(1000, 100);
    let equal = repeated::due(format!("{peer} {reason}"))?;
    Some(equal + &LINES.due(peer)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_varies_the_reason_gets_a_limited_number_of_lines() {
        let due = |host, size: u32| {
            let peer = IpAddr::from([127, 0, 9, host]);
            close_line_due(peer, &format!("a frame of {size} bytes"))
        };
        assert_eq!(due(1, 0).as_deref(), Some(""));
        assert!((1..150).filter_map(|size| due(1, size)).count() < 149);
        assert!(due(2, 0).is_some());
    }
}
