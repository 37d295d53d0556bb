//! The settings of a broker as the controller of its ZooKeeper cluster.

use std::time::Duration;

use controller::zookeeper::FeatureZnodeFormatVersion;
use protocol::metadata_version::MetadataVersion;

use super::ValidatedConfigValues;

/// What the controller needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkControllerSettings {
    /// `chiplog.controller.enable`.
    pub is_enabled: bool,
    /// The listener at which it connects to brokers: `control.plane.listener.name`, or else the one
    /// between brokers.
    pub listener: String,
    /// `leader.imbalance.check.interval.seconds`; `None` without `auto.leader.rebalance.enable`.
    pub balance_interval: Option<Duration>,
    /// `leader.imbalance.per.broker.percentage`.
    pub imbalance_percentage_max: i32,
    /// `inter.broker.protocol.version`, as far as the controller depends on it.
    pub versions: ControllerRequestAndZnodeVersions,
}

/// The versions of what a controller sends and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControllerRequestAndZnodeVersions {
    pub leader_and_isr: i16,
    pub update_metadata: i16,
    pub stop_replica: i16,
    /// Whether leaders learn that they were elected uncleanly (KIP-704).
    pub has_recovery_state: bool,
    /// The format of `/feature`.
    pub features: FeatureZnodeFormatVersion,
}

impl ZkControllerSettings {
    pub(super) fn of(values: &ValidatedConfigValues, inter_broker_listener: &str) -> Self {
        let listener = values.text("control.plane.listener.name");
        let listener = listener.as_deref().unwrap_or(inter_broker_listener);
        let interval_s = values.count("leader.imbalance.check.interval.seconds");
        let protocol = values.text("inter.broker.protocol.version");
        Self {
            is_enabled: values.flag("chiplog.controller.enable"),
            listener: listener.to_uppercase(),
            balance_interval: values
                .flag("auto.leader.rebalance.enable")
                .then_some(Duration::from_secs(interval_s as u64)),
            imbalance_percentage_max: values.whole("leader.imbalance.per.broker.percentage") as i32,
            versions: ControllerRequestAndZnodeVersions::of(&protocol.unwrap_or_default()),
        }
    }
}

impl ControllerRequestAndZnodeVersions {
    /// The versions for a protocol from 2.8 on.
    pub fn of(protocol: &str) -> Self {
        let since = |first| MetadataVersion::parse(protocol) >= MetadataVersion::parse(first);
        let changes = |firsts: &[_]| firsts.iter().filter(|first| since(**first)).count() as i16;
        Self {
            leader_and_isr: 4 + changes(&["2.8-IV1", "3.2-IV0", "3.4-IV0"]),
            update_metadata: 6 + changes(&["2.8-IV1", "3.4-IV0"]),
            stop_replica: 3 + changes(&["3.4-IV0"]),
            has_recovery_state: since("3.2-IV0"),
            features: match since("3.3-IV0") {
                true => FeatureZnodeFormatVersion::Levels,
                false => FeatureZnodeFormatVersion::WithLowestLevels,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_requests_have_the_versions_of_the_protocol() {
        for (protocol, expected) in [
            ("2.8-IV0", (4, 6, 3)),
            ("2.8", (5, 7, 3)),
            ("3.1", (5, 7, 3)),
            ("3.2", (6, 7, 3)),
            ("3.4", (7, 8, 4)),
            ("3.9", (7, 8, 4)),
        ] {
            let of = ControllerRequestAndZnodeVersions::of(protocol);
            let found = (of.leader_and_isr, of.update_metadata, of.stop_replica);
            assert_eq!(found, expected, "{protocol}");
        }
    }
}
