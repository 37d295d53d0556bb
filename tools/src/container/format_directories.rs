//! Formats the new log directories of a KRaft broker with the cluster id of the variables, as Kafka's images do.

use engine::{LogDirectoryContentsSummary, MetaProperties};
use server::config::{CLUSTER_ID_KEY, NodeStorageSettings};

use super::LOGGER;
use crate::storage::format::LogDirectoryFormatPlan;
use crate::tool_error::ToolResult;

/// Formats all directories if all are new. An empty one beside a used one may be a volume that is not mounted,
/// so it is left to the node, which says what is wrong.
pub fn format_if_new(settings: &NodeStorageSettings) -> ToolResult {
    let Some(cluster_id) = settings.given(CLUSTER_ID_KEY) else {
        return Ok(());
    };
    let directories = settings.directories();
    let are_new = directories.iter().all(|path| {
        let contents = LogDirectoryContentsSummary::read(path);
        contents.is_ok_and(|it| it.is_none_or(|it| it.is_empty()))
    });
    if !are_new {
        let mut ids = directories
            .iter()
            .filter_map(|it| MetaProperties::read(it).ok()??.cluster_id);
        if let Some(own) = ids.find(|id| id != cluster_id) {
            tracing::warn!(
                target: LOGGER,
                "{CLUSTER_ID_KEY} is {cluster_id}, but the log directories keep their id {own}"
            );
        }
        return Ok(());
    }
    let plan = LogDirectoryFormatPlan::without_options(settings, cluster_id)?;
    for path in &directories {
        plan.write(path)?;
        let directory = path.display();
        tracing::info!(target: LOGGER, %directory, cluster = cluster_id, "formatted a new log directory");
    }
    Ok(())
}
