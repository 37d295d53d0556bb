//! Builds the commands and all test programs with one call of Cargo. A second call with other
//! packages would select other features, and build many dependencies again.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::StandardOrFullTestSuite;
use crate::step::{XtaskError, cargo_command, timed, workspace_root};

/// A test program that Cargo has built.
#[derive(Debug)]
pub struct CargoTestExecutable {
    /// The directory of its package, relative to the workspace.
    pub directory: String,
    /// The option of `cargo test` that selects it in its package: `--lib`, `--test=mixed`.
    pub selection: String,
    /// The executable file.
    pub path: PathBuf,
    /// Whether it belongs to a library whose documentation has tests.
    pub has_doc_tests: bool,
}

impl CargoTestExecutable {
    /// The directory and the target: `engine`, `tests:end_to_end`.
    pub fn name(&self) -> String {
        match self.selection.split_once('=') {
            Some((_, target)) => format!("{}:{target}", self.directory),
            None => self.directory.clone(),
        }
    }

    fn from_message(message: &Value) -> Option<CargoTestExecutable> {
        if message["profile"]["test"] != true {
            return None;
        }
        let package = Path::new(message["manifest_path"].as_str()?).parent()?;
        let directory = package.strip_prefix(workspace_root()).ok()?;
        let target = &message["target"];
        Some(CargoTestExecutable {
            directory: directory.display().to_string(),
            selection: match target["kind"][0].as_str()? {
                "lib" => "--lib".to_owned(),
                kind => format!("--{kind}={}", target["name"].as_str()?),
            },
            path: message["executable"].as_str()?.into(),
            has_doc_tests: target["doctest"] == true,
        })
    }
}

/// Cargo with the profile of the check. Incremental state and line tables only slow down a build
/// that is used once. Dependencies have neither, so other builds share them.
pub fn cargo_for_check(arguments: &[&str]) -> Command {
    let mut command = cargo_command();
    command
        .args(arguments)
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        // Only librdkafka is built by make. It ignores the profile, and its own flags are `-g -O2`.
        .env("GNUMAKEFLAGS", r"CPPFLAGS=-O1\ -fPIC\ -I.");
    command
}

/// Builds the commands, and builds and returns the test programs.
pub fn test_programs(
    coverage: StandardOrFullTestSuite,
) -> Result<Vec<CargoTestExecutable>, XtaskError> {
    let mut arguments = vec!["build", "--workspace", "--bins", "--tests", "--locked"];
    if coverage == StandardOrFullTestSuite::Standard {
        arguments.push("--exclude=chiplog-client-tests");
    }
    timed("build", &format!("cargo {}", arguments.join(" ")), || {
        let built = cargo_for_check(&arguments)
            .arg("--message-format=json-render-diagnostics")
            .stderr(Stdio::inherit())
            .output()
            .map_err(|error| XtaskError::new(format!("cannot start cargo: {error}")))?;
        if !built.status.success() {
            return Err(XtaskError::new(format!(
                "cargo ended with {}",
                built.status
            )));
        }
        let lines = built.stdout.split(|byte| *byte == b'\n');
        let messages = lines.filter_map(|line| serde_json::from_slice(line).ok());
        Ok(messages
            .filter_map(|message| CargoTestExecutable::from_message(&message))
            .collect())
    })
}
