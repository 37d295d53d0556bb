//! What the group coordinator reads of the cluster's metadata.

use protocol::checksum::xxh3;
use protocol::ids::Uuid;

use super::{GroupType, streams};
use crate::state_machine::CoordinatorRecord;

/// Finds a topic by its name, in one version of the metadata and on any thread.
pub type TopicSnapshot = Box<dyn Fn(&str) -> Option<Topic> + Send>;

/// The current metadata. It does not change during an event.
pub trait Cluster {
    /// A number that changes whenever the metadata does: its offset.
    fn version(&self) -> i64;
    /// A number that changes when a topic is created or deleted.
    fn topics_fingerprint(&self) -> u64;
    /// The topic of this name.
    fn topic(&self, name: &str) -> Option<Topic>;
    /// The present topics. It takes no time that grows with their number.
    fn snapshot(&self) -> TopicSnapshot;
    /// The name of the topic with this id.
    fn topic_name(&self, id: Uuid) -> Option<String>;
    /// The [`topic_hash`] of an existing topic.
    fn topic_hash(&self, name: &str) -> Option<i64>;
    /// The settings of a group.
    fn timing(&self, kind: GroupType, group: &str) -> Timing;
    /// The further settings of a streams group.
    fn streams_options(&self, group: &str) -> streams::Options;
    /// `max.message.bytes` of the offsets topic.
    fn batch_bytes_max(&self) -> usize;
    /// Whether a batch of these records is within that limit once it is compressed.
    fn fits_into_batch(&self, records: &[&CoordinatorRecord]) -> bool;
    /// Whether the cluster has a feature of Kafka 4. Committed offsets then have their topic's id.
    fn is_kafka_4(&self) -> bool;
}

/// An existing topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its id.
    pub id: Uuid,
    /// The number of its partitions.
    pub partitions: i32,
}

/// The settings that each group can override. Their keys begin with its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// `session.timeout.ms`.
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval_ms: i32,
    /// `assignment.interval.ms`.
    pub assignment_interval_ms: i32,
}

/// A cluster of Kafka 3.9 without topics, which is enough for classic groups.
#[derive(Clone, Copy, Debug)]
pub struct NoCluster;

impl Cluster for NoCluster {
    fn version(&self) -> i64 {
        0
    }

    fn topics_fingerprint(&self) -> u64 {
        0
    }

    fn topic(&self, _: &str) -> Option<Topic> {
        None
    }

    fn snapshot(&self) -> TopicSnapshot {
        Box::new(|_| None)
    }

    fn topic_name(&self, _: Uuid) -> Option<String> {
        None
    }

    fn topic_hash(&self, _: &str) -> Option<i64> {
        None
    }

    fn streams_options(&self, _: &str) -> streams::Options {
        streams::Options::default()
    }

    fn timing(&self, _: GroupType, _: &str) -> Timing {
        Timing {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
        }
    }

    fn batch_bytes_max(&self) -> usize {
        1 << 20
    }

    fn fits_into_batch(&self, _: &[&CoordinatorRecord]) -> bool {
        false
    }

    fn is_kafka_4(&self) -> bool {
        false
    }
}

/// Kafka's hash of a topic, given the racks of each partition's replicas. With another hash, a group would get a new epoch
/// whenever its coordinator moves between Kafka and chiplog.
pub fn topic_hash<'a>(
    id: Uuid,
    name: &str,
    racks: impl ExactSizeIterator<Item = Vec<&'a str>>,
) -> i64 {
    fn put_text(bytes: &mut Vec<u8>, text: &str) {
        bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
        bytes.extend((text.encode_utf16().count() as i32).to_le_bytes());
    }
    let mut bytes = vec![0];
    bytes.extend(id.0.chunks(8).flat_map(|half| half.iter().rev()));
    put_text(&mut bytes, name);
    bytes.extend((racks.len() as i32).to_le_bytes());
    for (index, mut racks) in racks.enumerate() {
        bytes.extend((index as i32).to_le_bytes());
        racks.sort_unstable();
        for rack in racks {
            bytes.extend((rack.encode_utf16().count() as i32).to_le_bytes());
            put_text(&mut bytes, rack);
        }
    }
    xxh3(&bytes) as i64
}

/// Kafka's hash of the existing ones among these sorted topics.
pub(super) fn group_hash<'a>(cluster: &dyn Cluster, names: impl Iterator<Item = &'a str>) -> i64 {
    let hashes = names.filter_map(|name| cluster.topic_hash(name));
    let bytes: Vec<_> = hashes.flat_map(i64::to_le_bytes).collect();
    if bytes.is_empty() {
        0
    } else {
        xxh3(&bytes) as i64
    }
}
