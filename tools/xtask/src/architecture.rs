//! The architectures that chiplog supports, and what a build for the other one needs.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::step::{XtaskError, output_of, succeed, workspace_root};
use crate::system_packages;

/// An architecture of 64-bit Linux. It is displayed as `uname -m` prints it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Architecture {
    X86_64,
    Aarch64,
}

impl Architecture {
    /// That of this machine.
    pub const HOST: Architecture = match cfg!(target_arch = "aarch64") {
        true => Architecture::Aarch64,
        false => Architecture::X86_64,
    };

    /// Takes the kernel's names and Debian's.
    pub fn parse(name: &str) -> Result<Architecture, XtaskError> {
        match name {
            "x86_64" | "amd64" => Ok(Architecture::X86_64),
            "aarch64" | "arm64" => Ok(Architecture::Aarch64),
            _ => Err(XtaskError::new(format!(
                "unknown architecture {name}: use x86_64 or aarch64"
            ))),
        }
    }

    /// Reads it from the header of an executable.
    pub fn of_program(program: &Path) -> Result<Architecture, XtaskError> {
        let mut header = [0; 20];
        let read = File::open(program).and_then(|mut file| file.read_exact(&mut header));
        read.map_err(XtaskError::at(program))?;
        // The last two bytes are `e_machine`.
        match header {
            [0x7f, b'E', b'L', b'F', .., 62, 0] => Ok(Architecture::X86_64),
            [0x7f, b'E', b'L', b'F', .., 183, 0] => Ok(Architecture::Aarch64),
            _ => Err(XtaskError::at(program)(
                "not a program for x86_64 or aarch64",
            )),
        }
    }

    /// The one that all `programs` have, which must be `selected` if that is given.
    pub fn of_programs<'p>(
        programs: impl IntoIterator<Item = &'p PathBuf>,
        mut selected: Option<Architecture>,
    ) -> Result<Option<Architecture>, XtaskError> {
        for program in programs {
            let found = Architecture::of_program(program)?;
            let expected = *selected.get_or_insert(found);
            if found != expected {
                return Err(XtaskError::at(program)(format!(
                    "built for {found}, not for {expected}"
                )));
            }
        }
        Ok(selected)
    }

    pub fn debian_name(self) -> &'static str {
        match self {
            Architecture::X86_64 => "amd64",
            Architecture::Aarch64 => "arm64",
        }
    }

    /// Rust's name for it.
    pub fn target(self) -> String {
        match self == Architecture::HOST {
            true => "host-tuple".to_owned(),
            false => format!("{self}-unknown-linux-gnu"),
        }
    }

    /// The name of GCC, or of one of the binutils, for this architecture.
    pub fn tool(self, name: &str) -> String {
        match self == Architecture::HOST {
            true => name.to_owned(),
            false => format!("{self}-linux-gnu-{name}"),
        }
    }

    /// Installs Debian's compiler and C library for it, unless it is that of this machine.
    pub fn install_cross_compiler(self) -> Result<(), XtaskError> {
        let packages = match self {
            _ if self == Architecture::HOST => return Ok(()),
            Architecture::X86_64 => "gcc-x86-64-linux-gnu libc6-dev-amd64-cross",
            Architecture::Aarch64 => "gcc-aarch64-linux-gnu libc6-dev-arm64-cross",
        };
        let probe = format!("echo '#include <stdio.h>' | {} -E -", self.tool("gcc"));
        system_packages::install(&[(&probe, packages)])
    }

    /// Lets `cargo`, which has its subcommand, build for this architecture. Installs what that needs.
    pub fn select_for(self, cargo: &mut Command) -> Result<(), XtaskError> {
        if self == Architecture::HOST {
            return Ok(());
        }
        self.install_cross_compiler()?;
        let target = self.target();
        let mut rustc = Command::new("rustc");
        rustc.args(["--print=target-libdir", "--target", &target]);
        if !Path::new(output_of(rustc.current_dir(workspace_root()))?.trim()).exists() {
            succeed(Command::new("rustup").args(["target", "add", &target]))?;
        }
        let linker = format!(
            "CARGO_TARGET_{}_LINKER",
            target.to_uppercase().replace('-', "_")
        );
        if std::env::var_os(&linker).is_none() {
            cargo.env(linker, self.tool("gcc"));
        }
        cargo.arg(format!("--target={target}"));
        Ok(())
    }

    /// A command that starts a program of this architecture. If that is the other one, qemu runs it, without io_uring.
    pub fn command(self, program: &Path) -> Result<Command, XtaskError> {
        if self == Architecture::HOST {
            return Ok(Command::new(program));
        }
        let qemu = format!("qemu-{self}");
        system_packages::install(&[(&format!("command -v {qemu}"), "qemu-user")])?;
        let mut command = Command::new(qemu);
        command
            .args(["-L", &format!("/usr/{self}-linux-gnu")])
            .arg(program);
        Ok(command)
    }
}

impl fmt::Display for Architecture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Architecture::X86_64 => "x86_64",
            Architecture::Aarch64 => "aarch64",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_names_its_architecture() {
        let found = Architecture::of_program(&std::env::current_exe().unwrap());
        assert_eq!(found.unwrap(), Architecture::HOST);
        assert!(Architecture::of_program(&workspace_root().join("Cargo.toml")).is_err());
    }

    #[test]
    fn a_program_of_another_architecture_is_refused() {
        let program = [std::env::current_exe().unwrap()];
        for selected in [Architecture::X86_64, Architecture::Aarch64] {
            let found = Architecture::of_programs(&program, Some(selected));
            assert_eq!(found.is_ok(), selected == Architecture::HOST);
        }
    }
}
