//! The kernel's reports of names that are added to directories or removed from them (inotify). Writes cause none.

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use rustix::io::Errno;
use std::collections::VecDeque;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// Those in directories that are not watched are never reported.
const OWN_REMOVALS_MAX: usize = 1024;

/// The segments that this process has removed or replaced under their names, until that is reported. `None` before the first watch.
static OWN_REMOVALS: Mutex<Option<VecDeque<PathBuf>>> = Mutex::new(None);

/// Identifies a watched directory, also after it is renamed.
pub(crate) type WatchId = i32;

/// A queue of changes.
pub(crate) struct Watch(OwnedFd);

/// One change, with the name that it concerns. Only [`Watch::add_names`] has all of them reported.
pub(crate) enum Change {
    Added(WatchId, String),
    RenamedAway(String),
    Removed(WatchId, String),
    /// The queue was full, and lacks later changes.
    Overflow,
}

impl Watch {
    pub(crate) fn new() -> io::Result<Self> {
        OWN_REMOVALS
            .lock()
            .expect("lock poisoned")
            .get_or_insert_default();
        Ok(Self(inotify::init(CreateFlags::CLOEXEC)?))
    }

    /// Reports all changes of the names in a directory.
    pub(crate) fn add_names(&self, directory: &Path) -> io::Result<WatchId> {
        let all = WatchFlags::CREATE | WatchFlags::MOVE | WatchFlags::DELETE;
        Ok(inotify::add_watch(
            &self.0,
            directory,
            all | WatchFlags::ONLYDIR,
        )?)
    }

    /// Reports only the removals in a directory, and the renames that may replace a file in it.
    pub(crate) fn add_removals(&self, directory: &Path) -> io::Result<WatchId> {
        Ok(inotify::add_watch(
            &self.0,
            directory,
            WatchFlags::DELETE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR,
        )?)
    }

    pub(crate) fn remove(&self, id: WatchId) {
        // The kernel has ended the watch of a deleted directory.
        let _ = inotify::remove_watch(&self.0, id);
    }

    /// Blocks until there are changes.
    pub(crate) fn wait(&self) -> io::Result<Vec<Change>> {
        let mut buffer = [MaybeUninit::uninit(); 8192];
        let (mut reader, mut changes) = (inotify::Reader::new(&self.0, &mut buffer), Vec::new());
        while changes.is_empty() || !reader.is_buffer_empty() {
            let event = match reader.next() {
                Err(Errno::INTR) => continue,
                event => event?,
            };
            let (id, flags) = (event.wd(), event.events());
            let name = event
                .file_name()
                .map(|it| it.to_string_lossy().into_owned());
            changes.push(match name {
                None if flags.contains(ReadFlags::QUEUE_OVERFLOW) => Change::Overflow,
                None => continue,
                Some(name) if flags.contains(ReadFlags::DELETE) => Change::Removed(id, name),
                Some(name) if flags.contains(ReadFlags::MOVED_FROM) => Change::RenamedAway(name),
                Some(name) => Change::Added(id, name),
            });
        }
        Ok(changes)
    }
}

/// Whether this process has removed the segment at `path`. It is true once for each removal.
pub(crate) fn take_own_removal(path: &Path) -> bool {
    let mut own = OWN_REMOVALS.lock().expect("lock poisoned");
    let take = |own: &mut VecDeque<PathBuf>| own.remove(own.iter().position(|it| it == path)?);
    own.as_mut().and_then(take).is_some()
}

/// Whether this process has a removed file open that had the last two parts of `path`. A doubt counts as yes.
pub(crate) fn is_open_and_removed(path: &Path) -> bool {
    let mut shown = path.as_os_str().to_owned();
    shown.push(" (deleted)");
    let is_same = |target: PathBuf| {
        let mut parts = target
            .iter()
            .rev()
            .zip(Path::new(&shown).iter().rev())
            .take(2);
        parts.all(|(one, other)| one == other)
    };
    std::fs::read_dir("/proc/self/fd").map_or(true, |descriptors| {
        let mut links = descriptors.flatten();
        links.any(|it| std::fs::read_link(it.path()).is_ok_and(is_same))
    })
}

/// Makes a call that removes or replaces `path`, so that a watch can tell it from that of another program.
pub(super) fn own_removal(path: &Path, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    if path.extension().is_none_or(|it| it != "log") {
        return call();
    }
    if let Some(own) = OWN_REMOVALS.lock().expect("lock poisoned").as_mut() {
        if own.len() == OWN_REMOVALS_MAX {
            own.pop_front();
        }
        own.push_back(path.to_owned());
    }
    call().inspect_err(|_| _ = take_own_removal(path))
}
