//! Compares a compacted segment with the cleaner's list of its batches (`compact/batch_list`).

use super::log_dir::unless_invalid;
use super::{Batch, Finding, Kind, Segment};
use crate::compact::batch_list::{self, Section};
use crate::disk;
use crate::disk::error::if_found;
use protocol::ids::Offset;
use std::collections::HashMap;
use std::io;
use std::io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
use std::ops::Range;
use std::path::Path;

/// The batches that a segment must have. Empty without a current list.
#[derive(Debug)]
pub(super) struct Listed {
    /// Offsets and CRCs, in order. Of a following segment that is gone, only the first batch.
    entries: Vec<(Offset, u32)>,
    /// Built at the first batch that is not at a listed offset. `None` for a CRC that several batches have.
    by_crc: Option<HashMap<u32, Option<Offset>>>,
    is_passed: bool,
}

/// Gives each segment its sections of the list, unless Kafka or an older release has compacted the log since.
pub(super) fn assign(
    directory: &Path,
    cleaned_to: Offset,
    segments: &mut [Segment],
    findings: &mut Vec<Finding>,
) -> io::Result<()> {
    let path = directory.join(batch_list::FILE);
    let read = if_found(batch_list::read(&path));
    let list = unless_invalid(read, Kind::Index, &path, findings)?;
    let Some(list) = list.filter(|it| it.cleaned_to == cleaned_to) else {
        return Ok(());
    };
    let listed_at = disk::metadata(&path).and_then(|it| it.modified()).ok();
    for segment in segments.iter_mut().filter(|it| it.next.is_some()) {
        // A compaction that is under way has not moved the checkpoint yet.
        let created = disk::metadata(&segment.path).and_then(|it| it.created());
        if list.is_copy || created.ok() <= listed_at {
            let is_within = |it: &&Section| segment.offsets().contains(&it.base);
            segment.sections = list.sections.iter().filter(is_within).cloned().collect();
            segment.may_be_rewritten = list.is_copy;
        }
    }
    Ok(())
}

impl Listed {
    pub(super) fn of(segment: &Segment) -> io::Result<Self> {
        let (path, mut entries) = (segment.path.with_file_name(batch_list::FILE), Vec::new());
        for section in &segment.sections {
            let is_own = section.base == segment.base;
            let count = if is_own { usize::MAX } else { 1 };
            match section.entries(&path) {
                Ok(listed) => entries.extend(listed.take(count)),
                // It was sound when the partition was listed, so a compaction has replaced it.
                Err(error) if [NotFound, InvalidData, UnexpectedEof].contains(&error.kind()) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Self {
            is_passed: entries.is_empty(),
            entries,
            by_crc: None,
        })
    }

    pub(super) fn has(&self, batch: &Batch) -> bool {
        let entry = (batch.header.base_offset, batch.header.crc);
        self.entries.binary_search(&entry).is_ok()
    }

    pub(super) fn has_any(&self, offsets: &Range<Offset>) -> bool {
        let at = self.entries.partition_point(|it| it.0 < offsets.start);
        self.entries.get(at).is_some_and(|it| it.0 < offsets.end)
    }

    /// Gives a batch the offset at which it is listed.
    #[inline]
    pub(super) fn correct(&mut self, batch: &mut Batch) {
        // After the last listed batch, another one may have a listed CRC by chance.
        if self.is_passed || batch.is_legacy {
            return;
        }
        if !self.has(batch) {
            self.look_up(batch);
        }
        self.is_passed = self.entries.last() == Some(&(batch.header.base_offset, batch.header.crc));
    }

    fn look_up(&mut self, batch: &mut Batch) {
        let by_crc = self.by_crc.get_or_insert_with(|| {
            let mut by_crc = HashMap::new();
            for (offset, crc) in &self.entries {
                let known = by_crc.entry(*crc).and_modify(|it| *it = None);
                known.or_insert(Some(*offset));
            }
            by_crc
        });
        if let Some(Some(offset)) = by_crc.get(&batch.header.crc) {
            batch.header.base_offset = *offset;
            batch.wrong_field = batch.wrong_field.or(Some("offset"));
        }
    }
}
