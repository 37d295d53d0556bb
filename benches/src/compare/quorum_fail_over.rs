//! Measures a cluster of three combined nodes: its start, and the time without service after kill -9 of a leader of
//! partitions or of the active controller.
//!
//! A timeout counts from the last contact. So a proxy records the heartbeats of the leader that is killed, and the
//! voters get a record just before the controller is killed. The time beyond a timeout is counted from the earliest
//! moment at which it can end.
//!
//! Frequent heartbeats would be unfair: in Kafka 4 their interval is also their timeout.

use std::path::Path;

use generator::Result;
use generator::clock::Nanos;
use rustix::process::Signal;

use crate::availability_probe::PartitionWriteAvailabilityProbe;
use crate::cluster::{BROKERS, BenchPartitionLeaderPlacement, ThreeBrokerBenchCluster, reach};
use crate::cluster_requests::ClusterRequests;
use crate::fail_over::{grow, kill, resident_mib_max};
use crate::heartbeat_proxy::LastBrokerHeartbeat;
use crate::options::{BrokerComparisonBenchOptions, BrokerComparisonBenchParticipant};
use crate::scenario_runner::IDLE;
use crate::workloads::NamedMetrics;

/// It leads all partitions, and is never the active controller when a node is killed.
const LEADER: i32 = BROKERS[2];
/// The default of `controller.quorum.fetch.timeout.ms`.
const FETCH_TIMEOUT_MS: u32 = 2_000;
const LOOK_AGAIN_AFTER: Nanos = Nanos(5_000_000);
const SETTINGS: &str = "min.insync.replicas=2\nauto.leader.rebalance.enable=false\n";

/// Starts a new cluster with the default timeouts, writes a record, and lets the cluster idle. Formatting is not measured.
pub fn of_start(
    side: BrokerComparisonBenchParticipant,
    options: &BrokerComparisonBenchOptions,
    dir: &Path,
) -> Result<NamedMetrics> {
    let (cluster, begun) =
        ThreeBrokerBenchCluster::start_combined(side, options, dir, SETTINGS, Ok)?;
    cluster.create("first", 1, BenchPartitionLeaderPlacement::InTurn)?;
    PartitionWriteAvailabilityProbe::start(&cluster, LEADER)?;
    let written_ms = begun.elapsed().millis();
    IDLE.pause();
    let resident_mib = resident_mib_max(&cluster)?;
    cluster.remove()?;
    Ok(vec![
        ("start to the first acknowledged write, ms", written_ms),
        (
            "largest node's resident memory when idle, MiB",
            resident_mib,
        ),
    ])
}

/// Kills the leader of this number of partitions, and the active controller. Each kill has a new cluster, so that no
/// figure includes the recovery from another.
pub fn of_kills(
    side: BrokerComparisonBenchParticipant,
    options: &BrokerComparisonBenchOptions,
    dir: &Path,
    partitions: u32,
) -> Result<NamedMetrics> {
    let settings = format!(
        "{SETTINGS}broker.session.timeout.ms={}\n\
         controller.quorum.fetch.timeout.ms={FETCH_TIMEOUT_MS}\n",
        options.session_ms
    );
    let leaders = BenchPartitionLeaderPlacement::Only(LEADER);
    let mut times = NamedMetrics::new();
    for kills_leader in [true, false] {
        let heartbeat = LastBrokerHeartbeat::of(LEADER);
        let route = |address| match kills_leader {
            true => heartbeat.proxy_for(address),
            false => Ok(address),
        };
        let (mut cluster, _) =
            ThreeBrokerBenchCluster::start_combined(side, options, dir, &settings, route)?;
        // A restart of the leader takes less time with one partition.
        grow(&cluster, 0, 1, leaders)?;
        settle(&mut cluster)?;
        grow(&cluster, 1, partitions, leaders)?;
        let controller = settle(&mut cluster)?;
        times.extend(match kills_leader {
            true => kill_leader(&mut cluster, controller, &heartbeat, options.session_ms)?,
            false => kill_controller(&mut cluster, controller, options.session_ms)?,
        });
        cluster.remove()?;
    }
    let name = |name| &*format!("{partitions} partitions, {name}, ms").leak();
    Ok(times.into_iter().map(|(it, ms)| (name(it), ms)).collect())
}

