//! Decides which batches and records a search wants. All conditions must hold.

use std::ops::RangeInclusive;

use formats::decoder::RecordPart;
use memchr::memmem::Finder;
use protocol::base64;
use protocol::batch::{BatchHeader, RecordView};

use crate::field::BASE64_PREFIX;
use crate::{FieldDecoder, Outcome};

/// The conditions for which parts of a log need not be read.
#[derive(Clone, Debug)]
pub struct Bounds {
    /// The offsets of records.
    pub offsets: RangeInclusive<i64>,
    /// Their timestamps, in milliseconds since 1970.
    pub times: RangeInclusive<i64>,
    /// What may be left unread.
    pub skipping: Skipping,
}

/// What a search leaves unread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skipping {
    /// Nothing.
    Nothing,
    /// What the indexes and the headers of batches exclude.
    Excluded,
}

/// The other conditions. An empty list is none.
#[derive(Default)]
pub struct Filter {
    /// A batch is from one of these.
    pub producers: Vec<i64>,
    /// A record has one of these.
    pub outcomes: Vec<Outcome>,
    /// A record has one of these.
    pub keys: Vec<SearchedKey>,
    /// A record has headers with all these names, and with the values that are given.
    pub headers: Vec<(String, Option<String>)>,
    /// A record has all of these.
    pub texts: Vec<SearchedText>,
    /// The least size of a record's key, value and headers together.
    pub record_bytes_min: u64,
    /// Whether only records are wanted that cannot be decoded.
    pub wants_undecodable: bool,
}

/// A key as it is stored, or as it is printed.
pub struct SearchedKey {
    text: String,
    bytes: Option<Vec<u8>>,
}

/// A text in a key, a value or a header, as they are stored or as they are decoded.
pub struct SearchedText(Finder<'static>);

impl Bounds {
    /// Whether the batch may have a record within the bounds.
    pub(crate) fn overlap(&self, header: &BatchHeader) -> bool {
        header.base_offset.0 <= *self.offsets.end()
            && header.last_offset().0 >= *self.offsets.start()
            && (header.max_timestamp.0 >= *self.times.start() || self.skipping == Skipping::Nothing)
    }

    #[inline]
    pub(crate) fn contain(&self, offset: i64, time: i64) -> bool {
        self.offsets.contains(&offset) && self.times.contains(&time)
    }
}

impl Filter {
    /// Control batches have no content, and their transaction's outcome is not theirs.
    pub(crate) fn may_want(&self, header: &BatchHeader) -> bool {
        let wants_markers = self.outcomes.is_empty() && !self.reads_content();
        (self.producers.is_empty() || self.producers.contains(&header.producer_id.0))
            && (wants_markers || !header.attributes.is_control())
    }

    pub(crate) fn wants_outcome(&self, outcome: Outcome) -> bool {
        self.outcomes.is_empty() || self.outcomes.contains(&outcome)
    }

    pub(crate) fn reads_content(&self) -> bool {
        !(self.keys.is_empty() && self.headers.is_empty() && self.texts.is_empty())
            || self.record_bytes_min > 0
            || self.wants_undecodable
    }

    #[inline]
    pub(crate) fn wants(&self, record: &RecordView<'_>, decoder: &FieldDecoder<'_>) -> bool {
        let has_header = |(name, value): &(String, Option<String>)| {
            let mut named = record.headers.filter(|it| it.0 == name);
            named.any(|it| (value.as_ref()).is_none_or(|value| it.1 == Some(value.as_bytes())))
        };
        (self.record_bytes_min == 0 || record_bytes(record) >= self.record_bytes_min)
            && self.headers.iter().all(has_header)
            && (self.keys.is_empty() || self.has_key(record, decoder))
            && self.texts.iter().all(|it| it.is_in(record, decoder))
            && (!self.wants_undecodable || decoder.is_undecodable(record))
    }

    #[inline]
    fn has_key(&self, record: &RecordView<'_>, decoder: &FieldDecoder<'_>) -> bool {
        let Some(key) = record.key else { return false };
        let is_stored =
            |it: &SearchedKey| it.text.as_bytes() == key || it.bytes.as_deref() == Some(key);
        let is_decoded = |json: String| {
            (self.keys.iter()).any(|it| it.text == json || it.text == json.trim_matches('"'))
        };
        self.keys.iter().any(is_stored)
            || (decoder.decoded(RecordPart::Key, record)).is_some_and(is_decoded)
    }
}

impl SearchedKey {
    /// Binary keys are given as `base64:` and their bytes, or as their decoder shows them.
    pub fn new(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            bytes: text.strip_prefix(BASE64_PREFIX).and_then(base64::decode),
        }
    }
}

impl SearchedText {
    /// The text is compared byte for byte.
    pub fn new(text: &str) -> Self {
        Self(Finder::new(text).into_owned())
    }

    fn is_in(&self, record: &RecordView<'_>, decoder: &FieldDecoder<'_>) -> bool {
        let is_in = |bytes: &[u8]| self.0.find(bytes).is_some();
        let is_in_decoded =
            |part| (decoder.decoded(part, record)).is_some_and(|it| is_in(it.as_bytes()));
        let mut headers = record.headers;
        record.value.is_some_and(is_in)
            || record.key.is_some_and(is_in)
            || headers.any(|(name, value)| is_in(name.as_bytes()) || value.is_some_and(is_in))
            || is_in_decoded(RecordPart::Key)
            || is_in_decoded(RecordPart::Value)
    }
}

/// The size of a record's key, value and headers.
#[inline]
pub(crate) fn record_bytes(record: &RecordView<'_>) -> u64 {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = (record.headers).map(|(name, value)| name.len() + len(value));
    (len(record.key) + len(record.value) + headers.sum::<usize>()) as u64
}
