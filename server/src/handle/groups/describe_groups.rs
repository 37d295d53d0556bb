//! DescribeGroups: returns the state of groups and their members. A long response omits duplicate
//! groups, since a group may be much larger than its name.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{STEPS_MAX, Shard};
use coordinator::group::request::{GroupCoordinatorRequest, GroupCoordinatorResponse};
use protocol::error::ErrorCode;
use protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup,
};

use crate::coordination::groups;
use crate::handle::authorized_operations;
use crate::handle::duplicates::REPEATS_BYTES_MAX;

/// The first version in which a group that is unknown or not classic is an error.
const NOT_FOUND_SINCE: i16 = 6;

pub async fn handle(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeGroupsRequest::decode)?;
    let (mut seen, mut count) = (HashSet::new(), 0);
    let version = request.version();
    let mut encoder = request.begin_response();
    let response = DescribeGroupsResponse::default();
    response.begin(&mut encoder, version, body.groups.len());
    let begins_at = encoder.len();
    for named in body.groups.chunks(STEPS_MAX) {
        let ids: BTreeSet<&str> = named.iter().map(|id| &**id).collect();
        let is_allowed =
            |id: &String| authorizer.allows(AclOperation::Describe, AclResource::Group(id));
        let (ids, denied): (Vec<_>, Vec<_>) =
            ids.into_iter().map(str::to_owned).partition(is_allowed);
        let responses = groups::send_to_each(&shard, ids, GroupCoordinatorRequest::Describe).await;
        let mut of_id = HashMap::with_capacity(responses.len());
        let denied = denied
            .into_iter()
            .map(|id| (id, Err(ErrorCode::GroupAuthorizationFailed)));
        for (id, result) in responses.into_iter().chain(denied) {
            let result = result.map(|it| in_version(it, version));
            let described = described(
                &shard,
                &authorizer,
                &id,
                result,
                body.include_authorized_operations,
            );
            of_id.insert(id, described);
        }
        for id in named {
            let is_again = !seen.insert(&**id);
            if encoder.len() < REPEATS_BYTES_MAX {
                of_id[&**id].write(&mut encoder, version);
            } else if is_again {
                continue;
            } else {
                let last = of_id.remove(&**id).expect("every group has a response");
                last.write(&mut encoder, version);
            }
            count += 1;
        }
        ring::yield_now().await;
    }
    encoder.recount(begins_at, body.groups.len(), count);
    response.end_groups(&mut encoder, version);
    request.finish_response(encoder)
}

fn in_version(mut response: GroupCoordinatorResponse, version: i16) -> GroupCoordinatorResponse {
    if let GroupCoordinatorResponse::Describe(described) = &mut response {
        described
            .error_message
            .take_if(|_| version < NOT_FOUND_SINCE);
        if described.error_message.is_some() {
            described.error_code = ErrorCode::GroupIdNotFound.code();
        }
    }
    response
}

fn described(
    shard: &Shard,
    authorizer: &RequestAuthorizer,
    id: &str,
    result: Result<GroupCoordinatorResponse, ErrorCode>,
    with_operations: bool,
) -> DescribedGroup<'static> {
    let mut described = match result {
        Ok(GroupCoordinatorResponse::Describe(described)) => described,
        Ok(_) => unreachable!("unexpected response to a description"),
        Err(error) => DescribedGroup {
            error_code: error.code(),
            group_id: Cow::Owned(id.to_owned()),
            ..Default::default()
        },
    };
    let is_described = described.error_code == ErrorCode::None.code();
    described.authorized_operations = match is_described && with_operations {
        true => authorized_operations::of_group(authorizer, id, &shard.image()),
        false => authorized_operations::NOT_REQUESTED,
    };
    described
}
