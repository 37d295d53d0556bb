//! The id of the cluster (`/cluster/id`) and the newest block of producer ids
//! (`/latest_producer_id_block`).

use std::ops::Range;

use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};

use super::content::{ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json};

/// The id of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterId(pub String);

#[derive(Deserialize, Serialize)]
struct ClusterIdJson {
    #[serde(skip_deserializing)]
    version: &'static str,
    id: String,
}

impl ZnodeContent for ClusterId {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        from_json(data).map(|json: ClusterIdJson| Self(json.id))
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&ClusterIdJson {
            version: "1",
            id: self.0.clone(),
        })
    }
}

/// The newest block of producer ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    /// The broker that uses the block.
    pub broker: BrokerId,
    /// The ids of the block.
    pub ids: Range<i64>,
}

#[derive(Deserialize, Serialize)]
struct ProducerIdBlockJson {
    #[serde(skip_deserializing)]
    version: i32,
    broker: i32,
    block_start: String,
    /// The last id.
    block_end: String,
}

impl ZnodeContent for ProducerIdBlock {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: ProducerIdBlockJson = from_json(data)?;
        let first = json.block_start.parse::<i64>().ok();
        let end = json.block_end.parse::<i64>().ok();
        let end = end.and_then(|last| last.checked_add(1));
        match (first, end) {
            (Some(first), Some(end)) if first <= end => Ok(Self {
                broker: BrokerId(json.broker),
                ids: first..end,
            }),
            _ => invalid(format!(
                "{:?} to {:?} is not a block of producer ids",
                json.block_start, json.block_end
            )),
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&ProducerIdBlockJson {
            version: 1,
            broker: self.broker.0,
            block_start: self.ids.start.to_string(),
            block_end: (self.ids.end - 1).to_string(),
        })
    }
}
