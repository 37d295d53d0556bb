//! Tests of settings and frames, with a peer that sends fixed bytes. Handshakes and logins with real brokers are
//! among the end-to-end tests.

use std::io::{ErrorKind, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use super::*;

const PLAIN_LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                           username=\"alice\" password=\"not-to-be-seen\";";

fn connector(
    properties: &[(&str, &str)],
) -> Result<ClientSecurityConnector, ClientSecuritySettingsError> {
    ClientSecurityConnector::from_properties(&|key| {
        let found = properties.iter().find(|(name, _)| *name == key);
        found.map(|(_, value)| (*value).to_owned())
    })
}

fn sasl_connector() -> ClientSecurityConnector {
    let properties = [
        ("security.protocol", " sasl_plaintext "),
        ("sasl.mechanism", "PLAIN"),
        ("sasl.jaas.config", PLAIN_LOGIN),
    ];
    connector(&properties).unwrap()
}

/// The client's socket and the broker's.
fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let timeout = Duration::from_millis(1);
    client.set_read_timeout(Some(timeout)).unwrap();
    (client, listener.accept().unwrap().0)
}

fn first_frame_of(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let (client, mut broker) = sockets();
    broker.write_all(bytes).unwrap();
    drop(broker);
    PlaintextOrTlsClientStream::plain(client).receive_frame(8, &|_| true)
}

#[test]
fn the_protocol_selects_the_settings_that_count() {
    let store = [
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", "/nonexistent/ca.pem"),
    ];
    assert!(!connector(&store).unwrap().has_sasl());
    assert!(sasl_connector().has_sasl());
    let with = |protocol| {
        let properties = [store[0], store[1], ("security.protocol", protocol)];
        connector(&properties).unwrap_err().to_string()
    };
    assert!(with("SSL").contains("/nonexistent/ca.pem"));
    assert!(with("SASL_PLAINTEXT").contains("GSSAPI"));
    assert!(with("TLS").starts_with("security.protocol: 'TLS'"));
}

#[test]
fn passwords_are_not_printed() {
    assert!(!format!("{:?}", sasl_connector()).contains("not-to-be-seen"));
}

#[test]
fn a_frame_is_received_across_timeouts() {
    let (client, broker) = sockets();
    let rest = std::cell::RefCell::new([0, 0, 0, 2, 7, 8, 0, 0, 0, 0].into_iter());
    let send_one_byte = |_| {
        if let Some(byte) = rest.borrow_mut().next() {
            (&broker).write_all(&[byte]).unwrap();
        }
        true
    };
    let mut stream = PlaintextOrTlsClientStream::plain(client);
    assert_eq!(stream.receive_frame(2, &send_one_byte).unwrap(), [7, 8]);
    assert!(stream.receive_frame(2, &send_one_byte).unwrap().is_empty());
    let late = stream.receive_frame(2, &|_| false).unwrap_err();
    assert_eq!(late.kind(), ErrorKind::WouldBlock);
}

#[test]
fn cut_and_oversized_frames_are_errors() {
    let kind = |bytes| first_frame_of(bytes).unwrap_err().kind();
    assert_eq!(kind(&[]), ErrorKind::UnexpectedEof);
    assert_eq!(kind(&[0, 0]), ErrorKind::UnexpectedEof);
    assert_eq!(kind(&[0, 0, 0, 2, 1]), ErrorKind::UnexpectedEof);
    assert_eq!(kind(&[0, 0, 0, 9]), ErrorKind::InvalidData);
    assert_eq!(kind(&[0xff; 4]), ErrorKind::InvalidData);
}

#[test]
fn a_tls_alert_is_recognized_by_a_plain_client() {
    let error = first_frame_of(&[0x15, 3, 3, 0, 2, 2, 50]).unwrap_err();
    let cause = ClientSideAuthenticationError::of(&error);
    assert!(matches!(
        cause,
        Some(ClientSideAuthenticationError::TlsRequired)
    ));
}

#[test]
fn an_http_port_is_recognized_with_and_without_a_login() {
    let response = b"HTTP/1.1 400 Bad Request\r\n\r\n";
    let (client, mut server) = sockets();
    server.write_all(response).unwrap();
    let login = sasl_connector().establish(client, "localhost", "test", &|_| true);
    for error in [login.err().unwrap(), first_frame_of(response).unwrap_err()] {
        let text = error.to_string();
        assert!(text.starts_with("this is an HTTP port"), "{text}");
    }
}

#[test]
fn a_connection_that_closes_during_the_login_may_be_tried_again() {
    let (client, broker) = sockets();
    drop(broker);
    let result = sasl_connector().establish(client, "localhost", "test", &|_| true);
    let error = result.err().unwrap();
    assert!(ClientSideAuthenticationError::of(&error).is_none());
    assert!(error.to_string().ends_with("during the SASL login"));
}

#[test]
fn hosts_have_no_port_and_no_brackets() {
    assert_eq!(host_of("broker.test:9093"), "broker.test");
    assert_eq!(host_of("[::1]:9093"), "::1");
    assert_eq!(host_of("::1:9093"), "::1");
}
