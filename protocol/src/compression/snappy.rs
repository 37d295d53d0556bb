//! Snappy in the framing of the xerial library, which Kafka's Java client writes, or as one raw
//! block, which some other clients write.
//!
//! The framing consists of eight bytes of magic, two int32 versions, and blocks with an int32
//! length.

use super::{DecompressError, make_room};
use snap::raw::{Decoder, Encoder, decompress_len};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const HEADER_BYTES: usize = MAGIC.len() + 8;
/// The block size of Kafka's clients.
const BLOCK_BYTES: usize = 32 * 1024;
/// The maximum compression ratio of Snappy: 3 bytes give at most 64. A block that claims more is
/// rejected before memory is allocated.
const RATIO_MAX: usize = 22;

pub(super) fn decompress(
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), DecompressError> {
    if !input.starts_with(&MAGIC) {
        return append_block(input, limit, out);
    }
    let mut blocks = input;
    // Like Java, reads streams that follow each other, and ignores less than a length at the end.
    while let Some((len, rest)) = blocks.split_first_chunk() {
        if blocks.starts_with(&MAGIC) {
            blocks = blocks.get(HEADER_BYTES..).ok_or(DecompressError::Damaged)?;
            continue;
        }
        let len =
            usize::try_from(i32::from_be_bytes(*len)).map_err(|_| DecompressError::Damaged)?;
        let (block, rest) = rest.split_at_checked(len).ok_or(DecompressError::Damaged)?;
        append_block(block, limit, out)?;
        blocks = rest;
    }
    Ok(())
}

fn append_block(block: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), DecompressError> {
    let len = decompress_len(block).map_err(|_| DecompressError::Damaged)?;
    if len > limit - out.len() {
        return Err(DecompressError::TooLarge { limit });
    }
    if len > block.len().saturating_mul(RATIO_MAX) {
        return Err(DecompressError::Damaged);
    }
    let at = out.len();
    make_room(out, len, limit);
    out.resize(at + len, 0);
    match Decoder::new().decompress(block, &mut out[at..]) {
        Ok(written) if written == len => Ok(()),
        _ => Err(DecompressError::Damaged),
    }
}

pub(super) fn compress(input: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&MAGIC);
    // Version 1, compatible with version 1.
    out.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
    let mut encoder = Encoder::new();
    for block in input.chunks(BLOCK_BYTES) {
        let compressed = encoder
            .compress_vec(block)
            .expect("a block is far smaller than Snappy's limit");
        out.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
        out.extend_from_slice(&compressed);
    }
}
