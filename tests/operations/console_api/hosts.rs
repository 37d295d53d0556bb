//! ACLs with a host apply to the browser's address. The nodes are at 127.0.0.1.

use chiplog_tests::cluster::BrokerKind::{self, Chiplog};
use chiplog_tests::cluster::{Cluster, ClusterOptions, KraftQuorumOptions, MetadataService};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::API_VERSIONS;
use chiplog_tests::secured_node::login_module;

use super::*;

const AUTHORIZER: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:ANONYMOUS"),
];

/// Starts the brokers 1 and 2 with a record in `t1` and `t2`, and logs ann in to the console of the first.
fn start_pair(second: BrokerKind) -> (Cluster, WebConsoleApiTestClient) {
    let adapt = |_, setup| {
        let listeners = format!(
            "PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://127.0.0.1:{}",
            free_port()
        );
        let users = format!("{} required user_ann=ann;", login_module("PLAIN"));
        with_http_port(setup)
            .set(WRITES.0, WRITES.1)
            .set("listeners", &listeners)
            .set("advertised.listeners", &listeners)
            .set("sasl.enabled.mechanisms", "PLAIN")
            .set(
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                &users,
            )
    };
    let cluster = Cluster::start(ClusterOptions {
        brokers: vec![(1, Chiplog), (2, second)],
        metadata: MetadataService::Kraft(KraftQuorumOptions {
            kinds: vec![Chiplog],
            properties: AUTHORIZER
                .map(|(key, value)| format!("{key}={value}"))
                .join("\n"),
            ..KraftQuorumOptions::default()
        }),
        settings: &AUTHORIZER,
        adapt: &adapt,
        ..ClusterOptions::default()
    });
    for (id, topic) in [(1, "t1"), (2, "t2")] {
        cluster.create_topic_on(topic, &[id], 1);
        cluster.produce(id, topic, &[b"payload"]);
    }
    let api = WebConsoleApiTestClient::of(&cluster[1]);
    (
        cluster,
        api.logged_in(json!({ "username": "ann", "password": "ann" })),
    )
}

/// Allows or denies ann an operation on all topics, and waits until both brokers know it.
fn add_acl(cluster: &Cluster, kind: &str, host: &str, operation: &str) {
    let acl = format!("--{kind}-principal User:ann --{kind}-host {host} --operation {operation}");
    cluster
        .run(1, &format!("acls --add {acl} --topic *"))
        .succeeded();
    let entry = format!("host={host}, operation={}", operation.to_uppercase());
    reach_in_steps(STEP, "the brokers have the ACL", SOON, || {
        let knows = |id| cluster.run(id, "acls --list").output.contains(&entry);
        (knows(1) && knows(2)).then_some(())
    });
}

/// The same session at 127.0.0.`host`.
fn at(api: &WebConsoleApiTestClient, host: u8) -> WebConsoleApiTestClient {
    let mut moved = api.clone();
    moved.http.from = Some([127, 0, 0, host].into());
    moved
}

/// Whether the record of each broker is shown.
fn shown(api: &WebConsoleApiTestClient) -> [bool; 2] {
    ["t1", "t2"].map(|it| {
        api.try_get(&format!("records?topic={it}"))
            .text()
            .contains("payload")
    })
}

#[test]
fn a_denied_host_sees_no_records() {
    let (cluster, api) = start_pair(Chiplog);
    add_acl(&cluster, "allow", "*", "All");
    add_acl(&cluster, "deny", "127.0.0.2", "Read");
    assert_eq!(shown(&api), [true; 2]);
    let denied = at(&api, 2).with_header("X-Forwarded-For", "127.0.0.3");
    assert_eq!(shown(&denied), [false; 2]);
    add_acl(&cluster, "deny", "127.0.0.1", "Read");
    assert_eq!(shown(&at(&api, 3)), [true; 2]);
}

#[test]
fn only_an_allowed_host_reads_and_changes() {
    let (cluster, api) = start_pair(Chiplog);
    let (allowed, other) = (at(&api, 2), at(&api, 3));
    add_acl(&cluster, "allow", "127.0.0.2", "All");
    assert_eq!(shown(&allowed), [true; 2]);
    allowed.post("topic/delete", json!({ "topic": "t1" }));
    add_acl(&cluster, "allow", "127.0.0.1", "All");
    assert_eq!(allowed.column("topics", "name"), json!(["t2"]));
    assert_eq!(other.column("topics", "name"), json!([]));
    assert_eq!(
        other
            .try_post("topics/create", json!({ "topic": "new" }))
            .status,
        403
    );
}

#[test]
fn a_ticket_that_no_node_has_issued_is_refused() {
    const INVALID_REQUEST: i16 = 42;
    let (cluster, _) = start_pair(Chiplog);
    for ticket in ["1 127.0.0.2 a", "2 127.0.0.2 a", "9 127.0.0.2 a", "a"] {
        let text =
            |body: Body, it: &str| body.varint_unsigned(it.len() as u32 + 1).raw(it.as_bytes());
        let body = ["chiplog:present-ticket", ticket]
            .into_iter()
            .fold(Body::new().i8(0), text);
        let mut response = cluster[1].connect().ask(API_VERSIONS, 3, &body.i8(0));
        assert_eq!(response.i16(), INVALID_REQUEST, "{ticket}");
    }
    cluster[1].wait_for_line(&["could not confirm the address"]);
}

mod long {
    use super::*;

    #[test]
    fn kafka_is_not_asked_for_a_user_whom_hosts_restrict() {
        let (cluster, api) = start_pair(BrokerKind::Kafka);
        add_acl(&cluster, "allow", "*", "Describe");
        add_acl(&cluster, "allow", "127.0.0.1", "Read");
        add_acl(&cluster, "allow", "127.0.0.2", "All");
        assert_eq!(shown(&at(&api, 2)), [true; 2]);
        assert_eq!(shown(&at(&api, 3)), [false; 2]);
        add_acl(&cluster, "deny", "127.0.0.2", "Read");
        assert_eq!(shown(&at(&api, 2)), [false; 2]);
        let topic = at(&api, 2).try_get("topic?topic=t2");
        assert!(
            topic.text().contains("ACLs with a host"),
            "{}",
            topic.text()
        );
    }
}
