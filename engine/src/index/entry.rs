//! The entries of the two indexes of a segment, and the search in them.
//!
//! Pure. An entry has a fixed size and is big-endian; offsets are relative to the segment's base
//! offset and fit into an `i32`. As in Kafka, an entry of the offset index has a batch's *last*
//! offset and the position where the batch begins. An entry of the time index has the largest
//! timestamp so far, and the last offset of the first batch with that timestamp.

use bytes::Buf;
use protocol::ids::{Offset, Position, TimestampMs};

/// The largest offset an index can hold, relative to its base.
pub(crate) const RELATIVE_OFFSET_MAX: i64 = i32::MAX as i64;

/// An entry of an index file.
pub(crate) trait IndexEntry: Copy + PartialEq + std::fmt::Debug {
    /// Size in the file.
    const BYTES: usize;

    /// Reads an entry. `bytes` is exactly one entry.
    fn decode(bytes: &[u8]) -> Self;

    /// Writes an entry.
    fn encode(&self, out: &mut Vec<u8>);

    /// Whether an entry may directly follow another in an index.
    fn may_follow(&self, before: &Self) -> bool;

    /// The offset, relative to the segment's base.
    fn relative_offset(&self) -> u32;
}

/// The position of the batch that ends with an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetIndexEntry {
    pub(crate) relative_offset: u32,
    pub(crate) position: Position,
}

/// The largest timestamp up to an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeIndexEntry {
    pub(crate) timestamp: TimestampMs,
    pub(crate) relative_offset: u32,
}

impl IndexEntry for OffsetIndexEntry {
    const BYTES: usize = 8;

    fn decode(mut bytes: &[u8]) -> Self {
        Self {
            relative_offset: bytes.get_u32(),
            position: Position(bytes.get_u32()),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
        out.extend_from_slice(&self.position.0.to_be_bytes());
    }

    fn may_follow(&self, before: &Self) -> bool {
        self.relative_offset > before.relative_offset && self.position > before.position
    }

    fn relative_offset(&self) -> u32 {
        self.relative_offset
    }
}

impl IndexEntry for TimeIndexEntry {
    const BYTES: usize = 12;

    fn decode(mut bytes: &[u8]) -> Self {
        Self {
            timestamp: TimestampMs(bytes.get_i64()),
            relative_offset: bytes.get_u32(),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.0.to_be_bytes());
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
    }

    fn may_follow(&self, before: &Self) -> bool {
        self.relative_offset >= before.relative_offset && self.timestamp > before.timestamp
    }

    fn relative_offset(&self) -> u32 {
        self.relative_offset
    }
}

/// The offset relative to the segment's base; `None` if it is out of range.
pub(crate) fn relative(offset: Offset, base: Offset) -> Option<u32> {
    let distance = offset.0.checked_sub(base.0)?;
    (0..=RELATIVE_OFFSET_MAX)
        .contains(&distance)
        .then_some(distance as u32)
}

/// The relative offset clamped to the range of the index, for searches: 0 for an offset before the
/// base.
pub(crate) fn relative_to_search(offset: Offset, base: Offset) -> u32 {
    let distance = offset.0.saturating_sub(base.0);
    distance.clamp(0, RELATIVE_OFFSET_MAX) as u32
}

/// Size of the part at the end of an index where a search begins. Most look-ups end there, so that
/// its few pages stay cached. A plain binary search would touch pages in the middle that no other
/// look-up uses, and wait for the disk if they were evicted.
pub(crate) const WARM_BYTES: usize = 8192;

/// Number of leading entries that satisfy `below`. Entries must be partitioned by `below`.
pub(crate) fn count_while<E: IndexEntry>(entries: &[u8], below: impl Fn(&E) -> bool) -> usize {
    let count = entries.len() / E::BYTES;
    let warm = count.saturating_sub(WARM_BYTES / E::BYTES);
    let (mut low, mut high) = match warm > 0 && !below(&nth(entries, warm)) {
        true => (0, warm),
        false => (warm, count),
    };
    while low < high {
        let middle = low.midpoint(high);
        if below(&nth(entries, middle)) {
            low = middle + 1
        } else {
            high = middle
        }
    }
    low
}

/// The leading entries that satisfy `below`. Entries must be partitioned by `below`.
pub(crate) fn entries_while<E: IndexEntry>(entries: &[u8], below: impl Fn(&E) -> bool) -> &[u8] {
    &entries[..count_while(entries, below) * E::BYTES]
}

/// The last entry; `None` if there is none.
pub(crate) fn last<E: IndexEntry>(entries: &[u8]) -> Option<E> {
    Some(nth(entries, (entries.len() / E::BYTES).checked_sub(1)?))
}

/// The entry with an index.
pub(crate) fn nth<E: IndexEntry>(entries: &[u8], at: usize) -> E {
    E::decode(&entries[at * E::BYTES..(at + 1) * E::BYTES])
}

/// Whether the bytes are a valid index: complete entries in order, with offsets relative to a base.
pub(crate) fn is_valid<E: IndexEntry>(bytes: &[u8]) -> bool {
    let entries = || bytes.chunks_exact(E::BYTES).map(E::decode);
    let is_in_range = |last: E| i64::from(last.relative_offset()) <= RELATIVE_OFFSET_MAX;
    bytes.len().is_multiple_of(E::BYTES)
        && entries().is_sorted_by(|before, entry| entry.may_follow(before))
        && entries().next_back().is_none_or(is_in_range)
}

/// The start of a look-up, with the range that the index gives for the last offset of the batch
/// there. Used to detect damage, since entries with a flipped bit may still be in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexedPositionWithOffsetBounds {
    pub(crate) position: Position,
    /// The batch ends after this relative offset, that of the previous entry.
    pub(crate) after: Option<u32>,
    /// The batch ends at this relative offset, or before it if several batches were appended at
    /// once, as Kafka's followers and cleaner do.
    pub(crate) up_to: Option<u32>,
}

