//! Ties an active segment to a journal: its marker on disk, and its pending bytes in memory.
//!
//! The journal's writer adds pending bytes, and the shard reads them. Helper threads write them, for a pass or for anything that needs the file, so
//! the log's own writes need not know of passes. The only lock that the shard takes is never held during a system call.
//!
//! Invariants: the pending batches are consecutive, and begin where the complete ones in the file end; nothing else is
//! written to the file while there are any.

use super::format::Marker;
use super::{Durability, Kind, Limits, files};
use crate::append::write::is_transient;
use crate::directory::health::LogDirectoryHealth;
use crate::disk::atomic_file;
use crate::log::Log;
use crate::{direct, disk};
use bytes::Bytes;
use protocol::ids::{Offset, Position, Uuid};
use ring::file::File;
use std::fs::OpenOptions;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

#[derive(Debug)]
pub(crate) struct Attachment {
    pub(crate) marker: Marker,
    pub(crate) kind: Kind,
    /// See [`super::queue::Journal::has_place`].
    pub(super) place: OnceLock<Arc<()>>,
    pending: Mutex<Pending>,
    /// Passes and syncs may bypass the page cache.
    allows_direct: AtomicBool,
    /// It takes no more entries, and is to be detached.
    is_closed: AtomicBool,
    /// The log does that before its next write to the segment. Otherwise the journal does it within a second.
    is_urgent: AtomicBool,
    /// The node itself may have removed the marker.
    is_released: AtomicBool,
    is_detached: AtomicBool,
    marker_path: PathBuf,
    topic_id: Option<Uuid>,
    limits: Limits,
    file: File,
    health: Arc<LogDirectoryHealth>,
    /// Held while the file or the marker is written.
    writing: Mutex<()>,
    /// Held during a sync: of two at once, only one would get an error.
    syncing: Mutex<()>,
}

/// A log's reference. If the log is dropped or replaced, the journal detaches the segment.
#[derive(Debug)]
pub(crate) struct Attached(pub(crate) Arc<Attachment>);

/// The batches of one entry.
#[derive(Debug)]
pub(crate) struct Batches {
    pub(crate) position: Position,
    /// The end of the log before them.
    pub(crate) offset: Offset,
    pub(crate) bytes: Bytes,
}

#[derive(Debug, Default)]
pub(crate) struct Pending {
    /// They are being written, or that has failed.
    older: Option<Arc<Vec<Batches>>>,
    newer: Vec<Batches>,
    /// The end of the last entry.
    end: Position,
    /// All entries before it are on the device.
    synced: Position,
}

impl Attachment {
    /// For the log's active segment. It takes entries after [`Attachment::create_marker`].
    pub(super) fn new(log: &Log, marker: Marker, kind: Kind, limits: Limits) -> Self {
        Self {
            marker,
            kind,
            place: OnceLock::new(),
            allows_direct: AtomicBool::new(false),
            limits,
            pending: Mutex::default(),
            is_closed: AtomicBool::new(false),
            is_urgent: AtomicBool::new(false),
            is_released: AtomicBool::new(false),
            is_detached: AtomicBool::new(false),
            marker_path: log.directory.join(marker.to_string()),
            topic_id: log.topic_id,
            file: log.segments.active.file.shared().clone(),
            health: log.health.clone(),
            writing: Mutex::default(),
            syncing: Mutex::default(),
        }
    }

