//! The console with many partitions and groups, and on a cluster under traffic and with faults.

use std::fs;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::node::{Node, Setup};
use chiplog_tests::paths::{target_directory, tests_directory};
use chiplog_tests::raw::{batch, produce_to};

use super::shop_traffic::with_shop_traffic;
use super::{commit, run_script, run_tool};
use crate::http::with_http_port;

/// With `--nocapture` this prints the time of each page.
#[test]
fn pages_appear_with_10_000_partitions_and_1_000_groups() {
    let node = Node::start_with(with_http_port(Setup::new()));
    let mut client = node.connect();
    node.create_topic("wide", 1000);
    for number in 0..900 {
        let topic = format!("topic-{number:03}");
        node.create_topic(&topic, 10);
        let produced = produce_to(&mut client, &topic, &batch(&[b"first", b"second"]));
        assert_eq!(produced.expect("the node responds"), (0, 0));
    }
    let produced = produce_to(&mut client, "wide", &batch(&[b"first"]));
    assert_eq!(produced.expect("the node responds"), (0, 0));
    commit(&mut client, "wide", "wide", &[0; 1000]);
    for number in 0..999 {
        let topic = format!("topic-{:03}", number % 900);
        commit(&mut client, &format!("group-{number:03}"), &topic, &[0; 10]);
    }
    run_script(&node, "large.js", &[]);
}

/// With `CHIPLOG_WRITE_DOCS=1` the traffic runs for four minutes, and `docs/console.png` is replaced.
#[test]
fn a_cluster_shows_its_traffic_its_moves_and_a_lost_broker() {
    let mut cluster = Cluster::start(ClusterOptions {
        adapt: &|id, setup| with_http_port(setup).set("broker.rack", &format!("zone-{id}")),
        ..ClusterOptions::replicated([BrokerKind::Chiplog; 3])
    });
    let writes_docs = std::env::var_os("CHIPLOG_WRITE_DOCS").is_some();
    let seconds = if writes_docs { "240" } else { "15" };
    with_shop_traffic(&cluster, || {
        run_script(&cluster[1], "cluster.js", &["traffic", seconds]);
    });
    if writes_docs {
        let taken = target_directory().join("console/screenshots/overview-dark.png");
        let bytes = fs::copy(taken, tests_directory().join("../docs/console.png"));
        assert!(bytes.expect("the script took the screenshot") < 200_000);
    }

    start_slow_move(&cluster);
    run_script(&cluster[1], "cluster.js", &["move"]);

    cluster[3].stop();
    cluster.wait_until_gone(3);
    run_script(&cluster[1], "cluster.js", &["fault"]);
}

/// Moves 30 MB from broker 1 to broker 2, which takes five minutes.
fn start_slow_move(cluster: &Cluster) {
    cluster.create_topic_on("archive", &[1], 1);
    let value = vec![b'x'; 100_000];
    for _ in 0..300 {
        cluster.produce(1, "archive", &[&value]);
    }
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    let plan = r#"{"version":1,"partitions":[{"topic":"archive","partition":0,"replicas":[2]}]}"#;
    fs::write(&file, plan).expect("writable");
    let execute = "reassign-partitions --execute --throttle 100000 --reassignment-json-file";
    run_tool(&cluster[1], execute, &[&file.path().to_string_lossy()]);
}
