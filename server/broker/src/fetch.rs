//! Fetch: reads partitions on the shards that own them, waits for `min.bytes` or `max.wait.ms`, and
//! returns file slices that are sent without copying (KIP-74, 227, 392, 516). Records are converted only
//! for clients that do not support batches. `store_wait` continues a fetch that needs tiered records.

mod authorization;
mod byte_budget;
mod consumer_quota;
mod down_conversion;
pub mod follower_session;
mod large_request;
mod preferred_read_replica;
pub mod response;
pub mod session;
mod store_wait;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use controller::image::TopicImage;
use node::TopicIdPartition;
use node::metrics::requests::RequestTypeMetricLabel;
use node::metrics::topics::{TopicCounterKind, TopicCounters};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};
use protocol::legacy_record_set::LegacyMagic;
use protocol::messages::fetch::in_frame::FetchRequest;

use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::fetch::down_conversion::{DownConversionTarget, convert};
use crate::fetch::response::{respond, session_error};
use crate::fetch::session::{
    FetchPartitionKey, FetchSessionCache, FetchSessionMetadata, RequestedPartition, TopicNaming,
};
use crate::handlers::{
    ApiDispatchTableEntry, KraftControllerForwarding, RequestMemoryEstimationMethod,
    RequestOrdering,
};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;
use crate::shard_requests::delayed_fetch::{Next, WatchGuard, read_until_enough};
use crate::shard_requests::fetch_records::{
    ClientFormats, FetchIsolation, FetchShardRequest, FetchingReplica, FirstBatch, LogReadResult,
    PartitionToFetch, ReadAttempt, available_bytes,
};
use crate::shard_requests::fetch_watchers::{DelayedFetchId, WakeAfter};
use crate::shard_requests::leader_throttle::count_sent;
use crate::shard_requests::readable_replicas::ReadableReplicas;
use crate::shard_requests::split_by_shard::PartitionsByShard;
use byte_budget::{FetchByteBudget, FetchableBytes};

/// The first version with fetch sessions.
const SESSIONS_SINCE: i16 = 7;
/// The first version that identifies topics by id.
const BY_ID_SINCE: i16 = 13;
/// Followers use another field from this version on, with the epoch of their registration.
const REPLICA_STATE_SINCE: i16 = 15;
/// The id in place of a broker's. Tools that compare replicas have another negative one.
const CONSUMER: i32 = -1;
/// The first version that supports record format 2.
const FORMAT_2_SINCE: i16 = 4;
/// The first version that supports record format 1.
const FORMAT_1_SINCE: i16 = 2;
/// The first version that supports Zstandard.
const ZSTD_SINCE: i16 = 10;
/// The first version that supports KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_SINCE: i16 = 6;

/// The parameters of a fetch that apply to all its partitions.
struct FetchParams {
    isolation: FetchIsolation,
    supports: ClientFormats,
    max_bytes: usize,
    min_bytes: usize,
    first_batch: FirstBatch,
    deadline: Instant,
    /// The broker that fetches; `None` for a consumer.
    follower: Option<FetchingReplica>,
    replicas: ReadableReplicas,
}

/// The row of Fetch in the table of APIs. It is here so that the handler is compiled with the data path.
pub static API: ApiDispatchTableEntry = ApiDispatchTableEntry {
    handler: |shard, request| {
        let authorizer = RequestAuthorizer::new(&shard, &request);
        Box::pin(handle(shard, request, authorizer))
    },
    order: RequestOrdering::ReadsLogs,
    weight: RequestMemoryEstimationMethod::Elements(|decoder, version| {
        FetchRequest::decode(decoder, version).is_ok()
    }),
    forwarding: KraftControllerForwarding::Never,
};

