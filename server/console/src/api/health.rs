//! What has just failed to respond. Every page asks for it each second, since the metadata reports a failure only
//! after a session's timeout, and not at all without a controller.

use std::thread;

use replication::restart_checks::BrokerSafeToStopReport;
use serde_json::{Value, json};
use status::MetadataSourceState::{Responding, Silent};
use status::{QuorumReplicas, ShardUnresponsiveError, WebConsoleClusterMode};

use super::{WebConsoleApiCall, tiering};
use crate::cluster::log_dirs::is_full;
use crate::error::{WebConsoleApiErrorKind, WebConsoleApiResult};
use crate::watch::{brokers_not_fetching, not_fetching};

pub(super) fn describe(call: &WebConsoleApiCall<'_>) -> WebConsoleApiResult<Value> {
    call.parameters(&[])?;
    let (watch, monitor) = (&call.console.watch, &*call.console.monitor);
    // A frozen node may be both a broker and the controller, and is then waited for only once.
    let (brokers, source) = thread::scope(|scope| {
        let ask = || -> Result<_, ShardUnresponsiveError> {
            Ok((
                watch.metadata_source(monitor)?,
                monitor.tiered_partitions(None)?,
            ))
        };
        let asking = thread::Builder::new().spawn_scoped(scope, ask);
        let brokers = call.cluster.probe_brokers();
        let source =
            asking.map_or_else(|_| ask(), |it| it.join().expect("a panic ends the process"));
        (brokers, source)
    });
    let (source, tiered) =
        source.map_err(|it| WebConsoleApiErrorKind::Unavailable.because(it.to_string()))?;
    let (brokers, listener) = (brokers?, call.cluster.listener);
    let (quorum, silence) = match source {
        Responding(quorum) => (quorum, None),
        Silent(time) => (QuorumReplicas::default(), Some(time)),
    };
    let (metadata, image) = (call.cluster.metadata()?, call.image()?);
    let is_kraft = matches!(listener.mode, WebConsoleClusterMode::Kraft { .. });
    let lost = silence.map(|time| {
        json!({ "source": if is_kraft { "quorum" } else { "zookeeper" }, "ageMs": time.as_millis() as u64 })
    });
    let down = watch.brokers_down(monitor);
    let mut cut_off = brokers_not_fetching(&quorum, &image);
    cut_off.retain(|id| !brokers.silent.contains(id));
    // Also those that the console cannot ask, since they lack its listener.
    let unchecked = image.brokers().map(|it| it.id.0).filter(|id| {
        [&down, &brokers.silent, &brokers.checked]
            .iter()
            .all(|it| !it.contains(id))
    });
    let voters = quorum.voters.iter().map(|it| it.replica_id);
    let needed_voters = voters.filter(|id| {
        let mut report = BrokerSafeToStopReport::default();
        report.add_quorum(*id, &quorum.voters);
        !report.is_safe()
    });
    let silent_voters = not_fetching(&quorum, &quorum.voters);
    let disks = quorum.controller_disks.iter();
    let full_voters = (disks.clone()).filter(|it| it.1.iter().flatten().any(is_full));
    let unchecked_voters = disks.filter(|(id, disks)| {
        !silent_voters.contains(id)
            && disks
                .as_ref()
                .is_none_or(|it| it.iter().any(|it| it.error_code != 0))
    });
    let demotion = monitor.demotion();
    let balancer = Some(monitor.balancer()).filter(|it| it.state != protocol::balancer::State::Off);
    Ok(json!({
        "balancer": balancer.map(|it| json!({ "text": it.to_string(), "needsOperator": it.state.needs_operator() })),
        "demoted": Vec::from_iter(demotion.map(|it| it.broker.0)),
        "demotion": demotion.map(|it| json!({ "delayUs": it.delay_us, "othersDelayUs": it.others_delay_us })),
        "lost": lost,
        "lacksController": silence.is_none() && metadata.controller.is_none(),
        "down": down,
        "silent": brokers.silent,
        "withoutZooKeeper": brokers.without_zookeeper,
        "offlineDirectory": brokers.with_offline_directory,
        "fullDisk": brokers.with_full_disk,
        "stalledDisk": brokers.with_stalled_disk,
        "waitingLeaders": brokers.waiting_for_followers,
        "awaitedFollowers": brokers.awaited_followers,
        "failingLeaders": brokers.with_unserved_partition,
        "failingTiered": tiering::failing_topics(&tiered, &metadata),
        "silentVoters": silent_voters,
        "fullVoters": full_voters.map(|it| *it.0).collect::<Value>(),
        "uncheckedVoters": unchecked_voters.map(|it| *it.0).collect::<Value>(),
        "silentObservers": cut_off,
        "neededVoters": needed_voters.collect::<Value>(),
        "unchecked": unchecked.collect::<Value>(),
        "isQuorumUnchecked": is_kraft && silence.is_none() && quorum.voters.is_empty(),
    }))
}
