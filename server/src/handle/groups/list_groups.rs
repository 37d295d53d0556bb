//! ListGroups: returns the groups of all partitions' coordinators (KIP-518, KIP-848).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use coordinator::group::request::{
    GroupCoordinatorRequest, GroupCoordinatorResponse, ListGroupsFilter,
};
use protocol::error::ErrorCode;
use protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use protocol::topic_name::CONSUMER_OFFSETS;

use crate::coordination::groups::GroupCoordinator;
use crate::coordination::{call_coordinators, internal_topic};

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(ListGroupsRequest::decode)?;
    // Ignores case and removes duplicates, since every group is compared with all filters.
    let owned = |names: &[Cow<'_, str>]| {
        let names = names.iter().map(|name| name.to_ascii_lowercase());
        let names: BTreeSet<String> = names.collect();
        names.into_iter().collect()
    };
    let filter = ListGroupsFilter {
        states: owned(&body.states_filter),
        types: owned(&body.types_filter),
    };
    let authorizer = authorizer.unless_cluster_allows(AclOperation::Describe);
    let is_visible =
        |id: &str| authorizer.allows_quietly(AclOperation::Describe, AclResource::Group(id));
    let partitions = internal_topic::partitions(&shard, CONSUMER_OFFSETS).into_iter();
    let mut parts: Vec<_> = partitions.map(|key| (key, None)).collect();
    let mut response = ListGroupsResponse::default();
    while !parts.is_empty() {
        let keys: Vec<_> = parts.iter().map(|(key, _)| *key).collect();
        let requested = parts.drain(..);
        let requested = requested
            .map(|(key, after)| (key, GroupCoordinatorRequest::List(filter.clone(), after)));
        let responses = call_coordinators::<GroupCoordinator>(&shard, requested.collect()).await;
        for (key, result) in keys.into_iter().zip(responses) {
            match result {
                Ok(GroupCoordinatorResponse::List(page)) => {
                    let listed = page.listed.into_iter();
                    response
                        .groups
                        .extend(listed.filter(|it| is_visible(&it.group_id)));
                    parts.extend(page.next_after.map(|after| (key, Some(after))));
                }
                Ok(_) => unreachable!("unexpected response to a list"),
                // As in Kafka, the groups that are loaded are returned nevertheless.
                Err(error @ ErrorCode::CoordinatorLoadInProgress) => {
                    response.error_code = error.code();
                }
                Err(_) => {}
            }
        }
        ring::yield_now().await;
    }
    request.respond(&response, ListGroupsResponse::encode)
}
