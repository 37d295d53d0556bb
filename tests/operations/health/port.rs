//! The port's settings, its routes, and the forms of `/metrics`.

use std::fs::{self, File};
use std::io::{BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command};
use std::thread;

use chiplog_tests::node::{Node, Setup, Target};
use chiplog_tests::own_network;
use chiplog_tests::paths::{chiplog_command, free_port};
use chiplog_tests::state::{SOON, reach};
use flate2::read::GzDecoder;
use tempfile::TempDir;

use super::{assert_health, setup, wait_for_probe};
use crate::http::{HttpTestClient, HttpTestResponse};

const LISTENER: &str = "chiplog.http.listener";

fn decompressed(response: &HttpTestResponse) -> String {
    assert_eq!(response.header("content-encoding"), Some("gzip"));
    let mut text = String::new();
    let mut decoder = GzDecoder::new(&response.body[..]);
    decoder.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn metrics_have_the_requested_names_and_encoding() {
    let node = Node::start_with(setup().set("chiplog.metrics.names", "confluent"));
    let port = HttpTestClient::of(&node);
    let series = |name: &str| format!("\nkafka_server_brokertopicmetrics_{name} ");
    for (path, name) in [
        ("/metrics", "bytesinpersec"),
        ("/metrics/?name[]=up", "bytesinpersec"),
        ("/metrics?names=strimzi", "bytesin_total"),
        ("/metrics?names=reporter", "bytesinpersec_total"),
    ] {
        let response = port.get(path);
        assert!(response.text_with_status(200).contains(&series(name)));
        let content_type = response.header("content-type").unwrap();
        assert!(content_type.starts_with("text/plain; version=0.0.4"));
    }
    for query in ["names=bitnami%0A", "name=strimzi"] {
        let response = port.get(&format!("/metrics?{query}"));
        let text = response.text_with_status(400);
        assert!(text.starts_with("/metrics takes names=strimzi, "), "{text}");
        assert_eq!(text.lines().count(), 1);
    }
    let gzip = [("Accept-Encoding", "gzip")];
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let page = decompressed(&port.request("GET", "/metrics", &gzip, b""));
                assert!(page.contains(&series("bytesinpersec")));
                let page = port.get("/metrics?names=strimzi");
                assert!(page.text().contains(&series("bytesin_total")));
            });
        }
    });
    let page = port.get("/");
    let compressed = port.request("GET", "/", &gzip, b"");
    assert!(page.text_with_status(200).contains("<html"));
    match page.body.len() {
        ..1024 => assert_eq!(compressed.body, page.body),
        _ => assert_eq!(decompressed(&compressed), page.text()),
    }
}

#[test]
fn a_connection_serves_several_requests_and_only_get_and_head() {
    let node = Node::start_with(setup().set("chiplog.console.enable", "false"));
    let port = HttpTestClient::of(&node);
    wait_for_probe(port, "/readyz", 200, "ready");
    let requests = [
        ("GET", "/livez?verbose", 200, "live\n"),
        ("GET", "/-/healthy", 200, "live\n"),
        ("GET", "/safe-to-stop?broker=2", 400, "and --broker.\n"),
        ("GET", "/in-sync?id=2", 400, "and --broker.\n"),
        ("HEAD", "/readyz", 200, ""),
        ("POST", "/metrics", 405, "only GET and HEAD.\n"),
        ("GET", "/", 404, "chiplog.console.enable=false.\n"),
        ("GET", "/in-sync", 200, "replicas are in the ISR\n"),
    ];
    let mut stream = BufReader::new(port.connect().unwrap());
    for (method, path, _, _) in requests {
        let request = format!("{method} {path} HTTP/1.1\r\nHost: a\r\n\r\n");
        stream.get_mut().write_all(request.as_bytes()).unwrap();
    }
    for (method, path, status, end) in requests {
        let response = HttpTestResponse::read(&mut stream, method).unwrap();
        assert!(response.text_with_status(status).ends_with(end), "{path}");
    }
}

