//! Selects the segments that are merged: neighbours, as long as segment size, index sizes and the
//! distance of offsets from the base stay within their limits.
//!
//! Pure. Without merging, compaction would leave many small files.

use crate::segment::sealed::SealedSegment;
use protocol::ids::Offset;
use std::sync::Arc;

/// Divides segments into groups, in order. `end` is the offset after the last one.
pub(crate) fn groups(
    segments: &[Arc<SealedSegment>],
    segment_bytes_max: u32,
    index_bytes_max: u32,
    end: Offset,
) -> Vec<Vec<Arc<SealedSegment>>> {
    let limits = [segment_bytes_max, index_bytes_max, index_bytes_max].map(|it| it as usize);
    let (mut groups, mut sums) = (Vec::<Vec<Arc<SealedSegment>>>::new(), [0; 3]);
    for (at, next) in segments.iter().enumerate() {
        let (offset_index_bytes, time_index_bytes) = next.index_bytes();
        let sizes = [next.end.0 as usize, offset_index_bytes, time_index_bytes];
        sums = std::array::from_fn(|n| sums[n] + sizes[n]);
        let fits = sums.iter().zip(&limits).all(|(sum, limit)| sum <= limit);
        let last = segments.get(at + 1).map_or(end, |after| after.base_offset);
        let in_reach = |base| next.end.0 == 0 || last - base <= i64::from(i32::MAX) + 1;
        match groups.last_mut() {
            Some(group) if fits && in_reach(group[0].base_offset) => group.push(next.clone()),
            _ => {
                groups.push(vec![next.clone()]);
                sums = sizes;
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment::sealed::SegmentFileSizes;
    use protocol::ids::Position;
    use std::path::Path;

    fn sizes(segments: &[(i64, u32, usize)]) -> Vec<Arc<SealedSegment>> {
        let segment = |&(base, bytes, offset_index)| {
            let sizes = SegmentFileSizes {
                log: Position(bytes),
                offset_index,
                time_index: 0,
                txn_index: 0,
            };
            Arc::new(SealedSegment::new(
                Path::new("").into(),
                Offset(base),
                sizes,
                0,
            ))
        };
        segments.iter().map(segment).collect()
    }

    fn lengths(segments: &[Arc<SealedSegment>], limits: (u32, u32), end: Offset) -> Vec<usize> {
        let groups = groups(segments, limits.0, limits.1, end);
        groups.iter().map(Vec::len).collect()
    }

    #[test]
    fn groups_stay_within_a_segments_bounds() {
        let end = Offset(100);
        let small = sizes(&[
            (0, 40, 8),
            (10, 50, 8),
            (20, 10, 8),
            (30, 1, 8),
            (40, 200, 8),
            (50, 1, 8),
        ]);
        assert_eq!(lengths(&small, (100, 100), end), [3, 1, 1, 1]);
        assert_eq!(lengths(&small, (1000, 16), end), [2, 2, 2]);
        assert_eq!(lengths(&[], (1, 1), end), []);
    }

    #[test]
    fn offsets_stay_within_32_bits_of_the_base() {
        let far = i64::from(i32::MAX);
        let segments = sizes(&[(0, 1, 0), (10, 1, 0), (far + 1, 1, 0)]);
        assert_eq!(lengths(&segments, (100, 100), Offset(far + 50)), [2, 1]);
        let empty = sizes(&[(0, 1, 0), (10, 1, 0), (far + 2, 0, 0)]);
        assert_eq!(lengths(&empty, (100, 100), Offset(far + 50)), [1, 2]);
    }
}
