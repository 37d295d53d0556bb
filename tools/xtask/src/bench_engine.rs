//! `cargo xtask bench-engine [--save]`: runs the engine's criterion benchmarks and compares them
//! with the committed baseline.
//!
//! This is not part of `check`, because the results depend on the machine and its load.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::step::{XtaskError, succeed, workspace_root};

const BASELINE: &str = "benches/engine/baseline.json";

/// Medians in nanoseconds by benchmark name.
type BenchmarkMedians = BTreeMap<String, f64>;

/// Runs the benchmarks and prints each median with its baseline; `--save` replaces the baseline.
pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let save = match arguments {
        [] => false,
        ["--save"] => true,
        _ => return Err(XtaskError::new("usage: cargo xtask bench-engine [--save]")),
    };
    let results = workspace_root().join("target/criterion");
    if results.is_dir() {
        fs::remove_dir_all(&results).map_err(XtaskError::at(&results))?;
    }
    succeed(
        Command::new("cargo")
            .args(["bench", "-p", "chiplog-engine-bench", "--bench", "engine"])
            .env("CARGO_TARGET_DIR", workspace_root().join("target")),
    )?;
    let mut now = medians(&results)?;
    let path = workspace_root().join(BASELINE);
    let before = baseline(&path)?;
    println!(
        "{:<32} {:>14} {:>14} {:>7}",
        "benchmark", "now, us", "baseline, us", "ratio"
    );
    for (name, ns) in &now {
        let shown = |number: Option<f64>| number.map_or(String::new(), |it| format!("{it:.2}"));
        let then = shown(before.get(name).map(|before| before / 1e3));
        let ratio = shown(before.get(name).map(|before| ns / before));
        println!("{name:<32} {:>14.2} {then:>14} {ratio:>7}", ns / 1e3);
    }
    if save {
        now.values_mut().for_each(|ns| *ns = ns.round());
        let text = serde_json::to_string_pretty(&now)
            .map_err(|error| XtaskError::new(error.to_string()))?;
        fs::write(&path, text + "\n").map_err(XtaskError::at(&path))?;
    }
    Ok(())
}

fn baseline(path: &Path) -> Result<BenchmarkMedians, XtaskError> {
    let Ok(text) = fs::read_to_string(path) else {
        return Ok(BenchmarkMedians::new());
    };
    serde_json::from_str(&text).map_err(XtaskError::at(path))
}

/// Criterion writes `<group>/<name>/new/{benchmark,estimates}.json`.
fn medians(results: &Path) -> Result<BenchmarkMedians, XtaskError> {
    let mut medians = BenchmarkMedians::new();
    for group in folders(results)? {
        for benchmark in folders(&group)? {
            let new = benchmark.join("new");
            if !new.is_dir() {
                continue;
            }
            let id = json(&new.join("benchmark.json"))?;
            let estimates = json(&new.join("estimates.json"))?;
            let name = id["full_id"].as_str();
            let median = estimates["median"]["point_estimate"].as_f64();
            let (Some(name), Some(median)) = (name, median) else {
                let said = format!("{}: not in criterion's format", new.display());
                return Err(XtaskError::new(said));
            };
            medians.insert(name.to_owned(), median);
        }
    }
    Ok(medians)
}

fn folders(path: &Path) -> Result<Vec<std::path::PathBuf>, XtaskError> {
    let entries = fs::read_dir(path).map_err(XtaskError::at(path))?;
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    Ok(paths.filter(|path| path.is_dir()).collect())
}

fn json(path: &Path) -> Result<Value, XtaskError> {
    let text = fs::read_to_string(path).map_err(XtaskError::at(path))?;
    serde_json::from_str(&text).map_err(XtaskError::at(path))
}
