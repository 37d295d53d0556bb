//! Formats records of internal topics as kafka-console-consumer's formatters do.

use formats::internal::{InternalTopic, remote_log};

use super::records::ConsumerRecord;
use crate::dump_log::json::{OrderedJsonValue, message_json};
use crate::dump_log::layouts;

/// The kind of records to print.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalTopicFormatterKind {
    /// Committed offsets, of `__consumer_offsets`.
    Offsets,
    /// Groups, of `__consumer_offsets`.
    Groups,
    /// Transactions, of `__transaction_state`.
    Transactions,
    /// Share groups, of `__consumer_offsets`.
    ShareGroups,
    /// All of `__share_group_state`.
    ShareState,
    /// All of `__remote_log_metadata`, as lines of text.
    RemoteLog,
    /// The same as JSON.
    RemoteLogJson,
}

impl InternalTopicFormatterKind {
    /// Returns the kind of records that the formatter of this Java class prints.
    pub fn of_class(class: &str) -> Option<InternalTopicFormatterKind> {
        match class.rsplit(['.', '$']).next().unwrap_or_default() {
            "OffsetsMessageFormatter" => Some(InternalTopicFormatterKind::Offsets),
            "GroupMetadataMessageFormatter" => Some(InternalTopicFormatterKind::Groups),
            "TransactionLogMessageFormatter" => Some(InternalTopicFormatterKind::Transactions),
            "ShareGroupMessageFormatter" => Some(InternalTopicFormatterKind::ShareGroups),
            "ShareGroupStateMessageFormatter" => Some(InternalTopicFormatterKind::ShareState),
            "RemoteLogMetadataFormatter" => Some(InternalTopicFormatterKind::RemoteLog),
            _ => None,
        }
    }

    /// Formats a record. Returns `None` if it is of another kind, and an error if it is malformed.
    pub fn text(self, record: &ConsumerRecord) -> Result<Option<String>, String> {
        match self {
            Self::Offsets => versioned(
                record,
                &["OffsetCommitKey", "GroupMetadataKey"],
                "OffsetCommitValue",
            ),
            Self::Groups => versioned(
                record,
                &["GroupMetadataKey", "OffsetCommitKey"],
                "GroupMetadataValue",
            ),
            Self::Transactions => versioned(record, &["TransactionLogKey"], "TransactionLogValue"),
            Self::ShareGroups => of_shares(record, InternalTopic::Groups),
            Self::ShareState => of_shares(record, InternalTopic::ShareState),
            Self::RemoteLog => {
                let text = remote_log::text(record.value.as_deref().unwrap_or_default())?;
                Ok(Some(format!(
                    "partition: {}, offset: {}, value: {text}\n",
                    record.at.partition, record.offset
                )))
            }
            Self::RemoteLogJson => {
                let (_, json) =
                    remote_log::json(record.value.as_deref().unwrap_or_default(), usize::MAX)?;
                Ok(Some(json.text))
            }
        }
    }
}

/// Formats as Kafka 3.9 does. Of the records with these schemas of keys, only the first kind is printed.
fn versioned(
    record: &ConsumerRecord,
    key_schemas: &[&str],
    value_schema: &str,
) -> Result<Option<String>, String> {
    let key = match record
        .key
        .as_ref()
        .map(|it| read(key_schemas, it))
        .transpose()?
    {
        None => OrderedJsonValue::Null,
        Some((Some(schema), _)) if schema != key_schemas[0] => return Ok(None),
        Some((_, key)) => key,
    };
    with_value(key, record, value_schema).map(Some)
}

/// Formats the records of share groups as Kafka 4.3 does, where a key has a type.
fn of_shares(record: &ConsumerRecord, topic: InternalTopic) -> Result<Option<String>, String> {
    let Some(key) = &record.key else {
        return Ok(None);
    };
    let (kind, key) = key.split_first_chunk().ok_or("the key has no type")?;
    let kind = i16::from_be_bytes(*kind);
    let Some(schema) = topic.schema(kind).filter(|it| it.starts_with("Share")) else {
        return Ok(None);
    };
    let key = OrderedJsonValue::object([
        ("type", OrderedJsonValue::Integer(kind.into())),
        ("data", message_json(&format!("{schema}Key"), key, kind)?),
    ]);
    with_value(key, record, &format!("{schema}Value")).map(Some)
}

fn with_value(
    key: OrderedJsonValue,
    record: &ConsumerRecord,
    schema: &str,
) -> Result<String, String> {
    let value = match &record.value {
        None => OrderedJsonValue::Null,
        Some(value) => read(&[schema], value)?.1,
    };
    Ok(OrderedJsonValue::object([("key", key), ("value", value)]).to_string())
}

/// Decodes a version of two bytes and a message of the first schema that has this version.
fn read<'a>(
    schemas: &[&'a str],
    bytes: &[u8],
) -> Result<(Option<&'a str>, OrderedJsonValue), String> {
    let Some((version, rest)) = bytes.split_first_chunk() else {
        return Err("a record of an internal topic begins with a version".to_owned());
    };
    let version = i16::from_be_bytes(*version);
    let has_version = |name: &&str| {
        layouts::by_name(name).is_some_and(|message| message.versions.contains(&version))
    };
    let schema = schemas.iter().copied().find(has_version);
    let data = match schema {
        Some(schema) => message_json(schema, rest, version)?,
        None => OrderedJsonValue::Text("unknown".to_owned()),
    };
    let version = OrderedJsonValue::Integer(version.into());
    let json = OrderedJsonValue::object([("version", version), ("data", data)]);
    Ok((schema, json))
}
