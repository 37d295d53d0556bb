//! Chooses the kernel interface for I/O at startup.

use ring::{IoInterface, UringSetupError};

/// Returns the configured interface, or else io_uring if it is available and epoll otherwise.
///
/// Logs the interface and, if it is not io_uring, the reason.
pub fn choose(wanted: Option<IoInterface>) -> Result<IoInterface, UringSetupError> {
    let rejection = match wanted {
        Some(IoInterface::Epoll) => {
            tracing::info!("io=epoll, as chiplog.io says");
            return Ok(IoInterface::Epoll);
        }
        Some(IoInterface::IoUring) => IoInterface::probe_io_uring().map(|_| None)?,
        None => IoInterface::probe_io_uring().err(),
    };
    let Some(rejection) = rejection else {
        tracing::info!("io=io_uring");
        return Ok(IoInterface::IoUring);
    };
    tracing::warn!("io=epoll, because io_uring cannot be used: {rejection}");
    Ok(IoInterface::Epoll)
}
