//! Adds chiplog's own tagged fields to Kafka's schemas. Kafka skips tags that it does not know, and numbers its own
//! from 0, so these begin at 10,000. docs/on_disk_format.md describes them.

use serde_json::Value;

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

const OF_FENCING: &str = r#"
    { "name": "ChiplogEarlyFencing", "type": "int8", "versions": "0+", "taggedVersions": "0+", "tag": 10003 }"#;

const OF_PROBES: &str = r#"
    { "name": "ChiplogIsBrief", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10004 },
    { "name": "ChiplogProbes", "type": "[]ChiplogProbe", "versions": "0+", "taggedVersions": "0+", "tag": 10005,
      "fields": [
        { "name": "BrokerId", "type": "int32", "versions": "0+" },
        { "name": "BrokerEpoch", "type": "int64", "versions": "0+" },
        { "name": "Outcome", "type": "int8", "versions": "0+" },
        { "name": "FailingMs", "type": "int32", "versions": "0+" }
    ]}"#;

const OF_SUSPECTS: &str = r#"
    { "name": "ChiplogSuspects", "type": "[]int32", "versions": "0+", "taggedVersions": "0+", "tag": 10000 }"#;

const OF_FOLLOWERS: &str = r#"
    { "name": "ChiplogAllowsDemotions", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10006 },
    { "name": "ChiplogHasEarlyAcks", "type": "bool", "versions": "0+", "taggedVersions": "0+", "tag": 10007 },
    { "name": "ChiplogFollowers", "type": "[]ChiplogFollower", "versions": "0+", "taggedVersions": "0+", "tag": 10008,
      "fields": [
        { "name": "BrokerId", "type": "int32", "versions": "0+" },
        { "name": "SlowSeconds", "type": "int32", "versions": "0+" },
        { "name": "DelayUs", "type": "int32", "versions": "0+" },
        { "name": "OthersDelayUs", "type": "int32", "versions": "0+" }
    ]}"#;

const OF_DEMOTION: &str = r#"
    { "name": "ChiplogDemoted", "type": "int32", "versions": "0+", "default": "-1", "taggedVersions": "0+", "tag": 10009 },
    { "name": "ChiplogDelayUs", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10010 },
    { "name": "ChiplogOthersDelayUs", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10011 }"#;

const OF_LOAD: &str = r#"
    { "name": "ChiplogBalanceRate", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10012 },
    { "name": "ChiplogBalanceWaitMs", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10013 },
    { "name": "ChiplogDisks", "type": "[]ChiplogDisk", "versions": "0+", "taggedVersions": "0+", "tag": 10014,
      "fields": [
        { "name": "DirectoryId", "type": "uuid", "versions": "0+" },
        { "name": "TotalBytes", "type": "int64", "versions": "0+" },
        { "name": "UsableBytes", "type": "int64", "versions": "0+" },
        { "name": "Logs", "type": "[]ChiplogLog", "versions": "0+", "fields": [
          { "name": "TopicId", "type": "uuid", "versions": "0+" },
          { "name": "PartitionIndex", "type": "int32", "versions": "0+" },
          { "name": "Bytes", "type": "int64", "versions": "0+" },
          { "name": "BytesIn", "type": "int64", "versions": "0+" },
          { "name": "BytesOut", "type": "int64", "versions": "0+" }
        ]}
    ]}"#;

const OF_BALANCER: &str = r#"
    { "name": "ChiplogBalancer", "type": "int8", "versions": "0+", "taggedVersions": "0+", "tag": 10013 },
    { "name": "ChiplogMovesLeft", "type": "int32", "versions": "0+", "taggedVersions": "0+", "tag": 10014 },
    { "name": "ChiplogBytesLeft", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10015 }"#;

const OF_MOVE: &str = r#"
    { "name": "ChiplogMoveRate", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10003 }"#;

const OF_QUERY: &str = r#"
    { "name": "ChiplogQuery", "type": "bytes", "versions": "0+", "taggedVersions": "0+", "tag": 10000 }"#;

const OF_REPORT: &str = r#"
    { "name": "ChiplogReport", "type": "bytes", "versions": "0+", "taggedVersions": "0+", "tag": 10012 }"#;

const OF_CONTROLLER: &str = r#"
    { "name": "ChiplogFastFailover", "type": "bool", "versions": "3+", "taggedVersions": "3+", "tag": 10000,
      "ignorable": true }"#;

const OF_RESTORED_PARTITION: &str = r#"
    { "name": "ChiplogRestoredEnd", "type": "int64", "versions": "0+", "taggedVersions": "0+", "tag": 10002 }"#;

const OF_RESTORED_TOPIC: &str = r#"
    { "name": "ChiplogTopicId", "type": "uuid", "versions": "7+", "taggedVersions": "7+", "tag": 10000 },
    { "name": "ChiplogLeaderEpoch", "type": "int32", "versions": "7+", "taggedVersions": "7+", "tag": 10001 },
    { "name": "ChiplogProducerId", "type": "int64", "versions": "7+", "taggedVersions": "7+", "tag": 10002 },
    { "name": "ChiplogEndOffsets", "type": "[]int64", "versions": "7+", "taggedVersions": "7+", "tag": 10003 }"#;

/// Adds chiplog's fields after Kafka's.
pub fn add_to(schema: &mut Value) {
    let own: &[&str] = match schema["name"].as_str() {
        Some("PartitionRecord") => &[OF_PARTITION, OF_RESTORED_PARTITION, OF_MOVE],
        Some("PartitionChangeRecord") => &[OF_PARTITION, OF_MOVE],
        Some("ListPartitionReassignmentsResponse") => {
            return append(&mut schema["fields"][3]["fields"][1], &[OF_MOVE]);
        }
        Some("CreateTopicsRequest") => {
            return append(&mut schema["fields"][0], &[OF_RESTORED_TOPIC]);
        }
        Some("RegisterBrokerRecord" | "BrokerRegistrationRequest") => {
            &[OF_BROKER, OF_COMPARISON, OF_FENCING]
        }
        Some("BrokerHeartbeatRequest") => &[
            OF_BROKER,
            OF_HEARTBEAT,
            OF_COMPARISON,
            OF_FENCING,
            OF_PROBES,
            OF_FOLLOWERS,
            OF_DEMOTION,
            OF_LOAD,
        ],
        Some("BrokerHeartbeatResponse") => &[OF_SUSPECTS, OF_DEMOTION, OF_BALANCER],
        Some("DescribeClusterRequest") => &[OF_QUERY],
        Some("DescribeClusterResponse") => &[OF_DEMOTION, OF_REPORT, OF_BALANCER],
        Some("ApiVersionsResponse") => &[OF_CONTROLLER],
        _ => return,
    };
    append(schema, own);
}

fn append(schema: &mut Value, own: &[&str]) {
    let own: Vec<Value> =
        serde_json::from_str(&format!("[{}]", own.join(","))).expect("valid JSON");
    let fields = schema["fields"].as_array_mut();
    fields.expect("these schemas have fields").extend(own);
}
