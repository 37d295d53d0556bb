//! Writes the primitives of the wire format to a buffer.
//!
//! Record batches need not be in memory: the encoder writes their length and records their position
//! as a [`ExternalBytesInsertionPoint`], so that they can be sent from a file to a socket without being copied to the
//! frame. It also notes where a response has its throttle time, and which error codes it has, so that
//! the server handles both in one place for all APIs.

use super::varint::{unsigned_varint_len, zigzag32, zigzag64};
use super::{EncodeError, Layout, Records};
use crate::error::ResponseErrorCodeCounts;
use crate::ids::Uuid;

/// Writes a frame. Errors are kept, as described in [`wire`](super).
#[derive(Debug, Default)]
pub struct WireEncoder {
    bytes: Vec<u8>,
    splices: Vec<ExternalBytesInsertionPoint>,
    layout: Layout,
    error: Option<EncodeError>,
    throttle_time_at: Option<usize>,
    error_codes: ResponseErrorCodeCounts,
}

/// The bytes of a frame, and the places where bytes from elsewhere are spliced in.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EncodedFrame {
    /// The bytes of the frame, without spliced ones.
    pub bytes: Vec<u8>,
    /// The spliced bytes, in ascending order.
    pub splices: Vec<ExternalBytesInsertionPoint>,
}

/// Bytes that must be sent before `bytes[at]`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExternalBytesInsertionPoint {
    /// The position, as an index into [`EncodedFrame::bytes`].
    pub at: usize,
    /// Identifies the bytes, as in [`Records::External`].
    pub token: u64,
    /// The number of bytes.
    pub len: u32,
}

impl EncodedFrame {
    /// The size of the frame on the wire, including spliced bytes.
    #[must_use]
    pub fn wire_len(&self) -> usize {
        self.bytes.len()
            + self
                .splices
                .iter()
                .map(|splice| splice.len as usize)
                .sum::<usize>()
    }
}

/// The tagged fields of a struct that is being written.
#[derive(Debug)]
#[must_use]
pub struct UnfinishedTaggedFieldSection {
    /// The position of their number.
    at: usize,
    count: u8,
}

/// A tagged field that is being written.
#[derive(Debug)]
#[must_use]
pub struct UnfinishedTaggedField {
    /// The position where the value begins and the size is inserted.
    at: usize,
}

