//! Reads integers of variable length.

use super::WireDecoder;
use crate::wire::varint::{split_unsigned, unzigzag32, unzigzag64};

impl WireDecoder<'_> {
    /// An unsigned varint of at most 32 bits.
    #[inline]
    pub fn unsigned_varint(&mut self) -> u32 {
        self.unsigned(32) as u32
    }

    /// A zigzag varint of at most 32 bits.
    #[inline]
    pub fn varint(&mut self) -> i32 {
        unzigzag32(self.unsigned_varint())
    }

    /// A zigzag varlong of at most 64 bits.
    #[inline]
    pub fn varlong(&mut self) -> i64 {
        unzigzag64(self.unsigned(64))
    }

    fn unsigned(&mut self, bits: u32) -> u64 {
        match split_unsigned(self.rest, bits) {
            Ok((value, rest)) => {
                self.rest = rest;
                value
            }
            Err(error) => {
                self.fail(error);
                0
            }
        }
    }
}
