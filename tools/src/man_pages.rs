//! `chiplog man-pages`: writes a manual page for the command and for each subcommand.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory};

use crate::tool_error::{ToolError, exit_code};
use client::note;

/// The options of `chiplog man-pages`.
#[derive(Args)]
pub struct ManPagesCommandOptions {
    /// The directory for the pages, such as /usr/local/share/man/man1.
    directory: PathBuf,
}

/// Writes the pages of the command `C`.
pub fn run<C: CommandFactory>(options: &ManPagesCommandOptions) -> ExitCode {
    let directory = &options.directory;
    let written = fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(C::command(), directory))
        .map_err(|error| ToolError::message(format!("{}: {error}", directory.display())));
    exit_code(written, |failure| note!("{failure}"))
}
