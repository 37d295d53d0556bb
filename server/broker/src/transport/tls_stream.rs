//! Receives and sends over TLS, after the handshake.
//!
//! One receive gets many records. Those inside a large frame are decrypted into the frame's buffer, so that the CPU
//! waits for that memory while it computes; others are decrypted where they are, and copied.
//!
//! To send, small pieces and file slices are gathered, so that records are full and one system
//! call sends many of them. Large pieces in memory are encrypted from where they are.
//!
//! Invariants: an idle connection holds one buffer of the smallest size. One that waits for a slow reader holds
//! one batch of records, whatever the size of the response.
//!
//! Kernel TLS is not used: it may be missing, and older kernels cannot change keys.

use std::cell::{Cell, RefCell};
use std::io;

use bytes::Bytes;
use ring::buffer::{PooledBuffer, pool};
use ring::file::File;
use ring::net::{Piece, TcpStream};
use security::tls::{PLAINTEXT_BYTES_MAX, TlsFailure, TlsRecordLayer, complete_record_bytes};

use super::TransportError;
use crate::request::frame::{FIRST_BUFFER_BYTES, FrameReader};

/// The largest receive. Its bytes stay in the CPU's cache until they are decrypted.
const RECEIVE_BYTES_MAX: usize = 256 * 1024;
/// The plaintext of one send. Its records fit into a pooled buffer of 256 KiB.
const BATCH_BYTES: usize = 15 * PLAINTEXT_BYTES_MAX;
/// The same for a buffer of 16 KiB, while half of the memory for requests is in use. Otherwise clients that do not
/// read could hold all of it.
const SCARCE_BATCH_BYTES: usize = 15 * 1024;
/// Other tasks run after this number of batches.
const BATCHES_PER_POLL: usize = 4;
/// The same for received records without data. One receive can have 9,000 key updates, and each derives a key.
const RECORDS_WITHOUT_DATA_PER_POLL: usize = 64;

/// The TLS state of a connection.
pub struct TlsConnectionState {
    /// `None` after the connection has moved to another thread.
    layer: RefCell<Option<TlsRecordLayer>>,
    /// Received bytes that are not decrypted yet. During a receive the kernel has them.
    input: RefCell<PooledBuffer>,
    /// The size of the buffer for the rest of a frame: four times the largest one that a receive has filled.
    receive_bytes: Cell<usize>,
    /// Records were encrypted and may not have been sent completely, so no other may follow.
    has_unsent_records: Cell<bool>,
}

impl TlsConnectionState {
    /// `input` has the bytes that arrived after the handshake.
    pub fn new(layer: TlsRecordLayer, input: PooledBuffer) -> TlsConnectionState {
        TlsConnectionState {
            layer: RefCell::new(Some(layer)),
            input: RefCell::new(input),
            receive_bytes: Cell::new(FIRST_BUFFER_BYTES),
            has_unsent_records: Cell::new(false),
        }
    }

    /// See [`super::Transport::receive`].
    pub async fn receive(
        &self,
        socket: &TcpStream,
        reader: &mut FrameReader,
        frames: &mut Vec<Bytes>,
    ) -> Result<usize, TransportError> {
        if self.with_layer(|layer| Ok(layer.is_closed_by_peer()))? {
            return Ok(0);
        }
        let mut input = self.input.take();
        let mut received = input.len();
        if let Ok(None) = complete_record_bytes(&input) {
            let capacity = match input.is_empty() && reader.partial_bytes() == 0 {
                true => FIRST_BUFFER_BYTES,
                false => self.receive_bytes.get(),
            };
            input.reserve(capacity.saturating_sub(input.len()));
            let result;
            (result, input) = socket.recv(input).await;
            received = result?;
            if input.spare_bytes() == 0 {
                let grown = (4 * input.capacity()).min(RECEIVE_BYTES_MAX);
                self.receive_bytes.update(|bytes| bytes.max(grown));
            }
        }
        let mut records_without_data = 0;
        while let Some(size) = self.next_record_bytes(&input)? {
            let data_bytes = self.decrypt(&mut input[..size], reader, frames)?;
            records_without_data += usize::from(data_bytes == 0);
            input.consume(size);
            if records_without_data == RECORDS_WITHOUT_DATA_PER_POLL {
                records_without_data = 0;
                ring::yield_now().await;
            }
        }
        reader.split_frames(frames)?;
        if !input.is_empty() {
            self.input.replace(input);
        }
        Ok(received)
    }

    /// See [`super::Transport::send_pieces`].
    pub async fn send_pieces(
        &self,
        socket: &TcpStream,
        pieces: Vec<Piece>,
    ) -> Result<(), TransportError> {
        let mut unsent = Unsent::new(pieces);
        let mut batches = 0;
        while unsent.bytes > 0 {
            let plaintext = unsent.take(batch_bytes()).await?;
            let records = self.encrypt(&plaintext)?;
            // Free the memory before waiting for the peer.
            drop(plaintext);
            self.has_unsent_records.set(true);
            socket.send(records.freeze()).await?;
            self.has_unsent_records.set(false);
            batches += 1;
            if batches % BATCHES_PER_POLL == 0 && unsent.bytes > 0 {
                ring::yield_now().await;
            }
        }
        Ok(())
    }

