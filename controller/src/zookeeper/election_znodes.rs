//! The elected controller (`/controller`) and the number of elections so far (`/controller_epoch`).

use protocol::ids::{BrokerId, TimestampMs};
use serde::{Deserialize, Serialize};

use super::content::{
    ZnodeContent, ZnodeContentParseError, from_json, invalid, timestamp, to_json,
};

/// The broker that is the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerZnodeContent {
    /// The id of the broker that won the election.
    pub broker: BrokerId,
    /// The time of the election.
    pub elected_at: TimestampMs,
    /// The epoch of the KRaft controller that has taken over the cluster in a migration.
    pub kraft_epoch: Option<i32>,
}

/// The number of elections of a controller so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ControllerEpoch(pub i32);

const NO_KRAFT_EPOCH: i32 = -1;

#[derive(Deserialize, Serialize)]
struct ControllerZnodeJson {
    #[serde(skip_deserializing)]
    version: i32,
    brokerid: i32,
    timestamp: Option<String>,
    #[serde(rename = "kraftControllerEpoch")]
    kraft_controller_epoch: Option<i32>,
}

impl ZnodeContent for ControllerZnodeContent {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: ControllerZnodeJson = from_json(data)?;
        let kraft_epoch = json.kraft_controller_epoch;
        Ok(Self {
            broker: BrokerId(json.brokerid),
            elected_at: timestamp(json.timestamp.as_deref()),
            kraft_epoch: kraft_epoch.filter(|epoch| *epoch != NO_KRAFT_EPOCH),
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&ControllerZnodeJson {
            version: 2,
            brokerid: self.broker.0,
            timestamp: Some(self.elected_at.to_string()),
            kraft_controller_epoch: Some(self.kraft_epoch.unwrap_or(NO_KRAFT_EPOCH)),
        })
    }
}

impl ZnodeContent for ControllerEpoch {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let number = str::from_utf8(data).ok().and_then(|text| text.parse().ok());
        number.map_or_else(|| invalid("expected a number"), |epoch| Ok(Self(epoch)))
    }

    fn to_bytes(&self) -> Vec<u8> {
        self.0.to_string().into()
    }
}
