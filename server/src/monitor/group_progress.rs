//! The lag in seconds of the groups that this node coordinates, and the rates at which their topics are written and read.
//!
//! `lag_rounds` passes the commits and the high watermarks of each round. Nothing here has a clock of its own.

use std::collections::{HashMap, VecDeque};
use std::mem::take;

use coordinator::group::summary::{GroupMemberCountAndOffsets, GroupTopicCommittedOffsets};
use metrics::{MetricLabelValue, MetricSamplesOfScrape, MetricSeries};
use protocol::ids::{Offset, Uuid};
use status::traffic::GroupProgress;

use super::consumer_lag::partition_lags;
use super::write_times::{WriteTime, WriteTimes};

/// Consumers commit every 5 s by default, so a shorter time would give uneven rates.
const RATE_WINDOW_S: f64 = 60.0;
/// The window moves in steps of at least this time, however frequent the rounds are.
const RATE_STEP_S: f64 = 10.0;
/// Groups with longer ids are left out, since each of their topics has a copy.
const GROUP_ID_BYTES_MAX: usize = 1024;

/// The id and the high watermarks of each consumed topic, by its name.
pub(super) type TopicEnds<'a> = HashMap<&'a str, (Uuid, Vec<Option<Offset>>)>;

/// What is kept from round to round, of the groups and topics in the last one.
#[derive(Default)]
pub(super) struct ProgressTracker {
    topics: HashMap<Uuid, WriteTimes>,
    groups: HashMap<(String, Uuid), GroupInTopic>,
}

#[derive(Default)]
struct GroupInTopic {
    /// Sorted by index.
    partitions: Vec<Position>,
    /// A partition with a commit is left out, since its leader has not reported.
    has_unknown_end: bool,
    written: f64,
    read: f64,
    /// Times within the window, with `written` and `read` then.
    marks: VecDeque<(f64, f64, f64)>,
}

#[derive(Clone, Copy)]
struct Position {
    index: usize,
    committed: Offset,
    end: Offset,
    /// Of the record at `committed`. It is kept while that stays, since the topic's points get coarser with time.
    written: Option<WriteTime>,
}

impl ProgressTracker {
    /// `groups` has each with whether it is a share group.
    pub fn on_round<'a>(
        &mut self,
        now_s: f64,
        groups: impl Iterator<Item = (&'a GroupMemberCountAndOffsets, bool)>,
        topics: &TopicEnds<'_>,
    ) -> Vec<GroupProgress> {
        let (mut earlier, mut all) = (take(self), Vec::new());
        for (id, ends) in topics.values() {
            let mut times = earlier.topics.remove(id).unwrap_or_default();
            times.add(now_s, ends);
            self.topics.insert(*id, times);
        }
        for (group, is_share) in groups.filter(|it| it.0.id.len() <= GROUP_ID_BYTES_MAX) {
            for commits in &group.topics {
                let Some((id, ends)) = topics.get(&*commits.topic) else {
                    continue;
                };
                let key = (group.id.clone(), *id);
                let mut state = earlier.groups.remove(&key).unwrap_or_default();
                state.advance(commits, ends, &self.topics[id]);
                if state.has_unknown_end || !state.partitions.is_empty() {
                    all.push(GroupProgress {
                        group: group.id.clone(),
                        topic: commits.topic.clone(),
                        is_share,
                        ..state.progress(now_s)
                    });
                    self.groups.insert(key, state);
                }
            }
        }
        GroupProgress::sort(&mut all);
        all
    }
}

impl GroupInTopic {
    fn advance(
        &mut self,
        commits: &GroupTopicCommittedOffsets,
        ends: &[Option<Offset>],
        times: &WriteTimes,
    ) {
        let earlier = take(&mut self.partitions);
        self.has_unknown_end = false;
        for (index, committed, _) in partition_lags(commits, ends) {
            let Some(end) = ends[index] else {
                self.has_unknown_end = true;
                continue;
            };
            let found = earlier.binary_search_by_key(&index, |it| it.index);
            let before = found.ok().map(|at| earlier[at]);
            if let Some(before) = before {
                if committed < before.committed {
                    // The rates from before a reset say nothing about the time to catch up.
                    self.marks.clear();
                }
                // A reset may also move a commit beyond the end.
                self.written += (end - before.end).max(0) as f64;
                self.read += (committed.min(end) - before.committed.min(before.end)).max(0) as f64;
            }
            let unchanged = before.filter(|it| it.committed == committed && committed < end);
            let written = unchanged.and_then(|it| it.written);
            self.partitions.push(Position {
                index,
                committed,
                end,
                written: written.or_else(|| times.of(index, committed)),
            });
        }
    }

