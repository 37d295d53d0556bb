//! Chooses the levels of a new cluster, and checks those of `--feature` as Kafka does.

use client::join::join;
use controller::image::{KRAFT_VERSION, METADATA_VERSION};
use controller::release_levels::{KAFKA_FEATURES, first_features};
use controller::standalone_bootstrap::METADATA_VERSION_LEVEL_DEFAULT;
use controller::{MetadataRecord, features};
use protocol::metadata_version::MetadataVersion;

use crate::features::{level_name, metadata_version_level, name_and_level};
use crate::tool_error::{ToolError, ToolResult};

/// 3.3-IV0, the first version that can be recorded in the metadata log.
const BOOTSTRAP_LEVEL_MIN: i16 = 4;
/// 3.5-IV2.
const SCRAM_LEVEL_MIN: i16 = 11;
/// 3.9-IV0.
const DYNAMIC_QUORUM_LEVEL_MIN: i16 = 21;

/// What the options of `format` ask of the features.
pub struct RequestedInitialFeatures<'a> {
    /// `--release-version`, or else `inter.broker.protocol.version`.
    pub release: Option<&'a str>,
    /// The values of `--feature`.
    pub features: &'a [String],
    pub has_dynamic_quorum: bool,
    pub has_scram_credentials: bool,
}

impl RequestedInitialFeatures<'_> {
    /// The records of all levels, at a level of `metadata.version` that the options agree with.
    pub fn records(&self, metadata_level: i16) -> ToolResult<Vec<MetadataRecord>> {
        let mut chosen = Vec::new();
        for text in self.features {
            let (name, level) = name_and_level(text)?;
            if let Some(reason) = features::unmet_dependency(name, level, metadata_level) {
                return Err(ToolError::usage(reason));
            }
            chosen.push((name, level));
        }
        Ok(first_features(metadata_level, &chosen))
    }

    /// The level of `metadata.version`, if all options agree with it.
    pub fn metadata_version_level(&self) -> ToolResult<i16> {
        let mut level = self.release.map(metadata_version_level).transpose()?;
        for text in self.features {
            match name_and_level(text)? {
                (METADATA_VERSION, _) if self.release.is_some() => {
                    return Err(ToolError::usage(
                        "Use --release-version instead of --feature metadata.version=X to avoid ambiguity.",
                    ));
                }
                (METADATA_VERSION, given) => level = Some(given),
                (name, given) => self.check_other_feature(name, given)?,
            }
        }
        let level = level.unwrap_or(METADATA_VERSION_LEVEL_DEFAULT);
        if MetadataVersion::from_level(level).is_none() {
            return Err(no_such_level(METADATA_VERSION, level));
        }
        for (is_needed, what, level_min) in [
            (true, "Formatting", BOOTSTRAP_LEVEL_MIN),
            (self.has_scram_credentials, "SCRAM", SCRAM_LEVEL_MIN),
            (
                self.has_dynamic_quorum,
                "A dynamic quorum",
                DYNAMIC_QUORUM_LEVEL_MIN,
            ),
        ] {
            if is_needed && level < level_min {
                let oldest = level_name(METADATA_VERSION, level_min);
                return Err(ToolError::usage(format!(
                    "{what} is only supported in metadata.version {oldest} or later."
                )));
            }
        }
        Ok(level)
    }

    fn check_other_feature(&self, name: &str, level: i16) -> ToolResult {
        match (name, level) {
            (KRAFT_VERSION, 0 | 1) if (level == 1) == self.has_dynamic_quorum => Ok(()),
            (KRAFT_VERSION, 0 | 1) => Err(ToolError::usage(format!(
                "Cannot set kraft.version to {level} {} KIP-853 configuration is present. Try removing \
                 the --feature flag for kraft.version.",
                if level == 0 { "if" } else { "unless" }
            ))),
            _ if KAFKA_FEATURES.iter().any(|it| it.0 == name) => {
                match (0..=features::level_max(name)).contains(&level) {
                    true => Ok(()),
                    false => Err(no_such_level(name, level)),
                }
            }
            _ => {
                let others = features::claimed()
                    .map(|it| it.0)
                    .filter(|it| *it != METADATA_VERSION);
                Err(ToolError::usage(format!(
                    "Unsupported feature: {name}. Supported features are: {}",
                    join(others, ", ")
                )))
            }
        }
    }
}

fn no_such_level(feature: &str, level: i16) -> ToolError {
    ToolError::usage(format!("No feature:{feature} with feature level {level}"))
}
