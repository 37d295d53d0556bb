//! What a log consists of, whatever its age: batches of format 2, and messages of formats 0 and 1.
//! For code that copies a log without looking at its records.

use crate::batch::{
    BatchAttributes, BatchError, BatchHeader, BatchView, Compression, LENGTH_AT, LOG_OVERHEAD,
    MAGIC_AT,
};
use crate::checksum;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TimestampMs};
use crate::legacy_record_set::{self, MESSAGE_BYTES_MIN};

/// Positions in a message of format 0 or 1.
const MESSAGE_CRC_AT: usize = LOG_OVERHEAD;
const MESSAGE_ATTRIBUTES_AT: usize = MAGIC_AT + 1;
const MESSAGE_TIMESTAMP_AT: usize = MAGIC_AT + 2;

const _: () = assert!(MESSAGE_TIMESTAMP_AT + 8 <= LOG_OVERHEAD + MESSAGE_BYTES_MIN);

/// A complete entry of a log. Its CRC is not checked yet.
#[derive(Clone, Copy, Debug)]
pub enum BatchOrLegacyMessage<'a> {
    /// A batch of format 2.
    Batch(BatchView<'a>),
    /// A message of format 0 or 1, which may be a compressed wrapper of others.
    Message(LegacyMessageView<'a>),
}

/// A message of format 0 or 1 with its offset and size.
#[derive(Clone, Copy, Debug)]
pub struct LegacyMessageView<'a> {
    bytes: &'a [u8],
}

impl<'a> BatchOrLegacyMessage<'a> {
    /// The entry at the start of `bytes`.
    #[inline]
    pub fn first_of(bytes: &'a [u8]) -> Result<Self, BatchError> {
        match BatchView::first_of(bytes) {
            Err(BatchError::OtherMagic(0 | 1)) => {
                LegacyMessageView::first_of(bytes).map(Self::Message)
            }
            batch => batch.map(Self::Batch),
        }
    }

    /// The entries of `bytes`, up to and including the first error.
    pub fn all(bytes: &'a [u8]) -> impl Iterator<Item = Result<Self, BatchError>> {
        let mut rest = bytes;
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let entry = Self::first_of(rest);
            rest = entry.map_or(&[], |entry| &rest[entry.bytes().len()..]);
            Some(entry)
        })
    }

    /// The entry as it is stored.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        match self {
            Self::Batch(batch) => batch.bytes,
            Self::Message(message) => message.bytes,
        }
    }

    /// The header of a batch, or [`LegacyMessageView::header`].
    #[must_use]
    pub fn header(&self) -> BatchHeader {
        match self {
            Self::Batch(batch) => batch.header,
            Self::Message(message) => message.header(),
        }
    }

    /// Whether this is a compressed message, whose header does not have its first offset.
    #[must_use]
    pub fn is_wrapper(&self) -> bool {
        matches!(self, Self::Message(_))
            && self.header().attributes.compression() != Ok(Compression::None)
    }

    /// The first offset. A wrapper is decompressed for that, to up to `limit` bytes. If that
    /// fails, its last offset is returned: a copy has the wrapper whatever it contains.
    #[must_use]
    pub fn first_offset(&self, limit: usize) -> Offset {
        let mut first = self.header().base_offset;
        if self.is_wrapper() {
            let _ = legacy_record_set::read(self.bytes(), limit, &mut |record| {
                first = first.min(record.offset);
            });
        }
        first.max(Offset::ZERO)
    }
}

impl<'a> LegacyMessageView<'a> {
    /// `bytes` reach beyond the magic byte.
    fn first_of(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let length = i32::from_be_bytes(field(bytes, LENGTH_AT));
        if length < MESSAGE_BYTES_MIN as i32 {
            return Err(BatchError::InvalidLength(length));
        }
        let (needed, available) = (LOG_OVERHEAD + length as usize, bytes.len());
        match bytes.get(..needed) {
            Some(bytes) => Ok(Self { bytes }),
            None => Err(BatchError::Truncated { needed, available }),
        }
    }

    /// The format: 0 or 1.
    #[must_use]
    pub fn magic(&self) -> i8 {
        self.bytes[MAGIC_AT] as i8
    }

