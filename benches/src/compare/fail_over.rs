//! Measures how long partitions accept no writes when a leader, the controller or the whole cluster ends.
//!
//! A killed broker is replaced when its session expires. When that is depends on its last ping, so times
//! are also given from the session's end, which a watch in ZooKeeper reports. KRaft has no such watch.

use std::path::Path;

use generator::clock::Nanos;
use generator::process_cost::ProcessResourceUsage;
use generator::{BenchError, IoErrorContextExt, Result};
use rustix::process::Signal;

use crate::availability_probe::PartitionWriteAvailabilityProbe;
use crate::broker::BenchBroker;
use crate::cluster::{
    BROKERS, BenchClusterMetadataServer, BenchPartitionLeaderPlacement, ThreeBrokerBenchCluster,
    reach,
};
use crate::cluster_requests::ClusterRequests;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::workloads::NamedMetrics;

/// The roles in the fail-over scenario.
const CONTROLLER: i32 = BROKERS[0];
const BYSTANDER: i32 = BROKERS[1];
const LEADER: i32 = BROKERS[2];

/// The most partitions of one topic, so that its creation completes in time.
const TOPIC_PARTITIONS_MAX: u32 = 500;
const LOOK_AGAIN_AFTER: Nanos = Nanos(10_000_000);

/// Kills and stops the leader of more and more partitions. Each side keeps its cluster for all runs.
pub fn of_leaders(
    options: &BrokerComparisonBenchOptions,
    mut clusters: Vec<(BrokerComparisonBenchParticipant, ThreeBrokerBenchCluster)>,
    mut keep: impl FnMut(BrokerComparisonBenchParticipant, usize, NamedMetrics),
) -> Result<()> {
    let mut counts = options.led_partitions.clone();
    counts.sort_unstable();
    let mut existing = 0;
    for count in counts {
        for (side, cluster) in &mut clusters {
            grow(
                cluster,
                existing,
                count,
                BenchPartitionLeaderPlacement::Only(LEADER),
            )?;
            // The JVMs that remain load the classes of a fail-over during their first one.
            if side.is_kafka() && existing == 0 && options.warmup > 0.0 {
                kill_leader(cluster)?;
                stop_leader(cluster)?;
            }
        }
        existing = count;
        let names = [
            "kill -9 to writes in all, ms",
            "session's end to writes in all, ms",
            "controlled shutdown, longest gap, ms",
            "controlled shutdown, until the exit, ms",
        ];
        let names = names.map(|name| &*format!("leader of {count}: {name}").leak());
        for run in 0..options.runs {
            for (side, cluster) in &mut clusters {
                let times = [kill_leader(cluster)?, stop_leader(cluster)?.map(Some)].concat();
                let named = names.into_iter().zip(times);
                let figures = named.filter_map(|(name, time)| Some((name, time?.millis())));
                keep(*side, run, figures.collect());
            }
        }
    }
    clusters
        .into_iter()
        .try_for_each(|(_, cluster)| cluster.remove())
}

/// Restarts a new cluster with many partitions, and kills its controller if that is a broker. Such a cluster is busy
/// even without clients, so only one runs at a time.
pub fn of_large_cluster(
    side: BrokerComparisonBenchParticipant,
    options: &BrokerComparisonBenchOptions,
    dir: &Path,
) -> Result<NamedMetrics> {
    let mut cluster = start(side, options, dir)?;
    let begun = Nanos::now();
    grow(
        &cluster,
        0,
        options.cluster_partitions,
        BenchPartitionLeaderPlacement::InTurn,
    )?;
    let probe = PartitionWriteAvailabilityProbe::start(&cluster, BYSTANDER)?;
    let mut figures = vec![("creation to writes in all, s", seconds_since(begun))];
    figures.extend(restart_all(&mut cluster, probe)?);
    cluster.restore_leaders()?;
    let resident = resident_mib_max(&cluster)?;
    figures.push(("largest broker's resident memory, MiB", resident));
    if !side.has_kraft_controller() {
        figures.extend(kill_controller(&mut cluster)?);
    }
    cluster.remove()?;
    Ok(figures)
}

/// Starts a cluster with short sessions, whose leaders change only when a broker ends.
pub fn start(
    side: BrokerComparisonBenchParticipant,
    options: &BrokerComparisonBenchOptions,
    dir: &Path,
) -> Result<ThreeBrokerBenchCluster> {
    let session_ms = options.session_ms;
    let session = match side.has_kraft_controller() {
        // ZooKeeper's client also pings after a third of the timeout.
        true => format!(
            "broker.session.timeout.ms={session_ms}\nbroker.heartbeat.interval.ms={}\n",
            session_ms / 3
        ),
        false => format!(
            "zookeeper.session.timeout.ms={session_ms}\nzookeeper.connection.timeout.ms=18000\n"
        ),
    };
    let settings = session + "min.insync.replicas=2\nauto.leader.rebalance.enable=false\n";
    ThreeBrokerBenchCluster::start(side, options, dir, &settings)
}

/// Creates topics until the cluster has `wanted` partitions.
pub fn grow(
    cluster: &ThreeBrokerBenchCluster,
    existing: u32,
    wanted: u32,
    leaders: BenchPartitionLeaderPlacement,
) -> Result<()> {
    for first in (existing..wanted).step_by(TOPIC_PARTITIONS_MAX as usize) {
        let partitions = TOPIC_PARTITIONS_MAX.min(wanted - first);
        cluster.create(&format!("from-{first}"), partitions, leaders)?;
    }
    Ok(())
}

