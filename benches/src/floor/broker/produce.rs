//! Produce at the bare broker: checks each batch's CRC and the lengths of its records, and appends it.

use generator::{BenchError, Result};
use protocol::batch::{ATTRIBUTES_AT, CRC_AT, CRC_COVERS_FROM, RECORDS_AT, RECORDS_COUNT_AT};
use protocol::checksum::crc32c;

use super::storage::Storage;
use super::wire::{Reader, Responses};

/// The oldest version in which clients send zstd. Its requests are those of version 3.
pub const VERSION: i16 = 7;
/// In the second byte of a batch's attributes.
const COMPRESSION_MASK: u8 = 0b111;

/// Appends the batches of a request. The response must not be sent before the storage has written them.
pub fn respond(
    mut request: Reader<'_>,
    storage: &mut dyn Storage,
    out: &mut Responses,
) -> Result<()> {
    let frame = out.placeholder();
    out.i32(request.header()?);
    let _transactional_id = request.string()?;
    let acks = request.i16()?;
    let _timeout_ms = request.i32()?;
    let topics = request.i32()?;
    out.i32(topics);
    for _ in 0..topics {
        out.string(request.string()?);
        let partitions = request.i32()?;
        out.i32(partitions);
        for _ in 0..partitions {
            let (index, bytes) = (request.i32()?, request.i32()?);
            let batch = request.take(bytes as usize)?;
            let records = count_records(batch).ok_or_else(|| {
                BenchError::Unusable(format!("a batch for partition {index} is corrupt"))
            })?;
            let (error_code, log_append_time, log_start_offset) = (0, -1, -1);
            out.i32(index);
            out.i16(error_code);
            out.i64(storage.append(index, batch, records)?);
            out.i64(log_append_time);
            out.i64(log_start_offset);
        }
    }
    let throttle_time_ms = 0;
    out.i32(throttle_time_ms);
    out.set_length(frame);
    if acks == 0 {
        out.discard_from(frame);
    }
    Ok(())
}

/// The number of records; `None` if the batch is corrupt. Compressed records are not examined.
fn count_records(batch: &[u8]) -> Option<u32> {
    let (header, mut records) = batch.split_first_chunk::<RECORDS_AT>()?;
    let field = |at: usize| header[at..].first_chunk().copied().map(u32::from_be_bytes);
    if crc32c(&batch[CRC_COVERS_FROM..]) != field(CRC_AT)? {
        return None;
    }
    let count = field(RECORDS_COUNT_AT)?;
    if header[ATTRIBUTES_AT + 1] & COMPRESSION_MASK != 0 {
        return Some(count);
    }
    for _ in 0..count {
        records = skip_record(records)?;
    }
    records.is_empty().then_some(count)
}

/// A record begins with its length as a zigzag varint.
fn skip_record(records: &[u8]) -> Option<&[u8]> {
    let mut zigzag = 0;
    for (at, byte) in records.iter().take(5).enumerate() {
        zigzag |= usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return records.get(at + 1 + zigzag / 2..);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch with a right CRC, whose header claims `count` records.
    fn batch(count: u32, records: &[u8]) -> Vec<u8> {
        let mut batch = [&[0; RECORDS_COUNT_AT], &count.to_be_bytes()[..], records].concat();
        let crc = crc32c(&batch[CRC_COVERS_FROM..]);
        batch[CRC_AT..][..4].copy_from_slice(&crc.to_be_bytes());
        batch
    }

    #[test]
    fn a_wrong_crc_count_or_length_is_found() {
        let records = [&[2, 9, 0x80, 1][..], &[7; 64]].concat();
        let mut valid = batch(2, &records);
        assert_eq!(count_records(&valid), Some(2));
        assert_eq!(count_records(&batch(1, &records)), None);
        assert_eq!(count_records(&batch(3, &records)), None);
        assert_eq!(count_records(&batch(2, &records[..60])), None);
        valid[RECORDS_AT + 1] ^= 1;
        assert_eq!(count_records(&valid), None);
    }
}
