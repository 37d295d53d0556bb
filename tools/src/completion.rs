//! `chiplog completion`: prints a completion script for a shell.

use std::process::ExitCode;

use clap::{Args, CommandFactory};
use clap_complete::Shell;

use crate::tool_error::run_tool;

/// The options of `chiplog completion`.
#[derive(Args)]
pub struct ShellCompletionOptions {
    /// The shell to write the script for.
    shell: Shell,
}

/// Prints the script for the command `C`.
pub fn run<C: CommandFactory>(options: &ShellCompletionOptions) -> ExitCode {
    let mut command = C::command();
    let name = command.get_name().to_owned();
    // The generator panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut command, name, &mut script);
    run_tool(|script, out| Ok(out.write_all(script)?), &script)
}
