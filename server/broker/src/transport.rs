//! A connection's bytes, in plain or over TLS. Clients' connections and those to other brokers use it.
//!
//! In plain, frames are received into their final buffer and file slices are sent with `sendfile(2)`. With TLS,
//! `tls_handshake` comes first, and advances `handshake_state` on a computing thread (`handshake_queue`). Then
//! `tls_stream` encrypts, decrypts and moves the bytes. `reload_stores` gives listeners new certificates.
//!
//! Must not know requests. One task receives and one sends. Invariant: a transport without a receive or send
//! in progress may move to another thread.

pub(crate) mod handshake_queue;
mod handshake_state;
pub mod reload_stores;
pub(crate) mod tls_handshake;
mod tls_stream;

use std::cell::{Cell, OnceCell};
use std::io;

use bytes::Bytes;
use ring::net::{Piece, TcpStream};
use security::tls::{TlsFailure, TlsPeerRole};

use crate::request::frame::{FrameError, FrameReader};
use crate::transport::tls_stream::TlsConnectionState;

/// A receive that fills its room has probably left bytes in the socket. Those are received in the same turn, up to about this
/// many. So requests that have arrived together share one write, one send of their responses, and one fetch of each reader.
const BYTES_PER_TURN: usize = 256 << 10;

/// Why a connection cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The cause, as a sentence about the peer.
    #[error("TLS failed: {0}")]
    Tls(String),
}

impl TransportError {
    fn of_tls(failure: TlsFailure, peer: TlsPeerRole) -> TransportError {
        TransportError::Tls(failure.explain(peer))
    }
}

/// A connected socket, with its TLS state after a handshake.
pub struct Transport {
    socket: TcpStream,
    tls: OnceCell<Box<TlsConnectionState>>,
    /// What is left of [`BYTES_PER_TURN`]. 0 if the next receive waits for another turn.
    left_in_turn: Cell<usize>,
}

impl Transport {
    /// A transport that is plain until a handshake (`tls_handshake`).
    pub fn new(socket: TcpStream) -> Transport {
        Transport {
            socket,
            tls: OnceCell::new(),
            left_in_turn: Cell::new(0),
        }
    }

    /// Receives once, and appends the frames that are complete to `frames`. Returns the number of received
    /// bytes: 0 when the peer has closed its side.
    ///
    /// Dropping the future can lose bytes, so do that only to close the connection.
    pub async fn receive(
        &self,
        reader: &mut FrameReader,
        frames: &mut Vec<Bytes>,
    ) -> Result<usize, TransportError> {
        if let Some(tls) = self.tls.get() {
            return tls.receive(&self.socket, reader, frames).await;
        }
        let (mut buffer, limit) = reader.take_buffer();
        let (room, mut left) = (limit.min(buffer.spare_bytes()), self.left_in_turn.take());
        let received = match (left > 0).then(|| self.socket.recv_now(&mut buffer, limit)) {
            // The end of the stream waits for a turn, in which responses can still be sent.
            Some(Ok(received @ 1..)) => received,
            Some(Err(error)) if error.kind() != io::ErrorKind::WouldBlock => {
                return Err(error.into());
            }
            _ => {
                let received;
                (received, buffer) = self.socket.recv_at_most(buffer, limit).await;
                left = BYTES_PER_TURN;
                received?
            }
        };
        if received == room {
            self.left_in_turn.set(left.saturating_sub(received));
        }
        reader.put_buffer(buffer, frames)?;
        Ok(received)
    }

    /// Sends all `pieces`, in order. After an error the transport must be closed.
    pub async fn send_pieces(&self, pieces: Vec<Piece>) -> Result<(), TransportError> {
        for piece in &pieces {
            if let Piece::File {
                file,
                position,
                len,
            } = piece
            {
                file.read_ahead(*position, u64::from(*len));
            }
        }
        match self.tls.get() {
            Some(tls) => tls.send_pieces(&self.socket, pieces).await,
            None => Ok(self.socket.send_pieces(pieces).await?),
        }
    }

    /// See [`TcpStream::set_silence_timeout`].
    pub fn set_silence_timeout(&self, timeout: std::time::Duration) -> io::Result<()> {
        self.socket.set_silence_timeout(timeout)
    }

    /// Closes both directions.
    pub fn shutdown(&self) {
        self.finish_sending();
        self.socket.shutdown();
    }

    /// Closes the direction to the peer. A TLS peer is notified if that needs no wait.
    pub fn finish_sending(&self) {
        if let Some(tls) = self.tls.get() {
            tls.send_last_alert(&self.socket);
        }
        self.socket.finish_sending();
    }

    /// Whether all that was sent has reached the peer's machine.
    pub fn is_delivered(&self) -> bool {
        // The end of the stream counts as a byte.
        !self
            .socket
            .unacknowledged_bytes()
            .is_ok_and(|bytes| bytes > 1)
    }

    /// Returns the transport that continues on another thread. This one can no longer use TLS.
    pub fn hand_over(&self) -> Transport {
        let tls = self.tls.get().map(|tls| Box::new(tls.hand_over()));
        Transport {
            socket: self.socket.hand_over(),
            tls: tls.map_or_else(OnceCell::new, OnceCell::from),
            left_in_turn: Cell::new(0),
        }
    }

    /// Whether the beginning of a frame has arrived, in `reader` or in a TLS record that is incomplete.
    pub fn has_partial_frame(&self, reader: &FrameReader) -> bool {
        reader.partial_bytes() > 0 || self.tls.get().is_some_and(|tls| tls.has_input())
    }

    /// Whether the client has taken no byte for this time.
    pub fn has_sent_nothing_for(&self, time: std::time::Duration) -> bool {
        self.socket.since_last_send().is_ok_and(|it| it >= time)
    }

    /// Whether all bytes that have arrived at the socket were received.
    pub fn is_drained(&self) -> bool {
        self.socket.unreceived_bytes().is_ok_and(|bytes| bytes == 0)
    }
}
