//! Injects failures in tests: into the next write on the ring (`inject`), or into any call of
//! `disk` (`watch`). Not compiled outside tests.
//!
//! Works per thread. While the disk is watched, every call is counted. One call can fail, or be the
//! last one before a simulated crash. The watch records what a power loss would leave: the content
//! of files and names of directories at their last sync.

use bytes::Bytes;
use ring::file::File;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};
use std::panic::Location;
use std::path::Path;
use std::{fs, io};

/// A failure of the next write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct InjectedDiskWriteFault {
    /// Number of bytes that are still written.
    pub(crate) bytes_written: usize,
    /// The error number of the write.
    pub(crate) errno: i32,
    /// The error number of truncating the file afterwards, if that fails too.
    pub(crate) truncate_errno: Option<i32>,
}

/// The failure of one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InjectedDiskCallFault {
    /// The call fails with this error number.
    Error(i32),
    /// The call and all later ones have no effect; a write may be done partially.
    Crash,
}

/// The state of a watched disk.
#[derive(Debug, Default)]
struct DiskFaultInjectorState {
    calls: u64,
    injected: Option<(u64, InjectedDiskCallFault)>,
    crashed: bool,
    sites: BTreeMap<DiskCallSite, u64>,
    site: Option<DiskCallSite>,
    durable: SimulatedDiskDurableState,
}

