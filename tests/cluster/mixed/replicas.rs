//! Compares the segments of all replicas.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use chiplog_tests::batch::Stored;
use chiplog_tests::state::{SOON, reach};

use super::brokers::Cluster;

/// Checks that all replicas have the same bytes in their segments. No client writes any more, so the high
/// watermark reaches the end of the log.
pub fn assert_equal(cluster: &Cluster) {
    let described = cluster
        .broker(1)
        .node
        .describe()
        .expect("the broker answers");
    assert!(!described.partitions.is_empty());
    // Kafka Streams deletes records there, and each replica removes its segments at another time.
    let partitions = described.partitions.iter();
    for partition in partitions.filter(|it| !it.topic.ends_with("-repartition")) {
        let name = format!("{}-{}", partition.topic, partition.number);
        let logs = reach(&format!("followers have all of {name}"), SOON, || {
            let logs = cluster.brokers().iter();
            let logs = logs.map(|broker| batches(&broker.log(&name)));
            let logs: Vec<_> = logs.collect();
            let mut ends = logs.iter().map(|log| log.keys().last());
            let end = ends.next();
            ends.all(|it| Some(it) == end).then_some(logs)
        });
        for (log, id) in logs.iter().zip(1..) {
            let differ = logs[0].iter().zip(log).find(|(one, other)| one != other);
            assert_eq!(differ, None, "{name} on brokers 1 and {id}");
            assert_eq!(logs[0].len(), log.len(), "{name} on brokers 1 and {id}");
        }
    }
}

/// The batches of a log by offset. Replicas may begin their segments at different offsets, and allocate
/// blocks after the last batch.
fn batches(partition: &Path) -> BTreeMap<i64, Vec<u8>> {
    let files = fs::read_dir(partition).expect("each broker has a replica");
    let files = files.map(|file| file.expect("the directory is readable").path());
    let segments = files.filter(|file| file.extension().is_some_and(|it| it == "log"));
    let mut batches = BTreeMap::new();
    for segment in segments {
        let bytes = fs::read(segment).expect("segments are readable");
        for batch in Stored::all(&bytes).take_while(|batch| batch.size() > 12) {
            batches.insert(batch.base_offset(), batch.bytes().to_vec());
        }
    }
    batches
}
