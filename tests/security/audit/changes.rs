//! Shows: in each mode every API that changes something gets a line with its author, and without a secret.

use std::collections::BTreeSet;

use chiplog_tests::cluster::{
    BrokerKind, Cluster, ClusterOptions, KraftQuorumOptions, MetadataService,
};
use chiplog_tests::paths::tests_directory;
use chiplog_tests::raw::{
    API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS, FIND_COORDINATOR, INIT_PRODUCER_ID, METADATA,
};

use super::*;

const OFFSET_COMMIT: i16 = 8;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const BROKER_LOGGER: i8 = 8;
const END_TXN: i16 = 26;
const CREATE_TOKEN: i16 = 38;
const URL: &str = "chiplog.console.schema.registry.url";
const TIMEOUT_MS: i32 = 30_000;
/// Marks the version of a request as flexible.
const FLEXIBLE: i16 = 100;
const AUTHOR: [&str; 3] = [
    "/actor/user/name",
    "/src_endpoint/ip",
    "/actor/application/name",
];
const ALICE: &str = "User:alice 127.0.0.1 chiplog-tests";
const CHANGE: [&str; 3] = ["/resources/0/name", "/unmapped/details", "/status_code"];

/// An API, a version, a request, and the beginning of the members [`CHANGE`] of its line.
type Case = (i16, i16, Body, String);

#[rustfmt::skip]
fn cases(log_directory: &Path, (token, hmac): (&str, &[u8])) -> Vec<Case> {
    let new = Body::new;
    let acl = || new().i32(1).i8(2).string("t").i8(3).string("User:bob").string("*").i8(3).i8(3);
    let of_acl = "t permission=Allow, operation=Read, pattern=Literal, principal=User:bob, host=* SUCCESS";
    let rate = (1000_f64).to_bits() as i64;
    let password = SECRET.repeat(5);
    let directory = log_directory.to_str().unwrap();
    let share_topic = || new().compact("queue").count(1).compact("t");
    let cases = [
        (19, 0, one("t").i32(1).i16(1).i32(0).i32(1).string("retention.ms").string("-1").i32(TIMEOUT_MS), "t partitions=1, replicas=1, retention.ms=-1 SUCCESS"),
        (37, 0, one("t").i32(2).i32(-1).i32(TIMEOUT_MS).i8(0), "t partitions=2 SUCCESS"),
        (33, 0, new().i32(1).i8(2).string("t").i32(1).string("retention.bytes").string("-1").i8(0), "t retention.bytes=-1 SUCCESS"),
        (44, 0, new().i32(1).i8(4).string("1").i32(3).string("ssl.key.password").i8(0).string(SECRET).string("unknown").i8(0).string(SECRET).string(URL).i8(0).string(&format!("https://a:{SECRET}@b")).i8(0), &format!("1 ssl.key.password=[hidden], unknown=[hidden], {URL}=[hidden] INVALID_")),
        (49, 0, new().i32(1).i32(1).string("user").string("bob").i32(1).string("producer_byte_rate").i64(rate).i8(0).i8(0), "user=bob producer_byte_rate=1000 SUCCESS"),
        (51, FLEXIBLE, new().count(0).count(1).compact("carol").i8(1).i32(4096).compact(SECRET).compact(&password[..32]).tags(), "carol SCRAM-SHA-256 is set SUCCESS"),
        (30, 1, acl(), of_acl),
        (31, 1, acl(), of_acl),
        (38, 1, new().i32(1).string("Group").string("g").i64(-1), " owner=User:alice, renewer=Group:g INVALID_PRINCIPAL_TYPE"),
        (39, 1, new().bytes(hmac).i64(60_000), &format!("{token} expires_at_ms=")),
        (40, 1, new().bytes(hmac).i64(-1), &format!("{token} expires_at_ms=")),
        (8, 2, commit("g", -1, "t").i32(2).i32(0).i64(5).string("").i32(1).i64(6).string(""), "g topic t, partitions 0=5, 1=6 SUCCESS"),
        (47, 0, new().string("g").raw(&one("t").0).i32(1).i32(0), "g topic t, partitions 0 SUCCESS"),
        (42, 0, one("g"), "g - SUCCESS"),
        (91, FLEXIBLE, share_topic().count(1).i32(0).i64(3).tags().tags(), "queue topic t, partitions 0=3 "),
        (92, FLEXIBLE, share_topic().tags(), "queue topics t "),
        (21, 0, one("t").i32(1).i32(0).i64(-1).i32(TIMEOUT_MS), "t partitions 0 all SUCCESS"),
        (22, 0, new().i16(-1).i32(TIMEOUT_MS), "{producer} epoch=0 SUCCESS"),
        (27, 0, new().i32(1).i64(7).i16(0).i8(0).raw(&one("t").0).i32(1).i32(0).i32(0), "t abort for producer 7, partitions 0 SUCCESS"),
        (34, 0, one(directory).raw(&one("t").0).i32(1).i32(0), &format!("t to {directory}, partitions 0 SUCCESS")),
        (43, 1, new().i8(1).raw(&one("absent").0).i32(1).i32(0).i32(TIMEOUT_MS), "absent unclean, partitions 0 UNKNOWN_TOPIC_OR_PARTITION"),
        (45, FLEXIBLE, new().i32(TIMEOUT_MS).count(1).compact("t").count(1).i32(0).count(1).i32(1).tags().tags(), "t partitions 0 to [1] SUCCESS"),
        (57, FLEXIBLE, new().i32(TIMEOUT_MS).count(1).compact("absent").i16(1).i8(0).tags(), "absent level=1 INVALID_"),
        (64, FLEXIBLE, new().i32(99), "99 - "),
        (94, FLEXIBLE, new().i32(99), "99 - "),
        (80, FLEXIBLE, new().i8(0).i32(1000).i32(99).raw(&[1; 16]).count(0), "99 - "),
        (81, FLEXIBLE, new().i8(0).i32(99).raw(&[1; 16]), "99 - "),
        (20, 0, one("t").i32(TIMEOUT_MS), "t - SUCCESS"),
    ];
    cases.map(|(api, version, body, line)| (api, version, body, line.to_owned())).to_vec()
}

