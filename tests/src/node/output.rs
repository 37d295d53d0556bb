//! What a node has printed.

use std::fs;

use super::{Node, command_line};
use crate::state::{SOON, reach};

impl Node {
    /// The standard output and standard error of all starts so far.
    pub fn output(&self) -> String {
        self.wait_for_queued_lines();
        let bytes = fs::read(command_line::output_file(self.directory.path())).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits for a line of the output that contains all `parts`, and returns it.
    pub fn wait_for_line(&self, parts: &[&str]) -> String {
        reach(&format!("a log line has {parts:?}"), SOON, || {
            let has_all = |line: &&str| parts.iter().all(|part| line.contains(part));
            self.output().lines().find(has_all).map(str::to_owned)
        })
    }

    /// chiplog wakes a thread for each line before it goes on, and that thread sleeps once it has written all.
    pub(super) fn wait_for_queued_lines(&self) {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()));
        let mut stats = threads
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path().join("stat"));
        let read = |path: &std::path::PathBuf| fs::read_to_string(path).unwrap_or_default();
        let Some(stat) = stats.find(|it| read(it).contains("(log-output)")) else {
            return;
        };
        reach("the node has written its log lines", SOON, || {
            let stat = read(&stat);
            (!stat.contains(") R ") && !stat.contains(") D ")).then_some(())
        });
    }
}
