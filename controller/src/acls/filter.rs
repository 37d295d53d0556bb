//! The filters of DescribeAcls and DeleteAcls, and the ACLs that they select.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use protocol::error::ErrorCode;
use protocol::messages::delete_acls::DeleteAclsFilter;

use super::index::ResourcePatternAclsByPrincipal;
use super::{
    AclBinding, AclIndex, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD,
};
use crate::decision::ApiError;

/// The wire code of Kafka's `ANY`, in every element.
pub(super) const ANY: i8 = 1;
/// The wire code of the pattern type `MATCH`.
pub(super) const MATCH: i8 = 2;

/// Selects ACLs. `None` selects every value. Principal and host are compared as text, so that `*`
/// selects only `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The patterns of the ACLs.
    pub pattern: ResourcePatternFilter,
    /// With its type, such as `User:alice`.
    pub principal: Option<String>,
    /// As the ACL has it: an address in another spelling is not selected.
    pub host: Option<String>,
    /// `All` selects only `All`.
    pub operation: Option<AclOperation>,
    /// Whether they allow or deny.
    pub permission_type: Option<AclPermissionType>,
}

/// Selects patterns. `None` selects every value.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResourcePatternFilter {
    /// Resources of other types are never selected, whatever their name.
    pub resource_type: Option<ResourceType>,
    /// The name of the pattern, or with [`PatternTypeFilter::Match`] that of a resource.
    pub name: Option<String>,
    /// Also determines how `name` is compared.
    pub pattern_type: PatternTypeFilter,
}

/// Selects the types of patterns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum PatternTypeFilter {
    /// Patterns of both types that have the filter's name.
    #[default]
    Any,
    /// All patterns that apply to the resource with the filter's name.
    Match,
    /// Patterns of one type that have the filter's name.
    Only(PatternType),
}

impl AclFilter {
    /// The filter of a request. A code that Kafka 3.9 does not have is an error.
    pub fn from_wire(given: &DeleteAclsFilter<'_>) -> Result<Self, ApiError> {
        fn element<T>(
            code: i8,
            of: fn(i8) -> Option<T>,
            part: &str,
        ) -> Result<Option<T>, ApiError> {
            match of(code) {
                None if code != ANY => {
                    let message = format!("Unknown {part}Filter.");
                    Err(ApiError::new(ErrorCode::InvalidRequest, message))
                }
                value => Ok(value),
            }
        }
        let text = |text: &Option<Cow<'_, str>>| text.as_deref().map(str::to_owned);
        let pattern_type = match given.pattern_type_filter {
            MATCH => PatternTypeFilter::Match,
            code => element(code, PatternType::from_wire, "pattern")?
                .map_or(PatternTypeFilter::Any, PatternTypeFilter::Only),
        };
        let resource_type = given.resource_type_filter;
        Ok(Self {
            pattern: ResourcePatternFilter {
                resource_type: element(resource_type, ResourceType::from_wire, "pattern")?,
                name: text(&given.resource_name_filter),
                pattern_type,
            },
            principal: text(&given.principal_filter),
            host: text(&given.host_filter),
            operation: element(given.operation, AclOperation::from_wire, "entry")?,
            permission_type: element(given.permission_type, AclPermissionType::from_wire, "entry")?,
        })
    }

    /// The filter as requests have it.
    pub fn to_wire(&self) -> DeleteAclsFilter<'_> {
        DeleteAclsFilter {
            resource_type_filter: self.pattern.resource_type.map_or(ANY, |it| it as i8),
            resource_name_filter: self.pattern.name.as_deref().map(Cow::Borrowed),
            pattern_type_filter: match self.pattern.pattern_type {
                PatternTypeFilter::Any => ANY,
                PatternTypeFilter::Match => MATCH,
                PatternTypeFilter::Only(pattern_type) => pattern_type as i8,
            },
            principal_filter: self.principal.as_deref().map(Cow::Borrowed),
            host_filter: self.host.as_deref().map(Cow::Borrowed),
            operation: self.operation.map_or(ANY, |it| it as i8),
            permission_type: self.permission_type.map_or(ANY, |it| it as i8),
        }
    }

    /// Whether the filter selects an ACL.
    pub fn matches(&self, AclBinding { pattern, entry }: &AclBinding) -> bool {
        selects(&self.operation, &entry.operation)
            && selects(&self.permission_type, &entry.permission_type)
            && selects(&self.principal, &entry.principal)
            && selects(&self.host, &entry.host)
            && self.pattern.matches(pattern)
    }
}

impl ResourcePatternFilter {
    /// Whether the filter selects a pattern.
    pub fn matches(&self, pattern: &ResourcePattern) -> bool {
        let has_name = selects(&self.name, &pattern.name);
        let applies_to = |name: &str| match pattern.pattern_type {
            PatternType::Literal => pattern.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&pattern.name),
        };
        selects(&self.resource_type, &pattern.resource_type)
            && match self.pattern_type {
                PatternTypeFilter::Any => has_name,
                PatternTypeFilter::Match => {
                    has_name || self.name.as_deref().is_some_and(applies_to)
                }
                PatternTypeFilter::Only(only) => has_name && only == pattern.pattern_type,
            }
    }

    /// The selected patterns that have the filter's own type of resource and name.
    pub fn named_patterns(&self) -> impl Iterator<Item = ResourcePattern> {
        let patterns = PatternType::VALUES.iter().filter_map(|&pattern_type| {
            Some(ResourcePattern {
                resource_type: self.resource_type?,
                name: self.name.clone()?,
                pattern_type,
            })
        });
        patterns.filter(|pattern| self.matches(pattern))
    }
}

fn selects<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
    wanted.as_ref().is_none_or(|wanted| wanted == value)
}

/// As Kafka's class of this name prints itself.
impl fmt::Display for ResourcePatternFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            self.resource_type
                .map_or("ANY", ResourceType::constant_name),
            self.name.as_deref().unwrap_or("<any>"),
            self.pattern_type.constant_name()
        )
    }
}

impl PatternTypeFilter {
    /// The name of Kafka's constant.
    pub const fn constant_name(self) -> &'static str {
        match self {
            Self::Any => "ANY",
            Self::Match => "MATCH",
            Self::Only(pattern_type) => pattern_type.constant_name(),
        }
    }
}

impl AclIndex {
    /// The ACLs that a filter selects, sorted. Without a name it is compared with all ACLs.
    pub fn matching(&self, filter: &AclFilter) -> Vec<Arc<AclBinding>> {
        let mut found = Vec::new();
        let mut consider = |binding: &Arc<AclBinding>| {
            if filter.matches(binding) {
                found.push(binding.clone());
            }
        };
        if let Some(name) = &filter.pattern.name {
            for &resource_type in ResourceType::VALUES {
                let wildcard = self.pattern(resource_type, WILDCARD, PatternType::Literal);
                let patterns = self.patterns_by_name(resource_type, name).chain(wildcard);
                let acls = patterns.flat_map(ResourcePatternAclsByPrincipal::iter);
                acls.for_each(|acl| consider(&acl.binding));
            }
        } else {
            self.iter().for_each(|(_, binding)| consider(binding));
        }
        found.sort_unstable();
        found.dedup();
        found
    }
}
