//! What admin requests need of the cluster's controller, in every mode. Handlers call this and `metadata/change`.
//!
//! With a metadata log, each operation is a decision on the image. With ZooKeeper, the controller's thread has
//! state that no image shows, and ACLs are written pattern by pattern.

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::{METADATA_SHARD, Shard};
use cluster::kraft::controller_timers::decide;
use cluster::kraft::voter::KraftVoterHandle;
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::acls::{AclBinding, AclCreateOrDeleteBatch, AclFilter, KraftOrZkAuthorizerKind};
use controller::elect_leaders::{
    self, ElectLeadersResults, ElectLeadersType, PartitionsToElect, elect_with_log_ends,
};
use controller::elr;
use controller::features::{self, FeatureUpdate, FeatureUpdateResults, KAFKA_4_LEVEL_MIN};
use controller::image::{KRAFT_VERSION, METADATA_VERSION};
use controller::reassignments::{self, ReassignmentTarget, ReplicationFactorChange, in_progress};
use controller::topics::CommitOrValidate;
use controller::zookeeper::ReplicaAssignment;
use controller::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse};
use node::entropy::random_u64;
use node::state::metadata_mode::MetadataMode;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, Uuid};
use raft::RaftVoterChange;
pub use zk_mode::acl_store::RejectedPatterns;
use zk_mode::acl_store::{ChangeAclsShardRequest, RefreshAclsShardRequest};
use zk_mode::controller::admin_operations::{self as zk, BusyTopics, PartitionValuesByTopic};
use zk_mode::controller::handler_requests;

/// Elects the leaders of these partitions, or of all that need it.
pub async fn elect(
    shard: &Rc<Shard>,
    election: ElectLeadersType,
    requested: PartitionsToElect,
) -> Result<ElectLeadersResults, ApiError> {
    match shard.node.metadata_mode {
        MetadataMode::ZooKeeper(_) => zk::elect(shard, election, requested).await,
        MetadataMode::KraftController(_) => {
            decide(shard, move |context, status| {
                status.with_sessions(|it| {
                    elect_with_log_ends(context.image, Some(it), election, &requested)
                })
            })
            .await
        }
        MetadataMode::Standalone | MetadataMode::Kraft(_) => {
            let change = MetadataChangeShardRequest::new(move |image| {
                elect_leaders::elect(image, election, &requested)
            });
            shard.send_request(METADATA_SHARD, change).await
        }
    }
}

/// Begins or cancels reassignments.
pub async fn reassign(
    shard: &Rc<Shard>,
    topics: Vec<(String, Vec<ReassignmentTarget>)>,
    factor: ReplicationFactorChange,
) -> Result<ElectLeadersResults, ApiError> {
    if shard.node.zk_broker().is_some() {
        return zk::reassign(shard, topics).await;
    }
    let change = MetadataChangeShardRequest::new(move |image| {
        reassignments::reassign_with(image, &topics, factor)
    });
    shard.send_request(METADATA_SHARD, change).await
}

/// The reassignments of these partitions, or of all, that are in progress.
pub async fn reassignments(
    shard: &Rc<Shard>,
    requested: PartitionsToElect,
) -> Result<PartitionValuesByTopic<ReplicaAssignment>, ErrorCode> {
    if shard.node.zk_broker().is_some() {
        return zk::reassignments(shard, requested).await;
    }
    let image = shard.image();
    let topics = in_progress(&image, requested.as_deref()).into_iter();
    let topics = topics.map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, partition)| {
            let replicas = ReplicaAssignment {
                replicas: partition.replicas.clone(),
                adding: partition.adding.clone(),
                removing: partition.removing.clone(),
            };
            (index, replicas)
        });
        (name.to_owned(), partitions.collect())
    });
    Ok(topics.collect())
}

/// Those of these topics that cannot be created or grown at present, although the image would allow it.
pub async fn busy_topics(shard: &Rc<Shard>, names: impl Iterator<Item = &str>) -> BusyTopics {
    match shard.node.zk_broker() {
        Some(_) => zk::busy_topics(shard, names).await,
        None => BusyTopics::default(),
    }
}

/// Waits until a stored change of these topics is carried out. A metadata log has done that with its commit.
pub async fn publish(shard: &Rc<Shard>, topics: impl Iterator<Item = &str>) {
    if shard.node.zk_broker().is_some() {
        handler_requests::publish(shard, topics).await;
    }
}

/// Deletes what the filters select. Returns the ACLs of each filter, and the patterns that have kept theirs.
pub async fn delete_acls(
    shard: &Rc<Shard>,
    kind: KraftOrZkAuthorizerKind,
    filters: Vec<AclFilter>,
) -> Result<(Vec<Vec<Arc<AclBinding>>>, RejectedPatterns), ApiError> {
    if kind == KraftOrZkAuthorizerKind::ZooKeeper {
        let named = filters.iter().flat_map(|it| it.pattern.named_patterns());
        let refresh = RefreshAclsShardRequest(named.collect());
        shard.send_request(METADATA_SHARD, refresh).await?;
    }
    let acls = shard.image().acls().clone();
    let (change, deleted) =
        ring::compute(move || AclCreateOrDeleteBatch::deletion(&acls, &filters, kind)).await;
    Ok((deleted, change_acls(shard, kind, change).await?))
}

