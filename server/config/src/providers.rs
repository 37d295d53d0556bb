//! Decides what a reference to a config provider means for a node: one of the file is resolved once, at the start,
//! and one of a dynamic setting is rejected.

use std::collections::BTreeMap;

use security::config_providers::{self, PROVIDERS_KEY};

use super::load::reject;
use super::{ConfigError, authorizer, keys};

/// Returns warnings about the references without a value, or fails if the key of one `is_needed`. Kafka goes on with
/// the reference's own text, also as a password.
pub(super) fn resolve(
    given: &mut BTreeMap<String, String>,
    is_needed: impl Fn(&str) -> bool,
) -> Result<Vec<String>, ConfigError> {
    let unresolved = config_providers::resolve(given);
    match unresolved.iter().find(|it| is_needed(&it.key)) {
        Some(needed) => reject(needed.to_string()),
        None => Ok(unresolved.iter().map(ToString::to_string).collect()),
    }
}

/// Whether a running node uses the value of a key.
pub(super) fn has_effect(key: &str) -> bool {
    keys::find(key).is_some_and(keys::has_effect) || authorizer::is_authorizer_key(key)
}

/// Rejects a reference that dynamic settings have added to those of the file. Resolving it would let a client read
/// files and variables, and its own text is not the value that was meant.
pub(super) fn check_dynamic(
    of_file: &BTreeMap<String, String>,
    merged: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    let mut dynamic = merged
        .iter()
        .filter(|(key, value)| of_file.get(*key) != Some(value));
    match dynamic.find(|(_, value)| value.contains("${")) {
        Some((key, _)) if merged.contains_key(PROVIDERS_KEY) => reject(format!(
            "{key} refers to {PROVIDERS_KEY}, which apply only to the broker's file: set the value \
             itself, or move the setting there"
        )),
        _ => Ok(()),
    }
}
