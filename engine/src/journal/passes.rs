//! The work behind a journal's writes. A *pass* visits all attached segments. Blocking.
//!
//! Every journal has passes that write the pending batches to their segments. A synced journal also has passes that sync the
//! segments. When a pass has made the segments as durable as the journal, the space of the records from before its start is free.
//!
//! While writes go on, a pass proceeds slowly: it ends after a set time or a set growth of the journal, and the next one
//! follows at once. So the disk's work is even, and no write waits for a pass.

use super::attachment::Attachment;
use super::queue::Journal;
use super::{Durability, Limits};
use crate::disk;
use crate::disk::reserves::essential;
use ring::DiskCallKind;
use std::io;
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, Instant};

const SYNCS_PER_THREAD_MIN: usize = 16;
const WRITES_PER_THREAD_MIN: usize = 128;
/// A pass makes its next step when the journal has grown by at least this much.
const STEP_BYTES_MIN: u64 = 1 << 20;
/// The mean that a pass is to write to a segment. More would gain little, and fill the journal and the memory.
const PIECE_BYTES_MAX: u64 = 4 << 20;
/// With a lower mean, a journal would cost busy logs more than it saves.
const PIECE_BYTES_MIN: u64 = 1 << 20;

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

    /// The journal holds the records of two passes.
    pub(super) fn of_syncs(limits: Limits) -> Self {
        let (time, bytes) = (Duration::from_secs(30), limits.ring_bytes * 3 / 8);
        Self { time, bytes }
    }

    /// Pending bytes stay far below the `memory_bytes` for requests too.
    pub(super) fn of_writes(limits: Limits, memory_bytes: u64) -> Self {
        let bytes = Self::of_syncs(limits).bytes.min(memory_bytes / 8);
        let time = Duration::from_millis(900);
        Self { time, bytes }
    }

    /// The number of busy logs that a journal takes.
    pub(super) fn busy_logs_max(limits: Limits) -> usize {
        (Self::of_syncs(limits).bytes / PIECE_BYTES_MIN) as usize
    }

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
    /// Runs a pass if there are records that the last one did not cover, or if some are written within `wait`.
    pub(crate) fn pass_if_grown(
        &self,
        durability: Durability,
        mut pace: Pace,
        wait: Duration,
    ) -> io::Result<()> {
        let reached = self.positions(|it| it.reached_by(durability));
        let Some(start) = self
            .wait_for_end(durability, reached + 1, wait)
            .filter(|it| *it > reached)
        else {
            return Ok(());
        };
        // A pass must not keep deleted segments open.
        let all = Vec::from_iter(self.attachments().iter().map(Arc::downgrade));
        let (began, mut visited, mut seen) = (Instant::now(), 0, start);
        let count = all.len().max(1) as u64;
        if durability == Durability::Written {
            pace.bytes = pace.bytes.min(count * PIECE_BYTES_MAX);
        }
        let step_bytes = STEP_BYTES_MIN.max(pace.bytes.div_ceil(count));
        while visited < all.len() {
            let Some(end) =
                self.wait_for_end(durability, seen + step_bytes, pace.time / Pace::STEPS)
            else {
                return Ok(());
            };
            let has_grown = std::mem::replace(&mut seen, end) != end;
            let due =
                (all.len() as f64 * pace.share(began.elapsed(), end - start, has_grown)) as usize;
            self.store(&all[visited..due], durability)?;
            visited = due;
        }
        self.positions(|it| {
            it.on_written(start);
            if durability == self.durability() {
                it.on_checkpoint(start);
            }
        });
        Ok(())
    }

    /// One marker is enough for a replay to notice a journal that ends too early. The markers take turns, so that a deleted
    /// one is found.
    pub(crate) fn note_position(&self, turn: usize) -> io::Result<()> {
        let next = {
            let all = self.attachments();
            let (before, after) = all.split_at(turn.checked_rem(all.len()).unwrap_or(0));
            let mut in_turn = after.iter().chain(before);
            in_turn.find(|it| !it.is_closed()).cloned()
        };
        let end = self.positions(|it| it.end());
        next.map_or(Ok(()), |it| essential(|| it.note_position(end)))
    }

    /// Detaches and forgets the segments that take no more entries.
    pub(crate) fn detach_closed(&self) -> io::Result<()> {
        let mut closed = self.attachments().clone();
        closed.retain(|it| it.is_closed());
        let detached = self.on_threads(&closed, self.durability(), |it, _| it.detach());
        // Dropping one may close a file, which must not happen under the lock that shards take.
        let _forgotten = Vec::from_iter(self.attachments().extract_if(.., |it| it.is_detached()));
        detached
    }

    /// Completes all its segments, and removes its file. No entry may be on its way. May be repeated after an error.
    pub(crate) fn remove(&self) -> io::Result<()> {
        self.close();
        assert!(
            !self.positions(|it| it.has_reserved()),
            "entries are on their way to {}",
            self.id
        );
        self.attachments().iter().for_each(|it| it.close());
        self.detach_closed()?;
        essential(|| {
            // A marker that a power loss brought back without its journal would look like a loss.
            disk::sync_file_system(&disk::open_to_read(self.health.journals.directory())?)?;
            self.health.journals.remove(self.id)
        })
    }

    fn store(&self, some: &[Weak<Attachment>], durability: Durability) -> io::Result<()> {
        let some = some.iter().filter_map(Weak::upgrade);
        let due = Vec::from_iter(some.filter(|it| !it.pending().is_stored(durability)));
        let is_write = durability == Durability::Written && !due.is_empty();
        let _pending = is_write.then(|| self.disk.begin_write(Instant::now()));
        self.on_threads(&due, durability, Attachment::store)
    }

    /// Makes a call that writes or syncs for each of them, also after an error.
    fn on_threads(
        &self,
        all: &[Arc<Attachment>],
        durability: Durability,
        call: fn(&Attachment, Durability) -> io::Result<()>,
    ) -> io::Result<()> {
        let (kind, per_thread_min) = match durability {
            // Direct writes wait for the device.
            _ if all.iter().any(|it| it.allows_direct()) => (DiskCallKind::Sync, 1),
            Durability::Written => (DiskCallKind::Write, WRITES_PER_THREAD_MIN),
            Durability::Synced => (DiskCallKind::Sync, SYNCS_PER_THREAD_MIN),
        };
        let call_each = move |part: &[Arc<Attachment>]| {
            part.iter()
                .map(|it| call(it, durability))
                .fold(Ok(()), Result::and)
        };
        // Several threads are for a pass that has fallen behind. Requests wait for other calls of the same pools.
        static THREADS_MAX: LazyLock<usize> = LazyLock::new(|| (ring::cores() / 2).max(8));
        let mut parts = all.chunks(all.len().div_ceil(*THREADS_MAX).max(per_thread_min));
        let own = parts.next().unwrap_or_default();
        let start = |part: Vec<_>| disk::offload(self.disk, kind, move || call_each(&part));
        let others = Vec::from_iter(parts.map(<[_]>::to_vec).map(start));
        let result = call_each(own);
        others
            .into_iter()
            .map(ring::block_on)
            .fold(result, Result::and)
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
