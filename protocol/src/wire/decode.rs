//! Reads the primitives of the wire format from a frame, without copying.
//!
//! Frames come from the network and are not trusted. Invariants:
//! - strings and byte strings borrow from the frame;
//! - an array is allocated only if `count x minimum element size <= remaining bytes`, and only
//!   within the memory budget, a small multiple of the frame's size;
//! - unknown tagged fields are skipped, and their number is limited;
//! - after an error nothing is read or allocated.

mod budget;
mod tagged;
mod varints;

pub use tagged::TaggedFieldsReader;

use super::{DecodeError, Layout, LazilyDecodedWireArray, Records};
use crate::ids::Uuid;
use budget::{
    BUDGET_BASE_BYTES, BUDGET_PER_FRAME_BYTE, BUDGET_PER_PEER_FRAME_BYTE, DecodeMemoryBudget,
};
use std::borrow::Cow;

/// Reads a frame from the beginning.
///
/// Errors are kept, as described in [`wire`](super). Check [`WireDecoder::status`] once, after reading.
#[derive(Clone, Debug)]
pub struct WireDecoder<'a> {
    rest: &'a [u8],
    budget: DecodeMemoryBudget,
    elements: usize,
    unknown_tags: u32,
    layout: Layout,
    error: Option<DecodeError>,
}

impl<'a> WireDecoder<'a> {
    /// A decoder for frames from clients. Arrays may use four times the frame's size plus 64 KiB of
    /// memory.
    #[must_use]
    pub fn new(frame: &'a [u8]) -> Self {
        let bytes = frame.len().saturating_mul(BUDGET_PER_FRAME_BYTE);
        Self::with_budget(frame, bytes.saturating_add(BUDGET_BASE_BYTES))
    }

    /// A decoder for frames from brokers of this cluster, with four times that budget. Some of
    /// their messages contain tens of thousands of small elements, such as partition states.
    #[must_use]
    pub fn from_peer(frame: &'a [u8]) -> Self {
        let bytes = frame.len().saturating_mul(BUDGET_PER_PEER_FRAME_BYTE);
        Self::with_budget(frame, bytes.saturating_add(BUDGET_BASE_BYTES))
    }

    /// A decoder whose arrays may use `budget_bytes` of memory.
    #[must_use]
    pub fn with_budget(frame: &'a [u8], budget_bytes: usize) -> Self {
        Self {
            rest: frame,
            budget: DecodeMemoryBudget::new(budget_bytes),
            elements: 0,
            unknown_tags: 0,
            layout: Layout::Fixed,
            error: None,
        }
    }

    /// Like [`WireDecoder::with_budget`], but each element uses `times` its size plus `beyond` bytes of
    /// the budget, for memory that the caller allocates per element.
    #[must_use]
    pub fn with_weights(frame: &'a [u8], budget_bytes: usize, times: usize, beyond: usize) -> Self {
        let mut decoder = Self::with_budget(frame, budget_bytes);
        decoder.budget.weigh(times, beyond);
        decoder
    }

    /// Sets the layout of the following fields.
    #[inline]
    pub fn set_layout(&mut self, layout: Layout) {
        self.layout = layout;
    }