async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(FetchRequest::decode)?;
    let version = request.version();
    let naming = match version {
        ..BY_ID_SINCE => TopicNaming::ByName,
        _ => TopicNaming::ById,
    };
    let has_sessions = version >= SESSIONS_SINCE;
    let claim = FetchSessionMetadata {
        id: if has_sessions { body.session_id } else { 0 },
        epoch: if has_sessions { body.session_epoch } else { -1 },
        naming,
        is_follower: has_sessions && follower_of(&request, &body).is_some(),
    };
    if follower_of(&request, &body).is_some() {
        request
            .metrics
            .count_as(RequestTypeMetricLabel::FetchFollower);
    }
    let authorizer = match follower_of(&request, &body) {
        None => authorizer,
        Some(_) if authorizer.allows(AclOperation::ClusterAction, AclResource::Cluster) => {
            request.quotas.exempt_follower();
            RequestAuthorizer::UNRESTRICTED
        }
        Some(_) => return authorization::deny_follower(&request, &body, claim).await,
    };
    let claim = authorization::own_session(&shard, &request, claim);
    let Some(named) = large_request::named_partitions(&shard, &authorizer, &body, naming).await
    else {
        return large_request::fetch(&shard, &request, &authorizer, &body, claim).await;
    };
    let forgotten = forgotten_targets(&shard, &body, naming);
    let now = ring::timer::now();
    match follower_session::begin(&shard, claim, now) {
        Some(Ok(session)) => {
            let limits = limits_of(&shard, &request, &body);
            let changes = follower_session::SessionChanges::new(&shard, named, forgotten);
            return follower_session::fetch(&shard, &request, session, limits, changes).await;
        }
        Some(Err(error)) => return session_error(&request, error),
        None => {}
    }
    let sessions = shard.service::<RefCell<FetchSessionCache>>();
    let begun = sessions.borrow_mut().begin(claim, named, &forgotten, now);
    let (session_use, mut partitions) = match begun {
        Ok(begun) => begun,
        Err(error) => return session_error(&request, error),
    };
    session::find_new_topics(&shard.image(), &mut partitions);
    let limits = limits_of(&shard, &request, &body);
    let mut reads = read_all(&shard, &request, &authorizer, &limits, &partitions).await;
    if let Some(empty) = consumer_quota::throttled_response(&request, session_use, &reads) {
        return empty;
    }
    let now = ring::timer::now();
    let ended = sessions
        .borrow_mut()
        .end(session_use, &partitions, &reads, now);
    let (session_id, included) = match ended {
        Ok(ended) => ended,
        Err(error) => return session_error(&request, error),
    };
    authorization::bind_new_session(&shard, &request, session_use, session_id);
    if version < STORAGE_ERROR_SINCE {
        convert_for_old_client(version, &partitions, &mut reads).await;
    }
    let included = partitions
        .iter()
        .zip(&mut reads)
        .zip(included)
        .filter_map(|((part, read), is_included)| is_included.then_some((&part.target, read)))
        .map(|(target, read)| ((&*target.topic, target.topic_id), target.partition, read));
    respond(&request, session_id, included, naming)
}

fn forgotten_targets(
    shard: &Shard,
    body: &FetchRequest<'_>,
    naming: TopicNaming,
) -> Vec<FetchPartitionKey> {
    let mut targets = Vec::new();
    for topic in &body.forgotten_topics_data {
        let (name, topic_id) = session::topic_of(shard, &topic.topic, topic.topic_id, naming);
        for partition in &topic.partitions {
            let partition = PartitionIndex(partition);
            targets.push(FetchPartitionKey {
                topic: name.clone(),
                topic_id,
                partition,
            });
        }
    }
    targets
}

/// The id of the broker that fetches, and the epoch of its registration.
fn replica_of(request: &ApiRequest, body: &FetchRequest<'_>) -> (i32, i64) {
    let state = &body.replica_state;
    match request.version() {
        ..REPLICA_STATE_SINCE => (body.replica_id, -1),
        _ => (state.replica_id, state.replica_epoch),
    }
}

/// The broker that fetches, if it replicates the partitions.
fn follower_of(request: &ApiRequest, body: &FetchRequest<'_>) -> Option<FetchingReplica> {
    let (broker, epoch) = replica_of(request, body);
    (broker >= 0).then_some(FetchingReplica {
        broker: BrokerId(broker),
        broker_epoch: BrokerEpoch(epoch),
    })
}

