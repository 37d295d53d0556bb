//! The CPU time and memory of a process, from /proc.
//!
//! CPU time is the user and system time of all threads, including ended ones and the kernel's io-wq
//! and SQPOLL threads of an io_uring process. It does not include kernel work that is not
//! attributed to a process, such as writeback and interrupts. The resolution is one clock tick, 10
//! ms.

use std::fmt;
use std::fs;
use std::io;

use serde::Serialize;

/// Clock ticks per second in /proc/PID/stat, which Linux fixes at 100.
const TICKS_PER_SECOND: f64 = 100.0;

/// The resource usage of a process at one time.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct ProcessResourceUsage {
    /// The user and system time since the start of the process, in seconds.
    pub cpu_seconds: f64,
    /// The part of `cpu_seconds` in user mode. Most kernels estimate it from samples at their timer ticks.
    pub user_seconds: f64,
    /// The maximum resident memory in KiB.
    pub rss_peak_kib: u64,
    /// The current resident memory in KiB.
    pub rss_kib: u64,
    /// The current number of threads.
    pub threads: u64,
}

impl ProcessResourceUsage {
    /// Reads the process with this id.
    pub fn of(pid: u32) -> io::Result<Self> {
        Self::at(&format!("/proc/{pid}"))
    }

    /// The sum over these processes.
    pub fn of_all(pids: &[u32]) -> io::Result<Self> {
        let mut sum = Self::default();
        for pid in pids {
            let cost = Self::of(*pid)?;
            sum.cpu_seconds += cost.cpu_seconds;
            sum.user_seconds += cost.user_seconds;
            sum.rss_peak_kib += cost.rss_peak_kib;
            sum.rss_kib += cost.rss_kib;
            sum.threads += cost.threads;
        }
        Ok(sum)
    }

    /// Reads the calling process.
    pub fn of_self() -> io::Result<Self> {
        Self::at("/proc/self")
    }

    fn at(dir: &str) -> io::Result<Self> {
        let stat = fs::read_to_string(format!("{dir}/stat"))?;
        let status = fs::read_to_string(format!("{dir}/status"))?;
        let (user, system) = cpu_ticks(&stat).ok_or_else(|| malformed(dir, "stat"))?;
        let field = |name| status_number(&status, name).ok_or_else(|| malformed(dir, "status"));
        Ok(Self {
            cpu_seconds: (user + system) as f64 / TICKS_PER_SECOND,
            user_seconds: user as f64 / TICKS_PER_SECOND,
            rss_peak_kib: field("VmHWM:")?,
            rss_kib: field("VmRSS:")?,
            threads: field("Threads:")?,
        })
    }
}

/// The resource usage for an amount of work.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct BenchCpuAndMemoryCost {
    /// CPU-seconds in the measured time.
    pub cpu_seconds: f64,
    /// CPU-seconds per 10^9 payload bytes.
    pub cpu_seconds_per_gb: f64,
    /// CPU-microseconds per record.
    pub cpu_us_per_record: f64,
    /// The average number of busy cores.
    pub cores: f64,
    /// The maximum resident memory in MiB.
    pub rss_peak_mib: f64,
    /// The resident memory at the end in MiB.
    pub rss_mib: f64,
}

impl BenchCpuAndMemoryCost {
    /// The usage between two readings, `seconds` apart, for `records` with `payload_bytes`.
    pub fn between(
        before: ProcessResourceUsage,
        after: ProcessResourceUsage,
        seconds: f64,
        records: u64,
        payload_bytes: u64,
    ) -> Self {
        let cpu_seconds = after.cpu_seconds - before.cpu_seconds;
        Self {
            cpu_seconds,
            cpu_seconds_per_gb: cpu_seconds / (payload_bytes as f64 / 1e9),
            cpu_us_per_record: cpu_seconds * 1e6 / records as f64,
            cores: cpu_seconds / seconds,
            rss_peak_mib: after.rss_peak_kib as f64 / 1024.0,
            rss_mib: after.rss_kib as f64 / 1024.0,
        }
    }
}

impl fmt::Display for BenchCpuAndMemoryCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.2} CPU-s ({:.2} cores), {:.3} CPU-s/GB, {:.2} us/record, rss {:.0} MiB, peak {:.0} MiB",
            self.cpu_seconds,
            self.cores,
            self.cpu_seconds_per_gb,
            self.cpu_us_per_record,
            self.rss_mib,
            self.rss_peak_mib
        )
    }
}

/// Returns utime and stime. The name before them may contain spaces and brackets, so fields are
/// counted from the last closing bracket: the state is the first, utime the 12th and stime the
/// 13th.
fn cpu_ticks(stat: &str) -> Option<(u64, u64)> {
    let after_name = &stat[stat.rfind(')')? + 1..];
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some((user, system))
}

fn status_number(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}

fn malformed(dir: &str, file: &str) -> io::Error {
    let message = format!("{dir}/{file} is not as Linux writes it");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_may_contain_spaces_and_brackets() {
        let stat = "12 (a b) c) S 1 2 3 4 5 6 7 8 9 10 300 45 6 7 20 0 1 0";
        assert_eq!(cpu_ticks(stat), Some((300, 45)));
    }

    #[test]
    fn the_own_process_can_be_read() {
        let cost = ProcessResourceUsage::of_self().expect("own process");
        assert!(cost.rss_peak_kib >= cost.rss_kib && cost.threads >= 1);
    }
}
