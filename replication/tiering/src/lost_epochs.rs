//! Finds the earlier leader epochs of a log that has lost its checkpoint, from the epochs of its remote segments.
//!
//! It goes backwards. A segment that has the log's epoch at an offset has its history before it too. Where epochs and
//! segments end together, the newest epoch is taken: it has won any unclean election.

use protocol::ids::{LeaderEpoch, Offset};

use crate::event::State;
use crate::history::{EpochStart, ranges};
use crate::index::Index;
use crate::segment::Segment;

/// The number of segments that are compared in one step.
const OVERLAPPING_MAX: usize = 64;

impl Index {
    /// The epochs before `first`, oldest first, which is the log's oldest known epoch. One may be listed several times.
    pub fn epochs_before(&self, mut first: EpochStart) -> Vec<(LeaderEpoch, Offset)> {
        let mut found = Vec::new();
        while let Some(segment) = self.segment_before(first) {
            for (epoch, range) in ranges(&segment.epochs, segment.end.min(first.offset)).rev() {
                found.push((epoch, range.start));
                first = EpochStart {
                    epoch,
                    offset: range.start,
                };
            }
        }
        found.reverse();
        found
    }

    fn segment_before(&self, next: EpochStart) -> Option<&Segment> {
        let rank = |segment: &Segment| {
            let (before, _) = ranges(&segment.epochs, segment.end.min(next.offset)).next_back()?;
            let is_proven = ranges(&segment.epochs, segment.end)
                .any(|it| it.0 == next.epoch && it.1.contains(&next.offset));
            (before <= next.epoch).then_some((is_proven, before))
        };
        let near = self.finished_after(next.offset - 1).take(OVERLAPPING_MAX);
        let best = near
            .filter(|it| rank(it).is_some())
            .max_by_key(|it| rank(it));
        let before_gap = || {
            self.segments()
                .rfind(|(it, state)| *state == State::CopyFinished && rank(it).is_some())
        };
        best.or_else(|| Some(before_gap()?.0)).map(|it| &**it)
    }
}