impl IndexedPositionWithOffsetBounds {
    /// The beginning of the segment, which has no index entry.
    pub(crate) const BEGINNING: Self = Self {
        position: Position::ZERO,
        after: None,
        up_to: None,
    };

    pub(crate) fn of(entry: OffsetIndexEntry, before: Option<OffsetIndexEntry>) -> Self {
        Self {
            position: entry.position,
            after: before.map(|before| before.relative_offset),
            up_to: Some(entry.relative_offset),
        }
    }

    /// Whether the batch found at the position has a last offset in the expected range.
    pub(crate) fn is_confirmed_by(&self, last_offset: Offset, base: Offset) -> bool {
        // A segment's first batch has no entry.
        let (after, found) = (self.after.unwrap_or(0), last_offset.0.wrapping_sub(base.0));
        self.up_to
            .is_none_or(|up_to| (i64::from(after) + 1..=i64::from(up_to)).contains(&found))
    }
}

/// Where to start looking for the batch with `target`: the last indexed batch that ends at or
/// before it.
pub(crate) fn floor(entries: &[u8], target: u32) -> IndexedPositionWithOffsetBounds {
    let after = count_while::<OffsetIndexEntry>(entries, |e| e.relative_offset <= target);
    match after.checked_sub(1) {
        None => IndexedPositionWithOffsetBounds::BEGINNING,
        Some(at) => IndexedPositionWithOffsetBounds::of(
            nth(entries, at),
            at.checked_sub(1).map(|before| nth(entries, before)),
        ),
    }
}

/// The position of [`floor`].
pub(crate) fn floor_position(entries: &[u8], target: u32) -> Position {
    floor(entries, target).position
}

/// The last indexed batch start at or before `position`.
pub(crate) fn boundary_before(entries: &[u8], position: Position) -> Option<Position> {
    let after = count_while::<OffsetIndexEntry>(entries, |e| e.position <= position);
    Some(nth::<OffsetIndexEntry>(entries, after.checked_sub(1)?).position)
}

