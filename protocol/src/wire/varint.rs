//! Varints, which have seven bits in each byte, lowest first. Signed ones are zigzag-encoded.

use super::DecodeError;

/// The unsigned varint of at most `bits` at the start of `bytes`, and the bytes after it.
#[inline]
pub(crate) fn split_unsigned(bytes: &[u8], bits: u32) -> Result<(u64, &[u8]), DecodeError> {
    match *bytes {
        [first @ ..0x80, ref rest @ ..] => Ok((first.into(), rest)),
        [first, second @ ..0x80, ref rest @ ..] => {
            Ok((u64::from(first & 0x7f) | u64::from(second) << 7, rest))
        }
        _ => split_long(bytes, bits),
    }
}

#[inline(never)]
fn split_long(bytes: &[u8], bits: u32) -> Result<(u64, &[u8]), DecodeError> {
    let mut value = 0u64;
    for (at, &byte) in bytes.iter().enumerate() {
        let shift = 7 * at as u32;
        let piece = u64::from(byte & 0x7f);
        if shift >= bits || piece > (u64::MAX >> (64 - bits)) >> shift {
            return Err(DecodeError::VarintTooLong);
        }
        value |= piece << shift;
        if byte < 0x80 {
            return Ok((value, &bytes[at + 1..]));
        }
    }
    Err(DecodeError::Truncated)
}

/// The size of an unsigned varint: 1 to 5 bytes.
#[inline]
#[must_use]
pub const fn unsigned_varint_len(value: u32) -> usize {
    // Seven bits per byte, and at least one byte.
    (38 - (value | 1).leading_zeros() as usize) / 7
}

/// The size of a zigzag varint: 1 to 5 bytes.
#[inline]
#[must_use]
pub const fn varint_len(value: i32) -> usize {
    unsigned_varint_len(zigzag32(value))
}

/// The size of a zigzag varlong: 1 to 10 bytes.
#[inline]
#[must_use]
pub const fn varlong_len(value: i64) -> usize {
    (70 - (zigzag64(value) | 1).leading_zeros() as usize) / 7
}

pub(super) const fn zigzag32(value: i32) -> u32 {
    ((value << 1) ^ (value >> 31)) as u32
}

pub(super) const fn zigzag64(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub(crate) const fn unzigzag32(value: u32) -> i32 {
    (value >> 1) as i32 ^ -((value & 1) as i32)
}

pub(crate) const fn unzigzag64(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}
