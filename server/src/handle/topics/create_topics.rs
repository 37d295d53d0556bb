//! CreateTopics: decided on the metadata shard, committed to the metadata, and completed once every
//! shard has the new partitions (KIP-4, 525).

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::request_fields::execution_mode;
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::ApiError;
use controller::config_source::ConfigEntry;
use controller::topics::create::{
    CreateTopicsResults, CreatedTopic, NewTopic, too_many_partitions,
};
use controller::topics::restore::Restore;
use controller::topics::{CommitOrValidate, RECORDS_PER_REQUEST_MAX};
use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, Uuid};
use protocol::messages::create_topics::in_frame::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::create_topics::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use protocol::topic_name;
use protocol::wire::LazilyDecodedWireArray;

use crate::admin;
use crate::handle::change_chunks::AdminRequestChunkIterator;
use crate::handle::topics::change_deadline::TopicAdminRequestDeadline;

/// The number of settings that are read of one topic. Since fewer exist, a longer list contains an
/// unknown or duplicate one among them.
const CONFIGS_MAX: usize = 1000;

/// The first version whose response has the configuration of a topic.
const CONFIGS_SINCE: i16 = 5;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(CreateTopicsRequest::decode)?;
    let mode = execution_mode(body.validate_only);
    let version = request.version();
    let deadline = TopicAdminRequestDeadline::after(body.timeout_ms);
    let mut encoder = request.begin_response();
    let response = CreateTopicsResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    let (begins_at, mut responded) = (encoder.len(), 0);
    let mut chunks = AdminRequestChunkIterator::new(
        &body.topics,
        |topic| topic.name,
        |topic| 1 + topic.assignments.len() + topic.configs.len(),
    )
    .await;
    let creation = authorizer
        .clone()
        .unless_cluster_allows(AclOperation::Create);
    let too_large = partitions_at_least(&body) > RECORDS_PER_REQUEST_MAX;
    while let Some(topics) = chunks.next().await {
        for mut result in create_chunk(
            (&shard, &creation),
            &topics,
            (mode, deadline),
            too_large,
            &request,
        )
        .await
        {
            hide_configs(&authorizer, &mut result, version);
            if !request.has_room_for_texts(&encoder) {
                result.error_message = None;
            }
            result.write(&mut encoder, version);
            responded += 1;
        }
    }
    encoder.recount(begins_at, body.topics.len(), responded);
    response.end_topics(&mut encoder, version);
    request.finish_response(encoder)
}

/// The number of partitions, assuming at least one for each topic.
fn partitions_at_least(body: &CreateTopicsRequest<'_>) -> usize {
    let partitions = body.topics.iter().map(|topic| match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len(),
        requested => usize::try_from(requested).unwrap_or(1),
    });
    partitions.fold(0, usize::saturating_add)
}

async fn create_chunk<'a>(
    (shard, authorizer): (&Rc<Shard>, &RequestAuthorizer),
    chunk: &[CreatableTopic<'a>],
    (mode, deadline): (CommitOrValidate, TopicAdminRequestDeadline),
    too_large: bool,
    request: &ApiRequest,
) -> Vec<CreatableTopicResult<'a>> {
    let mut topics: Vec<CreatableTopicResult<'a>> = Vec::new();
    let mut allowed = Vec::new();
    let mut times: HashMap<&str, usize> = HashMap::new();
    for topic in chunk {
        *times.entry(&topic.name).or_default() += 1;
    }
    let busy = admin::busy_topics(shard, chunk.iter().map(|topic| &*topic.name)).await;
    let mut rejected_names = HashSet::new();
    for topic in chunk {
        match prohibited(shard, &topic.name, times[&*topic.name]) {
            Some(rejection) if rejected_names.insert(&topic.name) => {
                topics.push(rejected(&topic.name, &rejection));
            }
            Some(_) => {}
            None if !authorizer.allows(AclOperation::Create, AclResource::Topic(&topic.name)) => {
                let denial =
                    ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed.");
                topics.push(rejected(&topic.name, &denial));
            }
            // `authorizer` allows everything to a client that may create any topic.
            None if is_restore(topic)
                && !RequestAuthorizer::new(shard, request)
                    .allows(AclOperation::Alter, AclResource::Cluster) =>
            {
                let text = "Restoring a topic needs the right to ALTER the cluster.";
                topics.push(rejected(
                    &topic.name,
                    &ApiError::new(ErrorCode::ClusterAuthorizationFailed, text),
                ));
            }
            None if too_large => topics.push(rejected(&topic.name, &too_many_partitions())),
            None if busy.deleted.contains(&*topic.name) => {
                let text = format!("Topic '{}' is marked for deletion.", topic.name);
                let rejection = ApiError::new(ErrorCode::TopicAlreadyExists, text);
                topics.push(rejected(&topic.name, &rejection));
            }
            None => allowed.push(new_topic(shard, topic)),
        }
    }
    if !allowed.is_empty() {
        let names: Vec<String> = allowed.iter().map(|topic| topic.name.clone()).collect();
        let change = MetadataChangeShardRequest::new_topics(&shard.node, allowed, mode)
            .limited_by(&request.quotas)
            .by_controller();
        match shard.send_request(METADATA_SHARD, change).await {
            Err(rejection) => {
                let all = names.into_iter();
                topics.extend(all.map(|name| rejected(&Cow::Owned(name), &rejection)));
            }
            Ok(mut results) => {
                if mode == CommitOrValidate::Commit {
                    complete(shard, &mut results, deadline).await;
                }
                topics.extend(results.into_iter().map(|(name, result)| match result {
                    Err(rejection) => rejected(&Cow::Owned(name), &rejection),
                    Ok(created) => described(name, created, request.version()),
                }));
            }
        }
    }
    topics
}

