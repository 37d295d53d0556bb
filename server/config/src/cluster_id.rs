//! The cluster id that a standalone node gives to new log directories, as `kafka-storage format` does.

use super::load::reject;
use super::{ConfigError, ValidatedConfigValues};

/// The key of that id.
pub const CLUSTER_ID_KEY: &str = "chiplog.cluster.id";

const CHARACTERS_MAX: usize = 255;

/// The configured id. Like Kafka, this accepts ids that are no UUIDs.
pub(super) fn configured(values: &ValidatedConfigValues) -> Result<Option<String>, ConfigError> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.+/=".contains(it);
    match values.text(CLUSTER_ID_KEY) {
        Some(id) if id.len() > CHARACTERS_MAX || !id.chars().all(is_allowed) => reject(format!(
            "{CLUSTER_ID_KEY} must have at most {CHARACTERS_MAX} letters, digits and characters of -_.+/="
        )),
        id => Ok(id),
    }
}
