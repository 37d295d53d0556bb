//! Checks the batches of closed segments while their log is in use.
//!
//! Reads go to the device: the page cache could hide its damage, and would lose what consumers need.

use super::indexes::Indexes;
use super::{Event, Finding, Partition, Progress, Reader, Segment};
use crate::disk;
use std::io;
use std::path::Path;

pub use super::layout::partitions_in as partitions;

/// All segments of a partition but the active one.
pub fn segments(partition: &Path) -> io::Result<Vec<Segment>> {
    let mut all = Partition::read(partition, Default::default())?.segments;
    all.pop();
    for segment in &mut all {
        // Zeroes written ahead are trimmed some time after a roll.
        segment.is_closed = false;
    }
    Ok(all)
}

/// The first damage of a segment; `None` also if the node has deleted, compacted or truncated it since it was listed.
pub fn first_damage(segment: &Segment, progress: Progress<'_>) -> io::Result<Option<Finding>> {
    let mut indexes = Indexes::read(segment)?;
    let file = segment.bytes.map(|_| disk::open_uncached(&segment.path));
    let mut reader = Reader::of_file(segment, file.transpose()?)?;
    while let Some(event) = reader.read(progress)? {
        let finding = match event {
            Event::Batch(batch) => {
                indexes.add(&batch);
                continue;
            }
            Event::Gap(offsets) => indexes.check_gap(&offsets),
            Event::Finding(finding) => Some(*finding),
        };
        if finding.is_some() {
            return Ok(finding.filter(|_| is_current(segment)));
        }
    }
    Ok(None)
}

/// Whether the log still has this segment.
pub fn is_current(segment: &Segment) -> bool {
    segment
        .path
        .parent()
        .and_then(|it| segments(it).ok())
        .is_some_and(|all| all.contains(segment))
}
