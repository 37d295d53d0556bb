//! Adds chiplog's own tagged fields to Kafka's schemas. Kafka skips tags that it does not know, and numbers its own
//! from 0, so these begin at 10,000. docs/on_disk_format.md describes them.

const OF_PARTITION: &str = r#"
    { "name": "ChiplogEligible", "type": "[]int32", "versions": "0+", "nullableVersions": "0+", "default": "null",
      "taggedVersions": "0+", "tag": 10000 },
    { "name": "ChiplogUnclean", "type": "[]int32", "versions": "0+", "taggedVersions": "0+", "tag": 10001 }"#;

const OF_BROKER: &str = r#"
    { "name": "ChiplogMinInsyncReplicas", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10000 }"#;

/// Released brokers send the tag 10001 in BrokerRegistration, so it cannot be used there again.
const OF_COMPARISON: &str = r#"
    { "name": "ChiplogComparesLogs", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10002 }"#;

const OF_HEARTBEAT: &str = r#"
    { "name": "ChiplogLogEnds", "type": "[]ChiplogLogEnd", "versions": "0+", "taggedVersions": "0+", "tag": 10001,
      "fields": [
        { "name": "TopicId", "type": "uuid", "versions": "0+" },
        { "name": "PartitionIndex", "type": "int32", "versions": "0+" },
        { "name": "LeaderEpoch", "type": "int32", "versions": "0+" },
        { "name": "LastEpoch", "type": "int32", "versions": "0+" },
        { "name": "EndOffset", "type": "int64", "versions": "0+" }
    ]}"#;

/// The text of the schema at `path`, with chiplog's fields after Kafka's.
pub fn added_to(path: &str, text: &str) -> String {
    let fields: &[&str] = match path.rsplit('/').next() {
        Some("PartitionRecord.json" | "PartitionChangeRecord.json") => &[OF_PARTITION],
        Some("RegisterBrokerRecord.json" | "BrokerRegistrationRequest.json") => {
            &[OF_BROKER, OF_COMPARISON]
        }
        Some("BrokerHeartbeatRequest.json") => &[OF_BROKER, OF_HEARTBEAT, OF_COMPARISON],
        _ => &[],
    };
    let mut text = text.to_owned();
    for field in fields {
        let end = text.rfind(']').expect("a schema ends with its fields");
        text.insert_str(end, &format!(",{field}"));
    }
    text
}
