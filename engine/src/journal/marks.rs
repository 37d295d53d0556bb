//! The marks in the `meta.properties` of a node's log directories, at which a broker without journals refuses to start.
//! One journal marks all directories, since Kafka would run with the others.
//!
//! Blocking. Invariant: a directory has its own mark only after the first journal's file exists, and no longer when the last
//! one is removed. So that mark without a file shows that somebody has deleted it.

use super::format::JournalId;
use crate::directory::health::LogDirectoryHealth;
use crate::directory::meta_properties::{JournalMark, MetaProperties};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

#[derive(Debug)]
pub(super) struct Marks {
    directories: Vec<Directory>,
    /// A directory that could not be opened may have a journal of an earlier run.
    is_journal_away: bool,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    health: Weak<LogDirectoryHealth>,
    /// Locked while its mark is changed.
    journals: Mutex<BTreeSet<JournalId>>,
}

impl Marks {
    /// For the directories that were opened, and so replayed, of the node's `count`. Removes their marks if those are all.
    pub(super) fn new(opened: &[(&Path, &Arc<LogDirectoryHealth>)], count: usize) -> Self {
        let is_marked = |path| MetaProperties::mark(path).is_ok_and(|it| it.is_some());
        let directories = opened.iter().map(|(path, health)| Directory {
            path: path.to_path_buf(),
            health: Arc::downgrade(health),
            journals: Mutex::default(),
        });
        let marks = Self {
            directories: directories.collect(),
            is_journal_away: opened.len() < count && opened.iter().any(|it| is_marked(it.0)),
        };
        marks.clear();
        marks
    }

    /// To be called before the journal takes an entry.
    pub(super) fn add(&self, directory: &Path, id: JournalId) -> io::Result<()> {
        for other in self.online().filter(|it| it.path != directory) {
            let journals = other.journals();
            // A failing disk must not keep the others from their journals.
            if journals.is_empty()
                && let Err(error) =
                    MetaProperties::set_mark(&other.path, Some(JournalMark::Elsewhere))
            {
                tracing::warn!(%error, "cannot mark a log directory; after a crash, replay the journals before Kafka starts");
            }
        }
        let mut journals = self.find(directory).journals();
        MetaProperties::set_mark(directory, Some(JournalMark::Here))?;
        journals.insert(id);
        Ok(())
    }

    /// To be called before the journal's file is removed.
    pub(super) fn remove(&self, directory: &Path, id: JournalId) -> io::Result<()> {
        let has_others = self.directories.len() > 1 || self.is_journal_away;
        let mut journals = self.find(directory).journals();
        journals.remove(&id);
        match journals.is_empty() {
            true => {
                MetaProperties::set_mark(directory, has_others.then_some(JournalMark::Elsewhere))
            }
            false => Ok(()),
        }
    }

    /// Removes all marks, unless a journal is left. No journal may be created meanwhile.
    pub(super) fn clear(&self) {
        if self.is_journal_away || self.directories.iter().any(|it| !it.journals().is_empty()) {
            return;
        }
        for it in self.online() {
            if let Err(error) = MetaProperties::set_mark(&it.path, None) {
                tracing::warn!(%error, "cannot remove the mark of journals; run `chiplog segments replay` before Kafka starts");
            }
        }
    }

    pub(super) fn directory_count(&self) -> usize {
        self.directories.len()
    }

    fn online(&self) -> impl Iterator<Item = &Directory> {
        let is_online =
            |it: &&Directory| it.health.upgrade().is_some_and(|it| it.failure().is_none());
        self.directories.iter().filter(is_online)
    }

    fn find(&self, path: &Path) -> &Directory {
        let found = self.directories.iter().find(|it| it.path == path);
        found.expect("a directory of the node")
    }
}

impl Directory {
    fn journals(&self) -> MutexGuard<'_, BTreeSet<JournalId>> {
        self.journals.lock().expect("lock poisoned")
    }
}
