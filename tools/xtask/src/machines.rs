//! `cargo xtask machines`: runs a script on another kernel or architecture, in qemu.

pub mod guest;

use std::fs;
use std::path::Path;

use crate::architecture::Architecture;
use crate::step::XtaskError;
use guest::{Guest, Kernel};

const USAGE: &str = "\
usage: cargo xtask machines --script FILE [options]
  --kernel NAME         Debian's 6.1, 6.12, or for aarch64 6.12-16k, which has pages of 16 KiB
  --architecture NAME   x86_64 or aarch64; that of this machine by default
  --script FILE         the shell script that the guest runs
  --file PATH           a file or directory for the script's directory; can be repeated
  --package NAME        a Debian package for the script; can be repeated, and needs root";

pub fn run(arguments: &[&str]) -> Result<(), XtaskError> {
    let mut guest = Guest::new(Kernel::Linux6_1, Architecture::HOST);
    let mut script = None;
    for option in arguments.chunks(2) {
        match *option {
            ["--kernel", name] => guest.kernel = Kernel::parse(name)?,
            ["--architecture", name] => guest.architecture = Architecture::parse(name)?,
            ["--script", path] => script = Some(Path::new(path)),
            ["--file", path] => guest.files.push(path.into()),
            ["--package", name] => guest.packages.push(name.to_owned()),
            _ => return Err(XtaskError::new(USAGE)),
        }
    }
    let script = script.ok_or_else(|| XtaskError::new(USAGE))?;
    let output = guest.run(&fs::read_to_string(script).map_err(XtaskError::at(script))?)?;
    match output.exit_code {
        0 => Ok(()),
        code => Err(XtaskError::new(format!(
            "the script ended with exit code {code}, after: {}",
            output.text.trim_end().lines().last().unwrap_or_default()
        ))),
    }
}