/// Stores a change, and returns once all shards of this node apply it.
pub async fn change_acls(
    shard: &Rc<Shard>,
    kind: KraftOrZkAuthorizerKind,
    change: AclCreateOrDeleteBatch,
) -> Result<RejectedPatterns, ApiError> {
    match kind {
        KraftOrZkAuthorizerKind::ZooKeeper => {
            let write = ChangeAclsShardRequest(change);
            shard.send_request(METADATA_SHARD, write).await
        }
        KraftOrZkAuthorizerKind::Standard => {
            let write =
                MetadataChangeShardRequest::new(move |image| change.decide(image, &mut random_u64));
            shard.send_request(METADATA_SHARD, write).await?;
            Ok(RejectedPatterns::new())
        }
    }
}

/// What becomes of the other updates of a request if one is refused.
#[derive(Clone, Copy)]
pub enum FeatureUpdateScope {
    /// As in Kafka 3.9. At the levels of Kafka 4 none is applied, as in that release.
    EachAloneBeforeKafka4,
    AllOrNone,
}

/// Changes the finalized levels of features.
pub async fn update_features(
    shard: &Rc<Shard>,
    updates: Vec<FeatureUpdate>,
    scope: FeatureUpdateScope,
    mode: CommitOrValidate,
) -> Result<FeatureUpdateResults, ApiError> {
    if shard.node.zk_broker().is_some() {
        let change = MetadataChangeShardRequest::new(move |_| Ok(reject_all(&updates)));
        return shard
            .send_request(METADATA_SHARD, change.by_controller())
            .await;
    }
    let (me, voters) = (shard.node.broker_id, static_voters(shard).await);
    let may_become_dynamic = !voters.is_empty()
        && updates
            .iter()
            .any(|it| it.feature == KRAFT_VERSION && it.level > 0);
    let updates = Arc::new(updates);
    let minimum = shard.config.values.count(elr::MIN_INSYNC_REPLICAS);
    let decide = |mode, of_quorum: Option<ApiError>| {
        let (voters, updates) = (voters.clone(), updates.clone());
        let change = MetadataChangeShardRequest::new(move |image| {
            let mut decision = features::update(image, me, &voters, &updates, mode);
            decision.records = elr::with_feature_change(image, decision.records, minimum);
            for (feature, result) in &mut decision.outcome {
                if let Some(error) = of_quorum
                    .as_ref()
                    .filter(|_| feature == KRAFT_VERSION && result.is_ok())
                {
                    *result = Err(error.clone());
                }
            }
            let is_of_kafka_4 = image.feature(METADATA_VERSION) >= Some(KAFKA_4_LEVEL_MIN);
            match scope {
                FeatureUpdateScope::EachAloneBeforeKafka4 if !is_of_kafka_4 => Ok(decision),
                _ => features::all_or_none(decision),
            }
        });
        shard.send_request(METADATA_SHARD, change.by_controller())
    };
    // The quorum's change cannot be undone, so all updates are checked before it.
    let mut of_quorum = None;
    if may_become_dynamic {
        let checked = decide(CommitOrValidate::ValidateOnly, None).await?;
        let refused = checked
            .into_iter()
            .find(|(name, result)| name == KRAFT_VERSION && result.is_err());
        of_quorum = match refused {
            Some((_, result)) => result.err(),
            None => make_quorum_dynamic(shard, mode).await.err(),
        };
    }
    decide(mode, of_quorum).await
}

/// Raises kraft.version to 1, which is a control record of the quorum and no record of the metadata.
async fn make_quorum_dynamic(shard: &Shard, mode: CommitOrValidate) -> Result<(), ApiError> {
    let (voter, change) = (KraftVoterHandle::of(shard), RaftVoterChange::MakeDynamic);
    let changed = match mode {
        CommitOrValidate::Commit => voter.change_voters(change).await,
        CommitOrValidate::ValidateOnly => {
            voter
                .inspect(move |raft| raft.voters_after(&change).map(drop))
                .await
        }
    };
    match changed {
        Some(Ok(())) => Ok(()),
        Some(Err(error)) if error.code != ErrorCode::NotLeaderOrFollower => Err(ApiError::new(
            ErrorCode::InvalidUpdateVersion,
            error.message,
        )),
        _ => Err(ApiError::standard(ErrorCode::NotController)),
    }
}

/// The voters of `controller.quorum.voters`, which are those without a directory id.
async fn static_voters(shard: &Shard) -> Vec<BrokerId> {
    if !shard.node.is_kraft_controller() {
        return Vec::new();
    }
    let ids = KraftVoterHandle::of(shard).inspect(|raft| {
        let keys = raft.voters().iter().map(|it| it.key);
        keys.filter(|it| it.directory == Uuid::ZERO)
            .map(|it| it.id)
            .collect()
    });
    ids.await.unwrap_or_default()
}

/// Clusters with ZooKeeper have no features.
fn reject_all(updates: &[FeatureUpdate]) -> MetadataRecordsAndResponse<FeatureUpdateResults> {
    let mut messages = ErrorMessageBudget::default();
    let results = updates.iter().map(|update| {
        let text = match update.level {
            1.. => "Could not apply finalized feature update because the provided feature is not supported.",
            _ => "Can not delete non-existing finalized feature.",
        };
        let rejected = Err(ApiError::new(ErrorCode::InvalidRequest, text));
        (update.feature.clone(), messages.admit(rejected))
    });
    MetadataRecordsAndResponse {
        records: Vec::new(),
        outcome: results.collect(),
    }
}
