//! Runs `chiplog` in tmux, which is a real terminal whose screen can be read.

use std::process::Command;

use chiplog_tests::paths::chiplog_command;
use chiplog_tests::state::{SOON, reach_in_steps};
use tempfile::TempDir;

/// A server of its own, which ends when this is dropped.
pub struct Terminal(TempDir);

impl Terminal {
    /// After the tool the screen has its status, and `icanon` if the terminal's mode was restored.
    pub fn start(arguments: &str, (width, height): (u16, u16)) -> Terminal {
        let terminal = Terminal(TempDir::new().unwrap());
        let program = chiplog_command().display().to_string();
        let report = r#"echo "status $?, $(stty -a | grep -o -e '-*icanon')""#;
        let line = format!("'{program}' {arguments}; {report}; cat");
        let [width, height] = [width, height].map(|it| it.to_string());
        terminal.tmux(&[
            "new-session",
            "-d",
            "-x",
            &width,
            "-y",
            &height,
            "sh",
            "-c",
            &line,
        ]);
        terminal
    }

    pub fn resize(&self, (width, height): (u16, u16)) {
        self.tmux(&[
            "resize-window",
            "-x",
            &width.to_string(),
            "-y",
            &height.to_string(),
        ]);
    }

    pub fn press(&self, key: &str) {
        self.tmux(&["send-keys", key]);
    }

    /// Calls `load` until the screen has all these parts, and returns it.
    pub fn wait_for(&self, parts: &[&str], load: impl Fn()) -> String {
        reach_in_steps(
            super::STEP,
            &format!("the screen has {parts:?}"),
            SOON,
            || {
                load();
                Some(self.screen()).filter(|screen| parts.iter().all(|it| screen.contains(it)))
            },
        )
    }

    fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p"])
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let mut tmux = Command::new("tmux");
        tmux.args(["-u", "-f", "/dev/null", "-S"])
            .arg(self.0.path().join("socket"));
        let output = tmux.args(arguments).env("LC_ALL", "C.UTF-8").output();
        let output = output.expect("tmux is installed");
        assert!(
            output.status.success() || std::thread::panicking(),
            "{output:?}"
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the screen has:\n{}", self.screen());
        }
        self.tmux(&["kill-server"]);
    }
}
