//! Shows: rights apply to open connections and by host, a denied request changes nothing, and topics are
//! created automatically only for clients that may create them.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use chiplog_tests::node::{Setup, Target};
use chiplog_tests::raw::{
    self, Body, CREATE_TOPICS, Connection, DELETE_TOPICS, METADATA, PRODUCE, batch, end_offset,
    produce_to, try_end_offset,
};
use chiplog_tests::state::{SOON, reach};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message};

use super::{
    AuthorizingNode, CREATE, DESCRIBE, GROUP, LiteralAcl, READ, THE_CLUSTER, TOPIC,
    TOPIC_AUTHORIZATION_FAILED as DENIED, WRITE,
};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

fn produce(client: &mut Connection, topic: &str) -> i16 {
    produce_to(client, topic, &batch(&[b"value"])).unwrap().0
}

#[test]
fn rights_apply_to_the_next_request_of_an_open_connection() {
    let secured = AuthorizingNode::start();
    let node = &secured.node;
    node.create_topic("t", 1);
    let mut alice = secured.log_in("alice");
    assert_eq!(produce(&mut alice, "t"), DENIED);
    let write = LiteralAcl::allowing("alice", WRITE, (TOPIC, "t"));
    let from = |host| LiteralAcl { host, ..write };
    from("127.0.0.2").create(node);
    assert_eq!(produce(&mut alice, "t"), DENIED);
    from("127.0.0.1").create(node);
    assert_eq!(produce(&mut alice, "t"), 0);
    from("127.0.0.1").delete(node);
    assert_eq!(produce(&mut alice, "t"), DENIED);
    let without_acks = raw::produce("t", 0, &batch(&[b"value"]));
    alice.send(PRODUCE, 7, &without_acks).unwrap();
    assert!(alice.is_closed_by_node());
    assert_eq!(end_offset(&mut node.connect(), "t"), 1);
}

#[test]
fn everyone_is_allowed_only_while_a_resource_has_no_acl() {
    let setup = Setup::new().set("allow.everyone.if.no.acl.found", "true");
    let secured = AuthorizingNode::standalone(Target::selected(), setup);
    secured.node.create_topic("t", 1);
    let mut alice = secured.log_in("alice");
    assert_eq!(produce(&mut alice, "t"), 0);
    LiteralAcl::allowing("bob", READ, (TOPIC, "t")).create(&secured.node);
    assert_eq!(produce(&mut alice, "t"), DENIED);
}

/// The error code of a topic in the response to a Metadata request that may create it.
fn metadata_error(client: &mut Connection, topic: &str) -> i16 {
    let mut response = client.ask(METADATA, 1, &Body::new().i32(1).string(topic));
    for _ in 0..response.i32() {
        let _ = (response.i32(), response.string()); // id, host
        let _ = (response.i32(), response.string()); // port, rack
    }
    response.i32(); // controller
    assert_eq!(response.i32(), 1, "one topic");
    response.i16()
}

#[test]
fn topics_are_created_automatically_with_describe_and_create() {
    let secured = AuthorizingNode::start();
    let node = &secured.node;
    for topic in ["described", "both"] {
        LiteralAcl::allowing("*", DESCRIBE, (TOPIC, topic)).create(node);
    }
    for topic in ["undescribed", "both"] {
        LiteralAcl::allowing("alice", CREATE, (TOPIC, topic)).create(node);
    }
    LiteralAcl::allowing("bob", CREATE, THE_CLUSTER).create(node);
    let (mut alice, mut bob) = (secured.log_in("alice"), secured.log_in("bob"));
    assert_eq!(metadata_error(&mut alice, "described"), DENIED);
    assert_eq!(metadata_error(&mut alice, "undescribed"), DENIED);
    assert_eq!(metadata_error(&mut bob, "undescribed"), DENIED);
    let create = |client: &mut Connection, topic| {
        reach("the topic is created", SOON, || {
            (metadata_error(client, topic) == 0).then_some(())
        });
    };
    create(&mut alice, "both");
    for topic in ["described", "undescribed"] {
        let found = try_end_offset(&mut node.connect(), topic, 0);
        assert_eq!(found, Err(UNKNOWN_TOPIC_OR_PARTITION), "{topic}");
    }
    create(&mut bob, "described");
}

