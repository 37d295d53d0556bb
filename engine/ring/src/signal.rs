//! SIGTERM, SIGINT and SIGHUP as a future: read from a signalfd.
//!
//! A signalfd receives a signal only if every thread blocks it. Threads inherit the signal mask, so
//! `main` must call [`block`] before it starts a second thread.

use crate::descriptor::SharedFd;
use crate::driver::{IoOperationFuture, Syscall};
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};

/// A request to end the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TerminationSignal {
    /// SIGINT: Ctrl-C in the terminal.
    Interrupt,
    /// SIGTERM: a request for an orderly shutdown.
    Terminate,
    /// SIGHUP: the terminal was closed.
    HangUp,
}

/// Blocks SIGTERM, SIGINT and SIGHUP in the calling thread and the threads it will start. An
/// ignored SIGHUP, as set by `nohup`, stays ignored.
pub fn block() -> io::Result<()> {
    let set = signals();
    // SAFETY: the set is valid for the call; no old set is requested.
    match unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &set, std::ptr::null_mut()) } {
        0 => Ok(()),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

/// Whether SIGHUP is ignored, as under `nohup`.
pub fn is_hang_up_ignored() -> bool {
    is_ignored(libc::SIGHUP)
}

/// Ignores SIGXFSZ, so that a write beyond the file size limit (`ulimit -f`) fails with EFBIG
/// instead of ending the process.
pub fn ignore_file_size_limit() {
    // SAFETY: no handler is set that could run.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}

/// Ignores SIGQUIT, with which scripts ask a JVM for a thread dump.
pub fn ignore_quit() {
    // SAFETY: no handler is set that could run.
    unsafe { libc::signal(libc::SIGQUIT, libc::SIG_IGN) };
}

/// Waits for one of the signals that [`block`] must have blocked in all threads.
pub async fn terminated() -> io::Result<TerminationSignal> {
    let set = signals();
    // SAFETY: the set is valid for the call.
    let fd = unsafe { libc::signalfd(-1, &set, libc::SFD_CLOEXEC) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel just returned this descriptor, so it is open and has no other owner.
    let signals = SharedFd::new(unsafe { OwnedFd::from_raw_fd(fd) });
    let events = libc::POLLIN;
    IoOperationFuture::on_descriptor(Syscall::WaitReady { events }, signals.clone())
        .await
        .result()?;
    // SAFETY: signalfd_siginfo is plain data for which zeroes are valid.
    let mut info: libc::signalfd_siginfo = unsafe { std::mem::zeroed() };
    let len = size_of::<libc::signalfd_siginfo>();
    // SAFETY: `info` is valid for writes of its size.
    if unsafe { libc::read(signals.raw(), (&raw mut info).cast(), len) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(match i32::try_from(info.ssi_signo) {
        Ok(libc::SIGINT) => TerminationSignal::Interrupt,
        Ok(libc::SIGHUP) => TerminationSignal::HangUp,
        _ => TerminationSignal::Terminate,
    })
}

/// Lets the kernel reap ended children, including those that the process inherits as the init
/// process of a container. Their exit status is lost, so this is only for processes that never wait
/// for a child.
pub fn reap_children() {
    // SAFETY: to ignore a signal needs no handler. It fails only for signals that do not exist.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
}

fn signals() -> libc::sigset_t {
    // SAFETY: sigset_t is plain data, and is initialised by sigemptyset.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&mut set);
        libc::sigaddset(&mut set, libc::SIGTERM);
        libc::sigaddset(&mut set, libc::SIGINT);
        if !is_ignored(libc::SIGHUP) {
            libc::sigaddset(&mut set, libc::SIGHUP);
        }
        set
    }
}

fn is_ignored(signal: libc::c_int) -> bool {
    // SAFETY: sigaction is plain data; without a new action the call only writes the present one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
