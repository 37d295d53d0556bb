//! What operators do to a cluster of three, intended or not. After each act it has a controller, all replicas
//! are in sync again, no record is lost, and topics can be created. `CHIPLOG_TEST_TARGET=kafka` does the same
//! to Kafka.

use std::fs;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService};
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach, reach_in_steps, reach_sparingly};
use rustix::process::Signal;
use serde_json::Value;

type Act = (&'static str, fn(&mut Cluster));

const ACTS: [Act; 7] = [
    ("the-controllers-znode-is-deleted", |cluster| {
        let epoch = |cluster: &Cluster| cluster.zookeeper.znodes().remove("/controller_epoch");
        let before = epoch(cluster);
        cluster.zookeeper.delete("/controller");
        reach("there is an election", SOON, || {
            (epoch(cluster) != before).then_some(())
        });
    }),
    ("the-controllers-machine-is-suspended", |cluster| {
        let id = elected_controller(cluster);
        let registration = format!("/brokers/ids/{id}");
        cluster.pause(id, || cluster.zookeeper.wait_until_deleted(&registration));
    }),
    ("the-controllers-disk-is-replaced", |cluster| {
        let id = elected_controller(cluster);
        let broker = &mut cluster[id];
        broker.stop();
        fs::remove_dir_all(broker.log_directory()).expect("the broker has stopped");
        broker.start_again();
    }),
    ("all-brokers-are-stopped-at-once", |cluster| {
        cluster.stop_all_by(Signal::TERM);
        cluster.brokers_mut().rev().for_each(Node::start_again);
    }),
    ("the-broker-that-stopped-first-starts-first", |cluster| {
        for broker in cluster.brokers_mut() {
            broker.stop();
        }
        cluster.brokers_mut().for_each(Node::start_again);
    }),
    ("a-topic-is-deleted-while-a-broker-is-down", |cluster| {
        create(cluster, "gone");
        cluster[2].stop();
        cluster.run(0, "topics --delete --topic gone").succeeded();
        assert!(
            cluster
                .zookeeper
                .znodes()
                .contains_key("/brokers/topics/gone")
        );
        cluster[2].start_again();
        reach_sparingly("the deletion ends", SOON, || {
            let znodes = cluster.zookeeper.znodes();
            (!znodes.keys().any(|path| path.contains("/gone"))).then_some(())
        });
        assert!(!cluster[2].log_directory().join("gone-0").exists());
        create(cluster, "gone");
    }),
    ("zookeeper-is-restarted", |cluster| {
        cluster.zookeeper.kill();
        cluster.zookeeper.start_again();
    }),
];

#[test]
fn a_cluster_recovers_from_what_operators_do() {
    let mut cluster = Cluster::start(ClusterOptions {
        brokers: BrokerKind::selected().with_ids(0..3),
        settings: &[super::SESSION_TIMEOUT, ("min.insync.replicas", "2")],
        metadata: MetadataService::own_zookeeper(),
        ..ClusterOptions::default()
    });
    elected_controller(&cluster);
    create(&cluster, "t");
    let mut written = String::new();
    for (done, (name, act)) in ACTS.into_iter().enumerate() {
        println!("{name}");
        cluster
            .run_with_input(0, "console-producer --topic t", name)
            .succeeded();
        written += &format!("{name}\n");
        act(&mut cluster);
        elected_controller(&cluster);
        create(&cluster, name);
        let read = "console-consumer --topic=t --partition=0 --offset=earliest --timeout-ms=60000";
        let read = cluster.run(0, &format!("{read} --max-messages={}", done + 1));
        assert_eq!(read.succeeded(), written, "{name}");
    }
}

/// Waits until `chiplog cluster` says of all brokers that they know each other and the controller that ZooKeeper has,
/// and that all replicas are in sync.
fn elected_controller(cluster: &Cluster) -> i32 {
    reach_in_steps(SOON / 600, "the cluster is complete", SOON, || {
        let znodes = cluster.zookeeper.znodes();
        let elected: Value = serde_json::from_str(znodes.get("/controller")?).ok()?;
        for id in 0..3 {
            znodes.get(&format!("/brokers/ids/{id}"))?;
            let run = cluster.run(id, "cluster --output json");
            let seen: Value = serde_json::from_str(&run.output).ok()?;
            let counts = ["brokers", "underReplicated", "offline"]
                .map(|key| seen[key].as_array().map(Vec::len));
            if counts != [Some(3), Some(0), Some(0)] || seen["controller"] != elected["brokerid"] {
                return None;
            }
        }
        elected["brokerid"].as_i64()?.try_into().ok()
    })
}

fn create(cluster: &Cluster, topic: &str) {
    let create = format!("topics --create --topic {topic} --replication-factor 3");
    cluster.run(0, &create).succeeded();
    elected_controller(cluster);
}
