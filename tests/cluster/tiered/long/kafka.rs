//! chiplog and Kafka with Aiven's plugin share a directory of objects: one after the other, and in one cluster.

use chiplog_tests::batch::Batch;
use chiplog_tests::cluster::Cluster;
use chiplog_tests::node::{Node, Target};
use chiplog_tests::tiered::{
    self, EARLIEST, EARLIEST_LOCAL, KAFKA_3, KAFKA_4, Log, SEGMENT_BATCHES, Store,
};

const COMPRESSION: &str = "rsm.config.compression.enabled";
const CHIPLOG: i32 = 1;
const KAFKA: i32 = 2;

/// Tiers a topic with an aborted transaction whose marker is two segments later, and a committed one.
fn tier_transactions(node: &Node, topic: &str) -> Log {
    let mut log = Log::create(node, topic);
    log.write(node, 7);
    log.write_aborted(node, node, 2 * SEGMENT_BATCHES);
    log.begin_transaction(node, node)
        .end(&mut node.connect(), true);
    log.tier(node, 1);
    // This marker stays local.
    log.write_aborted(node, node, SEGMENT_BATCHES);
    log.wait_until_tiered(node);
    log
}

fn assert_all_are_read(node: &Node, logs: &[Log]) {
    for log in logs {
        println!("{:?} reads {}", node.target(), log.topic);
        log.assert_complete(node);
        log.assert_found_by_time(node);
    }
}

fn assert_each_reads_what_the_other_tiered(kafka: Target) {
    let store = Store::directory();
    let mut cluster = tiered::cluster(&store, 1);
    let node = &mut cluster[1];
    let mut logs = Vec::new();
    let turns = [
        (Target::Chiplog, "false"),
        (Target::Chiplog, "true"),
        (kafka, "true"),
        (Target::Chiplog, "false"),
    ];
    for (turn, (target, compression)) in turns.into_iter().enumerate() {
        node.stop();
        node.set(COMPRESSION, compression);
        node.start_again_as(target);
        assert_all_are_read(node, &logs);
        let topic = format!("turn-{turn}");
        logs.push(tier_transactions(node, &topic));
        logs[0].tier(node, 1);
        let object = store.read(&store.keys_of(&topic, ".log")[0]);
        assert_eq!(object.len() < 100_000, compression == "true");
    }
    assert_all_are_read(node, &logs);
}

#[test]
fn kafka_3_and_chiplog_read_what_the_other_tiered() {
    assert_each_reads_what_the_other_tiered(KAFKA_3);
}

#[test]
fn kafka_4_and_chiplog_read_what_the_other_tiered() {
    assert_each_reads_what_the_other_tiered(KAFKA_4);
}

#[test]
fn kafka_and_a_standalone_node_share_their_directories() {
    let store = Store::directory();
    let mut node = Node::start_with(tiered::setup(&store).of(Target::Kafka).set("node.id", "1"));
    let mut logs = vec![tier_transactions(&node, "of-kafka")];
    node.stop();
    node.start_again_as(Target::Chiplog);
    assert_all_are_read(&node, &logs);
    logs.push(tier_transactions(&node, "of-chiplog"));
    logs[0].tier(&node, 1);
    node.stop();
    node.start_again_as(Target::Kafka);
    assert_all_are_read(&node, &logs);
}

/// `from` tiers the log as its only replica. Then `to` gets a new replica, and leads.
fn hand_over(cluster: &Cluster, log: &mut Log, from: i32, to: i32) {
    println!("from broker {from} to {to}");
    tiered::reassign(cluster, "t", &[from]);
    let idempotent = Batch {
        producer: 5000 + i64::from(from),
        epoch: 0,
        sequence: 0,
        ..Batch::PLAIN
    };
    log.write_batch(&mut cluster[from].connect(), idempotent, None);
    let sent = log.batches.last().unwrap().clone();
    let local_start = log.tier(&cluster[from], 2);
    tiered::reassign(cluster, "t", &[to, from]);
    assert!(log.offset(&cluster[to], EARLIEST_LOCAL) >= local_start);
    // Only the snapshot in the store has this producer. Kafka deletes that file before it loads it
    // (ProducerStateManager.truncateFullyAndReloadSnapshots), and would append the batch again.
    if to == CHIPLOG {
        assert_eq!(
            log.send(&mut cluster[to].connect(), &sent.bytes, None),
            sent.offset
        );
    }
    log.assert_complete(&cluster[to]);
    log.tier(&cluster[to], 1);
    log.assert_found_by_time(&cluster[to]);
}

fn assert_both_lead_in_turn(kafka: Target) {
    let store = Store::directory();
    let cluster = tiered::cluster_of(&store, &[Target::Chiplog, kafka], &|id, setup| {
        setup.set(
            "log.segment.bytes",
            if id == KAFKA { "1048576" } else { "700000" },
        )
    });
    let mut log = Log::create_on(&cluster, "t", &[CHIPLOG]);
    super::roll_as_brokers_do(&cluster[CHIPLOG], "t");
    // The tool may ask either broker.
    cluster.wait_until_says(KAFKA, "it knows the topic", |it| it.first_of("t").is_some());
    hand_over(&cluster, &mut log, CHIPLOG, KAFKA);
    hand_over(&cluster, &mut log, KAFKA, CHIPLOG);
    // Each expires segments of both, and deletes a topic that the other follows.
    for (leader, other, segments) in [(CHIPLOG, KAFKA, 3), (KAFKA, CHIPLOG, 2)] {
        println!("broker {leader} deletes");
        let topic = format!("deleted-by-{leader}");
        Log::create_on(&cluster, &topic, &[leader, other]).tier(&cluster[leader], 2);
        tiered::delete(&cluster[leader], &topic);
        store.wait_until_deleted(&topic);
        let start = log
            .batches
            .iter()
            .nth_back(segments * SEGMENT_BATCHES)
            .unwrap()
            .offset;
        log.delete_records(&cluster[leader], start);
        store.wait_until("t", "segments have expired", |starts| {
            starts[0] + tiered::SEGMENT_RECORDS > start
        });
        // A copy ends only when the broker's reader of the metadata topic has seen it.
        tiered::reassign(&cluster, "t", &[other, leader]);
        log.tier(&cluster[other], 2);
        log.wait_for_offset(&cluster[other], EARLIEST, start);
        log.assert_starts_at(&cluster[other], start);
    }
    tiered::delete(&cluster[CHIPLOG], "t");
    store.wait_until_deleted("t");
    Log::create_on(&cluster, "last", &[KAFKA]).tier(&cluster[KAFKA], 1);
    assert!(
        !cluster[KAFKA]
            .output()
            .contains("Error occurred while processing the records")
    );
}

#[test]
fn kafka_3_and_chiplog_lead_in_turn() {
    assert_both_lead_in_turn(KAFKA_3);
}

#[test]
fn kafka_4_and_chiplog_lead_in_turn() {
    assert_both_lead_in_turn(KAFKA_4);
}

#[test]
fn kafka_reads_the_winning_branch_of_chiplogs_unclean_election() {
    crate::elections::assert_lost_branch_is_hidden(KAFKA_4, 30, 85);
}
