//! Splits the bytes of a connection into frames. A frame has a size of four bytes and a request or a
//! response.
//!
//! A buffer grows as the bytes of a frame arrive, not when its size is announced. After a connection has sent
//! a frame of some size, the next one of up to that size gets its whole buffer at once. Small frames are
//! received several at a time.
//!
//! Invariant: the memory for a frame is limited by a small multiple of the bytes that have arrived, or by the
//! size of an earlier frame or receive of the same connection.

use bytes::Bytes;
use ring::buffer::{PooledBuffer, class_at_least, pool};

use crate::request::SIZE_PREFIX_BYTES;

/// The first buffer of a connection. It fits most requests, and every idle connection keeps one.
pub const FIRST_BUFFER_BYTES: usize = 4 * 1024;

/// Why the bytes of a connection are not a request.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum FrameError {
    #[error("Invalid receive (size = {0})")]
    Negative(i32),
    #[error("Invalid receive (size = {size} larger than {key} = {max})")]
    TooLarge {
        /// The announced size.
        size: i32,
        /// The setting that has the limit.
        key: &'static str,
        /// Its value.
        max: usize,
    },
    #[error("a TLS client hello arrived on a PLAINTEXT listener")]
    Tls,
    /// The size is above the limit, and is the beginning of an HTTP method.
    #[error(
        "Invalid receive (size = {0}): an HTTP request arrived on a listener for Kafka's clients. \
         Metrics, probes and the console are at chiplog.http.listener"
    )]
    Http(i32),
}

/// Splits the bytes of one connection into frames.
pub struct FrameReader {
    buffer: PooledBuffer,
    size_max: usize,
    /// `sasl.server.max.receive.size`, which replaces `size_max` while the client logs in.
    pub login_size_max: Option<usize>,
    /// The size up to which the next frame gets its whole buffer at once: that of the largest frame
    /// so far, up to a limit.
    trusted_bytes: usize,
    trusted_bytes_max: usize,
    /// The size of the buffer for several small frames: four times the largest number of bytes that
    /// arrived at a time.
    together_bytes: usize,
    seen_any: bool,
}

/// The limit of `trusted_bytes`. The buffers of larger frames grow with their bytes.
const TRUSTED_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The same for responses of brokers. A leader's have several MiB each, and growing to that costs a copy and
/// new pages.
const TRUSTED_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Frames up to this size are received together with the bytes after them. Moving the beginning of
/// the next frame costs less than another receive.
const TOGETHER_FRAME_BYTES_MAX: usize = 16 * 1024;
/// The largest buffer for several frames.
const TOGETHER_BYTES_MAX: usize = 64 * 1024;

impl FrameReader {
    /// A reader that rejects frames above `size_max` bytes (`socket.request.max.bytes`).
    pub fn new(size_max: usize) -> FrameReader {
        FrameReader {
            buffer: PooledBuffer::new(),
            size_max,
            login_size_max: None,
            trusted_bytes: 0,
            trusted_bytes_max: TRUSTED_BYTES_MAX,
            together_bytes: FIRST_BUFFER_BYTES,
            seen_any: false,
        }
    }

    /// A reader of another broker's responses, which may have any size.
    pub fn of_responses() -> FrameReader {
        FrameReader {
            trusted_bytes_max: TRUSTED_RESPONSE_BYTES_MAX,
            ..FrameReader::new(i32::MAX as usize)
        }
    }

    /// Returns the buffer to receive into, and the number of bytes to receive. For a large frame
    /// this ends with the frame, so that nothing has to be moved. The buffer grows here rather than
    /// after a receive, so that a connection which waits for memory allocates none.
    pub fn take_buffer(&mut self) -> (PooledBuffer, usize) {
        self.make_room();
        let limit = self.receive_limit();
        (std::mem::take(&mut self.buffer), limit)
    }

    fn receive_limit(&self) -> usize {
        match self.frame_bytes() {
            ..=TOGETHER_FRAME_BYTES_MAX => usize::MAX,
            frame => frame.saturating_sub(self.buffer.len()),
        }
    }

    /// Returns the buffer after a receive, and appends the complete frames, without their sizes, to
    /// `frames`.
    pub fn put_buffer(
        &mut self,
        buffer: PooledBuffer,
        frames: &mut Vec<Bytes>,
    ) -> Result<(), FrameError> {
        self.buffer = buffer;
        self.split_frames(frames)
    }

    /// Copies decrypted bytes to where a receive would have put them. Frames are appended to `frames` only
    /// when a buffer is full, so that small ones share it: [`FrameReader::split_frames`] returns the rest.
    pub fn append(&mut self, mut bytes: &[u8], frames: &mut Vec<Bytes>) -> Result<(), FrameError> {
        while !bytes.is_empty() {
            // A frame that begins within these bytes has not waited for memory.
            match pool().is_scarce() {
                true => self.buffer.make_room(),
                false => self.make_room(),
            }
            let room = self.receive_limit().min(self.buffer.spare_bytes());
            let (fitting, rest) = bytes.split_at(room.min(bytes.len()));
            self.buffer.extend_from_slice(fitting);
            bytes = rest;
            if fitting.len() == room {
                self.split_frames(frames)?;
            }
        }
        Ok(())
    }

