//! The lines about who did what, in the node's log and in the audit log.
//!
//! A node has two listeners. Clients of the first do not log in and are super users. At the second, alice is a super
//! user too, and bob has no right.

mod access;
mod changes;
mod gaps;

use std::fs;
use std::path::{Path, PathBuf};

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::raw::{Body, Connection};
use chiplog_tests::state::{SOON, reach};
use serde_json::Value;
use tempfile::TempDir;

const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const SUPER_USERS: &str = "User:ANONYMOUS;User:alice;User:node";
const FILE: &str = "chiplog.audit.log.file";
/// All passwords and keys of the tests contain this.
const SECRET: &str = "hunter2";

/// The audit log of a node, and its listener with SASL.
struct Audit {
    file: PathBuf,
    sasl_port: u16,
    _directory: TempDir,
}

impl Audit {
    fn new() -> Audit {
        let directory = TempDir::new().unwrap();
        Audit {
            file: directory.path().join("new/audit.jsonl"),
            sasl_port: free_port(),
            _directory: directory,
        }
    }

    fn setup(&self, setup: Setup, authorizer: &str) -> Setup {
        let port = self.sasl_port;
        let listeners = format!("PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://127.0.0.1:{port}");
        let users = ["alice", "bob", "node"].map(|it| format!(r#"user_{it}="{SECRET}""#));
        let jaas = format!(
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="{SECRET}" {};"#,
            users.join(" ")
        );
        setup
            .listeners(&listeners)
            .set("sasl.enabled.mechanisms", "PLAIN")
            .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &jaas)
            .set("authorizer.class.name", authorizer)
            .set("super.users", SUPER_USERS)
            .set("delegation.token.secret.key", SECRET)
            .set(FILE, self.file.to_str().unwrap())
    }

    fn standalone(&self, setup: Setup) -> Node {
        let setup = (setup.of(Target::Chiplog))
            .set("broker.id", "1")
            .set("offsets.topic.num.partitions", "1");
        Node::start_with(self.setup(setup, STANDARD_AUTHORIZER))
    }

    fn log_in(&self, user: &str) -> Connection {
        self.try_log_in(user, SECRET)
            .expect("the password is right")
    }

    fn try_log_in(&self, user: &str, password: &str) -> Option<Connection> {
        let mut client = Connection::open(self.sasl_port).unwrap();
        let mechanism = Body::new().string("PLAIN");
        assert_eq!(client.ask(SASL_HANDSHAKE, 1, &mechanism).i16(), 0);
        let login = Body::new().bytes(format!("\0{user}\0{password}").as_bytes());
        (client.ask(SASL_AUTHENTICATE, 0, &login).i16() == 0).then_some(client)
    }

    fn lines(&self, message: &str) -> Vec<Value> {
        lines_of(&self.file, message)
    }

    /// Waits for the first line with this message.
    fn wait_for(&self, message: &str) -> Value {
        reach(message, SOON, || self.lines(message).into_iter().next())
    }
}

/// The complete lines whose message begins with a text. All lines must have what OCSF requires of their class.
fn lines_of(file: &Path, message: &str) -> Vec<Value> {
    let text = fs::read_to_string(file).unwrap_or_default();
    assert!(!text.contains(SECRET) && !text.contains(":null"), "{text}");
    let complete = text.split_inclusive('\n').filter(|it| it.ends_with('\n'));
    let lines = complete.map(|it| serde_json::from_str::<Value>(it).expect(it));
    let lines = lines.inspect(|line| {
        let number = |name: &str| line[name].as_i64().expect(name);
        assert_eq!(
            number("type_uid"),
            number("class_uid") * 100 + number("activity_id")
        );
        let of_class: &[&str] = match number("class_uid") {
            3002 => &["/user/name", "/service/name", "/auth_protocol_id"],
            6002 => &["/application/name"],
            6003 => &["/actor/user/name", "/api/operation", "/src_endpoint/ip"],
            _ => &[],
        };
        let of_all = [
            "/time",
            "/category_uid",
            "/severity_id",
            "/metadata/version",
            "/metadata/product/name",
        ];
        for required in of_all.iter().chain(of_class) {
            assert!(line.pointer(required).is_some(), "{required} in {line}");
        }
    });
    let has_message = |line: &Value| line["message"].as_str().unwrap().starts_with(message);
    lines.filter(has_message).collect()
}

/// The members of a line at these JSON pointers, separated by spaces.
fn members(line: &Value, pointers: &[&str]) -> String {
    let texts = pointers.iter().map(|pointer| match line.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        other => other.map_or("-".to_owned(), Value::to_string),
    });
    Vec::from_iter(texts).join(" ")
}

/// An array with one element, which begins with a name.
fn one(name: &str) -> Body {
    Body::new().i32(1).string(name)
}
