//! The settings of an entity: `/config/<type>/<name>`.

use serde::{Deserialize, Serialize};

use super::content::{OrderedJsonObject, ZnodeContent, ZnodeContentParseError, from_json, to_json};
use crate::image::ConfigOverrides;

/// The settings of an entity. Those of users and clients are quotas and SCRAM credentials
/// ([`quotas`](super::quotas), [`credential`](super::credential)).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntityConfigs(pub Vec<(String, String)>);

impl EntityConfigs {
    /// The value of a setting.
    pub fn value(&self, key: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(other, _)| other == key)?;
        Some(value)
    }
}

impl From<EntityConfigs> for ConfigOverrides {
    fn from(settings: EntityConfigs) -> Self {
        settings.0.into_iter().collect()
    }
}

impl From<ConfigOverrides> for EntityConfigs {
    fn from(overrides: ConfigOverrides) -> Self {
        Self(overrides.into_iter().collect())
    }
}

#[derive(Deserialize, Serialize)]
struct EntityConfigZnodeJson {
    #[serde(skip_deserializing)]
    version: i32,
    config: Option<OrderedJsonObject<String>>,
}

impl ZnodeContent for EntityConfigs {
    /// An empty znode has no settings: `/config/users/ann` is empty if only her clients have some.
    fn parse(data: &[u8]) -> Result<Self, ZnodeContentParseError> {
        if data.is_empty() {
            return Ok(Self::default());
        }
        let json: EntityConfigZnodeJson = from_json(data)?;
        Ok(Self(json.config.unwrap_or_default().0))
    }

    fn to_bytes(&self) -> Vec<u8> {
        to_json(&EntityConfigZnodeJson {
            version: 1,
            config: Some(OrderedJsonObject(self.0.clone())),
        })
    }
}
