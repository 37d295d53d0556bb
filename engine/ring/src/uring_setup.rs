//! Sets up an io_uring in the best mode that the kernel supports, and reports missing features in
//! one line.
//!
//! Must not know tasks or operations. Used only at start-up.

use io_uring::{IoUring, Probe, opcode, squeue};
use std::io;

/// Why an io_uring could not be created. `Display` prints one line for the operator: what is
/// missing and how to fix it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UringSetupError {
    /// `io_uring_setup` was denied by `kernel.io_uring_disabled`, which has this value.
    #[error(
        "io_uring is forbidden on this machine: kernel.io_uring_disabled is {0}; \
         run `sysctl -w kernel.io_uring_disabled=0`{or}",
        or = if *.0 == 1 { " or add this user's group to kernel.io_uring_group" } else { "" }
    )]
    Disabled(u8),
    /// It was denied by a seccomp profile.
    #[error(
        "io_uring is forbidden in this sandbox (EPERM): its seccomp profile must allow \
         io_uring_setup, io_uring_enter and io_uring_register (Docker and Podman: \
         --security-opt seccomp=<profile that allows them>; Kubernetes: a Localhost \
         seccompProfile)"
    )]
    Forbidden,
    /// The kernel does not have the system call, or a sandbox hides it.
    #[error(
        "io_uring is not available (ENOSYS, kernel {release}): run on Linux 5.15 or newer \
         built with CONFIG_IO_URING, outside sandboxes that hide it such as gVisor"
    )]
    Absent {
        /// The kernel's release, as `uname -r` prints it.
        release: String,
    },
    /// io_uring lacks these operations or features.
    #[error("io_uring of kernel {release} lacks {}: run on Linux 5.15 or newer", missing.join(", "))]
    TooOld {
        /// The kernel's release, as `uname -r` prints it.
        release: String,
        /// The missing operations and features.
        missing: Vec<&'static str>,
    },
    /// A limit of the process was reached.
    #[error(
        "io_uring could not be set up ({error}): raise the limits on locked memory \
         (ulimit -l) and on open files (ulimit -n)"
    )]
    Limit {
        /// The error of `io_uring_setup` or of a helper descriptor.
        error: io::Error,
    },
    /// Any other error.
    #[error("io_uring: {step} failed: {error}")]
    Other {
        /// The failed step.
        step: &'static str,
        /// The kernel's error.
        error: io::Error,
    },
}

/// When the kernel runs the final part of an operation (its task work). Deferring it until
/// completions are requested would break up the chains of `driver/uring/chains`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UringTaskWorkMode {
    /// At any entry into the kernel, without interrupting the thread (5.19 and newer).
    Cooperative,
    /// By interrupting the thread.
    Interrupting,
}

impl UringTaskWorkMode {
    pub(crate) const BEST_FIRST: [Self; 2] = [Self::Cooperative, Self::Interrupting];
}

/// The operations that `ring` uses; each has been in every kernel since 5.6.
const OPERATIONS: [(u8, &str); 9] = [
    (opcode::Accept::CODE, "IORING_OP_ACCEPT"),
    (opcode::AsyncCancel::CODE, "IORING_OP_ASYNC_CANCEL"),
    (opcode::Connect::CODE, "IORING_OP_CONNECT"),
    (opcode::Nop::CODE, "IORING_OP_NOP"),
    (opcode::PollAdd::CODE, "IORING_OP_POLL_ADD"),
    (opcode::Read::CODE, "IORING_OP_READ"),
    (opcode::Recv::CODE, "IORING_OP_RECV"),
    (opcode::Write::CODE, "IORING_OP_WRITE"),
    (opcode::Writev::CODE, "IORING_OP_WRITEV"),
];

/// Sets up a ring with room for `entries` submissions a turn, in the mode `best` or the next best
/// one that the kernel supports.
pub(crate) fn set_up(
    entries: u32,
    completions: u32,
    best: UringTaskWorkMode,
) -> Result<IoUring, UringSetupError> {
    set_up_with(best, |task_work| {
        let mut builder = IoUring::<squeue::Entry>::builder();
        builder.setup_clamp().setup_cqsize(completions);
        if task_work == UringTaskWorkMode::Cooperative {
            builder.setup_coop_taskrun().setup_submit_all();
        }
        builder.build(entries)
    })
}

