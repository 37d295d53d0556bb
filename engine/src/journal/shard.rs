//! The journals of one shard: which writes use one, when it is created, and when it is removed.
//!
//! A journal writes each batch a second time. That pays only while many small writes go to different logs.

use super::writer::{BATCHES_BYTES_MAX, Journal};
use super::{Durability, Limits};
use crate::directory::health::LogDirectoryHealth;
use crate::disk;
use crate::log::Log;
use protocol::ids::TimestampMs;
use ring::buffer::pool;
use ring::event::{First, LocalNotify, first_of};
use ring::{DiskCallKind, MountedFileSystem, timer};
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Context;
use std::time::Duration;

const WINDOW_MS: i64 = 1000;
/// A write after such a pause goes to its segment, where tools see it at once.
const PAUSE_MS: i64 = 100;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A journal without entries for this time is removed.
const UNUSED_MAX: Duration = Duration::from_secs(300);
/// After a failure there is no new journal for this time.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const OVERFLOW_LINE_INTERVAL: Duration = Duration::from_secs(60);

/// Owned by the task that writes a shard's logs. In each turn it calls [`Journals::complete`] before it polls their
/// writes, and [`Journals::submit`] after it has started them.
#[derive(Default)]
pub struct Journals {
    slots: RefCell<Vec<Rc<Slot>>>,
}

/// The place for the journal of one log directory and durability.
struct Slot {
    health: Arc<LogDirectoryHealth>,
    disk: MountedFileSystem,
    durability: Durability,
    load: RefCell<Load>,
    journal: RefCell<Option<Rc<Journal>>>,
    /// Since the metrics were last updated.
    new_overflows: Cell<u64>,
    /// What it has added to the directory's size, used bytes and pending bytes.
    reported: Cell<[u64; 3]>,
    has_task: Cell<bool>,
    is_stopping: Cell<bool>,
    /// Notified when one of the last two has changed.
    changed: LocalNotify,
}

/// Counts the small writes that go to another log than the one before. Pure.
#[derive(Debug, Default)]
struct Load {
    last_log: usize,
    last_ms: i64,
    window_start_ms: i64,
    /// In the window before, and in the current one.
    writes: [u32; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Low,
    /// An existing journal is used.
    High,
    /// A journal is created.
    Lasting,
}

impl Journals {
    /// The journal for the log's queued appends, if they are to use one.
    pub(crate) fn choose(&self, log: &mut Log, now: TimestampMs) -> Option<Rc<Journal>> {
        // A partition that is a link to another disk fills up and stalls by itself.
        if log.journaling.attachment().is_none() && log.health.journals.disk()? != log.disk() {
            return None;
        }
        // A sync costs much more than a write, and a rotating disk makes fewer than 100 in a second.
        let (durability, mean_bytes_max, writes_min) = match log.config.flush_records {
            ..=1 => (Durability::Synced, 32 << 10, 25),
            _ => (Durability::Written, 8 << 10, 500),
        };
        // The mean decides, because a write to the segment has to write the pending bytes first.
        let bytes = log.queue.bytes();
        if log.journaling.mean_with(bytes) > mean_bytes_max || bytes > BATCHES_BYTES_MAX {
            return None;
        }
        let slot = self.slot(log, durability);
        let address = std::ptr::from_ref(log).addr();
        let is_lasting = match slot.load.borrow_mut().add(address, now, writes_min) {
            Level::Low => return None,
            // The load has lasted on the shard that the log comes from.
            Level::High => log.journaling.attachment().is_some(),
            Level::Lasting => true,
        };
        if is_lasting && !log.is_offline() && !slot.has_task.replace(true) {
            ring::spawn(slot.clone().run());
        }
        let journal = (slot.journal.borrow().clone()).filter(|it| !it.is_closed.get())?;
        // Pending bytes count as memory for requests.
        let pool = pool();
        let fits = journal.has_room(bytes) && pool.in_use_bytes() < pool.limit_bytes() / 2;
        slot.new_overflows.update(|it| it + u64::from(!fits));
        fits.then_some(journal)
    }

    /// Takes the results of the records that were written. `on_sync` gets the duration of each synced write.
    pub fn complete(&self, context: &mut Context<'_>, on_sync: fn(Duration)) {
        self.for_each(|it| it.complete(context, on_sync));
    }

