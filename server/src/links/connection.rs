//! A client connection to another broker. Requests are sent without waiting for the responses to earlier
//! ones; responses arrive in the order of the requests.
//!
//! Used on one shard. Invariant: the connection is closed as soon as one response is late, so a later
//! response is never mistaken for it.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use controller::image::Endpoint;
use protocol::api::ApiKey;
use protocol::messages::header::{RequestHeader, ResponseHeader};
use protocol::wire::{DecodeError, Decoder, EncodeError, Encoder};
use ring::event::{Event, First, OneshotReceiver, OneshotSender, first_of, oneshot};
use ring::net::{Piece, Stream};

use crate::request::SIZE_PREFIX_BYTES;
use crate::request::frame::{FrameError, FrameReader};

/// Why a request to another broker failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// The address cannot be resolved or connected to.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The connection was not established within this time.
    #[error("cannot connect within {0:?}")]
    ConnectTimeout(Duration),
    /// No response arrived within this time.
    #[error("no answer within {0:?}")]
    AnswerTimeout(Duration),
    /// The connection ended before the response.
    #[error("the connection was closed")]
    Closed,
    /// The response cannot be decoded.
    #[error("the answer is not valid: {0}")]
    InvalidAnswer(#[from] DecodeError),
    /// The request cannot be encoded.
    #[error("the request cannot be encoded: {0}")]
    InvalidRequest(#[from] EncodeError),
}

/// A pipelined connection to another broker. Dropping it closes the connection.
pub struct Connection {
    shared: Rc<Shared>,
}

struct Shared {
    stream: Stream,
    client_id: String,
    next_correlation_id: Cell<i32>,
    unsent: RefCell<Vec<Piece>>,
    /// Notified when there is something to send.
    queued: Event,
    unanswered: RefCell<VecDeque<Unanswered>>,
    is_closed: Cell<bool>,
    /// Part of a response has arrived.
    is_receiving: Cell<bool>,
}

struct Unanswered {
    correlation_id: i32,
    frame: OneshotSender<Bytes>,
}

/// Why a connection ends. The requests in flight get [`ConnectionError::Closed`].
#[derive(Debug, thiserror::Error)]
enum Broken {
    #[error("the broker closed it")]
    ByPeer,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("an answer that no request waits for")]
    Unexpected,
}

/// A response that is not decoded yet.
pub struct Answer {
    /// The frame without its size.
    pub frame: Bytes,
    api: ApiKey,
    version: i16,
}

/// The response to a request that was sent.
#[must_use]
pub struct Asked {
    frame: OneshotReceiver<Bytes>,
    connection: Rc<Shared>,
    api: ApiKey,
    version: i16,
}

impl Asked {
    /// Waits for the response. Closes the connection if it takes longer than `timeout`.
    pub async fn answer(self, timeout: Duration) -> Result<Answer, ConnectionError> {
        let Ok(frame) = ring::timer::timeout(timeout, self.frame).await else {
            self.connection.stream.shutdown();
            return Err(ConnectionError::AnswerTimeout(timeout));
        };
        Ok(Answer {
            frame: frame.ok_or(ConnectionError::Closed)?,
            api: self.api,
            version: self.version,
        })
    }
}

impl Answer {
    /// Decodes the response.
    pub fn decode<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut Decoder<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, ConnectionError> {
        let mut decoder = Decoder::from_peer(&self.frame);
        let header_version = self.api.spec().response_header_version(self.version);
        ResponseHeader::decode(&mut decoder, header_version)?;
        Ok(decode(&mut decoder, self.version)?)
    }
}

impl Connection {
    /// Connects to a broker. `client_id` names this node in its requests.
    pub async fn open(
        endpoint: &Endpoint,
        client_id: String,
        timeout: Duration,
    ) -> Result<Connection, ConnectionError> {
        let stream = ring::timer::timeout(timeout, connect(endpoint, timeout)).await;
        let stream = stream
            .map_err(|_| ConnectionError::ConnectTimeout(timeout))?
            .map_err(ConnectionError::Connect)?;
        let shared = Rc::new(Shared {
            stream,
            client_id,
            next_correlation_id: Cell::new(0),
            unsent: RefCell::default(),
            queued: Event::new(),
            unanswered: RefCell::default(),
            is_closed: Cell::new(false),
            is_receiving: Cell::new(false),
        });
        ring::spawn(shared.clone().run());
        Ok(Connection { shared })
    }

