//! Loads all logs of a log directory at the start, on several threads.

use crate::config::LogConfig;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::directory::{LogDirectory, METADATA_TOPIC};
use crate::disk;
use crate::log::Log;
use crate::open::error::LogOpenError;
use crate::segment::removal::DelayedFileRemoval;
use protocol::ids::TimestampMs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Interval of the progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Options for loading logs.
#[derive(Clone, Copy)]
pub struct LogLoadOptions<'a> {
    /// `num.recovery.threads.per.data.dir`.
    pub threads: usize,
    /// The wall-clock time at which loading began.
    pub now: TimestampMs,
    /// Returns a topic's configuration.
    pub config: &'a (dyn Fn(&str) -> Arc<LogConfig> + Sync),
}

/// The result of loading a log directory.
#[derive(Debug, Default)]
pub struct LogDirectoryLoadResult {
    /// The logs, sorted by partition.
    pub logs: Vec<Log>,
    /// Directories whose log could not be opened, and why.
    pub failed: Vec<(PathBuf, LogOpenError)>,
}

impl LogDirectory {
    /// Loads every log but the metadata log, several in parallel. Removes logs marked as deleted;
    /// leaves directories alone that are not partitions.
    pub fn load_logs(&self, options: &LogLoadOptions<'_>) -> io::Result<LogDirectoryLoadResult> {
        self.load_logs_counted(options, &AtomicUsize::new(0))
    }

    /// Like [`LogDirectory::load_logs`], and adds one to `finished` for each log that is loaded or has failed.
    pub fn load_logs_counted(
        &self,
        options: &LogLoadOptions<'_>,
        finished: &AtomicUsize,
    ) -> io::Result<LogDirectoryLoadResult> {
        self.begin_use()?;
        let (mut partitions, mut broken_links) = (Vec::new(), Vec::new());
        for entry in disk::list(&self.path)? {
            let is_directory = disk::is_directory(&entry.path())?;
            let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
            if !is_directory && !is_link {
                continue;
            }
            let name = entry.file_name();
            match name.to_str().and_then(TopicPartition::from_directory_name) {
                Some((tp, _)) if &*tp.topic == METADATA_TOPIC => {}
                Some((_, PartitionDirectoryKind::Current)) if !is_directory => {
                    let error = io::Error::new(io::ErrorKind::NotFound, "a broken symbolic link");
                    broken_links.push((entry.path(), LogOpenError::at(&entry.path())(error)));
                }
                Some((tp, PartitionDirectoryKind::Current)) => partitions.push(tp),
                Some((_, PartitionDirectoryKind::Deleted)) => {
                    DelayedFileRemoval::of_directory(entry.path(), 0).run_blocking();
                }
                Some((_, PartitionDirectoryKind::Future)) => {} // See `future_log`.
                Some((_, PartitionDirectoryKind::Stray)) => {
                    tracing::warn!(path = %entry.path().display(), "ignoring a stray log");
                }
                None => {
                    tracing::warn!(path = %entry.path().display(), "ignoring an unknown directory");
                }
            }
        }
        partitions.sort();
        let (directory, logs) = (self.path.display(), partitions.len());
        if self.clean || partitions.is_empty() {
            tracing::info!(%directory, logs, "loading logs");
        } else {
            tracing::info!(%directory, logs, "the last shutdown was not clean; recovering the logs");
        }
        let mut loaded = self.load_all(&partitions, options, finished);
        loaded.failed.append(&mut broken_links);
        Ok(loaded)
    }

    fn load_all(
        &self,
        partitions: &[TopicPartition],
        options: &LogLoadOptions<'_>,
        finished: &AtomicUsize,
    ) -> LogDirectoryLoadResult {
        let next = AtomicUsize::new(0);
        let (began, directory) = (Instant::now(), self.path.display());
        let shared = Mutex::new((LogDirectoryLoadResult::default(), began));
        let work = || {
            while let Some(tp) = partitions.get(next.fetch_add(1, Ordering::Relaxed)) {
                let config = (options.config)(&tp.topic);
                let opened = self.load_log_at(self.directory_of(tp), tp, config, options.now);
                let (loaded, last_line) = &mut *shared.lock().expect("lock poisoned");
                finished.fetch_add(1, Ordering::Relaxed);
                match opened {
                    Ok(log) => loaded.logs.push(log),
                    Err(error) => loaded.failed.push((self.directory_of(tp), error)),
                }
                let done = loaded.logs.len() + loaded.failed.len();
                let left = partitions.len() - done;
                if left == 0 {
                    let ms = began.elapsed().as_millis() as u64;
                    tracing::info!(%directory, loaded = done, ms, "loaded all logs");
                } else if last_line.elapsed() >= PROGRESS_INTERVAL {
                    *last_line = Instant::now();
                    tracing::info!(%directory, loaded = done, left, "loading logs");
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..options.threads.clamp(1, partitions.len().max(1)) {
                scope.spawn(work);
            }
            work();
        });
        let (mut loaded, _) = shared.into_inner().expect("lock poisoned");
        loaded
            .logs
            .sort_by(|a, b| a.topic_partition.cmp(&b.topic_partition));
        loaded
    }
}
