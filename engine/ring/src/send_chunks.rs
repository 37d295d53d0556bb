//! Sends a list of bytes and file slices over a stream, in order.
//!
//! Bytes are sent by non-blocking `sendmsg(2)`, slices by non-blocking `sendfile(2)` without
//! copying. Bytes before a slice are sent with MSG_MORE, so that they share a segment with it. If
//! the socket is full, the ring waits until it is writable. Slices that are not in the page cache
//! are loaded through the ring first, so that `sendfile` does not block the thread. For files that
//! are never cached, slices are read through the ring and sent from a buffer.
//!
//! Small responses are also sent by system call and not by operations of the ring, since that was
//! measured to be cheaper: the kernel does the same work, but entering it costs
//! less than a completion and a second poll of the task, and the peer's next request often arrives
//! before the following receive.
//!
//! Invariants: a stream sends at most [`BYTES_PER_POLL`] before other tasks run. After an error, an
//! unknown part was sent, and the stream must be closed.

use crate::buffer::PooledBuffer;
use crate::executor::yield_now;
use crate::file::File;
use crate::in_flight::VectoredBuffers;
use crate::net::TcpStream;
use bytes::{Buf, Bytes};
use rustix::net::SendFlags;
use std::io;

/// Maximum number of bytes that one stream sends before other tasks run.
const BYTES_PER_POLL: usize = 1 << 20;

/// Size of a read from a file that is never cached.
const COPY_BYTES: u64 = 128 << 10;

/// A part of the data to send.
#[derive(Clone, Debug)]
pub enum Piece {
    /// Bytes that are sent from memory.
    Bytes(Bytes),
    /// A slice of a file, which must contain it completely.
    File {
        /// The open file from which the slice is sent.
        file: File,
        /// Position of the slice in the file.
        position: u64,
        /// Its length in bytes.
        len: u32,
    },
}

impl TcpStream {
    /// Sends all `pieces`, in order. One caller at a time.
    pub async fn send_pieces(&self, mut pieces: Vec<Piece>) -> io::Result<()> {
        if let [Piece::Bytes(bytes)] = &mut pieces[..] {
            return self.send(std::mem::take(bytes)).await;
        }
        let mut run = Vec::with_capacity(pieces.len());
        for piece in pieces {
            match piece {
                Piece::Bytes(bytes) => run.push(bytes),
                Piece::File {
                    file,
                    position,
                    len,
                } => {
                    self.send_gathered(std::mem::take(&mut run), libc::MSG_MORE)
                        .await?;
                    self.send_slice(&file, position, u64::from(len)).await?;
                }
            }
        }
        self.send_gathered(run, 0).await
    }

    /// Sends all of `bytes`.
    pub async fn send(&self, mut bytes: Bytes) -> io::Result<()> {
        loop {
            let len = bytes.len().min(BYTES_PER_POLL);
            bytes.advance(self.sent_or_wait(self.send_now(&bytes[..len])).await?);
            if bytes.is_empty() {
                return Ok(());
            }
            yield_now().await;
        }
    }

    /// Sends as many of `bytes` as the socket accepts without waiting, and returns their number.
    /// `WouldBlock` if it is full.
    pub fn send_now(&self, bytes: &[u8]) -> io::Result<usize> {
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
        Ok(rustix::net::send(self, bytes, flags)?)
    }

    /// Sends all of `pieces`, in few system calls. `more` is `MSG_MORE` if a slice follows, and otherwise 0.
    async fn send_gathered(&self, pieces: Vec<Bytes>, more: libc::c_int) -> io::Result<()> {
        let mut gather = VectoredBuffers::new(pieces);
        let flags = libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT | more;
        while !gather.is_done() {
            gather.prepare(BYTES_PER_POLL);
            // SAFETY: header, vectors and pieces are behind the gather, which lives through it.
            let sent = unsafe { libc::sendmsg(self.descriptor().raw(), &gather.header, flags) };
            let sent = usize::try_from(sent).map_err(|_| io::Error::last_os_error());
            gather.advance(self.sent_or_wait(sent).await?);
            if !gather.is_done() {
                yield_now().await;
            }
        }
        Ok(())
    }

    async fn send_slice(&self, file: &File, mut position: u64, len: u64) -> io::Result<()> {
        let end = position + len;
        while position < end {
            let bytes = (BYTES_PER_POLL as u64).min(end - position);
            if !file.ensure_cached(position, bytes).await? {
                position += self.send_copy(file, position, bytes).await?;
                continue;
            }
            let piece_end = position + bytes;
            while position < piece_end {
                file.wait_for_read_lock(position).await?;
                let sent = self.sendfile(file, position, piece_end - position);
                if let Ok(0) = sent {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                position += self.sent_or_wait(sent).await? as u64;
            }
            if position < end {
                yield_now().await;
            }
        }
        Ok(())
    }

    /// Sends the beginning of a slice from a buffer, and returns the number of bytes.
    async fn send_copy(&self, file: &File, position: u64, bytes: u64) -> io::Result<u64> {
        let len = COPY_BYTES.min(bytes) as usize;
        let (read, buffer) = file.read_exact_at(PooledBuffer::new(), len, position).await;
        read?;
        let sent = self.send_now(&buffer);
        // Free the memory before waiting for the peer.
        drop(buffer);
        Ok(self.sent_or_wait(sent).await? as u64)
    }

    /// Returns an error if the peer has closed the connection, since Rust programs ignore SIGPIPE.
    fn sendfile(&self, file: &File, mut position: u64, bytes: u64) -> io::Result<usize> {
        let sent = rustix::fs::sendfile(self, file, Some(&mut position), bytes as usize);
        Ok(sent?)
    }

    /// The number of sent bytes. If the socket was full, waits until it is writable and returns 0.
    async fn sent_or_wait(&self, sent: io::Result<usize>) -> io::Result<usize> {
        match sent {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.ready(libc::POLLOUT).await?;
                Ok(0)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
            sent => sent,
        }
    }
}
