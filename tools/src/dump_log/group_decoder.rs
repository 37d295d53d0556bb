//! Formats the records of `__consumer_offsets`.

use super::decoder::{DumpLogDecodedKeyAndPayload, DumpLogDecoderInput};
use super::fatal_error::{DumpLogFatalError, DumpResult};
use super::json::{OrderedJsonValue, message_json};

/// The schemas of key and value without the suffixes `Key` and `Value`, indexed by the version at the
/// start of the key.
const SCHEMAS: [&str; 9] = [
    "OffsetCommit",
    "OffsetCommit",
    "GroupMetadata",
    "ConsumerGroupMetadata",
    "ConsumerGroupPartitionMetadata",
    "ConsumerGroupMemberMetadata",
    "ConsumerGroupTargetAssignmentMetadata",
    "ConsumerGroupTargetAssignmentMember",
    "ConsumerGroupCurrentMemberAssignment",
];

/// The protocol type whose subscriptions and assignments are decoded.
const CONSUMER_PROTOCOL: &str = "consumer";

/// Formats key and value as JSON, or the reason why they cannot be decoded.
pub fn decode(record: &DumpLogDecoderInput<'_>) -> DumpResult<DumpLogDecodedKeyAndPayload> {
    let offset = record.offset;
    let Some(key) = record.key else {
        return Err(DumpLogFatalError::runtime(format!(
            "Failed to decode message at offset {offset} using offset topic decoder \
             (message had a missing key)"
        )));
    };
    let (key, payload) = match texts(key, record.value) {
        Ok((key, payload)) => (key, Some(payload)),
        Err(GroupRecordDecodeError::UnknownType(kind)) => {
            let key = format!("Unknown record type {kind} at offset {offset}, skipping.");
            (key, None)
        }
        Err(GroupRecordDecodeError::Malformed(reason)) => (
            format!("Error at offset {offset}, skipping. {reason}"),
            None,
        ),
    };
    let key = Some(key);
    Ok(DumpLogDecodedKeyAndPayload { key, payload })
}

enum GroupRecordDecodeError {
    UnknownType(i16),
    Malformed(String),
}

fn texts(key: &[u8], value: Option<&[u8]>) -> Result<(String, String), GroupRecordDecodeError> {
    let (kind, key) = versioned(key, "key")?;
    let schema = usize::try_from(kind).ok().and_then(|at| SCHEMAS.get(at));
    let schema = *schema.ok_or(GroupRecordDecodeError::UnknownType(kind))?;
    let key = read(&format!("{schema}Key"), key, kind, "key")?;
    let key = OrderedJsonValue::object([
        ("type", OrderedJsonValue::Text(kind.to_string())),
        ("data", key),
    ]);
    let Some(value) = value else {
        return Ok((key.to_string(), "<DELETE>".into()));
    };
    let (version, value) = versioned(value, "value")?;
    let mut value = read(&format!("{schema}Value"), value, version, "value")?;
    if schema == "GroupMetadata" {
        decode_members(&mut value);
    }
    let value = OrderedJsonValue::object([
        ("version", OrderedJsonValue::Text(version.to_string())),
        ("data", value),
    ]);
    Ok((key.to_string(), value.to_string()))
}

fn versioned<'a>(bytes: &'a [u8], what: &str) -> Result<(i16, &'a [u8]), GroupRecordDecodeError> {
    match bytes.split_first_chunk() {
        Some((version, rest)) => Ok((i16::from_be_bytes(*version), rest)),
        None => Err(GroupRecordDecodeError::Malformed(format!(
            "Could not read version from {what}'s buffer."
        ))),
    }
}

fn read(
    schema: &str,
    bytes: &[u8],
    version: i16,
    what: &str,
) -> Result<OrderedJsonValue, GroupRecordDecodeError> {
    message_json(schema, bytes, version).map_err(|reason| {
        GroupRecordDecodeError::Malformed(format!(
            "Could not read record with version {version} from {what}'s buffer due to: {reason}."
        ))
    })
}

/// Replaces the encoded subscriptions and assignments of the members by JSON.
fn decode_members(group: &mut OrderedJsonValue) {
    let is_consumer =
        group.member("protocolType") == Some(&mut OrderedJsonValue::Text(CONSUMER_PROTOCOL.into()));
    let Some(OrderedJsonValue::Array(members)) = group.member("members").filter(|_| is_consumer)
    else {
        return;
    };
    for member in members {
        decode_field(member, "subscription", "ConsumerProtocolSubscription");
        decode_field(member, "assignment", "ConsumerProtocolAssignment");
    }
}

/// Decodes a field of a member. Malformed fields remain bytes.
fn decode_field(member: &mut OrderedJsonValue, field: &str, schema: &str) {
    if let Some(value) = member.member(field)
        && let OrderedJsonValue::Bytes(bytes) = value
        && let Some((version, rest)) = bytes.split_first_chunk()
        && let Ok(json) = message_json(schema, rest, i16::from_be_bytes(*version))
    {
        *value = json;
    }
}
