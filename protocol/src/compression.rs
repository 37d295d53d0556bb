//! Compresses and decompresses the records of a batch, in the formats of Kafka's clients.
//!
//! Invariant: decompression uses no more memory than the caller's limit plus a small constant, whatever size the
//! input claims.

mod lz4;
mod snappy;

pub use crate::batch::Compression;
pub(crate) use lz4::Lz4HeaderChecksumPolicy;

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use std::cell::RefCell;
use std::io::{Read, Write};

/// Kafka's default level for Zstandard.
const ZSTD_LEVEL: i32 = 3;
/// The first size of the output buffer if the input does not contain the size of its content.
const FIRST_GUESS_BYTES: usize = 64 * 1024;
/// The number of bytes read from a stream at once.
const STEP_BYTES: usize = 64 * 1024;

thread_local! {
    /// Creating a context takes longer than decompressing a small batch.
    static ZSTD_CONTEXT: RefCell<zstd::bulk::Decompressor<'static>> = RefCell::default();
}

/// An error during decompression.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecompressError {
    /// The data is damaged or truncated.
    #[error("the compressed data is damaged")]
    Damaged,
    /// The decompressed data is larger than the caller's limit.
    #[error("the decompressed data takes more than {limit} bytes")]
    TooLarge {
        /// The caller's limit in bytes.
        limit: usize,
    },
}

/// Replaces the content of `out` with the decompressed `input`, which may have up to `limit` bytes.
pub fn decompress(
    compression: Compression,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    out.clear();
    match compression {
        Compression::None => {
            if input.len() > limit {
                return Err(DecompressError::TooLarge { limit });
            }
            out.extend_from_slice(input);
            Ok(())
        }
        Compression::Gzip => gunzip(input, limit, out),
        Compression::Snappy => snappy::decompress(input, limit, out),
        Compression::Lz4 => lz4::decompress(input, Lz4HeaderChecksumPolicy::Checked, limit, out),
        Compression::Zstd => unzstd(input, limit, out),
    }
}

/// Whether `input` is of a kind that [`decompress`] reads and Kafka's Java client does not.
#[must_use]
pub fn is_unsupported_by_java(compression: Compression, input: &[u8]) -> bool {
    /// Without this flag a frame of Zstandard has a window, whose size is in the next byte.
    const SINGLE_SEGMENT: u8 = 0x20;
    const WINDOW_128_MIB: u8 = 17 << 3;
    match (compression, input) {
        (Compression::Lz4, _) => lz4::has_dependent_blocks(input),
        (Compression::Zstd, [0x28, 0xb5, 0x2f, 0xfd, flags, window, ..]) => {
            flags & SINGLE_SEGMENT == 0 && *window > WINDOW_128_MIB
        }
        _ => false,
    }
}

/// Like [`decompress`], for messages of magic 0, whose LZ4 frames have a wrong header checksum.
pub(crate) fn decompress_magic_0(
    compression: Compression,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    if compression != Compression::Lz4 {
        return decompress(compression, input, limit, out);
    }
    out.clear();
    lz4::decompress(input, Lz4HeaderChecksumPolicy::Ignored, limit, out)
}

/// Replaces the header checksum of an LZ4 frame with the wrong one that clients of magic 0 expect.
pub(crate) fn break_lz4_header_checksum(frame: &mut [u8]) {
    lz4::break_header_checksum(frame);
}

/// A codec and its level.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CodecAndLevel {
    /// The codec, which determines the range of `level`.
    pub compression: Compression,
    /// 1 to 9 for gzip, 1 to 17 for LZ4, -131072 to 22 for Zstandard. `None` and levels out of
    /// range use the default level. Snappy has no levels.
    pub level: Option<i32>,
}

impl From<Compression> for CodecAndLevel {
    fn from(compression: Compression) -> Self {
        Self {
            compression,
            level: None,
        }
    }
}

