//! Starts containers as the Kafka modules of Testcontainers do. Each sets variables, lets a shell wait for a
//! script, copies that script into the container, and waits for a log line.

use super::image::{
    ContainerTestImage, ContainerVariables, TestContainerProcess, assert_round_trip,
};
use super::overlay_root::HOST_NAME;

const RUNNING: &str = "Transitioning from RECOVERY to RUNNING";
const CONFLUENT: &str = "/etc/confluent/docker";

const OF_ALL_MODULES: &ContainerVariables<'_> = &[
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
    ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
];
const FOR_KRAFT: &ContainerVariables<'_> = &[
    ("KAFKA_NODE_ID", "1"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094"),
    (
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
        "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
];
const OF_JAVA_AND_GO: &ContainerVariables<'_> = &[
    ("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
];
const LISTENERS_OF_GO_AND_PYTHON: &str =
    "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094";

/// How a module passes its script.
struct TestcontainersStartScript<'s> {
    path: &'s str,
    mode: u32,
    /// Empty if the script is executed.
    shell: &'s str,
    lines: &'s [String],
}

fn start(
    image: &ContainerTestImage,
    variables: &[&ContainerVariables<'_>],
    script: TestcontainersStartScript<'_>,
) -> TestContainerProcess {
    let (path, shell) = (script.path, script.shell);
    let _ = std::fs::remove_file(image.root.path(path)); // That of an earlier container.
    let wait = format!("until [ -f {path} ]; do sleep 0.1; done; {shell} {path}");
    let container = image.start_with(&variables.concat(), &["sh", "-c", &wait]);
    let text = format!("#!/bin/bash\n{}", script.lines.join("\n"));
    image.root.write(path, text, script.mode);
    container
}

/// The edits with which the modules for Go and Python switch Confluent's image to KRaft.
fn edit_configure(cluster_id: &str) -> String {
    let format = format!(
        "kafka-storage format --ignore-formatted -t {cluster_id} -c /etc/kafka/kafka.properties"
    );
    format!(
        "sed -i /KAFKA_ZOOKEEPER_CONNECT/d {CONFLUENT}/configure\necho '{format}' >> {CONFLUENT}/configure"
    )
}

fn assert_java_module_works(image: &ContainerTestImage, entry_point: &str) {
    let id = "4L6g3nShT-eMCtK--X86sw";
    let own = [
        ("CLUSTER_ID", id),
        (
            "KAFKA_LISTENERS",
            "CONTROLLER://:9094,PLAINTEXT://:9092,BROKER://:9093",
        ),
    ];
    let advertised = format!("PLAINTEXT://localhost:9092,BROKER://{HOST_NAME}:9093");
    let script = TestcontainersStartScript {
        path: "/tmp/testcontainers_start.sh",
        mode: 0o777,
        shell: "",
        lines: &[
            format!("export KAFKA_ADVERTISED_LISTENERS={advertised}"),
            entry_point.to_owned(),
        ],
    };
    let mut container = start(
        image,
        &[OF_ALL_MODULES, FOR_KRAFT, OF_JAVA_AND_GO, &own],
        script,
    );
    container.wait_for_line(RUNNING);
    assert_eq!(assert_round_trip("localhost:9092"), id);
}

pub fn assert_go_module_works(image: &ContainerTestImage) {
    let own = [
        ("CLUSTER_ID", "kraftCluster"),
        ("KAFKA_BROKER_ID", "1"),
        ("KAFKA_LISTENERS", LISTENERS_OF_GO_AND_PYTHON),
        ("KAFKA_REST_BOOTSTRAP_SERVERS", LISTENERS_OF_GO_AND_PYTHON),
    ];
    let advertised = format!("PLAINTEXT://localhost:9093,BROKER://{HOST_NAME}:9092");
    let script = TestcontainersStartScript {
        path: "/usr/sbin/testcontainers_start.sh",
        mode: 0o755,
        shell: "bash",
        lines: &[
            format!("source {CONFLUENT}/bash-config"),
            format!("export KAFKA_ADVERTISED_LISTENERS={advertised}"),
            edit_configure("\"$(kafka-storage random-uuid)\""),
            format!("echo '' > {CONFLUENT}/ensure"),
            format!("{CONFLUENT}/configure"),
            format!("{CONFLUENT}/launch"),
        ],
    };
    let mut container = start(
        image,
        &[OF_ALL_MODULES, FOR_KRAFT, OF_JAVA_AND_GO, &own],
        script,
    );
    container.wait_for_line(RUNNING);
    assert_eq!(assert_round_trip("localhost:9093"), "kraftCluster");
    let output = container.output();
    assert!(
        !output.contains("denied") && !output.contains("not a known"),
        "{output}"
    );
}

#[test]
fn java_module_for_apache_kafka() {
    let test = "package::testcontainers::java_module_for_apache_kafka";
    if let Some(image) = ContainerTestImage::enter(test) {
        assert_java_module_works(&image, "/etc/kafka/docker/run");
    }
}

#[test]
fn java_module_for_confluent() {
    let test = "package::testcontainers::java_module_for_confluent";
    if let Some(image) = ContainerTestImage::enter(test) {
        assert_java_module_works(&image, "/etc/confluent/docker/run");
    }
}

#[test]
fn go_module() {
    if let Some(image) = ContainerTestImage::enter("package::testcontainers::go_module") {
        assert_go_module_works(&image);
    }
}

#[test]
fn python_module() {
    let Some(image) = ContainerTestImage::enter("package::testcontainers::python_module") else {
        return;
    };
    let id = "MkU3OEVBNTcwNTJENDM2Qk";
    let own = [
        ("CLUSTER_ID", id),
        ("KAFKA_BROKER_ID", "1"),
        ("KAFKA_LISTENERS", LISTENERS_OF_GO_AND_PYTHON),
        ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "10000000"),
        // A user's own variable, which must not hide the line.
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN"),
    ];
    let start_after = |first_line: String| {
        let advertised = "PLAINTEXT://localhost:9093,BROKER://$(hostname -i):9092";
        let script = TestcontainersStartScript {
            path: "/tc-start.sh",
            mode: 0o644,
            shell: "sh",
            lines: &[
                first_line,
                format!("export KAFKA_ADVERTISED_LISTENERS={advertised}"),
                format!(". {CONFLUENT}/bash-config"),
                format!("{CONFLUENT}/configure"),
                format!("{CONFLUENT}/launch"),
            ],
        };
        start(&image, &[OF_ALL_MODULES, FOR_KRAFT, &own], script)
    };
    let mut wrong = start_after("export KAFKA_NUM_PARTITIONS=many".to_owned());
    assert_eq!(wrong.wait(), Some(2));
    assert_eq!(wrong.output().matches("Invalid value many").count(), 1);
    let mut with_zookeeper =
        image.start_with(&[], &["zookeeper-server-start", "zookeeper.properties"]);
    with_zookeeper.wait_for_line("with_kraft()");

    let mut container = start_after(edit_configure(id));
    container.wait_for_line("Kafka Server started");
    assert_eq!(assert_round_trip("localhost:9093"), id);
    assert!(!container.output().contains("[KafkaServer id=1] started"));
}
