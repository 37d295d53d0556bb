//! Shows: Kafka Connect copies files with distributed workers, which store their state in compacted
//! topics, and with a standalone worker, which stores it in a file.

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use chiplog_tests::java::{Tool, run};
use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach};
use tempfile::TempDir;

use crate::program::{Program, fetched};
use crate::scenarios;

/// The number of lines that are added at a time.
const LINES: usize = 1000;
const TOPICS: [&str; 3] = ["connect-configs", "connect-offsets", "connect-status"];

#[test]
fn a_distributed_worker_resumes_after_restarts() {
    let mut node = scenarios::node();
    let files = ConnectFiles::new();
    let worker = ConnectWorker::distributed(&node, &files, "worker");
    let mut running = worker.start();
    worker.put("source", &files.source());
    worker.put("sink", &files.sink());
    files.append(0);
    files.reach_copied(1, DeliveryGuarantee::One);
    for topic in TOPICS {
        let configs = configs_of(&node, topic);
        assert!(
            configs.contains("cleanup.policy=compact"),
            "{topic}: {configs}"
        );
    }

    // Both connectors resume from the state in the topics.
    running.stop();
    node.kill();
    node.start_again();
    files.append(1);
    let mut running = worker.start();
    files.reach_copied(2, DeliveryGuarantee::One);

    // A running worker reconnects to the node.
    node.kill();
    files.append(2);
    node.start_again();
    files.reach_copied(3, DeliveryGuarantee::OneOrMore);
    running.assert_running();
    assert!(worker.status("sink").contains(r#""state":"RUNNING""#));
    running.stop();
}

#[test]
fn connectors_fail_over_between_two_workers() {
    let node = scenarios::node();
    let files = ConnectFiles::new();
    let early = ConnectWorker::distributed(&node, &files, "early");
    let late = ConnectWorker::distributed(&node, &files, "late");
    let mut early_runs = early.start();
    early.put("source", &files.source());
    early.put("sink", &files.sink());
    files.append(0);
    files.reach_copied(1, DeliveryGuarantee::One);
    early.reach_running_on(&[&early]);

    // Half of the connectors and tasks move to the second worker, without lost or duplicate lines.
    let late_runs = late.start();
    early.reach_running_on(&[&early, &late]);
    files.append(1);
    files.reach_copied(2, DeliveryGuarantee::One);

    // After a crash, the remaining worker takes over.
    drop(late_runs);
    early.reach_running_on(&[&early]);
    files.append(2);
    files.reach_copied(3, DeliveryGuarantee::OneOrMore);
    early_runs.assert_running();
    early_runs.stop();
}

#[test]
fn a_standalone_worker_resumes_after_a_restart() {
    let mut node = scenarios::node();
    let files = ConnectFiles::new();
    let worker = ConnectWorker::standalone(&node, &files);
    files.append(0);
    let mut running = worker.start();
    files.reach_copied(1, DeliveryGuarantee::One);
    running.stop();
    node.kill();
    node.start_again();
    files.append(1);
    let mut running = worker.start();
    files.reach_copied(2, DeliveryGuarantee::One);
    running.stop();
}

fn configs_of(node: &Node, topic: &str) -> String {
    let bootstrap = node.bootstrap();
    let words = [
        "--bootstrap-server",
        &bootstrap,
        "--describe",
        "--topic",
        topic,
    ];
    run(Tool::Configs, &words).succeeded()
}

/// The input and output files, and those of the worker.
struct ConnectFiles(TempDir);

impl ConnectFiles {
    fn new() -> ConnectFiles {
        let files = ConnectFiles(TempDir::new().expect("a temporary directory can be made"));
        File::create(files.input()).expect("the directory is writable");
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn input(&self) -> PathBuf {
        self.path("input.txt")
    }

    fn source(&self) -> Vec<(String, String)> {
        vec![
            ("connector.class".into(), "FileStreamSource".into()),
            ("tasks.max".into(), "1".into()),
            ("topic".into(), "copied-lines".into()),
            ("file".into(), self.input().display().to_string()),
        ]
    }

    fn sink(&self) -> Vec<(String, String)> {
        vec![
            ("connector.class".into(), "FileStreamSink".into()),
            ("tasks.max".into(), "1".into()),
            ("topics".into(), "copied-lines".into()),
            ("file".into(), self.path("output.txt").display().to_string()),
        ]
    }

    /// Appends the lines of a part to the input.
    fn append(&self, part: usize) {
        let text: String = (part * LINES..(part + 1) * LINES)
            .map(|line| format!("line {line}\n"))
            .collect();
        let mut file = OpenOptions::new()
            .append(true)
            .open(self.input())
            .expect("the file exists");
        file.write_all(text.as_bytes()).expect("the disk has room");
    }

    /// Waits until the lines of all `parts` are copied in order.
    fn reach_copied(&self, parts: usize, copies: DeliveryGuarantee) {
        let wanted = fs::read_to_string(self.input()).expect("the file exists");
        assert_eq!(wanted.lines().count(), parts * LINES);
        reach("the lines are copied", 2 * SOON, || {
            let found = fs::read_to_string(self.path("output.txt")).ok()?;
            let mut seen = HashSet::new();
            let first_copies = found
                .split_inclusive('\n')
                // The last line may be incomplete.
                .filter(|line| line.ends_with('\n'))
                .filter(|line| copies == DeliveryGuarantee::One || seen.insert(*line));
            let copied: String = first_copies.collect();
            assert!(
                wanted.starts_with(&copied),
                "the copy differs from the input, {} lines",
                found.lines().count()
            );
            (copied == wanted).then_some(())
        });
    }
}

/// How often a line may be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeliveryGuarantee {
    /// Exactly once, if workers are stopped cleanly.
    One,
    /// At least once, after a crash.
    OneOrMore,
}

/// A worker of Connect.
struct ConnectWorker {
    class: &'static str,
    arguments: Vec<PathBuf>,
    port: u16,
}

impl ConnectWorker {
    fn distributed(node: &Node, files: &ConnectFiles, name: &str) -> ConnectWorker {
        let port = free_port();
        let mut settings = settings(node, port);
        settings.push(("group.id".into(), "connect".into()));
        // The delay until the work of a missing worker is reassigned; five minutes by default. A
        // restart of the node may take longer than the session timeout.
        settings.push(("scheduled.rebalance.max.delay.ms".into(), "1000".into()));
        let replicas = node.replication_factor().to_string();
        for (of, topic) in ["config", "offset", "status"].into_iter().zip(TOPICS) {
            settings.push((format!("{of}.storage.topic"), topic.into()));
            settings.push((format!("{of}.storage.replication.factor"), replicas.clone()));
        }
        ConnectWorker {
            class: "org.apache.kafka.connect.cli.ConnectDistributed",
            arguments: vec![write(&files.path(&format!("{name}.properties")), &settings)],
            port,
        }
    }

    fn standalone(node: &Node, files: &ConnectFiles) -> ConnectWorker {
        let port = free_port();
        let mut settings = settings(node, port);
        let offsets = files.path("offsets").display().to_string();
        settings.push(("offset.storage.file.filename".into(), offsets));
        let named = |name: &str, mut connector: Vec<(String, String)>| {
            connector.push(("name".into(), name.into()));
            write(&files.path(&format!("{name}.properties")), &connector)
        };
        ConnectWorker {
            class: "org.apache.kafka.connect.cli.ConnectStandalone",
            arguments: vec![
                write(&files.path("worker.properties"), &settings),
                named("source", files.source()),
                named("sink", files.sink()),
            ],
            port,
        }
    }

    fn start(&self) -> Program {
        let mut command = Command::new("java");
        command
            .args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"])
            .arg(fetched("streams/libs").join("*"))
            .arg(self.class)
            .args(&self.arguments);
        Program::start(&mut command)
    }

    /// Creates a connector as soon as the worker has joined its group.
    fn put(&self, name: &str, connector: &[(String, String)]) {
        let fields: Vec<String> = connector
            .iter()
            .map(|(key, value)| format!("{key:?}:{value:?}"))
            .collect();
        let body = format!("{{{}}}", fields.join(","));
        reach("the worker creates a connector", 2 * SOON, || {
            let response = self
                .request("PUT", &format!("/connectors/{name}/config"), &body)
                .ok()?;
            response.starts_with("HTTP/1.1 201").then_some(())
        });
    }

    /// Returns the status of a connector and its tasks.
    fn status(&self, connector: &str) -> String {
        self.request("GET", &format!("/connectors/{connector}/status"), "")
            .expect("the worker is available")
    }

    /// Waits until both connectors and their tasks run on exactly these workers.
    fn reach_running_on(&self, workers: &[&ConnectWorker]) {
        let wanted: HashSet<String> = workers
            .iter()
            .map(|worker| format!("127.0.0.1:{}", worker.port))
            .collect();
        reach("the work is distributed", 2 * SOON, || {
            let status = [self.status("source"), self.status("sink")].concat();
            let of = |field| {
                let values = status.split(field).skip(1);
                values.filter_map(|rest| rest.split('"').next().map(str::to_owned))
            };
            let states: Vec<String> = of(r#""state":""#).collect();
            let found: HashSet<String> = of(r#""worker_id":""#).collect();
            (states == ["RUNNING"; 4] && found == wanted).then_some(())
        });
    }

    fn request(&self, method: &str, path: &str, body: &str) -> io::Result<String> {
        let mut worker = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
        worker.set_read_timeout(Some(SOON))?;
        write!(
            worker,
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )?;
        let mut response = String::new();
        worker.read_to_string(&mut response)?;
        Ok(response)
    }
}

fn settings(node: &Node, port: u16) -> Vec<(String, String)> {
    let text = "org.apache.kafka.connect.storage.StringConverter";
    vec![
        ("bootstrap.servers".into(), node.bootstrap()),
        ("listeners".into(), format!("http://127.0.0.1:{port}")),
        ("key.converter".into(), text.into()),
        ("value.converter".into(), text.into()),
        // Offsets are committed often, so that few lines are copied again after a crash.
        ("offset.flush.interval.ms".into(), "500".into()),
    ]
}

fn write(path: &Path, settings: &[(String, String)]) -> PathBuf {
    let lines: String = settings
        .iter()
        .map(|(key, value)| format!("{key}={value}\n"))
        .collect();
    fs::write(path, lines).expect("the directory is writable");
    path.to_path_buf()
}
