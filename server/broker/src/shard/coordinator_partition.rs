//! Maps groups and transactional ids to partitions of the internal topics, as Kafka does.

use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;

use crate::shard::Shard;

/// Returns the partition of `topic` for a group or a transactional id, or NOT_COORDINATOR if the
/// topic does not exist.
pub fn partition_of(shard: &Shard, topic: &str, key: &str) -> Result<TopicIdPartition, ErrorCode> {
    let image = shard.image();
    let topic = image.topic(topic).ok_or(ErrorCode::NotCoordinator)?;
    let count = image.hashed_partitions(&topic.name);
    let count = count.unwrap_or(topic.partitions.len()) as u32;
    let index = PartitionIndex((hash(key) % count) as i32);
    Ok(TopicIdPartition::new(topic.id, index))
}

/// The absolute value of Java's `String.hashCode`, or 0 for the smallest integer.
fn hash(key: &str) -> u32 {
    let unit = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(i32::from(unit));
    let hash = key.encode_utf16().fold(0, unit);
    hash.checked_abs().unwrap_or(0) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_hashed_like_kafka() {
        // Computed by Java: Utils.abs(key.hashCode()).
        for (key, expected) in [
            ("", 0),
            ("a", 97),
            ("console-consumer-1", 35_782_224),
            ("polygenelubricants", 0), // The smallest integer.
            ("gruppe-\u{e4}\u{1f600}", 1_282_783_819),
        ] {
            assert_eq!(hash(key), expected, "{key}");
        }
    }
}
