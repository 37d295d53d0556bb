//! The finalized features of the cluster: `/feature`.

use serde::{Deserialize, Serialize};

use super::content::{
    OrderedJsonObject, ZnodeContent, ZnodeContentParseError, from_json, invalid, to_json,
};

/// The finalized features of the cluster. Kafka brokers with ZooKeeper support none, and stop if
/// there are any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalizedFeatures {
    /// The format, which depends on `inter.broker.protocol.version`.
    pub format: FeatureZnodeFormatVersion,
    /// Whether brokers use the features.
    pub status: FeatureZnodeStatus,
    /// The features with their levels, which are at least 1.
    pub levels: Vec<(String, i16)>,
}

/// The version of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum FeatureZnodeFormatVersion {
    /// Written before 3.3, with a lowest level for each feature.
    WithLowestLevels = 1,
    /// Written since 3.3.
    Levels = 2,
}

/// Whether brokers use the features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i32)]
pub enum FeatureZnodeStatus {
    /// A broker has an `inter.broker.protocol.version` before 2.7.
    Disabled = 0,
    /// Brokers use the features.
    Enabled = 1,
}

#[derive(Deserialize, Serialize)]
struct FinalizedFeaturesJson {
    features: OrderedJsonObject<FeatureLevelsJson>,
    version: i32,
    status: i32,
}

#[derive(Deserialize, Serialize)]
struct FeatureLevelsJson {
    max_version_level: i16,
    #[serde(skip_serializing_if = "Option::is_none")]
    min_version_level: Option<i16>,
}

impl ZnodeContent for FinalizedFeatures {
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        let json: FinalizedFeaturesJson = from_json(data)?;
        let format = match json.version {
            1 => FeatureZnodeFormatVersion::WithLowestLevels,
            2 => FeatureZnodeFormatVersion::Levels,
            other => return invalid(format!("version {other} is not supported")),
        };
        let status = match json.status {
            0 => FeatureZnodeStatus::Disabled,
            1 => FeatureZnodeStatus::Enabled,
            other => return invalid(format!("{other} is not a status")),
        };
        let levels = json.features.0.into_iter().map(|(name, levels)| {
            let min = match format {
                FeatureZnodeFormatVersion::WithLowestLevels => levels.min_version_level,
                FeatureZnodeFormatVersion::Levels => Some(1),
            };
            match min {
                Some(1..) if min <= Some(levels.max_version_level) => {
                    Ok((name, levels.max_version_level))
                }
                _ => invalid(format!("the feature {name} has no valid level")),
            }
        });
        Ok(Self {
            format,
            status,
            levels: levels.collect::<Result<_, _>>()?,
        })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let has_min = self.format == FeatureZnodeFormatVersion::WithLowestLevels;
        let features = self.levels.iter().map(|(name, level)| {
            let levels = FeatureLevelsJson {
                max_version_level: *level,
                min_version_level: has_min.then_some(*level),
            };
            (name.clone(), levels)
        });
        to_json(&FinalizedFeaturesJson {
            features: OrderedJsonObject(features.collect()),
            version: self.format as i32,
            status: self.status as i32,
        })
    }
}
