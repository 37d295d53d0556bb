//! Formats the new log directories of a node of a KRaft cluster with the cluster id of the variables.
//!
//! Invariant: a start never formats those of a controller, unlike in Kafka's images. A voter that has lost its volume
//! would vote as if it still had its log, and could help to elect a leader that lacks committed records.

use config::{CLUSTER_ID_KEY, NodeStorageSettings};
use engine::{LogDirectoryContentsSummary, MetaProperties};

use super::LOGGER;
use super::variables::CLUSTER_ID;
use crate::storage::format::LogDirectoryFormatPlan;
use crate::tool_error::{ToolError, ToolResult};

/// Formats all directories of a broker if all are new, and fails for a controller then. An empty one beside a used
/// one may be a volume that is not mounted, so it is left to the node, which says what is wrong.
pub fn format_if_new(settings: &NodeStorageSettings) -> ToolResult {
    let are_new = are_new(settings);
    if are_new && settings.is_controller() {
        return Err(ToolError::message(format!(
            "{} is not formatted, and a controller's directories are never formatted by a start. If the node is \
             new, run `chiplog container --format` once, with the same variables and volumes. If it has run \
             before, mount its volume, or see \"Replace a voter's disk\" in docs/quorum.md",
            settings.metadata_directory().display()
        )));
    }
    match settings.given(CLUSTER_ID_KEY) {
        Some(cluster_id) if are_new => format(settings, cluster_id),
        Some(cluster_id) => {
            warn_of_other_cluster(settings, cluster_id);
            Ok(())
        }
        None => Ok(()),
    }
}

/// Formats all directories, also those of a controller. Fails unless all are new.
pub fn format_on_request(settings: &NodeStorageSettings) -> ToolResult {
    let Some(cluster_id) = settings.given(CLUSTER_ID_KEY) else {
        return Err(ToolError::message(format!(
            "--format needs {CLUSTER_ID}, the same on all nodes. `chiplog storage random-uuid` prints a new one"
        )));
    };
    if !are_new(settings) {
        return Err(ToolError::message(
            "a log directory is not empty or cannot be read, so nothing was formatted",
        ));
    }
    format(settings, cluster_id)
}

fn are_new(settings: &NodeStorageSettings) -> bool {
    settings.directories().iter().all(|path| {
        let contents = LogDirectoryContentsSummary::read(path);
        contents.is_ok_and(|it| it.is_none_or(|it| it.is_empty()))
    })
}

fn warn_of_other_cluster(settings: &NodeStorageSettings, cluster_id: &str) {
    let directories = settings.directories();
    let mut ids = directories
        .iter()
        .filter_map(|it| MetaProperties::read(it).ok()??.cluster_id);
    if let Some(own) = ids.find(|id| id != cluster_id) {
        tracing::warn!(
            target: LOGGER,
            "{CLUSTER_ID_KEY} is {cluster_id}, but the log directories keep their id {own}"
        );
    }
}

fn format(settings: &NodeStorageSettings, cluster_id: &str) -> ToolResult {
    let plan = LogDirectoryFormatPlan::without_options(settings, cluster_id)?;
    for path in &settings.directories() {
        plan.write(path)?;
        let directory = path.display();
        tracing::info!(target: LOGGER, %directory, cluster = cluster_id, "formatted a new log directory");
    }
    Ok(())
}
