//! The iteration order of Java's hash maps, which is the order of the output of Kafka's tools.

use client::ClientTopicPartition;

/// Sorts entries in the iteration order of a `java.util.HashMap` into which they are inserted one by
/// one.
pub fn map_order<T>(entries: impl IntoIterator<Item = T>, hash: impl Fn(&T) -> i32) -> Vec<T> {
    bucket_order(entries.into_iter().collect(), 16, hash)
}

/// Like [`map_order`], for a map whose initial capacity is the number of entries.
pub fn sized_map_order<T>(entries: Vec<T>, hash: impl Fn(&T) -> i32) -> Vec<T> {
    let capacity = entries.len();
    bucket_order(entries, capacity, hash)
}

fn bucket_order<T>(mut entries: Vec<T>, capacity: usize, hash: impl Fn(&T) -> i32) -> Vec<T> {
    let mut buckets = capacity.max(1).next_power_of_two();
    // A table grows when it is more than three quarters full.
    while entries.len() > buckets * 3 / 4 {
        buckets *= 2;
    }
    let mask = buckets as i32 - 1;
    // Entries in the same bucket keep their insertion order.
    entries.sort_by_key(|entry| {
        let hash = hash(entry);
        (hash ^ (hash as u32 >> 16) as i32) & mask
    });
    entries
}

/// Returns Java's hash code of a string.
pub fn java_hash(text: &str) -> i32 {
    let units = text.encode_utf16();
    units.fold(0i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    })
}

/// Returns the hash code of Kafka's `TopicPartition`.
pub fn partition_hash(at: &ClientTopicPartition) -> i32 {
    let number = 31i32.wrapping_add(at.partition);
    number.wrapping_mul(31).wrapping_add(java_hash(&at.topic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_ordered_as_by_java() {
        // The expected order was printed by jshell.
        let names = vec!["retention.ms", "cleanup.policy", "segment.bytes"];
        let ordered = map_order(names, |name| java_hash(name));
        assert_eq!(ordered, ["cleanup.policy", "retention.ms", "segment.bytes"]);
    }
}
