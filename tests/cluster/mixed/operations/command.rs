//! Runs a command line of one of Kafka's or chiplog's tools.

use std::fs;

use chiplog_tests::command_line::chiplog_with_input;
use chiplog_tests::java::{Tool, ToolOutput, run_with_input};
use chiplog_tests::node::Node;
use tempfile::NamedTempFile;

const TOOLS: &[(&str, Tool)] = &[
    ("kafka-configs", Tool::Configs),
    ("kafka-console-consumer", Tool::ConsoleConsumer),
    ("kafka-console-producer", Tool::ConsoleProducer),
    ("kafka-consumer-groups", Tool::ConsumerGroups),
    ("kafka-delete-records", Tool::DeleteRecords),
    ("kafka-features", Tool::Features),
    ("kafka-get-offsets", Tool::GetOffsets),
    ("kafka-leader-election", Tool::LeaderElection),
    ("kafka-log-dirs", Tool::LogDirs),
    ("kafka-reassign-partitions", Tool::ReassignPartitions),
    ("kafka-topics", Tool::Topics),
    ("kafka-transactions", Tool::Transactions),
];

/// Runs a command with `broker` as its bootstrap server. A word in braces stands for a file: JSON, or replicas of
/// partitions as in `{t:0=1,2;t:1=2,3}`. The words after `<` are the lines of standard input.
pub fn run_tool(command: &str, broker: &Node) -> ToolOutput {
    let (command, input) = command.split_once(" < ").unwrap_or((command, ""));
    let input: String = input
        .split_whitespace()
        .flat_map(|line| [line, "\n"])
        .collect();
    let file = NamedTempFile::new().expect("a temporary file can be created");
    let path = file.path().display().to_string();
    let mut words: Vec<_> = command.split(' ').collect();
    if let Some(word) = words.iter_mut().find(|word| word.starts_with('{')) {
        fs::write(&path, json(word)).expect("the file is writable");
        *word = &path;
    }
    let server = ["--bootstrap-server", &broker.bootstrap()];
    if let ["chiplog", tool, arguments @ ..] = &words[..] {
        return chiplog_with_input(
            &[&[*tool][..], &server, arguments].concat(),
            input.as_bytes(),
        );
    }
    let (_, tool) = TOOLS
        .iter()
        .find(|(name, _)| *name == words[0])
        .expect("a known tool");
    run_with_input(*tool, &[&server, &words[1..]].concat(), input.as_bytes())
}

fn json(word: &str) -> String {
    if word.contains('"') {
        return word.to_owned();
    }
    let partitions = word.trim_matches(['{', '}']).split(';').map(|partition| {
        let (topic, rest) = partition.split_once(':').expect("a topic");
        let (number, replicas) = rest.split_once('=').expect("replicas");
        format!(r#"{{"topic":"{topic}","partition":{number},"replicas":[{replicas}]}}"#)
    });
    let partitions = partitions.collect::<Vec<_>>().join(",");
    format!(r#"{{"version":1,"partitions":[{partitions}]}}"#)
}
