//! Builds and lints all targets with one call of Cargo. A second call with other packages would select
//! other features, and build many dependencies again; one of `cargo clippy` would check all code again.

use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use serde_json::Value;

use super::Suite;
use crate::step::{XtaskError, cargo_command, timed, workspace_root};

const BUILD: &[&str] = &["build", "--workspace", "--all-targets", "--locked"];

/// The crates that a full check optimises, with their levels: those that serve requests or run in simulations, since
/// CPU time limits the long tests. Debug assertions stay on.
const OPTIMISED_IN_FULL: [(&str, u8); 10] = [
    ("broker", 1),
    ("controller", 1),
    ("coordinator", 1),
    ("engine", 1),
    ("node", 1),
    ("protocol", 1),
    ("raft", 1),
    ("replication", 2),
    ("ring", 1),
    ("server", 1),
];

/// What the build has produced.
#[derive(Debug, Default)]
pub struct Build {
    /// The test programs.
    pub programs: Vec<TestProgram>,
    /// The compiler's and clippy's messages, each once, although a library is compiled twice.
    pub diagnostics: Vec<String>,
}

impl Build {
    /// Takes one of Cargo's messages, and prints it if it is a new diagnostic.
    fn add(&mut self, message: &Value) {
        self.programs.extend(TestProgram::from_message(message));
        if let Some(text) = message["message"]["rendered"].as_str()
            && !self.diagnostics.iter().any(|known| known == text)
        {
            eprint!("{text}");
            self.diagnostics.push(text.to_owned());
        }
    }
}

/// A test program that Cargo has built.
#[derive(Debug)]
pub struct TestProgram {
    /// The directory of its package, relative to the workspace.
    pub directory: String,
    /// The option of `cargo test` that selects it in its package: `--lib`, `--test=mixed`.
    pub selection: String,
    /// The executable file.
    pub path: PathBuf,
    /// Whether it belongs to a library whose documentation has tests.
    pub has_doc_tests: bool,
}

impl TestProgram {
    /// The directory and the target: `engine`, `tests:end_to_end`.
    pub fn name(&self) -> String {
        match self.selection.split_once('=') {
            Some((_, target)) => format!("{}:{target}", self.directory),
            None => self.directory.clone(),
        }
    }

    fn from_message(message: &Value) -> Option<TestProgram> {
        if message["profile"]["test"] != true {
            return None;
        }
        let package = Path::new(message["manifest_path"].as_str()?).parent()?;
        let directory = package.strip_prefix(workspace_root()).ok()?;
        let target = &message["target"];
        Some(TestProgram {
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

/// Cargo with the profile of the check, and with clippy as the compiler of the workspace's crates.
/// Incremental state and line tables only slow down a build that is used once. Dependencies have neither,
/// so other builds share them.
pub fn cargo_for_check(coverage: Suite, arguments: &[&str]) -> Command {
    let mut command = cargo_command();
    let clippy = Path::new(command.get_program()).with_file_name("clippy-driver");
    if coverage == Suite::Full {
        command.args(OPTIMISED_IN_FULL.map(|(name, level)| {
            format!("--config=profile.dev.package.chiplog-{name}.opt-level={level}")
        }));
    }
    command
        .args(arguments)
        .env("RUSTC_WORKSPACE_WRAPPER", clippy)
        .env("CARGO_INCREMENTAL", "0")
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        // Only librdkafka is built by make. It ignores the profile, and its own flags are `-g -O2`.
        .env("GNUMAKEFLAGS", r"CPPFLAGS=-O1\ -fPIC\ -I.");
    command
}

/// Builds all targets. Warnings are part of the result, so that the tests can run despite them.
pub fn build_and_lint(coverage: Suite) -> Result<Build, XtaskError> {
    let repeat_with = format!("cargo {}", super::LINTS.join(" "));
    timed("build and lints", &repeat_with, || {
        match run_cargo(coverage) {
            Ok((status, built)) if status.success() => Ok(built),
            Ok((status, _)) => Err(XtaskError::new(format!("cargo ended with {status}"))),
            Err(error) => Err(XtaskError::new(format!("cannot run cargo: {error}"))),
        }
    })
}

fn run_cargo(coverage: Suite) -> io::Result<(ExitStatus, Build)> {
    let mut cargo = cargo_for_check(coverage, BUILD)
        .arg("--message-format=json")
        .stdout(Stdio::piped())
        .spawn()?;
    let mut built = Build::default();
    for line in BufReader::new(cargo.stdout.take().expect("it is piped")).split(b'\n') {
        if let Ok(message) = serde_json::from_slice(&line?) {
            built.add(&message);
        }
    }
    Ok((cargo.wait()?, built))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn diagnostics_are_kept_once() {
        let program = |kind: &str| {
            json!({
                "manifest_path": workspace_root().join("engine/Cargo.toml"),
                "target": { "kind": [kind], "name": "disk" },
                "profile": { "test": true },
                "executable": "/disk",
            })
        };
        let warning = json!({ "message": { "rendered": "warning: unused\n" } });
        let mut built = Build::default();
        for message in [&warning, &program("test"), &warning] {
            built.add(message);
        }
        assert_eq!(built.diagnostics, ["warning: unused\n"]);
        let names: Vec<_> = built.programs.iter().map(|it| it.name()).collect();
        assert_eq!(names, ["engine:disk"]);
    }
}
