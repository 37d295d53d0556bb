//! Installs the Debian packages with the programs that the tests of monitoring run.

use std::process::Command;

use crate::step::{XtaskError, require, succeed};

/// A program that has the option `--version`, and the packages that it needs.
type ProgramWithPackages = (&'static str, &'static [&'static str]);

/// What every check needs.
pub const FOR_CHECK: &[ProgramWithPackages] = &[
    ("prometheus", &["prometheus"]),
    ("promtool", &["prometheus"]),
    ("chromium", &["chromium", "fonts-liberation"]),
    ("node", &["nodejs"]),
    ("npm", &["npm"]),
];
/// What only a full check needs.
pub const FOR_FULL_CHECK: &[ProgramWithPackages] = &[("debootstrap", &["debootstrap"])];

/// Installs the packages of the programs that are missing. Without root or apt, the error has the command for that.
pub fn install_missing(programs: &[ProgramWithPackages]) -> Result<(), XtaskError> {
    let is_missing = |program: &str| require(&[program, "--version"], "").is_err();
    let missing = programs.iter().filter(|(program, _)| is_missing(program));
    let mut packages: Vec<&str> = missing
        .flat_map(|(_, packages)| *packages)
        .copied()
        .collect();
    packages.dedup();
    if packages.is_empty() {
        return Ok(());
    }
    let install = ["install", "--yes", "--quiet=2", "--no-install-recommends"];
    if !rustix::process::geteuid().is_root() || is_missing("apt-get") {
        let packages = packages.join(" ");
        return Err(XtaskError::new(format!(
            "programs of the tests are missing. On Debian: sudo apt-get install --no-install-recommends {packages}"
        )));
    }
    println!("    installing the Debian packages {}", packages.join(", "));
    let apt = || {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command
    };
    succeed(apt().args(["update", "--quiet=2"]))?;
    succeed(apt().args(install).args(packages))
}
