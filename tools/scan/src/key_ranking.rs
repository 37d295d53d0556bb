//! Finds the most frequent keys, and the keys of the largest records, in bounded memory.
//!
//! When the table of counters is full, its rarer half is forgotten. A key that gets a counter later
//! may have had as many records as a forgotten one. So counts are exact up to `COUNTERS_MAX`
//! different keys. Beyond that a count is too low by at most `2 / COUNTERS_MAX` of all records, and
//! says by how much it can be. The largest records are always exact.
//!
//! A key is identified by a hash of 64 bits, and only its first bytes are kept.

use std::cmp::Reverse;
use std::collections::HashMap;

use twox_hash::XxHash3_64;

/// The most keys that are counted at a time.
const COUNTERS_MAX: usize = 8192;
/// The most keys that [`KeyRanking::largest`] returns.
pub const LARGEST_MAX: usize = 100;
/// The most bytes that are kept of a key.
pub const PREFIX_BYTES_MAX: usize = 256;

/// A key, or the start of a long one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// Its first bytes, up to [`PREFIX_BYTES_MAX`].
    pub prefix: Box<[u8]>,
    /// Its whole size in bytes.
    pub len: usize,
    hash: u64,
}

impl Key {
    fn new(key: &[u8], hash: u64) -> Self {
        Self {
            prefix: key[..key.len().min(PREFIX_BYTES_MAX)].into(),
            len: key.len(),
            hash,
        }
    }
}

/// A key with the records that were counted for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrequentKey {
    /// The key.
    pub key: Key,
    /// The key has at least this many records.
    pub records: u64,
    /// The size of those records in bytes.
    pub bytes: u64,
    /// The key has up to this many further records. With 0 the figures are exact.
    pub uncounted_max: u64,
}

impl FrequentKey {
    fn records_max(&self) -> u64 {
        self.records + self.uncounted_max
    }
}

/// A key with its largest record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeKey {
    /// The key.
    pub key: Key,
    /// The size of its largest record.
    pub record_bytes: u64,
}

/// The most frequent and the largest keys among those that were added. It takes up to 4 MB.
#[derive(Clone, Debug, Default)]
pub struct KeyRanking {
    counters: HashMap<u64, FrequentKey>,
    /// The most records that a key without a counter can have.
    forgotten_max: u64,
    /// Sorted, the largest first.
    largest: Vec<LargeKey>,
}

impl KeyRanking {
    /// Counts a record of `record_bytes` bytes that has `key`.
    pub fn add(&mut self, key: &[u8], record_bytes: u64) {
        self.count(key, 1, record_bytes);
        if self.is_among_largest(record_bytes) {
            let key = Key::new(key, hash_of(key));
            self.add_large(LargeKey { key, record_bytes });
        }
    }

    /// Counts several records of `bytes` bytes in all, without their single sizes.
    pub fn count(&mut self, key: &[u8], records: u64, bytes: u64) {
        let hash = hash_of(key);
        let counter = self.counters.entry(hash).or_insert_with(|| FrequentKey {
            key: Key::new(key, hash),
            records: 0,
            bytes: 0,
            uncounted_max: self.forgotten_max,
        });
        counter.records += records;
        counter.bytes += bytes;
        self.forget_rare_keys();
    }

    /// Adds all that `other` has counted.
    pub fn merge(&mut self, mut other: Self) {
        for (hash, counter) in &mut self.counters {
            match other.counters.remove(hash) {
                Some(theirs) => {
                    counter.records += theirs.records;
                    counter.bytes += theirs.bytes;
                    counter.uncounted_max += theirs.uncounted_max;
                }
                None => counter.uncounted_max += other.forgotten_max,
            }
        }
        for (hash, mut theirs) in other.counters {
            theirs.uncounted_max += self.forgotten_max;
            self.counters.insert(hash, theirs);
        }
        self.forgotten_max += other.forgotten_max;
        self.forget_rare_keys();
        for large in other.largest {
            self.add_large(large);
        }
    }

