//! The files of one partition of the bare broker, with segments and retention by size if they are asked for.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::thread::{self, JoinHandle};

use generator::{BenchError, IoErrorContextExt, Result};

/// When the bare broker begins a new file, and how much it keeps.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `retention.bytes`: a segment is deleted if at least this much remains.
    pub retention_bytes: u64,
}

/// The files of one partition. A position in the log counts the bytes of all earlier segments, deleted ones too.
pub(super) struct Log {
    first_path: PathBuf,
    retention: Option<Retention>,
    active: File,
    active_path: PathBuf,
    active_bytes: u64,
    /// The position at which the active segment begins.
    active_position: u64,
    /// The position at which the oldest segment begins.
    start_position: u64,
    /// The segment that was read last, with its position. It stays open, because the kernel reads ahead by open file.
    reader: Option<(u64, Rc<File>)>,
    /// The other segments with their sizes, oldest first.
    closed: VecDeque<(PathBuf, u64)>,
    rolls: u64,
    deletion: Option<JoinHandle<Result<()>>>,
}

impl Log {
    pub fn create(dir: &Path, partition: usize, retention: Option<Retention>) -> Result<Self> {
        let path = dir.join(format!("{partition}.frames"));
        Ok(Self {
            retention,
            active: create(&path)?,
            active_path: path.clone(),
            first_path: path,
            active_bytes: 0,
            active_position: 0,
            start_position: 0,
            reader: None,
            closed: VecDeque::new(),
            rolls: 0,
            deletion: None,
        })
    }

    /// Returns where in the active segment the caller must write `bytes`, before the next roll.
    pub fn reserve(&mut self, bytes: usize) -> u64 {
        let position = self.active_bytes;
        self.active_bytes += bytes as u64;
        position
    }

    /// Begins a new segment, and deletes those beyond the retention.
    pub fn roll_and_delete(&mut self) -> Result<()> {
        self.roll()?;
        let retention = self.retention;
        retention.map_or(Ok(()), |it| self.delete_beyond(it.retention_bytes))
    }

    /// Opens the segment with a position of the log for reading, and also returns the positions that it has.
    pub fn open_segment(&mut self, position: u64) -> Result<(Rc<File>, Range<u64>)> {
        let mut path = &self.active_path;
        let mut segment = self.active_position..self.end_position();
        for (earlier, bytes) in self.closed.iter().rev() {
            if position >= segment.start {
                break;
            }
            (path, segment) = (earlier, segment.start - bytes..segment.start);
        }
        let file = match self.reader.take() {
            Some((start, file)) if start == segment.start => file,
            _ => Rc::new(File::open(path).context(format!("opening {}", path.display()))?),
        };
        self.reader = Some((segment.start, Rc::clone(&file)));
        Ok((file, segment))
    }

    pub fn active(&self) -> &File {
        &self.active
    }

    /// Whether the active segment has reached `segment.bytes`.
    pub fn is_full(&self) -> bool {
        (self.retention).is_some_and(|it| self.active_bytes >= it.segment_bytes)
    }

    pub fn start_position(&self) -> u64 {
        self.start_position
    }

    pub fn end_position(&self) -> u64 {
        self.active_position + self.active_bytes
    }

    fn roll(&mut self) -> Result<()> {
        self.rolls += 1;
        let extension = format!("{}.frames", self.rolls);
        let path = self.first_path.with_extension(extension);
        self.active = create(&path)?;
        let full = std::mem::replace(&mut self.active_path, path);
        self.closed.push_back((full, self.active_bytes));
        self.active_position += self.active_bytes;
        self.active_bytes = 0;
        Ok(())
    }

    /// Deletes on another thread, as brokers do: freeing a file's pages takes tens of milliseconds, and a pause of
    /// the bare broker must be one that no server can avoid.
    fn delete_beyond(&mut self, retention_bytes: u64) -> Result<()> {
        if self.deletion.as_ref().is_some_and(|it| !it.is_finished()) {
            return Ok(());
        }
        if let Some(finished) = self.deletion.take() {
            let panicked = |_| BenchError::Unusable("deleting segments panicked".to_owned());
            finished.join().map_err(panicked)??;
        }
        let mut bytes: u64 = self.closed.iter().map(|(_, bytes)| bytes).sum();
        let mut expired = Vec::new();
        while let Some((_, oldest_bytes)) = self.closed.front()
            && bytes - oldest_bytes >= retention_bytes
        {
            bytes -= oldest_bytes;
            self.start_position += oldest_bytes;
            expired.extend(self.closed.pop_front().map(|(path, _)| path));
        }
        let delete =
            |path: PathBuf| fs::remove_file(&path).context(format!("removing {}", path.display()));
        let delete_all = move || expired.into_iter().try_for_each(delete);
        let thread = thread::Builder::new().spawn(delete_all);
        self.deletion = Some(thread.context("starting to delete segments")?);
        Ok(())
    }
}

fn create(path: &Path) -> Result<File> {
    File::create(path).context(format!("creating {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_segments_beyond_the_retention_are_deleted() {
        let dir = tempfile::tempdir().expect("directory");
        let retention = Retention {
            segment_bytes: 100,
            retention_bytes: 150,
        };
        let mut log = Log::create(dir.path(), 3, Some(retention)).expect("log");
        for _ in 0..11 {
            log.reserve(50);
            if log.is_full() {
                log.roll_and_delete().expect("rolled");
            }
            if let Some(deletion) = log.deletion.take() {
                deletion.join().expect("no panic").expect("deleted");
            }
        }
        let files = fs::read_dir(dir.path()).expect("directory");
        let mut names: Vec<_> = files.map(|it| it.expect("file").file_name()).collect();
        names.sort();
        assert_eq!(names, ["3.3.frames", "3.4.frames", "3.5.frames"]);
    }
}
