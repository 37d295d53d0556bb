//! What the tools `storage` and `metadata-quorum` need from a node's `server.properties`.
//!
//! The file may be that of one of Kafka's controllers, so nothing is rejected that only chiplog cannot run,
//! and no key store is opened.

use std::path::{Path, PathBuf};

use protocol::ids::BrokerId;
use protocol::metadata_version::MetadataVersion;

use super::listeners::{self, ListenerEndpoint, SecurityProtocol, comma_separated};
use super::load::{self, reject};
use super::{ConfigError, ServerConfig, ValidatedConfigValues, file, keys, kraft, providers};

/// The setting with the first voters of a cluster.
pub const FIRST_VOTERS_KEY: &str = "chiplog.format.initial.controllers";
/// The setting with its first users.
pub const FIRST_USERS_KEY: &str = "chiplog.format.scram.credentials";

/// The keys whose references need a value. Secrets may be available only to the running node.
const NEEDED_KEYS: [&str; 5] = [
    "broker.id",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
];

/// A node's id, roles and directories.
pub struct NodeStorageSettings {
    values: ValidatedConfigValues,
    log_dirs: Vec<PathBuf>,
}

/// Where the other nodes of a quorum reach a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KraftControllerAdvertisedListener {
    /// In upper case.
    pub name: String,
    /// An IPv6 address has no brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl NodeStorageSettings {
    /// Reads a file, and checks the value of each known key.
    pub fn read(path: &Path) -> Result<NodeStorageSettings, ConfigError> {
        let mut given = file::read(path)?.given;
        providers::resolve(&mut given, |key| NEEDED_KEYS.contains(&key))?;
        let values = ValidatedConfigValues::new(given, keys::find)?;
        let log_dirs = load::log_dirs(&values)?;
        Ok(NodeStorageSettings { values, log_dirs })
    }

    /// The settings of a node that is about to start.
    pub fn of(config: &ServerConfig) -> NodeStorageSettings {
        NodeStorageSettings {
            values: config.values.clone(),
            log_dirs: config.log_dirs.clone(),
        }
    }

    /// `node.id`, or else `broker.id`.
    pub fn node_id(&self) -> Option<BrokerId> {
        let ids = ["node.id", "broker.id"].map(|key| self.values.whole(key));
        let id = ids.into_iter().find(|id| *id >= 0)?;
        i32::try_from(id).ok().map(BrokerId)
    }

    /// Whether `process.roles` is set.
    pub fn has_roles(&self) -> bool {
        !self.values.words("process.roles").is_empty()
    }

    /// Whether `process.roles` has `controller`.
    pub fn is_controller(&self) -> bool {
        let roles = self.values.words("process.roles");
        roles.iter().any(|role| role == "controller")
    }

    /// Whether `controller.quorum.voters` is set.
    pub fn has_static_voters(&self) -> bool {
        !self.values.words("controller.quorum.voters").is_empty()
    }

    /// Fails if the node with this id is only a broker, and does not name controllers other than itself.
    pub fn check_quorum_of_broker(&self, node: BrokerId) -> Result<(), ConfigError> {
        kraft::check_quorum_of_broker(&self.values, node)
    }

    /// The level of metadata.version with which a node formats itself.
    pub fn level_of_new_cluster(&self) -> i16 {
        let release = self.values.text("chiplog.format.release.version");
        let level = release.and_then(|it| MetadataVersion::parse_any(&it)?.level());
        level.expect("the key allows only releases with a level")
    }

    /// The value of a key as it was set, unless it is empty.
    pub fn given(&self, key: &str) -> Option<&str> {
        let value = self.values.given().get(key)?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// `metadata.log.dir`, or else the first log directory.
    pub fn metadata_directory(&self) -> PathBuf {
        let own = self.values.text("metadata.log.dir").map(PathBuf::from);
        own.unwrap_or_else(|| self.log_dirs[0].clone())
    }

    /// The log directories and that of the metadata log, sorted by name.
    pub fn directories(&self) -> Vec<PathBuf> {
        let (mut all, metadata) = (self.log_dirs.clone(), self.metadata_directory());
        if !all.contains(&metadata) {
            all.push(metadata);
        }
        all.sort_by(|one, other| one.as_os_str().cmp(other.as_os_str()));
        all
    }

    /// `controller.listener.names` in upper case; at least one.
    pub fn controller_listener_names(&self) -> Result<Vec<String>, ConfigError> {
        let names = self.given("controller.listener.names").unwrap_or_default();
        let names = Vec::from_iter(comma_separated(names).map(str::to_uppercase));
        match names.is_empty() {
            true => reject("controller.listener.names is not set"),
            false => Ok(names),
        }
    }

    /// The address of each controller listener: the advertised one, or else the one that is bound. All
    /// addresses count as `localhost`.
    pub fn controller_listeners(
        &self,
    ) -> Result<Vec<KraftControllerAdvertisedListener>, ConfigError> {
        let mut known: Vec<ListenerEndpoint> = Vec::new();
        for key in ["advertised.listeners", "listeners"] {
            let text = self.given(key).unwrap_or_default();
            let names = comma_separated(text).filter_map(|it| it.split_once("://"));
            let protocols =
                names.map(|(name, _)| (name.to_uppercase(), SecurityProtocol::Plaintext));
            let parsed = listeners::parse(text, &protocols.collect());
            known.extend(parsed.or_else(|reason| reject(format!("{key}: {reason}")))?);
        }
        let listener = |name: String| match known.iter().find(|it| it.name == name) {
            Some(found) => Ok(KraftControllerAdvertisedListener {
                name,
                host: match found.host.as_str() {
                    "" | "0.0.0.0" => "localhost".to_owned(),
                    host => host.to_owned(),
                },
                port: found.port,
            }),
            None => reject(format!(
                "Cannot find information about controller listener name: {name}"
            )),
        };
        let names = self.controller_listener_names()?;
        names.into_iter().map(listener).collect()
    }
}
