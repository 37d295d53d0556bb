//! The kernel interface that a runtime uses.

use crate::uring_setup::{self, UringSetupError};
use std::sync::OnceLock;

/// The kernel interface of a runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelIoInterfaceKind {
    /// One io_uring per thread.
    IoUring,
    /// The same, and epoll for a thread that a limit leaves no ring. Since Linux 6.14 rings count as locked memory.
    IoUringWithinLimits,
    /// epoll for sockets, and helper threads for calls that may wait for a disk. For kernels and
    /// sandboxes without io_uring; needs more system calls.
    Epoll,
}

/// Environment variable with the default interface: `io_uring` or `epoll`.
const VARIABLE: &str = "CHIPLOG_IO";

impl KernelIoInterfaceKind {
    /// Checks whether an io_uring can be created, and returns the reason if not.
    pub fn probe_io_uring() -> Result<(), UringSetupError> {
        const ENTRIES: u32 = 8;
        uring_setup::set_up(
            ENTRIES,
            ENTRIES,
            uring_setup::UringTaskWorkMode::Cooperative,
        )
        .map(drop)
    }
}

impl Default for KernelIoInterfaceKind {
    /// The interface named by the environment variable `CHIPLOG_IO`; otherwise io_uring if
    /// available.
    ///
    /// # Panics
    /// If the variable has another value.
    fn default() -> Self {
        static DEFAULT: OnceLock<KernelIoInterfaceKind> = OnceLock::new();
        *DEFAULT.get_or_init(|| match std::env::var(VARIABLE).as_deref() {
            Ok("io_uring") => Self::IoUring,
            Ok("epoll") => Self::Epoll,
            Ok(other) => panic!("{VARIABLE}={other}: it must be io_uring or epoll"),
            Err(_) if Self::probe_io_uring().is_ok() => Self::IoUringWithinLimits,
            Err(_) => Self::Epoll,
        })
    }
}
