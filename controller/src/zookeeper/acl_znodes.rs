//! The znodes of Kafka's `AclAuthorizer`: one with the entries of each pattern, and notifications that
//! name a changed pattern.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::content::{ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json};
use super::{ZkNotificationKind, ZnodePath};
use crate::acls::{
    AccessControlEntry, AclOperation, AclPermissionType, PatternType, ResourcePattern,
    ResourceType, WILDCARD, WILDCARD_PRINCIPAL,
};

/// The only version of both kinds of JSON.
const VERSION: i32 = 1;

/// The entries of one pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceAcls(pub BTreeSet<AccessControlEntry>);

#[derive(Deserialize, Serialize)]
struct ResourceAclsJson {
    acls: Vec<AclEntryJson>,
    version: i32,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct AclEntryJson {
    principal: String,
    permission_type: String,
    host: String,
    operation: String,
}

impl ResourceAcls {
    /// What applies in place of a znode that cannot be read, which may have denied anything. Kafka
    /// takes a text that is not JSON for no ACLs.
    pub fn denying_all() -> Self {
        Self(BTreeSet::from([AccessControlEntry {
            operation: AclOperation::All,
            principal: WILDCARD_PRINCIPAL.to_owned(),
            host: WILDCARD.to_owned(),
            permission_type: AclPermissionType::Deny,
        }]))
    }
}

impl ZnodeContent for ResourceAcls {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        if data.is_empty() {
            return Ok(Self::default());
        }
        let json: ResourceAclsJson = from_json(data)?;
        if json.version != VERSION {
            return invalid(format!("version {} is not supported", json.version));
        }
        let entries = json.acls.into_iter().map(|entry| {
            if !entry.principal.contains(':') {
                return invalid(format!("the principal {:?} has no type", entry.principal));
            }
            let permission_type = &entry.permission_type;
            Ok(AccessControlEntry {
                operation: named(&entry.operation, AclOperation::from_name, "operation")?,
                permission_type: named(
                    permission_type,
                    AclPermissionType::from_name,
                    "permission",
                )?,
                principal: entry.principal,
                host: entry.host,
            })
        });
        entries.collect::<Result<_, _>>().map(Self)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let entries = self.0.iter().map(|entry| AclEntryJson {
            principal: entry.principal.clone(),
            permission_type: entry.permission_type.name().to_owned(),
            host: entry.host.clone(),
            operation: entry.operation.name().to_owned(),
        });
        to_json(&ResourceAclsJson {
            acls: entries.collect(),
            version: VERSION,
        })
    }
}

/// The entries of a pattern were changed. It is `TOPIC:name` for a literal pattern, otherwise JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclChangeNotification(pub ResourcePattern);

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct AclChangeJson {
    version: i32,
    resource_type: String,
    name: String,
    pattern_type: String,
}

impl AclChangeNotification {
    /// The notifications about patterns of a type.
    pub fn kind(pattern_type: PatternType) -> ZkNotificationKind {
        match pattern_type {
            PatternType::Literal => ZkNotificationKind::LiteralAclChanges,
            PatternType::Prefixed => ZkNotificationKind::PrefixedAclChanges,
        }
    }
}

impl ZnodeContent for AclChangeNotification {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let (resource_type, name, pattern_type) = if data.trim_ascii_start().starts_with(b"{") {
            let json: AclChangeJson = from_json(data)?;
            if json.version > VERSION {
                return invalid(format!("version {} is not supported", json.version));
            }
            let pattern_type = named(&json.pattern_type, PatternType::from_name, "pattern type")?;
            (json.resource_type, json.name, pattern_type)
        } else {
            let text = str::from_utf8(data).ok();
            let Some((resource_type, name)) = text.and_then(|text| text.split_once(':')) else {
                return invalid("expected TYPE:name");
            };
            (resource_type.into(), name.into(), PatternType::Literal)
        };
        if !is_acl_znode_name(&name) {
            return invalid(format!("no znode can have the name {name:?}"));
        }
        Ok(Self(ResourcePattern {
            resource_type: named(&resource_type, ResourceType::from_name, "resource type")?,
            name,
            pattern_type,
        }))
    }

    fn to_bytes(&self) -> Vec<u8> {
        let (resource_type, name) = (self.0.resource_type.constant_name(), &self.0.name);
        match self.0.pattern_type {
            PatternType::Literal => format!("{resource_type}:{name}").into_bytes(),
            PatternType::Prefixed => to_json(&AclChangeJson {
                version: VERSION,
                resource_type: resource_type.to_owned(),
                name: name.clone(),
                pattern_type: PatternType::Prefixed.constant_name().to_owned(),
            }),
        }
    }
}

fn named<T>(
    name: &str,
    of: fn(&str) -> Option<T>,
    what: &str,
) -> Result<T, ZnodeContentParseError> {
    of(name).ok_or_else(|| ZnodeContentParseError(format!("{name:?} is no {what}")))
}

/// Whether ZooKeeper accepts the name of a pattern as the last part of a path. It is not escaped.
pub fn is_acl_znode_name(name: &str) -> bool {
    let is_rejected =
        |c: char| c == '/' || c.is_control() || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    !matches!(name, "" | "." | "..") && !name.contains(is_rejected)
}

