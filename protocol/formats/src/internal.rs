//! Decodes the records of Kafka's internal topics.

pub mod json;
pub mod layouts;

use json::{OrderedJsonValue, message_json};

use crate::json_writer::{JsonText, JsonWriter};

/// Decoded, a record may take 40 times its size.
const RECORD_BYTES_MAX: usize = 512 << 10;

/// The schemas of key and value without the suffixes `Key` and `Value`, indexed by the version at the
/// start of the key.
pub const GROUP_SCHEMAS: [&str; 9] = [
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

/// A topic of a coordinator.
#[derive(Clone, Copy)]
pub enum InternalTopic {
    /// `__consumer_offsets`.
    Groups,
    /// `__transaction_state`.
    Transactions,
}

impl InternalTopic {
    /// `None` for any other topic.
    pub fn named(name: &str) -> Option<InternalTopic> {
        match name {
            "__consumer_offsets" => Some(InternalTopic::Groups),
            "__transaction_state" => Some(InternalTopic::Transactions),
            _ => None,
        }
    }

    /// The name of the schemas of the record with this key, without the suffix `Key` or `Value`.
    pub fn record_type(self, key: &[u8]) -> Result<&'static str, String> {
        let types: &[&str] = match self {
            InternalTopic::Groups => &GROUP_SCHEMAS,
            InternalTopic::Transactions => &["TransactionLog"],
        };
        let number = u16::from_be_bytes(*key.first_chunk().ok_or("the key has no record type")?);
        let name = types.get(usize::from(number)).copied();
        name.ok_or_else(|| format!("the record type {number} is not known"))
    }
}

/// Decodes a key or a value that begins with its version into up to `bytes_max` of JSON.
pub fn decode(schema: &str, bytes: &[u8], bytes_max: usize) -> Result<JsonText, String> {
    if bytes.len() > RECORD_BYTES_MAX {
        return Err(format!("it is larger than {} KiB", RECORD_BYTES_MAX >> 10));
    }
    let (version, rest) = bytes.split_first_chunk().ok_or("it has no version")?;
    let mut value = message_json(schema, rest, i16::from_be_bytes(*version))?;
    decode_members(&mut value);
    JsonWriter::collect(bytes_max, |out| out.display(&value))
}

/// Replaces the encoded subscriptions and assignments of the members by JSON.
pub fn decode_members(group: &mut OrderedJsonValue) {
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
