//! What a produce request's version allows in the records of a partition. The log checks their content.

use protocol::batch::{BatchError, BatchHeader, Compression};
use protocol::error::ErrorCode;
use protocol::messages::produce::PartitionProduceData;

/// Checks the records as Kafka's `ProduceRequest.validateRecords` does, which returns no error
/// message, and removes an incomplete batch at their end. It rejects missing or several batches,
/// formats other than 2, and zstd below version 7. Versions below 3 may contain any number of messages
/// of any format, and without a complete one the error is NONE.
pub fn usable_records<'a>(
    version: i16,
    partition: &'a PartitionProduceData<'_>,
) -> Result<&'a [u8], ErrorCode> {
    let records = partition.records.as_ref().and_then(|it| it.bytes());
    let records = records.unwrap_or_default();
    let first = match first_batch(records)? {
        Some(first) => first,
        None if version < 3 => return Err(ErrorCode::None),
        None => return Err(ErrorCode::InvalidRecord),
    };
    if version >= 3 {
        let header = match BatchHeader::parse(first) {
            Ok(header) => header,
            Err(BatchError::OtherMagic(_)) => return Err(ErrorCode::InvalidRecord),
            Err(_) => return Err(ErrorCode::CorruptMessage),
        };
        if version < 7 && header.attributes.compression() == Ok(Compression::Zstd) {
            return Err(ErrorCode::UnsupportedCompressionType);
        }
    }
    match first_batch(&records[first.len()..]) {
        Ok(None) => Ok(first),
        _ if version < 3 => Ok(records),
        Ok(Some(_)) => Err(ErrorCode::InvalidRecord),
        Err(error) => Err(error),
    }
}

/// Returns the first batch or message, or `None` if it is incomplete.
fn first_batch(records: &[u8]) -> Result<Option<&[u8]>, ErrorCode> {
    /// The size of an empty message of format 0, from the field after the size on.
    const SIZE_MIN: i32 = 14;
    let Some(size) = records.get(8..12) else {
        return Ok(None);
    };
    let size = i32::from_be_bytes(size.try_into().expect("four bytes"));
    if size < SIZE_MIN {
        return Err(ErrorCode::CorruptMessage);
    }
    match records.get(16) {
        None => Ok(None),
        Some(0..=2) => Ok(records.get(..12 + size as usize)),
        Some(_) => Err(ErrorCode::CorruptMessage),
    }
}
