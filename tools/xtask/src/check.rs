//! `cargo xtask check`: all checks that a change must pass. CI runs the same command.

mod build;
mod jobs;
mod plan;
mod quick;

use std::thread;
use std::time::Instant;

use crate::console::{self, LintMode};
use crate::gen_messages::{self, CodegenMode};
use crate::step::{XtaskError, cargo, timed};
use crate::{clients, data, peers, system_packages};

/// Which tests run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suite {
    /// One test of every behaviour.
    Standard,
    /// Also repetitions, long runs and the clients of other languages.
    Full,
}

const LINTS: &[&str] = &[
    "clippy",
    "--workspace",
    "--all-targets",
    "--locked",
    "--",
    "-D",
    "warnings",
];

/// Builds and lints everything once, and runs the test programs. Neither a warning nor a failing program
/// stops the others.
pub fn run(coverage: Suite) -> Result<(), XtaskError> {
    let begin = Instant::now();
    system_packages::install_missing(coverage)?;
    console::require_node()?;
    peers::install_seaweedfs()?;
    peers::install_helm()?;
    format()?;
    let (downloaded, built) = thread::scope(|scope| {
        // A failure is reported without waiting for the build.
        let download = || prepare(coverage).inspect_err(|failure| eprintln!("{failure}"));
        let downloads = scope.spawn(download);
        let built = build::build_and_lint(coverage);
        (downloads.join().expect("downloads do not panic"), built)
    });
    let built = built?;
    downloaded?;
    let tested = jobs::run(plan::schedule(&built.programs, coverage)?);
    if !built.diagnostics.is_empty() {
        let tests = tested.err().map(|failure| format!("\n{failure}"));
        return Err(XtaskError::new(format!(
            "the lints failed:\n{}    repeat with: cargo {}{}",
            built.diagnostics.concat(),
            LINTS.join(" "),
            tests.unwrap_or_default()
        )));
    }
    tested?;
    println!("check passed in {:.0} s", begin.elapsed().as_secs_f64());
    Ok(())
}

/// Runs the steps that need no Java, downloads or nodes, until one fails.
pub fn run_quick() -> Result<(), XtaskError> {
    let begin = Instant::now();
    format()?;
    cargo_step("lints and documentation of public items", LINTS)?;
    let rules = ["test", "--package=chiplog-tests", "--test=tidy", "--locked"];
    cargo_step("rules for the source code", &rules)?;
    let tests = quick::test_arguments()?;
    let tests = Vec::from_iter(tests.iter().map(String::as_str));
    cargo_step("unit tests and short simulations", &tests)?;
    println!(
        "quick check passed in {:.0} s",
        begin.elapsed().as_secs_f64()
    );
    Ok(())
}

fn format() -> Result<(), XtaskError> {
    cargo_step("format", &["fmt", "--all", "--check"])
}

/// Downloads what the tests need, and runs the checks that need downloads but no build.
fn prepare(coverage: Suite) -> Result<(), XtaskError> {
    timed("Kafka's jars", "cargo xtask peers", peers::run)?;
    timed("generated code", "cargo xtask gen-messages --check", || {
        gen_messages::run(CodegenMode::Check, None)
    })?;
    timed("real data", "cargo xtask data", data::run)?;
    console::run(LintMode::Check)?;
    match coverage {
        Suite::Standard => Ok(()),
        Suite::Full => clients::download(),
    }
}

fn cargo_step(title: &str, arguments: &[&str]) -> Result<(), XtaskError> {
    timed(title, &format!("cargo {}", arguments.join(" ")), || {
        cargo(arguments)
    })
}
