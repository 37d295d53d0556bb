//! What the journals of log directories mean for a check: the losses that their replay would report.

use super::layout::{name_of, refusal};
use super::{Finding, Kind};
use crate::TopicPartition;
use crate::directory::meta_properties::MetaProperties;
use crate::journal::Loss;
use crate::journal::format::Marker;
use crate::journal::replay::{has_journal, has_journals, markers_in, preview};
use protocol::ids::Uuid;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The journals of the log directories that are checked together. A partition may have moved from one to another.
#[derive(Debug, Default)]
pub struct Journals {
    /// Each with its `directory.id`.
    directories: Vec<(PathBuf, Option<Uuid>)>,
    /// For each of them. The journals are read when a check first needs them.
    losses: OnceLock<Vec<io::Result<Vec<Loss>>>>,
}

impl Journals {
    /// Leaves out the paths that are no log directories.
    pub fn in_all(paths: &[PathBuf]) -> Self {
        let identify = |it: &PathBuf| {
            let identity = MetaProperties::read(it).ok().flatten();
            let is_log_dir = identity.is_some() || has_journals(it).unwrap_or(false);
            is_log_dir.then(|| (it.clone(), identity.and_then(|it| it.directory_id)))
        };
        Self {
            directories: paths.iter().filter_map(identify).collect(),
            losses: OnceLock::new(),
        }
    }

    /// The losses whose partitions are not known, or why the journals of this directory could not be checked.
    pub(super) fn of_directory(&self, path: &Path) -> io::Result<Vec<Finding>> {
        let is_unnamed = |it: &&Loss| {
            it.path == path || TopicPartition::from_directory_name(name_of(&it.path)).is_none()
        };
        match self
            .directories
            .iter()
            .position(|it| it.0 == path)
            .map(|at| &self.previews()[at])
        {
            Some(Ok(losses)) => Ok(losses
                .iter()
                .filter(is_unnamed)
                .map(|it| finding(&it.path, &it.cause))
                .collect()),
            // A running node removes files.
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(refusal(
                path,
                &format!("its journals could not be checked: {error}"),
            )),
            _ => Ok(Vec::new()),
        }
    }

    /// For a partition in the log directory `directory`.
    pub(super) fn of_partition(&self, directory: &Path, path: &Path, marker: Marker) -> Finding {
        let (listed, journal) = (directory.join(name_of(path)), marker.journal);
        if let Some(loss) = self.losses().find(|it| it.path == listed) {
            return finding(path, &loss.cause);
        }
        // This needs no preview, which a running node or an error may have prevented. A node removes the marker first.
        let lacks = |it: &(PathBuf, _)| matches!(has_journal(&it.0, journal), Ok(false));
        if !self.directories.is_empty()
            && self.directories.iter().all(lacks)
            && markers_in(path).is_ok_and(|it| it.contains(&marker))
        {
            return finding(path, &format!("the journal {journal} is missing"));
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
            let of = |(path, own): &(PathBuf, Option<Uuid>)| {
                // A backup must have its own journals.
                let is_other = |it: &&(_, Option<Uuid>)| own.is_none() || it.1 != *own;
                let others = self.directories.iter().filter(is_other);
                preview(path, &Vec::from_iter(others.map(|it| it.0.clone())))
            };
            self.directories.iter().map(of).collect()
        })
    }
}

fn finding(path: &Path, cause: &str) -> Finding {
    let cause = format!(
        "{cause}, so acknowledged records may be lost. Run `chiplog segments replay` with all log directories of the node before a repair"
    );
    Finding::new(Kind::Missing, path.to_owned(), cause)
}
