//! Keeps the remote segments of one partition, and finds those that hold a log's offsets.
//!
//! Replicas roll at different offsets, so segments overlap after a change of leader.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use protocol::ids::{BrokerId, LeaderEpoch, Offset, TimestampMs, Uuid};

use crate::event::{Event, State};
use crate::history::{History, ranges};
use crate::segment::Segment;

/// See `Index::last_deleted`.
const LAST_DELETED_MAX: usize = 64;

/// How long the requests of an unfinished copy may take effect after its deletion has begun.
const LATE_UPLOAD_MS: u64 = 5 * 60 * 1000;

/// The result of one partition's events.
#[derive(Debug, Clone, Default)]
pub struct Index {
    by_end: BTreeMap<(Offset, Uuid), (Arc<Segment>, State)>,
    ends: BTreeMap<Uuid, Offset>,
    /// For each epoch, the end of its last records in a segment that was readable and then deleted.
    deleted_ends: BTreeMap<LeaderEpoch, Offset>,
    /// Writes that have timed out may arrive late, and must not bring these segments back.
    last_deleted: VecDeque<Uuid>,
    /// When the deletion of each unfinished copy began.
    abandoned: BTreeMap<Uuid, TimestampMs>,
    bytes: u64,
    last_writer: Option<BrokerId>,
    is_marked: bool,
}

/// The offsets that a log reads from one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// A segment whose copy is finished.
    pub segment: Arc<Segment>,
    /// The first offset. If the previous span ends before it, the offsets between them are not in the store.
    pub start: Offset,
    /// Batches and abort markers from this offset on are not the log's: an unclean election has replaced them.
    pub end: Offset,
}

impl Span {
    /// Whether the segment's producer snapshot and epochs are those of the log at `end`.
    pub fn is_whole(&self) -> bool {
        self.end == self.segment.end
    }
}

impl Index {
    /// Returns false, and changes nothing, for an unknown segment or a step that its state does not allow.
    pub fn apply(&mut self, event: &Event) -> bool {
        match event {
            Event::Add(segment) => {
                if self.ends.contains_key(&segment.id.uuid)
                    || self.last_deleted.contains(&segment.id.uuid)
                {
                    return false;
                }
                self.ends.insert(segment.id.uuid, segment.end);
                let entry = (segment.clone(), State::CopyStarted);
                self.by_end.insert((segment.end, segment.id.uuid), entry);
                self.last_writer = Some(segment.broker);
                // The topic may have been restored under its old id.
                self.is_marked = false;
            }
            Event::Update {
                id,
                broker,
                custom,
                state,
                time,
            } => {
                if !self.state(id.uuid).is_some_and(|it| it.allows(*state)) {
                    return false;
                }
                if (self.state(id.uuid), *state) == (Some(State::CopyStarted), State::DeleteStarted)
                {
                    self.abandoned.insert(id.uuid, *time);
                }
                self.update(id.uuid, *state, custom);
                self.last_writer = Some(*broker);
            }
            Event::DeletePartition { .. } => self.is_marked = !self.is_empty(),
        }
        let (listed, known, bytes) = (self.by_end.len(), self.ends.len(), self.bytes);
        assert!(
            listed == known && (known > 0 || bytes == 0),
            "both maps and the size must be of the same segments, found {listed} and {known} segments with \
             {bytes} bytes after {event:?}"
        );
        true
    }

    pub(crate) fn update(&mut self, uuid: Uuid, state: State, custom: &Option<Vec<u8>>) {
        let key = (self.ends[&uuid], uuid);
        let (mut segment, before) = self
            .by_end
            .remove(&key)
            .expect("both maps have the same segments");
        let readable = |state| u64::from(segment.size) * u64::from(state == State::CopyFinished);
        self.bytes = self.bytes - readable(before) + readable(state);
        if (before, state) == (State::CopyFinished, State::DeleteStarted) {
            for (epoch, range) in ranges(&segment.epochs, segment.end) {
                let end = self.deleted_ends.entry(epoch).or_default();
                *end = range.end.max(*end);
            }
        }
        if state == State::DeleteFinished {
            self.ends.remove(&uuid);
            self.abandoned.remove(&uuid);
            self.last_deleted.truncate(LAST_DELETED_MAX - 1);
            self.last_deleted.push_front(uuid);
            if self.is_marked && self.is_empty() {
                // The topic may be restored from a copy of its objects.
                *self = Index::default();
            }
            return;
        }
        if custom.is_some() && segment.custom != *custom {
            Arc::make_mut(&mut segment).custom.clone_from(custom);
        }
        self.by_end.insert(key, (segment, state));
    }

