//! The scenario shards: how evenly the shards of three chiplog brokers share a topic's partitions and CPU time.
//!
//! The placement is observed, not computed: one partition at a time gets a large record, and in each broker the shard
//! that writes it to a file has that partition's replica.

use generator::{BenchError, IoErrorContextExt, Result};

use super::BenchScenarioRunner;
use crate::cluster::{BROKERS, BenchPartitionLeaderPlacement, ThreeBrokerBenchCluster};
use crate::cluster_requests::{ClusterRequests, PartitionLeaderStatus};
use crate::scenario::BenchScenario::{ReplicatedMax, Shards};
use crate::shard_threads::{BrokerShardThreadsReading, BrokerShardUsage};
use crate::workloads::{self, NamedMetrics};

/// Far more than a checkpoint that another shard may write at the same time.
const PROBE_BYTES: usize = 512 * 1024;

/// What one shard of one broker has and does.
#[derive(Clone, Copy, Default)]
struct BrokerShardShare {
    led: u32,
    replicas: u32,
    cpu_ms: f64,
}

impl BenchScenarioRunner<'_> {
    /// Runs the scenario for each build of chiplog. Each run has a new topic, which may be placed differently.
    pub(super) fn shards(&mut self) -> Result<()> {
        let options = self.options;
        let settings = format!("num.shards={}\n", options.shards);
        let load = workloads::load(ReplicatedMax, options, 0.0);
        for side in options.broker_sides().filter(|side| !side.is_kafka()) {
            let cluster = ThreeBrokerBenchCluster::start(side, options, &self.dir, &settings)?;
            self.warm_up_jvms(Shards, side, &cluster.pids(), |_| {
                let result = cluster.produce(&self.client, "warm", load.clone())?;
                Ok(workloads::produce_figures(ReplicatedMax, &result))
            })?;
            for run in 0..options.runs {
                let topic = format!("shards-{run}");
                let in_turn = BenchPartitionLeaderPlacement::InTurn;
                cluster.create(&topic, options.shard_partitions, in_turn)?;
                cluster.wait_until_in_sync()?;
                self.settle((options.produce_gb * 4e9) as u64);
                let load = cluster.load_to(&topic, load.clone());
                let mut of_load = Vec::new();
                let usage = usage_during(&cluster, || {
                    of_load =
                        workloads::produce_figures(ReplicatedMax, &self.client.produce(load)?);
                    Ok(())
                })?;
                let share = |it: &BrokerShardUsage| BrokerShardShare {
                    cpu_ms: it.cpu.millis(),
                    ..BrokerShardShare::default()
                };
                let brokers = usage.iter().map(|it| it.iter().map(share).collect());
                let mut brokers: Vec<Vec<_>> = brokers.collect();
                // A page that is still dirty is not counted again.
                rustix::fs::sync();
                for partition in cluster.connect(BROKERS[0])?.leaderships()? {
                    count_replicas(&cluster, &partition, &mut brokers)?;
                }
                cluster.delete(&topic)?;
                println!("{}, run {run}, by shard:\n{}", side.name(), text(&brokers));
                self.keep(Shards, side, run, [figures(&brokers), of_load].concat());
            }
            cluster.remove()?;
        }
        Ok(())
    }
}

/// For each broker, what each of its shards used during `work`.
fn usage_during(
    cluster: &ThreeBrokerBenchCluster,
    work: impl FnOnce() -> Result<()>,
) -> Result<Vec<Vec<BrokerShardUsage>>> {
    let read = || {
        let readings = cluster
            .pids()
            .into_iter()
            .map(BrokerShardThreadsReading::of);
        let readings: Result<Vec<_>, _> = readings.collect();
        readings.context("reading the threads of a broker")
    };
    let before = read()?;
    work()?;
    let after = read()?;
    Ok(after
        .iter()
        .zip(&before)
        .map(|(after, before)| after.since(before))
        .collect())
}

/// Finds the shard of each broker that has the partition, and counts it there.
fn count_replicas(
    cluster: &ThreeBrokerBenchCluster,
    status: &PartitionLeaderStatus,
    brokers: &mut [Vec<BrokerShardShare>],
) -> Result<()> {
    let (topic, index) = &status.partition;
    let unwritten = || BenchError::Unusable(format!("{topic}-{index} accepts no writes"));
    if !BROKERS.contains(&status.leader) {
        return Err(unwritten());
    }
    let mut leader = cluster.connect(status.leader)?;
    let usage = usage_during(cluster, || {
        let written = leader.write_value_once(&[&status.partition], &vec![0; PROBE_BYTES])?;
        written.first().map(drop).ok_or_else(unwritten)
    })?;
    for ((id, usage), shards) in BROKERS.into_iter().zip(usage).zip(brokers) {
        let has_written =
            |(it, _): &(&BrokerShardUsage, _)| it.written_bytes >= PROBE_BYTES as u64 / 2;
        let mut writers = usage.iter().zip(shards).filter(has_written);
        let (Some((_, share)), None) = (writers.next(), writers.next()) else {
            return Err(BenchError::Unusable(format!(
                "the writes of broker {id}'s threads do not show which shard has {topic}-{index}: --data-dir must \
                 be on a disk, and without io_uring add --chiplog-override chiplog.segment.writes=inline"
            )));
        };
        share.replicas += 1;
        share.led += u32::from(id == status.leader);
    }
    Ok(())
}

fn text(brokers: &[Vec<BrokerShardShare>]) -> String {
    let mut out = String::new();
    for (id, shards) in BROKERS.into_iter().zip(brokers) {
        let mut line = |name: &str, value: fn(&BrokerShardShare) -> f64| {
            let cells: String = shards
                .iter()
                .map(|it| format!("{:7.0}", value(it)))
                .collect();
            out += &format!("broker {id}  {name:14}{cells}\n");
        };
        line("led partitions", |it| it.led.into());
        line("replicas", |it| it.replicas.into());
        line("CPU, ms", |it| it.cpu_ms);
    }
    out
}

fn figures(brokers: &[Vec<BrokerShardShare>]) -> NamedMetrics {
    let range = |value: fn(&BrokerShardShare) -> u32| {
        let values = brokers.iter().flatten().map(value);
        [values.clone().max(), values.min()].map(|it| f64::from(it.unwrap_or(0)))
    };
    let ([led_max, led_min], [replicas_max, replicas_min]) =
        (range(|it| it.led), range(|it| it.replicas));
    let busiest_over_mean = brokers.iter().map(|shards| {
        let cpu_ms = shards.iter().map(|it| it.cpu_ms);
        cpu_ms.clone().fold(0.0, f64::max) * shards.len() as f64 / cpu_ms.sum::<f64>()
    });
    vec![
        ("most partitions that a shard leads", led_max),
        ("fewest partitions that a shard leads", led_min),
        ("most replicas of a shard", replicas_max),
        ("fewest replicas of a shard", replicas_min),
        (
            "CPU of a broker's busiest shard ÷ mean",
            busiest_over_mean.fold(0.0, f64::max),
        ),
    ]
}
