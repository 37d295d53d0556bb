//! Java's clients and librdkafka.

use std::time::Duration;

use chiplog_tests::raw;
use chiplog_tests::state::{SOON, reach};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode;

use super::*;

#[test]
fn scram_users_are_added_changed_and_removed_while_the_node_runs() {
    let listener = SaslListener::new();
    let node = Node::start_with(listener.setup(Target::selected()));
    let user = "a,b=c";
    let rejected = |mechanism: &str, user: &str, password: &str| {
        let output = listener.list_topics(mechanism, user, password);
        let message = format!("invalid credentials with SASL mechanism {mechanism}");
        assert_rejected(&output, &message);
    };
    // Kafka's brokers apply a change after the response.
    let wait_until_exit_is = |exit: i32, mechanism: &str, password: &str| {
        reach("the credential has changed", SOON, || {
            (listener.list_topics(mechanism, user, password).exit == exit).then_some(())
        });
    };
    let add = |credential| alter_user(&node, user, "--add-config", credential);
    rejected("SCRAM-SHA-256", user, "first");
    add("SCRAM-SHA-256=[password=first]");
    wait_until_exit_is(0, "SCRAM-SHA-256", "first");
    rejected("SCRAM-SHA-512", user, "first");
    add("SCRAM-SHA-512=[iterations=4097,password=second]");
    wait_until_exit_is(0, "SCRAM-SHA-512", "second");
    add("SCRAM-SHA-256=[password=third]");
    wait_until_exit_is(0, "SCRAM-SHA-256", "third");
    rejected("SCRAM-SHA-256", user, "first");
    alter_user(&node, user, "--delete-config", "SCRAM-SHA-512");
    wait_until_exit_is(1, "SCRAM-SHA-512", "second");
}

#[test]
fn java_producers_reauthenticate_while_they_send() {
    let listener = SaslListener::new();
    let setup = listener.setup(Target::selected());
    let node = Node::start_with(setup.set("connections.max.reauth.ms", "1500"));
    node.create_topic("t", 1);
    let file = client_properties("PLAIN", "alice", PASSWORD);
    let arguments = format!(
        "--topic t --num-records 80 --record-size 100 --throughput 20 --print-metrics \
         --producer.config {} --producer-props bootstrap.servers={}",
        file.path().display(),
        listener.address()
    );
    let arguments: Vec<&str> = arguments.split(' ').collect();
    // A producer that begins late catches up, and may send all records in its first session.
    let mut records = 0;
    reach("a producer has re-authenticated", SOON, || {
        let output = java::run(Tool::ProducerPerfTest, &arguments).succeeded();
        let metric = |name: &str| -> f64 {
            let line = output
                .lines()
                .find(|line| line.starts_with(&format!("producer-metrics:{name}:")));
            let (_, value) = line.and_then(|line| line.rsplit_once(' ')).expect(&output);
            value.parse().unwrap()
        };
        assert!(metric("failed-reauthentication-total") < 1.0, "{output}");
        records += 80;
        assert_eq!(raw::end_offset(&mut node.connect(), "t"), records);
        (metric("successful-reauthentication-total") >= 1.0).then_some(())
    });
}

#[test]
fn librdkafka_logs_in_with_plain() {
    let listener = SaslListener::new();
    let node = Node::start_with(listener.setup(Target::selected()));
    node.create_topic("t", 1);
    let client = |password: &str| -> BaseConsumer {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", listener.address())
            .set("security.protocol", "SASL_PLAINTEXT")
            .set("sasl.mechanism", "PLAIN")
            .set("sasl.username", "alice")
            .set("sasl.password", password);
        config.create().unwrap()
    };
    assert_eq!(client(PASSWORD).fetch_watermarks("t", 0, SOON), Ok((0, 0)));
    let rejected = client("wrong");
    reach("the client reports the failure", SOON, || {
        let _ = rejected.fetch_metadata(None, Duration::from_millis(10));
        let error = rejected.poll(Duration::from_millis(10))?.err()?;
        (error.rdkafka_error_code() == Some(RDKafkaErrorCode::Authentication)).then_some(())
    });
}
