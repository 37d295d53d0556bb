//! Sets records aside before they are cut. Whole segments get a second name, and only a part of one is copied.
//!
//! Blocking. A copy may use the disk's reserve, since the cut frees as much. If it still does not fit, a cut of uncommitted
//! records goes on without it: a replica that waited for space could stay out of sync for ever.

use super::{Cause, DIRECTORY, file_name, unfinished};
use crate::append::roll::FinalIndexEntries;
use crate::append::write::is_transient;
use crate::directory::METADATA_TOPIC;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::partition_name::TopicPartition;
use crate::disk;
use crate::disk::atomic_file::{self, sync_directory};
use crate::disk::reserves::{essential, space};
use crate::log::Log;
use crate::segment::file_name::{self as segment_name, SegmentFileKind};
use crate::verify::layout::name_of;
use protocol::ids::{Offset, Position, TimestampMs};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

const BLOCK_BYTES: u64 = 1 << 20;

/// A cut of the log in `directory` that is about to be made.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cut<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) health: &'a LogDirectoryHealth,
    pub(crate) cause: Cause,
    pub(crate) now: TimestampMs,
}

/// What a cut takes from one segment.
#[derive(Clone, Copy, Debug)]
struct Part {
    base: Offset,
    first: Offset,
    /// `None` if the segment leaves the log, so that its file is never written again.
    from: Option<Position>,
}

impl Log {
    /// Sets the batches aside that a truncation to `from` removes, which must follow at once.
    ///
    /// # Panics
    /// If a write or a flush is in flight.
    pub fn set_aside_from(
        &mut self,
        from: Offset,
        cause: Cause,
        now: TimestampMs,
    ) -> io::Result<()> {
        self.check_idle()?;
        if from.max(self.local_start_offset()) >= self.log_end {
            return Ok(());
        }
        let completed = essential(|| self.complete_files());
        self.offline_if_failed(completed)?;
        let cut = Cut {
            directory: &self.directory,
            health: &self.health,
            cause,
            now,
        };
        match self.parts_from(from).and_then(|parts| cut.keep(&parts)) {
            Err(error) if is_transient(&error) => Err(error),
            kept => self.offline_if_failed(kept),
        }
    }

    /// Afterwards the segments have all batches, and nothing else.
    fn complete_files(&mut self) -> io::Result<()> {
        self.leave_journal()?;
        FinalIndexEntries::of(&self.segments.active).store_blocking(&self.directory)
    }

    fn parts_from(&self, from: Offset) -> io::Result<Vec<Part>> {
        let (first, mut parts) = (from.max(self.log_start), Vec::new());
        for (base, end) in self.segments_from(first) {
            if from < base && first <= base {
                parts.push(Part::whole(base));
                continue;
            }
            let file = open_segment(&self.directory, base)?;
            let batch = self.first_batch_from(&file, (base, end), first)?;
            parts.extend(batch.map(|batch| Part {
                base,
                first: batch.header.map_or(base, |it| it.base_offset),
                from: Some(batch.position),
            }));
        }
        Ok(parts)
    }
}