    /// Lets `write` put up to `bytes_max` bytes where a receive would have put them, and returns the number that it
    /// returns. `None` unless they all belong to the current frame, and its buffer has room for more.
    pub fn write_within_frame<E>(
        &mut self,
        bytes_max: usize,
        write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
    ) -> Option<Result<usize, E>> {
        let missing = self.frame_bytes().saturating_sub(self.buffer.len());
        if missing.min(self.buffer.spare_bytes()) <= bytes_max {
            return None;
        }
        let written = write(&mut self.buffer.spare_mut()[..bytes_max]);
        Some(written.inspect(|bytes| self.buffer.advance(*bytes)))
    }

    /// Appends the complete frames, without their sizes, to `frames`.
    pub fn split_frames(&mut self, frames: &mut Vec<Bytes>) -> Result<(), FrameError> {
        if self.buffer.spare_bytes() == 0 {
            let filled = self.buffer.capacity().min(TOGETHER_BYTES_MAX / 4);
            self.together_bytes = self.together_bytes.max(4 * filled);
        }
        let whole = self.whole_frames()?;
        if whole > 0 {
            let arrived = self.buffer.split_frozen(whole);
            let mut at = 0;
            while at < whole {
                let size = self.size_at(&arrived[at..])?.expect("the frame is whole");
                let body_at = at + SIZE_PREFIX_BYTES;
                frames.push(arrived.slice(body_at..body_at + size));
                at = body_at + size;
                let trusted = self.trusted_bytes.max(SIZE_PREFIX_BYTES + size);
                self.trusted_bytes = trusted.min(self.trusted_bytes_max);
            }
        }
        Ok(())
    }

    /// The number of bytes received of an incomplete frame.
    pub fn partial_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// What has arrived of an incomplete frame, without its size.
    pub fn partial_frame(&self) -> &[u8] {
        self.buffer.get(SIZE_PREFIX_BYTES..).unwrap_or_default()
    }

    /// Whether the incomplete frame needs no more memory.
    pub fn has_whole_buffer(&self) -> bool {
        (1..=self.buffer.capacity()).contains(&self.frame_bytes())
    }

    /// The memory that [`FrameReader::make_room`] would add.
    pub fn growth_bytes(&self) -> usize {
        let capacity = class_at_least(self.buffer.len() + self.wanted_room());
        capacity.saturating_sub(self.buffer.capacity())
    }

    /// Grows the buffer for the next receive.
    pub fn make_room(&mut self) {
        self.buffer.reserve(self.wanted_room());
    }

    fn wanted_room(&self) -> usize {
        let frame = self.frame_bytes();
        if frame <= self.buffer.capacity() || frame > self.trusted_bytes {
            return 1;
        }
        let capacity = match frame <= TOGETHER_FRAME_BYTES_MAX {
            true => frame.max(self.together_bytes),
            false => frame,
        };
        capacity - self.buffer.len()
    }

    /// The size of the incomplete frame with its prefix, or 0 while that is not known.
    fn frame_bytes(&self) -> usize {
        let size = self.size_at(&self.buffer).ok().flatten();
        size.map_or(0, |size| SIZE_PREFIX_BYTES + size)
    }

    /// The number of bytes in complete frames at the beginning.
    fn whole_frames(&mut self) -> Result<usize, FrameError> {
        let mut at = 0;
        loop {
            let rest = &self.buffer[at..];
            match self.size_at(rest)? {
                Some(size) if rest.len() >= SIZE_PREFIX_BYTES + size => {
                    at += SIZE_PREFIX_BYTES + size;
                    self.seen_any = true;
                }
                _ => return Ok(at),
            }
        }
    }

    fn size_at(&self, bytes: &[u8]) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = bytes.first_chunk::<SIZE_PREFIX_BYTES>() else {
            return Ok(None);
        };
        if !self.seen_any && prefix[0] == 0x16 && prefix[1] == 0x03 {
            return Err(FrameError::Tls);
        }
        let size = i32::from_be_bytes(*prefix);
        if size < 0 {
            return Err(FrameError::Negative(size));
        }
        let (key, max) = match self.login_size_max {
            Some(max) => ("sasl.server.max.receive.size", max),
            None => ("socket.request.max.bytes", self.size_max),
        };
        if size as usize > max {
            return Err(match prefix {
                b"GET " | b"HEAD" | b"POST" | b"OPTI" if !self.seen_any => FrameError::Http(size),
                _ => FrameError::TooLarge { size, key, max },
            });
        }
        Ok(Some(size as usize))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `bytes` in chunks and returns the frames.
    fn feed(reader: &mut FrameReader, bytes: &[u8], chunk: usize) -> Vec<Bytes> {
        let mut frames = Vec::new();
        let mut rest = bytes;
        while !rest.is_empty() {
            let (mut buffer, limit) = reader.take_buffer();
            let n = rest.len().min(chunk).min(limit).min(buffer.spare_bytes());
            assert!(n > 0, "the buffer is never full");
            buffer.extend_from_slice(&rest[..n]);
            rest = &rest[n..];
            reader.put_buffer(buffer, &mut frames).unwrap();
        }
        frames
    }

