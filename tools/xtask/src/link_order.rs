//! `cargo xtask link-order`: writes start.ld and requests.ld in tools/link, which group functions that run together.
//!
//! Linux maps 64 KiB around each page of code that runs, so scattered functions make most of the program resident.
//! They also make each request touch more pages. If a script is outdated, a node only takes more memory or CPU time.

mod requests;
mod script;
mod start;

use std::fs;

use crate::step::{XtaskError, cargo, require, target_directory, workspace_root};

/// Builds the release, profiles it, and replaces the scripts.
pub fn run() -> Result<(), XtaskError> {
    for (program, package) in [("valgrind", "valgrind"), ("perf", "linux-perf")] {
        let missing = format!("{program} is not installed: install the Debian package {package}");
        require(&[program, "--version"], &missing)?;
    }
    let map = target_directory().join("release/chiplog.map");
    let with_map = format!("-Clink-arg=-Wl,-Map={}", map.display());
    let build = ["rustc", "--release", "--package=chiplog", "--bin=chiplog"];
    cargo(&[&build[..], &["--", &with_map]].concat())?;
    let map = fs::read_to_string(&map).map_err(XtaskError::at(&map))?;
    for (script, symbols) in [
        (script::START, start::symbols()?),
        (script::REQUESTS, requests::symbols()?),
    ] {
        let path = workspace_root().join(format!("tools/link/{}.ld", script.name));
        if !symbols.iter().any(|it| map.contains(it)) {
            return Err(XtaskError::new(format!(
                "the profile for {} has no function of chiplog",
                path.display()
            )));
        }
        fs::write(&path, script.text(&map, &symbols)).map_err(XtaskError::at(&path))?;
    }
    Ok(())
}