fn limits_of(shard: &Shard, request: &ApiRequest, body: &FetchRequest<'_>) -> FetchParams {
    let max_bytes = (body.max_bytes.max(0) as usize).min(shard.config.fetch_max_bytes);
    let max_bytes = max_bytes.min(request.quotas.fetch_bytes_max());
    let wait = Duration::from_millis(body.max_wait_ms.max(0) as u64);
    let follower = follower_of(request, body);
    let isolation = match body.isolation_level {
        _ if follower.is_some() => FetchIsolation::LogEnd,
        _ if replica_of(request, body).0 != CONSUMER => FetchIsolation::OwnLogEnd,
        1 => FetchIsolation::ReadCommitted,
        _ => FetchIsolation::ReadUncommitted,
    };
    FetchParams {
        isolation,
        supports: ClientFormats {
            batches: request.version() >= FORMAT_2_SINCE,
            zstd: request.version() >= ZSTD_SINCE,
        },
        max_bytes,
        min_bytes: (body.min_bytes.max(0) as usize).min(max_bytes),
        first_batch: match request.version() {
            ..3 => FirstBatch::Limited,
            _ => FirstBatch::Whole,
        },
        deadline: ring::timer::now() + wait,
        follower,
        replicas: match isolation {
            FetchIsolation::LogEnd => ReadableReplicas::Leader,
            FetchIsolation::OwnLogEnd => ReadableReplicas::Any,
            FetchIsolation::ReadUncommitted | FetchIsolation::ReadCommitted => {
                preferred_read_replica::replicas_for(shard, request, &body.rack_id)
            }
        },
    }
}

/// Reads all partitions. If there are too few bytes, it waits for more or for the end of the wait
/// time, and reads again. Returns a result for each partition.
async fn read_all(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    limits: &FetchParams,
    partitions: &[RequestedPartition],
) -> Vec<LogReadResult> {
    let fixed = authorization::rejections(shard, authorizer, partitions);
    let may_wait = limits.min_bytes > 0 && fixed.iter().any(Option::is_none);
    let needs_store = |reads: &[LogReadResult]| {
        shard.node.remote.is_some() && reads.iter().any(|it| it.store_wait.is_some())
    };
    let mut watching = WatchGuard::new(shard);
    let read = async |attempt, id: Option<DelayedFetchId>| {
        // Then the read needs no watcher, and no shard is woken afterwards to cancel one.
        let mut expects_enough = attempt == ReadAttempt::Repeated && limits.min_bytes == 1;
        if expects_enough {
            watching.cancel();
        }
        loop {
            let watch = id.filter(|_| !expects_enough).map(|id| (&mut watching, id));
            let reads = read_once(shard, partitions, &fixed, limits, attempt, watch).await;
            if id.is_none()
                || has_enough(limits, &reads)
                || reads.iter().zip(&fixed).any(is_urgent)
                || needs_store(&reads)
            {
                reads.iter().for_each(|read| count_sent(shard, read));
                return Next::Respond(reads);
            }
            if !std::mem::take(&mut expects_enough) {
                return Next::Wait;
            }
        }
    };
    let reads = read_until_enough(shard, request, may_wait.then_some(limits.deadline), read).await;
    if !needs_store(&reads) {
        return reads;
    }
    watching.cancel();
    // On the heap, so that other fetches do not have its size.
    Box::pin(store_wait::read_all(
        shard, request, limits, partitions, &fixed, reads,
    ))
    .await
}

/// Whether a partition ends the wait, given its result and the error with which it was rejected.
fn is_urgent((read, rejected): (&LogReadResult, &Option<ErrorCode>)) -> bool {
    rejected.map_or_else(|| read.is_urgent(), |error| !is_unavailable(error))
}

/// Whether the wait can end. Bytes that do not fit into the response count as well.
fn has_enough(limits: &FetchParams, reads: &[LogReadResult]) -> bool {
    let total: usize = reads.iter().map(LogReadResult::bytes).sum();
    total >= limits.min_bytes || available_bytes(reads) >= limits.min_bytes as u64
}

/// Whether the partition does not exist, or the client may not read it. This error does not end the wait
/// for other partitions, since the client may keep requesting the partition.
fn is_unavailable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::TopicAuthorizationFailed
    )
}

/// Returns an error if the partition cannot be read.
fn reject(shard: &Shard, part: &RequestedPartition) -> Option<ErrorCode> {
    reject_in(shard.image().topic(&part.target.topic), part)
}

/// The same with the topic of its name.
fn reject_in(topic: Option<&Arc<TopicImage>>, part: &RequestedPartition) -> Option<ErrorCode> {
    if part.target.topic.is_empty() {
        return Some(ErrorCode::UnknownTopicId);
    }
    let Some(topic) = topic else {
        return Some(ErrorCode::UnknownTopicOrPartition);
    };
    if topic.partition(part.target.partition).is_none() {
        return Some(ErrorCode::UnknownTopicOrPartition);
    }
    if !part.target.topic_id.is_zero() && topic.id != part.target.topic_id {
        return Some(ErrorCode::InconsistentTopicId);
    }
    None
}

