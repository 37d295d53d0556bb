//! Measures how long partitions accept no writes when a leader, the controller or the whole cluster ends.
//!
//! A killed broker is replaced when its ZooKeeper session expires. When that is depends on its last ping, so times
//! are also given from the session's end, which a watch in ZooKeeper reports.

use std::path::Path;

use benches::Error;
use benches::clock::Nanos;
use rustix::process::Signal;

use crate::broker::Broker;
use crate::loads::Figures;
use crate::members::{BROKERS, Leaders, Members, reach};
use crate::options::{Options, Side};
use crate::probe::Probe;

/// The roles in the fail-over scenario.
const CONTROLLER: i32 = BROKERS[0];
const BYSTANDER: i32 = BROKERS[1];
const LEADER: i32 = BROKERS[2];

/// The most partitions of one topic, so that its creation completes in time.
const TOPIC_PARTITIONS_MAX: u32 = 500;
const LOOK_AGAIN_AFTER: Nanos = Nanos(10_000_000);

/// Kills and stops the leader of more and more partitions. Each side keeps its cluster for all runs.
pub fn of_leaders(
    options: &Options,
    dir: &Path,
    mut keep: impl FnMut(Side, usize, Figures),
) -> Result<(), Error> {
    let clusters = options
        .broker_sides()
        .map(|side| Ok((side, start(side, options, dir)?)));
    let mut clusters = clusters.collect::<Result<Vec<_>, Error>>()?;
    let mut counts = options.led_partitions.clone();
    counts.sort_unstable();
    let mut existing = 0;
    for count in counts {
        for (_, members) in &clusters {
            grow(members, existing, count, Leaders::Only(LEADER))?;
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
            for (side, members) in &mut clusters {
                let times = [kill_leader(members)?, stop_leader(members)?];
                let millis = times.as_flattened().iter().map(|it| it.seconds() * 1e3);
                keep(*side, run, names.into_iter().zip(millis).collect());
            }
        }
    }
    clusters
        .into_iter()
        .try_for_each(|(_, members)| members.remove())
}

/// Restarts a new cluster with many partitions, and kills its controller. Such a cluster is busy even without
/// clients, so only one runs at a time.
pub fn of_large_cluster(side: Side, options: &Options, dir: &Path) -> Result<Figures, Error> {
    let mut members = start(side, options, dir)?;
    let begun = Nanos::now();
    grow(&members, 0, options.cluster_partitions, Leaders::InTurn)?;
    let probe = Probe::start(&members, BYSTANDER)?;
    let mut figures = vec![("creation to writes in all, s", seconds_since(begun))];
    figures.extend(restart_all(&mut members, probe)?);
    members.restore_leaders()?;
    figures.extend(kill_controller(&mut members)?);
    members.remove()?;
    Ok(figures)
}

fn start(side: Side, options: &Options, dir: &Path) -> Result<Members, Error> {
    let settings = format!(
        "zookeeper.session.timeout.ms={}\n\
         zookeeper.connection.timeout.ms=18000\n\
         min.insync.replicas=2\n\
         auto.leader.rebalance.enable=false\n",
        options.session_ms
    );
    Members::start(side, options, dir, &settings)
}

/// Creates topics until the cluster has `wanted` partitions.
fn grow(members: &Members, existing: u32, wanted: u32, leaders: Leaders) -> Result<(), Error> {
    for first in (existing..wanted).step_by(TOPIC_PARTITIONS_MAX as usize) {
        let partitions = TOPIC_PARTITIONS_MAX.min(wanted - first);
        members.create(&format!("from-{first}"), partitions, leaders)?;
    }
    Ok(())
}

/// The times until all partitions have acknowledged a write: from the signal, and from the session's end.
fn kill_leader(members: &mut Members) -> Result<[Nanos; 2], Error> {
    let mut probe = Probe::start(members, BYSTANDER)?;
    let (killed, expired) = kill(members, LEADER)?;
    let written = probe.write_to_all()?;
    restore_leader(members)?;
    Ok([written.since(killed), written.since(expired)])
}

/// The longest time without an acknowledgement, and the time until the process has ended.
fn stop_leader(members: &mut Members) -> Result<[Nanos; 2], Error> {
    let mut probe = Probe::start(members, BYSTANDER)?;
    let process = members.broker_mut(LEADER).process();
    let (begun, mut took) = (Nanos::now(), None);
    process.signal(Signal::TERM);
    let gap = probe.longest_gap(|| {
        took = took.or_else(|| process.has_ended().then(|| Nanos::now().since(begun)));
        took.is_some()
    })?;
    restore_leader(members)?;
    Ok([gap, took.expect("the probe ends after the process")])
}

fn restore_leader(members: &mut Members) -> Result<(), Error> {
    let leader = members.broker_mut(LEADER);
    leader.spawn_again()?;
    leader.wait_for_answer()?;
    members.restore_leaders()?;
    match members.controller()? {
        CONTROLLER => Ok(()),
        _ => Err(Error::Unusable(
            "the controller lost its session: raise --session-ms".to_owned(),
        )),
    }
}

/// Stops all brokers at once with SIGTERM, and starts them at once.
fn restart_all(members: &mut Members, mut probe: Probe) -> Result<Figures, Error> {
    let begun = Nanos::now();
    for broker in &mut members.brokers {
        broker.process().signal(Signal::TERM);
    }
    reach("all brokers have ended", LOOK_AGAIN_AFTER, || {
        let mut brokers = members.brokers.iter_mut();
        brokers.all(|it| it.process().has_ended()).then_some(())
    })?;
    let mut figures = vec![("restart: SIGTERM to the last exit, s", seconds_since(begun))];
    let begun = Nanos::now();
    members
        .brokers
        .iter_mut()
        .try_for_each(Broker::spawn_again)?;
    members
        .brokers
        .iter_mut()
        .try_for_each(Broker::wait_for_answer)?;
    probe.write_to_all()?;
    figures.push(("restart: start to writes in all, s", seconds_since(begun)));
    members.wait_until_in_sync()?;
    figures.push(("restart: start to all in sync, s", seconds_since(begun)));
    Ok(figures)
}

/// Kills the controller, which also leads a third of the partitions and follows the others.
fn kill_controller(members: &mut Members) -> Result<Figures, Error> {
    let controller = members.controller()?;
    let other = controller % BROKERS.len() as i32 + 1;
    let mut probe = Probe::start(members, other)?;
    let (killed, expired) = kill(members, controller)?;
    let announced = reach("another controller is known", LOOK_AGAIN_AFTER, || {
        let known = members.connect(other).ok()?.membership().ok()?.controller;
        (known >= 0 && known != controller).then(|| seconds_since(expired))
    })?;
    probe.write_to_all()?;
    Ok(vec![
        (
            "controller: kill -9 to writes in all, s",
            seconds_since(killed),
        ),
        ("controller: session's end to a new one, s", announced),
        (
            "controller: session's end to writes in all, s",
            seconds_since(expired),
        ),
    ])
}

/// Kills a broker and waits for the end of its session. Returns the times of both.
fn kill(members: &mut Members, id: i32) -> Result<(Nanos, Nanos), Error> {
    let watch = members.zookeeper.watch(id)?;
    let killed = Nanos::now();
    members.broker_mut(id).process().signal(Signal::KILL);
    Ok((killed, watch.wait_for_deletion()?))
}

fn seconds_since(earlier: Nanos) -> f64 {
    Nanos::now().since(earlier).seconds()
}
