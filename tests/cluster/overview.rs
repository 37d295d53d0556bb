//! `chiplog cluster`. Shows: Kafka and chiplog report the same brokers, leaders and lags, and which replicas are
//! missing. With ZooKeeper there is an id, and no broker can be unregistered.

use chiplog_tests::command_line::{assert_same, chiplog};
use chiplog_tests::java::Tool;
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach};
use serde_json::{Value, json};

use super::replication::produce;
use super::{CHIPLOG, KAFKA, ask};

#[test]
fn the_cluster_command_finds_late_followers() {
    let mut cluster = super::start();
    let create = [
        "--create",
        "--topic",
        "t",
        "--replica-assignment",
        "1:2,2:1",
    ];
    ask(Tool::Topics, &cluster[KAFKA], &create);
    produce(&cluster[KAFKA], "t", "none");
    cluster.wait_for_isr(&[KAFKA, CHIPLOG], "t", 1, &[1, 2]);
    let state = |broker: &Node| -> Value {
        let bootstrap = broker.bootstrap();
        let words = [
            "cluster",
            "--bootstrap-server",
            &bootstrap,
            "--output",
            "json",
        ];
        serde_json::from_str(&chiplog(&words).succeeded()).expect("it is JSON")
    };
    reach("no follower is behind", SOON, || {
        let [of_kafka, of_chiplog] = [&cluster[KAFKA], &cluster[CHIPLOG]].map(state);
        (of_kafka == of_chiplog
            && of_kafka["brokers"][0]["lag"] == 0
            && of_kafka["brokers"][1]["lag"] == 0)
            .then_some(())
    });
    let balanced = state(&cluster[CHIPLOG]);
    assert_eq!(balanced["controller"], 1);
    assert_eq!(balanced["followers"].as_array().map(Vec::len), Some(2));
    assert_eq!(balanced["underReplicated"], json!([]));
    let bootstrap = cluster[CHIPLOG].bootstrap();
    for (words, expected) in [
        (&["cluster-id"][..], "Cluster ID: "),
        (&["unregister", "--id", "2"], "does not support"),
    ] {
        let words = [words, &["--bootstrap-server", &bootstrap]].concat();
        let printed = assert_same(Tool::Cluster, "cluster", &words).succeeded();
        assert!(printed.contains(expected), "{printed}");
    }
    cluster[CHIPLOG].stop();
    cluster.wait_for_isr(&[KAFKA], "t", 1, &[1]);
    // It leaves the ISR first.
    cluster.wait_until_gone(CHIPLOG);
    let without = state(&cluster[KAFKA]);
    assert_eq!(without["brokers"][0]["leads"], 2);
    assert_eq!(without["brokers"][1]["address"], Value::Null);
    assert_eq!(without["underReplicated"].as_array().map(Vec::len), Some(2));
}