#[test]
fn a_port_that_cannot_be_opened_ends_the_start_with_its_cause() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).unwrap();
    let in_use = taken.local_addr().unwrap().to_string();
    for (value, exit, cause) in [
        (&*in_use, 1, "Another program uses this port"),
        ("https://127.0.0.1:0", 1, "needs a key store"),
        ("9404", 2, "It must be HOST:PORT"),
    ] {
        let failed = Node::try_start_with(setup().set(LISTENER, value)).unwrap_err();
        assert_eq!(failed.status.code(), Some(exit), "{}", failed.output);
        let line = failed.output.lines().last().unwrap();
        assert!(line.contains(LISTENER) && line.contains(cause), "{line}");
    }
}

#[test]
fn a_node_with_other_settings_has_no_port_and_a_chosen_one_is_printed() {
    let chiplog = || Setup::new().of(Target::Chiplog);
    let has_thread = |node: &Node| {
        let mut threads = fs::read_dir(format!("/proc/{}/task", node.process_id())).unwrap();
        let name = |it: fs::DirEntry| fs::read_to_string(it.path().join("comm"));
        threads.any(|it| name(it.unwrap()).is_ok_and(|name| name.starts_with("http")))
    };
    let agent = "-javaagent:/jmx_prometheus_javaagent.jar=7071:/rules.yml";
    let without_port = Node::start_with(chiplog().variable("KAFKA_OPTS", agent));
    without_port.wait_for_line(&["WARN", "jmx_exporter", LISTENER]);
    assert!(!has_thread(&without_port));
    let node = Node::start_with(chiplog().set(LISTENER, "127.0.0.1:0"));
    let line = node.wait_for_line(&["the console is at "]);
    let url = line.split(' ').find(|it| it.starts_with("http://"));
    assert_health(
        &format!("ready --wait 60 --url {}", url.unwrap()),
        0,
        "ready",
    );
    assert!(has_thread(&node));
}

/// `chiplog serve` without any option.
struct NodeWithoutSettings {
    child: Child,
    directory: TempDir,
}

impl NodeWithoutSettings {
    /// Returns when the node has started.
    fn start() -> NodeWithoutSettings {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new(chiplog_command());
        command.arg("serve").current_dir(&directory);
        command.stdout(File::create(directory.path().join("log")).unwrap());
        let child = command.spawn().unwrap();
        let node = NodeWithoutSettings { child, directory };
        reach("the node starts", SOON, || {
            node.output().contains("] started").then_some(())
        });
        node
    }

    fn output(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }
}

impl Drop for NodeWithoutSettings {
    fn drop(&mut self) {
        // Both fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_node_without_any_setting_uses_the_default_port_if_it_is_free() {
    const NAME: &str =
        "health::port::a_node_without_any_setting_uses_the_default_port_if_it_is_free";
    if !own_network::enter(NAME, "node", "127.0.0.1 localhost node\n") {
        return;
    }
    let taken = TcpListener::bind("127.0.0.1:9404").unwrap();
    let output = NodeWithoutSettings::start().output();
    assert!(
        output.contains("WARN the node runs without console"),
        "{output}"
    );
    drop(taken);
    let node = NodeWithoutSettings::start();
    let output = node.output();
    assert!(
        output.contains("the console is at http://127.0.0.1:9404/ "),
        "{output}"
    );
    assert_health("ready --wait 60", 0, "ready");
    drop(node);
    // An empty host is all addresses, and an IPv4 client is known as one.
    let node = Node::start_with(setup().set(LISTENER, ":9404"));
    node.wait_for_line(&["the console is at http://localhost:9404/ "]);
    assert_health("live --url [::1]:9404", 0, "live");
    let mut stream = HttpTestClient::of(&node).connect().unwrap();
    stream.write_all(b"no request\r\n\r\n").unwrap();
    node.wait_for_line(&["closed an HTTP connection", "peer=127.0.0.1:"]);
}
