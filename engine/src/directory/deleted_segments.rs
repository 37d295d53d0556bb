//! Takes a log directory offline as soon as another program deletes or replaces an active segment, alone or with its directory.
//!
//! The open file would still take appends, and they would be acknowledged. Asking for its links would cost each
//! write a system call, so a thread waits for the kernel's reports instead. The directory's failure then also fails
//! the writes in flight. The node itself renames a log or an active segment before it removes it.

use crate::directory::LogDirectory;
use crate::directory::contents::names_in;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::partition_name::{PartitionDirectoryKind, TopicPartition};
use crate::disk::watch::{Change, Watch, WatchId, is_open_and_removed, take_own_removal};
use crate::segment::file_name::SegmentFileName;
use protocol::ids::Offset;
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

impl LogDirectory {
    /// Starts the thread, which ends with the process or when the directory is offline. No disk access.
    pub fn watch_for_deleted_segments(&self) {
        let (path, health) = (self.path.clone(), self.health.clone());
        let started = ring::affinity::spawn_unpinned("deleted-files", move || {
            while health.failure().is_none() {
                match Watcher::new(&path).and_then(Watcher::wait_for_deletion) {
                    Ok(Some(segment)) => take_offline(&health, &path, &segment),
                    Ok(None) => {}
                    Err(error) => return warn_unwatched(&path, &error),
                }
            }
        });
        if let Err(error) = started {
            warn_unwatched(&self.path, &error);
        }
    }
}

struct Watcher<'a> {
    path: &'a Path,
    watch: Watch,
    own_id: WatchId,
    /// The names of the partitions' directories, in both directions.
    names: HashMap<WatchId, String>,
    ids: HashMap<String, WatchId>,
}

impl<'a> Watcher<'a> {
    fn new(path: &'a Path) -> io::Result<Self> {
        let watch = Watch::new()?;
        let mut watcher = Self {
            path,
            own_id: watch.add_names(path)?,
            watch,
            names: HashMap::new(),
            ids: HashMap::new(),
        };
        names_in(path)?.into_iter().for_each(|it| watcher.add(it));
        Ok(watcher)
    }

    /// Returns the deleted segment, or `None` if reports were lost, so that the watches may be outdated.
    fn wait_for_deletion(mut self) -> io::Result<Option<PathBuf>> {
        loop {
            for change in self.watch.wait()? {
                match change {
                    Change::Overflow => return Ok(None),
                    Change::Added(id, name) | Change::Removed(id, name) if id != self.own_id => {
                        if let Some(segment) = self.active_segment(id, &name) {
                            return Ok(Some(segment));
                        }
                    }
                    Change::Added(_, name) => self.add(name),
                    Change::Removed(_, name) | Change::RenamedAway(name) => self.remove(&name),
                }
            }
        }
    }

    fn add(&mut self, name: String) {
        let kind = TopicPartition::from_directory_name(&name).map(|it| it.1);
        if kind != Some(PartitionDirectoryKind::Current) {
            return;
        }
        match self.watch.add_removals(&self.path.join(&name)) {
            Ok(id) => {
                self.names.insert(id, name.clone());
                self.ids.insert(name, id);
            }
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => warn_unwatched(self.path, &error),
        }
    }

    fn remove(&mut self, name: &str) {
        if let Some(id) = self.ids.remove(name) {
            self.names.remove(&id);
            self.watch.remove(id);
        }
    }

    /// The path of a removed file, if another program has removed it, no later segment is left, and its log is open.
    fn active_segment(&self, id: WatchId, name: &str) -> Option<PathBuf> {
        let base = base_of_segment(name)?;
        let directory = self.path.join(self.names.get(&id)?);
        let path = directory.join(name);
        if take_own_removal(&path) {
            return None;
        }
        let left = names_in(&directory).unwrap_or_default();
        let has_later = left.iter().any(|it| base_of_segment(it) > Some(base));
        (!has_later && is_open_and_removed(&path)).then_some(path)
    }
}

fn base_of_segment(name: &str) -> Option<Offset> {
    let file = SegmentFileName::parse(name)?;
    file.is_segment().then_some(file.base_offset)
}

fn take_offline(health: &LogDirectoryHealth, directory: &Path, segment: &Path) {
    let reason = format!(
        "another program has deleted the active segment {}",
        segment.display()
    );
    if health.fail(&reason) {
        tracing::error!(
            directory = %directory.display(),
            reason,
            "log directory is offline: its partitions are no longer available; restore it and restart"
        );
    }
}

/// Leaves the partition out, so that the node suppresses the repeated lines.
fn warn_unwatched(directory: &Path, error: &io::Error) {
    tracing::warn!(
        directory = %directory.display(),
        %error,
        "cannot watch all logs, so a segment that is deleted by hand may be noticed only at its roll; raise \
         fs.inotify.max_user_watches and fs.inotify.max_user_instances, and restart"
    );
}
