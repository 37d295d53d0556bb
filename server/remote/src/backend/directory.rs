//! What a directory needs beyond object_store's `LocalFileSystem`.
//!
//! That would create a vanished root again, and leave a whole segment to one sync. It writes `<key>#1` and renames
//! it, but can neither list nor delete such a staged file after a kill.

use std::fmt;
use std::fs::{self, File};
use std::io::{
    self,
    ErrorKind::{InvalidFilename, NotFound},
};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use object_store::local::LocalFileSystem;

use super::{Object, unavailable};
use crate::Result;
use crate::worker::unblock;

/// What happens if the root does not exist, and has not been seen before.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MissingRoot {
    Create,
    Fail,
}

pub(crate) struct Directory {
    root: PathBuf,
    missing: MissingRoot,
    opened: OnceLock<Opened>,
}

struct Opened {
    objects: LocalFileSystem,
    /// Without symbolic links, as `objects` has it.
    root: PathBuf,
    device: u64,
}

impl Directory {
    pub fn new(root: PathBuf, missing: MissingRoot) -> Arc<Directory> {
        let opened = OnceLock::new();
        Arc::new(Directory {
            root,
            missing,
            opened,
        })
    }

    pub(super) async fn objects(self: &Arc<Self>) -> Result<&LocalFileSystem> {
        loop {
            match self.opened.get() {
                Some(opened) => return Ok(&opened.objects),
                None => self.check().await?,
            }
        }
    }

    pub(super) async fn check(self: &Arc<Self>) -> Result<()> {
        self.run("", |_, _| Ok(())).await
    }

    /// Checks the root, and calls one of the functions below with it, on a thread that may block.
    pub(super) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        key: &str,
        call: fn(&Path, &str) -> io::Result<T>,
    ) -> Result<T> {
        let (this, key) = (self.clone(), key.to_owned());
        unblock(move || {
            let result = this.checked_root().and_then(|root| call(root, &key));
            result.map_err(|error| unavailable(&this, &key, &error))
        })
        .await
    }

    pub(super) fn mount_point(root: &Path, _key: &str) -> io::Result<PathBuf> {
        let device = fs::metadata(root)?.dev();
        let is_on_device = |it: &&Path| fs::metadata(it).is_ok_and(|it| it.dev() == device);
        Ok(root
            .ancestors()
            .take_while(is_on_device)
            .last()
            .unwrap_or(root)
            .to_owned())
    }

    pub(super) fn write_back(root: &Path, key: &str) -> io::Result<()> {
        let file = File::open(root.join(format!("{key}#1")))?;
        // Not every file system can do this. The final sync reports failed writes.
        let _ = ring::write_back_and_evict(&file);
        Ok(())
    }

    pub(super) fn remove_staged(root: &Path, key: &str) -> io::Result<()> {
        let mut number = 1;
        while if_found(fs::remove_file(root.join(format!("{key}#{number}"))))?.is_some() {
            number += 1;
        }
        Ok(())
    }

    /// Durably deletes an object, its staged files, and the directories that are empty then.
    pub(super) fn delete(root: &Path, key: &str) -> io::Result<()> {
        let path = root.join(key);
        Self::remove_staged(root, key)?;
        if_found(fs::remove_file(&path))?;
        for parent in path
            .ancestors()
            .skip(1)
            .take_while(|it| it.starts_with(root))
        {
            let stays = parent == root || if_found(fs::remove_dir(parent)).is_err();
            if stays && let Some(directory) = if_found(File::open(parent))? {
                return directory.sync_all();
            }
        }
        Err(NotFound.into())
    }

    pub(super) fn list(root: &Path, start: &str) -> io::Result<Vec<Object>> {
        let (mut objects, mut folders) = (Vec::new(), vec![String::new()]);
        while let Some(folder) = folders.pop() {
            for entry in if_found(fs::read_dir(root.join(&folder)))?
                .into_iter()
                .flatten()
            {
                let entry = entry?;
                let key = format!("{folder}{}", entry.file_name().display());
                let Some(metadata) = if_found(fs::metadata(entry.path()))? else {
                    continue;
                };
                if metadata.is_dir() {
                    let folder = key + "/";
                    if (folder.starts_with(start) || start.starts_with(&folder))
                        && folder != "lost+found/"
                    {
                        folders.push(folder);
                    }
                } else if key.starts_with(start) {
                    objects.push(Object {
                        key,
                        size: metadata.len(),
                        modified_ms: metadata.mtime().saturating_mul(1000),
                        name: None,
                    });
                }
            }
        }
        Ok(objects)
    }

    fn checked_root(&self) -> io::Result<&Path> {
        let Some(Opened { root, device, .. }) = self.opened.get() else {
            let opened = self.open()?;
            return Ok(&self.opened.get_or_init(|| opened).root);
        };
        // An unmounted file system leaves an empty directory. Mounted again, it may have another number.
        match if_found(fs::metadata(root))? {
            Some(now) if now.dev() == *device || fs::read_dir(root)?.next().is_some() => Ok(root),
            _ => Err(io::Error::other(
                "it has vanished or was unmounted. Put it back; a restart would begin an empty store",
            )),
        }
    }

    fn open(&self) -> io::Result<Opened> {
        if self.missing == MissingRoot::Create && !self.root.try_exists()? {
            let created = self.root.ancestors().take_while(|it| !it.exists()).count();
            fs::create_dir_all(&self.root)?;
            for parent in self.root.ancestors().skip(1).take(created) {
                File::open(parent)?.sync_all()?;
            }
            tracing::info!("created the {self} as an empty store for tiered storage");
        }
        let root = self.root.canonicalize()?;
        fs::read_dir(&root)?;
        Ok(Opened {
            objects: LocalFileSystem::new_with_prefix(&root)?.with_fsync(true),
            device: fs::metadata(&root)?.dev(),
            root,
        })
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "directory {}", self.root.display())
    }
}

/// No file exists either whose name is too long, as for a topic of more than 232 characters.
fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), NotFound | InvalidFilename) => Ok(None),
        result => result.map(Some),
    }
}
