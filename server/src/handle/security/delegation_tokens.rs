//! Create-, Renew-, Expire- and DescribeDelegationToken (KIP-48, KIP-373).
//!
//! Only a client that has authenticated by other means than a token may send them. Responses contain
//! HMACs, which are passwords; the log has only ids.

use std::borrow::Cow;
use std::collections::HashSet;
use std::rc::Rc;

use broker::authorizer::{AclOperation, AclResource, RequestAuthorizer};
use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::{METADATA_SHARD, Shard};
use cluster::metadata::change::MetadataChangeShardRequest;
use config::delegation_tokens::DelegationTokenSettings;
use config::listeners::SecurityProtocol;
use controller::delegation_tokens::{
    self as decide, DelegationToken, DelegationTokenRenewOrExpire, NewDelegationToken, RENEWERS_MAX,
};
use controller::image::METADATA_VERSION;
use logging::feature_off;
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use node::{clock, delegation_tokens, entropy};
use protocol::error::ErrorCode;
use protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
};
use protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use security::principal::KafkaPrincipal;

use crate::handle::{error_responses, forward};

const USER: &str = "User";
const NEVER_MS: i64 = -1;
/// The first version with the requester of a token (KIP-373).
const REQUESTER_SINCE: i16 = 3;
/// The number of tokens that are described before other connections are served.
const TOKENS_IN_A_STEP: usize = 256;
/// About the memory of a described token for each of its principals, besides the name.
const PRINCIPAL_BYTES: usize = 192;

static CHANGES: LineLimit = LineLimit::new(1000, 100);
static REJECTIONS: LineLimit = LineLimit::few();

pub async fn create(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(CreateDelegationTokenRequest::decode)?;
    let owner = match check_creation(&shard, &request, &authorizer, &body) {
        Ok(owner) => owner,
        Err(error) => return creation_error(&request, error),
    };
    if let Some(status) = shard.node.kraft_control() {
        return forward::whole(&shard, status, &request, creation_error).await;
    }
    let (token, hmac) = match create_token(&shard, &request, owner, &body).await {
        Ok(created) => created,
        Err(error) => return creation_error(&request, error),
    };
    let response = CreateDelegationTokenResponse {
        issue_timestamp_ms: token.issue_timestamp,
        expiry_timestamp_ms: token.expiration_timestamp,
        max_timestamp_ms: token.max_timestamp,
        token_id: token.token_id,
        hmac: hmac.into(),
        ..response_without_token(&request, &body)
    };
    request.respond(&response, CreateDelegationTokenResponse::encode)
}

fn creation_error(request: &ApiRequest, error: ErrorCode) -> RequestOutcome {
    let body = request.body(CreateDelegationTokenRequest::decode)?;
    let response = CreateDelegationTokenResponse {
        error_code: rejected(request, error),
        ..response_without_token(request, &body)
    };
    request.respond(&response, CreateDelegationTokenResponse::encode)
}

fn response_without_token<'a>(
    request: &'a ApiRequest,
    body: &'a CreateDelegationTokenRequest<'_>,
) -> CreateDelegationTokenResponse<'a> {
    let (owner_type, owner_name) = owner_of(request, body);
    let mut response = CreateDelegationTokenResponse {
        principal_type: owner_type.into(),
        principal_name: owner_name.into(),
        issue_timestamp_ms: NEVER_MS,
        expiry_timestamp_ms: NEVER_MS,
        max_timestamp_ms: NEVER_MS,
        ..Default::default()
    };
    if request.version() >= REQUESTER_SINCE {
        response.token_requester_principal_type = USER.into();
        response.token_requester_principal_name = request.principal.name().into();
    }
    response
}

/// The type and the name of a new token's owner.
fn owner_of<'a>(
    request: &'a ApiRequest,
    body: &'a CreateDelegationTokenRequest<'_>,
) -> (&'a str, &'a str) {
    match body.owner_principal_name.as_deref() {
        None | Some("") => (USER, request.principal.name()),
        Some(name) => (
            body.owner_principal_type.as_deref().unwrap_or_default(),
            name,
        ),
    }
}

