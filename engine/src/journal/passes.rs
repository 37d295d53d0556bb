//! The work behind a journal's writes. A pass visits all attached segments on helper threads, and writes or syncs them.
//! When it has ended, the records from before its start are no longer needed for that durability.
//!
//! A pass is spread over a time or over a part of the journal, whichever is over first, and the next one follows at once.
//! So the disk has the same work at all times, and no write waits for a pass.

use super::Durability;
use super::attachment::Attachment;
use super::writer::Journal;
use crate::disk;
use crate::disk::reserves::essential;
use ring::event::first_of;
use ring::{DiskCallKind, timer};
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The number of syncs at a time, for a pass that has fallen behind.
const SYNC_THREADS_MAX: usize = 8;
const SYNCS_PER_THREAD_MIN: usize = 16;

/// How long a pass may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub(crate) time: Duration,
    /// The growth of the journal.
    pub(crate) bytes: u64,
}

impl Pace {
    /// The least number of steps of a pass that takes all its time. Each step wakes a thread.
    const STEPS: u32 = 16;

    /// The share of its segments that a pass is to have visited after `time`, in which the journal has grown by `bytes`.
    fn share(self, time: Duration, bytes: u64, has_grown_in_step: bool) -> f64 {
        let share = (time.div_duration_f64(self.time)).max(bytes as f64 / self.bytes as f64);
        // When the writes pause, nothing is gained by waiting.
        match !has_grown_in_step && share * f64::from(Self::STEPS) >= 1.0 {
            true => 1.0,
            false => share.min(1.0),
        }
    }
}

impl Journal {
    /// Runs passes until one fails.
    pub(super) async fn run_passes(&self, durability: Durability) -> io::Error {
        // The journal holds the records of two passes.
        let bytes = self.limits.ring_bytes * 3 / 8;
        let (pace, reached) = match durability {
            Durability::Written => {
                let bytes = bytes.min(ring::buffer::pool().limit_bytes() as u64 / 8);
                let time = Duration::from_millis(900);
                (Pace { time, bytes }, &self.written)
            }
            Durability::Synced => {
                let time = Duration::from_secs(30);
                (Pace { time, bytes }, &self.checkpoint)
            }
        };
        loop {
            while reached.get() == self.position.get() {
                self.progress.wait().await;
            }
            if let Err(error) = self.pass(durability, pace).await {
                return error;
            }
        }
    }

    pub(crate) async fn pass(&self, durability: Durability, pace: Pace) -> io::Result<()> {
        let (began, start) = (timer::now(), self.position.get());
        // A pass must not keep deleted segments open.
        let all = Vec::from_iter(self.attachments.borrow().iter().map(Arc::downgrade));
        let (mut visited, mut seen) = (0, start);
        while visited < all.len() {
            first_of(timer::sleep(pace.time / Pace::STEPS), self.progress.wait()).await;
            let position = self.position.get();
            let has_grown = std::mem::replace(&mut seen, position) != position;
            let share = pace.share(timer::read_clock() - began, position - start, has_grown);
            let due = (all.len() as f64 * share) as usize;
            self.store(&all[visited..due], durability).await?;
            visited = due;
        }
        self.written.update(|it| it.max(start));
        if durability == self.durability {
            self.checkpoint.set(start);
        }
        match durability {
            Durability::Written => self.note_position().await,
            Durability::Synced => Ok(()),
        }
    }

    /// One marker is enough for a replay to notice a journal that ends too early. The markers take turns, so that a deleted
    /// one makes a pass fail.
    async fn note_position(&self) -> io::Result<()> {
        let turn = self.notes.replace(self.notes.get().wrapping_add(1));
        let next = {
            let all = self.attachments.borrow();
            let (before, after) = all.split_at(turn.checked_rem(all.len()).unwrap_or(0));
            let mut in_turn = after.iter().chain(before);
            in_turn.find(|it| !it.is_closed()).cloned()
        };
        let (Some(next), position) = (next, self.position.get()) else {
            return Ok(());
        };
        let note = move || essential(|| next.note_position(position));
        disk::offload(self.disk(), DiskCallKind::Write, note).await
    }

    async fn store(&self, some: &[Weak<Attachment>], durability: Durability) -> io::Result<()> {
        let some = some.iter().filter_map(Weak::upgrade);
        let due = Vec::from_iter(some.filter(|it| !it.pending().is_stored(durability)));
        if due.is_empty() {
            return Ok(());
        }
        let on = self.disk();
        let (kind, per_thread, _pending) = match durability {
            Durability::Written => (
                DiskCallKind::Write,
                due.len(),
                Some(on.begin_write(timer::now())),
            ),
            Durability::Synced => {
                let per_thread = due.len().div_ceil(SYNC_THREADS_MAX);
                (
                    DiskCallKind::Sync,
                    per_thread.max(SYNCS_PER_THREAD_MIN),
                    None,
                )
            }
        };
        let calls = due.chunks(per_thread).map(<[_]>::to_vec).map(|part| {
            disk::offload(on, kind, move || {
                part.iter().try_for_each(|it| it.store(durability))
            })
        });
        for call in Vec::from_iter(calls) {
            call.await?;
        }
        Ok(())
    }

    /// Detaches and forgets the segments that take no more entries.
    pub(crate) async fn detach_closed(&self) -> io::Result<()> {
        let closed = Vec::from_iter(
            self.attachments
                .borrow()
                .iter()
                .filter(|it| it.is_closed())
                .cloned(),
        );
        if closed.is_empty() {
            return Ok(());
        }
        let detach = move || Vec::from_iter(closed.iter().map(|it| it.detach_durably()));
        let results = disk::offload(self.disk(), DiskCallKind::Sync, detach).await;
        self.attachments.borrow_mut().retain(|it| !it.is_detached());
        results.into_iter().collect()
    }

    /// Completes all its segments, and removes its file. May be repeated after an error.
    pub(crate) async fn remove(self: &Rc<Self>) -> io::Result<()> {
        self.is_closed.set(true);
        // The logs of those entries get the error.
        let _ = self.clone().last_write().await;
        self.attachments.borrow().iter().for_each(|it| it.close());
        self.detach_closed().await?;
        let (health, id) = (self.health.clone(), self.id);
        let remove = move || essential(|| health.journals.remove(id));
        disk::offload(self.disk(), DiskCallKind::Sync, remove).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACE: Pace = Pace {
        time: Duration::from_millis(800),
        bytes: 1000,
    };

    #[test]
    fn a_pass_is_spread_over_its_time_or_its_bytes() {
        let share = |ms, bytes| PACE.share(Duration::from_millis(ms), bytes, true);
        assert_eq!(
            [0, 200, 400, 900].map(|ms| share(ms, 0)),
            [0.0, 0.25, 0.5, 1.0]
        );
        assert_eq!(
            [10, 750, 2000].map(|bytes| share(200, bytes)),
            [0.25, 0.75, 1.0]
        );
    }

    #[test]
    fn a_pass_ends_after_a_step_without_writes() {
        let share = |ms| PACE.share(Duration::from_millis(ms), 0, false);
        assert_eq!([25, 50].map(share), [1.0 / 32.0, 1.0]);
    }
}
