//! Creating, listing and deleting ACLs, and where they are stored.
//!
//! Clients do not log in. Everyone may use what has no ACLs, so they may change ACLs and are subject to them.

mod command;
mod requests;
mod zookeeper;

use chiplog_tests::node::{Node, Setup};
use chiplog_tests::raw::{self, Body, Connection, Response};

const DESCRIBE_ACLS: i16 = 29;
const CREATE_ACLS: i16 = 30;
const DELETE_ACLS: i16 = 31;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const INVALID_REQUEST: i16 = 42;

const ANY: i8 = 1;
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const TOPIC: i8 = 2;
const ALL: i8 = 2;
const READ: i8 = 3;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

const ALLOW_EVERYONE: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");

fn standalone() -> Setup {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let setup = Setup::new().set("authorizer.class.name", class);
    setup.set(ALLOW_EVERYONE.0, ALLOW_EVERYONE.1)
}

/// An ACL or a filter, as version 1 of the requests has it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Acl {
    resource_type: i8,
    name: Option<String>,
    pattern_type: i8,
    principal: Option<String>,
    host: Option<String>,
    operation: i8,
    permission: i8,
}

const EVERYTHING: Acl = Acl {
    resource_type: ANY,
    name: None,
    pattern_type: ANY,
    principal: None,
    host: None,
    operation: ANY,
    permission: ANY,
};

impl Acl {
    fn reading(user: &str, pattern_type: i8, topic: &str) -> Acl {
        Acl {
            resource_type: TOPIC,
            name: Some(topic.to_owned()),
            pattern_type,
            principal: Some(format!("User:{user}")),
            host: Some("*".to_owned()),
            operation: READ,
            permission: ALLOW,
        }
    }

    fn denying_all(pattern_type: i8, topic: &str) -> Acl {
        Acl {
            operation: ALL,
            permission: DENY,
            ..Acl::reading("ANONYMOUS", pattern_type, topic)
        }
    }

    fn write(&self, body: Body) -> Body {
        let text = |body: Body, text: &Option<String>| match text {
            Some(text) => body.string(text),
            None => body.i16(-1),
        };
        let body = text(body.i8(self.resource_type), &self.name).i8(self.pattern_type);
        let body = text(text(body, &self.principal), &self.host);
        body.i8(self.operation).i8(self.permission)
    }

    fn read_pattern(response: &mut Response) -> Acl {
        Acl {
            resource_type: response.i8(),
            name: response.string(),
            pattern_type: response.i8(),
            ..EVERYTHING
        }
    }

    fn read_entry(self, response: &mut Response) -> Acl {
        Acl {
            principal: response.string(),
            host: response.string(),
            operation: response.i8(),
            permission: response.i8(),
            ..self
        }
    }
}

fn array(acls: &[Acl]) -> Body {
    let body = Body::new().i32(acls.len() as i32);
    acls.iter().fold(body, |body, acl| acl.write(body))
}

fn error(response: &mut Response) -> (i16, String) {
    (response.i16(), response.string().unwrap_or_default())
}

fn try_create(connection: &mut Connection, acls: &[Acl]) -> Vec<(i16, String)> {
    let mut response = connection.ask(CREATE_ACLS, 1, &array(acls));
    response.i32(); // throttle time
    (0..response.i32()).map(|_| error(&mut response)).collect()
}

fn create(node: &Node, acls: &[Acl]) {
    let results = try_create(&mut connect_for_changes(node), acls);
    assert_eq!(results, vec![(0, String::new()); acls.len()]);
}

/// One request may make ten thousand writes to ZooKeeper, which take over a minute on a busy machine.
fn connect_for_changes(node: &Node) -> Connection {
    let mut connection = node.connect();
    connection
        .set_timeout(5 * chiplog_tests::state::SOON)
        .unwrap();
    connection
}

/// The selected ACLs, sorted.
fn describe(node: &Node, filter: &Acl) -> Vec<Acl> {
    let mut response = node
        .connect()
        .ask(DESCRIBE_ACLS, 1, &filter.write(Body::new()));
    response.i32(); // throttle time
    assert_eq!(error(&mut response).0, 0);
    let mut acls = Vec::new();
    for _ in 0..response.i32() {
        let pattern = Acl::read_pattern(&mut response);
        acls.extend((0..response.i32()).map(|_| pattern.clone().read_entry(&mut response)));
    }
    acls.sort();
    acls
}

/// The error code of each filter, and its deleted ACLs, sorted.
fn delete(node: &Node, filters: &[Acl]) -> Vec<(i16, Vec<Acl>)> {
    let mut response = connect_for_changes(node).ask(DELETE_ACLS, 1, &array(filters));
    response.i32(); // throttle time
    let mut results = Vec::new();
    for _ in 0..response.i32() {
        let (code, mut acls) = (error(&mut response).0, Vec::new());
        for _ in 0..response.i32() {
            assert_eq!(error(&mut response).0, 0);
            acls.push(Acl::read_pattern(&mut response).read_entry(&mut response));
        }
        acls.sort();
        results.push((code, acls));
    }
    results
}

/// Waits until a broker has exactly these ACLs. Kafka responds before its own broker has applied a change.
fn wait_for_acls(node: &Node, expected: &[Acl]) {
    let mut expected = expected.to_vec();
    expected.sort();
    let what = format!(
        "the broker has the ACLs {:?}",
        &expected[..expected.len().min(9)]
    );
    chiplog_tests::state::reach(&what, chiplog_tests::state::SOON, || {
        (describe(node, &EVERYTHING) == expected).then_some(())
    });
}

/// Whether the client may not even describe the topic.
fn is_denied(node: &Node, topic: &str) -> bool {
    raw::try_end_offset(&mut node.connect(), topic, 0) == Err(TOPIC_AUTHORIZATION_FAILED)
}

/// Deletes one of three ACLs of a literal and of a prefixed pattern. Returns the others, of which one allows everyone
/// to read and one denies it to the client.
fn delete_one_of_several(node: &Node) -> Vec<Acl> {
    let (mut kept, mut deleted) = (Vec::new(), Vec::new());
    for (pattern_type, name) in [(LITERAL, "several"), (PREFIXED, "several-")] {
        kept.extend([
            Acl::reading("*", pattern_type, name),
            Acl::denying_all(pattern_type, name),
        ]);
        deleted.push(Acl::reading("a", pattern_type, name));
    }
    let all = [&kept[..], &deleted].concat();
    create(node, &all);
    wait_for_acls(node, &all);
    delete(node, &deleted);
    kept
}

/// Checks that what [`delete_one_of_several`] has kept is listed and enforced.
fn assert_others_are_kept(node: &Node, kept: &[Acl]) {
    wait_for_acls(node, kept);
    assert!(is_denied(node, "several") && is_denied(node, "several-1"));
}
