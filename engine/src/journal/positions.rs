//! How far a journal is written, how far its segments have followed, and how much more it may take. Pure.
//!
//! A position counts all bytes that the journal has ever had. A shard reserves room before it adds an entry, so no entry
//! waits for a checkpoint.
//!
//! Invariants: `checkpoint <= written <= end`. No write reaches the records from the checkpoint on, nor those from the
//! checkpoint of the record before it, which a replay takes if the write is torn.

use super::{Durability, Limits};

#[derive(Debug)]
pub(super) struct Positions {
    limits: Limits,
    /// The entries before it are as durable in their segments as in the journal.
    checkpoint: u64,
    /// The checkpoint that the last record has.
    recorded_checkpoint: u64,
    /// The entries before it are in their segments.
    written: u64,
    /// The end of the records whose writes have ended.
    end: u64,
    /// For entries that are not written yet, with the headers and the padding of their records.
    reserved_bytes: u64,
}

impl Positions {
    pub(super) fn new(limits: Limits, end: u64) -> Self {
        Self {
            limits,
            checkpoint: end,
            recorded_checkpoint: 0,
            written: end,
            end,
            reserved_bytes: 0,
        }
    }

    /// Returns whether there was room. A record's worth stays free for the write that follows these entries.
    pub(super) fn reserve(&mut self, bytes: u64) -> bool {
        let end = self.end + self.reserved_bytes + bytes + self.limits.record_bytes_max;
        let fits = end <= self.checkpoint + self.limits.ring_bytes;
        self.reserved_bytes += if fits { bytes } else { 0 };
        fits
    }

    pub(super) fn release(&mut self, bytes: u64) {
        assert!(bytes <= self.reserved_bytes, "{bytes} released of {self:?}");
        self.reserved_bytes -= bytes;
    }

    /// Returns the position and the checkpoint of the next record, whose write takes up to `bytes`.
    pub(super) fn begin_record(&mut self, bytes: u64) -> (u64, u64) {
        assert!(
            bytes <= self.limits.record_bytes_max.min(self.reserved_bytes)
                && self.end + bytes <= self.recorded_checkpoint + self.limits.ring_bytes,
            "a record of {bytes} bytes in {self:?}"
        );
        self.recorded_checkpoint = self.checkpoint;
        (self.end, self.checkpoint)
    }

    /// The record is written, and its batches are pending.
    pub(super) fn end_record(&mut self, next: u64) {
        assert!(next > self.end, "a record ends at {next} in {self:?}");
        self.end = next;
    }

    /// The segments have all entries before `position`.
    pub(super) fn on_written(&mut self, position: u64) {
        assert!(position <= self.end, "a pass from {position} in {self:?}");
        self.written = self.written.max(position);
    }

    /// They have them as durably as the journal.
    pub(super) fn on_checkpoint(&mut self, position: u64) {
        assert!(
            (self.checkpoint..=self.written).contains(&position),
            "a checkpoint at {position} in {self:?}"
        );
        self.checkpoint = position;
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Where the last pass of this kind began. Only a synced journal has synced passes.
    pub(super) fn reached_by(&self, passes: Durability) -> u64 {
        match passes {
            Durability::Written => self.written,
            Durability::Synced => self.checkpoint,
        }
    }

    /// Whether entries may still come.
    pub(super) fn has_reserved(&self) -> bool {
        self.reserved_bytes > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_rng::Rng;

    const LIMITS: Limits = Limits {
        ring_bytes: 1000,
        record_bytes_max: 100,
        direct_bytes_min: 0,
    };

    /// The assertions are the check. Shards hold their room for any time, and records take less than was reserved.
    #[test]
    fn no_order_of_shards_and_passes_overwrites_a_needed_record() {
        for seed in test_rng::seeds(50, 1000) {
            let (mut rng, mut positions) = (Rng::scrambled(seed), Positions::new(LIMITS, 40));
            let (mut open, mut pass_start, mut refused) = (Vec::new(), 40, 0);
            for _ in 0..2000 {
                match rng.below(41) {
                    0..20 => match rng.below(100_u64) + 1 {
                        bytes if positions.reserve(bytes) => open.push(bytes),
                        _ => refused += 1,
                    },
                    20..40 if !open.is_empty() => {
                        let bytes = open.swap_remove(rng.below(open.len()));
                        let (start, _) = positions.begin_record(bytes);
                        positions.end_record(start + bytes - rng.below(bytes) / 4);
                        positions.release(bytes);
                    }
                    20..40 => {}
                    _ => {
                        positions.on_written(pass_start);
                        positions.on_checkpoint(pass_start);
                        pass_start = positions.end();
                    }
                }
            }
            assert!(refused > 0 && positions.end() > 3 * LIMITS.ring_bytes);
        }
    }
}
