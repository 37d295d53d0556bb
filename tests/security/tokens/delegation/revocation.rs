//! Tokens and SCRAM users that are revoked in ZooKeeper while a broker does not look.

use std::thread;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::raw::{Body, Connection};
use chiplog_tests::state::SOON;
use chiplog_tests::zookeeper::ZooKeeper;
use rustix::process::Signal;

use super::*;

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const DESCRIBE_DELEGATION_TOKEN: i16 = 41;
const DESCRIBE_USER_SCRAM_CREDENTIALS: i16 = 50;
const REGISTRATION: &str = "/brokers/ids/1";

/// A broker with one token and the SCRAM user `dave`.
fn start(zookeeper: &ZooKeeper, listener: SaslListener) -> (Node, Token) {
    let setup = standalone(listener, Target::Chiplog)
        .set("zookeeper.connect", &zookeeper.connect())
        .set("zookeeper.session.timeout.ms", "60000")
        .set("broker.id", "1");
    let node = Node::start_with(setup);
    let user = [
        "configs",
        "--bootstrap-server",
        &node.bootstrap(),
        "--user",
        "dave",
    ];
    let add = ["--alter", "--add-config", "SCRAM-SHA-256=[password=dave]"];
    chiplog(&[&user[..], &add].concat()).succeeded();
    let token = Token::create(listener);
    assert_eq!(CredentialCounts::ask(listener).receive(), [1, 1]);
    (node, token)
}

fn revoke(zookeeper: &ZooKeeper, token: &Token) {
    zookeeper.delete(&format!("/delegation_token/tokens/{}", token.id));
    zookeeper.delete("/config/users/dave");
}

/// A login and the requests for all tokens and SCRAM users, which are sent without waiting for the broker.
struct CredentialCounts {
    connection: Connection,
    correlations: Vec<i32>,
}

impl CredentialCounts {
    fn ask(listener: SaslListener) -> CredentialCounts {
        let address = listener.address().parse().unwrap();
        let mut connection = reach("the listener is bound", SOON, || {
            Connection::open_at(address).ok()
        });
        connection.set_timeout(3 * SOON).unwrap();
        let requests = [
            (SASL_HANDSHAKE, 1, &Body::new().string("PLAIN")),
            (SASL_AUTHENTICATE, 1, &Body::new().bytes(b"\0admin\0admin")),
            (DESCRIBE_DELEGATION_TOKEN, 1, &Body::new().i32(-1)),
            (
                DESCRIBE_USER_SCRAM_CREDENTIALS,
                0,
                &Body::new().raw(&[0; 3]),
            ),
        ];
        let correlations = connection.send_together(&requests).unwrap();
        CredentialCounts {
            connection,
            correlations,
        }
    }

    /// The numbers of tokens and of users.
    fn receive(mut self) -> [u32; 2] {
        let [_, _, mut tokens, mut users] = [0, 1, 2, 3].map(|n| {
            self.connection
                .receive_response(self.correlations[n])
                .unwrap()
        });
        users.i8(); // tagged fields
        users.i32(); // throttle time
        assert_eq!((tokens.i16(), users.i16()), (0, 0));
        users.compact_string(); // error message
        [tokens.i32().unsigned_abs(), users.varint_unsigned() - 1]
    }
}

#[test]
fn what_is_revoked_during_a_start_is_gone_at_the_first_request() {
    let (zookeeper, listener) = (ZooKeeper::shared(), SaslListener::new());
    let (mut node, token) = start(&zookeeper, listener);
    node.stop();
    zookeeper.wait_until_deleted(REGISTRATION);
    // The broker reads the credentials, binds its listeners, and then waits until this is deleted.
    zookeeper.write(REGISTRATION, "{}");
    thread::scope(|scope| {
        scope.spawn(|| node.start_again());
        let counts = CredentialCounts::ask(listener);
        revoke(&zookeeper, &token);
        zookeeper.delete(REGISTRATION);
        assert_eq!(counts.receive(), [0, 0]);
    });
}

#[test]
fn a_revocation_applies_although_its_notification_is_deleted_unread() {
    let (zookeeper, listener) = (ZooKeeper::shared(), SaslListener::new());
    let (node, token) = start(&zookeeper, listener);
    let output = node.output();
    assert!(!output.contains("a notification is gone"), "{output}");
    node.pause();
    revoke(&zookeeper, &token);
    for prefix in [
        "/delegation_token/token_changes/token_change_",
        "/config/changes/config_change_",
    ] {
        zookeeper.write(prefix, "");
        let mut paths = zookeeper.znodes().into_keys();
        zookeeper.delete(&paths.rfind(|path| path.starts_with(prefix)).unwrap());
    }
    node.signal(Signal::CONT);
    reach("the token and the user are gone", SOON, || {
        (CredentialCounts::ask(listener).receive() == [0, 0]).then_some(())
    });
}
