//! Finds log directories that are missing although they contain replicas of this node. The metadata
//! has the ids of the node's directories, and the directory of each replica (KIP-858).
//!
//! This file has no disk access. Invariant: a partition whose log may be in a missing directory
//! gets no second log, unless an operator has declared the directory lost.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use controller::image::MetadataImage;
use controller::replica_directories::directory_of;
use engine::TopicPartition;
use protocol::ids::{BrokerId, Uuid};

/// The directories in use, and what the operator configured.
pub struct MissingLogDirCheckInput<'a> {
    /// The ids of usable directories.
    pub ids: &'a [Uuid],
    /// The partitions that have a log, or a copy of one, in them.
    pub logs: &'a HashSet<TopicPartition>,
    /// Whether a configured directory is empty or unusable.
    pub one_is_unknown: bool,
    /// The ids in `chiplog.lost.log.dirs`.
    pub lost: &'a [Uuid],
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReplicasInMissingDirs {
    /// The ids of missing directories that may contain logs.
    pub ids: Vec<Uuid>,
    /// The replicas of this node without a log.
    pub partitions: Vec<String>,
}

/// Finds missing directories. There are none if every replica has a log, or never had one.
pub fn absent(
    image: &MetadataImage,
    node: BrokerId,
    present: &MissingLogDirCheckInput<'_>,
) -> ReplicasInMissingDirs {
    let registered = image.broker(node).map(|broker| broker.log_dirs.as_slice());
    let registered = registered.unwrap_or_default();
    let is_absent = |id: &Uuid| !present.ids.contains(id) && !present.lost.contains(id);
    let mut without_log: BTreeMap<Option<Uuid>, Vec<String>> = BTreeMap::new();
    for topic in image.topics() {
        for (index, state) in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, *index);
            if state.replicas.contains(&node) && !present.logs.contains(&partition) {
                let directory = directory_of(state, node);
                let partitions = without_log.entry(directory).or_default();
                partitions.push(partition.to_string());
            }
        }
    }
    // While the directory of a replica is not recorded, it may be any that the node had.
    let of_unrecorded = match without_log.contains_key(&None) {
        true => registered,
        false => &[],
    };
    let recorded = without_log.keys().flatten();
    let ids: BTreeSet<Uuid> = recorded.chain(of_unrecorded).copied().collect();
    let ids: Vec<Uuid> = ids.into_iter().filter(is_absent).collect();
    // Kafka before 3.7 did not record directories.
    let unrecorded_is_absent = match registered {
        [] => present.one_is_unknown,
        _ => !ids.is_empty(),
    };
    without_log
        .retain(|directory, _| directory.map_or(unrecorded_is_absent, |id| ids.contains(&id)));
    ReplicasInMissingDirs {
        ids,
        partitions: without_log.into_values().flatten().collect(),
    }
}

impl ReplicasInMissingDirs {
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller::record::{MetadataRecord, PartitionRecord, TopicRecord};
    use controller::standalone_bootstrap::{StandaloneBrokerRegistration, register};
    use protocol::ids::{BrokerEpoch, PartitionIndex};

    const NODE: BrokerId = BrokerId(1);
    const A: Uuid = Uuid([0xa; 16]);
    const B: Uuid = Uuid([0xb; 16]);
    const NEW: Uuid = Uuid([0xc; 16]);

    /// Node 1 registered with directories, and has a partition of `t` in each of `replicas`.
    fn image(registered: &[Uuid], replicas: &[Uuid]) -> MetadataImage {
        let mut image = MetadataImage::new("c");
        let registration = StandaloneBrokerRegistration {
            id: NODE,
            epoch: BrokerEpoch(1),
            incarnation: Uuid([1; 16]),
            endpoints: Vec::new(),
            rack: None,
            log_dirs: registered.to_vec(),
        };
        let topic_id = Uuid([3; 16]);
        let name = "t".into();
        let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
        let partitions = (0..).zip(replicas).map(|(partition_id, directory)| {
            MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![NODE.0],
                isr: vec![NODE.0],
                directories: vec![*directory],
                ..Default::default()
            })
        });
        for record in [register(&registration), topic]
            .into_iter()
            .chain(partitions)
        {
            image.apply(&record).unwrap();
        }
        image
    }

    #[test]
    fn directories_that_may_hold_replicas_without_a_log_are_absent() {
        const UNRECORDED: Uuid = Uuid::ZERO;
        struct Row {
            registered: &'static [Uuid],
            replicas: &'static [Uuid],
            /// The ids of usable directories, and the partitions with logs in them.
            present: (&'static [Uuid], &'static [i32]),
            one_is_unknown: bool,
            lost: &'static [Uuid],
            absent: (&'static [Uuid], &'static [&'static str]),
        }
        let row = Row {
            registered: &[A, B],
            replicas: &[A, B],
            present: (&[A], &[0]),
            one_is_unknown: true,
            lost: &[],
            absent: (&[B], &["t-1"]),
        };
        let table = [
            // All directories are usable, and one is new.
            Row {
                present: (&[A, B], &[0, 1]),
                absent: (&[], &[]),
                ..row
            },
            Row { ..row },
            Row {
                one_is_unknown: false,
                ..row
            },
            // A directory with another id has replaced it.
            Row {
                present: (&[A, NEW], &[0]),
                ..row
            },
            Row {
                lost: &[B],
                absent: (&[], &[]),
                ..row
            },
            Row {
                lost: &[NEW],
                ..row
            },
            // The logs were moved by hand, or there were none.
            Row {
                present: (&[A], &[0, 1]),
                absent: (&[], &[]),
                ..row
            },
            Row {
                replicas: &[A],
                absent: (&[], &[]),
                ..row
            },
            // A log was deleted by hand, or never created.
            Row {
                present: (&[A, B], &[0]),
                absent: (&[], &[]),
                ..row
            },
            Row {
                replicas: &[A, UNRECORDED],
                present: (&[A, B], &[0]),
                absent: (&[], &[]),
                ..row
            },
            Row {
                replicas: &[A, UNRECORDED],
                ..row
            },
            Row {
                replicas: &[A, UNRECORDED],
                lost: &[B],
                absent: (&[], &[]),
                ..row
            },
            // Kafka before 3.7 did not record directories.
            Row {
                registered: &[],
                replicas: &[UNRECORDED, UNRECORDED],
                absent: (&[], &["t-1"]),
                ..row
            },
            Row {
                registered: &[],
                replicas: &[UNRECORDED, UNRECORDED],
                one_is_unknown: false,
                absent: (&[], &[]),
                ..row
            },
        ];
        for (n, row) in table.into_iter().enumerate() {
            let logs = row.present.1.iter();
            let logs = logs.map(|index| TopicPartition::new("t", PartitionIndex(*index)));
            let present = MissingLogDirCheckInput {
                ids: row.present.0,
                logs: &logs.collect(),
                one_is_unknown: row.one_is_unknown,
                lost: row.lost,
            };
            let found = absent(&image(row.registered, row.replicas), NODE, &present);
            let expected = ReplicasInMissingDirs {
                ids: row.absent.0.to_vec(),
                partitions: row.absent.1.iter().map(|name| (*name).to_owned()).collect(),
            };
            assert_eq!(found, expected, "row {n}");
        }
    }
}
