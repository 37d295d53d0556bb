//! The CPU time of some threads of a process in nanoseconds, from /proc/PID/task.
//!
//! A thread that has ended is no longer listed there. It keeps the time of its last reading, and what it used after
//! that is missing; `process_cost` includes that, but only counts clock ticks.

use std::collections::HashMap;
use std::ffi::OsString;
use std::{fs, io};

use generator::clock::Nanos;

/// Adds up the CPU time of a process's threads from one reading to the next.
pub struct ThreadCpuMeter {
    pid: u32,
    name_part: &'static str,
    /// The last reading of each thread, by its id.
    last: HashMap<OsString, Nanos>,
}

impl ThreadCpuMeter {
    /// Begins to measure the threads whose names contain `name_part`. Linux keeps 15 bytes of a name.
    pub fn start(pid: u32, name_part: &'static str) -> io::Result<Self> {
        let last = HashMap::new();
        let mut meter = Self {
            pid,
            name_part,
            last,
        };
        meter.take().map(|_| meter)
    }

    /// Returns the CPU time since the last call, or since the start.
    pub fn take(&mut self) -> io::Result<Nanos> {
        let mut readings = HashMap::new();
        for thread in fs::read_dir(format!("/proc/{}/task", self.pid))? {
            let thread = thread?;
            // A read fails if the thread has ended meanwhile.
            let read = |file| fs::read_to_string(thread.path().join(file));
            if read("comm").is_ok_and(|it| it.contains(self.name_part)) {
                let schedstat = read("schedstat").unwrap_or_default();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_may_begin_and_end_between_readings() {
        let mut meter = ThreadCpuMeter::start(std::process::id(), "").expect("own process");
        let readings = |all: [(&str, u64); 2]| all.map(|(id, ns)| (id.into(), Nanos(ns))).into();
        meter.advance(readings([("stays", 100), ("ends", 900)]));
        let used = meter.advance(readings([("stays", 130), ("begins", 5)]));
        assert_eq!(used, Nanos(35));
    }
}
