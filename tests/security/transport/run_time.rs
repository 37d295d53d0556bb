//! Stores and listeners that change while the node runs.

use std::fs;
use std::net::TcpStream;

use chiplog_tests::certificates::{path, text};
use chiplog_tests::node::{Node, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::Body;
use chiplog_tests::state::{SOON, reach};
use tempfile::NamedTempFile;

use super::tls_client::TlsClient;
use super::{TlsNode, setup};

const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const INVALID_REQUEST: i16 = 42;
const KEY_STORE: &str = "listener.name.ssl.ssl.keystore.location";
const TRUST_STORE: &str = "listener.name.ssl.ssl.truststore.location";

/// Sets keys of broker 1. Returns the error code and message.
pub fn alter(node: &Node, settings: &[(&str, &str)]) -> (i16, String) {
    let body = Body::new().i32(1).i8(4).string("1");
    let body = body.i32(settings.len() as i32);
    let set = |body: Body, (key, value): &(&str, &str)| body.string(key).i8(0).string(value);
    let body = settings.iter().fold(body, set).i8(0);
    let mut response = node.connect().ask(INCREMENTAL_ALTER_CONFIGS, 0, &body);
    assert_eq!((response.i32(), response.i32()), (0, 1));
    (response.i16(), response.string().unwrap_or_default())
}

/// A copy of a shared file, and its path.
fn copy_of(name: &str) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text(name)).unwrap();
    let path = file.path().display().to_string();
    (file, path)
}

/// Kafka applies a change after its response.
fn assert_now(node: &Node, what: &str, mut is_met: impl FnMut() -> bool) {
    match node.target() {
        Target::Chiplog => assert!(is_met(), "{what}"),
        _ => reach(what, SOON, || is_met().then_some(())),
    }
}

#[test]
fn alter_configs_replaces_a_key_store_for_new_connections() {
    let (file, location) = copy_of("broker.pem");
    let TlsNode { node, port } = TlsNode::start(&[("ssl.keystore.location", &location)]);
    let is_served_by = |name| TlsClient::of(port, None).is_served_by(name);
    let mut old = TlsClient::of(port, None);
    assert!(old.is_served_by("broker"));
    for rejected in [
        path("broker-other-subject.pem"),
        path("broker-fewer-names.pem"),
        path("broker.crt"),
        format!("{location}.missing"),
    ] {
        let (error, message) = alter(&node, &[(KEY_STORE, &rejected)]);
        assert_eq!(error, INVALID_REQUEST, "{rejected}: {message}");
    }
    assert!(is_served_by("broker"));
    assert_eq!(alter(&node, &[(KEY_STORE, &path("broker-rsa.pem"))]).0, 0);
    assert_now(&node, "another file", || is_served_by("broker-rsa"));
    assert_eq!(alter(&node, &[(KEY_STORE, &location)]).0, 0);
    assert_now(&node, "the first file", || is_served_by("broker"));
    fs::write(&file, text("broker-renewed.pem")).unwrap();
    assert_eq!(alter(&node, &[(KEY_STORE, &location)]).0, 0);
    assert_now(&node, "new contents", || is_served_by("broker-renewed"));
    assert!(old.is_served_by("broker"));
}

#[test]
fn a_file_that_is_no_store_is_not_shown_to_the_client_that_names_it() {
    let node = Node::start_with(setup(free_port(), &[]).of(Target::Chiplog));
    let file = NamedTempFile::new().unwrap();
    let location = file.path().display().to_string();
    for content in [
        "hunter2",
        "password=hunter2\n",
        "-----BEGIN CERTIFICATE-----\nhunter2!\n-----END CERTIFICATE-----\n",
    ] {
        fs::write(&file, content).unwrap();
        for key in [KEY_STORE, TRUST_STORE] {
            for store_type in ["PEM", "JKS"] {
                let type_key = key.replace("location", "type");
                let password_key = key.replace("location", "password");
                let settings = [
                    (key, &*location),
                    (&*type_key, store_type),
                    (&*password_key, "p"),
                ];
                let (error, message) =
                    alter(&node, &settings[..if store_type == "PEM" { 2 } else { 3 }]);
                assert_eq!(error, INVALID_REQUEST, "{message}");
                assert!(
                    message.contains(&location) && !message.contains("hunt"),
                    "{message}"
                );
            }
        }
    }
    assert!(!node.output().contains("hunter2"));
}