/// A place in the source that makes a call: file and line.
pub(crate) type DiskCallSite = (&'static str, u32);

/// The result of a watch.
#[derive(Debug)]
pub(crate) struct DiskFaultInjectorReport {
    /// Number of calls.
    pub(crate) calls: u64,
    /// The call sites of those calls, each with the number of its first.
    pub(crate) sites: BTreeMap<DiskCallSite, u64>,
    /// What a power loss would leave.
    pub(crate) durable: SimulatedDiskDurableState,
}

/// The durable state: contents of files and names in directories, by inode.
#[derive(Debug, Default)]
pub(crate) struct SimulatedDiskDurableState {
    contents: HashMap<u64, Vec<u8>>,
    names: HashMap<u64, DirectoryListing>,
}

/// The names in a directory, with their inodes.
type DirectoryListing = BTreeMap<String, u64>;

thread_local! {
    static WRITE: Cell<Option<InjectedDiskWriteFault>> = const { Cell::new(None) };
    static TRUNCATE: Cell<Option<i32>> = const { Cell::new(None) };
    static COLD: Cell<bool> = const { Cell::new(false) };
    static BEFORE_RENAME: Cell<Option<Box<dyn FnOnce()>>> = const { Cell::new(None) };
    static UNFLUSHED_FULL: Cell<bool> = const { Cell::new(false) };
    static COPIES_THAT_FIT: Cell<Option<u32>> = const { Cell::new(None) };
    static WATCHED: RefCell<Option<DiskFaultInjectorState>> = const { RefCell::new(None) };
}

/// Makes the next write of this thread fail.
pub(crate) fn inject(fault: InjectedDiskWriteFault) {
    WRITE.set(Some(fault));
}

/// Makes one `write_copy_at` of this thread lack space, after `count` others.
pub(crate) fn fail_copy_after(count: u32) {
    COPIES_THAT_FIT.set(Some(count));
}

/// Called before a `write_copy_at`.
pub(crate) fn before_copy() -> io::Result<()> {
    match COPIES_THAT_FIT.replace(COPIES_THAT_FIT.get().and_then(|it| it.checked_sub(1))) {
        Some(0) => Err(rustix::io::Errno::NOSPC.into()),
        _ => Ok(()),
    }
}

/// Makes the page cache appear empty to this thread, or not.
pub(crate) fn set_cold(cold: bool) {
    COLD.set(cold);
}

/// Whether the page cache appears empty.
pub(crate) fn is_cold() -> bool {
    COLD.get()
}

/// Runs `call` before this thread's next rename, like a concurrent change.
pub(crate) fn before_next_rename(call: impl FnOnce() + 'static) {
    BEFORE_RENAME.set(Some(Box::new(call)));
}

/// Makes this thread believe that too many segments wait for a flush, or not.
pub(crate) fn set_unflushed_full(taken: bool) {
    UNFLUSHED_FULL.set(taken);
}

/// Whether a segment that is closed must be synced first.
pub(crate) fn is_unflushed_full() -> bool {
    UNFLUSHED_FULL.get()
}

/// Removes an injected failure that has not occurred.
pub(crate) fn clear() {
    WRITE.set(None);
}

/// Counts this thread's calls from now on. The call with the given number fails.
pub(crate) fn watch(injected: Option<(u64, InjectedDiskCallFault)>) {
    WATCHED.set(Some(DiskFaultInjectorState {
        injected,
        ..DiskFaultInjectorState::default()
    }));
}

/// Like [`watch`], for the next process on a disk that has kept its power.
pub(crate) fn watch_again(
    durable: SimulatedDiskDurableState,
    injected: Option<(u64, InjectedDiskCallFault)>,
) {
    WATCHED.set(Some(DiskFaultInjectorState {
        injected,
        durable,
        ..DiskFaultInjectorState::default()
    }));
}

/// Whether the simulated crash has occurred.
pub(crate) fn has_crashed() -> bool {
    WATCHED.with_borrow(|watched| watched.as_ref().is_some_and(|watched| watched.crashed))
}

/// The place of the failed call, if the failure has occurred.
pub(crate) fn injected_site() -> Option<DiskCallSite> {
    WATCHED.with_borrow(|watched| watched.as_ref()?.site)
}

/// Ends the watch if there is one, also in a test that panicked.
pub(crate) fn abort_watch() {
    WATCHED.take();
}

/// Ends the watch and returns its result.
pub(crate) fn unwatch() -> DiskFaultInjectorReport {
    let watched = WATCHED.take().expect("the disk is watched");
    DiskFaultInjectorReport {
        calls: watched.calls,
        sites: watched.sites,
        durable: watched.durable,
    }
}

/// Runs a blocking call: on this thread while its disk is watched, since the watch is per thread.
pub(crate) fn offload<T: Send + 'static>(
    disk: ring::MountedFileSystem,
    work: ring::DiskCallKind,
    call: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> {
    let watched = WATCHED.with_borrow(Option::is_some);
    let (here, elsewhere) = match watched {
        true => (Some(call()), None),
        false => (None, Some(disk.offload(work, call))),
    };
    async move {
        match elsewhere {
            Some(outcome) => outcome.await,
            None => here.expect("run on this thread"),
        }
    }
}

/// Called before a write on the ring; a failing one writes half of its bytes.
pub(crate) fn before_write(
    site: &Location<'static>,
    file: &File,
    pieces: &[Bytes],
    position: u64,
) -> io::Result<()> {
    let Some(fault) = WRITE.take() else {
        let bytes = || pieces.concat();
        return before_partial(site, || {
            let file = file.try_clone_std().expect("a descriptor is left");
            let bytes = bytes();
            let _ = file.write_all_at(&bytes[..bytes.len() / 2], position);
        });
    };
    TRUNCATE.set(fault.truncate_errno);
    let mut bytes = pieces.concat();
    bytes.truncate(fault.bytes_written);
    file.try_clone_std()?.write_all_at(&bytes, position)?;
    Err(io::Error::from_raw_os_error(fault.errno))
}

/// Called before a file is truncated on the ring.
pub(crate) fn before_truncate(site: &Location<'static>) -> io::Result<()> {
    match TRUNCATE.take() {
        Some(errno) => Err(io::Error::from_raw_os_error(errno)),
        None => before(site),
    }
}

/// Called before a file is renamed.
pub(crate) fn before_rename(site: &Location<'static>) -> io::Result<()> {
    if let Some(call) = BEFORE_RENAME.take() {
        call();
    }
    before(site)
}

/// Called before a call of `disk`.
pub(crate) fn before(site: &Location<'static>) -> io::Result<()> {
    WATCHED.with_borrow_mut(|watched| match watched {
        Some(watched) => watched.count((site.file(), site.line())),
        None => Ok(()),
    })
}

/// Called before a blocking write; a failing one writes half of its bytes.
pub(crate) fn before_bytes(
    site: &Location<'static>,
    file: &fs::File,
    bytes: &[u8],
    position: u64,
) -> io::Result<()> {
    before_partial(site, || {
        let _ = file.write_all_at(&bytes[..bytes.len() / 2], position);
    })
}

/// The same for a vectored one.
pub(crate) fn before_slices(
    site: &Location<'static>,
    file: impl AsFd,
    slices: &[io::IoSlice<'_>],
    position: u64,
) -> io::Result<()> {
    before_partial(site, || {
        let bytes = Vec::from_iter(slices.iter().flat_map(|it| it.iter().copied()));
        let _ = rustix::io::pwrite(file, &bytes[..bytes.len() / 2], position);
    })
}

/// Called after a vectored write, which includes a sync if the file was opened for that.
pub(crate) fn after_write(file: impl AsFd) -> io::Result<()> {
    match rustix::fs::fcntl_getfl(&file)?.intersects(rustix::fs::OFlags::DSYNC) {
        true => sync(Location::caller(), file).map(drop),
        false => Ok(()),
    }
}

/// Called before a call that may be done partially when it fails.
fn before_partial(site: &Location<'static>, half_way: impl FnOnce()) -> io::Result<()> {
    let was_crashed = has_crashed();
    before(site).inspect_err(|_| {
        if !was_crashed {
            half_way();
        }
    })
}

/// Replaces a sync: returns true if the disk is watched and recorded it.
pub(crate) fn sync(site: &Location<'static>, file: impl AsFd) -> io::Result<bool> {
    before(site)?;
    WATCHED.with_borrow_mut(|watched| {
        let Some(watched) = watched else {
            return Ok(false);
        };
        let link = format!("/proc/self/fd/{}", file.as_fd().as_raw_fd());
        let metadata = fs::metadata(&link)?;
        let (inode, link) = (metadata.ino(), Path::new(&link));
        match metadata.is_dir() {
            true => drop(watched.durable.names.insert(inode, names(link)?)),
            false => drop(watched.durable.contents.insert(inode, fs::read(link)?)),
        }
        Ok(true)
    })
}

/// Replaces a sync of a directory's file system: returns true if the disk is watched and recorded
/// it.
pub(crate) fn sync_tree(site: &Location<'static>, directory: impl AsFd) -> io::Result<bool> {
    before(site)?;
    let link = format!("/proc/self/fd/{}", directory.as_fd().as_raw_fd());
    WATCHED.with_borrow_mut(|watched| match watched {
        Some(watched) => watched.durable.all_below(Path::new(&link)).map(|()| true),
        None => Ok(false),
    })
}

/// Marks the current content of a directory as durable.
pub(crate) fn is_durable(directory: &Path) {
    WATCHED.with_borrow_mut(|watched| {
        let watched = watched.as_mut().expect("the disk is watched");
        let noted = watched.durable.all_below(directory);
        noted.expect("readable directory");
    });
}

fn names(directory: &Path) -> io::Result<DirectoryListing> {
    let entries = fs::read_dir(directory)?;
    let entry = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        Ok((
            entry.file_name().to_string_lossy().into_owned(),
            entry.ino(),
        ))
    };
    entries.map(entry).collect()
}

impl DiskFaultInjectorState {
    fn count(&mut self, site: DiskCallSite) -> io::Result<()> {
        let number = self.calls;
        self.calls += 1;
        self.sites.entry(site).or_insert(number);
        let injected = self.injected.filter(|(at, _)| *at == number);
        if injected.is_some() {
            self.site = Some(site);
        }
        match injected {
            _ if self.crashed => Err(io::Error::other("after the crash")),
            None => Ok(()),
            Some((_, InjectedDiskCallFault::Error(errno))) => {
                Err(io::Error::from_raw_os_error(errno))
            }
            Some((_, InjectedDiskCallFault::Crash)) => {
                self.crashed = true;
                Err(io::Error::other("crash"))
            }
        }
    }
}

impl SimulatedDiskDurableState {
    fn all_below(&mut self, directory: &Path) -> io::Result<()> {
        self.names
            .insert(fs::metadata(directory)?.ino(), names(directory)?);
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let metadata = fs::metadata(&path)?;
            match metadata.is_dir() {
                true => self.all_below(&path)?,
                false => drop(self.contents.insert(metadata.ino(), fs::read(&path)?)),
            }
        }
        Ok(())
    }

    /// Changes a directory to a state that a power loss may leave. Names changed since the last
    /// sync are the old ones, the new ones, or both; unsynced data at the end of a file may be
    /// missing or zeroes. `below(n)` returns a random number below n.
    pub(crate) fn lose_power(&self, directory: &Path, below: &mut dyn FnMut(usize) -> usize) {
        if !directory.exists() {
            return; // It was not created before the crash.
        }
        let mut last = SimulatedDiskDurableState::default();
        last.all_below(directory).expect("a readable path");
        let inode = fs::metadata(directory).expect("a readable path").ino();
        for entry in fs::read_dir(directory).expect("a readable path") {
            let path = entry.expect("a readable path").path();
            let removed = match path.is_dir() {
                true => fs::remove_dir_all(&path),
                false => fs::remove_file(&path),
            };
            removed.expect("a removable path");
        }
        self.leave(inode, directory, &last, below);
    }

    fn leave(
        &self,
        inode: u64,
        directory: &Path,
        last: &SimulatedDiskDurableState,
        below: &mut dyn FnMut(usize) -> usize,
    ) {
        let nothing = DirectoryListing::new();
        let before = self.names.get(&inode).unwrap_or(&nothing);
        let now = last.names.get(&inode).unwrap_or(before);
        let is_directory =
            |inode: &u64| self.names.contains_key(inode) || last.names.contains_key(inode);
        for (name, inode) in names_left(before, now, &is_directory, below) {
            let path = directory.join(name);
            if is_directory(&inode) {
                fs::create_dir(&path).expect("a new directory");
                self.leave(inode, &path, last, below);
                continue;
            }
            let synced = self.contents.get(&inode).cloned().unwrap_or_default();
            let written = last.contents.get(&inode).cloned();
            let written = written.unwrap_or_else(|| synced.clone());
            fs::write(path, partial_content(synced, written, below)).expect("a writable path");
        }
    }
}

