//! The part of AlterConfigs that reads files: a listener's new stores are tried before the change is stored, and
//! are in effect before the response. As in Kafka, setting a key to the value that it has reloads its file.
//!
//! Invariant: no file is opened for a client that may not alter the broker's configuration.

use std::rc::Rc;
use std::sync::Arc;

use broker::shard::messaging::Task;
use broker::shard::{METADATA_SHARD, Shard};
use broker::transport::reload_stores;
use config::listener_security::prefix_of;
use config::listeners::SecurityProtocol;
use controller::{ApiError, MetadataRecord};

use crate::handle::error_fields::invalid_request;

/// Checks the listeners that a change of this broker's settings concerns, and returns their names. `keys` are
/// the keys in the request, and `records` those of the change.
pub async fn check(
    shard: &Shard,
    keys: &[&str],
    records: &[MetadataRecord],
) -> Result<Vec<String>, ApiError> {
    let mut image = (*shard.image()).clone();
    for record in records {
        let applied = image.apply(record);
        applied.map_err(|error| invalid_request(error.to_string()))?;
    }
    let next = shard.config.try_with_dynamic(&image);
    let next = Arc::new(next.map_err(|error| invalid_request(error.to_string()))?);
    let (live, mut concerned) = (shard.live(), Vec::new());
    for (name, settings) in &next.listener_security {
        let prefix = format!("{}ssl.", prefix_of(name));
        let is_named = keys.iter().any(|key| key.starts_with(&prefix));
        let is_changed = live.listener_security.get(name) != Some(settings);
        if settings.protocol != SecurityProtocol::Plaintext && (is_named || is_changed) {
            let checked = reload_stores::check(shard, next.clone(), name).await;
            checked.map_err(|error| {
                tracing::warn!(%error, "refused a change of a listener's settings");
                invalid_request(format!(
                    "Invalid value org.apache.kafka.common.config.ConfigException: {error} for \
                     configuration Invalid dynamic configuration"
                ))
            })?;
            concerned.push(name.clone());
        }
    }
    Ok(concerned)
}

/// Returns when these listeners use the stores of the present settings.
pub async fn reload(shard: &Rc<Shard>, listeners: Vec<String>) {
    if !listeners.is_empty() {
        let reload = Task(async move |there| reload_stores::reload_now(there, listeners).await);
        shard.send_request(METADATA_SHARD, reload).await;
    }
}