fn kill_leader(
    cluster: &mut ThreeBrokerBenchCluster,
    controller: i32,
    heartbeat: &LastBrokerHeartbeat,
    session_ms: u32,
) -> Result<NamedMetrics> {
    let mut probe = PartitionWriteAvailabilityProbe::start(cluster, controller)?;
    let earlier = heartbeat.sent_at();
    let sent_at = reach("the leader sends a heartbeat", LOOK_AGAIN_AFTER, || {
        heartbeat.sent_at().filter(|it| Some(*it) != earlier)
    })?;
    let (killed, _) = kill(cluster, LEADER)?;
    let written = probe.write_to_all()?;
    let beyond_ms = written.since(sent_at).millis() - f64::from(session_ms);
    Ok(vec![
        (
            "leader: kill -9 to writes in all",
            written.since(killed).millis(),
        ),
        ("leader: beyond the timeout", beyond_ms),
    ])
}

fn kill_controller(
    cluster: &mut ThreeBrokerBenchCluster,
    controller: i32,
    session_ms: u32,
) -> Result<NamedMetrics> {
    let mut probe = PartitionWriteAvailabilityProbe::start(cluster, LEADER)?;
    let mut admin = cluster.connect(LEADER)?;
    // The first change also opens the connection on which the node forwards requests.
    admin.commit_metadata_record(1)?;
    let before_last_fetch = Nanos::now();
    admin.commit_metadata_record(2)?;
    let (killed, _) = kill(cluster, controller)?;
    let election_ms_min = f64::from(FETCH_TIMEOUT_MS) - killed.since(before_last_fetch).millis();
    // All preferred replicas lead, so this changes nothing. Only an active controller responds without an error.
    reach("another controller is active", LOOK_AGAIN_AFTER, || {
        cluster.connect(LEADER).ok()?.elect_preferred_leaders().ok()
    })?;
    let elected_ms = killed.elapsed().millis();
    // The killed node is in all ISRs until its session ends, which begins again at the new controller.
    let written_ms = probe.write_to_all()?.since(killed).millis();

    let both_ms_min = election_ms_min + f64::from(session_ms);
    Ok(vec![
        ("controller: kill -9 to an admin response", elected_ms),
        (
            "controller: beyond the timeout",
            elected_ms - election_ms_min,
        ),
        ("controller: kill -9 to writes in all", written_ms),
        ("controller: beyond both timeouts", written_ms - both_ms_min),
    ])
}

/// Waits until all partitions have a record on disk, all replicas are in sync, and the preferred ones lead. Returns the
/// active controller. While that is the leader of the partitions, it is restarted.
fn settle(cluster: &mut ThreeBrokerBenchCluster) -> Result<i32> {
    loop {
        PartitionWriteAvailabilityProbe::start(cluster, LEADER)?;
        rustix::fs::sync();
        cluster.restore_leaders()?;
        let active = reach("the voters agree on a leader", LOOK_AGAIN_AFTER, || {
            let mut stored = cluster.brokers.iter().map(|it| it.stored_quorum_leader());
            let first = stored.next()??;
            stored.all(|it| it == Some(first)).then_some(first)
        })?;
        if active != LEADER {
            return Ok(active);
        }
        let node = cluster.broker_mut(LEADER);
        node.process.signal(Signal::TERM);
        reach("the node has ended", LOOK_AGAIN_AFTER, || {
            node.process.has_ended().then_some(())
        })?;
        node.spawn_again()?;
        node.wait_for_response()?;
        cluster.restore_leaders()?;
    }
}