impl WireEncoder {
    /// Creates an empty encoder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an encoder whose buffer has a capacity of `bytes` bytes.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            ..Self::default()
        }
    }

    /// Sets the layout of the following fields.
    #[inline]
    pub fn set_layout(&mut self, layout: Layout) {
        self.layout = layout;
    }

    /// Whether the current layout is flexible.
    #[inline]
    #[must_use]
    pub fn is_flexible(&self) -> bool {
        self.layout == Layout::Flexible
    }

    /// Calls `write` in the fixed layout, for the client id of request headers.
    pub fn in_fixed_layout(&mut self, write: impl FnOnce(&mut Self)) {
        let layout = std::mem::replace(&mut self.layout, Layout::Fixed);
        write(self);
        self.layout = layout;
    }

    /// Records an error, unless there is one.
    #[cold]
    #[inline(never)]
    pub fn fail(&mut self, error: EncodeError) {
        self.error.get_or_insert(error);
    }

    /// The first error, if there is one.
    #[inline]
    pub fn status(&self) -> Result<(), EncodeError> {
        match self.error {
            None => Ok(()),
            Some(error) => Err(error),
        }
    }

    /// The number of written bytes, without spliced ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether nothing is written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The number of written bytes, including spliced ones.
    #[must_use]
    pub fn wire_len(&self) -> usize {
        self.bytes.len()
            + self
                .splices
                .iter()
                .map(|splice| splice.len as usize)
                .sum::<usize>()
    }

    /// Overwrites the four bytes at `at` with an int32, for a frame's length.
    ///
    /// # Panics
    ///
    /// If those bytes are not written yet.
    pub fn patch_i32(&mut self, at: usize, value: i32) {
        self.bytes[at..at + 4].copy_from_slice(&value.to_be_bytes());
    }

    /// Overwrites `throttle_time_ms`, if the version of the written response has that field.
    pub fn set_throttle_time_ms(&mut self, value: i32) {
        if let Some(at) = self.throttle_time_at {
            self.patch_i32(at, value);
        }
    }

    /// The value of `throttle_time_ms`; 0 if the version of the written response does not have that field.
    #[must_use]
    pub fn written_throttle_time_ms(&self) -> i32 {
        let bytes = self
            .throttle_time_at
            .and_then(|at| self.bytes.get(at..)?.first_chunk());
        bytes.map_or(0, |bytes| i32::from_be_bytes(*bytes))
    }

    /// The error codes that were written, at any depth of the message.
    #[must_use]
    pub fn error_codes(&self) -> &ResponseErrorCodeCounts {
        &self.error_codes
    }

    /// Returns the frame, which is complete if [`WireEncoder::status`] returns no error.
    #[must_use]
    pub fn finish(self) -> EncodedFrame {
        EncodedFrame {
            bytes: self.bytes,
            splices: self.splices,
        }
    }

    /// Bytes without a length.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// One byte, 0 or 1.
    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.bytes.push(u8::from(value));
    }

    /// Writes one byte as a signed integer.
    #[inline]
    pub fn i8(&mut self, value: i8) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes 2 bytes as a signed big-endian integer.
    #[inline]
    pub fn i16(&mut self, value: i16) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes 4 bytes as a signed big-endian integer.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes the field `throttle_time_ms`, and notes its position.
    #[inline]
    pub fn throttle_time_ms(&mut self, value: i32) {
        self.throttle_time_at = Some(self.bytes.len());
        self.i32(value);
    }

    /// Writes a field with an error code, and counts the code.
    #[inline]
    pub fn error_code(&mut self, code: i16) {
        self.error_codes.add(code);
        self.i16(code);
    }

    /// Writes 8 bytes as a signed big-endian integer.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes 2 bytes as an unsigned big-endian integer.
    #[inline]
    pub fn u16(&mut self, value: u16) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes 8 bytes as a big-endian IEEE 754 number.
    #[inline]
    pub fn f64(&mut self, value: f64) {
        self.raw(&value.to_be_bytes());
    }

    /// Writes the 16 bytes of a UUID.
    #[inline]
    pub fn uuid(&mut self, value: Uuid) {
        self.raw(&value.0);
    }

    /// Writes 1 to 5 bytes of 7 bits each, lowest bits first.
    #[inline]
    pub fn unsigned_varint(&mut self, value: u32) {
        self.unsigned_varlong(u64::from(value));
    }

    /// Writes 1 to 5 bytes in zigzag encoding, which keeps small negative numbers short.
    #[inline]
    pub fn varint(&mut self, value: i32) {
        self.unsigned_varlong(u64::from(zigzag32(value)));
    }

    /// Writes 1 to 10 bytes in zigzag encoding.
    #[inline]
    pub fn varlong(&mut self, value: i64) {
        self.unsigned_varlong(zigzag64(value));
    }

    fn unsigned_varlong(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// A length of bytes, records or arrays; `None` is null.
    #[inline(never)]
    fn write_len(&mut self, len: Option<usize>) {
        let Ok(len) = len.map(i32::try_from).transpose() else {
            return self.fail(EncodeError::TooLong);
        };
        match self.layout {
            Layout::Flexible => self.unsigned_varint(len.map_or(0, |len| len as u32 + 1)),
            Layout::Fixed => self.i32(len.unwrap_or(-1)),
        }
    }

    /// Writes a length and that many bytes of UTF-8; not nullable.
    pub fn string(&mut self, value: &str) {
        self.nullable_string(Some(value));
    }

    /// A string or null.
    #[inline(never)]
    pub fn nullable_string(&mut self, value: Option<&str>) {
        // A string has at most 32,767 bytes in both layouts.
        let Ok(len) = value.map(|text| i16::try_from(text.len())).transpose() else {
            return self.fail(EncodeError::TooLong);
        };
        match self.layout {
            Layout::Flexible => self.unsigned_varint(len.map_or(0, |len| len as u32 + 1)),
            Layout::Fixed => self.i16(len.unwrap_or(-1)),
        }
        self.raw(value.unwrap_or_default().as_bytes());
    }

    /// Writes a length and that many bytes; not nullable.
    pub fn bytes(&mut self, value: &[u8]) {
        self.nullable_bytes(Some(value));
    }

    /// A byte string or null.
    #[inline(never)]
    pub fn nullable_bytes(&mut self, value: Option<&[u8]>) {
        self.write_len(value.map(<[u8]>::len));
        self.raw(value.unwrap_or_default());
    }

    /// A set of record batches or null.
    pub fn records(&mut self, value: Option<&Records<'_>>) {
        match value {
            None => self.nullable_bytes(None),
            Some(Records::Bytes(bytes)) => self.bytes(bytes),
            Some(&Records::External { token, len }) => {
                self.write_len(Some(len as usize));
                self.splices.push(ExternalBytesInsertionPoint {
                    at: self.bytes.len(),
                    token,
                    len,
                });
            }
        }
    }

    /// The length of an array whose elements the caller writes next.
    #[inline]
    pub fn array_len(&mut self, count: usize) {
        self.write_len(Some(count));
    }

    /// Reduces the length of an array from `written` to `count`, if the caller wrote fewer elements
    /// than planned. The elements begin at `elements_at`.
    ///
    /// # Panics
    ///
    /// If the length would grow, or there are spliced bytes.
    pub fn recount(&mut self, elements_at: usize, written: usize, count: usize) {
        assert!(count <= written && self.splices.is_empty());
        let size = |count: usize| match self.layout {
            Layout::Fixed => 4,
            Layout::Flexible => unsigned_varint_len(count as u32 + 1),
        };
        let (before, after) = (size(written), size(count));
        let mut counted = Self {
            layout: self.layout,
            ..Self::default()
        };
        counted.array_len(count);
        let at = elements_at - before;
        self.bytes[at..at + after].copy_from_slice(&counted.bytes);
        self.bytes.drain(at + after..elements_at);
        if let Some(moved) = self.throttle_time_at.as_mut().filter(|it| **it > at) {
            *moved -= before - after;
        }
    }

    /// An array whose elements are written by `write`.
    pub fn array<T>(&mut self, elements: &[T], version: i16, write: fn(&T, &mut WireEncoder, i16)) {
        self.write_len(Some(elements.len()));
        for element in elements {
            write(element, self, version);
        }
    }

    /// An array or null.
    pub fn nullable_array<T>(
        &mut self,
        elements: Option<&[T]>,
        version: i16,
        write: fn(&T, &mut WireEncoder, i16),
    ) {
        match elements {
            Some(elements) => self.array(elements, version, write),
            None => self.write_len(None),
        }
    }

    /// A struct or null.
    pub fn nullable_struct<T>(
        &mut self,
        value: Option<&T>,
        version: i16,
        write: fn(&T, &mut WireEncoder, i16),
    ) {
        match value {
            None => self.i8(-1),
            Some(value) => {
                self.i8(1);
                write(value, self, version);
            }
        }
    }

    /// A struct or null as the value of a tagged field, which encodes null differently.
    pub fn nullable_tagged_struct<T>(
        &mut self,
        value: Option<&T>,
        version: i16,
        write: fn(&T, &mut WireEncoder, i16),
    ) {
        match value {
            None => self.unsigned_varint(0),
            Some(value) => {
                self.unsigned_varint(1);
                write(value, self, version);
            }
        }
    }

    /// Records an error because `version` does not have the field, which is set.
    #[cold]
    pub fn not_in_version(&mut self, field: &'static str, version: i16) {
        self.fail(EncodeError::NotInVersion { field, version });
    }

    /// Records an error because `field` must not be null in `version`.
    #[cold]
    pub fn unexpected_null(&mut self, field: &'static str, version: i16) {
        self.fail(EncodeError::UnexpectedNull { field, version });
    }

    /// Ends a struct without tagged fields.
    #[inline]
    pub fn no_tags(&mut self) {
        if self.layout == Layout::Flexible {
            self.bytes.push(0);
        }
    }

    /// Begins the tagged fields of a struct, in the flexible layout only.
    #[inline]
    pub fn begin_tags(&mut self) -> UnfinishedTaggedFieldSection {
        debug_assert_eq!(
            self.layout,
            Layout::Flexible,
            "tagged fields need the flexible layout"
        );
        let at = self.bytes.len();
        self.bytes.push(0);
        UnfinishedTaggedFieldSection { at, count: 0 }
    }

    /// Begins a tagged field, whose value the caller writes next. Tags must ascend.
    #[inline(never)]
    pub fn begin_tag(
        &mut self,
        tags: &mut UnfinishedTaggedFieldSection,
        tag: u32,
    ) -> UnfinishedTaggedField {
        tags.count += 1;
        self.unsigned_varint(tag);
        UnfinishedTaggedField {
            at: self.bytes.len(),
        }
    }

    /// Ends a tagged field and inserts its size.
    #[inline(never)]
    pub fn end_tag(&mut self, tag: UnfinishedTaggedField) {
        let size = self.bytes.len() - tag.at;
        let Ok(size) = u32::try_from(size) else {
            return self.fail(EncodeError::TooLong);
        };
        let shift = unsigned_varint_len(size);
        self.unsigned_varint(size);
        self.bytes[tag.at..].rotate_right(shift);
        debug_assert!(
            self.splices.last().is_none_or(|splice| splice.at < tag.at),
            "records are never inside a tagged field"
        );
    }

    /// Ends the tagged fields of a struct.
    pub fn end_tags(&mut self, tags: UnfinishedTaggedFieldSection) {
        assert!(tags.count < 0x80, "a struct has at most 127 tagged fields");
        self.bytes[tags.at] = tags.count;
    }
}
