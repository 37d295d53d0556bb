//! Authorizes a fetch. A consumer needs Read on each topic, which is checked for all partitions of its
//! session at every fetch, so that a session does not outlast a right. A follower needs ClusterAction.
//!
//! With an authorizer a session belongs to the principal that created it, since its id can be guessed and
//! its responses name its topics.

use std::cell::RefCell;

use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::fetch::in_frame::FetchRequest;
use protocol::messages::fetch::{FetchResponse, FetchableTopicResponse};

use super::large_request::{begin_topic, walk};
use super::reject_in;
use super::response::{partition_data, session_error};
use super::session::{
    FetchSessionCache, FetchSessionContext, FetchSessionMetadata, RequestedPartition,
};
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::partition_walker::{Step, yield_between_steps};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;
use crate::shard_requests::fetch_records::LogReadResult;

/// Returns the error of each partition that cannot be read. A denial hides whether the partition exists.
pub(super) fn rejections(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    partitions: &[RequestedPartition],
) -> Vec<Option<ErrorCode>> {
    let image = shard.image();
    let mut errors = Vec::with_capacity(partitions.len());
    for of_topic in partitions.chunk_by(|a, b| a.target.topic == b.target.topic) {
        let denial = denial_of(authorizer, &of_topic[0].target.topic, of_topic.len());
        let topic = image.topic(&of_topic[0].target.topic);
        let error_of = |part| denial.or_else(|| reject_in(topic, part));
        errors.extend(of_topic.iter().map(error_of));
    }
    errors
}

/// The error of a topic that the client may not read. The name of an unknown id is empty, and such a
/// topic is rejected as unknown.
pub(super) fn denial_of(
    authorizer: &RequestAuthorizer,
    topic: &str,
    partitions: usize,
) -> Option<ErrorCode> {
    let is_denied = !topic.is_empty()
        && !authorizer.allows_references(AclOperation::Read, AclResource::Topic(topic), partitions);
    is_denied.then_some(ErrorCode::TopicAuthorizationFailed)
}

/// Removes the id of another principal's session, which then is unknown to the fetch.
pub(super) fn own_session(
    shard: &Shard,
    request: &ApiRequest,
    claim: FetchSessionMetadata,
) -> FetchSessionMetadata {
    let sessions = || shard.service::<RefCell<FetchSessionCache>>().borrow();
    match shard.config.authorizer.is_some()
        && sessions().is_of_another(claim.id, &request.principal)
    {
        true => FetchSessionMetadata { id: 0, ..claim },
        false => claim,
    }
}

/// Reserves the session that a fetch has created for its principal.
pub(super) fn bind_new_session(
    shard: &Shard,
    request: &ApiRequest,
    context: FetchSessionContext,
    id: i32,
) {
    if shard.config.authorizer.is_some() && matches!(context, FetchSessionContext::New { .. }) {
        let sessions = shard.service::<RefCell<FetchSessionCache>>();
        sessions.borrow_mut().set_owner(id, &request.principal);
    }
}

/// Responds to a follower without ClusterAction, without touching any session. One that continues a session
/// gets FETCH_SESSION_ID_NOT_FOUND, and then names all its partitions.
pub(super) async fn deny_follower(
    request: &ApiRequest,
    body: &FetchRequest<'_>,
    claim: FetchSessionMetadata,
) -> RequestOutcome {
    if claim.is_incremental() {
        return session_error(request, ErrorCode::FetchSessionIdNotFound);
    }
    let version = request.version();
    let mut encoder = request.begin_response();
    let response = FetchResponse::default();
    response.begin(&mut encoder, version, body.topics.len());
    for (n, step) in walk(body).enumerate() {
        match step {
            Step::Topic(topic) => begin_topic(&topic, version, &mut encoder),
            Step::Partition(part) => {
                let mut denied = LogReadResult::failed(ErrorCode::TopicAuthorizationFailed);
                let index = PartitionIndex(part.partition);
                partition_data(index, &mut denied, &mut Vec::new()).write(&mut encoder, version);
            }
            Step::End => FetchableTopicResponse::default().end_partitions(&mut encoder, version),
        }
        yield_between_steps(n).await;
    }
    response.end_responses(&mut encoder, version);
    request.finish_response(encoder)
}