    /// Sends a request whose body `encode` writes. It is queued for sending when this returns.
    pub fn ask(
        &self,
        api: ApiKey,
        version: i16,
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<Asked, ConnectionError> {
        Ok(Asked {
            frame: self.shared.send(api, version, encode)?,
            connection: self.shared.clone(),
            api,
            version,
        })
    }

    /// Whether part of a response has arrived.
    pub fn is_receiving(&self) -> bool {
        self.shared.is_receiving.get()
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.shared.is_closed.get()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.shared.stream.shutdown();
    }
}

/// Tries the addresses of the host one after the other.
async fn connect(endpoint: &Endpoint, timeout: Duration) -> io::Result<Stream> {
    let addresses = ring::net::resolve(&endpoint.host, endpoint.port).await?;
    let share = timeout / addresses.len() as u32;
    let mut failure = None;
    for address in addresses {
        match ring::timer::timeout(share, ring::net::connect(address)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay()?;
                return Ok(stream);
            }
            Ok(Err(error)) => failure = Some(error),
            Err(_) => failure = Some(io::ErrorKind::TimedOut.into()),
        }
    }
    Err(failure.expect("a host has an address"))
}

impl Shared {
    fn send(
        &self,
        api: ApiKey,
        version: i16,
        encode: impl FnOnce(&mut Encoder, i16) -> Result<(), EncodeError>,
    ) -> Result<OneshotReceiver<Bytes>, ConnectionError> {
        if self.is_closed.get() {
            return Err(ConnectionError::Closed);
        }
        let correlation_id = self.next_correlation_id.get();
        let mut encoder = Encoder::new();
        encoder.i32(0); // The size, set at the end.
        let header = RequestHeader {
            request_api_key: api.code(),
            request_api_version: version,
            correlation_id,
            client_id: Some(self.client_id.as_str().into()),
        };
        header.encode(&mut encoder, api.spec().request_header_version(version))?;
        encode(&mut encoder, version)?;
        let size = i32::try_from(encoder.len() - SIZE_PREFIX_BYTES);
        encoder.patch_i32(0, size.map_err(|_| EncodeError::TooLong)?);
        self.next_correlation_id.set(correlation_id.wrapping_add(1));
        let (frame, answer) = oneshot();
        let unanswered = Unanswered {
            correlation_id,
            frame,
        };
        self.unanswered.borrow_mut().push_back(unanswered);
        let request = Bytes::from(encoder.finish().bytes);
        self.unsent.borrow_mut().push(Piece::Bytes(request));
        self.queued.notify();
        Ok(answer)
    }

    async fn run(self: Rc<Self>) {
        let (First::A(ended) | First::B(ended)) =
            first_of(self.receive(), self.send_queued()).await;
        if let Err(reason) = ended {
            tracing::debug!(client_id = %self.client_id, %reason, "a connection to a broker ended");
        }
        self.is_closed.set(true);
        self.stream.shutdown();
        self.unanswered.borrow_mut().clear();
    }

    async fn receive(&self) -> Result<(), Broken> {
        let mut reader = FrameReader::of_answers();
        let mut frames = Vec::new();
        loop {
            let (buffer, limit) = reader.take_buffer();
            let (received, buffer) = self.stream.recv_at_most(buffer, limit).await;
            if received? == 0 {
                return Err(Broken::ByPeer);
            }
            reader.put_buffer(buffer, &mut frames)?;
            self.is_receiving.set(reader.partial_bytes() > 0);
            for frame in frames.drain(..) {
                self.answer(frame)?;
            }
        }
    }

