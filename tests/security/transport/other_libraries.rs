//! OpenSSL and Java, which share no code with the node, exchange records and key updates with it.

use std::fs;
use std::io::Write;
use std::process::{Child, Command, Stdio};

use chiplog_tests::certificates::path;
use chiplog_tests::node::Target;
use chiplog_tests::raw::{API_VERSIONS, Body};
use chiplog_tests::state::{SOON, reach};
use tempfile::TempDir;

use super::TlsNode;
use super::tls_client::frame;

/// A running `openssl s_client`. It ends with its standard input.
struct OpenSslClient {
    child: Child,
    /// Has the files `data`, `errors` and `messages`.
    directory: TempDir,
}

impl OpenSslClient {
    fn connect(port: u16, options: &[&str]) -> OpenSslClient {
        let directory = TempDir::new().unwrap();
        let file = |name| fs::File::create(directory.path().join(name)).unwrap();
        let child = Command::new("openssl")
            .args(["s_client", "-brief", "-verify_return_error"])
            .args(["-connect", &format!("127.0.0.1:{port}")])
            .args(["-CAfile", &path("ca.pem"), "-msg", "-msgfile", "messages"])
            .args(["-cert", &path("alice.pem")])
            .args(options)
            .current_dir(&directory)
            .stdin(Stdio::piped())
            .stdout(file("data"))
            .stderr(file("errors"))
            .spawn()
            .unwrap();
        OpenSslClient { child, directory }
    }

    /// Sends a request and waits for its response.
    fn ping(&mut self) {
        let before = self.read("data").len();
        self.write(&frame(API_VERSIONS, 0, &Body::new()));
        let response = reach("a response", SOON, || {
            let data = self.read("data");
            let (size, response) = data[before..].split_first_chunk()?;
            (response.len() == u32::from_be_bytes(*size) as usize).then(|| response.to_vec())
        });
        assert_eq!(response[..6], [0, 0, 0, 1, 0, 0], "the id and the error");
    }

    /// Waits until the command was read, since bytes that are read with it are dropped.
    fn command(&mut self, line: &str, confirmation: &str) {
        let before = self.count("errors", &[confirmation]);
        self.write(line.as_bytes());
        reach(confirmation, SOON, || {
            (self.count("errors", &[confirmation]) > before).then_some(())
        });
    }

    fn write(&mut self, bytes: &[u8]) {
        self.child.stdin.as_mut().unwrap().write_all(bytes).unwrap();
    }

    fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.directory.path().join(file)).unwrap()
    }

    /// The number of lines that have all `parts`.
    fn count(&self, file: &str, parts: &[&str]) -> usize {
        let text = String::from_utf8(self.read(file)).unwrap();
        let has_parts = |line: &&str| parts.iter().all(|part| line.contains(part));
        text.lines().filter(has_parts).count()
    }
}

#[test]
fn openssl_updates_its_keys_with_each_cipher() {
    let TlsNode { node, port } = TlsNode::start(&[("ssl.client.auth", "required")]);
    for suite in [
        "TLS_AES_128_GCM_SHA256",
        "TLS_AES_256_GCM_SHA384",
        "TLS_CHACHA20_POLY1305_SHA256",
    ] {
        let options = ["-tls1_3", "-ciphersuites", suite, "-record_padding", "512"];
        // The first key share is of a group that chiplog does not have, so it requests a second hello.
        let groups = ["-groups", "X448:X25519"];
        let mut client = OpenSslClient::connect(port, &[&options[..], &groups].concat());
        client.ping();
        if node.target() == Target::Chiplog {
            assert_eq!(client.count("messages", &[">>>", "ClientHello"]), 2);
        }
        // The capital letter requests an update in return.
        for (command, received) in [("k\n", 0), ("K\n", 1), ("k\n", 1), ("K\n", 2)] {
            client.command(command, "KEYUPDATE");
            client.ping();
            assert_eq!(client.count("messages", &["<<<", "KeyUpdate"]), received);
        }
        assert!(client.child.wait().unwrap().success(), "{suite}");
        assert_eq!(client.count("messages", &[">>>", "KeyUpdate"]), 4);
    }
}

#[test]
fn openssl_is_served_with_each_cipher_of_tls_1_2_until_it_renegotiates() {
    let TlsNode { node, port } = TlsNode::start(&[("ssl.client.auth", "required")]);
    for cipher in [
        "AES128-GCM-SHA256",
        "AES256-GCM-SHA384",
        "CHACHA20-POLY1305",
    ] {
        let suite = format!("ECDHE-ECDSA-{cipher}");
        let mut client = OpenSslClient::connect(port, &["-tls1_2", "-cipher", &suite]);
        client.ping();
        client.ping();
        client.command("R\n", "RENEGOTIATING");
        let status = reach("the client ends", SOON, || client.child.try_wait().unwrap());
        assert!(!status.success(), "{suite}");
        if node.target() == Target::Chiplog {
            assert_eq!(client.count("messages", &["<<<", "no_renegotiation"]), 1);
            node.wait_for_line(&["TLS failed", "renegotiation"]);
        }
    }
}

mod long {
    use chiplog_tests::java::client_command;
    use chiplog_tests::raw::{PRODUCE, batch};

    use super::*;

    /// Java requests a key update after each record beyond the limit of a key, which is usually 128 GiB.
    /// Kafka's client sends all of them before its next request.
    #[test]
    fn javas_consumer_stays_connected_when_a_key_reaches_its_limit() {
        const RECORDS: usize = 12;
        let TlsNode { node, port } = TlsNode::start(&[]);
        node.create_topic("t", 1);
        let body = Body::new().i16(-1).i16(1).i32(30_000).i32(1).string("t");
        let body = body.i32(1).i32(0).bytes(&batch(&[&vec![b'x'; 900_000]]));
        for _ in 0..RECORDS {
            node.connect().ask(PRODUCE, 7, &body);
        }
        let directory = TempDir::new().unwrap();
        let limits = "jdk.tls.keyLimits=AES/GCM/NoPadding KeyUpdate 2^18";
        fs::write(directory.path().join("limits"), limits).unwrap();
        let properties = format!(
            "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
             ssl.cipher.suites=TLS_AES_128_GCM_SHA256\nmax.partition.fetch.bytes=4000000",
            path("ca.pem")
        );
        fs::write(directory.path().join("client"), properties).unwrap();
        let output = client_command("org.apache.kafka.tools.consumer.ConsoleConsumer")
            .env("JAVA_TOOL_OPTIONS", "-Djava.security.properties=limits")
            .args(["--bootstrap-server", &format!("127.0.0.1:{port}")])
            .args(["--consumer.config", "client", "--topic", "t"])
            .args(["--partition", "0", "--offset", "earliest"])
            .args(["--max-messages", &RECORDS.to_string()])
            .args(["--timeout-ms", "120000"])
            .current_dir(&directory)
            .output()
            .unwrap();
        let log = node.output();
        assert!(!log.contains("TLS failed"), "{log}");
        let lines = output.stdout.split(|byte| *byte == b'\n');
        let records = lines.filter(|line| line.len() == 900_000).count();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(records, RECORDS, "{errors}");
    }
}