    pub(crate) fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().expect("lock poisoned")
    }

    /// The journal has these batches.
    pub(super) fn push(&self, batches: Batches) {
        let mut pending = self.pending();
        let is_next = match pending.first() {
            Some(_) => batches.position == pending.end,
            None => batches.position >= pending.end,
        };
        assert!(
            is_next && !self.is_detached(),
            "an entry at {} after {} for {}",
            batches.position,
            pending.end,
            self.marker
        );
        pending.end = batches.position + batches.bytes.len() as u32;
        pending.newer.push(batches);
    }

    /// After `false` and a look at the pending batches, no further direct write begins.
    pub(crate) fn allow_direct(&self, is_allowed: bool) {
        if self.allows_direct() != is_allowed {
            self.allows_direct.store(is_allowed, Ordering::Relaxed);
        }
    }

    pub(crate) fn allows_direct(&self) -> bool {
        self.allows_direct.load(Ordering::Relaxed)
    }

    pub(crate) fn has_place(&self) -> bool {
        self.place.get().is_some()
    }

    pub(crate) fn close(&self) {
        self.is_urgent.store(true, Ordering::Relaxed);
        self.leave();
    }

    /// Like [`Attachment::close`], but the segment may be appended to meanwhile. No entry may be in flight, or have failed.
    pub(crate) fn leave(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Whether it is to be detached before the next write to its segment.
    pub(crate) fn is_urgent(&self) -> bool {
        self.is_urgent.load(Ordering::Relaxed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    pub(crate) fn is_detached(&self) -> bool {
        self.is_detached.load(Ordering::Acquire)
    }

    /// The log's next flush makes its name durable. Blocking.
    pub(crate) fn create_marker(&self) -> io::Result<()> {
        let _writing = self.writing.lock().expect("lock poisoned");
        if self.is_closed() {
            return Ok(());
        }
        let marker = disk::create(&self.marker_path)?;
        disk::write_at(&marker, Marker::text(self.topic_id, 0).as_bytes(), 0)?;
        match self.kind.durability() {
            Durability::Written => Ok(()),
            Durability::Synced => disk::sync_all(&marker),
        }
    }

    /// Notes in the marker that the journal has reached `position`. Fails if somebody else has removed the marker. Blocking.
    pub(super) fn note_position(&self, position: u64) -> io::Result<()> {
        // The marker is created before the first entry.
        let has_entries = self.pending().end > Position::ZERO;
        match disk::open(OpenOptions::new().write(true), &self.marker_path) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    && (!has_entries || self.is_released.load(Ordering::SeqCst)) =>
            {
                Ok(())
            }
            marker => {
                let text = Marker::text(self.topic_id, position);
                disk::write_at(&marker?, text.as_bytes(), 0)
            }
        }
    }

    /// Writes the bytes that are pending now, through the page cache. If the disk lacks space, they stay pending. Blocking.
    pub(crate) fn write(&self) -> io::Result<()> {
        self.write_with(|_| false)
    }

    /// The same, but directly if they are many and the log allows that. Blocking.
    fn write_behind(&self) -> io::Result<()> {
        self.write_with(|list| {
            let bytes = || list.iter().map(|it| it.bytes.len()).sum::<usize>();
            self.allows_direct() && !self.is_closed() && bytes() >= self.limits.direct_bytes_min
        })
    }

    fn write_with(&self, is_direct: impl Fn(&[Batches]) -> bool) -> io::Result<()> {
        let _writing = self.writing.lock().expect("lock poisoned");
        let end = self.pending().end;
        loop {
            self.require_online()?;
            let Some(list) = self.pending().next_write(end) else {
                return Ok(());
            };
            let (pieces, position) = (
                list.iter().map(|it| &it.bytes[..]),
                list[0].position.0.into(),
            );
            let written = match is_direct(&list) {
                true => {
                    direct::write::write(&self.file, pieces, position, &self.health.direct_bytes)
                }
                false => direct::write::write_cached(&self.file, pieces, position),
            };
            match written {
                Ok(()) => self.pending().older = None,
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => return Err(self.fail(error)),
            }
        }
    }

    /// Also syncs the file. Blocking.
    pub(crate) fn sync(&self) -> io::Result<()> {
        let _syncing = self.syncing.lock().expect("lock poisoned");
        let end = self.pending().end;
        self.write_behind()?;
        disk::sync_data(&self.file).map_err(|error| self.fail(error))?;
        self.pending().synced = end;
        Ok(())
    }

    /// Lets the segment keep its present entries as `durability` asks, without the journal. Blocking.
    pub(crate) fn store(&self, durability: Durability) -> io::Result<()> {
        let is_stored = self.pending().is_stored(durability);
        match durability {
            _ if is_stored => Ok(()),
            Durability::Written => self.write_behind(),
            Durability::Synced => self.sync(),
        }
    }

    /// Completes the segment and removes the marker. No entry may be in flight. The partition's directory must be synced
    /// before the segment is cut or replaced, since a power loss could bring the marker back. Blocking.
    pub(crate) fn detach(&self) -> io::Result<()> {
        self.leave();
        self.store(self.kind.durability())?;
        let _writing = self.writing.lock().expect("lock poisoned");
        if !self.is_detached() {
            self.require_online()?;
            assert!(
                self.pending().is_stored(self.kind.durability()),
                "{} has entries that its segment lacks",
                self.marker
            );
            self.release();
            atomic_file::remove(&self.marker_path)?;
            self.is_detached.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// To be called before the marker is removed, or renamed with its directory. Blocking.
    pub(crate) fn release(&self) {
        self.is_released.store(true, Ordering::SeqCst);
        let journal = self.health.journals.path(self.marker.journal);
        let written = files::release(&journal, self.limits.file_bytes(), [self.marker.number]);
        let released = written.and_then(|file| match self.kind.durability() {
            Durability::Written => Ok(()),
            Durability::Synced => disk::sync_data(file),
        });
        // A journal that is gone is not replayed.
        if let Err(error) = released
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot note in a journal that a segment no longer needs it; a replay may report a loss that is none");
        }
    }

    /// Nothing reads the logs of a failed directory, and the other disks need the memory. Its marker stays.
    pub(super) fn free_if_offline(&self) {
        if self.require_online().is_err() {
            let mut pending = self.pending();
            (pending.older, pending.newer) = (None, Vec::new());
        }
    }

    fn require_online(&self) -> io::Result<()> {
        match self.health.failure() {
            Some(reason) => Err(io::Error::other(format!("the log is offline: {reason}"))),
            None => Ok(()),
        }
    }

    /// The result is never transient, whatever the number of `error` was.
    fn fail(&self, error: io::Error) -> io::Error {
        let reason = error.to_string();
        if self.health.fail(&reason) {
            tracing::error!(
                directory = %self.health.journals.directory().display(),
                reason,
                "log directory is offline: its partitions are no longer available; check the disk and restart"
            );
        }
        io::Error::other(reason)
    }
}

impl Drop for Attached {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Pending {
    /// Whether the segment keeps all entries as `durability` asks.
    pub(crate) fn is_stored(&self, durability: Durability) -> bool {
        match durability {
            Durability::Written => self.older.is_none() && self.newer.is_empty(),
            Durability::Synced => self.synced == self.end,
        }
    }

    /// Whether a write of some has begun, and has not succeeded yet.
    pub(crate) fn is_being_written(&self) -> bool {
        self.older.is_some()
    }

    /// The file has all batches before these.
    pub(crate) fn first(&self) -> Option<&Batches> {
        self.older().first().or(self.newer.first())
    }

    /// The entries from the one with `offset` on; `None` if that offset is in the file.
    pub(crate) fn since(&self, offset: Offset) -> Option<impl Iterator<Item = &Batches>> {
        let find = |list: &[Batches]| {
            list.partition_point(|it| it.offset <= offset)
                .checked_sub(1)
        };
        let (older, newer) = match find(&self.newer) {
            Some(at) => (&[][..], &self.newer[at..]),
            None => (&self.older()[find(self.older())?..], &self.newer[..]),
        };
        Some(older.iter().chain(newer))
    }

    fn older(&self) -> &[Batches] {
        self.older.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The oldest batches, unless the file has all before `end`.
    fn next_write(&mut self, end: Position) -> Option<Arc<Vec<Batches>>> {
        self.first().filter(|it| it.position < end)?;
        let older = self.older.get_or_insert_with(|| {
            // The shard will probably add as many again.
            let next = Vec::with_capacity(self.newer.len().next_power_of_two().min(1024));
            Arc::new(std::mem::replace(&mut self.newer, next))
        });
        Some(older.clone())
    }
}
