//! Record sets of magic 0 and 1, which Kafka used before version 0.11. Old clients still send and
//! fetch them, and old segments may contain them.
//!
//! An entry consists of an offset, a size and a message: CRC, magic, attributes, a timestamp in
//! magic 1, key and value. A compressed entry is a wrapper, whose value is another record set.
//! Wrappers cannot contain wrappers. Reading a set decompresses its wrappers, within a limit for
//! the whole set.

mod builder;
mod down_conversion;

pub use builder::{LegacyMagic, LegacyRecordSetBuilder};
pub use down_conversion::{DownConversionError, down_convert, too_large_message};

use crate::batch::{BatchAttributes, Compression, TimestampType};
use crate::checksum;
use crate::compression::{self, DecompressError};
use crate::ids::{Offset, TimestampMs};
use crate::wire::WireDecoder;

/// The size of an entry's offset and size, which the size field does not count.
const ENTRY_OVERHEAD: usize = 12;
/// Position of an entry's magic byte.
const MAGIC_AT: usize = 16;
/// The minimum size of a message: CRC, magic, attributes, two lengths.
pub(crate) const MESSAGE_BYTES_MIN: usize = 14;

/// A record of magic 0 or 1, which may come from a wrapper.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LegacyRecord<'a> {
    /// The offset in the log.
    pub offset: Offset,
    /// 0 or 1.
    pub magic: i8,
    /// The timestamp; magic 0 has none.
    pub timestamp: Option<TimestampMs>,
    /// The source of the timestamp.
    pub timestamp_type: TimestampType,
    /// The key, if there is one.
    pub key: Option<&'a [u8]>,
    /// The value; `None` makes the record a tombstone.
    pub value: Option<&'a [u8]>,
}

/// An error in a record set of magic 0 or 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LegacyRecordError {
    /// The set ends before its last entry does; this is a torn write at the end of a log.
    #[error("the record set ends within an entry")]
    Truncated,
    /// A size or length is impossible.
    #[error("a message is damaged: {0}")]
    Damaged(&'static str),
    /// The entry is a batch of magic 2, or damaged.
    #[error("the entry has magic {0}, not 0 or 1")]
    OtherMagic(i8),
    /// The CRC does not match the message.
    #[error("the CRC of the message is {computed:#010x}, but its header says {stored:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC of the content.
        computed: u32,
    },
    /// The decompressed records are larger than the caller's limit.
    #[error("the record set takes more than {limit} bytes when decompressed")]
    TooLarge {
        /// The caller's limit in bytes.
        limit: usize,
    },
}

/// The magic byte of the first batch or entry in `bytes`; `None` if they are too short.
#[must_use]
pub fn magic_of(bytes: &[u8]) -> Option<i8> {
    bytes.get(MAGIC_AT).map(|&magic| magic as i8)
}

/// Reads all records of a set, including those in wrappers, and passes them to `each` in order. The
/// decompressed wrappers may have up to `limit` bytes in all.
///
/// If an entry is damaged, the records before it are passed to `each` before the error is returned.
pub fn read(
    set: &[u8],
    limit: usize,
    each: &mut dyn FnMut(LegacyRecord<'_>),
) -> Result<(), LegacyRecordError> {
    let mut left = limit;
    let mut content = Vec::new();
    for entry in LegacyRecordSetEntryIter::new(set) {
        let entry = entry?;
        match entry.compression()? {
            Compression::None => each(entry.record(entry.offset)),
            compression => {
                entry
                    .open(compression, left, &mut content)
                    .map_err(|error| match error {
                        DecompressError::Damaged => {
                            LegacyRecordError::Damaged("a wrapper cannot be decompressed")
                        }
                        DecompressError::TooLarge { .. } => LegacyRecordError::TooLarge { limit },
                    })?;
                left -= content.len();
                read_inner(&entry, &content, each)?;
            }
        }
    }
    Ok(())
}

/// Reads the records in a wrapper. In magic 1 their offsets are relative, and the wrapper has the
/// offset of the last one.
fn read_inner(
    wrapper: &LegacyRecordSetEntry<'_>,
    content: &[u8],
    each: &mut dyn FnMut(LegacyRecord<'_>),
) -> Result<(), LegacyRecordError> {
    let mut last = None;
    for entry in LegacyRecordSetEntryIter::new(content) {
        let entry = entry?;
        if entry.magic != wrapper.magic {
            return Err(LegacyRecordError::Damaged(
                "a wrapper contains messages of another format",
            ));
        }
        if entry.compression()? != Compression::None {
            return Err(LegacyRecordError::Damaged("a wrapper contains a wrapper"));
        }
        last = Some(entry.offset);
    }
    let Some(last) = last else {
        return Err(LegacyRecordError::Damaged("a wrapper is empty"));
    };
    // Some clients set a wrapper's offset to 0.
    let base = match wrapper.offset {
        _ if wrapper.magic == 0 => 0,
        Offset(0) => 0,
        offset if offset < last => {
            return Err(LegacyRecordError::Damaged(
                "a wrapper's offset is below those in it",
            ));
        }
        offset => offset.0.wrapping_sub(last.0),
    };
    for entry in LegacyRecordSetEntryIter::new(content) {
        let entry = entry?;
        let mut record = entry.record(Offset(entry.offset.0.wrapping_add(base)));
        if wrapper.timestamp_type() == TimestampType::LogAppendTime {
            record.timestamp = wrapper.timestamp;
            record.timestamp_type = TimestampType::LogAppendTime;
        }
        each(record);
    }
    Ok(())
}

/// An entry of a set: a record, or a wrapper of records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LegacyRecordSetEntry<'a> {
    /// The offset; a wrapper has that of its last record.
    pub offset: Offset,
    /// 0 or 1.
    pub magic: i8,
    /// Compression and timestamp type; the other bits are not used.
    pub attributes: BatchAttributes,
    /// The timestamp in magic 1; a wrapper has the largest one of its records.
    pub timestamp: Option<TimestampMs>,
    /// `None` is a null key, which differs from an empty one.
    pub key: Option<&'a [u8]>,
    /// The value; a wrapper has the compressed set.
    pub value: Option<&'a [u8]>,
}

impl<'a> LegacyRecordSetEntry<'a> {
    /// The compression type; a compressed entry is a wrapper.
    pub fn compression(&self) -> Result<Compression, LegacyRecordError> {
        match self.attributes.compression() {
            Ok(Compression::Zstd) | Err(_) => Err(LegacyRecordError::Damaged(
                "its compression type does not exist in its format",
            )),
            Ok(compression) => Ok(compression),
        }
    }

    /// The source of the timestamp.
    #[must_use]
    pub fn timestamp_type(&self) -> TimestampType {
        if self.magic == 0 {
            TimestampType::CreateTime
        } else {
            self.attributes.timestamp_type()
        }
    }

    fn record(&self, offset: Offset) -> LegacyRecord<'a> {
        LegacyRecord {
            offset,
            magic: self.magic,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type(),
            key: self.key,
            value: self.value,
        }
    }

    fn open(
        &self,
        compression: Compression,
        limit: usize,
        content: &mut Vec<u8>,
    ) -> Result<(), DecompressError> {
        let value = self.value.ok_or(DecompressError::Damaged)?;
        if self.magic == 0 {
            compression::decompress_magic_0(compression, value, limit, content)
        } else {
            compression::decompress(compression, value, limit, content)
        }
    }
}

