//! Reads integers of variable length.

use super::WireDecoder;
use crate::wire::DecodeError;
use crate::wire::varint::{unzigzag32, unzigzag64};

impl WireDecoder<'_> {
    /// An unsigned varint of at most 32 bits.
    #[inline]
    pub fn unsigned_varint(&mut self) -> u32 {
        match self.rest {
            [first, rest @ ..] if *first < 0x80 => {
                self.rest = rest;
                u32::from(*first)
            }
            [first, second, rest @ ..] if *second < 0x80 => {
                self.rest = rest;
                u32::from(*first & 0x7f) | u32::from(*second) << 7
            }
            _ => {
                let value = self.long_unsigned_varint(32);
                value as u32
            }
        }
    }

    /// A zigzag varint of at most 32 bits.
    #[inline]
    pub fn varint(&mut self) -> i32 {
        unzigzag32(self.unsigned_varint())
    }

    /// A zigzag varlong of at most 64 bits.
    #[inline]
    pub fn varlong(&mut self) -> i64 {
        match self.rest {
            [first, rest @ ..] if *first < 0x80 => {
                self.rest = rest;
                unzigzag64(u64::from(*first))
            }
            _ => unzigzag64(self.long_unsigned_varint(64)),
        }
    }

    fn long_unsigned_varint(&mut self, bits: u32) -> u64 {
        let mut value = 0u64;
        for (at, &byte) in self.rest.iter().enumerate() {
            let shift = 7 * at as u32;
            let piece = u64::from(byte & 0x7f);
            if shift >= bits || piece > (u64::MAX >> (64 - bits)) >> shift {
                self.fail(DecodeError::VarintTooLong);
                return 0;
            }
            value |= piece << shift;
            if byte < 0x80 {
                self.rest = &self.rest[at + 1..];
                return value;
            }
        }
        self.fail(DecodeError::Truncated);
        0
    }
}
