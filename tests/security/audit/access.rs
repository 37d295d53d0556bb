//! Shows: the audit log has logins, denials, and the reads and writes of each minute, but not the traffic between nodes.

use std::time::{SystemTime, UNIX_EPOCH};

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, MetadataService,
};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::fetched::{Isolation, fetch};
use chiplog_tests::raw::{API_VERSIONS, batch, produce_to};
use chiplog_tests::secured_node::{SecuredClient, SecuredNode};
use chiplog_tests::wall_clock::WallClock;

use super::*;

const LOGIN: [&str; 4] = [
    "/user/name",
    "/auth_protocol",
    "/actor/application/name",
    "/status_code",
];
const TRAFFIC: [&str; 3] = ["/actor/user/name", "/resources/0/name", "/unmapped/bytes"];

fn all(audit: &Audit, message: &str, pointers: &[&str]) -> Vec<String> {
    let lines = audit.lines(message);
    lines.iter().map(|it| members(it, pointers)).collect()
}

#[test]
fn logins_and_denials_get_lines_and_repeated_denials_a_count() {
    let audit = Audit::new();
    let mut node = audit.standalone(Setup::new());
    node.create_topic("t", 1);
    assert!(audit.try_log_in("alice", &SECRET.repeat(2)).is_none());
    let mut bob = audit.log_in("bob");
    for _ in 0..50 {
        assert_eq!(produce_to(&mut bob, "t", &batch(&[b"x"])).unwrap().0, 29);
    }
    let denial = [
        "/actor/user/name",
        "/actor/application/name",
        "/api/operation",
        "/resources/0/name",
        "/unmapped/details",
    ];
    assert_eq!(
        members(&audit.wait_for("denied"), &denial),
        "User:bob chiplog-tests Produce t Write"
    );
    drop((bob, audit.log_in("alice")));
    node.stop();
    assert_eq!(
        all(&audit, "log in", &LOGIN),
        [
            "alice PLAIN - AUTHENTICATION_FAILED",
            "User:bob PLAIN chiplog-tests SUCCESS",
            "User:alice PLAIN - SUCCESS"
        ]
    );
    // A minute may end in between, and the connection may move to another shard.
    let counts = audit.lines("denied").into_iter();
    let counts = Vec::from_iter(counts.map(|it| it["count"].as_u64().unwrap_or(1)));
    assert!(
        counts.len() <= 6 && counts.iter().sum::<u64>() == 50,
        "{counts:?}"
    );
    assert!(audit.lines("write records").is_empty());
}

#[test]
fn a_certificate_is_a_login() {
    let audit = Audit::new();
    let setup = Setup::new().set(FILE, audit.file.to_str().unwrap());
    let mut secured = SecuredNode::start_as(Target::Chiplog, setup);
    let settings = audit.file.with_file_name("client.properties");
    for identity in ["forged", "alice"] {
        fs::write(
            &settings,
            SecuredClient::with_certificate(identity).java_properties(),
        )
        .unwrap();
        let (address, settings) = (secured.bootstrap("SSL"), settings.to_str().unwrap());
        chiplog(&[
            "topics",
            "--list",
            "--bootstrap-server",
            &address,
            "--command-config",
            settings,
        ]);
    }
    secured.node.stop();
    let logins = all(
        &audit,
        "log in",
        &["/user/name", "/auth_protocol", "/status"],
    );
    for expected in [" SSL Failure", "User:CN=alice SSL Success"] {
        assert!(logins.contains(&expected.to_owned()), "{logins:?}");
    }
}

#[test]
fn reads_and_writes_of_all_shards_become_one_line_at_the_end_of_the_minute() {
    let (audit, clock) = (Audit::new(), WallClock::new());
    let set_second = |second: i64| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        clock.set_ahead(second - now.as_secs() as i64 % 60);
    };
    set_second(0);
    let mut node = audit.standalone(Setup::new().by(&clock).set("num.shards", "3"));
    node.create_topic("t", 1);
    let records = batch(&[b"value"]);
    for mut client in [
        audit.log_in("alice"),
        audit.log_in("alice"),
        audit.log_in("alice"),
        node.connect(),
    ] {
        assert_eq!(produce_to(&mut client, "t", &records).unwrap().0, 0);
        assert_ne!(produce_to(&mut client, "absent", &records).unwrap().0, 0);
    }
    let read =
        |client: &mut Connection| fetch(client, "t", 0, Isolation::ReadUncommitted, 1000).error;
    assert_eq!(
        [
            read(&mut audit.log_in("alice")),
            read(&mut audit.log_in("bob"))
        ],
        [0, 29]
    );
    node.stop();
    let bytes = records.len();
    assert_eq!(
        all(&audit, "write records", &TRAFFIC),
        [
            format!("User:ANONYMOUS t {bytes}"),
            format!("User:alice t {}", 3 * bytes)
        ]
    );
    assert_eq!(
        all(&audit, "read records", &TRAFFIC),
        [format!("User:alice t {}", 4 * bytes)]
    );

    // A node that goes on running writes them at the full minute.
    set_second(55);
    node.start_again();
    assert_eq!(read(&mut node.connect()), 0);
    let line = reach("the minute ends", 2 * SOON, || {
        audit.lines("read records").into_iter().nth(1)
    });
    assert_eq!(
        members(&line, &TRAFFIC),
        format!("User:ANONYMOUS t {}", 4 * bytes)
    );
}

#[test]
fn the_traffic_between_brokers_is_left_out() {
    let audits = [Audit::new(), Audit::new()];
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids([1, 2]),
        settings: &[
            ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ],
        adapt: &|id, setup| audits[id as usize - 1].setup(setup, STANDARD_AUTHORIZER),
        metadata: MetadataService::Kraft(KraftQuorumOptions {
            kinds: vec![BrokerKind::Chiplog],
            ..KraftQuorumOptions::default()
        }),
        ..ClusterOptions::default()
    });
    cluster.create_topic_on("t", &[1, 2], 2);
    cluster.produce(1, "t", &[b"replicated"]);
    // A client cannot hide behind the client id of a broker.
    let mut bob = audits[0].log_in("bob");
    let request = Body::new().i16(API_VERSIONS).i16(0).i32(9).string("2");
    bob.send_frame(&request.0).unwrap();
    bob.receive_response(9).unwrap();
    cluster.brokers_mut().for_each(|broker| _ = broker.stop());
    let of_both = |message, pointers| audits.iter().flat_map(move |it| all(it, message, pointers));
    assert_eq!(
        Vec::from_iter(of_both("log in", &LOGIN[..])),
        ["User:bob PLAIN 2 SUCCESS"]
    );
    assert_eq!(of_both("write records", &TRAFFIC[..]).count(), 1);
    assert_eq!(of_both("read records", &TRAFFIC[..]).count(), 0);
}
