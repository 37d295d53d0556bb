//! DeleteTopics: deletes topics by name or by id (KIP-516, KIP-599).

use std::borrow::Cow;
use std::rc::Rc;

use controller::topics::delete::{Deleted, TopicToDelete, delete};
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::messages::delete_topics::in_frame::DeleteTopicsRequest;
use protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsResponse,
};
use protocol::wire::Encoder;

use crate::cluster::controller::requests::publish;
use crate::handle::chunks::ChangeChunks;
use crate::handle::topics::completion::Deadline;
use crate::handle::walk::yield_between_steps;

use crate::metadata::change::Change;
use crate::request::Outcome;
use crate::request::Request;
use crate::shard::{METADATA_SHARD, Shard};

/// The first version that may identify topics by id.
const BY_ID_SINCE: i16 = 6;
/// The first version that supports TOPIC_DELETION_DISABLED.
const DISABLED_SINCE: i16 = 3;
/// The first version with error messages.
const MESSAGES_SINCE: i16 = 5;

pub async fn delete_topics(shard: Rc<Shard>, request: Request) -> Outcome {
    let body = match request.body(DeleteTopicsRequest::decode) {
        Ok(body) => body,
        Err(outcome) => return outcome,
    };
    let mut encoder = request.begin_reply();
    let response = DeleteTopicsResponse::default();
    let count = body.topics.len() + body.topic_names.len();
    response.begin(&mut encoder, request.version(), count);
    let mut reply = Reply {
        shard: &shard,
        request: &request,
        begins_at: encoder.len(),
        encoder,
        answered: 0,
        deadline: Deadline::after(body.timeout_ms),
    };
    if request.version() >= BY_ID_SINCE {
        for (n, topic) in body.topics.iter().enumerate() {
            if topic.name.is_some() && !topic.topic_id.is_zero() {
                let reason = "Topic name and topic ID can not both be specified.";
                return Outcome::Close(reason.to_owned());
            }
            yield_between_steps(n).await;
        }
        let key = |topic: DeleteTopicState<'_>| (topic.name.map(Cow::into_owned), topic.topic_id);
        let mut chunks = ChangeChunks::new(&body.topics, key, |_| 1).await;
        while let Some(topics) = chunks.next().await {
            let to_delete = topics.into_iter().map(|topic| TopicToDelete {
                name: topic.name.map(Cow::into_owned),
                id: topic.topic_id,
            });
            reply.delete(to_delete.collect()).await;
        }
    } else {
        let mut chunks = ChangeChunks::new(&body.topic_names, |name| name, |_| 1).await;
        while let Some(names) = chunks.next().await {
            let to_delete = names.into_iter().map(|name| TopicToDelete {
                name: Some(name.into_owned()),
                id: Uuid::ZERO,
            });
            reply.delete(to_delete.collect()).await;
        }
    }
    let mut encoder = reply.encoder;
    encoder.recount(reply.begins_at, count, reply.answered);
    response.end_responses(&mut encoder, request.version());
    request.finish_reply(encoder)
}

/// Deletes topics in chunks and encodes their results.
struct Reply<'a> {
    shard: &'a Rc<Shard>,
    request: &'a Request,
    encoder: Encoder,
    begins_at: usize,
    answered: usize,
    deadline: Deadline,
}

impl Reply<'_> {
    /// Deletes a chunk of the topics and writes their results.
    async fn delete(&mut self, to_delete: Vec<TopicToDelete>) {
        for mut result in
            delete_chunk(self.shard, self.request.version(), to_delete, self.deadline).await
        {
            if !self.request.has_room_for_texts(&self.encoder) {
                result.error_message = None;
            }
            result.write(&mut self.encoder, self.request.version());
            self.answered += 1;
        }
    }
}

async fn delete_chunk(
    shard: &Rc<Shard>,
    version: i16,
    to_delete: Vec<TopicToDelete>,
    deadline: Deadline,
) -> Vec<DeletableTopicResult<'static>> {
    if !shard.config.delete_topic_enable && shard.node.is_controller() {
        let error = match version {
            ..DISABLED_SINCE => ErrorCode::InvalidRequest,
            _ => ErrorCode::TopicDeletionDisabled,
        };
        return to_delete
            .into_iter()
            .map(|topic| result(topic.name, topic.id, error, None))
            .collect();
    }
    let asked: Vec<TopicToDelete> = to_delete.clone();
    let change = Change::new(move |image| Ok(delete(image, &asked)));
    match shard.ask(METADATA_SHARD, change.by_controller()).await {
        Ok(mut deleted) => {
            let accepted = deleted.iter().filter(|topic| topic.result.is_ok());
            let names = accepted.filter_map(|topic| topic.name.as_deref());
            // First the brokers delete their replicas, then the controller frees the names.
            publish(shard, names.clone()).await;
            publish(shard, names).await;
            for topic in deleted.iter_mut().filter(|topic| topic.result.is_ok()) {
                let name = topic.name.as_deref().unwrap_or_default();
                topic.result = deadline.deleted(shard, name, topic.id).await;
            }
            deleted
                .into_iter()
                .map(|topic| described(topic, version))
                .collect()
        }
        Err(refusal) => to_delete
            .into_iter()
            .map(|topic| result(topic.name, topic.id, refusal.code, refusal.message.clone()))
            .collect(),
    }
}

fn described(topic: Deleted, version: i16) -> DeletableTopicResult<'static> {
    match topic.result {
        Ok(()) => result(topic.name, topic.id, ErrorCode::None, None),
        Err(refusal) => {
            let message = refusal.message.filter(|_| version >= MESSAGES_SINCE);
            result(topic.name, topic.id, refusal.code, message)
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
