//! LZ4 frames. They are written as Kafka's clients need them: independent blocks of 64 KiB without
//! a content checksum (the Java client cannot read dependent blocks). All kinds are read.
//!
//! As in Kafka, the default level uses the fast compressor and all others the slow one (LZ4 HC),
//! which the `lz4` crate has and `lz4_flex` does not.

use super::{DecompressError, make_room};
use lz4_flex::block;
use twox_hash::XxHash32;

const MAGIC: u32 = 0x184D_2204;
const VERSION_BITS: u8 = 0b1100_0000;
const VERSION_1: u8 = 0b0100_0000;
const INDEPENDENT_BLOCKS: u8 = 0b0010_0000;
const BLOCK_CHECKSUMS: u8 = 0b0001_0000;
const CONTENT_SIZE: u8 = 0b0000_1000;
const CONTENT_CHECKSUM: u8 = 0b0000_0100;
const DICTIONARY: u8 = 0b0000_0001;
const BLOCK_64_KIB: u8 = 4 << 4;
const BLOCK_BYTES: usize = 64 * 1024;
/// This bit of a block's length marks a block that is stored uncompressed.
const STORED: u32 = 1 << 31;
/// The maximum distance of a back reference in dependent blocks.
const WINDOW_BYTES: usize = 64 * 1024;
/// The maximum compression ratio of LZ4. A block that claims more is rejected before memory is
/// allocated.
const RATIO_MAX: usize = 255;
/// The ratio that a block is tried with first. Its output must be zeroed before, and its size is not in the frame.
const RATIO_USUAL_MAX: usize = 12;

/// Whether the checksum of a frame's header is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lz4HeaderChecksumPolicy {
    /// The checksum must be correct.
    Checked,
    /// The checksum is not read, because messages of magic 0 have a wrong one.
    Ignored,
}

/// The level that selects the fast compressor.
const LEVEL_FAST: i32 = 9;
/// The valid levels.
const LEVELS: std::ops::RangeInclusive<i32> = 1..=17;

/// Appends a frame. A level out of range selects the default.
pub(super) fn compress(level: Option<i32>, input: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC.to_le_bytes());
    let descriptor = [VERSION_1 | INDEPENDENT_BLOCKS, BLOCK_64_KIB];
    out.extend_from_slice(&descriptor);
    out.push(header_checksum(&descriptor));
    let mut buffer = vec![0; block::get_maximum_output_size(BLOCK_BYTES)];
    for content in input.chunks(BLOCK_BYTES) {
        let len = compress_block(level, content, &mut buffer);
        if len < content.len() {
            out.extend_from_slice(&(len as u32).to_le_bytes());
            out.extend_from_slice(&buffer[..len]);
        } else {
            out.extend_from_slice(&(content.len() as u32 | STORED).to_le_bytes());
            out.extend_from_slice(content);
        }
    }
    out.extend_from_slice(&0u32.to_le_bytes());
}

fn compress_block(level: Option<i32>, content: &[u8], buffer: &mut [u8]) -> usize {
    let is_thorough = |level: &i32| LEVELS.contains(level) && *level != LEVEL_FAST;
    const ROOM: &str = "the buffer holds the worst case";
    match level.filter(is_thorough) {
        None => block::compress_into(content, buffer).expect(ROOM),
        Some(level) => {
            let mode = Some(lz4::block::CompressionMode::HIGHCOMPRESSION(level));
            lz4::block::compress_to_buffer(content, mode, false, buffer).expect(ROOM)
        }
    }
}

fn header_checksum(descriptor: &[u8]) -> u8 {
    (XxHash32::oneshot(0, descriptor) >> 8) as u8
}

/// Replaces the header checksum of a frame written by [`compress`] with the one of Kafka before
/// 0.10, which also covers the frame's magic and which its clients expect.
pub(super) fn break_header_checksum(frame: &mut [u8]) {
    frame[6] = header_checksum(&frame[..6]);
}

pub(super) fn has_dependent_blocks(frame: &[u8]) -> bool {
    let flags = frame
        .strip_prefix(&MAGIC.to_le_bytes())
        .and_then(<[u8]>::first);
    flags.is_some_and(|flags| flags & INDEPENDENT_BLOCKS == 0)
}

