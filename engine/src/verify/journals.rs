//! What the journals of log directories mean for a check: the losses that their replay would report.

use super::layout::name_of;
use super::{Finding, Kind};
use crate::TopicPartition;
use crate::directory::meta_properties::MetaProperties;
use crate::journal::Loss;
use crate::journal::format::JournalId;
use crate::journal::replay::preview;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The journals of the log directories that are checked together. A partition may have moved from one to another.
#[derive(Debug, Default)]
pub struct Journals {
    /// Each with its identity.
    directories: Vec<(PathBuf, MetaProperties)>,
    /// For each of them. The journals are read when a check first needs them.
    losses: OnceLock<Vec<io::Result<Vec<Loss>>>>,
}

impl Journals {
    /// Leaves out the paths that are no log directories.
    pub fn in_all(paths: &[PathBuf]) -> Self {
        let identify = |it: &PathBuf| Some((it.clone(), MetaProperties::read(it).ok()??));
        Self {
            directories: paths.iter().filter_map(identify).collect(),
            losses: OnceLock::new(),
        }
    }

    /// The losses whose partitions are not known.
    pub(super) fn of_directory(&self, path: &Path) -> Vec<Finding> {
        let all = self.directories.iter().zip(self.previews());
        let own = all
            .filter(|it| it.0.0 == path)
            .flat_map(|it| it.1)
            .flatten();
        let is_unnamed = |it: &&Loss| {
            it.path == path || TopicPartition::from_directory_name(name_of(&it.path)).is_none()
        };
        own.filter(is_unnamed).map(finding).collect()
    }

    /// For a partition of the log directory `directory` with a marker of `journal`.
    pub(super) fn of_partition(
        &self,
        directory: &Path,
        path: &Path,
        journal: JournalId,
    ) -> Finding {
        let listed = directory.join(path.file_name().unwrap_or_default());
        if let Some(loss) = self.losses().find(|it| it.path == listed) {
            return Finding {
                file: path.to_owned(),
                ..finding(loss)
            };
        }
        let state = match self.previews().iter().find_map(|it| it.as_ref().err()) {
            Some(error) => format!(", which could not be checked: {error}"),
            None => ". If the node is stopped, `chiplog segments replay` adds them".to_owned(),
        };
        let cause = format!("its last records may be only in the journal {journal}{state}");
        Finding::new(Kind::Note, path.to_owned(), cause)
    }

    fn losses(&self) -> impl Iterator<Item = &Loss> {
        self.previews().iter().flatten().flatten()
    }

    fn previews(&self) -> &[io::Result<Vec<Loss>>] {
        self.losses.get_or_init(|| {
            let of = |(path, own): &(PathBuf, MetaProperties)| {
                // A backup must have its own journals.
                let is_other = |it: &&(_, MetaProperties)| {
                    own.directory_id.is_none() || it.1.directory_id != own.directory_id
                };
                let others = self.directories.iter().filter(is_other);
                preview(path, &Vec::from_iter(others.map(|it| it.0.clone())))
            };
            self.directories.iter().map(of).collect()
        })
    }
}

fn finding(loss: &Loss) -> Finding {
    let cause = format!(
        "{}, so acknowledged records may be lost. Run `chiplog segments replay` with all log directories of the node before a repair",
        loss.cause
    );
    Finding::new(Kind::Missing, loss.path.clone(), cause)
}
