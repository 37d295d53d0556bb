//! Counts the system calls of a process, and the io_uring operations that worker threads execute.
//! Requires `perf` and permission to trace.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use generator::clock::Nanos;
use generator::{BenchError, IoErrorContextExt, Result};
use rustix::process::{Pid, Signal, kill_process};

const SYSTEM_CALL: &str = "raw_syscalls:sys_enter";
const WORKER_OPERATION: &str = "io_uring:io_uring_queue_async_work";
/// The time that perf needs to attach to all threads.
const ATTACH_WITHIN: Nanos = Nanos(500_000_000);

/// A measurement in progress.
pub struct KernelEventCounter {
    perf: Child,
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KernelEventCounts {
    /// The system calls of all threads.
    pub system_calls: u64,
    /// The io_uring operations that worker threads executed.
    pub worker_operations: u64,
}

impl KernelEventCounter {
    /// Starts counting; perf writes its output to `dir`.
    pub fn start(pid: u32, dir: &Path) -> Result<Self> {
        let output = dir.join("perf-stat.csv");
        let perf = Command::new("perf")
            .args(["stat", "-x", ",", "-e", SYSTEM_CALL, "-e", WORKER_OPERATION])
            .args(["-p", &pid.to_string(), "-o"])
            .arg(&output)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("starting perf, which counts system calls")?;
        ATTACH_WITHIN.pause();
        Ok(Self { perf, output })
    }

    pub fn stop(mut self) -> Result<KernelEventCounts> {
        let pid = i32::try_from(self.perf.id()).ok().and_then(Pid::from_raw);
        let doing = "ending perf";
        if let Some(pid) = pid {
            kill_process(pid, Signal::INT).context(doing)?;
        }
        self.perf.wait().context(doing)?;
        let csv = fs::read_to_string(&self.output).context("reading perf's counts")?;
        let count = |event| {
            count_of(&csv, event)
                .ok_or_else(|| BenchError::Unusable(format!("perf cannot count {event} here")))
        };
        Ok(KernelEventCounts {
            system_calls: count(SYSTEM_CALL)?,
            worker_operations: count(WORKER_OPERATION)?,
        })
    }
}

/// The first field of the line with the event's name.
fn count_of(csv: &str, event: &str) -> Option<u64> {
    let line = csv.lines().find(|line| line.contains(event))?;
    line.split(',').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_from_csv() {
        let csv = "# started on x\n\n1234,,raw_syscalls:sys_enter,5,100.00,,\n\
                   <not counted>,,io_uring:io_uring_queue_async_work,0,100.00,,\n";
        assert_eq!(count_of(csv, SYSTEM_CALL), Some(1234));
        assert_eq!(count_of(csv, WORKER_OPERATION), None);
    }
}
