//! The console's pages in Chromium. These tests prepare nodes; the scripts in `tests/browser` use the pages.

mod changes;
mod faults;
mod long;
mod shop_traffic;
mod traffic;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::{free_port, target_directory, tests_directory};
use chiplog_tests::raw::{Body, Connection, FIND_COORDINATOR, batch, produce_to};
use chiplog_tests::secured_node::login_module;
use chiplog_tests::state::{SOON, reach};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use crate::http::{HttpTestClient, with_http_port};
use crate::schema_registry::{TestRegistry, URL_KEY, produce_samples, sample_schema};

const HOSTILE_NAME: &str = "<img src=x onerror=alert(1)>";
const OFFSET_COMMIT: i16 = 8;
/// The timestamp of the first record of `orders`, 2024-01-01T00:00:00Z. One follows every minute.
const FIRST_ORDER_MS: i64 = 1_704_067_200_000;

#[test]
fn every_page_works_by_mouse_and_keyboard_and_keeps_names_as_text() {
    let setup = Setup::new()
        .set("chiplog.console.write.enable", "true")
        .set("offsets.topic.num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0");
    let node = Node::start_with(with_http_port(setup));
    node.create_topic_with("orders", 2, &[("retention.ms", "-1")]);
    node.create_topic("unusual", 1);
    node.create_topic("wide", 60);
    produce_orders_and_unusual_records(&node);
    let mut client = node.connect();
    commit(&mut client, "billing", "orders", &[40, 50]);
    commit(&mut client, "../a/b?c#d%", "orders", &[60, 60]);
    let member: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", HOSTILE_NAME)
        .set("client.id", HOSTILE_NAME)
        .create()
        .expect("valid settings");
    member.subscribe(&["unusual"]).expect("a valid name");
    reach("the member has its partition", SOON, || {
        member.poll(Duration::from_millis(20));
        (member.assignment().ok()?.count() == 1).then_some(())
    });
    let quota = "configs --alter --add-config producer_byte_rate=1048576 --entity-type clients";
    run_tool(&node, quota, &["--entity-name", HOSTILE_NAME]);
    run_script(&node, "standalone.js", &[]);
}

#[test]
fn decoded_records_and_lag_without_a_commit_are_shown() {
    let registry = TestRegistry::start("http", sample_schema);
    let setup = Setup::new()
        .set(URL_KEY, &registry.url)
        .set("offsets.topic.num.partitions", "1");
    let node = Node::start_with(with_http_port(setup));
    produce_samples(&node);
    let mut client = node.connect();
    produce_to(&mut client, "encoded", &batch(&[b"\0\0\0\0\x63lost"])).expect("the node responds");
    node.create_topic_with("orders", 2, &[("retention.ms", "-1")]);
    node.create_topic("unusual", 1);
    produce_orders_and_unusual_records(&node);
    commit(&mut client, "billing", "orders", &[40]);
    reach("the node has loaded the schemas", SOON, || {
        let page = HttpTestClient::of(&node).get("/api/records?topic=encoded");
        (page.status == 200 && !page.text().contains("read again")).then_some(())
    });
    run_script(&node, "decoding.js", &[]);
}

#[test]
fn a_tiered_topic_shows_what_is_not_copied() {
    let store = chiplog_tests::tiered::Store::directory();
    let (node, mut log) = crate::tiered::start(&store);
    crate::tiered::during_outage(&store, || {
        log.write_segments(&node, 1);
        run_script(&node, "tiered.js", &[]);
    });
}

#[test]
fn a_user_without_read_sees_no_record() {
    let users = r#"user_alice="secret of alice" user_bob="secret of bob""#;
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{{port}},SASL_PLAINTEXT://127.0.0.1:{}",
        free_port()
    );
    let setup = Setup::new()
        .listeners(&listeners)
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!("{} required {users};", login_module("PLAIN")),
        )
        .set(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .set("super.users", "User:ANONYMOUS;User:alice")
        .set("chiplog.console.listener.name", "SASL_PLAINTEXT");
    let node = Node::start_with(with_http_port(setup));
    for topic in ["salaries", "unlisted"] {
        node.create_topic(topic, 1);
    }
    let produced = produce_to(&mut node.connect(), "salaries", &batch(&[b"confidential"]));
    assert_eq!(produced.expect("the node responds"), (0, 0));
    for principal in ["User:bob", &format!("User:{HOSTILE_NAME}")] {
        let acl = "acls --add --operation Describe --topic salaries --allow-principal";
        run_tool(&node, acl, &[principal]);
    }
    run_script(&node, "logins.js", &[]);
}

/// Runs a script of `tests/browser` against the console of `node`, and prints its report.
fn run_script(node: &Node, script: &str, arguments: &[&str]) {
    run_script_at(&HttpTestClient::of(node).url("/"), script, arguments);
}

