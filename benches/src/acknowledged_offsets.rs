//! Checks that the acknowledged batches of a partition have consecutive offsets without gaps or
//! overlaps, for responses in any order.

use std::collections::BTreeMap;

/// The acknowledged offsets of a partition.
///
/// Invariant: `next` is the first offset that was not acknowledged, and all keys of `ahead` are
/// greater.
#[derive(Debug)]
pub struct AcknowledgedOffsets {
    next: i64,
    ahead: BTreeMap<i64, i64>,
}

/// Two batches have the same offset.
#[derive(Debug, PartialEq, Eq)]
pub struct OverlappingAckedOffsetsError {
    /// The first offset of the later batch.
    pub base: i64,
    /// The minimum offset that it could have.
    pub expected_at_least: i64,
}

impl AcknowledgedOffsets {
    /// Creates an empty range that begins with the offset `next`.
    pub fn new(next: i64) -> Self {
        Self {
            next,
            ahead: BTreeMap::new(),
        }
    }

    /// Adds a batch with the offsets `base .. base + count`.
    pub fn place(&mut self, base: i64, count: u32) -> Result<(), OverlappingAckedOffsetsError> {
        let end = base + i64::from(count);
        let overlap = |base, expected_at_least| {
            Err(OverlappingAckedOffsetsError {
                base,
                expected_at_least,
            })
        };
        if base > self.next {
            return match self.ahead.insert(base, end) {
                Some(_) => overlap(base, end),
                None => Ok(()),
            };
        }
        if base < self.next {
            return overlap(base, self.next);
        }
        self.next = end;
        while let Some((&base, &end)) = self.ahead.first_key_value() {
            if base > self.next {
                break;
            }
            if base < self.next {
                return overlap(base, self.next);
            }
            self.next = end;
            self.ahead.pop_first();
        }
        Ok(())
    }

    /// The first offset that was not acknowledged.
    pub fn next_offset(&self) -> i64 {
        self.next
    }

    /// The first gap, as (first missing offset, offset after it), once all responses were received.
    pub fn gap(&self) -> Option<(i64, i64)> {
        self.ahead
            .first_key_value()
            .map(|(&base, _)| (self.next, base))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_in_any_order_close_up() {
        let mut offsets = AcknowledgedOffsets::new(100);
        for (base, count) in [(110, 5), (100, 10), (130, 1), (115, 15)] {
            offsets.place(base, count).expect("no overlap");
        }
        assert_eq!((offsets.next, offsets.gap()), (131, None));
    }

    #[test]
    fn gaps_and_overlaps_are_seen() {
        let mut offsets = AcknowledgedOffsets::new(0);
        offsets.place(0, 10).expect("first");
        offsets.place(12, 3).expect("ahead");
        assert_eq!(offsets.gap(), Some((10, 12)));
        assert_eq!(
            offsets.place(5, 1),
            Err(OverlappingAckedOffsetsError {
                base: 5,
                expected_at_least: 10
            })
        );
        assert!(offsets.place(12, 1).is_err());
        assert!(offsets.place(10, 3).is_err());
    }
}
