//! The APIs for delegation tokens: rejected, as in Kafka on a listener without authentication
//! (KIP-48).

use std::borrow::Cow;
use std::rc::Rc;

use protocol::error::ErrorCode;
use protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
};
use protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

use crate::authorizer::RequestAuthorizer;
use crate::request::{ApiRequest, RequestOutcome};
use crate::shard::Shard;

const NOT_ALLOWED: i16 = ErrorCode::DelegationTokenRequestNotAllowed.code();
/// The principal of clients without authentication.
const PRINCIPAL_TYPE: Cow<'static, str> = Cow::Borrowed("User");
const PRINCIPAL_NAME: Cow<'static, str> = Cow::Borrowed("ANONYMOUS");
const NEVER_MS: i64 = -1;
/// The first version with the requester of a token (KIP-373).
const REQUESTER_SINCE: i16 = 3;

pub async fn create(
    _shard: Rc<Shard>,
    request: ApiRequest,
    _authorizer: RequestAuthorizer,
) -> RequestOutcome {
    request.body(CreateDelegationTokenRequest::decode)?;
    let mut response = CreateDelegationTokenResponse {
        error_code: NOT_ALLOWED,
        principal_type: PRINCIPAL_TYPE,
        principal_name: PRINCIPAL_NAME,
        issue_timestamp_ms: NEVER_MS,
        expiry_timestamp_ms: NEVER_MS,
        max_timestamp_ms: NEVER_MS,
        ..Default::default()
    };
    if request.version() >= REQUESTER_SINCE {
        response.token_requester_principal_type = PRINCIPAL_TYPE;
        response.token_requester_principal_name = PRINCIPAL_NAME;
    }
    request.respond(&response, CreateDelegationTokenResponse::encode)
}

pub async fn renew(
    _shard: Rc<Shard>,
    request: ApiRequest,
    _authorizer: RequestAuthorizer,
) -> RequestOutcome {
    request.body(RenewDelegationTokenRequest::decode)?;
    let response = RenewDelegationTokenResponse {
        error_code: NOT_ALLOWED,
        expiry_timestamp_ms: NEVER_MS,
        ..Default::default()
    };
    request.respond(&response, RenewDelegationTokenResponse::encode)
}

pub async fn expire(
    _shard: Rc<Shard>,
    request: ApiRequest,
    _authorizer: RequestAuthorizer,
) -> RequestOutcome {
    request.body(ExpireDelegationTokenRequest::decode)?;
    let response = ExpireDelegationTokenResponse {
        error_code: NOT_ALLOWED,
        expiry_timestamp_ms: NEVER_MS,
        ..Default::default()
    };
    request.respond(&response, ExpireDelegationTokenResponse::encode)
}

pub async fn describe(
    _shard: Rc<Shard>,
    request: ApiRequest,
    _authorizer: RequestAuthorizer,
) -> RequestOutcome {
    request.body(DescribeDelegationTokenRequest::decode)?;
    let response = DescribeDelegationTokenResponse {
        error_code: NOT_ALLOWED,
        ..Default::default()
    };
    request.respond(&response, DescribeDelegationTokenResponse::encode)
}
