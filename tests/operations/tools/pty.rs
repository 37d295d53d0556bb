//! Runs `chiplog` on a pseudo-terminal, which util-linux's `script` provides.

use std::fs;
use std::process::{Child, Command, Stdio};

use chiplog_tests::paths::chiplog_command;
use chiplog_tests::state::{SOON, reach};
use tempfile::NamedTempFile;

/// A tool whose standard streams are a terminal. It is killed when this is dropped.
pub struct ToolOnTerminal {
    script: Child,
    screen: NamedTempFile,
}

impl ToolOnTerminal {
    /// `redirections` are in the words of a shell.
    pub fn start(arguments: &[&str], redirections: &str) -> ToolOnTerminal {
        let program = chiplog_command().display().to_string();
        let words = [&[program.as_str()], arguments].concat();
        let quoted = words
            .iter()
            .map(|word| format!("'{}'", word.replace('\'', r"'\''")));
        let line = format!("exec {} {redirections}", Vec::from_iter(quoted).join(" "));
        let screen = NamedTempFile::new().unwrap();
        let script = Command::new("script")
            .args([
                "--quiet",
                "--return",
                "--flush",
                "--command",
                &line,
                "/dev/null",
            ])
            .envs([("TERM", "xterm"), ("SHELL", "/bin/sh")])
            .stdin(Stdio::piped())
            .stdout(screen.reopen().unwrap())
            .spawn()
            .expect("script is installed");
        ToolOnTerminal { script, screen }
    }

    /// Runs a tool that must succeed, and returns what the terminal got.
    pub fn run(arguments: &[&str]) -> String {
        ToolOnTerminal::start(arguments, "").succeeded()
    }

    /// Waits until one state of a line has all these parts.
    pub fn wait_for(&self, parts: &[&str]) {
        reach(&format!("the terminal shows {parts:?}"), SOON, || {
            let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
            self.shown().split(['\r', '\n']).any(has_all).then_some(())
        });
    }

    pub fn succeeded(mut self) -> String {
        let status = reach("the tool ends", SOON, || self.script.try_wait().unwrap());
        assert!(status.success(), "{status}");
        self.shown()
    }

    /// The terminal's driver puts a carriage return before each line break.
    fn shown(&self) -> String {
        let bytes = fs::read(self.screen.path()).unwrap();
        String::from_utf8_lossy(&bytes).replace("\r\n", "\n")
    }
}

impl Drop for ToolOnTerminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the terminal got: {:?}", self.shown());
        }
        // The tool gets SIGHUP when its terminal is closed.
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
