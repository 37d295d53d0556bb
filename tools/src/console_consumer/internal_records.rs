//! Formats records of internal topics as JSON, as kafka-console-consumer's formatters do.

use super::fetcher::ConsumerRecord;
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
}

impl InternalTopicFormatterKind {
    /// Returns the kind of records that the formatter of this Java class prints.
    pub fn of_class(class: &str) -> Option<InternalTopicFormatterKind> {
        match class.rsplit(['.', '$']).next().unwrap_or_default() {
            "OffsetsMessageFormatter" => Some(InternalTopicFormatterKind::Offsets),
            "GroupMetadataMessageFormatter" => Some(InternalTopicFormatterKind::Groups),
            "TransactionLogMessageFormatter" => Some(InternalTopicFormatterKind::Transactions),
            _ => None,
        }
    }

    /// Formats a record. Returns `None` if it is of another kind, and an error if it is malformed.
    pub fn text(self, record: &ConsumerRecord) -> Result<Option<String>, String> {
        let key = match &record.key {
            None => OrderedJsonValue::Null,
            Some(key) => match self.key(key)? {
                Some(key) => key,
                None => return Ok(None),
            },
        };
        let value = match &record.value {
            None => OrderedJsonValue::Null,
            Some(value) => read(&[self.value_schema()], value)?.1,
        };
        let json = OrderedJsonValue::object([("key", key), ("value", value)]);
        Ok(Some(json.to_string()))
    }

    fn key(self, bytes: &[u8]) -> Result<Option<OrderedJsonValue>, String> {
        let (own, other) = match self {
            InternalTopicFormatterKind::Offsets => ("OffsetCommitKey", "GroupMetadataKey"),
            InternalTopicFormatterKind::Groups => ("GroupMetadataKey", "OffsetCommitKey"),
            InternalTopicFormatterKind::Transactions => {
                return Ok(Some(read(&["TransactionLogKey"], bytes)?.1));
            }
        };
        let (schema, key) = read(&[own, other], bytes)?;
        Ok((schema != Some(other)).then_some(key))
    }

    fn value_schema(self) -> &'static str {
        match self {
            InternalTopicFormatterKind::Offsets => "OffsetCommitValue",
            InternalTopicFormatterKind::Groups => "GroupMetadataValue",
            InternalTopicFormatterKind::Transactions => "TransactionLogValue",
        }
    }
}

/// Decodes a version of two bytes and a message of the first schema that has this version.
fn read(
    schemas: &[&'static str],
    bytes: &[u8],
) -> Result<(Option<&'static str>, OrderedJsonValue), String> {
    let Some((version, rest)) = bytes.split_first_chunk() else {
        return Err("a record of an internal topic begins with a version".to_owned());
    };
    let version = i16::from_be_bytes(*version);
    let has_version = |name: &&'static str| {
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