    /// Returns up to `count` keys, the most frequent first. It leaves out those that may be rarer
    /// than a forgotten key, so it returns none if many keys are about equally frequent.
    pub fn most_frequent(&self, count: usize) -> Vec<&FrequentKey> {
        let counters = self.counters.values();
        let mut keys = Vec::from_iter(counters.filter(|it| it.records > self.forgotten_max));
        keys.sort_unstable_by_key(|it| (Reverse(it.records), &it.key));
        keys.truncate(count);
        keys
    }

    /// Returns up to `count` different keys, that of the largest record first.
    pub fn largest(&self, count: usize) -> &[LargeKey] {
        &self.largest[..count.min(self.largest.len())]
    }

    /// The number of different keys; `None` if there were too many to count.
    pub fn different_keys(&self) -> Option<usize> {
        (self.forgotten_max == 0).then_some(self.counters.len())
    }

    fn forget_rare_keys(&mut self) {
        if self.counters.len() <= COUNTERS_MAX {
            return;
        }
        let mut counts = Vec::from_iter(self.counters.values().map(FrequentKey::records_max));
        let (_, median, _) = counts.select_nth_unstable_by_key(COUNTERS_MAX / 2, |it| Reverse(*it));
        self.forgotten_max = self.forgotten_max.max(*median);
        (self.counters).retain(|_, it| it.records_max() > self.forgotten_max);
    }

    fn is_among_largest(&self, record_bytes: u64) -> bool {
        let last = self.largest.get(LARGEST_MAX - 1);
        last.is_none_or(|it| record_bytes > it.record_bytes)
    }

    fn add_large(&mut self, large: LargeKey) {
        let known = (self.largest.iter()).position(|it| it.key.hash == large.key.hash);
        if let Some(index) = known {
            if self.largest[index].record_bytes >= large.record_bytes {
                return;
            }
            self.largest.remove(index);
        }
        let index = (self.largest).partition_point(|it| it.record_bytes >= large.record_bytes);
        self.largest.insert(index, large);
        self.largest.truncate(LARGEST_MAX);
    }
}

pub(crate) fn hash_of(key: &[u8]) -> u64 {
    XxHash3_64::oneshot(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_keys_are_counted_exactly() {
        let mut ranking = KeyRanking::default();
        for (key, bytes) in [("a", 10), ("b", 500), ("a", 30), ("c", 20), ("a", 5)] {
            ranking.add(key.as_bytes(), bytes);
        }
        let first = ranking.most_frequent(1)[0];
        assert_eq!(&*first.key.prefix, b"a");
        assert_eq!(
            (first.records, first.bytes, first.uncounted_max),
            (3, 45, 0)
        );
        let largest = ranking.largest(9).iter();
        let largest = Vec::from_iter(largest.map(|it| (it.key.prefix[0], it.record_bytes)));
        assert_eq!(largest, [(b'b', 500), (b'a', 30), (b'c', 20)]);
    }

    #[test]
    fn a_late_hot_key_is_found_among_many_after_a_merge() {
        let mut halves = [KeyRanking::default(), KeyRanking::default()];
        for number in 0..100_000u64 {
            let half = &mut halves[number as usize % 2];
            half.add(&number.to_be_bytes(), number % 77_777);
            if number >= 50_000 && number % 25 == 0 {
                half.add(b"hot", 1);
            }
            assert!(half.counters.len() <= COUNTERS_MAX);
        }
        let [mut ranking, other] = halves;
        ranking.merge(other);
        assert!(ranking.counters.len() <= COUNTERS_MAX);
        let [hot] = ranking.most_frequent(9)[..] else {
            panic!("only one key stands out");
        };
        assert_eq!((&*hot.key.prefix, hot.records), (&b"hot"[..], 2000));
        assert!(hot.uncounted_max <= 2 * 102_000 / COUNTERS_MAX as u64);
        assert_eq!(*ranking.largest(1)[0].key.prefix, 77_776u64.to_be_bytes());
    }

    #[test]
    fn long_keys_with_one_start_stay_apart() {
        let mut ranking = KeyRanking::default();
        for last in [1, 2, 2] {
            ranking.add(&[&[0; 1000][..], &[last]].concat(), 1);
        }
        let keys = ranking.most_frequent(9);
        assert_eq!((keys[0].records, keys[1].records), (2, 1));
        assert_eq!((keys[0].key.prefix.len(), keys[0].key.len), (256, 1001));
    }
}
