//! Describes the machine of the measurement.

use std::fs;
use std::path::Path;
use std::process::Command;

use generator::clock::Nanos;
use serde::Serialize;

/// How long the other work on the machine is observed.
const OBSERVED: Nanos = Nanos(1_000_000_000);

/// The properties of a machine that affect the results.
#[derive(Default, Serialize)]
pub struct MachineDescription {
    pub processor: String,
    /// The number of cores that this process can use.
    pub cores: usize,
    pub memory_gib: f64,
    pub kernel: String,
    /// The file system of the data directories.
    pub file_system: String,
    /// The share of the cores' time that was in use before the runs, or taken by the host of a virtual machine.
    pub busy_percent: f64,
    /// The git commit of the current directory.
    pub commit: String,
    pub date: String,
}

impl MachineDescription {
    /// Returns the properties of this machine and of the file system of `dir`.
    pub fn describe(dir: &Path) -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let processor = field(&read("/proc/cpuinfo"), "model name");
        let memory_kib = memory_kib("MemTotal") as f64;
        Self {
            processor,
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            memory_gib: (memory_kib / 1024.0 / 1024.0).round(),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            file_system: file_system(&read("/proc/self/mounts"), dir),
            busy_percent: busy_percent(),
            commit: output("git", &["describe", "--always", "--dirty"]),
            date: output("date", &["--utc", "+%Y-%m-%d"]),
        }
    }
}

/// A line of /proc/meminfo; 0 if it cannot be read.
pub fn memory_kib(name: &str) -> u64 {
    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib = field(&meminfo, name);
    kib.trim_end_matches(" kB").parse().unwrap_or(0)
}

fn busy_percent() -> f64 {
    // The first line of /proc/stat has the ticks of eight states, of which the fourth and the fifth are idle.
    let ticks = || {
        let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
        let states = stat.split_ascii_whitespace().skip(1).take(8);
        let states = states.map(|it| it.parse().unwrap_or(0.0));
        let idle = states.clone().skip(3).take(2).sum::<f64>();
        (idle, states.sum::<f64>())
    };
    let before = ticks();
    OBSERVED.pause();
    let after = ticks();
    100.0 * (1.0 - (after.0 - before.0) / (after.1 - before.1))
}

fn field(text: &str, name: &str) -> String {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let value = line.and_then(|line| Some(line.split_once(':')?.1.trim()));
    value.unwrap_or("unknown").to_owned()
}

/// The type of the file system with the longest mount path that contains `dir`.
fn file_system(mounts: &str, dir: &Path) -> String {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        Some((fields.next()?, fields.next()?))
    });
    let holds = mounts.filter(|(path, _)| dir.starts_with(path));
    let best = holds.max_by_key(|(path, _)| path.len());
    best.map_or_else(|| "unknown".to_owned(), |(_, kind)| kind.to_owned())
}

fn output(program: &str, arguments: &[&str]) -> String {
    match Command::new(program).args(arguments).output() {
        Ok(output) if output.status.success() => {
            String::from_utf8_lossy(&output.stdout).trim().to_owned()
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_mount_counts() {
        let mounts = "/dev/a / ext4 rw 0 0\n/dev/b /tmp xfs rw 0 0\n";
        assert_eq!(file_system(mounts, Path::new("/tmp")), "xfs");
        assert_eq!(file_system(mounts, Path::new("/")), "ext4");
    }
}
