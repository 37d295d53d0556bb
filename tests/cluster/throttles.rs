//! Throttled reassignments between the controller and chiplog. Shows: a replica is copied no faster than
//! `leader.replication.throttled.rate` and `follower.replication.throttled.rate` of chiplog allow; replicas that
//! are in sync are never held back.

use std::time::{Duration, Instant};

use chiplog_tests::cluster::Cluster;
use chiplog_tests::java::Tool;

use super::replication::produce;
use super::tools::reassignment;
use super::{CHIPLOG, CONTROLLER, ask, kafka_in_full_check, pair};

/// The size of a topic: 3,000 records of 1,000 bytes.
const BYTES: u64 = 3_000_000;
/// What is copied before the rate is exceeded: one request takes up to `replica.fetch.max.bytes`.
const AHEAD: u64 = 1 << 20;

/// Limits what chiplog copies of throttled partitions, in bytes a second.
fn set_rate(cluster: &Cluster, rate: u64) {
    let rates = format!(
        "leader.replication.throttled.rate={rate},follower.replication.throttled.rate={rate}"
    );
    let of_chiplog = ["--entity-type", "brokers", "--entity-name", "2"];
    let alter = [&["--alter", "--add-config", &*rates], &of_chiplog[..]].concat();
    ask(Tool::Configs, &cluster[CHIPLOG], &alter);
}

#[test]
fn only_replicas_that_are_not_in_sync_keep_to_the_rate() {
    let cluster = Cluster::start(pair(kafka_in_full_check()));
    let rate = 400_000;
    set_rate(&cluster, rate);
    let topics = [
        ("led", 2, "[2,1]", "leader"),
        ("followed", 1, "[1,2]", "follower"),
    ];
    for (topic, leader, _, role) in topics {
        let leader = leader.to_string();
        let throttled = format!("{role}.replication.throttled.replicas=*");
        let create = ["--create", "--topic", topic, "--replica-assignment"];
        let create = [&create[..], &[&leader, "--config", &throttled]].concat();
        ask(Tool::Topics, &cluster[CONTROLLER], &create);
        produce(&cluster[CONTROLLER], topic, "none");
    }
    let begin = Instant::now();
    for (topic, _, replicas, _) in topics {
        let file = reassignment(topic, replicas);
        let file = file.path().display().to_string();
        let execute = ["--execute", "--additional", "--reassignment-json-file"];
        let execute = [&execute[..], &[&file]].concat();
        ask(Tool::ReassignPartitions, &cluster[CHIPLOG], &execute);
    }
    for (topic, leader, ..) in topics {
        cluster.wait_for_isr(&[CONTROLLER, CHIPLOG], topic, leader, &[1, 2]);
        let least = Duration::from_secs((BYTES - AHEAD) / rate);
        let taken = begin.elapsed();
        assert!(taken >= least, "{topic} took {taken:?}");
    }
    // At this rate, a replica that is held back would not be in sync again for an hour.
    set_rate(&cluster, 1000);
    for (topic, leader, ..) in topics {
        produce(&cluster[CONTROLLER], topic, "none");
        cluster.wait_for_isr(&[CONTROLLER, CHIPLOG], topic, leader, &[1, 2]);
    }
}
