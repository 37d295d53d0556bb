//! A non-blocking connection that sends queued pieces, without TLS with no copy, and splits received
//! bytes into frames (a length of four bytes, then the frame).

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Instant;

use security::connector::PlaintextOrTlsClientStream;

use crate::clock::Nanos;
use crate::endpoint::BrokerConnector;

/// The maximum number of pieces in a system call.
const PIECES_PER_WRITE_MAX: usize = 64;
/// The minimum size of a read.
const RECEIVE_BYTES: usize = 64 * 1024;
const FRAME_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Bytes in a connection's send queue.
pub enum BenchSendChunk {
    /// Bytes of one request.
    Owned(Vec<u8>),
    /// A range of bytes that several requests share.
    Shared(Arc<[u8]>, Range<usize>),
}

impl BenchSendChunk {
    /// The bytes to send.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Owned(bytes) => bytes,
            Self::Shared(bytes, range) => &bytes[range.clone()],
        }
    }
}

/// Whether all queued bytes were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketFlushStatus {
    /// The queue is empty.
    All,
    /// The send buffer of the socket is full.
    Partly,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketReadStatus {
    /// Bytes were received.
    Some,
    /// No bytes are available.
    Nothing,
    /// The peer has closed the connection.
    Closed,
}

/// A connection to a broker.
pub struct BenchConnection {
    stream: PlaintextOrTlsClientStream,
    /// When the SASL session must be renewed; never without one.
    reauthenticate_at: Nanos,
    unsent: VecDeque<BenchSendChunk>,
    unsent_at: usize,
    inbox: Vec<u8>,
    inbox_used: Range<usize>,
}

impl BenchConnection {
    /// Connects and logs in, and blocks meanwhile.
    pub fn open(broker: &BrokerConnector) -> io::Result<Self> {
        let stream = broker.connect()?;
        stream.socket().set_nonblocking(true)?;
        Ok(Self {
            reauthenticate_at: reauthenticate_at(&stream),
            stream,
            unsent: VecDeque::new(),
            unsent_at: 0,
            inbox: vec![0; RECEIVE_BYTES],
            inbox_used: 0..0,
        })
    }

    /// Whether further requests must wait for [`BenchConnection::reauthenticate`].
    pub fn must_reauthenticate(&self, now: Nanos) -> bool {
        now >= self.reauthenticate_at
    }

    /// From when on [`BenchConnection::must_reauthenticate`] holds.
    pub fn reauthenticate_at(&self) -> Nanos {
        self.reauthenticate_at
    }

    /// Renews the SASL session, and blocks meanwhile. No request may be queued or in flight.
    pub fn reauthenticate(&mut self) -> io::Result<()> {
        self.stream.socket().set_nonblocking(false)?;
        self.stream.reauthenticate(&|_| false)?;
        self.reauthenticate_at = reauthenticate_at(&self.stream);
        self.stream.socket().set_nonblocking(true)
    }

    /// Queues a piece, which `flush` sends.
    pub fn queue(&mut self, piece: BenchSendChunk) {
        if !piece.bytes().is_empty() {
            self.unsent.push_back(piece);
        }
    }