fn set_up_with(
    best: UringTaskWorkMode,
    mut build: impl FnMut(UringTaskWorkMode) -> io::Result<IoUring>,
) -> Result<IoUring, UringSetupError> {
    let mut rejection = io::Error::from_raw_os_error(libc::EINVAL);
    for task_work in UringTaskWorkMode::BEST_FIRST
        .into_iter()
        .skip_while(|mode| *mode != best)
    {
        match build(task_work) {
            Ok(ring) => {
                let mut probe = Probe::new();
                ring.submitter()
                    .register_probe(&mut probe)
                    .map_err(|error| UringSetupError::Other {
                        step: "probing operations",
                        error,
                    })?;
                check_features(&ring, |code| probe.is_supported(code))?;
                return Ok(ring);
            }
            // The kernel returns EINVAL for unknown set-up flags.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => rejection = error,
            Err(error) => return Err(explain(error)),
        }
    }
    Err(explain(rejection))
}

fn check_features(ring: &IoUring, has: impl Fn(u8) -> bool) -> Result<(), UringSetupError> {
    let (mut missing, params) = (missing_operations(has), ring.params());
    let features = [
        (params.is_feature_ext_arg(), "IORING_FEAT_EXT_ARG"),
        (params.is_feature_nodrop(), "IORING_FEAT_NODROP"),
        (
            params.is_feature_submit_stable(),
            "IORING_FEAT_SUBMIT_STABLE",
        ),
        (params.is_feature_fast_poll(), "IORING_FEAT_FAST_POLL"),
    ];
    missing.extend(features.iter().filter(|(has, _)| !has).map(|it| it.1));
    if missing.is_empty() {
        return Ok(());
    }
    let release = kernel_release();
    Err(UringSetupError::TooOld { release, missing })
}

fn missing_operations(has: impl Fn(u8) -> bool) -> Vec<&'static str> {
    OPERATIONS
        .iter()
        .filter(|(code, _)| !has(*code))
        .map(|(_, name)| *name)
        .collect()
}

fn explain(error: io::Error) -> UringSetupError {
    match error.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) => match sysctl() {
            Some(value @ 1..) => UringSetupError::Disabled(value),
            _ => UringSetupError::Forbidden,
        },
        Some(libc::ENOSYS) => UringSetupError::Absent {
            release: kernel_release(),
        },
        Some(libc::ENOMEM | libc::EMFILE | libc::ENFILE) => UringSetupError::Limit { error },
        _ => UringSetupError::Other {
            step: "io_uring_setup",
            error,
        },
    }
}

fn sysctl() -> Option<u8> {
    std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled")
        .ok()?
        .trim()
        .parse()
        .ok()
}

fn kernel_release() -> String {
    std::fs::read_to_string("/proc/sys/kernel/osrelease")
        .map_or_else(|_| "unknown".to_owned(), |text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejected_with(errno: i32) -> String {
        let rejected = set_up_with(UringTaskWorkMode::Cooperative, |_| {
            Err(io::Error::from_raw_os_error(errno))
        });
        rejected.err().expect("set-up must fail").to_string()
    }

    #[test]
    fn errors_are_one_line_with_a_solution() {
        for (errno, must_say) in [
            (libc::EPERM, "seccomp profile must allow io_uring_setup"),
            (libc::EACCES, "io_uring is forbidden"),
            (libc::ENOSYS, "run on Linux 5.15 or newer"),
            (libc::ENOMEM, "ulimit -l"),
            (libc::EMFILE, "ulimit -n"),
            (libc::EINVAL, "io_uring_setup failed"),
        ] {
            let line = rejected_with(errno);
            assert!(!line.contains('\n'), "{line}");
            // Where the sysctl is set, EPERM names the sysctl instead of the sandbox.
            assert!(
                line.contains(must_say) || line.contains("io_uring_disabled is"),
                "{line}"
            );
        }
        let sysctl = UringSetupError::Disabled(2).to_string();
        assert!(
            sysctl.contains("sysctl -w kernel.io_uring_disabled=0"),
            "{sysctl}"
        );
    }

    #[test]
    fn missing_operations_are_named() {
        let lacking = missing_operations(|code| code != opcode::Writev::CODE);
        assert_eq!(lacking, ["IORING_OP_WRITEV"]);
        let error = UringSetupError::TooOld {
            release: "5.4.0".into(),
            missing: lacking,
        };
        assert_eq!(
            error.to_string(),
            "io_uring of kernel 5.4.0 lacks IORING_OP_WRITEV: run on Linux 5.15 or newer"
        );
    }

    #[test]
    fn older_kernels_get_the_next_best_mode() {
        let mut tried = Vec::new();
        let set = set_up_with(UringTaskWorkMode::Cooperative, |task_work| {
            tried.push(task_work);
            match task_work {
                UringTaskWorkMode::Cooperative => Err(io::Error::from_raw_os_error(libc::EINVAL)),
                UringTaskWorkMode::Interrupting => IoUring::new(8),
            }
        });
        assert!(set.is_ok(), "plain rings work");
        assert_eq!(
            tried,
            [
                UringTaskWorkMode::Cooperative,
                UringTaskWorkMode::Interrupting
            ]
        );
    }
}
