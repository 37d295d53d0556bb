//! Runs the group coordinator on the shards.

use std::rc::Rc;

use broker::partition::Partition;
use broker::partition::result_collector::ResultCollector;
use broker::shard::coordinator_partition::partition_of;
use broker::shard::messaging::Task;
use broker::shard::{STEPS_MAX, Shard};
use broker::transaction::ProduceTransaction;
use broker::transactional_append::begin_verification;
pub use coordinator::group::GroupCoordinator;
use coordinator::group::consumer::{self, Assignor};
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use coordinator::group::{Effect, GroupCoordinatorSettings, share};
use coordinator::transaction::TxnTopicPartition;
use engine::append::AppendOrigin;
use logging::rate_limit::LineLimit;
use node::TopicIdPartition;
use protocol::error::ErrorCode;
use protocol::topic_name::CONSUMER_OFFSETS;

use super::group_cluster::ShardCluster;
use super::{
    CoordinatorAppendSettings, CoordinatorDriver, CoordinatorDriversByPartition,
    HostedCoordinatorStateMachine, call_coordinator, call_coordinator_as, call_coordinators,
    transactions,
};
use crate::coordination::ShardCoordinators;

impl HostedCoordinatorStateMachine for GroupCoordinator {
    const TOPIC: &'static str = CONSUMER_OFFSETS;

    fn new(shard: &Rc<Shard>, _partition: &Partition) -> Self {
        let settings = &shard.config.groups;
        let settings = GroupCoordinatorSettings {
            session_timeout_min: settings.session_timeout_min,
            session_timeout_max: settings.session_timeout_max,
            initial_rebalance_delay: settings.initial_rebalance_delay,
            members_max: settings.members_max,
            offset_metadata_max: settings.offset_metadata_bytes_max,
            offsets_retention: settings.offsets_retention,
            offsets_retention_check_interval: settings.offsets_retention_check_interval,
            steps_max: STEPS_MAX,
            consumer: consumer_settings(&settings.consumer),
            share: share::Settings {
                members_max: settings.share.members_max,
                initialize_retry_ms: settings.share.initialize_retry_ms,
            },
            streams_members_max: settings.streams.members_max,
        };
        GroupCoordinator::in_cluster(settings, Rc::new(ShardCluster::new(shard.clone())))
    }

    fn drivers(shard: &Shard) -> &CoordinatorDriversByPartition<Self> {
        &ShardCoordinators::of(shard).groups
    }

    fn append_settings(shard: &Shard) -> CoordinatorAppendSettings {
        CoordinatorAppendSettings {
            timeout: shard.config.groups.offsets_commit_timeout,
            compression: shard.config.groups.offsets_compression,
        }
    }

    fn carry_out(driver: &Rc<CoordinatorDriver<Self>>, effect: Effect) {
        match effect {
            Effect::Log(report) => super::rebalance_logging::log(&report),
            Effect::CountRebalance(kind) => {
                ShardCoordinators::of(&driver.shard).rebalances[kind as usize].update(|it| it + 1)
            }
            Effect::ShareState(group, change) => {
                ring::spawn(super::group_share_state::change(
                    driver.clone(),
                    group,
                    change,
                ));
            }
            Effect::Assign(group, assignment) => {
                // Not on the computing threads, since large appends wait for those.
                let (computed, driver) = (
                    ring::offload_concurrent(move || assignment.run()),
                    driver.clone(),
                );
                ring::spawn(async move {
                    let targets = computed.await;
                    driver.report_effect(move |groups, now, out| {
                        groups.on_assigned(now, &group, targets, out)
                    });
                });
            }
        }
    }
}

fn consumer_settings(settings: &config::ConsumerGroupSettings) -> consumer::Settings {
    static UNKNOWN: LineLimit = LineLimit::few();
    let mut assignors = Vec::new();
    for name in &settings.assignors {
        assignors.extend(Assignor::parse(name));
        if Assignor::parse(name).is_none()
            && let Some(more) = UNKNOWN.due(name)
        {
            tracing::warn!(%name, "ignoring an entry of group.consumer.assignors: only uniform and range exist{more}");
        }
    }
    consumer::Settings {
        members_max: settings.members_max,
        assignors,
        may_upgrade: settings.may_upgrade,
        may_downgrade: settings.may_downgrade,
        expression_refresh_ms: settings.expression_refresh_ms,
    }
}

