//! Processes for which the kernel rejects some system calls, as in containers and old kernels.

use std::io;
use std::process::{Child, Command};

use rustix::io::Errno;
use seccompiler::{BpfProgram, apply_filter, compile_from_json};

/// System calls added after Linux 4.18 that chiplog, the standard library or libc may use.
const SINCE_4_18: [&str; 14] = [
    "cachestat",
    "clone3",
    "close_range",
    "epoll_pwait2",
    "faccessat2",
    "fchmodat2",
    "futex_waitv",
    "io_uring_enter",
    "io_uring_register",
    "io_uring_setup",
    "openat2",
    "pidfd_getfd",
    "pidfd_open",
    "pidfd_send_signal",
];

/// The system calls that the kernel rejects for a process.
#[derive(Clone, Debug)]
pub struct Sandbox {
    /// All filters apply to every call.
    filters: Vec<BpfProgram>,
}

impl Sandbox {
    /// Rejects io_uring with EPERM, as Docker's default profile does.
    pub fn without_io_uring() -> Sandbox {
        let calls = ["io_uring_setup", "io_uring_enter", "io_uring_register"];
        Sandbox {
            filters: vec![filter(ALLOW, &rejection(Errno::PERM), &calls)],
        }
    }

    /// Rejects all rings but the smallest with ENOMEM, as Linux 6.14 does under a low limit on locked memory.
    pub fn with_little_locked_memory() -> Sandbox {
        let rule = r#"{"syscall": "io_uring_setup", "args": [{"index": 0, "type": "dword", "op": "gt", "val": 8}]}"#;
        let compiled = compile_rules(ALLOW, &rejection(Errno::NOMEM), rule);
        Sandbox {
            filters: vec![compiled.expect("the filter can be compiled")],
        }
    }

    /// Rejects changes of the CPU affinity with EPERM.
    pub fn without_affinity() -> Sandbox {
        Sandbox {
            filters: vec![filter(
                ALLOW,
                &rejection(Errno::PERM),
                &["sched_setaffinity"],
            )],
        }
    }

    /// Rejects system calls that Linux 4.18 does not have with ENOSYS.
    pub fn of_linux_4_18() -> Sandbox {
        Sandbox {
            filters: vec![filter(ALLOW, &rejection(Errno::NOSYS), &SINCE_4_18)],
        }
    }

    /// Lets reads that must not wait return 0 bytes, as Linux 5.9 and 5.10 may before the end of a file.
    pub fn with_empty_reads() -> Sandbox {
        Sandbox {
            filters: vec![filter(ALLOW, r#"{"errno": 0}"#, &["preadv2"])],
        }
    }

    /// Rejects all system calls except `calls` with EPERM, and clone3 with ENOSYS, because a filter
    /// cannot check its flags. Names that this architecture does not have are ignored.
    pub fn allowing(calls: &[&str]) -> Sandbox {
        let exists = |call: &&&str| compile(ALLOW, &rejection(Errno::PERM), &[call]).is_ok();
        let mut here: Vec<&str> = calls.iter().filter(exists).copied().collect();
        here.push("clone3");
        Sandbox {
            filters: vec![
                filter(ALLOW, &rejection(Errno::NOSYS), &["clone3"]),
                filter(&rejection(Errno::PERM), ALLOW, &here),
            ],
        }
    }

    /// Starts a process. Filters apply to the thread that sets them and to its child processes.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        std::thread::scope(|scope| {
            let inside = scope.spawn(|| {
                for filter in &self.filters {
                    apply_filter(filter).expect("a process may restrict itself");
                }
                command.spawn()
            });
            inside.join().expect("the thread only starts a process")
        })
    }
}

const ALLOW: &str = r#""allow""#;

fn rejection(errno: Errno) -> String {
    format!(r#"{{"errno": {}}}"#, errno.raw_os_error())
}

fn filter(others: &str, named: &str, calls: &[&str]) -> BpfProgram {
    compile(others, named, calls).expect("the filter can be compiled")
}

fn compile(others: &str, named: &str, calls: &[&str]) -> Result<BpfProgram, seccompiler::Error> {
    let rules: Vec<String> = calls
        .iter()
        .map(|call| format!(r#"{{"syscall": "{call}"}}"#))
        .collect();
    compile_rules(others, named, &rules.join(","))
}

fn compile_rules(others: &str, named: &str, rules: &str) -> Result<BpfProgram, seccompiler::Error> {
    let text = format!(
        r#"{{"all": {{"mismatch_action": {others}, "match_action": {named}, "filter": [{rules}]}}}}"#
    );
    let architecture = std::env::consts::ARCH.try_into()?;
    let mut filters = compile_from_json(text.as_bytes(), architecture)?;
    Ok(filters.remove("all").expect("it was just given"))
}
