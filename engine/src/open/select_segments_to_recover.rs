//! Decides which segments are checked when a log is opened, and removes what follows damage.
//!
//! Blocking: a part of `load`. Segments with a damaged index are always checked, those from the
//! recovery point on only after an unclean shutdown. Segments after the damage leave the log, and
//! `find_lost_end` sets them aside.
//!
//! The same applies to segments after a gap. A power loss may remove the end of one segment but not
//! the next segment, since neither was synced. If the log continued after the gap, it would never
//! get the lost records from its replicas, so it ends before the gap. Compacted segments may have
//! gaps, and segments that begin at or below the recovery point are durable.

use crate::disk;
use crate::index::entry::{IndexEntry, OffsetIndexEntry, TimeIndexEntry};
use crate::index::transactions;
use crate::open::load::LogLoader;
use crate::open::recover_one_segment::{Recovery, recover_segment};
use crate::segment::file_name::SegmentFileKind;
use crate::segment::removal;
use protocol::ids::Offset;
use std::io;

/// How many segments are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SegmentsToRecoverScope {
    OneSegment,
    ToLogEnd,
}

impl LogLoader {
    /// Segments whose indexes are missing or end within an entry are always recovered.
    pub(crate) fn repair_indexes(&mut self) -> io::Result<()> {
        let whole =
            |bytes: Option<u64>, entry: usize| bytes.is_some_and(|bytes| bytes % entry as u64 == 0);
        let damaged = self.segments.iter().filter_map(|(base, s)| {
            if !whole(s.offset_index, OffsetIndexEntry::BYTES) {
                return Some((*base, SegmentFileKind::OffsetIndex));
            }
            let is_damaged = !whole(s.time_index, TimeIndexEntry::BYTES);
            is_damaged.then_some((*base, SegmentFileKind::TimeIndex))
        });
        for (base, kind) in Vec::from_iter(damaged) {
            let path = self.path(base, kind);
            tracing::warn!(file = %path.display(), "rebuilding a missing or damaged index from its segment");
            self.recover_from(base, SegmentsToRecoverScope::OneSegment, Offset::ZERO)?;
        }
        Ok(())
    }

    /// Validates indexes of aborted transactions, which have no checksum, by their content.
    pub(crate) fn check_txn_indexes(&mut self) -> io::Result<()> {
        for (base, on_disk) in &self.segments {
            if on_disk.txn_index == 0 {
                continue;
            }
            let path = self.path(*base, SegmentFileKind::TxnIndex);
            let content = disk::read(&path)?;
            if !transactions::is_valid(&content, *base) {
                tracing::warn!(file = %path.display(), "rebuilding a damaged index from its segment");
                self.recovered_markers = true;
                self.recovered_from = Some(self.recovered_from.map_or(*base, |at| at.min(*base)));
            }
        }
        Ok(())
    }

    /// Recovers the segments from the one before the recovery point on.
    pub(crate) fn recover(&mut self) -> io::Result<()> {
        let point = self.from.recovery_point;
        // A segment that ends at the recovery point may have been flushed while it was active,
        // without its indexes.
        let before = self.segments.range(..point).next_back();
        let Some((&first, _)) = before.or_else(|| self.segments.first_key_value()) else {
            return Ok(());
        };
        self.recover_from(first, SegmentsToRecoverScope::ToLogEnd, point)
    }

    /// Recovers one segment, or all from it on, except for durable records. Removes segments after
    /// damage.
    pub(crate) fn recover_from(
        &mut self,
        first: Offset,
        extent: SegmentsToRecoverScope,
        durable_to: Offset,
    ) -> io::Result<()> {
        let segments = self.segments.range(first..);
        let bases: Vec<Offset> = segments.map(|(base, _)| *base).collect();
        for (at, base) in bases.iter().enumerate() {
            if at > 0 && extent == SegmentsToRecoverScope::OneSegment {
                break;
            }
            let interval = self.from.config.index_interval_bytes;
            let is_durable = |next: &Offset| self.from.clean || *next <= self.from.recovery_point;
            let recovery =
                match durable_to == Offset::ZERO && bases.get(at + 1).is_some_and(is_durable) {
                    true => Recovery::OnlyIndexes,
                    false => Recovery::From(durable_to),
                };
            let (directory, epochs) = (&self.directory, &mut self.epochs);
            let (behind, finder) = (&bases[at + 1..], self.lost_end.as_mut());
            let before_cut =
                |at, end| finder.map_or(Ok(()), |it| it.before_cut(*base, (at, end), behind));
            let found = recover_segment(directory, *base, recovery, interval, epochs, before_cut)?;
            self.recovered_from = Some(self.recovered_from.map_or(*base, |from| from.min(*base)));
            let had_aborted = self.segments.get(base).is_some_and(|s| s.txn_index > 0);
            self.recovered_markers |= found.has_markers || had_aborted;
            let next = behind
                .first()
                .filter(|_| extent == SegmentsToRecoverScope::ToLogEnd);
            // A power loss may restore zeroes at the end of a closed segment.
            let continues = |next: &Offset| found.cut_zeroes && *next == found.next_offset;
            if found.cut_bytes > 0
                && recovery != Recovery::OnlyIndexes
                && !behind.first().is_some_and(continues)
            {
                self.cut_segments(behind, found.next_offset, "it follows damaged data")?;
                break;
            }
            if next.is_some_and(|next| self.is_gap(found.next_offset, *next)) {
                tracing::warn!(
                    partition = %self.from.topic_partition, end = %found.next_offset,
                    "the end of a segment is missing; truncating the log there"
                );
                self.cut_segments(behind, found.next_offset, "it follows missing records")?;
                break;
            }
        }
        self.list_from(first)
    }

    /// Whether offsets are missing between `end` and the next segment that must not be.
    fn is_gap(&self, end: Offset, next: Offset) -> bool {
        let from = &self.from;
        !from.clean && !from.may_have_gaps && next > end && next > from.recovery_point
    }

    /// Sets the last segments aside, after which the log ends at `end`.
    fn cut_segments(&mut self, bases: &[Offset], end: Offset, why: &str) -> io::Result<()> {
        if let Some(finder) = &mut self.lost_end {
            finder.before_removal(bases, end)?;
        }
        self.remove_segments(bases, why)
    }

    /// Removes segments from the log.
    pub(crate) fn remove_segments(&mut self, bases: &[Offset], why: &str) -> io::Result<()> {
        for base in bases {
            let path = self.path(*base, SegmentFileKind::Log);
            tracing::warn!(
                file = %path.display(), base_offset = %base, why,
                "removing a segment from the log"
            );
            self.segments.remove(base);
            self.snapshots.retain(|at| at != base);
            let removed = &mut self.removed_files;
            removed.extend(removal::mark_deleted(&self.directory, *base)?);
            removed.extend(removal::mark_snapshot_deleted(&self.directory, *base)?);
        }
        Ok(())
    }
}
