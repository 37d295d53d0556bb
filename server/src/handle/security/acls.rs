//! DescribeAcls, CreateAcls and DeleteAcls: rejected, as in Kafka without an authorizer.

use std::borrow::Cow;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::create_acls::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use protocol::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsRequest, DeleteAclsResponse,
};
use protocol::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};

use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

const DISABLED: i16 = ErrorCode::SecurityDisabled.code();
/// The message of Kafka's controller, which differs from the broker's.
const NO_AUTHORIZER: Option<Cow<'static, str>> =
    Some(Cow::Borrowed("No Authorizer is configured."));

pub async fn describe_acls(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    request.body(DescribeAclsRequest::decode)?;
    let response = DescribeAclsResponse {
        error_code: DISABLED,
        error_message: Some(Cow::Borrowed("No Authorizer is configured on the broker")),
        ..Default::default()
    };
    request.respond(&response, DescribeAclsResponse::encode)
}

pub async fn create_acls(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(CreateAclsRequest::decode)?;
    let rejected = |_| AclCreationResult {
        error_code: DISABLED,
        error_message: NO_AUTHORIZER,
    };
    let response = CreateAclsResponse {
        results: body.creations.iter().map(rejected).collect(),
        ..Default::default()
    };
    request.respond(&response, CreateAclsResponse::encode)
}

pub async fn delete_acls(_shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(DeleteAclsRequest::decode)?;
    let rejected = |_| DeleteAclsFilterResult {
        error_code: DISABLED,
        error_message: NO_AUTHORIZER,
        matching_acls: Vec::new(),
    };
    let response = DeleteAclsResponse {
        filter_results: body.filters.iter().map(rejected).collect(),
        ..Default::default()
    };
    request.respond(&response, DeleteAclsResponse::encode)
}
