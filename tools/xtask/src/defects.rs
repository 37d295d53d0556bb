//! `cargo xtask defects`: builds each `bug-*` feature, and requires that a test of its crate fails.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};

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
            match first_failed_test(&arguments).map_err(XtaskError::at(&path))? {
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

/// Runs cargo until a test fails, and returns its line. The exit status would not tell a failed test from a failed build.
fn first_failed_test(arguments: &str) -> io::Result<Option<String>> {
    let mut cargo = cargo_command()
        .args(arguments.split(' '))
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()?;
    let printed = BufReader::new(cargo.stdout.take().expect("it is piped"));
    let mut lines = printed.lines().map_while(Result::ok);
    let failed = lines.find(|line| line.ends_with("... FAILED"));
    kill_process_group(Pid::from_child(&cargo), Signal::KILL)?;
    cargo.wait()?;
    Ok(failed)
}