/// The parent of the types of resources.
pub(super) fn acl_root(pattern_type: PatternType) -> &'static str {
    match pattern_type {
        PatternType::Literal => "/kafka-acl",
        PatternType::Prefixed => "/kafka-acl-extended/prefixed",
    }
}

/// The znode at the parts of a path that follow [`acl_root`].
pub(super) fn acl_znode(pattern_type: PatternType, parts: &[&str]) -> Option<ZnodePath> {
    let resource_type = ResourceType::from_name(parts.first()?)?;
    match parts[1..] {
        [] => Some(ZnodePath::AclPatterns(pattern_type, resource_type)),
        [name] => Some(ZnodePath::Acls(ResourcePattern {
            resource_type,
            name: name.to_owned(),
            pattern_type,
        })),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use test_rng::Rng;

    use super::*;

    const STORED: &str = r#"{"acls":[{"principal":"User:CN=a,O=b","permissionType":"Allow","host":"*","operation":"DescribeConfigs"}],"version":1}"#;
    const PREFIXED: &str =
        r#"{"version":1,"resourceType":"TRANSACTIONAL_ID","name":"a:b","patternType":"PREFIXED"}"#;

    fn pattern(pattern_type: PatternType) -> ResourcePattern {
        ResourcePattern {
            resource_type: ResourceType::TransactionalId,
            name: "a:b".to_owned(),
            pattern_type,
        }
    }

    #[test]
    fn paths_and_notifications_are_kafkas() {
        for (pattern_type, parent, notification) in [
            (
                PatternType::Literal,
                "/kafka-acl/TransactionalId",
                "TRANSACTIONAL_ID:a:b",
            ),
            (
                PatternType::Prefixed,
                "/kafka-acl-extended/prefixed/TransactionalId",
                PREFIXED,
            ),
        ] {
            let patterns = ZnodePath::AclPatterns(pattern_type, ResourceType::TransactionalId);
            assert_eq!(ZnodePath::from_path(parent).as_ref(), Some(&patterns));
            let znode = ZnodePath::Acls(pattern(pattern_type));
            assert_eq!(znode.to_string(), format!("{parent}/a:b"));
            assert_eq!(patterns.child("a:b"), Some(znode));
            let changed = AclChangeNotification(pattern(pattern_type));
            assert_eq!(changed.to_bytes(), notification.as_bytes());
            let parsed = AclChangeNotification::parse(notification.as_bytes());
            assert_eq!(parsed, Ok(changed));
            let kind = AclChangeNotification::kind(pattern_type);
            let child = ZnodePath::Notifications(kind).child("acl_changes_0000000007");
            assert_eq!(child, Some(ZnodePath::Notification(kind, 7)));
        }
    }

    #[test]
    fn entries_are_read_in_any_case_and_written_in_kafkas() {
        let shouted = STORED.replace("Allow", "ALLOW").replace("Desc", "DESC");
        let entries = ResourceAcls::parse(shouted.as_bytes()).unwrap();
        assert_eq!(entries.to_bytes(), STORED.as_bytes());
        assert_eq!(ResourceAcls::parse(b""), Ok(ResourceAcls::default()));
    }

    #[test]
    fn no_entry_is_skipped_or_guessed() {
        for (valid, damaged, problem) in [
            ("{\"acls", "acls", "a JSON object"),
            (":1}", ":2}", "version 2"),
            ("Allow", "Any", "no permission"),
            ("DescribeConfigs", "Fly", "no operation"),
            ("User:", "", "has no type"),
            ("host", "hosts", "missing field"),
        ] {
            let text = STORED.replace(valid, damaged);
            let error = ResourceAcls::parse(text.as_bytes()).unwrap_err();
            assert!(error.0.contains(problem), "{text}: {error}");
        }
    }

    #[test]
    fn names_that_zookeeper_rejects_are_recognized() {
        for name in ["", ".", "..", "a/b", "a\n", "\u{85}", "\u{f000}", "😀"] {
            assert!(!is_acl_znode_name(name), "{name:?}");
        }
        for name in ["*", "...", "User:CN=a b", "größe", "%2F"] {
            assert!(is_acl_znode_name(name), "{name:?}");
        }
    }

    #[test]
    fn mutated_contents_are_rejected_or_survive_writing() {
        fn check<C: ZnodeContent + PartialEq + std::fmt::Debug>(data: &[u8]) {
            if let Ok(content) = C::parse(data) {
                assert_eq!(C::parse(&content.to_bytes()), Ok(content), "{data:?}");
            }
        }
        let mut rng = Rng::new(1);
        for valid in [STORED, PREFIXED, "TOPIC:a"].repeat(1_000) {
            let mut data = valid.as_bytes().to_vec();
            let at = rng.below(data.len());
            match rng.below(3_u8) {
                0 => data[at] = rng.bits() as u8,
                1 => data.insert(at, rng.bits() as u8),
                _ => data.truncate(at),
            }
            check::<ResourceAcls>(&data);
            check::<AclChangeNotification>(&data);
        }
    }
}