/// An OffsetCommit of version 2, up to the partitions of its only topic.
fn commit(group: &str, generation: i32, topic: &str) -> Body {
    let head = Body::new().string(group).i32(generation).string("");
    head.i64(-1).raw(&one(topic).0)
}

/// Waits until the node coordinates groups, and has given out its first producer id.
fn prepare(node: &Node) {
    node.create_topic("first", 1);
    reach("the node is ready", SOON, || {
        let mut client = node.connect();
        client.ask(FIND_COORDINATOR, 0, &Body::new().string("first"));
        let offset = commit("first", -1, "first").i32(1).i32(0).i64(0).string("");
        let response = client.ask(OFFSET_COMMIT, 2, &offset);
        response.rest().ends_with(&[0, 0]).then_some(())?;
        let mut response = client.ask(INIT_PRODUCER_ID, 0, &Body::new().i16(-1).i32(TIMEOUT_MS));
        response.i32(); // throttle time
        (response.i16() == 0).then_some(())
    });
}

/// The keys of the APIs with an audit rule that the node serves, with their names and actions. A unit test compares the
/// manual with the table of APIs.
fn audited_apis(node: &Node) -> Vec<(i16, String, String)> {
    let mut response = node.connect().ask(API_VERSIONS, 0, &Body::new());
    response.i16(); // error
    let served = Vec::from_iter((0..response.i32()).map(|_| (response.i16(), response.i32()).0));
    let manual = fs::read_to_string(tests_directory().join("../docs/audit.md")).unwrap();
    let rows = manual.lines().filter_map(|line| {
        let mut cells = line.split('|').skip(1).map(str::trim);
        Some((
            cells.next()?.parse().ok()?,
            cells.next()?.into(),
            cells.next()?.into(),
        ))
    });
    // EndTxn gets a line only after 32,766 transactions of a producer.
    let is_tested = |(key, ..): &(i16, _, _)| served.contains(key) && *key != END_TXN;
    rows.filter(is_tested).collect()
}

