//! The settings of a broker in ZooKeeper mode.

use std::time::Duration;

use protocol::ids::BrokerId;
use protocol::metadata_version::MetadataVersion;

use super::load::{configured_id, log_dirs, reject};
use super::{
    ConfigError, KraftBrokerSettings, ReplicaFetcherRequestVersions, ValidatedConfigValues,
    ZooKeeperTlsSettings,
};

/// How a broker connects to ZooKeeper, and under which id it registers there.
#[derive(Clone, Debug, PartialEq)]
pub struct ZooKeeperSettings {
    /// `zookeeper.connect`: the servers, followed by the path of the cluster if that is not the root.
    pub connect: String,
    /// `zookeeper.session.timeout.ms`.
    pub session_timeout: Duration,
    /// `zookeeper.connection.timeout.ms`: how long the start waits for ZooKeeper.
    pub connection_timeout: Duration,
    /// `zookeeper.max.in.flight.requests`.
    pub requests_max: usize,
    /// `broker.id`; `None` if the id is generated.
    pub broker_id: Option<BrokerId>,
    /// `inter.broker.listener.name`, or the name of `security.inter.broker.protocol`.
    pub inter_broker_listener: String,
    /// `reserved.broker.max.id`, above which ids are generated; `None` if that is not enabled.
    pub generated_ids_above: Option<i32>,
    /// `zookeeper.ssl.*`; `None` if connections are not encrypted.
    pub tls: Option<ZooKeeperTlsSettings>,
    /// `zookeeper.set.acl`: whether only the user of this broker may change what it creates.
    pub protects_znodes: bool,
    /// `Some` with `zookeeper.metadata.migration.enable`.
    pub migration: Option<ZkMigrationSettings>,
}

/// How a broker in ZooKeeper mode takes part in a migration to KRaft (KIP-866).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZkMigrationSettings {
    /// Where the controllers are.
    pub quorum: KraftBrokerSettings,
    /// `inter.broker.protocol.version` as a level of `metadata.version`. The quorum must have this level.
    pub level: i16,
}

impl ZkMigrationSettings {
    fn of(values: &ValidatedConfigValues) -> Result<Option<Self>, ConfigError> {
        const ENABLE: &str = "zookeeper.metadata.migration.enable";
        const PROTOCOL: &str = "inter.broker.protocol.version";
        if !values.flag(ENABLE) {
            return Ok(None);
        }
        if configured_id(values).is_none() {
            return reject(format!(
                "{ENABLE}=true needs broker.id: set it to the id in meta.properties, and set \
                 broker.id.generation.enable=false if that id was generated"
            ));
        }
        let (needed, reason) = match log_dirs(values)?.len() {
            1 => ("3.4-IV0", ""),
            _ => ("3.7-IV2", " with several log directories"),
        };
        let protocol = match values.text(PROTOCOL) {
            Some(text) => MetadataVersion::parse(&text),
            None => Some(MetadataVersion::LAST_WITH_ZOOKEEPER),
        };
        let protocol = protocol.filter(|it| Some(*it) >= MetadataVersion::parse(needed));
        let Some(level) = protocol.and_then(MetadataVersion::level) else {
            return reject(format!(
                "{ENABLE}=true{reason} needs {PROTOCOL}={needed} or later: raise it on all brokers first"
            ));
        };
        let quorum = KraftBrokerSettings::read(values)?;
        Ok(Some(Self { quorum, level }))
    }
}

impl ZooKeeperSettings {
    /// Reads the settings; `None` if the node is standalone.
    pub(super) fn of(
        values: &ValidatedConfigValues,
        inter_broker: &str,
    ) -> Result<Option<Self>, ConfigError> {
        let Some(connect) = values.text("zookeeper.connect") else {
            return Ok(None);
        };
        let session_timeout = values.millis("zookeeper.session.timeout.ms");
        let connection_timeout = values.whole_if_set("zookeeper.connection.timeout.ms");
        let connection_timeout = connection_timeout.and_then(|ms| u64::try_from(ms).ok());
        let generates_ids = values.flag("broker.id.generation.enable");
        Ok(Some(Self {
            inter_broker_listener: inter_broker.to_uppercase(),
            connect,
            session_timeout,
            connection_timeout: connection_timeout.map_or(session_timeout, Duration::from_millis),
            requests_max: values.count("zookeeper.max.in.flight.requests"),
            broker_id: configured_id(values),
            generated_ids_above: generates_ids
                .then_some(values.whole("reserved.broker.max.id") as i32),
            tls: ZooKeeperTlsSettings::of(values)?,
            protects_znodes: values.flag("zookeeper.set.acl"),
            migration: ZkMigrationSettings::of(values)?,
        }))
    }

    /// Checks the configured id as Kafka does. A generated id would not pass.
    pub(super) fn check_broker_id(&self) -> Result<(), ConfigError> {
        match (self.broker_id, self.generated_ids_above) {
            (Some(id), Some(max)) if id.0 > max => reject(format!(
                "broker.id must be greater than or equal to -1 and not greater than \
                 reserved.broker.max.id: {id} is greater than {max}, and ids above that are generated"
            )),
            (None, None) => {
                reject("broker.id is not set, and broker.id.generation.enable is false")
            }
            _ => Ok(()),
        }
    }
}

