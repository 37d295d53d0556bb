//! FindCoordinator: returns the coordinator of a group, a transactional id or a share partition (KIP-699).

use std::borrow::Cow;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::coordinator_partition::partition_of;
use broker::shard::{STEPS_MAX, Shard};
use controller::image::SHARE_VERSION;
use coordinator::share::state::Key;
use engine::TopicPartition;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::state::AdvertisedBrokerAddress;
use protocol::error::ErrorCode;
use protocol::messages::find_coordinator::in_frame::FindCoordinatorRequest;
use protocol::messages::find_coordinator::{Coordinator, FindCoordinatorResponse};
use protocol::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};

use crate::coordination::internal_topic;
use crate::handle::duplicates::{DuplicateElementLookupResult, DuplicateRequestElementFinder};

/// The first version with several keys.
const BATCHED_SINCE: i16 = 4;
/// The first version with coordinators of share groups.
const SHARE_SINCE: i16 = 6;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(FindCoordinatorRequest::decode)?;
    if request.version() >= BATCHED_SINCE {
        return find_all(&shard, &request, &authorizer, &body).await;
    }
    let found = find(&shard, &request, &authorizer, body.key_type, &body.key).await;
    let message = match &found {
        Ok(_) => ErrorCode::None.name(),
        Err(error) => error.message(),
    };
    let described = coordinator(body.key, body.key_type, found);
    let response = FindCoordinatorResponse {
        error_code: described.error_code,
        error_message: Some(Cow::Borrowed(message)),
        node_id: described.node_id,
        host: described.host,
        port: described.port,
        ..Default::default()
    };
    request.respond(&response, FindCoordinatorResponse::encode)
}

/// Handles a request with several keys. If there are very many, duplicates are omitted.
async fn find_all(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    body: &FindCoordinatorRequest<'_>,
) -> RequestOutcome {
    let version = request.version();
    let keys = &body.coordinator_keys;
    let mut encoder = request.begin_response();
    let response = FindCoordinatorResponse::default();
    response.begin(&mut encoder, version, keys.len());
    let begins_at = encoder.len();
    let mut names =
        (keys.len() > STEPS_MAX).then(|| DuplicateRequestElementFinder::new(keys.len()));
    let (mut each, mut described) = (keys.iter(), 0);
    for n in 0..keys.len() {
        let place = each.bytes_left();
        let key = each.next().expect("there are more keys");
        let is_new = names.as_mut().is_none_or(|names| {
            names.add(place, &key, |at| keys.at(at)) == DuplicateElementLookupResult::First
        });
        if is_new {
            let found = find(shard, request, authorizer, body.key_type, &key).await;
            coordinator(key, body.key_type, found).write(&mut encoder, version);
            described += 1;
        }
        yield_between_steps(n).await;
    }
    encoder.recount(begins_at, keys.len(), described);
    response.end_coordinators(&mut encoder, version);
    request.finish_response(encoder)
}

/// The response for one key. As in Kafka, an error has a message only if the key type is invalid.
fn coordinator(
    key: Cow<'_, str>,
    key_type: i8,
    found: Result<AdvertisedBrokerAddress, ErrorCode>,
) -> Coordinator<'_> {
    match found {
        Ok(broker) => Coordinator {
            key,
            node_id: broker.id.0,
            host: Cow::Owned(broker.host),
            port: i32::from(broker.port),
            error_code: ErrorCode::None.code(),
            error_message: Some(Cow::Borrowed("")),
        },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            host: Cow::Borrowed(""),
            port: -1,
            error_code: error.code(),
            error_message: Some(Cow::Borrowed(match (GROUP..=SHARE).contains(&key_type) {
                true => "",
                false => error.message(),
            })),
        },
    }
}

/// Returns the broker that leads the key's partition of the internal topic. The topic is created if
/// it does not exist.
async fn find(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    key_type: i8,
    key: &str,
) -> Result<AdvertisedBrokerAddress, ErrorCode> {
    let topic = match key_type {
        GROUP => {
            authorizer.check(AclOperation::Describe, AclResource::Group(key))?;
            CONSUMER_OFFSETS
        }
        TRANSACTION => {
            authorizer.check(AclOperation::Describe, AclResource::TransactionalId(key))?;
            TRANSACTION_STATE
        }
        SHARE if request.version() >= SHARE_SINCE => {
            authorizer.check(AclOperation::ClusterAction, AclResource::Cluster)?;
            if shard.image().feature(SHARE_VERSION) < Some(1) {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            Key::parse(key).ok_or(ErrorCode::InvalidRequest)?;
            SHARE_GROUP_STATE
        }
        _ => return Err(ErrorCode::InvalidRequest),
    };
    internal_topic::ensure(shard, topic).await?;
    let partition =
        partition_of(shard, topic, key).map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    let image = shard.image();
    let state = image
        .topic_by_id(partition.topic_id)
        .and_then(|topic| topic.partition(partition.partition));
    let leader = state.and_then(|state| state.leader);
    let mut brokers = shard.node.brokers_for(&image, request.listener).into_iter();
    let reason = match brokers.find(|broker| Some(broker.id) == leader) {
        Some(me) if me.id == shard.node.broker_id && shard.node.offline.contains(&partition) => {
            "its partition is offline"
        }
        Some(broker) => return Ok(broker),
        None if leader.is_some() => {
            "the leader of its partition is not registered with the client's listener"
        }
        None => "its partition has no leader",
    };
    static LINES: LineLimit = LineLimit::few();
    let is_new = state.is_none_or(|state| state.leader_epoch.0 < 0);
    if let Some(more) = LINES.due((topic, reason, is_new)) {
        let key = Quoted(key);
        let partition = TopicPartition::new(topic, partition.partition);
        match is_new {
            true => {
                tracing::info!(%key, %partition, "a group or transactional id has no coordinator yet: {reason}{more}")
            }
            false => {
                tracing::warn!(%key, %partition, "a group or transactional id has no coordinator: {reason}{more}")
            }
        }
    }
    Err(ErrorCode::CoordinatorNotAvailable)
}