#[test]
fn denied_changes_have_no_effect() {
    const DELETE_RECORDS: i16 = 21;
    const CREATE_PARTITIONS: i16 = 37;
    const ALTER_CONFIGS: i16 = 33;
    let secured = AuthorizingNode::start();
    secured.node.create_topic("t", 1);
    let (mut admin, mut alice) = (secured.node.connect(), secured.log_in("alice"));
    assert_eq!(produce(&mut admin, "t"), 0);
    LiteralAcl::allowing("alice", READ, (TOPIC, "*")).create(&secured.node);
    let one = |topic| Body::new().i32(1).string(topic);
    let limit = Body::new().i32(1).i8(TOPIC).string("t").i32(1);
    let limit = limit.string("max.message.bytes").string("1").i8(0);
    for (api, body) in [
        (DELETE_RECORDS, one("t").i32(1).i32(0).i64(1).i32(30_000)),
        (CREATE_PARTITIONS, one("t").i32(2).i32(-1).i32(30_000).i8(0)),
        (ALTER_CONFIGS, limit),
        (DELETE_TOPICS, one("t").i32(30_000)),
        (
            CREATE_TOPICS,
            one("u").i32(1).i16(1).i32(0).i32(0).i32(30_000),
        ),
    ] {
        alice.ask(api, 0, &body);
    }
    assert_eq!(produce(&mut admin, "t"), 0);
    let isolation = chiplog_tests::fetched::Isolation::ReadUncommitted;
    let first = chiplog_tests::fetched::fetch(&mut alice, "t", 0, isolation, 1000);
    assert_eq!(first.error, 0);
    for (topic, partition) in [("t", 1), ("u", 0)] {
        let found = try_end_offset(&mut admin, topic, partition);
        assert_eq!(found, Err(UNKNOWN_TOPIC_OR_PARTITION), "{topic}");
    }
}

/// Passes on the error of each delivery.
struct Deliveries(Sender<Option<RDKafkaErrorCode>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let error = result.as_ref().err();
        let _ = self.0.send(error.and_then(|it| it.0.rdkafka_error_code()));
    }
}

#[test]
fn librdkafka_needs_only_the_documented_rights() {
    let secured = AuthorizingNode::start();
    let node = &secured.node;
    node.create_topic("t", 1);
    node.create_topic("secret", 1);
    LiteralAcl::allowing("alice", WRITE, (TOPIC, "t")).create(node);
    LiteralAcl::allowing("bob", READ, (TOPIC, "t")).create(node);
    LiteralAcl::allowing("bob", READ, (GROUP, "g")).create(node);
    let config = |user| {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", secured.sasl_address());
        config.set("security.protocol", "SASL_PLAINTEXT");
        config.set("sasl.mechanism", "PLAIN");
        config.set("sasl.username", user);
        config.set("sasl.password", "password");
        config
    };
    let (sender, deliveries) = channel();
    let producer: BaseProducer<_> = config("alice")
        .set("enable.idempotence", "true")
        .create_with_context(Deliveries(sender))
        .unwrap();
    let denied = Some(RDKafkaErrorCode::TopicAuthorizationFailed);
    for (topic, expected) in [("t", None), ("secret", denied)] {
        let record = BaseRecord::<(), _>::to(topic).payload("value");
        // If the topic's error is already known, the record is not queued.
        let error = match producer.send(record) {
            Err((error, _)) => error.rdkafka_error_code(),
            Ok(()) => {
                producer.flush(SOON).unwrap();
                deliveries.recv_timeout(SOON).unwrap()
            }
        };
        assert_eq!(error, expected, "{topic}");
    }
    let first_of = |group| {
        let consumer: BaseConsumer = config("bob")
            .set("group.id", group)
            .set("auto.offset.reset", "earliest")
            .create()
            .unwrap();
        consumer.subscribe(&["^.*"]).unwrap();
        let poll = || consumer.poll(Duration::from_millis(100));
        let message = reach("a record or an error arrives", SOON, poll);
        message.map(|it| it.topic().to_owned())
    };
    assert_eq!(first_of("g"), Ok("t".to_owned()));
    let denied = KafkaError::MessageConsumption(RDKafkaErrorCode::GroupAuthorizationFailed);
    assert_eq!(first_of("other"), Err(denied));
}

#[test]
fn settings_of_a_group_need_rights_on_that_group() {
    // The API, its operation, and what follows the resource's name in the request.
    let describe = (32, 10, Body::new().i32(-1).i8(0));
    let alter = [33, 44].map(|api| (api, 11, Body::new().i32(0).i8(0)));
    let secured = AuthorizingNode::standalone(Target::Chiplog, Setup::new());
    let mut alice = secured.log_in("alice");
    for (api, operation, rest) in alter.into_iter().chain([describe]) {
        let acls = [THE_CLUSTER, (GROUP, "own")]
            .map(|it| LiteralAcl::allowing("alice", operation, it).create(&secured.node));
        let errors = ["own", "other"].map(|group| {
            let request = Body::new().i32(1).i8(32).string(group).raw(&rest.0);
            let mut response = alice.ask(api, i16::from(api == 32), &request);
            response.i32(); // throttle time
            assert_eq!(response.i32(), 1);
            response.i16()
        });
        assert_eq!(errors, [0, 30], "API {api}");
        acls.into_iter().for_each(|acl| acl.delete(&secured.node));
    }
}