/// Rejects settings that must not be ignored in ZooKeeper mode.
pub(super) fn check(values: &ValidatedConfigValues) -> Result<(), ConfigError> {
    if let Some(why) = super::kraft::why_no_controllers(values) {
        return reject(format!(
            "zookeeper.connect and process.roles=broker are both set, but {why}: name the controllers to \
             start in KRaft mode, or remove process.roles to join the ZooKeeper cluster"
        ));
    }
    if values.is_given("process.roles") {
        return reject(
            "zookeeper.connect and process.roles exclude each other: remove process.roles to join \
             the ZooKeeper cluster, or zookeeper.connect to start a standalone node",
        );
    }
    let protocol = values.text("inter.broker.protocol.version");
    if let Some(protocol) = protocol.filter(|it| ReplicaFetcherRequestVersions::of(it).is_none()) {
        return reject(format!(
            "inter.broker.protocol.version={protocol}: a member of a cluster speaks 2.8 and later. Set 2.8 or \
             later on all brokers of the cluster before this one joins it"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::ServerConfig;
    use super::*;

    const CONNECT: (&str, &str) = ("zookeeper.connect", "a:2181,b:2181/kafka");

    fn zk_broker(overrides: &[(&str, &str)]) -> Result<ZooKeeperSettings, String> {
        let overrides = [CONNECT].into_iter().chain(overrides.iter().copied());
        let config = ServerConfig::local(overrides).map_err(|error| error.to_string())?;
        Ok(config.zookeeper.expect("zookeeper.connect is set"))
    }

    #[test]
    fn members_have_kafkas_defaults() {
        let seconds = Duration::from_secs;
        let expected = ZooKeeperSettings {
            connect: CONNECT.1.into(),
            session_timeout: seconds(18),
            connection_timeout: seconds(18),
            requests_max: 10,
            broker_id: None,
            inter_broker_listener: "PLAINTEXT".into(),
            generated_ids_above: Some(1000),
            tls: None,
            protects_znodes: false,
            migration: None,
        };
        assert_eq!(zk_broker(&[]), Ok(expected));
        assert_eq!(ServerConfig::local([]).unwrap().zookeeper, None);
    }

    #[test]
    fn settings_that_exclude_a_member_are_refused() {
        assert_eq!(
            zk_broker(&[("node.id", "0")]).unwrap().broker_id,
            Some(BrokerId(0))
        );
        for (overrides, expected) in [
            (&[("process.roles", "broker")][..], "remove process.roles"),
            (
                &[("inter.broker.protocol.version", "2.7")],
                "inter.broker.protocol.version=2.7: a member of a cluster speaks 2.8",
            ),
            (
                &[("zookeeper.metadata.migration.enable", "true")],
                "needs broker.id",
            ),
            (&[("broker.id", "1001")], "1001 is greater than 1000"),
            (
                &[("broker.id.generation.enable", "false")],
                "broker.id is not set",
            ),
        ] {
            let rejection = zk_broker(overrides).unwrap_err();
            assert!(rejection.contains(expected), "{rejection}");
        }
        let generated = [
            ("broker.id", "1001"),
            ("broker.id.generation.enable", "false"),
        ];
        assert_eq!(
            zk_broker(&generated).unwrap().broker_id,
            Some(BrokerId(1001))
        );
    }

    #[test]
    fn a_migration_needs_controllers_and_a_recent_protocol() {
        const PROTOCOL: &str = "inter.broker.protocol.version";
        let level = |more: &[(&str, &str)]| {
            let enabled = [
                ("broker.id", "1"),
                ("zookeeper.metadata.migration.enable", "true"),
                ("controller.listener.names", "CONTROLLER"),
            ];
            zk_broker(&[&enabled[..], more].concat()).map(|it| it.migration.unwrap().level)
        };
        let (voters, two) = (("controller.quorum.voters", "9@a:1"), ("log.dirs", "/a,/b"));
        assert_eq!(level(&[voters, two]), Ok(21));
        assert_eq!(level(&[voters, (PROTOCOL, "3.4")]), Ok(8));
        for (more, expected) in [
            (&[][..], "must name the controllers"),
            (&[voters, (PROTOCOL, "3.3")], "3.4-IV0 or later"),
            (&[voters, two, (PROTOCOL, "3.6")], "3.7-IV2 or later"),
        ] {
            let rejection = level(more).unwrap_err();
            assert!(rejection.contains(expected), "{rejection}");
        }
    }

    #[test]
    fn a_generated_id_is_kept_with_dynamic_settings() {
        let config = ServerConfig::local([CONNECT]).unwrap();
        let config = config.with_broker_id(BrokerId(1001));
        assert_eq!(config.node_id, BrokerId(1001));
        let image = controller::MetadataImage::new("cluster");
        assert_eq!(config.with_dynamic(&image).node_id, BrokerId(1001));
    }
}
