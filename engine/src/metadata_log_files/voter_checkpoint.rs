//! The file `chiplog.voter` in the metadata log's directory: whether a controller's log has all that it has
//! acknowledged. It holds its own birth time, which no copy of the file keeps. Kafka ignores it. Blocking.

use std::io;
use std::path::{Path, PathBuf};

use crate::directory::run_checkpoint::{birth_time_ns, is_copy};
use crate::disk::atomic_file::{self, Properties};

/// What the file says about the log beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KraftVoterCheckpoint {
    /// Nothing is known to be missing.
    Complete,
    /// The directory was empty at a start, and has not caught up with a leader since.
    Empty,
    /// Likewise, but the directory has had a log before.
    Lost,
    /// The file is a copy, so the directory may be a backup.
    Copied,
    /// The quorum was recovered without this node, and does not continue its log.
    Superseded,
}

impl KraftVoterCheckpoint {
    const ALL: [Self; 5] = [
        Self::Lost,
        Self::Complete,
        Self::Empty,
        Self::Copied,
        Self::Superseded,
    ];

    /// The path of the file in the metadata log's `directory`.
    pub fn path(directory: &Path) -> PathBuf {
        directory.join("chiplog.voter")
    }

    /// Reads the file; `None` if it is missing or incomplete.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let path = Self::path(directory);
        let Some(values) = Properties::read(&path)? else {
            return Ok(None);
        };
        let name = values.get::<String>("state");
        let mut all = Self::ALL.into_iter();
        Ok(match all.find(|it| name.as_deref() == Some(it.name())) {
            Some(Self::Complete) if is_copy(&path, values.get("birth.time.ns"))? => {
                Some(Self::Copied)
            }
            state => state,
        })
    }

    /// Replaces the file durably. A doubt that returned after a power loss could wait for voters that are gone.
    pub fn write(self, directory: &Path) -> io::Result<()> {
        let (path, name) = (Self::path(directory), self.name());
        let text = format!("version=1\nstate={name}\n");
        if self != Self::Complete {
            return atomic_file::replace(&path, text.as_bytes());
        }
        atomic_file::replace_with(&path, |new_file| {
            let birth = birth_time_ns(new_file)?.map(|it| format!("birth.time.ns={it}\n"));
            Ok(text + &birth.unwrap_or_default())
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Empty => "empty",
            Self::Lost => "lost",
            Self::Copied => "copied",
            Self::Superseded => "superseded",
        }
    }
}