    /// Ends TLS, and sends its last alert if the socket has room.
    pub fn send_last_alert(&self, socket: &TcpStream) {
        let alert = self.layer.borrow_mut().as_mut().map(TlsRecordLayer::close);
        if let Some(alert) = alert.filter(|it| !it.is_empty() && !self.has_unsent_records.get()) {
            // The peer sees the end of the connection in any case.
            let _ = socket.send_now(&alert);
        }
    }

    /// Takes the state, for another thread.
    pub fn hand_over(&self) -> TlsConnectionState {
        TlsConnectionState {
            layer: RefCell::new(self.layer.take()),
            input: RefCell::new(self.input.take()),
            receive_bytes: self.receive_bytes.clone(),
            has_unsent_records: self.has_unsent_records.clone(),
        }
    }

    /// Whether bytes have arrived that are not decrypted yet.
    pub fn has_input(&self) -> bool {
        !self.input.borrow().is_empty()
    }

    /// The size of the first record of `input`, if it is complete.
    fn next_record_bytes(&self, input: &[u8]) -> Result<Option<usize>, TransportError> {
        self.with_layer(|layer| match layer.is_closed_by_peer() {
            true => Ok(None),
            false => layer.complete_record_bytes(input),
        })
    }

    /// Gives the data of a record to `reader`, and returns its size.
    fn decrypt(
        &self,
        record: &mut [u8],
        reader: &mut FrameReader,
        frames: &mut Vec<Bytes>,
    ) -> Result<usize, TransportError> {
        let written = reader.write_within_frame(record.len(), |into| {
            self.with_layer(|layer| layer.decrypt_into(record, into))
        });
        if let Some(written) = written {
            return written;
        }
        let data = self.with_layer(|layer| layer.decrypt(record))?;
        reader.append(data, frames)?;
        Ok(data.len())
    }

    fn encrypt(&self, plaintext: &[u8]) -> Result<PooledBuffer, TransportError> {
        let capacity = TlsRecordLayer::encrypted_bytes_max(plaintext.len());
        let mut records = PooledBuffer::with_capacity(capacity);
        let written = self.with_layer(|layer| layer.encrypt(plaintext, records.spare_mut()))?;
        records.advance(written);
        Ok(records)
    }

    fn with_layer<T>(
        &self,
        call: impl FnOnce(&mut TlsRecordLayer) -> Result<T, TlsFailure>,
    ) -> Result<T, TransportError> {
        let mut layer = self.layer.borrow_mut();
        let layer = layer.as_mut().ok_or(io::ErrorKind::NotConnected);
        let layer = layer.map_err(io::Error::from)?;
        call(layer).map_err(|failure| match failure {
            TlsFailure::Ended => io::Error::from(io::ErrorKind::NotConnected).into(),
            failure => TransportError::of_tls(failure, layer.peer()),
        })
    }
}

fn batch_bytes() -> usize {
    match pool().is_scarce() {
        true => SCARCE_BATCH_BYTES,
        false => BATCH_BYTES,
    }
}

/// The pieces that remain to be sent.
struct Unsent {
    /// The next one is last.
    reversed: Vec<Piece>,
    bytes: usize,
}

impl Unsent {
    fn new(mut pieces: Vec<Piece>) -> Unsent {
        let bytes_of = |piece: &Piece| match piece {
            Piece::Bytes(bytes) => bytes.len(),
            Piece::File { len, .. } => *len as usize,
        };
        pieces.retain(|piece| bytes_of(piece) > 0);
        pieces.reverse();
        Unsent {
            bytes: pieces.iter().map(bytes_of).sum(),
            reversed: pieces,
        }
    }

    /// Removes the next bytes, up to `bytes_max`. They are copied only if they are not in one piece of memory.
    async fn take(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        let wanted = self.bytes.min(bytes_max);
        self.bytes -= wanted;
        let mut gathered = PooledBuffer::new();
        while gathered.len() < wanted {
            let missing = wanted - gathered.len();
            match self.reversed.pop().expect("the bytes were counted") {
                Piece::Bytes(mut bytes) => {
                    let taken = bytes.split_to(missing.min(bytes.len()));
                    if !bytes.is_empty() {
                        self.reversed.push(Piece::Bytes(bytes));
                    }
                    if taken.len() == wanted {
                        return Ok(taken);
                    }
                    gathered.reserve(missing);
                    gathered.extend_from_slice(&taken);
                }
                Piece::File {
                    file,
                    position,
                    len,
                } => {
                    let taken = missing.min(len as usize);
                    gathered.reserve(missing);
                    gathered = read_slice(&file, position, taken, gathered).await?;
                    if taken < len as usize {
                        self.reversed.push(Piece::File {
                            file,
                            position: position + taken as u64,
                            len: len - taken as u32,
                        });
                    }
                }
            }
        }
        Ok(gathered.freeze())
    }
}

/// Appends `len` bytes of a file to `buffer`, which has room for them: from the page cache at once, and
/// otherwise through the ring.
async fn read_slice(
    file: &File,
    position: u64,
    len: usize,
    mut buffer: PooledBuffer,
) -> io::Result<PooledBuffer> {
    let cached = file.try_read_at(&mut buffer.spare_mut()[..len], position)?;
    let cached = cached.unwrap_or(0);
    buffer.advance(cached);
    let rest = file.read_exact_at(buffer, len - cached, position + cached as u64);
    let (read, buffer) = rest.await;
    read.map(|()| buffer)
}
