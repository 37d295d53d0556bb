//! Decides what the client of a request may do, as Kafka's authorizers do: a super user everything, others
//! what the ACLs allow (`controller::acls`). `shard/acl_cache` remembers allowed checks, and `audit_log` writes the
//! decisions to the log.
//!
//! Invariant: all decisions of a request use the ACLs that its shard had when it began. Without an
//! authorizer nothing is looked up, allocated or logged.

mod audit_log;

use std::net::IpAddr;
use std::rc::Rc;

pub use controller::acls::AclOperation;
use controller::acls::{
    AclSubject, CLUSTER_NAME, KraftOrZkAuthorizerKind, ResourceType, ResultWithoutAcls,
};
use node::metrics::scalars::ShardCounterKind;
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use security::principal::KafkaPrincipal;

use crate::authorizer::audit_log::{Audited, AuditedCheck, ClientId};
use crate::request::ApiRequest;
use crate::shard::Shard;
use crate::shard::acl_cache::{AclCheck, CachedAcls};

/// What an operation applies to.
#[derive(Clone, Copy, Debug)]
pub enum AclResource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    /// A delegation token, by its id.
    DelegationToken(&'a str),
    /// The owner of delegation tokens, such as `User:alice`.
    User(&'a str),
}

impl<'a> AclResource<'a> {
    fn type_and_name(self) -> (ResourceType, &'a str) {
        match self {
            AclResource::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            AclResource::Topic(name) => (ResourceType::Topic, name),
            AclResource::Group(id) => (ResourceType::Group, id),
            AclResource::TransactionalId(id) => (ResourceType::TransactionalId, id),
            AclResource::DelegationToken(id) => (ResourceType::DelegationToken, id),
            AclResource::User(principal) => (ResourceType::User, principal),
        }
    }

    fn denial(self) -> ErrorCode {
        match self {
            AclResource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            AclResource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            AclResource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            AclResource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            AclResource::DelegationToken(_) | AclResource::User(_) => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }
}

/// The rights of one request's client.
#[derive(Clone)]
pub struct RequestAuthorizer(Option<AuthorizationContext>);

#[derive(Clone)]
struct AuthorizationContext {
    principal: KafkaPrincipal,
    address: IpAddr,
    api: ApiKey,
    /// Empty without an audit log.
    client_id: ClientId,
    kind: KraftOrZkAuthorizerKind,
    default_result: ResultWithoutAcls,
    /// `None` for a super user.
    acls: Option<Rc<CachedAcls>>,
}

impl RequestAuthorizer {
    /// Allows everything: for a request whose right on the cluster covers all its resources.
    pub const UNRESTRICTED: RequestAuthorizer = RequestAuthorizer(None);

    /// The rights that the client of `request` has now.
    pub fn new(shard: &Shard, request: &ApiRequest) -> RequestAuthorizer {
        let mut authorizer =
            RequestAuthorizer::of_client(shard, &request.principal, request.peer.ip(), request.api);
        if let Some(context) = &mut authorizer.0
            && shard.config.audit.is_some()
        {
            context.client_id = ClientId::new(client_id_in(&request.frame).unwrap_or_default());
        }
        authorizer
    }

    pub(crate) fn of_client(
        shard: &Shard,
        principal: &KafkaPrincipal,
        address: IpAddr,
        api: ApiKey,
    ) -> RequestAuthorizer {
        RequestAuthorizer(shard.config.authorizer.as_ref().map(|settings| {
            let is_super_user = settings.is_super_user(principal);
            AuthorizationContext {
                principal: principal.clone(),
                address,
                api,
                client_id: ClientId::new(&[]),
                kind: settings.kind,
                default_result: settings.default_result,
                acls: (!is_super_user).then(|| shard.acl_cache.of(&shard.acls())),
            }
        }))
    }

    /// Returns [`RequestAuthorizer::UNRESTRICTED`] if the client has this right on the cluster, and otherwise
    /// itself, to check single resources.
    pub fn unless_cluster_allows(self, operation: AclOperation) -> RequestAuthorizer {
        match self.allows_quietly(operation, AclResource::Cluster) {
            true => RequestAuthorizer::UNRESTRICTED,
            false => self,
        }
    }

    /// Whether operations are checked at all.
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Like [`RequestAuthorizer::allows`], with the error code of the resource's type.
    pub fn check(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
    ) -> Result<(), ErrorCode> {
        self.allows(operation, resource).ok_or(resource.denial())
    }

    /// Whether the client may do what it has requested. A denial is logged.
    pub fn allows(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.allows_references(operation, resource, 1)
    }

    /// The same for a resource that the request refers to several times, such as a topic by its partitions.
    pub fn allows_references(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        references: usize,
    ) -> bool {
        self.decide(operation, resource, references, Audited::Both)
    }

    /// For a check whose denial is no error: it filters a list, or another right may do instead.
    pub fn allows_quietly(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.decide(operation, resource, 1, Audited::Allowed)
    }

    /// For a check that grants nothing by itself, or repeats another one.
    pub fn allows_silently(&self, operation: AclOperation, resource: AclResource<'_>) -> bool {
        self.decide(operation, resource, 1, Audited::Neither)
    }

    /// Whether the client may get a producer id. Producers are idempotent by default, so besides
    /// IdempotentWrite on the cluster the right to write any topic is enough (KIP-679).
    pub fn allows_idempotent_write(&self) -> bool {
        let operation = AclOperation::IdempotentWrite;
        let Some(context) = &self.0 else {
            return true;
        };
        if self.allows_quietly(operation, AclResource::Cluster) {
            return true;
        }
        let is_allowed = context.acls.as_ref().is_some_and(|acls| {
            acls.index.allows_write_to_any_topic(
                context.subject(),
                context.kind,
                context.default_result,
            )
        });
        match context.kind {
            KraftOrZkAuthorizerKind::ZooKeeper => {
                audit_log::log_any_topic(context, is_allowed);
                is_allowed
            }
            // Repeated for its log line. Kafka has none for this denial.
            KraftOrZkAuthorizerKind::Standard => {
                is_allowed || self.allows(operation, AclResource::Cluster)
            }
        }
    }

    fn decide(
        &self,
        operation: AclOperation,
        resource: AclResource<'_>,
        references: usize,
        audited: Audited,
    ) -> bool {
        let Some(context) = &self.0 else {
            return true;
        };
        let (resource_type, name) = resource.type_and_name();
        let (acls, subject) = (context.acls.as_ref(), context.subject());
        let check = AclCheck {
            subject,
            operation,
            resource_type,
            name,
        };
        if !audit_log::logs_allowed() && acls.is_some_and(|acls| acls.has_allowed(check)) {
            if !matches!(audited, Audited::Neither) {
                ShardCounterKind::AuthorizationsAllowed.add(1);
            }
            return true;
        }
        let decision = acls.map(|acls| acls.index.decide(subject, operation, resource_type, name));
        let is_allowed = decision.is_none_or(|it| it.is_allowed(context.default_result));
        if is_allowed && let Some(acls) = acls {
            acls.remember_allowed(check);
        }
        let action = AuditedCheck {
            context,
            operation,
            resource_type,
            pattern_type: "LITERAL",
            name,
            references,
            is_allowed,
            decision,
        };
        audit_log::log(&action, audited);
        is_allowed
    }
}

/// The client id follows the API key, the version and the correlation id.
pub(crate) fn client_id_in(frame: &[u8]) -> Option<&[u8]> {
    let (length, rest) = frame.get(8..)?.split_first_chunk()?;
    rest.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)
}

impl AuthorizationContext {
    fn subject(&self) -> AclSubject<'_> {
        AclSubject {
            principal: self.principal.as_str(),
            address: self.address,
        }
    }
}
