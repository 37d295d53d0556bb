//! Alters the resource of type BROKER_LOGGER.

use controller::ApiError;
use logging::levels;
use node::SharedNodeState;

use super::{BROKER_LOGGER, FullOrIncrementalConfigs, ResourceConfigChanges, single_changes};
use crate::handle::error_fields::invalid_request;

/// Changes the log levels of this process, which are not part of the metadata.
pub(super) fn alter_log_levels(
    node: &SharedNodeState,
    resource: &ResourceConfigChanges,
    validate_only: bool,
) -> Result<(), ApiError> {
    let FullOrIncrementalConfigs::Single(keys) = &resource.changes else {
        return Err(invalid_request(format!(
            "Unknown resource type {BROKER_LOGGER}"
        )));
    };
    let me = node.broker_id.0;
    match resource.name.parse::<i32>() {
        Ok(id) if id == me => {}
        // Kafka has its own id in both places.
        Ok(_) => {
            let text = format!("Unexpected node id. Expected {me}, but received {me}");
            return Err(invalid_request(text));
        }
        Err(_) => {
            let name = &resource.name;
            let text = format!("Node id must be an integer, but it is: {name}");
            return Err(invalid_request(text));
        }
    }
    let changes = single_changes(keys).map_err(invalid_request)?;
    levels::alter(&changes, validate_only)
}
