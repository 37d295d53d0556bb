//! The CPU time of some threads of a process, or of the kernel's, in nanoseconds. It is read from /proc.
//!
//! A thread that has ended is no longer listed there. It keeps the time of its last reading, and what it used after
//! that is missing; `process_cost` includes that, but only counts clock ticks.

use std::collections::HashMap;
use std::ffi::OsString;
use std::{fs, io};

use generator::clock::Nanos;

/// The flag of the kernel's threads in /proc/PID/stat.
const PF_KTHREAD: u32 = 0x0020_0000;

/// Adds up the CPU time of some threads from one reading to the next.
pub struct ThreadCpuMeter {
    threads: Threads,
    /// The last reading of each thread, by its id.
    last: HashMap<OsString, Nanos>,
}

enum Threads {
    /// Those of a process whose names contain the text.
    Named(u32, &'static str),
    Kernel,
}

impl ThreadCpuMeter {
    /// Begins to measure the threads whose names contain `name_part`. Linux keeps 15 bytes of a name.
    pub fn start(pid: u32, name_part: &'static str) -> io::Result<Self> {
        Self::of(Threads::Named(pid, name_part))
    }

    /// Begins to measure the kernel's threads. A container with its own process ids sees none.
    pub fn of_kernel() -> io::Result<Self> {
        Self::of(Threads::Kernel)
    }

    fn of(threads: Threads) -> io::Result<Self> {
        let last = HashMap::new();
        let mut meter = Self { threads, last };
        meter.take().map(|_| meter)
    }

    /// Returns the CPU time since the last call, or since the start.
    pub fn take(&mut self) -> io::Result<Nanos> {
        let mut readings = HashMap::new();
        let directory = match self.threads {
            Threads::Named(pid, _) => format!("/proc/{pid}/task"),
            Threads::Kernel => "/proc".to_owned(),
        };
        for thread in fs::read_dir(directory)? {
            let thread = thread?;
            // A read fails if the thread has ended meanwhile.
            let read = |file| fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            let is_measured = match self.threads {
                Threads::Named(_, part) => read("comm").contains(part),
                Threads::Kernel => flags_in(&read("stat")).is_some_and(|it| it & PF_KTHREAD != 0),
            };
            if is_measured {
                let schedstat = read("schedstat");
                let on_cpu = schedstat.split(' ').next().and_then(|it| it.parse().ok());
                readings.extend(on_cpu.map(|ns| (thread.file_name(), Nanos(ns))));
            }
        }
        Ok(self.advance(readings))
    }

    fn advance(&mut self, readings: HashMap<OsString, Nanos>) -> Nanos {
        let before = |thread: &OsString| self.last.get(thread).copied().unwrap_or_default();
        let used = readings.iter().map(|(id, now)| now.since(before(id)).0);
        let used = Nanos(used.sum());
        self.last = readings;
        used
    }
}

/// They are the seventh field after the name, which may contain spaces and brackets.
fn flags_in(stat: &str) -> Option<u32> {
    stat.rsplit_once(") ")?.1.split(' ').nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_of_the_kernel_have_its_flag() {
        let flags = flags_in("27 (kworker/u8:0-a) b) I 2 0 0 0 -1 69238880 0 0").expect("flags");
        assert_eq!((flags, flags & PF_KTHREAD), (69_238_880, PF_KTHREAD));
    }

    #[test]
    fn threads_may_begin_and_end_between_readings() {
        let mut meter = ThreadCpuMeter::start(std::process::id(), "").expect("own process");
        let readings = |all: [(&str, u64); 2]| all.map(|(id, ns)| (id.into(), Nanos(ns))).into();
        meter.advance(readings([("stays", 100), ("ends", 900)]));
        let used = meter.advance(readings([("stays", 130), ("begins", 5)]));
        assert_eq!(used, Nanos(35));
    }
}
