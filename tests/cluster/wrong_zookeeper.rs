//! Shows: three brokers lose nothing if ZooKeeper returns empty, as another cluster's or from a backup, and the
//! steps of docs/recover.md recover one that is lost or restored.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use chiplog_tests::cluster::{BrokerKind, Cluster, ClusterOptions, MetadataService};
use chiplog_tests::command_line::chiplog;
use chiplog_tests::java::ToolOutput;
use chiplog_tests::node::Node;
use chiplog_tests::raw::{Body, INIT_PRODUCER_ID};
use chiplog_tests::state::{SOON, reach_in_steps};
use chiplog_tests::zookeeper::ZooKeeperBackup;
use rustix::process::Signal;

/// A topic whose settings are lost would lose its records at once.
const SETTINGS: &[(&str, &str)] = &[
    super::SESSION_TIMEOUT,
    ("min.insync.replicas", "2"),
    ("offsets.topic.num.partitions", "2"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("log.retention.ms", "1"),
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "50"),
];

/// Brokers 0 to 2, with the lines that were written to each topic.
struct FilledCluster {
    cluster: Cluster,
    written: BTreeMap<&'static str, String>,
}

#[test]
fn an_empty_zookeeper_and_another_clusters_are_not_used() {
    let mut filled = FilledCluster::start();
    filled.commit_offset();
    filled.cluster[2].stop();
    let own = filled.cluster.zookeeper.restore(&ZooKeeperBackup::empty());
    let rejected = filled.cluster[2].try_start_again().unwrap_err().output;
    assert_eq!(filled.znodes(), BTreeMap::new(), "{rejected}");
    assert!(
        rejected.contains("a ZooKeeper without a cluster"),
        "{rejected}"
    );
    filled.reach_lines(0..2, "ZooKeeper has no cluster id");
    assert_eq!(filled.znodes(), BTreeMap::new());
    filled.write("t", "while it is empty");

    let mut other = Node::start_with(filled.cluster.setup(7, BrokerKind::Chiplog));
    other.create_topic_with("t", 1, &[("retention.ms", "1")]);
    filled.reach_lines(0..2, "but this broker belongs to cluster");
    assert_eq!(other.describe().expect("it runs").brokers, [7]);
    filled.write("t", "while it is another cluster's");
    other.kill();

    filled.cluster.zookeeper.restore(&own);
    filled.reach_lines(0..2, "the right ZooKeeper is back");
    filled.cluster[2].start_again();
    filled.create("later", "2:1:0");

    let id = filled.znodes().remove("/cluster/id").expect("it is back");
    filled
        .cluster
        .zookeeper
        .write("/cluster/id", r#"{"version":"1","id":"edited"}"#);
    filled.reach_lines(0..3, "ZooKeeper has cluster edited");
    filled.cluster.zookeeper.write("/cluster/id", &id);
    filled.reach_lines(2..3, "the right ZooKeeper is back");
    filled.create("last", "2:1:0");
    filled.assert_complete();
    filled.assert_offset();
}

#[test]
fn a_restored_zookeeper_is_not_used_until_it_is_recovered() {
    let mut filled = FilledCluster::start();
    let backup = filled.cluster.zookeeper.back_up();
    filled.create("newer", "1:2");
    filled.commit_offset();
    // From here on only brokers 1 and 2 have all records, and the backup has broker 0 as their leader.
    filled.cluster[0].stop();
    filled.write("t", "without the former leader");
    let producer_ids = [1, 2].map(|id| producer_id(&filled.cluster[id]));

    let own = filled.cluster.zookeeper.restore(&backup);
    let before = filled.znodes();
    let rejected = filled.cluster[0].try_start_again();
    let rejected = rejected.expect_err("it would cut the others' logs").output;
    assert!(rejected.contains("went back in time"), "{rejected}");
    filled.reach_lines(1..3, "went back in time");
    filled.write("t", "while it is older");
    filled.write("newer", "while it is older");
    assert_eq!(filled.znodes(), before);
    filled.cluster.zookeeper.restore(&own);
    filled.reach_lines(1..3, "the right ZooKeeper is back");
    filled.create("newest", "2:1");

    filled.cluster.zookeeper.restore(&backup);
    let beside_a_broker = filled.recover(1);
    assert!(beside_a_broker.errors.contains("in use by the process"));
    filled.cluster.stop_all_by(Signal::TERM);
    filled.recover_all();
    filled.assert_complete();
    filled.assert_offset();
    for broker in filled.cluster.brokers() {
        assert!(Some(&producer_id(broker)) > producer_ids.iter().max());
    }
}

#[test]
fn a_lost_zookeeper_is_recovered_from_the_logs() {
    let mut filled = FilledCluster::start();
    filled.commit_offset();
    filled.cluster[0].stop();
    filled.write("t", "without the preferred leader");
    let ids = filled.topic_ids();
    filled.cluster.brokers_mut().skip(1).for_each(Node::kill);
    filled.cluster.zookeeper.restore(&ZooKeeperBackup::empty());
    let last = filled.recover_all();
    assert!(last.contains("t was not in ZooKeeper"), "{last}");
    filled.assert_complete();
    filled.assert_offset();
    assert_eq!(filled.topic_ids(), ids);
}

/// The recipe that is known for Kafka. The first replica of the new topic has a shorter log than the others.
#[test]
fn new_topics_continue_logs_without_ids() {
    let mut filled = FilledCluster::start();
    filled.cluster[0].stop();
    filled.write("t", "without the preferred leader");
    filled.cluster.stop_all_by(Signal::TERM);
    filled.cluster.zookeeper.restore(&ZooKeeperBackup::empty());
    for broker in filled.cluster.brokers_mut() {
        for file in ["meta.properties", "t-0/partition.metadata"] {
            fs::remove_file(broker.log_directory().join(file)).expect("the broker has stopped");
        }
        broker.start_again();
    }
    // The logs wait for their topic, whatever the default retention is.
    filled.cluster[1].stop();
    filled.cluster[1].start_again();
    filled.create("t", "0:1:2");
    filled.assert_complete();
}

impl FilledCluster {
    fn start() -> FilledCluster {
        let options = ClusterOptions {
            brokers: BrokerKind::Chiplog.with_ids(0..3),
            settings: SETTINGS,
            metadata: MetadataService::own_zookeeper(),
            ..ClusterOptions::default()
        };
        let mut filled = FilledCluster {
            cluster: Cluster::start(options),
            written: BTreeMap::new(),
        };
        filled.create("t", "0:1:2");
        filled
    }

    /// Creates a topic of one partition that keeps its records, and writes the first one.
    fn create(&mut self, topic: &'static str, replicas: &str) {
        let arguments = ["--topic", topic, "--replica-assignment", replicas];
        let forever = ["--config", "retention.ms=-1"];
        self.run(&[&["topics", "--create"], &arguments[..], &forever].concat());
        self.write(topic, "first");
    }

    fn write(&mut self, topic: &'static str, line: &str) {
        let producer = format!(
            "console-producer --request-required-acks=-1 --topic {topic} --producer-property enable.idempotence=false"
        );
        self.cluster.run_with_input(1, &producer, line).succeeded();
        *self.written.entry(topic).or_default() += &format!("{line}\n");
    }

    fn commit_offset(&self) {
        let consumer = ["console-consumer", "--topic=t", "--group=g"];
        self.run(&[&consumer[..], &["--from-beginning", "--max-messages=1"]].concat());
        self.assert_offset();
    }

    fn assert_offset(&self) {
        let described = self.run(&["consumer-groups", "--describe", "--group=g"]);
        let mut rows = described
            .lines()
            .map(|line| line.split_whitespace().take(4));
        assert!(rows.any(|row| row.eq(["g", "t", "0", "1"])), "{described}");
    }

    /// All topics accept records, and have all that were written. No log was set aside.
    fn assert_complete(&mut self) {
        for topic in self.written.keys().copied().collect::<Vec<_>>() {
            self.write(topic, "last");
        }
        self.reach_in_sync();
        for (topic, written) in &self.written {
            let end = self.run(&["get-offsets", "--topic", topic]);
            let count = written.lines().count();
            assert_eq!(end.trim(), format!("{topic}:0:{count}"));
            let from = ["--partition=0", "--offset=earliest", "--timeout-ms=60000"];
            let count = format!("--max-messages={count}");
            let consumer = ["console-consumer", "--topic", topic, &count];
            assert_eq!(self.run(&[&consumer[..], &from].concat()), *written);
        }
        for broker in self.cluster.brokers() {
            let entries = fs::read_dir(broker.log_directory()).expect("it exists");
            let names = entries.map(|entry| entry.expect("it is readable").file_name());
            let strays: Vec<_> = names
                .filter(|it| it.to_string_lossy().ends_with("-stray"))
                .collect();
            assert!(strays.is_empty(), "{strays:?}");
        }
    }

    fn reach_in_sync(&self) {
        self.cluster
            .wait_until_all_say("all replicas are in sync", |described| {
                let mut partitions = described.partitions.iter();
                described.brokers.len() == 3
                    && partitions.all(|it| it.leader >= 0 && it.in_sync.len() == it.replicas.len())
            });
    }

    fn reach_lines(&self, brokers: std::ops::Range<i32>, line: &str) {
        for id in brokers {
            reach_in_steps(SOON / 1000, line, SOON, || {
                self.cluster[id].output().contains(line).then_some(())
            });
        }
    }

    /// Recovers ZooKeeper and starts all brokers. Returns the output for the last one.
    fn recover_all(&mut self) -> String {
        for id in 0..3 {
            self.cluster
                .zookeeper
                .wait_until_deleted(&format!("/brokers/ids/{id}"));
        }
        assert!(self.recover(0).succeeded().contains("command for: 1, 2"));
        let early = self.cluster[0].try_start_again().unwrap_err().output;
        assert!(early.contains("ZooKeeper is being recovered"), "{early}");
        let outputs = [2, 2, 1].map(|id| self.recover(id).succeeded());
        assert!(outputs[2].contains("ZooKeeper is recovered"), "{outputs:?}");
        self.cluster.brokers_mut().for_each(Node::start_again);
        outputs[2].clone()
    }

    fn recover(&self, broker: i32) -> ToolOutput {
        let options = self.cluster[broker].options();
        let mut arguments = vec!["recover-zookeeper", "--brokers", "0, 1,2"];
        arguments.extend(options.iter().map(String::as_str));
        chiplog(&arguments)
    }

    /// The persistent znodes of the cluster.
    fn znodes(&self) -> BTreeMap<String, String> {
        let mut znodes = self.cluster.zookeeper.znodes();
        znodes.retain(|path, _| {
            !path.starts_with("/zookeeper")
                && !path.starts_with("/brokers/ids/")
                && path != "/controller"
        });
        znodes
    }

    fn topic_ids(&self) -> BTreeSet<String> {
        let described = self.run(&["topics", "--describe"]);
        let ids = described.split("TopicId: ").skip(1);
        ids.filter_map(|rest| Some(rest.split_whitespace().next()?.to_owned()))
            .collect()
    }

    fn run(&self, arguments: &[&str]) -> String {
        self.cluster.run(1, &arguments.join(" ")).succeeded()
    }
}

fn producer_id(broker: &Node) -> i64 {
    let without_transactions = Body::new().i16(-1).i32(0);
    let mut response = broker
        .connect()
        .ask(INIT_PRODUCER_ID, 0, &without_transactions);
    response.i32(); // throttle time
    assert_eq!(response.i16(), 0);
    response.i64()
}
