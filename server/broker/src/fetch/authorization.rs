//! Authorizes a fetch. A consumer needs Read on each topic, which is checked for all topics of its session at every
//! fetch. A follower needs ClusterAction.

use node::metrics::requests::RequestTypeMetricLabel;
use protocol::error::ErrorCode;
use protocol::ids::PartitionIndex;
use protocol::messages::fetch::in_frame::FetchRequest;

use super::in_steps::respond_in_order;
use super::params::SessionClaim;
use super::response::{partition_data, session_error};
use crate::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard_requests::fetch_records::LogReadResult;

/// What decides about the topics of a fetch. `None` for a follower that may not replicate.
pub(super) fn for_topics(
    request: &ApiRequest,
    body: &FetchRequest<'_>,
    authorizer: RequestAuthorizer,
) -> Option<RequestAuthorizer> {
    if !SessionClaim::of(request, body).is_follower {
        return Some(authorizer);
    }
    (request.metrics).count_as(RequestTypeMetricLabel::FetchFollower);
    if !authorizer.allows(AclOperation::ClusterAction, AclResource::Cluster) {
        return None;
    }
    request.quotas.exempt_follower();
    Some(RequestAuthorizer::UNRESTRICTED)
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

/// Responds to a follower without ClusterAction, without touching any session. One that continues a session
/// gets FETCH_SESSION_ID_NOT_FOUND, and then names all its partitions.
pub(super) async fn deny_follower(request: &ApiRequest) -> RequestOutcome {
    let body = request.body(FetchRequest::decode)?;
    if SessionClaim::of(request, &body).is_incremental() {
        return session_error(request, ErrorCode::FetchSessionIdNotFound);
    }
    let mut denied = LogReadResult::failed(ErrorCode::TopicAuthorizationFailed);
    let data_of =
        |_: &(), index, rest: &mut _| partition_data(PartitionIndex(index), &mut denied, rest);
    respond_in_order(request, &body, |_| (), data_of).await
}
