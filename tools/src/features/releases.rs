//! The levels of features in Kafka's releases up to 4.3, and the subcommands of `features` and `storage` that print
//! them (KIP-1022).

use std::io::Write;

use clap::Subcommand;
use client::join::join;
use controller::image::{KRAFT_VERSION, METADATA_VERSION};
use controller::standalone_bootstrap::METADATA_VERSION_LEVEL;
use protocol::metadata_version::MetadataVersion;

use super::{metadata_version_level, name_and_level};
use crate::tool_error::{ToolError, ToolResult};

const ELIGIBLE_REPLICAS: &str = "eligible.leader.replicas.version";

/// The levels of `metadata.version` that only Kafka 4 runs.
const KAFKA_4: [(i16, &str); 9] = [
    (22, "4.0-IV0"),
    (23, "4.0-IV1"),
    (24, "4.0-IV2"),
    (25, "4.0-IV3"),
    (26, "4.1-IV0"),
    (27, "4.1-IV1"),
    (28, "4.2-IV0"),
    (29, "4.2-IV1"),
    (30, "4.3-IV0"),
];

/// Each feature with its highest level, and the level of `metadata.version` from which that is its default.
const FEATURES: [(&str, i16, i16); 6] = [
    (KRAFT_VERSION, 1, 21),
    ("transaction.version", 2, 24),
    ("group.version", 1, 22),
    (ELIGIBLE_REPLICAS, 1, 26),
    ("share.version", 1, 28),
    ("streams.version", 1, 29),
];

/// A feature's level, and the level of `metadata.version` that it requires.
const DEPENDENCIES: [((&str, i16), i16); 1] = [((ELIGIBLE_REPLICAS, 1), 23)];

/// The subcommands that need neither a cluster nor a node.
#[derive(Subcommand)]
pub enum ReleaseLookup {
    /// Print the default levels of the features in a release of Kafka.
    VersionMapping {
        /// Such as 4.3 or 3.7-IV2; by default the version that `chiplog storage format` writes.
        #[arg(long, short, value_name = "VERSION")]
        release_version: Option<String>,
    },
    /// Print what levels of features require.
    FeatureDependencies {
        /// The level of a feature; may be given several times.
        #[arg(long, short, required = true, value_name = "NAME=LEVEL")]
        feature: Vec<String>,
    },
}

impl ReleaseLookup {
    pub fn run(&self, out: &mut dyn Write) -> ToolResult {
        match self {
            Self::VersionMapping { release_version } => {
                let release = release_version
                    .clone()
                    .map_or_else(|| name_of(METADATA_VERSION_LEVEL), Ok)?;
                let level = level_of(&release)?;
                writeln!(out, "{METADATA_VERSION}={level} ({release})")?;
                default_levels(level)
                    .try_for_each(|(name, level)| Ok(writeln!(out, "{name}={level}")?))
            }
            Self::FeatureDependencies { feature } => feature
                .iter()
                .try_for_each(|text| Ok(writeln!(out, "{}", dependencies_of(text)?)?)),
        }
    }
}

/// Like [`metadata_version_level`], also for the releases of Kafka 4.
pub fn level_of(release: &str) -> ToolResult<i16> {
    let given = join(release.split('.').take(2), ".");
    let is_meant = |name: &str| name == given || name.split('-').next() == Some(&given);
    match KAFKA_4.iter().rfind(|(_, name)| is_meant(name)) {
        Some((level, _)) => Ok(*level),
        None => metadata_version_level(release).map_err(|known| {
            ToolError::usage(format!(
                "{known}, {}",
                KAFKA_4.map(|(_, name)| name).join(", ")
            ))
        }),
    }
}

/// The other features of a new cluster with this level of `metadata.version`.
pub fn default_levels(metadata_level: i16) -> impl Iterator<Item = (&'static str, i16)> {
    FEATURES
        .into_iter()
        .map(move |(name, level, since)| (name, if metadata_level < since { 0 } else { level }))
}

fn name_of(level: i16) -> ToolResult<String> {
    let later = KAFKA_4
        .iter()
        .find(|(of, _)| *of == level)
        .map(|(_, name)| (*name).to_owned());
    let name = MetadataVersion::from_level(level)
        .map(|it| it.to_string())
        .or(later);
    name.ok_or_else(|| ToolError::usage(format!("Unknown {METADATA_VERSION} {level}")))
}

fn dependencies_of(text: &str) -> ToolResult<String> {
    let (name, level) = name_and_level(text)?;
    if name == METADATA_VERSION {
        return Ok(format!(
            "{name}={level} ({}) has no dependencies.",
            name_of(level)?
        ));
    }
    let Some((_, highest, _)) = FEATURES.iter().find(|(known, ..)| *known == name) else {
        return Err(ToolError::usage(format!("Unknown feature: {name}")));
    };
    if !(0..=*highest).contains(&level) {
        return Err(ToolError::usage(format!(
            "No feature:{name} with feature level {level}"
        )));
    }
    Ok(
        match DEPENDENCIES.iter().find(|(of, _)| *of == (name, level)) {
            Some((_, required)) => format!(
                "{name}={level} requires:\n    {METADATA_VERSION}={required} ({})",
                name_of(*required)?
            ),
            None => format!("{name}={level} has no dependencies."),
        },
    )
}