    /// Whether [`Journals::submit`] has work.
    pub fn can_submit(&self) -> bool {
        let mut can = false;
        self.for_each(|it| can |= it.can_submit());
        can
    }

    /// Writes the entries that were added, at the end of this turn.
    pub fn submit(&self) {
        self.for_each(Journal::submit);
    }

    /// Removes the journals when the node stops. One whose segments cannot be completed stays for the next start.
    pub async fn stop(&self) {
        let slots = self.slots.borrow().clone();
        for slot in slots {
            slot.is_stopping.set(true);
            slot.changed.notify();
            while slot.has_task.get() {
                slot.changed.wait().await;
            }
        }
    }

    fn for_each(&self, mut call: impl FnMut(&Journal)) {
        for slot in self.slots.borrow().iter() {
            slot.journal.borrow().as_deref().map(&mut call);
        }
    }

    fn slot(&self, log: &Log, durability: Durability) -> Rc<Slot> {
        let mut slots = self.slots.borrow_mut();
        let is_it =
            |it: &&Rc<Slot>| Arc::ptr_eq(&it.health, &log.health) && it.durability == durability;
        if let Some(slot) = slots.iter().find(is_it) {
            return slot.clone();
        }
        let slot = Rc::new(Slot {
            health: log.health.clone(),
            disk: log.disk(),
            durability,
            load: RefCell::default(),
            journal: RefCell::default(),
            new_overflows: Cell::default(),
            reported: Cell::default(),
            has_task: Cell::default(),
            is_stopping: Cell::default(),
            changed: LocalNotify::new(),
        });
        slots.push(slot.clone());
        slot
    }
}

impl Slot {
    /// The life of one journal.
    async fn run(self: Rc<Self>) {
        let used = self.create_and_use().await;
        if let Err(error) = &used {
            tracing::warn!(
                directory = %self.health.journals.directory().display(), %error,
                "cannot use a journal, so small batches take more time; trying again in a minute"
            );
        }
        let journal = self.journal.borrow().clone();
        if let Some(journal) = journal {
            self.remove(&journal).await;
            self.journal.take();
            self.report();
        }
        if used.is_err() {
            first_of(timer::sleep(RETRY_DELAY), self.stopping()).await;
        }
        self.has_task.set(false);
        self.changed.notify();
    }

    /// Ends when the journal is no longer needed.
    async fn create_and_use(&self) -> io::Result<()> {
        let (health, durability) = (self.health.clone(), self.durability);
        let limits = Limits::of(durability);
        let create = move || health.journals.create(durability, limits);
        let created = disk::offload(self.disk, DiskCallKind::Sync, create).await?;
        let file = self.health.journals.path(created.id);
        tracing::info!(file = %file.display(), ?durability, "created a journal");
        let journal = Rc::new(Journal::new(
            created,
            durability,
            limits,
            self.health.clone(),
        ));
        self.journal.replace(Some(journal.clone()));
        let syncs = async {
            match durability {
                Durability::Written => std::future::pending().await,
                Durability::Synced => journal.run_passes(durability).await,
            }
        };
        let passes = first_of(journal.run_passes(Durability::Written), syncs);
        match first_of(passes, first_of(self.watch(&journal), self.stopping())).await {
            First::A(First::A(error) | First::B(error)) => Err(error),
            First::B(First::A(watched)) => watched,
            First::B(First::B(())) => Ok(()),
        }
    }

