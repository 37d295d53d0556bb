//! Reads requests and writes responses in the versions of Kafka's protocol that have no tagged fields.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::ops::Range;
use std::rc::Rc;

use generator::{BenchError, Result};
use rustix::fs::sendfile;
use rustix::io::retry_on_intr;
use rustix::net::sockopt::set_socket_send_buffer_size;
use rustix::net::{SendFlags, send};

/// SO_SNDBUF of the sockets, as in chiplog's default configuration. Without a limit the kernel buffers several MiB in
/// the socket, which are no longer in the CPU cache when they are read. With a smaller buffer, the reader waits more often.
const SEND_BUFFER_BYTES: usize = 262_144;

/// The part of a request that was not read yet.
pub struct Reader<'a>(&'a [u8]);

/// The unsent responses of a connection.
#[derive(Default)]
pub struct Responses {
    bytes: Vec<u8>,
    /// Each is sent before that index of `bytes`.
    slices: Vec<(usize, Slice)>,
    /// The sum of the sizes of `slices`.
    slice_bytes: usize,
}

/// Memory that responses and writes refer to.
pub type Memory = Rc<RefCell<Vec<u8>>>;

enum Slice {
    File(FileSlice),
    Memory(Memory, Range<usize>),
}

/// Batches in a file.
pub struct FileSlice {
    pub file: Rc<File>,
    pub position: u64,
    pub bytes: usize,
}

/// The place of a length or a count that is known later.
#[derive(Clone, Copy)]
pub struct Placeholder {
    at: usize,
    slice_bytes: usize,
}

impl<'a> Reader<'a> {
    /// `frame` does not begin with its length.
    pub fn new(frame: &'a [u8]) -> Self {
        Self(frame)
    }

    /// Reads the header of a request, and returns its correlation id.
    pub fn header(&mut self) -> Result<i32> {
        let _key_and_version = self.i32()?;
        let correlation_id = self.i32()?;
        let _client_id = self.string()?;
        Ok(correlation_id)
    }

    pub fn i16(&mut self) -> Result<i16> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// Null is returned as an empty string.
    pub fn string(&mut self) -> Result<&'a [u8]> {
        let length = self.i16()?;
        self.take(length.max(0) as usize)
    }

    pub fn take(&mut self, bytes: usize) -> Result<&'a [u8]> {
        self.0.split_off(..bytes).ok_or_else(truncated)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or_else(truncated)?;
        self.0 = rest;
        Ok(*array)
    }
}

#[cold]
fn truncated() -> BenchError {
    BenchError::Unusable("a request ends within a field".to_owned())
}

impl Responses {
    pub fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub fn i16(&mut self, value: i16) {
        self.put(&value.to_be_bytes());
    }

    pub fn i32(&mut self, value: i32) {
        self.put(&value.to_be_bytes());
    }

    pub fn i64(&mut self, value: i64) {
        self.put(&value.to_be_bytes());
    }

    pub fn string(&mut self, value: &[u8]) {
        self.i16(value.len() as i16);
        self.put(value);
    }

    pub fn put_slice(&mut self, slice: FileSlice) {
        self.slice_bytes += slice.bytes;
        self.slices.push((self.bytes.len(), Slice::File(slice)));
    }

    /// Like [`Responses::put`] without a copy. The bytes must not change until they are sent.
    pub fn put_memory(&mut self, memory: Memory, bytes: Range<usize>) {
        self.slice_bytes += bytes.len();
        self.slices
            .push((self.bytes.len(), Slice::Memory(memory, bytes)));
    }

    pub fn placeholder(&mut self) -> Placeholder {
        let (at, slice_bytes) = (self.bytes.len(), self.slice_bytes);
        self.i32(0);
        Placeholder { at, slice_bytes }
    }

    pub fn set(&mut self, place: Placeholder, value: usize) {
        self.bytes[place.at..][..4].copy_from_slice(&(value as i32).to_be_bytes());
    }

    /// Sets a placeholder to the number of bytes that follow it, and returns that.
    pub fn set_length(&mut self, place: Placeholder) -> usize {
        let length = (self.bytes.len() - place.at - 4) + (self.slice_bytes - place.slice_bytes);
        self.set(place, length);
        length
    }

    /// Removes a placeholder and what follows it, which must not include a file's slice.
    pub fn discard_from(&mut self, place: Placeholder) {
        assert_eq!(place.slice_bytes, self.slice_bytes);
        self.bytes.truncate(place.at);
    }

    /// Sends everything, and blocks meanwhile.
    pub fn send(&mut self, socket: &TcpStream) -> io::Result<()> {
        if self.slices.iter().any(|it| matches!(it.1, Slice::File(_))) {
            set_socket_send_buffer_size(socket, SEND_BUFFER_BYTES)?;
        }
        let mut sent = 0;
        for (at, slice) in self.slices.drain(..) {
            send_all(socket, &self.bytes[sent..at], SendFlags::MORE)?;
            match slice {
                Slice::File(slice) => slice.send(socket)?,
                Slice::Memory(memory, at) => {
                    send_all(socket, &memory.borrow()[at], SendFlags::empty())?
                }
            }
            sent = at;
        }
        send_all(socket, &self.bytes[sent..], SendFlags::empty())?;
        self.bytes.clear();
        self.slice_bytes = 0;
        Ok(())
    }
}

impl FileSlice {
    fn send(mut self, socket: &TcpStream) -> io::Result<()> {
        while self.bytes > 0 {
            let call = || sendfile(socket, &self.file, Some(&mut self.position), self.bytes);
            match retry_on_intr(call)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => self.bytes -= count,
            }
        }
        Ok(())
    }
}

fn send_all(socket: &TcpStream, mut bytes: &[u8], flags: SendFlags) -> io::Result<()> {
    while !bytes.is_empty() {
        let count = retry_on_intr(|| send(socket, bytes, flags | SendFlags::NOSIGNAL))?;
        bytes = &bytes[count..];
    }
    Ok(())
}
