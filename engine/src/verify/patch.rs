//! Writes the batches of another replica over the damaged bytes of a closed segment, while its log is in use.
//!
//! Replicas have the same bytes for the same offsets, so the file gets back exactly what it had. Its indexes and all that
//! the log has in memory stay valid, and a write that is interrupted leaves damage only where there was some.
//!
//! Invariant: the batches are intact, have each lost offset, and are as long as the damage. A replica that was compacted
//! differently does not pass that.

use std::fs::OpenOptions;
use std::io;
use std::ops::Range;
use std::path::Path;

use protocol::batch::BatchView;
use protocol::ids::Offset;

use super::{Finding, Kind, Segment, closed};
use crate::{LogDirectoryHealth, disk};

/// The batches of a patch are held in memory.
const BYTES_MAX: u64 = 64 << 20;

/// The damaged bytes of a segment, and what has been fetched for them.
#[derive(Clone, Debug)]
pub struct Patch {
    segment: Segment,
    range: Range<u64>,
    /// The offsets that are still to be fetched.
    missing: Range<Offset>,
    batches: Vec<u8>,
}

impl Patch {
    /// `None` unless bytes of the file stand in the place of whole batches, and are at most 64 MiB.
    pub fn of(segment: &Segment, finding: &Finding) -> Option<Patch> {
        let bytes = finding.bytes.end - finding.bytes.start;
        let is_in_place = finding.kind == Kind::Bytes && !finding.lost.is_empty();
        (is_in_place && bytes <= BYTES_MAX).then(|| Patch {
            segment: segment.clone(),
            range: finding.bytes.clone(),
            missing: finding.lost.clone(),
            batches: Vec::new(),
        })
    }

    /// The directory of the partition.
    pub fn directory(&self) -> &Path {
        self.segment.path.parent().expect("a segment is in one")
    }

    /// Empty when the patch can be written.
    pub fn missing(&self) -> Range<Offset> {
        self.missing.clone()
    }

    /// Takes the records of a fetch at the start of [`Self::missing`]. The error says why their replica cannot help.
    pub fn add(&mut self, mut records: &[u8]) -> Result<(), &'static str> {
        let before = self.missing.start;
        while let Some(batch) = BatchView::first_of(records)
            .ok()
            .filter(|_| !self.missing.is_empty())
        {
            let (first, next) = (batch.header.base_offset, batch.header.next_offset());
            batch.validate_relaxed().map_err(|_| "it is damaged too")?;
            self.batches.extend_from_slice(batch.bytes);
            let end = self.range.start + self.batches.len() as u64;
            let is_last = next == self.missing.end && end == self.range.end;
            if first != self.missing.start
                || !(is_last || (next < self.missing.end && end < self.range.end))
            {
                return Err("its batches do not fit, as after a compaction");
            }
            (self.missing.start, records) = (next, &records[batch.bytes.len()..]);
        }
        match self.missing.start > before {
            true => Ok(()),
            false => Err("it has returned no whole batch"),
        }
    }

    /// Writes and syncs the batches, unless the segment has changed since it was listed. Nothing may change the log's
    /// closed segments meanwhile. Blocking.
    pub fn write(self, health: &LogDirectoryHealth) -> io::Result<()> {
        assert!(self.missing.is_empty(), "a patch is written whole");
        if !closed::is_current(&self.segment) {
            return Ok(());
        }
        let modified = disk::metadata(&self.segment.path)?.modified()?;
        let file = disk::open(OpenOptions::new().write(true), &self.segment.path)?;
        disk::write_at(&file, &self.batches, self.range.start)?;
        // It stands for the age of records without timestamps.
        disk::set_modified(&file, modified)?;
        disk::sync_data(&file).inspect_err(|error| _ = health.fail(&error.to_string()))
    }
}