    async fn watch(&self, journal: &Journal) -> io::Result<()> {
        let (mut used_at, mut next_line) = (timer::now(), timer::now());
        let mut first_inode = None;
        while timer::now() - used_at < UNUSED_MAX {
            if journal.is_closed.get() || self.health.failure().is_some() {
                return Err(io::Error::other("a write has failed"));
            }
            if journal.new_entries.get() > 0 {
                used_at = timer::now();
            }
            if self.new_overflows.get() > 0 && timer::now() >= next_line {
                next_line = timer::now() + OVERFLOW_LINE_INTERVAL;
                tracing::info!(
                    file = %self.health.journals.path(journal.id).display(),
                    "a journal or the memory for requests is full, so some small batches are written one by one"
                );
            }
            self.report();
            let (health, id, limits) = (self.health.clone(), journal.id, journal.limits);
            let check = move || health.journals.check(id, limits);
            let inode = disk::offload(self.disk, DiskCallKind::Read, check).await?;
            if *first_inode.get_or_insert(inode) != inode {
                return Err(io::Error::other("its file was replaced"));
            }
            journal.detach_closed().await?;
            timer::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits while the disk lacks space for the pending bytes.
    async fn remove(&self, journal: &Rc<Journal>) {
        let file = self.health.journals.path(journal.id);
        let (file, mut next_line) = (file.display(), timer::now());
        while let Err(error) = journal.remove().await {
            if self.is_stopping.get() || self.health.failure().is_some() {
                journal
                    .attachments
                    .take()
                    .iter()
                    .for_each(|it| it.free_if_offline());
                return tracing::error!(%file, %error, "a journal stays, and the next start replays it");
            }
            if timer::now() >= next_line {
                next_line = timer::now() + RETRY_DELAY;
                tracing::warn!(%file, %error, "acknowledged records stay in a journal until their segments can be written");
            }
            timer::sleep(CHECK_INTERVAL).await;
        }
        tracing::info!(%file, "removed a journal");
    }

    async fn stopping(&self) {
        while !self.is_stopping.get() {
            self.changed.wait().await;
        }
    }

    /// Updates the metrics of the directory.
    fn report(&self) {
        let (totals, mut own) = (&self.health.journals, [0; 3]);
        if let Some(journal) = &*self.journal.borrow() {
            let since = |start: &Cell<u64>| journal.position.get() - start.get();
            own = [
                journal.limits.file_bytes(),
                since(&journal.checkpoint),
                since(&journal.written),
            ];
            totals
                .entries
                .fetch_add(journal.new_entries.take(), Relaxed);
        }
        totals
            .overflows
            .fetch_add(self.new_overflows.take(), Relaxed);
        let gauges = [
            &totals.size_bytes,
            &totals.used_bytes,
            &totals.pending_bytes,
        ];
        for ((gauge, now), before) in gauges.iter().zip(own).zip(self.reported.replace(own)) {
            gauge.fetch_add(now.wrapping_sub(before), Relaxed);
        }
    }
}

impl Load {
    /// Counts a write to the log at this address. The load is high from `writes_min` in a window on.
    fn add(&mut self, log: usize, now: TimestampMs, writes_min: u32) -> Level {
        let age_ms = (now.0 - self.window_start_ms).abs();
        if age_ms >= WINDOW_MS {
            let before = if age_ms < 2 * WINDOW_MS {
                self.writes[1]
            } else {
                0
            };
            (self.window_start_ms, self.writes) = (now.0, [before, 0]);
        }
        self.writes[1] += u32::from(std::mem::replace(&mut self.last_log, log) != log);
        let pause_ms = now.0 - std::mem::replace(&mut self.last_ms, now.0);
        match self
            .writes
            .map(|it| it >= writes_min && pause_ms < PAUSE_MS)
        {
            [false, false] => Level::Low,
            [true, false] | [false, true] => Level::High,
            [true, true] => Level::Lasting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The level after writes at these times, which go to `logs` in turn.
    fn level(times_ms: impl Iterator<Item = i64>, logs: usize) -> Level {
        let mut load = Load::default();
        let writes = times_ms.enumerate();
        writes.fold(Level::Low, |_, (n, ms)| {
            load.add(n % logs, TimestampMs(ms), 500)
        })
    }

    #[test]
    fn only_lasting_writes_to_several_logs_create_a_journal() {
        assert_eq!(level(0..1900, 2), Level::Lasting);
        assert_eq!(level(0..1900, 1), Level::Low);
        assert_eq!(level((0..9900).step_by(3), 2), Level::Low);
        assert_eq!(level(std::iter::repeat_n(0, 10_000), 2), Level::High);
    }

    #[test]
    fn a_write_after_a_pause_goes_to_its_segment() {
        assert_eq!(level((0..1900).chain([2100]), 2), Level::Low);
        assert_eq!(level((0..1900).chain([2100, 2101]), 2), Level::High);
    }
}