#[test]
fn a_trust_store_is_extended_and_cut() {
    let TlsNode { node, port } = TlsNode::start(&[("ssl.client.auth", "required")]);
    let accepted = || ["alice", "stranger"].map(|it| TlsClient::of(port, Some(it)).ping().is_ok());
    assert_eq!(accepted(), [true, false]);
    for (store, expected) in [
        ("both-cas.pem", [true, true]),
        ("other-ca.pem", [false, true]),
    ] {
        assert_eq!(alter(&node, &[(TRUST_STORE, &path(store))]).0, 0);
        assert_now(&node, store, || accepted() == expected);
    }
}

#[test]
fn changed_files_are_loaded_unless_they_are_rejected() {
    let ((file, location), port) = (copy_of("broker.pem"), free_port());
    let setup = setup(port, &[("ssl.keystore.location", &location)]);
    let node = Node::start_with(setup.of(Target::Chiplog));
    fs::write(&file, text("broker-other-subject.pem")).unwrap();
    node.wait_for_line(&["changed TLS stores are not used", "CN=other"]);
    assert!(TlsClient::of(port, None).is_served_by("broker"));
    fs::write(&file, text("broker-renewed.pem")).unwrap();
    node.wait_for_line(&["reloaded the TLS stores"]);
    assert!(TlsClient::of(port, None).is_served_by("broker-renewed"));
}

#[test]
fn a_start_uses_the_store_that_was_set_at_run_time() {
    let ((first, location), port) = (copy_of("broker.pem"), free_port());
    let setup = setup(port, &[("ssl.keystore.location", &location)]);
    let mut node = Node::start_with(setup.of(Target::Chiplog));
    let (second, location) = copy_of("broker-renewed.pem");
    assert_eq!(alter(&node, &[(KEY_STORE, &location)]).0, 0);
    node.stop();
    drop(first);
    node.start_again();
    assert!(TlsClient::of(port, None).is_served_by("broker-renewed"));
    node.stop();
    drop(second);
    let output = node.try_start_again().unwrap_err().output;
    assert!(
        output.contains(&location) && output.contains("set at run time"),
        "{output}"
    );
}

#[test]
fn a_listener_is_added_and_removed_but_not_changed() {
    let (port, added) = (free_port(), free_port());
    let node = Node::start_with(setup(port, &[]).of(Target::Chiplog));
    let before = format!(
        "PLAINTEXT://127.0.0.1:{},SSL://127.0.0.1:{port}",
        node.port()
    );
    let after = format!("{before},NEW://127.0.0.1:{added}");
    let client_auth = "listener.name.new.ssl.client.auth";
    let add = |store: &str| {
        let map = "PLAINTEXT:PLAINTEXT,SSL:SSL,NEW:SSL";
        let settings = [
            ("listeners", &*after),
            ("listener.security.protocol.map", map),
            ("listener.name.new.ssl.keystore.location", &path(store)),
            (client_auth, "required"),
        ];
        alter(&node, &settings).0
    };
    assert_eq!(add("broker.crt"), INVALID_REQUEST);
    assert_eq!(add("broker-rsa.pem"), 0);
    node.wait_for_line(&["listening on NEW"]);
    let mut client = TlsClient::of(added, Some("alice"));
    assert!(client.is_served_by("broker-rsa"));
    TlsClient::of(added, None).ping().unwrap_err();
    for change in [(client_auth, "none"), ("ssl.enabled.protocols", "TLSv1.3")] {
        let (error, message) = alter(&node, &[change]);
        assert_eq!(error, INVALID_REQUEST, "{change:?}");
        assert!(message.contains("for existing listener"), "{message}");
    }
    assert_eq!(alter(&node, &[("listeners", &before)]).0, 0);
    reach("the listener is closed", SOON, || client.ping().err());
    reach("its port is closed", SOON, || {
        TcpStream::connect(("127.0.0.1", added)).err()
    });
    assert!(TlsClient::of(port, None).is_served_by("broker"));
}
