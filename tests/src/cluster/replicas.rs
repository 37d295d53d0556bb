//! Reads and compares the segments of replicas.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Cluster, POLL};
use crate::batch::FetchedBatch;
use crate::state::{SOON, reach_in_steps};

/// The name of a broker's second log directory, beside the first, if it has two.
const SECOND_LOG_DIRECTORY: &str = "more-data";
/// The size that the zeroes after a segment's last batch appear to have.
const EMPTY_BATCH_BYTES: usize = 12;

impl Cluster {
    /// The directory of a broker's log of a partition, such as `t-0`.
    pub fn log(&self, id: i32, partition: &str) -> PathBuf {
        let first = self[id].log_directory();
        let second = first.with_file_name(SECOND_LOG_DIRECTORY);
        let mut logs = [second, first].map(|it| it.join(partition)).into_iter();
        let log = logs.find(|log| log.exists());
        log.expect("the broker has a log of the partition")
    }

    /// Checks that the replicas of all partitions, also of internal topics, have the same batches. No client may
    /// write any more.
    pub fn assert_replicas_are_equal(&self) {
        let described = self[self.controller()]
            .describe()
            .expect("the broker responds");
        assert!(!described.partitions.is_empty());
        // Kafka Streams deletes records there, and each replica removes its segments at another time.
        let partitions = described.partitions.iter();
        for partition in partitions.filter(|it| !it.topic.ends_with("-repartition")) {
            let name = format!("{}-{}", partition.topic, partition.number);
            let logs = reach_in_steps(POLL, &format!("followers have all of {name}"), SOON, || {
                let logs = self
                    .brokers
                    .keys()
                    .map(|id| stored_batches(&self.log(*id, &name)));
                let logs: Vec<_> = logs.collect();
                let is_complete = logs.iter().all(|log| log.last() == logs[0].last());
                is_complete.then_some(logs)
            });
            for (log, id) in logs.iter().zip(self.brokers.keys()) {
                let differ = logs[0].iter().zip(log).find(|(one, other)| one != other);
                assert_eq!(differ, None, "{name} on the first broker and on {id}");
                assert_eq!(
                    logs[0].len(),
                    log.len(),
                    "{name} on the first broker and on {id}"
                );
            }
        }
    }
}

/// The batches of a log in their order, however its segments divide them. Files that vanish meanwhile are left out.
pub fn stored_batches(log: &Path) -> Vec<Vec<u8>> {
    let files = fs::read_dir(log).into_iter().flatten().flatten();
    let mut segments: Vec<_> = files.map(|file| file.path()).collect();
    segments.retain(|file| file.extension().is_some_and(|it| it == "log"));
    segments.sort();
    let mut batches = Vec::new();
    for bytes in segments.iter().flat_map(fs::read) {
        let stored = FetchedBatch::all(&bytes).take_while(|batch| batch.size() > EMPTY_BATCH_BYTES);
        batches.extend(stored.map(|batch| batch.bytes().to_vec()));
    }
    batches
}
