//! Probes the brokers whose heartbeats are overdue, for the controller (`controller/kraft_control/suspicions`). Runs on
//! the metadata shard.

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use broker::outbound::endpoint::endpoint_of;
use broker::outbound::probe::probe;
use broker::shard::Shard;
use controller::fail_over::{BRIEF_HEARTBEAT_INTERVAL, EarlyFencing, Probe};
use node::state::fail_over::{FailOver, Finding, Findings};
use node::state::kraft_status::KraftBrokerStatus;
use protocol::ids::BrokerId;

/// The pause between two probes grows to this, since a suspicion lasts for as long as there is no controller.
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub async fn probe_forever(shard: Rc<Shard>, status: Arc<KraftBrokerStatus>) {
    loop {
        let (suspect, findings) = status.fail_over.next_suspect().await;
        let (shard, status) = (shard.clone(), status.clone());
        ring::spawn(async move { probe_one(&shard, suspect, &status.fail_over, &findings).await });
    }
}

async fn probe_one(shard: &Shard, suspect: BrokerId, state: &FailOver, findings: &Weak<Findings>) {
    let registered = shard.image().broker(suspect).cloned();
    let registered = registered
        .filter(|it| it.early_fencing != EarlyFencing::Never && it.id != shard.node.broker_id);
    let Some((registered, endpoint)) = registered.zip(endpoint_of(shard, suspect)) else {
        return;
    };
    let began = Instant::now();
    let mut found = Finding {
        epoch: registered.epoch,
        outcome: Probe::Silent,
        failing_since: began,
    };
    while state.record(findings, found) {
        if found.outcome == Probe::Responds {
            found.failing_since = Instant::now();
        }
        found.outcome = probe(&shard.node, &endpoint)
            .await
            .err()
            .unwrap_or(Probe::Responds);
        state.record(findings, found);
        ring::timer::sleep((began.elapsed() / 8).clamp(BRIEF_HEARTBEAT_INTERVAL, PAUSE_MAX)).await;
    }
}
