//! `cargo xtask defects`: builds each `bug-*` feature, and requires that a test of its crate fails.

use std::fs;

use crate::step::{XtaskError, cargo_command, workspace_root};

const MANIFESTS: [&str; 2] = ["replication/Cargo.toml", "controller/raft/Cargo.toml"];

/// The failure lists the defects that no test has found.
pub fn run() -> Result<(), XtaskError> {
    let mut missed = Vec::new();
    for manifest in MANIFESTS {
        let path = workspace_root().join(manifest);
        let text = fs::read_to_string(&path).map_err(XtaskError::at(&path))?;
        let keys = text.lines().filter_map(|line| line.split(' ').next());
        for defect in keys.filter(|key| key.starts_with("bug-")) {
            let arguments = format!("test --locked --manifest-path={manifest} --features={defect}");
            let output = cargo_command().args(arguments.split(' ')).output();
            let output = output.map_err(XtaskError::at(&path))?;
            // The exit status would not tell a failed test from a failed build.
            let printed = String::from_utf8_lossy(&output.stdout);
            match printed.lines().find(|line| line.ends_with("... FAILED")) {
                Some(test) => println!("    {defect}: {test}"),
                None => missed.push(format!("\n    cargo {arguments}")),
            }
        }
    }
    match missed.is_empty() {
        true => Ok(()),
        false => Err(XtaskError::new(format!(
            "no test fails in{}",
            missed.concat()
        ))),
    }
}