/// Decompresses the frame at the start of `input`. `out` must be empty.
pub(super) fn decompress(
    input: &[u8],
    checksum: Lz4HeaderChecksumPolicy,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    let mut reader = UnreadLz4FrameBytes(input);
    let frame = Lz4FrameHeader::read(&mut reader, checksum)?;
    loop {
        let len = reader.u32()?;
        if len == 0 {
            break;
        }
        let bytes = reader.take((len & !STORED) as usize)?;
        if frame.has(BLOCK_CHECKSUMS) && reader.u32()? != XxHash32::oneshot(0, bytes) {
            return Err(DecompressError::Damaged);
        }
        if len & STORED == 0 {
            frame.append_block(bytes, limit, out)?;
        } else {
            if bytes.len() > frame.block_bytes_max {
                return Err(DecompressError::Damaged);
            }
            if bytes.len() > limit - out.len() {
                return Err(DecompressError::TooLarge { limit });
            }
            make_room(out, bytes.len(), limit);
            out.extend_from_slice(bytes);
        }
    }
    if frame.has(CONTENT_CHECKSUM) && reader.u32()? != XxHash32::oneshot(0, out) {
        return Err(DecompressError::Damaged);
    }
    Ok(())
}

/// The properties in a frame's header.
struct Lz4FrameHeader {
    flags: u8,
    block_bytes_max: usize,
}

impl Lz4FrameHeader {
    fn read(
        reader: &mut UnreadLz4FrameBytes<'_>,
        checksum: Lz4HeaderChecksumPolicy,
    ) -> Result<Lz4FrameHeader, DecompressError> {
        if reader.u32()? != MAGIC {
            return Err(DecompressError::Damaged);
        }
        let descriptor = reader.0;
        let &[flags, sizes] = reader
            .take(2)?
            .first_chunk()
            .ok_or(DecompressError::Damaged)?;
        let block_bytes_max = match sizes >> 4 & 7 {
            size @ 4..=7 => 1 << (8 + 2 * size),
            _ => return Err(DecompressError::Damaged),
        };
        // Record batches have no dictionaries.
        if flags & VERSION_BITS != VERSION_1 || flags & DICTIONARY != 0 {
            return Err(DecompressError::Damaged);
        }
        if flags & CONTENT_SIZE != 0 {
            reader.take(8)?;
        }
        let descriptor = &descriptor[..descriptor.len() - reader.0.len()];
        let stored = reader.take(1)?[0];
        if checksum == Lz4HeaderChecksumPolicy::Checked && stored != header_checksum(descriptor) {
            return Err(DecompressError::Damaged);
        }
        Ok(Lz4FrameHeader {
            flags,
            block_bytes_max,
        })
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    fn append_block(
        &self,
        bytes: &[u8],
        limit: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), DecompressError> {
        let at = out.len();
        let room = self
            .block_bytes_max
            .min(bytes.len().saturating_mul(RATIO_MAX));
        let allowed = room.min(limit - at);
        let mut tried = allowed.min(bytes.len().saturating_mul(RATIO_USUAL_MAX));
        loop {
            make_room(out, at + tried - out.len(), limit);
            out.resize(at + tried, 0);
            let (before, block) = out.split_at_mut(at);
            let result = if self.has(INDEPENDENT_BLOCKS) {
                block::decompress_into(bytes, block)
            } else {
                let window = &before[at.saturating_sub(WINDOW_BYTES)..];
                block::decompress_into_with_dict(bytes, block, window)
            };
            match result {
                Ok(written) => {
                    out.truncate(at + written);
                    return Ok(());
                }
                Err(block::DecompressError::OutputTooSmall { .. }) if tried < allowed => {
                    tried = allowed
                }
                Err(block::DecompressError::OutputTooSmall { .. }) if allowed < room => {
                    return Err(DecompressError::TooLarge { limit });
                }
                Err(_) => return Err(DecompressError::Damaged),
            }
        }
    }
}

/// The remaining input.
struct UnreadLz4FrameBytes<'a>(&'a [u8]);

impl<'a> UnreadLz4FrameBytes<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], DecompressError> {
        let (bytes, rest) = self
            .0
            .split_at_checked(len)
            .ok_or(DecompressError::Damaged)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn u32(&mut self) -> Result<u32, DecompressError> {
        let bytes = self
            .take(4)?
            .first_chunk()
            .ok_or(DecompressError::Damaged)?;
        Ok(u32::from_le_bytes(*bytes))
    }
}
