//! The image with its own command: the variables and mounted files of Kafka's three images, and the compose file.

use std::fs;
use std::process::Command;

use chiplog_tests::certificates::{self, PASSWORD};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::paths::tests_directory;
use chiplog_tests::zookeeper::ZooKeeper;
use tempfile::{NamedTempFile, TempDir};

use super::image::{ContainerTestImage, assert_round_trip};
use super::overlay_root::output_of;
use super::quorum_files::{deployed_file, variables_of_broker};

/// Whether a client with these settings is served.
fn is_served(bootstrap: &str, settings: &str) -> bool {
    let file = NamedTempFile::new().expect("a temporary file can be made");
    fs::write(&file, settings).expect("writable");
    let path = file.path().display().to_string();
    let list = [
        "topics",
        "--list",
        "--bootstrap-server",
        bootstrap,
        "--command-config",
        &path,
    ];
    chiplog(&list).exit == 0
}

fn tls_client(protocol: &str, key_store: Option<&str>) -> String {
    let mut settings = certificates::trust_store("ca.pem");
    settings.extend(key_store.into_iter().flat_map(certificates::key_store));
    let lines = settings
        .iter()
        .map(|(key, value)| format!("{key}={value}\n"));
    format!("security.protocol={protocol}\n{}", String::from_iter(lines))
}

fn login(mechanism: &str, user: &str, password: &str) -> String {
    let module = match mechanism {
        "PLAIN" => "plain.PlainLoginModule",
        _ => "scram.ScramLoginModule",
    };
    format!(
        "sasl.mechanism={mechanism}\nsasl.jaas.config=org.apache.kafka.common.security.{module} required \
         username=\"{user}\" password=\"{password}\";\n"
    )
}

#[test]
fn runs_without_variables_under_any_user() {
    let test = "package::container::runs_without_variables_under_any_user";
    let Some(mut image) = ContainerTestImage::enter(test) else {
        return;
    };
    image.user = "4321:4321".to_owned();
    let mut container = image.start(&[]);
    container.wait_until_ready();
    image.execute(&["chiplog", "health", "ready"]);
    let server = "--bootstrap-server=localhost:9092";
    image.execute(&["kafka-topics", server, "--create", "--topic=kept"]);
    assert_eq!(container.stop(), Some(0));
    assert!(
        !container.output().contains(" WARN The"),
        "{}",
        container.output()
    );
    assert!(image.root.path("/var/lib/kafka/data/kept-0").exists());

    let mut container = image.start(&[("CLUSTER_ID", "another")]);
    container.wait_until_ready();
    container.wait_for_line("but the log directories keep their id");
    let topics = image.execute(&["/opt/kafka/bin/kafka-topics.sh", server, "--list"]);
    assert_eq!(topics, "kept\n");
    for link in image
        .root
        .path("/opt/kafka/bin")
        .read_dir()
        .expect("readable")
    {
        let name = link.expect("readable").file_name();
        image.execute(&[&name.to_string_lossy(), "--help"]);
    }
}

