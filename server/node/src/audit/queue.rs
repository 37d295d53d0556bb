//! Holds the events of the audit log until they are written. Adding never waits for the disk: beyond a limit events are
//! dropped, and a gap takes their place.
//!
//! Invariant: each event that is added before the queue is closed is either taken, or counted in a gap that is taken.

use std::mem;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use logging::rate_limit::LineLimit;

use super::event::{Activity, Event};
use crate::clock;

/// The memory of each share. The events of one call may exceed it.
const SHARE_BYTES_MAX: usize = 8 << 20;

/// Each kind of event has its own limit, so that a flood of logins displaces no change.
#[derive(Clone, Copy)]
pub(super) enum Share {
    Changes,
    /// What any client can cause: logins, producer ids, denials, and changes that have failed.
    Access,
    /// The lines of minutes.
    Traffic,
}

#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    events: Vec<Event>,
    /// The place of the gap in `events`.
    gap: Option<usize>,
    /// By share.
    queued_bytes: [usize; 3],
    /// Of the events that were taken, and are not written yet.
    taken_bytes: Option<[usize; 3]>,
    lost_events: u64,
    is_closed: bool,
}

impl Queue {
    pub fn add(&self, share: Share, events: Vec<Event>) {
        static LINES: LineLimit = LineLimit::few();
        let bytes: usize = events.iter().map(Event::memory_bytes).sum();
        let gaps = events.iter().filter(|it| it.activity == Activity::Gap);
        let lost_before: u64 = gaps.map(|it| it.count.unwrap_or(1)).sum();
        let (mut state, share) = (self.state(), share as usize);
        if state.is_closed {
            return;
        }
        state.lost_events += lost_before;
        let was_empty = state.events.is_empty();
        let taken_bytes = state.taken_bytes.map_or(0, |it| it[share]);
        let has_room = state.queued_bytes[share] + taken_bytes < SHARE_BYTES_MAX;
        match has_room {
            true => {
                state.queued_bytes[share] += bytes;
                state.events.extend(events);
            }
            false => state.add_to_gap(&events),
        }
        drop(state);
        if was_empty {
            self.changed.notify_all();
        }
        if !has_room && let Some(more) = LINES.due(()) {
            tracing::error!("the audit log has a gap, since its disk is too slow or full{more}");
        }
    }

    /// Waits for events. Their memory counts until [`Queue::on_written`].
    pub fn take(&self) -> Vec<Event> {
        let filled = (self.changed).wait_while(self.state(), |it| it.events.is_empty());
        let mut state = filled.expect("lock poisoned");
        state.taken_bytes = Some(mem::take(&mut state.queued_bytes));
        state.gap = None;
        mem::take(&mut state.events)
    }

    pub fn on_written(&self) {
        self.state().taken_bytes = None;
        self.changed.notify_all();
    }

    /// Waits for this time, or until the queue gets closed.
    pub fn pause(&self, time: Duration) {
        let state = self.state();
        let was_closed = state.is_closed;
        drop((self.changed).wait_timeout_while(state, time, |it| it.is_closed == was_closed));
    }

    /// Adds the last event. Returns whether all were written within the time.
    pub fn close(&self, last: Event, wait_max: Duration) -> bool {
        let mut state = self.state();
        state.is_closed = true;
        state.events.push(last);
        self.changed.notify_all();
        let is_busy = |it: &mut State| !it.events.is_empty() || it.taken_bytes.is_some();
        let waited = self.changed.wait_timeout_while(state, wait_max, is_busy);
        !waited.expect("lock poisoned").1.timed_out()
    }

    pub fn lost_events(&self) -> u64 {
        self.state().lost_events
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl State {
    fn add_to_gap(&mut self, dropped: &[Event]) {
        let at = *self.gap.get_or_insert_with(|| {
            let cause = "the disk of the audit log was too slow or full";
            self.events.push(Event::gap(cause, i64::MAX));
            self.events.len() - 1
        });
        let (gap, times) = (&mut self.events[at], dropped.iter().map(|it| it.time_ms));
        gap.time_ms = times.fold(gap.time_ms, i64::min);
        gap.end_ms = Some(clock::now_ms().0);
        *gap.count.get_or_insert(0) += dropped.len() as u64;
        self.lost_events += dropped.len() as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_logins_leaves_a_gap_and_displaces_no_change() {
        const LOGINS: usize = 100_000;
        let (queue, event) = (Queue::default(), |it| vec![Event::new(it, "")]);
        (0..LOGINS).for_each(|_| queue.add(Share::Access, event(Activity::Login)));
        queue.add(Share::Changes, event(Activity::Delete));
        let events = queue.take();
        let [logins @ .., gap, change] = &events[..] else {
            panic!("too few events")
        };
        assert_eq!(
            (gap.activity, change.activity),
            (Activity::Gap, Activity::Delete)
        );
        assert_eq!(gap.count, Some((LOGINS - logins.len()) as u64));
        assert_eq!(gap.count, Some(queue.lost_events()));

        // The memory is in use until the events are written.
        queue.add(Share::Access, event(Activity::Login));
        queue.on_written();
        queue.add(Share::Access, event(Activity::Login));
        let later = Vec::from_iter(queue.take().iter().map(|it| it.activity));
        assert_eq!(later, [Activity::Gap, Activity::Login]);
    }
}
