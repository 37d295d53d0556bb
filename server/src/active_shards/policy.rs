//! Chooses the number of active shards from the load. Pure.
//!
//! Too few shards delay clients, and too many only cost CPU time. So the first sign of overload activates all shards, while
//! a light load has to last. It has to last longer after each overload, so that a load with bursts keeps all shards.

use std::time::Duration;

/// The CPU time that each remaining shard may get. The same load takes less on fewer shards.
const CORES_PER_SHARD: f64 = 0.8;
/// The bytes that each may write in a second, and those from which it is overloaded. Large writes cost as much on fewer
/// shards, and a shard that has many of them takes long to catch up after the kernel has delayed one.
const BYTES_PER_SHARD: f64 = 64e6;
const BYTES_PER_SHARD_MAX: f64 = 128e6;
/// A shard is overloaded from this share of its time on.
const BUSY_SHARE_MAX: f64 = 0.9;
/// From this share of its memory for requests on, a shard cannot use its journal.
const MEMORY_SHARE_MAX: f64 = 0.5;
/// With fewer writes, fewer shards would save nothing that is worth a move.
const WRITES_PER_SECOND_MIN: f64 = 100.0;
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(300);
/// After this time without an overload the delay is the shortest again.
const OVERLOAD_REMEMBERED_FOR: Duration = Duration::from_secs(600);

/// What the node did during `time`.
#[derive(Clone, Copy)]
pub struct Load {
    pub time: Duration,
    /// The CPU time of the shards and of the threads that work for them, for each second.
    pub cores: f64,
    /// That of the busiest shard. It includes the time in which that has waited for a CPU.
    pub busy_share: f64,
    /// The highest share of its memory for requests that a shard uses.
    pub memory_share: f64,
    pub writes: usize,
    /// Those of the writes that went to segments.
    pub bytes: usize,
}

pub struct Policy {
    shards: usize,
    /// How long fewer shards would have been enough, less the idle time, and the most that were needed meanwhile.
    light: (Duration, usize),
    /// How long that has to be.
    delay: Duration,
    since_overload: Duration,
}

impl Load {
    pub fn is_idle(&self) -> bool {
        (self.writes as f64) < WRITES_PER_SECOND_MIN * self.time.as_secs_f64()
    }

    fn fits(&self, shards: usize) -> bool {
        self.cores <= CORES_PER_SHARD * shards as f64 && self.byte_rate(shards) <= BYTES_PER_SHARD
    }

    /// For each shard and second.
    fn byte_rate(&self, shards: usize) -> f64 {
        self.bytes as f64 / self.time.as_secs_f64() / shards as f64
    }

    fn overload(&self, active: usize) -> Option<&'static str> {
        if self.busy_share.max(self.cores / active as f64) > BUSY_SHARE_MAX {
            return Some("a shard was busy nearly all the time");
        }
        if self.byte_rate(active) > BYTES_PER_SHARD_MAX {
            return Some("a shard has many bytes to write");
        }
        (self.memory_share > MEMORY_SHARE_MAX)
            .then_some("a shard uses half of its memory for requests")
    }
}

impl Policy {
    pub fn new(shards: usize) -> Policy {
        Policy {
            shards,
            light: Default::default(),
            delay: DELAY_MIN,
            since_overload: Duration::ZERO,
        }
    }

    /// Returns the number of shards after `active` ones have served `load`, and the reason if it is another.
    pub fn decide(&mut self, active: usize, load: &Load) -> (usize, &'static str) {
        if let Some(reason) = load.overload(active) {
            (self.light, self.since_overload) = Default::default();
            if active < self.shards {
                self.delay = DELAY_MAX.min(2 * self.delay);
            }
            return (self.shards, reason);
        }
        self.since_overload += load.time;
        if self.since_overload >= OVERLOAD_REMEMBERED_FOR {
            self.delay = DELAY_MIN;
        }
        // With a divisor, each active shard stands for the same number of homes.
        let mut divisors = (1..active).filter(|it| self.shards.is_multiple_of(*it));
        let enough = divisors.find(|it| load.fits(*it));
        let (time, needed) = self.light;
        self.light = match enough {
            None => Default::default(),
            Some(enough) if load.is_idle() => (time.saturating_sub(load.time), needed.max(enough)),
            Some(enough) => (time + load.time, needed.max(enough)),
        };
        match self.light.0 >= self.delay {
            true => (std::mem::take(&mut self.light).1, "the load is light"),
            false => (active, ""),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIGHT: Load = Load {
        time: Duration::from_millis(200),
        cores: 0.3,
        busy_share: 0.1,
        memory_share: 0.1,
        writes: 1000,
        bytes: 4_000_000,
    };

    fn of_cores(cores: f64) -> Load {
        Load { cores, ..LIGHT }
    }

    /// The changes on a node with 12 shards: the number of each sample, and the active shards after it.
    fn changes(phases: &[(usize, Load)]) -> Vec<(usize, usize)> {
        let (mut policy, mut active, mut changes) = (Policy::new(12), 12, Vec::new());
        let loads = phases.iter().flat_map(|(count, load)| vec![load; *count]);
        for (number, load) in (1..).zip(loads) {
            let next = policy.decide(active, load).0;
            if std::mem::replace(&mut active, next) != next {
                changes.push((number, next));
            }
        }
        changes
    }

    #[test]
    fn a_lasting_load_gets_the_smallest_divisor_for_its_peak() {
        assert_eq!(changes(&[(100, LIGHT)]), [(5, 1)]);
        assert_eq!(changes(&[(100, of_cores(3.3))]), [(5, 6)]);
        assert_eq!(changes(&[(100, of_cores(5.0))]), []);
        assert_eq!(
            changes(&[(1, of_cores(1.0)), (9, LIGHT)]),
            [(5, 2), (10, 1)]
        );
    }

    #[test]
    fn many_bytes_keep_shards_however_little_cpu_time_they_take() {
        let of_rate = |mb: usize| Load {
            bytes: mb * 200_000,
            ..LIGHT
        };
        assert_eq!(changes(&[(100, of_rate(200))]), [(5, 4)]);
        assert_eq!(changes(&[(5, of_rate(50)), (99, of_rate(100))]), [(5, 1)]);
    }

    #[test]
    fn an_idle_node_changes_nothing() {
        let idle = Load { writes: 5, ..LIGHT };
        assert_eq!(changes(&[(2, LIGHT), (10, idle)].repeat(50)), []);
        assert_eq!(changes(&[(5, LIGHT), (5000, idle)]), [(5, 1)]);
    }

    #[test]
    fn each_sign_of_overload_activates_all_shards_at_once() {
        let mut signs = [LIGHT; 4];
        (signs[0].cores, signs[1].busy_share, signs[2].memory_share) = (1.0, 1.0, 0.6);
        signs[3].bytes = 40_000_000;
        for sign in signs {
            assert_eq!(changes(&[(5, LIGHT), (1, sign)]), [(5, 1), (6, 12)]);
        }
    }

    #[test]
    fn bursts_keep_all_shards_until_they_end() {
        let mut phases = [(25, LIGHT), (1, of_cores(8.0))].repeat(100);
        assert_eq!(changes(&phases).last(), Some(&(3 * 26, 12)));
        phases.extend([(3000, LIGHT), (1, of_cores(8.0)), (10, LIGHT)]);
        assert_eq!(changes(&phases)[6..], [(2640, 1), (5601, 12), (5611, 1)]);
    }
}