/// The checks of a broker, also under a KRaft controller, which does not know the client's connection. Returns the
/// owner.
fn check_creation(
    shard: &Shard,
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    body: &CreateDelegationTokenRequest<'_>,
) -> Result<String, ErrorCode> {
    check_connection(shard, request)?;
    let (owner_type, owner_name) = owner_of(request, body);
    let owner = format!("{owner_type}:{owner_name}");
    if owner != request.principal.as_str()
        && !authorizer.allows(AclOperation::CreateTokens, AclResource::User(&owner))
    {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    // Kafka accepts owners of other types, and lets them log in as the user of the same name.
    if owner_type != USER || body.renewers.iter().any(|it| it.principal_type != USER) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    Ok(owner)
}

/// Returns the token and its HMAC.
async fn create_token(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    owner: String,
    body: &CreateDelegationTokenRequest<'_>,
) -> Result<(DelegationToken, Vec<u8>), ErrorCode> {
    let requester = request.principal.as_str();
    let settings = enabled(shard)?;
    // One more than the limit shows that it is exceeded.
    let renewers = body.renewers.iter().take(RENEWERS_MAX + 1);
    let new = NewDelegationToken {
        id: entropy::random_uuid().to_string(),
        owner,
        requester: requester.to_owned(),
        renewers: renewers
            .map(|it| format!("{USER}:{}", it.principal_name))
            .collect(),
        lifetime_ms_max: body.max_lifetime_ms,
    };
    let (lifetimes, now) = (settings.lifetimes, clock::now_ms());
    let change =
        MetadataChangeShardRequest::new(move |image| decide::create(image, lifetimes, &new, now));
    let created = shard.send_request(METADATA_SHARD, change).await;
    let token = created.map_err(|error| {
        if error.code == ErrorCode::UnsupportedVersion {
            feature_off::log_refusal(
                "a delegation token",
                METADATA_VERSION,
                decide::RECORDS_SINCE,
            );
        } else if let Some(reason) = &error.message
            && let Some(more) = REJECTIONS.due((requester, reason))
        {
            let requester = Quoted(requester);
            tracing::warn!(%requester, "could not create a delegation token: {reason}{more}");
        }
        error.code
    })?;
    if let Some(more) = CHANGES.due(requester) {
        let (owner, requester) = (Quoted(&token.owner), Quoted(requester));
        tracing::info!(token = %token.token_id, %owner, %requester, "created a delegation token{more}");
    }
    let hmac = settings.signer.hmac(&token.token_id);
    Ok((token, hmac))
}

/// No ACL concerns it: owner and renewers may renew.
pub async fn renew(shard: Rc<Shard>, request: ApiRequest, _: RequestAuthorizer) -> RequestOutcome {
    let body = request.body(RenewDelegationTokenRequest::decode)?;
    if let Some(status) = shard.node.kraft_control()
        && check_connection(&shard, &request).is_ok()
    {
        return forward::whole(
            &shard,
            status,
            &request,
            error_responses::renew_delegation_token,
        )
        .await;
    }
    let change = DelegationTokenRenewOrExpire::Renew {
        period_ms: body.renew_period_ms,
    };
    let changed = change_expiry(&shard, &request, &body.hmac, change).await;
    let response = RenewDelegationTokenResponse {
        error_code: changed.err().map_or(0, |error| rejected(&request, error)),
        expiry_timestamp_ms: changed.unwrap_or_else(|error| expiry_of_error(&shard, error)),
        ..Default::default()
    };
    request.respond(&response, RenewDelegationTokenResponse::encode)
}

/// No ACL concerns it: owner and renewers may expire.
pub async fn expire(shard: Rc<Shard>, request: ApiRequest, _: RequestAuthorizer) -> RequestOutcome {
    let body = request.body(ExpireDelegationTokenRequest::decode)?;
    if let Some(status) = shard.node.kraft_control()
        && check_connection(&shard, &request).is_ok()
    {
        return forward::whole(
            &shard,
            status,
            &request,
            error_responses::expire_delegation_token,
        )
        .await;
    }
    let change = DelegationTokenRenewOrExpire::Expire {
        period_ms: body.expiry_time_period_ms,
    };
    let changed = change_expiry(&shard, &request, &body.hmac, change).await;
    let response = ExpireDelegationTokenResponse {
        error_code: changed.err().map_or(0, |error| rejected(&request, error)),
        expiry_timestamp_ms: changed.unwrap_or_else(|error| expiry_of_error(&shard, error)),
        ..Default::default()
    };
    request.respond(&response, ExpireDelegationTokenResponse::encode)
}

/// Returns the time at which the token expires.
async fn change_expiry(
    shard: &Rc<Shard>,
    request: &ApiRequest,
    hmac: &[u8],
    change: DelegationTokenRenewOrExpire,
) -> Result<i64, ErrorCode> {
    check_connection(shard, request)?;
    let settings = enabled(shard)?;
    let found = delegation_tokens::find_by_hmac(settings, shard.image(), hmac).await;
    let token = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
    let (lifetimes, id, principal) = (settings.lifetimes, token.clone(), request.principal.clone());
    let decision = MetadataChangeShardRequest::new(move |image| {
        let named = (id.as_str(), principal.as_str());
        decide::change_expiry(image, lifetimes, named, change, clock::now_ms())
    });
    let changed = shard.send_request(METADATA_SHARD, decision).await;
    let expires_at_ms = changed.map_err(|error| error.code)?.0;
    if let Some(more) = CHANGES.due(request.principal.as_str()) {
        let principal = Quoted(request.principal.as_str());
        tracing::info!(%token, %principal, expires_at_ms, "changed when a delegation token expires{more}");
    }
    Ok(expires_at_ms)
}

/// KRaft's controller leaves the field at its default; a broker sets it.
fn expiry_of_error(shard: &Shard, error: ErrorCode) -> i64 {
    let is_of_broker = error == ErrorCode::DelegationTokenRequestNotAllowed;
    match is_of_broker || shard.node.metadata_mode.has_old_admin_rules() {
        true => NEVER_MS,
        false => 0,
    }
}

pub async fn describe(
    shard: Rc<Shard>,
    request: ApiRequest,
    authorizer: RequestAuthorizer,
) -> RequestOutcome {
    let body = request.body(DescribeDelegationTokenRequest::decode)?;
    let image = shard.image();
    let mut response = DescribeDelegationTokenResponse::default();
    let settings = match check_connection(&shard, &request).and_then(|()| enabled(&shard)) {
        Ok(settings) => settings,
        Err(error) => {
            response.error_code = rejected(&request, error);
            return request.respond(&response, DescribeDelegationTokenResponse::encode);
        }
    };
    let owners: Option<HashSet<(&str, &str)>> = body.owners.as_ref().map(|owners| {
        let owners = owners.iter();
        owners
            .map(|it| (&*it.principal_type, &*it.principal_name))
            .collect()
    });
    let is_requested = |principal| {
        owners
            .as_ref()
            .is_none_or(|it| it.contains(&split(principal)))
    };
    let (mut visible, mut bytes) = (Vec::new(), 0);
    for (number, token) in image.delegation_tokens().enumerate() {
        if decide::principals(token).any(is_requested) && may_describe(&request, &authorizer, token)
        {
            visible.push(token);
            bytes += decide::principals(token)
                .map(|it| PRINCIPAL_BYTES + it.len())
                .sum::<usize>();
        }
        if (number + 1) % TOKENS_IN_A_STEP == 0 {
            ring::yield_now().await;
        }
    }
    request.wait_for_room(&shard, bytes).await;
    for step in visible.chunks(TOKENS_IN_A_STEP) {
        let tokens = step
            .iter()
            .map(|token| described(settings, token, request.version()));
        response.tokens.extend(tokens);
        ring::yield_now().await;
    }
    request.respond(&response, DescribeDelegationTokenResponse::encode)
}

fn may_describe(
    request: &ApiRequest,
    authorizer: &RequestAuthorizer,
    token: &DelegationToken,
) -> bool {
    decide::principals(token).any(|principal| principal == request.principal.as_str())
        || authorizer.allows(
            AclOperation::Describe,
            AclResource::DelegationToken(&token.token_id),
        )
        || authorizer.allows(
            AclOperation::DescribeTokens,
            AclResource::User(&token.owner),
        )
}

fn described<'a>(
    settings: &DelegationTokenSettings,
    token: &'a DelegationToken,
    version: i16,
) -> DescribedDelegationToken<'a> {
    let owner = split(&token.owner);
    let requester = match version >= REQUESTER_SINCE {
        true => split(&token.requester),
        false => ("", ""),
    };
    let renewers = token.renewers.iter().map(|renewer| {
        let (kind, name) = split(renewer);
        DescribedDelegationTokenRenewer {
            principal_type: kind.into(),
            principal_name: name.into(),
        }
    });
    DescribedDelegationToken {
        principal_type: owner.0.into(),
        principal_name: owner.1.into(),
        token_requester_principal_type: requester.0.into(),
        token_requester_principal_name: requester.1.into(),
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: Cow::Borrowed(&token.token_id),
        hmac: settings.signer.hmac(&token.token_id).into(),
        renewers: renewers.collect(),
    }
}

