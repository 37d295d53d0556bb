//! Tiering where only brokers may use the metadata topic.

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{batch, produce_to};
use chiplog_tests::tiered::{self, EARLIEST_LOCAL, Log, METADATA_TOPIC, Store};

const AUTHORIZER: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];
const PASSWORD: &str = "password-of-brokers";
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

fn with_authorizer(setup: Setup) -> Setup {
    let setup = setup.without("remote.log.metadata.manager.listener.name");
    AUTHORIZER
        .iter()
        .fold(setup, |setup, (key, value)| setup.set(key, value))
}

fn with_login(setup: Setup) -> Setup {
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},BROKERS://127.0.0.1:{}",
        free_port()
    );
    let login = format!(
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="{PASSWORD}" user_broker="{PASSWORD}";"#
    );
    with_authorizer(setup)
        .listeners(&listeners)
        .set(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,BROKERS:SASL_PLAINTEXT",
        )
        .set("inter.broker.listener.name", "BROKERS")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("listener.name.brokers.plain.sasl.jaas.config", &login)
}

/// With the first ACL of the metadata topic, all other users lose their access to it.
fn allow(node: &Node, user: &str) {
    let rights = format!("--operation All --topic {METADATA_TOPIC}");
    tiered::run(
        node,
        &format!("acls --add --allow-principal User:{user} {rights}"),
    )
    .succeeded();
}

fn assert_clients_are_denied(node: &Node) {
    let (error, _) = produce_to(&mut node.connect(), METADATA_TOPIC, &batch(&[b"x"])).unwrap();
    assert_eq!(error, TOPIC_AUTHORIZATION_FAILED);
}

#[test]
fn a_standalone_node_needs_no_acl() {
    let store = Store::directory();
    let mut node = Node::start_with(with_authorizer(tiered::setup(&store)));
    allow(&node, "nobody");
    let mut log = Log::create(&node, "t");
    log.tier(&node, 2);
    assert_clients_are_denied(&node);
    node.stop();
    node.start_again();
    log.assert_complete(&node);
}

#[test]
fn brokers_use_the_metadata_topic_with_their_login() {
    let store = Store::directory();
    let mut cluster = tiered::cluster_of(&store, &[Target::Chiplog; 2], &|_, it| with_login(it));
    let controller = &mut cluster.quorum_mut()[101];
    controller.stop();
    for (key, value) in AUTHORIZER {
        controller.set(key, value);
    }
    cluster.quorum_mut().start_again();
    Log::create_on(&cluster, "first", &[1]).tier(&cluster[1], 1);
    allow(&cluster[1], "nobody");
    // From here on broker 2 leads all partitions of the metadata topic.
    cluster[1].stop();
    cluster[1].start_again();
    let mut log = Log::create_on(&cluster, "t", &[1, 2]);
    log.write_segments(&cluster[1], 2);
    println!(
        "{}",
        cluster[1].wait_for_line(&[METADATA_TOPIC, "TOPIC_AUTHORIZATION_FAILED"])
    );
    assert_eq!(log.offset(&cluster[1], EARLIEST_LOCAL), 0);
    allow(&cluster[1], "broker");
    log.wait_until_tiered(&cluster[1]);
    log.assert_complete(&cluster[1]);
    tiered::reassign(&cluster, "t", &[2, 1]);
    log.tier(&cluster[2], 1);
    log.assert_complete(&cluster[2]);
    for broker in cluster.brokers() {
        assert_clients_are_denied(broker);
        assert!(!broker.output().contains(PASSWORD));
    }
}
