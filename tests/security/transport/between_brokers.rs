//! Brokers replicate over SASL_SSL, and the controller reaches them over SSL with certificates.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use chiplog_tests::certificates::path;
use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, CREATE_TOPICS, FETCH};
use chiplog_tests::state::{SOON, reach, reach_in_steps};

use super::run_time::alter;
use super::tls_client::TlsClient;
use super::with_stores;

const SASL_HANDSHAKE: i16 = 17;
const DESCRIBE_ACLS: i16 = 29;
const SASL_AUTHENTICATE: i16 = 36;
const JAAS: &str = "listener.name.brokers.plain.sasl.jaas.config";
/// Kafka refuses a second login within one second.
const SESSION_LIFETIME: Duration = Duration::from_millis(1500);

fn login(password: &str) -> String {
    format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\" \
         password=\"{password}\" user_broker=\"{password}\";"
    )
}

fn secured(setup: Setup) -> Setup {
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},BROKERS://127.0.0.1:{},CONTROL://127.0.0.1:{}",
        free_port(),
        free_port()
    );
    let map = "PLAINTEXT:PLAINTEXT,BROKERS:SASL_SSL,CONTROL:SSL";
    let lifetime_ms = SESSION_LIFETIME.as_millis().to_string();
    with_stores(setup, "broker.pem")
        .set("listeners", &listeners)
        .set("advertised.listeners", &listeners)
        .set("listener.security.protocol.map", map)
        .set("inter.broker.listener.name", "BROKERS")
        .set("control.plane.listener.name", "CONTROL")
        .set("ssl.client.auth", "required")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("connections.max.reauth.ms", &lifetime_ms)
        .set(JAAS, &login("secret"))
        .set("num.shards", "2")
        .variable("RUST_LOG", "info,server::connection::authentication=debug")
}

/// Starts brokers 1 and 2, and replicates in both directions for several lifetimes of a session.
fn replicating(kinds: [BrokerKind; 2]) -> Cluster {
    let cluster = Cluster::start(ClusterOptions {
        brokers: (1..).zip(kinds).collect(),
        adapt: &|_, setup| secured(setup),
        ..ClusterOptions::default()
    });
    // Followers' connections move to the shard of their partitions, and each leader has one on both shards.
    let topics = [("a", 1), ("b", 2), ("c", 1), ("d", 2)];
    for (topic, leader) in topics {
        cluster.create_topic_on(topic, &[leader, 3 - leader], 2);
        cluster.produce(leader, topic, &[&vec![7; 300_000]]);
    }
    let began = Instant::now();
    let pause = SESSION_LIFETIME / 10;
    reach_in_steps(pause, "two sessions have expired", SOON, || {
        for (topic, leader) in topics {
            cluster.produce(leader, topic, &[b"small"]);
        }
        (began.elapsed() > 2 * SESSION_LIFETIME).then_some(())
    });
    for (topic, leader) in topics {
        let mut client = cluster[leader].connect();
        let fetched = fetch(&mut client, topic, 0, Isolation::ReadUncommitted, 1 << 20);
        assert!(fetched.records.len() > 300_000);
    }
    for id in [1, 2] {
        let output = cluster[id].output();
        let is_cut_off = output.contains("could not secure a connection");
        assert!(!is_cut_off, "{output}");
        if cluster.kind(id) == BrokerKind::Chiplog {
            reach("a connection has logged in twice", SOON, || {
                has_repeated_login(&cluster[id].output()).then_some(())
            });
        }
    }
    cluster
}

fn has_repeated_login(output: &str) -> bool {
    let logins = output.lines().filter(|it| it.contains("has authenticated"));
    let mut peers = logins.flat_map(|line| line.split(' ').find(|it| it.starts_with("peer=")));
    let mut seen = HashSet::new();
    peers.any(|peer| !seen.insert(peer))
}

/// Logs in as `broker`, or does so again.
fn log_in(client: &mut TlsClient) {
    let mechanism = Body::new().string("PLAIN");
    let token = Body::new().bytes(b"\0broker\0secret");
    for (api, body) in [(SASL_HANDSHAKE, mechanism), (SASL_AUTHENTICATE, token)] {
        assert_eq!(client.ask(api, 1, &body).unwrap()[..2], [0, 0], "API {api}");
    }
}

