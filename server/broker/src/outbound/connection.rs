//! A client connection to another broker. Requests are sent without waiting for the responses to earlier
//! ones; responses arrive in the order of the requests.
//!
//! TLS and SASL (`login`) have the settings of this node's listener with the endpoint's name, or those for
//! KRaft controllers.
//!
//! Used on one thread. Invariant: the connection is closed as soon as one response is late, so a later
//! response is never mistaken for it.

mod login;
mod negotiate_versions;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use controller::image::AdvertisedEndpoint;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{DecodeError, EncodeError, WireDecoder, WireEncoder};
use ring::event::{First, LocalNotify, OneshotReceiver, OneshotSender, first_of, oneshot};
use ring::net::{Piece, TcpStream};

pub use self::negotiate_versions::VersionedConnection;
use config::listeners::SecurityProtocol;
use logging::repeated;
use node::state::listener_security::{ListenerSecurity, ListenerSecurityRegistry};

use crate::outbound::connection::login::LoginState;
use crate::request::SIZE_PREFIX_BYTES;
use crate::request::frame::FrameReader;
use crate::transport::{Transport, TransportError};

/// How long a broker may take to accept a connection, and as long for the handshake and the login.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a request to another broker failed.
#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    /// The address cannot be resolved or connected to.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    #[error("cannot connect within {0:?}")]
    ConnectTimeout(Duration),
    #[error("no answer within {0:?}")]
    ResponseTimeout(Duration),
    /// TLS or SASL failed, for this cause.
    #[error("{0}")]
    Security(String),
    /// The connection ended before the response.
    #[error("the connection was closed")]
    Closed,
    #[error("the answer is not valid: {0}")]
    InvalidResponse(#[from] DecodeError),
    #[error("the request cannot be encoded: {0}")]
    InvalidRequest(#[from] EncodeError),
}

/// A pipelined connection to another broker. Dropping it closes the connection.
pub struct BrokerConnection {
    /// That of TCP's handshake; zero if a sandbox hides it.
    pub round_trip: Duration,
    shared: Rc<BrokerConnectionState>,
}

struct BrokerConnectionState {
    transport: Transport,
    endpoint: AdvertisedEndpoint,
    /// What its host was resolved to, and when that was last found to hold.
    address: IpAddr,
    address_checked_at: Cell<Instant>,
    client_id: String,
    next_correlation_id: Cell<i32>,
    /// One piece for each of the last requests of `in_flight`.
    unsent: RefCell<Vec<Piece>>,
    /// Notified when there is something to send.
    queued: LocalNotify,
    in_flight: RefCell<VecDeque<InFlightRequest>>,
    /// Notified when a response has arrived.
    responded: LocalNotify,
    login: RefCell<Option<LoginState>>,
    /// Why TLS or SASL failed.
    security_failure: RefCell<Option<String>>,
    is_closed: Cell<bool>,
    ended: LocalNotify,
    /// Part of a response has arrived.
    is_receiving: Cell<bool>,
}

struct InFlightRequest {
    /// `None` for a step of a login, which checks its response itself.
    correlation_id: Option<i32>,
    frame: OneshotSender<Bytes>,
}

/// Why a connection ends. The requests in flight get [`BrokerConnectionState::closed`].
#[derive(Debug, thiserror::Error)]
enum Disconnect {
    #[error("the broker closed it")]
    ByPeer,
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Login(#[from] OutboundError),
    #[error("an answer that no request waits for")]
    Unexpected,
}

/// A response that is not decoded yet.
pub struct ResponseFrame {
    /// The frame without its size.
    pub frame: Bytes,
    api: ApiKey,
    version: i16,
}

/// The response to a request that was sent.
#[must_use]
pub struct SentRequest {
    frame: OneshotReceiver<Bytes>,
    connection: Rc<BrokerConnectionState>,
    api: ApiKey,
    version: i16,
}

impl SentRequest {
    /// Waits for the response. Closes the connection if it takes longer than `timeout`.
    pub async fn response(self, timeout: Duration) -> Result<ResponseFrame, OutboundError> {
        let Ok(frame) = ring::timer::timeout(timeout, self.frame).await else {
            self.connection.transport.shutdown();
            return Err(OutboundError::ResponseTimeout(timeout));
        };
        Ok(ResponseFrame {
            frame: frame.ok_or_else(|| self.connection.closed())?,
            api: self.api,
            version: self.version,
        })
    }
}

impl ResponseFrame {
    pub fn decode<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut WireDecoder<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, OutboundError> {
        let mut decoder = WireDecoder::from_peer(&self.frame);
        let header_version = self.api.spec().response_header_version(self.version);
        ResponseHeader::decode(&mut decoder, header_version)?;
        Ok(decode(&mut decoder, self.version)?)
    }
}

impl BrokerConnection {
    /// `client_id` names this node in its requests.
    pub async fn open(
        listeners: &ListenerSecurityRegistry,
        endpoint: &AdvertisedEndpoint,
        client_id: String,
        timeout: Duration,
    ) -> Result<BrokerConnection, OutboundError> {
        let Some(security) = listeners.of(&endpoint.name) else {
            let cause = format!("this broker's listener {} is not open", endpoint.name);
            return Err(OutboundError::Security(cause));
        };
        Self::open_with(&security, endpoint, client_id, timeout).await
    }

    async fn open_with(
        security: &ListenerSecurity,
        endpoint: &AdvertisedEndpoint,
        client_id: String,
        timeout: Duration,
    ) -> Result<BrokerConnection, OutboundError> {
        let stream = ring::timer::timeout(timeout, connect(endpoint, timeout)).await;
        let (stream, address) = stream
            .map_err(|_| OutboundError::ConnectTimeout(timeout))?
            .map_err(OutboundError::Connect)?;
        let round_trip = stream.round_trip().unwrap_or_default();
        let shared = Rc::new(BrokerConnectionState {
            transport: Transport::new(stream),
            endpoint: endpoint.clone(),
            address,
            address_checked_at: Cell::new(ring::timer::now()),
            client_id,
            next_correlation_id: Cell::new(0),
            unsent: RefCell::default(),
            queued: LocalNotify::new(),
            in_flight: RefCell::default(),
            responded: LocalNotify::new(),
            login: RefCell::default(),
            security_failure: RefCell::default(),
            is_closed: Cell::new(false),
            ended: LocalNotify::new(),
            is_receiving: Cell::new(false),
        });
        let connection = BrokerConnection { round_trip, shared };
        let started = ring::timer::timeout(timeout, connection.shared.start(security)).await;
        started.map_err(|_| OutboundError::ResponseTimeout(timeout))??;
        Ok(connection)
    }

    /// Sends a request whose body `encode` writes. It is queued for sending when this returns.
    pub fn send_request(
        &self,
        api: ApiKey,
        version: i16,
        encode: impl FnOnce(&mut WireEncoder, i16) -> Result<(), EncodeError>,
    ) -> Result<SentRequest, OutboundError> {
        let shared = &self.shared;
        shared.close_if_moved();
        if shared.is_closed.get() {
            return Err(shared.closed());
        }
        let mut encoder = WireEncoder::new();
        encoder.i32(0); // The size, set at the end.
        let correlation_id = shared.next_correlation_id.get();
        let header = RequestHeader {
            request_api_key: api.code(),
            request_api_version: version,
            correlation_id,
            client_id: Some(shared.client_id.as_str().into()),
        };
        header.encode(&mut encoder, api.spec().request_header_version(version))?;
        encode(&mut encoder, version)?;
        let size = i32::try_from(encoder.len() - SIZE_PREFIX_BYTES);
        encoder.patch_i32(0, size.map_err(|_| EncodeError::TooLong)?);
        shared.next_correlation_id.update(|id| id.wrapping_add(1));
        let (frame, response) = oneshot();
        let in_flight = InFlightRequest {
            correlation_id: Some(correlation_id),
            frame,
        };
        shared.in_flight.borrow_mut().push_back(in_flight);
        let request = Piece::Bytes(encoder.finish().bytes.into());
        shared.unsent.borrow_mut().push(request);
        shared.queued.notify();
        Ok(SentRequest {
            frame: response,
            connection: shared.clone(),
            api,
            version,
        })
    }

    /// Closes the connection when the other machine has been silent for `timeout`. A slow broker is not silent.
    pub fn set_silence_timeout(&self, timeout: Duration) {
        // Where a sandbox lacks the options, the timeouts of the requests remain.
        let _ = self.shared.transport.set_silence_timeout(timeout);
    }

    /// Whether part of a response has arrived.
    pub fn is_receiving(&self) -> bool {
        self.shared.is_receiving.get()
    }

    /// Ends when the connection does.
    pub async fn until_closed(&self) {
        while !self.is_closed() {
            self.shared.ended.wait().await;
        }
    }

    pub fn is_closed(&self) -> bool {
        self.shared.is_closed.get()
    }
}

impl Drop for BrokerConnection {
    fn drop(&mut self) {
        self.shared.transport.shutdown();
    }
}

/// The error code in a response. That of a newer release is UNKNOWN_SERVER_ERROR.
pub fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Tries the addresses of the host one after the other.
pub async fn connect(
    endpoint: &AdvertisedEndpoint,
    timeout: Duration,
) -> io::Result<(TcpStream, IpAddr)> {
    let addresses = ring::net::resolve(&endpoint.host, endpoint.port).await?;
    let share = timeout / addresses.len() as u32;
    let mut failure = None;
    for address in addresses {
        match ring::timer::timeout(share, ring::net::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay()?;
                return Ok((stream, address.ip()));
            }
            Ok(Err(error)) => failure = Some(error),
            Err(_) => failure = Some(io::ErrorKind::TimedOut.into()),
        }
    }
    Err(failure.expect("a host has an address"))
}

impl BrokerConnectionState {
    /// Pods exchange addresses before the name server knows. The node that was reached instead would refuse every request.
    fn close_if_moved(&self) {
        const INTERVAL: Duration = Duration::from_secs(1);
        let (host, address, now) = (&self.endpoint.host, self.address, ring::timer::now());
        if now < self.address_checked_at.get() + INTERVAL {
            return;
        }
        self.address_checked_at.set(now);
        if ring::net::has_moved(host, address) {
            tracing::warn!(host, %address, "closing a connection to an address that its host no longer has");
            self.transport.shutdown();
        }
    }

    /// Completes the TLS handshake, starts the task of the connection, and logs in.
    async fn start(self: &Rc<Self>, security: &ListenerSecurity) -> Result<(), OutboundError> {
        let protocol = security.settings.protocol;
        if self.endpoint.security_protocol != protocol.wire_id() {
            return Err(self.fail(format!(
                "its listener.security.protocol.map differs: here the listener has {}",
                protocol.name()
            )));
        }
        if protocol != SecurityProtocol::Plaintext && !security.settings.is_between_brokers {
            return Err(self.fail("a standalone node has no login for other brokers".into()));
        }
        if let Some(tls) = &security.tls_client {
            let connected = self.transport.connect_tls(tls, &self.endpoint.host).await;
            connected.map_err(|error| match error {
                TransportError::Io(error) => OutboundError::Connect(error),
                other => self.fail(other.to_string()),
            })?;
        }
        ring::spawn(self.clone().run());
        match &security.sasl_client {
            Some(client) => self.log_in(client).await,
            None => Ok(()),
        }
    }

    /// Logs a failure of TLS or SASL. Callers report only the first failure of a series, which is often another.
    fn fail(&self, cause: String) -> OutboundError {
        let AdvertisedEndpoint {
            name, host, port, ..
        } = &self.endpoint;
        let endpoint = format!("{name}://{host}:{port}");
        if let Some(more) = repeated::due(format!("{endpoint} {cause}")) {
            tracing::error!(
                endpoint,
                cause,
                "could not secure a connection to a broker{more}"
            );
        }
        self.security_failure.replace(Some(cause.clone()));
        OutboundError::Security(cause)
    }

    /// The error of requests after the connection's end.
    fn closed(&self) -> OutboundError {
        let cause = self.security_failure.borrow().clone();
        cause.map_or(OutboundError::Closed, OutboundError::Security)
    }

    async fn run(self: Rc<Self>) {
        let (First::A(Err(reason)) | First::B(Err(reason))) =
            first_of(self.receive(), self.send_queued()).await;
        tracing::debug!(client_id = %self.client_id, %reason, "a connection to a broker ended");
        if let Disconnect::Transport(error @ TransportError::Tls(_)) = reason {
            self.fail(error.to_string());
        }
        self.is_closed.set(true);
        self.ended.notify();
        self.transport.shutdown();
        self.in_flight.borrow_mut().clear();
    }

    async fn receive(&self) -> Result<!, Disconnect> {
        let mut reader = FrameReader::of_responses();
        let mut frames = Vec::new();
        loop {
            if self.transport.receive(&mut reader, &mut frames).await? == 0 {
                return Err(Disconnect::ByPeer);
            }
            self.is_receiving
                .set(self.transport.has_partial_frame(&reader));
            for frame in frames.drain(..) {
                self.on_response(frame)?;
            }
        }
    }

    fn on_response(&self, frame: Bytes) -> Result<(), Disconnect> {
        self.responded.notify();
        let found = frame.first_chunk().copied().map(i32::from_be_bytes);
        let first = self.in_flight.borrow_mut().pop_front();
        let first = first.filter(|it| it.correlation_id.is_none_or(|id| Some(id) == found));
        first.ok_or(Disconnect::Unexpected)?.frame.send(frame);
        Ok(())
    }

    async fn send_queued(&self) -> Result<!, Disconnect> {
        loop {
            while self.unsent.borrow().is_empty() {
                self.queued.wait().await;
            }
            self.log_in_again_if_due().await?;
            self.transport.send_pieces(self.unsent.take()).await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use config::ServerConfig;
    use protocol::messages::controlled_shutdown::{
        ControlledShutdownRequest, ControlledShutdownResponse,
    };
    use ring::buffer::PooledBuffer;
    use ring::net::TcpListener;

    use super::*;

    const VERSION: i16 = 0;
    const SOON: Duration = Duration::from_millis(20);
    const LATE: Duration = Duration::from_secs(20);

    fn run(test: impl AsyncFnOnce(BrokerConnection, TcpStream)) {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(async {
            let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
            let listener = TcpListener::bind(any, 16).unwrap();
            let endpoint = AdvertisedEndpoint {
                name: "PLAINTEXT".into(),
                host: "localhost".into(),
                port: listener.local_addr().unwrap().port(),
                security_protocol: 0,
            };
            let listeners = ListenerSecurityRegistry::new(&ServerConfig::local([]).unwrap());
            let connection = BrokerConnection::open(&listeners, &endpoint, "1".into(), LATE)
                .await
                .unwrap();
            test(connection, listener.accept().await.unwrap().0).await;
        });
    }

    fn send_request(
        connection: &BrokerConnection,
        broker_id: i32,
    ) -> Result<SentRequest, OutboundError> {
        let request = ControlledShutdownRequest {
            broker_id,
            ..Default::default()
        };
        connection.send_request(ApiKey::ControlledShutdown, VERSION, |encoder, version| {
            request.encode(encoder, version)
        })
    }

    /// The response to a request, with an error code.
    fn response(correlation_id: i32, error_code: i16) -> Vec<Piece> {
        let mut encoder = WireEncoder::new();
        encoder.i32(0);
        encoder.i32(correlation_id);
        let response = ControlledShutdownResponse {
            error_code,
            ..Default::default()
        };
        response.encode(&mut encoder, VERSION).unwrap();
        encoder.patch_i32(0, encoder.len() as i32 - 4);
        vec![Piece::Bytes(encoder.finish().bytes.into())]
    }

    async fn error_code(pending: SentRequest) -> Result<i16, OutboundError> {
        let response = pending.response(LATE).await?;
        Ok(response
            .decode(ControlledShutdownResponse::decode)?
            .error_code)
    }

    #[test]
    fn requests_are_sent_before_earlier_responses_arrive() {
        run(async |connection, peer| {
            let pending = [1, 2].map(|broker| send_request(&connection, broker).unwrap());
            let mut received = PooledBuffer::new();
            while received.len() < 2 * 16 {
                received = peer.recv(received).await.1;
            }
            assert_eq!(received[..16], *b"\0\0\0\x0c\0\x07\0\0\0\0\0\0\0\0\0\x01");
            assert_eq!(received[16..], *b"\0\0\0\x0c\0\x07\0\0\0\0\0\x01\0\0\0\x02");
            for (id, code) in [(0, 5), (1, 6)] {
                peer.send_pieces(response(id, code)).await.unwrap();
            }
            let [first, second] = pending;
            assert_eq!(error_code(first).await.unwrap(), 5);
            assert_eq!(error_code(second).await.unwrap(), 6);
        });
    }

    #[test]
    fn a_late_response_ends_the_connection() {
        run(async |connection, peer| {
            let [late, next] = [1, 2].map(|broker| send_request(&connection, broker).unwrap());
            let missed = late.response(SOON).await;
            assert!(matches!(missed, Err(OutboundError::ResponseTimeout(SOON))));
            let ended = error_code(next).await;
            assert!(matches!(ended, Err(OutboundError::Closed)), "{ended:?}");
            assert!(connection.is_closed());
            assert!(send_request(&connection, 3).is_err());
            drop(peer);
        });
    }

    #[test]
    fn a_response_to_another_request_ends_the_connection() {
        run(async |connection, peer| {
            let pending = send_request(&connection, 1).unwrap();
            peer.send_pieces(response(7, 0)).await.unwrap();
            let ended = error_code(pending).await;
            assert!(matches!(ended, Err(OutboundError::Closed)), "{ended:?}");
        });
    }
}
