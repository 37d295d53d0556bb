//! Handshakes that fail, and the limits before a client has logged in.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use chiplog_tests::certificates::path;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{API_VERSIONS, Body, Connection};
use chiplog_tests::state::{SOON, reach};

use super::tls_client::{TlsClient, VERSIONS, config, frame};
use super::{TlsNode, setup};

/// Waits for a line of chiplog's log. Kafka's lines differ.
fn assert_logs(node: &Node, parts: &[&str]) {
    if node.target() == Target::Chiplog {
        node.wait_for_line(parts);
    }
}

/// Sends `bytes`, and returns what the node sends until it closes the connection.
fn response_until_closed(port: u16, bytes: &[u8]) -> Vec<u8> {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    let mut response = Vec::new();
    let sent = socket.write_all(bytes);
    if let Err(error) = sent.and_then(|()| socket.read_to_end(&mut response)) {
        assert_ne!(error.kind(), io::ErrorKind::WouldBlock, "it is still open");
    }
    response
}

#[test]
fn a_rejected_client_gets_an_alert_and_the_log_has_the_cause() {
    let TlsNode { node, port } = TlsNode::start(&[("ssl.client.auth", "required")]);
    for version in VERSIONS {
        for identity in [None, Some("expired"), Some("forged")] {
            let mut client = TlsClient::connect(port, config(version, identity));
            let error = client.ping().unwrap_err();
            // Kafka may reset the connection before the client has read the alert.
            if node.target() == Target::Chiplog {
                let cause = error.get_ref().and_then(|it| it.downcast_ref());
                let is_alert = matches!(cause, Some(rustls::Error::AlertReceived(_)));
                assert!(is_alert, "{identity:?}: {error}");
            }
        }
        let mut client = TlsClient::connect(port, config(version, Some("alice")));
        client.ping().unwrap();
    }
    assert_logs(&node, &["TLS handshake failed", "CN=expired"]);
}

#[test]
fn a_name_without_a_mapping_rule_closes_the_connection() {
    let TlsNode { node, port } = TlsNode::start(&[
        ("ssl.client.auth", "requested"),
        ("ssl.principal.mapping.rules", "RULE:^CN=(alice)$/$1/"),
    ]);
    TlsClient::of(port, None).ping().unwrap();
    TlsClient::of(port, Some("alice")).ping().unwrap();
    TlsClient::of(port, Some("bob")).ping().unwrap_err();
    assert_logs(&node, &["no principal", "CN=bob"]);
}

#[test]
fn the_wrong_protocol_closes_the_connection() {
    let TlsNode { node, port } = TlsNode::start(&[]);
    let response = response_until_closed(port, &frame(API_VERSIONS, 0, &Body::new()));
    assert_eq!(response[..6], [21, 3, 3, 0, 2, 2], "a fatal alert");
    assert_logs(&node, &["not TLS", "security.protocol"]);
    TlsClient::of(node.port(), None).ping().unwrap_err();
    assert_logs(&node, &["TLS client hello"]);
    TlsClient::of(port, None).ping().unwrap();
}

#[test]
fn clients_that_leave_or_send_damaged_records_harm_no_other() {
    let TlsNode { node: _node, port } = TlsNode::start(&[]);
    let mut served = TlsClient::of(port, None);
    served.ping().unwrap();
    for version in VERSIONS {
        let mut hello = Vec::new();
        let mut client = TlsClient::connect(port, config(version, None));
        client.0.conn.write_tls(&mut hello).unwrap();
        for length in [1, 5, hello.len() - 1, hello.len()] {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
            socket.write_all(&hello[..length]).unwrap();
        }
        response_until_closed(port, &[&hello[..], &[23, 3, 3, 0, 32], &[7; 32]].concat());
        for damaged in [&[23, 3, 3, 0, 1, 7][..], &[23, 3, 3, 255, 255], &[0; 5]] {
            let mut client = TlsClient::connect(port, config(version, None));
            client.ping().unwrap();
            client.0.sock.write_all(damaged).unwrap();
            client.ping().unwrap_err();
        }
    }
    served.ping().unwrap();
}

#[test]
fn a_handshake_has_a_limited_size() {
    let TlsNode { node, port } = TlsNode::start(&[]);
    // A client hello of 65,535 bytes, in records of 1,024.
    let mut hello = vec![0; 4 + 0xffff];
    hello[..4].copy_from_slice(&[1, 0, 0xff, 0xff]);
    let record = |part: &[u8]| {
        Body::new()
            .raw(&[22, 3, 3])
            .i16(part.len() as i16)
            .raw(part)
            .0
    };
    response_until_closed(
        port,
        &hello.chunks(1024).flat_map(record).collect::<Vec<_>>(),
    );
    assert_logs(&node, &["its handshake has more than 65536 bytes"]);
}

#[test]
fn a_login_has_a_limited_time_although_bytes_arrive() {
    let (tls, sasl) = (free_port(), free_port());
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},SSL://127.0.0.1:{tls},SASL_PLAINTEXT://127.0.0.1:{sasl}"
    );
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let settings = [
        ("listeners", &*listeners),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas),
        ("connections.max.idle.ms", "1000"),
    ];
    let node = Node::start_with(setup(tls, &settings).of(Target::Chiplog));
    let mut clients =
        [(tls, &[22, 3, 3, 0x40, 0][..]), (sasl, &[0, 1, 0, 0])].map(|(port, size)| {
            let mut client = Connection::open(port).unwrap();
            client.send_bytes(size).unwrap();
            client
        });
    reach("both connections are closed", SOON, || {
        let are_closed = clients.each_mut().map(|it| it.send_bytes(&[0]).is_err());
        (are_closed == [true; 2]).then_some(())
    });
    node.wait_for_line(&["login took longer than 1000 ms"]);
}

#[test]
fn stores_that_cannot_be_used_stop_the_start() {
    let missing = path("ca.pem") + ".missing";
    for (setting, cause) in [
        (
            ("listener.name.ssl.ssl.keystore.location", &*missing),
            &*missing,
        ),
        (
            ("ssl.enabled.protocols", "TLSv1.1"),
            "ssl.enabled.protocols",
        ),
    ] {
        let setup = setup(free_port(), &[setting]).of(Target::Chiplog);
        let output = Node::try_start_with(setup).unwrap_err().output;
        assert!(
            output.contains("listener SSL: ") && output.contains(cause),
            "{output}"
        );
    }
}