    /// Sends queued pieces until the send buffer is full.
    pub fn flush(&mut self) -> io::Result<SocketFlushStatus> {
        while !self.unsent.is_empty() {
            let mut slices = [IoSlice::new(&[]); PIECES_PER_WRITE_MAX];
            let mut count = 0;
            for (slice, piece) in slices.iter_mut().zip(&self.unsent) {
                let from = if count == 0 { self.unsent_at } else { 0 };
                *slice = IoSlice::new(&piece.bytes()[from..]);
                count += 1;
            }
            match self.stream.write_vectored(&slices[..count]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(sent) => self.drop_sent(sent),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(SocketFlushStatus::Partly);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        match self.stream.flush() {
            Ok(()) => Ok(SocketFlushStatus::All),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(SocketFlushStatus::Partly),
            Err(error) => Err(error),
        }
    }

    /// Reads from the socket once, without blocking, and takes all that TLS has buffered: epoll does not report that.
    pub fn receive(&mut self) -> io::Result<SocketReadStatus> {
        let first = self.read_once()?;
        let mut last = first;
        while last == SocketReadStatus::Some && self.stream.has_buffered_input() {
            last = self.read_once()?;
        }
        Ok(first)
    }

    fn read_once(&mut self) -> io::Result<SocketReadStatus> {
        self.make_room();
        loop {
            match self.stream.read(&mut self.inbox[self.inbox_used.end..]) {
                Ok(0) => return Ok(SocketReadStatus::Closed),
                Ok(count) => {
                    self.inbox_used.end += count;
                    return Ok(SocketReadStatus::Some);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(SocketReadStatus::Nothing);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The next complete frame without its length, if there is one.
    pub fn next_frame(&mut self) -> io::Result<Option<&[u8]>> {
        let Some(length) = self.frame_length()? else {
            return Ok(None);
        };
        let start = self.inbox_used.start + 4;
        if self.inbox_used.end < start + length {
            return Ok(None);
        }
        self.inbox_used.start = start + length;
        Ok(Some(&self.inbox[start..start + length]))
    }

    /// The length of the next frame, if it was received.
    fn frame_length(&self) -> io::Result<Option<usize>> {
        let used = &self.inbox[self.inbox_used.clone()];
        let Some(prefix) = used.first_chunk::<4>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes(*prefix) as usize;
        if length > FRAME_BYTES_MAX {
            let message = format!("a frame of {length} bytes was announced");
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        Ok(Some(length))
    }

    /// Makes room for the rest of the current frame, or for the next bytes.
    fn make_room(&mut self) {
        if self.inbox_used.is_empty() {
            self.inbox_used = 0..0;
        }
        let length = self.frame_length().unwrap_or(None);
        let frame = length.map_or(0, |length| length + 4);
        let wanted = frame.max(self.inbox_used.len() + 1);
        if self.inbox.len() - self.inbox_used.start >= wanted {
            return;
        }
        self.inbox.copy_within(self.inbox_used.clone(), 0);
        self.inbox_used = 0..self.inbox_used.len();
        if self.inbox.len() < wanted {
            self.inbox.resize(wanted.next_power_of_two(), 0);
        }
    }

    fn drop_sent(&mut self, mut sent: usize) {
        while let Some(piece) = self.unsent.front() {
            let left = piece.bytes().len() - self.unsent_at;
            if sent < left {
                self.unsent_at += sent;
                return;
            }
            sent -= left;
            self.unsent_at = 0;
            self.unsent.pop_front();
        }
    }
}

impl AsFd for BenchConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.socket().as_fd()
    }
}

fn reauthenticate_at(stream: &PlaintextOrTlsClientStream) -> Nanos {
    stream.reauthenticate_at().map_or(Nanos::NEVER, |due| {
        let left = due.saturating_duration_since(Instant::now());
        Nanos::now().plus(Nanos::from_seconds(left.as_secs_f64()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    fn pair() -> (BenchConnection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = listener.local_addr().expect("address");
        let near = BenchConnection::open(&address.into()).expect("connect");
        (near, listener.accept().expect("accept").0)
    }

    /// Frames of many sizes, sent in pieces through a peer that echoes them.
    #[test]
    fn frames_survive_partial_writes_and_reads() {
        let (mut near, mut far) = pair();
        let echo = std::thread::spawn(move || {
            let mut bytes = vec![0; 70_001];
            while let Ok(count @ 1..) = far.read(&mut bytes) {
                far.write_all(&bytes[..count]).expect("echo");
            }
        });
        let template: Arc<[u8]> = (0..3_000_000u32).map(|n| n as u8).collect();
        let lengths = [0, 1, 5, 65_532, 65_536, 200_000, 3_000_000, 7];
        for length in lengths {
            near.queue(BenchSendChunk::Owned(
                (length as u32).to_be_bytes().to_vec(),
            ));
            near.queue(BenchSendChunk::Shared(template.clone(), 0..length / 2));
            near.queue(BenchSendChunk::Shared(template.clone(), length / 2..length));
        }
        let mut expected = lengths.iter();
        while expected.len() > 0 {
            near.flush().expect("flush");
            assert_ne!(near.receive().expect("receive"), SocketReadStatus::Closed);
            while let Some(frame) = near.next_frame().expect("frame") {
                let length = *expected.next().expect("no more frames than were sent");
                assert!(frame == &template[..length], "frame of {length} bytes");
            }
        }
        drop(near);
        echo.join().expect("echo");
    }

    #[test]
    fn excessive_frame_lengths_are_refused() {
        let (mut near, mut far) = pair();
        far.write_all(&[0xff, 0, 0, 0, 1]).expect("write");
        while near.receive().expect("receive") == SocketReadStatus::Nothing {}
        while near.inbox_used.len() < 4 {
            near.receive().expect("receive");
        }
        assert!(near.next_frame().is_err());
    }
}
