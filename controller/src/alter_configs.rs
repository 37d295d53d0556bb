//! AlterConfigs and IncrementalAlterConfigs of topics, brokers, groups and client metrics subscriptions.
//!
//! The table of broker keys is the caller's: [`BrokerConfigRules`] gives access to it.

use protocol::config_key::{ConfigKey, ConfigType};
use protocol::error::ErrorCode;
use protocol::topic_name;

use crate::client_metrics;
use crate::config_source::BrokerConfigSources;
use crate::decision::ApiError;
use crate::image::{ConfigOverrides, ConfigResourceType, MetadataImage};
use crate::record::{MetadataRecord, config_record};
use crate::{cordons, elr, group_config, tiered, topic_config};

/// The number of groups with settings, which need not exist and never expire.
const CONFIGURED_GROUPS_MAX: usize = 10_000;

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterConfigOp {
    /// Set the value.
    Set(String),
    /// Remove the override.
    Delete,
    /// Add values to a list.
    Append(String),
    /// Remove values from a list.
    Subtract(String),
}

/// Validates the changes of one topic's configuration and returns their records.
pub fn alter_topic(
    image: &MetadataImage,
    sources: &BrokerConfigSources<'_>,
    topic: &str,
    changes: &[(String, AlterConfigOp)],
) -> Result<Vec<MetadataRecord>, ApiError> {
    if topic.is_empty() {
        let text = "Default topic resources are not allowed.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    topic_name::validate(topic)
        .map_err(|text| ApiError::new(ErrorCode::InvalidTopicException, text))?;
    let before = image.topic_overrides(topic);
    let resource = (ConfigResourceType::Topic, topic);
    let (after, records) = apply(&before, resource, changes, changed_topic_value)?;
    let none = ConfigOverrides::new();
    topic_config::validate(&after, |row| sources.effective_value(row, &none))
        .map_err(|invalid| ApiError::new(ErrorCode::InvalidConfig, invalid.message))?;
    tiered::check_change(image, sources, topic, &after)?;
    if image.topic(topic).is_none() {
        let text = format!("The topic '{topic}' does not exist.");
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text));
    }
    Ok(records)
}

/// The caller's rules for broker keys.
pub struct BrokerConfigRules<'a> {
    /// Returns the row of a key.
    pub find: &'a dyn Fn(&str) -> Option<&'static ConfigKey>,
    /// Checks a complete set of overrides; the error is the message for the client.
    pub check: &'a dyn Fn(&ConfigOverrides) -> Result<(), String>,
}

/// Validates the changes of one broker's configuration; an empty name is the default of all
/// brokers.
pub fn alter_broker(
    image: &MetadataImage,
    rules: &BrokerConfigRules<'_>,
    broker: &str,
    changes: &[(String, AlterConfigOp)],
) -> Result<Vec<MetadataRecord>, ApiError> {
    let before = image.overrides(ConfigResourceType::Broker, broker);
    let resource = (ConfigResourceType::Broker, broker);
    let (after, records) = apply(&before, resource, changes, |before, name, change| {
        let value = changed_broker_value(rules, before, name, change)?;
        elr::check_broker_setting(image, broker, name, value.as_deref())?;
        cordons::check_level(image, name)?;
        Ok(value)
    })?;
    (rules.check)(&after).map_err(|text| ApiError::new(ErrorCode::InvalidRequest, text))?;
    if image.is_of_zookeeper() {
        return Ok(records);
    }
    // Unchanged keys get records too: a Kafka broker reloads a key store when its path is set again (KAFKA-14136).
    let record = |key: &String| config_record(resource, key, after.get(key).map(String::as_str));
    Ok(changes.iter().map(|(key, _)| record(key)).collect())
}

