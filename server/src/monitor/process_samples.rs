//! The samples of the process, from `/proc/self`. It runs on the scraping thread; these files are on no disk.

use std::fs;
use std::io;

use logging::rate_limit::LineLimit;
use metrics::{MetricSamplesOfScrape, MetricSeries};

/// The unit of times in `/proc`, which is part of Linux's interface.
const TICKS_PER_SECOND: f64 = 100.0;
const KIB: u64 = 1024;

/// A series whose file cannot be read is left out.
pub(super) fn add(samples: &mut MetricSamplesOfScrape) {
    if let Some(seconds) = read("stat").as_deref().and_then(cpu_seconds) {
        samples.add(MetricSeries::ProcessCpuSeconds, &[], seconds);
    }
    let [status, limits] = ["status", "limits"].map(|name| read(name).unwrap_or_default());
    // Kernels without accounting of I/O lack this file.
    let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
    for (series, text, key, unit) in [
        (
            MetricSeries::ProcessResidentMemoryBytes,
            &status,
            "VmRSS:",
            KIB,
        ),
        (
            MetricSeries::ProcessVirtualMemoryBytes,
            &status,
            "VmSize:",
            KIB,
        ),
        (MetricSeries::ProcessThreads, &status, "Threads:", 1),
        (MetricSeries::ProcessMaxFds, &limits, "Max open files", 1),
        (MetricSeries::LinuxDiskReadBytes, &io, "read_bytes:", 1),
        (MetricSeries::LinuxDiskWriteBytes, &io, "write_bytes:", 1),
    ] {
        if let Some(number) = number_after(text, key) {
            samples.add(series, &[], number.saturating_mul(unit));
        }
    }
    if let Some(descriptors) = logged("fd", open_descriptors()) {
        samples.add(MetricSeries::ProcessOpenFds, &[], descriptors);
    }
}

fn open_descriptors() -> io::Result<u64> {
    const PATH: &str = "/proc/self/fd";
    // Since Linux 6.2 the size is the number. Listing takes milliseconds for the files of 10,000 logs.
    match fs::metadata(PATH)?.len() {
        // One is that of the listing.
        0 => Ok(fs::read_dir(PATH)?.count().saturating_sub(1) as u64),
        descriptors => Ok(descriptors),
    }
}

/// The program's name may contain any text, so `status` is not always UTF-8.
fn read(name: &str) -> Option<String> {
    let bytes = logged(name, fs::read(format!("/proc/self/{name}")))?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn logged<T>(name: &str, result: io::Result<T>) -> Option<T> {
    static FAILURES: LineLimit = LineLimit::new(1, 1);
    let log = |error: &io::Error| {
        if let Some(more) = FAILURES.due(()) {
            tracing::warn!(%error, "could not read /proc/self/{name}; series of the process are missing{more}");
        }
    };
    result.inspect_err(log).ok()
}

/// The first number of the line that begins with `key`.
fn number_after(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// The sum of the fields 14 and 15. Field 2 is the program's name in parentheses, which may have spaces.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, from_third) = stat.rsplit_once(')')?;
    let mut fields = from_third.split_whitespace().skip(11);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    Some(ticks()?.saturating_add(ticks()?) as f64 / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STAT: &str = "7 (a) b 1) S 1 7 7 0 -1 4194304 90 0 0 0 150 25 3 4 20 0 9 0";

    #[test]
    fn fields_are_found_whatever_the_name_of_the_program_is() {
        assert_eq!(cpu_seconds(STAT), Some(1.75));
        let io = "cancelled_write_bytes: 1\nwrite_bytes: 2\n";
        assert_eq!(number_after(io, "write_bytes:"), Some(2));
        let limits = "Max open files            1024                 unlimited            files";
        assert_eq!(number_after(limits, "Max open files"), Some(1024));
        assert_eq!(
            number_after("Max open files unlimited", "Max open files"),
            None
        );
    }

    #[test]
    fn a_cut_line_has_no_time() {
        let complete = STAT.find(" 25").unwrap() + 2;
        let name_end = STAT.rfind(')').unwrap() + 1;
        assert!((name_end..complete).all(|end| cpu_seconds(&STAT[..end]).is_none()));
    }
}
