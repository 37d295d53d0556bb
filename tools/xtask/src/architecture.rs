//! The architectures that chiplog supports, and what a build for the other one needs.

use std::fmt;

use crate::step::XtaskError;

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

    pub fn debian_name(self) -> &'static str {
        match self {
            Architecture::X86_64 => "amd64",
            Architecture::Aarch64 => "arm64",
        }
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
