//! The compose file and the package's examples start a quorum of three.
//!
//! The nodes share one network and one file system here, so each gets an address and a directory of its own.

use std::fs;

use chiplog_tests::paths::tests_directory;
use chiplog_tests::state::{SOON, reach};

use super::image::{ContainerTestImage, assert_round_trip};
use crate::health::SystemdNotifySocket;

pub fn deployed_file(path: &str) -> String {
    fs::read_to_string(tests_directory().join("../tools/deploy").join(path)).expect("readable")
}

/// The shared variables of a compose file, and those of one service.
pub fn variables_of_broker(compose: &str, id: usize) -> Vec<(&str, &str)> {
    let (shared, services) = compose.split_once("\nservices:").expect("it has services");
    let own = services
        .split("\n\n")
        .find(|it| it.contains(&format!("  broker{id}:\n")));
    let lines = shared
        .lines()
        .chain(own.expect("it has the broker").lines());
    let pairs = lines.filter_map(|line| line.trim().split_once(": "));
    pairs
        .filter(|(name, _)| name.starts_with("KAFKA_"))
        .collect()
}

#[test]
fn nodes_of_the_compose_file_form_a_quorum() {
    let test = "package::quorum_files::nodes_of_the_compose_file_form_a_quorum";
    let Some(image) = ContainerTestImage::enter(test) else {
        return;
    };
    let mut nodes = [1, 2, 3].map(|id| {
        let compose =
            deployed_file("compose/compose.yaml").replace("://:19", &format!("://broker{id}:19"));
        let (directory, http) = (
            format!("/var/lib/kafka/data/{id}"),
            format!("broker{id}:9404"),
        );
        let mut variables = variables_of_broker(&compose, id);
        variables.extend([
            ("KAFKA_LOG_DIRS", &*directory),
            ("KAFKA_CHIPLOG_HTTP_LISTENER", &*http),
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
            ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
        ]);
        let mut format = image.start_with(&variables, &["chiplog", "container", "--format"]);
        assert_eq!(format.wait(), Some(0));
        image.start(&variables)
    });
    for node in &mut nodes {
        node.wait_until_ready();
        let output = node.output();
        for unwanted in ["not a known", "no effect", "NOT_CONTROLLER"] {
            assert!(!output.contains(unwanted), "{unwanted}");
        }
    }
    assert_round_trip("localhost:9093");
    let describe = [
        "kafka-metadata-quorum",
        "--bootstrap-server=broker3:19092",
        "describe",
        "--replication",
    ];
    let table = image.execute(&describe);
    assert_eq!(table.matches("Follower").count(), 2, "{table}");
}

#[test]
fn combined_nodes_of_the_example_notify_systemd() {
    let test = "package::quorum_files::combined_nodes_of_the_example_notify_systemd";
    assert_example_starts(test, "combined", "node", 0);
}

#[test]
fn controllers_of_the_example_notify_systemd() {
    let test = "package::quorum_files::controllers_of_the_example_notify_systemd";
    assert_example_starts(test, "controller", "controller", 100);
}

/// The example names the hosts `host`1 to `host`3, whose ids follow `id_base`.
fn assert_example_starts(test: &str, example: &str, host: &str, id_base: usize) {
    let Some(image) = ContainerTestImage::enter(test) else {
        return;
    };
    let random_id = || {
        image
            .execute(&["chiplog", "storage", "random-uuid"])
            .trim()
            .to_owned()
    };
    let cluster = format!("--cluster-id={}", random_id());
    let voters = [1, 2, 3].map(|n| format!("{}@{host}{n}:9093:{}", id_base + n, random_id()));
    let voters = format!("--initial-controllers={}", voters.join(","));
    let mut nodes = [1, 2, 3].map(|n| {
        let settings = deployed_file(&format!("examples/{example}.properties"))
            .replace(
                &format!("node.id={}", id_base + 1),
                &format!("node.id={}", id_base + n),
            )
            .replace(&format!("://{host}1:"), "://:")
            .replace("://:", &format!("://{host}{n}:"))
            .replace("127.0.0.1", &format!("{host}{n}"))
            .replace("/var/lib/chiplog", &format!("/var/lib/kafka/data/{n}"));
        let file = format!("/{n}.properties");
        image.root.write(&file, settings, 0o644);
        image.execute(&[
            "chiplog", "storage", "format", "--config", &file, &cluster, &voters,
        ]);
        let systemd = SystemdNotifySocket::open();
        let node = image.start_with(
            &systemd.variables(),
            &["chiplog", "serve", "--config", &file],
        );
        (node, systemd)
    });
    for (_, systemd) in &nodes {
        systemd.wait_for("READY=1");
        systemd.wait_for("WATCHDOG=1");
    }
    let controller = format!("--bootstrap-controller={host}1:9093");
    reach("the quorum has a leader", SOON, || {
        let describe = [
            "chiplog",
            "metadata-quorum",
            &controller,
            "describe",
            "--status",
        ];
        (image.start_with(&[], &describe).wait() == Some(0)).then_some(())
    });
    assert_eq!(nodes[0].0.stop(), Some(0));
}
