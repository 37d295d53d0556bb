//! chiplog's tools and its benchmark at a secured node.

use std::fs;

use chiplog_tests::command_line::chiplog_with_input;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Setup;
use chiplog_tests::secured_node::{
    ClientOutcome, SecuredClient, SecuredNode, TOPIC, USER_PASSWORD,
};
use tempfile::NamedTempFile;

/// Runs tools at one listener with one file of properties.
struct Tools {
    bootstrap: String,
    properties: NamedTempFile,
}

impl Tools {
    fn new(bootstrap: String, properties: &str) -> Tools {
        let file = NamedTempFile::new().expect("a temporary file can be created");
        fs::write(file.path(), properties).expect("it can be written");
        Tools {
            bootstrap,
            properties: file,
        }
    }

    fn of_alice(secured: &SecuredNode) -> Tools {
        let alice = SecuredClient::with_login("SCRAM-SHA-256", "alice", USER_PASSWORD);
        Tools::new(secured.bootstrap("SASL_SSL"), &alice.java_properties())
    }

    fn run(&self, command: &str) -> ToolOutput {
        self.run_with_input(command, "")
    }

    /// Spaces separate the arguments. The properties are passed by the option that Kafka's tool has for them.
    fn run_with_input(&self, command: &str, input: &str) -> ToolOutput {
        let mut words: Vec<&str> = command.split_whitespace().collect();
        let option = match words[0] {
            "console-producer" => "--producer.config",
            "console-consumer" => "--consumer.config",
            _ => "--command-config",
        };
        let path = self.properties.path().to_str().expect("a UTF-8 path");
        let at = 1 + usize::from(words[0] == "bench");
        words.splice(
            at..at,
            ["--bootstrap-server", &self.bootstrap, option, path],
        );
        chiplog_with_input(&words, input.as_bytes())
    }
}

#[test]
fn tools_are_accepted_or_say_why_not() {
    let secured = SecuredNode::start(Setup::new());
    for case in secured.all_cases() {
        let timeout_ms = case.outcome.timeout().as_millis();
        let properties = case.client.java_properties();
        let properties = format!("{properties}default.api.timeout.ms={timeout_ms}\n");
        let tools = Tools::new(secured.bootstrap(case.listener), &properties);
        let run = tools.run(&format!("topics --describe --topic {TOPIC}"));
        let said = format!("{}{}", run.output, run.errors);
        println!("{}: {}", case.name, said.trim_end());
        let wanted = match case.outcome {
            ClientOutcome::Accepted => "PartitionCount: 1",
            // Like Kafka's tool, it first lists the topics that it may see.
            ClientOutcome::NotAuthorized => "does not exist",
            ClientOutcome::LoginRefused => "failed authentication",
            ClientOutcome::HandshakeFailed => "SSL handshake failed",
            // Which hint it prints depends on whether the node responds within the short timeout.
            ClientOutcome::NotConnected => "Connection to",
        };
        let is_accepted = case.outcome == ClientOutcome::Accepted;
        assert_eq!(run.exit == 0, is_accepted, "{}", case.name);
        assert!(said.contains(wanted), "{}", case.name);
        assert!(!said.contains(USER_PASSWORD), "{}", case.name);
        if case.outcome != ClientOutcome::NotConnected {
            assert!(!said.contains("Timed out"), "{}", case.name);
        }
    }
}

#[test]
fn the_wrong_protocol_is_named() {
    let secured = SecuredNode::start(Setup::new());
    let at = |listener, protocol| {
        let properties = SecuredClient::of(protocol).java_properties();
        Tools::new(secured.bootstrap(listener), &properties)
    };
    // The benchmark does not retry.
    for (listener, protocol, hint) in [
        ("SSL", "PLAINTEXT", "the listener uses TLS"),
        ("PLAINTEXT", "SSL", "check that its listener uses TLS"),
    ] {
        let run = at(listener, protocol).run("bench consume");
        assert!(run.exit == 1 && run.errors.contains(hint), "{run:?}");
    }
}

#[test]
fn a_wrong_password_is_reported_although_another_broker_is_down() {
    let secured = SecuredNode::start(Setup::new());
    let down = chiplog_tests::paths::free_port();
    let bootstrap = format!("{},127.0.0.1:{down}", secured.bootstrap("SASL_SSL"));
    let wrong = SecuredClient::with_login("PLAIN", "alice", "wrong");
    let tools = Tools::new(bootstrap, &wrong.java_properties());
    for command in [
        "topics --list",
        "consumer-groups --list",
        "console-consumer --topic alices",
        "console-producer --topic alices --request-timeout-ms 60000",
    ] {
        let run = tools.run_with_input(command, "line\n");
        let said = format!("{}{}", run.output, run.errors);
        assert_eq!(run.exit, 1, "{command}: {said}");
        assert!(
            said.contains("Invalid username or password"),
            "{command}: {said}"
        );
    }
}