/// Rejects clients that have not authenticated, or have done so with a token.
fn check_connection(shard: &Shard, request: &ApiRequest) -> Result<(), ErrorCode> {
    let name = shard.node.listener_names.name(request.listener);
    let listener = shard.node.listener_security.of(&name);
    let is_authenticated = match listener.map(|listener| listener.settings.protocol) {
        // A request in an Envelope has no port. The broker has checked its client's connection.
        _ if shard.node.is_kraft_controller() && request.peer.port() == 0 => true,
        None | Some(SecurityProtocol::Plaintext) => false,
        Some(SecurityProtocol::Ssl) => request.principal != KafkaPrincipal::anonymous(),
        Some(SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl) => true,
    };
    match is_authenticated && !request.principal.is_token_authenticated() {
        true => Ok(()),
        false => Err(ErrorCode::DelegationTokenRequestNotAllowed),
    }
}

fn enabled(shard: &Shard) -> Result<&DelegationTokenSettings, ErrorCode> {
    let settings = shard.config.delegation_tokens.as_ref();
    settings.ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Logs an error, and returns its code.
fn rejected(request: &ApiRequest, error: ErrorCode) -> i16 {
    if let Some(more) = REJECTIONS.due((request.principal.as_str(), error.code())) {
        let (api, principal) = (request.api, Quoted(request.principal.as_str()));
        tracing::info!(?api, %principal, "refused a request: {}{more}", error.message());
    }
    error.code()
}

/// The type and the name of a principal.
fn split(principal: &str) -> (&str, &str) {
    principal.split_once(':').unwrap_or(("", principal))
}
