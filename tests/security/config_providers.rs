//! Nodes and tools take values from variables and files, with the providers that Strimzi configures.

use std::fs;
use std::process::Command;

use chiplog_tests::command_line::{chiplog, chiplog_with_input};
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::chiplog_command;
use tempfile::TempDir;

use crate::sasl::{PLAIN_MODULE, SaslListener, authenticate, with_plain_and_scram};

const PROVIDERS: &str = "\
    config.providers=strimzienv,strimzifile,strimzidir\n\
    config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
    config.providers.strimzienv.param.allowlist.pattern=KAFKA_MY_.*\n\
    config.providers.strimzifile.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
    config.providers.strimzifile.param.allowed.paths=~\n\
    config.providers.strimzidir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
    config.providers.strimzidir.param.allowed.paths=~\n";
/// A value that looks like a reference is not resolved again.
const PASSWORD: &str = "hunter2${strimzienv:A}";

/// A directory with values. `~` in a text stands for it.
struct Mount(TempDir);

impl Mount {
    fn new() -> Mount {
        let mount = Mount(TempDir::new().unwrap());
        mount.write("password", PASSWORD);
        mount.write(
            "values",
            &format!("password={PASSWORD}\nid=7\ndata=~/data\n"),
        );
        mount
    }

    fn expand(&self, text: &str) -> String {
        text.replace('~', self.0.path().to_str().unwrap())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), self.expand(text)).unwrap();
    }

    fn setup(&self, listener: SaslListener, users: &str) -> Setup {
        let setup = listener.add_to(Setup::new(), Target::Chiplog);
        let setup = with_plain_and_scram(setup, &self.expand(users));
        let pairs = PROVIDERS.lines().filter_map(|line| line.split_once('='));
        let setup = pairs.fold(setup, |setup, (key, value)| {
            setup.set(key, &self.expand(value))
        });
        setup.variable("KAFKA_MY_PASSWORD", PASSWORD)
    }

    fn run(&self, command: &str) -> ToolOutput {
        chiplog_with_input(
            &Vec::from_iter(self.expand(command).split(' ')),
            b"record\n",
        )
    }
}

#[test]
fn a_node_resolves_its_own_settings_and_none_of_a_request() {
    let (mount, listener) = (Mount::new(), SaslListener::new());
    let users = r#"user_a="${strimzienv:KAFKA_MY_PASSWORD}" user_b="${strimzifile:~/values:password}" user_c="${strimzidir:~:password}""#;
    let node = Node::start_with(mount.setup(listener, users));
    for user in ["a", "b", "c"] {
        let message = format!("\0{user}\0{PASSWORD}");
        assert_eq!(
            authenticate(&mut listener.begin("PLAIN"), &message).error,
            0
        );
    }
    assert!(
        !node.output().contains("config.providers"),
        "{}",
        node.output()
    );

    node.create_topic("t", 1);
    let configs = format!("configs --bootstrap-server {}", node.bootstrap());
    for change in [
        "--broker-defaults --add-config log.retention.ms=${strimzifile:~/values:id}",
        "--broker-defaults --add-config other=${strimzienv:KAFKA_MY_PASSWORD}",
        "--topic t --add-config retention.ms=${strimzidir:~:password}",
    ] {
        let refused = mount.run(&format!("{configs} --alter {change}"));
        assert!(
            refused.exit != 0 && !format!("{refused:?}").contains("hunter2"),
            "{refused:?}"
        );
    }
    let change = "--broker-defaults --add-config log.retention.ms=7";
    mount
        .run(&format!("{configs} --alter {change}"))
        .succeeded();
    assert!(!node.output().contains("hunter2"));
}

#[test]
fn a_reference_without_a_value_does_not_become_a_password() {
    let mount = Mount::new();
    let setup = mount.setup(SaslListener::new(), r#"user_a="${strimzienv:OTHER}""#);
    let output = Node::try_start_with(setup.variable("OTHER", "a"))
        .unwrap_err()
        .output;
    assert!(
        output.contains("strimzienv.param.allowlist.pattern"),
        "{output}"
    );
}

#[test]
fn tools_resolve_their_properties() {
    let (mount, listener) = (Mount::new(), SaslListener::new());
    let setup = listener.add_to(Setup::new(), Target::Chiplog);
    let setup = with_plain_and_scram(setup, &format!("user_a=\"{PASSWORD}\""));
    let node = Node::start_with(setup.set("offsets.topic.num.partitions", "1"));
    node.create_topic("t", 1);
    let client = format!(
        "{PROVIDERS}security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\ngroup.id=g${{strimzifile:~/values:id}}\n\
         sasl.jaas.config={PLAIN_MODULE} username=a password=\"${{strimzidir:~:password}}\";"
    );
    mount.write("client", &client);
    let address = listener.address();
    let run = |tool: &str| mount.run(&format!("{tool} ~/client --bootstrap-server {address}"));
    for tool in [
        "topics --list --command-config",
        "console-producer --topic t --producer.config",
        "console-consumer --topic t --from-beginning --max-messages 1 --consumer.config",
        "bench produce --topic t --warmup 0 --records 10 --command-config",
    ] {
        let output = run(tool);
        assert!(
            output.exit == 0 && !output.errors.contains("config.providers"),
            "{tool}: {output:?}"
        );
    }
    let groups = chiplog(&[
        "consumer-groups",
        "--list",
        "--bootstrap-server",
        &node.bootstrap(),
    ]);
    assert_eq!(groups.succeeded(), "g7\n");
    fs::remove_file(mount.expand("~/password")).unwrap();
    let failed = run("topics --list --command-config");
    assert!(
        failed.errors.contains("has no value: cannot read"),
        "{failed:?}"
    );
}

#[test]
fn directories_are_formatted_without_the_secrets() {
    let mount = Mount::new();
    let node = "process.roles=broker\ncontroller.quorum.voters=1@localhost:9093\ncontroller.listener.names=C\n\
        node.id=${strimzifile:~/values:id}\nlog.dirs=${strimzifile:~/values:data}\n\
        ssl.key.password=${strimzienv:KAFKA_MY_UNSET}";
    mount.write("node", &format!("{PROVIDERS}{node}"));
    mount
        .run("storage format --cluster-id cluster00000000000001A --config ~/node")
        .succeeded();
    let stored = fs::read_to_string(mount.expand("~/data/meta.properties")).unwrap();
    assert!(stored.contains("node.id=7"), "{stored}");
}

#[test]
fn a_container_resolves_its_variables() {
    let pairs = PROVIDERS.lines().filter_map(|line| line.split_once('='));
    let name = |key: &str| format!("KAFKA_{}", key.to_uppercase().replace('.', "_"));
    let output = Command::new(chiplog_command())
        .args(["container", "--check"])
        .envs(pairs.map(|(key, value)| (name(key), value)))
        .env(
            "KAFKA_ADVERTISED_LISTENERS",
            "${strimzienv:KAFKA_MY_ADDRESS}",
        )
        .env("KAFKA_MY_ADDRESS", "PLAINTEXT://localhost:9092")
        .env(
            "KAFKA_SSL_KEY_PASSWORD",
            "${strimzienv:KAFKA_MY_SSL_PASSWORD}",
        )
        .env("KAFKA_MY_SSL_PASSWORD", PASSWORD)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}
