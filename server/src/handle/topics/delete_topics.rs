//! DeleteTopics: deletes topics by name or by id (KIP-516, KIP-599).

use std::borrow::Cow;
use std::rc::Rc;

use broker::authorizer::RequestAuthorizer;
use broker::partition_walker::yield_between_steps;
use broker::request::{ApiRequest, CloseReason, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use controller::ApiError;
use controller::topics::delete::{TopicDeletionResult, TopicToDelete, delete};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::delete_topics::in_frame::DeleteTopicsRequest;
use protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsResponse,
};
use protocol::wire::WireEncoder;

use crate::admin;
use crate::handle::change_chunks::AdminRequestChunkIterator;
use crate::handle::topics::change_deadline::TopicAdminRequestDeadline;
use crate::handle::topics::deletion_authorizer::DeleteTopicsAuthorizer;

/// The first version that may identify topics by id.
const BY_ID_SINCE: i16 = 6;
/// The first version that supports TOPIC_DELETION_DISABLED.
const DISABLED_SINCE: i16 = 3;
/// The first version with error messages.
const MESSAGES_SINCE: i16 = 5;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DeleteTopicsRequest::decode)?;
    let mut encoder = request.begin_response();
    let response = DeleteTopicsResponse::default();
    let count = body.topics.len() + body.topic_names.len();
    response.begin(&mut encoder, request.version(), count);
    let mut writer = DeleteTopicsExecutor {
        shard: &shard,
        request: &request,
        authorizer: DeleteTopicsAuthorizer::new(&shard, authorizer),
        begins_at: encoder.len(),
        encoder,
        written: 0,
        deadline: TopicAdminRequestDeadline::after(body.timeout_ms),
    };
    if request.version() >= BY_ID_SINCE {
        // With KRaft only that topic is rejected.
        let has_old_rules = shard.node.metadata_mode.has_old_admin_rules();
        for (n, topic) in body.topics.iter().enumerate() {
            if has_old_rules && topic.name.is_some() && !topic.topic_id.is_zero() {
                let reason = "Topic name and topic ID can not both be specified.";
                return Err(CloseReason(reason.to_owned()));
            }
            yield_between_steps(n).await;
        }
        let key = |topic: DeleteTopicState<'_>| (topic.name.map(Cow::into_owned), topic.topic_id);
        let mut chunks = AdminRequestChunkIterator::new(&body.topics, key, |_| 1).await;
        while let Some(topics) = chunks.next().await {
            let to_delete = topics.into_iter().map(|topic| TopicToDelete {
                name: topic.name.map(Cow::into_owned),
                id: topic.topic_id,
            });
            writer.delete(to_delete.collect()).await;
        }
    } else {
        let mut chunks =
            AdminRequestChunkIterator::new(&body.topic_names, |name| name, |_| 1).await;
        while let Some(names) = chunks.next().await {
            let to_delete = names.into_iter().map(|name| TopicToDelete {
                name: Some(name.into_owned()),
                id: Uuid::ZERO,
            });
            writer.delete(to_delete.collect()).await;
        }
    }
    let mut encoder = writer.encoder;
    encoder.recount(writer.begins_at, count, writer.written);
    response.end_responses(&mut encoder, request.version());
    request.finish_response(encoder)
}

/// Deletes topics in chunks and encodes their results.
struct DeleteTopicsExecutor<'a> {
    shard: &'a Rc<Shard>,
    request: &'a ApiRequest,
    authorizer: DeleteTopicsAuthorizer,
    encoder: WireEncoder,
    begins_at: usize,
    written: usize,
    deadline: TopicAdminRequestDeadline,
}

impl DeleteTopicsExecutor<'_> {
    /// Deletes a chunk of the topics and writes their results.
    async fn delete(&mut self, to_delete: Vec<TopicToDelete>) {
        let version = self.request.version();
        let (to_delete, denied) = self.authorizer.split(self.shard, to_delete);
        for topic in denied {
            described(topic, version).write(&mut self.encoder, version);
            self.written += 1;
        }
        if to_delete.is_empty() {
            return;
        }
        for mut result in delete_chunk(self.shard, self.request, to_delete, self.deadline).await {
            if !self.request.has_room_for_texts(&self.encoder) {
                result.error_message = None;
            }
            result.write(&mut self.encoder, version);
            self.written += 1;
        }
    }
}

async fn delete_chunk(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    to_delete: Vec<TopicToDelete>,
    deadline: TopicAdminRequestDeadline,
) -> Vec<DeletableTopicResult<'static>> {
    let version = request.version();
    if !shard.config.delete_topic_enable && shard.node.is_controller() {
        let error = match version {
            ..DISABLED_SINCE => ErrorCode::InvalidRequest,
            _ => ErrorCode::TopicDeletionDisabled,
        };
        return rejected(to_delete, &ApiError::silent(error));
    }
    let requested: Vec<TopicToDelete> = to_delete.clone();
    let change = MetadataChangeShardRequest::new(move |image| Ok(delete(image, &requested)));
    let change = change.limited_by(&request.quotas).by_controller();
    match shard.send_request(METADATA_SHARD, change).await {
        Ok(mut deleted) => {
            let accepted = deleted.iter().filter(|topic| topic.result.is_ok());
            let names = accepted.filter_map(|topic| topic.name.as_deref());
            // First the brokers delete their replicas, then the controller frees the names.
            admin::publish(shard, names.clone()).await;
            admin::publish(shard, names).await;
            for topic in deleted.iter_mut().filter(|topic| topic.result.is_ok()) {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.result = deadline.deleted(shard, name, topic.id).await;
            }
            let deleted = deleted.into_iter();
            deleted.map(|topic| described(topic, version)).collect()
        }
        Err(rejection) => rejected(to_delete, &rejection),
    }
}

fn rejected(topics: Vec<TopicToDelete>, error: &ApiError) -> Vec<DeletableTopicResult<'static>> {
    let topics = topics.into_iter();
    let results = topics.map(|it| result(it.name, it.id, error.code, error.message.clone()));
    results.collect()
}

fn described(topic: TopicDeletionResult, version: i16) -> DeletableTopicResult<'static> {
    match topic.result {
        Ok(()) => result(topic.name, topic.id, ErrorCode::None, None),
        Err(rejection) => {
            let message = rejection.message.filter(|_| version >= MESSAGES_SINCE);
            result(topic.name, topic.id, rejection.code, message)
        }
    }
}

fn result(
    name: Option<String>,
    topic_id: Uuid,
    error: ErrorCode,
    message: Option<String>,
) -> DeletableTopicResult<'static> {
    DeletableTopicResult {
        name: name.map(Cow::Owned),
        topic_id,
        error_code: error.code(),
        error_message: message.map(Cow::Owned),
    }
}
