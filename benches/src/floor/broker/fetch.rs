//! Fetch at the bare broker. The response leaves out the partitions that have no new records.

use std::time::Duration;

use generator::Result;
use protocol::error::ErrorCode;

use super::storage::Storage;
use super::wire::{Reader, Responses};

/// The oldest version with batches. It has no sessions, so each request names all partitions.
pub const VERSION: i16 = 4;

/// What a response contains, and what its request allows.
struct Outcome {
    partitions: usize,
    wait_max: Duration,
}

/// Responds, even without records.
pub fn respond(request: Reader<'_>, storage: &mut dyn Storage, out: &mut Responses) -> Result<()> {
    let frame = out.placeholder();
    write_response(request, storage, out)?;
    out.set_length(frame);
    Ok(())
}

/// Responds if there are records. Otherwise returns how long the request may wait for them.
pub fn respond_or_wait(
    request: Reader<'_>,
    storage: &mut dyn Storage,
    out: &mut Responses,
) -> Result<Option<Duration>> {
    let frame = out.placeholder();
    let outcome = write_response(request, storage, out)?;
    if outcome.partitions == 0 {
        out.discard_from(frame);
        return Ok(Some(outcome.wait_max));
    }
    out.set_length(frame);
    Ok(None)
}

fn write_response(
    mut request: Reader<'_>,
    storage: &mut dyn Storage,
    out: &mut Responses,
) -> Result<Outcome> {
    out.i32(request.header()?);
    let _replica_id = request.i32()?;
    let mut outcome = Outcome {
        partitions: 0,
        wait_max: Duration::from_millis(request.i32()?.max(0) as u64),
    };
    let _min_bytes = request.i32()?;
    let mut room = request.i32()?.max(1) as usize;
    let _isolation_level = request.take(1)?;
    let (throttle_time_ms, topics) = (0, request.i32()?);
    out.i32(throttle_time_ms);
    out.i32(topics);
    for _ in 0..topics {
        out.string(request.string()?);
        let (count, mut listed) = (out.placeholder(), 0);
        for _ in 0..request.i32()? {
            let (index, offset, bytes_max) = (request.i32()?, request.i64()?, request.i32()?);
            if offset != storage.end_offset(index)? && room > 0 {
                let bytes_max = room.min(bytes_max.max(0) as usize);
                let written = write_partition(index, offset, bytes_max, storage, out)?;
                room = room.saturating_sub(written);
                listed += 1;
            }
        }
        out.set(count, listed);
        outcome.partitions += listed;
    }
    Ok(outcome)
}

/// Returns the size of the records.
fn write_partition(
    index: i32,
    offset: i64,
    bytes_max: usize,
    storage: &mut dyn Storage,
    out: &mut Responses,
) -> Result<usize> {
    let (high_watermark, aborted_transactions) = (storage.end_offset(index)?, 0);
    let (last_stable_offset, first) = (high_watermark, storage.find(index, offset));
    out.i32(index);
    out.i16(first.map_or(ErrorCode::OffsetOutOfRange.code(), |_| 0));
    out.i64(high_watermark);
    out.i64(last_stable_offset);
    out.i32(aborted_transactions);
    let records = out.placeholder();
    if let Some(first) = first {
        storage.read(first, bytes_max, out)?;
    }
    Ok(out.set_length(records))
}
