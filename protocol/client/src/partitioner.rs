//! Chooses partitions as Kafka's default partitioner does: by the hash of the key, or for records
//! without a key the same partition until a full batch was sent to it.

use std::hash::{BuildHasher, RandomState};

use protocol::checksum::murmur2;

/// Returns the partition of a key. `partitions` must not be 0.
pub fn of_key(key: &[u8], partitions: usize) -> usize {
    (murmur2(key) & 0x7fff_ffff) as usize % partitions
}

/// Chooses partitions for records without a key.
#[derive(Default)]
pub struct StickyPartitioner {
    current: Option<i32>,
    bytes: usize,
}

impl StickyPartitioner {
    /// Returns the partition for the next record, which has this size. `choice` must not be empty.
    pub fn next(&mut self, bytes: usize, switch_after: usize, choice: &[i32]) -> i32 {
        let current = self.current.filter(|current| choice.contains(current));
        let current = match current {
            Some(current) if self.bytes < switch_after => current,
            _ => {
                self.bytes = 0;
                choice[RandomState::new().hash_one(0) as usize % choice.len()]
            }
        };
        self.current = Some(current);
        self.bytes += bytes;
        current
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_match_kafka() {
        // From the test of Kafka's Utils.murmur2.
        for (text, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            (
                "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
            ("abc", 479_470_107),
        ] {
            assert_eq!(murmur2(text.as_bytes()).cast_signed(), hash, "{text}");
        }
    }

    #[test]
    fn records_without_keys_share_a_batch() {
        let mut sticky = StickyPartitioner::default();
        let all: Vec<i32> = (0..1000).collect();
        let first = sticky.next(10, 30, &all);
        assert_eq!(sticky.next(10, 30, &all), first);
        assert_eq!(sticky.next(10, 30, &all), first);
        assert_eq!(sticky.bytes, 30);
        sticky.next(10, 30, &all);
        assert_eq!(sticky.bytes, 10);
    }

    #[test]
    fn unavailable_partitions_are_replaced() {
        let mut sticky = StickyPartitioner::default();
        assert_eq!(sticky.next(1, 30, &[7]), 7);
        assert_eq!(sticky.next(1, 30, &[3]), 3);
    }
}
