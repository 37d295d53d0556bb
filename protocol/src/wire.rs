//! The primitives of Kafka's wire format: [`WireDecoder`] reads them from a frame, [`WireEncoder`] writes
//! them to one.
//!
//! Two rules keep the generated code for messages short:
//! - **Errors are kept.** After an error the decoder returns zeros and empty values, until the
//!   caller checks [`WireDecoder::status`] once at the end of the message. The encoder does the same.
//! - **The layout is state.** A message sets once whether its version is flexible (KIP-482), and
//!   strings, bytes, arrays and tagged fields are encoded accordingly.
//!
//! Messages have thousands of fields, so the larger primitives are never inlined.

mod decode;
pub(crate) mod element;
mod elements;
mod encode;
pub(crate) mod owned;
pub(crate) mod varint;

pub use decode::{TaggedFieldsReader, WireDecoder};
pub use elements::{LazilyDecodedWireArray, WireArrayElementIter};
pub use encode::{
    EncodedFrame, ExternalBytesInsertionPoint, UnfinishedTaggedField, UnfinishedTaggedFieldSection,
    WireEncoder,
};
pub use varint::{unsigned_varint_len, varint_len, varlong_len};

use std::borrow::Cow;

/// The encoding of strings, bytes, arrays and structs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Layout {
    /// Lengths are fixed-width integers, and there are no tagged fields.
    #[default]
    Fixed,
    /// Lengths are varints of the length plus one, and every struct ends with tagged fields.
    Flexible,
}

impl Layout {
    /// The layout of a version, for a message whose first flexible version is `flexible_from`.
    #[inline]
    #[must_use]
    pub const fn of(version: i16, flexible_from: i16) -> Layout {
        if version >= flexible_from {
            Layout::Flexible
        } else {
            Layout::Fixed
        }
    }
}

/// An error in a frame from the network.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends before the value does, or is too short for the elements that it announces.
    #[error("the frame ends before its content does")]
    Truncated,
    /// A length or count is negative.
    #[error("a length is negative")]
    NegativeLength,
    /// A field is null that must not be null in this version.
    #[error("a field that must have a value is null")]
    UnexpectedNull,
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    InvalidUtf8,
    /// A string is longer than 32,767 bytes.
    #[error("a string is too long")]
    StringTooLong,
    /// A varint has too many bytes or bits.
    #[error("a varint is too long")]
    VarintTooLong,
    /// The frame's arrays need more memory than is allowed for its size.
    #[error("the frame's arrays need more memory than allowed for its size")]
    OverBudget,
    /// The tags of a struct do not ascend.
    #[error("tagged fields are out of order")]
    TagOrder,
    /// A tagged field does not have the size that precedes it.
    #[error("a tagged field does not have its announced size")]
    TagSize,
    /// There are more unknown tagged fields than any known client sends.
    #[error("too many unknown tagged fields")]
    TooManyTags,
    /// The version of the message does not exist.
    #[error("there is no version {0} of this message")]
    UnsupportedVersion(i16),
    /// The API key or record type does not exist.
    #[error("there is no API or record of key {0}")]
    UnknownKey(i16),
    /// The frame continues after the message.
    #[error("there are bytes after the end of the message")]
    TrailingBytes,
}

/// The reason why a message cannot be encoded, which is a bug in the caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodeError {
    /// A field is set that the version does not have and that must not be dropped.
    #[error("version {version} cannot carry the value of the field {field}")]
    NotInVersion {
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null that must not be null in this version.
    #[error("the field {field} must not be null in version {version}")]
    UnexpectedNull {
        /// The name of the field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string, byte string or array is longer than the wire format allows.
    #[error("a string, byte string or array is too long")]
    TooLong,
    /// The version of the message does not exist.
    #[error("there is no version {0} of this message")]
    UnsupportedVersion(i16),
}

/// A field with record batches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Records<'a> {
    /// The batches are in memory. Decoding returns this variant.
    Bytes(Cow<'a, [u8]>),
    /// The batches have `len` bytes, which are not in memory. The encoder writes their length and
    /// reserves their position: see [`ExternalBytesInsertionPoint`].
    External {
        /// Identifies the bytes for the sender of the frame.
        token: u64,
        /// The number of bytes.
        len: u32,
    },
}

impl Records<'_> {
    /// No batches.
    pub const EMPTY: Records<'static> = Records::Bytes(Cow::Borrowed(&[]));

    /// The size of the batches in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::External { len, .. } => *len as usize,
        }
    }

    /// Whether there are no batches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The batches, if they are in memory.
    #[must_use]
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Records::Bytes(bytes) => Some(bytes),
            Records::External { .. } => None,
        }
    }

    /// Copies borrowed bytes.
    #[must_use]
    pub fn into_owned(self) -> Records<'static> {
        match self {
            Records::Bytes(bytes) => Records::Bytes(Cow::Owned(bytes.into_owned())),
            Records::External { token, len } => Records::External { token, len },
        }
    }
}

impl Default for Records<'_> {
    fn default() -> Self {
        Records::EMPTY
    }
}

#[cfg(test)]
mod tests;
