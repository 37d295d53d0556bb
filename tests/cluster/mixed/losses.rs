//! The schedules of KIP-903 and KIP-966. Shows: three chiplog brokers lose no acknowledged record in them; with
//! `CHIPLOG_TEST_TARGET=kafka`, that three Kafka brokers do.
//!
//! With `CHIPLOG_KAFKA_BROKERS=2,3` these brokers are Kafka, and only what docs/modes.md promises
//! is asserted. Broker 1 is the controller.

use std::fs::{self, OpenOptions};

use chiplog_tests::cluster::{BrokerKind, Cluster};
use chiplog_tests::raw::{PRODUCE, batch, end_offset, produce};

use super::operations::command::run_tool;
use super::records::{count_missing, write};

/// The number of acknowledged records in each topic.
const RECORDS: usize = 100;
/// The beginning of an AlterPartition request of version 3.
const ALTER_PARTITION: &[u8] = &[0, 56, 0, 3];

/// The leader's request to add a follower to the in-sync replicas is delayed until the follower has lost its disk.
/// Then the leader fails.
#[test]
fn kip_903_a_follower_with_an_empty_disk_does_not_lead() {
    let mut cluster = start();
    // In the second topic the follower leaves with all committed records, so it may be elected while it has them.
    for (topic, in_sync_min) in [("one-in-sync", 1), ("two-in-sync", 2)] {
        lose_disk(&mut cluster, topic, in_sync_min);
        // The next request that is held back must be about the next topic.
        run_tool(
            &format!("chiplog topics --delete --topic {topic}"),
            &cluster[1],
        )
        .succeeded();
    }
}

fn lose_disk(cluster: &mut Cluster, topic: &str, in_sync_min: usize) {
    let (controller, leader, follower) = (1, 2, 3);
    cluster.create_topic_on(topic, &[leader, follower], in_sync_min);
    write(&cluster[leader], topic, 0..RECORDS);
    cluster[follower].stop();
    cluster.wait_until_gone(follower);

    let [to_controller, to_leader] =
        [controller, leader].map(|id| cluster.links(id).from_brokers.clone());
    let process = cluster[leader].process_id();
    to_controller.cut_at(process, ALTER_PARTITION, || {
        cluster[follower].start_again();
    });

    to_leader.cut_all_except(cluster[controller].process_id());
    let node = &mut cluster[follower];
    node.kill();
    fs::remove_dir_all(node.log_directory()).expect("the directory can be removed");
    fs::create_dir(node.log_directory()).expect("the directory can be created");
    node.start_again();
    to_controller.repair();
    to_controller.wait_for_response();

    cluster[leader].kill();
    cluster.wait_until_gone(leader);
    to_leader.repair();
    cluster[leader].start_again();
    judge(cluster, leader, &[topic], &[controller]);
}

/// The followers are cut off. Then the last in-sync replica loses what was not flushed, and returns.
#[test]
fn kip_966_the_last_replica_does_not_lead_after_a_power_loss() {
    let mut cluster = start();
    lose_power(&mut cluster, "broker", [2, 3, 1]);
    // The next controller has to learn from ZooKeeper which replicas have all records.
    lose_power(&mut cluster, "controller", [1, 2, 3]);
}

fn lose_power(cluster: &mut Cluster, name: &str, replicas: [i32; 3]) {
    let [leader, first, second] = replicas;
    // Where followers leave in turn, the first one misses records, and is preferred to the second.
    let topics = [&*format!("{name}-in-turn"), &*format!("{name}-at-once")];
    let (node, link) = (&cluster[leader], cluster.links(leader).from_brokers.clone());
    for (topic, records) in topics.into_iter().zip([RECORDS / 2, RECORDS]) {
        cluster.create_topic_on(topic, &replicas, 2);
        write(node, topic, 0..records);
    }
    link.cut(cluster[first].process_id());
    write(node, topics[0], RECORDS / 2..RECORDS);
    link.cut(cluster[second].process_id());

    let mut client = node.connect();
    let committed = topics.map(|topic| end_offset(&mut client, topic));
    for topic in topics {
        // Followers stay in sync as long as they lack nothing.
        client.ask(PRODUCE, 3, &produce(topic, 1, &batch(&[b"not committed"])));
    }
    cluster.wait_until_others_say(leader, "only the leader is in sync", |described| {
        topics.iter().all(|topic| {
            described
                .first_of(topic)
                .is_some_and(|it| it.in_sync == [leader])
        })
    });
    let high_watermarks = topics.map(|topic| end_offset(&mut client, topic));
    assert_eq!(high_watermarks, committed, "one replica commits nothing");

    cluster[leader].kill();
    for topic in topics {
        let log = cluster.log(leader, &format!("{topic}-0"));
        let segment = OpenOptions::new()
            .write(true)
            .open(log.join("00000000000000000000.log"));
        segment
            .and_then(|it| it.set_len(0))
            .expect("the segment is writable");
    }
    link.repair();
    cluster[leader].start_again();
    // Any broker may succeed a controller that is killed.
    let protecting: &[i32] = if leader == 1 { &replicas } else { &[1, leader] };
    judge(cluster, leader, &topics, protecting);
}

fn kinds() -> [BrokerKind; 3] {
    let of_kafka = std::env::var("CHIPLOG_KAFKA_BROKERS").unwrap_or_default();
    ['1', '2', '3'].map(|id| match of_kafka.contains(id) {
        true => BrokerKind::Kafka,
        false => BrokerKind::selected(),
    })
}

fn start() -> Cluster {
    crate::start_with_proxies(kinds(), |_, setup| {
        setup
            // The leader waits for the request that is held back.
            .set("controller.socket.timeout.ms", "300000")
            .set("request.timeout.ms", "300000")
    })
}

/// Counts the lost records once all replicas are in sync with the preferred `leader`. There must be none if the
/// `protecting` brokers are chiplog.
fn judge(cluster: &Cluster, leader: i32, topics: &[&str], protecting: &[i32]) {
    cluster.wait_until_settled();
    let mut lost = 0;
    for topic in topics {
        let missing = count_missing(&cluster[leader], topic, RECORDS);
        println!(
            "{:?}, {topic}: {missing} of {RECORDS} acknowledged records are lost",
            kinds()
        );
        lost += missing;
    }
    if protecting
        .iter()
        .all(|id| kinds()[*id as usize - 1] == BrokerKind::Chiplog)
    {
        assert_eq!(lost, 0, "acknowledged records are lost");
    } else if kinds() == [BrokerKind::Kafka; 3] {
        assert_eq!(
            lost,
            topics.len() * RECORDS,
            "Kafka loses all records in this schedule"
        );
    }
}
