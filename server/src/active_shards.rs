//! Serves the partitions with as few shards as the load needs.
//!
//! A keyed request has batches for every shard. Each shard wakes for its part, writes its own journal, and is fetched from
//! by each follower. Under a light load that costs more than the records do.
//!
//! Five times a second the metadata shard measures the load, and `policy` chooses the number of active shards. A partition
//! whose home is shard `h` then belongs to shard `h % active`, and `move_partitions` brings it there. Connections
//! follow with their next request (`connection/shard_affinity`).
//!
//! Coordinators, share partitions and tiering keep state on the shard of a partition. So internal topics stay at home,
//! and all shards are active on a node that has share sessions or tiered storage.

mod barrier;
mod move_partitions;
mod policy;

use std::rc::Rc;
use std::time::{Duration, Instant};

use broker::shard::Shard;

use self::move_partitions::Mover;
use self::policy::{Load, Policy};

const INTERVAL: Duration = Duration::from_millis(200);
/// The time of other threads counts up to this multiple of the shards' own. Those that write for the shards take no
/// more, and the others, such as the cleaner's, would not gain from more shards.
const OTHER_TIME_FACTOR_MAX: u32 = 2;

/// The counters of the node at one time.
struct Sample {
    at: Instant,
    cpu: Duration,
    shards: Vec<ShardSample>,
}

struct ShardSample {
    cpu: Duration,
    busy: Duration,
    memory_share: f64,
    /// Since the sample before.
    writes: usize,
    bytes: usize,
    partitions: usize,
}

/// Runs on the metadata shard until the node stops.
pub async fn adapt_forever(shard: Rc<Shard>) {
    let (node, all) = (&shard.node, shard.count());
    if all == 1 || node.remote.is_some() {
        return;
    }
    let (mut policy, mut mover) = (Policy::new(all), Mover::default());
    let mut before = Sample::take(&shard).await;
    loop {
        ring::timer::sleep(INTERVAL).await;
        let sample = Sample::take(&shard).await;
        if shard.is_stopping() || node.is_leaving() {
            return;
        }
        let (load, former) = (sample.load_since(&before), node.active_shards());
        let fixed = match node.share_sessions.counts() {
            (0, _) => {
                (shard.live().active_shards).map(|it| (it.min(all), "chiplog.active.shards is set"))
            }
            _ => Some((all, "share groups need all shards")),
        };
        let (active, reason) = fixed.unwrap_or_else(|| policy.decide(former, &load));
        if active != former {
            let cores = format_args!("{:.2}", load.cores);
            tracing::info!(%cores, "{active} of {all} shards are active now, because {reason}");
        }
        // New partitions begin at home, and may stay there while the node is idle.
        if active == all || fixed.is_some() || !load.is_idle() {
            let partitions = sample.shards.iter().map(|it| it.partitions).sum();
            mover.run(&shard, active, partitions).await;
        }
        node.set_active_shards(active);
        before = sample;
    }
}

impl Sample {
    async fn take(shard: &Rc<Shard>) -> Sample {
        let shards = shard.on_all(async |there| {
            let pool = ring::buffer::pool();
            ShardSample {
                cpu: ring::thread_cpu_time(),
                busy: ring::busy_time().busy,
                memory_share: pool.in_use_bytes() as f64 / pool.limit_bytes() as f64,
                writes: there.log_writer.writes.take(),
                bytes: there.log_writer.bytes.take(),
                partitions: there.partition_count(),
            }
        });
        Sample {
            shards: shards.await,
            cpu: ring::process_cpu_time(),
            at: Instant::now(),
        }
    }

    fn load_since(&self, before: &Sample) -> Load {
        let time = self.at - before.at;
        let (mut cpu, mut busy) = (Duration::ZERO, Duration::ZERO);
        for (now, then) in self.shards.iter().zip(&before.shards) {
            cpu += now.cpu.saturating_sub(then.cpu);
            busy = busy.max(now.busy - then.busy);
        }
        let of_process = self.cpu.saturating_sub(before.cpu);
        Load {
            time,
            cores: (of_process.min(cpu * (1 + OTHER_TIME_FACTOR_MAX))).div_duration_f64(time),
            busy_share: busy.div_duration_f64(time),
            memory_share: (self.shards.iter()).fold(0.0, |max, it| it.memory_share.max(max)),
            writes: self.shards.iter().map(|it| it.writes).sum(),
            bytes: self.shards.iter().map(|it| it.bytes).sum(),
        }
    }
}
