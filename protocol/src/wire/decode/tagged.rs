//! Reads the tagged fields of a struct (KIP-482). Known ones are returned to the caller, unknown
//! ones are skipped, and their number per frame is limited.

use super::WireDecoder;
use crate::wire::{DecodeError, Layout};

/// The maximum number of unknown tagged fields in a frame. Known clients send none, or a few in
/// each element of an array; skipping this many takes well under a millisecond.
const UNKNOWN_TAGS_MAX: u32 = 64 * 1024;

/// The remaining tagged fields of a struct.
#[derive(Debug)]
pub struct TaggedFieldsReader {
    left: u32,
    least: u32,
    /// The number of bytes that must remain after the current field.
    end: usize,
}

impl WireDecoder<'_> {
    /// Begins the tagged fields of a struct; the fixed layout has none.
    #[inline]
    pub fn tags(&mut self) -> TaggedFieldsReader {
        let left = match self.layout {
            Layout::Fixed => 0,
            Layout::Flexible => self.unsigned_varint(),
        };
        TaggedFieldsReader {
            left,
            least: 0,
            end: self.rest.len(),
        }
    }

    /// The next tag, whose value the caller reads or [skips](Self::skip_tag); `None` after the last
    /// one.
    #[inline]
    pub fn next_tag(&mut self, tags: &mut TaggedFieldsReader) -> Option<u32> {
        let has_ended = tags.left == 0 && self.rest.len() == tags.end;
        (!has_ended).then(|| self.read_tag(tags))?
    }

    #[inline(never)]
    fn read_tag(&mut self, tags: &mut TaggedFieldsReader) -> Option<u32> {
        if self.rest.len() != tags.end {
            self.fail(DecodeError::TagSize);
        }
        if tags.left == 0 || self.error.is_some() {
            return None;
        }
        let tag = self.unsigned_varint();
        let size = self.unsigned_varint() as usize;
        if tag < tags.least {
            self.fail(DecodeError::TagOrder);
        }
        let Some(end) = self.rest.len().checked_sub(size) else {
            self.fail(DecodeError::Truncated);
            return None;
        };
        *tags = TaggedFieldsReader {
            left: tags.left - 1,
            least: tag.saturating_add(1),
            end,
        };
        self.error.is_none().then_some(tag)
    }

    /// Skips the value of an unknown tagged field.
    pub fn skip_tag(&mut self, tags: &TaggedFieldsReader) {
        self.unknown_tags += 1;
        if self.unknown_tags > UNKNOWN_TAGS_MAX {
            self.fail(DecodeError::TooManyTags);
            return;
        }
        // The size of the field was checked when its tag was read.
        self.rest = &self.rest[self.rest.len() - tags.end..];
    }

    /// Skips the tagged fields of a struct that has no known ones.
    #[inline]
    pub fn skip_tags(&mut self) {
        if self.layout == Layout::Flexible {
            if let [0, rest @ ..] = self.rest {
                self.rest = rest;
            } else {
                self.skip_unknown_tags();
            }
        }
    }

    #[cold]
    fn skip_unknown_tags(&mut self) {
        let mut tags = self.tags();
        while self.next_tag(&mut tags).is_some() {
            self.skip_tag(&tags);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::WireEncoder;

    #[test]
    fn no_field_beyond_the_limit_is_read() {
        let mut encoder = WireEncoder::new();
        encoder.unsigned_varint(2 * UNKNOWN_TAGS_MAX);
        for tag in 0..2 * UNKNOWN_TAGS_MAX {
            encoder.unsigned_varint(tag);
            encoder.unsigned_varint(0);
        }
        let frame = encoder.finish().bytes;
        let mut decoder = WireDecoder::new(&frame);
        decoder.layout = Layout::Flexible;
        decoder.skip_tags();
        assert_eq!(decoder.status(), Err(DecodeError::TooManyTags));
        assert_eq!(decoder.unknown_tags, UNKNOWN_TAGS_MAX + 1);
    }
}