/// Validates the changes of one client metrics subscription (KIP-714).
pub fn alter_client_metrics(
    image: &MetadataImage,
    subscription: &str,
    changes: &[(String, AlterConfigOp)],
) -> Result<Vec<MetadataRecord>, ApiError> {
    let before = image.overrides(ConfigResourceType::ClientMetrics, subscription);
    let resource = (ConfigResourceType::ClientMetrics, subscription);
    let (after, records) = apply(&before, resource, changes, |before, name, change| {
        let now = before.get(name).map_or("", |text| text);
        listed(now, name, client_metrics::is_list(name), change)
    })?;
    client_metrics::validate(subscription, &after)?;
    Ok(records)
}

/// Validates the changes of one group's configuration.
pub fn alter_group(
    image: &MetadataImage,
    sources: &BrokerConfigSources<'_>,
    group: &str,
    changes: &[(String, AlterConfigOp)],
) -> Result<Vec<MetadataRecord>, ApiError> {
    if group.is_empty() {
        let text = "Default group resources are not allowed.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let before = image.overrides(ConfigResourceType::Group, group);
    let resource = (ConfigResourceType::Group, group);
    let (after, records) = apply(&before, resource, changes, |_, name, change| {
        // A stored key of a later release does not prevent changes, and can be deleted.
        let value = listed("", name, false, change)?;
        if value.is_some() && !group_config::is_known(name) {
            let text = format!("Unknown group config name: {name}");
            return Err(ApiError::new(ErrorCode::InvalidConfig, text));
        }
        Ok(value)
    })?;
    group_config::validate(sources, &after)
        .map_err(|invalid| ApiError::new(ErrorCode::InvalidConfig, invalid.message))?;
    let configured = image.resources_with_overrides(ConfigResourceType::Group);
    if before.is_empty() && !after.is_empty() && configured.count() >= CONFIGURED_GROUPS_MAX {
        let text = format!(
            "At most {CONFIGURED_GROUPS_MAX} groups can have configs. Delete those of unused groups."
        );
        return Err(ApiError::new(ErrorCode::PolicyViolation, text));
    }
    Ok(records)
}

/// Returns the overrides after the changes, and the records that make them.
fn apply(
    before: &ConfigOverrides,
    resource: (ConfigResourceType, &str),
    changes: &[(String, AlterConfigOp)],
    changed: impl Fn(&ConfigOverrides, &str, &AlterConfigOp) -> Result<Option<String>, ApiError>,
) -> Result<(ConfigOverrides, Vec<MetadataRecord>), ApiError> {
    let mut after = before.clone();
    let mut records = Vec::new();
    for (key, change) in changes {
        let value = changed(before, key, change)?;
        match &value {
            Some(value) => after.insert(key.clone(), value.clone()),
            None => after.remove(key),
        };
        if before.get(key) != value.as_ref() {
            records.push(config_record(resource, key, value.as_deref()));
        }
    }
    Ok((after, records))
}

/// Returns the topic's override after the change; `None` if there is none.
fn changed_topic_value(
    before: &ConfigOverrides,
    name: &str,
    change: &AlterConfigOp,
) -> Result<Option<String>, ApiError> {
    let row = topic_config::topic_key(name);
    let is_list = row.is_some_and(|row| row.key.kind == ConfigType::List);
    let default = row.and_then(|row| row.key.default).unwrap_or("");
    let now = before.get(name).map_or(default, |value| value);
    listed(now, name, is_list, change)
}

/// Returns the broker's override after the change. The errors are those that a Kafka broker returns
/// before it sends the request to the controller.
fn changed_broker_value(
    rules: &BrokerConfigRules<'_>,
    before: &ConfigOverrides,
    name: &str,
    change: &AlterConfigOp,
) -> Result<Option<String>, ApiError> {
    let verb = match change {
        AlterConfigOp::Set(_) | AlterConfigOp::Delete => return listed("", name, false, change),
        AlterConfigOp::Append(_) => "append",
        AlterConfigOp::Subtract(_) => "subtract",
    };
    let Some(key) = (rules.find)(name) else {
        let text = format!("key not found: {name}");
        return Err(ApiError::new(ErrorCode::UnknownServerError, text));
    };
    if key.kind != ConfigType::List {
        let text = format!("Config value {verb} is not allowed for config key: {name}");
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let now = before.get(name).map_or(key.default.unwrap_or(""), |v| v);
    listed(now, name, true, change)
}

/// Returns the value after the change of the value `now`.
fn listed(
    now: &str,
    name: &str,
    is_list: bool,
    change: &AlterConfigOp,
) -> Result<Option<String>, ApiError> {
    let (verb, words) = match change {
        AlterConfigOp::Set(value) => return Ok(Some(value.clone())),
        AlterConfigOp::Delete => return Ok(None),
        AlterConfigOp::Append(words) => ("APPEND", words),
        AlterConfigOp::Subtract(words) => ("SUBTRACT", words),
    };
    if !is_list {
        let text = format!("Can't {verb} to key {name} because its type is not LIST.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let mut list: Vec<&str> = now.split(',').filter(|word| !word.is_empty()).collect();
    for word in words.split(',') {
        match (change, list.iter().position(|each| *each == word)) {
            (AlterConfigOp::Append(_), None) => list.push(word),
            (AlterConfigOp::Subtract(_), Some(at)) => {
                list.remove(at);
            }
            _ => {}
        }
    }
    Ok(Some(list.join(",")))
}

#[cfg(test)]
mod tests {
    use protocol::config_key::{ConfigUpdateMode, ConfigValidator};

    use super::*;
    use crate::testing::{apply as apply_records, image_with};

    const LIST: ConfigKey = ConfigKey {
        name: "words",
        kind: ConfigType::List,
        default: Some("a"),
        check: ConfigValidator::Any,
        update: ConfigUpdateMode::ClusterWide,
        doc: "",
    };

    fn find(name: &str) -> Option<&'static ConfigKey> {
        match name {
            "words" => Some(&LIST),
            "number" => Some(
                const {
                    &ConfigKey {
                        kind: ConfigType::Int,
                        name: "number",
                        ..LIST
                    }
                },
            ),
            _ => None,
        }
    }

    fn alter(
        image: &MetadataImage,
        name: &str,
        change: AlterConfigOp,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let check = |after: &ConfigOverrides| match after.get("number").map(|text| &**text) {
            Some("0") => Err("not that number".to_owned()),
            _ => Ok(()),
        };
        let rules = BrokerConfigRules {
            find: &find,
            check: &check,
        };
        alter_broker(image, &rules, "1", &[(name.to_owned(), change)])
    }

    #[test]
    fn broker_changes_are_checked_and_appended_to_defaults() {
        let mut image = image_with(2);
        let set = |value: &str| AlterConfigOp::Set(value.to_owned());
        for (name, change) in [
            ("words", AlterConfigOp::Append("b,a".to_owned())),
            ("number", set("7")),
            ("of.nobody", set("x")),
        ] {
            let records = alter(&image, name, change).unwrap();
            apply_records(&mut image, &records);
        }
        let now = image.overrides(ConfigResourceType::Broker, "1");
        let pairs: Vec<_> = now.iter().map(|(k, v)| (&**k, &**v)).collect();
        assert_eq!(
            pairs,
            [("number", "7"), ("of.nobody", "x"), ("words", "a,b")]
        );
        let unchanged = config_record((ConfigResourceType::Broker, "1"), "number", Some("7"));
        assert_eq!(alter(&image, "number", set("7")).unwrap(), [unchanged]);
        let rejections = [
            (alter(&image, "number", set("0")), ErrorCode::InvalidRequest),
            (
                alter(&image, "number", AlterConfigOp::Append("1".into())),
                ErrorCode::InvalidConfig,
            ),
            (
                alter(&image, "of.nobody", AlterConfigOp::Subtract("1".into())),
                ErrorCode::UnknownServerError,
            ),
        ];
        for (rejected, code) in rejections {
            assert_eq!(rejected.unwrap_err().code, code);
        }
        let removed = alter(&image, "number", AlterConfigOp::Delete).unwrap();
        apply_records(&mut image, &removed);
        assert!(
            !image
                .overrides(ConfigResourceType::Broker, "1")
                .contains_key("number")
        );
    }
}
