//! Shows: the logger `kafka.authorizer.logger` has the lines of Kafka's authorizers, and clients cannot flood
//! or forge them.

use chiplog_tests::node::{Setup, Target};
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, METADATA, batch, produce_to};

use super::{AuthorizingNode, DENY, LiteralAcl, TOPIC, WRITE};

const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const BROKER_LOGGER: i8 = 8;
const LOGGER: &str = "kafka.authorizer.logger";

fn set_level(secured: &AuthorizingNode, level: &str) {
    let resource = Body::new().i32(1).i8(BROKER_LOGGER).string("1");
    let body = resource.i32(1).string(LOGGER).i8(0).string(level).i8(0);
    let mut admin = secured.node.connect();
    let mut response = admin.ask(INCREMENTAL_ALTER_CONFIGS, 0, &body);
    response.i32(); // throttle time
    assert_eq!((response.i32(), response.i16()), (1, 0));
}

fn produce(client: &mut Connection, topic: &str) {
    produce_to(client, topic, &batch(&[b"value"])).unwrap();
}

/// Causes denials by no ACL and by an ACL, and at DEBUG a grant to a super user. Waits for the three lines.
fn expect_lines(secured: &AuthorizingNode, operation: &str, rules: [&str; 3]) {
    let denial = LiteralAcl {
        permission: DENY,
        ..LiteralAcl::allowing("alice", WRITE, (TOPIC, "b"))
    };
    denial.create(&secured.node);
    let mut alice = secured.log_in("alice");
    produce(&mut alice, "a");
    produce(&mut alice, "b");
    produce(&mut secured.log_in("root"), "before");
    set_level(secured, "DEBUG");
    produce(&mut secured.log_in("root"), "c");
    let cases = [
        ("INFO", "alice is Denied", "a"),
        ("INFO", "alice is Denied", "b"),
        ("DEBUG", "root is Allowed", "c"),
    ];
    for ((level, result, topic), rule) in cases.into_iter().zip(rules) {
        secured.node.wait_for_line(&[&format!(
            "] {level} Principal = User:{result} {operation} from host = 127.0.0.1 on resource = \
             Topic:LITERAL:{topic} for request = Produce with resourceRefCount = 1{rule} ({LOGGER})"
        )]);
    }
    assert!(!secured.node.output().contains("LITERAL:before"));
}

#[test]
fn a_standalone_node_has_the_lines_of_the_standard_authorizer() {
    let rules = [
        " based on rule DefaultDeny",
        " based on rule MatchingAcl(acl=StandardAcl(resourceType=TOPIC, resourceName=b, \
         patternType=LITERAL, principal=User:alice, host=*, operation=WRITE, permissionType=DENY))",
        " based on rule SuperUser",
    ];
    expect_lines(&AuthorizingNode::start(), "operation = WRITE", rules);
}

#[test]
fn a_broker_with_zookeeper_has_the_lines_of_the_acl_authorizer() {
    let secured = AuthorizingNode::with_zookeeper(Target::selected());
    expect_lines(&secured, "Operation = Write", [""; 3]);
}

#[test]
fn a_client_can_neither_flood_nor_forge_lines() {
    const TOPICS: i32 = 20_000;
    let secured = AuthorizingNode::standalone(Target::Chiplog, Setup::new());
    let node = &secured.node;
    node.create_topic("filtered", 1);
    let (mut alice, mut bob) = (secured.log_in("alice"), secured.log_in("bob"));
    alice.ask(METADATA, 1, &Body::new().i32(-1));
    let topics = (0..TOPICS).map(|n| format!("t{n}"));
    let body = topics.fold(Body::new().i32(TOPICS), |body, it| body.string(&it));
    alice.ask(METADATA, 1, &body);
    let group = format!("g\n[forged]{}", "g".repeat(30_000));
    bob.ask(FIND_COORDINATOR, 0, &Body::new().string(&group));
    let line = node.wait_for_line(&["User:bob is Denied", r"Group:LITERAL:g\n[forged]"]);
    assert!(line.len() < 2000, "{line}");
    let output = node.output();
    let of_alice = output.matches("User:alice is Denied").count();
    assert!((200..2000).contains(&of_alice), "{of_alice}");
    assert!(output.contains("more of this kind since the last line"));
    assert!(!output.contains("LITERAL:filtered"));
}
