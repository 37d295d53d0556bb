//! Registered brokers and controllers.

use protocol::ids::{BrokerEpoch, BrokerId, Uuid};

use crate::fail_over::EarlyFencing;
use crate::record::{BrokerEndpoint, BrokerFeature};

/// An advertised listener of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedEndpoint {
    /// The name of the listener, for example `PLAINTEXT`.
    pub name: String,
    /// The advertised host name or address.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// Kafka's number of the security protocol: PLAINTEXT 0, SSL 1, SASL_PLAINTEXT 2, SASL_SSL 3.
    pub security_protocol: i16,
}

impl AdvertisedEndpoint {
    pub(crate) fn record(&self) -> BrokerEndpoint<'static> {
        BrokerEndpoint {
            name: self.name.clone().into(),
            host: self.host.clone().into(),
            port: self.port,
            security_protocol: self.security_protocol,
        }
    }
}

/// The levels of a feature that a node supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedFeature {
    /// The name of the feature.
    pub name: String,
    /// The lowest level.
    pub min: i16,
    /// The highest level.
    pub max: i16,
}

impl SupportedFeature {
    pub(crate) fn record(&self) -> BrokerFeature<'static> {
        BrokerFeature {
            name: self.name.clone().into(),
            min_supported_version: self.min,
            max_supported_version: self.max,
        }
    }
}

/// A broker as its registration records in the metadata log describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredBroker {
    /// The configured id.
    pub id: BrokerId,
    /// The epoch of the registration; every start has a new one.
    pub epoch: BrokerEpoch,
    /// A random id of the process.
    pub incarnation: Uuid,
    /// The advertised listeners.
    pub endpoints: Vec<AdvertisedEndpoint>,
    /// The supported features.
    pub features: Vec<SupportedFeature>,
    /// `broker.rack`, if set.
    pub rack: Option<String>,
    /// A fenced broker is hidden from clients and leads no partition.
    pub fenced: bool,
    /// Whether it is in controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// The ids of its online log directories.
    pub log_dirs: Vec<Uuid>,
    /// The directories that get no new logs (KIP-1066); `None` until it has reported them.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// Whether it is registered in ZooKeeper, during a migration.
    pub is_migrating_zk_broker: bool,
    /// `min.insync.replicas` in its file. Only a chiplog broker reports it, and only a chiplog controller records it.
    pub min_insync_replicas: Option<usize>,
    /// Whether it reports the ends of all its logs without a leader, and the controller has recorded that it compares them.
    pub compares_logs: bool,
    /// It is recorded, since a new controller never hears from a broker that has failed with the former one.
    pub early_fencing: EarlyFencing,
}

impl RegisteredBroker {
    /// Whether it can be a leader and in the ISR.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether all its directories are cordoned, so that it gets no new replicas.
    pub fn is_cordoned(&self) -> bool {
        let cordoned = self.cordoned_log_dirs.as_deref().unwrap_or(&[]);
        !self.log_dirs.is_empty() && self.log_dirs.iter().all(|it| cordoned.contains(it))
    }

    /// The endpoint of a listener.
    pub fn endpoint(&self, listener: &str) -> Option<&AdvertisedEndpoint> {
        self.endpoints.iter().find(|it| it.name == listener)
    }

    /// Whether a replica that is recorded in this directory is available. That holds for every directory of a broker
    /// that has registered none, and while the directory is not known.
    pub fn has_online_directory(&self, directory: Uuid) -> bool {
        match directory {
            DIRECTORY_MIGRATING | DIRECTORY_UNASSIGNED => true,
            DIRECTORY_LOST => false,
            _ => self.log_dirs.is_empty() || self.log_dirs.contains(&directory),
        }
    }

    /// The directory to record for a new replica: the only one, or a reserved id if there are
    /// several or none is reported.
    pub fn default_directory(&self) -> Uuid {
        match self.log_dirs[..] {
            [] => DIRECTORY_MIGRATING,
            [only] => only,
            _ => DIRECTORY_UNASSIGNED,
        }
    }
}

/// The reserved id for replicas whose records contain no directory (`DirectoryId.MIGRATING` in Kafka).
pub const DIRECTORY_MIGRATING: Uuid = Uuid([0; 16]);

/// The reserved id of a directory that the broker has not chosen yet.
pub const DIRECTORY_UNASSIGNED: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

/// The reserved id of a lost directory.
pub const DIRECTORY_LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
