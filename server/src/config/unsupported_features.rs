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
    check_values_are_written_out(values)?;
    if values.flag("remote.log.storage.system.enable") {
        return reject("remote.log.storage.system.enable: tiered storage is not supported");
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

/// Rejects `${provider:name}` if config providers are set, since it would be used literally.
fn check_values_are_written_out(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    let mut given = values.given().iter();
    match given.find(|(_, value)| value.contains("${")) {
        Some((key, _)) if values.is_given("config.providers") => reject(format!(
            "{key} has its value from config.providers, whose Java classes cannot be loaded: write \
             the value itself, or give it with --override"
        )),
        _ => Ok(()),
    }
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
