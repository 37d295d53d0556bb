//! A broker whose settings name no controllers is not formatted, and does not become a standalone node unnoticed.

use std::fs;
use std::path::Path;

use chiplog_tests::cluster::METADATA_LOG;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Node, Setup, Target};
use tempfile::TempDir;

const VOTERS: &str = "controller.quorum.voters";
const QUORUM: &str = "controller.quorum.voters=100@localhost:9093";

/// A line in the place of [`QUORUM`], and what is said about it.
const MISTAKES: [(&str, &str); 3] = [
    (
        "controller.quorum.voters=",
        "neither controller.quorum.voters",
    ),
    (
        "controler.quorum.voters=100@localhost:9093",
        "'controler.quorum.voters' seems",
    ),
    (
        "controller.quorum.voters=7@localhost:9093",
        "names only this node's own node.id",
    ),
];

/// Formats the directories `a` and `b` for broker 7.
fn format(root: &Path, quorum: &str) -> ToolOutput {
    let file = root.join("server.properties").display().to_string();
    let text = format!(
        "process.roles=broker\nnode.id=7\ncontroller.listener.names=C\nlog.dirs={0}/a,{0}/b\n{quorum}\n",
        root.display()
    );
    fs::write(&file, text).unwrap();
    chiplog(&[
        "storage",
        "format",
        "-g",
        "-t",
        "4L6g3nShT-eMCtK--X86sw",
        "-c",
        &file,
    ])
}

fn broker(root: &Path, line: &str) -> Setup {
    let (key, value) = line.split_once('=').unwrap();
    Setup::new()
        .of(Target::Chiplog)
        .with("process.roles", "broker")
        .with("node.id", "7")
        .with("broker.id", "7")
        .with("controller.listener.names", "C")
        .with("log.dirs", &format!("{0}/a,{0}/b", root.display()))
        .with(key, value)
}

fn assert_refused(setup: Setup, expected: &[&str]) {
    let output = Node::try_start_with(setup)
        .expect_err("the start is refused")
        .output;
    let error = output.lines().find(|line| line.contains("the node ended"));
    let has_all = |line: &str| expected.iter().all(|part| line.contains(part));
    assert!(error.is_some_and(has_all), "{expected:?}: {output}");
}

#[test]
fn a_broker_without_other_controllers_is_not_formatted() {
    let root = TempDir::new().unwrap();
    let among_others = (
        "controller.quorum.voters=7@a:1,8@b:1",
        "must not be included",
    );
    for (line, expected) in MISTAKES.into_iter().chain([among_others]) {
        let ended = format(root.path(), line);
        assert!(
            ended.exit == 1 && ended.errors.contains(expected),
            "{ended:?}"
        );
        assert!(!root.path().join("a").exists());
    }
}

#[test]
fn a_directory_that_cannot_be_read_is_not_called_formatted() {
    let root = TempDir::new().unwrap();
    format(root.path(), QUORUM).succeeded();
    let file = root.path().join("b/meta.properties");
    fs::write(&file, "").unwrap();
    let ended = format(root.path(), QUORUM);
    assert!(
        ended.exit == 1 && ended.errors.contains("b/meta.properties"),
        "{ended:?}"
    );
    assert_eq!(ended.output, "");

    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    let output = format(root.path(), QUORUM).succeeded();
    assert!(
        output.contains("I/O error") && !output.contains("already"),
        "{output}"
    );
}

#[test]
fn formatted_directories_become_standalone_only_on_request() {
    let root = TempDir::new().unwrap();
    let root = root.path();
    format(root, QUORUM).succeeded();
    for (line, expected) in MISTAKES {
        assert_refused(broker(root, line), &[expected, "chiplog.standalone=true"]);
    }
    let mut node = Node::start_with(broker(root, "chiplog.standalone=true"));
    node.create_topic("kept", 1);
    node.stop();

    let voter = format!("{VOTERS}=100@127.0.0.1:{}", node.port());
    assert_refused(broker(root, &voter), &["written by a standalone node"]);
    let node = Node::start_with(broker(root, MISTAKES[0].0));
    node.wait_for_line(&["The node is standalone", VOTERS]);
    let topics = chiplog(&["topics", "--bootstrap-server", &node.bootstrap(), "--list"]);
    assert_eq!(topics.succeeded().trim(), "kept");
}

#[test]
fn a_used_broker_without_controllers_is_told_the_key() {
    let root = TempDir::new().unwrap();
    let root = root.path();
    // Empty directories need no `chiplog.standalone`.
    let (line, expected) = MISTAKES[0];
    Node::start_with(broker(root, line)).stop();
    let log = root.join("a").join(METADATA_LOG);
    // The second is from a broker that has only bootstrap servers.
    for voters in [r#"{"voterId":100}"#, ""] {
        let state = format!(
            r#"{{"clusterId":"","leaderId":100,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"currentVoters":[{voters}],"data_version":0}}"#
        );
        fs::write(log.join("quorum-state"), state).unwrap();
        assert_refused(broker(root, line), &["KRaft controller 100", expected]);
        let without_role = broker(root, line).without("process.roles");
        assert_refused(without_role, &["KRaft controller 100", VOTERS]);
    }
    fs::remove_dir_all(log).unwrap();
    assert_refused(broker(root, line), &[expected]);
}

#[test]
fn a_leftover_zookeeper_connect_is_no_problem_for_the_storage_tool() {
    let root = TempDir::new().unwrap();
    format(
        root.path(),
        &format!("{QUORUM}\nzookeeper.connect=localhost:2181"),
    )
    .succeeded();
    let file = root.path().join("server.properties").display().to_string();
    chiplog(&["storage", "info", "-c", &file]).succeeded();
}

mod long {
    use chiplog_tests::cluster::{KraftQuorum, KraftQuorumOptions};

    use super::*;

    #[test]
    fn the_id_of_the_controller_is_named_with_bootstrap_servers() {
        let quorum = KraftQuorum::start(KraftQuorumOptions::default());
        let (_, voter) = quorum.address_setting();
        let (id, address) = voter.split_once('@').expect("the voters are static");
        let setup = Setup::new()
            .of(Target::Chiplog)
            .with("process.roles", "broker")
            .with("node.id", id)
            .with("broker.id", id)
            .with("controller.listener.names", "CONTROLLER")
            .with("controller.quorum.bootstrap.servers", address)
            .formatted(&["--cluster-id", quorum.cluster_id()]);
        assert_refused(setup, &["brokers and controllers need different ids"]);
    }
}
