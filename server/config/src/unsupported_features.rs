//! Rejects settings for unsupported features if starting without the feature would be unsafe.

use super::load::reject;
use super::{ConfigError, ValidatedConfigValues, kraft, zookeeper};

/// Returns an error for a setting that must not be ignored.
pub(super) fn check(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    match values.text("zookeeper.connect") {
        Some(_) => zookeeper::check(values)?,
        None if kraft::is_in_kraft_mode(values.given()) => {}
        None => check_stands_alone(values)?,
    }
    for key in [
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
    ] {
        if let Some(class) = values.text(key) {
            return reject(format!("{key}={class}: Java policies cannot be loaded"));
        }
    }
    Ok(())
}

/// Rejects the voters of a larger cluster on a node without roles. It would start a cluster of its own in
/// directories that belong to the other one.
fn check_stands_alone(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    let voters = values.words("controller.quorum.voters");
    let this = values.whole("node.id").to_string();
    let is_this = |voter: &String| voter.split('@').next() == Some(this.as_str());
    if !voters.iter().all(is_this) {
        return reject(format!(
            "controller.quorum.voters={}: a node of their cluster needs process.roles; set that, \
             or name node {this} alone, or remove \
             the key, to start a standalone node",
            voters.join(",")
        ));
    }
    Ok(())
}
