//! Finds intact batches that damage has given the offset of another one, with the help of a second replica.
//!
//! Example: bytes are cut out from within the header of the batch at 5 to the same place in the batch at 6. What is left
//! is valid, has offset 5, and is followed by a gap. Only the other replica shows that this batch belongs at 6.

use crate::verify::compare::{ALL_OFFSETS, Cursor};
use crate::verify::{Batch, Finding, Kind, Partition, Progress, Report};
use protocol::ids::Offset;
use std::collections::HashMap;
use std::io;
use std::ops::Range;

/// Counts the offsets of moved batches as lost, so that they are taken from `replica`.
pub(super) fn discard(
    [own, replica]: [&Partition; 2],
    (report, of_replica): (&mut Report, &Report),
    progress: Progress<'_>,
) -> io::Result<()> {
    // For each CRC of a batch next to lost offsets: the batch, and where the replica has it.
    let mut suspects: HashMap<u32, Vec<(Batch, Vec<Offset>)>> = HashMap::new();
    let known = replica.start()..of_replica.end;
    each_batch(own, known.clone(), progress, |batch| {
        let (offsets, lost) = (batch.offsets(), &report.lost);
        let next = lost.get(lost.partition_point(|it| it.end < offsets.start));
        if next.is_some_and(|it| it.start <= offsets.end) {
            let same_crc = suspects.entry(batch.header.crc).or_default();
            same_crc.push((batch, Vec::new()));
        }
    })?;
    each_batch(replica, ALL_OFFSETS, progress, |other| {
        for (batch, found) in suspects.get_mut(&other.header.crc).into_iter().flatten() {
            let mut header = other.header;
            (header.base_offset, header.leader_epoch) =
                (batch.header.base_offset, batch.header.leader_epoch);
            if header == batch.header {
                found.push(other.header.base_offset);
            }
        }
    })?;
    // Equal batches are common, so the replica must also show that this one is not at its offset.
    let is_known = |offset| known.contains(&offset) && !of_replica.is_lost(offset);
    let mut moved = Vec::new();
    let is_base = |offset| own.segments.iter().any(|it| it.base == offset);
    for (batch, found) in suspects.into_values().flatten() {
        let offset = batch.header.base_offset;
        let listed = found
            .iter()
            .find(|it| report.is_lost(**it) || batch.offsets().contains(it));
        let Some(listed) = listed.filter(|_| is_known(offset) && !found.contains(&offset)) else {
            continue;
        };
        let segment = own.segments.iter().rfind(|it| it.base <= offset);
        let path = segment.expect("it has the batch").path.clone();
        let cause = format!("the other replica has the batch at offset {offset} at {listed}");
        report.findings.push(Finding {
            bytes: batch.bytes(),
            ..Finding::new(Kind::Header, path, cause)
        });
        report.batches -= 1;
        moved.push(batch.offsets());
    }
    report.lost.extend(moved);
    report.lost.sort_by_key(|it| it.start);
    report.lost.dedup_by(|next, last| {
        let joins = last.end == next.start && !is_base(next.start);
        if joins {
            last.end = next.end;
        }
        joins
    });
    Ok(())
}

fn each_batch(
    partition: &Partition,
    within: Range<Offset>,
    progress: Progress<'_>,
    mut visit: impl FnMut(Batch),
) -> io::Result<()> {
    let (mut cursor, mut next) = (Cursor::new(partition), within.start);
    while next < within.end
        && let Some(batch) = cursor.seek(next, progress)?
    {
        next = batch.offsets().end;
        visit(batch);
    }
    Ok(())
}
