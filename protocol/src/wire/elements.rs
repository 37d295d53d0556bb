//! An array that stays in the frame. It is checked once, and its elements are decoded again when
//! they are used.
//!
//! This saves memory: a client can send millions of elements of two bytes, each of which would take
//! forty bytes when decoded. Invariant: decoding the elements again cannot fail.

use super::{Layout, WireDecoder};
use std::fmt;

type ElementDecoder<'a, T> = fn(&mut WireDecoder<'a>, i16) -> T;

/// An array of `T` in a frame.
pub struct LazilyDecodedWireArray<'a, T> {
    bytes: &'a [u8],
    count: usize,
    version: i16,
    layout: Layout,
    read: ElementDecoder<'a, T>,
}

impl<'a, T> LazilyDecodedWireArray<'a, T> {
    /// An array without elements.
    #[must_use]
    pub fn empty() -> Self {
        Self {
            bytes: &[],
            count: 0,
            version: 0,
            layout: Layout::Fixed,
            read: |_, _| unreachable!("an array without elements is not read"),
        }
    }

    /// The `count` elements in `bytes`, which must be valid.
    pub(super) fn new(
        bytes: &'a [u8],
        count: usize,
        version: i16,
        layout: Layout,
        read: ElementDecoder<'a, T>,
    ) -> Self {
        Self {
            bytes,
            count,
            version,
            layout,
            read,
        }
    }

    /// The number of elements.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns an iterator that decodes the elements.
    #[inline]
    #[must_use]
    pub fn iter(&self) -> WireArrayElementIter<'a, T> {
        let mut decoder = WireDecoder::new(self.bytes);
        decoder.set_layout(self.layout);
        WireArrayElementIter {
            decoder,
            left: self.count,
            version: self.version,
            read: self.read,
        }
    }

    /// The element before which [`WireArrayElementIter::bytes_left`] returned `bytes_left`.
    ///
    /// # Panics
    ///
    /// If there is no such element.
    #[must_use]
    pub fn at(&self, bytes_left: u32) -> T {
        let mut iter = self.iter();
        iter.decoder.take(self.bytes.len() - bytes_left as usize);
        iter.next().expect("the position is that of an element")
    }
}

impl<T> Clone for LazilyDecodedWireArray<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for LazilyDecodedWireArray<'_, T> {}

/// Formatted like a `Vec` of the elements.
impl<T: fmt::Debug> fmt::Debug for LazilyDecodedWireArray<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a, T> IntoIterator for &LazilyDecodedWireArray<'a, T> {
    type Item = T;
    type IntoIter = WireArrayElementIter<'a, T>;

    fn into_iter(self) -> WireArrayElementIter<'a, T> {
        self.iter()
    }
}

/// An iterator that decodes the elements of an array.
pub struct WireArrayElementIter<'a, T> {
    decoder: WireDecoder<'a>,
    left: usize,
    version: i16,
    read: ElementDecoder<'a, T>,
}

impl<T> Clone for WireArrayElementIter<'_, T> {
    fn clone(&self) -> Self {
        Self {
            decoder: self.decoder.clone(),
            ..*self
        }
    }
}

impl<T> WireArrayElementIter<'_, T> {
    /// The number of remaining bytes, which identifies the next element. Frames are smaller than 2
    /// GiB.
    #[must_use]
    pub fn bytes_left(&self) -> u32 {
        self.decoder.remaining() as u32
    }
}

impl<T> Iterator for WireArrayElementIter<'_, T> {
    type Item = T;

    #[inline]
    fn next(&mut self) -> Option<T> {
        self.left = self.left.checked_sub(1)?;
        Some((self.read)(&mut self.decoder, self.version))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<T> ExactSizeIterator for WireArrayElementIter<'_, T> {}
