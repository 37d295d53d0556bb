//! Shows: Java's and OpenSSL's clients connect with the certificates that are common in Kafka's installations
//! and that public authorities would not issue, and get the principal that Kafka gives them.

use std::process::{Command, Stdio};

use chiplog_tests::certificates::{key_store, path, text, trust_store};
use chiplog_tests::java::{Tool, ToolOutput, run};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::free_port;
use tempfile::NamedTempFile;

/// A node whose certificate is an authority's, with the host name only in its CN. Its settings have PEM
/// without line breaks. It requires a certificate of the authority, or that of `stranger` itself.
fn start() -> (Node, u16, NamedTempFile) {
    let port = free_port();
    let advertised = format!("PLAINTEXT://127.0.0.1:{{port}},SSL://localhost:{port}");
    let listeners = advertised.replace("localhost", "127.0.0.1");
    let joined = |file: &str| text(file).replace('\n', " ");
    let trusted = NamedTempFile::new().unwrap();
    std::fs::write(&trusted, text("ca.pem") + &text("stranger.crt")).unwrap();
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let rules = "RULE:^CN=(.*),OU=Sales,O=Example., Inc.,C=US$/$1/U,DEFAULT";
    let setup = Setup::new()
        .set("node.id", "1")
        .listeners(&listeners)
        .set("advertised.listeners", &advertised)
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.key", &joined("self-signed.key"))
        .set("ssl.keystore.certificate.chain", &joined("self-signed.crt"))
        .set("ssl.truststore.type", "PEM")
        .set("ssl.truststore.location", trusted.path().to_str().unwrap())
        .set("ssl.client.auth", "required")
        .set("ssl.principal.mapping.rules", rules)
        .set("authorizer.class.name", authorizer)
        .set("super.users", "User:ANONYMOUS;User:CAROL;User:CN=alice");
    (Node::start_with(setup), port, trusted)
}

fn create_topic_as(identity: &str, port: u16) -> ToolOutput {
    let settings = key_store(identity)
        .into_iter()
        .chain(trust_store("self-signed.crt"));
    let lines: Vec<String> = settings
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, lines.join("\n") + "\nsecurity.protocol=SSL\n").unwrap();
    let (server, file) = (format!("localhost:{port}"), file.path().to_str().unwrap());
    let connection = ["--bootstrap-server", &server, "--command-config", file];
    run(
        Tool::Topics,
        &[&connection[..], &["--create", "--topic", identity]].concat(),
    )
}

#[test]
fn the_subject_of_a_java_client_is_mapped_to_its_principal() {
    let (_node, port, _trust_store) = start();
    create_topic_as("carol.pem", port).succeeded();
    create_topic_as("alice.jks", port).succeeded();
    let denied = format!("{:?}", create_topic_as("bob.p12", port));
    assert!(denied.contains("Authorization failed"), "{denied}");
}

/// In TLS 1.2 a rejected client fails during the handshake.
#[test]
fn openssl_connects_with_version_1_and_with_a_trusted_certificate() {
    let (_node, port, _trust_store) = start();
    for (identity, is_accepted) in [
        ("carol", true),
        ("stranger", true),
        ("broker-other-ca", false),
        ("forged", false),
        ("expired", false),
    ] {
        let output = Command::new("openssl")
            .args(["s_client", "-tls1_2", "-verify_return_error"])
            .args(["-connect", &format!("127.0.0.1:{port}")])
            .args(["-CAfile", &path("self-signed.crt")])
            .args(["-cert", &path(&format!("{identity}.pem"))])
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), is_accepted, "{identity}: {errors}");
    }
}
