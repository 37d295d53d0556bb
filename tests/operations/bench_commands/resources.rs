//! What a report says that a load needs: bytes, and the CPU time from the brokers' endpoints.

use std::fs;

use chiplog_tests::certificates::trust_store;
use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::paths::free_port;
use chiplog_tests::secured_node::{SecuredNode, USER_PASSWORD};
use chiplog_tests::state::{SOON, reach};
use serde_json::Value;
use tempfile::TempDir;

use super::{SHORT, assert_fails, bench, results, setup};

/// It keeps a broker busy for many clock ticks.
const BUSY: &str = "linkedin-producer-no-replication --duration 500ms --warmup 0 \
                    --set producers.batch_size=1kB";

fn measurements(arguments: &str) -> Value {
    results(arguments)["runs"][0]["measurements"].take()
}

/// The kernel's count includes the creation and the deletion of the topic.
fn assert_cpu_time_is_the_nodes(node: &Node, options: &str) {
    let (before, servers) = (node.processor_time(), node.bootstrap());
    let run = measurements(&format!(
        "run {BUSY} --bootstrap-server {servers} {options}"
    ));
    let used = (node.processor_time() - before).as_secs_f64();
    let reported = run["brokers"]["cpu_seconds"].as_f64().unwrap_or(0.0);
    let problems = &run["measuring_problems"];
    assert!(
        reported > used / 50.0 && reported <= used + 0.02,
        "{reported} of {used} s: {problems}"
    );
    assert!(run["brokers"]["rss_peak_mib"].as_f64() > Some(1.0));
}

#[test]
fn the_brokers_store_and_return_the_compressed_batches() {
    let node = Node::start_with(setup());
    let run = measurements(&format!(
        "run {SHORT} --set producers.rate=highest --bootstrap-server {}",
        node.bootstrap()
    ));
    let count = |name: &str| run["transferred"][name].as_u64().unwrap();
    let batch_bytes = count("batch_bytes");
    assert_eq!(run["disk"]["bytes"], batch_bytes);
    assert!(Some(batch_bytes) < run["produced"]["bytes"].as_u64());
    assert!(count("sent_bytes") > batch_bytes && count("received_bytes") > count("batches"));
}

#[test]
fn an_endpoint_with_tls_and_a_login_gives_the_cpu_time() {
    let endpoint = format!("https://127.0.0.1:{}", free_port());
    let setup = setup().set("chiplog.http.listener", &endpoint);
    let node = SecuredNode::start_as(Target::Chiplog, setup).node;
    let (directory, servers) = (TempDir::new().unwrap(), node.bootstrap());
    let file = directory.path().join("client.properties");
    let stores = trust_store("trust.p12").into_iter();
    let stores =
        String::from_iter(stores.map(|(key, value)| format!("broker.metrics.{key}={value}\n")));
    fs::write(&file, &stores).unwrap();
    let options = format!(
        "--broker-metrics {endpoint} --command-config {}",
        file.display()
    );
    assert_fails(
        &format!("run {SHORT} --bootstrap-server {servers} {options}"),
        "status 401; broker.metrics.basic.auth.user.info",
    );
    let login = format!("broker.metrics.basic.auth.user.info=alice:{USER_PASSWORD}\n");
    fs::write(&file, stores + &login).unwrap();
    assert_cpu_time_is_the_nodes(&node, &options);
}

#[test]
fn a_user_without_rights_on_the_cluster_gets_all_figures_but_the_disks() {
    let node = SecuredNode::start(setup()).node;
    let servers = node.bootstrap();
    let acls = |arguments: &str| {
        let command = format!("acls --bootstrap-server {servers} --add {arguments}");
        chiplog(&Vec::from_iter(command.split(' '))).succeeded();
    };
    acls("--allow-principal User:alice --operation Describe --cluster");
    reach("the ACL applies", SOON, || {
        let described = chiplog(&["log-dirs", "--describe", "--bootstrap-server", &servers]);
        (described.exit != 0).then_some(())
    });
    let text = bench(&format!("run {SHORT} --bootstrap-server {servers}")).succeeded();
    let warning = "The bytes on disk are not known: the user needs Describe on the cluster.";
    assert!(
        text.contains(warning) && text.contains("sent on the wire"),
        "{text}"
    );
}

mod long {
    use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};

    use super::*;
    use crate::monitoring::with_jmx_exporter;

    #[test]
    fn jmx_exporter_gives_the_cpu_time_of_kafka() {
        let port = free_port();
        let node = Node::start_with(with_jmx_exporter(setup().of(Target::Kafka), port));
        assert_cpu_time_is_the_nodes(&node, &format!("--broker-metrics 127.0.0.1:{port}"));
    }

    #[test]
    fn each_replica_counts_on_disk() {
        let kinds = [BrokerKind::Chiplog, BrokerKind::Kafka, BrokerKind::Chiplog];
        let cluster = Cluster::start(ClusterOptions::replicated(kinds));
        let run = measurements(&format!(
            "run {SHORT} --set topics.replication_factor=3 --bootstrap-server {}",
            cluster[1].bootstrap()
        ));
        let batch_bytes = run["transferred"]["batch_bytes"].as_u64().unwrap();
        assert_eq!(run["disk"]["bytes"], 3 * batch_bytes);
    }
}
