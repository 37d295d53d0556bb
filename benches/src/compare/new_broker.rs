//! Measures how the balancer fills a fourth broker, and the p99 of a producer before and meanwhile. The brokers replicate
//! over TLS, as those of `chiplog cluster init` do.

use std::path::Path;

use generator::admin_client::BenchAdminClient;
use generator::clock::Nanos;
use generator::{BenchError, Result};
use protocol::balancer::State;
use protocol::messages::describe_cluster::DescribeClusterRequest;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponsePartition,
};

use crate::broker::{Broker, Setup};
use crate::cluster::{self, NODES, reach};
use crate::options::Options;
use crate::results::Figures;
use crate::servers::add_tls_listener;
use crate::side::Side;
use crate::steady_consumer;
use crate::steady_producer::{self, PARTITIONS, RECORD_INTERVAL, Records, TOPIC, Waits};

pub const FIGURES: [&str; 6] = [BYTES, TRAFFIC, MOVED, DURATION, BEFORE, MEANWHILE];
const BYTES: &str = "its bytes, % of the mean";
const TRAFFIC: &str = "its traffic, % of the mean";
const MOVED: &str = "bytes moved, % of a quarter";
const DURATION: &str = "time of the moves, s";
const BEFORE: &str = "p99 before, ms";
const MEANWHILE: &str = "p99 during the moves, ms";

const BYTES_PER_SECOND: f64 = 6e6;
/// The partitions belong to six groups in turn. The share of a group is in inverse proportion to its divisor.
const BACKLOG_DIVISORS: [f64; 6] = [1.0, 2.0, 3.0, 4.0, 5.0, 6.0];
const RATE_DIVISORS: [f64; 6] = [3.0, 1.0, 5.0, 2.0, 6.0, 4.0];
const POLL_INTERVAL: Nanos = Nanos(100_000_000);
/// The balancer's state comes with heartbeats, so it may be this old.
const STATE_DELAY: Nanos = Nanos(5_000_000_000);
/// A broker reports the rates of its last interval of 5 s, which began up to this long ago.
const RATES_AGE_MAX: Nanos = Nanos(10_000_000_000);
const BROKER_RESOURCE: i8 = 4;

/// What the metadata has shown of the moves.
#[derive(Default)]
struct Moves {
    first_at: Option<Nanos>,
    last_at: Nanos,
    /// How many replicas each partition has got.
    copies: [usize; PARTITIONS],
    now: Vec<MetadataResponsePartition>,
}

/// Runs a new cluster once. Its backlog is half of `--produce-gb`, and the time before the moves half of
/// `--steady-seconds`, which is also `chiplog.balance.wait.ms`.
pub fn measure(side: &Side, options: &Options, dir: &Path) -> Result<Figures> {
    let mut setup = Setup {
        settings: "inter.broker.listener.name=SSL\n".to_owned(),
        ..Setup::default()
    };
    add_tls_listener(&mut setup, &dir.join(side.name))?;
    let mut nodes = steady_producer::start_cluster(side, setup, dir)?;
    let config = steady_producer::config(&nodes);
    steady_producer::write_backlog(
        &config,
        skewed(options.produce_gb * 0.5e9, BACKLOG_DIVISORS),
    )?;
    rustix::fs::sync();
    let calm = Nanos::from_seconds(options.steady_seconds / 2.0);
    let per_round = RATE_DIVISORS.len();
    let turn_seconds = RECORD_INTERVAL.seconds() * (PARTITIONS / per_round) as f64;
    let bytes = skewed(BYTES_PER_SECOND * turn_seconds, RATE_DIVISORS);
    let records = Records { bytes, per_round };
    let mut add_broker = |waits: &Waits| {
        let admin = &mut nodes[0].connect()?;
        waits.until(Nanos::now().plus(RATES_AGE_MAX))?;
        enable_balancer(admin, calm)?;
        reach("the balancer rests", POLL_INTERVAL, || {
            is_at_rest(admin).ok()?.then_some(())
        })?;
        let before = waits.p99_ms(Nanos::now(), calm)?;
        nodes.push(cluster::add_broker(side, &nodes[0], &dir.join(side.name))?);
        let moves = Moves::watch(admin)?;
        moves.figures(&nodes, records.bytes, before, waits)
    };
    let figures = steady_consumer::beside(&config, is_consumed, || {
        steady_producer::beside(side, &config, records, &mut add_broker)
    })?;
    nodes.into_iter().try_for_each(Broker::remove)?;
    Ok(figures)
}