    fn answer(&self, frame: Bytes) -> Result<(), Broken> {
        let found = frame.first_chunk().copied().map(i32::from_be_bytes);
        let first = self.unanswered.borrow_mut().pop_front();
        match first {
            Some(first) if Some(first.correlation_id) == found => {
                first.frame.send(frame);
                Ok(())
            }
            _ => Err(Broken::Unexpected),
        }
    }

    async fn send_queued(&self) -> Result<(), Broken> {
        loop {
            let pieces = std::mem::take(&mut *self.unsent.borrow_mut());
            match pieces.is_empty() {
                true => self.queued.wait().await,
                false => self.stream.send_pieces(pieces).await.map(drop)?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use protocol::messages::controlled_shutdown::{
        ControlledShutdownRequest, ControlledShutdownResponse,
    };
    use ring::buffer::Buffer;
    use ring::net::{Listener, ReusePort};

    use super::*;

    const VERSION: i16 = 0;
    const SOON: Duration = Duration::from_millis(20);
    const LATE: Duration = Duration::from_secs(20);

    fn run(test: impl AsyncFnOnce(Connection, Stream)) {
        let mut runtime = ring::Runtime::new(ring::Options::default()).unwrap();
        runtime.block_on(async {
            let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
            let listener = Listener::bind(any, ReusePort::No, 16).unwrap();
            let endpoint = Endpoint {
                name: "PLAINTEXT".into(),
                host: "localhost".into(),
                port: listener.local_addr().unwrap().port(),
                security_protocol: 0,
            };
            let connection = Connection::open(&endpoint, "1".into(), LATE).await.unwrap();
            test(connection, listener.accept().await.unwrap().0).await;
        });
    }

    fn ask(connection: &Connection, broker_id: i32) -> Result<Asked, ConnectionError> {
        let request = ControlledShutdownRequest {
            broker_id,
            ..Default::default()
        };
        connection.ask(ApiKey::ControlledShutdown, VERSION, |encoder, version| {
            request.encode(encoder, version)
        })
    }

    /// The response to a request, with an error code.
    fn answer(correlation_id: i32, error_code: i16) -> Vec<Piece> {
        let mut encoder = Encoder::new();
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

    async fn error_code(asked: Asked) -> Result<i16, ConnectionError> {
        let answer = asked.answer(LATE).await?;
        Ok(answer
            .decode(ControlledShutdownResponse::decode)?
            .error_code)
    }

    #[test]
    fn requests_are_sent_before_earlier_answers_arrive() {
        run(async |connection, peer| {
            let asked = [1, 2].map(|broker| ask(&connection, broker).unwrap());
            let mut received = Buffer::new();
            while received.len() < 2 * 16 {
                received = peer.recv(received).await.1;
            }
            assert_eq!(received[..16], *b"\0\0\0\x0c\0\x07\0\0\0\0\0\0\0\0\0\x01");
            assert_eq!(received[16..], *b"\0\0\0\x0c\0\x07\0\0\0\0\0\x01\0\0\0\x02");
            for (id, code) in [(0, 5), (1, 6)] {
                peer.send_pieces(answer(id, code)).await.unwrap();
            }
            let [first, second] = asked;
            assert_eq!(error_code(first).await.unwrap(), 5);
            assert_eq!(error_code(second).await.unwrap(), 6);
        });
    }

    #[test]
    fn a_late_answer_ends_the_connection() {
        run(async |connection, peer| {
            let [late, next] = [1, 2].map(|broker| ask(&connection, broker).unwrap());
            let missed = late.answer(SOON).await;
            assert!(matches!(missed, Err(ConnectionError::AnswerTimeout(SOON))));
            let ended = error_code(next).await;
            assert!(matches!(ended, Err(ConnectionError::Closed)), "{ended:?}");
            assert!(connection.is_closed());
            assert!(ask(&connection, 3).is_err());
            drop(peer);
        });
    }

    #[test]
    fn an_answer_to_another_request_ends_the_connection() {
        run(async |connection, peer| {
            let asked = ask(&connection, 1).unwrap();
            peer.send_pieces(answer(7, 0)).await.unwrap();
            let ended = error_code(asked).await;
            assert!(matches!(ended, Err(ConnectionError::Closed)), "{ended:?}");
        });
    }
}
