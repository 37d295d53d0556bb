//! Decodes the records of Kafka's internal topics.

pub mod json;
pub mod layouts;
pub mod metadata;
pub mod remote_log;

use json::{OrderedJsonValue, message_json};

use crate::json_writer::{JsonText, JsonWriter};

/// Decoded, a record may take 40 times its size.
const RECORD_BYTES_MAX: usize = 512 << 10;

/// The schemas of a record of `__consumer_offsets` without the suffixes `Key` and `Value`, by the type at
/// the start of its key.
pub fn group_schema(record_type: i16) -> Option<&'static str> {
    Some(match record_type {
        0 | 1 => "OffsetCommit",
        2 => "GroupMetadata",
        3 => "ConsumerGroupMetadata",
        4 => "ConsumerGroupPartitionMetadata",
        5 => "ConsumerGroupMemberMetadata",
        6 => "ConsumerGroupTargetAssignmentMetadata",
        7 => "ConsumerGroupTargetAssignmentMember",
        8 => "ConsumerGroupCurrentMemberAssignment",
        10 => "ShareGroupMemberMetadata",
        11 => "ShareGroupMetadata",
        12 => "ShareGroupTargetAssignmentMetadata",
        13 => "ShareGroupTargetAssignmentMember",
        14 => "ShareGroupCurrentMemberAssignment",
        15 => "ShareGroupStatePartitionMetadata",
        16 => "ConsumerGroupRegularExpression",
        17 => "StreamsGroupMetadata",
        19 => "StreamsGroupMemberMetadata",
        20 => "StreamsGroupTargetAssignmentMetadata",
        21 => "StreamsGroupTargetAssignmentMember",
        22 => "StreamsGroupCurrentMemberAssignment",
        23 => "StreamsGroupTopology",
        _ => return None,
    })
}

/// The protocol type whose subscriptions and assignments are decoded.
const CONSUMER_PROTOCOL: &str = "consumer";

/// A topic of a coordinator.
#[derive(Clone, Copy)]
pub enum InternalTopic {
    /// `__consumer_offsets`.
    Groups,
    /// `__transaction_state`.
    Transactions,
    /// `__share_group_state`.
    ShareState,
}

impl InternalTopic {
    /// `None` for any other topic.
    pub fn named(name: &str) -> Option<InternalTopic> {
        match name {
            "__consumer_offsets" => Some(InternalTopic::Groups),
            "__transaction_state" => Some(InternalTopic::Transactions),
            "__share_group_state" => Some(InternalTopic::ShareState),
            _ => None,
        }
    }

    /// The name of the schemas of a type of records, without the suffix `Key` or `Value`.
    pub fn schema(self, record_type: i16) -> Option<&'static str> {
        match (self, record_type) {
            (InternalTopic::Groups, _) => group_schema(record_type),
            (InternalTopic::Transactions, 0) => Some("TransactionLog"),
            (InternalTopic::ShareState, 0) => Some("ShareSnapshot"),
            (InternalTopic::ShareState, 1) => Some("ShareUpdate"),
            (InternalTopic::Transactions | InternalTopic::ShareState, _) => None,
        }
    }

    /// Like [`Self::schema`], for the record with this key.
    pub fn record_type(self, key: &[u8]) -> Result<&'static str, String> {
        let number = i16::from_be_bytes(*key.first_chunk().ok_or("the key has no record type")?);
        let name = self.schema(number);
        let number = number.cast_unsigned();
        name.ok_or_else(|| format!("the record type {number} is not known"))
    }
}

/// Decodes a key or a value that begins with its version into up to `bytes_max` of JSON.
pub fn decode(schema: &str, bytes: &[u8], bytes_max: usize) -> Result<JsonText, String> {
    let (version, rest) = bytes.split_first_chunk().ok_or("it has no version")?;
    decode_message(schema, i16::from_be_bytes(*version), rest, bytes_max)
}

fn decode_message(
    schema: &str,
    version: i16,
    bytes: &[u8],
    bytes_max: usize,
) -> Result<JsonText, String> {
    check_size(bytes)?;
    let mut value = message_json(schema, bytes, version)?;
    decode_members(&mut value);
    JsonWriter::collect(bytes_max, |out| out.display(&value))
}

/// Decodes a value of `__cluster_metadata` into up to `bytes_max` of JSON.
pub(crate) fn decode_metadata(bytes: &[u8], bytes_max: usize) -> Result<JsonText, String> {
    check_size(bytes)?;
    let value = metadata::json(bytes)?;
    JsonWriter::collect(bytes_max, |out| out.display(&value))
}

fn check_size(bytes: &[u8]) -> Result<(), String> {
    match bytes.len() > RECORD_BYTES_MAX {
        true => Err(format!("it is larger than {} KiB", RECORD_BYTES_MAX >> 10)),
        false => Ok(()),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_type_of_groups_has_its_schemas() {
        let unused: Vec<i16> = (0..=24).filter(|it| group_schema(*it).is_none()).collect();
        assert_eq!(unused, [9, 18, 24]);
        for (number, name) in (0..=23).filter_map(|it| Some((it, group_schema(it)?))) {
            let key = layouts::by_name(&format!("{name}Key")).unwrap();
            assert!(key.versions.contains(&number), "{name}");
            assert!(
                layouts::by_name(&format!("{name}Value")).is_some(),
                "{name}"
            );
        }
    }

    #[test]
    fn a_tagged_field_is_shown_only_if_the_record_has_it() {
        let json = |tags: &[u8]| {
            let value = [&[0, 0, 0, 7], tags].concat();
            let json = message_json("ConsumerGroupMetadataValue", &value, 0);
            json.unwrap().to_string()
        };
        assert_eq!(json(&[0]), r#"{"epoch":7}"#);
        let hash = [1, 0, 8, 0, 0, 0, 0, 0, 0, 0, 5];
        assert_eq!(json(&hash), r#"{"epoch":7,"metadataHash":5}"#);
    }
}