#[test]
fn console_tools_end_if_they_are_not_authorized() {
    let secured = SecuredNode::start(Setup::new());
    let bob = SecuredClient::with_login("PLAIN", "bob", USER_PASSWORD);
    let tools = Tools::new(secured.bootstrap("SASL_SSL"), &bob.java_properties());
    for command in [
        "console-consumer --topic alices",
        "console-consumer --topic alices --partition 0",
        "console-producer --topic alices --request-timeout-ms 60000",
    ] {
        let run = tools.run_with_input(command, "line\n");
        let is_named = run.errors.contains("authoriz");
        assert!(run.exit == 1 && is_named, "{command}: {run:?}");
    }
}

#[test]
fn every_tool_takes_the_properties() {
    let setup = Setup::new()
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "1");
    let secured = SecuredNode::start(setup);
    let tools = Tools::of_alice(&secured);
    let lines = format!("first\n{}\n", "long ".repeat(100_000));
    let produce = "console-producer --topic alices --request-timeout-ms 60000";
    tools.run_with_input(produce, &lines).succeeded();
    let consume =
        "console-consumer --topic alices --group readers --from-beginning --max-messages 2";
    assert!(tools.run(consume).succeeded() == lines);

    let offsets = NamedTempFile::new().expect("a temporary file can be created");
    let json = r#"{"version":1,"partitions":[{"topic":"alices","partition":0,"offset":1}]}"#;
    fs::write(offsets.path(), json).expect("it can be written");
    let delete = format!(
        "delete-records --offset-json-file {}",
        offsets.path().display()
    );
    for (command, wanted) in [
        ("acls --list", "User:CN=alice"),
        ("cluster", "127.0.0.1"),
        ("configs --describe --topic alices --all", "cleanup.policy"),
        ("consumer-groups --describe --group readers", "alices"),
        (&delete, "low_watermark: 1"),
        ("get-offsets --topic alices", "alices:0:2"),
        ("log-dirs --describe", "alices-0"),
        ("topics --list", "alices"),
        ("transactions list", "TransactionalId"),
    ] {
        let output = tools.run(command).succeeded();
        assert!(output.contains(wanted), "{command}: {output}");
    }
}

#[test]
fn the_benchmark_produces_and_consumes_over_tls() {
    let secured = SecuredNode::start(Setup::new());
    let tools = Tools::of_alice(&secured);
    // More than a socket's buffers hold, so that writes are partial.
    let produce = "bench produce --topic alices --records 20000 --connections 2 --idempotent --verify-offsets";
    let produced = tools.run(produce).succeeded();
    assert!(produced.starts_with("20000 records"), "{produced}");
    let consumed = tools
        .run("bench consume --topic alices --check-crc")
        .succeeded();
    assert!(consumed.starts_with("20000 records"), "{consumed}");
}

#[test]
fn unusable_properties_are_named() {
    let secured = SecuredNode::start(Setup::new());
    for (properties, wanted) in [
        ("security.protocol=SASL_SSL", "sasl.mechanism"),
        (
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN",
            "sasl.jaas.config",
        ),
        (
            "security.protocol=SSL\nssl.truststore.location=/nonexistent",
            "/nonexistent",
        ),
    ] {
        let tools = Tools::new(secured.bootstrap("SASL_SSL"), properties);
        for command in ["topics --list", "bench produce"] {
            let run = tools.run(command);
            let said = format!("{}{}", run.output, run.errors);
            assert!(run.exit == 1 && said.contains(wanted), "{command}: {said}");
        }
    }
}

mod long {
    use std::thread;

    use super::*;

    /// The benchmark fails if a connection is closed, and the consumer prints a warning. The sessions are long, since
    /// clients renew them after up to 95% of their time, and a busy machine delays requests.
    #[test]
    fn sessions_are_renewed_before_they_end() {
        let secured = SecuredNode::start(Setup::new().set("connections.max.reauth.ms", "30000"));
        let tools = Tools::of_alice(&secured);
        let consume = "console-consumer --topic alices --partition 0 --offset 0 --max-messages 35 \
                       --timeout-ms 60000 --property print.value=false";
        thread::scope(|scope| {
            let consumer = scope.spawn(|| tools.run(consume));
            let produce = "bench produce --topic alices --rate 1 --records 35 --end-to-end";
            tools.run(produce).succeeded();
            let consumed = consumer.join().expect("the consumer ends");
            assert_eq!(consumed.errors, "Processed a total of 35 messages\n");
        });
    }

    /// Each batch exceeds the quota by seconds, and the tool's timeout of a request is 1.5 s.
    #[test]
    fn the_console_producer_waits_while_it_is_throttled() {
        let secured = SecuredNode::start(Setup::new());
        let tools = Tools::of_alice(&secured);
        let quota = "configs --alter --user alice --add-config producer_byte_rate=10000";
        tools.run(quota).succeeded();
        let lines = format!("{}\n", "x".repeat(180_000)) + "second\n";
        let produce = "console-producer --topic alices --sync";
        tools.run_with_input(produce, &lines).succeeded();
        let offsets = tools.run("get-offsets --topic alices").succeeded();
        assert_eq!(offsets, "alices:0:2\n");
    }
}