    /// All segments that are not completely deleted, ordered by their ends.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = (&Arc<Segment>, State)> {
        self.by_end
            .values()
            .map(|(segment, state)| (segment, *state))
    }

    /// The state of a segment; `None` if it is unknown or completely deleted.
    pub fn state(&self, uuid: Uuid) -> Option<State> {
        Some(self.by_end[&(*self.ends.get(&uuid)?, uuid)].1)
    }

    /// Whether a complete segment with this id in the store could still be recorded as finished.
    pub fn may_record(&self, uuid: Uuid) -> bool {
        self.state(uuid).is_none_or(|it| it == State::CopyStarted)
            && !self.last_deleted.contains(&uuid)
    }

    /// Whether an object of this segment may still appear. Its deletion is then repeated instead of finished.
    pub fn may_get_objects(&self, uuid: Uuid, now: TimestampMs) -> bool {
        self.abandoned
            .get(&uuid)
            .is_some_and(|it| now.0.abs_diff(it.0) < LATE_UPLOAD_MS)
    }

    /// The number of [`Index::segments`].
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no [`Index::segments`].
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The size of all readable segments.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The broker that changed a segment last.
    pub fn last_writer(&self) -> Option<BrokerId> {
        self.last_writer
    }

    /// Whether a broker has recorded the deletion of the topic.
    pub fn is_marked(&self) -> bool {
        self.is_marked
    }

    /// The readable offsets of a log from `from` on, in order. See [`Span::start`] for gaps.
    pub fn chain(&self, history: &History, from: Offset) -> impl Iterator<Item = Span> {
        let mut next = from;
        std::iter::from_fn(move || {
            let span = self.first_span(history, next)?;
            assert!(
                next <= span.start && span.start < span.end,
                "expected offsets from {next} on, found {span:?}"
            );
            next = span.end;
            Some(span)
        })
    }

    fn first_span(&self, history: &History, from: Offset) -> Option<Span> {
        let mut after_gap: Option<Span> = None;
        for segment in self.finished_after(from) {
            let Some(end) = history
                .common_end(segment)
                .filter(|end| *end > from.max(segment.start))
            else {
                continue;
            };
            let start = segment.start.max(from);
            if after_gap.as_ref().is_none_or(|best| start < best.start) {
                let span = Span {
                    segment: segment.clone(),
                    start,
                    end,
                };
                if start == from {
                    return Some(span);
                }
                after_gap = Some(span);
            }
        }
        after_gap
    }

    /// The readable segments that end above `offset`, of whichever history, ordered by their ends.
    pub fn finished_after(&self, offset: Offset) -> impl Iterator<Item = &Arc<Segment>> {
        let later = self.by_end.range((offset, Uuid::ZERO)..).map(|it| it.1);
        later
            .filter(move |it| it.1 == State::CopyFinished && it.0.end > offset)
            .map(|it| &it.0)
    }

    /// The first readable segment that has `offset` in `epoch`. A follower can begin at its end if the leader's log
    /// has the segment's last epoch up to there.
    pub fn find(&self, epoch: LeaderEpoch, offset: Offset) -> Option<&Arc<Segment>> {
        self.finished_after(offset).find(|segment| {
            ranges(&segment.epochs, segment.end).any(|it| it.0 == epoch && it.1.contains(&offset))
        })
    }

    /// The offset up to which the store has all records of the log from `from` on; `from` if it lacks that one.
    /// It is the end of a whole segment, since new replicas begin at one.
    pub fn tiered_end(&self, history: &History, from: Offset) -> Offset {
        self.confirmed_end(history, from, |_| true)
    }

    /// Like [`Index::tiered_end`], but only up to the first segment that is not confirmed.
    pub fn confirmed_end(
        &self,
        history: &History,
        from: Offset,
        is_confirmed: impl Fn(&Arc<Segment>) -> bool,
    ) -> Offset {
        let (mut next, mut end) = (from, from);
        for span in self.chain(history, from) {
            if span.start > next || !is_confirmed(&span.segment) {
                break;
            }
            next = span.end;
            if span.is_whole() {
                end = span.end;
            }
        }
        end
    }

    /// The end of the log's last records that a leader has deleted from the store.
    pub fn deleted_end(&self, history: &History) -> Offset {
        let in_log =
            |(epoch, end): (&LeaderEpoch, &Offset)| Some(history.range_of(*epoch)?.end.min(*end));
        self.deleted_ends
            .iter()
            .rev()
            .find_map(in_log)
            .unwrap_or_default()
    }
}
