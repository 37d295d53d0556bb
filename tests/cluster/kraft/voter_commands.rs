//! Reads and changes the voters of a quorum with `chiplog metadata-quorum`, as an operator does.

use std::fs;

use chiplog_tests::cluster::POLL;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach_in_steps};

/// Runs a tool of chiplog with this node as its bootstrap server. Spaces separate its arguments.
pub fn run(node: &Node, command: &str) -> ToolOutput {
    let bootstrap = node.bootstrap();
    let mut words: Vec<_> = command.split_whitespace().collect();
    words.splice(1..1, ["--bootstrap-server", &bootstrap]);
    chiplog(&words)
}

/// A value of the node's `meta.properties`.
pub fn identity(node: &Node, key: &str) -> String {
    let text = fs::read_to_string(node.log_directory().join("meta.properties"));
    let (text, prefix) = (text.expect("it is formatted"), format!("{key}="));
    let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
    value.expect("the file has the key").to_owned()
}

/// The path of the node's `server.properties`.
pub fn properties_file(node: &Node) -> String {
    let file = node.log_directory().with_file_name("server.properties");
    file.display().to_string()
}

/// Makes a node a voter.
pub fn add(through: &Node, new: &Node) {
    let file = properties_file(new);
    let command = format!("metadata-quorum --command-config {file} add-controller");
    run(through, &command).succeeded();
}

/// Asks for the removal of the voter with this id and directory id.
pub fn remove(through: &Node, id: i32, directory: &str) -> ToolOutput {
    let voter = format!("--controller-id {id} --controller-directory-id {directory}");
    run(
        through,
        &format!("metadata-quorum remove-controller {voter}"),
    )
}

/// Waits until the leader says that these nodes, with their present directories, are the voters.
pub fn wait_for_voters(through: &Node, voters: &[&Node]) {
    let mut expected: Vec<_> = voters
        .iter()
        .map(|it| identity(it, "directory.id"))
        .collect();
    expected.sort();
    reach_in_steps(POLL, &format!("the voters are {expected:?}"), SOON, || {
        let table = run(through, "metadata-quorum describe --replication").output;
        let rows = table.lines().skip(1).filter(|it| !it.contains("Observer"));
        let mut found: Vec<_> = rows.filter_map(|it| it.split_whitespace().nth(1)).collect();
        found.sort_unstable();
        (found == expected).then_some(())
    });
}