/// An iterator over the entries of a set, which checks CRCs but does not decompress wrappers. It
/// ends after an error; [`LegacyRecordSetEntryIter::position`] is then the start of the damaged entry.
#[derive(Clone, Debug)]
pub struct LegacyRecordSetEntryIter<'a> {
    set: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> LegacyRecordSetEntryIter<'a> {
    /// Creates an iterator over the entries of `set`.
    #[must_use]
    pub const fn new(set: &'a [u8]) -> Self {
        Self {
            set,
            position: 0,
            failed: false,
        }
    }

    /// The position of the next entry in bytes.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.position
    }

    fn read(&mut self) -> Result<LegacyRecordSetEntry<'a>, LegacyRecordError> {
        let mut decoder = WireDecoder::new(&self.set[self.position..]);
        let offset = Offset(decoder.i64());
        let size = decoder.i32();
        if decoder.status().is_err() {
            return Err(LegacyRecordError::Truncated);
        }
        if size < MESSAGE_BYTES_MIN as i32 {
            return Err(LegacyRecordError::Damaged("its size is too small"));
        }
        let message = decoder.take(size as usize);
        if decoder.status().is_err() {
            return Err(LegacyRecordError::Truncated);
        }
        let entry = parse(offset, message)?;
        self.position += ENTRY_OVERHEAD + message.len();
        Ok(entry)
    }
}

fn parse(offset: Offset, message: &[u8]) -> Result<LegacyRecordSetEntry<'_>, LegacyRecordError> {
    let mut decoder = WireDecoder::new(message);
    let stored = decoder.u32();
    let covered = decoder.rest();
    let magic = decoder.i8();
    if magic != 0 && magic != 1 {
        return Err(LegacyRecordError::OtherMagic(magic));
    }
    let computed = checksum::crc32(covered);
    if stored != computed {
        return Err(LegacyRecordError::Crc { stored, computed });
    }
    let attributes = BatchAttributes(i16::from(decoder.i8()));
    let timestamp = (magic == 1).then(|| TimestampMs(decoder.i64()));
    let key = read_bytes(&mut decoder)?;
    let value = read_bytes(&mut decoder)?;
    match decoder.expect_end() {
        Ok(()) => Ok(LegacyRecordSetEntry {
            offset,
            magic,
            attributes,
            timestamp,
            key,
            value,
        }),
        Err(_) => Err(LegacyRecordError::Damaged(
            "its size does not match its fields",
        )),
    }
}

fn read_bytes<'a>(decoder: &mut WireDecoder<'a>) -> Result<Option<&'a [u8]>, LegacyRecordError> {
    match decoder.i32() {
        -1 => Ok(None),
        len => match usize::try_from(len) {
            Ok(len) => Ok(Some(decoder.take(len))),
            Err(_) => Err(LegacyRecordError::Damaged("a length is negative")),
        },
    }
}

impl<'a> Iterator for LegacyRecordSetEntryIter<'a> {
    type Item = Result<LegacyRecordSetEntry<'a>, LegacyRecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.position == self.set.len() {
            return None;
        }
        let entry = self.read();
        self.failed = entry.is_err();
        Some(entry)
    }
}

#[cfg(test)]
mod tests;
