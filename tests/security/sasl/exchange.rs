//! The requests of a login, frame by frame.

use std::time::{Duration, Instant};

use chiplog_tests::raw;
use chiplog_tests::state::{SOON, reach};

use super::*;

fn start(settings: &[(&str, &str)]) -> (Node, SaslListener) {
    let listener = SaslListener::new();
    let setup = listener.setup(Target::selected());
    let setup = settings
        .iter()
        .fold(setup, |it, (key, value)| it.set(key, value));
    (Node::start_with(setup), listener)
}

#[test]
fn logins_have_a_fixed_order() {
    let (node, listener) = start(&[("connection.failed.authentication.delay.ms", "1")]);
    let enabled = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"].map(String::from);
    for (version, asks_for_versions) in [(0, false), (0, true), (1, false), (1, true)] {
        let mut connection = listener.connect();
        if asks_for_versions {
            let no_tags = Body::new().i8(0);
            assert_eq!(connection.ask(API_VERSIONS, 99, &no_tags).i16(), 35);
            let no_name = no_tags.i8(1).i8(1).i8(0);
            assert_eq!(connection.ask(API_VERSIONS, 3, &no_name).i16(), 42);
            let [before, plain] = [&mut connection, &mut node.connect()]
                .map(|it| it.ask(API_VERSIONS, 0, &Body::new()).rest().to_vec());
            assert_eq!(before, plain);
        }
        let handshaken = handshake(&mut connection, version, "PLAIN");
        assert_eq!(handshaken, (0, enabled.to_vec()));
        if version == 0 {
            connection.send_frame(alice().as_bytes()).unwrap();
            assert_eq!(connection.receive().unwrap(), Some(Vec::new()));
        } else {
            let done = authenticate(&mut connection, &format!("alice{}", alice()));
            assert_eq!((done.error, done.bytes, done.lifetime_ms), (0, vec![], 0));
        }
        assert_eq!(api_versions(&mut connection), 0);
        assert_eq!(handshake(&mut connection, 1, "PLAIN").0, ILLEGAL_SASL_STATE);
        assert_eq!(authenticate(&mut connection, "").error, ILLEGAL_SASL_STATE);
        assert!(is_served(&mut connection));
    }

    assert!(!is_served(&mut listener.connect()));
    let mut connection = listener.connect();
    assert_eq!(api_versions(&mut connection), 0);
    assert!(connection.try_ask(API_VERSIONS, 0, &Body::new()).is_err());
    let plain = Body::new().string("PLAIN");
    assert!(listener.connect().try_ask(HANDSHAKE, 99, &plain).is_err());
    for unknown in ["GSSAPI", "plain", ""] {
        let mut connection = listener.connect();
        let handshaken = handshake(&mut connection, 1, unknown);
        assert_eq!(handshaken, (UNSUPPORTED_SASL_MECHANISM, enabled.to_vec()));
        assert!(connection.is_closed_by_node());
    }
    let mut connection = listener.begin("PLAIN");
    assert_eq!(api_versions(&mut connection), ILLEGAL_SASL_STATE);
    assert!(connection.is_closed_by_node());

    // A request behind a failed login has no effect, also if it has arrived already.
    node.create_topic("t", 1);
    for (message, end_offset) in [("\0alice\0wrong", 0), (&alice(), 1)] {
        let mut connection = listener.begin("PLAIN");
        let login = Body::new().bytes(message.as_bytes());
        let produce = raw::produce("t", 1, &raw::batch(&[b"a"]));
        let requests = [(AUTHENTICATE, 1, &login), (raw::PRODUCE, 3, &produce)];
        let ids = connection.send_together(&requests).unwrap();
        let responses = ids.iter().map(|id| connection.receive_response(*id));
        assert_eq!(
            responses.filter(Result::is_ok).count() == 2,
            end_offset == 1
        );
        assert_eq!(raw::end_offset(&mut node.connect(), "t"), end_offset);
    }
}

#[test]
fn failures_are_delayed_and_explained() {
    let delay = Duration::from_millis(150);
    let (node, listener) = start(&[("connection.failed.authentication.delay.ms", "150")]);
    let invalid = "Authentication failed: Invalid username or password";
    let other_id = "Authentication failed: Client requested an authorization id that is different \
                    from username";
    let general = "Authentication failed during authentication due to invalid credentials with \
                   SASL mechanism SCRAM-SHA-256";
    for (mechanism, message, expected) in [
        ("PLAIN", "\0alice\0mistyped", invalid),
        ("PLAIN", &format!("\0nobody\n\0{PASSWORD}"), invalid),
        (
            "PLAIN",
            "\0\0a",
            "Authentication failed: username not specified",
        ),
        (
            "PLAIN",
            "\0alice\0",
            "Authentication failed: password not specified",
        ),
        (
            "PLAIN",
            "alice",
            "Invalid SASL/PLAIN response: expected 3 tokens, got 1",
        ),
        (
            "PLAIN",
            "\0\0\0\0\0",
            "Invalid SASL/PLAIN response: expected 3 tokens, got 4",
        ),
        ("PLAIN", &format!("bob{}", alice()), other_id),
        ("SCRAM-SHA-256", &alice(), general),
        ("SCRAM-SHA-256", "y,,n=alice,r=a", general),
    ] {
        let mut connection = listener.begin(mechanism);
        let sent = Instant::now();
        let failed = authenticate(&mut connection, message);
        // Kafka's clock counts whole milliseconds.
        assert!(
            sent.elapsed() + Duration::from_millis(2) >= delay,
            "{message}"
        );
        assert_eq!(
            (failed.error, &*failed.message),
            (SASL_AUTHENTICATION_FAILED, expected)
        );
        assert!(connection.is_closed_by_node());
    }
    // Without headers there is no way to report an error.
    let mut connection = listener.connect();
    handshake(&mut connection, 0, "PLAIN");
    connection.send_frame(b"\0alice\0mistyped").unwrap();
    assert!(connection.is_closed_by_node());
    // A client may disconnect during the delay.
    let wrong = Body::new().bytes(b"\0bob\0mistyped");
    listener
        .begin("PLAIN")
        .send(AUTHENTICATE, 1, &wrong)
        .unwrap();
    assert_eq!(
        authenticate(&mut listener.begin("PLAIN"), &alice()).error,
        0
    );

    if node.target() == Target::Chiplog {
        node.wait_for_line(&[
            "failed to authenticate",
            "\"alice\"",
            "the password is wrong",
        ]);
        node.wait_for_line(&[
            "failed to authenticate",
            "\"nobody\\n\"",
            "not have the user",
        ]);
        let output = node.output();
        assert!(
            !output.contains(PASSWORD) && !output.contains("mistyped"),
            "{output}"
        );
    }
}

