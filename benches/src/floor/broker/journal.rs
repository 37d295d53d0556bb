//! The bare broker's journal: a file with the contents of its circular buffer. It has no headers, and is never read.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use super::write_ring::{Write, WriteRing};

/// What a response waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum JournalKind {
    /// One write for all batches of a round.
    Written,
    /// Also its sync. The partitions' files are synced once for each half of the journal.
    Synced,
}

pub struct Journal {
    kind: JournalKind,
    file: File,
    created: Instant,
    /// The number of turns that partitions have had.
    turns: usize,
    /// The segments that were closed since the last checkpoint.
    closed: Vec<File>,
    checkpoint: Option<JoinHandle<io::Result<()>>>,
}

impl Journal {
    /// Writes the file once, so that later writes and syncs allocate nothing.
    pub fn create(dir: &Path, kind: JournalKind, bytes: usize) -> io::Result<Self> {
        let (file, page) = (File::create(dir.join("journal"))?, [0; 4096]);
        for position in (0..bytes as u64).step_by(page.len()) {
            file.write_all_at(&page, position)?;
        }
        file.sync_all()?;
        Ok(Self {
            kind,
            file,
            created: Instant::now(),
            turns: 0,
            closed: Vec::new(),
            checkpoint: None,
        })
    }

    pub fn write(&self, ring: &mut WriteRing, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_all(ring, [(bytes, position)].into_iter())
    }

    /// Writes each of the `slices` at its position.
    pub fn write_all<'a>(
        &'a self,
        ring: &mut WriteRing,
        slices: impl Iterator<Item = (&'a [u8], u64)>,
    ) -> io::Result<()> {
        let file = &self.file;
        ring.write_all(slices.map(|(bytes, position)| Write {
            file,
            bytes,
            position,
        }))?;
        match self.kind {
            JournalKind::Written => Ok(()),
            JournalKind::Synced => file.sync_data(),
        }
    }

    /// Each of the `partitions` is written once a second. Returns those that are due, as numbers modulo `partitions`.
    pub fn due(&mut self, partitions: usize) -> Range<usize> {
        let end = (self.created.elapsed().as_secs_f64() * partitions as f64) as usize;
        std::mem::replace(&mut self.turns, end)..end
    }

    pub fn on_roll(&mut self, segment: &File) -> io::Result<()> {
        self.closed.push(segment.try_clone()?);
        Ok(())
    }

    /// One half is full and in the segments. Waits until the other half may be overwritten.
    pub fn begin_checkpoint<'a>(
        &mut self,
        active: impl Iterator<Item = &'a File>,
    ) -> io::Result<()> {
        let mut files = std::mem::take(&mut self.closed);
        if let Some(earlier) = self.checkpoint.take() {
            earlier.join().expect("a sync does not panic")?;
        }
        if self.kind == JournalKind::Synced {
            for file in active {
                files.push(file.try_clone()?);
            }
            self.checkpoint = Some(thread::spawn(move || {
                files.iter().try_for_each(File::sync_data)
            }));
        }
        Ok(())
    }
}
