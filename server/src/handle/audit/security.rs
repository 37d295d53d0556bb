//! The audit rules for ACLs, SCRAM users and delegation tokens.

use controller::acls::{AclOperation, AclPermissionType, PatternType, ResourceType};
use node::audit::Activity::{Create, Delete, Update};
use node::delegation_tokens::id_of_hmac;
use protocol::error::ErrorCode;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use protocol::messages::create_acls::{CreateAclsRequest, CreateAclsResponse};
use protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use protocol::messages::delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
use protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use protocol::scram_formatter::ScramMechanism;

use super::{Changes, Errors, Exchange, Rule, listed};

const TOKEN: &str = "DelegationToken";
/// Stands for the parts of a filter that are not given, and for invalid codes.
const ANY: &str = "Any";

/// An ACL or a filter, with the codes of the wire.
struct Acl<'a> {
    /// Type, pattern type and name.
    resource: (i8, i8, &'a str),
    principal: &'a str,
    host: &'a str,
    operation: i8,
    permission: i8,
}

/// Messages have different structures with these fields.
macro_rules! acl {
    ($acl:ident, $pattern_type:ident) => {
        Acl {
            resource: ($acl.resource_type, $acl.$pattern_type, &$acl.resource_name),
            principal: &$acl.principal,
            host: &$acl.host,
            operation: $acl.operation,
            permission: $acl.permission_type,
        }
    };
}

pub static CREATE_ACLS: Rule = Rule::new(Create, "create an ACL", |exchange, changes| {
    let (request, response) =
        exchange.decode(CreateAclsRequest::decode, CreateAclsResponse::decode)?;
    for (acl, result) in request.creations.iter().zip(&response.results) {
        acl!(acl, resource_pattern_type).add_to(changes, result.error_code);
    }
    Ok(())
});

pub static DELETE_ACLS: Rule = Rule::new(Delete, "delete an ACL", |exchange, changes| {
    let (request, response) =
        exchange.decode(DeleteAclsRequest::decode, DeleteAclsResponse::decode)?;
    for (filter, result) in request.filters.iter().zip(&response.filter_results) {
        for acl in &result.matching_acls {
            acl!(acl, pattern_type).add_to(changes, acl.error_code);
        }
        if result.error_code != 0 {
            let name = filter.resource_name_filter.as_deref().unwrap_or(ANY);
            let filter = Acl {
                resource: (
                    filter.resource_type_filter,
                    filter.pattern_type_filter,
                    name,
                ),
                principal: filter.principal_filter.as_deref().unwrap_or(ANY),
                host: filter.host_filter.as_deref().unwrap_or(ANY),
                operation: filter.operation,
                permission: filter.permission_type,
            };
            filter.add_to(changes, result.error_code);
        }
    }
    Ok(())
});

pub static USERS: Rule = Rule::new(Update, "change a user's password", |exchange, changes| {
    let (request, response) = exchange.decode(
        AlterUserScramCredentialsRequest::decode,
        AlterUserScramCredentialsResponse::decode,
    )?;
    let errors = Errors::new(
        0,
        response.results.iter().map(|it| (&*it.user, it.error_code)),
    );
    let removed = (request.deletions.iter()).map(|it| (&*it.name, it.mechanism, "removed"));
    let set = (request.upsertions.iter()).map(|it| (&*it.name, it.mechanism, "set"));
    for (user, mechanism, what) in removed.chain(set) {
        let mechanism = ScramMechanism::from_wire(mechanism);
        let mechanism = mechanism.map_or("an unknown mechanism", ScramMechanism::name);
        changes.add(
            ("User", user),
            errors.of(&user),
            &format!("{mechanism} is {what}"),
        );
    }
    Ok(())
});

pub static CREATE_TOKEN: Rule = Rule::new(Create, "create a token", |exchange, changes| {
    let (request, token) = exchange.decode(
        CreateDelegationTokenRequest::decode,
        CreateDelegationTokenResponse::decode,
    )?;
    let owner = format!("owner={}:{}", token.principal_type, token.principal_name);
    let renewers = request.renewers.iter();
    let renewers =
        renewers.map(|it| format!("renewer={}:{}", it.principal_type, it.principal_name));
    let details = listed([owner].into_iter().chain(renewers));
    changes.add((TOKEN, &token.token_id), token.error_code, &details);
    Ok(())
});

pub static RENEW_TOKEN: Rule = Rule::new(Update, "renew a token", |exchange, changes| {
    let (request, response) = exchange.decode(
        RenewDelegationTokenRequest::decode,
        RenewDelegationTokenResponse::decode,
    )?;
    let result = (response.error_code, response.expiry_timestamp_ms);
    add_expiry(exchange, changes, &request.hmac, result);
    Ok(())
});

pub static EXPIRE_TOKEN: Rule = Rule::new(Delete, "expire a token", |exchange, changes| {
    let (request, response) = exchange.decode(
        ExpireDelegationTokenRequest::decode,
        ExpireDelegationTokenResponse::decode,
    )?;
    let result = (response.error_code, response.expiry_timestamp_ms);
    add_expiry(exchange, changes, &request.hmac, result);
    Ok(())
});

/// The request has only the token's HMAC, which is its password.
fn add_expiry(
    exchange: &Exchange<'_>,
    changes: &mut Changes,
    hmac: &[u8],
    (error_code, expiry_ms): (i16, i64),
) {
    // The search computes an HMAC for each token, which clients without a login must not cause.
    let in_vain = [
        ErrorCode::DelegationTokenRequestNotAllowed.code(),
        ErrorCode::DelegationTokenNotFound.code(),
    ];
    let settings = exchange.config.delegation_tokens.as_ref();
    let settings = settings.filter(|_| !in_vain.contains(&error_code));
    let id = settings.and_then(|it| id_of_hmac(it, exchange.image, hmac));
    let details = listed((error_code == 0).then(|| format!("expires_at_ms={expiry_ms}")));
    changes.add((TOKEN, &id.unwrap_or_default()), error_code, &details);
}

impl Acl<'_> {
    fn add_to(&self, changes: &mut Changes, error_code: i16) {
        let (kind, pattern, name) = self.resource;
        let kind = ResourceType::from_wire(kind).map_or(ANY, ResourceType::name);
        let details = format!(
            "permission={}, operation={}, pattern={}, principal={}, host={}",
            AclPermissionType::from_wire(self.permission).map_or(ANY, AclPermissionType::name),
            AclOperation::from_wire(self.operation).map_or(ANY, AclOperation::name),
            PatternType::from_wire(pattern).map_or(ANY, PatternType::name),
            self.principal,
            self.host,
        );
        changes.add((kind, name), error_code, &details);
    }
}
