//! Reads the records of a batch one by one, without copying.

use super::{BatchError, BatchHeader, TimestampType};
use crate::ids::{Offset, TimestampMs};
use crate::wire::varint::{split_unsigned, unzigzag32, unzigzag64};

/// The minimum size of a record: its length, attributes, two deltas, two lengths and the header
/// count.
pub(super) const RECORD_BYTES_MIN: usize = 7;

/// A record, borrowed from its batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordView<'a> {
    /// The absolute offset: the batch's base offset plus the record's delta.
    pub offset: Offset,
    /// The timestamp; the batch's largest one if the broker sets timestamps.
    pub timestamp: TimestampMs,
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    /// The value; `None` makes the record a tombstone.
    pub value: Option<&'a [u8]>,
    /// In the producer's order; a name may occur more than once.
    pub headers: RecordHeaders<'a>,
}

/// The headers of a record: names with optional values. They are already checked. Kafka stores names that are not
/// UTF-8; those are returned as the replacement character.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RecordHeaders<'a> {
    left: i32,
    pub(super) bytes: &'a [u8],
}

impl RecordHeaders<'_> {
    /// The number of remaining headers.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.left as usize
    }

    /// Whether no headers remain.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.left == 0
    }
}

impl<'a> Iterator for RecordHeaders<'a> {
    type Item = (&'a str, Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let mut fields = Fields(self.bytes);
        let (name, value) = fields
            .header()
            .expect("headers are checked with their record");
        self.left -= 1;
        self.bytes = fields.0;
        Some((std::str::from_utf8(name).unwrap_or("\u{fffd}"), value))
    }
}

/// An iterator over the decompressed records of a batch. It ends after the number of records in the
/// header, or after an error.
///
/// Offsets must ascend within the range of the batch, and no bytes may follow the last record.
#[derive(Clone, Debug)]
pub struct RecordIter<'a> {
    rest: &'a [u8],
    index: i32,
    count: i32,
    offset_delta_last: i32,
    offset_delta_max: i32,
    checks_offsets: bool,
    base_offset: Offset,
    base_timestamp: TimestampMs,
    append_time: Option<TimestampMs>,
}

impl<'a> RecordIter<'a> {
    #[inline]
    pub(super) fn new(header: &BatchHeader, records: &'a [u8]) -> Self {
        let append_time = match header.attributes.timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(header.max_timestamp),
        };
        Self {
            rest: records,
            index: 0,
            count: header.records_count,
            offset_delta_last: -1,
            offset_delta_max: header.last_offset_delta,
            checks_offsets: true,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            append_time,
        }
    }

    /// Also returns records whose offsets do not ascend within the batch, as some producers send them.
    #[must_use]
    pub fn with_any_offsets(mut self) -> Self {
        self.checks_offsets = false;
        self
    }

    /// The size of the largest remaining record without its length, up to the first one that is truncated.
    #[must_use]
    pub fn largest_bytes(&self) -> usize {
        let mut records = Fields(self.rest);
        let all = std::iter::from_fn(|| records.bytes().flatten());
        all.map(<[u8]>::len).max().unwrap_or(0)
    }

    #[inline(always)]
    fn read(&mut self) -> Result<RecordView<'a>, &'static str> {
        const TOO_SHORT: &str = "its fields exceed its length";
        let mut records = Fields(self.rest);
        let body = records.bytes().ok_or("it is truncated")?;
        let body = body.ok_or("its length is negative")?;
        self.rest = records.0;

        let (_attributes, fields) = body.split_first().ok_or(TOO_SHORT)?;
        let mut fields = Fields(fields);
        let timestamp_delta = fields.varlong().ok_or(TOO_SHORT)?;
        let offset_delta = fields.varint().ok_or(TOO_SHORT)?;
        let follows =
            offset_delta > self.offset_delta_last && offset_delta <= self.offset_delta_max;
        if self.checks_offsets && !follows {
            return Err("its offset is out of order, or beyond the batch");
        }
        self.offset_delta_last = offset_delta;
        let key = fields.bytes().ok_or(TOO_SHORT)?;
        let value = fields.bytes().ok_or(TOO_SHORT)?;
        let count = fields.varint().ok_or(TOO_SHORT)?;
        if count < 0 || count as usize > fields.0.len() / 2 {
            return Err(TOO_SHORT);
        }
        let headers = RecordHeaders {
            left: count,
            bytes: fields.0,
        };
        for _ in 0..count {
            fields.header()?;
        }
        if !fields.0.is_empty() {
            return Err("it is longer than its fields");
        }
        Ok(RecordView {
            offset: Offset(self.base_offset.0.wrapping_add(i64::from(offset_delta))),
            timestamp: self.append_time.unwrap_or(TimestampMs(
                self.base_timestamp.0.wrapping_add(timestamp_delta),
            )),
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let index = self.index;
        let fail = |what| Some(Err(BatchError::InvalidRecord { index, what }));
        if index >= self.count {
            if !self.rest.is_empty() {
                self.rest = &[];
                return fail("bytes follow the last record");
            }
            return None;
        }
        self.index += 1;
        match self.read() {
            Ok(record) => Some(Ok(record)),
            Err(what) => {
                self.index = self.count;
                self.rest = &[];
                fail(what)
            }
        }
    }
}

/// The bytes that are left. Unlike a `WireDecoder` they stay in registers. A method returns `None` if its value is
/// truncated or too long.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    #[inline(always)]
    fn varint(&mut self) -> Option<i32> {
        let value;
        (value, self.0) = split_unsigned(self.0, 32).ok()?;
        Some(unzigzag32(value as u32))
    }

    #[inline(always)]
    fn varlong(&mut self) -> Option<i64> {
        let value;
        (value, self.0) = split_unsigned(self.0, 64).ok()?;
        Some(unzigzag64(value))
    }

    /// A length and that many bytes. With a negative length they are null.
    #[inline(always)]
    fn bytes(&mut self) -> Option<Option<&'a [u8]>> {
        match usize::try_from(self.varint()?) {
            Ok(len) => self.0.split_off(..len).map(Some),
            Err(_) => Some(None),
        }
    }

    #[inline]
    fn header(&mut self) -> Result<(&'a [u8], Option<&'a [u8]>), &'static str> {
        const TRUNCATED: &str = "a header is truncated";
        let name = self.bytes().ok_or(TRUNCATED)?;
        let name = name.ok_or("a header has no name")?;
        Ok((name, self.bytes().ok_or(TRUNCATED)?))
    }
}
