//! Each kind of workload sends what its plan says, and accounts for every record.

use std::collections::BTreeMap;
use std::time::Duration;

use chiplog_tests::command_line::chiplog;
use chiplog_tests::node::Node;
use chiplog_tests::state::{SOON, reach};
use generator::clock::Nanos;
use generator::driver::BenchProducerRate::{Fixed, Highest, Idle, OneRecordInFlight};
use generator::driver::{
    BenchGroupPlan, BenchGroupRead, BenchRecordKeys, BenchRecordValues, BenchTransactionsPlan,
    GroupProtocol,
};
use generator::results::{BenchRunEnd, BenchRunPhase};
use protocol::batch::Compression;
use protocol::messages::offset_fetch::OffsetFetchRequest;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::runs::{TOPIC, VALUE_BYTES, admin, assert_all_arrived, node_with_topic, plan, run};

/// The partition, key and value of each committed record, as librdkafka reads them.
fn committed_records(node: &Node, topic: &str, partitions: i32) -> Vec<(i32, Vec<u8>, Vec<u8>)> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", "check")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("check.crcs", "true")
        .create()
        .unwrap();
    let mut all = TopicPartitionList::new();
    for partition in 0..partitions {
        (all.add_partition_offset(topic, partition, Offset::Beginning)).unwrap();
    }
    consumer.assign(&all).unwrap();
    let (mut records, mut ended) = (Vec::new(), std::collections::BTreeSet::new());
    while ended.len() < partitions as usize {
        match consumer.poll(SOON).expect("the node responds") {
            Err(KafkaError::PartitionEOF(partition)) => drop(ended.insert(partition)),
            record => {
                let record = record.unwrap();
                let [key, value] = [record.key(), record.payload()].map(Option::unwrap_or_default);
                records.push((record.partition(), key.to_vec(), value.to_vec()));
            }
        }
    }
    records
}

#[test]
fn groups_on_several_topics_read_and_commit_everything() {
    let node = node_with_topic(5);
    node.create_topic("second", 2);
    let mut plan = plan(Fixed(2000), 2000);
    plan.topics.push("second".to_owned());
    (plan.producers.per_topic, plan.threads) = (2, 3);
    plan.broker_pids = vec![node.process_id()];
    plan.producers.linger = Nanos::from_millis(20.0);
    plan.groups.push(BenchGroupPlan {
        members: 3,
        checks_crcs: true,
        ..BenchGroupPlan::default()
    });
    let run = run(&plan, &node.bootstrap());
    assert_all_arrived(&run, 2000, 2);
    assert_eq!(
        (run.produced.records, run.produced.bytes),
        (2000, 2000 * VALUE_BYTES)
    );
    let latencies = [
        &run.publish_latency,
        &run.end_to_end_latency,
        &run.generator.lateness,
    ];
    assert_eq!(latencies.map(|it| it.count()), [2000, 4000, 2000]);
    let in_intervals = run.intervals.iter().map(|it| it.publish_latency.count());
    assert_eq!(in_intervals.sum::<u64>(), 2000);
    assert!(run.seconds >= 0.999 && run.brokers.is_some() && run.generator.cpu_seconds > 0.0);
    for group in plan.group_ids() {
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: None,
            ..OffsetFetchRequest::default()
        };
        let response = admin(&node).call(&request).unwrap();
        let committed = response.topics.iter().flat_map(|it| &it.partitions);
        assert_eq!(committed.map(|it| it.committed_offset).sum::<i64>(), 1000);
    }
}

#[test]
fn every_pace_and_acks_ignores_earlier_records() {
    let node = node_with_topic(3);
    for (round, (rate, acks)) in [(Highest, 1), (Highest, 0), (OneRecordInFlight, -1)]
        .into_iter()
        .enumerate()
    {
        let records = if rate == Highest { 20_000 } else { 50 };
        let mut plan = plan(rate, records);
        plan.id_prefix = format!("round-{round}");
        (plan.producers.acks, plan.producers.is_idempotent) = (acks, acks == -1);
        let run = run(&plan, &node.bootstrap());
        assert_all_arrived(&run, records, 1);
        let expected = if acks == 0 { 0 } else { records };
        assert_eq!(run.end_to_end_latency.count(), expected);
    }
}

#[test]
fn a_timed_run_at_the_highest_rate_counts_only_what_it_sent() {
    let node = node_with_topic(2);
    let mut plan = plan(Highest, u64::MAX);
    (plan.warm_up, plan.duration) = (Nanos::from_millis(100.0), Some(Nanos::from_millis(200.0)));
    let run = run(&plan, &node.bootstrap());
    assert_all_arrived(&run, run.accounting.sent, 1);
    let in_warm_up = run
        .intervals
        .iter()
        .filter(|it| it.phase == BenchRunPhase::WarmUp);
    let in_warm_up: u64 = in_warm_up.map(|it| it.produced.records).sum();
    assert_eq!(in_warm_up + run.produced.records, run.accounting.sent);
}

