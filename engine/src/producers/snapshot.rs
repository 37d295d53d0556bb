//! A `.snapshot` file: the states of all producers at one offset, in Kafka's format.
//!
//! Layout, big-endian: version int16 = 1; CRC-32C uint32 of all following bytes; count int32; per
//! producer: id int64, epoch int16, last sequence int32, last offset int64, offset delta int32,
//! timestamp int64, coordinator epoch int32, first offset of the open transaction int64 (-1: none).
//! Contains only the last batch of each producer. Entries are sorted by id, like Kafka's if there
//! are few. Pure.

use crate::producers::entry::{ProducerBatchMetadata, ProducerStateEntry};
use bytes::Buf;
use protocol::checksum::crc32c;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, TimestampMs};

const VERSION: i16 = 1;
const CRC_COVERS_FROM: usize = 6;
pub(crate) const HEAD_BYTES: usize = 10;
pub(crate) const ENTRY_BYTES: usize = 46;

/// Why a file is not a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProducerSnapshotError {
    #[error("the version is {0}, not 1")]
    Version(i16),
    #[error("the CRC is wrong")]
    Crc,
    #[error("the length does not match the number of entries")]
    Length,
}

pub(crate) fn encode<'a>(
    producers: impl ExactSizeIterator<Item = (ProducerId, &'a ProducerStateEntry)>,
) -> Vec<u8> {
    let count = producers.len();
    let mut out = Vec::with_capacity(HEAD_BYTES + count * ENTRY_BYTES);
    out.extend_from_slice(&VERSION.to_be_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(count as i32).to_be_bytes());
    let mut producers: Vec<_> = producers.collect();
    producers.sort_unstable_by_key(|(producer, _)| *producer);
    for (producer, entry) in producers {
        let last = entry.batches().last();
        out.extend_from_slice(&producer.0.to_be_bytes());
        out.extend_from_slice(&entry.epoch.0.to_be_bytes());
        out.extend_from_slice(&entry.last_sequence().to_be_bytes());
        out.extend_from_slice(&last.map_or(-1, |b| b.last_offset.0).to_be_bytes());
        out.extend_from_slice(&last.map_or(0, |b| b.offset_delta).to_be_bytes());
        out.extend_from_slice(&entry.last_timestamp.0.to_be_bytes());
        out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
        out.extend_from_slice(&entry.transaction_start.map_or(-1, |o| o.0).to_be_bytes());
    }
    let crc = crc32c(&out[CRC_COVERS_FROM..]);
    out[2..CRC_COVERS_FROM].copy_from_slice(&crc.to_be_bytes());
    out
}

pub(crate) fn decode(
    content: &[u8],
) -> Result<Vec<(ProducerId, ProducerStateEntry)>, ProducerSnapshotError> {
    let Some((head, entries)) = content.split_first_chunk::<HEAD_BYTES>() else {
        return Err(ProducerSnapshotError::Length);
    };
    let mut head = &head[..];
    let (version, crc, count) = (head.get_i16(), head.get_u32(), head.get_i32());
    if version != VERSION {
        return Err(ProducerSnapshotError::Version(version));
    }
    if crc != crc32c(&content[CRC_COVERS_FROM..]) {
        return Err(ProducerSnapshotError::Crc);
    }
    if i64::from(count) * ENTRY_BYTES as i64 != entries.len() as i64 {
        return Err(ProducerSnapshotError::Length);
    }
    let entries = entries.as_chunks::<ENTRY_BYTES>().0.iter();
    Ok(entries.map(decode_entry).collect())
}

fn decode_entry(bytes: &[u8; ENTRY_BYTES]) -> (ProducerId, ProducerStateEntry) {
    let (mut bytes, mut entry) = (&bytes[..], ProducerStateEntry::UNKNOWN);
    let producer = ProducerId(bytes.get_i64());
    entry.epoch = ProducerEpoch(bytes.get_i16());
    let last = ProducerBatchMetadata {
        last_sequence: bytes.get_i32(),
        last_offset: Offset(bytes.get_i64()),
        offset_delta: bytes.get_i32(),
        timestamp: TimestampMs(bytes.get_i64()),
    };
    entry.last_timestamp = last.timestamp;
    entry.coordinator_epoch = bytes.get_i32();
    entry.transaction_start = Some(Offset(bytes.get_i64())).filter(|it| it.0 >= 0);
    if last.last_offset.0 >= 0 {
        entry.remember(last);
    }
    (producer, entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some() -> Vec<(ProducerId, ProducerStateEntry)> {
        let mut writer = ProducerStateEntry::UNKNOWN;
        writer.epoch = ProducerEpoch(3);
        writer.coordinator_epoch = 4;
        writer.last_timestamp = TimestampMs(1234);
        writer.transaction_start = Some(Offset(77));
        writer.remember(ProducerBatchMetadata {
            last_sequence: 9,
            last_offset: Offset(80),
            offset_delta: 2,
            timestamp: TimestampMs(1234),
        });
        let mut idle = ProducerStateEntry::UNKNOWN;
        idle.epoch = ProducerEpoch(1);
        vec![(ProducerId(1000), writer), (ProducerId(1001), idle)]
    }

    #[test]
    fn producers_are_written_and_read_back() {
        let content = encode(some().iter().map(|(p, e)| (*p, e)));
        assert_eq!(content.len(), HEAD_BYTES + 2 * ENTRY_BYTES);
        assert_eq!(decode(&content).unwrap(), some());
        assert_eq!(decode(&encode([].into_iter())).unwrap(), []);
    }

    #[test]
    fn flipped_bits_and_truncation_are_detected() {
        let content = encode(some().iter().map(|(p, e)| (*p, e)));
        for bit in 0..content.len() * 8 {
            let mut damaged = content.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&damaged).is_err(), "bit {bit}");
        }
        for cut in 0..content.len() {
            assert!(decode(&content[..cut]).is_err(), "cut at {cut}");
        }
    }
}