/// Waits until the created topics have leaders. The results of those that have none in time are replaced.
async fn complete(
    shard: &Rc<Shard>,
    results: &mut CreateTopicsResults,
    deadline: TopicAdminRequestDeadline,
) {
    let created = results.iter().filter(|(_, result)| result.is_ok());
    admin::publish(shard, created.map(|(name, _)| name.as_str())).await;
    for (name, result) in results {
        if let Ok(created) = result
            && let Err(rejection) = deadline.created(shard, name, 0..created.partitions).await
        {
            *result = Err(rejection);
        }
    }
}

/// Returns the error of a topic that occurs `times` times in the request, if its name is not
/// allowed.
fn prohibited(shard: &Shard, name: &str, times: usize) -> Option<ApiError> {
    let text = if name == topic_name::CLUSTER_METADATA {
        format!("Creation of internal topic {name} is prohibited.")
    } else if times > 1 && shard.node.metadata_mode.has_old_admin_rules() {
        "Found multiple entries for this topic.".to_owned()
    } else if times > 1 {
        "Duplicate topic name.".to_owned()
    } else {
        return None;
    };
    Some(ApiError::new(ErrorCode::InvalidRequest, text))
}

fn new_topic(shard: &Shard, topic: &CreatableTopic<'_>) -> NewTopic {
    let brokers = |ids: LazilyDecodedWireArray<'_, i32>| ids.iter().map(BrokerId).collect();
    let assignments = topic.assignments.iter();
    let assignments = assignments.map(|it| (it.partition_index, brokers(it.broker_ids)));
    let configs = topic.configs.iter().take(CONFIGS_MAX);
    let configs = configs.map(|it| (it.name.into_owned(), it.value.map(Cow::into_owned)));
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs.collect(),
        restore: is_restore(topic).then(|| Restore {
            id: topic.chiplog_topic_id,
            leader_epoch: LeaderEpoch(topic.chiplog_leader_epoch),
            producer_id: ProducerId(topic.chiplog_producer_id),
            ends: (topic
                .chiplog_end_offsets
                .iter()
                .take(RECORDS_PER_REQUEST_MAX)
                .map(Offset))
            .collect(),
            is_standalone: !shard.node.metadata_mode.has_other_brokers(),
        }),
    }
}

fn is_restore(topic: &CreatableTopic<'_>) -> bool {
    topic.chiplog_topic_id != Uuid::ZERO
}

fn rejected<'a>(name: &Cow<'a, str>, rejection: &ApiError) -> CreatableTopicResult<'a> {
    CreatableTopicResult {
        name: name.clone(),
        error_code: rejection.code.code(),
        error_message: rejection.message.clone().map(Cow::Owned),
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

fn described<'a>(name: String, created: CreatedTopic, version: i16) -> CreatableTopicResult<'a> {
    let mut result = CreatableTopicResult {
        name: Cow::Owned(name),
        error_message: None,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..Default::default()
    };
    if version >= CONFIGS_SINCE {
        result.num_partitions = created.partitions;
        result.replication_factor = created.replication_factor;
        result.configs = Some(created.configs.into_iter().map(config).collect());
    }
    if version >= 7 {
        result.topic_id = created.id;
    }
    result
}

/// Removes the configuration of a created topic from its result, if the client may not describe it.
fn hide_configs(
    authorizer: &RequestAuthorizer,
    result: &mut CreatableTopicResult<'_>,
    version: i16,
) {
    let has_configs = version >= CONFIGS_SINCE && result.error_code == ErrorCode::None.code();
    let topic = AclResource::Topic(&result.name);
    if has_configs && !authorizer.allows_quietly(AclOperation::DescribeConfigs, topic) {
        result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        (result.num_partitions, result.replication_factor) = (-1, -1);
        result.configs = Some(Vec::new());
    }
}

fn config(entry: ConfigEntry) -> CreatableTopicConfigs<'static> {
    CreatableTopicConfigs {
        name: Cow::Owned(entry.name),
        value: entry.value.map(Cow::Owned),
        read_only: entry.read_only,
        config_source: entry.source as i8,
        is_sensitive: entry.sensitive,
    }
}