/// Appends the compressed `input` to `out`, in the format that Kafka's clients expect.
///
/// # Panics
///
/// If memory runs out, or Zstandard cannot be initialized.
pub fn compress(encoding: impl Into<CodecAndLevel>, input: &[u8], out: &mut Vec<u8>) {
    let CodecAndLevel { compression, level } = encoding.into();
    match compression {
        Compression::None => out.extend_from_slice(input),
        Compression::Gzip => {
            let level = level
                .filter(|level| (1..=9).contains(level))
                .map_or_else(flate2::Compression::default, |level| {
                    flate2::Compression::new(level as u32)
                });
            let mut encoder = GzEncoder::new(out, level);
            encoder
                .write_all(input)
                .expect("writing to memory does not fail");
            encoder.finish().expect("writing to memory does not fail");
        }
        Compression::Snappy => snappy::compress(input, out),
        Compression::Lz4 => lz4::compress(level, input, out),
        Compression::Zstd => {
            let level = level
                .filter(|level| zstd::compression_level_range().contains(level))
                .unwrap_or(ZSTD_LEVEL);
            let compressed =
                zstd::bulk::compress(input, level).expect("the output buffer is large enough");
            out.extend_from_slice(&compressed);
        }
    }
}

/// Like Java, reads all members, and ignores other bytes after the last one.
fn gunzip(mut input: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), DecompressError> {
    loop {
        append_gzip_member(&mut input, limit, out)?;
        if !input.starts_with(&[0x1f, 0x8b]) {
            return Ok(());
        }
    }
}

fn append_gzip_member(
    input: &mut &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let mut decoder = GzDecoder::new(input);
    loop {
        let len = out.len();
        if len == limit {
            // Reads one byte more than allowed, to detect content that is too large.
            return match decoder.read(&mut [0]) {
                Ok(0) => Ok(()),
                Ok(_) => Err(DecompressError::TooLarge { limit }),
                Err(_) => Err(DecompressError::Damaged),
            };
        }
        let more = STEP_BYTES.min(limit - len);
        make_room(out, more, limit);
        out.resize(len + more, 0);
        let read = decoder
            .read(&mut out[len..])
            .map_err(|_| DecompressError::Damaged)?;
        out.truncate(len + read);
        if read == 0 {
            return Ok(());
        }
    }
}

/// Makes room for `more` bytes. The buffer grows like a vector, but not beyond `limit`, which must
/// be at least `out.len() + more`.
fn make_room(out: &mut Vec<u8>, more: usize, limit: usize) {
    let needed = out.len() + more;
    if needed > out.capacity() {
        let capacity = needed.max(out.capacity().saturating_mul(2).min(limit));
        out.reserve_exact(capacity - out.len());
    }
}

/// Decompresses at once, with the output as the window. A streaming decoder would allocate the
/// window size in the frame, up to 128 MiB.
fn unzstd(input: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), DecompressError> {
    let said = zstd::zstd_safe::get_frame_content_size(input)
        .map_err(|_| DecompressError::Damaged)?
        .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if said.is_some_and(|bytes| bytes > limit) {
        return Err(DecompressError::TooLarge { limit });
    }
    let mut guess = said
        .unwrap_or_else(|| input.len().saturating_mul(4))
        .max(FIRST_GUESS_BYTES)
        .min(limit);
    loop {
        out.clear();
        out.reserve_exact(guess);
        match ZSTD_CONTEXT.with_borrow_mut(|context| context.decompress_to_buffer(input, out)) {
            Ok(_) if out.len() <= limit => return Ok(()),
            Ok(_) => break,
            // The binding reports this error only as text. A larger buffer helps only if the
            // content is larger than the last buffer.
            Err(error)
                if !error
                    .to_string()
                    .contains("Destination buffer is too small") =>
            {
                out.clear();
                return Err(DecompressError::Damaged);
            }
            Err(_) if guess >= limit => break,
            Err(_) => guess = guess.saturating_mul(4).min(limit),
        }
    }
    out.clear();
    Err(DecompressError::TooLarge { limit })
}

#[cfg(test)]
mod tests;
