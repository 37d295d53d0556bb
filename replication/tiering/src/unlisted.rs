//! Compares the segments in the store with those in the metadata, which lacks some after it was lost or put back from a backup.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use protocol::ids::Offset;

use crate::event::{Event, State};
use crate::history::History;
use crate::index::Index;
use crate::segment::Segment;

/// How a leader brings the metadata into agreement with the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Correction {
    /// Unlisted segments with remote offsets of the log that no listed segment in the store has.
    pub record: Vec<Arc<Segment>>,
    /// Listed segments without objects, whose records other segments have. Any other stays listed, so that its loss shows.
    pub delete: Vec<Arc<Segment>>,
}

impl Index {
    /// Those of the complete segments in the store that the metadata does not list as readable, except those that would pass for
    /// the log's although their broker has written their offsets again.
    pub fn unlisted(&self, mut stored: Vec<Arc<Segment>>, history: &History) -> Vec<Arc<Segment>> {
        stored.retain(|it| self.may_record(it.id.uuid));
        let listed = self.segments().filter(|it| it.1 == State::CopyFinished);
        stored.extend(listed.map(|it| it.0.clone()));
        let (alike, mut kept): (_, Vec<_>) = stored
            .into_iter()
            .partition(|it| history.common_end(it) == Some(it.end));
        kept.extend(without_abandoned(alike));
        kept.retain(|it| self.may_record(it.id.uuid));
        kept.sort_by_key(|it| it.event_time);
        kept
    }

    /// Decides for a leader whose log has these remote `offsets`. `absent` are listed as readable, but not in the store.
    pub fn correct(
        &self,
        unlisted: &[Arc<Segment>],
        absent: &[Arc<Segment>],
        history: &History,
        offsets: Range<Offset>,
    ) -> Correction {
        let gaps_in = |index: &Index, offsets: Range<Offset>| {
            let held = index
                .chain(history, offsets.start)
                .take_while(|it| it.start < offsets.end);
            gaps(held.map(|it| it.start..it.end), offsets.clone())
        };
        let mut stored = self.clone();
        for segment in absent.iter().filter(|it| self.state(it.id.uuid).is_some()) {
            stored.update(segment.id.uuid, State::DeleteFinished, &None);
        }
        let gaps = gaps_in(&stored, offsets.clone());
        let fills_gap = |it: &&Arc<Segment>| {
            gaps.iter()
                .any(|gap| it.start < gap.end && gap.start < it.end)
        };
        let record = Vec::from_iter(unlisted.iter().filter(fills_gap).cloned());
        for segment in &record {
            stored.apply(&Event::Add(segment.clone()));
            stored.update(segment.id.uuid, State::CopyFinished, &None);
        }
        let has_substitute = |it: &&Arc<Segment>| {
            let start = it.start.max(offsets.start);
            history
                .common_end(it)
                .is_some_and(|end| start < end && gaps_in(&stored, start..end).is_empty())
        };
        let delete = absent.iter().filter(has_substitute).cloned().collect();
        Correction { record, delete }
    }

    /// Where a log with these remote `offsets` starts, if its start had no checkpoint. Segments of any history count, so that
    /// none falls below it.
    pub fn first_offset(&self, offsets: Range<Offset>) -> Offset {
        let starts = self.finished_after(offsets.start).map(|it| it.start);
        starts.fold(offsets.end, Offset::min)
    }
}

impl Segment {
    /// A broker whose directory was put back from a backup uses offsets and leader epochs again. That shows as a second
    /// segment with the same start and other content.
    pub fn contradicts(&self, other: &Segment) -> bool {
        let content = |it: &Segment| (it.end, it.size, it.max_timestamp);
        (self.broker, self.start) == (other.broker, other.start) && content(self) != content(other)
    }
}

/// A segment that [contradicts](Segment::contradicts) an earlier one ends the earlier segments of its broker from there on.
pub fn without_abandoned(mut segments: Vec<Arc<Segment>>) -> Vec<Arc<Segment>> {
    segments.sort_by_key(|it| it.event_time);
    let mut kept = BTreeMap::<_, BTreeMap<_, Vec<Arc<Segment>>>>::new();
    for segment in segments {
        let by_start = kept.entry(segment.broker).or_default();
        if by_start
            .get(&segment.start)
            .is_some_and(|it| it[0].contradicts(&segment))
        {
            by_start.split_off(&segment.start);
        }
        by_start.entry(segment.start).or_default().push(segment);
    }
    kept.into_values()
        .flat_map(BTreeMap::into_values)
        .flatten()
        .collect()
}

/// The parts of `wanted` that are in none of `held`.
pub fn gaps(
    held: impl Iterator<Item = Range<Offset>>,
    wanted: Range<Offset>,
) -> Vec<Range<Offset>> {
    let mut held = Vec::from_iter(held.filter(|it| it.start < wanted.end));
    held.sort_by_key(|it| it.start);
    held.push(wanted.end..wanted.end);
    let (mut gaps, mut next) = (Vec::new(), wanted.start);
    for range in held {
        gaps.extend((next < range.start).then_some(next..range.start));
        next = next.max(range.end);
    }
    gaps
}