#[test]
fn a_connection_that_moves_to_another_shard_keeps_its_keys_and_its_login() {
    let (port, jaas) = (free_port(), login("secret"));
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SSL:SASL_SSL",
        ),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.ssl.plain.sasl.jaas.config", &jaas),
        ("connections.max.reauth.ms", "3600000"),
        ("authorizer.class.name", authorizer),
        ("super.users", "User:broker"),
        ("num.shards", "2"),
    ];
    let _node = Node::start_with(super::setup(port, &settings).of(Target::Chiplog));
    let mut admin = TlsClient::of(port, None);
    log_in(&mut admin);
    // Version 7 returns the id of the topic, `t`, after its name.
    let topic = Body::new().raw(&[0, 2, 2, b't']).i32(2).i16(1);
    let create = topic.raw(&[1, 1, 0]).i32(30_000).raw(&[0, 0]);
    let created = admin.ask(CREATE_TOPICS, 7, &create).unwrap();
    let (topic_id, error) = (&created[8..24], &created[24..26]);
    assert_eq!((created[7], error), (b't', &[0, 0][..]));
    // The two partitions belong to different shards, and so do two connections in a row.
    for partition in [0, 0, 1, 1] {
        let mut client = TlsClient::of(port, None);
        log_in(&mut client);
        // A full fetch of version 15, after the header's tagged fields. Its last field names follower 2.
        let fetch = Body::new()
            .i8(0)
            .i32(0)
            .i32(0)
            .i32(1000)
            .i8(0)
            .i32(0)
            .i32(0);
        let fetch = fetch
            .i8(2)
            .raw(topic_id)
            .i8(2)
            .i32(partition)
            .i32(-1)
            .i64(0);
        let fetch = fetch.i32(-1).i64(-1).i32(1000).raw(&[0, 0, 1, 1]);
        let fetch = fetch.raw(&[1, 1, 13]).i32(2).i64(1).i8(0);
        client.ask(FETCH, 15, &fetch).unwrap();
        let all_acls = Body::new().i8(1).i16(-1).i8(1).i16(-1).i16(-1).i8(1).i8(1);
        let response = client.ask(DESCRIBE_ACLS, 1, &all_acls).unwrap();
        assert_eq!(response[4..6], [0, 0], "it is the super user");
        log_in(&mut client);
    }
}

#[test]
fn brokers_replicate_and_say_why_they_cannot() {
    let mut cluster = replicating([BrokerKind::Chiplog; 2]);
    let store = "listener.name.brokers.ssl.keystore.location";
    let (error, message) = alter(&cluster[1], &[(store, &path("broker-other-ca.pem"))]);
    assert_eq!(error, 42, "other brokers would not trust it: {message}");
    assert_eq!(
        alter(&cluster[1], &[(store, &path("broker-renewed.pem"))]).0,
        0
    );
    assert!(cluster[2].stop().success());
    cluster[2].start_again();
    cluster.wait_for_isr(&[1, 2], "a", 1, &[1, 2]);

    let third = |setup: fn(Setup) -> Setup| setup(secured(cluster.setup(3, BrokerKind::Chiplog)));
    let untrusted = third(|setup| with_stores(setup, "broker-other-ca.pem"));
    let output = Node::try_start_with(untrusted).unwrap_err().output;
    assert!(output.contains("listener BROKERS: "), "{output}");

    let setup = third(|setup| setup.set(JAAS, &login("other")));
    cluster.add(vec![(3, setup)]);
    cluster.wait_until_all_say("broker 3 is alive", |it| it.brokers.len() == 3);
    cluster
        .run(1, "topics --create --topic e --replica-assignment 1:3")
        .succeeded();
    cluster[3].wait_for_line(&[
        "could not secure a connection",
        "Invalid username or password",
    ]);

    let setup = secured(cluster.setup(4, BrokerKind::Chiplog));
    let _other_host = Node::start_with(with_stores(setup, "broker-other-host.pem"));
    cluster[1].wait_for_line(&["could not secure a connection", "CONTROL", "127.0.0.1"]);
}

mod long {
    use super::*;

    #[test]
    fn chiplog_and_kafka_replicate_with_either_as_the_controller() {
        replicating([BrokerKind::Chiplog, BrokerKind::Kafka]);
        replicating([BrokerKind::Kafka, BrokerKind::Chiplog]);
    }
}