#[test]
fn keys_are_placed_by_murmur2_and_listed_values_are_unchanged() {
    let node = node_with_topic(7);
    let values = [b"{}".to_vec(), vec![0xff; 300], b"third".to_vec()];
    let mut plan = plan(Fixed(4000), 1000);
    plan.keys = BenchRecordKeys::RoundRobin(50);
    plan.values = BenchRecordValues::Listed(values.to_vec().into());
    plan.producers.compression = Compression::Lz4;
    let run = run(&plan, &node.bootstrap());
    assert_all_arrived(&run, 1000, 1);
    let records = committed_records(&node, TOPIC, 7);
    let bytes = records
        .iter()
        .map(|(_, key, value)| key.len() + value.len());
    assert_eq!(bytes.sum::<usize>() as u64, run.produced.bytes);
    assert!(records.iter().all(|(_, _, value)| values.contains(value)));
    let placed = |records: Vec<(i32, Vec<u8>, Vec<u8>)>| {
        let mut counts = BTreeMap::new();
        for (partition, key, _) in records {
            *counts.entry((partition, key)).or_insert(0) += 1;
        }
        counts
    };
    node.create_topic("placed", 7);
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", node.bootstrap())
        .set("partitioner", "murmur2")
        .create()
        .unwrap();
    for key in (0..1000u64).map(|record| (record % 50).to_be_bytes()) {
        let record = BaseRecord::to("placed").key(&key[..]).payload("");
        producer.send(record).expect("the queue has room");
    }
    reach("librdkafka has sent all", SOON, || {
        producer.flush(Duration::from_millis(100)).ok()
    });
    assert_eq!(
        placed(records),
        placed(committed_records(&node, "placed", 7))
    );
}

#[test]
fn only_read_uncommitted_groups_get_aborted_transactions() {
    let node = node_with_topic(3);
    let mut plan = plan(OneRecordInFlight, 24);
    plan.producers.per_topic = 2;
    plan.keys = BenchRecordKeys::Random(1000);
    // Each record has a transaction of its own.
    plan.producers.transactions = Some(BenchTransactionsPlan {
        duration: Nanos(0),
        abort_every: 3,
    });
    plan.groups.push(BenchGroupPlan {
        is_read_committed: true,
        ..BenchGroupPlan::default()
    });
    let run = run(&plan, &node.bootstrap());
    let records = run.accounting;
    assert_eq!(run.end, BenchRunEnd::Completed);
    assert_eq!(
        (records.acknowledged, records.aborted, records.consumed),
        (16, 8, 40)
    );
    assert_eq!(
        (records.lost, records.duplicated, records.unread),
        (0, 0, 0)
    );
    assert_eq!(committed_records(&node, TOPIC, 3).len(), 16);
}

#[test]
fn a_backlog_is_read_beside_the_tail_or_alone() {
    let node = node_with_topic(4);
    let catch_up = BenchGroupPlan {
        read: BenchGroupRead::CatchUp,
        members: 2,
        partition_max_bytes: 40_000,
        ..BenchGroupPlan::default()
    };
    let mut plan = plan(Fixed(500), 500);
    plan.backlog_bytes = 20_000 * VALUE_BYTES;
    plan.groups.push(catch_up.clone());
    let beside = run(&plan, &node.bootstrap());
    assert_all_arrived(&beside, 20_500, 2);
    let latencies = [&beside.publish_latency, &beside.end_to_end_latency];
    assert_eq!(latencies.map(|it| it.count()), [500, 500]);
    let backlog = beside
        .intervals
        .iter()
        .rfind(|it| it.phase == BenchRunPhase::Backlog);
    assert_eq!(backlog.unwrap().lag_records, 20_000);
    let caught_up = beside.intervals.iter().map(|it| it.caught_up.records);
    assert!(caught_up.sum::<u64>() >= 20_000);
    assert!(beside.catch_up.unwrap().seconds <= beside.seconds);

    (plan.producers.rate, plan.groups) = (Idle, vec![catch_up]);
    plan.id_prefix = "alone".to_owned();
    let alone = run(&plan, &node.bootstrap());
    assert_all_arrived(&alone, 20_000, 1);
    let read = alone.catch_up.unwrap();
    assert_eq!(
        (read.is_complete, read.read.bytes),
        (true, plan.backlog_bytes)
    );
}

mod long {
    use super::*;

    #[test]
    fn thousands_of_partitions_get_their_records() {
        let node = node_with_topic(3000);
        let mut plan = plan(Fixed(5000), 20_000);
        (plan.keys, plan.groups[0].members) = (BenchRecordKeys::Random(u64::MAX), 4);
        assert_all_arrived(&run(&plan, &node.bootstrap()), 20_000, 1);
    }
}

#[test]
fn members_of_the_consumer_protocol_read_each_record_once() {
    let node = node_with_topic(5);
    let upgrade = format!(
        "features --bootstrap-server {} upgrade --feature group.version=1",
        node.bootstrap()
    );
    chiplog(&Vec::from_iter(upgrade.split(' '))).succeeded();
    let mut plan = plan(Fixed(2000), 2000);
    (plan.groups[0].members, plan.groups[0].protocol) = (3, GroupProtocol::Consumer);
    assert_all_arrived(&run(&plan, &node.bootstrap()), 2000, 1);
    let list = format!(
        "groups --bootstrap-server {} --list --group-type consumer",
        node.bootstrap()
    );
    let listed = chiplog(&Vec::from_iter(list.split(' '))).succeeded();
    assert!(listed.contains(&plan.group_id(0, 0)), "{listed}");
}