/// Sends a request to the coordinator of a group.
pub async fn send_request(
    shard: &Rc<Shard>,
    group: &str,
    request: GroupCoordinatorRequest,
) -> Result<GroupCoordinatorResponse, ErrorCode> {
    if let Some(rejection) = request.rejection() {
        return Err(rejection);
    }
    let key = partition_of(shard, CONSUMER_OFFSETS, group)?;
    call_coordinator::<GroupCoordinator>(shard, key, request).await
}

/// Sends an offset commit of a transaction to the coordinator of a group, after verifying that the
/// transaction includes the partition that stores the group's offsets (KIP-890).
pub async fn send_in_transaction(
    shard: &Rc<Shard>,
    group: &str,
    request: GroupCoordinatorRequest,
    transaction: &ProduceTransaction,
) -> Result<GroupCoordinatorResponse, ErrorCode> {
    if let Some(rejection) = request.rejection() {
        return Err(rejection);
    }
    let key = partition_of(shard, CONSUMER_OFFSETS, group)?;
    let origin = verified_origin(shard, key, transaction).await;
    let origin = origin.map_err(committer_error)?;
    call_coordinator_as::<GroupCoordinator>(shard, key, request, origin).await
}

async fn verified_origin(
    shard: &Rc<Shard>,
    key: TopicIdPartition,
    transaction: &ProduceTransaction,
) -> Result<AppendOrigin, ErrorCode> {
    if !transaction.needs_coordinator(shard) {
        return Ok(AppendOrigin::Coordinator);
    }
    let batch = engine::BatchToVerify {
        producer: transaction.producer.id,
        epoch: transaction.producer.epoch,
        sequence: -1, // Batches of coordinators have none.
        has_own_epoch: transaction.version.bumps_epoch(),
    };
    let begin = Task(async move |there: Rc<Shard>| begin_verification(&there, key, batch));
    let guard = shard.send_request(shard.owner(&key), begin).await?;
    if guard.is_some() {
        let offsets = TxnTopicPartition {
            topic: CONSUMER_OFFSETS.into(),
            partition: key.partition,
        };
        let rejections = transactions::verify(shard, transaction, [offsets].into()).await;
        let rejections = rejections.map_err(|error| transaction.client_error(error))?;
        if let Some((_, error)) = rejections.first() {
            return Err(transaction.client_error(*error));
        }
    }
    Ok(AppendOrigin::GuardedCoordinator(guard))
}

/// The error code that OffsetCommit returns for an error of the log or of the verification.
fn committer_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        error => error,
    }
}

/// Sends a request to the coordinators of several groups. The results are in the order of `ids`.
pub async fn send_to_each(
    shard: &Rc<Shard>,
    ids: Vec<String>,
    request: impl Fn(String) -> GroupCoordinatorRequest,
) -> Vec<(String, Result<GroupCoordinatorResponse, ErrorCode>)> {
    let Some(first) = ids.first() else {
        return Vec::new();
    };
    if let Err(error) = partition_of(shard, CONSUMER_OFFSETS, first) {
        return ids.into_iter().map(|id| (id, Err(error))).collect();
    }
    let part = |id: &String| {
        let key = partition_of(shard, CONSUMER_OFFSETS, id).expect("the topic exists");
        (key, request(id.clone()))
    };
    let parts = ids.iter().map(part).collect();
    let responses = call_coordinators::<GroupCoordinator>(shard, parts).await;
    ids.into_iter().zip(responses).collect()
}

/// Deletes the offsets that this shard's groups committed for deleted topics.
pub fn topics_deleted(shard: &Shard, topics: &[String]) {
    for driver in ShardCoordinators::of(shard).groups.all() {
        let ignored = ResultCollector::new(1, |_| {});
        let request = GroupCoordinatorRequest::TopicsDeleted(topics.to_vec());
        driver.call_coordinator(request, AppendOrigin::Coordinator, ignored, 0);
    }
}