    /// Moves the window, and returns the figures without the names.
    fn progress(&mut self, now_s: f64) -> GroupProgress {
        if (self.marks.back()).is_none_or(|last| now_s - last.0 >= RATE_STEP_S) {
            self.marks.push_back((now_s, self.written, self.read));
        }
        while (self.marks.get(1)).is_some_and(|second| now_s - second.0 >= RATE_WINDOW_S) {
            self.marks.pop_front();
        }
        let (since_s, written, read) = self.marks[0];
        let seconds = (now_s - since_s).max(f64::MIN_POSITIVE);
        let mut progress = GroupProgress {
            write_rate: (self.written - written) / seconds,
            read_rate: (self.read - read) / seconds,
            is_lower_bound: self.has_unknown_end,
            ..GroupProgress::default()
        };
        for it in &self.partitions {
            progress.add(&GroupProgress {
                lag: (it.end - it.committed).max(0),
                lag_seconds: it.written.map_or(0.0, |it| now_s - it.at_s),
                is_lower_bound: it.written.is_some_and(|it| it.is_earlier),
                ..GroupProgress::default()
            });
        }
        progress
    }
}

pub(super) fn add_samples(samples: &mut MetricSamplesOfScrape, groups: &[GroupProgress]) {
    for it in groups {
        let id = MetricLabelValue::from(&it.group).shortened();
        let labels = [(&id).into(), (&it.topic).into()];
        samples.add(MetricSeries::GroupLagSeconds, &labels, it.lag_seconds);
        samples.add(
            MetricSeries::GroupLagIsLowerBound,
            &labels,
            it.is_lower_bound,
        );
        samples.add(MetricSeries::GroupWriteRate, &labels, it.write_rate);
        samples.add(MetricSeries::GroupReadRate, &labels, it.read_rate);
        if let Some(seconds) = it.catch_up_seconds() {
            samples.add(MetricSeries::GroupCatchUpSeconds, &labels, seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::ids::PartitionIndex;

    use super::*;

    /// Runs a round every 5 s, with the commit and the high watermark that `at` returns for its time.
    fn progress_after(seconds: i32, at: impl Fn(i64) -> (i64, i64)) -> GroupProgress {
        let (mut tracker, mut last) = (ProgressTracker::default(), Vec::new());
        for now_s in (0..=seconds).step_by(5) {
            let (committed, end) = at(now_s.into());
            let group = GroupMemberCountAndOffsets {
                id: "g".into(),
                members: 1,
                topics: vec![GroupTopicCommittedOffsets {
                    topic: "t".into(),
                    offsets: vec![(PartitionIndex(0), Offset(committed))],
                }],
            };
            let topics = TopicEnds::from([("t", (Uuid::ZERO, vec![Some(Offset(end))]))]);
            last = tracker.on_round(now_s.into(), [(&group, false)].into_iter(), &topics);
        }
        last.pop().unwrap()
    }

    #[test]
    fn a_stuck_group_ages_although_its_topic_is_idle() {
        let stuck = progress_after(86_400, |s| (s.min(99) * 10, s.min(5000) * 10));
        assert_eq!((stuck.lag, stuck.is_lower_bound), (49_010, false));
        assert_eq!(stuck.lag_seconds.round(), 86_301.0);
        assert_eq!((stuck.read_rate, stuck.catch_up_seconds()), (0.0, None));
    }

    #[test]
    fn a_faster_reader_catches_up() {
        let reader = progress_after(300, |s| ((s - 200).max(0) * 20, s * 10));
        assert_eq!((reader.write_rate, reader.read_rate), (10.0, 20.0));
        assert_eq!((reader.lag, reader.lag_seconds.round()), (1000, 100.0));
        assert_eq!(reader.catch_up_seconds(), Some(100.0));
    }

    #[test]
    fn late_high_watermarks_hide_no_reading() {
        let reader = progress_after(300, |s| (s * 10, (s - 5).max(0) * 10));
        assert_eq!((reader.lag, reader.read_rate), (0, 10.0));
    }

    #[test]
    fn a_group_that_is_one_commit_behind_keeps_up() {
        let reader = progress_after(300, |s| ((s - 5).max(0) * 10, s * 10));
        assert_eq!((reader.lag, reader.catch_up_seconds()), (50, Some(0.0)));
    }

    #[test]
    fn a_reset_forward_and_back_is_no_reading() {
        let reset = progress_after(130, |s| (if s == 110 { 1100 } else { 0 }, s * 10));
        assert_eq!((reset.read_rate, reset.write_rate), (0.0, 10.0));
    }

    #[test]
    fn older_records_give_a_lower_bound() {
        let late = progress_after(20, |_| (0, 1000));
        assert_eq!((late.lag_seconds, late.is_lower_bound), (20.0, true));
    }

    #[test]
    fn a_commit_beyond_the_end_is_no_lag_and_no_reading() {
        let reset = progress_after(20, |s| (if s < 10 { 1000 } else { i64::MAX }, 1000));
        assert_eq!(
            (reset.lag, reset.lag_seconds, reset.read_rate),
            (0, 0.0, 0.0)
        );
    }
}
