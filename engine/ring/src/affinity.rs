//! Pins threads to cores, and keeps all other threads from inheriting such a core.
//!
//! A pinned shard keeps its ring, its buffers and its partitions' hot data in the caches of one
//! core. A core here is what the kernel calls a CPU, so SMT siblings have different numbers.
//!
//! Invariant: a thread that [`spawn_unpinned`] starts, and a worker that the kernel starts for a ring,
//! runs on the [`shared_cores`].

use crate::executor::with_core;
use std::sync::{Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::{fs, io, process};

/// In place of a thread's id.
const CALLING_THREAD: u32 = 0;

/// `None` until a thread is pinned: all threads then have the cores that they inherit.
static SHARED_CORES: Mutex<Option<Vec<usize>>> = Mutex::new(None);

/// Pins the calling thread to the core with this number.
pub fn pin_to(core: usize) -> io::Result<()> {
    let before = allowed_cores()?;
    lock_shared_cores().get_or_insert(before);
    allow(CALLING_THREAD, &[core])
}

/// Starts a thread that runs on the [`shared_cores`], also if the calling thread is pinned.
pub fn spawn_unpinned<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    spawn_boxed(name, Box::new(run))
}

/// The code that starts a thread is large, and so is compiled once for each type of result.
fn spawn_boxed<T: Send + 'static>(
    name: &str,
    run: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(|| {
        // The lock is held during the call, so that it cannot undo a later `share_cores`.
        if let Some(cores) = &*lock_shared_cores() {
            // Where this is denied, no thread could be pinned either.
            let _ = allow(CALLING_THREAD, cores);
        }
        run()
    })
}

/// The cores of threads that are not pinned, in ascending order: those of [`share_cores`], or else
/// those that the process had before a thread was pinned.
pub fn shared_cores() -> io::Result<Vec<usize>> {
    let shared = lock_shared_cores().clone();
    shared.map_or_else(allowed_cores, Ok)
}

/// Sets the [`shared_cores`] and moves all threads there, pinned ones too. The main thread is left as it
/// is, so that [`cores_of_process`] keeps showing what the process was given. Blocking.
pub fn share_cores(cores: &[usize]) {
    *lock_shared_cores() = Some(cores.to_vec());
    let entries = fs::read_dir("/proc/self/task").into_iter().flatten();
    let threads = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    for thread in threads.filter(|thread| *thread != process::id()) {
        // The thread may have ended, and some kernels do not let their workers be moved.
        let _ = allow(thread, cores);
    }
}

/// Lets the workers that the kernel starts for this thread's runtime follow [`share_cores`].
///
/// # Panics
/// Outside of a runtime.
pub fn update_kernel_workers() {
    with_core(|core| core.driver.borrow().confine_workers());
}

/// The numbers of the cores allowed for the calling thread, in ascending order; never empty.
pub fn allowed_cores() -> io::Result<Vec<usize>> {
    cores_of_process(CALLING_THREAD)
}

/// The numbers of the cores allowed for the main thread of a process, in ascending order; never empty.
pub fn cores_of_process(id: u32) -> io::Result<Vec<usize>> {
    let mut set = set_of(&[]);
    // SAFETY: `set` is valid for writes of its size.
    let rc = unsafe { libc::sched_getaffinity(id.cast_signed(), size_of_val(&set), &mut set) };
    if rc != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: every index is below CPU_SETSIZE, the bound of the set.
    let is_in = |core: &usize| unsafe { libc::CPU_ISSET(*core, &set) };
    Ok((0..libc::CPU_SETSIZE as usize).filter(is_in).collect())
}

/// The kernel's form of `cores`, without those that it cannot hold.
pub(crate) fn set_of(cores: &[usize]) -> libc::cpu_set_t {
    // SAFETY: cpu_set_t is plain data for which all zeroes is the empty set.
    let mut set: libc::cpu_set_t = unsafe { std::mem::zeroed() };
    for &core in cores.iter().filter(|it| **it < libc::CPU_SETSIZE as usize) {
        // SAFETY: `core` is below CPU_SETSIZE, the bound of the set.
        unsafe { libc::CPU_SET(core, &mut set) };
    }
    set
}

fn allow(thread: u32, cores: &[usize]) -> io::Result<()> {
    let set = set_of(cores);
    // SAFETY: `set` is valid for its size.
    match unsafe { libc::sched_setaffinity(thread.cast_signed(), size_of_val(&set), &set) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn lock_shared_cores() -> MutexGuard<'static, Option<Vec<usize>>> {
    SHARED_CORES.lock().expect("lock poisoned")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_thread_keeps_its_core_to_itself() {
        thread::spawn(|| {
            let all = allowed_cores().unwrap();
            let core = all[1 % all.len()];
            pin_to(core).unwrap();
            assert_eq!(allowed_cores().unwrap(), vec![core]);
            assert_eq!(shared_cores().unwrap(), all);
            let started = spawn_unpinned("started", allowed_cores).unwrap();
            assert_eq!(started.join().unwrap().unwrap(), all);
        })
        .join()
        .unwrap();
    }

    #[test]
    fn a_core_that_does_not_exist_is_an_error() {
        let pinned = thread::spawn(|| pin_to(1 << 20)).join().unwrap();
        assert_eq!(pinned.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