    /// The message as a batch of one record without leader epoch and producer. A wrapper has the
    /// offset of its last record and the largest timestamp; format 0 has no timestamp.
    #[must_use]
    pub fn header(&self) -> BatchHeader {
        let timestamp = match self.magic() {
            0 => TimestampMs::NONE,
            _ => TimestampMs(i64::from_be_bytes(field(self.bytes, MESSAGE_TIMESTAMP_AT))),
        };
        // The other bits have a meaning in format 2 only.
        const CODEC_AND_TIMESTAMP_TYPE: u8 = 0x0f;
        let attributes = self.bytes[MESSAGE_ATTRIBUTES_AT] & CODEC_AND_TIMESTAMP_TYPE;
        BatchHeader {
            base_offset: Offset(i64::from_be_bytes(field(self.bytes, 0))),
            length: (self.bytes.len() - LOG_OVERHEAD) as i32,
            leader_epoch: LeaderEpoch::NONE,
            crc: u32::from_be_bytes(field(self.bytes, MESSAGE_CRC_AT)),
            attributes: BatchAttributes(i16::from(attributes)),
            last_offset_delta: 0,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: -1,
            records_count: 1,
        }
    }

    /// Checks the CRC, which covers a wrapper's compressed records.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let stored = self.header().crc;
        let computed = checksum::crc32(&self.bytes[MAGIC_AT..]);
        match stored == computed {
            true => Ok(()),
            false => Err(BatchError::Crc { stored, computed }),
        }
    }
}

fn field<const BYTES: usize>(bytes: &[u8], at: usize) -> [u8; BYTES] {
    *bytes[at..].first_chunk().expect("the length was checked")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
    use crate::legacy_record_set::{LegacyMagic, LegacyRecordSetBuilder};

    fn messages(magic: LegacyMagic, compression: Compression, offsets: &[i64]) -> Vec<u8> {
        let mut builder = LegacyRecordSetBuilder::new(magic, compression, None);
        for offset in offsets {
            builder.append(Offset(*offset), TimestampMs(100 + offset), None, None);
        }
        builder.finish()
    }

    fn log() -> Vec<u8> {
        let mut batch = BatchBuilder::new(BatchOptions {
            base_offset: Offset(20),
            ..Default::default()
        });
        batch.append(&NewRecord {
            timestamp: TimestampMs(7),
            ..Default::default()
        });
        [
            messages(LegacyMagic::V0, Compression::Lz4, &[1, 4]),
            messages(LegacyMagic::V1, Compression::Gzip, &[6, 7, 11]),
            messages(LegacyMagic::V1, Compression::None, &[12]),
            batch.finish(),
            messages(LegacyMagic::V0, Compression::None, &[21]),
        ]
        .concat()
    }

    #[test]
    fn entries_of_all_formats_have_offsets_and_timestamps() {
        let log = log();
        let found = BatchOrLegacyMessage::all(&log)
            .map(Result::unwrap)
            .map(|entry| {
                let (first, header) = (entry.first_offset(1 << 20), entry.header());
                assert_eq!(header.size(), entry.bytes().len());
                (first.0, header.last_offset().0, header.max_timestamp.0)
            });
        let expected = [
            (1, 4, -1),
            (6, 11, 111),
            (12, 12, 112),
            (20, 20, 7),
            (21, 21, -1),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_log_may_end_at_any_byte() {
        let log = log();
        for end in 0..log.len() {
            let mut whole = 0;
            for entry in BatchOrLegacyMessage::all(&log[..end]) {
                match entry {
                    Ok(entry) => whole += entry.bytes().len(),
                    Err(error) => assert!(matches!(error, BatchError::Truncated { .. }), "{end}"),
                }
            }
            assert!(
                BatchOrLegacyMessage::first_of(&log[whole..])
                    .unwrap()
                    .bytes()
                    .len()
                    > end - whole
            );
        }
    }

    #[test]
    fn damage_of_a_message_is_found() {
        let mut message = messages(LegacyMagic::V1, Compression::None, &[3]);
        let check = |bytes: &[u8]| match BatchOrLegacyMessage::first_of(bytes)? {
            BatchOrLegacyMessage::Message(message) => message.check_crc(),
            BatchOrLegacyMessage::Batch(_) => panic!("it is a message"),
        };
        assert_eq!(check(&message), Ok(()));
        message[MESSAGE_TIMESTAMP_AT] ^= 1;
        assert!(matches!(check(&message), Err(BatchError::Crc { .. })));
        assert_eq!(check(&[0; 100]), Err(BatchError::InvalidLength(0)));
    }
}