#[test]
fn secrets_of_apache_and_confluent() {
    let Some(image) =
        ContainerTestImage::enter("package::container::secrets_of_apache_and_confluent")
    else {
        return;
    };
    let secret = |name: &str| format!("/etc/kafka/secrets/{name}");
    for store in ["broker.jks", "trust.jks"] {
        image
            .root
            .copy(certificates::path(store), &secret(store), 0o644);
    }
    image.root.write(
        &secret("password"),
        format!("\u{feff}{PASSWORD}\r\n"),
        0o644,
    );
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let jaas = format!("KafkaServer {{ {module} user_alice=\"hunter2\"; }};");
    image.root.write(&secret("jaas.conf"), jaas, 0o644);
    let file = "sasl.enabled.mechanisms=PLAIN\nssl.client.auth=none\n";
    image
        .root
        .write("/mnt/shared/config/server.properties", file, 0o644);
    let mut variables = vec![
        (
            "KAFKA_ADVERTISED_LISTENERS",
            "SSL://localhost:9093,SASL_SSL://localhost:9094",
        ),
        ("KAFKA_SECURITY_INTER_BROKER_PROTOCOL", "SSL"),
        ("KAFKA_SSL_CLIENT_AUTH", "required"),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "broker.jks"),
        ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "password"),
        ("KAFKA_SSL_KEY_CREDENTIALS", "password"),
        ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust.jks"),
        ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "password"),
        (
            "KAFKA_OPTS",
            "-Xss1m -Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf",
        ),
    ];
    let mut check = image.start_with(&variables, &["chiplog", "container", "--check"]);
    assert_eq!(check.wait(), Some(0));
    check.wait_for_line("ssl.key.password (KAFKA_SSL_KEY_CREDENTIALS)");

    let mut container = image.start(&variables);
    container.wait_until_ready();
    assert!(is_served(
        "localhost:9093",
        &tls_client("SSL", Some("alice.p12"))
    ));
    assert!(!is_served("localhost:9093", &tls_client("SSL", None)));
    let alice = tls_client("SASL_SSL", None) + &login("PLAIN", "alice", "hunter2");
    assert!(is_served("localhost:9094", &alice));
    assert_eq!(container.stop(), Some(0));

    variables.push(("KAFKA_SSL_KEYSTORE_FILENAME", "trust.jks"));
    let mut without_key = image.start(&variables);
    assert_eq!(without_key.wait(), Some(1));
    without_key.wait_for_line("KAFKA_SSL_KEYSTORE_FILENAME: ssl.keystore");
    let output = check.output() + &container.output() + &without_key.output();
    assert!(
        !output.contains(PASSWORD) && !output.contains("hunter2"),
        "{output}"
    );
}

#[test]
fn users_and_certificates_of_bitnami() {
    let test = "package::container::users_and_certificates_of_bitnami";
    let Some(mut image) = ContainerTestImage::enter(test) else {
        return;
    };
    image.user = "1001:0".to_owned();
    for (from, to) in [
        ("broker.crt", "keystore.pem"),
        ("broker.key", "keystore.key"),
        ("ca.pem", "truststore.pem"),
        ("broker.jks", "keystore.jks"),
        ("trust.jks", "truststore.jks"),
    ] {
        let to = format!("/opt/bitnami/kafka/config/certs/kafka.{to}");
        image.root.copy(certificates::path(from), &to, 0o644);
    }
    image
        .root
        .write("/run/secrets/passwords", "hunter2,hunter3\n", 0o644);
    let variables = [
        ("KAFKA_CFG_NODE_ID", "0"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@kafka:9095"),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        (
            "KAFKA_CFG_LISTENERS",
            "SSL://:9093,CLIENT://:9094,CONTROLLER://:9095",
        ),
        (
            "KAFKA_CFG_ADVERTISED_LISTENERS",
            "SSL://localhost:9093,CLIENT://localhost:9094",
        ),
        (
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
            "SSL:SSL,CLIENT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT",
        ),
        ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "CLIENT"),
        ("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "PLAIN"),
        ("KAFKA_CLIENT_USERS", "alice,bob"),
        ("KAFKA_CLIENT_PASSWORDS_FILE", "/run/secrets/passwords"),
        ("KAFKA_INTER_BROKER_USER", "broker"),
        ("KAFKA_INTER_BROKER_PASSWORD", "hunter4"),
        ("KAFKA_CONTROLLER_USER", "controller"),
        ("KAFKA_CONTROLLER_PASSWORD", "hunter5"),
    ];
    for stores in [
        ("KAFKA_TLS_TYPE", "PEM"),
        ("KAFKA_CERTIFICATE_PASSWORD", PASSWORD),
    ] {
        let mut container = image.start(&[&variables[..], &[stores]].concat());
        container.wait_until_ready();
        assert!(is_served(
            "localhost:9093",
            &tls_client("SSL", Some("alice.p12"))
        ));
        assert!(!is_served("localhost:9093", &tls_client("SSL", None)));
        for (mechanism, user, password, is_accepted) in [
            ("PLAIN", "alice", "hunter2", true),
            ("PLAIN", "broker", "hunter4", true),
            ("SCRAM-SHA-256", "bob", "hunter3", true),
            ("PLAIN", "user", "bitnami", false),
        ] {
            let client = tls_client("SASL_SSL", None) + &login(mechanism, user, password);
            assert_eq!(is_served("localhost:9094", &client), is_accepted, "{user}");
        }
        assert_eq!(container.stop(), Some(0));
        assert!(
            !container.output().contains("hunter"),
            "{}",
            container.output()
        );
    }
    assert!(
        image
            .root
            .path("/bitnami/kafka/data/meta.properties")
            .exists()
    );
}

