//! Prints snapshots of the producer state (`.snapshot`).

use std::io::Write;
use std::path::Path;

use protocol::checksum::crc32c;

use super::fatal_error::{DumpLogFatalError, DumpResult};

const VERSION: i16 = 1;
/// The size of version and CRC, which the CRC does not cover.
const HEAD_BYTES: usize = 6;

/// Prints a snapshot. If it is damaged, prints an error and continues.
pub fn dump(path: &Path, out: &mut dyn Write, errors: &mut dyn Write) -> DumpResult {
    let bytes = std::fs::read(path).map_err(|error| DumpLogFatalError::file(path, &error))?;
    match read(&bytes) {
        Ok(entries) => entries.iter().try_for_each(|entry| print(entry, out)),
        Err(reason) => Ok(writeln!(errors, "{reason}")?),
    }
}

struct DumpedProducerSnapshotEntry {
    producer_id: i64,
    producer_epoch: i16,
    last_sequence: i32,
    last_offset: i64,
    offset_delta: i32,
    timestamp: i64,
    coordinator_epoch: i32,
    transaction_first_offset: i64,
}

fn read(bytes: &[u8]) -> Result<Vec<DumpedProducerSnapshotEntry>, String> {
    let schema = |reason: String| format!("Snapshot failed schema validation: {reason}");
    let mut input = ProducerSnapshotFieldReader(bytes);
    let version = i16::from_be_bytes(input.take("version").map_err(schema)?);
    let stored = u32::from_be_bytes(input.take("crc").map_err(schema)?);
    let entries = read_entries(&mut input)
        .map_err(|reason| schema(format!("Error reading field 'producer_entries': {reason}")))?;
    if version != VERSION {
        return Err(format!(
            "Snapshot contained an unknown file version {version}"
        ));
    }
    let computed = crc32c(&bytes[HEAD_BYTES..]);
    if stored != computed {
        return Err(format!(
            "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. \
             Computed crc: {computed}"
        ));
    }
    Ok(entries)
}

fn read_entries(
    input: &mut ProducerSnapshotFieldReader<'_>,
) -> Result<Vec<DumpedProducerSnapshotEntry>, String> {
    let count = i32::from_be_bytes(input.next().ok_or("java.nio.BufferUnderflowException")?);
    let count =
        usize::try_from(count).map_err(|_| format!("Array size {count} cannot be negative"))?;
    if count > input.0.len() {
        return Err(format!(
            "Error reading array of size {count}, only {} bytes available",
            input.0.len()
        ));
    }
    let read_entry = |_| {
        Ok(DumpedProducerSnapshotEntry {
            producer_id: i64::from_be_bytes(input.take("producer_id")?),
            producer_epoch: i16::from_be_bytes(input.take("epoch")?),
            last_sequence: i32::from_be_bytes(input.take("last_sequence")?),
            last_offset: i64::from_be_bytes(input.take("last_offset")?),
            offset_delta: i32::from_be_bytes(input.take("offset_delta")?),
            timestamp: i64::from_be_bytes(input.take("timestamp")?),
            coordinator_epoch: i32::from_be_bytes(input.take("coordinator_epoch")?),
            transaction_first_offset: i64::from_be_bytes(input.take("current_txn_first_offset")?),
        })
    };
    (0..count).map(read_entry).collect()
}

/// Reads fields from a slice. Errors name the incomplete field.
struct ProducerSnapshotFieldReader<'a>(&'a [u8]);

impl ProducerSnapshotFieldReader<'_> {
    fn next<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn take<const N: usize>(&mut self, field: &str) -> Result<[u8; N], String> {
        self.next().ok_or_else(|| {
            format!("Error reading field '{field}': java.nio.BufferUnderflowException")
        })
    }
}

fn print(entry: &DumpedProducerSnapshotEntry, out: &mut dyn Write) -> DumpResult {
    let first_offset = match entry.transaction_first_offset {
        offset if offset >= 0 => format!("OptionalLong[{offset}]"),
        _ => "OptionalLong.empty".into(),
    };
    write!(
        out,
        "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: \
         {first_offset} lastTimestamp: {} ",
        entry.producer_id, entry.producer_epoch, entry.coordinator_epoch, entry.timestamp
    )?;
    if entry.last_offset >= 0 {
        let distance = entry.offset_delta;
        write!(
            out,
            "firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {distance} \
             timestamp: {}",
            first_sequence(entry.last_sequence, distance),
            entry.last_sequence,
            entry.last_offset,
            entry.timestamp
        )?;
    }
    writeln!(out)?;
    Ok(())
}

/// Returns the first sequence number of a batch. Sequence numbers wrap around from `i32::MAX` to 0.
fn first_sequence(last: i32, distance: i32) -> i32 {
    if last >= distance {
        last - distance
    } else {
        i32::MAX - (distance - last) + 1
    }
}
