//! Finds the functions in which a node spends its time for small requests, with perf: Valgrind cannot run io_uring.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::process::{Command, Stdio};

use crate::peers;
use crate::step::{XtaskError, cargo, succeed, target_directory};

const LOADS: &str = "run --side chiplog --scenario small-paced,replicated-paced,transactions \
                     --runs 1 --seconds 20 --warmup 0 --skip-memory-touch";

/// The selected functions have this part of all samples. The rest is spread over much code that runs rarely.
const SAMPLES_PERCENT: usize = 99;

/// Profiles the nodes of `bench-compare`.
pub fn symbols() -> Result<HashSet<String>, XtaskError> {
    peers::run()?;
    // With both packages the dependencies keep the features with which they are built already.
    let packages = ["--package=chiplog", "--package=chiplog-benches"];
    cargo(
        &[
            &["build", "--release", "--bin=bench-compare"],
            &packages[..],
        ]
        .concat(),
    )?;
    let samples = target_directory().join("release/chiplog.perf");
    succeed(
        Command::new("perf")
            .args([
                "record",
                "--event=cpu-clock:u",
                "--no-buildid-cache",
                "--output",
            ])
            .arg(&samples)
            .arg(target_directory().join("release/bench-compare"))
            .args(LOADS.split(' ')),
    )?;
    let report = Command::new("perf")
        .args(["script", "--no-demangle", "--dsos=chiplog"])
        .args(["--fields=ip,sym", "--input"])
        .arg(&samples)
        .stderr(Stdio::inherit())
        .output()
        .map_err(XtaskError::at(&samples))?;
    let symbols = most_sampled(&String::from_utf8_lossy(&report.stdout));
    if !report.status.success() {
        return Err(XtaskError::new(format!(
            "perf cannot read samples of chiplog from {}",
            samples.display()
        )));
    }
    Ok(symbols)
}

/// Reads a line `ADDRESS SYMBOL` for each sample.
fn most_sampled(report: &str) -> HashSet<String> {
    let mut sampled: Vec<_> = report
        .lines()
        .filter_map(|it| it.split_whitespace().nth(1))
        .collect();
    sampled.sort_unstable();
    let equal = sampled.chunk_by(|a, b| a == b);
    let mut functions: Vec<_> = equal.map(|it| (it.len(), it[0])).collect();
    functions.sort_unstable_by_key(|&it| Reverse(it));
    let mut missing = sampled.len() * SAMPLES_PERCENT / 100;
    let mut symbols = HashSet::new();
    for (samples, symbol) in functions {
        if missing == 0 {
            break;
        }
        missing = missing.saturating_sub(samples);
        symbols.insert(symbol.to_owned());
    }
    symbols
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_functions_are_left_out() {
        let report = "  55e0 produce\n  55f0 fetch\n".repeat(100) + "  5600 rare\n";
        assert_eq!(
            most_sampled(&report),
            ["produce", "fetch"].map(str::to_owned).into()
        );
    }
}
