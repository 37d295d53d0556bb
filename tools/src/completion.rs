//! `chiplog completion`: prints a completion script for a shell.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::note::note;

/// The options of `chiplog completion`.
#[derive(Args)]
pub struct CompletionOptions {
    /// The shell to write the script for.
    shell: Shell,
}

/// Prints the script for the command `C`.
pub fn run<C: CommandFactory>(options: &CompletionOptions) -> ExitCode {
    let mut command = C::command();
    let name = command.get_name().to_owned();
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut command, name, &mut script);
    match io::stdout().write_all(&script) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::FAILURE,
        Err(error) => {
            note!("{error}");
            ExitCode::FAILURE
        }
    }
}
