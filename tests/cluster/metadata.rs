//! What a member knows of its cluster. Shows: it describes topics, settings, quotas and the cluster as a
//! Kafka broker does, whichever of the two has changed them.

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions};
use chiplog_tests::java::Tool;
use chiplog_tests::state::{SOON, reach};

use super::{CHIPLOG, KAFKA, ask, member, pair, reach_same};

#[test]
fn settings_are_the_same_on_all_brokers() {
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: vec![(KAFKA, BrokerKind::Kafka)],
        ..pair(BrokerKind::Kafka)
    });
    let create = ["--create", "--topic", "t", "--partitions", "2"];
    ask(Tool::Topics, &cluster[KAFKA], &create);
    cluster.add(vec![(CHIPLOG, member(&cluster))]);
    let topic = ["--entity-type", "topics", "--entity-name", "t"];
    let user = ["--entity-type", "users", "--entity-name", "ann"];
    let client = [&user[..], &["--entity-type", "clients", "--entity-default"]].concat();
    let brokers = ["--entity-type", "brokers", "--entity-default"];
    for (n, broker) in [&cluster[KAFKA], &cluster[CHIPLOG]].into_iter().enumerate() {
        let number = (n + 5).to_string();
        for (entity, key) in [
            (&topic[..], "retention.ms"),
            (&user, "producer_byte_rate"),
            (&client, "request_percentage"),
            (&brokers, "log.cleaner.backoff.ms"),
        ] {
            let setting = format!("{key}={number}");
            let alter = [&["--alter", "--add-config", &*setting], entity].concat();
            ask(Tool::Configs, broker, &alter);
            let describe = [&["--describe"], entity].concat();
            reach_same(&cluster, Tool::Configs, &describe, &[&*setting]);
        }
    }
}

/// Every check compares these commands in `tools`.
mod long {
    use super::*;

    #[test]
    fn topics_are_the_same_on_all_brokers() {
        let cluster = crate::start();
        let create = ["--create", "--topic", "t", "--config", "retention.ms=5000"];
        let spread = ["--replica-assignment", "1,2,2,1"];
        // Through chiplog, whose responses lead the tool to the controller.
        let create = [&create[..], &spread].concat();
        ask(Tool::Topics, &cluster[CHIPLOG], &create);
        let grow = ["--alter", "--topic", "t", "--partitions", "6"];
        ask(Tool::Topics, &cluster[CHIPLOG], &grow);
        let expected = ["PartitionCount: 6", "retention.ms=5000", "Leader: 2"];
        reach_same(&cluster, Tool::Topics, &["--describe"], &expected);
        ask(
            Tool::Topics,
            &cluster[CHIPLOG],
            &["--delete", "--topic", "t"],
        );
        reach("the topic is deleted on all brokers", SOON, || {
            let topics = [&cluster[KAFKA], &cluster[CHIPLOG]]
                .map(|node| ask(Tool::Topics, node, &["--list"]));
            topics
                .iter()
                .all(|topics| topics.trim().is_empty())
                .then_some(())
        });
    }
}
