//! A real Prometheus that scrapes nodes under test, and its queries.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use chiplog_tests::node::Node;
use chiplog_tests::paths::free_port;
use chiplog_tests::state::{SOON, reach_in_steps};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::http::HttpTestClient;
use crate::metrics_page::MetricsPageSample;

/// The pause between two evaluations of a query that a test waits for.
const POLL: Duration = Duration::from_millis(200);

/// A server that scrapes and evaluates its rules every second. It ends when it is dropped.
pub struct PrometheusTestServer {
    child: Child,
    address: SocketAddr,
    directory: TempDir,
}

/// A node to scrape. Without other labels it gets `job="kafka"`, and its address as `instance`.
pub struct PrometheusTarget {
    pub address: SocketAddr,
    pub labels: Vec<(String, String)>,
}

impl PrometheusTarget {
    /// The HTTP port of a node.
    pub fn of(node: &Node) -> PrometheusTarget {
        PrometheusTarget {
            address: HttpTestClient::of(node).address,
            labels: Vec::new(),
        }
    }
}

impl PrometheusTestServer {
    /// Starts a server that asks for the names of `scheme`, with the text of a file of rules. It does
    /// not wait for the server.
    pub fn start(
        targets: &[PrometheusTarget],
        scheme: &str,
        rules: Option<&str>,
    ) -> PrometheusTestServer {
        let directory = TempDir::new().expect("a temporary directory can be made");
        let write = |name, text: &str| fs::write(directory.path().join(name), text);
        let targets = targets.iter().map(|target| {
            let labels = target.labels.iter().cloned();
            json!({"targets": [target.address.to_string()], "labels": Value::from_iter(labels)})
        });
        // JSON is YAML.
        let configuration = json!({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yml"],
            "scrape_configs": [{
                "job_name": "kafka",
                "params": {"names": [scheme]},
                "static_configs": Value::from_iter(targets),
            }],
        });
        write("prometheus.yml", &configuration.to_string()).expect("writable");
        write("rules.yml", rules.unwrap_or("groups: []")).expect("writable");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let child = Command::new("prometheus")
            .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .current_dir(directory.path())
            .stdin(Stdio::null())
            .stderr(File::create(directory.path().join("output.log")).expect("writable"))
            .spawn()
            .expect("the Debian package prometheus is installed");
        PrometheusTestServer {
            child,
            address,
            directory,
        }
    }

    /// Evaluates an expression once the server is ready. Panics if it is invalid.
    pub fn query(&self, expression: &str) -> Vec<MetricsPageSample> {
        let encoded: String = expression.bytes().map(|it| format!("%{it:02x}")).collect();
        let response = self.api(&format!("query?query={encoded}"));
        assert_eq!(response["status"], "success", "{expression}: {response}");
        let result = response["data"]["result"].as_array().expect("a vector");
        result.iter().map(sample_of).collect()
    }

    /// Waits until an expression has a result.
    pub fn wait_for(&self, expression: &str) -> Vec<MetricsPageSample> {
        reach_in_steps(POLL, &format!("a result of {expression}"), SOON, || {
            Some(self.query(expression)).filter(|result| !result.is_empty())
        })
    }

    /// Waits until each expression has had a result, and returns those that had none in time.
    pub fn without_result(&self, mut expressions: Vec<String>) -> Vec<String> {
        let begin = std::time::Instant::now();
        reach_in_steps(POLL, "the queries are evaluated", 2 * SOON, || {
            expressions.retain(|expression| self.query(expression).is_empty());
            (expressions.is_empty() || begin.elapsed() > SOON).then_some(())
        });
        expressions
    }

    /// The response of the HTTP API to a path below `/api/v1/`, once the server is ready.
    pub fn api(&self, path: &str) -> Value {
        reach_in_steps(POLL, "Prometheus is ready", SOON, || {
            serde_json::from_str(&self.get(path).ok()?).ok()
        })
    }

    /// With HTTP/1.0 the body is not sent in chunks.
    fn get(&self, path: &str) -> io::Result<String> {
        let address = self.address;
        let mut stream = HttpTestClient {
            address,
            from: None,
        }
        .connect()?;
        stream.write_all(format!("GET /api/v1/{path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (_, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        Ok(body.to_owned())
    }
}

impl Drop for PrometheusTestServer {
    fn drop(&mut self) {
        // Both fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let output = fs::read_to_string(self.directory.path().join("output.log"));
            let output = output.unwrap_or_default();
            for line in output.lines().filter(|line| !line.contains("level=info")) {
                eprintln!("Prometheus: {line}");
            }
        }
    }
}

fn sample_of(element: &Value) -> MetricsPageSample {
    let labels = serde_json::from_value(element["metric"].clone());
    let value = element["value"][1].as_str().and_then(|it| it.parse().ok());
    let mut sample = MetricsPageSample {
        name: String::new(),
        labels: labels.expect("labels are texts"),
        value: value.expect("a value is a number"),
    };
    sample.name = sample.labels.remove("__name__").unwrap_or_default();
    sample
}