impl Moves {
    /// Returns when the balancer has moved something, and rests again.
    fn watch(admin: &mut BenchAdminClient) -> Result<Self> {
        let mut moves = Self::default();
        reach("the new broker is filled", POLL_INTERVAL, || {
            let has_ended = moves.poll(admin).map(|it| it.then_some(()));
            has_ended.transpose()
        })??;
        Ok(moves)
    }

    fn poll(&mut self, admin: &mut BenchAdminClient) -> Result<bool> {
        let topic = MetadataRequestTopic {
            name: Some(TOPIC.into()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            ..MetadataRequest::default()
        };
        let topics = admin.call(&request)?.topics.into_iter();
        let mut partitions = Vec::from_iter(topics.flat_map(|it| it.partitions));
        partitions.sort_by_key(|it| it.partition_index);
        let is_moving = partitions.iter().any(|it| it.replica_nodes.len() > NODES);
        if is_moving || (!self.now.is_empty() && partitions != self.now) {
            self.last_at = Nanos::now();
            self.first_at.get_or_insert(self.last_at);
        }
        for (was, is) in self.now.iter().zip(&partitions) {
            let added = (is.replica_nodes.iter()).filter(|it| !was.replica_nodes.contains(it));
            self.copies[is.partition_index as usize] += added.count();
        }
        self.now = partitions;
        Ok(self.first_at.is_some() && self.last_at.elapsed() > STATE_DELAY && is_at_rest(admin)?)
    }

    fn figures(
        &self,
        nodes: &[Broker],
        record_bytes: [usize; PARTITIONS],
        before: f64,
        waits: &Waits,
    ) -> Result<Figures> {
        let first_at = self.first_at.expect("something has moved");
        let duration = self.last_at.since(first_at);
        let (mut bytes, mut traffic, mut moved) = ([0.0; NODES + 1], [0.0; NODES + 1], 0.0);
        for partition in &self.now {
            let (index, leader) = (partition.partition_index, partition.leader_id as usize - 1);
            let size = nodes[leader].segment_bytes(TOPIC, index)? as f64;
            let rate = record_bytes[index as usize] as f64;
            for id in &partition.replica_nodes {
                bytes[*id as usize - 1] += size;
                traffic[*id as usize - 1] += rate;
            }
            traffic[leader] += rate * (NODES - 1 + usize::from(is_consumed(index))) as f64;
            moved += size * self.copies[index as usize] as f64;
        }
        let mean = |all: &[f64]| all.iter().sum::<f64>() / all.len() as f64;
        Ok(vec![
            (BYTES, 100.0 * bytes[NODES] / mean(&bytes)),
            (TRAFFIC, 100.0 * traffic[NODES] / mean(&traffic)),
            (MOVED, 100.0 * moved / mean(&bytes)),
            (DURATION, duration.seconds()),
            (BEFORE, before),
            (MEANWHILE, waits.p99_ms(first_at, duration)?),
        ])
    }
}

/// The consumer reads the first three groups.
fn is_consumed(partition: i32) -> bool {
    partition as usize % RATE_DIVISORS.len() < 3
}

/// Divides `sum` among the partitions.
fn skewed(sum: f64, divisors: [f64; 6]) -> [usize; PARTITIONS] {
    let weights: [f64; PARTITIONS] = std::array::from_fn(|it| 1.0 / divisors[it % divisors.len()]);
    weights.map(|it| (sum * it / weights.iter().sum::<f64>()) as usize)
}

/// Only now, so that the balancer does not take the backlog for traffic.
fn enable_balancer(admin: &mut BenchAdminClient, wait: Nanos) -> Result<()> {
    let set = |(name, value): (&'static str, String)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..AlterableConfig::default()
    };
    let settings = [
        ("chiplog.balance.enable", "true".to_owned()),
        ("chiplog.balance.wait.ms", format!("{:.0}", wait.millis())),
    ];
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: "".into(),
            configs: settings.map(set).into(),
        }],
        validate_only: false,
    };
    let mut results = admin.call(&request)?.responses.into_iter();
    results
        .try_for_each(|it| BenchError::rejected(|| "enabling the balancer".into(), it.error_code))
}

/// The disk of this machine may be more than 80% full.
fn is_at_rest(admin: &mut BenchAdminClient) -> Result<bool> {
    let state = admin
        .call(&DescribeClusterRequest::default())?
        .chiplog_balancer;
    Ok([State::AtRest as i8, State::CannotRelieve as i8].contains(&state))
}
