//! What Prometheus and Grafana get from a cluster: queries in each naming scheme, the shipped
//! dashboards and alerts, and the same figures as from Kafka.

mod alerts;
mod dashboards;
mod kafka_comparison;
mod page_format;
mod query_files;
mod traffic;

use std::path::PathBuf;

use chiplog_tests::node::Setup;
use chiplog_tests::paths::{target_directory, tests_directory};

pub use page_format::{
    KRAFT_CONTROLLER_SERIES_HEADING, KRAFT_SERIES_HEADING, TIERED_SERIES_HEADING,
    documented_series, objections_of_promtool,
};

/// The values of `chiplog.metrics.names`.
const NAMING_SCHEMES: [&str; 3] = ["strimzi", "confluent", "reporter"];

/// The absolute path of a file or folder of the project.
fn project_path(path: &str) -> PathBuf {
    tests_directory().join("..").join(path)
}

/// Adds jmx_exporter's agent to a broker of Kafka.
pub fn with_jmx_exporter(setup: Setup, port: u16) -> Setup {
    let agent =
        target_directory().join("peers/jmx-exporter/libs/jmx_prometheus_javaagent-1.0.1.jar");
    assert!(agent.exists(), "{agent:?} is missing: cargo xtask peers");
    let rules = project_path("tests/peers/jmx-exporter/rules.yml");
    let (agent, rules) = (agent.display(), rules.display());
    let option = format!("-javaagent:{agent}=127.0.0.1:{port}:{rules}");
    setup.variable("KAFKA_OPTS", &option)
}

/// Replaces `$name` and `${name}` as Grafana does.
fn with_variables(expression: &str, variables: &[(String, String)]) -> String {
    let mut longest_first: Vec<_> = variables.iter().collect();
    longest_first.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
    let mut filled = expression.to_owned();
    for (name, value) in longest_first {
        filled = filled.replace(&format!("${{{name}}}"), value);
        filled = filled.replace(&format!("${name}"), value);
    }
    assert!(!filled.contains('$'), "a variable has no value: {filled}");
    filled
}

/// Parses `name=value name=value`.
fn parse_pairs(text: &str) -> Vec<(String, String)> {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('='));
    let pairs = pairs.map(|pair| pair.expect("name=value"));
    pairs.map(|it| (it.0.into(), it.1.into())).collect()
}
