//! Compares the leader epochs of a log with those of remote segments.
//!
//! Two logs with the same epoch at an offset are equal up to that offset. After an unclean election a segment may
//! therefore belong to a log as a whole, with its first part, or not at all:
//!
//! ```text
//! log        | epoch 0           | epoch 1
//! segments   | epoch 0 | epoch 0         | epoch 0 |
//!              whole     partly            not
//! ```

use std::ops::Range;

use protocol::ids::{LeaderEpoch, Offset};

use crate::segment::Segment;

/// A leader epoch and its first offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// Its first offset.
    pub offset: Offset,
}

/// The leader epochs of a log, from its start to its end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// Only epochs with records, in ascending order.
    ranges: Vec<(LeaderEpoch, Range<Offset>)>,
}

impl History {
    /// `starts` is in ascending order.
    pub fn new(starts: impl IntoIterator<Item = (LeaderEpoch, Offset)>, end: Offset) -> History {
        let starts = starts.into_iter();
        let starts: Vec<_> = starts
            .map(|(epoch, offset)| EpochStart { epoch, offset })
            .collect();
        History {
            ranges: ranges(&starts, end).collect(),
        }
    }

    /// The epochs of a segment with these offsets.
    pub fn within(&self, offsets: Range<Offset>) -> Vec<EpochStart> {
        let start_of = |(epoch, range): &(LeaderEpoch, Range<Offset>)| {
            let offset = overlap(range, &offsets)?.start;
            Some(EpochStart {
                epoch: *epoch,
                offset,
            })
        };
        self.ranges.iter().filter_map(start_of).collect()
    }

    /// The offset below which the segment has the records of this log; `None` if they have none in common.
    pub fn common_end(&self, segment: &Segment) -> Option<Offset> {
        let mut newest_first = ranges(&segment.epochs, segment.end).rev();
        // Starts are not compared: a replica that has fetched compacted records may begin an epoch later.
        let end =
            newest_first.find_map(|(epoch, range)| Some(self.range_of(epoch)?.end.min(range.end)));
        end.filter(|end| *end > segment.start)
    }

    pub(crate) fn range_of(&self, epoch: LeaderEpoch) -> Option<&Range<Offset>> {
        let at = self.ranges.binary_search_by_key(&epoch, |it| it.0).ok()?;
        Some(&self.ranges[at].1)
    }
}

/// The offsets of each epoch that has any below `end`.
pub(crate) fn ranges(
    starts: &[EpochStart],
    end: Offset,
) -> impl DoubleEndedIterator<Item = (LeaderEpoch, Range<Offset>)> {
    starts.iter().enumerate().filter_map(move |(at, start)| {
        let end = starts.get(at + 1).map_or(end, |next| next.offset.min(end));
        (start.offset < end).then_some((start.epoch, start.offset..end))
    })
}

fn overlap(one: &Range<Offset>, other: &Range<Offset>) -> Option<Range<Offset>> {
    Some(one.start.max(other.start)..one.end.min(other.end)).filter(|it| !it.is_empty())
}
