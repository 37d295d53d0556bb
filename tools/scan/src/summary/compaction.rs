//! Estimates what compaction would keep of a log: the latest record of each key, unless that is a tombstone.
//!
//! Up to `KEYS_MAX` keys it is exact. Beyond that it follows only the keys whose hash begins with some zero bits,
//! which are the same keys on all threads, and scales up what it finds for them. It estimates what is kept, and not
//! what is freed, so that the result does not depend on whether a hot key is in the sample.

use std::collections::HashMap;

use protocol::batch::RecordView;

use super::report::{Compaction, Partition};
use crate::Outcome;
use crate::key_ranking::hash_of;

/// A sample has at least half as many, which gives a standard error of 0.6%.
const KEYS_MAX: usize = 56_000;

#[derive(Default)]
pub struct LatestRecords {
    /// The keys whose hash has this many leading zeros are in the sample.
    zero_bits: u32,
    /// By the hash of the key.
    latest: HashMap<u64, Latest>,
    without_key: u64,
    /// The cleaner keeps the records of open transactions, and they replace no others.
    open_records: u64,
    open_bytes: u64,
}

#[derive(Clone, Copy)]
struct Latest {
    offset: i64,
    /// `None` for a tombstone.
    bytes: Option<u32>,
}

impl LatestRecords {
    #[inline]
    pub fn add(&mut self, record: &RecordView<'_>, bytes: u64, outcome: Outcome) {
        match (outcome, record.key) {
            (Outcome::Open, _) => {
                self.open_records += 1;
                self.open_bytes += bytes;
            }
            (_, None) => self.without_key += 1,
            (Outcome::Aborted, _) => {}
            (Outcome::Committed | Outcome::None, Some(key)) => {
                let (offset, bytes) = (record.offset.0, record.value.map(|_| bytes as u32));
                self.insert(hash_of(key), Latest { offset, bytes });
            }
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.narrow_to(self.zero_bits.max(other.zero_bits));
        for (hash, latest) in other.latest {
            self.insert(hash, latest);
        }
        self.without_key += other.without_key;
        self.open_records += other.open_records;
        self.open_bytes += other.open_bytes;
    }

    /// `record_bytes` is the size of all records of the partition.
    pub fn estimate(&self, partition: &Partition, record_bytes: u64) -> Compaction {
        let scaled = |sampled: u64| sampled.saturating_mul(1 << self.zero_bits.min(63));
        let kept = self.latest.values().filter_map(|it| it.bytes);
        let kept_records = scaled(kept.clone().count() as u64).saturating_add(self.open_records);
        let kept_bytes = scaled(kept.map(u64::from).sum()).saturating_add(self.open_bytes);
        let freed_share =
            record_bytes.saturating_sub(kept_bytes) as f64 / record_bytes.max(1) as f64;
        Compaction {
            is_exact: self.zero_bits == 0,
            keys: scaled(self.latest.len() as u64).min(partition.records - self.without_key),
            freed_records: partition
                .records
                .saturating_sub(kept_records)
                .max(self.without_key),
            records_without_key: self.without_key,
            freed_bytes: (freed_share * partition.bytes as f64) as u64,
        }
    }

    #[inline]
    fn insert(&mut self, hash: u64, record: Latest) {
        if hash.leading_zeros() < self.zero_bits {
            return;
        }
        let known = self.latest.entry(hash).or_insert(record);
        if known.offset < record.offset {
            *known = record;
        }
        while self.latest.len() > KEYS_MAX {
            self.narrow_to(self.zero_bits + 1);
        }
    }

    fn narrow_to(&mut self, zero_bits: u32) {
        self.zero_bits = zero_bits;
        self.latest
            .retain(|hash, _| hash.leading_zeros() >= zero_bits);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_of_many_keys_is_within_two_percent() {
        let mut halves = [LatestRecords::default(), LatestRecords::default()];
        for offset in 0..400_000i64 {
            let key = if offset % 2 == 0 { -1 } else { offset };
            let (hash, bytes) = (hash_of(&key.to_be_bytes()), Some(10));
            halves[usize::from(offset > 50_000)].insert(hash, Latest { offset, bytes });
        }
        let [mut all, other] = halves;
        all.merge(other);
        assert!(all.latest.len() <= KEYS_MAX);
        let partition = Partition {
            records: 400_000,
            bytes: 400_000,
            ..Partition::default()
        };
        let found = all.estimate(&partition, 4_000_000);
        assert!(!found.is_exact);
        for figure in [found.keys, found.freed_records, found.freed_bytes] {
            assert!(figure.abs_diff(200_000) < 4000, "{figure}");
        }
    }
}
