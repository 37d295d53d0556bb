//! SIGINT, SIGTERM and SIGHUP during a workload.

use std::fs::{self, File};
use std::process::{Child, Command};

use chiplog_tests::node::Node;
use chiplog_tests::paths::chiplog_command;
use chiplog_tests::state::{SOON, reach};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use super::{assert_nothing_remains, listed, setup};

const ENDLESS: &str = "omb-simple-workload --replication-factor 1 --warmup 0 --duration 1h \
                       --rate 200 --set interval=100ms --format json";

/// A command whose output and errors go to files.
struct RunningBenchCommand {
    child: Child,
    directory: TempDir,
}

impl RunningBenchCommand {
    /// Returns once the node has stored records.
    fn start(arguments: &str, node: &Node) -> Self {
        let directory = TempDir::new().unwrap();
        let file = |name| File::create(directory.path().join(name)).unwrap();
        // The tests may run under nohup.
        let child = Command::new("env")
            .arg("--default-signal=HUP")
            .arg(chiplog_command())
            .arg("bench")
            .args(arguments.replace('@', &node.bootstrap()).split_whitespace())
            .stdout(file("output"))
            .stderr(file("errors"))
            .spawn()
            .unwrap();
        let command = Self { child, directory };
        reach("records are stored", SOON, || {
            let logs = node.files("log").into_iter();
            let logs = logs.filter(|it| it.to_string_lossy().contains("chiplog-bench-"));
            let bytes: u64 = logs.flat_map(fs::metadata).map(|it| it.len()).sum();
            (bytes > 20_000).then_some(())
        });
        command
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    fn exit_code(&mut self) -> Option<i32> {
        reach("the command ends", SOON, || self.child.try_wait().unwrap()).code()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap()
    }
}

impl Drop for RunningBenchCommand {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_signal_prints_what_was_measured_and_deletes_the_topics() {
    for (signal, code, arguments) in [
        (Signal::INT, 130, "run --bootstrap-server @"),
        (Signal::HUP, 129, "run --bootstrap-server @"),
        (Signal::TERM, 143, "compare --target a=@ --target b=@"),
    ] {
        let node = Node::start_with(setup());
        let mut command = RunningBenchCommand::start(&format!("{arguments} {ENDLESS}"), &node);
        command.signal(signal);
        assert_eq!(
            command.exit_code(),
            Some(code),
            "{}",
            command.read("errors")
        );
        let results: Value = serde_json::from_str(&command.read("output")).unwrap();
        let measured = &results["runs"][0]["measurements"];
        assert_eq!(measured["end"], "interrupted");
        assert!(measured["accounting"]["sent"].as_u64() > Some(0));
        assert!(measured["seconds"].as_f64() > Some(0.0));
        assert_nothing_remains(&node);
    }
}

#[test]
fn a_second_signal_ends_at_once_and_names_the_topics() {
    let node = Node::start_with(setup());
    let arguments = format!("run {ENDLESS} --bootstrap-server @ --set topics.count=2");
    let mut command = RunningBenchCommand::start(&arguments, &node);
    node.pause();
    command.signal(Signal::INT);
    reach("the results do not wait for the node", SOON, || {
        serde_json::from_str::<Value>(&command.read("output")).ok()
    });
    let status = reach("a later signal ends the command", SOON, || {
        command.signal(Signal::INT);
        command.child.try_wait().unwrap()
    });
    node.signal(Signal::CONT);
    let errors = command.read("errors");
    assert_eq!(status.code(), Some(130), "{errors}");
    let (named, advice) = errors.split_once("To delete: chiplog ").unwrap();
    let topics = listed(&node, "topics");
    let mut topics = topics.lines().filter(|it| it.starts_with("chiplog-bench"));
    assert!(topics.all(|topic| named.contains(topic)), "{errors}");
    // The node may still receive the command's own request.
    let advice = advice.lines().next().unwrap().replace('\'', "") + " --if-exists";
    chiplog_tests::command_line::chiplog(&Vec::from_iter(advice.split_whitespace())).succeeded();
    reach("the advice deletes the topics", SOON, || {
        (!listed(&node, "topics").contains("chiplog-bench")).then_some(())
    });
}
