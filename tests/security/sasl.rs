//! Shows: clients log in with PLAIN and SCRAM, and fail as they do at Kafka.

mod exchange;
mod hostile_counts;
mod jaas_files;
mod real_clients;
mod start;

use std::fs;

use chiplog_tests::java::{self, Tool, ToolOutput};
use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{API_VERSIONS, Body, Connection, METADATA};
use tempfile::NamedTempFile;

const HANDSHAKE: i16 = 17;
const AUTHENTICATE: i16 = 36;
const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;
const SASL_AUTHENTICATION_FAILED: i16 = 58;

pub(crate) const PLAIN_MODULE: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub(crate) const SCRAM_MODULE: &str =
    "org.apache.kafka.common.security.scram.ScramLoginModule required";
/// Nothing that the node prints may have it.
const PASSWORD: &str = "w0nder land";

/// A listener `IN` with SASL_PLAINTEXT, beside the node's plain one.
#[derive(Clone, Copy)]
pub(crate) struct SaslListener {
    port: u16,
}

/// The response to SaslAuthenticate.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DecodedSaslResponse {
    pub(crate) error: i16,
    pub(crate) message: String,
    pub(crate) bytes: Vec<u8>,
    lifetime_ms: i64,
}

impl SaslListener {
    pub(crate) fn new() -> SaslListener {
        SaslListener { port: free_port() }
    }

    /// Adds the listener, without mechanisms.
    pub(crate) fn add_to(self, setup: Setup, target: Target) -> Setup {
        let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},IN://{}", self.address());
        let protocols = "PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
        let setup = setup.of(target).listeners(&listeners);
        setup.set("listener.security.protocol.map", protocols)
    }

    /// Adds the listener to a broker of a cluster with ZooKeeper.
    pub(crate) fn add_to_member(self, setup: Setup) -> Setup {
        let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},IN://{}", self.address());
        setup
            .set("listeners", &listeners)
            .set("advertised.listeners", &listeners)
            .set(
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT",
            )
    }

    /// A node with PLAIN for `alice` and `bob`, and with SCRAM.
    fn setup(self, target: Target) -> Setup {
        let users = format!("user_alice=\"{PASSWORD}\" user_bob='b0b'");
        with_plain_and_scram(self.add_to(Setup::new(), target), &users)
    }

    pub(crate) fn address(self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn connect(self) -> Connection {
        Connection::open(self.port).expect("the listener is open")
    }

    /// A connection after a handshake of version 1.
    pub(crate) fn begin(self, mechanism: &str) -> Connection {
        let mut connection = self.connect();
        assert_eq!(handshake(&mut connection, 1, mechanism).0, 0);
        connection
    }

    /// Lists the topics with Java's client.
    fn list_topics(self, mechanism: &str, user: &str, password: &str) -> ToolOutput {
        let file = client_properties(mechanism, user, password);
        let (address, path) = (self.address(), file.path().display().to_string());
        let arguments = [
            "--bootstrap-server",
            &address,
            "--command-config",
            &path,
            "--list",
        ];
        java::run(Tool::Topics, &arguments)
    }
}

/// Enables PLAIN with these JAAS options, and both SCRAM mechanisms, on the listener `IN`.
pub(crate) fn with_plain_and_scram(setup: Setup, users: &str) -> Setup {
    let plain = format!("{PLAIN_MODULE} {users};");
    let scram = format!("{SCRAM_MODULE};");
    setup
        .set(
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        )
        .set("listener.name.in.plain.sasl.jaas.config", &plain)
        .set("listener.name.in.scram-sha-256.sasl.jaas.config", &scram)
        .set("listener.name.in.scram-sha-512.sasl.jaas.config", &scram)
}

fn client_properties(mechanism: &str, user: &str, password: &str) -> NamedTempFile {
    let module = if mechanism == "PLAIN" {
        PLAIN_MODULE
    } else {
        SCRAM_MODULE
    };
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
         sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";\n"
    );
    let file = NamedTempFile::new().unwrap();
    fs::write(file.path(), text).unwrap();
    file
}

/// Runs `kafka-configs --alter` for a user, on the plain listener.
fn alter_user(node: &Node, user: &str, option: &str, value: &str) {
    let bootstrap = node.bootstrap();
    let whom = ["--entity-type", "users", "--entity-name", user];
    let what = ["--bootstrap-server", &bootstrap, "--alter", option, value];
    java::run(Tool::Configs, &[&what[..], &whom].concat()).succeeded();
}

/// Returns the error and the sorted mechanisms.
fn handshake(connection: &mut Connection, version: i16, mechanism: &str) -> (i16, Vec<String>) {
    let mut response = connection.ask(HANDSHAKE, version, &Body::new().string(mechanism));
    let (error, count) = (response.i16(), response.i32());
    let mut mechanisms: Vec<_> = (0..count).filter_map(|_| response.string()).collect();
    mechanisms.sort();
    (error, mechanisms)
}

pub(crate) fn authenticate(connection: &mut Connection, message: &str) -> DecodedSaslResponse {
    let mut response = connection.ask(AUTHENTICATE, 1, &Body::new().bytes(message.as_bytes()));
    DecodedSaslResponse {
        error: response.i16(),
        message: response.string().unwrap_or_default(),
        bytes: response.bytes(),
        lifetime_ms: response.i64(),
    }
}

/// The PLAIN message of `alice`.
fn alice() -> String {
    format!("\0alice\0{PASSWORD}")
}

fn is_served(connection: &mut Connection) -> bool {
    connection.try_ask(METADATA, 1, &Body::new().i32(0)).is_ok()
}

fn api_versions(connection: &mut Connection) -> i16 {
    connection.ask(API_VERSIONS, 0, &Body::new()).i16()
}

pub(crate) fn assert_rejected(output: &ToolOutput, message: &str) {
    let text = format!("{}{}", output.output, output.errors);
    assert!(output.exit != 0 && text.contains(message), "{output:?}");
}