    fn frame(size: usize, fill: u8) -> Vec<u8> {
        let mut bytes = (size as i32).to_be_bytes().to_vec();
        bytes.resize(SIZE_PREFIX_BYTES + size, fill);
        bytes
    }

    #[test]
    fn frames_are_complete_for_any_chunk_size() {
        let sizes = [0, 1, 3000, 4092, 4093, 70_000, 2_000_000, 10];
        let mut bytes = Vec::new();
        sizes
            .iter()
            .enumerate()
            .for_each(|(n, size)| bytes.extend(frame(*size, n as u8)));
        for chunk in [7, 4096, 100_000, usize::MAX] {
            let frames = feed(&mut FrameReader::new(4_000_000), &bytes, chunk);
            assert_eq!(frames.iter().map(Bytes::len).collect::<Vec<_>>(), sizes);
            for (n, frame) in frames.iter().enumerate() {
                assert!(frame.iter().all(|byte| *byte == n as u8));
            }
        }
    }

    #[test]
    fn appended_bytes_give_the_same_frames() {
        let sizes = [0, 16_381, 1, 4092, 16_380, 70_000, 16_383, 2_000_000, 10];
        let numbered = sizes.iter().zip(0..);
        let bytes: Vec<u8> = numbered.flat_map(|(size, n)| frame(*size, n)).collect();
        for chunk in [7, 4096, 16_384, 100_000] {
            let (mut reader, mut frames) = (FrameReader::new(4_000_000), Vec::new());
            for _ in 0..2 {
                let mut written_directly = 0;
                for chunk in bytes.chunks(chunk) {
                    let write = |into: &mut [u8]| {
                        into.fill(0xff);
                        into[..chunk.len()].copy_from_slice(chunk);
                        Ok::<_, FrameError>(chunk.len())
                    };
                    match reader.write_within_frame(chunk.len() + 22, write) {
                        Some(written) => written_directly += written.unwrap(),
                        None => reader.append(chunk, &mut frames).unwrap(),
                    }
                }
                assert!(written_directly > bytes.len() / 2);
                reader.split_frames(&mut frames).unwrap();
                assert_eq!(frames.iter().map(Bytes::len).collect::<Vec<_>>(), sizes);
                for (frame, n) in frames.drain(..).zip(0..) {
                    assert!(frame.iter().all(|byte| *byte == n));
                }
            }
        }
    }

    #[test]
    fn small_frames_are_received_together() {
        let mut reader = FrameReader::new(1_000_000);
        let burst: Vec<u8> = (0..10).flat_map(|n| frame(6_000, n)).collect();
        let receives = |reader: &mut FrameReader| {
            let (mut rest, mut count, mut frames) = (&burst[..], 0, Vec::new());
            while !rest.is_empty() {
                let (mut buffer, limit) = reader.take_buffer();
                let n = rest.len().min(limit).min(buffer.spare_bytes());
                buffer.extend_from_slice(&rest[..n]);
                rest = &rest[n..];
                reader.put_buffer(buffer, &mut frames).unwrap();
                count += 1;
            }
            assert_eq!(frames.len(), 10);
            count
        };
        receives(&mut reader);
        // One receive fills the first buffer, a second one gets the rest.
        assert_eq!(receives(&mut reader), 2);
        let idle = reader.take_buffer().0.capacity();
        assert!(
            idle <= FIRST_BUFFER_BYTES,
            "an idle connection holds {idle}"
        );
    }

    #[test]
    fn an_announced_size_allocates_no_memory() {
        let mut reader = FrameReader::new(100 << 20);
        feed(&mut reader, &(100i32 << 20).to_be_bytes(), 4);
        feed(&mut reader, &[1; 100], 100);
        assert!(reader.take_buffer().0.capacity() <= FIRST_BUFFER_BYTES);
    }

    #[test]
    fn invalid_sizes_and_tls_are_refused() {
        let rejected = |bytes: &[u8]| {
            let mut reader = FrameReader::new(1000);
            let (mut buffer, _) = reader.take_buffer();
            buffer.extend_from_slice(bytes);
            reader.put_buffer(buffer, &mut Vec::new()).unwrap_err()
        };
        assert_eq!(
            rejected(&[0xFF, 0xFF, 0xFF, 0xFF]),
            FrameError::Negative(-1)
        );
        assert_eq!(
            rejected(&[0, 0, 4, 0]),
            FrameError::TooLarge {
                size: 1024,
                key: "socket.request.max.bytes",
                max: 1000
            }
        );
        assert_eq!(rejected(&[0x16, 0x03, 0x01, 0x02]), FrameError::Tls);
        assert_eq!(rejected(b"GET "), FrameError::Http(1_195_725_856));
    }
}
