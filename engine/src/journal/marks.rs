//! The marks in the `meta.properties` of a node's log directories, at which a broker without journals refuses to start.
//! One journal marks all directories, since Kafka would run with the others.
//!
//! Blocking. Invariant: a directory has its own mark only after the first journal's file exists, and no longer when the last
//! one is removed. So that mark without a file shows that somebody has deleted it.

use super::format::JournalId;
use crate::directory::meta_properties::{JournalMark, MetaProperties};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// Each directory with its journals, which are locked while its mark is changed.
#[derive(Debug)]
pub(super) struct Marks(Vec<(PathBuf, Mutex<BTreeSet<JournalId>>)>);

impl Marks {
    pub(super) fn new(directories: impl Iterator<Item = PathBuf>) -> Self {
        Self(directories.map(|it| (it, Mutex::default())).collect())
    }

    /// To be called before the journal takes an entry.
    pub(super) fn add(&self, directory: &Path, id: JournalId) -> io::Result<()> {
        for (other, _) in self.0.iter().filter(|it| it.0 != directory) {
            let journals = self.journals_of(other);
            // A failed disk must not keep the others from their journals.
            if journals.is_empty()
                && let Err(error) = MetaProperties::set_mark(other, Some(JournalMark::Elsewhere))
            {
                tracing::warn!(%error, "cannot mark a log directory; after a crash, replay the journals before Kafka starts");
            }
        }
        let mut journals = self.journals_of(directory);
        MetaProperties::set_mark(directory, Some(JournalMark::Here))?;
        journals.insert(id);
        Ok(())
    }

    /// To be called before the journal's file is removed.
    pub(super) fn remove(&self, directory: &Path, id: JournalId) -> io::Result<()> {
        let mut journals = self.journals_of(directory);
        journals.remove(&id);
        match journals.is_empty() {
            true => MetaProperties::set_mark(
                directory,
                (self.0.len() > 1).then_some(JournalMark::Elsewhere),
            ),
            false => Ok(()),
        }
    }

    /// Removes all marks, unless a journal is left. No journal may be created meanwhile.
    pub(super) fn clear(&self) {
        if self.0.iter().all(|it| self.journals_of(&it.0).is_empty()) {
            for (directory, _) in &self.0 {
                if let Err(error) = MetaProperties::set_mark(directory, None) {
                    tracing::warn!(%error, "cannot remove the mark of journals; run `chiplog segments replay` before Kafka starts");
                }
            }
        }
    }

    fn journals_of(&self, directory: &Path) -> MutexGuard<'_, BTreeSet<JournalId>> {
        let found = self.0.iter().find(|it| it.0 == directory);
        found
            .expect("a directory of the node")
            .1
            .lock()
            .expect("lock poisoned")
    }
}
