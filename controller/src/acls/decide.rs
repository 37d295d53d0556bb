//! Decides whether ACLs allow a client an operation.
//!
//! The ACLs of a resource are those of its literal pattern, of the literal wildcard and of its
//! prefixes. A matching Deny among them wins over a matching Allow, whatever their patterns. No
//! decision allocates memory.

use core::net::IpAddr;
use std::fmt;

use super::index::ResourcePatternAclsByPrincipal;
use super::{
    AclBinding, AclIndex, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};

/// The topic with which StandardAuthorizer begins when it looks for any topic that a client may use.
pub const ANY_TOPIC_PROBE: &str = "hardcode";

/// The authorizer of Kafka whose behaviour applies where the two differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KraftOrZkAuthorizerKind {
    /// `StandardAuthorizer`, whose ACLs are metadata records.
    Standard,
    /// `AclAuthorizer`, whose ACLs are znodes.
    ZooKeeper,
}

/// The result for a resource without ACLs: `allow.everyone.if.no.acl.found`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResultWithoutAcls {
    /// Every client may do everything with it.
    Allow,
    /// Only super users may use it.
    Deny,
}

/// The client whose operation is authorized.
#[derive(Clone, Copy, Debug)]
pub struct AclSubject<'a> {
    /// Type and name, such as `User:alice`.
    pub principal: &'a str,
    /// The address from which it has connected.
    pub address: IpAddr,
}

/// The result of evaluating the ACLs for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclDecision<'a> {
    /// This ACL allows or denies it. Of several it is the one that StandardAuthorizer logs.
    Matched(&'a AclBinding),
    /// The resource has ACLs, but none for this client and operation.
    NoMatch,
    /// The resource has no ACLs.
    NoAcl,
}

impl AclDecision<'_> {
    /// `default` applies to a resource without ACLs.
    pub fn is_allowed(self, default: ResultWithoutAcls) -> bool {
        match self {
            Self::Matched(acl) => acl.entry.permission_type == AclPermissionType::Allow,
            Self::NoMatch => false,
            Self::NoAcl => default == ResultWithoutAcls::Allow,
        }
    }

    /// The rule that decided, as StandardAuthorizer logs it.
    pub fn rule(self, default: ResultWithoutAcls) -> impl fmt::Display {
        fmt::from_fn(move |f| match self {
            Self::Matched(AclBinding { pattern, entry }) => write!(
                f,
                "MatchingAcl(acl=StandardAcl(resourceType={}, resourceName={}, patternType={}, \
                 principal={}, host={}, operation={}, permissionType={}))",
                pattern.resource_type.constant_name(),
                pattern.name,
                pattern.pattern_type.constant_name(),
                entry.principal,
                entry.host,
                entry.operation.constant_name(),
                entry.permission_type.constant_name()
            ),
            Self::NoAcl if default == ResultWithoutAcls::Allow => f.write_str("DefaultAllow"),
            Self::NoAcl | Self::NoMatch => f.write_str("DefaultDeny"),
        })
    }
}

impl AclIndex {
    /// Decides on an operation with the resource of a name.
    pub fn decide(
        &self,
        subject: AclSubject<'_>,
        operation: AclOperation,
        resource_type: ResourceType,
        name: &str,
    ) -> AclDecision<'_> {
        let (mut denied, mut allowed, mut has_acls) = (None, None, false);
        let wildcard = self.pattern(resource_type, WILDCARD, PatternType::Literal);
        let by_name = self.patterns_by_name(resource_type, name);
        // The most specific Deny is reported, and the least specific Allow.
        wildcard.into_iter().chain(by_name).for_each(|acls| {
            let matched = MatchedAllowAndDenyAcl::find(acls, subject, operation);
            denied = matched.deny.or(denied);
            allowed = allowed.or(matched.allow);
            has_acls = true;
        });
        match denied.or(allowed) {
            Some(acl) => AclDecision::Matched(acl),
            None if has_acls => AclDecision::NoMatch,
            None => AclDecision::NoAcl,
        }
    }

    /// Whether there is a name of a topic to which a client may write. That is enough for a producer
    /// id (KIP-679). The cost depends only on the ACLs that allow this principal to write.
    pub fn allows_write_to_any_topic(
        &self,
        subject: AclSubject<'_>,
        kind: KraftOrZkAuthorizerKind,
        default: ResultWithoutAcls,
    ) -> bool {
        let denies = |acls: &ResourcePatternAclsByPrincipal| {
            let matched = MatchedAllowAndDenyAcl::find(acls, subject, AclOperation::Write);
            matched.deny.is_some()
        };
        let wildcard = self.pattern(ResourceType::Topic, WILDCARD, PatternType::Literal);
        if wildcard.is_some_and(denies) {
            return false;
        }
        let is_allowed_without_grant = match kind {
            KraftOrZkAuthorizerKind::Standard => {
                let write = AclOperation::Write;
                let probe = self.decide(subject, write, ResourceType::Topic, ANY_TOPIC_PROBE);
                probe.is_allowed(default)
            }
            KraftOrZkAuthorizerKind::ZooKeeper => default == ResultWithoutAcls::Allow,
        };
        let is_revoked = |granted: &ResourcePattern| match granted.pattern_type {
            PatternType::Literal if granted.name == WILDCARD => false,
            PatternType::Literal => {
                let mut patterns = self.patterns_by_name(ResourceType::Topic, &granted.name);
                patterns.any(denies)
            }
            PatternType::Prefixed => {
                let mut patterns = self.prefixed_patterns(ResourceType::Topic, &granted.name);
                patterns.any(denies)
            }
        };
        let mut grants = self.topic_write_grants(subject);
        is_allowed_without_grant || grants.any(|grant| !is_revoked(&grant.pattern))
    }
}

/// Of the ACLs of a pattern that match a client and an operation, the first Deny and the last Allow.
#[derive(Default)]
struct MatchedAllowAndDenyAcl<'a> {
    deny: Option<&'a AclBinding>,
    allow: Option<&'a AclBinding>,
}

impl<'a> MatchedAllowAndDenyAcl<'a> {
    fn find(
        acls: &'a ResourcePatternAclsByPrincipal,
        subject: AclSubject<'_>,
        operation: AclOperation,
    ) -> Self {
        let mut found = Self::default();
        acls.for_subject(subject, |acl| {
            if !acl.entry.covers(operation) {
                return;
            }
            match acl.entry.permission_type {
                AclPermissionType::Deny if found.deny.is_none_or(|it| acl.entry < it.entry) => {
                    found.deny = Some(acl);
                }
                AclPermissionType::Allow if found.allow.is_none_or(|it| acl.entry > it.entry) => {
                    found.allow = Some(acl);
                }
                AclPermissionType::Deny | AclPermissionType::Allow => {}
            }
        });
        found
    }
}
