//! Reads messages of the formats before Kafka 0.11. Unlike the protocol crate's reader, it also
//! returns the CRC of each message, even if it is invalid.
//!
//! A compressed message contains other messages. In format 1, their offsets are relative to the
//! first one, and the outer message has the offset of the last one.

use protocol::batch::{BatchAttributes, Compression, TimestampType};
use protocol::legacy_record_set;
use protocol::{checksum, compression};

use super::fatal_error::{DumpLogFatalError, DumpResult};

/// The size of the fields before the message, offset and size.
const OVERHEAD: usize = 12;
/// The maximum size of decompressed messages.
const WRAPPED_BYTES_MAX: usize = i32::MAX as usize;
const NO_TIMESTAMP: i64 = -1;

/// A message, which may be part of a compressed one.
pub struct DumpedLegacyMessage<'a> {
    /// The stored offset.
    pub offset: i64,
    /// Its format: 0 or 1.
    pub magic: i8,
    /// Codec and timestamp type.
    pub attributes: BatchAttributes,
    /// -1 in format 0.
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    /// Its value, or the compressed messages.
    pub value: Option<&'a [u8]>,
    /// The stored CRC.
    pub crc: u32,
    /// Whether the CRC is valid.
    pub is_valid: bool,
}

/// Reads fields from a slice.
struct LegacyMessageFieldReader<'a>(&'a [u8]);

impl<'a> LegacyMessageFieldReader<'a> {
    fn take(&mut self, len: usize) -> DumpResult<&'a [u8]> {
        let front = self.0.split_off(..len);
        front.ok_or_else(DumpLogFatalError::buffer_underflow)
    }

    fn number<const N: usize>(&mut self) -> DumpResult<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("the slice has N bytes"))
    }

    fn bytes(&mut self) -> DumpResult<Option<&'a [u8]>> {
        match i32::from_be_bytes(self.number()?) {
            negative if negative < 0 => Ok(None),
            len => Ok(Some(self.take(len as usize)?)),
        }
    }
}

impl<'a> DumpedLegacyMessage<'a> {
    /// Parses the message at the start of `bytes`.
    pub fn parse(bytes: &'a [u8]) -> DumpResult<Self> {
        let mut input = LegacyMessageFieldReader(bytes);
        let offset = i64::from_be_bytes(input.number()?);
        let size = i32::from_be_bytes(input.number()?);
        let mut message = LegacyMessageFieldReader(input.take(size.max(0) as usize)?);
        let crc = u32::from_be_bytes(message.number()?);
        let is_valid = checksum::crc32(message.0) == crc;
        let [magic, attributes] = message.number()?;
        let magic = magic as i8;
        let timestamp = match magic {
            0 => NO_TIMESTAMP,
            _ => i64::from_be_bytes(message.number()?),
        };
        let (key, value) = (message.bytes()?, message.bytes()?);
        let attributes = BatchAttributes(i16::from(attributes as i8));
        Ok(Self {
            offset,
            magic,
            attributes,
            timestamp,
            key,
            value,
            crc,
            is_valid,
        })
    }

    /// Returns the printed name of the timestamp type.
    pub fn timestamp_type_name(&self) -> &'static str {
        match self.magic {
            0 => "NoTimestampType",
            _ => super::batch_line::timestamp_type_name(self.attributes.timestamp_type()),
        }
    }

    /// Returns the size of the message.
    fn size(&self, bytes: &[u8]) -> usize {
        let size = i32::from_be_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]);
        OVERHEAD + size.max(0) as usize
    }

    /// Calls `each` with the message or the compressed messages in it, with their offsets in the
    /// log.
    pub fn for_each(
        &self,
        bytes: &[u8],
        each: &mut dyn FnMut(&DumpedLegacyMessage<'_>) -> DumpResult,
    ) -> DumpResult {
        let codec = self.attributes.compression();
        match (
            codec.map_err(DumpLogFatalError::corrupt_record)?,
            self.magic,
        ) {
            (Compression::None, _) => each(self),
            (_, 0) => for_each_of_magic_0(bytes, each),
            (codec, _) => self.for_each_wrapped(codec, each),
        }
    }

    fn for_each_wrapped(
        &self,
        codec: Compression,
        each: &mut dyn FnMut(&DumpedLegacyMessage<'_>) -> DumpResult,
    ) -> DumpResult {
        let mut content = Vec::new();
        let value = self.value.unwrap_or_default();
        compression::decompress(codec, value, WRAPPED_BYTES_MAX, &mut content)
            .map_err(DumpLogFatalError::corrupt_record)?;
        let mut wrapped = Vec::new();
        let mut rest = &content[..];
        while !rest.is_empty() {
            let message = DumpedLegacyMessage::parse(rest)?;
            rest = &rest[message.size(rest)..];
            wrapped.push(message);
        }
        let Some(last) = wrapped.last().map(|message| message.offset) else {
            let text = "Found no records in the compressed set";
            return Err(DumpLogFatalError::invalid_record(text));
        };
        for message in &mut wrapped {
            message.offset += self.offset - last;
            if self.attributes.timestamp_type() == TimestampType::LogAppendTime {
                message.timestamp = self.timestamp;
            }
            each(message)?;
        }
        Ok(())
    }
}

/// Decompresses a message of format 0. Its LZ4 frames need the protocol crate's reader, which
/// returns no CRC, so the CRC is computed.
fn for_each_of_magic_0(
    bytes: &[u8],
    each: &mut dyn FnMut(&DumpedLegacyMessage<'_>) -> DumpResult,
) -> DumpResult {
    let mut result = Ok(());
    let read = legacy_record_set::read(bytes, WRAPPED_BYTES_MAX, &mut |record| {
        if result.is_err() {
            return;
        }
        let (key, value) = (record.key, record.value);
        result = each(&DumpedLegacyMessage {
            offset: record.offset.0,
            magic: 0,
            attributes: BatchAttributes(0),
            timestamp: NO_TIMESTAMP,
            key,
            value,
            crc: crc_of_magic_0(key, value),
            is_valid: true,
        });
    });
    read.map_err(DumpLogFatalError::corrupt_record)?;
    result
}

fn crc_of_magic_0(key: Option<&[u8]>, value: Option<&[u8]>) -> u32 {
    let mut covered = vec![0, 0];
    for bytes in [key, value] {
        let len = bytes.map_or(-1, |bytes| bytes.len() as i32);
        covered.extend_from_slice(&len.to_be_bytes());
        covered.extend_from_slice(bytes.unwrap_or_default());
    }
    checksum::crc32(&covered)
}