fn assert_each_api_gets_a_line(node: &Node, audit: &Audit) {
    prepare(node);
    let mut alice = audit.log_in("alice");
    let mut response = alice.ask(CREATE_TOKEN, 1, &Body::new().i32(0).i64(-1));
    assert_eq!(response.i16(), 0);
    let _owner = (response.string(), response.string());
    let _times = (response.i64(), response.i64(), response.i64());
    let (token, hmac) = (response.string().unwrap(), response.bytes());
    let apis = audited_apis(node);
    let mut untested = BTreeSet::from_iter(apis.iter().map(|(_, name, _)| name));
    assert!(untested.len() >= 20, "{untested:?}");
    for (api, version, body, mut expected) in cases(&node.log_directory(), (&token, &hmac)) {
        let Some((_, name, action)) = apis.iter().find(|(key, ..)| *key == api) else {
            continue;
        };
        let mut response = match version {
            FLEXIBLE => alice.ask_flexible(api, 0, &body).unwrap(),
            _ => alice.ask(api, version, &body),
        };
        if api == INIT_PRODUCER_ID {
            // With ZooKeeper each shard has its own block of ids.
            let _throttle_and_error = (response.i32(), response.i16());
            expected = expected.replace("{producer}", &response.i64().to_string());
        }
        let found = reach(&format!("{name} has a line"), SOON, || {
            let lines = audit.lines(action).into_iter();
            let mut of_alice = lines
                .filter(|it| members(it, &AUTHOR) == ALICE && it["api"]["operation"] == **name);
            of_alice.nth(usize::from(api == CREATE_TOKEN))
        });
        assert!(
            members(&found, &CHANGE).starts_with(&expected),
            "{expected} in {found}"
        );
        assert_eq!(found["metadata"]["reporter"]["uid"], "1");
        if api != INIT_PRODUCER_ID {
            let author = r#"user="User:alice" address=127.0.0.1 client_id="chiplog-tests""#;
            let outcome = format!("outcome={}", members(&found, &["/status_code"]));
            let kind = format!("resource={} ", members(&found, &["/resources/0/type"]));
            node.wait_for_line(&[
                &format!("INFO request to {action} "),
                &kind,
                &outcome,
                author,
            ]);
        }
        untested.remove(name);
    }
    assert!(untested.is_empty(), "no case for {untested:?}");
    let created = members(&audit.wait_for("create a token"), &CHANGE);
    assert_eq!(created, format!("{token} owner=User:alice SUCCESS"));

    alice.ask(METADATA, 1, &one("automatic"));
    node.wait_for_line(&["request to create a topic", "automatically", "User:alice"]);
    assert!(!node.output().contains(SECRET), "{}", node.output());
}

fn cluster_of_one(audit: &Audit, authorizer: &str, metadata: MetadataService) -> Cluster {
    Cluster::start(ClusterOptions {
        brokers: BrokerKind::Chiplog.with_ids([1]),
        settings: &[
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "1"),
        ],
        adapt: &|_, setup| audit.setup(setup, authorizer),
        metadata,
        ..ClusterOptions::default()
    })
}

#[test]
fn each_change_of_a_standalone_node_gets_a_line() {
    let audit = Audit::new();
    assert_each_api_gets_a_line(&audit.standalone(Setup::new()), &audit);
}

#[test]
fn each_change_with_zookeeper_gets_a_line() {
    let (audit, authorizer) = (Audit::new(), "kafka.security.authorizer.AclAuthorizer");
    let cluster = cluster_of_one(&audit, authorizer, MetadataService::SharedZooKeeper);
    assert_each_api_gets_a_line(&cluster[1], &audit);
}

#[test]
fn each_change_with_kraft_gets_a_line_and_the_controller_names_its_author() {
    let (audit, of_controller) = (Audit::new(), Audit::new());
    let quorum = KraftQuorumOptions {
        kinds: vec![BrokerKind::Chiplog],
        release_version: "4.3",
        properties: format!(
            "{FILE}={}\ndelegation.token.secret.key={SECRET}\n\
             authorizer.class.name={STANDARD_AUTHORIZER}\nsuper.users={SUPER_USERS}\n",
            of_controller.file.display()
        ),
        ..KraftQuorumOptions::default()
    };
    let cluster = cluster_of_one(&audit, STANDARD_AUTHORIZER, MetadataService::Kraft(quorum));
    assert_each_api_gets_a_line(&cluster[1], &audit);
    let line = of_controller.wait_for("delete a topic");
    assert_eq!(members(&line, &AUTHOR), ALICE);
    assert_eq!(members(&line, &CHANGE), "t - SUCCESS");
    assert_eq!(line["src_endpoint"]["intermediate_ips"][0], "127.0.0.1");
    let parts = [
        "request to delete a topic",
        "User:alice",
        "forwarded_by=127.0.0.1",
    ];
    cluster.quorum()[101].wait_for_line(&parts);
    assert_eq!(line["metadata"]["reporter"]["uid"], "101");
}

