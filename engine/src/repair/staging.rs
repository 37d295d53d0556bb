//! Builds the repaired partition beside the damaged one, and exchanges the two directories with one call.
//!
//! Unchanged files and the originals of replaced ones are hard links. The directory has no partition's name, since a broker
//! that found it after a crash would recover or truncate the files that it shares.

use crate::disk;
use crate::disk::atomic_file::sync_directory;
use crate::disk::error::if_found;
use crate::verify::layout::{list, name_of};
use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const DIRECTORY: &str = "chiplog.repair";
const WRITE_BYTES: usize = 1 << 20;

/// Dropping it removes the directory.
pub(super) struct Staging {
    pub(super) path: PathBuf,
    partition: PathBuf,
    left_out: BTreeSet<String>,
}

pub(super) struct NewFile {
    file: File,
    written: u64,
    pending: Vec<u8>,
    /// That of the original: it is the age of records without timestamps.
    modified: Option<SystemTime>,
}

impl Staging {
    /// Removes what an interrupted repair has left.
    pub(super) fn beside(partition: &Path) -> io::Result<Self> {
        let partition = disk::resolve(partition)?;
        let path = partition.with_file_name(DIRECTORY);
        remove(&path)?;
        disk::make_directory(&path)?;
        Ok(Self {
            path,
            partition,
            left_out: BTreeSet::new(),
        })
    }

    /// Begins the replacement of a file of the partition, which need not exist.
    pub(super) fn create(&self, original: &Path) -> io::Result<NewFile> {
        let modified = disk::metadata(original).and_then(|it| it.modified()).ok();
        let file = disk::create(&self.path.join(name_of(original)))?;
        Ok(NewFile {
            file,
            written: 0,
            pending: Vec::new(),
            modified,
        })
    }

    pub(super) fn write(&self, original: &Path, content: &[u8]) -> io::Result<()> {
        let mut file = self.create(original)?;
        file.append(content)?;
        file.finish()
    }

    pub(super) fn leave_out(&mut self, original: &Path) {
        self.left_out.insert(name_of(original).to_owned());
    }

    /// Completes the directory durably. Returns the name of its subdirectory with the originals.
    pub(super) fn link_other_files(&mut self) -> io::Result<String> {
        // The tool may run as root, and the broker as another user.
        let access = disk::metadata(&self.partition)?;
        for new in list(&self.path)? {
            settle(&new, &access)?;
            self.leave_out(&new);
        }
        let old = list(&self.partition)?;
        let mut names = (1..=old.len() + 1).map(|n| format!("before-repair.{n}"));
        let name = names
            .find(|name| old.iter().all(|it| name_of(it) != name))
            .expect("there are more names than files");
        let originals = self.path.join(&name);
        disk::make_directory(&originals)?;
        for file in &old {
            link(
                file,
                if self.left_out.contains(name_of(file)) {
                    &originals
                } else {
                    &self.path
                },
            )?;
        }
        settle(&originals, &access)?;
        settle(&self.path, &access)?;
        Ok(name)
    }

    pub(super) fn exchange(self) -> io::Result<()> {
        disk::exchange(&self.path, &self.partition)?;
        let synced = sync_directory(self.path.parent().expect("it is beside the partition"));
        if synced.is_err() {
            // A power loss could undo the exchange, so the old directory must stay.
            std::mem::forget(self);
            return synced;
        }
        remove(&self.path)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next repair tries again.
        let _ = remove(&self.path);
    }
}

impl NewFile {
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.pending.extend_from_slice(bytes);
        if self.pending.len() >= WRITE_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.flush()?;
        if let Some(time) = self.modified {
            disk::set_modified(&self.file, time)?;
        }
        disk::sync_all(&self.file)
    }

    fn flush(&mut self) -> io::Result<()> {
        disk::write_copy_at(&self.file, &self.pending, self.written)?;
        self.written += self.pending.len() as u64;
        self.pending.clear();
        Ok(())
    }
}

/// Gives a file, or all files of a directory, a second name in `directory`.
fn link(from: &Path, directory: &Path) -> io::Result<()> {
    let to = directory.join(from.file_name().expect("it was listed"));
    if !disk::is_directory(from)? {
        return disk::hard_link(from, &to);
    }
    disk::make_directory(&to)?;
    list(from)?.iter().try_for_each(|it| link(it, &to))?;
    settle(&to, &disk::metadata(from)?)
}

fn settle(path: &Path, access: &Metadata) -> io::Result<()> {
    disk::copy_access(access, path)?;
    disk::sync_all(&disk::open_to_read(path)?)
}

fn remove(path: &Path) -> io::Result<()> {
    if_found(disk::remove_tree(path)).map(drop)
}