    /// Calls `read` in the fixed layout, for the client id of request headers.
    pub fn in_fixed_layout<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let layout = std::mem::replace(&mut self.layout, Layout::Fixed);
        let value = read(self);
        self.layout = layout;
        value
    }

    /// Records an error, unless there is one, and skips the rest of the frame.
    #[cold]
    #[inline(never)]
    pub fn fail(&mut self, error: DecodeError) {
        self.error.get_or_insert(error);
        self.rest = &[];
    }

    /// The first error, if there is one.
    #[inline]
    pub fn status(&self) -> Result<(), DecodeError> {
        match self.error {
            None => Ok(()),
            Some(error) => Err(error),
        }
    }

    /// Returns `value`, or the first error.
    #[inline]
    pub fn finish<T>(&self, value: T) -> Result<T, DecodeError> {
        match self.error {
            None => Ok(value),
            Some(error) => Err(error),
        }
    }

    /// Returns an error if bytes remain in the frame, or if there was an error before.
    pub fn expect_end(&self) -> Result<(), DecodeError> {
        self.status()?;
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::TrailingBytes)
        }
    }

    /// The number of remaining bytes.
    #[inline]
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// The remaining bytes.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// The next `N` bytes; zeros after an error.
    #[inline]
    fn fixed<const N: usize>(&mut self) -> [u8; N] {
        match self.rest.split_first_chunk::<N>() {
            Some((bytes, rest)) => {
                self.rest = rest;
                *bytes
            }
            None => {
                self.fail(DecodeError::Truncated);
                [0; N]
            }
        }
    }

    /// The next `len` bytes; empty after an error.
    #[inline]
    pub fn take(&mut self, len: usize) -> &'a [u8] {
        match self.rest.split_at_checked(len) {
            Some((bytes, rest)) => {
                self.rest = rest;
                bytes
            }
            None => {
                self.fail(DecodeError::Truncated);
                &[]
            }
        }
    }

    /// A byte: 0 is false, all others are true.
    #[inline]
    pub fn bool(&mut self) -> bool {
        self.fixed::<1>()[0] != 0
    }

    /// Reads one byte as a signed integer.
    #[inline]
    pub fn i8(&mut self) -> i8 {
        i8::from_be_bytes(self.fixed())
    }

    /// Reads 2 bytes as a signed big-endian integer.
    #[inline]
    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.fixed())
    }

    /// Reads 4 bytes as a signed big-endian integer.
    #[inline]
    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.fixed())
    }

    /// Reads 8 bytes as a signed big-endian integer.
    #[inline]
    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.fixed())
    }

    /// Reads 2 bytes as an unsigned big-endian integer.
    #[inline]
    pub fn u16(&mut self) -> u16 {
        u16::from_be_bytes(self.fixed())
    }

    /// Reads 4 bytes as an unsigned big-endian integer.
    #[inline]
    pub fn u32(&mut self) -> u32 {
        u32::from_be_bytes(self.fixed())
    }

    /// Reads 8 bytes as a big-endian IEEE 754 number.
    #[inline]
    pub fn f64(&mut self) -> f64 {
        f64::from_be_bytes(self.fixed())
    }

    /// Reads the 16 bytes of a UUID.
    #[inline]
    pub fn uuid(&mut self) -> Uuid {
        Uuid(self.fixed())
    }

    /// A length of a string, with 16 bits in the fixed layout; `None` is null.
    #[inline]
    fn string_len(&mut self) -> Option<usize> {
        match self.layout {
            Layout::Flexible => self.compact_len(),
            Layout::Fixed => {
                let len = self.i16();
                self.signed_len(i32::from(len))
            }
        }
    }

    /// A length of bytes, records or arrays, with 32 bits in the fixed layout; `None` is null.
    #[inline]
    fn len(&mut self) -> Option<usize> {
        match self.layout {
            Layout::Flexible => self.compact_len(),
            Layout::Fixed => {
                let len = self.i32();
                self.signed_len(len)
            }
        }
    }

    #[inline]
    fn compact_len(&mut self) -> Option<usize> {
        let len = self.unsigned_varint();
        // An error reads as empty, not as null, because null would replace the error to report.
        if self.error.is_some() {
            Some(0)
        } else {
            (len as usize).checked_sub(1)
        }
    }

    #[inline]
    fn signed_len(&mut self, len: i32) -> Option<usize> {
        if len < -1 {
            self.fail(DecodeError::NegativeLength);
            return Some(0);
        }
        usize::try_from(len).ok()
    }

    #[inline]
    fn not_null<T: Default>(&mut self, value: Option<T>) -> T {
        value.unwrap_or_else(|| {
            self.fail(DecodeError::UnexpectedNull);
            T::default()
        })
    }

    /// Reads a length and that many bytes of UTF-8; not nullable.
    #[inline(never)]
    pub fn string(&mut self) -> Cow<'a, str> {
        let value = self.nullable_string();
        self.not_null(value)
    }

    /// A string or null.
    pub fn nullable_string(&mut self) -> Option<Cow<'a, str>> {
        let len = self.string_len()?;
        if len > i16::MAX as usize {
            self.fail(DecodeError::StringTooLong);
        }
        match std::str::from_utf8(self.take(len)) {
            Ok(text) => Some(Cow::Borrowed(text)),
            Err(_) => {
                self.fail(DecodeError::InvalidUtf8);
                Some(Cow::Borrowed(""))
            }
        }
    }

    /// Reads a length and that many bytes; not nullable.
    #[inline(never)]
    pub fn bytes(&mut self) -> Cow<'a, [u8]> {
        let value = self.nullable_bytes();
        self.not_null(value)
    }

    /// A byte string or null.
    pub fn nullable_bytes(&mut self) -> Option<Cow<'a, [u8]>> {
        let len = self.len()?;
        Some(Cow::Borrowed(self.take(len)))
    }

    /// A set of record batches or null.
    pub fn records(&mut self) -> Option<Records<'a>> {
        self.nullable_bytes().map(Records::Bytes)
    }

    /// An array with elements of at least `least` bytes, each read by `read`.
    pub fn array<T>(
        &mut self,
        least: usize,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> Vec<T> {
        let value = self.nullable_array(least, version, read);
        self.not_null(value)
    }

    /// An array or null.
    pub fn nullable_array<T>(
        &mut self,
        least: usize,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> Option<Vec<T>> {
        let count = self.admitted_len(least, size_of::<T>())?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            let element = read(self, version);
            if self.error.is_some() {
                break;
            }
            elements.push(element);
        }
        Some(elements)
    }

    /// Like [`array`](Self::array), but the elements stay in the frame.
    pub fn elements<T>(
        &mut self,
        least: usize,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> LazilyDecodedWireArray<'a, T> {
        self.nullable_elements(least, version, read)
            .unwrap_or_else(|| {
                self.fail(DecodeError::UnexpectedNull);
                LazilyDecodedWireArray::empty()
            })
    }

    /// Like [`elements`](Self::elements), or null.
    pub fn nullable_elements<T>(
        &mut self,
        least: usize,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> Option<LazilyDecodedWireArray<'a, T>> {
        let count = self.len()?;
        if !self.fits(count, least) {
            return Some(LazilyDecodedWireArray::empty());
        }
        self.elements += count;
        let bytes = self.rest;
        for _ in 0..count {
            drop(read(self, version));
            if self.error.is_some() {
                return Some(LazilyDecodedWireArray::empty());
            }
        }
        let bytes = &bytes[..bytes.len() - self.rest.len()];
        Some(LazilyDecodedWireArray::new(
            bytes,
            count,
            version,
            self.layout,
            read,
        ))
    }

    /// The number of elements in all arrays that stayed in the frame.
    #[must_use]
    pub fn elements_seen(&self) -> usize {
        self.elements
    }

    /// A struct or null.
    pub fn nullable_struct<T>(
        &mut self,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> Option<T> {
        if self.i8() < 0 {
            None
        } else {
            Some(read(self, version))
        }
    }

    /// A struct or null as the value of a tagged field, which encodes null differently.
    pub fn nullable_tagged_struct<T>(
        &mut self,
        version: i16,
        read: fn(&mut WireDecoder<'a>, i16) -> T,
    ) -> Option<T> {
        if self.unsigned_varint() == 0 {
            None
        } else {
            Some(read(self, version))
        }
    }

    /// Records an error because a field is null that must not be.
    #[cold]
    pub fn refuse_null(&mut self) {
        self.fail(DecodeError::UnexpectedNull);
    }

    /// Whether the frame has enough bytes for `count` elements; records an error if not.
    fn fits(&mut self, count: usize, least: usize) -> bool {
        let fits = count.saturating_mul(least) <= self.rest.len();
        if !fits {
            self.fail(DecodeError::Truncated);
        }
        fits
    }

    /// Reads the length of an array, and takes its memory from the budget. After an error it is 0.
    #[inline(never)]
    fn admitted_len(&mut self, least: usize, element_bytes: usize) -> Option<usize> {
        let count = self.len()?;
        if !self.fits(count, least) {
            return Some(0);
        }
        if !self.budget.admit(count, element_bytes) {
            self.fail(DecodeError::OverBudget);
            return Some(0);
        }
        Some(count)
    }
}
