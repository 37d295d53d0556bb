//! `cargo xtask fuzz [MINUTES [TARGET]]`: runs all fuzz targets, or one, for MINUTES each.
//!
//! `check --full` only compiles them, because a run needs a nightly compiler and cargo-fuzz, and its results
//! are random.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::step::{
    XtaskError, cargo_command, require, succeed, target_directory, timed, workspace_root,
};

const USAGE: &str = "usage: cargo xtask fuzz [MINUTES [TARGET]]";
const MINUTES_DEFAULT: u64 = 10;

/// The directories with fuzz targets.
const FOLDERS: [&str; 3] = ["protocol/fuzz", "engine/fuzz", "protocol/security/fuzz"];

/// Runs the targets one by one, until one finds an error.
pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let parse = |minutes: &str| {
        minutes
            .parse::<u64>()
            .map_err(|_| XtaskError::new(format!("{minutes} is not a number of minutes")))
    };
    let (minutes, only) = match arguments {
        [] => (MINUTES_DEFAULT, None),
        [minutes] => (parse(minutes)?, None),
        [minutes, target] => (parse(minutes)?, Some(*target)),
        _ => return Err(XtaskError::new(USAGE)),
    };
    let missing = "cargo-fuzz on a nightly compiler is missing: install them with\n  \
                   rustup toolchain install nightly && cargo install --locked cargo-fuzz";
    require(&["cargo", "+nightly", "fuzz", "--version"], missing)?;
    let mut ran = 0;
    for folder in FOLDERS {
        ran += run_folder(folder, minutes, only)?;
    }
    match only {
        Some(target) if ran == 0 => Err(XtaskError::new(format!("there is no target {target}"))),
        _ => Ok(()),
    }
}

/// Checks that all targets compile, with the stable compiler.
pub fn build() -> Result<(), XtaskError> {
    FOLDERS.iter().try_for_each(|folder| {
        succeed(
            cargo_command()
                .args(["check", "--locked", "--bins", "--target-dir"])
                .arg(target_directory().join("fuzz"))
                .arg(format!("--manifest-path={folder}/Cargo.toml")),
        )
    })
}

/// Returns the number of targets that it ran.
fn run_folder(folder: &str, minutes: u64, only: Option<&str>) -> Result<usize, XtaskError> {
    let mut targets = targets(&workspace_root().join(folder).join("fuzz_targets"))?;
    targets.retain(|target| only.is_none_or(|only| only == target));
    for target in &targets {
        let seconds = minutes * 60;
        let arguments =
            format!("+nightly fuzz run --fuzz-dir {folder} {target} -- -max_total_time={seconds}");
        let repeat_with = format!("cargo {arguments}");
        timed(&format!("fuzz {target}"), &repeat_with, || {
            succeed(Command::new("cargo").args(arguments.split(' ')))
        })?;
    }
    Ok(targets.len())
}

/// The names of the targets, which are those of their files, sorted.
fn targets(folder: &Path) -> Result<Vec<String>, XtaskError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).map_err(XtaskError::at(folder))? {
        let path = entry.map_err(XtaskError::at(folder))?.path();
        if path.extension().is_some_and(|extension| extension == "rs")
            && let Some(stem) = path.file_stem()
        {
            names.push(stem.to_string_lossy().into_owned());
        }
    }
    names.sort();
    Ok(names)
}