/// The times until all partitions have acknowledged a write: from the signal, and from the session's end.
fn kill_leader(cluster: &mut ThreeBrokerBenchCluster) -> Result<[Option<Nanos>; 2]> {
    let mut probe = PartitionWriteAvailabilityProbe::start(cluster, BYSTANDER)?;
    let (killed, expired) = kill(cluster, LEADER)?;
    let written = probe.write_to_all()?;
    restore_leader(cluster)?;
    Ok([Some(killed), expired].map(|from| from.map(|it| written.since(it))))
}

/// The longest time without an acknowledgement, and the time until the process has ended.
fn stop_leader(cluster: &mut ThreeBrokerBenchCluster) -> Result<[Nanos; 2]> {
    let mut probe = PartitionWriteAvailabilityProbe::start(cluster, BYSTANDER)?;
    let process = &mut cluster.broker_mut(LEADER).process;
    let (begun, mut took) = (Nanos::now(), None);
    process.signal(Signal::TERM);
    let gap = probe.longest_gap(|| {
        took = took.or_else(|| process.has_ended().then(|| begun.elapsed()));
        took.is_some()
    })?;
    restore_leader(cluster)?;
    Ok([gap, took.expect("the probe ends after the process")])
}

fn restore_leader(cluster: &mut ThreeBrokerBenchCluster) -> Result<()> {
    let leader = cluster.broker_mut(LEADER);
    leader.spawn_again()?;
    leader.wait_for_response()?;
    cluster.restore_leaders()?;
    match cluster.controller()? {
        CONTROLLER => Ok(()),
        _ => Err(BenchError::Unusable(
            "the controller lost its session: raise --session-ms".to_owned(),
        )),
    }
}

/// Stops all brokers at once with SIGTERM, and starts them at once.
fn restart_all(
    cluster: &mut ThreeBrokerBenchCluster,
    mut probe: PartitionWriteAvailabilityProbe,
) -> Result<NamedMetrics> {
    let begun = Nanos::now();
    for broker in &mut cluster.brokers {
        broker.process.signal(Signal::TERM);
    }
    reach("all brokers have ended", LOOK_AGAIN_AFTER, || {
        let mut brokers = cluster.brokers.iter_mut();
        brokers.all(|it| it.process.has_ended()).then_some(())
    })?;
    let mut figures = vec![("restart: SIGTERM to the last exit, s", seconds_since(begun))];
    let begun = Nanos::now();
    cluster
        .brokers
        .iter_mut()
        .try_for_each(BenchBroker::spawn_again)?;
    cluster
        .brokers
        .iter_mut()
        .try_for_each(BenchBroker::wait_for_response)?;
    figures.push(("restart: start to all responding, s", seconds_since(begun)));
    probe.write_to_all()?;
    figures.push(("restart: start to writes in all, s", seconds_since(begun)));
    cluster.wait_until_in_sync()?;
    figures.push(("restart: start to all in sync, s", seconds_since(begun)));
    Ok(figures)
}

/// Kills the controller, which also leads a third of the partitions and follows the others.
fn kill_controller(cluster: &mut ThreeBrokerBenchCluster) -> Result<NamedMetrics> {
    let controller = cluster.controller()?;
    let other = controller % BROKERS.len() as i32 + 1;
    let mut probe = PartitionWriteAvailabilityProbe::start(cluster, other)?;
    let (killed, expired) = kill(cluster, controller)?;
    let expired = expired.expect("only clusters with ZooKeeper have a broker as their controller");
    let announced = reach("another controller is known", LOOK_AGAIN_AFTER, || {
        let known = cluster.connect(other).ok()?.membership().ok()?.controller;
        (known >= 0 && known != controller).then(|| seconds_since(expired))
    })?;
    probe.write_to_all()?;
    let (from_kill, from_expiry) = (seconds_since(killed), seconds_since(expired));
    Ok(vec![
        ("controller: kill -9 to writes in all, s", from_kill),
        ("controller: session's end to a new one, s", announced),
        ("controller: session's end to writes in all, s", from_expiry),
    ])
}

/// Kills a broker and returns that time. With ZooKeeper it waits for the end of the session, and returns its time too.
pub fn kill(cluster: &mut ThreeBrokerBenchCluster, id: i32) -> Result<(Nanos, Option<Nanos>)> {
    let watch = match &cluster.metadata_server {
        BenchClusterMetadataServer::ZooKeeper(zookeeper) => Some(zookeeper.watch(id)?),
        BenchClusterMetadataServer::KRaft { .. } | BenchClusterMetadataServer::Brokers => None,
    };
    let (killed, process) = (Nanos::now(), &mut cluster.broker_mut(id).process);
    process.signal(Signal::KILL);
    let expired = watch.map(|it| it.wait_for_deletion()).transpose()?;
    // Until then it could still acknowledge a write.
    reach("the killed broker has ended", LOOK_AGAIN_AFTER, || {
        process.has_ended().then_some(())
    })?;
    Ok((killed, expired))
}

pub fn resident_mib_max(cluster: &ThreeBrokerBenchCluster) -> Result<f64> {
    let mut kib_max = 0;
    for pid in cluster.pids() {
        let usage = ProcessResourceUsage::of(pid).context("reading a broker's cost")?;
        kib_max = usage.rss_kib.max(kib_max);
    }
    Ok(kib_max as f64 / 1024.0)
}

fn seconds_since(earlier: Nanos) -> f64 {
    earlier.elapsed().seconds()
}