/// The names that a power loss leaves: of each file the old name, the new one, or both (directories
/// have only one). If two files had the same name, one has it and the other has its new name.
fn names_left(
    before: &DirectoryListing,
    now: &DirectoryListing,
    is_directory: &dyn Fn(&u64) -> bool,
    below: &mut dyn FnMut(usize) -> usize,
) -> DirectoryListing {
    let mut left = DirectoryListing::new();
    let inodes: BTreeSet<u64> = before.values().chain(now.values()).copied().collect();
    let mut given_up = Vec::new();
    for inode in inodes {
        let of = |names: &DirectoryListing| {
            let of = names.iter().filter(|(_, named)| **named == inode);
            of.map(|(name, _)| name.clone()).collect::<Vec<_>>()
        };
        let (former, latest) = (of(before), of(now));
        let choice = below(if is_directory(&inode) { 2 } else { 3 });
        if choice > 0 || former == latest {
            left.extend(latest.into_iter().map(|name| (name, inode)));
        }
        if choice != 1 && before != now {
            given_up.extend(former.into_iter().map(|name| (name, inode)));
        }
    }
    for (name, inode) in given_up {
        // If another file has the name, this one was renamed or removed before.
        let is_taken = left.contains_key(&name);
        let latest = now.iter().filter(|(_, named)| **named == inode && is_taken);
        let latest: Vec<_> = latest.map(|(name, _)| (name.clone(), inode)).collect();
        left.extend(latest);
        left.entry(name).or_insert(inode);
    }
    for (name, latest) in now {
        // A replaced file has either the old or the new content.
        if let Some(former) = before.get(name) {
            let either = [*former, *latest][below(2)];
            left.entry(name.clone()).or_insert(either);
        }
    }
    left
}

fn partial_content(
    synced: Vec<u8>,
    mut last: Vec<u8>,
    below: &mut dyn FnMut(usize) -> usize,
) -> Vec<u8> {
    let grown = last.len().saturating_sub(synced.len());
    match below(4) {
        0 => synced,
        1 if grown > 0 => {
            last.truncate(synced.len() + below(grown));
            last
        }
        2 if grown > 0 => {
            let from = synced.len() + below(grown);
            last[from..].fill(0);
            last
        }
        _ => last,
    }
}
