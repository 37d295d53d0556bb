//! Decides how far a leader raises its log start, and which remote segments it deletes.
//!
//! Missing metadata is never a reason for either. Kafka raises the log start to the first segment that it knows, and
//! deletes those of epochs before its own; after the loss of the metadata topic or of a disk that is all of them.

use std::sync::Arc;

use protocol::ids::{LeaderEpoch, Offset, TimestampMs};

use crate::event::State;
use crate::history::History;
use crate::index::{Index, Span};
use crate::segment::Segment;

/// `retention.ms` and `retention.bytes`, which cover both tiers. `None` is unlimited.
#[derive(Debug, Clone, Copy, Default)]
pub struct Retention {
    /// The age of a segment's newest record.
    pub ms: Option<i64>,
    /// The size of the log.
    pub bytes: Option<u64>,
}

/// What the decision needs of the leader's log.
#[derive(Debug, Clone)]
pub struct LeaderLog {
    /// The epoch in which the replica leads.
    pub epoch: LeaderEpoch,
    /// The epochs of its records.
    pub history: History,
    /// The first offset that may be read.
    pub log_start: Offset,
    /// The first offset on its disk.
    pub local_start: Offset,
    /// The log start is not raised above it.
    pub high_watermark: Offset,
    /// The size of the local segments that are not copied.
    pub untiered_bytes: u64,
    /// Whether the leader has recorded the segments that only the store had. Until then a gap may be lost metadata.
    pub is_compared: bool,
}

/// The leader raises its log start, and then deletes the segments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// At least the present log start.
    pub log_start: Offset,
    /// Oldest first.
    pub segments: Vec<Arc<Segment>>,
}

impl Expiry {
    /// Decides for a partition whose index is loaded.
    pub fn decide(
        index: &Index,
        log: &LeaderLog,
        retention: Retention,
        now: TimestampMs,
    ) -> Expiry {
        let start = match log.is_compared {
            true => start_after_deletions(index, log),
            false => log.log_start,
        };
        let log_start = start_after_retention(index, log, start, retention, now);
        let is_due = |(segment, state): &(&Arc<Segment>, State)| {
            if segment.last_epoch() > log.epoch {
                // This replica no longer leads.
                return false;
            }
            if *state == State::DeleteStarted || segment.end <= log_start {
                return true;
            }
            match (log.history.common_end(segment), state) {
                (None, _) => retention.is_too_old(segment, now),
                // A former leader may still finish this copy, and replicas would then rely on it. So it stays
                // until other segments have its records.
                (Some(end), State::CopyStarted) if end == segment.end => {
                    index.tiered_end(&log.history, segment.start.max(log_start)) >= segment.end
                }
                (Some(_), _) => false,
            }
        };
        let segments = index
            .segments()
            .filter(is_due)
            .map(|it| it.0.clone())
            .collect();
        let expiry = Expiry {
            log_start,
            segments,
        };
        expiry.assert_valid(index, log);
        expiry
    }

    /// A deletion cannot be undone, so no readable segment with records of the log may be among them.
    fn assert_valid(&self, index: &Index, log: &LeaderLog) {
        let (before, start) = (log.log_start, self.log_start);
        assert!(
            start == before || before < start && start <= log.high_watermark,
            "expected a log start from {before} up to the high watermark {}, found {start}",
            log.high_watermark
        );
        for segment in self.segments.iter().filter(|it| it.end > start) {
            assert!(
                index.state(segment.id.uuid) != Some(State::CopyFinished)
                    || log.history.common_end(segment).is_none(),
                "the log starts at {start} and needs {segment:?}, which would be deleted"
            );
        }
    }
}

impl Retention {
    fn is_too_old(self, segment: &Segment, now: TimestampMs) -> bool {
        let has_timestamps = segment.max_timestamp.0 >= 0;
        let newest = if has_timestamps {
            segment.max_timestamp
        } else {
            segment.event_time
        };
        self.ms
            .is_some_and(|ms| now.0.saturating_sub(newest.0) > ms)
    }
}

/// Skips the offsets that a former leader has deleted before this replica stored the new log start.
fn start_after_deletions(index: &Index, log: &LeaderLog) -> Offset {
    let limit = index
        .deleted_end(&log.history)
        .min(log.local_start)
        .min(log.high_watermark);
    let (mut start, mut next) = (log.log_start, log.log_start);
    let mut spans = index.chain(&log.history, next);
    while next < limit {
        let span = spans
            .next()
            .map_or(limit..limit, |it| it.start.min(limit)..it.end);
        if span.start > next {
            start = span.start;
        }
        next = span.end;
    }
    start
}

fn start_after_retention(
    index: &Index,
    log: &LeaderLog,
    mut start: Offset,
    retention: Retention,
    now: TimestampMs,
) -> Offset {
    let (from, tiered_end) = (start, index.tiered_end(&log.history, log.local_start));
    let tiered = || {
        index
            .chain(&log.history, from)
            .take_while(|it| it.start < tiered_end)
            .map(|it| Span {
                end: it.end.min(tiered_end),
                ..it
            })
    };
    let mut excess = retention.bytes.map_or(0, |limit| {
        let remote: u64 = tiered().map(|it| bytes_of(&it)).sum();
        (remote + log.untiered_bytes).saturating_sub(limit)
    });
    for span in tiered() {
        let is_excess = excess > 0 && bytes_of(&span) <= excess;
        if span.end > log.high_watermark || !(is_excess || retention.is_too_old(&span.segment, now))
        {
            break;
        }
        excess = excess.saturating_sub(bytes_of(&span));
        start = span.end;
    }
    start
}

/// The span's share of its segment, so that overlapping segments do not shorten the log.
fn bytes_of(span: &Span) -> u64 {
    let segment = &span.segment;
    let share = i128::from(segment.size) * i128::from(span.end - span.start);
    (share / i128::from(segment.end - segment.start)) as u64
}
