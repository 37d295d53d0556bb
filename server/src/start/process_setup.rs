//! Sets what applies to the whole process: signals, the handling of panics, the limit on open files, and the output of the log.

use logging::output;

use super::BrokerStartOrRunError;

/// Sets the signals and limits of the process. To be called before [`super::serve`], and before any thread is started:
/// threads inherit blocked signals, and make it slow to reserve descriptors.
pub fn prepare_process() -> Result<(), BrokerStartOrRunError> {
    ring::signal::block().map_err(|source| BrokerStartOrRunError::System {
        what: "could not block signals",
        source,
    })?;
    ring::signal::ignore_file_size_limit();
    ring::signal::ignore_quit();
    if std::process::id() == 1 {
        ring::signal::reap_children();
    }
    abort_on_panic();
    raise_file_limit();
    output::start().map_err(|source| BrokerStartOrRunError::System {
        what: "could not start a thread",
        source,
    })
}

/// Raises the limit on open files, and reserves a quarter of it for closed segments. Their number
/// is limited further, since the kernel also limits the memory maps of a process.
pub(super) fn raise_file_limit() {
    const OPEN_SEGMENTS_MAX: u64 = 16_384;
    const OPEN_SEGMENTS_MIN: u64 = 16;
    /// The kernel needs 8 bytes for each.
    const RESERVED_DESCRIPTORS: u64 = 16_384;
    match ring::file_limit::raise() {
        Ok(files) => {
            let reserved = ring::file_limit::reserve_descriptors(files.min(RESERVED_DESCRIPTORS));
            if let Err(error) = reserved {
                tracing::info!(%error, "could not reserve descriptors; accepting may pause briefly");
            }
            let segments = (files / 4).clamp(OPEN_SEGMENTS_MIN, OPEN_SEGMENTS_MAX);
            engine::set_open_segments_max(segments as usize);
            tracing::debug!(
                files,
                segments,
                "limits on open files and closed segments kept open"
            );
        }
        Err(error) => tracing::warn!(%error, "could not raise the limit on open files"),
    }
}

/// Ends the process after a panic, since an invariant is broken.
fn abort_on_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        output::flush();
        print(panic);
        std::process::abort();
    }));
}