#[test]
fn frames_are_small_until_the_login_is_complete() {
    let (node, listener) = start(&[
        ("sasl.server.max.receive.size", "1000"),
        ("connection.failed.authentication.delay.ms", "1"),
    ]);
    let steps: [&dyn Fn() -> Connection; 3] =
        [&|| listener.connect(), &|| listener.begin("PLAIN"), &|| {
            let mut connection = listener.connect();
            handshake(&mut connection, 0, "PLAIN");
            connection
        }];
    let claims_much = raw::header(AUTHENTICATE, 1, 1).i32(i32::MAX);
    for (step, connect) in steps.iter().enumerate() {
        for bytes in [
            Body::new().i32(1001),
            Body::new().i32(i32::MAX),
            Body::new().i32(-5),
            Body::new().bytes(b""),
            Body::new().bytes(&[0xee; 100]),
            Body::new().bytes(&claims_much.0),
        ] {
            let mut connection = connect();
            connection.send_bytes(&bytes.0).unwrap();
            assert!(connection.is_closed_by_node(), "step {step}: {:?}", bytes.0);
        }
    }
    node.create_topic("t", 1);
    let mut connection = listener.begin("PLAIN");
    assert_eq!(authenticate(&mut connection, &alice()).error, 0);
    let produced = raw::produce_to(&mut connection, "t", &raw::batch(&[&[0; 600_000]]));
    assert_eq!(produced.unwrap(), (0, 0));
}

#[test]
fn reauthentication_keeps_the_user() {
    let (_node, listener) = start(&[
        ("connections.max.reauth.ms", "1"),
        (
            "listener.name.in.plain.connections.max.reauth.ms",
            "3600000",
        ),
    ]);
    let logged_in = || {
        let mut connection = listener.begin("PLAIN");
        assert_eq!(
            authenticate(&mut connection, &alice()).lifetime_ms,
            3_600_000
        );
        connection
    };
    let (no_topics, plain) = (Body::new().i32(0), Body::new().string("PLAIN"));
    let login = Body::new().bytes(alice().as_bytes());
    // The second handshake is too soon.
    let requests = [
        (METADATA, 1, &no_topics),
        (HANDSHAKE, 1, &plain),
        (AUTHENTICATE, 1, &login),
        (HANDSHAKE, 1, &plain),
    ];
    let (mut connection, errors) = reach("all are served within a second", SOON, || {
        let (mut connection, began) = (logged_in(), Instant::now());
        let ids = connection.send_together(&requests).unwrap();
        let errors: Vec<i16> = ids
            .iter()
            .map(|id| connection.receive_response(*id).unwrap().i16())
            .collect();
        let is_in_time = began.elapsed() < Duration::from_secs(1);
        (is_in_time || errors[3] != 0).then_some((connection, errors))
    });
    assert_eq!(errors[1..], [0, 0, ILLEGAL_SASL_STATE]);
    assert!(is_served(&mut connection));

    let mut connection = logged_in();
    assert_eq!(handshake(&mut connection, 1, "PLAIN").0, 0);
    let failed = authenticate(&mut connection, "\0bob\0b0b");
    let expected = "Cannot change principals during re-authentication from User.alice: User.bob";
    assert_eq!(
        (failed.error, &*failed.message),
        (SASL_AUTHENTICATION_FAILED, expected)
    );
    assert!(connection.is_closed_by_node());

    // Kafka closes the connection without a response.
    let mut connection = logged_in();
    assert_eq!(handshake(&mut connection, 1, "SCRAM-SHA-256").0, 0);
    let first = Body::new().bytes(b"n,,n=alice,r=a");
    if let Ok(mut response) = connection.try_ask(AUTHENTICATE, 1, &first) {
        assert_eq!(response.i16(), SASL_AUTHENTICATION_FAILED);
    }
    assert!(connection.is_closed_by_node());
}

#[test]
fn expired_sessions_end_at_their_next_request() {
    let (node, listener) = start(&[("connections.max.reauth.ms", "300")]);
    for version in [0, 1] {
        let mut connection = listener.connect();
        handshake(&mut connection, version, "PLAIN");
        let began = Instant::now();
        if version == 0 {
            connection.send_frame(alice().as_bytes()).unwrap();
            connection.receive().unwrap();
        } else {
            assert_eq!(authenticate(&mut connection, &alice()).lifetime_ms, 300);
        }
        reach("the session ends", SOON, || {
            (!is_served(&mut connection)).then_some(())
        });
        assert!(began.elapsed() >= Duration::from_millis(300));
    }
    if node.target() == Target::Chiplog {
        node.wait_for_line(&["User:alice", "did not re-authenticate"]);
    }
}