#[test]
fn broker_of_the_compose_file_joins_zookeeper_with_a_login() {
    let test = "package::container::broker_of_the_compose_file_joins_zookeeper_with_a_login";
    let Some(image) = ContainerTestImage::enter(test) else {
        return;
    };
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    image.root.write(
        "/server.jaas",
        format!(r#"Server {{ {module} user_kafka="a \"b;"; }};"#),
        0o644,
    );
    let zookeeper = ZooKeeper::start_with(
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
         sessionRequireClientSASLAuth=true\n",
        &format!(
            "-Djava.security.auth.login.config={}",
            image.root.path("/server.jaas").display()
        ),
    );
    let compose = deployed_file("compose/compose-zookeeper.yaml");
    let (mut variables, connect) = (variables_of_broker(&compose, 1), zookeeper.connect());
    variables.extend([
        ("KAFKA_ZOOKEEPER_CONNECT", &*connect),
        ("KAFKA_ZOOKEEPER_SET_ACL", "true"),
        ("KAFKA_ZOOKEEPER_PROTOCOL", "SASL"),
        ("KAFKA_ZOOKEEPER_USER", "kafka"),
        ("KAFKA_ZOOKEEPER_PASSWORD", "a \"b;"),
    ]);
    let mut container = image.start(&variables);
    container.wait_until_ready();
    let output = container.output();
    assert!(
        !output.contains("not a known") && !output.contains("no effect"),
        "{output}"
    );
    let server = "--bootstrap-server=broker1:19092";
    let settings = [
        "--describe",
        "--all",
        "--entity-type=brokers",
        "--entity-name=1",
    ];
    let settings = image.execute(&[&["kafka-configs", server], &settings[..]].concat());
    assert!(
        settings.contains(" offsets.topic.replication.factor=3 "),
        "{settings}"
    );
    assert_eq!(container.stop(), Some(0));

    variables.extend([
        ("KAFKA_DEFAULT_REPLICATION_FACTOR", "1"),
        ("KAFKA_MIN_INSYNC_REPLICAS", "1"),
        ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
        ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
        ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
    ]);
    let mut alone = image.start(&variables);
    alone.wait_until_ready();
    assert_round_trip("localhost:9092");
}

#[test]
fn prometheus_accepts_the_files_of_the_compose_file() {
    let (directory, deploy) = (
        TempDir::new().expect("writable"),
        tests_directory().join("../tools/deploy"),
    );
    for (from, to) in [
        ("compose/prometheus.yml", "prometheus.yml"),
        ("prometheus/alerts.yml", "alerts.yml"),
    ] {
        fs::copy(deploy.join(from), directory.path().join(to)).expect("it exists");
    }
    let mut promtool = Command::new("promtool");
    let output = output_of(
        promtool
            .args(["check", "config"])
            .arg(directory.path().join("prometheus.yml")),
    );
    assert!(output.contains("1 rule files found"), "{output}");
}