/// Like [`run_script_at`]. Each call of `step` in the script waits until `on_step` has handled its words.
fn run_script_with_steps(
    url: &str,
    script: &str,
    arguments: &[&str],
    mut on_step: impl FnMut(&[&str]),
) {
    /// Sends an empty step when the script has ended, also by a failure.
    struct LastStep(std::net::SocketAddr);
    impl Drop for LastStep {
        fn drop(&mut self) {
            let _ = TcpStream::connect(self.0);
        }
    }
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    std::thread::scope(move |scope| {
        scope.spawn(move || {
            let (_last, port) = (LastStep(address), address.port().to_string());
            run_script_at(url, script, &[&[&*port], arguments].concat());
        });
        for mut stream in listener.incoming().flatten() {
            let mut step = String::new();
            stream.read_to_string(&mut step).expect("a step is text");
            if step.is_empty() {
                break;
            }
            on_step(&step.split(' ').collect::<Vec<_>>());
            stream.write_all(b"done").expect("the script waits");
        }
        // After a panic too, the script's further steps fail and do not wait.
        drop(listener);
    });
}

/// Runs a script of `tests/browser` against the page at `url`, and prints its report.
pub fn run_script_at(url: &str, script: &str, arguments: &[&str]) {
    let tools = target_directory().join("console");
    let modules = tools.join("node_modules");
    assert!(
        modules.exists(),
        "{} is missing: cargo xtask console",
        modules.display()
    );
    let ended = Command::new("node")
        .arg("--test-reporter=spec")
        .arg(tests_directory().join("browser").join(script))
        .args(arguments)
        .env("NODE_PATH", modules)
        .env("CHIPLOG_CONSOLE_URL", url)
        .env("CHIPLOG_SCREENSHOTS", tools.join("screenshots"))
        .output()
        .expect("node is installed");
    println!("{}", String::from_utf8_lossy(&ended.stdout));
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{script} failed\n{errors}");
}

/// Runs a tool of chiplog. Spaces separate the words of `command`, but not those of `arguments`.
fn run_tool(node: &Node, command: &str, arguments: &[&str]) {
    let bootstrap = node.bootstrap();
    let words: Vec<_> = command.split(' ').collect();
    chiplog(&[&words, arguments, &["--bootstrap-server", &bootstrap]].concat()).succeeded();
}

/// Commits an offset for each of the first partitions of `topic`, once the coordinator is available.
fn commit(client: &mut Connection, group: &str, topic: &str, offsets: &[i64]) {
    let count = i32::try_from(offsets.len()).expect("few partitions");
    let head = Body::new().string(group).i32(-1).string("").i16(-1);
    let mut body = head.i32(1).string(topic).i32(count);
    for (partition, offset) in (0..).zip(offsets) {
        body = body.i32(partition).i64(*offset).i32(-1).i16(-1);
    }
    reach("the coordinator accepts the commit", SOON, || {
        client.ask(FIND_COORDINATOR, 1, &Body::new().string(group).i8(0));
        let mut response = client.ask(OFFSET_COMMIT, 7, &body);
        response.i32(); // throttle time
        assert_eq!(response.i32(), 1, "one topic");
        response.string();
        let mut results = (0..response.i32()).map(|_| (response.i32(), response.i16()));
        results.all(|(_, error)| error == 0).then_some(())
    });
}

/// 120 orders that alternate between two partitions, and one record of each kind that is hard to show.
fn produce_orders_and_unusual_records(node: &Node) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .create()
        .expect("valid settings");
    for number in 0..120 {
        let state = if number == 7 { "Refunded" } else { "paid" };
        let key = format!("order-{number}");
        let value = format!(r#"{{"order":{number},"state":"{state}"}}"#);
        let record = BaseRecord::to("orders")
            .partition(number % 2)
            .timestamp(FIRST_ORDER_MS + 60_000 * i64::from(number));
        let sent = producer.send(record.key(&key).payload(&value));
        sent.expect("the queue has room");
    }
    let header = Header {
        key: HOSTILE_NAME,
        value: Some(HOSTILE_NAME),
    };
    let unusual = || BaseRecord::<str, [u8]>::to("unusual");
    let nested = "[".repeat(3000) + &"]".repeat(3000);
    for record in [
        unusual()
            .key(HOSTILE_NAME)
            .payload(HOSTILE_NAME.as_bytes())
            .headers(OwnedHeaders::new().insert(header)),
        unusual().payload(br#"{"id":9007199254740993,"2":[],"1":"a,\"}"}"#),
        unusual().payload(b"\x00\xffAB"),
        unusual().key("deleted"),
        unusual().payload("report\u{202e}fdp.exe".as_bytes()),
        unusual().payload(nested.as_bytes()),
    ] {
        producer.send(record).expect("the queue has room");
    }
    producer.flush(SOON).expect("the node takes the records");
}