impl Cut<'_> {
    /// Copies a segment from a position on, where the offset `first` is expected. The bytes may be damaged.
    pub(crate) fn keep_end(&self, base: Offset, from: Position, first: Offset) -> io::Result<()> {
        let from = Some(from);
        self.keep(&[Part { base, first, from }])
    }

    /// Keeps whole segments, which the caller then removes from the log without changing their files.
    pub(crate) fn keep_segments(&self, bases: &[Offset]) -> io::Result<()> {
        self.keep(&Vec::from_iter(bases.iter().copied().map(Part::whole)))
    }

    fn keep(&self, parts: &[Part]) -> io::Result<()> {
        let name = TopicPartition::from_directory_name(name_of(self.directory));
        let Some((partition, _)) = name.filter(|(it, _)| &*it.topic != METADATA_TOPIC) else {
            return Ok(());
        };
        let (directory, mut bytes, mut from) = (self.directory.join(DIRECTORY), 0, None);
        for part in parts {
            match self.keep_part(part, &directory) {
                Ok(0) => {}
                Ok(kept) => (bytes, from) = (bytes + kept, from.or(Some(part.first))),
                // Other records may be committed, so their log waits for space.
                Err(error) if space::is_lacking(&error) && self.cause == Cause::Divergence => {
                    tracing::error!(
                        %partition, from = %part.first, segment = %part.base, %error,
                        "the disk has no space to set uncommitted records aside; they are cut from the log without a copy"
                    )
                }
                Err(error) => return Err(error),
            }
        }
        let Some(from) = from else { return Ok(()) };
        sync_directory(&directory)?;
        sync_directory(self.directory)?;
        tracing::warn!(
            %partition, %from, bytes, cause = %self.cause.name(),
            "set aside records that are cut from the log and may have been acknowledged; \
             `chiplog segments append-again --bootstrap-server HOST:PORT {}` shows which of them the partition lacks",
            directory.display()
        );
        self.health.set_aside.add(partition);
        Ok(())
    }

    /// Returns the size of the new file. One of the same name is from an attempt that has failed, or has no record.
    fn keep_part(&self, part: &Part, directory: &Path) -> io::Result<u64> {
        let file = open_segment(self.directory, part.base)?;
        let bytes = part.from.map_or(0, |it| it.0.into())..disk::length(&file)?;
        if bytes.is_empty() {
            return Ok(0);
        }
        disk::make_directories(directory)?;
        let to = directory.join(file_name(part.first, self.now, self.cause));
        if part.from.is_none() {
            // Releases the blocks that are reserved after its end.
            disk::trim(&file, bytes.end)?;
            disk::sync_data(&file)?;
            atomic_file::remove(&to)?;
            let segment = segment_name::path(self.directory, part.base, SegmentFileKind::Log);
            // Not every file system has hard links.
            if disk::hard_link(&segment, &to).is_ok() {
                return Ok(bytes.end);
            }
        }
        copy(&file, bytes.clone(), &to).map(|()| bytes.end - bytes.start)
    }
}

impl Part {
    fn whole(base: Offset) -> Self {
        Self {
            base,
            first: base,
            from: None,
        }
    }
}

/// Keeps batches from the offset `first` on, which a gap keeps out of the log in `log`. That log must not be open.
pub(crate) fn keep_batches(log: &Path, first: Offset, batches: &[u8]) -> io::Result<()> {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = TimestampMs(since_epoch.unwrap_or_default().as_millis() as i64);
    let directory = log.join(DIRECTORY);
    let file = directory.join(file_name(first, now, Cause::Damage));
    let write = || {
        disk::make_directories(&directory)?;
        atomic_file::replace(&file, batches)?;
        // The caller may be root.
        let access = disk::metadata(log)?;
        for new in [&directory, &file] {
            disk::copy_access(&access, new)?;
        }
        sync_directory(log)
    };
    match write() {
        Ok(()) => {
            tracing::warn!(file = %file.display(), "set aside records that follow lost ones; see `chiplog segments append-again`")
        }
        Err(error) if space::is_lacking(&error) => {
            tracing::error!(file = %file.display(), %error, "the disk has no space to set records aside")
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Copies a range into a new file, whose content is durable before it gets the name `to`.
pub(super) fn copy(file: &File, bytes: Range<u64>, to: &Path) -> io::Result<()> {
    let temporary = unfinished(to.parent().expect("a file has a directory"));
    let write = || {
        let (copy, mut block) = (disk::create(&temporary)?, Vec::new());
        for at in bytes.clone().step_by(BLOCK_BYTES as usize) {
            block.resize(BLOCK_BYTES.min(bytes.end - at) as usize, 0);
            disk::read_exact_at(file, &mut block, at)?;
            disk::write_at(&copy, &block, at - bytes.start)?;
        }
        disk::sync_data(&copy)?;
        disk::rename(&temporary, to)
    };
    write().inspect_err(|_| drop(atomic_file::remove(&temporary)))
}

fn open_segment(directory: &Path, base: Offset) -> io::Result<File> {
    let path = segment_name::path(directory, base, SegmentFileKind::Log);
    disk::open_to_change(&path)
}
