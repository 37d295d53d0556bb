//! Chooses the kernel interface for I/O at startup.

use ring::{KernelIoInterfaceKind, UringSetupError};

/// Returns the configured interface, or else io_uring if it is available and epoll otherwise.
///
/// Logs the interface and, if it is not io_uring, the reason.
pub fn choose(
    wanted: Option<KernelIoInterfaceKind>,
) -> Result<KernelIoInterfaceKind, UringSetupError> {
    let rejection = match wanted {
        Some(KernelIoInterfaceKind::Epoll) => {
            tracing::info!("io=epoll, as chiplog.io says");
            return Ok(KernelIoInterfaceKind::Epoll);
        }
        Some(KernelIoInterfaceKind::IoUring) => {
            KernelIoInterfaceKind::probe_io_uring().map(|_| None)?
        }
        Some(KernelIoInterfaceKind::IoUringWithinLimits) | None => {
            KernelIoInterfaceKind::probe_io_uring().err()
        }
    };
    let Some(rejection) = rejection else {
        tracing::info!("io=io_uring");
        return Ok(wanted.unwrap_or(KernelIoInterfaceKind::IoUringWithinLimits));
    };
    tracing::warn!("io=epoll, because io_uring cannot be used: {rejection}");
    Ok(KernelIoInterfaceKind::Epoll)
}