#[test]
fn without_an_audit_log_changes_are_in_the_log_of_the_node() {
    let node = Node::start_with(Setup::new().of(Target::Chiplog));
    let (mut client, topic) = (node.connect(), || one("t").i32(1).i16(1).i32(0).i32(0));
    let validation = topic().i32(TIMEOUT_MS).i8(1);
    client.ask(CREATE_TOPICS, 1, &validation);
    for _ in 0..2 {
        client.ask(CREATE_TOPICS, 0, &topic().i32(TIMEOUT_MS));
        client.ask(DELETE_TOPICS, 0, &one("t").i32(TIMEOUT_MS));
    }
    let count = |action| {
        node.output()
            .matches(&format!(r#"request to {action} a topic name="t""#))
            .count()
    };
    assert_eq!([count("create"), count("delete")], [2, 2]);
}

#[test]
fn a_client_cannot_hide_its_changes_with_a_log_level() {
    let node = Node::start_with(Setup::new().of(Target::Chiplog).set("broker.id", "1"));
    let levels = Body::new().i32(1).i8(BROKER_LOGGER).string("1").i32(2);
    let off = |body: Body, logger| body.string(logger).i8(0).string("FATAL");
    let request = ["root", "server"].into_iter().fold(levels, off).i8(0);
    node.connect().ask(INCREMENTAL_ALTER_CONFIGS, 0, &request);
    node.wait_for_line(&[
        "request to change settings",
        "root=FATAL",
        "outcome=SUCCESS",
    ]);
    node.create_topic("t", 1);
    node.wait_for_line(&["request to create a topic"]);
}

#[test]
fn the_commits_of_consumers_are_left_out() {
    let node = Node::start_with(
        Setup::new()
            .of(Target::Chiplog)
            .set("offsets.topic.num.partitions", "1"),
    );
    prepare(&node);
    let mut client = node.connect();
    for offset in 0..30 {
        for (group, generation) in [("member", 1), ("alone", -1)] {
            let request = commit(group, generation, "first").i32(1).i32(0).i64(offset);
            client.ask(OFFSET_COMMIT, 2, &request.string(""));
        }
    }
    let count = |group| {
        node.output()
            .matches(&format!(r#"offsets name="{group}""#))
            .count()
    };
    assert_eq!([count("member"), count("alone")], [0, 10]);
}

#[test]
fn failures_and_odd_names_do_not_hide_a_change() {
    let audit = Audit::new();
    let node = audit.standalone(Setup::new());
    node.create_topic("t", 1);
    let odd = "\"}\n{\"forged\u{1b}[2J\u{9b}\u{2028}";
    let names = (0..500)
        .map(|it| format!("{odd}{it}"))
        .chain(["t".to_owned()]);
    let request = names.fold(Body::new().i32(501), |body, name| body.string(&name));
    node.connect()
        .ask(DELETE_TOPICS, 0, &request.i32(TIMEOUT_MS));
    let lines = reach("the last line is written", SOON, || {
        let lines = audit.lines("delete a topic");
        let lines = Vec::from_iter(lines.iter().map(|it| members(it, &CHANGE)));
        (lines.last()? == "- 400 more NOT_LISTED").then_some(lines)
    });
    assert!(lines.contains(&"t - SUCCESS".to_owned()), "{lines:?}");
    assert_eq!(lines.iter().filter(|it| it.starts_with(odd)).count(), 100);
    for text in [fs::read_to_string(&audit.file).unwrap(), node.output()] {
        assert!(!text.contains(['\u{1b}', '\u{9b}', '\u{2028}']) && !text.contains("\n{\"forged"));
    }
}