async fn read_once(
    shard: &Rc<Shard>,
    partitions: &[RequestedPartition],
    fixed: &[Option<ErrorCode>],
    limits: &FetchParams,
    attempt: ReadAttempt,
    watch: Option<(&mut WatchGuard<'_>, DelayedFetchId)>,
) -> Vec<LogReadResult> {
    let mut scatter = PartitionsByShard::default();
    let (mut topic, mut key) = ("", None);
    for (part, rejected) in partitions.iter().zip(fixed) {
        if *part.target.topic != *topic {
            (topic, key) = (&part.target.topic, part.target.key(shard));
        }
        let partition = part.target.partition;
        match (
            rejected,
            key.map(|key| TopicIdPartition { partition, ..key }),
        ) {
            (Some(error), _) => scatter.add_result(LogReadResult::failed(*error)),
            (None, None) => {
                scatter.add_result(LogReadResult::failed(ErrorCode::UnknownTopicOrPartition));
            }
            (None, Some(key)) => scatter.add(shard.owner(&key), read_part(key, part)),
        }
    }
    // With several shards, one is expected to contribute only its share of `min.bytes`.
    let shards = scatter.shard_count().max(1) as u64;
    let watch = watch.map(|(guard, fetch)| {
        scatter.shards().for_each(|owner| guard.add(owner, fetch));
        let bytes = (limits.min_bytes as u64).div_ceil(shards);
        WakeAfter { fetch, bytes }
    });
    let reads = scatter.gather(shard, |partitions| FetchShardRequest {
        partitions,
        isolation: limits.isolation,
        follower: limits.follower,
        replicas: limits.replicas.clone(),
        attempt,
        supports: limits.supports,
        max_bytes: limits.max_bytes,
        first_batch: limits.first_batch,
        watch,
    });
    let mut reads = reads.await;
    let mut allowance = FetchByteBudget::new(limits.max_bytes as u32, limits.first_batch);
    for (part, read) in partitions.iter().zip(&mut reads) {
        limit(&mut allowance, part.max_bytes.max(0) as u32, read);
    }
    reads
}

fn read_part(key: TopicIdPartition, part: &RequestedPartition) -> PartitionToFetch {
    PartitionToFetch {
        key,
        fetch_offset: part.fetch_offset,
        current_leader_epoch: part.current_leader_epoch,
        last_fetched_epoch: part.last_fetched_epoch,
        log_start_offset: part.log_start_offset,
        max_bytes: part.max_bytes.max(0) as usize,
    }
}

/// Takes the records of a partition from what is left of the response.
fn limit(allowance: &mut FetchByteBudget, max_bytes: u32, read: &mut LogReadResult) {
    let Some(slice) = &mut read.slice else {
        return;
    };
    let taken = allowance.take(FetchableBytes {
        bytes: slice.len(),
        first_batch_bytes: slice.first_batch_bytes(),
        max_bytes,
    });
    slice.narrow(0..taken);
    if slice.is_empty() {
        read.slice = None;
        read.aborted = read.aborted.take().map(|_| Vec::new());
    }
}

/// Converts records and error codes for clients of old versions.
async fn convert_for_old_client(
    version: i16,
    partitions: &[RequestedPartition],
    reads: &mut [LogReadResult],
) {
    let magic = match version {
        ..FORMAT_1_SINCE => LegacyMagic::V0,
        _ => LegacyMagic::V1,
    };
    for (part, read) in partitions.iter().zip(reads) {
        if version < FORMAT_2_SINCE
            && let Some(slice) = read.slice.take()
        {
            let from = part.fetch_offset;
            let counters = TopicCounters::of(read.topic_id);
            match convert(slice, DownConversionTarget { magic, from }).await {
                Ok((set, records)) => {
                    counters.add(TopicCounterKind::FetchMessageConversions, records);
                    read.converted = Some(set);
                }
                Err(error) => {
                    counters.on_read_failed(error);
                    *read = LogReadResult::failed(error);
                }
            }
        }
        if read.error == ErrorCode::KafkaStorageError {
            read.error = ErrorCode::NotLeaderOrFollower;
        }
    }
}
