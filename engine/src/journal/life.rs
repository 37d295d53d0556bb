//! The life of a log directory's journal of one kind. It is created when it is first needed, and stays until the node stops.
//! If it cannot be used safely, its segments are completed and it is removed; another one follows after a minute.
//!
//! One thread creates and removes it, and runs the passes that write. The writer has a second thread, and the passes that sync a third.

use super::marks::Marks;
use super::passes::Pace;
use super::queue::Journal;
use super::writer::Writer;
use super::{Durability, Kind, Limits};
use crate::append::write::LogWriteFailure;
use crate::directory::LogDirectory;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::space::DiskSpace;
use crate::log::Log;
use protocol::ids::TimestampMs;
use ring::affinity::spawn_unpinned;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const WINDOW_MS: i64 = 1000;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure there is no new journal for this time.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const LINE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Life {
    /// Its thread runs, but has no journal. So shards need not take the lock for each write.
    is_between_journals: AtomicBool,
    state: Mutex<State>,
    stopping: Condvar,
    /// The size of the journal, the part that a replay would read, and the part that may be pending.
    pub(super) bytes: [AtomicU64; 3],
}

#[derive(Debug, Default)]
struct State {
    demand: Demand,
    thread: Option<JoinHandle<()>>,
    journal: Option<Arc<Journal>>,
    is_stopping: bool,
}

/// Counts what the writes of all shards would gain by a journal. Pure.
#[derive(Debug, Default)]
struct Demand {
    last_log: usize,
    window_start_ms: i64,
    /// In the window before, and in the current one.
    amounts: [usize; 2],
}

/// What the first thread has.
struct Keeper {
    health: Arc<LogDirectoryHealth>,
    kind: Kind,
    /// The limit of the memory for requests, which pending bytes count against.
    memory_bytes: u64,
}

/// Removes the journals of a node that has closed its logs. One whose segments cannot be completed stays for the next start.
/// Blocking.
pub fn stop<'a>(directories: impl IntoIterator<Item = &'a LogDirectory>) {
    let all = Vec::from_iter(directories.into_iter().map(|it| &it.health().journals));
    let threads = Vec::from_iter(all.iter().flat_map(|it| &it.lives).filter_map(Life::stop));
    let had_journals = !threads.is_empty();
    for thread in threads {
        thread.join().expect("a panic ends the process");
    }
    if had_journals && let Some(marks) = all.iter().find_map(|it| it.marks()) {
        marks.clear();
    }
}

impl Life {
    /// The journal for the next write of this log, if there is one. Otherwise the write counts towards creating it.
    pub(super) fn journal_for(
        &self,
        log: &Log,
        kind: Kind,
        now: TimestampMs,
    ) -> Option<Arc<Journal>> {
        if self.is_between_journals.load(Relaxed) || log.is_offline() {
            return None;
        }
        let mut state = self.state();
        if state.thread.is_some() || state.is_stopping {
            return state.journal.clone().filter(|it| !it.is_closed());
        }
        let address = std::ptr::from_ref(log).addr();
        let is_needed = match kind {
            Kind::Small => state.demand.add_write(address, now, 500),
            // A rotating disk makes fewer than 100 syncs in a second.
            Kind::Synced => state.demand.add_write(address, now, 25),
            Kind::Large => state.demand.add(log.queue.bytes(), now, 16 << 20),
        };
        if is_needed {
            let keeper = Keeper {
                health: log.health.clone(),
                kind,
                memory_bytes: ring::buffer::pool().limit_bytes() as u64,
            };
            // If that fails, the demand must last again.
            state.demand = Demand::default();
            let started = spawn_unpinned("journal", || keeper.run());
            state.thread = started
                .inspect_err(|error| tracing::warn!(%error, "cannot start the thread of a journal"))
                .ok();
        }
        None
    }

    fn stop(&self) -> Option<JoinHandle<()>> {
        let mut state = self.state();
        state.is_stopping = true;
        state.journal.as_deref().map(Journal::close);
        self.stopping.notify_all();
        state.thread.take()
    }

