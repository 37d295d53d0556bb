//! Builds the command with glibc, whose allocator and `memcpy` are those of the benchmarks.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::architecture::Architecture;
use crate::step::{JSON_MESSAGES, XtaskError, built_executables, cargo_command, output_of, timed};

/// Older versions resolve names only by modules that they load at run time.
const GLIBC_MIN: (u32, u32) = (2, 34);

/// How the command gets glibc.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Linking {
    /// It runs on any Linux, and can load no library.
    Static,
    /// It needs at least this version. Kerberos needs such a binary.
    Dynamic(u32, u32),
}

/// Returns the path of the binary, which has its symbols. The next build replaces it.
pub fn build_static(architecture: Architecture, profile: &str) -> Result<PathBuf, XtaskError> {
    check_glibc()?;
    // Only the last crate gets the option: build scripts and macros cannot be static.
    build(
        "static binary",
        architecture,
        profile,
        &["--", "-Ctarget-feature=+crt-static"],
    )
}

/// Like [`build_static`].
pub fn build_dynamic(architecture: Architecture, profile: &str) -> Result<PathBuf, XtaskError> {
    build("dynamic binary", architecture, profile, &[])
}

fn build(
    title: &str,
    architecture: Architecture,
    profile: &str,
    linking: &[&str],
) -> Result<PathBuf, XtaskError> {
    let profile = format!("--profile={profile}");
    let selection = [
        "rustc",
        "--locked",
        "--package=chiplog",
        "--bin=chiplog",
        &profile,
    ];
    let mut command = cargo_command();
    architecture.select_for(command.args(selection))?;
    let selected = Vec::from_iter(command.get_args().map(|it| it.to_string_lossy()));
    let line = format!("cargo {} {}", selected.join(" "), linking.join(" "));
    timed(title, &line, || {
        let found = built_executables(command.arg(JSON_MESSAGES).args(linking))?.pop();
        found.ok_or_else(|| XtaskError::new("cargo has named no executable"))
    })
}

/// Writes a copy of `from` without symbols.
pub fn strip(from: &Path, to: &Path) -> Result<(), XtaskError> {
    let strip = Architecture::of_program(from)?.tool("strip");
    output_of(Command::new(strip).arg("-o").args([to, from])).map(drop)
}

/// What the binary needs to start.
pub fn linking(binary: &Path) -> Result<Linking, XtaskError> {
    let versions = output_of(Command::new("readelf").arg("--version-info").arg(binary))?;
    let needed = versions
        .split_whitespace()
        .filter_map(|word| version(word.strip_prefix("GLIBC_")?));
    Ok(needed.max().map_or(Linking::Static, |(major, minor)| {
        Linking::Dynamic(major, minor)
    }))
}

fn check_glibc() -> Result<(), XtaskError> {
    if !cfg!(target_env = "gnu") {
        return Ok(());
    }
    let found = output_of(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
    match glibc_version(&found) {
        Some(version) if version >= GLIBC_MIN => Ok(()),
        _ => Err(XtaskError::new(format!(
            "a static binary needs glibc {}.{} or later to resolve names, and this machine has {}. The \
             result runs on older systems too; or build it dynamically, and pass it with --binary",
            GLIBC_MIN.0,
            GLIBC_MIN.1,
            found.trim()
        ))),
    }
}

fn glibc_version(text: &str) -> Option<(u32, u32)> {
    version(text.trim().strip_prefix("glibc ")?)
}

fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_glibc_are_compared_as_numbers() {
        assert!(glibc_version("glibc 2.4\n").unwrap() < GLIBC_MIN);
        assert!(glibc_version("glibc 2.39.9000\n").unwrap() > GLIBC_MIN);
        assert_eq!(glibc_version("musl"), None);
    }

    #[test]
    fn a_usual_build_needs_a_version_of_glibc() {
        let linking = linking(&std::env::current_exe().unwrap()).unwrap();
        assert!(matches!(linking, Linking::Dynamic(2, 17..)), "{linking:?}");
    }
}
