//! The passwords of dynamic settings in ZooKeeper, and the settings that clients may not set.

use std::fs::OpenOptions;
use std::io::Write;

use chiplog_tests::certificates::{self, PASSWORD};
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;

use super::assert_not_logged;

const KEY: &str = "listener.name.ssl.ssl.keystore.password";

/// Broker 1 with an SSL listener, whose file has the right password.
fn start(more: &str) -> Cluster {
    let properties = format!(
        "broker.id={{id}}\nzookeeper.connect={{zookeeper}}\nlog.dirs={{directory}}/data\n\
         listeners=PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{}\n\
         listener.name.ssl.ssl.keystore.location={}\n{KEY}={PASSWORD}\n{more}\n",
        free_port(),
        certificates::path("broker.p12")
    );
    Cluster::start(ClusterOptions {
        brokers: vec![(1, BrokerKind::Chiplog)],
        properties: Some(&properties),
        ..ClusterOptions::default()
    })
}

fn stop_and_add(node: &mut Node, lines: &str) {
    node.stop();
    add_to_file(node, lines);
}

/// Later lines replace earlier ones.
fn add_to_file(node: &Node, lines: &str) {
    let path = node.log_directory().with_file_name("server.properties");
    let mut file = OpenOptions::new().append(true).open(path).unwrap();
    writeln!(file, "{lines}").unwrap();
}

fn configs(node: &Node, arguments: &[&str]) -> ToolOutput {
    let bootstrap = node.bootstrap();
    let broker = ["configs", "--bootstrap-server", &bootstrap, "--broker", "1"];
    chiplog(&[&broker, arguments].concat())
}

fn set(node: &Node, key: &str, value: &str) -> ToolOutput {
    configs(
        node,
        &["--alter", "--add-config", &format!("{key}={value}")],
    )
}

#[track_caller]
fn assert_fails(output: &ToolOutput, expected: &str) {
    assert!(
        output.exit != 0 && output.errors.contains(expected),
        "{output:?}"
    );
}

/// The broker's znode, which must have an encrypted password.
#[track_caller]
fn encrypted(cluster: &Cluster) -> String {
    let znode = cluster.zookeeper.znodes()["/config/brokers/1"].clone();
    assert!(
        znode.contains("encryptedPassword:") && !znode.contains(PASSWORD),
        "{znode}"
    );
    znode
}

#[test]
fn passwords_are_encrypted_and_survive_a_change_of_the_secret() {
    let mut cluster = start("password.encoder.secret=first-secret");
    set(&cluster[1], KEY, PASSWORD).succeeded();
    let by_first = encrypted(&cluster);
    let wrong = set(&cluster[1], KEY, "not-the-password");
    assert!(
        wrong.exit != 0 && !wrong.errors.contains("not-the-password"),
        "{wrong:?}"
    );
    set(&cluster[1], "log.retention.ms", "1000").succeeded();
    let stored = by_first
        .split('"')
        .find(|it| it.contains("encryptedPassword:"));
    assert!(encrypted(&cluster).contains(stored.unwrap()));
    let described = configs(&cluster[1], &["--describe", "--all"]).succeeded();
    for secret in [PASSWORD, "first-secret", "encryptedPassword"] {
        assert!(
            described.contains(KEY) && !described.contains(secret),
            "{secret}"
        );
    }

    // From now on the broker only starts with the password in ZooKeeper.
    stop_and_add(
        &mut cluster[1],
        &format!("{KEY}=wrong\npassword.encoder.secret=second-secret"),
    );
    let failed = cluster[1].try_start_again().unwrap_err().output;
    assert!(
        failed.contains(&format!("{KEY} in /config/brokers/1 cannot be decrypted")),
        "{failed}"
    );
    add_to_file(&cluster[1], "password.encoder.old.secret=first-secret");
    cluster[1].start_again();
    assert!(!encrypted(&cluster).contains(stored.unwrap()));
    stop_and_add(&mut cluster[1], "password.encoder.old.secret=");
    cluster[1].start_again();
    let secrets = [
        PASSWORD,
        "not-the-password",
        "first-secret",
        "second-secret",
    ];
    assert_not_logged(&cluster[1], &secrets);
}

#[test]
fn clear_passwords_are_read_and_encrypted_once_there_is_a_secret() {
    let mut cluster = start("");
    assert_fails(&set(&cluster[1], KEY, PASSWORD), "secret not configured");
    let url = "listener.name.other.sasl.oauthbearer.jwks.endpoint.url";
    assert_fails(
        &set(&cluster[1], url, "file:keys.json"),
        "cannot be set at run time",
    );
    stop_and_add(&mut cluster[1], &format!("{KEY}=wrong"));
    let clear = format!(r#"{{"version":1,"config":{{"{KEY}":"{PASSWORD}"}}}}"#);
    cluster.zookeeper.write("/config/brokers/1", &clear);
    cluster[1].start_again();
    stop_and_add(&mut cluster[1], "password.encoder.secret=secret");
    cluster[1].start_again();
    encrypted(&cluster);
}

#[test]
fn a_missing_bracket_causes_a_warning_without_the_password() {
    let node = Node::start();
    for (end, is_warned) in [("]", false), ("", true)] {
        let user = [
            "configs",
            "--bootstrap-server",
            &node.bootstrap(),
            "--user",
            "a",
        ];
        let added = format!("SCRAM-SHA-256=[password={PASSWORD}{end}");
        let output = chiplog(&[&user[..], &["--alter", "--add-config", &added]].concat());
        assert_eq!(
            output.errors.contains("a [ or ] is missing"),
            is_warned,
            "{output:?}"
        );
        assert!(
            output.exit == 0 && !output.errors.contains(PASSWORD),
            "{output:?}"
        );
    }
}

mod long {
    use super::*;

    #[test]
    fn kafka_and_chiplog_decrypt_the_passwords_of_each_other() {
        let mut cluster = start("password.encoder.secret=first");
        set(&cluster[1], KEY, PASSWORD).succeeded();
        let by_chiplog = encrypted(&cluster);
        stop_and_add(&mut cluster[1], &format!("{KEY}=wrong"));
        cluster.replace(1, BrokerKind::Kafka);
        // Kafka changes no settings without a controller.
        cluster.controller();
        set(&cluster[1], KEY, PASSWORD).succeeded();
        assert_ne!(encrypted(&cluster), by_chiplog);
        cluster[1].stop();
        cluster.replace(1, BrokerKind::Chiplog);
    }
}