    fn publish(&self, journal: Option<&Arc<Journal>>) {
        let mut state = self.state();
        journal
            .filter(|_| state.is_stopping)
            .inspect(|it| it.close());
        state.journal = journal.cloned();
        self.is_between_journals.store(journal.is_none(), Relaxed);
    }

    /// Returns false if the node stops.
    fn pause(&self, time: Duration) -> bool {
        let waited = self
            .stopping
            .wait_timeout_while(self.state(), time, |it| !it.is_stopping);
        !waited.expect("lock poisoned").0.is_stopping
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl Keeper {
    fn run(self) {
        self.life().publish(None);
        let directories = (self.health.journals.marks()).map_or(1, Marks::directory_count);
        let memory_bytes = self.memory_bytes / directories as u64;
        let mut last_error = None;
        loop {
            let created = DiskSpace::of(self.health.journals.directory()).and_then(|space| {
                let limits = Limits::of(self.kind, memory_bytes, space.usable_bytes);
                Writer::create(&self.health, self.kind, limits)
            });
            match created {
                Ok(writer) => {
                    last_error = None;
                    self.use_and_remove(writer);
                }
                // A disk that is too small stays so.
                Err(error) if last_error.replace(error.kind()) == Some(error.kind()) => {}
                Err(error) => self.warn(&error),
            }
            if self.health.failure().is_some() || !self.life().pause(RETRY_DELAY) {
                return;
            }
        }
    }

    fn use_and_remove(&self, writer: Writer) {
        let (journal, mut threads) = (writer.journal.clone(), Vec::new());
        let file = self.health.journals.path(journal.id);
        tracing::info!(file = %file.display(), kind = ?self.kind, "created a journal");
        let used = self.start_threads(writer, &mut threads).and_then(|()| {
            self.life().publish(Some(&journal));
            self.write_and_check(&journal)
        });
        journal.close();
        self.life().publish(None);
        let ended = threads
            .into_iter()
            .map(|it| it.join().expect("a panic ends the process"));
        match (ended.fold(used, Result::and), journal.failure()) {
            (_, Some(LogWriteFailure::Undone(why) | LogWriteFailure::InDoubt(why))) => {
                self.warn(why)
            }
            (Err(error), None) => self.warn(&error),
            (Ok(()), None) => {}
        }
        self.remove(&journal);
        self.life().bytes.iter().for_each(|it| it.store(0, Relaxed));
    }

    fn start_threads(
        &self,
        writer: Writer,
        threads: &mut Vec<JoinHandle<io::Result<()>>>,
    ) -> io::Result<()> {
        let journal = writer.journal.clone();
        threads.push(spawn_unpinned("journal-writer", || {
            writer.run();
            Ok(())
        })?);
        if self.kind == Kind::Synced {
            let pace = Pace::of_syncs(journal.limits);
            threads.push(spawn_unpinned("journal-syncs", move || {
                while !journal.is_closed() {
                    let passed = journal.pass_if_grown(Durability::Synced, pace, pace.time);
                    passed.inspect_err(|_| journal.close())?;
                }
                Ok(())
            })?);
        }
        Ok(())
    }

    /// Ends when the journal is closed, or cannot be used any more.
    fn write_and_check(&self, journal: &Journal) -> io::Result<()> {
        let totals = &self.health.journals;
        let pace = Pace::of_writes(journal.limits, self.memory_bytes);
        let (inode, mut overflows) = (totals.check(journal)?, totals.overflows.load(Relaxed));
        let (mut next_check, mut next_line) = (Instant::now(), Instant::now());
        for checks in 0.. {
            self.report(journal);
            next_check = Instant::now().max(next_check + CHECK_INTERVAL);
            let mut end = journal.positions(|it| it.end());
            while let wait = next_check.saturating_duration_since(Instant::now())
                && !wait.is_zero()
                && !journal.is_closed()
            {
                journal.pass_if_grown(Durability::Written, pace, wait)?;
            }
            if journal.is_closed() {
                break;
            }
            if let Some(reason) = self.health.failure() {
                return Err(io::Error::other(reason.to_string()));
            }
            if totals.check(journal)? != inode {
                return Err(io::Error::other("its file was replaced"));
            }
            if std::mem::replace(&mut end, journal.positions(|it| it.end())) != end {
                journal.note_position(checks)?;
            }
            journal.detach_closed()?;
            if std::mem::replace(&mut overflows, totals.overflows.load(Relaxed)) != overflows
                && Instant::now() >= next_line
            {
                next_line = Instant::now() + LINE_INTERVAL;
                tracing::info!(
                    directory = %totals.directory().display(),
                    "a journal or the memory for requests is full, so some batches go to their segments at once"
                );
            }
        }
        Ok(())
    }

    /// Waits while the disk lacks space for the pending bytes.
    fn remove(&self, journal: &Journal) {
        let file = self.health.journals.path(journal.id);
        let (file, mut next_line) = (file.display(), Instant::now());
        while let Err(error) = journal.remove() {
            if self.health.failure().is_some() || self.life().state().is_stopping {
                let all = std::mem::take(&mut *journal.attachments());
                all.iter().for_each(|it| it.free_if_offline());
                return tracing::error!(%file, %error, "a journal stays, and the next start replays it");
            }
            if Instant::now() >= next_line {
                next_line = Instant::now() + LINE_INTERVAL;
                tracing::warn!(%file, %error, "acknowledged records stay in a journal until their segments can be written");
            }
            self.life().pause(CHECK_INTERVAL);
        }
        tracing::info!(%file, "removed a journal");
    }

    fn report(&self, journal: &Journal) {
        let behind = |passes| journal.positions(|it| it.end() - it.reached_by(passes));
        let now = [
            journal.limits.file_bytes(),
            behind(journal.durability()),
            behind(Durability::Written),
        ];
        for (gauge, bytes) in self.life().bytes.iter().zip(now) {
            gauge.store(bytes, Relaxed);
        }
    }

    fn warn(&self, error: &dyn std::fmt::Display) {
        tracing::warn!(
            directory = %self.health.journals.directory().display(), %error,
            "cannot use a journal, so writes take more time; trying again each minute"
        );
    }

    fn life(&self) -> &Life {
        &self.health.journals.lives[self.kind as usize]
    }
}

impl Demand {
    /// Counts a write to the log at this address, if the one before was to another log.
    fn add_write(&mut self, log: usize, now: TimestampMs, writes_min: usize) -> bool {
        let is_other = std::mem::replace(&mut self.last_log, log) != log;
        self.add(is_other.into(), now, writes_min)
    }

    /// Returns whether two windows in a row have had `amount_min`.
    fn add(&mut self, amount: usize, now: TimestampMs, amount_min: usize) -> bool {
        let age_ms = (now.0 - self.window_start_ms).abs();
        if age_ms >= WINDOW_MS {
            let before = if age_ms < 2 * WINDOW_MS {
                self.amounts[1]
            } else {
                0
            };
            (self.window_start_ms, self.amounts) = (now.0, [before, 0]);
        }
        self.amounts[1] += amount;
        self.amounts.iter().all(|it| *it >= amount_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For writes at these times, which go to `logs` in turn.
    fn is_needed(times_ms: impl Iterator<Item = i64>, logs: usize) -> bool {
        let (mut demand, mut writes) = (Demand::default(), times_ms.enumerate());
        writes.any(|(n, ms)| demand.add_write(n % logs, TimestampMs(ms), 500))
    }

    #[test]
    fn only_lasting_writes_to_several_logs_create_a_journal() {
        assert!(is_needed(0..1900, 2));
        assert!(!is_needed(0..1900, 1));
        assert!(!is_needed((0..9900).step_by(3), 2));
        assert!(!is_needed(std::iter::repeat_n(0, 10_000), 2));
    }
}