/// The last entry with a timestamp below `target`: no record up to its offset has `target` or a
/// later timestamp. An entry with exactly `target` is not used, since checking it would take a walk
/// from the previous entry.
pub(crate) fn floor_time(entries: &[u8], target: TimestampMs) -> Option<TimeIndexEntry> {
    let after = count_while::<TimeIndexEntry>(entries, |e| e.timestamp < target);
    Some(nth(entries, after.checked_sub(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cell::RefCell;
    use std::collections::BTreeSet;

    fn encoded<E: IndexEntry>(entries: &[E]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in entries {
            entry.encode(&mut bytes);
        }
        bytes
    }

    #[test]
    fn entries_have_kafkas_layout() {
        let offset = OffsetIndexEntry {
            relative_offset: 0x01020304,
            position: Position(0x05060708),
        };
        assert_eq!(encoded(&[offset]), [1, 2, 3, 4, 5, 6, 7, 8]);
        let time = TimeIndexEntry {
            timestamp: TimestampMs(-1),
            relative_offset: 0x01020304,
        };
        assert_eq!(
            encoded(&[time]),
            [255, 255, 255, 255, 255, 255, 255, 255, 1, 2, 3, 4]
        );
        assert_eq!(TimeIndexEntry::decode(&encoded(&[time])), time);
    }

    #[test]
    fn offsets_too_far_from_the_base_are_refused() {
        let base = Offset(100);
        assert_eq!(relative(Offset(99), base), None);
        assert_eq!(relative(base, base), Some(0));
        assert_eq!(
            relative(base + i64::from(i32::MAX), base),
            Some(i32::MAX as u32)
        );
        assert_eq!(relative(base + i64::from(i32::MAX) + 1, base), None);
        assert_eq!(relative(Offset(i64::MIN), Offset(i64::MAX)), None);
    }

    #[test]
    fn damage_is_detected() {
        let entry = |relative_offset, position| OffsetIndexEntry {
            relative_offset,
            position: Position(position),
        };
        assert!(is_valid::<OffsetIndexEntry>(&[]));
        let good = encoded(&[entry(4, 100), entry(9, 200)]);
        assert!(is_valid::<OffsetIndexEntry>(&good));
        assert!(!is_valid::<OffsetIndexEntry>(&good[..15]));
        assert!(!is_valid::<OffsetIndexEntry>(&encoded(&[
            entry(4, 100),
            entry(0, 0)
        ])));
        assert!(!is_valid::<OffsetIndexEntry>(&encoded(&[entry(
            u32::MAX,
            100
        )])));
    }

    #[test]
    fn look_ups_near_the_end_touch_only_the_last_pages() {
        const ENTRIES: u32 = 1 << 20;
        const PAGE_BYTES: u32 = 4096;
        let entry = |at| OffsetIndexEntry {
            relative_offset: at,
            position: Position(at),
        };
        let entries = encoded(&(1..=ENTRIES).map(entry).collect::<Vec<_>>());
        let pages_of = |target: u32| {
            let pages = RefCell::new(BTreeSet::new());
            let count = count_while::<OffsetIndexEntry>(&entries, |e| {
                let at = (e.relative_offset - 1) * OffsetIndexEntry::BYTES as u32;
                pages.borrow_mut().insert(at / PAGE_BYTES);
                e.relative_offset <= target
            });
            assert_eq!(count, target as usize);
            pages.into_inner()
        };
        assert!(pages_of(ENTRIES / 3).len() > 5);
        let newest: BTreeSet<_> = (ENTRIES - 900..ENTRIES).flat_map(pages_of).collect();
        assert!(newest.len() <= 3, "{newest:?}");
        // And around the start of that part.
        (ENTRIES - 1030..ENTRIES - 1018).for_each(|target| drop(pages_of(target)));
    }

    proptest! {
        #[test]
        fn the_floor_matches_a_linear_search(
            steps in proptest::collection::vec((1..50u32, 1..5000u32, 1..1000i64), 0..200),
            target in 0..12_000u32,
            time in 0..200_000i64,
        ) {
            let (mut offsets, mut times) = (Vec::new(), Vec::new());
            let (mut offset, mut position, mut timestamp) = (0, 0, 0);
            for (o, p, t) in steps {
                (offset, position, timestamp) = (offset + o, position + p, timestamp + t);
                offsets.push(OffsetIndexEntry { relative_offset: offset, position: Position(position) });
                times.push(TimeIndexEntry {
                    timestamp: TimestampMs(timestamp),
                    relative_offset: offset,
                });
            }
            let walked = offsets.iter().rev().find(|e| e.relative_offset <= target);
            let expected = walked.map_or(Position::ZERO, |e| e.position);
            prop_assert_eq!(floor_position(&encoded(&offsets), target), expected);
            let walked = times.iter().rev().find(|e| e.timestamp.0 < time).copied();
            prop_assert_eq!(floor_time(&encoded(&times), TimestampMs(time)), walked);
            prop_assert!(is_valid::<OffsetIndexEntry>(&encoded(&offsets)));
            prop_assert!(is_valid::<TimeIndexEntry>(&encoded(&times)));
        }
    }
}
