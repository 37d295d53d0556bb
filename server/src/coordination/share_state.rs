//! Runs the share coordinator, and sends requests to it, here or on another broker.

mod remote;

use std::rc::Rc;
use std::time::Duration;

use coordinator::share::state::{Key, Refusal, Request, State};
use coordinator::share::store::{Prune, Settings, Store};
use protocol::error::ErrorCode;
use protocol::topic_name::SHARE_GROUP_STATE;

use broker::partition::Partition;
use broker::shard::Shard;
use broker::shard::coordinator_partition::partition_of;
use node::TopicIdPartition;

use super::{
    CoordinatorAppendSettings, CoordinatorDriver, CoordinatorDriversByPartition,
    HostedCoordinatorStateMachine, ShardCoordinators, call_coordinators, peer_queue,
};
use crate::coordination::internal_topic::{ensure, leader_of};

/// How long a request is repeated. That outlasts an election, and ends before a client's request times out.
const RETRY_WITHIN: Duration = Duration::from_secs(15);
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

type Outcome = Result<State, Refusal>;

impl HostedCoordinatorStateMachine for Store {
    const TOPIC: &'static str = SHARE_GROUP_STATE;

    fn new(shard: &Rc<Shard>, partition: &Partition) -> Self {
        let config = &shard.config.groups.share.coordinator;
        let settings = Settings {
            updates_per_snapshot: config.updates_per_snapshot,
            cold_snapshot_ms: config.cold_snapshot_ms,
            prune_interval_ms: config.prune_interval_ms,
            batch_bytes_max: partition
                .log()
                .map_or(0, |log| log.config().batch_bytes_max as usize),
        };
        let shard = shard.clone();
        // The image that has made this shard the coordinator may have topics that the current one lacks.
        Store::new(settings, move |key| {
            shard.is_image_pending.get() || exists(&shard, key)
        })
    }

    fn drivers(shard: &Shard) -> &CoordinatorDriversByPartition<Self> {
        &ShardCoordinators::of(shard).shares
    }

    fn append_settings(shard: &Shard) -> CoordinatorAppendSettings {
        let config = &shard.config.groups.share.coordinator;
        CoordinatorAppendSettings {
            timeout: config.write_timeout,
            compression: config.compression,
        }
    }

    fn carry_out(driver: &Rc<CoordinatorDriver<Self>>, prune: Prune) {
        if driver.partition.high_watermark() >= prune.needs {
            driver.partition.prune(prune.before);
        }
    }
}

/// Returns the results in the order of the requests. Each is repeated for a while if its coordinator is not ready.
pub async fn call(shard: &Rc<Shard>, requests: Vec<Request>) -> Vec<Outcome> {
    let (deadline, mut backoff) = (ring::timer::now() + RETRY_WITHIN, BACKOFF_MIN);
    let mut results = vec![Err(ErrorCode::CoordinatorNotAvailable.into()); requests.len()];
    let mut open = Vec::from_iter(requests.into_iter().enumerate());
    while !open.is_empty() {
        // `share.coordinator.write.timeout.ms` may be longer.
        let left = deadline.saturating_duration_since(ring::timer::now());
        _ = ring::timer::timeout(left, attempt(shard, &open, &mut results)).await;
        open.retain(|(at, request)| {
            results[*at]
                .as_ref()
                .is_err_and(|it| is_retriable(shard, &request.key, it))
        });
        if open.is_empty() || ring::timer::now() >= deadline || shard.is_stopping() {
            break;
        }
        ring::timer::sleep(backoff).await;
        backoff = BACKOFF_MAX.min(2 * backoff);
    }
    results
}

/// Whether the same request may succeed later.
pub fn is_retriable(shard: &Shard, key: &Key, refusal: &Refusal) -> bool {
    match refusal.code {
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => true,
        // The coordinator's metadata may be older.
        ErrorCode::UnknownTopicOrPartition => exists(shard, key),
        _ => false,
    }
}

/// Serves the requests of another broker.
pub async fn serve(shard: &Rc<Shard>, requests: &[Request]) -> Vec<Outcome> {
    let parts = requests
        .iter()
        .map(|it| Ok((partition_for(shard, &it.key)?, it.clone())));
    match parts.collect::<Result<_, ErrorCode>>() {
        Ok(parts) => call_here(shard, parts).await.collect(),
        Err(error) => vec![Err(error.into()); requests.len()],
    }
}

async fn attempt(shard: &Rc<Shard>, open: &[(usize, Request)], results: &mut [Outcome]) {
    let topic = ensure(shard, SHARE_GROUP_STATE).await;
    let (mut local, mut places, mut sent) = (Vec::new(), Vec::new(), Vec::new());
    for (at, request) in open {
        let found = topic
            .and_then(|()| partition_for(shard, &request.key))
            .and_then(|it| Ok((it, leader_of(shard, SHARE_GROUP_STATE, it.partition)?)));
        match found {
            Ok((partition, broker)) if broker == shard.node.broker_id => {
                local.push((partition, request.clone()));
                places.push(*at);
            }
            Ok((_, broker)) => sent.push((*at, peer_queue::send(shard, broker, request.clone()))),
            Err(_) => results[*at] = Err(ErrorCode::CoordinatorNotAvailable.into()),
        }
    }
    // A broker that hangs loses its partitions long before its connection times out.
    let deadline =
        ring::timer::now() + shard.config.groups.share.coordinator.write_timeout + BACKOFF_MAX;
    for (at, result) in places.into_iter().zip(call_here(shard, local).await) {
        results[at] = result;
    }
    for (at, response) in sent {
        let left = deadline.saturating_duration_since(ring::timer::now());
        let response = ring::timer::timeout(left, response).await.ok().flatten();
        results[at] = response.unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into()));
    }
}

async fn call_here(
    shard: &Rc<Shard>,
    parts: Vec<(TopicIdPartition, Request)>,
) -> impl Iterator<Item = Outcome> {
    call_coordinators::<Store>(shard, parts)
        .await
        .into_iter()
        .map(|it| it?)
}

fn partition_for(shard: &Shard, key: &Key) -> Result<TopicIdPartition, ErrorCode> {
    partition_of(shard, SHARE_GROUP_STATE, &key.to_string())
}

fn exists(shard: &Shard, key: &Key) -> bool {
    TopicIdPartition::new(key.topic, key.partition)
        .state_in(&shard.image())
        .is_some()
}
