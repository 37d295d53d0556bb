//! A key is deleted and its tombstone expires while broker 3 has a log from before. The key must not return.

use chiplog_tests::batch::{Batch, Record};
use chiplog_tests::raw::produce_to;

use super::*;

const DELETED: &[u8] = b"the deleted key";

#[test]
fn a_replica_that_moves_back_does_not_use_its_stale_log() {
    let mut cluster = start();
    // One replica moves back while its broker is still down.
    let topics = ["back-while-down", "back-later"];
    topics.iter().for_each(|it| create_with_key(&cluster, it));
    cluster[3].stop();
    cluster.wait_until_gone(3);
    reassign(&cluster, &topics, "1,2");
    cluster.wait_until_others_say(3, "the replicas have moved", |described| {
        described.partitions.iter().all(|it| it.replicas == [1, 2])
    });
    // The next controller does not know that broker 3 has logs to delete.
    cluster[1].stop();
    cluster[1].start_again();
    topics.iter().for_each(|it| delete_key(&cluster, it));
    reassign(&cluster, &topics[..1], "1,2,3");
    cluster[3].start_again();
    reassign(&cluster, &topics[1..], "1,2,3");
    cluster.wait_until_all_say("the replicas are back", |described| {
        described.partitions.iter().all(|it| it.in_sync.len() == 3)
    });
    let returned = topics.map(|topic| has_key(&cluster, 3, topic));
    assert_eq!(returned, [false, false], "the key is back in {topics:?}");
}

#[test]
fn a_backup_of_a_follower_does_not_bring_a_deleted_key_back() {
    let mut cluster = start();
    create_with_key(&cluster, "compacted");
    let mut trial = Trial::begin(&mut cluster, "other");
    trial.back_up(3);
    delete_key(trial.cluster, "compacted");
    trial.stop(&[3]);
    trial.restore(3, &DIRECTORIES);
    trial.start(&[3]);
    cluster.leader_in_sync("compacted");
    assert!(!has_key(&cluster, 3, "compacted"), "the key is back");
}

fn create_with_key(cluster: &Cluster, topic: &str) {
    let command = format!(
        "chiplog topics --create --topic {topic} --replica-assignment 1:2:3 --config cleanup.policy=compact \
         --config delete.retention.ms=0 --config min.compaction.lag.ms=0 --config min.cleanable.dirty.ratio=0"
    );
    run_tool(&command, &cluster[1]).succeeded();
    cluster.leader_in_sync(topic);
    put(cluster, topic, DELETED, Some(b"value"));
    assert!(has_key(cluster, 3, topic));
}

/// Requests it in ZooKeeper, since Kafka's tool refuses brokers that are down.
fn reassign(cluster: &Cluster, topics: &[&str], replicas: &str) {
    const ZNODE: &str = "/admin/reassign_partitions";
    let zookeeper = &cluster.zookeeper;
    reach_in_steps(POLL, "earlier reassignments have ended", SOON, || {
        (!zookeeper.znodes().contains_key(ZNODE)).then_some(())
    });
    let entry = |topic| format!(r#"{{"topic":"{topic}","partition":0,"replicas":[{replicas}]}}"#);
    let entries = topics.iter().map(entry).collect::<Vec<_>>().join(",");
    zookeeper.write(
        ZNODE,
        &format!(r#"{{"version":1,"partitions":[{entries}]}}"#),
    );
}

/// Writes a tombstone, and other records until the brokers 1 and 2 have removed it.
fn delete_key(cluster: &Cluster, topic: &str) {
    put(cluster, topic, DELETED, None);
    let mut polls = 0_u32;
    reach_in_steps(POLL, "the tombstone expires", 2 * SOON, || {
        polls += 1;
        // Each record begins a segment. They get rarer, so that a cleaner with little CPU time catches up.
        if polls.isqrt().pow(2) == polls {
            put(cluster, topic, b"filler", Some(&[0; 600]));
        }
        (!has_key(cluster, 1, topic) && !has_key(cluster, 2, topic)).then_some(())
    });
}

fn put(cluster: &Cluster, topic: &str, key: &[u8], value: Option<&[u8]>) {
    let record = Record {
        key: Some(key),
        value,
        ..Record::now(b"")
    };
    let records = Batch::PLAIN.of(&[record]);
    reach_in_steps(POLL, &format!("{topic} takes a record"), SOON, || {
        let mut leaders = [1, 2].into_iter();
        leaders.find(|id| {
            let mut client = cluster[*id].connect();
            matches!(produce_to(&mut client, topic, &records), Ok((0, _)))
        })
    });
}

/// Whether a segment of the broker contains the key, as a record or as a tombstone.
fn has_key(cluster: &Cluster, id: i32, topic: &str) -> bool {
    let log = cluster.log(id, &format!("{topic}-0"));
    let files = fs::read_dir(log).expect("the log is readable").flatten();
    // The cleaner renames segments meanwhile, so all files count, except those that wait for their removal.
    let mut files = files.filter(|file| file.path().extension().is_none_or(|it| it != "deleted"));
    files.any(|file| match fs::read(file.path()) {
        Ok(bytes) => bytes.windows(DELETED.len()).any(|it| it == DELETED),
        Err(_) => id != 3,
    })
}
