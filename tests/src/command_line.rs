//! Runs chiplog's command-line tools, and compares them with Kafka's.

use std::io::Write;
use std::process::{Command, Stdio};
use std::thread;

use crate::java::{self, Tool, ToolOutput};
use crate::paths::chiplog_command;

/// Runs `chiplog` with `arguments`.
pub fn chiplog(arguments: &[&str]) -> ToolOutput {
    chiplog_with_input(arguments, b"")
}

/// Runs `chiplog` with `arguments`, and with `input` as standard input.
pub fn chiplog_with_input(arguments: &[&str], input: &[u8]) -> ToolOutput {
    run(arguments, input, &[])
}

/// Runs `chiplog` with `arguments`, and with these variables in its environment.
pub fn chiplog_with_variables(arguments: &[&str], variables: &[(&str, &str)]) -> ToolOutput {
    run(arguments, b"", variables)
}

fn run(arguments: &[&str], input: &[u8], variables: &[(&str, &str)]) -> ToolOutput {
    let mut child = launch::tiering::clear_variables(&mut Command::new(chiplog_command()))
        .envs(variables.iter().copied())
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("chiplog can be started");
    let mut pipe = child.stdin.take().expect("standard input is a pipe");
    let ended = thread::scope(|scope| {
        // A tool that does not read its input closes the pipe.
        scope.spawn(move || drop(pipe.write_all(input)));
        child.wait_with_output().expect("chiplog ends")
    });
    ToolOutput {
        exit: ended.status.code().unwrap_or(-1),
        output: String::from_utf8_lossy(&ended.stdout).into_owned(),
        errors: String::from_utf8_lossy(&ended.stderr).into_owned(),
    }
}

/// Runs Kafka's tool and chiplog's `subcommand` with the same arguments, and checks that output and
/// exit status are equal. Returns the output.
pub fn assert_same(tool: Tool, subcommand: &str, arguments: &[&str]) -> ToolOutput {
    assert_same_normalized(tool, subcommand, arguments, str::to_owned)
}

/// Like [`assert_same`], but applies `normalize` to each output before the comparison.
pub fn assert_same_normalized(
    tool: Tool,
    subcommand: &str,
    arguments: &[&str],
    normalize: impl Fn(&str) -> String,
) -> ToolOutput {
    let mut kafkas = java::run(tool, arguments);
    // Kafka 3.9 does not end the last line of this table.
    if kafkas.output.contains(" CURRENT-OFFSET ") && !kafkas.output.ends_with('\n') {
        kafkas.output.push('\n');
    }
    let ours = chiplog(&[&[subcommand], arguments].concat());
    assert_eq!(
        normalize(&ours.output),
        normalize(&kafkas.output),
        "{subcommand} {arguments:?}\nours: {}\nKafka's: {}",
        ours.errors,
        kafkas.errors
    );
    assert_eq!(ours.exit, kafkas.exit, "{subcommand} {arguments:?}");
    ours
}

/// Sorts the lines of an output whose order is undefined.
pub fn sorted(output: &str) -> String {
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    lines.join("\n")
}
