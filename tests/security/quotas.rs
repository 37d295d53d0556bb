//! Shows: the quotas of users, client ids and addresses are enforced as in Kafka.
//!
//! The tests assert only that something takes at least its time, which a loaded machine cannot break.

mod bytes;
mod real_clients;
mod requests;
mod topics;

use std::time::Instant;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{API_VERSIONS, Body, FETCH, METADATA};
use chiplog_tests::state::{SOON, reach};

use self::requests::{ANONYMOUS, QuotaClient, fetch_body, set_quota};

/// A node whose connections are spread over shards.
fn sharded() -> Setup {
    Setup::new().set("num.shards", "3")
}

/// Asserts that `bytes` took at least the time of their rate, except for the first `free_s` seconds.
fn assert_rate(bytes: usize, began: Instant, per_second: f64, free_s: f64) {
    let elapsed = began.elapsed();
    assert!(
        bytes as f64 <= per_second * (elapsed.as_secs_f64() + free_s),
        "{bytes} bytes in {elapsed:?}"
    );
}

/// Whether one of several new connections is closed without a response.
fn refuses_a_connection(node: &Node) -> bool {
    let mut connections = [(); 5].map(|()| node.connect());
    let mut asked = connections.iter_mut();
    asked.any(|connection| connection.try_ask(API_VERSIONS, 0, &Body::new()).is_err())
}

#[test]
fn request_time_delays_every_api_except_for_followers() {
    let node = Node::start_with(sharded());
    node.create_topic("t", 1);
    let greedy = [("client-id", Some("greedy"))];
    set_quota(
        &mut node.connect(),
        &greedy,
        "request_percentage",
        Some(1e-6),
    );
    let client = || QuotaClient::new(&node, "greedy");
    let all_topics = Body::new().i32(-1);
    // The throttle time is the first field of most responses, and the last of some.
    reach("the quota applies", SOON, || {
        (client().ask(METADATA, 3, &all_topics).i32() == 1000).then_some(())
    });
    let versions = client().ask(API_VERSIONS, 1, &Body::new());
    assert!(versions.rest().ends_with(&1000_i32.to_be_bytes()));
    assert_eq!(client().produce("t", 1), (0, 1000));
    let (mut held, began) = (client(), Instant::now());
    assert_eq!(held.ask(FETCH, 7, &fetch_body(-1, (0, -1), 0)).i32(), 1000);
    held.ask(METADATA, 3, &all_topics);
    assert!(began.elapsed().as_millis() >= 900, "the connection is held");

    assert_eq!(client().ask(FETCH, 7, &fetch_body(5, (0, -1), 0)).i32(), 0);
    let mut other = QuotaClient::new(&node, "modest");
    assert_eq!(other.ask(METADATA, 3, &all_topics).i32(), 0);
}

#[test]
fn connections_beyond_the_rate_of_their_address_are_closed() {
    let node = Node::start_with(sharded().set("quota.window.num", "2"));
    let (mut admin, key) = (node.connect(), "connection_creation_rate");
    set_quota(&mut admin, &[("ip", Some("127.0.0.9"))], key, Some(1.0));
    assert!(!refuses_a_connection(&node));
    set_quota(&mut admin, &[("ip", None)], key, Some(1.0));
    reach("a connection is refused", SOON, || {
        refuses_a_connection(&node).then_some(())
    });
    if node.target() == Target::Chiplog {
        node.wait_for_line(&["refused a connection", key, "127.0.0.1"]);
    }
    set_quota(&mut admin, &[("ip", Some("127.0.0.1"))], key, Some(1e6));
    reach("all connections are served", SOON, || {
        (!refuses_a_connection(&node)).then_some(())
    });
}

/// A node with an authorizer but no ACLs. Returns it with a port where ann, bob and the super user admin log in.
fn node_with_users() -> (Node, u16) {
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 user_admin=\"secret\" user_ann=\"secret\" user_bob=\"secret\";";
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let port = free_port();
    let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://127.0.0.1:{port}");
    let setup = sharded()
        .of(Target::Chiplog)
        .set("listeners", &listeners)
        .set("advertised.listeners", &listeners)
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", users)
        .set("authorizer.class.name", authorizer)
        .set("super.users", "User:ANONYMOUS;User:admin");
    (Node::start_with(setup), port)
}

#[test]
fn authenticated_users_have_their_own_quotas() {
    let (node, port) = node_with_users();
    let client = |user| QuotaClient::logged_in(port, user, "secret");
    let (mut admin, key) = (node.connect(), "producer_byte_rate");
    set_quota(&mut admin, &[("user", None)], key, Some(1000.0));
    set_quota(&mut admin, &[("user", Some("admin"))], key, Some(1e9));
    // Bytes count even if they are refused.
    assert!(client("ann").produce("t", 200_000).1 > 0);
    assert!(client("ann").produce("t", 1).1 > 0);
    assert_eq!(client("bob").produce("t", 1).1, 0);
    assert_eq!(client("admin").produce("t", 200_000).1, 0);
    node.wait_for_line(&["exceeds its quota", "ann", key]);
}

#[test]
fn only_authorized_followers_are_exempt() {
    let (node, port) = node_with_users();
    set_quota(
        &mut node.connect(),
        &[("user", None)],
        "request_percentage",
        Some(1e-6),
    );
    let fetch = fetch_body(5, (0, -1), 0);
    let throttle_time_ms = |user| {
        QuotaClient::logged_in(port, user, "secret")
            .ask(FETCH, 7, &fetch)
            .i32()
    };
    assert_eq!(["admin", "ann"].map(throttle_time_ms), [0, 1000]);
}

#[test]
fn quotas_in_znodes_are_enforced() {
    let mut cluster = Cluster::start(ClusterOptions {
        settings: &[("quota.window.num", "2")],
        ..Default::default()
    });
    let write = |cluster: &Cluster, entity: &str, config: &str| {
        let data = format!(r#"{{"version":1,"config":{{{config}}}}}"#);
        cluster.zookeeper.write(&format!("/config/{entity}"), &data);
        let change = format!(r#"{{"version":2,"entity_path":"{entity}"}}"#);
        cluster
            .zookeeper
            .write("/config/changes/config_change_", &change);
    };
    let (at_start, rate) = ("clients/a%20b", r#""producer_byte_rate":"1000""#);
    write(&cluster, at_start, rate);
    cluster.add(vec![(1, cluster.setup(1, BrokerKind::selected()))]);
    let node = &cluster[1];
    let is_throttled = |id| QuotaClient::new(node, id).produce("t", 100_000).1 > 0;
    assert!(is_throttled("a b") && !is_throttled("c"));

    write(&cluster, at_start, "");
    reach("the quota is removed", SOON, || {
        (!is_throttled("a b")).then_some(())
    });
    write(
        &cluster,
        &format!("users/{}/clients/<default>", ANONYMOUS.1.unwrap()),
        rate,
    );
    reach("the quota applies", SOON, || {
        is_throttled("c").then_some(())
    });
    write(
        &cluster,
        "ips/localhost",
        r#""connection_creation_rate":"1""#,
    );
    reach("a connection is refused", SOON, || {
        refuses_a_connection(node).then_some(())
    });
}
