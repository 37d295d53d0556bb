//! Sets the rate of uploads: the quota if there is one, and otherwise a little more than keeps up with producers.
//!
//! Partitions with an even load close their segments together. Uploading those at full speed takes the disk, the network
//! or the CPU from producers, and no one waits for it.

/// For a node whose logs grow more slowly.
const BASE_BYTES_PER_SECOND: u64 = 32 << 20;
/// A backlog shrinks by this fraction of itself in each second, so a large one is uploaded at full speed.
const BACKLOG_SECONDS: u64 = 120;

/// What some logs need to have uploaded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// How fast they grow.
    pub bytes_per_second: u64,
    /// The size of their closed segments that are not in the store.
    pub backlog_bytes: u64,
}

#[derive(Default)]
pub(crate) struct Pace {
    pub quota: Option<u64>,
    /// The last of each shard.
    demands: Vec<Demand>,
}

impl Pace {
    pub fn set_demand(&mut self, shard: usize, demand: Demand) {
        if self.demands.len() <= shard {
            self.demands.resize(shard + 1, Demand::default());
        }
        self.demands[shard] = demand;
    }

    pub fn bytes_per_second(&self) -> u64 {
        self.quota.unwrap_or(self.without_quota())
    }

    /// The rate within one request, which ends a little before the next one may begin. A quota does not lower it:
    /// a store ends a slow request, and a single partition, which pauses between its segments, would not reach the quota.
    pub fn body_bytes_per_second(&self) -> u64 {
        let rate = self.bytes_per_second().max(self.without_quota());
        rate.saturating_add(rate / 8)
    }

    /// The bytes of the backlog, if it takes minutes at the quota.
    pub fn backlog_behind_quota(&self) -> Option<u64> {
        let bytes = self.backlog_bytes();
        (bytes / BACKLOG_SECONDS > self.quota?).then_some(bytes)
    }

    fn without_quota(&self) -> u64 {
        let growth: u64 = self.demands.iter().map(|it| it.bytes_per_second).sum();
        (growth + growth / 8).max(BASE_BYTES_PER_SECOND) + self.backlog_bytes() / BACKLOG_SECONDS
    }

    fn backlog_bytes(&self) -> u64 {
        self.demands.iter().map(|it| it.backlog_bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// Uploads for `seconds` while logs grow at `bytes_per_second`, with a demand every 30 s. Returns the backlog.
    fn backlog_after(seconds: u64, bytes_per_second: u64, mut backlog_bytes: u64) -> u64 {
        let mut pace = Pace::default();
        for _ in 0..seconds / 30 {
            let demand = Demand {
                bytes_per_second,
                backlog_bytes,
            };
            pace.set_demand(0, demand);
            backlog_bytes = (backlog_bytes + 30 * bytes_per_second)
                .saturating_sub(30 * pace.bytes_per_second());
        }
        backlog_bytes
    }

    #[test]
    fn uploads_keep_up_with_any_load_and_end_any_backlog() {
        for rate in [0, 30 * MB, 50 * MB, 5_000 * MB] {
            assert_eq!(backlog_after(3_600, rate, 0), 0);
            assert_eq!(backlog_after(1_200, rate, 10_000_000 * MB), 0);
        }
    }

    #[test]
    fn the_demands_of_shards_add_up_and_a_quota_replaces_them() {
        let mut pace = Pace::default();
        let demand = |bytes_per_second| Demand {
            bytes_per_second,
            backlog_bytes: 120 * MB,
        };
        pace.set_demand(2, demand(90 * MB));
        pace.set_demand(0, demand(20 * MB));
        pace.set_demand(2, demand(60 * MB));
        assert_eq!(pace.bytes_per_second(), 92 * MB);
        for quota in [MB, 900 * MB] {
            pace.quota = Some(quota);
            assert_eq!(pace.bytes_per_second(), quota);
            assert!(pace.body_bytes_per_second() > quota.max(92 * MB));
            assert_eq!(
                pace.backlog_behind_quota(),
                (quota == MB).then_some(240 * MB)
            );
        }
    }
}
